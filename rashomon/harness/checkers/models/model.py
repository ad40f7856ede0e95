"""THE CONTRACT of a model: the sequential specification of a service, which a history is checked against.

A model has an initial state and a step from one state to the next. A counter::

    class Counter(Model):
        name = "counter"
        functions = {"add": "adds its value", "read": "the result is the sum"}

        def initial(self):
            return 0

        def step(self, state, operation):
            if operation.f == "add":
                return [state + operation.value]
            if operation.type == "info" or operation.result == state:
                return [state]
            return f"read {operation.result}, but the sum was {state}"

        def pure(self, operation):
            return operation.f == "read"

`step` returns the states that may follow, or a sentence that says why the operation can't happen in this state. Several states
mean that the specification leaves the choice open.

| `operation.type` | |
|---|---|
| `ok` | the operation happened, and returned `operation.result` |
| `info` | the result is unknown: return the states that may follow if it happened. (The checker also tries that it didn't.) |

A step may depend on `f`, `key`, `value`, `result` and `type` of the operation, not on its process, times or replica: it is
asked only once for operations that are equal in these.

States are hashable. `operation.value` and `operation.result` are JSON values, lists and objects included: pass what goes into a
state through `rashomon.harness.history.values.canonical`, which makes it hashable, and different for 1 and true.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Hashable, Sequence
from typing import ClassVar

from rashomon.harness.history.operations import HistoryOperation

State = Hashable


class Model(ABC):
    """The sequential specification of a service. Methods depend on their arguments only: one object is used for many keys."""

    name: ClassVar[str]
    functions: ClassVar[dict[str, str]]
    """By name, one sentence about the value, the result and the effect of each function."""

    @abstractmethod
    def initial(self) -> State:
        """Return the state before any operation."""

    @abstractmethod
    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        """Return the states that may follow, at least one, or why the operation can't happen in this state."""

    def pure(self, operation: HistoryOperation) -> bool:
        """Whether the operation never changes any state. False is always right, but slower."""
        return False

    def partition(self, operation: HistoryOperation) -> str:
        """Return the name of the part of the state that the operation uses. Each part is checked by itself."""
        return operation.key

    def problem(self, operation: HistoryOperation) -> str | None:
        """Return a sentence that says why this isn't an operation of the model, or None. Called before anything is checked."""
        if operation.f not in self.functions:
            return f"the model {self.name} has no function {operation.f!r}: it knows {', '.join(self.functions)}"
        return None
