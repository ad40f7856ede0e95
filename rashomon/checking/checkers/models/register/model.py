"""The `register` model, and the base class of all models whose state is a single value."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from msgspec.structs import replace

from rashomon.checking.checkers.models.model import State
from rashomon.checking.checkers.models.shared.signatures import ModelWithSignatures, is_boolean
from rashomon.checking.checkers.models.traits import ModelTraits
from rashomon.checking.history.functions import DELETE
from rashomon.checking.history.operations import HistoryOperation
from rashomon.checking.history.values import canonical, is_array, json_value


def _is_pair(value: Any) -> bool:
    return is_array(value) and len(value) == 2


class OneValue(ModelWithSignatures):
    """The base class of models whose state is a single JSON value, which a `cas` may replace."""

    value_types = {"cas": (_is_pair, "a cas takes the value [from, to]")}
    result_types = {"cas": (is_boolean, "a cas returns true or false")}

    def __init__(self, initial: Any = None) -> None:
        """`initial` is the JSON value that a register or a key holds before the first write."""
        self.initial_value = json_value(initial)
        self._initial = canonical(self.initial_value)

    def initial(self) -> State:
        return self._initial

    def pure(self, operation: HistoryOperation) -> bool:
        if operation.f != "cas":
            return False
        expected, new = operation.value
        return operation.result is False or canonical(expected) == canonical(new)


class Register(OneValue):
    """A register that holds a single value, initially null.

    A `cas` (compare-and-set) that returns false changes nothing. It is an observation, like a read: at some point during
    the operation, the register did not hold `from`. A `delete` is checked as a write of the initial value.
    """

    name = "register"
    functions = {
        "read": "returns the current value, which is initially null",
        "write": "sets the register to the value",
        "cas": "the value is [from, to]; sets the register to `to` and returns true if it held `from`, and otherwise false",
        "delete": "sets the register to its initial value; the result is ignored",
    }
    changes = ("write", "cas", "delete")
    observations = ("read",)
    takes_no_value = ("read", DELETE)
    traits = ModelTraits(
        algorithms="rashomon.checking.checkers.models.register.algorithms:RegisterAlgorithms",
        explainer="rashomon.checking.checkers.models.register.explain:RegisterExplainer",
        lost_operations_rule="rashomon.checking.checkers.run.loss_rules:in_registers",
        missing_updates_rule="rashomon.checking.checkers.run.missing_updates:in_registers",
        reports_resurrected_keys=True,
        is_preferred_guess=True,
        has_initial_value=True,
        supports_causal_check=True,
        is_faster_with_unique_values=True,
    )

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        if operation.f == "write":
            return [canonical(operation.value)]
        if operation.f == DELETE:
            return [self._initial]
        unknown = operation.type == "info"
        if operation.f == "read":
            if unknown or canonical(operation.result) == state:
                return [state]
            return "the register held a different value than the read returned"
        return compare_and_set(state, operation)

    def pure(self, operation: HistoryOperation) -> bool:
        return operation.f == "read" or super().pure(operation)

    def with_deletes_as_writes(self, operations: Sequence[HistoryOperation]) -> list[HistoryOperation]:
        """Return the operations with each delete replaced by a write of the initial value that has the same index."""
        return [
            replace(operation, f="write", value=self.initial_value, result=None) if operation.f == DELETE else operation
            for operation in operations
        ]


def compare_and_set(state: State, operation: HistoryOperation) -> Sequence[State] | str:
    """Apply a `cas` to a state that is a single value. The result is the same as for `Model.step`."""
    expected, new = map(canonical, operation.value)
    if operation.type == "info":
        return [new if state == expected else state]
    if operation.result == (state == expected):
        return [new if operation.result else state]
    if operation.result:
        return "the cas succeeded although the current value was not the expected one"
    return "the cas was rejected although the current value was the expected one"
