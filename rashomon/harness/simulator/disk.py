"""The disk of a simulated replica: records that were synced survive a kill, others may be lost.

As in `rashomon.node.journal`, records gather in memory until a sync writes them. A sync that fails or is cut short by a kill
may have written the first few records. Replacing the whole journal (`compact`) happens completely or not at all.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal

from rashomon.faults.cluster import HEALTHY_DISK, DiskState
from rashomon.node.codec import decode, encode_to_keep
from rashomon.node.protocol import Record


class SyncFailed(Exception):
    """The disk can't write; the message is one sentence. The replica must stop."""


class VirtualDisk:
    """The records of one replica, each as JSON text."""

    def __init__(self) -> None:
        self.state: DiskState = HEALTHY_DISK
        self.durable: list[bytes] = []
        self.syncs = 0
        self.compactions = 0
        """How many times the whole journal was replaced."""
        self.dirty = False
        """Whether there is anything to sync."""
        self._pending: list[bytes] = []
        self._replaces = False
        """Whether the pending records replace the durable ones."""

    @property
    def size_bytes(self) -> int:
        return sum(map(len, self.durable))

    @property
    def outcome(self) -> Literal["ok", "full", "failed"]:
        """Return the outcome of a sync now."""
        if self.state.full:
            return "full"
        return "failed" if self.state.sync_fails else "ok"

    def append(self, record: Record) -> bytes:
        """Add a record, and return its text."""
        text = encode_to_keep(record)
        self._pending.append(text)
        self.dirty = True
        return text

    def compact(self, records: Sequence[Record]) -> list[bytes]:
        """Replace all earlier records by `records`, at the next sync. Returns their texts."""
        texts = [encode_to_keep(record) for record in records]
        self._pending = list(texts)
        self._replaces = self.dirty = True
        return texts

    def sync(self) -> None:
        """Write all pending records. Raises `SyncFailed`; then `tear` decides how many were written."""
        if self.outcome != "ok":
            why = "no space is left on the disk" if self.state.full else "the disk reports an error"
            raise SyncFailed(f"cannot write the journal ({why})")
        self.tear(1.0)
        self.syncs += 1

    def tear(self, share: float) -> None:
        """Write the first pending records, this share of them (0 to 1), and lose the others."""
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
        self.durable, self._pending = [], []
        self._replaces = self.dirty = False
