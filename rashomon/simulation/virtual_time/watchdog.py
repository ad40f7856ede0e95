"""Detects a traced thread that never reaches its next stop, and a program so busy that virtual time almost stands still.

The tracer blocks in waitpid(2) while a thread runs. A signal could interrupt that wait, but signal handlers belong to the whole
process and work only in Python's main thread. So each program has a watchdog thread, which kills the program to end the wait.

The watchdog looks at the traced thread's CPU time and state, never at elapsed time. A thread that only waits for a CPU or for
the disk of a busy machine is therefore left alone.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from rashomon.harness import linux
from rashomon.harness.linux.tracing import Tracer

SPIN_LIMIT_SECONDS = 3.0
"""The CPU time that a thread may use between two stops. It leaves room for a JIT compiler or a garbage collection."""

SLOWDOWN_LIMIT_SECONDS = 10.0
"""The CPU time that a program, together with the tracer's work for it, may use within one second of virtual time."""

BLOCKED_SAMPLE_LIMIT = 8
"""The number of samples in a row in which a thread may be found asleep in the kernel, without having used any CPU time."""

SAMPLE_INTERVAL_SECONDS = 0.25


class StallWatchdog:
    """Watches the threads of one tracer until `close` is called."""

    def __init__(self, tracer: Tracer, program_cpu_seconds: Callable[[], float], patience: int = 1) -> None:
        """`patience` multiplies the limits on CPU time."""
        self._spin_limit_seconds = patience * SPIN_LIMIT_SECONDS
        self._slowdown_limit_seconds = patience * SLOWDOWN_LIMIT_SECONDS
        self.reason: str | None = None
        """Why the watchdog killed the program, if it did."""
        self.virtual_second = 0
        self.is_measuring = False
        self.tracer_cpu_seconds = 0.0
        """The owner keeps `virtual_second` up to date, and adds to this time while `is_measuring` is set."""
        self._tracer = tracer
        self._program_cpu_seconds = program_cpu_seconds
        self._sampled_second = -1
        self._first_cpu_seconds: float | None = None
        self._closed = threading.Event()
        self._thread = threading.Thread(target=self._watch, name="virtual-time-watchdog", daemon=True)
        self._thread.start()

    def close(self) -> None:
        self._closed.set()
        self._thread.join()

    def _watch(self) -> None:
        while not self._closed.wait(SAMPLE_INTERVAL_SECONDS):
            with suppress(OSError):  # a thread has ended meanwhile
                self.reason = self._check_speed()
                stop_count = self._tracer.stop_count  # read first, so that it is outdated whenever the thread is
                if not self.reason and (tid := self._tracer.waiting_for):
                    self.reason = self._follow(tid, stop_count)
            if self.reason:
                self._tracer.kill_all()
                return

    def _check_speed(self) -> str | None:
        """Return a reason if the current virtual second has cost too much. A fast program causes no reading of /proc."""
        self.is_measuring = self._sampled_second == self.virtual_second
        if not self.is_measuring:
            self._sampled_second = self.virtual_second
            self._first_cpu_seconds = None
            return None
        cpu_seconds = self.tracer_cpu_seconds + self._program_cpu_seconds()
        if self._first_cpu_seconds is None:
            self._first_cpu_seconds = cpu_seconds
        if cpu_seconds - self._first_cpu_seconds < self._slowdown_limit_seconds:
            return None
        return (
            f"the program needed more than {self._slowdown_limit_seconds:g} CPU-seconds for one second of virtual time"
        )

    def _follow(self, tid: int, stop_count: int) -> str | None:
        """Sample a running thread until it stops or exceeds a limit. In the second case, return the reason."""
        first_cpu_seconds = last_cpu_seconds = linux.thread_state(tid)[1]
        blocked_samples = 0
        while not self._closed.wait(SAMPLE_INTERVAL_SECONDS):
            state, cpu_seconds = linux.thread_state(tid)
            if self._tracer.stop_count != stop_count:
                break
            if cpu_seconds - first_cpu_seconds >= self._spin_limit_seconds:
                return f"a thread of the program computed for {self._spin_limit_seconds:g} seconds without waiting"
            blocked_samples = blocked_samples + 1 if state == "S" and cpu_seconds == last_cpu_seconds else 0
            if blocked_samples >= BLOCKED_SAMPLE_LIMIT:
                return f"a thread of the program blocked in {_current_call(tid)}, which virtual time does not support"
            last_cpu_seconds = cpu_seconds
        return None


def _current_call(tid: int) -> str:
    try:
        return "system call " + Path(f"/proc/{tid}/syscall").read_text().split()[0]
    except OSError:
        return "a system call"
