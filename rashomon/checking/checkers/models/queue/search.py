"""A search for queues with duplicate values that never has to store the contents of the queue.

In a FIFO queue, the i-th value dequeued is the i-th value enqueued. The search therefore orders the enqueues and the
dequeues as two sequences, and extends both at once. Each step chooses the next enqueue and the next dequeue, which must
have the same value.

    enqueue 1    |==|                             enqueues: 1, then 2
    enqueue 2      |=====|                        dequeues: 1, then 2
    dequeue -> 1      |==|
    dequeue -> 2             |==|                 both sequences have the same values: linearizable

The only other link between the two sequences is that a dequeue must return after the invocation of its enqueue and of
all earlier enqueues. A search configuration thus consists of the operations that remain in each sequence, regardless of
the length of the queue. The idea is from Lee and Mathur ("Fixed parameter tractable linearizability monitoring", 2026).
It is extended here to indeterminate operations and empty dequeues:

- An indeterminate enqueue is used only for a value that is dequeued. Among those with equal values, the first invoked
  is used first.
- An indeterminate dequeue removes whichever value comes next. The first invoked is used first.
- An empty dequeue comes between two steps: after all operations chosen so far, and before all remaining enqueues.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from operator import le

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.algorithms import FastAlgorithm
from rashomon.checking.checkers.linearizable.search import (
    CONFIGURATIONS_PER_BUDGET_CHECK,
    SearchProgress,
    SearchResult,
    SearchTurn,
    Turns,
    operation_returning_at,
    take_turns,
)
from rashomon.checking.checkers.models.queue.fast import decide, linearize
from rashomon.checking.checkers.models.shared.duplicates import match_duplicates
from rashomon.checking.checkers.models.shared.unique_values import UniqueValuesAlgorithms
from rashomon.checking.history.operations import NEVER, HistoryOperation, end_of
from rashomon.checking.history.values import canonical

Frontier = tuple[int, tuple[int, ...]]
"""The operations that the search has not yet ordered, as `(start, skipped)`. These are indexes into a list sorted by
invocation: all indexes from `start` on, and the smaller indexes in `skipped`.
"""

_Costs = tuple[int, ...]
"""The costs of the steps that the search has taken so far. Lower is better in every component.

The components are the last invocation among the chosen enqueues, the last invocation among all chosen operations, the
number of indeterminate dequeues used, and then the number of indeterminate enqueues used for each value.
"""

_Configuration = tuple[Frontier, Frontier, _Costs]
"""A state of the search: the remaining enqueues, the remaining dequeues, and the costs so far."""

_Choice = tuple[int, int]
"""A step of the search: the indexes of the next enqueue and the next dequeue.

`_INDETERMINATE` in place of an index stands for an indeterminate operation. `_NONE` in place of the enqueue means that
the dequeue found the queue empty.
"""
_INDETERMINATE, _NONE = -1, -2


class QueueAlgorithms(UniqueValuesAlgorithms):
    fast = FastAlgorithm(linearize, decide)

    def search(self, operations: Sequence[HistoryOperation], budget: Budget, progress: SearchProgress) -> SearchResult:
        return take_turns(
            search_queue(operations, budget, progress),
            match_duplicates(operations, self.model, budget),
            search_queue(operations, budget, progress, is_relaxed=True),
        )


def search_queue(
    operations: Sequence[HistoryOperation],
    budget: Budget,
    progress: SearchProgress | None = None,
    is_relaxed: bool = False,
) -> Turns:
    """Search for a linearization of an initially empty queue. The arguments and exceptions are the same as for
    `search_any`.
    """
    yield from _QueueSearch(operations, budget, progress or SearchProgress(), is_relaxed).turns()


class CompletedOperations:
    """The completed operations of one function, such as all enqueues, in the order of invocation."""

    def __init__(self, operations: Sequence[HistoryOperation], values: Sequence[Hashable]) -> None:
        self.operations = operations
        self.values = values
        self.calls = [*(operation.began for operation in operations), NEVER]
        self.returns = [*(end_of(operation) for operation in operations), NEVER]
        self._next_by_frontier: dict[Frontier, tuple[dict[Hashable, list[int]], float]] = {}

    def next(self, frontier: Frontier) -> tuple[dict[Hashable, list[int]], float]:
        """Return the indexes of the operations that may come next, grouped by value, and the earliest return in the
        frontier.

        Both the values and the indexes are ordered by return. An operation is omitted if another operation with the
        same value was both invoked earlier and returned earlier, because that other operation can always go first.
        """
        known = self._next_by_frontier.get(frontier)
        if known is not None:
            return known
        index, skipped = frontier
        calls, returns, values = self.calls, self.returns, self.values
        indexes = list(skipped)
        first = min([returns[index] for index in skipped]) if skipped else NEVER
        while calls[index] < first:
            indexes.append(index)
            if returns[index] < first:
                first = returns[index]
            index += 1
        indexes.sort(key=returns.__getitem__)
        by_value: dict[Hashable, list[int]] = {}
        for candidate in indexes:
            equals = by_value.setdefault(values[candidate], [])
            if not equals or calls[candidate] < calls[equals[-1]]:
                equals.append(candidate)
        self._next_by_frontier[frontier] = by_value, first
        return by_value, first

    def without(self, frontier: Frontier, index: int) -> Frontier:
        """Return the frontier that remains after removing the operation with this index."""
        start, skipped = frontier
        if index < start:
            return start, tuple([other for other in skipped if other != index])
        return index + 1, skipped if index == start else (*skipped, *range(start, index))


class _QueueSearch:
    def __init__(
        self, operations: Sequence[HistoryOperation], budget: Budget, progress: SearchProgress, is_relaxed: bool
    ) -> None:
        self.history = operations
        self.budget = budget
        self.progress = progress
        self.is_relaxed = is_relaxed
        enqueues: list[HistoryOperation] = []
        dequeues: list[HistoryOperation] = []
        self.indeterminate_dequeues: list[HistoryOperation] = []
        self.indeterminate_enqueues: dict[Hashable, list[HistoryOperation]] = {}
        for operation in budget.checking(operations):
            if operation.f == "enqueue":
                if operation.ended is None:
                    self.indeterminate_enqueues.setdefault(canonical(operation.value), []).append(operation)
                else:
                    enqueues.append(operation)
            else:
                (self.indeterminate_dequeues if operation.ended is None else dequeues).append(operation)
        self.enqueues = CompletedOperations(enqueues, [canonical(enqueue.value) for enqueue in enqueues])
        self.dequeues = CompletedOperations(dequeues, [canonical(dequeue.result) for dequeue in dequeues])
        self.cost_index_by_value = {value: index for index, value in enumerate(self.indeterminate_enqueues, start=3)}
        self.path: list[tuple[_Configuration, list[_Choice], _Choice]] = []
        """The search's stack. Each entry has a configuration, its untried choices, and the choice that was taken."""
        self.remaining_enqueues: Frontier = (0, ())
        """The enqueues that remain at the end of a successful path. Their values are never dequeued."""
        self.furthest: float = -1
        """The furthest event position for which the search has linearized all operations that returned earlier."""

    def turns(self) -> Turns:
        if self.is_relaxed and not (self.indeterminate_dequeues or self.indeterminate_enqueues):
            return
        turn = SearchTurn(self.progress, self.budget, self.history)
        failed: dict[tuple[Frontier, Frontier], list[_Costs]] = {}
        configuration: _Configuration = (0, ()), (0, ()), (-1, -1, *[0] * (1 + len(self.indeterminate_enqueues)))
        configurations = 0
        while True:
            configurations += 1
            self.progress.explored += 1
            if configurations % CONFIGURATIONS_PER_BUDGET_CHECK == 0 and turn.is_over(self.furthest):
                yield None
            enqueues, dequeues, costs = configuration
            takes, deadline = self.dequeues.next(dequeues)
            if deadline == NEVER:
                self.remaining_enqueues = enqueues
                if not self.is_relaxed:
                    yield SearchResult(True, order=self._order())
                return
            self.furthest = max(self.furthest, deadline)
            choices: list[_Choice] = []
            known = failed.get((enqueues, dequeues))
            if known is None or not any(all(map(le, other, costs)) for other in known):
                choices = self._choices(configuration, takes, deadline)
                if not choices:
                    failed.setdefault((enqueues, dequeues), []).append(costs)
            while not choices:
                if not self.path:
                    failing = None if self.is_relaxed else operation_returning_at(self.furthest, self.history)
                    yield SearchResult(False, failing)
                    return
                configuration, choices, _ = self.path.pop()
                if not choices:
                    failed.setdefault(configuration[:2], []).append(configuration[2])
            choice = choices.pop()
            self.path.append((configuration, choices, choice))
            configuration = self._after(configuration, choice)

    def _choices(
        self, configuration: _Configuration, takes: dict[Hashable, list[int]], first_dequeue: float
    ) -> list[_Choice]:
        """Return the possible next steps, with the most promising last.

        `takes` and `first_dequeue` are the result of `CompletedOperations.next` for the remaining dequeues.
        """
        enqueues, _, costs = configuration
        puts, first_enqueue = self.enqueues.next(enqueues)
        enqueue_calls = self.enqueues.calls
        last_enqueue = costs[0]
        choices: list[_Choice] = []
        used = costs[2]
        if used < len(self.indeterminate_dequeues) and self.indeterminate_dequeues[used].began < first_dequeue:
            choices = [(put, _INDETERMINATE) for indexes in puts.values() for put in reversed(indexes)]
        for value, indexes in reversed(takes.items()):
            for take in reversed(indexes):
                end = self.dequeues.returns[take]
                if value is None:
                    if max(costs[1], self.dequeues.calls[take]) < min(end, first_enqueue):
                        choices.append((_NONE, take))
                elif last_enqueue < end:
                    if value in self.indeterminate_enqueues:
                        used = costs[self.cost_index_by_value[value]]
                        indeterminate = self.indeterminate_enqueues[value]
                        if used < len(indeterminate) and indeterminate[used].began < min(first_enqueue, end):
                            choices.append((_INDETERMINATE, take))
                    if value in puts:
                        choices += [(put, take) for put in reversed(puts[value]) if enqueue_calls[put] < end]
        return choices

    def _after(self, configuration: _Configuration, choice: _Choice) -> _Configuration:
        """Return the configuration that results from taking this choice."""
        put, take = choice
        if put >= 0 and take >= 0:  # fast path for the common case
            enqueues, dequeues, costs = configuration
            began = max(costs[0], self.enqueues.operations[put].began)
            last_call = max(costs[1], began, self.dequeues.operations[take].began)
            after = self.enqueues.without(enqueues, put), self.dequeues.without(dequeues, take)
            return *after, (began, last_call, *costs[2:])
        enqueues, dequeues, (last_enqueue, last_call, *used) = configuration
        enqueue, dequeue = self._operations(configuration, choice)
        if enqueue is not None:
            last_enqueue = max(last_enqueue, enqueue.began)
        if put >= 0:
            enqueues = self.enqueues.without(enqueues, put)
        elif put == _INDETERMINATE and not self.is_relaxed:
            used[self.cost_index_by_value[self.dequeues.values[take]] - 2] += 1
        if take >= 0:
            dequeues = self.dequeues.without(dequeues, take)
        elif not self.is_relaxed:
            used[0] += 1
        return enqueues, dequeues, (last_enqueue, max(last_call, last_enqueue, dequeue.began), *used)

    def _operations(
        self, configuration: _Configuration, choice: _Choice
    ) -> tuple[HistoryOperation | None, HistoryOperation]:
        """Return the enqueue and the dequeue of a choice. The enqueue is None if the dequeue found the queue empty."""
        (put, take), costs = choice, configuration[2]
        if take == _INDETERMINATE:
            return self.enqueues.operations[put], self.indeterminate_dequeues[costs[2]]
        dequeue = self.dequeues.operations[take]
        if put == _INDETERMINATE:
            value = self.dequeues.values[take]
            return self.indeterminate_enqueues[value][costs[self.cost_index_by_value[value]]], dequeue
        return (None if put == _NONE else self.enqueues.operations[put]), dequeue

    def _order(self) -> list[HistoryOperation]:
        """Return the linearization that was found. Each operation takes effect as early as its predecessors allow."""
        entries: list[tuple[int, int, int, int, HistoryOperation]] = []
        """Tuples that sort into linearization order: (linearization point, number of earlier empty dequeues, rank,
        position in the sequence, operation). The rank is 0 for an enqueue, 1 for a dequeue and 2 for an empty dequeue.
        """
        enqueued = dequeued = -1
        times_empty = 0
        for index, (configuration, _, choice) in enumerate(self.path):
            enqueue, dequeue = self._operations(configuration, choice)
            if enqueue is None:
                enqueued = dequeued = max(enqueued, dequeued, dequeue.began)
                entries.append((dequeued, times_empty, 2, index, dequeue))
                times_empty += 1
                continue
            enqueued = max(enqueued, enqueue.began)
            dequeued = max(dequeued, enqueued, dequeue.began)
            entries.append((enqueued, times_empty, 0, index, enqueue))
            entries.append((dequeued, times_empty, 1, index, dequeue))
        start, skipped = self.remaining_enqueues
        for index in (*skipped, *range(start, len(self.enqueues.operations))):
            enqueue = self.enqueues.operations[index]
            enqueued = max(enqueued, enqueue.began)
            entries.append((enqueued, times_empty, 0, len(self.path) + index, enqueue))
        entries.sort(key=lambda entry: entry[:4])
        return [entry[4] for entry in entries]
