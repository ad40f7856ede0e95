"""Keeps the gaps in a recorded history from being reported as violations.

A history can lack the result of a successful read, which then looks like a read of null. It can also lack the value of a
write, if clients choose their values while the operation runs. A violation counts only if it holds without these operations.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from rashomon.checking.checkers.model_choice import Locate
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.history.formats.jepsen import RETURNING
from rashomon.checking.history.functions import TAKES_VALUE
from rashomon.checking.history.operations import HistoryOperation, PairedOperations, begin_of, with_unknown_outcome

_POLLS = ("poll", "poll_all")
_RETURNS_POSITION = ("append", "send")


def check_what_was_recorded(
    record: PairedOperations, locate: Locate, check: Callable[[PairedOperations], CheckResult]
) -> CheckResult:
    """Check a history with `check`. The verdict is `unknown` if a missing result or value could explain the violations."""
    timed_out = {operation for operation in record.operations if operation.type == "info" and _lacks_value(operation)}
    if record.has_late_values and timed_out:
        # They may not have taken effect at all, and they did not write null.
        record = replace(
            record, operations=[operation for operation in record.operations if operation not in timed_out]
        )
    result = check(record)
    if result.verdict != "violation":
        return result
    changes = (operation for operation in record.operations if operation.f in TAKES_VALUE)
    are_values_late = record.has_late_values or all(operation.value is None for operation in changes)
    without_value = list(timed_out) if are_values_late else []
    without_value += filter(_has_value_as_result, record.operations)
    without_result = {operation for operation in record.operations if _lacks_result(operation)}
    if not without_value and not without_result:
        return result
    skipped_keys = {operation.key for operation in without_value}
    operations = [
        with_unknown_outcome(operation) if operation in without_result else operation
        for operation in record.operations
        if operation.key not in skipped_keys
    ]
    rest = check(replace(record, operations=operations))
    if rest.verdict == "violation":
        return rest
    first = min(without_value or without_result, key=begin_of)
    missing, advice = (
        ("value", "record it in the invocation, or in the field `value` of a row")
        if without_value
        else ("result", "record what it returned, even if that is null")
    )
    sentence = (
        f"{locate(first)}: the {missing} of this {first.f} was not recorded, and could explain what looks like a violation: "
        f"{advice}"
    )
    return undecided(result, sentence)


def _lacks_value(operation: HistoryOperation) -> bool:
    value = operation.value
    is_null = value is None or (operation.f == "cas" and isinstance(value, list) and value[1:] == [None])
    return is_null and operation.f in TAKES_VALUE


def _has_value_as_result(operation: HistoryOperation) -> bool:
    """Whether an operation has no value, but a result that may be the value that it wrote."""
    has_result = operation.result is not None and not isinstance(operation.result, bool)
    return has_result and _lacks_value(operation) and operation.f not in _RETURNS_POSITION


def _lacks_result(operation: HistoryOperation) -> bool:
    # The model `kafka` itself handles the polls in a list of micro-operations.
    is_single_poll = operation.f in _POLLS and not isinstance(operation.value, list)
    return operation.type == "ok" and not operation.has_result and (operation.f in RETURNING or is_single_poll)


def undecided(result: CheckResult, sentence: str) -> CheckResult:
    """Return `unknown` in place of a result, with the statistics that describe the history and not its apparent verdict."""
    names = ("operations", "ok", "crashed", "failed", "model", "seconds", "read_as")
    statistics = {name: result.statistics[name] for name in names if name in result.statistics}
    return CheckResult(result.checker, "unknown", sentence, statistics=statistics)
