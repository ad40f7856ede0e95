"""`ModelAlgorithms`: how the history of one key is decided and linearized. A model overrides the steps that it can do faster.

The subclass of a model is in `models/<name>/algorithms.py`, and `ModelTraits.algorithms` names it.

In all methods, `operations` belong to one key, in the order of their invocations, without those that failed or have a
`model.problem`. All methods raise `Stopped` when the budget is spent.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, ClassVar, Generic, NamedTuple, TypeVar

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.decision import Decision, PartitionResult, Undecided, as_result
from rashomon.harness.checkers.linearizable.search import SearchProgress, SearchResult, Turns, search_any, take_turns
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.models.traits import load_part, traits_of
from rashomon.harness.history.operations import HistoryOperation

ModelType = TypeVar("ModelType", bound=Model)


class FastAlgorithm(NamedTuple):
    """An algorithm that decides a history in O(n log n), however many operations are concurrent or crashed.

    It needs values that are unambiguous, for example written or enqueued only once. Otherwise it is undecided, and a search
    decides.
    """

    decide: Callable[[Sequence[HistoryOperation], Budget], Decision]
    linearize: Callable[[Sequence[HistoryOperation], Budget], list[HistoryOperation]]
    """Returns the operations in an order that explains all results. Raises `Contradiction` or `Undecided`."""


class ModelAlgorithms(Generic[ModelType]):
    """The algorithms for one model. This base class uses only the generic search, which is correct for any model."""

    fast: ClassVar[FastAlgorithm | None] = None
    """The fast algorithm. If it needs more arguments, override `decide_fast` and `linearize_fast` instead."""

    def __init__(self, model: ModelType) -> None:
        self.model = model

    def decide_fast(self, operations: Sequence[HistoryOperation], budget: Budget) -> PartitionResult | None:
        """Decide without a search. Returns None if that is not possible."""
        return None if self.fast is None else as_result(self.fast.decide(operations, budget))

    def linearize_fast(self, operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
        """Return an order that explains the operations, without a search. Raises `Contradiction` or `Undecided`."""
        if self.fast is None:
            raise Undecided("only a search decides this model")
        return self.fast.linearize(operations, budget)

    def search(self, operations: Sequence[HistoryOperation], budget: Budget, progress: SearchProgress) -> SearchResult:
        """Let all searches that know the model take turns, the cheapest first."""
        return search_both_ways(operations, self.model, budget, progress)

    def decide_by_search(
        self, operations: Sequence[HistoryOperation], budget: Budget, progress: SearchProgress
    ) -> PartitionResult:
        """Decide a history that `decide_fast` left undecided. A subclass may split it into smaller parts first."""
        found = self.search(operations, budget, progress)
        return PartitionResult(found.linearizable, "search", found.proof, found.failing_operation)

    def independent_parts(self, operations: Sequence[HistoryOperation]) -> Sequence[Sequence[HistoryOperation]]:
        """Split the operations into parts that don't affect each other, so that each can be linearized separately."""
        return [operations]


def algorithms_of(model: Model) -> ModelAlgorithms[Any]:
    """Return the algorithms for exactly the class of this model."""
    path = traits_of(model).algorithms
    algorithms: type[ModelAlgorithms[Any]] = ModelAlgorithms if path is None else load_part(path)
    return algorithms(model)


def search_both_ways(
    operations: Sequence[HistoryOperation], model: Model, budget: Budget, progress: SearchProgress, *specialized: Turns
) -> SearchResult:
    """Run the exact and the relaxed generic search in turns. The specialized searches take their turns between the two."""
    exact, relaxed = (search_any(operations, model, budget, progress, is_relaxed) for is_relaxed in (False, True))
    return take_turns(exact, *specialized, relaxed)
