"""Looks for bugs in the client of an external system, so that they are not blamed on the system.

The check runs a single replica while the clients' connections are reset, delayed and refused. The replica is never
stopped, so a violation usually points to a bug in the client. An embedded database has no connections, and gets no faults.
"""

from __future__ import annotations

import math
import re
import threading
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal

from rashomon.harness.campaign.load import Overrides, load_campaign
from rashomon.harness.checkers.run.client_errors import ClientErrors
from rashomon.harness.checkers.run.conditions import STAYED_INSIDE
from rashomon.harness.checkers.run.error_counts import ErrorCount
from rashomon.harness.checkers.run.liveness import CRASHED, NO_PROGRESS, Liveness
from rashomon.harness.checkers.text.client_advice import points_at_system, question_of_client
from rashomon.harness.errors import (
    EXIT_AS_EXPECTED,
    EXIT_BAD_INPUT,
    EXIT_INTERRUPTED,
    EXIT_RUN_FAILED,
    EXIT_UNKNOWN,
    EXIT_VIOLATION,
    RashomonError,
)
from rashomon.harness.history.operation_errors import NO_ROLLBACK
from rashomon.harness.history.operations import TRANSACTION
from rashomon.harness.report.page import is_http
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.checked_clients import has_passed, known_failure, mark_failed, mark_passed
from rashomon.harness.runs.run import run_quietly
from rashomon.harness.spec.run import Named, RunSpec
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.workloads import WORKLOADS

_CAMPAIGN = Path(__file__).with_name("client_check.yaml")
_EMBEDDED_CAMPAIGN = _CAMPAIGN.with_name("client_check_embedded.yaml")
_VIRTUAL_RATE = 500.0
"""Replaces the default rate of virtual time. A resent write shows only if other clients use its key between the attempts."""
_CANNOT_RUN = re.compile(r"exit code 12[67]\b")
"""Matches the exit codes with which a shell reports that it cannot find or execute a program."""

_SINGLE_REPLICA_HINT = (
    "This check starts a single replica, with $COUNT = 1 and $REPLICAS = n1. If your replica waits for peers, make its scripts "
    "handle this case: `if [ $COUNT = 1 ]; then exec my-server --single; fi`"
)
_REJECTED_HINT = "Keys contain dots, as in `k5.0`: if the system does not allow that, encode them in a client class."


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


@dataclass
class CheckedClients:
    """The result of checking the clients of a campaign."""

    bug_by_system: dict[str, str] = field(default_factory=dict)
    """The description of each client's bug, by the path of its system description."""
    blocking: ClientVerdict | None = None
    """The verdict that prevents the campaign from starting: the check was interrupted, a system could not be started, or
    an operation of a client never works.
    """


class ClientCheck:
    """Checks clients without printing anything. A subclass can override `run_case` and the `show` methods."""

    def __init__(self, results: Path, interrupt: threading.Event) -> None:
        self.results = results
        self.interrupt = interrupt

    def run_case(self, title: str, case: RunSpec) -> tuple[RunResult | RashomonError, Path]:
        """Execute the check's run. Return its result, or the error that ended it, and its directory."""
        return run_quietly(case, self.results, self.interrupt)

    def show_hint(self, hint: str) -> None:
        """Show the advice that follows from a check."""

    def show_earlier_failure(self, system: str, problem: str) -> None:
        """Show that the client failed an earlier check, and has not changed since."""

    def check_new(self, cases: Sequence[RunSpec]) -> CheckedClients:
        """Check the client of each external system that has not been checked since its files last changed.

        Systems that require several replicas are skipped. If an operation of a client never worked, the client is
        checked again every time, because the cause may lie outside its files, for example in an environment variable.
        If all cases of a system run in virtual time, so does its check.
        """
        checked = CheckedClients()
        for name, case in {case.system.name: case for case in reversed(cases) if _has_clients(case)}.items():
            of_system = [other for other in cases if other.system.name == name]
            in_virtual_time = all(other.cluster_kind.runs_servers for other in of_system)
            if not _needs_check(name) or has_passed(name, in_virtual_time):
                continue
            if problem := known_failure(name, case.workload, in_virtual_time):
                self.show_earlier_failure(name, problem)
                checked.bug_by_system[name] = problem
                continue
            verdict = self.check(name, case.workload, case.clients.timeout_seconds, in_virtual_time, of_system)
            if self.interrupt.is_set() or verdict.exit_code in (EXIT_BAD_INPUT, EXIT_RUN_FAILED):
                checked.blocking = verdict
                break
            if verdict.exit_code == EXIT_VIOLATION:
                checked.bug_by_system[name] = verdict.problem
        return checked

    def check(
        self,
        system: str,
        workload: Named | None = None,
        timeout_seconds: float = 0.0,
        in_virtual_time: bool = False,
        cases: Sequence[RunSpec] = (),
    ) -> ClientVerdict:
        """Check the client of one system, and remember whether it passed.

        `workload` defines the meaning of the client's operations. By default, the workload that fits them best is used.
        If every operation times out, and `timeout_seconds` is longer than the check's own timeout, the check is
        repeated with `timeout_seconds`. The check puts no more load on the system than any of the campaign's `cases`.
        """
        stated = None if workload is None else {name: workload.options[name] for name in workload.stated}
        workloads = None if workload is None else [{workload.name: stated}]
        cluster: Literal["simulated"] | None = "simulated" if in_virtual_time else None
        campaign = _EMBEDDED_CAMPAIGN if make_system(system).is_embedded else _CAMPAIGN
        (case,) = load_campaign(campaign, Overrides(systems=[system], workloads=workloads, cluster=cluster))
        case = _with_lowest_load(case, cases)
        outcome, directory = self.run_case("checking the client", case)
        is_slow = isinstance(outcome, RunResult) and not outcome.operations.ok and _has_timed_out(outcome)
        if is_slow and timeout_seconds > case.clients.timeout_seconds and not self.interrupt.is_set():
            clients = case.clients.model_copy(update={"timeout_seconds": timeout_seconds})
            title = f"checking the client with the campaign's timeout of {timeout_seconds:g} s"
            case = case.model_copy(update={"clients": clients})
            outcome, directory = self.run_case(title, case)
        verdict = self._verdict(system, case, outcome, directory)
        if verdict.hint:
            self.show_hint(verdict.hint)
        return verdict

    def _verdict(
        self, system: str, case: RunSpec, outcome: RunResult | RashomonError, directory: Path
    ) -> ClientVerdict:
        if isinstance(outcome, RashomonError):
            has_failed = outcome.exit_code == EXIT_RUN_FAILED and not self.interrupt.is_set()
            hint = _SINGLE_REPLICA_HINT if has_failed and not _CANNOT_RUN.search(str(outcome)) else ""
            return ClientVerdict(outcome.exit_code, str(outcome), hint, directory)
        if self.interrupt.is_set():
            return ClientVerdict(EXIT_INTERRUPTED, directory=directory)
        if outcome.unmet == STAYED_INSIDE:
            return ClientVerdict(EXIT_UNKNOWN, outcome.reason, directory=directory)
        hint = _hint(outcome, case) or ""
        if problem := describe_unusable_operation(outcome):
            return ClientVerdict(EXIT_BAD_INPUT, problem, hint, directory)
        if problem := describe_client_bug(outcome):
            mark_failed(system, case.workload, problem, case.cluster_kind.runs_servers)
            return ClientVerdict(EXIT_VIOLATION, problem, hint, directory)
        if outcome.verdict == "valid":
            mark_passed(system, case.cluster_kind.runs_servers)
            return ClientVerdict(EXIT_AS_EXPECTED, "", hint, directory)
        # The machine was overloaded, the replica crashed, or the system itself is at fault.
        return ClientVerdict(EXIT_UNKNOWN, "", hint, directory)


def _with_lowest_load(check: RunSpec, cases: Sequence[RunSpec]) -> RunSpec:
    """Return the check with the fewest clients and the lowest rate among itself and the cases."""
    clients = [case.clients for case in (check, *cases)]
    rates = [spec.rate_per_second for spec in clients if spec.rate_per_second]
    if check.cluster_kind.runs_servers:
        rates = [spec.rate_per_second for spec in clients if "rate_per_second" in spec.model_fields_set]
        rates = [_VIRTUAL_RATE, *filter(None, rates)]
    rate = min(rates, default=0.0)
    load = {"concurrency": min(spec.concurrency for spec in clients), "rate_per_second": rate}
    minimum = min(check.minimum_operations, math.ceil(rate * check.duration_seconds / 10) or check.minimum_operations)
    return check.model_copy(update={"clients": check.clients.model_copy(update=load), "minimum_operations": minimum})


def _has_clients(case: RunSpec) -> bool:
    """Return whether a case uses the operations that a check would test. Flows test their own requests."""
    return not WORKLOADS[case.workload.name].runs_flows


def _needs_check(system: str) -> bool:
    has_client = make_system(system).client_interface is not None and make_system(system).needs_client_check
    return has_client and supports_single_replica(system)


def supports_single_replica(system: str) -> bool:
    """Return whether the system can run with a single replica, which the client check needs to rule out replication bugs."""
    return make_system(system).supports_single_replica


def describe_unusable_operation(result: RunResult) -> str | None:
    """Return an explanation if the client cannot perform one of its operations at all, regardless of faults. Otherwise
    None.
    """
    if any(error.typical.lacks_rollback for error in result.client_errors):
        return NO_ROLLBACK
    if error := _error_of_unusable_operation(result):
        may_need_peers = error.typical.is_network_error or error.typical.suggests_missing_replicas
        if error.is_mistake or not (may_need_peers and result.operations.ok):
            return str(result.statistics(ClientErrors.name)["doubt"])
    if result.operations.ok:
        return None
    errors = result.client_errors
    total = result.operations.unsuccessful
    return f"none of its {total:,} operations succeeded" + (f": {errors[0].text}" if errors else "")


def _error_of_unusable_operation(result: RunResult) -> ErrorCount | None:
    """Return the most frequent error of the operation that the `client` checker found never to succeed, or None."""
    f = result.statistics(ClientErrors.name).get("unusable")
    return next((error for error in result.client_errors if error.f == f), None)


def _has_timed_out(result: RunResult) -> bool:
    """Return whether the most frequent error is a timeout."""
    return any(error.typical.is_timeout and not error.is_mistake for error in result.client_errors[:1])


def _hint(result: RunResult, case: RunSpec) -> str | None:
    """Return advice for a type of operation that never succeeded, based on the most frequent error of such operations.

    Returns None if there is no such operation, or if the client's own code raised the error or ended the client's
    process.
    """
    errors = [] if result.operations.ok else result.client_errors
    error = _error_of_unusable_operation(result) or next(iter(errors), None)
    if error is None or error.is_mistake or error.typical.process_ended:
        return None
    if error.typical.suggests_missing_replicas:
        return _SINGLE_REPLICA_HINT
    if not error.while_connecting:
        is_silent = error.typical.is_network_error or error.typical.is_timeout
        if is_silent and error.typical.http_status is None:
            return _SINGLE_REPLICA_HINT
        return None if WORKLOADS[case.workload.name].is_eventual else _REJECTED_HINT
    if error.typical.is_timeout:
        return (
            f"`connect` did not finish within {case.clients.timeout_seconds:g} s while {case.clients.concurrency} clients "
            "connected at once. Make `connect` faster, or set a longer `clients: {timeout_seconds: ...}` in the campaign. "
            "`rashomon run` then repeats this check with that timeout."
        )
    return "The client could not connect: check the port and the credentials in `connect`, and read logs/n1.log."


def describe_client_bug(result: RunResult) -> str | None:
    """Return a description of the client bug that the check found, or None if it found none."""
    if _error_of_unusable_operation(result):  # the single replica may lack its peers
        return None
    for check in result.checks:
        if check.checker == ClientErrors.name and check.verdict != "valid" and "traceback" not in check.statistics:
            return check.sentence
        if check.rejected is not None:
            may_be_set = result.workload.name == "counter" and check.rejected.f == "read"  # both have `add` and `read`
            hint = ". If the service is a set, add `workloads: set` to a campaign" if may_be_set else ""
            return f"a method returned a result of the wrong type: {check.rejected.problem}{hint}"
    for error in result.client_errors:
        if error.is_mistake and error.typical.timed_out_early:
            return f"{error.f}: {error.text}, which is given in seconds"
        if error.typical.process_ended:
            return "its process exited, for example through `os._exit` or a crash in a library: see logs/client.log"
    findings = [finding for check in result.checks if check.checker != Liveness.name for finding in check.findings]
    if not findings:
        return _describe_stuck_connections(result)
    if all(map(points_at_system, findings)):
        return None
    findings = [finding for finding in findings if not points_at_system(finding)]
    operations = [operation for finding in findings for operation in finding.operations]
    for operation in operations:
        if operation["type"] == "fail" and operation.get("error"):
            rollback = "send ROLLBACK after this error, and " if operation["f"] == TRANSACTION else ""
            return (
                f"the client reports that the {operation['f']} had no effect after `{operation['error']}`, but the operation "
                f"did take effect: {rollback}remove this error from `not_done`"
            )
    question = question_of_client(findings[0])
    if is_http(result.system.name):
        question = (
            "does each request implement its operation, and does `result` select exactly the operation's return value?"
        )
    return (
        f"a single replica that was never stopped rarely returns inconsistent results, so check the client first: {question} "
        "If the client is correct, the system fails even without faults"
    )


def _describe_stuck_connections(result: RunResult) -> str | None:
    """Return an explanation if the client keeps using connections after they were reset.

    Returns None if the client reconnects, or if the service itself may have hung.
    """
    anomalies = [finding.anomaly for finding in result.findings]
    errors = result.client_errors
    if (
        NO_PROGRESS not in anomalies
        or CRASHED in anomalies
        or not errors
        or errors[0].typical.suggests_unreachable_service
    ):
        return None
    is_listed = result.operations.by_function[errors[0].f].info < errors[0].count
    advice = (
        "remove this error from `not_done`, so that the client reconnects after it"
        if is_listed
        else "make `close` end the connection, and `connect` open a new one"
    )
    return (
        f"no operation succeeded after its connections were reset, although the replica kept running "
        f"({errors[0].text}): {advice}"
    )
