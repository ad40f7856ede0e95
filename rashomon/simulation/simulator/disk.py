"""The disk of a simulated replica. Synced records survive a kill, and unsynced records may be lost.

As in `rashomon.node.journal`, records stay in memory until a sync writes them. A sync that fails or is interrupted by a
kill may have written a prefix of the records. Replacing the whole journal (`compact`) is atomic.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal

from rashomon.faults.cluster import HEALTHY_DISK, DiskState
from rashomon.node.codec import decode, encode
from rashomon.node.protocol import Record


class SyncFailed(Exception):
    """A simulated disk is full or reports an error, so the replica must stop."""


class VirtualDisk:
    """The simulated journal of one replica. Each record is stored as encoded JSON."""

    def __init__(self) -> None:
        self.state: DiskState = HEALTHY_DISK
        self.durable: list[bytes] = []
        self.compactions = 0
        """How many times the whole journal was replaced."""
        self.dirty = False
        """Whether there is anything to sync."""
        self._pending: list[bytes] = []
        self._replaces = False
        """Whether the next sync replaces the durable records with the pending records, instead of appending them."""

    @property
    def size_bytes(self) -> int:
        return sum(map(len, self.durable))

    @property
    def outcome(self) -> Literal["ok", "full", "failed"]:
        """The outcome that a sync would have in the disk's current state."""
        if self.state.full:
            return "full"
        return "failed" if self.state.sync_fails else "ok"

    def append(self, record: Record) -> bytes:
        """Add a record to be written at the next sync, and return its JSON encoding."""
        text = encode(record)
        self._pending.append(text)
        self.dirty = True
        return text

    def compact(self, records: Sequence[Record]) -> list[bytes]:
        """Replace all earlier records with `records` at the next sync. Returns their JSON encodings."""
        texts = [encode(record) for record in records]
        self._pending = list(texts)
        self._replaces = self.dirty = True
        return texts

    def sync(self) -> None:
        """Write all pending records. If this raises `SyncFailed`, the caller uses `write_prefix` to keep some of them."""
        if self.outcome != "ok":
            why = "no space is left on the disk" if self.state.full else "the disk reports an error"
            raise SyncFailed(f"cannot write the journal ({why})")
        self.write_prefix(1.0)

    def write_prefix(self, share: float) -> None:
        """Make the first `share` (0 to 1) of the pending records durable, and discard the rest.

        A pending compaction is atomic: it takes effect if `share` is 1, and is discarded otherwise.
        """
        if not self._replaces:
            self.durable += self._pending[: round(share * len(self._pending))]
        elif share == 1.0:
            self.durable = self._pending
            self.compactions += 1
        self._pending = []
        self._replaces = self.dirty = False

    def records(self) -> list[Record]:
        """Return copies of all durable records, in order."""
        return [decode(text) for text in self.durable]

    def wipe(self) -> None:
        """Erase all records, synced or not."""
        self.durable = []
        self._pending = []
        self._replaces = self.dirty = False
