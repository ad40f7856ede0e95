"""Selects the checkers of a run and their options, and runs them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace
from functools import partial
from typing import Protocol

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers import run as run_checkers_package
from rashomon.checking.checkers.checker import (
    Checker,
    CheckerTraits,
    CheckOptions,
    ExpectedOperation,
    Limits,
    run_checker,
)
from rashomon.checking.checkers.guarantees import DATA_GUARANTEES, REPLICAS_RECOVER, WRITES_KEPT, guarantee_of
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.run.assertions import Assertions
from rashomon.checking.checkers.run.client_errors import OVERLOAD, ClientErrors
from rashomon.checking.checkers.run.conditions import (
    CALLS_WORKED,
    NOT_RECOVERED,
    STAYED_INSIDE,
    UNREADABLE_KEY,
    Conditions,
    full_store_result,
    interference_result,
)
from rashomon.checking.checkers.run.fault_evidence import FaultsChecker
from rashomon.checking.checkers.run.final_reads import final_reads_begin
from rashomon.checking.checkers.run.invariants import SIMULATION_CHECKERS, ReportedViolations
from rashomon.checking.checkers.run.liveness import NO_PROGRESS, Liveness
from rashomon.checking.checkers.run.loss_effects import mark_effects_of_losses
from rashomon.checking.checkers.run.malformed_results import despite_malformed_results
from rashomon.checking.checkers.run.readings import under_both_readings
from rashomon.checking.checkers.run.requirements.assessment import REQUIREMENTS
from rashomon.checking.checkers.run.unconfirmed_losses import without_unconfirmed_losses
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.checking.checkers.text.initial_value_hint import with_hints_for_programs
from rashomon.checking.checkers.text.maelstrom_remarks import add_maelstrom_remarks
from rashomon.checking.checkers.text.other_keys import with_other_keys
from rashomon.checking.checkers.text.resent_requests import with_resent_requests
from rashomon.checking.history.events import Event
from rashomon.checking.history.operation_errors import OperationError
from rashomon.checking.history.operations import pair_events
from rashomon.harness.spec.run import RunSpec, ScenarioSpec
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.registry import declared_traits


def default_checkers(spec: RunSpec) -> tuple[str, ...]:
    """Return the names of the default checkers of a run: the workload's checkers and those for this kind of cluster."""
    cluster_checkers = SIMULATION_CHECKERS if spec.cluster_kind.simulates_protocol else (Liveness.name,)
    return (*WORKLOADS[spec.workload.name].checkers_for(spec.workload.options), *cluster_checkers)


def checker_names(spec: RunSpec) -> tuple[str, ...]:
    """Return the names of the checkers to run: those that the campaign lists, or else the defaults.

    The list always includes `liveness`, because no system is allowed to crash, regardless of its consistency model. For
    an external system it also includes `client`, because a client that misreads responses makes every other verdict
    doubtful. If the case has limits, `requirements` comes last, so that other violations are reported first.
    """
    names = tuple(spec.checks.checkers) or default_checkers(spec)
    kind = spec.cluster_kind
    has_external_client = (kind.runs_servers or not kind.is_simulated) and spec.system.name not in PROTOCOLS.paths
    always = (Liveness.name, ClientErrors.name) if has_external_client else (Liveness.name,)
    asserted = (Assertions.name,) if spec.checks.assertions else ()
    names = (*names, *(name for name in (*asserted, *always) if name not in names))
    return (*(name for name in names if name != REQUIREMENTS), REQUIREMENTS) if spec.require else names


def can_check_deletes(spec: RunSpec) -> bool:
    """Return whether a checker of the run verifies deleted keys, and no other checker would skip or misread them.

    Next to `staleness`, as for `consistency: causal`, `causal` may skip them, because deletes have their own keys.
    """
    names = checker_names(spec)
    checkers = [CHECKERS.trusted(name) for name in names if name != "causal" or "staleness" not in names]
    others = [checker for checker in checkers if not declared_traits(checker, CheckerTraits).checks_deletes]
    return len(others) < len(checkers) and all(map(_is_about_the_run, others))


def checkers_of_values(names: Iterable[str]) -> list[str]:
    """Return the names of the checkers that examine the values that clients saw."""
    return [name for name in names if not _is_about_the_run(CHECKERS[name])]


def _is_about_the_run(checker: type[Checker]) -> bool:
    """Return whether a checker examines faults, errors or times, and not the values that clients saw."""
    return checker.__module__.startswith(f"{run_checkers_package.__name__}.")


def make_checkers(spec: RunSpec, without: Collection[str] = ()) -> list[Checker]:
    """Create the checkers of a run with their options, skipping those whose names are in `without`.

    Raises `rashomon.node.registry.UnknownName` if a checker does not exist.
    """
    checkers: list[Checker] = []
    for name in checker_names(spec):
        if name in without:
            continue
        checker: Checker = CHECKERS[name]()
        if checker.Options is not None and name in spec.checks.options:
            checker.options = checker.Options.model_validate(spec.checks.options[name])
        checkers.append(checker)
    return checkers


def check_options(spec: RunSpec, limits: Limits | None = None) -> CheckOptions:
    """Return the options that all checkers of a run share. If `limits` is given, it replaces the campaign's limits.

    Raises `rashomon.node.registry.UnknownName` if the workload names an unknown model.
    """
    workload = WORKLOADS[spec.workload.name]
    model = workload.model_for(spec.workload.options)
    tests_liveness = spec.cluster_kind.simulates_protocol and spec.simulation.liveness_seconds > 0
    return CheckOptions(
        limits=limits or Limits(spec.checks.time_limit_seconds, spec.checks.memory_limit_mb),
        model=MODELS[model]() if model else None,
        staleness_limit_ms=spec.checks.staleness_limit_ms,
        faults_expected=bool(spec.nemesis.streams) and spec.scenario is None,
        scenario=None if spec.scenario is None else expected_operations(spec.scenario),
        recovery_seconds=spec.recovery_seconds,
        require=spec.require,
        assertions=spec.checks.assertions or (),
        is_read=workload.is_read,
        client_timeout_seconds=spec.clients.timeout_seconds,
        clients_are_pinned=spec.clients.mode == "pinned",
        clients_reach_all_replicas=spec.replicas == 1 or spec.clients.reach_all_replicas(spec.replicas),
        liveness_test_at_seconds=spec.duration_seconds if tests_liveness else None,
        is_maelstrom_program=spec.cluster_kind.runs_programs,
        requests_may_be_wrong=spec.requests_may_be_wrong,
        minimum_operations=spec.minimum_operations,
        every_function_must_succeed=workload.every_function_must_succeed,
        verifies_recovery=spec.verifies_recovery,
        has_ballast=spec.ballast_mib > 0,
        skips_final_reads=spec.probes_client,
    )


def for_interrupted_run(options: CheckOptions, history: Sequence[Event]) -> CheckOptions:
    """Return the options for a run that Ctrl-C has ended. Before the final reads, a missed write may only be late."""
    return replace(options, skips_final_reads=True) if final_reads_begin(history) is None else options


class Excuses(Protocol):
    """Keeps what `accept` lists out of a run's findings."""

    def revise(self, history: Sequence[Event]) -> Sequence[Event]:
        """Return the history for the checkers of values."""

    def sift(self, results: Sequence[CheckResult]) -> list[CheckResult]:
        """Return the results without the findings that are accepted as a whole."""


def run_checkers(
    checkers: Iterable[Checker], history: Sequence[Event], options: CheckOptions, excuses: Excuses | None = None
) -> list[CheckResult]:
    """Run each checker on the history and return the results. All checking of runs goes through this function.

    If the `client` checker finds that a violation may be caused by a bug in the client, the violation is downgraded to
    `unknown`. If there is no violation, a result is added for the conditions of `valid` that are not met. After a violation,
    it is added only if it shows damage that the other findings would hide.
    """
    if (blocked := interference_result(history, STAYED_INSIDE)) is not None:
        return [blocked]
    chosen = [checker for checker in checkers if not isinstance(checker, Conditions)]
    check_reading = partial(_check_reading, options=options, excuses=excuses)
    results = despite_malformed_results(
        history, chosen, options.model, lambda checkers, events: under_both_readings(events, checkers, check_reading)
    )
    has_violation = any(result.verdict == "violation" for result in results)
    if has_violation and (interrupted := interference_result(history, CALLS_WORKED)) is not None:
        return [interrupted]
    if options.has_ballast and (full := full_store_result(history, has_violation)) is not None:
        return [full]
    return results


def _check_reading(
    checkers: Sequence[Checker], history: Sequence[Event], options: CheckOptions, excuses: Excuses | None
) -> list[CheckResult]:
    revised = excuses.revise(history) if excuses else history
    results = [run_checker(own, history if _is_about_the_run(type(own)) else revised, options) for own in checkers]
    results = mark_effects_of_losses(excuses.sift(results) if excuses else results, revised)
    results = [with_other_keys(result, lambda: pair_events(history).operations) for result in results]
    results = [with_resent_requests(result, history) for result in results]
    if options.is_maelstrom_program:
        results = [add_maelstrom_remarks(with_hints_for_programs(result)) for result in results]
    client = next((result for result in results if result.checker == ClientErrors.name), None)

    def confirmed(result: CheckResult, checker: Checker) -> CheckResult:
        if client is None or result.verdict != "violation":
            return result
        return _without_client_errors(result, checker, client)

    results = list(map(confirmed, results, checkers))
    if any(result.verdict == "violation" for result in results):
        if options.verifies_recovery:
            results += _hidden_damage(
                results, lambda: confirmed(run_checker(Conditions(), history, options), Conditions())
            )
    else:
        names = {checker.name for checker in checkers}
        required = [checker() for checker in (FaultsChecker, Conditions) if checker.name not in names]
        added = (confirmed(run_checker(checker, history, options), checker) for checker in required)
        results += [result for result in added if result.verdict != "valid"]
    return without_unconfirmed_losses(results, history)


def _hidden_damage(results: Sequence[CheckResult], check_recovery: Callable[[], CheckResult]) -> list[CheckResult]:
    """Return the result of `Conditions` with the findings that no other finding explains, if it has any."""
    violations = [result for result in results if result.verdict == "violation"]
    findings = (finding for result in violations for finding in result.findings)
    violated = {guarantee_of(finding.anomaly) for finding in findings}
    explains_all = any(result.gone or result.checker == ReportedViolations.name for result in violations)
    if explains_all or WRITES_KEPT in violated or (recovery := check_recovery()).verdict != "violation":
        return []
    explained = violated - {REPLICAS_RECOVER}
    if not violated.isdisjoint(DATA_GUARANTEES):  # a replica with wrong data also lacks the right data
        explained.add(REPLICAS_RECOVER)
    hidden = [finding for finding in recovery.findings if guarantee_of(finding.anomaly) not in explained]
    return [replace(recovery, sentence=first_line(hidden[0].sentence), findings=hidden)] if hidden else []


def _without_client_errors(result: CheckResult, checker: Checker, client: CheckResult) -> CheckResult:
    """Remove the findings that a bug in the client could explain. The verdict becomes `unknown` if no finding remains.

    `client` is the result of the `client` checker. If that checker doubts the whole history, the verdict becomes
    `unknown` and the findings are kept. Such a doubt does not affect `invariants` and `liveness`.

    Built-in checkers treat an operation that raised an exception as indeterminate, so their findings hold regardless of
    the exception, except for `no progress`. A user's checker, however, may blame the system for the exception itself.
    """
    if (doubt := client.statistics.get("doubt")) and result.checker not in SIMULATION_CHECKERS:
        sentence = f"{doubt}. After that, check whether this finding remains: {result.sentence}"
        return replace(result, verdict="unknown", sentence=sentence)
    doubts = [_client_bug_suspicion(finding, checker, client) for finding in result.findings]
    if not any(doubts):
        return result
    proved = [finding for finding, doubt in zip(result.findings, doubts, strict=True) if doubt is None]
    if proved:
        return replace(result, sentence=first_line(proved[0].sentence), findings=proved)
    return replace(result, verdict="unknown", sentence=str(doubts[0]), findings=[])


def _client_bug_suspicion(finding: Finding, checker: Checker, client: CheckResult) -> str | None:
    """Return why a finding may be due to an error in the client's own code, or None."""
    rests_on_silence = (
        finding.anomaly in (NO_PROGRESS, NOT_RECOVERED, UNREADABLE_KEY) or checker.traits.measures_performance
    )
    if OVERLOAD in client.statistics and rests_on_silence:
        return str(client.statistics[OVERLOAD])
    if finding.anomaly == NO_PROGRESS and "stall_doubt" in client.statistics:
        return str(client.statistics["stall_doubt"])
    if is_builtin(type(checker)):
        return None
    errors = (str(operation.get("error") or "") for operation in finding.operations)
    if bug := next(filter(_comes_from_client, errors), None):
        return f"`{finding.anomaly}` depends on an operation that ended with an error in the client's own code: {bug}"
    return None


def _comes_from_client(text: str) -> bool:
    error = OperationError.parse(text)
    return error.may_be_client_bug or error.is_client_overload


def is_builtin(checker: type[Checker]) -> bool:
    """Return whether a checker comes with Rashomon."""
    return checker.__module__.startswith("rashomon.")


def expected_operations(scenario: ScenarioSpec) -> list[ExpectedOperation]:
    """Return the operations of a scenario in the form that the `scenario` checker needs."""
    return [
        ExpectedOperation(
            operation.process, operation.f, operation.key, operation.value, operation.outcome, operation.results
        )
        for operation in scenario.operations_by_time()
    ]
