"""Represents the processes of the running replicas in the PID namespace of a step, so that `kill`, `pkill` and `pg_ctl` work.

A stand-in has the ID, the user, the name and the command line of its process. It reports each signal that it receives, and ends
when that process does. `neighbors.py` imports this file, so it uses only the standard library.
"""

from __future__ import annotations

import ctypes
import os
import signal
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple, NoReturn

_LAST_ID = Path("/proc/sys/kernel/ns_last_pid")
_REPORT_BYTES = 16


class ReplicaProcess(NamedTuple):
    inner_id: int
    """The ID that the process has in the namespace of its replica."""
    user: int
    name: str
    command_line: str
    descriptor: int
    """A pidfd, which becomes readable when the process ends."""


class StandIns:
    """The stand-ins of one step. They are children of this process."""

    def __init__(self, processes: Sequence[ReplicaProcess]) -> None:
        self.reports, report_input = os.pipe()
        """The descriptor that becomes readable when a stand-in has received a signal."""
        self.id_by_descriptor: dict[int, int] = {}
        """The ID of each stand-in, by the pidfd of its process."""
        os.set_blocking(self.reports, False)
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        with suppress(OSError):  # the kernel does not let a namespace choose its IDs
            last_id = _LAST_ID.read_text("ascii")
            for process in processes:
                _LAST_ID.write_text(str(process.inner_id - 1), "ascii")
                if not (pid := os.fork()):
                    _stand_in(process, report_input)
                self.id_by_descriptor[process.descriptor] = pid
            _LAST_ID.write_text(last_id, "ascii")
        signal.pthread_sigmask(signal.SIG_SETMASK, ())

    def signals(self) -> Iterator[tuple[int, int]]:
        """Yield the pidfd of a process and the number of a signal, for each signal that has arrived since the last call."""
        for descriptor, pid in list(self.id_by_descriptor.items()):
            ended, status = os.waitpid(pid, os.WNOHANG)
            if ended:
                del self.id_by_descriptor[descriptor]
            if ended and os.WIFSIGNALED(status):
                yield descriptor, os.WTERMSIG(status)
        with suppress(BlockingIOError):
            while True:
                descriptor, number = map(int, os.read(self.reports, _REPORT_BYTES).split())
                yield descriptor, number

    def dismiss(self, descriptors: Sequence[int]) -> None:
        """End stand-ins, once they have reported their signals. `signals` then reaps them."""
        for pid in map(self.id_by_descriptor.__getitem__, descriptors):
            os.kill(pid, signal.SIGRTMAX)  # it is delivered after all others
            os.kill(pid, signal.SIGCONT)
            os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)


def _stand_in(process: ReplicaProcess, report_input: int) -> NoReturn:
    try:
        os.chdir(Path(__file__).parent)  # the harness recognizes a stand-in by this
        Path("/proc/self/comm").write_bytes(os.fsencode(process.name))
        start, end = map(int, Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()[45:47])
        ctypes.memmove(
            start, os.fsencode(process.command_line)[: end - start - 1].ljust(end - start, b"\0"), end - start
        )
        with suppress(OSError):  # a user namespace has no other users
            os.setuid(process.user)
        while os.getpid() == process.inner_id:  # another replica may have a process with this ID too
            number = signal.sigwait(signal.valid_signals() - {signal.SIGCONT})
            if number == signal.SIGRTMAX:
                break
            os.write(report_input, f"{process.descriptor} {number:d}".encode().ljust(_REPORT_BYTES))
    finally:
        os._exit(0)
