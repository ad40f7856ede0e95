"""Parses the output of strace, as written with the options in `used_files.py`.

A line has a thread id and a system call. If another thread makes a call in the meantime, the line is split in two:

    7 fsync(3</data/log> <unfinished ...>
    8 write(3</data/log>, "a", 1) = 1
    7 <... fsync resumed>) = 0

strace stops a thread until it has written the line, so a program cannot act on a result that is missing from the trace.
"""

from __future__ import annotations

import codecs
import os
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from rashomon.faults.cluster import ClusterError

_LINE = re.compile(rb"(\d+) +(?:<\.\.\. ([\w?]+) resumed>|([\w?]+)\(|[-+]{3} )")
_RESULT = re.compile(rb'\) += (-?\d+|0x[\da-f]+|\?)(?:<[^>]*>(?:\(deleted\))?| [^">]*| <unavailable>)?$')
_MAX_RESULT_BYTES = 20_000
_UNFINISHED = b" <unfinished ...>"
_ARGUMENT = re.compile(rb'"(?:[^"\\]++|\\.)*+"(?:\.\.\.)?|\w+<[^>]*>(?:\(deleted\))?|[\w|-]+')
_DESCRIPTOR = re.compile(rb"-?\w+<(/[^>]*)>")
_DELETED = b" (deleted)"
"""Before version 5.19, this marker is part of the path."""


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
