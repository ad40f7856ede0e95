"""The messages between `calls.py` and the relay in `agent.py`. Each has a kind, a length, and that many bytes of content."""

from __future__ import annotations

import struct
from collections.abc import Iterator
from dataclasses import dataclass
from enum import IntEnum
from typing import IO

STDIN = 0
STDOUT = 1
STDERR = 2
_HEADER = struct.Struct("!BI")
_MAX_CONTENT_BYTES = 2**30


class MessageKind(IntEnum):
    # From the host:
    REQUEST = 1  # a `CallRequest`; always the first message
    INPUT = 2  # empty at the end of the input
    INTERRUPT = 3
    RESIZE = 4  # the terminal's new size, as JSON
    # From the runner:
    STARTED = 5
    STDOUT = 6
    STDERR = 7
    OUTCOME = 8  # see `invocation.py`
    ENDED = 9  # the exit code as text; always the last message


@dataclass(frozen=True)
class User:
    uid: int
    gid: int
    groups: list[int]


@dataclass(frozen=True)
class CallRequest:
    call: bytes
    """The function and its arguments, from `encode_call`."""
    runner: str
    environment: dict[str, str]
    directory: str
    umask: int
    user: User
    owners: dict[str, int]
    """The owner of each mounted path, as the user's machine sees it."""
    time_zone: bytes
    terminals: list[int]
    """The standard descriptors that are terminals."""
    size: tuple[int, int]
    """The terminal's size, as `termios` gives it."""
    has_one_output: bool
    """Whether standard output and standard error are the same file, in which case their order matters."""

    @property
    def is_interactive(self) -> bool:
        return STDIN in self.terminals and STDOUT in self.terminals


def send(stream: IO[bytes], kind: MessageKind, content: bytes = b"") -> None:
    stream.write(_HEADER.pack(kind, len(content)) + content)
    stream.flush()


def read_messages(stream: IO[bytes]) -> Iterator[tuple[MessageKind, bytes]]:
    """Yield messages until the stream ends or contains something else, such as an error of `docker exec`."""
    while True:
        try:
            number, length = _HEADER.unpack(stream.read(_HEADER.size))
            kind = MessageKind(number)
        except (struct.error, ValueError):
            return
        if length > _MAX_CONTENT_BYTES:
            return
        content = stream.read(length)
        if len(content) < length:
            return
        yield kind, content
