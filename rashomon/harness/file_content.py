"""Compares and changes real files. Holes are skipped, so a sparse file stays sparse and costs only as much as its data."""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Collection, Iterator
from pathlib import Path

_CHUNK_BYTES = 2**20


def regular_files(directory: Path, mount_points: Collection[Path] = ()) -> Iterator[Path]:
    """Yield the regular files below a directory, without following symbolic links or entering `mount_points`."""
    for parent, directories, names in os.walk(directory):
        directories[:] = [name for name in directories if Path(parent, name) not in mount_points]
        for name in names:
            if (path := Path(parent, name)) not in mount_points and stat.S_ISREG(path.lstat().st_mode):
                yield path


def data_chunks(descriptor: int) -> Iterator[tuple[int, bytes]]:
    """Yield the content of a file in chunks, with their offsets."""
    for start, end in _data_ranges(descriptor, 0, os.fstat(descriptor).st_size):
        for offset in range(start, end, _CHUNK_BYTES):
            yield offset, os.pread(descriptor, min(_CHUNK_BYTES, end - offset), offset)


def have_same_content(first: Path, second: Path) -> bool:
    if first.stat().st_size != second.stat().st_size:
        return False
    with first.open("rb") as first_file, second.open("rb") as second_file:
        return next(_differences(first_file.fileno(), second_file.fileno()), None) is None


def copy_content(source: Path, target: Path) -> None:
    """Copy the content of `source` into `target`, writing only the parts that differ. `target` keeps its inode and its
    hard links.
    """
    target.touch()
    with source.open("rb") as source_file, target.open("r+b") as target_file:
        target_file.truncate(source.stat().st_size)
        copy_range(source_file.fileno(), target_file.fileno())


def copy_range(source: int, target: int, start: int = 0, end: int | None = None) -> None:
    """Give a range of `target` the content that `source` has there. `target` does not grow."""
    for offset, data in _differences(source, target, start, end):
        if os.pwrite(target, data, offset) < len(data):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def _differences(source: int, target: int, start: int = 0, end: int | None = None) -> Iterator[tuple[int, bytes]]:
    """Yield the chunks of a range of `source`, with their offsets, that differ in `target`, as far as `target` reaches."""
    size = os.fstat(target).st_size
    end = size if end is None else min(end, size)
    ranges = [(start, end)]
    if end - start > _CHUNK_BYTES:  # otherwise it is faster to read the holes
        ranges = sorted([*_data_ranges(source, start, end), *_data_ranges(target, start, end)])
    for first, last in ranges:
        for offset in range(max(first, start), last, _CHUNK_BYTES):
            length = min(_CHUNK_BYTES, last - offset)
            if (data := os.pread(source, length, offset)) != os.pread(target, length, offset):
                yield offset, data
        start = max(start, last)


def _data_ranges(descriptor: int, start: int, end: int) -> Iterator[tuple[int, int]]:
    try:
        while (start := os.lseek(descriptor, start, os.SEEK_DATA)) < end:
            hole = os.lseek(descriptor, start, os.SEEK_HOLE)
            yield start, min(hole, end)
            start = hole
    except OSError as error:
        if error.errno != errno.ENXIO:  # only a hole follows
            raise
