"""Keeps the durable content of one file while a replica changes it.

The server sees a call before the kernel executes it, and never sees its end. A change that is missed survives a power loss,
as it could on a real disk. A sync must never be missed, so in doubt a sync covers more. In doubt, a write also repairs
more of what a failed sync has lost.
"""

from __future__ import annotations

import mmap
import os
import time
from pathlib import Path
from typing import NamedTuple

from rashomon.harness.byte_ranges import END, ByteRanges
from rashomon.harness.call_server.notifications import SuspendedCall
from rashomon.harness.file_content import copy_range
from rashomon.harness.linux import SECOND, memory_file
from rashomon.harness.logged_files import UnsyncedChanges

_MAX_CALL_DELAY_NS = SECOND
"""How long after the server the kernel is assumed to execute a call, at most."""

Identity = tuple[int, int]


class _UnfinishedCall(NamedTuple):
    number: int
    start: int
    end: int
    is_resize: bool
    """Otherwise, the call is a synchronous write."""


class UndoFile:
    """One inode. It is held open, so that it can be found under any later name, and its number is not reused."""

    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor
        self.is_mapped = False
        """Whether any page can change without a call. All pages are then saved."""
        self._durable: int | None = None
        self._saved, self._written, self._failed = ByteRanges(), ByteRanges(), ByteRanges()
        self._is_resized = False
        self._least_size = END
        """The least size that the file has had since its last sync."""
        self._unfinished_by_thread: dict[int, _UnfinishedCall] = {}
        self._expected_mtime_ns = os.fstat(self.descriptor).st_mtime_ns

    @property
    def size(self) -> int:
        return os.fstat(self.descriptor).st_size

    @property
    def is_synced(self) -> bool:
        return self._durable is None and not self._unfinished_by_thread

    def reopen(self, path: str) -> bool:
        """Reach the file through another mount from now on. Return False if it is not found at `path`."""
        try:
            descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
        except OSError:
            return False
        old, new = os.fstat(self.descriptor), os.fstat(descriptor)
        if (old.st_ino, old.st_ctime_ns) != (new.st_ino, new.st_ctime_ns):
            os.close(descriptor)
            return False
        os.close(self.descriptor)
        self.descriptor = descriptor
        os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_RANDOM)  # see `_save`
        return True

    def has_only_overwrites(self) -> bool:
        """Return whether the unsynced writes need no new blocks. A page of zeros may have been a hole or preallocated."""
        if self._durable is None or self.is_mapped or self.size != os.fstat(self._durable).st_size:
            return False
        pages = [page for written in self._written for page in range(*_whole_pages(*written), mmap.PAGESIZE)]
        return bool(pages) and all(any(os.pread(self._durable, mmap.PAGESIZE, page)) for page in pages)

    # Changes

    def write(self, start: int, end: int, is_positioned: bool = True) -> None:
        self._expect_change()
        if not is_positioned:  # after the write of another thread, this one lands further on
            self._failed.remove(start, END)
        self._save(start, end)
        self._written.add(start, end)

    def write_synchronously(self, call: SuspendedCall, start: int = 0, end: int = END) -> None:
        """The range is synced only when the call has ended, because another thread may save its pages until then."""
        self._expect_change()
        self._unfinished_by_thread[call.tid] = _UnfinishedCall(call.number, start, end, is_resize=False)

    def resize(self, call: SuspendedCall, start: int) -> None:
        """Prepare for a call that sets the size, and may discard everything from `start` on."""
        self._expect_change()
        self._unfinished_by_thread[call.tid] = _UnfinishedCall(call.number, start, END, is_resize=True)
        self._save(start, END)
        self._failed.remove(start, END)
        self._is_resized = True

    def map(self) -> None:
        self.is_mapped = True
        self._failed = ByteRanges()  # the program could now write these bytes again, unseen
        self._save(0, END)

    def unmap(self) -> None:
        """Note that the last mapping is gone. A sync of the whole file has to follow."""
        self.is_mapped = False
        self._expect_change()

    def _expect_change(self) -> None:
        self._expected_mtime_ns = time.time_ns() + _MAX_CALL_DELAY_NS

    def _save(self, start: int, end: int) -> None:
        if self._durable is None:
            os.posix_fadvise(self.descriptor, 0, 0, os.POSIX_FADV_RANDOM)  # reading ahead would fill preallocated space
            self._durable = memory_file()
            os.ftruncate(self._durable, size := self.size)
            self._saved.add(size, END)
        for first, last in self._saved.gaps(*_whole_pages(start, end)):
            copy_range(self.descriptor, self._durable, first, last)
            self._saved.add(first, last)

    # Syncs

    def sync(self, start: int = 0, end: int = END, spares_failed: bool = False) -> None:
        """Make the present content of a range durable. After a change of the size, that applies to the whole file."""
        if self._durable is None:
            return
        start, end = (0, END) if self._is_resized else _whole_pages(start, end)
        for first, last in self._written if spares_failed else [(start, end)]:
            self._failed.remove(first, last)
        self._written.remove(start, end)
        self._is_resized, self._least_size = False, END
        if (start, end) == (0, END) and not (self.is_mapped or self._failed):
            os.close(self._durable)
            self._durable = None
            self._saved = ByteRanges()
        else:
            size = min(self.size, max(end, os.fstat(self._durable).st_size))
            os.ftruncate(self._durable, size)
            for first, last in self._failed.gaps(start, min(end, size)):
                self._saved.remove(first, last)
            self._saved.add(size, END)
        if self.is_mapped:
            self._save(start, end)
        for unfinished in self._unfinished_by_thread.values():
            if unfinished.is_resize:  # it may take effect after this sync
                self._save(unfinished.start, END)
                self._is_resized = True

    def fail_sync(self) -> bool:
        """Mark the unsynced writes as lost, since Linux does not try them again. Return whether there were any."""
        if self.is_mapped or self._durable is None or not self._written:
            return False
        if self._is_resized and self._least_size < os.fstat(self._durable).st_size:  # truncated bytes must not return
            os.ftruncate(self._durable, self._least_size)
        for start, end in self._written:
            self._failed.add(start, min(end, self.size))
        self._written = ByteRanges()
        return True

    def catch_up(self, caller: int | None) -> bool:
        """Account for the calls that have ended, before the thread `caller` uses the file. None means that all have ended.

        Returns whether the file was changed in a way that the server does not see. It then counts as synced.
        """
        for tid, unfinished in list(self._unfinished_by_thread.items()):
            if caller in (tid, None) or has_left_call(tid, unfinished.number):
                del self._unfinished_by_thread[tid]
                if unfinished.is_resize:
                    self._least_size = min(self._least_size, self.size)
                elif unfinished.start < self.size or not unfinished.start:  # otherwise nothing was written
                    self.sync(unfinished.start, unfinished.end)
        mtime_ns = os.fstat(self.descriptor).st_mtime_ns
        if self.is_mapped or mtime_ns <= self._expected_mtime_ns:
            return False
        self._expected_mtime_ns = mtime_ns
        self.sync()
        return True

    # The end of the replica

    def unsynced_changes(self) -> UnsyncedChanges | None:
        if self._durable is None:
            return None
        ranges = list(self._saved), list(self._written), list(self._failed)
        return UnsyncedChanges(path_of(self._durable), *ranges, self._is_resized)

    def close(self) -> None:
        os.close(self.descriptor)
        if self._durable is not None:
            os.close(self._durable)


def identity_of(status: os.stat_result) -> Identity:
    return status.st_dev, status.st_ino


def path_of(descriptor: int) -> str:
    """Return a path by which the harness too can open one of the server's files."""
    return f"/proc/{os.getpid()}/fd/{descriptor}"


def _whole_pages(start: int, end: int) -> tuple[int, int]:
    return start - start % mmap.PAGESIZE, min(END, end + -end % mmap.PAGESIZE)


def has_left_call(tid: int, number: int) -> bool:
    try:
        current = Path(f"/proc/{tid}/syscall").read_bytes().split()[0]
    except (FileNotFoundError, ProcessLookupError):
        return True
    except PermissionError:
        return False
    return current not in (b"running", b"%d" % number)
