"""The model `set`, with its algorithms and explanations."""

from __future__ import annotations

from rashomon.checking.checkers.models.set.model import Set

__all__ = ["Set"]
