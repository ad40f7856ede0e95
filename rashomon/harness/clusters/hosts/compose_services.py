"""Replicas are services of anybody's compose file. `compose_project.py` says what is made of the file.

With fewer replicas than the description lists, the others run undisturbed. The networks of the replicas are containers of their
own, which outlive them: see `programs/container_network.py`.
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

import rashomon
from rashomon.faults.cluster import ClusterError, ReplicaState, WipeResult
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.hosts.docker.compose import run_compose
from rashomon.harness.clusters.hosts.docker.compose_project import NETWORK_SUFFIX, Seed, separate_project
from rashomon.harness.clusters.hosts.docker.engine import Container, Engine, save_log
from rashomon.harness.clusters.hosts.host import Host, LogTimes
from rashomon.harness.clusters.hosts.processes import copy_logs
from rashomon.harness.clusters.records import ClusterRecord, records
from rashomon.harness.clusters.waiting import wait_until
from rashomon.harness.systems.death import last_line
from rashomon.harness.systems.described import DescribedSystem
from rashomon.harness.systems.system import Place, System

_CONFIG_SECONDS = 60
_UP_SECONDS = 900
"""Images may have to be pulled or built."""
_STOP_SECONDS = 10.0
_CODE = Path(rashomon.__file__).parent.parent
_PROGRAM = (
    f"import sys; sys.path.insert(0, {str(_CODE)!r}); "
    "from rashomon.harness.clusters.programs.container_network import main; main()"
)
PYTHON = [str(Path(sys.executable).resolve()), "-I", "-c", _PROGRAM]
"""Runs `programs/container_network.py`, here and in containers."""


class Services(Host):
    """`services` has the service of each replica."""

    can_grow = False

    def __init__(self, services: Mapping[str, str], children: Children, system: DescribedSystem) -> None:
        self.services = services
        self._children = children
        self._system = system
        self._containers: dict[str, Container] = {}
        """By service, as they were when they were made."""
        self._removed_logs: dict[str, bytes] = {}
        """By service: what containers had written that were removed with their data."""
        self._seeds: list[Seed] = []
        self._engine: Engine | None = None
        self.networks: dict[str, dict[str, list[str]]] = {}
        """By replica: its address in each network, with those of the others that it reaches there."""

    # Life

    def open(self) -> None:
        self._children.open()
        self._engine = Engine("start it")
        record = self._children.record
        record.facts |= self.facts()
        record.save()
        self.folder.mkdir()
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
    def folder(self) -> Path:
        """Has the compose file of the project, and the sockets that lead into its networks."""
        return self._children.folder / "containers"

    @property
    def _project(self) -> str:
        return self._children.record.name

    @property
    def _file(self) -> Path:
        return self.folder / "compose.json"

    def _write_project(self) -> None:
        """Write the compose file of the project."""
        file = (self._system.path.parent / self._system.description.compose).resolve()
        config = yaml.safe_load(run_compose(file, "", ["config"], self._system.option_variables, _CONFIG_SECONDS))
        project, self._seeds = separate_project(config, file, self.services, partial(_holder, self.folder))
        self._file.write_text(json.dumps(project, default=str), "utf-8")
        if any("build" in service for service in project["services"].values()):
            self._compose("build")

    def _compose(self, *arguments: str) -> None:
        try:
            # With its mark, compose itself ends too if the harness is killed.
            run_compose(self._file, self._project, arguments, self._children.record.mark, _UP_SECONDS)
        except ClusterError as error:
            if "overlap" in str(error):
                others = [one.folder for one in records() if _has_other_project(one, self._project)]
                there = f", such as the cluster that was started in {others[0]}" if others else ""
                raise ClusterError(
                    f"the compose file fixes addresses (`ipam`) that are taken: stop what has them{there} ({error})"
                ) from error
            services = json.loads(self._file.read_text("utf-8"))["services"].values()
            missing = [one["image"] for one in services if not self._the_engine.has_image(one["image"])]
            if missing:
                raise ClusterError(
                    f"the image {missing[0]} is not on this machine, and can't be pulled: {error}"
                ) from error
            raise

    def _find_addresses(self) -> None:
        holders = self._the_engine.services(self._project)
        found = {replica: holders[service + NETWORK_SUFFIX].addresses for replica, service in self.services.items()}
        for replica, service in self.services.items():
            if not all(found[replica].values()):
                log = self._the_engine.end_of_log(holders[service + NETWORK_SUFFIX])
                raise ClusterError(f"{replica} can't have a network of its own: {last_line(log)}", replica=replica)
        self.networks = {
            replica: {
                address: [others[network] for peer, others in found.items() if peer != replica and network in others]
                for network, address in addresses.items()
            }
            for replica, addresses in found.items()
        }

    # Replicas

    def state(self, replica: str) -> ReplicaState:
        container = self._containers.get(self.services[replica])
        return self._the_engine.container(container.id).state if container else "down"

    def start(self, place: Place, system: System) -> None:
        """Start its container; make it first if it was removed. The first call starts all services of the file."""
        service = self.services[place.replica]
        if container := self._containers.get(service):
            self._the_engine.call("start", container)
            return
        services = ["--no-deps", service] if self._containers else []
        if seeds := [seed for seed in self._seeds if not self._containers or seed.belongs_to(service, self._seeds)]:
            self._compose("up", "--no-start", "--no-recreate", *services)
            made = self._the_engine.services(self._project)
            for seed in seeds:
                with _archive(seed.source) as archive:
                    self._the_engine.fill(made[seed.service], seed.target, archive)
        self._compose("up", "--detach", "--no-recreate", *services)
        self._containers = self._the_engine.services(self._project)

    def kill(self, replica: str) -> None:
        if self.state(replica) == "down":
            return
        self._the_engine.call("kill", self._containers[self.services[replica]])
        if not wait_until(lambda: self.state(replica) == "down", _STOP_SECONDS):
            raise ClusterError(f"{replica} is not gone {_STOP_SECONDS:.0f} s after docker kill")

    def pause(self, replica: str) -> None:
        self._the_engine.call("pause", self._containers[self.services[replica]])

    def resume(self, replica: str) -> None:
        self._the_engine.call("unpause", self._containers[self.services[replica]])

    def execute(self, place: Place, command: Sequence[str], variables: Mapping[str, str], seconds: float) -> str:
        container = self._containers[self.services[place.replica]]
        try:
            self._the_engine.execute(container, *command, environment=dict(variables))
        except ClusterError as error:
            return str(error)
        return ""

    def empty(self, replica: str) -> WipeResult:
        container = self._containers.pop(service := self.services[replica], None)
        if container is None:
            return WipeResult(0, 0)
        self._removed_logs[service] = self._dated_log(service, container)
        return WipeResult(self._the_engine.remove_with_data(container), 0)

    def exit_code(self, replica: str) -> int | None:
        container = self._containers.get(self.services[replica])
        return self._the_engine.container(container.id).exit_code if container else None

    def end_of_log(self, replica: str) -> str:
        container = self._containers.get(self.services[replica])
        return self._the_engine.end_of_log(container) if container else ""

    def save_logs(self, folder: Path) -> LogTimes:
        copy_logs(self._children, folder)
        names = {service: replica for replica, service in self.services.items()}
        found = self._the_engine.services(self._project)
        times = {}
        for service in found.keys() | self._removed_logs.keys():
            if not service.endswith(NETWORK_SUFFIX):
                name = names.get(service, service)
                times[name] = save_log(self._dated_log(service, found.get(service)), folder / f"{name}.log")
        return times

    def _dated_log(self, service: str, container: Container | None) -> bytes:
        """Return the log of a service, with that of its containers that were removed."""
        present = self._the_engine.log(container, dated=True) if container else b""
        return self._removed_logs.get(service, b"") + present

    @property
    def _the_engine(self) -> Engine:
        if self._engine is None:
            raise ClusterError("the cluster is not up")
        return self._engine


def _has_other_project(record: ClusterRecord, project: str) -> bool:
    return "compose_project" in record.facts and record.name != project


def _holder(folder: Path, replica: str) -> dict[str, Any]:
    """Return the service that keeps a replica's network. It runs this machine's Python, in whatever image there is."""
    machine = ["/usr", "/lib", "/lib64", "/etc/ld.so.cache", "/nix", sys.base_prefix, str(_CODE)]
    return {
        "entrypoint": [*PYTHON, "hold", replica],
        "command": [],
        "user": "0",
        "working_dir": str(folder),
        "volumes": [
            *(f"{path}:{path}:ro" for path in dict.fromkeys(machine) if Path(path).exists()),
            f"{folder}:{folder}",
        ],
        "cap_add": ["NET_ADMIN"],
        "devices": ["/dev/net/tun"],
        "security_opt": ["label=disable"],
        "healthcheck": {"disable": True},
    }


@contextmanager
def _archive(folder: Path) -> Iterator[Any]:
    """Yield the content of a folder as a tar file; an empty one if there is no such folder."""
    with TemporaryFile() as file:
        with tarfile.open(fileobj=file, mode="w") as archive:
            if folder.is_dir():
                archive.add(folder, ".")
        file.seek(0)
        yield file


# Clusters that were left running


def run_in_container(record: ClusterRecord, replica: str, command: Sequence[str]) -> int:
    """Run a command in the container of a replica, with this process's terminal. Returns its exit code."""
    with Engine("start it") as engine:
        container = _find(engine, record, replica)
    terminal = ["--tty"] if sys.stdin.isatty() and sys.stdout.isatty() else []
    return subprocess.run(
        ["docker", "exec", "--interactive", *terminal, container.id, *command], check=False
    ).returncode


def logs_of_containers(record: ClusterRecord) -> dict[str, str]:
    """Return the log of each replica that has a container."""
    with Engine("start it") as engine:
        found = engine.services(record.facts["compose_project"])
        services = {replica: found.get(service) for replica, service in record.facts["services"].items()}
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
        raise ClusterError(f"the container of {service} is gone; somebody removed it")
    return container
