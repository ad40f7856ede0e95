"""Which parts make which kind of cluster.

| cluster | system                      | host                        | network                                     |
|---------|-----------------------------|-----------------------------|---------------------------------------------|
| local   | shipped                     | `hosts/processes.py`        | `networks/namespaces.py`, else `proxies.py` |
| local   | a class in Python           | `hosts/processes.py`        | `networks/proxies.py`                       |
| local   | described, with `run`       | `hosts/processes.py`        | `networks/namespaces.py`                    |
| local   | described, with `compose`   | `hosts/compose_services.py` | `networks/between_containers.py`            |
| local   | described, with `addresses` | `hosts/running.py`          | `networks/namespaces.py`, else `proxies.py` |
| docker  | shipped                     | `hosts/containers.py`       | `networks/proxies_in_container.py`          |

Namespaces need Linux and some rights: `else` is what other machines get.
"""

from __future__ import annotations

from collections.abc import Callable

from rashomon.faults.cluster import ClusterError
from rashomon.faults.cluster_kinds import CLUSTER_KINDS
from rashomon.harness.clusters.abilities import has_networks
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.cluster import RealCluster, names
from rashomon.harness.clusters.hosts.processes import Processes
from rashomon.harness.clusters.hosts.running import Running
from rashomon.harness.clusters.networks import wire_process
from rashomon.harness.clusters.networks.namespaces import Namespaces, NamespacesToRunning
from rashomon.harness.clusters.networks.proxies import Proxies, ProxiesToRunning
from rashomon.harness.systems.described import DescribedSystem
from rashomon.harness.systems.system import System

# Containers are imported when they are needed, since not everybody has the docker SDK.

_PORT = 8000
"""Of each shipped replica that has a network of its own."""

Make = Callable[[int, System, bool], RealCluster]
"""Makes a cluster of so many replicas of a system; the last argument says whether it can outlive this process."""


def make_cluster(kind: str, replicas: int, system: System, detached: bool = False) -> RealCluster:
    """Return a cluster of the kind `local` or `docker`. Raises `ClusterError` if it can't be had."""
    if detached and system.network_namespaces == "optional" and CLUSTER_KINDS[kind].runs_on_this_machine:
        # Their addresses are to be reached from the user's own network, with `curl`.
        return processes_behind_proxies(replicas, system, detached)
    return _maker(kind, system)(replicas, system, detached)


def _maker(kind: str, system: System) -> Make:
    if isinstance(system, DescribedSystem):
        if system.is_attached:
            return running_behind_proxies if wire_process.why_no_networks() else running_replicas
        return services if system.description.compose else processes_in_namespaces
    if CLUSTER_KINDS[kind].needs_docker:
        return containers
    return processes_in_namespaces if has_networks(kind, system) else processes_behind_proxies


def processes_behind_proxies(replicas: int, system: System, detached: bool = False) -> RealCluster:
    children = Children(system, replicas, detached)
    return RealCluster(Processes(children), Proxies(names(replicas), children), system, replicas)


def processes_in_namespaces(replicas: int, system: System, detached: bool = False) -> RealCluster:
    children = Children(system, replicas, detached)
    network = Namespaces(names(replicas), children, None if isinstance(system, DescribedSystem) else _PORT)
    return RealCluster(Processes(children, network.enter), network, system, replicas)


def services(replicas: int, system: System, detached: bool = False) -> RealCluster:
    from rashomon.harness.clusters.hosts.compose_services import Services
    from rashomon.harness.clusters.networks.between_containers import NamespacesOfServices

    assert isinstance(system, DescribedSystem)
    if replicas > len(listed := system.description.replicas):
        raise ClusterError(f"{system.path} has {len(listed)} replicas, not {replicas}")
    children = Children(system, replicas, detached)
    host = Services(dict(zip(names(replicas), listed, strict=False)), children, system)
    return RealCluster(host, NamespacesOfServices(host, children), system, replicas)


def running_replicas(replicas: int, system: System, detached: bool = False) -> RealCluster:
    addresses, children = _addresses(replicas, system), Children(system, replicas, detached)
    return RealCluster(Running(addresses, children), NamespacesToRunning(addresses, children), system, replicas)


def running_behind_proxies(replicas: int, system: System, detached: bool = False) -> RealCluster:
    assert isinstance(system, DescribedSystem)
    addresses, children = _addresses(replicas, system), Children(system, replicas, detached)
    return RealCluster(Running(addresses, children), ProxiesToRunning(addresses, children, system), system, replicas)


def _addresses(replicas: int, system: System) -> dict[str, str]:
    assert isinstance(system, DescribedSystem)
    if replicas > len(listed := system.description.addresses):
        raise ClusterError(f"{system.path} has addresses of {len(listed)} replicas, not of {replicas}")
    return dict(zip(names(replicas), listed, strict=False))


def containers(replicas: int, system: System, detached: bool = False) -> RealCluster:
    from rashomon.harness.clusters.hosts.containers import Containers
    from rashomon.harness.clusters.networks.proxies_in_container import ProxiesInContainer

    host = Containers(names(replicas))
    return RealCluster(host, ProxiesInContainer(host), system, replicas, kind="docker")
