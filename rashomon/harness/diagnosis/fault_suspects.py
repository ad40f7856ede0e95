"""Rules out faults that occurred during the proof of a finding, but that the history does not support as its cause."""

from __future__ import annotations

import math
from collections.abc import Sequence
from functools import cached_property
from typing import Any

from rashomon.harness.checkers.result import Finding
from rashomon.harness.checkers.run.liveness import NO_PROGRESS
from rashomon.harness.diagnosis.explanation.path_cause import FAILED_START, RESTART, TOO_FEW_COPIES
from rashomon.harness.diagnosis.explanation.proof_messages import end_ns
from rashomon.harness.diagnosis.explanation.written_values import WrittenValues
from rashomon.harness.diagnosis.fault_kinds import NETWORK, PAUSE, kind_of_injection, kinds_of_injections, stops_all
from rashomon.harness.diagnosis.fault_timeline import cutting_off
from rashomon.harness.history.events import Event
from rashomon.harness.history.faults import AFTEREFFECT_NS, RecordedInjection
from rashomon.harness.history.functions import READS
from rashomon.harness.history.operations import HistoryOperation, indexed, pair_events

Faults = Sequence[RecordedInjection]


class FaultSuspects:
    """Narrows down the faults behind the findings of a run. The history is read only when a rule needs it."""

    def __init__(self, history: Sequence[Event], replicas: Sequence[str], losses: Sequence[Finding]) -> None:
        self._history = history
        self._replicas = replicas
        self._losses = losses

    def narrow(self, finding: Finding, faults: Faults) -> Faults:
        """Return those of the faults that remain suspect, and at least one."""
        if len(kinds_of_injections(faults)) < 2:
            return faults
        if finding.anomaly == NO_PROGRESS:
            # (partition)   write 1   read -> 1   (kill)   nothing succeeds       only the kill remains
            return _not_over_by(faults, self._last_progress_ns(finding.prefix_end or math.inf)) or faults
        cause = finding.explanation.cause_kind if finding.explanation else ""
        if cause == RESTART or cause.startswith(FAILED_START):
            faults = [fault for fault in faults if not _keeps_state(fault)] or faults
        if finding not in self._losses or (change := self._lost_change(finding)) is None:
            return faults
        seen_ns = max((read.call_ns for read in self.reads_of_change(finding)), default=0)
        early = [fault for fault in _not_over_by(faults, change.call_ns) if fault.begun_at <= _settled_ns(change)]
        failovers = self._partitions_of(change, faults)
        if cause == TOO_FEW_COPIES:
            failovers = failovers or [fault for fault in early if change.replica in fault.targets]
        if _not_over_by(failovers, seen_ns) and (cause == TOO_FEW_COPIES or not self._has_other_loss(faults)):
            # (n1 is cut off)   n1: write 1   (the partition ends)   (kill)   final read -> null
            # The change may have been rolled back, and no replica has shown that it still existed at a later fault.
            healed_ns = max(fault.ended_or_never for fault in failovers)
            return [fault for fault in faults if fault.begun_at <= healed_ns]
        # write 1   (pause)   read -> 1   (kill)   final read -> null       only the kill remains
        # A restart of some replicas can destroy their copies while the others still serve the change.
        harmless = (fault for fault in faults if _keeps_state(fault) or stops_all(fault, self._replicas))
        survived = [fault for fault in harmless if fault not in early and not _not_over_by([fault], seen_ns)]
        return [fault for fault in faults if fault not in survived] or faults

    def _partitions_of(self, change: HistoryOperation, faults: Faults) -> Faults:
        """Return the faults that cut off the replica of a change before it can be assumed to have replicated the change."""
        return cutting_off(faults, change.replica or "", self._replicas, _settled_ns(change), change.call_ns)

    def _has_other_loss(self, faults: Faults) -> bool:
        """Return whether the run has also lost a change that no partition can have rolled back."""
        return any(not self._partitions_of(change, faults) for change in self._lost_changes)

    @cached_property
    def _lost_changes(self) -> list[HistoryOperation]:
        return list(filter(None, map(self._lost_change, self._losses)))

    def _lost_change(self, finding: Finding) -> HistoryOperation | None:
        return self._operation_by_index.get(finding.omission.update) if finding.omission else None

    def reads_of_change(self, finding: Finding) -> list[HistoryOperation]:
        """Return the operations that showed the change which a finding has missed, if its value identifies it."""
        change = self._lost_change(finding)
        tracer = self._values.tracer_of(change) if change else None
        return self._values.reads_of(tracer, math.inf) if tracer else []

    def _last_progress_ns(self, stall_ns: float) -> float:
        """Return the last time before a stall at which both reads and writes succeeded."""
        succeeded = (item for item in self._values.operations if item.type == "ok" and end_ns(item) <= stall_ns)
        return min({operation.f in READS: operation.call_ns for operation in succeeded}.values(), default=0)

    @cached_property
    def _values(self) -> WrittenValues:
        return WrittenValues(pair_events(self._history).operations, ())

    @cached_property
    def _operation_by_index(self) -> dict[Any, HistoryOperation]:
        return indexed(self._values.operations)


def _settled_ns(change: HistoryOperation) -> float:
    return end_ns(change) + AFTEREFFECT_NS


def _not_over_by(faults: Faults, time_ns: float) -> Faults:
    return [fault for fault in faults if time_ns <= fault.ended_or_never + AFTEREFFECT_NS]


def _keeps_state(fault: RecordedInjection) -> bool:
    return kind_of_injection(fault) in (NETWORK, PAUSE)
