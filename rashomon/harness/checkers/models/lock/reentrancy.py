"""Detects violations that may be false alarms because the lock is reentrant.

If the user does not choose a model, the `lock` model is guessed from the function names `acquire` and `release`. These
names do not show whether the lock is reentrant.
"""

from __future__ import annotations

from msgspec.structs import replace

from rashomon.harness.checkers.checker import Limits
from rashomon.harness.checkers.linearizable import Linearizable
from rashomon.harness.checkers.models.lock.model import ReentrantLock
from rashomon.harness.history.operations import PairedOperations

_MAY_BE_REENTRANT = (
    "a client acquired a lock that it already held, which is correct only for a reentrant lock; choose the model with "
    "--model lock or --model rashomon.harness.checkers.models.lock:ReentrantLock"
)


def suspect_reentrant_lock(record: PairedOperations, limits: Limits) -> str | None:
    """Return a message for the user if the history is valid for a reentrant lock, and None otherwise.

    If an operation names no owner, its process counts as the owner.
    """
    operations = [
        replace(operation, value=operation.process) if operation.value is None else operation
        for operation in record.operations
    ]
    result = Linearizable(verdict_only=True).check_record(PairedOperations(operations), ReentrantLock(), limits)
    return _MAY_BE_REENTRANT if result else None
