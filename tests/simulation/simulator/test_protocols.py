"""Every protocol of the registry on the simulated cluster: runs repeat exactly under every fault, and it makes progress."""

from __future__ import annotations

import os
import random
import time
import uuid
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.common.fault_catalog import FAULTS
from rashomon.harness.spec.run import RunSpec
from rashomon.node.protocol import Protocol
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.protocols.two_phase_commit import TwoPhaseCommit
from rashomon.simulation.selftest.cases import promised_cases
from rashomon.simulation.simulator.run import simulate
from tests.support.fault_names import (
    CLIENT_FAULTS,
    FILE_FAULTS,
    MEMBERSHIP_FAULTS,
    PACKET_FAULTS,
    RESTART_FAULTS,
    SCRIPT_FAULTS,
)
from tests.support.simulations import NotRepeatable, SingleReplica, digest, digests, simulate_twice, simulated_spec
from tests.support.snapshots import wording
from tests.support.tiers import first_is_fast

pytestmark = pytest.mark.slow

SIMULATED = [
    fault
    for fault in FAULTS
    if fault not in (*PACKET_FAULTS, *RESTART_FAULTS, *FILE_FAULTS, *CLIENT_FAULTS, *SCRIPT_FAULTS, *MEMBERSHIP_FAULTS)
]

UNRELIABLE_NETWORK = {"lost": 0.02, "duplicated": 0.02, "late": 0.05, "overtaking": 0.2, "clock_drift": 0.01}


def every_fault(duration_seconds: float) -> dict[str, Any]:
    """Return a nemesis that injects every fault in turn. Each fault starts before the previous fault is healed."""
    apart = duration_seconds / (len(SIMULATED) + 3)
    streams = [
        {"choices": [{"fault": fault, "for_seconds": 2.5 * apart}], "at_seconds": [place * apart]}
        for place, fault in enumerate(SIMULATED)
    ]
    return {"name": "every fault", "streams": streams}


def spec_of_protocol(name: str, **changes: Any) -> RunSpec:
    """A short run of the protocol with a workload that it is made for."""
    cases = promised_cases(name)
    plain: dict[str, Any] = {"system": {"name": name}, "case": name}
    if cases:
        plain |= {"workload": cases[0].workload, "machine": cases[0].machine}
    return simulated_spec(**{**plain, **changes})


def specs_with_every_fault(seed: int, duration_seconds: float) -> list[RunSpec]:
    return [
        spec_of_protocol(
            name,
            seed=seed,
            nemesis=every_fault(duration_seconds),
            simulation={**UNRELIABLE_NETWORK, "liveness_seconds": 1.0},
            clients={"concurrency": 4, "rate_per_second": 30},
            duration_seconds=duration_seconds,
            recovery_seconds=1.0,
        )
        for name in PROTOCOLS
    ]


@pytest.mark.long
@pytest.mark.parametrize("seed", range(2, 4))
def test_runs_repeat_exactly_in_another_process(seed: int) -> None:
    specs = specs_with_every_fault(seed, duration_seconds=6.0)
    assert digests(specs, hash_seed=1) == digests(specs, hash_seed=2)


# Nondeterministic protocols


class ReadsTheClock(SingleReplica):
    def next_value(self) -> Any:
        return time.time()


class UsesGlobalRandom(SingleReplica):
    def next_value(self) -> Any:
        return random.random()


class CallsOperatingSystem(SingleReplica):
    def next_value(self) -> Any:
        return os.urandom(4).hex()


class UsesUuid(SingleReplica):
    def next_value(self) -> Any:
        return str(uuid.uuid4())


class UsesObjectAddresses(SingleReplica):
    kept: list[Any] = []

    def next_value(self) -> Any:
        self.kept.append(object())
        return id(self.kept[-1])


class Blocks(SingleReplica):
    def next_value(self) -> Any:
        time.sleep(3600)


class OrdersASet(SingleReplica):
    def next_value(self) -> Any:
        return list({f"word {number}" for number in range(20)})


def spec_of_alone(protocol: type[Protocol]) -> RunSpec:
    return simulated_spec(
        system={"name": f"{protocol.__module__}:{protocol.__name__}"},
        duration_seconds=0.5,
        recovery_seconds=1.0,
        simulation={"liveness_seconds": 0},
    )


@pytest.mark.parametrize(
    "protocol",
    first_is_fast([ReadsTheClock, UsesGlobalRandom, CallsOperatingSystem, UsesUuid, UsesObjectAddresses, Blocks]),
)
def test_a_handler_that_reads_a_real_clock_is_detected(protocol: type[Protocol]) -> None:
    with pytest.raises(NotRepeatable):
        simulate_twice(spec_of_alone(protocol))


def test_a_handler_that_uses_its_io_is_not_reported() -> None:
    simulate_twice(spec_of_alone(SingleReplica))


@pytest.mark.long
def test_every_protocol_repeats_exactly_in_another_process_unless_it_is_nondeterministic() -> None:
    specs = specs_with_every_fault(seed=1, duration_seconds=0.8)
    here = []
    for spec in specs:
        simulated = simulate(spec, trace=True)
        injected = {event["fault"] for event in simulated.events if event.get("f") == "inject"}
        assert injected == set(SIMULATED), spec.case
        here.append(digest(simulated))
    assert len(set(here)) == len(PROTOCOLS)
    cheat = spec_of_alone(OrdersASet)
    another = 1 if os.environ.get("PYTHONHASHSEED") != "1" else 2
    *there, cheated = digests([*specs, cheat], another)
    assert there == here
    assert cheated != digest(simulate_twice(cheat))


# Liveness


def spec_with_survived_faults(name: str, seed: int, duration_seconds: float) -> RunSpec:
    """Run the protocol under each fault that it promises to survive, one after another. Then test its progress."""
    (case, *_) = promised_cases(name)
    pool = [choice.model_dump() for stream in case.nemesis.streams for choice in stream.choices]
    choices = [{**choice, "for_seconds": 0.5} for choice in pool]
    changes = {
        "seed": seed,
        "replicas": 3,
        "duration_seconds": duration_seconds,
        "nemesis": {"name": "survived", "streams": [{"choices": choices, "every_seconds": 0.4}]},
        "simulation": {"liveness_seconds": 60.0},
    }
    return RunSpec.model_validate({**case.model_dump(), **changes})


PROMISING = sorted({case.system.name for case in promised_cases()})


@pytest.mark.parametrize("name", PROMISING)
def test_every_protocol_makes_progress_after_the_faults(name: str) -> None:
    simulated = simulate(spec_with_survived_faults(name, seed=1, duration_seconds=1.0), statuses=False)
    assert simulated.stalled is None
    (progress_event,) = [event for event in simulated.events if event["f"] == "progress"]
    assert len(progress_event["replicas"]) == (2 if PROTOCOLS[name].progresses_with == "majority" else 3)


@pytest.mark.long
@pytest.mark.parametrize("mode", ["pinned", "n2"])
def test_a_cluster_is_not_stalled_because_its_clients_use_none_of_the_replicas_that_are_left(mode: str) -> None:
    for seed in range(1, 6):
        spec = spec_of_protocol(
            "raft",
            seed=seed,
            replicas=3,
            clients={"concurrency": 1, "rate_per_second": 30, "mode": mode},
            duration_seconds=0.5,
            simulation={"liveness_seconds": 5.0},
        )
        simulated = simulate(spec)
        assert simulated.stalled is None, f"seed {seed}"
        used = {event["replica"] for event in simulated.events if isinstance(event["process"], int)}
        assert mode == "pinned" or used == {mode}, "the final reads, too"


@pytest.mark.long
@pytest.mark.parametrize("name", PROMISING)
def test_every_protocol_makes_progress_after_the_faults_of_many_seeds(name: str) -> None:
    for seed in range(2, 12):
        spec = spec_with_survived_faults(name, seed, duration_seconds=5.0)
        assert simulate(spec).stalled is None, f"seed {seed}"


@pytest.mark.long
def test_single_decree_paxos_makes_progress_on_slow_links() -> None:
    network = {"jitter_ms": 60.0, "late": 0.3, "late_ms": 500, "liveness_seconds": 20.0}
    spec = spec_of_protocol(
        "paxos",
        system={"name": "paxos", "options": {"retry_seconds": 0.05}},
        replicas=4,
        simulation=network,
        clients={"concurrency": 4, "rate_per_second": 30, "timeout_seconds": 1.0, "attempts": 1},
        duration_seconds=2.0,
    )
    assert simulate_twice(spec).stalled is None


class Overconfident(TwoPhaseCommit):
    """Declares that a majority is enough, but needs all replicas."""

    progresses_with = "majority"


@pytest.mark.long
def test_a_protocol_that_needs_more_replicas_than_it_declares_stalls() -> None:
    spec = simulated_spec(
        system={"name": f"{__name__}:Overconfident"},
        workload={"name": "register", "options": {"read": 0.0}},
        simulation={"liveness_seconds": 5.0},
    )
    simulated = simulate_twice(spec)
    assert simulated.stalled is not None
    assert wording(simulated.stalled.sentence).startswith(snapshot("no progress for 5 s with n"))
    assert any(event["f"] == "final reads" or event["type"] == "ok" for event in simulated.events)
