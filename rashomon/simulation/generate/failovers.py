"""Generates runs in which a program changes its leader again and again.

Most bugs of a consensus protocol need several leader changes in a row, with requests in flight. Random faults cause that
too rarely for the few hundred runs that a program gets. A program reports no roles, so the faults are triggered by messages
that only its leader sends or receives. Each fault lasts for about one or two elections, and the next follows at once:

    n0   leader |== cut off ==|                   leader |== cut off ==|
    n1                  leader |== cut off ==|
    n2                                 leader |== ... ==|

These runs have steady traffic. Most seeds instead get a sparse run from `rashomon.simulation.generate.failover_plans`.
"""

from __future__ import annotations

import random
from collections.abc import Iterator
from typing import cast

from rashomon.common.fault_catalog import FAULTS, fault_problem, fault_traits
from rashomon.faults.fault import RunContext
from rashomon.harness.spec.run import ExploreSpec, FaultChoice, FaultStream, RunSpec, Trigger, TriggerEvent
from rashomon.simulation.generate.failover_plans import DISTINCT_VALUES, with_failover_plan
from rashomon.simulation.generate.option_values import is_free, log_uniform, override_options, run_rng
from rashomon.simulation.generate.targeted_faults import aimable_outages, fault_names
from rashomon.simulation.generate.triggered_faults import FaultPool
from rashomon.simulation.updated import updated

SHARE_WITH_FAILOVERS = 0.85
SHARE_WITH_PLAN = 0.85  # of the runs with failovers

# Times are multiples of `ExploreSpec.election_seconds`.
_RUN_LENGTHS = (10.0, 18.0)
_FAULT_LENGTHS = (1.1, 3.0)
_COOLDOWNS = (0.05, 1.0)
_TRIGGER_DELAYS = (0.005, 0.3)
_JITTERS = (0.02, 0.12)
_REQUESTS_PER_ELECTION = (12.0, 36.0)

_MAX_JITTER_PER_TIMEOUT = 0.04  # a request takes several hops, and must be able to succeed within the clients' timeout
# Without shared keys, a compare-and-set of distinct values never succeeds, so its acknowledgment would trigger nothing.
_WORKLOAD_OPTIONS = {**DISTINCT_VALUES, "shared_keys": (4, 12, 12, 30)}
_CHOICES_PER_STREAM = 6
_CLIENTS_PER_NODE = (4, 8, 8)  # many clients wait for a node that is cut off
_SHARE_WITH_MESSAGE_FAULT = 0.35
_SHARE_AT_ACKNOWLEDGMENT = 0.45
_SHARE_WITH_OVERLAP = 0.7
_SHARE_WITH_JITTER = 0.7


def add_failovers(
    run: RunSpec, faults: FaultPool, allowed: ExploreSpec, context: RunContext, max_seconds: float
) -> RunSpec:
    """For some seeds, replace the faults and the pace of a run. `faults` lists all faults that the campaign allows."""
    rng = run_rng(run.seed, "failovers")
    unit = allowed.election_seconds
    usable = [fault for fault in faults if not fault_problem(fault.fault, fault.options, context)]
    outages = aimable_outages(usable)
    if not (outages and allowed.leader_events) or allowed.triggers is not None or rng.random() >= SHARE_WITH_FAILOVERS:
        return run
    if rng.random() < SHARE_WITH_PLAN and (planned := with_failover_plan(run, usable, allowed)):
        return planned
    seconds = min(round(unit * rng.uniform(*_RUN_LENGTHS), 1), max_seconds)
    splits = [fault for fault in usable if fault_traits(fault.fault).isolation and "target" not in fault.stated]
    streams = [_hit_leaders(outages, splits, allowed, rng)]
    streams += _disturb_messages(usable, seconds, unit, rng)
    name = "+".join(fault_names(streams))
    simulation = run.simulation
    if allowed.network and rng.random() < _SHARE_WITH_JITTER:  # elections overlap only if messages take long enough
        jitter = min(unit * rng.uniform(*_JITTERS), run.clients.timeout_seconds * _MAX_JITTER_PER_TIMEOUT)
        simulation = updated(simulation, jitter_ms=max(simulation.jitter_ms, round(jitter * 1000, 2)))
    clients = {
        "concurrency": min(200, run.replicas * rng.choice(_CLIENTS_PER_NODE)) if run.clients.concurrency > 1 else 1,
        "rate_per_second": round(rng.uniform(*_REQUESTS_PER_ELECTION) / unit, 2),
        # A request to a deposed leader should still be pending when that node rejoins.
        "timeout_seconds": max(run.clients.timeout_seconds, round(unit * rng.choice((0, 0, 4)), 2)),
    }
    return updated(
        run,
        duration_seconds=seconds,
        nemesis=updated(run.nemesis, name=name, streams=streams),
        workload=override_options(run.workload, _WORKLOAD_OPTIONS, rng),
        simulation=simulation,
        clients=updated(run.clients, **clients),
    )


def _hit_leaders(outages: FaultPool, splits: FaultPool, allowed: ExploreSpec, rng: random.Random) -> FaultStream:
    """Return a stream of `outages` of the current leader. In some runs, the campaign's own partitions are mixed in."""
    unit = allowed.election_seconds
    choices = []
    share_of_splits = rng.choice((0.0, 0.0, 0.0, 0.5)) if splits else 0.0
    for _ in range(_CHOICES_PER_STREAM):
        fault = rng.choice(outages)
        options = fault.options
        if rng.random() < share_of_splits:
            fault = rng.choice(splits)
            options = fault.options
        elif (isolation := fault_traits(fault.fault).isolation) is not None:
            options = options | isolation.for_long_isolation("one", options, fault.stated, rng)
        seconds = round(unit * log_uniform(rng, *_FAULT_LENGTHS), 3)
        choices.append(FaultChoice(fault=fault.fault, options=options, for_seconds=seconds))
    return FaultStream(choices=choices, every_seconds=None, trigger=_leader_trigger(allowed, rng))


def _leader_trigger(allowed: ExploreSpec, rng: random.Random) -> Trigger:
    """Choose when a leader is hit: at one of its own events, or just after it has acknowledged an update to a client."""
    unit = allowed.election_seconds
    event, _, kind = rng.choice(allowed.leader_events).partition(" ")
    trigger = Trigger(
        event=cast(TriggerEvent, event),
        kind=kind,
        share=rng.choice((0.1, 0.3, 1.0)),
        after_ms=rng.choice((0.001, round(1000 * unit * log_uniform(rng, *_TRIGGER_DELAYS), 3))),
        cooldown_seconds=rng.choice((0.0, round(unit * log_uniform(rng, *_COOLDOWNS), 3))),
        # A leader that is cut off keeps sending, and would trigger its own isolation forever.
        per_replica=event == "deliver" and rng.random() < _SHARE_WITH_OVERLAP,
    )
    received = [event for event in allowed.leader_events if event.startswith("deliver")]
    if not (received and allowed.acknowledgments) or rng.random() >= _SHARE_AT_ACKNOWLEDGMENT:
        return trigger
    return Trigger(
        kind=rng.choice(allowed.acknowledgments),
        leader_event=rng.choice(received),
        per_replica=rng.random() < _SHARE_WITH_OVERLAP,
    )


def _disturb_messages(faults: FaultPool, seconds: float, unit: float, rng: random.Random) -> Iterator[FaultStream]:
    """Yield message faults that last for the whole run. A delayed message can arrive a few elections later."""
    for fault in faults:
        if fault_traits(fault.fault).category == "message" and rng.random() < _SHARE_WITH_MESSAGE_FAULT:
            late_ms = min(round(1000 * unit * rng.choice((0.5, 1.5, 3))), 10_000)
            chosen = {"share": rng.choice((0.15, 0.3, 0.5)), "late_ms": late_ms, "within_ms": late_ms}
            model = FAULTS[fault.fault].Options
            free = {
                name: value
                for name, value in chosen.items()
                if name in model.model_fields and is_free(fault.named, name, model)
            }
            choice = FaultChoice(fault=fault.fault, options=fault.options | free, for_seconds=seconds)
            yield FaultStream(choices=[choice], at_seconds=[0.0])
