"""Attaches strace to the processes of a service, which may have been running for a while.

The processes are stopped first. The state that the model in `tracing/` would have learned from their earlier system calls is
then read from /proc, and written as a trace of calls that would create the same state.
"""

from __future__ import annotations

import os
import re
import signal
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.replica_processes import mount_namespace
from rashomon.harness.clusters.waiting import wait_until

_ATTEMPTS, _STOP_SECONDS = 10, 3.0
_FLAGS = ("O_WRONLY", "O_RDWR", "O_APPEND", "O_DSYNC", "O_DIRECT", "O_CLOEXEC")  # O_SYNC includes O_DSYNC
_SHARED_MAPPING = re.compile(rb"^(\w+)-(\w+) .(.).s (\w+) [^/\n]*(/.*)", re.MULTILINE)


def signal_service(number: int) -> list[int]:
    """Send a signal to all processes outside this container, and return their pids."""
    pids = [int(entry.name) for entry in Path("/proc").iterdir() if entry.name.isdigit()]
    pids = [pid for pid in pids if mount_namespace(pid) not in ("", mount_namespace(os.getpid()))]
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)
    return pids


@contextmanager
def stopped_service() -> Iterator[list[int]]:
    """Keep all processes of the service stopped within the block, and yield their pids."""

    def is_stopped() -> bool:
        pids = signal_service(signal.SIGSTOP)
        return set(thread_fields(pids, "State")) <= {"T", "Z"} and pids == signal_service(signal.SIGSTOP)

    for _ in range(_ATTEMPTS):  # a process in `vfork` cannot stop until its child has continued
        try:
            if wait_until(is_stopped, _STOP_SECONDS, poll_seconds=0.005):
                yield signal_service(signal.SIGSTOP)
                return
        finally:
            signal_service(signal.SIGCONT)
    raise ClusterError("its processes do not stop on SIGSTOP")


def thread_fields(pids: Sequence[int], field: str) -> Iterator[str]:
    """Yield the first word of a field in /proc/PID/status, for each thread of the processes."""
    for pid in pids:
        with suppress(OSError):  # the process has exited
            for task in Path(f"/proc/{pid}/task").iterdir():
                yield (task / "status").read_text("latin-1").partition(f"\n{field}:")[2].split()[0]


def earlier_calls(pids: Sequence[int]) -> bytes:
    """Return a trace that gives stopped processes their working directories, files, shared mappings and threads."""
    return "".join(f"{pid} 0.000000 {call}\n" for pid in pids for call in _calls_of(pid)).encode()


def _calls_of(pid: int) -> Iterator[str]:
    process = Path(f"/proc/{pid}")
    yield "execve(0, 0, 0) = 0"
    yield f"fchdir(0<{_escape(bytes((process / 'cwd').readlink()))}>) = 0"
    for link in (process / "fd").iterdir():
        if link.is_file() and link.stat().st_nlink:
            fields = dict(re.findall(r"(pos|flags):\s+(\d+)", (process / "fdinfo" / link.name).read_text("latin-1")))
            flags = "|".join(["O_LARGEFILE", *(name for name in _FLAGS if int(fields["flags"], 8) & getattr(os, name))])
            descriptor = f"{link.name}<{_escape(bytes(link.readlink()))}>"
            yield f'open("", {flags}) = {descriptor}'
            yield f"lseek({descriptor}, {fields['pos']}, SEEK_SET) = {fields['pos']}"
    for start, end, access, offset, path in _SHARED_MAPPING.findall((process / "maps").read_bytes()):
        protection = "PROT_WRITE" if access == b"w" else "PROT_READ"
        arguments = (
            f"{int(end, 16) - int(start, 16)}, {protection}, MAP_SHARED, closed<{_escape(path)}>, {int(offset, 16)}"
        )
        yield f"mmap(NULL, {arguments}) = {int(start, 16)}"
    for task in (process / "task").iterdir():
        if task.name != process.name:
            yield f"clone(CLONE_VM|CLONE_FS|CLONE_FILES) = {task.name}"


def _escape(path: bytes) -> str:
    return re.sub(rb"[^\w/.() -]", lambda match: b"\\%03o" % ord(match[0]), path).decode()
