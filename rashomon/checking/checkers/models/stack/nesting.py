"""Chooses linearization points for the pushes and pops of a stack in O(n log n), if each value is pushed only once.

On a stack, the lifetimes of any two values are either disjoint or *nested*, meaning that one value is pushed and popped
while the other is on the stack. `nest` chooses linearization points that satisfy this, or returns values for which that
is impossible.

The *certain interval* of a value lasts from the return of its push to the invocation of its pop. During that interval,
the value is certainly on the stack.

    push 1       |==|
    push 2            |==|                       Certain intervals: 3 to 13 for 1, 8 to 18 for 2. Which is at the bottom?
    pop -> 1                  |==|               Not 1: its pop returns (16) before the pop of 2 is invoked (18).
    pop -> 2                       |==|          Not 2: its push is invoked (5) after the push of 1 has returned (3).
                 0  3 5  8    13 16 18 21        So this is not linearizable.

1. A value with an empty certain interval is pushed and popped at the same point, and does not affect other values.
2. The stack can be empty whenever no certain interval is in progress. These times divide the history into *busy
   periods*, which are checked separately.
3. The stack is never empty during a busy period, so one value stays at the bottom throughout. Its push must be invoked
   before any other push returns, and its pop must return after every other pop is invoked. If no value qualifies, the
   history is not linearizable. If several do, any of them will work, because in a linearization the others can always
   be pushed slightly later and popped slightly earlier.
4. Remove the bottom value. The stack can now be empty at more times, so repeat with the resulting busy periods.

A cheap preprocessing step removes the topmost values first. If no other certain interval begins or ends within a
value's certain interval, that value can be on top regardless of the others.

The idea of removing values one at a time while preserving linearizability is from Lee and Mathur, "Efficient
decrease-and-conquer linearizability monitoring" (2024). Segment trees find the bottom value and the times at which the
stack can be empty.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass

from rashomon.checking.checkers.limits import Budget

_STEPS_PER_BUDGET_CHECK = 512

LinearizationPoint = tuple[int, int, int]
"""The linearization point of a push or a pop. The first item is the position of the next event. The other two items
order the points that lie between the same two events.
"""

_POP, EMPTY, _PUSH, _PUSH_AND_POP = range(4)
"""The order of linearization points between two events: pops, empty pops, pushes, and then values that are pushed and
popped at once.
"""


@dataclass(slots=True, eq=False)
class Lifetime:
    """The intervals of a value's push and pop, and the linearization points that `nest` chooses for them.

    The intervals consist of event positions. If the value is never popped, `pop_call` is after all events, and
    `pop_return` is infinite.
    """

    push_call: int
    push_return: float
    pop_call: float
    pop_return: float
    push: LinearizationPoint = (0, 0, 0)
    pop: LinearizationPoint = (0, 0, 0)
    first_end: int = 0
    last_end: int = 0
    """The indexes of the start and the end of the value's certain interval, in the sorted endpoints of `_Nesting`."""
    can_be_pushed_first: bool = False
    can_be_popped_last: bool = False
    """Whether the value can be the first to be pushed in its busy period, and whether it can be the last to be popped."""

    def set_points(self, first: float, last: float, depth: int) -> None:
        """Push the value directly before the event at position `first`, and pop it directly after the event at position
        `last`.

        If several values are pushed or popped between the same two events, the value with the greatest `depth` is
        pushed last and popped first.
        """
        self.push = (int(first), _PUSH, depth)
        self.pop = (int(last) + 1, _POP, -depth)

    def set_single_point(self, number: int) -> None:
        """Push the value and pop it immediately. `number` must be unique for each value."""
        position = int(max(self.push_call, self.pop_call)) + 1
        self.push, self.pop = (position, _PUSH_AND_POP, 2 * number), (position, _PUSH_AND_POP, 2 * number + 1)


def nest(lifetimes: Sequence[Lifetime], budget: Budget) -> list[Lifetime]:
    """Set the linearization points `push` and `pop` of all lifetimes, and return an empty list on success.

    On failure, return a subset of the lifetimes that cannot be nested, regardless of the others. May raise `Stopped`.
    """
    certain = []
    for number, lifetime in enumerate(budget.checking(lifetimes)):
        if lifetime.push_return < lifetime.pop_call:
            certain.append(lifetime)
        else:
            lifetime.set_single_point(number)
    ends = [(lifetime.push_return, lifetime) for lifetime in budget.checking(certain)]
    ends += [(lifetime.pop_call, lifetime) for lifetime in budget.checking(certain)]
    ends.sort(key=lambda end: end[0])
    return _Nesting(_without_highest(ends, len(certain), budget), budget).choose_points()


def _without_highest(
    ends: Sequence[tuple[float, Lifetime]], depth: int, budget: Budget
) -> list[tuple[float, Lifetime]]:
    """Remove the lifetimes that can be on top of the stack, and set their linearization points.

    `ends` are the sorted endpoints of the certain intervals. A lifetime is on top if its two endpoints are adjacent
    once the lifetimes above it are removed. Returns the endpoints of the remaining lifetimes.
    """
    others: list[tuple[float, Lifetime]] = []
    for end in budget.checking(ends):
        if others and others[-1][1] is end[1]:
            others.pop()
            depth -= 1
            # This depth is greater than that of all remaining lifetimes, and smaller than that of the lifetimes nested
            # inside this one.
            end[1].set_points(end[1].push_return, end[1].pop_call, depth + len(ends))
        else:
            others.append(end)
    return others


class _Nesting:
    """Nests lifetimes by repeatedly removing the bottom lifetime of each busy period.

    The endpoints of the certain intervals are indexed in time order, and a busy period is a range of these indexes. The
    endpoints that have not been removed form a doubly linked list, stored in `following` and `previous`.
    """

    def __init__(self, ends: list[tuple[float, Lifetime]], budget: Budget) -> None:
        self.budget = budget
        self.position = [position for position, _ in ends]
        self.lifetime_at = [lifetime for _, lifetime in ends]
        size = len(ends)
        self.following = list(range(1, size + 1))
        self.previous = list(range(-1, size - 1))
        self.is_present = [True] * size
        budget.check()
        push_calls, pop_returns, certain_counts = [math.inf] * size, [math.inf] * size, [0] * size
        seen: set[Lifetime] = set()
        for index, lifetime in enumerate(budget.checking(self.lifetime_at)):
            if lifetime in seen:
                lifetime.last_end = index
                pop_returns[index] = -lifetime.pop_return
            else:
                seen.add(lifetime)
                lifetime.first_end = index
                push_calls[index] = lifetime.push_call
            change = 1 if lifetime.first_end == index else -1
            certain_counts[index] = (certain_counts[index - 1] if index else 0) + change
        budget.check()
        self.push_calls = _MinTree(push_calls)
        self.negative_pop_returns = _MinTree(pop_returns)
        budget.check()
        self.certain_counts = _CountTree(certain_counts)
        """For each endpoint, the number of values that are certainly on the stack between it and the next endpoint."""
        self.depth = 0

    def choose_points(self) -> list[Lifetime]:
        """Set all linearization points and return an empty list, or return the lifetimes of a busy period that has no
        bottom value.
        """
        periods = self._busy_periods(0, len(self.position)) if self.position else []
        steps = 0
        while periods:
            if steps % _STEPS_PER_BUDGET_CHECK == 0:
                self.budget.check()
            steps += 1
            begin, end = periods.pop()
            lowest = self._find_lowest(begin, end)
            if not lowest:
                return self._remaining_lifetimes(begin, end)
            first, last = self.position[begin], self.position[end - 1]
            for lifetime in lowest:
                self.depth += 1
                lifetime.set_points(first, last, self.depth)
                self._remove(lifetime)
            while begin < end and not self.is_present[begin]:
                begin = self.following[begin]
            while end > begin and not self.is_present[end - 1]:
                end = self.previous[end - 1] + 1
            if begin < end:
                periods += self._busy_periods(begin, end)
        return []

    def _busy_periods(self, begin: int, end: int) -> list[tuple[int, int]]:
        """Split the endpoints from index `begin` to `end` (exclusive) into busy periods, at each time when the stack
        can be empty.
        """
        periods = []
        while (empty := self.certain_counts.first_zero(begin, end - 1)) is not None:
            periods.append((begin, empty + 1))
            begin = self.following[empty]
        periods.append((begin, end))
        return periods

    def _find_lowest(self, begin: int, end: int) -> list[Lifetime]:
        """Return the lifetimes that can be at the bottom of the stack throughout this busy period."""
        lowest = []
        for index in self.push_calls.take_below(begin, end, self.position[begin]):
            lifetime = self.lifetime_at[index]
            lifetime.can_be_pushed_first = True
            if lifetime.can_be_popped_last:
                lowest.append(lifetime)
        for index in self.negative_pop_returns.take_below(begin, end, -self.position[end - 1]):
            lifetime = self.lifetime_at[index]
            lifetime.can_be_popped_last = True
            if lifetime.can_be_pushed_first:
                lowest.append(lifetime)
        return lowest

    def _remove(self, lifetime: Lifetime) -> None:
        for index in (lifetime.first_end, lifetime.last_end):
            self.is_present[index] = False
            following, previous = self.following[index], self.previous[index]
            if previous >= 0:
                self.following[previous] = following
            if following < len(self.previous):
                self.previous[following] = previous
        self.certain_counts.decrement(lifetime.first_end, lifetime.last_end)

    def _remaining_lifetimes(self, begin: int, end: int) -> list[Lifetime]:
        """Return the lifetimes of a busy period that were not removed."""
        indexes = [index for index in range(begin, end) if self.is_present[index]]
        return [self.lifetime_at[index] for index in indexes if self.lifetime_at[index].first_end == index]


def _minimum_tree(values: Sequence[float]) -> tuple[int, list[float]]:
    """Return the number of leaves and the nodes of a binary tree in which each node has the minimum of its children."""
    size = 1 << max(0, len(values) - 1).bit_length()
    tree = [math.inf] * size + list(values) + [math.inf] * (size - len(values))
    for node in range(size - 1, 0, -1):
        left, right = tree[2 * node], tree[2 * node + 1]
        tree[node] = left if left < right else right
    return size, tree


class _MinTree:
    """A segment tree that finds and removes all values below a bound within an index range."""

    def __init__(self, values: Sequence[float]) -> None:
        self.size, self.tree = _minimum_tree(values)

    def take_below(self, begin: int, end: int, bound: float) -> list[int]:
        """Remove all values less than `bound` from the index range `begin` to `end` (exclusive), and return their indexes."""
        tree, size = self.tree, self.size
        left, right = begin + size, end + size
        nodes = []
        while left < right:
            if left & 1:
                if tree[left] < bound:
                    nodes.append(left)
                left += 1
            if right & 1:
                right -= 1
                if tree[right] < bound:
                    nodes.append(right)
            left >>= 1
            right >>= 1
        indexes = []
        while nodes:
            node = nodes.pop()
            if node < size:
                node *= 2
                if tree[node] < bound:
                    nodes.append(node)
                if tree[node + 1] < bound:
                    nodes.append(node + 1)
                continue
            indexes.append(node - size)
        for index in indexes:
            self._remove(index)
        return indexes

    def _remove(self, index: int) -> None:
        tree = self.tree
        node = index + self.size
        tree[node] = math.inf
        while node > 1:
            minimum = min(tree[node], tree[node ^ 1])
            node >>= 1
            if tree[node] == minimum:
                break
            tree[node] = minimum


class _CountTree:
    """A segment tree of counts. It can decrement all counts in a range, and find the first zero in a range."""

    def __init__(self, counts: Sequence[int]) -> None:
        self.size, self.tree = _minimum_tree(counts)
        """For each node, the minimum count in its subtree, ignoring the amounts subtracted at the node's ancestors."""
        self.subtracted = [0] * (2 * self.size)
        """For each node, the amount that has been subtracted from every count in its subtree."""

    def decrement(self, begin: int, end: int) -> None:
        """Subtract one from the counts from `begin` to `end` (exclusive)."""
        tree, subtracted = self.tree, self.subtracted
        left, right = begin + self.size, end + self.size
        first, last = left, right - 1
        while left < right:
            if left & 1:
                tree[left] -= 1
                subtracted[left] += 1
                left += 1
            if right & 1:
                right -= 1
                tree[right] -= 1
                subtracted[right] += 1
            left >>= 1
            right >>= 1
        for node in (first, last):
            while node > 1:
                node >>= 1
                left_minimum, right_minimum = tree[2 * node], tree[2 * node + 1]
                tree[node] = (left_minimum if left_minimum < right_minimum else right_minimum) - subtracted[node]

    def first_zero(self, begin: int, end: int) -> int | None:
        """Return the first index from `begin` to `end` (exclusive) whose count is zero, or None if there is none."""
        tree, subtracted, size = self.tree, self.subtracted, self.size
        nodes = [(1, 0, size, 0)]
        while nodes:
            node, low, high, above = nodes.pop()
            if high <= begin or low >= end or tree[node] > above:
                continue
            if node >= size:
                return low
            middle = (low + high) // 2
            above += subtracted[node]
            nodes.append((2 * node + 1, middle, high, above))
            nodes.append((2 * node, low, middle, above))
        return None
