"""Counts the acknowledged adds and removes of a set that the final reads show to be lost."""

from __future__ import annotations

from collections.abc import Hashable

from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.run.lost_operations import FinishedKey, LossCount
from rashomon.harness.history.operations import HistoryOperation, end_of
from rashomon.harness.history.values import canonical


def count_lost(history: FinishedKey, model: Model) -> LossCount:
    """Count the adds whose element is in no final read, and the removes whose element is in every final read.

    An operation does not count if a later or concurrent operation on the same element may have undone it.
    """
    contents = [frozenset(map(canonical, read.result)) for read in history.reads]
    found_by_any, found_by_all = frozenset().union(*contents), contents[0].intersection(*contents)
    last_end: dict[tuple[str, Hashable], float] = {}
    for change in history.changes:
        key = (change.f, canonical(change.value))
        last_end[key] = max(last_end.get(key, -1.0), end_of(change))

    def is_lost(change: HistoryOperation) -> bool:
        element = canonical(change.value)
        if change.f == "add":
            undone_by, is_missing = "remove", element not in found_by_any
        else:
            undone_by, is_missing = "add", element in found_by_all
        return is_missing and last_end.get((undone_by, element), -1.0) < change.began

    lost = [change for change in history.changes if change.type == "ok" and is_lost(change)]
    return len(lost), lost
