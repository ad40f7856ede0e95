"""Saves the logs of the containers of a run whose command was killed, and cleans up after it."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.hosts.containers import Containers, StartedParts
from rashomon.harness.clusters.hosts.docker import compose
from rashomon.harness.clusters.hosts.docker.engine import Engine, save_log
from rashomon.harness.clusters.hosts.docker.layout import TOXIPROXY
from rashomon.harness.clusters.networks.proxies_in_container import ProxiesInContainer
from rashomon.harness.clusters.records import ClusterRecord
from rashomon.harness.clusters.rescued_logs import rescue_logs
from rashomon.harness.systems.builtin_replicas import BuiltinReplicas


def rescue_container_logs(record: ClusterRecord) -> None:
    """Like `rescue_logs`, for a Compose project or the containers of the built-in replicas."""

    def save(directory: Path) -> None:
        since = (directory.parent / "run.yaml").stat().st_mtime
        with Engine() as engine:
            if project := record.facts.get("compose_project"):
                existing = engine.services(project)
                containers = {name: existing[key] for name, key in record.facts["services"].items() if key in existing}
            else:
                containers = engine.containers()
            for name, container in containers.items():
                save_log(engine.log(container, since, dated=True), directory / f"{name}.log")

    rescue_logs(record.facts, record.data, save)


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
