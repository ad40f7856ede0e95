"""Counts the acknowledged adds of a counter that the final reads show to be lost."""

from __future__ import annotations

from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.run.lost_operations import FinishedKey, LossCount


def count_lost(history: FinishedKey, model: Model) -> LossCount:
    """Return a lower bound on the number of lost adds, and a list of the adds that may have been lost.

    The count is the smallest number of adds whose amounts cover the shortfall in the final sum. The list has every
    acknowledged add with a nonzero amount. Reports no loss if the amounts have both signs.
    """
    sign = -1 if any(change.value < 0 for change in history.changes) else 1
    if any(change.value * sign < 0 for change in history.changes):
        return 0, []
    added = [change for change in history.changes if change.type == "ok" and change.value]
    shortfall = sum(change.value * sign for change in added) - max(read.result * sign for read in history.reads)
    count = 0
    for amount in sorted((change.value * sign for change in added), reverse=True):
        if shortfall <= 0:
            break
        shortfall -= amount
        count += 1
    return count, added
