"""Counts all acknowledged operations that the final reads show to be lost, whereas a finding shows only a few.

A model names its rule from `loss_rules.py` in the trait `lost_operations_rule`. Apart from sorting, counting takes
time linear in the number of operations.

A write is lost if all final reads of its key missed it, and there were at least two. In a history without final reads,
two consecutive operations must miss it, or one must find something newer without it. The write only counts as a stale
read if a client later saw a value that may have overwritten it, or removed the written value.

The count is a lower bound. It covers only keys that have a violation and at least two final reads, and leaves out
writes that a later write may have overwritten. Locks and appended strings are not counted.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from operator import attrgetter
from typing import Any, NamedTuple

from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.traits import load_part, traits_of
from rashomon.checking.checkers.run.final_reads import final_reads_begin
from rashomon.checking.history.events import Event
from rashomon.checking.history.functions import DELETE, RETURNS_VALUE, SETS_VALUE, UPDATES
from rashomon.checking.history.operations import (
    HistoryOperation,
    calls_of,
    end_of,
    grouped,
    pair_events,
    precedes,
    successes_of,
)
from rashomon.checking.history.values import single_line
from rashomon.common.text import counted, list_first

MIN_FINAL_READS = 2
"""The number of final reads needed to conclude that a write is lost. A single read could merely be stale."""
_MAX_KEYS_IN_SENTENCE = 3


class FinishedKey(NamedTuple):
    """The operations on one key, from which a model's rule decides what is missing at the end."""

    key: str
    operations: Sequence[HistoryOperation]
    changes: Sequence[HistoryOperation]
    """The changes that were acknowledged or have an unknown outcome."""
    reads: Sequence[HistoryOperation]
    """The successful final reads to compare the changes with."""


class LostOperations(NamedTuple):
    """The acknowledged operations on one key that were lost."""

    key: str
    lost_count: int
    candidates: list[HistoryOperation]
    """The operations that may have been lost.

    If the history does not show exactly which operations were lost, this list has more than `lost_count` entries.
    """


def keys_with_lost_operations(history: Sequence[Event], model: Model) -> set[str]:
    """Return the keys that have lost acknowledged operations, according to the final reads recorded so far."""
    begin = final_reads_begin(history) if traits_of(model).lost_operations_rule is not None else None
    if begin is None:
        return set()
    keys = {event["key"] for event in history[begin:] if "key" in event}
    by_key = grouped(pair_events(history, lambda operation: operation.key in keys).operations, attrgetter("key"))
    return {key for key, operations in by_key.items() if find_lost_operations(key, operations, model, begin)}


def find_lost_operations(
    key: str, operations: Sequence[HistoryOperation], model: Model, final_reads: int, last_round: int = 0
) -> LostOperations | None:
    """Return the lost acknowledged operations of one key, or None if the history does not prove any loss.

    `operations` contains the key's `ok` and `info` operations. Reads that were called after the position `final_reads`
    count as final reads. If their replicas were all read again after the position `last_round`, only those reads count,
    because a former leader may at first have had the writes that it was about to roll back.
    """
    path = traits_of(model).lost_operations_rule
    if path is None:
        return None
    changes = [operation for operation in calls_of(operations, *UPDATES) if _may_have_effect(operation, model)]
    last_reads = [read for read in successes_of(operations, *RETURNS_VALUE) if read.began > final_reads]
    repeated = [read for read in last_reads if read.began > last_round]
    if len(repeated) >= MIN_FINAL_READS and {read.replica for read in repeated} == {
        read.replica for read in last_reads
    }:
        last_reads = repeated
    is_settled = all(end_of(change) <= final_reads for change in changes if change.type == "ok")
    if len(last_reads) < MIN_FINAL_READS or not is_settled:
        return None
    rule: LossRule = load_part(path)
    count, candidates = rule(FinishedKey(key, operations, changes, last_reads), model)
    return LostOperations(key, count, candidates) if count else None


def _may_have_effect(change: HistoryOperation, model: Model) -> bool:
    return change.result is not False or (change.f == DELETE and not model.pure(change))


def without_lost_deletes(loss: LostOperations, model: Model) -> LostOperations | None:
    """Remove the lost deletes from a loss, with the writes that they had deleted, if the model reports them separately."""
    last_delete = next((change for change in reversed(loss.candidates) if change.f == DELETE), None)
    if last_delete is None or not traits_of(model).reports_resurrected_keys:
        return loss
    writes = [change for change in loss.candidates if precedes(last_delete, change)]
    return LostOperations(loss.key, len(writes), writes) if writes else None


def describe_lost_operations(losses: Sequence[LostOperations]) -> str:
    """Summarize losses: `at least 824 acknowledged writes were lost (keys x1, x4; acknowledged between 2.1 s and 9.3 s)`."""
    statistics = lost_operation_statistics(losses)
    count, first, last = (statistics[name] for name in ("operations", "first_acknowledged", "last_acknowledged"))
    functions = {operation.f for loss in losses for operation in loss.candidates}
    noun = "write" if functions <= SETS_VALUE else functions.pop() if len(functions) == 1 else "operation"
    when = f"at {first:.1f} s" if f"{first:.1f}" == f"{last:.1f}" else f"between {first:.1f} s and {last:.1f} s"
    keys = [loss.key for loss in sorted(losses, key=lambda loss: -loss.lost_count) if loss.key]
    listed = single_line(list_first(keys, _MAX_KEYS_IN_SENTENCE))
    names = f"{'key' if len(keys) == 1 else 'keys'} {listed}; " if keys else ""
    verb = "was" if count == 1 else "were"
    return f"at least {counted(count, f'acknowledged {noun}')} {verb} lost ({names}acknowledged {when})"


def lost_operation_statistics(losses: Sequence[LostOperations]) -> dict[str, Any]:
    """Return the number of lost operations, in total and by key, and their first and last acknowledgment times in seconds."""
    times = [operation.return_ns or 0 for loss in losses for operation in loss.candidates]
    return {
        "operations": sum(loss.lost_count for loss in losses),
        "first_acknowledged": round(min(times) / 1e9, 3),
        "last_acknowledged": round(max(times) / 1e9, 3),
        "by_key": {loss.key: loss.lost_count for loss in losses},
    }


LossCount = tuple[int, list[HistoryOperation]]
"""The number of lost operations, and the operations that may be among them."""
LossRule = Callable[[FinishedKey, Model], LossCount]
"""A model's function for counting lost operations."""
