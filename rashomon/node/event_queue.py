"""The mailbox of a real replica: the queue of requests and messages that wait for the protocol's handlers."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Sequence
from typing import NamedTuple

from rashomon.node.protocol import Message, Request


class Received(NamedTuple):
    """A peer's message in the mailbox."""

    sender: str
    message: Message


Event = Request | Received


class EventQueue:
    """A bounded queue of events that wait to be handled. Any thread may add events, and one thread takes them."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._changed = threading.Condition()
        self._events: deque[Event] = deque()
        self._woken = False

    def __len__(self) -> int:
        return len(self._events)

    def offer(self, events: Sequence[Event]) -> bool:
        """Add all the events if there is room for them, or else add none. Returns whether they were added."""
        with self._changed:
            if len(self._events) + len(events) > self._limit:
                return False
            self._events.extend(events)
            self._changed.notify()
            return True

    def wake(self) -> None:
        """Make `take` return even if the queue is empty."""
        with self._changed:
            self._woken = True
            self._changed.notify()

    def take(self, limit: int, timeout_seconds: float) -> list[Event]:
        """Wait for events and return up to `limit` of them, oldest first. The list may be empty after a timeout or `wake`."""
        with self._changed:
            self._changed.wait_for(lambda: self._events or self._woken, timeout_seconds)
            self._woken = False
            return [self._events.popleft() for _ in range(min(limit, len(self._events)))]
