"""What algorithms return or raise: linearizable, not linearizable with a proof, or undecided."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Literal

from rashomon.harness.history.garbage import garbage_collection_paused
from rashomon.harness.history.operations import HistoryOperation


@dataclass
class Decision:
    """The result of a fast algorithm for one key. `linearizable` is None if the algorithm can't decide."""

    linearizable: bool | None
    reason: str = ""
    """Why it is not linearizable, or why the algorithm can't decide."""
    proof: list[HistoryOperation] = field(default_factory=list)
    """Not linearizable: operations that contradict each other, with the writers of what they saw; empty if not known."""
    is_minimal: bool = False
    """Whether the proof holds whatever else happened, and needs all of its operations."""


Algorithm = Literal["near-linear", "search"]


@dataclass
class PartitionResult:
    """Whether the history of one key is linearizable. The fields from `proof` on are set only if it is not."""

    linearizable: bool
    algorithm: Algorithm
    proof: list[HistoryOperation] = field(default_factory=list)
    """Operations that may be enough to prove it; empty if none are known."""
    failing_operation: HistoryOperation | None = None
    """If known: an order explains all operations that returned before this one. It is probably the first that can't be
    explained by the time it returns."""
    is_minimal: bool = False
    """Whether `proof` is known to prove it, and to need all of its operations."""


def as_result(decision: Decision) -> PartitionResult | None:
    """Return the decision of a fast algorithm as the result for the key; None if it is undecided."""
    if decision.linearizable is None:
        return None
    return PartitionResult(decision.linearizable, "near-linear", decision.proof, None, decision.is_minimal)


class Undecided(Exception):
    """The algorithm can't decide this history; the message says why."""


class Contradiction(Exception):
    """No order explains the history. `operations` and the writers of the values that they saw prove it."""

    def __init__(self, reason: str, operations: Iterable[HistoryOperation], is_minimal: bool = False) -> None:
        super().__init__(reason)
        self.operations = list(dict.fromkeys(operations))
        self.is_minimal = is_minimal

    def decision(self) -> Decision:
        proof = sorted(self.operations, key=lambda operation: operation.began)
        return Decision(False, str(self), proof, self.is_minimal)


def to_decision(algorithm: Callable[[], object]) -> Decision:
    """Run an algorithm that raises `Contradiction` or `Undecided`, and return what it found as a `Decision`."""
    with garbage_collection_paused():
        try:
            algorithm()
        except Contradiction as contradiction:
            return contradiction.decision()
        except Undecided as undecided:
            return Decision(None, str(undecided))
    return Decision(True)


def merge_orders(orders: Sequence[Sequence[HistoryOperation]]) -> list[HistoryOperation]:
    """Merge orders of independent operations into one that keeps each of them, and real time.

    Each order must respect real time by itself. Then each operation can take effect right after the latest invocation among
    itself and its predecessors, and these moments merge the orders (the locality theorem of Herlihy and Wing).
    """
    if len(orders) == 1:
        return list(orders[0])
    moments: list[tuple[int, int, HistoryOperation]] = []
    for number, order in enumerate(orders):
        moment = -1
        for operation in order:
            moment = max(moment, operation.began)
            moments.append((moment, number, operation))
    moments.sort(key=lambda entry: entry[:2])  # stable: operations of one order with the same moment keep their order
    return [operation for _, _, operation in moments]
