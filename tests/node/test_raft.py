"""Raft: each of its rules, thousands of random faults, and seeded bugs that the faults must find."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.node.bugs import bugs_of, with_bugs
from rashomon.node.protocol import Message, Protocol
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.protocols.raft import Raft
from rashomon.node.protocols.raft_log import RaftLog
from tests.support.fake_clients import Clients
from tests.support.fake_network import FakeNetwork, PacketFaults
from tests.support.raft_invariants import RaftInvariants
from tests.support.snapshots import message_contains, wording
from tests.support.steps import assert_progress, collect_messages, isolate, value_at, wait_for_reply, wait_until_equal
from tests.support.stress import ProtocolViolation, RandomFaults, runs_until_found, stress
from tests.support.tiers import first_is_fast

FAST = {
    "heartbeat_seconds": 0.05,
    "election_seconds": 0.2,
    "retry_seconds": 0.1,
    "answer_seconds": 2.0,
    "snapshot_every": 7,
    "window": 3,
}
"""Options that fit many events into little virtual time."""

CONSTANT_ELECTIONS = {**FAST, "heartbeat_seconds": 0.03, "election_seconds": 0.05, "snapshot_every": 30, "batch": 1}
"""Options with which there is an election most of the time."""


def network(replicas: int = 3, seed: int = 1, leader: str = "n1", **options: Any) -> FakeNetwork:
    """A cluster with all invariants checked, and with a given leader."""
    net = FakeNetwork(Raft, replicas, seed, options)
    RaftInvariants(net)
    net.run(0.01)
    start_election(net, leader)
    wait_for_leader(net, leader)
    return net


def start_election(net: FakeNetwork, replica: str) -> None:
    """Make a replica request votes now, as if no replica had heard from a leader for a long time."""
    for host in net.hosts.values():
        if isinstance(host.protocol, Raft):
            host.protocol.heard_leader_at = None
    net.run_handler(replica, lambda: net[replica]._start_pre_vote())


def wait_for_leader(net: FakeNetwork, leader: str, limit: float = 5.0) -> None:
    """Wait until the given replica is the only leader and has committed its no-op."""
    assert net.run_until(lambda: net.leaders() == [leader] and serves(net, leader), limit), net.log()


def serves(net: FakeNetwork, leader: str) -> bool:
    return net[leader].applied >= net[leader].noop_index


def new_leader(net: FakeNetwork, limit: float = 5.0) -> str:
    assert net.run_until(lambda: len(net.leaders()) == 1 and serves(net, net.leaders()[0]), limit), net.log()
    return net.leaders()[0]


# ---- without faults


def test_the_protocol_is_registered_and_has_a_leader_role() -> None:
    assert PROTOCOLS["raft"] is Raft
    assert Raft.leader_role == "leader"


def test_options_that_cause_constant_elections_are_rejected() -> None:
    with pytest.raises(ValueError, check=message_contains(snapshot("election_seconds must be larger"))):
        Raft.Options(heartbeat_seconds=1.0)


@pytest.mark.slow
@pytest.mark.parametrize("replicas", [1, 2, 3, 5, 7])
def test_there_is_a_leader_and_operations_are_executed_everywhere(replicas: int) -> None:
    net = FakeNetwork(Raft, replicas, 1)
    RaftInvariants(net)
    leader = new_leader(net)
    assert net.call(leader, "c", 1, "write", "x", 5).type == "ok"
    assert net.call(leader, "c", 2, "cas", "x", [5, 6]).result is True
    assert net.call(leader, "c", 3, "cas", "x", [5, 7]).result is False
    assert net.call(leader, "c", 4, "read", "x").result == 6
    wait_until_equal(net)
    assert all(value_at(net, name) == 6 for name in net.replicas)
    term = net[leader].term
    net.run(5.0)
    assert net.leaders() == [leader] and net[leader].term == term, "a working leader is not replaced"


def test_a_follower_fails_definitely_and_names_the_leader() -> None:
    net = network()
    for f in ("write", "read"):
        outcome = net.call("n3", "c", 1, f, "x", 5 if f == "write" else None)
        assert (outcome.type, outcome.error, outcome.leader) == ("fail", snapshot("not the leader"), "n1")


@pytest.mark.long
def test_messages_leave_after_the_disk_write() -> None:
    net = FakeNetwork(Raft, 5, 2)
    checked = 0

    def observer(source: str, target: str, message: Message) -> None:
        nonlocal checked
        records = net.hosts[source].disk.records()
        written = {record["first"] + place for record in records for place in range(len(record.get("entries", ())))}
        if message["type"] == "vote" or (message["type"] == "voted" and message["granted"]):
            voted = source if message["type"] == "vote" else target
            assert {"type": "term", "term": message["term"], "voted": voted} in records
        elif message["type"] == "appended":
            assert set(range(1, message["match"] + 1)) <= written
        elif message["type"] == "append":
            assert set(range(1, message["prev"] + len(message["entries"]) + 1)) <= written
        else:
            return
        checked += 1

    net.message_observers.append(observer)
    clients = Clients(net, 3)
    net.run(2.0)
    net.kill(*net.leaders())
    net.run(3.0)
    assert clients.count("ok") > 30 and checked > 100


@pytest.mark.slow
def test_a_write_takes_one_message_and_one_response_for_each_follower() -> None:
    net = network(5, heartbeat_seconds=0.5, election_seconds=1.0)
    net.run(0.2)
    net.sent.clear()
    for sequence in range(1, 11):
        net.call("n1", "c", sequence, "write", "x", sequence)
    net.run(0.05)
    assert (net.sent["append"], net.sent["appended"]) == (40, 40)


@pytest.mark.slow
def test_concurrent_requests_share_messages() -> None:
    net = network(5)
    net.sent.clear()
    responses = [net.ask("n1", f"c{number}", 1, "write", f"k{number}", number) for number in range(200)]
    assert all(wait_for_reply(net, response).type == "ok" for response in responses)
    assert net.sent["append"] < 300, "not four messages per request"


@pytest.mark.slow
def test_concurrent_reads_share_a_round_and_write_nothing() -> None:
    net = network(5)
    net.call("n1", "w", 1, "write", "x", 5)
    last = net["n1"].log.last_index
    net.sent.clear()
    responses = [net.ask("n1", f"c{number}", 1, "read", "x") for number in range(100)]
    assert all(wait_for_reply(net, response).result == 5 for response in responses)
    assert net.sent["heartbeat"] < 60 and net["n1"].log.last_index == last


# ---- elections


def test_when_the_leader_dies_the_new_leader_has_all_entries() -> None:
    net = network()
    net.call("n1", "c", 1, "write", "x", 5)
    net.kill("n1")
    leader = new_leader(net)
    assert net.call(leader, "c", 2, "read", "x").result == 5
    net.restart("n1")
    wait_until_equal(net)
    assert net.leaders() == [leader], "the old leader follows"


def test_a_replica_with_a_shorter_log_is_not_elected() -> None:
    net = network(3)
    net.kill("n3")
    net.call("n1", "c", 1, "write", "x", 5)
    net.kill("n1")
    net.restart("n3")
    net.run(0.01)
    start_election(net, "n3")
    net.run(0.1)
    assert net["n3"].role == "candidate" and net["n3"].term == 1
    assert new_leader(net) == "n2"


def test_a_replica_with_a_longer_log_of_an_earlier_term_is_not_elected() -> None:
    net = network(3, election_seconds=100.0)
    isolate(net, "n1")
    for number in range(5):
        net.ask("n1", f"c{number}", 1, "write", "x", number)
        net.run(0.05)
    net.kill("n1")
    start_election(net, "n2")
    wait_for_leader(net, "n2")
    net.kill("n2")
    net.heal()
    net.restart("n1")
    net.run(0.01)
    assert net["n1"].log.last_index > net["n3"].log.last_index
    for _ in range(3):  # it must first learn of the term that it has missed
        start_election(net, "n1")
        net.run(0.1)
    assert net.leaders() == []
    start_election(net, "n3")
    wait_for_leader(net, "n3")


@pytest.mark.slow
def test_a_replica_that_was_cut_off_does_not_disturb_when_it_returns() -> None:
    net = network(5)
    isolate(net, "n5")
    net.run(10.0)
    assert net["n5"].term == 1, "the replica requests votes, and gets none"
    net.heal()
    net.run(2.0)
    assert net.leaders() == ["n1"] and net["n1"].term == 1


@pytest.mark.slow
def test_a_replica_that_does_not_hear_the_leader_does_not_disturb_it() -> None:
    net = network(5)
    net.cut("n1", "n2")
    clients = Clients(net, 3, homes=("n1",))
    net.run(5.0)
    assert net.leaders() == ["n1"] and net["n1"].term == 1 and clients.count("ok") > 100


@pytest.mark.slow
@pytest.mark.parametrize("deaf", [True, False])
def test_a_leader_that_cannot_receive_or_send_is_replaced(deaf: bool) -> None:
    net = network(5)
    for peer in ("n2", "n3", "n4", "n5"):
        net.cut(*((peer, "n1") if deaf else ("n1", peer)))
    assert net.run_until(lambda: any(name != "n1" for name in net.leaders()), 5.0), net.log()
    assert net.run_until(lambda: "n1" not in net.leaders(), 2.0)
    leader = new_leader(net)
    assert net.call(leader, "c", 1, "write", "x", 5).type == "ok"


def test_a_restart_does_not_forget_a_vote() -> None:
    net = network()
    votes = collect_messages(net, "voted", "n3")
    vote_request = {"type": "vote", "term": 50, "last_index": 99, "last_term": 49}
    net.transmit("n2", "n3", json.dumps(vote_request))
    net.run(0.02)
    net.kill("n3")
    net.restart("n3")
    net.run(0.01)
    net.transmit("n1", "n3", json.dumps(vote_request))
    net.transmit("n2", "n3", json.dumps(vote_request))
    net.run(0.02)
    assert sorted(vote["granted"] for vote in votes if vote["term"] == 50) == [False, True, True]


def test_a_vote_that_was_not_synced_was_never_given() -> None:
    net = network()
    votes = collect_messages(net, "voted", "n3")
    net.kill_in_sync("n3", "before sync")
    net.transmit("n2", "n3", json.dumps({"type": "vote", "term": 50, "last_index": 99, "last_term": 49}))
    assert net.run_until(lambda: net.hosts["n3"].state == "down", 0.1)
    net.restart("n3")
    assert net["n3"].term == 1 and not votes


@pytest.mark.slow
def test_five_replicas_survive_two_failures_and_stop_safely_after_three() -> None:
    net = network(5)
    clients = Clients(net, 4)
    for _ in range(2):
        net.kill(*net.leaders())
        assert_progress(net, clients)
    net.kill(*net.leaders())
    net.run(2.0)
    before = clients.count("ok")
    net.run(2.0)
    assert clients.count("ok") == before, "two of five are not a majority"
    net.restart("n1")
    assert_progress(net, clients)
    assert not net.invariants.violations


# ---- the log


def test_uncommitted_entries_are_overwritten_and_the_old_leader_reports_it() -> None:
    net = network(3)
    isolate(net, "n1")
    lost = net.ask("n1", "c", 1, "write", "x", "old")
    assert net.run_until(lambda: net.leaders() == ["n2"] or net.leaders() == ["n3"], 5.0)
    leader = new_leader(net)
    assert lost.outcome is None, "the outcome cannot be known yet"
    assert net.call(leader, "d", 1, "write", "x", "new").type == "ok"
    net.heal()
    outcome = wait_for_reply(net, lost)
    assert (outcome.type, outcome.leader) == ("fail", leader), (
        "another entry took its index, so the failure is now certain"
    )
    wait_until_equal(net)
    assert value_at(net, "n1") == "new"


def test_a_deposed_leader_replies_ok_if_the_next_leader_committed_its_entry() -> None:
    net = network(3)
    net.cut("n2", "n1")
    net.cut("n3", "n1")
    proposed = net.ask("n1", "c", 1, "write", "x", "finished by another")
    assert net.run_until(lambda: "n1" not in net.leaders(), 5.0)
    new_leader(net)
    assert proposed.outcome is None
    net.heal()
    assert wait_for_reply(net, proposed).type == "ok"


@pytest.mark.slow
def test_a_client_eventually_learns_that_the_outcome_is_unknown() -> None:
    net = network(5, answer_seconds=3.0)
    isolate(net, "n1", "n2")
    proposed = net.ask("n1", "c", 1, "write", "x", "stuck")
    read = net.ask("n1", "d", 1, "read", "x")
    assert net.run_until(lambda: net["n1"].role != "leader", 2.0)
    assert wait_for_reply(net, read).type == "fail", "a read leaves no trace"
    assert wait_for_reply(net, proposed).type == "info"


@pytest.mark.parametrize("bugs", [[], ["cuts-what-matches"]])
def test_a_late_message_does_not_truncate_later_entries(bugs: list[str]) -> None:
    net = FakeNetwork(
        with_bugs("raft", bugs), 3, 1, {"heartbeat_seconds": 50.0, "election_seconds": 100.0, "window": 9}
    )
    net.run(0.01)
    start_election(net, "n1")
    wait_for_leader(net, "n1")
    seen = collect_messages(net, "append", "n1")
    for number in range(5):
        net.ask("n1", f"c{number}", 1, "write", "x", number)
        net.run(0.0001)
    net.run(0.1)
    assert net["n3"].log.last_index == 6
    late = next(message for message in seen if message["entries"] and message["prev"] >= net["n3"].applied)
    net.transmit("n1", "n3", json.dumps(late))
    net.run(0.1)
    assert (net["n3"].log.last_index == 6) == (not bugs)


@pytest.mark.slow
def test_diverged_logs_find_their_common_prefix() -> None:
    net = network(5, heartbeat_seconds=1.0, election_seconds=100.0, batch=3)
    for leader, friend, following in (("n1", "n2", "n3"), ("n3", "n4", "n5"), ("n5", "n1", "n2")):
        isolate(net, leader, friend)
        for number in range(8):
            net.ask(leader, f"{leader}.{number}", 1, "write", "x", number)
        net.run(0.2)
        net.heal()
        net.kill(leader)
        for _ in range(3):  # a replica that missed a term must learn of it first
            if not net.leaders():
                start_election(net, following if leader != "n5" else "n4")
                net.run(0.1)
        net.restart(leader)
    net.run(3.0)
    wait_until_equal(net)


def test_a_lagging_replica_is_sent_entries_or_a_snapshot_if_it_is_far_behind() -> None:
    for lag, by_snapshot in ((15, False), (60, True)):
        net = network(3, snapshot_every=20)
        net.kill("n3")
        for sequence in range(1, lag + 1):
            net.call("n1", "c", sequence, "cas", "x", [sequence - 1 or None, sequence])
        net.restart("n3")
        net.run(0.5)
        wait_until_equal(net)
        assert (net.sent["snapshot"] > 0) == by_snapshot and value_at(net, "n3") == lag
        net.kill("n1", "n2")
        net.restart("n2")
        leader = new_leader(net)
        assert net.call(leader, "c", lag, "cas", "x", [lag - 1, lag]).result is True, "a retry is not executed again"


@pytest.mark.slow
def test_the_journal_and_the_log_are_bounded_and_no_data_is_lost() -> None:
    net = network(3, snapshot_every=10)
    for sequence in range(1, 201):
        net.call("n1", "c", sequence, "write", f"k{sequence % 7}", sequence)
    wait_until_equal(net)
    assert all(len(host.disk.durable) <= 30 for host in net.hosts.values())
    assert all(net[name].log.last_index - net[name].log.last_removed <= 20 for name in net.replicas)
    digest = net["n1"].status()["digest"]
    net.kill(*net.replicas)
    net.restart(*net.replicas)
    leader = new_leader(net)
    assert net.call(leader, "c", 200, "write", "k4", 200).type == "ok"
    wait_until_equal(net)
    assert net["n2"].status()["digest"] == digest


def test_a_log_discards_its_prefix_and_remembers_its_terms() -> None:
    log = RaftLog()
    log.replace_from(1, [[1, "a"], [1, "b"], [2, "c"], [4, "d"]])
    assert [log.term(index) for index in range(6)] == [0, 1, 1, 2, 4, None]
    assert log.first_of_its_term(2) == 1
    log.replace_from(4, [[3, "e"], [3, "f"]])
    assert (log.last_index, log.last_term, log[4]) == (5, 3, [3, "e"])
    log.remove_up_to(3)
    assert [log.term(index) for index in range(2, 6)] == [None, 2, 3, 3] and log.entries(4, 9) == [[3, "e"], [3, "f"]]
    assert log.first_of_its_term(5) == 4
    with pytest.raises(KeyError):
        log[3]
    log.reset(9, 5)
    assert (log.last_removed, log.last_index, log.last_term) == (9, 9, 5)


# ---- clients


@pytest.mark.slow
def test_a_request_that_is_sent_again_elsewhere_is_executed_once() -> None:
    net = network()
    copies = [net.ask("n1", "c", 1, "cas", "x", [None, 1]) for _ in range(3)]
    assert [wait_for_reply(net, copy).result for copy in copies] == [True] * 3
    wait_until_equal(net)
    assert net.call("n3", "c", 1, "cas", "x", [None, 1]).result is True, (
        "a follower that has applied the request also knows its result"
    )
    net.kill("n1")
    leader = new_leader(net)
    assert net.call(leader, "c", 1, "cas", "x", [None, 1]).result is True
    assert net[leader].log.last_index == 3, "two no-ops and one request"


def test_a_request_older_than_the_last_request_of_its_client_is_unknown_and_not_executed() -> None:
    net = network()
    net.call("n1", "c", 1, "write", "x", 1)
    net.call("n1", "c", 2, "write", "x", 2)
    assert net.call("n1", "c", 1, "write", "x", 1).type == "info"
    assert value_at(net, "n1") == 2


# ---- three rules, with and without them


def deposed_reader(protocol: type[Protocol]) -> Any:
    """Return the result of a read on a leader that was deposed without knowing it."""
    net = FakeNetwork(protocol, 3, 1, {"election_seconds": 100.0})
    net.run(0.01)
    start_election(net, "n1")
    wait_for_leader(net, "n1")
    net.call("n1", "c", 1, "write", "x", "old")
    isolate(net, "n1")
    start_election(net, "n2")
    assert net.run_until(lambda: net["n2"].leading and serves(net, "n2"), 2.0)
    net.call("n2", "d", 1, "write", "x", "new")
    read = net.ask("n1", "c", 2, "read", "x")
    net.run(1.0)
    return read.outcome and read.outcome.result


@pytest.mark.slow
def test_a_deposed_leader_serves_no_read() -> None:
    assert deposed_reader(Raft) is None
    assert deposed_reader(with_bugs("raft", ["stale-reads"])) == "old"


def figure_eight(protocol: type[Protocol]) -> FakeNetwork:
    """Figure 8 of the Raft paper: an entry of an old term is on a majority of disks, and is still overwritten."""
    options = {"election_seconds": 1000.0, "heartbeat_seconds": 900.0, "retry_seconds": 500.0, "batch": 1}
    net = FakeNetwork(protocol, 5, 1, options)
    net.run(0.01)
    start_election(net, "n1")
    wait_for_leader(net, "n1")
    net.partition({"n1", "n2"}, {"n3", "n4", "n5"})
    net.ask("n1", "c", 1, "write", "x", "counted")
    net.run(0.1)  # on the disks of n1 and n2
    counted = net["n1"].log.last_index
    net.kill("n1")
    start_election(net, "n5")
    assert net.run_until(lambda: bool(net["n5"].leading), 1.0)
    isolate(net, "n5")
    net.ask("n5", "d", 1, "write", "x", "rival")
    net.run(0.1)  # on the disk of n5 alone
    net.kill("n5")
    net.heal()
    net.restart("n1")
    net.run(0.05)

    def stop_after_the_old_entry(source: str, target: str, message: Message) -> None:
        if message["type"] == "appended" and message["match"] == counted:
            net.cut(target, source)

    net.message_observers.append(stop_after_the_old_entry)
    net.cut("n1", "n2")
    start_election(net, "n1")  # learns of the term that it missed
    net.run(0.1)
    start_election(net, "n1")
    assert net.run_until(lambda: bool(net["n1"].leading), 1.0)
    net.ask("n1", "e", 1, "write", "y", 0)
    net.run(0.2)
    assert net["n1"].term == 3 and net["n3"].log.last_index == net["n4"].log.last_index == counted
    net.kill("n1")
    net.message_observers.remove(stop_after_the_old_entry)
    net.heal()
    net.restart("n5")
    net.run(0.05)
    for _ in range(2):
        start_election(net, "n5")
        net.run(0.2)
    assert net.leaders() == ["n5"]
    net.ask("n5", "d", 2, "write", "y", 1)
    net.run(0.2)
    return net


@pytest.mark.slow
def test_an_entry_of_an_earlier_term_is_not_committed_by_counting() -> None:
    net = figure_eight(Raft)
    assert value_at(net, "n3") == "rival" and not net.invariants.violations, (
        "the entry was overwritten, and was never reported as committed"
    )
    wrong = figure_eight(with_bugs("raft", ["commits-by-counting"]))
    assert wrong.invariants.violations[0].invariant == snapshot("an index holds one entry, which a majority has")


def second_vote(protocol: type[Protocol]) -> FakeNetwork:
    """Run two candidates in one term. A replica votes for the first, is restarted, and gets a vote request from the
    second.
    """
    net = FakeNetwork(protocol, 3, 1, {"election_seconds": 1000.0, "heartbeat_seconds": 0.1})
    net.run(0.01)
    net.cut("n1", "n2")
    net.cut("n2", "n1")
    net.cut("n3", "n2")
    start_election(net, "n2")
    net.run(0.01)
    start_election(net, "n1")
    assert net.run_until(lambda: bool(net["n1"].leading), 1.0)
    net.cut("n1", "n3")
    net.kill("n3")
    net.restart("n3")
    net.run(0.02)
    net.heal_link("n3", "n2")
    net.run_handler("n2", lambda: net["n2"]._start_election())
    net.run(0.1)
    return net


def test_a_vote_is_granted_once_per_term_and_not_once_per_incarnation() -> None:
    assert second_vote(Raft).leaders() == ["n1"]
    net = second_vote(with_bugs("raft", ["votes-twice"]))
    assert net.leaders() == ["n1", "n2"] and net["n1"].term == net["n2"].term
    assert snapshot("sent a vote that was not on its disk") in wording(net.invariants.violations[0].sentence)


# ---- randomized runs


class ConstantElections(RandomFaults):
    """Causes near-constant elections. Voters are restarted, and leaders die after they have reached one other replica."""

    def step(self) -> None:
        steps = [self.contest, self.contest, self.contest, self.usurp, self.usurp]
        steps += [
            self.isolate_with_one,
            self.isolate_with_one,
            self.restart,
            self.restart,
            self.heal,
            self.disturb_messages,
        ]
        self.random.choice(steps)()

    def contest(self) -> None:
        self.net.packet_faults = PacketFaults(0.001, 0.05)
        self.net.kill(*self.net.leaders())
        for name in self.net.replicas:
            if self.random.random() < 0.7:
                self.net.after(self.random.uniform(0.0, 0.3), self._blink(name))

    def _blink(self, name: str) -> Callable[[], None]:
        def restart_quickly() -> None:
            self.net.kill(name)
            self.net.restart(name)

        return restart_quickly

    def usurp(self) -> None:
        self.isolate_with_one()
        self.net.run(self.random.choice([0.02, 0.05]))
        self.net.kill(*self.net.leaders())
        self.net.heal()
        self.net.restart(self.random.choice(self.net.replicas))


@pytest.mark.slow
@pytest.mark.parametrize("seed", first_is_fast(range(8)))
def test_linearizable_and_recovers_under_random_faults(seed: int) -> None:
    if seed < 6:
        stress(Raft, seed, 3 + 2 * (seed % 2), FAST, RaftInvariants)
    else:
        stress(Raft, seed, 3 + 2 * (seed % 2), CONSTANT_ELECTIONS, RaftInvariants, random_faults=ConstantElections)


@pytest.mark.long
@pytest.mark.parametrize("block", range(4))
def test_linearizable_under_many_random_faults(block: int) -> None:
    for seed in range(10_000 + 20 * block, 10_020 + 20 * block):
        print(f"seed {seed}")
        stress(Raft, seed, 3 + seed % 3, FAST, RaftInvariants)
        stress(Raft, seed, 3 + seed % 3, CONSTANT_ELECTIONS, RaftInvariants, random_faults=ConstantElections)


def caught(bug: str, limit: int, options: dict[str, Any], random_faults: type[RandomFaults]) -> int | None:
    protocol = with_bugs("raft", [bug])
    runs = runs_until_found(
        lambda seed: stress(protocol, seed, 3 + 2 * (seed % 2), options, random_faults=random_faults),
        limit,
    )
    print(f"{bug}: caught after {runs} runs")
    return runs


FOUND_BY_FAULTS = {
    "no-log-matching": 10,
    "short-log-wins": 10,
    "stale-reads": 20,
    "majority-off-by-one": 5,
    "snapshot-without-clients": 10,
}
RARE = {"reads-before-its-first-commit": 60, "cuts-what-matches": 150}
RARE_BUT_IN_ELECTIONS = {"commits-by-counting": 100, "retries-applied-twice": 60}
"""Random faults also find these bugs, but slowly. The tests above cover each of them."""
PLAYED = ["votes-twice"]
"""Random faults need a thousand runs or more to find this bug."""


@pytest.mark.long
@pytest.mark.parametrize(("bug", "limit"), FOUND_BY_FAULTS.items())
def test_random_faults_find_this_bug(bug: str, limit: int) -> None:
    assert caught(bug, limit, FAST, RandomFaults) is not None, f"{bug} went unnoticed in {limit} runs"


@pytest.mark.long
@pytest.mark.parametrize(("bug", "limit"), RARE.items())
def test_many_random_faults_find_this_bug(bug: str, limit: int) -> None:
    assert caught(bug, limit, FAST, RandomFaults) is not None, f"{bug} went unnoticed in {limit} runs"


@pytest.mark.slow
@pytest.mark.parametrize(("bug", "limit"), RARE_BUT_IN_ELECTIONS.items())
def test_random_faults_find_this_bug_in_elections(bug: str, limit: int) -> None:
    assert caught(bug, limit, CONSTANT_ELECTIONS, ConstantElections) is not None, (
        f"{bug} went unnoticed in {limit} runs"
    )


def test_every_bug_is_covered_by_a_test() -> None:
    own = [name for name, place in bugs_of("raft").paths.items() if place.startswith("rashomon.node.bugs.raft:")]
    assert sorted(own) == sorted([*FOUND_BY_FAULTS, *RARE, *RARE_BUT_IN_ELECTIONS, *PLAYED])


def test_runs_until_found_counts_only_protocol_violations() -> None:
    def run(seed: int) -> None:
        if seed == 2:
            raise ProtocolViolation("found")

    assert runs_until_found(run, 2) is None and runs_until_found(run, 3) == 3
