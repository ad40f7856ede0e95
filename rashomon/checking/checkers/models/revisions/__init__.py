"""The model `revisions`, with its algorithms and explanations."""

from __future__ import annotations

from rashomon.checking.checkers.models.revisions.model import Revisions, is_change, is_in_range, revision_of

__all__ = ["Revisions", "is_change", "is_in_range", "revision_of"]
