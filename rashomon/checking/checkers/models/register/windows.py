"""Splits the history of a register into independent windows, so that only windows with duplicate values need a search.

The history can be cut after an event if two conditions hold. No operation that later completes is pending at that
event. And the register's value is certain, because the most recently invoked operation wrote or saw a value, and all
operations concurrent with it only saw that same value.

    write 1         |====|
    write 2           |====|
    read -> 2                 |==|
                                  x                      cut here: the register certainly holds 2
    write 1                        |====|                the second window starts with 2, and writes 1 only once
    read -> 1                         |====|             both windows are linearizable

An indeterminate write stays pending forever, so it spans every later cut. It does not prevent a cut if it is needed on
at most one side:

- If no operation saw its value after the cut, the write can take effect before the cut, or never.
- If no operation before the cut both saw its value and returned after its invocation, the write can take effect after
  the cut.

A failed compare-and-set may need a write whose value was never seen. So if the history has a failed compare-and-set, no
cut is made after the first indeterminate write.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Hashable, Sequence
from dataclasses import dataclass
from itertools import accumulate

from rashomon.checking.checkers.models.model import State
from rashomon.checking.checkers.models.register.clusters import is_failed_cas, is_writer, observed_values, written_value
from rashomon.checking.checkers.models.register.model import Register
from rashomon.checking.history.operations import NEVER, HistoryOperation, begin_of, end_of


@dataclass
class Window:
    """A part of a register's history that can be checked on its own: its initial value, and its operations in
    invocation order.
    """

    initial: Hashable
    operations: list[HistoryOperation]


class RegisterStartingAt(Register):
    """A register without deletes whose initial value is given in canonical form."""

    def __init__(self, state: State) -> None:
        super().__init__()
        self._initial = state


def split_into_windows(operations: Sequence[HistoryOperation], initial: Hashable) -> list[Window]:
    """Split the history into consecutive windows. The history is linearizable if and only if every window is."""
    indeterminate = [operation for operation in operations if operation.type == "info" and is_writer(operation)]
    seen = _TimesSeen(operations)
    has_failed_cas = any(is_failed_cas(operation) for operation in operations)
    obstacles = sorted(
        (operation.began, NEVER) if has_failed_cas else seen.interval(written_value(operation), operation.began)
        for operation in indeterminate
    )
    cuts = _cuts(operations, obstacles)
    if not cuts:
        return [Window(initial, list(operations))]
    windows = [Window(initial, [])] + [Window(value, []) for _, value in cuts]
    positions = [position for position, _ in cuts]
    for operation in operations:
        position_in_history: float = operation.began
        if operation.type == "info" and is_writer(operation) and not has_failed_cas:
            first, last = seen.interval(written_value(operation), operation.began)
            position_in_history = first if first < last else position_in_history
        windows[bisect_right(positions, position_in_history)].operations.append(operation)
    for window in windows:
        window.operations.sort(key=begin_of)
    return [window for window in windows if window.operations]


def _cuts(
    operations: Sequence[HistoryOperation], obstacles: Sequence[tuple[float, float]]
) -> list[tuple[int, Hashable]]:
    """Return each event position after which the history can be cut, with the register's value at that point.

    `obstacles` is a sorted list of intervals in which no cut is allowed.
    """
    cuts: list[tuple[int, Hashable]] = []
    held: Hashable = None
    """The value that the most recently invoked operation wrote or saw."""
    last_call = last_return = -1
    writer_return = -1
    """The return of the most recently invoked operation if it was a writer, and -1 otherwise."""
    agreeing_return = -1
    """The latest return among the operations that only saw the value `held`."""
    other_return = -1
    """The latest return among the earlier operations that wrote a value, or saw a value other than `held`."""
    blocked_until = -1.0
    next_obstacle = 0
    for operation in operations:
        if operation.ended is None:
            continue
        if -1 < last_return < operation.began and other_return < last_call:
            while next_obstacle < len(obstacles) and obstacles[next_obstacle][0] <= last_return:
                blocked_until = max(blocked_until, obstacles[next_obstacle][1])
                next_obstacle += 1
            if blocked_until <= last_return:
                cuts.append((last_return, held))
        last_return = max(last_return, operation.ended)
        if is_failed_cas(operation):
            continue
        writes = is_writer(operation)
        value = written_value(operation) if writes else observed_values(operation)[0]
        if writes or value != held or last_call < 0:
            other_return, agreeing_return = max(other_return, agreeing_return), -1
        # Once a later operation is invoked, the previous writer counts as a conflicting operation.
        other_return = max(other_return, writer_return)
        writer_return = operation.ended if writes else -1
        if not writes:
            agreeing_return = max(agreeing_return, operation.ended)
        held = value
        last_call = operation.began
    return cuts


class _TimesSeen:
    """Records when each value was seen, meaning that a read returned it or a compare-and-set expected it."""

    def __init__(self, operations: Sequence[HistoryOperation]) -> None:
        self.returns: dict[Hashable, list[float]] = {}
        self.first_call_from: dict[Hashable, list[int]] = {}
        """Parallel to `returns`: for each return, the earliest invocation among the operations that returned then or
        later.
        """
        intervals: dict[Hashable, list[tuple[float, int]]] = {}
        for operation in operations:
            for value in observed_values(operation):
                intervals.setdefault(value, []).append((end_of(operation), operation.began))
        for value, entries in intervals.items():
            entries.sort()
            self.returns[value] = [returned for returned, _ in entries]
            self.first_call_from[value] = list(accumulate((began for _, began in reversed(entries)), min))[::-1]

    def interval(self, value: Hashable, since: int) -> tuple[float, float]:
        """Return the interval in which operations that returned after `since` saw the value.

        The interval starts at their first invocation, but not before `since`, and ends at their last return. If there
        are no such operations, it ends before it starts.
        """
        returns = self.returns.get(value, [])
        index = bisect_right(returns, since)
        if index == len(returns):
            return since, -1.0
        return max(since, self.first_call_from[value][index]), returns[-1]
