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

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.algorithms import FastAlgorithm
from rashomon.checking.checkers.linearizable.search import (
    CONFIGURATIONS_PER_BUDGET_CHECK,
    SearchProgress,
    SearchResult,
    SearchTurn,
    Turns,
    operation_returning_at,
    take_turns,
)
from rashomon.checking.checkers.models.queue.search import CompletedOperations, Frontier
from rashomon.checking.checkers.models.shared.duplicates import match_duplicates
from rashomon.checking.checkers.models.shared.unique_values import UniqueValuesAlgorithms
from rashomon.checking.checkers.models.stack.fast import linearize
from rashomon.checking.history.operations import NEVER, HistoryOperation
from rashomon.checking.history.values import canonical

_CONFIGURATIONS_PER_TURN = 10_000
"""The number of configurations that this search visits per turn. Each is cheaper than a configuration of the other
searches.
"""

_SearchPosition = tuple[Frontier, tuple[int, ...]]
"""A search position: the completed operations that remain, and the number of indeterminate operations used so far.

The first count is for pops, and the others are for the pushes of each value.
"""


class _StackEntry:
    """A node of the graph-structured stack: a value, with links to all entries that may lie directly below it."""

    __slots__ = ("below", "popped", "reached", "value")

    def __init__(self, value: Hashable) -> None:
        self.value = value
        self.below: dict[_StackEntry, tuple[_SearchPosition, HistoryOperation]] = {}
        """Maps each entry directly below this entry to the search position before the push, and to the push operation."""
        self.reached: dict[_SearchPosition, _Step | None] = {}
        """Maps each search position at which this entry is on top to the step that led there, or to None directly after
        the push.
        """
        self.popped: dict[_SearchPosition, tuple[_SearchPosition, HistoryOperation]] = {}
        """Maps each search position directly after a pop of this entry to the position before the pop, and to the pop
        operation.
        """


_Step = _StackEntry | tuple[_SearchPosition, tuple[HistoryOperation, ...]]
"""How the search reached a position without changing the top of the stack. This is either an entry that was pushed and
popped again, or the previous position together with operations that left the stack unchanged.
"""


class StackAlgorithms(UniqueValuesAlgorithms):
    fast = FastAlgorithm(linearize)

    def search(self, operations: Sequence[HistoryOperation], budget: Budget, progress: SearchProgress) -> SearchResult:
        return take_turns(search_stack(operations, budget, progress), match_duplicates(operations, self.model, budget))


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
        completed = [operation for operation in operations if operation.ended is not None]
        self.values = [
            canonical(operation.value if operation.f == "push" else operation.result) for operation in completed
        ]
        self.completed = CompletedOperations(
            completed, [(operation.f, value) for operation, value in zip(completed, self.values, strict=True)]
        )
        self.indeterminate: list[list[HistoryOperation]] = [[]]
        """The indeterminate operations in groups. Group 0 has the pops, and each further group has the pushes of one
        value.
        """
        self.group_by_value: dict[Hashable, int] = {}
        """For each value, the index of the group in `indeterminate` that has the indeterminate pushes of that value."""
        for operation in budget.checking(operations):
            if operation.ended is None:
                value = canonical(operation.value)
                group = 0 if operation.f == "pop" else self.group_by_value.setdefault(value, len(self.indeterminate))
                if group == len(self.indeterminate):
                    self.indeterminate.append([])
                self.indeterminate[group].append(operation)
        self.bottom = _StackEntry(None)
        self.entries: dict[tuple[_SearchPosition, Hashable], _StackEntry] = {}
        """All stack entries, by (the search position directly after the push, the value)."""
        self.waiting: list[tuple[_SearchPosition, _StackEntry]] = []
        self.furthest: float = -1
        """The furthest event position for which the search has linearized all operations that returned earlier."""

    def turns(self) -> Turns:
        turn = SearchTurn(self.progress, self.budget, self.history, _CONFIGURATIONS_PER_TURN)
        configurations = 0
        self._reach(((0, ()), (0,) * len(self.indeterminate)), self.bottom, None)
        while self.waiting:
            configurations += 1
            self.progress.explored += 1
            if configurations % CONFIGURATIONS_PER_BUDGET_CHECK == 0 and turn.is_over(self.furthest):
                yield None
            position, top = self.waiting.pop()
            if self.completed.next(position[0])[1] == NEVER:
                yield SearchResult(True, order=self._order(position, top))
                return
            self._expand(position, top)
        yield SearchResult(False, operation_returning_at(self.furthest, self.history))

    def _reach(self, position: _SearchPosition, top: _StackEntry, step: _Step | None) -> None:
        if position not in top.reached:
            top.reached[position] = step
            self.waiting.append((position, top))

    def _expand(self, position: _SearchPosition, top: _StackEntry) -> None:
        """Queue all successors of this configuration. The most promising is queued last, so that it is visited first."""
        frontier, used = position
        choices, deadline = self.completed.next(frontier)
        self.furthest = max(self.furthest, deadline)
        by_return = sorted(
            (index for indexes in choices.values() for index in indexes), key=self.completed.returns.__getitem__
        )
        by_return.reverse()
        self._use_indeterminate(
            position, top, [index for index in by_return if self.completed.operations[index].f == "pop"], deadline
        )
        for index in by_return:
            operation = self.completed.operations[index]
            value = self.values[index]
            after = self.completed.without(frontier, index), used
            if operation.f == "push":
                self._push(position, top, value, operation, after)
            elif value is None and top is self.bottom:
                self._reach(after, top, (position, (operation,)))
            elif value is not None and value == top.value:
                self._pop(position, top, operation, after)

    def _use_indeterminate(
        self, position: _SearchPosition, top: _StackEntry, pops: Sequence[int], deadline: float
    ) -> None:
        """Queue the successors that use an indeterminate operation to enable one of these pops."""
        frontier, used = position
        for index in pops:
            group = self.group_by_value.get(self.values[index], 0)
            push = self._next_indeterminate(group, used, deadline) if group else None
            if push is not None:
                after = self.completed.without(frontier, index), _with_one_more(used, group)
                self._reach(after, top, (position, (push, self.completed.operations[index])))
        pop = self._next_indeterminate(0, used, deadline)
        if pop is not None and top is not self.bottom and any(self.values[index] != top.value for index in pops):
            self._pop(position, top, pop, (frontier, _with_one_more(used, 0)))

    def _next_indeterminate(self, group: int, used: tuple[int, ...], deadline: float) -> HistoryOperation | None:
        operations = self.indeterminate[group]
        if used[group] < len(operations) and operations[used[group]].began < deadline:
            return operations[used[group]]
        return None

    def _push(
        self,
        position: _SearchPosition,
        top: _StackEntry,
        value: Hashable,
        push: HistoryOperation,
        after: _SearchPosition,
    ) -> None:
        entry = self.entries.get((after, value))
        if entry is None:
            entry = self.entries[after, value] = _StackEntry(value)
        if top not in entry.below:
            entry.below[top] = position, push
            for popped in entry.popped:
                self._reach(popped, top, entry)
        self._reach(after, entry, None)

    def _pop(self, position: _SearchPosition, top: _StackEntry, pop: HistoryOperation, after: _SearchPosition) -> None:
        if after not in top.popped:
            top.popped[after] = position, pop
            for below in top.below:
                self._reach(after, below, top)

    def _order(self, position: _SearchPosition, top: _StackEntry) -> list[HistoryOperation]:
        """Return the sequence of operations that leads to this configuration, by tracing the search backward."""
        order: list[HistoryOperation] = []
        pending: list[HistoryOperation | tuple[_SearchPosition, _StackEntry, bool]] = [(position, top, True)]
        """A work list of operations to output and of configurations to trace back. A configuration's flag says whether
        to trace it to the start of the search, or only to the push of its top entry.
        """
        while pending:
            last = pending.pop()
            if isinstance(last, HistoryOperation):
                order.append(last)
                continue
            position, top, to_start = last
            step = top.reached[position]
            if isinstance(step, _StackEntry):
                before, pop = step.popped[position]
                pushed_at, push = step.below[top]
                pending += [(pushed_at, top, to_start), push, (before, step, False), pop]
            elif step is not None:
                pending += [(step[0], top, to_start), *step[1]]
            elif to_start and top is not self.bottom:
                below, (pushed_at, push) = next(iter(top.below.items()))
                pending += [(pushed_at, below, True), push]
        return order[::-1]


def _with_one_more(used: tuple[int, ...], group: int) -> tuple[int, ...]:
    return (*used[:group], used[group] + 1, *used[group + 1 :])
