"""Finds the write that produced a value, for registers with unique values. Used by the `causal` and `staleness` checkers."""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from typing import Any

from rashomon.harness.checkers.anomalies import Anomaly
from rashomon.harness.checkers.describe import called, doubt_failures, who
from rashomon.harness.history.operations import HistoryOperation, precedes
from rashomon.harness.history.values import canonical

READS = ("read", "get")
WRITES = ("write", "put")
NO_VALUE = object()
"""A sentinel for the value read or written by an operation that did not read or write a value."""


def written_value(operation: HistoryOperation) -> Any:
    """Return the value that an operation wrote, or may have written, or `NO_VALUE`."""
    if operation.type == "ok" and operation.result is False:
        return NO_VALUE
    if operation.f in WRITES:
        return operation.value
    is_pair = isinstance(operation.value, list | tuple) and len(operation.value) == 2
    return operation.value[1] if operation.f == "cas" and is_pair else NO_VALUE


def ambiguous_keys(operations: Iterable[HistoryOperation]) -> set[str]:
    """Return the keys on which the writer of a value may be ambiguous.

    This is the case if a value was written twice, if null was written, or if the key has other operations than read,
    write and cas.
    """
    written: dict[str, set[Hashable]] = {}
    ambiguous = set()
    for operation in operations:
        if operation.key in ambiguous or operation.f in READS:
            continue
        value = written_value(operation)
        if value is NO_VALUE and operation.f in (*WRITES, "cas") and operation.result is False:
            continue
        values = written.setdefault(operation.key, set())
        if value is NO_VALUE or value is None or canonical(value) in values:
            ambiguous.add(operation.key)
        else:
            values.add(canonical(value))
    return ambiguous


def problem_of_origin(
    read: HistoryOperation, write: HistoryOperation | None, failed: HistoryOperation | None
) -> tuple[Anomaly, str] | None:
    """Return what is wrong with the origin of a value that was read, and the end of a sentence about it; None if it is right.

    `write` wrote the value, `failed` tried to: None if there is no such operation.
    """
    if write is None:
        if failed is None or precedes(read, failed):
            return "value from nowhere", "which nobody ever wrote"
        return "failed write seen", f"but its write by {who(failed)} failed; {doubt_failures([failed])}"
    if precedes(read, write):
        return "value from the future", f"but {who(write)} wrote it only from {called(write)} on"
    return None
