"""`rashomon check-client`: looks for bugs in the client of an external system, so that they are not blamed on the system."""

from __future__ import annotations

import re
import shlex
import sys
import threading
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import click
from rich.console import Console
from rich.markup import escape

from rashomon.harness.campaign.load import Overrides, load_campaign, locate_system
from rashomon.harness.checkers.client_advice import points_at_system, question_of_client
from rashomon.harness.checkers.client_errors import ClientErrors
from rashomon.harness.checkers.finding_lines import split_finding
from rashomon.harness.checkers.liveness import CRASHED, NO_PROGRESS, Liveness
from rashomon.harness.cli.case import run_case
from rashomon.harness.cli.options import interruptible, results_option
from rashomon.harness.cli.terminal import console, print_finding, print_indented
from rashomon.harness.cli.verdict import print_verdict
from rashomon.harness.errors import (
    EXIT_AS_EXPECTED,
    EXIT_BAD_INPUT,
    EXIT_INTERRUPTED,
    EXIT_RUN_FAILED,
    EXIT_UNKNOWN,
    EXIT_VIOLATION,
    BadInput,
    RashomonError,
)
from rashomon.harness.history.operation_errors import NO_ROLLBACK
from rashomon.harness.history.operations import TRANSACTION
from rashomon.harness.report.page import is_http
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.checked_clients import known_failure, mark_failed, mark_passed, marker_file
from rashomon.harness.runs.results import MIN_FAILED_ATTEMPTS
from rashomon.harness.sources import is_description_path, short_name
from rashomon.harness.spec import Named, RunSpec
from rashomon.harness.systems.by_name import make_system

_CAMPAIGN = Path(__file__).with_name("check_client.yaml")
_CANNOT_RUN = re.compile(r"exit code 12[67]\b")
"""Matches the exit codes with which a shell reports that it cannot find or execute a program."""


_SINGLE_REPLICA_HINT = (
    "This check starts a single replica, with $COUNT = 1 and $REPLICAS = n1. If your replica waits for peers, make its scripts "
    "handle this case: `if [ $COUNT = 1 ]; then exec my-server --single; fi`"
)


@click.command("check-client")
@click.argument("system")
@results_option
def check_client_command(system: str, results: Path) -> None:
    """Look for bugs in the client of an external system.

    SYSTEM is a system description (a YAML file) or the name of a built-in external system.

    The command starts a single replica and sends operations to it while the clients' connections are reset, delayed and
    refused. The replica is never stopped, so a violation usually points to a bug in the client. `rashomon run` performs
    this check automatically before the first run of a new or changed system, unless the system needs several replicas.

    Example (Redis and its Python client must be installed):

    \b
    rashomon check-client redis
    """
    name = locate_system(system, Path())
    if not is_description_path(name):
        raise BadInput(f"{system} is not an external system: name a system description, such as redis.yaml")
    if not _supports_single_replica(name):
        raise BadInput(
            f"{system} requires several replicas, so a violation could be caused by replication rather than by the client: "
            "check the client with a description of a single replica"
        )
    with interruptible() as interrupt:
        sys.exit(check_client(console(), name, results, interrupt))


def check_client(
    out: Console,
    system: str,
    results: Path,
    interrupt: threading.Event,
    workload: Named | None = None,
    timeout_seconds: float = 0.0,
) -> int:
    """Check the client of one system, print advice on what to change, and return the exit code.

    The exit code is 0 if the client passes, and 1 if it has a bug. It is 3 if one type of operation never works, or if
    no operation succeeds. Any other code means that the check could not decide.

    `workload` defines the meaning of the client's operations. By default, the workload that fits them best is used. If
    every operation times out, and `timeout_seconds` is longer than the check's own timeout, the check is repeated with
    `timeout_seconds`.
    """
    stated = None if workload is None else {name: workload.options[name] for name in workload.stated}
    workloads = None if workload is None else [{workload.name: stated}]
    (case,) = load_campaign(_CAMPAIGN, Overrides(systems=[system], workloads=workloads))
    outcome, _ = run_case(out, "checking the client", case, results, interrupt, show=_print_result)
    is_slow = isinstance(outcome, RunResult) and not outcome.operations.ok and _has_timed_out(outcome)
    if is_slow and timeout_seconds > case.clients.timeout_seconds and not interrupt.is_set():
        clients = case.clients.model_copy(update={"timeout_seconds": timeout_seconds})
        title = f"checking the client with the campaign's timeout of {timeout_seconds:g} s"
        case = case.model_copy(update={"clients": clients})
        outcome, _ = run_case(out, title, case, results, interrupt, show=_print_result)
    if isinstance(outcome, RashomonError):
        if outcome.exit_code == EXIT_RUN_FAILED and not interrupt.is_set() and not _CANNOT_RUN.search(str(outcome)):
            print_indented(out, f"    {escape(_SINGLE_REPLICA_HINT)}", "      ")
        return outcome.exit_code
    if interrupt.is_set():
        return EXIT_INTERRUPTED
    if hint := _hint(outcome, case):
        print_indented(out, f"    {escape(hint)}", "      ")
    if describe_unusable_operation(outcome):
        return EXIT_BAD_INPUT
    if sentence := describe_client_bug(outcome):
        mark_failed(system, case.workload, sentence)
        return EXIT_VIOLATION
    if outcome.verdict == "valid":
        mark_passed(system)
        return EXIT_AS_EXPECTED
    return EXIT_UNKNOWN  # the machine was overloaded, the replica crashed, or the system itself is at fault


def _print_result(out: Console, result: RunResult) -> None:
    sentence = None if result.interrupted else describe_unusable_operation(result) or describe_client_bug(result)
    if sentence is None:
        # Omit warnings about outages, which this check causes on purpose.
        print_verdict(out, replace(result, caveats=[]))
        return
    print_indented(out, f"  [bold red]the client failed its check[/]: {escape(sentence)}", "    ")
    findings = result.findings
    if not result.operations.ok:  # the message above already reports the lack of progress
        findings = [finding for finding in findings if finding.anomaly != NO_PROGRESS]
    for finding in findings[:2]:
        lines = split_finding(finding.checker, finding.anomaly, finding.sentence)
        print_finding(out, f"[red]{escape(lines.label)}[/]", lines, "    ", after=sentence)
    out.print(f"    report: {result.report}", markup=False, soft_wrap=True)


def describe_unusable_operation(result: RunResult) -> str | None:
    """Return an explanation if the client cannot perform one of its operations at all, regardless of faults. Otherwise
    None.
    """
    if any(error.typical.lacks_rollback for error in result.client_errors):
        return NO_ROLLBACK
    for f, counts in result.operations.by_function.items():
        error = next((error for error in result.client_errors if error.f == f), None)
        if counts.ok or counts.unsuccessful < MIN_FAILED_ATTEMPTS or error is None:
            continue
        if error.is_mistake or not (error.typical.is_network_error or error.typical.suggests_missing_replicas):
            return f"`{f}` never succeeds: {error.text}"
    if result.operations.ok:
        return None
    errors = result.client_errors
    total = result.operations.unsuccessful
    return f"none of its {total:,} operations succeeded" + (f": {errors[0].text}" if errors else "")


def _has_timed_out(result: RunResult) -> bool:
    """Return whether the most frequent error is a timeout."""
    return any(error.typical.is_timeout and not error.is_mistake for error in result.client_errors[:1])


def _hint(result: RunResult, case: RunSpec) -> str | None:
    """Return advice for a type of operation that never succeeded, based on the most frequent error of such operations.

    Returns None if there is no such operation, or if the client's own code raised the error or ended the client's
    process.
    """
    if not _has_failing_function(result):
        return None
    functions = result.operations.by_function
    error = next((error for error in result.client_errors if not functions[error.f].ok), None)
    if error is None or error.typical.process_ended:
        return None
    if not error.while_connecting or error.typical.suggests_missing_replicas:
        return _SINGLE_REPLICA_HINT
    if error.typical.is_timeout:
        return (
            f"`connect` did not finish within {case.clients.timeout_seconds:g} s while {case.clients.concurrency} clients "
            "connected at once. Make `connect` faster, or set a longer `clients: {timeout_seconds: ...}` in the campaign. "
            "`rashomon run` then repeats this check with that timeout."
        )
    return "The client could not connect: check the port and the credentials in `connect`, and read logs/n1.log."


def _has_failing_function(result: RunResult) -> bool:
    """Return whether some type of operation never succeeded, for a reason other than an exception in the client's own
    code.

    If other types of operation did succeed, a type counts only after `MIN_FAILED_ATTEMPTS` attempts.
    """
    functions_with_bugs = {error.f for error in result.client_errors if error.is_mistake}
    functions = result.operations.by_function
    min_attempts = MIN_FAILED_ATTEMPTS if any(counts.ok for counts in functions.values()) else 1
    return any(
        not counts.ok and counts.unsuccessful >= min_attempts and f not in functions_with_bugs
        for f, counts in functions.items()
    )


def describe_client_bug(result: RunResult) -> str | None:
    """Return a description of the client bug that the check found, or None if it found none."""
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


def check_new_clients(
    out: Console, cases: Sequence[RunSpec], results: Path, interrupt: threading.Event
) -> tuple[int, list[str]]:
    """Check the client of each external system that has not been checked since its files last changed.

    Systems that require several replicas are skipped. If an operation of a client never worked, the client is checked
    again every time, because the cause may lie outside its files, for example in an environment variable.

    Returns an exit code and the names of the systems whose clients have a bug. The code is 0 if the campaign may start.
    It is nonzero if the check was interrupted, a system could not be started, or an operation of a client never works.
    """
    failed: list[str] = []
    for name, case in {case.system.name: case for case in reversed(cases)}.items():
        workload = case.workload
        if (
            make_system(name).client_interface is not None
            and _supports_single_replica(name)
            and not marker_file(name).exists()
        ):
            if sentence := known_failure(name, workload):
                title = f"the client of {escape(short_name(name))} failed its check"
                print_indented(out, f"[bold red]{title}[/]: {escape(sentence)}", "  ")
                command = f"rashomon check-client {shlex.quote(name)}"
                out.print(
                    f"  This is the result of an earlier check. To repeat it: {command}", markup=False, soft_wrap=True
                )
                failed.append(short_name(name))
                continue
            code = check_client(out, name, results, interrupt, workload, case.clients.timeout_seconds)
            if interrupt.is_set():
                out.print("[yellow]Interrupted[/]: the campaign was not started.")
                return code, failed
            if code in (EXIT_BAD_INPUT, EXIT_RUN_FAILED):
                out.print("The campaign was not started.")
                return code, failed
            if code == EXIT_VIOLATION:
                failed.append(short_name(name))
    return 0, failed


def _supports_single_replica(system: str) -> bool:
    """Return whether the system can run with a single replica, which the client check needs to rule out replication bugs."""
    return make_system(system).replicas in (None, 1)
