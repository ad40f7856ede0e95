"""Decides whether the history of one key is linearizable, using a fast algorithm if one applies and a search otherwise."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.algorithms import algorithms_of
from rashomon.harness.checkers.linearizable.decision import PartitionResult
from rashomon.harness.checkers.linearizable.search import SearchProgress
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.history.operations import HistoryOperation


def decide(
    operations: Sequence[HistoryOperation], model: Model, budget: Budget, progress: SearchProgress | None = None
) -> PartitionResult:
    """Decide whether the history of one key is linearizable. Tries a fast algorithm first, and then a search.

    `operations` contains the operations of one `model.partition` in order of invocation. It must exclude failed
    operations and operations for which `model.problem` reports a problem. Raises `Stopped` when the budget is
    exhausted.
    """
    return decide_fast(operations, model, budget) or decide_by_search(
        operations, model, budget, progress or SearchProgress()
    )


def decide_fast(operations: Sequence[HistoryOperation], model: Model, budget: Budget) -> PartitionResult | None:
    """Check linearizability with the model's fast algorithm. Returns None if no fast algorithm applies."""
    return algorithms_of(model).decide_fast(operations, budget)


def decide_by_search(
    operations: Sequence[HistoryOperation], model: Model, budget: Budget, progress: SearchProgress
) -> PartitionResult:
    """Check a history by search, after `decide_fast` returned None. Takes the same arguments as `decide`."""
    return algorithms_of(model).decide_by_search(operations, budget, progress)
