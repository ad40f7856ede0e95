"""Computes the `Diagnosis` of each finding: its guarantee, the faults that it can depend on, and its cause."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial
from typing import Any

from rashomon.checking.checkers.diagnosis import Diagnosis, FindingCause
from rashomon.checking.checkers.guarantees import LOSSES, MISSING_WRITE, READS_CURRENT, WRITES_KEPT, guarantee_of
from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.run.conditions import WAITED_FOR_DATA
from rashomon.checking.checkers.run.liveness import CRASHED, NO_PROGRESS
from rashomon.checking.history.events import Event
from rashomon.checking.history.faults import AFTEREFFECT_NS, RecordedInjection
from rashomon.checking.history.functions import READS
from rashomon.checking.history.operations import HistoryOperation, indexed, pair_events, successes_of
from rashomon.harness.campaign.expectation import anomaly_name
from rashomon.harness.diagnosis.causes import TimedProof, find_cause, is_lasting
from rashomon.harness.diagnosis.explanation.path_cause import (
    ELECTION,
    FAILED_START,
    NOT_RECEIVED,
    RESTART,
    TOO_FEW_COPIES,
)
from rashomon.harness.diagnosis.explanation.proof_messages import end_ns
from rashomon.harness.diagnosis.explanation.written_values import WrittenValues
from rashomon.harness.diagnosis.fault_kinds import (
    NETWORK,
    PAUSE,
    faults_behind,
    in_order,
    kind_of_injection,
    kinds_of_injections,
    stops_all,
)
from rashomon.harness.diagnosis.fault_timeline import cutting_off
from rashomon.harness.diagnosis.timeline import Timeline
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.death import error_signature, quoted_error
from rashomon.harness.workloads import WORKLOADS

_LOW_COUNTER = "counter too low"

Faults = Sequence[RecordedInjection]


@dataclass(frozen=True)
class RunEvidence:
    """What a run has recorded, apart from its findings."""

    history: Sequence[Event]
    faults: Sequence[RecordedInjection]
    timeline: Timeline
    replicas: Sequence[str]
    has_transactions: bool = False
    has_unreliable_network: bool = False
    trusts_timeline: bool = True
    """False for programs and for the steps of a request. Only their messages, or a confirmed step, show a cause."""

    @classmethod
    def of(
        cls,
        spec: RunSpec,
        history: Sequence[Event],
        faults: Sequence[RecordedInjection],
        statuses: Sequence[dict[str, Any]] = (),
    ) -> RunEvidence:
        return cls(
            history,
            faults,
            Timeline.read(statuses, faults, history),
            spec.replica_names,
            WORKLOADS[spec.workload.name].has_transactions(),
            spec.simulation.is_unreliable,
            not spec.has_request_steps,
        )


def diagnose(checks: Sequence[CheckResult], run: RunEvidence) -> list[CheckResult]:
    """Return the checks with a diagnosis for each finding. A finding that has one keeps it."""
    diagnoser = _Diagnoser(checks, run)

    def diagnosed(check: CheckResult, finding: Finding) -> Finding:
        return replace(finding, diagnosis=finding.diagnosis or diagnoser.diagnose(check, finding))

    return [replace(check, findings=[diagnosed(check, finding) for finding in check.findings]) for check in checks]


def shows_damage(check: CheckResult) -> bool:
    """Return whether the findings of a check are violations, or would be if the run had waited for the missing data."""
    return check.verdict == "violation" or (check.verdict == "unknown" and check.unmet == WAITED_FOR_DATA)


class _Diagnoser:
    def __init__(self, checks: Sequence[CheckResult], run: RunEvidence) -> None:
        self._run = run
        self._is_ordered = any(check.checker == Linearizable.name for check in checks)
        findings = [(check, finding) for check in filter(shows_damage, checks) for finding in check.findings]
        self._lost_keys = {
            key for check in checks if check.gone for key in check.statistics.get("gone", {}).get("by_key", ())
        }
        self._proves_loss = any(finding.anomaly in (*LOSSES, MISSING_WRITE) for _, finding in findings)
        stale_reads = [finding for check, finding in findings if self._guarantee(check, finding) == READS_CURRENT]
        self._stale_reads = [read for read in stale_reads if not (read.caused_by or read.key in self._lost_keys)]
        losses = [finding for _, finding in findings if is_lasting(finding)]
        losses += [read for read in stale_reads if read.key in self._lost_keys]
        self._suspects = FaultSuspects(run.history, run.replicas, losses)

    def diagnose(self, check: CheckResult, finding: Finding) -> Diagnosis:
        run = self._run
        guarantee = self._guarantee(check, finding)
        proof = TimedProof(finding, run.timeline, partial(self._suspects.reads_of_change, finding))
        cause = self._cause(proof, guarantee)
        first_ns, last_ns = _period_of_proof(finding)
        faults = self._suspects.narrow(finding, faults_behind(run.faults, first_ns, last_ns))
        # write 1   read -> 1   read -> null   write 2   final read -> 1
        # If no finding proves that 2 is lost, the stale read stands for that loss, but its cause is not that of the loss.
        is_on_lost_key = guarantee == READS_CURRENT and finding.key in self._lost_keys
        stands_for_loss = is_on_lost_key and not self._proves_loss
        if stands_for_loss or self._may_be_stale_at_first(finding, has_faults=bool(faults)):
            possible = self._suspects.narrow(finding, faults_behind(run.faults, first_ns, math.inf))
            if cause and (stands_for_loss or possible != faults):
                cause = replace(cause, kind="")
            faults = possible
        return Diagnosis(
            anomaly=anomaly_name(check.checker, finding.anomaly),
            guarantee=WRITES_KEPT if stands_for_loss else guarantee,
            is_effect=self._proves_loss if is_on_lost_key else bool(finding.caused_by),
            write=proof.write.get("index"),
            read=proof.read.get("index"),
            faults=in_order([*kinds_of_injections(faults), *([NETWORK] if run.has_unreliable_network else [])]),
            fault_numbers=[fault.number for fault in faults],
            were_all_down=any(stops_all(fault, run.replicas) for fault in faults),
            cause=cause,
            error=_error_of(finding),
        )

    def _guarantee(self, check: CheckResult, finding: Finding) -> str:
        anomaly = anomaly_name(check.checker, finding.anomaly)
        if anomaly == _LOW_COUNTER:  # it has the same name whether the adds are lost or late
            return READS_CURRENT if self._is_ordered else WRITES_KEPT
        return guarantee_of(anomaly, self._run.has_transactions)

    def _cause(self, proof: TimedProof, guarantee: str) -> FindingCause | None:
        finding = proof.finding
        if finding.scene:
            return FindingCause(phrase=finding.scene.cause, kind=finding.scene.cause, evidence="scene")
        explanation = finding.explanation
        if explanation is None or not (explanation.cause or explanation.facts):
            # Other anomalies, such as a wrong order, have explanations that need no missed write.
            is_covered = is_lasting(finding) or finding.anomaly == "stale read" or self._run.has_transactions
            found = find_cause(proof) if is_covered and self._run.trusts_timeline else None
            if found is None:
                return None
            return FindingCause(
                phrase=found.phrase,
                kind=found.kind,
                replicas=list(found.replicas),
                evidence="timeline",
                rule=found.rule,
            )
        # For a stale read, it does not matter why the write had not reached the replica. For a loss, only that matters.
        kind = explanation.cause_kind
        if not explanation.cause or (kind == NOT_RECEIVED and is_lasting(finding)):
            return None
        phrase = explanation.cause
        if kind == TOO_FEW_COPIES and (promoted := proof.promoted_replica()):
            phrase += f", and {promoted} was promoted without it"
        if guarantee == READS_CURRENT:
            kind = NOT_RECEIVED if kind in (TOO_FEW_COPIES, ELECTION) else kind
        elif kind == NOT_RECEIVED:
            kind = ""
        evidence = "failed start" if finding.replica_exit else "path"
        return FindingCause(
            phrase=phrase,
            kind=kind,
            replicas=explanation.cause_replicas,
            evidence=evidence,
            rule=explanation.cause_rule,
        )

    def _may_be_stale_at_first(self, finding: Finding, has_faults: bool) -> bool:
        """Return whether the proof of a loss ends with a read that may only have been stale.

        n1: write 1   n2: read -> null   (all replicas are killed)   final read -> null       the kill can be the cause
        """
        if not (is_lasting(finding) and finding.operations):
            return False
        if _misses_own_operation(finding):
            return any(map(_misses_own_operation, self._stale_reads))
        return bool(self._stale_reads) or not has_faults


def _error_of(finding: Finding) -> str:
    if (crash := finding.replica_exit) is None:
        return ""
    return f"{crash.status} {error_signature(quoted_error(crash.error).line)}".strip()


def _period_of_proof(finding: Finding) -> tuple[float, float]:
    end = math.inf if finding.prefix_end is None else finding.prefix_end
    calls = [operation["call"] for operation in finding.operations if operation.get("call") is not None]
    if not calls:
        return end if finding.anomaly == CRASHED else 0, end
    returns = [operation.get("return") or 0 for operation in finding.operations]
    return min(calls), max(*calls, *returns)


def _misses_own_operation(finding: Finding) -> bool:
    """Return whether the replica that served the last operation of a proof had also served an earlier one."""
    operations = sorted(finding.operations, key=lambda operation: operation.get("call") or 0)
    replicas = [operation.get("replica") for operation in operations]
    return bool(replicas) and replicas[-1] in replicas[:-1]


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
        succeeded = (item for item in successes_of(self._values.operations) if end_ns(item) <= stall_ns)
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
