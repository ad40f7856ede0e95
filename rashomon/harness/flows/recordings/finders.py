"""Chooses the trials of recorded requests. A recording has many flows, so each pauses after its most promising trials."""

from __future__ import annotations

from collections.abc import Iterator

from rashomon.harness.flows.fault_selection import FaultCandidate, RequestProfile, StepRank
from rashomon.harness.flows.half_done import HalfDoneFinder
from rashomon.harness.flows.quiet_period import FixedQuietPeriod
from rashomon.harness.flows.races import RaceFinder
from rashomon.harness.history.flow_trials import Schedule


class PairFinder(RaceFinder):
    """Searches one pair at one checkpoint. It tries no unlikely holds, of which a large application has hundreds."""

    def _search(self) -> Iterator[None]:
        examiner = self._examiner
        actions = self._model.plan.actions
        has_work = not all(isinstance(period, FixedQuietPeriod) for period in examiner.runner.quiet_by_action.values())
        if has_work:  # the replay has warmed the application up, but the runner has to learn the workers
            examiner.warm_up()
        if len(actions) > 1 or not has_work:
            self._untested = list(self._model.plan.pairs)
        examiner.learn([(), *(examiner.requests_for([action]) for action in actions)], times=1)
        yield from self._try_likely_holds()
        if not any(trial.is_concurrent and len(trial.schedule.requests) > 1 for trial in self._model.trials):
            for schedule in [*self._possible[:1], *self._at_once] or self._unlikely[:1]:
                examiner.try_schedule(schedule)
        if examiner.confirms_finding():
            return
        self._unlikely.clear()
        self._has_required_trials = True
        yield from self._pause()
        yield from self._try_possible_schedules()

    def _try_at_once(self, schedule: Schedule) -> None:
        self._examiner.try_at_once(schedule, seconds=0.0)

    def _give_up(self, undecided: str) -> str:
        return "" if self._has_required_trials else "the time was up during its trials: allow more time"


class CommitFinder(HalfDoneFinder):
    """Interrupts one request at its commits."""

    def _allowed_candidates(self, profile: RequestProfile) -> Iterator[FaultCandidate]:
        return (candidate for candidate in super()._allowed_candidates(profile) if candidate.rank is StepRank.COMMIT)

    def _end_first_pass(self) -> Iterator[None]:
        self._has_required_trials = True
        yield from self._pause()

    def _give_up(self, undecided: str) -> str:
        return "" if self._has_required_trials and not undecided else super()._give_up(undecided)
