"""The choices of the fault `promote`, on a fake cluster whose operator reports a given progress."""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import Any

import pytest

from rashomon.common.fault_catalog import make_fault
from rashomon.faults import promotion, timing
from rashomon.faults.cluster import ClusterError, Condition, Link, Mode
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Evidence, RunContext
from rashomon.faults.scripts import ScriptResult
from tests.support.fake_cluster import FakeCluster


class OperatedCluster(FakeCluster):
    """Three replicas, of which n1 is the leader. The cluster is its own operator."""

    ready_seconds = 0.0

    def __init__(self, positions: Sequence[int] | None, promotable: str = "n2 n3", works: bool = True) -> None:
        super().__init__(3)
        self.promotions = self
        self.data_replicas = ["n1", "n2", "n3"]
        self.unfenced_outsiders: list[str] = []
        self.primary = "n1"
        self.retired: list[str] = []
        self.received: dict[str, int] = {}
        self.blocks_clients = False
        self.blocked_clients_during_command = False
        self.steps: list[str] = []
        self._positions = positions
        self._promotable = promotable
        self._works = works

    def status(self, replica: str) -> dict[str, Any] | None:
        return {"role": "leader" if replica == self.primary else "follower"}

    def last_primary(self) -> list[str]:
        return ["n1"]

    def can_promote(self, replica: str) -> bool:
        return replica in self._promotable

    def progress(self, replicas: Sequence[str]) -> dict[str, int] | None:
        positions = self._positions
        return {replica: positions[int(replica[1]) - 1] for replica in replicas} if positions else None

    def received_writes(self, standbys: Sequence[str]) -> dict[str, int]:
        return self.received

    def retire(self, old_primary: str) -> None:
        self.retired.append(old_primary)

    def promote(self, standby: str, old_primary: str) -> ScriptResult:
        self.blocked_clients_during_command = self.blocks_clients
        self.steps.append(f"promote {standby} while {old_primary} is {self.state(old_primary)}")
        self.primary = standby if self._works else self.primary
        return ScriptResult(0, "no such route")

    def confirm(self, primary: str) -> None:
        self.steps.append(f"confirm {primary}")

    def stop_settings(self, replica: str) -> tuple[str, float | None]:
        return "", None

    def stop(self, replica: str, signal: str, timeout_seconds: float) -> None:
        self.steps.append(f"stop {replica}")


@pytest.fixture(autouse=True)
def _without_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(timing, "sleep", lambda seconds: None)
    monkeypatch.setattr(promotion, "_CATCH_UP_SECONDS", 0.0)


def promote(cluster: OperatedCluster, **options: str) -> Evidence:
    fault, context = make_fault("promote", options), FaultContext.for_cluster(cluster)
    return fault.verify(context, fault.inject(context, 1, random.Random(0)))


def test_the_standby_with_the_newest_writes_is_promoted_after_the_primary_is_fenced() -> None:
    cluster = OperatedCluster([9, 5, 7])
    evidence = promote(cluster)
    assert cluster.steps == ["promote n3 while n1 is down", "confirm n3"]
    assert (evidence.effective, evidence.measurements[0]["promoted"]) == (True, "n3")


def test_a_standby_is_not_promoted_if_one_without_a_command_is_ahead() -> None:
    cluster = OperatedCluster([9, 5, 7], promotable="n2")
    evidence = promote(cluster)
    assert (evidence.effective, cluster.steps) == (False, [])
    assert "n3 had newer writes" in evidence.detail


def test_without_reads_the_traffic_shows_the_newest_standby() -> None:
    cluster = OperatedCluster(None)
    cluster.received = {"n3": 4}
    assert promote(cluster).measurements[0]["promoted"] == "n3"
    assert not cluster.blocked_clients_during_command


@pytest.mark.parametrize("after", ["crash", "switchover", "nothing"])
@pytest.mark.parametrize("promotable", ["n2 n3", "n3"])
def test_standbys_that_cannot_be_compared_first_get_the_time_to_catch_up(promotable: str, after: str) -> None:
    cluster = OperatedCluster(None, promotable)
    assert promote(cluster, after=after).effective
    assert (cluster.blocked_clients_during_command, cluster.blocks_clients) == (True, False)


@pytest.mark.slow
def test_standbys_that_can_neither_be_compared_nor_catch_up_are_not_promoted() -> None:
    cluster = OperatedCluster(None)
    context = FaultContext.for_cluster(cluster)
    context.links.claim(1, {Link("n1", "n2"): Condition(Mode.DROP)})
    with pytest.raises(ClusterError, match="let the standbys serve reads"):
        make_fault("promote", {}).inject(context, 2, random.Random(0))
    assert cluster.state("n1") == "up"


def test_a_primary_that_is_left_running_keeps_its_clients_until_the_healing() -> None:
    cluster = OperatedCluster([9, 5, 7])
    fault, context = make_fault("promote", {"after": "nothing"}), FaultContext.for_cluster(cluster)
    injection = fault.inject(context, 1, random.Random(0))
    assert (cluster.steps[0], cluster.retired, cluster.blocks_clients) == ("promote n3 while n1 is up", [], False)
    fault.heal(context, injection)
    fault.heal(context, injection)
    assert cluster.retired == ["n1"]


def test_a_primary_that_has_stepped_down_is_replaced() -> None:
    cluster = OperatedCluster([9, 5, 7])
    cluster.primary = ""
    assert promote(cluster).effective
    assert cluster.steps[0] == "promote n3 while n1 is down"


def test_a_single_standby_needs_no_reads() -> None:
    cluster = OperatedCluster(None)
    cluster.data_replicas = ["n1", "n2"]
    assert promote(cluster).effective


@pytest.mark.slow
def test_nothing_is_promoted_while_a_standby_that_may_be_ahead_is_down() -> None:
    cluster = OperatedCluster([9, 5, 7])
    cluster.kill("n3")
    with pytest.raises(ClusterError, match="the standby n3 was down"):
        promote(cluster)


def test_nothing_is_promoted_before_the_standbys_of_the_last_promotion_have_rejoined() -> None:
    cluster = OperatedCluster([9, 5, 7])
    cluster.unfenced_outsiders = ["n3"]
    with pytest.raises(ClusterError, match="n3 has not rejoined"):
        promote(cluster)


@pytest.mark.slow
def test_a_command_without_an_effect_is_no_promotion() -> None:
    evidence = promote(OperatedCluster([9, 7, 7], works=False))
    assert evidence.effective is False
    assert "n2 did not take over" in evidence.detail
    assert "no such route" in evidence.detail


def test_without_roles_a_new_primary_may_only_be_waiting_for_a_standby() -> None:
    cluster = OperatedCluster([9, 7, 7], works=False)
    cluster.leader_role = None
    assert "n2 acknowledged no write" in (detail := promote(cluster).detail) and "add `leader_role`" in detail


@pytest.mark.slow
def test_a_switchover_needs_a_standby_that_has_caught_up() -> None:
    cluster = OperatedCluster([9, 5, 9])
    assert promote(cluster, after="switchover").effective
    assert cluster.steps[:2] == ["stop n1", "promote n3 while n1 is down"]
    with pytest.raises(ClusterError, match="called off"):
        promote(OperatedCluster([9, 5, 7]), after="switchover")


def test_a_system_without_the_command_is_told_the_key() -> None:
    reason = make_fault("promote", {}).unsupported_reason(RunContext("local", ("n1", "n2"), "store", "primary"))
    assert "add `promote`" in str(reason)


def test_an_interrupted_command_is_not_called_wrong(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = OperatedCluster([9, 5, 7])
    monkeypatch.setattr(cluster, "promote", lambda standby, old_primary: ScriptResult(None, "", is_interrupted=True))
    evidence = promote(cluster)
    assert (evidence.effective, evidence.detail) == (False, "`promote` for n3 was interrupted")
