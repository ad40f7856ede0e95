"""Finds the write that produced a value, for registers with unique values."""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from typing import Any

from rashomon.checking.checkers.anomalies import Anomaly
from rashomon.checking.checkers.models.shared.wording import failed_or_rejected, failed_write_seen
from rashomon.checking.checkers.text.describe import called, what
from rashomon.checking.history.functions import READS, SETS_VALUE, WRITES
from rashomon.checking.history.operations import NEVER, HistoryOperation, end_of, precedes
from rashomon.checking.history.values import canonical, is_array

NO_VALUE = object()
"""A sentinel for the value read or written by an operation that did not read or write a value."""


def written_value(operation: HistoryOperation) -> Any:
    """Return the value that an operation wrote, or may have written, or `NO_VALUE`."""
    if operation.type == "ok" and operation.result is False:
        return NO_VALUE
    return _attempted_value(operation)


def canonical_written(operation: HistoryOperation) -> Hashable:
    """Return `written_value` in its canonical form, or `NO_VALUE`."""
    value = written_value(operation)
    return NO_VALUE if value is NO_VALUE else canonical(value)


def canonical_seen(operation: HistoryOperation) -> Hashable:
    """Return the canonical value that a successful read or compare-and-set found in the register, or `NO_VALUE`."""
    if operation.type == "ok" and operation.f in READS:
        return canonical(operation.result)
    return canonical(operation.value[0]) if operation.f == "cas" and operation.result is True else NO_VALUE


def read_or_written(operation: HistoryOperation) -> Hashable:
    """Return the canonical value that an operation has read or written, or `NO_VALUE`."""
    return canonical(operation.result) if operation.f in READS else canonical_written(operation)


def first_sightings(operations: Iterable[HistoryOperation]) -> dict[Hashable, float]:
    """Return for each canonical value the earliest return of an operation that saw it."""
    seen_by: dict[Hashable, float] = {}
    for operation in operations:
        if (value := canonical_seen(operation)) is not NO_VALUE:
            seen_by[value] = min(seen_by.get(value, NEVER), end_of(operation))
    return seen_by


def rejected_writes(operations: Iterable[HistoryOperation]) -> dict[tuple[str, Hashable], HistoryOperation]:
    """Return the first write that failed or was rejected, by its key and its canonical value."""
    rejected = [operation for operation in operations if operation.result is False or operation.type == "fail"]
    attempts = ((write, _attempted_value(write)) for write in reversed(rejected))
    return {(write.key, canonical(value)): write for write, value in attempts if value is not NO_VALUE}


def _attempted_value(operation: HistoryOperation) -> Any:
    if operation.f in WRITES:
        return operation.value
    is_pair = is_array(operation.value) and len(operation.value) == 2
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
        if value is NO_VALUE and operation.f in SETS_VALUE and operation.result is False:
            continue
        values = written.setdefault(operation.key, set())
        if value is NO_VALUE or value is None or canonical(value) in values:
            ambiguous.add(operation.key)
        else:
            values.add(canonical(value))
    return ambiguous


def problem_of_origin(
    read: HistoryOperation, write: HistoryOperation | None, failed: HistoryOperation | None, observation: str
) -> tuple[Anomaly, str] | None:
    """Return the anomaly and the text of a finding if no valid write explains a read, and None otherwise.

    `write` is the operation that wrote the value, and `failed` is a failed or rejected attempt to write it. Either can be None.
    `observation` is a clause that describes the read, such as `p2 read 5 by 3.000 s`.
    """
    if write is None:
        if failed is None or precedes(read, failed):
            return "value from nowhere", f"A read returned a value that was never written.\n{observation}."
        headline = f"A read returned a value whose write had {failed_or_rejected(failed)}."
        return "failed write seen", failed_write_seen(headline, failed, f"{observation}.")
    if precedes(read, write):
        began = f"{what(write)} did not begin until {called(write)}."
        return "value from the future", f"A read returned a value before it was written.\n{observation}.\n{began}"
    return None
