"""A host whose replicas are the containers of Rashomon's docker-compose.yml, controlled through the Docker SDK.

Clusters of more than five replicas use docker-compose.nine.yml. A machine can have only one such cluster.

Containers that are already running are reused, and are left running and healthy, with the service that they provided
before the run. They are rejected if the user has written values to them, or if their code is outdated. Other containers
are started for the run and removed afterwards. The ports and the token are read from the containers, so that only
docker-compose.yml defines them.
"""

from __future__ import annotations

import secrets
import tarfile
import time
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from functools import partial
from io import BytesIO
from pathlib import Path
from typing import IO, Any, Protocol, runtime_checkable

from rashomon.common.errors import NOTICES
from rashomon.faults.cluster import CLIENT, ClusterError, Link, ReplicaState
from rashomon.faults.cluster_kinds import MAX_DOCKER_REPLICAS
from rashomon.faults.parallel import in_parallel
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.children import READY_SECONDS
from rashomon.harness.clusters.detached.controller_client import stop_container_controller
from rashomon.harness.clusters.hosts.docker import compose, own_images
from rashomon.harness.clusters.hosts.docker.engine import Container, Engine, save_log
from rashomon.harness.clusters.hosts.docker.host import DockerHost
from rashomon.harness.clusters.hosts.docker.layout import (
    TOXIPROXY,
    listen_port,
    places_of,
    with_ports,
)
from rashomon.harness.clusters.hosts.host import LogTimes
from rashomon.harness.clusters.machine_usage import describe_load
from rashomon.harness.clusters.records import ClusterRecord, try_lock
from rashomon.harness.mappings import only_keys
from rashomon.harness.systems.builtin_replicas import BuiltinReplicas
from rashomon.harness.systems.control_port import read_status
from rashomon.harness.systems.system import Place, System
from rashomon.harness.systems.user_modules import user_modules
from rashomon.node.registry import UnknownName

_HEALTHY_SECONDS = 30.0
_HEALTH_POLL_SECONDS = 0.2

_USER_CODE = "/data/code"


@runtime_checkable
class _LoadsClasses(Protocol):
    """A system whose replicas import classes by their names."""

    class_names: list[str]


class Containers(DockerHost):
    """Runs up to nine built-in replicas in Docker containers."""

    def __init__(self, replicas: Sequence[str], repairs: str = "") -> None:
        """Create the host. `repairs` names the compose project of a killed command, whose containers are to be repaired
        and left running.
        """
        if len(replicas) > MAX_DOCKER_REPLICAS:
            raise ClusterError(
                f"{compose.LARGE_FILE} has {MAX_DOCKER_REPLICAS} replicas, not {len(replicas)}: use fewer, or "
                "--cluster local"
            )
        self.replicas = tuple(replicas)
        self._repairs = repairs
        self._parts = (TOXIPROXY, *replicas)
        self._lock: IO[str] | None = None
        self._record: ClusterRecord | None = None
        self._containers: dict[str, Container] = {}
        self._since = time.time()

    # Life cycle

    def open(self) -> None:
        self._lock = lock_containers()
        self._engine = engine = Engine()
        containers = engine.containers()
        missing = [part for part in self._parts if part not in containers]
        project = self._repairs or next((container.project for container in containers.values()), compose.PROJECT)
        self.outlives_run = bool(self._repairs) or any(container.state != "down" for container in containers.values())
        started = StartedParts(project, self.outlives_run, missing, self._parts)
        if not self._repairs:
            compose.require_own_project(project, self._parts)  # otherwise no command could undo what the record says
            self._record = ClusterRecord.begin("docker", **started.as_facts())
        # A cluster that stays up is healed as a whole, including the replicas that the run does not use.
        wanted = {*self._parts, *containers}
        running = {part for part, container in containers.items() if container.state != "down"}
        self._bring_up(project, sorted(wanted - running))
        if self._record and any(map(self._has_manual_writes, wanted & containers.keys() - {TOXIPROXY})):
            self._record.facts |= replace(
                started, was_up=True
            ).as_facts()  # so that closing keeps stopped containers too
            self.outlives_run = False
            raise ClusterError(
                "the containers have values that were written through /kv, and a run would erase them: remove the "
                "containers and their data with `rashomon down`, or use --cluster local"
            )
        if self._record:
            self._use_current_code(project, running, wanted)
        if self._record and self.outlives_run and (service := self._find_service(containers)):
            self._record.facts |= replace(started, service=service).as_facts()
            self._record.save()
        self._since = time.time()

    def _use_current_code(self, project: str, running: set[str], wanted: set[str]) -> None:
        """Replace the new containers whose sources have changed. Raises `ClusterError` for those that were running before."""
        changed_by_service = own_images.outdated_files(self.engine, self.engine.containers().values())
        if of_running := only_keys(changed_by_service, running):
            raise ClusterError(own_images.describe_outdated(of_running))
        if changed_by_service:
            NOTICES.warning("rebuilding the images, because %s has changed", min(changed_by_service.values()))
            own_images.rebuild(project, changed_by_service)
            compose.remove(project, sorted(wanted - running))
            self._bring_up(project, sorted(wanted - running))
            if still_changed := own_images.outdated_files(self.engine, self._containers.values()):
                raise ClusterError(
                    f"the new image has another version of {min(still_changed.values())}: run the command again, and do "
                    "not change that file meanwhile"
                )

    def _find_service(self, containers: Mapping[str, Container]) -> StandingService | None:
        """Return the service of the first replica in `containers`, which may still be starting."""
        if not (places := places_of(containers)):
            return None
        first = places[0]
        container = containers[places[0].replica]
        wait_until(
            lambda: bool(StandingService.of(first)) or not self.engine.container(container.id).running, READY_SECONDS
        )
        return StandingService.of(first)

    def _has_manual_writes(self, replica: str) -> bool:
        """Return whether a replica, which may still be starting, has values that the user wrote."""
        containers = self.engine.containers()
        (place,) = (place for place in places_of(containers) if place.replica == replica)
        container_id = containers[replica].id
        wait_until(lambda: read_status(place) or not self.engine.container(container_id).running, READY_SECONDS)
        return bool((read_status(place) or {}).get("host", {}).get("has_manual_writes"))

    def _bring_up(self, project: str, parts: Sequence[str]) -> None:
        """Start the given services with the same token as the existing containers, and resume all paused containers."""
        containers = self.engine.containers()
        if TOXIPROXY in containers and listen_port(Link(CLIENT, self.replicas[-1])) not in containers[TOXIPROXY].ports:
            raise ClusterError(
                f"the existing containers were not set up for {self.replicas[-1]}: remove them with `rashomon down`"
            )
        for container in containers.values():
            if container.state == "paused":
                self.engine.call("unpause", container)
        if parts:
            # A replica that was created but never started has no token yet, and will share the one that it generates.
            tokens = [container.token for container in containers.values() if container.token or container.token_file]
            compose.up(project, parts, {"RASHOMON_TOKEN": tokens[0] if tokens else secrets.token_hex(16)})
            containers = self.engine.containers()
        self._containers = {part: containers[part] for part in self._parts}

    def close(self) -> None:
        """Remove the containers that this run started. If that fails, the cluster record is kept, and the next command
        tries again.
        """
        try:
            if self._record:
                self.shutdown_notes += StartedParts.from_facts(self._record.facts).undo()
                self._record.remove()
        finally:
            self._record = None
            self.outlives_run = False
            self._close_engine()
            if self._lock:
                self._lock.close()
                self._lock = None

    def leave_running(self, facts: Mapping[str, Any]) -> None:
        if self._record:
            self._record.remove()
            self._record = None
        self.outlives_run = False  # so that shutting down skips the repair

    def wait_until_healthy(self) -> None:
        """Wait for Docker's health checks. Only a check that ran to its end and failed is an error."""
        if wait_until(lambda: not self._not_healthy(), _HEALTHY_SECONDS, _HEALTH_POLL_SECONDS):
            return
        self.shutdown_notes += explain_health(self._not_healthy())

    def _not_healthy(self) -> list[Container]:
        containers = map(self.inspect, self._containers)
        return [container for container in containers if container.health not in ("healthy", "none")]

    # Containers

    def container(self, part: str) -> Container:
        """Return the snapshot of a service's container that was taken when the cluster started. Use `inspect` for the
        current state.
        """
        return self._containers[part]

    def all_replicas(self) -> list[str]:
        """Return the replicas that have a container. A run may use only the first of them."""
        return [place.replica for place in places_of(self.engine.containers())]

    def inspect(self, part: str) -> Container:
        """Return the current state of a container."""
        return self.engine.container(self._containers[part].id)

    # Replicas

    def place(self, place: Place) -> Place:
        return with_ports(place, self._containers[place.replica])

    def install_code(self, system: System) -> None:
        if not (isinstance(system, _LoadsClasses) and (source_by_path := user_modules(system.class_names))):
            return
        with tarfile.open(fileobj=(archive := BytesIO()), mode="w") as writer:
            for path, source in source_by_path.items():
                entry = tarfile.TarInfo(path)
                entry.size = len(source)
                writer.addfile(entry, BytesIO(source))
        # A package of an earlier run would hide a module of the same name.
        packages = [path.removesuffix(".py") for path in source_by_path]

        def install(replica: str) -> None:
            self.engine.execute(self._containers[replica], "rm", "-rf", *packages, user="0", workdir=_USER_CODE)
            self.engine.fill(self._containers[replica], _USER_CODE, BytesIO(archive.getvalue()))

        in_parallel(install, self.replicas)

    def start(self, place: Place, system: System) -> None:
        self.engine.call("start", self._containers[place.replica])

    def kill(self, replica: str) -> None:
        if self.state(replica) == "down":
            return
        self.engine.call("kill", self._containers[replica])
        self._await_kill(replica)

    def state(self, replica: str) -> ReplicaState:
        return self.inspect(replica).state

    def exit_code(self, replica: str) -> int | None:
        return self.inspect(replica).exit_code

    def end_of_log(self, replica: str) -> str:
        return self.engine.end_of_log(self._containers[replica])

    def save_logs(self, directory: Path) -> LogTimes:
        directory.mkdir(parents=True, exist_ok=True)
        failed: ClusterError | None = None
        times = {}
        for part, container in self._containers.items():
            try:
                times[part] = save_log(self.engine.log(container, self._since, dated=True), directory / f"{part}.log")
            except ClusterError as error:  # save the remaining logs first
                failed = error
        if failed:
            raise failed
        return times


@dataclass(frozen=True)
class StartedParts:
    """The containers that a run has started. The run removes them when it ends. If the run is killed, the next command
    removes them.
    """

    project: str
    was_up: bool
    """Whether any container was running before the run. If so, only the services in `started` are removed."""
    started: Sequence[str]
    """The compose services that had no container before this run."""
    parts: Sequence[str]
    """All compose services that this run uses."""
    service: StandingService | None = None
    """The service that the containers provided before the run, if they were up."""

    def as_facts(self) -> dict[str, Any]:
        facts = {"project": self.project, "was_up": self.was_up, "added": [*self.started], "parts": [*self.parts]}
        return facts | {"service": self.service and asdict(self.service)}

    @classmethod
    def from_facts(cls, facts: Mapping[str, Any]) -> StartedParts:
        service = StandingService(**facts["service"]) if facts.get("service") else None
        return cls(str(facts["project"]), bool(facts["was_up"]), list(facts["added"]), list(facts["parts"]), service)

    def undo(self) -> tuple[str, ...]:
        """Remove the containers that the run has added, and let the others provide their earlier service again. Returns
        notes for the user.
        """
        if not self.was_up:
            compose.down(self.project)
            return ()
        compose.remove(self.project, self.started)
        if self.service is None:
            return ()
        try:
            with Engine() as engine:
                self.service.restore(places_of(engine.containers()))
        except (ClusterError, UnknownName) as error:
            advice = "remove them with `rashomon down`, and start them again"
            return (f"the containers could not return to {self.service.protocol} after the run ({error}): {advice}",)
        return ()


def explain_health(containers: Sequence[Container]) -> tuple[str, ...]:
    """Return a note about these containers, which are not healthy, if their health checks are merely late.

    Raises `ClusterError` if a container has stopped, or if its latest check ran to its end and failed.
    """
    for container in containers:
        problem = container.health_failure if container.running else f"it exited with code {container.exit_code}"
        if problem:
            raise ClusterError(
                f"{container.part} did not become healthy again ({problem}): see `docker logs {container.id[:12]}`"
            )
    if not containers:
        return ()
    return (
        f"this machine is slow ({describe_load()}), so Docker's health checks of "
        f"{', '.join(container.part for container in containers)} did not finish in time; the containers are still running",
    )


def remove_containers() -> str:
    """Remove the containers with their network and volumes, regardless of who started them. Returns a summary.

    Raises `ClusterError` if a run is using the containers.
    """
    with lock_containers():
        with Engine() as engine:
            containers = engine.containers()
        if not containers:
            return "no docker cluster is up"
        compose.down(next(iter(containers.values())).project)
    return f"removed {len(containers)} containers, their network and volumes"


def lock_containers() -> IO[str]:
    """Take the lock that a process needs to change the containers. Closing the returned file releases it.

    The faults of `rashomon fault` are healed first, because their controller holds the lock.
    """
    stop_container_controller()
    lock = try_lock("docker")
    if lock is None:
        raise ClusterError("another rashomon command is using the docker cluster: wait for it, or use --cluster local")
    return lock


@dataclass(frozen=True)
class StandingService:
    """The service that containers provide between runs, as a replica reported it before a run.

    A run replaces the protocol on the replicas that it uses, perhaps with one that has a seeded bug, and leaves the other
    replicas without a majority. The service is therefore started again on all replicas afterwards.
    """

    replica: str
    run: str
    protocol: str
    machine: str

    @classmethod
    def of(cls, place: Place) -> StandingService | None:
        """Ask a replica for its configuration. Returns None if it does not respond, or runs no protocol."""
        status = BuiltinReplicas("multi-paxos").status(place)  # the request is the same for every protocol
        if not status or not status.get("run"):
            return None
        return cls(place.replica, status["run"], status["protocol"], status["machine"])

    def restore(self, places: Sequence[Place]) -> None:
        """Start the service again with empty replicas, unless no run has replaced it. Raises `ClusterError`."""
        system = BuiltinReplicas(self.protocol, machine=self.machine)
        for place in places:
            if not wait_until(partial(system.is_ready, place), READY_SECONDS):
                raise ClusterError(f"{place.replica} does not respond", replica=place.replica)
        if not any(self.of(place) == self for place in places if place.replica == self.replica):
            # With a new name, erased replicas reject the messages of replicas that have not been erased yet.
            system.begin_run(places, f"by-hand-{secrets.token_hex(4)}", 0, READY_SECONDS)
