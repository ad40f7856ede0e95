"""The model `counter`, with its algorithms and explanations."""

from __future__ import annotations

from rashomon.harness.checkers.models.counter.model import Counter

__all__ = ["Counter"]
