"""Chooses the behavior of the network, the disks and the clocks in a randomized run."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from typing import Any

from rashomon.common.fault_catalog import FAULTS, fault_traits
from rashomon.harness.mappings import only_keys
from rashomon.harness.spec.run import (
    ExploreSpec,
    FaultChoice,
    Named,
    RunSpec,
    SimulationSpec,
)
from rashomon.node.protocols import PROTOCOLS
from rashomon.simulation.generate.option_values import (
    FieldValues,
    is_free,
    log_uniform,
    run_rng,
)
from rashomon.simulation.updated import updated

# The fraction of runs in which only faults lose or delay messages, so that their effect is visible.
_RELIABLE_NETWORK_SHARE = 0.33
_MESSAGE_PROBLEMS = ("lost", "duplicated", "late", "overtaking", "old_copies")
# The probability of enabling each network problem. Some runs have few problems, and some have many.
_NETWORK_SHARES = (0.2, 0.55)
_DRIFT_SHARE_WITH_TWO_LEADERS = 0.75
_CALM_SHARE = 0.9  # of the runs that aim at rare events
_RARE_DELAYS_SHARE = 0.7  # of the same runs
_CALM_MS = {"delay_ms": (0.2, 3.0), "jitter_ms": (1.0, 10.0), "sync_ms": (0.3, 5.0)}
# With these problems, a replica that fails leaves gaps in what its peers have received.
_CALM_PROBLEMS: Sequence[dict[str, float]] = ({}, {}, {"lost": 0.03}, {"lost": 0.12}, {"late": 0.2, "late_ms": 80})
_KEPT_IF_CALM = ("distribution", "old_copies", "clock_offset_seconds", "clock_drift")
_OLD_ANSWERS_SHARE = 0.5  # the fraction of runs with `old_copies` that also get `old_answers`


def estimate_operation_seconds(simulation: SimulationSpec) -> float:
    """Estimate how long an operation takes: six message delays, plus twice the jitter, uneven delay and sync time.

    If the clients' timeout is shorter than this, it is possible that no operation succeeds.
    """
    others_ms = simulation.jitter_ms + simulation.uneven_ms + simulation.sync_ms
    return round((6 * farthest_delay_ms(simulation) + 2 * others_ms) / 1000, 2)


def farthest_delay_ms(simulation: SimulationSpec) -> float:
    """Return the minimum message delay between the two replicas that are farthest apart, in milliseconds."""
    placed = [name for names in simulation.places.values() for name in names]
    farthest_ms = max((simulation.distance_ms(source, target) for source in placed for target in placed), default=0.0)
    return simulation.delay_ms + farthest_ms


def randomize_network(case: RunSpec, system: Named, has_two_leaders: bool, is_aimed: bool, seed: int) -> SimulationSpec:
    """Return simulation settings with random network, disk and clock problems, unless the campaign fixes these
    settings.

    Clock drift is more likely in runs that can have two leaders, because that is when a wrong measure of elapsed time
    does harm. `is_aimed` says that the run's faults strike at rare events. Its network is then usually fast, so that many
    procedures complete.
    """
    simulation = case.simulation
    allowed = case.explore or ExploreSpec()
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
    chosen = {}
    for name, choose in fields.items():
        rng = run_rng(seed, "weather", name)
        is_likely = (has_two_leaders or is_aimed) and name == "clock_drift"
        if rng.random() < (_DRIFT_SHARE_WITH_TWO_LEADERS if is_likely else share) and not (
            reliable and name in _MESSAGE_PROBLEMS
        ):
            chosen[name] = choose(rng)
    if is_aimed and (rng := run_rng(seed, "calm")).random() < _CALM_SHARE:
        chosen = only_keys(chosen, _KEPT_IF_CALM)
        chosen |= {name: round(log_uniform(rng, *limits), 2) for name, limits in _CALM_MS.items()}
        chosen |= {"overtaking": rng.choice((0.0, 1.0, 1.0)), **rng.choice(_CALM_PROBLEMS)}
        if (
            not simulation.liveness_seconds
        ):  # only the liveness check ends the losses, which would hinder the final reads
            chosen.pop("lost", None)
    if is_aimed and "late" not in chosen:
        chosen |= rare_delays(seed)
    if (minority := run_rng(seed, "minority").choice(_possible_minorities(case))) != "killed":
        chosen["minority"] = minority
    is_repeated = case.clients.attempts > 1 or "attempts" not in case.clients.model_fields_set
    if is_repeated and PROTOCOLS[system.name].recognizes_repetitions:
        chosen["last_requests"] = True  # this test resends a request that gets no response
    if "old_copies" in chosen and run_rng(seed, "same number").random() < _OLD_ANSWERS_SHARE:
        chosen["old_answers"] = True
    return updated(simulation, **chosen)


def rare_delays(seed: int) -> FieldValues:
    """Return the simulation settings that delay rare messages. For some seeds, there are none."""
    rng = run_rng(seed, "rare delays")
    if rng.random() >= _RARE_DELAYS_SHARE:
        return {}
    return {"rare_late": rng.choice((0.04, 0.12, 0.35)), "late_ms": round(log_uniform(rng, 150.0, 4000.0))}


def _possible_minorities(case: RunSpec) -> Sequence[str]:
    """Return what the liveness check may do to the minority: kill it, or cut it off as the campaign's partitions do."""
    choices = case.nemesis.choices
    return ("killed", *sorted({kind for choice in choices for kind in _minorities(choice)}))


def _minorities(fault: FaultChoice) -> Sequence[str]:
    """Return the values of `SimulationSpec.minority` that correspond to the partitions that this fault can create."""
    isolation = fault_traits(fault.fault).isolation
    model = FAULTS[fault.fault].Options
    if isolation is None:
        return ()
    fixed = {option: value for option, value in fault.options.items() if not is_free(fault.named, option, model)}
    return isolation.minority_states(fixed)


def _possible_drifts(protocol: Named) -> Sequence[float]:
    """Return the clock drifts to choose from. If the protocol's `max_drift` option is above 0, all of them are below
    that option.
    """
    bound = getattr(PROTOCOLS[protocol.name].Options.model_validate(protocol.options), "max_drift", None)
    return (min(0.001, 0.95 * bound), 0.5 * bound, 0.95 * bound, 0.95 * bound) if bound else (0.001, 0.05, 0.2)
