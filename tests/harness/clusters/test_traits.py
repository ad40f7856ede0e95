"""Systems and kinds of clusters declare traits, and generic code relies on them."""

from __future__ import annotations

from collections.abc import Sequence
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
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.client import Client
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from rashomon.harness.systems.system import Place, System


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
    assert uses_network_namespaces("local", make_system(str(BUILTIN_SYSTEMS_DIRECTORY / "etcd.yaml")))
    assert uses_network_namespaces("local", make_system("raft")) == machine_allows
    assert not uses_network_namespaces("docker", make_system("raft"))
    assert not uses_network_namespaces("simulated", make_system("raft"))


def test_only_a_system_with_a_client_interface_changes_the_workload() -> None:
    register = Named(name="register")
    assert not workload_options(MinimalSystem(), register)["shared_keys"]
    assert workload_options(make_system(str(BUILTIN_SYSTEMS_DIRECTORY / "etcd.yaml")), register)["shared_keys"]


def test_the_system_chooses_the_cluster_that_is_left_running() -> None:
    assert MinimalSystem().detached_cluster(None, None) == ("docker", 5)
    assert MinimalSystem().detached_cluster("local", 2) == ("local", 2)
    assert make_system(str(BUILTIN_SYSTEMS_DIRECTORY / "etcd.yaml")).detached_cluster(None, None) == ("local", 3)


def test_docker_never_stands_for_local_processes() -> None:
    name = str(BUILTIN_SYSTEMS_DIRECTORY / "etcd.yaml")
    with pytest.raises(ClusterError, match="cannot run on a docker cluster: add --cluster local"):
        up(*make_system(name).detached_cluster("docker", None), name)
