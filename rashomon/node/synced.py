"""Records which data a replica has synced, so that the harness can emulate a power loss by discarding everything else.

A kill alone does not expose a missing sync, because the operating system keeps the written data. So there are two
steps::

    record_syncs(directory)       in the replica, when it starts
    lose_unsynced(directory)      in the harness, after the kill: reverts each file to its last sync

Recording replaces `os.fsync` and `os.fdatasync`, so it reflects the calls that really happened. The records are kept in
the subdirectory `synced`::

    names/NAME      a hard link to the file that had this name when the directory was synced
    sizes/INODE     the size of a file at its last sync, a checksum, and its first bytes

Appended data and changes to a file's first 64 bytes can be reverted. Other overwritten bytes are kept, whether or not
they were synced.
"""

from __future__ import annotations

import os
import stat
import struct
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import Any

from rashomon.node.durable import write_all

_HEAD_BYTES = 64
_RECORD = struct.Struct(">QI")
"""The layout of a sync record: the file's size, and the checksum of the content after its first `_HEAD_BYTES` bytes."""
_ACTION_LOG_NAME = "acts.jsonl"  # the action log is evidence for the harness, so a power loss must not change it


def record_syncs(directory: Path) -> None:
    """Record every sync of this process from now on. The process must keep its files in `directory`, and change them
    from only one thread at a time.
    """
    names, sizes = _record_directories(directory)
    names.mkdir(parents=True, exist_ok=True)
    sizes.mkdir(exist_ok=True)
    for name in ("fsync", "fdatasync"):
        if hasattr(os, name):  # macOS has no `fdatasync`
            setattr(os, name, _recording(getattr(os, name), directory))


def lose_unsynced(directory: Path) -> int:
    """Revert the unsynced changes that a terminated process made in `directory`. Returns the number of bytes lost.

    Raises `FileNotFoundError` if the process did not record its syncs.
    """
    names, sizes = _record_directories(directory)
    synced = _inode_by_name(names)
    lost_bytes = 0
    for name, inode in _inode_by_name(directory).items():
        if synced.get(name) != inode:
            lost_bytes += (directory / name).stat().st_size
            (directory / name).unlink()
    for name, inode in synced.items():
        if not (directory / name).exists():
            (directory / name).hardlink_to(names / name)
        record = sizes / str(inode)
        content = (record.read_bytes() if record.exists() else b"") or _RECORD.pack(0, 0)
        synced_bytes, _ = _RECORD.unpack_from(content)
        with (directory / name).open("r+b") as file:
            written_bytes = os.fstat(file.fileno()).st_size
            lost_bytes += max(0, written_bytes - synced_bytes)
            file.write(content[_RECORD.size :])
            file.truncate(min(written_bytes, synced_bytes))
    return lost_bytes


def content_as_synced(file: Path) -> bytes | None:
    """Return the content that a file had when the process last synced it.

    Returns None if there is no record of that sync, or if the synced content has since changed anywhere but in its
    first bytes.
    """
    names, sizes = _record_directories(file.parent)
    try:
        content = file.read_bytes()
        record = (sizes / str((names / file.name).stat().st_ino)).read_bytes()
    except OSError:
        return None
    synced_bytes, checksum = _RECORD.unpack_from(record)
    rest = content[_HEAD_BYTES:synced_bytes]
    is_same = len(content) >= synced_bytes and zlib.crc32(rest) == checksum
    return record[_RECORD.size :] + rest if is_same else None


def _recording(sync: Callable[[Any], None], directory: Path) -> Callable[[Any], None]:
    """Wrap the function `sync` so that each call also records which data became durable."""
    _, sizes = _record_directories(directory)
    checksum_by_inode: dict[int, tuple[int, int]] = {}
    """Maps each inode to the file's size and checksum at its last sync."""

    def sync_and_record(file: Any) -> None:
        descriptor = file if isinstance(file, int) else file.fileno()
        status = os.fstat(descriptor)
        if stat.S_ISDIR(status.st_mode):
            sync(file)
            _record_names(directory)
            checksum_by_inode.clear()  # a new file may reuse the inode of a removed file
            return
        # Find the file by name, because the descriptor may be write-only and only Linux can reopen a descriptor.
        name = next((name for name, inode in _inode_by_name(directory).items() if inode == status.st_ino), None)
        if name is None:  # a power loss doesn't touch this file
            sync(file)
            return
        with (directory / name).open("rb", buffering=0) as readable:
            head = readable.read(_HEAD_BYTES)
            end, checksum = checksum_by_inode.get(status.st_ino, (_HEAD_BYTES, 0))
            if end > status.st_size:
                end = _HEAD_BYTES
                checksum = 0
            readable.seek(end)
            while end < status.st_size and (part := readable.read(status.st_size - end)):
                end = end + len(part)
                checksum = zlib.crc32(part, checksum)
            checksum_by_inode[status.st_ino] = end, checksum
        sync(file)
        record = os.open(sizes / str(status.st_ino), os.O_WRONLY | os.O_CREAT, 0o600)
        try:
            # Short enough that a kill cannot interrupt the write.
            write_all(record, _RECORD.pack(status.st_size, checksum) + head)
        finally:
            os.close(record)

    return sync_and_record


def _record_names(directory: Path) -> None:
    names, sizes = _record_directories(directory)
    files, recorded = _inode_by_name(directory), _inode_by_name(names)
    new = names.with_name("new")
    for name, inode in files.items():
        if recorded.get(name) != inode:
            new.unlink(missing_ok=True)
            new.hardlink_to(directory / name)
            new.replace(names / name)  # atomic, so that a kill leaves either the old or the new file
    for name in recorded.keys() - files.keys():
        (names / name).unlink()
    for removed_inode in _inode_by_name(sizes).keys() - set(map(str, files.values())):
        (sizes / removed_inode).unlink()  # another file may get this inode


def _record_directories(directory: Path) -> tuple[Path, Path]:
    return directory / "synced" / "names", directory / "synced" / "sizes"


def _inode_by_name(directory: Path) -> dict[str, int]:
    """Map the name of each regular file in the directory to its inode, leaving out the action log."""
    with os.scandir(directory) as entries:
        return {
            entry.name: entry.inode()
            for entry in entries
            if entry.is_file(follow_symlinks=False) and entry.name != _ACTION_LOG_NAME
        }
