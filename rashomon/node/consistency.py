"""The consistency level that a protocol declares in `Protocol.consistency`, as a typed value."""

from __future__ import annotations

from enum import Enum


class ConsistencyLevel(Enum):
    """A level for which Rashomon runs additional checks.

    The values are part of the public API, because users write them in their own protocols: do not reword them.
    """

    LINEARIZABLE = "linearizable"
    STRICTLY_SERIALIZABLE = "strictly serializable"
    CAUSAL = "causal"

    @classmethod
    def parse(cls, declared: str) -> ConsistencyLevel | None:
        """Return the level with which `Protocol.consistency` begins; None for any other. Free text may follow the level."""
        return next((level for level in cls if declared.startswith(level.value)), None)
