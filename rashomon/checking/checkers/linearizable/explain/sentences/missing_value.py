"""Decides whether an operation missed a value because the value was lost, or because the read was stale.

A value counts as lost if the history shows that it can no longer be found:

    add 5     |==|
    read            |==| without 5
    read                   |==| with 5          the first read was stale
                       or: |==| without 5       5 is lost

A single operation that misses the value may just be stale, unless it found a newer value. While faults are active, all
operations may be stale. So if a run has final reads, a value counts as lost only if the final reads miss it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from rashomon.checking.checkers.anomalies import Anomaly
from rashomon.checking.checkers.linearizable.explain.values import values_read
from rashomon.checking.checkers.result import Omission
from rashomon.checking.checkers.run.lost_operations import MIN_FINAL_READS
from rashomon.checking.history.operations import NEVER, HistoryOperation, calls_of, end_of, precedes
from rashomon.checking.history.values import canonical


class Disagreement(NamedTuple):
    """Two operations, one after the other, that disagree on whether a value is present."""

    early: HistoryOperation
    late: HistoryOperation
    value: Any = None

    @property
    def omission(self) -> Omission:
        return Omission.of(self.early, self.late)

    def lost_or_stale(
        self,
        history: Sequence[HistoryOperation],
        finds: Callable[[HistoryOperation], bool | None],
        lost: Anomaly,
        found_newer: bool,
        final_reads: int | None,
    ) -> Anomaly:
        """Classify a value that `late` missed: return the anomaly `lost` if it was lost, and otherwise "stale read".

        `finds` returns whether an operation found the value or may have removed it, or None if its result does not say.
        `found_newer` is true if `late` found a value that was written after `early` returned. `final_reads` is the
        position in the history where the final reads begin, if there are any.
        """
        early, late, _ = self
        since = late.began if final_reads is None else min(late.began, final_reads)
        others = [other for other in history if other is not late and end_of(other) > since]
        if any(map(finds, others)):
            return "stale read"
        misses = [late, *(other for other in others if precedes(early, other) and finds(other) is False)]
        return lost if (found_newer and final_reads is None) or are_enough(misses, final_reads) else "stale read"


def are_enough(misses: Sequence[HistoryOperation], final_reads: float | None) -> bool:
    """Return whether the operations that missed a value are enough to show that it is lost, given that none found it
    later.

    If the run has final reads, at least two final reads must miss the value. Otherwise, any two non-overlapping
    operations are enough.
    """
    if final_reads is not None:
        return len({operation.began for operation in misses if operation.began > final_reads}) >= MIN_FINAL_READS
    return max((operation.began for operation in misses), default=0) > min(map(end_of, misses), default=NEVER)


def has_newer_value(
    history: Sequence[HistoryOperation], early: HistoryOperation, read: HistoryOperation, write: str
) -> bool:
    """Return whether a read of the whole container returned a value that was first written after `early` returned.

    `write` is the name of the operation that writes values.
    """
    writes = calls_of(history, write)
    older = {canonical(operation.value) for operation in writes if not precedes(early, operation)}
    newer = {canonical(operation.value) for operation in writes} - older
    return not newer.isdisjoint(map(canonical, values_read(read)))
