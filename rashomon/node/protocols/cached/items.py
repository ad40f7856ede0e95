"""The items in a cache and their five states. `TRANSITIONS` names each transition between two states.

                        fetch                   read
         invalid  -------------->  read-only  --------->  read-lock
           | ^    <--------------    |   ^    <---------      |
           | |       invalidate      |   |    end of read     |
     fetch | |               upgrade |   | downgrade          | upgrade
        to | | give up               v   |                    v under lock
     write | +-------------------  write-only  --------->  write-lock
           +-------------------->              <---------
                                         write, end of write

An item is in one of the two lock states while the running transaction has locked it. A callback for a locked item waits
until the transaction ends. Optimistic transactions take no locks. A transaction that reads a write-only item takes the
write lock.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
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
    def __init__(self, on_change: Callable[[str, str, str], None] | None = None) -> None:
        """`on_change` is called with the key, the old state and the new state whenever an item changes its state."""
        self._on_change = on_change
        self.states: dict[str, str] = {}
        """The state of each cached item, by key. Invalid items are omitted."""
        self.copies: dict[str, list[Any]] = {}
        """The `[version, value]` of each cached item, by key."""
        self.changed: set[str] = set()
        """The dirty keys: this cache has committed their newest version locally and has not sent it to the server."""
        self.transitions: Counter[str] = Counter()
        """The number of times that each named state transition has occurred."""

    def state(self, key: str) -> str:
        return self.states.get(key, INVALID)

    def move(self, key: str, state: str) -> None:
        before = self.state(key)
        if state == before:
            return
        self.transitions[TRANSITIONS.get((before, state), f"{before} to {state}")] += 1
        if self._on_change is not None:
            self._on_change(key, before, state)
        if state not in WRITABLE:
            self.changed.discard(key)
        if state == INVALID:
            del self.states[key], self.copies[key]
        else:
            self.states[key] = state

    def clear(self) -> None:
        for key in list(self.states):
            self.move(key, INVALID)
