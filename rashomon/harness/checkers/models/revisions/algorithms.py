"""Checks the history of the `revisions` model with the fast algorithm, and falls back to the generic search."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.algorithms import ModelAlgorithms
from rashomon.harness.checkers.linearizable.decision import PartitionResult, as_result
from rashomon.harness.checkers.models.revisions.fast import decide, linearize
from rashomon.harness.checkers.models.revisions.model import Revisions
from rashomon.harness.history.operations import HistoryOperation


class RevisionsAlgorithms(ModelAlgorithms[Revisions]):
    def decide_fast(self, operations: Sequence[HistoryOperation], budget: Budget) -> PartitionResult | None:
        return as_result(decide(operations, self.model, budget))

    def linearize_fast(self, operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
        return linearize(operations, self.model, budget)
