"""Checks the history of a stack with the fast algorithm, and falls back to searches that can handle duplicate values."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.algorithms import FastAlgorithm
from rashomon.harness.checkers.linearizable.search import SearchProgress, SearchResult, take_turns
from rashomon.harness.checkers.models.shared.duplicates import match_duplicates
from rashomon.harness.checkers.models.shared.unique_values import UniqueValuesAlgorithms
from rashomon.harness.checkers.models.stack.fast import linearize
from rashomon.harness.checkers.models.stack.search import search_stack
from rashomon.harness.history.operations import HistoryOperation


class StackAlgorithms(UniqueValuesAlgorithms):
    fast = FastAlgorithm(linearize)

    def search(self, operations: Sequence[HistoryOperation], budget: Budget, progress: SearchProgress) -> SearchResult:
        return take_turns(search_stack(operations, budget, progress), match_duplicates(operations, self.model, budget))
