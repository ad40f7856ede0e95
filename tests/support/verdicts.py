"""Separates a checker's verdict from the conditions of `valid`, for comparisons with brute force on tiny histories."""

from __future__ import annotations

from rashomon.checking.checkers.run.conditions import OPERATIONS_WORKED


def verdict_of_checker(result):
    """Return `valid` also for a consistent history in which too few operations worked."""
    return "valid" if result.unmet == OPERATIONS_WORKED else result.verdict
