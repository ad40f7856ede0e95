"""Keeping the limits of a check: call `Budget.check` inside every loop that can take long."""

from __future__ import annotations

import math
import mmap
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from itertools import chain, islice
from pathlib import Path
from typing import TypeVar

from rashomon.harness.checkers.checker import Limits
from rashomon.harness.history.operations import BYTES_PER_OPERATION

_STATM = Path("/proc/self/statm")
_SECONDS_PER_MEASUREMENT = 0.01
"""Measuring the memory takes some ten microseconds: too long for every call."""
SECONDS_PER_REPORT = 0.1
_MIN_MB = 16  # left for judging, however much memory the history takes
_ITEMS_PER_CHECK = 1024
_NEGLIGIBLE_BYTES = 2**20

_T = TypeVar("_T")


class Stopped(Exception):
    """A limit was reached, or the check was cancelled. The message says which, as the end of a sentence."""

    def __init__(self, limit: str, sentence: str, remedy: str) -> None:
        super().__init__(sentence)
        self.limit = limit
        self.sentence = sentence
        self.remedy = remedy

    def __reduce__(self) -> tuple[type[Stopped], tuple[str, str, str]]:
        return Stopped, (self.limit, self.sentence, self.remedy)


def resident_bytes() -> int:
    """Return the memory that this process holds now: on macOS the most that it ever held, on Windows 0 (not limited)."""
    try:
        return int(_STATM.read_bytes().split()[1]) * mmap.PAGESIZE
    except OSError:
        if sys.platform == "win32":
            return 0
        import resource  # not on Windows

        unit = 1 if sys.platform == "darwin" else 1024
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * unit


class Budget:
    """The time and memory left for one check.

    `check` raises `Stopped` when a limit was reached. Memory is measured: it is the growth of the whole process since the
    budget was made.
    """

    def __init__(self, limits: Limits, report: Callable[[], object] | None = None) -> None:
        """`report` is called by `check`, at most ten times a second."""
        self.limits = limits
        self._report = report
        now = time.monotonic()
        self._bytes_at_first = resident_bytes()
        self._next_measurement = now
        self._next_report = now + SECONDS_PER_REPORT
        self._deadline = now + limits.time_seconds
        self._present_deadline = self._deadline

    @property
    def seconds_left(self) -> float:
        return self._deadline - time.monotonic()

    def limit_seconds(self, seconds: float) -> None:
        """Let `check` stop after `seconds` from now, so that time is left for other keys. The limit itself stays."""
        self.limit_until(time.monotonic() + seconds)

    def limit_until(self, moment: float) -> None:
        """Let `check` stop at a moment of the monotonic clock. The limit itself stays."""
        self._present_deadline = min(self._deadline, moment)

    def check(self) -> None:
        """Raise `Stopped` if a limit was reached. Takes less than a microsecond."""
        if self.limits.cancelled():
            raise Stopped("cancelled", "the check was called off", "check the saved history again")
        now = time.monotonic()
        if now > self._present_deadline:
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
        """Let `check` stop the enclosed work after a fraction of the time that is left, or after `max_seconds`."""
        outer, now = self._present_deadline, time.monotonic()
        self._present_deadline = min(outer, now + min(max_seconds, fraction * (outer - now)))
        try:
            yield
        except Stopped as stopped:
            if stopped.limit != "time" or self.seconds_left <= 0:
                raise
            sentence = f"its share of the time limit of {self.limits.time_seconds:g} s was used up"
            raise Stopped("time", sentence, stopped.remedy) from None
        finally:
            self._present_deadline = outer

    def has_room(self, size: int) -> bool:
        """Whether `size` more bytes fit into the memory limit."""
        return size < _NEGLIGIBLE_BYTES or self.grown_mb() + size / 2**20 <= self.limits.memory_mb

    def reserve(self, size: int) -> None:
        """Raise `Stopped` unless `size` more bytes fit. Call it before a large allocation, which `check` would see too late."""
        if not self.has_room(size):
            sentence = f"the memory limit of {self.limits.memory_mb} MB would be exceeded"
            raise Stopped("memory", sentence, "raise the memory limit")

    def remaining(self, seconds_used: float) -> Limits:
        """Return the limits with the memory that is left, and the time: reading a history doesn't count."""
        left_mb = max(_MIN_MB, self.limits.memory_mb - round(max(0.0, self.grown_mb())))
        left_seconds = max(0.0, self.limits.time_seconds - seconds_used)
        return replace(self.limits, memory_mb=left_mb, time_seconds=left_seconds)

    def checking(self, items: Iterable[_T]) -> Iterator[_T]:
        """Return the items, and call `check` now and then. For loops that keep something for each item."""
        return chain.from_iterable(self._checked_blocks(iter(items)))  # much faster than a generator of single items

    def _checked_blocks(self, items: Iterator[_T]) -> Iterator[list[_T]]:
        while block := list(islice(items, _ITEMS_PER_CHECK)):
            self.check()
            yield block

    def grown_mb(self) -> float:
        """Return the growth of the process since the budget was made."""
        return (resident_bytes() - self._bytes_at_first) / 2**20


def most_operations(limits: Limits) -> int:
    """Return how many operations take at most half of the memory, so that the other half is left for judging them."""
    return limits.memory_mb * 2**20 // 2 // BYTES_PER_OPERATION


def out_of_time(limits: Limits) -> Stopped:
    return Stopped("time", f"the time limit of {limits.time_seconds:g} s was reached", "raise the time limit")


def out_of_memory(limits: Limits) -> Stopped:
    return Stopped("memory", f"the memory limit of {limits.memory_mb} MB was reached", "raise the memory limit")
