"""Checks the history of a log with the fast algorithm, and falls back to a search that is guided by the longest read."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.algorithms import FastAlgorithm, ModelAlgorithms, search_both_ways
from rashomon.harness.checkers.linearizable.search import SearchProgress, SearchResult
from rashomon.harness.checkers.models.log.fast import decide, linearize
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.models.shared.sequence_search import search_sequence
from rashomon.harness.history.operations import HistoryOperation


class LogAlgorithms(ModelAlgorithms[Model]):
    fast = FastAlgorithm(decide, linearize)

    def search(self, operations: Sequence[HistoryOperation], budget: Budget, progress: SearchProgress) -> SearchResult:
        return search_both_ways(
            operations, self.model, budget, progress, search_sequence(operations, self.model, budget)
        )
