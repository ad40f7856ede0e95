"""Runs the cases of a campaign one after the other, and prints a table of their verdicts."""

from __future__ import annotations

import threading
from collections.abc import Sequence
from pathlib import Path

from rich.console import Console
from rich.markup import escape

from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.cli.case import exit_code, print_network, run_case
from rashomon.harness.cli.story import has_few_scenarios
from rashomon.harness.cli.terminal import console, plain_table, verdict_cell
from rashomon.harness.errors import (
    EXIT_AS_EXPECTED,
    EXIT_UNKNOWN,
    RashomonError,
)
from rashomon.harness.explore.executor import RemoteExecutor
from rashomon.harness.explore.simulate_ahead import SimulateAhead
from rashomon.harness.report import ensure_index, write_index, write_junit
from rashomon.harness.run_result import FaultCounts, RunResult
from rashomon.harness.runs.directories import campaign_directory, check_results_writable
from rashomon.harness.runs.simulated import simulate_here
from rashomon.harness.sources import short_name
from rashomon.harness.spec import RunSpec
from rashomon.harness.systems.by_name import make_system


def run_campaign(
    cases: Sequence[RunSpec],
    results: Path,
    interrupt: threading.Event,
    executor: RemoteExecutor | None = None,
    stories: bool | None = None,
) -> int:
    """Run the cases of a campaign in order, and return the exit code. A failed case does not stop the campaign.

    If a case sets `until_violation`, its remaining seeds are skipped once one seed has produced the violation that the
    case looks for. Simulated cases run on `executor` if it is given. `stories` says whether to print the whole story of
    each scenario. By default, the stories are printed if there are few scenarios.
    """
    out = console()
    simulate = simulate_here if executor is None else SimulateAhead(executor, cases)
    failed_clients: list[str] = []
    if any(make_system(name).client_interface is not None for name in {case.system.name for case in cases}):
        from rashomon.harness.cli.check_client import check_new_clients

        code, failed_clients = check_new_clients(out, cases, results, interrupt)
        if code:
            return code
    check_results_writable(results)
    ensure_index(campaign_directory(results, cases[0].campaign))
    print_network(out, cases)
    whole_stories = has_few_scenarios(cases) if stories is None else stories
    finished: list[RunResult] = []
    directories: list[Path] = []
    code = EXIT_AS_EXPECTED
    waiting = list(cases)
    while waiting:
        case = waiting.pop(0)
        number = len(cases) - len(waiting)
        outcome, directory = run_case(
            out, f"{case.campaign} {number}/{len(cases)}", case, results, interrupt, simulate, whole_story=whole_stories
        )
        seeds = [other for other in cases if case.differs_only_by_seed(other)] if case.until_violation else []
        if len(seeds) > 1 and isinstance(outcome, RunResult) and not interrupt.is_set():
            tried = f"{seeds.index(case) + 1} of {len(seeds)} seeds tried"
            if outcome.verdict == "violation" and Expectation.from_spec(case).is_decided_by(outcome.anomalies):
                proved = _proof_seconds(outcome)
                out.print(f"    {tried}" + (f"; the proof was complete after {proved:.1f} s" if proved else ""))
                waiting = [other for other in waiting if other not in seeds]
            elif case != seeds[-1]:
                out.print(f"    {tried}; trying the next seed")
                continue
        directories.append(directory)
        if isinstance(outcome, RashomonError):
            code = max(code, outcome.exit_code)
        else:
            finished.append(outcome)
        if interrupt.is_set():
            out.print(
                f"[yellow]Interrupted[/]: this case ended early, and {len(waiting)} of {len(cases)} cases were not started."
            )
            break
    if finished:
        _print_table(out, finished)
    if stories is None and not whole_stories:
        out.print("To see every step of a scenario, select it with --only, or add --story.", style="dim")
    code = code or exit_code(finished, interrupt.is_set())
    if failed_clients:
        doubtful = [result for result in finished if result.verdict == "valid"]
        proves_nothing = any(short_name(result.system.name) in failed_clients for result in doubtful)
        out.print(
            f"[yellow]Check the client[/] of {escape(', '.join(failed_clients))} first: it failed `rashomon check-client`"
            f"{', so `valid` proves nothing' if proves_nothing else ''}."
        )
        if proves_nothing and code == EXIT_AS_EXPECTED:
            code = EXIT_UNKNOWN
    _write_overview(out, directories, results)
    return code


def _proof_seconds(result: RunResult) -> float:
    """Return the earliest time at which all operations of some finding had completed, in seconds since the run began.

    Returns 0 if no finding has operations, as with a stalled cluster.
    """
    findings = [finding.operations for finding in result.findings]
    ends = [max(operation["return"] or 0 for operation in operations) for operations in findings if operations]
    return min(ends, default=0) / 1e9


def _print_table(out: Console, results: Sequence[RunResult]) -> None:
    """Print the summary table, which has one row for each case."""
    table = plain_table()
    for column in ("case", "verdict", "operations", "faults verified"):
        table.add_column(column, no_wrap=column == "verdict")
    for result in results:
        counts = result.operations
        table.add_row(
            escape(result.case),
            verdict_cell(result.verdict, result.as_expected, str(result.expectation)),
            f"{counts.ok:,} ok, {counts.fail:,} fail, {counts.info:,} info",
            _format_verified_faults(result.faults),
        )
    out.print()
    out.print(table)


def _format_verified_faults(faults: FaultCounts | None) -> str:
    """Format the number of verified faults, such as `7 of 7`. Warn in capitals if none had an effect: that run proves
    nothing.
    """
    if faults is None or not faults.injected:
        return "none injected"
    if not faults.verified:
        return f"[bold yellow]NO EFFECT (0 of {faults.injected})[/]"
    ineffective = f", [yellow]{faults.ineffective} ineffective[/]" if faults.ineffective else ""
    return f"{faults.verified} of {faults.injected}{ineffective}"


def _write_overview(out: Console, directories: Sequence[Path], results: Path) -> None:
    """Write the campaign's index page, which lists all its runs, and add the runs that just finished to its JUnit file."""
    campaign = directories[0].parent
    try:
        write_junit(campaign, runs=directories)
        index = write_index(campaign)
        out.print(f"\nAll runs of this campaign: {index}", markup=False, soft_wrap=True)
    except Exception as error:  # the verdicts do not depend on the index page
        out.print(f"\nThe list of all runs could not be written: {type(error).__name__}: {error}", markup=False)
    out.print(f"In a browser: rashomon serve {results}", markup=False, soft_wrap=True)
