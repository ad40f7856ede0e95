"""Counts the acknowledged enqueues or pushes that the final reads show to be lost."""

from __future__ import annotations

from collections import Counter

from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.run.lost_operations import (
    MIN_FINAL_READS,
    READ_FUNCTIONS,
    FinishedKey,
    LossCount,
    count_missing,
)
from rashomon.harness.history.operations import end_of
from rashomon.harness.history.values import canonical


def count_lost(history: FinishedKey, model: Model) -> LossCount:
    """Count the values that were never removed, although the container was empty in the end.

    Each indeterminate dequeue or pop may have removed one such value, and so reduces the count by one.
    """
    takes = [operation for operation in history.operations if operation.f in READ_FUNCTIONS]
    taken = [take for take in takes if take.type == "ok" and take.result is not None]
    last_taken = max(map(end_of, taken), default=-1.0)
    if sum(take.result is None and take.began > last_taken for take in history.reads) < MIN_FINAL_READS:
        return 0, []
    removed = Counter(canonical(take.result) for take in taken)
    count, candidates = count_missing(history.changes, removed.__getitem__)
    return max(0, count - sum(take.type == "info" for take in takes)), candidates
