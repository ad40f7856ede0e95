"""Draws the runs of an exploration: `draw_run(case, seed)` returns the run of this seed, with its faults, clients and network.

Every run has only some of the case's faults, each with its own rate and duration. All faults at once would hide bugs: if
leaders are killed all the time, no replica gets as far as a snapshot. This is swarm testing (Groce, Zhang, Eide, Chen and
Regehr, "Swarm testing", ISSTA 2012).

    faults      some of the case's, concurrent or one at a time: how often, for how long, with which options. In some runs
                also at the moment when they do harm: see `rashomon.harness.explore.targeted_faults`
    network     delay, reordering, loss and duplication, old messages that come once more (also just when a question has the
                number of an earlier one), slow disks, clocks that drift: some of them in each run, if the campaign's
                `simulation` sets nothing but `liveness_seconds`
    protocol    one factor for all its timeouts; sizes, such as how often it makes a snapshot
    clients     how many, how fast, their timeout and attempts, whether they follow the leader
    workload    how many clients share a key, for how long; the shares of the operations
    liveness    whether clients that are alone get answers, if the protocol recognizes repeated requests; and whether a minority
                is killed, cut off, deaf or mute while the others have to answer, as far as the campaign has such partitions
    size        2 replicas up to the case's number, mostly 3; 5 seconds up to the case's duration

Options that the campaign sets are never drawn. Its `explore` (`rashomon.harness.spec.ExploreSpec`) says what else not to draw,
and what to add.
"""

from __future__ import annotations

import math
import random
import re
from collections.abc import Callable, Sequence
from typing import Any

from pydantic import BaseModel, ValidationError

from rashomon.faults.fault import RunContext
from rashomon.faults.schedule import max_concurrent, plan_injections
from rashomon.harness.campaign.checks import checker_names
from rashomon.harness.checkers import CHECKERS
from rashomon.harness.checkers.checker import CheckerTraits
from rashomon.harness.engine.nemesis import MAX_ACTIVE_FAULTS
from rashomon.harness.explore.option_values import (
    draw_options,
    free_options,
    is_free,
    log_uniform,
    run_rng,
)
from rashomon.harness.explore.targeted_faults import add_targeted_faults, is_long_isolation
from rashomon.harness.fault_catalogue import FAULTS, fault_problem, fault_traits
from rashomon.harness.spec import (
    ClientsSpec,
    ExploreSpec,
    FaultChoice,
    FaultStream,
    Named,
    NemesisSpec,
    RunSpec,
    SimulationSpec,
)
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.workload import WorkloadTraits
from rashomon.node.protocols import PROTOCOLS, protocol_traits
from rashomon.node.registry import declared_traits

MIN_SECONDS = 5.0
MIN_REPLICAS = 3

_SIZES = (2, 3, 3, 3, 3, 4, 4, 5, 5, 6, 7)  # few replicas are hit more often; even numbers show wrong majorities
_OPERATIONS_PER_SECOND = (20.0, 60.0)
MAX_SMALL_POOL = 4  # faults of a campaign: of so few, a run has half on average
_FAULT_SHARES = (0.1, 0.15, 0.25, 0.5)  # of a longer list: under many faults at once a cluster gets nowhere
_QUIET_FACTOR = 1.5  # from one injection of a fault to the next, times its duration
_INTERVAL_SECONDS = (0.4, 5.0)  # between injections of one fault
_FAULT_SECONDS = (0.02, 3.0)
_TIMEOUT_FACTORS = (0.3, 0.5, 1.0, 1.0, 2.0)
_USUAL_TIMEOUT_MS = 400  # the shortest after which a shipped protocol gives up an election, before the factor
_ATTEMPTS = {"leader": (1, 2, 3, 5, 15, 15), "pinned": (1, 1, 2, 3)}  # by mode of the clients
_BURSTS_SHARE = 0.4  # of the runs with an isolated leader
_BURST_CLIENTS = (4, 4, 16)  # times as many as the campaign has
_SECONDS_TO_FIND_LEADER = 1.5
_BURST_TIMEOUT = (0.1, 0.5)
_RELIABLE_NETWORK_SHARE = 0.33  # of the runs: there only faults lose or delay messages, so that their effect shows
_MESSAGE_PROBLEMS = ("lost", "duplicated", "late", "overtaking", "old_copies")
_NETWORK_SHARES = (
    0.2,
    0.55,
)  # of the runs, for each problem of the network: some runs have few of them, some have many
_DRIFT_SHARE_WITH_TWO_LEADERS = 0.75
_OLD_ANSWERS_SHARE = 0.5  # of the runs in which old messages come once more
_OLD_OPTION_NAMES = {"replication_interval_seconds": "ship_seconds", "failure_timeout_seconds": "suspect_seconds"}
"""The names that `run_rng` gets for renamed options, so that the same seeds draw the same runs."""


def draw_run(case: RunSpec, seed: int) -> RunSpec:
    """Draw the run of this seed. It follows from the case and the seed alone."""
    allowed = case.explore or ExploreSpec()
    replicas = _draw_replicas(case, allowed, run_rng(seed, "replicas"))
    system, _ = _draw_protocol(case, allowed, seed)
    duration = log_uniform(run_rng(seed, "duration"), min(MIN_SECONDS, case.duration_seconds), case.duration_seconds)
    duration = round(duration, 1) or case.duration_seconds
    has_bursts = allowed.bursts and case.clients.concurrency > 1 and run_rng(seed, "bursts").random() < _BURSTS_SHARE
    nemesis = _draw_nemesis(case, allowed, replicas, duration, has_bursts, seed)
    has_two_leaders = any(is_long_isolation(stream) for stream in nemesis.streams)
    clients = _draw_clients(case.clients, replicas, has_two_leaders, run_rng(seed, "clients"))
    if has_two_leaders and has_bursts:
        cuts = [stream for stream in nemesis.streams if is_long_isolation(stream)]
        cut_at = [injection.at_seconds for injection in plan_injections(cuts, duration, seed)]
        clients = _draw_bursts(case.clients, clients, cut_at, run_rng(seed, "burst clients"))
    simulation = _draw_network(case, system, has_two_leaders, seed)
    round_trip_ms = 2 * (_delay_ms(simulation) + simulation.uneven_ms) + simulation.sync_ms
    if round_trip_ms > _draw_timeout_factor(allowed, seed) * _USUAL_TIMEOUT_MS:  # no election would ever end in time
        system, _ = _draw_protocol(case, allowed, seed, least_factor=1.0)
    least_timeout = min(_seconds_of_an_operation(simulation), case.clients.timeout_seconds)
    if clients.timeout_seconds < least_timeout:
        clients = clients.model_copy(update={"timeout_seconds": least_timeout})
    return case.model_copy(
        update={
            "case": f"{without_seed(case.case)}, seed {seed}",
            "seed": seed,
            "cluster": "simulated",
            "replicas": replicas,
            "system": system,
            "workload": _draw_workload(case, bool(clients.bursts_at), seed),
            "nemesis": nemesis,
            "clients": clients,
            "duration_seconds": duration,
            "simulation": simulation,
            "explore": None,
        }
    )


def without_seed(name: str) -> str:
    """The name of a case without `, seed 7`."""
    return re.sub(r", seed \d+", "", name)


def _draw_replicas(case: RunSpec, allowed: ExploreSpec, rng: random.Random) -> int:
    sizes = allowed.replicas or [size for size in _SIZES if size <= case.replicas]
    if case.parts:  # without spare replicas nobody could join, and without its last group a cluster isn't whole
        sizes = [size for size in sizes if len(case.first_members) < size < case.replicas] + [case.replicas]
    return rng.choice([size for size in sizes if size >= case.clients.least_replicas] or [case.replicas])


def _draw_nemesis(
    case: RunSpec, allowed: ExploreSpec, replicas: int, duration: float, has_bursts: bool, seed: int
) -> NemesisSpec:
    pool = [choice for stream in case.nemesis.streams for choice in stream.choices]
    rng = run_rng(seed, "faults")
    share = run_rng(seed, "fault", "share").choice(_FAULT_SHARES) if len(pool) > MAX_SMALL_POOL else 0.5
    chosen = [number for number in range(len(pool)) if run_rng(seed, "fault", number).random() < share]
    if not chosen and pool and rng.random() < 0.9:
        chosen = [rng.randrange(len(pool))]
    drawn, protocol = case.model_copy(update={"replicas": replicas}), PROTOCOLS[case.system.name]
    context = RunContext(
        "simulated",
        drawn.replica_names,
        case.system.name,
        protocol.leader_role,
        parts=drawn.part_of if case.parts else {},
        changes_members=protocol.changes_members,
        roles=protocol.roles,
    )
    choices = [_draw_fault(pool[number], context, run_rng(seed, "options", number)) for number in chosen]
    streams = _draw_schedule([choice for choice in choices if choice is not None], rng)
    streams = add_targeted_faults(streams, pool, allowed.triggers, context, seed)
    if has_bursts:
        streams = [_begin_later(stream) if is_long_isolation(stream) else stream for stream in streams]
    while max_concurrent(plan_injections(streams, duration, seed)) > MAX_ACTIVE_FAULTS:
        streams.pop()
    faults = [choice.fault for stream in streams for choice in stream.choices]
    kinds = sorted({choice.fault for choice in pool})
    return NemesisSpec(name="+".join(dict.fromkeys(faults)) or "none", streams=streams, allowed=kinds)


def _begin_later(isolation: FaultStream) -> FaultStream:
    """First the clients must find the leader, or a burst doesn't reach it."""
    return isolation.model_copy(update={"first_seconds": isolation.first_seconds + _SECONDS_TO_FIND_LEADER})


def _draw_fault(fault: FaultChoice, context: RunContext, rng: random.Random) -> FaultChoice | None:
    """Draw duration, weight and options of a fault; None if ten draws give no options that the cluster supports."""
    named = Named(name=fault.fault, options=fault.options, stated=fault.stated)
    for_seconds = round(log_uniform(rng, *_FAULT_SECONDS), 2)
    for _ in range(10):
        options = draw_options(named, FAULTS[fault.fault].Options, fault_traits(fault.fault).option_values, rng).options
        if fault_problem(fault.fault, options, context) is None:
            weight = rng.choice((1.0, 1.0, 4.0))
            changes = {"options": options, "for_seconds": for_seconds, "weight": weight}
            return fault.model_copy(update=changes)
    return None


def _draw_schedule(faults: Sequence[FaultChoice], rng: random.Random) -> list[FaultStream]:
    """Draw when to inject the faults: each at its own interval, or all from one stream, one at a time."""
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
    """Say which of these runs lack options of the protocol that were drawn, since they contradict each other; None if none."""
    problems = {seed: _draw_protocol(case, case.explore or ExploreSpec(), seed)[1] for seed in seeds}
    contradictory = [seed for seed, problem in problems.items() if problem is not None]
    if not contradictory:
        return None
    first = contradictory[0]
    return (
        f"{case.system.name}: in {len(contradictory)} of {len(seeds)} runs, options that were drawn contradicted each other, "
        f"and were left out; seed {first}: {problems[first]}"
    )


def _draw_timeout_factor(allowed: ExploreSpec, seed: int) -> float:
    return run_rng(seed, "tempo").choice(_TIMEOUT_FACTORS) if allowed.timeouts else 1.0


def _draw_protocol(
    case: RunSpec, allowed: ExploreSpec, seed: int, least_factor: float = 0.0
) -> tuple[Named, str | None]:
    """Draw timeouts and sizes of the protocol that nobody has set, and the options in `allowed.options`.

    Some are left out if they contradict each other, or what the campaign states. Then the second value says why.
    """
    model = PROTOCOLS[case.system.name].Options
    defaults = model().model_dump(mode="json")
    options = dict(case.system.options)
    drawn: dict[str, Any] = {}
    factor = max(_draw_timeout_factor(allowed, seed), least_factor)
    listed, possible = protocol_traits(case.system.name).explored_values, free_options(model)
    for name, default in defaults.items():
        if not is_free(case.system, name, model):
            continue
        if name in listed:
            drawn[name] = run_rng(seed, "size", name).choice((default, *listed[name]))
        elif name.endswith("_seconds") and isinstance(default, int | float) and factor != 1.0:
            drawn[name] = round(default * factor, 4)
        elif name in possible:
            drawn[name] = run_rng(seed, "size", name).choice((default, *possible[name]))
    for name, values in sorted(allowed.options.items()):
        drawn[name] = run_rng(seed, "option", _OLD_OPTION_NAMES.get(name, name)).choice(values)
    problem = None
    well_known = {name: value for name, value in drawn.items() if name not in possible or name in listed}
    of_campaign = {name: value for name, value in drawn.items() if name in allowed.options}
    for kept in (drawn, well_known, of_campaign, {}):
        try:
            model.model_validate({**options, **kept})
        except ValidationError as error:
            problem = problem or error.errors()[0]["msg"].removeprefix("Value error, ")
        else:
            break
    return case.system.model_copy(update={"options": {**options, **kept}}), problem


def _draw_workload(case: RunSpec, has_bursts: bool, seed: int) -> Named:
    workload = case.workload
    model: type[BaseModel] = WORKLOADS[workload.name].Options
    traits = declared_traits(WORKLOADS[workload.name], WorkloadTraits)
    drawn = draw_options(workload, model, traits.option_values, run_rng(seed, "workload"))
    drawn = draw_options(drawn, model, traits.more_option_values, run_rng(seed, "near values"))
    # Bursts leave many unknown outcomes: with equal values their check could take too long. Some checkers skip such keys.
    checkers = [declared_traits(CHECKERS.trusted(name), CheckerTraits) for name in checker_names(case)]
    needs_distinct_values = has_bursts or any(checker.needs_distinct_values for checker in checkers)
    if needs_distinct_values and "near_values" not in workload.options:
        drawn.options.pop("near_values", None)
    return drawn


def _draw_clients(clients: ClientsSpec, replicas: int, has_two_leaders: bool, rng: random.Random) -> ClientsSpec:
    """Draw how many clients there are, and how they behave.

    If a leader is cut off while another one is elected, mostly both have clients: else nobody notices that they disagree.

    They are pinned to replicas only if every replica gets one: else the surviving replicas may be those without clients.
    """
    max_rate = min(clients.rate_per_second or math.inf, _OPERATIONS_PER_SECOND[1])
    # The larger of two draws, since more clients notice more.
    concurrency = max(rng.randint(min(2, clients.concurrency), clients.concurrency) for _ in range(2))
    rate = round(log_uniform(rng, min(_OPERATIONS_PER_SECOND[0], max_rate), max_rate), 1)
    mode = rng.choice(("leader", "pinned", "pinned") if has_two_leaders else ("leader", "leader", "pinned"))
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


def _draw_bursts(limits: ClientsSpec, clients: ClientsSpec, cut_at: Sequence[float], rng: random.Random) -> ClientsSpec:
    """Send many operations to a leader that was just cut off, from clients that stay with it.

    Else it has only a few requests that it can't finish: clients have one open operation each, and soon leave.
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


def _seconds_of_an_operation(simulation: SimulationSpec) -> float:
    """Estimate how long six messages in a row take, and two syncs. Clients that give up sooner may never see a success."""
    others_ms = simulation.jitter_ms + simulation.uneven_ms + simulation.sync_ms
    return round((6 * _delay_ms(simulation) + 2 * others_ms) / 1000, 2)


def _delay_ms(simulation: SimulationSpec) -> float:
    """The least delay of a message between the replicas that are farthest apart."""
    placed = [name for names in simulation.places.values() for name in names]
    farthest_ms = max((simulation.distance_ms(one, other) for one in placed for other in placed), default=0.0)
    return simulation.delay_ms + farthest_ms


def _draw_network(case: RunSpec, system: Named, has_two_leaders: bool, seed: int) -> SimulationSpec:
    """Return network, disks and clocks as the campaign sets them; else draw some problems of them.

    Clocks drift mostly while there may be two leaders: then it matters who believes how much time has passed.
    """
    simulation, allowed = case.simulation, case.explore or ExploreSpec()
    drifts = _possible_drifts(system)
    if not allowed.network or simulation.model_fields_set - {"liveness_seconds"}:
        return simulation
    fields: dict[str, Callable[[random.Random], Any]] = {
        "delay_ms": lambda rng: round(log_uniform(rng, 0.1, 30.0), 2),
        "jitter_ms": lambda rng: round(log_uniform(rng, 0.3, 50.0), 2),
        "distribution": lambda rng: rng.choice(("uniform", "exponential")),
        "overtaking": lambda rng: rng.choice((0.05, 0.5, 1.0)),
        "lost": lambda rng: rng.choice((0.01, 0.05, 0.2)),
        "duplicated": lambda rng: rng.choice((0.01, 0.1, 0.3)),
        "late": lambda rng: rng.choice((0.01, 0.05, 0.2)),
        "late_ms": lambda rng: round(log_uniform(rng, 20.0, 8000.0)),
        "old_copies": lambda rng: rng.choice((0.05, 0.3, 1.0)),
        "uneven_ms": lambda rng: round(log_uniform(rng, 2.0, 80.0), 2),
        "sync_ms": lambda rng: round(log_uniform(rng, 0.2, 20.0), 2),
        "clock_offset_seconds": lambda rng: round(log_uniform(rng, 0.01, 10.0), 2),
        "clock_drift": lambda rng: rng.choice(drifts),
    }
    reliable = run_rng(seed, "weather").random() < _RELIABLE_NETWORK_SHARE
    share = run_rng(seed, "weather", "share").choice(_NETWORK_SHARES)
    drawn = {}
    for name, draw in fields.items():
        rng = run_rng(seed, "weather", name)
        is_likely = has_two_leaders and name == "clock_drift"
        if rng.random() < (_DRIFT_SHARE_WITH_TWO_LEADERS if is_likely else share) and not (
            reliable and name in _MESSAGE_PROBLEMS
        ):
            drawn[name] = draw(rng)
    if (minority := run_rng(seed, "minority").choice(_possible_minorities(case))) != "killed":
        drawn["minority"] = minority
    is_repeated = case.clients.attempts > 1 or "attempts" not in case.clients.model_fields_set
    if is_repeated and PROTOCOLS[system.name].recognizes_repetitions:
        drawn["last_requests"] = True  # these repeat a request that gets no answer
    if "old_copies" in drawn and run_rng(seed, "same number").random() < _OLD_ANSWERS_SHARE:
        drawn["old_answers"] = True
    return simulation.model_copy(update=drawn)


def _possible_minorities(case: RunSpec) -> Sequence[str]:
    """What may happen to a minority while the others have to answer: a kill, or what partitions of the campaign do."""
    choices = [choice for stream in case.nemesis.streams for choice in stream.choices]
    return ("killed", *sorted({kind for choice in choices for kind in _minorities(choice)}))


def _minorities(fault: FaultChoice) -> Sequence[str]:
    """The kinds of `SimulationSpec.minority` that a fault may bring about."""
    isolation, model = fault_traits(fault.fault).isolation, FAULTS[fault.fault].Options
    if isolation is None:
        return ()
    named = Named(name=fault.fault, options=fault.options, stated=fault.stated)
    fixed = {option: value for option, value in fault.options.items() if not is_free(named, option, model)}
    return isolation.minority_states(fixed)


def _possible_drifts(protocol: Named) -> Sequence[float]:
    """Clock drifts to draw from; for a protocol with the option `max_drift` they are smaller than that."""
    bound = protocol.options.get("max_drift")
    return (0.001, 0.5 * bound, 0.95 * bound, 0.95 * bound) if bound else (0.001, 0.05, 0.2)
