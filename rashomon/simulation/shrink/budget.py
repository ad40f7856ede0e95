"""Limits the time and the number of attempts that shrinking may use."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable

EXTRA_SECONDS = 5.0
"""The extra time that shrinking gets for its mandatory first and last simulations, in seconds. A small run takes a
fraction of a second.
"""


class ShrinkBudget:
    """Limits shrinking by time, by number of attempts, and by cancellation."""

    def __init__(self, seconds: float, max_attempts: int | None, cancelled: Callable[[], bool]) -> None:
        """Start the clock. `cancelled` is polled frequently, even in the middle of an attempt."""
        self.attempts = 0
        self._began = time.monotonic()
        self._seconds = seconds
        self._max_attempts = max_attempts
        self._cancelled = cancelled
        self._cancelled_at: float | None = None

    def is_used_up(self, share: float = 1.0) -> bool:
        """Return whether the fraction `share` of the time or attempts has been spent, or shrinking was cancelled."""
        no_attempts_left = self._max_attempts is not None and self.attempts >= self._max_attempts * share
        return no_attempts_left or self._is_over(share, 0.0)

    def refund_elapsed_time(self) -> None:
        """Give the time spent so far back to the budget, up to `EXTRA_SECONDS`."""
        self._began = min(time.monotonic(), self._began + EXTRA_SECONDS)

    def interrupt(self, share: float = 1.0, extra_seconds: float = 0.0) -> threading.Event:
        """Return an event that becomes set `extra_seconds` after a deadline.

        The deadline is reached when the fraction `share` of the time limit has passed, or when shrinking is cancelled.
        """
        return _Interrupt(lambda: self._is_over(share, extra_seconds))

    def _is_over(self, share: float, extra_seconds: float) -> bool:
        now = time.monotonic()
        if self._cancelled() and self._cancelled_at is None:
            self._cancelled_at = now
        end = self._began + self._seconds * share
        if self._cancelled_at is not None:
            end = min(end, self._cancelled_at)
        return now >= end + extra_seconds


class _Interrupt(threading.Event):
    """An event that counts as set whenever the given function returns True."""

    def __init__(self, is_over: Callable[[], bool]) -> None:
        super().__init__()
        self._is_over = is_over

    def is_set(self) -> bool:
        return self._is_over()
