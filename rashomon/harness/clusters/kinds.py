"""Builds each kind of real cluster from a host and a network.

    cluster   system                       host                          network
    local     built-in                     `hosts/processes.py`          `networks/namespaces.py`, or `proxies.py`
    local     a `System` class             `hosts/processes.py`          `networks/proxies.py`
    local     external, with `run`         `hosts/processes.py`          `networks/namespaces.py`
    local     external, with `start`       `rashomon/start_lines/`       the same
    local     external, with `addresses`   `hosts/running.py`            `networks/namespaces.py`, or `proxies.py`
    local     database URL                 `hosts/running.py`            the same, or `direct.py` for a socket or a file
    docker    built-in                     `hosts/containers.py`         `networks/proxies_in_container.py`
    docker    external, with `compose`     `hosts/compose_services.py`   `networks/between_containers.py`

Network namespaces need Linux and the permission to create them. Where two networks are listed, proxies are the
fallback.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import cast

from rashomon.faults.cluster import ClusterError
from rashomon.faults.cluster_kinds import CLUSTER_KINDS
from rashomon.harness.clusters.capabilities import uses_network_namespaces
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.cluster import RealCluster, replica_names
from rashomon.harness.clusters.hosts.processes import Processes
from rashomon.harness.clusters.hosts.running import Running
from rashomon.harness.clusters.networks import wire_process
from rashomon.harness.clusters.networks.direct import DirectAccess
from rashomon.harness.clusters.networks.namespaces import Namespaces, NamespacesToRunning
from rashomon.harness.clusters.networks.proxies import Proxies, ProxiesToRunning
from rashomon.harness.clusters.supervisor import Supervisor
from rashomon.harness.extensions import START_LINES_CLUSTER, load_part
from rashomon.harness.systems.compose.system import ComposeSystem
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.start_lines.system import StartLinesSystem
from rashomon.harness.systems.system import System

# The modules for containers are imported on demand, because the Docker SDK is slow to import.

_PORT = 8000
"""The port on which a built-in replica listens if it has its own network namespace."""

ClusterFactory = Callable[[int, System, bool], RealCluster]
"""A function that creates a cluster from the number of replicas, the system, and whether the cluster is detached."""


def make_cluster(kind: str, replicas: int, system: System, detached: bool = False) -> RealCluster:
    """Create a `local` or `docker` cluster, without starting it. Raises `ClusterError` if such a cluster is not possible."""
    if detached and system.traits.network_namespaces == "optional" and CLUSTER_KINDS[kind].runs_on_this_machine:
        # Use proxies, so that the user can reach the replicas from the normal network, for example with `curl`.
        return processes_behind_proxies(replicas, system, detached)
    return _factory_for(kind, system)(replicas, system, detached)


def _factory_for(kind: str, system: System) -> ClusterFactory:
    if isinstance(system, ExternalSystem):
        if system.traits.is_attached and not all(system.addresses):
            return running_without_links
        if system.traits.is_attached:
            return running_behind_proxies if wire_process.why_no_namespaces() else running_replicas
        if isinstance(system, StartLinesSystem):
            return cast(ClusterFactory, load_part(START_LINES_CLUSTER))
        return services if system.description.compose else processes_in_namespaces
    if CLUSTER_KINDS[kind].needs_docker:
        return containers
    return processes_in_namespaces if uses_network_namespaces(kind, system) else processes_behind_proxies


def processes_behind_proxies(replicas: int, system: System, detached: bool = False) -> RealCluster:
    children = Children(system, replicas, detached)
    return RealCluster(Processes(children), Proxies(replica_names(replicas), children), system, replicas)


def processes_in_namespaces(replicas: int, system: System, detached: bool = False) -> RealCluster:
    children = Children(system, replicas, detached)
    network = Namespaces(replica_names(replicas), children, None if isinstance(system, ExternalSystem) else _PORT)
    network.private_project = system.path.parent if isinstance(system, ExternalSystem) else None
    return RealCluster(Processes(children, network.enter), network, system, replicas)


def services(replicas: int, system: System, detached: bool = False) -> RealCluster:
    from rashomon.harness.clusters.hosts.compose_services import Services
    from rashomon.harness.clusters.networks.between_containers import NamespacesOfServices
    from rashomon.harness.clusters.placement import require_direct_placement

    assert isinstance(system, ComposeSystem)
    require_direct_placement(system.compose_path.parent)
    children = Children(system, replicas, detached)
    host = Services(replicas, children, system)
    network = NamespacesOfServices(replica_names(replicas), host, children)
    network.private_project = system.client_kind.private_directory
    supervise = partial(Supervisor, host=host, used_links=network.used_links)
    return RealCluster(host, network, system, replicas, supervise=supervise)


def running_replicas(replicas: int, system: System, detached: bool = False) -> RealCluster:
    assert isinstance(system, ExternalSystem)
    addresses = _addresses(replicas, system)
    children = Children(system, replicas, detached)
    network = NamespacesToRunning(addresses, children)
    network.private_project = system.client_kind.private_directory
    return RealCluster(Running(addresses, children), network, system, replicas)


def running_behind_proxies(replicas: int, system: System, detached: bool = False) -> RealCluster:
    assert isinstance(system, ExternalSystem)
    addresses = _addresses(replicas, system)
    children = Children(system, replicas, detached)
    return RealCluster(Running(addresses, children), ProxiesToRunning(addresses, children, system), system, replicas)


def running_without_links(replicas: int, system: System, detached: bool = False) -> RealCluster:
    children = Children(system, replicas, detached)
    return RealCluster(Running({}, children), DirectAccess(replica_names(replicas), children), system, replicas)


def _addresses(replicas: int, system: ExternalSystem) -> dict[str, str]:
    if replicas > len(listed := system.addresses):
        raise ClusterError(f"{system.path} lists addresses for {len(listed)} replicas, not {replicas}")
    return dict(zip(replica_names(replicas), listed, strict=False))


def containers(replicas: int, system: System, detached: bool = False) -> RealCluster:
    from rashomon.harness.clusters.hosts.containers import Containers
    from rashomon.harness.clusters.networks.proxies_in_container import ProxiesInContainer

    host = Containers(replica_names(replicas))
    return RealCluster(host, ProxiesInContainer(host), system, replicas, kind="docker")
