"""Checks and linearizes the history of one key. A model can override the steps of `ModelAlgorithms` for speed.

`ModelTraits.algorithms` names a model's subclass.

In all methods, `operations` contains the operations on one key in order of invocation. It excludes failed operations
and operations for which `model.problem` reports a problem. All methods raise `Stopped` when the budget is exhausted.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, ClassVar, Generic, NamedTuple, TypeVar

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.decision import (
    Decision,
    PartitionResult,
    Undecided,
    as_result,
    to_decision,
)
from rashomon.checking.checkers.linearizable.search import SearchProgress, SearchResult, Turns, search_any, take_turns
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.traits import load_part, traits_of
from rashomon.checking.history.operations import HistoryOperation

ModelType = TypeVar("ModelType", bound=Model)


class FastAlgorithm(NamedTuple):
    """An algorithm that checks a history in O(n log n), regardless of how many operations are concurrent or
    indeterminate.

    It requires unambiguous values, for example values that are written or enqueued only once. Otherwise it reports that
    it cannot decide, and the checker falls back to a search.
    """

    linearize: Callable[[Sequence[HistoryOperation], Budget], list[HistoryOperation]]
    """A function that returns a linearization of the operations, or raises `Contradiction` or `Undecided`."""
    decide_only: Callable[[Sequence[HistoryOperation], Budget], Decision] | None = None
    """A function that decides faster than `linearize`, because it builds no linearization."""

    def decide(self, operations: Sequence[HistoryOperation], budget: Budget) -> Decision:
        if self.decide_only is not None:
            return self.decide_only(operations, budget)
        return to_decision(lambda: self.linearize(operations, budget))


class ModelAlgorithms(Generic[ModelType]):
    """The algorithms for one model. This base class uses only the generic search, which is correct for any model."""

    fast: ClassVar[FastAlgorithm | None] = None
    """The model's fast algorithm, if any. If it needs more arguments, override `decide_fast` and `linearize_fast` instead."""

    def __init__(self, model: ModelType) -> None:
        self.model = model

    def decide_fast(self, operations: Sequence[HistoryOperation], budget: Budget) -> PartitionResult | None:
        """Check linearizability with the fast algorithm. Returns None if there is no such algorithm or it cannot decide."""
        return None if self.fast is None else as_result(self.fast.decide(operations, budget))

    def linearize_fast(self, operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
        """Return a linearization of the operations without searching. Raises `Contradiction` or `Undecided`."""
        if self.fast is None:
            raise Undecided("this model has no fast algorithm")
        return self.fast.linearize(operations, budget)

    def search(self, operations: Sequence[HistoryOperation], budget: Budget, progress: SearchProgress) -> SearchResult:
        """Run all searches that apply to the model in turns, starting with the cheapest, until one has a result."""
        return search_both_ways(operations, self.model, budget, progress)

    def decide_by_search(
        self, operations: Sequence[HistoryOperation], budget: Budget, progress: SearchProgress
    ) -> PartitionResult:
        """Decide a history that `decide_fast` left undecided. A subclass may split it into smaller parts first."""
        result = self.search(operations, budget, progress)
        return PartitionResult(result.linearizable, "search", result.proof, result.failing_operation)

    def independent_parts(self, operations: Sequence[HistoryOperation]) -> Sequence[Sequence[HistoryOperation]]:
        """Split the operations into parts that don't affect each other, so that each can be linearized separately."""
        return [operations]


def algorithms_of(model: Model) -> ModelAlgorithms[Any]:
    """Return the algorithms that the model's class declares. A subclass does not inherit its parent's algorithms."""
    path = traits_of(model).algorithms
    algorithms: type[ModelAlgorithms[Any]] = ModelAlgorithms if path is None else load_part(path)
    return algorithms(model)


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


def search_both_ways(
    operations: Sequence[HistoryOperation], model: Model, budget: Budget, progress: SearchProgress, *specialized: Turns
) -> SearchResult:
    """Alternate between searches until one has a result: the exact search, the `specialized` searches, and the relaxed
    search.

    The relaxed search lets indeterminate operations take effect any number of times, so it can only prove violations.
    """
    exact, relaxed = (search_any(operations, model, budget, progress, is_relaxed) for is_relaxed in (False, True))
    return take_turns(exact, *specialized, relaxed)
