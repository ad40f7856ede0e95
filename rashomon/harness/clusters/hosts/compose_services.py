"""A host that runs the services of a user's compose file. `compose_project.py` adapts that file for the test.

Compose only creates the user's containers, and `clusters/supervisor.py` decides when they start. Each container's network
belongs to a separate holder container, so that the network survives a kill (see `executables/container_network.py`).
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tarfile
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any

from rashomon.faults.cluster import ClusterError, ReplicaState, WipeResult
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.hosts.docker.compose import run_compose
from rashomon.harness.clusters.hosts.docker.compose_project import NETWORK_SUFFIX, Seed, separate_project
from rashomon.harness.clusters.hosts.docker.engine import Container, Engine, save_log
from rashomon.harness.clusters.hosts.host import Host, LogTimes
from rashomon.harness.clusters.hosts.processes import copy_logs
from rashomon.harness.clusters.hosts.script_process import ScriptProcess
from rashomon.harness.clusters.records import ClusterRecord, records
from rashomon.harness.clusters.waiting import wait_until
from rashomon.harness.files import PACKAGE_DIRECTORY
from rashomon.harness.systems.compose_file import ComposeFile, Instance
from rashomon.harness.systems.compose_system import ComposeSystem
from rashomon.harness.systems.death import last_line
from rashomon.harness.systems.system import Place, Programs, System

_UP_SECONDS = 900
"""The timeout for `docker compose up`. It is long because images may have to be pulled or built."""
_STOP_SECONDS = 10.0
_CHECK_SECONDS = 3.0
_DEFAULT_START_SECONDS = 120.0
_EXIT_CANNOT_RUN = 126
_SUPERVISED = (
    *("sh", "-c"),
    'exec 3<&0; (read -r _ <&3; kill -s KILL 0) >/dev/null 2>&1 & "$@" </dev/null 3<&-; code=$?; '
    "{ kill $!; wait $!; } 2>/dev/null; exit $code",
    "sh",
)
"""Runs a command, and kills its process group when standard input closes. Killing `docker exec` would leave it running."""
_CODE = PACKAGE_DIRECTORY.parent
_PROGRAM = (
    f"import sys; sys.path.insert(0, {str(_CODE)!r}); "
    "from rashomon.harness.clusters.executables.container_network import main; main()"
)
PYTHON = [str(Path(sys.executable).resolve()), "-I", "-c", _PROGRAM]
"""The command that runs `executables/container_network.py`, both on this machine and inside containers."""


class Services(Host):
    """Runs the containers of a user's compose file. Its methods accept the name of any container as a `replica`."""

    can_grow = False

    def __init__(self, replicas: int, children: Children, system: ComposeSystem) -> None:
        self._replica_count = replicas
        self._children = children
        self._system = system
        self.instances: Mapping[str, Instance] = {}
        """All containers except the holders, by name. Valid after `open`."""
        self._containers: dict[str, Container] = {}
        """The container of each service of the generated project. Each value is a snapshot from when the container was
        created, so its state may be outdated.
        """
        self._removed_logs: dict[str, bytes] = {}
        """For each name, the logs of its earlier containers, which were removed to erase their data."""
        self._seeds: list[Seed] = []
        self._independent_keys: list[str] = []
        """The services that can be created while only the holders run. Compose 1 joins only running containers."""
        self._creating = threading.Lock()
        self._engine: Engine | None = None
        self.networks: dict[str, dict[str, list[str]]] = {}
        """Maps the name of each container with a holder to a mapping from its own IP addresses (one per Docker network)
        to the addresses of the other such containers in the same network.
        """

    @property
    def start_seconds(self) -> float:
        """How long a service may take to become healthy, and a job to finish."""
        is_stated = "ready_seconds" in self._system.description.model_fields_set
        return max(self._system.ready_seconds or 0.0, 0.0 if is_stated else _DEFAULT_START_SECONDS)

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
        file = self._system.read_compose_file(self.place(Place("n1", "", 0, 0)).shared)
        if (count := file.replica_count) < self._replica_count:
            raise ClusterError(f"{self._system.path} has {count} replicas, not {self._replica_count}")
        self.instances = file.instances(self._replica_count, self._system.leader_role)
        self.services = file.service_map(self._replica_count, self._system.leader_role)
        record = self._children.record
        record.facts |= self.facts()
        record.save()
        self.directory.mkdir()
        self._write_project(file)
        names = [name for name, instance in self.instances.items() if instance.networks]
        self._compose("up", "--detach", "--no-deps", *(self.instances[name].key + NETWORK_SUFFIX for name in names))
        self._containers = self._open_engine.services(self._project)
        self._find_addresses(names)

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
        return {
            "compose_project": self._project,
            "services": {name: instance.key for name, instance in self.instances.items()},
            "service_names": {name: instance.service for name, instance in self.instances.items()},
        }

    def place(self, place: Place) -> Place:
        return replace(place, folder=self._children.directory / place.replica)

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

    def _write_project(self, file: ComposeFile) -> None:
        """Write the compose file of the project."""
        holder = partial(_network_holder, self.directory)
        project, self._seeds = separate_project(file, list(self.instances.values()), holder)
        joining = {f"service:{instance.key}" for instance in self.instances.values()}
        self._independent_keys = [
            instance.key
            for instance in self.instances.values()
            if joining.isdisjoint(
                project["services"][instance.key].get(mode) for mode in ("network_mode", "pid", "ipc")
            )
        ]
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

    def _create(self, keys: Sequence[str]) -> None:
        """Create the containers of these services of the generated project, and fill their new volumes."""
        before = set(self._containers)
        self._compose("up", "--no-start", "--no-recreate", "--no-deps", *keys)
        containers = self._open_engine.services(self._project)
        used = {seed.source for seed in self._seeds if seed.service in before}
        for seed in self._seeds:
            if seed.service in containers and seed.source not in used:
                used.add(seed.source)
                with _archive(seed.source) as archive:
                    self._open_engine.fill(containers[seed.service], seed.target, archive)
        self._containers = containers

    def _find_addresses(self, names: Sequence[str]) -> None:
        addresses_by_name = {name: self.holder(name).addresses for name in names}
        for name, addresses in addresses_by_name.items():
            if not all(addresses.values()):
                log = self._open_engine.end_of_log(self.holder(name))
                raise ClusterError(f"cannot create a separate network for {name}: {last_line(log)}", replica=name)
        self.networks = {
            name: {
                address: [
                    others[network] for peer, others in addresses_by_name.items() if peer != name and network in others
                ]
                for network, address in addresses.items()
            }
            for name, addresses in addresses_by_name.items()
        }

    # Containers

    def container(self, name: str) -> Container:
        """Return the current state of a container. Raises `ClusterError` if the container was removed by a wipe."""
        if (container := self._known(name)) is None:
            raise ClusterError(f"{name} has no container, because its data was erased", replica=name)
        return self._open_engine.container(container.id)

    def holder(self, name: str) -> Container:
        """Return the current state of the container that holds the network of the container `name`."""
        return self._open_engine.container(self._containers[self.instances[name].key + NETWORK_SUFFIX].id)

    def _known(self, name: str) -> Container | None:
        return self._containers.get(self.instances[name].key)

    def state(self, replica: str) -> ReplicaState:
        container = self._known(replica)
        return self._open_engine.container(container.id).state if container else "down"

    def stopped(self) -> list[str]:
        """Return the names of the containers that are down, with a single request to the engine."""
        running = self._open_engine.running(self._project)
        return [name for name in self.instances if (known := self._known(name)) is None or known.id not in running]

    def passes_health_check(self, replica: str) -> bool:
        container = self._known(replica)
        if container is None or not container.health_check:
            return container is not None
        return self._open_engine.succeeds(container, container.health_check, _CHECK_SECONDS)

    def start(self, place: Place, system: System) -> None:
        """Start a container, and create it if necessary. Compose is slow, so the first call creates all that it can."""
        with self._creating:
            if self._known(place.replica) is None:
                keys = [] if any(map(self._known, self.instances)) else self._independent_keys
                self._create(list(dict.fromkeys([self.instances[place.replica].key, *keys])))
        self._start_container(place.replica)

    def _start_container(self, name: str) -> None:
        self._open_engine.call("start", self.container(name))

    def kill(self, replica: str) -> None:
        if self.state(replica) == "down":
            return
        try:
            self._open_engine.call("kill", self.container(replica))
        except ClusterError:
            if self.state(replica) != "down":  # otherwise it has just exited by itself
                raise
        if not wait_until(lambda: self.state(replica) == "down", _STOP_SECONDS):
            raise ClusterError(f"{replica} is still running {_STOP_SECONDS:.0f} s after docker kill")

    def pause(self, replica: str) -> None:
        self._open_engine.call("pause", self.container(replica))

    def resume(self, replica: str) -> None:
        self._open_engine.call("unpause", self.container(replica))

    def execute(self, place: Place, command: Sequence[str], variables: Mapping[str, str], seconds: float) -> str:
        try:
            self._open_engine.execute(self.container(place.replica), *command, environment=dict(variables))
        except ClusterError as error:
            return str(error)
        return ""

    def start_script(self, name: str, place: Place, programs: Programs) -> ScriptProcess:
        """Start a script in a container. Only `setup`, which precedes the containers, runs on this machine."""
        (command,), environment = programs.commands.values(), {**os.environ, **self._children.record.mark}
        log, directory = self.directory / f"{name}.txt", None
        if programs.folder == place.shared:
            environment, directory = {**environment, **programs.environment}, programs.folder
            command = [*_SUPERVISED, *command]
        elif (state := self.state(place.replica)) == "up":
            variables = [f"--env={key}={value}" for key, value in programs.environment.items()]
            container = self.container(place.replica).id
            command = ["docker", "exec", "--interactive", *variables, container, *_SUPERVISED, *command]
        else:
            command = ["sh", "-c", f"echo {place.replica} is {state}; exit {_EXIT_CANNOT_RUN}"]

        def spawn() -> subprocess.Popen[bytes]:
            with log.open("ab") as output:
                return subprocess.Popen(
                    command,
                    stdin=subprocess.PIPE,
                    stdout=output,
                    stderr=output,
                    env=environment,
                    cwd=directory,
                    start_new_session=True,
                )

        return ScriptProcess(spawn, log)

    def empty(self, replica: str) -> WipeResult:
        with self._creating:
            if (container := self._known(replica)) is None:
                return WipeResult(0, 0)
            self._removed_logs[replica] = self._timestamped_log(replica)
            del self._containers[self.instances[replica].key]
            return WipeResult(self._open_engine.remove_with_data(container), 0)

    def exit_code(self, replica: str) -> int | None:
        return self.container(replica).exit_code if self._known(replica) else None

    def end_of_log(self, replica: str) -> str:
        container = self._known(replica)
        return self._open_engine.end_of_log(container) if container else ""

    def save_logs(self, directory: Path) -> LogTimes:
        copy_logs(self._children, directory)
        return {name: save_log(self._timestamped_log(name), directory / f"{name}.log") for name in self.instances}

    def _timestamped_log(self, name: str) -> bytes:
        """Return a container's log with timestamps, including the logs of its removed predecessors."""
        container = self._known(name)
        return self._removed_logs.get(name, b"") + (self._open_engine.log(container, dated=True) if container else b"")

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
