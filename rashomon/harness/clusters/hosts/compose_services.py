"""A host that runs the services of a user's compose file. `compose_project.py` adapts that file for the test.

Compose only creates the user's containers, and `clusters/supervisor.py` decides when they start. Each container's network
belongs to a separate holder container, so that the network survives a kill (see `executables/container_network.py`).
"""

from __future__ import annotations

import json
import os
import subprocess
import threading
import time
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from io import BytesIO
from itertools import permutations
from pathlib import Path
from typing import Any

from rashomon.faults.cluster import ClusterError, ReplicaState, WipeResult
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.disks.local import LocalDisks
from rashomon.harness.clusters.hosts.docker.compose import BuildError, run_compose
from rashomon.harness.clusters.hosts.docker.compose_project import NETWORK_SUFFIX, Seed
from rashomon.harness.clusters.hosts.docker.engine import Container, Engine, save_log
from rashomon.harness.clusters.hosts.docker.generated_file import GeneratedFile
from rashomon.harness.clusters.hosts.docker.holder import PYTHON, network_holder
from rashomon.harness.clusters.hosts.docker.host import DockerHost
from rashomon.harness.clusters.hosts.docker.image_files import copy_directory, unpack_service
from rashomon.harness.clusters.hosts.docker.outside_access import OutsideAccess, check_outside_access, warn_of_accesses
from rashomon.harness.clusters.hosts.docker.start_steps import run_hooks
from rashomon.harness.clusters.hosts.host import LogTimes
from rashomon.harness.clusters.hosts.processes import copy_logs
from rashomon.harness.clusters.hosts.script_process import SUPERVISED, ScriptProcess
from rashomon.harness.clusters.interception import launcher
from rashomon.harness.clusters.interception.services import Interceptors
from rashomon.harness.clusters.records import records
from rashomon.harness.clusters.shifted_clocks import ShiftedClocks
from rashomon.harness.systems.compose.file import ComposeFile, Instance
from rashomon.harness.systems.compose.system import IMAGE, ComposeSystem
from rashomon.harness.systems.death import last_line
from rashomon.harness.systems.place import Environment
from rashomon.harness.systems.system import Place, Programs, System
from rashomon.secrets.redact import redact

_UP_SECONDS = 900
"""The timeout for `docker compose up`. It is long because images may have to be pulled or built."""
_CHECK_SECONDS = 3.0
_EXIT_NOT_RUNNING = 125
"""The exit code of a script whose container is down or paused. Unlike 126 and 127, it does not blame the script."""
_SHELL_WORDS = 4
"""The number of words in `sh -euc SCRIPT sh`, which precede the arguments of a script."""


class Services(DockerHost):
    """Runs the containers of a user's compose file. Its methods accept the name of any container as a `replica`."""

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
        self._variables: dict[str, Mapping[str, str]] = {}
        """For each name, the options of the system from which its definition was generated."""
        self._set_up: set[str] = set()
        """The IDs of the containers in which `post_start` has run. As in Docker, it does not run again after a crash."""
        self._followed: set[str] = set()
        """The names of the containers whose logs are copied to files as they are written."""
        self._interceptors = Interceptors(
            system.interceptions,
            lambda: self.directory,
            lambda name: last_line(self.engine.end_of_log(self.holder(name))),
        )
        self._creating = threading.Lock()
        self.networks: dict[str, dict[str, list[str]]] = {}
        """Maps the name of each container that has links to a mapping from its own IP addresses (one per Docker network)
        to the addresses of the other such containers in the same network.
        """
        self.guarded: dict[str, list[str]] = {}
        """The IP addresses of all containers with a holder, by name."""
        self.allowed_hosts = system.description.outside_hosts
        self.unguarded: list[OutsideAccess] = []
        """The allowed ways to outside servers on which connections cannot be seen."""
        self._warnings: list[str] = []

    @property
    def start_seconds(self) -> float:
        """How long a service may take to become healthy, and a job to finish."""
        assert self._system.ready_seconds is not None
        return self._system.ready_seconds

    # Life cycle

    def open(self) -> None:
        self._children.open()
        self._engine = Engine("start it")
        file = self._system.read_compose_file(self.place(Place("n1", "", 0, 0)).shared)
        if (count := file.replica_count) < self._replica_count:
            raise ClusterError(f"{self._system.path} has {count} replicas, not {self._replica_count}")
        self.compose_file = file
        self.unguarded = check_outside_access(file, self.allowed_hosts)
        self._warnings = warn_of_accesses(self.unguarded)
        self.instances = file.instances(self._replica_count, self._system.leader_role)
        self.services = file.service_map(self._replica_count, self._system.leader_role)
        record = self._children.record
        record.facts |= self.facts()
        record.save()
        self.directory.mkdir()
        self._write_project(file)
        if name := self._system.container_with_client(self.instances):
            self._system.client_image = unpack_service(self.engine, self._generated.service(name), self._project)
        names = [name for name, instance in self.instances.items() if instance.has_own_network]
        self._compose("up", "--detach", "--no-deps", *(self.instances[name].key + NETWORK_SUFFIX for name in names))
        self._containers = self.engine.services(self._project)
        self._find_addresses(names)

    def close(self) -> None:
        try:
            self._children.close(before_removal=self._remove_containers)
        finally:
            self._containers.clear()
            self._interceptors.close()
            self._close_engine()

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
            "warnings": self._warnings,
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
        holder = partial(network_holder, self.directory, self.engine.empty_image())
        self._generated = GeneratedFile(
            self._file, self.instances, self.engine, self._compose, holder, self._interceptors
        )
        services, self._seeds = self._generated.write(file)
        self._variables = dict.fromkeys(self.instances, self._system.option_variables)
        joining = {f"service:{instance.key}" for instance in self.instances.values()}
        self._independent_keys = [
            instance.key
            for instance in self.instances.values()
            if joining.isdisjoint(services[instance.key].get(mode) for mode in ("network_mode", "pid", "ipc"))
        ]

    def _upgrade(self, place: Place, system: ComposeSystem) -> None:
        """Replace a stopped container by one that is defined with other options. The new container has the same volumes."""
        name = place.replica
        file = system.read_compose_file(place.shared)
        warn_of_accesses(check_outside_access(file, self.allowed_hosts))
        self._generated.upgrade(name, file, system.new_image)
        if container := self._known(name):
            self._removed_logs[name] = self._timestamped_log(name)
            self.engine.call("remove_container", container)
            try:
                self._create([self.instances[name].key])
            except ClusterError:
                del self._containers[self.instances[name].key]
                raise
        self._variables[name] = system.option_variables

    def _compose(self, *arguments: str) -> None:
        try:
            # The environment mark lets the guard process stop compose too if the harness is killed.
            variables = {**self._generated.variables, **self._children.record.mark}
            run_compose(self._file, self._project, arguments, variables, _UP_SECONDS)
        except BuildError:
            raise
        except ClusterError as error:
            if "overlap" in str(error):
                others = [
                    record.folder
                    for record in records()
                    if "compose_project" in record.facts and record.name != self._project
                ]
                there = f", such as the cluster that was started in {others[0]}" if others else ""
                raise ClusterError(
                    f"the fixed addresses (`ipam`) in the compose file are in use: stop whatever uses them{there} ({error})"
                ) from error
            services = json.loads(self._file.read_text("utf-8"))["services"].values()
            missing = [service["image"] for service in services if not self.engine.has_image(service["image"])]
            if missing and arguments[0] != "build":
                raise ClusterError(
                    f"the image {missing[0]} is not on this machine and cannot be pulled: {error}"
                ) from error
            raise

    def _create(self, keys: Sequence[str]) -> None:
        """Create the containers of these services of the generated project, and copy their initial files."""
        before = set(self._containers)
        self._compose("up", "--no-start", "--no-recreate", "--no-deps", *keys)
        containers = self.engine.services(self._project)
        used = {seed.source for seed in self._seeds if seed.service in before}
        for seed in self._seeds:
            if seed.service in containers and seed.source not in used:
                used.add(seed.source)
                copy_directory(self.engine, seed, containers[seed.service])
        for key in containers.keys() & keys:
            if archive := self._generated.archives[key]:
                self.engine.fill(containers[key], "/", BytesIO(archive))
        self._containers = containers

    def _find_addresses(self, names: Sequence[str]) -> None:
        addresses_by_name = {name: self.holder(name).addresses for name in names}
        for name, addresses in addresses_by_name.items():
            if not all(addresses.values()):
                log = self.engine.end_of_log(self.holder(name))
                raise ClusterError(f"cannot create a separate network for {name}: {last_line(log)}", replica=name)
        self.guarded = {name: list(addresses.values()) for name, addresses in addresses_by_name.items()}
        linked = {name: addresses for name, addresses in addresses_by_name.items() if self.instances[name].networks}
        self.networks = {
            name: {
                address: [others[network] for peer, others in linked.items() if peer != name and network in others]
                for network, address in addresses.items()
            }
            for name, addresses in linked.items()
        }
        # Replicas that share a network only with their proxy still need a route for the pings that verify a fault.
        for source, target in permutations(linked.keys() - self.services.others, 2):
            if linked[source].keys().isdisjoint(linked[target]):
                next(iter(self.networks[source].values())).append(self.guarded[target][0])

    # Containers

    def container(self, name: str) -> Container:
        """Return the current state of a container. Raises `ClusterError` if the container was removed by a wipe."""
        if (container := self._known(name)) is None:
            raise ClusterError(f"{name} has no container, because its data was erased", replica=name)
        return self.engine.container(container.id)

    def holder(self, name: str) -> Container:
        """Return the current state of the container that holds the network of the container `name`."""
        return self.engine.container(self._containers[self.instances[name].key + NETWORK_SUFFIX].id)

    def _known(self, name: str) -> Container | None:
        return self._containers.get(self.instances[name].key)

    def state(self, replica: str) -> ReplicaState:
        container = self._known(replica)
        return self.engine.container(container.id).state if container else "down"

    def stopped(self) -> list[str]:
        """Return the names of the containers that are down, with a single request to the engine."""
        running = self.engine.running(self._project)
        return [name for name in self.instances if (known := self._known(name)) is None or known.id not in running]

    def passes_health_check(self, replica: str) -> bool:
        container = self._known(replica)
        if container is None or not container.health_check:
            return container is not None
        return self.engine.succeeds(container, container.health_check, _CHECK_SECONDS)

    def start(self, place: Place, system: System) -> None:
        """Start a container, and create it if necessary. Compose is slow, so the first call creates all that it can."""
        assert isinstance(system, ComposeSystem)
        with self._creating:
            if system.option_variables != self._variables[place.replica]:
                self._upgrade(place, system)
            if self._known(place.replica) is None:
                keys = [] if any(map(self._known, self.instances)) else self._independent_keys
                self._create(list(dict.fromkeys([self.instances[place.replica].key, *keys])))
        self._start_container(place.replica)

    def _start_container(self, name: str) -> None:
        container = self.container(name)
        since = time.time()
        self._interceptors.before_start(name)
        self.engine.call("start", container)
        if name in self._followed:
            self._follow_log(name, since)
        # `volumes_from` can name a container of the user, whose volumes do not belong to the project.
        volumes = {volume for volume in container.volumes if volume.startswith(f"{self._project}_")}
        others = [
            self._known(other.name) for other in self.instances.values() if other.name != name and not other.is_job
        ]
        shared = {volume for other in others if other for volume in other.volumes}
        self._interceptors.after_start(name, volumes, volumes - shared)
        if container.id not in self._set_up:
            run_hooks(self.engine, container, self._generated.service(name), "post_start", self.start_seconds)
            self._set_up.add(container.id)

    def kill(self, replica: str) -> None:
        if self.state(replica) == "down":
            return
        self._interceptors.before_kill(replica)
        self._signal(replica)
        self._await_kill(replica)

    def _signal(self, name: str, number: int | None = None) -> None:
        try:
            self.engine.call("kill", self.container(name), signal=number)
        except ClusterError:
            if self.state(name) != "down":  # otherwise it has just exited by itself
                raise

    def request_shutdown(self, replica: str, number: int) -> bool:
        if (container := self.container(replica)).state == "up":
            run_hooks(self.engine, container, self._generated.service(replica), "pre_stop", self.start_seconds)
        self._set_up.discard(container.id)
        self._signal(replica, number)
        return True

    def stop_settings(self, replica: str) -> tuple[str, float | None]:
        container = self._known(replica)
        return (container.stop_signal, container.stop_seconds) if container else ("", None)

    def command_lines(self, replica: str) -> list[str]:
        if self.state(replica) == "down":
            return []
        container = self.container(replica)
        return [redact(" ".join([container.image, *(word for word in container.command if word != launcher.PATH)]))]

    def environment_of(self, replica: str) -> Environment:
        """Return the options from which a running container was defined, and its image."""
        return (
            {} if self.state(replica) == "down" else {IMAGE: self.container(replica).image, **self._variables[replica]}
        )

    def execute(self, place: Place, command: Sequence[str], variables: Environment, seconds: float) -> str:
        try:
            self.engine.execute(self.container(place.replica), *command, environment=dict(variables))
        except ClusterError as error:
            return str(error)
        return ""

    def start_script(self, name: str, place: Place, programs: Programs) -> ScriptProcess:
        """Start a script in a container. `setup` precedes the containers, and runs on this machine. So does a script that
        only wraps a command (see `ScriptRunner.run_on`).
        """
        (command,), environment = programs.commands.values(), {**os.environ, **self._children.record.mark}
        log = self.directory / f"{name}.txt"
        directory = None
        if name == "setup":
            environment = {**environment, **programs.environment}
            directory = programs.folder
            command = [*SUPERVISED, *command]
        elif (state := self.state(place.replica)) == "up":
            variables = [f"--env={key}={value}" for key, value in programs.environment.items()]
            container = self.container(place.replica).id
            if wrapped := command[_SHELL_WORDS:]:
                command = [*SUPERVISED, *command[:_SHELL_WORDS], "docker", "exec", *variables, container, *wrapped]
            else:
                command = ["docker", "exec", "--interactive", *variables, container, *SUPERVISED, *command]
        else:
            command = ["sh", "-c", f"echo {place.replica} is {state}; exit {_EXIT_NOT_RUNNING}"]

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

        return ScriptProcess(spawn, log, self._interceptors.running_script(place.replica))

    @property
    def program_clocks(self) -> ShiftedClocks | None:
        return self._interceptors.clocks

    @property
    def real_disks(self) -> LocalDisks:
        return self._interceptors.disks

    def sync_files(self) -> None:
        """Let the present files count as synced. Many images initialize their data at their first start, and Linux would
        have stored it long before a real power loss.
        """
        for name in self.instances:
            self._interceptors.sync_files(name)

    def check_helpers(self) -> None:
        self._interceptors.check()

    def lose_unsynced(self, replica: str) -> int | None:
        return self._interceptors.lose_unsynced(replica)

    def notes(self) -> list[str]:
        return [*self._warnings, *self.real_disks.notes()]

    def empty(self, replica: str) -> WipeResult:
        self.real_disks.after_erasing(replica)
        with self._creating:
            if (container := self._known(replica)) is None:
                return WipeResult(0, 0)
            self._removed_logs[replica] = self._timestamped_log(replica)
            del self._containers[self.instances[replica].key]
            return WipeResult(self.engine.remove_with_data(container), 0)

    def exit_code(self, replica: str) -> int | None:
        return self.container(replica).exit_code if self._known(replica) else None

    def end_of_log(self, replica: str) -> str:
        container = self._known(replica)
        return self.engine.end_of_log(container) if container else ""

    def listening_ports(self, replica: str) -> list[int]:
        if not self.instances[replica].has_own_network:
            return []
        try:
            return list(map(int, self.engine.execute(self.holder(replica), *PYTHON, "ports").split()))
        except (ClusterError, ValueError):
            return []

    def save_logs(self, directory: Path) -> LogTimes:
        copy_logs(self._children, directory)
        return {name: save_log(self._timestamped_log(name), directory / f"{name}.log") for name in self.instances}

    def log_file(self, replica: str) -> Path:
        with self._creating:
            if replica not in self._followed:
                self._followed.add(replica)
                since = time.time()
                container = self._known(replica)
                self._children.log_path(replica).write_bytes(self.engine.log(container) if container else b"")
                if container:
                    self._follow_log(replica, since)
        return self._children.log_path(replica)

    def _follow_log(self, name: str, since: float) -> None:
        """Append a container's output to its log file until the container stops."""
        self._children.kill(name)
        command = ["docker", "logs", "--follow", "--since", f"{since:.6f}", self.container(name).id]
        self._children.spawn(name, command, {})

    def _timestamped_log(self, name: str) -> bytes:
        """Return a container's log with timestamps, including the logs of its removed predecessors."""
        container = self._known(name)
        return self._removed_logs.get(name, b"") + (self.engine.log(container, dated=True) if container else b"")
