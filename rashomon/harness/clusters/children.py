"""All processes of one cluster on this machine, and the folder for its files.

They are on record (`rashomon.harness.clusters.records`). So if the harness is killed, a process of its own ends all others
(`rashomon.harness.clusters.guard`), and the next command removes their files.
"""

from __future__ import annotations

import contextlib
import os
import secrets
import shutil
import signal
import subprocess
import threading
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from rashomon.faults.cluster import ClusterError, ReplicaState
from rashomon.harness.clusters.guard import start_guard
from rashomon.harness.clusters.ports import PortLease
from rashomon.harness.clusters.process_ids import is_stopped
from rashomon.harness.clusters.programs.inside import WEB_PROXY
from rashomon.harness.clusters.records import ClusterRecord
from rashomon.harness.clusters.waiting import wait_until
from rashomon.harness.systems.death import last_line
from rashomon.harness.systems.redact import redact
from rashomon.harness.systems.shipped_replicas import python_path
from rashomon.harness.systems.system import ProgramEnded, System

HOST = "127.0.0.1"
"""Where processes listen that have no network of their own."""
READY_SECONDS = 20.0
"""How long a process that was started may take to answer."""
_STOP_SECONDS = 5.0
_LOG_BYTES = 65_536
"""Of the end of a log: Java and Go print the error first, and then the stack of each thread."""


class Children:
    """Processes by name: `n1`, `proxy`. Each has a log of that name.

    Those that run under `programs/inside.py` are `supervised`: they are paused and ended with all that they have started. If
    the cluster is detached, its processes can outlive the harness.
    """

    def __init__(self, system: System, replicas: int, detached: bool = False) -> None:
        self.is_detached = detached
        self.token = secrets.token_hex(16)
        """A secret that only the harness and the replicas know."""
        self._title = system.title_for_people
        self._most_stored_bytes = None if detached else system.most_stored_bytes and system.most_stored_bytes * replicas
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._supervised: set[str] = set()
        self._record: ClusterRecord | None = None
        self._guard: subprocess.Popen[bytes] | None = None
        self._leases: list[PortLease] = []
        self._spawning = threading.Lock()
        self._closed = True
        """A fault that is healed late, in another thread, must not start a replica again when the cluster has ended."""

    # Life

    def open(self) -> None:
        _bypass_web_proxy()
        self._record = ClusterRecord.begin("local", title=self._title)
        self._guard = start_guard(self._record, {**os.environ, "PYTHONPATH": python_path()})
        self._make_folder()
        self._closed = False

    def _make_folder(self) -> None:
        """Make the folder of the record: in memory if the replicas store little, and there is room.

        Syncs take no time there. A kill loses as much as on a disk, and so does a loss of power (`rashomon.node.synced`).
        """
        data, memory = self.record.data, self.record.memory
        if self._most_stored_bytes is not None:
            with contextlib.suppress(OSError):
                if shutil.disk_usage(memory.parent).free >= self._most_stored_bytes:
                    memory.mkdir(mode=0o700)
                    data.symlink_to(memory)
                    return
        data.mkdir(parents=True, exist_ok=True)

    def close(self, before_removal: Callable[[], None] | None = None) -> None:
        """Kill every process, and remove the files. Processes that have ended already are no error.

        `before_removal` is called when the processes are gone. If it raises, the record stays for the next command.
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
            self._record.stop_children()  # what the replicas themselves have started
            if before_removal:
                before_removal()
            self._record.remove()
            self._record = None
        self._dismiss_guard()

    def leave_running(self, facts: Mapping[str, Any]) -> None:
        """Let all processes run on after this one. `ClusterRecord.stop_children` ends them."""
        record = self.record
        record.owner = None
        record.facts |= facts
        record.save()
        self._processes.clear()
        self._record = None
        self._dismiss_guard()

    def _dismiss_guard(self) -> None:
        if self._guard:
            self._guard.kill()
            _reap(self._guard)
            self._guard = None

    @property
    def record(self) -> ClusterRecord:
        if self._record is None:
            raise ClusterError("the cluster is not up")
        return self._record

    @property
    def folder(self) -> Path:
        """Has the logs, and a folder for each replica."""
        return self.record.data

    def lease_ports(self, names: Sequence[str]) -> dict[str, int]:
        """Return a port of this machine for each name. No other cluster gets it while this one is up."""
        lease = PortLease(len(names))
        self._leases.append(lease)
        return dict(zip(names, lease.ports, strict=True))

    # Processes

    def spawn(
        self,
        name: str,
        command: Sequence[str],
        environment: Mapping[str, str],
        *,
        files: Sequence[int] = (),
        is_supervised: bool = False,
        keeps_ports: bool = False,
    ) -> subprocess.Popen[bytes]:
        """Start a process, which inherits the descriptors `files`.

        The ports of a cluster that is left running stay its own as long as a process lives that `keeps_ports`.
        """
        with self._spawning, self.log_path(name).open("ab") as log:
            if self._closed:
                raise ClusterError(f"{name} is not started: the cluster is being taken down")
            if name in self._processes:
                _reap(self._processes[name])  # if it died on its own, its pipe is still open
            leases = (
                [file for lease in self._leases for file in lease.files] if keeps_ports and self.is_detached else []
            )
            child = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL if self.is_detached else subprocess.PIPE,
                stdout=log,
                stderr=log,
                env={**os.environ, **environment, **self.record.mark},
                # Ctrl-C in the terminal is for the harness alone, which then ends its children in good order.
                start_new_session=True,
                pass_fds=[*files, *leases],
            )
            self.add(name, child, is_supervised)
        return child

    def add(self, name: str, child: subprocess.Popen[bytes], is_supervised: bool = False) -> None:
        """Take over a process, to be ended with the others."""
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
        """Return the exit code of each process, None if it still runs."""
        return [child.poll() for child in self._processes.values()]

    def kill(self, name: str) -> None:
        """Kill a process, also a paused one. Returns when it has ended."""
        if child := self._processes.get(name):
            self._end(name)
            _reap(child)

    def pause(self, name: str) -> None:
        self._signal_and_wait(name, signal.SIGTSTP if name in self._supervised else signal.SIGSTOP, "paused")

    def resume(self, name: str) -> None:
        self._signal_and_wait(name, signal.SIGCONT, "up")

    def _signal_and_wait(self, name: str, number: signal.Signals, wanted: ReplicaState) -> None:
        # `send_signal`, unlike `os.killpg`, can't hit another process that has got the pid since.
        self._processes[name].send_signal(number)
        if not wait_until(lambda: self.state(name) in (wanted, "down"), _STOP_SECONDS, poll_seconds=0.001):
            raise ClusterError(f"{name} is not {wanted} {_STOP_SECONDS:.0f} s after {number.name}", replica=name)

    def _end(self, name: str) -> None:
        """End a process that may be paused, without waiting for it."""
        if name in self._supervised:
            self._processes[name].send_signal(signal.SIGTERM)
            self._processes[name].send_signal(signal.SIGCONT)
        else:
            self._processes[name].kill()

    def wait_for_socket(self, name: str) -> Path:
        """Return the Unix socket `<name>.sock` when the process listens there. Raises `ProgramEnded` if it has ended before."""
        path = self.folder / f"{name}.sock"
        wait_until(lambda: path.exists() or self.state(name) == "down", READY_SECONDS)
        if not path.exists():
            raise ProgramEnded(last_line(self.end_of_log(name)), self._processes[name].poll() or 0)
        return path

    # Logs

    def log_path(self, name: str) -> Path:
        return self.folder / f"{name}.log"

    def end_of_log(self, name: str) -> str:
        """Return the end of a log, without passwords and blank lines around it; empty if there is none."""
        try:
            with self.log_path(name).open("rb") as log:
                log.seek(max(0, self.log_path(name).stat().st_size - _LOG_BYTES))
                return redact(log.read().decode("utf-8", "replace").strip())
        except OSError:
            return ""


def _reap(child: subprocess.Popen[bytes]) -> None:
    with contextlib.suppress(subprocess.TimeoutExpired):
        child.wait(_STOP_SECONDS)
    if child.stdin:
        child.stdin.close()


def _bypass_web_proxy() -> None:
    """Let clients, which are threads of this process, and replicas reach this machine directly.

    A web proxy of the user would look for their addresses on its own machine. For everything else it is still used.
    """
    listed = os.environ.get("no_proxy") or os.environ.get("NO_PROXY") or ""
    if any(map(WEB_PROXY.fullmatch, os.environ)) and listed != "*" and HOST not in listed.split(","):
        os.environ["no_proxy"] = os.environ["NO_PROXY"] = ",".join(filter(None, [listed, HOST]))
