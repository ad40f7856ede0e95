"""A search for stacks with duplicate values that shares its work between all stacks with the same top.

The order of two concurrent pushes often shows only hundreds of operations later, when their values are popped. A search
that stored the whole stack would explore everything in between once for each order. But nothing below the top value
matters until that value is popped:

    push 1   |==|
    push 2     |==|                      whether 2 is above 1 or below it, the next two operations
    push 3          |==|                 behave the same, so they are searched only once
    pop -> 3             |==|
    pop -> 1                  |==|       this requires 1 on top

The search therefore uses a graph-structured stack (Tomita, "Efficient parsing for natural language", 1985). A *search
position* describes which operations remain to be ordered. All stacks whose top value was pushed at the same search
position share one entry, which links to every entry that may lie directly below it. When the top is popped, the search
continues with each of these entries.

A configuration consists of a top entry and a search position. As long as few operations are concurrent, there are
O(n^2) configurations at worst, regardless of the height of the stack.

An indeterminate push is used only directly before a pop that needs its value. An indeterminate pop is used only before
a pop that needs a value below the top. Among equivalent indeterminate operations, the first invoked is used first.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.search import (
    CONFIGURATIONS_PER_BUDGET_CHECK,
    SearchProgress,
    SearchResult,
    SearchTurn,
    Turns,
    operation_returning_at,
)
from rashomon.harness.checkers.models.queue.search import CompletedOperations, Frontier
from rashomon.harness.history.operations import NEVER, HistoryOperation
from rashomon.harness.history.values import canonical

_CONFIGURATIONS_PER_TURN = 10_000
"""The number of configurations that this search visits per turn. Each is cheaper than a configuration of the other
searches.
"""

_Place = tuple[Frontier, tuple[int, ...]]
"""A search position: the completed operations that remain, and the number of indeterminate operations used so far.

The first count is for pops, and the others are for the pushes of each value.
"""


class _StackEntry:
    """A node of the graph-structured stack: a value, with links to all entries that may lie directly below it."""

    __slots__ = ("below", "popped", "reached", "value")

    def __init__(self, value: Hashable) -> None:
        self.value = value
        self.below: dict[_StackEntry, tuple[_Place, HistoryOperation]] = {}
        """Maps each entry directly below this entry to the search position before the push, and to the push operation."""
        self.reached: dict[_Place, _Step | None] = {}
        """Maps each search position at which this entry is on top to the step that led there, or to None directly after
        the push.
        """
        self.popped: dict[_Place, tuple[_Place, HistoryOperation]] = {}
        """Maps each search position directly after a pop of this entry to the position before the pop, and to the pop
        operation.
        """


_Step = _StackEntry | tuple[_Place, tuple[HistoryOperation, ...]]
"""How the search reached a position without changing the top of the stack. This is either an entry that was pushed and
popped again, or the previous position together with operations that left the stack unchanged.
"""


def search_stack(operations: Sequence[HistoryOperation], budget: Budget, progress: SearchProgress) -> Turns:
    """Search for a linearization of an initially empty stack. The arguments and exceptions are the same as for
    `search_any`.
    """
    yield from _StackSearch(operations, budget, progress).turns()


class _StackSearch:
    def __init__(self, operations: Sequence[HistoryOperation], budget: Budget, progress: SearchProgress) -> None:
        self.history = operations
        self.budget = budget
        self.progress = progress
        completed = [one for one in operations if one.ended is not None]
        self.values = [canonical(one.value if one.f == "push" else one.result) for one in completed]
        self.row = CompletedOperations(
            completed, [(one.f, value) for one, value in zip(completed, self.values, strict=True)]
        )
        self.crashed: list[list[HistoryOperation]] = [[]]
        """The indeterminate operations in groups. Group 0 has the pops, and each further group has the pushes of one
        value.
        """
        self.crashed_pushes: dict[Hashable, int] = {}
        """For each value, the index of the group in `indeterminate` that has the indeterminate pushes of that value."""
        for one in budget.checking(operations):
            if one.ended is None:
                value = canonical(one.value)
                group = 0 if one.f == "pop" else self.crashed_pushes.setdefault(value, len(self.crashed))
                if group == len(self.crashed):
                    self.crashed.append([])
                self.crashed[group].append(one)
        self.bottom = _StackEntry(None)
        self.entries: dict[tuple[_Place, Hashable], _StackEntry] = {}
        """All stack entries, by (the search position directly after the push, the value)."""
        self.waiting: list[tuple[_Place, _StackEntry]] = []
        self.furthest: float = -1
        """The furthest event position for which the search has linearized all operations that returned earlier."""

    def turns(self) -> Turns:
        turn = SearchTurn(self.progress, self.budget, self.history, _CONFIGURATIONS_PER_TURN)
        configurations = 0
        self._reach(((0, ()), (0,) * len(self.crashed)), self.bottom, None)
        while self.waiting:
            configurations += 1
            self.progress.explored += 1
            if configurations % CONFIGURATIONS_PER_BUDGET_CHECK == 0 and turn.is_over(self.furthest):
                yield None
            place, top = self.waiting.pop()
            if self.row.next(place[0])[1] == NEVER:
                yield SearchResult(True, order=self._order(place, top))
                return
            self._go_on(place, top)
        yield SearchResult(False, operation_returning_at(self.furthest, self.history))

    def _reach(self, place: _Place, top: _StackEntry, step: _Step | None) -> None:
        if place not in top.reached:
            top.reached[place] = step
            self.waiting.append((place, top))

    def _go_on(self, place: _Place, top: _StackEntry) -> None:
        """Queue all successors of this configuration. The most promising is queued last, so that it is visited first."""
        frontier, used = place
        choices, deadline = self.row.next(frontier)
        self.furthest = max(self.furthest, deadline)
        by_return = sorted(
            (number for numbers in choices.values() for number in numbers), key=self.row.returns.__getitem__
        )
        by_return.reverse()
        self._use_crashed(place, top, [index for index in by_return if self.row.operations[index].f == "pop"], deadline)
        for number in by_return:
            one, value = self.row.operations[number], self.values[number]
            after = self.row.without(frontier, number), used
            if one.f == "push":
                self._push(place, top, value, one, after)
            elif value is None and top is self.bottom:
                self._reach(after, top, (place, (one,)))
            elif value is not None and value == top.value:
                self._pop(place, top, one, after)

    def _use_crashed(self, place: _Place, top: _StackEntry, pops: Sequence[int], deadline: float) -> None:
        """Queue the successors that use an indeterminate operation to enable one of these pops."""
        frontier, used = place
        for number in pops:
            kind = self.crashed_pushes.get(self.values[number], 0)
            push = self._next_crashed(kind, used, deadline) if kind else None
            if push is not None:
                after = self.row.without(frontier, number), _with_one_more(used, kind)
                self._reach(after, top, (place, (push, self.row.operations[number])))
        pop = self._next_crashed(0, used, deadline)
        if pop is not None and top is not self.bottom and any(self.values[number] != top.value for number in pops):
            self._pop(place, top, pop, (frontier, _with_one_more(used, 0)))

    def _next_crashed(self, kind: int, used: tuple[int, ...], deadline: float) -> HistoryOperation | None:
        operations = self.crashed[kind]
        if used[kind] < len(operations) and operations[used[kind]].began < deadline:
            return operations[used[kind]]
        return None

    def _push(self, place: _Place, top: _StackEntry, value: Hashable, push: HistoryOperation, after: _Place) -> None:
        entry = self.entries.get((after, value))
        if entry is None:
            entry = self.entries[after, value] = _StackEntry(value)
        if top not in entry.below:
            entry.below[top] = place, push
            for popped in entry.popped:
                self._reach(popped, top, entry)
        self._reach(after, entry, None)

    def _pop(self, place: _Place, top: _StackEntry, pop: HistoryOperation, after: _Place) -> None:
        if after not in top.popped:
            top.popped[after] = place, pop
            for below in top.below:
                self._reach(after, below, top)

    def _order(self, place: _Place, top: _StackEntry) -> list[HistoryOperation]:
        """Return the sequence of operations that leads to this configuration, by tracing the search backward."""
        order: list[HistoryOperation] = []
        left: list[HistoryOperation | tuple[_Place, _StackEntry, bool]] = [(place, top, True)]
        """A work list of operations to output and of configurations to trace back. A configuration's flag says whether
        to trace it to the start of the search, or only to the push of its top entry.
        """
        while left:
            last = left.pop()
            if isinstance(last, HistoryOperation):
                order.append(last)
                continue
            place, top, to_the_first = last
            step = top.reached[place]
            if isinstance(step, _StackEntry):
                before, pop = step.popped[place]
                pushed_at, push = step.below[top]
                left += [(pushed_at, top, to_the_first), push, (before, step, False), pop]
            elif step is not None:
                left += [(step[0], top, to_the_first), *step[1]]
            elif to_the_first and top is not self.bottom:
                below, (pushed_at, push) = next(iter(top.below.items()))
                left += [(pushed_at, below, True), push]
        return order[::-1]


def _with_one_more(used: tuple[int, ...], kind: int) -> tuple[int, ...]:
    return (*used[:kind], used[kind] + 1, *used[kind + 1 :])
