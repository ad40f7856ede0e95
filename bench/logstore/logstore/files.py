"""The log and the snapshot on disk."""

import os
from pathlib import Path
from typing import Any, BinaryIO

from . import records
from .bugs import Bug, Bugs

SEGMENT_BYTES = 4 * 2**20
BATCH_BYTES = 16 * 2**20


def sync_directory(directory: Path) -> None:
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def sync_file(file: BinaryIO) -> None:
    file.flush()
    os.fsync(file.fileno())


class Log:
    """Numbered segments. Only the last record of the newest one can be unsynced."""

    def __init__(self, directory: Path, bugs: Bugs) -> None:
        self.directory = directory
        self.bugs = bugs
        self.newest = max(self._numbers(), default=1)
        self._open_newest()

    def replay(self, first: int) -> dict[str, Any]:
        """Return the latest values from segment `first` onwards, and repair the end of the log."""
        numbers = list(range(first, self.newest + 1))
        if Bug.TEXT_ORDER in self.bugs:
            numbers.sort(key=self._path)
        values: dict[str, Any] = {}
        for number in numbers:
            data = self._path(number).read_bytes()
            entries, end = records.scan(data, self.bugs)
            values.update(entries)
            if end == len(data):
                continue
            if number != self.newest:
                raise records.CorruptionError(f"{self._path(number)} is damaged at byte {end}")
            if Bug.TAIL_KEPT not in self.bugs:
                self.file.truncate(end)
                self.file.seek(end)
        sync_file(self.file)
        return values

    def append(self, record: bytes) -> None:
        self.file.write(record)
        sync_file(self.file)

    def is_full(self) -> bool:
        return self.file.tell() >= SEGMENT_BYTES

    def rotate(self) -> None:
        self.close()
        self.newest += 1
        self._open_newest()

    def delete_before(self, first: int) -> None:
        for number in self._numbers():
            if number < first:
                self._path(number).unlink()

    def close(self) -> None:
        self.file.close()

    def _open_newest(self) -> None:
        self.file = self._path(self.newest).open("ab")
        sync_file(self.file)
        sync_directory(self.directory)

    def _numbers(self) -> list[int]:
        paths = self.directory.glob("log-*")
        return sorted(int(path.name.removeprefix("log-")) for path in paths)

    def _path(self, number: int) -> Path:
        return self.directory / f"log-{number}"


def write_snapshot(directory: Path, first_segment: int, values: dict[str, Any], bugs: Bugs) -> None:
    """Replace the snapshot atomically. Its first record names the segment at which replay begins."""
    temporary = directory / "snapshot.tmp"
    with temporary.open("wb") as file:
        batch = bytearray(records.encode("first segment", first_segment, bugs))
        for key, value in values.items():
            record = records.encode(key, value, bugs)
            if len(batch) + len(record) > BATCH_BYTES:
                file.write(batch)
                batch.clear()
                if Bug.BATCH_OVERFLOW in bugs:
                    continue
            batch += record
        file.write(batch)
        sync_file(file)
    temporary.replace(directory / "snapshot")
    sync_directory(directory)


def read_snapshot(directory: Path, bugs: Bugs) -> tuple[int, dict[str, Any]]:
    """Return the segment at which replay begins, and the values."""
    path = directory / "snapshot"
    if not path.exists():
        return 1, {}
    data = path.read_bytes()
    entries, end = records.scan(data, bugs)
    if not entries or end < len(data):
        raise records.CorruptionError(f"{path} is damaged at byte {end}")
    _, first_segment = entries[0]
    return first_segment, dict(entries[1:])
