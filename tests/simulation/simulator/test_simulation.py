"""Whole simulated runs: they repeat exactly, and have the faults and outcomes of real runs."""

from __future__ import annotations

import hashlib
import json
import threading
import time
from collections.abc import Mapping, Sequence
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import Limits
from rashomon.checking.history.events import FINAL_READS, HARNESS, NEMESIS, WORK_OVER, Event
from rashomon.checking.history.validate import validate
from rashomon.common.errors import BadInput, RunFailed
from rashomon.harness.campaign.checks import check_options
from rashomon.harness.runs.run import NoProgress
from rashomon.harness.spec.run import RunSpec
from rashomon.node.protocol import Message, Protocol, Record, Request
from rashomon.simulation.simulator.run import SimulationResult, simulate
from tests.support.simulations import STORM, SingleReplica, simulate_twice, simulated_spec
from tests.support.snapshots import message_contains, wording

LIMITS = Limits(20.0, 512)


def operations(events: Sequence[Event], kind: str = "ok") -> list[Event]:
    return [event for event in events if isinstance(event["process"], int) and event["type"] == kind]


def verdict(spec: RunSpec, simulated: SimulationResult, checker: str) -> str:
    assert validate(simulated.events) == []
    result: str = CHECKERS[checker]().check(simulated.events, check_options(spec, LIMITS)).verdict
    return result


class Impatient(NoProgress):
    """Ends the run when less than the given number of seconds of work remain."""

    def __init__(self, seconds: float) -> None:
        self.interrupt = threading.Event()
        self._seconds = seconds

    def tick(self, outcomes: Mapping[str, int], faults: Sequence[str], seconds_left: float) -> None:
        if seconds_left < self._seconds:
            self.interrupt.set()


# Complete runs


@pytest.mark.long
def test_a_run_without_faults_starts_serves_recovers_and_is_read() -> None:
    spec = simulated_spec()
    simulated = simulate_twice(spec)
    assert len(operations(simulated.events)) > 100
    assert not operations(simulated.events, "fail") + operations(simulated.events, "info")
    notes = [event["value"] for event in simulated.events if event["process"] == HARNESS]
    assert [notes.index(WORK_OVER), notes.index(FINAL_READS)] == sorted(
        [notes.index(WORK_OVER), notes.index(FINAL_READS)]
    )
    assert simulated.invariant_violations == [] and simulated.stalled is None
    for checker in ("linearizable", "availability", "faults", "invariants", "liveness"):
        assert verdict(spec, simulated, checker) == "valid"
    assert {sample["role"] for sample in simulated.statuses} >= {"leader", "follower"}
    assert simulated.coverage["sent"]["accept"] > 100
    assert snapshot("leads with ballot") in wording(
        "\n".join(line for lines in simulated.logs.values() for line in lines)
    )


@pytest.mark.long
@pytest.mark.parametrize("seed", range(2))
def test_a_run_with_many_faults_is_linearizable_and_its_faults_are_verified(seed: int) -> None:
    spec = simulated_spec(nemesis=STORM, seed=seed, duration_seconds=2.5)
    simulated = simulate_twice(spec)
    completions = [event for event in simulated.events if event["process"] == NEMESIS and event["type"] != "invoke"]
    assert len(completions) > 6
    ineffective = [event for event in completions if event["evidence"]["effective"] is False]
    assert ineffective == [] and all(event["type"] in ("ok", "info") for event in completions)
    for checker in ("linearizable", "faults", "invariants", "liveness"):
        assert verdict(spec, simulated, checker) == "valid"


@pytest.mark.slow
def test_simulations_never_read_a_real_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    def never(*_: object) -> float:
        raise AssertionError("the simulation read a real clock")

    spec = simulated_spec(nemesis=STORM)
    for name in ("time", "time_ns", "monotonic", "monotonic_ns", "sleep"):
        monkeypatch.setattr(time, name, never)
    assert len(simulate(spec).events) > 100


# Exactly repeatable


@pytest.mark.long
def test_tracing_sampling_and_progress_change_nothing() -> None:
    spec = simulated_spec(nemesis=STORM)
    plain = simulate(spec).events
    assert simulate(spec, trace=True, statuses=False, progress=Impatient(0.0)).events == plain


@pytest.mark.long
def test_different_seeds_give_different_runs() -> None:
    digests = set()
    for seed in range(4):
        events = simulate(simulated_spec(seed=seed, duration_seconds=0.5)).events
        digests.add(hashlib.sha256(json.dumps(events).encode()).hexdigest())
    assert len(digests) == 4


def planned_faults(events: Sequence[Event]) -> list[Any]:
    injected = [event for event in events if event["process"] == NEMESIS and event["f"] == "inject"]
    return [(event["time"], event["fault"], event["number"]) for event in injected if event["type"] == "invoke"]


@pytest.mark.long
def test_faults_do_not_depend_on_clients_nor_clients_on_faults() -> None:
    plain = simulate(simulated_spec(nemesis=STORM)).events
    more = simulate(simulated_spec(nemesis=STORM, clients={"concurrency": 7, "rate_per_second": 70})).events
    assert planned_faults(plain) == planned_faults(more) != []
    calm = simulate(simulated_spec()).events
    first = [next(event for event in events if event["process"] == 0) for events in (plain, calm)]
    assert [event["f"] for event in first] == [first[0]["f"]] * 2
    assert [event["time"] for event in first] == [first[0]["time"]] * 2


# Incorrect protocols


def spec_of_alone(protocol: type[Protocol], **changes: Any) -> RunSpec:
    plain: dict[str, Any] = {"duration_seconds": 1.0, "recovery_seconds": 1.0}
    return simulated_spec(system={"name": f"{protocol.__module__}:{protocol.__name__}"}, **{**plain, **changes})


@pytest.mark.slow
def test_replicas_that_do_not_replicate_are_not_linearizable() -> None:
    spec = spec_of_alone(SingleReplica)
    assert verdict(spec, simulate_twice(spec), "linearizable") == "violation"


# Liveness


class Sulks(SingleReplica):
    """Serves requests only while it hears both other replicas."""

    def recover(self, records: Sequence[Record]) -> None:
        super().recover(records)
        self.heard: dict[str, float] = {}

    def on_message(self, sender: str, message: Message) -> None:
        self.heard[sender] = self.io.now()

    def on_request(self, request: Request) -> None:
        if all(self.heard.get(peer, -1.0) > self.io.now() - 0.5 for peer in self.io.peers):
            super().on_request(request)


@pytest.mark.slow
def test_a_majority_that_makes_no_progress_is_a_finding() -> None:
    spec = spec_of_alone(Sulks, simulation={"liveness_seconds": 7})
    simulated = simulate_twice(spec)
    assert simulated.stalled is not None
    alive = simulated.stalled.replicas
    assert len(alive) == 2 and simulated.stalled.sentence == f"no progress for 7 s with {', '.join(alive)} connected"
    result = CHECKERS["liveness"]().check(simulated.events, check_options(spec, LIMITS))
    assert [finding.anomaly for finding in result.findings] == ["no progress"]
    assert result.verdict == "violation"
    unasked = simulate(spec_of_alone(Sulks, simulation={"liveness_seconds": 0}))
    assert unasked.stalled is None


@pytest.mark.slow
@pytest.mark.parametrize("timeout_seconds", [0.02, 0.05, 0.08, 0.11])  # during each of a read's four messages
def test_clients_that_time_out_before_any_response_can_arrive_prove_no_stall(timeout_seconds: float) -> None:
    spec = simulated_spec(
        system={"name": "quorum"},
        workload={"name": "register", "options": {"cas": 0}},
        clients={"concurrency": 3, "rate_per_second": 20, "timeout_seconds": timeout_seconds, "attempts": 1},
        simulation={"delay_ms": 30, "liveness_seconds": 4},
        recovery_seconds=1,
    )
    simulated = simulate(spec)
    assert not operations(simulated.events)
    result = CHECKERS["liveness"]().check(simulated.events, check_options(spec, LIMITS))
    assert result.verdict == "unknown"
    assert (
        f"took longer than the clients' timeout ({timeout_seconds} s): raise `clients.timeout_seconds`"
        in result.sentence
    )


@pytest.mark.long
def test_followers_of_a_leader_with_a_long_queue_are_not_reported_as_lagging() -> None:
    spec = simulated_spec(
        system={"name": "raft", "options": {"window": 1, "batch": 1}},
        duration_seconds=6,
        clients={"concurrency": 24, "rate_per_second": 60, "timeout_seconds": 0.3, "attempts": 1},
        simulation={"delay_ms": 30, "jitter_ms": 20, "liveness_seconds": 4},
        recovery_seconds=1,
    )
    simulated = simulate(spec)
    assert simulated.invariant_violations == []


class Disturbed(SingleReplica):
    """A replica that hears no peer sends a complaint. A replica that has just received a complaint serves no requests."""

    def recover(self, records: Sequence[Record]) -> None:
        super().recover(records)
        self.heard = self.disturbed = -1.0

    def next_value(self) -> Any:
        return self.io.now() - self.heard > 0.5

    def on_message(self, sender: str, message: Message) -> None:
        self.heard = self.io.now()
        if message["seen"]:
            self.disturbed = self.heard

    def on_request(self, request: Request) -> None:
        if self.io.now() - self.disturbed > 0.5:
            super().on_request(request)


@pytest.mark.slow
@pytest.mark.parametrize("minority", ["killed", "isolated", "deaf", "mute"])
def test_progress_is_tested_while_a_minority_is_cut_off(minority: str) -> None:
    simulated = simulate_twice(spec_of_alone(Disturbed, simulation={"liveness_seconds": 7, "minority": minority}))
    assert {sample["state"] for sample in simulated.statuses[-3:]} == {"up"}
    if minority != "deaf":
        assert simulated.stalled is None
        return
    assert simulated.stalled is not None
    (deaf,) = {"n1", "n2", "n3"} - set(simulated.stalled.replicas)
    assert simulated.stalled.sentence.endswith(f"connected while {deaf} could not receive messages")


@pytest.mark.slow
@pytest.mark.parametrize("replicas", [1, 2])
def test_liveness_is_not_tested_where_no_replica_may_fail(replicas: int) -> None:
    spec = simulated_spec(replicas=replicas, duration_seconds=0.5)
    result = CHECKERS["liveness"]().check(simulate(spec).events, check_options(spec, LIMITS))
    assert result.verdict == "valid"
    assert wording(result.sentence).startswith(snapshot("liveness was not tested: a cluster of "))


@pytest.mark.long
def test_packet_faults_end_before_liveness_is_tested() -> None:
    """Under heavy loss, Raft with short timeouts may hold elections forever. It is correct, and must not be reported as
    stalled.
    """
    network = {"lost": 0.2, "late": 0.2, "jitter_ms": 5}
    for seed in (1, 2, 3, 4, 5, 6, 7, 8, 9, 10):
        print(f"seed {seed}")
        hasty = {"name": "raft", "options": {"election_seconds": 0.11}}
        spec = simulated_spec(seed=seed, replicas=5, system=hasty, simulation=network, duration_seconds=1.0)
        assert simulate(spec, statuses=False).stalled is None


@pytest.mark.long
def test_replicas_killed_for_the_liveness_test_are_restarted() -> None:
    simulated = simulate_twice(simulated_spec())
    assert simulated.coverage["replicas"]["lives"] == 4
    assert {sample["state"] for sample in simulated.statuses[-3:]} == {"up"}


# Ends


@pytest.mark.slow
def test_a_cluster_that_does_not_start_is_reported_in_a_sentence() -> None:
    spec = simulated_spec(system={"name": f"{__name__}:Headless"})
    with pytest.raises(
        RunFailed, check=message_contains(snapshot("not healthy within 20 s: no replica became leader"))
    ):
        simulate(spec)


class Headless(SingleReplica):
    leader_role = "leader"


@pytest.mark.slow
def test_replicas_that_flood_each_other_are_reported_in_a_sentence(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rashomon.simulation.simulator.world.MAX_EVENTS", 5_000)
    with pytest.raises(RunFailed, match="5000 events within"):
        simulate(spec_of_alone(Floods))


class Floods(SingleReplica):
    def on_message(self, sender: str, message: Message) -> None:
        for peer in self.io.peers:
            self.io.send(peer, {"type": "flood"})


def test_unsupported_faults_are_rejected() -> None:
    streams = [{"choices": [{"fault": "kill", "options": {"target": "n9"}}]}]
    with pytest.raises(BadInput, match="unknown target 'n9'"):
        simulate(simulated_spec(nemesis={"name": "kill", "streams": streams}))


@pytest.mark.long
def test_a_run_that_ends_early_has_the_same_beginning() -> None:
    spec = simulated_spec(nemesis=STORM)
    whole = simulate(spec).events
    until = simulate(spec, until_ns=1_000_000_000).events
    assert 0 < len(until) < len(whole) and until == whole[: len(until)]
    impatient = Impatient(1.5)
    watched = simulate(spec, progress=impatient, interrupt=impatient.interrupt).events
    assert 0 < len(watched) < len(until) and watched == whole[: len(watched)]
    assert verdict(spec, simulate(spec, until_ns=1_000_000_000), "invariants") == "unknown"


@pytest.mark.slow
def test_a_violated_invariant_is_in_the_history_and_may_end_the_run() -> None:
    bug = {"name": "multi-paxos", "bugs": ["promise-not-persisted"]}
    storm = {"lost": 0.05, "late": 0.1, "sync_ms": 3}
    for seed in range(40):
        spec = simulated_spec(system=bug, nemesis=STORM, simulation=storm, seed=seed, duration_seconds=4.0)
        simulated = simulate(spec, stop_at_violation=True)
        if simulated.invariant_violations:
            break
    assert simulated.invariant_violations, "no invariant was broken in 40 runs"
    assert simulated.events[-1]["f"] == "broken"
    result = CHECKERS["invariants"]().check(simulated.events, check_options(spec, LIMITS))
    assert [finding.anomaly for finding in result.findings] == [
        broken.invariant for broken in simulated.invariant_violations
    ]
    again = simulate_twice(spec, stop_at_violation=True)
    assert again.trace is not None and again.trace[-1]["what"] in ("broken", "send", "reply")
