"""An append-only file of records with checksums. A disk error or a damaged record ends the process."""

import json
import os
import sys
import time
import zlib
from pathlib import Path

from .config import Bug
from .messages import Message

LAZY_SYNC_SECONDS = 120
PAGE_BYTES = 4096


class Journal:
    def __init__(self, path: Path, bugs: frozenset[Bug]) -> None:
        self.bugs = bugs
        self.file = path.open("a+b")
        self.synced_at = time.monotonic()
        directory = os.open(path.parent, os.O_RDONLY)
        os.fsync(directory)
        os.close(directory)

    def recover(self) -> list[Message]:
        """Return the stored records, and remove an append that was not stored completely."""
        self.file.seek(0)
        content = self.file.read()
        page_ends = range(PAGE_BYTES - 1, len(content), PAGE_BYTES)
        hole = next((offset for offset in page_ends if not content[offset]), len(content))  # left by a power loss
        *lines, incomplete = content[:hole].split(b"\n")
        records = [_decode(line) for line in lines]
        if (end := hole - len(incomplete)) < len(content):
            self.file.truncate(end)
        os.fsync(self.file.fileno())
        return records

    def append(self, record: Message, *, sync: bool) -> None:
        payload = json.dumps(record).encode()
        try:
            self.file.write(_checksum(payload) + b" " + payload + b"\n")
            self.file.flush()
            if sync:
                self._sync()
        except OSError as error:
            print(f"cannot write the journal: {error}", flush=True)
            os._exit(1)

    def _sync(self) -> None:
        now = time.monotonic()
        if Bug.LAZY_FSYNC in self.bugs and now - self.synced_at < LAZY_SYNC_SECONDS:
            return
        os.fsync(self.file.fileno())
        self.synced_at = now


def _checksum(payload: bytes) -> bytes:
    return b"%08x" % zlib.crc32(payload)


def _decode(line: bytes) -> Message:
    checksum, _, payload = line.partition(b" ")
    if checksum != _checksum(payload):
        sys.exit("a record in the journal has a wrong checksum")
    record: Message = json.loads(payload)
    return record
