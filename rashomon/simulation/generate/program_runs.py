"""Generates the randomized runs of a program that speaks Maelstrom's protocol.

Maelstrom's defaults are five requests per second, no latency, and a run of a minute. Races are rare under such settings,
so the campaign's values are only a starting point here, whereas they are limits for a protocol.
"""

from __future__ import annotations

from rashomon.checking.require import RequireSpec
from rashomon.common.fault_catalog import FAULTS, fault_problem
from rashomon.faults.fault import RunContext
from rashomon.harness.spec.run import ClientsSpec, ExploreSpec, FaultChoice, RunSpec, SimulationSpec
from rashomon.harness.workloads import WORKLOADS
from rashomon.simulation.generate.failovers import add_failovers
from rashomon.simulation.generate.nemesis import generate_nemesis
from rashomon.simulation.generate.network import rare_delays
from rashomon.simulation.generate.option_values import log_uniform, run_rng
from rashomon.simulation.generate.programs import implied_faults
from rashomon.simulation.generate.settings import (
    CLUSTER_SIZES,
    MIN_REPLICAS,
    MIN_SECONDS,
    choose_replicas,
    randomize_workload,
)
from rashomon.simulation.generate.targeted_faults import FaultSpace, free_if_random
from rashomon.simulation.generate.triggered_faults import RUN_PER_UNKNOWN_TIMER, aims_at_rare_events
from rashomon.simulation.updated import updated

_MAX_SECONDS = 20.0
_TIME_SCALES = (1.0, 1.0, 2.0, 5.0)
"""Factors for the durations of triggered faults. A program's timeouts are unknown, and may be several seconds long."""

_CLIENTS_PER_NODE = (1, 2, 2, 3)
_RATES_PER_SECOND = (5.0, 60.0)
_MAX_RATE_PER_SECOND = 200.0  # if the campaign's own rate is higher than usual
_DELAYS_MS = (0.2, 10.0)
_JITTERS_MS = (0.3, 15.0)
_SHARE_WITH_OWN_LATENCY = 0.2


def generate_program_run(case: RunSpec, seed: int) -> RunSpec:
    """Generate the randomized run of a program for a seed."""
    allowed = case.explore or ExploreSpec()
    replicas = choose_replicas(case, allowed, CLUSTER_SIZES, seed)
    if allowed.leader_events and not allowed.replicas and run_rng(seed, "few nodes").random() < 0.6:
        replicas = min(case.replicas, MIN_REPLICAS)  # the cheapest cluster that can fail over
    if case.clients.replica is not None:
        replicas = max(replicas, case.replica_names.index(case.clients.replica) + 1)
    workload = WORKLOADS[case.workload.name]
    longest = min(case.duration_seconds, _MAX_SECONDS)
    duration = round(log_uniform(run_rng(seed, "duration"), MIN_SECONDS, longest), 1) or longest
    options = {name: run_rng(seed, "option", name).choice(values) for name, values in allowed.options.items()}
    resized = updated(case, replicas=replicas)
    space = _fault_space(resized, allowed, duration, seed)
    run = updated(
        case,
        seed=seed,
        replicas=replicas,
        names=resized.replica_names,
        system=updated(case.system, options={**case.system.options, **options}),
        workload=randomize_workload(case, False, seed),
        nemesis=generate_nemesis(space, allowed, duration, False, seed),
        clients=_randomize_clients(case, replicas, seed),
        duration_seconds=duration,
        simulation=_randomize_network(case, seed),
        # Where no read may be stale, waiting a minute for a missing write would not change the verdict.
        patient_final_reads=case.patient_final_reads and (workload.is_eventual or workload.has_transactions()),
        explore=None,
        require=RequireSpec(),
    )
    if replicas >= MIN_REPLICAS:
        run = add_failovers(run, space.pool, allowed, _fault_context(run), case.duration_seconds)
    may_delay = allowed.network and any("late_ms" in FAULTS[fault.fault].Options.model_fields for fault in space.pool)
    if may_delay and aims_at_rare_events(run.nemesis.streams):
        return updated(run, simulation=updated(run.simulation, **rare_delays(seed)))
    return run


def _fault_space(spec: RunSpec, allowed: ExploreSpec, duration: float, seed: int) -> FaultSpace:
    context = _fault_context(spec)
    pool = spec.nemesis.choices + [FaultChoice(fault=name) for name in implied_faults(spec)]
    return FaultSpace(
        context,
        pool,
        aimable=[free_if_random(fault) for fault in pool if not fault_problem(fault.fault, fault.options, context)],
        timers=[*(allowed.election_seconds * scale for scale in _TIME_SCALES), duration / RUN_PER_UNKNOWN_TIMER],
        time_scale=run_rng(seed, "time scale").choice(_TIME_SCALES),
    )


def _fault_context(spec: RunSpec) -> RunContext:
    return RunContext("simulated", spec.replica_names, spec.system.name, None, capabilities=spec.cluster_kind)


def _randomize_clients(case: RunSpec, replicas: int, seed: int) -> ClientsSpec:
    """Choose the number of clients and their rate. The timeout is kept, because the program may need all of it."""
    rng = run_rng(seed, "clients")
    low, high = _RATES_PER_SECOND
    high = max(high, min(case.clients.rate_per_second, _MAX_RATE_PER_SECOND))
    concurrency = replicas * rng.choice(_CLIENTS_PER_NODE) if case.clients.concurrency > 1 else 1
    rate = max(log_uniform(rng, low, high) for _ in range(2))
    return updated(case.clients, concurrency=min(concurrency, 200), rate_per_second=round(rate, 1))


def _randomize_network(case: RunSpec, seed: int) -> SimulationSpec:
    """Raise the latency between nodes at random. Only faults lose or duplicate messages."""
    rng = run_rng(seed, "latency")
    own = case.simulation
    if not (case.explore or ExploreSpec()).network or rng.random() < _SHARE_WITH_OWN_LATENCY:
        return own
    return updated(
        own,
        delay_ms=max(own.delay_ms, round(log_uniform(rng, *_DELAYS_MS), 2)),
        jitter_ms=max(own.jitter_ms, round(log_uniform(rng, *_JITTERS_MS), 2)),
        overtaking=max(own.overtaking, rng.choice((0.0, 1.0))),
    )
