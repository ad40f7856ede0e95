"""The one way in which a handler waits: for files, for a condition, for a signal, or until a deadline.

A wait never ends before its deadline. It can end later if the thread is busy waiting. Computing takes no virtual time, so a
loop that polls without sleeping would stop the clock, and a loop of very short sleeps would slow the run to a crawl. Such
polls are therefore delayed, as if the thread had lost the CPU for a moment. A delay ends early when the awaited event happens
or when the program receives input.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Mapping
from enum import Enum, auto

from rashomon.harness import linux
from rashomon.harness.linux import MICROSECOND, MILLISECOND
from rashomon.simulation.virtual_time.calls.call import SystemCall
from rashomon.simulation.virtual_time.clocks import NEVER, ClockDeadline
from rashomon.simulation.virtual_time.program import TracedProgram
from rashomon.simulation.virtual_time.tasks import TracedThread

_TIMER_SLACK_NS = 50 * MICROSECOND
"""Linux lengthens every wait by up to this time; see PR_SET_TIMERSLACK in prctl(2). No program can count time in shorter waits,
so they are treated as polls. Longer waits are never delayed."""
_FREE_POLLS = 16
"""The number of polls after any progress that are not delayed. Event loops poll a few times between two real waits."""
_DELAY_STEP_NS = 200
"""Each further poll is delayed this much longer. The growth is slow, because a chain of callbacks looks just like polling."""
_MAX_POLL_DELAY_NS = 2 * MILLISECOND

_IGNORED_BY_DEFAULT = sum(map(linux.signal_bit, (linux.SIGCHLD, linux.SIGCONT, linux.SIGURG, linux.SIGWINCH)))


class WaitEnd(Enum):
    READY = auto()
    TIMED_OUT = auto()
    INTERRUPTED = auto()
    """A signal is pending that will run a handler or end the process as soon as the thread continues."""


def wait_until(
    call: SystemCall,
    deadline: ClockDeadline | None,
    *,
    files: Mapping[int, int] | None = None,
    condition: Callable[[], bool] | None = None,
    signal_mask: int | None = None,
    minimum_delay_ns: int = 0,
) -> Generator[None, None, WaitEnd]:
    """Park the thread until its call can return, and say why. No other thread runs between the last check and the return.

    `files` maps descriptors to events of poll(2). Whoever makes `condition` true must wake the thread. `signal_mask` replaces
    the thread's mask during the wait, as in ppoll(2).
    """
    thread = call.thread
    clock = call.program.clock
    start_ns = clock.monotonic_ns
    first_check = True
    while True:
        watched = call.process.descriptors.watch(files) if files else None
        if (watched and watched.ready()) or (condition and condition()):
            thread.polls_since_progress = 0
            return WaitEnd.READY
        if thread.may_have_signals and _is_interrupted(thread, signal_mask):
            return WaitEnd.INTERRUPTED
        end_ns = NEVER if deadline is None else max(start_ns, clock.to_monotonic(deadline))
        if first_check:
            first_check = False
            polling_delay_ns = _delay_for_polling(thread, end_ns - start_ns + minimum_delay_ns)
            thread.added_delay_ns = max(minimum_delay_ns, polling_delay_ns)
            call.program.added_delay_ns += polling_delay_ns
        if end_ns + thread.added_delay_ns <= clock.monotonic_ns:
            return WaitEnd.TIMED_OUT
        thread.wake_at_ns = end_ns + thread.added_delay_ns
        thread.watched_files = watched
        yield


def sleep_uninterrupted(call: SystemCall, duration_ns: int) -> Generator[None, None, None]:
    """Park the thread for a time that no signal shortens, as when it waits for a disk."""
    thread = call.thread
    clock = call.program.clock
    end_ns = clock.monotonic_ns + duration_ns
    while clock.monotonic_ns < end_ns:
        thread.sleep_until(end_ns)
        yield


def end_delays(program: TracedProgram) -> None:
    """End the delays of busy waiting, because the program has received input that the polling threads may be waiting for."""
    for thread in program.scheduler.parked:
        if thread.polls_since_real_wait and thread.wake_at_ns < NEVER:
            thread.wake_at_ns -= thread.added_delay_ns
            thread.added_delay_ns = 0


def _delay_for_polling(thread: TracedThread, timeout_ns: int) -> int:
    if timeout_ns >= _TIMER_SLACK_NS:
        thread.polls_since_progress = thread.polls_since_real_wait = thread.total_poll_delay_ns = 0
        return 0
    thread.polls_since_progress += 1
    if thread.polls_since_progress <= _FREE_POLLS:
        return 0
    thread.polls_since_real_wait += 1
    delay_ns = min(thread.polls_since_real_wait * _DELAY_STEP_NS + MICROSECOND, _MAX_POLL_DELAY_NS)
    thread.total_poll_delay_ns += delay_ns
    return delay_ns


def _is_interrupted(thread: TracedThread, signal_mask: int | None) -> bool:
    """Say whether a pending signal ends the wait. The kernel also queues ignored signals for a traced thread; these do not."""
    signals = linux.signal_sets(thread.tracee.tid)
    thread.may_have_signals = bool(signals.pending)
    blocked = signals.blocked if signal_mask is None else signal_mask
    ignored = signals.ignored | (_IGNORED_BY_DEFAULT & ~signals.caught)
    return bool(signals.pending & ~blocked & ~ignored)
