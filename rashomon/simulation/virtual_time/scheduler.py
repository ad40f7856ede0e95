"""Decides which thread of a program runs next, and when parked threads and timers are due.

A thread is running, ready or parked. Waking a parked thread is always safe: the thread only checks again whether its call can
return, and parks itself if not. Time passes only when no thread is ready, so no ready thread can starve.
"""

from __future__ import annotations

import random
import select

from rashomon.simulation.virtual_time.clocks import NEVER, ClockDeadline, ProgramClock
from rashomon.simulation.virtual_time.tasks import ProgramTimer, TracedThread

_CHANCE_TO_GIVE_WAY = 0.25
_MANY_THREADS = 8


class ThreadScheduler:
    """The ready and parked threads of a program, and its armed timers.

    Dictionaries serve as ordered sets, since the order of a `set` would depend on addresses in the harness.
    """

    def __init__(self, clock: ProgramClock, seed: int) -> None:
        self.parked: dict[TracedThread, int | None] = {}
        """The parked threads, each with its descriptor in `_shared_poll`, if it has any."""
        self._clock = clock
        self._random = random.Random(f"threads {seed}")
        self._ready: list[TracedThread] = []
        self._preferred: TracedThread | None = None
        self._timers: dict[ProgramTimer, None] = {}
        self._shared_poll = select.poll()
        """Checks the files of many parked threads with one system call. It has one descriptor for each such thread."""
        self._shared_descriptors: set[int] = set()

    def add(self, thread: TracedThread) -> None:
        self._ready.append(thread)

    def remove(self, thread: TracedThread) -> None:
        self.wake(thread)
        if thread in self._ready:
            self._ready.remove(thread)

    def park(self, thread: TracedThread) -> None:
        """Keep a thread stopped until `wake`, until its `wake_at_ns`, or until one of its `watched_files` is ready."""
        self.parked[thread] = None
        if len(self.parked) > _MANY_THREADS and (watched := thread.watched_files) and len(watched.numbers) == 1:
            for descriptor, events in watched.events_by_copy.items():
                if descriptor not in self._shared_descriptors:
                    self._shared_descriptors.add(descriptor)
                    self._shared_poll.register(descriptor, events)
                    self.parked[thread] = descriptor

    def wake(self, thread: TracedThread) -> None:
        if thread in self.parked:
            if (descriptor := self.parked.pop(thread)) is not None:
                self._shared_poll.unregister(descriptor)
                self._shared_descriptors.remove(descriptor)
            self._ready.append(thread)

    def wake_all(self) -> None:
        for thread in list(self.parked):
            self.wake(thread)

    def prefer(self, thread: TracedThread) -> None:
        """Choose this thread next, if it is ready then."""
        self._preferred = thread

    def next_thread(self) -> TracedThread | None:
        """Remove and return a ready thread, chosen by the seed."""
        ready = self._ready
        preferred, self._preferred = self._preferred, None
        if len(ready) <= 1:
            return ready.pop() if ready else None
        return ready.pop(ready.index(preferred) if preferred in ready else self._random.randrange(len(ready)))

    def gives_way(self, thread: TracedThread) -> bool:
        """Decide whether a thread that has just woken another thread lets it run first.

        Most locks are unfair. A loop that parks only while it holds a lock would otherwise always take the lock again.
        """
        return thread.polls_since_real_wait > 0 or self._random.random() < _CHANCE_TO_GIVE_WAY

    def set_timer(self, timer: ProgramTimer, deadline: ClockDeadline | None, interval_ns: int = 0) -> None:
        """Arm a timer, or disarm it if `deadline` is None."""
        timer.deadline, timer.interval_ns = deadline, interval_ns
        if deadline is None:
            self._timers.pop(timer, None)
        else:
            self._timers[timer] = None

    def wake_due(self, monotonic_ns: int) -> int | None:
        """Fire the timers and wake the threads that are due.

        Returns None if a thread is ready now. Otherwise returns the monotonic time at which something is due next, or NEVER.
        """
        earliest_ns = self._fire_timers(monotonic_ns) if self._timers else NEVER
        signaled = dict(self._shared_poll.poll(0)) if self._shared_descriptors else ()
        for thread, descriptor in self.parked.copy().items():
            watched = thread.watched_files if descriptor is None or descriptor in signaled else None
            if thread.wake_at_ns <= monotonic_ns or (watched and watched.ready()):
                self.wake(thread)
            elif thread.wake_at_ns < earliest_ns:
                earliest_ns = thread.wake_at_ns
        return None if self._ready else earliest_ns

    def _fire_timers(self, monotonic_ns: int) -> int:
        earliest_ns = NEVER
        for timer in list(self._timers):
            if timer.deadline and (late_ns := monotonic_ns - self._clock.to_monotonic(timer.deadline)) >= 0:
                if timer.interval_ns:
                    expirations = 1 + late_ns // timer.interval_ns
                    timer.deadline = timer.deadline._replace(ns=timer.deadline.ns + expirations * timer.interval_ns)
                else:
                    expirations = 1
                    self.set_timer(timer, None)
                timer.expire(expirations)
            if timer.deadline:
                earliest_ns = min(earliest_ns, self._clock.to_monotonic(timer.deadline))
        return earliest_ns
