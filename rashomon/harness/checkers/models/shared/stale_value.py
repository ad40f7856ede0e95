"""Registers and keys whose values may repeat: finds the first operation that saw a value which must have been gone by then.

    write 1      |==|
    write 1         |====|
    read -> 2                 |==|                 here the value is 2, after all writes of 1 had returned,
    read -> 1                        |==|          so it can't be 1 again

An operation that saw a value needs a write of that value. If all of these writes had returned before some operation was called
that saw or wrote another value, and this one had returned before the first operation was called, no order explains the two.
This takes O(n log n), however many clients or operations of unknown outcome there are. If nothing is found, the history may
still not be linearizable.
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
"""Of the values appended, at most so many lengths are looked for at the end of each value that was read."""


def find_stale_value(operations: Sequence[HistoryOperation], initial: State, budget: Budget) -> list[HistoryOperation]:
    """Return the operation that saw a stale value, the first one to return, and before it the one that proves it.

    If nobody can have written the value, the first one is alone. Returns an empty list if no value is known to be stale.

    The operations are those of a register or of one key, in the order of their invocations.
    """
    writes = _Writes(operations, initial, budget)
    if len(writes.lengths) > _MAX_LENGTHS:
        return []
    returned = sorted((one for one in operations if one.ended is not None), key=end_of)
    place = 0
    last = _Shown(None, None)
    """Of the operations that had returned, the one that was called last, and a value that it saw or wrote."""
    other = _Shown(None, None)
    """The same for all other values."""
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
    """An operation that saw or wrote this value."""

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
    """Yield the value that the operation wrote, or may have written if its outcome is unknown. Not for an append."""
    if one.f in ("write", "put"):
        yield canonical(one.value)
    elif one.f == "cas" and one.result is not False:
        yield canonical(one.value[1])
    elif one.f == "delete":
        yield initial


class _Writes:
    """When each value may have been written."""

    def __init__(self, operations: Sequence[HistoryOperation], initial: State, budget: Budget) -> None:
        self._calls: dict[tuple[bool, Hashable], list[int]] = {(False, initial): [-1]}
        """By whether the value was appended, and the value: in order, the calls of the operations that may have written it."""
        self._returns: dict[tuple[bool, Hashable], list[float]] = {(False, initial): [-1]}
        """For each of these calls, the last return of the operations up to it."""
        self.lengths: set[int] = set()
        """Of the values that were appended."""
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
        """Return the last return of the operations that may have written the value; None if none was called before then."""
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
