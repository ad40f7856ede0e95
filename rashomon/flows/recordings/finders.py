"""Chooses the trials of recorded requests.

A recording has many flows, so each pauses twice: after its best schedules, and after those that the verdict `valid` needs.
"""

from __future__ import annotations

from collections.abc import Iterator

from rashomon.flows.checkers.harmless import unqualified
from rashomon.flows.fault_selection import FaultCandidate, RequestProfile, StepRank, rank_messages
from rashomon.flows.half_done import HalfDoneFinder
from rashomon.flows.quiet_period import FixedQuietPeriod
from rashomon.flows.races import RaceFinder
from rashomon.harness.history.flow_trials import Schedule


class PairFinder(RaceFinder):
    """Searches one pair at one checkpoint. It tries no unlikely holds, of which a large application has hundreds."""

    def _search(self) -> Iterator[None]:
        examiner = self._examiner
        has_work = not all(isinstance(period, FixedQuietPeriod) for period in examiner.runner.quiet_by_action.values())
        if has_work:  # the replay has warmed the application up, but the runner has to learn the workers
            examiner.warm_up()
        if len(examiner.single_orders) > 1 or not has_work:
            self._untested = list(self._model.plan.pairs)
        examiner.learn([(), *examiner.single_orders], times=1)
        yield from self._try_likely_holds()
        if not any(len(trial.schedule.requests) > 1 for trial in self._model.concurrent_trials):
            for schedule in [*self._possible[:1], *self._at_once] or self._unlikely[:1]:
                examiner.try_schedule(schedule)
        self._unlikely.clear()
        self.has_required_trials = True
        yield from self._pause()
        if not examiner.confirms_finding():
            yield from self._try_possible_schedules()

    def _try_queued_holds(self) -> Iterator[None]:
        if self._likely and not self._untested:
            *earlier, commit = self._first_transaction()
            is_blocked = self._examiner.try_schedule(commit).result.overlap == "blocked"
            if is_blocked and earlier:  # the other request can only run before the first write takes its lock
                self._examiner.try_schedule(earlier[0])
            yield from self._pause()
        yield from super()._try_queued_holds()

    def _first_transaction(self) -> list[Schedule]:
        """Return the likely holds of the first transaction that changes a compared row, ending with that at its commit.

        Until this commit, the other request reads stale data.
        """
        for order in dict.fromkeys(schedule.requests for schedule in self._likely):
            serial = self._model.serial[order][0]
            changed = {unqualified(table) for seen in serial.result.state.values() for table in seen.body}
            messages = serial.messages_of(0)
            has_effect = False
            holds = []
            for message, rank in zip(messages, rank_messages(messages), strict=True):
                has_effect |= message.writes and not changed.isdisjoint(map(unqualified, message.tables))
                schedule = Schedule("hold", order, message.point)
                if schedule in self._likely:
                    holds.append(schedule)
                if rank is StepRank.COMMIT:
                    if has_effect and schedule in holds:
                        return holds
                    holds.clear()
        return self._likely[:1]

    def _try_at_once(self, schedule: Schedule) -> None:
        self._examiner.try_at_once(schedule, seconds=0.0)

    def _give_up(self, undecided: str) -> str:
        return ""  # the search reports all unfinished pairs together


class CommitFinder(HalfDoneFinder):
    """Interrupts one request at its commits. Its first turn ends before a slow restart, or with its first lasting damage."""

    _has_paused = False

    def _allowed_candidates(self, profile: RequestProfile) -> Iterator[FaultCandidate]:
        return (candidate for candidate in super()._allowed_candidates(profile) if candidate.rank is StepRank.COMMIT)

    def _order_first_pass(self, passes: list[list[Schedule]]) -> list[Schedule]:
        return sorted(super()._order_first_pass(passes), key=lambda schedule: self._untried[schedule].needs_restart)

    def _before_step(self, schedule: Schedule, ends_first_pass: bool) -> Iterator[None]:
        self.has_required_trials |= ends_first_pass
        has_lasting_damage = bool(self._examiner.runner.unrecovered)
        if has_lasting_damage:  # the next fault may wait for recovery until the time is up
            self._examiner.confirms_finding()
        is_slow = has_lasting_damage or self._untried[schedule].needs_restart
        ends_best = self._steps_done and is_slow and not self._has_paused
        if ends_first_pass or ends_best:
            self._has_paused = True
            yield from self._pause()

    def _give_up(self, undecided: str) -> str:
        return super()._give_up(undecided) if undecided else ""
