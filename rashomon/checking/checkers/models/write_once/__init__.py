"""The model `write-once`, with its algorithms and explanations."""

from __future__ import annotations

from rashomon.checking.checkers.models.write_once.model import WriteOnce

__all__ = ["WriteOnce"]
