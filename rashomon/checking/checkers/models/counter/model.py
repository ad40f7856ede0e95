"""The `counter` model."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.checking.checkers.models.model import State
from rashomon.checking.checkers.models.shared.signatures import ModelWithSignatures, is_integer, is_integer_or_null
from rashomon.checking.checkers.models.traits import ModelTraits
from rashomon.checking.history.operations import HistoryOperation, calls_of
from rashomon.checking.history.values import show


class Counter(ModelWithSignatures):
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
    takes_no_value = ("read",)
    value_types = {"add": (is_integer, "an add takes a whole number")}
    result_types = {
        "add": (is_integer_or_null, "an add returns a whole number or null"),
        "read": (is_integer, "a read of a counter returns a whole number"),
    }
    traits = ModelTraits(
        algorithms="rashomon.checking.checkers.models.counter.fast:CounterAlgorithms",
        explainer="rashomon.checking.checkers.models.counter.explain:CounterExplainer",
        lost_operations_rule="rashomon.checking.checkers.run.loss_rules:in_counters",
        missing_updates_rule="rashomon.checking.checkers.run.missing_updates:in_collections",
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


def nonzero_adds(operations: Sequence[HistoryOperation]) -> list[HistoryOperation]:
    return [operation for operation in calls_of(operations, "add") if operation.value]


def have_one_sign(adds: Sequence[HistoryOperation]) -> bool:
    return len({add.value > 0 for add in adds}) < 2
