"""The isolation level that a history is required to satisfy, and the interpretation of the name that the user gave.

A run requires the campaign's `checks.options.isolation.level`. Without it, an external system must satisfy the level of
its option `isolation`, a linearizable protocol `strict-serializable`, and anything else read committed. A run of an SQL
cluster checks each SQL level against its entry in `levels`.

Two levels are not checked directly. `monotonic-atomic-view` is valid if read atomic holds, and `cursor-stability` if
parallel snapshot isolation holds. Both are violated if read committed is, and are otherwise unknown.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from rashomon.checking.checkers.isolation.models import MODEL_OF, SUFFICIENT_MODEL_OF, IsolationModel

DEFAULT_MODEL: Final = MODEL_OF["read-committed"]


class RequiredLevel(NamedTuple):
    """The isolation level that a history must satisfy to be `valid`."""

    name: str
    """The name of the level as the user gave it, which is a key of `MODEL_OF`. Empty if the user gave no level."""

    @classmethod
    def from_name(cls, name: str) -> RequiredLevel:
        """Return the requirement for a model name. The name `isolation` does not require a particular level."""
        return cls(name if name in MODEL_OF else "")

    @property
    def model(self) -> IsolationModel:
        """The model that is necessary for the required level. A history that violates this model also violates the level."""
        return MODEL_OF[self.name] if self.name else DEFAULT_MODEL

    @property
    def sufficient_model(self) -> IsolationModel:
        """A model that implies the required level. It equals `model` for all levels that are checked exactly."""
        return SUFFICIENT_MODEL_OF.get(self.name, self.model)

    def describe(self, reason: str = "", is_run: bool = False) -> str:
        """Return a clause that says which level was required, why, and how its name was interpreted.

        `reason` is a clause that follows "because". In a run (`is_run`), every level also requires that no write is
        lost.
        """
        level = self.name or self.model.name
        durability = " and no lost write" if is_run or not self.name else ""
        reason = reason or ("that level was requested" if self.name else "no level was specified")
        return f"required: {level}{durability}, because {reason}{self._interpretation()}"

    def _interpretation(self) -> str:
        if self.name == "repeatable-read":
            return (
                "; repeatable-read is treated as serializable, as in Elle, since the two differ only in predicate reads "
                "(for PostgreSQL's REPEATABLE READ, use snapshot-isolation)"
            )
        if self.sufficient_model != self.model:
            return (
                f"; {self.name} is not checked directly: it holds if {self.sufficient_model.name} does, and is violated if "
                f"{self.model.name} is"
            )
        return f"; {self.name} is treated as {self.model.name}" if self.name not in ("", self.model.name) else ""
