"""Enforces the time and memory limits of a check. Call `Budget.check` in every loop that can run for a long time."""

from __future__ import annotations

import math
import mmap
import os
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from itertools import chain, islice
from pathlib import Path
from typing import TypeVar

from rashomon.checking.checkers.checker import Limits
from rashomon.checking.history.operations import BYTES_PER_OPERATION

_STATM = Path("/proc/self/statm")
_SECONDS_PER_MEASUREMENT = 0.01
"""The minimum interval between memory measurements.

A measurement takes tens of microseconds, which is too slow for every call of `Budget.check`.
"""
SECONDS_PER_REPORT = 0.1
EXTRA_TIME_SHARE = 0.1
MAX_EXTRA_SECONDS = 5.0
_MIN_MB = 16  # memory reserved for checking, however large the history is
_ITEMS_PER_CHECK = 1024
_NEGLIGIBLE_BYTES = 2**20

_T = TypeVar("_T")


class Stopped(Exception):
    """Raised when a check reaches a limit or is canceled. `sentence` gives the reason, and `hint` says what to change."""

    def __init__(self, limit: str, sentence: str, hint: str) -> None:
        super().__init__(sentence)
        self.limit = limit
        self.sentence = sentence
        self.hint = hint
        self.explanation = f"{sentence}: {hint}"

    def __reduce__(self) -> tuple[type[Stopped], tuple[str, str, str]]:
        return Stopped, (self.limit, self.sentence, self.hint)


def resident_bytes() -> int:
    """Return the resident memory of this process. On macOS this is the peak, and on Windows it is 0, which disables the
    limit.
    """
    try:
        return int(_STATM.read_bytes().split()[1]) * mmap.PAGESIZE
    except OSError:
        if sys.platform == "win32":
            return 0
        import resource  # not on Windows

        unit = 1 if sys.platform == "darwin" else 1024
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * unit


class Budget:
    """The time and memory that remain for one check.

    The method `check` raises `Stopped` when a limit is reached. Memory use is measured as the growth of the whole
    process since the budget was created.
    """

    def __init__(self, limits: Limits, report: Callable[[], object] | None = None) -> None:
        """`report` is a callback that `check` calls at most ten times per second."""
        self.limits = limits
        self._report = report
        now = time.monotonic()
        self._initial_bytes = resident_bytes()
        self._next_measurement = now
        self._next_report = now + SECONDS_PER_REPORT
        self._deadline = min(now + limits.time_seconds, limits.deadline)
        self._current_deadline = self._deadline
        self.checks_left = math.inf
        """The number of calls of `check` after which optional work stops. Unlike a time, it is the same on every machine."""

    @property
    def seconds_left(self) -> float:
        return self._deadline - time.monotonic()

    def limit_seconds(self, seconds: float) -> None:
        """Set a temporary deadline `seconds` from now, to leave time for other keys. The overall time limit is unchanged."""
        self.limit_until(time.monotonic() + seconds)

    def limit_until(self, deadline: float) -> None:
        """Set a temporary deadline on the monotonic clock. The overall time limit is unchanged."""
        self._current_deadline = min(self._deadline, deadline)

    def check(self) -> None:
        """Raise `Stopped` if a limit was reached. Takes less than a microsecond."""
        if self.limits.cancelled():
            raise Stopped("cancelled", "the check was canceled", "check the saved history again")
        now = time.monotonic()
        self.checks_left -= 1
        if now > self._current_deadline or self.checks_left < 0:
            raise out_of_time(self.limits)
        if now > self._next_measurement:
            self._next_measurement = now + _SECONDS_PER_MEASUREMENT
            if self.grown_mb() > self.limits.memory_mb:
                raise out_of_memory(self.limits)
        if self._report is not None and now > self._next_report:
            self._next_report = now + SECONDS_PER_REPORT
            self._report()

    @contextmanager
    def share(self, fraction: float, max_seconds: float = math.inf) -> Iterator[None]:
        """Limit the enclosed work to a fraction of the remaining time, but at most `max_seconds`. `check` enforces the
        limit.
        """
        outer = self._current_deadline
        now = time.monotonic()
        self._current_deadline = min(outer, now + min(max_seconds, fraction * (outer - now)))
        try:
            yield
        except Stopped as stopped:
            if stopped.limit != "time" or self.seconds_left <= 0:
                raise
            sentence = f"its share of the time limit of {self.limits.time_seconds:g} s was used up"
            raise Stopped("time", sentence, stopped.hint) from None
        finally:
            self._current_deadline = outer

    def has_room(self, size: int) -> bool:
        """Whether `size` more bytes fit into the memory limit."""
        return size < _NEGLIGIBLE_BYTES or self.grown_mb() + size / 2**20 <= self.limits.memory_mb

    def reserve(self, size: int) -> None:
        """Raise `Stopped` unless `size` more bytes fit in the memory limit. Call this before making a large allocation."""
        if not self.has_room(size):
            sentence = f"the memory limit of {self.limits.memory_mb} MB would be exceeded"
            raise Stopped("memory", sentence, "raise the memory limit")

    def remaining(self, seconds_used: float = 0) -> Limits:
        """Return a copy of the limits, reduced by the memory used so far and by `seconds_used`.

        The caller measures `seconds_used` itself, so that it can exclude the time spent reading the history.
        """
        left_mb = max(_MIN_MB, self.limits.memory_mb - round(max(0.0, self.grown_mb())))
        left_seconds = max(0.0, self.limits.time_seconds - seconds_used)
        return replace(self.limits, memory_mb=left_mb, time_seconds=left_seconds)

    def checking(self, items: Iterable[_T]) -> Iterator[_T]:
        """Iterate over the items and call `check` periodically. Use this in loops that allocate memory for each item."""
        return chain.from_iterable(self._checked_blocks(iter(items)))  # much faster than a generator of single items

    def _checked_blocks(self, items: Iterator[_T]) -> Iterator[list[_T]]:
        while block := list(islice(items, _ITEMS_PER_CHECK)):
            self.check()
            yield block

    def grown_mb(self) -> float:
        """Return how many MB the process has grown since the budget was created."""
        return (resident_bytes() - self._initial_bytes) / 2**20


def starting_now(limits: Limits) -> Limits:
    """Return limits under which all later budgets share one time limit, unless they share an earlier one."""
    return replace(limits, deadline=min(limits.deadline, time.monotonic() + limits.time_seconds))


def with_extra_time(seconds_left: float, limits: Limits) -> float:
    """Return the seconds for a phase that follows the verdict, which may have used up the time limit."""
    return max(seconds_left, min(EXTRA_TIME_SHARE * limits.time_seconds, MAX_EXTRA_SECONDS))


def max_operations(limits: Limits) -> int:
    """Return how many operations fit in half of the memory limit. The other half is left for checking them."""
    return limits.memory_mb * 2**20 // 2 // BYTES_PER_OPERATION


def out_of_time(limits: Limits) -> Stopped:
    return Stopped("time", f"the time limit of {limits.time_seconds:g} s was reached", "raise the time limit")


def out_of_memory(limits: Limits) -> Stopped:
    return Stopped("memory", f"the memory limit of {limits.memory_mb} MB was reached", "raise the memory limit")


def usable_cores() -> int:
    """Return the number of processor cores that this process may use."""
    if hasattr(os, "sched_getaffinity"):  # unavailable on macOS and Windows
        return len(os.sched_getaffinity(0))
    return os.cpu_count() or 1
