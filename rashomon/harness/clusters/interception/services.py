"""The harness's side of interception: starts each service through its interceptor, and sends it the faults."""

from __future__ import annotations

import json
import socket
import threading
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import asdict
from itertools import starmap
from pathlib import Path
from typing import Any

from rashomon.common.files import short_socket_path
from rashomon.faults.cluster import ClusterError
from rashomon.faults.partial_writes import NO_PARTIAL_WRITES, PartialFile, PartialWrites
from rashomon.faults.real_disks import DamagedFile, FileDamage, UndoneEntry
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.disks.local import LocalDisks
from rashomon.harness.clusters.disks.survey import Loss, LostFile, ReplicaSurvey, SurveyedFile, ValueSearch
from rashomon.harness.clusters.interception import launcher, project
from rashomon.harness.clusters.interception.interceptor import SOCKET
from rashomon.harness.clusters.interception.project import Definition
from rashomon.harness.clusters.power import ReplicaLog
from rashomon.harness.clusters.shifted_clocks import ShiftedClocks
from rashomon.harness.systems.interception import Interception

_CONNECT_SECONDS = 30.0
_RESPONSE_SECONDS = 300.0
"""The time limit of a request. Rolling back large files can take long."""
_USE_A_VOLUME = "faults affect only the files in volumes, so put its data directory in one"


class Interceptors:
    """The interceptors of a project's containers, by name. Implements `CallServers`. Thread-safe.

    `needs` has the containers that faults can hit. `directory` returns the working directory of the holders, and
    `last_error` the last line of a holder's log.
    """

    def __init__(
        self, needs: Mapping[str, Interception], directory: Callable[[], Path], last_error: Callable[[str], str]
    ) -> None:
        self._needs = needs
        self._directory = directory
        self._last_error = last_error
        self._connections: dict[str, _InterceptorConnection] = {}
        self._files: dict[str, _VolumeFiles] = {}
        self._script_places: list[str] = []
        """The container of each running script."""
        self.disks = LocalDisks()
        self.disks.server = self if any(Interception.DISK_CALLS in need for need in needs.values()) else None
        self.clocks = ShiftedClocks(self) if any(Interception.CLOCKS in need for need in needs.values()) else None

    def adapt(self, name: str, service: Definition, holder: Definition | None, image: Mapping[str, Any]) -> None:
        """Change the definitions of a container and its holder if it needs interception. `image` is the `Config` of
        its image. Raises `ClusterError` if the container does not allow interception.
        """
        if not (need := self._needs.get(name)) or not project.is_needed(need, service):
            return
        if problem := project.why_not_interceptable(service, holder, image):
            if Interception.OPTIONAL in need:
                return
            raise ClusterError(
                f"clock faults, disk faults, crash points and power loss cannot affect {name}, because {problem}"
            )
        assert holder is not None
        if not (file := self._directory() / ".launcher").exists():  # the other names belong to services
            file.write_bytes(launcher.executable())
            file.chmod(0o755)
        project.add_launcher(service, image, file)
        project.add_interceptor(holder, name, need)
        if name not in self._connections:  # an upgrade keeps the holder
            self._connections[name] = _InterceptorConnection(name, self._directory(), self._last_error)

    def before_start(self, name: str) -> None:
        files = self._files.setdefault(name, _VolumeFiles(name, self._connections.get(name)))
        self.disks.before_start_with(name, files)

    def after_start(self, name: str, volumes: Collection[str], own_volumes: Collection[str]) -> None:
        """Let a container that has just started run its program. `volumes` are the names of its writable volumes, and
        `own_volumes` those to which no other running service can write.
        """
        if connection := self._connections.get(name):
            try:
                found = connection.request("launch", volumes=list(volumes), own_volumes=list(own_volumes))
            except ClusterError as error:
                raise ClusterError(f"cannot start {name}: {error}", replica=name) from error
            self._files[name].mounts = found["mounts"]
            self._files[name].has_own_volume = bool(found["own_volumes"])
            if Interception.POINTS in self._needs[name]:
                self.disks.watch_first_start(name)

    def sync_files(self, name: str) -> None:
        if name in self._connections and Interception.SYNCS in self._needs[name]:
            ReplicaLog(self, name).sync("")

    @contextmanager
    def running_script(self, name: str) -> Iterator[None]:
        """A script in a container bypasses the filter, and may have synced any file when it ends or is killed."""
        self._script_places.append(name)
        try:
            yield
        finally:
            with suppress(ClusterError):  # the next power loss fails too
                self.sync_files(name)
            self._script_places.remove(name)

    def before_kill(self, name: str) -> None:
        if connection := self._connections.get(name):
            with suppress(ClusterError):  # the kill works without it
                connection.request("freeze")

    def lose_unsynced(self, name: str) -> int:
        if Interception.SYNCS not in self._needs.get(name, Interception(0)):
            raise ClusterError(f"{name} was started without tracing its syncs: list the power loss in a campaign")
        if name in self._script_places:
            self.sync_files(name)
        return self.disks.lose_unsynced(name)

    def request(self, request: str, **arguments: Any) -> Any:
        name = arguments["replica"]
        if connection := self._connections.get(name):
            return connection.request(request, **arguments)
        raise ClusterError(f"{name} was started without intercepting its system calls: list the fault in a campaign")

    def check(self) -> None:
        """Raise `ClusterError` if an interceptor or its call server has ended, which breaks the service."""
        for name, connection in self._connections.items():
            if connection.request("has_failed"):
                raise ClusterError(f"the call server of {name} has ended: {self._last_error(name)}")

    def close(self) -> None:
        for connection in self._connections.values():
            connection.close()
        self._connections.clear()
        self._files.clear()


class _InterceptorConnection:
    """The connection to one interceptor, which is opened by the first request."""

    def __init__(self, name: str, directory: Path, last_error: Callable[[str], str]) -> None:
        self._name = name
        self._directory = directory
        self._last_error = last_error
        self._lock = threading.Lock()
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.settimeout(_RESPONSE_SECONDS)
        self._is_used = False

    def request(self, request: str, **arguments: Any) -> Any:
        with self._lock:
            line = b""
            with suppress(OSError), self._socket.makefile("rb") as responses:
                if not self._is_used:
                    self._is_used = True
                    wait_until(self._connect, _CONNECT_SECONDS)
                self._socket.sendall(json.dumps({"request": request, **arguments}).encode() + b"\n")
                line = responses.readline()
            if not line:
                self.close()  # a late response would be mistaken for that of the next request
                raise ClusterError(f"the interceptor of {self._name} does not respond: {self._last_error(self._name)}")
        response = json.loads(line)
        if "error" in response:
            raise ClusterError(response["error"])
        return response["result"]

    def _connect(self) -> bool:
        with short_socket_path(self._directory / SOCKET.format(self._name)) as path:
            return self._socket.connect_ex(path) == 0

    def close(self) -> None:
        self._socket.close()


class _VolumeFiles:
    """Implements `ReplicaFiles` for the volumes of a container. `connection` is None if it is not intercepted."""

    def __init__(self, name: str, connection: _InterceptorConnection | None) -> None:
        self._name = name
        self._connection = connection
        self.mounts: dict[str, bool] = {}
        self.has_own_volume = False

    def _request(self, request: str, **arguments: Any) -> Any:
        return self._connection.request(request, **arguments) if self._connection else None

    def location(self) -> Mapping[str, Any]:
        if not any(self.mounts.values()):
            raise ClusterError(f"{self._name} has no volume: {_USE_A_VOLUME}")
        return {"mounts": self.mounts}

    def drop_failed_writes(self) -> Loss:
        return _loss_in(self._request("drop_failed_writes"))

    def crash(
        self, search: ValueSearch, loses_power: bool, partial: PartialWrites = NO_PARTIAL_WRITES
    ) -> tuple[Loss, ReplicaSurvey]:
        if self._connection is None or not (self.has_own_volume or loses_power):
            return Loss(0, {}), ReplicaSurvey()
        response = self._request("crash", **search._asdict(), loses_power=loses_power, partial=partial)
        files, *flags = response["survey"]
        return _loss_in(response), ReplicaSurvey([SurveyedFile(*file) for file in files], *flags)

    def damage(self, damage: FileDamage) -> DamagedFile:
        if not self.has_own_volume:
            raise ClusterError(f"it has no separate volume: {_USE_A_VOLUME}")
        return DamagedFile(**self._request("damage", **asdict(damage)))

    def discard_trace(self) -> None:
        self._request("discard_trace")

    def suspend_trace(self) -> None:
        self._request("suspend_trace")


def _loss_in(response: Mapping[str, Any]) -> Loss:
    files = [
        file._replace(
            partial=file.partial and PartialFile(*file.partial), undone=file.undone and UndoneEntry(*file.undone)
        )
        for file in starmap(LostFile, response["files"])
    ]
    return Loss(sum(file.lost_bytes for file in files), response["kept"], files)
