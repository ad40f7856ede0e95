"""Decides which run on real replicas comes next. `Scheduler._table` has all priorities and shares."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import chain
from typing import NamedTuple

from rashomon.harness.explore.real.pattern_search import PatternSearch
from rashomon.harness.explore.real.plan import Plan
from rashomon.harness.explore.real.point_search import PointSearch
from rashomon.harness.explore.real.races import RaceSearch
from rashomon.harness.explore.real.rechecks import Rechecks
from rashomon.harness.explore.real.repeats import Repeats
from rashomon.harness.explore.real.state import SearchState
from rashomon.harness.explore.real.steps import StepSearch
from rashomon.harness.explore.real.trials import TargetedSearch, Trial
from rashomon.harness.explore.real.trigger_search import TriggerSearch

RUNS_BEFORE_TRIGGER = 4


class Row(NamedTuple):
    """A source of runs in the scheduler's table."""

    trials: Callable[[], Iterable[Trial]]
    when: bool = True


class Scheduler:
    """The sources of runs, and the choice among them."""

    def __init__(self, plans: list[Plan], state: SearchState, regressions: Sequence[Trial]) -> None:
        self.plans = plans
        self.subjects = [plan.subject for plan in plans]
        self.state = state
        self.confirmations: list[Trial] = []
        """The runs that have to be repeated alone or with the full wait, even if the budget is used up."""
        self.rechecks = Rechecks(state)
        self.repeats = Repeats(self.subjects, state, regressions)
        self.races = RaceSearch(self.subjects, state)
        self.steps = StepSearch(plans, state)
        self.points = PointSearch(plans, state)
        self.patterns = PatternSearch(plans, state)
        self.triggers = TriggerSearch(plans, state, self.points)

    def _table(self, running: Collection[Trial], is_budget_ending: bool) -> list[Row]:
        purposes: list[str] = [run.purpose for run in self.state.runs if run.purpose != "regression"]
        purposes += [trial.purpose for trial in running]
        searches = [purpose for purpose in purposes if purpose in ("shape", "moment")]
        is_open = not self.patterns.openings()
        is_trigger_due = len(searches) >= RUNS_BEFORE_TRIGGER and {"moment", "points"}.isdisjoint(purposes)
        return [
            Row(lambda: self.confirmations),
            Row(self.rechecks.trials),
            Row(lambda: self.repeats.regressions),
            Row(self.targeted_trials),
            Row(self.patterns.short_openings),
            Row(self.repeats.trials, when=is_budget_ending and is_open),
            Row(self.patterns.first_tries),
            Row(self.points.trials, when=self.points.is_head_start_over or is_open),
            Row(self.patterns.openings),
            Row(self.patterns.value_tests),
            Row(self.triggers.trials, when=is_trigger_due and bool(self.patterns.first_pass())),
            Row(self.patterns.first_pass),
            Row(self.repeats.trials),
            Row(self.repeats.reductions, when=purposes[-1:] != ["reduction"]),
            Row(self.triggers.trials, when=searches[-1:] == ["shape"]),
            Row(self.patterns.trials),
            Row(self.triggers.trials),
            Row(self.repeats.reductions),
            Row(lambda: filter(None, [self.points.due_trial(has_spare_time=True)])),
        ]

    def next_trial(self, running: Collection[Trial] = (), *, is_budget_ending: bool = False) -> Trial | None:
        """Return the next run, or None if no source has one. `running` are the runs that are not recorded yet."""
        busy = {trial.series for trial in running}
        for row in self._table(running, is_budget_ending):
            for trial in row.trials() if row.when else ():
                if trial.series not in busy:
                    return self._with_known_causes(trial)
        return None

    def _with_known_causes(self, trial: Trial) -> Trial:
        absent = (name for finding in self.repeats.findings_of(trial) for name in finding.absent_without_faults)
        return replace(trial, absent_without_faults=tuple(absent))

    def targeted_trials(self) -> Iterator[Trial]:
        """Yield the remaining runs of flows and steps, and those that isolate the step or the point of a finding."""
        return chain(self.races.trials(), self.repeats.isolations(), self.steps.trials())

    def source_of(self, trial: Trial) -> TargetedSearch | None:
        """Return the source that counts a run, or None for a `confirmation`."""
        sources = (self.rechecks, self.repeats, self.races, self.steps, self.points, self.patterns, self.triggers)
        return next((source for source in sources if trial.purpose in source.purposes), None)
