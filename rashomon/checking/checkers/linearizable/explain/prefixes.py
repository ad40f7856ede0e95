"""Computes prefixes of a history: the history as it was known at an earlier event, when some operations were still
pending.
"""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.checking.checkers.models.model import Model
from rashomon.checking.history.operations import HistoryOperation, end_of, with_unknown_outcome


def prefix_until(operations: Sequence[HistoryOperation], end: int, model: Model) -> list[HistoryOperation]:
    """Return the operations called before position `end`. Operations that returned later get an unknown outcome.

    Read-only operations with an unknown outcome are omitted.
    """
    known = [
        operation if end_of(operation) < end or operation.ended is None else with_unknown_outcome(operation)
        for operation in operations
        if operation.began < end
    ]
    return [operation for operation in known if operation.type == "ok" or not model.pure(operation)]


def return_of(operation: HistoryOperation) -> int:
    return -1 if operation.ended is None else operation.ended


def interval_of(operations: Sequence[HistoryOperation]) -> tuple[int, int]:
    """Return the positions of the first call and the last return."""
    return min(operation.began for operation in operations), max(map(return_of, operations))
