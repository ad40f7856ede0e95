"""Generates faults that hit a replica just after it sends or receives a message, or appends a record to its journal.

Unless the campaign lists the triggers, a run finds its own (see `rashomon.simulation.simulator.rare_events`). One stream causes
outages of busy replicas. Each outage starts an election or a recovery, whose steps are rare events, and the other streams
strike at those. After each fault, a stream usually waits until some requests have succeeded:

    outages          |== n1 cut off ==|    requests    |== n3 cut off ==|
    at rare events             |= n2 killed =|                            |= n3 killed =|

The events that a protocol declares are hints: some streams hit one of them again and again, even if it is frequent.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Mapping, Sequence
from typing import Literal, cast

from rashomon.common.fault_catalog import FAULTS, ISOLATE_LEADER, fault_traits
from rashomon.faults.fault import RunContext
from rashomon.harness.spec.run import FaultChoice, FaultStream, Trigger, TriggerEvent
from rashomon.node.protocols import protocol_traits
from rashomon.simulation.generate.option_values import log_uniform, randomize_options
from rashomon.simulation.updated import updated

RUN_PER_UNKNOWN_TIMER = 5
"""A timer that the system does not declare is assumed to fit into a run this many times."""

_MIN_DELAY_MS = 0.001  # from the event to the fault
_MAX_DELAY_MS = 30.0
_COOLDOWN_SECONDS = (0.02, 3.0)
_SHARE_WITH_COOLDOWN = 0.25  # of the triggers on a named event
_EVENT_SHARES = (0.1, 1.0)  # the range of probabilities that a named event triggers the fault

_SHARE_WITH_OUTAGES = 0.75  # of the runs
_SHARE_AT_LEADER = 0.35  # of the streams of outages
_SHARE_AT_MINORITY = 0.5  # of the streams of outages in a large cluster, which hardly notices the loss of one follower
_LARGE_CLUSTER = 5
_OUTAGE_SHARES = (0.03, 0.15)
_OUTAGE_RARITIES = (0.3, 0.7)
_REPLIES_BETWEEN_OUTAGES = (1, 4, 12, 25)
_TIMER_FACTORS = (1.3, 3.0)  # the length of an outage, as a multiple of a timer
_CHOICES_PER_TIMER = 2

_STREAM_COUNTS = (1, 1, 2)
_SHARE_WITH_HINT = 0.15  # of the streams
_SHARE_OUTLASTING_TIMERS = 0.4  # of the streams
_SHORT_CHOICES = 4
_RARITIES = (1.0, 1.5, 2.0)
_RARE_EVENT_SHARES = (0.05, 0.4)
_REPLIES_BETWEEN_FAULTS = (0, 1, 1, 4, 4, 12, 12, 25)  # with 0, one recovery after another is interrupted
_Hits = Literal["replica", "peer", "target"]
_HITS: tuple[_Hits, ...] = ("replica", "replica", "peer")

FaultPool = Sequence[FaultChoice]
"""The faults that a generator may choose from."""


def requested_streams(
    faults: FaultPool, triggers: Mapping[str, Sequence[str]], rng: random.Random
) -> Iterator[FaultStream]:
    """Yield a stream for each of the campaign's triggers whose fault is among `faults`."""
    faults_by_name = {fault.fault: fault for fault in faults}
    for name, events in triggers.items():
        for event in events if name in faults_by_name else ():
            if event != ISOLATE_LEADER:
                yield _at_named_event(faults_by_name[name], event, rng)


def discovering_streams(
    faults: FaultPool,
    hints: Sequence[str],
    timers: Sequence[float],
    context: RunContext,
    rng: random.Random,
) -> Iterator[FaultStream]:
    """Yield a stream of outages, and streams that strike at rare events or at one of the `hints`.

    `timers` has the system's timeouts in seconds.
    """
    faults = [fault for fault in faults if not fault_traits(fault.fault).needs_explicit_trigger]
    outages = [fault for fault in faults if fault_traits(fault.fault).outage_phrase]
    if outages and rng.random() < _SHARE_WITH_OUTAGES:
        target = context.leader_role if rng.random() < _SHARE_AT_LEADER else None
        if len(context.members) >= _LARGE_CLUSTER and not context.parts and rng.random() < _SHARE_AT_MINORITY:
            target = "minority"
        trigger = _rare_trigger(
            _OUTAGE_RARITIES, _OUTAGE_SHARES, _REPLIES_BETWEEN_OUTAGES, "target" if target else "replica", rng
        )
        choices = _outlasting(_choose(outages, rng), timers, rng, target or "one")
        yield FaultStream(choices=choices, every_seconds=None, trigger=trigger)
    for _ in range(rng.choice(_STREAM_COUNTS) if faults else 0):
        fault = _choose(faults, rng)
        if hints and rng.random() < _SHARE_WITH_HINT:
            yield _at_named_event(fault, rng.choice(hints), rng, rng.choice((0, 1, 1)))
            continue
        if fault in outages and rng.random() < _SHARE_OUTLASTING_TIMERS:
            choices = _outlasting(fault, timers, rng)
        else:
            choices = [_shorten(_aimed(fault, rng), rng) for _ in range(_SHORT_CHOICES)]
        trigger = _rare_trigger(_RARITIES, _RARE_EVENT_SHARES, _REPLIES_BETWEEN_FAULTS, rng.choice(_HITS), rng)
        yield FaultStream(choices=choices, every_seconds=None, trigger=trigger)


def aims_at_rare_events(streams: Sequence[FaultStream]) -> bool:
    return any(stream.trigger is not None and stream.trigger.rarity for stream in streams)


def possible_triggers(protocol: str) -> list[str]:
    """Return the events that a protocol declares, such as `send vote`, or `append term` for a journal record."""
    traits = protocol_traits(protocol)
    messages = traits.trigger_messages or ("",)
    records = traits.trigger_records or ("",)
    return message_events(messages) + [f"append {kind}".rstrip() for kind in records]


def message_events(message_types: Sequence[str]) -> list[str]:
    return [f"{event} {kind}".rstrip() for event in ("send", "deliver") for kind in message_types]


def _choose(faults: FaultPool, rng: random.Random) -> FaultChoice:
    return rng.choices(faults, [_weight(fault) for fault in faults])[0]


def _weight(fault: FaultChoice) -> float:
    """Prefer the faults that interrupt a procedure. Partitions come first, because they have many shapes."""
    traits = fault_traits(fault.fault)
    if traits.isolation is not None:
        return 12.0
    if traits.kills_target:
        return 9.0
    return 3.0 if traits.outage_phrase else 1.0


def _outlasting(
    fault: FaultChoice, timers: Sequence[float], rng: random.Random, target: str = "one"
) -> list[FaultChoice]:
    """Return variants of a fault that outlast each timer. Long variants get less weight, because they use up the run."""
    return [
        updated(
            _aimed(fault, rng, target),
            for_seconds=round(timer * log_uniform(rng, *_TIMER_FACTORS), 4),
            weight=max(round((min(timers) / timer) ** 1.3, 3), 0.001),
        )
        for timer in timers
        for _ in range(_CHOICES_PER_TIMER)
    ]


def _rare_trigger(
    rarities: Sequence[float], shares: tuple[float, float], replies: Sequence[int], hits: _Hits, rng: random.Random
) -> Trigger:
    return Trigger(
        event="any",
        rarity=rng.choice(rarities),
        share=round(log_uniform(rng, *shares), 3),
        after_ms=rng.choice((_MIN_DELAY_MS, round(log_uniform(rng, 1.0, _MAX_DELAY_MS), 3))),
        after_replies=rng.choice(replies),
        hits=hits,
    )


def _at_named_event(fault: FaultChoice, event: str, rng: random.Random, after_replies: int = 0) -> FaultStream:
    choice = _aimed(fault, rng)
    event_name, _, kind = event.partition(" ")
    share = round(log_uniform(rng, *_EVENT_SHARES), 3)
    delay_ms = round(log_uniform(rng, _MIN_DELAY_MS, _MAX_DELAY_MS), 3)
    cooldown = round(log_uniform(rng, *_COOLDOWN_SECONDS), 2)
    trigger = Trigger(
        event=cast(TriggerEvent, event_name),
        kind=kind,
        share=share,
        after_ms=rng.choice((_MIN_DELAY_MS, _MIN_DELAY_MS, delay_ms)),  # mostly at once
        cooldown_seconds=cooldown if rng.random() < _SHARE_WITH_COOLDOWN else 0.0,
        after_replies=after_replies,
    )
    return FaultStream(choices=[_shorten(choice, rng)], every_seconds=None, trigger=trigger)


def _aimed(fault: FaultChoice, rng: random.Random, target: str = "one") -> FaultChoice:
    """Choose options with which the fault hits one replica. A trigger may later replace the target."""
    traits = fault_traits(fault.fault)
    options = randomize_options(fault.named, FAULTS[fault.fault].Options, traits.option_values, rng).options
    placement = {} if traits.isolation is None else traits.isolation.for_trigger(fault.options, rng)
    return FaultChoice(fault=fault.fault, options={**options, "target": target, **placement})


def _shorten(fault: FaultChoice, rng: random.Random) -> FaultChoice:
    limits = fault_traits(fault.fault).trigger_seconds
    assert limits is not None
    return updated(fault, for_seconds=round(log_uniform(rng, *limits), 4))
