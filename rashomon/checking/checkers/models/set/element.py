"""Checks a single element of a set in O(n log n). This applies if the set is never read as a whole.

The element is either present or absent. Each operation requires one of the two states, and some operations flip it:

    add -> true         requires the element to be absent, and makes it present
    remove -> true      requires the element to be present, and makes it absent
    add -> false, remove -> false, contains      require one of the states, and leave it unchanged

A greedy algorithm suffices. A flip can always be delayed until an operation that needs it returns. If several pending
operations could make the flip, the best choice is the operation that returns first, because the others can still be
used later.

    add -> true          |=====|
    contains -> false       |=====|                 the element is initially absent
    contains -> true               |==|             the add took effect before it returned
    contains -> false                   |==|        needs a remove, but none is pending: not linearizable

An indeterminate add or remove is treated as an operation that can make a flip and never returns.
"""

from __future__ import annotations

from collections.abc import Sequence
from heapq import heappop, heappush

from rashomon.checking.checkers.linearizable.decision import Undecided
from rashomon.checking.history.operations import HistoryOperation, end_of


def find_failing_operation(operations: Sequence[HistoryOperation]) -> HistoryOperation | None:
    """Return the operation whose return first makes the history non-linearizable, or None if the history is
    linearizable.

    The element is initially absent. Raises `Undecided` if a completed add or remove does not report whether it changed
    the set.
    """
    changes: tuple[list[tuple[float, int]], list[tuple[float, int]]] = [], []
    """Two heaps of (return, index): the unused pending operations that add the element, and the ones that remove it."""
    last_seen = [-1, -1]
    """The last event position at which the element was absent (index 0) and present (index 1), before its current state."""
    is_present = index = 0
    for operation in sorted(operations, key=end_of):
        now = operation.ended
        if now is None:
            return None
        while index < len(operations) and operations[index].began < now:
            other = operations[index]
            if other.f != "contains":
                if other.result is True or other.ended is None:
                    heappush(changes[other.f == "remove"], (end_of(other), index))
                elif other.result is None:
                    raise Undecided("an add or a remove does not report whether it changed the set")
            index += 1
        needed = operation.result is (operation.f != "add")
        is_change = operation.result is True and operation.f != "contains"
        if is_change:
            if not changes[needed] or changes[needed][0][0] != now:
                continue  # this operation has already made its flip
        elif needed == is_present or last_seen[needed] > operation.began:
            continue
        if needed != is_present:
            if not changes[is_present]:
                return operation
            heappop(changes[is_present])
            last_seen[is_present] = now
            is_present = needed
        if is_change:
            heappop(changes[is_present])
            last_seen[is_present] = now
            is_present = not is_present
    return None
