"""Searches randomized simulated runs for violations, prints each new finding, and then a summary."""

from __future__ import annotations

import platform
import sys
import sysconfig
import threading
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import click
from rich.console import Console, Group, RenderableType
from rich.markup import escape
from rich.padding import Padding
from rich.table import Table
from rich.text import Text

from rashomon.checking.checkers.text.finding_lines import describe_kind, split_finding
from rashomon.cli.explore_servers import check_servers
from rashomon.cli.options import (
    executor_and_jobs,
    interruptible,
    select_cases,
)
from rashomon.cli.output.ci import announce_exploration, forget_removed_explorations, publish_exploration, tally_cell
from rashomon.cli.output.consistency import print_consistency
from rashomon.cli.output.explore_summary import (
    CASE_COLUMNS,
    case_cells,
    describe_acceptance,
    describe_regression_seeds,
    summarize_exploration,
)
from rashomon.cli.output.json_document import JsonFields
from rashomon.cli.output.terminal import (
    LiveDisplay,
    console,
    plain_table,
    print_finding,
    print_plain,
)
from rashomon.common.errors import RunFailed
from rashomon.common.files import locked
from rashomon.common.text import counted
from rashomon.harness.campaign.case_names import without_seed
from rashomon.harness.campaign.load import SEARCH_STATE, Overrides, load_campaign
from rashomon.harness.runs.directories import make_results_directory
from rashomon.harness.sources import source_of
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import make_system
from rashomon.search.budget import ExplorationBudget
from rashomon.simulation.explore.coverage import Coverage
from rashomon.simulation.explore.exploration import CaseResult, DistinctFinding, Exploration
from rashomon.simulation.explore.resume import find_starts
from rashomon.simulation.explore.save import SAVE_SECONDS, at_most_every, replay_command, save_run, shrink_command
from rashomon.simulation.explore.subject_kinds import subject_kind
from rashomon.simulation.explore.summary import as_json, write
from rashomon.simulation.generate.option_values import describe_unrandomized_options
from rashomon.simulation.generate.programs import describe_program_search
from rashomon.simulation.generate.protocol_runs import describe_contradictions
from rashomon.simulation.generate.run import generate_run
from rashomon.simulation.generate.servers import ExploredServers, describe_server_search
from rashomon.simulation.selftest.cases import promised_keys
from rashomon.simulation.simulator.programs.clock_choice import NeedsRealTime, prefer_virtual_time, why_no_virtual_time

_MAX_MESSAGE_TYPES = 12
"""The maximum number of rows in the summary's message table. The most frequent message types are shown."""
# For this many runs of each case, the random options are generated again to report which combinations were skipped.
_MAX_RESAMPLED_RUNS = 200
_RESERVATION_SECONDS = 60.0
_SLOW_PYTHON = (
    "This Python was built without optimizations, so runs take about 1.2 times as long. With pyenv, rebuild it: "
    f"PYTHON_CONFIGURE_OPTS=--enable-optimizations pyenv install --force {platform.python_version()}"
)
_OUTCOMES = ("ok", "fail", "info")
_LABELS_BY_DELIVERY = {
    "sent": "sent",
    "lost": "lost (partitions not counted)",
    "late": "late",
    "duplicated": "duplicated",
}
_LABELS_BY_EVENT = {
    "replicas lives": "starts of replicas",
    "replicas deaths": "crashes",
    "elections seen": "changes of leader",
    "terms": "terms",
}


def prepare_cases(campaign: Path, only: str | None, dry_run: bool) -> Sequence[RunSpec] | None:
    """Return the selected cases of protocols or programs, or None if they must be explored in real time."""
    cases = [prefer_virtual_time(case) for case in select_cases(load_simulated_cases(campaign), only)]
    try:
        if not all(case.cluster_kind.has_virtual_time for case in cases):
            if reason := why_no_virtual_time():
                raise NeedsRealTime(reason)
            return None
        return cases if dry_run else [subject_kind(case).prepare(case) for case in cases]
    except NeedsRealTime as error:
        console().print(f"Exploring in real time, because {error.reason}.", markup=False, soft_wrap=True)
        return None


def explore_simulated(
    cases: Sequence[RunSpec],
    campaign: Path,
    budget: ExplorationBudget,
    seed: int | None,
    results: Path,
    fields: JsonFields,
    *,
    jobs: int | None,
    executor: str,
    only: str | None,
) -> int:
    """Explore the cases of the file `campaign`, and return the exit code."""
    with interruptible() as interrupt, executor_and_jobs(executor, jobs) as (workers, parallel_jobs):
        names = [case.case for case in cases]
        forget_removed_explorations(cases[0].campaign, names, only, results, spared=SEARCH_STATE)
        announce_exploration(cases[0].campaign, names, results)
        runs_servers = cases[0].cluster_kind.runs_servers
        code, client_bugs = check_servers(cases, results, interrupt, fields) if runs_servers else (0, {})
        if code:
            return code
        directory = make_results_directory(results, cases[0].campaign, "explore")
        with locked(directory):
            with locked(directory.parent, _RESERVATION_SECONDS):  # until the first `explore.json` reserves the seeds
                starts, notes = find_starts(cases, results) if seed is None else ([], [])
                exploration = Exploration(
                    cases, budget, jobs=parallel_jobs, first_seed=seed, starts=starts, executor=workers
                )
                _save_unfinished(exploration, directory, datetime.now(UTC))
            for case in exploration.cases:
                case.client_bug = client_bugs.get(case.spec.system.name)
            return explore_campaign(exploration, campaign, notes, results, directory, interrupt, fields)


def _save_unfinished(exploration: Exploration, directory: Path, started: datetime) -> None:
    write(directory, {**as_json(exploration, exploration.cases[0].spec.campaign, started), "interrupted": True})


def _default_keys(system: str) -> dict[str, Any]:
    """Return the campaign keys that describe the faults that a system is expected to tolerate."""
    if source_of(system).is_python_class:
        return promised_keys(system)
    return {"faults": {"default faults": list(make_system(system).case_defaults.explored_faults or ())}}


def print_planned(cases: Sequence[RunSpec], seed: int | None, fields: JsonFields) -> None:
    """Print the first run of each case, for `--dry-run`."""
    planned = [generate_run(case, case.seed if seed is None else seed) for case in cases]
    fields["planned"] = [spec.model_dump(mode="json") for spec in planned]
    for case, spec in zip(cases, planned, strict=True):
        click.echo(f"--- # {case.case}")
        click.echo(spec.as_yaml(), nl=False)


def load_simulated_cases(campaign: Path) -> list[RunSpec]:
    """Load the cases of a campaign for a simulated cluster. Of cases that differ only in their seed, only the first is
    kept.

    If a case omits a key such as `faults`, it defaults to what the case's protocol promises to tolerate. Raises
    `BadInput` if the campaign is invalid.
    """
    overrides = Overrides(cluster="simulated", defaults=_default_keys)
    cases: list[RunSpec] = []
    seen: list[RunSpec] = []
    for case in load_campaign(campaign, overrides):
        seedless = case.model_copy(update={"seed": 0, "case": without_seed(case.case)})
        if seedless not in seen:
            seen.append(seedless)
            cases.append(case.model_copy(update={"case": seedless.case}))
    return cases


def explore_campaign(
    exploration: Exploration,
    source: Path,
    notes: Sequence[str],
    results: Path,
    directory: Path,
    interrupt: threading.Event,
    fields: JsonFields,
) -> int:
    """Explore the cases of the campaign file `source`, printing and saving each new finding. Return the exit code.

    `notes` say where the cases start, and `directory` is the exploration's own directory in `results`.
    """
    started = datetime.now(UTC)
    campaign = exploration.cases[0].spec.campaign
    out = console()
    _print_plan(out, exploration, notes)

    def on_found(case: CaseResult, seed: int, new: list[DistinctFinding]) -> None:
        save_run(case, seed, new, results, interrupt)
        _print_findings(out, new)

    save = at_most_every(SAVE_SECONDS, lambda: _save_unfinished(exploration, directory, started))

    def on_progress() -> None:
        display.update()
        save()

    failure: RunFailed | None = None
    with LiveDisplay(out, lambda: live_view(exploration), lambda: format_progress(exploration)) as display:
        try:
            exploration.run(interrupt, on_found, on_progress)
        except RunFailed as error:  # save the summary before raising the error
            failure = error
        finally:
            content = as_json(exploration, campaign, started)
            fields.update(content, directory=str(directory), resume_notes=list(notes))
    print_summary(out, exploration, write(directory, content))
    outcome = exploration.outcome(failure.exit_code if failure else 0)
    summary = summarize_exploration(exploration, source, notes, failure)
    code = publish_exploration(summary, outcome, directory, campaign, fields)
    if failure is not None:
        raise failure
    return code


def _print_plan(out: Console, exploration: Exploration, notes: Sequence[str]) -> None:
    budget = exploration.budget
    cases = exploration.cases
    limits = [f"{budget.runs:,} runs of each"] if budget.runs is not None else []
    limits += [f"{budget.minutes:g} min"] if budget.minutes is not None else []
    size = f"{counted(len(cases), 'case')}, {' or '.join(limits)}, {counted(exploration.jobs, 'process', 'processes')}"
    out.print(f"[bold]explore {escape(cases[0].spec.campaign)}[/]  {size}")
    programs = [case.spec for case in cases if case.spec.cluster_kind.runs_programs]
    servers = [describe_server_search(case.spec) for case in cases if isinstance(case.spec, ExploredServers)]
    for note in (*dict.fromkeys(map(describe_program_search, programs)), *servers, *notes):
        print_plain(out, f"  {note}")
    if is_python_slow():
        out.print(f"[yellow]{_SLOW_PYTHON}[/]", soft_wrap=True)


def is_python_slow() -> bool:
    """Return whether this Python was built without optimizations.

    Debian's Python in /usr is optimized, although its build arguments do not show that.
    """
    arguments = sysconfig.get_config_var("CONFIG_ARGS")
    return arguments is not None and "--enable-optimizations" not in arguments and sys.base_prefix != "/usr"


def live_view(exploration: Exploration) -> RenderableType:
    """Render the live status of an exploration: its runs, findings and coverage so far."""
    lines = [Text(format_progress(exploration), style="bold")]
    for kind, runs in exploration.runs_by_kind.items():
        lines.append(Text(f"  {describe_kind(*kind)}  ({counted(runs, 'run')})", style="red", no_wrap=True))
    for line in describe_coverage(_total(exploration.cases)):
        lines.append(Text(f"  {line}", style="dim", no_wrap=True, overflow="ellipsis"))
    return Padding(Group(*lines), (0, 0, 0, 2))


def format_progress(exploration: Exploration) -> str:
    """Format the progress of an exploration: `812 runs, 14.2 runs/s, 131 simulated seconds per second, 1 distinct
    finding`.
    """
    seconds = max(exploration.seconds, 0.001)
    rate = f"{exploration.total_runs / seconds:.1f} runs/s"
    if exploration.cases[0].spec.cluster_kind.runs_servers:
        rate = f"{exploration.total_runs / seconds * 60:.1f} runs/min"
    return (
        f"{counted(exploration.total_runs, 'run')}, {rate}, "
        f"{exploration.virtual_seconds / seconds:.0f} simulated seconds per second, "
        f"{counted(len(exploration.runs_by_kind), 'distinct finding')}"
    )


def _total(cases: Sequence[CaseResult]) -> Coverage:
    coverage = Coverage()
    for case in cases:
        coverage.add(case.coverage)
    return coverage


def describe_coverage(coverage: Coverage) -> list[str]:
    """Summarize what the runs exercised in a few lines, such as `hit leader: kill 3, pause 1` and `messages sent 9,120`."""
    lines = []
    if roles := [f"{role}: {_format_counts(faults)}" for role, faults in coverage.rows("roles").items()]:
        lines.append("hit " + "; ".join(roles))
    messages = coverage.rows("messages").values()
    deliveries = {label: sum(row.get(name, 0) for row in messages) for name, label in _LABELS_BY_DELIVERY.items()}
    if deliveries["sent"]:
        lines.append("messages " + _format_counts(deliveries))
    operations = coverage.rows("operations").values()
    outcomes = {outcome: sum(row.get(outcome, 0) for row in operations) for outcome in _OUTCOMES}
    lines.append("operations " + _format_counts(outcomes))
    events = coverage.rows("events")
    if counts := {label: events[name]["count"] for name, label in _LABELS_BY_EVENT.items() if name in events}:
        lines.append("in all runs: " + _format_counts(counts))
    sizes = {name: row["runs"] for name, row in coverage.rows("sizes").items()}
    lines.append("runs with " + _format_counts(sizes))
    return lines


def _format_counts(counts: dict[str, int]) -> str:
    return ", ".join(f"{name} {number:,}" for name, number in counts.items())


def _print_findings(out: Console, findings: Sequence[DistinctFinding]) -> None:
    """Print the new findings of one run, and the commands that repeat and shrink it."""
    for finding in findings:
        lines = split_finding(*finding.kind, finding.sentence)
        print_finding(out, f"[red]{escape(lines.qualified_label)}[/], seed {finding.seed}", lines, "  ")
        if finding.problem:
            out.print(f"    [yellow]{escape(finding.problem)}[/]")
    if (directory := findings[0].directory) is not None:
        print_plain(out, f"    report: {Path(directory) / 'report.html'}")
        if divergence := findings[0].divergence:
            out.print(f"    [yellow]not replayable[/]: {escape(divergence)}", soft_wrap=True)
            return
        print_plain(out, f"    repeat: {replay_command(directory)}", f"    shrink: {shrink_command(directory)}")


def print_summary(out: Console, exploration: Exploration, saved: Path) -> None:
    """Print the verdict of each case, followed by counts of the faults, operations and messages in all runs."""
    out.print()
    if exploration.interrupted:
        out.print("[yellow]Interrupted[/]: unfinished runs are not counted.")
    _print_verdicts(out, exploration.cases)
    print_plain(out, *exploration.outcome().describe_set_aside(), *describe_regression_seeds(exploration.cases))
    coverage = _total(exploration.cases)
    faults = {fault: dict(row) for fault, row in coverage.rows("faults").items()}
    roles = coverage.rows("roles")
    for role, hits in roles.items():
        for fault, number in hits.items():
            faults[fault][f"hit {role}"] = number
    _print_counts(out, "fault", faults, ["injected", "verified", *(f"hit {role}" for role in roles)])
    _print_counts(out, "operation", coverage.rows("operations"), _OUTCOMES)
    messages = coverage.rows("messages")
    busiest = sorted(messages, key=lambda name: -messages[name].get("sent", 0))[:_MAX_MESSAGE_TYPES]
    rows = {
        name: {_LABELS_BY_DELIVERY[delivery]: count for delivery, count in messages[name].items()} for name in busiest
    }
    if not exploration.cases[0].spec.cluster_kind.runs_servers:  # the messages of servers are only TCP segments
        _print_counts(out, "message", rows, list(_LABELS_BY_DELIVERY.values()))
    out.print()
    took = f"in {exploration.seconds:.0f} s on {counted(exploration.jobs, 'process', 'processes')}"
    lines = [*describe_coverage(coverage)[-2:], f"{format_progress(exploration)}, {took}"]
    protocol_cases = [case for case in exploration.cases if case.spec.cluster_kind.simulates_protocol]
    remarks = [*map(describe_unrandomized_options, dict.fromkeys(case.spec.system.name for case in protocol_cases))]
    for case in protocol_cases:
        seeds = range(case.first_seed, min(case.next_seed, case.first_seed + _MAX_RESAMPLED_RUNS))
        remarks.append(describe_contradictions(case.spec, seeds))
    for line in (*lines, *filter(None, remarks)):
        out.print(line, markup=False, soft_wrap=not out.is_terminal)
    print_plain(out, f"Full statistics: {saved}")
    print_consistency(out, exploration.consistency_tables())
    print_plain(out, *describe_acceptance(exploration.cases))


def _print_verdicts(out: Console, cases: Sequence[CaseResult]) -> None:
    table = _table(*map(str.lower, CASE_COLUMNS))
    for case in cases:
        name, _, *figures = map(escape, case_cells(case))
        table.add_row(name, tally_cell(case.tally), *figures)
    out.print(table)


def _print_counts(out: Console, title: str, rows: dict[str, dict[str, int]], columns: Sequence[str]) -> None:
    if not rows:
        return
    table = _table(title, *columns)
    for name, row in rows.items():
        table.add_row(escape(name), *(f"{row.get(column, 0):,}" for column in columns))
    out.print()
    out.print(table)


def _table(first: str, *others: str) -> Table:
    table = plain_table(first)
    for column in others:
        table.add_column(
            column, justify="left" if column in ("verdict", "reason") else "right", no_wrap=column == "verdict"
        )
    return table
