"""The functions of a history don't tell whether its lock is re-entrant, so a violation of a guessed `lock` may be none."""

from __future__ import annotations

from msgspec.structs import replace

from rashomon.harness.checkers.checker import Limits
from rashomon.harness.checkers.linearizable import Linearizable
from rashomon.harness.checkers.models.lock.model import ReentrantLock
from rashomon.harness.history.operations import PairedOperations

_MAY_BE_REENTRANT = (
    "a holder was given the lock again, which is right only if the lock is re-entrant: say which it is, with --model lock or "
    "--model rashomon.harness.checkers.models.lock:ReentrantLock"
)


def suspect_reentrant_lock(record: PairedOperations, limits: Limits) -> str | None:
    """Return a sentence if a re-entrant lock explains the history. Where no owner is named, the owner is the process."""
    operations = [
        replace(operation, value=operation.process) if operation.value is None else operation
        for operation in record.operations
    ]
    result = Linearizable(verdict_only=True).check_record(PairedOperations(operations), ReentrantLock(), limits)
    return _MAY_BE_REENTRANT if result else None
