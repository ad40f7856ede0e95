"""Checks a log in O(n log n) if each value is appended only once. Here n includes the total size of all reads.

Every read must be a prefix of the longest read. The longest read therefore gives the positions of its values, and the
results of appends give further positions. Each append increases the length of the log by one, so `MonotonicSteps` can
check whether the lengths and positions agree with real time:

    append a -> 0          |====|
    append b                  |=====|
    read -> [b]                         |==|       both a and b are at position 0: not linearizable

An indeterminate append is assumed to have taken effect only if its value was read, or if a position would otherwise be
empty.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.algorithms import FastAlgorithm
from rashomon.checking.checkers.linearizable.decision import Contradiction, Undecided
from rashomon.checking.checkers.models.shared.monotonic import MonotonicSteps
from rashomon.checking.checkers.models.shared.sequence_search import SequenceAlgorithms
from rashomon.checking.history.operations import HistoryOperation, precedes, successes_of
from rashomon.checking.history.values import canonical, show


def linearize(operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
    """Return a linearization. Raises `Contradiction`, `Stopped`, or `Undecided` if a value was appended twice."""
    log = _Log(operations, budget)
    try:
        log.place_appends()
        log.steps.assign()
    except Contradiction as contradiction:
        proof = log.with_evidence(contradiction.operations)
        raise Contradiction(str(contradiction), proof) from None
    return log.steps.order()


class _Log:
    """The history of one log."""

    def __init__(self, operations: Sequence[HistoryOperation], budget: Budget) -> None:
        self.budget = budget
        self.steps = MonotonicSteps(budget)
        self.appends: dict[Hashable, HistoryOperation] = {}
        self.position_by_append: dict[HistoryOperation, int] = {}
        """The position, counted from 1, at which the longest read contains the value of each append."""
        for operation in budget.checking(operations):
            if operation.f == "append":
                value = canonical(operation.value)
                if value in self.appends:
                    raise Undecided(f"the value {show(operation.value)} was appended more than once")
                self.appends[value] = operation
        self.reads = successes_of(operations, "read")
        self.longest = max(self.reads, key=lambda read: len(read.result), default=None)
        self.lookalikes: list[int] = []
        """The indexes in the longest read of values that Python may confuse with other JSON values, since `1 == True`
        and `[0] == [False]`.
        """
        if self.longest is not None:
            self._add_longest_read(self.longest)
        for read in self.reads:
            self._add_read(read)

    def _add_longest_read(self, read: HistoryOperation) -> None:
        for position, value in enumerate(self.budget.checking(read.result), start=1):
            append = self.appends.get(canonical(value))
            if append is None:
                raise Contradiction("a value was read that was never appended", [read])
            if isinstance(value, list | tuple | dict) or value in (0, 1):
                self.lookalikes.append(position - 1)
            if append in self.position_by_append:
                raise Contradiction("a value was read at two positions", [append, read])
            self.position_by_append[append] = position

    def _add_read(self, read: HistoryOperation) -> None:
        self.budget.check()
        longest = self.longest
        assert longest is not None
        length = len(read.result)
        # Python's list comparison is fast, but differs from JSON equality. Values that it may confuse are compared
        # again.
        indexes = self.lookalikes if read.result == longest.result[:length] else range(length)
        if any(
            canonical(read.result[index]) != canonical(longest.result[index]) for index in indexes if index < length
        ):
            raise Contradiction("two reads differ at the same position", [read, longest])
        self.steps.add_observer(length, read)

    def place_appends(self) -> None:
        """Add all appends to `steps`. Raises `Contradiction` if an append has two positions, or two appends share a
        position.
        """
        for append in self.budget.checking(self.appends.values()):
            self._place(append)

    def _place(self, append: HistoryOperation) -> None:
        position_read = self.position_by_append.get(append)
        returned = append.result + 1 if append.type == "ok" and append.result is not None else None
        if returned is not None and returned < 1:
            raise Contradiction("an append returned a negative position", [append])
        if returned is not None and position_read is not None and position_read != returned:
            assert self.longest is not None
            raise Contradiction(
                "a value was read at a different position than its append returned", [append, self.longest]
            )
        position = position_read or returned
        if position is None:
            self.steps.unplaced.append(append)
        else:
            self.steps.add_placed(position, append)

    def with_evidence(self, operations: Sequence[HistoryOperation]) -> list[HistoryOperation]:
        """Extend a proof with the read that shows the positions of its appends, if that read is needed.

        If a read lacks the value of an append that returned before it, return just these two operations, which suffice
        as a proof.
        """
        for read in operations:
            if read.f == "read":
                seen = set(map(canonical, read.result))
                for append in operations:
                    if append.f == "append" and precedes(append, read) and canonical(append.value) not in seen:
                        return [append, read]
        if self.longest is not None and any(
            operation in self.position_by_append and operation.result is None for operation in operations
        ):
            return [*operations, self.longest]
        return list(operations)


class LogAlgorithms(SequenceAlgorithms):
    fast = FastAlgorithm(linearize)
