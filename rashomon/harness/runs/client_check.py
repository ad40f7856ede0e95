"""Looks for bugs in the client of an external system, so that they are not blamed on the system. There are two checks.

The short check precedes the first run. It sends operations to every replica of a healthy cluster, and then tests whether the
client understands the responses (`meaning_probe.py`). Replication can cause a violation there, which says nothing about the
client. It is a finding in the system, and the command that has started the check reports it.

The thorough check follows a finding that a client could have caused. It runs a single replica while the clients' connections
are reset, delayed and refused. The replica is never stopped, so a violation usually points to a bug in the client. An embedded
database has no connections, and gets no faults. In virtual time, this check is quick, and takes the place of the short one.
"""

from __future__ import annotations

import math
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Literal, NamedTuple

from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.checkers.run.conditions import STAYED_INSIDE
from rashomon.checking.checkers.run.liveness import Liveness
from rashomon.checking.history.scenes import SCENE_SECONDS, SCENES
from rashomon.common.errors import (
    EXIT_AS_EXPECTED,
    EXIT_BAD_INPUT,
    EXIT_INTERRUPTED,
    EXIT_RUN_FAILED,
    EXIT_UNKNOWN,
    EXIT_VIOLATION,
    NOTICES,
    RashomonError,
)
from rashomon.common.yaml_document import read_document
from rashomon.harness.campaign.checks import checkers_of_values
from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.campaign.extension_rules import workload_rules
from rashomon.harness.campaign.load import Overrides, parse_campaign
from rashomon.harness.mappings import without_keys
from rashomon.harness.report import make_report
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs import checked_clients
from rashomon.harness.runs.client_diagnosis import (
    SINGLE_REPLICA_HINT,
    describe_client_bug,
    describe_misunderstanding,
    describe_refused_writes,
    describe_unusable_operation,
    has_timed_out,
    hint_for_failure,
    hint_for_result,
)
from rashomon.harness.runs.directories import keeping_latest_link
from rashomon.harness.runs.results import write_results
from rashomon.harness.runs.run import run_quietly
from rashomon.harness.spec.run import Named, RunSpec
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.workloads import stated_options

_CAMPAIGN = Path(__file__).with_name("client_check.yaml")
_EMBEDDED_CAMPAIGN = _CAMPAIGN.with_name("client_check_embedded.yaml")
_CLUSTER_CAMPAIGN = _CAMPAIGN.with_name("client_check_cluster.yaml")
_TITLE = "checking the client"
_VIRTUAL_RATE = 500.0
"""Replaces the default rate of virtual time. A resent write shows only if other clients use its key between the attempts."""


class CheckViolation(NamedTuple):
    """A run of the short check with a violation that the campaign neither accepts nor expects."""

    case: RunSpec
    result: RunResult


@dataclass(frozen=True)
class ClientVerdict:
    """The result of checking the client of one system."""

    exit_code: int
    """0 if the client passed, and 1 if it has a bug. 3 if one type of operation never works, or if no operation
    succeeds. Any other code means that the check could not decide.
    """
    problem: str = ""
    """The description of the client's bug, or of the error that prevented the check."""
    hint: str = ""
    """Advice on what to change."""
    directory: Path | None = None
    """The directory of the check's run. None if the verdict comes from an earlier check."""
    is_misunderstanding: bool = False
    """Whether the client misunderstands a response of the healthy cluster, so that every run would accuse the system."""
    violation: CheckViolation | None = None

    @property
    def may_need_peers(self) -> bool:
        return self.hint == SINGLE_REPLICA_HINT

    @property
    def blocks_campaign(self) -> bool:
        return self.is_misunderstanding or self.exit_code in (EXIT_BAD_INPUT, EXIT_RUN_FAILED)


@dataclass
class CheckedClients:
    """The result of checking the clients of a campaign."""

    bug_by_system: dict[str, str] = field(default_factory=dict)
    """The description of each client's bug, by the path of its system description."""
    blocking: ClientVerdict | None = None
    """The verdict that prevents the campaign from starting: the check was interrupted, a system could not be started, or
    an operation of a client never works or is misunderstood.
    """
    violations: list[CheckViolation] = field(default_factory=list)


@dataclass
class ClientCheck:
    """Checks clients without printing anything. A subclass can override `run_case` and the `show` methods."""

    results: Path
    interrupt: threading.Event

    def run_case(self, title: str, case: RunSpec) -> tuple[RunResult | RashomonError, Path]:
        """Execute the check's run. Return its result, or the error that ended it, and its directory."""
        return run_quietly(case, self.results, self.interrupt)

    def show_verdict(
        self, title: str, case: RunSpec, outcome: RunResult | RashomonError, verdict: ClientVerdict
    ) -> None:
        """Show the result of a check, and the advice that follows from it."""

    def show_earlier_failure(self, system: str, problem: str) -> None:
        """Show that the client failed an earlier check, and has not changed since."""

    def show_lack_of_peers(self, system: str) -> None:
        """Show that the thorough check after a finding was not possible, because a single replica does not work."""

    def check_new(self, cases: Sequence[RunSpec]) -> CheckedClients:
        """Check the client of each external system that has not passed a check since its files last changed.

        If all cases of a system run in virtual time, so does its check, unless the system requires several replicas.
        """
        checked = CheckedClients()
        for name in dict.fromkeys(case.system.name for case in cases if _needs_check(case)):
            of_system = [case for case in cases if case.system.name == name and _needs_check(case)]
            verdict = self._check_before_runs(name, of_system)
            if self.interrupt.is_set() or verdict.blocks_campaign:
                checked.blocking = verdict
                break
            if verdict.exit_code == EXIT_VIOLATION:
                checked.bug_by_system[name] = verdict.problem
            if verdict.violation:
                checked.violations.append(verdict.violation)
        return checked

    def _check_before_runs(self, system: str, cases: Sequence[RunSpec]) -> ClientVerdict:
        real_cases = _in_real_time(cases)
        in_virtual_time = not real_cases
        has_passed = checked_clients.has_passed(system, in_virtual_time)
        checkers = _weaker_checks(cases[0].workload, cases).get("checkers", ())
        problem = checked_clients.known_failure(system, cases[0].workload, in_virtual_time, checkers=checkers)
        if problem and not has_passed:
            self.show_earlier_failure(system, problem)
            return ClientVerdict(EXIT_VIOLATION, problem)
        if real_cases:
            case = max(real_cases, key=checked_clients.meets_followers)
            if not checked_clients.has_passed_on_cluster(case):
                return self._check_on_cluster(case, real_cases)
        elif not has_passed and supports_single_replica(system):
            return self.check(system, cases[0].workload, cases[0].clients.timeout_seconds, True, cases)
        return ClientVerdict(EXIT_AS_EXPECTED)

    def _check_on_cluster(self, case: RunSpec, cases: Sequence[RunSpec]) -> ClientVerdict:
        """Do the short check, on a cluster like that of `case`."""
        stated = {
            "systems": [{case.system.name: case.system.options}],
            "replicas": case.parts or case.replicas,
            "workloads": _stated_workloads(case.workload),
            "clients": case.clients.model_dump(include={"mode", "timeout_seconds", "concurrency"}),
            "checks": {**_weaker_checks(case.workload, cases), "options": case.checks.options, "assertions": []},
        }
        data = {**read_document(_CLUSTER_CAMPAIGN).data, **stated}
        (check,) = parse_campaign(data, _CLUSTER_CAMPAIGN, is_generated=True)
        check = _with_lowest_load(check, cases).model_copy(update={"probes_client": True, "accept": case.accept})
        outcome, directory = self.run_case(_TITLE, check)
        verdict = self._verdict(check, outcome, directory)
        if verdict.exit_code == EXIT_AS_EXPECTED and isinstance(outcome, RunResult):
            is_unexpected = case.expect == "valid" or Expectation.from_spec(case).unexpected(outcome.anomalies)
            if outcome.verdict == "violation" and is_unexpected:
                verdict = replace(verdict, violation=CheckViolation(check, outcome))
            else:
                checked_clients.mark_passed_on_cluster(case)
            if outcome.verdict == "unknown":
                (directory / "junit.xml").unlink(missing_ok=True)  # CI would show the passed check as an error
        self.show_verdict(_TITLE, check, outcome, verdict)
        return verdict

    def check_after(self, runs: list[RunResult], cases: Sequence[RunSpec]) -> dict[str, str]:
        """Do the thorough check for each system with an unexpected finding that its client could have caused.

        The result is added to these runs, in `runs` and in their files. Returns the bug of each faulty client by its system.
        """
        bug_by_system = {}
        suspicious = [
            run for run in runs if run.question and not (run.as_expected or run.client_checked or run.client_bug)
        ]
        for name in dict.fromkeys(run.system.name for run in suspicious):
            of_system = [case for case in _in_real_time(cases) if case.system.name == name and _needs_check(case)]
            can_run_alone = supports_single_replica(name) and not checked_clients.needs_peers(name)
            if self.interrupt.is_set() or not (of_system and can_run_alone):
                continue
            findings = [run for run in suspicious if run.system.name == name]
            case = next((case for case in of_system if case.workload.name == findings[0].workload.name), of_system[0])
            with keeping_latest_link(self.results), _without_notices():
                verdict = self.check(
                    name, case.workload, case.clients.timeout_seconds, cases=of_system, is_optional=True
                )
            if verdict.exit_code == EXIT_VIOLATION:
                bug_by_system[name] = verdict.problem
            for run in findings if verdict.exit_code in (EXIT_AS_EXPECTED, EXIT_VIOLATION) else ():
                runs[runs.index(run)] = _with_verdict(run, verdict)
        return bug_by_system

    def check(
        self,
        system: str,
        workload: Named | None = None,
        timeout_seconds: float = 0.0,
        in_virtual_time: bool = False,
        cases: Sequence[RunSpec] = (),
        is_optional: bool = False,
    ) -> ClientVerdict:
        """Do the thorough check of one system's client, and remember its result.

        `workload` defines the meaning of the client's operations. By default, the workload that fits them best is used.
        If every operation times out, and `timeout_seconds` is longer than the check's own timeout, the check is
        repeated with `timeout_seconds`. The check puts no more load on the system than any of the campaign's `cases`.
        If it `is_optional`, a replica that does not work alone is no error.
        """
        workloads = None if workload is None else _stated_workloads(workload)
        cluster: Literal["simulated"] | None = "simulated" if in_virtual_time else None
        campaign = _EMBEDDED_CAMPAIGN if make_system(system).traits.is_embedded else _CAMPAIGN
        data = read_document(campaign).data
        checks = {**data.get("checks", {}), **(_weaker_checks(workload, cases) if workload else {})}
        overrides = Overrides(systems=[system], workloads=workloads, cluster=cluster)
        (case,) = parse_campaign({**data, "checks": checks}, campaign, overrides, is_generated=True)
        case = _with_lowest_load(case, cases)
        title = f"{_TITLE} on a single replica" if is_optional else _TITLE
        outcome, directory = self.run_case(title, case)
        is_slow = isinstance(outcome, RunResult) and not outcome.operations.ok and has_timed_out(outcome)
        if is_slow and timeout_seconds > case.clients.timeout_seconds and not self.interrupt.is_set():
            clients = case.clients.model_copy(update={"timeout_seconds": timeout_seconds})
            title = f"{_TITLE} with the campaign's timeout of {timeout_seconds:g} s"
            case = case.model_copy(update={"clients": clients})
            outcome, directory = self.run_case(title, case)
        verdict = self._verdict(case, outcome, directory)
        if verdict.exit_code == EXIT_VIOLATION:
            checked_clients.mark_failed(
                system, case.workload, verdict.problem, in_virtual_time, checkers=case.checks.checkers
            )
        elif verdict.exit_code == EXIT_AS_EXPECTED:
            checked_clients.mark_passed(system, in_virtual_time)
        if is_optional and verdict.blocks_campaign and not self.interrupt.is_set():
            checked_clients.mark_needs_peers(system)
            self.show_lack_of_peers(system)
        else:
            self.show_verdict(title, case, outcome, verdict)
        return verdict

    def _verdict(self, case: RunSpec, outcome: RunResult | RashomonError, directory: Path) -> ClientVerdict:
        if isinstance(outcome, RashomonError):
            hint = "" if self.interrupt.is_set() else hint_for_failure(outcome, case)
            return ClientVerdict(outcome.exit_code, str(outcome), hint, directory)
        if self.interrupt.is_set():
            return ClientVerdict(EXIT_INTERRUPTED, directory=directory)
        if outcome.unmet == STAYED_INSIDE:
            return ClientVerdict(EXIT_UNKNOWN, outcome.reason, directory=directory)
        if problem := describe_misunderstanding(outcome):
            return ClientVerdict(EXIT_UNKNOWN, problem, directory=directory, is_misunderstanding=True)
        hint = hint_for_result(outcome, case) or ""
        if problem := describe_unusable_operation(outcome, has_followers=case.replicas > 1):
            return ClientVerdict(EXIT_BAD_INPUT, problem, hint, directory)
        if problem := describe_client_bug(outcome, is_thorough=not case.probes_client):
            return ClientVerdict(EXIT_VIOLATION, problem, hint, directory)
        if case.probes_client and (problem := describe_refused_writes(outcome)):
            return ClientVerdict(EXIT_BAD_INPUT, problem, directory=directory)
        if case.probes_client:  # the run may be too short to be `valid`
            return ClientVerdict(EXIT_AS_EXPECTED, directory=directory)
        if outcome.verdict == "valid":
            return ClientVerdict(EXIT_AS_EXPECTED, "", hint, directory)
        # The machine was overloaded, the replica crashed, or the system itself is at fault.
        return ClientVerdict(EXIT_UNKNOWN, "", hint, directory)


@contextmanager
def _without_notices() -> Iterator[None]:
    """Suppress the warnings of a check that is allowed to fail. They would seem to be about the finding above them."""

    def reject(record: object) -> bool:
        return False

    NOTICES.addFilter(reject)
    try:
        yield
    finally:
        NOTICES.removeFilter(reject)


def _stated_workloads(workload: Named) -> list[Any]:
    """Generated scenes are left out, because their findings concern the database and not the client."""
    return [{workload.name: without_keys(stated_options(workload), [SCENE_SECONDS])}]


def _weaker_checks(workload: Named, cases: Sequence[RunSpec]) -> dict[str, Any]:
    """Return the `checks` of a case that runs this workload without `linearizable`, so that the check of the client reports
    nothing that the campaign allows. The result is empty if there is no such case.
    """
    for case in cases:
        checks = case.checks
        is_weaker = checks.checkers and Linearizable.name not in checks.checkers
        if is_weaker and case.workload.name == workload.name and case.expect != "unknown":
            checkers = [name for name in checkers_of_values(checks.checkers) if name != SCENES]
            return {"checkers": checkers or [Liveness.name], "staleness_limit_ms": checks.staleness_limit_ms}
    return {}


def _in_real_time(cases: Sequence[RunSpec]) -> list[RunSpec]:
    return [case for case in cases if not case.cluster_kind.runs_servers]


def _with_verdict(run: RunResult, verdict: ClientVerdict) -> RunResult:
    """Add the verdict of the thorough check to a run that has ended, and write its report again."""
    run = replace(run, client_checked=verdict.exit_code == EXIT_AS_EXPECTED, client_bug=verdict.problem or None)
    with suppress(OSError, RashomonError):  # the finding is saved without it
        write_results(run)
        run = replace(run, question=make_report(run.directory)[1].question)
        write_results(run)
    return run


def _with_lowest_load(check: RunSpec, cases: Sequence[RunSpec]) -> RunSpec:
    """Return the check with the fewest clients and the lowest rate among itself and the cases.

    Virtual time cannot overload a system, so there the check is not limited by the defaults of the cases.
    """
    clients = [case.clients for case in (check, *cases)]
    rates = [spec.rate_per_second for spec in clients]
    concurrencies = [spec.concurrency for spec in clients]
    if check.cluster_kind.runs_servers:
        stated_rates = [spec.rate_per_second for spec in clients if "rate_per_second" in spec.model_fields_set]
        rates = [_VIRTUAL_RATE, *stated_rates]
        concurrencies = [spec.concurrency for spec in clients if "concurrency" in spec.model_fields_set]
    rate = min(filter(None, rates), default=0.0)
    load = {"concurrency": min(concurrencies), "rate_per_second": rate}
    minimum = min(check.minimum_operations, math.ceil(rate * check.duration_seconds / 10) or check.minimum_operations)
    return check.model_copy(update={"clients": check.clients.model_copy(update=load), "minimum_operations": minimum})


def _needs_check(case: RunSpec) -> bool:
    """Return whether a case uses the operations that a check would test. Flows test their own requests."""
    system = make_system(case.system.name)
    return (
        system.client_interface is not None
        and system.traits.needs_client_check
        and not workload_rules(case.workload.name).problem_of_client_check(case.system.name)
    )


def supports_single_replica(system: str) -> bool:
    """Return whether the system can run with a single replica, which the thorough check needs to rule out replication bugs."""
    return make_system(system).supports_single_replica
