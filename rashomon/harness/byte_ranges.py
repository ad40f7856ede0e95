"""Sets of offsets in a file."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence

END = 1 << 62
"""An offset behind the end of any file."""


class ByteRanges:
    """A set of offsets. Iteration yields its separate ranges in order, each with its start and its exclusive end."""

    def __init__(self, ranges: Iterable[Sequence[int]] = ()) -> None:
        self._bounds: list[int] = []
        for start, end in ranges:
            self.add(start, end)

    def __iter__(self) -> Iterator[tuple[int, int]]:
        return zip(self._bounds[::2], self._bounds[1::2], strict=True)

    def __bool__(self) -> bool:
        return bool(self._bounds)

    def add(self, start: int, end: int) -> None:
        self._assign(start, end, is_member=True)

    def remove(self, start: int, end: int) -> None:
        self._assign(start, end, is_member=False)

    def gaps(self, start: int, end: int) -> ByteRanges:
        """Return the parts of a range that are not in this set."""
        first, last = bisect_right(self._bounds, start), bisect_left(self._bounds, end)
        bounds = [start, *self._bounds[first:last], end][first % 2 :]
        return ByteRanges(zip(bounds[::2], bounds[1::2], strict=False))

    def _assign(self, start: int, end: int, is_member: bool) -> None:
        if start < end:  # an odd number of bounds precedes each member
            first, last = bisect_left(self._bounds, start), bisect_right(self._bounds, end)
            bounds = (start, first), (end, last)
            self._bounds[first:last] = [bound for bound, position in bounds if position % 2 != is_member]
