"""Counts the acknowledged writes to a register, write-once register or key that the final reads show to be lost."""

from __future__ import annotations

from collections.abc import Hashable
from typing import Any

from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.run.lost_operations import READ_FUNCTIONS, FinishedKey, LossCount
from rashomon.harness.history.operations import NEVER, HistoryOperation, end_of
from rashomon.harness.history.values import canonical


def count_lost(history: FinishedKey, model: Model) -> LossCount:
    """Count the acknowledged writes that began after the value returned by the final reads had been written.

    Reports no loss if the writer of that value is unknown, or if the key has appends.
    """
    if any(change.f == "append" for change in history.changes):
        return 0, []
    writers: dict[Hashable, list[HistoryOperation]] = {}
    for change in history.changes:
        writers.setdefault(_written(change, model), []).append(change)
    seen_by: dict[Hashable, float] = {}
    for operation in history.operations:
        if operation.type == "ok" and (value := _seen(operation)) is not _NOTHING:
            seen_by[value] = min(seen_by.get(value, NEVER), end_of(operation))
    cutoff = -1.0
    """The event position by which the values returned by the final reads had certainly been written."""
    for value in {canonical(read.result) for read in history.reads}:
        written = writers.get(value, [])
        is_initial = value == model.initial()
        if not written and not is_initial:
            return 0, []
        written_by = max(map(end_of, written), default=-1.0)
        if len(written) == 1 and not is_initial:
            written_by = min(written_by, seen_by[value])
        cutoff = max(cutoff, written_by)
    lost = [change for change in history.changes if change.type == "ok" and change.began > cutoff]
    return len(lost), lost


_NOTHING = object()


def _written(change: HistoryOperation, model: Model) -> Hashable:
    if change.f == "delete":
        return model.initial()
    return canonical(change.value[1] if change.f == "cas" else change.value)


def _seen(operation: HistoryOperation) -> Any:
    """Return the value that a read or a successful cas saw in the register, or `_NOTHING` for other operations."""
    if operation.f in READ_FUNCTIONS:
        return canonical(operation.result)
    return canonical(operation.value[0]) if operation.f == "cas" and operation.result is True else _NOTHING
