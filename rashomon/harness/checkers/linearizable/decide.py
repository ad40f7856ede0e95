"""Decides whether the history of one key is linearizable: with a fast algorithm where one applies, else with the search."""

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
    """Decide the history of one key: with a fast algorithm, else with the search on as small a part as possible.

    `operations` are those of one `model.partition`, in the order of their invocations, without those that failed or have a
    `model.problem`. Raises `Stopped` when the budget is spent.
    """
    return decide_fast(operations, model, budget) or decide_by_search(
        operations, model, budget, progress or SearchProgress()
    )


def decide_fast(operations: Sequence[HistoryOperation], model: Model, budget: Budget) -> PartitionResult | None:
    """Decide with a fast algorithm; None if none applies."""
    return algorithms_of(model).decide_fast(operations, budget)


def decide_by_search(
    operations: Sequence[HistoryOperation], model: Model, budget: Budget, progress: SearchProgress
) -> PartitionResult:
    """Decide a history for which `decide_fast` returned None. The arguments and errors are those of `decide`."""
    return algorithms_of(model).decide_by_search(operations, budget, progress)
