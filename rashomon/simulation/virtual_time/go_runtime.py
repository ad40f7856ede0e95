"""Saves the stops that Go's runtime would spend on waking up in vain. They are more than half of a Go program's stops.

Go runs goroutines on a few "processors". A thread keeps its processor while it blocks in a call such as read(2). A monitor
thread, `sysmon`, naps for 20 microseconds at a time, and takes processors away from such threads. The monitor is needed only if
a goroutine may be waiting for a processor. That is not the case once another thread has looked for work and found none.

Only the lengths of waits change here, which any kernel may do too. A wrong guess costs latency, and nothing else.
"""

from __future__ import annotations

from pathlib import Path

from rashomon.harness.linux import MICROSECOND, MILLISECOND, int32
from rashomon.harness.linux.x86_64 import ORIG_RAX, RSI, Syscall
from rashomon.simulation.virtual_time.program import TracedProgram
from rashomon.simulation.virtual_time.tasks import GoMonitor, TracedThread

_BUILD_ID_NOTE = b"\4\0\0\0Go\0\0"  # the type and name of a note that Go's linker writes; see elf(5)
_HEADERS_SIZE = 4096
_NAP_NS = 20 * MICROSECOND
_MAX_NEEDED_DELAY_NS = 10 * MILLISECOND  # the monitor's own longest nap
_TICK_NS = 10 * MILLISECOND
_SYNCS = frozenset({Syscall.FSYNC, Syscall.FDATASYNC})
_FUTEX_WAIT_PRIVATE = 128
_FUTEX, _EPOLL_PWAIT, _NANOSLEEP = Syscall.FUTEX.value, Syscall.EPOLL_PWAIT.value, Syscall.NANOSLEEP.value


def nap_delay_ns(thread: TracedThread, duration_ns: int, cpus: int) -> int:
    """Return by how much to lengthen a call of nanosleep. The monitor is recognized by its first nap."""
    process = thread.process
    if process.go_monitor is None and duration_ns == _NAP_NS and _is_go(process.pid):
        process.go_monitor = _new_monitor(thread, cpus)
    monitor = process.go_monitor
    if monitor is None or monitor.thread is not thread:
        return 0
    if not monitor.is_needed:
        return monitor.unneeded_delay_ns
    delay_ns = min(_NAP_NS * ((1 << 2 * monitor.naps) - 1), _MAX_NEEDED_DELAY_NS)
    monitor.naps += delay_ns < _MAX_NEEDED_DELAY_NS
    return max(delay_ns, monitor.min_delay_ns)


def _new_monitor(thread: TracedThread, cpus: int) -> GoMonitor:
    if cpus == 1:  # such a run trades interleavings for speed, and passing on a processor costs six stops
        return GoMonitor(thread, unneeded_delay_ns=200 * MILLISECOND, sync_delay_ns=3 * MILLISECOND)
    return GoMonitor(thread, unneeded_delay_ns=50 * MILLISECOND, sync_delay_ns=0)


def _is_go(pid: int) -> bool:
    with Path(f"/proc/{pid}/exe").open("rb") as executable:
        return _BUILD_ID_NOTE in executable.read(_HEADERS_SIZE)


def epoll_delay_ns(program: TracedProgram, thread: TracedThread, timeout_ms: int) -> int:
    """Return by how much to lengthen epoll_pwait. Go rounds its timeout down, and would then wait for another millisecond.

    With one CPU, the wait lasts until the next tick, as in a kernel without high-resolution timers, so timers fire together.
    """
    if thread.process.go_monitor and program.cpus == 1 and timeout_ms > 0:
        program.clock.postpone_yield()
        return MILLISECOND + -(program.clock.monotonic_ns + (timeout_ms + 1) * MILLISECOND) % _TICK_NS
    return MILLISECOND if thread.process.go_monitor and timeout_ms > 1 else 0


def notice_parked(monitor: GoMonitor, thread: TracedThread, monotonic_ns: int) -> None:
    """Shorten or lengthen the monitor's nap, depending on the call in which another thread of its process has just parked."""
    sleeper = monitor.thread
    registers = thread.tracee.registers
    if thread is sleeper:
        return
    number = registers[ORIG_RAX]
    was_idle = thread.is_idle_in_go
    thread.is_idle_in_go = number == _FUTEX and int32(registers[RSI]) == _FUTEX_WAIT_PRIVATE
    if thread.is_idle_in_go and not was_idle:
        return  # an idle thread is woken with a processor, but this thread may have failed to get a processor
    is_needed = not thread.is_idle_in_go and number != _EPOLL_PWAIT
    if is_needed == monitor.is_needed and number != Syscall.READ:
        return
    monitor.is_needed = is_needed
    monitor.naps = 0
    monitor.min_delay_ns = monitor.sync_delay_ns if number in _SYNCS else 0
    if sleeper.suspended_call and sleeper.tracee.registers[ORIG_RAX] == _NANOSLEEP:
        delay_ns = max(_NAP_NS, monitor.min_delay_ns) if is_needed else monitor.unneeded_delay_ns
        deadline_ns = sleeper.wake_at_ns - sleeper.added_delay_ns
        sleeper.wake_at_ns = max(deadline_ns, monotonic_ns + delay_ns)
        sleeper.added_delay_ns = sleeper.wake_at_ns - deadline_ns
