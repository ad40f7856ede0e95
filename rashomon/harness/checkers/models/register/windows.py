"""Splits the history of a register into windows that are independent, so that only windows with ambiguous values are searched.

A history can be cut after an event if no completed operation is open there, and if it is certain what the register holds: the
operation called last wrote or saw a value, and all operations concurrent with it only saw this value.

    write 1         |====|
    write 2           |====|
    read -> 2                 |==|
                                  x                      cut here: the register surely holds 2
    write 1                        |====|                the second window begins with 2, and writes 1 only once
    read -> 1                         |====|             both windows are linearizable

Crashed writes are open for ever, across every cut. A crashed write of a value is no obstacle if it is needed on one side at
most:

- If nobody saw the value after the cut, the write can take effect before the cut, or never.
- If no operation that returned after the call of the write saw the value before the cut, the write can take effect after the
  cut.

A failed compare-and-set may need a write that nobody saw. So if there are any, no cut is made after the first crashed write.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Hashable, Sequence
from dataclasses import dataclass

from rashomon.harness.checkers.models.model import Model, State
from rashomon.harness.checkers.models.register.clusters import (
    is_failed_cas,
    is_writer,
    observed_values,
    written_value,
)
from rashomon.harness.history.operations import NEVER, HistoryOperation, end_of


@dataclass
class Window:
    """Operations of a register that holds `initial` at first, in the order of their invocations."""

    initial: Hashable
    operations: list[HistoryOperation]


class WithInitialState(Model):
    """A model that begins in another state."""

    name = "with initial state"
    functions = {}

    def __init__(self, model: Model, state: State) -> None:
        self.model = model
        self.state = state

    def initial(self) -> State:
        return self.state

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        return self.model.step(state, operation)

    def pure(self, operation: HistoryOperation) -> bool:
        return self.model.pure(operation)


def split_into_windows(operations: Sequence[HistoryOperation], initial: Hashable) -> list[Window]:
    """Return the windows in order. The history is linearizable exactly if each of them is."""
    crashed = [one for one in operations if one.type == "info" and is_writer(one)]
    seen = _TimesSeen(operations)
    has_failed_cas = any(is_failed_cas(one) for one in operations)
    obstacles = sorted(
        (one.began, NEVER) if has_failed_cas else seen.interval(written_value(one), one.began) for one in crashed
    )
    cuts = _cuts(operations, obstacles)
    if not cuts:
        return [Window(initial, list(operations))]
    windows = [Window(initial, [])] + [Window(value, []) for _, value in cuts]
    positions = [position for position, _ in cuts]
    for operation in operations:
        moment: float = operation.began
        if operation.type == "info" and is_writer(operation) and not has_failed_cas:
            first, last = seen.interval(written_value(operation), operation.began)
            moment = first if first < last else moment
        windows[bisect_right(positions, moment)].operations.append(operation)
    for window in windows:
        window.operations.sort(key=lambda operation: operation.began)
    return [window for window in windows if window.operations]


def _cuts(
    operations: Sequence[HistoryOperation], obstacles: Sequence[tuple[float, float]]
) -> list[tuple[int, Hashable]]:
    """Return the positions of events right after which the history can be cut, and what the register holds there.

    `obstacles` are intervals in which no cut can be made, sorted.
    """
    cuts: list[tuple[int, Hashable]] = []
    held: Hashable = None
    """What the operation called last wrote or saw."""
    last_call = last_return = -1
    writer_return = -1
    """The return of the operation called last, if it wrote."""
    agreeing_return = -1
    """The last return of operations that only saw `held`."""
    other_return = -1
    """The last return of operations that wrote or saw something else."""
    blocked_until, next_obstacle = -1.0, 0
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
        # For operations that are called later, a writer counts as one that wrote something else.
        other_return = max(other_return, writer_return)
        writer_return = operation.ended if writes else -1
        if not writes:
            agreeing_return = max(agreeing_return, operation.ended)
        held, last_call = value, operation.began
    return cuts


class _TimesSeen:
    """When each value was seen: read, or expected by a compare-and-set."""

    def __init__(self, operations: Sequence[HistoryOperation]) -> None:
        self.returns: dict[Hashable, list[float]] = {}
        self.first_call_from: dict[Hashable, list[int]] = {}
        """For each of these returns, the earliest call of operations that returned then or later."""
        intervals: dict[Hashable, list[tuple[float, int]]] = {}
        for operation in operations:
            for value in observed_values(operation):
                intervals.setdefault(value, []).append((end_of(operation), operation.began))
        for value, entries in intervals.items():
            entries.sort()
            self.returns[value] = [returned for returned, _ in entries]
            first_calls: list[int] = []
            for _, began in reversed(entries):
                first_calls.append(began if not first_calls else min(began, first_calls[-1]))
            self.first_call_from[value] = first_calls[::-1]

    def interval(self, value: Hashable, since: int) -> tuple[float, float]:
        """Return the first call, but no earlier than `since`, and the last return of operations that saw the value.

        Only operations that returned after `since` count. Without any, the interval ends before it begins.
        """
        returns = self.returns.get(value, [])
        place = bisect_right(returns, since)
        if place == len(returns):
            return since, -1.0
        return max(since, self.first_call_from[value][place]), returns[-1]
