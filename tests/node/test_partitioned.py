"""Partitioned data: transactions in one group and over several, dead coordinators, ranges that move; then random faults."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers import CHECKERS
from rashomon.harness.campaign.checks import check_options
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.campaign.locate import builtin_campaigns
from rashomon.harness.spec.run import RunSpec
from rashomon.node.bugs import BUGS, with_bugs
from rashomon.node.machines.transactions import Transactions
from rashomon.node.protocol import Outcome, Protocol
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.protocols.partitioned.placement import MAP, SHARES, first_owners, groups_of, share_of
from rashomon.node.protocols.partitioned.protocol import Partitioned
from rashomon.simulation.simulator.run import simulate
from tests.support.fake_network import FakeNetwork
from tests.support.snapshots import message_contains, message_matches
from tests.support.stress import ProtocolViolation, RandomFaults, assert_bug_is_found
from tests.support.tiers import first_is_fast
from tests.support.transaction_clients import LIMITS, TransactionClients

THREE_GROUPS = {"map": 3, "group 1": 3, "group 2": 3}
X, Y = "a", "b"
"""Keys of group 1 and of group 2, as long as no range moves."""


def network(
    seed: int = 1, parts: Mapping[str, int] = THREE_GROUPS, protocol: type[Protocol] = Partitioned, **options: Any
) -> FakeNetwork:
    """A cluster whose groups have leaders."""
    net = FakeNetwork(protocol, sum(parts.values()), seed, options, machine=Transactions, parts=parts)
    assert net.run_until(lambda: all(leader_of(net, group) for group in net["n1"].cluster), 10.0)
    return net


def leader_of(net: FakeNetwork, group: str) -> str:
    """Return the leader of a group, or the empty string if there is none."""
    up = [name for name, host in net.hosts.items() if host.state != "down" and group in net[name].groups]
    return next((name for name in up if net[name].groups[group].is_leader), "")


def transact(net: FakeNetwork, *steps: list[Any], replica: str = "n1", client: str = "c", number: int = 0) -> Outcome:
    return net.call(replica, client, number or net.unique(), "transaction", "", list(steps))


def kill_leader_at(net: FakeNetwork, group: str, type: str) -> list[str]:
    """Kill the leader of a group as soon as it has sent a message of this type. Returns a list that will have its name."""
    killed: list[str] = []

    def watch(sender: str, target: str, message: Any) -> None:
        if message["type"] == type and not killed:
            killed.append(sender)
            net.after(0.0, lambda: net.kill(sender))

    net.message_observers.append(watch)
    return killed


def is_settled(net: FakeNetwork) -> bool:
    """Return whether no group has a pending transaction."""
    states = [group.state for name in net.replicas for group in net[name].groups.values() if group.name != MAP]
    return not any(state.begun or state.locked for state in states)


# ---- groups and keys


@pytest.mark.slow
def test_the_keys_have_the_groups_that_these_tests_expect() -> None:
    net = network()
    owners = net["n1"].owners
    assert (owners[share_of(X)], owners[share_of(Y)]) == ("group 1", "group 2")
    assert PROTOCOLS["partitioned"] is Partitioned


@pytest.mark.parametrize(
    ("replicas", "sizes"),
    [(1, [1, 1, 1]), (5, [5, 5, 5]), (8, [8, 8, 8]), (9, [3, 3, 3]), (11, [3, 3, 5]), (12, [3, 3, 3, 3])],
)
def test_replicas_without_parts_are_divided(replicas: int, sizes: list[int]) -> None:
    net = FakeNetwork(Partitioned, replicas, 1, machine=Transactions)
    groups = groups_of(net["n1"].io)
    assert [len(members) for members in groups.values()] == sizes
    assert set().union(*groups.values()) == set(net.replicas)


def test_parts_without_a_map_are_rejected() -> None:
    with pytest.raises(
        ValueError,
        check=message_contains(
            snapshot("'map' and at least one other group in `replicas`, but the groups are: group 1, group 2")
        ),
    ):
        FakeNetwork(Partitioned, 6, 1, machine=Transactions, parts={"group 1": 3, "group 2": 3})


@pytest.mark.parametrize(
    ("ranges", "problem"),
    [
        ({"group 3": (0, 9)}, snapshot("there is no group 'group 3'; the groups are group 1, group 2")),
        ({"group 1": (9, 60)}, snapshot("between 0 and 59, not 9 and 60")),
        ({"group 1": (0, 9), "group 2": (9, 12)}, snapshot("hash slot 9 is assigned to both group 1 and group 2")),
    ],
)
def test_wrong_ranges_are_rejected(ranges: Any, problem: str) -> None:
    with pytest.raises(ValueError, check=message_matches(problem)):
        first_owners({"map": ("n1",), "group 1": ("n2",), "group 2": ("n3",)}, ranges)


# ---- transactions


@pytest.mark.slow
@pytest.mark.parametrize("groups", ["raft", "multi-paxos"])
@pytest.mark.parametrize("coordinator", ["replicated", "single"])
def test_a_transaction_over_groups_is_atomic(groups: str, coordinator: str) -> None:
    net = network(groups=groups, coordinator=coordinator)
    for number, replica in enumerate(net.replicas):
        outcome = transact(net, ["append", X, number], ["r", Y, None], ["append", Y, number], replica=replica)
        assert outcome == Outcome.ok([["append", X, number], ["r", Y, [*range(number)] or None], ["append", Y, number]])
        written = [*range(number + 1)]
        assert transact(net, ["r", Y, None], ["r", X, None]).result == [["r", Y, written], ["r", X, written]]
    assert net.run_until(lambda: is_settled(net), 2.0)
    assert not net.invariants.violations
    assert not net.world.monitor.unreadable


def test_a_transaction_in_one_group_needs_no_second_phase_and_no_other_group() -> None:
    net = network()
    transact(net, ["r", X, None])  # now n1 knows the map
    net.kill("n7", "n8", "n9", "n2", "n3")  # group 2, and a majority of the map
    net.sent.clear()
    assert transact(net, ["r", X, None], ["w", X, 1]).type == "ok"
    assert transact(net, ["r", X, None]).result == [["r", X, 1]]
    assert not {"begin", "lock", "finish"} & set(net.sent)


@pytest.mark.slow
def test_one_member_of_every_group_is_dead() -> None:
    net = network()
    net.kill(*(leader_of(net, group) for group in THREE_GROUPS))
    alive = next(name for name, host in net.hosts.items() if host.state != "down")
    net.run(2.0)
    for number in range(5):
        assert transact(net, ["append", X, number], ["append", Y, number], replica=alive).type == "ok"


@pytest.mark.slow
def test_groups_that_cannot_reach_each_other() -> None:
    net = network(vote_seconds=0.5)
    transact(net, ["r", X, None], ["r", Y, None], replica="n4")  # now the leaders are known
    net.partition(["n4", "n5", "n6"], ["n7", "n8", "n9"])
    assert transact(net, ["w", X, 1], ["w", Y, 1], replica="n4").type == "fail"
    assert transact(net, ["w", X, 2], replica="n4").type == "ok"
    assert transact(net, ["w", Y, 2], replica="n7").type == "ok"
    net.heal()
    assert transact(net, ["r", X, None], ["r", Y, None], replica="n4").result == [["r", X, 2], ["r", Y, 2]]


@pytest.mark.slow
def test_the_next_leader_finishes_the_transaction_of_the_coordinator() -> None:
    net = network()
    transact(net, ["r", X, None], ["r", Y, None], replica="n2")  # now the leaders are known
    coordinator = kill_leader_at(net, "group 1", "lock")
    response = net.ask("n2", "writer", 1, "transaction", "", [["w", X, 1], ["w", Y, 1]])
    assert net.run_until(lambda: bool(coordinator), 1.0)
    assert net.run_until(lambda: response.outcome is not None, 2.0)
    assert response.outcome == Outcome.ok([["w", X, 1], ["w", Y, 1]])
    assert transact(net, ["r", X, None], ["r", Y, None], replica="n2").result == [["r", X, 1], ["r", Y, 1]]


@pytest.mark.slow
def test_transactions_wait_for_a_single_coordinator() -> None:
    net = network(coordinator="single")
    transact(net, ["r", X, None], ["r", Y, None], replica="n2")  # now the leaders are known
    coordinator = kill_leader_at(net, "coordinator", "lock")
    response = net.ask("n2", "writer", 1, "transaction", "", [["w", X, 1], ["w", Y, 1]])
    assert not net.run_until(lambda: response.outcome is not None, 5.0)
    assert coordinator == ["n1"]
    blocked = transact(net, ["r", X, None], replica="n2", client="d")
    assert (blocked.type, blocked.error) == ("fail", snapshot("waited 0.5 s for writer/1 of coordinator"))
    net.restart("n1")
    assert net.run_until(lambda: response.outcome is not None, 3.0)
    assert response.outcome == Outcome.ok([["w", X, 1], ["w", Y, 1]])


@pytest.mark.slow
def test_a_repeated_request_gets_its_first_result_everywhere() -> None:
    net = network()
    steps = [["r", X, None], ["append", X, 1], ["append", Y, 1]]
    outcomes = [transact(net, *steps, replica=replica, number=1) for replica in net.replicas]
    assert outcomes == [Outcome.ok([["r", X, None], ["append", X, 1], ["append", Y, 1]])] * 9
    assert transact(net, ["r", X, None], ["r", Y, None], client="d").result == [["r", X, [1]], ["r", Y, [1]]]


@pytest.mark.slow
def test_transactions_that_need_the_same_keys_never_wait_forever() -> None:
    net = network()
    orders = [[["append", X, 1], ["append", Y, 1]], [["append", Y, 2], ["append", X, 2]]]
    responses = [net.ask(f"n{1 + n % 9}", f"c{n}", 1, "transaction", "", orders[n % 2]) for n in range(12)]
    assert net.run_until(lambda: all(response.outcome for response in responses), 3.0)
    done = sum(response.outcome is not None and response.outcome.type == "ok" for response in responses)
    result = transact(net, ["r", X, None], ["r", Y, None]).result
    assert result[0][2] == result[1][2] and len(result[0][2]) == done > 0


# ---- the map


@pytest.mark.slow
def test_a_key_that_belongs_to_no_group() -> None:
    net = network(ranges={"group 1": [0, 29], "group 2": [30, 49]})
    key = next(str(number) for number in range(1000) if share_of(str(number)) >= 50)
    assert transact(net, ["w", X, 1], ["w", key, 1]) == Outcome.fail(f"{key} belongs to no group")


@pytest.mark.slow
def test_an_unreadable_map() -> None:
    net = network(answer_seconds=2.0)
    net.kill("n1", "n2", "n3")
    outcome = transact(net, ["w", X, 1], replica="n5")
    assert outcome == Outcome.fail(snapshot("no replica could be asked for the map"))


def move(net: FakeNetwork, keys: Collection[str], to: str) -> None:
    """Make the leader of the map move the shares of some keys, which all belong to one group. Return when the map has
    changed.
    """
    map = net[leader_of(net, MAP)].groups[MAP]
    version = map.state.version
    map.submit("move", {"shares": sorted({share_of(key) for key in keys}), "to": to}, lambda _: None)
    assert net.run_until(lambda: map.state.version > version, 5.0)


def test_a_range_moves_with_its_values_and_its_clients() -> None:
    net = network()
    transact(net, ["append", X, 1], number=1)
    move(net, [X], "group 2")
    assert transact(net, ["append", X, 1], number=1).type == "ok"  # again, at the new group
    assert transact(net, ["r", X, None], ["append", X, 2]).result == [["r", X, [1]], ["append", X, 2]]
    move(net, [X], "group 1")
    assert transact(net, ["r", X, None], ["r", Y, None]).result == [["r", X, [1, 2]], ["r", Y, None]]
    owners = [net[name].groups[group].state.shares for name, group in (("n4", "group 1"), ("n7", "group 2"))]
    assert sorted(owners[0] + owners[1]) == list(range(SHARES))


@pytest.mark.slow
def test_a_transaction_that_outlives_the_move_of_its_range_fails() -> None:
    net = network()
    transact(net, ["w", Y, 0])
    move(net, [Y], "group 1")  # n1 doesn't know that
    outcome = transact(net, ["w", X, 1], ["w", Y, 1])
    assert outcome == Outcome.fail(f"{Y} belongs to another group than group 2")
    net.run(0.1)
    assert transact(net, ["r", X, None], ["r", Y, None]).result == [["r", X, None], ["r", Y, 0]]


@pytest.mark.slow
def test_a_range_waits_for_transactions_in_doubt() -> None:
    net = network(coordinator="single")
    transact(net, ["r", X, None], ["r", Y, None], replica="n2")  # now the leaders are known
    kill_leader_at(net, "coordinator", "lock")
    net.ask("n2", "writer", 1, "transaction", "", [["w", X, 1], ["w", Y, 1]])
    net.run(3.0)
    map = net[leader_of(net, MAP)].groups[MAP]
    map.submit("move", {"shares": [share_of(X)], "to": "group 2"}, lambda _: None)
    net.run(3.0)
    assert map.state.version == 0
    net.restart("n1")
    assert net.run_until(lambda: net[leader_of(net, MAP)].groups[MAP].state.version == 1, 5.0)
    assert transact(net, ["r", X, None]).result == [["r", X, 1]]


# ---- primaries that the map names


@pytest.mark.slow
@pytest.mark.parametrize("bugs", first_is_fast([[], ["named-too-early"]]))
def test_no_new_primary_is_chosen_before_the_lease_expires(bugs: list[str]) -> None:
    """The primary of group 1 is cut off from all other replicas, and continues to serve its clients."""
    protocol = with_bugs("partitioned", bugs)
    net = network(protocol=protocol, groups="primary-backup", group_options={"lease_seconds": 3})
    transact(net, ["r", X, None], replica="n4")  # now n4 knows the map
    transact(net, ["w", X, 1], replica="n4")
    net.partition({"n4"}, set(net.replicas) - {"n4"})
    cut_at = net.now
    response = net.ask("n5", "other", 1, "transaction", "", [["w", X, 2]])
    assert net.run_until(lambda: response.outcome is not None, 8.0)
    assert response.outcome is not None and response.outcome.type == "ok"
    read = net.ask("n4", "reader", 1, "transaction", "", [["r", X, None]])
    net.run(0.1)
    if bugs:
        assert read.outcome == Outcome.ok([["r", X, 1]])  # stale
    else:
        assert read.outcome is None
        assert net.now - cut_at > 2.5


def test_an_excluded_member_returns() -> None:
    net = network(groups="primary-backup")
    net.kill("n5")
    assert transact(net, ["w", X, 1], ["w", Y, 1]).type == "ok"
    assert net[leader_of(net, MAP)].groups[MAP].state.views["group 1"]["members"] == ["n4", "n6"]
    net.restart("n5")
    net.run(2.0)
    net.kill("n4", "n6")
    assert transact(net, ["r", X, None], ["r", Y, None], replica="n5").result == [["r", X, 1], ["r", Y, 1]]


# ---- random faults


def stress(seed: int, replicas: int = 9, protocol: type[Protocol] = Partitioned, **options: Any) -> Counter[str]:
    """Random faults under load, then everything is healed. Raises `ProtocolViolation` if anything was wrong."""
    options = {"move_seconds": 0.5, "group_options": {"snapshot_every": 30}, **options}
    net = FakeNetwork(protocol, replicas, seed, options, machine=Transactions)
    clients = TransactionClients(net, 6, "abcdef")
    faults = RandomFaults(net)
    net.run(1.0)
    for _ in range(25):
        if net.invariants.violations:
            break
        faults.step()
        net.run(faults.random.choice([0.01, 0.05, 0.2, 0.4]))
    net.heal_everything()
    succeeded = clients.outcomes["ok"]
    if not net.run_until(lambda: clients.outcomes["ok"] >= succeeded + 15, 6.0):
        raise ProtocolViolation("no progress within 6 seconds after healing")
    clients.stop()
    if not net.run_until(lambda: clients.open == 0 and is_settled(net), 15.0):
        raise ProtocolViolation("a transaction is still open")
    if net.invariants.violations:
        raise ProtocolViolation(net.invariants.violations[0].sentence)
    if net.world.monitor.unreadable:
        raise ProtocolViolation("the invariants can't read what replicas write")
    result = clients.check()
    if result.verdict != "valid":
        raise ProtocolViolation(f"{result.verdict}: {result.summary}")
    return clients.outcomes


@pytest.mark.slow
@pytest.mark.parametrize("seed", first_is_fast(range(6)))
@pytest.mark.parametrize("replicas", [3, 9])
def test_random_faults(seed: int, replicas: int) -> None:
    groups = ("raft", "multi-paxos", "primary-backup")[seed % 3]
    coordinator = ("replicated", "single")[seed // 3 % 2]
    print(f"seed {seed}, {replicas} replicas, {groups}, {coordinator}")
    assert stress(seed, replicas, groups=groups, coordinator=coordinator)["ok"] > 15


@pytest.mark.long
@pytest.mark.parametrize("bug", sorted(BUGS["partitioned"].keys() - {"named-too-early"}))
def test_random_faults_find_the_seeded_bugs(bug: str) -> None:
    assert_bug_is_found(bug, 40, lambda seed: stress(seed, protocol=with_bugs("partitioned", [bug])))


# ---- the scenarios of the campaign


def scenarios() -> dict[str, RunSpec]:
    cases = load_campaign(builtin_campaigns()["partitioned"])
    return {case.scenario.name: case for case in cases if case.scenario}


def check_case(case: RunSpec) -> str:
    """Simulate a scenario, and report whether it had the expected result."""
    checker = CHECKERS["scenario"]()
    return checker.check(simulate(case).events, check_options(case, LIMITS)).verdict


@pytest.mark.long
@pytest.mark.parametrize("name", scenarios())
def test_scenarios_have_their_expected_results(name: str) -> None:
    assert check_case(scenarios()[name]) == "valid"


LATE_APPOINTMENT = """
systems: {partitioned: {groups: primary-backup}}
workloads: list-append
cluster: simulated
replicas: {map: 3, group 1: 3, group 2: 3}
duration_seconds: 7
clients: {attempts: 1, mode: pinned}
scenario:
  name: a lease is renewed while the next view is uncommitted
  operations:
    - {at_seconds: 1.5, process: 1, replica: n4, f: transaction, key: "", value: [[append, a, 1]]}
    - {at_seconds: 3.8, process: 2, replica: n5, f: transaction, key: "", value: [[append, a, 2]]}
    - {at_seconds: 3.9, process: 1, replica: n4, f: transaction, key: "", value: [[r, a, null]]}
    - {at_seconds: 6, process: 2, replica: n5, f: transaction, key: "", value: [[r, a, null]]}
  faults:
    - {fault: partition, options: {shape: isolate, target: n4}, at_seconds: 2, until_seconds: 3.15}
    - {fault: partition, options: {shape: isolate, target: n4}, at_seconds: 3.4, until_seconds: 5}
  messages:
    n1->n2 append @3.05: late 350
    n1->n2 append @3.15: late 350
    n1->n2 append @3.25: late 350
    n1->n2 append @3.35: late 350
    n1->n3 append @3.05: late 350
    n1->n3 append @3.15: late 350
    n1->n3 append @3.25: late 350
    n1->n3 append @3.35: late 350
"""


@pytest.mark.long
def test_a_primary_gets_no_lease_while_its_successor_is_being_appointed(tmp_path) -> None:
    (tmp_path / "late.yaml").write_text(LATE_APPOINTMENT)
    (case,) = load_campaign(tmp_path / "late.yaml")
    results = [
        event["result"] for event in simulate(case).events if event["type"] == "ok" and event["f"] == "transaction"
    ]
    assert [["r", "a", [1, 2]]] in results and [["r", "a", [1]]] not in results


@pytest.mark.long
def test_without_a_replicated_coordinator_the_transaction_never_finishes() -> None:
    """The same scenario, but the coordinator that dies is not replicated."""
    case = scenarios()["the next leader decides"]
    assert case.scenario is not None
    faults = [
        fault.model_copy(update={"options": {"target": "n1"}}) if fault.fault == "kill" else fault
        for fault in case.scenario.faults
    ]
    options = {**case.system.options, "coordinator": "single"}
    single = case.model_copy(
        update={
            "system": case.system.model_copy(update={"options": options}),
            "scenario": case.scenario.model_copy(update={"faults": faults}),
        }
    )
    assert check_case(single) != "valid"


@pytest.mark.long
def test_without_a_majority_of_each_group_transactions_over_groups_stop() -> None:
    case = scenarios()["one member of every group is dead"]
    assert case.scenario is not None
    fault = case.scenario.faults[-1]
    second = fault.model_copy(update={"options": {"target": "n8"}})
    scenario = case.scenario.model_copy(update={"faults": [*case.scenario.faults, second]})
    assert check_case(case.model_copy(update={"scenario": scenario})) != "valid"
