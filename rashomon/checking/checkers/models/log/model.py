"""The `log` model."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.checking.checkers.models.model import State
from rashomon.checking.checkers.models.shared.signatures import ModelWithSignatures, is_integer_or_null
from rashomon.checking.checkers.models.traits import ModelTraits
from rashomon.checking.history.operations import HistoryOperation
from rashomon.checking.history.values import canonical, is_array


class Log(ModelWithSignatures):
    """An append-only log. Values are appended in a single order and are never removed.

    `append` adds its value at the end, and returns either null or the position of the value, counted from 0. `read`
    returns an array of all values.
    """

    name = "log"
    functions = {
        "append": "adds the value at the end; may return its position, counted from 0",
        "read": "returns an array of all values, in log order",
    }
    changes = ("append",)
    observations = ("read",)
    takes_no_value = ("read",)
    result_types = {
        "append": (is_integer_or_null, "an append returns a position (a whole number) or null"),
        "read": (is_array, "a read of a log returns an array"),
    }
    traits = ModelTraits(
        algorithms="rashomon.checking.checkers.models.log.fast:LogAlgorithms",
        explainer="rashomon.checking.checkers.models.log.explain:LogExplainer",
        lost_operations_rule="rashomon.checking.checkers.run.loss_rules:in_logs",
        missing_updates_rule="rashomon.checking.checkers.run.missing_updates:in_collections",
        is_faster_with_unique_values=True,
    )

    def initial(self) -> State:
        return ()

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        assert isinstance(state, tuple)
        is_acknowledged = operation.type == "ok"
        if operation.f == "read":
            if is_acknowledged and tuple(map(canonical, operation.result)) != state:
                return "the log had different contents than the read returned"
            return [state]
        if is_acknowledged and operation.result is not None and operation.result != len(state):
            return f"the append returned position {operation.result}, but the log had {len(state)} values"
        return [(*state, canonical(operation.value))]

    def pure(self, operation: HistoryOperation) -> bool:
        return operation.f == "read"
