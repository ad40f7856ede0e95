"""Stacks with equal values: a search that forgets what lies below the top.

Which of two concurrent pushes came first often shows hundreds of operations later, when their values are popped. A search that
remembers the whole stack would try every order of everything in between again. But until the top value is popped, nothing below
it matters:

    push 1   |==|
    push 2     |==|                      whether 2 lies on 1 or 1 on 2, all this is possible in the same ways,
    push 3          |==|                 and is searched only once
    pop -> 3             |==|
    pop -> 1                  |==|       this needs 1 on top

So all stacks with the same top, pushed at the same place, share one entry. It knows all entries that may lie right below it: a
graph-structured stack (Tomita, "Efficient parsing for natural language", 1985). If the top can be popped at some place, it can
be popped there on each of them. A configuration is an entry on top, and which operations are left. While few operations are
open at once, their number grows with n * n at worst, however much is on the stack.

Operations of unknown outcome (crashed ones): a push is only used right before a pop that needs its value, and a pop only
before one that needs what lies below. Of equal ones, the one that was called first is used first.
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
"""They take less time than those of other searches."""

_Place = tuple[Frontier, tuple[int, ...]]
"""What is left of the completed operations, and how many crashed ones were used: pops, then pushes of each value."""


class _StackEntry:
    """A value on the stack, with all stacks that may lie below it."""

    __slots__ = ("below", "popped", "reached", "value")

    def __init__(self, value: Hashable) -> None:
        self.value = value
        self.below: dict[_StackEntry, tuple[_Place, HistoryOperation]] = {}
        """The entries right below: for each, where the value was pushed on it, and by which operation."""
        self.reached: dict[_Place, _Step | None] = {}
        """The places at which this entry is on top, and how each was reached. None: right after the push."""
        self.popped: dict[_Place, tuple[_Place, HistoryOperation]] = {}
        """The places right after its pop: for each, the place before, and the operation."""


_Step = _StackEntry | tuple[_Place, tuple[HistoryOperation, ...]]
"""An entry that was pushed and popped again; or the place before, and operations that left the stack as it was."""


def search_stack(operations: Sequence[HistoryOperation], budget: Budget, progress: SearchProgress) -> Turns:
    """Search for an order that explains a stack, empty at first. The arguments and errors are those of `search_any`."""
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
        """Pops, then pushes of each value."""
        self.crashed_pushes: dict[Hashable, int] = {}
        """By value, the place in `crashed`."""
        for one in budget.checking(operations):
            if one.ended is None:
                value = canonical(one.value)
                place = 0 if one.f == "pop" else self.crashed_pushes.setdefault(value, len(self.crashed))
                if place == len(self.crashed):
                    self.crashed.append([])
                self.crashed[place].append(one)
        self.bottom = _StackEntry(None)
        self.entries: dict[tuple[_Place, Hashable], _StackEntry] = {}
        """By the place right after the push, and the value."""
        self.waiting: list[tuple[_Place, _StackEntry]] = []
        self.furthest: float = -1
        """The latest position such that an order explains all operations that returned before."""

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
        """Reach all places after this one. The most likely one comes last, and is looked at first."""
        frontier, used = place
        choices, deadline = self.row.next(frontier)
        self.furthest = max(self.furthest, deadline)
        by_return = sorted(
            (number for numbers in choices.values() for number in numbers), key=self.row.returns.__getitem__
        )
        by_return.reverse()
        self._use_crashed(place, top, [one for one in by_return if self.row.operations[one].f == "pop"], deadline)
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
        """Reach the places after a crashed operation that may help one of these pops."""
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
        """Return the operations that lead to this configuration, found from the last one to the first."""
        order: list[HistoryOperation] = []
        left: list[HistoryOperation | tuple[_Place, _StackEntry, bool]] = [(place, top, True)]
        """Operations, and configurations that are to be traced back: to the first one, or only to the push of their top."""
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
