"""Overlapping claims: the strongest is in effect, releasing restores the rest, and failures are repaired later."""

from __future__ import annotations

import threading

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from inline_snapshot import snapshot

from rashomon.faults.claims import Claims, ReplicaClaim, Skew, combine_conditions, combine_replica_claims
from rashomon.faults.cluster import (
    BLOCKING_MODES,
    CLEAR,
    NO_PACKET_FAULTS,
    STREAMS,
    ClusterError,
    Condition,
    DiskState,
    Link,
    Mode,
    NetworkError,
    PacketFaults,
    all_links,
)
from rashomon.faults.context import ReplicaController
from rashomon.node.clock import SkewableClock
from tests.support.fake_cluster import FakeCluster
from tests.support.snapshots import message_contains

N1, N2, N3 = "n1", "n2", "n3"
LINKS = all_links((N1, N2))
LIMIT_SECONDS = 10.0

DOWN, PAUSED, MAY_CRASH = ReplicaClaim.DOWN, ReplicaClaim.PAUSED, ReplicaClaim.MAY_CRASH

CONDITIONS = st.one_of(
    st.builds(
        Condition,
        st.just(Mode.LATENCY),
        st.sampled_from(["requests", "responses", "both"]),
        latency_ms=st.integers(1, 500),
    ),
    st.builds(Condition, st.just(Mode.SLOW), rate_bytes_per_second=st.integers(1, 9).map(lambda k: k * 1000)),
    st.builds(Condition, st.just(Mode.DROP), st.sampled_from(["requests", "responses", "both"])),
    st.just(Condition(Mode.RESET)),
    st.just(Condition(Mode.REFUSE)),
)
CLAIMS = st.tuples(st.integers(1, 4), st.dictionaries(st.sampled_from(LINKS), CONDITIONS, min_size=1))
STEPS = st.lists(st.one_of(CLAIMS, st.integers(1, 4)), max_size=20)
"""Claims by injections 1 to 4, mixed with releases. A release is a plain injection number."""


# Links


@pytest.mark.long
@given(STEPS, st.lists(st.booleans(), min_size=20, max_size=20))
@settings(max_examples=60)
def test_link_conditions_always_reflect_all_claims(steps: list[object], broken: list[bool]) -> None:
    """This also holds after calls that failed on a broken network, because the next successful call repairs all links."""
    cluster = FakeCluster(2)
    network, links = cluster.network, cluster.context().links
    claims: dict[int, dict[Link, Condition]] = {}
    for step, network.broken in zip(steps, broken, strict=False):
        try:
            if isinstance(step, tuple):
                claims.setdefault(step[0], {}).update(step[1])
                links.claim(*step)
            else:
                assert isinstance(step, int)
                claims.pop(step, None)
                links.release(step)
        except NetworkError:
            assert network.broken
            continue
        expected = {link: combine_conditions(c[link] for c in claims.values() if link in c) for link in LINKS}
        assert {link: links.state(link) for link in LINKS} == expected
        if not network.broken:
            assert network.actual == expected
    network.broken = False
    for number in list(claims):
        links.release(number)
    links.close()
    assert not network.impaired_links()


@pytest.mark.slow
@given(st.lists(CONDITIONS, min_size=1, max_size=5))
def test_the_strongest_condition_does_not_depend_on_the_order_and_is_no_weaker_than_any(
    conditions: list[Condition],
) -> None:
    result = combine_conditions(conditions)
    assert combine_conditions(reversed(conditions)) == result
    order = list(Mode)
    assert result.mode is max((condition.mode for condition in conditions), key=order.index)
    rivals = [condition for condition in conditions if condition.mode is result.mode]
    assert result.latency_ms == max(condition.latency_ms for condition in rivals)
    assert result.rate_bytes_per_second == min(condition.rate_bytes_per_second for condition in rivals)
    for stream in STREAMS:
        alone = [condition.in_stream(stream) for condition in conditions]
        together = result.in_stream(stream)
        assert together.mode is max((effect.mode for effect in alone), key=order.index)
        if together.mode not in BLOCKING_MODES:
            assert together.latency_ms == max(effect.latency_ms for effect in alone)


def test_dropped_requests_and_dropped_responses_are_both_dropped() -> None:
    both = combine_conditions([Condition(Mode.DROP, "requests"), Condition(Mode.DROP, "responses")])
    assert both == Condition(Mode.DROP)
    assert combine_conditions([]) == CLEAR


def test_only_changed_links_are_applied() -> None:
    cluster = FakeCluster(3)
    links = cluster.context().links
    link, reverse_link = Link(N1, N2), Link(N2, N1)
    links.claim(1, {link: Condition(Mode.DROP)})
    links.claim(2, {link: Condition(Mode.LATENCY, latency_ms=5), reverse_link: Condition(Mode.DROP)})
    links.claim(3, {reverse_link: Condition(Mode.DROP)})
    links.release(1)
    links.release(1)
    links.release(2)
    links.release(3)
    assert cluster.network.applied == [
        {link: Condition(Mode.DROP)},
        {reverse_link: Condition(Mode.DROP)},
        {link: Condition(Mode.LATENCY, latency_ms=5)},
        {link: CLEAR},
        {reverse_link: CLEAR},
    ]


def test_versions_name_the_claimants_and_show_every_change() -> None:
    links = FakeCluster(3).context().links
    link, elsewhere = Link(N1, N2), Link(N2, N3)
    before, far = links.activity(link), links.activity(elsewhere)
    assert before.claimants == frozenset()
    links.claim(7, {link: Condition(Mode.RESET)})
    assert links.activity(link).claimants == {7}
    assert links.claims_on(link) == {7: Condition(Mode.RESET)}
    links.release(7)
    assert links.activity(link).claimants == frozenset()
    assert links.activity(link) != before, "a fault that started and ended changes the version"
    assert links.activity(elsewhere) == far


def test_closing_clears_all_links_and_prevents_further_claims() -> None:
    cluster = FakeCluster(2)
    context, network = cluster.context(), cluster.network
    context.links.claim(1, {LINKS[0]: Condition(Mode.DROP)})
    network.actual[LINKS[1]] = Condition(Mode.REFUSE)  # no fault claimed it
    network.broken = True
    assert context.close() == [snapshot("the proxies don't answer: this is a test")]
    network.broken = False
    assert context.close() == []
    assert not network.impaired_links()
    with pytest.raises(ClusterError, match="already been healed"):
        context.links.claim(2, {LINKS[0]: Condition(Mode.DROP)})
    context.links.release(1)
    assert not network.impaired_links()


# Replicas

REPLICA_STEPS = st.lists(
    st.one_of(
        st.tuples(
            st.integers(1, 4),
            st.dictionaries(st.sampled_from([N1, N2]), st.sampled_from([MAY_CRASH, PAUSED, DOWN]), min_size=1),
        ),
        st.integers(1, 4),
    ),
    max_size=20,
)


@pytest.mark.long
@given(REPLICA_STEPS)
@settings(max_examples=60)
def test_replica_states_always_reflect_all_claims(steps: list[object]) -> None:
    cluster = FakeCluster(2)
    replicas = cluster.context().replicas
    claims: dict[int, dict[str, ReplicaClaim]] = {}
    for step in steps:
        before = dict(cluster.states)
        if isinstance(step, tuple):
            claims.setdefault(step[0], {}).update(step[1])
            replicas.claim(*step)
        else:
            assert isinstance(step, int)
            claims.pop(step, None)
            replicas.release(step)
        for replica in cluster.replicas:
            faults = {states[replica] for states in claims.values() if replica in states}
            stays_down = MAY_CRASH in faults and before[replica] == "down"
            expected = "down" if DOWN in faults or stays_down else "paused" if PAUSED in faults else "up"
            assert cluster.states[replica] == expected
            version = replicas.activity(replica)
            assert version.claimants == {number for number, states in claims.items() if replica in states}
            assert not version.changing
    for number in list(claims):
        replicas.release(number)
    assert cluster.is_healthy()


def test_a_replica_killed_while_paused_is_paused_again_when_the_kill_heals_first() -> None:
    cluster = FakeCluster(3)
    replicas = cluster.context().replicas
    replicas.claim(1, {N1: PAUSED})
    replicas.claim(2, {N1: DOWN})
    replicas.release(2)
    replicas.release(1)
    assert cluster.actions == ["pause n1", "kill n1", "restart n1", "pause n1", "resume n1"]


def test_a_replica_is_restarted_when_its_last_kill_heals() -> None:
    cluster = FakeCluster(3)
    replicas = cluster.context().replicas
    replicas.claim(1, {N1: DOWN})
    replicas.claim(2, {N1: DOWN, N2: DOWN})
    replicas.release(1)
    assert cluster.states == {N1: "down", N2: "down", N3: "up"}
    replicas.release(2)
    assert sorted(cluster.actions) == ["kill n1", "kill n2", "restart n1", "restart n2"]


@pytest.mark.slow
def test_a_replica_that_fails_to_restart_does_not_prevent_other_restarts() -> None:
    cluster = FakeCluster(3)
    replicas = cluster.context().replicas
    replicas.claim(1, dict.fromkeys(cluster.replicas, DOWN))
    cluster.silent.add(N1)
    with pytest.raises(ClusterError, check=message_contains(snapshot("n1 did not answer"))):
        replicas.release(1)
    assert cluster.states == {N1: "down", N2: "up", N3: "up"}
    with pytest.raises(ClusterError, check=message_contains(snapshot("n1 did not answer"))):
        replicas.close()
    cluster.silent.clear()
    replicas.close()
    assert cluster.is_healthy()


def test_closing_restarts_replicas_that_exited_on_their_own_and_prevents_further_claims() -> None:
    cluster = FakeCluster(3)
    context = cluster.context()
    cluster.states[N2] = "down"
    context.replicas.claim(1, {N1: PAUSED})
    assert context.close() == []
    assert cluster.is_healthy()
    with pytest.raises(ClusterError, match="already been healed"):
        context.replicas.claim(2, {N1: DOWN})
    context.replicas.release(1)
    assert cluster.is_healthy()


def test_changing_one_replica_does_not_delay_another() -> None:
    cluster = FakeCluster(3)
    replicas = cluster.context().replicas
    reached, go_on = threading.Event(), threading.Event()

    def stall(replica: str) -> None:
        if replica == N1:
            reached.set()
            assert go_on.wait(LIMIT_SECONDS)

    cluster.hooks["kill"] = stall
    killer = threading.Thread(target=replicas.claim, args=(1, {N1: DOWN}))
    killer.start()
    try:
        assert reached.wait(LIMIT_SECONDS)
        during = replicas.activity(N1)
        assert during.changing
        replicas.claim(2, {N2: DOWN})
        assert cluster.states == {N1: "up", N2: "down", N3: "up"}
    finally:
        go_on.set()
        killer.join(LIMIT_SECONDS)
    assert not killer.is_alive()
    assert cluster.states[N1] == "down"
    after = replicas.activity(N1)
    assert not after.changing
    assert after.changes != during.changes


def test_a_replica_that_crashed_is_restarted_when_its_disk_is_healed() -> None:
    cluster = FakeCluster(2)
    started: list[str] = []
    replicas = Claims(combine_replica_claims, ReplicaController(cluster, started.append).apply)
    replicas.claim(1, {N1: MAY_CRASH, N2: MAY_CRASH})
    cluster.states[N1] = "down"
    replicas.claim(2, {N1: PAUSED})
    replicas.release(2)
    replicas.claim(3, {N1: DOWN})
    replicas.release(3)
    assert cluster.states == {N1: "down", N2: "up"}
    assert started == []
    replicas.release(1)
    assert cluster.states == {N1: "up", N2: "up"}
    assert started == [N1]


# Packets and disks


def test_the_highest_rate_of_each_packet_fault_applies() -> None:
    cluster = FakeCluster(2)
    packets = cluster.context().packets
    link, other = LINKS[:2]
    packets.claim(1, {link: PacketFaults(lost=0.1, late=0.3, late_ms=20), other: PacketFaults(lost=0.5)})
    packets.claim(2, {link: PacketFaults(lost=0.2, duplicated=0.1)})
    assert cluster.packet_faults[link] == packets.state(link) == PacketFaults(0.2, 0.1, 0.3, 20)
    assert packets.state(link, without=1) == PacketFaults(0.2, 0.1)
    packets.release(1)
    assert cluster.packet_faults[link] == PacketFaults(0.2, 0.1) and cluster.packet_faults[other] == NO_PACKET_FAULTS
    packets.close()
    assert cluster.is_healthy()
    with pytest.raises(ClusterError, match="already been healed"):
        packets.claim(3, {link: PacketFaults(lost=0.1)})


def test_the_faults_of_a_disk_add_up() -> None:
    cluster = FakeCluster(2)
    disks = cluster.context().disks
    disks.claim(1, {N1: DiskState(slow_ms=10)})
    disks.claim(2, {N1: DiskState(full=True)})
    disks.claim(3, {N1: DiskState(slow_ms=50, sync_fails=True)})
    assert cluster.disks[N1] == DiskState(50, True, True)
    disks.release(3)
    assert cluster.disks[N1] == DiskState(10, True, False)
    disks.release(1)
    disks.release(2)
    assert cluster.is_healthy()


def test_packets_disks_and_clocks_that_no_fault_claimed_are_never_set() -> None:
    cluster = FakeCluster(2)

    def fail_call(*_: object) -> None:
        raise ClusterError("a fake cluster can't do that")

    cluster.set_packet_faults = cluster.set_disk = cluster.set_clock = fail_call  # type: ignore[method-assign, assignment]
    assert cluster.context().close() == []


# Clocks


class ClockLab:
    """A cluster of two replicas in which time passes only when the test advances it."""

    def __init__(self) -> None:
        self.cluster = FakeCluster(2)
        self.seconds = 100.0
        self.cluster.true_time = lambda: self.seconds
        self.cluster.clocks = {replica: SkewableClock(lambda: self.seconds + 7.0) for replica in (N1, N2)}
        self.context = self.cluster.context()
        self.clocks = self.context.clocks

    def ahead(self, replica: str = N1) -> float:
        """Return how far the clock is ahead of a true clock, after checking that this was predicted."""
        shown = self.cluster.clocks[replica].now()
        prediction = self.context.clock_setter.prediction(replica)
        assert prediction is not None
        assert prediction.shown(self.seconds) == pytest.approx(shown)
        return shown - self.seconds - 7.0


def test_skews_add_up_and_end() -> None:
    lab = ClockLab()
    lab.clocks.claim(1, {N1: Skew(5.0, 1.0)})
    assert lab.ahead() == 5.0
    lab.seconds += 1
    lab.clocks.claim(2, {N1: Skew(1.0, 2.0)})
    assert lab.ahead() == 6.0
    lab.seconds += 3
    assert lab.ahead() == 9.0
    lab.clocks.release(1)
    assert lab.ahead() == 9.0, "a clock that is set back stalls"
    lab.seconds += 10
    assert lab.ahead() == 11.0
    lab.clocks.release(2)
    lab.seconds += 12
    assert lab.ahead() == 0.0
    assert lab.context.clock_setter.prediction(N2) is None and lab.cluster.is_healthy()


def test_the_reading_of_a_clock_that_was_not_set_back_is_predicted_too() -> None:
    lab = ClockLab()
    lab.clocks.claim(1, {N1: Skew(0.0, 3.0)})
    lab.seconds += 2
    lab.clocks.release(1)
    lab.seconds += 2
    prediction = lab.context.clock_setter.prediction(N1)
    assert prediction is not None
    assert prediction.shown_if_not_set(lab.seconds) == 7.0 + 100.0 + 4 * 3.0
    assert prediction.shown(lab.seconds) == 7.0 + 100.0 + 2 * 3.0, "the clock stalls"


def test_a_clock_is_set_again_after_a_restart_and_after_a_pause() -> None:
    lab = ClockLab()
    replicas = lab.context.replicas
    lab.clocks.claim(1, {N1: Skew(5.0, 1.0), N2: Skew(5.0, 1.0)})
    replicas.claim(2, {N1: DOWN, N2: PAUSED})
    replicas.release(2)
    assert lab.ahead(N1) == lab.ahead(N2) == 5.0
    replicas.claim(3, {N2: PAUSED})
    lab.clocks.release(1)
    assert lab.context.clock_setter.prediction(N2) is None
    assert lab.cluster.clocks[N2].offset_seconds == 5.0
    replicas.release(3)
    lab.seconds += 6
    assert lab.ahead(N1) == lab.ahead(N2) == 0.0


def test_closing_resets_clocks_and_prevents_further_claims() -> None:
    lab = ClockLab()
    lab.clocks.claim(1, {N1: Skew(5.0, 1.0), N2: Skew(0.0, 1.5)})
    lab.cluster.states[N1] = "down"
    lab.clocks.close()
    assert lab.cluster.clocks[N2].rate == 1
    with pytest.raises(ClusterError, match="already been healed"):
        lab.clocks.claim(2, {N1: Skew(1.0, 1.0)})
