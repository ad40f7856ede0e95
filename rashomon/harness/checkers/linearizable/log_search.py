"""Logs with repeated values: searched with their length as the state.

With the whole log as the state, each order of concurrent appends leads to another one. But a log only grows, so the longest
read says which value stands at each place, at all times; and what stands behind its end is never seen:

    append a, unknown    |==================>
    append b, unknown      |================>         a can't come first: the read has b there
    append a                 |=====|
    read -> [b, a, a]                   |==|
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.search import SearchResult, Turns, search_any
from rashomon.harness.checkers.models.log import Log
from rashomon.harness.checkers.models.model import State
from rashomon.harness.history.operations import Operation
from rashomon.harness.history.values import canonical


def search_log(operations: Sequence[Operation], budget: Budget) -> Turns:
    """Search for an order that explains the history of a log."""
    reads = (one.result for one in operations if one.f == "read" and one.type == "ok")
    for result in search_any(operations, _Length(tuple(map(canonical, max(reads, key=len, default=())))), budget):
        # Where this search fails says nothing of where the history does: it knows what is read later.
        yield result if result is None or result.linearizable else SearchResult(False)


class _Length(Log):
    """A log that begins with these values. The state is its length."""

    def __init__(self, values: tuple[Hashable, ...]) -> None:
        self._values = values

    def initial(self) -> State:
        return 0

    def step(self, state: State, operation: Operation) -> Sequence[State] | str:
        assert isinstance(state, int)
        known = operation.type == "ok"
        if operation.f == "read":
            if known and (
                len(operation.result) != state or tuple(map(canonical, operation.result)) != self._values[:state]
            ):
                return "another log was read"
            return [state]
        if known and operation.result not in (None, state):
            return "the value was given another place"
        if state < len(self._values) and canonical(operation.value) != self._values[state]:
            return "another value was read at this place"
        return [state + 1]
