"""Single-decree Paxos: the textbook scenarios, random faults, and seeded bugs that the faults must find."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, overload

import pytest

from rashomon.node.bugs import bugs_of, with_bugs
from rashomon.node.machines.write_once import WriteOnce
from rashomon.node.protocol import Message, Protocol
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.protocols.paxos import ONE_VALUE, Paxos
from tests.support.fake_clients import Clients
from tests.support.fake_network import FakeNetwork, PacketFaults
from tests.support.steps import on_first_message, read, wait_for_reply
from tests.support.stress import RandomFaults, assert_bug_is_found, stress

FAST = {"retry_seconds": 0.1, "answer_seconds": 2.0, "snapshot_every": 60}


class FreshKeys(Sequence[str]):
    """Uses three keys at a time and soon replaces them, because a key shows little once it is decided."""

    def __init__(self, net: FakeNetwork) -> None:
        self.net = net

    def __len__(self) -> int:
        return 3

    @overload
    def __getitem__(self, index: int) -> str: ...
    @overload
    def __getitem__(self, index: slice) -> list[str]: ...
    def __getitem__(self, index: Any) -> Any:
        if index >= len(self):
            raise IndexError(index)
        return f"k{int(self.net.now / 0.1)}.{index}"


class SlowLinkFaults(RandomFaults):
    """Mostly slow links, so that a proposer is often one replica short of a majority."""

    def step(self) -> None:
        super().step()
        self.random.choice(
            [self.disturb_messages, self.disturb_messages, self.isolate_with_one, self.cut, self.heal, self.restart]
        )()


def make_clients(net: FakeNetwork) -> Clients:
    return Clients(net, 8, keys=FreshKeys(net), pause_seconds=0.03, patience_seconds=0.4, duplicated=0.1)


def run(seed: int, protocol: type[Protocol] = Paxos) -> tuple[FakeNetwork, Clients]:
    return stress(
        protocol,
        seed,
        3 + 2 * (seed % 2),
        FAST,
        make_clients=make_clients,
        random_faults=SlowLinkFaults,
        converges=False,
    )


def network(replicas: int = 3, seed: int = 1, **options: Any) -> FakeNetwork:
    net = FakeNetwork(Paxos, replicas, seed, options, machine=WriteOnce)
    net.run(0.01)
    return net


# ---- without faults


def test_the_protocol_is_registered_and_has_no_leader() -> None:
    assert PROTOCOLS["paxos"] is Paxos
    assert Paxos.leader_role is None


@pytest.mark.parametrize("replicas", [1, 2, 3, 5])
def test_the_first_value_stays_on_every_replica(replicas: int) -> None:
    net = network(replicas)
    assert read(net, "n1") is None
    assert net.call("n1", "c", 1, "write", "x", 5).result is True
    assert all(read(net, name) == 5 for name in net.replicas)
    assert net.call(net.replicas[-1], "d", 1, "write", "x", 6).result is False
    assert all(read(net, name) == 5 for name in net.replicas)
    assert read(net, "n1", "y") is None
    assert not net.invariants.violations


@pytest.mark.slow
def test_an_unwritten_key_can_be_read_repeatedly() -> None:
    """Each read completes at once. Each read also needs promises, which must not fill the disk."""
    net = network(3, snapshot_every=20, retry_seconds=0.25)
    for _ in range(50):
        began = net.now
        assert read(net, "n1") is None
        assert net.now - began < 0.1
    began = net.now
    assert net.call("n1", "c", 1, "write", "x", 5).result is True
    assert net.now - began < 0.1
    assert all(len(host.disk.durable) <= 25 for host in net.hosts.values())
    assert [read(net, name) for name in net.replicas] == [5] * 3


def test_a_decision_takes_three_messages_and_two_responses_for_each_peer() -> None:
    net = network(5)
    net.call("n1", "c", 1, "write", "x", 5)
    net.run(0.1)
    assert dict(net.sent) == {"prepare": 4, "prepare-ok": 4, "accept": 4, "accept-ok": 4, "decide": 4}


def test_the_textbook_example() -> None:
    """N1 proposes val1 to three replicas. Checks the state of each replica after prepare and after accept."""
    net = network(3)
    known: list[tuple[Any, ...]] = []

    def look(source: str, target: str, message: Message) -> None:
        known.extend((name, *_known(net, name)) for name in ("n2", "n3"))

    on_first_message(net, "accept", look)
    response = net.ask("n1", "c", 1, "write", "x", "val1")
    assert net.run_until(lambda: bool(net.sent["accept-ok"]), 1.0)
    assert all(n_h == (1, 1) for _, n_h, n_a, _ in known if n_a == (0, 0))
    assert _known(net, "n1") == ((1, 1), (1, 1), "val1")
    assert wait_for_reply(net, response).result is True


def _known(net: FakeNetwork, replica: str, key: str = "x") -> tuple[Any, ...]:
    """n_h, n_a and v_a."""
    agreement = net[replica].agreements[key]
    return agreement.n_h, agreement.n_a, agreement.v_a and agreement.v_a[2]["value"]


# ---- textbook scenarios


def test_the_proposer_dies_after_prepare() -> None:
    net = network()
    on_first_message(net, "prepare-ok", lambda source, target, message: net.kill("n1"))
    net.ask("n1", "c", 1, "write", "x", "first")
    net.run(0.1)
    assert _known(net, "n2") == ((1, 1), (0, 0), None), "the promise was made to a replica that is now dead"
    assert net.call("n2", "d", 1, "write", "x", "second").result is True
    net.restart("n1")
    assert read(net, "n1") == "second"


def test_the_proposer_dies_after_a_majority_accepted_and_before_anyone_knows() -> None:
    net = network()
    on_first_message(net, "accept-ok", lambda source, target, message: net.kill("n1"))
    first = net.ask("n1", "c", 1, "write", "x", "first")
    net.run(0.05)
    assert net.call("n3", "d", 1, "write", "x", "second").result is False
    assert read(net, "n2") == "first" and first.outcome is None, "the write happened, and its client got no response"
    assert net.call("n2", "c", 1, "write", "x", "first").result is True, (
        "after a retry, the value is still that of the first proposer"
    )


def accept_on_one_replica(net: FakeNetwork) -> None:
    """n1 gets its value accepted only by itself and n2, and then dies."""

    def isolate_with_one(source: str, target: str, message: Message) -> None:
        for peer in net.replicas:
            if peer not in ("n1", "n2"):
                net.cut("n1", peer)

    on_first_message(net, "accept", isolate_with_one)
    on_first_message(net, "accept-ok", lambda source, target, message: net.kill("n1"))
    net.ask("n1", "c", 1, "write", "x", "first")
    assert net.run_until(lambda: net.hosts["n1"].state == "down", 1.0)
    net.heal()


def test_a_value_accepted_by_one_replica_wins_if_the_next_proposer_learns_of_it() -> None:
    net = network(3)
    accept_on_one_replica(net)
    assert net.call("n3", "d", 1, "write", "x", "second").result is False
    assert read(net, "n2") == "first"


def test_a_value_accepted_by_one_replica_is_dropped_if_the_next_proposer_does_not_learn_of_it() -> None:
    net = network(5)
    accept_on_one_replica(net)
    net.kill("n2")
    assert net.call("n3", "d", 1, "write", "x", "second").result is True
    net.restart("n1", "n2")
    assert [read(net, name) for name in net.replicas] == ["second"] * 5


def test_the_proposer_and_the_only_acceptor_die_and_return_after_another_value_won() -> None:
    net = network(5)
    accept_on_one_replica(net)
    net.kill("n2")
    net.run(1.0)
    assert read(net, "n4") is None, "nothing is chosen"
    net.restart("n1", "n2")
    net.run(2.0)
    assert read(net, "n4") == "first", "a replica that accepted a value finishes it"


def test_an_acceptor_dies_after_it_accepted() -> None:
    net = network()
    on_first_message(net, "accept-ok", lambda source, target, message: net.kill(source))
    assert net.call("n1", "c", 1, "write", "x", 5).result is True
    net.restart("n2", "n3")
    assert read(net, "n2") == read(net, "n3") == 5


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(5))
def test_one_of_many_concurrent_proposers_wins_and_all_agree(seed: int) -> None:
    net = network(5, seed)
    responses = [net.ask(name, name, 1, "write", "x", name) for name in net.replicas]
    results = [wait_for_reply(net, response).result for response in responses]
    assert sorted(results) == [False] * 4 + [True]
    winner = net.replicas[results.index(True)]
    assert [read(net, name) for name in net.replicas] == [winner] * 5


def rounds(back_off: bool, seed: int) -> tuple[int, bool]:
    """Run two concurrent proposers on links with a constant delay, for at most two seconds.

    Return the number of rejections, and whether both proposers finished.
    """
    net = FakeNetwork(Paxos, 3, seed, {"back_off": back_off}, WriteOnce, PacketFaults(0.005, 0.005))
    responses = [net.ask(name, name, 1, "write", "x", name) for name in ("n1", "n2")]
    decided = net.run_until(lambda: all(response.outcome for response in responses), 2.0)
    return sum(net[name].rejections for name in net.replicas), decided


@pytest.mark.long
def test_dueling_proposers_finish_only_with_backoff() -> None:
    with_it = [rounds(True, seed) for seed in range(4)]
    without = [rounds(False, seed) for seed in range(4)]
    assert all(decided for _, decided in with_it) and max(count for count, _ in with_it) < 20
    assert sum(count for count, _ in without) > 5 * sum(count for count, _ in with_it)


# ---- three rules, with and without them


def one_chosen_value(bugs: list[str], *, amnesia: bool) -> FakeNetwork:
    """n1 and n2 accepted `first`; `second` was then chosen by n3, n4 and n5, and only n3 knows, which died. Now n2 proposes."""
    net = FakeNetwork(with_bugs("paxos", bugs), 5, 1, {"retry_seconds": 50.0}, machine=WriteOnce)
    net.run(0.01)
    accept_on_one_replica(net)
    net.cut("n3", "n1")
    net.cut("n3", "n2")
    on_first_message(net, "decide", lambda source, target, message: net.kill("n3"))
    response = net.ask("n3", "d", 1, "write", "x", "second")
    assert net.run_until(lambda: net.hosts["n3"].state == "down", 1.0) and response.outcome is None
    net.heal()
    if amnesia:
        net.kill("n4", "n5")
        net.restart("n4", "n5")
    net.ask("n2", "e", 1, "write", "x", "third")
    net.run(0.05)
    net.run_handler("n2", lambda: net["n2"].on_timer("x"))
    net.run(20.0)
    net.restart("n1", "n3")
    net.run(0.1)
    for name in net.replicas:
        net.ask(name, f"reader of {name}", 1, "read", "x")
    net.run(200.0)
    return net


@pytest.mark.slow
@pytest.mark.parametrize("amnesia", [False, True])
def test_a_chosen_value_stays_chosen(amnesia: bool) -> None:
    net = one_chosen_value([], amnesia=amnesia)
    assert not net.invariants.violations and {read(net, name) for name in net.replicas} == {"second"}


@pytest.mark.parametrize("bug", ["ignores-accepted", "accepted-not-persisted", "lowest-accepted-wins"])
def test_a_chosen_value_changes_with_this_bug(bug: str) -> None:
    net = one_chosen_value([bug], amnesia=bug == "accepted-not-persisted")
    assert ONE_VALUE in [violation.invariant for violation in net.invariants.violations]


# ---- availability


def test_five_replicas_decide_with_two_down_and_wait_with_three_down() -> None:
    net = network(5)
    net.kill("n1", "n2")
    assert net.call("n3", "c", 1, "write", "x", 5).result is True
    net.kill("n3")
    stuck, known = net.ask("n4", "d", 1, "write", "y", 6), net.ask("n4", "e", 1, "read", "x")
    assert wait_for_reply(net, known).result == 5, "a decided value is known forever"
    net.run(2.0)
    assert stuck.outcome is None
    net.restart("n1")
    assert wait_for_reply(net, stuck).result is True


def test_after_a_timeout_the_outcome_is_unknown() -> None:
    net = network(3, answer_seconds=1.0)
    net.kill("n2", "n3")
    assert wait_for_reply(net, net.ask("n1", "c", 1, "write", "x", 5)).type == "info"


@pytest.mark.slow
def test_the_journal_size_is_bounded_by_the_decided_values() -> None:
    net = network(3, snapshot_every=10)
    for number in range(50):
        assert net.call("n1", "c", number + 1, "write", f"k{number}", number).result is True
    net.run(0.1)
    assert all(len(host.disk.durable) <= 12 for host in net.hosts.values())
    net.kill(*net.replicas)
    net.restart(*net.replicas)
    assert all(read(net, "n2", f"k{number}") == number for number in range(50))
    assert net.call("n3", "c", 50, "write", "k49", 49).result is True, "the request is retried"


@pytest.mark.parametrize("snapshot_every", [1, 2, 100])
def test_an_acceptor_recovers_its_promise_and_its_accepted_proposal(snapshot_every: int) -> None:
    net = network(3, snapshot_every=snapshot_every)
    accept_on_one_replica(net)
    on_first_message(net, "prepare-ok", lambda source, target, message: net.kill("n3"))
    net.ask("n3", "d", 1, "write", "x", "second")
    assert net.run_until(lambda: net.hosts["n3"].state == "down", 1.0)
    promised, accepted, value = _known(net, "n2")
    assert promised > accepted and value == "first"
    net.kill("n2")
    net.restart("n2")
    assert _known(net, "n2") == (promised, accepted, value)


def test_a_second_write_to_a_decided_key_fails_definitely() -> None:
    net = FakeNetwork(Paxos, 3, 1)
    assert net.call("n1", "c", 1, "write", "x", 5).type == "ok"
    assert net.call("n2", "d", 1, "write", "x", 6).type == "fail"
    assert net.call("n2", "d", 2, "cas", "x", [1, 2]).result is False


# ---- randomized runs


@pytest.mark.long
@pytest.mark.parametrize("seed", range(6))
def test_never_decides_twice_under_random_faults(seed: int) -> None:
    run(seed)


@pytest.mark.long
@pytest.mark.parametrize("block", range(4))
def test_never_decides_twice_under_many_random_faults(block: int) -> None:
    for seed in range(10_000 + 25 * block, 10_025 + 25 * block):
        print(f"seed {seed}")
        run(seed)


FOUND = {
    "promise-not-persisted": 10,
    "majority-off-by-one": 10,
    "same-number-twice": 10,
    "accepts-below-promise": 20,
    "answers-before-majority": 60,
    "local-reads": 20,
}
PLAYED = ["ignores-accepted", "accepted-not-persisted", "lowest-accepted-wins"]
"""Bugs that random faults rarely find, because a decision spreads within milliseconds. The tests above cover each of them."""


@pytest.mark.long
@pytest.mark.parametrize(("bug", "limit"), FOUND.items())
def test_random_faults_find_this_bug(bug: str, limit: int) -> None:
    protocol = with_bugs("paxos", [bug])
    assert_bug_is_found(bug, limit, lambda seed: run(seed, protocol))


def test_every_bug_is_covered_by_a_test() -> None:
    own = [name for name, place in bugs_of("paxos").paths.items() if place.startswith("rashomon.node.bugs.paxos:")]
    assert sorted(own) == sorted([*FOUND, *PLAYED])
