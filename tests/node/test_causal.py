"""Causal replication: effects never precede their causes, and replicas converge. Random faults must find the seeded bugs."""

from __future__ import annotations

from typing import Any

import pytest

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import Limits
from rashomon.harness.campaign.checks import check_options
from rashomon.harness.spec.run import RunSpec
from rashomon.node.bugs import bugs_of, with_bugs
from rashomon.node.protocol import Protocol
from rashomon.node.protocols import PROTOCOLS, causal
from rashomon.node.protocols.causal import Causal
from rashomon.simulation.simulator.run import SimulationResult, simulate
from tests.support.fake_network import FakeNetwork, PacketFaults
from tests.support.simulations import STORM, simulated_spec

LIMITS = Limits(20.0, 512)


def network(replicas: int = 3, protocol: type[Protocol] = Causal, **options: Any) -> FakeNetwork:
    net = FakeNetwork(protocol, replicas, 1, options)
    net.run(0.3)
    return net


def write(net: FakeNetwork, replica: str, key: str, value: Any) -> None:
    assert net.call(replica, f"client of {replica}", net.unique(), "write", key, value).type == "ok"


def read(net: FakeNetwork, replica: str, key: str) -> Any:
    outcome = net.call(replica, f"client of {replica}", net.unique(), "read", key)
    assert outcome.type == "ok"
    return outcome.result


def have_converged(net: FakeNetwork) -> bool:
    return len({(net[name].status()["commit_index"], net[name].status()["digest"]) for name in net.replicas}) == 1


# ---- individual rules


def test_the_protocol_is_registered_and_has_no_leader() -> None:
    assert PROTOCOLS["causal"] is Causal and Causal.leader_role is None


@pytest.mark.slow
def test_a_replica_catches_up_when_its_backlog_exceeds_the_buffer(monkeypatch: pytest.MonkeyPatch) -> None:
    """The update that all buffered updates wait for may find the buffer full every time that it is sent."""
    monkeypatch.setattr(causal, "WAITING_LIMIT", 100)
    net = network(5)
    net.partition({"n1"}, {"n2", "n3", "n4", "n5"})
    for number in range(60):
        for name in ("n2", "n3", "n4", "n5"):
            net.ask(name, f"client of {name}", number, "write", "x", f"{name} {number}")
        net.run(0.02)
    net.run(1.0)
    net.heal()
    assert net.run_until(lambda: have_converged(net), 5.0), net["n1"].vector
    assert not net.invariants.violations


@pytest.mark.parametrize("replicas", [1, 2, 3, 5])
def test_a_write_is_visible_locally_at_once_and_everywhere_eventually(replicas: int) -> None:
    net = network(replicas)
    for number, name in enumerate(net.replicas):
        write(net, name, f"k{number}", number)
        assert read(net, name, f"k{number}") == number
    assert net.run_until(lambda: have_converged(net), 1.0)
    assert [read(net, name, "k0") for name in net.replicas] == [0] * replicas
    assert not net.invariants.violations


def test_an_isolated_replica_keeps_serving() -> None:
    net = network()
    net.partition({"n1"}, {"n2"}, {"n3"})
    for name in net.replicas:
        write(net, name, "x", name)
        assert read(net, name, "x") == name
    net.heal()
    assert net.run_until(lambda: have_converged(net), 2.0)
    assert len({read(net, name, "x") for name in net.replicas}) == 1 and not net.invariants.violations


def test_operations_that_need_consensus_fail_definitely() -> None:
    assert network().call("n1", "c", 1, "cas", "x", [None, 1]).type == "fail"


def read_effect_and_cause(protocol: type[Protocol]) -> tuple[Any, Any]:
    """n1 writes a question, n2 reads it and writes an answer, and n3 hears only from n2.

    Return the answer and the question as n3 reads them.
    """
    net = network(3, protocol)
    net.cut("n1", "n3")
    net.message_observers.append(lambda source, target, message: None)
    write(net, "n1", "question", "?")
    assert net.run_until(lambda: net["n2"].vector["n1"] == 1, 1.0)
    net.cut("n2", "n1")
    # n2 also forwards the question. That message must be lost, or n3 would not have to wait.
    kept = net["n2"].kept["n1"].pop(1)
    assert read(net, "n2", "question") == "?"
    net["n2"]._send = lambda *_: None
    write(net, "n2", "answer", "!")
    update = next(iter(net["n2"].kept["n2"].values()))
    net["n3"].on_message("n2", {"type": "updates", "updates": [list(update)]})
    seen = read(net, "n3", "answer"), read(net, "n3", "question")
    net["n3"].on_message("n1", {"type": "updates", "updates": [list(kept)]})
    assert (read(net, "n3", "answer"), read(net, "n3", "question")) == ("!", "?")
    return seen


def test_an_effect_is_not_visible_before_its_cause() -> None:
    assert read_effect_and_cause(Causal) == (None, None)


@pytest.mark.parametrize("bug", ["ignores-causes", "forgets-what-was-read"])
def test_with_these_bugs_an_effect_is_visible_before_its_cause(bug: str) -> None:
    assert read_effect_and_cause(with_bugs("causal", [bug])) == ("!", None)


def test_all_replicas_choose_the_same_winner_among_concurrent_writes() -> None:
    net = network(5)
    for name in net.replicas:
        net.ask(name, f"client of {name}", 1, "write", "x", name)
    net.run(0.05)
    assert {read(net, name, "x") for name in net.replicas} == set(net.replicas)
    assert net.run_until(lambda: have_converged(net), 2.0)
    assert {read(net, name, "x") for name in net.replicas} == {"n5"}


def test_all_replicas_forward_an_update_when_its_writer_is_down() -> None:
    net = network()
    net.cut("n1", "n3")
    write(net, "n1", "x", 1)
    assert net.run_until(lambda: net["n2"].vector["n1"] == 1, 1.0)
    net.kill("n1")
    assert net.run_until(lambda: net["n3"].vector["n1"] == 1, 2.0)
    assert read(net, "n3", "x") == 1


@pytest.mark.slow
def test_a_retried_write_is_executed_once() -> None:
    net = network()
    responses = [net.ask("n1", "c", 1, "write", "x", 1) for _ in range(3)]
    net.run(0.1)
    assert [response.outcome.type for response in responses if response.outcome] == ["ok"] * 3
    write(net, "n1", "x", 2)
    net.kill("n1")
    net.restart("n1")
    assert net.call("n1", "c", 1, "write", "x", 1).type == "ok"
    assert read(net, "n1", "x") == 2
    assert net.call("n1", "c", 0, "write", "x", 3).type == "info"


@pytest.mark.slow
def test_lost_messages_are_recovered() -> None:
    net = network(5)
    net.packet_faults = PacketFaults(loss=0.3, duplication=0.2, late=0.2)
    for number in range(40):
        write(net, f"n{number % 5 + 1}", f"k{number % 3}", number)
        net.run(0.02)
    net.packet_faults = PacketFaults()
    assert net.run_until(lambda: have_converged(net), 5.0)
    assert not net.invariants.violations


def test_the_journal_is_compacted_and_a_replica_that_is_far_behind_gets_a_state_transfer() -> None:
    net = network(3, compact_every=20)
    net.partition({"n1", "n2"}, {"n3"})
    write(net, "n3", "mine", 1)
    for number in range(60):
        write(net, "n1", f"k{number % 3}", number)
    net.run(1.0)
    assert all(len(host.disk.durable) <= 40 for host in net.hosts.values())
    net.kill("n1", "n2")
    net.restart("n1", "n2")
    assert read(net, "n1", "k2") == 59
    net.heal()
    assert net.run_until(lambda: have_converged(net), 3.0)
    assert read(net, "n3", "k2") == 59 and read(net, "n1", "mine") == 1
    assert net.sent["state"] > 0 and not net.invariants.violations


# ---- client-visible behavior


TRIANGLES: dict[str, Any] = {
    "name": "triangles",
    "streams": [
        {
            "choices": [{"fault": "partition", "options": {"shape": "bridge"}, "for_seconds": 0.7}],
            "every_seconds": 0.9,
            "first_seconds": 0.2,
        }
    ],
}
"""Two replicas cannot reach each other, but both reach a third. An update can then arrive before its causes."""


def run(seed: int, bugs: tuple[str, ...] = (), **changes: Any) -> tuple[RunSpec, SimulationResult]:
    rough = {"delay_ms": 1, "jitter_ms": 10, "lost": 0.01, "overtaking": 0.3, "duplicated": 0.05}
    options = {"spread_seconds": 0.03, "heartbeat_seconds": 0.4, "compact_every": 40}
    spec = simulated_spec(
        seed=seed,
        system={"name": "causal", "options": options, "bugs": list(bugs)},
        workload={"name": "causal", "options": {"processes_per_key": 9}},
        **{
            "clients": {"concurrency": 9, "rate_per_second": 300, "mode": "pinned", "timeout_seconds": 0.4},
            "nemesis": STORM,
            "simulation": rough,
            "duration_seconds": 3.0,
            **changes,
        },
    )
    return spec, simulate(spec, statuses=False)


def verdict(checker: str, spec: RunSpec, simulated: SimulationResult) -> str:
    return str(CHECKERS[checker]().check(simulated.events, check_options(spec, LIMITS)).verdict)


def assert_no_violation(seed: int, **changes: Any) -> None:
    print(f"seed {seed}")
    spec, simulated = run(seed, **changes)
    assert not simulated.invariant_violations and simulated.stalled is None
    assert verdict("causal", spec, simulated) == verdict("convergent", spec, simulated) == "valid"


@pytest.mark.long
@pytest.mark.parametrize("seed", range(2))
def test_causality_holds_under_random_faults(seed: int) -> None:
    assert_no_violation(seed)


@pytest.mark.long
@pytest.mark.parametrize("block", range(2))
def test_causality_holds_under_many_random_faults(block: int) -> None:
    for seed in range(100 + 10 * block, 110 + 10 * block):
        assert_no_violation(seed, replicas=3 + seed % 3, nemesis=TRIANGLES if seed % 2 else STORM)


@pytest.mark.long
def test_causal_replication_is_not_linearizable() -> None:
    spec, simulated = run(1, nemesis={"name": "none"})
    assert verdict("linearizable", spec, simulated) == "violation"


FOUND = {
    "ignores-causes": 2,
    "forgets-what-was-read": 5,
    "skips-updates": 3,
    "last-to-arrive-wins": 2,
    "counts-only-its-own": 3,
}


@pytest.mark.long
@pytest.mark.parametrize("bug", FOUND)
def test_a_bug_is_found(bug: str) -> None:
    for seed in range(FOUND[bug]):
        spec, simulated = run(seed, (bug,), nemesis=STORM if bug == "skips-updates" else TRIANGLES)
        found = {checker for checker in ("causal", "convergent") if verdict(checker, spec, simulated) == "violation"}
        print(
            f"{bug}, seed {seed}: {sorted(found)}, {[violation.invariant for violation in simulated.invariant_violations]}"
        )
        if found or simulated.invariant_violations:
            return
    pytest.fail(f"{bug} went unnoticed in {FOUND[bug]} runs")


def test_every_bug_is_covered_by_a_test() -> None:
    own = [name for name, place in bugs_of("causal").paths.items() if ".host:" not in place]
    assert sorted(FOUND) == sorted(own)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(2))
def test_clients_of_one_key_see_that_replicas_disagree(seed: int) -> None:
    """With 3 replicas and 10 clients, all clients of a key used to contact the same replica, so their reads were
    consistent.
    """
    spec = simulated_spec(
        seed=seed,
        system={"name": "causal"},
        workload={"name": "register", "options": {"cas": 0, "final_reads_per_key": 0}},
        clients={"concurrency": 10, "rate_per_second": 200, "mode": "pinned"},
        replicas=3,
        duration_seconds=3.0,
    )
    assert verdict("linearizable", spec, simulate(spec, statuses=False)) == "violation"
