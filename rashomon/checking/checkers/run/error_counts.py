"""Groups the errors of the operations in a history, and counts the errors that no fault explains.

A fault can still cause errors for a while after it is healed. So errors are attributed to the fault until an operation
with the same function has succeeded on the same replica.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from rashomon.checking.history.events import HARNESS, NEMESIS, Event
from rashomon.checking.history.functions import READING
from rashomon.checking.history.operation_errors import OperationError
from rashomon.common.text import shorten

_UNAVAILABLE = 503
_OUTAGE_MARGIN_NS = 1_000_000_000
_MAX_TEXT_LENGTH = 150


@dataclass
class ErrorCount:
    """How many operations of one function ended with one kind of error."""

    f: str
    error: str
    """The name of the exception class, or the whole error text if it does not name a class."""
    place: str
    """The location of the error in the client's source, such as `client.py:14`. Empty if it is unknown."""
    is_mistake: bool
    """Whether the error indicates a bug in the client."""
    message: str
    """The most frequent message among these errors."""
    while_connecting: bool = False
    """Whether the error occurred while connecting, so that the operation was never sent."""
    count: int = 0
    without_fault: int = 0
    """The number of these errors that no fault explains: no fault was active, and the replica had recovered from the
    last fault.
    """
    last_ns: int = 0
    """The time of the last error that `without_fault` counts."""
    of_missing_keys: int = 0
    """The number of errors in `without_fault` that occurred while reading an unwritten key. Network errors are excluded."""
    messages: Counter[str] = field(default_factory=Counter)
    """The number of occurrences of each error message."""

    @property
    def typical(self) -> OperationError:
        """The error with its most frequent message."""
        return OperationError(self.error, self.message, self.place, self.is_mistake, self.while_connecting)

    @property
    def text(self) -> str:
        """The error as one line, such as `IndexError (client.py:14): list index out of range`."""
        return str(self.typical._replace(is_mistake=False))

    def as_json(self) -> dict[str, Any]:
        """Return the error count in the format of `results.json`."""
        return {
            "f": self.f,
            "error": self.error,
            "place": self.place,
            "text": self.text,
            "is_mistake": self.is_mistake,
            "count": self.count,
            "without_fault": self.without_fault,
            **({"while_connecting": True} if self.while_connecting else {}),
        }


def count_errors(history: Iterable[Event]) -> list[ErrorCount]:
    """Return the kinds of errors that operations ended with, the most frequent first."""
    return scan_errors(history)[0]


def scan_errors(history: Iterable[Event]) -> tuple[list[ErrorCount], set[str]]:
    """Return the error counts, and the read functions that succeeded at least once on a key that had not been written."""
    counts: dict[tuple[str, str, str, bool, bool], ErrorCount] = {}
    texts: dict[tuple[str, str], tuple[ErrorCount, str]] = {}
    """A cache of the error count and message for each function and error text, since most texts occur many times."""
    found_nothing: set[str] = set()
    active: set[Any] = set()
    phase = 0
    """The number of nemesis events so far."""
    start_phase_by_process: dict[Any, int] = {}
    works: set[tuple[Any, Any]] = set()
    """The (function, replica) pairs for which an operation has succeeded since the last nemesis event, with no fault
    active.
    """
    written: set[str] = set()
    served: set[tuple[Any, Any]] = set()
    """The (function, replica) pairs for which an operation has ever succeeded."""
    missing_key_errors: list[tuple[ErrorCount, Event]] = []
    first_times: dict[tuple[Any, bool], int] = {}
    """When each function first succeeded (True), and first did not (False)."""
    for event in history:
        process, kind, f = event.get("process"), event.get("type"), event.get("f")
        if process == NEMESIS:
            phase += 1
            works.clear()
            if kind == "invoke":
                active.add(event.get("number"))
            elif f == "heal" or kind == "fail":
                active.discard(event.get("number"))
        elif process == HARNESS:
            continue
        elif kind == "invoke":
            start_phase_by_process[process] = phase
            if f not in READING:
                written.add(str(event.get("key")))
        else:
            is_fault_free = not active and start_phase_by_process.get(process) == phase
            is_missing = f in READING and str(event.get("key")) not in written
            first_times.setdefault((f, kind == "ok"), event.get("time", 0))
            if kind == "ok":
                served.add((f, event.get("replica")))
                if is_fault_free:
                    works.add((f, event.get("replica")))
                if is_missing:
                    found_nothing.add(str(f))
                continue
            text = str(event.get("error"))
            if (str(f), text) not in texts:
                new = _new_count(str(f), text)
                group = new.f, new.error, new.place, new.is_mistake, new.while_connecting
                texts[str(f), text] = counts.setdefault(group, new), new.message
            error, message = texts[str(f), text]
            error.count += 1
            error.messages[message] += 1
            if is_fault_free and (phase == 0 or (f, event.get("replica")) in works):
                error.without_fault += 1
                if is_missing and not error.typical.is_network_error:
                    missing_key_errors.append((error, event))
                error.last_ns = event.get("time", 0)
    for error in counts.values():
        error.message = error.messages.most_common(1)[0][0]
    formed_at = _time_of_formation(first_times)
    missing_key_errors = [(error, event) for error, event in missing_key_errors if event.get("time", 0) >= formed_at]
    _count_missing_keys(missing_key_errors, served, counts.values())
    return sorted(counts.values(), key=lambda error: -error.count), found_nothing


def _time_of_formation(first_times: Mapping[tuple[Any, bool], int]) -> float:
    """Return the time of the first successful change if earlier changes have failed, and otherwise 0."""
    changes = [(time, is_ok) for (f, is_ok), time in first_times.items() if f not in READING]
    succeeded_at = min((time for time, is_ok in changes if is_ok), default=math.inf)
    return succeeded_at if any(time < succeeded_at for time, _ in changes) else 0


def _count_missing_keys(
    errors: Iterable[tuple[ErrorCount, Event]], served: set[tuple[Any, Any]], counts: Iterable[ErrorCount]
) -> None:
    """Count the errors for unwritten keys, unless the key cannot be their reason.

    A follower may reject every read that other replicas serve. Before the first election, writes get status 503 too.
    """
    working_functions = {f for f, _ in served}
    refusals = (error for error in counts if error.f == "write" and error.typical.http_status == _UNAVAILABLE)
    outage_ends = [error.last_ns + _OUTAGE_MARGIN_NS for error in refusals if error.without_fault]
    for error, event in errors:
        is_follower = error.f in working_functions and (error.f, event.get("replica")) not in served
        is_outage = error.typical.http_status == _UNAVAILABLE and any(event.get("time", 0) < end for end in outage_ends)
        if not (is_follower or is_outage):
            error.of_missing_keys += 1


def _new_count(f: str, text: str) -> ErrorCount:
    error = OperationError.parse(text)
    texts = (" ".join(text.split()) for text in (error.name, error.message))
    name, message = (shorten(text, _MAX_TEXT_LENGTH, start=_MAX_TEXT_LENGTH) for text in texts)
    return ErrorCount(f, name, error.place, error.is_mistake, message, error.while_connecting)
