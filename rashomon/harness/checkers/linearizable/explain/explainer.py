"""`ModelExplainer`: the steps of an explanation that depend on the model. Every step has a default that suits any model.

The subclass of a model is in `models/<name>/explain.py`, and `ModelTraits.explainer` names it. Most subclasses begin with
`explain`, which writes the sentence. The other methods make proofs smaller, or faster to find.

NAMED operations are those that the deciding algorithm gave as its proof (`PartitionResult.proof`).
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Collection, Hashable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, Generic

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.algorithms import ModelType
from rashomon.harness.checkers.linearizable.decision import PartitionResult
from rashomon.harness.checkers.linearizable.explain.core import Core, find_core
from rashomon.harness.checkers.linearizable.explain.prefixes import unfinished
from rashomon.harness.checkers.linearizable.explain.sentences import any_model
from rashomon.harness.checkers.linearizable.explain.sentences.violation import Explanation, Violation
from rashomon.harness.checkers.linearizable.scheduler import KeyPartition
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.models.traits import load_part, traits_of
from rashomon.harness.history.operations import HistoryOperation, precedes
from rashomon.harness.history.values import canonical

MAX_SMALL_PROOF = 5
"""A proof of more operations is made smaller, even if each of them is needed."""
MAX_NAMED = 30
"""The core is looked for among so many operations that an algorithm named; if it named more, in the whole history."""


@dataclass
class Translation(ABC):
    """The operations of a key as those of another model, which is easier to explain. The operations keep their indexes."""

    operations: list[HistoryOperation]
    failed: list[HistoryOperation]
    model: Model
    result: PartitionResult

    @abstractmethod
    def evidence_for(self, operation: HistoryOperation) -> HistoryOperation | None:
        """Return the original operation that justifies the translation of this operation, if it needs one."""

    @abstractmethod
    def explain(self, violation: Violation, shown: Sequence[HistoryOperation]) -> Explanation:
        """Describe a violation of the translated operations. `shown` are the original operations of the finding."""


class ModelExplainer(Generic[ModelType]):
    """Explains the violations of one model."""

    write_function: ClassVar[str | None] = None
    """The function that adds a value. Its failed calls are named in a sentence if they would explain the violation."""
    is_container: ClassVar[bool] = False
    """Whether a linearizable history stays linearizable when some values are left out of it (see `values`)."""
    names_all_operations: ClassVar[bool] = False
    """Whether the named operations include everything on which their contradiction depends."""
    named_operations_suffice: ClassVar[bool] = True
    """Whether the history is certainly violated by the last return of the named operations, even if they are not minimal."""

    def __init__(self, model: ModelType) -> None:
        self.model = model

    # Sentences: used by `findings` and `sentences.failed_operation`.

    def explain(self, violation: Violation) -> Explanation:
        """Return the name of the anomaly, and a sentence about it. May raise `Stopped`."""
        return any_model.explain(violation)

    def translate(self, partition: KeyPartition, budget: Budget) -> Translation | None:
        """Return a violated key in terms of another model, or None to explain it as it is."""
        return None

    def failed_writes_to_suspect(
        self, failed: Sequence[HistoryOperation], values: Collection[Hashable] | None
    ) -> list[HistoryOperation]:
        """Select the failed writes that may explain a violation. `values` are those of the core; None if all values count."""
        return [write for write in failed if values is None or canonical(write.value) in values]

    # Values: used by `values`.

    def values_written(self, operation: HistoryOperation) -> Iterable[Hashable]:
        """Return the value that is there right after this operation, if that is known."""
        return ()

    def values_seen(self, operation: HistoryOperation) -> Iterable[Hashable]:
        """Return the value that must have been there for the operation to return this result, or to write what was seen."""
        return ()

    def values_touched(self, operation: HistoryOperation) -> list[Hashable]:
        """Return the value, if any, that an operation on a container concerns. Not called for reads of the whole container."""
        return [canonical(operation.value)]

    def without_other_values(self, operation: HistoryOperation) -> HistoryOperation:
        """Return an operation on one value of a container as it would be if other values were left out."""
        return operation

    # Proofs: used by `proof`.

    def is_self_contained(self, named: Sequence[HistoryOperation]) -> bool:
        """Whether the core can be found among these named operations alone."""
        return self.names_all_operations

    def is_small_proof(self, named: Sequence[HistoryOperation], operations: Sequence[HistoryOperation]) -> bool:
        """Whether named operations that are a minimal proof can be shown without looking for a smaller proof."""
        if len(named) > 2 and len(operations) <= MAX_NAMED:
            return False  # fewer of them may be enough
        return len(named) <= MAX_SMALL_PROOF

    def saw_too_many(self, operation: HistoryOperation, operations: Sequence[HistoryOperation]) -> bool:
        """Whether an acknowledged operation saw more than can have been written by then, and so is a proof by itself."""
        return False

    def parts_to_project(
        self, named: Sequence[HistoryOperation], operations: Sequence[HistoryOperation]
    ) -> list[Sequence[HistoryOperation]]:
        """Return the parts of a container's history that are searched, in turn, for a few values that prove the violation."""
        return [named, operations]

    def rank_candidate(
        self, operation: HistoryOperation, failing: HistoryOperation, is_named: bool
    ) -> tuple[float, ...]:
        """Return the sort key of a candidate for the core: the lowest is preferred. `is_named`: all candidates are named."""
        return operation is not failing, not precedes(operation, failing), -operation.began

    def find_core(
        self, operations: Sequence[HistoryOperation], certain: Sequence[HistoryOperation], end: int, budget: Budget
    ) -> tuple[Core | None, bool]:
        """Return the core among `certain` for a violation that shows at the position `end`, and `Proof.assumes_owners`."""
        return find_core(operations, certain, self.model, budget), False

    # Several violations of one key: used by `counterexample`.

    def operations_around(
        self, named: Sequence[HistoryOperation], operations: Sequence[HistoryOperation]
    ) -> Sequence[HistoryOperation] | None:
        """Return the operations that overlap the named ones, and what they depend on. None if the history can't be cut so.

        The returned operations must be linearizable if the whole history is.
        """
        return None

    def unwritten_values(self, failing: HistoryOperation, operations: Sequence[HistoryOperation]) -> set[Hashable]:
        """Return values that the failing operation saw and nobody wrote. They are left out instead of weakening it."""
        return set()

    def weaken(self, failing: HistoryOperation, after_end: int) -> HistoryOperation:
        """Return a replacement for a failing operation that is not pure, so that its violation is not found again.

        `after_end` is an unused position after the end of the history.
        """
        return unfinished(failing)

    def model_after_violation(self) -> Model:
        """Return the model against which the rest of the history is checked after a violation."""
        return self.model


def explainer_of(model: Model) -> ModelExplainer[Any]:
    """Return the explainer for exactly the class of this model."""
    path = traits_of(model).explainer
    explainer: type[ModelExplainer[Any]] = ModelExplainer if path is None else load_part(path)
    return explainer(model)
