"""Observes the processes, the servers, the ports and the input of the lines in a trial."""

from __future__ import annotations

import math
import os
import secrets
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from rashomon.harness.clusters import replica_processes
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.executables.listening_ports import Listener
from rashomon.harness.systems.place import Programs
from rashomon.init.start_files import erlang
from rashomon.init.start_files.procfile import PastedLine
from rashomon.start_lines.network import SharedLocalhost
from rashomon.start_lines.servers import ListeningProcess, find_server
from rashomon.start_lines.steps import is_own_process

_IDLE_CPU_SECONDS = 0.1


_READS_OF_INPUT = ("0 0x0 ", "63 0x0 ")
"""How `/proc/PID/syscall` begins during `read(0, ...)`, on x86-64 and on ARM64."""


class TrialProcesses:
    """`pasted_by_replica` has the lines that are known to be replicas. The trial keeps it up to date."""

    def __init__(
        self, children: Children, network: SharedLocalhost, pasted_by_replica: Mapping[str, PastedLine]
    ) -> None:
        self.earlier_ports: dict[PastedLine, set[int]] = {}
        """The ports that a line had before it was started again. Those that recur were not chosen by the kernel."""
        self._children = children
        self._network = network
        self._pasted_by_replica = pasted_by_replica

    def pids(self, replica: str) -> list[int]:
        child = self._children.get(replica)
        return [pid for pid in replica_processes.descendants(child.pid) if not is_own_process(pid)] if child else []

    def servers(self, replica: str) -> list[int]:
        inodes = self._inodes(replica)  # first, so that the holder of a new socket is among the processes
        return replica_processes.holders_of_sockets(self.pids(replica), inodes)

    def server_of(self, replica: str) -> ListeningProcess | None:
        child = self._children.get(replica)
        return find_server(child.pid, self._inodes(replica)) if child else None

    def programs(self, replica: str) -> set[str]:
        return set(map(replica_processes.executable_of, self.servers(replica)))

    def cpu_seconds(self, replicas: Collection[str]) -> float:
        return sum(replica_processes.cpu_seconds(pid) for replica in replicas for pid in self.pids(replica))

    def is_busy(self, replica: str) -> bool:
        """Return whether a line runs a command besides its servers, their launchers and the readers of their output."""
        servers = set(self.servers(replica))
        below_servers = {pid for server in servers for pid in replica_processes.descendants(server)}
        return any(
            servers.isdisjoint([pid, *replica_processes.descendants(pid)])
            and not replica_processes.open_files(pid).get(0, "").startswith("pipe:")
            for pid in set(self.pids(replica)) - below_servers
            if replica_processes.is_program(pid)
        )

    def ports_of(self, replica: str, pasted: PastedLine) -> list[int]:
        return sorted({listener.port for listener in self._listeners(replica, pasted)})

    def server_sockets(self, replica: str) -> list[Listener]:
        """Return a line's sockets, without those of tools. The second lookup leaves out a tool that has just exited."""
        listeners = self._network.listeners(replica)
        if listeners and replica not in self._pasted_by_replica:
            passing = erlang.listeners_of_tools(self.pids(replica), listeners)
            return list({*listeners}.difference(passing).intersection(self._network.listeners(replica)))
        return listeners

    def _inodes(self, replica: str) -> set[int]:
        return {listener.inode for listener in self._listeners(replica, self._pasted_by_replica[replica])}

    def _listeners(self, replica: str, pasted: PastedLine) -> list[Listener]:
        """Return a replica's sockets, without those whose port the kernel has chosen."""
        random_ports = self._network.random_ports(replica)
        return [
            listener
            for listener in self.server_sockets(replica)
            if listener.port not in random_ports
            or listener.port in self.earlier_ports.get(pasted, ())
            or str(listener.port) in pasted.command
        ]


class CpuActivity:
    """Watches the CPU time of some processes."""

    def __init__(self, cpu_seconds: Callable[[], float]) -> None:
        self._cpu_seconds = cpu_seconds
        self._last_seconds = -math.inf

    def was_idle(self) -> bool:
        """Return whether the processes have done next to nothing since the previous call."""
        earlier_seconds = self._last_seconds
        self._last_seconds = self._cpu_seconds()
        return self._last_seconds - earlier_seconds < _IDLE_CPU_SECONDS


# The standard input of a line that is not yet known to be a replica or a step.
#
# A server with a console would stop at the end of its input. Any other line that waits for input expects the following lines.


class TrialInput:
    """An empty named pipe, which stays open until `close` is called."""

    def __init__(self, directory: Path) -> None:
        self._path = directory.resolve() / f"input-{secrets.token_hex(4)}"
        os.mkfifo(self._path)
        self._writer = self._path.open("r+b", buffering=0)

    def given_to(self, programs: Programs) -> Programs:
        command = ["bash", "-c", 'exec "$@" < "$0"', str(self._path), *programs.commands["line"]]
        return replace(programs, commands={"line": command})

    def is_awaited(self, pids: Sequence[int]) -> bool:
        """Return whether the main thread of one of the processes is blocked in a read of this input."""
        for pid in pids:
            with suppress(OSError):  # the process has exited
                is_reading = Path(f"/proc/{pid}/syscall").read_text("ascii").startswith(_READS_OF_INPUT)
                if is_reading and replica_processes.open_files(pid).get(0) == str(self._path):
                    return True
        return False

    def close(self) -> None:
        self._writer.close()
