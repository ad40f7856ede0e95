"""The program that runs in the holder of an intercepted service, next to the program that holds the network.

Its arguments are the JSON arguments of `Interceptor`, and the holder's usual command. The harness connects to a Unix socket in
the current directory, and sends one JSON request per line. A request either names a method in `_METHODS`, or is passed on to
the call server. The response has the key `result` or `error`.

This program and everything that it imports use only the standard library.
"""

from __future__ import annotations

import json
import os
import signal
import socket
import struct
import subprocess
import sys
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path
from typing import Any

from rashomon.faults.cluster import ClusterError
from rashomon.faults.partial_writes import PartialWrites
from rashomon.faults.real_disks import FileDamage
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.call_connection import NEW_LISTENER, CallConnection
from rashomon.harness.clusters.disks.damage import damage_one_of
from rashomon.harness.clusters.disks.survey import FileSurvey, Loss, ValueSearch, split_by_time
from rashomon.harness.clusters.interception import launcher
from rashomon.harness.clusters.power import ReplicaLog
from rashomon.harness.clusters.replica_processes import environment_of, mount_namespace
from rashomon.harness.clusters.used_files import parse_path
from rashomon.harness.file_content import regular_files
from rashomon.harness.systems.place import Environment

SOCKET = "{}.calls"
"""Given the name of a service, the name of its interceptor's socket."""
_METHODS = ("launch", "freeze", "crash", "drop_failed_writes", "damage", "discard_trace", "suspend_trace", "has_failed")
_WAIT_SECONDS = 30.0


class Interceptor:
    """Intercepts the system calls of one service. `server_options` are those of `CallConnection`."""

    def __init__(self, name: str, **server_options: bool) -> None:
        self._name = name
        self._server = CallConnection(_spawn_call_server, **server_options) if any(server_options.values()) else None
        self._volumes: list[MountedVolume] = []
        self._log = ReplicaLog(self._server, name) if self._server and server_options["undo"] else None
        if self._log:
            self._log.track({})  # the volumes are known only at a launch
        self._launchers = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._launchers.bind(launcher.ADDRESS)
        self._launchers.listen()
        self._launchers.settimeout(_WAIT_SECONDS)

    def serve(self) -> None:
        """Respond to the harness until it disconnects."""
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind(path := SOCKET.format(self._name))
            Path(path).chmod(0o666)  # safe, because only the user can access the directory
            listener.listen()
            connection, _ = listener.accept()
        with connection, connection.makefile("rb") as requests:
            for line in requests:
                try:
                    response = {"result": self._respond(**json.loads(line))}
                except (ClusterError, OSError) as error:
                    response = {"error": str(error)}
                connection.sendall(json.dumps(response).encode() + b"\n")

    def _respond(self, request: str, **arguments: Any) -> Any:
        if request in _METHODS:
            return getattr(self, request)(**arguments)
        return self._server.request(request, **arguments) if self._server else None

    # Starting and stopping

    def launch(self, volumes: Sequence[str], own_volumes: Sequence[str]) -> dict[str, Any]:
        """Let the launcher of a container that has just started execute its command.

        Returns the mount points for `InterceptedDisk`, and the number of `own_volumes` that were found. Only those volumes
        are rolled back or damaged.
        """
        connection, pid = self._accept_launcher()
        with connection:
            mounts, own_mounts = mount_points(pid, volumes), mount_points(pid, own_volumes)
            while self._volumes:
                self._volumes.pop().close()
            self._volumes = [MountedVolume(pid, point, mounts) for point, is_own in own_mounts.items() if is_own]
            if self._log:
                self._log.track({"mounts": own_mounts})
            self._execute(connection, pid)
        return {"mounts": mounts, "own_volumes": len(self._volumes)}

    def _accept_launcher(self) -> tuple[socket.socket, int]:
        while True:
            try:
                connection, _ = self._launchers.accept()
            except TimeoutError:
                raise ClusterError(f"its launcher did not connect within {_WAIT_SECONDS:.0f} s") from None
            pid: int = struct.unpack("3i", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0]
            if mount_namespace(pid):
                connection.settimeout(_WAIT_SECONDS)
                return connection, pid
            connection.close()  # this launcher was killed while it waited

    def _execute(self, connection: socket.socket, pid: int) -> None:
        program = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")[1]
        directories = os.fsencode(environment_of(pid).get("PATH", os.defpath)).split(b":")
        paths = [program] if b"/" in program else [(directory or b".") + b"/" + program for directory in directories]
        seccomp_filter = self._server.filter if self._server else b""
        flags = self._server.filter_flags if self._server else NEW_LISTENER
        connection.send(launcher.instructions(seccomp_filter, paths, flags))
        if self._server:
            error, listeners, _, _ = socket.recv_fds(connection, 1, 1)
            if not listeners:
                raise ClusterError(f"it cannot install a seccomp filter ({os.strerror(sum(error))})")
            self._server.add_container(self._name, pid, listeners[0])
            os.close(listeners[0])
        if error := connection.recv(1):  # a successful exec closes the connection
            raise ClusterError(f"{os.fsdecode(program)} cannot be executed: {os.strerror(error[0])}")

    def freeze(self) -> None:
        """Stop all processes of the service before a kill. Docker kills the main process first, and the others would react."""
        _signal_service(signal.SIGSTOP)

    def has_failed(self) -> bool:
        return bool(self._server and self._server.failure)

    # Files

    def crash(
        self, tracers: Sequence[str], since: float, loses_power: bool, partial: Sequence[Any] = ()
    ) -> dict[str, Any]:
        """Survey the files of the killed service, and roll them back if it `loses_power`."""
        if loses_power and self._log:
            search = ValueSearch(tracers, since)
            loss, survey = self._log.lose_power(self._stopped_files(), _name_of, search, PartialWrites(*partial))
        else:
            paths_by_name = self._files()
            loss = Loss(0, {})
            survey = FileSurvey(paths_by_name, *split_by_time(paths_by_name, since)).finish(tracers, {}, loss, False)
        return {"kept": loss.kept, "files": loss.files, "survey": survey}

    def drop_failed_writes(self) -> dict[str, Any]:
        loss = self._log.drop_failed_writes(self._stopped_files(), _name_of) if self._log else Loss(0, {})
        return {"kept": loss.kept, "files": loss.files}

    def _files(self) -> dict[str, Path]:
        return {str(name): path for volume in self._volumes for name, path in volume.files().items()}

    def _stopped_files(self) -> dict[str, Path]:
        if not wait_until(lambda: not _signal_service(0), _WAIT_SECONDS):
            raise ClusterError("some of its processes are still running")
        return self._files()

    def damage(self, **damage: Any) -> dict[str, Any]:
        files = {Path(name): path for name, path in self._files().items()}
        return asdict(damage_one_of(files, FileDamage(**damage)))

    def discard_trace(self) -> None:
        if self._log:
            self._log.clear()

    def suspend_trace(self) -> None:
        if self._log:
            self._log.suspend()


def _name_of(path: str) -> str:
    return path.removeprefix("/")


def _signal_service(number: int) -> list[int]:
    """Send a signal to all processes outside this container, and return their pids."""
    pids = [int(entry.name) for entry in Path("/proc").iterdir() if entry.name.isdigit()]
    pids = [pid for pid in pids if mount_namespace(pid) not in ("", mount_namespace(os.getpid()))]
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)
    return pids


def _spawn_call_server(command: Sequence[str], variables: Environment, descriptor: int) -> subprocess.Popen[bytes]:
    return subprocess.Popen(command, env=variables, pass_fds=[descriptor])


def main() -> None:
    arguments, *holder_command = sys.argv[1:]
    if os.fork():
        # The holder is PID 1, and adopts the service's orphans. Ignoring SIGCHLD makes the kernel reap them.
        signal.signal(signal.SIGCHLD, signal.SIG_IGN)
        os.execv(holder_command[0], holder_command)
    Interceptor(**json.loads(arguments)).serve()


def mount_points(pid: int, volumes: Collection[str]) -> dict[str, bool]:
    """Return the mount points of a process, and whether one of the named volumes is mounted at each.

    A volume is recognized by its directory in Docker's storage. A volume that only stands for a directory of the user, as
    with `driver_opts`, is therefore never included.
    """
    lines = map(bytes.split, Path(f"/proc/{pid}/mountinfo").read_bytes().splitlines())  # see proc(5)
    return {
        parse_path(point): any(f"/{volume}/_data/" in f"{parse_path(root)}/" for volume in volumes)
        for _, _, _, root, point, *_ in lines
    }


class MountedVolume:
    """An open volume. The descriptor keeps the volume accessible after the service's container has stopped."""

    def __init__(self, pid: int, mount_point: str, all_mount_points: Collection[str]) -> None:
        self._mount_point = Path(mount_point)
        self._descriptor = os.open(f"/proc/{pid}/root{mount_point}", os.O_RDONLY | os.O_DIRECTORY)
        self._directory = Path(f"/proc/self/fd/{self._descriptor}")
        self._nested = {
            self._directory / path.relative_to(mount_point)
            for path in map(Path, all_mount_points)
            if self._mount_point in path.parents
        }
        """The mount points inside the volume. Their files may be the user's own."""

    def files(self) -> Mapping[Path, Path]:
        """Return the path of each regular file, by its name in reports, which is its path from the container's root."""
        name = self._mount_point.relative_to("/")
        return {name / path.relative_to(self._directory): path for path in regular_files(self._directory, self._nested)}

    def close(self) -> None:
        os.close(self._descriptor)
