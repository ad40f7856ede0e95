"""Values that only grow, step by step: counters that are increased, and logs that are appended to. O(n log n).

Each step is the work of one operation. Some operations saw how many steps were done, some know which step they were, and the
others may be any step. For a counter to which 1 is added:

    add A         |======|                              A may be step 1 or 2
    add B              |===========|                    B may be step 1 or 2
    read -> 1              |==|                         step 1 was done before 12, and step 2 after 9
    read -> 2                         |==|              step 2 was done before 23
                  0    5 7 9  12   17 20 23             step 1 is A, which returned first, and step 2 is B: linearizable

1. Each step gets a WINDOW. An operation that saw k steps shows that step k was done before its return, and step k + 1 after
   its call. An operation that knows its step shows both of that step. Windows of later steps begin and end no earlier. A
   window that ends before it begins is a contradiction of two operations.
2. The other operations are matched with the steps that are left. An operation can be a step if it was open during a part of the
   window. Step by step, the operation that returned first is taken of those that were called before the end of the window.
3. Crashed operations never return. So they are taken last, and only if a step needs them.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from heapq import heappop, heappush

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.decision import Contradiction
from rashomon.harness.history.operations import HistoryOperation, end_of

_STEPS_PER_BUDGET_CHECK = 4096
_MAX_STEPS_IN_PROOF = 6
"""If more steps than this contradict an observer, the proof has only one of them. Explanations count the others."""
_MAX_MISSING_STEPS = 1000
"""A wrong sum may be any number. If it is higher than all steps by more than this, the best explanation isn't looked for."""


class MonotonicSteps:
    """Add what is known of the steps, then call `assign`, then `order`. The first step has the number 1."""

    def __init__(self, budget: Budget) -> None:
        self.budget = budget
        self.unplaced: list[HistoryOperation] = []
        """Operations that may be any step. Append to this list."""
        self.observers: list[tuple[int, HistoryOperation]] = []
        self.assigned: list[HistoryOperation] = []
        """The operation of each step."""
        self.moments: list[int] = []
        """The event right after which each step takes effect."""
        self._placed: dict[int, HistoryOperation] = {}
        """By step: the operation that is known to be this step."""
        self._seen_done: dict[int, HistoryOperation] = {}
        """By step: of the operations that saw this step as the last one done, the one that returned first."""
        self._seen_undone: dict[int, HistoryOperation] = {}
        """By step: of the operations that saw this step as the next one to do, the one that was called last."""

    def add_observer(self, steps: int, operation: HistoryOperation) -> None:
        """Add an operation that changed nothing, and saw that exactly so many steps were done."""
        self.observers.append((steps, operation))
        if steps:
            self._seen_done[steps] = _first_to_return(self._seen_done.get(steps), operation) or operation
        self._seen_undone[steps + 1] = _last_called(self._seen_undone.get(steps + 1), operation) or operation

    def add_placed(self, step: int, operation: HistoryOperation) -> None:
        """Add an operation that is known to be this step. Raises `Contradiction` if another one is."""
        other = self._placed.setdefault(step, operation)
        if other is not operation:
            raise Contradiction("two operations were the same step", [other, operation], is_minimal=True)

    def assign(self) -> None:
        """Find the operation of each step. Raises `Contradiction` if that is impossible, or `Stopped`."""
        placed = self._placed
        last = max(max(placed, default=0), max(self._seen_done, default=0))
        if last > len(placed) + len(self.unplaced) + _MAX_MISSING_STEPS:
            raise Contradiction("too few steps", [placed.get(last) or self._seen_done[last]], is_minimal=True)
        ends: list[HistoryOperation | None] = [None] * (last + 2)
        """By step: the operation whose return ends the window."""
        for step in range(last, 0, -1):
            ends[step] = _first_to_return(_first_to_return(ends[step + 1], self._seen_done.get(step)), placed.get(step))
        begin: HistoryOperation | None = None
        """The operation whose call begins the window."""
        waiting = sorted(self.unplaced, key=lambda operation: operation.began, reverse=True)
        called: list[tuple[float, int, HistoryOperation]] = []
        for step in range(1, last + 1):
            if step % _STEPS_PER_BUDGET_CHECK == 0:
                self.budget.check()
            begin = _last_called(_last_called(begin, self._seen_undone.get(step)), placed.get(step))
            end = ends[step]
            if end is not None and begin is not None and end_of(end) < begin.began:
                raise Contradiction("a step was done, and later it wasn't", [end, begin], is_minimal=True)
            while waiting and waiting[-1].began < end_of(end):
                operation = waiting.pop()
                heappush(called, (end_of(operation), operation.began, operation))
            chosen = placed.get(step)
            if chosen is None:
                if not called:
                    assert end is not None
                    raise Contradiction("too few steps", [end], is_minimal=True)
                chosen = heappop(called)[2]
            self._assign(chosen, begin, step, ends)
        # Operations that are left come after the last known step, and after all operations that saw fewer steps.
        for step, observer in self._seen_undone.items():
            if step > last:
                begin = _last_called(begin, observer)
        rest = [entry[2] for entry in called] + waiting
        for operation in sorted((one for one in rest if one.ended is not None), key=end_of):
            self._assign(operation, begin, last + 1, ends)

    def _assign(
        self,
        chosen: HistoryOperation,
        begin: HistoryOperation | None,
        step: int,
        ends: Sequence[HistoryOperation | None],
    ) -> None:
        """Let the operation be the next step. Raises `Contradiction` if it returned before the window begins."""
        if begin is not None and end_of(chosen) < begin.began:
            raise self._too_many(chosen, begin, step, ends)
        self.assigned.append(chosen)
        moment = max(chosen.began, -1 if begin is None else begin.began)
        self.moments.append(max(moment, self.moments[-1]) if self.moments else moment)

    def _too_many(
        self, chosen: HistoryOperation, begin: HistoryOperation, step: int, ends: Sequence[HistoryOperation | None]
    ) -> Contradiction:
        """Prove that more steps were done before `begin` was called than it saw.

        The proof goes back to the last step whose operation could have waited. Later ones weren't called yet at that time.
        """
        done = [chosen]
        place = step - 1
        while place and (place in self._placed or end_of(self.assigned[place - 1]) < begin.began):
            done.append(self.assigned[place - 1])
            place -= 1
        end = ends[place] if place else None
        observers = [begin] if end is None else [end, begin]
        few = done if len(done) <= _MAX_STEPS_IN_PROOF else done[:1]
        return Contradiction("too many steps", [*observers, *few], is_minimal=True)

    def order(self, anywhere: Sequence[HistoryOperation] = ()) -> list[HistoryOperation]:
        """Return all operations in order, after `assign`. Those in `anywhere` take effect when they are called."""
        checking = self.budget.checking
        entries = [(step, 0, step, operation) for step, operation in enumerate(checking(self.assigned), start=1)]
        entries += [(steps, 1, operation.began, operation) for steps, operation in checking(self.observers)]
        entries += [(bisect_right(self.moments, one.began), 1, one.began, one) for one in checking(anywhere)]
        entries.sort(key=lambda entry: entry[:3])
        return [operation for _, _, _, operation in entries]


def _first_to_return(one: HistoryOperation | None, other: HistoryOperation | None) -> HistoryOperation | None:
    if one is None or other is None:
        return one or other
    return one if end_of(one) < end_of(other) else other


def _last_called(one: HistoryOperation | None, other: HistoryOperation | None) -> HistoryOperation | None:
    if one is None or other is None:
        return one or other
    return one if one.began > other.began else other
