"""Logs and mailboxes: searched with what their longest read shows.

Each order of concurrent appends leads to another state, and a wrong one shows only at the next read. But these sequences only
grow, so the longest read says which value stands at each place, at all times; and the order behind its end is never seen:

    append a, unknown    |==================>
    append b, unknown      |================>         a can't come first: the read has b there
    append a                 |=====|
    read -> [b, a, a]                   |==|
"""

from __future__ import annotations

from bisect import bisect
from collections.abc import Hashable, Sequence

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.search import SearchResult, Turns, search_any
from rashomon.harness.checkers.models.model import Model, State
from rashomon.harness.history.operations import HistoryOperation
from rashomon.harness.history.values import canonical


def search_sequence(operations: Sequence[HistoryOperation], model: Model, budget: Budget) -> Turns:
    """Search for an order that explains the history. The model is `Log` or `Mailbox`."""
    reads = [one for one in operations if one.f in ("read", "list") and one.type == "ok"]
    longest = max(reads, key=lambda read: len(read.result), default=None)
    seen: tuple[Hashable, ...] = ()
    if longest is not None:
        seen = tuple(canonical(entry[0] if longest.f == "list" else entry) for entry in longest.result)
    for result in search_any(operations, _BeginningWith(model, seen), budget):
        # Where this search fails says nothing of where the history does: it knows what is read later.
        yield result if result is None or result.linearizable else SearchResult(False)


class _BeginningWith(Model):
    """A model whose states are tuples that grow by one value at most. They begin with `seen`; the rest is sorted."""

    def __init__(self, model: Model, seen: tuple[Hashable, ...]) -> None:
        self._model = model
        self._seen = seen

    def initial(self) -> State:
        return self._model.initial()

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        states = self._model.step(state, operation)
        if isinstance(states, str):
            return states
        (after,), length = states, len(self._seen)
        assert isinstance(after, tuple) and isinstance(state, tuple)
        if len(after) == len(state):
            return states
        if len(after) <= length:
            return states if after[-1] == self._seen[len(after) - 1] else "another value is read at this place"
        place = bisect(after, repr(after[-1]), length, len(after) - 1, key=repr)
        return [(*after[:place], after[-1], *after[place:-1])]

    def pure(self, operation: HistoryOperation) -> bool:
        return self._model.pure(operation)
