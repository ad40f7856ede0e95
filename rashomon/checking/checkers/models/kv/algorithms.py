"""Checks the history of a key as a register if it can be translated to one, and otherwise by a search with merged states."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.algorithms import ModelAlgorithms, search_both_ways
from rashomon.checking.checkers.linearizable.decision import Contradiction, PartitionResult, Undecided, as_result
from rashomon.checking.checkers.linearizable.search import SearchProgress, SearchResult
from rashomon.checking.checkers.models.kv.as_register import KeyAsRegister, as_register
from rashomon.checking.checkers.models.kv.merged_states import with_lookahead
from rashomon.checking.checkers.models.kv.model import KeyValue
from rashomon.checking.checkers.models.register import fast as register
from rashomon.checking.checkers.models.register.algorithms import decide_windows, prove_stale_value
from rashomon.checking.checkers.models.shared.last_operations import search_last_operations
from rashomon.checking.history.gc_pause import garbage_collection_paused
from rashomon.checking.history.operations import HistoryOperation


@dataclass(kw_only=True)
class ViolationOfRegister(PartitionResult):
    """The result for a key that was checked as a register and is not linearizable. The explainer reuses the translation."""

    register: KeyAsRegister


class KeyValueAlgorithms(ModelAlgorithms[KeyValue]):
    def decide_fast(self, operations: Sequence[HistoryOperation], budget: Budget) -> PartitionResult | None:
        return self._decide_as_register(operations, budget) or prove_stale_value(
            operations, self.model.initial(), budget
        )

    def linearize_fast(self, operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
        key = as_register(operations, self.model.initial(), budget)
        order = register.linearize(key.operations, self.model.initial(), budget)
        return [key.original[operation.index] for operation in order]

    def search(self, operations: Sequence[HistoryOperation], budget: Budget, progress: SearchProgress) -> SearchResult:
        last_operations = search_last_operations(operations, self.model, budget, progress)
        return search_both_ways(operations, with_lookahead(self.model, operations), budget, progress, last_operations)

    def decide_by_search(
        self, operations: Sequence[HistoryOperation], budget: Budget, progress: SearchProgress
    ) -> PartitionResult:
        try:
            key = as_register(operations, self.model.initial(), budget)
        except (Contradiction, Undecided):
            key = None
        if key is None:
            return super().decide_by_search(operations, budget, progress)
        return decide_windows(key.operations, key.original, self.model.initial(), budget, progress)

    def _decide_as_register(self, operations: Sequence[HistoryOperation], budget: Budget) -> PartitionResult | None:
        with garbage_collection_paused():
            try:
                key = as_register(operations, self.model.initial(), budget)
            except Contradiction as contradiction:
                return as_result(contradiction.decision())
            except Undecided:
                return None
            result = as_result(register.decide(key.operations, self.model.initial(), budget))
        if result is None or result.linearizable:
            return result
        proof = key.original_proof(result.proof)
        return ViolationOfRegister(False, result.algorithm, proof, is_minimal=result.is_minimal, register=key)
