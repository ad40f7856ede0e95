"""Finds the processes of a replica that runs under `executables/inside.py`, and reads their state."""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

_WRAPPERS = {"sh", "ash", "bash", "dash", "ksh", "zsh"}


def command_lines(supervisor: int) -> list[str]:
    """Return the command line of each program of a replica."""
    return sorted(" ".join(_read_strings(pid, "cmdline")).strip() for pid in programs_of(supervisor))


def programs_of(supervisor: int) -> list[int]:
    """Return the topmost processes of a replica, other than shells."""
    children = children_by_parent()
    return [pid for init in children[supervisor] for pid in _programs_below(init, children)]


def environment_of(pid: int) -> dict[str, str]:
    """Return the environment with which a process was started. Empty if the process has exited."""
    return dict(entry.split("=", 1) for entry in _read_strings(pid, "environ") if "=" in entry)


def _programs_below(parent: int, children: Mapping[int, Sequence[int]]) -> Iterator[int]:
    for pid in children.get(parent, ()):
        if is_program(pid):
            yield pid
        else:
            yield from _programs_below(pid, children)


def program_name(pid: int) -> str:
    return Path(_read_strings(pid, "cmdline")[0]).name


def is_program(pid: int) -> bool:
    """Return whether a process is running, and is not a shell."""
    name = program_name(pid)
    return bool(name) and name not in _WRAPPERS  # a zombie has no command line


def children_by_parent() -> defaultdict[int, list[int]]:
    """Return the pids of the children of every process on this machine."""
    children = defaultdict(list)
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit():
            with suppress(OSError, IndexError):  # the process has exited
                parent = (entry / "stat").read_bytes().rpartition(b")")[2].split()[1]  # `pid (name) state ppid ...`
                children[int(parent)].append(int(entry.name))
    return children


def descendants(pid: int) -> list[int]:
    """Return the processes below a process, with parents before their children."""
    children = children_by_parent()
    found = list(children[pid])
    for parent in found:  # the list grows
        found += children[parent]
    return found


def holders_of_sockets(pids: Sequence[int], inodes: Collection[int]) -> list[int]:
    """Return each process that has one of these sockets. An inherited socket counts only once."""
    remaining = {f"socket:[{inode}]" for inode in inodes}
    holders = []
    for pid in pids:
        if held := remaining.intersection(open_files(pid).values()):
            remaining -= held
            holders.append(pid)
    return holders


def cpu_seconds(pid: int) -> float:
    """Return the CPU time of a process and of the children that it has waited for, or 0 if the process has exited."""
    fields = _read_strings(pid, "stat")[0].rpartition(")")[2].split()
    return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")


def open_files(pid: int) -> dict[int, str]:
    """Return the path or identity of each open file of a process, by its descriptor."""
    try:
        return {int(link.name): _link_target(link) for link in Path(f"/proc/{pid}/fd").iterdir()}
    except OSError:  # the process has exited
        return {}


def output_files(pid: int) -> set[Path]:
    """Return the regular files that are a process's standard output or standard error, as the process sees them."""
    files = set()
    for descriptor in (1, 2):
        link = Path(f"/proc/{pid}/fd/{descriptor}")
        with suppress(OSError):  # the descriptor is closed, or the process has exited
            if link.is_file() and link.stat().st_nlink:  # a deleted file has no name
                files.add(link.readlink())
    return files


def arguments_of(pid: int) -> list[str]:
    """Return the command line of a process, without the padding that follows a title. Empty if the process has exited."""
    arguments = _read_strings(pid, "cmdline")
    if not any(arguments[1:]):
        return list(filter(None, arguments))
    return arguments if arguments[-1] else arguments[:-1]  # an argument may be empty


def directory_of(pid: int) -> str:
    """Return the working directory of a process, as the process sees it. Empty if the process has exited."""
    return _link_target(Path(f"/proc/{pid}/cwd"))


def other_user_of(pid: int) -> int | None:
    """Return the ID of a process's user. None if that is this process's user, or if the process has exited."""
    with suppress(OSError):
        if (user := Path(f"/proc/{pid}").stat().st_uid) != os.geteuid():
            return user
    return None


def executable_of(pid: int) -> str:
    """Return the path of a process's program, as the process sees it. Empty if the process has exited."""
    return _link_target(Path(f"/proc/{pid}/exe"))


def mount_namespace(pid: int) -> str:
    """Return the identity of a process's mount namespace. Empty if the process has exited."""
    return _link_target(Path(f"/proc/{pid}/ns/mnt"))


def _link_target(link: Path) -> str:
    try:
        return str(link.readlink())
    except OSError:
        return ""


def _read_strings(pid: int, file: str) -> list[str]:
    try:
        return Path(f"/proc/{pid}/{file}").read_bytes().decode(errors="replace").split("\0")
    except OSError:
        return [""]
