"""`rashomon compare`: shows two runs side by side, and marks the event at which they diverge."""

from __future__ import annotations

import threading
from pathlib import Path

import click
from rich.console import Console
from rich.table import Table
from rich.text import Text

from rashomon.cli.options import interruptible, results_option, systems_option
from rashomon.cli.output.terminal import VERDICT_STYLE, console, plain_table
from rashomon.common.errors import BadInput
from rashomon.common.files import write_atomically
from rashomon.common.text import capitalize
from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.campaign.load import Overrides, load_campaign
from rashomon.harness.campaign.locate import find_campaign
from rashomon.harness.report import ensure_index, write_index
from rashomon.harness.report.comparison.page import (
    RunComparison,
    compare_runs,
    comparison_page,
)
from rashomon.harness.report.comparison.run import ComparedRun, read_compared_run
from rashomon.harness.report.index import COMPARISON
from rashomon.harness.report.run_directory import FILES_OF_A_RUN
from rashomon.harness.runs.directories import make_run_directory
from rashomon.harness.runs.run import NoProgress, run

_SIDES = ("Left run", "Right run")
_MIN_SIDE_BY_SIDE_WIDTH = 80
"""The minimum terminal width for two columns. A narrower terminal shows one run below the other."""


@click.command("compare")
@click.argument("runs", metavar="RUN RUN | SCENARIO", nargs=-1, required=True, type=click.Path(path_type=Path))
@systems_option("The two systems to run SCENARIO on. Default: the systems in the campaign.")
@results_option
def compare_command(runs: tuple[Path, ...], systems: tuple[str, ...], results: Path) -> None:
    """Show two runs side by side, and mark the event at which they diverge.

    Pass either two run directories or one SCENARIO. A SCENARIO is a campaign with a fixed script of operations and
    faults. The command simulates that script on two systems.

    Randomized runs on real replicas are compared by their verdicts, rates, latencies, outages and faults. In other runs,
    the outcomes of client operations are compared: success and its result, failure, or an unknown outcome. Error
    messages, retries and timing do not count as differences.

    Examples:

    \b
    # Asynchronous primary-backup replication loses a write that Multi-Paxos keeps.
    rashomon compare lost-write
    # Run the same script on two other systems. With their default options, both keep the write.
    rashomon compare lost-write --systems primary-backup,raft
    """
    out = console()
    if len(runs) == 1 and not find_campaign(runs[0]).is_dir():
        with interruptible() as interrupt:
            compare_systems(out, find_campaign(runs[0]), list(systems) or None, results, interrupt)
        return
    if len(runs) != 2 or systems:
        raise BadInput("name either two run directories, or one campaign with a scenario")
    for directory in runs:
        if not any((directory / name).is_file() for name in FILES_OF_A_RUN):
            raise BadInput(f"{directory}: is not a run directory: name two run directories, such as results/latest")
    _compare(out, (runs[0], runs[1]), results / COMPARISON)


def compare_systems(
    out: Console, campaign: Path, systems: list[str] | None, results: Path, interrupt: threading.Event
) -> None:
    """Simulate the scenario of a campaign on two systems, and print both traces.

    Raises `BadInput` unless the campaign expands to exactly two cases, both with a scenario.
    """
    cases = load_campaign(campaign, Overrides(cluster="simulated", systems=systems))
    if systems is not None:  # every case in the file is expanded for these systems; use only the first case
        cases = [case.model_copy(update=Expectation().as_spec_fields()) for case in cases[: len(systems)]]
    if all(case.scenario is None for case in cases):
        raise BadInput(
            f"{campaign}: has no `scenario`: only a fixed script of operations can be compared on two systems"
        )
    if len(cases) != 2 or any(case.scenario is None for case in cases):
        raise BadInput(
            f"{campaign}: must have one scenario and exactly two systems: name the systems, as in --systems raft,multi-paxos"
        )
    directories = make_run_directory(results, cases[0]), make_run_directory(results, cases[1])
    ensure_index(directories[0].parent)
    for case, directory in zip(cases, directories, strict=True):
        run(case, directory, NoProgress(), interrupt)
    assert cases[0].scenario is not None
    _compare(out, directories, directories[0].parent / COMPARISON, capitalize(cases[0].scenario.name))
    write_index(directories[0].parent)


def _compare(out: Console, directories: tuple[Path, Path], page: Path, title: str = "") -> None:
    runs = read_compared_run(directories[0]), read_compared_run(directories[1])
    print_comparison(out, runs)
    page.parent.mkdir(parents=True, exist_ok=True)
    out.print(f"\nIn a browser: {write_atomically(page, comparison_page(title, runs, page.parent))}", soft_wrap=True)


def print_comparison(out: Console, runs: tuple[ComparedRun, ComparedRun]) -> None:
    """Print the events of both runs, side by side if the terminal is wide enough, and then how their outcomes differ."""
    comparison = compare_runs(runs)
    if comparison.has_figures:
        out.print(_figures(runs, comparison), "")
    if out.width < _MIN_SIDE_BY_SIDE_WIDTH:
        _print_one_below_the_other(out, runs, comparison)
    else:
        out.print(_table(runs, comparison))
    out.print()
    warnings = [f"{_SIDES[side]}: {warning}" for side, compared in enumerate(runs) for warning in compared.warnings]
    for sentence in (comparison.outcomes.sentence, *comparison.notes, *warnings):
        out.print(Text(sentence))


def _figures(runs: tuple[ComparedRun, ComparedRun], comparison: RunComparison) -> Table:
    table = plain_table()
    for title in ("", *comparison.titles):
        table.add_column(Text(title), overflow="fold")
    table.add_row("Verdict", *(Text(compared.verdict, VERDICT_STYLE[compared.verdict]) for compared in runs))
    for name in runs[0].figures:
        table.add_row(name, *(compared.figures[name] for compared in runs))
    return table


def _print_one_below_the_other(out: Console, runs: tuple[ComparedRun, ComparedRun], comparison: RunComparison) -> None:
    for side, compared in enumerate(runs):
        out.print(Text(f"\n{_SIDES[side]}: {comparison.titles[side]}", "bold"))
        for index, row in enumerate(comparison.rows):
            if line := row[side]:
                out.print(
                    Text(f"{line.time_ns / 1e9:7.3f}  {line.text}", "bold" if index == comparison.divergence else "")
                )
        out.print(_headline(compared), Text(compared.reason), sep="\n")


def _table(runs: tuple[ComparedRun, ComparedRun], comparison: RunComparison) -> Table:
    table = plain_table(expand=True)
    time_width = max([6, *(len(f"{event.time_ns / 1e9:.3f}") for row in comparison.rows for event in row.events)])
    for title in comparison.titles:
        table.add_column("", justify="right", width=time_width, style="dim")
        table.add_column(Text(title), ratio=1)
    for index, row in enumerate(comparison.rows):
        cells: list[Text] = []
        for event in row:
            cells += [Text(f"{event.time_ns / 1e9:.3f}"), Text(event.text)] if event else [Text(), Text()]
        table.add_row(*cells, style="bold" if index == comparison.divergence else None)
    table.add_row()
    table.add_row(*(cell for compared in runs for cell in ("", _headline(compared))))
    table.add_row(*(cell for compared in runs for cell in ("", Text(compared.reason))))
    return table


def _headline(compared: ComparedRun) -> Text:
    return Text(compared.headline, VERDICT_STYLE[compared.verdict])
