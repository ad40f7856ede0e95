"""The `counter` model."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from rashomon.harness.checkers.models.model import Model, State
from rashomon.harness.checkers.models.traits import ModelTraits
from rashomon.harness.history.operations import HistoryOperation
from rashomon.harness.history.values import describe_unexpected_value, show


class Counter(Model):
    """An integer counter that starts at 0.

    The value of an `add` may be negative. An `add` returns either null or the new sum.
    """

    name = "counter"
    functions = {
        "add": "adds the value, an integer; may return the new sum",
        "read": "returns the sum",
    }
    changes = ("add",)
    observations = ("read",)
    traits = ModelTraits(
        algorithms="rashomon.harness.checkers.models.counter.fast:CounterAlgorithms",
        explainer="rashomon.harness.checkers.models.counter.explain:CounterExplainer",
        lost_operations_rule="rashomon.harness.checkers.run.loss_rules:in_counters",
        missing_updates_rule="rashomon.harness.checkers.run.missing_updates:in_collections",
    )

    def initial(self) -> State:
        return 0

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        assert isinstance(state, int)
        total = state + operation.value if operation.f == "add" else state
        unknown = operation.type == "info" or (operation.f == "add" and operation.result is None)
        if unknown or operation.result == total:
            return [total]
        return f"the result is {show(operation.result)}, but the sum was {total}"

    def pure(self, operation: HistoryOperation) -> bool:
        return operation.f == "read" or operation.value == 0

    def problem(self, operation: HistoryOperation) -> str | None:
        if operation.f == "add":
            if not _is_integer(operation.value):
                return f"an add takes a whole number, not {show(operation.value)}"
            if operation.result is not None and not _is_integer(operation.result):
                return f"an add returns a whole number or null, not {show(operation.result)}"
        elif operation.f == "read" and operation.value is not None:
            return describe_unexpected_value("read", operation.value)
        elif operation.f == "read" and operation.type == "ok" and not _is_integer(operation.result):
            return f"a read of a counter returns a whole number, not {show(operation.result)}"
        return super().problem(operation)


def _is_integer(value: Any) -> bool:
    return isinstance(value, int) and not isinstance(value, bool)
