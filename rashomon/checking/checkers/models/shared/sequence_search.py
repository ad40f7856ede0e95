"""A search for logs and mailboxes that uses their longest read to prune wrong orders early.

Every order of concurrent appends leads to a different state, and a wrong order normally shows only at the next read.
But these sequences only grow, so the longest read fixes the value at each position for the whole history. The order of
values beyond the end of that read is never observed, so it does not matter.

    append a, unknown    |==================>
    append b, unknown      |================>         a cannot come first, because the read starts with b
    append a                 |=====|
    read -> [b, a, a]                   |==|
"""

from __future__ import annotations

from bisect import bisect
from collections.abc import Hashable, Sequence
from dataclasses import dataclass

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.abstraction import ModelVariant
from rashomon.checking.checkers.linearizable.algorithms import ModelAlgorithms, search_both_ways
from rashomon.checking.checkers.linearizable.search import SearchProgress, SearchResult, Turns, search_any
from rashomon.checking.checkers.models.model import Model, State
from rashomon.checking.history.operations import HistoryOperation, successes_of
from rashomon.checking.history.values import canonical


class SequenceAlgorithms(ModelAlgorithms[Model]):
    """The searches of logs and mailboxes."""

    def search(self, operations: Sequence[HistoryOperation], budget: Budget, progress: SearchProgress) -> SearchResult:
        guided = search_sequence(operations, self.model, budget)
        return search_both_ways(operations, self.model, budget, progress, guided)


def search_sequence(operations: Sequence[HistoryOperation], model: Model, budget: Budget) -> Turns:
    """Search for a linearization of the history. `model` must be a `Log` or a `Mailbox`."""
    reads = successes_of(operations, "read", "list")
    longest = max(reads, key=lambda read: len(read.result), default=None)
    seen: tuple[Hashable, ...] = ()
    if longest is not None:
        seen = tuple(canonical(entry[0] if longest.f == "list" else entry) for entry in longest.result)
    for result in search_any(operations, _BeginningWith(model, seen), budget):
        # This search uses knowledge of later reads, so the operation at which it fails need not be where the history
        # fails.
        yield result if result is None or result.linearizable else SearchResult(False)


@dataclass
class _BeginningWith(ModelVariant):
    """Restricts a model to states that agree with the prefix `seen`, and sorts the values after it to merge equivalent
    states.

    The model's states must be tuples that grow by at most one value per step.
    """

    seen: tuple[Hashable, ...]

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        states = self.model.step(state, operation)
        if isinstance(states, str):
            return states
        (after,), length = states, len(self.seen)
        assert isinstance(after, tuple) and isinstance(state, tuple)
        if len(after) == len(state):
            return states
        if len(after) <= length:
            return states if after[-1] == self.seen[len(after) - 1] else "a read has a different value at this position"
        index = bisect(after, repr(after[-1]), length, len(after) - 1, key=repr)
        return [(*after[:index], after[-1], *after[index:-1])]
