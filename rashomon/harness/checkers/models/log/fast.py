"""Logs whose values are appended once: decided in O(n log n), n including the size of all that was read.

Each read must be a beginning of the longest read. So the longest read gives the places of its values, and results of appends
give the places of others. An append is a step of the log, and `monotonic.Steps` decides whether lengths and places fit:

    append a -> place 0    |====|
    append b                  |=====|
    read -> [b]                         |==|       a is at place 0, and so is b: not linearizable

A crashed append took effect only if its value was read, or if a place would be empty without it.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.decision import Contradiction, Decision, Undecided, to_decision
from rashomon.harness.checkers.models.shared.monotonic import MonotonicSteps
from rashomon.harness.history.operations import HistoryOperation, precedes
from rashomon.harness.history.values import canonical, show


def decide(operations: Sequence[HistoryOperation], budget: Budget) -> Decision:
    """Decide a log that is empty at first. Undecided if a value was appended twice. Raises `Stopped`."""
    return to_decision(lambda: linearize(operations, budget))


def linearize(operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
    """Return the operations in an order that explains them. Raises `Contradiction`, `Undecided`, `Stopped`."""
    log = _Log(operations, budget)
    try:
        log.place_appends()
        log.steps.assign()
    except Contradiction as contradiction:
        proof = log.with_evidence(contradiction.operations)
        raise Contradiction(str(contradiction), proof, is_minimal=True) from None
    return log.steps.order()


class _Log:
    """The history of one log."""

    def __init__(self, operations: Sequence[HistoryOperation], budget: Budget) -> None:
        self.budget = budget
        self.steps = MonotonicSteps(budget)
        self.appends: dict[Hashable, HistoryOperation] = {}
        self.place_read: dict[HistoryOperation, int] = {}
        """The place at which the value of an append was read, counted from 1."""
        for operation in budget.checking(operations):
            if operation.f == "append":
                value = canonical(operation.value)
                if value in self.appends:
                    raise Undecided(f"the value {show(operation.value)} was not appended only once")
                self.appends[value] = operation
        self.reads = [operation for operation in operations if operation.f == "read" and operation.type == "ok"]
        self.longest = max(self.reads, key=lambda read: len(read.result), default=None)
        self.lookalikes: list[int] = []
        """The places of values in the longest read that Python takes for others: 1 is `True`, and [0] is [False]."""
        if self.longest is not None:
            self._add_longest_read(self.longest)
        for read in self.reads:
            self._add_read(read)

    def _add_longest_read(self, read: HistoryOperation) -> None:
        for place, value in enumerate(self.budget.checking(read.result), start=1):
            append = self.appends.get(canonical(value))
            if append is None:
                raise Contradiction("a value was read that nobody appended", [read], is_minimal=True)
            if isinstance(value, list | tuple | dict) or value in (0, 1):
                self.lookalikes.append(place - 1)
            if append in self.place_read:
                raise Contradiction("a value was read at two places", [append, read], is_minimal=True)
            self.place_read[append] = place

    def _add_read(self, read: HistoryOperation) -> None:
        self.budget.check()
        longest = self.longest
        assert longest is not None
        length = len(read.result)
        # Python compares lists fast, but not as JSON: what it may have taken for something else is compared once more.
        places = self.lookalikes if read.result == longest.result[:length] else range(length)
        if any(canonical(read.result[at]) != canonical(longest.result[at]) for at in places if at < length):
            raise Contradiction("two reads differ at one place", [read, longest], is_minimal=True)
        self.steps.add_observer(length, read)

    def place_appends(self) -> None:
        """Add all appends to the steps. Raises `Contradiction` if an append has two places, or two appends have one."""
        for append in self.budget.checking(self.appends.values()):
            self._place(append)

    def _place(self, append: HistoryOperation) -> None:
        place_read = self.place_read.get(append)
        returned = append.result + 1 if append.type == "ok" and append.result is not None else None
        if returned is not None and returned < 1:
            raise Contradiction("a place below 0", [append], is_minimal=True)
        if returned is not None and place_read is not None and place_read != returned:
            assert self.longest is not None
            raise Contradiction("read at another place than was told", [append, self.longest], is_minimal=True)
        place = place_read or returned
        if place is None:
            self.steps.unplaced.append(append)
        else:
            self.steps.add_placed(place, append)

    def with_evidence(self, operations: Sequence[HistoryOperation]) -> list[HistoryOperation]:
        """Return the proof with the read that shows the places of its appends.

        If a read lacks the value of an append that had returned before it, these two are proof enough.
        """
        for read in operations:
            if read.f == "read":
                seen = set(map(canonical, read.result))
                for append in operations:
                    if append.f == "append" and precedes(append, read) and canonical(append.value) not in seen:
                        return [append, read]
        if self.longest is not None and any(one in self.place_read and one.result is None for one in operations):
            return [*operations, self.longest]
        return list(operations)
