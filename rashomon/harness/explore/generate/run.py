"""Generates the randomized runs of an exploration. `generate_run(case, seed)` returns the run for one seed.

Each run enables only some of the case's faults, each with a random rate and duration. Enabling all faults at once would
hide bugs: if leaders are killed constantly, no replica ever gets as far as taking a snapshot. This technique is swarm
testing (Groce, Zhang, Eide, Chen and Regehr, "Swarm testing", ISSTA 2012).

The following is randomized:

- Faults: which of the case's faults are used, whether they overlap, and their frequency, duration and options. Some
  runs also aim faults at critical events; see `rashomon.harness.explore.generate.targeted_faults`.
- Network, disks and clocks: delay, reordering, loss, duplication, stale copies of messages and replies, slow disks and
  clock drift. This applies only if the campaign's `simulation` sets nothing except `liveness_seconds`.
- Protocol: a common factor for all timeouts, and sizes such as the snapshot interval.
- Clients: their number, rate, timeout and retries, and whether they follow the leader.
- Workload: how many clients share a key and for how long, and the mix of operations.
- Liveness check: whether the minority is killed, isolated, or cut off in one direction, as far as the campaign has such
  partitions. If the protocol deduplicates requests, `last_requests` is enabled too.
- Size: from 2 replicas up to the case's number, most often 3, and from 5 seconds up to the case's duration.

A run that aims at rare events (`is_aimed`) is longer, and usually has a small cluster, short timeouts, a fast network and
busy clients, so that it contains many failovers with requests in flight.

Options that the campaign sets for a protocol, workload or fault are kept, except for a fault's timing and weight. The
campaign's `explore` key (`rashomon.harness.spec.run.ExploreSpec`) can restrict or extend what is randomized.

Programs get the same faults, workloads and sizes. `rashomon.harness.explore.generate.program_settings` chooses the rest.
`rashomon.harness.explore.generate.servers` generates the runs of system descriptions.

Limits under `require` apply only to the cluster, clients and faults that the campaign describes. If a case has limits,
each odd seed therefore runs the case as it is written. Even seeds are randomized as usual, and are not held to the limits.
"""

from __future__ import annotations

import math
import random
from collections.abc import Sequence
from typing import Any

from pydantic import BaseModel, ValidationError

from rashomon.faults.fault import RunContext
from rashomon.faults.schedule import max_concurrent, plan_injections
from rashomon.harness.campaign.case_names import without_seed
from rashomon.harness.campaign.checks import checker_names
from rashomon.harness.checkers import CHECKERS
from rashomon.harness.checkers.checker import CheckerTraits
from rashomon.harness.engine.nemesis import MAX_ACTIVE_FAULTS
from rashomon.harness.explore.generate.failovers import add_failovers
from rashomon.harness.explore.generate.network import (
    estimate_operation_seconds,
    farthest_delay_ms,
    randomize_network,
    rare_delays,
)
from rashomon.harness.explore.generate.option_values import (
    free_options,
    is_free,
    log_uniform,
    randomize_options,
    run_rng,
)
from rashomon.harness.explore.generate.program_settings import (
    MAX_PROGRAM_SECONDS,
    TIME_SCALES,
    program_clients,
    program_network,
)
from rashomon.harness.explore.generate.programs import implied_faults
from rashomon.harness.explore.generate.targeted_faults import add_targeted_faults, is_aimed, is_long_isolation
from rashomon.harness.explore.generate.triggered_faults import aims_at_rare_events
from rashomon.harness.fault_catalog import FAULTS, fault_problem, fault_traits
from rashomon.harness.spec.require import RequireSpec
from rashomon.harness.spec.run import (
    ClientsSpec,
    ExploreSpec,
    FaultChoice,
    FaultStream,
    Named,
    NemesisSpec,
    RunSpec,
)
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.workload import WorkloadTraits
from rashomon.node.protocols import PROTOCOLS, protocol_traits
from rashomon.node.registry import declared_traits

GENERATOR_VERSION = 4
"""Raise this number when seeds generate other runs, so that a saved seed is not mistaken for the run that failed."""

MIN_SECONDS = 5.0
_MIN_AIMED_SECONDS = 12.0
MIN_REPLICAS = 3

# In a small cluster each replica is hit more often. Even sizes expose errors in computing majorities.
_SIZES = (2, 3, 3, 3, 3, 4, 4, 5, 5, 6, 7)
_AIMED_SIZES = (3, 3, 3, 3, 4, 5, 5)
_OPERATIONS_PER_SECOND = (20.0, 60.0)
MAX_SMALL_POOL = 4  # If a campaign has at most this many faults, a run uses half of them on average.
# If a campaign has more than `MAX_SMALL_POOL` faults, a run uses one of these fractions of them. With many faults at
# once, a cluster makes no progress.
_FAULT_SHARES = (0.1, 0.15, 0.25, 0.5)
_QUIET_FACTOR = 1.5  # The interval between injections of a fault is at least this multiple of its duration.
_INTERVAL_SECONDS = (0.4, 5.0)  # between injections of one fault
_FAULT_SECONDS = (0.02, 3.0)
_TIMEOUT_FACTORS = (0.3, 0.5, 1.0, 1.0, 2.0)
_AIMED_TIMEOUT_FACTORS = (0.3, 0.3, 0.3, 0.5, 1.0)  # short timeouts fit more failovers into a run
_MIN_ELECTION_TIMEOUT_MS = (
    400  # The shortest election timeout of any built-in protocol, before the random factor is applied.
)
_ATTEMPTS = {"leader": (1, 2, 3, 5, 15, 15), "pinned": (1, 1, 2, 3)}  # keyed by client mode
_BURSTS_SHARE = 0.4  # the fraction of runs with an isolated leader that also have request bursts
_BURST_CLIENTS = (4, 4, 16)  # multiples of the campaign's number of clients
_SECONDS_TO_FIND_LEADER = 1.5
_BURST_TIMEOUT = (0.1, 0.5)
_BUSY_TIMEOUTS = (0.3, 0.8, math.inf, math.inf)
_SPREADS = (0.02, 0.05, 0.2, 1.0)
_SECONDS_BETWEEN_CHANGES = (0.3, 2.0)
_LASTING_SKEW_SHARE = 0.25
_SKEWS_PER_RUN = 4
_RUN_PER_UNKNOWN_TIMER = 5
_USUAL_TIMER_SECONDS = 0.7
_MIN_TIMER_SECONDS = 0.01
_OLD_OPTION_NAMES = {"replication_interval_seconds": "ship_seconds", "failure_timeout_seconds": "suspect_seconds"}
"""The former names of renamed options. They still seed `run_rng`, so that each seed generates the same run as before."""


def generate_run(case: RunSpec, seed: int) -> RunSpec:
    """Generate the randomized run for a seed. The result depends only on the case and the seed."""
    if case.cluster_kind.runs_servers:
        from rashomon.harness.explore.generate.servers import ExploredServers, generate_server_run  # needs Unix

        if isinstance(case, ExploredServers):
            return generate_server_run(case, seed)
    name = f"{without_seed(case.case)}, seed {seed}"
    if case.require and seed % 2:
        return case.model_copy(update={"case": name, "seed": seed, "cluster": "simulated", "explore": None})
    # A replica that restarts into a partition, or with a skewed clock, is worth exploring.
    case = case.model_copy(update={"avoids_stopped_replicas": False})
    allowed = case.explore or ExploreSpec()
    replicas = _choose_replicas(case, allowed, seed)
    if case.cluster_kind.runs_programs:
        return _generate_program_run(case.model_copy(update={"case": name}), allowed, replicas, seed)
    system, _ = _randomize_protocol(case, allowed, seed)
    aimed = is_aimed(allowed, seed)
    shortest = min(_MIN_AIMED_SECONDS if aimed else MIN_SECONDS, case.duration_seconds)
    duration = log_uniform(run_rng(seed, "duration"), shortest, case.duration_seconds)
    duration = round(duration, 1) or case.duration_seconds
    has_bursts = allowed.bursts and case.clients.concurrency > 1 and run_rng(seed, "bursts").random() < _BURSTS_SHARE
    nemesis = _generate_nemesis(case, allowed, replicas, duration, _timers(system, duration), has_bursts, seed)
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
        clients = clients.model_copy(update={"timeout_seconds": min_timeout})
    return case.model_copy(
        update={
            "case": name,
            "seed": seed,
            "cluster": "simulated",
            "replicas": replicas,
            "system": system,
            "workload": _randomize_workload(case, bool(clients.bursts_at), seed),
            "nemesis": nemesis,
            "clients": clients,
            "duration_seconds": duration,
            "simulation": simulation,
            "explore": None,
            "require": RequireSpec(),
        }
    )


def _generate_program_run(case: RunSpec, allowed: ExploreSpec, replicas: int, seed: int) -> RunSpec:
    if allowed.leader_events and not allowed.replicas and run_rng(seed, "few nodes").random() < 0.6:
        replicas = min(case.replicas, MIN_REPLICAS)  # the cheapest cluster that can fail over
    if case.clients.replica is not None:
        replicas = max(replicas, case.replica_names.index(case.clients.replica) + 1)
    workload = WORKLOADS[case.workload.name]
    longest = min(case.duration_seconds, MAX_PROGRAM_SECONDS)
    duration = round(log_uniform(run_rng(seed, "duration"), MIN_SECONDS, longest), 1) or longest
    options = {name: run_rng(seed, "option", name).choice(values) for name, values in allowed.options.items()}
    timers = [*(allowed.election_seconds * scale for scale in TIME_SCALES), duration / _RUN_PER_UNKNOWN_TIMER]
    run = case.model_copy(
        update={
            "seed": seed,
            "replicas": replicas,
            "names": case.model_copy(update={"replicas": replicas}).replica_names,
            "system": case.system.model_copy(update={"options": {**case.system.options, **options}}),
            "workload": _randomize_workload(case, False, seed),
            "nemesis": _generate_nemesis(case, allowed, replicas, duration, timers, False, seed),
            "clients": program_clients(case, replicas, seed),
            "duration_seconds": duration,
            "simulation": program_network(case, seed),
            # Where no read may be stale, waiting a minute for a missing write would not change the verdict.
            "patient_final_reads": case.patient_final_reads and (workload.is_eventual or workload.has_transactions()),
            "explore": None,
            "require": RequireSpec(),
        }
    )
    pool = _fault_pool(case)
    if replicas >= MIN_REPLICAS:
        run = add_failovers(run, pool, allowed, _fault_context(run), case.duration_seconds)
    may_delay = allowed.network and any("late_ms" in FAULTS[fault.fault].Options.model_fields for fault in pool)
    if may_delay and aims_at_rare_events(run.nemesis.streams):
        return run.model_copy(update={"simulation": run.simulation.model_copy(update=rare_delays(seed))})
    return run


def _timers(system: Named, duration: float) -> list[float]:
    """Return the protocol's longer timeouts that fit into the run, and two guesses for timers that are not options."""
    options = PROTOCOLS[system.name].Options().model_dump(mode="json") | system.options
    seconds = {value for name, value in options.items() if name.endswith("_seconds") and isinstance(value, int | float)}
    longer = [value for value in sorted(seconds)[len(seconds) // 2 :] if _MIN_TIMER_SECONDS < value < duration]
    return [*longer, _USUAL_TIMER_SECONDS, duration / _RUN_PER_UNKNOWN_TIMER]


def _fault_pool(case: RunSpec) -> list[FaultChoice]:
    named = [choice for stream in case.nemesis.streams for choice in stream.choices]
    return named + [FaultChoice(fault=name) for name in implied_faults(case)]


def _choose_replicas(case: RunSpec, allowed: ExploreSpec, seed: int) -> int:
    rng = run_rng(seed, "replicas")
    usual = _AIMED_SIZES if is_aimed(allowed, seed) and not case.cluster_kind.runs_programs else _SIZES
    sizes = allowed.replicas or [size for size in usual if size <= case.replicas]
    # Keep all initial members, so that no group is missing, and at least one spare, so that a replica can join.
    if case.parts:
        sizes = [size for size in sizes if len(case.initial_members) < size < case.replicas] + [case.replicas]
    return rng.choice([size for size in sizes if size >= case.clients.min_replicas] or [case.replicas])


def _generate_nemesis(
    case: RunSpec,
    allowed: ExploreSpec,
    replicas: int,
    duration: float,
    timers: Sequence[float],
    has_bursts: bool,
    seed: int,
) -> NemesisSpec:
    pool = _fault_pool(case)
    rng = run_rng(seed, "faults")
    share = run_rng(seed, "fault", "share").choice(_FAULT_SHARES) if len(pool) > MAX_SMALL_POOL else 0.5
    chosen = [number for number in range(len(pool)) if run_rng(seed, "fault", number).random() < share]
    if not chosen and pool and rng.random() < 0.9:
        chosen = [rng.randrange(len(pool))]
    context = _fault_context(case.model_copy(update={"replicas": replicas}))
    choices = [_randomize_fault(pool[number], context, run_rng(seed, "options", number)) for number in chosen]
    streams = _generate_schedule([choice for choice in choices if choice is not None], rng)
    streams = add_targeted_faults(streams, pool, allowed, timers, context, seed)
    if is_aimed(allowed, seed):
        streams += _membership_changes(pool, context, run_rng(seed, "membership"))
        streams += _lasting_skew(pool, context, duration, run_rng(seed, "lasting skew"))
    if has_bursts:
        streams = [_begin_later(stream) if is_long_isolation(stream) else stream for stream in streams]
    while max_concurrent(plan_injections(streams, duration, seed)) > MAX_ACTIVE_FAULTS:
        streams.pop()
    faults = [choice.fault for stream in streams for choice in stream.choices]
    kinds = sorted({choice.fault for choice in pool})
    return NemesisSpec(name="+".join(dict.fromkeys(faults)) or "none", streams=streams, allowed=kinds)


def _membership_changes(pool: Sequence[FaultChoice], context: RunContext, rng: random.Random) -> list[FaultStream]:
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


def _lasting_skew(
    pool: Sequence[FaultChoice], context: RunContext, duration: float, rng: random.Random
) -> list[FaultStream]:
    """In some runs, keep changing clocks, if the campaign allows it. A wrong clock does harm only during another fault."""
    faults = [fault for fault in pool if fault_traits(fault.fault).skews_clocks]
    if not faults or rng.random() >= _LASTING_SKEW_SHARE:
        return []
    seconds = max(1.0, round(duration / _SKEWS_PER_RUN, 2))
    variants = (_randomize_fault(fault, context, rng) for fault in rng.choices(faults, k=_SKEWS_PER_RUN))
    choices = [choice.model_copy(update={"for_seconds": seconds}) for choice in variants if choice is not None]
    return [FaultStream(choices=choices, every_seconds=seconds, first_seconds=0.0)] if choices else []


def _fault_context(spec: RunSpec) -> RunContext:
    if spec.cluster_kind.runs_programs:
        return RunContext("simulated", spec.replica_names, spec.system.name, None, capabilities=spec.cluster_kind)
    protocol = PROTOCOLS[spec.system.name]
    return RunContext(
        "simulated",
        spec.replica_names,
        spec.system.name,
        protocol.leader_role,
        parts=spec.part_by_replica if spec.parts else {},
        changes_members=protocol.changes_members,
        roles=protocol.roles,
    )


def _begin_later(isolation: FaultStream) -> FaultStream:
    """Delay the isolation of the leader until the clients have found the leader, so that their burst reaches it."""
    return isolation.model_copy(update={"first_seconds": isolation.first_seconds + _SECONDS_TO_FIND_LEADER})


def _randomize_fault(fault: FaultChoice, context: RunContext, rng: random.Random) -> FaultChoice | None:
    """Choose a random duration, weight and options for a fault. Return None if ten attempts give no supported options."""
    named = Named(name=fault.fault, options=fault.options, stated=fault.stated)
    for_seconds = round(log_uniform(rng, *_FAULT_SECONDS), 2)
    for _ in range(10):
        options = randomize_options(
            named, FAULTS[fault.fault].Options, fault_traits(fault.fault).option_values, rng
        ).options
        if fault_problem(fault.fault, options, context) is None:
            weight = rng.choice((1.0, 1.0, 4.0))
            changes = {"options": options, "for_seconds": for_seconds, "weight": weight}
            return fault.model_copy(update=changes)
    return None


def _generate_schedule(faults: Sequence[FaultChoice], rng: random.Random) -> list[FaultStream]:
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
    defaults = model().model_dump(mode="json")
    options = dict(case.system.options)
    chosen: dict[str, Any] = {}
    factor = max(_choose_timeout_factor(allowed, seed), min_factor)
    listed, possible = protocol_traits(case.system.name).explored_values, free_options(model)
    for name, default in defaults.items():
        if not is_free(case.system, name, model):
            continue
        if name in listed:
            chosen[name] = run_rng(seed, "size", name).choice((default, *listed[name]))
        elif name.endswith("_seconds") and isinstance(default, int | float) and factor != 1.0:
            chosen[name] = round(default * factor, 4)
        elif name in possible:
            chosen[name] = run_rng(seed, "size", name).choice((default, *possible[name]))
    for name, values in sorted(allowed.options.items()):
        chosen[name] = run_rng(seed, "option", _OLD_OPTION_NAMES.get(name, name)).choice(values)
    problem = None
    well_known = {name: value for name, value in chosen.items() if name not in possible or name in listed}
    from_campaign = {name: value for name, value in chosen.items() if name in allowed.options}
    for kept in (chosen, well_known, from_campaign, {}):
        try:
            model.model_validate({**options, **kept})
        except ValidationError as error:
            problem = problem or error.errors()[0]["msg"].removeprefix("Value error, ")
        else:
            break
    return case.system.model_copy(update={"options": {**options, **kept}}), problem


def _randomize_workload(case: RunSpec, has_bursts: bool, seed: int) -> Named:
    workload = case.workload
    model: type[BaseModel] = WORKLOADS[workload.name].Options
    traits = declared_traits(WORKLOADS[workload.name], WorkloadTraits)
    randomized = randomize_options(workload, model, traits.option_values, run_rng(seed, "workload"))
    randomized = randomize_options(randomized, model, traits.more_option_values, run_rng(seed, "near values"))
    # Bursts leave many unknown outcomes, and checking them can take too long if written values repeat. Some checkers
    # also skip keys with repeated values.
    checkers = [declared_traits(CHECKERS.trusted(name), CheckerTraits) for name in checker_names(case)]
    needs_distinct_values = has_bursts or any(checker.needs_distinct_values for checker in checkers)
    if needs_distinct_values and "near_values" not in workload.options:
        randomized.options.pop("near_values", None)
    return randomized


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
    return clients.model_copy(
        update={
            "concurrency": concurrency,
            "rate_per_second": rate,
            "mode": mode,
            "timeout_seconds": timeout or clients.timeout_seconds,
            "attempts": clients.attempts if "attempts" in clients.model_fields_set else attempts,
        }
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
    return clients.model_copy(update=changes)


def _add_bursts(limits: ClientsSpec, clients: ClientsSpec, cut_at: Sequence[float], rng: random.Random) -> ClientsSpec:
    """Change the client settings so that many clients send a burst of operations to a leader that has just been
    partitioned.

    Without a burst, that leader would have only a few uncommitted requests, because each client has one pending
    operation and soon switches to another replica.
    """
    changes: dict[str, Any] = {
        "concurrency": min(rng.choice(_BURST_CLIENTS) * limits.concurrency, 200),
        "timeout_seconds": round(min(log_uniform(rng, *_BURST_TIMEOUT), clients.timeout_seconds), 2)
        or clients.timeout_seconds,
        "bursts_at": tuple(round(seconds + 0.01, 3) for seconds in cut_at),
    }
    if "mode" not in limits.model_fields_set:
        changes["mode"] = "leader"
    if "attempts" not in limits.model_fields_set:
        changes["attempts"] = 1
    return clients.model_copy(update=changes)
