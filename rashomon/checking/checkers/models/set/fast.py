"""Fast checks for sets, which either split the history by element or order it by the reads of the whole set.

If the whole set is never read, each element has an independent history. `split_by_element` returns these histories,
which the module `element` or the search then checks.

If the whole set is read, and each element is added once and never removed, the set only grows. That case is checked in
O(n log n), where n includes the total size of all reads. When the reads are sorted by size, each must contain the
previous one:

    add 1             |==|
    add 2                  |=======|
    read -> {1, 2}              |=====|             the smaller read must come first, but it was
    read -> {1}                          |==|       invoked after the larger one returned: not linearizable

A read must take effect after its own invocation, and after the invocations of all smaller reads and of the adds that it
saw. It must take effect before its own return, and before the returns of all larger reads and of the adds that it did
not see. An add takes effect directly before the first read that saw it. An indeterminate add took effect if and only if
it was seen.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.decision import Contradiction, Decision, Undecided, to_decision
from rashomon.checking.history.operations import HistoryOperation, calls_of, end_of, grouped, in_call_order
from rashomon.checking.history.values import canonical, show


def split_by_element(operations: Sequence[HistoryOperation]) -> list[list[HistoryOperation]] | None:
    """Group the operations by element. Returns None if the history has a read of the whole set."""
    if any(operation.f == "read" for operation in operations):
        return None
    return list(grouped(operations, lambda operation: canonical(operation.value)).values())


def decide(operations: Sequence[HistoryOperation], budget: Budget) -> Decision:
    """Check a grow-only set that is initially empty.

    The result is undecided if the history has a `remove`, a `contains` or an `add` that returned false, or if an
    element is added twice.
    """
    return to_decision(lambda: _GrowingSet(operations, budget).check())


def linearize(operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
    """Return a linearization of the operations. May raise `Contradiction`, `Undecided` or `Stopped`."""
    growing = _GrowingSet(operations, budget)
    growing.check()
    return growing.order()


class _GrowingSet:
    """The history of a set whose elements are added once and never removed."""

    def __init__(self, operations: Sequence[HistoryOperation], budget: Budget) -> None:
        self.budget = budget
        self.adds: dict[Hashable, HistoryOperation] = {}
        self.reads: list[tuple[frozenset[Hashable], HistoryOperation]] = []
        """The acknowledged reads with the elements that each returned, sorted by size."""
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
            raise Undecided(
                "the history mixes reads of the whole set with `remove`, `contains`, or an `add` that returned false"
            )
        element = canonical(operation.value)
        if element in self.adds:
            raise Undecided(f"the element {show(operation.value)} was added more than once")
        self.adds[element] = operation

    def check(self) -> None:
        """Raise `Contradiction` if some read has no possible linearization point."""
        earliest: float = -1
        last_called: HistoryOperation | None = None
        """The current read must take effect after the invocation of this operation, which is at position `earliest`."""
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
                    raise Contradiction("an element was read that was never added", [read])
                unseen.discard(element)
                if add.began > earliest:
                    earliest, last_called = add.began, add
            if previous is not None and not seen <= elements:
                raise Contradiction("neither read includes the other", self._with_adds([previous, read]))
            while unseen_by_return and canonical(unseen_by_return[-1].value) not in unseen:
                unseen_by_return.pop()
            if read.began > earliest:
                earliest, last_called = read.began, read
            for early in (read, *unseen_by_return[-1:]):
                if end_of(early) < earliest and last_called is not None:
                    proof = self._with_adds(calls_of((early, last_called), "read") or [read])
                    raise Contradiction("an earlier operation saw more", {*proof, early})
            seen, previous = elements, read

    def order(self) -> list[HistoryOperation]:
        """Return a linearization, in which each read directly follows the adds that it was the first to see. Call
        `check` first.
        """
        order: list[HistoryOperation] = []
        seen: frozenset[Hashable] = frozenset()
        for elements, read in self.reads:
            order += in_call_order(self.adds[element] for element in elements - seen)
            order.append(read)
            seen = elements
        rest = (add for element, add in self.adds.items() if element not in seen and add.ended is not None)
        return [*order, *in_call_order(rest)]

    def _with_adds(self, reads: list[HistoryOperation]) -> list[HistoryOperation]:
        """Return the reads together with the adds of all elements that they returned."""
        proof = set(reads)
        for read in reads:
            proof |= {add for value in read.result if (add := self.adds.get(canonical(value))) is not None}
        return in_call_order(proof)
