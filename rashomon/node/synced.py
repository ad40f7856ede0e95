"""What a process has synced to its disk, so that everything else can be taken away: a loss of power that hits one replica.

After a kill the operating system still has what was written to files, so a replica that forgets a sync loses nothing::

    record_syncs(folder)       in the replica, when it starts
    lose_unsynced(folder)      in the harness, after the kill: the folder is as of its last syncs

`os.fsync` and `os.fdatasync` themselves are replaced. So what counts is which calls took place, not what the code above them
believes. The folder `synced` in the replica's folder remembers

    names/NAME      a link to the file that had this name when the folder was synced
    sizes/INODE     the size of a file when it was synced, a checksum, and its first bytes

Files may grow, and their first bytes may be written over. Other bytes that were written over stay as they are, synced or not.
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
"""The size of a file, and the checksum of what follows its first bytes."""
_FOR_THE_HARNESS = "acts.jsonl"  # what the replica did, see `rashomon.node.acts`: evidence that no fault may take away


def record_syncs(folder: Path) -> None:
    """Record every sync of this process from now on. `folder` has all of its files, which one thread at a time changes."""
    names, sizes = _records(folder)
    names.mkdir(parents=True, exist_ok=True)
    sizes.mkdir(exist_ok=True)
    for name in ("fsync", "fdatasync"):
        if hasattr(os, name):  # macOS has no `fdatasync`
            setattr(os, name, _recording(getattr(os, name), folder))


def lose_unsynced(folder: Path) -> int:
    """Undo what a process that has ended had changed in `folder` and not synced. Returns how many bytes were lost.

    Raises `FileNotFoundError` if the process didn't record its syncs.
    """
    names, sizes = _records(folder)
    synced, lost_bytes = _files(names), 0
    for name, inode in _files(folder).items():
        if synced.get(name) != inode:
            lost_bytes += (folder / name).stat().st_size
            (folder / name).unlink()
    for name, inode in synced.items():
        if not (folder / name).exists():
            (folder / name).hardlink_to(names / name)
        record = sizes / str(inode)
        content = (record.read_bytes() if record.exists() else b"") or _RECORD.pack(0, 0)
        synced_bytes, _ = _RECORD.unpack_from(content)
        with (folder / name).open("r+b") as file:
            written_bytes = os.fstat(file.fileno()).st_size
            lost_bytes += max(0, written_bytes - synced_bytes)
            file.write(content[_RECORD.size :])
            file.truncate(min(written_bytes, synced_bytes))
    return lost_bytes


def content_as_synced(file: Path) -> bytes | None:
    """Return the content of a file when the process last synced it.

    None if that isn't known, or if the file has been changed since by anything but writes to its first bytes and its end.
    """
    names, sizes = _records(file.parent)
    try:
        content, record = file.read_bytes(), (sizes / str((names / file.name).stat().st_ino)).read_bytes()
    except OSError:
        return None
    synced_bytes, checksum = _RECORD.unpack_from(record)
    rest = content[_HEAD_BYTES:synced_bytes]
    is_same = len(content) >= synced_bytes and zlib.crc32(rest) == checksum
    return record[_RECORD.size :] + rest if is_same else None


def _recording(sync: Callable[[Any], None], folder: Path) -> Callable[[Any], None]:
    """Return `sync`, followed by a record of what it has made durable."""
    _, sizes = _records(folder)
    checked: dict[int, tuple[int, int]] = {}
    """By inode: the size of the file at its last sync, and the checksum."""

    def sync_and_record(file: Any) -> None:
        descriptor = file if isinstance(file, int) else file.fileno()
        status = os.fstat(descriptor)
        if stat.S_ISDIR(status.st_mode):
            sync(file)
            _record_names(folder)
            checked.clear()  # another file may get an inode that was free by now
            return
        # The descriptor itself may be for writing only, and only Linux can open a file again by its descriptor.
        name = next((name for name, inode in _files(folder).items() if inode == status.st_ino), None)
        if name is None:  # a power loss doesn't touch this file
            sync(file)
            return
        with (folder / name).open("rb", buffering=0) as readable:
            head = readable.read(_HEAD_BYTES)
            end, checksum = checked.get(status.st_ino, (_HEAD_BYTES, 0))
            if end > status.st_size:
                end, checksum = _HEAD_BYTES, 0
            readable.seek(end)
            while end < status.st_size and (part := readable.read(status.st_size - end)):
                end, checksum = end + len(part), zlib.crc32(part, checksum)
            checked[status.st_ino] = end, checksum
        sync(file)
        record = os.open(sizes / str(status.st_ino), os.O_WRONLY | os.O_CREAT, 0o600)
        try:
            write_all(record, _RECORD.pack(status.st_size, checksum) + head)  # so short that a kill can't cut it
        finally:
            os.close(record)

    return sync_and_record


def _record_names(folder: Path) -> None:
    names, sizes = _records(folder)
    files, recorded = _files(folder), _files(names)
    new = names.with_name("new")
    for name, inode in files.items():
        if recorded.get(name) != inode:
            new.unlink(missing_ok=True)
            new.hardlink_to(folder / name)
            new.replace(names / name)  # at once: a kill must find the old file or the new one
    for name in recorded.keys() - files.keys():
        (names / name).unlink()
    for gone in _files(sizes).keys() - set(map(str, files.values())):
        (sizes / gone).unlink()  # another file may get this inode


def _records(folder: Path) -> tuple[Path, Path]:
    return folder / "synced" / "names", folder / "synced" / "sizes"


def _files(folder: Path) -> dict[str, int]:
    """Return the inode of each file."""
    with os.scandir(folder) as entries:
        return {
            entry.name: entry.inode()
            for entry in entries
            if entry.is_file(follow_symlinks=False) and entry.name != _FOR_THE_HARNESS
        }
