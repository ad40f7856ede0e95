"""The shapes of partitions, for every size of cluster."""

from __future__ import annotations

import random

import pytest
from inline_snapshot import snapshot

from rashomon.faults.cluster import CLIENT, Condition, Link, Mode, all_links
from rashomon.faults.fault import Injection, RunContext
from rashomon.faults.partitions import (
    Partition,
    PartitionOptions,
    links_between,
    ring_neighbors,
    split,
    split_around_bridge,
)
from tests.support.fake_cluster import FakeCluster
from tests.support.snapshots import wording
from tests.support.tiers import first_is_fast

SIZES = range(2, 10)


def names(count: int) -> tuple[str, ...]:
    return tuple(f"n{number}" for number in range(1, count + 1))


def inject(count: int, seed: int, **options: object) -> tuple[FakeCluster, Injection]:
    cluster = FakeCluster(count)
    partition = Partition(PartitionOptions.model_validate(options))
    return cluster, partition.inject(cluster.context(), 1, random.Random(seed))


def problem(count: int, leader_role: str | None = "leader", **options: object) -> str | None:
    partition = Partition(PartitionOptions.model_validate(options))
    return partition.unsupported_reason(RunContext("local", names(count), "some-protocol", leader_role))


def islands(cluster: FakeCluster) -> list[set[str]]:
    """Return groups of replicas that reach one another in both directions."""
    left, groups = list(cluster.replicas), []
    while left:
        group, frontier = set(), [left[0]]
        while frontier:
            replica = frontier.pop()
            group.add(replica)
            left.remove(replica)
            frontier += [other for other in left if other not in frontier and reaches(cluster, replica, other)]
        groups.append(group)
    return groups


def reaches(cluster: FakeCluster, source: str, target: str) -> bool:
    cut = cluster.network.impaired_links()
    return source == target or (Link(source, target) not in cut and Link(target, source) not in cut)


@pytest.mark.parametrize("count", SIZES)
def test_halves_splits_replicas_by_number(count: int) -> None:
    cluster, injection = inject(count, 1, shape="halves")
    assert islands(cluster) == [set(names(count)[: count // 2]), set(names(count)[count // 2 :])]
    assert injection.targets == names(count)[: count // 2]
    assert set(injection.links) == set(cluster.network.impaired_links())


@pytest.mark.slow
@pytest.mark.parametrize("count", SIZES)
def test_random_halves_have_the_sizes_of_halves_and_differ_by_seed(count: int) -> None:
    splits = set()
    for seed in range(40):
        cluster, injection = inject(count, seed, shape="random-halves")
        assert sorted(len(group) for group in islands(cluster)) == sorted([count // 2, count - count // 2])
        splits.add(injection.targets)
    assert len(splits) > 1


@pytest.mark.parametrize(("count", "cut_off"), [(2, 1), (3, 1), (6, 1), (7, 2), (9, 2), (10, 3)])
def test_minority_third_cuts_off_one_connected_group(count: int, cut_off: int) -> None:
    cluster, injection = inject(count, 1, shape="minority-third")
    assert sorted(len(group) for group in islands(cluster)) == [cut_off, count - cut_off]
    assert set(injection.targets) in islands(cluster)


@pytest.mark.slow
@pytest.mark.parametrize("count", SIZES)
def test_isolated_replicas_reach_no_other_replica(count: int) -> None:
    cluster, injection = inject(count, 3, shape="isolate", target="one")
    assert {1, count - 1} == {len(group) for group in islands(cluster)}
    assert set(injection.targets) in islands(cluster)
    cluster, injection = inject(count, 3, shape="isolate", target="all")
    assert islands(cluster) == [{name} for name in names(count)]
    assert injection.targets == names(count)


@pytest.mark.slow
@pytest.mark.parametrize("count", first_is_fast(range(3, 10)))
def test_a_bridge_connects_two_halves_that_do_not_reach_each_other(count: int) -> None:
    for seed in range(10):
        cluster, injection = inject(count, seed, shape="bridge")
        bridges = [name for name in names(count) if all(reaches(cluster, name, other) for other in names(count))]
        assert len(bridges) == 1
        assert bridges[0] not in injection.targets
        sides = [
            {o for o in names(count) if o != bridges[0] and reaches(cluster, name, o)} for name in injection.targets
        ]
        assert sorted({len(side) for side in sides}) in ([(count - 1) // 2], [(count - 1) // 2, count // 2])
        assert {frozenset(side) for side in sides} == {frozenset(sides[0]), frozenset(injection.targets) - sides[0]}


@pytest.mark.parametrize("count", range(3, 26))
def test_in_a_ring_each_replica_reaches_a_different_majority(count: int) -> None:
    majority = count // 2 + 1
    seen = ring_neighbors(names(count))
    assert all(name in seen[name] and all(name in seen[other] for other in seen[name]) for name in seen)
    assert len({frozenset(view) for view in seen.values()}) == count
    sizes = sorted(len(view) for view in seen.values())
    assert sizes[0] == majority
    # With an odd number of replicas and an even majority, the pairs across the ring do not come out even. One replica
    # then sees one additional peer.
    assert sizes == [majority] * count or (count % 2 and majority % 2 == 0 and sizes[-2:] == [majority, majority + 1])


@pytest.mark.slow
@pytest.mark.parametrize("count", first_is_fast(range(3, 10)))
def test_the_links_of_a_ring_match_its_description(count: int) -> None:
    for seed in range(10):
        cluster, injection = inject(count, seed, shape="ring")
        order = injection.description.removeprefix("ring: around ").removesuffix(", drop").split()
        for name, view in ring_neighbors(order).items():
            assert {other for other in names(count) if reaches(cluster, name, other)} == view


@pytest.mark.parametrize("count", SIZES)
def test_one_way_cuts_one_direction_only(count: int) -> None:
    cluster, _ = inject(count, 1, shape="one-way", target="n2")
    assert set(cluster.network.impaired_links()) == {Link("n2", other) for other in names(count) if other != "n2"}
    cluster, _ = inject(count, 1, shape="one-way", target="n2", direction="incoming")
    assert set(cluster.network.impaired_links()) == {Link(other, "n2") for other in names(count) if other != "n2"}


@pytest.mark.slow
def test_partial_cuts_single_links_and_groups_in_either_direction() -> None:
    cuts = [
        set(map(str, inject(3, seed, shape="partial", target="n1")[0].network.impaired_links())) for seed in range(100)
    ]
    assert all(any("n1" in link for link in cut) for cut in cuts)
    for expected in ({"n1->n2"}, {"n3->n1"}, {"n1->n3", "n3->n1"}, {"n1->n3", "n2->n3"}):
        assert expected in cuts


@pytest.mark.slow
@pytest.mark.parametrize(("count", "target"), [(2, "one"), (3, "all"), (5, "majority")])
def test_partial_always_cuts_a_link(count: int, target: str) -> None:
    assert all(inject(count, seed, shape="partial", target=target)[0].network.impaired_links() for seed in range(10))


@pytest.mark.slow
@pytest.mark.parametrize("shape", ["halves", "random-halves", "isolate", "bridge", "ring", "one-way", "partial"])
def test_clients_reach_all_replicas_by_default(shape: str) -> None:
    cluster, _ = inject(5, 1, shape=shape)
    assert cluster.network.impaired_links()
    assert not [link for link in cluster.network.impaired_links() if link.source == CLIENT]


def test_clients_are_cut_off_from_the_smaller_side() -> None:
    cluster, _ = inject(5, 1, shape="halves", clients=True, block="refuse")
    assert {link for link in cluster.network.impaired_links() if link.source == CLIENT} == {
        Link(CLIENT, "n1"),
        Link(CLIENT, "n2"),
    }
    assert set(cluster.network.impaired_links().values()) == {Condition(Mode.REFUSE)}
    cluster, injection = inject(4, 1, shape="isolate", clients=True)
    assert Link(CLIENT, injection.targets[0]) in cluster.network.impaired_links()


def test_targets_of_a_partition_are_found_by_role() -> None:
    _, injection = inject(5, 1, shape="isolate", target="leader")
    assert injection.targets == ("n1",)
    assert injection.roles == {"n1": "leader"}
    assert injection.description == "isolate: n1 | n2 n3 n4 n5, drop"


def test_clients_can_be_cut_off_alone() -> None:
    cluster, injection = inject(3, 1, shape="clients", target="n2")
    assert cluster.network.impaired_links() == {Link(CLIENT, "n2"): Condition(Mode.DROP)}
    assert injection.description == snapshot("clients: cut off from n2, drop")
    assert problem(1, shape="clients") is None


@pytest.mark.parametrize("shape", ["halves", "random-halves", "isolate", "bridge", "ring", "one-way"])
def test_a_cluster_that_is_too_small_is_rejected(shape: str) -> None:
    min_replicas = 3 if shape in ("bridge", "ring") else 2
    assert problem(min_replicas - 1, shape=shape) == (
        f"partition {shape!r} needs {min_replicas} replicas or more, but the cluster has {min_replicas - 1}: use more replicas"
    )
    assert problem(min_replicas, shape=shape) is None


def test_impossible_options_are_rejected() -> None:
    assert problem(5, shape="ring", clients=True) == (
        snapshot("partition 'ring' cannot also cut off the clients: leave `clients` out, or use shape 'isolate'")
    )
    assert snapshot("did you mean 'n5'?") in wording(str(problem(5, shape="isolate", target="n6")))
    assert problem(5, shape="halves", target="primary") is None, "halves have no target"


def test_every_replica_is_on_a_side_or_the_bridge() -> None:
    for count in SIZES:
        assert [*split(names(count))[0], *split(names(count))[1]] == list(names(count))
        left, middle, right = split_around_bridge(names(count))
        assert sorted([*left, *middle, *right]) == sorted(names(count))
        assert len(links_between([[name] for name in names(count)])) == len(all_links(names(count))) - count


@pytest.mark.long
def test_halves_splits_the_members() -> None:
    for seed in range(40):
        for shape in ("halves", "random-halves", "ring", "bridge"):
            cluster = FakeCluster(7)
            cluster.parts |= {"n6": "spare", "n7": "spare"}
            partition = Partition(PartitionOptions.model_validate({"shape": shape}))
            partition.inject(cluster.context(), 1, random.Random(seed))
            members = set(names(5))
            if "halves" in shape:
                assert sorted(len(group & members) for group in islands(cluster)) == [2, 3]
            else:
                assert {link.source for link in cluster.network.impaired_links()} <= members
