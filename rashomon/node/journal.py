"""The write-ahead log of a replica. Appended records become durable when `sync` returns, and not earlier.

Unsynced records are kept only in this process's memory, so a kill always loses them. If they were written to the file,
the operating system's page cache would hide the bug of a protocol that replies before it syncs.

The file consists of an eight-byte magic number, the count of durable records (8 bytes), and one frame for each record::

    magic (4 bytes)  length (4)  number (8)  checksum (4)  payload (length bytes of JSON)

All integers are big-endian. `number` is the record's index, starting at 0. The checksum is the CRC32 of length, number
and payload. A frame's magic number has bytes that never occur in ASCII JSON, so recovery can search for it.

Recovery reads up to the first incomplete or damaged frame, and then distinguishes three cases:

- There are fewer records than the durable count. Opening fails with `JournalCorrupt`, because a replica that has
  forgotten records could break its promises to other replicas.
- An intact frame follows the damaged frame. Opening fails for the same reason.
- Otherwise, the rest of the file is a partial write that was never acknowledged, and is truncated.

The durable count is written after each sync, before any output that depends on the records leaves the replica. The
count itself is not synced, since that would double the cost of a sync. It is exact after a kill, because the operating
system still has it, and it reaches the disk with the next sync.

Recovery can therefore be wrong in two cases, both after a power loss. First, the count may be one sync behind, so the
loss of the last synced records goes unnoticed. Second, a partial write can look like corruption, because its pages
reach the disk in any order. Opening then fails, which is safe.
"""

from __future__ import annotations

import json
import os
import struct
import zlib
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple, Self

from rashomon.node.durable import replace_file, sync_data, write_all
from rashomon.node.protocol import Record

_FILE_MAGIC = b"\x89RASHJ2\n"
_COUNT = struct.Struct(">Q")
_FILE_HEADER_BYTES = len(_FILE_MAGIC) + _COUNT.size
_FRAME_MAGIC = b"\xf5\xfa\xce\xfd"
_HEADER = struct.Struct(">4sIQI")
_CHECKED = struct.Struct(">IQ")


class JournalCorrupt(Exception):
    """Durable records in the journal are damaged or missing. The message names the file and the byte offset."""


class JournalFailed(Exception):
    """A sync of the journal failed, so it is unknown which records are durable. The replica must stop."""


class Journal:
    """A write-ahead log in one file. Not thread-safe. After `JournalFailed`, the only valid operation is `close`."""

    def __init__(self, path: Path, record_count: int, truncated_bytes: int) -> None:
        self.path = path
        self.record_count = record_count
        """The number of records in the journal, including unsynced records."""
        self.truncated_bytes = truncated_bytes
        """The size of the partial write that was truncated when the journal was opened."""
        self.syncs = 0
        self._descriptor = os.open(path, os.O_WRONLY)
        self.size_bytes = os.lseek(self._descriptor, 0, os.SEEK_END)
        """The size of the file, as of the last sync."""
        self._pending = bytearray()
        self._replaces = False
        """Whether the next sync replaces the whole file by `_pending`, instead of appending it."""
        self._failed = False

    @classmethod
    def create(cls, path: Path) -> Self:
        """Create an empty journal, durably. Replaces any existing file."""
        replace_file(path, _file_header(0))
        return cls(path, 0, 0)

    @classmethod
    def open(cls, path: Path) -> tuple[Self, list[Record]]:
        """Open the journal at `path`, truncating any partial write at its end. Returns the journal and its records in
        order.

        Raises `JournalCorrupt` if the file is missing or damaged, or has lost durable records.
        """
        try:
            data = path.read_bytes()
        except FileNotFoundError as error:
            raise JournalCorrupt(
                f"{path}: the journal is missing, although this replica had one: provision the replica again"
            ) from error
        records, end = _recover(data, path)
        if end < len(data):
            _truncate(path, end)
        journal = cls(path, len(records), len(data) - end)
        # The last records may come from a process that was killed before it could sync them.
        sync_data(journal._descriptor)
        journal._write_durable_count()
        return journal, records

    @property
    def dirty(self) -> bool:
        """Whether there is anything to sync."""
        return self._replaces or bool(self._pending)

    def append(self, record: Record) -> None:
        """Add a record, which is durable after the next `sync`. Raises `TypeError` or `ValueError` if it isn't JSON."""
        self._pending += _frame(self.record_count, record)
        self.record_count += 1

    def compact(self, records: Iterable[Record]) -> None:
        """Replace all earlier records by `records`, atomically, at the next `sync`."""
        frames = [_frame(number, record) for number, record in enumerate(records)]
        self._pending = bytearray(_file_header(len(frames)) + b"".join(frames))
        self._replaces = True
        self.record_count = len(frames)

    def sync(self) -> None:
        """Make all records durable. Raises `JournalFailed`."""
        if self._failed:
            raise JournalFailed(f"{self.path}: an earlier sync failed, so the journal can no longer be trusted")
        if not self.dirty:
            return
        try:
            if self._replaces:
                self._replace_file()
            else:
                write_all(self._descriptor, self._pending)
                sync_data(self._descriptor)
                self.size_bytes += len(self._pending)
            self._write_durable_count()
        except OSError as error:
            # Never retry: a second sync could succeed without writing the data that the first sync lost.
            self._failed = True
            raise JournalFailed(f"{self.path}: cannot write the journal ({error.strerror or error})") from error
        self._pending.clear()
        self._replaces = False
        self.syncs += 1

    def close(self) -> None:
        """Close the file. Records that aren't synced are lost. Idempotent."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1

    def _write_durable_count(self) -> None:
        """Store the current record count in the file header as the durable count. Call this directly after a sync."""
        os.pwrite(self._descriptor, _COUNT.pack(self.record_count), len(_FILE_MAGIC))

    def _replace_file(self) -> None:
        replace_file(self.path, bytes(self._pending))
        os.close(self._descriptor)
        self._descriptor = -1  # if the next line fails, `close` must not close another file that got the same number
        self._descriptor = os.open(self.path, os.O_WRONLY)
        self.size_bytes = os.lseek(self._descriptor, 0, os.SEEK_END)


def _file_header(durable_count: int) -> bytes:
    return _FILE_MAGIC + _COUNT.pack(durable_count)


class _Frame(NamedTuple):
    number: int
    payload: bytes
    end: int


def encode(value: object) -> bytes:
    """The value as JSON text. Raises `TypeError` or `ValueError` if it isn't a JSON value."""
    return json.dumps(value, separators=(",", ":"), allow_nan=False).encode("ascii")


def _frame(number: int, record: Record) -> bytes:
    payload = encode(record)
    return _HEADER.pack(_FRAME_MAGIC, len(payload), number, _checksum(number, payload)) + payload


def _checksum(number: int, payload: bytes) -> int:
    return zlib.crc32(payload, zlib.crc32(_CHECKED.pack(len(payload), number)))


def _recover(data: bytes, path: Path) -> tuple[list[Record], int]:
    """Parse a journal's content. Returns the records, and the offset at which the last intact frame ends."""
    if not data.startswith(_FILE_MAGIC) or len(data) < _FILE_HEADER_BYTES:
        raise JournalCorrupt(
            f"{path}: this is not a journal, or its first bytes are damaged: provision the replica again"
        )
    records: list[Record] = []
    offset = _FILE_HEADER_BYTES
    while offset < len(data):
        frame = _intact_frame(data, offset)
        if frame is None:
            later = _next_intact_frame(data, offset + 1)
            if later is None:
                break
            raise JournalCorrupt(
                f"{path}: record {len(records)} at byte {offset} is damaged, and intact records follow it at byte {later}: "
                f"provision the replica again"
            )
        if frame.number != len(records):
            raise JournalCorrupt(
                f"{path}: found record {frame.number} at byte {offset}, but expected record {len(records)}: "
                f"provision the replica again"
            )
        records.append(json.loads(frame.payload))
        offset = frame.end
    (durable_count,) = _COUNT.unpack_from(data, len(_FILE_MAGIC))
    if len(records) < durable_count:
        raise JournalCorrupt(
            f"{path}: the journal ends after {len(records)} records at byte {offset}, but {durable_count} were durable: "
            f"provision the replica again"
        )
    return records, offset


def is_damaged(data: bytes) -> bool:
    """Return whether opening a journal with this content would raise `JournalCorrupt`."""
    try:
        _recover(data, Path("journal"))
    except JournalCorrupt:
        return True
    return False


def _intact_frame(data: bytes, offset: int) -> _Frame | None:
    """Return the frame that begins at `offset`, or None if it is incomplete or its checksum is wrong."""
    if len(data) - offset < _HEADER.size:
        return None
    magic, length, number, checksum = _HEADER.unpack_from(data, offset)
    begin = offset + _HEADER.size
    if magic != _FRAME_MAGIC or length > len(data) - begin:
        return None
    payload = data[begin : begin + length]
    return _Frame(number, payload, begin + length) if _checksum(number, payload) == checksum else None


def _next_intact_frame(data: bytes, offset: int) -> int | None:
    """Return the offset of the first intact frame at or after `offset`, or None if there is no such frame."""
    while (offset := data.find(_FRAME_MAGIC, offset)) >= 0:
        if _intact_frame(data, offset) is not None:
            return offset
        offset += 1
    return None


def _truncate(path: Path, end: int) -> None:
    descriptor = os.open(path, os.O_WRONLY)
    try:
        os.ftruncate(descriptor, end)
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
