"""Finds the files that the processes of a cluster execute, read and write, through all wrappers and imports."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cache
from itertools import count
from pathlib import Path

from rashomon.harness.clusters.tracing.calls import LoggedCall, parse_path, path_of_descriptor, read_calls
from rashomon.harness.systems.death import last_line

_FORKS = ("clone", "clone3", "fork", "vfork")
_OPENS = ("open", "openat", "openat2")
_INSPECTIONS = ("stat", "newfstatat", "statx")
_CHANGES = ("creat", "truncate", "rename", "renameat", "renameat2", "unlink", "unlinkat")
_TRACED = ",".join(f"?{name}" for name in (*_FORKS, "chdir", "execve", *_OPENS, *_INSPECTIONS, *_CHANGES))
_WRITE_FLAGS = {b"O_WRONLY", b"O_RDWR", b"O_CREAT", b"O_TRUNC"}
_STRACE = ["strace", "-D", "-f", "--seccomp-bpf", "-qq", "-y", "-e", "signal=none", "-e", f"trace={_TRACED}"]
"""With `-D`, the command keeps its process ID and its parent, and strace stays outside the command's namespaces."""
_MIN_STRACE_VERSION = (5, 15)
"""The first strace version that prints the working directory after `AT_FDCWD`."""


@cache
def why_no_tracing() -> str | None:
    """Return why `strace` cannot trace replicas on this machine and how to fix that, or None if tracing works."""
    if shutil.which(_STRACE[0]) is None:
        return "strace is not installed: install it, for example with `sudo apt install strace`"
    needed = ".".join(map(str, _MIN_STRACE_VERSION))
    banner = subprocess.run([_STRACE[0], "-V"], capture_output=True, text=True, check=False).stdout
    version = re.search(r"version (\d+)\.(\d+)", banner)
    if version and (int(version[1]), int(version[2])) < _MIN_STRACE_VERSION:
        return f"strace {version[1]}.{version[2]} is too old to show working directories: install version {needed} or later"
    done = subprocess.run([*_STRACE, "-o", os.devnull, "true"], capture_output=True, text=True, check=False)
    if done.returncode:
        return f"strace does not work here ({last_line(done.stderr)}): it needs version {needed} and permission to use ptrace"
    return None


@dataclass
class UsedFiles:
    """Absolute paths as the programs have named them, so a symbolic link is not resolved."""

    executed: set[Path] = field(default_factory=set)
    read: set[Path] = field(default_factory=set)
    inspected: set[Path] = field(default_factory=set)
    """The files whose status was read. Python or `make` does no more with a source file that it has compiled before."""
    written: set[Path] = field(default_factory=set)
    """Also has the resolved path of each opened file, because a link can lead out of a replica's directory."""


class FileUseTracer:
    """Traces the commands of `executables/inside.py`, and keeps the traces in a directory."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._numbers = count()

    def wrap(self, command: Sequence[str]) -> list[str]:
        return [*_STRACE, "-o", str(self._directory / f"{next(self._numbers)}.uses"), *command]

    def used_files(self) -> UsedFiles:
        """Return what the programs have used so far. Raises `ClusterError` if a trace is damaged."""
        used = UsedFiles()
        for trace in self._directory.glob("*.uses"):
            _add_trace(trace, used)
        return used


def _add_trace(trace: Path, used: UsedFiles) -> None:
    directory_by_thread: dict[int, str] = {}
    executions = 0
    for call in read_calls(trace):
        directory = directory_by_thread.get(call.thread, "/")
        if call.name in _FORKS:
            directory_by_thread.setdefault(call.result, directory)
            continue
        if call.text.startswith(b"AT_FDCWD<"):
            directory_by_thread[call.thread] = path_of_descriptor(call.text)
        if not (call.succeeded and (paths := _paths_of(call, directory))):
            continue
        if call.name == "execve":
            executions += 1
        if call.name == "chdir":
            directory_by_thread[call.thread] = str(paths[0])
        elif executions > 1:  # the first program is our own
            _add_call(call, paths, used)


def _paths_of(call: LoggedCall, working_directory: str) -> list[Path]:
    paths = []
    directory = working_directory
    for argument in call.arguments():
        if argument.startswith(b'"'):
            name = parse_path(argument[1:].rpartition(b'"')[0])
            paths += [Path(os.path.normpath(Path(directory, name)))] if name else []
        elif b"<" in argument:
            directory = path_of_descriptor(argument)
    return paths


def _add_call(call: LoggedCall, paths: Sequence[Path], used: UsedFiles) -> None:
    words = {word for argument in call.arguments() for word in argument.split(b"|")}
    if call.name == "execve":
        used.executed.add(paths[0])
    elif call.name in _INSPECTIONS:
        used.inspected.add(paths[0])
    elif call.name in _OPENS and words.isdisjoint(_WRITE_FLAGS):
        used.read.add(paths[0])
    elif b"O_TMPFILE" not in words:  # such a file has no name, and the path is its directory
        used.written.update(paths)
        if resolved := path_of_descriptor(call.result_text):
            used.written.add(Path(resolved))
