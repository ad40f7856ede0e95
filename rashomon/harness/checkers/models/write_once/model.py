"""The `write-once` model."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.harness.checkers.models.model import Model, State
from rashomon.harness.checkers.models.traits import ModelTraits
from rashomon.harness.history.operations import HistoryOperation
from rashomon.harness.history.values import canonical, describe_unexpected_value, is_boolean_or_null, show


class WriteOnce(Model):
    """A register that can be written only once, and initially holds null.

    The first `write` succeeds. All later writes are rejected and return false, even if they have the same value.
    """

    name = "write-once"
    functions = {
        "read": "the result is the value held, null if none was written yet",
        "write": "value, never null, is held for ever; the result is true or null, or false if one was held already",
    }
    traits = ModelTraits(
        algorithms="rashomon.harness.checkers.models.write_once.algorithms:WriteOnceAlgorithms",
        explainer="rashomon.harness.checkers.models.write_once.explain:WriteOnceExplainer",
        gone_rule="rashomon.harness.checkers.models.register.gone:count_gone",
        write_may_be_rejected=True,
    )

    def initial(self) -> State:
        return None

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        if operation.f == "read":
            if operation.type == "info" or canonical(operation.result) == state:
                return [state]
            return "the register held another value than the one that was read"
        if operation.type == "info":
            return [canonical(operation.value) if state is None else state]
        if operation.result is False:
            return "the write was refused although none had come before" if state is None else [state]
        return [canonical(operation.value)] if state is None else "a value was written over another"

    def pure(self, operation: HistoryOperation) -> bool:
        return operation.f == "read" or operation.result is False

    def problem(self, operation: HistoryOperation) -> str | None:
        if operation.f == "write":
            if operation.value is None:
                return "null can't be written: it is what a read returns before anything is written"
            if not is_boolean_or_null(operation.result):
                return f"a write returns true, null or false, not {show(operation.result)}"
        if operation.f == "read" and operation.value is not None:
            return describe_unexpected_value("read", operation.value)
        return super().problem(operation)
