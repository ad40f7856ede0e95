"""Generates the randomized runs of a `Protocol` class. `rashomon.simulation.generate.run` lists what is randomized."""

from __future__ import annotations

import math
import random
from collections.abc import Sequence

from pydantic import ValidationError

from rashomon.checking.require import RequireSpec
from rashomon.faults.fault import RunContext
from rashomon.faults.schedule import plan_injections
from rashomon.harness.mappings import only_keys
from rashomon.harness.spec.run import ClientsSpec, ExploreSpec, Named, RunSpec
from rashomon.node.protocols import PROTOCOLS, protocol_traits
from rashomon.simulation.generate.nemesis import generate_nemesis
from rashomon.simulation.generate.network import estimate_operation_seconds, farthest_delay_ms, randomize_network
from rashomon.simulation.generate.option_values import (
    FieldValues,
    default_options,
    free_options,
    is_free,
    log_uniform,
    run_rng,
)
from rashomon.simulation.generate.settings import CLUSTER_SIZES, MIN_SECONDS, choose_replicas, randomize_workload
from rashomon.simulation.generate.targeted_faults import FaultSpace, is_aimed, is_long_isolation
from rashomon.simulation.generate.triggered_faults import RUN_PER_UNKNOWN_TIMER, possible_triggers
from rashomon.simulation.updated import updated

_MIN_AIMED_SECONDS = 12.0
_AIMED_SIZES = (3, 3, 3, 3, 4, 5, 5)
_OPERATIONS_PER_SECOND = (20.0, 60.0)
_TIMEOUT_FACTORS = (0.3, 0.5, 1.0, 1.0, 2.0)
_AIMED_TIMEOUT_FACTORS = (0.3, 0.3, 0.3, 0.5, 1.0)  # short timeouts fit more failovers into a run
_MIN_ELECTION_TIMEOUT_MS = (
    400  # The shortest election timeout of any built-in protocol, before the random factor is applied.
)
_ATTEMPTS = {"leader": (1, 2, 3, 5, 15, 15), "pinned": (1, 1, 2, 3)}  # keyed by client mode
_BURSTS_SHARE = 0.4  # the fraction of runs with an isolated leader that also have request bursts
_BURST_CLIENTS = (4, 4, 16)  # multiples of the campaign's number of clients
_BURST_TIMEOUT = (0.1, 0.5)
_BUSY_TIMEOUTS = (0.3, 0.8, math.inf, math.inf)
_SPREADS = (0.02, 0.05, 0.2, 1.0)
_USUAL_TIMER_SECONDS = 0.7
_MIN_TIMER_SECONDS = 0.01


def generate_protocol_run(case: RunSpec, seed: int) -> RunSpec:
    """Generate the randomized run of a protocol for a seed."""
    allowed = case.explore or ExploreSpec()
    aimed = is_aimed(allowed, seed)
    replicas = choose_replicas(case, allowed, _AIMED_SIZES if aimed else CLUSTER_SIZES, seed)
    system, _ = _randomize_protocol(case, allowed, seed)
    shortest = min(_MIN_AIMED_SECONDS if aimed else MIN_SECONDS, case.duration_seconds)
    duration = log_uniform(run_rng(seed, "duration"), shortest, case.duration_seconds)
    duration = round(duration, 1) or case.duration_seconds
    has_bursts = allowed.bursts and case.clients.concurrency > 1 and run_rng(seed, "bursts").random() < _BURSTS_SHARE
    space = _fault_space(updated(case, replicas=replicas), _timers(system, duration))
    nemesis = generate_nemesis(space, allowed, duration, has_bursts, seed)
    has_two_leaders = any(is_long_isolation(stream) for stream in nemesis.streams)
    prefers_pinning = has_two_leaders or (aimed and run_rng(seed, "pinning").random() < 0.5)
    clients = _randomize_clients(case.clients, replicas, prefers_pinning, run_rng(seed, "clients"))
    if aimed:
        clients = _keep_busy(case.clients, clients, run_rng(seed, "busy clients"))
    if has_two_leaders and has_bursts:
        cuts = [stream for stream in nemesis.streams if is_long_isolation(stream)]
        cut_at = [injection.at_seconds for injection in plan_injections(cuts, duration, seed)]
        clients = _add_bursts(case.clients, clients, cut_at, run_rng(seed, "burst clients"))
    simulation = randomize_network(case, system, has_two_leaders, aimed, seed)
    round_trip_ms = 2 * (farthest_delay_ms(simulation) + simulation.uneven_ms) + simulation.sync_ms
    if (
        round_trip_ms > _choose_timeout_factor(allowed, seed) * _MIN_ELECTION_TIMEOUT_MS
    ):  # no election would ever end in time
        system, _ = _randomize_protocol(case, allowed, seed, min_factor=1.0)
    min_timeout = min(estimate_operation_seconds(simulation), case.clients.timeout_seconds)
    if clients.timeout_seconds < min_timeout:
        clients = updated(clients, timeout_seconds=min_timeout)
    return updated(
        case,
        seed=seed,
        cluster="simulated",
        replicas=replicas,
        system=system,
        workload=randomize_workload(case, bool(clients.bursts_at), seed),
        nemesis=nemesis,
        clients=clients,
        duration_seconds=duration,
        simulation=simulation,
        explore=None,
        require=RequireSpec(),
    )


def _timers(system: Named, duration: float) -> list[float]:
    """Return the protocol's longer timeouts that fit into the run, and two guesses for timers that are not options."""
    options = default_options(system.name) | system.options
    seconds = {value for name, value in options.items() if name.endswith("_seconds") and isinstance(value, int | float)}
    longer = [value for value in sorted(seconds)[len(seconds) // 2 :] if _MIN_TIMER_SECONDS < value < duration]
    return [*longer, _USUAL_TIMER_SECONDS, duration / RUN_PER_UNKNOWN_TIMER]


def _fault_space(spec: RunSpec, timers: Sequence[float]) -> FaultSpace:
    protocol = PROTOCOLS[spec.system.name]
    context = RunContext(
        "simulated",
        spec.replica_names,
        spec.system.name,
        protocol.leader_role,
        parts=spec.part_by_replica if spec.parts else {},
        changes_members=protocol.changes_members,
        roles=protocol.roles,
    )
    pool = spec.nemesis.choices
    return FaultSpace(context, pool, aimable=pool, timers=timers, declared_events=possible_triggers(spec.system.name))


def describe_contradictions(case: RunSpec, seeds: Sequence[int]) -> str | None:
    """Return a warning if some of these seeds generate contradictory protocol options, which are then dropped. Else
    return None.
    """
    problems = {seed: _randomize_protocol(case, case.explore or ExploreSpec(), seed)[1] for seed in seeds}
    contradictory = [seed for seed, problem in problems.items() if problem is not None]
    if not contradictory:
        return None
    first = contradictory[0]
    return (
        f"{case.system.name}: in {len(contradictory)} of {len(seeds)} runs, randomized options contradicted each other "
        f"and were left out; seed {first}: {problems[first]}"
    )


def _choose_timeout_factor(allowed: ExploreSpec, seed: int) -> float:
    factors = _AIMED_TIMEOUT_FACTORS if is_aimed(allowed, seed) else _TIMEOUT_FACTORS
    return run_rng(seed, "tempo").choice(factors) if allowed.timeouts else 1.0


def _randomize_protocol(
    case: RunSpec, allowed: ExploreSpec, seed: int, min_factor: float = 0.0
) -> tuple[Named, str | None]:
    """Randomize the protocol's timeouts and sizes that the campaign does not set, and the options in `allowed.options`.

    Random values are dropped if they contradict each other or the campaign. Return the system, and the reason for
    dropping values or None.
    """
    model = PROTOCOLS[case.system.name].Options

    options = dict(case.system.options)
    chosen: FieldValues = {}
    factor = max(_choose_timeout_factor(allowed, seed), min_factor)
    listed = protocol_traits(case.system.name).explored_values
    possible = free_options(model)
    for name, default in default_options(case.system.name).items():
        if not is_free(case.system, name, model):
            continue
        if name in listed:
            chosen[name] = run_rng(seed, "size", name).choice((default, *listed[name]))
        elif name.endswith("_seconds") and isinstance(default, int | float) and factor != 1.0:
            chosen[name] = round(default * factor, 4)
        elif name in possible:
            chosen[name] = run_rng(seed, "size", name).choice((default, *possible[name]))
    for name, values in sorted(allowed.options.items()):
        chosen[name] = run_rng(seed, "option", name).choice(values)
    problem = None
    well_known = {name: value for name, value in chosen.items() if name not in possible or name in listed}
    from_campaign = only_keys(chosen, allowed.options)
    for kept in (chosen, well_known, from_campaign, {}):
        try:
            model.model_validate({**options, **kept})
        except ValidationError as error:
            problem = problem or error.errors()[0]["msg"].removeprefix("Value error, ")
        else:
            break
    return updated(case.system, options={**options, **kept}), problem


def _randomize_clients(clients: ClientsSpec, replicas: int, prefers_pinning: bool, rng: random.Random) -> ClientsSpec:
    """Choose the number of clients and their rate, routing mode, timeout and attempts at random.

    `prefers_pinning` suits runs that isolate a leader while another is elected. If clients are pinned to replicas, both
    leaders have clients, which can notice that the leaders disagree.

    The mode is not randomized if the campaign sets it. Nor is it randomized if there are fewer clients than replicas,
    since pinning could then leave the surviving replicas without clients.
    """
    max_rate = min(clients.rate_per_second or math.inf, _OPERATIONS_PER_SECOND[1])
    # Take the larger of two random numbers, since more clients observe more anomalies.
    concurrency = max(rng.randint(min(2, clients.concurrency), clients.concurrency) for _ in range(2))
    rate = round(log_uniform(rng, min(_OPERATIONS_PER_SECOND[0], max_rate), max_rate), 1)
    mode = rng.choice(("leader", "pinned", "pinned") if prefers_pinning else ("leader", "leader", "pinned"))
    if "mode" in clients.model_fields_set or clients.concurrency < replicas:
        mode = clients.mode
    if mode == "pinned":
        concurrency = max(concurrency, min(replicas, clients.concurrency))
    timeout = round(log_uniform(rng, min(0.3, clients.timeout_seconds), clients.timeout_seconds), 2)
    attempts = rng.choice(_ATTEMPTS["leader" if mode == "leader" else "pinned"])
    return updated(
        clients,
        concurrency=concurrency,
        rate_per_second=rate,
        mode=mode,
        timeout_seconds=timeout or clients.timeout_seconds,
        attempts=clients.attempts if "attempts" in clients.model_fields_set else attempts,
    )


def _keep_busy(limits: ClientsSpec, clients: ClientsSpec, rng: random.Random) -> ClientsSpec:
    """Use all clients, and usually let them send at nearly the same time, so that a fault interrupts several requests.

    With a short timeout, requests keep arriving during a fault. With a long timeout, clients see the responses after it.
    """
    changes = {
        "concurrency": limits.concurrency,
        "rate_per_second": min(limits.rate_per_second or math.inf, _OPERATIONS_PER_SECOND[1]),
        "timeout_seconds": min(limits.timeout_seconds, rng.choice(_BUSY_TIMEOUTS)),
    }
    if "spread" not in limits.model_fields_set:
        changes["spread"] = rng.choice(_SPREADS)
    return updated(clients, **changes)


def _add_bursts(limits: ClientsSpec, clients: ClientsSpec, cut_at: Sequence[float], rng: random.Random) -> ClientsSpec:
    """Change the client settings so that many clients send a burst of operations to a leader that has just been
    partitioned.

    Without a burst, that leader would have only a few uncommitted requests, because each client has one pending
    operation and soon switches to another replica.
    """
    changes: FieldValues = {
        "concurrency": min(rng.choice(_BURST_CLIENTS) * limits.concurrency, 200),
        "timeout_seconds": round(min(log_uniform(rng, *_BURST_TIMEOUT), clients.timeout_seconds), 2)
        or clients.timeout_seconds,
        "bursts_at": tuple(round(seconds + 0.01, 3) for seconds in cut_at),
    }
    if "mode" not in limits.model_fields_set:
        changes["mode"] = "leader"
    if "attempts" not in limits.model_fields_set:
        changes["attempts"] = 1
    return updated(clients, **changes)
