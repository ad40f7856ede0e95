"""The `write-once` model."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.checking.checkers.models.model import State
from rashomon.checking.checkers.models.shared.signatures import ModelWithSignatures
from rashomon.checking.checkers.models.traits import ModelTraits
from rashomon.checking.history.operations import HistoryOperation
from rashomon.checking.history.values import canonical, is_boolean_or_null


class WriteOnce(ModelWithSignatures):
    """A register that can be written only once, and initially holds null.

    The first `write` succeeds. All later writes are rejected and return false, even if they have the same value.
    """

    name = "write-once"
    functions = {
        "read": "returns the value, or null if none has been written",
        "write": "stores the value, which must not be null, permanently; returns true or null, or false if already written",
    }
    changes = ("write",)
    observations = ("read",)
    takes_no_value = ("read",)
    result_types = {"write": (is_boolean_or_null, "a write returns true, null or false")}
    traits = ModelTraits(
        algorithms="rashomon.checking.checkers.models.write_once.fast:WriteOnceAlgorithms",
        explainer="rashomon.checking.checkers.models.write_once.explain:WriteOnceExplainer",
        lost_operations_rule="rashomon.checking.checkers.run.loss_rules:in_registers",
        missing_updates_rule="rashomon.checking.checkers.run.missing_updates:in_registers",
        write_may_be_rejected=True,
    )

    def initial(self) -> State:
        return None

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        if operation.f == "read":
            if operation.type == "info" or canonical(operation.result) == state:
                return [state]
            return "the register held a different value than the read returned"
        if operation.type == "info":
            return [canonical(operation.value) if state is None else state]
        if operation.result is False:
            return "the write was rejected although the register was empty" if state is None else [state]
        return (
            [canonical(operation.value)] if state is None else "the write succeeded although the register held a value"
        )

    def pure(self, operation: HistoryOperation) -> bool:
        return operation.f == "read" or operation.result is False

    def problem(self, operation: HistoryOperation) -> str | None:
        if operation.f == "write" and operation.value is None:
            return "null cannot be written, because a read returns null when the register is empty"
        return super().problem(operation)
