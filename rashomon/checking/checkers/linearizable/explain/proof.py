"""Reduces a violation to a proof: a few operations that are not linearizable regardless of the rest of the history.

Many algorithms report such operations directly. Otherwise the `core` module finds them. Where possible, it searches
only a small part of the history that is not linearizable on its own:

- the operations on a few values of a queue, stack, set, log or mailbox (see `values`), or
- a part that the `ModelExplainer` selects, such as the last operations on a register.

A proof also shows the writes of the values that its core observed. Without the write of 17, a read of 17 would look
like a read of a value that was never written.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass, field

from rashomon.checking.checkers.limits import Budget, Stopped
from rashomon.checking.checkers.linearizable.algorithms import decide
from rashomon.checking.checkers.linearizable.decision import PartitionResult
from rashomon.checking.checkers.linearizable.explain.core import find_smallest
from rashomon.checking.checkers.linearizable.explain.explainer import MAX_REPORTED_OPERATIONS, explainer_of
from rashomon.checking.checkers.linearizable.explain.prefixes import prefix_until, return_of
from rashomon.checking.checkers.linearizable.explain.values import (
    READ_ALL,
    project,
    values_of,
    values_read,
    with_all_writers,
    with_possible_writers,
    with_writers,
)
from rashomon.checking.checkers.models.model import Model, State
from rashomon.checking.history.operations import HistoryOperation, end_of, successes_of
from rashomon.checking.history.values import canonical


@dataclass
class Proof:
    """A small set of operations that shows that a history is not linearizable."""

    shown: list[HistoryOperation]
    """The operations to show to the user.

    If no proof was found within the limits, these are the operations that are concurrent with the failing operation.
    """
    is_minimal: bool
    """Whether `core` is known to be contradictory regardless of the rest of the history, and to need all of its
    operations.
    """
    core: list[HistoryOperation] = field(default_factory=list)
    """The contradictory operations: `shown` without the writes that were added for context. Empty if nothing was proved."""
    all_writers: list[HistoryOperation] = field(default_factory=list)
    """The operations in `shown`, plus the whole chain of compare-and-sets that produced the observed values. May be empty."""
    assumes_owners: bool = False
    """Whether the proof holds only if each process releases only a lock that it acquired itself."""
    possible_states: list[State] = field(default_factory=list)
    """The possible model states when the last operation of the core returns. Empty if they are unknown."""


def prove(
    operations: Sequence[HistoryOperation],
    result: PartitionResult,
    failing: HistoryOperation,
    recorded: Mapping[int, HistoryOperation],
    model: Model,
    budget: Budget,
) -> Proof:
    """Return a small proof that `operations` is not linearizable.

    `result` is the result of checking these operations, and `failing` is the operation whose return makes the violation
    evident. `recorded` maps the index of each operation that was weakened after an earlier finding to its original
    form. If the budget is exhausted, the returned proof is not minimal.
    """
    explainer = explainer_of(model)
    named = result.proof
    has_weakened = any(operation.index in recorded for operation in named)
    if result.is_minimal and result.failing_operation is not None and not has_weakened:
        return Proof(with_writers(named, operations, model), True, named)
    if (
        result.is_minimal
        and not (has_weakened and explainer.names_all_operations)
        and explainer.is_small_proof(named, operations)
    ):
        alone = [operation for operation in successes_of(named) if explainer.saw_too_many(operation, operations)]
        return Proof(alone[:1] or named, True, alone[:1] or successes_of(named))
    end = max(map(return_of, [failing, *([] if result.failing_operation else named)]))

    def as_recorded(part: Sequence[HistoryOperation]) -> list[HistoryOperation]:
        return [recorded.get(operation.index, operation) for operation in part if operation.began < end]

    history = as_recorded(operations)
    core = None
    is_named = explainer.is_self_contained(named) and 0 < len(named) <= MAX_REPORTED_OPERATIONS
    try:
        if is_named:
            history = as_recorded(named)
            if has_weakened:
                # In its original form, an operation may depend on others. For example, a cas that was weakened to a
                # write depends on the write of the value that it replaced.
                history = with_possible_writers(history, as_recorded(operations), model)
        elif explainer.is_container:
            for part in explainer.parts_to_project(named, operations):
                values = _find_conflicting_values(prefix_until(part, end + 1, model), model, budget)
                if values:  # empty if only log positions conflict, because a projection drops the positions
                    history = project(as_recorded(part), model, values)
                    break
        candidates = as_recorded(named) if is_named else history
        certain = [
            operation
            for operation in successes_of(candidates)
            if end_of(operation) <= end and operation.index not in recorded
        ]
        certain.sort(key=lambda operation: explainer.rank_candidate(operation, failing, is_named))
        core = explainer.find_core(history, certain, end, budget)
    except Stopped:
        pass
    if core is None:
        concurrent = [
            operation
            for operation in history
            if end_of(operation) > failing.began and end_of(failing) > operation.began
        ]
        return Proof(concurrent, is_minimal=False)
    shown = with_writers(core.operations, history, model)
    all_writers = with_all_writers(core.operations, history, model) if is_named else []
    return Proof(shown, core.is_minimal, core.operations, all_writers, core.assumes_owners, core.possible_states)


def _find_conflicting_values(operations: Sequence[HistoryOperation], model: Model, budget: Budget) -> set[Hashable]:
    """Return a few values of a container whose operations alone are not linearizable, or an empty set if there are none."""

    def fails(kept: Sequence[Hashable]) -> bool:
        return not decide(project(operations, model, set(kept)), model, budget).linearizable

    # A value that every read contains is the least likely cause.
    reads = [set(map(canonical, values_read(read))) for read in successes_of(operations, *READ_ALL)]
    always_read = set.intersection(*reads) if reads else set()
    latest_first = values_of(operations, model)[::-1]
    smallest = find_smallest(sorted(latest_first, key=always_read.__contains__), fails)
    return set(smallest) if fails(smallest) else set()
