"""Watches a local replica for new log lines and for file changes in its directory.

`poll` never blocks. It returns the events since the previous call, or since the watch was created.
"""

from __future__ import annotations

import ctypes
import errno
import os
import struct
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from rashomon.faults.cluster import ClusterError

_MAX_READ_BYTES = 256 * 1024
"""The size limit in bytes for one `poll` and for one log line, so that a replica that floods its log cannot exhaust the
memory of the harness.
"""

# Constants from <sys/inotify.h>.
_CHANGES = {0x100: "created", 0x2: "written", 0x80: "replaced", 0x40: "removed", 0x200: "removed"}
_NEW_NAME, _IS_DIRECTORY, _WATCH_ENDED, _OVERFLOW = 0x100 | 0x80, 0x40000000, 0x8000, 0x4000
_EVENT = struct.Struct("iIII")


class LogWatch:
    """Reads the lines that are appended to a log after the watch was created."""

    def __init__(self, path: Path) -> None:
        self._file = path.open("rb", buffering=0)
        size = self._file.seek(0, os.SEEK_END)
        self._is_in_old_line = size > 0 and os.pread(self._file.fileno(), 1, size - 1) != b"\n"
        """Whether the watch started in the middle of a line. The rest of that line is skipped, because a partial secret
        could not be redacted.
        """
        self._unfinished = b""
        self.is_behind = False
        """Whether the last `poll` hit the size limit, so that more data may be waiting."""

    def poll(self) -> list[str]:
        new = self._file.read(_MAX_READ_BYTES)
        self.is_behind = len(new) == _MAX_READ_BYTES
        if self._is_in_old_line:
            _, line_break, new = new.partition(b"\n")
            self._is_in_old_line = not line_break
        whole, _, unfinished = (self._unfinished + new).rpartition(b"\n")
        self._unfinished = unfinished[-_MAX_READ_BYTES:]
        return whole.decode("utf-8", "replace").splitlines()

    def close(self) -> None:
        self._file.close()


class DirectoryWatch:
    """Reports file changes in a directory tree as pairs such as `("replaced", "data/dump")`. Uses inotify, and so needs
    Linux.

    Raises `ClusterError` if the system's inotify limits are reached.
    """

    def __init__(self, directory: Path) -> None:
        self._libc = ctypes.CDLL(None, use_errno=True)
        self._root = directory
        self._directory_by_watch: dict[int, Path] = {}
        """Maps each inotify watch descriptor to its directory, relative to the root."""
        self.is_behind = False
        self._inotify = self._libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        if self._inotify < 0:
            raise self._limit_error("max_user_instances")
        try:
            list(self._watch(Path()))
        except ClusterError:
            self.close()
            raise

    def _limit_error(self, limit: str) -> ClusterError:
        return ClusterError(f"cannot watch files ({os.strerror(ctypes.get_errno())}): raise fs.inotify.{limit}")

    def _watch(self, directory: Path) -> Iterator[Path]:
        """Watch a directory and its subdirectories. Yields the paths that they already contain."""
        number = self._libc.inotify_add_watch(self._inotify, bytes(self._root / directory), sum(_CHANGES))
        if number < 0:
            if ctypes.get_errno() == errno.ENOSPC:
                raise self._limit_error("max_user_watches")
            return  # the directory has already been removed
        self._directory_by_watch[number] = directory
        with suppress(OSError):
            for entry in sorted(os.scandir(self._root / directory), key=lambda entry: entry.name):
                yield directory / entry.name
                if entry.is_dir(follow_symlinks=False):
                    yield from self._watch(directory / entry.name)

    def poll(self) -> list[tuple[str, str]]:
        changes = []
        if (
            Path() not in self._directory_by_watch.values()
        ):  # the `wipe` fault removes the root, and the next start recreates it
            changes += [("created", str(path)) for path in self._watch(Path())]
        try:
            events = os.read(self._inotify, _MAX_READ_BYTES)
        except BlockingIOError:
            events = b""
        self.is_behind = len(events) > _MAX_READ_BYTES // 2
        start = 0
        while start < len(events):
            number, mask, _, length = _EVENT.unpack_from(events, start)
            start += _EVENT.size + length
            name = os.fsdecode(events[start - length : start].rstrip(b"\0"))
            if mask & _OVERFLOW:
                list(self._watch(Path()))  # new directories may have been missed
            elif mask & _WATCH_ENDED:
                self._directory_by_watch.pop(number, None)
            elif number in self._directory_by_watch and (change := _CHANGES.get(mask & ~_IS_DIRECTORY)):
                path = self._directory_by_watch[number] / name
                changes.append((change, str(path)))
                if mask & _IS_DIRECTORY and mask & _NEW_NAME:
                    changes += [(change, str(inner)) for inner in self._watch(path)]
        return changes

    def close(self) -> None:
        os.close(self._inotify)
