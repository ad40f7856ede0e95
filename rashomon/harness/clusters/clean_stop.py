"""Asks a replica that runs under `executables/inside.py` to shut down.

    supervisor --- PID 1 --- [shells] --- [launchers] --- server --- the server's own workers

The server is the topmost process that listens, and it gets the signal first. A launcher might exit at once, as `go run` does,
or kill the server, as `runuser` does. It gets the signal only if it outlives its server. Workers are left to the server, which
knows in which order to stop them. If nothing listens, each process gets the signal once the programs above it have exited.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Iterable
from contextlib import suppress

from rashomon.faults import timing
from rashomon.harness.clusters.executables.listening_ports import read_listeners, read_unix_listeners
from rashomon.harness.clusters.replica_processes import (
    descendants,
    holders_of_sockets,
    is_program,
    program_name,
    programs_of,
)

_LAUNCHER_SECONDS = 1.0
"""How long a launcher has to pass on the exit code of its server."""


class CleanStop:
    """One shutdown of a replica, with the signal `number`."""

    def __init__(self, supervisor: int, number: int) -> None:
        self._supervisor = supervisor
        self._number = number
        self._init: int | None = None
        self._awaited: list[int] = []
        self._launchers: list[int] = []
        self._launchers_due = 0.0
        self._signalled: set[int] = set()

    def advance(self) -> bool:
        """Send the signals that are due. Returns whether there will be no others."""
        if self._init is None:
            self._begin()
        if self._init is None:
            return False
        if running := set(filter(is_program, self._awaited)):
            self._signal(running.difference(*map(descendants, running)))
            self._launchers_due = timing.monotonic() + _LAUNCHER_SECONDS
            return False
        if launchers := list(filter(is_program, self._launchers)):
            if timing.monotonic() > self._launchers_due:
                self._awaited = [
                    *launchers,
                    *_servers(self._supervisor),
                ]  # a launcher may have started its server again
            return False
        _send(self._init, signal.SIGUSR2)
        return True

    def _begin(self) -> None:
        """Find the processes of the replica, unless no program is running yet."""
        programs = programs_of(self._supervisor)
        processes = descendants(self._supervisor)
        if not (programs and processes):
            return
        self._init = processes[0]
        self._awaited = _servers(self._supervisor) or processes[1:]
        self._launchers = [pid for pid in programs if set(self._awaited).intersection(descendants(pid))]
        _send(self._init, signal.SIGUSR1)
        self._signal(set(programs).difference(self._launchers))

    def _signal(self, pids: Iterable[int]) -> None:
        for pid in set(pids) - self._signalled:
            self._signalled.add(pid)
            _send(pid, self._number)


def usual_signal(supervisor: int) -> str:
    """Return `SIGINT` for PostgreSQL, which waits for its clients after `SIGTERM`, and otherwise `SIGTERM`."""
    return "SIGINT" if set(map(program_name, _servers(supervisor))) == {"postgres"} else "SIGTERM"


def _servers(supervisor: int) -> list[int]:
    """Return the processes that listen. Below each program, TCP counts first, because a launcher may have other sockets."""
    tcp, udp = ({socket.inode for socket in read_listeners(supervisor, (name,))} for name in ("tcp", "udp"))
    others = udp | read_unix_listeners(supervisor)
    servers: list[int] = []
    for program in programs_of(supervisor):
        family = list(filter(is_program, [program, *descendants(program)]))
        servers += holders_of_sockets(family, tcp) or holders_of_sockets(family, others)
    return servers


def _send(pid: int, number: int) -> None:
    with suppress(ProcessLookupError):
        os.kill(pid, number)
