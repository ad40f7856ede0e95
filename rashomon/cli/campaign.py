"""Runs the cases of a campaign one after the other, and prints a table of their verdicts."""

from __future__ import annotations

import shlex
import threading
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from rich.console import Console
from rich.markup import escape
from rich.text import Text

from rashomon.cli.case import print_network, print_title, run_case
from rashomon.cli.check_client import PrintedClientCheck
from rashomon.cli.options import is_verbose
from rashomon.cli.output.ci import (
    CLIENT_CHECK_BLOCKED,
    publish,
    publish_blocked,
    run_cell,
    run_fields,
    summarize_runs,
)
from rashomon.cli.output.consistency import print_consistency
from rashomon.cli.output.json_document import JsonFields
from rashomon.cli.output.story import has_few_scenarios
from rashomon.cli.output.terminal import abbreviate_case, console, plain_table, print_plain
from rashomon.cli.output.verdict import print_verdict
from rashomon.common.errors import (
    RashomonError,
)
from rashomon.common.text import counted
from rashomon.harness.campaign.case_names import without_shared_parts
from rashomon.harness.campaign.consistency import suggest_eventual_consistency
from rashomon.harness.campaign.expectation import anomalies_of
from rashomon.harness.diagnosis.acceptance.entries import describe_unmatched, narrowest_entries, summarize_accepted
from rashomon.harness.diagnosis.consistency import consistency_as_json
from rashomon.harness.outcome import Tally, conclude
from rashomon.harness.report.index import consistency_of
from rashomon.harness.report.maelstrom_figures import maelstrom_figures
from rashomon.harness.report.summary import failover_time
from rashomon.harness.run_result import FaultCounts, RunResult, describe_disqualification
from rashomon.harness.runs.campaign import CHECK_CASE, CampaignRunner
from rashomon.harness.runs.campaign_junit import record_without_run
from rashomon.harness.runs.client_check import CheckViolation
from rashomon.harness.runs.directories import campaign_directory
from rashomon.harness.runs.simulated_steps import Simulate
from rashomon.harness.sources import short_name, source_of
from rashomon.harness.spec.run import RunSpec
from rashomon.search.executor import RemoteExecutor

_MIN_NAME_WIDTH = 20


def run_campaign(
    cases: Sequence[RunSpec],
    results: Path,
    interrupt: threading.Event,
    executor: RemoteExecutor | None = None,
    stories: bool | None = None,
    fields: JsonFields | None = None,
    rerun: Callable[[RunResult], str] | None = None,
    stops_at_unexpected: bool = False,
    out: Console | None = None,
    schedule: Callable[[CampaignRunner], None] | None = None,
) -> int:
    """Run the cases of a campaign in order, and return the exit code. Call `campaign_junit.starting` first.

    A case that fails, or does not end as expected, stops the campaign only if `stops_at_unexpected` is set.

    Simulated cases run on `executor` if it is given. `stories` says whether to print the whole story of each scenario. By
    default, the stories are printed if there are few scenarios. The fields of `--json` are added to `fields`. `rerun` returns
    the command that the Markdown summary shows for running a case again. `schedule` replaces the order of the cases.
    """
    out = out or console()
    fields = {} if fields is None else fields
    campaign = cases[0].campaign
    title = f"rashomon run {campaign}"
    directory = campaign_directory(results, campaign)
    simulate = None
    if executor is not None:
        from rashomon.simulation.explore.simulate_ahead import SimulateAhead  # imports the simulator

        simulate = SimulateAhead(executor, cases)
    checked = PrintedClientCheck(out, results, interrupt).check_new(cases)
    failed_clients = [*map(short_name, checked.bug_by_system)]
    if checked.blocking and (code := checked.blocking.exit_code):
        record_without_run(cases, results, CLIENT_CHECK_BLOCKED)
        fields.update(run_fields([]), campaign=campaign, failed_clients=failed_clients)
        publish_blocked(title, code, directory, fields)
        return code
    whole_stories = has_few_scenarios(cases) if stories is None else stories
    runner = _PrintedRunner(out, cases, results, interrupt, simulate, whole_stories)
    runner.stops_at_unexpected = stops_at_unexpected
    runner.schedule = schedule
    runner.client_bugs = checked.bug_by_system
    runner.check_violations = checked.violations
    runs = runner.runs
    try:
        runner.run()
        failed_clients += map(short_name, PrintedClientCheck(out, results, interrupt).check_after(runs, cases))
    finally:
        fields.update(
            run_fields(runs), campaign=campaign, failed_clients=failed_clients, interrupted=interrupt.is_set()
        )
    summary = summarize_runs(title, runs, rerun)
    if runner.not_started:
        summary.notes.append(f"{len(runner.not_started)} of {len(cases)} cases were not started.")
    notes = [*runner.notes, *_consistency_advice(cases, runs)[:1], *_describe_acceptance(cases, runs)]
    summary.notes += notes
    summary.consistency = consistency_of([] if schedule else runs)  # it would count only one repeat of each case
    fields["consistency"] = consistency_as_json(summary.consistency)
    _print_table(out, runs)
    print_consistency(out, summary.consistency)
    print_plain(out, *notes)
    if stories is None and not whole_stories:
        out.print("To see every step of a scenario, select it with --only, or add --story.", style="dim")
    if not is_verbose() and any(run.findings and not run.as_expected for run in runs):
        out.print("To see more findings, errors, and the commands that replay and shrink a run, add -v.", style="dim")
    tallies = [*map(Tally.from_result, runs), *(Tally(case.case) for case in runner.not_started)]
    outcome = conclude(tallies, interrupt.is_set(), max((error.exit_code for error in runner.errors), default=0))
    fields["verdict"] = outcome.verdict
    if failed_clients:
        advice = f" of {', '.join(failed_clients)} first: it failed `rashomon check-client`."
        out.print(f"[yellow]Check the client[/]{escape(advice)}")
        summary.notes.append(f"Check the client{advice}")
    _write_overview(out, runner)
    if schedule:
        print_plain(out, outcome.describe_exit_code())
    return publish(summary, outcome, directory, fields)


def _describe_acceptance(cases: Sequence[RunSpec], runs: Sequence[RunResult]) -> list[str]:
    """Return what `accept` has matched, and the entries for the unexpected findings of a user's system."""
    entries = [entry for case in cases for entry in case.accept]
    accepted = [damage for run in runs for damage in run.accepted]
    lines = [*summarize_accepted(accepted), *describe_unmatched(entries, accepted)]
    failed = [run for run in runs if not run.as_expected and (entries or source_of(run.system.name).copied_file)]
    # An entry is offered only if it accepts the worst finding of its run.
    acceptable = (run for run in failed if run.guarantees and any(item.behaviors for item in run.guarantees.damage[:1]))
    if line := narrowest_entries(behavior for run in acceptable for behavior in run.behaviors):
        lines += [
            "If this behavior is known, add its entry to the description or the campaign, with your reason:",
            line,
        ]
    return lines


def _consistency_advice(cases: Sequence[RunSpec], runs: Sequence[RunResult]) -> list[str]:
    case_by_name = {case.case: case for case in cases}
    sentences = (
        suggest_eventual_consistency(case_by_name[run.case], anomalies_of(run.checks))
        for run in runs
        if run.case in case_by_name
    )
    return list(filter(None, sentences))


class _PrintedRunner(CampaignRunner):
    """Runs the cases of a campaign, and prints their progress and verdicts."""

    def __init__(
        self,
        out: Console,
        cases: Sequence[RunSpec],
        results: Path,
        interrupt: threading.Event,
        simulate: Simulate | None,
        whole_stories: bool,
    ) -> None:
        super().__init__(cases, results, interrupt)
        self._out = out
        self._simulate = simulate
        self._whole_stories = whole_stories

    def run_case(self, case: RunSpec, number: int) -> tuple[RunResult | RashomonError, Path]:
        title = f"{case.campaign} {number}/{len(self.cases)}"
        return run_case(
            self._out,
            title,
            case,
            self.results,
            self.interrupt,
            self._simulate,
            whole_story=self._whole_stories,
            client_bug=self.client_bugs.get(case.system.name),
        )

    def show_start(self) -> None:
        print_network(self._out, self.cases)

    def show_seeds(self, tried: int, total: int, decisive: RunResult | None) -> None:
        if decisive is None:
            remark = "; trying the next seed"
        else:
            proved = _proof_seconds(decisive)
            remark = f"; the proof was complete after {proved:.1f} s" if proved else ""
        self._out.print(f"    {tried} of {total} seeds tried{remark}")

    def show_check_violation(self, violation: CheckViolation) -> None:
        print_title(self._out, CHECK_CASE, violation.case)
        print_verdict(self._out, violation.result, verbose=is_verbose())

    def show_early_stop(self, not_started: int) -> None:
        self._out.print(f"Skipping the remaining {counted(not_started, 'run')}.", style="dim")

    def show_interruption(self, not_started: int) -> None:
        remaining = f"{not_started} of {len(self.cases)} cases were not started"
        self._out.print(f"[yellow]Interrupted[/]: this case ended early, and {remaining}.")


def _proof_seconds(result: RunResult) -> float:
    """Return the earliest time at which all operations of some finding had completed, in seconds since the run began.

    Returns 0 if no finding has operations, as with a stalled cluster.
    """
    findings = [finding.operations for finding in result.findings]
    ends = [max(operation["return"] or 0 for operation in operations) for operations in findings if operations]
    return min(ends, default=0) / 1e9


def _print_table(out: Console, results: Sequence[RunResult]) -> None:
    """Print the summary table, which has one line for each case. Measurements get a column if the names leave room."""
    columns = {
        "verdict": [_verdict_cell(result) for result in results],
        "ops ok": [f"{result.operations.ok:,}" for result in results],
        "faults verified": [_format_verified_faults(result.faults) for result in results],
    }
    digits = len(str(len(results)))
    numbers = [f"{number:>{digits}}  " if len(results) > 1 else "" for number in range(1, len(results) + 1)]
    names = [result.case for result in results]

    def room(columns: dict[str, list[str]]) -> int:
        widths = (max(Text.from_markup(cell).cell_len for cell in (head, *cells)) for head, cells in columns.items())
        return out.width - sum(width + 2 for width in widths) - max(map(len, numbers), default=0)

    longest = max(map(len, names), default=0)
    measurements = {"failover": [*map(failover_time, results)], "msgs-per-op": [*map(_messages_per_operation, results)]}
    for heading, cells in measurements.items():
        if any(cells) and room({**columns, heading: cells}) >= longest:
            columns[heading] = cells
    if longest > (width := max(room(columns), _MIN_NAME_WIDTH)):
        names = [abbreviate_case(name, width) for name in without_shared_parts(names)]
    table = plain_table()
    for heading in ("case", *columns):
        table.add_column(heading, no_wrap=True)
    for number, name, *row in zip(numbers, names, *columns.values(), strict=True):
        table.add_row(number + escape(name), *row)
    out.print()
    out.print(table)


def _verdict_cell(result: RunResult) -> str:
    """Return the verdict of a run. The expected anomalies are left out, because they can fill a whole line."""
    if result.mismatch and not describe_disqualification(result):
        return "[bold red]violation (other anomalies)[/]"
    return run_cell(replace(result, expected_anomalies=[], tolerated_anomalies=[]))


def _messages_per_operation(result: RunResult) -> str:
    figures = maelstrom_figures(result)
    return f"{figures.per_operation.servers:,.2f}" if figures and figures.messages.servers else ""


def _format_verified_faults(faults: FaultCounts | None) -> str:
    """Format the number of verified faults, such as `7 of 7`. Warn in capitals if none is verified: that run proves
    nothing.
    """
    if faults is None or not faults.injected:
        return "none injected"
    if not faults.verified:
        warning = "NO EFFECT" if faults.ineffective == faults.injected else "NOT VERIFIED"
        return f"[bold yellow]{warning} (0 of {faults.injected})[/]"
    return f"[{'yellow' if faults.ineffective else 'none'}]{faults.verified} of {faults.injected}[/]"


def _write_overview(out: Console, runner: CampaignRunner) -> None:
    """Write the campaign's index page, which lists all its runs."""
    try:
        index = runner.write_overview()
        print_plain(out, f"\nAll runs of this campaign: {index}")
    except Exception as error:  # the verdicts do not depend on the index page
        out.print(f"\nThe list of all runs could not be written: {type(error).__name__}: {error}", markup=False)
    print_plain(out, f"In a browser: rashomon serve {shlex.quote(str(runner.results))}")
