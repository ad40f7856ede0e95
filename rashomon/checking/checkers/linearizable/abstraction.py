"""State abstraction, which lets the search merge model states that no later operation can distinguish."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from rashomon.checking.checkers.models.model import Model, State
from rashomon.checking.history.operations import HistoryOperation

NEVER_READ: State = ("other",)  # different from the canonical form of every JSON value

"""An abstract state that represents every value that no operation reads."""


@dataclass(eq=False)
class ModelVariant(Model):
    """A model that behaves like another one, except in the methods that a subclass overrides."""

    model: Model

    def initial(self) -> State:
        return self.model.initial()

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        return self.model.step(state, operation)

    def pure(self, operation: HistoryOperation) -> bool:
        return self.model.pure(operation)


class Abstraction(ModelVariant):
    """A model that merges several states of another model into one."""

    @abstractmethod
    def abstract(self, state: State) -> State:
        """Return the abstract state for a state of the original model or of an earlier abstraction."""


class ModelWithAbstractions(ModelVariant):
    """A model specialized to one history. The search switches to its next abstraction as it advances through the history."""

    @abstractmethod
    def abstractions(self) -> Iterator[tuple[int, Abstraction]]:
        """Yield each abstraction with the position of the event from which it applies."""
