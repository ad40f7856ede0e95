"""`rashomon check-client`: tests a description and its client, so that their mistakes are not blamed on the system."""

from __future__ import annotations

import shlex
import sys
import threading
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click
from rich.console import Console
from rich.markup import escape

from rashomon.checking.checkers.run.liveness import NO_PROGRESS
from rashomon.checking.checkers.text.finding_lines import split_finding
from rashomon.cli.case import print_failure, print_title, run_with_progress
from rashomon.cli.options import interruptible, is_verbose, results_option, verbose_option
from rashomon.cli.output.terminal import console, print_finding, print_indented, print_line, print_plain
from rashomon.cli.output.verdict import print_advice, print_verdict
from rashomon.common.database_url import is_database_url
from rashomon.common.errors import EXIT_AS_EXPECTED, EXIT_BAD_INPUT, EXIT_VIOLATION, BadInput, RashomonError
from rashomon.common.text import counted
from rashomon.harness.campaign.defaults import default_workload
from rashomon.harness.campaign.extension_rules import workload_rules
from rashomon.harness.campaign.locate import locate_system
from rashomon.harness.clusters.capabilities import require_namespaces
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.client_check import CheckedClients, ClientCheck, ClientVerdict, supports_single_replica
from rashomon.harness.sources import is_description_path, short_name
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.external_loader import load_external_system, reject_ignored_keys

if TYPE_CHECKING:
    from rashomon.search.real.preliminary import PreliminaryCluster


@click.command("check-client")
@click.argument("system")
@results_option
@verbose_option
def check_client_command(system: str, results: Path) -> None:
    """Test a system description and its client.

    SYSTEM is a system description (a YAML file) or the name of a built-in external system.

    The description gets the trial of `rashomon init`: each operation, clean restarts and a failover. The command prints the
    same table, and the lines to change. It never changes the file.

    If the system can run as a single replica, that replica first gets operations while the clients' connections are reset,
    delayed and refused. It is never stopped, so a violation usually points to a bug in the client. `rashomon run` performs
    this check automatically after a finding that the client could have caused.

    Examples:

    \b
    # Try a description after an edit.
    rashomon check-client store.yaml
    # Check a built-in client. Redis and its Python client must be installed.
    rashomon check-client redis
    """
    from rashomon.init.drafts.retrial import can_be_tried, try_and_review  # `run` and `explore` import this module

    name = locate_system(system, Path())
    if is_database_url(name):
        raise BadInput("a database URL uses a built-in client, which needs no check: try `rashomon isolation URL`")
    if not is_description_path(name):
        raise BadInput(f"{system} is not an external system: name a system description, such as redis.yaml")
    reject_ignored_keys(name)
    described = load_external_system(name)
    workload = default_workload(described, None)
    if problem := workload_rules(workload.name).problem_of_client_check(system):
        raise BadInput(problem)
    can_run_alone = supports_single_replica(name)
    if not (can_run_alone or can_be_tried(described)):
        raise BadInput(
            f"{system} requires several replicas, so a violation could be caused by replication rather than by the client: "
            "check the client with a description of a single replica"
        )
    require_namespaces(described, system)
    exit_code = EXIT_AS_EXPECTED
    if can_run_alone:
        with interruptible() as interrupt:
            verdict = PrintedClientCheck(console(), results, interrupt).check(name)
        exit_code = verdict.exit_code
        if described.is_builtin or (exit_code and not verdict.may_need_peers):
            sys.exit(exit_code)
    sys.exit(try_and_review(described) or exit_code)


class PrintedClientCheck(ClientCheck):
    """Checks clients, and prints the progress, the verdict and advice on what to change."""

    def __init__(
        self, out: Console, results: Path, interrupt: threading.Event, shared: PreliminaryCluster | None = None
    ) -> None:
        """`shared` keeps the cluster of the check for a search."""
        super().__init__(results, interrupt)
        self._out = out
        self._shared = shared

    def run_case(self, title: str, case: RunSpec) -> tuple[RunResult | RashomonError, Path]:
        run = partial(run_with_progress, self._out, case, self.results, self.interrupt, title=title)
        if (shared := self._shared) is None:
            return run()
        shared.close()
        outcome, directory = run(create=shared.creator_for(case))
        was_traced = shared.is_traced
        shared.note_check(outcome)
        if isinstance(outcome, RashomonError) and was_traced and not self.interrupt.is_set():
            return run()  # the tracing may have been the cause
        return outcome, directory

    def show_verdict(
        self, title: str, case: RunSpec, outcome: RunResult | RashomonError, verdict: ClientVerdict
    ) -> None:
        out = self._out
        if isinstance(outcome, RashomonError):
            print_title(out, title, case)
            assert verdict.directory is not None
            print_failure(out, outcome, verdict.directory)
        elif verdict.exit_code == EXIT_AS_EXPECTED and (case.probes_client or not is_verbose()):
            _print_success(out, case, outcome)
        else:
            print_title(out, title, case)
            _print_result(out, outcome, verdict)
        print_line(out, verdict.hint)

    def show_lack_of_peers(self, system: str) -> None:
        print_plain(
            self._out, f"A single replica of {short_name(system)} does not work, so its client got no thorough check."
        )

    def show_earlier_failure(self, system: str, problem: str) -> None:
        title = f"the client of {escape(short_name(system))} failed its check"
        print_indented(self._out, f"[bold red]{title}[/]: {escape(problem)}", "  ")
        command = f"rashomon check-client {shlex.quote(system)}"
        print_plain(self._out, f"  This is the result of an earlier check. To repeat it: {command}")

    def check_new(self, cases: Sequence[RunSpec]) -> CheckedClients:
        checked = super().check_new(cases)
        if self._shared:
            self._shared.violations = checked.violations
        if checked.blocking is not None:
            interrupted = "[yellow]Interrupted[/]: the campaign was not started."
            self._out.print(interrupted if self.interrupt.is_set() else "The campaign was not started.")
        return checked


def check_new_clients(
    out: Console,
    cases: Sequence[RunSpec],
    results: Path,
    interrupt: threading.Event,
    shared: PreliminaryCluster | None = None,
) -> tuple[int, dict[str, str]]:
    """Check the clients that have changed since their last check.

    Returns an exit code, which is 0 if the campaign may start, and the bug of each faulty client by its system.
    """
    checked = PrintedClientCheck(out, results, interrupt, shared).check_new(cases)
    return checked.blocking.exit_code if checked.blocking else 0, checked.bug_by_system


def _print_success(out: Console, case: RunSpec, result: RunResult) -> None:
    name = escape(short_name(case.system.name))
    operations = counted(result.operations.ok, "ok operation")
    if not case.probes_client:
        out.print(f"The client of {name} [green]passed its check[/] ({operations}).")
        print_advice(out, result, verbose=False)
    elif result.verdict == "violation":
        print_plain(out, f"A first run without faults already shows a violation: {result.report}")
    else:
        out.print(f"The client of {name} [green]works[/] with {counted(case.replicas, 'replica')} ({operations}).")


def _print_result(out: Console, result: RunResult, verdict: ClientVerdict) -> None:
    sentence = verdict.problem
    if verdict.is_misunderstanding:
        print_indented(out, f"  [bold yellow]unknown[/]: {escape(sentence)}", "    ")
        return
    if verdict.exit_code not in (EXIT_BAD_INPUT, EXIT_VIOLATION):
        # Omit warnings about outages, which this check causes on purpose.
        print_verdict(out, replace(result, caveats=[]), verbose=is_verbose())
        return
    print_indented(out, f"  [bold red]the client failed its check[/]: {escape(sentence)}", "    ")
    findings = result.findings
    if not result.operations.ok:  # the message above already reports the lack of progress
        findings = [finding for finding in findings if finding.anomaly != NO_PROGRESS]
    for finding in findings[: 2 if is_verbose() else 1]:
        lines = split_finding(finding.checker, finding.anomaly, finding.sentence)
        print_finding(out, f"[red]{escape(lines.label)}[/]", lines, "    ", after=sentence)
    print_plain(out, f"    report: {result.report}")
