"""Checks a FIFO queue in O(n log n) if each value is enqueued only once.

The history is linearizable if and only if it contains none of four patterns (Henzinger, Sezgin and Vafeiadis,
"Aspect-oriented linearizability proofs", 2013; Emmi and Enea, 2018):

    from nowhere     a value is dequeued, but was never enqueued or was enqueued only later
    twice            a value is dequeued twice
    wrong order      a value is enqueued before another value, but dequeued after it or never
    wrongly empty    a dequeue returns nothing, although the queue certainly holds some value throughout its interval

A value is certainly in the queue from the return of its enqueue to the invocation of its dequeue:

    enqueue 1            |==|
    dequeue -> 1                     |=====|       1 is certainly in the queue from 3 to 12,
    enqueue 2                  |==|                and 2 is from 9 on,
    dequeue -> nothing             |=======|       so the queue is never empty here: not linearizable
                         0  3  6  9  12    18

The patterns apply to histories without indeterminate operations, so the algorithm first chooses their outcomes:

- An indeterminate enqueue took effect if and only if its value was dequeued.
- An indeterminate dequeue removed one of the remaining values, or nothing. A remaining value has a *deadline* if a
  value that was certainly enqueued later was dequeued, or if the queue was later found empty. An indeterminate dequeue
  that was invoked before the deadline must then have removed it. The earliest deadline is assigned the earliest
  indeterminate dequeue. If this greedy assignment fails, every other assignment fails too.
- Any indeterminate dequeues that are left over remove other values, which can only help. If an empty dequeue
  contradicts only this choice, the algorithm raises `Undecided`.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from dataclasses import dataclass

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.decision import Contradiction, Decision, Undecided, to_decision
from rashomon.checking.checkers.models.shared.emptiness import first_empty_events, prove_never_empty, suffix_minima
from rashomon.checking.checkers.models.shared.removals import ContainerHistory, InsertedValue
from rashomon.checking.history.operations import NEVER, HistoryOperation, end_of

_VALUES_PER_BUDGET_CHECK = 1024


@dataclass(slots=True, eq=False)
class _QueuedValue(InsertedValue):
    """A value, with the interval in which it is certainly in the queue."""

    taker: HistoryOperation | None = None
    """The operation that removed the value: `take`, or else the indeterminate dequeue that is assumed to have done so."""
    inside_until: float = NEVER
    """The invocation of `taker`. The value is certainly in the queue until then."""

    @property
    def inside_from(self) -> float:
        return NEVER if self.put.ended is None else self.put.ended

    def remove_by(self, taker: HistoryOperation) -> None:
        self.taker = taker
        self.inside_until = taker.began


_Occupied = list[tuple[float, float, _QueuedValue]]
"""For each value, the interval in which it is certainly in the queue. An interval that ends before it begins is empty."""


def decide(operations: Sequence[HistoryOperation], budget: Budget) -> Decision:
    """Check a queue that is initially empty. May raise `Stopped`.

    The result is undecided if a value was enqueued twice, or if the verdict depends on which values indeterminate
    dequeues removed.
    """
    return to_decision(lambda: _Queue(operations, budget).check())


def linearize(operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
    """Return a linearization of the operations. May raise `Contradiction`, `Undecided` or `Stopped`."""
    queue = _Queue(operations, budget)
    queue.check()
    return _linearize(queue.values, queue.empty_takes, budget)


class _Queue(ContainerHistory[_QueuedValue]):
    """The history of one queue, grouped by value."""

    def __init__(self, operations: Sequence[HistoryOperation], budget: Budget) -> None:
        super().__init__(operations, "enqueue", _QueuedValue, budget)
        self.dequeued: list[_QueuedValue] = []
        for value in self.values:
            if value.take is not None:
                value.remove_by(value.take)
                self.dequeued.append(value)

    def check(self) -> None:
        """Raise `Contradiction` if the history is not linearizable, and `Undecided` if this algorithm cannot tell."""
        self.budget.check()
        self._check_order()
        self.budget.check()
        occupied = [(value.inside_from, value.inside_until, value) for value in self.budget.checking(self.dequeued)]
        self._check_empty_dequeues(occupied, is_certain=True)
        self._assign_indeterminate_dequeues()
        occupied += [(value.inside_from, value.inside_until, value) for value in self.remaining]
        self._check_empty_dequeues(occupied, is_certain=not self.indeterminate_takes)

    def _check_order(self) -> None:
        """Raise `Contradiction` if two values were dequeued in the wrong order.

        It suffices to compare each value with one other: among the values certainly enqueued before it, the value
        dequeued last.
        """
        by_call = sorted(self.dequeued, key=lambda value: value.put.began)
        by_return = sorted(self.dequeued, key=lambda value: value.inside_from)
        index = 0
        latest = None
        for later in by_call:
            while index < len(by_return) and by_return[index].inside_from < later.put.began:
                if latest is None or by_return[index].inside_until > latest.inside_until:
                    latest = by_return[index]
                index += 1
            if latest is not None and later.take is not None and latest.inside_until > (later.take.ended or 0):
                proof = latest.operations() | later.operations()
                raise Contradiction("two values were dequeued in the wrong order", proof)

    def _assign_indeterminate_dequeues(self) -> None:
        """Let the indeterminate dequeues remove the remaining values, beginning with those that have a deadline."""
        by_call = sorted(self.dequeued, key=lambda value: value.put.began)
        calls = [value.put.began for value in by_call]
        first_dequeued = suffix_minima([(end_of(value.take), value) for value in by_call])

        def first_dequeued_behind(value: _QueuedValue) -> _QueuedValue | None:
            index = bisect_right(calls, value.inside_from)
            return first_dequeued[index][1] if index < len(calls) else None

        due = self.assign_indeterminate_takes(first_dequeued_behind)
        others = [value for value in self.remaining if value not in due]
        for value, indeterminate in zip([*due, *others], self.indeterminate_takes, strict=False):
            value.remove_by(indeterminate)

    def _check_empty_dequeues(self, occupied: _Occupied, is_certain: bool) -> None:
        """Verify that the queue may have been empty during each dequeue that returned nothing.

        `is_certain` says whether the intervals in `occupied` are independent of which values the indeterminate dequeues
        removed. A failure raises `Contradiction` if they are, and `Undecided` otherwise.
        """
        points = first_empty_events(self.empty_takes, occupied)
        for empty, point in zip(self.empty_takes, points, strict=True):
            if end_of(empty) < point:
                if not is_certain:
                    raise Undecided(
                        "whether the queue was empty depends on which values indeterminate dequeues removed"
                    )
                cover = prove_never_empty(empty, sorted(occupied, key=lambda entry: entry[0]))
                proof = {empty}.union(*map(InsertedValue.operations, cover))
                raise Contradiction("the queue was found empty while it held a value", proof)


def _linearize(
    values: Sequence[_QueuedValue], empty_dequeues: Sequence[HistoryOperation], budget: Budget
) -> list[HistoryOperation]:
    """Return a linearization of a queue's history that has passed `_Queue.check`. May raise `Stopped`.

    Each empty dequeue takes effect at the first time at which no value is certainly in the queue. These linearization
    points divide the values into groups. Every value that can be dequeued before such a point is dequeued before it,
    and all other values are enqueued after it.
    """
    points = first_empty_events(empty_dequeues, ((value.inside_from, value.inside_until, value) for value in values))
    boundaries = sorted(set(points))
    groups: list[list[_QueuedValue]] = [[] for _ in range(len(boundaries) + 1)]
    for value in budget.checking(values):
        groups[bisect_left(boundaries, max(value.put.began, value.inside_until))].append(value)
    entries: list[tuple[float, int, int, int, HistoryOperation]] = []
    """Tuples that sort into linearization order: (linearization point, group, rank, position in the queue, operation).
    The rank is 0 for an enqueue, 1 for a dequeue and 2 for an empty dequeue.
    """
    for point, empty in zip(points, empty_dequeues, strict=True):
        entries.append((point, bisect_left(boundaries, point), 2, empty.began, empty))
    enqueued = dequeued = -1.0
    index = 0
    for ordinal, group in enumerate(groups):
        enqueued = max(enqueued, boundaries[ordinal - 1] if ordinal else -1)
        for value in budget.checking(_in_queue_order(group, budget)):
            index += 1
            enqueued = max(enqueued, value.put.began)
            entries.append((enqueued, ordinal, 0, index, value.put))
            if value.taker is not None:
                dequeued = max(dequeued, value.inside_until, enqueued)
                entries.append((dequeued, ordinal, 1, index, value.taker))
    budget.check()
    entries.sort()  # the first four fields are unique, so operations are never compared
    return [entry[4] for entry in entries]


def _in_queue_order(values: Sequence[_QueuedValue], budget: Budget) -> list[_QueuedValue]:
    """Return the values in an order in which they can be enqueued and dequeued. Values that are never dequeued come
    last.

    This is a topological sort. Value A must come before value B if A's enqueue or dequeue returned before B's enqueue
    was invoked, or if A's dequeue returned before B's dequeue was invoked. In a history without the four patterns, this
    relation has no cycle.
    """
    leaving = [value for value in values if value.inside_until < NEVER]
    by_enqueue_return = sorted(leaving, key=lambda value: value.inside_from, reverse=True)
    by_dequeue_return = sorted(leaving, key=lambda value: end_of(value.taker), reverse=True)
    by_enqueue_call = sorted(leaving, key=lambda value: value.put.began, reverse=True)
    by_dequeue_call = sorted(leaving, key=lambda value: value.inside_until, reverse=True)
    budget.check()
    half_ready: set[_QueuedValue] = set()
    """The values for which the enqueue or the dequeue no longer has to wait for another value."""
    ready: list[_QueuedValue] = []
    order: list[_QueuedValue] = []
    done: set[_QueuedValue] = set()

    def release(value: _QueuedValue) -> None:
        if value in half_ready:
            ready.append(value)
        else:
            half_ready.add(value)

    while len(order) < len(leaving):
        if len(order) % _VALUES_PER_BUDGET_CHECK == 0:
            budget.check()
        while by_enqueue_return[-1] in done:
            by_enqueue_return.pop()
        while by_dequeue_return[-1] in done:
            by_dequeue_return.pop()
        first_dequeue_return = end_of(by_dequeue_return[-1].taker)
        first_return = min(by_enqueue_return[-1].inside_from, first_dequeue_return)
        while by_enqueue_call and by_enqueue_call[-1].put.began < first_return:
            release(by_enqueue_call.pop())
        while by_dequeue_call and by_dequeue_call[-1].inside_until < first_dequeue_return:
            release(by_dequeue_call.pop())
        value = ready.pop()
        done.add(value)
        order.append(value)
    staying = sorted((value for value in values if value.inside_until == NEVER), key=lambda value: value.put.began)
    return order + staying
