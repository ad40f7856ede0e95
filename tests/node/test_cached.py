"""The `cached` protocol: its campaign's scenarios with and without each mechanism, messages, options and random faults."""

from __future__ import annotations

import functools
from collections import Counter
from typing import Any

import pytest
from inline_snapshot import snapshot
from pydantic import ValidationError

from rashomon.checking.checkers import CHECKERS
from rashomon.harness.campaign.checks import check_options
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.campaign.locate import builtin_campaigns
from rashomon.harness.invariants import cached as cached_invariants
from rashomon.harness.spec.run import RunSpec
from rashomon.node.machines.transactions import Transactions
from rashomon.node.protocol import Outcome
from rashomon.node.protocols.cached.items import TRANSITIONS
from rashomon.node.protocols.cached.options import CachedOptions
from rashomon.node.protocols.cached.protocol import Cached
from rashomon.node.protocols.cached.server import CacheServer
from rashomon.simulation.simulator.run import SimulationResult, simulate
from tests.support.fake_network import FakeNetwork
from tests.support.snapshots import message_matches
from tests.support.stress import RandomFaults
from tests.support.transaction_clients import LIMITS, TransactionClients

# ---- the scenarios of the campaign


@functools.cache
def scenarios() -> dict[str, RunSpec]:
    return {case.scenario.name: case for case in load_campaign(builtin_campaigns()["cached"]) if case.scenario}


def play(name: str, *bugs: str, **options: Any) -> tuple[str, SimulationResult]:
    """Simulate a scenario, optionally with bugs or other options. Return whether it had the expected result, and the run."""
    case = scenarios()[name]
    system = case.system.model_copy(update={"bugs": list(bugs), "options": {**case.system.options, **options}})
    result = simulate(case.model_copy(update={"system": system}))
    return CHECKERS["scenario"]().check(result.events, check_options(case, LIMITS)).verdict, result


def logged(result: SimulationResult, replica: str, text: str) -> list[float]:
    """Return the times at which a replica logged the given text."""
    return [float(line.split()[0]) for line in result.logs[replica] if text in line]


@pytest.mark.slow
@pytest.mark.parametrize("name", scenarios())
def test_scenarios_have_their_expected_results(name: str) -> None:
    verdict, result = play(name)
    assert (verdict, result.invariant_violations) == ("valid", [])


@pytest.mark.slow
def test_a_deadlock_is_broken(monkeypatch: pytest.MonkeyPatch) -> None:
    assert len(logged(play("a deadlock is broken")[1], "n1", "deadlock: ")) == 1
    monkeypatch.setattr(CacheServer, "_break_deadlock", lambda self: False)
    assert play("a deadlock is broken")[0] != "valid"


def test_locks_in_one_order_have_no_deadlock() -> None:
    assert not logged(play("locks in one order")[1], "n1", "deadlock: ")


def test_each_transition_between_the_five_states() -> None:
    net = network(concurrency="locking", cache="write-back", server="single")
    scenario, names = scenarios()["five states"].scenario, []
    assert scenario is not None
    for operation in scenario.operations:
        before = Counter(net["n2"].status()["details"]["transitions"])
        assert transact(net, operation.replica, *operation.value).type == "ok"
        names.append(set(Counter(net["n2"].status()["details"]["transitions"]) - before))
    assert names == [
        {"fetch", "read", "end of read"},
        {"invalidate"},
        {"fetch to write", "write", "end of write"},
        {"downgrade"},
        {"upgrade", "write", "end of write"},
        {"give up"},
        {"fetch", "read", "upgrade under lock", "end of write"},
    ]
    assert set().union(*names) == set(TRANSITIONS.values())


def test_a_transaction_restarts_when_its_copy_is_called_back() -> None:
    assert len(logged(play("a copy is called back")[1], "n2", ": its copy of x was invalidated")) == 1


@pytest.mark.slow
def test_a_new_server_waits_for_the_lease_of_a_silent_cache() -> None:
    _, result = play("the server is replaced")
    (named,), (serves,) = (logged(result, "n2", text) for text in ("becomes the server of term 2", "serves in term 2"))
    assert named < 4 < 7 < min(logged(result, "n2", "the lease of n5 has expired")) < serves
    assert logged(result, "n2", "caches hold 1 items") == [serves], "the copy of n4"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "bugs", "options"),
    [
        ("a copy is called back", ["invalid-copy-commits"], {}),
        ("an owner needs no server", [], {"cache": "write-through"}),
        ("a callback without an answer", ["commits-before-invalidated"], {}),
        ("the server is replaced", ["serves-during-poll"], {}),
        ("the server is replaced", ["forgets-silent-caches"], {}),
        ("the owner dies", [], {"client_log": "local"}),
    ],
)
def test_a_scenario_fails_without_its_mechanism(name: str, bugs: list[str], options: dict[str, Any]) -> None:
    assert play(name, *bugs, **options)[0] != "valid"


@pytest.mark.slow
def test_a_new_server_that_forgets_the_contents_of_caches_leaves_a_stale_copy(monkeypatch: pytest.MonkeyPatch) -> None:
    on_holds = CacheServer._on_holds
    monkeypatch.setattr(
        CacheServer, "_on_holds", lambda self, holder, message: on_holds(self, holder, message | {"items": {}})
    )
    assert play("the server is replaced")[0] != "valid"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "bug", "invariant"),
    [
        ("locks in one order", "lock-order-ignored", cached_invariants.NO_DEADLOCK),
        ("a callback without an answer", "commits-before-invalidated", cached_invariants.ONE_WRITER),
        ("the server is replaced", "serves-during-poll", cached_invariants.ALL_CACHES_KNOWN),
        ("the server is replaced", "forgets-silent-caches", cached_invariants.LEASES),
        ("the owner dies", "committed-before-copied", cached_invariants.STORED),
    ],
)
def test_each_invariant_detects_its_bug(name: str, bug: str, invariant: str) -> None:
    assert invariant in [violation.invariant for violation in play(name, bug)[1].invariant_violations]


@pytest.mark.slow
def test_the_invariants_notice_a_version_that_is_committed_twice() -> None:
    violations = play("five states", "versions-by-clock", cache="write-through")[1].invariant_violations
    assert cached_invariants.VERSIONS in [violation.invariant for violation in violations]


# ---- messages


def network(**options: Any) -> FakeNetwork:
    """The server n1 and three caches."""
    net = FakeNetwork(Cached, 4, 1, options, machine=Transactions, parts={"server": 1, "cache": 3})
    assert net.run_until(lambda: bool(net.leaders()), 5.0)
    net.run(1.0)
    return net


def transact(net: FakeNetwork, replica: str, *steps: list[Any]) -> Outcome:
    return net.call(replica, "c", net.unique(), "transaction", "", list(steps))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "step", "messages"),
    [
        ({"cache": "none"}, ["r", "x", None], 1),
        ({"cache": "none"}, ["w", "x", 2], 2),
        ({"cache": "write-through"}, ["r", "x", None], 0),
        ({"cache": "write-through"}, ["w", "x", 2], 1),
        ({"cache": "write-back"}, ["w", "x", 2], 0),
        ({"cache": "write-back", "client_log": "replicated"}, ["w", "x", 2], 0),
        ({"cache": "write-back", "concurrency": "locking"}, ["w", "x", 2], 0),
    ],
)
def test_messages_that_a_single_client_sends_to_the_server(
    options: dict[str, Any], step: list[Any], messages: int
) -> None:
    net = network(**options)
    transact(net, "n2", ["w", "x", 1])
    sent: list[str] = []
    net.message_observers.append(lambda _, target, message: sent.append(message["type"]) if target == "n1" else None)
    for _ in range(10):
        assert transact(net, "n2", step).type == "ok"
    assert len([type for type in sent if type != "renew"]) == 10 * messages


def test_a_transaction_reports_whose_response_it_waited_for() -> None:
    net = network(server="single")
    transact(net, "n2", ["r", "x", None])
    net.kill("n2")
    assert transact(net, "n3", ["w", "x", 1]) == Outcome.fail(snapshot("n2 holds x, and hasn't answered the callback"))
    assert transact(net, "n3", ["w", "y", 1]).type == "ok"


@pytest.mark.slow
def test_a_cache_that_can_send_but_not_receive_loses_its_items() -> None:
    net = network()
    transact(net, "n2", ["r", "x", None])
    net.cut("n1", "n2")
    assert "ok" in [transact(net, "n3", ["w", "x", value]).type for value in range(6)]
    assert transact(net, "n2", ["r", "x", None]) == Outcome.fail(snapshot("the cache has no lease"))


@pytest.mark.slow
def test_a_cache_that_has_restarted_gives_back_what_it_owned() -> None:
    net = network(cache="write-back", server="single")
    transact(net, "n2", ["w", "x", 1])
    net.kill("n2")
    net.restart("n2")
    assert transact(net, "n3", ["r", "x", None]).result == [["r", "x", 1]]


def test_a_cache_that_has_restarted_does_not_return_to_an_earlier_server() -> None:
    net = network()
    net["n2"].on_message("n3", {"type": "poll", "term": 2, "life": 1})
    net.run(0.2)
    net.kill("n2")
    net.restart("n2")
    assert transact(net, "n2", ["r", "x", None]) == Outcome.fail(
        snapshot("no server has asked this cache what it holds")
    )


@pytest.mark.slow
def test_a_cache_that_is_cut_off_keeps_a_limited_number_of_messages() -> None:
    net = network(server="single", answer_seconds=0.01, heartbeat_seconds=0.02, retry_seconds=100)
    net.kill("n1")
    assert {transact(net, "n2", ["w", "x", value]).type for value in range(250)} == {"fail"}
    assert net["n2"].cache.channel.backlog == 201


def test_an_overloaded_cache_runs_the_newest_transaction_first() -> None:
    net = network(server="single")
    net.pause("n1")
    for value in range(3):
        net.ask("n2", f"c{value}", 1, "transaction", "", [["append", "x", value]])
        net.run(0.2)
    net.resume("n1")
    net.run(0.5)
    assert transact(net, "n2", ["r", "x", None]).result == [["r", "x", [0, 2, 1]]]


# ---- options


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({"lock_order": True}, snapshot("lock_order needs locks")),
        ({"concurrency": "locking", "cache": "none"}, snapshot("locking needs cached items")),
        ({"client_log": "replicated"}, snapshot("only write-back caches have logs")),
        (
            {"client_log": "replicated", "cache": "write-back", "server": "single"},
            snapshot("a single server does not grant"),
        ),
        ({"lease_seconds": 0.2}, snapshot("expire before they are renewed")),
    ],
)
def test_options_that_contradict_each_other_are_rejected(options: dict[str, Any], reason: str) -> None:
    with pytest.raises(ValidationError, check=message_matches(reason)):
        CachedOptions(**options)


# ---- random faults

COMBINATIONS = [
    {"concurrency": concurrency, "cache": cache, "server": server, "client_log": log}
    for concurrency in ("optimistic", "locking")
    for cache in ("none", "write-through", "write-back")
    for server, log in (("single", "local"), ("leased", "local"), ("leased", "replicated"))
    if (concurrency, cache) != ("locking", "none") and (log == "local" or cache == "write-back")
]


@pytest.mark.long
@pytest.mark.parametrize("seed", range(len(COMBINATIONS)))
def test_random_faults(seed: int) -> None:
    """Unlike explored runs, these runs include kills in the middle of a sync and replicas with parts."""
    options = {**COMBINATIONS[seed % len(COMBINATIONS)], "snapshot_every": 30}
    print(f"seed {seed}, {options}")
    net = FakeNetwork(Cached, 6, seed, options, machine=Transactions, parts={"server": 3, "cache": 3})
    net.run(1.0)
    clients = TransactionClients(net, 6, "abcdef", attempts=1)
    net.run(1.0)
    assert clients.outcomes["ok"] > 0 and set(clients.outcomes) == {"ok"}
    faults = RandomFaults(net)
    for _ in range(20):
        faults.step()
        net.run(faults.random.choice([0.01, 0.05, 0.2, 1.0]))
    net.heal_everything()
    succeeded = clients.outcomes["ok"]
    assert net.run_until(lambda: clients.outcomes["ok"] >= succeeded + 50, 10.0)
    clients.stop()
    assert net.run_until(lambda: clients.open == 0, 5.0)
    assert (net.invariants.violations, net.world.monitor.unreadable) == ([], 0)
    assert clients.check().verdict == "valid"
