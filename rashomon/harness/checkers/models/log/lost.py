"""Counts the acknowledged appends to a log that the final reads show to be lost."""

from __future__ import annotations

from collections import Counter

from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.run.lost_operations import FinishedKey, LossCount, count_missing
from rashomon.harness.history.values import canonical


def count_lost(history: FinishedKey, model: Model) -> LossCount:
    """Count the appends whose values occur in every final read less often than they were appended."""
    contents = [Counter(map(canonical, read.result)) for read in history.reads]
    return count_missing(history.changes, lambda value: max(content[value] for content in contents))
