"""`Violation`: what a sentence is made from. `Explanation`: the sentence, with the name of the anomaly."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from rashomon.harness.checkers.anomalies import Anomaly
from rashomon.harness.checkers.describe import did, returned, span
from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.models.model import Model, State
from rashomon.harness.history.operations import HistoryOperation


@dataclass
class Violation:
    """A few operations of one key that contradict each other, and all else that is known of the key."""

    core: list[HistoryOperation]
    """The operations that contradict each other, whatever else happened. In order of invocation."""
    shown: list[HistoryOperation]
    """The core, and the operations that wrote the values that it saw."""
    history: Sequence[HistoryOperation]
    """All operations of the key, also later ones."""
    failed: Sequence[HistoryOperation]
    """The operations of the key that were answered with a failure: they must never take effect."""
    model: Model
    budget: Budget
    final_reads: int | None = None
    """The position in the history of a run after which only final reads were called; None if there were none."""
    possible_states: Sequence[State] = ()
    """The states that are possible when the last operation returns, before it takes effect. Empty if not known."""
    assumes_owners: bool = False
    """Whether the core is a contradiction only if each process releases only a lock that it acquired itself."""

    def __post_init__(self) -> None:
        self.last = max(self.core, key=lambda one: one.ended or 0)
        """The operation of the core that returned last. Until then, the history could be explained."""

    @property
    def others(self) -> list[HistoryOperation]:
        """The core without its last operation."""
        return [one for one in self.core if one is not self.last]

    @property
    def known(self) -> list[HistoryOperation]:
        """All operations that had begun when the last one returned. Later ones can't explain anything."""
        return [one for one in self.history if one.began < (self.last.ended or 0)]


@dataclass(frozen=True)
class Explanation:
    """The name of an anomaly, and a sentence about it."""

    anomaly: Anomaly
    sentence: str
    also_named: tuple[HistoryOperation, ...] = field(default=())
    """Operations outside of the core that the sentence names, and that are shown too."""
    suggests_initial_value: bool = False
    """Whether the sentence suggests the option `--initial`."""


def did_by(one: HistoryOperation) -> str:
    """`p2 added 5 (n1) by 2.000 s`."""
    return f"{did(one)} by {returned(one)}"


def did_during(one: HistoryOperation) -> str:
    """`p2 added 5 (n1) (1.000 s to 2.000 s)`."""
    return f"{did(one)} ({span(one)})"
