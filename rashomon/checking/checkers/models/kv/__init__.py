"""The model `kv`, with its algorithms and explanations."""

from __future__ import annotations

from rashomon.checking.checkers.models.kv.model import KeyValue

__all__ = ["KeyValue"]
