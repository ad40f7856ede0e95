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

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.models.model import State
from rashomon.harness.history.operations import HistoryOperation, end_of
from rashomon.harness.history.values import canonical

_NOTHING = object()
_MAX_LENGTHS = 20
"""The scan is skipped if the appended values have more distinct lengths than this, because each length is tried as a
suffix of each value that was read.
"""


def find_stale_value(operations: Sequence[HistoryOperation], initial: State, budget: Budget) -> list[HistoryOperation]:
    """Find the first operation to return that saw a stale value, and return `[witness, operation]`.

    The witness is an earlier operation that proves the value stale. It is omitted if no operation can have written the
    value. The list is empty if no stale value was found.

    `operations` must belong to one register or key, and be in the order of invocation.
    """
    writes = _Writes(operations, initial, budget)
    if len(writes.lengths) > _MAX_LENGTHS:
        return []
    returned = sorted((one for one in operations if one.ended is not None), key=end_of)
    place = 0
    last = _Shown(None, None)
    """The most recently invoked operation among those that have returned, with a value that it saw or wrote."""
    other = _Shown(None, None)
    """Like `last`, but considering only values other than `last.value`."""
    found: list[HistoryOperation] = []
    for one in budget.checking(operations):
        value = next(_values_seen(one), _NOTHING)
        if value is _NOTHING or (found and end_of(one) > end_of(found[-1])):
            continue
        while end_of(returned[place]) < one.began:
            known = returned[place]
            place += 1
            for shown in (*_values_seen(known), *_values_written(known, initial)):
                if shown == last.value:
                    last = max(last, _Shown(known, shown), key=_Shown.call)
                elif known.began > last.call():
                    last, other = _Shown(known, shown), last
                else:
                    other = max(other, _Shown(known, shown), key=_Shown.call)
        between = other if value == last.value else last
        last_return = writes.last_return(value, end_of(one))
        if last_return is None:
            found = [one]
        elif between.operation is not None and last_return < between.call():
            found = [between.operation, one]
    return found


class _Shown(NamedTuple):
    """An operation, with a value that it saw or wrote."""

    operation: HistoryOperation | None
    value: Hashable

    def call(self) -> int:
        return -1 if self.operation is None else self.operation.began


def _values_seen(one: HistoryOperation) -> Iterator[Hashable]:
    if one.type == "ok" and one.f in ("read", "get"):
        yield canonical(one.result)
    elif one.type == "ok" and one.f == "cas" and one.result:
        yield canonical(one.value[0])


def _values_written(one: HistoryOperation, initial: State) -> Iterator[Hashable]:
    """Yield the value that the operation wrote, or may have written if it is indeterminate. Yields nothing for an append."""
    if one.f in ("write", "put"):
        yield canonical(one.value)
    elif one.f == "cas" and one.result is not False:
        yield canonical(one.value[1])
    elif one.f == "delete":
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
        for one in budget.checking(operations):
            if one.f == "append":
                value = canonical(one.value)
                self.lengths.add(len(value))  # type: ignore[arg-type]
                self._add((True, value), one)
            for value in _values_written(one, initial):
                self._add((False, value), one)

    def _add(self, written: tuple[bool, Hashable], one: HistoryOperation) -> None:
        returns = self._returns.setdefault(written, [])
        returns.append(max(end_of(one), returns[-1]) if returns else end_of(one))
        self._calls.setdefault(written, []).append(one.began)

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
        last: float | None = None
        for written in candidates:
            calls = self._calls.get(written)
            place = bisect_left(calls, before) if calls else 0
            if place:
                returned = self._returns[written][place - 1]
                last = returned if last is None else max(last, returned)
        return last
