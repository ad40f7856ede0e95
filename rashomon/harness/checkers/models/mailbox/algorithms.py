"""Checks the history of a mailbox with a search that is guided by the longest result of `list`."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.algorithms import ModelAlgorithms, search_both_ways
from rashomon.harness.checkers.linearizable.search import SearchProgress, SearchResult
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.models.shared.sequence_search import search_sequence
from rashomon.harness.history.operations import HistoryOperation


class MailboxAlgorithms(ModelAlgorithms[Model]):
    def search(self, operations: Sequence[HistoryOperation], budget: Budget, progress: SearchProgress) -> SearchResult:
        return search_both_ways(
            operations, self.model, budget, progress, search_sequence(operations, self.model, budget)
        )
