"""Interprets the results in a history: errors that were recorded as results, and results that were recorded as values."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Any

from rashomon.harness.history.events import HARNESS, NEMESIS, Event
from rashomon.harness.history.formats.jepsen import RETURNING, ResultTracker
from rashomon.harness.history.formats.text import BadLine
from rashomon.harness.history.functions import RETURNS_VALUE
from rashomon.harness.history.operations import PairedOperations, fills_in
from rashomon.harness.history.values import canonical, show

TAKES_NO_VALUE = RETURNS_VALUE | {"delete", "acquire", "release"}
RETURNS_NO_TEXT = frozenset(
    ("write", "put", "append", "cas", "delete", "add", "remove", "contains", "enqueue", "push", "acquire", "release")
)
_NEVER_RETURN_FALSE = frozenset(("put", "append", "enqueue", "push"))
"""The functions that never return false in any built-in model, so that a result of false indicates an error."""
_ACKNOWLEDGED = frozenset(("ok", "success", "done"))
_ERROR = re.compile(
    r"time[sd]?[ _-]?out|error|exception|fail|refused|reset|unavailable|unreachable|abort|cancel|broken pipe|closed|lost",
    re.IGNORECASE,
)
"""Matches an error word anywhere in a result. It is used only for functions that do not return strings."""
_ERROR_OF_READ = re.compile(
    r"time[sd]?[ _-]?out|error|failed|\w*(error|exception)\b.*|connection (refused|reset|closed).*",
    re.IGNORECASE | re.DOTALL,
)
"""Matches a read result that consists entirely of an error message.

This pattern is stricter than `_ERROR`, because a read may legitimately return a string.
"""
_MAX_NOTES_LENGTH = 200


def interpret_results(record: PairedOperations, initial: Any = None, write_may_return_false: bool = True) -> None:
    """Normalize the results of operations that were read from rows, for the functions of the built-in models.

    An operation's outcome becomes unknown if its result is an error such as `timeout`, or is false for a function that
    cannot return false. A read's result is not treated as an error if it contains a string that was written, or that is
    part of the `initial` value. If no read has a result, the `value` of each read is used as its result.
    """
    reads = [operation for operation in record.operations if operation.f.lower() in RETURNS_VALUE]
    if any(read.value is not None for read in reads) and all(read.result is None for read in reads):
        for read in reads:
            read.value, read.result = None, read.value if read.type == "ok" else None
            read.has_result = True
    _interpret_delete_counts(record)
    written: set[str] | None = None
    for operation in record.operations:
        result = operation.result
        if type(result) not in (str, dict, bool):
            continue
        f = operation.f.lower()
        if result is False:
            is_error = f in _NEVER_RETURN_FALSE or (f == "write" and not write_may_return_false)
        elif f in RETURNS_NO_TEXT:
            is_error = is_error_result(result)
            if f not in ("cas", "contains") and str(result).strip().casefold() in _ACKNOWLEDGED:
                operation.result = None
        elif f in RETURNS_VALUE and type(result) is str and _ERROR_OF_READ.fullmatch(result):
            if written is None:
                written = {text for other in (*record.operations, *record.failed) for text in _strings_in(other.value)}
                written.update(_strings_in(initial))
            is_error = not any(text in result for text in written)
        else:
            continue
        if is_error:
            operation.type, operation.result, operation.error = "info", None, str(result)
            operation.return_ns = operation.ended = None
            note = f"result {show(result)} = unknown outcome"
            if note not in record.notes and len(record.notes) < _MAX_NOTES_LENGTH:
                record.notes += f"{'; ' if record.notes else ''}{note}"


def _interpret_delete_counts(record: PairedOperations) -> None:
    """Convert the counts that the deletes of a key-value store return. A number that never varies may be a status instead."""
    deletes = [
        operation
        for operation in record.operations
        if type(operation.result) is int and operation.f.lower() == "delete"
    ]
    if {delete.result for delete in deletes} == {0, 1} and any(other.f.lower() == "put" for other in record.operations):
        for delete in deletes:
            delete.result = bool(delete.result)
        record.notes += f"{'; ' if record.notes else ''}result 1 of a delete = the key existed"


def is_error_result(result: Any) -> bool:
    """Return whether a result looks like an error, such as `timeout` or `{"ok": false, "error": "timeout"}`.

    Use this only for functions that do not return strings.
    """
    if isinstance(result, dict):
        return any(
            is_error_result(value)
            or (value is False if name.lower() in _ACKNOWLEDGED else bool(value) and is_error_result(name))
            for name, value in result.items()
        )
    return isinstance(result, str) and _ERROR.search(result) is not None


def _strings_in(value: Any) -> Iterator[str]:
    """Yield all nonempty strings in a possibly nested JSON value."""
    if isinstance(value, str) and value:
        yield value
    elif isinstance(value, list | tuple | dict):
        for part in value.values() if isinstance(value, dict) else value:
            yield from _strings_in(part)


def has_results_as_values(events: Iterable[Event]) -> bool:
    """Return whether the events follow Jepsen's convention, in which a completion's `value` is the result and `result`
    is unused.
    """
    pending_values: dict[Any, Any] = {}
    has_result_as_value = False
    for event in events:
        process = event.get("process")
        if process in (NEMESIS, HARNESS) or not isinstance(process, int | str):
            continue
        if "result" in event:
            return False
        if event.get("type") == "invoke":
            pending_values[process] = event.get("value")
        elif process in pending_values:
            value = pending_values.pop(process)
            is_cas = event.get("type") == "ok" and event.get("f") == "cas"
            returns_value = event.get("type") == "ok" and str(event.get("f")) in RETURNING
            if is_cas or ("value" in event and (returns_value or canonical(event["value"]) != canonical(value))):
                has_result_as_value = True
    return has_result_as_value


def add_result(event: Event, results: ResultTracker) -> Event:
    """Convert a Jepsen-style event to Rashomon's form, with separate `value` and `result`. Only client events are changed."""
    if event.get("process") in (NEMESIS, HARNESS):
        return event
    return results.add_result({"process": None, "type": None, "f": None, **event})


def reject_changed_value(line: int, event: Event, pending_values: dict[Any, Any]) -> None:
    """Raise `BadLine` if a completion's `value` differs from its invocation's, since a result there would be misread."""
    process = event.get("process")
    if process in (NEMESIS, HARNESS) or not isinstance(process, int | str):
        return
    if event.get("type") == "invoke":
        pending_values[process] = event.get("value")
    elif process in pending_values:
        value = pending_values.pop(process)
        is_changed = "value" in event and canonical(event["value"]) != canonical(value)
        if is_changed and not fills_in(event.get("f"), value, event["value"]):
            raise BadLine(
                line,
                f"an operation with the value {show(value)} completes with the value {show(event['value'])}: put the "
                "returned value in `result`",
            )
