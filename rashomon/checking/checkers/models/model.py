"""The interface of a model: the sequential specification of a service, against which histories are checked.

A model has an initial state, and a `step` function from one state to the next. This is a counter:

    class Counter(Model):
        name = "counter"
        functions = {"add": "adds its value", "read": "returns the sum"}
        changes, observations = ("add",), ("read",)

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

`step` returns the list of possible next states, or a string that says why the operation is impossible in this state.
Return several states if the specification is nondeterministic.

| `operation.type` | meaning |
|---|---|
| `ok` | The operation took effect and returned `operation.result`. |
| `info` | The outcome is unknown. Return the next states as if it took effect; the checker also tries leaving it out. |

A step may depend on the operation's `f`, `key`, `value`, `result` and `type`. It must not depend on the process, the
times or the replica, because the checker reuses the result for all operations that are equal in those five fields.

States must be hashable. `operation.value` and `operation.result` are JSON values, and may be lists or objects. Pass a
value through `rashomon.checking.history.values.canonical` before you store it in a state. That function makes the value
hashable, and distinguishes 1 from true.

For maintainers: adding a built-in model

1. Write a subclass of `Model` in `checking/checkers/models/`, and declare its `changes` and `observations`. Do not look
   at the state machine meanwhile, so that each can reveal bugs in the other. A subclass of `ModelWithSignatures`
   (`checking/checkers/models/shared/signatures.py`) also has its values and results validated.
2. Add one line to `MODELS` in `checking/checkers/models/__init__.py`, which also describes the layout of a model with
   special algorithms or explanations.
3. Three tests now fail until they have data for the model. `tests/checking/checkers/test_models.py` compares it with a
   second implementation in `tests/support/references.py`. `tests/checking/checkers/test_linearizable_hypothesis.py`
   needs operations for random histories, and `tests/checking/history/test_defect_matrix.py` three sample operations.
4. Run `make reference`, and add a line under "Unreleased" in CHANGELOG.md. Try the model with
   `rashomon check FILE --model NAME`. `rashomon check --help` shows a small file.
5. No test requires this step, which is best left to a reviewer: working only from the model's documentation, add it to
   `tests/support/every_order.py` and `tests/support/small_histories.py`.

A service that does not promise linearizability gets a subclass of `RuleModel` (`checking/checkers/models/rule_model.py`)
instead. Add a brute-force version of its rules to `tests/support/rule_references.py`.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Hashable, Sequence
from typing import ClassVar

from rashomon.checking.history.operations import HistoryOperation

State = Hashable


class Model(ABC):
    """The sequential specification of a service, given as an initial state and a step function.

    Methods must not keep state between calls, because one model object is used for many keys.
    """

    name: ClassVar[str]
    """The name of the model in messages, such as `register`."""
    functions: ClassVar[dict[str, str]]
    """The functions that clients can call. Maps each name to a short description of its value, result and effect."""
    changes: ClassVar[Sequence[str]] = ()
    """The functions that change the state. A history in which they never took effect is not `valid`."""
    observations: ClassVar[Sequence[str]] = ()
    """The functions whose results show the state. A history in which they never succeeded is not `valid`. If the model
    declares neither `changes` nor `observations`, every function that was tried must succeed once.
    """

    @abstractmethod
    def initial(self) -> State:
        """Return the state before any operation."""

    @abstractmethod
    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        """Return the possible next states (at least one), or a string that says why the operation is impossible in
        `state`.
        """

    def pure(self, operation: HistoryOperation) -> bool:
        """Return whether the operation leaves every state unchanged. Returning False is always correct, but slows the
        check.
        """
        return False

    def is_change(self, operation: HistoryOperation) -> bool:
        """Return whether the operation tries to change the state. By default, these are the calls of `changes`."""
        return operation.f in self.changes

    def is_observation(self, operation: HistoryOperation) -> bool:
        """Return whether the operation tries to observe the state. By default, these are the calls of `observations`."""
        return operation.f in self.observations

    def partition(self, operation: HistoryOperation) -> str:
        """Return the name of the independent part of the state that the operation uses, by default its key.

        Each part is checked separately.
        """
        return operation.key

    def problem(self, operation: HistoryOperation) -> str | None:
        """Return a message that says why the operation is malformed for this model, or None if it is well-formed.

        The checker calls this for every operation before the check begins.
        """
        if operation.f not in self.functions:
            return (
                f"the model {self.name} has no function {operation.f!r}; its functions are {', '.join(self.functions)}"
            )
        return None
