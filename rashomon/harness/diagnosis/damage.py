"""Groups the findings of a run by the guarantee that they violate, the faults behind them, and their cause."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from rashomon.harness.campaign.expectation import anomaly_name
from rashomon.harness.checkers.guarantees import (
    DELETES_KEPT,
    LOSSES,
    MISSING_WRITE,
    READS_CURRENT,
    RESULTS_CORRECT,
    WRITES_KEPT,
    guarantee_of,
    severity_rank,
)
from rashomon.harness.checkers.linearizable import Linearizable
from rashomon.harness.checkers.result import CheckResult, Finding
from rashomon.harness.checkers.run.conditions import WAITED_FOR_DATA, Conditions
from rashomon.harness.checkers.run.liveness import CRASHED
from rashomon.harness.diagnosis.explanation.path_cause import ELECTION, NOT_RECEIVED, TOO_FEW_COPIES
from rashomon.harness.diagnosis.exposure import Exposure
from rashomon.harness.diagnosis.fault_kinds import NETWORK, faults_behind, in_order, kinds_of_injections, stops_all
from rashomon.harness.diagnosis.fault_suspects import FaultSuspects
from rashomon.harness.history.events import Event
from rashomon.harness.history.faults import RecordedInjection
from rashomon.harness.run_result import Damage
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.workloads import WORKLOADS

_LOW_COUNTER = "counter too low"


class _ClassifiedFinding(NamedTuple):
    number: int
    """The index in `RunResult.findings`."""
    finding: Finding
    anomaly: str
    guarantee: str
    is_on_lost_key: bool
    """Whether the proof shows only a stale read, but the key's last writes are lost too."""


def violated_guarantees(spec: RunSpec, checks: Sequence[CheckResult]) -> set[str]:
    """Return the guarantees that any finding contradicts, even if it is only the effect of a loss."""
    violated = {item.guarantee for item in _classify(spec, checks)}
    if any(check.gone for check in checks):
        violated.add(WRITES_KEPT)
    if any(check.verdict == "violation" and not check.findings for check in checks):
        violated.add(RESULTS_CORRECT)
    return violated


def find_damage(
    spec: RunSpec,
    checks: Sequence[CheckResult],
    injections: Sequence[RecordedInjection],
    has_stopped_waiting: bool,
    history: Sequence[Event],
    exposure: Exposure | None = None,
) -> list[Damage]:
    """Return the damage that the findings show, the worst first. The effects of a loss are part of that loss."""
    classified = list(_classify(spec, checks))
    proves_loss = any(item.anomaly in (*LOSSES, MISSING_WRITE) and not item.is_on_lost_key for item in classified)
    conditions = [finding for check in checks if check.checker == Conditions.name for finding in check.findings]
    stale_reads = [item for item in classified if item.guarantee == READS_CURRENT and not item.finding.caused_by]
    has_local_stale_reads = any(_misses_own_operation(read.finding) and not read.is_on_lost_key for read in stale_reads)
    constant_kinds = [NETWORK] if spec.simulation.is_unreliable else []
    losses = [item.finding for item in classified if item.is_on_lost_key or _is_lasting(item)]
    suspects = FaultSuspects(history, spec.replica_names, losses)
    damage_by_key: dict[tuple[object, ...], Damage] = {}
    for item in classified:
        is_effect = proves_loss if item.is_on_lost_key else bool(item.finding.caused_by)
        if is_effect:
            continue
        guarantee = WRITES_KEPT if item.is_on_lost_key else item.guarantee
        first_ns, last_ns = period_of_proof(item.finding)
        faults = suspects.narrow(item.finding, faults_behind(injections, first_ns, last_ns))
        cause = _cause_kind(item)
        may_lag = bool(stale_reads) or not faults
        if item.is_on_lost_key or _may_be_stale_at_first(item, may_lag, has_local_stale_reads):
            possible = suspects.narrow(item.finding, faults_behind(injections, first_ns, math.inf))
            cause = cause if possible == faults and not item.is_on_lost_key else ""
            faults = possible
        needs_wait = guarantee in (WRITES_KEPT, DELETES_KEPT) or item.finding in conditions
        damage = Damage(
            guarantee=guarantee,
            anomaly=item.anomaly,
            faults=in_order([*kinds_of_injections(faults), *constant_kinds]),
            were_all_down=any(stops_all(fault, spec.replica_names) for fault in faults),
            cause=cause,
            finding=item.number,
            is_confirmed=not (has_stopped_waiting and needs_wait),
            met=exposure.circumstances(faults) if exposure and faults else None,
        )
        damage_by_key.setdefault((guarantee, item.anomaly, damage.cause, damage.were_all_down, *damage.faults), damage)
    return sorted(damage_by_key.values(), key=lambda damage: (severity_rank(damage.guarantee), damage.finding))


def _classify(spec: RunSpec, checks: Sequence[CheckResult]) -> Iterator[_ClassifiedFinding]:
    has_transactions = WORKLOADS[spec.workload.name].has_transactions()
    lost_keys = {key for check in checks if check.gone for key in check.statistics.get("gone", {}).get("by_key", ())}
    is_ordered = any(check.checker == Linearizable.name for check in checks)
    findings = [(check, finding) for check in checks for finding in check.findings]
    for index, (check, finding) in enumerate(findings):
        is_unconfirmed = check.verdict == "unknown" and check.unmet == WAITED_FOR_DATA
        if check.verdict != "violation" and not is_unconfirmed:
            continue
        anomaly = anomaly_name(check.checker, finding.anomaly)
        guarantee = guarantee_of(anomaly, has_transactions)
        if anomaly == _LOW_COUNTER:  # it has the same name whether the adds are lost or late
            guarantee = READS_CURRENT if is_ordered else WRITES_KEPT
        is_on_lost_key = guarantee == READS_CURRENT and finding.key in lost_keys
        yield _ClassifiedFinding(index, finding, anomaly, guarantee, is_on_lost_key)


def period_of_proof(finding: Finding) -> tuple[float, float]:
    end = math.inf if finding.prefix_end is None else finding.prefix_end
    calls = [operation["call"] for operation in finding.operations if operation.get("call") is not None]
    if not calls:
        return end if finding.anomaly == CRASHED else 0, end
    returns = [operation.get("return") or 0 for operation in finding.operations]
    return min(calls), max(*calls, *returns)


def _may_be_stale_at_first(item: _ClassifiedFinding, may_lag: bool, has_local_stale_reads: bool) -> bool:
    """Return whether the proof of a loss ends with a read that may only have been stale. A later fault can be the cause."""
    if not _is_lasting(item) or not item.finding.operations:
        return False
    return has_local_stale_reads if _misses_own_operation(item.finding) else may_lag


def _misses_own_operation(finding: Finding) -> bool:
    """Return whether the replica that served the last operation of a proof had also served an earlier one."""
    operations = sorted(finding.operations, key=lambda operation: operation.get("call") or 0)
    replicas = [operation.get("replica") for operation in operations]
    return bool(replicas) and replicas[-1] in replicas[:-1]


def _is_lasting(item: _ClassifiedFinding) -> bool:
    return item.anomaly in (*LOSSES, MISSING_WRITE) or item.guarantee == DELETES_KEPT


def _cause_kind(item: _ClassifiedFinding) -> str:
    explanation = item.finding.explanation
    if explanation is None:
        return ""
    kind = explanation.cause_kind
    # For a stale read, it does not matter why the write had not reached the replica. For a loss, only that matters.
    if item.guarantee == READS_CURRENT:
        return NOT_RECEIVED if kind in (TOO_FEW_COPIES, ELECTION) else kind
    return "" if kind == NOT_RECEIVED else kind
