"""The steps of `rashomon up`, `status`, `fault` and `down` that depend on the kind of cluster. The commands themselves are in
`detached/commands.py`.
"""

from __future__ import annotations

import os
from abc import ABC, abstractmethod
from collections.abc import Iterable
from pathlib import Path
from typing import Any, NamedTuple

from rashomon.common.text import counted
from rashomon.faults.cluster import ClusterError, ReplicaState
from rashomon.harness.clusters.cleanup import remove_cluster
from rashomon.harness.clusters.detached.controller_client import container_controller, start_controller
from rashomon.harness.clusters.failed_starts import FailedStart
from rashomon.harness.clusters.process_ids import is_alive, is_stopped
from rashomon.harness.clusters.records import ClusterRecord, current_directory, records, waiting_lock
from rashomon.harness.systems.control_port import read_status
from rashomon.harness.systems.place import Place

_CONTROLLER_START_SECONDS = 180.0


class DetachedReplica(NamedTuple):
    """One replica of a running cluster."""

    place: Place
    address: str
    """The URL at which clients reach the replica through its proxy."""
    state: ReplicaState

    @property
    def name(self) -> str:
        return self.place.replica

    def status(self) -> dict[str, Any] | None:
        """Return the status that the replica reports, or None if it does not respond."""
        return read_status(self.place) if self.state == "up" else None


class DetachedKind(ABC):
    """Finds and stops the detached clusters of one kind.

    In the methods of this class, `record` is None for a cluster that was not started by `rashomon up`.
    """

    name: str
    is_shared = False
    """Whether the whole machine shares one cluster of this kind. If so, `down` stops another directory's cluster only
    with `--cluster`.
    """

    def check_available(self, other: ClusterRecord | None) -> None:  # noqa: B027
        """Raise `ClusterError` if no further cluster can be started. `other` is a running cluster of another directory."""

    def describe_unrecorded(self) -> str | None:
        """Describe a running cluster that has no record, if there is one."""
        return None

    @abstractmethod
    def start(self, replicas: int, name: str) -> None:
        """Start a cluster of the system `name`, record it, and leave it running. A failed start leaves nothing running."""

    @abstractmethod
    def controller_record(self, record: ClusterRecord | None) -> ClusterRecord | None:
        """Return the record in whose directory the cluster's controller keeps its files, or None if there is none."""

    @abstractmethod
    def ensure_controller(self, record: ClusterRecord | None) -> ClusterRecord:
        """Return the record of the cluster's controller, and start the controller first if that is necessary."""

    @abstractmethod
    def proxy_server(self, record: ClusterRecord | None) -> str | None:
        """Return the name and version of the proxy server that carries the links, or None if there is no such server."""

    @abstractmethod
    def is_up(self, record: ClusterRecord) -> bool:
        """Return whether the recorded cluster still exists."""

    @abstractmethod
    def replicas(self, record: ClusterRecord | None) -> list[DetachedReplica]:
        """Return the built-in replicas of the cluster."""

    @abstractmethod
    def stop(self, record: ClusterRecord | None) -> str:
        """Stop the cluster, remove its data, and return a summary. `record` may be None only if `is_shared` is true."""


class DetachedProcesses(DetachedKind):
    """Processes on this machine. Each directory can have its own cluster."""

    name = "local"

    def start(self, replicas: int, name: str) -> None:
        start_controller({"kind": self.name, "replicas": replicas, "system": name})

    def controller_record(self, record: ClusterRecord | None) -> ClusterRecord | None:
        return record

    def ensure_controller(self, record: ClusterRecord | None) -> ClusterRecord:
        assert record is not None
        if record.controller is None or not is_alive(record.controller):
            raise ClusterError(
                "the controller process of this cluster has exited, so faults can no longer be injected or healed: "
                "run `rashomon down`, and start the cluster again"
            )
        return record

    def proxy_server(self, record: ClusterRecord | None) -> str | None:
        return record.facts.get("proxy_server") if record else None

    def is_up(self, record: ClusterRecord) -> bool:
        return record.is_alive

    def replicas(self, record: ClusterRecord | None) -> list[DetachedReplica]:
        if record is None:
            return []
        ports = record.facts["ports"]
        token = record.facts["token"]
        replicas = []
        for replica in record.facts["replicas"]:
            state = replica_state(record, replica)
            place = Place(replica, "127.0.0.1", ports[replica], ports[f"{replica} control"], token=token)
            replicas.append(DetachedReplica(place, f"http://127.0.0.1:{ports[f'client->{replica}']}", state))
        return replicas

    def stop(self, record: ClusterRecord | None) -> str:
        assert record is not None
        stopped = record.stop_children()
        remove_cluster(record)
        if "addresses" in record.facts:
            return "stopped Rashomon's own processes; the replicas keep running, because Rashomon did not start them"
        if "compose_project" in record.facts:
            return f"removed {counted(len(record.facts['services']), 'container')}, their networks and volumes"
        return f"stopped {stopped} processes of the local cluster and removed their data"


class DetachedContainers(DetachedKind):
    """The containers of docker-compose.yml. Their ports are fixed, so a machine has at most one such cluster."""

    name = "docker"
    is_shared = True

    def check_available(self, other: ClusterRecord | None) -> None:
        if not _find_containers():
            return
        directories = _directories_of_containers()
        owner = describe_origin(other) if other else f"containers of {_list_files(directories)}" if directories else ""
        there = other.folder if other else "" if _is_here(directories) else next(iter(directories), "")
        raise ClusterError(
            f"a docker cluster is already up{f' ({owner})' if owner else ''}, and its fixed ports allow only one per machine: "
            f"run `rashomon down --cluster docker`{f' in {there}' if there else ''}, or add --cluster local"
        )

    def start(self, replicas: int, name: str) -> None:
        from rashomon.harness.clusters.detached.controlled import RUN
        from rashomon.harness.clusters.kinds import make_cluster
        from rashomon.harness.systems.by_name import make_system

        system = make_system(name)
        with make_cluster(self.name, replicas, system, detached=True) as cluster:
            cluster.begin_run(RUN, seed=0)
            cluster.leave_running()
        self._forget()
        facts = {
            "folder": current_directory(),
            "title": system.title_for_people,
            "token": _find_containers()[0].place.token,
        }
        ClusterRecord(f"docker-{os.getpid()}", self.name, None, facts=facts).save()

    def controller_record(self, record: ClusterRecord | None) -> ClusterRecord | None:
        return container_controller()

    def ensure_controller(self, record: ClusterRecord | None) -> ClusterRecord:
        with waiting_lock("controller", "starting the controller of the containers", _CONTROLLER_START_SECONDS):
            if container_controller() is None:
                start_controller({})
            if (controller := container_controller()) is None:
                raise ClusterError("the containers changed while Rashomon was connecting to them: try again")
            return controller

    def proxy_server(self, record: ClusterRecord | None) -> str | None:
        from rashomon.harness.clusters.hosts.docker.layout import describe_running_server

        return describe_running_server()

    def describe_unrecorded(self) -> str | None:
        if not _find_containers():
            return None
        return f"using the containers of {_list_files(_directories_of_containers())}"

    def is_up(self, record: ClusterRecord) -> bool:
        """Return whether the containers that `rashomon up` started still exist, and have not been recreated since."""
        try:
            return record.facts.get("token") in {replica.place.token for replica in _find_containers()}
        except ClusterError:  # the Docker engine is not running, so neither are the containers
            return False

    def replicas(self, record: ClusterRecord | None) -> list[DetachedReplica]:
        return _find_containers()

    def stop(self, record: ClusterRecord | None) -> str:
        from rashomon.harness.clusters.hosts.containers import remove_containers

        done = remove_containers()
        self._forget()
        return done

    def _forget(self) -> None:
        for record in records():
            if record.kind == self.name and record.owner is None:
                record.remove()


DETACHED_KINDS = {kind.name: kind for kind in (DetachedProcesses(), DetachedContainers())}


def kind_without_record() -> DetachedKind | None:
    """Return the Docker kind if the current directory's docker-compose.yml has containers, or None otherwise. This
    finds a cluster that was started with `docker compose` and therefore has no cluster record.
    """
    return DETACHED_KINDS[DetachedContainers.name] if _is_here(_directories_of_containers()) else None


def describe_foreign_containers() -> list[str]:
    """Return a line about the containers of other directories, if there are any."""
    directories = _directories_of_containers()
    return (
        [f"in another directory: the containers of {_list_files(directories)} (select them with --cluster docker)"]
        if directories
        else []
    )


def how_to_start(option: str = "") -> str:
    """Return the advice for a directory without a cluster. Faults need a network that a user's own containers lack."""
    if current_directory() not in _directories_of_containers(of_any_project=True):
        return f"start one with `rashomon up{option}`"
    return (
        "faults cannot reach the containers that `docker compose up` has started from your own Compose file, so describe "
        "the project with `rashomon init`, and start a copy of it with `rashomon up NAME.yaml`"
    )


def describe_origin(record: ClusterRecord | FailedStart) -> str:
    return f"{record.title}, started in {record.folder or 'an unknown directory'}"


def replica_state(record: ClusterRecord, replica: str) -> ReplicaState:
    if "compose_project" in record.facts:
        from rashomon.harness.clusters.hosts.docker.detached_project import state_of_container

        return state_of_container(record, replica)
    process = record.children[replica]
    return "down" if not is_alive(process) else "paused" if is_stopped(process.pid) else "up"


def _find_containers() -> list[DetachedReplica]:
    from rashomon.harness.clusters.hosts.docker.layout import running_replicas

    return [
        DetachedReplica(place, f"http://127.0.0.1:{port}", container.state)
        for place, container, port in running_replicas()
    ]


def _directories_of_containers(of_any_project: bool = False) -> list[str]:
    """Return the directories of the docker-compose.yml files that have containers. Empty if Docker is not available."""
    from rashomon.harness.clusters.hosts.docker.engine import LABEL, PROJECT, Engine

    try:
        with Engine() as engine:
            return engine.project_directories(PROJECT if of_any_project else LABEL)
    except ClusterError:  # not an error, because the user did not ask for Docker
        return []


def _is_here(directories: Iterable[str]) -> bool:
    """Return whether the current directory is one of `directories` or lies below one of them. `docker compose` would
    then find the compose file in that directory.
    """
    here = Path(os.path.realpath(current_directory()))
    return any(here.is_relative_to(os.path.realpath(directory)) for directory in directories if directory)


def _list_files(directories: Iterable[str]) -> str:
    return (
        " and ".join(str(Path(directory) / "docker-compose.yml") for directory in directories) or "docker-compose.yml"
    )
