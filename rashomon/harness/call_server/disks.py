"""Fails or delays a replica's writes and syncs. Calls on anything but the files in its directory pass unchanged."""

from __future__ import annotations

import errno
import os
import re
import stat
import time
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from pathlib import Path

from rashomon.harness.call_server.notifications import SuspendedCall
from rashomon.harness.virtual_time.linux import int32
from rashomon.harness.virtual_time.seccomp import ArgumentTest
from rashomon.harness.virtual_time.tracing import BadAddress, TraceeMemory
from rashomon.harness.virtual_time.x86_64 import Syscall

_MS_SYNC, _FALLOC_FL_PUNCH_HOLE, _RWF_DSYNC_OR_SYNC = 4, 2, 6

_COPIES = (Syscall.SPLICE, Syscall.COPY_FILE_RANGE)
"""The calls that write to the descriptor in their third argument."""
_WRITES = (Syscall.WRITE, Syscall.WRITEV, Syscall.PWRITE64, Syscall.PWRITEV, Syscall.PWRITEV2, Syscall.SENDFILE)
_SYNCS = (Syscall.FSYNC, Syscall.FDATASYNC, Syscall.SYNCFS, Syscall.MSYNC)
_IOCB = "12xIH2xI"  # struct iocb of <linux/aio_abi.h>: aio_rw_flags, aio_lio_opcode, aio_fildes
_CALL_BY_OPCODE = {1: Syscall.PWRITEV2, 2: Syscall.FSYNC, 3: Syscall.FDATASYNC, 8: Syscall.PWRITEV2}
"""The ordinary calls that correspond to IOCB_CMD_PWRITE, IOCB_CMD_FSYNC, IOCB_CMD_FDSYNC and IOCB_CMD_PWRITEV."""

TESTS_BY_CALL: dict[int, Sequence[ArgumentTest]] = {
    **dict.fromkeys((*_WRITES, *_COPIES, *_SYNCS, Syscall.IO_SUBMIT, Syscall.IO_URING_SETUP), ()),
    Syscall.MSYNC: [ArgumentTest(2, _MS_SYNC, _MS_SYNC)],
    Syscall.FALLOCATE: [ArgumentTest(1, 0, _FALLOC_FL_PUNCH_HOLE)],
}


@dataclass
class InterceptedDisk:
    """The faults of one replica's disk. They outlive the replica's processes."""

    directory: str = ""
    spared: Collection[str] = ()
    """The entries of `directory` that belong to the harness."""
    mounts: Mapping[str, bool] = field(default_factory=dict)
    """For a container, which has no `directory`: its mount points, and whether the faults apply to each of them."""
    slow_ms: int = 0
    full: bool = False
    sync_fails: bool = False
    counts: Counter[str] = field(default_factory=Counter)
    """The number of affected calls, by field of `rashomon.faults.real_disks.DiskCalls`."""
    held_syncs: dict[int, tuple[SuspendedCall, float]] = field(default_factory=dict)
    """For each thread that waits for a slow sync, its call and the time at which the wait began."""
    refused_at: float | None = None
    """When the replica's current processes were last denied io_uring, on the monotonic clock."""

    def handle(self, call: SuspendedCall) -> None:
        """Complete a call, or hold it until `finish_due` completes it."""
        is_faulty = self.full or self.sync_fails or self.slow_ms
        if call.number == Syscall.IO_SUBMIT and is_faulty:
            call = _as_ordinary_call(call)
        if call.number == Syscall.IO_URING_SETUP:  # its requests would bypass the filter
            self.refused_at = time.monotonic()
            call.finish(-errno.ENOSYS)
        elif not is_faulty or call.number == Syscall.IO_SUBMIT or not self._is_on_disk(call):
            call.pass_to_kernel()
        elif self.full and call.number not in _SYNCS:
            self.counts["rejected_writes"] += 1
            call.finish(-errno.ENOSPC)
        elif not _is_sync(call):
            call.pass_to_kernel()
        elif not self.slow_ms:
            self._finish_sync(call)
        elif call.tid in self.held_syncs:  # a signal has restarted the call, which must not restart the delay
            self.held_syncs[call.tid] = call, self.held_syncs[call.tid][1]
        else:
            self.counts["delayed_syncs"] += 1
            self.held_syncs[call.tid] = call, time.monotonic()

    def finish_due(self) -> None:
        """Complete the syncs that have waited long enough. Once the disk is healed, that is all of them."""
        for call, since in list(self.held_syncs.values()):
            if time.monotonic() >= since + self.slow_ms / 1000:
                del self.held_syncs[call.tid]
                self._finish_sync(call)

    def _finish_sync(self, call: SuspendedCall) -> None:
        if self.sync_fails:
            self.counts["failed_syncs"] += 1
            call.finish(-errno.EIO)
        else:
            call.pass_to_kernel()

    def _is_on_disk(self, call: SuspendedCall) -> bool:
        with suppress(OSError):  # the descriptor is invalid, or the thread has ended
            if call.number == Syscall.MSYNC:
                paths = _mapped_files(call)
                return any(self._contains(path, Path(f"/proc/{call.tid}/root{path}")) for path in paths)
            link = Path(f"/proc/{call.tid}/fd/{_descriptor(call)}")
            return self._contains(link.readlink(), link)
        return False

    def _contains(self, shown: Path, link: Path) -> bool:
        """Return whether `link` leads to a file or directory of the replica. `shown` is its path within the replica."""
        if self.mounts:
            is_volume = next(
                (self.mounts[path] for path in map(str, (shown, *shown.parents)) if path in self.mounts), False
            )
            return is_volume and (link.is_file() or link.is_dir())
        for root in (self.directory, "/mnt"):  # where `inside.py` mounts the directory for another user
            if shown.is_relative_to(root):
                name, status = shown.relative_to(root), link.stat()
                is_stored = stat.S_ISREG(status.st_mode) or stat.S_ISDIR(status.st_mode)
                is_spared = any(part in self.spared for part in name.parts[:1])
                return is_stored and not is_spared and os.path.samestat(status, Path(self.directory, name).lstat())
        return False


def _as_ordinary_call(call: SuspendedCall) -> SuspendedCall:
    """Describe an `io_submit` as the write or sync that its first request amounts to. Any other is returned unchanged.

    Later requests are not examined, because a program attributes an error of `io_submit` to the first request.
    """
    with suppress(OSError, BadAddress), closing(TraceeMemory(call.tid)) as memory:
        if call.arguments[1] > 0:
            flags, opcode, descriptor = memory.unpack(_IOCB, memory.unpack("Q", call.arguments[2])[0])
            if opcode in _CALL_BY_OPCODE:
                return call._replace(number=_CALL_BY_OPCODE[opcode], arguments=[descriptor, 0, 0, 0, 0, flags])
    return call


def _descriptor(call: SuspendedCall) -> int:
    return int32(call.arguments[2 if call.number in _COPIES else 0])


def _is_sync(call: SuspendedCall) -> bool:
    """Return whether a call waits for the disk, as a write to a file with `O_SYNC` or `O_DSYNC` also does."""
    if call.number in _SYNCS or (call.number == Syscall.PWRITEV2 and call.arguments[5] & _RWF_DSYNC_OR_SYNC):
        return True
    with suppress(OSError):
        flags = re.search(rb"flags:\s+(\d+)", Path(f"/proc/{call.tid}/fdinfo/{_descriptor(call)}").read_bytes())
        return bool(flags and int(flags[1], 8) & os.O_DSYNC)
    return False


def _mapped_files(call: SuspendedCall) -> list[Path]:
    """Return the files that have a shared mapping in the address range of an `msync`."""
    address, length = call.arguments[:2]
    maps = Path(f"/proc/{call.tid}/maps").read_bytes()
    return [
        Path(os.fsdecode(path))
        for start, end, path in re.findall(rb"^(\w+)-(\w+) ...s [^/\n]*(/.*)", maps, re.MULTILINE)
        if int(start, 16) < address + length and address < int(end, 16)
    ]
