"""The items in a cache, and their five states. Each step from one state to another has a name in `TRANSITIONS`.

                        fetch                   read
         invalid  -------------->  read-only  --------->  read-lock
           | ^    <--------------    |   ^    <---------      |
           | |       invalidate      |   |    end of read     |
     fetch | |               upgrade |   | downgrade          | upgrade
        to | | give up               v   |                    v under lock
     write | +-------------------  write-only  --------->  write-lock
           +-------------------->              <---------
                                         write, end of write

The two locks are what the running transaction has taken: a callback for such an item waits until the transaction ends.
Optimistic transactions take none. A transaction that reads a write-only item takes the write-lock.
"""

from __future__ import annotations

from collections import Counter
from typing import Any

INVALID, READ_ONLY, WRITE_ONLY, READ_LOCK, WRITE_LOCK = "invalid", "read-only", "write-only", "read-lock", "write-lock"
WRITABLE = (WRITE_ONLY, WRITE_LOCK)

TRANSITIONS = {
    (INVALID, READ_ONLY): "fetch",
    (INVALID, WRITE_ONLY): "fetch to write",
    (READ_ONLY, WRITE_ONLY): "upgrade",
    (READ_LOCK, WRITE_LOCK): "upgrade under lock",
    (READ_ONLY, READ_LOCK): "read",
    (WRITE_ONLY, WRITE_LOCK): "write",
    (READ_LOCK, READ_ONLY): "end of read",
    (WRITE_LOCK, WRITE_ONLY): "end of write",
    (WRITE_ONLY, READ_ONLY): "downgrade",
    (READ_ONLY, INVALID): "invalidate",
    (WRITE_ONLY, INVALID): "give up",
}


class Items:
    def __init__(self) -> None:
        self.states: dict[str, str] = {}
        """By key, unless it is invalid."""
        self.copies: dict[str, list[Any]] = {}
        """By the same keys: version and value."""
        self.changed: set[str] = set()
        """The keys whose newest version this cache has committed alone, and not given to the server."""
        self.transitions: Counter[str] = Counter()
        """How often each has happened."""

    def state(self, key: str) -> str:
        return self.states.get(key, INVALID)

    def move(self, key: str, state: str) -> None:
        before = self.state(key)
        if state == before:
            return
        self.transitions[TRANSITIONS.get((before, state), f"{before} to {state}")] += 1
        if state not in WRITABLE:
            self.changed.discard(key)
        if state == INVALID:
            del self.states[key], self.copies[key]
        else:
            self.states[key] = state

    def clear(self) -> None:
        for key in list(self.states):
            self.move(key, INVALID)
