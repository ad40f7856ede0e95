"""Defines `Violation`, the input for explaining a violation, and `Explanation`, the result."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from rashomon.checking.checkers.anomalies import Anomaly
from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.models.model import Model, State
from rashomon.checking.checkers.models.shared.wording import format_finding
from rashomon.checking.checkers.result import Omission
from rashomon.checking.checkers.text.describe import did, returned, span
from rashomon.checking.history.functions import TAKES_VALUE
from rashomon.checking.history.operations import HistoryOperation
from rashomon.checking.history.values import canonical


@dataclass
class Violation:
    """A few contradictory operations on one key, together with the rest of that key's history."""

    core: list[HistoryOperation]
    """The operations that contradict each other regardless of the rest of the history, in order of invocation."""
    shown: list[HistoryOperation]
    """The operations to show: the core, plus the writes of the values that the core observed."""
    history: Sequence[HistoryOperation]
    """All operations on the key that did not fail, including operations after the violation."""
    failed: Sequence[HistoryOperation]
    """The operations on the key that were reported as failed. They must never take effect."""
    model: Model
    budget: Budget
    final_reads: int | None = None
    """The position in the history where the final reads begin, or None if the run had no final reads."""
    possible_states: Sequence[State] = ()
    """The possible model states just before the core's last operation takes effect. Empty if they are unknown."""
    assumes_owners: bool = False
    """Whether the core is a contradiction only if each process releases only a lock that it acquired itself."""

    def __post_init__(self) -> None:
        self.last = max(self.core, key=lambda operation: operation.ended or 0)
        """The operation of the core that returned last. The violation became evident when it returned."""

    @property
    def others(self) -> list[HistoryOperation]:
        """The core without its last operation."""
        return [operation for operation in self.core if operation is not self.last]

    @property
    def known(self) -> list[HistoryOperation]:
        """The operations that were called before the core's last operation returned. Later operations cannot affect the
        core.
        """
        return [operation for operation in self.history if operation.began < (self.last.ended or 0)]

    def omission(self, element: object, read: HistoryOperation) -> Omission:
        """Return the fact that `read` lacks an element, with the last operation of the proof that may have inserted it."""
        insertions = (
            operation
            for operation in reversed(self.shown)
            if operation.f in TAKES_VALUE and operation.f != "remove" and operation.result is not False
            if operation is not read and canonical(operation.value) == canonical(element)
        )
        return replace(Omission.of(next(insertions, None), read), value=element)


class Explanation:
    """The name of an anomaly and the text that explains it, in the format of `Finding.sentence`."""

    suggests_initial_value = False
    """Whether the text suggests the option `--initial`."""
    ignores_expected_value = False

    def __init__(
        self,
        anomaly: Anomaly,
        *lines: str,
        also_named: Sequence[HistoryOperation] = (),
        omission: Omission | None = None,
    ) -> None:
        """`lines` has the headline and then the facts, of which empty ones are left out."""
        self.anomaly = anomaly
        self.sentence = format_finding(*lines)
        self.also_named = also_named
        """Operations outside the core that the text mentions. The finding shows them too."""
        self.omission = omission

    def extend(self, *facts: str, also_named: Sequence[HistoryOperation]) -> None:
        self.sentence = format_finding(self.sentence, *facts)
        self.also_named = [*self.also_named, *also_named]


def did_by(operation: HistoryOperation) -> str:
    """Format an operation with its return time: `p2 added 5 (n1) by 2.000 s`."""
    return f"{did(operation)} by {returned(operation)}"


def did_during(operation: HistoryOperation) -> str:
    """Format an operation with its call and return times: `p2 added 5 (n1) (1.000 s to 2.000 s)`."""
    return f"{did(operation)} ({span(operation)})"
