"""Creates the cluster of a description with `start`."""

from __future__ import annotations

from functools import partial

from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.systems.start_lines.lines import ports_by_replica
from rashomon.harness.systems.start_lines.system import StartLinesSystem
from rashomon.start_lines.host import LineProcesses
from rashomon.start_lines.network import SharedLocalhost
from rashomon.start_lines.operator_steps import OperatedReplicas


def create_cluster(replicas: int, system: StartLinesSystem, detached: bool = False) -> RealCluster:
    description = system.description
    children = Children(system, replicas, detached)
    network = SharedLocalhost(ports_by_replica(description.start), children, system.project, description.data_paths)
    in_order = partial(OperatedReplicas, network=network)
    return RealCluster(LineProcesses(children, network), network, system, replicas, replica_set=in_order)
