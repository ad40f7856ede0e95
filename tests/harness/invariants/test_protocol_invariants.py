"""The invariants of each protocol's proof. Each test makes a small bug violate an invariant, and checks the message."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.harness.invariants.monitor import InvariantMonitor
from rashomon.harness.invariants.observations import InvariantChecker
from rashomon.harness.invariants.replicated_log import CORRECT_REPLIES
from rashomon.harness.spec.run import RunSpec
from rashomon.node.machines.kv import KeyValue
from rashomon.node.machines.write_once import WriteOnce
from rashomon.node.protocol import Message, Outcome, Request, Status
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.protocols.causal import Causal
from rashomon.node.protocols.leased_primary import LeasedPrimary
from rashomon.node.protocols.multi_paxos import MultiPaxos
from rashomon.node.protocols.raft import Raft
from rashomon.simulation.simulator.run import simulate
from tests.support.snapshots import wording


def write(value: int, key: str = "x") -> dict[str, Any]:
    return {"f": "write", "key": key, "value": value}


class Cluster:
    """Three replicas whose records, messages and responses are supplied by the test."""

    def __init__(self, protocol: str, options: Mapping[str, Any] | None = None) -> None:
        cls = PROTOCOLS[protocol]
        machine = WriteOnce if protocol == "paxos" else KeyValue
        self.invariants = InvariantChecker(machine.is_query, machine.weakly_durable)
        names = ("n1", "n2", "n3")
        self.monitor = InvariantMonitor(cls, machine, cls.Options.model_validate(options or {}), names, self.invariants)
        for name in names:
            self.monitor.start(0, name, [])

    def append(self, replicas: str, **record: Any) -> Cluster:
        for replica in replicas.split():
            self.monitor.check_actions(0, replica, [("append", "", json.dumps(record), None)])
        return self

    def compact(self, replica: str, *records: dict[str, Any]) -> Cluster:
        self.monitor.check_actions(0, replica, [("compact", "", [json.dumps(record) for record in records], None)])
        return self

    def send(self, replica: str, peer: str, type: str, **message: Any) -> Cluster:
        self.monitor.check_actions(0, replica, [("send", peer, json.dumps({"type": type, **message}), type)])
        return self

    def send_request(self, replica: str, token: int, client: str = "c", sequence: int = 1, f: str = "read") -> Request:
        request = Request(client, sequence, {"f": f, "key": "x", "value": None}, token)
        self.monitor.request(replica, request)
        return request

    def respond(self, replica: str, request: Request, result: Any = None, position: int | None = None) -> Cluster:
        self.monitor.check_actions(0, replica, [("reply", "", request, (Outcome.ok(result), position))])
        return self

    @property
    def violated(self) -> dict[str, str]:
        assert not self.monitor.unreadable
        return {violation.invariant: violation.sentence for violation in self.invariants.violations}


# ---- Multi-Paxos


def multi_paxos(led: str = "n1", ballot: tuple[int, int] = (1, 1)) -> Cluster:
    """Return a cluster in which `led` is the leader with the given ballot."""
    return Cluster("multi-paxos").append("n1 n2 n3", type="promise", ballot=ballot)


A, B = [["c", 1, write(1)]], [["d", 1, write(2)]]


def accept(cluster: Cluster, replicas: str, slot: int, decree: Any, ballot: tuple[int, int] = (1, 1)) -> Cluster:
    return cluster.append(replicas, type="accepted", ballot=ballot, slot=slot, decree=decree, applied=0)


def test_a_log_that_a_majority_accepts_keeps_all_invariants_of_multi_paxos() -> None:
    cluster = accept(multi_paxos(), "n1", 1, A)
    cluster.send("n1", "n2", "accept", ballot=(1, 1), entries=[[1, A]], commit=0)
    accept(cluster, "n2", 1, A).send("n2", "n1", "accepted", ballot=(1, 1), slots=[1])
    cluster.respond("n1", cluster.send_request("n1", 1, f="write")).send("n1", "n2", "commit", ballot=(1, 1), commit=1)
    cluster.append("n3", type="promise", ballot=(2, 3))
    cluster.append("n2", type="promise", ballot=(2, 3))
    cluster.send("n2", "n3", "promise", ballot=(2, 3), applied=0, accepted=[[1, (1, 1), A]])
    cluster.send("n3", "n1", "accept", ballot=(2, 3), entries=[[1, A]], commit=0)
    assert not cluster.violated


def test_a_decree_is_proposed_only_if_no_other_can_be_chosen() -> None:
    cluster = accept(multi_paxos(), "n1", 1, A)
    cluster.append("n2 n3", type="promise", ballot=(2, 3))
    assert not cluster.send("n3", "n2", "accept", ballot=(2, 3), entries=[[1, B]], commit=0).violated
    cluster = accept(multi_paxos(), "n1 n2", 1, A).append("n2 n3", type="promise", ballot=(2, 3))
    cluster.send("n3", "n2", "accept", ballot=(2, 3), entries=[[1, B]], commit=0)
    assert snapshot("may already be chosen") in wording(
        cluster.violated["a decree is proposed only if no other can be chosen under a lower ballot"]
    )


def test_the_promise_of_a_replica_that_was_replaced_still_counts() -> None:
    cluster = accept(multi_paxos(), "n1", 1, A).append("n2 n3", type="promise", ballot=(2, 2))
    cluster.monitor.wiped(0, "n3", is_newcomer=True)
    cluster.monitor.start(0, "n3", [])
    assert not cluster.send("n2", "n1", "accept", ballot=(2, 2), entries=[[1, B]], commit=0).violated


def test_a_leader_needs_the_promises_of_a_majority() -> None:
    cluster = multi_paxos().append("n3", type="promise", ballot=(2, 3))
    cluster.send("n3", "n2", "accept", ballot=(2, 3), entries=[[1, B]], commit=0)
    assert snapshot("Replicas that had promised this ballot: n3.") in wording(
        cluster.violated["a decree is proposed only if no other can be chosen under a lower ballot"]
    )


def test_a_promise_never_decreases_even_after_a_snapshot() -> None:
    cluster = multi_paxos(ballot=(5, 1))
    assert cluster.append("n2", type="promise", ballot=(4, 2)).violated == {
        "a promise never goes back": snapshot("""\
n2 broke its promise by taking part in a lower ballot.
It went back from ballot 5.1 to ballot 4.2.\
""")
    }
    cluster = multi_paxos(ballot=(5, 1))
    cluster.compact("n2", {"type": "snapshot", "applied": 0, "machine": {}, "clients": {}})
    assert snapshot("compacted its journal.") in wording(cluster.violated["a promise never goes back"])


@pytest.mark.parametrize(
    "report",
    [
        ("promise", {"ballot": (2, 3), "applied": 0, "accepted": []}),
        ("promise", {"ballot": (1, 1), "applied": 0, "accepted": []}),
        ("accepted", {"ballot": (1, 1), "slots": [1, 2]}),
    ],
    ids=["a promise that isn't on disk", "an accepted decree left out", "a decree that isn't on disk"],
)
def test_an_acceptor_reports_only_state_that_is_on_its_disk(report: tuple[str, dict[str, Any]]) -> None:
    cluster = accept(multi_paxos(), "n2", 1, A).send("n2", "n3", report[0], **report[1])
    assert list(cluster.violated) == ["what an acceptor tells is what it has on disk"]


def test_an_accepted_decree_stays_when_the_journal_is_replaced() -> None:
    cluster = accept(multi_paxos(), "n2", 1, A)
    compacted = {"type": "snapshot", "applied": 0, "machine": {}, "clients": {}}
    cluster.compact("n2", compacted, {"type": "promise", "ballot": (1, 1)})
    assert list(cluster.violated) == ["what an acceptor tells is what it has on disk"]


def test_a_decided_decree_was_accepted_by_a_majority() -> None:
    cluster = accept(multi_paxos(), "n1", 1, A).send("n1", "n2", "commit", ballot=(1, 1), commit=1)
    assert snapshot("It was accepted by n1 under ballot 1.1.") in wording(
        cluster.violated["a slot holds one decree, which a majority has accepted under one ballot"]
    )


def test_a_ballot_belongs_to_one_incarnation() -> None:
    cluster = multi_paxos().send("n1", "n2", "prepare", ballot=(1, 1))
    cluster.monitor.start(0, "n1", [{"type": "promise", "ballot": (1, 1)}])
    cluster.send("n1", "n2", "prepare", ballot=(1, 1))
    assert list(cluster.violated) == ["a ballot belongs to one incarnation of one replica"]


def test_responses_match_executing_the_log_in_order() -> None:
    cluster = accept(multi_paxos(), "n1 n2", 1, A)
    cluster.respond("n1", cluster.send_request("n1", 1, f="write"), result=7)
    assert snapshot("Executed in log order, the request returns nothing.") in wording(
        cluster.violated["what is acknowledged was executed, with that result"]
    )
    cluster = accept(multi_paxos(), "n1", 1, A)
    cluster.respond("n1", cluster.send_request("n1", 1, f="write"))
    assert snapshot("c before it was committed.") in wording(
        cluster.violated["what is acknowledged was executed, with that result"]
    )


def test_a_snapshot_matches_the_log() -> None:
    def violated_by(machine: Any, clients: Any) -> dict[str, str]:
        cluster = accept(multi_paxos(), "n1 n2", 1, A)
        record = {"type": "snapshot", "applied": 1, "machine": machine, "clients": clients}
        return cluster.compact("n1", record, {"type": "promise", "ballot": (1, 1)}).violated

    assert not violated_by({"x": 1}, {"c": [1, None]})
    for state in [({}, {"c": [1, None]}), ({"x": 1}, {})]:
        assert list(violated_by(*state)) == [
            snapshot("a snapshot has the state and the clients' last requests that the log gives")
        ]


# ---- Raft


def raft(protocol: str = "raft") -> Cluster:
    """Return a cluster in which n1 is the leader of term 1, and all replicas have its no-op."""
    cluster = Cluster(protocol)
    cluster.append("n1 n2", type="term", term=1, voted="n1").append("n3", type="term", term=1, voted=None)
    cluster.append("n1", type="entries", first=1, entries=[[1, None]])
    cluster.send("n1", "n2", "append", term=1, prev=0, prev_term=0, entries=[[1, None]], commit=0, round=1)
    return cluster.append("n2 n3", type="entries", first=1, entries=[[1, None]])


def elect(cluster: Cluster, leader: str, term: int, voters: str) -> Cluster:
    cluster.append(voters, type="term", term=term, voted=leader)
    return cluster.send(leader, "n1", "append", term=term, prev=1, prev_term=1, entries=[], commit=0, round=1)


def test_a_log_replicated_on_a_majority_keeps_all_invariants_of_raft() -> None:
    cluster = raft().append("n1 n2", type="entries", first=2, entries=[[1, ["c", 1, write(1)]]])
    cluster.send("n2", "n1", "appended", term=1, match=2, round=1).respond(
        "n1", cluster.send_request("n1", 1, f="write")
    )
    cluster.respond("n1", cluster.send_request("n1", 2), result=1, position=2)
    assert not elect(cluster, "n2", 2, "n2 n3").violated


def test_a_replica_has_one_vote_in_a_term() -> None:
    name = snapshot("a replica has one vote in a term")
    assert name in wording(raft().append("n2", type="term", term=1, voted="n3").violated)
    assert name in wording(raft().send("n3", "n2", "voted", term=1, granted=True).violated)
    compacted = {"type": "snapshot", "index": 1, "index_term": 1, "machine": {}, "clients": {}}
    assert name in wording(raft().compact("n2", compacted, {"type": "term", "term": 1, "voted": None}).violated)


def test_a_leader_has_the_votes_of_a_majority_and_is_the_only_leader() -> None:
    assert "a leader has the votes of a majority" in elect(raft(), "n3", 2, "n3").violated
    assert "a term has one leader, in one incarnation" in elect(raft(), "n3", 1, "").violated


def test_a_vote_is_given_only_to_a_log_that_is_up_to_date() -> None:
    cluster = raft().append("n1 n2", type="entries", first=2, entries=[[1, ["c", 1, write(1)]]])
    cluster.append("n3 n2", type="term", term=2, voted="n3")
    cluster.send("n3", "n2", "vote", term=2, last_index=1, last_term=1)
    cluster.send("n2", "n3", "voted", term=2, granted=True)
    assert list(cluster.violated) == ["a vote is given only to a log that is at least as up to date"]


def test_a_new_leader_has_every_committed_entry() -> None:
    cluster = raft().append("n1 n2", type="entries", first=2, entries=[[1, ["c", 1, write(1)]]])
    assert "missing entry 2" in "".join(elect(cluster, "n3", 2, "n3 n2").violated.values())


def test_entries_of_an_earlier_term_are_not_committed_by_counting() -> None:
    cluster = raft().append("n1", type="entries", first=2, entries=[[1, ["c", 1, write(1)]]])
    elect(cluster, "n1", 3, "n1 n2").append("n2", type="entries", first=2, entries=[[1, ["c", 1, write(1)]]])
    cluster.send("n1", "n2", "append", term=3, prev=2, prev_term=1, entries=[], commit=2, round=1)
    assert snapshot("treated entry 2 as committed") in wording(
        cluster.violated["an index holds one entry, which a majority has"]
    )


def test_a_committed_entry_is_never_replaced() -> None:
    cluster = raft().append("n1 n2", type="entries", first=2, entries=[[1, ["c", 1, write(1)]]])
    cluster.append("n2", type="term", term=2, voted=None).append("n2", type="entries", first=2, entries=[[2, None]])
    assert snapshot("overwrote a committed entry.\nEntry 2 was") in wording(
        cluster.violated["an index holds one entry, which a majority has"]
    )


def test_entries_that_a_follower_acknowledges_match_the_log_of_the_leader() -> None:
    cluster = raft().append("n2", type="entries", first=2, entries=[[1, ["c", 1, write(1)]]])
    elect(cluster, "n3", 2, "n3 n1").append("n2", type="term", term=2, voted=None)
    cluster.append("n3", type="entries", first=2, entries=[[2, None]])
    assert snapshot("wrongly reported that its log matches the log of n3 in term 2") in wording(
        cluster.send("n2", "n3", "appended", term=2, match=2, round=1).violated[
            "entries of the same index and term follow the same entry"
        ]
    )
    assert (
        "what a replica tells of its log is on its disk"
        in raft().send("n2", "n1", "appended", term=1, match=9).violated
    )


def test_a_read_sees_all_writes_acknowledged_before_it_arrived() -> None:
    cluster = raft().append("n1 n2", type="entries", first=2, entries=[[1, ["c", 1, write(1)]]])
    early = cluster.send_request("n1", 1)
    cluster.respond("n1", cluster.send_request("n1", 2, f="write"))
    assert not cluster.respond("n1", early, position=1).violated
    late = cluster.send_request("n1", 3)
    assert list(cluster.respond("n1", late, position=1).violated) == [
        snapshot("a read sees everything that was acknowledged before it came")
    ]


def test_no_read_is_served_after_another_replica_was_elected_regardless_of_clocks() -> None:
    name = snapshot("a replica answers no read after another one was elected")
    cluster = elect(raft("leased-primary"), "n2", 2, "n2 n3")
    assert name in wording(cluster.respond("n1", cluster.send_request("n1", 1), position=1).violated)
    cluster = elect(raft("leased-primary"), "n2", 2, "n2 n3")
    cluster.monitor.clock_changed("n1", False, 1.5)  # beyond `max_drift`, a lease guarantees nothing
    assert not cluster.respond("n1", cluster.send_request("n1", 1), position=1).violated


def members(*names: str, **disks: int) -> dict[str, Any]:
    return {"members": {**dict.fromkeys(names, 0), **disks}}


def test_members_change_one_at_a_time_and_after_a_commit_in_the_current_term() -> None:
    name = "members change one at a time, each time after a commit in the leader's own term"
    cluster = raft().append("n1", type="entries", first=2, entries=[[1, members("n1", "n2")]])
    assert not cluster.violated
    cluster.append("n1", type="entries", first=3, entries=[[1, members("n1")]])
    assert snapshot("was committed.\nThe previous change is entry 2,") in wording(cluster.violated[name])
    cluster = raft().append("n1", type="entries", first=2, entries=[[1, members("n1")]])
    assert snapshot("members from n1 n2 n3 to n1.") in wording(cluster.violated[name])
    cluster = elect(raft(), "n2", 2, "n2 n3").append("n2", type="entries", first=2, entries=[[2, members("n1", "n2")]])
    assert snapshot("before it had committed an entry of its term") in wording(cluster.violated[name])


def test_a_majority_is_counted_among_the_members_in_the_log() -> None:
    """After n3 is removed, both n1 and n2 are needed to commit an entry or to elect a leader."""
    cluster = raft().append("n1 n2", type="entries", first=2, entries=[[1, members("n1", "n2")]])
    cluster.append("n1 n3", type="entries", first=3, entries=[[1, None]])
    assert snapshot("treated entry 3 as committed") in wording(
        cluster.send("n1", "n2", "append", term=1, prev=3, prev_term=1, entries=[], commit=3, round=1).violated[
            "an index holds one entry, which a majority has"
        ]
    )
    cluster = raft().append("n1 n2", type="entries", first=2, entries=[[1, members("n1", "n2")]])
    assert snapshot("vote for it on disk: n2.") in wording(
        elect(cluster, "n2", 2, "n2 n3").violated["a leader has the votes of a majority"]
    )


def test_a_replica_that_lost_its_disk_is_a_new_replica() -> None:
    cluster = raft()
    cluster.monitor.wiped(0, "n3", True)
    cluster.monitor.start(0, "n3", [])
    cluster.append("n3", type="disk", number=7)
    assert snapshot("vote for it on disk: n2.") in wording(
        elect(cluster, "n2", 2, "n2 n3").violated["a leader has the votes of a majority"]
    )


def test_a_new_member_has_caught_up_and_snapshots_list_the_members() -> None:
    cluster = raft().append("n1 n2", type="entries", first=2, entries=[[1, members("n1", "n2")]])
    cluster.monitor.wiped(0, "n3", True)
    cluster.append("n3", type="disk", number=7)
    cluster.append("n1", type="entries", first=3, entries=[[1, members("n1", "n2", n3=7)]])
    assert snapshot("but the log of n3 ended at entry 0.") in wording(
        cluster.violated["a replica becomes a member when it has caught up"]
    )
    cluster = raft().append("n1 n2", type="entries", first=2, entries=[[1, members("n1", "n2")]])
    compacted = {"type": "snapshot", "index": 2, "index_term": 1, "machine": {}, "clients": {}}
    assert snapshot("lists nobody, but the log lists n1 n2.") in wording(
        cluster.compact("n1", compacted).violated[
            "a snapshot has the state and the clients' last requests that the log gives"
        ]
    )


def test_a_replica_that_has_left_becomes_a_candidate_only_if_it_could_win() -> None:
    cluster = raft().append("n1 n2", type="entries", first=2, entries=[[1, members("n1", "n2")]])
    cluster.append("n3", type="term", term=2, voted="n3")
    vote = {"term": 2, "last_index": 1, "last_term": 1}
    assert snapshot("n3 is not a member, but started an election without pre-votes from a majority.") in (
        wording(cluster.send("n3", "n2", "vote", **vote).violated["a replica that has left disturbs no leader"])
    )


def test_a_lost_entry_of_raft_does_not_end_the_run() -> None:
    cluster = Cluster("raft").append("n1 n2", type="term", term=2, voted="n1")
    cluster.append("n1", type="entries", first=1, entries=[[2, None]])
    cluster.compact("n1", {"type": "term", "term": 2, "voted": "n1"})
    cluster.append("n2", type="entries", first=1, entries=[[1, None], [2, None]])


def test_only_one_replica_holds_the_lease_regardless_of_clocks() -> None:
    """With the default options a lease lasts 1 s, and a replica that granted it is bound for 1.222 s."""

    def responded_at_5(replica: str) -> tuple[Cluster, dict[str, float]]:
        """n2 responded to the primary n1 when both clocks showed 5. The clock of `replica` now shows a later time."""
        cluster = raft("leased-primary")
        clocks = dict.fromkeys(("n1", "n2", "n3"), 5.0)
        cluster.monitor.clocks.read = clocks.__getitem__
        alive = {"type": "alive", "term": 1, "round": 1}
        cluster.monitor.check_actions(0, "n2", [("send", "n1", json.dumps(alive), "alive")], 5.0)
        cluster.monitor.receive("n1", "n2", alive, 5.0)
        return cluster, clocks

    for seconds, is_kept in ((0.99, True), (1.01, False)):
        cluster, clocks = responded_at_5("n1")
        clocks["n1"] += seconds
        read = cluster.send_request("n1", 1)
        cluster.monitor.check_actions(0, "n1", [("reply", "", read, (Outcome.ok(None), 1))], clocks["n1"])
        assert ("a read is answered only by a leader that a majority has just answered" in cluster.violated) != is_kept
    prevoted = {"type": "prevoted", "stands": 2, "term": 1, "granted": True}
    prevote = {"type": "prevote", "stands": 2, "term": 1, "last_index": 1, "last_term": 1}
    for message in (prevoted, prevote):
        for seconds, is_kept in ((1.21, False), (1.23, True)):
            cluster, clocks = responded_at_5("n2")
            cluster.monitor.check_actions(
                0, "n2", [("send", "n3", json.dumps(message), message["type"])], 5.0 + seconds
            )
            assert bool(cluster.violated) != is_kept


# ---- the other protocols


def test_invariants_of_paxos() -> None:
    first_value, second_value = ["c", 1, write(1)], ["d", 1, write(2)]
    cluster = Cluster("paxos").append("n1 n2", type="promise", key="x", n=(1, 1))
    cluster.append("n1 n2", type="accepted", key="x", n=(1, 1), v=first_value)
    cluster.append("n2 n3", type="promise", key="x", n=(2, 3))
    assert not cluster.send("n3", "n2", "accept", key="x", n=(2, 3), v=first_value).violated
    cluster.send("n3", "n2", "accept", key="x", n=(2, 3), v=second_value)
    cluster.send("n3", "n2", "decide", key="x", v=second_value)
    cluster.send("n2", "n3", "prepare-ok", key="x", n=(2, 3), n_a=(0, 0), v_a=None)
    cluster.append("n2", type="promise", key="x", n=(1, 2))
    assert list(cluster.violated) == [
        snapshot("a value is proposed only if no other can be chosen under a lower number"),
        snapshot("a key has one value, which a majority has accepted under one number"),
        snapshot("what an acceptor tells is what it has on disk"),
        snapshot("the number promised for a key never goes back"),
    ]


def test_a_paxos_promise_written_by_a_torn_sync_counts_as_durable() -> None:
    """The turn that wrote the promise was never observed, because the replica was killed before the turn ended."""
    cluster = Cluster("paxos")
    cluster.monitor.start(1, "n3", [{"type": "promise", "key": "x", "n": (5, 1)}])
    assert not cluster.send("n3", "n1", "prepare-ok", key="x", n=(5, 1), n_a=(0, 0), v_a=None).violated


def test_invariants_of_quorum() -> None:
    def stored(replicas: str) -> Cluster:
        cluster = Cluster("quorum").append("n1", type="numbered", client="c", write=[1, "x", (1, 1), ["x", 1], None])
        return cluster.append(replicas, type="copy", key="x", copy=[(1, 1), ["x", 1]])

    cluster = stored("n2")
    cluster.respond("n1", cluster.send_request("n1", 1, f="write")).respond(
        "n3", cluster.send_request("n3", 2), result=1
    )
    assert not cluster.violated
    cluster.respond("n3", cluster.send_request("n3", 3), result=None)
    assert list(cluster.violated) == [snapshot("an operation meets everything that was finished before it came")]
    cluster = stored("")
    cluster.respond("n3", cluster.send_request("n3", 2), result=1)
    assert list(cluster.violated) == [snapshot("what is answered is on the disks of a write quorum")]
    other = {"type": "copy", "key": "x", "copy": [(0, 3), ["x", 0]]}
    assert snapshot("a copy never becomes older") in wording(stored("n2").compact("n2", other).violated)


def test_invariants_of_two_phase_commit() -> None:
    def prepared(replicas: str) -> Cluster:
        return Cluster("two-phase-commit").append(replicas, type="prepared", number=1, request=["c", 1, write(1)])

    cluster = prepared("n1 n2 n3").append("n1", type="decision", number=1, commit=True, refused={})
    assert not cluster.respond("n1", cluster.send_request("n1", 1, f="write")).violated
    cluster.append("n2", type="prepared", number=2, request=["c", 2, write(1)])
    cluster.append("n3", type="decision", number=1, commit=False, refused={})
    assert list(cluster.violated) == [
        snapshot("a replica that has voted goes on only with the decision"),
        snapshot("a transaction is committed by all or by none"),
    ]
    cluster = prepared("n1 n2").append("n1", type="decision", number=1, commit=True, refused={})
    assert list(cluster.violated) == [snapshot("what is committed is on the disk of every replica")]
    cluster = prepared("n1 n2 n3").append("n1 n2 n3", type="decision", number=1, commit=True, refused={})
    cluster.append("n1 n2 n3", type="prepared", number=2, request=["c", 1, write(1)])
    assert not cluster.violated
    cluster.append("n1", type="decision", number=2, commit=True, refused={})
    assert list(cluster.violated) == [snapshot("a request is executed once")]


def test_a_primary_acknowledges_only_writes_that_every_member_has_on_disk() -> None:
    def primary(replicas: str) -> Cluster:
        cluster = Cluster("primary-backup").append("n1 n2", type="view", view=[1, "n1", 1, ["n1", "n2"]])
        cluster.append(replicas, type="entry", entry=["c", 1, None, ["x", 1]])
        return cluster.respond("n1", cluster.send_request("n1", 1, f="write"))

    assert not primary("n1 n2").violated
    assert list(primary("n1").violated) == [snapshot("what is acknowledged is on the disk of every member")]


def test_the_snapshot_of_a_backup_has_all_clients() -> None:
    def compacted(clients: Any) -> dict[str, str]:
        cluster = Cluster("primary-backup").append("n2", type="entry", entry=["c", 1, None, ["x", 1]])
        state = {
            "type": "state",
            "view": [0, "", 0, ["n1", "n2"]],
            "applied": 1,
            "machine": {"x": 1},
            "clients": clients,
        }
        return cluster.compact("n2", state).violated

    assert not compacted({"c": [1, None]})
    assert snapshot("the new journal lacks.") in wording("".join(compacted({}).values()))


def test_a_primary_returns_only_values_that_every_member_has_on_disk() -> None:
    cluster = Cluster("primary-backup").append("n1 n2", type="view", view=[1, "n1", 1, ["n1", "n2"]])
    early = cluster.send_request("n1", 1)
    cluster.append("n1", type="entry", entry=["c", 1, None, ["x", 1]])
    assert not cluster.respond("n1", early).violated
    late = cluster.send_request("n1", 2)
    assert snapshot("which n2 did not have") in wording(
        "".join(cluster.respond("n1", late, result=1).violated.values())
    )


def test_a_new_primary_already_had_the_values_that_the_old_primary_returns() -> None:
    cluster = Cluster("primary-backup").append("n1 n2", type="view", view=[1, "n1", 1, ["n1", "n2"]])
    cluster.append("n1 n2", type="entry", entry=["c", 1, None, ["x", 1]])
    read_request = cluster.send_request("n1", 1)
    cluster.append("n2", type="view", view=[2, "n2", 2, ["n1", "n2"]])
    assert not cluster.respond("n1", read_request, result=1).violated


def test_invariants_of_causal_broadcast() -> None:
    def update(
        cluster: Cluster, replica: str, writer: str, number: int, version: int, client: Any, **causes: int
    ) -> None:
        vector = {"n1": 0, "n2": 0, "n3": 0, **causes}
        value = [writer, number, vector, "x", [version, int(writer[1])], ["x", version]]
        cluster.append(replica, type="update", update=value, request=client)

    cluster = Cluster("causal")
    update(cluster, "n1", "n1", 1, 1, ["c", 1])
    update(cluster, "n2", "n1", 1, 1, None)
    update(cluster, "n2", "n2", 1, 2, ["d", 1], n1=1)
    assert not cluster.respond("n2", cluster.send_request("n2", 1), result=2).violated
    update(cluster, "n3", "n2", 1, 2, None, n1=1)
    update(cluster, "n2", "n2", 2, 3, ["d", 2], n2=1)
    update(cluster, "n2", "n2", 3, 1, ["d", 3], n1=1, n2=2)
    cluster.respond("n2", cluster.send_request("n2", 2), result=1)
    cluster.compact("n2", {"type": "state", "vector": {"n1": 1, "n2": 1, "n3": 0}, "counter": 3, "copies": {}})
    assert list(cluster.violated) == [
        snapshot("an update is installed after all that it depends on"),
        snapshot("an update depends on all that its writer had"),
        snapshot("a write has a higher version than all that its replica has"),
        snapshot("a read returns the highest version that its replica has"),
        snapshot("what a replica has of another's updates never becomes less"),
    ]


# ---- read-only replicas


def origin(*requests: tuple[str, int, Any] | None) -> Cluster:
    """Return a cluster whose origin has executed a write for each request, each with a different effect."""
    cluster = Cluster("read-only-replicas")
    for value, request in enumerate(requests):
        cluster.append("n1", type="effect", effect=["x", value], request=request)
    return cluster


def test_copies_install_the_updates_of_the_origin_with_the_same_sequence_numbers() -> None:
    cluster = origin(("c", 1, None), ("c", 2, None)).append("n2", type="effect", effect=["x", 0], request=None)
    cluster.respond("n2", cluster.send_request("n2", 1, f="write")).respond(
        "n3", cluster.send_request("n3", 2), result=7
    )
    assert not cluster.violated
    cluster.append("n3", type="effect", effect=["x", 1], request=None)
    assert cluster.violated == {
        "an update's number names one update": snapshot("""\
n1 and n3 had different values for update 1.
n1 had x: 0.
n3 had x: 1.\
""")
    }


def test_the_origin_executes_a_request_once_before_it_is_acknowledged() -> None:
    assert list(origin(("c", 1, None), ("c", 1, None)).violated) == [snapshot("a request is executed once")]
    cluster = origin(("c", 1, None))
    assert (
        "nothing"
        in cluster.respond("n1", cluster.send_request("n1", 1, f="cas"), result=True).violated[CORRECT_REPLIES]
    )
    cluster = origin()
    assert "never executed" in cluster.respond("n1", cluster.send_request("n1", 1, f="write")).violated[CORRECT_REPLIES]


def test_a_new_journal_of_a_copy_has_all_its_updates() -> None:
    state = {"type": "state", "machine": {}, "clients": {}}
    assert not origin(None, None).compact("n1", {**state, "number": 2}).violated
    assert list(origin(None, None).compact("n1", {**state, "number": 1}).violated) == [
        snapshot("a copy never goes back")
    ]


# ---- every protocol


def test_a_request_that_was_rejected_is_never_executed() -> None:
    def violations_after(*outcomes: Outcome) -> dict[str, str]:
        cluster = accept(multi_paxos(), "n1 n2", 1, A)
        for outcome in outcomes:
            cluster.monitor.sent("c", 1)
            cluster.monitor.ended("n3", "c", 1, outcome)
        cluster.monitor.end_run(0)
        return cluster.violated

    assert not violations_after(Outcome.info("unknown"), Outcome.fail("not the leader"))
    assert snapshot("n3 rejected request 1 of c with this error: not the leader.") in wording(
        "".join(violations_after(Outcome.fail("not the leader")).values())
    )


def test_the_result_of_a_request_never_changes() -> None:
    cluster = Cluster("naive-two-phase")
    cluster.respond("n1", cluster.send_request("n1", 1, f="cas"), result=True)
    cluster.respond("n1", cluster.send_request("n1", 2), result=1).respond(
        "n2", cluster.send_request("n2", 3), result=2
    )
    assert not cluster.violated, "a repeated read may see more"
    cluster = Cluster("naive-two-phase")
    cluster.respond("n1", cluster.send_request("n1", 1, f="cas"), result=True)
    cluster.respond("n2", cluster.send_request("n2", 2, f="cas"), result=False)
    assert cluster.violated == {
        "a request has one result for ever": snapshot("""\
Request 1 of c got a different result when it was retried.
n1 first returned true.
n2 later returned false.\
""")
    }


class ForgetsAKey(Causal):
    """Leaves the first key out of every snapshot."""

    def _state(self) -> dict[str, Any]:
        state = super()._state()
        return {**state, "copies": dict(list(state["copies"].items())[1:])}


def violated_in_simulation(
    system: str, replicas: int, options: dict[str, Any], cas: int, delay_ms: float = 0.2
) -> list[str]:
    """Return the invariants that are violated in one simulated second without faults."""
    spec = RunSpec.model_validate(
        {
            "campaign": "test",
            "case": "test",
            "seed": 1,
            "cluster": "simulated",
            "replicas": replicas,
            "system": {"name": system, "options": options},
            "machine": "kv",
            "workload": {"name": "register", "options": {"cas": cas}},
            "nemesis": {"name": "none", "streams": []},
            "duration_seconds": 1,
            "simulation": {"liveness_seconds": 5, "delay_ms": delay_ms},
        }
    )
    return [violation.invariant for violation in simulate(spec).invariant_violations]


class LeaseStartsAtResponse(LeasedPrimary):
    """A primary whose lease starts when a majority has responded, instead of when it sent the requests."""

    def _on_response(self, sender: str, message: Message) -> None:
        before = self._confirmed_round()
        super()._on_response(sender, message)
        if self.leading and self._confirmed_round() > before:
            self._drop_old_rounds()
            self.rounds[0] = self.rounds[0]._replace(at=self.io.now())


class ReadsLocally(Raft):
    """A leader that serves reads without contacting any other replica."""

    def _read(self, request: Request) -> None:
        self.io.reply(request, Outcome.ok(self.machine.execute(request.operation).result))


@pytest.mark.long
@pytest.mark.parametrize("name", ["leased-primary", f"{__name__}:LeaseStartsAtResponse", f"{__name__}:ReadsLocally"])
def test_a_lease_that_is_too_long_is_detected_without_any_fault(name: str) -> None:
    expected = (
        []
        if name == "leased-primary"
        else [snapshot("a read is answered only by a leader that a majority has just answered")]
    )
    assert violated_in_simulation(name, 3, {}, cas=1, delay_ms=20) == expected


@pytest.mark.long
@pytest.mark.parametrize("name", ["causal", f"{__name__}:ForgetsAKey"])
def test_a_compacted_journal_restores_the_state_of_the_replica(name: str) -> None:
    violated = violated_in_simulation(name, replicas=2, options={"compact_every": 5}, cas=0)
    assert ("after a restart the state is what it was" in violated) == (name != "causal")


class IgnoresCatchUpRequests(MultiPaxos):
    """A replica that ignores requests from other replicas for the entries that they missed."""

    def _on_fetch(self, sender: str, message: Message) -> None:
        pass


@pytest.mark.long
def test_a_replica_that_is_reachable_catches_up() -> None:
    """At the end of every run, some replicas are killed while the others continue."""
    assert not violated_in_simulation("multi-paxos", replicas=3, options={}, cas=1)
    violated = violated_in_simulation(f"{__name__}:IgnoresCatchUpRequests", replicas=3, options={}, cas=1)
    assert violated == [snapshot("a replica that is reachable catches up")]


def test_a_restart_restores_the_previous_state() -> None:
    def restarted(log_index: int, digest: str) -> Cluster:
        def status(last: int, digest: str) -> Status:
            return {"role": "", "leader": None, "term": None, "log_index": last, "commit_index": 5, "digest": digest}

        cluster = Cluster("causal")
        cluster.monitor.stopped("n1", status(5, "aaa"))
        cluster.monitor.recovered(0, "n1", status(log_index, digest))
        return cluster

    assert not restarted(5, "aaa").violated
    assert not restarted(6, "bbb").violated, "it has not applied its whole log yet"
    assert list(restarted(5, "bbb").violated) == [snapshot("after a restart the state is what it was")]
