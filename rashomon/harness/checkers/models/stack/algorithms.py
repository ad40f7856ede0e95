"""Checks the history of a stack with the fast algorithm, and falls back to searches that can handle duplicate values."""

from __future__ import annotations

from collections.abc import Sequence
from typing import ClassVar

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.algorithms import FastAlgorithm, ModelAlgorithms
from rashomon.harness.checkers.linearizable.decision import PartitionResult
from rashomon.harness.checkers.linearizable.search import SearchProgress, SearchResult, take_turns
from rashomon.harness.checkers.models.shared.duplicates import match_duplicates
from rashomon.harness.checkers.models.shared.queue_or_stack import QueueOrStack
from rashomon.harness.checkers.models.shared.unique_values import decide_with_unique_values
from rashomon.harness.checkers.models.stack.fast import decide, linearize
from rashomon.harness.checkers.models.stack.search import search_stack
from rashomon.harness.history.operations import HistoryOperation


class StackAlgorithms(ModelAlgorithms[QueueOrStack]):
    fast: ClassVar[FastAlgorithm] = FastAlgorithm(decide, linearize)

    def decide_fast(self, operations: Sequence[HistoryOperation], budget: Budget) -> PartitionResult | None:
        return decide_with_unique_values(self.fast, operations, budget)

    def search(self, operations: Sequence[HistoryOperation], budget: Budget, progress: SearchProgress) -> SearchResult:
        return take_turns(search_stack(operations, budget, progress), match_duplicates(operations, self.model, budget))
