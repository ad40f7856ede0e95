"""Waits for conditions."""

from __future__ import annotations

import time
from collections.abc import Callable, Generator
from contextlib import closing
from typing import TypeVar

POLL_SECONDS = 0.02

_Result = TypeVar("_Result")


def wait_until(condition: Callable[[], bool], timeout_seconds: float, poll_seconds: float = POLL_SECONDS) -> bool:
    """Wait until the condition holds. Returns whether it did in time."""
    deadline = time.monotonic() + timeout_seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(poll_seconds)
    return True


def run_steps(steps: Generator[float, None, _Result], wait: Callable[[float], None] = time.sleep) -> _Result:
    """Run a generator that yields the seconds to wait, and return its result."""
    with closing(steps):
        try:
            while True:
                wait(next(steps))
        except StopIteration as end:
            result: _Result = end.value
            return result
