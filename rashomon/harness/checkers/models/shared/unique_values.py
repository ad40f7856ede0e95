"""Applies the fast algorithm of a queue or stack to the unique values, if other values repeat."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.algorithms import FastAlgorithm
from rashomon.harness.checkers.linearizable.decision import PartitionResult, as_result
from rashomon.harness.history.operations import HistoryOperation
from rashomon.harness.history.values import canonical


def decide_with_unique_values(
    fast: FastAlgorithm, operations: Sequence[HistoryOperation], budget: Budget
) -> PartitionResult | None:
    """Decide the whole history. If that is not possible, look for a violation among the values that don't repeat."""
    result = as_result(fast.decide(operations, budget))
    if result is not None:
        return result
    # What was done with some of the values must have an order by itself. This finds most violations.
    result = as_result(fast.decide(_with_single_values(operations), budget))
    return None if result is None or result.linearizable else result


def _with_single_values(operations: Sequence[HistoryOperation]) -> list[HistoryOperation]:
    """Return what was done with the values that were put into a queue or stack only once, or never."""
    added = Counter(canonical(one.value) for one in operations if one.f in ("enqueue", "push"))
    return [
        one for one in operations if added[canonical(one.value if one.f in ("enqueue", "push") else one.result)] < 2
    ]
