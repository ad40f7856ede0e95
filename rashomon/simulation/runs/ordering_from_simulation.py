"""Adapts a simulated scenario to real replicas, by recording the order in which its events happened in the simulator.

    adapt_to_cluster(spec, "local")    # `rashomon.harness.engine.ordering` enforces the recorded order

On real replicas, a scenario may reproduce its bug in only some runs. The harness cannot drop individual messages there,
or control which replica wins an election.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from pydantic import ValidationError

from rashomon.checking.history.events import Event
from rashomon.checking.history.faults import find_injections
from rashomon.common.errors import BadInput
from rashomon.common.yaml_document import explain
from rashomon.faults.cluster_kinds import CLUSTER_KINDS
from rashomon.harness.campaign.defaults import SIMULATED_SERVER_RATE
from rashomon.harness.campaign.validate import check_case
from rashomon.harness.sources import source_of
from rashomon.harness.spec.run import RunSpec, ScenarioSpec, ScenarioStep
from rashomon.harness.systems.by_name import system_of
from rashomon.simulation.simulator.run import simulate
from rashomon.simulation.updated import updated

_SAMPLE_SECONDS = 0.005
_MAX_STEP_SECONDS = 10.0


def adapt_to_cluster(spec: RunSpec, cluster: Any) -> RunSpec:
    """Return a copy of the spec for another kind of cluster.

    A scenario that moves from the simulator to real replicas is simulated once, to record the order of its events.
    """
    if source_of(spec.system.name).only_cluster not in (None, cluster):
        raise BadInput(f"{spec.system.name} cannot run on a {cluster} cluster: remove --cluster")
    if spec.scenario is not None and spec.cluster_kind.has_virtual_time and not CLUSTER_KINDS[cluster].has_virtual_time:
        spec = _with_order(spec)
    adapted = updated(spec, cluster=source_of(spec.system.name).cluster_name(cluster))
    return _for_virtual_time(adapted) if adapted.cluster_kind.runs_servers and cluster != spec.cluster else adapted


def _for_virtual_time(spec: RunSpec) -> RunSpec:
    """Limit the rate of a real run of servers. Raises `BadInput` if virtual time lacks something that the run needs."""
    clients = updated(spec.clients, rate_per_second=spec.clients.rate_per_second or SIMULATED_SERVER_RATE)
    spec = updated(spec, clients=clients)
    try:
        check_case(spec)
    except ValidationError as error:
        raise BadInput(explain(error, RunSpec)[0]) from error
    return spec


def _with_order(spec: RunSpec) -> RunSpec:
    assert spec.scenario is not None
    result = simulate(spec, sample_seconds=_SAMPLE_SECONDS)
    leader_role = system_of(spec).leader_role
    end = spec.duration_seconds
    steps = [
        *_election_steps(result.statuses, leader_role),
        *_fault_steps(result.events),
        *_operation_steps(spec.scenario, result.events),
    ]
    steps = sorted((step for step in steps if step.at_seconds < end), key=lambda step: step.at_seconds)
    scenario = updated(spec.scenario, order=steps)
    # The run ends after its last step, so the duration is only an upper limit.
    return updated(spec, scenario=scenario, duration_seconds=end + _MAX_STEP_SECONDS * len(steps))


def _election_steps(samples: Sequence[Mapping[str, Any]], leader_role: str | None) -> Iterator[ScenarioStep]:
    """Yield a `lead` step for each status sample in which a replica has newly become the leader."""
    leading: set[str] = set()
    for sample in samples:
        leads = leader_role is not None and sample["role"] == leader_role
        if leads and sample["replica"] not in leading:
            yield ScenarioStep(event="lead", replica=sample["replica"], at_seconds=sample["time"] / 1e9, number=0)
        (leading.add if leads else leading.discard)(sample["replica"])


def _fault_steps(events: Sequence[Event]) -> Iterator[ScenarioStep]:
    for injection in find_injections(events):
        if injection.applied_at is not None:
            yield ScenarioStep(event="inject", number=injection.number, at_seconds=injection.applied_at / 1e9)
        if injection.healed_at is not None:
            yield ScenarioStep(event="heal", number=injection.number, at_seconds=injection.healed_at / 1e9)


def _operation_steps(scenario: ScenarioSpec, events: Sequence[Event]) -> Iterator[ScenarioStep]:
    """Yield a step for each invocation and completion of the scenario's operations.

    The n-th operation of a process in the history corresponds to its n-th operation in the scenario.
    """
    numbers_by_process: dict[int, list[int]] = {}
    for number, operation in enumerate(scenario.operations_by_time(), 1):
        numbers_by_process.setdefault(operation.process, []).append(number)
    pending_by_process: dict[int, int] = {}
    for event in events:
        process = event["process"]
        if not isinstance(process, int) or process not in numbers_by_process:
            continue
        begins = event["type"] == "invoke"
        if begins:
            pending_by_process[process] = numbers_by_process[process].pop(0)
        number = pending_by_process[process]
        seconds = event["time"] / 1e9
        yield ScenarioStep(event="invoke" if begins else "complete", number=number, at_seconds=seconds)
