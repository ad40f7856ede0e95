"""Counters: decided in O(n log n) if all adds add the same amount, or if every sum is seen only once.

- All adds add the same amount: the sum tells how many adds were done, and `monotonic.Steps` decides. An add that returns the
  sum knows which step it was. An add of 0 that returns the sum is a read.
- Different amounts, all above 0 or all below: each add is a compare-and-set from the sum before it to the sum that it
  returned, and no sum comes back. So `register.fast` decides. This needs the results of all completed adds. A crashed add may
  fill a gap between two sums: if there are gaps, the algorithm is `Undecided`.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence

from msgspec.structs import replace

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.decision import (
    Contradiction,
    Decision,
    Undecided,
    merge_orders,
    to_decision,
)
from rashomon.harness.checkers.models.register import fast as register
from rashomon.harness.checkers.models.shared.monotonic import MonotonicSteps
from rashomon.harness.history.operations import HistoryOperation


def decide(operations: Sequence[HistoryOperation], budget: Budget) -> Decision:
    """Decide a counter that is 0 at first. Undecided for most mixtures of amounts. Raises `Stopped`."""
    amounts = _amounts(operations)
    if len(amounts) > 1:
        return _decide_as_register(operations, budget)
    return to_decision(lambda: _Counter(operations, next(iter(amounts), 1), budget).steps.assign())


def linearize(operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
    """Return the operations in an order that explains them. Raises `Contradiction`, `Undecided`, `Stopped`."""
    amounts = _amounts(operations)
    if len(amounts) > 1:
        original = {operation.index: operation for operation in operations}
        order = [original[one.index] for one in register.linearize(_as_register(operations, budget), 0, budget)]
        without_effect = [one for one in operations if one.type == "ok" and one.value == 0 and one.result is None]
        return merge_orders([order, without_effect])
    counter = _Counter(operations, next(iter(amounts), 1), budget)
    counter.steps.assign()
    return counter.steps.order(counter.without_effect)


def _amounts(operations: Sequence[HistoryOperation]) -> set[int]:
    return {operation.value for operation in operations if operation.f == "add"} - {0}


class _Counter:
    """A counter to which only `amount` is added, or 0."""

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
        steps, rest = divmod(operation.result, self.amount)
        if rest or steps < is_step:
            raise Contradiction("no number of adds makes that sum", [operation], is_minimal=True)
        if is_step:
            self.steps.add_placed(steps, operation)
        else:
            self.steps.add_observer(steps, operation)


def _decide_as_register(operations: Sequence[HistoryOperation], budget: Budget) -> Decision:
    try:
        translated = _as_register(operations, budget)
    except Undecided as undecided:
        return Decision(None, str(undecided))
    original = {operation.index: operation for operation in operations}
    decision = register.decide(translated, 0, budget)
    return dataclasses.replace(decision, proof=[original[operation.index] for operation in decision.proof])


def _as_register(operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
    """Translate adds to compare-and-sets of a register. Raises `Undecided` if the register might give another verdict."""
    adds = [operation for operation in operations if operation.f == "add" and operation.value]
    if not (all(one.value > 0 for one in adds) or all(one.value < 0 for one in adds)):
        raise Undecided("both more and less was added, in different amounts")
    has_crashed_adds = False
    sums = {0}
    translated: list[HistoryOperation] = []
    for operation in budget.checking(operations):
        if operation.f == "add" and operation.type == "info":
            has_crashed_adds |= operation.value != 0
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
    if has_crashed_adds and not all(_sum_seen(operation) in sums for operation in translated):
        raise Undecided("different amounts were added, and which adds of unknown outcome happened decides")
    return translated


def _sum_seen(operation: HistoryOperation) -> object:
    return operation.value[0] if operation.f == "cas" else operation.result
