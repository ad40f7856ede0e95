"""The model `queue`, with its algorithms and explanations."""

from __future__ import annotations

from rashomon.checking.checkers.models.queue.model import Queue

__all__ = ["Queue"]
