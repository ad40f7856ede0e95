"""Short simulated runs with many faults: they find seeded bugs, and no problem in a correct protocol."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from rashomon.checking.history.events import HARNESS, NEMESIS
from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.simulator.run import SimulationResult, simulate
from tests.support import tiny_checker
from tests.support.specs import spec_of
from tests.support.tiny_checker import ClientOperation

FAST_OPTIONS: dict[str, dict[str, Any]] = {
    "multi-paxos": {
        "heartbeat_seconds": 0.05,
        "failure_timeout_seconds": 0.2,
        "retry_seconds": 0.1,
        "answer_seconds": 2.0,
        "snapshot_every": 7,
        "window": 3,
    },
    "primary-backup": {"heartbeat_seconds": 0.05, "failure_timeout_seconds": 0.3, "compact_every": 30},
    "log-shipping": {"heartbeat_seconds": 0.05, "failure_timeout_seconds": 0.3, "compact_every": 30},
}
"""Options that make much happen in little virtual time."""


def _stream(fault: str, first: float, every: float, lasts: float, **options: Any) -> dict[str, Any]:
    choice = {"fault": fault, "options": options, "for_seconds": lasts}
    return {"choices": [choice], "first_seconds": first, "every_seconds": every}


CRASHES = [
    _stream("kill", 0.6, 1.2, 0.8, target="one"),
    _stream("kill", 2.2, 1.9, 0.02, target="majority"),
    _stream("kill", 1.2, 2.4, 0.4, target="all"),
]
PARTITIONS = [
    _stream("partition", 0.4, 0.7, 0.5, shape="one-way", target="leader"),
    _stream("partition", 0.6, 0.9, 0.6, shape="random-halves"),
]
"""Streams of a nemesis. Partitions are for protocols that promise to survive them."""

SLOW_NETWORK = {"delay_ms": 1.0, "jitter_ms": 5.0, "duplicated": 0.05, "overtaking": 0.3}
LOSSY_NETWORK = {**SLOW_NETWORK, "jitter_ms": 15.0, "lost": 0.03, "late": 0.03, "clock_drift": 0.1}


def faulty_run_spec(
    protocol: str, seed: int, bugs: Sequence[str] = (), only_partitions: bool = False, **options: Any
) -> RunSpec:
    """Return the spec of four seconds with kills and, if the protocol survives them, partitions and lost and late messages."""
    survives_partitions = protocol not in ("primary-backup", "log-shipping")
    streams = ([] if only_partitions else CRASHES) + (PARTITIONS if survives_partitions else [])
    return spec_of(
        cluster="simulated",
        case=f"{protocol} {', '.join(bugs)} seed {seed}",
        seed=seed,
        replicas=3 + 2 * (seed % 2),
        system={"name": protocol, "options": {**FAST_OPTIONS.get(protocol, {}), **options}, "bugs": list(bugs)},
        workload={"name": "register", "options": {"processes_per_key": 5, "odd_values": 0, "failing_cas": 0}},
        clients={"concurrency": 5, "rate_per_second": 100, "timeout_seconds": 0.5, "attempts": 4},
        # With `allowed`, as in a search, faults also hit stopped replicas, and no reads are aimed.
        nemesis={
            "name": "rough",
            "streams": streams,
            "allowed": ["kill", "partition"] if survives_partitions else ["kill"],
        },
        simulation={
            **(LOSSY_NETWORK if survives_partitions else SLOW_NETWORK),
            "sync_ms": 2.0,
            "liveness_seconds": 10.0,
        },
        duration_seconds=4.0,
    )


def find_problem(spec: RunSpec, **how: Any) -> str | None:
    """Simulate a run of this spec, and return its first problem as a sentence; None if there is none."""
    simulated = simulate(spec, statuses=False, **how)
    if simulated.invariant_violations:
        broken = simulated.invariant_violations[0]
        return f"the invariant that {broken.invariant}: {broken.sentence}"
    return describe_unexplained(simulated) or (simulated.stalled.sentence if simulated.stalled else None)


def describe_unexplained(simulated: SimulationResult) -> str | None:
    """Return a sentence with the keys whose operations aren't linearizable; None if there is none."""
    operations: list[ClientOperation] = []
    opened: dict[Any, ClientOperation] = {}
    for place, event in enumerate(simulated.events):
        process = event["process"]
        if process in (NEMESIS, HARNESS):
            continue
        if event["type"] == "invoke":
            opened[process] = ClientOperation(str(process), event["f"], event["key"], event["value"], place)
            operations.append(opened[process])
            continue
        operation = opened.pop(process)
        operation.type = event["type"]
        if operation.type != "info":
            operation.end = place
        operation.result = event.get("result")
    keys = tiny_checker.unexplained_keys(operations)
    return f"no order explains the operations on {', '.join(keys)}" if keys else None
