"""Chooses the trials that search a flow for races. `hold_selection.py` says which holds are likely or possible.

1. Each action runs alone, to learn its messages, its effect, and which fields are noise.
2. The likely holds are tried: for each action against its own background work, and then for each pair in both orders.
3. The requests of each pair are sent at once. No hold reaches a race in memory, in SQLite, or between two workers.
4. The possible holds are tried, and the likely ones that lie within a lock.
5. The unlikely holds are tried, unless the flow has a finding.

A saved finding sets the options `pair` and `hold`. Only that pair is then tested, and a finding at that hold ends the search.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

from rashomon.checking.history.flow_trials import READING_METHODS, Schedule, TrialMessage
from rashomon.common.text import list_first
from rashomon.flows.checkers.serial import Order, orders_of
from rashomon.flows.examiner import FlowExaminer
from rashomon.flows.finder import FlowFinder
from rashomon.flows.hold_selection import Chance, holds_against_request, holds_against_workers
from rashomon.flows.messages import IN_LOOP, common_messages, middle_rounds
from rashomon.flows.workload import FlowsOptions
from rashomon.harness.clusters.executables.statements import TRANSACTION_ENDS

_MAX_LISTED = 5
_AT_ONCE_SECONDS = 5.0
"""The time for sending a pair at once, if its writes can also be held."""
_NO_TIME = "the time was up, and the requests share no data there"


class RaceFinder(FlowFinder):
    """Searches one flow in a case without faults."""

    def __init__(self, examiner: FlowExaminer, options: FlowsOptions, settled: Collection[Schedule] = ()) -> None:
        super().__init__(examiner, options, settled)
        plan = self._model.plan
        single_actions = [] if options.pair else [(action,) for action in plan.actions]
        # An item stays in its list until it has been tried, so that the lists show what a deadline has cut off.
        self._untested = [*single_actions, *plan.pairs]
        self._likely: list[Schedule] = []
        self._at_once = [Schedule("at once", examiner.requests_for(pair)) for pair in plan.pairs if len(pair) > 1]
        self._possible: list[Schedule] = []
        self._unlikely: list[Schedule] = []

    def _search(self) -> Iterator[None]:
        examiner = self._examiner
        examiner.learn_actions()
        yield from self._try_likely_holds()
        if self._untested:
            return
        yield from self._try_possible_schedules()
        examiner.revisit_actions()
        self.has_required_trials = True
        while not examiner.confirms_finding() and self._unlikely:
            yield from self._try_first(self._unlikely)

    def _try_likely_holds(self) -> Iterator[None]:
        """Empty the list of untested pairs, unless the hold that the options name shows a finding."""
        examiner = self._examiner
        while self._untested:
            yield
            named = self._plan_holds(examiner.requests_for(self._untested[0]))
            for schedule in named:
                self._take_step(schedule, examiner.try_schedule)
            if named and examiner.confirms_finding():
                return
            del self._untested[0]
            yield from self._try_queued_holds()
            examiner.confirm(may_postpone=True)
        examiner.confirm()

    def _try_queued_holds(self) -> Iterator[None]:
        while self._likely:
            schedule = self._likely[0]
            if self._model.trials_with(schedule):
                del self._likely[0]
            else:
                yield from self._try_first(self._likely)
            self._postpone_locked_holds(schedule)

    def _try_possible_schedules(self) -> Iterator[None]:
        for schedules in (self._at_once, self._possible):
            while schedules:
                yield from self._try_first(schedules)
                self._examiner.confirm(may_postpone=True)

    def _try_first(self, schedules: list[Schedule]) -> Iterator[None]:
        self._take_step(schedules[0], self._examiner.try_schedule if schedules[0].hold else self._try_at_once)
        del schedules[0]
        yield

    def _postpone_locked_holds(self, tried: Schedule) -> None:
        """If a hold has blocked the other request, skip to the commit. The holds in between would block it too."""
        trials = self._model.trials_with(tried)
        if (
            not trials
            or trials[-1].result.overlap != "blocked"
            or tried.hold is None
            or tried.hold.text in TRANSACTION_ENDS
        ):
            return
        for index, schedule in enumerate(self._likely):
            if schedule.requests == tried.requests and schedule.hold and schedule.hold.text in TRANSACTION_ENDS:
                self._possible += self._likely[:index]
                del self._likely[:index]
                return

    def _try_at_once(self, schedule: Schedule) -> None:
        if any(map(self._writes_unseen, orders_of(schedule.requests))):
            self._examiner.try_at_once(schedule)
        else:
            self._examiner.try_at_once(schedule, _AT_ONCE_SECONDS)

    def _steps_left(self) -> int:
        """Count the planned schedules, and estimate the holds of the other pairs from the messages of their actions."""
        steps = sum(map(len, (self._likely, self._at_once, self._possible, self._unlikely)))
        for actions in self._untested:
            for action in set(actions):
                messages = self._usual_messages(self._examiner.requests_for([action]))
                points = {message.point for message in messages}
                if len(actions) == 1:
                    points = {hold.point for hold in holds_against_workers(messages, has_late_work=True)}
                steps += len(points - middle_rounds(messages))
        return steps

    def _give_up(self, undecided: str) -> str:
        if not self.has_required_trials:
            names = list_first(self._unfinished_pairs(), _MAX_LISTED) or "the observers"
            return f"the time was up before {names} had been tested: allow more time, or list fewer `pairs`"
        if self._unlikely:
            self._left_out[_NO_TIME] = [schedule.hold_name for schedule in self._unlikely]
        return ""

    def _unfinished_pairs(self) -> list[str]:
        schedules = [*self._likely, *self._at_once, *self._possible]
        remaining = [*self._untested, *(schedule.actions for schedule in schedules)]
        pairs = [pair for pair in self._model.plan.pairs if any(set(actions) <= set(pair) for actions in remaining)]
        pairs.sort(key=lambda pair: pair not in self._untested)
        return [" with ".join(pair) for pair in pairs]

    def _plan_holds(self, requests: Order) -> list[Schedule]:
        """Queue the holds of a pair, or of an action alone. Those that the option `hold` names are returned instead."""
        self._examiner.learn(orders_of(requests))
        chance_by_hold = self._holds(requests)
        if requests[0].action != requests[-1].action:
            chance_by_hold |= self._holds(requests[::-1])
        named = [schedule for schedule in chance_by_hold if schedule.hold_name == self._options.hold]
        queues = {Chance.LIKELY: self._likely, Chance.POSSIBLE: self._possible, Chance.UNLIKELY: self._unlikely}
        for schedule, chance in chance_by_hold.items():
            if schedule not in named:
                queues[chance].append(schedule)
        return named

    def _holds(self, order: Order) -> dict[Schedule, Chance]:
        """Return the schedules that hold the first request of an order, and record those that are left out."""
        messages = self._usual_messages(order)
        if len(order) > 1:
            holds = holds_against_request(messages, self._competing_messages(order))
        else:
            quiet_period = self._examiner.runner.quiet_by_action[order[0].action]
            holds = holds_against_workers(messages, quiet_period.has_work)
        in_loop = middle_rounds(messages)
        for message in messages:
            if message.point in in_loop:
                self._left_out.setdefault(IN_LOOP, []).append(Schedule("hold", order, message.point).hold_name)
        return {Schedule("hold", order, hold.point): hold.chance for hold in holds if hold.point not in in_loop}

    def _usual_messages(self, order: Order) -> list[TrialMessage]:
        """Return the messages that the first request of an order always sends before its response."""
        return common_messages(trial.messages_of(0) for trial in self._model.serial[order])

    def _competing_messages(self, order: Order) -> set[TrialMessage]:
        """Return the messages that the second request of an order has sent in either serial order."""
        when_first = {message for trial in self._model.serial[order[::-1]] for message in trial.messages_of(0)}
        when_second = {message for trial in self._model.serial[order] for message in trial.messages_of(1)}
        return when_first | when_second

    def _writes_unseen(self, order: Order) -> bool:
        """Return whether the first request of an order should change data, but sends no message that does."""
        is_read = self._model.plan.methods[order[0].action] in READING_METHODS
        return not is_read and not any(message.writes for message in self._usual_messages(order))
