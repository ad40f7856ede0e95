"""Applies the fast algorithm of a queue or stack to the unique values in a history that also has duplicate values."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import ClassVar

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.algorithms import FastAlgorithm, ModelAlgorithms
from rashomon.checking.checkers.linearizable.decision import PartitionResult, as_result
from rashomon.checking.checkers.models.shared.queue_or_stack import QueueOrStack
from rashomon.checking.history.operations import HistoryOperation, calls_of
from rashomon.checking.history.values import canonical


class UniqueValuesAlgorithms(ModelAlgorithms[QueueOrStack]):
    fast: ClassVar[FastAlgorithm]

    def decide_fast(self, operations: Sequence[HistoryOperation], budget: Budget) -> PartitionResult | None:
        """Check the whole history. If that is undecided, look for a violation among the unique values."""
        result = as_result(self.fast.decide(operations, budget))
        if result is not None:
            return result
        # The operations on any subset of the values must be linearizable on their own. This finds most violations.
        result = as_result(self.fast.decide(_without_duplicates(operations), budget))
        return None if result is None or result.linearizable else result


def _without_duplicates(operations: Sequence[HistoryOperation]) -> list[HistoryOperation]:
    """Return the operations, except those on values that were enqueued or pushed more than once."""
    added = Counter(canonical(operation.value) for operation in calls_of(operations, "enqueue", "push"))
    return [
        operation
        for operation in operations
        if added[canonical(operation.value if operation.f in ("enqueue", "push") else operation.result)] < 2
    ]
