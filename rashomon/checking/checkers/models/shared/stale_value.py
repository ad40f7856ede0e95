"""Finds the first operation that saw a certainly overwritten value, in a register or key whose values may repeat.

    write 1      |==|
    write 1         |====|
    read -> 2                 |==|                 the value is 2 after all writes of 1 have returned,
    read -> 1                        |==|          so it cannot be 1 again

Suppose that operation A saw a value, and that operation B, which precedes A, saw or wrote a different value. If every
write that could explain A's value precedes B, the history is not linearizable.

The scan takes O(n log n), regardless of the number of clients or indeterminate operations. It is incomplete: if it
finds nothing, the history may still not be linearizable.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Hashable, Iterator, Sequence
from typing import NamedTuple

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.models.model import State
from rashomon.checking.checkers.written_values import NO_VALUE, canonical_seen
from rashomon.checking.history.functions import DELETE, WRITES
from rashomon.checking.history.operations import HistoryOperation, end_of
from rashomon.checking.history.values import canonical

_MAX_LENGTHS = 20
"""The scan is skipped if the appended values have more distinct lengths than this, because each length is tried as a
suffix of each value that was read.
"""


def find_stale_value(operations: Sequence[HistoryOperation], initial: State, budget: Budget) -> list[HistoryOperation]:
    """Look for operations that saw a stale value, and return `[witness, operation]` for the operation that returned
    first.

    The witness is an earlier operation that proves the value stale. It is omitted if no operation can have written the
    value. The list is empty if no stale value was found.

    `operations` must belong to one register or key, and be in the order of invocation.
    """
    writes = _Writes(operations, initial, budget)
    if len(writes.lengths) > _MAX_LENGTHS:
        return []
    returned = sorted((operation for operation in operations if operation.ended is not None), key=end_of)
    index = 0
    last = _Observation(None, None)
    """The most recently invoked operation among those that have returned, with a value that it saw or wrote."""
    other = _Observation(None, None)
    """Like `last`, but considering only values other than `last.value`."""
    proof: list[HistoryOperation] = []
    for operation in budget.checking(operations):
        value = canonical_seen(operation)
        if value is NO_VALUE or (proof and end_of(operation) > end_of(proof[-1])):
            continue
        while end_of(returned[index]) < operation.began:
            earlier = returned[index]
            index += 1
            for shown in (canonical_seen(earlier), *_values_written(earlier, initial)):
                if shown is NO_VALUE:
                    continue
                if shown == last.value:
                    last = max(last, _Observation(earlier, shown), key=_Observation.call)
                elif earlier.began > last.call():
                    last, other = _Observation(earlier, shown), last
                else:
                    other = max(other, _Observation(earlier, shown), key=_Observation.call)
        between = other if value == last.value else last
        last_return = writes.last_return(value, end_of(operation))
        if last_return is None:
            proof = [operation]
        elif between.operation is not None and last_return < between.call():
            proof = [between.operation, operation]
    return proof


class _Observation(NamedTuple):
    """An operation, with a value that it saw or wrote."""

    operation: HistoryOperation | None
    value: Hashable

    def call(self) -> int:
        return -1 if self.operation is None else self.operation.began


def _values_written(operation: HistoryOperation, initial: State) -> Iterator[Hashable]:
    """Yield the value that the operation wrote, or may have written if it is indeterminate. Yields nothing for an append."""
    if operation.f in WRITES:
        yield canonical(operation.value)
    elif operation.f == "cas" and operation.result is not False:
        yield canonical(operation.value[1])
    elif operation.f == DELETE:
        yield initial


class _Writes:
    """Indexes the writes by value, to find out how late each value may have been written."""

    def __init__(self, operations: Sequence[HistoryOperation], initial: State, budget: Budget) -> None:
        self._calls: dict[tuple[bool, Hashable], list[int]] = {(False, initial): [-1]}
        """The sorted invocations of the operations that may have written each value, by (whether it was appended, the
        value).
        """
        self._returns: dict[tuple[bool, Hashable], list[float]] = {(False, initial): [-1]}
        """Parallel to `_calls`: for each invocation, the latest return among the writes of that value up to that
        invocation.
        """
        self.lengths: set[int] = set()
        """The distinct lengths of the appended values."""
        for operation in budget.checking(operations):
            if operation.f == "append":
                value = canonical(operation.value)
                self.lengths.add(len(value))  # type: ignore[arg-type]
                self._add((True, value), operation)
            for value in _values_written(operation, initial):
                self._add((False, value), operation)

    def _add(self, written: tuple[bool, Hashable], operation: HistoryOperation) -> None:
        returns = self._returns.setdefault(written, [])
        returns.append(max(end_of(operation), returns[-1]) if returns else end_of(operation))
        self._calls.setdefault(written, []).append(operation.began)

    def last_return(self, value: Hashable, before: float) -> float | None:
        """Return the latest return among the possible writes of the value that were invoked before `before`, or None if
        there are none.
        """
        candidates = [(False, value)]
        if isinstance(value, str):
            candidates += [(True, value[len(value) - length :]) for length in self.lengths if length <= len(value)]
        elif isinstance(value, tuple):
            tails = [value[len(value) - length + 1 :] for length in self.lengths if length <= len(value)]
            candidates += [(True, (value[0], *tail)) for tail in tails]
        returns = [
            self._returns[written][index - 1]
            for written in candidates
            if (index := bisect_left(self._calls.get(written, ()), before))
        ]
        return max(returns, default=None)
