"""Finds the times at which a queue or a stack can be empty, in order to check dequeues and pops that returned nothing.

A value is certainly in the container from the return of its insertion to the invocation of its removal:

    enqueue 1           |==|                    1 is certainly in the queue from 3 to 9,
    dequeue -> 1                 |==|
    dequeue -> nothing         |=======|        so the queue can be empty from 9 on, and this result is possible
                        0  3   7 9  12 15

The parameter `occupied` lists these intervals as (begin, end, value), in event positions. An interval that ends before
it begins is ignored.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from functools import partial
from itertools import accumulate
from operator import itemgetter
from typing import TypeVar

from rashomon.checking.history.operations import HistoryOperation, end_of

_T = TypeVar("_T")


def first_empty_events(
    operations: Sequence[HistoryOperation], occupied: Iterable[tuple[float, float, object]]
) -> list[float]:
    """For each operation, return the earliest time from its invocation on at which the container can be empty.

    Each time is an event position, and means directly after that event. If the time is later than the operation's
    return, the container was never empty during the operation.
    """
    if not operations:
        return []
    union: list[tuple[float, float]] = []
    for begin, end, _ in sorted((interval for interval in occupied if interval[0] < interval[1]), key=itemgetter(0)):
        if union and begin < union[-1][1]:
            union[-1] = (union[-1][0], max(union[-1][1], end))
        else:
            union.append((begin, end))
    begins = [begin for begin, _ in union]
    events = []
    for operation in operations:
        index = bisect_left(begins, operation.began) - 1
        events.append(max(operation.began, union[index][1]) if index >= 0 else operation.began)
    return events


def prove_never_empty(operation: HistoryOperation, occupied: Sequence[tuple[float, float, _T]]) -> list[_T]:
    """Return the fewest values whose intervals in `occupied` cover the whole operation. Such values must exist."""
    values = []
    covered_until: float = operation.began
    while covered_until < end_of(operation):
        _, covered_until, value = max(
            (interval for interval in occupied if interval[0] < covered_until), key=lambda interval: interval[1]
        )
        values.append(value)
    return values


def suffix_minima(entries: Sequence[tuple[float, _T]]) -> list[tuple[float, _T]]:
    """For each index i, return the entry of `entries[i:]` with the smallest first item."""
    return list(accumulate(reversed(entries), partial(min, key=itemgetter(0))))[::-1]
