"""One element of a set that is never read as a whole: decided in O(n log n).

The element is inside or not. Each operation needs one of the two, and some change it:

    add -> true         needs it outside, and puts it inside
    remove -> true      needs it inside, and takes it out
    add -> false, remove -> false, contains      only need it inside, or outside

A change can always wait until an operation returns that needs it. If several can make this change, the one that returns first
is best: the others can be used later. So there is never a choice:

    add -> true          |=====|
    contains -> false       |=====|                 outside from the beginning
    contains -> true               |==|             add -> true took effect by its return
    contains -> false                   |==|        needs a remove, but none is open: not linearizable

An add or a remove of unknown outcome is one more operation that can make a change, and never returns.
"""

from __future__ import annotations

from collections.abc import Sequence
from heapq import heappop, heappush

from rashomon.harness.checkers.linearizable.decision import Undecided
from rashomon.harness.history.operations import HistoryOperation, end_of


def find_failing_operation(operations: Sequence[HistoryOperation]) -> HistoryOperation | None:
    """Return the operation whose result no order explains by the time it returns, or None if the history is linearizable.

    The element is outside at first. Raises `Undecided` if an add or a remove was completed, but doesn't say what it changed.
    """
    changes: tuple[list[tuple[float, int]], list[tuple[float, int]]] = [], []
    """The open operations that put the element inside, and those that take it out: the return and the place of each."""
    last_seen = [-1, -1]
    """When the element was outside, and when it was inside, for the last time before now."""
    inside = place = 0
    for operation in sorted(operations, key=end_of):
        now = operation.ended
        if now is None:
            return None
        while place < len(operations) and operations[place].began < now:
            other = operations[place]
            if other.f != "contains":
                if other.result is True or other.ended is None:
                    heappush(changes[other.f == "remove"], (end_of(other), place))
                elif other.result is None:
                    raise Undecided("adds or removes that don't say what they changed")
            place += 1
        needed = operation.result is (operation.f != "add")
        is_change = operation.result is True and operation.f != "contains"
        if is_change:
            if not changes[needed] or changes[needed][0][0] != now:
                continue  # it was used before
        elif needed == inside or last_seen[needed] > operation.began:
            continue
        if needed != inside:
            if not changes[inside]:
                return operation
            heappop(changes[inside])
            last_seen[inside] = now
            inside = needed
        if is_change:
            heappop(changes[inside])
            last_seen[inside] = now
            inside = not inside
    return None
