"""Identifies processes by pid and start time, because the operating system reuses pids.

The start time is read from /proc on Linux, and with `ps` on other systems. psutil's `create_time` cannot replace it: on Linux
that value changes when the clock is set, so a later command would take a running harness for dead and remove its cluster.
"""

from __future__ import annotations

import os
import signal
import subprocess
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import NamedTuple

from rashomon.faults.cluster import ClusterError

_PROC = Path("/proc")


class ProcessId(NamedTuple):
    """Identifies a process uniquely. A later process that reuses the pid has a different start time."""

    pid: int
    started: str
    """The start time of the process, in a format that depends on the operating system."""


class _ProcessInfo(NamedTuple):
    state: str
    """The process state as a letter: `R` (running), `S` (sleeping), `T` (stopped), `Z` (zombie), and so on."""
    started: str


def identify(pid: int) -> ProcessId | None:
    """Return the identity of the process that currently has this pid, or None if there is no such process."""
    info = _process_info(pid)
    return ProcessId(pid, info.started) if info else None


def is_alive(process: ProcessId) -> bool:
    """Return whether the process is still running. A zombie counts as dead."""
    info = _process_info(process.pid)
    return info is not None and info.started == process.started and info.state not in "ZX"


def is_stopped(pid: int) -> bool:
    """Return whether the process is stopped by a signal such as SIGSTOP."""
    info = _process_info(pid)
    return info is not None and info.state in "Tt"


def kill(process: ProcessId) -> bool:
    """Send SIGKILL to the process and its process group. Returns whether it was still alive."""
    if not is_alive(process):
        return False
    with suppress(ProcessLookupError, PermissionError):
        if os.getpgid(process.pid) == process.pid:
            os.killpg(process.pid, signal.SIGKILL)
        else:
            os.kill(process.pid, signal.SIGKILL)
    return True


def is_group_alive(group: int) -> bool:
    """Return whether a process group has a member that is not a zombie. This needs /proc."""
    try:
        os.killpg(group, 0)
    except OSError:
        return False
    for pid in (int(path.name) for path in _PROC.glob("[0-9]*")):
        with suppress(OSError):
            if os.getpgid(pid) == group and (process := identify(pid)) and is_alive(process):
                return True
    return False


def find_marked(mark: str) -> list[ProcessId]:
    """Return this user's processes that have `mark` (`NAME=value`) in their environment. Empty on systems without /proc."""
    processes = []
    entry = mark.encode()
    for pid in filter(str.isdigit, os.listdir(_PROC) if _PROC.is_dir() else ()):  # noqa: PTH208 (paths are slow to create)
        # The process may have exited, or belong to another user.
        with suppress(OSError), open(f"{_PROC}/{pid}/environ", "rb", buffering=0) as file:  # noqa: PTH123
            if entry in file.read().split(b"\0") and (process := identify(int(pid))):
                processes.append(process)
    return processes


def allow_open_files(needed: int) -> None:
    """Raise the open file limit of this process and its future children to `needed`. Raises `ClusterError` if that is
    not allowed.
    """
    import resource  # imported here because Windows lacks it, and simulated runs must work there

    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY or soft >= needed:
        return
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (needed, hard))
    except (ValueError, OSError) as error:
        raise ClusterError(
            f"too many open files: this run needs up to {needed:,}, and the system allows {hard:,}: "
            "raise `ulimit -n`, or use fewer clients or replicas"
        ) from error


def _process_info(pid: int) -> _ProcessInfo | None:
    if info := _info_from_proc(pid):
        return info
    return None if (_PROC / "self" / "stat").exists() else _info_from_ps(pid)


def _info_from_proc(pid: int) -> _ProcessInfo | None:
    try:
        with open(f"{_PROC}/{pid}/stat", "rb", buffering=0) as file:  # noqa: PTH123 (paths are slow to create)
            text = file.read(4096).decode("utf-8", "replace")
    except OSError:
        return None
    # The format is `pid (name) state ppid ...`. The name may contain spaces and parentheses, so split at the last `)`.
    # See proc(5).
    fields = text.rpartition(")")[2].split()
    return _ProcessInfo(fields[0], f"{_boot()}+{fields[19]}")


@cache
def _boot() -> str:
    """Return the ID of the current boot. Process start times are relative to the boot, so they are unique only together
    with this ID.
    """
    return (_PROC / "sys/kernel/random/boot_id").read_text("ascii").strip()


def _info_from_ps(pid: int) -> _ProcessInfo | None:
    result = subprocess.run(
        ["ps", "-o", "state=,lstart=", "-p", str(pid)],
        capture_output=True,
        text=True,
        timeout=5,
        check=False,
        env={**os.environ, "LC_ALL": "C", "TZ": "UTC"},
    )
    state, _, started = result.stdout.strip().partition(" ")
    return _ProcessInfo(state[0], started.strip()) if started else None
