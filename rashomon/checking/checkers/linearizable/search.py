"""The generic linearizability search for any model. Its running time is exponential in the number of concurrent
operations.

It builds a linearization one operation at a time and backtracks when stuck (Wing and Gong, "Testing and verifying
concurrent objects", 1993). An operation can come next if it was called before every other remaining operation returned:

    write 1   |=====|                      write 1, read 1, write 2: valid
    write 2      |===========|             write 2, write 1, read 1: also valid, if nothing follows
    read -> 1          |==|                write 1, write 2: the read of 1 is now impossible, so backtrack

A *configuration* is a model state plus the set of remaining operations. Failed configurations are cached (Lowe,
"Testing for linearizability", 2016). An operation is *pure* if it never changes the state, *active* if it can, and
*crashed* if its outcome is unknown. These rules keep the number of configurations small:

- A pure operation is linearized as soon as the state allows its result.
- Next, the operation that returns first is tried first. This alone linearizes most histories.
- Among identical operations (same function, value and result), only the first to return is tried.
- Backtrack at once if the first blocked operation stays blocked even when the others take effect any number of times.
- A crashed operation is tried last, and only if it enables another operation.
- A configuration is skipped if a failed configuration had the same state and remaining active operations, no additional
  remaining pure operations, and used no more crashed operations of any kind.

Crashed operations make it slow to prove a violation. So a second, relaxed search alternates with the first. It lets
them take effect any number of times and need not count their uses. If even that search fails, the history is not
linearizable.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from operator import le
from typing import Any, NamedTuple

from rashomon.checking.checkers.limits import Budget, Stopped
from rashomon.checking.checkers.linearizable.abstraction import Abstraction, ModelWithAbstractions
from rashomon.checking.checkers.models.model import Model, State
from rashomon.checking.history.gc_pause import garbage_collection_paused
from rashomon.checking.history.operations import NEVER, HistoryOperation, end_of
from rashomon.checking.history.values import canonical

CONFIGURATIONS_PER_BUDGET_CHECK = 256
_STEPS_PER_BUDGET_CHECK = 256
"""With many crashed operations, a single configuration can take millions of model steps."""
_MAX_STATES_AHEAD = 100
_CONFIGURATIONS_PER_TURN = 2_000
_CONFIGURATIONS_PER_OPERATION = 4
"""A search's turn grows by this many configurations per operation, so that one turn suffices for most valid histories."""


@dataclass
class SearchProgress:
    """The progress of a search. If a limit stops the search, this is used to explain the verdict `unknown`."""

    explored: int = 0
    """The number of configurations that the search has visited."""
    current_operation: HistoryOperation | None = None
    """The earliest-returning operation that the search has not yet been able to linearize."""
    open_now: int = 0
    """The number of operations that were pending when `current_operation` returned, including indeterminate operations."""
    crashed_now: int = 0

    def check(self, budget: Budget, operations: Sequence[HistoryOperation], position: float) -> None:
        """Check the budget. If it is exhausted, record the search's position with `locate` and raise `Stopped`."""
        try:
            budget.check()
        except Stopped:
            self.locate(operations, position)
            raise

    def locate(self, operations: Sequence[HistoryOperation], position: float) -> None:
        """Record that the search has linearized the operations that returned before `position`, but not the next to
        return.
        """
        self.current_operation = operation_returning_at(position, operations)
        pending = [operation for operation in operations if operation.began < position <= end_of(operation)]
        self.open_now, self.crashed_now = len(pending), sum(operation.ended is None for operation in pending)


class SearchTurn:
    """Counts configurations to decide when a search must let the next search take its turn."""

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
        """Return whether the turn is over, and if so start counting the next turn.

        Call this every `CONFIGURATIONS_PER_BUDGET_CHECK` configurations. `position` is passed to
        `SearchProgress.locate`. Raises `Stopped` if the budget is exhausted.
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
    """The result of a search: a linearization, or information about the violation."""

    linearizable: bool
    failing_operation: HistoryOperation | None = None
    """The operation at which a failed search got stuck, if known. All operations that returned before it can be
    linearized.
    """
    proof: list[HistoryOperation] = field(default_factory=list)
    """Operations that prove that the history is not linearizable. Empty if the search did not identify any."""
    order: list[HistoryOperation] = field(default_factory=list)
    """A linearization of the history, if it is linearizable."""


Turns = Iterator[SearchResult | None]
"""An interruptible search. It yields None after each turn and finally its result, or ends without a result if it gives up."""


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
    return next((operation for operation in operations if operation.ended == position), None)


def search_any(
    operations: Sequence[HistoryOperation],
    model: Model,
    budget: Budget,
    progress: SearchProgress | None = None,
    is_relaxed: bool = False,
) -> Turns:
    """Search for a linearization of one partition's operations, updating `progress`.

    `operations` must be in order of invocation and valid for the model. Raises `Stopped` when the budget is exhausted.
    If `is_relaxed` is true, indeterminate operations may take effect any number of times. A relaxed search can only
    prove violations, so it gives up if it finds an order.
    """
    yield from _Search(operations, model, budget, progress or SearchProgress(), is_relaxed).turns()


class _Crashed(NamedTuple):
    """A group of identical operations with an unknown outcome. The search uses them in order of invocation."""

    kind: int
    operations: list[HistoryOperation]
    calls: list[float]
    """The call positions of `operations`, followed by the sentinel `NEVER`."""


_Choice = tuple[int, int, int]
"""A possible next step of the search: (index of an active operation or -1, next state, index into `crashed` or -1)."""

_Configuration = tuple[int, int, int, list[int], tuple[int, ...], float]
"""A configuration of the search, after all possible pure (read-only) operations have been linearized. Its fields are:

- the remaining active operation that returns first, and a slot mask of the later active operations that are linearized;
- the model state, and the pending pure operations that this state does not allow;
- the number of operations used from each entry of `crashed`;
- the earliest return position among all remaining operations.
"""

_Step = tuple[_Configuration, list[int], _Choice, list[_Choice] | None]
"""A search step: (configuration, pure operations just before it, choice taken, untried choices or None if not computed)."""


class _Search:
    """One search for a linearization. Operations, kinds (groups of identical operations) and states are stored as
    integers.

    `operations` holds the completed active operations in order of return, then a sentinel, then the pure operations.
    The remaining operations are kept in two linked lists, one active and one pure, each in order of invocation.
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
        """One representative operation for each group of identical operations, indexed by kind."""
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
            _Crashed(kind, equals, [*(operation.began for operation in equals), NEVER])
            for kind, equals in crashed.items()
        ]
        count = self.sentinel = len(active)
        active.sort(key=lambda entry: end_of(entry[0]))
        self.operations: list[Any] = [
            *(operation for operation, _ in active),
            None,
            *(operation for operation, _ in pure),
        ]
        self.kinds = [*(kind for _, kind in active), -1, *(kind for _, kind in pure)]
        self.calls = [NEVER if operation is None else operation.began for operation in self.operations]
        self.returns = [end_of(operation) for operation in self.operations]
        by_call = sorted(range(count), key=self.calls.__getitem__)
        self.slots = self._assign_slots(by_call)
        end = len(self.operations)
        self.first_active, self.first_pure = end, end + 1
        """The indexes in `next` of the heads of the active and the pure linked list. Both lists end with the sentinel."""
        self.next = [count] * (end + 2)
        self.previous = [count] * (end + 2)
        for head, indexes in ((self.first_active, by_call), (self.first_pure, range(count + 1, end))):
            for index in indexes:
                self.next[head], self.previous[index] = index, head
                head = index
        self.steps = 0
        self.states: list[State] = []
        self.next_states: list[dict[int, tuple[int, ...]]] = []
        """A cache of the model's successor states, indexed by state and then by kind of operation."""
        self.numbers: dict[tuple[int, State], int] = {}
        """Maps each pair of an abstraction index and a model state to the integer that represents the state."""
        self.abstraction_of: list[int] = []
        """For each state, the index in `abstractions` of the abstraction that the state belongs to."""
        self.abstractions: list[Model] = [model]
        self.abstraction_starts: list[int] = [-1]
        """For each abstraction of a `ModelWithAbstractions`, the position from which it applies."""
        if isinstance(model, ModelWithAbstractions):
            for start, abstraction in model.abstractions():
                self.abstraction_starts.append(start)
                self.abstractions.append(abstraction)
        self.failed: dict[tuple[int, int, int], list[_Configuration]] = {}
        """Configurations that have failed or are being explored, grouped by state and remaining active operations."""
        self.max_states_ahead = _MAX_STATES_AHEAD
        self.may_follow: dict[tuple[int, int, frozenset[int]], bool] = {}
        """A cache of the results of `_may_follow`, keyed by its arguments."""
        self.path: list[_Step] = []
        self.last_pure: list[int] = []
        """The pure (read-only) operations that were linearized after the last step of `path`."""
        self.furthest: float = -1
        """The latest event position such that the search has linearized all operations that returned before it."""

    def _assign_slots(self, by_call: Sequence[int]) -> list[int]:
        """Assign each active operation a small slot number, so that concurrent operations have different slots."""
        slots = [0] * (len(by_call) + 1)
        free: list[int] = []
        returned = used = 0
        for index in by_call:
            while self.returns[returned] < self.calls[index]:
                free.append(slots[returned])
                returned += 1
            if free:
                slots[index] = free.pop()
            else:
                slots[index] = used
                used += 1
        return slots

    def turns(self) -> Turns:  # noqa: C901 (the hot loop of the search, which keeps its state in local variables)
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
            successors_by_kind = next_states[state]
            pure: list[int] = []
            left: list[int] = []
            deadline = returns[first_left]
            index = following[first_pure]
            while calls[index] < deadline:
                kind = kinds[index]
                successors = successors_by_kind.get(kind)
                if successors is None:
                    successors = self._step(state, kind)
                if successors:
                    pure.append(index)
                    before, after = previous[index], following[index]
                    following[before], previous[after] = after, before
                else:
                    left.append(index)
                    if returns[index] < deadline:
                        deadline = returns[index]
                index = following[index]
            if deadline == NEVER:
                self.last_pure = pure
                if not self.is_relaxed:
                    yield SearchResult(True, order=self._order())
                return
            if deadline > self.furthest:
                self.furthest = deadline
            if has_abstractions:
                state = self._abstract(state, deadline)
                successors_by_kind = next_states[state]
            configuration = (first_left, mask, state, left, used, deadline)
            known = failed.get((first_left, mask, state))
            choices: list[_Choice] | None = None
            if known is not None and self._is_known(configuration, known):
                choices = []
            elif returns[first_left] == deadline:
                kind = kinds[first_left]
                successors = successors_by_kind.get(kind)
                if successors is None:
                    successors = self._step(state, kind)
                if successors:
                    path.append((configuration, pure, (first_left, successors[0], -1), None))
                    before, after = previous[first_left], following[first_left]
                    following[before], previous[after] = after, before
                    state = successors[0]
                    first_left += 1
                    while mask and mask >> slots[first_left] & 1:
                        mask ^= 1 << slots[first_left]
                        first_left += 1
                    continue
            if choices is None:
                choices = self._choices(configuration)
            while not choices:
                for index in reversed(pure):
                    following[previous[index]] = previous[following[index]] = index
                if not path:
                    failing = None if self.is_relaxed else operation_returning_at(self.furthest, self.history)
                    yield SearchResult(False, failing)
                    return
                configuration, pure, (index, _, crashed), known_choices = path.pop()
                if crashed < 0:
                    following[previous[index]] = previous[following[index]] = index
                choices = self._choices(configuration) if known_choices is None else known_choices
            choice = choices.pop()
            path.append((configuration, pure, choice, choices))
            first_left, mask, _, _, used, _ = configuration
            index, state, crashed = choice
            if crashed >= 0:
                if not self.is_relaxed:
                    used = (*used[:crashed], used[crashed] + 1, *used[crashed + 1 :])
                continue
            before, after = previous[index], following[index]
            following[before], previous[after] = after, before
            if index > first_left:
                mask |= 1 << slots[index]
                continue
            first_left += 1
            while mask and mask >> slots[first_left] & 1:
                mask ^= 1 << slots[first_left]
                first_left += 1

    def _order(self) -> list[HistoryOperation]:
        order: list[HistoryOperation] = []
        for configuration, pure, (index, _, crashed), _ in self.path:
            order += [self.operations[pure_index] for pure_index in pure]
            order.append(
                self.crashed[crashed].operations[configuration[4][crashed]] if crashed >= 0 else self.operations[index]
            )
        return order + [self.operations[pure_index] for pure_index in self.last_pure]

    def _number(self, abstraction: int, state: State) -> int:
        """Return the integer that represents a model state, assigning a new one if needed."""
        name = abstraction, state
        number = self.numbers.get(name)
        if number is None:
            number = self.numbers[name] = len(self.states)
            self.states.append(state)
            self.abstraction_of.append(abstraction)
            self.next_states.append({})
        return number

    def _step(self, state: int, kind: int) -> tuple[int, ...]:
        """Return the cached successor states for an operation of the given kind. Empty if the model rejects the operation."""
        successors = self.next_states[state].get(kind)
        if successors is None:
            self.steps += 1
            if self.steps % _STEPS_PER_BUDGET_CHECK == 0:
                self.progress.check(self.budget, self.history, self.furthest)
            abstraction = self.abstraction_of[state]
            result = self.abstractions[abstraction].step(self.states[state], self.samples[kind])
            successors = (
                () if isinstance(result, str) else tuple([self._number(abstraction, after) for after in result])
            )
            self.next_states[state][kind] = successors
        return successors

    def _abstract(self, state: int, position: float) -> int:
        """Convert a state to the abstraction that applies at the given event position."""
        abstraction = bisect_right(self.abstraction_starts, position) - 1
        if abstraction == self.abstraction_of[state]:
            return state
        model = self.abstractions[abstraction]
        assert isinstance(model, Abstraction)
        return self._number(abstraction, model.abstract(self.states[state]))

    def _is_known(self, configuration: _Configuration, known: Sequence[_Configuration]) -> bool:
        """Return whether a `known` configuration, with the same state and remaining active operations, dominates this one."""
        _, _, _, left, used, deadline = configuration
        for _, _, _, other_left, other_used, other_deadline in known:
            if (
                other_deadline >= deadline
                and all(map(le, other_used, used))
                and all(index in left or self.calls[index] > deadline for index in other_left)
            ):
                return True
        return False

    def _choices(self, configuration: _Configuration) -> list[_Choice]:
        """Return the possible next steps, with the most promising last.

        The result omits the default step, which linearizes the first operation to return, because `turns` has tried it.
        This also records the configuration as failed, which is correct unless one of the steps leads to a
        linearization.
        """
        first_left, _, state, left, used, deadline = configuration
        self.failed.setdefault(configuration[:3], []).append(configuration)
        calls, returns, kinds = self.calls, self.returns, self.kinds
        first_pure = min(left, key=returns.__getitem__) if left else self.sentinel
        first = first_left if returns[first_left] == deadline else first_pure
        urgent = kinds[first]
        now = self._step(state, urgent)
        waiting = first_pure if now else first
        """The first operation that the state does not allow. Only operations called before it returns can enable it."""
        end = deadline if waiting == self.sentinel else returns[waiting]
        helpful: set[int] = set()
        open_kinds = {kinds[index] for index in left}
        first_of_kind: dict[int, int] = {}
        index = self.next[self.first_active]
        while calls[index] < end:
            kind = kinds[index]
            helpful.add(kind)
            if calls[index] < deadline:
                open_kinds.add(kind)
                if kind != urgent and returns[index] < returns[first_of_kind.get(kind, self.sentinel)]:
                    first_of_kind[kind] = index
            index = self.next[index]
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
        for kind, index in first_of_kind.items():
            for after in self._step(state, kind):
                choices.append((bool(self._step(after, urgent)), -returns[index], index, after))
        choices.sort()
        crashed_choices = []
        for number, kind, call in open_crashed:
            for after in self._step(state, kind):
                if after != state and self._enables(state, after, open_kinds):
                    crashed_choices.append((bool(self._step(after, urgent)), -call, number, after))
        crashed_choices.sort()
        return [(-1, after, number) for _, _, number, after in crashed_choices] + [
            (index, after, -1) for _, _, index, after in choices
        ]

    def _may_follow(self, state: int, kind: int, others: frozenset[int]) -> bool:
        """Return whether an operation of `kind` is possible after operations of the `others` kinds take effect
        repeatedly.

        Also returns True if there are too many reachable states to check.
        """
        known = self.may_follow.get((state, kind, others))
        if known is None:
            states = [state]
            for reachable in states:  # the list grows during the loop
                for other in others:
                    states += [after for after in self._step(reachable, other) if after not in states]
                    if len(states) > self.max_states_ahead:
                        self.max_states_ahead -= 1  # the model has too many states for this lookahead to pay off
                        return True
            known = any(self._step(after, kind) for after in states)
            self.may_follow[state, kind, others] = known
        return known

    def _enables(self, state: int, after: int, kinds: Iterable[int]) -> bool:
        """Return whether an operation of one of `kinds` has a successor state from `after` that it lacks from `state`."""
        for kind in kinds:
            new, old = self._step(after, kind), self._step(state, kind)
            if new != old and not set(new) <= set(old):
                return True
        return False
