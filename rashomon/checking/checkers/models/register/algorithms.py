"""Checks the history of a register in three stages: the fast algorithm, a scan for stale values, and a search in each
window that has duplicate values.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.algorithms import ModelAlgorithms, search_both_ways
from rashomon.checking.checkers.linearizable.decision import PartitionResult, Undecided, as_result
from rashomon.checking.checkers.linearizable.search import SearchProgress
from rashomon.checking.checkers.models.model import State
from rashomon.checking.checkers.models.register.fast import decide, linearize
from rashomon.checking.checkers.models.register.model import Register
from rashomon.checking.checkers.models.register.windows import RegisterStartingAt, split_into_windows
from rashomon.checking.checkers.models.shared.last_operations import search_last_operations
from rashomon.checking.checkers.models.shared.stale_value import find_stale_value
from rashomon.checking.history.functions import DELETE
from rashomon.checking.history.operations import HistoryOperation, indexed


class RegisterAlgorithms(ModelAlgorithms[Register]):
    def decide_fast(self, operations: Sequence[HistoryOperation], budget: Budget) -> PartitionResult | None:
        initial = self.model.initial()
        has_deletes = any(operation.f == DELETE for operation in operations)  # the initial value then repeats
        result = None if has_deletes else as_result(decide(operations, initial, budget))
        return result or prove_stale_value(operations, initial, budget)

    def linearize_fast(self, operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
        if any(operation.f == DELETE for operation in operations):
            raise Undecided("the key was deleted, so its initial value occurs again")
        return linearize(operations, self.model.initial(), budget)

    def decide_by_search(
        self, operations: Sequence[HistoryOperation], budget: Budget, progress: SearchProgress
    ) -> PartitionResult:
        translated = self.model.with_deletes_as_writes(operations)
        return decide_windows(translated, indexed(operations), self.model.initial(), budget, progress)


def prove_stale_value(operations: Sequence[HistoryOperation], initial: State, budget: Budget) -> PartitionResult | None:
    """Return a violation if an operation on a register or key saw a value that had certainly been overwritten, else None."""
    proof = find_stale_value(operations, initial, budget)
    return PartitionResult(False, "near-linear", proof, proof[-1], is_minimal=True) if proof else None


def decide_windows(
    operations: Sequence[HistoryOperation],
    originals: Mapping[int, HistoryOperation],
    initial: State,
    budget: Budget,
    progress: SearchProgress,
) -> PartitionResult:
    """Check the history window by window, and return the first violation, or a linearizable result if there is none.

    Only the windows that the fast algorithm cannot verify are searched. `originals` maps the index of each operation to
    the operation that a finding should report in its place.
    """
    for window in split_into_windows(operations, initial):
        budget.check()
        if decide(window.operations, window.initial, budget).linearizable:
            continue
        model = RegisterStartingAt(window.initial)
        last_operations = search_last_operations(window.operations, model, budget, progress)
        result = search_both_ways(window.operations, model, budget, progress, last_operations)
        if not result.linearizable:
            return PartitionResult(False, "search", result.proof, result.failing_operation).with_operations(originals)
    return PartitionResult(True, "search")
