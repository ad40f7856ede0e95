"""Delta debugging: removes the items of a sequence that are not needed to reproduce a failure.

See Zeller and Hildebrandt, "Simplifying and isolating failure-inducing input", 2002.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TypeVar

Item = TypeVar("Item")


def minimize(items: Sequence[Item], is_enough: Callable[[list[Item]], bool]) -> list[Item]:
    """Return a subsequence of `items` that satisfies `is_enough`, and from which no single item can be removed.

    The whole sequence is assumed to satisfy `is_enough`. An exception from `is_enough` aborts the search. In this
    example, 2 and 7 are needed:

        0 1 2 3 4 5 6 7      chunks of 4 items: neither can be removed
        . . 2 3 . . 6 7      chunks of 2 items, starting with the last chunk
        . . 2 . . . . 7      single items, until no more can be removed
    """
    kept = list(items)
    if kept and is_enough([]):
        return []
    size = max(1, len(kept) // 2)
    while kept:
        removed = False
        end = len(kept)
        while end > 0:
            begin = max(0, end - size)
            fewer = kept[:begin] + kept[end:]
            if fewer and is_enough(fewer):
                kept = fewer
                removed = True
            end = begin
        if size == 1 and not removed:
            return kept
        size = max(1, size // 2)
    return kept
