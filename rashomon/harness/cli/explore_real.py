"""`rashomon explore` for external systems: executes the runs that the search chooses, and prints outcomes and findings."""

from __future__ import annotations

import shlex
import threading
import time
from collections import Counter
from pathlib import Path

import click
import yaml
from rich.console import Console
from rich.markup import escape

from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.campaign.requirements import check_requirements
from rashomon.harness.checkers.finding_text import first_line
from rashomon.harness.cli.case import RunProgress
from rashomon.harness.cli.check_client import check_new_clients
from rashomon.harness.cli.options import interruptible, select_cases
from rashomon.harness.cli.terminal import VERDICT_STYLE, console, counted, print_indented
from rashomon.harness.errors import (
    EXIT_AS_EXPECTED,
    EXIT_INTERRUPTED,
    EXIT_RUN_FAILED,
    EXIT_UNKNOWN,
    EXIT_VIOLATION,
    BadInput,
    RashomonError,
)
from rashomon.harness.explore.exploration import ExplorationBudget
from rashomon.harness.explore.real.saved import STATE, campaign_path, find_state, fingerprint, save_state
from rashomon.harness.explore.real.search import RealFinding, RunOutcome, Search, SearchState, Trial
from rashomon.harness.explore.real.subject import Subject, load_entry, subjects_of
from rashomon.harness.explore.real.trigger_events import TriggerEventCounter
from rashomon.harness.files import locked
from rashomon.harness.runs.directories import make_results_directory, make_run_directory
from rashomon.harness.runs.run import NoProgress, run
from rashomon.harness.sources import source_of

MINUTES = 10.0
_PLANNED_RUNS = 8  # the number of runs that --dry-run prints by default
_MAX_CONSECUTIVE_FAILURES = 3


def explore_real(
    campaign: Path,
    only: str | None,
    budget: ExplorationBudget,
    seed: int | None,
    results: Path,
    *,
    print_json: bool,
    dry_run: bool,
) -> int:
    """Explore external systems, and return the exit code. `campaign` is a campaign file or a system description."""
    out = console(quiet=print_json or dry_run)
    subjects = _subjects(out, campaign, only)
    first = subjects[0].cases[0]
    state = SearchState(fingerprint=fingerprint(subjects), seed=first.seed if seed is None else seed)
    if dry_run:
        search = Search(subjects, state)
        for number in range(budget.runs or _PLANNED_RUNS):
            entry = search.shape(number).entry
            text = yaml.safe_dump(entry, explicit_start=number > 0, sort_keys=False, default_flow_style=None, width=120)
            click.echo(text, nl=False)
        return EXIT_AS_EXPECTED
    check_requirements([case for subject in subjects for case in subject.cases])
    earlier = find_state(results, first.campaign, state.fingerprint) if seed is None else None
    with interruptible() as interrupt:
        code, failed_clients = check_new_clients(out, [subject.cases[0] for subject in subjects], results, interrupt)
        if code:
            return code
        directory, state = earlier or (make_results_directory(results, first.campaign, "explore"), state)
        state.expectations = [Expectation.from_spec(subject.cases[0]) for subject in subjects]
        search = Search(subjects, state)
        _print_plan(out, search, budget)
        with locked(directory):
            has_failed = _explore(out, search, budget, directory, results, interrupt)
    _print_summary(out, search, directory, campaign)
    if failed_clients:
        names = escape(", ".join(failed_clients))
        out.print(f"[yellow]Check the client[/] of {names} first: it failed `rashomon check-client`.")
    if print_json:
        click.echo(state.model_dump_json(indent=2))
    return EXIT_RUN_FAILED if has_failed else _exit_code(search, interrupt.is_set(), bool(failed_clients))


def _subjects(out: Console, campaign: Path, only: str | None) -> list[Subject]:
    subjects = subjects_of(campaign)
    if subjects and only is not None:
        chosen = select_cases([case for subject in subjects for case in subject.cases], only)
        subjects = subjects_of(campaign, chosen.__contains__)
    external = [subject for subject in subjects if not source_of(subject.cases[0].system.name).is_python_class]
    if not external:
        raise BadInput(
            f"{campaign}: no case tests an external system without a scenario; put simulated systems into a separate campaign"
        )
    if others := dict.fromkeys(subject.name for subject in subjects if subject not in external):
        out.print(f"Skipped: {', '.join(others)}. Simulated systems need a separate campaign.", markup=False)
    return external


def _explore(
    out: Console, search: Search, budget: ExplorationBudget, directory: Path, results: Path, interrupt: threading.Event
) -> bool:
    """Execute runs until the budget is used up. Return whether the search was abandoned because runs kept failing.

    A run that is in progress at the time limit is allowed to finish.
    """
    state, began = search.state, time.monotonic()
    runs_before, seconds_before, failures = len(state.runs), state.seconds, 0
    save_state(directory, state)
    while failures < _MAX_CONSECUTIVE_FAILURES and not interrupt.is_set():
        is_time_up = budget.minutes is not None and time.monotonic() - began >= budget.minutes * 60
        if is_time_up or len(state.runs) - runs_before == budget.runs or (trial := search.next_trial()) is None:
            break
        print_indented(out, f"[bold]run {len(state.runs) + 1}[/]  {escape(_describe(trial))}", "  ")
        outcome = _run(out, trial, results, interrupt)
        if interrupt.is_set() and (outcome.verdict != "violation" or trial.purpose == "first try"):
            out.print("[yellow]Interrupted[/]: the next invocation will repeat this run.")
            break
        failures = failures + 1 if outcome.verdict == "failed" else 0
        finding = search.record(trial, outcome)
        state.seconds = round(seconds_before + time.monotonic() - began, 3)
        save_state(directory, state)
        _print_outcome(out, state, trial, outcome, finding)
    if failures >= _MAX_CONSECUTIVE_FAILURES:
        out.print(
            f"[bold red]{failures} runs in a row have failed[/]: fix that first. If the system is a single server, use a "
            "campaign with `replicas: 1`."
        )
    return failures >= _MAX_CONSECUTIVE_FAILURES


def _run(out: Console, trial: Trial, results: Path, interrupt: threading.Event) -> RunOutcome:
    (case,) = load_entry(trial.entry)
    directory, trigger_events = make_run_directory(results, case), TriggerEventCounter()
    observe = trigger_events.observe if trial.purpose == "shape" or case.replicas == 1 else None
    try:
        with RunProgress(out, case.duration_seconds, interrupt) as progress:
            result = run(case, directory, progress if out.is_terminal else NoProgress(), interrupt, observe=observe)
    except RashomonError as error:
        return RunOutcome("failed", str(error), str(directory))
    return RunOutcome(result.verdict, result.reason, str(directory), result.anomalies, trigger_events.counts)


def _describe(trial: Trial) -> str:
    (case,) = load_entry(trial.entry)
    size = f"{counted(case.replicas, 'replica')}, {counted(case.clients.concurrency, 'client')}"
    size = f"({size}, {case.duration_seconds:g} s)"
    if trial.purpose == "repetition":
        return f"finding {trial.number + 1} again, with seed {case.seed} {size}"
    if trial.purpose == "reduction":
        return f"finding {trial.number + 1} reduced: {trial.words} {size}"
    return f"{case.case} {size}"


def _print_plan(out: Console, search: Search, budget: ExplorationBudget) -> None:
    state = search.state
    limits = [counted(budget.runs, "run")] if budget.runs is not None else []
    limits += [f"{budget.minutes:g} min"] if budget.minutes is not None else []
    name = search.plans[0].subject.cases[0].campaign
    out.print(f"[bold]explore {escape(name)}[/]  real replicas, {' or '.join(limits)}, seed {state.seed}")
    if state.runs:
        out.print(f"  resuming after {counted(len(state.runs), 'run')}; use --seed to start a new search")
    for plan in search.plans:
        subject = plan.subject
        within = ", limited to the campaign's faults" if "faults" in subject.entry else ""
        faults = f"{counted(len(plan.shapes), 'fault pattern')}{within}"
        out.print(f"  {subject.name}: {', '.join(subject.workloads)}; {faults}", markup=False)
        for reason in dict.fromkeys(plan.reason_by_skipped_shape.values()):
            shapes = ", ".join(shape for shape, why in plan.reason_by_skipped_shape.items() if why == reason)
            print_indented(out, f"  [dim]skipped: {escape(shapes)} ({escape(reason)})[/]", "    ")


def _print_outcome(
    out: Console, state: SearchState, trial: Trial, outcome: RunOutcome, finding: RealFinding | None
) -> None:
    verdict = f"[{VERDICT_STYLE.get(outcome.verdict, 'bold red')}]{outcome.verdict}[/]"
    if trial.purpose in ("repetition", "reduction") and outcome.verdict == "violation":
        out.print(f"  {verdict}: {escape(', '.join(outcome.anomalies))}")
    else:
        print_indented(out, f"  {verdict}: {escape(first_line(outcome.reason))}", "    ")
    if trial.purpose == "first try" and outcome.verdict in ("violation", "unknown"):
        out.print(
            f"    {trial.words} is skipped, because the client's methods may not do what this workload expects. To use it "
            f"anyway, name it in a campaign: `workloads: {trial.words}`",
            markup=False,
        )
    if trial.purpose in ("shape", "moment") and outcome.verdict == "violation":
        new = f"[bold red]finding {len(state.findings)}[/]: {escape(', '.join(outcome.anomalies))}"
        out.print(f"    {new if finding else 'same as an earlier finding'}")
    if outcome.verdict != "valid" and trial.purpose not in ("repetition", "reduction"):
        out.print(f"    run: {outcome.folder}", markup=False, soft_wrap=True)


def _print_summary(out: Console, search: Search, directory: Path, campaign: Path) -> None:
    state = search.state
    for number, finding in enumerate(state.findings):
        best = finding.best
        out.print(f"\n[bold red]finding {number + 1}[/]: {escape(', '.join(finding.anomalies))}")
        print_indented(out, f"  {escape(finding.sentence)}", "    ")
        print_indented(out, f"  in {escape(_describe(Trial('shape', finding.subject, best.entry)))}", "    ")
        parts = [f"reproduced in {len(best.showed)} of {counted(best.tried, 'run')}"]
        parts += [f"reduced: {', '.join(finding.changes)}"] if finding.changes else []
        parts += [] if finding.is_reduced else ["the next invocation will continue to reduce it"]
        out.print(f"  {'; '.join(parts)}", markup=False)
        out.print(f"  report: {Path(finding.folder) / 'report.html'}", markup=False, soft_wrap=True)
        command = shlex.join(["rashomon", "run", str(campaign_path(directory, number))])
        if any(source_of(name).is_python_class for name in load_entry(best.entry)[0].external_code_names()):
            # The user's classes are in the directory of the original campaign.
            command = f"PYTHONPATH={shlex.quote(str(campaign.parent))} {command}"
        out.print(f"  repeat: {command}", markup=False, soft_wrap=True)
    verdicts = Counter(run.verdict for run in state.runs)
    found = counted(len(state.findings), "distinct finding") if state.findings else "No finding"
    counts = ", ".join(f"{count} {verdict}" for verdict, count in verdicts.most_common())
    out.print(
        f"\n{found} in {counted(len(state.runs), 'run')} and {state.seconds / 60:.1f} min{': ' * bool(counts)}{counts}."
    )
    for number, plan in enumerate(search.plans):
        if mismatch := Expectation.from_spec(plan.subject.cases[0]).mismatch(search.anomalies(number)):
            out.print(f"[bold red]Unexpected result[/] for {escape(plan.subject.name)}: {escape(mismatch)}.")
    for number in _undecided(search):
        out.print(
            f"[yellow]Too few runs of {escape(search.plans[number].subject.name)} were valid[/] to support a conclusion."
        )
    tried = sum(event.tried > 0 for event in state.moments)
    kinds = counted(len(state.moments), "kind")
    out.print(f"The search found {kinds} of log lines and file changes, and used {tried} of them to trigger faults.")
    out.print(f"The next invocation resumes from {directory / STATE}", markup=False, soft_wrap=True)


def _undecided(search: Search) -> list[int]:
    """Return the indexes of the systems for which the search is inconclusive."""
    return [number for number in range(len(search.plans)) if search.state.is_undecided(number)]


def _exit_code(search: Search, is_interrupted: bool, has_failed_client: bool) -> int:
    expectations = dict(enumerate(Expectation.from_spec(plan.subject.cases[0]) for plan in search.plans))
    expected = {number for number, expectation in expectations.items() if expectation.verdict == "violation"}
    found = {finding.subject for finding in search.state.findings}
    if found - expected or any(expectations[number].unexpected(search.anomalies(number)) for number in found):
        return EXIT_VIOLATION
    if is_interrupted:
        return EXIT_INTERRUPTED
    if _undecided(search) or (has_failed_client and not found):
        return EXIT_UNKNOWN
    met = {number for number in found if expectations[number].is_met("violation", search.anomalies(number))}
    return EXIT_VIOLATION if expected - met else EXIT_AS_EXPECTED
