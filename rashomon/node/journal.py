"""The write-ahead log of a replica: records in order, durable when `sync` returns and not before.

Records that aren't synced yet are only in the memory of this process, so that a kill certainly loses them. Otherwise the
operating system's page cache would hide the mistake of a protocol that answers before it has synced.

The file is an eight-byte magic number, the number of durable records (8 bytes), then one frame for each record::

    magic (4 bytes)  length (4)  number (8)  checksum (4)  payload (length bytes of JSON)

All integers are big-endian. `number` counts the records of the file from 0; the checksum is the CRC32 of length, number
and payload. The magic number of a frame has bytes that JSON text in ASCII never has, so it can be searched for.

Recovery reads up to the first incomplete or damaged frame:

    fewer records than were durable    opening fails (`JournalCorrupt`): a replica that has forgotten records would lie to the
                                       others
    a whole frame follows              opening fails for the same reason
    else                               the rest is the torn end of a write that was never confirmed, and is cut off

The number of durable records is written after each sync, and before anything that depends on the records leaves. It isn't
synced itself, which would double the time of a sync: after a kill it is exact, since the operating system still has it; the
next sync brings it to the disk. So two cases are misjudged, both only after a loss of power. The number may be that of the
sync before the last one: if the disk has also lost the last records, they are cut off. And a torn write can look like damage,
because its pages reach the disk in any order: opening fails, to be safe.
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
    """Durable records are damaged or missing; the message is one sentence with the file and the byte."""


class JournalFailed(Exception):
    """A sync failed, so it is unknown which records are durable; the message is one sentence. The replica must stop."""


class Journal:
    """A journal in one file. For one thread at a time. After `JournalFailed` it can only be closed."""

    def __init__(self, path: Path, record_count: int, truncated_bytes: int) -> None:
        self.path = path
        self.record_count = record_count
        """The number of records, with those that aren't synced yet."""
        self.truncated_bytes = truncated_bytes
        """The length of the torn end that was cut off when the journal was opened."""
        self.syncs = 0
        self._descriptor = os.open(path, os.O_WRONLY)
        self._durable_bytes = os.lseek(self._descriptor, 0, os.SEEK_END)
        self._pending = bytearray()
        self._replaces = False
        """Whether the next sync replaces the whole file by `_pending`, instead of appending it."""
        self._failed = False

    @classmethod
    def create(cls, path: Path) -> Self:
        """Create an empty journal, durably. Replaces an existing one."""
        replace_file(path, _file_header(0))
        return cls(path, 0, 0)

    @classmethod
    def open(cls, path: Path) -> tuple[Self, list[Record]]:
        """Open the journal at `path`, and cut off a torn end. Returns it with all of its records, in order.

        Raises `JournalCorrupt` if the file is missing or damaged, or has lost durable records.
        """
        try:
            data = path.read_bytes()
        except FileNotFoundError as error:
            raise JournalCorrupt(
                f"{path}: the journal is gone, although this replica had one: provision the replica anew"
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

    @property
    def size_bytes(self) -> int:
        """The size of the file, as of the last sync."""
        return self._durable_bytes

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
            raise JournalFailed(f"{self.path}: the journal failed before and can't be trusted any more")
        if not self.dirty:
            return
        try:
            if self._replaces:
                self._replace_file()
            else:
                write_all(self._descriptor, self._pending)
                sync_data(self._descriptor)
                self._durable_bytes += len(self._pending)
            self._write_durable_count()
        except OSError as error:
            # Never try again: a second sync could succeed without writing what the first one has lost.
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
        """Write how many records are durable: all of them. To be called directly after a sync."""
        os.pwrite(self._descriptor, _COUNT.pack(self.record_count), len(_FILE_MAGIC))

    def _replace_file(self) -> None:
        replace_file(self.path, bytes(self._pending))
        os.close(self._descriptor)
        self._descriptor = -1  # if the next line fails, `close` must not close another file that got the same number
        self._descriptor = os.open(self.path, os.O_WRONLY)
        self._durable_bytes = os.lseek(self._descriptor, 0, os.SEEK_END)


def _file_header(durable_count: int) -> bytes:
    return _FILE_MAGIC + _COUNT.pack(durable_count)


class _Frame(NamedTuple):
    number: int
    payload: bytes
    end: int


def _frame(number: int, record: Record) -> bytes:
    payload = json.dumps(record, separators=(",", ":"), allow_nan=False).encode("ascii")
    return _HEADER.pack(_FRAME_MAGIC, len(payload), number, _checksum(number, payload)) + payload


def _checksum(number: int, payload: bytes) -> int:
    return zlib.crc32(payload, zlib.crc32(_CHECKED.pack(len(payload), number)))


def _recover(data: bytes, path: Path) -> tuple[list[Record], int]:
    """The records, and the offset at which the last whole frame ends."""
    if not data.startswith(_FILE_MAGIC) or len(data) < _FILE_HEADER_BYTES:
        raise JournalCorrupt(
            f"{path}: this is not a journal, or its first bytes are damaged: provision the replica anew"
        )
    records: list[Record] = []
    offset = _FILE_HEADER_BYTES
    while offset < len(data):
        frame = _whole_frame(data, offset)
        if frame is None:
            later = _next_whole_frame(data, offset + 1)
            if later is None:
                break
            raise JournalCorrupt(
                f"{path}: record {len(records)} at byte {offset} is damaged, and whole records follow it at byte {later}: "
                f"provision the replica anew"
            )
        if frame.number != len(records):
            raise JournalCorrupt(
                f"{path}: at byte {offset} stands record {frame.number} instead of {len(records)}: "
                f"provision the replica anew"
            )
        records.append(json.loads(frame.payload))
        offset = frame.end
    (durable_count,) = _COUNT.unpack_from(data, len(_FILE_MAGIC))
    if len(records) < durable_count:
        raise JournalCorrupt(
            f"{path}: the journal ends after {len(records)} records at byte {offset}, but {durable_count} were durable: "
            f"provision the replica anew"
        )
    return records, offset


def is_damaged(data: bytes) -> bool:
    """Whether a journal with this content can't be opened."""
    try:
        _recover(data, Path("journal"))
    except JournalCorrupt:
        return True
    return False


def _whole_frame(data: bytes, offset: int) -> _Frame | None:
    """The frame that begins at `offset`, if it is complete and its checksum is right."""
    if len(data) - offset < _HEADER.size:
        return None
    magic, length, number, checksum = _HEADER.unpack_from(data, offset)
    begin = offset + _HEADER.size
    if magic != _FRAME_MAGIC or length > len(data) - begin:
        return None
    payload = data[begin : begin + length]
    return _Frame(number, payload, begin + length) if _checksum(number, payload) == checksum else None


def _next_whole_frame(data: bytes, offset: int) -> int | None:
    """The offset where the next whole frame begins, from `offset` on."""
    while (offset := data.find(_FRAME_MAGIC, offset)) >= 0:
        if _whole_frame(data, offset) is not None:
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
