"""Interprets the results in a history: errors that were recorded as results, and results that were recorded as values."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from typing import Any

from msgspec import structs

from rashomon.checking.history.events import NEMESIS, NON_CLIENTS, Event
from rashomon.checking.history.formats.jepsen import RETURNING, ResultTracker, take_key
from rashomon.checking.history.formats.text import BadLine
from rashomon.checking.history.functions import RETURNS_VALUE, TAKES_ELEMENT
from rashomon.checking.history.operations import (
    HistoryOperation,
    PairedOperations,
    fills_in,
    in_call_order,
    last_position,
)
from rashomon.checking.history.values import canonical, show

TAKES_NO_VALUE = RETURNS_VALUE | {"delete", "acquire", "release"}
RETURNS_NO_TEXT = frozenset(
    ("write", "put", "append", "cas", "delete", "add", "remove", "contains", "enqueue", "push", "acquire", "release")
)
_NEVER_RETURN_FALSE = frozenset(("put", "append", "enqueue", "push"))
"""The functions that never return false in any built-in model, so that a result of false indicates an error."""
_ACKNOWLEDGED = frozenset(("ok", "success", "done"))
_ERROR = re.compile(
    r"time[sd]?[ _-]?out|error|exception|fail|refused|reset|unavailable|unreachable|abort|cancel|broken pipe|closed|lost"
    r"|(?<!s)full|reject|denied|busy|overflow",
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
_EMPTY = re.compile(
    r"[\W_]*(err(or)?[\W_]*)?((the |asyncio\.)?(queue|stack)[\W_]*(is |was )?)?"
    r"(empty|exhausted|no[\W_]*(such[\W_]*)?(message|item|element|job)s?)[\W_]*(queue|stack)?(error|exception)?[\W_]*",
    re.IGNORECASE,
)
"""Matches a whole result or error that says that a queue was empty. `Empty reply from server` says something else."""
_NOT_FOUND = re.compile(
    r"not.?found|not.?exist|no.?such|missing|absent|key.?error|enoent|empty(?!.?(reply|response))|\b404\b",
    re.IGNORECASE,
)
_SERVER_NOT_FOUND = re.compile(r"no.?such.?host|(leader|primary|master|host|region|server).?not.?found", re.IGNORECASE)
_ERROR_PREFIX = re.compile(r"^\W*error\W+(?=\w)", re.IGNORECASE)
_UNAVAILABLE = re.compile(
    r"leader|primary|master|quorum|connect|network|socket|retry|again|overload|throttl|conflict|down|deadline|\b5\d\d\b"
    r"|\b(eof|epipe|429|moved|loading|locked|host|region|server|starting)\b|recovering|interrupt|session.?expired"
    r"|too.?many|rate.?limit|no.?route",
    re.IGNORECASE,
)
_SUCCESS = re.compile(
    r"\W*(ok|succe\w+|done|true|yes|ack\w*|(en)?queued|stored|written|created|updated|deleted|accepted|committed)\b.*"
    r"|20[014] .*|(insert 0|update) 1",
    re.IGNORECASE,
)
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
    interpret_empty_queues(record)
    # The resource that a lock protects rejects a write by returning false.
    write_may_return_false = write_may_return_false or any(other.f == "acquire" for other in record.operations)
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
                written = {text for other in record.with_failed() for text in _strings_in(other.value)}
                written.update(_strings_in(initial))
            is_error = not any(text in result for text in written)
        else:
            continue
        if is_error:
            operation.type, operation.result, operation.error = "info", None, str(result)
            operation.return_ns = operation.ended = None
            _add_note(record, f"result {show(result)} = unknown outcome")


def _add_note(record: PairedOperations, note: str) -> None:
    if note not in record.notes and len(record.notes) < _MAX_NOTES_LENGTH:
        record.notes += f"{'; ' if record.notes else ''}{note}"


def says_empty(f: str, text: Any) -> bool:
    """Return whether the result or the error of an operation says that a queue or a stack was empty."""
    return type(text) is str and f.lower() in TAKES_ELEMENT and _EMPTY.fullmatch(text) is not None


def interpret_empty_queues(record: PairedOperations) -> None:
    """Give the result null to the dequeues and pops that report an empty container by a failure or by a word."""
    worded = [take for take in record.operations if type(take.result) is str and says_empty(take.f, take.result)]
    if worded:
        written = {other.value for other in record.with_failed() if type(other.value) is str}
        for take in (take for take in worded if take.result not in written):
            _add_note(record, f"result {show(take.result)} = null")
            take.result = None
    failures = [take for take in record.failed if take.ended is not None and says_empty(take.f, take.error)]
    for take in failures:
        _add_note(record, f"error {show(take.error)} = result null")
    if failures:
        interpreted = with_null_results(record, failures)
        record.operations = interpreted.operations
        record.failed = interpreted.failed


def with_null_results(record: PairedOperations, reads: Collection[HistoryOperation]) -> PairedOperations:
    """Return a history in which some operations have instead returned null. One without a completion returns last."""
    converted = set(reads)
    everything = record.with_failed()
    last_time = max(operation.return_ns or operation.call_ns for operation in everything)
    successes = [
        structs.replace(read, type="ok", value=None, result=None, error=None, has_result=True)
        for read in everything
        if read in converted
    ]
    for position, read in enumerate((read for read in successes if read.ended is None), last_position(everything) + 1):
        read.ended = position
        read.return_ns = last_time
    others = (other for other in record.operations if other not in converted)
    operations = in_call_order([*others, *successes])
    return replace(record, operations=operations, failed=[other for other in record.failed if other not in converted])


def says_not_found(error: str | None) -> bool:
    """Return whether an error has the usual words for a missing key or an empty container."""
    return _NOT_FOUND.search(_SERVER_NOT_FOUND.sub("", error or "")) is not None


def says_unavailable(error: str) -> bool:
    """Return whether an error has the usual words for a request that could not be served."""
    return is_error_result(_ERROR_PREFIX.sub("", error)) or _UNAVAILABLE.search(error) is not None


def may_stand_for_null(result: Any) -> bool:
    """Return whether the result of a read is a word or an error code, rather than a number or an ID."""
    if type(result) is int:
        return result < 0 or result == 404
    return type(result) is str and (" " in result or not any(map(str.isdigit, result)))


def may_be_refusal(result: Any) -> bool:
    """Return whether the result of a change is a word or an error code, rather than an acknowledgment, an ID or a size."""
    return may_stand_for_null(result) and not _SUCCESS.fullmatch(str(result))


def _interpret_delete_counts(record: PairedOperations) -> None:
    """Convert the counts that the deletes of a key-value store return. A number that may be a status is no count."""
    deletes = [
        operation
        for operation in record.operations
        if type(operation.result) is int and operation.f.lower() == "delete"
    ]
    if not deletes or not any(other.f.lower() in ("put", "get", "append") for other in record.operations):
        return
    numbers = {delete.result for delete in deletes}
    put_results = [put.result for put in record.operations if put.f.lower() == "put" and put.type == "ok"]
    may_be_exit_code = numbers == {0} and not any(type(result) is str for result in put_results)
    if len(numbers) == 1 and numbers == {result for result in put_results if type(result) is int}:
        for delete in deletes:
            delete.result = None
    elif numbers <= {0, 1} and not may_be_exit_code:
        for delete in deletes:
            delete.result = bool(delete.result)
        meaning = "1 of a delete = the key existed" if 1 in numbers else "0 of a delete = the key did not exist"
        advice = " (if it is only a status, record no result)" if len(numbers) == 1 else ""
        _add_note(record, f"result {meaning}{advice}")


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
        process, kind, f = map(event.get, ("process", "type", "f"))
        if process in NON_CLIENTS or not isinstance(process, int | str):
            continue
        if "result" in event:
            return False
        if kind == "invoke":
            pending_values[process] = event.get("value")
        elif process in pending_values:
            value = pending_values.pop(process)
            is_cas = kind == "ok" and f == "cas"
            returns_value = kind == "ok" and str(f) in RETURNING
            if is_cas or ("value" in event and (returns_value or canonical(event["value"]) != canonical(value))):
                has_result_as_value = True
    return has_result_as_value


class EventConverter:
    """Converts the events of a JSON file or a Python list to Rashomon's form, with separate `key`, `value` and `result`."""

    def __init__(self, keyed: bool, follows_jepsen: bool) -> None:
        """`keyed` says that values are `[key value]` pairs, and `follows_jepsen` that a completion's value is its result."""
        self._keyed = keyed
        self._results = ResultTracker() if follows_jepsen else None
        self._pending_values: dict[Any, Any] = {}

    def convert(self, line: int, event: Event) -> Event:
        """Raises `BadLine` if a completion's `value` differs from its invocation's, and a result there would be misread."""
        process = event.get("process")
        if self._keyed and process != NEMESIS:
            take_key(line, event)
        if process in NON_CLIENTS:
            return event
        if self._results is not None:
            return self._results.add_result({"process": None, "type": None, "f": None, **event})
        if not isinstance(process, int | str):
            return event
        if event.get("type") == "invoke":
            self._pending_values[process] = event.get("value")
        elif process in self._pending_values:
            value = self._pending_values.pop(process)
            is_changed = "value" in event and canonical(event["value"]) != canonical(value)
            if is_changed and not fills_in(event.get("f"), value, event["value"]):
                raise BadLine(
                    line,
                    f"an operation with the value {show(value)} completes with the value {show(event['value'])}: put the "
                    "returned value in `result`",
                )
        return event
