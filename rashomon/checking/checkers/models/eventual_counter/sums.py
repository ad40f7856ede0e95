"""Keeps the sums of all subsets of a growing list of integers."""

from __future__ import annotations

from bisect import bisect_right

MAX_RANGES = 50_000
"""The number of separate ranges of sums above which only the lowest and the highest sum are kept."""


class SubsetSums:
    """The sums of all subsets of the numbers that were added, as sorted ranges of consecutive multiples of `unit`.

    Adding a number takes time proportional to the number of ranges. That number is bounded by the distance between the lowest
    and the highest sum, and is usually 1 after a few small numbers. Large, unrelated numbers can double it with each addition,
    which is unavoidable since the problem is NP-complete; `MAX_RANGES` limits that growth.
    """

    def __init__(self, unit: int) -> None:
        """`unit` is a positive common divisor of all numbers that will be added."""
        self._unit = unit
        self._ranges: list[tuple[int, int]] = [(0, 0)]
        """The first and the last sum of each range, divided by `unit`."""
        self.is_exact = True
        """If False, `may_contain` accepts every multiple of `unit` between the lowest and the highest sum."""

    @property
    def lowest(self) -> int:
        return self._ranges[0][0] * self._unit

    @property
    def highest(self) -> int:
        return self._ranges[-1][1] * self._unit

    def add(self, number: int) -> None:
        """Add a number that each subset may or may not contain."""
        step = number // self._unit
        ranges = sorted([*self._ranges, *((first + step, last + step) for first, last in self._ranges)])
        merged = ranges[:1]
        for first, last in ranges:
            if first > merged[-1][1] + 1:
                merged.append((first, last))
            elif last > merged[-1][1]:
                merged[-1] = merged[-1][0], last
        self.is_exact = self.is_exact and len(merged) <= MAX_RANGES
        self._ranges = merged if self.is_exact else [(merged[0][0], merged[-1][1])]

    def may_contain(self, total: int) -> bool:
        """Return False if no subset has this sum. True is certain only if `is_exact` is true."""
        units, remainder = divmod(total, self._unit)
        position = bisect_right(self._ranges, units, key=lambda bounds: bounds[0])
        return not remainder and position > 0 and units <= self._ranges[position - 1][1]
