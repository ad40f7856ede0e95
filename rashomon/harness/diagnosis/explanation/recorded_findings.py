"""Explains a finding with the recorded traffic of its run, or says why its value cannot be followed."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any

from rashomon.harness.checkers.result import Finding, MessageExplanation, is_lasting_damage
from rashomon.harness.clusters.recording import RecordedTraffic
from rashomon.harness.diagnosis.explanation.deleted_value import MissedDelete, explain_missed_delete
from rashomon.harness.diagnosis.explanation.packets.recorded_run import RecordedRun
from rashomon.harness.diagnosis.explanation.path_cause import ALLOW_LAG
from rashomon.harness.diagnosis.explanation.repeated_writes import explain_repeated_write
from rashomon.harness.diagnosis.explanation.traffic import seconds
from rashomon.harness.diagnosis.explanation.value_path import explain_missed_write
from rashomon.harness.diagnosis.explanation.write_path import WritePath
from rashomon.harness.diagnosis.explanation.written_values import MissedWrite, WrittenValues
from rashomon.harness.diagnosis.facts import MAY_MISS_A_CHANGE
from rashomon.harness.diagnosis.fault_timeline import read_roles
from rashomon.harness.diagnosis.timeline import Timeline
from rashomon.harness.history.events import Event, last_time
from rashomon.harness.history.faults import find_injections
from rashomon.harness.history.functions import DELETE
from rashomon.harness.history.operations import HistoryOperation, indexed, pair_events
from rashomon.harness.history.tracers import tracers_in

_REPEATED_WRITES = (
    "appended twice",
    "created twice",
    "dequeued twice",
    "value from nowhere",
    "failed write seen",
    "no such place",
)
_MAX_REPEATED = 3
_MAX_ADDRESSES = 50


@dataclass(frozen=True)
class RecordedCluster:
    """What a run knows about its replicas, in addition to the history."""

    recording: RecordedTraffic | None
    why_not_recorded: str
    statuses: Sequence[dict[str, Any]]
    part_by_replica: Mapping[str, str]
    is_plain: bool = False
    """Whether every message is known to show its values as text, as those of the built-in protocols do."""
    routers: Sequence[str] = ()


def is_about_a_value(finding: Finding) -> bool:
    return finding.anomaly in (*MAY_MISS_A_CHANGE, *_REPEATED_WRITES)


class RecordingExplainer:
    def __init__(self, cluster: RecordedCluster, history: Sequence[Event]) -> None:
        operations = pair_events(history).with_failed()
        self._cluster = cluster
        self._operation_by_index: Mapping[Any, HistoryOperation] = indexed(operations)
        self._values = WrittenValues(operations, history)
        self._faults = find_injections(history)
        self._end_ns = last_time([*history[-1:], *cluster.statuses])

    @cached_property
    def _run(self) -> RecordedRun | None:
        cluster = self._cluster
        if cluster.recording is None:
            return None
        timeline = Timeline(read_roles(cluster.statuses, self._end_ns, self._faults), self._faults)
        return RecordedRun(
            cluster.recording,
            self._values,
            timeline,
            self._faults,
            cluster.part_by_replica,
            cluster.is_plain,
            cluster.routers,
        )

    def explain(self, finding: Finding) -> MessageExplanation | None:
        for tracer in self._values.repeated(finding, self._operation_by_index)[:_MAX_REPEATED]:
            if self._run and (explanation := explain_repeated_write(self._run, tracer)):
                return self._with_addresses(replace(explanation, values=[tracer]))
        if finding.anomaly not in MAY_MISS_A_CHANGE:
            return None
        if omission := finding.omission:
            update, read = map(self._operation_by_index.get, (omission.update, omission.read))
            if update and read and update.f == DELETE and (tracers := tracers_in(read.result)):
                return self._explain_missed_delete(MissedDelete(update, read, tracers[0]))
        missed = self._values.missed_write(finding, self._operation_by_index)
        if missed is None and self._values.write_by_tracer:
            return _no_path("the proof has no missed write whose value can be recognized in the traffic")
        if missed is None:
            return None
        is_lost = is_lasting_damage(finding)
        last_misses = self._values.missed_in_the_end(missed) if is_lost else []
        if last_misses and any(
            read.call_ns > missed.observer.call_ns for read in self._values.reads_of(missed.tracer, math.inf)
        ):
            missed = last_misses[0]  # the write still existed after the proof's read
        explanation = self._explain_missed(finding, missed, is_lost)
        if explanation.cause:
            return explanation
        # The proof's read may only have been stale. Later reads then show why the write is gone.
        alternatives = (self._explain_missed(finding, later, is_lost=True) for later in last_misses)
        return next((alternative for alternative in alternatives if alternative.cause), explanation)

    def _without_recording(self) -> MessageExplanation:
        return _no_path(f"the traffic between the replicas was not recorded, because {self._cluster.why_not_recorded}")

    def _explain_missed_delete(self, missed: MissedDelete) -> MessageExplanation | None:
        if (run := self._run) is None:
            return self._without_recording()
        value = run.follow(missed.tracer) if missed.tracer in self._values.write_by_tracer else None
        if value is None:
            return _no_path("the recorded traffic does not have the write of the deleted value")
        explanation = explain_missed_delete(run, missed, value)
        return explanation and self._with_addresses(explanation)

    def _explain_missed(self, finding: Finding, missed: MissedWrite, is_lost: bool) -> MessageExplanation:
        if (run := self._run) is None:
            return self._without_recording()
        if missed.write.call_ns <= run.complete_from_ns:
            return _no_path(
                "only the end of a long run's traffic is kept, here from "
                f"{seconds(min(run.complete_from_ns, self._end_ns))} on. Try a shorter run, or a lower rate"
            )
        value, reader = run.follow(missed.tracer), run.clients.served(missed.observer).node
        if value is None or reader is None:
            return _no_path("the traffic does not show which replicas served the write and the read")
        is_alone = len(self._cluster.part_by_replica) == 1 and not run.has_traffic
        is_visible = run.visibility.encodings if run.visibility.has_samples else value.messages
        if not (is_visible or is_alone or run.visibility.is_plain):
            return _no_path(_describe_invisible(run))
        may_lag = finding.checker in ALLOW_LAG
        explanation = explain_missed_write(WritePath(run, missed, value, reader, may_lag, is_lost, finding.anomaly))
        served = {operation: run.clients.served(operation) for operation in (missed.write, missed.observer)}
        responses = [
            f"{node} to p{operation.process}'s {operation.f}: {response}"
            for operation, (node, response) in served.items()
            if response
        ]
        tracers = list(filter(None, [missed.tracer, missed.older]))
        return self._with_addresses(replace(explanation, responses=responses, values=tracers))

    def _with_addresses(self, explanation: MessageExplanation) -> MessageExplanation:
        assert self._cluster.recording is not None
        addresses = list(self._cluster.recording.name_by_address.items())[:_MAX_ADDRESSES]
        return replace(explanation, addresses=dict(addresses))


def _describe_invisible(run: RecordedRun) -> str:
    if not run.has_traffic:
        return "no data passed between the replicas through Rashomon's network"
    if not run.visibility.has_samples:
        return "the run has too few writes without a fault to show how values look in the traffic"
    return "written values are not visible between the replicas, which may encrypt, compress or delay them"


def _no_path(reason: str) -> MessageExplanation:
    return MessageExplanation(f"The value cannot be followed: {reason}.", [], [])
