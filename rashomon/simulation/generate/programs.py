"""Prepares the exploration of programs that speak Maelstrom's protocol.

A protocol class declares its messages and the faults that it tolerates. A program declares nothing, so a trial run learns
its message types and how to recognize its leader, and also shows whether the program works in virtual time.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence
from itertools import pairwise

from rashomon.common.errors import RashomonError
from rashomon.common.fault_catalog import fault_traits
from rashomon.harness.mappings import without_keys
from rashomon.harness.spec.run import ExploreSpec, FaultChoice, FaultStream, NemesisSpec, RunSpec
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.workloads import WORKLOADS
from rashomon.simulation.runs.real_time_checks import rule_out_crash, rule_out_failed_start
from rashomon.simulation.simulator.event_loop import SECOND
from rashomon.simulation.simulator.programs.clock_choice import NeedsRealTime
from rashomon.simulation.simulator.run import SimulationResult, simulate
from rashomon.simulation.updated import updated

_TRIAL_SECONDS = 8.0  # long enough for an election with generous timeouts
_TRIAL_RATE_PER_SECOND = 10.0
_TRIAL_REPLICAS = 3
_CALM_SHARE = 0.7  # of the trial run, before its partition
_MIN_ELECTION_SECONDS = 0.3
_MIN_LEADER_EVENTS = 6
_LEADER_SHARE = 0.9
_FREQUENT_SHARE = 0.4  # of the count of the most frequent event


def implied_faults(case: RunSpec) -> list[str]:
    """Return the message faults that a case does not name, but that its program must tolerate if it tolerates partitions.

    They take the place of the random message problems that protocols get, so `explore: {network: false}` disables them.
    """
    has_partitions = any(fault_traits(name).isolation is not None for name in case.allowed_faults)
    if not (has_partitions and (case.explore or ExploreSpec()).network):
        return []
    defaults = make_system(case.system.name).case_defaults.explored_faults or ()
    return [name for name in defaults if fault_traits(name).category == "message" and name not in case.allowed_faults]


def learn_from_trial(case: RunSpec) -> RunSpec:
    """Complete the case's key `explore` with what a trial run shows.

    Raises `NeedsRealTime` if the program does not work in virtual time. Other errors are left to the explored runs.
    """
    allowed = case.explore or ExploreSpec()
    trial = _trial_run(case)
    result = None
    try:
        result = simulate(trial, trace=True, statuses=False, until_ns=round(trial.duration_seconds * SECOND))
    except NeedsRealTime:
        raise
    except RashomonError:
        pass
    if result is None or result.seconds["setup"] is None:
        rule_out_failed_start(trial)
        return case
    rule_out_crash(trial, result)
    types = sorted(name for name in result.coverage["sent"] if name.isprintable() and name.strip())
    learned = {
        "message_types": types,
        "leader_events": _leader_events(trial, result, types),
        "acknowledgments": _acknowledgments(trial, result),
        "election_seconds": max(_MIN_ELECTION_SECONDS, round(result.first_success_ns / SECOND, 1)),
    }
    unstated = without_keys(learned, allowed.model_fields_set)
    return updated(case, explore=updated(allowed, **unstated))


def _leader_events(trial: RunSpec, result: SimulationResult, types: Sequence[str]) -> list[str]:
    """Return the events, such as `send heartbeat`, that were frequent on a single node before the trial's partition."""
    nodes = trial.replica_names
    end_ns = trial.duration_seconds * _CALM_SHARE * SECOND
    nodes_by_event: dict[str, Counter[str]] = defaultdict(Counter)
    for step in result.trace or ():
        is_between_nodes = step["what"] in ("send", "deliver") and step["replica"] in nodes and step["peer"] in nodes
        if is_between_nodes and step["time"] < end_ns and (kind := step["message"].get("type")) in types:
            nodes_by_event[f"{step['what']} {kind}"][step["replica"]] += 1
    totals = {
        event: counts.total()
        for event, counts in nodes_by_event.items()
        if len(nodes) >= _TRIAL_REPLICAS
        and max(counts.values()) >= max(_MIN_LEADER_EVENTS, _LEADER_SHARE * counts.total())
    }
    # Rarer events, such as those of forwarded requests, also occur on other nodes once the leader changes.
    return sorted(event for event, total in totals.items() if total >= _FREQUENT_SHARE * max(totals.values()))


def _acknowledgments(trial: RunSpec, result: SimulationResult) -> list[str]:
    """Return the types of the responses with which nodes confirmed operations other than reads."""
    is_read = WORKLOADS[trial.workload.name].is_read
    types = set()
    for message, request in pairwise(result.trace or ()):
        if (message["what"], request["what"]) == ("deliver", "request") and not is_read(request["operation"]):
            types.add(f"{message['message']['type']}_ok")
    return sorted(types)


def _trial_run(case: RunSpec) -> RunSpec:
    """Return a short run with few requests. A partition, if the case has any, provokes retries and elections."""
    sizes = (case.explore or ExploreSpec()).replicas or [min(case.replicas, _TRIAL_REPLICAS)]
    replicas = max(sizes) if case.clients.replica is None else case.replicas
    seconds = min(case.duration_seconds, _TRIAL_SECONDS)
    cuts = [
        FaultChoice(fault=name, options=isolation.isolate("one"), for_seconds=seconds / 4)
        for name in sorted(case.allowed_faults)
        if replicas > 1 and (isolation := fault_traits(name).isolation) is not None
    ]
    streams = [FaultStream(choices=cuts, at_seconds=[seconds * _CALM_SHARE])] if cuts else []
    return updated(
        case,
        seed=0,
        replicas=replicas,
        duration_seconds=seconds,
        nemesis=NemesisSpec(name="trial", streams=streams),
        clients=updated(case.clients, rate_per_second=_TRIAL_RATE_PER_SECOND),
    )


def describe_program_search(case: RunSpec) -> str:
    """Say which faults the exploration of a program injects, and which of its messages can trigger them."""
    faults = sorted({*case.allowed_faults, *implied_faults(case)})
    if not faults:
        return "virtual time, without faults: remove `faults` from the campaign to get the default faults"
    allowed = case.explore or ExploreSpec()
    types = allowed.message_types if allowed.triggers is None else []
    triggers = f"; triggers on the messages {', '.join(types)}" if types else ""
    return f"virtual time, with {', '.join(faults)}{triggers}"
