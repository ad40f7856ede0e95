"""The model `stack`, with its algorithms and explanations."""

from __future__ import annotations

from rashomon.checking.checkers.models.stack.model import Stack

__all__ = ["Stack"]
