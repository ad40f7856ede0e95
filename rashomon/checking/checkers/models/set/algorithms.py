"""Checks the history of a set. If the whole set is never read, each element is checked separately."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.algorithms import FastAlgorithm, ModelAlgorithms, search_both_ways
from rashomon.checking.checkers.linearizable.decision import Algorithm, PartitionResult, Undecided
from rashomon.checking.checkers.linearizable.search import SearchProgress, SearchResult
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.set.element import find_failing_operation
from rashomon.checking.checkers.models.set.fast import decide, linearize, split_by_element
from rashomon.checking.checkers.models.set.search import search_set
from rashomon.checking.history.operations import HistoryOperation, end_of


class SetAlgorithms(ModelAlgorithms[Model]):
    fast = FastAlgorithm(linearize, decide)

    def decide_fast(self, operations: Sequence[HistoryOperation], budget: Budget) -> PartitionResult | None:
        elements = split_by_element(operations)
        if elements is not None:
            with suppress(Undecided):
                return _decide_elements(elements, find_failing_operation, "near-linear", budget)
        return super().decide_fast(operations, budget)

    def search(self, operations: Sequence[HistoryOperation], budget: Budget, progress: SearchProgress) -> SearchResult:
        return search_both_ways(operations, self.model, budget, progress, search_set(operations, self.model, budget))

    def decide_by_search(
        self, operations: Sequence[HistoryOperation], budget: Budget, progress: SearchProgress
    ) -> PartitionResult:
        elements = split_by_element(operations)
        if elements is None:
            return super().decide_by_search(operations, budget, progress)
        return _decide_elements(
            elements, lambda element: self._search_element(element, budget, progress), "search", budget
        )

    def independent_parts(self, operations: Sequence[HistoryOperation]) -> Sequence[Sequence[HistoryOperation]]:
        elements = split_by_element(operations)
        return [operations] if elements is None else elements

    def _search_element(
        self, operations: Sequence[HistoryOperation], budget: Budget, progress: SearchProgress
    ) -> HistoryOperation | None:
        """Check the operations on one element, and return None if they are linearizable.

        Otherwise return the operation whose return first makes the history non-linearizable or, if that is unknown, the
        last to return.
        """
        try:
            return find_failing_operation(operations)
        except Undecided:
            result = self.search(operations, budget, progress)
            if result.linearizable:
                return None
            return result.failing_operation or max(operations, key=lambda operation: operation.ended or 0)


def _decide_elements(
    elements: list[list[HistoryOperation]],
    find_failing: Callable[[list[HistoryOperation]], HistoryOperation | None],
    algorithm: Algorithm,
    budget: Budget,
) -> PartitionResult:
    """Check each element separately, and return the earliest violation, or a linearizable result if there is none."""
    result = PartitionResult(True, algorithm)
    for element in budget.checking(elements):
        failing = find_failing(element)
        if failing is not None and (result.linearizable or end_of(failing) < end_of(result.failing_operation)):
            result = PartitionResult(False, algorithm, element, failing)
    return result
