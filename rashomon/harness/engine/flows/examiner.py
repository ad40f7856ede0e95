"""Learns the serial orders of a flow, runs schedules, and repeats those that look wrong until their cause is confirmed.

`races.py` and `half_done.py` choose the schedules.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import count, cycle

from rashomon.harness.checkers.flows.causes import find_causes
from rashomon.harness.checkers.flows.fields import name_of_field
from rashomon.harness.checkers.flows.refusals import describe_response
from rashomon.harness.checkers.flows.serial import REPETITIONS, Order
from rashomon.harness.engine.flows.steps import StepFailed
from rashomon.harness.engine.flows.trials import OutOfTime, TrialRunner
from rashomon.harness.history.flow_trials import FlowTrial, PlannedRequest, Schedule

_TRIES_AT_ONCE = 40
_TRIES_TO_REPEAT = 3
_MAX_SCHEDULES_OF_CAUSE = 3
_PATIENCE_SECONDS = 0.4
"""How long a wrong state may take to repair itself."""
_RETRY_SECONDS = 0.1
_MIN_RETRIES = 3
"""Each connection in a pool may fail once after a fault."""


class FlowExaminer:
    """Runs the trials of one flow. A schedule that shows an anomaly is run at least `repetitions` times.

    Every method that runs a trial can raise `StepFailed` or `OutOfTime`.
    """

    def __init__(self, runner: TrialRunner, replicas: Sequence[str], repetitions: int) -> None:
        self.runner = runner
        self.model = runner.model
        self._replicas = replicas
        self._repetitions = repetitions
        self._examined: set[Schedule] = set()

    def requests_for(self, actions: Sequence[str]) -> Order:
        """Assign the actions to different replicas, if there are several."""
        return tuple(map(PlannedRequest, actions, cycle(self._replicas)))

    def learn_actions(self) -> None:
        """Run each action alone, and a trial without actions, to learn their messages, their effects and the noise."""
        orders = [self.requests_for([action]) for action in self.model.plan.actions]
        for order in orders:
            self.run(Schedule("warm-up", order))
        self.learn([(), *orders])

    def learn(self, orders: Sequence[Order], times: int = REPETITIONS) -> None:
        """Run each serial order until it has run this many times.

        The repetitions follow different trials, so that a field that depends on the previous trial turns out to be noise.
        """
        for done in range(times):
            for order in orders[::-1] if done % 2 else orders:
                if len(self.model.serial.get(order, ())) <= done:
                    self.run(Schedule("serial", order))

    def run(self, schedule: Schedule, patience_seconds: float = 0.0) -> FlowTrial:
        """Run one trial. After a fault, wait until the application works again."""
        trial = self.runner.run(schedule, patience_seconds)
        if schedule.fault and trial.result.overlap != "missed":
            self._wait_until_working(schedule)
        return trial

    def try_schedules(self, schedules: Sequence[Schedule]) -> None:
        """Run schedules with a hold or a fault. The newest anomalies stay unconfirmed until the next call, or `confirm`."""
        for schedule in schedules:
            trial = self.run(schedule)
            if trial.result.overlap in ("missed", "abandoned"):  # a worker's message may have been held
                self.run(schedule)
        self.confirm(_PATIENCE_SECONDS)

    def try_at_once(self, requests: Order) -> None:
        """Send requests simultaneously and without a hold, many times or until a trial looks wrong."""
        for _ in range(_TRIES_AT_ONCE):
            if self._is_wrong(self.run(Schedule("at once", requests))):
                break
        self.confirm()

    def confirms_finding(self) -> bool:
        """Confirm all anomalies so far, and return whether the flow has a finding."""
        self.confirm()
        return any(cause.proof for cause in find_causes(self.model))

    def confirm(self, min_age_seconds: float = 0.0) -> None:
        """Repeat a few schedules of each cause, until the cause is confirmed or turns out to be noise.

        Trials that are younger than `min_age_seconds` are left for later, so that other holds run instead of a wait.
        """
        while trial := next(self._unexamined(), None):
            if self.runner.seconds_since(trial) < min_age_seconds:
                return
            self._examined.add(trial.schedule)
            if self._is_wrong(trial):
                self._repeat(trial)

    def _unexamined(self) -> Iterator[FlowTrial]:
        for cause in find_causes(self.model):
            schedules = {deviation.trial.schedule for deviation in cause.deviations}
            if cause.proof is None and len(schedules & self._examined) < _MAX_SCHEDULES_OF_CAUSE:
                yield from (found.trial for found in cause.deviations if found.trial.schedule not in self._examined)

    def _is_wrong(self, trial: FlowTrial) -> bool:
        """Return whether a trial has an anomaly, after running the serial orders that are needed to decide that."""
        if self.model.has_anomaly(trial):
            self.learn(self.model.relevant_orders(trial), times=1)
        return self.model.has_anomaly(trial)

    def _repeat(self, trial: FlowTrial) -> None:
        """Run the serial orders of a trial again, and then its schedule if the trial still looks wrong."""
        orders = self.model.relevant_orders(trial)
        # A wrong state may repair itself, and a serial state may be unfinished. Earlier trials can show that neither changes.
        earlier = [*(self.model.serial[order][0] for order in orders), trial]
        is_lasting = all(self.runner.has_lasted(known, _PATIENCE_SECONDS) for known in earlier)
        patience = 0.0 if is_lasting else _PATIENCE_SECONDS
        # A field that depends on the time must get the chance to differ in a serial trial too.
        serial_patience = max(patience, _duration_seconds(trial))
        for number, order in enumerate(orders):
            is_reordered = number > 0 and len(order) > 1  # the first order has given these requests their time
            self.run(Schedule("serial", order), 0.0 if is_reordered else serial_patience)
        if self._is_wrong(trial):
            self._repeat_schedule(trial.schedule, patience)

    def _repeat_schedule(self, schedule: Schedule, patience_seconds: float) -> None:
        """Run a schedule that has shown an anomaly once, until it shows an anomaly again."""
        limit = 2 * _TRIES_AT_ONCE if schedule.kind == "at once" else _TRIES_TO_REPEAT
        has_repeated = False
        for runs in range(2, max(limit, self._repetitions) + 1):
            if self._is_wrong(self.run(schedule, patience_seconds)):
                has_repeated = True
            if has_repeated and runs >= self._repetitions:
                return

    def _wait_until_working(self, after: Schedule) -> None:
        """Repeat an undisturbed trial until it ends as usual, so that no wrong state is blamed on the next fault.

        These trials also refill the application's connection pools.
        """
        context = self.runner.context
        deadline = context.history.now() + context.recovery_seconds * 1e9
        problem = ""
        for attempt in count():
            try:
                problem = self._problem_of_undisturbed_trial(after.requests)
                if not problem:
                    return
            except (StepFailed, OutOfTime) as error:  # the pause names the recovery that the deadline has cut short
                problem = str(error) or problem
            if attempt >= _MIN_RETRIES and context.history.now() >= deadline:
                break
            self.runner.pause(_RETRY_SECONDS * attempt, f"the recovery from `{after.hold_name}`")
        raise StepFailed(
            f"the application did not work again within {context.recovery_seconds:g} s after the fault "
            f"`{after.hold_name}` ({problem}): make it reconnect, or raise `recovery_seconds`"
        )

    def _problem_of_undisturbed_trial(self, requests: Order) -> str:
        """Send a request without a fault, and describe what was unusual. Returns an empty string if nothing was."""
        trial = self.run(Schedule("warm-up", requests))
        deviation = self.model.compare(trial)
        response = trial.result.responses[0]
        if self.model.kinds.of(trial)[0].is_success and not (deviation and deviation.anomaly):
            return ""
        problem = f"{requests[0].action} got {describe_response(response.status, response.body)}"
        if deviation and deviation.fields:
            problem += f", and left an unusual {name_of_field(deviation.fields[0])}"
        return problem


def _duration_seconds(trial: FlowTrial) -> float:
    """Return the time from a trial's first request until its last response, or until its state had settled."""
    responses = trial.result.responses
    ended = max(trial.result.settled, *(response.ended for response in responses))
    return (ended - responses[0].began) / 1e9
