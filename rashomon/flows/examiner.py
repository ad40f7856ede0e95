"""Learns the serial orders of a flow, runs schedules, and repeats those that look wrong until their cause is confirmed.

`races.py` and `half_done.py` choose the schedules.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator, Sequence
from itertools import count, cycle, filterfalse

from rashomon.checking.history.flow_trials import FlowTrial, PlannedRequest, Schedule
from rashomon.faults.randomness import rng_for
from rashomon.flows.checkers.causes import RaceCause, find_causes, is_proved, rules_out_luck, unproved_damage
from rashomon.flows.checkers.evidence import is_chance
from rashomon.flows.checkers.fields import name_of_field
from rashomon.flows.checkers.harm import Harm, harm_of
from rashomon.flows.checkers.refusals import describe_response
from rashomon.flows.checkers.serial import REPETITIONS, Deviation, Order
from rashomon.flows.messages import common_messages, renumbered
from rashomon.flows.steps import DataRenewed, StepFailed
from rashomon.flows.trials import OutOfTime, SetupFailed, TrialRunner

_TRIES_AT_ONCE = 40
_MIN_TRIES_AT_ONCE = 10
_TRIES_TO_REPEAT = {"at once": 120, "hold": 6, "fault": 3}
"""A schedule of each kind is given up after this many trials in a row without an anomaly."""
_MAX_ROUNDS_PER_TRIAL = 8
"""The most rounds of serial trials that a confirmation runs, on average, for each trial of a slow schedule."""
_ROUNDS_TO_EXPLAIN = 150
"""This many serial trials have a 95% chance of showing an outcome that occurs once in 50 trials."""
_ROUNDS_PER_COMPARISON = 10
_SECONDS_TO_EXPLAIN = 30.0
_GAP_SECONDS = 1.1
"""A value that contains the current second differs after this time."""
_MAX_SCHEDULES_OF_CAUSE = 3
_PATIENCE_SECONDS = 0.4
"""How long a wrong state may take to repair itself."""
_RETRY_SECONDS = 0.1
_MIN_RETRIES = 3
"""Each connection in a pool may fail once after a fault."""


class FlowExaminer:
    """Runs the trials of one flow. A schedule that shows an anomaly is run at least `repetitions` times.

    `on_examined` is called whenever a cause may have been confirmed. `is_known` recognizes the findings of other flows.
    Every method that runs a trial can raise `StepFailed` or `OutOfTime`.
    """

    def __init__(
        self,
        runner: TrialRunner,
        replicas: Sequence[str],
        repetitions: int,
        on_examined: Callable[[], None],
        is_known: Callable[[RaceCause], bool] = lambda cause: False,
    ) -> None:
        self.runner = runner
        self.model = runner.model
        self.postponed_harm: Harm | None = None
        """If set, `confirm` leaves the anomalies with this harm, and all milder ones, for later."""
        self._replicas = replicas
        self._repetitions = repetitions
        self._examined: set[Schedule] = set()
        self._interrupted: FlowTrial | None = None
        self._on_examined = on_examined
        self._is_known = is_known
        self._rng = rng_for(0, self.model.plan.prefix, self.model.plan.flow)
        self._orders_with_gap: set[Order] = set()
        self.single_orders = [self.requests_for([action]) for action in self.model.plan.actions]

    def requests_for(self, actions: Sequence[str]) -> Order:
        """Assign the actions to different replicas, if there are several."""
        return tuple(map(PlannedRequest, actions, cycle(self._replicas)))

    def learn_actions(self) -> None:
        """Run each action alone, and a trial without actions, to learn their messages, their effects and the noise."""
        self.warm_up()
        if self.runner.may_have_missed_polls:
            self.runner.relearn_polls()
            self.warm_up()
        self.learn([(), *self.single_orders])

    def warm_up(self) -> None:
        """Run each action in a trial that is not compared. The next trial's counters are measured from here."""
        for order in self.single_orders:
            self.run(Schedule("warm-up", order))

    def revisit_actions(self) -> None:
        """Run each action alone again, and then no action. This reveals slow changes, and observers that have gone blind."""
        self._run_serially([*self.single_orders, ()])

    def learn_with_gap(self, order: Order, patience_seconds: float = 0.0) -> None:
        """Run a serial order again. The first time, its last request is delayed into another second of the clock."""
        gap_seconds = 0.0 if order in self._orders_with_gap else _GAP_SECONDS
        self._orders_with_gap.add(order)
        self.run(Schedule("serial", order), patience_seconds, gap_seconds)

    def learn(self, orders: Sequence[Order], times: int = REPETITIONS) -> None:
        """Run each serial order until it has run this many times.

        The repetitions follow different trials, so that a field that depends on the previous trial turns out to be noise.
        """
        for done in range(times):
            for order in orders[::-1] if done % 2 else orders:
                if len(self.model.serial.get(order, ())) <= done:
                    self.run(Schedule("serial", order))

    def run(self, schedule: Schedule, patience_seconds: float = 0.0, gap_seconds: float = 0.0) -> FlowTrial:
        """Run one trial. After a fault, wait until the application works again."""
        try:
            trial = self._run_trial(schedule, patience_seconds, gap_seconds)
        except SetupFailed:
            if self._interrupted is None:
                raise
            self._wait_until_working(self._interrupted)  # a pool may still have had a broken connection
            trial = self._run_trial(schedule, patience_seconds, gap_seconds)
        if schedule.fault and trial.result.overlap != "missed":
            self._interrupted = trial
            self._wait_until_working(trial)
        elif self._has_damaged_shared_data(trial):  # the next request may repair it, as a recount does
            self._run_trial(Schedule("warm-up", schedule.requests))
        return trial

    def _run_trial(self, schedule: Schedule, patience_seconds: float = 0.0, gap_seconds: float = 0.0) -> FlowTrial:
        try:
            return self.runner.run(schedule, patience_seconds, gap_seconds)
        except DataRenewed:
            for order in list(self.model.serial):  # the new random values must turn out to be noise
                self.runner.run(Schedule("serial", order))
            return self.runner.run(schedule, patience_seconds, gap_seconds)

    def _has_damaged_shared_data(self, trial: FlowTrial) -> bool:
        is_restored = bool(self.model.plan.checkpoint)
        deviation = self.model.compare(trial) if trial.is_concurrent and not is_restored else None
        return deviation is not None and any(
            map(self.model.noise.is_change, self.model.differences(trial, deviation.closest))
        )

    def try_schedule(self, schedule: Schedule) -> FlowTrial:
        """Run a schedule with a hold or a fault. An anomaly stays unconfirmed until `confirm` is called."""
        trial = self.run(schedule)
        if trial.result.overlap in ("missed", "abandoned"):  # a worker's message may have been held
            trial = self.run(schedule)
        # A value that has merely changed meanwhile must not delay the next fault too.
        if schedule in self.runner.unrecovered:
            self._run_serially(self.model.relevant_orders(trial))
        return trial

    def try_at_once(self, schedule: Schedule, seconds: float = math.inf) -> None:
        """Send requests simultaneously, many times or until a trial is wrong. After `seconds`, fewer trials suffice."""
        deadline = time.monotonic() + seconds
        for tries in range(1, _TRIES_AT_ONCE + 1):
            if self._is_wrong(self.run(schedule, _PATIENCE_SECONDS)):
                self.confirm()
                if self._wrong_trials(schedule):
                    return
                self._examined.discard(schedule)  # that was noise, so a race may still show
            if tries >= _MIN_TRIES_AT_ONCE and time.monotonic() >= deadline:
                return

    def confirms_finding(self) -> bool:
        """Confirm all anomalies so far, and return whether the flow has a finding."""
        self.postponed_harm = None
        self.confirm()
        return any(cause.proof or self._is_known(cause) for cause in find_causes(self.model))

    def confirm(self, may_postpone: bool = False) -> None:
        """Repeat a few schedules of each cause, until the cause is confirmed or turns out to be noise.

        With `may_postpone`, very recent trials are left for later, so that other holds run instead of a wait.
        """
        while trial := next((found.trial for found in self.unexamined() if not self._is_postponed(found)), None):
            if may_postpone and self.runner.seconds_since(trial) < _PATIENCE_SECONDS:
                return
            self._examined.add(trial.schedule)
            if self._is_wrong(trial):
                self._repeat(trial)

    def explain_by_chance(self) -> None:
        """Repeat the serial orders of the anomalies that did not recur, because they may be rare outcomes of any trial."""
        deadline = time.monotonic() + _SECONDS_TO_EXPLAIN
        for _ in range(_ROUNDS_TO_EXPLAIN // _ROUNDS_PER_COMPARISON):
            causes = find_causes(self.model)
            if not causes or time.monotonic() >= deadline:
                return
            self._run_serially(self.model.relevant_orders(causes[0].deviations[0].trial) * _ROUNDS_PER_COMPARISON)

    def _run_serially(self, orders: Sequence[Order]) -> None:
        for order in orders:
            self.run(Schedule("serial", order))

    def is_decided(self) -> bool:
        """Return whether every anomaly so far belongs to a finding, or is a coincidence."""
        return all(
            cause.proof or self._is_known(cause) or is_chance(self.model, cause) for cause in find_causes(self.model)
        )

    def _is_postponed(self, deviation: Deviation) -> bool:
        return self.postponed_harm is not None and harm_of(self.model, deviation) >= self.postponed_harm

    def unexamined(self) -> Iterator[Deviation]:
        """Yield the anomalies that are still to be confirmed, the worst first."""
        for cause in filterfalse(self._is_known, find_causes(self.model)):
            unproved = unproved_damage(self.model, cause)
            if len({found.trial.schedule for found in unproved} & self._examined) < _MAX_SCHEDULES_OF_CAUSE:
                waiting = [found for found in unproved if found.trial.schedule not in self._examined]
                yield from sorted(waiting, key=lambda found: found.trial.schedule not in self.runner.unrecovered)

    def _is_wrong(self, trial: FlowTrial) -> bool:
        """Return whether a trial has an anomaly, after running the serial orders that are needed to decide that."""
        if self.model.has_anomaly(trial):
            self.learn(self.model.relevant_orders(trial), times=1)
        return self.model.has_anomaly(trial)

    def _repeat(self, trial: FlowTrial) -> None:
        """Run the serial orders of a trial again, and mix them with its schedule if the trial still looks wrong."""
        orders = self.model.relevant_orders(trial)
        # A wrong state may repair itself, and a serial state may be unfinished. Earlier trials can show that neither changes.
        earlier = [*(self.model.serial[order][0] for order in orders), trial]
        is_lasting = all(self.runner.has_lasted(known, _PATIENCE_SECONDS) for known in earlier)
        patience = 0.0 if is_lasting else _PATIENCE_SECONDS
        # A field that depends on the time must get the chance to differ in a serial trial too.
        serial_patience = max(patience, _duration_seconds(trial))
        for number, order in enumerate(orders):
            is_reordered = number > 0 and len(order) > 1  # the first order has given these requests their time
            self.learn_with_gap(order, 0.0 if is_reordered else serial_patience)
        self._run_experiment(trial.schedule, patience)
        while self._wrong_trials(trial.schedule) and len(self.model.trials_with(trial.schedule)) < self._repetitions:
            self._is_wrong(self.run(trial.schedule, patience))
            self._run_serially(self._orders_of(self._wrong_trials(trial.schedule)))
        self._on_examined()

    def _wrong_trials(self, schedule: Schedule) -> list[FlowTrial]:
        return [trial for trial in self.model.trials_with(schedule) if self.model.has_anomaly(trial)]

    def _orders_of(self, trials: Sequence[FlowTrial]) -> list[Order]:
        return list(dict.fromkeys(order for trial in trials for order in self.model.relevant_orders(trial)))

    def _run_experiment(self, schedule: Schedule, patience_seconds: float) -> None:
        """Run a schedule and its serial orders until its anomaly is proved, is explained, or has stopped recurring.

        The side of each trial is chosen at random, so that a periodic event cannot keep falling on the schedule. Both sides
        get about the same time, so a slow fault needs few repetitions.
        """
        model = self.model
        wrong = self._wrong_trials(schedule)
        orders = self._orders_of(wrong)
        schedule_seconds = 0.0
        serial_seconds = math.inf
        misses = 0
        while wrong and misses < _TRIES_TO_REPEAT[schedule.kind]:
            began = time.monotonic()
            serial_odds = min(max(schedule_seconds / serial_seconds, len(orders)), _MAX_ROUNDS_PER_TRIAL * len(orders))
            if self._rng.random() < 1 / (1 + serial_odds):
                trial = self.run(schedule, patience_seconds)
                schedule_seconds = time.monotonic() - began
                misses = 0 if self._is_wrong(trial) else misses + 1
                wrong = list(filter(model.has_anomaly, [*wrong, trial]))
                orders = self._orders_of(wrong)
            else:
                self._run_serially([min(orders, key=lambda order: len(model.trials_of([order])))])
                serial_seconds = time.monotonic() - began
            if wrong and rules_out_luck(model, schedule, len(wrong), orders) and is_proved(model, schedule):
                return

    def _wait_until_working(self, interrupted: FlowTrial) -> None:
        """Repeat an undisturbed trial until it ends as usual, so that no wrong state is blamed on the next fault.

        These trials also refill the application's connection pools. After a failure, or the restart of a service
        that others may use, several must succeed in a row.
        """
        context = self.runner.context
        after = interrupted.schedule
        deadline = context.history.now() + context.recovery_seconds * 1e9
        problem = ""
        successes = 0
        for attempt in count():
            try:
                trial = self._run_trial(Schedule("warm-up", after.requests))
                if attempt >= _MIN_RETRIES and self._has_only_drifted(trial, interrupted):
                    self.revisit_actions()
                problem = self._problem_of_undisturbed_trial(trial)
                if not problem:
                    successes += 1
                    if (attempt == 0 and after.hold) or successes >= _MIN_RETRIES:
                        return
                    continue
            except (StepFailed, OutOfTime) as error:  # the pause names the recovery that the deadline has cut short
                problem = str(error) or problem
            if attempt >= _MIN_RETRIES and context.history.now() >= deadline:
                break
            successes = 0
            self.runner.pause(_RETRY_SECONDS * attempt, f"the recovery from `{after.hold_name}`")
        raise StepFailed(
            f"the application did not work again within {context.recovery_seconds:g} s after the fault "
            f"`{after.hold_name}` ({problem}): make it reconnect, or raise `recovery_seconds`"
        )

    def _has_only_drifted(self, trial: FlowTrial, interrupted: FlowTrial) -> bool:
        """Return whether an undisturbed trial did all its usual work, and differs only in values that the fault left intact.

        Only then may serial trials follow. Those of an application that is still broken would make its damage an allowed state.
        """
        model = self.model
        deviation = model.compare(trial)
        if deviation is None or not deviation.fields or _statuses(trial) != _statuses(deviation.closest):
            return False
        damage = model.compare(interrupted)
        if damage and not set(damage.fields).isdisjoint(deviation.fields):
            return False
        serial_messages = [renumbered(serial.result.messages) for serial in model.serial[trial.schedule.requests]]
        usual = common_messages(serial_messages)
        has_worked = bool(usual) and common_messages([usual, renumbered(trial.result.messages)]) == usual
        return has_worked and set(deviation.fields) <= set(model.differences(trial, model.serial[()][-1]))

    def _problem_of_undisturbed_trial(self, trial: FlowTrial) -> str:
        """Describe what was unusual about a trial without a fault. Returns an empty string if nothing was."""
        deviation = self.model.compare(trial)
        response = trial.result.responses[0]
        if self.model.kinds.of(trial)[0].is_success and not (deviation and deviation.anomaly):
            return ""
        problem = f"{trial.schedule.actions[0]} got {describe_response(response.status, response.body)}"
        if deviation and deviation.fields:
            problem += f", and left an unusual {name_of_field(deviation.fields[0])}"
        return problem


def _statuses(trial: FlowTrial) -> list[int | None]:
    """Return the statuses that the actions and the observers got."""
    result = trial.result
    return [response.status for response in result.responses] + [seen.status for seen in result.state.values()]


def _duration_seconds(trial: FlowTrial) -> float:
    """Return the time from a trial's first request until its last response, or until its state had settled."""
    responses = trial.result.responses
    ended = max(trial.result.settled, *(response.ended for response in responses))
    return (ended - responses[0].began) / 1e9
