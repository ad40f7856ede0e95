"""Decides which run on real replicas comes next: the first run of the first row of `Scheduler._table` that applies.

`playbook.yaml` orders the fault patterns and the runs at crash points. A search begins with those of these runs that are
possible (see `Plan._opening`):

1. a partition, a crash, a power loss and a pause (a single replica begins with the pause, and ends with reset connections);
2. one run at crash points;
3. the long outage: `the leader is isolated for long`, or for a single replica `a follower is down for long`;
4. for each other kind of fault, its first pattern: `the leader is replaced` if the client can change the members,
   `clean stops and crashes`, and then a clock jump and a slow disk if the system survives them;
5. repeated failovers: the first pattern again, with five injections, if a follower took over within three seconds;
6. in a cluster, the `single_outages`, and the runs of `catch_up.py`.

The tests of values follow that opening. They are not counted as runs, and `--dry-run` omits them. While crash points are
promising, they get every second run of a single replica, and every third run of a cluster. Later they get every tenth.

Further clusters begin with the repeated failovers and the crash points, unless the budget is small. These runs find many bugs,
but would keep a single cluster from the other kinds of fault for too long.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import chain
from typing import NamedTuple

from rashomon.flows.search_runs import RaceSearch
from rashomon.harness.explore.real.confirmations import Confirmations
from rashomon.harness.explore.real.pattern_search import PatternSearch
from rashomon.harness.explore.real.plan import Plan
from rashomon.harness.explore.real.point_search import PointSearch
from rashomon.harness.explore.real.rechecks import Rechecks
from rashomon.harness.explore.real.repeats import Repeats
from rashomon.harness.explore.real.state import Purpose, SearchState
from rashomon.harness.explore.real.steps import StepSearch
from rashomon.harness.explore.real.trials import TargetedSearch, Trial
from rashomon.harness.explore.real.trigger_search import TriggerSearch

_SHARE_FOR_REPETITIONS = 0.2
"""The last part of the budget, in which the repetitions of findings precede the remaining fault patterns."""


def is_ending(used: float, limit: float | None) -> bool:
    """Return whether only the last part of a limit on the runs or the time is left."""
    return limit is not None and limit - used <= _SHARE_FOR_REPETITIONS * limit


class ScheduleRow(NamedTuple):
    """A source of runs in the scheduler's table."""

    trials: Callable[[], Iterable[Trial]]
    when: bool = True
    every: int = 1
    """The share: at most one of so many consecutive runs has this purpose.

    If a run with a share needs the machine for itself, it is skipped while other clusters are running.
    """


class Scheduler:
    """The sources of runs, and the choice among them."""

    def __init__(self, plans: list[Plan], state: SearchState, regressions: Sequence[Trial]) -> None:
        self.plans = plans
        self.subjects = [plan.subject for plan in plans]
        self.state = state
        self.confirmations = Confirmations(state)
        self.rechecks = Rechecks(state)
        self.repeats = Repeats(self.subjects, state, regressions)
        self.races = RaceSearch(self.subjects, state)
        self.steps = StepSearch(plans, state)
        self.points = PointSearch(plans, state)
        self.patterns = PatternSearch(plans, state)
        self.triggers = TriggerSearch(plans, state, self.points)

    def _table(
        self, started: Collection[Purpose], running: Collection[Trial], is_budget_ending: bool, fits_opening: bool
    ) -> list[ScheduleRow]:
        patterns, points, repeats, triggers = self.patterns, self.points, self.repeats, self.triggers
        knows_workloads = all(trial.purpose != "first try" for trial in running)
        is_further_cluster = bool(running) and fits_opening
        is_single_replica = all(subject.replicas == [1] for subject in self.subjects)
        return [
            # What is owed from earlier runs and invocations, and the finite searches of an application.
            ScheduleRow(lambda: self.confirmations.pending),
            ScheduleRow(self.rechecks.trials),
            ScheduleRow(lambda: repeats.regressions),
            ScheduleRow(self.targeted_trials),
            # The opening, which fills the consistency report.
            ScheduleRow(patterns.repeated_failovers, when=is_further_cluster),
            ScheduleRow(points.promising_trials, when=is_further_cluster, every=5),
            ScheduleRow(patterns.openings_unless_long_outage_is_next),
            ScheduleRow(points.promising_trials, when="points" not in started),
            ScheduleRow(patterns.openings),  # the long outage, after which the row before the points continues
            # The first pass. The rate of a finding must be known, because it decides how many repeats confirm a fix.
            ScheduleRow(points.promising_trials, when=is_single_replica, every=2),
            ScheduleRow(repeats.trials, when=is_budget_ending),
            ScheduleRow(patterns.first_tries),
            ScheduleRow(patterns.value_tests, when=knows_workloads),
            ScheduleRow(repeats.of_worst_finding, every=4),
            ScheduleRow(patterns.of_untried_patterns, when=knows_workloads and is_budget_ending),
            ScheduleRow(points.promising_trials, every=3),
            ScheduleRow(triggers.trials, when="points" not in started and "moment" not in started),
            ScheduleRow(patterns.first_pass, when=knows_workloads),
            # The rest of the time.
            ScheduleRow(repeats.trials, when=knows_workloads),
            ScheduleRow(patterns.with_ballast),
            ScheduleRow(repeats.of_worst_finding, when=knows_workloads),
            ScheduleRow(repeats.reductions, every=1 if is_budget_ending else 2),
            ScheduleRow(points.trials, every=10),
            ScheduleRow(triggers.trials, when=knows_workloads, every=2),
            ScheduleRow(patterns.trials, when=knows_workloads),
            # If no pattern can run, the search ends when these sources are used up.
            ScheduleRow(points.promising_trials),
            ScheduleRow(triggers.trials, when=knows_workloads),
            ScheduleRow(repeats.reductions, when=knows_workloads),
        ]

    def next_trial(
        self, running: Collection[Trial] = (), *, is_budget_ending: bool = False, fits_opening: bool = False
    ) -> Trial | None:
        """Return the next run, or None if no source has one.

        `running` are the runs that are not recorded yet. `fits_opening` says whether the budget has room for the opening.
        """
        started = [*(run.purpose for run in self.state.runs), *(trial.purpose for trial in running)]
        busy = {trial.series for trial in running}
        for row in self._table(started, running, is_budget_ending, fits_opening):
            latest = started[::-1][: row.every - 1]
            for trial in row.trials() if row.when else ():
                if trial.purpose in latest:
                    break
                would_stop_others = running and row.every > 1 and not trial.may_share_machine
                if trial.series not in busy and not would_stop_others:
                    return self._with_known_causes(trial)
        return None

    def _with_known_causes(self, trial: Trial) -> Trial:
        if trial in self.confirmations.pending:
            return trial
        absent = (name for finding in self.repeats.findings_of(trial) for name in finding.absent_without_faults)
        return replace(trial, absent_without_faults=tuple(absent))

    def targeted_trials(self) -> Iterator[Trial]:
        """Yield the remaining runs of flows and steps, and those that isolate the step or the point of a finding."""
        return chain(self.races.trials(), self.repeats.isolations(), self.steps.trials())

    def source_of(self, trial: Trial) -> TargetedSearch | None:
        """Return the source that counts a run, or None for a `confirmation`."""
        sources = (self.rechecks, self.repeats, self.races, self.steps, self.points, self.patterns, self.triggers)
        return next((source for source in sources if trial.purpose in source.purposes), None)
