"""Every registered protocol with every state machine that it can replicate."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.run.invariants import SIMULATION_CHECKERS
from rashomon.checking.history.operations import count_operations
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.workloads import WORKLOADS, default_candidates
from rashomon.node.machine import Machine
from rashomon.node.machines import MACHINES
from rashomon.node.protocol import Protocol
from rashomon.node.protocols import PROTOCOLS
from rashomon.simulation.explore.simulate_and_check import check_run
from rashomon.simulation.simulator.run import simulate
from tests.support import ROOT
from tests.support.simulations import simulated_spec

STRICT = {"isolation": {"level": "strict-serializable"}}
"""The checker options for the guarantees that a linearizable protocol gives to transactions."""
GALLERY = ROOT / "campaigns" / "gallery.yaml"


def machine_of(workload: str) -> type[Machine]:
    machine: type[Machine] = MACHINES[WORKLOADS[workload].machine]
    return machine


def carried() -> Iterator[tuple[str, str]]:
    """Yield each protocol with each workload whose state machine it can replicate.

    Workloads that run only if they are named are variants of the others, so only `raft` runs them.
    """
    for name in PROTOCOLS:
        protocol: type[Protocol] = PROTOCOLS[name]
        for workload in WORKLOADS if name == "raft" else default_candidates():
            if WORKLOADS[workload].machine and protocol.unsupported_reason(machine_of(workload)) is None:
                yield name, workload


def options_of(protocol: type[Protocol], workload: str) -> dict[str, Any]:
    """Workload options that leave out the functions which the protocol doesn't offer."""
    machine, weights = machine_of(workload), WORKLOADS[workload].Options.model_fields
    return {f: 0 for f in machine.functions if f in weights and protocol.unsupported_reason(machine, [f]) is not None}


@pytest.mark.long
@pytest.mark.parametrize(("name", "workload"), list(carried()))
def test_a_run_without_faults_meets_the_guarantees_of_the_protocol(name: str, workload: str) -> None:
    protocol: type[Protocol] = PROTOCOLS[name]
    is_linearizable = protocol.consistency.startswith("linearizable")
    spec = simulated_spec(
        system={"name": name},
        machine=WORKLOADS[workload].machine,
        workload={"name": workload, "options": options_of(protocol, workload)},
        duration_seconds=0.6,
        simulation={"liveness_seconds": 0.0},
        checks={"options": STRICT} if is_linearizable else {"checkers": list(SIMULATION_CHECKERS)},
    )
    simulated = simulate(spec, statuses=False)
    findings, undecided = check_run(spec, simulated)
    assert not findings and not undecided, (findings, undecided)
    counts = count_operations(simulated.events)
    assert counts.ok >= 20 and counts.fail == 0, counts


def test_every_machine_has_a_protocol_and_a_workload() -> None:
    assert {WORKLOADS[workload].machine for _, workload in carried()} == set(MACHINES)
    assert {name for name, _ in carried()} == set(PROTOCOLS)


@pytest.mark.slow
def test_the_gallery_campaign_covers_all_combinations() -> None:
    cases = {(case.system.name, case.machine) for case in load_campaign(GALLERY)}
    assert cases == {(name, WORKLOADS[workload].machine) for name, workload in carried()}


def test_a_protocol_rejects_an_unsupported_machine_with_a_reason() -> None:
    for name in PROTOCOLS:
        protocol: type[Protocol] = PROTOCOLS[name]
        assert (protocol.machines is None) == (protocol.machines_reason == ""), name
        for machine, functions in (protocol.machines or {}).items():
            assert machine in MACHINES and functions <= set(MACHINES[machine].functions), name
    assert PROTOCOLS["paxos"].unsupported_reason(MACHINES["kv"]) == (
        snapshot("paxos can't replicate 'kv', only 'write-once': it chooses a single, permanent value for each key")
    )
    assert PROTOCOLS["quorum"].unsupported_reason(MACHINES["kv"], ["read", "cas"]) == (
        snapshot(
            "quorum does not support 'cas' on 'kv', only 'delete', 'read' and 'write': an operation that depends on the current value, "
            "such as cas, requires consensus"
        )
    )
