"""Can the pushes and pops of a stack be put in order? Decided in O(n log n), if each value is pushed once.

On a stack, any two values are NESTED (one is pushed and popped while the other one is inside), or they are never inside
together. `nest` chooses a moment for each push and each pop such that this holds, or returns values for which it can't.

The CERTAIN INTERVAL of a value lies between the return of its push and the call of its pop: then it is surely inside.

    push 1       |==|
    push 2            |==|                       Surely inside: 1 from 3 to 13, 2 from 8 to 18. Which value lies lowest?
    pop -> 1                  |==|               Not 1: its pop returns (16) before the pop of 2 is called (18).
    pop -> 2                       |==|          Not 2: its push is called (5) after the push of 1 has returned (3).
                 0  3 5  8    13 16 18 21        So this is not linearizable.

1. A value without a certain interval is pushed and popped at one moment, and gets in no other value's way.
2. When no value is surely inside, the stack can be empty. These moments divide the history into BUSY PERIODS, which are
   decided one by one.
3. In a busy period the stack is never empty, so one value lies lowest all the time: its push was called before any other push
   returned, and its pop returned after every other pop was called. If there is no such value, the history is not
   linearizable. If there are several, take any: in a valid order, the others can always be pushed a little later and popped
   a little earlier.
4. Remove the lowest value. Without it, the stack can be empty at more moments: go on with the busy periods that are left.

One step comes before all others, since it is cheap: if no certain interval begins or ends inside that of a value, this value
is the highest, whatever the others are, and is removed.

Removing values one by one, such that the rest is linearizable exactly if the whole is, is the idea of Lee and Mathur,
"Efficient decrease-and-conquer linearizability monitoring" (2024). Segment trees find the lowest value and the empty moments.
"""

from __future__ import annotations

import math
from collections.abc import Sequence

from rashomon.harness.checkers.limits import Budget

_STEPS_PER_BUDGET_CHECK = 512

Moment = tuple[int, int, int]
"""When a push or a pop takes effect: the position of the event right after it, then two numbers that order the moments between
the same two events."""

_POP, EMPTY, _PUSH, _PUSH_AND_POP = range(4)
"""The order between two events: pops; pops that find nothing; pushes; values that are pushed and popped at once."""


class Lifetime:
    """When one value of a stack is pushed and popped: the intervals of both operations, and the moments that `nest` chooses."""

    __slots__ = (
        "can_be_popped_last",
        "can_be_pushed_first",
        "first_end",
        "last_end",
        "pop",
        "pop_call",
        "pop_return",
        "push",
        "push_call",
        "push_return",
    )

    def __init__(self, push_call: int, push_return: float, pop_call: float, pop_return: float) -> None:
        """Takes positions of events. If the value is never popped, `pop_call` comes after all events, and `pop_return` is
        infinite."""
        self.push_call = push_call
        self.push_return = push_return
        self.pop_call = pop_call
        self.pop_return = pop_return
        self.push: Moment = (0, 0, 0)
        self.pop: Moment = (0, 0, 0)
        self.first_end = self.last_end = 0
        """The places of the two ends of the certain interval in `_Nesting`."""
        self.can_be_pushed_first = self.can_be_popped_last = False
        """Whether the value can be the first one pushed in its busy period, and the last one popped."""

    def set_moments(self, first: float, last: float, depth: int) -> None:
        """Push the value right before the event at `first`, and pop it right after the event at `last`.

        Of several values that are pushed (or popped) between the same two events, the one with the greatest `depth` is pushed
        last (or popped first).
        """
        self.push = (int(first), _PUSH, depth)
        self.pop = (int(last) + 1, _POP, -depth)

    def set_single_moment(self, number: int) -> None:
        """Push the value and pop it at once. `number` differs for each value."""
        position = int(max(self.push_call, self.pop_call)) + 1
        self.push, self.pop = (position, _PUSH_AND_POP, 2 * number), (position, _PUSH_AND_POP, 2 * number + 1)


def nest(lifetimes: Sequence[Lifetime], budget: Budget) -> list[Lifetime]:
    """Choose the moments `push` and `pop` of all lifetimes. An empty list means success.

    Otherwise returns some of the lifetimes, which can't be nested whatever the others do. Raises `Stopped`.
    """
    certain = []
    for number, lifetime in enumerate(budget.checking(lifetimes)):
        if lifetime.push_return < lifetime.pop_call:
            certain.append(lifetime)
        else:
            lifetime.set_single_moment(number)
    ends = [(lifetime.push_return, lifetime) for lifetime in budget.checking(certain)]
    ends += [(lifetime.pop_call, lifetime) for lifetime in budget.checking(certain)]
    ends.sort(key=lambda end: end[0])
    return _Nesting(_without_highest(ends, len(certain), budget), budget).choose_moments()


def _without_highest(
    ends: Sequence[tuple[float, Lifetime]], depth: int, budget: Budget
) -> list[tuple[float, Lifetime]]:
    """Choose the moments of the highest lifetimes: those whose two ends are neighbours, when higher ones are removed.

    Returns the ends of the others.
    """
    others: list[tuple[float, Lifetime]] = []
    for end in budget.checking(ends):
        if others and others[-1][1] is end[1]:
            others.pop()
            depth -= 1
            # Deeper than all lifetimes that are still there, and less deep than those removed from inside it.
            end[1].set_moments(end[1].push_return, end[1].pop_call, depth + len(ends))
        else:
            others.append(end)
    return others


class _Nesting:
    """Removes the lowest lifetimes, busy period by busy period.

    The ends of the certain intervals are numbered in the order of time: these numbers are PLACES. Ends that were not removed
    form a linked list (`following` and `previous`). A busy period is a range of places.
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
        push_calls, pop_returns, surely_inside = [math.inf] * size, [math.inf] * size, [0] * size
        seen: set[Lifetime] = set()
        for place, lifetime in enumerate(budget.checking(self.lifetime_at)):
            if lifetime in seen:
                lifetime.last_end = place
                pop_returns[place] = -lifetime.pop_return
            else:
                seen.add(lifetime)
                lifetime.first_end = place
                push_calls[place] = lifetime.push_call
            change = 1 if lifetime.first_end == place else -1
            surely_inside[place] = (surely_inside[place - 1] if place else 0) + change
        budget.check()
        self.push_calls = _MinTree(push_calls)
        self.negative_pop_returns = _MinTree(pop_returns)
        budget.check()
        self.surely_inside = _CountTree(surely_inside)
        """By place: how many values are surely inside from this end to the next one."""
        self.depth = 0

    def choose_moments(self) -> list[Lifetime]:
        """Do the work of `nest`. If it fails, the lifetimes returned are those of a busy period without a lowest one."""
        periods = self._busy_periods(0, len(self.position)) if self.position else []
        steps = 0
        while periods:
            if steps % _STEPS_PER_BUDGET_CHECK == 0:
                self.budget.check()
            steps += 1
            begin, end = periods.pop()
            lowest = self._find_lowest(begin, end)
            if not lowest:
                return self._still_there(begin, end)
            first, last = self.position[begin], self.position[end - 1]
            for lifetime in lowest:
                self.depth += 1
                lifetime.set_moments(first, last, self.depth)
                self._remove(lifetime)
            while begin < end and not self.is_present[begin]:
                begin = self.following[begin]
            while end > begin and not self.is_present[end - 1]:
                end = self.previous[end - 1] + 1
            if begin < end:
                periods += self._busy_periods(begin, end)
        return []

    def _busy_periods(self, begin: int, end: int) -> list[tuple[int, int]]:
        """Split the range of places from `begin` to `end` (exclusive) where the stack can be empty."""
        periods = []
        while (empty := self.surely_inside.first_zero(begin, end - 1)) is not None:
            periods.append((begin, empty + 1))
            begin = self.following[empty]
        periods.append((begin, end))
        return periods

    def _find_lowest(self, begin: int, end: int) -> list[Lifetime]:
        """Return the lifetimes that can be the lowest of this busy period."""
        lowest = []
        for place in self.push_calls.take_below(begin, end, self.position[begin]):
            lifetime = self.lifetime_at[place]
            lifetime.can_be_pushed_first = True
            if lifetime.can_be_popped_last:
                lowest.append(lifetime)
        for place in self.negative_pop_returns.take_below(begin, end, -self.position[end - 1]):
            lifetime = self.lifetime_at[place]
            lifetime.can_be_popped_last = True
            if lifetime.can_be_pushed_first:
                lowest.append(lifetime)
        return lowest

    def _remove(self, lifetime: Lifetime) -> None:
        for place in (lifetime.first_end, lifetime.last_end):
            self.is_present[place] = False
            following, previous = self.following[place], self.previous[place]
            if previous >= 0:
                self.following[previous] = following
            if following < len(self.previous):
                self.previous[following] = previous
        self.surely_inside.decrement(lifetime.first_end, lifetime.last_end)

    def _still_there(self, begin: int, end: int) -> list[Lifetime]:
        """Return the lifetimes of a busy period that were not removed."""
        places = [place for place in range(begin, end) if self.is_present[place]]
        return [self.lifetime_at[place] for place in places if self.lifetime_at[place].first_end == place]


class _MinTree:
    """A segment tree that finds values below a bound in a range of places."""

    def __init__(self, values: Sequence[float]) -> None:
        self.size = 1 << max(0, len(values) - 1).bit_length()
        tree = [math.inf] * self.size + list(values) + [math.inf] * (self.size - len(values))
        for node in range(self.size - 1, 0, -1):
            left, right = tree[2 * node], tree[2 * node + 1]
            tree[node] = left if left < right else right
        self.tree = tree

    def take_below(self, begin: int, end: int, bound: float) -> list[int]:
        """Remove the values below the bound from `begin` to `end` (exclusive), and return their places."""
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
        found = []
        while nodes:
            node = nodes.pop()
            if node < size:
                node *= 2
                if tree[node] < bound:
                    nodes.append(node)
                if tree[node + 1] < bound:
                    nodes.append(node + 1)
                continue
            found.append(node - size)
        for place in found:
            self._remove(place)
        return found

    def _remove(self, place: int) -> None:
        tree, node = self.tree, place + self.size
        tree[node] = math.inf
        while node > 1:
            least = min(tree[node], tree[node ^ 1])
            node >>= 1
            if tree[node] == least:
                break
            tree[node] = least


class _CountTree:
    """A segment tree of counts, one for each place. Lowers the counts of a range, and finds the first that is zero."""

    def __init__(self, counts: Sequence[int]) -> None:
        self.size = 1 << max(0, len(counts) - 1).bit_length()
        tree = [0] * self.size + list(counts) + [1] * (self.size - len(counts))
        for node in range(self.size - 1, 0, -1):
            tree[node] = min(tree[2 * node], tree[2 * node + 1])
        self.tree = tree
        """The least count below a node, without what was subtracted at nodes above it."""
        self.subtracted = [0] * (2 * self.size)
        """What is subtracted from all counts below a node."""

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
                one, other = tree[2 * node], tree[2 * node + 1]
                tree[node] = (one if one < other else other) - subtracted[node]

    def first_zero(self, begin: int, end: int) -> int | None:
        """Return the first place from `begin` to `end` (exclusive) whose count is zero."""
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
