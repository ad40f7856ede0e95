"""Two-phase commit: atomicity, blocking, random faults, and seeded bugs that the faults must find."""

from __future__ import annotations

from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import Limits
from rashomon.harness.campaign.checks import check_options
from rashomon.node.bugs import bugs_of, with_bugs
from rashomon.node.machines import MACHINES
from rashomon.node.protocol import Outcome, Protocol
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.protocols.two_phase_commit import TwoPhaseCommit
from rashomon.simulation.simulator.run import simulate
from tests.support.fake_clients import Clients
from tests.support.fake_network import FakeNetwork, PacketFaults
from tests.support.simulations import simulated_spec
from tests.support.snapshots import message_contains, wording
from tests.support.steps import wait_for_reply
from tests.support.stress import RandomFaults, assert_bug_is_found, stress

LIMITS = Limits(20.0, 512)
KILL_THE_LEADER = {
    "choices": [{"fault": "kill", "options": {"target": "leader"}, "for_seconds": 3.0}],
    "every_seconds": None,
    "at_seconds": [1.0],
}
FAST = {"retry_seconds": 0.05, "vote_seconds": 0.2, "compact_every": 40}


def network(replicas: int = 3, seed: int = 1, protocol: type[Protocol] = TwoPhaseCommit, **options: Any) -> FakeNetwork:
    net = FakeNetwork(protocol, replicas, seed, options)
    net.run(0.01)
    return net


def read(net: FakeNetwork, replica: str, key: str = "x") -> Outcome:
    return net.call(replica, f"reader of {replica} at {net.now}", 1, "read", key)


def kill_at(net: FakeNetwork, victim: str, source: str, type: str) -> None:
    """Kill the victim when this replica has sent the first message of this type."""

    def watch(sender: str, target: str, message: Any) -> None:
        if sender == source and message["type"] == type:
            net.message_observers.remove(watch)
            net.after(0.0, lambda: net.kill(victim))

    net.message_observers.append(watch)


# ---- atomicity


def test_the_protocol_is_registered_and_the_lowest_number_leads() -> None:
    assert PROTOCOLS["two-phase-commit"] is TwoPhaseCommit
    assert network(5).leaders() == ["n1"]


@pytest.mark.parametrize("replicas", [1, 2, 3, 5])
def test_a_committed_write_is_read_everywhere(replicas: int) -> None:
    net = network(replicas)
    for value in range(5):
        assert net.call("n1", "c", value, "write", "x", value).type == "ok"
        assert [read(net, name).result for name in net.replicas] == [value] * replicas
    assert net.call("n1", "c", 9, "cas", "x", [4, 5]).result is True
    assert not net.invariants.violations


def test_an_operation_takes_three_messages_for_each_other_replica() -> None:
    net = network(5)
    net.call("n1", "c", 1, "write", "x", 5)
    net.run(0.1)
    assert dict(net.sent) == {"prepare": 4, "vote": 4, "decide": 4}


def test_a_participant_rejects_a_write_and_names_the_leader() -> None:
    outcome = network().call("n2", "c", 1, "write", "x", 5)
    assert outcome.type == "fail" and outcome.leader == "n1"


def test_one_dead_replica_causes_an_abort_and_reads_continue() -> None:
    net = network()
    assert net.call("n1", "c", 1, "write", "x", "old").type == "ok"
    net.kill("n3")
    outcome = wait_for_reply(net, net.ask("n1", "c", 2, "write", "x", "new"))
    assert outcome.type == "fail" and snapshot("no vote of n3") in wording(str(outcome.error))
    assert [read(net, name).result for name in ("n1", "n2")] == ["old", "old"]
    again = wait_for_reply(net, net.ask("n1", "c", 2, "write", "x", "new"))
    assert again.type == "fail" and "aborted" in str(again.error), "an aborted request stays aborted"
    net.restart("n3")
    net.run(0.2)
    assert net.call("n1", "c", 3, "write", "x", "newer").type == "ok"
    assert [read(net, name).result for name in net.replicas] == ["newer"] * 3


def test_requests_queued_behind_an_aborted_operation_are_rejected_too() -> None:
    net = network()
    net.kill("n3")
    responses = [net.ask("n1", f"c{number}", 1, "write", "x", number) for number in range(5)]
    assert [wait_for_reply(net, response).type for response in responses] == ["fail"] * 5
    net.kill("n1")
    net.restart("n1", "n3")
    net.run(0.2)
    again = [wait_for_reply(net, net.ask("n1", f"c{number}", 1, "write", "x", number)).type for number in range(5)]
    assert again == ["fail"] * 5, "the rejection is on the leader's disk"
    assert read(net, "n3").result is None


def test_the_last_of_several_aborted_requests_of_a_client_stays_aborted() -> None:
    net = network()
    net.kill("n3")
    both = [net.ask("n1", "c", number, "write", "x", number) for number in (1, 2)]
    assert [wait_for_reply(net, response).type for response in both] == ["fail", "fail"]
    net.restart("n3")
    net.run(0.5)
    again = net.call("n1", "c", 2, "write", "x", 2)
    assert (again.type, again.error) == ("fail", snapshot("it was aborted"))
    assert read(net, "n1").result is None


def test_a_request_overtaken_by_a_later_request_is_not_executed() -> None:
    """Otherwise the client table would go backward, and the later request could be executed twice."""
    net = FakeNetwork(TwoPhaseCommit, 3, 1, machine=MACHINES["counter"])
    net.packet_faults = PacketFaults(min_delay_seconds=0.001, max_delay_seconds=0.001)
    net.run(0.01)
    first = net.ask("n1", "other", 1, "add", "x", 100)
    net.run(0.0011)  # its round is under way
    later = net.ask("n1", "c", 2, "add", "x", 1)
    net.run(0.0001)
    overtaken = net.ask("n1", "c", 1, "add", "x", 10)
    assert [wait_for_reply(net, response).result for response in (first, later)] == [100, 101]
    assert wait_for_reply(net, overtaken).type == "info"
    assert net.call("n1", "c", 2, "add", "x", 1).result == 101
    assert net.call("n1", "reader", 1, "read", "x").result == 101


@pytest.mark.slow
def test_a_lost_message_is_sent_again_and_aborts_nothing() -> None:
    net = network()
    net.packet_faults = PacketFaults(loss=0.3)
    outcomes = [wait_for_reply(net, net.ask("n1", "c", number, "write", "x", number)).type for number in range(20)]
    assert outcomes.count("ok") >= 15


def test_a_retried_request_gets_its_result_and_is_not_executed_again() -> None:
    net = network()
    copies = [net.ask("n1", "c", 1, "cas", "x", [None, 1]) for _ in range(3)]
    assert [wait_for_reply(net, copy).result for copy in copies] == [True] * 3
    net.call("n1", "d", 1, "write", "x", None)
    assert net.call("n1", "c", 1, "cas", "x", [None, 1]).result is True
    assert read(net, "n2").result is None
    assert net.call("n1", "c", 0, "write", "x", 7).type == "info"


# ---- blocking


@pytest.mark.slow
def test_when_the_leader_dies_after_the_votes_all_replicas_block_safely() -> None:
    net = network()
    assert net.call("n1", "c", 1, "write", "x", "old").type == "ok"
    kill_at(net, "n1", "n2", "vote")
    write = net.ask("n1", "c", 2, "write", "x", "new")
    net.run(1.0)
    assert net.hosts["n1"].state == "down" and write.outcome is None
    assert [net[name].status()["details"]["in_doubt"] for name in ("n2", "n3")] == [2, 2]
    for name in ("n2", "n3"):
        rejection = read(net, name)
        assert rejection.type == "fail" and "in doubt" in str(rejection.error)
        assert net.call(name, "d", 1, "write", "x", "other").type == "fail"
    net.run(30.0)
    assert read(net, "n2").type == "fail", "a replica never decides alone, however long it waits"
    net.restart("n1")
    net.run(0.5)
    assert [read(net, name).result for name in net.replicas] == ["old"] * 3, "an undecided operation is aborted"
    assert net.call("n1", "c", 2, "write", "x", "new").type == "fail"
    assert not net.invariants.violations


@pytest.mark.slow
def test_a_replica_that_missed_the_decision_delays_reads_until_it_learns_it() -> None:
    net = network(retry_seconds=0.1, vote_seconds=2.0)

    def cut(source: str, target: str, message: Any) -> None:
        if message["type"] == "decide":
            net.cut("n1", "n3")

    net.message_observers.append(cut)
    assert net.call("n1", "c", 1, "write", "x", "new").type == "ok"
    waiting = net.ask("n3", "r", 1, "read", "x")
    net.run(1.0)
    assert waiting.outcome is None, "the operation could have been acknowledged, and it was"
    assert read(net, "n2").result == "new"
    net.message_observers.clear()
    net.heal()
    assert wait_for_reply(net, waiting).result == "new"


def test_a_prepared_operation_survives_the_death_of_all_but_its_leader() -> None:
    net = network()
    net.cut("n1", "n2")
    net.cut("n1", "n3")
    net.ask("n1", "c", 1, "write", "x", 5)
    net.run(0.05)
    net.heal()
    kill_at(net, "n2", "n2", "vote")
    kill_at(net, "n3", "n3", "vote")
    net.run(0.3)
    net.restart("n2", "n3")
    net.run(0.5)
    assert not net.invariants.violations
    assert len({read(net, name).result for name in net.replicas}) == 1


@pytest.mark.slow
def test_a_dead_leader_shows_as_an_outage_and_not_as_a_violation() -> None:
    spec = simulated_spec(
        system={"name": "two-phase-commit"},
        workload={"name": "register", "options": {"read": 0}},
        nemesis={"name": "blocking", "streams": [KILL_THE_LEADER]},
        duration_seconds=6.0,
    )
    simulated = simulate(spec, statuses=False)
    assert CHECKERS["linearizable"]().check(simulated.events, check_options(spec, LIMITS)).verdict == "valid"
    available = CHECKERS["availability"]().check(simulated.events, check_options(spec, LIMITS))
    assert available.verdict == "valid" and available.statistics["longest_unavailable_seconds"] >= 3.0
    assert not simulated.invariant_violations and simulated.stalled is None


# ---- disks


@pytest.mark.slow
def test_the_journal_is_compacted_and_no_data_is_lost() -> None:
    net = network(3, compact_every=20)
    for sequence in range(1, 101):
        assert net.call("n1", "c", sequence, "write", f"k{sequence % 7}", sequence).type == "ok"
    net.run(0.5)
    assert all(len(host.disk.durable) <= 40 for host in net.hosts.values())
    before = [net[name].status()["digest"] for name in net.replicas]
    net.kill(*net.replicas)
    net.restart(*net.replicas)
    net.run(0.5)
    assert [net[name].status()["digest"] for name in net.replicas] == before
    assert net.call("n1", "c", 100, "write", "k2", 100).type == "ok"
    assert net["n1"].last_committed == 100


def test_a_replica_that_lost_its_disk_gets_a_state_transfer() -> None:
    net = network()
    for value in range(5):
        net.call("n1", "c", value, "write", "x", value)
    net.kill("n2")
    net.hosts["n2"].disk.wipe()
    net.restart("n2")
    assert net.call("n1", "c", 7, "write", "y", 7).type == "ok"
    net.run(0.2)
    assert read(net, "n2").result == 4 and read(net, "n2", "y").result == 7


def test_a_vote_timeout_shorter_than_the_retry_interval_is_rejected_in_one_sentence() -> None:
    with pytest.raises(ValueError, check=message_contains(snapshot("vote_seconds must be larger than retry_seconds"))):
        TwoPhaseCommit.Options(retry_seconds=1.0)


# ---- randomized runs


def make_clients(net: FakeNetwork) -> Clients:
    return Clients(net, 5, keys=("x", "y"), pause_seconds=0.04, patience_seconds=0.4, duplicated=0.1)


class BriefFaults(RandomFaults):
    """Short faults, because two-phase commit needs all replicas to make progress."""

    def step(self) -> None:
        super().step()
        if self.random.random() < 0.5:
            self.net.run(self.random.choice([0.02, 0.1, 0.3]))
            self.net.heal_everything()


def run(seed: int, protocol: type[Protocol] = TwoPhaseCommit, **options: Any) -> tuple[FakeNetwork, Clients]:
    return stress(
        protocol, seed, 3 + 2 * (seed % 2), FAST | options, make_clients=make_clients, random_faults=BriefFaults
    )


@pytest.mark.long
def test_linearizable_under_random_faults() -> None:
    acknowledged = 0
    for seed in range(4):
        print(f"seed {seed}")
        acknowledged += run(seed)[1].count("ok")
    assert acknowledged > 100


@pytest.mark.long
@pytest.mark.parametrize("block", range(2))
def test_linearizable_under_many_random_faults(block: int) -> None:
    for seed in range(10_000 + 30 * block, 10_030 + 30 * block):
        print(f"seed {seed}")
        run(seed)


FOUND = {
    "commits-without-all": 5,
    "forgets-prepared": 10,
    "decides-alone": 5,
    "reads-in-doubt": 10,
    "no-idempotence": 5,
}


@pytest.mark.slow
@pytest.mark.parametrize(("bug", "limit"), FOUND.items())
def test_random_faults_find_this_bug(bug: str, limit: int) -> None:
    protocol = with_bugs("two-phase-commit", [bug])
    assert_bug_is_found(bug, limit, lambda seed: run(seed, protocol))


def test_every_bug_is_covered_by_a_test() -> None:
    paths = bugs_of("two-phase-commit").paths
    assert sorted(FOUND) == sorted(name for name, place in paths.items() if ".two_phase_commit:" in place)
