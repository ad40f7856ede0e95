"""Finds the acknowledged writes that the latest final read on some replica lacks.

A model names its rule in the trait `missing_updates_rule`. A write that may have been overwritten is not missing.
Unlike the rules for lost writes, these rules hold at every consistency level, and look at each replica by itself.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from operator import attrgetter

from rashomon.checking.checkers.causal_durability import find_missing_writes as find_missing_causal_writes
from rashomon.checking.checkers.isolation.durability import find_missing_writes as find_missing_transaction_writes
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.traits import load_part, traits_of
from rashomon.checking.checkers.run.final_reads import final_reads_begin
from rashomon.checking.checkers.run.lost_operations import FinishedKey, LossRule
from rashomon.checking.checkers.run.replica_gap import ReplicaGap
from rashomon.checking.checkers.run.reversals import ForwardingDoubt, find_reversals
from rashomon.checking.checkers.written_values import canonical_written
from rashomon.checking.history.events import Event
from rashomon.checking.history.functions import DELETE, READS
from rashomon.checking.history.operations import (
    HistoryOperation,
    calls_of,
    grouped,
    pair_events,
    precedes,
    successes_of,
)
from rashomon.checking.history.values import canonical


def find_missing_updates(history: Sequence[Event], model: Model) -> list[ReplicaGap]:
    """Return the missing writes. The list is empty if the model has no rule."""
    rule = traits_of(model).missing_updates_rule
    return [] if rule is None else list(load_part(rule)(history, model))


def without_conflicts(
    gaps: Sequence[ReplicaGap], history: Callable[[], Sequence[Event]], have_clocks_differed: bool = False
) -> list[ReplicaGap]:
    """Return the gaps that no conflict explains, under `consistency: eventual`. `history` returns the whole history.

    If the clocks have differed, a replica may drop a write at once, because the value that it has seen has a later timestamp.
    """
    proved = [gap for gap in gaps if not (gap.is_reversal or gap.may_be_conflict)]
    reversals = [gap for gap in gaps if gap.is_reversal and (gap.served or not have_clocks_differed)]
    if not reversals:
        return proved
    doubt = ForwardingDoubt(history())
    return [*proved, *(gap for gap in reversals if not doubt.explains(gap.earlier[0], gap.write, gap.served))]


def in_transactions(history: Sequence[Event], model: Model) -> Iterator[ReplicaGap]:
    for write in find_missing_transaction_writes(history):
        holder = next((read.transaction for read in write.reads if read not in write.missed_by), None)
        yield from (ReplicaGap(write.key, write.transaction, read.transaction, holder) for read in write.missed_by)


def in_registers(history: Sequence[Event], model: Model) -> Iterator[ReplicaGap]:
    """Compare the replicas with each other, because weak consistency lets either of two writes win, even the earlier."""
    for finished in _by_key(history, model):
        key, operations, changes, reads = finished
        writers = {canonical_written(write): write for write in changes}
        if deletes := calls_of(changes, DELETE):
            if resurrections := list(_resurrections(finished)):
                yield from resurrections
                continue
            writers[None] = next((delete for delete in successes_of(reversed(deletes))), deletes[-1])
        for read in reads:
            kept = writers.get(canonical(read.result))
            for holder in reads:
                write = writers.get(canonical(holder.result))
                if write is None or write is kept or write.type != "ok":
                    continue
                if kept is None or (kept.type == "ok" and not precedes(write, kept)):
                    yield ReplicaGap(key, write, read, holder)
                    break
        for write, earlier, served, final_read in find_reversals(finished):
            yield ReplicaGap(key, write, final_read, None, earlier, served, is_reversal=True)
        begin = min(read.began for read in reads) - 1
        latest = [operation for operation in operations if not operation.is_final or operation in reads]
        for lost in find_missing_causal_writes(latest, begin):
            yield from (ReplicaGap(key, lost.write, read, None, lost.earlier) for read in lost.reads)


def _resurrections(history: FinishedKey) -> Iterator[ReplicaGap]:
    """Yield the final reads of a value that a replica had served and then deleted, unless the reader only missed the delete.

    A delete may lose against any value that its replica had not seen, and an indeterminate write may take effect again.
    """
    key, operations, changes, final_reads = history
    reads = successes_of(operations, *READS)
    deletes = successes_of(changes, DELETE)
    holder = next((read for read in final_reads if read.result is None), None)
    for final in (read for read in final_reads if read.result is not None):
        value = canonical(final.result)
        sources = [change for change in changes if canonical_written(change) == value]
        for delete in deletes:
            before = (read for read in reads if read.replica == delete.replica and precedes(read, delete))
            served = next((read for read in before if canonical(read.result) == value), None)
            if served is None or not sources or not all(precedes(source, delete) for source in sources):
                continue
            if holder is None or final.replica == delete.replica or _has_shown_delete(reads, final):
                yield ReplicaGap(key, delete, final, holder, (sources[-1], served))
                break


def _has_shown_delete(reads: Sequence[HistoryOperation], final: HistoryOperation) -> bool:
    """Return whether the replica of a final read had returned the same value before, and then null."""
    own = [read for read in reads if read.replica == final.replica and precedes(read, final)]
    first = next((read for read in own if canonical(read.result) == canonical(final.result)), final)
    return any(read.result is None and precedes(first, read) for read in own)


def in_collections(history: Sequence[Event], model: Model) -> Iterator[ReplicaGap]:
    """Apply the model's rule for lost operations to each replica by itself."""
    count_lost: LossRule = load_part(str(traits_of(model).lost_operations_rule))
    for key, operations, changes, reads in _by_key(history, model):
        losses = {read: count_lost(FinishedKey(key, operations, changes, [read]), model) for read in reads}
        lacking = {read: candidates for read, (count, candidates) in losses.items() if count}
        for read, candidates in lacking.items():
            holder = next((other for other in reads if candidates[-1] not in lacking.get(other, ())), None)
            yield ReplicaGap(key, candidates[-1], read, holder)


def in_message_logs(history: Sequence[Event], model: Model) -> Iterator[ReplicaGap]:
    """Compare the acknowledged sends with the `[offset, message]` pairs of the final polls that read a whole log."""
    for key, _, changes, reads in _by_key(history, model):
        whole = (read for read in reads if read.value is None or len(read.result or ()) < read.value)
        messages = {read: {canonical(message) for _, message in read.result or ()} for read in whole}
        for send in changes:
            lacking = [read for read in messages if send.type == "ok" and canonical(send.value) not in messages[read]]
            holder = next((read for read in messages if read not in lacking), None)
            yield from (ReplicaGap(key, send, read, holder) for read in lacking)


def _by_key(history: Sequence[Event], model: Model) -> Iterator[FinishedKey]:
    """Yield the operations of each key that has a successful final read, with the latest such read on each replica."""
    if final_reads_begin(history) is None:
        return
    for key, operations in grouped(pair_events(history).operations, attrgetter("key")).items():
        changes = [change for change in operations if model.is_change(change) and not model.pure(change)]
        latest = {read.replica: read for read in successes_of(operations) if read.is_final}
        if latest:
            yield FinishedKey(key, operations, changes, list(latest.values()))
