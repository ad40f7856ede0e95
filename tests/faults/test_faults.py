"""Every fault takes effect and heals, and its evidence says so only if it is true."""

from __future__ import annotations

import random
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from inline_snapshot import snapshot

from rashomon.checking.history.faults import find_injections
from rashomon.common.fault_catalog import FAULTS, fault_problem, make_fault
from rashomon.faults.claims import ReplicaClaim, Skew
from rashomon.faults.cluster import CLEAR, Condition, DiskState, Link, Mode, PacketFaults, all_links
from rashomon.faults.fault import Evidence, Injection, RunContext
from rashomon.faults.links import links_of
from rashomon.faults.messages import MAX_TEST_MESSAGES, messages_to_distinguish
from rashomon.faults.probing import MAX_PINGED_LINKS
from rashomon.node.clock import SkewableClock
from rashomon.node.registry import UnknownName
from tests.support.fake_cluster import FakeCluster
from tests.support.fault_names import (
    CLIENT_FAULTS,
    FILE_FAULTS,
    MEMBERSHIP_FAULTS,
    PACKET_FAULTS,
    RESTART_FAULTS,
    SCRIPT_FAULTS,
)
from tests.support.snapshots import wording

SETTING = RunContext("local", ("n1", "n2", "n3", "n4", "n5"), "multi-paxos", "leader")

EVERY_FAULT: list[tuple[str, dict[str, Any]]] = [
    *(
        ("partition", {"shape": shape, "block": block})
        for shape in ("halves", "random-halves", "isolate", "bridge", "ring", "one-way")
        for block in ("drop", "refuse")
    ),
    ("partition", {"shape": "halves", "clients": True}),
    ("latency", {}),
    ("latency", {"target": "one", "links": "clients"}),
    ("latency", {"target": "one", "links": "both", "latency_ms": 8_000, "jitter_ms": 0}),
    ("slow", {}),
    ("slow", {"rate_bytes_per_second": 1_000, "target": "majority", "links": "both"}),
    ("reset", {}),
    ("lose-response", {}),
    ("lose-response", {"connection": "hang", "links": "both", "share": 1}),
    ("kill", {}),
    ("kill", {"target": "all"}),
    ("kill", {"power": True}),
    ("pause", {"target": "minority"}),
    ("wipe", {"target": "minority"}),
    ("clock", {}),
    ("clock", {"offset_seconds": -3.0, "target": "all"}),
    ("clock", {"offset_seconds": 0.0, "rate": 1.5}),
    ("message-loss", {}),
    ("message-loss", {"share": 1.0, "target": "one", "links": "both"}),
    ("duplicate", {"share": 0.05}),
    ("reorder", {"target": "one", "links": "clients"}),
    ("disk-slow", {"target": "all"}),
    ("disk-full", {}),
    ("sync-fails", {"target": "minority"}),
]
LINK_FAULTS = ("partition", "latency", "slow", "reset", "lose-response")
MESSAGE_FAULTS = ("message-loss", "duplicate", "reorder")
SIMULATED = replace(SETTING, cluster="simulated")


class Trial:
    """Runs a single fault on a dedicated cluster."""

    def __init__(self, name: str, replicas: int = 5, seed: int = 1, **options: Any) -> None:
        self.cluster = FakeCluster(replicas)
        self.seconds = 100.0
        """The current time, which advances with each injection and healing."""
        self.cluster.true_time = lambda: self.seconds
        self.cluster.clocks = {name: SkewableClock(lambda: self.seconds) for name in self.cluster.replicas}
        self.context = self.cluster.context()
        self.fault = make_fault(name, options)
        self.seed = seed
        self.injection: Injection | None = None

    def inject(self, number: int = 1) -> Injection:
        self.injection = self.fault.inject(self.context, number, random.Random(self.seed))
        self.seconds += 1
        return self.injection

    def verify(self) -> Evidence:
        assert self.injection
        return self.fault.verify(self.context, self.injection)

    def heal(self) -> None:
        assert self.injection
        self.fault.heal(self.context, self.injection)
        self.seconds += 1

    def verify_healed(self) -> Evidence:
        assert self.injection
        return self.fault.verify_healed(self.context, self.injection)


@pytest.mark.slow
@pytest.mark.parametrize(("name", "options"), EVERY_FAULT, ids=str)
def test_every_fault_takes_effect_and_heals_and_verifies_both(name: str, options: dict[str, Any]) -> None:
    trial = Trial(name, **options)
    injection = trial.inject()
    assert not trial.cluster.is_healthy()
    assert injection.targets
    assert set(injection.roles) == set(injection.targets)
    evidence = trial.verify()
    assert evidence.effective is True, evidence
    assert evidence.measurements
    assert all(measurement["as_expected"] for measurement in evidence.measurements)
    trial.heal()
    assert trial.cluster.is_healthy()
    evidence = trial.verify_healed()
    assert evidence.effective is True, evidence
    assert evidence.measurements
    trial.heal()
    assert trial.cluster.is_healthy(), "healing twice changes nothing"


@pytest.mark.slow
@pytest.mark.parametrize(("name", "options"), EVERY_FAULT, ids=str)
def test_a_fault_without_effect_is_measured_as_ineffective(name: str, options: dict[str, Any]) -> None:
    trial = Trial(name, **options)
    trial.cluster.network.ignored_modes = set(Mode) - {Mode.CLEAR}
    trial.cluster.unaffected = set(trial.cluster.replicas)
    trial.cluster.unaffected_links = set(trial.cluster.packet_faults)
    trial.inject()
    assert trial.cluster.is_healthy()
    evidence = trial.verify()
    assert evidence.effective is False, evidence
    assert evidence.detail.startswith("0 of "), evidence


@pytest.mark.slow
@pytest.mark.parametrize(("name", "options"), EVERY_FAULT, ids=str)
def test_a_fault_that_stays_after_healing_is_not_measured_as_healed(name: str, options: dict[str, Any]) -> None:
    trial = Trial(name, **options)
    injection = trial.inject()
    restore = trial.cluster.snapshot()
    trial.heal()
    restore()
    trial.seconds += 1
    evidence = trial.verify_healed()
    # Small delays cannot be distinguished from the delays of a busy machine, so they are not measured.
    small = injection.fault == "slow" or (injection.fault == "latency" and options.get("latency_ms") != 8_000)
    assert evidence.effective is (None if small else False), evidence


@pytest.mark.slow
@pytest.mark.parametrize(("name", "options"), EVERY_FAULT, ids=str)
def test_the_same_seed_makes_the_same_injection(name: str, options: dict[str, Any]) -> None:
    first, again = Trial(name, seed=5, **options), Trial(name, seed=5, **options)
    assert first.inject() == again.inject()
    assert first.cluster.network.actual == again.cluster.network.actual


@pytest.mark.parametrize(
    "name",
    [
        name
        for name in FAULTS
        if name not in (*MEMBERSHIP_FAULTS, *RESTART_FAULTS, *FILE_FAULTS, *CLIENT_FAULTS, *SCRIPT_FAULTS)
    ],
)
def test_a_partly_failed_injection_can_be_healed(name: str) -> None:
    trial = Trial(name, target="all") if name != "partition" else Trial(name)
    trial.cluster.network.broken = True

    def die(replica: str) -> None:
        if replica == "n2":
            raise RuntimeError("the engine failed")

    trial.cluster.hooks.update(dict.fromkeys(("kill", "pause", "wipe", "clock", "disk"), die))
    with pytest.raises(Exception, match=r"proxies don't answer|packet faults can't be set|engine failed"):
        trial.inject()
    assert not trial.cluster.is_healthy()
    trial.cluster.hooks.clear()
    trial.cluster.network.broken = False
    trial.fault.heal(trial.context, Injection(name, 1, (), "failed"))
    assert trial.cluster.is_healthy()


# Overlapping faults


@pytest.mark.slow
def test_links_that_another_fault_affects_are_skipped() -> None:
    trial = Trial("partition", shape="halves")
    trial.inject()
    trial.context.links.claim(2, {Link("n1", "n3"): Condition(Mode.REFUSE)})
    evidence = trial.verify()
    assert evidence.effective is True
    assert snapshot("1 skipped: another fault affects n1->n3 too") in wording(evidence.detail)
    assert "n1->n3" not in {measurement["link"] for measurement in evidence.measurements}
    trial.heal()
    assert trial.cluster.network.actual[Link("n1", "n3")] == Condition(Mode.REFUSE)
    healed = trial.verify_healed()
    assert healed.effective is True
    assert "1 skipped" in healed.detail


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "options", "other", "effective", "healed"),
    [
        ("partition", {}, Condition(Mode.LATENCY, latency_ms=100), True, True),
        ("partition", {}, Condition(Mode.LATENCY, latency_ms=450), True, None),
        ("partition", {}, Condition(Mode.LATENCY, latency_ms=5000), None, None),
        ("partition", {}, Condition(Mode.SLOW, rate_bytes_per_second=4_000), True, True),
        ("partition", {}, Condition(Mode.RESET), True, None),
        ("partition", {}, Condition(Mode.DROP), True, None),
        ("partition", {"block": "refuse"}, Condition(Mode.DROP), True, None),
        ("reset", {}, Condition(Mode.LATENCY, latency_ms=100), True, True),
        ("reset", {}, Condition(Mode.REFUSE), None, None),
        (
            "latency",
            {"latency_ms": 500, "jitter_ms": 0},
            Condition(Mode.LATENCY, "requests", latency_ms=100),
            True,
            True,
        ),
        (
            "latency",
            {"latency_ms": 500, "jitter_ms": 0},
            Condition(Mode.LATENCY, "requests", latency_ms=600),
            None,
            None,
        ),
        ("latency", {}, Condition(Mode.DROP), None, None),
        ("latency", {}, Condition(Mode.SLOW, rate_bytes_per_second=1_000), None, None),
        ("slow", {}, Condition(Mode.LATENCY, latency_ms=100), True, None),
        ("slow", {}, Condition(Mode.RESET), None, None),
    ],
    ids=str,
)
def test_which_faults_can_be_verified_while_another_fault_affects_the_same_links(
    name: str, options: dict[str, Any], other: Condition, effective: bool | None, healed: bool | None
) -> None:
    trial = Trial(name, **options)
    trial.context.links.claim(2, dict.fromkeys(all_links(trial.cluster.replicas), other))
    trial.inject()
    assert trial.verify().effective is effective
    trial.heal()
    assert trial.verify_healed().effective is healed


CONDITIONS = st.one_of(
    st.builds(
        Condition,
        st.just(Mode.LATENCY),
        st.sampled_from(["requests", "both"]),
        latency_ms=st.sampled_from([1, 20, 50, 90, 100, 300, 490, 600, 5_000]),
    ),
    st.builds(Condition, st.just(Mode.SLOW), rate_bytes_per_second=st.sampled_from([1_000, 2_000, 5_000, 90_000])),
    st.sampled_from([CLEAR, Condition(Mode.RESET), Condition(Mode.DROP), Condition(Mode.REFUSE)]),
)


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "options"), [fault_case for fault_case in EVERY_FAULT if fault_case[0] in LINK_FAULTS], ids=str
)
@settings(max_examples=15)
@given(data=st.data())
def test_overlapping_faults_never_make_the_evidence_wrong(
    name: str, options: dict[str, Any], data: st.DataObject
) -> None:
    trial = Trial(name, replicas=3, **options)
    links = all_links(trial.cluster.replicas)
    claims, network = trial.context.links, trial.cluster.network
    other = {link: data.draw(CONDITIONS) for link in links}
    claims.claim(2, other)
    injection = trial.inject()
    in_force = dict(network.actual)
    assert trial.verify().effective is not False
    network.actual.update({link: claims.state(link, without=1) for link in links})
    evidence = trial.verify()
    if evidence.effective:  # an identical fault keeps this fault's condition in force, so both count as verified
        measured = {measurement["link"] for measurement in evidence.measurements}
        own = {link: claims.claims_on(link)[1] for link in injection.links if str(link) in measured}
        assert own
        assert own.items() <= other.items(), "the fault has no effect, and other faults only resemble it"
    trial.heal()
    assert trial.verify_healed().effective is not False
    network.actual.update(in_force)
    if name == "partition" and options.get("block") == "refuse":
        assert trial.verify_healed().effective is not True, "the links still refuse connections"


@pytest.mark.slow
def test_links_of_replicas_that_are_not_up_are_skipped() -> None:
    trial = Trial("partition", shape="isolate", target="n1")
    trial.inject()
    trial.context.replicas.claim(2, {"n2": ReplicaClaim.PAUSED})
    trial.cluster.states["n3"] = "down"
    evidence = trial.verify()
    assert evidence.effective is True
    assert snapshot("another fault affects n2") in wording(evidence.detail)
    probed = " ".join(measurement["link"] for measurement in evidence.measurements)
    assert "n2" not in probed
    assert "n3" not in probed


@pytest.mark.slow
@pytest.mark.parametrize("name", LINK_FAULTS)
def test_without_a_link_to_measure_there_is_no_verdict(name: str) -> None:
    trial = Trial(name)
    trial.inject()
    trial.context.replicas.claim(2, dict.fromkeys(trial.cluster.replicas, ReplicaClaim.DOWN))
    assert (trial.verify().effective, trial.verify().detail) == (
        None,
        snapshot("not measured: another fault affects n1"),
    )
    trial.heal()
    assert trial.verify_healed().effective is None


@pytest.mark.slow
def test_a_ping_is_ignored_if_another_fault_started_and_ended_meanwhile() -> None:
    trial = Trial("partition", shape="halves", replicas=2)
    trial.inject()

    def interfere(link: str) -> None:
        trial.cluster.hooks.clear()
        trial.context.links.claim(2, {Link("n1", "n2"): Condition(Mode.REFUSE)})
        trial.context.links.release(2)

    trial.cluster.hooks["ping"] = interfere
    evidence = trial.verify()
    assert snapshot("another fault changed n1->n2 during the measurement") in wording(evidence.detail)
    assert len(evidence.measurements) == 1


@pytest.mark.parametrize("name", ["kill", "pause"])
def test_a_replica_that_was_down_before_is_skipped(name: str) -> None:
    trial = Trial(name, target="n2")
    trial.context.replicas.claim(7, {"n2": ReplicaClaim.DOWN})
    trial.inject()
    assert (trial.verify().effective, trial.verify().detail) == (None, snapshot("not measured: n2 was already down"))
    trial.heal()
    assert trial.cluster.states["n2"] == "down"
    assert (trial.verify_healed().effective, trial.verify_healed().detail) == (
        None,
        snapshot("not measured: another fault affects n2"),
    )


def test_killing_a_paused_replica_verifies_the_kill_but_not_the_pause() -> None:
    pause = Trial("pause", target="n2")
    pause.inject(1)
    kill = make_fault("kill", {"target": "n2"})
    injection = kill.inject(pause.context, 2, random.Random(1))
    assert kill.verify(pause.context, injection).effective is True
    assert pause.verify().effective is None


def test_a_replica_that_does_not_respond_is_not_healed() -> None:
    trial = Trial("kill", target="n2")
    trial.inject()
    trial.heal()
    trial.cluster.silent.add("n2")
    assert trial.verify_healed().effective is False


def test_a_pause_is_healed_once_the_replica_runs_again() -> None:
    trial = Trial("pause", target="n2")
    trial.inject()
    trial.heal()
    trial.cluster.silent.add("n2")
    assert trial.verify_healed().effective is True
    trial.cluster.states["n2"] = "paused"
    assert trial.verify_healed().effective is False


@pytest.mark.slow
def test_a_partition_that_cuts_other_links_too_is_ineffective() -> None:
    trial = Trial("partition", shape="halves")
    trial.inject()
    trial.cluster.network.actual[Link("n4", "n5")] = Condition(Mode.DROP)
    evidence = trial.verify()
    assert evidence.effective is False
    assert evidence.detail == snapshot("8 of 8 cut links let no ping through; 7 of 8 other links still work")


@pytest.mark.slow
@pytest.mark.parametrize("block", ["drop", "refuse"])
def test_dropped_and_refused_connections_are_distinguished(block: str) -> None:
    trial = Trial("partition", block=block)
    injection = trial.inject()
    other = Condition(Mode.REFUSE if block == "drop" else Mode.DROP)
    trial.cluster.network.actual.update(dict.fromkeys(injection.links, other))
    assert trial.verify().effective is False


# Link faults


def test_links_of_targets() -> None:
    replicas = ("n1", "n2", "n3")
    between = {Link("n1", "n2"), Link("n2", "n1"), Link("n2", "n3"), Link("n3", "n2")}
    assert set(links_of(["n2"], replicas, "replicas")) == between
    assert links_of(["n2"], replicas, "clients") == (Link("client", "n2"),)
    assert set(links_of(["n2"], replicas, "both")) == {*between, Link("client", "n2")}
    assert set(links_of(replicas, replicas, "both")) == set(all_links(replicas))


def test_jitter_is_chosen_once_for_each_link() -> None:
    trial = Trial("latency", latency_ms=100, jitter_ms=40)
    trial.inject()
    conditions = [condition for link, condition in trial.cluster.network.actual.items() if link.source != "client"]
    latencies = {condition.latency_ms for condition in conditions}
    assert len(latencies) > 5
    assert all(60 <= latency_ms <= 140 for latency_ms in latencies)
    assert {condition.streams for condition in conditions} == {"requests"}


@pytest.mark.slow
def test_a_latency_that_is_too_short_is_ineffective() -> None:
    trial = Trial("latency", latency_ms=100, jitter_ms=0)
    injection = trial.inject()
    too_short = Condition(Mode.LATENCY, "requests", latency_ms=80)
    trial.cluster.network.actual.update(dict.fromkeys(injection.links, too_short))
    assert trial.verify().effective is False


def test_effects_that_are_too_small_are_not_measured() -> None:
    latency = Trial("latency", latency_ms=10, jitter_ms=0)
    latency.inject()
    assert latency.verify() == Evidence(None, "not measured: a delay below 20 ms is too small to measure")
    slow = Trial("slow", rate_bytes_per_second=50_000)
    slow.inject()
    sentence = "not measured: a ping is too small to measure 50000 bytes/s; the maximum is 6000 bytes/s"
    assert slow.verify() == Evidence(None, sentence)


@pytest.mark.slow
def test_slow_pings_of_a_busy_machine_do_not_count_as_a_failed_healing() -> None:
    for latency_ms, healed in ((50, None), (500, True)):
        trial = Trial("latency", latency_ms=latency_ms, jitter_ms=0)
        trial.inject()
        trial.heal()
        trial.cluster.hop_seconds = 0.08
        assert trial.verify_healed().effective is healed
    assert "took 80 ms" not in trial.verify_healed().detail
    trial.cluster.hop_seconds = 0.6
    assert trial.verify_healed().effective is False


@pytest.mark.slow
def test_a_ping_far_slower_than_a_short_latency_does_not_count_against_healing() -> None:
    trial = Trial("latency", latency_ms=30, jitter_ms=0)
    trial.inject()
    trial.heal()
    for trial.cluster.hop_seconds in (0.4, 2.0):
        assert trial.verify_healed().effective is None


@pytest.mark.slow
def test_an_unanswered_ping_does_not_make_a_short_latency_ineffective() -> None:
    trial = Trial("latency", latency_ms=30, jitter_ms=0)
    trial.inject()
    trial.cluster.hop_seconds = 2.0
    assert trial.verify().effective is None


@pytest.mark.slow
def test_a_long_latency_is_verified_where_it_delays_a_ping_twice() -> None:
    trial = Trial("latency", latency_ms=2000, jitter_ms=0)
    trial.inject()
    trial.cluster.hop_seconds = 2.0
    assert trial.verify().effective is True


@pytest.mark.slow
def test_only_a_sample_of_many_links_is_pinged() -> None:
    trial = Trial("latency", replicas=9, latency_ms=500, jitter_ms=0)
    trial.inject()
    assert trial.verify().effective is True
    assert len(trial.cluster.pings) == MAX_PINGED_LINKS


@pytest.mark.slow
def test_descriptions_are_human_readable() -> None:
    def description_of(name: str, **options: Any) -> str:
        return Trial(name, **options).inject().description

    assert description_of("latency", target="n2") == snapshot("100 ms +- 50 ms on 8 links of n2")
    assert description_of("slow", target="n2", links="clients") == snapshot("2000 bytes/s on 1 client link of n2")
    assert description_of("reset", target="n2", links="both") == snapshot("on 9 replica and client links of n2")
    assert description_of("kill", target="leader") == "n1"
    assert description_of("wipe", target="leader") == "n1"
    assert description_of("clock", target="n2") == "+5 s on n2"
    assert description_of("clock", target="n2", offset_seconds=-1.5, rate=0.5) == snapshot(
        "-1.5 s, 0.5 times as fast on n2"
    )
    assert description_of("message-loss", target="n2") == snapshot("20% of messages lost on 8 links of n2")
    assert description_of("duplicate", target="n2", links="clients") == (
        snapshot("20% of messages delivered twice within 200 ms on 1 client link of n2")
    )
    assert description_of("reorder", target="n2", share=0.5) == snapshot(
        "50% of messages late by up to 200 ms on 8 links of n2"
    )
    assert description_of("disk-slow", target="n2") == "100 ms on n2"
    assert description_of("disk-full", target="n2") == "on n2"
    assert description_of("partition", shape="one-way", target="n2") == snapshot("one-way: nothing from n2, drop")
    trial = Trial("pause", target="leader")
    trial.cluster.roles["n1"] = "follower"
    description = trial.inject().description
    assert wording(description).endswith(snapshot(" (no leader found, so any replica)"))


# Killing and wiping


def test_a_power_loss_reports_the_lost_data() -> None:
    trial = Trial("kill", target="n2", power=True)
    trial.cluster.unsynced_bytes["n2"] = 214
    assert trial.inject().description == "n2, power fails"
    assert list(trial.fault.finish_injecting(trial.context, trial.injection)) == []
    assert trial.cluster.actions == ["kill n2", "lose n2"]
    assert trial.verify().detail == snapshot("1 of 1 replicas are down; n2 lost 214 bytes that were not synced")
    event = {
        "type": "ok",
        "time": 0,
        "process": "nemesis",
        "f": "inject",
        "number": 1,
        "evidence": vars(trial.verify()),
    }
    assert find_injections([event])[0].lost_unsynced_data, "a history records the loss only in this text"


def test_a_kill_alone_loses_nothing_that_was_written() -> None:
    trial = Trial("kill", target="n2")
    trial.inject()
    assert trial.cluster.actions == ["kill n2"]


@pytest.mark.parametrize("run", [replace(SETTING, cluster="docker"), replace(SETTING, records_syncs=False)])
def test_a_power_loss_requires_a_record_of_syncs(run: RunContext) -> None:
    assert fault_problem("kill", {"power": True}, run) == (
        f"kill: the syncs of multi-paxos can't be recorded in a {run.cluster} cluster: leave out `power`, or use "
        "`cluster: local` with a built-in protocol or a system description that has `run` or `compose`"
    )
    assert fault_problem("kill", {}, run) is None
    assert fault_problem("kill", {"power": True}, SIMULATED) is None


def test_the_evidence_of_a_wipe_shows_the_size_of_the_journal() -> None:
    trial = Trial("wipe", target="n2")
    injection = trial.inject()
    assert trial.cluster.states["n2"] == "down" and trial.cluster.stored_bytes["n2"] == 0
    assert injection.details == {"wiped": {"n2": {"bytes_before": 1000, "bytes_after": 0}}}
    (measurement,) = trial.verify().measurements
    assert measurement == {
        "replica": "n2",
        "state": "down",
        "bytes_before": 1000,
        "bytes_after": 0,
        "as_expected": True,
    }


def test_wiping_an_empty_journal_is_not_measured() -> None:
    trial = Trial("wipe", target="n2")
    trial.cluster.stored_bytes["n2"] = 0
    trial.inject()
    assert trial.verify() == Evidence(None, "not measured: it is not known whether n2 had stored anything")


def test_healing_another_fault_does_not_restart_a_replica_while_it_is_wiped() -> None:
    trial = Trial("wipe", target="n2")
    trial.context.replicas.claim(7, {"n2": ReplicaClaim.DOWN})
    trial.cluster.hooks["wipe"] = lambda replica: trial.context.replicas.release(7)
    trial.inject()
    assert "restart n2" not in trial.cluster.actions
    assert trial.verify().effective is True
    trial.heal()
    assert trial.cluster.is_healthy()


# Clocks


def test_a_changed_rate_is_verified_as_soon_as_it_is_measurable() -> None:
    trial = Trial("clock", target="n2", offset_seconds=0, rate=1.02)
    trial.inject()
    assert trial.verify() == Evidence(None, "not measured: it is too early to see whether the clock of n2 was set")
    trial.seconds += 2
    evidence = trial.verify()
    assert evidence.effective is True
    assert evidence.measurements[0]["ahead_seconds"] == 0.06


def test_a_clock_that_is_set_back_stalls() -> None:
    trial = Trial("clock", target="n2", offset_seconds=60)
    trial.inject()
    trial.heal()
    evidence = trial.verify_healed()
    assert evidence.effective is True
    (measurement,) = evidence.measurements
    assert measurement == {"replica": "n2", "ahead_seconds": 59.0, "expected_seconds": 59.0, "as_expected": True}


def test_setting_a_clock_slowly_does_not_make_it_wrong() -> None:
    trial = Trial("clock", target="n2", offset_seconds=-3.0)

    def delay(replica: str) -> None:
        trial.seconds += 0.1

    trial.cluster.hooks["clock"] = delay
    trial.inject()
    assert trial.verify().effective is True
    trial.heal()
    assert trial.verify_healed().effective is True


def test_a_clock_is_skipped_while_another_fault_affects_it() -> None:
    trial = Trial("clock", target="n2")
    trial.inject()
    trial.context.replicas.claim(2, {"n2": ReplicaClaim.PAUSED})
    assert trial.verify().detail == snapshot("not measured: another fault affects n2")
    trial.context.replicas.release(2)
    trial.context.clocks.claim(3, {"n2": Skew(1.0, 1.0)})
    assert trial.verify().detail == snapshot("not measured: another fault skews the clock of n2 too")
    trial.context.clocks.release(3)
    trial.seconds += 2
    assert trial.verify().effective is True


def test_the_clock_of_a_replica_that_is_down_is_skewed_after_its_restart() -> None:
    trial = Trial("clock", target="n2")
    trial.context.replicas.claim(2, {"n2": ReplicaClaim.DOWN})
    trial.inject()
    assert trial.verify().effective is None
    trial.context.replicas.release(2)
    assert trial.verify().effective is True
    trial.heal()
    trial.seconds += 10
    assert trial.cluster.is_healthy()


# Messages and disks


@pytest.mark.parametrize("name", MESSAGE_FAULTS)
@pytest.mark.parametrize("kind", ["local", "docker"])
def test_faults_that_a_cluster_does_not_support_are_rejected_with_an_alternative(name: str, kind: str) -> None:
    problem = fault_problem(name, {}, replace(SETTING, cluster=kind))
    assert problem is not None
    assert problem.startswith(f"{name}: ")
    assert kind in problem and snapshot("use `cluster: simulated`, or the fault") in wording(problem)


@pytest.mark.slow
@pytest.mark.parametrize("name", MESSAGE_FAULTS)
def test_baseline_packet_faults_do_not_change_the_evidence(name: str) -> None:
    usual = PacketFaults(lost=0.1, duplicated=0.1, late=0.1, late_ms=10)
    trial = Trial(name)
    trial.cluster.baseline = usual
    trial.inject()
    assert trial.verify().effective is True
    trial.heal()
    assert trial.verify_healed().effective is True
    trial = Trial(name)
    trial.cluster.baseline = usual
    trial.cluster.unaffected_links = set(trial.cluster.packet_faults)
    trial.inject()
    assert trial.verify().effective is False


def test_a_fault_rate_close_to_the_baseline_is_not_measured() -> None:
    trial = Trial("message-loss", share=0.01)
    trial.cluster.baseline = PacketFaults(lost=0.3)
    trial.inject()
    assert trial.verify() == Evidence(None, "not measured: 30.7% is too close to the usual 30% to measure")


def test_only_stronger_packet_faults_of_the_same_kind_prevent_a_measurement() -> None:
    trial = Trial("message-loss", target="n2")
    injection = trial.inject()
    trial.context.packets.claim(2, dict.fromkeys(injection.links, PacketFaults(late=0.5, late_ms=100)))
    assert trial.verify().effective is True
    trial.context.packets.claim(3, dict.fromkeys(injection.links, PacketFaults(lost=0.5)))
    assert snapshot("another fault also causes messages to be lost on") in wording(trial.verify().detail)
    trial.heal()
    assert trial.verify_healed().effective is None
    trial.context.packets.release(3)
    assert trial.verify_healed().effective is True


def test_the_number_of_probe_messages_needed() -> None:
    assert messages_to_distinguish(0.0, 1.0) == 10
    assert messages_to_distinguish(0.0, 0.2) == 62
    assert messages_to_distinguish(0.0, 0.01) <= MAX_TEST_MESSAGES, "every accepted fault rate can be verified"
    assert (
        messages_to_distinguish(0.1, 0.28) > messages_to_distinguish(0.001, 0.28) > messages_to_distinguish(0.0, 0.28)
    )


@pytest.mark.parametrize("name", ["disk-full", "sync-fails"])
def test_a_replica_that_exited_is_restarted_when_its_disk_is_healed(name: str) -> None:
    trial = Trial(name, target="n2")
    trial.inject()
    trial.cluster.states["n2"] = "down"
    trial.context.replicas.claim(2, {"n2": ReplicaClaim.PAUSED})
    trial.context.replicas.release(2)
    assert trial.cluster.states["n2"] == "down"
    assert trial.verify().effective is True
    trial.heal()
    assert trial.cluster.is_healthy()
    evidence = trial.verify_healed()
    assert evidence.effective is True
    assert evidence.detail == snapshot("1 of 1 disks accept writes; 1 of 1 replicas are up and responding")


def test_a_disk_fault_is_not_healed_while_the_replica_does_not_respond() -> None:
    trial = Trial("disk-full", target="n2")
    trial.inject()
    trial.heal()
    trial.cluster.silent.add("n2")
    assert trial.verify_healed().effective is False
    trial.context.replicas.claim(2, {"n2": ReplicaClaim.DOWN})
    assert trial.verify_healed() == Evidence(None, "not measured: another fault affects n2")


def test_a_disk_that_another_fault_affects_is_skipped() -> None:
    trial = Trial("disk-slow", target="n2")
    trial.inject()
    trial.context.disks.claim(2, {"n2": DiskState(full=True)})
    assert trial.verify() == Evidence(None, "not measured: another fault affects the disk of n2 too")
    trial.heal()
    assert trial.verify_healed().effective is None


def test_a_disk_that_was_slow_before_is_measured_without_that_delay() -> None:
    trial = Trial("disk-slow", target="n2")
    trial.context.disks.claim(2, {"n2": DiskState(slow_ms=80)})
    trial.inject()
    trial.context.disks.release(2)
    assert trial.verify().effective is True
    trial.heal()
    assert trial.verify_healed().effective is True


def test_a_replica_that_may_crash_verifies_neither_kill_nor_pause() -> None:
    for name in ("kill", "pause"):
        trial = Trial(name, target="n2")
        trial.context.replicas.claim(2, {"n2": ReplicaClaim.MAY_CRASH})
        trial.inject()
        trial.cluster.states["n2"] = "down"
        assert trial.verify() == Evidence(None, "not measured: another fault affects n2")


# The fault catalog


def test_names_and_summaries() -> None:
    processes = ("kill", "pause", "wipe", *RESTART_FAULTS)
    assert tuple(FAULTS) == (
        *LINK_FAULTS,
        *processes,
        "clock",
        *MESSAGE_FAULTS,
        *("disk-slow", "disk-full", "sync-fails", *FILE_FAULTS),
        *MEMBERSHIP_FAULTS,
        "promote",
        *PACKET_FAULTS,
        *CLIENT_FAULTS,
        "script",
    )
    for name, fault in FAULTS.items():
        assert fault.name == name
        assert fault.summary
        where = SETTING if name in (*PACKET_FAULTS, *RESTART_FAULTS, *FILE_FAULTS) else SIMULATED
        if fault.traits.script_options:
            assert snapshot("`inject` is missing") in wording(str(fault_problem(name, {}, SETTING)))
            continue
        if name in CLIENT_FAULTS:
            assert snapshot("needs clients that hold a lock") in wording(str(fault_problem(name, {}, where)))
            continue
        if name == "promote":
            assert "add `promote`" in str(fault_problem(name, {}, where))
            continue
        if name in MEMBERSHIP_FAULTS:
            assert snapshot("the members of multi-paxos can't change") in wording(str(fault_problem(name, {}, where)))
            continue
        assert fault_problem(name, {}, where) is None, "the defaults are valid, if the cluster supports the fault"
        assert (fault_problem(name, {}, SETTING) is not None) == (name in MESSAGE_FAULTS)
        assert all(field.description for field in fault.Options.model_fields.values())


@pytest.mark.parametrize(
    ("name", "options", "sentence"),
    [
        ("partitoin", {}, snapshot("unknown fault 'partitoin': did you mean 'partition'?")),
        ("zzz", {}, f"unknown fault 'zzz': known are {', '.join(sorted(FAULTS))}"),
        ("kill", {"taget": "n1"}, snapshot("fault 'kill': unknown option 'taget': did you mean 'target'?")),
        ("kill", {"target": "n9"}, snapshot("unknown target 'n9' (the replicas are n1 to n5): did you mean 'n5'?")),
        (
            "partition",
            {"shape": "star"},
            snapshot(
                "fault 'partition': option 'shape': Input should be 'halves', 'random-halves', 'minority-third', 'isolate', 'bridge', 'ring', 'one-way', 'partial', 'clients' or 'sides', and not 'star'"
            ),
        ),
        (
            "latency",
            {"latency_ms": 20, "jitter_ms": 20},
            snapshot("fault 'latency': jitter_ms (20) has to be less than latency_ms (20)"),
        ),
        (
            "slow",
            {"rate_bytes_per_second": 1500},
            snapshot("fault 'slow': option 'rate_bytes_per_second': Input should be a multiple of 1000, and not 1500"),
        ),
    ],
)
def test_configuration_problems_are_explained(name: str, options: dict[str, Any], sentence: str) -> None:
    assert fault_problem(name, options, SETTING) == sentence


def test_links_between_replicas_need_two_of_them() -> None:
    single = RunContext("local", ("n1",), "multi-paxos", "leader")
    assert fault_problem("reset", {}, single) == (
        snapshot("reset on links between replicas needs 2 replicas or more: use `links: clients`")
    )
    assert fault_problem("reset", {"links": "clients"}, single) is None
    assert fault_problem("kill", {}, single) is None


def test_an_unknown_fault_raises() -> None:
    with pytest.raises(UnknownName, match="unknown fault"):
        make_fault("flood", {})


def test_the_fake_network_applies_its_link_conditions() -> None:
    """The tests above rely on the fake network to apply its conditions."""
    cluster = FakeCluster(2)
    link = Link("n1", "n2")
    outcomes = {}
    for mode in Mode:
        condition = Condition(mode, "requests", latency_ms=30, rate_bytes_per_second=1000)
        cluster.network.apply({link: condition if mode is not Mode.CLEAR else CLEAR})
        outcomes[mode.value] = cluster.ping(link, 0.5).outcome
    assert outcomes == {
        "clear": "ok",
        "latency": "ok",
        "slow": "ok",
        "reset": "closed",
        "reset-response": "closed",
        "drop-response": "timeout",
        "drop": "timeout",
        "refuse": "refused",
    }


@pytest.mark.parametrize(
    ("fault", "run", "advice"),
    [
        ("packet-loss", SIMULATED, "has no packets: use the fault message-loss, or `cluster: local`"),
        ("packet-reorder", SIMULATED, "has no packets: use the fault reorder, or `cluster: local`"),
        (
            "packet-loss",
            replace(SETTING, cluster="docker"),
            "TCP proxies, which can't affect single packets: use `cluster: local`",
        ),
        ("packet-loss", replace(SETTING, hits_packets=False), "run `rashomon doctor`"),
        ("message-loss", SETTING, "use `cluster: simulated`, or the fault packet-loss, partition"),
        ("duplicate", SETTING, "use `cluster: simulated`, or the fault packet-duplicate, partition"),
        ("message-loss", replace(SETTING, hits_packets=False), "use `cluster: simulated`, or the fault partition"),
    ],
)
def test_a_fault_for_another_kind_of_cluster_names_its_counterpart(fault: str, run: RunContext, advice: str) -> None:
    problem = fault_problem(fault, {}, run) or ""
    assert advice in problem
    assert ("doctor" in problem) == ("doctor" in advice) and ("proxies" in problem) == ("proxies" in advice)
