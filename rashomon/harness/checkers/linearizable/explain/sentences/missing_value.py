"""The name for a value that an operation did not find: it is lost, or the operation was late.

A value is LOST if nobody can find it any more, as far as the history tells:

    add 5     |==|
    read            |==| without 5
    read                   |==| with 5          the first read was stale
                       or: |==| without 5       5 is lost

A single operation may always have been late, unless it found something newer. So may all operations while faults last: if a
run has final reads, a value is lost only if these miss it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from rashomon.harness.checkers.anomalies import Anomaly
from rashomon.harness.checkers.linearizable.explain.gone import FEWEST_FINAL_READS
from rashomon.harness.checkers.linearizable.explain.values import values_read
from rashomon.harness.history.operations import NEVER, HistoryOperation, end_of, precedes
from rashomon.harness.history.values import canonical


def lost_or_stale(
    history: Sequence[HistoryOperation],
    early: HistoryOperation,
    late: HistoryOperation,
    finds: Callable[[HistoryOperation], bool | None],
    lost: Anomaly,
    found_newer: bool,
    final_reads: int | None,
) -> Anomaly:
    """Return `lost`, or "stale read". `early` shows that the value was there, and `late` did not find it.

    `finds` says whether an operation found the value. It also returns True if the operation may have taken the value away, and
    None if its result doesn't tell. `found_newer`: whether `late` found something that was written after `early` had returned.
    `final_reads`: see `Violation`.
    """
    since = late.began if final_reads is None else min(late.began, final_reads)
    others = [(one, finds(one)) for one in history if one is not late and end_of(one) > since]
    if any(found for _, found in others):
        return "stale read"
    misses = [late, *(one for one, found in others if found is False and precedes(early, one))]
    return lost if (found_newer and final_reads is None) or are_enough(misses, final_reads) else "stale read"


def are_enough(misses: Sequence[HistoryOperation], final_reads: float | None) -> bool:
    """Whether operations that missed a value show that it is lost, if nobody found it later.

    At least two final reads do. Without final reads any two do of which one was called after the other had returned.
    """
    if final_reads is not None:
        return len({one.began for one in misses if one.began > final_reads}) >= FEWEST_FINAL_READS
    return max((one.began for one in misses), default=0) > min(map(end_of, misses), default=NEVER)


def has_newer_value(
    history: Sequence[HistoryOperation], early: HistoryOperation, read: HistoryOperation, write: str
) -> bool:
    """Whether a read of the whole container returned a value that was written only after `early` had returned.

    `write` is the function that writes values.
    """
    older = {canonical(one.value) for one in history if one.f == write and not precedes(early, one)}
    newer = {canonical(one.value) for one in history if one.f == write and precedes(early, one)} - older
    return not newer.isdisjoint(map(canonical, values_read(read)))
