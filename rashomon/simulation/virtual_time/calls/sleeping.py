"""Handlers for sleeping and for reading clocks. Most readings do not get here, because the replaced vDSO serves them."""

from __future__ import annotations

import errno

from rashomon.harness.linux import MICROSECOND, SECOND, int32
from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.node_processes.process import VirtualTimeUnavailable
from rashomon.simulation.virtual_time.calls.call import HandlerTable, SystemCall, WaitingResult
from rashomon.simulation.virtual_time.calls.waiting import WaitEnd, wait_until
from rashomon.simulation.virtual_time.clocks import (
    TIME_CLOCK_IDS,
    WALL_CLOCK_IDS,
    ClockDeadline,
    is_cpu_clock,
)
from rashomon.simulation.virtual_time.go_runtime import nap_delay_ns

TIMER_ABSTIME = 1

_CLOCK_TICK_NS = SECOND // 100  # USER_HZ
_RUSAGE_SIZE = 144


def _nanosleep(call: SystemCall) -> WaitingResult:
    duration_address, remainder_address, *_ = call.arguments
    duration_ns = call.read_time(duration_address)
    delay_ns = nap_delay_ns(call.thread, duration_ns, call.program.cpus)
    return _sleep_for(call, duration_ns, remainder_address, delay_ns)


def _clock_nanosleep(call: SystemCall) -> WaitingResult:
    clock_id, flags, time_address, remainder_address, _, _ = call.arguments
    if is_cpu_clock(int32(clock_id)):
        raise VirtualTimeUnavailable("the program sleeps on a clock that measures CPU time")
    if int32(clock_id) not in TIME_CLOCK_IDS:
        return -errno.EINVAL
    time_ns = call.read_time(time_address)
    if not flags & TIMER_ABSTIME:
        return (yield from _sleep_for(call, time_ns, remainder_address))
    end = yield from wait_until(call, ClockDeadline(time_ns, on_wall_clock=int32(clock_id) in WALL_CLOCK_IDS))
    return -errno.EINTR if end is WaitEnd.INTERRUPTED else 0


def _sleep_for(call: SystemCall, duration_ns: int, remainder_address: int, delay_ns: int = 0) -> WaitingResult:
    clock = call.program.clock
    deadline = clock.after(duration_ns)
    if (yield from wait_until(call, deadline, minimum_delay_ns=delay_ns)) is WaitEnd.TIMED_OUT:
        return 0
    call.write_time(remainder_address, clock.remaining_ns(deadline))
    return -errno.EINTR


def _sched_yield(call: SystemCall) -> WaitingResult:
    """Let all other ready threads run, and a moment pass."""
    if call.program.host is not None:  # a server
        # MariaDB measures the clock's resolution by comparing pairs of readings. All delays are multiples of two readings, so
        # without this extra reading, every tick could fall between two pairs.
        call.program.clock.read(wall_clock=False)
    yield from wait_until(call, call.program.clock.after(0), minimum_delay_ns=MICROSECOND)
    return 0


def _clock_gettime(call: SystemCall) -> int:
    clock_id = call.int_argument(0)
    clock = call.program.clock
    if is_cpu_clock(clock_id):
        call.write_time(call.arguments[1], clock.read_cpu_time())
    elif clock_id in TIME_CLOCK_IDS:
        call.write_time(call.arguments[1], clock.read(wall_clock=clock_id in WALL_CLOCK_IDS))
    else:
        return -errno.EINVAL
    return 0


def _clock_getres(call: SystemCall) -> int | None:
    """Handle the CPU-time clocks, whose IDs can contain a virtual ID."""
    if not is_cpu_clock(call.int_argument(0)):
        return None
    call.write_time(call.arguments[1], 1)
    return 0


def _gettimeofday(call: SystemCall) -> int:
    call.write_time(call.arguments[0], call.program.clock.read(wall_clock=True), MICROSECOND)
    call.memory.pack("ii", call.arguments[1], 0, 0)
    return 0


def _time(call: SystemCall) -> int:
    seconds = call.program.clock.read(wall_clock=True) // SECOND
    call.memory.pack("q", call.arguments[0], seconds)
    return seconds


def _times(call: SystemCall) -> int:
    clock = call.program.clock
    call.memory.pack("qqqq", call.arguments[0], clock.read_cpu_time() // _CLOCK_TICK_NS, 0, 0, 0)
    return clock.read(wall_clock=False) // _CLOCK_TICK_NS


def write_usage(call: SystemCall, address: int, cpu_ns: int = 0) -> None:
    """Write a `struct rusage` in which everything but the user time is zero; see getrusage(2)."""
    if address:
        call.memory.write(address, bytes(_RUSAGE_SIZE))
        call.write_time(address, cpu_ns, MICROSECOND)


def _getrusage(call: SystemCall) -> int:
    write_usage(call, call.arguments[1], call.program.clock.read_cpu_time())
    return 0


def _set_time(call: SystemCall) -> int:
    """Protect the machine's clock from a program that runs as root."""
    return -errno.EPERM


HANDLERS: HandlerTable = {
    Syscall.NANOSLEEP: _nanosleep,
    Syscall.CLOCK_NANOSLEEP: _clock_nanosleep,
    Syscall.SCHED_YIELD: _sched_yield,
    Syscall.CLOCK_GETTIME: _clock_gettime,
    Syscall.CLOCK_GETRES: _clock_getres,
    Syscall.GETTIMEOFDAY: _gettimeofday,
    Syscall.TIME: _time,
    Syscall.TIMES: _times,
    Syscall.GETRUSAGE: _getrusage,
    **dict.fromkeys((Syscall.SETTIMEOFDAY, Syscall.CLOCK_SETTIME), _set_time),
}
