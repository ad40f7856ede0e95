"""Parses the output of strace, as written with the options in `executables/traced_start.py`.

A line has a thread id, a time, and a system call. If another thread makes a call in the meantime, the line is split in two:

    7 1700000000.000001 fsync(3</data/log> <unfinished ...>
    8 1700000000.000002 write(3</data/log>, "a", 1) = 1
    7 1700000000.000003 <... fsync resumed>) = 0

strace stops a thread until it has written the line, so a program cannot act on a result that is missing from the trace.
"""

from __future__ import annotations

import codecs
import heapq
import os
import re
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import NamedTuple

from rashomon.faults.cluster import ClusterError

FORKS = frozenset({"clone", "clone3", "fork", "vfork"})

_LINE = re.compile(rb"(\d+) +(\d+\.\d+) (?:<\.\.\. ([\w?]+) resumed>|([\w?]+)\(|[-+]{3} )")
_RESULT = re.compile(rb'\) += (-?\d+|0x[\da-f]+|\?)(?:<[^>]*>(?:\(deleted\))?| [^">]*| <unavailable>)?$')
_MAX_RESULT_BYTES = 20_000
_LAST_CALLS_BYTES = 4096
_UNFINISHED = b" <unfinished ...>"
_ARGUMENT = re.compile(rb'"(?:[^"\\]++|\\.)*+"(?:\.\.\.)?|\w+<[^>]*>(?:\(deleted\))?|[\w|-]+')
_DESCRIPTOR = re.compile(rb"(-?\w+)(?:<([^>]*)>(\(deleted\))?)?")
_DELETED = b" (deleted)"


class Descriptor(NamedTuple):
    """A descriptor as strace prints it: `3</data/log>`."""

    number: int
    """The descriptor number, which is negative for `AT_FDCWD`."""
    path: str
    """The absolute path of the file, without symbolic links. Empty for sockets and pipes."""
    is_deleted: bool
    """Whether the name by which the file was opened has been removed. The file may have other names."""


@dataclass(eq=False, slots=True)
class LoggedCall:
    """A system call. `result` and `is_interrupted` are valid once it has ended."""

    thread: int
    started_at: float
    name: str
    text: bytes
    """The arguments, without the parentheses."""
    result: int = -1
    """The call's return value. It is negative unless the call is known to have succeeded."""
    result_text: bytes = b""
    is_interrupted: bool = False
    """Whether the thread was killed during the call. An interrupted call may or may not have taken effect."""

    @property
    def succeeded(self) -> bool:
        return self.result >= 0

    def arguments(self) -> list[bytes]:
        """Split the call's argument text into its strings, descriptors, numbers and sets of flags, and return them in
        order.
        """
        return _ARGUMENT.findall(self.text)

    def last_arguments(self, count: int) -> list[bytes]:
        """Return the last arguments, which must be numbers or flags, without parsing the data before them."""
        return self.text[-300:].split(b", ")[-count:]

    def written_data(self) -> bytes | None:
        """Return the concatenated buffers of a write call, or None if strace has abbreviated them."""
        # Without escaped quotes, splitting finds the end of a string many times faster than a regular expression.
        buffers = self.text.partition(b">")[2].replace(rb"\\", rb"\134").replace(rb"\"", rb"\042")
        parts = buffers.split(b'"')
        if len(parts) % 2 == 0 or any(b"..." in between for between in parts[::2]):
            return None
        return b"".join(map(_unescape, parts[1::2]))


def parse_descriptor(text: bytes) -> Descriptor:
    """Parse the descriptor at the start of `text`."""
    match = _DESCRIPTOR.match(text)
    return Descriptor(-1, "", False) if match is None else _descriptor_of(*match.groups(b""))


@lru_cache(maxsize=1024)
def _descriptor_of(digits: bytes, target: bytes, marker: bytes) -> Descriptor:
    number = int(digits, 0) if digits.isdigit() or re.fullmatch(rb"0x[\da-f]+", digits) else -1
    path = target if target.startswith(b"/") else b""
    is_deleted = bool(marker) or path.endswith(_DELETED)  # before version 5.19 the marker is part of the path
    return Descriptor(number, parse_path(path.removesuffix(_DELETED)), is_deleted)


def parse_path(text: bytes) -> str:
    """Decode a path that strace has escaped, given without its quotes."""
    return os.fsdecode(_unescape(text) if b"\\" in text else text)


def read_calls(traces: Iterable[Path]) -> Iterator[tuple[LoggedCall, bool]]:
    """Yield `(call, False)` when a call begins and `(call, True)` when it ends, for all traces in time order.

    A call that creates a thread or process already has its result (the child's ID) when its beginning is yielded,
    because the child's first calls can precede the end of that call. Raises `ClusterError` if a trace is damaged.
    """
    with ExitStack() as stack:
        files = [stack.enter_context(trace.open("rb", buffering=2**20)) for trace in traces]
        lines = heapq.merge(*files, key=lambda line: line[:40].split()[1:2])
        held_back: list[tuple[LoggedCall, bool]] = []
        unfinished_forks = 0
        for call, has_ended in _parse(lines):
            if call.name in FORKS:
                unfinished_forks += -1 if has_ended else 1
            held_back.append((call, has_ended))
            if not unfinished_forks:
                yield from held_back
                held_back.clear()


def end_of_trace(trace: Path) -> bytes:
    with trace.open("rb") as file:
        file.seek(max(0, file.seek(0, os.SEEK_END) - _LAST_CALLS_BYTES))
        return file.read()


def _parse(lines: Iterable[bytes]) -> Iterator[tuple[LoggedCall, bool]]:
    unfinished: dict[int, LoggedCall] = {}
    for line in lines:
        if (head := _LINE.match(line)) is None:
            if line.endswith(b"\n"):
                raise ClusterError(
                    "the output of strace is damaged, possibly because the disk is full: free some space"
                )
            continue  # the kill has cut off the last line
        thread, resumed_name, name = int(head[1]), head[3], head[4]
        if not (name or resumed_name):
            continue
        text = line[head.end() :].removesuffix(b"\n").removesuffix(_UNFINISHED)
        call = unfinished.pop(thread, None)
        if call is not None and (name or call.name != resumed_name.decode()):
            call.is_interrupted = True
            yield call, True
            call = None
        if call is not None:
            call.text += text
            has_result = _take_result(call)
        elif name or resumed_name.startswith(b"execve"):  # `execve` ends under the id of the process's main thread
            call = LoggedCall(thread, float(head[2]), (name or resumed_name).decode(), text)
            has_result = _take_result(call)
            yield call, False
        else:
            continue
        if has_result:
            yield call, True
        else:
            unfinished[thread] = call
    for call in unfinished.values():
        call.is_interrupted = True
        yield call, True


def _take_result(call: LoggedCall) -> bool:
    """Move the result from the end of the call's text to its fields. Returns whether there is a result."""
    match = _RESULT.search(call.text, max(0, len(call.text) - _MAX_RESULT_BYTES))
    if match is None:
        return False
    call.result_text = call.text[match.start(1) :]
    call.text = call.text[: match.start()].removesuffix(_UNFINISHED)
    if match[1] == b"?":
        call.is_interrupted = b"ERESTART" not in call.result_text
    else:
        call.result = int(match[1], 0)
    return True


def _unescape(text: bytes) -> bytes:
    return codecs.decode(text, "unicode_escape").encode("latin-1")
