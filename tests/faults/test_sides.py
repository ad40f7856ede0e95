"""The option `sides` of a partition."""

from __future__ import annotations

import random
from dataclasses import replace
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.common.fault_catalog import fault_problem, make_fault, with_implied_options
from rashomon.faults.cluster import ClusterError
from rashomon.faults.fault import RunContext
from rashomon.faults.targets import replace_targets
from tests.faults.test_services import RUN, Project
from tests.support.fake_cluster import FakeCluster


def partition(cluster: FakeCluster, seed: int = 1, **options: Any) -> str:
    """Inject, verify and heal a partition. Return its description, followed by the cut links."""
    fault = make_fault("partition", with_implied_options("partition", options))
    context = cluster.context()
    injection = fault.inject(context, 1, random.Random(seed))
    links = " ".join(sorted(map(str, cluster.network.impaired_links())))
    assert fault.verify(context, injection).effective
    fault.heal(context, injection)
    assert not cluster.network.impaired_links()
    return f"{injection.description}: {links}"


@pytest.mark.slow
def test_everything_else_is_on_the_last_side() -> None:
    cluster = FakeCluster(4, leader="n4")
    assert partition(cluster, sides=[["leader", "n2"]]) == snapshot(
        "sides: n2 n4 | n1 n3, drop: n1->n2 n1->n4 n2->n1 n2->n3 n3->n2 n3->n4 n4->n1 n4->n3"
    )
    assert partition(cluster, sides=[["n1", "n2"], ["n3", "n4"]], clients=True) == snapshot(
        "sides: n1 n2 | n3 n4, clients on the last side, drop: client->n1 client->n2 n1->n3 n1->n4 n2->n3 n2->n4 n3->n1 n3->n2 n4->n1 n4->n2"
    )
    assert partition(cluster, sides=[["n1"], ["n2"]], block="refuse") == snapshot(
        "sides: n1 | n2 | n3 n4, refuse: n1->n2 n1->n3 n1->n4 n2->n1 n2->n3 n2->n4 n3->n1 n3->n2 n4->n1 n4->n2"
    )


@pytest.mark.slow
def test_a_group_or_a_service_stands_for_all_its_members() -> None:
    cluster = FakeCluster(3)
    cluster.parts |= {"n1": "east", "n3": "east"}
    assert partition(cluster, sides=[["east"]]) == snapshot("sides: n1 n3 | n2, drop: n1->n2 n2->n1 n2->n3 n3->n2")
    assert partition(Project(), sides=[["api"]]) == snapshot(
        "sides: n1 n2 n3 | db service-primary offline, drop: db->n1 db->n2 db->n3 n1->db n2->db n3->db"
    )
    assert partition(Project(), sides=[["n1", "db"]]) == snapshot(
        "sides: n1 db | n2 n3 service-primary offline, drop: db->n2 db->n3 n1->n2 n1->n3 n2->db n2->n1 n3->db n3->n1"
    )


@pytest.mark.long
def test_roles_choose_among_the_replicas_that_no_side_has_yet() -> None:
    cluster = FakeCluster(5, leader="n1")
    for seed in range(20):
        text = partition(cluster, seed, sides=[["leader", "follower"], ["follower", "one"], ["n5"]])
        first, second, last = (side.split() for side in text.removeprefix("sides: ").partition(",")[0].split(" | "))
        assert (first[0], len(first), len(second), last) == ("n1", 2, 2, ["n5"])


@pytest.mark.slow
def test_a_name_takes_precedence_over_a_role() -> None:
    assert partition(FakeCluster(3, leader="n2"), sides=[["leader"], ["n2"]]) == snapshot(
        "sides: n2 | n1 n3, drop (leader is n2, which is already on another side): n1->n2 n2->n1 n2->n3 n3->n2"
    )


def test_a_partition_without_a_link_to_cut_fails() -> None:
    with pytest.raises(ClusterError, match="everything on the same side"):
        partition(FakeCluster(2, leader="n1"), sides=[["leader", "n2"]])
    with pytest.raises(ClusterError, match="share no network"):
        partition(Project(), sides=[["offline"]])


def test_impossible_sides_are_explained() -> None:
    def problem(run: RunContext = RUN, **options: Any) -> str | None:
        return fault_problem("partition", with_implied_options("partition", options), run)

    plain = RunContext("local", ("n1", "n2"), "raft", "leader")
    assert [
        problem(sides=["n1", "n2"]),
        problem(sides=[]),
        problem(sides=[[]]),
        problem(sides=[["n1"]], shape="ring"),
        problem(sides=[["n1"]], to="db"),
        problem(sides=[["dbb"]]),
        problem(sides=[["leader"]]),
        problem(sides=[["api"], ["n2"]]),
        problem(plain, sides=[["all"]]),
        problem(replace(plain, is_attached=True), sides=[["n1"]]),
    ] == snapshot(
        [
            "fault 'partition': `sides` is a list of lists, as in `sides: [[leader, n2]]`",
            "fault 'partition': the shape `sides` needs the option `sides`, as in `sides: [[leader, n2]]`",
            "fault 'partition': option 'sides.0': List should have at least 1 item after validation, not 0, and not []",
            "fault 'partition': `sides` selects the links by itself: remove `shape`, `from` and `to`",
            "fault 'partition': `sides` selects the links by itself: remove `shape`, `from` and `to`",
            "partition: `sides`: unknown target 'dbb' (the replicas are n1 to n3; the services are api, db, service primary, offline): did you mean 'db'?",
            "partition: `sides`: target 'leader': shop.yaml has no leader: use 'one' or a replica's name",
            "partition: `sides`: n2 is on two sides: name it only once",
            "partition: `sides`: everything is on the same side: leave out what belongs on the other side",
            "partition 'sides': the replicas of raft were not started by Rashomon, so faults can only affect their links with clients: use `shape: clients`",
        ]
    )


def test_renaming_replicas_covers_every_option_that_names_them() -> None:
    options = {"target": "n1", "from": "client", "to": "n1", "sides": [["n1", "leader"]], "file": "n1"}
    renamed = replace_targets(options, lambda name: {"n1": "n3"}.get(name, name))
    assert renamed == {"target": "n3", "from": "client", "to": "n3", "sides": [["n3", "leader"]], "file": "n1"}
