"""The program that runs in the holder of an intercepted service, next to the program that holds the network.

Its arguments are the JSON arguments of `Interceptor`, and the holder's usual command. The harness connects to a Unix socket in
the current directory, and sends one JSON request per line. A request either names a method in `_METHODS`, or is passed on to
the call server. The response has the key `result` or `error`.

This program and everything that it imports use only the standard library.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
import socket
import struct
import subprocess
import sys
from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

from rashomon.faults.cluster import ClusterError
from rashomon.faults.partial_writes import NO_PARTIAL_WRITES, PartialWrites
from rashomon.faults.real_disks import FileDamage
from rashomon.harness.clusters.call_connection import NEW_LISTENER, CallConnection
from rashomon.harness.clusters.disks.damage import damage_one_of
from rashomon.harness.clusters.disks.survey import FileSurvey, split_by_time
from rashomon.harness.clusters.executables.traced_start import STRACE
from rashomon.harness.clusters.interception import launcher
from rashomon.harness.clusters.interception.attaching import (
    earlier_calls,
    signal_service,
    stopped_service,
    thread_fields,
)
from rashomon.harness.clusters.interception.volumes import MountedVolume, mount_points
from rashomon.harness.clusters.power import Loss, LostFile
from rashomon.harness.clusters.replica_processes import environment_of, mount_namespace
from rashomon.harness.clusters.tracing.activity import FileActivity
from rashomon.harness.clusters.tracing.calls import end_of_trace, read_calls
from rashomon.harness.clusters.waiting import wait_until
from rashomon.harness.systems.death import last_line

SOCKET = "{}.calls"
"""Given the name of a service, the name of its interceptor's socket."""
RECORDS = Path("/.rashomon-records")
"""The holder's volume for the trace and for the copies of the service's volumes."""

_RECORD = RECORDS / "current"
_EARLIER_CALLS, _TRACE, _TRACER_LOG = _RECORD / "0.calls", _RECORD / "1.calls", _RECORD / "strace.log"
_METHODS = (
    "launch",
    "begin_tracing",
    "freeze",
    "crash",
    "roll_back",
    "damage",
    "discard_trace",
    "last_calls",
    "has_failed",
)
_WAIT_SECONDS = 30.0


class Interceptor:
    """Intercepts the system calls of one service. `strace` is the path of that program, or empty if nothing is traced."""

    def __init__(self, name: str, strace: str, **server_options: bool) -> None:
        self._name, self._strace = name, strace
        self._server = CallConnection(_spawn_call_server, **server_options) if any(server_options.values()) else None
        self._volumes: list[MountedVolume] = []
        self._tracer: subprocess.Popen[bytes] | None = None
        self._traces_starts = False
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
            for number, point in enumerate(point for point, is_own in own_mounts.items() if is_own):
                self._volumes.append(MountedVolume(pid, point, mounts, _RECORD / str(number)))
            if self._traces_starts:
                self.begin_tracing()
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

    def begin_tracing(self) -> None:
        """Trace the service from now on, including all later starts. Its present files count as synced.

        The first start is not traced, because many images then initialize their data. That would be slow under strace, and
        Linux would have stored the data long before a real power loss.
        """
        self._traces_starts = True
        self.discard_trace()
        if self._strace:  # also without a volume, because the trace shows whether the service keeps data elsewhere
            with stopped_service() as pids:
                if pids:
                    self._attach(pids)

    def _attach(self, pids: Sequence[int]) -> None:
        _RECORD.mkdir(exist_ok=True)
        for volume in self._volumes:
            volume.begin_record()
        _EARLIER_CALLS.write_bytes(earlier_calls(pids))
        options = [option for option in STRACE[1:] if option != "--seccomp-bpf"]  # which does not work with `-p`
        with _TRACER_LOG.open("wb") as log:
            command = [self._strace, *options, f"--output={_TRACE}", *(f"--attach={pid}" for pid in pids)]
            tracer = self._tracer = subprocess.Popen(command, stderr=log)

        def is_attached() -> bool:
            return "0" not in thread_fields(pids, "TracerPid")

        wait_until(lambda: is_attached() or tracer.poll() is not None, _WAIT_SECONDS, poll_seconds=0.005)
        if not is_attached():
            raise ClusterError(f"strace cannot attach to it ({_tracer_message()}): the engine must allow ptrace")

    def _execute(self, connection: socket.socket, pid: int) -> None:
        program = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")[1]
        directories = os.fsencode(environment_of(pid).get("PATH", os.defpath)).split(b":")
        paths = [program] if b"/" in program else [(directory or b".") + b"/" + program for directory in directories]
        seccomp_filter = self._server.filter if self._server else b""
        if self._strace:
            seccomp_filter = launcher.without_asynchronous_io(seccomp_filter)
        flags = self._server.filter_flags if self._server else NEW_LISTENER
        connection.send(launcher.instructions(seccomp_filter, paths, flags))
        if seccomp_filter:
            error, listeners, _, _ = socket.recv_fds(connection, 1, 1)
            if not listeners:
                raise ClusterError(f"it cannot install a seccomp filter ({os.strerror(sum(error))})")
            if self._server:
                self._server.add_container(self._name, pid, listeners[0])
            os.close(listeners[0])
        if error := connection.recv(1):  # a successful exec closes the connection
            raise ClusterError(f"{os.fsdecode(program)} cannot be executed: {os.strerror(error[0])}")

    def freeze(self) -> None:
        """Stop all processes of the service before a kill. Docker kills the main process first, and the others would react."""
        signal_service(signal.SIGSTOP)

    def has_failed(self) -> bool:
        return bool(self._server and self._server.failure)

    # Files

    def crash(
        self, tracers: Sequence[str], since: float, loses_power: bool, partial: Sequence[Any] = ()
    ) -> dict[str, Any]:
        """Survey the files of the killed service, and roll them back if it `loses_power`."""
        paths_by_name = {str(name): path for volume in self._volumes for name, path in volume.files().items()}
        survey = FileSurvey(paths_by_name, *split_by_time(paths_by_name, since))
        activity = FileActivity(since, self._tracked_name)
        is_traced = loses_power and self._tracer is not None
        loss = self.roll_back(False, activity, PartialWrites(*partial)) if loses_power else {"kept": {}, "files": []}
        result = survey.finish(tracers, activity.uses(), Loss(0, loss["kept"], loss["files"]), is_traced)
        return {**loss, "survey": result}

    def _tracked_name(self, path: str) -> str | None:
        return path[1:] if any(volume.holds(path) for volume in self._volumes) else None

    def roll_back(
        self, only_failed: bool, activity: FileActivity | None = None, partial: PartialWrites = NO_PARTIAL_WRITES
    ) -> dict[str, Any]:
        """Discard the unsynced writes in all volumes."""
        kept: dict[str, str] = {}
        files: list[LostFile] = []
        if (tracer := self._tracer) is None:  # the power loss was already applied
            return {"kept": kept, "files": files}
        try:
            if not wait_until(lambda: tracer.poll() is not None, _WAIT_SECONDS):
                raise ClusterError("some of its processes are still running")
            if tracer.returncode:
                raise ClusterError(f"strace failed, and may have missed syncs ({_tracer_message()})")
            if activity and not self._volumes:
                deque(activity.observe(read_calls([_EARLIER_CALLS, _TRACE])), maxlen=0)
            for volume in self._volumes:
                loss = volume.roll_back([_EARLIER_CALLS, _TRACE], only_failed, activity, partial)
                activity = None  # all volumes have the same trace
                kept |= {str(volume.name_of(name)): reason for name, reason in loss.kept.items()}
                files += [file._replace(name=str(volume.name_of(file.name))) for file in loss.files]
            return {"kept": kept, "files": files}
        finally:
            self.discard_trace()

    def damage(self, **damage: Any) -> dict[str, Any]:
        files = {name: path for volume in self._volumes for name, path in volume.files().items()}
        return asdict(damage_one_of(files, FileDamage(**damage)))

    def discard_trace(self) -> None:
        if self._tracer:
            self._tracer.kill()
            self._tracer.wait()
            self._tracer = None
        shutil.rmtree(_RECORD, ignore_errors=True)

    def last_calls(self) -> str:
        return end_of_trace(_TRACE).decode("latin-1") if self._tracer else ""


def _tracer_message() -> str:
    return last_line(_TRACER_LOG.read_text("utf-8", "replace")) or "it printed no error message"


def _spawn_call_server(
    command: Sequence[str], variables: Mapping[str, str], descriptor: int
) -> subprocess.Popen[bytes]:
    return subprocess.Popen(command, env=variables, pass_fds=[descriptor])


def main() -> None:
    arguments, *holder_command = sys.argv[1:]
    if os.fork():
        # The holder is PID 1, and adopts the service's orphans. Ignoring SIGCHLD makes the kernel reap them.
        signal.signal(signal.SIGCHLD, signal.SIG_IGN)
        os.execv(holder_command[0], holder_command)
    Interceptor(**json.loads(arguments)).serve()
