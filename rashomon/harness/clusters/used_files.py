"""Finds the files that the processes of a cluster execute, read and write, through all wrappers and imports."""

from __future__ import annotations

import codecs
import os
import re
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cache
from itertools import count
from pathlib import Path

from rashomon.faults.cluster import ClusterError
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


_LINE = re.compile(rb"(\d+) +(?:<\.\.\. ([\w?]+) resumed>|([\w?]+)\(|[-+]{3} )")
_RESULT = re.compile(rb'\) += (-?\d+|0x[\da-f]+|\?)(?:<[^>]*>(?:\(deleted\))?| [^">]*| <unavailable>)?$')
_MAX_RESULT_BYTES = 20_000
_UNFINISHED = b" <unfinished ...>"
_ARGUMENT = re.compile(rb'"(?:[^"\\]++|\\.)*+"(?:\.\.\.)?|\w+<[^>]*>(?:\(deleted\))?|[\w|-]+')
_DESCRIPTOR = re.compile(rb"-?\w+<(/[^>]*)>")
_DELETED = b" (deleted)"
"""Before version 5.19, this marker is part of the path."""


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


# Parses the output of strace, as written with the options in `_STRACE`.
#
# A line has a thread id and a system call. If another thread makes a call in the meantime, the line is split in two:
#
#     7 fsync(3</data/log> <unfinished ...>
#     8 write(3</data/log>, "a", 1) = 1
#     7 <... fsync resumed>) = 0
#
# strace stops a thread until it has written the line, so a program cannot act on a result that is missing from the trace.


@dataclass(eq=False, slots=True)
class LoggedCall:
    """A system call."""

    thread: int
    name: str
    text: bytes = b""
    """The arguments, without the parentheses."""
    result: int = -1
    """The call's return value. It is negative unless the call is known to have succeeded."""
    result_text: bytes = b""

    @property
    def succeeded(self) -> bool:
        return self.result >= 0

    def arguments(self) -> list[bytes]:
        """Split the call's argument text into its strings, descriptors, numbers and sets of flags, and return them in
        order.
        """
        return _ARGUMENT.findall(self.text)


def path_of_descriptor(text: bytes) -> str:
    """Return the absolute path of the descriptor at the start of `text`, such as `3</data/log>`. Empty for a socket."""
    match = _DESCRIPTOR.match(text)
    return "" if match is None else parse_path(match[1].removesuffix(_DELETED))


def parse_path(text: bytes) -> str:
    """Decode a path that strace has escaped, given without its quotes."""
    return os.fsdecode(_unescape(text) if b"\\" in text else text)


def read_calls(trace: Path) -> Iterator[LoggedCall]:
    """Yield the calls with their results. Raises `ClusterError` if the trace is damaged.

    The calls are in the order in which they began, because a child's first calls can precede the end of its creation.
    """
    begun: list[LoggedCall] = []
    unfinished: dict[int, LoggedCall] = {}
    with trace.open("rb") as lines:
        for line in lines:
            if (head := _LINE.match(line)) is None:
                if line.endswith(b"\n"):
                    raise ClusterError(
                        "the output of strace is damaged, possibly because the disk is full: free some space"
                    )
                continue  # the kill has cut off the last line
            thread, resumed_name, name = int(head[1]), head[2], head[3]
            if name:
                unfinished[thread] = LoggedCall(thread, name.decode())
                begun.append(unfinished[thread])
            call = unfinished.get(thread)
            if call and call.name.encode() in (name, resumed_name):
                call.text += line[head.end() :].removesuffix(b"\n").removesuffix(_UNFINISHED)
                if _take_result(call):
                    del unfinished[thread]
            if not unfinished:
                yield from begun
                begun.clear()
    yield from begun


def _take_result(call: LoggedCall) -> bool:
    """Move the result from the end of the call's text to its fields. Returns whether there is a result."""
    match = _RESULT.search(call.text, max(0, len(call.text) - _MAX_RESULT_BYTES))
    if match is None:
        return False
    call.result_text = call.text[match.start(1) :]
    call.text = call.text[: match.start()].removesuffix(_UNFINISHED)
    if match[1] != b"?":
        call.result = int(match[1], 0)
    return True


def _unescape(text: bytes) -> bytes:
    return codecs.decode(text, "unicode_escape").encode("latin-1")
