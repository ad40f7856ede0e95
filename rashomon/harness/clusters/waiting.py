"""Waits for conditions."""

from __future__ import annotations

import time
from collections.abc import Callable, Generator
from contextlib import closing
from typing import TypeVar

from rashomon.common.errors import NOTICES
from rashomon.faults import timing

_NOTICE_SECONDS = 15.0

_Result = TypeVar("_Result")


class WaitNotices:
    """Tells the user every 15 seconds of real time why a wait has not ended."""

    def __init__(self) -> None:
        self._began = time.monotonic()
        self._due = self._began + _NOTICE_SECONDS

    def report(self, describe: Callable[[], str]) -> None:
        """Print the latest problem if a notice is due. Call this after every failed attempt."""
        if (now := time.monotonic()) >= self._due:
            self._due = now + _NOTICE_SECONDS
            NOTICES.warning("still waiting after %.0f s: %s", now - self._began, describe())


def run_steps(steps: Generator[float, None, _Result], wait: Callable[[float], None] = timing.sleep) -> _Result:
    """Run a generator that yields the seconds to wait, and return its result."""
    with closing(steps):
        try:
            while True:
                wait(next(steps))
        except StopIteration as end:
            result: _Result = end.value
            return result
