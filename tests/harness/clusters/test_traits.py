"""Systems and kinds of clusters declare traits, and generic code relies on them."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import get_args

import pytest

from rashomon.faults.cluster import ClusterError
from rashomon.faults.cluster_kinds import CLUSTER_KINDS
from rashomon.harness.campaign.defaults import workload_options
from rashomon.harness.clusters.capabilities import uses_network_namespaces
from rashomon.harness.clusters.detached.commands import up
from rashomon.harness.clusters.detached.kinds import DETACHED_KINDS
from rashomon.harness.clusters.networks import wire_process
from rashomon.harness.spec.run import Named, RunSpec
from rashomon.harness.systems.abilities import (
    Controllable,
    OwnsResources,
    Reconfigurable,
    StartsWithMembers,
    Upgradable,
)
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.client import Client
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY, ExternalSystem
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.harness.systems.system import Place, System

ETCD = str(BUILTIN_SYSTEMS_DIRECTORY / "etcd.yaml")


class MinimalSystem(System):
    def command(self, place: Place) -> Sequence[str]:
        return ["true"]

    def client(self) -> Client:
        raise NotImplementedError


def test_every_kind_of_cluster_has_traits() -> None:
    assert set(CLUSTER_KINDS) == set(get_args(RunSpec.model_fields["cluster"].annotation))


def test_every_real_kind_can_be_left_running() -> None:
    assert set(DETACHED_KINDS) == {name for name, kind in CLUSTER_KINDS.items() if not kind.has_virtual_time}


@pytest.mark.parametrize("machine_allows", [True, False])
def test_namespaces_follow_the_trait_of_the_system(monkeypatch: pytest.MonkeyPatch, machine_allows: bool) -> None:
    monkeypatch.setattr(wire_process, "why_no_namespaces", lambda: None if machine_allows else "not permitted")
    assert not uses_network_namespaces("local", MinimalSystem())
    assert uses_network_namespaces("local", make_system(ETCD))
    assert uses_network_namespaces("local", make_system("raft")) == machine_allows
    assert not uses_network_namespaces("docker", make_system("raft"))
    assert not uses_network_namespaces("simulated", make_system("raft"))


def test_only_a_system_with_a_client_interface_changes_the_workload() -> None:
    register = Named(name="register")
    assert not workload_options(MinimalSystem(), register)["shared_keys"]
    assert workload_options(make_system(ETCD), register)["shared_keys"]


def test_the_system_chooses_the_cluster_that_is_left_running() -> None:
    assert MinimalSystem().detached_cluster(None, None) == ("docker", 5)
    assert MinimalSystem().detached_cluster("local", 2) == ("local", 2)
    assert make_system(ETCD).detached_cluster(None, None) == ("local", 3)


def test_docker_never_stands_for_local_processes() -> None:
    name = str(BUILTIN_SYSTEMS_DIRECTORY / "etcd.yaml")
    with pytest.raises(ClusterError, match="cannot run on a docker cluster: add --cluster local"):
        up(*make_system(name).detached_cluster("docker", None), name)


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("tests.support.dictionary:Dictionary", set()),
        ("raft", {Controllable, Reconfigurable}),
        (ETCD, {Reconfigurable, StartsWithMembers, Upgradable}),
        ("sqlite:///shop.db", {Reconfigurable, StartsWithMembers, Upgradable, OwnsResources}),
    ],
    ids=["subclass", "built-in", "described", "database"],
)
def test_each_kind_of_system_has_its_abilities(name: str, expected: set[type]) -> None:
    system = make_system(name)
    abilities = (Controllable, OwnsResources, Reconfigurable, StartsWithMembers, Upgradable)
    assert {ability for ability in abilities if isinstance(system, ability)} == expected


def test_the_systems_of_one_description_share_no_state() -> None:
    first = load_external_system(ETCD, {"serializable": True})
    first.enable_sync_tracing()
    first.with_description(first.description.model_copy(update={"run": "true"}))
    second = load_external_system(ETCD)
    assert type(second) is ExternalSystem
    assert not second.is_traced and not second.options.serializable
    assert first.description is second.description and "etcd" in second.description.run


def test_a_system_takes_over_the_client_processes_of_its_draft() -> None:
    draft = load_external_system(ETCD)
    draft.socket_path = Path("client.sock")
    draft.ready_check = lambda replica: True
    final = load_external_system(ETCD, {"serializable": True})
    final.take_over(draft)
    assert final.socket_path == draft.socket_path
    assert final.client_options["serializable"] is True
    assert final.ready_check is None
