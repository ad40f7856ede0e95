"""Derives what a search needs to know from the result of a run."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

from rashomon.checking.checkers.guarantees import LOSSES, MISSING_DELETE, MISSING_WRITE, guarantee_of
from rashomon.checking.checkers.isolation.of_runs import Isolation
from rashomon.checking.checkers.linearizable.checker import Linearizable
from rashomon.checking.checkers.result import Finding
from rashomon.checking.checkers.run.calls import read_calls
from rashomon.checking.checkers.run.client_errors import OVERLOAD
from rashomon.checking.checkers.run.downtime import leader_outages
from rashomon.checking.checkers.run.liveness import CRASHED, NO_PROGRESS
from rashomon.checking.history.ballast import BallastRecord, is_ballast_key
from rashomon.checking.history.events import SavedHistory
from rashomon.checking.history.flow_trials import FindingKey
from rashomon.checking.history.operation_errors import OperationError
from rashomon.checking.history.operations import HistoryOperation, pair_events
from rashomon.checking.history.point_coverage import PointCoverage
from rashomon.checking.history.request_steps import find_steps
from rashomon.faults.targets import LEADER
from rashomon.harness.campaign.checks import check_options
from rashomon.harness.campaign.expectation import anomalies_of
from rashomon.harness.diagnosis.explanation.request_steps import attribute_findings
from rashomon.harness.diagnosis.fault_kinds import kinds_of_faults, planned_kinds
from rashomon.harness.outcome import run_set_aside
from rashomon.harness.run_result import Damage, RunResult
from rashomon.harness.runs.stale_read_chance import describe_missed_chance
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.workloads import WORKLOADS
from rashomon.search.real.allowances import needed_allowances
from rashomon.search.real.episodes import expected_seconds
from rashomon.search.real.flow_search import flow_search_class
from rashomon.search.real.playbook import RANDOM_RUN
from rashomon.search.real.point_suspects import suspects_of
from rashomon.search.real.trials import RunOutcome, Trial
from rashomon.search.real.values import learn_acceptance

_MAY_BE_EVICTED = (
    "Only filler data was lost. If the store evicts data by design, set `explore: {ballast_mib: 0}` in a campaign."
)
_MAY_BE_LATE = (
    "The run was interrupted before the replicas had time to recover, so missing data may be lost or only late."
)

_MAX_SLOW_SHARE = 1 / 3


def outcome_of(trial: Trial, case: RunSpec, result: RunResult, printed: Sequence[FindingKey]) -> RunOutcome:
    """Return the outcome of a run. `printed` are the findings of flows that were shown while it lasted."""
    damage = result.guarantees.damage if result.guarantees else []
    proved = _proved_damage(result)
    ineffective_kinds = _ineffective_kinds(case, result)
    outcome = RunOutcome(
        result.verdict,
        _with_remarks(result.reason, result),
        str(result.directory),
        result.anomalies,
        seconds=result.seconds.total,
        operations=result.operations.total,
        has_doubts=any(check.verdict == "unknown" for check in result.checks),
        is_overloaded=any(OVERLOAD in check.statistics for check in result.checks),
        set_aside=run_set_aside(result),
        missed_chance=describe_missed_chance(case) if result.missed_stale_reads and result.verdict == "valid" else "",
        order_anomalies=_order_anomalies(result),
        guarantees=result.guarantees,
        proved=proved,
        sentences={
            item.finding: _with_remarks(result.findings[item.finding].sentence, result)
            for item in filter(None, [*damage, proved])
        },
        faults_took_effect=not ineffective_kinds,
        ineffective_kinds=ineffective_kinds,
        allowances=needed_allowances(case, result),
        was_interrupted=result.interrupted,
        injections=len(result.injections),
        has_forced_stop=any(injection.acted_as != injection.fault for injection in result.injections),
    )
    history = SavedHistory(result.directory / "history.jsonl")
    if case.ballast_mib:
        outcome = replace(outcome, ballast=BallastRecord.in_history(history))
    if trial.choice.episodes:
        diagnoses = {item.finding: result.findings[item.finding].diagnosis for item in damage}
        suspected = {index: diagnosis.fault_numbers for index, diagnosis in diagnoses.items() if diagnosis}
        outcome = replace(outcome, suspected_injections=suspected)
    if case.nemesis.point_streams:
        suspects = {item.finding: suspects_of(_proofs_like(item.finding, result), result.injections) for item in damage}
        outcome = replace(outcome, points=PointCoverage.in_history(history), suspects=suspects)
        if not outcome.points.tried:
            outcome = replace(outcome, faults_took_effect=False)
    if trial.purpose != "flow" and not case.has_request_steps:  # other runs have only an estimated duration
        overhead = (result.seconds.total or 0.0) - expected_seconds(trial.choice)
        outcome = replace(outcome, overhead_seconds=round(max(0.0, overhead), 1))
        return outcome if result.audit else _with_measurements(outcome, trial, case, result, history)
    if trial.purpose == "flow":
        return flow_search_class(has_flows=True).complete_outcome(outcome, result, printed)
    found = attribute_findings(case, result.checks, history)
    exchanges, steps = find_steps(history)
    reason = outcome.reason
    if result.verdict == "valid" and (missed := len(case.nemesis.streams) - len(steps)):
        reason += f"; no request reached {missed} of the messages"
    return replace(outcome, reason=reason, exchanges=exchanges, step_findings=found)


def _proved_damage(result: RunResult) -> Damage | None:
    for number, finding in enumerate(result.findings):
        if (known := finding.diagnosis) and known.anomaly in {*result.anomalies} - {MISSING_WRITE, MISSING_DELETE}:
            return Damage(
                guarantee=guarantee_of(known.anomaly),
                anomaly=known.anomaly,
                faults=known.faults,
                finding=number,
                behaviors=known.behaviors,
            )
    return None


def _with_measurements(
    outcome: RunOutcome, trial: Trial, case: RunSpec, result: RunResult, history: SavedHistory
) -> RunOutcome:
    """Add what later runs adapt to."""
    paired = pair_events(history)
    operations = paired.with_failed()
    if trial.purpose == "values":
        has_failed = not {CRASHED, NO_PROGRESS}.isdisjoint(result.anomalies)
        return replace(outcome, acceptance=learn_acceptance(operations, has_failed, result.verdict == "violation"))
    if trial.choice.is_value_test:  # nothing has checked its values
        return outcome
    is_read = WORKLOADS[case.workload.name].is_read
    writes = [
        operation
        for operation in operations
        if not is_read({"f": operation.f, "key": operation.key, "value": operation.value})
        if not is_ballast_key(operation.key)
    ]
    first_fault = min((injection.begun_at for injection in result.injections), default=0)
    calls = list(read_calls(history, check_options(case)))
    rows = result.counts.faults if result.counts else ()
    role = make_system(case.system.name, case.system.options).leader_role or LEADER
    faults = () if trial.words == RANDOM_RUN else result.injections  # random faults can rightly delay a failover
    outages = leader_outages(faults, calls, case.initial_members, rows, role)
    failovers = [wait.length for _, wait in outages if wait]
    misses = [fault.ended - fault.began for fault, wait in outages if fault.ended and not wait]
    return replace(
        outcome,
        is_overloaded=outcome.is_overloaded or is_overwhelmed(writes, first_fault, case.clients.timeout_seconds),
        failover_seconds=round(max(failovers) / 1e9, 1) if failovers else None,
        seconds_without_failover=max(misses, default=0) / 1e9,
        recovery_seconds=result.seconds.recovery or 0.0,
        cluster_seconds=round(max(0.0, (result.seconds.total or 0.0) - (result.seconds.work or 0.0)), 1),
        setup_seconds=result.seconds.setup or 0.0,
    )


def _proofs_like(index: int, result: RunResult) -> list[Finding]:
    anomaly = result.findings[index].anomaly
    return [finding for finding in result.findings if finding.anomaly == anomaly]


def _order_anomalies(result: RunResult) -> list[str]:
    linearizable = anomalies_of(check for check in result.checks if check.checker == Linearizable.name)
    isolation = anomalies_of(check for check in result.checks if check.checker == Isolation.name)
    # At most isolation levels, a missing write becomes a violation only when `recovery_seconds` have passed.
    return [*linearizable, *(name for name in isolation if name != "lost write")]


def _with_remarks(sentence: str, result: RunResult) -> str:
    """Add what limits the meaning of a violation to its text."""
    lines = [sentence]
    has_no_effect = result.faults and 0 < result.faults.ineffective == result.faults.injected
    if result.verdict == "violation" and has_no_effect:
        lines.append("No fault of this run took effect.")
    losses = [finding for finding in result.findings if finding.anomaly in LOSSES]
    if losses and all(is_ballast_key(finding.key) for finding in losses):
        lines.append(_MAY_BE_EVICTED)
    if result.interrupted and not {*LOSSES, "stale read"}.isdisjoint(result.anomalies):
        lines.append(_MAY_BE_LATE)
    return "\n".join(lines)


def _ineffective_kinds(case: RunSpec, result: RunResult) -> list[str]:
    """Return the kinds of fault of the streams that lack an injection with a measured effect."""
    verified = Counter(injection.fault for injection in result.injections if injection.had_effect)
    if case.skip_idle_time:  # the faults of an episode can hide each other's evidence
        verified.update(
            [fault.fault for fault in result.injections if fault.proof == "unverified" and verified[fault.fault]]
        )
    streams = case.nemesis.streams
    if case.has_request_steps:  # a request need not reach every step
        return [] if verified else planned_kinds(case)
    needed = Counter(stream.choices[0].fault for stream in streams if len(stream.choices) == 1)
    mixes = [stream for stream in streams if len(stream.choices) > 1]
    choices = [choice for choice in case.nemesis.choices if choice.fault in needed - verified]
    if (verified - needed).total() < len(mixes):
        choices += [choice for stream in mixes for choice in stream.choices]
    return kinds_of_faults((choice.fault, choice.options) for choice in choices)


def after_announcement(outcome: RunOutcome) -> RunOutcome:
    """Return the outcome of a run whose violation was printed. If the run were set aside as failed, the search could pass."""
    if outcome.verdict == "failed":
        reason = f"the run failed after its violation: {outcome.reason}"
        return replace(outcome, verdict="unknown", reason=reason, failed_after_violation=True)
    return outcome


def discount_own_clients(outcome: RunOutcome) -> RunOutcome:
    """Return the outcome of a run that had too many clients, which can cause a stall."""
    if list(outcome.anomalies) != [NO_PROGRESS]:
        return outcome
    reason = f"to be repeated with fewer clients: {outcome.reason}"
    return replace(outcome, verdict="unknown", reason=reason, anomalies=())


def crash_in_value_test(outcome: RunOutcome) -> RunOutcome | None:
    """Return the violation in a test of values, or None. Unlike a stall, a crash is not due to its short recovery time."""
    return replace(outcome, anomalies=[CRASHED]) if CRASHED in outcome.anomalies else None


def is_overwhelmed(writes: Sequence[HistoryOperation], first_fault_ns: int, timeout_seconds: float) -> bool:
    """Return whether many writes took more than half their timeout before the first fault, at every replica that takes writes.

    A quick rejection, such as that of a follower, is neither fast nor slow.
    """
    limit_ns = timeout_seconds * 1e9 / 2
    fast, slow = Counter[str | None](), Counter[str | None]()
    for write in writes:
        if write.return_ns is None:
            error = OperationError.parse(write.error or "")
            is_slow = error.is_timeout or error.was_abandoned
        else:
            is_slow = write.return_ns - write.call_ns > limit_ns
        if write.call_ns + limit_ns < first_fault_ns:
            slow[write.replica] += is_slow
            fast[write.replica] += write.type == "ok" and not is_slow
    total = fast + slow
    return bool(total) and all(slow[replica] > _MAX_SLOW_SHARE * count for replica, count in total.items())
