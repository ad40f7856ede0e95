"""Multi-Paxos: replicas join, leave and lose their disks while clients work."""

from __future__ import annotations

import json
import random

import pytest
from inline_snapshot import snapshot

from rashomon.node.protocols.multi_paxos import MultiPaxos
from tests.support.fake_clients import Clients
from tests.support.fake_network import FakeNetwork, PacketFaults
from tests.support.steps import value_at
from tests.support.tiny_checker import unexplained_keys

ROUGH = PacketFaults(max_delay_seconds=0.02, loss=0.05, duplication=0.05, late=0.02)


def network(parts, seed=1, **options):
    net = FakeNetwork(MultiPaxos, sum(parts.values()), seed, options, parts=parts)
    assert net.run_until(lambda: bool(net.leaders()), 5.0)
    return net


def call(net, sequence, f, value=None):
    """Send an operation to the leader, which may change meanwhile. Returns the result."""
    for _ in range(100):
        assert net.run_until(lambda: bool(net.leaders()), 5.0), net.log()
        outcome = net.call(net.leaders()[0], "c", sequence, f, "x", value)
        if outcome.type == "ok":
            return outcome.result
    raise AssertionError(outcome)


@pytest.mark.slow
def test_a_new_member_counts_once_it_has_joined():
    net = network({"server": 3, "spare": 2})
    call(net, 1, "write", 5)
    net.kill("n2", "n3")
    response = net.ask("n1", "c", 2, "write", "x", 6)
    net.run(2.0)
    assert response.outcome is None or response.outcome.type != "ok", "spare replicas do not form a majority"
    net.restart("n2", "n3")
    assert net.change_for_good("join", "n4")
    assert net.change_for_good("join", "n5")
    net.kill("n2", "n3")
    assert call(net, 3, "read") in (5, 6)
    assert net[net.leaders()[0]].status()["members"] == ["n1", "n2", "n3", "n4", "n5"]


@pytest.mark.slow
def test_a_leader_that_leaves_is_followed_by_another():
    net = network({"server": 3})
    call(net, 1, "write", 5)
    assert net.leaders() == ["n1"]
    assert net.change_for_good("leave", "n1")
    assert net.run_until(lambda: net.leaders() == ["n2"], 5.0), net.log()
    assert call(net, 2, "read") == 5
    net.run(3.0)
    assert net.leaders() == ["n2"], "a replica that has left causes no disruption"


@pytest.mark.slow
def test_a_replica_that_lost_its_disk_is_a_new_replica():
    net = network({"server": 3})
    call(net, 1, "write", 5)
    net.wipe("n3")
    net.restart("n3")
    net.run(2.0)
    assert value_at(net, "n3") == 5, "the replica learns the decrees"
    net.kill("n2")
    response = net.ask("n1", "c", 2, "write", "x", 6)
    net.run(2.0)
    assert response.outcome is None or response.outcome.type != "ok", "the replica has no vote"
    net.restart("n2")
    assert net.run_until(lambda: bool(net.leaders()), 5.0)
    rejection = net.change(net.leaders()[0], "join", "n3")
    net.run(0.1)
    assert rejection.outcome.error == snapshot("n3 has lost its disk: it has to leave before it joins again")
    assert net.change_for_good("leave", "n3")
    assert net.change_for_good("join", "n3")
    net.kill("n2")
    assert call(net, 3, "write", 7) is None


def test_a_late_message_from_before_a_disk_loss_creates_no_member_that_cannot_vote():
    net, old = network({"server": 3}), []
    call(net, 1, "write", 5)
    net.message_observers.append(
        lambda source, target, message: (source, target) == ("n3", "n1") and old.append(message)
    )
    for f in ("leave", "join", "leave"):
        assert net.change_for_good(f, "n3")
    net.run(0.5)
    net.message_observers.clear()
    net.wipe("n3")
    joins = net.change("n1", "join", "n3")
    net.run(0.01)
    for message in old:
        net.transmit("n3", "n1", json.dumps(message))
    net.run(0.1)
    net.restart("n3")
    assert net.run_until(lambda: joins.outcome is not None, 5.0)
    assert joins.outcome.type == "ok"
    net.kill("n2")
    assert call(net, 2, "read") == 5


def test_the_last_member_stays_even_if_another_leaves_through_an_inherited_decree():
    net = network({"server": 2})
    call(net, 1, "write", 5)
    net.partition(["n1"], ["n2"])
    net.change("n1", "leave", "n2")
    net.run(0.05)
    net.kill("n1")
    net.heal()
    net.restart("n1")
    assert net.run_until(lambda: net.leaders() == ["n1"], 5.0)
    assert net["n1"].awaits_members and list(net["n1"].members) == ["n1", "n2"]
    leaves = net.change("n1", "leave", "n1")
    net.run(2.0)
    assert (leaves.outcome.type, net["n1"].status()["members"]) == ("fail", ["n1"])
    assert call(net, 2, "read") == 5


@pytest.mark.parametrize(("leaves", "stays"), [("n1", "n2"), ("n2", "n1")])
def test_the_last_member_does_not_depend_on_a_replica_whose_removal_is_confirmed(leaves, stays):
    net = network({"server": 2})
    call(net, 1, "write", 5)
    net.run(0.5)
    response = net.change("n1", "leave", leaves)
    assert net.run_until(lambda: bool(net["n2"].accepted), 1.0)
    net.cut("n1", "n2")
    net.run_until(lambda: response.outcome is not None, 0.2)
    net.heal()
    assert net.run_until(lambda: response.outcome is not None, 5.0)
    assert response.outcome.type == "ok"
    net.kill(stays)
    net.wipe(leaves)
    net.restart(leaves, stays)
    assert call(net, 2, "read") == 5


@pytest.mark.slow
def test_a_member_without_its_disk_does_not_count_toward_the_remaining_majority():
    net = network({"server": 3})
    call(net, 1, "write", 5)
    net.wipe("n3")
    net.restart("n3")
    net.run(2.0)
    response = net.change("n1", "leave", "n2")
    net.run(2.0)
    assert response.outcome.error == snapshot("n2 can't leave: n1 hears no majority of the others")
    assert call(net, 2, "read") == 5


@pytest.mark.slow
def test_impossible_changes_are_rejected():
    net = network({"server": 3, "spare": 2})
    net.kill("n3", "n5")
    net.run(2.0)
    responses = [net.change("n1", f, member) for f, member in [("join", "n5"), ("leave", "n2"), ("leave", "n4")]]
    net.run(0.1)
    assert [(response.outcome.type, response.outcome.error) for response in responses] == [
        ("fail", snapshot("n5 can't join: n1 doesn't hear it")),
        ("fail", snapshot("n2 can't leave: n1 hears no majority of the others")),
        ("ok", None),
    ]


@pytest.mark.long
@pytest.mark.parametrize("seed", range(12))
def test_members_change_under_faults(seed):
    rng = random.Random(seed)
    parts = rng.choice(
        [{"server": 3, "spare": 2}, {"spare": 2, "server": 3}, {"server": 4, "spare": 1}, {"server": 1, "spare": 4}]
    )
    net = network(parts, seed, snapshot_every=rng.choice([5, 30, 1000]))
    net.packet_faults = rng.choice([net.packet_faults, ROUGH])
    clients, now = Clients(net, 4, keys=("x", "y")), set(net["n1"].io.first_members)
    for _ in range(6):
        f = "join" if len(now) == 1 else rng.choice(["join", "leave"])
        if not (possible := sorted(set(net.replicas) - now if f == "join" else now)):
            continue
        member, victims = rng.choice(possible), rng.sample(sorted(now), rng.randint(0, (len(now) - 1) // 2))
        for leader in net.leaders():
            net.change(leader, f, member)
        net.run(rng.uniform(0.0, 0.02))
        if rng.random() < 0.5:
            net.kill(*victims)
        else:
            net.partition(victims, set(net.replicas) - set(victims))
        net.run(rng.uniform(0.1, 2.0))
        net.heal()
        net.restart(*net.replicas)
        assert net.change_for_good(f, member), f"seed {seed}: {member} can't {f}\n{net.log()}"
        now ^= {member}
        if f == "leave" and rng.random() < 0.5:
            net.wipe(member)
            net.restart(member)
    clients.stop()
    net.heal_everything()
    net.run(4.0)
    assert set(net[net.leaders()[0]].members) == now, f"seed {seed}"
    assert len({net[name].status()["digest"] for name in net.replicas}) == 1
    assert clients.count("ok") > 50
    assert not unexplained_keys(clients.operations)
    assert not net.invariants.violations
