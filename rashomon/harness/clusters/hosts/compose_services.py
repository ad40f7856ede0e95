"""A host whose replicas are services in a user's compose file. `compose_project.py` adapts that file for the test.

If a run uses fewer replicas than the description lists, the remaining services run without faults. Each replica's
network belongs to a separate container, so that the network survives when the replica is killed (see
`executables/container_network.py`).
"""

from __future__ import annotations

import json
import subprocess
import sys
import tarfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any

import yaml

from rashomon.faults.cluster import ClusterError, ReplicaState, WipeResult
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.hosts.docker.compose import run_compose
from rashomon.harness.clusters.hosts.docker.compose_project import NETWORK_SUFFIX, Seed, separate_project
from rashomon.harness.clusters.hosts.docker.engine import Container, Engine, save_log
from rashomon.harness.clusters.hosts.host import Host, LogTimes
from rashomon.harness.clusters.hosts.processes import copy_logs
from rashomon.harness.clusters.records import ClusterRecord, records
from rashomon.harness.clusters.waiting import wait_until
from rashomon.harness.files import PACKAGE_DIRECTORY
from rashomon.harness.systems.death import last_line
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.system import Place, System

_CONFIG_SECONDS = 60
_UP_SECONDS = 900
"""The timeout for `docker compose up`. It is long because images may have to be pulled or built."""
_STOP_SECONDS = 10.0
_CODE = PACKAGE_DIRECTORY.parent
_PROGRAM = (
    f"import sys; sys.path.insert(0, {str(_CODE)!r}); "
    "from rashomon.harness.clusters.executables.container_network import main; main()"
)
PYTHON = [str(Path(sys.executable).resolve()), "-I", "-c", _PROGRAM]
"""The command that runs `executables/container_network.py`, both on this machine and inside containers."""


class Services(Host):
    """Runs replicas as services of a user's compose file. `services` maps each replica to the name of its service."""

    can_grow = False

    def __init__(self, services: Mapping[str, str], children: Children, system: ExternalSystem) -> None:
        self.services = services
        self._children = children
        self._system = system
        self._containers: dict[str, Container] = {}
        """The container of each service. Each value is a snapshot from when the container was created, so its state may
        be outdated.
        """
        self._removed_logs: dict[str, bytes] = {}
        """For each service, the logs of its earlier containers, which were removed to erase their data."""
        self._seeds: list[Seed] = []
        self._engine: Engine | None = None
        self.networks: dict[str, dict[str, list[str]]] = {}
        """Maps each replica to a mapping from its own IP addresses (one per Docker network) to the addresses of the
        other replicas in the same network.
        """

    # Life cycle

    def open(self) -> None:
        self._children.open()
        self._engine = Engine("start it")
        if foreign := self._engine.foreign_system():  # the containers mount this Python, and hand over descriptors
            raise ClusterError(
                "a Compose project needs a Docker engine that runs on this machine's own Linux kernel, but this engine "
                f"({foreign}) runs in a virtual machine or on another host: install Docker Engine for Linux, or run "
                "Rashomon where the engine runs"
            )
        record = self._children.record
        record.facts |= self.facts()
        record.save()
        self.directory.mkdir()
        self._write_project()
        self._compose("up", "--detach", *(service + NETWORK_SUFFIX for service in self.services.values()))
        self._find_addresses()

    def close(self) -> None:
        try:
            self._children.close(before_removal=self._remove_containers)
        finally:
            self._containers.clear()
            if self._engine:
                self._engine.close()
                self._engine = None

    def _remove_containers(self) -> None:
        if self._engine:
            self._engine.remove_project(self._project)

    def leave_running(self, facts: Mapping[str, Any]) -> None:
        self._children.leave_running(facts)

    def facts(self) -> dict[str, Any]:
        return {"compose_project": self._project, "services": dict(self.services)}

    @property
    def directory(self) -> Path:
        """The directory with the generated compose file and the sockets that connect to the replicas' networks."""
        return self._children.directory / "containers"

    @property
    def _project(self) -> str:
        return self._children.record.name

    @property
    def _file(self) -> Path:
        return self.directory / "compose.json"

    def _write_project(self) -> None:
        """Write the compose file of the project."""
        file = (self._system.path.parent / self._system.description.compose).resolve()
        config = yaml.safe_load(run_compose(file, "", ["config"], self._system.option_variables, _CONFIG_SECONDS))
        project, self._seeds = separate_project(config, file, self.services, partial(_network_holder, self.directory))
        self._file.write_text(json.dumps(project, default=str), "utf-8")
        if any("build" in service for service in project["services"].values()):
            self._compose("build")

    def _compose(self, *arguments: str) -> None:
        try:
            # The environment mark lets the guard process stop compose too if the harness is killed.
            run_compose(self._file, self._project, arguments, self._children.record.mark, _UP_SECONDS)
        except ClusterError as error:
            if "overlap" in str(error):
                others = [record.folder for record in records() if _has_other_project(record, self._project)]
                there = f", such as the cluster that was started in {others[0]}" if others else ""
                raise ClusterError(
                    f"the fixed addresses (`ipam`) in the compose file are in use: stop whatever uses them{there} ({error})"
                ) from error
            services = json.loads(self._file.read_text("utf-8"))["services"].values()
            missing = [service["image"] for service in services if not self._open_engine.has_image(service["image"])]
            if missing:
                raise ClusterError(
                    f"the image {missing[0]} is not on this machine and cannot be pulled: {error}"
                ) from error
            raise

    def _find_addresses(self) -> None:
        holders = self._open_engine.services(self._project)
        addresses_by_replica = {
            replica: holders[service + NETWORK_SUFFIX].addresses for replica, service in self.services.items()
        }
        for replica, service in self.services.items():
            if not all(addresses_by_replica[replica].values()):
                log = self._open_engine.end_of_log(holders[service + NETWORK_SUFFIX])
                raise ClusterError(f"cannot create a separate network for {replica}: {last_line(log)}", replica=replica)
        self.networks = {
            replica: {
                address: [
                    others[network]
                    for peer, others in addresses_by_replica.items()
                    if peer != replica and network in others
                ]
                for network, address in addresses.items()
            }
            for replica, addresses in addresses_by_replica.items()
        }

    # Replicas

    def state(self, replica: str) -> ReplicaState:
        container = self._containers.get(self.services[replica])
        return self._open_engine.container(container.id).state if container else "down"

    def start(self, place: Place, system: System) -> None:
        """Start the replica's container, recreating it if it was removed. The first call starts all services in the
        compose file.
        """
        service = self.services[place.replica]
        if container := self._containers.get(service):
            self._open_engine.call("start", container)
            return
        services = ["--no-deps", service] if self._containers else []
        if seeds := [seed for seed in self._seeds if not self._containers or seed.belongs_to(service, self._seeds)]:
            self._compose("up", "--no-start", "--no-recreate", *services)
            containers = self._open_engine.services(self._project)
            for seed in seeds:
                with _archive(seed.source) as archive:
                    self._open_engine.fill(containers[seed.service], seed.target, archive)
        self._compose("up", "--detach", "--no-recreate", *services)
        self._containers = self._open_engine.services(self._project)

    def kill(self, replica: str) -> None:
        if self.state(replica) == "down":
            return
        self._open_engine.call("kill", self._containers[self.services[replica]])
        if not wait_until(lambda: self.state(replica) == "down", _STOP_SECONDS):
            raise ClusterError(f"{replica} is still running {_STOP_SECONDS:.0f} s after docker kill")

    def pause(self, replica: str) -> None:
        self._open_engine.call("pause", self._containers[self.services[replica]])

    def resume(self, replica: str) -> None:
        self._open_engine.call("unpause", self._containers[self.services[replica]])

    def execute(self, place: Place, command: Sequence[str], variables: Mapping[str, str], seconds: float) -> str:
        container = self._containers[self.services[place.replica]]
        try:
            self._open_engine.execute(container, *command, environment=dict(variables))
        except ClusterError as error:
            return str(error)
        return ""

    def empty(self, replica: str) -> WipeResult:
        container = self._containers.pop(service := self.services[replica], None)
        if container is None:
            return WipeResult(0, 0)
        self._removed_logs[service] = self._timestamped_log(service, container)
        return WipeResult(self._open_engine.remove_with_data(container), 0)

    def exit_code(self, replica: str) -> int | None:
        container = self._containers.get(self.services[replica])
        return self._open_engine.container(container.id).exit_code if container else None

    def end_of_log(self, replica: str) -> str:
        container = self._containers.get(self.services[replica])
        return self._open_engine.end_of_log(container) if container else ""

    def save_logs(self, directory: Path) -> LogTimes:
        copy_logs(self._children, directory)
        names = {service: replica for replica, service in self.services.items()}
        containers = self._open_engine.services(self._project)
        times = {}
        for service in containers.keys() | self._removed_logs.keys():
            if not service.endswith(NETWORK_SUFFIX):
                name = names.get(service, service)
                times[name] = save_log(
                    self._timestamped_log(service, containers.get(service)), directory / f"{name}.log"
                )
        return times

    def _timestamped_log(self, service: str, container: Container | None) -> bytes:
        """Return a service's log with timestamps, including the logs of its removed containers."""
        present = self._open_engine.log(container, dated=True) if container else b""
        return self._removed_logs.get(service, b"") + present

    @property
    def _open_engine(self) -> Engine:
        if self._engine is None:
            raise ClusterError("the cluster is not up")
        return self._engine


def _has_other_project(record: ClusterRecord, project: str) -> bool:
    return "compose_project" in record.facts and record.name != project


def _network_holder(directory: Path, replica: str) -> dict[str, Any]:
    """Return the compose definition of the helper service that keeps a replica's network alive while the replica is
    down. The service mounts this machine's Python installation, so it can run in any image.
    """
    machine = ["/usr", "/lib", "/lib64", "/etc/ld.so.cache", "/nix", sys.base_prefix, str(_CODE)]
    return {
        "entrypoint": [*PYTHON, "hold", replica],
        "command": [],
        "user": "0",
        "working_dir": str(directory),
        "volumes": [
            *(f"{path}:{path}:ro" for path in dict.fromkeys(machine) if Path(path).exists()),
            f"{directory}:{directory}",
        ],
        "cap_add": ["NET_ADMIN"],
        "devices": ["/dev/net/tun"],
        "security_opt": ["label=disable"],
        "healthcheck": {"disable": True},
    }


@contextmanager
def _archive(directory: Path) -> Iterator[Any]:
    """Yield a temporary tar file with the content of `directory`. The archive is empty if the directory does not exist."""
    with TemporaryFile() as file:
        with tarfile.open(fileobj=file, mode="w") as archive:
            if directory.is_dir():
                archive.add(directory, ".")
        file.seek(0)
        yield file


# Clusters that were left running


def run_in_container(record: ClusterRecord, replica: str, command: Sequence[str]) -> int:
    """Run a command in a replica's container, attached to this terminal. Returns its exit code."""
    with Engine("start it") as engine:
        container = _find(engine, record, replica)
    terminal = ["--tty"] if sys.stdin.isatty() and sys.stdout.isatty() else []
    return subprocess.run(
        ["docker", "exec", "--interactive", *terminal, container.id, *command], check=False
    ).returncode


def logs_of_containers(record: ClusterRecord) -> dict[str, str]:
    """Return the log of each replica that has a container."""
    with Engine("start it") as engine:
        containers = engine.services(record.facts["compose_project"])
        services = {replica: containers.get(service) for replica, service in record.facts["services"].items()}
        return {
            replica: engine.log(container).decode("utf-8", "replace")
            for replica, container in services.items()
            if container
        }


def state_of_container(record: ClusterRecord, replica: str) -> ReplicaState:
    with Engine("start it") as engine:
        return _find(engine, record, replica).state


def _find(engine: Engine, record: ClusterRecord, replica: str) -> Container:
    service = record.facts["services"][replica]
    container = engine.services(record.facts["compose_project"]).get(service)
    if container is None:
        raise ClusterError(f"the container of {service} no longer exists; it was removed outside Rashomon")
    return container
