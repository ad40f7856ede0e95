"""The event loop of a simulated run. Virtual time jumps from one event to the next.

    loop = EventLoop()
    loop.call_later(5_000_000, print, "after five milliseconds")
    loop.run(SECOND)

Events with the same time run in the order in which they were scheduled. Times are integer nanoseconds, so rounding
never affects the order.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable
from typing import Any

SECOND = 1_000_000_000
MILLISECOND = 1_000_000

MAX_EVENTS = 20_000_000
"""The maximum number of events in one run, five times as many as five busy replicas produce in ten minutes. Without a
limit, replicas that reply to each other endlessly would keep a run from finishing.
"""


class TooManyEvents(Exception):
    """A simulated run exceeded its maximum number of events."""


class EventLoop:
    """Holds the virtual time and the queue of future events. Not thread-safe."""

    def __init__(self, max_events: int = MAX_EVENTS) -> None:
        self.now = 0
        """The current virtual time, in nanoseconds."""
        self.events = 0
        """How many events have happened."""
        self.stopped = False
        self._max_events = max_events
        self._number = 0
        self._heap: list[tuple[int, int, Callable[..., object], tuple[Any, ...]]] = []

    def call_at(self, time_ns: int, event: Callable[..., object], *arguments: Any) -> None:
        """Call `event` at the virtual time `time_ns`. A time in the past is treated as the current time."""
        self._number += 1
        heapq.heappush(self._heap, (time_ns if time_ns > self.now else self.now, self._number, event, arguments))

    def call_later(self, delay_ns: int, event: Callable[..., object], *arguments: Any) -> None:
        self._number += 1
        heapq.heappush(self._heap, (self.now + delay_ns, self._number, event, arguments))

    def stop(self) -> None:
        """End the run: no further event happens."""
        self.stopped = True

    def run(self, until_ns: int) -> None:
        """Run events until the virtual time reaches `until_ns` or the loop is stopped. Raises `TooManyEvents` at the
        event limit.
        """
        heap = self._heap
        pop = heapq.heappop
        while heap and heap[0][0] <= until_ns and not self.stopped:
            self.now, _, event, arguments = pop(heap)
            event(*arguments)
            self.events += 1
            if self.events > self._max_events:
                raise TooManyEvents(
                    f"the simulation reached its limit of {self._max_events} events within {self.now / SECOND:.3f} simulated "
                    "seconds: look for replicas that reply to each other in an endless loop, or make the run shorter"
                )
        if not self.stopped:
            self.now = max(self.now, until_ns)
