"""The search: decides any history of any model. It takes time exponential in the number of concurrent operations.

It builds an order operation by operation, and goes back when nothing fits (Wing and Gong, "Testing and verifying concurrent
objects", 1993). The next operation can be any one that was called before every other one that is left returned:

    write 1   |=====|                      write 1, read 1, write 2: valid
    write 2      |===========|             write 2, write 1, read 1: valid too, if nothing follows
    read -> 1          |==|                write 1, write 2: read 1 returns first, and doesn't fit any more: go back

A CONFIGURATION is where an order has come to: the state of the model, and which operations are left. One that failed isn't
tried again (Lowe, "Testing for linearizability", 2016). A few rules keep the number of configurations small:

- A pure operation (one that never changes the state) comes as soon as the state allows its result.
- Then the operation that returns first is tried first. Most histories are explained by this alone.
- Of equal operations (same function, value and result) only the one that returns first is tried.
- If the first operation that doesn't fit could not follow even if the others took effect any number of times, go back at once.
- An operation of unknown outcome (a crashed one) is tried last, and only if another operation could not come next without it.
- A configuration isn't tried if one failed that has the same state and the same active operations left, no more pure ones left,
  and has used no more crashed operations of any kind.

Crashed operations make a proof that nothing fits long. So a second search takes turns with the first: it lets each of them take
effect any number of times, and needn't remember how often. If even that explains nothing, the history is not linearizable.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from operator import le
from typing import Any, NamedTuple

from rashomon.harness.checkers.limits import Budget, Stopped
from rashomon.harness.checkers.linearizable.abstraction import Abstraction, ModelWithAbstractions
from rashomon.harness.checkers.models.model import Model, State
from rashomon.harness.history.garbage import garbage_collection_paused
from rashomon.harness.history.operations import NEVER, HistoryOperation, end_of
from rashomon.harness.history.values import canonical

CONFIGURATIONS_PER_BUDGET_CHECK = 256
_MAX_STATES_AHEAD = 100
_CONFIGURATIONS_PER_TURN = 2_000
_CONFIGURATIONS_PER_OPERATION = 4
"""A turn has so many more configurations for each operation: one turn is enough for most histories that can be explained."""


@dataclass
class SearchProgress:
    """How far a search has come. Still readable when the search was stopped: it explains the verdict `unknown`."""

    explored: int = 0
    """How many configurations were looked at."""
    current_operation: HistoryOperation | None = None
    """The first operation, by its return, that no order explained so far."""
    open_now: int = 0
    """How many operations were open when it returned, with the crashed ones."""
    crashed_now: int = 0

    def check(self, budget: Budget, operations: Sequence[HistoryOperation], position: float) -> None:
        """Check the budget. If it is spent, `locate` the search."""
        try:
            budget.check()
        except Stopped:
            self.locate(operations, position)
            raise

    def locate(self, operations: Sequence[HistoryOperation], position: float) -> None:
        """Remember where a search stands: an order explains what returned before this position, but not what returned there."""
        self.current_operation = operation_returning_at(position, operations)
        is_open = [one for one in operations if one.began < position <= end_of(one)]
        self.open_now, self.crashed_now = len(is_open), sum(one.ended is None for one in is_open)


class SearchTurn:
    """The present turn of a search."""

    def __init__(
        self,
        progress: SearchProgress,
        budget: Budget,
        operations: Sequence[HistoryOperation],
        configurations: int = _CONFIGURATIONS_PER_TURN,
    ) -> None:
        self._progress = progress
        self._budget = budget
        self._operations = operations
        self._size = self._left = configurations + _CONFIGURATIONS_PER_OPERATION * len(operations)

    def is_over(self, position: float) -> bool:
        """Ask this after every `CONFIGURATIONS_PER_BUDGET_CHECK` configurations. Then the next turn begins.

        `position` is where the search stands, see `SearchProgress.locate`. Raises `Stopped` if the budget is spent.
        """
        self._progress.check(self._budget, self._operations, position)
        self._left -= CONFIGURATIONS_PER_BUDGET_CHECK
        if self._left > 0:
            return False
        self._left = self._size
        self._progress.locate(self._operations, position)
        return True


@dataclass
class SearchResult:
    """Whether the history is linearizable."""

    linearizable: bool
    failing_operation: HistoryOperation | None = None
    """If it isn't, and if known: an order explains all operations that returned before this one. It is probably the first that
    can't be explained by the time it returns."""
    proof: list[HistoryOperation] = field(default_factory=list)
    """If it isn't, and if known: operations that prove it."""
    order: list[HistoryOperation] = field(default_factory=list)
    """If it is: an order that explains the history."""


Turns = Iterator[SearchResult | None]
"""A search that can be interrupted: yields None after each turn, and at last its result. Ends without one if it gives up."""


def take_turns(*searches: Turns) -> SearchResult:
    """Let the searches take turns until one of them has a result. At least one of them must not give up."""
    waiting = deque(searches)
    while True:
        search = waiting.popleft()
        with garbage_collection_paused():
            for result in search:
                if result is not None:
                    return result
                waiting.append(search)
                break


def operation_returning_at(position: float, operations: Iterable[HistoryOperation]) -> HistoryOperation | None:
    return next((one for one in operations if one.ended == position), None)


def search_any(
    operations: Sequence[HistoryOperation],
    model: Model,
    budget: Budget,
    progress: SearchProgress | None = None,
    is_relaxed: bool = False,
) -> Turns:
    """Search for an order that explains the history.

    `operations` belong to one partition, in the order of their invocations, without those that have a `model.problem`.
    `progress` is updated while the search runs. Raises `Stopped` when the budget is spent.

    `is_relaxed`: let crashed operations take effect any number of times. This search gives up if it finds an order.
    """
    yield from _Search(operations, model, budget, progress or SearchProgress(), is_relaxed).turns()


class _Crashed(NamedTuple):
    """Equal crashed operations. The one that was called first is used first."""

    kind: int
    operations: list[HistoryOperation]
    calls: list[float]
    """And `NEVER` at the end."""


_Choice = tuple[int, int, int]
"""What may come next: an active operation or -1, the next state, and a place in `crashed` or -1."""

_Configuration = tuple[int, int, int, list[int], tuple[int, ...], float]
"""A configuration, after all pure operations that fit:

- the first active operation, by its return, that is left; and the later ones that are done, as bits of their slots;
- the state;
- the pure operations that are open and don't fit;
- how many operations of each entry of `crashed` were used;
- the first return of all operations that are left.
"""

_Step = tuple[_Configuration, list[int], _Choice, list[_Choice] | None]
"""A configuration on the way, the pure operations that came right before, what was chosen, and what else can be tried (None:
not known yet)."""


class _Search:
    """A search for an order. Operations, their kinds and states are numbers here.

    The completed operations are: the active ones in the order of their returns, a sentinel, then the pure ones. Those that are
    left are in two linked lists, active and pure, each in the order of calls.
    """

    def __init__(
        self,
        operations: Sequence[HistoryOperation],
        model: Model,
        budget: Budget,
        progress: SearchProgress,
        is_relaxed: bool,
    ) -> None:
        self.history = operations
        self.model = model
        self.budget = budget
        self.progress = progress
        self.is_relaxed = is_relaxed
        self.samples: list[HistoryOperation] = []
        """By kind: an operation of this kind."""
        active: list[tuple[HistoryOperation, int]] = []
        pure: list[tuple[HistoryOperation, int]] = []
        crashed: dict[int, list[HistoryOperation]] = {}
        kinds: dict[tuple[Hashable, ...], int] = {}
        is_pure: list[bool] = []
        for operation in budget.checking(operations):
            is_crashed = operation.ended is None
            name = operation.f, operation.key, canonical(operation.value), canonical(operation.result), is_crashed
            kind = kinds.get(name)
            if kind is None:
                kind = kinds[name] = len(kinds)
                self.samples.append(operation)
                is_pure.append(model.pure(operation))
            if not is_crashed:
                (pure if is_pure[kind] else active).append((operation, kind))
            elif not is_pure[kind]:
                crashed.setdefault(kind, []).append(operation)
        self.crashed = [
            _Crashed(kind, equals, [*(one.began for one in equals), NEVER]) for kind, equals in crashed.items()
        ]
        count = self.sentinel = len(active)
        active.sort(key=lambda entry: end_of(entry[0]))
        self.operations: list[Any] = [*(one for one, _ in active), None, *(one for one, _ in pure)]
        self.kinds = [*(kind for _, kind in active), -1, *(kind for _, kind in pure)]
        self.calls = [NEVER if one is None else one.began for one in self.operations]
        self.returns = [end_of(one) for one in self.operations]
        by_call = sorted(range(count), key=self.calls.__getitem__)
        self.slots = self._assign_slots(by_call)
        end = len(self.operations)
        self.first_active, self.first_pure = end, end + 1
        """The places in `next` that begin the two lists. Both end with the sentinel."""
        self.next = [count] * (end + 2)
        self.previous = [count] * (end + 2)
        for head, places in ((self.first_active, by_call), (self.first_pure, range(count + 1, end))):
            for place in places:
                self.next[head], self.previous[place] = place, head
                head = place
        self.states: list[State] = []
        self.next_states: list[dict[int, tuple[int, ...]]] = []
        """By state and kind: the states that may follow."""
        self.numbers: dict[tuple[int, State], int] = {}
        """By abstraction and state."""
        self.abstraction_of: list[int] = []
        """By state: a place in `abstractions`."""
        self.abstractions: list[Model] = [model]
        self.abstraction_starts: list[int] = [-1]
        """For each abstraction of a `ModelWithAbstractions`, the position from which it applies."""
        if isinstance(model, ModelWithAbstractions):
            for start, abstraction in model.abstractions():
                self.abstraction_starts.append(start)
                self.abstractions.append(abstraction)
        self.failed: dict[tuple[int, int, int], list[_Configuration]] = {}
        """Configurations that failed or are being tried, by their first three parts."""
        self.most_states_ahead = _MAX_STATES_AHEAD
        self.may_follow: dict[tuple[int, int, frozenset[int]], bool] = {}
        """By state, kind, and the kinds of other operations."""
        self.path: list[_Step] = []
        self.last_pure: list[int] = []
        """The pure operations that came after the path."""
        self.furthest: float = -1
        """The latest position such that an order explains all operations that returned before."""

    def _assign_slots(self, by_call: Sequence[int]) -> list[int]:
        """Return a small number for each active operation, such that no two operations that are open at once have the same."""
        slots = [0] * (len(by_call) + 1)
        free: list[int] = []
        returned = used = 0
        for place in by_call:
            while self.returns[returned] < self.calls[place]:
                free.append(slots[returned])
                returned += 1
            if free:
                slots[place] = free.pop()
            else:
                slots[place] = used
                used += 1
        return slots

    def turns(self) -> Turns:
        calls, returns, kinds, slots = self.calls, self.returns, self.kinds, self.slots
        following, previous, next_states = self.next, self.previous, self.next_states
        failed, path, first_pure = self.failed, self.path, self.first_pure
        progress = self.progress
        has_abstractions = len(self.abstractions) > 1
        if self.is_relaxed and not self.crashed:
            return
        turn = SearchTurn(progress, self.budget, self.history)
        first_left = mask = configurations = 0
        state = self._number(0, self.model.initial())
        used = () if self.is_relaxed else (0,) * len(self.crashed)
        while True:
            configurations += 1
            progress.explored += 1
            if configurations % CONFIGURATIONS_PER_BUDGET_CHECK == 0 and turn.is_over(self.furthest):
                yield None
            answers = next_states[state]
            pure: list[int] = []
            left: list[int] = []
            deadline = returns[first_left]
            place = following[first_pure]
            while calls[place] < deadline:
                kind = kinds[place]
                answer = answers.get(kind)
                if answer is None:
                    answer = self._step(state, kind)
                if answer:
                    pure.append(place)
                    before, after = previous[place], following[place]
                    following[before], previous[after] = after, before
                else:
                    left.append(place)
                    if returns[place] < deadline:
                        deadline = returns[place]
                place = following[place]
            if deadline == NEVER:
                self.last_pure = pure
                if not self.is_relaxed:
                    yield SearchResult(True, order=self._order())
                return
            if deadline > self.furthest:
                self.furthest = deadline
            if has_abstractions:
                state = self._abstract(state, deadline)
                answers = next_states[state]
            configuration = (first_left, mask, state, left, used, deadline)
            known = failed.get((first_left, mask, state))
            choices: list[_Choice] | None = None
            if known is not None and self._is_known(configuration, known):
                choices = []
            elif returns[first_left] == deadline:
                kind = kinds[first_left]
                answer = answers.get(kind)
                if answer is None:
                    answer = self._step(state, kind)
                if answer:
                    path.append((configuration, pure, (first_left, answer[0], -1), None))
                    before, after = previous[first_left], following[first_left]
                    following[before], previous[after] = after, before
                    state = answer[0]
                    first_left += 1
                    while mask and mask >> slots[first_left] & 1:
                        mask ^= 1 << slots[first_left]
                        first_left += 1
                    continue
            if choices is None:
                choices = self._choices(configuration)
            while not choices:
                for place in reversed(pure):
                    following[previous[place]] = previous[following[place]] = place
                if not path:
                    failing = None if self.is_relaxed else operation_returning_at(self.furthest, self.history)
                    yield SearchResult(False, failing)
                    return
                configuration, pure, (place, _, crashed), known_choices = path.pop()
                if crashed < 0:
                    following[previous[place]] = previous[following[place]] = place
                choices = self._choices(configuration) if known_choices is None else known_choices
            choice = choices.pop()
            path.append((configuration, pure, choice, choices))
            first_left, mask, _, _, used, _ = configuration
            place, state, crashed = choice
            if crashed >= 0:
                if not self.is_relaxed:
                    used = (*used[:crashed], used[crashed] + 1, *used[crashed + 1 :])
                continue
            before, after = previous[place], following[place]
            following[before], previous[after] = after, before
            if place > first_left:
                mask |= 1 << slots[place]
                continue
            first_left += 1
            while mask and mask >> slots[first_left] & 1:
                mask ^= 1 << slots[first_left]
                first_left += 1

    def _order(self) -> list[HistoryOperation]:
        order: list[HistoryOperation] = []
        for configuration, pure, (place, _, crashed), _ in self.path:
            order += [self.operations[one] for one in pure]
            order.append(
                self.crashed[crashed].operations[configuration[4][crashed]] if crashed >= 0 else self.operations[place]
            )
        return order + [self.operations[one] for one in self.last_pure]

    def _number(self, abstraction: int, state: State) -> int:
        """Return the number of a state."""
        name = abstraction, state
        number = self.numbers.get(name)
        if number is None:
            number = self.numbers[name] = len(self.states)
            self.states.append(state)
            self.abstraction_of.append(abstraction)
            self.next_states.append({})
        return number

    def _step(self, state: int, kind: int) -> tuple[int, ...]:
        """Return the states that may follow, and remember them. None follows if the operation can't happen in this state."""
        known = self.next_states[state].get(kind)
        if known is None:
            abstraction = self.abstraction_of[state]
            answer = self.abstractions[abstraction].step(self.states[state], self.samples[kind])
            known = () if isinstance(answer, str) else tuple([self._number(abstraction, after) for after in answer])
            self.next_states[state][kind] = known
        return known

    def _abstract(self, state: int, position: float) -> int:
        """Return the state in the abstraction that applies at this position."""
        abstraction = bisect_right(self.abstraction_starts, position) - 1
        if abstraction == self.abstraction_of[state]:
            return state
        model = self.abstractions[abstraction]
        assert isinstance(model, Abstraction)
        return self._number(abstraction, model.abstract(self.states[state]))

    def _is_known(self, configuration: _Configuration, known: Sequence[_Configuration]) -> bool:
        """Return whether one of these, which have the same state and active operations left, is as good."""
        _, _, _, left, used, deadline = configuration
        for _, _, _, other_left, other_used, other_deadline in known:
            if (
                other_deadline >= deadline
                and all(map(le, other_used, used))
                and all(place in left or self.calls[place] > deadline for place in other_left)
            ):
                return True
        return False

    def _choices(self, configuration: _Configuration) -> list[_Choice]:
        """Return what may come next, the most likely at the end. Leaves out the active operation that returns first of all.

        The configuration is remembered as one that failed, unless one of these choices leads to an order.
        """
        first_left, _, state, left, used, deadline = configuration
        self.failed.setdefault(configuration[:3], []).append(configuration)
        calls, returns, kinds = self.calls, self.returns, self.kinds
        first_pure = min(left, key=returns.__getitem__) if left else self.sentinel
        first = first_left if returns[first_left] == deadline else first_pure
        urgent = kinds[first]
        now = self._step(state, urgent)
        waiting = first_pure if now else first
        """The first operation that doesn't fit yet. Those that are called before it returns must make it fit."""
        end = deadline if waiting == self.sentinel else returns[waiting]
        helpful: set[int] = set()
        open_kinds = {kinds[place] for place in left}
        first_of_kind: dict[int, int] = {}
        place = self.next[self.first_active]
        while calls[place] < end:
            kind = kinds[place]
            helpful.add(kind)
            if calls[place] < deadline:
                open_kinds.add(kind)
                if kind != urgent and returns[place] < returns[first_of_kind.get(kind, self.sentinel)]:
                    first_of_kind[kind] = place
            place = self.next[place]
        open_crashed = []
        for number, crashed in enumerate(self.crashed):
            call = crashed.calls[used[number] if used else 0]
            if call < end:
                helpful.add(crashed.kind)
                if call < deadline:
                    open_kinds.add(crashed.kind)
                    open_crashed.append((number, crashed.kind, call))
        if waiting != self.sentinel and not self._may_follow(state, kinds[waiting], frozenset(helpful)):
            return []
        choices = [(True, -deadline, first, after) for after in now[1:]]
        for kind, place in first_of_kind.items():
            for after in self._step(state, kind):
                choices.append((bool(self._step(after, urgent)), -returns[place], place, after))
        choices.sort()
        crashed_choices = []
        for number, kind, call in open_crashed:
            for after in self._step(state, kind):
                if after != state and self._enables(state, after, open_kinds):
                    crashed_choices.append((bool(self._step(after, urgent)), -call, number, after))
        crashed_choices.sort()
        return [(-1, after, number) for _, _, number, after in crashed_choices] + [
            (place, after, -1) for _, _, place, after in choices
        ]

    def _may_follow(self, state: int, kind: int, others: frozenset[int]) -> bool:
        """Return whether an operation may follow this state after others, each of them any number of times."""
        known = self.may_follow.get((state, kind, others))
        if known is None:
            states = [state]
            for one in states:  # the list grows during the loop
                for other in others:
                    states += [after for after in self._step(one, other) if after not in states]
                if len(states) > self.most_states_ahead:
                    self.most_states_ahead -= 1  # a model with many states: it isn't worth it
                    return True
            known = any(self._step(after, kind) for after in states)
            self.may_follow[state, kind, others] = known
        return known

    def _enables(self, state: int, after: int, kinds: Iterable[int]) -> bool:
        """Return whether an operation of these kinds can follow `after`, but not `state`, or has another effect there."""
        for kind in kinds:
            new, old = self._step(after, kind), self._step(state, kind)
            if new != old and not set(new) <= set(old):
                return True
        return False
