"""Generates random variations of a run, for findings that depend on a coincidence of timing.

For example, a finding may need a message that is in flight just when its sender is partitioned. Removing anything else
from the run shifts all later times and destroys the coincidence. Two kinds of variation can bring it back:

    generate_similar_run   a new run of a few seconds, with the same protocol and workload and some of the faults
    perturb                the same scenario without one or two faults, and with slightly shifted times

Removing one request changes a program's later random numbers, and with them the winner of every later election. Most
removals from a long run therefore lose the finding by chance. `random_excerpt` keeps only a few consecutive faults, so the
run is fast enough to be tried with many seeds, until the elections end as they did before.

    run        --w--[fault]--[fault]---[fault]-w-[fault]--[fault]--r      w, r: the operations that prove the finding
    excerpt                        --w-[fault]-w-[fault]-r
"""

from __future__ import annotations

import random
from collections.abc import Sequence

from rashomon.faults.schedule import MIN_INJECTION_SECONDS, subseed
from rashomon.harness.campaign.case_names import without_seed
from rashomon.harness.spec.run import (
    FaultChoice,
    FaultStream,
    Named,
    NemesisSpec,
    RunSpec,
    ScenarioFault,
    ScenarioOperation,
    SimulationSpec,
)
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.protocols import PROTOCOLS
from rashomon.simulation.explore.simulate_and_check import RunFinding
from rashomon.simulation.generate.option_values import FieldValues
from rashomon.simulation.generate.settings import MIN_REPLICAS
from rashomon.simulation.generate.targeted_faults import fault_names
from rashomon.simulation.shrink.ddmin import Item
from rashomon.simulation.shrink.scenario_edits import change_times, likely_operations, sent_seconds
from rashomon.simulation.updated import updated

SNAPSHOT_OPTIONS = ("snapshot_every", "compact_every")
"""The protocol options that set after how many operations a replica takes a snapshot or compacts its journal."""
SMALL_SIZES = (1, 2, 4, 8)
"""Small values for the `SNAPSHOT_OPTIONS`, so that even a run with only a few operations takes a snapshot."""

_OPERATION_COUNTS = (3, 5, 8, 12, 20)
_FAULT_COUNTS = (0, 1, 1, 2, 2, 3, 4)
_FAULT_SECONDS = (0.1, 0.4, 1.0)
_MOVES_SECONDS = (0.001, 0.01, 0.05, 0.2)  # standard deviations by which `perturb` moves times


_EXCERPT_FAULT_COUNTS = (1, 1, 1, 2, 2, 3, 4)
_SHARES_OF_OTHER_OPERATIONS = (0.0, 0.0, 0.0, 0.1, 0.4)
_MARGIN_SECONDS = 0.3
_SQUEEZE = 0.05  # the factor by which the time between the proof's operations outside the excerpt is shortened


def generate_similar_run(spec: RunSpec, number: int, durations: Sequence[float], min_replicas: int = 1) -> RunSpec:
    """Generate a small random run that resembles `spec`, with no scenario and no new kinds of faults. `number` selects
    the run, which lasts for one of the `durations` in seconds.
    """
    rng = random.Random(f"{spec.seed}/alike/{number}")
    seed = subseed(spec.seed, "alike", number)
    duration = rng.choice(durations)
    operations = rng.choice(_OPERATION_COUNTS)
    concurrency = min(rng.choice((2, 2, 3, 4)), spec.clients.concurrency)
    min_size = max(MIN_REPLICAS, min_replicas, spec.clients.min_replicas)
    replicas = rng.choice((spec.replicas, min(spec.replicas, min_size)))
    if spec.clients.mode == "pinned":  # every replica needs a client, or the surviving replicas may have none
        concurrency = max(concurrency, min(replicas, spec.clients.concurrency))

    return updated(
        spec,
        case=f"{without_seed(spec.case)}, seed {seed}",
        seed=seed,
        replicas=replicas,
        names=spec.names[:replicas],
        duration_seconds=duration,
        system=_randomize_snapshot_options(spec, rng),
        workload=_share_keys(spec.workload, concurrency),
        clients=updated(spec.clients, concurrency=concurrency, rate_per_second=round(operations / duration, 2)),
        nemesis=_choose_faults(spec, duration, rng),
        simulation=_choose_network(spec, rng),
        minimum_operations=0,
    )


def snapshot_options_of(spec: RunSpec) -> list[str]:
    """Return the `SNAPSHOT_OPTIONS` that the run's protocol has and that the campaign does not set."""
    if not spec.cluster_kind.simulates_protocol:
        return []
    known = PROTOCOLS[spec.system.name].Options.model_fields
    return [name for name in SNAPSHOT_OPTIONS if name in known and name not in spec.system.stated]


def with_option(spec: RunSpec, name: str, value: object) -> RunSpec:
    """Return a copy of the run in which the protocol's option `name` is set to `value`."""
    options = {**spec.system.options, name: value}
    return updated(spec, system=updated(spec.system, options=options))


def _randomize_snapshot_options(spec: RunSpec, rng: random.Random) -> Named:
    for name in snapshot_options_of(spec):
        if rng.random() < 0.5:
            spec = with_option(spec, name, rng.choice(SMALL_SIZES))
    return spec.system


def _share_keys(workload: Named, concurrency: int) -> Named:
    """Make all clients share their keys if the workload supports it, since a client alone on a key observes few anomalies."""
    if "processes_per_key" not in WORKLOADS[workload.name].Options.model_fields:
        return workload
    sharing = max(concurrency, workload.options.get("processes_per_key", 0))
    return updated(workload, options={**workload.options, "processes_per_key": sharing})


def _choose_faults(spec: RunSpec, duration: float, rng: random.Random) -> NemesisSpec:
    """Choose up to four of the run's faults at random. Each is injected once, or whenever its trigger event occurs."""
    pool = [updated(stream, choices=[choice]) for stream in spec.nemesis.streams for choice in stream.choices]
    chosen = [rng.choice(pool) for _ in range(rng.choice(_FAULT_COUNTS))] if pool else []
    streams = [_inject_once(stream, duration, rng) for stream in chosen]
    allowed = sorted(spec.allowed_faults)
    return NemesisSpec(name="+".join(fault_names(streams)) or "none", streams=streams, allowed=allowed)


def _inject_once(stream: FaultStream, duration: float, rng: random.Random) -> FaultStream:
    if stream.trigger is not None and stream.trigger.after_replies:  # a small run has too few requests to wait for many
        return updated(stream, trigger=updated(stream.trigger, after_replies=1))
    if stream.at_seconds is None and stream.every_seconds is None:  # it has a trigger
        return stream
    latest = max(0.0, duration - MIN_INJECTION_SECONDS)
    choices = [_choose_duration(choice, rng) for choice in stream.choices]
    return FaultStream(choices=choices, at_seconds=[round(rng.uniform(0.0, latest), 3)])


def _choose_duration(choice: FaultChoice, rng: random.Random) -> FaultChoice:
    shorter = (seconds for seconds in _FAULT_SECONDS if seconds < choice.for_seconds)
    return updated(choice, for_seconds=rng.choice((choice.for_seconds, *shorter)))


def _choose_network(spec: RunSpec, rng: random.Random) -> SimulationSpec:
    """Choose at random between the run's network settings and the defaults. The liveness check is disabled in both."""
    default = SimulationSpec(liveness_seconds=0.0)
    return default if rng.random() < 0.5 else updated(spec.simulation, liveness_seconds=0.0)


def perturb(spec: RunSpec, rng: random.Random, fewer_faults: bool) -> RunSpec:
    """Remove one or two random faults (if `fewer_faults`) or operations, and then shift times slightly or change the seed."""
    assert spec.scenario is not None
    operations, faults = spec.scenario.operations, spec.scenario.faults
    if fewer_faults:
        faults = _remove_some(faults, rng)
    else:
        operations = _remove_some(operations, rng)
    spread = rng.choice(_MOVES_SECONDS)
    share = rng.choice((0.0, 0.3, 1.0))
    scenario = updated(
        spec.scenario,
        operations=[
            _move_operation(operation, spread, rng) if rng.random() < share / 2 else operation
            for operation in operations
        ],
        faults=[_move_fault(fault, spread, rng) if rng.random() < share else fault for fault in faults],
    )
    seed = rng.randrange(1_000_000) if share == 0.0 or rng.random() < 0.3 else spec.seed
    return updated(spec, scenario=scenario, seed=seed)


def _remove_some(items: list[Item], rng: random.Random) -> list[Item]:
    removed = set(rng.sample(range(len(items)), min(len(items), rng.choice((1, 1, 2)))))
    return [item for index, item in enumerate(items) if index not in removed]


def _move_operation(operation: ScenarioOperation, spread: float, rng: random.Random) -> ScenarioOperation:
    return updated(operation, at_seconds=_move(operation.at_seconds, spread, rng))


def _move_fault(fault: ScenarioFault, spread: float, rng: random.Random) -> ScenarioFault:
    begin, end = _move(fault.at_seconds, spread, rng), _move(fault.until_seconds, spread, rng)
    return updated(fault, at_seconds=min(begin, end), until_seconds=max(begin, end))


def _move(seconds: float, spread: float, rng: random.Random) -> float:
    return max(0.0, round(seconds + rng.gauss(0.0, spread), 6))


def random_excerpt(spec: RunSpec, finding: RunFinding, startup_seconds: float, rng: random.Random) -> FieldValues:
    """Return changes that turn the run into an excerpt. `startup_seconds` is the time until the cluster serves requests."""
    scenario = spec.scenario
    assert scenario is not None
    proof, related, *_ = likely_operations(spec, finding.proof)
    anchor = rng.choice(related[-3:]).at_seconds if proof else spec.duration_seconds
    faults = sorted(scenario.faults, key=lambda fault: fault.at_seconds)
    count = rng.choice(_EXCERPT_FAULT_COUNTS)
    earlier = sum(fault.at_seconds <= anchor for fault in faults)
    first = max(0, min(earlier - rng.randint(0, count), len(faults) - count))
    faults = faults[first : first + count]
    begin = max(0.0, min([anchor, *(fault.at_seconds for fault in faults)]) - _MARGIN_SECONDS)
    end = min(spec.duration_seconds, max([anchor, *(fault.until_seconds for fault in faults)]) + startup_seconds)
    new_begin = min(begin, startup_seconds + begin * _SQUEEZE)

    def new_time(time: float) -> float:
        inside = min(max(time, begin), end)
        return new_begin + inside - begin + (time - inside) * _SQUEEZE

    share = rng.choice(_SHARES_OF_OTHER_OPERATIONS)
    keeps_messages = rng.random() < 0.3
    kept = rng.choice((proof, related))
    operations = [
        operation
        for operation in scenario.operations
        if operation in kept or (begin <= operation.at_seconds <= end and rng.random() < share)
    ]
    messages = {
        name: delivery
        for name, delivery in scenario.messages.items()
        if keeps_messages and begin <= (sent_seconds(name) or 0.0) <= end
    }
    excerpt = updated(scenario, operations=operations, faults=faults, messages=messages)
    return {
        "scenario": change_times(excerpt, new_time),
        "duration_seconds": round(new_time(spec.duration_seconds) + _MARGIN_SECONDS, 3),
        "seed": rng.randrange(1_000_000),
    }
