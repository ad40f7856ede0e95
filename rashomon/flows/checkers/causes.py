"""Groups the trials that differ from every serial order by their cause, and decides which causes are confirmed.

An application may choose at random, so a schedule can differ from the serial trials by luck. If the schedule made no
difference, each unusual outcome would be as likely in a serial trial. A cause is confirmed once the probability that all of
them fell on the schedule is at most `FlowPlan.max_chance` (Fisher's exact test). These counts suffice for 1 in 1,000:

    wrong trials of the schedule   7 of 7   3 of 3   2 of 2   10 of 100
    trials of each serial order    6        17       44       95
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from itertools import takewhile
from math import comb
from typing import NamedTuple

from rashomon.checking.history.flow_trials import FlowTrial, Schedule, TrialMessage
from rashomon.common.fault_catalog import fault_traits
from rashomon.faults.cluster import CLIENT
from rashomon.flows.checkers.harm import Harm, harm_of
from rashomon.flows.checkers.serial import HALF_DONE, REPETITIONS, WRONG_STATE, Deviation, Order, SerialModel

MAX_CHANCE = 0.001
"""The `FlowPlan.max_chance` of new runs."""


@dataclass
class RaceCause:
    """Trials that probably show the same bug. The worst comes first, and then the easiest to repeat and to explain."""

    deviations: list[Deviation]
    proof: Deviation | None = None
    """A trial whose schedule has shown the anomaly too often for luck, while the serial orders were repeated too."""


def find_causes(model: SerialModel) -> list[RaceCause]:
    compared = map(model.compare, model.concurrent_trials)
    causes: list[RaceCause] = []
    for deviation in sorted((found for found in compared if found and found.anomaly), key=partial(_rank, model)):
        related = (cause for cause in causes if any(are_related(model, deviation, known) for known in cause.deviations))
        if cause := next(related, None):
            cause.deviations.append(deviation)
        else:
            causes.append(RaceCause([deviation]))
    for cause in causes:
        cause.proof = next((found for found in cause.deviations if _is_confirmed(model, cause, found)), None)
    return causes


def unproved_damage(model: SerialModel, cause: RaceCause) -> list[Deviation]:
    """Return the deviations of a cause that are worse than its proof, or all of them if it has none."""
    if cause.proof is None:
        return cause.deviations
    proved = harm_of(model, cause.proof)
    return [deviation for deviation in cause.deviations if harm_of(model, deviation) < proved]


def is_proved(model: SerialModel, schedule: Schedule) -> bool:
    """Return whether a schedule has shown an anomaly too often for luck."""
    return any(
        _is_confirmed(model, cause, deviation)
        for cause in find_causes(model)
        for deviation in cause.deviations
        if deviation.trial.schedule == schedule
    )


def held_message(trial: FlowTrial) -> TrialMessage | None:
    return next((message for message in trial.result.messages if message.is_held), None)


def before_hold(messages: Sequence[TrialMessage]) -> list[TrialMessage]:
    return list(takewhile(lambda message: not message.is_held, messages))


class _ProofRank(NamedTuple):
    """The sort key that puts the best proof first."""

    harm: Harm
    requests: int
    mildness: int
    is_uncontrolled: bool
    """After a blocked request is released, the order of the messages is no longer controlled."""
    has_no_hold: bool
    holds_no_write: bool
    trial: int


def _rank(model: SerialModel, deviation: Deviation) -> _ProofRank:
    trial = deviation.trial
    held = held_message(trial)
    return _ProofRank(
        harm=harm_of(model, deviation),
        requests=len(trial.schedule.requests),
        mildness={WRONG_STATE: 0, HALF_DONE: 1}.get(deviation.anomaly or "", 2),
        is_uncontrolled=trial.result.overlap != "ran",
        has_no_hold=trial.schedule.hold is None,
        holds_no_write=not (held and held.writes),
        trial=trial.index,
    )


def are_related(model: SerialModel, first: Deviation, second: Deviation) -> bool:
    """Return whether two trials damage the same field, with the same actions or with the same hold."""
    schedule = first.trial.schedule
    other = second.trial.schedule
    if need_separate_fixes(schedule, other):
        return False
    shares_field = not set(first.fields).isdisjoint(second.fields)
    if shares_field and schedule.fault and schedule != other:
        # Every early fault also omits the last write, so one common field says little about the cause.
        shares_field = _damaged_observers(first) == _damaged_observers(second)
    if sorted(schedule.actions) == sorted(other.actions):
        # With write skew, the same state differs from each serial order in another field.
        is_same_state = model.state(first.trial) == model.state(second.trial)
        return shares_field or is_same_state or not (first.fields and second.fields)
    if shares_field and schedule.hold_name and schedule.hold_name == other.hold_name:
        return True
    if schedule.fault or other.fault or schedule.hold is None or schedule.hold != other.hold:
        return False
    is_same_damage = shares_field or not (first.fields or second.fields)
    return is_same_damage and _run_same_code(first.trial, second.trial)


def need_separate_fixes(first: Schedule, second: Schedule) -> bool:
    """Return whether two faults show different bugs, even if they leave the same state."""
    if first.fault is None or second.fault is None:
        return False
    if len({first.fault.service, second.fault.service} - {CLIENT}) > 1:
        return True
    if first.hold and second.hold and first.fault.is_background != second.fault.is_background:
        return True
    # A worker can retry after an error. If it is killed, something else has to deliver its job again.
    is_in_worker = first.fault.is_background or second.fault.is_background
    return is_in_worker and fault_traits(first.fault.name).kills_target != fault_traits(second.fault.name).kills_target


def _damaged_observers(deviation: Deviation) -> set[str]:
    return {observer for observer, *_ in deviation.fields}


def _run_same_code(first: FlowTrial, second: FlowTrial) -> bool:
    """Return whether the held requests send the same statements, as one request by two users does."""
    points = [message.point for message in first.messages_of(0)]
    other_points = [message.point for message in second.messages_of(0)]
    return points == other_points and all(point.text for point in points)


def _is_confirmed(model: SerialModel, cause: RaceCause, deviation: Deviation) -> bool:
    schedule = deviation.trial.schedule
    same = [
        found for found in cause.deviations if (found.trial.schedule, found.anomaly) == (schedule, deviation.anomaly)
    ]
    first = min(found.trial.index for found in same)
    orders = model.relevant_orders(deviation.trial)
    serial = [model.serial.get(order, []) for order in orders]
    are_orders_repeated = all(len(trials) >= REPETITIONS and trials[-1].index > first for trials in serial)
    return are_orders_repeated and len(same) >= REPETITIONS and rules_out_luck(model, schedule, len(same), orders)


def rules_out_luck(model: SerialModel, schedule: Schedule, wrong_trials: int, orders: Sequence[Order]) -> bool:
    """Return whether a random outcome is unlikely to occur in this many trials of a schedule, but in none of its orders.

    Orders that differ only in their replicas run the same code, so their trials count together.
    """
    serial_trials = min(Counter(trial.schedule.actions for trial in model.trials_of(orders)).values())
    tried = sum(trial.is_concurrent for trial in model.trials_with(schedule))
    return comb(tried, wrong_trials) / comb(tried + serial_trials, wrong_trials) <= model.plan.max_chance
