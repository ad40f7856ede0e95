"""A replica's clock, which can be skewed while it runs, and timers on that clock."""

from __future__ import annotations

import heapq
import threading
import time
from collections.abc import Callable
from itertools import count

TimeSource = Callable[[], float]


class SkewableClock:
    """A monotonic clock with an adjustable offset and rate. Thread-safe.

    If offset `o` and rate `r` are set at true time `t0`, the clock shows `t0 + o + (t - t0) * r` at true time `t`.
    `set(0, 1)` returns to true time. The clock never runs backward: after a negative offset it stalls until the skewed
    time has caught up. `source` provides the true time, in monotonic seconds.
    """

    def __init__(self, source: TimeSource = time.monotonic) -> None:
        self._source = source
        self._lock = threading.Lock()
        self.offset_seconds = 0.0
        self.rate = 1.0
        self._set_at = source()
        self._latest = self._set_at

    def now(self) -> float:
        """Return the skewed time in seconds. The value never decreases."""
        with self._lock:
            return self._advance()

    def set(self, offset_seconds: float, rate: float) -> None:
        """Skew the clock from now on. Raises `ValueError` for a rate that isn't above 0."""
        if rate <= 0:
            raise ValueError(f"the rate of a clock must be above 0, not {rate}")
        with self._lock:
            self._advance()  # update `_latest`, so that the clock cannot fall below the time it has reached
            self.offset_seconds = offset_seconds
            self.rate = rate
            self._set_at = self._source()

    def true_seconds_until(self, shown: float) -> float:
        """Return the true seconds until `now()` reaches `shown` at the current skew, or 0 if it already has."""
        with self._lock:
            if self._advance() >= shown:
                return 0.0
            return max(0.0, (shown - self._skewed()) / self.rate)

    def _skewed(self) -> float:
        return self._set_at + self.offset_seconds + (self._source() - self._set_at) * self.rate

    def _advance(self) -> float:
        self._latest = max(self._latest, self._skewed())
        return self._latest


class Timers:
    """Named one-shot timers on a skewable clock. Not thread-safe."""

    def __init__(self, clock: SkewableClock) -> None:
        self._clock = clock
        self._numbers = count()
        self._armed: dict[str, int] = {}
        self._heap: list[tuple[float, int, str]] = []
        """A min-heap of (expiry time, timer ID, name). An entry is stale if `_armed` no longer maps its name to its ID."""

    def set(self, name: str, seconds: float) -> None:
        """Start a timer that expires `seconds` from now. It replaces any timer with the same name."""
        number = next(self._numbers)
        self._armed[name] = number
        heapq.heappush(self._heap, (self._clock.now() + max(0.0, seconds), number, name))
        if len(self._heap) > 2 * len(self._armed) + 64:
            self._drop_stale()

    def cancel(self, name: str) -> None:
        self._armed.pop(name, None)

    def pop_due(self) -> str | None:
        """Remove the timer that expired first, and return its name; None if none has expired."""
        self._pop_stale()
        if not self._heap or self._heap[0][0] > self._clock.now():
            return None
        name = heapq.heappop(self._heap)[2]
        del self._armed[name]
        return name

    def true_seconds_until_due(self) -> float | None:
        """Return the true (unskewed) seconds until the next timer expires, or None if no timer is set."""
        self._pop_stale()
        return self._clock.true_seconds_until(self._heap[0][0]) if self._heap else None

    def _pop_stale(self) -> None:
        while self._heap and self._is_stale(self._heap[0]):
            heapq.heappop(self._heap)

    def _drop_stale(self) -> None:
        self._heap = [entry for entry in self._heap if not self._is_stale(entry)]
        heapq.heapify(self._heap)

    def _is_stale(self, entry: tuple[float, int, str]) -> bool:
        return self._armed.get(entry[2]) != entry[1]
