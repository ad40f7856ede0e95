"""Waits for a replica to return the values that an experiment has written."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TypeVar

from rashomon.faults.timing import read_until

_Write = TypeVar("_Write")
_PAUSE_SECONDS = 0.1


def read_back(writes: Sequence[_Write], read: Callable[[_Write], bool | None], seconds: float) -> None:
    """Call `read` for each write until it has seen the value, or the time has passed.

    `read` returns whether it has seen the value, or None if the replica did not respond, which ends the wait.
    """
    unseen = list(writes)

    def is_over() -> bool:
        for write in list(unseen):
            is_seen = read(write)
            if is_seen is None:
                return True
            if is_seen:
                unseen.remove(write)
        return not unseen

    read_until(is_over, bool, seconds, _PAUSE_SECONDS)
