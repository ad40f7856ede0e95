"""Groups the trials that differ from every serial order by their cause, and decides which causes are confirmed."""

from __future__ import annotations

from dataclasses import dataclass

from rashomon.harness.checkers.flows.serial import HALF_DONE, REPETITIONS, WRONG_STATE, Deviation, SerialModel
from rashomon.harness.history.flow_trials import FlowTrial, TrialMessage


@dataclass
class RaceCause:
    """Trials that probably show the same bug. The one that is easiest to repeat and to explain comes first."""

    deviations: list[Deviation]
    proof: Deviation | None = None
    """A trial whose schedule has shown the anomaly again, after the serial orders were repeated too."""


def find_causes(model: SerialModel) -> list[RaceCause]:
    compared = (model.compare(trial) for trial in model.trials if trial.is_concurrent)
    causes: list[RaceCause] = []
    for deviation in sorted((found for found in compared if found and found.anomaly), key=_rank):
        related = (cause for cause in causes if any(are_related(model, deviation, known) for known in cause.deviations))
        if cause := next(related, None):
            cause.deviations.append(deviation)
        else:
            causes.append(RaceCause([deviation]))
    for cause in causes:
        cause.proof = next((found for found in cause.deviations if _is_confirmed(model, cause, found)), None)
    return causes


def held_message(trial: FlowTrial) -> TrialMessage | None:
    return next((message for message in trial.result.messages if message.is_held), None)


def _rank(deviation: Deviation) -> tuple[object, ...]:
    trial, held = deviation.trial, held_message(deviation.trial)
    severity = {WRONG_STATE: 0, HALF_DONE: 1}.get(deviation.anomaly or "", 2)
    # After a blocked request is released, the order of the messages is no longer controlled.
    return (
        len(trial.schedule.requests),
        severity,
        trial.result.overlap != "ran",
        trial.schedule.hold is None,
        not (held and held.writes),
        trial.index,
    )


def are_related(model: SerialModel, first: Deviation, second: Deviation) -> bool:
    """Return whether two trials damage the same field, with the same actions or with the same hold."""
    schedules = first.trial.schedule, second.trial.schedule
    if len({schedule.fault.is_background for schedule in schedules if schedule.fault and schedule.hold}) > 1:
        return False  # a request and its worker need separate fixes
    shares_field = not set(first.fields).isdisjoint(second.fields)
    if schedules[0].fault and schedules[0] != schedules[1]:
        # Every early fault also omits the last write, so one common field says little about the cause.
        shares_field &= {path[0] for path in first.fields} == {path[0] for path in second.fields}
    if sorted(schedules[0].actions) == sorted(schedules[1].actions):
        # With write skew, the same state differs from each serial order in another field.
        is_same_state = model.state(first.trial) == model.state(second.trial)
        return shares_field or is_same_state or not (first.fields and second.fields)
    if schedules[0].hold_name == schedules[1].hold_name != "" and shares_field:
        return True
    # Actions that send the same statements, such as one request by two users, probably run the same code.
    points = [[message.point for message in found.trial.messages_of(0)] for found in (first, second)]
    is_same_code = points[0] == points[1] and all(point.text for point in points[0])
    is_same_hold = schedules[0].hold == schedules[1].hold is not None and not any(each.fault for each in schedules)
    return is_same_code and is_same_hold and (shares_field or not (first.fields or second.fields))


def _is_confirmed(model: SerialModel, cause: RaceCause, deviation: Deviation) -> bool:
    schedule = deviation.trial.schedule
    same = [
        found for found in cause.deviations if (found.trial.schedule, found.anomaly) == (schedule, deviation.anomaly)
    ]
    first = min(found.trial.index for found in same)
    orders = [model.serial.get(order, []) for order in model.relevant_orders(deviation.trial)]
    are_orders_repeated = all(len(trials) >= REPETITIONS and trials[-1].index > first for trials in orders)
    return are_orders_repeated and len(same) >= REPETITIONS
