"""The `set` model."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.checking.checkers.models.model import State
from rashomon.checking.checkers.models.shared.signatures import ModelWithSignatures, is_boolean
from rashomon.checking.checkers.models.traits import ModelTraits
from rashomon.checking.history.operations import HistoryOperation
from rashomon.checking.history.values import canonical, is_array, is_boolean_or_null


class Set(ModelWithSignatures):
    """A set of JSON values that is initially empty.

    `add` and `remove` return either null, or whether they changed the set. `contains` returns whether its value is in
    the set. `read` returns an array of all elements, in any order. Two elements are the same if they are equal as JSON.
    """

    name = "set"
    functions = {
        "add": "adds the value to the set; may return whether it was absent before",
        "remove": "removes the value from the set; may return whether it was present before",
        "contains": "returns whether the value is in the set",
        "read": "returns an array of all elements, in any order",
    }
    changes = ("add", "remove")
    observations = ("contains", "read")
    takes_no_value = ("read",)
    result_types = {
        "add": (is_boolean_or_null, "add returns true, false or null"),
        "remove": (is_boolean_or_null, "remove returns true, false or null"),
        "contains": (is_boolean, "contains returns true or false"),
        "read": (is_array, "a read of a set returns an array"),
    }
    traits = ModelTraits(
        algorithms="rashomon.checking.checkers.models.set.algorithms:SetAlgorithms",
        explainer="rashomon.checking.checkers.models.set.explain:SetExplainer",
        lost_operations_rule="rashomon.checking.checkers.run.loss_rules:in_sets",
        missing_updates_rule="rashomon.checking.checkers.run.missing_updates:in_collections",
        remark="rashomon.checking.checkers.models.shared.repeated_elements:describe_repeated_elements",
        is_faster_with_unique_values=True,
    )

    def initial(self) -> State:
        return frozenset()

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        assert isinstance(state, frozenset)
        is_acknowledged = operation.type == "ok"
        if operation.f == "read":
            if is_acknowledged and frozenset(map(canonical, operation.result)) != state:
                return "the set held different elements than the read returned"
            return [state]
        element = canonical(operation.value)
        is_present = element in state
        if operation.f == "contains":
            if is_acknowledged and operation.result is not is_present:
                return "the element was in the set" if is_present else "the element was not in the set"
            return [state]
        is_add = operation.f == "add"
        if is_acknowledged and operation.result is not None and operation.result is not (is_present != is_add):
            return "the element was in the set already" if is_present else "the element was not in the set"
        if is_present == is_add:
            return [state]
        return [state | {element} if is_add else state - {element}]

    def pure(self, operation: HistoryOperation) -> bool:
        return operation.f in ("contains", "read") or operation.result is False
