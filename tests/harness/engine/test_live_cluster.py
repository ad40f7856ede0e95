"""Faults that are injected and healed on request."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.checking.history.events import HistoryWriter
from rashomon.checking.history.validate import validate
from rashomon.common.errors import BadInput
from rashomon.faults import membership
from rashomon.faults.cluster import ClusterError, Link, Mode
from rashomon.faults.fault import RunContext
from rashomon.harness.engine import injector, live_cluster
from rashomon.harness.engine.live_cluster import FaultFailed, LiveCluster, NoLeader
from tests.support.fake_cluster import FakeCluster


@pytest.fixture
def fake() -> FakeCluster:
    return FakeCluster(3)


@pytest.fixture
def cluster(fake: FakeCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[LiveCluster]:
    monkeypatch.setattr(live_cluster, "ROLE_SECONDS", 0)
    monkeypatch.setattr(live_cluster, "_MEASURING_SECONDS", 0)
    monkeypatch.setattr(injector, "MAX_HEALING_PROOF_SECONDS", 0)
    history = HistoryWriter(tmp_path / "history.jsonl")
    context = RunContext(
        "local",
        fake.replicas,
        "raft",
        "leader",
        hits_packets=False,
        changes_members=True,
        is_running=True,
        can_restore_members=True,
    )
    yield LiveCluster(fake, context, history, seed=1)
    history.close()
    assert validate(list(history.recorded())) == []


def test_a_partition_with_a_target_isolates_it_until_the_block_ends(cluster: LiveCluster, fake: FakeCluster) -> None:
    assert cluster.wait_for_leader() == "n1"
    with cluster.fault("partition", target="leader") as fault:
        assert (fault.number, fault.targets, fault.evidence.effective) == (1, ("n1",), True)
        assert fault.description == "isolate: n1 | n2 n3, drop"
        assert (cluster.active_faults(), cluster.isolated()) == ([fault], ["n1"])
        assert cluster.roles() == {"n1": "leader", "n2": "follower", "n3": "follower"}
        with pytest.raises(NoLeader):
            cluster.wait_for_leader(0)
        fake.roles["n3"] = "leader"
        assert cluster.wait_for_leader() == "n3"
    assert cluster.active_faults() == []
    assert fake.is_healthy()


def test_an_error_in_the_block_heals_the_fault(cluster: LiveCluster, fake: FakeCluster) -> None:
    with pytest.raises(KeyError), cluster.fault("kill", target="n2"):
        raise KeyError
    assert fake.actions == ["kill n2", "restart n2"]


def test_healing_one_fault_leaves_the_others_in_effect(cluster: LiveCluster, fake: FakeCluster) -> None:
    cluster.inject("pause", target="n2")
    cluster.inject("kill", target="n2")
    assert cluster.inject("kill", target="n2").evidence.effective is None
    cluster.heal(2)
    assert fake.states["n2"] == "down"
    cluster.heal(3)
    assert fake.states["n2"] == "paused"
    for number, sentence in [(2, "fault 2 has already been healed"), (4, "fault 4 does not exist")]:
        with pytest.raises(BadInput, match=f"{sentence}: the active faults are 1"):
            cluster.heal(number)
    assert [(fault.number, fault.evidence.effective) for fault in cluster.heal_all()] == [(1, True)]
    assert cluster.heal_all() == []
    assert fake.is_healthy()


@pytest.mark.slow
def test_a_fault_without_effect_is_undone(cluster: LiveCluster, fake: FakeCluster) -> None:
    fake.network.ignored_modes.add(Mode.DROP)
    with pytest.raises(FaultFailed, match="the fault partition had no effect: 0 of 4 cut links"):
        cluster.inject("partition", target="n1")
    assert cluster.active_faults() == []
    assert fake.network.conditions()[Link("n1", "n2")].mode is Mode.CLEAR


def test_a_fault_that_could_not_be_healed_stays_active(cluster: LiveCluster, fake: FakeCluster) -> None:
    def fail(replica: str) -> None:
        raise ClusterError("no disk")

    cluster.inject("kill", target="n2")
    fake.hooks["restart"] = fail
    with pytest.raises(FaultFailed, match=r"fault 1 \(kill\) could not be healed: no disk"):
        cluster.heal(1)
    with pytest.raises(FaultFailed, match="no disk"):
        cluster.heal_all()
    del fake.hooks["restart"]
    assert [fault.evidence.effective for fault in cluster.heal_all()] == [True]
    assert fake.is_healthy()
    assert cluster.inject("pause", target="n3").evidence.effective


def test_a_member_that_could_not_return_joins_when_the_last_fault_is_healed(
    cluster: LiveCluster, fake: FakeCluster
) -> None:
    cluster.inject("leave", target="n3")
    cluster.inject("kill", target="n2")
    fake.refusal = "no majority"
    assert cluster.heal(1).evidence.effective is None
    with pytest.raises(FaultFailed, match=r"members could not be restored, .* n3 joins \(no majority\)"):
        cluster.heal(2)
    fake.refusal = ""
    assert cluster.heal_all() == []
    assert fake.members() == fake.replicas


@pytest.mark.slow
def test_a_wiped_member_that_could_not_leave_joins_again_when_the_last_fault_is_healed(
    cluster: LiveCluster, fake: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    def status(replica: str) -> dict[str, object]:
        is_newcomer = replica == "n3" and "join n3" not in fake.actions
        return {"role": fake.roles[replica], "members": [] if is_newcomer else list(fake.members())}

    monkeypatch.setattr(membership, "CATCH_UP_SECONDS", 0.05)
    cluster.inject("wipe", target="n3")
    cluster.inject("kill", target="n2")
    monkeypatch.setattr(fake, "status", status)
    fake.refusal = "no majority"
    cluster.heal(1)
    fake.refusal = ""
    cluster.heal(2)
    assert fake.actions[-3:] == ["restart n2", "leave n3", "join n3"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "delay"),
    [
        ({"latency_ms": 50}, "50 ms +- 25 ms"),
        ({"latency_ms": 51}, "51 ms +- 50 ms"),
        ({"latency_ms": 40, "jitter_ms": 0}, "40 ms on"),
    ],
)
def test_the_default_jitter_fits_a_small_latency(cluster: LiveCluster, options: dict[str, int], delay: str) -> None:
    with cluster.fault("latency", **options) as fault:
        assert fault.description.startswith(delay)


def test_invalid_requests_change_nothing(cluster: LiveCluster, fake: FakeCluster) -> None:
    def rejection(name: str, **options: object) -> str:
        with pytest.raises((BadInput, NoLeader)) as error:
            cluster.inject(name, **options)
        return str(error.value)

    fake.roles["n1"] = "candidate"
    assert [
        rejection("partiton"),
        rejection("kill", tagret="n1"),
        rejection("kill", target="n7"),
        rejection("partition", shape="halves", target="n1"),
        rejection("disk-full"),
        rejection("join"),
        rejection("replace", by="spare"),
        rejection("kill", target="leader"),
    ] == snapshot(
        [
            "unknown fault 'partiton': did you mean 'partition'?",
            "fault 'kill': unknown option 'tagret': did you mean 'target'?",
            "unknown target 'n7' (the replicas are n1 to n3): did you mean 'n3'?",
            "partition: `target` has no effect with the shape `halves`: remove one of the two, or name the sides with `sides`",
            "disk-full: the replicas of raft were started without intercepting their writes: use a campaign",
            "join: this cluster was started without spare replicas: use the fault `leave`, and heal it",
            "replace: this cluster was started without spare replicas: leave out the option `by`",
            "no replica reported being the leader within 0 s: heal other faults first, or name a replica as the target, such as n1",
        ]
    )
    assert (fake.actions, fake.network.applied, cluster.active_faults()) == ([], [], [])
