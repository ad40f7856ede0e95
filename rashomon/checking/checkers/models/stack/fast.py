"""Checks a stack in O(n log n) if each value is pushed only once.

`nesting.nest` checks whether the lifetimes of the values can be nested. This module adds empty pops and indeterminate
operations:

- A pop that returned nothing needs a time at which no value is certainly on the stack. Any such time works, because the
  history before it is independent of the history after it.
- An indeterminate push took effect if and only if its value was popped.
- An indeterminate pop removed one of the remaining values, or nothing.

If the history is not linearizable without the indeterminate pops, the algorithm takes three more steps:

1. Assign indeterminate pops to the remaining values by deadline. If that fails, the history is not linearizable.
2. Nest the values under the most optimistic assumption, that the earliest indeterminate pop removed every remaining
   value. If that fails, the history is not linearizable.
3. Nest the values with the assignment from step 1. If that succeeds, the history is linearizable. Otherwise raise
   `Undecided`.

A remaining value has a *deadline* if a later pop found the stack empty, or if a value that certainly lies below it was
popped. An indeterminate pop that was invoked before the deadline must then have removed it. The earliest deadline is
assigned the earliest indeterminate pop.

    push 1            |==|
    push 2                 |==|                    2 certainly lies above 1,
    pop -> unknown              |.........         so the indeterminate pop must have removed 2
    pop -> 1                         |==|          before this pop returned: linearizable
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Sequence

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.decision import Contradiction, Undecided
from rashomon.checking.checkers.models.shared.emptiness import first_empty_events, prove_never_empty
from rashomon.checking.checkers.models.shared.removals import ContainerHistory, InsertedValue
from rashomon.checking.checkers.models.stack.nesting import EMPTY, Lifetime, LinearizationPoint, nest
from rashomon.checking.history.operations import HistoryOperation, end_of, last_position

_MAX_VALUES_TO_MINIMIZE = 300  # a proof with more values is not minimized


def linearize(operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
    """Return a linearization of the operations. May raise `Contradiction`, `Undecided` or `Stopped`.

    It is undecided if a value was pushed twice, or if the verdict depends on which values indeterminate pops removed.
    """
    stack = _Stack(operations, budget)
    try:
        return stack.linearize(stack.values)
    except Contradiction:
        if not stack.indeterminate_takes or not stack.remaining:
            raise
    assigned = stack.assign_indeterminate_pops()
    # No assignment removes the remaining values earlier than this one. If it fails, every assignment fails.
    stack.linearize(
        [value if value.take else InsertedValue(value.put, stack.indeterminate_takes[0]) for value in stack.values]
    )
    try:
        return stack.linearize(assigned)
    except Contradiction as contradiction:
        raise Undecided(f"the verdict depends on which values indeterminate pops removed: {contradiction}") from None


class _Stack(ContainerHistory[InsertedValue]):
    """The history of one stack, grouped by value."""

    def __init__(self, operations: Sequence[HistoryOperation], budget: Budget) -> None:
        super().__init__(operations, "push", InsertedValue, budget)
        self.end = 1 + last_position(operations)

    def linearize(self, values: Sequence[InsertedValue]) -> list[HistoryOperation]:
        """Return a linearization, assuming that values without a pop stay on the stack. Raises `Contradiction` if there
        is none.
        """
        lifetimes = [self._lifetime(value) for value in self.budget.checking(values)]
        points = self._points_of_empty_pops(values, lifetimes)
        stuck = nest(lifetimes, self.budget)
        if stuck:
            raise self._not_nested(values, lifetimes, stuck)
        for value, lifetime in zip(self.budget.checking(values), lifetimes, strict=True):
            points.append((lifetime.push, value.put))
            if value.take is not None:
                points.append((lifetime.pop, value.take))
        points.sort(key=lambda entry: entry[0])
        return [operation for _, operation in points]

    def _lifetime(self, value: InsertedValue) -> Lifetime:
        pop_call = self.end if value.take is None else value.take.began
        return Lifetime(value.put.began, end_of(value.put), pop_call, end_of(value.take))

    def _points_of_empty_pops(
        self, values: Sequence[InsertedValue], lifetimes: Sequence[Lifetime]
    ) -> list[tuple[LinearizationPoint, HistoryOperation]]:
        """Return a linearization point for each empty pop: the first time at which no value is certainly on the stack."""
        if not self.empty_takes:
            return []
        occupied = [
            (lifetime.push_return, lifetime.pop_call, value)
            for lifetime, value in zip(lifetimes, values, strict=True)
            if lifetime.push_return < lifetime.pop_call
        ]
        points: list[tuple[LinearizationPoint, HistoryOperation]] = []
        events = first_empty_events(self.empty_takes, occupied)
        for ordinal, (empty, event) in enumerate(zip(self.empty_takes, events, strict=True)):
            if event > end_of(empty):
                raise self._never_empty(empty, prove_never_empty(empty, occupied))
            points.append(((int(event) + 1, EMPTY, ordinal), empty))
        return points

    def assign_indeterminate_pops(self) -> list[InsertedValue]:
        """Return all values, with an indeterminate pop assigned to each value that must have left the stack although no
        pop returned it.

        Raises `Contradiction` if too few indeterminate pops were invoked in time.
        """
        popped = [value for value in self.values if value.take is not None]
        assigned = self.assign_indeterminate_takes(_first_popped_below(popped, self.remaining).get)
        return [InsertedValue(value.put, assigned[value]) if value in assigned else value for value in self.values]

    def _never_empty(self, empty: HistoryOperation, cover: Sequence[InsertedValue]) -> Contradiction:
        indeterminate = set() if len(cover) == 1 and cover[0].take is None else self._indeterminate_pops_of(cover)
        proof = {empty}.union(*map(InsertedValue.operations, cover)) | indeterminate
        return Contradiction("the stack was found empty while it held a value", proof)

    def _indeterminate_pops_of(self, values: Sequence[InsertedValue]) -> set[HistoryOperation]:
        """Return all indeterminate pops if any of these values may have been removed by one, and otherwise an empty set."""
        indeterminate = set(self.indeterminate_takes)
        return indeterminate if any(value.take is None or value.take in indeterminate for value in values) else set()

    def _not_nested(
        self, values: Sequence[InsertedValue], lifetimes: Sequence[Lifetime], stuck: Sequence[Lifetime]
    ) -> Contradiction:
        """Build the proof that the `stuck` lifetimes cannot be nested. Uses two values if possible, and otherwise a
        minimal subset.
        """
        value_by_lifetime = dict(zip(lifetimes, values, strict=True))
        crossing = [value_by_lifetime[lifetime] for lifetime in stuck]
        popped = [value for value in crossing if value.take is not None and value.take.ended is not None]
        below = _first_popped_below(popped, [value for value in crossing if value.take not in self.indeterminate_takes])
        for value, lower in below.items():
            if value.take is None or end_of(lower.take) < value.take.began:
                indeterminate = self._indeterminate_pops_of([value]) if value.take is None else set()
                proof = value.operations() | lower.operations() | indeterminate
                return Contradiction("a value was popped from below another one", proof)
        if len(stuck) <= _MAX_VALUES_TO_MINIMIZE:
            crossing = [value_by_lifetime[lifetime] for lifetime in self._minimized(stuck)]
        proof = set().union(*map(InsertedValue.operations, crossing)) | self._indeterminate_pops_of(crossing)
        return Contradiction("values that don't nest", proof)

    def _minimized(self, stuck: Sequence[Lifetime]) -> list[Lifetime]:
        """Remove lifetimes one by one, as long as the others still cannot be nested."""
        kept = list(stuck)
        for lifetime in stuck:
            others = [other for other in kept if other is not lifetime]
            if nest([_copy(other) for other in others], self.budget):
                kept = others
        return kept


def _first_popped_below(
    popped: Sequence[InsertedValue], values: Sequence[InsertedValue]
) -> dict[InsertedValue, InsertedValue]:
    """Map each value that certainly lies above some popped value to the lower value whose pop returned first."""
    by_push = sorted((value for value in popped if value.put.ended is not None), key=lambda value: end_of(value.put))
    calls = sorted(value.take.began for value in by_push if value.take is not None)
    first_popped: list[InsertedValue | None] = [None] * (len(calls) + 1)
    """A Fenwick tree, indexed by the invocations of the pops from latest to earliest. Each node holds the value whose
    pop returned first.
    """
    below: dict[InsertedValue, InsertedValue] = {}
    done = 0
    for value in sorted(values, key=lambda value: value.put.began):
        while done < len(by_push) and end_of(by_push[done].put) < value.put.began:
            lower = by_push[done]
            assert lower.take is not None
            index = len(calls) - bisect_left(calls, lower.take.began)
            while index <= len(calls):
                other = first_popped[index]
                if other is None or end_of(lower.take) < end_of(other.take):
                    first_popped[index] = lower
                index += index & -index
            done += 1
        index = len(calls) - bisect_right(calls, end_of(value.put))
        while index > 0:
            first = first_popped[index]
            if first is not None and (value not in below or end_of(first.take) < end_of(below[value].take)):
                below[value] = first
            index -= index & -index
    return below


def _copy(lifetime: Lifetime) -> Lifetime:
    return Lifetime(lifetime.push_call, lifetime.push_return, lifetime.pop_call, lifetime.pop_return)
