"""Decides which run on real replicas comes next.

`Scheduler._table` has phases, and each phase has rows. The next run is the first run of the first row that applies and has
one. For example, a search of a store with a leader begins like this, if run 4 has a finding:

    run    phase       faults                                  row
    1-4    opening     partition, crash, power loss, pause     patterns.openings_unless_long_outage_is_next
    5      opening     a crash at each crash point             _promising_points
    6      opening     the leader is isolated for long         patterns.openings
    7-12   opening     other kinds, failovers, single outages  patterns.openings_unless_long_outage_is_next
    13     first pass  none, to try the second workload        patterns.first_tries
    14     first pass  run 4 again                             _of_worst_finding, every=4
    15     first pass  a power loss at each crash point        _promising_points, every=3
    16-17  first pass  two further patterns                    patterns.first_pass
    18     first pass  run 4 again                             _of_worst_finding, every=4

With several systems, the one that has had the least time goes through the table first, so that they share the time evenly.

Run 15 does not repeat the finding, because that row gets only every fourth run. `Plan._opening` and `playbook.yaml` order the
runs within a row. `--dry-run` prints the phase of each run, and omits the tests of values, which do not count as runs.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain
from typing import NamedTuple

from rashomon.harness.explore.real.confirmations import Confirmations
from rashomon.harness.explore.real.consistency import may_fill_table
from rashomon.harness.explore.real.flow_search import flow_search_class
from rashomon.harness.explore.real.pattern_search import PatternSearch
from rashomon.harness.explore.real.plan import Plan
from rashomon.harness.explore.real.playbook import POINT_RUNS
from rashomon.harness.explore.real.point_search import PointSearch
from rashomon.harness.explore.real.rechecks import Rechecks
from rashomon.harness.explore.real.repeats import Repeats
from rashomon.harness.explore.real.stages import expected_seconds
from rashomon.harness.explore.real.state import Purpose, SearchState
from rashomon.harness.explore.real.steps import StepSearch
from rashomon.harness.explore.real.subject import Subject
from rashomon.harness.explore.real.time_limit import SHARE_FOR_REPEATS, is_repeat, overhead_seconds
from rashomon.harness.explore.real.trials import Trial
from rashomon.harness.explore.real.trigger_search import TriggerSearch

_SHARE_BEFORE_BALLAST = 1 / 3
_LONG_RUN_SECONDS = 90.0
EARLIER_RESULTS = "earlier results"
"""The phase whose runs do not wait for their system's turn."""


def is_ending(used: float, limit: float | None) -> bool:
    """Return whether only the last part of a limit on the runs or the time is left. Repetitions then precede the patterns."""
    return limit is not None and limit - used <= SHARE_FOR_REPEATS * limit


def is_ballast_due(used_minutes: float, minutes: float | None) -> bool:
    """Return whether ballast must not wait any longer. The current run and the test of values still come before it."""
    return minutes is not None and used_minutes >= _SHARE_BEFORE_BALLAST * minutes


class ScheduleRow(NamedTuple):
    """A source of runs in the scheduler's table."""

    trials: Callable[[], Iterable[Trial]]
    when: bool = True
    every: int = 1
    """The share: at most one of so many consecutive runs has this purpose.

    If a run with a share needs the machine for itself, it is skipped while other clusters are running.
    """

    def next_trial(
        self,
        started: Sequence[Purpose],
        running: Collection[Trial],
        subject: int | None = None,
        fits: Callable[[Trial], bool] = lambda trial: True,
    ) -> Trial | None:
        """Return the row's next run, of the system with the index `subject` if that is given."""
        latest = started[::-1][: self.every - 1]
        busy = {stage.series for trial in running for stage in (trial, *trial.later)}
        for trial in self.trials() if self.when else ():
            if subject not in (None, trial.subject):
                continue
            if trial.purpose in latest:
                break
            would_stop_others = running and self.every > 1 and not trial.may_share_machine
            if trial.series not in busy and not would_stop_others and fits(trial):
                return trial
        return None


class Scheduler:
    """The sources of runs, and the choice among them."""

    def __init__(
        self, subjects: Sequence[Subject], plans: list[Plan], state: SearchState, regressions: Sequence[Trial]
    ) -> None:
        self.plans = plans
        self.subjects = list(subjects)
        self.state = state
        self.confirmations = Confirmations(state)
        self.rechecks = Rechecks(state)
        self.repeats = Repeats(self.subjects, state, regressions)
        has_flows = any(subject.flow_options for subject in self.subjects)
        self.races = flow_search_class(has_flows)(self.subjects, state)
        self.steps = StepSearch(plans, state)
        self.points = PointSearch(plans, state)
        self.patterns = PatternSearch(plans, state)
        self.triggers = TriggerSearch(plans, state, self.points)

    def _table(
        self,
        started: Sequence[Purpose],
        running: Collection[Trial],
        is_budget_ending: bool,
        fits_opening: bool,
        needs_ballast: bool,
    ) -> dict[str, list[ScheduleRow]]:
        """Return the rows of each phase."""
        patterns, points, repeats, triggers = self.patterns, self.points, self.repeats, self.triggers
        knows_workloads = all(trial.purpose != "first try" for trial in running)
        is_further_cluster = bool(running) and fits_opening and bool(patterns.openings())
        is_single_replica = all(subject.replicas == [1] for subject in self.subjects)
        is_turn_of_neglected = "shape" in started and len(started) % 2 == 1
        return {
            EARLIER_RESULTS: [
                ScheduleRow(lambda: self.confirmations.pending),
                ScheduleRow(self.rechecks.trials),
                ScheduleRow(lambda: repeats.regressions),
            ],
            "targeted": [ScheduleRow(self.targeted_trials)],
            "ballast": [ScheduleRow(self._ballast_trials, when=needs_ballast)],
            "opening": [
                # These two find many bugs, but would keep a single cluster from the other kinds of fault for too long.
                ScheduleRow(patterns.repeated_failovers, when=is_further_cluster),
                ScheduleRow(self._promising_points, when=is_further_cluster, every=5),
                # A short search in a system that changes every day would otherwise never get beyond the opening.
                ScheduleRow(patterns.neglected, when=knows_workloads and is_turn_of_neglected),
                ScheduleRow(patterns.openings_unless_long_outage_is_next),
                ScheduleRow(self._promising_points, when="points" not in started),
                ScheduleRow(patterns.openings),
            ],
            "first pass": [
                ScheduleRow(repeats.point_isolations),
                ScheduleRow(self._promising_points, when=is_single_replica, every=2),
                # The rate of a finding must be known, because it decides how many repeats confirm a fix.
                ScheduleRow(repeats.trials, when=is_budget_ending),
                ScheduleRow(patterns.first_tries),
                ScheduleRow(patterns.value_tests, when=knows_workloads),
                ScheduleRow(self._of_worst_finding, every=4),
                ScheduleRow(patterns.of_thin_cells),
                ScheduleRow(patterns.of_untried_patterns, when=knows_workloads and is_budget_ending),
                ScheduleRow(self._promising_points, every=3),
                ScheduleRow(triggers.trials, when="points" not in started and "moment" not in started),
                ScheduleRow(patterns.first_pass, when=knows_workloads),
            ],
            "long search": [
                ScheduleRow(repeats.trials, when=knows_workloads),
                ScheduleRow(patterns.with_ballast),
                ScheduleRow(repeats.of_worst_finding, when=knows_workloads),
                ScheduleRow(repeats.reductions, every=1 if is_budget_ending else 2),
                ScheduleRow(points.trials, every=10),
                ScheduleRow(triggers.trials, when=knows_workloads, every=2),
                ScheduleRow(patterns.trials, when=knows_workloads),
            ],
            "no patterns left": [
                ScheduleRow(self._promising_points),
                ScheduleRow(triggers.trials, when=knows_workloads),
                ScheduleRow(repeats.reductions, when=knows_workloads),
            ],
        }

    def next_trial(
        self,
        running: Collection[Trial] = (),
        *,
        is_budget_ending: bool = False,
        fits_opening: bool = False,
        seconds_left: float = math.inf,
        seconds_for_repeats: float = math.inf,
        needs_ballast: bool = False,
    ) -> Trial | None:
        """Return the next run, or None if no source has one that fits into the time.

        `running` are the runs that are not recorded yet. `fits_opening` says whether the budget has room for the opening.
        """
        fits = partial(self._fits, seconds_left=seconds_left, seconds_for_repeats=seconds_for_repeats)
        for subject in self._by_used_time(running):
            started = [run.purpose for run in self.state.runs if run.subject == subject]
            started += [trial.purpose for trial in running if trial.subject == subject]
            for phase, rows in self._table(started, running, is_budget_ending, fits_opening, needs_ballast).items():
                for row in rows:
                    if trial := row.next_trial(started, running, None if phase == EARLIER_RESULTS else subject, fits):
                        share = seconds_left / len(self.plans) - overhead_seconds(self.state, trial.subject)
                        trial = self.patterns.with_later_patterns(trial, running, share)
                        return replace(self._with_known_causes(trial), phase=phase)
        return None

    def needed_seconds(self, trial: Trial) -> float:
        """Return the time that a run takes if the system never lets its schedule jump ahead. A flow ends with its time."""
        if trial.purpose == "flow":
            return 0.0
        seconds = max(trial.choice.seconds, self._expected_seconds(trial)) + overhead_seconds(self.state, trial.subject)
        if trial.purpose == "confirmation" and trial.confirms is None:  # it waits in full for missing data
            seconds += self.subjects[trial.subject].case(trial.choice).recovery_seconds
        return seconds

    def _expected_seconds(self, trial: Trial) -> float:
        return expected_seconds(trial.choice, self.plans[trial.subject].learned.failover_seconds or 0.0)

    def _fits(self, trial: Trial, seconds_left: float, seconds_for_repeats: float) -> bool:
        """Return whether a run can end in time, and does not take the time of untried patterns."""
        if seconds_left < math.inf and self.needed_seconds(trial) > seconds_left:
            return False
        if not is_repeat(trial):
            return True
        seconds = self._expected_seconds(trial)
        is_long = trial.examines_finding and seconds > max(_LONG_RUN_SECONDS, trial.choice.seconds)
        exceeds_share = self.needed_seconds(trial) > seconds_for_repeats
        return not ((is_long or exceeds_share) and self.patterns.of_untried_patterns())

    def _by_used_time(self, running: Collection[Trial]) -> list[int]:
        """Return the indexes of the systems, beginning with the one whose runs have taken the least time."""

        def used_seconds(subject: int) -> float:
            expected = sum(expected_seconds(trial.choice) for trial in running if trial.subject == subject)
            return self.state.seconds_by_subject.get(subject, 0.0) + expected

        return sorted(range(len(self.plans)), key=used_seconds)

    def _ballast_trials(self) -> Iterator[Trial]:
        """Yield the run with ballast, or the test of values that it waits for. Both have a system's first workload."""
        for trial in self.patterns.value_tests():
            if trial.choice.workload == self.subjects[trial.subject].first_workload:
                yield trial
        yield from self.patterns.with_ballast()

    def _promising_points(self) -> Iterator[Trial]:
        """Yield the runs at crash points. They leave the first pass to the others if they are slow because of their ballast,
        or have begun to show a known finding again.
        """
        with_findings = {finding.subject for finding in self.state.findings if finding.points and finding.runs > 1}
        for trial in self.points.promising_trials():
            is_slow = trial.choice.ballast_mib and POINT_RUNS[trial.words].has_ballast
            if not ((is_slow or trial.subject in with_findings) and self.patterns.first_pass()):
                yield trial

    def _of_worst_finding(self) -> Iterator[Trial]:
        """Yield the next run of the worst finding. It is not reduced while a planned run may fill a cell of the table."""
        for trial in self.repeats.of_worst_finding():
            if trial.purpose != "reduction" or not may_fill_table(self.state, self.patterns.first_pass()):
                yield trial

    def _with_known_causes(self, trial: Trial) -> Trial:
        if trial in self.confirmations.pending:
            return trial
        absent = (name for finding in self.repeats.findings_of(trial) for name in finding.absent_without_faults)
        return replace(trial, absent_without_faults=tuple(absent))

    def targeted_trials(self) -> Iterator[Trial]:
        """Yield the remaining runs of flows and steps, and those that isolate the step of a finding."""
        isolations = (trial for trial in self.repeats.step_isolations() if not self._can_wait(trial))
        return chain(self.races.trials(), isolations, self.steps.trials())

    def _can_wait(self, isolation: Trial) -> bool:
        """Return whether the opening may go first, because only the first stage is suspected. It had a fresh cluster."""
        finding = self.state.distinct_findings().get(isolation.number)
        return finding is not None and finding.reduction.suspected_stages == [0] and bool(self.patterns.openings())
