"""The base class of the models `queue` and `stack`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import ClassVar

from rashomon.checking.checkers.models.model import Model, State
from rashomon.checking.history.operations import HistoryOperation
from rashomon.checking.history.values import canonical, describe_unexpected_value

DRAIN_LIMIT = (
    "Jepsen's `:drain` is not supported: replace it with one dequeue for each of its values, and a last dequeue that returns "
    "nil. The model `queue` then also requires order, and allows no redelivery"
)


class QueueOrStack(Model):
    """The base class of the `queue` and `stack` models. The state is a tuple of values, the oldest first."""

    put: ClassVar[str]
    take: ClassVar[str]
    end: ClassVar[int]
    """The index in the state of the value that is removed next: 0 for the oldest, and -1 for the newest."""

    @property
    def is_fifo(self) -> bool:
        """Whether the oldest value is removed first, as in a queue."""
        return self.end == 0

    def initial(self) -> State:
        return ()

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        assert isinstance(state, tuple)
        if operation.f == self.put:
            return [(*state, canonical(operation.value))]
        rest = state[1:] if self.end == 0 else state[:-1]
        if operation.type == "info":
            return [rest]
        if operation.result is None:
            return f"the {self.name} was not empty" if state else [state]
        if state and state[self.end] == canonical(operation.result):
            return [rest]
        return "a different value was next" if state else f"the {self.name} was empty"

    def pure(self, operation: HistoryOperation) -> bool:
        return operation.f == self.take and operation.type == "ok" and operation.result is None

    def problem(self, operation: HistoryOperation) -> str | None:
        if operation.f == self.put and operation.value is None:
            return f"cannot {self.put} null, because {self.take} returns null when the {self.name} is empty"
        if operation.f == self.take and operation.value is not None:
            return describe_unexpected_value(self.take, operation.value)
        return DRAIN_LIMIT if operation.f == "drain" else super().problem(operation)
