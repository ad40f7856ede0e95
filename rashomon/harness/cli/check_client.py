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
from rashomon.harness.checkers.liveness import CRASHED, NO_PROGRESS, Liveness
from rashomon.harness.cli.case import run_case
from rashomon.harness.cli.options import interruptible, results_option
from rashomon.harness.cli.terminal import console, print_indented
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
from rashomon.harness.runs.checked_clients import known_failure, mark_failed, mark_of, mark_passed
from rashomon.harness.runs.results import MANY
from rashomon.harness.sources import is_described, short_name
from rashomon.harness.spec import Named, RunSpec
from rashomon.harness.systems.by_name import make_system

_CAMPAIGN = Path(__file__).with_name("check_client.yaml")
_CANNOT_RUN = re.compile(r"exit code 12[67]\b")
"""Matches the exit codes with which a shell reports that it cannot find or execute a program."""


_SINGLE_REPLICA_HINT = (
    "This check starts one replica alone, with $COUNT = 1 and $REPLICAS = n1. If yours waits for others, let its scripts allow "
    "that: `if [ $COUNT = 1 ]; then exec my-server --single; fi`"
)


@click.command("check-client")
@click.argument("system")
@results_option
def check_client_command(system: str, results: Path) -> None:
    """Find mistakes in the client of SYSTEM: a YAML file, or the name of a shipped system.

    \b
    rashomon check-client redis.yaml

    Clients work with one replica while their connections are torn, delayed and refused. What is found is mostly the client's
    fault. `rashomon run` does this by itself before the first run of a new system.
    """
    name = locate_system(system, Path())
    if not is_described(name):
        raise BadInput(f"{system} is not a described system: name a YAML file such as redis.yaml")
    if not _supports_single_replica(name):
        raise BadInput(
            f"the replicas of {system} always work together, so a finding could be theirs: describe a single one"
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
    if useless_operation(outcome):
        return EXIT_BAD_INPUT
    if sentence := mistake(outcome):
        mark_failed(system, case.workload, sentence)
        return EXIT_VIOLATION
    if outcome.verdict == "valid":
        mark_passed(system)
        return EXIT_AS_EXPECTED
    return EXIT_UNKNOWN  # the machine was overloaded, the replica crashed, or the system itself is at fault


def _print_result(out: Console, result: RunResult) -> None:
    sentence = None if result.interrupted else useless_operation(result) or mistake(result)
    if sentence is None:
        # Omit warnings about outages, which this check causes on purpose.
        print_verdict(out, replace(result, caveats=[]))
        return
    print_indented(out, f"  [bold red]the client has failed its check[/]: {escape(sentence)}", "    ")
    findings = result.findings
    if not result.operations.ok:  # the message above already reports the lack of progress
        findings = [finding for finding in findings if finding.anomaly != NO_PROGRESS]
    for finding in findings[:2]:
        print_indented(out, f"    [red]{escape(finding.anomaly)}[/]: {escape(finding.sentence)}", "      ")
    out.print(f"    report: {result.report}", markup=False, soft_wrap=True)


def useless_operation(result: RunResult) -> str | None:
    """Return an explanation if the client cannot perform one of its operations at all, regardless of faults. Otherwise
    None.
    """
    if any(error.typical.lacks_rollback for error in result.client_errors):
        return NO_ROLLBACK
    for f, counts in result.operations.by_function.items():
        error = next((error for error in result.client_errors if error.f == f), None)
        if counts.ok or counts.unsuccessful < MANY or error is None:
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
    """If some type of operation never succeeded, return advice based on its most frequent error. Otherwise return None."""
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
            "connected at once. Make it do less, or set a longer `clients: {timeout_seconds: ...}` in the campaign: `rashomon "
            "run` then repeats this check with that timeout."
        )
    return "The client could not connect: check the port and the credentials in `connect`, and read logs/n1.log."


def _has_failing_function(result: RunResult) -> bool:
    """Return whether some type of operation never succeeded, although no exception in the client's own code explains that."""
    functions_with_bugs = {error.f for error in result.client_errors if error.is_mistake}
    functions = result.operations.by_function
    min_attempts = MANY if any(counts.ok for counts in functions.values()) else 1
    return any(
        not counts.ok and counts.unsuccessful >= min_attempts and f not in functions_with_bugs
        for f, counts in functions.items()
    )


def mistake(result: RunResult) -> str | None:
    """Return a description of the client bug that the check found, or None if it found none."""
    for check in result.checks:
        if check.checker == ClientErrors.name and check.verdict != "valid" and "traceback" not in check.statistics:
            return check.sentence
        if check.rejected is not None:
            may_be_set = result.workload.name == "counter" and check.rejected.f == "read"  # both have `add` and `read`
            hint = ". For a set, write `workloads: set` into a campaign" if may_be_set else ""
            return f"the result of a method is of the wrong type: {check.rejected.problem}{hint}"
    for error in result.client_errors:
        if error.is_mistake and error.typical.timed_out_early:
            return f"{error.f}: {error.text}, which is in seconds"
        if error.typical.process_ended:
            return "it has ended its process, as `os._exit` or a crash in its library does: see logs/client.log"
    findings = [finding for check in result.checks if check.checker != Liveness.name for finding in check.findings]
    if not findings:
        return _describe_stuck_connections(result)
    if all(map(points_at_system, findings)):
        return None
    findings = [finding for finding in findings if not points_at_system(finding)]
    operations = [operation for finding in findings for operation in finding.operations]
    for operation in operations:
        if operation["type"] == "fail" and operation.get("error"):
            rollback = "let it send ROLLBACK then, and " if operation["f"] == TRANSACTION else ""
            return (
                f"it says that nothing happened after `{operation['error']}`, but the {operation['f']} was carried out all the "
                f"same: {rollback}take this error out of `not_done`"
            )
    question = question_of_client(findings[0])
    if is_http(result.system.name):
        question = "does each request do what its operation means, and is its `result` all that the operation returns?"
    return (
        f"one replica that was never stopped seldom contradicts itself, so look at the client first: {question} If the client "
        "is right, the system fails without any fault"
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
    remedy = (
        "take this error out of `not_done`, so that a new connection is opened after it"
        if is_listed
        else "let `close` end the connection, and `connect` open a new one"
    )
    return (
        f"no operation succeeded any more after its connections had been torn, though the replica ran all the time "
        f"({errors[0].text}): {remedy}"
    )


def check_new_clients(
    out: Console, cases: Sequence[RunSpec], results: Path, interrupt: threading.Event
) -> tuple[int, list[str]]:
    """Check the client of each external system that has not been checked since its files last changed.

    If an operation of a client never worked, the client is checked again every time. The cause may lie outside its
    files, for example in an environment variable.

    Returns an exit code and the names of the systems whose clients have a bug. The code is 0 if the campaign may start.
    It is nonzero if the check was interrupted, a system could not be started, or an operation of a client never works.
    """
    failed: list[str] = []
    for name, case in {case.system.name: case for case in reversed(cases)}.items():
        workload = case.workload
        if (
            make_system(name).client_interface is not None
            and _supports_single_replica(name)
            and not mark_of(name).exists()
        ):
            if sentence := known_failure(name, workload):
                mine = escape(short_name(name))
                print_indented(out, f"[bold red]the client of {mine} has failed its check[/]: {escape(sentence)}", "  ")
                again = f"`rashomon check-client {shlex.quote(name)}` checks it again"
                out.print(f"  That was its last check: {again}.", markup=False, soft_wrap=True)
                failed.append(short_name(name))
                continue
            code = check_client(out, name, results, interrupt, workload, case.clients.timeout_seconds)
            if interrupt.is_set():
                out.print("[yellow]Interrupted[/]: no run of the campaign was begun.")
                return code, failed
            if code in (EXIT_BAD_INPUT, EXIT_RUN_FAILED):
                out.print("No run of the campaign was begun.")
                return code, failed
            if code == EXIT_VIOLATION:
                failed.append(short_name(name))
    return 0, failed


def _supports_single_replica(system: str) -> bool:
    """Return whether the system can run with a single replica. With several, a violation could be caused by replication."""
    return make_system(system).replicas in (None, 1)
