"""The faults `join`, `leave` and `replace` on an in-memory cluster: the changes that they request, and their evidence."""

from __future__ import annotations

import random
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.common.fault_catalog import make_fault
from rashomon.faults.cluster import ClusterError
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Fault, Injection
from tests.support.fake_cluster import FakeCluster
from tests.support.snapshots import message_contains, wording


def cluster_with_spares() -> FakeCluster:
    cluster = FakeCluster(5)
    cluster.parts |= {"n4": "spare", "n5": "spare"}
    return cluster


def inject(context: FaultContext, name: str, number: int = 1, **options: Any) -> tuple[Fault, Injection]:
    fault = make_fault(name, options)
    injection = fault.inject(context, number, random.Random(number))
    assert not list(fault.finish_injecting(context, injection)), "this cluster confirms changes at once"
    return fault, injection


def heal(context: FaultContext, fault: Fault, injection: Injection) -> None:
    fault.heal(context, injection)
    assert not list(fault.finish_healing(context, injection))


@pytest.mark.slow
def test_replace_wipes_a_member_that_has_left() -> None:
    cluster = cluster_with_spares()
    context = cluster.context()
    fault, injection = inject(context, "replace", target="n2", by="spare")
    assert cluster.actions == ["leave n2", "kill n2", "wipe n2", "join n4"]
    assert fault.verify(context, injection).effective
    assert cluster.members() == ("n1", "n3", "n4")
    heal(context, fault, injection)
    assert cluster.actions[4:] == ["restart n2", "join n2", "leave n4"]
    assert fault.verify_healed(context, injection).effective
    assert cluster.members() == ("n1", "n2", "n3") and cluster.is_healthy()


def test_a_member_that_did_not_leave_keeps_its_disk() -> None:
    cluster = cluster_with_spares()
    cluster.refusal = "n1: another change is open"
    fault, injection = inject(context := cluster.context(), "replace", target="n2")
    evidence = fault.verify(context, injection)
    assert evidence.effective is None and snapshot("n2 leaves: n1: another change is open") in wording(evidence.detail)
    assert cluster.actions == []


def test_a_change_without_effect_is_noticed() -> None:
    cluster = cluster_with_spares()
    cluster.unaffected.add("n4")
    fault, injection = inject(context := cluster.context(), "join", target="n4")
    assert fault.verify(context, injection).effective is False


@pytest.mark.slow
def test_no_replica_reports_the_membership() -> None:
    cluster = cluster_with_spares()
    fault, injection = inject(context := cluster.context(), "join")
    cluster.silent.update(cluster.replicas)
    assert fault.verify(context, injection).effective is None


def test_two_faults_change_different_replicas() -> None:
    cluster = cluster_with_spares()
    context = cluster.context()
    (first, first_injection), (_, second_injection) = inject(context, "join", 1), inject(context, "join", 2)
    assert {*first_injection.targets, *second_injection.targets} == {"n4", "n5"}
    with pytest.raises(ClusterError, check=message_contains(snapshot("no replica matches target 'one'"))):
        inject(context, "join", 3)
    heal(context, first, first_injection)
    assert inject(context, "join", 4)[1].targets == first_injection.targets


def test_no_member_leaves_if_no_majority_would_be_up() -> None:
    cluster = cluster_with_spares()
    cluster.states["n3"] = "down"
    context = cluster.context()
    with pytest.raises(
        ClusterError, check=message_contains(snapshot("n2 can't leave: no majority of the other members (n1 n3) is up"))
    ):
        inject(context, "leave", target="n2")
    assert inject(context, "leave", 2, target="n3")[1].targets == ("n3",), "a replica that is down may leave"


def test_a_wiped_member_leaves_and_joins_as_a_new_member() -> None:
    cluster = cluster_with_spares()
    fault, injection = inject(context := cluster.context(), "wipe", target="n3")
    heal(context, fault, injection)
    assert cluster.actions == ["kill n3", "wipe n3", "restart n3", "leave n3", "join n3"]
    cluster.changes_members, cluster.actions = False, []
    heal(context, *inject(context, "wipe", 2, target="n3"))
    assert "leave n3" not in cluster.actions
