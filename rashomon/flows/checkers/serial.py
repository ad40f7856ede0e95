"""Compares the trials of a flow with its serial trials, which are the only model of the application.

This module also compares the observers that look up what the actions have saved, as `GET /orders/{order}` does.

Such an observer runs once for each distinct value, and its state is the array of these lookups. A request without a usable
response may have created something that cannot be looked up. The other lookups must then be among those of a serial order.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from itertools import combinations, permutations, product
from typing import Any, NamedTuple

from rashomon.checking.history.flow_trials import (
    AcceptedFinding,
    FlowPlan,
    FlowTrial,
    ObservedValue,
    PlannedRequest,
    Schedule,
    StepFault,
)
from rashomon.checking.history.request_steps import name_of
from rashomon.common.fault_catalog import fault_traits
from rashomon.common.text import join_names
from rashomon.flows.checkers.fields import (
    LOCATION,
    STATUS,
    FieldPath,
    Fields,
    differing_fields,
    name_of_field,
    own_data,
    without_repeated_elements,
)
from rashomon.flows.checkers.harmless import (
    hands_out_identifiers,
    has_deleted_rows,
    without_failure_records,
)
from rashomon.flows.checkers.jobs import job_fields, job_states
from rashomon.flows.checkers.layout import TrialSnapshot, lines_by_template
from rashomon.flows.checkers.noise import Noise
from rashomon.flows.checkers.refusals import ResponseKind, ResponseKinds
from rashomon.flows.checkers.times import TrialSpan

WRONG_STATE = "wrong state"
WRONG_STATUS = "wrong status"
HALF_DONE = "half-done request"
SERVER_ERROR = "server error"
REPETITIONS = 2
"""How often a serial order or a schedule must have run before a finding rests on it."""

Order = tuple[PlannedRequest, ...]


class Deviation(NamedTuple):
    """The way in which a trial differs from every serial order."""

    anomaly: str | None
    """None if the difference is harmless or accepted."""
    trial: FlowTrial
    closest: FlowTrial
    """The most similar serial trial."""
    fields: tuple[FieldPath, ...] = ()
    note: str = ""
    accepted_by: tuple[AcceptedFinding, ...] = ()


class SerialModel:
    """The trials of one flow. Trials must be added in the order in which they ran."""

    def __init__(self, plan: FlowPlan, trials: Iterable[FlowTrial] = ()) -> None:
        self.plan = plan
        self.trials: list[FlowTrial] = []
        self.serial: dict[Order, list[FlowTrial]] = {}
        self.snapshots: dict[int, TrialSnapshot] = {}
        self._states: dict[int, Fields] = {}
        self._deviations: dict[int, Deviation | None] = {}
        for trial in trials:
            self.add(trial)

    def add(self, trial: FlowTrial) -> None:
        self.snapshots[trial.index] = self._take_snapshot(trial)
        self.trials.append(trial)
        if trial.schedule.kind == "serial":
            self.serial.setdefault(trial.schedule.requests, []).append(trial)
            self._states.clear()
            self._deviations.clear()
            for learned in ("noise", "kinds"):
                vars(self).pop(learned, None)

    @cached_property
    def noise(self) -> Noise:
        return Noise([[self.snapshots[trial.index] for trial in trials] for trials in self.serial.values()], self.plan)

    @cached_property
    def kinds(self) -> ResponseKinds:
        return ResponseKinds(self.plan, list(self.serial.values()))

    def state(self, trial: FlowTrial) -> Fields:
        """Return what the observers saw, without noise. The trial may also be the next one, which is not added yet."""
        if trial.index in self._states:
            return self._states[trial.index]
        snapshot = self.snapshots.get(trial.index) or self._take_snapshot(trial)
        if tables_by_observer := self._without_failure_records(trial, snapshot):
            snapshot = replace(snapshot, data=snapshot.data | tables_by_observer, reading=None)
        state = self.noise.comparable(with_lookups(snapshot, self.incomplete_observers(trial)))
        if trial.index in self.snapshots:
            self._states[trial.index] = state
        return state

    def incomplete_observers(self, trial: FlowTrial) -> dict[str, list[int]]:
        """Return the observers that may lack a value of the actions, each with the positions of its reliable lookups."""
        has_lookups = any(seen.saved_by for seen in trial.result.state.values())
        return incomplete_observers(trial, self.aborted(trial)) if has_lookups and trial.is_concurrent else {}

    def _expected_states(self, trial: FlowTrial, serial: FlowTrial) -> list[Fields]:
        """Return the states that a trial can show if it had the effect of a serial trial."""
        if not (incomplete := self.incomplete_observers(trial)):
            return [self.state(serial)]
        return [self.noise.comparable(view) for view in partial_views(self.snapshots[serial.index], incomplete)]

    def failure_records(self, trial: FlowTrial) -> list[FieldPath]:
        """Return the tables with rows that are left out of a trial's state, because they only record a failure."""
        snapshot = self.snapshots[trial.index]
        return [
            (*observer, table)
            for observer, kept in self._without_failure_records(trial, snapshot).items()
            for table, changes in snapshot.data[observer].items()
            if kept.get(table) != changes
        ]

    def _without_failure_records(self, trial: FlowTrial, snapshot: TrialSnapshot) -> dict[FieldPath, Any]:
        if not (self.plan.databases and trial.is_concurrent):
            return {}
        has_failure = self.aborted(trial) or not all(kind.is_success for kind in self.kinds.of(trial))
        if not (has_failure or trial.schedule.fault):
            return {}
        responses = [*trial.result.responses, *trial.result.earlier_attempts]
        statuses = {response.status for response in responses if response.status and response.status >= 400}
        return {
            (name,): without_failure_records(snapshot.data[name,], name, statuses, self.serial_trials)
            for name in self.plan.databases
        }

    def relevant_orders(self, trial: FlowTrial) -> list[Order]:
        """Return the serial orders that `compare` needs for a trial."""
        if trial.schedule.fault:
            return [trial.schedule.requests, ()]
        failed = {index for index, kind in enumerate(self.kinds.of(trial)) if not kind.is_success}
        return orders_of(trial.schedule.requests, optional=failed | self.aborted(trial).keys())

    def compare(self, trial: FlowTrial) -> Deviation | None:
        """Return how a trial differs from the serial orders of its requests, or None if it looks like one of them."""
        if trial.index in self._deviations:
            return self._deviations[trial.index]
        deviation = self._compare_interrupted(trial) if trial.schedule.fault else self._compare_overlapping(trial)
        if deviation and deviation.anomaly and trial.is_concurrent:
            deviation = self._without_accepted_damage(deviation)
        if trial.index in self.snapshots:
            self._deviations[trial.index] = deviation
        return deviation

    def has_anomaly(self, trial: FlowTrial) -> bool:
        return bool(trial.is_concurrent and (deviation := self.compare(trial)) and deviation.anomaly)

    def _compare_overlapping(self, trial: FlowTrial) -> Deviation | None:
        state = self.state(trial)
        aborted = self.aborted(trial)
        candidates = self.trials_of(orders_of(trial.schedule.requests, optional=aborted))
        outcomes = self._outcomes(trial) - Counter(aborted.values())
        same_state = [serial for serial in candidates if state in self._expected_states(trial, serial)]
        has_usual_responses = self._outcomes(trial) in map(self._outcomes, candidates)
        if not (same_state or has_usual_responses) and state in map(
            self.state, self.trials_of(self.relevant_orders(trial))
        ):
            return Deviation(WRONG_STATUS, trial, candidates[0])  # a request was refused without a reason
        if not same_state:
            matching_first = sorted(candidates, key=lambda serial: not outcomes <= self._outcomes(serial))
            matching = (serial for serial in candidates if outcomes <= self._outcomes(serial))
            anomaly = HALF_DONE if aborted else WRONG_STATE
            return self._harmless_gap(trial, matching) or self._closest(anomaly, trial, matching_first)
        if not any(outcomes <= self._outcomes(serial) for serial in same_state):
            if self._is_double_deletion(trial, same_state[0]):
                note = "both deletions succeeded, but the state was that of a serial order"
                return Deviation(None, trial, same_state[0], note=note)
            return Deviation(WRONG_STATUS, trial, same_state[0])
        if self.plan.fail_on_errors and any(kind.is_error for kind in self.unusual_responses(trial)):
            return Deviation(SERVER_ERROR, trial, candidates[0])
        return None

    def _is_double_deletion(self, trial: FlowTrial, serial: FlowTrial) -> bool:
        if not all(kind.is_success for kind in self.kinds.of(trial)):
            return False
        methods = {self.plan.methods[action] for action in trial.schedule.actions}
        is_gone = any(response.status == 404 for response in serial.result.responses)
        if methods == {"POST"} and is_gone and () in self.serial:
            return has_deleted_rows(self.plan, trial, self.serial[()][-1])
        return methods == {"DELETE"}

    def allowed_orders(self, trial: FlowTrial) -> list[Order]:
        """Return the orders "once" and "not at all", as far as the responses to an interrupted request allow them."""
        once = trial.schedule.requests
        (last,) = self.kinds.of(trial)
        if last.status in self.plan.not_done:
            is_refused = all(attempt.status in self.plan.not_done for attempt in trial.result.earlier_attempts)
            return [()] if is_refused else [once, ()]
        return [once] if last.is_success and not self.aborted(trial) else [once, ()]

    def _compare_interrupted(self, trial: FlowTrial) -> Deviation | None:
        candidates = self.trials_of(self.allowed_orders(trial))
        if self.state(trial) in (state for serial in candidates for state in self._expected_states(trial, serial)):
            return None
        jobs = job_states(self.plan, trial)
        usual = {job for serial in self.trials_of(self.relevant_orders(trial)) for job in job_states(self.plan, serial)}
        if not (jobs - usual and all(job.is_final for job in jobs)):
            return self._harmless_gap(trial, candidates) or self._closest(HALF_DONE, trial, candidates)
        # No serial trial shows what a job leaves behind when it ends in this way.
        once = self.serial[trial.schedule.requests][-1]
        effects = self.differences(once, self.serial[()][-1])
        work = set(effects) - job_fields(self.plan, effects)
        is_done = bool(work) and work.isdisjoint(self.differences(trial, once))
        remark = " although its work was done" if is_done else ", so the other fields were not compared"
        note = f"a job ended as {min(jobs - usual).value}{remark}"
        return Deviation(None, trial, once, note=note)

    def _closest(self, anomaly: str, trial: FlowTrial, candidates: Sequence[FlowTrial]) -> Deviation:
        deviations = (Deviation(anomaly, trial, serial, self.differences(trial, serial)) for serial in candidates)
        return min(deviations, key=lambda deviation: len(deviation.fields))

    def _harmless_gap(self, trial: FlowTrial, candidates: Iterable[FlowTrial]) -> Deviation | None:
        """Return a note if a trial differs from one of the candidates only by skipped identifiers, as after a rollback."""
        for serial in candidates if self.noise.counters else ():
            paths = self.differences(trial, serial)
            if all(self._has_gap(path, trial, serial) for path in paths):
                names = join_names(list(map(name_of_field, paths)))
                return Deviation(None, trial, serial, note=f"{names} skipped an identifier, as a sequence may")
        return None

    def _has_gap(self, path: FieldPath, trial: FlowTrial, serial: FlowTrial) -> bool:
        match self.state(trial).get(path), self.state(serial).get(path):
            case [int(step)], [int(usual)] if path in self.noise.counters and step > usual:
                return hands_out_identifiers(path, self.noise, self.serial_trials, self.snapshots)
        return False

    def damage(self, deviation: Deviation) -> dict[str, FieldPath | None]:
        """Return the fields of an anomaly by the names that `accept` uses. An anomaly without fields has its own name."""
        paths = without_repeated_elements(deviation.fields, self.state(deviation.trial), self.state(deviation.closest))
        return {name_of_field(path): path for path in paths} or {str(deviation.anomaly): None}

    def _without_accepted_damage(self, deviation: Deviation) -> Deviation:
        entries = [entry for entry in self.plan.accept if _covers(self.plan, entry, deviation.trial.schedule)]
        damage = self.damage(deviation) if entries else {}
        used = tuple(entry for entry in entries if damage.keys() & set(entry.damage))
        if not used:
            return deviation
        other = tuple(path for name, path in damage.items() if path and not any(name in entry.damage for entry in used))
        return deviation._replace(anomaly=deviation.anomaly if other else None, fields=other, accepted_by=used)

    def differences(self, trial: FlowTrial, serial: FlowTrial) -> tuple[FieldPath, ...]:
        state = self.state(trial)
        return min((differing_fields(state, expected) for expected in self._expected_states(trial, serial)), key=len)

    @property
    def concurrent_trials(self) -> list[FlowTrial]:
        return [trial for trial in self.trials if trial.is_concurrent]

    @property
    def serial_trials(self) -> list[FlowTrial]:
        return self.trials_of(self.serial)

    def trials_with(self, schedule: Schedule) -> list[FlowTrial]:
        return [trial for trial in self.trials if trial.schedule == schedule]

    def trials_of(self, orders: Iterable[Order]) -> list[FlowTrial]:
        return [trial for order in orders for trial in self.serial.get(order, ())]

    def unusual_responses(self, trial: FlowTrial) -> list[ResponseKind]:
        """Return the responses that no serial order of the same requests gave."""
        usual = self._usual_responses(trial)
        return [kind for kind in self.kinds.of(trial) if kind not in usual]

    def aborted(self, trial: FlowTrial) -> dict[int, ResponseKind]:
        """Return the responses that leave open whether their request has happened, by index."""
        usual = self._usual_responses(trial)
        aborted = {}
        for index, kind in enumerate(self.kinds.of(trial)):
            # The replay of an idempotent request often has 200 instead of 201.
            is_replay = trial.result.earlier_attempts and all(
                response.status in range(200, 300) for response in (kind, *usual)
            )
            may_be_refusal = not kind.is_success or not (is_replay or self.plan.describes_refusals)
            is_unusual = (kind not in usual and may_be_refusal) or self._has_new_refusal_sign(trial, index)
            if kind.is_error or kind.is_rate_limited or is_unusual:
                aborted[index] = kind
        return aborted

    def _has_new_refusal_sign(self, trial: FlowTrial, index: int) -> bool:
        if trial.result.earlier_attempts:  # the replay of an idempotent request may say "already done"
            return False
        signs = set(trial.result.responses[index].refusal_signs)
        for serial in self.trials_of(orders_of(trial.schedule.requests)) if signs else ():
            for response in serial.result.responses:
                signs.difference_update(response.refusal_signs)
        return bool(signs)

    def _usual_responses(self, trial: FlowTrial) -> set[ResponseKind]:
        return {kind for serial in self.trials_of(orders_of(trial.schedule.requests)) for kind in self.kinds.of(serial)}

    def _outcomes(self, trial: FlowTrial) -> Counter[ResponseKind]:
        """Count the responses. Two requests of the same action are interchangeable."""
        return Counter(self.kinds.of(trial))

    def _take_snapshot(self, trial: FlowTrial) -> TrialSnapshot:
        result = trial.result
        data: dict[FieldPath, Any] = {}
        for name, seen in result.state.items():
            if seen.status is not None:
                data[name, STATUS] = seen.status
            if seen.location:
                data[name, LOCATION] = own_data(seen.location, result.unique, self.plan.prefix)
            if seen.saved_by:
                data[name,] = [row_of(response, result.unique, self.plan.prefix) for response in seen.responses]
            else:
                data[name,] = own_data(seen.body, result.unique, self.plan.prefix)
        first = self.trials[0] if self.trials else trial
        observed = max((seen.unix_time for seen in result.state.values()), default=0.0)
        span = TrialSpan(result.unix_time, observed, first.result.unix_time)
        return TrialSnapshot(data, span, self.snapshots[self.trials[-1].index] if self.trials else None)


def class_of_fault(fault: StepFault) -> str:
    """Return the name under which `accept` lists a fault. Faults of different classes usually need different fixes."""
    service = name_of(fault.service)
    if not fault.is_background:
        return f"a fault in {service}"
    return f"a kill of {service}" if fault_traits(fault.name).kills_target else f"a lost message of {service}"


def _covers(plan: FlowPlan, entry: AcceptedFinding, schedule: Schedule) -> bool:
    actions = plan.routes_of(schedule.actions)
    if schedule.fault is None:
        return sorted(actions) in map(sorted, entry.pairs)
    return actions == (entry.interrupted,) and (not entry.by or class_of_fault(schedule.fault) in entry.by)


def orders_of(requests: Order, optional: Collection[int] = ()) -> list[Order]:
    """Return every order of the requests, and also those that lack requests whose index is `optional`."""
    indexes = range(len(requests))
    orders = (order for size in range(len(requests), -1, -1) for order in permutations(indexes, size))
    complete = (order for order in orders if all(index in order or index in optional for index in indexes))
    return list(dict.fromkeys(tuple(requests[index] for index in order) for order in complete))


def row_of(seen: ObservedValue, unique: str, prefix: str) -> dict[str, Any]:
    """Return one lookup as an element of its observer's array."""
    body = own_data(seen.body, unique, prefix)
    if isinstance(body, str):
        body = lines_by_template(body)
    row = dict(body) if isinstance(body, dict) else {"value": body}
    if seen.status is not None:
        row[STATUS] = seen.status
    if seen.location:
        row[LOCATION] = own_data(seen.location, unique, prefix)
    return row


def incomplete_observers(trial: FlowTrial, aborted: Collection[int]) -> dict[str, list[int]]:
    """Return the observers that may lack a lookup, each with the positions of its reliable lookups.

    A value from an `aborted` request is not reliable: it may be the `Location` of an error page.
    """
    positions_by_observer = {}
    responses = trial.result.responses
    unreliable = {responses[index].began for index in aborted}
    for name, seen in trial.result.state.items():
        saving = {index for index, action in enumerate(trial.schedule.actions) if action in seen.saved_by}
        # The response to a resent request may only say that the request is a duplicate.
        if saving.intersection(aborted) or (saving and trial.result.earlier_attempts and not seen.lookups):
            lookups = enumerate(seen.lookups)
            positions_by_observer[name] = [index for index, lookup in lookups if set(lookup.sources) - unreliable]
    return positions_by_observer


def with_lookups(snapshot: TrialSnapshot, positions_by_observer: Mapping[str, Sequence[int]]) -> TrialSnapshot:
    """Return a snapshot in which these observers have only the lookups at these positions."""
    if not positions_by_observer:
        return snapshot
    data = dict(snapshot.data)
    for name, positions in positions_by_observer.items():
        data[name,] = [data[name,][index] for index in positions]
    return replace(snapshot, data=data, reading=None)


def partial_views(serial: TrialSnapshot, incomplete: Mapping[str, Sequence[int]]) -> Iterator[TrialSnapshot]:
    """Yield each way in which a serial trial would look with no more lookups than the `incomplete` observers have."""
    choices = []
    for name, positions in incomplete.items():
        count = len(serial.data[name,])
        choices.append(combinations(range(count), min(count, len(positions))))
    for chosen in product(*choices):
        yield with_lookups(serial, dict(zip(incomplete, chosen, strict=True)))
