"""Log shipping: stored and executed entries, promotion, runs with faults, and seeded bugs that these runs must find."""

from __future__ import annotations

from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.node.bugs import bugs_of, with_bugs
from rashomon.node.protocol import Protocol
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.protocols.log_shipping import LogShipping
from tests.support.fake_network import FakeNetwork
from tests.support.faulty_runs import faulty_run_spec, find_problem
from tests.support.snapshots import message_contains
from tests.support.tiers import first_is_fast

BUSY: dict[str, Any] = {"heartbeat_seconds": 0.05, "failure_timeout_seconds": 0.3}
NEVER: dict[str, Any] = {**BUSY, "apply_seconds": 1000.0}
"""Nothing is executed in the background."""


def network(replicas: int = 3, protocol: type[Protocol] = LogShipping, **options: Any) -> FakeNetwork:
    net = FakeNetwork(protocol, replicas, 1, {**BUSY, **options})
    wait_for_primary(net, "n1")
    return net


def wait_for_primary(net: FakeNetwork, primary: str) -> None:
    """Wait until this replica is the primary, and all running replicas follow it."""

    def settled() -> bool:
        up = [name for name, host in net.hosts.items() if host.state != "down"]
        return net.leaders() == [primary] and all(net[name].active and net[name].view.primary == primary for name in up)

    assert net.run_until(settled, 10.0), net.log()


def write(net: FakeNetwork, replica: str, count: int, keys: int = 7) -> None:
    for number in range(1, count + 1):
        outcome = net.call(replica, f"writer at {replica}", number, "write", f"k{number % keys}", number)
        assert outcome.type == "ok"


def to_replay(net: FakeNetwork, replica: str) -> int:
    details = net[replica].status()["details"]
    return int(details["to_replay"])


# ---- the log


def test_the_protocol_is_registered() -> None:
    assert PROTOCOLS["log-shipping"] is LogShipping


@pytest.mark.slow
def test_a_backup_stores_acknowledged_writes_without_executing_them() -> None:
    net = network(**NEVER)
    write(net, "n1", 5)
    for backup in ("n2", "n3"):
        status = net[backup].status()
        assert (status["log_index"], status["commit_index"], to_replay(net, backup)) == (5, 0, 5)
        assert sum(b'"entry"' in text for text in net.hosts[backup].disk.durable) >= 5
    assert not net.invariants.violations


@pytest.mark.slow
def test_an_active_backup_executes_its_log_in_the_background() -> None:
    net = network()
    write(net, "n1", 5)
    assert net.run_until(lambda: to_replay(net, "n2") == to_replay(net, "n3") == 0, 1.0)
    assert len({net[name].status()["digest"] for name in net.replicas}) == 1


@pytest.mark.slow
@pytest.mark.parametrize("options", [{"passive": True}, {"apply_seconds": 1000.0}], ids=["passive", "slow"])
def test_a_promoted_backup_replays_first(options: dict[str, Any]) -> None:
    net = network(**options)
    write(net, "n1", 20)
    net.kill("n1")
    wait_for_primary(net, "n2")
    assert "replays 20 updates" in net.log()
    assert [net.call("n2", "r", number, "read", f"k{number % 7}").result for number in range(14, 21)] == list(
        range(14, 21)
    )
    assert not net.invariants.violations


@pytest.mark.slow
def test_without_the_replay_acknowledged_writes_are_lost() -> None:
    net = network(protocol=with_bugs("log-shipping", ["promoted-without-replay"]), passive=True)
    write(net, "n1", 20)
    net.kill("n1")
    wait_for_primary(net, "n2")
    assert net.call("n2", "r", 1, "read", "k6").result is None
    assert net.invariants.violations


@pytest.mark.slow
def test_a_request_retried_on_the_promoted_backup_is_not_executed_again() -> None:
    net = network(passive=True)
    assert net.call("n1", "c", 1, "cas", "x", [None, 1]).result is True
    net.kill("n1")
    wait_for_primary(net, "n2")
    assert net.call("n2", "c", 1, "cas", "x", [None, 1]).result is True
    assert net.call("n2", "d", 1, "read").result == 1


@pytest.mark.slow
@pytest.mark.parametrize("passive", [False, True])
def test_the_logs_on_disk_are_enough_after_all_replicas_crash(passive: bool) -> None:
    net = network(passive=passive, **NEVER)
    write(net, "n1", 20)
    net.kill(*net.replicas)
    net.restart("n2", "n3")
    net.run(2.0)
    assert net.leaders() == [], "n1 may know more"
    net.restart("n1")
    wait_for_primary(net, "n1")
    assert net.call("n1", "r", 1, "read", "k6").result == 20
    assert not net.invariants.violations


@pytest.mark.slow
def test_the_last_of_three_replicas_still_has_all_data() -> None:
    net = network(passive=True)
    write(net, "n1", 10)
    net.kill("n1")
    wait_for_primary(net, "n2")
    write(net, "n2", 10)
    net.kill("n2")
    wait_for_primary(net, "n3")
    write(net, "n3", 3)
    assert net.call("n3", "r", 1, "read", "k1").result == 1 and net.call("n3", "r", 2, "read", "k4").result == 4
    assert not net.invariants.violations


@pytest.mark.slow
def test_a_returning_replica_gets_a_state_transfer_and_logs_from_there() -> None:
    net = network(passive=True)
    write(net, "n1", 5)
    net.kill("n3")
    net.run(1.0)
    net.restart("n3")
    wait_for_primary(net, "n1")
    for number in range(1, 4):
        assert net.call("n1", "c", number, "write", "x", number).type == "ok"
    assert net["n3"].applied == 8 and to_replay(net, "n3") >= 3


# ---- checkpoints


@pytest.mark.slow
@pytest.mark.parametrize("options", first_is_fast([{}, {"passive": True}]), ids=["active", "passive"])
def test_logs_are_truncated_at_a_checkpoint_without_losing_data(options: dict[str, Any]) -> None:
    net = network(compact_every=20, **options)
    write(net, "n1", 200)
    net.run(0.5)
    assert all(len(host.disk.durable) <= 70 for host in net.hosts.values())
    assert all(to_replay(net, name) <= 40 for name in net.replicas)
    net.kill("n1")
    wait_for_primary(net, "n2")
    assert [net.call("n2", "r", number, "read", f"k{number % 7}").result for number in range(194, 201)] == [
        *range(194, 201)
    ]
    assert net["n2"].applied == 200 and not net.invariants.violations


def test_a_late_checkpoint_undoes_nothing() -> None:
    net = network(passive=True)
    write(net, "n1", 5)
    old = {**net["n1"]._state(), "view": list(net["n1"].view)}
    write_more = net.call("n1", "d", 1, "write", "k5", "new")
    assert write_more.type == "ok"
    net["n2"].on_message("n1", old)
    assert (net["n2"].applied, to_replay(net, "n2")) == (6, 1)
    net["n2"].on_message("n1", old)
    assert (net["n2"].applied, to_replay(net, "n2")) == (6, 1)
    net.kill("n1")
    wait_for_primary(net, "n2")
    assert net.call("n2", "r", 1, "read", "k5").result == "new"


def test_passive_backups_cannot_serve_reads() -> None:
    with pytest.raises(ValueError, check=message_contains(snapshot("cannot serve reads: set `reads: primary`"))):
        LogShipping.Options(passive=True, reads="any")


# ---- randomized runs

PASSIVE: dict[str, Any] = {"passive": True}
SLOW: dict[str, Any] = {"apply_seconds": 0.7}


@pytest.mark.long
@pytest.mark.parametrize("options", [PASSIVE, SLOW], ids=["passive", "slow"])
def test_safe_under_crashes(options: dict[str, Any]) -> None:
    assert find_problem(faulty_run_spec("log-shipping", 1, **options)) is None


@pytest.mark.long
@pytest.mark.parametrize("options", [{}, PASSIVE, SLOW], ids=["usual", "passive", "slow"])
def test_safe_under_many_crashes(options: dict[str, Any]) -> None:
    for seed in range(10):
        assert find_problem(faulty_run_spec("log-shipping", seed, **options)) is None, f"seed {seed}"


FOUND: dict[str, tuple[int, dict[str, Any]]] = {
    "promoted-without-replay": (3, PASSIVE),
    "log-cut-too-early": (5, {"apply_seconds": 1.0, "compact_every": 10}),
    "acknowledges-before-backups": (3, {}),
    "returns-without-state": (8, {}),
    "applies-out-of-order": (5, {}),
}
FOUND_LATE: dict[str, tuple[int, dict[str, Any]]] = {"stale-backup-promoted": (40, {}), "no-idempotence": (30, {})}


def found(bug: str, limit: int, options: dict[str, Any]) -> None:
    for seed in range(limit):
        found_problem = find_problem(faulty_run_spec("log-shipping", seed, [bug], **options), stop_at_violation=True)
        if found_problem is not None:
            print(f"{bug}, seed {seed}: {found_problem}")
            return
    pytest.fail(f"{bug} went unnoticed in {limit} runs")


@pytest.mark.slow
@pytest.mark.parametrize("bug", first_is_fast(FOUND))
def test_a_bug_is_found(bug: str) -> None:
    found(bug, *FOUND[bug])


@pytest.mark.long
@pytest.mark.parametrize("bug", FOUND_LATE)
def test_a_rare_bug_is_found(bug: str) -> None:
    found(bug, *FOUND_LATE[bug])


def test_every_bug_is_covered_by_a_test() -> None:
    own = [name for name, place in bugs_of("log-shipping").paths.items() if ".host:" not in place]
    assert sorted([*FOUND, *FOUND_LATE]) == sorted(own)
