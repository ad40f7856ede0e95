"""The `kv` model."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.checking.checkers.models.model import State
from rashomon.checking.checkers.models.register.model import OneValue, compare_and_set
from rashomon.checking.checkers.models.traits import ModelTraits
from rashomon.checking.history.operations import HistoryOperation
from rashomon.checking.history.values import canonical, is_boolean_or_null


class KeyValue(OneValue):
    """A key-value store. Each key is checked independently.

    A missing key holds null, so `delete` is equivalent to a `put` of null. If the key holds null, `append` acts as a
    `put`. The results of `put` and `append` are ignored.

    If a missing key in your store holds something else, such as the empty string, pass `--initial '""'`.
    """

    name = "kv"
    functions = {
        "get": "returns the value of the key, or null if the key does not exist",
        "put": "sets the key to the value",
        "append": "appends the value, a string or an array, to the key's string or array",
        "cas": "the value is [from, to]; sets the key to `to` and returns true if it held `from`, and otherwise returns false",
        "delete": "removes the key; may return whether the key existed",
    }
    changes = ("put", "append", "cas", "delete")
    observations = ("get",)
    takes_no_value = ("get", "delete")
    value_types = OneValue.value_types | {
        "append": (lambda value: isinstance(value, str | list | tuple), "an append takes a string or an array")
    }
    result_types = OneValue.result_types | {"delete": (is_boolean_or_null, "a delete returns true, false or null")}
    traits = ModelTraits(
        algorithms="rashomon.checking.checkers.models.kv.algorithms:KeyValueAlgorithms",
        explainer="rashomon.checking.checkers.models.kv.explain:KeyValueExplainer",
        lost_operations_rule="rashomon.checking.checkers.run.loss_rules:in_registers",
        reports_resurrected_keys=True,
        has_initial_value=True,
        supports_causal_check=True,
        is_faster_with_unique_values=True,
    )

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        unknown = operation.type == "info"
        if operation.f == "get":
            if unknown or canonical(operation.result) == state:
                return [state]
            return "the key held a different value than the read returned"
        if operation.f == "put":
            return [canonical(operation.value)]
        if operation.f == "append":
            longer = _appended(state, canonical(operation.value))
            if longer is None:
                return [state] if unknown else "the value cannot be appended to the key's current value"
            return [longer]
        if operation.f == "delete":
            existed = state != self._initial
            if not unknown and operation.result is not None and operation.result is not existed:
                if operation.result:
                    return "the delete returned true although the key did not exist"
                return "the delete returned false although the key existed"
            return [self._initial]
        return compare_and_set(state, operation)

    def pure(self, operation: HistoryOperation) -> bool:
        found_nothing = operation.f == "delete" and operation.result is False
        return operation.f == "get" or found_nothing or super().pure(operation)


def _appended(state: State, tail: State) -> State:
    """Return the state after appending `tail`, or None if `tail` cannot be appended to the current value."""
    if state is None:
        return tail
    if isinstance(state, str) and isinstance(tail, str):
        return state + tail
    if isinstance(state, tuple) and isinstance(tail, tuple) and state[0] == tail[0] == "array":
        return (*state, *tail[1:])
    return None
