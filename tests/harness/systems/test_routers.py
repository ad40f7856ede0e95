"""The key `routers`: who gets the clients, and what faults and searches aim at."""

from __future__ import annotations

import json
import random

import pytest

from rashomon.common.errors import BadInput
from rashomon.faults.partitions import Partition, PartitionOptions
from rashomon.faults.targets import candidates_of, choose_targets
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.search.real.subject import load_entry
from tests.search.test_real_search import (  # noqa: F401
    VALID,
    can_lose_power,
    faults_of,
    play,
    search_of,
    single_episodes,
)
from tests.support.fake_cluster import FakeCluster

SQL = {"sql": {"url": "postgresql://ann@localhost/shop"}}
LINES = {"start": [{"run": f"serve {port}", "ports": [port]} for port in range(5431, 5435)], "routers": ["n4"]}
KINDS = {"store": {"run": "serve", "replicas": 3}, "pool": {"run": "pool"}}


def describe(directory, keys):
    (directory / "store.yaml").write_text(json.dumps(SQL | keys))
    return directory / "store.yaml"


@pytest.mark.slow
@pytest.mark.parametrize(
    "keys",
    [
        LINES | {"without_clients": ["n1"]},
        {"kinds": {"monitor": {"run": "watch", "clients": False}} | KINDS | {"store": {"run": "serve", "replicas": 2}}},
    ],
    ids=["start", "kinds"],
)
def test_each_replica_has_one_role(tmp_path, keys):
    system = load_external_system(str(describe(tmp_path, {"routers": ["pool"]} | keys)))
    replicas = ["n1", "n2", "n3", "n4"]
    assert list(filter(system.serves_clients, replicas)) == ["n4"]
    assert list(filter(system.is_backend, replicas)) == ["n2", "n3"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("keys", "campaign", "message"),
    [
        ({"run": "serve", "routers": ["n1"]}, {}, "use `kinds`"),
        (LINES | {"routers": ["pool"]}, {}, "'pool' is not a replica"),
        (LINES | {"routers": ["n5"]}, {}, "the last replica is n4"),
        (LINES | {"without_clients": ["n4"]}, {}, "both a router and without clients"),
        (LINES | {"without_clients": ["n1", "n2", "n3"]}, {}, "no replica is left to hold the data"),
        ({"kinds": KINDS, "routers": ["pol"]}, {}, "did you mean 'pool'"),
        ({"kinds": KINDS, "routers": ["store", "pool"]}, {}, "no kind is left to hold the data"),
        (LINES | {"promote": {"n4": "promote"}}, {}, "n4 holds no data"),
        (LINES | {"promote": "promote", "leader_role": None}, {}, "only its role shows the primary"),
        (LINES | {"promote": {"n2": " "}}, {}, "write one shell command"),
        (LINES | {"promote": ["promote", "now"]}, {}, "write one shell command"),
        (LINES, {"clients": {"mode": "n1"}}, "clients use only n4"),
        (LINES | {"leader_role": "primary"}, {"clients": {"mode": "leader"}}, "clients use only n4"),
    ],
)
def test_contradictory_roles_are_rejected(tmp_path, keys, campaign, message):
    with pytest.raises(BadInput, match=message):
        load_entry({"systems": str(describe(tmp_path, keys)), "workloads": "list-append", **campaign})


def test_a_primary_behind_a_router_has_no_reads_on_standbys(tmp_path):
    path = describe(tmp_path, LINES | {"leader_role": "primary"})
    (case,) = load_entry({"systems": str(path), "workloads": "list-append"})
    assert (case.clients.mode, case.checks.options["isolation"]["sql"]["standbys"]) == ("pinned", "none")


def routed_cluster(replicas=4):
    cluster = FakeCluster(replicas)
    cluster.routers = cluster.replicas[-1:]
    return cluster


@pytest.mark.slow
@pytest.mark.parametrize("target", ["one", "minority", "majority", "leader", "follower", "all", "n4"])
def test_only_all_and_its_name_select_a_router(target):
    chosen = {
        name for seed in range(20) for name in choose_targets(target, routed_cluster(), random.Random(seed)).replicas
    }
    assert chosen and ("n4" in chosen) == (target in ("all", "n4"))
    assert candidates_of("one", routed_cluster(), ["n3", "n4"]) == ["n3"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "shape", ["halves", "random-halves", "minority-third", "bridge", "ring", "isolate", "one-way", "partial"]
)
@pytest.mark.parametrize("replicas", [3, 4])
def test_no_partition_cuts_a_router_off_from_all_backends(shape, replicas):
    for seed in range(20):
        cluster = routed_cluster(replicas)
        links = Partition(PartitionOptions(shape=shape)).inject(cluster.context(), 1, random.Random(seed)).links
        assert links and {end for link in links if cluster.routers[0] in link for end in link} < {*cluster.replicas}


@pytest.mark.long
@pytest.mark.parametrize(("keys", "router"), [(LINES, "n4"), ({"kinds": KINDS, "routers": ["pool"]}, "pool")])
def test_the_opening_of_a_search_kills_the_router(tmp_path, keys, router):
    runs = play(search_of(describe(tmp_path, keys)), lambda case: VALID, 15)
    faults = [choice for trial, case in runs if trial.is_opening for _, choice in faults_of(case)]
    assert [choice.fault for choice in faults if choice.options.get("target") == router] == ["kill"]
