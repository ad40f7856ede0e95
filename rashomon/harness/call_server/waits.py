"""Holds the threads that wait for an absolute deadline on a shifted clock.

The kernel would compare such a deadline with the true time, so with a clock that is a minute ahead, every timed wait of Java or
Python would last a minute longer. The server cannot change the arguments of a call, and must not change the program's own copy
of the deadline. It therefore holds the call until the deadline.

A held futex wait misses FUTEX_WAKE, so the server polls the futex word. The call fails with EAGAIN once the word has changed,
exactly as if the thread had been preempted just before the call. Every correct use of a futex allows for that.
"""

from __future__ import annotations

import errno
import time
from dataclasses import dataclass

from rashomon.harness.call_server.notifications import SuspendedCall
from rashomon.harness.linux.tracing import BadAddress, TraceeMemory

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
