"""Naive two-phase agreement: correct without faults, but broken by two coordinators or by a dead coordinator."""

from __future__ import annotations

from typing import Any

import pytest

from rashomon.node.protocol import Protocol
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.protocols.naive_two_phase import ONE_VALUE, NaiveTwoPhase
from tests.support.fake_clients import Clients
from tests.support.fake_network import FakeNetwork, PacketFaults
from tests.support.steps import wait_for_reply
from tests.support.stress import ProtocolViolation, RandomFaults, runs_until_found, stress

FAST = {"heartbeat_seconds": 0.05, "failure_timeout_seconds": 0.3, "answer_seconds": 2.0, "compact_every": 40}


def network(replicas: int = 3, seed: int = 1, **options: Any) -> FakeNetwork:
    net = FakeNetwork(NaiveTwoPhase, replicas, seed, options)
    net.run(0.01)
    return net


def read(net: FakeNetwork, replica: str, key: str = "x") -> Any:
    outcome = net.call(replica, f"reader of {replica} at {net.now}", 1, "read", key)
    assert outcome.type == "ok", outcome
    return outcome.result


# ---- without faults


def test_the_protocol_is_registered_and_the_lowest_number_coordinates() -> None:
    assert PROTOCOLS["naive-two-phase"] is NaiveTwoPhase
    assert network(5).leaders() == ["n1"]


@pytest.mark.parametrize("replicas", [1, 2, 3, 5])
def test_a_committed_operation_has_the_same_slot_everywhere(replicas: int) -> None:
    net = network(replicas)
    for value in range(5):
        assert net.call("n1", "c", value, "write", "x", value).type == "ok"
    assert net.call("n1", "c", 9, "cas", "x", [4, 5]).result is True
    net.run(1.0)
    assert [net[name].applied for name in net.replicas] == [6] * replicas
    assert len({net[name].status()["digest"] for name in net.replicas}) == 1
    assert read(net, "n1") == 5 and not net.invariants.violations


def test_an_operation_takes_three_messages_for_each_other_replica() -> None:
    net = network(5)
    net.call("n1", "c", 1, "write", "x", 5)
    net.run(0.1)
    assert {type: count for type, count in net.sent.items() if type != "heartbeat"} == {
        "value": 4,
        "ack": 4,
        "commit": 4,
    }


def test_a_participant_names_the_coordinator() -> None:
    outcome = network().call("n2", "c", 1, "write", "x", 5)
    assert outcome.type == "fail" and outcome.leader == "n1"


def test_a_retried_request_gets_its_result_and_is_not_executed_again() -> None:
    net = network()
    copies = [net.ask("n1", "c", 1, "cas", "x", [None, 1]) for _ in range(3)]
    assert [wait_for_reply(net, copy).result for copy in copies] == [True] * 3
    assert net.call("n1", "c", 1, "cas", "x", [None, 1]).result is True
    assert net.call("n1", "c", 0, "write", "x", 7).type == "info"


@pytest.mark.slow
def test_lost_messages_are_resent_and_a_lagging_replica_gets_a_state_transfer() -> None:
    net = network(5)
    net.packet_faults = PacketFaults(loss=0.1)
    for number in range(30):
        assert wait_for_reply(net, net.ask("n1", "c", number, "write", "x", number)).type == "ok"
    net.packet_faults = PacketFaults()
    assert net.run_until(lambda: len({net[name].applied for name in net.replicas}) == 1, 3.0)
    assert not net.invariants.violations


def test_a_restarted_backup_gets_a_state_transfer() -> None:
    net = network()
    net.kill("n3")
    assert net.call("n1", "c", 1, "write", "x", 5).type == "ok"
    net.restart("n3")
    assert net.run_until(lambda: net["n3"].applied == 1, 2.0)
    assert not net.invariants.violations


def test_without_a_majority_the_outcome_is_reported_as_unknown() -> None:
    net = network(answer_seconds=0.5)
    net.kill("n2", "n3")
    assert wait_for_reply(net, net.ask("n1", "c", 1, "write", "x", 5)).type == "info"


@pytest.mark.slow
def test_the_journal_is_compacted_and_no_data_is_lost() -> None:
    net = network(3, compact_every=20)
    for sequence in range(1, 101):
        assert net.call("n1", "c", sequence, "write", f"k{sequence % 7}", sequence).type == "ok"
    net.run(0.5)
    assert all(len(host.disk.durable) <= 50 for host in net.hosts.values())
    before = {net[name].status()["digest"] for name in net.replicas}
    net.kill(*net.replicas)
    net.restart(*net.replicas)
    assert {net[name].status()["digest"] for name in net.replicas} == before and len(before) == 1


# ---- failure cases


def test_two_coordinators_fill_one_slot_with_two_values() -> None:
    net = network()
    net.partition({"n1"}, {"n2"})
    assert net.run_until(lambda: net.leaders() == ["n1", "n2"], 3.0)
    # n3 acknowledges the value of n1 and then the value of n2, before it hears of either commit. Both operations
    # replace null with a value.
    both = [net.ask(name, f"client of {name}", 1, "cas", "x", [None, f"of {name}"]) for name in ("n1", "n2")]
    assert [wait_for_reply(net, response, invariants_hold=False).result for response in both] == [True, True]
    net.run(0.1)
    assert net.invariants.violations[0].invariant == ONE_VALUE


def test_a_write_acknowledged_by_a_dying_coordinator_is_lost() -> None:
    net = network()

    def die(source: str, target: str, message: Any) -> None:
        if message["type"] == "commit":
            net.cut("n1", target)

    net.message_observers.append(die)
    assert net.call("n1", "c", 1, "write", "x", "acknowledged").type == "ok"
    net.kill("n1")
    assert net["n2"].acked[1][2]["value"] == "acknowledged", "the write is on the disk of n2, which ignores it"
    assert net.run_until(lambda: net.leaders() == ["n2"], 3.0)
    assert read(net, "n2") is None
    assert net.invariants.violations[0].invariant == ONE_VALUE


def test_a_coordinator_that_was_paused_and_is_behind_gets_a_state_transfer() -> None:
    net = network()
    assert net.call("n1", "c", 1, "write", "x", "old").type == "ok"
    net.pause("n1")
    assert net.run_until(lambda: "n2" in net.leaders(), 3.0)
    assert net.call("n2", "d", 1, "write", "x", "new").type == "ok"
    net.resume("n1")
    late_outcome = wait_for_reply(net, net.ask("n1", "c", 2, "cas", "x", ["old", "older"]))
    assert late_outcome.result is not True, "the coordinator receives the state before it gets a majority"


# ---- randomized runs


def make_clients(net: FakeNetwork) -> Clients:
    return Clients(net, 5, keys=("x", "y"), pause_seconds=0.04, patience_seconds=0.4, duplicated=0.1)


class SurvivableFaults(RandomFaults):
    """Only the faults that the protocol promises to survive: delayed, lost or duplicated messages, and paused backups."""

    def step(self) -> None:
        self.random.choice([self.disturb_messages, self.stop_disturbing, self.doze])()

    def doze(self) -> None:
        self.net.pause(self.net.replicas[-1])
        self.net.run(0.15)
        self.net.resume(self.net.replicas[-1])


def run(seed: int, random_faults: type[RandomFaults], protocol: type[Protocol] = NaiveTwoPhase, **options: Any) -> None:
    patient = {"failure_timeout_seconds": 5.0, "answer_seconds": 10.0} if random_faults is SurvivableFaults else {}
    everything = FAST | patient | options
    stress(
        protocol,
        seed,
        3 + 2 * (seed % 2),
        everything,
        make_clients=make_clients,
        random_faults=random_faults,
        converges=False,
    )


@pytest.mark.long
def test_with_one_coordinator_and_no_failure_it_is_linearizable() -> None:
    for seed in range(5):
        print(f"seed {seed}")
        run(seed, SurvivableFaults)


@pytest.mark.long
def test_linearizable_with_one_coordinator_and_no_failure_over_many_runs() -> None:
    for seed in range(1_000, 1_030):
        print(f"seed {seed}")
        run(seed, SurvivableFaults)


@pytest.mark.long
def test_random_faults_quickly_cause_a_violation() -> None:
    runs = runs_until_found(lambda seed: run(100 + seed, RandomFaults), 5)
    assert runs is not None


def test_with_every_replica_as_coordinator_a_violation_needs_no_fault() -> None:
    with pytest.raises(ProtocolViolation):
        for seed in range(3):
            run(seed, SurvivableFaults, coordinators="all")
