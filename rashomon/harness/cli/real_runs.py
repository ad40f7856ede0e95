"""Executes the runs that a search in real systems chooses, one at a time or several at once."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextlib import contextmanager
from contextvars import copy_context
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from rich.console import Console
from rich.markup import escape
from rich.text import Text

from rashomon.harness.checkers.result import CheckResult
from rashomon.harness.checkers.run.liveness import CRASHED, NO_PROGRESS
from rashomon.harness.cli.case import RunProgress
from rashomon.harness.cli.output.real_findings import FindingPrinter, describe_trial
from rashomon.harness.cli.output.real_progress import (
    describe_failures,
    describe_new_plan,
    print_acceptance,
    print_early_violation,
    print_estimate,
    print_outcome,
)
from rashomon.harness.cli.output.terminal import LiveDisplay, print_indented
from rashomon.harness.clusters.power import why_no_tracing
from rashomon.harness.engine.phases import Phases
from rashomon.harness.errors import RashomonError
from rashomon.harness.explore.exploration import ExplorationBudget
from rashomon.harness.explore.real.estimate import measured_overhead
from rashomon.harness.explore.real.findings import known_damage
from rashomon.harness.explore.real.loaded_files import (
    OBSERVED_SECONDS,
    directory_to_observe,
    observe_files,
    select_loaded_files,
)
from rashomon.harness.explore.real.outcomes import discount_own_load, outcome_of
from rashomon.harness.explore.real.pattern_search import with_verdict
from rashomon.harness.explore.real.resume import save_state
from rashomon.harness.explore.real.search import Search
from rashomon.harness.explore.real.subject import load_entry
from rashomon.harness.explore.real.trials import RunOutcome, Trial
from rashomon.harness.explore.real.trigger_events import TriggerEventCounter
from rashomon.harness.flows.phases import FlowPhases
from rashomon.harness.runs.directories import make_results_directory, make_run_directory
from rashomon.harness.runs.real import MakePhases
from rashomon.harness.runs.run import run

_MAX_CONSECUTIVE_FAILURES = 3
_TOO_MANY_CLIENTS = "to be repeated with fewer clients"
_SIGNAL_SECONDS = 0.25  # the maximum delay before Ctrl-C is noticed
_SHARE_FOR_REPETITIONS = 0.2
"""The last part of the budget, in which the repetitions of findings precede the remaining fault patterns."""
_OVERTIME_SHARE = 0.3
"""The share of the later runs' time that a recording may take. The rest is kept, above all for its faults."""
_SHARE_FOR_RECORDED_TRIALS = 0.96
"""A recording often needs all the time. The rest is for checking its many trials, so that the verdict is not late."""


class _WatchedProgress(RunProgress):
    """The progress of a run whose first violation is printed at once. It is a `ViolationDisplay`."""

    def __init__(
        self, out: Console, seconds: float, interrupt: threading.Event, show: Callable[[CheckResult], None]
    ) -> None:
        super().__init__(out, seconds, interrupt)
        self._show = show

    def violation(self, result: CheckResult) -> None:
        self._show(result)


@dataclass
class SearchRunner:
    """Executes the runs of one invocation, and saves and prints their outcomes."""

    out: Console
    search: Search
    budget: ExplorationBudget
    directory: Path
    printer: FindingPrinter
    results: Path
    interrupt: threading.Event
    client_bugs: Mapping[str, str]
    jobs: int

    def __post_init__(self) -> None:
        self._began = time.monotonic()
        self._seconds_before = self.search.state.seconds
        self._new_runs = 0
        self._failures = 0
        self._has_printed_finding = False
        self._interrupted: list[Trial] = []
        self._observed = set(self.search.state.loaded_files)
        self._output_lock = threading.Lock()
        self._cancel_checks = threading.Event()

    def run(self) -> int:
        """Execute runs until the budget is used up. Return the number of failed runs in a row if they fail the search,
        or 0.

        However short the time is, one run is executed, so that earlier invocations never decide the verdict alone.
        A run that is in progress at the time limit is allowed to finish. The runs of flows share the time, and end with it.
        """
        state = self.search.state
        save_state(self.directory, state, self.search.subjects)
        while trial := self._next_trial([]):
            if self.jobs > 1 and trial.may_share_machine:
                self._run_together(trial)
            elif trial.purpose == "values":
                self._learn_values(trial)
            else:
                self._print_title(trial)
                self._record(trial, self._execute(trial, is_alone=True))
        self.search.patterns.give_back([*self._interrupted, *self.search.confirmations])
        save_state(self.directory, state, self.search.subjects)
        if self._failures >= _MAX_CONSECUTIVE_FAILURES or (0 < self._failures == self._new_runs < len(state.runs)):
            self.out.print(
                f"[bold red]{describe_failures(self._failures)}[/]: fix that first. If the system is a single server, use "
                "a campaign with `replicas: 1`."
            )
            return self._failures
        return 0

    @property
    def _seconds_left(self) -> float:
        if self.budget.minutes is None:
            return math.inf
        subjects = (plan.subject for plan in self.search.plans)
        has_recording = any(subject.is_recording(options) for subject in subjects for options in subject.flow_options)
        share = _SHARE_FOR_RECORDED_TRIALS if has_recording else 1.0
        return self._began + share * self.budget.minutes * 60 - time.monotonic()

    def _next_trial(self, running: Sequence[Trial]) -> Trial | None:
        if self._failures >= _MAX_CONSECUTIVE_FAILURES or self.interrupt.is_set() or len(running) >= self.jobs:
            return None
        started = self._new_runs + len(running)
        is_used_up = (started and self._seconds_left <= 0) or started >= (self.budget.runs or math.inf)
        if is_used_up and not self.search.confirmations:
            return None
        return self.search.next_trial(running, is_budget_ending=self._is_budget_ending(started))

    def _is_budget_ending(self, started: int) -> bool:
        runs, minutes = self.budget.runs, self.budget.minutes
        has_few_runs = runs is not None and runs - started <= _SHARE_FOR_REPETITIONS * runs
        return has_few_runs or (minutes is not None and self._seconds_left <= _SHARE_FOR_REPETITIONS * minutes * 60)

    def _run_together(self, first: Trial) -> None:
        """Keep `jobs` clusters running, until the search asks for a run that needs the machine for itself."""
        running: dict[Future[RunOutcome], Trial] = {}

        def view() -> Text:
            lines = [f"  running: {describe_trial(self.search, trial)}" for trial in list(running.values())]
            return Text("\n".join(lines), style="dim", no_wrap=True, overflow="ellipsis")

        with LiveDisplay(self.out, view), ThreadPoolExecutor(self.jobs) as pool, self._cancelling_checks():
            trial: Trial | None = first
            while True:
                if trial is not None and trial.may_share_machine:
                    running[pool.submit(copy_context().run, self._execute, trial, False)] = trial
                elif running:
                    self._record_finished(running)
                else:
                    return
                trial = self._next_trial([*running.values()])

    @contextmanager
    def _cancelling_checks(self) -> Iterator[None]:
        """Pass a second Ctrl-C on to the runs in other threads."""
        try:
            yield
        except KeyboardInterrupt:
            self._cancel_checks.set()
            raise

    def _record_finished(self, running: dict[Future[RunOutcome], Trial]) -> None:
        """Wait until a run ends, and record it."""
        while not (finished := wait(running, _SIGNAL_SECONDS, FIRST_COMPLETED).done):
            pass
        for future in finished:
            trial = running.pop(future)
            with self._output_lock:
                self._print_title(trial)
                self._record(trial, discount_own_load(future.result()))

    def _learn_values(self, trial: Trial) -> None:
        self.out.print(f"[bold]values[/]  which kinds a healthy cluster accepts ({escape(trial.words)})")
        outcome = self._execute(trial, is_alone=True)
        if not self.interrupt.is_set():
            self.search.record(trial, outcome)
            save_state(self.directory, self.search.state, self.search.subjects)
            print_acceptance(self.out, outcome)
            if CRASHED in outcome.anomalies:  # unlike a stall, it cannot be due to the short recovery time
                crashed = with_verdict(trial)
                self._print_title(crashed)
                self._record(crashed, replace(outcome, anomalies=[CRASHED]))

    def _print_title(self, trial: Trial) -> None:
        if self._has_printed_finding:
            self.out.print()
        number = len(self.search.state.runs) + 1
        print_indented(self.out, f"[bold]run {number}[/]  {escape(describe_trial(self.search, trial))}", "  ")

    def _execute(self, trial: Trial, is_alone: bool) -> RunOutcome:
        self._observe_files(trial, is_alone)
        (case,) = load_entry(
            {**self.search.campaign_of(trial), "absent_without_faults": list(trial.absent_without_faults)}
        )
        if trial.purpose == "values":  # not among the runs with a verdict
            directory = make_results_directory(self.directory, "values", trial.words)
        else:
            directory = make_run_directory(self.results, case)
        trigger_events = TriggerEventCounter()
        observe = trigger_events.observe if trial.purpose == "shape" or case.replicas == 1 else None
        phases: MakePhases = Phases
        seconds = case.duration_seconds
        if trial.purpose == "flow":
            observe = None
            flows = sum(other.purpose == "flow" and other.settled is None for other in self.search.targeted_trials())
            runs_left = (self.budget.runs or math.inf) - self._new_runs
            share_seconds = self._seconds_left / max(1, min(flows, runs_left))
            overtime = 0.0
            if self.budget.minutes and self.search.plans[trial.subject].subject.is_recording(case.workload.options):
                overtime = _OVERTIME_SHARE * max(0.0, self._seconds_left - share_seconds)
            deadline = time.monotonic() + share_seconds
            phases = partial(
                FlowPhases,
                deadline=deadline,
                settled=trial.settled or (),
                progress_by_pair=trial.progress_by_pair,
                overtime_seconds=overtime,
            )
            seconds = min(seconds, share_seconds + overtime)
        client_bug = self.client_bugs.get(case.system.name)
        announced = threading.Event()
        try:
            with self._progress(trial, seconds, is_alone, announced) as progress:
                result = run(
                    case,
                    directory,
                    progress,
                    self.interrupt,
                    observe=observe,
                    make_phases=phases,
                    client_bug=client_bug,
                    cancel_checks=self._cancel_checks,
                    known_damage=known_damage(self.search.state, trial),
                )
        except RashomonError as error:
            if announced.is_set():  # a failed run would be set aside, and the search could still pass
                return RunOutcome("unknown", f"the run failed after its violation: {error}", str(directory))
            return RunOutcome("failed", str(error), str(directory))
        outcome = outcome_of(trial, case, result, list(self.printer.early.sentence_by_key))
        if list(outcome.anomalies) == [NO_PROGRESS] and self.search.with_fewer_clients(trial, outcome):
            outcome = replace(outcome, verdict="unknown", reason=f"{_TOO_MANY_CLIENTS}: {outcome.reason}", anomalies=())
        return replace(outcome, trigger_events=trigger_events.counts, was_announced=is_alone and announced.is_set())

    def _observe_files(self, trial: Trial, is_alone: bool) -> None:
        """Find out which files a system loads, before its first run. If that fails, the next invocation tries again."""
        plan = self.search.plans[trial.subject]
        with self._output_lock:
            if trial.subject in self._observed or (here := directory_to_observe(plan.subject)) is None:
                return
            self._observed.add(trial.subject)
            if problem := why_no_tracing():
                print_indented(
                    self.out, f"  [dim]A change of the programs may go unnoticed: {escape(problem)}[/]", "  "
                )
                return
        began = time.monotonic()
        with RunProgress(self._progress_console(is_alone), OBSERVED_SECONDS, self.interrupt) as progress:
            used = observe_files(plan, trial.choice, progress, self.interrupt)
        if used is not None:
            self.search.state.loaded_files[trial.subject] = select_loaded_files(used, here, self.results)
        if is_alone:  # like the check of the client, it does not count toward the budget
            self._began += time.monotonic() - began

    def _progress_console(self, is_alone: bool) -> Console:
        return self.out if is_alone else Console(quiet=True, force_terminal=False)

    def _progress(self, trial: Trial, seconds: float, is_alone: bool, announced: threading.Event) -> RunProgress:
        if trial.purpose == "flow" or trial.examines_finding:
            return RunProgress(
                self.out, seconds, self.interrupt, announce=partial(self.printer.announce, trial.subject)
            )

        def show(result: CheckResult) -> None:
            announced.set()
            with self._output_lock:
                if not is_alone:
                    print_indented(self.out, f"[bold]running[/]  {escape(describe_trial(self.search, trial))}", "  ")
                known = {name for finding in self.search.state.findings for name in finding.anomalies}
                print_early_violation(self.out, result, known)

        return _WatchedProgress(self._progress_console(is_alone), seconds, self.interrupt, show)

    def _record(self, trial: Trial, outcome: RunOutcome) -> None:
        if self.interrupt.is_set() and outcome.verdict != "violation":
            self.out.print("[yellow]Interrupted[/]: the next invocation will repeat this run.")
            self._interrupted.append(trial)
            return
        search = self.search
        self._failures = self._failures + 1 if outcome.verdict == "failed" else 0
        self._new_runs += 1
        was_measured = measured_overhead(search.state, trial.subject) is not None
        plan = search.plans[trial.subject]
        max_clients = plan.learned.max_clients
        anomalies_before = [list(finding.anomalies) for finding in search.state.findings]
        search.record(trial, outcome)
        search.state.seconds = round(self._seconds_before + time.monotonic() - self._began, 3)
        save_state(self.directory, search.state, self.search.subjects)
        print_outcome(self.out, search.state, trial, outcome, anomalies_before)
        if (fewer := plan.learned.max_clients) != max_clients:
            self.out.print(f"    The load was too high, so later runs have at most {fewer} clients.")
        if trial.purpose == "flow":
            self.printer.finish_flow(trial, outcome)
        self._has_printed_finding = bool(outcome.flow_findings)
        if search.plans[trial.subject].pattern_names != plan.pattern_names:
            print_indented(self.out, f"  {escape(describe_new_plan(search.plans[trial.subject]))}", "    ")
        if not was_measured and measured_overhead(search.state, trial.subject) is not None:
            runs_left = self.budget.runs and self.budget.runs - self._new_runs
            minutes_left = self.budget.minutes and self._seconds_left / 60
            print_estimate(self.out, search, ExplorationBudget(runs_left, minutes_left), "at this speed", self.jobs)
