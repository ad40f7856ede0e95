"""Measures the cost of an operation when nothing fails: the messages between replicas, and the latency.

Messages are counted by comparing two simulated runs, one with the operation and one without. In these runs every
message takes the same time, and disks and processing take none. The latency is therefore a whole number of message
delays, two of which are the client's request and the response.

Latency in milliseconds is measured in separate runs, with each replica at a different site. The client is at the same
site as the replica that it uses, which is the leader if there is one.

A protocol's timeouts suit a local network, and would expire while a message crosses an ocean. Every figure is therefore
measured in scaled time: the network is sped up by a power of ten, which is equivalent to slowing down all timers, and
the latency is multiplied by the same factor. A figure that depends only on messages is the same at two such speeds. Any
other figure is measured at the true speed, and marked as depending on a timer.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache
from itertools import pairwise
from statistics import median
from typing import Any, NamedTuple

from rashomon.checking.history.deliveries import is_send_between_replicas
from rashomon.checking.history.operations import TRANSACTION, pair_events
from rashomon.common.errors import BadInput, RunFailed
from rashomon.harness.spec.run import (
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
from rashomon.simulation.simulator.run import SimulationResult, simulate

FUNCTIONS = ("write", "read")
NEAR_MS = 0.25  # the one-way delay within a data center

_DELAY_MS = 10.0
_SPEEDUPS = (1, 10, 100, 1_000, 10_000)
_MIN_SCALED_DELAY_MS, _MAX_SCALED_DELAY_MS = 0.02, 5.0
"""The range of message delays in scaled time. The minimum bounds the work if replicas exchange messages without a pause."""
_TOLERANCE_MS = 0.05
"""The difference up to which two latencies count as equal. Scaled delays are rounded to whole nanoseconds."""
_WARM_UP_AT_SECONDS, _MEASURED_AT_SECONDS, _END_SECONDS = 0.5, 1.0137, 1.7
"""The times of the warm-up write, the measured operation and the end of the run. The warm-up absorbs one-time costs.

The measured operation does not start at a round time, where it would coincide with a heartbeat.
"""
_READ_AGAIN_AFTER_SECONDS = (0.14, 0.28, 0.42, 0.56)
"""The offsets at which a read is repeated to take a median. Its latency can depend on the heartbeat phase, as in Raft."""
_WORKLOADS = ("register", "write-once", "rw-register")
"""The workloads that have a write and a read. A protocol is measured with the first whose state machine it supports."""


@dataclass(frozen=True)
class Variant:
    """A protocol with the options and workload under which its cost is measured."""

    protocol: str
    options: Mapping[str, Any] = field(default_factory=dict)
    workload: str | None = None
    """The workload to use. If None, the first of `_WORKLOADS` that the protocol supports is used."""
    reads_from: str | None = None
    """The replica that reads are sent to. If None, they are sent to the leader."""

    def __str__(self) -> str:
        return str(Named(name=self.protocol, options=dict(self.options)))


@dataclass(frozen=True)
class Cost:
    """The cost of one operation."""

    messages: Mapping[str, int]
    """The number of messages between replicas that the operation causes, by message type."""
    delays: int
    """The latency from the client's request until the response, as a number of message delays."""
    messages_depend_on_timer: bool = False
    delays_depend_on_timer: bool = False

    @property
    def total(self) -> int:
        return sum(self.messages.values())

    @property
    def round_trips(self) -> float:
        """The number of sequential round trips between replicas that the client has to wait for."""
        return (self.delays - 2) / 2


class MeasuredLatency(NamedTuple):
    """The time from a client's request until the response."""

    milliseconds: float
    depends_on_timer: bool = False
    """Whether the latency includes more than message delays, such as the wait for a batch or a retry."""


def variants_of(protocols: Iterable[str]) -> list[Variant]:
    """Return the variants of these protocols whose cost is measured, ordered by each protocol's `cost_rank`."""
    traits = {name: protocol_traits(name) for name in protocols}
    ranks = {name: math.inf if declared.cost_rank is None else declared.cost_rank for name, declared in traits.items()}
    return [
        Variant(name, variant.options, variant.workload, variant.reads_from)
        for name in sorted(ranks, key=ranks.__getitem__)
        for variant in traits[name].cost_variants
    ]


def measure_cost(variant: Variant, function: str, replicas: int) -> Cost:
    """Count the messages and message delays of a write or read. Raises `RunFailed` if the operation does not succeed."""

    @cache
    def run(speedup: int) -> tuple[dict[str, int], float]:
        empty = _spec(variant, replicas, _network(_DELAY_MS / speedup))
        warm_up, measured = _operations(variant, function, empty)
        simulated = simulate(_with_operations(empty, warm_up, measured), trace=True, statuses=False)
        messages = _count_messages(simulated)
        messages.subtract(_count_messages(simulate(_with_operations(empty, warm_up), trace=True, statuses=False)))
        counts = {name: number for name, number in sorted(messages.items()) if number}
        return counts, _milliseconds(simulated, f"a {function} of {variant}") * speedup

    for_messages = _find_steady_speedup(lambda speedup: sum(run(speedup)[0].values()), _DELAY_MS)
    for_delays = _find_steady_speedup(lambda speedup: run(speedup)[1], _DELAY_MS)
    delays = round(run(for_delays or 1)[1] / _DELAY_MS)
    return Cost(run(for_messages or 1)[0], delays, for_messages is None, for_delays is None)


def measure_latency(variant: Variant, function: str, replicas: int, between_ms: float) -> MeasuredLatency:
    """Measure the latency of a write or read if messages between replicas take `between_ms` and client messages take
    `NEAR_MS`.

    Raises `RunFailed` if the operation does not succeed.
    """
    places = {f"place {number}": [f"n{number}"] for number in range(1, replicas + 1)}

    @cache
    def run(speedup: int) -> float:
        network = _network(NEAR_MS / speedup, places=places, between_places_ms=(between_ms - NEAR_MS) / speedup)
        # A slow network needs a longer run, so that the warm-up is over before the measured operation.
        time_factor = max(1.0, between_ms / speedup / (2 * _DELAY_MS))
        empty = _spec(variant, replicas, network, time_factor)
        warm_up, measured = _operations(variant, function, empty, time_factor)
        again = [
            measured.model_copy(update={"at_seconds": measured.at_seconds + seconds * time_factor})
            for seconds in (_READ_AGAIN_AFTER_SECONDS if function == "read" else ())
        ]
        simulated = simulate(_with_operations(empty, warm_up, measured, *again), statuses=False)
        return round(_milliseconds(simulated, f"a {function} of {variant}") * speedup, 6)

    steady = _find_steady_speedup(run, between_ms)
    return MeasuredLatency(run(steady or 1), depends_on_timer=steady is None)


def _find_steady_speedup(measure: Callable[[int], float], delay_ms: float) -> int | None:
    """Return the first speedup of the network at which a figure stays the same if the network gets ten times faster.

    Returns None if there is no such speedup, which means that the figure depends on a timer. `delay_ms` is the true
    delay between replicas.
    """
    speedups = [speedup for speedup in _SPEEDUPS if _MIN_SCALED_DELAY_MS <= delay_ms / speedup <= _MAX_SCALED_DELAY_MS]
    for slower, faster in pairwise(speedups):
        with suppress(RunFailed):  # a timeout may still be too short at the slower speed
            if math.isclose(measure(slower), measure(faster), abs_tol=_TOLERANCE_MS):
                return slower
    return None


def _network(delay_ms: float, **more: Any) -> SimulationSpec:
    return SimulationSpec(delay_ms=delay_ms, jitter_ms=0.0, sync_ms=0.0, liveness_seconds=0.0, **more)


def _spec(variant: Variant, replicas: int, network: SimulationSpec, time_factor: float = 1.0) -> RunSpec:
    """Return the spec of a simulated run that has no operations yet. `time_factor` scales its duration."""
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
    """Return a warm-up write and the operation to measure. In a workload of transactions, each is a one-step transaction."""

    def operation(at_seconds: float, replica: str, f: str, key: str, value: Any) -> ScenarioOperation:
        if WORKLOADS[spec.workload.name].has_transactions():
            f, key, value = TRANSACTION, "", [["w" if f == "write" else "r", key, value]]
        return ScenarioOperation(
            at_seconds=at_seconds * time_factor, process=0, replica=replica, f=f, key=key, value=value
        )

    leader = _find_leader(spec)
    is_read = function == "read"
    replica = variant.reads_from if is_read and variant.reads_from else leader
    return (
        operation(_WARM_UP_AT_SECONDS, leader, "write", "k0" if is_read else "k1", 5),
        operation(_MEASURED_AT_SECONDS, replica, function, "k0", None if is_read else 7),
    )


def _find_leader(spec: RunSpec) -> str:
    """Simulate the start of the run and return the name of its leader, or `n1` if the protocol has no leader."""
    role = PROTOCOLS[spec.system.name].leader_role
    statuses = simulate(spec, until_ns=round(spec.duration_seconds * 1e9 / 3)).statuses if role else []
    return next((status["replica"] for status in reversed(statuses) if status["role"] == role), "n1")


def _count_messages(simulated: SimulationResult) -> Counter[str]:
    """Count the messages that replicas sent to each other during the measured part of a run, by type."""
    sent = filter(is_send_between_replicas, simulated.trace or [])
    return Counter(step["message"]["type"] for step in sent if 0 <= step["time"] < _END_SECONDS * 1e9)


def _milliseconds(simulated: SimulationResult, name: str) -> float:
    """Return the median latency of the operations after the warm-up, in milliseconds. Raises `RunFailed` if any failed."""
    record = pair_events(simulated.events)
    durations = [
        operation.return_ns - operation.call_ns for operation in record.operations if operation.return_ns is not None
    ]
    if record.failed or len(durations) < max(2, len(record.operations)):
        raise RunFailed(
            f"{name} did not succeed, although there was no fault: check whether `rashomon run` works with it"
        )
    return median(durations[1:]) / 1e6
