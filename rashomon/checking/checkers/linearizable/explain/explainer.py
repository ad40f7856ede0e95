"""Defines `ModelExplainer`, the model-specific steps of explaining a violation. Each step has a default for any model.

A model's subclass is in `models/<name>/explain.py`, and is named by `ModelTraits.explainer`. The main method is
`explain`, which writes the text of the finding. The other methods make proofs smaller or faster to find.

In this module, the parameter `named` holds the operations that the checking algorithm reported as its proof
(`PartitionResult.proof`).
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, Generic

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.algorithms import ModelType
from rashomon.checking.checkers.linearizable.decision import PartitionResult
from rashomon.checking.checkers.linearizable.explain.core import Core, find_core
from rashomon.checking.checkers.linearizable.explain.sentences import any_model
from rashomon.checking.checkers.linearizable.explain.sentences.violation import Explanation, Violation
from rashomon.checking.checkers.linearizable.scheduler import KeyPartition
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.traits import load_part, traits_of
from rashomon.checking.history.operations import HistoryOperation, precedes, with_unknown_outcome
from rashomon.checking.history.values import canonical

MAX_SMALL_PROOF = 5
"""If an algorithm's proof has more operations than this, we look for a smaller proof, even if the proof is minimal."""
MAX_REPORTED_OPERATIONS = 30
"""The maximum size of an algorithm's proof that is searched for the core of a violation.

If the proof is larger, the core is searched for in the history instead.
"""


@dataclass
class Translation:
    """The operations of one key, translated to another model whose violations are easier to explain.

    A translated operation has the same index as the original. An instance of this base class leaves them unchanged.
    """

    operations: list[HistoryOperation]
    failed: list[HistoryOperation]
    model: Model
    result: PartitionResult
    original_by_index: dict[int, HistoryOperation]

    def original(self, operation: HistoryOperation) -> HistoryOperation:
        """Return the operation from which this one was translated."""
        return self.original_by_index[operation.index]

    def evidence_for(self, operation: HistoryOperation) -> HistoryOperation | None:
        """Return the original operation that justifies the translation of this operation, if it needs one."""
        return None

    def explain(self, violation: Violation, shown: Sequence[HistoryOperation]) -> Explanation | None:
        """Describe a violation, or return None to leave that to the model. `shown` are the original operations."""
        return None


class ModelExplainer(Generic[ModelType]):
    """Explains the violations of one model."""

    write_function: ClassVar[str | None] = None
    """The name of the operation that adds a value, such as `enqueue`.

    A finding mentions failed calls of this operation if their taking effect would explain the violation.
    """
    is_container: ClassVar[bool] = False
    """Whether a linearizable history stays linearizable when the operations on some values are removed (see `values`)."""
    names_all_operations: ClassVar[bool] = False
    """Whether the proofs that the model's algorithms report include every operation that the contradiction depends on."""
    named_operations_suffice: ClassVar[bool] = True
    """Whether the history is known to be non-linearizable once all operations in an algorithm's proof have returned.

    If this is False, that is assumed only for minimal proofs.
    """

    def __init__(self, model: ModelType) -> None:
        self.model = model

    # The text of findings. Used by `findings` and `sentences.failed_operation`.

    def explain(self, violation: Violation) -> Explanation:
        """Return the name of the anomaly and the text that explains it. May raise `Stopped`."""
        return any_model.explain(violation)

    def translate(self, partition: KeyPartition, budget: Budget) -> Translation | None:
        """Translate a non-linearizable key to another model, or return None to explain it with this model."""
        return None

    def explain_final_state(
        self, operations: Sequence[HistoryOperation], final_reads: int | None
    ) -> Explanation | None:
        """Explain lasting damage to a non-linearizable key, which its first violations may not show, or return None.

        The explanation's `also_named` is the whole proof, and ends with a read that shows the damage.
        """
        return None

    def failed_writes_to_suspect(
        self, failed: Sequence[HistoryOperation], values: Collection[Hashable] | None
    ) -> list[HistoryOperation]:
        """Select the failed writes that could explain a violation if they had taken effect.

        `values` contains the values in the core of the violation. If it is None, writes of any value are relevant.
        """
        return [write for write in failed if values is None or canonical(write.value) in values]

    # Values: used by `values`.

    def values_written(self, operation: HistoryOperation) -> Iterable[Hashable]:
        """Return the value that this operation stores in the object, or nothing if that is unknown."""
        return (canonical(operation.value),) if operation.f == self.write_function else ()

    def values_seen(self, operation: HistoryOperation) -> Iterable[Hashable]:
        """Return the values that this operation must have observed.

        A value was observed if the operation's result depends on it, or if the operation needed it to write a value
        that was later read.
        """
        return ()

    def values_touched(self, operation: HistoryOperation) -> list[Hashable]:
        """Return the value, if any, that an operation on a container refers to. Not called for reads of the whole
        container.
        """
        return [canonical(operation.value)]

    def without_other_values(self, operation: HistoryOperation) -> HistoryOperation:
        """Adjust an operation on one value of a container for a history from which other values have been removed."""
        return operation

    # Proofs: used by `proof`.

    def is_self_contained(self, named: Sequence[HistoryOperation]) -> bool:
        """Return whether the operations in an algorithm's proof (`named`) are enough to find the core of the violation."""
        return self.names_all_operations

    def is_small_proof(self, named: Sequence[HistoryOperation], operations: Sequence[HistoryOperation]) -> bool:
        """Return whether an algorithm's minimal proof (`named`) is small enough to show without looking for a smaller
        proof.
        """
        if len(named) > 2 and len(operations) <= MAX_REPORTED_OPERATIONS:
            return False  # a smaller proof may exist
        return len(named) <= MAX_SMALL_PROOF

    def saw_too_many(self, operation: HistoryOperation, operations: Sequence[HistoryOperation]) -> bool:
        """Return whether an acknowledged operation observed more writes than can have taken effect by the time it
        returned.

        Such an operation proves a violation on its own.
        """
        return False

    def parts_to_project(
        self, named: Sequence[HistoryOperation], operations: Sequence[HistoryOperation]
    ) -> list[Sequence[HistoryOperation]]:
        """Return the subsets of a container's history in which to look for a few values that prove the violation.

        The caller tries the subsets in order, and stops at the first that contains such values.
        """
        return [named, operations]

    def rank_candidate(
        self, operation: HistoryOperation, failing: HistoryOperation, is_named: bool
    ) -> tuple[float, ...]:
        """Return the sort key of an operation that is a candidate for the core. Lower keys are preferred.

        `is_named` is true if all candidates come from the proof that the checking algorithm reported.
        """
        return operation is not failing, not precedes(operation, failing), -operation.began

    def find_core(
        self, operations: Sequence[HistoryOperation], certain: Sequence[HistoryOperation], end: int, budget: Budget
    ) -> Core | None:
        """Find a core among the operations in `certain`, for a violation that becomes evident at event position `end`.

        Returns None if none was found.
        """
        return find_core(operations, certain, self.model, budget)

    # Several violations of one key: used by `counterexample`.

    def operations_around(
        self, named: Sequence[HistoryOperation], operations: Sequence[HistoryOperation]
    ) -> Sequence[HistoryOperation] | None:
        """Return the operations that overlap an algorithm's proof (`named`), and the operations that these depend on.

        The returned operations must be linearizable if the whole history is. Returns None if the model cannot extract
        such a part.
        """
        return None

    def unwritten_values(self, failing: HistoryOperation, operations: Sequence[HistoryOperation]) -> set[Hashable]:
        """Return the values that the failing operation observed but no client wrote.

        To find further violations, the caller removes these values from the history instead of weakening the operation.
        """
        return set()

    def weaken(self, failing: HistoryOperation, after_end: int) -> HistoryOperation:
        """Return a weaker replacement for a failing operation that changes state, so that its violation is not found
        again.

        `after_end` is an unused event position after the end of the history.
        """
        return with_unknown_outcome(failing)

    def model_after_violation(self) -> Model:
        """Return the model against which the rest of the history is checked after a violation."""
        return self.model


def explainer_of(model: Model) -> ModelExplainer[Any]:
    """Return the explainer that the model's class declares. A subclass does not inherit its parent's explainer."""
    path = traits_of(model).explainer
    explainer: type[ModelExplainer[Any]] = ModelExplainer if path is None else load_part(path)
    return explainer(model)
