"""The isolation level that a history has to fit, and how the name that the user gave is interpreted."""

from __future__ import annotations

from typing import Final, NamedTuple

from rashomon.harness.checkers.isolation.models import MODEL_OF, SUFFICIENT_MODEL_OF, IsolationModel

DEFAULT_MODEL: Final = MODEL_OF["read-committed"]


class Demand(NamedTuple):
    """What a history must satisfy to be `valid`."""

    name: str
    """The level as the user named it, one of `MODEL_OF`. Empty if none was named."""

    @classmethod
    def of(cls, name: str) -> Demand:
        """Return the demand for a model name. `isolation` names no level."""
        return cls(name if name in MODEL_OF else "")

    @property
    def model(self) -> IsolationModel:
        """A history that does not fit this model is a violation."""
        return MODEL_OF[self.name] if self.name else DEFAULT_MODEL

    @property
    def sufficient_model(self) -> IsolationModel:
        """A history that fits this model has the demanded level. It equals `model` for all levels that are checked exactly."""
        return SUFFICIENT_MODEL_OF.get(self.name, self.model)

    def describe(self, reason: str = "", is_run: bool = False) -> str:
        """Return a clause that says what was demanded, why, and how the name was interpreted.

        `reason` follows "because". In a run, no write may be lost at any level.
        """
        level = self.name or self.model.name
        durability = " and no lost write" if is_run or not self.name else ""
        reason = reason or ("that level was named" if self.name else "no level was named")
        return f"demanded: {level}{durability}, because {reason}{self._interpretation()}"

    def _interpretation(self) -> str:
        if self.name == "repeatable-read":
            return (
                "; repeatable-read is taken as serializable, as in Elle, since the two differ only in predicate reads "
                "(for PostgreSQL's REPEATABLE READ, name snapshot-isolation)"
            )
        if self.sufficient_model != self.model:
            return (
                f"; {self.name} is not checked directly: it holds if {self.sufficient_model.name} does, and is violated if "
                f"{self.model.name} is"
            )
        return f"; {self.name} is taken as {self.model.name}" if self.name not in ("", self.model.name) else ""
