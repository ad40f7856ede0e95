"""The clock calls that reach the call server: the seccomp filter that selects them, and their handlers.

A thread can wait for an absolute deadline on a shifted clock. The kernel would compare such a deadline with the true
time, so with a clock that is a minute ahead, every timed wait of Java or Python would last a minute longer. The server
cannot change the arguments of a call, and must not change the program's own copy of the deadline. It therefore holds
the call until the deadline.

A held futex wait misses FUTEX_WAKE, so the server polls the futex word. The call fails with EAGAIN once the word has changed,
exactly as if the thread had been preempted just before the call. Every correct use of a futex allows for that.
"""

from __future__ import annotations

import errno
import os
import time
from collections.abc import Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from pathlib import Path

from rashomon.harness import linux
from rashomon.harness.call_server.machine_code import (
    CLOCK_MONOTONIC,
    CLOCK_REALTIME,
    CLOCKS_BY_ID,
    REPORT_MARK,
    TRUE_TIME_MARK,
)
from rashomon.harness.call_server.notifications import SuspendedCall
from rashomon.harness.call_server.process import INACCESSIBLE, ProcessClocks, process_id
from rashomon.harness.call_server.replica import ReplicaOffsets
from rashomon.harness.linux import MICROSECOND, SECOND
from rashomon.harness.linux.seccomp import ArgumentTest
from rashomon.harness.linux.tracing import BadAddress, TraceeMemory
from rashomon.harness.linux.x86_64 import Syscall

_ARCH_SET_FS = 0x1002
_TIMER_ABSTIME = 1
_FUTEX_COMMAND, _FUTEX_WAIT_BITSET, _FUTEX_CLOCK_REALTIME = 0x7F, 9, 0x100

TESTS_BY_CALL: dict[int, Sequence[ArgumentTest]] = {
    Syscall.CLOCK_GETTIME: [ArgumentTest(5, TRUE_TIME_MARK, is_equal=False)],
    Syscall.FUTEX: [ArgumentTest(1, _FUTEX_WAIT_BITSET, _FUTEX_COMMAND), ArgumentTest(3, 0, is_equal=False)],
    Syscall.CLOCK_NANOSLEEP: [ArgumentTest(1, _TIMER_ABSTIME, _TIMER_ABSTIME)],
    Syscall.TIMERFD_SETTIME: [ArgumentTest(1, _TIMER_ABSTIME, _TIMER_ABSTIME)],
    Syscall.GETTIMEOFDAY: [],
    Syscall.TIME: [],
    Syscall.ARCH_PRCTL: [ArgumentTest(0, _ARCH_SET_FS)],
}

POLL_SECONDS = 0.001


@dataclass
class HeldSleep:
    """A call of clock_nanosleep. Like the waits that are in the kernel, it keeps its length if the clock jumps meanwhile."""

    call: SuspendedCall
    until_ns: int
    """The deadline on the server's monotonic clock."""

    def result(self, now_ns: int) -> int | None:
        """Return the result of the call, or None if the thread has to keep waiting."""
        return 0 if now_ns >= self.until_ns else None

    def close(self) -> None:
        """Release the resources of a wait that has ended."""


@dataclass
class HeldFutexWait(HeldSleep):
    """A call of futex with FUTEX_WAIT_BITSET."""

    memory: TraceeMemory

    def result(self, now_ns: int) -> int | None:
        address, _, expected = self.call.arguments[:3]
        try:
            if self.memory.unpack("I", address)[0] != expected & 0xFFFFFFFF:
                return -errno.EAGAIN
        except BadAddress:
            return -errno.EFAULT
        return -errno.ETIMEDOUT if now_ns >= self.until_ns else None

    def close(self) -> None:
        self.memory.close()


CallOutcome = int | HeldSleep | None
"""The result of a call, a wait that the server has to hold, or None if the kernel should execute the call unchanged."""


def finish_due(waits: list[HeldSleep]) -> list[HeldSleep]:
    """Complete the waits that are over, and return those that remain."""
    remaining = []
    now_ns = time.monotonic_ns()
    for wait in waits:
        if (result := wait.result(now_ns)) is not None:
            wait.call.finish(result)
        elif wait.call.is_pending():
            remaining.append(wait)
            continue
        wait.close()
    return remaining


def handle(call: SuspendedCall, replica: ReplicaOffsets) -> CallOutcome:
    """Decide what becomes of a call. Calls with invalid arguments are left to the kernel, which reports the error."""
    if call.number == Syscall.CLOCK_GETTIME and call.arguments[5] == REPORT_MARK:
        clock_id, shown_ns, true_ns = call.arguments[:3]
        kind = CLOCKS_BY_ID[linux.int32(clock_id)]
        replica.record_reading(call.tid, kind, shown_ns - true_ns)
        return true_ns + replica.offsets_ns[kind]
    with suppress(*INACCESSIBLE):
        if call.number == Syscall.ARCH_PRCTL:
            _prepare_program(call.tid, replica)
        elif any(replica.offsets_ns):
            return _shift(call, replica)
    return None


def _prepare_program(tid: int, replica: ReplicaOffsets) -> None:
    """Replace the clock functions of a program that is setting up the thread-local storage of its first thread.

    glibc, musl and Go do that right after an exec. The program has not read a clock yet, and has no other thread that could be
    executing the code that is overwritten.
    """
    if replica.is_container or tid != replica.supervisor:
        with closing(ProcessClocks(tid)) as process:
            if not process.is_redirected:
                process.redirect(replica.offsets_ns)


def _shift(call: SuspendedCall, replica: ReplicaOffsets) -> CallOutcome:
    clock_id = _clock_of(call)
    if clock_id not in CLOCKS_BY_ID or not (offset_ns := replica.offsets_ns[CLOCKS_BY_ID[clock_id]]):
        return None
    with closing(ProcessClocks(call.tid)) as process:
        if not process.is_redirected:
            return None
        if call.number == Syscall.TIMERFD_SETTIME:
            return _set_timer(call, process.memory, offset_ns)
        shown_ns = time.clock_gettime_ns(clock_id) + offset_ns
        if call.number in (Syscall.FUTEX, Syscall.CLOCK_NANOSLEEP):
            return _hold(call, process.memory, shown_ns)
        return _store_time(call, process.memory, shown_ns)


def _clock_of(call: SuspendedCall) -> int | None:
    first = linux.int32(call.arguments[0])
    match call.number:
        case Syscall.FUTEX:
            return CLOCK_REALTIME if call.arguments[1] & _FUTEX_CLOCK_REALTIME else CLOCK_MONOTONIC
        case Syscall.TIMERFD_SETTIME:
            rest = Path(f"/proc/{call.tid}/fdinfo/{first}").read_bytes().partition(b"\nclockid:")[2]
            return int(rest.split()[0]) if rest else None
        case Syscall.GETTIMEOFDAY | Syscall.TIME:
            return CLOCK_REALTIME
    return first


def _store_time(call: SuspendedCall, memory: TraceeMemory, shown_ns: int) -> int | None:
    """Complete a reading of a clock that bypasses the vDSO."""
    seconds, nanoseconds = divmod(shown_ns, SECOND)
    first, second = call.arguments[:2]
    if not call.is_pending():  # the thread may have reused its buffer
        return None
    if call.number == Syscall.TIME:
        memory.pack("q", first, seconds)
        return seconds
    if call.number == Syscall.GETTIMEOFDAY:
        memory.pack("qq", first, seconds, nanoseconds // MICROSECOND)
        memory.pack("ii", second, 0, 0)
    else:
        memory.pack("qq", second, seconds, nanoseconds)
    return 0


def _hold(call: SuspendedCall, memory: TraceeMemory, shown_ns: int) -> HeldSleep | None:
    is_futex = call.number == Syscall.FUTEX
    deadline_ns = _nanoseconds(*memory.unpack("qq", call.arguments[3 if is_futex else 2]))
    if deadline_ns is None:
        return None
    until_ns = time.monotonic_ns() + deadline_ns - shown_ns
    return HeldFutexWait(call, until_ns, TraceeMemory(call.tid)) if is_futex else HeldSleep(call, until_ns)


def _set_timer(call: SuspendedCall, memory: TraceeMemory, offset_ns: int) -> int | None:
    """Arm the program's timerfd with the true time of its deadline."""
    descriptor, flags, new_address, old_address = call.arguments[:4]
    *interval, seconds, nanoseconds = memory.unpack("4q", new_address)
    if not (deadline_ns := _nanoseconds(seconds, nanoseconds)):  # zero disarms the timer
        return None
    true_ns = min(max(1, deadline_ns - offset_ns), 2**63 - 1)
    with ExitStack() as descriptors:
        descriptors.callback(os.close, pidfd := linux.open_process(process_id(call.tid)))
        descriptors.callback(os.close, timer := linux.copy_descriptor(pidfd, descriptor))
        previous = linux.set_timer_file(timer, flags, (*interval, *divmod(true_ns, SECOND)))
    if call.is_pending():
        memory.pack("4q", old_address, *previous)
    return 0


def _nanoseconds(seconds: int, nanoseconds: int) -> int | None:
    """Convert a `struct timespec`, or return None if it is invalid."""
    return seconds * SECOND + nanoseconds if seconds >= 0 and 0 <= nanoseconds < SECOND else None
