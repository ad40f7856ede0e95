"""The action log of a real replica. After the run, the harness replays these logs to check the protocol's invariants.

Journal records, messages and replies are written to this log before the messages and replies leave the replica. The
protocol's `background_messages` are omitted. The file is not synced, because written data survives the kill of a
process. It has one line for each incoming request, and one line for each iteration of the replica's event loop that has
any actions::

    {"time":81230041,"request":["p3",7,{"f":"read","key":"x","value":null},12]}
    {"time":81231207,"acts":[["append","",{"type":"term","term":1,"voted":"n1"},null],["send","n2",{...},"vote"]]}

`time` is in nanoseconds on the host's monotonic clock. Faults do not skew that clock, and all replicas of a local
cluster share it.
"""

from __future__ import annotations

import os
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from rashomon.node.durable import write_all
from rashomon.node.journal import encode
from rashomon.node.protocol import Outcome, Record, Request

LIMIT_BYTES = 256 * 1024 * 1024
"""The maximum size of an action log. A full log ends with `{"time":...,"end":true}`, and later actions cannot be checked."""


class ActionLog:
    """Buffers the actions of one replica, and writes them after each iteration of its event loop. Not thread-safe."""

    def __init__(self, path: Path) -> None:
        self._descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o600)
        self._size = os.fstat(self._descriptor).st_size
        self._actions: list[bytes] = []
        self._ended = False
        if self._size and os.pread(self._descriptor, 1, self._size - 1) != b"\n":
            self._write(b"\n")  # a kill left the last line incomplete

    def append(self, record: Record) -> None:
        self._actions.append(b'["append","",%b,null]' % encode(record))

    def compact(self, records: Sequence[Record]) -> None:
        self._actions.append(b'["compact","",%b,null]' % encode(list(records)))

    def send(self, peer: str, kind: str, message: bytes) -> None:
        self._actions.append(b'["send",%b,%b,%b]' % (encode(peer), message, encode(kind)))

    def reply(self, request: Request, outcome: Outcome, position: int | None) -> None:
        response = [outcome.type, outcome.result]
        self._actions.append(encode(["reply", "", _request(request), [response, position]]))

    def request(self, request: Request) -> None:
        """Record that a request is about to be handled. The line is written immediately, with its own timestamp."""
        self._write_line("request", encode(_request(request)))

    def note(self, kind: str, value: Any) -> None:
        """Write an event of the given kind immediately.

        The kinds are `start` (`value` holds the journal's records), `clock` (`value` holds whether the clock has an
        offset, and its rate), `state` (`value` holds the arguments of `Io.state_changed`), `log` (`value` holds the
        text of `Io.log`), `wiped` and `newcomer`.
        """
        self._write_line(kind, encode(value))

    def flush(self) -> None:
        """Write the buffered actions. Call this after syncing the journal and before releasing messages and replies."""
        if self._actions:
            actions, self._actions = self._actions, []
            self._write_line("acts", b"[%b]" % b",".join(actions))

    def close(self) -> None:
        os.close(self._descriptor)

    def _write_line(self, kind: str, value: bytes) -> None:
        if self._ended:
            return
        if self._size + len(value) > LIMIT_BYTES:
            self._ended = True
            kind = "end"
            value = b"true"
        self._write(b'{"time":%d,"%b":%b}\n' % (time.monotonic_ns(), kind.encode(), value))

    def _write(self, line: bytes) -> None:
        write_all(self._descriptor, line)
        self._size += len(line)


def _request(request: Request) -> list[Any]:
    return [request.client, request.sequence, request.operation, request.token]
