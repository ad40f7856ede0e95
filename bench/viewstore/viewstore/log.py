"""The durable state of a replica: its promise, its log, and the data that the committed entries produce."""

import logging
from collections.abc import Iterator
from typing import Any

from .config import Bug, Message
from .disk import DamagedFileError, Disk
from .machine import NO_OPERATION, Machine

CHECKPOINT_RECORDS = 400
RETAINED_ENTRIES = 100


class Log:
    """Entries are numbered from 1. Those up to `base` have been compacted, and those up to `applied` are committed.

    `promised` is the highest view that this replica has joined. `view` is the view whose primary the entries are from:
    they are a prefix of its log, and include everything with which it began the view.
    """

    def __init__(self, bugs: frozenset[Bug]) -> None:
        self.bugs = bugs
        self.machine = Machine(bugs)
        self.promised = 0
        self.view = 0
        self.base = 0
        self.applied = 0
        self._entries: list[Message] = []
        self._disk = Disk(bugs)
        self._recover()

    @property
    def last(self) -> int:
        return self.base + len(self._entries)

    def between(self, start: int, end: int) -> list[Message]:
        """Return the entries after `start`, up to and including `end`."""
        return self._entries[start - self.base : end - self.base]

    def promise(self, view: int) -> None:
        self.promised = view
        self._disk.append({"promised": view})
        self.sync()

    def append(self, entry: Message) -> None:
        self._disk.append({"start": self.last, "entries": [entry]})
        self._entries.append(entry)

    def sync(self) -> None:
        self._disk.sync()

    def export(self, start: int) -> Message:
        """Return everything that a replica needs to copy this log, if it has applied the entries up to `start`."""
        if start >= self.base:
            return {"start": start, "entries": self.between(start, self.last)}
        return self._snapshot()

    def adopt(self, view: int, exported: Message) -> None:
        """Durably and atomically replace the entries that are not known to be committed with those of another log."""
        installs_snapshot = exported["start"] > self.applied
        if installs_snapshot:
            self._install(exported)
            logging.info("installed a snapshot at entry %d", self.applied)
        entries = exported["entries"][self.applied - exported["start"] :]
        self._replace(self.applied, entries)
        self.view = view
        if installs_snapshot and Bug.SNAPSHOT_NOT_SAVED not in self.bugs:
            self._save_checkpoint()
        else:
            self._disk.append({"view": view, "start": self.applied, "entries": entries})
            self.sync()

    def commit(self, index: int) -> Iterator[tuple[int, Any]]:
        """Apply the entries up to `index`, and yield the number and the result of each."""
        for entry in self.between(self.applied, max(index, self.applied)):
            self.applied += 1
            yield self.applied, self.machine.apply(entry)

    def compact_if_due(self) -> None:
        """Write a checkpoint once the log is long, also in relation to the cost of the checkpoint."""
        if self._disk.log_records < CHECKPOINT_RECORDS:
            return
        if self._disk.log_bytes < self._disk.checkpoint_bytes // 4:
            return
        self._save_checkpoint()
        base = max(self.base, self.applied - RETAINED_ENTRIES)
        self._entries = self.between(base, self.last)
        self.base = base

    def _snapshot(self) -> Message:
        return {"state": self.machine.dump(), "start": self.applied, "entries": self.between(self.applied, self.last)}

    def _install(self, snapshot: Message) -> None:
        self.machine.load(snapshot["state"])
        self.base = snapshot["start"]
        self.applied = snapshot["start"]
        self._entries = []

    def _replace(self, start: int, entries: list[Message]) -> None:
        self._entries[start - self.base :] = entries

    def _save_checkpoint(self) -> None:
        self._disk.save_checkpoint({**self._snapshot(), "promised": self.promised, "view": self.view})
        logging.info("wrote a checkpoint at entry %d", self.applied)

    def _recover(self) -> None:
        checkpoint, records = self._disk.recover()
        if checkpoint is not None:
            self._install(checkpoint)
            self._replay(checkpoint)
        for record in records:
            self._replay(record)
        logging.info("recovered view %d with entries up to %d", self.view, self.last)

    def _replay(self, record: Message) -> None:
        self.promised = record.get("promised", self.promised)
        self.view = record.get("view", self.view)
        if "entries" not in record:
            return
        missing = record["start"] - self.last
        if missing > 0:
            if Bug.DAMAGED_RECORDS_SKIPPED not in self.bugs:
                raise DamagedFileError(f"the log has a gap after entry {self.last}")
            self._entries.extend([NO_OPERATION] * missing)
        self._replace(record["start"], record["entries"])
