"""Finds a register whose replicas have returned for good to a value that one of them had already replaced.

A conflict lets an older write win only against a write that was made without knowledge of it. A write *supersedes* a value
if its replica had acknowledged or returned that value before the write began, or a value that supersedes it.

That assumes that the replica uses its own copy. One that forwards requests may have sent them to different nodes, so
`ForwardingDoubt` decides whether a reversal proves a loss.
"""

from __future__ import annotations

import math
from collections.abc import Hashable, Sequence
from typing import NamedTuple

from rashomon.checking.checkers.run.lost_operations import FinishedKey
from rashomon.checking.checkers.written_values import NO_VALUE, ambiguous_keys, read_or_written, written_value
from rashomon.checking.history.events import Event
from rashomon.checking.history.faults import AFTEREFFECT_NS, find_injections
from rashomon.checking.history.functions import READS
from rashomon.checking.history.operations import HistoryOperation, end_of, precedes, successes_of
from rashomon.checking.history.values import canonical


class Reversal(NamedTuple):
    write: HistoryOperation
    """The lost write."""
    earlier: Sequence[HistoryOperation]
    """The write of the old value, and the operation in which the replica of `write` had seen that value or a successor."""
    served: HistoryOperation
    """The read that returned the value of `write`."""
    final_read: HistoryOperation
    """The final read of the old value, on the same replica as `served`."""


def find_reversal(history: FinishedKey) -> Reversal | None:
    """Return the proof that all final reads show a superseded value, although a replica had served its successor."""
    _, operations, changes, final_reads = history
    values = {canonical(read.result) for read in final_reads}
    if len(values) != 1 or ambiguous_keys(operations):
        return None
    source = next((change for change in changes if read_or_written(change) in values), None)
    if source is None or source.type != "ok":  # an indeterminate write may take effect again
        return None
    final_by_replica = {read.replica: read for read in final_reads}
    successors = _successors_of(source, operations)
    for read in reversed(successes_of(operations, *READS)):
        if read.replica in final_by_replica and read_or_written(read) in successors:
            write, evidence = successors[read_or_written(read)]
            return Reversal(write, (source, evidence), read, final_by_replica[read.replica])
    return None


class ForwardingDoubt:
    """Decides from a run's whole history whether a replica that forwards requests could explain a reversal."""

    def __init__(self, history: Sequence[Event]) -> None:
        self._faults = [fault for fault in find_injections(history) if not fault.had_no_effect]
        self._has_alternated = self._has_alternating_reads(history)

    def explains(self, first_write: HistoryOperation, served: HistoryOperation) -> bool:
        """Return whether the operations from the old write to the read of the new one may have reached different nodes."""
        return self._has_alternated or self._is_disturbed(first_write.call_ns, served.return_ns or served.call_ns)

    def is_spontaneous(self, first_write: HistoryOperation) -> bool:
        """Return whether no fault can have caused a reversal. The store then resolves its ordinary conflicts like that."""
        return not self._is_disturbed(first_write.call_ns, math.inf)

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
