"""Converts a simulated run into a scenario, which explicitly lists everything that the run chose at random:

- The operations, each with its time, client and replica.
- The faults, with their targets named. A fault with several targets is split into one fault per target if that has the
  same effect.
- The messages that were lost, late or duplicated. The scenario's network delivers all other messages reliably.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import CheckerTraits
from rashomon.checking.checkers.run.conditions import Conditions
from rashomon.checking.checkers.run.final_reads import LAST_ROUND, final_reads_begin, harness_events
from rashomon.checking.history.events import AIMED, FINAL_READS, Event
from rashomon.checking.history.faults import RecordedInjection, find_injections
from rashomon.checking.history.trace import Step
from rashomon.common.fault_catalog import FAULTS, fault_traits
from rashomon.harness.spec.run import (
    MAX_SCENARIO_OPERATIONS,
    NemesisSpec,
    RunSpec,
    ScenarioFault,
    ScenarioOperation,
    ScenarioSpec,
)
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.pacing import client_of
from rashomon.harness.workloads.workload import Workload
from rashomon.node.registry import declared_traits
from rashomon.simulation.explore.simulate_and_check import FindingKind
from rashomon.simulation.generate.option_values import FieldValues
from rashomon.simulation.shrink.scenario_edits import as_sent
from rashomon.simulation.simulator.run import SimulationResult
from rashomon.simulation.updated import updated

_RELIABLE_NETWORK = {
    "lost": 0.0,
    "duplicated": 0.0,
    "late": 0.0,
    "rare_late": 0.0,
    "old_copies": 0.0,
    "old_answers": False,
}
_EXTRA_SECONDS = 0.25  # a client that backs off after a failure may do its final reads later than in the original run


def as_scenario(spec: RunSpec, simulated: SimulationResult, kind: FindingKind | None = None) -> RunSpec:
    """Return an equivalent run that has a scenario. `simulated` is the result of simulating `spec` with tracing.

    Kills by the liveness check become faults of the scenario, unless that check found the cluster stalled. The final
    reads become operations of the scenario, unless a finding of the given `kind` depends on the final reads being
    retried, or the workload is eventually consistent. A program that stalled keeps its recovery phase.
    """
    # Keep the liveness check if it found a stall, or if it cuts links instead of killing replicas.
    keeps_check = (
        simulated.stalled is not None or spec.simulation.minority != "killed" or spec.cluster_kind.runs_servers
    )
    begin = final_reads_begin(simulated.events)
    was_repeated = begin is not None and LAST_ROUND in harness_events(simulated.events, begin)
    was_repeated = was_repeated or (kind is not None and kind.checker == Conditions.name)
    workload = WORKLOADS[spec.workload.name]
    keeps_final_reads = workload.is_eventual or (was_repeated and kind is not None and _needs_final_reads(kind))
    operations = _operations(spec, simulated.events[: begin if keeps_final_reads else None])
    duration_seconds = _duration_seconds(simulated)
    resumes_at = None
    if spec.cluster_kind.simulates_executables and kind is not None and kind.is_stall:
        duration_seconds = spec.duration_seconds
        operations = [operation for operation in operations if operation.at_seconds < duration_seconds]
        clients = Counter(client_of(operation.process, spec.clients.concurrency) for operation in operations)
        resumes_at = max(clients.values(), default=0)
    elif workload.is_eventual and begin is not None:
        duration_seconds = max([spec.duration_seconds, *(operation.at_seconds + 0.001 for operation in operations)])
    unbound = [_unbind(workload, operation) for operation in operations]
    steps = [*simulated.dropped_faults, *(simulated.trace or ())]
    scenario = ScenarioSpec(
        operations=unbound,
        binds_operations=unbound != operations,
        backs_off_like_workload=workload.has_transactions(),
        workload_resumes_at=resumes_at,
        faults=_faults(simulated) + ([] if keeps_check else _kills_of_liveness_check(spec, simulated, steps)),
        messages={
            name: _delivery(step) for name, step in _named_messages(steps) if step.get("fate", "on time") != "on time"
        },
    )
    simulation = _RELIABLE_NETWORK if keeps_check else {**_RELIABLE_NETWORK, "liveness_seconds": 0.0}
    if spec.cluster_kind.runs_servers:  # single TCP segments mean nothing to a reader, so their faults stay as they are
        scenario = updated(scenario, messages={})
        simulation = {}
    changes: FieldValues = {
        "scenario": scenario,
        "nemesis": NemesisSpec(name="scenario", allowed=sorted(spec.allowed_faults)),
        "explore": None,
        "failover_plan": None,
        "patient_final_reads": keeps_final_reads,
        "minimum_operations": 0,
        "duration_seconds": duration_seconds,
        "simulation": updated(spec.simulation, **simulation),
    }
    if spec.clients.replica is not None:  # each operation of the scenario already names that replica
        changes["clients"] = updated(spec.clients, mode="pinned")
    return updated(spec, **changes)


def _unbind(workload: type[Workload], operation: ScenarioOperation) -> ScenarioOperation:
    sent = as_sent(operation)
    planned = workload.unbind(sent)
    return operation if planned == sent else updated(operation, **planned)


def _needs_final_reads(kind: FindingKind) -> bool:
    return kind.anomaly in declared_traits(CHECKERS.trusted(kind.checker), CheckerTraits).shown_by_final_reads


def _operations(spec: RunSpec, events: Sequence[Event]) -> list[ScenarioOperation]:
    """Return the history's operations as scenario operations, up to `MAX_SCENARIO_OPERATIONS` of them.

    Each operation gets the replica to which it was first sent. The final reads of pinned clients instead get the
    replica that responded, because they are the only operations of such clients that follow the leader.
    """
    operations: list[ScenarioOperation] = []
    final_reads = False
    for index, event in enumerate(events):
        final_reads = final_reads or event.get("value") == FINAL_READS
        if event["type"] != "invoke" or not isinstance(event["process"], int):
            continue
        use_responder = final_reads and spec.clients.mode == "pinned"
        replica = _responding_replica(events[index + 1 :], event) if use_responder else event["replica"]
        operations.append(
            ScenarioOperation(
                at_seconds=event["time"] / 1e9,
                process=event["process"],
                replica=replica,
                f=event["f"],
                key=event["key"],
                value=event["value"],
                aimed=AIMED in event,
            )
        )
        if len(operations) == MAX_SCENARIO_OPERATIONS:
            break
    return operations


def _responding_replica(later: Iterable[Event], invocation: Event) -> str:
    """Return the replica that completed an operation, or the replica that it was sent to if it never completed."""
    completions = (event["replica"] for event in later if event["process"] == invocation["process"])
    return str(next(completions, invocation["replica"]))


def _faults(simulated: SimulationResult) -> list[ScenarioFault]:
    """Return the faults that took effect in a run as scenario faults. Each ends at the time when its healing actually
    began.

    Faults that act on single messages are omitted, because the scenario lists the affected messages instead.
    """
    recorded = {injection.number: injection for injection in find_injections(simulated.events)}
    faults = []
    for planned in simulated.injections:
        injection = recorded.get(planned.number)
        if injection is None or injection.applied_at is None:
            continue
        if fault_traits(planned.fault).category == "message":  # the scenario lists the messages that it affected
            continue
        until = planned.until_seconds if injection.healing_at is None else injection.healing_at / 1e9
        for options in _options_by_target(planned.fault, planned.options, injection):
            faults.append(
                ScenarioFault(
                    fault=planned.fault,
                    options=options,
                    at_seconds=injection.begun_at / 1e9,
                    until_seconds=until,
                    seed=planned.seed,
                )
            )
    return faults


def _options_by_target(fault: str, options: FieldValues, injection: RecordedInjection) -> list[FieldValues]:
    """Split a fault into one fault per target, and return the options of each.

    A fault is not split if it has no target, or if it is a partition that its target does not determine. Nor is a link
    fault with several targets, since the links between those targets would be affected twice.
    """
    traits = fault_traits(fault)
    if "target" not in FAULTS[fault].Options.model_fields or not injection.targets:
        return [options]
    if traits.isolation is not None and not traits.isolation.depends_only_on_target(options):
        return [options]
    if traits.category == "link" and len(injection.targets) > 1:
        return [options]
    return [{**options, "target": replica} for replica in injection.targets]


def _kills_of_liveness_check(spec: RunSpec, simulated: SimulationResult, steps: Iterable[Step]) -> list[ScenarioFault]:
    """Return the kills by the liveness check as scenario faults. Each lasts until the replica restarts or the run ends."""
    kills: list[ScenarioFault] = []
    killed_at: dict[str, float] = {}
    for step in steps:
        seconds = step["time"] / 1e9
        if step["what"] == "kill" and seconds >= spec.duration_seconds:
            killed_at[step["replica"]] = seconds
        elif step["what"] == "start" and step["replica"] in killed_at:
            kills.append(_kill(step["replica"], killed_at.pop(step["replica"]), seconds))
    return kills + [_kill(replica, begin, _end_seconds(simulated)) for replica, begin in killed_at.items()]


def _kill(replica: str, begin: float, end: float) -> ScenarioFault:
    return ScenarioFault(fault="kill", options={"target": replica}, at_seconds=begin, until_seconds=end)


def delays_as_messages(spec: RunSpec, simulated: SimulationResult) -> RunSpec:
    """Return a copy of the run whose scenario lists each message's random delay, and whose network adds no random
    delays. `simulated` is the result of simulating `spec` with tracing.

    Listed delays stay fixed during shrinking. A random delay would change whenever an earlier message is removed,
    because it depends on the message's position on its link.
    """
    assert spec.scenario is not None
    steps = simulated.trace or []
    arrivals: dict[str, int] = {}
    for step in steps:
        if step["what"] in ("deliver", "lost"):
            arrivals.setdefault(step["key"], step["time"])
    end = steps[-1]["time"] if steps else 0  # messages that are still in flight at the end arrive no earlier than that
    messages = dict(spec.scenario.messages)
    for name, step in _named_messages(steps):
        delay_ns = round((spec.simulation.delay_ms + spec.simulation.distance_ms(step["replica"], step["peer"])) * 1e6)
        late_ns = arrivals.get(step["key"], end) - step["time"] - delay_ns
        if late_ns > 0 and step.get("fate", "on time") in ("on time", "late"):
            messages[name] = f"late {late_ns / 1e6:.6f}"
    scenario = updated(spec.scenario, messages=messages)
    simulation = updated(spec.simulation, jitter_ms=0.0, overtaking=0.0, uneven_ms=0.0)
    return updated(spec, scenario=scenario, simulation=simulation)


def _named_messages(steps: Iterable[Step]) -> Iterator[tuple[str, Step]]:
    """Yield each sent message's name in a scenario, together with its trace step.

    Messages are named by their send time, as in `n1->n2 accept @1.250000000`, because positions change when other
    messages are removed. Only messages sent before time 0 are named by position.
    """
    sent: Counter[tuple[int, str]] = Counter()
    for step in steps:
        if step["what"] != "send":
            continue
        kind = step["key"].rpartition(" ")[0]
        earlier = sent[step["time"], kind]
        sent[step["time"], kind] += 1
        name = f"{kind} @{step['time'] / 1e9:.9f}" + (f"+{earlier}" if earlier else "")
        yield (step["key"] if step["time"] < 0 else name), step


def _delivery(step: Step) -> str:
    """Return what happened to a message in scenario syntax, such as `lost` or `late 731.5` (milliseconds)."""
    late_ns = step.get("late_ns")
    return str(step["fate"]) if late_ns is None else f"{step['fate']} {late_ns / 1e6:.6f}"


def _duration_seconds(simulated: SimulationResult) -> float:
    if simulated.stalled is not None:
        return simulated.stalled.time_ns / 1e9
    return _end_seconds(simulated) + _EXTRA_SECONDS


def _end_seconds(simulated: SimulationResult) -> float:
    return max(1.0, max((event["time"] for event in simulated.events), default=0) / 1e9)
