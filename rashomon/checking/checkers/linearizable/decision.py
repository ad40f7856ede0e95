"""The results and exceptions of the linearizability algorithms: linearizable, not linearizable with a proof, or undecided."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Literal

from rashomon.checking.history.gc_pause import garbage_collection_paused
from rashomon.checking.history.operations import HistoryOperation, in_call_order


@dataclass
class Decision:
    """The result of a fast algorithm for one key. `linearizable` is None if the algorithm can't decide."""

    linearizable: bool | None
    reason: str = ""
    """The reason why the history is not linearizable, or why the algorithm cannot decide."""
    proof: list[HistoryOperation] = field(default_factory=list)
    """The contradictory operations and the writes of the values they observed. Empty if there is no known proof of a
    violation.
    """
    is_minimal: bool = False
    """Whether `proof` is contradictory regardless of the rest of the history, and needs all of its operations."""


Algorithm = Literal["near-linear", "search"]


@dataclass
class PartitionResult:
    """The result of checking one key for linearizability. `proof` and the fields after it are set only for a violation."""

    linearizable: bool
    algorithm: Algorithm
    proof: list[HistoryOperation] = field(default_factory=list)
    """Operations that may be enough to prove the violation. Empty if the algorithm did not identify any."""
    failing_operation: HistoryOperation | None = None
    """The operation at which the search got stuck, if known. All operations that returned before it can be linearized.

    The violation probably first becomes evident when this operation returns.
    """
    is_minimal: bool = False
    """Whether `proof` is known to prove the violation and to need all of its operations."""

    def with_operations(self, by_index: Mapping[int, HistoryOperation]) -> PartitionResult:
        """Return this result for other copies of the same operations."""
        failing = self.failing_operation
        proof = [by_index[operation.index] for operation in self.proof]
        return replace(self, proof=proof, failing_operation=failing and by_index[failing.index])


def as_result(decision: Decision) -> PartitionResult | None:
    """Convert the `Decision` of a fast algorithm to a `PartitionResult`. Returns None if the algorithm could not decide."""
    if decision.linearizable is None:
        return None
    return PartitionResult(decision.linearizable, "near-linear", decision.proof, None, decision.is_minimal)


class Undecided(Exception):
    """The algorithm can't decide this history; the message says why."""


class Contradiction(Exception):
    """Raised by a fast algorithm when a history is not linearizable. `operations` holds the operations that prove this."""

    def __init__(self, reason: str, operations: Iterable[HistoryOperation]) -> None:
        super().__init__(reason)
        self.operations = list(dict.fromkeys(operations))
        self.is_minimal = True
        """Whether the proof needs no reduction. The register's algorithm, whose proofs do, makes its own `Decision`."""

    def decision(self) -> Decision:
        proof = in_call_order(self.operations)
        return Decision(False, str(self), proof, self.is_minimal)


def to_decision(algorithm: Callable[[], object]) -> Decision:
    """Run an algorithm that may raise `Contradiction` or `Undecided`, and convert its outcome to a `Decision`."""
    with garbage_collection_paused():
        try:
            algorithm()
        except Contradiction as contradiction:
            return contradiction.decision()
        except Undecided as undecided:
            return Decision(None, str(undecided))
    return Decision(True)


def merge_orders(orders: Sequence[Sequence[HistoryOperation]]) -> list[HistoryOperation]:
    """Merge linearizations of independent operations into one order that preserves each of them and respects real time.

    Each input order must respect real-time order. An operation's linearization point can then be placed just after the
    latest invocation among the operation and its predecessors. Sorting by these points merges the orders. This is the
    locality theorem of Herlihy and Wing.
    """
    if len(orders) == 1:
        return list(orders[0])
    points: list[tuple[int, int, HistoryOperation]] = []
    for order_index, order in enumerate(orders):
        point = -1
        for operation in order:
            point = max(point, operation.began)
            points.append((point, order_index, operation))
    points.sort(key=lambda entry: entry[:2])  # the sort is stable, so ties within one order keep their sequence
    return [operation for _, _, operation in points]
