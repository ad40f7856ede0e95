"""Measures what an operation costs when nothing fails: messages between replicas, and the time until the answer.

Messages are counted in two simulated runs, one with the operation and one without. In these every message takes the same
time; disks and replicas take none. So the time until the answer is a whole number of message delays, of which the client's
request and answer are two.

Milliseconds are measured in runs of their own, with each replica in another place. The client is beside the replica that it
asks: the leader, if there is one.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from statistics import median
from typing import Any

from rashomon.harness.errors import BadInput, RunFailed
from rashomon.harness.history.operations import TRANSACTION, pair_events
from rashomon.harness.simulator.run import SimulationResult, simulate
from rashomon.harness.spec import (
    ClientsSpec,
    Named,
    RunSpec,
    ScenarioOperation,
    ScenarioSpec,
    SimulationSpec,
    SystemSpec,
)
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.machines import MACHINES
from rashomon.node.protocols import PROTOCOLS, protocol_traits

FUNCTIONS = ("write", "read")
NEAR_MS = 0.25  # one way within a data centre

_DELAY_MS = 10.0
_WARM_UP_AT_SECONDS, _MEASURED_AT_SECONDS, _END_SECONDS = 0.5, 1.0, 1.7
"""Times of the operations. The first one warms up the run, so that one-time costs aren't counted."""
_READ_AGAIN_AFTER_SECONDS = (0.14, 0.28, 0.42, 0.56)
"""A read may wait for a round of heartbeats that has begun, as in Raft: its time is the median of several."""
_WORKLOADS = ("register", "write-once", "rw-register")
"""Those with a write and a read. A protocol gets the first one whose machine it can replicate."""


@dataclass(frozen=True)
class Variant:
    """A protocol with options."""

    protocol: str
    options: Mapping[str, Any] = field(default_factory=dict)
    workload: str | None = None
    """None: the first of `_WORKLOADS` that fits."""
    reads_from: str | None = None
    """The replica that reads are sent to; None: the leader."""

    def __str__(self) -> str:
        return str(Named(name=self.protocol, options=dict(self.options)))


@dataclass(frozen=True)
class Cost:
    """The cost of one operation."""

    messages: Mapping[str, int]
    """Messages between replicas, by type."""
    delays: int
    """Message delays from the client's request until its answer."""

    @property
    def total(self) -> int:
        return sum(self.messages.values())

    @property
    def round_trips(self) -> float:
        """Those between replicas for which the client waits."""
        return (self.delays - 2) / 2


def variants_of(protocols: Iterable[str]) -> list[Variant]:
    """Return what is measured of these protocols, ordered by their `cost_rank`."""
    traits = {name: protocol_traits(name) for name in protocols}
    ranks = {name: math.inf if declared.cost_rank is None else declared.cost_rank for name, declared in traits.items()}
    return [
        Variant(name, variant.options, variant.workload, variant.reads_from)
        for name in sorted(ranks, key=ranks.__getitem__)
        for variant in traits[name].cost_variants
    ]


def measure_cost(variant: Variant, function: str, replicas: int) -> Cost:
    """Count messages and message delays of a write or a read. Raises `RunFailed` if it gets no answer."""
    empty = _spec(variant, replicas, _network(_DELAY_MS))
    warm_up, measured = _operations(variant, function, empty)
    without = simulate(_with_operations(empty, warm_up), trace=True)
    simulated = simulate(_with_operations(empty, warm_up, measured), trace=True)
    messages = _count_messages(simulated)
    messages.subtract(_count_messages(without))
    delays = round(_milliseconds(simulated, f"a {function} of {variant}") / _DELAY_MS)
    return Cost({name: number for name, number in sorted(messages.items()) if number}, delays)


def measure_milliseconds(variant: Variant, function: str, replicas: int, between_ms: float) -> float:
    """Measure a write or a read if messages between replicas take `between_ms`, and those of the client `NEAR_MS`.

    Raises `RunFailed` if it gets no answer, as when the protocol's timeouts are too short for the distance.
    """
    places = {f"place {number}": [f"n{number}"] for number in range(1, replicas + 1)}
    network = _network(NEAR_MS, places=places, between_places_ms=between_ms - NEAR_MS)
    time_factor = max(1.0, between_ms / (2 * _DELAY_MS))  # so that the warm-up is over before the measured operation
    empty = _spec(variant, replicas, network, time_factor)
    warm_up, measured = _operations(variant, function, empty, time_factor)
    again = [
        measured.model_copy(update={"at_seconds": measured.at_seconds + seconds * time_factor})
        for seconds in (_READ_AGAIN_AFTER_SECONDS if function == "read" else ())
    ]
    simulated = simulate(_with_operations(empty, warm_up, measured, *again), statuses=False)
    return _milliseconds(simulated, f"a {function} of {variant}")


def formula(costs: Mapping[int, Cost]) -> str:
    """The number of messages as a function of the number of replicas: `2(n-1)`, `4(n-1) + 2`, `0`."""
    (few, first), (many, second) = sorted(costs.items())[0], sorted(costs.items())[-1]
    slope, rest = divmod(second.total - first.total, many - few)
    offset = first.total - slope * (few - 1)
    if rest:
        return ", ".join(f"{cost.total} of {replicas}" for replicas, cost in sorted(costs.items()))
    terms = [f"{slope}(n-1)" if slope != 1 else "n-1"] if slope else []
    terms += [str(offset)] if offset or not slope else []
    return " + ".join(terms)


def _network(delay_ms: float, **more: Any) -> SimulationSpec:
    return SimulationSpec(delay_ms=delay_ms, jitter_ms=0.0, sync_ms=0.0, liveness_seconds=0.0, **more)


def _spec(variant: Variant, replicas: int, network: SimulationSpec, time_factor: float = 1.0) -> RunSpec:
    """A run without operations. `time_factor` multiplies its duration."""
    workload = variant.workload or _fitting_workload(variant.protocol)
    return RunSpec(
        campaign="cost",
        case=str(variant),
        seed=1,
        cluster="simulated",
        replicas=replicas,
        system=SystemSpec(name=variant.protocol, options=dict(variant.options)),
        machine=WORKLOADS[workload].machine,
        workload=Named(name=workload),
        clients=ClientsSpec(concurrency=1),
        duration_seconds=_END_SECONDS * time_factor,
        minimum_operations=0,
        simulation=network,
        scenario=ScenarioSpec(),
    )


def _fitting_workload(protocol: str) -> str:
    for name in _WORKLOADS:
        if PROTOCOLS[protocol].unsupported_reason(MACHINES[WORKLOADS[name].machine]) is None:
            return name
    raise BadInput(
        f"{protocol} has no write and read to measure: it needs one of the workloads {', '.join(_WORKLOADS)}"
    )


def _with_operations(spec: RunSpec, *operations: ScenarioOperation) -> RunSpec:
    return spec.model_copy(update={"scenario": ScenarioSpec(operations=list(operations))})


def _operations(
    variant: Variant, function: str, spec: RunSpec, time_factor: float = 1.0
) -> tuple[ScenarioOperation, ScenarioOperation]:
    """A write that warms up, and the measured operation. For a workload of transactions each has one step."""

    def operation(at_seconds: float, replica: str, f: str, key: str, value: Any) -> ScenarioOperation:
        if WORKLOADS[spec.workload.name].has_transactions():
            f, key, value = TRANSACTION, "", [["w" if f == "write" else "r", key, value]]
        return ScenarioOperation(
            at_seconds=at_seconds * time_factor, process=0, replica=replica, f=f, key=key, value=value
        )

    leader, is_read = _find_leader(spec), function == "read"
    replica = variant.reads_from if is_read and variant.reads_from else leader
    return (
        operation(_WARM_UP_AT_SECONDS, leader, "write", "k0" if is_read else "k1", 5),
        operation(_MEASURED_AT_SECONDS, replica, function, "k0", None if is_read else 7),
    )


def _find_leader(spec: RunSpec) -> str:
    """The leader; n1 if the protocol has none."""
    role = PROTOCOLS[spec.system.name].leader_role
    statuses = simulate(spec).statuses if role else []
    return next((status["replica"] for status in reversed(statuses) if status["role"] == role), "n1")


def _count_messages(simulated: SimulationResult) -> Counter[str]:
    """Messages between replicas after time 0, by type."""
    sent = (step for step in simulated.trace or [] if step["what"] == "send" and 0 <= step["time"] < _END_SECONDS * 1e9)
    return Counter(step["message"]["type"] for step in sent if "client" not in (step["replica"], step.get("peer")))


def _milliseconds(simulated: SimulationResult, name: str) -> float:
    """The median duration of the operations after the warm-up."""
    record = pair_events(simulated.events)
    durations = [one.return_ns - one.call_ns for one in record.operations if one.return_ns is not None]
    if record.failed or len(durations) < max(2, len(record.operations)):
        raise RunFailed(f"{name} did not succeed, though nothing failed: see whether `rashomon run` works with it")
    return median(durations[1:]) / 1e6
