"""The containers of a Compose project that `rashomon up` has left running, for `status`, `logs` and `exec`."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Sequence

from rashomon.faults.cluster import ClusterError, ReplicaState
from rashomon.harness.clusters.hosts.docker.engine import Container, Engine
from rashomon.harness.clusters.records import ClusterRecord


def run_in_container(record: ClusterRecord, name: str, command: Sequence[str]) -> int:
    """Run a command in a container, attached to this terminal. Returns its exit code."""
    container = find_containers(record).get(name)
    if container is None or container.state != "up":
        raise ClusterError(f"{name} is not running, so it cannot run a command: see `rashomon status`")
    terminal = ["--tty"] if sys.stdin.isatty() and sys.stdout.isatty() else []
    return subprocess.run(
        ["docker", "exec", "--interactive", *terminal, container.id, *command], check=False
    ).returncode


def logs_of_containers(record: ClusterRecord) -> dict[str, str]:
    """Return the log of each container, by name."""
    containers = find_containers(record)
    with Engine("start it") as engine:
        return {name: engine.log(container).decode("utf-8", "replace") for name, container in containers.items()}


def state_of_container(record: ClusterRecord, name: str) -> ReplicaState:
    container = find_containers(record).get(name)
    return container.state if container else "down"


def find_containers(record: ClusterRecord) -> dict[str, Container]:
    """Return the containers by name. A container is missing while a wipe keeps it down."""
    with Engine("start it") as engine:
        containers = engine.services(record.facts["compose_project"])
    return {name: containers[key] for name, key in record.facts["services"].items() if key in containers}
