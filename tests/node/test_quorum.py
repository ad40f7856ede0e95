"""Quorum: each of its rules, random faults, and seeded bugs that the faults must find."""

from __future__ import annotations

from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.node.bugs import bugs_of, with_bugs
from rashomon.node.protocol import Protocol
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.protocols.quorum import Quorum
from tests.support.fake_clients import Clients
from tests.support.fake_network import FakeNetwork
from tests.support.snapshots import wording
from tests.support.steps import read, wait_for_reply
from tests.support.stress import ProtocolViolation, RandomFaults, assert_bug_is_found, stress
from tests.support.tiers import first_is_fast

FAST = {"retry_seconds": 0.1, "answer_seconds": 2.0, "snapshot_every": 60}


class Skewed(RandomFaults):
    """The usual faults, while the clock of each replica runs at a different rate."""

    def __init__(self, net: FakeNetwork) -> None:
        super().__init__(net)
        for place, name in enumerate(net.replicas):
            net.set_clock_rate(name, 1.0 + 0.2 * place)


def make_clients(net: FakeNetwork) -> Clients:
    return Clients(net, 5, keys=("x", "y"), pause_seconds=0.04, patience_seconds=0.4, duplicated=0.1)


def run(seed: int, protocol: type[Protocol] = Quorum, **options: Any) -> tuple[FakeNetwork, Clients]:
    replicas = 3 + 2 * (seed % 2)
    return stress(
        protocol, seed, replicas, FAST | options, make_clients=make_clients, random_faults=Skewed, converges=False
    )


def network(replicas: int = 3, seed: int = 1, protocol: type[Protocol] = Quorum, **options: Any) -> FakeNetwork:
    net = FakeNetwork(protocol, replicas, seed, options)
    net.run(0.01)
    return net


def test_any_json_string_can_be_a_client_name() -> None:
    assert network().call("n1", "\ud800", 1, "write", "x", 5).type == "ok"


def client_of(net: FakeNetwork, replica: str) -> str:
    """A client whose first request is numbered by this replica."""
    names = (f"c{number}" for number in range(1000))
    return next(name for name in names if net[net.replicas[-1]]._numbered_by((name, 1)) == replica)


def test_the_protocol_is_registered_and_has_no_leader() -> None:
    assert PROTOCOLS["quorum"] is Quorum
    assert Quorum.leader_role is None


@pytest.mark.slow
@pytest.mark.parametrize("replicas", [1, 2, 3, 5])
def test_a_write_on_any_replica_is_read_on_every_replica(replicas: int) -> None:
    net = network(replicas)
    assert read(net, "n1") is None
    for sequence, name in enumerate(net.replicas, 1):
        assert net.call(name, "c", sequence, "write", "x", sequence).type == "ok"
        assert [read(net, other) for other in net.replicas] == [sequence] * replicas


@pytest.mark.slow
def test_operations_that_need_consensus_fail_definitely() -> None:
    assert network().call("n1", "c", 1, "cas", "x", [None, 1]).type == "fail"


def test_an_uncontended_read_takes_one_round_and_a_write_takes_two() -> None:
    net = network(5)
    net.call("n1", client_of(net, "n1"), 1, "write", "x", 5)
    net.run(0.1)
    assert dict(net.sent) == {"ask": 4, "copy": 4, "store": 4, "stored": 4}
    net.sent.clear()
    assert read(net, "n3") == 5
    net.run(0.1)
    assert dict(net.sent) == {"ask": 4, "copy": 4}


@pytest.mark.slow
def test_tolerates_losing_a_minority_and_stops_without_a_majority() -> None:
    net = network(5)
    net.call("n1", client_of(net, "n4"), 1, "write", "x", 5)
    net.kill("n1", "n2")
    assert net.call("n3", client_of(net, "n5"), 1, "write", "x", 6).type == "ok"
    assert read(net, "n4") == 6
    net.kill("n3")
    stuck = net.ask("n4", "late", 1, "read", "x")
    net.run(1.0)
    assert stuck.outcome is None
    net.restart("n1")
    assert wait_for_reply(net, stuck).result == 6


def two_reads(protocol: type[Protocol]) -> tuple[Any, Any, list[str]]:
    """Do two reads. The first sees a write that only one replica has. The second misses both that replica and the first
    reader's replica.

    Return the two results, and the invariants that were violated.
    """
    net = network(5, protocol=protocol, retry_seconds=50.0, answer_seconds=100.0)
    net.call("n2", client_of(net, "n2"), 1, "write", "x", "old")
    net.run(0.1)

    def isolate_with_one_peer(source: str, target: str, message: Any) -> None:
        if source == "n1" and message["type"] == "store":
            net.partition({"n1"}, {"n2", "n3", "n4", "n5"})

    net.message_observers.append(isolate_with_one_peer)
    net.ask("n1", client_of(net, "n1"), 1, "write", "x", "new")
    net.run(0.1)
    net.message_observers.remove(isolate_with_one_peer)
    net.heal()
    net.partition({"n1", "n2", "n3"}, {"n4", "n5"})
    first = net.call("n2", "a reader", 1, "read").result
    net.kill("n1", "n2")
    net.heal()
    second = net.call("n3", "another reader", 1, "read").result
    return first, second, [violation.invariant for violation in net.invariants.violations]


def test_a_read_that_meets_an_unfinished_write_finishes_it() -> None:
    assert two_reads(Quorum) == ("new", "new", [])


def test_without_write_back_a_stale_read_follows_a_fresh_read() -> None:
    first, second, violated = two_reads(with_bugs("quorum", ["no-write-back"]))
    assert (first, second) == ("new", "old")
    assert snapshot("what is answered is on the disks of a write quorum") in wording(violated)


def test_a_write_that_is_sent_again_elsewhere_is_executed_once() -> None:
    net = network()
    client = client_of(net, "n2")
    copies = [net.ask(name, client, 1, "write", "x", "a") for name in ("n1", "n2", "n3", "n1")]
    assert [wait_for_reply(net, copy).type for copy in copies] == ["ok"] * 4
    net.call("n3", "d", 1, "write", "x", "b")
    assert net.call("n1", client, 1, "write", "x", "a").type == "ok"
    assert read(net, "n3") == "b"
    net.kill("n2")
    net.restart("n2")
    assert net.call("n3", client, 1, "write", "x", "a").type == "ok"
    assert read(net, "n1") == "b", "the write that it numbered is on its disk"


@pytest.mark.slow
def test_a_write_waits_for_the_replica_that_numbers_it_and_its_client_is_informed() -> None:
    net = network(3, answer_seconds=1.0)
    client = client_of(net, "n2")
    net.kill("n2")
    outcome = wait_for_reply(net, net.ask("n1", client, 1, "write", "x", "a"))
    assert outcome.type == "info" and "n2" in str(outcome.error)
    again = net.ask("n1", client, 1, "write", "x", "a")
    net.restart("n2")
    assert wait_for_reply(net, again).type == "ok"


def test_small_quorums_cause_stale_reads() -> None:
    net = network(3, read_quorum=1, write_quorum=1)
    net.partition({"n1"}, {"n2", "n3"})
    assert net.call("n1", client_of(net, "n1"), 1, "write", "x", 5).type == "ok"
    assert net.call("n2", "r", 1, "read", "x").result is None


@pytest.mark.slow
def test_the_journal_is_bounded_by_keys_and_clients() -> None:
    net = network(3, snapshot_every=20)
    for sequence in range(1, 201):
        net.call("n1", "c", sequence, "write", f"k{sequence % 5}", sequence)
    net.run(0.5)
    assert all(len(host.disk.durable) < 60 for host in net.hosts.values())
    net.kill(*net.replicas)
    net.restart(*net.replicas)
    assert sorted(read(net, "n2", f"k{place}") for place in range(5)) == [196, 197, 198, 199, 200]


# ---- randomized runs


@pytest.mark.slow
@pytest.mark.parametrize("seed", first_is_fast(range(8)))
def test_linearizable_under_random_faults(seed: int) -> None:
    run(seed)


@pytest.mark.long
@pytest.mark.parametrize("block", range(4))
def test_linearizable_under_many_random_faults(block: int) -> None:
    for seed in range(10_000 + 50 * block, 10_050 + 50 * block):
        print(f"seed {seed}")
        run(seed)


@pytest.mark.long
def test_read_one_write_all_is_linearizable_too() -> None:
    for seed in range(0, 8, 2):
        print(f"seed {seed}")
        run(seed, read_quorum=1, write_quorum=3)


FOUND = {
    "versions-by-clock": 10,
    "quorums-do-not-overlap": 10,
    "retries-written-twice": 40,
}
PLAYED = ["no-write-back"]
"""Random faults rarely find this bug, because a reader keeps the value that it found. A test above covers it."""


@pytest.mark.slow
@pytest.mark.parametrize(("bug", "limit"), FOUND.items())
def test_random_faults_find_this_bug(bug: str, limit: int) -> None:
    protocol = with_bugs("quorum", [bug])
    assert_bug_is_found(bug, limit, lambda seed: run(seed, protocol))


@pytest.mark.slow
def test_small_quorums_are_caught_as_well() -> None:
    with pytest.raises(ProtocolViolation):
        for seed in range(10):
            run(seed, read_quorum=1, write_quorum=1)


def test_every_bug_is_covered_by_a_test() -> None:
    own = [name for name, place in bugs_of("quorum").paths.items() if place.startswith("rashomon.node.bugs.quorum:")]
    assert sorted(own) == sorted([*FOUND, *PLAYED])
