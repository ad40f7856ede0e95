"""Which checkers judge a run, and with which options."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from rashomon.harness.checkers import CHECKERS
from rashomon.harness.checkers.checker import Checker, CheckOptions, ExpectedOperation, Limits, run_checker
from rashomon.harness.checkers.client_errors import ClientErrors
from rashomon.harness.checkers.invariants import SIMULATION_CHECKERS
from rashomon.harness.checkers.liveness import NO_PROGRESS, Liveness
from rashomon.harness.checkers.models import MODELS
from rashomon.harness.checkers.result import CheckResult, Finding
from rashomon.harness.history.events import Event
from rashomon.harness.history.operation_errors import OperationError
from rashomon.harness.spec import RunSpec, ScenarioSpec
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.protocols import PROTOCOLS


def usual_checkers(spec: RunSpec) -> tuple[str, ...]:
    """Return the names of the checkers of the workload, and of every run on such a cluster."""
    of_cluster = SIMULATION_CHECKERS if spec.cluster_kind.has_virtual_time else (Liveness.name,)
    return (*WORKLOADS[spec.workload.name].checkers, *of_cluster)


def checker_names(spec: RunSpec) -> tuple[str, ...]:
    """Return the names of the checkers that the campaign names, or else the usual ones.

    `liveness` is always among them, and `client` if the client isn't Rashomon's own.

    A campaign names checkers because of what its system promises to clients. No system promises that its replicas crash, and
    a client that misreads answers makes every other verdict doubtful.
    """
    names = tuple(spec.checks.checkers) or usual_checkers(spec)
    has_own_client = not spec.cluster_kind.has_virtual_time and spec.system.name not in PROTOCOLS.paths
    always = (Liveness.name, ClientErrors.name) if has_own_client else (Liveness.name,)
    return (*names, *(name for name in always if name not in names))


def make_checkers(spec: RunSpec, without: Collection[str] = ()) -> list[Checker]:
    """Return the checkers of a run, each with its own options. Those named by `without` are left out.

    Raises `rashomon.node.registry.UnknownName` if there is no such checker.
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
    """Return the options of all checkers of a run, with the limits of the campaign unless others are given.

    Raises `rashomon.node.registry.UnknownName` if the workload names no known model.
    """
    model = WORKLOADS[spec.workload.name].model
    return CheckOptions(
        limits=limits or Limits(spec.checks.time_limit_seconds, spec.checks.memory_limit_mb),
        model=MODELS[model]() if model else None,
        staleness_limit_ms=spec.checks.staleness_limit_ms,
        faults_expected=bool(spec.nemesis.streams),
        scenario=None if spec.scenario is None else _expected_operations(spec.scenario),
        recovery_seconds=spec.recovery_seconds,
    )


def run_checkers(checkers: Iterable[Checker], history: Sequence[Event], options: CheckOptions) -> list[CheckResult]:
    """Return the result of each checker. Every verdict on a run is made here.

    A violation that may be due to the client is only `unknown`; the checker `client` says when that is the case.
    """
    checkers = list(checkers)
    results = [run_checker(checker, history, options) for checker in checkers]
    client = next((result for result in results if result.checker == ClientErrors.name), None)
    if client is None:
        return results
    return [
        _without_client_errors(result, checker, client) if result.verdict == "violation" else result
        for checker, result in zip(checkers, results, strict=True)
    ]


def _without_client_errors(result: CheckResult, checker: Checker, client: CheckResult) -> CheckResult:
    """Return what is left of a violation if the client's own errors prove nothing. `client` is the result of that checker.

    Built-in checkers take an operation that ended with an error for an unknown outcome, so their findings hold whatever the
    error was. The exception is `no progress`. A user's checker may accuse the system of the error itself.
    """
    if (doubt := client.statistics.get("doubt")) and result.checker not in SIMULATION_CHECKERS:
        return replace(
            result, verdict="unknown", sentence=f"{doubt}. Then look again whether this is true: {result.sentence}"
        )
    doubts = [_doubt_about(finding, checker, client) for finding in result.findings]
    if not any(doubts):
        return result
    proved = [finding for finding, doubt in zip(result.findings, doubts, strict=True) if doubt is None]
    if proved:
        return replace(result, sentence=proved[0].sentence, findings=proved)
    return replace(result, verdict="unknown", sentence=str(doubts[0]), findings=[])


def _doubt_about(finding: Finding, checker: Checker, client: CheckResult) -> str | None:
    """Return why a finding may be due to an error in the client's own code, or None."""
    if finding.anomaly == NO_PROGRESS and "stall_doubt" in client.statistics:
        return str(client.statistics["stall_doubt"])
    if is_built_in(type(checker)):
        return None
    errors = (str(operation.get("error") or "") for operation in finding.operations)
    if bug := next((error for error in errors if OperationError.parse(error).may_be_client_bug), None):
        return f"`{finding.anomaly}` rests on an operation that ended with an error in the client's own code: {bug}"
    return None


def is_built_in(checker: type[Checker]) -> bool:
    """Return whether a checker comes with Rashomon."""
    return checker.__module__.startswith("rashomon.")


def _expected_operations(scenario: ScenarioSpec) -> list[ExpectedOperation]:
    return [
        ExpectedOperation(
            operation.process, operation.f, operation.key, operation.value, operation.outcome, operation.results
        )
        for operation in scenario.operations_by_time()
    ]
