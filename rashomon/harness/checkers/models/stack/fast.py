"""Stacks whose values are pushed once: decided in O(n log n), with crashed operations and empty pops.

`nesting.nest` decides whether the values can be nested. This module adds empty pops and crashed operations:

- A pop that found nothing needs a moment at which no value is surely inside. Any such moment will do: what lies before it and
  what lies after it are independent.
- A crashed push took effect exactly if its value was popped.
- A crashed pop took one of the remaining values, or nothing. If the history can't be explained without crashed pops:

      assign crashed pops by deadline                                   impossible: not linearizable
      nest, each remaining value with the earliest crashed pop          impossible: not linearizable
      nest, with the crashed pops as they were assigned                 possible: linearizable; impossible: `Undecided`

  A remaining value has a DEADLINE if a pop found nothing later, or if a value was popped that surely lies below it: a crashed
  pop called before that must have taken it. The earliest deadline gets the earliest crashed pop.

      push 1            |==|
      push 2                 |==|                    2 surely lies above 1,
      pop -> unknown              |.........         so the crashed pop must have taken 2
      pop -> 1                         |==|          before this pop returned: linearizable
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Hashable, Sequence
from dataclasses import dataclass

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.decision import Contradiction, Decision, Undecided, to_decision
from rashomon.harness.checkers.models.shared.emptiness import first_empty_moments, prove_never_empty, suffix_minima
from rashomon.harness.checkers.models.stack.nesting import EMPTY, Lifetime, Moment, nest
from rashomon.harness.history.operations import HistoryOperation, end_of
from rashomon.harness.history.values import canonical, show

_MAX_VALUES_TO_MINIMIZE = 300  # a proof with more values is returned as it is


@dataclass(slots=True, eq=False)
class _StackedValue:
    """One value: the operations that pushed and popped it."""

    push: HistoryOperation
    pop: HistoryOperation | None = None
    """Perhaps a crashed pop that is assumed to have taken the value."""


def decide(operations: Sequence[HistoryOperation], budget: Budget) -> Decision:
    """Decide a stack that is empty at first. Undecided if a value was pushed twice. Raises `Stopped`."""
    return to_decision(lambda: linearize(operations, budget))


def linearize(operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
    """Return the operations in an order that explains them. Raises `Contradiction`, `Undecided`, `Stopped`."""
    stack = _Stack(operations, budget)
    try:
        return stack.linearize(stack.values)
    except Contradiction:
        if not stack.crashed_pops or not stack.remaining:
            raise
    assigned = stack.assign_crashed_pops()
    # No other choice leaves the remaining values inside for a shorter time: if this fails, every choice does.
    stack.linearize(
        [value if value.pop else _StackedValue(value.push, stack.crashed_pops[0]) for value in stack.values]
    )
    try:
        return stack.linearize(assigned)
    except Contradiction as contradiction:
        raise Undecided(f"which values crashed pops took decides: {contradiction}") from None


class _Stack:
    """The history of one stack, grouped by value."""

    def __init__(self, operations: Sequence[HistoryOperation], budget: Budget) -> None:
        self.budget = budget
        self.empty_pops: list[HistoryOperation] = []
        self.crashed_pops: list[HistoryOperation] = []
        self.end = 1 + max((max(one.began, one.ended or 0) for one in operations), default=0)
        values: dict[Hashable, _StackedValue] = {}
        for operation in budget.checking(operations):
            if operation.f == "push":
                name = canonical(operation.value)
                if name in values:
                    raise Undecided(f"the value {show(operation.value)} was not pushed only once")
                values[name] = _StackedValue(operation)
            elif operation.type == "info":
                self.crashed_pops.append(operation)
            elif operation.result is None:
                self.empty_pops.append(operation)
        for operation in operations:
            if operation.f == "pop" and operation.type == "ok" and operation.result is not None:
                _pop(values.get(canonical(operation.result)), operation)
        self.values = [value for value in values.values() if value.push.ended is not None or value.pop is not None]
        self.remaining = [value for value in self.values if value.pop is None]

    def linearize(self, values: Sequence[_StackedValue]) -> list[HistoryOperation]:
        """Return the order of all operations if the values without a pop stay inside. Raises `Contradiction`."""
        lifetimes = [self._lifetime(value) for value in self.budget.checking(values)]
        moments = self._moments_of_empty_pops(values, lifetimes)
        stuck = nest(lifetimes, self.budget)
        if stuck:
            raise self._not_nested(values, lifetimes, stuck)
        for value, lifetime in zip(self.budget.checking(values), lifetimes, strict=True):
            moments.append((lifetime.push, value.push))
            if value.pop is not None:
                moments.append((lifetime.pop, value.pop))
        moments.sort(key=lambda entry: entry[0])
        return [operation for _, operation in moments]

    def _lifetime(self, value: _StackedValue) -> Lifetime:
        pop_call = self.end if value.pop is None else value.pop.began
        return Lifetime(value.push.began, end_of(value.push), pop_call, end_of(value.pop))

    def _moments_of_empty_pops(
        self, values: Sequence[_StackedValue], lifetimes: Sequence[Lifetime]
    ) -> list[tuple[Moment, HistoryOperation]]:
        """Let each empty pop take effect at the first moment at which no value is surely inside."""
        if not self.empty_pops:
            return []
        occupied = [
            (lifetime.push_return, lifetime.pop_call, value)
            for lifetime, value in zip(lifetimes, values, strict=True)
            if lifetime.push_return < lifetime.pop_call
        ]
        moments: list[tuple[Moment, HistoryOperation]] = []
        events = first_empty_moments(self.empty_pops, occupied)
        for number, (empty, event) in enumerate(zip(self.empty_pops, events, strict=True)):
            if event > end_of(empty):
                raise self._never_empty(empty, prove_never_empty(empty, occupied))
            moments.append(((int(event) + 1, EMPTY, number), empty))
        return moments

    def assign_crashed_pops(self) -> list[_StackedValue]:
        """Return all values, with crashed pops assigned to those that have a deadline. Raises `Contradiction`."""
        popped = [value for value in self.values if value.pop is not None]
        first_empty = suffix_minima([(end_of(empty), empty) for empty in self.empty_pops])
        empty_calls = [empty.began for empty in self.empty_pops]
        due: list[tuple[float, _StackedValue, _StackedValue | HistoryOperation]] = []
        below = _first_popped_below(popped, self.remaining)
        for value in self.remaining:
            reasons: list[tuple[float, _StackedValue | HistoryOperation]] = []
            if value in below:
                reasons.append((end_of(below[value].pop), below[value]))
            place = bisect_right(empty_calls, value.push.ended or 0)
            if place < len(first_empty):
                reasons.append(first_empty[place])
            if reasons:
                deadline, reason = min(reasons, key=lambda entry: entry[0])
                due.append((deadline, value, reason))
        due.sort(key=lambda entry: (entry[0], entry[1].push.began))
        assigned: dict[_StackedValue, _StackedValue] = {}
        for number, (deadline, value, _) in enumerate(due):
            if number >= len(self.crashed_pops) or self.crashed_pops[number].began > deadline:
                raise self._never_popped(due[: number + 1])
            assigned[value] = _StackedValue(value.push, self.crashed_pops[number])
        return [assigned.get(value, value) for value in self.values]

    def _never_popped(
        self, due: Sequence[tuple[float, _StackedValue, _StackedValue | HistoryOperation]]
    ) -> Contradiction:
        last_deadline = due[-1][0]
        proof = {crashed for crashed in self.crashed_pops if crashed.began < last_deadline}
        for _, value, reason in due:
            proof |= {value.push}
            proof |= {reason} if isinstance(reason, HistoryOperation) else _operations(reason)
        return Contradiction("a value that must have been popped was not", proof, is_minimal=True)

    def _never_empty(self, empty: HistoryOperation, cover: Sequence[_StackedValue]) -> Contradiction:
        crashed = set() if len(cover) == 1 and cover[0].pop is None else self._crashed_pops_of(cover)
        proof = {empty}.union(*map(_operations, cover)) | crashed
        return Contradiction("found empty while a value was inside", proof, is_minimal=True)

    def _crashed_pops_of(self, values: Sequence[_StackedValue]) -> set[HistoryOperation]:
        """Return all crashed pops if they may have taken one of the values."""
        crashed = set(self.crashed_pops)
        return crashed if any(value.pop is None or value.pop in crashed for value in values) else set()

    def _not_nested(
        self, values: Sequence[_StackedValue], lifetimes: Sequence[Lifetime], stuck: Sequence[Lifetime]
    ) -> Contradiction:
        """Prove it with two values if possible, else with as few of the stuck ones as possible."""
        value_of = dict(zip(lifetimes, values, strict=True))
        crossing = [value_of[lifetime] for lifetime in stuck]
        popped = [value for value in crossing if value.pop is not None and value.pop.ended is not None]
        below = _first_popped_below(popped, [value for value in crossing if value.pop not in self.crashed_pops])
        for value, lower in below.items():
            if value.pop is None or end_of(lower.pop) < value.pop.began:
                crashed = self._crashed_pops_of([value]) if value.pop is None else set()
                proof = _operations(value) | _operations(lower) | crashed
                return Contradiction("a value was popped from below another one", proof, is_minimal=True)
        if len(stuck) <= _MAX_VALUES_TO_MINIMIZE:
            crossing = [value_of[lifetime] for lifetime in self._minimized(stuck)]
        proof = set().union(*map(_operations, crossing)) | self._crashed_pops_of(crossing)
        return Contradiction("values that don't nest", proof, is_minimal=True)

    def _minimized(self, stuck: Sequence[Lifetime]) -> list[Lifetime]:
        """Remove lifetimes one by one, as long as the others still can't be nested."""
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
    proof = [*(one for one in others if one is not None), pop]
    raise Contradiction("a value was popped that wasn't inside", proof, is_minimal=True)


def _first_popped_below(
    popped: Sequence[_StackedValue], values: Sequence[_StackedValue]
) -> dict[_StackedValue, _StackedValue]:
    """For each value that surely lies above popped ones, return the one below it whose pop returned first."""
    by_push = sorted((value for value in popped if value.push.ended is not None), key=lambda value: end_of(value.push))
    calls = sorted(value.pop.began for value in by_push if value.pop is not None)
    first_popped: list[_StackedValue | None] = [None] * (len(calls) + 1)
    """A Fenwick tree over the calls of the pops, the latest call first: the value whose pop returned first."""
    below: dict[_StackedValue, _StackedValue] = {}
    done = 0
    for value in sorted(values, key=lambda value: value.push.began):
        while done < len(by_push) and end_of(by_push[done].push) < value.push.began:
            lower = by_push[done]
            assert lower.pop is not None
            place = len(calls) - bisect_left(calls, lower.pop.began)
            while place <= len(calls):
                other = first_popped[place]
                if other is None or end_of(lower.pop) < end_of(other.pop):
                    first_popped[place] = lower
                place += place & -place
            done += 1
        place = len(calls) - bisect_right(calls, end_of(value.push))
        while place > 0:
            first = first_popped[place]
            if first is not None and (value not in below or end_of(first.pop) < end_of(below[value].pop)):
                below[value] = first
            place -= place & -place
    return below


def _copy(lifetime: Lifetime) -> Lifetime:
    return Lifetime(lifetime.push_call, lifetime.push_return, lifetime.pop_call, lifetime.pop_return)


def _operations(value: _StackedValue) -> set[HistoryOperation]:
    return {value.push} if value.pop is None else {value.push, value.pop}
