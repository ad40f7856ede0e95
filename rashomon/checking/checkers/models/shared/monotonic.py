"""An O(n log n) check for states that only grow in single steps, such as incremented counters and append-only logs.

Each step is performed by one operation. An *observer* changes nothing and saw how many steps had been done. A *placed*
operation is known to be a specific step, and an *unplaced* operation may be any step. For example, with a counter that
is incremented by 1:

    add A         |======|                              A may be step 1 or 2
    add B              |===========|                    B may be step 1 or 2
    read -> 1              |==|                         step 1 was done before 12, and step 2 after 9
    read -> 2                         |==|              step 2 was done before 23
                  0    5 7 9  12   17 20 23             step 1 is A, which returned first, and step 2 is B: linearizable

1. Compute a time *window* for each step. An observer of k steps shows that step k was done before its return, and step
   k + 1 after its invocation. A placed operation bounds its own step on both sides. The window of a later step neither
   begins nor ends earlier. A window that ends before it begins is a contradiction between two operations.
2. Match the unplaced operations with the remaining steps. An operation can be a step if it overlaps the step's window.
   For each step in order, choose the operation that returns first among those invoked before the window ends.
3. Indeterminate operations never return, so they are chosen last, and only if a step needs them.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from heapq import heappop, heappush

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.decision import Contradiction
from rashomon.checking.history.operations import HistoryOperation, begin_of, end_of

_STEPS_PER_BUDGET_CHECK = 4096
_MAX_STEPS_IN_PROOF = 6
"""If more steps than this contradict an observer, the proof lists only one of them. The explainer then counts the others."""
_MAX_MISSING_STEPS = 1000
"""A corrupt result can claim any number of steps. If the claimed number exceeds the number of available operations by
more than this limit, the check reports a violation at once, without looking for the best proof.
"""


class MonotonicSteps:
    """Assigns operations to the steps of a state that only grows. Steps are numbered from 1.

    Add the operations first, then call `assign`, and then `order`.
    """

    def __init__(self, budget: Budget) -> None:
        self.budget = budget
        self.unplaced: list[HistoryOperation] = []
        """The operations that may be any step. Callers append to this list directly."""
        self.observers: list[tuple[int, HistoryOperation]] = []
        self.assigned: list[HistoryOperation] = []
        """The operation assigned to each step, in step order."""
        self.linearization_points: list[int] = []
        """For each step, the position of the event directly after which the step takes effect."""
        self._placed: dict[int, HistoryOperation] = {}
        """The operations that are known to be a specific step, by step number."""
        self._seen_done: dict[int, HistoryOperation] = {}
        """For each step k, the first to return among the observers that saw exactly k steps."""
        self._seen_undone: dict[int, HistoryOperation] = {}
        """For each step k, the last to be invoked among the observers that saw exactly k - 1 steps."""

    def add_observer(self, steps: int, operation: HistoryOperation) -> None:
        """Add an operation that changed nothing and saw that exactly `steps` steps had been done."""
        self.observers.append((steps, operation))
        if steps:
            self._seen_done[steps] = _first_to_return(self._seen_done.get(steps), operation) or operation
        self._seen_undone[steps + 1] = _last_called(self._seen_undone.get(steps + 1), operation) or operation

    def add_placed(self, step: int, operation: HistoryOperation) -> None:
        """Add an operation that is known to be this step. Raises `Contradiction` if another operation already is."""
        other = self._placed.setdefault(step, operation)
        if other is not operation:
            raise Contradiction("two operations both claim to have made the same state change", [other, operation])

    def assign(self) -> None:
        """Assign an operation to each step. Raises `Contradiction` if that is impossible, and may raise `Stopped`."""
        placed = self._placed
        last = max(max(placed, default=0), max(self._seen_done, default=0))
        if last > len(placed) + len(self.unplaced) + _MAX_MISSING_STEPS:
            raise Contradiction("too few steps", [placed.get(last) or self._seen_done[last]])
        ends: list[HistoryOperation | None] = [None] * (last + 2)
        """For each step, the operation whose return ends the step's window."""
        for step in range(last, 0, -1):
            ends[step] = _first_to_return(_first_to_return(ends[step + 1], self._seen_done.get(step)), placed.get(step))
        begin: HistoryOperation | None = None
        """The operation whose invocation begins the window of the current step."""
        waiting = sorted(self.unplaced, key=begin_of, reverse=True)
        called: list[tuple[float, int, HistoryOperation]] = []
        for step in range(1, last + 1):
            if step % _STEPS_PER_BUDGET_CHECK == 0:
                self.budget.check()
            begin = _last_called(_last_called(begin, self._seen_undone.get(step)), placed.get(step))
            end = ends[step]
            if end is not None and begin is not None and end_of(end) < begin.began:
                raise Contradiction("an operation saw a state change, but a later operation did not", [end, begin])
            while waiting and waiting[-1].began < end_of(end):
                operation = waiting.pop()
                heappush(called, (end_of(operation), operation.began, operation))
            chosen = placed.get(step)
            if chosen is None:
                if not called:
                    assert end is not None
                    raise Contradiction("too few steps", [end])
                chosen = heappop(called)[2]
            self._assign(chosen, begin, step, ends)
        # The remaining operations come after the last known step, and after all observers.
        for step, observer in self._seen_undone.items():
            if step > last:
                begin = _last_called(begin, observer)
        rest = [entry[2] for entry in called] + waiting
        for operation in sorted((operation for operation in rest if operation.ended is not None), key=end_of):
            self._assign(operation, begin, last + 1, ends)

    def _assign(
        self,
        chosen: HistoryOperation,
        begin: HistoryOperation | None,
        step: int,
        ends: Sequence[HistoryOperation | None],
    ) -> None:
        """Make `chosen` the next step. Raises `Contradiction` if it returned before the step's window begins."""
        if begin is not None and end_of(chosen) < begin.began:
            raise self._too_many(chosen, begin, step, ends)
        self.assigned.append(chosen)
        point = max(chosen.began, -1 if begin is None else begin.began)
        self.linearization_points.append(
            max(point, self.linearization_points[-1]) if self.linearization_points else point
        )

    def _too_many(
        self, chosen: HistoryOperation, begin: HistoryOperation, step: int, ends: Sequence[HistoryOperation | None]
    ) -> Contradiction:
        """Build the proof that more steps had been done before the invocation of `begin` than that operation saw.

        The proof goes back to the last step whose operation could have been delayed. The operations of the later steps
        had not been invoked at that time, so they could not have replaced it.
        """
        done = [chosen]
        earlier_step = step - 1
        while earlier_step and (earlier_step in self._placed or end_of(self.assigned[earlier_step - 1]) < begin.began):
            done.append(self.assigned[earlier_step - 1])
            earlier_step -= 1
        end = ends[earlier_step] if earlier_step else None
        observers = [begin] if end is None else [end, begin]
        shown = done if len(done) <= _MAX_STEPS_IN_PROOF else done[:1]
        return Contradiction("too many steps", [*observers, *shown])

    def order(self, anywhere: Sequence[HistoryOperation] = ()) -> list[HistoryOperation]:
        """Return a linearization. Call `assign` first. The operations in `anywhere` have no constraints, and take
        effect when invoked.
        """
        checking = self.budget.checking
        entries = [(step, 0, step, operation) for step, operation in enumerate(checking(self.assigned), start=1)]
        entries += [(steps, 1, operation.began, operation) for steps, operation in checking(self.observers)]
        entries += [
            (bisect_right(self.linearization_points, operation.began), 1, operation.began, operation)
            for operation in checking(anywhere)
        ]
        entries.sort(key=lambda entry: entry[:3])
        return [operation for _, _, _, operation in entries]


def _first_to_return(first: HistoryOperation | None, second: HistoryOperation | None) -> HistoryOperation | None:
    if first is None or second is None:
        return first or second
    return first if end_of(first) < end_of(second) else second


def _last_called(first: HistoryOperation | None, second: HistoryOperation | None) -> HistoryOperation | None:
    if first is None or second is None:
        return first or second
    return first if first.began > second.began else second
