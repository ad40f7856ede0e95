"""Leased primary: the rules of the lease, random faults with skewed clocks, and seeded bugs that must be found."""

from __future__ import annotations

from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.node.bugs import bugs_of, with_bugs
from rashomon.node.protocol import Protocol
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.protocols.leased_primary import LeasedPrimary
from tests.support.fake_clients import Clients
from tests.support.fake_network import FakeNetwork
from tests.support.raft_invariants import RaftInvariants
from tests.support.snapshots import message_contains
from tests.support.stress import ProtocolViolation, RandomFaults, assert_bug_is_found, runs_until_found, stress

FAST = {
    "heartbeat_seconds": 0.05,
    "election_seconds": 0.1,
    "lease_seconds": 0.4,
    "max_drift": 0.2,
    "retry_seconds": 0.1,
    "answer_seconds": 2.0,
    "snapshot_every": 50,
}


class Drifting(RandomFaults):
    """The usual faults with the maximum allowed clock drift. The primary is often cut off under load."""

    drift = 0.19

    def __init__(self, net: FakeNetwork) -> None:
        super().__init__(net)
        for name in net.replicas:
            net.set_clock_rate(name, 1.0 + self.random.choice([-self.drift, 0.0, self.drift]))

    def step(self) -> None:
        if self.random.random() < 0.4:
            self.maroon()
        else:
            super().step()

    def maroon(self) -> None:
        """Isolate the leader for about as long as a lease."""
        leaders = self.net.leaders()
        self.net.heal()
        for chief in leaders:
            self.net.partition({chief}, set(self.net.replicas) - {chief})
        self.net.run(self.random.uniform(0.3, 1.2))
        self.net.restart(*self.net.replicas)
        if self.random.random() < 0.5:
            self.net.heal()


class Racing(Drifting):
    """Faults with clock drift far beyond the allowed bound."""

    drift = 0.6


def make_clients(net: FakeNetwork) -> Clients:
    return Clients(net, 6, keys=("x", "y"), pause_seconds=0.02, patience_seconds=0.3, duplicated=0.05)


def make_pinned_clients(net: FakeNetwork) -> Clients:
    """Clients that keep reading at a primary that is cut off, instead of moving on to the next one."""
    return Clients(net, 6, keys=("x", "y"), pause_seconds=0.02, patience_seconds=0.1, attempts=1, homes=net.replicas)


def run(
    seed: int, protocol: type[Protocol] = LeasedPrimary, random_faults: type[RandomFaults] = Drifting
) -> tuple[FakeNetwork, Clients]:
    replicas = 3 + 2 * (seed % 2)
    invariants = RaftInvariants if protocol is LeasedPrimary and random_faults is Drifting else None
    clients = make_pinned_clients if random_faults is Racing else make_clients
    return stress(protocol, seed, replicas, FAST, invariants, make_clients=clients, random_faults=random_faults)


def network(replicas: int = 3, seed: int = 1, protocol: type[Protocol] = LeasedPrimary, **options: Any) -> FakeNetwork:
    net = FakeNetwork(protocol, replicas, seed, options)
    assert net.run_until(lambda: len(net.leaders()) == 1 and net[net.leaders()[0]]._has_lease(), 5.0), net.log()
    net.run(0.5)
    return net


def test_the_protocol_is_registered_and_has_a_leader_role() -> None:
    assert PROTOCOLS["leased-primary"] is LeasedPrimary
    assert LeasedPrimary.leader_role == "primary"


def test_a_lease_that_cannot_be_renewed_in_time_is_rejected() -> None:
    with pytest.raises(ValueError, check=message_contains(snapshot("lease_seconds must be larger"))):
        LeasedPrimary.Options(lease_seconds=0.05)


@pytest.mark.slow
@pytest.mark.parametrize("replicas", [1, 2, 3, 5])
def test_operations_are_executed_everywhere(replicas: int) -> None:
    net = network(replicas)
    primary = net.leaders()[0]
    assert net.call(primary, "c", 1, "write", "x", 5).type == "ok"
    assert net.call(primary, "c", 2, "cas", "x", [5, 6]).result is True
    assert net.call(primary, "c", 3, "read", "x").result == 6
    net.run(0.5)
    assert len({net[name].status()["digest"] for name in net.replicas}) == 1 and not net.invariants.violations


def test_a_read_under_the_lease_sends_no_messages() -> None:
    net = network(5)
    primary = net.leaders()[0]
    net.partition({primary}, set(net.replicas) - {primary})
    net.sent.clear()
    assert net.call(primary, "c", 1, "read", "x").type == "ok", "the replica is cut off, but is still the primary"
    assert not net.sent["append"]


@pytest.mark.slow
def test_an_isolated_primary_serves_until_its_lease_ends_and_is_not_replaced_earlier() -> None:
    net = network(5)
    old = net.leaders()[0]
    cut_at = net.now
    net.partition({old}, set(net.replicas) - {old})
    assert net.run_until(lambda: not net[old]._has_lease(), 2.0)
    assert 0.8 < net.now - cut_at <= 1.0
    assert net.leaders() in ([old], [])
    read = net.ask(old, "c", 1, "read", "x")
    assert net.run_until(lambda: any(name != old for name in net.leaders()), 3.0), net.log()
    assert net.now - cut_at > 1.1, "replicas that granted the lease wait longer"
    assert read.outcome is None or read.outcome.type == "fail"


@pytest.mark.slow
def test_a_restarted_replica_does_not_vote_until_any_lease_has_expired() -> None:
    net = network(3)
    old = net.leaders()[0]
    others = [name for name in net.replicas if name != old]
    net.partition({old}, set(others))
    killed_at = net.now
    net.kill(*others)
    net.restart(*others)
    assert net.run_until(lambda: any(name != old for name in net.leaders()), 4.0), net.log()
    assert net.now - killed_at > 1.2


def stale_read(protocol: type[Protocol], granter: float, primary: float, *, amnesia: bool = False) -> Any:
    """Return the value that an isolated primary reads after a new primary was chosen, or None if it serves no read.

    With `amnesia`, the other replicas are restarted, so they forget the leases that they granted.
    """
    net = network(3, protocol=protocol, max_drift=0.2, election_seconds=0.2)
    old = net.leaders()[0]
    net.call(old, "c", 1, "write", "x", "old")
    for name in net.replicas:
        net.set_clock_rate(name, primary if name == old else granter)
    net.run(0.4)
    net.partition({old}, set(net.replicas) - {old})
    if amnesia:
        others = [name for name in net.replicas if name != old]
        net.kill(*others)
        net.restart(*others)
    assert net.run_until(lambda: any(name != old for name in net.leaders()), 9.0), net.log()
    new = next(name for name in net.leaders() if name != old)
    assert net.call(new, "d", 1, "write", "x", "new").type == "ok"
    response = net.ask(old, "e", 1, "read", "x")
    net.run(0.05)
    return response.outcome.result if response.outcome and response.outcome.type == "ok" else None


@pytest.mark.slow
def test_clock_drift_is_safe_within_the_bound_and_unsafe_beyond_it() -> None:
    assert stale_read(LeasedPrimary, 1.0, 1.0) is None
    assert stale_read(LeasedPrimary, 1.2, 0.8) is None
    assert stale_read(LeasedPrimary, 2.5, 0.8) == "old"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bug", "granter", "primary"),
    [("ignores-drift", 1.2, 0.8), ("new-primary-does-not-wait", 1.0, 1.0), ("serves-after-expiry", 1.0, 1.0)],
)
def test_each_lease_rule_is_necessary(bug: str, granter: float, primary: float) -> None:
    assert stale_read(with_bugs("leased-primary", [bug]), granter, primary) == "old"


@pytest.mark.slow
@pytest.mark.parametrize("bugs", [[], ["forgets-grants"]])
def test_a_replica_that_forgets_its_grants_in_a_restart_must_wait(bugs: list[str]) -> None:
    assert stale_read(with_bugs("leased-primary", bugs), 1.0, 1.0, amnesia=True) == ("old" if bugs else None)


@pytest.mark.parametrize("bugs", [[], ["no-fencing"]])
def test_a_late_message_of_an_earlier_term_undoes_nothing(bugs: list[str]) -> None:
    net = network(3, protocol=with_bugs("leased-primary", bugs))
    old = net.leaders()[0]
    others = [name for name in net.replicas if name != old]
    late: list[Any] = []
    net.message_observers.append(lambda source, target, message: late.append((source, target, message)))
    net.partition({old}, set(others))
    for number in range(2):  # the first write would have the index of the next term's no-op
        net.ask(old, f"c{number}", 1, "write", "x", "of the earlier term")
        net.run(0.02)
    appends = [(target, message) for source, target, message in late if source == old and message["type"] == "append"]
    assert net.run_until(lambda: any(name in others for name in net.leaders()), 5.0), net.log()
    new = next(name for name in net.leaders() if name in others)
    backup = next(name for name in others if name != new)
    assert net.call(new, "d", 1, "write", "x", "acknowledged").type == "ok"
    net.kill(new)
    net.message_observers.clear()
    message = [message for target, message in appends if target == backup][1]
    net.run_handler(backup, lambda: net[backup].on_message(old, message))
    net.heal()
    assert net.run_until(lambda: net.leaders() != [] and net[net.leaders()[0]]._has_lease(), 9.0), net.log()
    result = net.call(net.leaders()[0], "e", 1, "read", "x").result
    assert (result == "acknowledged") is (not bugs)


# ---- randomized runs


@pytest.mark.long
@pytest.mark.parametrize("seed", range(5))
def test_linearizable_under_random_faults_while_clocks_stay_within_the_bound(seed: int) -> None:
    run(seed)


@pytest.mark.long
@pytest.mark.parametrize("block", range(4))
def test_linearizable_under_many_random_faults(block: int) -> None:
    for seed in range(10_000 + 10 * block, 10_010 + 10 * block):
        print(f"seed {seed}")
        run(seed)


@pytest.mark.slow
def test_clock_drift_beyond_the_bound_causes_a_violation() -> None:
    assert runs_until_found(lambda seed: run(seed, random_faults=Racing), 30) is not None


FOUND = {"serves-after-expiry": 20}
RARE = {"new-primary-does-not-wait": 30}
PLAYED = ["ignores-drift", "forgets-grants", "no-fencing"]
"""Bugs that random faults rarely find, because each needs several well-timed faults. The tests above cover each of them."""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bug", "limit"), [*FOUND.items(), *(pytest.param(*rare, marks=pytest.mark.slow) for rare in RARE.items())]
)
def test_random_faults_find_this_bug(bug: str, limit: int) -> None:
    protocol = with_bugs("leased-primary", [bug])
    assert_bug_is_found(bug, limit, lambda seed: run(seed, protocol))


def test_every_bug_is_covered_by_a_test() -> None:
    paths = bugs_of("leased-primary").paths
    own = [name for name, place in paths.items() if place.startswith("rashomon.node.bugs.leased_primary:")]
    assert sorted(own) == sorted([*FOUND, *RARE, *PLAYED])


def test_a_protocol_violation_is_an_assertion_error() -> None:
    assert issubclass(ProtocolViolation, AssertionError)
