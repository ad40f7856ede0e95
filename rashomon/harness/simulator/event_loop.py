"""The event loop of a simulated run: virtual time, which passes only from one event to the next.

    loop = EventLoop()
    loop.call_later(5_000_000, print, "after five milliseconds")
    loop.run(SECOND)

Events of the same instant happen in the order in which they were scheduled. Times are whole nanoseconds, so that rounding never
decides an order.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable
from typing import Any

SECOND = 1_000_000_000
MILLISECOND = 1_000_000

MAX_EVENTS = 20_000_000
"""The most events of one run, five times as many as ten minutes of five busy replicas have. Without a limit, replicas that
answer each other without end would run for ever."""


class TooManyEvents(Exception):
    """The limit of events is reached; the message is one sentence."""


class EventLoop:
    """Virtual time, and the events to come. For one thread."""

    def __init__(self, max_events: int = MAX_EVENTS) -> None:
        self.now = 0
        """In nanoseconds."""
        self.events = 0
        """How many events have happened."""
        self.stopped = False
        self._max_events = max_events
        self._number = 0
        self._heap: list[tuple[int, int, Callable[..., object], tuple[Any, ...]]] = []

    def call_at(self, time_ns: int, event: Callable[..., object], *arguments: Any) -> None:
        """Call `event` at that time. A time in the past counts as now."""
        self._number += 1
        heapq.heappush(self._heap, (time_ns if time_ns > self.now else self.now, self._number, event, arguments))

    def call_later(self, delay_ns: int, event: Callable[..., object], *arguments: Any) -> None:
        self._number += 1
        heapq.heappush(self._heap, (self.now + delay_ns, self._number, event, arguments))

    @property
    def next_event_ns(self) -> int | None:
        """The time of the next event; None if no event is scheduled."""
        return self._heap[0][0] if self._heap else None

    def stop(self) -> None:
        """End the run: no further event happens."""
        self.stopped = True

    def run(self, until_ns: int) -> None:
        """Let time pass until `until_ns`, unless the loop is stopped. Raises `TooManyEvents`."""
        heap, pop = self._heap, heapq.heappop
        while heap and heap[0][0] <= until_ns and not self.stopped:
            self.now, _, event, arguments = pop(heap)
            event(*arguments)
            self.events += 1
            if self.events > self._max_events:
                raise TooManyEvents(
                    f"{self._max_events} events within {self.now / SECOND:.3f} simulated seconds: look for messages that "
                    "answer each other without end, or make the run shorter"
                )
        if not self.stopped:
            self.now = max(self.now, until_ns)
