"""State abstraction, which lets the search merge model states that no later operation can distinguish."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterator

from rashomon.harness.checkers.models.model import Model, State

NEVER_READ: State = ("other",)  # different from the canonical form of every JSON value

"""An abstract state that represents every value that no operation reads."""


class Abstraction(Model):
    """A model that merges several states of another model into one."""

    @abstractmethod
    def abstract(self, state: State) -> State:
        """Return the abstract state for a state of the original model or of an earlier abstraction."""


class ModelWithAbstractions(Model):
    """A model specialized to one history. The search switches to its next abstraction as it advances through the history."""

    @abstractmethod
    def abstractions(self) -> Iterator[tuple[int, Abstraction]]:
        """Yield each abstraction with the position of the event from which it applies."""
