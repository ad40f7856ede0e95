"""Primary-backup: replicas join and leave while clients work."""

from __future__ import annotations

import random

import pytest
from inline_snapshot import snapshot

from rashomon.node.protocols.log_shipping import LogShipping
from rashomon.node.protocols.primary_backup import PrimaryBackup
from tests.support.fake_clients import Clients
from tests.support.fake_network import FakeNetwork
from tests.support.steps import value_at
from tests.support.tiny_checker import unexplained_keys


def network(parts=None, protocol=PrimaryBackup, seed=1, **options):
    parts = parts or {"server": 3, "spare": 1}
    net = FakeNetwork(protocol, sum(parts.values()), seed, options, parts=parts)
    net.run(1.0)
    return net


def members(net):
    (leader,) = net.leaders()
    return list(net[leader].view.members)


def test_a_spare_replica_has_nothing_until_it_joins():
    net = network()
    assert net.call("n1", "c", 1, "write", "x", 5).type == "ok"
    assert members(net) == ["n1", "n2", "n3"]
    assert value_at(net, "n4") is None
    assert net["n1"].status()["members"] == ["n1", "n2", "n3"]
    assert net.change_for_good("join", "n4")
    assert members(net) == ["n1", "n2", "n3", "n4"]
    assert value_at(net, "n4") == 5


def test_a_spare_with_the_lowest_number_does_not_start_as_primary():
    net = network({"spare": 1, "server": 2})
    assert net.leaders() == ["n2"]


@pytest.mark.slow
def test_a_replica_that_has_left_never_rejoins_by_itself():
    net = network()
    assert net.change_for_good("leave", "n3")
    net.kill("n3")
    net.restart("n3")
    net.run(3.0)
    assert members(net) == ["n1", "n2"]
    net.kill("n1")
    net.run(2.0)
    assert members(net) == ["n2"], "the next primary knows it too"
    net.kill("n2")
    net.run(3.0)
    assert net.leaders() == [], "n3 lacks the writes made since it left"


@pytest.mark.slow
def test_a_primary_that_leaves_hands_over():
    net = network()
    assert net.call("n1", "c", 1, "write", "x", 5).type == "ok"
    assert net.change_for_good("leave", "n1")
    assert net.run_until(lambda: net.leaders() == ["n2"], 2.0), net.log()
    assert net.call("n2", "c", 2, "read", "x").result == 5
    net.run(2.0)
    assert members(net) == ["n2", "n3"]


def test_the_last_member_stays_also_if_the_primary_is_about_to_leave():
    net = network({"server": 2})
    net.partition(["n1"], ["n2"])
    net.change("n1", "leave", "n1")
    net.run(0.05)
    net.kill("n1", "n2")
    net.heal()
    net.restart("n1", "n2")
    net.run(3.0)
    assert (members(net), net["n1"].status()["members"]) == (["n1", "n2"], ["n2"])
    leaves = net.change(net.leaders()[0], "leave", "n2")
    net.run(3.0)
    assert (leaves.outcome.error, net["n1"].status()["members"]) == (
        snapshot("n2 can't leave: it is the last member"),
        ["n2"],
    )
    assert net.call(net.leaders()[0], "c", 1, "write", "x", 5).type == "ok"


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [PrimaryBackup, LogShipping])
def test_a_primary_does_not_leave_before_another_member_knows_it(protocol):
    net = network({"server": 2}, protocol)
    net.kill("n2")
    leaves = net.change("n1", "leave", "n1")
    assert net.run_until(lambda: leaves.outcome is not None, 20.0)
    assert (leaves.outcome.type, net.leaders()) == ("info", ["n1"])
    assert net.call("n1", "c", 1, "write", "x", 5).type == "ok"
    net.restart("n2")
    assert net.change_for_good("leave", "n1")
    net.wipe("n1")
    assert net.run_until(lambda: net.leaders() == ["n2"], 5.0), net.log()
    assert net.call("n2", "c", 2, "read", "x").result == 5


def test_impossible_changes_are_rejected():
    net = network({"server": 1, "spare": 1})
    for f, member, reason in [
        ("leave", "n1", snapshot("n1 can't leave: it is the last member")),
        ("join", "n2", snapshot("n2 can't join: n1 doesn't hear it")),
    ]:
        net.kill("n2")
        net.run(2.0)
        response = net.change("n1", f, member)
        net.run(0.1)
        assert (response.outcome.type, response.outcome.error) == ("fail", reason)


@pytest.mark.slow
def test_one_change_at_a_time():
    net = network({"server": 3, "spare": 2})
    net.cut("n1", "n4")  # the primary hears n4, but cannot send it the state
    first, second, same = (net.change("n1", "join", member) for member in ("n4", "n5", "n4"))
    net.run(0.1)
    assert second.outcome.error == snapshot("n4 is about to join: only one member can change at a time")
    assert first.outcome is same.outcome is None
    net.heal()
    net.run(1.0)
    assert first.outcome.type == same.outcome.type == "ok"


@pytest.mark.slow
def test_a_change_that_takes_too_long_is_unknown():
    net = network()
    net.cut("n1", "n4")
    response = net.change("n1", "join", "n4")
    assert net.run_until(lambda: response.outcome is not None, 20.0)
    assert response.outcome.type == "info"


@pytest.mark.long
@pytest.mark.parametrize("seed", range(12))
def test_replicas_join_and_leave_under_crashes(seed):
    rng = random.Random(seed)
    parts = rng.choice([{"server": 3, "spare": 2}, {"spare": 2, "server": 3}, {"server": 4, "spare": 1}])
    options = {"ship": rng.choice(["state", "operations"]), "compact_every": rng.choice([10, 2000])}
    net = network(parts, rng.choice([PrimaryBackup, LogShipping]), seed, **options)
    clients, now = Clients(net, 4, keys=("x", "y")), set(net["n1"].io.first_members)
    for _ in range(8):
        f = "join" if len(now) == 1 else rng.choice(["join", "leave"])
        if not (possible := sorted(set(net.replicas) - now if f == "join" else now)):
            continue
        member = rng.choice(possible)
        victims = [each for each in sorted(now - {member}) if rng.random() < 0.3][: max(0, len(now) - 2)]
        if victims:
            for leader in net.leaders():
                net.change(leader, f, member)
            net.run(rng.uniform(0.0, 0.02))
            net.kill(*victims)
            net.run(rng.uniform(0.1, 2.0))
            net.restart(*victims)
        assert net.change_for_good(f, member), f"seed {seed}: {member} can't {f}\n{net.log()}"
        now ^= {member}
        net.run(rng.uniform(0.1, 1.5))
    clients.stop()
    net.heal_everything()
    net.run(4.0)
    assert set(members(net)) == now, f"seed {seed}"
    assert len({net[member].status()["digest"] for member in now}) == 1
    assert clients.count("ok") > 50
    assert not unexplained_keys(clients.operations)
    assert not net.invariants.violations
