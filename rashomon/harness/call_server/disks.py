"""Fails or delays a replica's writes and syncs. Calls on anything but the files in its directory pass unchanged."""

from __future__ import annotations

import errno
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from rashomon.harness.call_server.files import (
    COPIES,
    PUNCH_HOLE,
    SYNCS,
    WRITES,
    FileLocation,
    as_ordinary_call,
    is_synchronous,
    punches_hole,
    state_of_descriptor,
)
from rashomon.harness.call_server.notifications import SuspendedCall
from rashomon.harness.linux.native import Syscall
from rashomon.harness.linux.seccomp import ArgumentTest

_MS_SYNC = 4

ASYNCHRONOUS_SETUPS = (Syscall.IO_URING_SETUP, Syscall.IO_SETUP)
"""The calls that fail if the filter selects them, because their requests would bypass it or the undo log."""

TESTS_BY_CALL: dict[int, Sequence[ArgumentTest]] = {
    **dict.fromkeys((*WRITES, *COPIES, *SYNCS, Syscall.IO_SUBMIT, Syscall.IO_URING_SETUP), ()),
    Syscall.MSYNC: [ArgumentTest(2, _MS_SYNC, _MS_SYNC)],
    Syscall.FALLOCATE: [ArgumentTest(1, 0, PUNCH_HOLE)],
}


@dataclass
class InterceptedDisk(FileLocation):
    """The faults of one replica's disk. They outlive the replica's processes."""

    slow_ms: int = 0
    full: bool = False
    sync_fails: bool = False
    counts: Counter[str] = field(default_factory=Counter)
    """The number of affected calls, by field of `rashomon.faults.real_disks.DiskCalls`."""
    held_syncs: dict[int, tuple[SuspendedCall, float]] = field(default_factory=dict)
    """For each thread that waits for a slow sync, its call and the time at which the wait began."""
    refused_at: float | None = None
    """When the replica's current processes were last denied asynchronous I/O, on the monotonic clock."""

    @property
    def is_faulty(self) -> bool:
        return bool(self.full or self.sync_fails or self.slow_ms)

    def handle(self, call: SuspendedCall) -> None:
        """Complete a call, or hold it until `finish_due` completes it."""
        is_faulty = self.is_faulty
        if call.number == Syscall.IO_SUBMIT and is_faulty:
            call = as_ordinary_call(call)
        if call.number in ASYNCHRONOUS_SETUPS:
            self.refused_at = time.monotonic()
            call.finish(-errno.ENOSYS)
        elif not is_faulty or call.number == Syscall.IO_SUBMIT or punches_hole(call) or not self.file_of(call):
            call.pass_to_kernel()
        elif self.full and call.number not in SYNCS:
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
        if not call.is_pending():  # a signal has withdrawn the call, so the program would not see its result
            return
        if self.sync_fails:
            self.counts["failed_syncs"] += 1
            call.listener.observe(call, True)
            call.finish(-errno.EIO)
        else:
            call.pass_to_kernel()


def _is_sync(call: SuspendedCall) -> bool:
    """Return whether a call waits for the disk, as a write to a file with `O_SYNC` or `O_DSYNC` also does."""
    with suppress(OSError):
        return call.number in SYNCS or is_synchronous(call, state_of_descriptor(call)[1])
    return False
