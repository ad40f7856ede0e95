"""The tracer's copies of a program's file descriptors, with which it asks the kernel whether a file is ready.

A copy keeps its file open. It must be dropped whenever the program closes or replaces the descriptor. Otherwise the other end
of a pipe would never see the end of the file, and a reused number would be taken for the old file.
"""

from __future__ import annotations

import errno
import os
import select
import stat
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from enum import Enum, auto
from functools import cached_property
from pathlib import Path

from rashomon.harness import linux
from rashomon.harness.linux.tracing import TraceeDied

_MAX_CACHED_WATCHES = 512
_RANDOM_DEVICES = ((1, 8), (1, 9))  # the major and minor numbers of /dev/random and /dev/urandom; see random(4)


class OpenFileKind(Enum):
    STORAGE = auto()
    """A regular file, directory or disk, whose reads and writes never wait for another thread."""
    RANDOM = auto()
    SOCKET = auto()
    STREAM = auto()
    """Any other file, such as a pipe, an eventfd or an epoll instance."""


class DescriptorCopy:
    """The tracer's descriptor for a file that the program has open."""

    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor
        status = os.fstat(descriptor)
        self.identity = (status.st_dev, status.st_ino)
        self.kind = _kind_of(status)
        self.fifo_path: bytes | None = None
        """The real path of the file, if it is a named pipe."""
        if stat.S_ISFIFO(status.st_mode) and (path := Path(f"/proc/self/fd/{descriptor}").readlink()).is_absolute():
            self.fifo_path = bytes(path)

    @cached_property
    def path(self) -> bytes:
        """The real path of the file, as of the first use of this property."""
        return bytes(Path(f"/proc/self/fd/{self.descriptor}").readlink())

    @cached_property
    def eventfd_id(self) -> int | None:
        return eventfd_id("self", self.descriptor)


def eventfd_id(process: int | str, descriptor: int | str) -> int | None:
    """Return the number by which the kernel identifies an eventfd, or None for another file. All eventfds share one inode."""
    with suppress(FileNotFoundError):
        _, found, rest = Path(f"/proc/{process}/fdinfo/{descriptor}").read_text().partition("eventfd-id:")
        if found:
            return int(rest.split()[0])
    return None


@contextmanager
def opened_by_tracer(path: bytes) -> Iterator[DescriptorCopy]:
    """Open an existing file, for which the program may have no descriptor, without reading or changing it."""
    descriptor = os.open(path, linux.O_PATH)
    try:
        yield DescriptorCopy(descriptor)
    finally:
        os.close(descriptor)


def _kind_of(status: os.stat_result) -> OpenFileKind:
    if stat.S_ISCHR(status.st_mode) and (os.major(status.st_rdev), os.minor(status.st_rdev)) in _RANDOM_DEVICES:
        return OpenFileKind.RANDOM
    if stat.S_ISSOCK(status.st_mode):
        return OpenFileKind.SOCKET
    if stat.S_IFMT(status.st_mode) in (stat.S_IFREG, stat.S_IFDIR, stat.S_IFBLK):
        return OpenFileKind.STORAGE
    return OpenFileKind.STREAM


class DescriptorTable:
    """The copies for one process, which are made on first use."""

    def __init__(self, pid: int) -> None:
        self._pidfd = linux.open_process(pid)
        self._copies: dict[int, DescriptorCopy] = {}
        self._watches: dict[tuple[tuple[int, int], ...], WatchedFiles] = {}

    def get(self, number: int) -> DescriptorCopy | None:
        """Return the copy of the program's descriptor `number`, or None if that is not open."""
        copy = self._copies.get(number)
        if copy is None:
            try:
                copy = self._copies[number] = DescriptorCopy(linux.copy_descriptor(self._pidfd, number))
            except OSError as error:
                if error.errno == errno.ESRCH:
                    raise TraceeDied from None
                if error.errno != errno.EBADF:
                    raise
        return copy

    def watch(self, events_by_number: Mapping[int, int]) -> WatchedFiles:
        """Return the `WatchedFiles` for a wait. They are cached, because an event loop repeats the same few waits."""
        key = tuple(events_by_number.items())
        watched = self._watches.get(key)
        if watched is None or watched.has_closed_descriptor:
            if len(self._watches) >= _MAX_CACHED_WATCHES:
                self._watches.clear()
            watched = self._watches[key] = WatchedFiles(self, events_by_number)
        return watched

    def drop(self, first: int = 0, last: int = 0xFFFFFFFF) -> list[int]:
        """Close the copies of a range of descriptors, and return the numbers that had a copy."""
        numbers = [number for number in self._copies if first <= number <= last]
        for number in numbers:
            self._watches.clear()
            os.close(self._copies.pop(number).descriptor)
        return numbers

    def close(self) -> None:
        self.drop()
        pidfd, self._pidfd = self._pidfd, -1
        if pidfd >= 0:
            os.close(pidfd)


class WatchedFiles:
    """The descriptors that a thread waits for, each with the events of poll(2) that end the wait.

    Asking consumes nothing. An epoll instance is readable exactly if epoll_wait would return an event; see epoll(7).
    """

    def __init__(self, table: DescriptorTable, events_by_number: Mapping[int, int]) -> None:
        self.numbers = events_by_number.keys()
        self._poll = select.poll()
        self.events_by_copy: dict[int, int] = {}
        self.has_closed_descriptor = False
        for number, events in events_by_number.items():
            copy = table.get(number)
            if copy is None:
                self.has_closed_descriptor = True
            else:
                self._poll.register(copy.descriptor, events)
                self.events_by_copy[copy.descriptor] = events

    def ready(self) -> bool:
        """Say whether the thread's call would return at once. For a closed descriptor, it returns an error."""
        for descriptor, events in self._poll.poll(0):
            if events & self.events_by_copy[descriptor]:
                return True
        return self.has_closed_descriptor
