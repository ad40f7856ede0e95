"""The rules by which models count the acknowledged operations that the final reads show to be lost.

`lost_operations.py` applies a rule to all replicas together, and `missing_updates.py` to each replica by itself.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterable

from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.run.lost_operations import MIN_FINAL_READS, FinishedKey, LossCount
from rashomon.checking.checkers.written_values import canonical_written, first_sightings
from rashomon.checking.history.functions import DELETE, RETURNS_VALUE
from rashomon.checking.history.operations import HistoryOperation, calls_of, end_of, grouped, successes_of
from rashomon.checking.history.values import canonical


def in_logs(history: FinishedKey, model: Model) -> LossCount:
    """Count the appends whose values occur in every final read less often than they were appended."""
    contents = [Counter(map(canonical, read.result)) for read in history.reads]
    return _count_missing(history.changes, lambda value: max(content[value] for content in contents))


def in_queues(history: FinishedKey, model: Model) -> LossCount:
    """Count the values that were never removed, although the container was empty in the end.

    Each indeterminate dequeue or pop may have removed one such value, and so reduces the count by one.
    """
    takes = calls_of(history.operations, *RETURNS_VALUE)
    taken = [take for take in successes_of(takes) if take.result is not None]
    last_taken = max(map(end_of, taken), default=-1.0)
    if sum(take.result is None and take.began > last_taken for take in history.reads) < MIN_FINAL_READS:
        return 0, []
    removed = Counter(canonical(take.result) for take in taken)
    count, candidates = _count_missing(history.changes, removed.__getitem__)
    return max(0, count - sum(take.type == "info" for take in takes)), candidates


def in_counters(history: FinishedKey, model: Model) -> LossCount:
    """Return a lower bound on the number of lost adds, and a list of the adds that may have been lost.

    The count is the smallest number of adds whose amounts cover the shortfall in the final sum. The list has every
    acknowledged add with a nonzero amount. Reports no loss if the amounts have both signs.
    """
    sign = -1 if any(change.value < 0 for change in history.changes) else 1
    if any(change.value * sign < 0 for change in history.changes):
        return 0, []
    added = [change for change in successes_of(history.changes) if change.value]
    shortfall = sum(change.value * sign for change in added) - max(read.result * sign for read in history.reads)
    count = 0
    for amount in sorted((change.value * sign for change in added), reverse=True):
        if shortfall <= 0:
            break
        shortfall -= amount
        count += 1
    return count, added


def in_sets(history: FinishedKey, model: Model) -> LossCount:
    """Count the adds whose element is in no final read, and the removes whose element is in every final read.

    An operation does not count if a later or concurrent operation on the same element may have undone it.
    """
    contents = [frozenset(map(canonical, read.result)) for read in history.reads]
    found_by_any, found_by_all = frozenset().union(*contents), contents[0].intersection(*contents)
    last_end: dict[tuple[str, Hashable], float] = {}
    for change in history.changes:
        key = (change.f, canonical(change.value))
        last_end[key] = max(last_end.get(key, -1.0), end_of(change))

    def is_lost(change: HistoryOperation) -> bool:
        element = canonical(change.value)
        if change.f == "add":
            undone_by, is_missing = "remove", element not in found_by_any
        else:
            undone_by, is_missing = "add", element in found_by_all
        return is_missing and last_end.get((undone_by, element), -1.0) < change.began

    lost = [change for change in successes_of(history.changes) if is_lost(change)]
    return len(lost), lost


def in_registers(history: FinishedKey, model: Model) -> LossCount:
    """Count the acknowledged writes that began after the value returned by the final reads had been written.

    Reports no loss if the writer of that value is unknown, or if the key has appends.
    """
    if any(change.f == "append" for change in history.changes):
        return 0, []
    writers = grouped(
        history.changes, lambda change: model.initial() if change.f == DELETE else canonical_written(change)
    )
    seen_by = first_sightings(history.operations)
    cutoff = -1.0
    """The event position by which the values returned by the final reads had certainly been written."""
    for value in {canonical(read.result) for read in history.reads}:
        written = writers[value]
        is_initial = value == model.initial()
        if not written and not is_initial:
            return 0, []
        written_by = max(map(end_of, written), default=-1.0)
        # read -> 1   write 2   write 1   final read -> 1       the first read is wrong, and does not make 1 older than 2
        if len(written) == 1 and not is_initial and seen_by[value] > written[0].began:
            written_by = min(written_by, seen_by[value])
        cutoff = max(cutoff, written_by)
    lost = [change for change in successes_of(history.changes) if change.began > cutoff]
    return len(lost), lost


def _count_missing(changes: Iterable[HistoryOperation], times_found: Callable[[Hashable], int]) -> LossCount:
    """Count lost insertions by comparing each value's acknowledged insertions with the number of times it was found."""
    by_value = grouped(successes_of(changes), lambda change: canonical(change.value))
    count = 0
    candidates = []
    for value, puts in by_value.items():
        if (missing := len(puts) - times_found(value)) > 0:
            count += missing
            candidates += puts
    return count, candidates
