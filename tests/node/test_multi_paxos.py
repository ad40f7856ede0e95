"""Multi-Paxos: the textbook scenarios, thousands of random faults, and seeded bugs that the faults must find."""

from __future__ import annotations

import json
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.node.protocol import Message, Outcome, Request
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.protocols.multi_paxos import AcceptedDecree, Ballot, Decree, MultiPaxos
from tests.support.fake_clients import Clients
from tests.support.fake_network import Answer, FakeNetwork
from tests.support.paxos_invariants import PaxosInvariants
from tests.support.steps import assert_progress, isolate, on_first_message, value_at, wait_for_reply, wait_until_equal
from tests.support.stress import ProtocolViolation, runs_until_found, stress
from tests.support.tiers import first_is_fast

FAST = {
    "heartbeat_seconds": 0.05,
    "failure_timeout_seconds": 0.2,
    "retry_seconds": 0.1,
    "answer_seconds": 2.0,
    "snapshot_every": 7,
    "window": 3,
}
"""Options that fit many events into little virtual time."""


def network(replicas: int = 3, seed: int = 1, **options: Any) -> FakeNetwork:
    """A cluster with all invariants checked, led by n1."""
    net = FakeNetwork(MultiPaxos, replicas, seed, options)
    if replicas > 1:  # a single replica decides alone, so there are no messages to check
        PaxosInvariants(net)
    wait_for_leader(net, "n1")
    net.run(0.5)
    return net


def wait_for_leader(net: FakeNetwork, leader: str, limit: float = 5.0) -> None:
    """Wait until the given replica is the only leader and has finished its inherited proposals."""
    assert net.run_until(lambda: net.leaders() == [leader] and not net[leader].proposals, limit), net.log()


# ---- without faults


def test_the_protocol_is_registered_and_has_a_leader_role() -> None:
    assert PROTOCOLS["multi-paxos"] is MultiPaxos
    assert MultiPaxos.leader_role == "leader"


@pytest.mark.parametrize("replicas", first_is_fast([1, 2, 3, 5, 7]))
def test_the_lowest_numbered_replica_leads_and_operations_are_executed_everywhere(replicas: int) -> None:
    net = network(replicas)
    assert net.call("n1", "c", 1, "write", "x", 5).type == "ok"
    assert net.call("n1", "c", 2, "cas", "x", [5, 6]).result is True
    assert net.call("n1", "c", 3, "cas", "x", [5, 7]).result is False
    assert net.call("n1", "c", 4, "read", "x").result == 6
    wait_until_equal(net)
    assert all(value_at(net, name) == 6 for name in net.replicas)
    net.run(5.0)
    assert net.leaders() == ["n1"] and net["n1"].ballot[0] == 1, "a working leader is not replaced"


def test_a_follower_fails_definitely_and_names_the_leader() -> None:
    net = network()
    outcome = net.call("n3", "c", 1, "write", "x", 5)
    assert (outcome.type, outcome.error, outcome.leader) == ("fail", snapshot("not the leader"), "n1")
    assert net["n3"].status()["leader"] == "n1"


@pytest.mark.long
def test_messages_leave_after_the_disk_write() -> None:
    net = network(5, snapshot_every=1_000)
    checked = 0

    def observer(source: str, target: str, message: Message) -> None:
        nonlocal checked
        records = net.hosts[source].disk.records()
        if message["type"] in ("promise", "prepare"):
            assert any(record["type"] == "promise" and record["ballot"] >= message["ballot"] for record in records)
        elif message["type"] in ("accepted", "accept"):
            slots = message["slots"] if "slots" in message else [slot for slot, _ in message["entries"]]
            on_disk = {record["slot"] for record in records if record["type"] == "accepted"}
            assert on_disk.issuperset(slots)
        else:
            return
        checked += 1

    net.message_observers.append(observer)
    clients = Clients(net, 3)
    net.run(1.0)
    net.kill("n1")
    net.run(2.0)
    assert clients.count("ok") > 30 and checked > 100


@pytest.mark.slow
def test_concurrent_requests_share_decrees() -> None:
    net = network(5)
    net.sent.clear()
    responses = [net.ask("n1", f"c{number}", 1, "write", f"k{number}", number) for number in range(200)]
    assert all(wait_for_reply(net, response).type == "ok" for response in responses)
    assert net["n1"].applied < 60
    assert net.sent["accept"] < 240, "four messages per decree, not per request"


@pytest.mark.slow
def test_several_slots_are_in_flight() -> None:
    net = network(3, window=4)
    net.cut("n2", "n1")
    net.cut("n3", "n1")
    for number in range(10):
        net.ask("n1", f"c{number}", 1, "write", "x", number)
        net.run(0.01)
    assert len(net["n1"].proposals) == 4 and len(net["n1"].queue) == 6
    assert sorted(net["n2"].accepted) == [1, 2, 3, 4]
    net.heal()
    wait_until_equal(net)
    assert net.run_until(lambda: net["n3"].applied == 5 and value_at(net, "n3") == 9, 2.0), (
        "the six requests share one decree"
    )


# ---- textbook scenarios


def test_the_proposer_dies_after_prepare() -> None:
    net = FakeNetwork(MultiPaxos, 3, 1)
    PaxosInvariants(net)
    on_first_message(net, "prepare", lambda source, target, message: net.after(0.02, lambda: net.kill(source)))
    assert net.run_until(lambda: net.hosts["n1"].state == "down", 2.0)
    assert net["n2"].promised == net["n3"].promised == (1, 1), "the promise was made to a replica that is now dead"
    wait_for_leader(net, "n2")
    assert net["n2"].ballot > (1, 1)
    assert net.call("n2", "c", 1, "write", "x", 5).type == "ok"
    net.restart("n1")
    wait_for_leader(net, "n1")
    assert net["n1"].ballot > (2, 2), "a ballot is never used twice"
    assert net.call("n1", "c", 2, "read", "x").result == 5


@pytest.mark.slow
def test_the_proposer_dies_after_a_majority_accepted_and_before_anyone_knows() -> None:
    net = network()
    on_first_message(net, "accepted", lambda source, target, message: net.kill("n1"))
    first = net.ask("n1", "c", 1, "cas", "x", [None, 5])
    wait_for_leader(net, "n2")
    assert first.outcome is None
    wait_until_equal(net)
    assert value_at(net, "n2") == value_at(net, "n3") == 5, "the decree was chosen, so the next leader must finish it"
    assert net.call("n2", "c", 1, "cas", "x", [None, 5]).result is True, "a retry is not executed again"
    assert net["n2"].clients["c"] == [1, True]


@pytest.mark.slow
def test_a_client_retries_on_the_next_leader_to_learn_the_outcome() -> None:
    net = network()
    isolate(net, "n1")
    lost = net.ask("n1", "lost", 1, "cas", "x", [None, "lost"])
    net.run(0.05)
    net.kill("n1")
    net.heal()
    assert net.run_until(lambda: net["n2"].leading, 5.0)
    twice = [net.ask(name, "lost", 1, "cas", "x", [None, "lost"]) for name in ("n2", "n2", "n2")]
    assert [wait_for_reply(net, retry).result for retry in twice] == [True] * 3, (
        "the request had not been executed, and is now executed once"
    )
    assert lost.outcome is None
    net.kill("n2")
    net.restart("n1")
    wait_for_leader(net, "n1")
    assert net.call("n1", "lost", 1, "cas", "x", [None, "lost"]).result is True
    assert net.call("n1", "other", 1, "cas", "x", [None, "other"]).result is False
    wait_until_equal(net)
    assert net["n1"].clients == {"lost": [1, True], "other": [1, False]}


def accept_on_one_replica(net: FakeNetwork) -> Answer:
    """n1 proposes for slot 1, only n2 hears it, and n1 dies."""
    for peer in net["n1"].io.peers:
        if peer != "n2":
            net.cut("n1", peer)
    net.cut("n2", "n1")
    response = net.ask("n1", "c", 1, "write", "x", "first")
    assert net.run_until(lambda: 1 in net["n2"].accepted, 0.2)
    net.kill("n1")
    net.heal()
    return response


@pytest.mark.slow
def test_a_decree_accepted_by_one_replica_is_completed_if_the_next_leader_learns_of_it() -> None:
    net = network(3)
    response = accept_on_one_replica(net)
    wait_for_leader(net, "n2")
    assert net.call("n2", "d", 1, "read", "x").result == "first"
    assert response.outcome is None, "the write happened, and its client got no response"


@pytest.mark.slow
def test_a_decree_accepted_by_one_replica_is_dropped_if_the_next_leader_does_not_learn_of_it() -> None:
    net = network(5)
    accept_on_one_replica(net)
    net.kill("n2")
    wait_for_leader(net, "n3")
    assert net.call("n3", "d", 1, "write", "x", "second").type == "ok"
    net.restart("n1", "n2")
    wait_for_leader(net, "n1")
    wait_until_equal(net)
    assert net.call("n1", "e", 1, "read", "x").result == "second"
    assert net["n1"].log[1][0][0] == "d", "the slot that was meant for the first write"


@pytest.mark.slow
def test_a_decree_of_a_dead_leader_and_acceptor_may_return_until_another_is_chosen() -> None:
    net = network(5)
    accept_on_one_replica(net)
    net.kill("n2")
    wait_for_leader(net, "n3")
    net.kill("n3")
    net.restart("n1", "n2", "n3")
    wait_for_leader(net, "n1")
    wait_until_equal(net)
    assert value_at(net, "n5") == "first"


@pytest.mark.slow
def test_an_acceptor_dies_after_it_accepted() -> None:
    net = network()
    on_first_message(net, "accepted", lambda source, target, message: net.kill(source))
    assert net.call("n1", "c", 1, "write", "x", 5).type == "ok"
    assert net.call("n1", "c", 2, "write", "x", 6).type == "ok"
    net.restart("n2", "n3")
    net.run(0.1)
    wait_until_equal(net)
    assert value_at(net, "n2") == value_at(net, "n3") == 6


@pytest.mark.slow
def test_of_two_proposers_only_the_higher_ballot_proceeds() -> None:
    net = network()
    isolate(net, "n1")
    net.run(0.2)
    lost = net.ask("n1", "c", 1, "write", "x", "old")
    net["n1"].detector.failure_timeout_seconds = 60.0
    assert net.run_until(lambda: net.leaders() == ["n1", "n2"], 3.0), "the old leader does not know the outcome"
    assert net.call("n2", "d", 1, "write", "x", "new").type == "ok"
    net["n1"].detector.failure_timeout_seconds = 0.75
    net.heal()
    assert wait_for_reply(net, lost).type == "fail", "another decree took its slot, so the failure is now certain"
    wait_for_leader(net, "n1")
    assert net.call("n1", "d", 2, "read", "x").result == "new"


@pytest.mark.slow
def test_an_old_leader_serves_no_read_from_its_local_state() -> None:
    net = network()
    net.call("n1", "c", 1, "write", "x", "old")
    net.pause("n1")
    assert net.run_until(lambda: "n2" in net.leaders(), 3.0)
    net.call("n2", "d", 1, "write", "x", "new")
    assert net["n1"].role == "leader"
    isolate(net, "n1")
    net.resume("n1")
    read = net.ask("n1", "c", 2, "read", "x")
    net.run(0.3)
    assert read.outcome is None or read.outcome.type == "fail"
    net.heal()
    assert wait_for_reply(net, net.ask("n2", "c", 2, "read", "x")).result in ("new", None)
    wait_for_leader(net, "n1")
    assert net.call("n1", "e", 1, "read", "x").result == "new"


@pytest.mark.slow
def test_a_gap_is_filled_with_a_no_op() -> None:
    net = network(3)
    net.cut("n1", "n2")
    net.cut("n1", "n3")
    lost = net.ask("n1", "c", 1, "write", "x", "gone")
    net.run(0.02)
    net.heal()
    net.cut("n2", "n1")
    kept = net.ask("n1", "d", 1, "write", "y", "kept")
    assert net.run_until(lambda: 2 in net["n2"].accepted, 0.1) and 1 not in net["n2"].accepted
    net.kill("n1")
    net.heal()
    wait_for_leader(net, "n2")
    wait_until_equal(net)
    assert net["n2"].log[1] == [] and net["n2"].log[2][0][0] == "d"
    assert value_at(net, "n3", "x") is None and value_at(net, "n3", "y") == "kept"
    assert lost.outcome is None and kept.outcome is None
    assert net.call("n2", "c", 1, "write", "x", "gone").type == "ok", "the retry is executed"


@pytest.mark.slow
def test_a_restart_does_not_forget_a_promise() -> None:
    net = network()
    net.transmit("n2", "n3", json.dumps({"type": "prepare", "ballot": [50, 2]}))
    assert net.run_until(lambda: net["n3"].promised == (50, 2), 0.1)
    net.run(0.01)
    net.kill("n3")
    net.restart("n3")
    seen: list[Message] = []
    net.message_observers.append(lambda source, target, message: seen.append(message) if source == "n3" else None)
    accept = {"type": "accept", "ballot": [49, 1], "entries": [[1, [["c", 1, {"f": "read", "key": "x"}]]]], "commit": 0}
    net.transmit("n1", "n3", json.dumps(accept))
    net.transmit("n1", "n3", json.dumps({"type": "prepare", "ballot": [49, 1]}))
    net.run(0.02)
    assert [message for message in seen if message["type"] != "heartbeat"] == [{"type": "nack", "ballot": [50, 2]}] * 2
    assert not net["n3"].accepted


@pytest.mark.slow
def test_a_promise_that_was_not_synced_was_never_given() -> None:
    net = network()
    net.kill_in_sync("n3", "before sync")
    seen: list[Message] = []
    net.message_observers.append(lambda source, target, message: seen.append(message) if source == "n3" else None)
    net.transmit("n2", "n3", json.dumps({"type": "prepare", "ballot": [50, 2]}))
    assert net.run_until(lambda: net.hosts["n3"].state == "down", 0.1)
    net.restart("n3")
    assert net["n3"].promised == (1, 1)
    assert not [message for message in seen if message["type"] == "promise"]


@pytest.mark.slow
def test_the_same_proposal_twice_is_written_once_and_acknowledged_twice() -> None:
    net = network(snapshot_every=100)
    net.cut("n1", "n3")
    accept = {"type": "accept", "ballot": [1, 1], "entries": [[1, []]], "commit": 0}
    seen: list[Message] = []
    net.message_observers.append(lambda source, target, message: seen.append(message) if source == "n3" else None)
    net.heal()
    for _ in range(2):
        net.transmit("n1", "n3", json.dumps(accept))
        net.run(0.05)
    assert [message["slots"] for message in seen if message["type"] == "accepted"] == [[1], [1]]
    assert sum(b'"accepted"' in text for text in net.hosts["n3"].disk.durable) == 1


# ---- clients


@pytest.mark.slow
def test_a_request_that_is_sent_again_elsewhere_is_executed_once() -> None:
    net = network()
    assert net.call("n1", "c", 1, "cas", "x", [None, 1]).result is True
    assert net.call("n1", "c", 1, "cas", "x", [None, 1]).result is True
    wait_until_equal(net)
    assert net.call("n3", "c", 1, "cas", "x", [None, 1]).result is True, (
        "a follower that has applied the request also knows its result"
    )
    net.kill("n1")
    wait_for_leader(net, "n2")
    assert net.call("n2", "c", 1, "cas", "x", [None, 1]).result is True
    assert net["n2"].applied == 1


@pytest.mark.slow
def test_duplicates_that_arrive_before_the_decision_share_one_response() -> None:
    net = network()
    copies = [net.ask("n1", "c", 1, "cas", "x", [None, 1]) for _ in range(3)]
    assert [wait_for_reply(net, copy).result for copy in copies] == [True] * 3
    assert net["n1"].applied == 1


@pytest.mark.slow
def test_a_request_older_than_the_last_request_of_its_client_is_unknown_and_not_executed() -> None:
    net = network()
    net.call("n1", "c", 1, "write", "x", 1)
    net.call("n1", "c", 2, "write", "x", 2)
    assert net.call("n1", "c", 1, "write", "x", 1).type == "info"
    assert value_at(net, "n1") == 2


@pytest.mark.slow
def test_a_leader_without_a_majority_resigns_and_then_fails_definitely() -> None:
    net = network(5, answer_seconds=3.0)
    isolate(net, "n1", "n2")
    proposed = net.ask("n1", "c", 1, "write", "x", "stuck")
    assert net.run_until(lambda: net["n1"].role != "leader", 2.0)
    net.run(0.1)
    assert net.call("n1", "d", 1, "write", "x", "refused").type == "fail"
    assert proposed.outcome is None, "the outcome cannot be known yet"
    assert wait_for_reply(net, proposed).type == "info", "the client must eventually get an unknown outcome"
    wait_for_leader(net, "n3")
    net.heal()
    wait_for_leader(net, "n1")
    wait_until_equal(net)


@pytest.mark.slow
def test_a_deposed_leader_learns_the_outcome_of_its_proposal() -> None:
    net = network(3)
    net.cut("n2", "n1")
    net.cut("n3", "n1")
    proposed = net.ask("n1", "c", 1, "write", "x", "finished by another")
    wait_for_leader(net, "n2")
    assert proposed.outcome is None
    net.heal()
    assert wait_for_reply(net, proposed).type == "ok"
    assert value_at(net, "n2") == snapshot("finished by another")


# ---- leadership


@pytest.mark.slow
def test_the_lowest_numbered_replica_takes_the_lead_back_when_it_returns() -> None:
    net = network(5)
    net.kill("n1")
    wait_for_leader(net, "n2")
    net.call("n2", "c", 1, "write", "x", 5)
    net.restart("n1")
    wait_for_leader(net, "n1")
    assert net.call("n1", "c", 2, "read", "x").result == 5


@pytest.mark.long
@pytest.mark.parametrize("deaf", [True, False])
def test_a_leader_that_cannot_receive_or_send_is_replaced_and_causes_no_disruption(deaf: bool) -> None:
    net = network(5)
    for peer in ("n2", "n3", "n4", "n5"):
        net.cut(*((peer, "n1") if deaf else ("n1", peer)))
    wait_for_leader(net, "n2")
    clients = Clients(net, 3, homes=("n2",))
    net.run(5.0)
    assert net.leaders() == ["n2"] and clients.count("ok") > 150
    assert net["n2"].ballot[0] == 2, "no replica challenged the leader"


@pytest.mark.long
def test_a_replica_that_does_not_hear_the_leader_does_not_disturb_it() -> None:
    net = network(5)
    net.cut("n1", "n2")
    net.cut("n2", "n1")
    clients = Clients(net, 3, homes=("n1",))
    net.run(5.0)
    assert net.leaders() == ["n1"] and net["n1"].ballot[0] == 1 and clients.count("ok") > 150
    assert net["n2"].applied > 100, "the replica learns from the others meanwhile"
    assert net.call("n2", "z", 1, "write", "x", 1).leader == "n1"


@pytest.mark.slow
def test_a_ring_in_which_each_replica_hears_two_neighbors_has_one_leader() -> None:
    net = network(5)
    names = net.replicas
    for place, name in enumerate(names):
        for far in (names[(place + 2) % 5], names[(place + 3) % 5]):
            net.cut(name, far)
    net.run(3.0)
    clients = Clients(net, 3, homes=("n1",))
    net.run(3.0)
    assert net.leaders() == ["n1"] and clients.count("ok") > 100


@pytest.mark.slow
def test_after_the_leader_died_requests_are_served_again_within_two_seconds() -> None:
    net = network(5)
    clients = Clients(net, 4)
    net.run(1.0)
    for target in ("n1", "n2"):
        net.kill(target)
        assert_progress(net, clients)
    net.kill("n3")
    net.run(2.0)
    before = clients.count("ok")
    net.run(2.0)
    assert clients.count("ok") == before, "two of five are not a majority"
    net.restart("n2")
    assert_progress(net, clients)


# ---- catching up


@pytest.mark.slow
def test_a_replica_that_lags_a_little_is_sent_the_decrees() -> None:
    net = network(3, snapshot_every=100)
    net.kill("n3")
    for sequence in range(1, 90):
        net.call("n1", "c", sequence, "write", "x", sequence)
    net.restart("n3")
    net.run(0.5)
    wait_until_equal(net)
    assert net.sent["decrees"] and not net.sent["snapshot"]
    net.kill(*net.replicas)
    net.restart("n3")
    assert value_at(net, "n3") == 89, "the state that it received is on its disk"


@pytest.mark.slow
def test_a_replica_that_is_far_behind_is_sent_a_snapshot_with_the_client_table() -> None:
    net = network(3, snapshot_every=10)
    net.kill("n3")
    for sequence in range(1, 101):
        net.call("n1", "c", sequence, "cas", "x", [sequence - 1 or None, sequence])
    net.restart("n3")
    net.run(0.5)
    wait_until_equal(net)
    assert net.sent["snapshot"] >= 1 and value_at(net, "n3") == 100
    net.kill("n1", "n2")
    net.restart("n2")
    wait_for_leader(net, "n2")
    assert net.call("n3", "c", 100, "cas", "x", [99, 100]).result is True


@pytest.mark.slow
def test_the_journal_and_the_log_are_bounded_and_no_data_is_lost() -> None:
    net = network(3, snapshot_every=10)
    for sequence in range(1, 201):
        net.call("n1", "c", sequence, "write", f"k{sequence % 7}", sequence)
    wait_until_equal(net)
    assert all(len(host.disk.durable) <= 30 for host in net.hosts.values())
    assert all(len(net[name].log) <= 20 for name in net.replicas)
    digest = net["n1"].status()["digest"]
    net.kill(*net.replicas)
    net.restart(*net.replicas)
    wait_for_leader(net, "n1")
    assert net.call("n1", "c", 200, "write", "k4", 200).type == "ok"
    wait_until_equal(net)
    assert net["n2"].status()["digest"] == digest


@pytest.mark.slow
def test_an_acceptor_rejects_slots_far_beyond_its_log() -> None:
    net = network(3, window=2)
    entries = [[slot, []] for slot in range(1, 40)]
    net.transmit("n1", "n3", json.dumps({"type": "accept", "ballot": [1, 1], "entries": entries, "commit": 0}))
    net.run(0.01)
    assert max(net["n3"].accepted) == 16


# ---- randomized runs


def stressed(seed: int, replicas: int, protocol: type[MultiPaxos] = MultiPaxos) -> None:
    """Do one run of random faults with all invariants checked. Raise `ProtocolViolation` if anything is wrong."""
    witnesses: list[PaxosInvariants] = []
    net, _ = stress(protocol, seed, replicas, FAST, lambda net: witnesses.append(PaxosInvariants(net)))
    missing = [slot for slot in range(1, net["n1"].applied + 1) if slot not in witnesses[0].chosen]
    if missing:
        raise ProtocolViolation(f"slots {missing} were applied and not chosen")


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
def test_linearizable_and_recovers_under_random_faults(seed: int) -> None:
    stressed(seed, 3 + 2 * (seed % 2))


@pytest.mark.long
@pytest.mark.parametrize("block", range(4))
def test_linearizable_under_many_random_faults(block: int) -> None:
    for seed in range(10_000 + 20 * block, 10_020 + 20 * block):
        print(f"seed {seed}")
        stressed(seed, 3 + seed % 3)


class ForgetsPromises(MultiPaxos):
    def _promise(self, ballot: Ballot) -> None:
        self.promised = ballot


class ForgetsAccepted(MultiPaxos):
    def _accept(self, ballot: Ballot, slot: int, decree: Decree) -> None:
        self.promised = ballot
        self.accepted[slot] = AcceptedDecree(ballot, decree)


class DecidesByMinority(MultiPaxos):
    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.quorum -= 1


class AcceptsLowerBallots(MultiPaxos):
    def _on_accept(self, sender: str, message: Message) -> None:
        promised = self.promised
        self.promised = min(promised, (message["ballot"][0], message["ballot"][1]))
        super()._on_accept(sender, message)
        self.promised = max(promised, self.promised)


class IgnoresWhatWasAccepted(MultiPaxos):
    def _decrees_to_propose(self, promises: Any) -> list[tuple[int, Decree]]:
        return []


class TrustsTheLowestBallot(MultiPaxos):
    def _decrees_to_propose(self, promises: Any) -> list[tuple[int, Decree]]:
        upside_down = [
            {"accepted": [[slot, [-ballot[0], -ballot[1]], decree] for slot, ballot, decree in promise["accepted"]]}
            for promise in promises
        ]
        return super()._decrees_to_propose(upside_down)


class BelievesInAnyCommit(MultiPaxos):
    def _on_commit(self, sender: str, message: Message) -> None:
        for slot in range(self.applied + 1, message["commit"] + 1):
            if slot in self.accepted:
                self.chosen.setdefault(slot, self.accepted[slot].decree)
        super()._on_commit(sender, message)


class LeadsBeforeItCaughtUp(MultiPaxos):
    def _lead_if_promised(self) -> None:
        for promise in self.candidacy.promises.values() if self.candidacy else ():
            promise["applied"] = 0
        super()._lead_if_promised()


class ExecutesTwice(MultiPaxos):
    def _is_repeated(self, client: str, sequence: int) -> bool:
        return False


class ReportsUnknownAsFailed(MultiPaxos):
    def _step_down(self, reason: str) -> None:
        super()._step_down(reason)
        for id in list(self.pending):
            self.pending.fail(id, "not the leader")


class ReadsLocally(MultiPaxos):
    def on_request(self, request: Request) -> None:
        if self.leading and request.operation["f"] == "read":
            self.io.reply(request, Outcome.ok(self.machine.execute(request.operation).result))
        else:
            super().on_request(request)


class SnapshotsWithoutTheUndecided(MultiPaxos):
    def _compact(self) -> None:
        self.io.compact([self._snapshot(), {"type": "promise", "ballot": self.promised}])
        self.snapshot_slot = self.applied


@pytest.mark.long
@pytest.mark.parametrize(
    ("protocol", "limit"),
    [
        pytest.param(ForgetsPromises, 100, marks=pytest.mark.slow),
        (ForgetsAccepted, 20),
        (DecidesByMinority, 10),
        pytest.param(AcceptsLowerBallots, 50, marks=pytest.mark.slow),
        (IgnoresWhatWasAccepted, 10),
        pytest.param(TrustsTheLowestBallot, 60, marks=pytest.mark.slow),
        pytest.param(BelievesInAnyCommit, 30, marks=pytest.mark.slow),
        (LeadsBeforeItCaughtUp, 50),
        (ExecutesTwice, 60),
        pytest.param(ReportsUnknownAsFailed, 30, marks=pytest.mark.slow),
        pytest.param(ReadsLocally, 300, marks=pytest.mark.slow),
        (SnapshotsWithoutTheUndecided, 20),
    ],
)
def test_random_faults_find_this_bug(protocol: type[MultiPaxos], limit: int) -> None:
    runs = runs_until_found(lambda seed: stressed(seed, 3 + 2 * (seed % 2), protocol), limit)
    print(f"{protocol.__name__}: caught after {runs} runs")
    assert runs is not None, f"{protocol.__name__} went unnoticed in {limit} runs"
