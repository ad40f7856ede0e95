"""Cleans up the containers of a Docker run whose command was killed."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.hosts.containers import Containers, StartedParts
from rashomon.harness.clusters.hosts.docker import compose
from rashomon.harness.clusters.hosts.docker.layout import TOXIPROXY
from rashomon.harness.clusters.networks.proxies_in_container import ProxiesInContainer
from rashomon.harness.systems.builtin_replicas import BuiltinReplicas


def clean_up_containers(facts: Mapping[str, Any]) -> str:
    """Repair or remove the containers of a killed run, and return a summary. Raises `ClusterError` on failure."""
    started = StartedParts.from_facts(facts)
    if not started.was_up:
        compose.down(started.project)
        return "took its containers down"
    host = Containers([part for part in started.parts if part != TOXIPROXY], repairs=started.project)
    RealCluster(
        host, ProxiesInContainer(host), BuiltinReplicas("multi-paxos"), len(host.replicas), kind="docker"
    ).repair()
    return "; ".join(["its containers are running again and all links are restored", *started.undo()])
