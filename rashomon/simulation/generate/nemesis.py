"""Generates the faults of a randomized run: which of the campaign's faults it uses, their options, and their schedule."""

from __future__ import annotations

import random

from rashomon.common.fault_catalog import FAULTS, fault_problem, fault_traits
from rashomon.faults.fault import RunContext
from rashomon.faults.schedule import max_concurrent, plan_injections
from rashomon.harness.engine.nemesis import MAX_ACTIVE_FAULTS
from rashomon.harness.spec.run import ExploreSpec, FaultChoice, FaultStream, NemesisSpec
from rashomon.simulation.generate.option_values import log_uniform, randomize_options, run_rng
from rashomon.simulation.generate.targeted_faults import (
    FaultSpace,
    add_targeted_faults,
    fault_names,
    is_aimed,
    is_long_isolation,
)
from rashomon.simulation.generate.triggered_faults import FaultPool
from rashomon.simulation.updated import updated

MAX_SMALL_POOL = 4  # If a campaign has at most this many faults, a run uses half of them on average.
# If a campaign has more than `MAX_SMALL_POOL` faults, a run uses one of these fractions of them. With many faults at
# once, a cluster makes no progress.
_FAULT_SHARES = (0.1, 0.15, 0.25, 0.5)
_QUIET_FACTOR = 1.5  # The interval between injections of a fault is at least this multiple of its duration.
_INTERVAL_SECONDS = (0.4, 5.0)  # between injections of one fault
_FAULT_SECONDS = (0.02, 3.0)
_SECONDS_TO_FIND_LEADER = 1.5
_SECONDS_BETWEEN_CHANGES = (0.3, 2.0)
_LASTING_SKEW_SHARE = 0.25
_SKEWS_PER_RUN = 4


def generate_nemesis(
    space: FaultSpace, allowed: ExploreSpec, duration: float, has_bursts: bool, seed: int
) -> NemesisSpec:
    """Generate the random and the targeted faults of a run that lasts for `duration` seconds."""
    pool = space.pool
    context = space.context
    rng = run_rng(seed, "faults")
    share = run_rng(seed, "fault", "share").choice(_FAULT_SHARES) if len(pool) > MAX_SMALL_POOL else 0.5
    chosen = [number for number in range(len(pool)) if run_rng(seed, "fault", number).random() < share]
    if not chosen and pool and rng.random() < 0.9:
        chosen = [rng.randrange(len(pool))]
    choices = [_randomize_fault(pool[number], context, run_rng(seed, "options", number)) for number in chosen]
    streams = _generate_schedule([choice for choice in choices if choice is not None], rng)
    streams = add_targeted_faults(streams, space, allowed, seed)
    if is_aimed(allowed, seed):
        streams += _membership_changes(pool, context, run_rng(seed, "membership"))
        streams += _lasting_skew(pool, context, duration, run_rng(seed, "lasting skew"))
    if has_bursts:
        streams = [_begin_later(stream) if is_long_isolation(stream) else stream for stream in streams]
    while max_concurrent(plan_injections(streams, duration, seed)) > MAX_ACTIVE_FAULTS:
        streams.pop()
    kinds = sorted({choice.fault for choice in pool})
    return NemesisSpec(name="+".join(fault_names(streams)) or "none", streams=streams, allowed=kinds)


def _membership_changes(pool: FaultPool, context: RunContext, rng: random.Random) -> list[FaultStream]:
    """Generate frequent membership changes, if the campaign has any. No other fault would start this procedure."""
    changes = [fault for fault in pool if fault_traits(fault.fault).category == "membership"]
    chosen = rng.choices(changes, k=rng.randint(1, 3)) if changes else []
    return [
        FaultStream(
            choices=[choice],
            every_seconds=round(choice.for_seconds + log_uniform(rng, *_SECONDS_BETWEEN_CHANGES), 2),
            first_seconds=round(rng.uniform(*_SECONDS_BETWEEN_CHANGES), 2),
        )
        for fault in chosen
        if (choice := _randomize_fault(fault, context, rng)) is not None
    ]


def _lasting_skew(pool: FaultPool, context: RunContext, duration: float, rng: random.Random) -> list[FaultStream]:
    """In some runs, keep changing clocks, if the campaign allows it. A wrong clock does harm only during another fault."""
    faults = [fault for fault in pool if fault_traits(fault.fault).skews_clocks]
    if not faults or rng.random() >= _LASTING_SKEW_SHARE:
        return []
    seconds = max(1.0, round(duration / _SKEWS_PER_RUN, 2))
    variants = (_randomize_fault(fault, context, rng) for fault in rng.choices(faults, k=_SKEWS_PER_RUN))
    choices = [updated(choice, for_seconds=seconds) for choice in variants if choice is not None]
    return [FaultStream(choices=choices, every_seconds=seconds, first_seconds=0.0)] if choices else []


def _begin_later(isolation: FaultStream) -> FaultStream:
    """Delay the isolation of the leader until the clients have found the leader, so that their burst reaches it."""
    return updated(isolation, first_seconds=isolation.first_seconds + _SECONDS_TO_FIND_LEADER)


def _randomize_fault(fault: FaultChoice, context: RunContext, rng: random.Random) -> FaultChoice | None:
    """Choose a random duration, weight and options for a fault. Return None if ten attempts give no supported options."""
    for_seconds = round(log_uniform(rng, *_FAULT_SECONDS), 2)
    for _ in range(10):
        options = randomize_options(
            fault.named, FAULTS[fault.fault].Options, fault_traits(fault.fault).option_values, rng
        ).options
        if fault_problem(fault.fault, options, context) is None:
            weight = rng.choice((1.0, 1.0, 4.0))
            return updated(fault, options=options, for_seconds=for_seconds, weight=weight)
    return None


def _generate_schedule(faults: FaultPool, rng: random.Random) -> list[FaultStream]:
    """Generate a random schedule. Either each fault gets a separate interval, or all faults take turns in a single stream."""
    if not faults:
        return []
    groups = [list(faults)] if rng.random() < 0.3 else [[fault] for fault in faults]
    return [
        FaultStream(
            choices=group,
            every_seconds=max(
                round(log_uniform(rng, *_INTERVAL_SECONDS), 2),
                round(_QUIET_FACTOR * max(fault.for_seconds for fault in group), 2),
            ),
            first_seconds=round(rng.uniform(0.0, 3.0), 2),
        )
        for group in groups
    ]
