"""The consistency level that a protocol declares in `Protocol.consistency`, as a typed value."""

from __future__ import annotations

from enum import Enum


class ConsistencyLevel(Enum):
    """A consistency level for which Rashomon runs additional checks.

    The values are part of the public API, because users write them in their own protocols: do not reword them.
    """

    LINEARIZABLE = "linearizable"
    STRICTLY_SERIALIZABLE = "strictly serializable"
    CAUSAL = "causal"

    @classmethod
    def parse(cls, declared: str) -> ConsistencyLevel | None:
        """Return the level that `declared`, a value of `Protocol.consistency`, starts with. Returns None if there is none."""
        return next((level for level in cls if declared.startswith(level.value)), None)
