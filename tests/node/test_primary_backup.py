"""Primary-backup: the textbook cases, its guarantees under crashes, and its violations under partitions."""

from __future__ import annotations

import json
import random
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import Limits, run_checker
from rashomon.checking.checkers.models.mailbox.single_pass import MailboxChecker
from rashomon.harness.campaign.checks import check_options
from rashomon.harness.campaign.load import Overrides, load_campaign
from rashomon.harness.spec.run import RunSpec
from rashomon.node.machine import Machine
from rashomon.node.machines.kv import KeyValue
from rashomon.node.machines.mailbox import Mailbox
from rashomon.node.protocol import Message, Outcome, Request
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.protocols.log_shipping import LogShipping
from rashomon.node.protocols.primary_backup import PrimaryBackup, View
from rashomon.simulation.explore.simulate_and_check import check_run
from rashomon.simulation.simulator.run import simulate
from tests.support import ROOT
from tests.support.fake_clients import Clients
from tests.support.fake_network import FakeNetwork, PacketFaults
from tests.support.faulty_runs import FAST_OPTIONS
from tests.support.simulations import simulated_spec
from tests.support.snapshots import message_contains
from tests.support.steps import value_at
from tests.support.tiny_checker import unexplained_keys

ROUGH = PacketFaults(max_delay_seconds=0.02, loss=0.02, duplication=0.05, late=0.01)


def network(
    replicas: int = 3,
    seed: int = 1,
    packet_faults: PacketFaults | None = None,
    protocol: type[PrimaryBackup] = PrimaryBackup,
    machine: type[Machine] = KeyValue,
    **options: Any,
) -> FakeNetwork:
    """Return a cluster in which n1 is the primary and all other replicas are its backups."""
    net = FakeNetwork(protocol, replicas, seed, options, machine)
    settled(net, "n1")
    net.packet_faults = packet_faults or net.packet_faults
    return net


def is_primary_of(net: FakeNetwork, primary: str, members: set[str]) -> bool:
    primary_replica = net[primary]
    whole = primary_replica.role == "primary" and set(primary_replica.view.members) == members
    return whole and primary_replica._acknowledged() == primary_replica.applied


def settled(net: FakeNetwork, primary: str, *others: str) -> None:
    """Wait until the primary's member set is complete. It must contain the named replicas, or by default all running
    replicas.
    """
    members = {primary, *others} if others else {name for name, host in net.hosts.items() if host.state != "down"}
    assert net.run_until(lambda: is_primary_of(net, primary, members), 10.0), net.log()


class NotRecovered(AssertionError):
    """The replicas don't agree on a primary and a state, although everything was healed."""


def recovered(net: FakeNetwork) -> None:
    """After all faults were healed, wait until all replicas follow one primary and have the same state."""

    def has_single_primary() -> bool:
        leaders = net.leaders()
        return len(leaders) == 1 and is_primary_of(net, leaders[0], set(net.replicas)) and len(digests(net)) == 1

    if not net.run_until(has_single_primary, 10.0):
        raise NotRecovered(net.log())


def digests(net: FakeNetwork) -> set[str]:
    return {net[name].status()["digest"] for name in net.replicas}


# ---- without faults


def test_the_protocol_is_registered_and_has_a_leader_role() -> None:
    assert PROTOCOLS["primary-backup"] is PrimaryBackup
    assert PrimaryBackup.leader_role == "primary"


@pytest.mark.slow
@pytest.mark.parametrize("replicas", [1, 2, 5])
def test_the_lowest_numbered_replica_is_the_first_primary(replicas: int) -> None:
    net = network(replicas)
    assert net.leaders() == ["n1"]
    net.run(5.0)
    assert net.leaders() == ["n1"] and net["n1"].view.number == 1


def test_an_acknowledged_write_is_on_the_disk_of_every_replica() -> None:
    net = network(5)
    assert net.call("n1", "c", 1, "write", "x", 5).type == "ok"
    for host in net.hosts.values():
        assert any(b'"entry"' in text for text in host.disk.durable)
    assert [value_at(net, name) for name in net.replicas] == [5] * 5
    assert net.call("n1", "c", 2, "cas", "x", [5, 6]).result is True
    assert net.call("n1", "c", 3, "cas", "x", [5, 7]).result is False
    assert net.call("n1", "c", 4, "read", "x").result == 6


def test_a_backup_rejects_requests_and_names_the_primary() -> None:
    outcome = network().call("n3", "c", 1, "write", "x", 5)
    assert (outcome.type, outcome.error, outcome.leader) == ("fail", snapshot("not the primary"), "n1")


def test_a_backup_is_sent_the_effect_and_not_the_operation() -> None:
    net = network()
    seen: list[Message] = []
    net.message_observers.append(lambda source, target, message: seen.append(message))
    net.call("n1", "c", 1, "cas", "x", [None, 3])
    entries = [entry for message in seen if message["type"] == "update" for entry in message["entries"]]
    assert entries and all(entry == ["c", 1, True, ["x", 3]] for entry in entries)


def test_a_backup_may_be_sent_the_operation_instead_and_executes_it() -> None:
    net = network(ship="operations")
    seen: list[Message] = []
    net.message_observers.append(lambda source, target, message: seen.append(message))
    assert net.call("n1", "c", 1, "cas", "x", [None, 3]).result is True
    entries = [entry for message in seen if message["type"] == "update" for entry in message["entries"]]
    assert entries and all(entry == ["c", 1, {"f": "cas", "key": "x", "value": [None, 3]}] for entry in entries)
    assert [value_at(net, name) for name in net.replicas] == [3] * 3
    net.kill(*net.replicas)
    net.restart(*net.replicas)
    settled(net, "n1")
    assert net.call("n1", "c", 1, "cas", "x", [None, 3]).result is True, (
        "the result is recovered from the journal as well"
    )
    assert value_at(net, "n1") == 3 and len(digests(net)) == 1


def test_no_client_gets_a_response_until_all_backups_acknowledge() -> None:
    net = network()
    net.cut("n1", "n3")
    response = net.ask("n1", "c", 1, "write", "x", 5)
    net.run(0.3)
    assert response.outcome is None and value_at(net, "n2") == 5
    net.heal()
    assert net.run_until(lambda: response.outcome is not None, 1.0)


def test_a_read_does_not_show_a_write_that_can_still_be_lost() -> None:
    net = network()
    net.partition(["n1"], ["n2", "n3"])
    write = net.ask("n1", "c", 1, "write", "x", 5)
    net.run(0.1)
    read = net.ask("n1", "d", 1, "read", "x")
    net.run(0.2)
    assert value_at(net, "n1") == 5 and write.outcome is None and read.outcome is None
    net.kill("n1")
    settled(net, "n2")
    assert net.call("n2", "d", 2, "read", "x").result is None


@pytest.mark.slow
def test_lost_duplicated_and_delayed_messages_are_tolerated() -> None:
    net = network(3, packet_faults=PacketFaults(max_delay_seconds=0.05, loss=0.1, duplication=0.3, late=0.1))
    clients = Clients(net, 4, keys=("x", "y"))
    net.run(10.0)
    clients.stop()
    net.heal_everything()
    net.run(3.0)
    assert clients.count("ok") > 100 and not unexplained_keys(clients.operations)
    assert len(digests(net)) == 1


# ---- textbook cases


def test_an_effect_that_never_left_the_primary_did_not_happen() -> None:
    net = network()
    net.partition(["n1"], ["n2", "n3"])
    first = net.ask("n1", "c", 1, "cas", "x", [None, 5])
    net.run(0.1)
    assert value_at(net, "n1") == 5
    net.kill("n1")
    net.heal()
    settled(net, "n2")
    assert first.outcome is None and value_at(net, "n2") is None
    assert net.call("n2", "c", 1, "cas", "x", [None, 5]).result is True


def test_the_next_primary_remembers_the_result_and_does_not_execute_a_retry() -> None:
    net = network()
    net.message_observers.append(
        lambda source, target, message: net.cut("n2", "n1") if message["type"] == "update" else None
    )
    first = net.ask("n1", "c", 1, "cas", "x", [None, 5])
    net.run(0.1)
    net.kill("n1")
    net.message_observers.clear()
    net.heal()
    settled(net, "n2")
    assert first.outcome is None and value_at(net, "n2") == 5
    assert net.call("n2", "c", 1, "cas", "x", [None, 5]).result is True, "a second execution would return false"
    applied = net["n2"].applied
    assert net.call("n2", "c", 1, "cas", "x", [None, 5]).result is True
    assert net["n2"].applied == applied


def test_a_response_that_was_lost_with_the_primary_is_sent_again() -> None:
    net = network()
    assert net.call("n1", "c", 1, "cas", "x", [None, 5]).result is True
    net.call("n1", "d", 1, "write", "x", 6)
    net.kill("n1")
    settled(net, "n2")
    assert net.call("n2", "c", 1, "cas", "x", [None, 5]).result is True
    assert value_at(net, "n2") == value_at(net, "n3") == 6


@pytest.mark.parametrize("ship", ["state", "operations"])
def test_an_update_on_only_one_backup_is_kept_or_lost_by_all(ship: str) -> None:
    for knows, successor_has_it in (("n2", True), ("n3", False)):
        net = network(ship=ship)
        net.cut("n1", "n3" if knows == "n2" else "n2")
        first = net.ask("n1", "c", 1, "cas", "x", [None, 5])
        net.run(0.1)
        assert value_at(net, knows) == 5 and first.outcome is None
        net.kill("n1")
        net.heal()
        settled(net, "n2")
        assert value_at(net, "n2") == value_at(net, "n3") == (5 if successor_has_it else None)
        assert net.call("n2", "c", 1, "cas", "x", [None, 5]).result is True
        assert value_at(net, "n2") == value_at(net, "n3") == 5


def test_a_request_older_than_the_last_request_of_its_client_is_not_executed() -> None:
    net = network()
    assert net.call("n1", "c", 1, "write", "x", 1).type == "ok"
    assert net.call("n1", "c", 2, "write", "x", 2).type == "ok"
    assert net.call("n1", "c", 1, "write", "x", 1).type == "info"
    assert value_at(net, "n1") == 2


def test_a_late_duplicate_of_a_failed_compare_and_set_does_nothing() -> None:
    net = network()
    assert net.call("n1", "c", 1, "cas", "x", [1, 2]).result is False
    net.call("n1", "d", 1, "write", "x", 1)
    net.kill("n1")
    settled(net, "n2")
    assert net.call("n2", "c", 1, "cas", "x", [1, 2]).result is False
    assert value_at(net, "n2") == 1


@pytest.mark.slow
def test_a_silent_backup_is_excluded_and_rejoins_with_a_state_transfer() -> None:
    net = network()
    net.kill("n3")
    response = net.ask("n1", "c", 1, "write", "x", 5)
    settled(net, "n1", "n2")
    assert net.run_until(lambda: response.outcome is not None, 1.0)
    assert response.outcome is not None and response.outcome.type == "ok"
    net.restart("n3")
    settled(net, "n1")
    assert value_at(net, "n3") == 5 and net["n3"].role == "backup"


@pytest.mark.slow
def test_the_old_primary_with_the_lowest_number_comes_back_as_a_backup() -> None:
    net = network()
    net.kill("n1")
    settled(net, "n2")
    net.call("n2", "c", 1, "write", "x", 7)
    net.restart("n1")
    settled(net, "n2")
    assert net.leaders() == ["n2"] and value_at(net, "n1") == 7
    net.kill("n2")
    settled(net, "n1")
    assert net.call("n1", "c", 2, "read", "x").result == 7


@pytest.mark.slow
def test_a_primary_that_restarts_before_it_is_suspected_is_replaced() -> None:
    net = network()
    net.call("n1", "c", 1, "write", "x", 7)
    net.kill("n1")
    net.restart("n1")
    settled(net, "n2")
    assert net.call("n2", "c", 2, "read", "x").result == 7


@pytest.mark.slow
@pytest.mark.parametrize("target", ["n1", "n3"])
def test_a_dead_replica_blocks_progress_until_it_is_suspected(target: str) -> None:
    net = network(failure_timeout_seconds=1.0, heartbeat_seconds=0.1)
    net.kill(target)
    died = net.now
    successor = "n2" if target == "n1" else "n1"
    while net.call(successor, "c", 1, "write", "x", 5).type != "ok":
        assert net.now < died + 3.0
    assert 0.9 <= net.now - died <= 1.3


@pytest.mark.slow
def test_after_all_replicas_crash_there_is_no_primary_until_the_last_is_back() -> None:
    net = network()
    net.kill("n1")
    settled(net, "n2")
    net.call("n2", "c", 1, "write", "x", 1)
    net.kill("n2")
    settled(net, "n3")
    net.call("n3", "c", 2, "write", "x", 2)
    net.kill("n3")
    net.restart("n1", "n2")
    net.run(5.0)
    assert net.leaders() == [], "n1 and n2 can't know what n3 did alone"
    net.restart("n3")
    settled(net, "n3")
    assert net.call("n3", "c", 3, "read", "x").result == 2
    assert len(digests(net)) == 1


@pytest.mark.slow
def test_one_way_cuts_do_not_stop_the_service() -> None:
    net = network(5)
    net.cut("n1", "n4")
    clients = Clients(net, 3)
    net.run(10.0)
    assert clients.count("ok") > 200
    assert net.leaders() == ["n1"] and "n4" not in net["n1"].view.members


# ---- two levels of consistency


def mail(net: FakeNetwork, replica: str) -> Any:
    return net[replica].machine.execute({"f": "list", "key": "ann", "value": None}).result


def test_a_lazy_function_is_acknowledged_at_once_and_replicated_later() -> None:
    net = network(machine=Mailbox)
    assert net.call("n1", "c", 1, "send", "ann", "m1").type == "ok"
    net.partition(["n1"], ["n2", "n3"])
    assert net.call("n1", "d", 1, "mark", "ann", "m1").result is True
    send = net.ask("n1", "c", 2, "send", "ann", "m2")
    net.run(0.1)
    assert send.outcome is None and mail(net, "n2") == [["m1", False]]
    net.heal()
    assert net.run_until(lambda: send.outcome is not None, 1.0)
    assert mail(net, "n2") == mail(net, "n3") == [["m1", True], ["m2", False]], (
        "the mark was replicated together with the mail"
    )
    assert net.call("n1", "d", 2, "mark", "ann", "m2").result is True
    assert net.run_until(lambda: mail(net, "n3")[1] == ["m2", True], 0.5), (
        "the mark is replicated alone if there is no other traffic"
    )


def test_a_mark_can_be_lost_with_the_primary_and_a_mail_cannot() -> None:
    net = network(machine=Mailbox)
    assert net.call("n1", "c", 1, "send", "ann", "m1").type == "ok"
    assert net.call("n1", "d", 1, "mark", "ann", "m1").result is True
    net.kill("n1")
    settled(net, "n2")
    assert net.call("n2", "c", 2, "list", "ann").result == [["m1", False]]
    assert not net.invariants.violations, net.invariants.violations


def test_a_mark_on_a_mail_that_can_still_be_lost_is_not_acknowledged() -> None:
    net = network(machine=Mailbox)
    net.partition(["n1"], ["n2", "n3"])
    send = net.ask("n1", "c", 1, "send", "ann", "m1")
    net.run(0.05)
    mark = net.ask("n1", "d", 1, "mark", "ann", "m1")
    net.run(0.1)
    assert send.outcome is None and mark.outcome is None
    net.heal()
    assert net.run_until(lambda: mark.outcome is not None, 1.0)
    assert mark.outcome is not None and mark.outcome.result is True


@pytest.mark.long
def test_under_crashes_mail_is_never_lost_and_marks_may_be() -> None:
    kills = {"choices": [{"fault": "kill", "options": {"target": "primary"}, "for_seconds": 0.6}], "every_seconds": 1.2}
    forgotten = 0
    for seed in range(4):
        spec = simulated_spec(
            seed=seed,
            system={
                "name": "primary-backup",
                "options": {"replication_interval_seconds": 1.0, **FAST_OPTIONS["primary-backup"]},
            },
            machine="mailbox",
            workload={"name": "mailbox", "options": {"send": 1, "mark": 6, "list": 6}},
            clients={"concurrency": 6, "rate_per_second": 90, "attempts": 10},
            nemesis={"name": "kills", "streams": [{**kills, "first_seconds": 0.5}]},
            duration_seconds=6.0,
        )
        simulated = simulate(spec, statuses=False)
        assert check_run(spec, simulated) == ((), ()), f"seed {seed}"
        forgotten += run_checker(MailboxChecker(), simulated.events, check_options(spec, Limits())).statistics[
            "lagging"
        ]
    assert forgotten > 0, "listings that show a marked mail as unread"


# ---- failure cases


def test_a_hot_standby_serves_reads_and_nothing_else() -> None:
    net = network(reads="any")
    assert net.call("n1", "c", 1, "write", "x", 5).type == "ok"
    assert [net.call(name, "d", 1, "read").result for name in net.replicas] == [5, 5, 5]
    assert net.call("n2", "e", 1, "write", "x", 6).error == snapshot("not the primary")
    net.partition(["n3"], ["n1", "n2"])
    net.kill("n3")
    net.restart("n3")
    assert net.call("n3", "d", 2, "read").type == "fail", "a replica that is not a member serves no client"


def test_reads_on_hot_standbys_can_see_the_new_value_and_then_a_stale_value() -> None:
    net = network(reads="any")
    assert net.call("n1", "c", 1, "write", "x", "old").type == "ok"
    net.cut("n1", "n3")
    write = net.ask("n1", "c", 2, "write", "x", "new")
    net.run(0.05)
    assert net.call("n2", "d", 1, "read").result == "new"
    assert net.call("n3", "d", 2, "read").result == "old"
    assert write.outcome is None


def split(seed: int, **options: Any) -> tuple[FakeNetwork, Clients]:
    """Clients on both sides of a partition that isolates the primary for a while."""
    net = network(5, seed, **options)
    clients = Clients(net, 6, homes=("n1", "n2"), pause_seconds=0.02)
    net.run(1.0)
    net.partition(["n1"], ["n2", "n3", "n4", "n5"])
    net.run(2.0)
    assert net.leaders() == ["n1", "n2"], "both sides have a primary"
    return net, clients


@pytest.mark.slow
def test_a_partition_makes_two_primaries_and_both_acknowledge() -> None:
    net, clients = split(seed=3)
    assert net.call("n1", "left", 1, "write", "z", "left").type == "ok"
    assert net.call("n2", "right", 1, "write", "z", "right").type == "ok"
    assert net.call("n1", "left", 2, "read", "z").result == "left"
    assert unexplained_keys(clients.operations) == ["x"]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(5))
def test_when_two_primaries_meet_the_higher_view_stays_and_the_other_is_overwritten(seed: int) -> None:
    print(f"seed {seed}")
    net, clients = split(seed)
    net.call("n1", "left", 1, "write", "z", "left")
    net.call("n2", "right", 1, "write", "z", "right")
    winner = max(("n1", "n2"), key=lambda name: net[name].view.rank)
    clients.stop()
    net.heal()
    settled(net, winner)
    assert net.leaders() == [winner] and len(digests(net)) == 1
    assert value_at(net, "n5", "z") == {"n1": "left", "n2": "right"}[winner]


def test_an_operation_that_was_pending_when_a_primary_stepped_down_is_unknown() -> None:
    net = network(3)
    net.pause("n1")
    response = net.ask("n1", "c", 1, "write", "x", 5)
    net.run(2.0)
    assert net.leaders()[-1] == "n2"
    net.resume("n1")
    assert net.run_until(lambda: response.outcome is not None, 5.0)
    assert response.outcome is not None and response.outcome.type == "info"
    settled(net, "n2")


def lost_writes(seed: int, replication: str) -> list[str]:
    """Write 100 keys per second, each once, and return the keys whose acknowledged write was lost with the primary."""
    net = network(3, seed, replication=replication)
    responses = {}
    for number in range(random.Random(f"writes/{seed}").randint(50, 150)):
        responses[f"k{number}"] = net.ask("n1", f"c{number}", 1, "write", f"k{number}", number)
        net.run(0.01)
    net.kill("n1")
    settled(net, "n2")
    acknowledged = [key for key, response in responses.items() if response.outcome and response.outcome.type == "ok"]
    return [key for key in acknowledged if value_at(net, "n2", key) is None]


@pytest.mark.long
def test_asynchronous_replication_loses_acknowledged_writes_and_synchronous_does_not() -> None:
    seeds = range(10)
    runs_with_losses = sum(bool(lost_writes(seed, "async")) for seed in seeds)
    assert runs_with_losses >= 8
    assert not any(lost_writes(seed, "sync") for seed in seeds)


@pytest.mark.slow
def test_a_backup_that_receives_little_traffic_is_not_excluded() -> None:
    net = network(3, replication="async", replication_interval_seconds=2.0)
    for number in range(30):
        net.call("n1", f"c{number}", 1, "write", "x", number)
        net.run(0.1)
    assert net["n1"].view.number == 1


@pytest.mark.slow
def test_a_long_backlog_arrives_however_often_it_is_lost() -> None:
    net = network(2, replication="async", replication_interval_seconds=60.0, failure_timeout_seconds=2.0)
    for number in range(700):
        net.ask("n1", f"c{number}", 1, "write", f"k{number}", number)
    net.run(0.5)
    net.cut("n1", "n2")
    net["n1"]._send_updates(700)
    net.run(0.3)
    net.heal()
    assert net.run_until(lambda: net["n2"].applied == 700, 2.0)
    assert net["n1"].view.number == 1


def test_asynchronous_replication_sends_updates_in_the_background() -> None:
    net = network(3, replication="async")
    net.partition(["n1"], ["n2", "n3"])
    assert net.call("n1", "c", 1, "write", "x", 5).type == "ok"
    assert value_at(net, "n2") is None
    net.heal()
    assert net.run_until(lambda: value_at(net, "n2") == value_at(net, "n3") == 5, 1.0)


# ---- randomized runs


class Unexplained(AssertionError):
    """The history that the clients observed is not linearizable."""


# Keep the failure detector accurate: no message is lost or delayed for so long that a live replica is suspected.
RIGHT = PacketFaults(max_delay_seconds=0.02, duplication=0.05, late=0.05)


def check_crashes(seed: int, replicas: int, protocol: type[PrimaryBackup] = PrimaryBackup, **options: Any) -> int:
    """Kill and restart any replicas, including at the worst times. The cluster must have recovered at the end.

    Return the number of operations that succeeded.
    """
    print(f"seed {seed}, {replicas} replicas")
    net = network(replicas, seed, RIGHT, protocol, **options)
    clients = Clients(net, 4, keys=("x", "y"), pause_seconds=0.08, duplicated=0.1)
    chance = random.Random(f"crashes/{seed}")
    for _ in range(5):
        net.run(chance.uniform(0.1, 0.8))
        for target in chance.sample(net.replicas, chance.randint(1, replicas)):
            if chance.random() < 0.5:
                net.kill(target)
            else:
                net.kill_in_sync(target, chance.choice(["before sync", "after sync"]))
        net.run(chance.choice([0.05, 0.3, 1.5]))
        net.restart(*chance.sample(net.replicas, replicas))
    net.heal_everything()
    clients.stop()
    recovered(net)
    assert net.run_until(lambda: clients.open == 0, 8.0)
    if unexplained_keys(clients.operations):
        raise Unexplained(net.log())
    return clients.count("ok")


@pytest.mark.long
def test_linearizable_under_crashes() -> None:
    assert sum(check_crashes(seed, 3 + 2 * (seed % 2)) for seed in range(10)) > 250


@pytest.mark.slow
def test_linearizable_under_crashes_when_replicating_operations() -> None:
    assert sum(check_crashes(seed, 3, ship="operations") for seed in range(4)) > 80


@pytest.mark.long
@pytest.mark.parametrize("block", range(8))
def test_linearizable_under_many_crashes(block: int) -> None:
    for seed in range(1_000 + 50 * block, 1_050 + 50 * block):
        check_crashes(seed, 2 + seed % 4, ship=("state", "operations")[seed % 2])


class Forgetful(PrimaryBackup):
    def _execute(self, request: Request) -> Outcome:
        self.clients.pop(request.client, None)
        return super()._execute(request)


class ReadsTooEarly(PrimaryBackup):
    def on_request(self, request: Request) -> None:
        if self.role == "primary" and request.operation["f"] == "read":
            self.io.reply(request, self._execute(request))
        else:
            super().on_request(request)


class TrustsItsDisk(PrimaryBackup):
    def _lead_if_all_crashed(self) -> None:
        if self.view.number > 0 and not self.detector.alive():
            self._become_primary("nobody is there")
        super()._lead_if_all_crashed()


class DoesNotWaitForBackups(PrimaryBackup):
    def _acknowledged(self) -> int:
        return self.applied


@pytest.mark.long
@pytest.mark.parametrize(
    ("protocol", "limit"),
    [
        (Forgetful, 20),
        pytest.param(ReadsTooEarly, 100, marks=pytest.mark.slow),
        (TrustsItsDisk, 20),
        (DoesNotWaitForBackups, 20),
    ],
)
def test_crashes_find_this_bug(protocol: type[PrimaryBackup], limit: int) -> None:
    for seed in range(limit):
        try:
            check_crashes(seed, 3, protocol)
        except NotRecovered:
            continue  # another symptom of the bug; this test wants a history that shows it
        except Unexplained:
            print(f"{protocol.__name__}: caught after {seed + 1} runs")
            return
    pytest.fail(f"{protocol.__name__} went unnoticed in {limit} runs")


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
def test_service_resumes_within_bounded_time_after_any_fault(seed: int) -> None:
    print(f"seed {seed}")
    net = network(5, seed, ROUGH)
    clients = Clients(net, 4)
    chance = random.Random(f"faults/{seed}")
    for _ in range(4):
        shuffled = chance.sample(net.replicas, 5)
        cut = chance.randint(1, 4)
        net.partition(shuffled[:cut], shuffled[cut:])
        net.cut(*chance.sample(net.replicas, 2))
        net.pause(chance.choice(net.replicas))
        net.run(chance.uniform(0.3, 2.0))
        net.kill(chance.choice(net.replicas))
        net.heal()
        net.resume(*net.replicas)
        net.run(chance.uniform(0.1, 1.0))
        net.restart(*net.replicas)
    net.heal_everything()
    healed = clients.count("ok")
    assert net.run_until(lambda: clients.count("ok") > healed + 20, 8.0), "no progress in eight seconds"
    clients.stop()
    assert net.run_until(lambda: clients.open == 0, 8.0)
    recovered(net)


@pytest.mark.slow
def test_the_journal_is_compacted_and_no_data_is_lost() -> None:
    net = network(3, compact_every=20)
    for sequence in range(1, 101):
        assert net.call("n1", "c", sequence, "write", f"k{sequence % 7}", sequence).type == "ok"
    net.run(1.0)
    assert all(len(host.disk.durable) <= 50 for host in net.hosts.values())
    before = digests(net)
    net.kill(*net.replicas)
    net.restart(*net.replicas)
    settled(net, "n1")
    assert digests(net) == before
    assert net.call("n1", "c", 100, "write", "k2", 100).type == "ok"
    assert net["n1"].applied == 100


def test_a_timeout_shorter_than_the_heartbeat_interval_is_rejected_in_one_sentence() -> None:
    with pytest.raises(
        ValueError, check=message_contains(snapshot("failure_timeout_seconds must be larger than heartbeat_seconds"))
    ):
        PrimaryBackup.Options(heartbeat_seconds=1.0)


def test_a_former_primary_never_redirects_a_client_to_itself() -> None:
    net = network()
    net.kill("n1")
    net.restart("n1")
    assert net.call("n1", "c", 1, "read").leader is None
    settled(net, "n2")
    assert net.call("n1", "c", 1, "read").leader == "n2"


def test_views_are_ordered_by_number_and_then_by_primary() -> None:
    assert View(2, "n1", 2, ()).rank > View(1, "n9", 1, ()).rank
    assert View(2, "n10", 2, ()).rank > View(2, "n9", 2, ()).rank
    assert View(0, "", 0, ()).rank < View(0, "n1", 0, ()).rank


# ---- the campaign


CASES = load_campaign(
    ROOT / "campaigns" / "primary-backup.yaml",
    Overrides(cluster="simulated", duration_seconds=12.0),
)

ANOMALY_BY_CASE_NAME = {
    "no-idempotence": "counter too high",
    "replication=async), register, kill": "lost write",
    "replication=async), mailbox, kill": "lost mail",
    "reads=any": "stale read",
    "partition": "lost write",
}
"""Maps a substring of a case's name to the anomaly that one of its findings must have."""


@pytest.mark.long
@pytest.mark.parametrize("spec", CASES, ids=lambda spec: spec.case)
def test_the_campaign_has_its_expected_results(spec: RunSpec) -> None:
    findings, undecided = check_run(spec, simulate(spec, statuses=False))
    assert not undecided
    assert bool(findings) == (spec.expect == "violation")
    anomalies = {finding.kind.anomaly for finding in findings}
    for part, anomaly in ANOMALY_BY_CASE_NAME.items():
        assert part not in spec.case or anomaly in anomalies


# ---- messages from before a crash


class DelayedMessage:
    """Holds back the first message of a kind from one replica to another."""

    def __init__(self, net: FakeNetwork, source: str, target: str, kind: str) -> None:
        self.kept: list[tuple[str, str, str]] = []
        self._net, self._wanted = net, (source, target, kind)
        net.message_filter = self._passes

    def _passes(self, source: str, target: str, message: Message) -> bool:
        if (source, target, message["type"]) == self._wanted and not self.kept:
            self.kept.append((source, target, json.dumps(message)))
            return False
        return True

    def arrive(self) -> None:
        self._net.transmit(*self.kept[0])


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [PrimaryBackup, LogShipping])
def test_a_state_transfer_from_before_a_crash_does_not_restore_membership(protocol: type[PrimaryBackup]) -> None:
    net = FakeNetwork(protocol, 3, 1)
    settled(net, "n1")
    assert net.call("n1", "c", 1, "write", "x", "old").type == "ok"
    net.kill("n3")
    settled(net, "n1")
    state = DelayedMessage(net, "n1", "n3", "state")
    net.restart("n3")
    assert net.run_until(lambda: bool(state.kept), 2.0)
    net.kill("n3")
    settled(net, "n1")
    assert net.call("n1", "c", 2, "write", "x", "new").type == "ok"
    net.kill("n1", "n2")
    net.restart("n3")
    net.run(0.05)
    state.arrive()
    net.run(3.0)
    assert net["n3"].role == "joining", "n1 and n2 could have continued without n3, and they did"
    net.restart("n1", "n2")
    assert net.run_until(lambda: bool(net.leaders()), 5.0)
    assert net.call(net.leaders()[0], "reader", 1, "read", "x").result == "new"
    assert not net.invariants.violations


@pytest.mark.parametrize("protocol", [PrimaryBackup, LogShipping])
def test_a_heartbeat_from_before_a_crash_is_ignored(protocol: type[PrimaryBackup]) -> None:
    net = FakeNetwork(protocol, 2, 1)
    settled(net, "n1")
    net.kill("n1", "n2")
    net.run(1.0)
    heartbeat = DelayedMessage(net, "n1", "n2", "heartbeat")
    net.restart("n1", "n2")
    settled(net, "n1")
    net.kill("n2")
    settled(net, "n1")
    assert net.call("n1", "c", 1, "write", "x", "new").type == "ok"
    net.kill("n1")
    net.restart("n2")
    net.run(0.5)
    heartbeat.arrive()
    net.run(3.0)
    assert net["n2"].role == "joining", "n1 could have continued alone, and it did"
    assert not net.invariants.violations
