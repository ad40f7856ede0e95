"""How many acknowledged operations are gone, beside the few of a finding. `docs/verdicts.md` defines it: "What is gone".

Takes time linear in the number of operations, up to sorting.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Sequence
from typing import Any, NamedTuple

from rashomon.harness.checkers.final_reads import final_reads_begin
from rashomon.harness.checkers.models.counter import Counter as CounterModel
from rashomon.harness.checkers.models.kv import KeyValue
from rashomon.harness.checkers.models.log import Log
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.models.queue import Queue, Stack
from rashomon.harness.checkers.models.register import Register, WriteOnce
from rashomon.harness.checkers.models.set import Set
from rashomon.harness.history.events import Event
from rashomon.harness.history.operations import NEVER, HistoryOperation, end_of, pair_events
from rashomon.harness.history.values import canonical

_READS = frozenset({"read", "get", "dequeue", "pop"})
_CHANGES = frozenset({"write", "cas", "put", "delete", "append", "add", "remove", "enqueue", "push"})
_WRITES = frozenset({"write", "cas", "put"})
FEWEST_FINAL_READS = 2
"""A single read may have been stale."""
_MOST_KEYS_IN_SENTENCE = 3


class Gone(NamedTuple):
    """What is gone of one key."""

    key: str
    number: int
    candidates: list[HistoryOperation]
    """The operations that are gone. If it isn't known which of several they are, there are more than `number`."""


def keys_with_gone_operations(history: Sequence[Event], model: Model) -> set[str]:
    """Return the keys of a run of which acknowledged operations are gone, according to the final reads so far."""
    begin = final_reads_begin(history) if type(model) in _RULES else None
    if begin is None:
        return set()
    by_key: dict[str, list[HistoryOperation]] = {event["key"]: [] for event in history[begin:] if "key" in event}
    for operation in pair_events(history, lambda operation: operation.key in by_key).operations:
        by_key[operation.key].append(operation)
    return {key for key, operations in by_key.items() if find_gone(key, operations, model, begin)}


def find_gone(key: str, operations: Sequence[HistoryOperation], model: Model, final_reads: int) -> Gone | None:
    """Return which acknowledged operations of a key are gone, or None if none certainly is.

    `operations` are those that are `ok` or `info`. The final reads are those that were called after the position `final_reads`.
    """
    find = _RULES.get(type(model))
    if find is None:
        return None
    changes = [one for one in operations if one.f in _CHANGES and one.result is not False]
    last_reads = [one for one in operations if one.f in _READS and one.type == "ok" and one.began > final_reads]
    is_settled = all(end_of(change) <= final_reads for change in changes if change.type == "ok")
    if len(last_reads) < FEWEST_FINAL_READS or not is_settled:
        return None
    count, candidates = find(operations, changes, last_reads, model)
    return Gone(key, count, candidates) if count else None


def describe_gone(gone: Sequence[Gone]) -> str:
    """Return `at least 824 acknowledged writes are gone (keys x1, x4; acknowledged between 2.1 s and 9.3 s)`."""
    statistics = gone_statistics(gone)
    count, first, last = (statistics[name] for name in ("operations", "first_acknowledged", "last_acknowledged"))
    functions = {operation.f for one in gone for operation in one.candidates}
    noun = "write" if functions <= _WRITES else functions.pop() if len(functions) == 1 else "operation"
    when = f"at {first:.1f} s" if f"{first:.1f}" == f"{last:.1f}" else f"between {first:.1f} s and {last:.1f} s"
    keys = [one.key for one in sorted(gone, key=lambda one: -one.number) if one.key]
    more = f" and {len(keys) - _MOST_KEYS_IN_SENTENCE:,} more" if len(keys) > _MOST_KEYS_IN_SENTENCE else ""
    names = f"{'key' if len(keys) == 1 else 'keys'} {', '.join(keys[:_MOST_KEYS_IN_SENTENCE])}{more}; " if keys else ""
    verb = "is" if count == 1 else "are"
    return f"at least {count:,} acknowledged {noun}{'s' * (count > 1)} {verb} gone ({names}acknowledged {when})"


def gone_statistics(gone: Sequence[Gone]) -> dict[str, Any]:
    """Return how many operations are gone, in all and by key, and when the first and the last was acknowledged, in seconds."""
    times = [operation.return_ns or 0 for one in gone for operation in one.candidates]
    return {
        "operations": sum(one.number for one in gone),
        "first_acknowledged": round(min(times) / 1e9, 3),
        "last_acknowledged": round(max(times) / 1e9, 3),
        "by_key": {one.key: one.number for one in gone},
    }


Found = tuple[int, list[HistoryOperation]]
"""How many operations are gone, and the candidates."""


def _in_register(
    operations: Sequence[HistoryOperation],
    changes: Sequence[HistoryOperation],
    last_reads: Sequence[HistoryOperation],
    model: Model,
) -> Found:
    """What was written after the value that is read in the end. Nothing if it isn't known who wrote that value."""
    if any(change.f == "append" for change in changes):
        return 0, []
    writers: dict[Hashable, list[HistoryOperation]] = {}
    for change in changes:
        writers.setdefault(_written(change, model), []).append(change)
    seen_by: dict[Hashable, float] = {}
    for operation in operations:
        if operation.type == "ok" and (value := _seen(operation)) is not _NOTHING:
            seen_by[value] = min(seen_by.get(value, NEVER), end_of(operation))
    cutoff = -1.0
    """By this position the value that is read in the end had certainly been written."""
    for value in {canonical(read.result) for read in last_reads}:
        written = writers.get(value, [])
        is_initial = value == model.initial()
        if not written and not is_initial:
            return 0, []
        written_by = max(map(end_of, written), default=-1.0)
        if len(written) == 1 and not is_initial:
            written_by = min(written_by, seen_by[value])
        cutoff = max(cutoff, written_by)
    gone = [change for change in changes if change.type == "ok" and change.began > cutoff]
    return len(gone), gone


_NOTHING = object()


def _written(change: HistoryOperation, model: Model) -> Hashable:
    if change.f == "delete":
        return model.initial()
    return canonical(change.value[1] if change.f == "cas" else change.value)


def _seen(operation: HistoryOperation) -> Any:
    """Return the value that an operation found in the register, or `_NOTHING`."""
    if operation.f in _READS:
        return canonical(operation.result)
    return canonical(operation.value[0]) if operation.f == "cas" and operation.result is True else _NOTHING


def _in_set(
    operations: Sequence[HistoryOperation],
    changes: Sequence[HistoryOperation],
    last_reads: Sequence[HistoryOperation],
    model: Model,
) -> Found:
    """Elements that no last read has, unless they may have been removed again; and removals of elements that all have."""
    contents = [frozenset(map(canonical, read.result)) for read in last_reads]
    found_by_any, found_by_all = frozenset().union(*contents), contents[0].intersection(*contents)
    last_end: dict[tuple[str, Hashable], float] = {}
    for change in changes:
        place = (change.f, canonical(change.value))
        last_end[place] = max(last_end.get(place, -1.0), end_of(change))

    def is_gone(change: HistoryOperation) -> bool:
        element = canonical(change.value)
        if change.f == "add":
            undone_by, is_missing = "remove", element not in found_by_any
        else:
            undone_by, is_missing = "add", element in found_by_all
        return is_missing and last_end.get((undone_by, element), -1.0) < change.began

    gone = [change for change in changes if change.type == "ok" and is_gone(change)]
    return len(gone), gone


def _in_log(
    operations: Sequence[HistoryOperation],
    changes: Sequence[HistoryOperation],
    last_reads: Sequence[HistoryOperation],
    model: Model,
) -> Found:
    """Values that no last read has, or less often than they were appended."""
    contents = [Counter(map(canonical, read.result)) for read in last_reads]
    return _missing(changes, lambda value: max(content[value] for content in contents))


def _in_queue(
    operations: Sequence[HistoryOperation],
    changes: Sequence[HistoryOperation],
    last_reads: Sequence[HistoryOperation],
    model: Model,
) -> Found:
    """Values that never came out, though the queue was empty in the end. One of unknown outcome may have taken one value."""
    takes = [operation for operation in operations if operation.f in _READS]
    taken = [take for take in takes if take.type == "ok" and take.result is not None]
    last_taken = max(map(end_of, taken), default=-1.0)
    if sum(take.result is None and take.began > last_taken for take in last_reads) < FEWEST_FINAL_READS:
        return 0, []
    came_out = Counter(canonical(take.result) for take in taken)
    count, candidates = _missing(changes, came_out.__getitem__)
    return max(0, count - sum(take.type == "info" for take in takes)), candidates


def _missing(changes: Iterable[HistoryOperation], times_found: Callable[[Hashable], int]) -> Found:
    """Compare how often each value was put in, for certain, with how often it was found."""
    by_value: dict[Hashable, list[HistoryOperation]] = {}
    for change in changes:
        if change.type == "ok":
            by_value.setdefault(canonical(change.value), []).append(change)
    count, candidates = 0, []
    for value, puts in by_value.items():
        if (missing := len(puts) - times_found(value)) > 0:
            count += missing
            candidates += puts
    return count, candidates


def _in_counter(
    operations: Sequence[HistoryOperation],
    changes: Sequence[HistoryOperation],
    last_reads: Sequence[HistoryOperation],
    model: Model,
) -> Found:
    """The fewest additions that make up what the sum lacks. Nothing if there are amounts of both signs."""
    sign = -1 if any(change.value < 0 for change in changes) else 1
    if any(change.value * sign < 0 for change in changes):
        return 0, []
    added = [change for change in changes if change.type == "ok" and change.value]
    lacking = sum(change.value * sign for change in added) - max(read.result * sign for read in last_reads)
    count = 0
    for amount in sorted((change.value * sign for change in added), reverse=True):
        if lacking <= 0:
            break
        lacking -= amount
        count += 1
    return count, added


_RULES: dict[type[Model], Callable[..., Found]] = {
    Register: _in_register,
    WriteOnce: _in_register,
    KeyValue: _in_register,
    Set: _in_set,
    Log: _in_log,
    Queue: _in_queue,
    Stack: _in_queue,
    CounterModel: _in_counter,
}
