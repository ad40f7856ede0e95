"""The files of a replica: `checkpoint`, and `log.N` with the records that were written after checkpoint N."""

import json
import logging
import os
import struct
import time
import zlib
from pathlib import Path

from .config import Bug, Message
from .process import die

# A record is the length and checksum of its body, the checksum of these two, and the body.
_FIELDS = struct.Struct("!II")
_CHECKSUM = struct.Struct("!I")
_HEADER_BYTES = _FIELDS.size + _CHECKSUM.size
_PAGE_BYTES = 4096
_LAZY_SYNC_SECONDS = 120
_CHECKPOINT = Path("checkpoint")


class DamagedFileError(Exception):
    """A file does not hold what was written to it."""


def _encode(record: Message) -> bytes:
    body = json.dumps(record, separators=(",", ":")).encode()
    fields = _FIELDS.pack(len(body), zlib.crc32(body))
    return fields + _CHECKSUM.pack(zlib.crc32(fields)) + body


def _decode(data: bytes, offset: int) -> tuple[Message, int] | None:
    """Return the record at `offset` and its end, or None if the record was not stored completely."""
    start = offset + _HEADER_BYTES
    if start > len(data):
        return None
    fields = data[offset : offset + _FIELDS.size]
    (header_checksum,) = _CHECKSUM.unpack_from(data, offset + _FIELDS.size)
    if zlib.crc32(fields) != header_checksum:
        if _lacks_page(data, offset, start):
            return None
        raise DamagedFileError(f"wrong checksum of the header at byte {offset}")
    length, body_checksum = _FIELDS.unpack(fields)
    end = start + length
    if end > len(data):
        return None
    body = data[start:end]
    if zlib.crc32(body) != body_checksum:
        if _lacks_page(data, start, end):
            return None
        raise DamagedFileError(f"wrong checksum of the record at byte {offset}")
    return json.loads(body), end


def _lacks_page(data: bytes, start: int, end: int) -> bool:
    """Return whether a range has zeros up to the end of a page, as a power loss leaves them in an unsynced append."""
    pages = range(start - start % _PAGE_BYTES, end, _PAGE_BYTES)
    return not all(any(data[max(start, page) : page + _PAGE_BYTES]) for page in pages)


def _sync_directory() -> None:
    descriptor = os.open(".", os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


class Disk:
    """Stores records in the working directory. A failed write or sync ends the process."""

    def __init__(self, bugs: frozenset[Bug]) -> None:
        self.bugs = bugs
        self.generation = 0
        self.checkpoint_bytes = 0
        self.log_bytes = 0
        self.log_records = 0
        self._unwritten: list[bytes] = []
        self._synced_at = time.monotonic()

    def recover(self) -> tuple[Message | None, list[Message]]:
        """Return the checkpoint and the records after it, and open the log for appending."""
        checkpoint = self._read_checkpoint()
        path = self._log_path()
        data = path.read_bytes() if path.exists() else b""
        records, end = self._parse_log(data)
        self._open_log(end)
        self.log_records = len(records)
        return checkpoint, records

    def append(self, record: Message) -> None:
        """Add a record, which is durable after the next `sync`."""
        encoded = _encode(record)
        self._unwritten.append(encoded)
        self.log_bytes += len(encoded)
        self.log_records += 1

    def sync(self) -> None:
        if not self._unwritten:
            return
        data = b"".join(self._unwritten)
        self._unwritten.clear()
        try:
            self._log.write(data)
            self._log.flush()
            self._sync_log()
        except OSError as error:
            die(error)

    def save_checkpoint(self, checkpoint: Message) -> None:
        """Atomically replace the previous checkpoint and all records."""
        self.generation += 1
        data = _encode({**checkpoint, "generation": self.generation})
        temporary = _CHECKPOINT.with_suffix(".tmp")
        try:
            with temporary.open("wb") as file:
                file.write(data)
                file.flush()
                os.fsync(file.fileno())
            temporary.replace(_CHECKPOINT)
            self._log.close()
            self._open_log(0)
        except OSError as error:
            die(error)
        self._unwritten.clear()
        self.checkpoint_bytes = len(data)
        self.log_records = 0

    def _log_path(self) -> Path:
        return Path(f"log.{self.generation}")

    def _open_log(self, length: int) -> None:
        """Open the current log, cut off an incomplete last record, and remove older logs."""
        path = self._log_path()
        self._log = path.open("ab")
        if self._log.tell() > length:
            self._log.truncate(length)
        os.fsync(self._log.fileno())
        _sync_directory()
        self.log_bytes = length
        for other in Path().glob("log.*"):
            if other != path:
                other.unlink()

    def _sync_log(self) -> None:
        now = time.monotonic()
        if Bug.LAZY_FSYNC in self.bugs and now - self._synced_at < _LAZY_SYNC_SECONDS:
            return
        os.fdatasync(self._log.fileno())
        self._synced_at = now

    def _read_checkpoint(self) -> Message | None:
        if not _CHECKPOINT.exists():
            return None
        decoded = _decode(_CHECKPOINT.read_bytes(), 0)
        if decoded is None:
            raise DamagedFileError("the checkpoint is incomplete")
        checkpoint, self.checkpoint_bytes = decoded
        self.generation = checkpoint["generation"]
        return checkpoint

    def _parse_log(self, data: bytes) -> tuple[list[Message], int]:
        records: list[Message] = []
        offset = 0
        while True:
            try:
                decoded = _decode(data, offset)
            except DamagedFileError:
                if Bug.DAMAGED_RECORDS_SKIPPED not in self.bugs:
                    raise
                offset += 1
                continue
            if decoded is None:
                logging.info("read %d records from %s", len(records), self._log_path())
                return records, offset
            record, offset = decoded
            records.append(record)
