"""Every fault on a simulated cluster takes effect and heals, and the evidence stays right when all of them overlap."""

from __future__ import annotations

from typing import Any

import pytest

from rashomon.checking.history.events import Event
from rashomon.checking.history.validate import validate
from rashomon.common.fault_catalog import FAULTS
from rashomon.harness.spec.run import (
    ClientsSpec,
    FaultChoice,
    FaultStream,
    Named,
    NemesisSpec,
    RunSpec,
    SimulationSpec,
    SystemSpec,
)
from rashomon.simulation.simulator.run import simulate
from tests.support.fault_names import (
    CLIENT_FAULTS,
    FILE_FAULTS,
    MEMBERSHIP_FAULTS,
    PACKET_FAULTS,
    RESTART_FAULTS,
    SCRIPT_FAULTS,
)

pytestmark = pytest.mark.long

SIMULATED = [
    fault
    for fault in FAULTS
    if fault not in (*PACKET_FAULTS, *RESTART_FAULTS, *FILE_FAULTS, *CLIENT_FAULTS, *SCRIPT_FAULTS, *MEMBERSHIP_FAULTS)
]

ROUGH = {
    "lost": 0.02,
    "duplicated": 0.05,
    "late": 0.05,
    "clock_drift": 0.05,
    "clock_offset_seconds": 3.0,
    "sync_ms": 3.0,
}
"""A cluster with baseline packet faults, clock skew and slow disks. They must not change the evidence of a fault."""


def run(seed: int, *streams: FaultStream, duration_seconds: float, **simulation: Any) -> list[Event]:
    """Simulate a run, and return the completions of the nemesis."""
    spec = RunSpec(
        campaign="trial",
        case="trial",
        seed=seed,
        cluster="simulated",
        replicas=3 + seed % 3,
        system=SystemSpec(name="multi-paxos"),
        machine="kv",
        workload=Named(name="register"),
        duration_seconds=duration_seconds,
        simulation=SimulationSpec(**simulation, liveness_seconds=0.0),
        clients=ClientsSpec(concurrency=3, rate_per_second=10.0),
        nemesis=NemesisSpec(name="trial", streams=list(streams)),
    )
    simulated = simulate(spec)
    assert validate(simulated.events) == []
    assert not [event for event in simulated.events if "not healed" in str(event.get("value"))]
    return [event for event in simulated.events if event["process"] == "nemesis" and event["type"] != "invoke"]


@pytest.mark.parametrize("simulation", [{}, ROUGH], ids=["no other faults", "rough"])
@pytest.mark.parametrize("fault", SIMULATED)
def test_every_fault_is_verified_and_healed(fault: str, simulation: dict[str, Any]) -> None:
    stream = FaultStream(choices=[FaultChoice(fault=fault, for_seconds=2.0)], at_seconds=[1.0])
    completions = run(1, stream, duration_seconds=4.0, **simulation)
    assert [(event["f"], event["type"]) for event in completions] == [("inject", "ok"), ("heal", "ok")], completions


@pytest.mark.parametrize("seed", range(4))
def test_overlapping_faults_never_make_the_evidence_wrong(seed: int) -> None:
    choices = [FaultChoice(fault=fault, for_seconds=5.0) for fault in SIMULATED]
    streams = [FaultStream(choices=choices, every_seconds=2.0, first_seconds=0.1 * k) for k in range(1 + seed % 3)]
    completions = run(seed, *streams, duration_seconds=15.0, **(ROUGH if seed % 2 else {}))
    assert not [event for event in completions if event["type"] == "fail"]
    assert not [event for event in completions if event["evidence"]["effective"] is False]
    assert sum(event["type"] == "ok" for event in completions) > len(completions) / 2
