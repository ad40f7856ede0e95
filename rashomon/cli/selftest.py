"""`rashomon selftest`: checks that every seeded bug is found, and that correct protocols produce no findings.

Each bug has one case (see `rashomon.simulation.selftest.cases`), which gets up to 1,000 simulated runs by default.
"""

from __future__ import annotations

import dataclasses
import sys
import threading
import time
from collections.abc import Sequence
from concurrent.futures import Executor
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import click
from rich.console import Console
from rich.markup import escape
from rich.text import Text

from rashomon.checking.checkers.run.invariants import SIMULATION_CHECKERS
from rashomon.checking.checkers.text.finding_lines import describe_kind, split_finding
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.cli.options import (
    MINUTES_UP_TO_A_WEEK,
    executor_and_jobs,
    executor_option,
    first_seed_option,
    interruptible,
    jobs_option,
    names_option,
    results_option,
    systems_option,
)
from rashomon.cli.output.terminal import LiveDisplay, console, plain_table, print_finding, print_plain
from rashomon.common.errors import RunFailed
from rashomon.common.files import locked
from rashomon.common.text import counted
from rashomon.harness.runs.directories import make_results_directory
from rashomon.search.budget import ExplorationBudget
from rashomon.simulation.explore.exploration import CaseResult, DistinctFinding
from rashomon.simulation.explore.save import SAVE_SECONDS, at_most_every, replay_command, save_run, shrink_command
from rashomon.simulation.selftest.attribution import Attribution
from rashomon.simulation.selftest.cases import CASE_CATEGORIES, Case, cases, focus_faults
from rashomon.simulation.selftest.selftest import Selftest
from rashomon.simulation.selftest.table import (
    FALSE_ALARM,
    FOUND,
    NO_FALSE_ALARM,
    SelftestRow,
    SelftestSummary,
    exit_code,
    make_row,
    summarize,
    tables,
    write,
)

CAMPAIGN = "selftest"
RUNS = 1000
SHRINK_SECONDS = 60.0
"""The time limit for shrinking each finding when `--shrink` is given."""

TABLE_COLUMNS = 160
"""The width of the self-test's tables when the output is not a terminal."""
_STYLES = {FOUND: "green", NO_FALSE_ALARM: "green", FALSE_ALARM: "bold red"}


@click.command("selftest")
@systems_option("Test only these protocols.")
@names_option("bug", "bugs", "Test only these seeded bugs.")
@click.option("--only", "sorts", multiple=True, type=click.Choice(CASE_CATEGORIES),
              help="Run only cases of this type. `bug`: a seeded bug that must be found. `limit`: a correct protocol under "
              "faults that it does not tolerate. `harmless`: a seeded bug that causes no violation. `correct`: a correct "
              "protocol under faults that it tolerates. Can be repeated.")  # fmt: skip
@click.option("--runs", "--times", "runs", type=click.IntRange(1, 100_000_000), metavar="N",
              help=f"Stop after N runs of each case. Default: {RUNS}, or no limit if --minutes is given.")  # fmt: skip
@click.option("--minutes", type=MINUTES_UP_TO_A_WEEK, metavar="M", help="Stop after M minutes in total.")
@jobs_option
@executor_option
@first_seed_option
@click.option("--shrink", is_flag=True, help="Shrink each finding, and show its size and the faults that it needs.")
@results_option
@click.option("--dry-run", is_flag=True, help="List the cases without running them.")
def selftest_command(
    systems: tuple[str, ...],
    bugs: tuple[str, ...],
    sorts: tuple[str, ...],
    runs: int | None,
    minutes: float | None,
    jobs: int | None,
    executor: str,
    seed: int | None,
    shrink: bool,
    results: Path,
    dry_run: bool,
) -> None:
    """Test Rashomon itself: check that it finds every seeded bug, and reports nothing for correct protocols.

    Each bug in `rashomon list bugs` is simulated with randomized faults until a checker finds a violation. Correct
    protocols are simulated with all faults that they promise to tolerate, and must produce no finding. A table shows
    which checker found each bug, after how many runs and seconds, and which faults were needed. The table is also saved
    as selftest.json and selftest.md.

    Examples:

    \b
    # Test everything, which takes about 45 minutes on two cores.
    rashomon selftest
    # Test one protocol, and shrink each finding.
    rashomon selftest --system raft --shrink
    rashomon selftest --system paxos --bug local-reads
    # Run only the cases that must produce a finding.
    rashomon selftest --only bug --only limit --runs 200

    Exit codes: 0 all bugs found and no false alarm, 1 a false alarm or a missed bug, 2 unknown, 3 bad input, 4 a run
    failed, 130 interrupted (the table is still saved).
    """
    chosen = cases(systems, bugs, sorts)
    if dry_run:
        for case in chosen:
            click.echo(f"{case.sort:<9} {case.title}")
        return
    with interruptible() as interrupt, executor_and_jobs(executor, jobs) as (workers, parallel_jobs):
        budget = ExplorationBudget(RUNS if runs is None and minutes is None else runs, minutes)
        _, code = selftest_simulated(
            chosen,
            budget,
            results,
            interrupt,
            jobs=parallel_jobs,
            executor=workers,
            first_seed=seed,
            shrink_seconds=SHRINK_SECONDS if shrink else 0.0,
        )
    sys.exit(code)


def selftest_simulated(
    cases: Sequence[Case],
    budget: ExplorationBudget,
    results: Path,
    interrupt: threading.Event,
    *,
    jobs: int,
    executor: Executor | None = None,
    first_seed: int | None = None,
    shrink_seconds: float = 0.0,
) -> tuple[SelftestSummary, int]:
    """Simulate the self-test's cases, and print and save the result table. Return the summary and the exit code.

    Each finding is shrunk for at most `shrink_seconds`.
    """
    started, began = datetime.now(UTC), time.monotonic()
    selftest = Selftest(cases, budget, jobs=jobs, first_seed=first_seed, executor=executor)
    directory = make_results_directory(results, CAMPAIGN, CAMPAIGN)
    out = console(TABLE_COLUMNS)
    out.print(f"[bold]selftest[/]  {counted(len(cases), 'case')}, {counted(jobs, 'process', 'processes')}")

    def on_found(number: int, seed: int, new: list[DistinctFinding]) -> None:
        result = selftest.case_results[number]
        focused = dataclasses.replace(result, spec=focus_faults(result.spec, seed))
        save_run(focused, seed, new, results, interrupt)
        _print_finding(out, selftest.cases[number], result, new[0])

    def view() -> Text:
        return Text(f"  {format_progress(selftest)}", style="bold", no_wrap=True, overflow="ellipsis")

    def summary_so_far(interrupted: bool) -> SelftestSummary:
        return SelftestSummary(
            started=started.isoformat(timespec="seconds"),
            jobs=jobs,
            interrupted=interrupted,
            seconds=round(time.monotonic() - began, 1),
            rows=tuple(make_rows(selftest)),
            shrunk=shrink_seconds > 0,
        )

    save = at_most_every(SAVE_SECONDS, lambda: write(directory, summary_so_far(interrupted=True)))

    def on_progress() -> None:
        display.update()
        save()

    failure: RunFailed | None = None
    with locked(directory), LiveDisplay(out, view, lambda: format_progress(selftest)) as display:
        try:
            selftest.run(interrupt, on_found, on_progress)
            selftest.attribute_findings(interrupt, shrink_seconds, on_progress)
        except RunFailed as error:  # save the table before raising the error
            failure = error
    summary = summary_so_far(interrupt.is_set())
    data, page = write(directory, summary)
    _print_tables(out, summary)
    print_plain(out, f"The table is saved as {page} and {data}")
    if failure is not None:
        raise failure
    return summary, exit_code(summary)


def make_rows(selftest: Selftest) -> list[SelftestRow]:
    """Return the rows of the self-test's result table, one for each case."""
    numbered = enumerate(zip(selftest.cases, selftest.case_results, strict=True))
    return [_make_row(case, result, selftest.attributions.get(number)) for number, (case, result) in numbered]


def _make_row(case: Case, result: CaseResult, attribution: Attribution | None) -> SelftestRow:
    findings = list(result.findings.values())
    effort: dict[str, Any] = {"verdict": result.tally.verdict, "runs": result.runs, "seconds": round(result.seconds, 2)}
    if not findings:
        failures = result.tally.counts["failed"]
        failed = f"{failures} runs failed; {result.reason}" if failures else None
        return make_row(case, **effort, sentence=result.reason, problem=failed)
    first = findings[0]
    attribution = attribution or Attribution(None, None)
    seen_by_clients_first = sorted(findings, key=lambda finding: finding.kind.checker in SIMULATION_CHECKERS)
    size = attribution.size
    return make_row(
        case,
        **effort,
        seed=first.seed,
        by=tuple(str(finding.kind) for finding in seen_by_clients_first),
        sentence=attribution.finding_without_bug or attribution.sentence or first.sentence,
        mattered=attribution.needed_faults,
        operations=size and size.operations,
        faults=size and size.faults,
        messages=size and size.messages,
        minimal=attribution.minimal,
        folder=first.directory,
        problem=first.problem,
        false=attribution.finding_without_bug is not None,
    )


def format_progress(selftest: Selftest) -> str:
    """Format the progress of the self-test: `812 runs, 14.2 runs/s; 43 of 81 found, no false alarm`."""
    exploration = selftest.exploration
    pairs = list(zip(selftest.cases, selftest.case_results, strict=True))
    found = [bool(result.findings) for case, result in pairs if case.expects_finding]
    false_alarms = sum(bool(result.findings) for case, result in pairs if not case.expects_finding)
    rate = exploration.total_runs / max(exploration.seconds, 0.001)
    alarms = counted(false_alarms, "FALSE ALARM") if false_alarms else "no false alarm"
    attributed = f"; {selftest.attributed} findings examined" if selftest.attributed is not None else ""
    return (
        f"{exploration.total_runs:,} runs, {rate:.1f} runs/s; {sum(found)} of {len(found)} found, {alarms}{attributed}"
    )


def _print_finding(out: Console, case: Case, result: CaseResult, finding: DistinctFinding) -> None:
    """Print a detected bug in one line. Print a false alarm in full, with the commands that repeat and shrink its run."""
    title = escape(case.title)
    kind = escape(describe_kind(*finding.kind))
    if case.expects_finding:
        effort = f"[dim]run {result.runs:,}, {result.seconds:.1f} s[/]"
        out.print(f"  [green]found[/] {title}: {kind}  {effort}", soft_wrap=True)
    else:
        lines = split_finding(*finding.kind, finding.sentence)
        label = f"[bold red]{FALSE_ALARM}[/] {title}, seed {finding.seed}: {escape(lines.qualified_label)}"
        print_finding(out, label, lines, "  ")
        if directory := finding.directory:
            print_plain(out, f"    repeat: {replay_command(directory)}", f"    shrink: {shrink_command(directory)}")
    if finding.problem:
        out.print(f"    [yellow]{escape(finding.problem)}[/]")


def _print_tables(out: Console, summary: SelftestSummary) -> None:
    for part in tables(summary.rows):
        table = plain_table(title=part.title, title_justify="left", title_style="bold")
        for column in part.columns:
            is_number = column in ("runs", "seconds")
            table.add_column(column, justify="right" if is_number else "left", no_wrap=is_number or column == "")
        protocol = None
        for row, cells in part.rows:
            if row.name and row.shown_protocol != protocol:
                protocol = row.shown_protocol
                table.add_row(f"[bold]{escape(protocol)}[/]")
            first, outcome, *rest = cells
            style = _STYLES.get(row.outcome, "bold yellow")
            name = f"  {row.name}" if row.name else first
            table.add_row(escape(name), f"[{style}]{escape(outcome)}[/]", *(escape(first_line(cell)) for cell in rest))
        out.print()
        out.print(table)
    out.print()
    if summary.interrupted:
        out.print("[yellow]Interrupted[/]: the table is incomplete.")
    print_plain(out, f"{summarize(summary.rows)} in {summary.seconds:.0f} s")
