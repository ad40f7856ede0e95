"""Chooses the trials that search a flow for races.

    each action alone       learn its messages, its effect, and which fields are noise
    for each pair           both serial orders -- the likely holds -- repeat what looks wrong
    then                    the possible holds
    if nothing was found    all other holds

A hold can possibly show a race if the other request touches the same data as the messages before and after the hold. It is
likely to do so before a write or a commit, because everything that the request has read until then can become stale.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Literal

from rashomon.harness.checkers.flows.causes import find_causes
from rashomon.harness.checkers.flows.evidence import READING_METHODS
from rashomon.harness.checkers.flows.serial import REPETITIONS, Order, orders_of
from rashomon.harness.engine.flows.steps import StepFailed
from rashomon.harness.engine.flows.trials import OutOfTime, TrialRunner
from rashomon.harness.history.flow_trials import FlowEnd, FlowTrial, PlannedRequest, Schedule, TrialMessage
from rashomon.harness.text import list_first
from rashomon.harness.workloads.flows import FlowsOptions

_TRIES_AT_ONCE = 40
_TRIES_TO_REPEAT = 3
_MAX_SCHEDULES_OF_CAUSE = 3
_MAX_LISTED = 5
MAX_OCCURRENCES = 4
"""A statement in a loop is held in its first rounds and in the last one."""
_PATIENCE_SECONDS = 0.4
IN_LOOP, _NO_TIME = "the statement is in a loop", "the time was up, and the requests share no data there"

_Chance = Literal["likely", "possible", "unlikely"]


class RaceFinder:
    """Runs the trials of one flow."""

    def __init__(self, runner: TrialRunner, replicas: Sequence[str], options: FlowsOptions) -> None:
        self._runner = runner
        self._model = runner.model
        self._replicas = replicas[0], replicas[1 % len(replicas)]
        self._options = options
        self._possible: list[Schedule] = []
        self._unlikely: list[Schedule] = []
        self._examined: set[Schedule] = set()
        self._left_out: dict[str, list[str]] = {}

    def run(self) -> FlowEnd:
        plan, problem = self._model.plan, ""
        alone = [(action,) for action in plan.actions if not self._options.pair]
        untested = [*alone, *plan.pairs]
        try:
            for action in plan.actions:
                self._try(Schedule("warm-up", self._requests([action])))
            self._learn([(), *(self._requests([action]) for action in plan.actions)])
            while untested:
                self._test(self._requests(untested[0]))
                del untested[0]
            self._try(Schedule("serial", ()))  # a field that has changed slowly meanwhile is no effect of an action
            while self._possible:
                self._try_holds([self._possible[0]])
                del self._possible[0]
            while not self._has_finding() and self._unlikely:
                self._try_holds([self._unlikely[0]])
                del self._unlikely[0]
        except StepFailed as error:
            problem = str(error)
        except OutOfTime:
            remaining = [*untested, *(schedule.actions for schedule in self._possible)]
            if pairs := [" with ".join(pair) for pair in plan.pairs if any({*rest} <= {*pair} for rest in remaining)]:
                names = list_first(pairs, _MAX_LISTED)
                problem = f"the time was up before {names} had been tested: allow more time, or list fewer `pairs`"
            elif self._unlikely:
                self._left_out[_NO_TIME] = [schedule.hold_name for schedule in self._unlikely]
        return FlowEnd(plan.flow, problem, self._left_out)

    def _requests(self, actions: Sequence[str]) -> Order:
        return tuple(map(PlannedRequest, actions, self._replicas))

    def _try(self, schedule: Schedule, patience_seconds: float = 0.0) -> FlowTrial:
        return self._runner.run(schedule, patience_seconds)

    def _learn(self, orders: Sequence[Order], times: int = REPETITIONS) -> None:
        """Run each serial order until it has run this many times.

        The repetitions follow different trials, so that a field that depends on the previous trial turns out to be noise.
        """
        for done in range(times):
            for order in orders[::-1] if done % 2 else orders:
                if len(self._model.serial.get(order, ())) <= done:
                    self._try(Schedule("serial", order))

    def _test(self, requests: Order) -> None:
        """Try the likely holds of a pair, or of an action alone, and note the other holds for later."""
        self._learn(orders := orders_of(requests))
        is_symmetric = len({request.action for request in requests}) == 1
        chance_by_hold = dict(hold for order in orders[: 1 if is_symmetric else 2] for hold in self._holds(order))
        named = [schedule for schedule in chance_by_hold if schedule.hold_name == self._options.hold]
        self._try_holds(named)
        if named and self._has_finding():
            return
        others = [schedule for schedule in chance_by_hold if schedule not in named]
        self._possible += [schedule for schedule in others if chance_by_hold[schedule] == "possible"]
        self._unlikely += [schedule for schedule in others if chance_by_hold[schedule] == "unlikely"]
        self._try_holds([schedule for schedule in others if chance_by_hold[schedule] == "likely"])
        if len(requests) > 1 and (not chance_by_hold or any(map(self._writes_unseen, orders))):
            for _ in range(_TRIES_AT_ONCE):
                if self._is_wrong(self._try(Schedule("at once", requests))):
                    break
            self._confirm()

    def _holds(self, order: Order) -> Iterator[tuple[Schedule, _Chance]]:
        """Yield each schedule that holds the first request of an order, and its chance to show a race."""
        messages = self._usual_messages(order)
        competing = {message for trial in self._model.serial[order[::-1]] for message in trial.messages_of(0)}
        competing |= {message for trial in self._model.serial[order] for message in trial.messages_of(1)}
        has_workers = self._runner.quiet_by_action[order[0].action].has_work
        has_workers = has_workers or len({(message.point.source, message.point.target) for message in messages}) > 1
        totals = Counter((message.point.target, message.point.text) for message in messages)
        has_written = has_conflicted = has_uncommitted = has_unpublished = False
        for message in messages:
            point, conflicts = message.point, message.conflicts_with(competing)
            schedule = Schedule("hold", order, point)
            if point.text and MAX_OCCURRENCES < point.occurrence < totals[point.target, point.text]:
                self._left_out.setdefault(IN_LOOP, []).append(schedule.hold_name)
            elif len(order) > 1:
                is_possible = (has_conflicted and conflicts) or (has_uncommitted and not message.tables)
                yield schedule, _chance(is_possible, message.writes or not message.tables)
            elif has_written:
                is_commit = has_unpublished and not message.tables
                yield schedule, _chance(has_workers and (is_commit or message.writes), is_commit)
            has_unpublished = bool(message.tables) and (has_unpublished or message.writes)
            has_written, has_conflicted = has_written or message.writes, has_conflicted or conflicts
            has_uncommitted = bool(message.tables) and (has_uncommitted or (conflicts and message.writes))

    def _usual_messages(self, order: Order) -> list[TrialMessage]:
        return common_messages(trial.messages_of(0) for trial in self._model.serial[order])

    def _writes_unseen(self, order: Order) -> bool:
        """Return whether the first request of an order should change data, but sends no message that does."""
        is_read = self._model.plan.methods[order[0].action] in READING_METHODS
        return not is_read and not any(message.writes for message in self._usual_messages(order))

    def _try_holds(self, schedules: Sequence[Schedule]) -> None:
        for schedule in schedules:
            if self._try(schedule).result.overlap in ("missed", "abandoned"):  # a worker's message may have been held
                self._try(schedule)
        self._confirm(_PATIENCE_SECONDS)

    def _is_wrong(self, trial: FlowTrial) -> bool:
        """Return whether a trial has an anomaly, after running the serial orders that are needed to decide that."""
        if self._model.has_anomaly(trial):
            self._learn(self._model.relevant_orders(trial), times=1)
        return self._model.has_anomaly(trial)

    def _has_finding(self) -> bool:
        self._confirm()
        return any(cause.proof for cause in find_causes(self._model))

    def _confirm(self, min_age_seconds: float = 0.0) -> None:
        """Repeat a few schedules of each cause, until the cause is confirmed or turns out to be noise.

        Trials that are younger than `min_age_seconds` are left for later, so that other holds run instead of a wait.
        """
        while (trial := next(self._unexamined(), None)) and self._runner.seconds_since(trial) >= min_age_seconds:
            self._examined.add(trial.schedule)
            if self._is_wrong(trial):
                self._repeat(trial)

    def _repeat(self, trial: FlowTrial) -> None:
        """Run the serial orders of a trial again, and then its schedule if the trial still looks wrong."""
        orders, responses = self._model.relevant_orders(trial), trial.result.responses
        # A wrong state may repair itself, and a serial one may be unfinished. Earlier trials can show that neither changes.
        earlier = [*(self._model.serial[order][0] for order in orders), trial]
        is_lasting = all(self._runner.has_lasted(known, _PATIENCE_SECONDS) for known in earlier)
        patience = 0.0 if is_lasting else _PATIENCE_SECONDS
        # A field that depends on the time must get the chance to differ in a serial trial too.
        seconds = (max(trial.result.settled, *(response.ended for response in responses)) - responses[0].began) / 1e9
        for number, order in enumerate(orders):
            is_reordered = number > 0 and len(order) > 1  # the first order has given these requests their time
            self._try(Schedule("serial", order), 0.0 if is_reordered else max(patience, seconds))
        if not self._is_wrong(trial):
            return
        has_repeated, limit = False, _TRIES_TO_REPEAT if trial.schedule.hold_name else 2 * _TRIES_AT_ONCE
        for tries in range(1, max(limit, self._options.repetitions)):
            has_repeated |= self._is_wrong(self._try(trial.schedule, patience))
            if has_repeated and tries + 1 >= self._options.repetitions:
                break

    def _unexamined(self) -> Iterator[FlowTrial]:
        for cause in find_causes(self._model):
            schedules = {deviation.trial.schedule for deviation in cause.deviations}
            if cause.proof is None and len(schedules & self._examined) < _MAX_SCHEDULES_OF_CAUSE:
                yield from (found.trial for found in cause.deviations if found.trial.schedule not in self._examined)


def common_messages(trials: Iterable[Iterable[TrialMessage]]) -> list[TrialMessage]:
    """Return the messages of the first trial that all trials have. The others are unrelated background work."""
    first, *others = trials
    points = [{message.point for message in messages} for messages in others]
    return [message for message in first if all(message.point in known for known in points)]


def _chance(is_possible: bool, is_likely: bool) -> _Chance:
    return "unlikely" if not is_possible else "likely" if is_likely else "possible"
