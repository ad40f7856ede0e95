"""Sets: split by element, or ordered by the reads of the whole set.

If the whole set is never read, each element has a history of its own. `split_by_element` returns them, for `element` or the
search.

If the whole set is read, and elements are added once and never removed, the set only grows. This is decided in O(n log n), n
including the size of all that was read. Sorted by size, each read must include the one before:

    add 1             |==|
    add 2                  |=======|
    read -> {1, 2}              |=====|             the smaller read must come first,
    read -> {1}                          |==|       but was called after the larger one had returned: not linearizable

A read takes effect after its own call, the calls of the adds that it saw, and the calls of smaller reads; and before its own
return, the returns of the adds that it did not see, and the returns of larger reads. An add takes effect right before the first
read that saw it. A crashed add took effect exactly if it was seen.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.decision import Contradiction, Decision, Undecided, to_decision
from rashomon.harness.history.operations import HistoryOperation, end_of
from rashomon.harness.history.values import canonical, show


def split_by_element(operations: Sequence[HistoryOperation]) -> list[list[HistoryOperation]] | None:
    """Return the operations of each element, or None if the whole set is read."""
    elements: dict[Hashable, list[HistoryOperation]] = {}
    for operation in operations:
        if operation.f == "read":
            return None
        elements.setdefault(canonical(operation.value), []).append(operation)
    return list(elements.values())


def decide(operations: Sequence[HistoryOperation], budget: Budget) -> Decision:
    """Decide a set that only grows, empty at first. Undecided if elements are removed, asked for, or added twice."""
    return to_decision(lambda: _GrowingSet(operations, budget).check())


def linearize(operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
    """Return the operations in an order that explains them. Raises `Contradiction`, `Undecided`, `Stopped`."""
    growing = _GrowingSet(operations, budget)
    growing.check()
    return growing.order()


class _GrowingSet:
    """The history of a set whose elements are added once and never removed."""

    def __init__(self, operations: Sequence[HistoryOperation], budget: Budget) -> None:
        self.budget = budget
        self.adds: dict[Hashable, HistoryOperation] = {}
        self.reads: list[tuple[frozenset[Hashable], HistoryOperation]] = []
        """Sorted by size."""
        for operation in budget.checking(operations):
            self._collect(operation)
        self.reads.sort(key=lambda entry: (len(entry[0]), entry[1].began))

    def _collect(self, operation: HistoryOperation) -> None:
        if operation.f == "read":
            if operation.type == "ok":
                self.budget.check()
                self.reads.append((frozenset(map(canonical, operation.result)), operation))
            return
        if operation.f != "add" or operation.result is False:
            raise Undecided("elements of a set that is read as a whole were removed or asked for, or found there")
        element = canonical(operation.value)
        if element in self.adds:
            raise Undecided(f"the element {show(operation.value)} was not added only once")
        self.adds[element] = operation

    def check(self) -> None:
        """Raises `Contradiction` if a read can't take effect at any moment."""
        earliest: float = -1
        last_called: HistoryOperation | None = None
        """The read at hand takes effect after the call of this operation, at `earliest`."""
        unseen = set(self.adds)
        unseen_by_return = sorted(
            (add for add in self.adds.values() if add.ended is not None), key=end_of, reverse=True
        )
        seen: frozenset[Hashable] = frozenset()
        previous: HistoryOperation | None = None
        for elements, read in self.reads:
            self.budget.check()
            for element in elements - seen:
                add = self.adds.get(element)
                if add is None:
                    raise Contradiction("an element was read that nobody added", [read], is_minimal=True)
                unseen.discard(element)
                if add.began > earliest:
                    earliest, last_called = add.began, add
            if previous is not None and not seen <= elements:
                raise Contradiction(
                    "neither read includes the other", self._with_adds([previous, read]), is_minimal=True
                )
            while unseen_by_return and canonical(unseen_by_return[-1].value) not in unseen:
                unseen_by_return.pop()
            if read.began > earliest:
                earliest, last_called = read.began, read
            for early in (read, *unseen_by_return[-1:]):
                if end_of(early) < earliest and last_called is not None:
                    proof = self._with_adds([one for one in (early, last_called) if one.f == "read"] or [read])
                    raise Contradiction("an earlier operation saw more", {*proof, early}, is_minimal=True)
            seen, previous = elements, read

    def order(self) -> list[HistoryOperation]:
        """Return all operations in order, after `check`: each read right after the adds that it was the first to see."""
        order: list[HistoryOperation] = []
        seen: frozenset[Hashable] = frozenset()
        for elements, read in self.reads:
            order += sorted((self.adds[element] for element in elements - seen), key=lambda add: add.began)
            order.append(read)
            seen = elements
        rest = (add for element, add in self.adds.items() if element not in seen and add.ended is not None)
        return [*order, *sorted(rest, key=lambda add: add.began)]

    def _with_adds(self, reads: list[HistoryOperation]) -> list[HistoryOperation]:
        """Return the reads, and the adds of what they saw."""
        proof = set(reads)
        for read in reads:
            proof |= {add for value in read.result if (add := self.adds.get(canonical(value))) is not None}
        return sorted(proof, key=lambda one: one.began)
