"""State abstraction: lets the search merge states that no later operation can tell apart."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterator

from rashomon.harness.checkers.models.model import Model, State

NEVER_READ: State = ("other",)  # different from the canonical form of every JSON value

"""The one state that stands for all values that no operation reads."""


class Abstraction(Model):
    """A model in which several states of another model are one."""

    @abstractmethod
    def abstract(self, state: State) -> State:
        """Return the state that stands for a state of the original model, or of an earlier abstraction."""


class ModelWithAbstractions(Model):
    """A model for one history. The search uses its abstractions one after the other."""

    @abstractmethod
    def abstractions(self) -> Iterator[tuple[int, Abstraction]]:
        """Yield each abstraction with the position of the event from which it applies."""
