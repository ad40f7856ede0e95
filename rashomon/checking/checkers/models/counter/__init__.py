"""The model `counter`, with its algorithms and explanations."""

from __future__ import annotations

from rashomon.checking.checkers.models.counter.model import Counter

__all__ = ["Counter"]
