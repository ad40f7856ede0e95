"""Waits for conditions."""

from __future__ import annotations

from collections.abc import Callable, Generator
from contextlib import closing
from typing import TypeVar

from rashomon.faults import timing

POLL_SECONDS = 0.02

_Result = TypeVar("_Result")


def wait_until(condition: Callable[[], bool], timeout_seconds: float, poll_seconds: float = POLL_SECONDS) -> bool:
    """Wait until the condition holds. Returns whether it did in time."""
    deadline = timing.monotonic() + timeout_seconds
    while not condition():
        if timing.monotonic() > deadline:
            return False
        timing.sleep(poll_seconds)
    return True


def run_steps(steps: Generator[float, None, _Result], wait: Callable[[float], None] = timing.sleep) -> _Result:
    """Run a generator that yields the seconds to wait, and return its result."""
    with closing(steps):
        try:
            while True:
                wait(next(steps))
        except StopIteration as end:
            result: _Result = end.value
            return result
