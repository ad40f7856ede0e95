"""Compares the trials of a flow with its serial trials, which are the only model of the application."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from functools import cached_property
from itertools import permutations
from typing import NamedTuple

from rashomon.harness.checkers.flows.fields import FieldPath, Fields, Noise, SeenFields, fields_of
from rashomon.harness.checkers.flows.jobs import job_states
from rashomon.harness.history.flow_trials import FlowPlan, FlowTrial, PlannedRequest

WRONG_STATE = "wrong state"
WRONG_STATUS = "wrong status"
HALF_DONE = "half-done request"
REPETITIONS = 2
"""How often a serial order or a schedule must have run before a finding rests on it."""

Order = tuple[PlannedRequest, ...]


class Deviation(NamedTuple):
    """The way in which a trial differs from every serial order."""

    anomaly: str | None
    """None if the difference is harmless, and only a note."""
    trial: FlowTrial
    closest: FlowTrial
    """The most similar serial trial."""
    fields: tuple[FieldPath, ...] = ()
    note: str = ""


class AnsweredRequest(NamedTuple):
    """A request of a trial, with its response."""

    action: str
    replica: str
    status: int | None
    body: object


class SerialModel:
    """The trials of one flow. Trials must be added in the order in which they ran."""

    def __init__(self, plan: FlowPlan, trials: Iterable[FlowTrial] = ()) -> None:
        self.plan = plan
        self.trials: list[FlowTrial] = []
        self.serial: dict[Order, list[FlowTrial]] = {}
        self._seen: dict[int, SeenFields] = {}
        self._responses: dict[int, SeenFields] = {}
        self._states: dict[int, Fields] = {}
        self._deviations: dict[int, Deviation | None] = {}
        for trial in trials:
            self.add(trial)

    def add(self, trial: FlowTrial) -> None:
        self._seen[trial.index] = self._read_state(trial)
        self.trials.append(trial)
        if trial.schedule.kind == "serial":
            self.serial.setdefault(trial.schedule.requests, []).append(trial)
            self._states.clear()
            self._deviations.clear()
            for learned in ("noise", "_response_noise"):
                vars(self).pop(learned, None)

    @cached_property
    def noise(self) -> Noise:
        orders = [[self._seen[trial.index] for trial in trials] for trials in self.serial.values()]
        return Noise(orders, self.plan.ignore)

    def state(self, trial: FlowTrial) -> Fields:
        """Return what the observers saw, without noise. The trial may also be the next one, which is not added yet."""
        if trial.index not in self._seen:
            return self.noise.comparable(self._read_state(trial))
        if trial.index not in self._states:
            self._states[trial.index] = self.noise.comparable(self._seen[trial.index])
        return self._states[trial.index]

    def relevant_orders(self, trial: FlowTrial) -> list[Order]:
        """Return the serial orders that `compare` needs for a trial."""
        if trial.schedule.fault:
            return [trial.schedule.requests, ()]
        failed = {index for index, response in enumerate(trial.result.responses) if not is_success(response.status)}
        return orders_of(trial.schedule.requests, optional=failed)

    def compare(self, trial: FlowTrial) -> Deviation | None:
        """Return how a trial differs from the serial orders of its requests, or None if it looks like one of them."""
        if trial.index not in self._seen:
            return self._compare(trial)
        if trial.index not in self._deviations:
            self._deviations[trial.index] = self._compare(trial)
        return self._deviations[trial.index]

    def has_anomaly(self, trial: FlowTrial) -> bool:
        return bool(trial.is_concurrent and (deviation := self.compare(trial)) and deviation.anomaly)

    def _compare(self, trial: FlowTrial) -> Deviation | None:
        if trial.schedule.fault:
            return self._compare_interrupted(trial)
        state = self.state(trial)
        aborted = self._aborted(trial)
        candidates = self.trials_of(orders_of(trial.schedule.requests, optional=aborted))
        statuses = _statuses(trial, without=aborted)
        same_state = [serial for serial in candidates if self.state(serial) == state]
        if not same_state and state in map(self.state, self.trials_of(self.relevant_orders(trial))):
            return Deviation(WRONG_STATUS, trial, candidates[0])  # a request was refused without a reason
        if not same_state:
            differences = [Deviation(None, trial, serial, self.differences(trial, serial)) for serial in candidates]
            closest = min(differences, key=lambda found: (len(found.fields), not statuses <= _statuses(found.closest)))
            return closest._replace(anomaly=HALF_DONE if aborted else WRONG_STATE)
        matching = [serial for serial in same_state if statuses <= _statuses(serial)]
        if not matching:
            succeeded = all(is_success(response.status) for response in trial.result.responses)
            if succeeded and {self.plan.methods[action] for action in trial.schedule.actions} == {"DELETE"}:
                return Deviation(None, trial, same_state[0], note="both deletions succeeded")
            return Deviation(WRONG_STATUS, trial, same_state[0])
        if aborted and all(_statuses(trial) != _statuses(serial) for serial in matching):
            index = min(aborted)
            got = trial.result.responses[index].status or "no response"
            return Deviation(None, trial, matching[0], note=f"{trial.schedule.actions[index]} got {got}")
        if not aborted and self._bodies(trial) not in map(self._bodies, matching):
            return Deviation(None, trial, matching[0], note="the body of a response differed")
        return None

    def allowed_orders(self, trial: FlowTrial) -> list[Order]:
        """Return the orders "once" and "not at all", as far as the responses to an interrupted request allow them."""
        once = trial.schedule.requests
        (last,) = trial.result.responses
        if last.status in self.plan.not_done:
            is_refused = all(attempt.status in self.plan.not_done for attempt in trial.result.earlier_attempts)
            return [()] if is_refused else [once, ()]
        # A redirect can also lead to an error page.
        successes = {*range(200, 300), *(response.status for response in responses_of(self.trials_of([once])))}
        return [once] if is_success(last.status) and last.status in successes else [once, ()]

    def _compare_interrupted(self, trial: FlowTrial) -> Deviation | None:
        state = self.state(trial)
        candidates = self.trials_of(self.allowed_orders(trial))
        if state in map(self.state, candidates):
            return None
        jobs = job_states(self.plan, trial)
        usual = {job for serial in self.trials_of(self.relevant_orders(trial)) for job in job_states(self.plan, serial)}
        if jobs - usual and all(job.is_final for job in jobs):
            return None  # no serial trial shows what a job leaves behind when it ends in this way
        differences = (Deviation(HALF_DONE, trial, serial, self.differences(trial, serial)) for serial in candidates)
        return min(differences, key=lambda found: len(found.fields))

    def differences(self, trial: FlowTrial, serial: FlowTrial) -> tuple[FieldPath, ...]:
        first = self.state(trial)
        second = self.state(serial)
        return tuple(path for path in first | second if first.get(path) != second.get(path))

    def trials_of(self, orders: Iterable[Order]) -> list[FlowTrial]:
        return [trial for order in orders for trial in self.serial.get(order, ())]

    def _aborted(self, trial: FlowTrial) -> set[int]:
        """Return the requests that got no response, a 5xx, or a 4xx that they get in no serial order."""
        usual = {key for serial in self.trials_of(orders_of(trial.schedule.requests)) for key in _statuses(serial)}
        aborted = set()
        for index, response in enumerate(responses_of([trial])):
            status = response.status
            is_unusual_error = not is_success(status) and (response.action, status) not in usual
            if status is None or status >= 500 or is_unusual_error:
                aborted.add(index)
        return aborted

    def _read_state(self, trial: FlowTrial) -> SeenFields:
        fields: Fields = {}
        for name, seen in trial.result.state.items():
            fields |= fields_of(name, seen.status, seen.body, trial.result.unique, self.plan.prefix)
        return SeenFields(fields, self._seen[self.trials[-1].index].now if self.trials else {})

    @cached_property
    def _response_noise(self) -> Noise:
        return Noise([list(map(self._read_bodies, trials)) for trials in self.serial.values()], self.plan.ignore)

    def _bodies(self, trial: FlowTrial) -> Fields:
        return self._response_noise.comparable(self._read_bodies(trial))

    def _read_bodies(self, trial: FlowTrial) -> SeenFields:
        if trial.index in self._responses:
            return self._responses[trial.index]
        bodies: dict[str, list[object]] = {action: [] for action in trial.schedule.actions}
        for action, response in zip(trial.schedule.actions, trial.result.responses, strict=True):
            bodies[action].append(response.body)
        fields = fields_of("responses", None, bodies, trial.result.unique, self.plan.prefix)
        return self._responses.setdefault(trial.index, SeenFields(fields, {}))


def orders_of(requests: Order, optional: Collection[int] = ()) -> list[Order]:
    """Return every order of the requests, and also those that lack requests whose index is `optional`."""
    indexes = range(len(requests))
    orders = (order for size in range(len(requests), -1, -1) for order in permutations(indexes, size))
    complete = (order for order in orders if all(index in order or index in optional for index in indexes))
    return list(dict.fromkeys(tuple(requests[index] for index in order) for order in complete))


def is_success(status: int | None) -> bool:
    return status is not None and status < 400


def responses_of(trials: Iterable[FlowTrial]) -> Iterator[AnsweredRequest]:
    for trial in trials:
        for request, response in zip(trial.schedule.requests, trial.result.responses, strict=True):
            yield AnsweredRequest(request.action, request.replica, response.status, response.body)


def _statuses(trial: FlowTrial, without: Collection[int] = ()) -> Counter[tuple[str, int | None]]:
    """Count the statuses by action. Two requests of the same action are interchangeable."""
    responses = enumerate(responses_of([trial]))
    return Counter((response.action, response.status) for index, response in responses if index not in without)
