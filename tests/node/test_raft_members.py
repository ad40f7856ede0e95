"""Raft membership changes: replicas join, leave and are replaced."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from functools import partial
from typing import Any, Literal

import pytest
from inline_snapshot import snapshot

from rashomon.node.bugs import bugs_of, with_bugs
from rashomon.node.protocol import Message, Outcome, Protocol
from rashomon.node.protocols.leased_primary import LeasedPrimary
from rashomon.node.protocols.raft import Raft
from tests.node.test_raft import FAST
from tests.support.fake_network import FakeNetwork
from tests.support.raft_invariants import RaftInvariants
from tests.support.snapshots import wording
from tests.support.stress import ProtocolViolation, RandomFaults, all_caught_up, assert_bug_is_found, stress

THREE_AND_TWO = {"server": 3, "spare": 2}


def network(parts: dict[str, int] | None = None, protocol: type[Protocol] = Raft, **options: Any) -> FakeNetwork:
    """A cluster of three members and two spare replicas, whose leader has committed its first entry."""
    parts = parts or THREE_AND_TWO
    net = FakeNetwork(protocol, sum(parts.values()), 1, options, parts=parts)
    assert net.run_until(lambda: bool(net.leaders()) and net[leader(net)].applied > 0, 5.0)
    return net


def leader(net: FakeNetwork) -> str:
    return max(net.leaders(), key=lambda name: int(net[name].term), default="n1")


def change(net: FakeNetwork, f: Literal["join", "leave"], key: str, recipient: str = "") -> Outcome:
    """Send one membership change to the leader, and wait for the response."""
    response = net.change(recipient or leader(net), f, key)
    assert net.run_until(lambda: response.outcome is not None, 15.0), "an administrator waits forever"
    assert response.outcome is not None
    return response.outcome


def members(net: FakeNetwork) -> list[str]:
    members: list[str] = net[leader(net)].status()["members"]
    return members


def followers(net: FakeNetwork) -> list[str]:
    """Return the members other than the leader."""
    return [name for name in members(net) if name != leader(net)]


def keeps_all_invariants(net: FakeNetwork) -> bool:
    assert not net.invariants.violations, net.invariants.violations[0].sentence
    assert not net.world.monitor.unreadable
    return True


# ---- joining


def test_a_spare_replica_joins_and_then_counts() -> None:
    net = network()
    first = leader(net)
    assert net.call(first, "c", 1, "write", "x", 1).type == "ok"
    assert net["n4"].log.last_index == 0 and net["n4"].status()["members"] == ["n1", "n2", "n3"]
    assert change(net, "join", "n4").type == change(net, "join", "n5").type == "ok"
    assert members(net) == ["n1", "n2", "n3", "n4", "n5"]
    net.kill(*followers(net)[:2])
    assert net.call(first, "c", 2, "write", "x", 2).type == "ok", "three of five are a majority"
    assert keeps_all_invariants(net)


@pytest.mark.slow
def test_a_new_member_gets_a_snapshot_and_all_replicas_remember_the_members() -> None:
    net = network(snapshot_every=10)
    for sequence in range(1, 50):
        net.call(leader(net), "c", sequence, "write", "x", sequence)
    assert change(net, "join", "n4").type == "ok" and net.sent["snapshot"] == 1
    for sequence in range(50, 100):
        net.call(leader(net), "c", sequence, "write", "x", sequence)
    assert all(len(host.disk.durable) < 30 for host in net.hosts.values()), "the membership entry was compacted away"
    net.kill(*net.replicas)
    net.restart(*net.replicas)
    assert net["n4"].status()["members"] == ["n1", "n2", "n3", "n4"]
    assert net.run_until(lambda: bool(net.leaders()), 5.0) and keeps_all_invariants(net)


def test_a_replica_counts_only_when_it_has_caught_up() -> None:
    net = network()
    net.call(leader(net), "c", 1, "write", "x", 1)
    for source in net.replicas:
        net.cut(source, "n4")
    response = net.change(leader(net), "join", "n4")
    net.run(0.3)
    assert response.outcome is None and members(net) == ["n1", "n2", "n3"]
    assert net.call(leader(net), "c", 2, "write", "x", 2).type == "ok", "no write waits for the new replica"
    assert net.run_until(lambda: response.outcome is not None, 5.0)
    assert response.outcome == Outcome("fail", None, "n4 does not answer", leader(net))


def test_a_new_member_votes_before_its_log_records_that_it_has_joined() -> None:
    """The entry that makes n2 a member is on the disk of n1 alone, which can't be elected without n2."""
    net = network(parts={"server": 1, "spare": 1})
    net.message_observers.append(lambda source, target, message: cut_at_members(net, message))
    net.change("n1", "join", "n2")
    assert net.run_until(lambda: bool(net.cuts), 1.0)
    net.kill("n1")
    net.message_observers.clear()
    net.heal()
    net.restart("n1")
    assert net["n2"].status()["members"] == ["n1"]
    assert net.run_until(lambda: net.leaders() == ["n1"] and net["n2"].status()["members"] == ["n1", "n2"], 5.0)
    assert keeps_all_invariants(net)


def cut_at_members(net: FakeNetwork, message: Message) -> None:
    if any(isinstance(command, dict) for _, command in message.get("entries", ())):
        net.cut("n1", "n2")


# ---- leaving


@pytest.mark.slow
def test_a_leaving_leader_continues_until_the_change_is_committed_and_then_stops() -> None:
    net = network()
    first = leader(net)
    others = followers(net)
    for other in others:
        net.cut(other, first)
    response = net.change(first, "leave", first)
    net.run(0.2)
    assert net.leaders() == [first] and response.outcome is None
    net.heal()
    assert net.run_until(lambda: response.outcome is not None, 1.0) and response.outcome == Outcome.ok(None)
    assert net.run_until(lambda: bool(net.leaders()) and net.leaders() != [first], 5.0)
    assert members(net) == others and net.call(leader(net), "c", 1, "write", "x", 1).type == "ok"
    term = net[first].term
    net.run(10.0)
    assert net[first].term == term and net[first].status()["role"] == "follower", "the replica knows that it has left"
    assert keeps_all_invariants(net)


def disturbed(protocol: type[Protocol]) -> tuple[FakeNetwork, int]:
    """Remove a replica while it is cut off, so that it never learns of its removal. Then reconnect it.

    Return the network and the number of new terms.
    """
    net = network(protocol=protocol)
    removed = followers(net)[0]
    net.partition([removed], [name for name in net.replicas if name != removed])
    assert change(net, "leave", removed).type == "ok"
    net.run(5.0)
    first, term = leader(net), net[leader(net)].term
    net.heal()
    net.run(10.0)
    assert removed in net[removed].status()["members"], "the replica still believes that it is a member"
    return net, net[first].term - term


def test_a_leader_that_has_left_cannot_join_while_it_still_leads() -> None:
    net = network()
    first = leader(net)
    assert change(net, "leave", first).type == "ok"
    assert net[first].leading, "the other replicas do not know yet that the change is committed"
    rejection = change(net, "join", first, recipient=first)
    assert rejection.type == "fail" and "has left" in str(rejection.error)
    assert net.run_until(lambda: bool(net.leaders()) and first not in net.leaders(), 5.0)
    net.run(1.0)
    assert change(net, "join", first).type == "ok"
    assert keeps_all_invariants(net)


@pytest.mark.slow
def test_a_replica_that_does_not_know_that_it_has_left_causes_no_disruption() -> None:
    net, terms = disturbed(Raft)
    assert terms == 0 and net.sent["prevote"] > 10 and keeps_all_invariants(net)


@pytest.mark.slow
def test_a_returning_replica_gets_the_entries_that_it_missed() -> None:
    net = network()
    removed = followers(net)[0]
    assert change(net, "leave", removed).type == "ok"
    net.run(1.0)
    for sequence in range(1, 10):
        net.call(leader(net), "c", sequence, "write", "x", sequence)
    assert net[removed].applied < net[leader(net)].applied, "the replica no longer receives anything"
    assert change(net, "join", removed).type == "ok"
    assert net.run_until(lambda: all_caught_up(net), 1.0) and net[removed].status()["members"] == ["n1", "n2", "n3"]


# ---- without a disk


@pytest.mark.slow
def test_a_replica_without_its_disk_waits_until_it_has_joined_again() -> None:
    net = network()
    first, lost = leader(net), followers(net)[0]
    net.call(first, "c", 1, "write", "x", "decided")
    net.wipe(lost)
    net.restart(lost)
    net.kill(first)
    net.run(10.0)
    assert not net.leaders(), "a vote from a replica with an empty log could lose a committed entry"
    assert net[lost].status()["members"] == []
    net.restart(first)
    assert net.run_until(lambda: bool(net.leaders()) and net[leader(net)].applied >= net[leader(net)].noop_index, 5.0)
    rejection = change(net, "join", lost)
    assert rejection.error == f"{lost} has lost its disk: it must leave before it can join"
    assert change(net, "leave", lost).type == change(net, "join", lost).type == "ok"
    net.kill(leader(net))
    assert net.run_until(lambda: bool(net.leaders()), 5.0), "the replica now counts as a member"
    assert net.call(leader(net), "c", 2, "read", "x").result == "decided" and keeps_all_invariants(net)
    net.kill(lost)
    net.restart(lost)
    assert net[lost].disk != 0 and lost in net[lost].status()["members"], "the disk keeps its number across the restart"


def test_a_late_response_of_the_lost_replica_does_not_count_for_the_new_one() -> None:
    net = network()
    lost = followers(net)[0]
    net.call(leader(net), "c", 1, "write", "x", 1)
    late: list[Message] = []
    net.message_observers.append(lambda source, target, message: late.append(message) if source == lost else None)
    net.run(0.2)
    assert change(net, "leave", lost).type == "ok"
    net.wipe(lost)
    net.restart(lost)
    first = net.hosts[leader(net)]
    response = net.change(first.id, "join", lost)
    assert net.run_until(lambda: net[first.id].change is not None, 1.0)
    for message in late:
        net.run_handler(first.id, partial(net[first.id].on_message, lost, message))
    assert net.run_until(lambda: response.outcome is not None, 1.0) and response.outcome == Outcome.ok(None)
    assert net[first.id].members.disks[lost] == net[lost].disk != 0


# ---- rejected changes


def test_an_impossible_change_is_rejected_with_an_explanation() -> None:
    net = network()
    first, (second, third) = leader(net), followers(net)
    rejection = {
        change(net, "join", "n9").error,
        change(net, "grow", "n4").error,  # type: ignore[arg-type]
        change(net, "join", "n4", second).error,
    }
    assert rejection == {"there is no replica 'n9'", "a replica can join or leave, not 'grow'", "not the leader"}
    assert change(net, "join", "n4", second).leader == first
    net.cut(third, first)
    net.run(0.7)
    others = " ".join(name for name in net.replicas[:3] if name != second)
    assert change(net, "leave", second).error == f"only {first} would answer of {others}, and that is no majority"
    assert change(net, "leave", third).type == change(net, "leave", second).type == "ok"
    assert change(net, "leave", first).error == snapshot("nobody would be left")
    assert keeps_all_invariants(net)


def test_one_change_at_a_time() -> None:
    net = network()
    first, (second, third) = leader(net), followers(net)
    net.cut(second, first)
    net.cut(third, first)
    responses = [net.change(first, "leave", second) for _ in range(2)]
    net.run(0.05)
    assert change(net, "join", "n4").error == f"one change at a time, and {second} leaves is not committed yet"
    net.heal()
    net.run(0.5)
    assert [response.outcome and response.outcome.type for response in responses] == ["ok", "ok"], (
        "requested twice, executed once"
    )


def test_a_new_leader_changes_nothing_before_its_first_commit() -> None:
    net = network()
    first, (second, third) = leader(net), followers(net)
    net.kill(first)
    assert net.run_until(lambda: bool(net.leaders()), 5.0)
    second, third = (second, third) if net.leaders() == [second] else (third, second)
    net.cut(third, second)
    net.run(0.02)
    assert snapshot("has not committed an entry of its own term") in wording(str(change(net, "join", "n4").error))


def test_an_undecided_change_eventually_gets_a_response() -> None:
    net = network(answer_seconds=2.0)
    first = leader(net)
    for other in followers(net):
        net.cut(other, first)
    assert change(net, "leave", followers(net)[0]).type == "info"


# ---- randomized runs


class ChangingMembers(RandomFaults):
    """Random faults while replicas join, leave and lose their disks. Most lost disks belong to replicas that have left."""

    def __init__(self, net: FakeNetwork) -> None:
        super().__init__(net)
        self.outcomes: Counter[str] = Counter()
        self.open = 0
        self.lost: str | None = None
        """A member that has lost its disk. No other replica joins or leaves until this member has left."""

    def step(self) -> None:
        if self.random.random() < 0.5:
            self.random.choice([self.change, self.change, self.change_after_election, self.replace])()
        else:
            super().step()

    def request_change(self, f: Literal["join", "leave"], key: str) -> None:
        def on_outcome(outcome: Outcome) -> None:
            self.open -= 1
            self.outcomes[outcome.type] += 1
            if outcome.type == "ok" and (f, key) == ("leave", self.lost):
                self.lost = None

        self.open += 1
        recipient = self.random.choice([*self.net.leaders()] * 5 + [*self.net.replicas])
        self.net.change(recipient, f, key).on_outcome = on_outcome

    def change(self) -> None:
        if self.lost:
            self.request_change("leave", self.lost)
        else:
            self.request_change(self.random.choice(["join", "join", "leave"]), self.random.choice(self.net.replicas))

    def change_after_election(self) -> None:
        """Restart the leaders, and request a change from the next leader as soon as it is elected."""
        leaders = self.net.leaders()
        self.net.kill(*leaders)
        self.net.restart(*leaders)
        self.net.run_until(lambda: bool(self.net.leaders()), 0.4)
        self.change()

    def replace(self) -> None:
        """Wipe a replica, unless that would leave no majority."""
        if self.open or self.lost or not all(host.state != "down" for host in self.net.hosts.values()):
            return
        if all(len(self.net[name].members.disks) not in (1, 2) for name in self.net.replicas):
            replica = self.random.choice(self.net.replicas)
            self.net.wipe(replica)
            self.net.restart(replica)
            self.lost = replica


def run(seed: int, protocol: type[Protocol] = Raft, options: Mapping[str, Any] = FAST) -> Counter[str]:
    """Change members under random faults, and check that all members end in the same state. Return the outcomes of the
    changes.
    """
    faults: list[ChangingMembers] = []

    class Faults(ChangingMembers):
        def __init__(self, net: FakeNetwork) -> None:
            super().__init__(net)
            faults.append(self)

    servers = 3 + seed % 3
    parts = {"server": servers, "spare": 2}
    net, _ = stress(
        protocol, seed, servers + 2, options, RaftInvariants, 40, random_faults=Faults, converges=False, parts=parts
    )
    if faults[0].lost:
        assert net.run_until(lambda: change(net, "leave", str(faults[0].lost)).type == "ok", 5.0), (
            "the member cannot be replaced"
        )
    if not net.run_until(lambda: all_caught_up(net), 4.0):
        raise ProtocolViolation("a member does not catch up")
    if net.invariants.violations:
        raise ProtocolViolation(net.invariants.violations[0].sentence)
    return faults[0].outcomes


BUGS = {
    "changes-members-too-early": 60,
    "two-changes-at-once": 100,
    "counts-newcomers-at-once": 20,
    "disturbs-after-leaving": 40,
    "votes-without-its-disk": 20,
}
"""For each bug, the number of runs within which random faults find it."""


@pytest.mark.long
@pytest.mark.parametrize("bug", BUGS)
def test_random_faults_find_this_bug(bug: str) -> None:
    assert_bug_is_found(bug, BUGS[bug], lambda seed: run(seed, with_bugs("raft", [bug])))


def test_every_bug_is_covered_by_a_test() -> None:
    own = [
        name for name, place in bugs_of("raft").paths.items() if place.startswith("rashomon.node.bugs.raft_members:")
    ]
    assert sorted(own) == sorted(BUGS)


@pytest.mark.long
@pytest.mark.parametrize("protocol", [Raft, LeasedPrimary])
def test_members_change_under_many_random_faults(protocol: type[Protocol]) -> None:
    for seed in range(1_000, 1_040):
        print(f"seed {seed}")
        run(seed, protocol)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(8))
def test_members_change_under_random_faults(seed: int) -> None:
    print(f"seed {seed}")
    run(seed)


@pytest.mark.parametrize("protocol", [Raft, LeasedPrimary])
def test_a_later_member_that_alone_knows_it_is_leaving_becomes_a_candidate_after_a_restart(
    protocol: type[Protocol],
) -> None:
    net = network({"server": 1, "spare": 1}, protocol)
    assert net.change_for_good("join", "n2")
    for f in ("leave", "join"):
        assert net.change_for_good(f, "n1")
    assert net.leaders() == ["n2"]
    net.cut("n2", "n1")
    net.change("n2", "leave", "n2")
    net.run(0.05)
    assert net["n2"].status()["members"] == ["n1"]
    net.kill("n2")
    net.heal()
    net.restart("n2")
    assert net.run_until(lambda: net.leaders() == ["n1"], 10.0), net.log()
