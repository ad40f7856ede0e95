"""The model `lock`, with its algorithms and explanations."""

from __future__ import annotations

from rashomon.checking.checkers.models.lock.model import Lock, ReentrantLock, holder_of

__all__ = ["Lock", "ReentrantLock", "holder_of"]
