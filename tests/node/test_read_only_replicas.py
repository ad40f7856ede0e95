"""Read-only replicas: updating copies, load balancing, client-visible behavior, and seeded bugs that must be found."""

from __future__ import annotations

from typing import Any

import pytest

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.result import CheckResult
from rashomon.harness.campaign.checks import check_options
from rashomon.harness.spec.run import RunSpec
from rashomon.node.bugs import bugs_of, with_bugs
from rashomon.node.protocol import Protocol
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.protocols.read_only_replicas import ReadOnlyReplicas
from rashomon.simulation.simulator.run import SimulationResult, simulate
from tests.support.fake_network import FakeNetwork, PacketFaults
from tests.support.simulations import simulated_spec
from tests.support.steps import wait_for_reply

LIMITS = Limits(20.0, 512)


def network(replicas: int = 3, protocol: type[Protocol] = ReadOnlyReplicas, **options: Any) -> FakeNetwork:
    net = FakeNetwork(protocol, replicas, 1, options)
    net.run(0.3)
    return net


def write(net: FakeNetwork, value: Any, at: str = "n1", key: str = "x") -> None:
    assert wait_for_reply(net, net.ask(at, f"writer at {net.now}", 1, "write", key, value)).type == "ok"


def read(net: FakeNetwork, replica: str, client: str = "reader", key: str = "x") -> Any:
    outcome = wait_for_reply(net, net.ask(replica, client, net.unique(), "read", key))
    assert outcome.type == "ok", outcome
    return outcome.result


# ---- the origin


def test_the_protocol_is_registered_and_the_lowest_number_is_the_origin() -> None:
    assert PROTOCOLS["read-only-replicas"] is ReadOnlyReplicas
    assert network().leaders() == ["n1"]


@pytest.mark.parametrize("replicas", [1, 2, 3, 5])
def test_a_write_on_any_replica_goes_through_the_origin_and_reaches_all(replicas: int) -> None:
    net = network(replicas)
    for value, name in enumerate(net.replicas):
        write(net, value, at=name)
    net.run(0.5)
    assert [net[name].last_update for name in net.replicas] == [replicas] * replicas
    assert [read(net, name) for name in net.replicas] == [replicas - 1] * replicas
    assert not net.invariants.violations


def test_a_change_that_is_sent_again_elsewhere_is_executed_once() -> None:
    net = network()
    copies = [net.ask(name, "c", 1, "cas", "x", [None, 1]) for name in ("n1", "n2", "n3", "n2")]
    assert [wait_for_reply(net, copy).result for copy in copies] == [True] * 4
    assert wait_for_reply(net, net.ask("n3", "c", 0, "write", "x", 7)).type == "info"
    net.kill("n1")
    net.restart("n1")
    assert wait_for_reply(net, net.ask("n2", "c", 1, "cas", "x", [None, 1])).result is True


def test_while_the_origin_is_down_nothing_changes_and_copies_can_be_read() -> None:
    net = network(answer_seconds=1.0)
    write(net, 5)
    net.run(0.5)
    net.kill("n1")
    assert wait_for_reply(net, net.ask("n2", "c", 1, "write", "x", 6)).type == "info"
    assert read(net, "n2") == read(net, "n3") == 5
    net.restart("n1")
    write(net, 7, at="n2")
    net.run(0.5)
    assert read(net, "n3") == 7 and not net.invariants.violations


# ---- push


def test_a_copy_is_stale_until_it_receives_a_push() -> None:
    net = network(balancer="none", push_seconds=0.5)
    write(net, 1)
    net.run(1.0)
    net.run_until(lambda: len(net["n1"].sent) == 2, 1.0)
    write(net, 2)
    assert (read(net, "n1"), read(net, "n2")) == (2, 1)
    net.run(0.6)
    assert read(net, "n2") == 2


def test_a_copy_that_was_cut_off_is_sent_the_updates_that_it_missed() -> None:
    net = network(balancer="none")
    net.partition({"n1", "n2"}, {"n3"})
    for value in range(10):
        write(net, value)
    net.run(0.5)
    assert (read(net, "n2"), read(net, "n3")) == (9, None)
    net.heal()
    assert net.run_until(lambda: net["n3"].last_update == 10, 2.0)
    assert read(net, "n3") == 9 and not net.invariants.violations


@pytest.mark.slow
def test_lost_and_late_updates_are_sent_again_and_taken_in_order() -> None:
    net = network(5)
    net.packet_faults = PacketFaults(loss=0.2, duplication=0.2, late=0.2)
    for value in range(30):
        write(net, value, key=f"k{value % 3}")
    net.packet_faults = PacketFaults()
    assert net.run_until(lambda: {net[name].last_update for name in net.replicas} == {30}, 5.0)
    assert len({net[name].status()["digest"] for name in net.replicas}) == 1 and not net.invariants.violations


@pytest.mark.slow
def test_a_copy_keeps_its_disk_state_and_a_new_copy_gets_a_state_transfer() -> None:
    net = network(balancer="none", compact_every=10)
    for value in range(40):
        write(net, value, key=f"k{value % 3}")
    net.run(1.0)
    assert all(len(host.disk.durable) <= 20 for host in net.hosts.values())
    net.kill("n1", "n2", "n3")
    net.hosts["n3"].disk.wipe()
    net.invariants.wiped(net.world.time_ns, "n3")
    net.restart("n2", "n3")
    net.run(0.1)
    assert read(net, "n2", key="k0") == 39 and read(net, "n3", key="k0") is None
    net.restart("n1")
    assert net.run_until(lambda: net["n3"].last_update == 40, 3.0)
    assert read(net, "n3", key="k0") == 39


# ---- pull


def test_a_fetched_response_is_used_for_its_time_to_live_and_no_longer() -> None:
    net = network(balancer="none", spread="pull", ttl_seconds=1.0)
    write(net, 1)
    assert read(net, "n2") == 1
    write(net, 2)
    assert (read(net, "n2"), read(net, "n3")) == (1, 2)
    net.run(1.0)
    assert read(net, "n2") == 2


def test_concurrent_reads_share_one_fetch() -> None:
    net = network(balancer="none", spread="pull")
    write(net, 1)
    net.sent.clear()
    responses = [net.ask("n2", f"c{number}", 1, "read", "x") for number in range(5)]
    assert [wait_for_reply(net, response).result for response in responses] == [1] * 5
    assert net.sent["fetch"] == 1


@pytest.mark.parametrize("serve_stale", [False, True])
def test_a_copy_that_cannot_reach_the_origin_rejects_reads_or_serves_stale_data(serve_stale: bool) -> None:
    net = network(balancer="none", spread="pull", ttl_seconds=0.2, answer_seconds=1.0, serve_stale=serve_stale)
    write(net, 1)
    assert read(net, "n2") == 1
    net.kill("n1")
    net.run(0.5)
    late = wait_for_reply(net, net.ask("n2", "c", 1, "read", "x"))
    assert (late.type, late.result) == (("ok", 1) if serve_stale else ("fail", None))


# ---- balancers


def test_a_hardware_balancer_sends_each_read_to_the_next_copy() -> None:
    net = network(4)
    write(net, 1)
    net.run(0.5)
    net.sent.clear()
    for _ in range(9):
        assert read(net, "n1") == 1
    assert net.sent["read"] == 9
    assert net["n1"].turn >= 9


def test_a_hardware_balancer_skips_a_silent_copy() -> None:
    net = network(3, retry_seconds=0.2)
    write(net, 1)
    net.run(0.5)
    net.kill("n3")
    began = net.now
    assert [read(net, "n1") for _ in range(4)] == [1] * 4
    assert net.now - began < 1.0, "at most one delay for each read that met the dead copy"


def test_a_dns_client_stays_with_its_copy_until_the_address_expires() -> None:
    net = network(3, balancer="dns", dns_seconds=4.0)
    write(net, 1)
    net.run(0.5)
    assert read(net, "n1", "c") == 1
    home = net["n1"].addresses["c"].replica
    net.kill(home)
    waiting = net.ask("n1", "c", 2, "read", "x")
    net.run(2.0)
    assert waiting.outcome is None and home not in net["n1"].detector.alive()
    assert read(net, "n1", "newcomer") == 1
    assert wait_for_reply(net, waiting).result == 1
    assert net["n1"].addresses["c"].replica != home


def test_without_copies_the_origin_responds() -> None:
    net = network(3)
    write(net, 1)
    net.kill("n2", "n3")
    net.run(2.0)
    assert read(net, "n1") == 1


# ---- client-visible behavior


def run(seed: int = 1, **changes: Any) -> tuple[RunSpec, SimulationResult]:
    options, bugs, together = changes.pop("options", {}), changes.pop("bugs", []), changes.pop("together", 6)
    spec = simulated_spec(
        seed=seed,
        system={"name": "read-only-replicas", "options": options, "bugs": bugs},
        workload={"name": "register", "options": {"cas": 0, "read": 7, "processes_per_key": together}},
        **{"duration_seconds": 3.0, "clients": {"concurrency": 6, "rate_per_second": 100}, **changes},
    )
    return spec, simulate(spec, statuses=False)


def run_checker(checker: str, spec: RunSpec, simulated: SimulationResult) -> CheckResult:
    result: CheckResult = CHECKERS[checker]().check(simulated.events, check_options(spec, LIMITS))
    return result


SPREADS: list[dict[str, Any]] = [
    {"spread": "push", "balancer": "hardware"},
    {"spread": "push", "balancer": "dns", "dns_seconds": 0.7},
    {"spread": "pull", "balancer": "hardware"},
    {"spread": "pull", "balancer": "none"},
]


@pytest.mark.long
@pytest.mark.parametrize("options", SPREADS, ids=lambda options: " ".join(map(str, options.values())))
def test_reads_are_stale_and_not_linearizable_and_no_invariant_is_violated(options: dict[str, Any]) -> None:
    spec, simulated = run(options=options)
    assert run_checker("linearizable", spec, simulated).verdict == "violation"
    stale = run_checker("staleness", spec, simulated)
    assert stale.verdict == "valid" and stale.statistics["stale"] > 20
    assert not simulated.invariant_violations and simulated.stalled is None


@pytest.mark.long
def test_balancers_differ_in_how_often_reads_go_back_in_time() -> None:
    back = {
        balancer: run_checker("staleness", *run(options={"balancer": balancer, "push_seconds": 0.2})).statistics[
            "back_in_time"
        ]
        for balancer in ("hardware", "dns")
    }
    assert back["dns"] <= back["hardware"]


@pytest.mark.slow
def test_with_push_and_no_faults_the_lag_is_one_period_plus_the_network_delay() -> None:
    spec, simulated = run(options={"push_seconds": 0.3}, checks={"staleness_limit_ms": 320})
    stale = run_checker("staleness", spec, simulated)
    assert stale.verdict == "valid" and 100 < stale.statistics["most_ms"] <= 320


ROUGH: dict[str, Any] = {
    "name": "rough",
    "streams": [
        {"choices": [{"fault": "kill", "options": {"target": "one"}, "for_seconds": 0.5}], "every_seconds": 0.9},
        {"choices": [{"fault": "partition", "for_seconds": 0.6}], "every_seconds": 1.1, "first_seconds": 0.5},
        {"choices": [{"fault": "pause", "options": {"target": "one"}, "for_seconds": 0.7}], "every_seconds": 0.8},
        {"choices": [{"fault": "latency", "options": {"latency_ms": 300}, "for_seconds": 0.6}], "every_seconds": 1.3},
    ],
}

HURRIED = {"concurrency": 9, "rate_per_second": 150, "timeout_seconds": 0.6}


def bounded(seed: int) -> int:
    """Do a run with faults, and check that no read is staler than the time to live. Return the number of stale reads."""
    options = {"spread": "pull", "ttl_seconds": 0.3, "retry_seconds": 0.1}
    lossy = {"delay_ms": 5, "jitter_ms": 20, "lost": 0.02, "late": 0.05, "late_ms": 500}
    limit = {"staleness_limit_ms": 301}
    spec, simulated = run(
        seed, options=options, nemesis=ROUGH, simulation=lossy, checks=limit, replicas=3 + seed % 2, clients=HURRIED
    )
    stale = run_checker("staleness", spec, simulated)
    assert stale.verdict == "valid" and not simulated.invariant_violations, f"seed {seed}: {stale.sentence}"
    return int(stale.statistics["stale"])


@pytest.mark.long
def test_time_to_live_bounds_staleness_under_random_faults() -> None:
    assert sum(bounded(seed) for seed in range(3)) > 20


@pytest.mark.long
def test_time_to_live_bounds_staleness_under_many_random_faults() -> None:
    assert sum(bounded(seed) for seed in range(100, 130)) > 200


def test_a_read_waits_for_a_newer_fetch_if_the_response_was_long_in_flight() -> None:
    net = network(3, balancer="none", spread="pull", ttl_seconds=0.5, retry_seconds=5.0)
    write(net, "old")
    net.packet_faults = PacketFaults(min_delay_seconds=0.4, max_delay_seconds=0.4)
    early = net.ask("n2", "early", 1, "read", "x")
    # At 0.4 s the read arrives, and the copy sends a request to the origin. The origin responds at 0.8 s, and the
    # response arrives at 1.2 s.
    net.run(1.15)
    net.packet_faults = PacketFaults()
    write(net, "new")
    late = net.ask("n2", "late", 1, "read", "x")
    assert (wait_for_reply(net, early).result, wait_for_reply(net, late).result) == ("old", "new")


# ---- seeded bugs


def found(bug: str) -> str | None:
    """Return the problems that the staleness checker or an invariant finds in a run with the bug."""
    options = {"spread": "pull"} if bug == "time-to-live-never-ends" else {}
    lossy = {"delay_ms": 1, "lost": 0.05, "overtaking": 0.2}
    limit = {"staleness_limit_ms": 1500}
    spec, simulated = run(bugs=[bug], together=1, options=options, simulation=lossy, checks=limit)
    if simulated.invariant_violations:
        return simulated.invariant_violations[0].invariant
    stale = run_checker("staleness", spec, simulated)
    return stale.findings[0].anomaly if stale.findings else None


FOUND = {
    "time-to-live-never-ends": "stale read",
    "copies-skip-gaps": "an update's number names one update",
    "copies-take-writes": "an update's number names one update",
    "no-idempotence": "a request is executed once",
}


@pytest.mark.slow
@pytest.mark.parametrize("bug", FOUND)
def test_a_bug_is_found(bug: str) -> None:
    assert found(bug) == FOUND[bug]


def test_every_bug_is_covered_by_a_test() -> None:
    own = [name for name, place in bugs_of("read-only-replicas").paths.items() if ".host:" not in place]
    assert sorted(FOUND) == sorted(own)
    assert all(issubclass(with_bugs("read-only-replicas", [bug]), ReadOnlyReplicas) for bug in FOUND)
