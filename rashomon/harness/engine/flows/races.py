"""Chooses the trials that search a flow for races. `hold_selection.py` says which holds are likely or possible.

1. Each action runs alone, to learn its messages, its effect, and which fields are noise.
2. The likely holds are tried: for each action against its own background work, and then for each pair in both orders.
   If a pair has a write that cannot be held, as with SQLite, its requests are also sent at once.
3. The possible holds are tried.
4. The unlikely holds are tried, unless the flow has a finding.

A saved finding sets the options `pair` and `hold`. Only that pair is then tested, and a finding at that hold ends the search.
"""

from __future__ import annotations

from rashomon.harness.checkers.flows.evidence import READING_METHODS
from rashomon.harness.checkers.flows.serial import Order, orders_of
from rashomon.harness.engine.flows.examiner import FlowExaminer
from rashomon.harness.engine.flows.hold_selection import Chance, holds_against_request, holds_against_workers
from rashomon.harness.engine.flows.messages import IN_LOOP, common_messages, middle_rounds
from rashomon.harness.engine.flows.steps import StepFailed
from rashomon.harness.engine.flows.trials import OutOfTime
from rashomon.harness.history.flow_trials import FlowEnd, Schedule, TrialMessage
from rashomon.harness.text import list_first
from rashomon.harness.workloads.flows import FlowsOptions

_MAX_LISTED = 5
_NO_TIME = "the time was up, and the requests share no data there"


class RaceFinder:
    """Searches one flow in a case without faults."""

    def __init__(self, examiner: FlowExaminer, options: FlowsOptions) -> None:
        self._examiner = examiner
        self._model = examiner.model
        self._options = options
        plan = self._model.plan
        single_actions = [] if options.pair else [(action,) for action in plan.actions]
        # An item stays in its list until it has been tried, so that the lists show what a deadline has cut off.
        self._untested = [*single_actions, *plan.pairs]
        self._possible: list[Schedule] = []
        self._unlikely: list[Schedule] = []
        self._left_out: dict[str, list[str]] = {}

    def run(self) -> FlowEnd:
        problem = ""
        try:
            self._search()
        except StepFailed as error:
            problem = str(error)
        except OutOfTime:
            if pairs := self._unfinished_pairs():
                names = list_first(pairs, _MAX_LISTED)
                problem = f"the time was up before {names} had been tested: allow more time, or list fewer `pairs`"
            elif self._unlikely:
                self._left_out[_NO_TIME] = [schedule.hold_name for schedule in self._unlikely]
        return FlowEnd(self._model.plan.flow, problem, self._left_out)

    def _search(self) -> None:
        examiner = self._examiner
        examiner.learn_actions()
        while self._untested:
            self._try_likely_holds(examiner.requests_for(self._untested[0]))
            del self._untested[0]
        examiner.run(Schedule("serial", ()))  # a field that has changed slowly meanwhile is no effect of an action
        while self._possible:
            examiner.try_schedules([self._possible[0]])
            del self._possible[0]
        while not examiner.confirms_finding() and self._unlikely:
            examiner.try_schedules([self._unlikely[0]])
            del self._unlikely[0]

    def _unfinished_pairs(self) -> list[str]:
        remaining = [*self._untested, *(schedule.actions for schedule in self._possible)]
        pairs = [pair for pair in self._model.plan.pairs if any(set(actions) <= set(pair) for actions in remaining)]
        return [" with ".join(pair) for pair in pairs]

    def _try_likely_holds(self, requests: Order) -> None:
        """Try the likely holds of a pair, or of an action alone, and note the other holds for later."""
        examiner = self._examiner
        orders = orders_of(requests)
        examiner.learn(orders)
        chance_by_hold = self._holds(requests)
        if requests[0].action != requests[-1].action:
            chance_by_hold |= self._holds(requests[::-1])

        named = [schedule for schedule in chance_by_hold if schedule.hold_name == self._options.hold]
        examiner.try_schedules(named)
        if named and examiner.confirms_finding():
            return

        others = [schedule for schedule in chance_by_hold if schedule not in named]
        self._possible += [schedule for schedule in others if chance_by_hold[schedule] is Chance.POSSIBLE]
        self._unlikely += [schedule for schedule in others if chance_by_hold[schedule] is Chance.UNLIKELY]
        examiner.try_schedules([schedule for schedule in others if chance_by_hold[schedule] is Chance.LIKELY])
        if len(requests) > 1 and (not chance_by_hold or any(map(self._writes_unseen, orders))):
            examiner.try_at_once(requests)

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
