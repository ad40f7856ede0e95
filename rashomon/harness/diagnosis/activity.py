"""Reads from a history when the clients did something that a fault could have damaged. All times are in nanoseconds."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from rashomon.checking.history.ballast import VALUE_LENGTH, is_ballast_key
from rashomon.checking.history.counts import DEQUEUE, CountedKind
from rashomon.checking.history.events import FINAL_READS, HARNESS, SERVER_ROLE, Event
from rashomon.checking.history.functions import DELETE, OVERWRITES
from rashomon.checking.history.operations import TRANSACTION
from rashomon.checking.history.sql_levels import STANDBY, level_of_key, level_on_standby
from rashomon.harness.workloads.workload import Workload, keys_of, operation_of, written_keys
from rashomon.node.machine import Operation


class Change(NamedTuple):
    called: int
    acknowledged: int
    replica: str


class Source(NamedTuple):
    replica: str
    server_role: str
    """The role that an SQL server has reported with its response, or an empty string."""
    kind: CountedKind


@dataclass
class Activity:
    """The successful operations of a run.

    A change is *lasting* if it was never overwritten, and the final reads have read its key. Any other can be lost unnoticed.
    """

    writes: list[Change] = field(default_factory=list)
    written_bytes: list[int] = field(default_factory=lambda: [0])
    """The size of all values after each number of `writes`."""
    kinds: set[CountedKind] = field(default_factory=set)
    """The kinds of all operations, including those that have failed."""
    times_by_source: dict[Source, list[int]] = field(default_factory=dict)
    """The times of all successful responses."""
    final_reads_at: float = math.inf
    dequeues: list[Change] = field(default_factory=list)
    """The dequeues that have removed an element before the final reads."""
    lasting_writes: list[Change] = field(default_factory=list)
    lasting_deletes: list[Change] = field(default_factory=list)
    """With stale reads, a delete counts only if its replica had served the value, because it may lose otherwise."""
    lasting_overwrites: list[Change] = field(default_factory=list)
    """With stale reads, the lasting writes that have been served, and whose replica had seen an earlier value of the key."""
    has_overwrites: bool = False
    """Whether the workload's changes replace values."""
    reads: list[int] = field(default_factory=list)
    """The times of the reads between the first write and the final reads."""
    harness_events: list[Event] = field(default_factory=list)

    def last_success(self, replica: str) -> int:
        return max(
            (times[-1] for source, times in self.times_by_source.items() if source.replica == replica), default=0
        )


class _UnreadOverwrite(NamedTuple):
    change: Change
    value: Any


class ActivityReader:
    def __init__(self, workload: type[Workload], may_be_stale: bool) -> None:
        self._is_read = workload.is_read
        self._may_be_stale = may_be_stale
        self._activity = Activity()
        self._writes_by_key: dict[str, list[Change]] = {}
        self._deletes_by_key: dict[str, list[Change]] = {}
        self._unread_overwrite_by_key: dict[str, _UnreadOverwrite] = {}
        self._served_overwrites_by_key: dict[str, list[Change]] = {}
        self._served: set[tuple[str, str]] = set()
        """The keys for which a replica has returned a value, each with that replica."""
        self._written: set[tuple[str, str]] = set()
        self._finally_read: set[str] = set()

    def read(self, history: Sequence[Event]) -> Activity:
        activity = self._activity
        called_by_process: dict[object, int] = {}
        for event in history:
            if event.get("process") == HARNESS:
                activity.harness_events.append(event)
                if event.get("value") == FINAL_READS:
                    activity.final_reads_at = min(activity.final_reads_at, event["time"])
            elif event.get("type") == "invoke":
                called_by_process[event.get("process")] = event["time"]
            elif "key" in event:
                self._add(event, called_by_process.get(event.get("process"), 0))
        activity.lasting_writes = self._lasting(self._writes_by_key)
        activity.lasting_deletes = self._lasting(self._deletes_by_key)
        activity.lasting_overwrites = self._lasting(self._served_overwrites_by_key)
        return activity

    def _add(self, event: Event, called: int) -> None:
        activity = self._activity
        operation = operation_of(event)
        has_succeeded = event["type"] == "ok"
        is_read = self._is_read(operation)
        kind = _kind_of(event, is_read)
        activity.kinds.add(kind)
        change = Change(called, event["time"], event.get("replica") or "")
        if has_succeeded:
            source = Source(change.replica, event.get(SERVER_ROLE, ""), kind)
            activity.times_by_source.setdefault(source, []).append(event["time"])
        if activity.final_reads_at < math.inf:
            self._finally_read.update(keys_of(operation) if has_succeeded else ())
        elif is_read or operation["f"] == DEQUEUE:  # a dequeue leaves nothing to read back
            if has_succeeded:
                self._add_read(event)
            if has_succeeded and kind.is_write:
                activity.dequeues.append(change)
        elif kind.is_write and event["type"] != "fail":
            had_value = operation["key"] in self._writes_by_key
            self._forget(_overwritten_keys(operation))
            if has_succeeded:
                self._add_change(operation, change, had_value)

    def _add_read(self, event: Event) -> None:
        if self._activity.writes:
            self._activity.reads.append(event["time"])
        key = event["key"]
        if self._may_be_stale and event.get("result") is not None:
            self._served.add((key, event.get("replica") or ""))
            overwrite = self._unread_overwrite_by_key.get(key)
            if overwrite is not None and overwrite.value == event["result"]:
                self._served_overwrites_by_key[key] = [overwrite.change]

    def _forget(self, keys: Sequence[str]) -> None:
        for key in keys:
            self._writes_by_key.pop(key, None)
            self._deletes_by_key.pop(key, None)
            self._unread_overwrite_by_key.pop(key, None)
            self._served_overwrites_by_key.pop(key, None)

    def _add_change(self, operation: Operation, change: Change, had_value: bool) -> None:
        place = (operation["key"], change.replica)
        if operation["f"] == DELETE:
            if had_value and (place in self._served or not self._may_be_stale):
                self._deletes_by_key[operation["key"]] = [change]
            return
        self._activity.writes.append(change)
        size = VALUE_LENGTH if is_ballast_key(operation["key"]) else len(str(operation["value"]))
        self._activity.written_bytes.append(self._activity.written_bytes[-1] + size)
        for key in written_keys(operation):
            self._writes_by_key.setdefault(key, []).append(change)
        if self._may_be_stale and operation["f"] in OVERWRITES:
            self._activity.has_overwrites = True
            if place in self._served or place in self._written:
                self._unread_overwrite_by_key[operation["key"]] = _UnreadOverwrite(change, operation["value"])
            self._written.add(place)

    def _lasting(self, changes_by_key: Mapping[str, Sequence[Change]]) -> list[Change]:
        return list({change for key in self._finally_read for change in changes_by_key.get(key, ())})


def _kind_of(response: Event, is_read: bool) -> CountedKind:
    f, result = response["f"], response.get("result")
    if f == TRANSACTION:
        level = next((level_of_key(str(key)) for _, key, _ in response["value"]), "")
        is_on_standby = response.get(SERVER_ROLE) == STANDBY
        return CountedKind.of_transaction(not is_read, level_on_standby(level) if is_on_standby else level)
    has_no_effect = result is None if f == DEQUEUE else result is False and f != DELETE
    if has_no_effect and not is_read and response["type"] == "ok":
        return CountedKind(f"{f} without effect")
    return CountedKind(f, not is_read)


def _overwritten_keys(change: Operation) -> list[str]:
    if change["f"] == TRANSACTION:
        return [key for f, key, _ in change["value"] if f == "w"]
    return [change["key"]] if change["f"] in OVERWRITES else []
