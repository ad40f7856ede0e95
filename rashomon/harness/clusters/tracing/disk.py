"""Compares and changes real files. Holes are skipped, so a sparse file stays sparse and costs only as much as its data."""

from __future__ import annotations

import ctypes
import errno
import os
import stat
import struct
from collections.abc import Collection, Iterator
from pathlib import Path

_CHUNK_BYTES = 2**20
_AT_FDCWD, _STATX_BTIME, _STATX_BYTES, _STATX_BTIME_OFFSET = -100, 0x800, 256, 80


def regular_files(directory: Path, mount_points: Collection[Path] = ()) -> Iterator[Path]:
    """Yield the regular files below a directory, without following symbolic links or entering `mount_points`."""
    for parent, directories, names in os.walk(directory):
        directories[:] = [name for name in directories if Path(parent, name) not in mount_points]
        for name in names:
            if (path := Path(parent, name)) not in mount_points and stat.S_ISREG(path.lstat().st_mode):
                yield path


def data_chunks(descriptor: int) -> Iterator[tuple[int, bytes]]:
    """Yield the content of a file in chunks, with their offsets."""
    for start, end in _data_ranges(descriptor):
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
        for offset, data in _differences(source_file.fileno(), target_file.fileno()):
            target_file.seek(offset)
            target_file.write(data)
            target_file.flush()


def birth_time(path: Path) -> float | None:
    """Return the creation time of a file, or None if the file system or the C library does not provide it."""
    statx = getattr(ctypes.CDLL(None), "statx", None)
    status = ctypes.create_string_buffer(_STATX_BYTES)
    if statx is None or statx(_AT_FDCWD, bytes(path), 0, _STATX_BTIME, status):
        return None
    (mask,) = struct.unpack_from("I", status)
    seconds, nanoseconds = struct.unpack_from("qI", status, _STATX_BTIME_OFFSET)
    return seconds + nanoseconds / 1e9 if mask & _STATX_BTIME and seconds else None


def is_copied_up(path: Path) -> bool:
    """Return whether a file in the upper layer of an overlay began as a copy of a file in the lower layer."""
    try:
        return not {"user.overlay.origin", "trusted.overlay.origin"}.isdisjoint(os.listxattr(path))
    except OSError:
        return False


def _differences(source: int, target: int) -> Iterator[tuple[int, bytes]]:
    """Yield the chunks of `source`, with their offsets, that differ in `target`. Both files must have the same size."""
    done = 0
    for start, end in sorted([*_data_ranges(source), *_data_ranges(target)]):
        for offset in range(max(start, done), end, _CHUNK_BYTES):
            length = min(_CHUNK_BYTES, end - offset)
            if (data := os.pread(source, length, offset)) != os.pread(target, length, offset):
                yield offset, data
        done = max(done, end)


def _data_ranges(descriptor: int) -> Iterator[tuple[int, int]]:
    end = 0
    while True:
        try:
            start = os.lseek(descriptor, end, os.SEEK_DATA)
        except OSError as error:
            if error.errno == errno.ENXIO:  # only a hole follows
                return
            raise
        end = os.lseek(descriptor, start, os.SEEK_HOLE)
        yield start, end
