"""Handlers for poll(2), select(2), epoll_wait(2) and their variants.

The thread is parked until a file is ready or a signal arrives. Then the kernel executes the original call, which returns at
once with the right events or with EINTR. Only a timeout is emulated.
"""

from __future__ import annotations

import errno
import struct

from rashomon.harness.linux import (
    MICROSECOND,
    MILLISECOND,
    POLLERR,
    POLLHUP,
    POLLIN,
    POLLOUT,
    POLLPRI,
    SECOND,
    descriptor_slots,
    int32,
)
from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.virtual_time.calls.call import CallFailed, HandlerTable, SystemCall, WaitingResult
from rashomon.simulation.virtual_time.calls.waiting import WaitEnd, wait_until
from rashomon.simulation.virtual_time.clocks import NEVER, ClockDeadline
from rashomon.simulation.virtual_time.go_runtime import epoll_delay_ns

_POLLFD = struct.Struct("iHH")  # fd, events, revents
_MAX_DESCRIPTORS = 1 << 20  # the default of fs.nr_open
_FD_SETSIZE = 1024

# The events that put a descriptor into each of the three sets of select; see "Correspondence" in select(2).
_EVENTS_BY_SET = (POLLIN | POLLHUP | POLLERR, POLLOUT | POLLERR, POLLPRI)


def _after_milliseconds(call: SystemCall, register: int) -> ClockDeadline | None:
    milliseconds = int32(register)
    return None if milliseconds < 0 else call.program.clock.after(milliseconds * MILLISECOND)


def _after_time(call: SystemCall, address: int) -> ClockDeadline | None:
    return call.program.clock.after(call.read_time(address)) if address else None


def _after_timeval(call: SystemCall, address: int) -> ClockDeadline | None:
    """Read the timeout of select, which unlike other calls accepts a million microseconds or more."""
    if not address:
        return None
    seconds, microseconds = call.memory.unpack("qq", address)
    if seconds < 0 or microseconds < 0:
        raise CallFailed(errno.EINVAL)
    return call.program.clock.after(min(seconds * SECOND + microseconds * MICROSECOND, NEVER))


def _read_mask(call: SystemCall, address: int) -> int | None:
    return call.memory.unpack("Q", address)[0] if address else None


def _epoll_wait(call: SystemCall) -> WaitingResult:
    descriptor, _, _, timeout, mask_address, _ = call.arguments
    deadline = _after_time(call, timeout) if call.number == Syscall.EPOLL_PWAIT2 else _after_milliseconds(call, timeout)
    mask = None if call.number == Syscall.EPOLL_WAIT else _read_mask(call, mask_address)
    delay_ns = epoll_delay_ns(call.program, call.thread, int32(timeout)) if call.number == Syscall.EPOLL_PWAIT else 0
    end = yield from wait_until(
        call, deadline, files={int32(descriptor): POLLIN}, signal_mask=mask, minimum_delay_ns=delay_ns
    )
    return 0 if end is WaitEnd.TIMED_OUT else None


def _poll(call: SystemCall) -> WaitingResult:
    address, count, timeout, mask_address, _, _ = call.arguments
    if not 0 <= int32(count) <= _MAX_DESCRIPTORS:
        return -errno.EINVAL
    is_ppoll = call.number == Syscall.PPOLL
    deadline = _after_time(call, timeout) if is_ppoll else _after_milliseconds(call, timeout)
    entries = list(_POLLFD.iter_unpack(call.memory.read(address, int32(count) * _POLLFD.size)))
    files: dict[int, int] = {}
    for descriptor, events, _ in entries:
        if descriptor >= 0:
            files[descriptor] = files.get(descriptor, POLLERR | POLLHUP) | events
    end = yield from wait_until(
        call, deadline, files=files, signal_mask=_read_mask(call, mask_address) if is_ppoll else None
    )
    if end is WaitEnd.TIMED_OUT:
        call.memory.write(address, b"".join(_POLLFD.pack(descriptor, events, 0) for descriptor, events, _ in entries))
    return _finish(call, end, deadline if is_ppoll else None, timeout, 1)


def _select(call: SystemCall) -> WaitingResult:
    count, *set_addresses, timeout, mask_argument = call.arguments
    count = int32(count)
    if count > _FD_SETSIZE:  # as in select(getdtablesize(), ...), whose sets are shorter; see BUGS in select(2)
        count = min(count, descriptor_slots(call.tracee.tid))
    if count < 0:
        return -errno.EINVAL
    is_pselect = call.number == Syscall.PSELECT6
    unit_ns = 1 if is_pselect else MICROSECOND
    deadline = _after_time(call, timeout) if is_pselect else _after_timeval(call, timeout)
    # The last argument of pselect6 points to a structure that starts with the address of the mask.
    mask = _read_mask(call, call.memory.unpack("Q", mask_argument)[0]) if is_pselect and mask_argument else None
    size = (count + 7) // 8
    files: dict[int, int] = {}
    for address, events in zip(set_addresses, _EVENTS_BY_SET, strict=True):
        members = int.from_bytes(call.memory.read(address, size), "little") if address else 0
        for descriptor in range(min(count, members.bit_length())):
            if members >> descriptor & 1:
                files[descriptor] = files.get(descriptor, 0) | events
    end = yield from wait_until(call, deadline, files=files, signal_mask=mask)
    if end is WaitEnd.TIMED_OUT:
        for address in filter(None, set_addresses):
            call.memory.write(address, bytes(size))
    return _finish(call, end, deadline, timeout, unit_ns)


def _finish(
    call: SystemCall, end: WaitEnd, deadline: ClockDeadline | None, timeout_address: int, unit_ns: int
) -> int | None:
    """Return the result. Given a deadline, also report the time that is left, which the kernel would measure in real time."""
    if deadline is None:
        return 0 if end is WaitEnd.TIMED_OUT else None
    result = 0 if end is WaitEnd.TIMED_OUT else call.execute()
    call.write_time(timeout_address, call.program.clock.remaining_ns(deadline), unit_ns)
    return result


HANDLERS: HandlerTable = {
    Syscall.EPOLL_WAIT: _epoll_wait,
    Syscall.EPOLL_PWAIT: _epoll_wait,
    Syscall.EPOLL_PWAIT2: _epoll_wait,
    Syscall.POLL: _poll,
    Syscall.PPOLL: _poll,
    Syscall.SELECT: _select,
    Syscall.PSELECT6: _select,
}
