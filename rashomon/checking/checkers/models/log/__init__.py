"""The model `log`, with its algorithms and explanations."""

from __future__ import annotations

from rashomon.checking.checkers.models.log.model import Log

__all__ = ["Log"]
