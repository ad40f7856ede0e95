"""Emulates the timers of alarm(2), setitimer(2), timer_create(2) and timerfd_create(2).

Computing takes no virtual time, so a timer on a CPU-time clock would never expire. That is acceptable only for a profiler.
"""

from __future__ import annotations

import errno
import itertools
import os
import struct

from rashomon.harness import linux
from rashomon.harness.linux import MICROSECOND, SECOND, int32
from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.node_processes.process import VirtualTimeUnavailable
from rashomon.simulation.virtual_time.calls.call import CallFailed, HandlerTable, SystemCall
from rashomon.simulation.virtual_time.calls.signals import SI_KERNEL, SI_TIMER, post_signal, timers_with_pending_signal
from rashomon.simulation.virtual_time.calls.sleeping import TIMER_ABSTIME
from rashomon.simulation.virtual_time.calls.timer_files import reset_counter, timer_file_of
from rashomon.simulation.virtual_time.clocks import (
    TIME_CLOCK_IDS,
    WALL_CLOCK_IDS,
    ClockDeadline,
    is_cpu_clock,
)
from rashomon.simulation.virtual_time.program import TimerFile
from rashomon.simulation.virtual_time.tasks import ProgramTimer, TracedProcess, TracedThread

_ITIMER_REAL, _ITIMER_VIRTUAL, _ITIMER_PROF = range(3)
_SIGPROF, _SIGRTMIN = 27, 32
_CPU_TIMER = "the program sets a timer that measures CPU time"
_CLOCK_IDS_BY_ITIMER = {_ITIMER_REAL: 1, _ITIMER_VIRTUAL: 2, _ITIMER_PROF: 2}
_SIGEVENT = "qiii"  # sigev_value, sigev_signo, sigev_notify, sigev_notify_thread_id; see sigevent(7)
_SIGEV_SIGNAL, _SIGEV_NONE, _SIGEV_THREAD_ID = 0, 1, 4
_VALUE_OFFSET = 16  # of it_value in `struct itimerspec` and `struct itimerval`
_MAX_OVERRUNS = 2**31 - 1


def _report(call: SystemCall, timer: ProgramTimer, address: int, unit_ns: int = 1) -> int:
    """Write a timer's setting. An armed timer never shows zero, which would mean that it is disarmed."""
    if address:
        remaining_ns = max(unit_ns, call.program.clock.remaining_ns(timer.deadline)) if timer.deadline else 0
        call.write_time(address, timer.interval_ns, unit_ns)
        call.write_time(address + _VALUE_OFFSET, remaining_ns, unit_ns)
    return 0


def _set(
    call: SystemCall, timer: ProgramTimer, flags: int, new_address: int, old_address: int, unit_ns: int = 1
) -> int:
    interval_ns = call.read_time(new_address, unit_ns) if new_address else 0
    value_ns = call.read_time(new_address + _VALUE_OFFSET, unit_ns) if new_address else 0
    _report(call, timer, old_address, unit_ns)
    if not value_ns or is_cpu_clock(timer.clock_id):
        deadline = None
    elif flags & TIMER_ABSTIME:
        deadline = ClockDeadline(value_ns, on_wall_clock=timer.clock_id in WALL_CLOCK_IDS)
    else:
        deadline = call.program.clock.after(value_ns)
    call.program.scheduler.set_timer(timer, deadline, interval_ns)
    return 0


def _interval_timer(call: SystemCall, which: int) -> ProgramTimer:
    program, process = call.program, call.process
    if which not in _CLOCK_IDS_BY_ITIMER:
        raise CallFailed(errno.EINVAL)
    timer = ProgramTimer(
        lambda _: post_signal(program, process, linux.SIGALRM, SI_KERNEL, b""), _CLOCK_IDS_BY_ITIMER[which]
    )
    return process.interval_timers.setdefault(which, timer)


def _alarm(call: SystemCall) -> int:
    seconds = call.arguments[0] & 0xFFFFFFFF
    clock = call.program.clock
    timer = _interval_timer(call, _ITIMER_REAL)
    previous_seconds = max(1, (clock.remaining_ns(timer.deadline) + SECOND // 2) // SECOND) if timer.deadline else 0
    call.program.scheduler.set_timer(timer, clock.after(seconds * SECOND) if seconds else None)
    return previous_seconds


def _setitimer(call: SystemCall) -> int:
    which, new_address, old_address, *_ = call.arguments
    if int32(which) == _ITIMER_VIRTUAL and new_address and call.read_time(new_address + _VALUE_OFFSET, MICROSECOND):
        raise VirtualTimeUnavailable(_CPU_TIMER)
    return _set(call, _interval_timer(call, int32(which)), 0, new_address, old_address, MICROSECOND)


def _getitimer(call: SystemCall) -> int:
    return _report(call, _interval_timer(call, call.int_argument(0)), call.arguments[1], MICROSECOND)


def _timer_create(call: SystemCall) -> int:
    clock_id, event_address, id_address, *_ = call.arguments
    program = call.program
    process = call.process
    clock_id = int32(clock_id)
    timer_id = next(number for number in itertools.count() if number not in process.posix_timers)
    default_event = (timer_id, linux.SIGALRM, _SIGEV_SIGNAL, 0)
    value, number, method, tid = call.memory.unpack(_SIGEVENT, event_address) if event_address else default_event
    target: TracedProcess | TracedThread | None = program.threads.get(tid) if method == _SIGEV_THREAD_ID else process
    has_clock = is_cpu_clock(clock_id) or clock_id in TIME_CLOCK_IDS
    if target is None or not has_clock or (method != _SIGEV_NONE and not 1 <= number <= linux.LAST_SIGNAL):
        return -errno.EINVAL
    if is_cpu_clock(clock_id) and number != _SIGPROF:
        raise VirtualTimeUnavailable(_CPU_TIMER)

    def expire(expirations: int) -> None:
        receivers = [thread for thread in process.threads if target in (process, thread)]
        if method == _SIGEV_NONE or not receivers:
            return
        # A timer has at most one signal in the queue. Further expirations are overruns; see timer_getoverrun(2).
        pending_timers = timers_with_pending_signal(receivers, number)
        if number < _SIGRTMIN and pending_timers - {timer_id}:  # the tracer cannot queue a standard signal twice
            raise VirtualTimeUnavailable(f"several timers of the program send signal {number} at the same time")
        if timer.interval_ns and timer_id in pending_timers:
            timer.overruns = min(timer.overruns + expirations, _MAX_OVERRUNS)
        else:
            timer.overruns = min(expirations - 1, _MAX_OVERRUNS)
            post_signal(program, target, number, SI_TIMER, struct.pack("iiq", timer_id, timer.overruns, value))

    call.memory.pack("i", id_address, timer_id)
    timer = process.posix_timers[timer_id] = ProgramTimer(expire, clock_id)
    return 0


def _posix_timer(call: SystemCall) -> ProgramTimer:
    timer = call.process.posix_timers.get(call.int_argument(0))
    if timer is None:
        raise CallFailed(errno.EINVAL)
    return timer


def _timer_delete(call: SystemCall) -> int:
    call.program.scheduler.set_timer(_posix_timer(call), None)
    del call.process.posix_timers[call.int_argument(0)]
    return 0


def _timerfd_create(call: SystemCall) -> int:
    clock_id = call.int_argument(0)
    flags = call.arguments[1]
    if clock_id not in TIME_CLOCK_IDS:
        return -errno.EINVAL
    number = call.execute(0, flags, number=Syscall.EVENTFD2)  # TFD_NONBLOCK and TFD_CLOEXEC equal the flags of eventfd
    if number >= 0:
        copy = call.process.descriptors.get(number)
        assert copy is not None and copy.eventfd_id is not None
        descriptor = os.dup(copy.descriptor)
        timer = ProgramTimer(lambda expirations: os.eventfd_write(descriptor, expirations), clock_id)
        call.program.timer_files[copy.eventfd_id] = TimerFile(descriptor, timer)
    return number


def _timer_file(call: SystemCall) -> TimerFile:
    number = call.int_argument(0)
    if call.process.descriptors.get(number) is None:
        raise CallFailed(errno.EBADF)
    if (timer_file := timer_file_of(call, number)) is None:
        raise CallFailed(errno.EINVAL)
    return timer_file


def _timerfd_settime(call: SystemCall) -> int:
    timer_file = _timer_file(call)
    reset_counter(timer_file.descriptor)
    return _set(call, timer_file.timer, *call.arguments[1:4])


HANDLERS: HandlerTable = {
    Syscall.ALARM: _alarm,
    Syscall.SETITIMER: _setitimer,
    Syscall.GETITIMER: _getitimer,
    Syscall.TIMER_CREATE: _timer_create,
    Syscall.TIMER_SETTIME: lambda call: _set(call, _posix_timer(call), *call.arguments[1:4]),
    Syscall.TIMER_GETTIME: lambda call: _report(call, _posix_timer(call), call.arguments[1]),
    Syscall.TIMER_GETOVERRUN: lambda call: _posix_timer(call).overruns,
    Syscall.TIMER_DELETE: _timer_delete,
    Syscall.TIMERFD_CREATE: _timerfd_create,
    Syscall.TIMERFD_SETTIME: _timerfd_settime,
    Syscall.TIMERFD_GETTIME: lambda call: _report(call, _timer_file(call).timer, call.arguments[1]),
}
