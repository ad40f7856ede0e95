"""Generates targeted faults, which strike when they can do the most harm instead of at a random time.

At a random time most replicas are idle, and a fault changes little. There are three kinds of targeted faults:

- Isolated leader: the leader is repeatedly partitioned for several seconds, while the other replicas elect a new one.
  Sometimes the partition is one-way, or hits another replica.
- Staggered crash: the leader crashes, the other replicas continue without it and then crash too, and all restart
  together. This is used only if the campaign has no partitions, since an isolated leader falls behind in the same way.
- Triggered fault: see `rashomon.simulation.generate.triggered_faults`.

Only the campaign's faults are used, and only if the campaign does not set their target or the shape of a partition. A
fault's `FaultTraits` say whether it can isolate a replica, kill it, or be triggered.
`rashomon.simulation.simulator.triggers` injects the triggered faults during the run.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from dataclasses import dataclass

from rashomon.common.fault_catalog import FAULTS, ISOLATE_LEADER, fault_problem, fault_traits
from rashomon.faults.fault import RunContext
from rashomon.harness.mappings import without_keys
from rashomon.harness.spec.run import ExploreSpec, FaultChoice, FaultStream
from rashomon.simulation.generate.option_values import (
    is_free,
    log_uniform,
    run_rng,
)
from rashomon.simulation.generate.triggered_faults import (
    FaultPool,
    discovering_streams,
    message_events,
    requested_streams,
)
from rashomon.simulation.updated import updated

# The fraction of runs that get each kind of targeted fault.
SHARE_WITH_TRIGGERED_FAULTS = 0.6
SHARE_WITH_ISOLATED_LEADER = 0.4  # of the other runs, if the campaign has partitions
SHARE_IF_REQUESTED = 0.9  # replaces the two values above if the campaign's `explore.triggers` requests such faults
SHARE_WITH_STAGGERED_CRASH = 0.2  # if the campaign has kills and no partitions
SHARE_WITHOUT_RANDOM_FAULTS = 0.67  # among runs with targeted faults; some bugs need an otherwise quiet cluster
SHARE_WITH_CRASHES = 0.5  # among runs with an isolated leader, if the campaign has kills

_ISOLATION_SECONDS = (3.0, 6.0)
_CRASH_INTERVAL_SECONDS = (0.25, 3.0)
_CRASH_SECONDS = (0.01, 0.3)
# From the leader's crash until all replicas crash. This is usually longer than a failover.
_STAGGER_SECONDS = (1.0, 3.0)


@dataclass(frozen=True)
class FaultSpace:
    """The faults that a run may use, and what is known about its system for aiming them."""

    context: RunContext
    pool: FaultPool
    """All faults that the campaign allows."""
    aimable: FaultPool
    """The faults from which targeted faults are made."""
    timers: Sequence[float]
    """The system's timeouts in seconds, which some outages outlast."""
    declared_events: Sequence[str] = ()
    """The trigger events that the system declares, such as `send vote`."""
    time_scale: float = 1.0
    """A factor for the duration of faults at the triggers that the campaign lists."""


def is_aimed(allowed: ExploreSpec, seed: int) -> bool:
    """Return whether the run of this seed aims at rare events."""
    return allowed.triggers is None and run_rng(seed, "rare events").random() < SHARE_WITH_TRIGGERED_FAULTS


def add_targeted_faults(
    random_faults: Sequence[FaultStream], space: FaultSpace, allowed: ExploreSpec, seed: int
) -> list[FaultStream]:
    """Return the fault streams of a run. In some runs, targeted faults are added to the `random_faults` or replace them."""
    triggers = allowed.triggers
    faults = space.aimable
    context = space.context
    # The names of the random streams must not change, or seeds would generate different runs.
    rng = run_rng(seed, "aim")
    without_random_faults = rng.random() < SHARE_WITHOUT_RANDOM_FAULTS
    isolation_sample, triggers_sample = rng.random(), rng.random()
    isolation = []
    triggered = []
    is_isolation_requested = any(ISOLATE_LEADER in events for events in (triggers or {}).values())
    if is_aimed(allowed, seed) or (triggers and triggers_sample < SHARE_IF_REQUESTED):
        triggered = _generate_triggered_faults(space, allowed, seed)
    if triggered and triggers is None:
        return (
            triggered if without_random_faults else [*rng.sample(random_faults, min(1, len(random_faults))), *triggered]
        )
    if isolation_sample < (SHARE_IF_REQUESTED if is_isolation_requested else SHARE_WITH_ISOLATED_LEADER):
        isolation = _generate_leader_isolation(faults, context, is_isolation_requested, run_rng(seed, "siege"))
    crashes = _generate_staggered_crash(faults, context, run_rng(seed, "staggered crash"))
    kept = [] if without_random_faults and (triggered or crashes or len(isolation) > 1) else list(random_faults)
    if isolation:  # another partition at the same time would hide the isolated leader
        isolating = [fault.fault for fault in faults if _can_isolate(fault)]
        kept = [rest for stream in kept if (rest := without_fault(stream, *isolating)) is not None]
    return [*kept, *isolation, *crashes, *triggered]


def aimable_outages(faults: FaultPool) -> list[FaultChoice]:
    """Return the faults that separate a program's node from its peers, and that may be aimed at any node."""
    outages = (free_if_random(fault) for fault in faults if fault_traits(fault.fault).outage_phrase)
    return [fault for fault in outages if fault_traits(fault.fault).trigger_seconds and _has_free_target(fault)]


def free_if_random(fault: FaultChoice) -> FaultChoice:
    """Allow aiming a fault that the campaign directs at one random replica, as the campaigns of `--nemesis` do."""
    placement = fault_traits(fault.fault).options_for_replica("one")
    if any(fault.options.get(name) != value for name, value in placement.items()):
        return fault
    options = without_keys(fault.options, placement)
    return updated(fault, options=options, stated=[name for name in fault.stated if name in options])


def _lengthen(stream: FaultStream, factor: float) -> FaultStream:
    choices = [updated(choice, for_seconds=round(choice.for_seconds * factor, 4)) for choice in stream.choices]
    return updated(stream, choices=choices)


def _generate_triggered_faults(space: FaultSpace, allowed: ExploreSpec, seed: int) -> list[FaultStream]:
    usable = [
        fault
        for fault in space.aimable
        if fault_traits(fault.fault).trigger_seconds
        and _has_free_target(fault)
        and not fault_problem(fault.fault, fault.options, space.context)
    ]
    rng = run_rng(seed, "strikes")
    if allowed.triggers is None:
        hints = message_events(allowed.message_types) or space.declared_events
        return list(discovering_streams(usable, hints, space.timers, space.context, rng))
    return [_lengthen(stream, space.time_scale) for stream in requested_streams(usable, allowed.triggers, rng)]


def _generate_leader_isolation(
    faults: FaultPool, context: RunContext, is_requested: bool, rng: random.Random
) -> list[FaultStream]:
    """Generate a stream that repeatedly isolates the leader. If the campaign has kills, half of the runs also get a
    stream that crashes followers.

    Unless the campaign explicitly requests `isolate-leader`, the partition may also be one-way or hit another replica.
    """
    partition = next((fault for fault in faults if _can_isolate(fault) and _has_free_target(fault)), None)
    if partition is None or (cut := fault_traits(partition.fault).isolation) is None:
        return []
    target = context.leader_role or "one"
    if is_requested:
        chosen = cut.isolate(target)
    else:
        chosen = cut.for_long_isolation(rng.choice((target, target, "one")), partition.options, partition.stated, rng)
    options = {**partition.options, **chosen}
    for_seconds = round(rng.uniform(*_ISOLATION_SECONDS), 2)
    isolation = FaultStream(
        choices=[FaultChoice(fault=partition.fault, options=options, for_seconds=for_seconds)],
        # The interval is longer than the partition even with the smallest jitter, so partitions never overlap.
        every_seconds=round(for_seconds * 1.25 + rng.uniform(0.3, 2.0), 2),
        first_seconds=round(rng.uniform(0.1, 1.0), 2),
    )
    crashes = _generate_follower_crashes(faults, context, rng)
    return [isolation, *crashes] if rng.random() < SHARE_WITH_CRASHES else [isolation]


def is_long_isolation(stream: FaultStream) -> bool:
    """Return whether a scheduled stream isolates a replica for long enough that another replica can take over as leader."""
    return stream.trigger is None and any(
        _can_isolate(choice) and choice.for_seconds >= _ISOLATION_SECONDS[0] for choice in stream.choices
    )


def _generate_follower_crashes(faults: FaultPool, context: RunContext, rng: random.Random) -> list[FaultStream]:
    """Generate a stream that periodically kills and restarts a follower, or any replica if the protocol has no leader."""
    kill = _find_kill(faults)
    if kill is None:
        return []
    options = {**kill.options, "target": "one" if context.leader_role is None else "follower"}
    for_seconds = round(log_uniform(rng, *_CRASH_SECONDS), 3)
    choice = FaultChoice(fault=kill.fault, options=options, for_seconds=for_seconds)
    interval = round(log_uniform(rng, *_CRASH_INTERVAL_SECONDS), 2)
    return [FaultStream(choices=[choice], every_seconds=interval, first_seconds=1.0)]


def _generate_staggered_crash(faults: FaultPool, context: RunContext, rng: random.Random) -> list[FaultStream]:
    """In some runs, generate two streams that crash the leader first and all replicas later, and restart them together.

    The former leader then restarts with outdated data. Random kills never cause this, because each is healed before the
    next.

        leader  |==============|
        all               |====|
    """
    kill = _find_kill(faults)
    has_partitions = any(_can_isolate(fault) for fault in faults)
    if kill is None or has_partitions or rng.random() >= SHARE_WITH_STAGGERED_CRASH:
        return []
    first = rng.uniform(0.3, 1.0)
    second = first + rng.uniform(*_STAGGER_SECONDS)
    end = second + log_uniform(rng, *_CRASH_SECONDS)
    return [
        FaultStream(
            choices=[
                FaultChoice(
                    fault=kill.fault, options={**kill.options, "target": target}, for_seconds=round(end - at, 3)
                )
            ],
            every_seconds=None,
            at_seconds=[round(at, 3)],
        )
        for target, at in ((context.leader_role or "one", first), ("all", second))
    ]


def _can_isolate(fault: FaultChoice) -> bool:
    return fault_traits(fault.fault).isolation is not None


def _find_kill(faults: FaultPool) -> FaultChoice | None:
    """Return the first fault that kills replicas and whose target the campaign does not set, or None."""
    return next((fault for fault in faults if fault_traits(fault.fault).kills_target and _has_free_target(fault)), None)


def _has_free_target(fault: FaultChoice) -> bool:
    """Return whether the campaign sets neither the target of the fault nor the shape of a partition."""
    model = FAULTS[fault.fault].Options
    options = fault_traits(fault.fault).placement_options
    return all(option in model.model_fields and is_free(fault.named, option, model) for option in options)


def without_fault(stream: FaultStream, *faults: str) -> FaultStream | None:
    """Return the stream without the named faults, or None if no fault remains in it."""
    choices = [choice for choice in stream.choices if choice.fault not in faults]
    return updated(stream, choices=choices) if choices else None


def fault_names(streams: Sequence[FaultStream]) -> list[str]:
    """Return the distinct names of the streams' faults, in order."""
    return list(dict.fromkeys(choice.fault for stream in streams for choice in stream.choices))
