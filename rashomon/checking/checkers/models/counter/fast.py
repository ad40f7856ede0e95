"""Checks a counter in O(n log n) if all adds have the same amount, or if no sum can occur twice.

- If all adds have the same amount, each sum shows how many adds had been applied, and `MonotonicSteps` checks the
  history. An add that returns the sum reveals its own position in the order. An add of 0 that returns the sum is
  treated as a read.
- If the amounts differ but have the same sign, no sum occurs twice. Each add is then translated to a compare-and-set
  from the previous sum to the sum that it returned, and `register.fast` checks the result. This requires every
  acknowledged add to return its sum. An indeterminate add may fill a gap between two sums, so the algorithm raises
  `Undecided` if there are both gaps and indeterminate adds.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence

from msgspec.structs import replace

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.algorithms import FastAlgorithm, ModelAlgorithms
from rashomon.checking.checkers.linearizable.decision import (
    Contradiction,
    Decision,
    Undecided,
    merge_orders,
    to_decision,
)
from rashomon.checking.checkers.models.counter.model import have_one_sign, nonzero_adds
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.register import fast as register
from rashomon.checking.checkers.models.shared.monotonic import MonotonicSteps
from rashomon.checking.history.operations import HistoryOperation, calls_of, indexed, successes_of


def decide(operations: Sequence[HistoryOperation], budget: Budget) -> Decision:
    """Check a counter that starts at 0. May raise `Stopped`.

    If the adds have different amounts, the result is undecided in three cases: the amounts have both signs, an
    acknowledged add returned no sum, or the verdict depends on which indeterminate adds took effect.
    """
    amounts = _amounts(operations)
    if len(amounts) > 1:
        return _decide_as_register(operations, budget)
    return to_decision(lambda: _Counter(operations, next(iter(amounts), 1), budget).steps.assign())


def linearize(operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
    """Return a linearization of the operations. May raise `Contradiction`, `Undecided` or `Stopped`."""
    amounts = _amounts(operations)
    if len(amounts) > 1:
        original = indexed(operations)
        order = [
            original[operation.index] for operation in register.linearize(_as_register(operations, budget), 0, budget)
        ]
        without_effect = [
            operation for operation in successes_of(operations) if operation.value == 0 and operation.result is None
        ]
        return merge_orders([order, without_effect])
    counter = _Counter(operations, next(iter(amounts), 1), budget)
    counter.steps.assign()
    return counter.steps.order(counter.without_effect)


def _amounts(operations: Sequence[HistoryOperation]) -> set[int]:
    return {operation.value for operation in calls_of(operations, "add")} - {0}


class _Counter:
    """The history of a counter in which every add has the amount `amount` or 0."""

    def __init__(self, operations: Sequence[HistoryOperation], amount: int, budget: Budget) -> None:
        self.amount = amount
        self.steps = MonotonicSteps(budget)
        self.without_effect: list[HistoryOperation] = []
        """Adds of 0 that returned no sum."""
        for operation in budget.checking(operations):
            self._add(operation)

    def _add(self, operation: HistoryOperation) -> None:
        is_step = operation.f == "add" and operation.value != 0
        if operation.type == "info" and not is_step:
            return
        if operation.type == "info" or operation.result is None:
            (self.steps.unplaced if is_step else self.without_effect).append(operation)
            return
        steps, remainder = divmod(operation.result, self.amount)
        if remainder or steps < is_step:
            raise Contradiction("no number of adds produces that sum", [operation])
        if is_step:
            self.steps.add_placed(steps, operation)
        else:
            self.steps.add_observer(steps, operation)


def _decide_as_register(operations: Sequence[HistoryOperation], budget: Budget) -> Decision:
    try:
        translated = _as_register(operations, budget)
    except Undecided as undecided:
        return Decision(None, str(undecided))
    original = indexed(operations)
    decision = register.decide(translated, 0, budget)
    return dataclasses.replace(decision, proof=[original[operation.index] for operation in decision.proof])


def _as_register(operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
    """Translate the adds to compare-and-sets on a register. Raises `Undecided` if that could change the verdict."""
    adds = nonzero_adds(operations)
    if not have_one_sign(adds):
        raise Undecided("both positive and negative amounts were added")
    has_indeterminate_adds = False
    sums = {0}
    translated: list[HistoryOperation] = []
    for operation in budget.checking(operations):
        if operation.f == "add" and operation.type == "info":
            has_indeterminate_adds |= operation.value != 0
        elif operation.f == "add" and operation.value == 0 and operation.result is None:
            continue
        elif operation.f == "add" and operation.result is None:
            raise Undecided("different amounts were added, and not every sum is known")
        elif operation.f == "add" and operation.value:
            sum_before = operation.result - operation.value
            translated.append(replace(operation, f="cas", value=[sum_before, operation.result], result=True))
            sums.add(operation.result)
        elif operation.type == "ok":
            translated.append(replace(operation, f="read", value=None))
    if has_indeterminate_adds and not all(_sum_seen(operation) in sums for operation in translated):
        raise Undecided("different amounts were added, and the verdict depends on which indeterminate adds took effect")
    return translated


def _sum_seen(operation: HistoryOperation) -> object:
    return operation.value[0] if operation.f == "cas" else operation.result


class CounterAlgorithms(ModelAlgorithms[Model]):
    fast = FastAlgorithm(linearize, decide)
