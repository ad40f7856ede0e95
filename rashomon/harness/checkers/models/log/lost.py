"""Counts the acknowledged appends to a log that the final reads show to be lost."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from rashomon.harness.checkers.linearizable.explain.lost_operations import LossCount, count_missing
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.history.operations import HistoryOperation
from rashomon.harness.history.values import canonical


def count_lost(
    operations: Sequence[HistoryOperation],
    changes: Sequence[HistoryOperation],
    last_reads: Sequence[HistoryOperation],
    model: Model,
) -> LossCount:
    """Count the appends whose values occur in every final read less often than they were appended."""
    contents = [Counter(map(canonical, read.result)) for read in last_reads]
    return count_missing(changes, lambda value: max(content[value] for content in contents))
