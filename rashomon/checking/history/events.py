"""Writes and reads the history of a run: every client operation and every action of the nemesis.

`history.jsonl` has one event per line, in the order in which the events happened. Each event is written immediately, so a crash
of the harness loses nothing. A client operation consists of two events, an invocation and a completion::

    {"index": 0, "time": 123456789, "type": "invoke", "process": 3, "f": "write", "key": "k0.0", "value": 17, "replica": "n2"}
    {"index": 1, "time": 125456789, "type": "ok", "process": 3, "f": "write", "key": "k0.0", "value": 17, "replica": "n2"}

| field | meaning |
|---|---|
| `time` | monotonic time in nanoseconds since the start of the run |
| `type` | `invoke`, then `ok` (it took effect), `fail` (it certainly did not) or `info` (unknown; it may still take effect) |
| `f`, `key`, `value` | the function and its arguments, which are the same in both events |
| `result` | in an `ok` event: the value that a read returned, or whether a `cas` (whose value is `[from, to]`) succeeded |
| `error` | in a `fail` or `info` event: what went wrong |
| `replica` | the replica that received the request, or the last one if the operation was retried |
| `attempts` | how many times the operation was sent, if more than once |
| `resent_without_id` | true if a change was sent again after an unknown outcome, and its request has no request ID |
| `new_response` | in an `ok` event: the response, if a learned description does not list its form |
| `response` | in the `ok` event of a delete under `consistency: eventual`: the response, if a description defines the request |
| `aimed` | true in the events of a read that has replaced a planned read, to reach a replica that a fault had cut off |
| `server_role` | in an `ok` event of an SQL cluster with standbys: `primary` or `standby`, as the server itself has reported |

A nemesis event has the process `nemesis`, and its `f` is `inject` or `heal`. All events of one fault have the same `number`::

    {"index": 7, "time": 1, "type": "invoke", "process": "nemesis", "f": "inject", "fault": "partition", "number": 2}
    {"index": 8, "time": 2, "type": "ok", "process": "nemesis", "f": "inject", "fault": "partition", "number": 2,
     "targets": ["n1", "n4"], "roles": {"n1": "leader"}, "description": "halves: n1 n4 | n2 n3 n5, drop",
     "links": ["n1->n2"], "evidence": {"effective": true, "detail": "...", "measurements": []}}

The completion's `applied` field is the time at which the fault took effect, before its effect was measured. The completion is
`ok` if the evidence proves the effect, and `info` if it does not. It is `fail`, with an `error`, if the fault could not be
injected or healed.

All other events are notes by the harness, such as `{"process": "harness", "f": "note", "value": "n2 crashed: exit code 5"}`.
A note can name the `replica` that it concerns. Notes also mark the end of the workload and the start of the final reads.

The completion of a triggered fault has its `trigger` event and `after_ms`. In a cluster with network namespaces, the
completion of `heal` counts the packets that the fault affected, as in `"packets": {"n1->n2": {"lost": 38}}`. A note
with `f: died` reports a replica that exited although no fault had killed it.
"""

from __future__ import annotations

import json
import os
import threading
import time
from array import array
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Any, overload

import msgspec

from rashomon.checking.history.values import as_number

Event = dict[str, Any]

RESENT_WITHOUT_ID = "resent_without_id"
NEW_RESPONSE = "new_response"
SERVER_ROLE = "server_role"
RESPONSE = "response"
AIMED = "aimed"
RECOVERED = "recovered"
"""The `f` of the event that all replicas have worked between its `since` and its time."""
NEMESIS = "nemesis"
HARNESS = "harness"
NON_CLIENTS = (NEMESIS, HARNESS)
RESOURCE = "the resource"
"""The `replica` of a lock holder's write to the harness's own resource. Such a write does not show that the system works."""
WORK_OVER = "the clients' work is over"
"""The text of the note that marks the end of the workload. Stored runs are searched for it, so it must not be reworded."""
FINAL_READS = "the final reads begin"
"""The text of the note that marks the start of the final reads. Stored runs are searched for it, so it must not change."""

_MAX_KEPT = 100_000  # the number of events that are cached in memory, which take about 60 MB
_encode_by_json = json.JSONEncoder(separators=(",", ":")).encode
_PLAIN_TYPES = frozenset((str, int, bool, type(None)))

_RECENT_BYTES = 2**21


class HistoryWriter:
    """Writes the history of one run to a new file. It is thread-safe, and events are written in order of their times.

    When `append` returns, the event has been written to the file rather than to a buffer. The file must not exist yet.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.error: str | None = None
        """A sentence that says why writing has stopped, for example because the disk is full. None while writing works."""
        self._lock = threading.Lock()
        self._file: int | None = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_APPEND, 0o644)
        self._size = 0
        self._count = 0
        self.began_ns = time.monotonic_ns()
        """The time of the monotonic clock at which the history's clock was 0."""

    def start_clock(self) -> None:
        """Reset the history's clock to 0, to mark the start of the run."""
        self.began_ns = time.monotonic_ns()

    def now(self) -> int:
        """Return the nanoseconds since the run began."""
        return time.monotonic_ns() - self.began_ns

    def append(self, event: Event) -> Event:
        """Write an event, and return it with `index` and `time` added.

        If the writer is closed or the write fails (see `error`), the event is returned without these fields. The caller
        must then not send the operation, because a history with a missing operation is worse than a history that ends
        early.
        """
        body = encode_line(event)[1:]  # outside the lock, so that other threads don't wait
        with self._lock:
            if self._file is None:
                return event
            index = self._count
            now = self.now()
            try:
                self._write(self._file, b'{"index":%d,"time":%d,%b\n' % (index, now, body))
            except OSError as error:
                self._stop(self._file, error)
                return event
            self._count += 1
        return {"index": index, "time": now, **event}

    def note(self, text: str, replica: str | None = None) -> Event:
        """Append a note by the harness to the history. `replica` names the replica that the note concerns, if any."""
        event = harness_event("note", text)
        if replica is not None:
            event["replica"] = replica
        return self.append(event)

    def recorded(self) -> SavedHistory:
        """Return the events so far. Raises `OSError` if the file can't be read."""
        return SavedHistory(self.path)

    def recent(self) -> list[Event]:
        """Return the events in the last megabytes of the file. Empty if the file can't be read."""
        size = self._size
        start = max(0, size - _RECENT_BYTES)
        try:
            with self.path.open("rb") as file:
                lines = os.pread(file.fileno(), size - start, start).splitlines()
        except OSError:
            return []
        return list(map(parse_line, lines[1:] if start else lines))

    def __len__(self) -> int:
        return self._count

    def close(self) -> None:
        """Close the file, after which events are no longer written. Calling this again has no effect."""
        with self._lock:
            if self._file is not None:
                os.close(self._file)
                self._file = None

    def _write(self, file: int, line: bytes) -> None:
        written = 0
        while written < len(line):  # on a nearly full disk, a write may be partial
            written += os.write(file, line[written:])
        self._size += len(line)

    def _stop(self, file: int, error: OSError) -> None:
        """Record a write error, truncate the file after its last complete line, and close it."""
        self.error = f"cannot write {self.path} ({error.strerror}): free some space, then run again"
        with suppress(OSError):
            os.ftruncate(file, self._size)
        os.close(file)
        self._file = None


def encode_line(value: Any) -> bytes:
    """Encode a value as `json` does. `msgspec` is much faster, but differs for floats and for text that is not ASCII."""
    if type(value) is dict and _PLAIN_TYPES.issuperset(map(type, value.values())):
        try:
            if (line := msgspec.json.encode(value)).isascii():
                return line
        except (UnicodeError, OverflowError):
            pass
    return _encode_by_json(value).encode()


class BadHistory(ValueError):
    """Raised if events do not form a valid history, or a history file cannot be parsed. The message says where."""


class SavedHistory(Sequence[Event]):
    """The events of a `history.jsonl` file, as a sequence. A long history is not cached, and is read again on each
    access.

    An incomplete last line is ignored, since it only means that the harness was killed. Any other line that is not a
    JSON object ends the history, and sets `error` to a message that names the line.
    """

    def __init__(self, path: Path) -> None:
        """Scan the file once to index its lines. Raises `OSError` if the file cannot be read."""
        self.path = path
        self.error: str | None = None
        self._offsets = array("Q")
        """The byte offset of each event in the file."""
        self._cached_events: list[Event] | None = []
        """All events if the history is short enough to keep in memory, or else None."""
        self._scanned_bytes = 0
        self._scanned_lines = 0
        self.non_client_events: list[Event] = []
        """The events of the nemesis and the harness, which are kept in memory even if the history is long."""
        self.refresh()

    @property
    def is_cached(self) -> bool:
        return self._cached_events is not None

    def refresh(self) -> None:
        """Add the events that have been appended to the file since it was last scanned. Raises `OSError`."""
        with self.path.open("rb") as lines:
            lines.seek(self._scanned_bytes)
            for line in lines:
                if line.strip():
                    try:
                        event = _parse_event(line)
                    except BadHistory as error:
                        if line.endswith(b"\n"):
                            self.error = f"{self.path}:{self._scanned_lines + 1}: {error}"
                        return
                    self._offsets.append(self._scanned_bytes)
                    if event.get("process") in NON_CLIENTS:
                        self.non_client_events.append(event)
                    if self._cached_events is not None:
                        self._cached_events.append(event)
                        if len(self._cached_events) > _MAX_KEPT:
                            self._cached_events = None
                self._scanned_bytes += len(line)
                self._scanned_lines += 1

    def __len__(self) -> int:
        return len(self._offsets)

    def __iter__(self) -> Iterator[Event]:
        return self._read(0, len(self)) if self._cached_events is None else iter(self._cached_events)

    @overload
    def __getitem__(self, index: int) -> Event: ...

    @overload
    def __getitem__(self, index: slice) -> list[Event]: ...

    def __getitem__(self, index: int | slice) -> Event | list[Event]:
        if self._cached_events is not None:
            return self._cached_events[index]
        if isinstance(index, slice):
            first, end, step = index.indices(len(self))
            return list(self._read(first, end))[::step] if step > 0 else [self[i] for i in range(first, end, step)]
        first = range(len(self))[index]
        return next(self._read(first, first + 1))

    def _read(self, first: int, end: int) -> Iterator[Event]:
        if first >= end:
            return
        with self.path.open("rb") as lines:
            lines.seek(self._offsets[first])
            yield from map(parse_line, islice(filter(bytes.strip, lines), end - first))


def read_history(path: Path) -> SavedHistory:
    """Return the events of a `history.jsonl`. Raises `BadHistory` if a line is not a JSON object.

    An invalid last line is ignored if it has no line break.
    """
    history = SavedHistory(path)
    if history.error is not None:
        raise BadHistory(history.error)
    return history


def _parse_event(line: bytes) -> Event:
    """Parse a line that has not been read before. Raises `BadHistory` if it is not an event."""
    try:
        event = parse_line(line)
    except ValueError as error:
        raise BadHistory(f"not JSON ({error}): fix or remove the line") from error
    except RecursionError as error:
        raise BadHistory("nested too deeply: fix or remove the line") from error
    if not isinstance(event, dict):
        raise BadHistory("not a JSON object: each line must be one event")
    return event


def parse_line(line: bytes) -> Any:
    """Parse a line of JSON. `msgspec` is three times faster than `json`, but rejects NaN and broken characters."""
    try:
        return msgspec.json.decode(line)
    except (msgspec.MsgspecError, UnicodeError, RecursionError):
        return json.loads(line.decode(errors="replace"))


def last_time(events: Iterable[Event]) -> int:
    """Return the latest time in a history, in nanoseconds, or 0 if the history is empty."""
    return int(max((time for event in events if (time := as_number(event.get("time"))) is not None), default=0))


def harness_event(f: str, value: str, **fields: Any) -> Event:
    """Return an event in which the harness records something about a run. `value` says it in words."""
    return {"type": "info", "process": HARNESS, "f": f, "value": value, **fields}


def non_client_events(history: Iterable[Event]) -> Sequence[Event]:
    """Return the events of the nemesis and the harness. For a `SavedHistory`, this takes no pass over the operations."""
    if isinstance(history, SavedHistory):
        return history.non_client_events
    return [event for event in history if event.get("process") in NON_CLIENTS]


def recorded_by_harness(history: Iterable[Event], f: str) -> Iterator[Event]:
    """Yield the harness's events of one kind."""
    return (event for event in non_client_events(history) if event["process"] == HARNESS and event.get("f") == f)
