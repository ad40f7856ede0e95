"""The clock of faults and clusters that wait for replicas: the machine's clock, unless a simulation has replaced it."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TypeVar

POLL_SECONDS = 0.02
_Result = TypeVar("_Result")
_replacement: ContextVar[tuple[Callable[[], float], Callable[[float], object]] | None] = ContextVar(
    "clock", default=None
)


def monotonic() -> float:
    """Return the current time in seconds, like `time.monotonic`."""
    replacement = _replacement.get()
    return time.monotonic() if replacement is None else replacement[0]()


def sleep(seconds: float) -> None:
    """Let time pass, like `time.sleep`. In a simulation, other events happen meanwhile, so hold no lock that they need."""
    replacement = _replacement.get()
    (time.sleep if replacement is None else replacement[1])(seconds)


def wait_until(condition: Callable[[], _Result], timeout_seconds: float, poll_seconds: float = POLL_SECONDS) -> _Result:
    """Wait until the condition returns a true value, or the time is up. Returns its last value."""
    return read_until(condition, bool, timeout_seconds, poll_seconds)


def read_until(
    read: Callable[[], _Result],
    is_awaited: Callable[[_Result], bool],
    timeout_seconds: float,
    poll_seconds: float = POLL_SECONDS,
) -> _Result:
    """Repeat a read until its result is the awaited one, or the time is up. Returns the last result."""
    deadline = monotonic() + timeout_seconds
    while not is_awaited(result := read()) and monotonic() <= deadline:
        sleep(poll_seconds)
    return result


@contextmanager
def using_clock(now: Callable[[], float], wait: Callable[[float], object]) -> Iterator[None]:
    """Within the block, make `monotonic` and `sleep` call these functions in the current thread."""
    token = _replacement.set((now, wait))
    try:
        yield
    finally:
        _replacement.reset(token)
