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
from collections.abc import Hashable, Sequence
from dataclasses import dataclass

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.decision import Contradiction, Undecided
from rashomon.harness.checkers.models.shared.emptiness import first_empty_events, prove_never_empty, suffix_minima
from rashomon.harness.checkers.models.stack.nesting import EMPTY, Lifetime, LinearizationPoint, nest
from rashomon.harness.history.operations import HistoryOperation, end_of
from rashomon.harness.history.values import canonical, show

_MAX_VALUES_TO_MINIMIZE = 300  # a proof with more values is not minimized


@dataclass(slots=True, eq=False)
class _StackedValue:
    """A value, with the operations that pushed and popped it."""

    push: HistoryOperation
    pop: HistoryOperation | None = None
    """The pop that removed the value, if any. This may be an indeterminate pop that is only assumed to have removed it."""


def linearize(operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
    """Return a linearization of the operations. May raise `Contradiction`, `Undecided` or `Stopped`.

    It is undecided if a value was pushed twice, or if the verdict depends on which values indeterminate pops removed.
    """
    stack = _Stack(operations, budget)
    try:
        return stack.linearize(stack.values)
    except Contradiction:
        if not stack.indeterminate_pops or not stack.remaining:
            raise
    assigned = stack.assign_indeterminate_pops()
    # No assignment removes the remaining values earlier than this one. If it fails, every assignment fails.
    stack.linearize(
        [value if value.pop else _StackedValue(value.push, stack.indeterminate_pops[0]) for value in stack.values]
    )
    try:
        return stack.linearize(assigned)
    except Contradiction as contradiction:
        raise Undecided(f"the verdict depends on which values indeterminate pops removed: {contradiction}") from None


class _Stack:
    """The history of one stack, grouped by value."""

    def __init__(self, operations: Sequence[HistoryOperation], budget: Budget) -> None:
        self.budget = budget
        self.empty_pops: list[HistoryOperation] = []
        self.indeterminate_pops: list[HistoryOperation] = []
        self.end = 1 + max((max(operation.began, operation.ended or 0) for operation in operations), default=0)
        values: dict[Hashable, _StackedValue] = {}
        for operation in budget.checking(operations):
            if operation.f == "push":
                name = canonical(operation.value)
                if name in values:
                    raise Undecided(f"the value {show(operation.value)} was pushed more than once")
                values[name] = _StackedValue(operation)
            elif operation.type == "info":
                self.indeterminate_pops.append(operation)
            elif operation.result is None:
                self.empty_pops.append(operation)
        for operation in operations:
            if operation.f == "pop" and operation.type == "ok" and operation.result is not None:
                _pop(values.get(canonical(operation.result)), operation)
        self.values = [value for value in values.values() if value.push.ended is not None or value.pop is not None]
        self.remaining = [value for value in self.values if value.pop is None]

    def linearize(self, values: Sequence[_StackedValue]) -> list[HistoryOperation]:
        """Return a linearization, assuming that values without a pop stay on the stack. Raises `Contradiction` if there
        is none.
        """
        lifetimes = [self._lifetime(value) for value in self.budget.checking(values)]
        points = self._points_of_empty_pops(values, lifetimes)
        stuck = nest(lifetimes, self.budget)
        if stuck:
            raise self._not_nested(values, lifetimes, stuck)
        for value, lifetime in zip(self.budget.checking(values), lifetimes, strict=True):
            points.append((lifetime.push, value.push))
            if value.pop is not None:
                points.append((lifetime.pop, value.pop))
        points.sort(key=lambda entry: entry[0])
        return [operation for _, operation in points]

    def _lifetime(self, value: _StackedValue) -> Lifetime:
        pop_call = self.end if value.pop is None else value.pop.began
        return Lifetime(value.push.began, end_of(value.push), pop_call, end_of(value.pop))

    def _points_of_empty_pops(
        self, values: Sequence[_StackedValue], lifetimes: Sequence[Lifetime]
    ) -> list[tuple[LinearizationPoint, HistoryOperation]]:
        """Return a linearization point for each empty pop: the first time at which no value is certainly on the stack."""
        if not self.empty_pops:
            return []
        occupied = [
            (lifetime.push_return, lifetime.pop_call, value)
            for lifetime, value in zip(lifetimes, values, strict=True)
            if lifetime.push_return < lifetime.pop_call
        ]
        points: list[tuple[LinearizationPoint, HistoryOperation]] = []
        events = first_empty_events(self.empty_pops, occupied)
        for ordinal, (empty, event) in enumerate(zip(self.empty_pops, events, strict=True)):
            if event > end_of(empty):
                raise self._never_empty(empty, prove_never_empty(empty, occupied))
            points.append(((int(event) + 1, EMPTY, ordinal), empty))
        return points

    def assign_indeterminate_pops(self) -> list[_StackedValue]:
        """Return all values, with an indeterminate pop assigned to each value that must have left the stack although no
        pop returned it.

        Raises `Contradiction` if too few indeterminate pops were invoked in time.
        """
        popped = [value for value in self.values if value.pop is not None]
        first_empty = suffix_minima([(end_of(empty), empty) for empty in self.empty_pops])
        empty_calls = [empty.began for empty in self.empty_pops]
        due: list[tuple[float, _StackedValue, _StackedValue | HistoryOperation]] = []
        below = _first_popped_below(popped, self.remaining)
        for value in self.remaining:
            reasons: list[tuple[float, _StackedValue | HistoryOperation]] = []
            if value in below:
                reasons.append((end_of(below[value].pop), below[value]))
            index = bisect_right(empty_calls, value.push.ended or 0)
            if index < len(first_empty):
                reasons.append(first_empty[index])
            if reasons:
                deadline, reason = min(reasons, key=lambda entry: entry[0])
                due.append((deadline, value, reason))
        due.sort(key=lambda entry: (entry[0], entry[1].push.began))
        assigned: dict[_StackedValue, _StackedValue] = {}
        for ordinal, (deadline, value, _) in enumerate(due):
            if ordinal >= len(self.indeterminate_pops) or self.indeterminate_pops[ordinal].began > deadline:
                raise self._never_popped(due[: ordinal + 1])
            assigned[value] = _StackedValue(value.push, self.indeterminate_pops[ordinal])
        return [assigned.get(value, value) for value in self.values]

    def _never_popped(
        self, due: Sequence[tuple[float, _StackedValue, _StackedValue | HistoryOperation]]
    ) -> Contradiction:
        last_deadline = due[-1][0]
        proof = {indeterminate for indeterminate in self.indeterminate_pops if indeterminate.began < last_deadline}
        for _, value, reason in due:
            proof |= {value.push}
            proof |= {reason} if isinstance(reason, HistoryOperation) else _operations(reason)
        return Contradiction("a value should have been popped, but no pop can have removed it", proof, is_minimal=True)

    def _never_empty(self, empty: HistoryOperation, cover: Sequence[_StackedValue]) -> Contradiction:
        indeterminate = set() if len(cover) == 1 and cover[0].pop is None else self._indeterminate_pops_of(cover)
        proof = {empty}.union(*map(_operations, cover)) | indeterminate
        return Contradiction("the stack was found empty while it held a value", proof, is_minimal=True)

    def _indeterminate_pops_of(self, values: Sequence[_StackedValue]) -> set[HistoryOperation]:
        """Return all indeterminate pops if any of these values may have been removed by one, and otherwise an empty set."""
        indeterminate = set(self.indeterminate_pops)
        return indeterminate if any(value.pop is None or value.pop in indeterminate for value in values) else set()

    def _not_nested(
        self, values: Sequence[_StackedValue], lifetimes: Sequence[Lifetime], stuck: Sequence[Lifetime]
    ) -> Contradiction:
        """Build the proof that the `stuck` lifetimes cannot be nested. Uses two values if possible, and otherwise a
        minimal subset.
        """
        value_by_lifetime = dict(zip(lifetimes, values, strict=True))
        crossing = [value_by_lifetime[lifetime] for lifetime in stuck]
        popped = [value for value in crossing if value.pop is not None and value.pop.ended is not None]
        below = _first_popped_below(popped, [value for value in crossing if value.pop not in self.indeterminate_pops])
        for value, lower in below.items():
            if value.pop is None or end_of(lower.pop) < value.pop.began:
                indeterminate = self._indeterminate_pops_of([value]) if value.pop is None else set()
                proof = _operations(value) | _operations(lower) | indeterminate
                return Contradiction("a value was popped from below another one", proof, is_minimal=True)
        if len(stuck) <= _MAX_VALUES_TO_MINIMIZE:
            crossing = [value_by_lifetime[lifetime] for lifetime in self._minimized(stuck)]
        proof = set().union(*map(_operations, crossing)) | self._indeterminate_pops_of(crossing)
        return Contradiction("values that don't nest", proof, is_minimal=True)

    def _minimized(self, stuck: Sequence[Lifetime]) -> list[Lifetime]:
        """Remove lifetimes one by one, as long as the others still cannot be nested."""
        kept = list(stuck)
        for lifetime in stuck:
            others = [other for other in kept if other is not lifetime]
            if nest([_copy(other) for other in others], self.budget):
                kept = others
        return kept


def _pop(value: _StackedValue | None, pop: HistoryOperation) -> None:
    if value is not None and value.pop is None and end_of(pop) > value.push.began:
        value.pop = pop
        return
    others = [] if value is None else [value.push, value.pop]
    proof = [*(operation for operation in others if operation is not None), pop]
    raise Contradiction("a value was popped that was not on the stack", proof, is_minimal=True)


def _first_popped_below(
    popped: Sequence[_StackedValue], values: Sequence[_StackedValue]
) -> dict[_StackedValue, _StackedValue]:
    """Map each value that certainly lies above some popped value to the lower value whose pop returned first."""
    by_push = sorted((value for value in popped if value.push.ended is not None), key=lambda value: end_of(value.push))
    calls = sorted(value.pop.began for value in by_push if value.pop is not None)
    first_popped: list[_StackedValue | None] = [None] * (len(calls) + 1)
    """A Fenwick tree, indexed by the invocations of the pops from latest to earliest. Each node holds the value whose
    pop returned first.
    """
    below: dict[_StackedValue, _StackedValue] = {}
    done = 0
    for value in sorted(values, key=lambda value: value.push.began):
        while done < len(by_push) and end_of(by_push[done].push) < value.push.began:
            lower = by_push[done]
            assert lower.pop is not None
            index = len(calls) - bisect_left(calls, lower.pop.began)
            while index <= len(calls):
                other = first_popped[index]
                if other is None or end_of(lower.pop) < end_of(other.pop):
                    first_popped[index] = lower
                index += index & -index
            done += 1
        index = len(calls) - bisect_right(calls, end_of(value.push))
        while index > 0:
            first = first_popped[index]
            if first is not None and (value not in below or end_of(first.pop) < end_of(below[value].pop)):
                below[value] = first
            index -= index & -index
    return below


def _copy(lifetime: Lifetime) -> Lifetime:
    return Lifetime(lifetime.push_call, lifetime.push_return, lifetime.pop_call, lifetime.pop_return)


def _operations(value: _StackedValue) -> set[HistoryOperation]:
    return {value.push} if value.pop is None else {value.push, value.pop}
