"""The log of a real replica's actions, from which the harness checks the invariants of its protocol after the run.

What a replica has written to its journal, sends and answers is in this file before any of it leaves. The file isn't synced: a
kill loses nothing that was written. One line for each turn of the replica, and one for each request that reaches it::

    {"time":81230041,"request":["p3",7,{"f":"read","key":"x","value":null},12]}
    {"time":81231207,"acts":[["append","",{"type":"term","term":1,"voted":"n1"},null],["send","n2",{...},"vote"]]}

`time` is that of the machine's monotonic clock, in nanoseconds, which no fault skews. All replicas of a local cluster share it.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from rashomon.node.durable import write_all
from rashomon.node.protocol import Outcome, Record, Request

LIMIT_BYTES = 256 * 1024 * 1024
"""At this length the file ends with the line `{"time":...,"end":true}`: from there on nothing can be judged."""


class ActLog:
    """Gathers what one replica does in a turn, and writes it. For one thread at a time."""

    def __init__(self, path: Path) -> None:
        self._descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o600)
        self._size = os.fstat(self._descriptor).st_size
        self._acts: list[bytes] = []
        self._ended = False
        if self._size and os.pread(self._descriptor, 1, self._size - 1) != b"\n":
            self._write(b"\n")  # a kill has torn the last line

    def append(self, record: Record) -> None:
        self._acts.append(b'["append","",%b,null]' % _encode(record))

    def compact(self, records: Sequence[Record]) -> None:
        self._acts.append(b'["compact","",%b,null]' % _encode(list(records)))

    def send(self, peer: str, kind: str, message: bytes) -> None:
        self._acts.append(b'["send",%b,%b,%b]' % (_encode(peer), message, _encode(kind)))

    def reply(self, request: Request, outcome: Outcome, position: int | None) -> None:
        told = [outcome.type, outcome.result]
        self._acts.append(_encode(["reply", "", _request(request), [told, position]]))

    def request(self, request: Request) -> None:
        """A request is about to be handled. Written at once, with its own time."""
        self._write_line("request", _encode(_request(request)))

    def note(self, what: str, value: Any) -> None:
        """`start` with the records of the journal, `clock` with whether it jumps and its rate, `wiped`, or `newcomer`."""
        self._write_line(what, _encode(value))

    def end_turn(self) -> None:
        """Write what the replica has done. To be called when its journal is synced, before its output leaves."""
        if self._acts:
            acts, self._acts = self._acts, []
            self._write_line("acts", b"[%b]" % b",".join(acts))

    def close(self) -> None:
        os.close(self._descriptor)

    def _write_line(self, what: str, value: bytes) -> None:
        if self._ended:
            return
        if self._size + len(value) > LIMIT_BYTES:
            self._ended, what, value = True, "end", b"true"
        self._write(b'{"time":%d,"%b":%b}\n' % (time.monotonic_ns(), what.encode(), value))

    def _write(self, line: bytes) -> None:
        write_all(self._descriptor, line)
        self._size += len(line)


def _request(request: Request) -> list[Any]:
    return [request.client, request.sequence, request.operation, request.token]


def _encode(value: Any) -> bytes:
    return json.dumps(value, separators=(",", ":"), allow_nan=False).encode("ascii")
