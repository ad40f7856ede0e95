"""Finds a register whose replicas end with a value that one of them had already replaced.

A conflict lets an older write win only against a write that was made without knowledge of it. A write *supersedes* a value
if its replica had acknowledged or returned that value before the write began, or a value that supersedes it.

That assumes that the replica uses its own copy. One that forwards requests may have sent them to different nodes, so
`ForwardingDoubt` decides whether a reversal proves a loss. What only the client had seen does not count, because an eventually
consistent store does not follow a client from one replica to another.
"""

from __future__ import annotations

import math
from collections.abc import Hashable, Iterator, Sequence
from typing import NamedTuple

from rashomon.checking.checkers.run.lost_operations import FinishedKey
from rashomon.checking.checkers.written_values import NO_VALUE, ambiguous_keys, read_or_written, written_value
from rashomon.checking.history.events import Event
from rashomon.checking.history.faults import AFTEREFFECT_NS, find_injections
from rashomon.checking.history.functions import READS, WRITES
from rashomon.checking.history.operations import HistoryOperation, end_of, precedes, successes_of
from rashomon.checking.history.values import canonical

_LAG_FACTOR = 2
"""Nodes may take this many times longer to get a write than the reads of the run have shown."""


class Reversal(NamedTuple):
    write: HistoryOperation
    """The lost write."""
    earlier: Sequence[HistoryOperation]
    """The write of the old value, and the operation in which the replica of `write` had seen that value or a successor."""
    served: HistoryOperation | None
    """The read that returned the value of `write`, or None if the write was never seen."""
    final_read: HistoryOperation
    """The final read of the old value, on the same replica as `served`, or else as `write`."""


def find_reversals(history: FinishedKey) -> Iterator[Reversal]:
    """Yield the proofs that all final reads show a superseded value. The last successor that a replica has served is first."""
    _, operations, changes, final_reads = history
    values = {canonical(read.result) for read in final_reads}
    if len(values) != 1 or ambiguous_keys(operations):
        return
    source = next((change for change in changes if read_or_written(change) in values), None)
    if source is None or source.type != "ok":  # an indeterminate write may take effect again
        return
    final_by_replica = {read.replica: read for read in final_reads}
    successors = _successors_of(source, operations)
    for read in reversed(successes_of(operations, *READS)):
        if read.replica in final_by_replica and read_or_written(read) in successors:
            write, evidence = successors[read_or_written(read)]
            yield Reversal(write, (source, evidence), read, final_by_replica[read.replica])
            break
    for write, evidence in successors.values():
        yield Reversal(write, (source, evidence), None, final_by_replica.get(write.replica, final_reads[0]))


class ForwardingDoubt:
    """Decides from a run's whole history whether a replica that forwards requests could explain a reversal."""

    def __init__(self, history: Sequence[Event]) -> None:
        self._faults = [fault for fault in find_injections(history) if not fault.had_no_effect]
        self._has_alternated = self._has_alternating_reads(history)
        self._lag_ns = _longest_lag_ns(history)

    def explains(self, first_write: HistoryOperation, write: HistoryOperation, served: HistoryOperation | None) -> bool:
        """Return whether the operations from the old write to the new one, or to its read, may have reached different nodes."""
        last = served or write
        if self._has_alternated or self._is_disturbed(first_write.call_ns, last.return_ns or last.call_ns):
            return True
        if served is not None and self._is_disturbed(first_write.call_ns, math.inf):
            return False  # a later fault has undone a write that had prevailed
        # n1: write 1 (forwarded to a)   n1: write 2 (forwarded to b, before the 1 has reached b)   final read -> 1
        return write.call_ns - (first_write.return_ns or 0) <= _LAG_FACTOR * self._lag_ns

    def _is_disturbed(self, first_ns: float, last_ns: float) -> bool:
        return any(
            fault.begun_at <= last_ns and first_ns <= fault.ended_or_never + AFTEREFFECT_NS for fault in self._faults
        )

    def _has_alternating_reads(self, history: Sequence[Event]) -> bool:
        """Return whether a client read a value again after another one, on the same replica and without any fault."""
        reads_by_reader: dict[Hashable, dict[Hashable, int]] = {}
        for event in history:
            if event.get("type") != "ok" or event.get("f") not in READS:
                continue
            time_by_value = reads_by_reader.setdefault((event["process"], event.get("replica"), event["key"]), {})
            value = canonical(event.get("result"))
            is_repeated = value in time_by_value and next(reversed(time_by_value)) != value
            if is_repeated and value is not None and not self._is_disturbed(time_by_value[value], event["time"]):
                return True
            time_by_value.pop(value, None)
            time_by_value[value] = event["time"]
        return False


def _longest_lag_ns(history: Sequence[Event]) -> int:
    """Return for how long a replica has missed a write that it had acknowledged itself, and that it returned later."""
    write_by_value: dict[Hashable, Event] = {}
    last_read_by_source: dict[Hashable, Event] = {}
    lag_ns = 0
    for event in history:
        if event.get("type") != "ok" or "key" not in event:
            continue
        key, replica = event["key"], event.get("replica")
        if event["f"] in WRITES:
            write_by_value[key, canonical(event["value"])] = event
        elif event["f"] in READS:
            previous = last_read_by_source.get((key, replica), event)
            last_read_by_source[key, replica] = event
            write = write_by_value.get((key, canonical(event.get("result"))))
            other = write_by_value.get((key, canonical(previous.get("result"))))
            if write and write.get("replica") == replica and (other is None or other["time"] < write["time"]):
                lag_ns = max(lag_ns, previous["time"] - write["time"])
    return lag_ns


def _successors_of(
    source: HistoryOperation, operations: Sequence[HistoryOperation]
) -> dict[Hashable, tuple[HistoryOperation, HistoryOperation]]:
    """Return by value the writes that supersede `source`, each with the operation that shows what its replica had seen."""
    successors: dict[Hashable, tuple[HistoryOperation, HistoryOperation]] = {}
    evidence_by_replica: dict[str, HistoryOperation] = {}
    for operation in sorted(successes_of(operations), key=end_of):
        if operation.replica is None:
            continue
        value = read_or_written(operation)
        evidence = evidence_by_replica.get(operation.replica)
        is_later_write = written_value(operation) is not NO_VALUE and precedes(source, operation)
        if is_later_write and evidence is not None and precedes(evidence, operation):
            successors[value] = operation, evidence
        if value == read_or_written(source) or value in successors:
            evidence_by_replica.setdefault(operation.replica, operation)
    return successors
