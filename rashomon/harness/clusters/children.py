"""Manages the local processes of one cluster, and the directory that holds the cluster's files.

Every process is listed in a cluster record (`rashomon.harness.clusters.records`). If the harness is killed, a guard
process (`rashomon.harness.clusters.guard`) stops these processes, and the next command removes their files.
"""

from __future__ import annotations

import os
import secrets
import shutil
import signal
import subprocess
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from rashomon.common.files import read_end
from rashomon.faults.cluster import ClusterError, ReplicaState
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.executables.inside import WEB_PROXY
from rashomon.harness.clusters.guard import Guard, start_guard
from rashomon.harness.clusters.ports import PortLease
from rashomon.harness.clusters.process_ids import is_group_alive, is_stopped
from rashomon.harness.clusters.records import ClusterRecord
from rashomon.harness.systems.death import last_line
from rashomon.harness.systems.place import HOST, Environment, ProgramEnded
from rashomon.harness.systems.system import System
from rashomon.secrets.redact import redact

READY_SECONDS = 20.0
"""The time limit for a newly started process to respond."""
_STOP_SECONDS = 5.0
_LOG_BYTES = 65_536
"""The number of bytes to read from the end of a log. It is large because Java and Go print the stacks of all threads
after an error.
"""


class Children:
    """The child processes of one cluster, by name (such as `n1` or `proxy`). Each process writes to a log file with its
    name.

    A "supervised" process runs under `executables/inside.py`, which pauses and stops it together with all its descendants.
    The processes of a detached cluster can outlive the harness.
    """

    def __init__(self, system: System, replicas: int, detached: bool = False) -> None:
        self.is_detached = detached
        self.token = secrets.token_hex(16)
        """A secret that only the harness and the replicas know."""
        self._title = system.title_for_people
        stored_bytes = system.replica_traits.most_stored_bytes
        self._max_stored_bytes = None if detached else stored_bytes and stored_bytes * replicas
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._supervised: set[str] = set()
        self._record: ClusterRecord | None = None
        self._guard: Guard | None = None
        self._leases: list[PortLease] = []
        self._spawning = threading.Lock()
        self._closed = True
        """Whether the cluster is shut down, in which case `spawn` starts no more processes. Otherwise a fault that ends
        late in another thread could still restart a replica.
        """

    # Life cycle

    def open(self) -> None:
        _bypass_web_proxy()
        self._record = ClusterRecord.begin("local", title=self._title)
        self._guard = start_guard(self._record)
        self._make_directory()
        self._closed = False

    def _make_directory(self) -> None:
        """Create the cluster's data directory. It is placed in memory (/dev/shm) if the cluster is not detached, the
        system declares an upper bound on its data, and that much space is free.

        Syncs are instant in memory. A kill or a simulated power loss (`rashomon.node.synced`) loses the same data as on
        a disk.
        """
        data = self.record.data
        memory = self.record.memory
        if self._max_stored_bytes is not None:
            with suppress(OSError):
                if shutil.disk_usage(memory.parent).free >= self._max_stored_bytes:
                    memory.mkdir(mode=0o700)
                    data.symlink_to(memory)
                    return
        data.mkdir(parents=True, exist_ok=True)

    def close(self, before_removal: Callable[[], None] | None = None) -> None:
        """Kill every process and remove the cluster's files. Processes that have already exited are ignored.

        `before_removal` is called after the processes have exited. If it raises an exception, the cluster record is
        kept, so that the next command can clean up.
        """
        with self._spawning:
            self._closed = True
        for name in self._processes:
            self._end(name)
        for child in self._processes.values():
            _reap(child)
        self._processes.clear()
        while self._leases:
            self._leases.pop().release()
        if self._record:
            self._record.stop_children()  # also stops the processes that the replicas have started
            if before_removal:
                before_removal()
            self._record.remove()
            self._record = None
        self._dismiss_guard()

    def leave_running(self, facts: Mapping[str, Any]) -> None:
        """Let all processes keep running if this process exits without calling `close`. `ClusterRecord.stop_children`
        stops them later.
        """
        record = self.record
        record.owner = None
        record.facts |= facts
        record.save()
        self._dismiss_guard()

    def _dismiss_guard(self) -> None:
        if self._guard:
            self._guard.close()

    @property
    def record(self) -> ClusterRecord:
        if self._record is None:
            raise ClusterError("the cluster is not up")
        return self._record

    @property
    def directory(self) -> Path:
        """The cluster's data directory, which contains the logs and one subdirectory per replica."""
        return self.record.data

    def lease_ports(self, names: Sequence[str]) -> dict[str, int]:
        """Reserve a local port for each name. No other cluster gets these ports while this cluster is up."""
        lease = PortLease(len(names))
        self._leases.append(lease)
        return dict(zip(names, lease.ports, strict=True))

    # Processes

    def spawn(
        self,
        name: str,
        command: Sequence[str],
        environment: Environment,
        *,
        files: Sequence[int] = (),
        is_supervised: bool = False,
        keeps_ports: bool = False,
    ) -> subprocess.Popen[bytes]:
        """Start a process that inherits the file descriptors `files`.

        With `keeps_ports`, the process also inherits the port leases of a detached cluster, which then stay reserved
        for as long as the process runs.
        """
        with self._spawning, self.log_path(name).open("ab") as log:
            if self._closed:
                raise ClusterError(f"cannot start {name} because the cluster is shutting down")
            if name in self._processes:
                _reap(self._processes[name])  # if the previous process exited unexpectedly, its pipe is still open
                self._wait_for_descendants(name)
            leases = (
                [file for lease in self._leases for file in lease.files] if keeps_ports and self.is_detached else []
            )
            child = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL if self.is_detached else subprocess.PIPE,
                stdout=log,
                stderr=log,
                env={**os.environ, **environment, **self.record.mark},
                # Only the harness should receive Ctrl-C from the terminal. It then stops its children in an orderly
                # way.
                start_new_session=True,
                pass_fds=[*files, *leases],
            )
            self.add(name, child, is_supervised)
        return child

    def add(self, name: str, child: subprocess.Popen[bytes], is_supervised: bool = False) -> None:
        """Register a process that was started elsewhere, so that it is stopped with the cluster."""
        self._processes[name] = child
        if is_supervised:
            self._supervised.add(name)
        self.record.add_process(name, child.pid)

    def get(self, name: str) -> subprocess.Popen[bytes] | None:
        return self._processes.get(name)

    def state(self, name: str) -> ReplicaState:
        child = self._processes.get(name)
        if child is None or child.poll() is not None:
            return "down"
        return "paused" if is_stopped(child.pid) else "up"

    def exit_codes(self) -> list[int | None]:
        """Return the exit code of each process, or None for a process that is still running."""
        return [child.poll() for child in self._processes.values()]

    def kill(self, name: str) -> None:
        """Kill a process, even if it is paused, and wait for it to exit."""
        if child := self._processes.get(name):
            self._end(name)
            _reap(child)
            self._wait_for_descendants(name)

    def _wait_for_descendants(self, name: str) -> None:
        """Wait for the programs of a supervisor that was killed from outside. They may still respond for a moment."""
        if name in self._supervised:
            wait_until(lambda: not is_group_alive(self._processes[name].pid), _STOP_SECONDS, poll_seconds=0.001)

    def pause(self, name: str) -> None:
        self._signal_and_wait(name, signal.SIGTSTP if name in self._supervised else signal.SIGSTOP, "paused")

    def resume(self, name: str) -> None:
        self._signal_and_wait(name, signal.SIGCONT, "up")

    def _signal_and_wait(self, name: str, number: signal.Signals, wanted: ReplicaState) -> None:
        # Unlike `os.killpg`, `send_signal` cannot reach an unrelated process that has reused the pid.
        self._processes[name].send_signal(number)
        if not wait_until(lambda: self.state(name) in (wanted, "down"), _STOP_SECONDS, poll_seconds=0.001):
            raise ClusterError(f"{name} is not {wanted} {_STOP_SECONDS:.0f} s after {number.name}", replica=name)

    def _end(self, name: str) -> None:
        """Terminate a process, even if it is paused, without waiting for it to exit."""
        if name in self._supervised:
            self._processes[name].send_signal(signal.SIGTERM)
            self._processes[name].send_signal(signal.SIGCONT)
        else:
            self._processes[name].kill()

    def wait_for_socket(self, name: str) -> Path:
        """Wait until a process has created its Unix socket `<name>.sock`, and return the path. Raises `ProgramEnded` if
        it never does.
        """
        path = self.directory / f"{name}.sock"
        wait_until(lambda: path.exists() or self.state(name) == "down", READY_SECONDS)
        if not path.exists():
            raise ProgramEnded(last_line(self.end_of_log(name)), self._processes[name].poll() or 0)
        return path

    # Logs

    def log_path(self, name: str) -> Path:
        return self.directory / f"{name}.log"

    def end_of_log(self, name: str, since: int = 0) -> str:
        """Return the end of a process's log, with secrets redacted and surrounding whitespace removed. Empty if there
        is no log. The bytes before the offset `since` are left out.
        """
        try:
            return redact(read_end(self.log_path(name), _LOG_BYTES, since).strip())
        except OSError:
            return ""


def _reap(child: subprocess.Popen[bytes]) -> None:
    with suppress(subprocess.TimeoutExpired):
        child.wait(_STOP_SECONDS)
    if child.stdin:
        child.stdin.close()


def _bypass_web_proxy() -> None:
    """Add 127.0.0.1 to `no_proxy`, so that clients and replicas connect to local addresses directly.

    The user's web proxy would resolve these addresses on its own machine. Connections to other hosts still use the
    proxy.
    """
    listed = os.environ.get("no_proxy") or os.environ.get("NO_PROXY") or ""
    if any(map(WEB_PROXY.fullmatch, os.environ)) and listed != "*" and HOST not in listed.split(","):
        os.environ["no_proxy"] = os.environ["NO_PROXY"] = ",".join(filter(None, [listed, HOST]))
