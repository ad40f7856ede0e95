"""Parts of sentences about operations: the process, what it did, the replica, the time.

    f"{did(write)} by {returned(write)}"    p2 wrote 18 (n1) by 1.204 s
    f"{what(write)} at {called(write)}"     p2's write of 18 (n1) at 1.201 s

A sentence names the time that proves its point: the return (`returned`) of an operation that came before others, and the call
(`called`) of an operation that came after them.

How many digits tell the times apart is known only when the sentence is whole: `round_times` rounds them. `Finding` and
`CheckResult` call it.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import Any

from rashomon.harness.history.operations import HistoryOperation
from rashomon.harness.history.values import show


def who(operation: HistoryOperation) -> str:
    """The process: `p7`, or its name."""
    return f"p{operation.process}" if isinstance(operation.process, int) else operation.process


def via(operation: HistoryOperation) -> str:
    """The replica that answered, or was asked last: ` (n3)`."""
    return f" ({operation.replica})" if operation.replica else ""


def what(operation: HistoryOperation) -> str:
    """The operation as a noun: `p2's write of 18 (n1)`."""
    if operation.f == "cas":
        name = f"cas {change(operation)}"
    else:
        name = operation.f if operation.value is None else f"{operation.f} of {show(operation.value)}"
    return f"{who(operation)}'s {name}{via(operation)}"


def change(operation: HistoryOperation) -> str:
    """The values of a compare-and-set: `17 -> 18`."""
    return f"{show(operation.value[0])} -> {show(operation.value[1])}"


def did(operation: HistoryOperation) -> str:
    """The operation as a sentence: `p2 wrote 18 (n1)`, `p7 read 17 (n3)`."""
    return f"{who(operation)} {_verb_phrase(operation)}{via(operation)}"


_MAX_LENGTH = 60
_MAX_ERROR_LENGTH = 100
_MAX_ERRORS = 2
_PAST = {
    "write": "wrote",
    "put": "put",
    "append": "appended",
    "enqueue": "enqueued",
    "push": "pushed",
    "add": "added",
    "remove": "removed",
}
_PAST_WITH_RESULT = {"read": "read", "get": "read", "dequeue": "dequeued", "pop": "popped"}


def _verb_phrase(operation: HistoryOperation) -> str:
    f, value, result = operation.f, operation.value, operation.result
    if f == "cas":
        if result is False:
            return f"was refused its cas {change(operation)}"
        return f"replaced {change(operation)} by cas"
    if f in ("dequeue", "pop") and result is None and operation.type == "ok":
        return "found nothing to " + f
    if f in _PAST_WITH_RESULT and value is None and operation.type == "ok":
        return f"{_PAST_WITH_RESULT[f]} {seen(result)}"
    if f == "delete":
        return "deleted it" if result is not False else "found nothing to delete"
    if f == "acquire":
        if operation.type != "ok":
            return "asked for the lock"
        if result is False:
            return "was refused the lock"
        return "was given the lock" + ("" if result in (None, True) else f" with the token {show(result)}")
    if f == "release":
        return "was refused its release" if result is False else "released the lock"
    if f == "contains" and operation.type == "ok":
        return f"{'found' if result else 'did not find'} {show(value)}"
    if f in _PAST and value is not None:
        extra = "" if result is None or operation.type != "ok" else f", which returned {show(result)}"
        return f"{_PAST[f]} {show(value)}{extra}"
    request = f if value is None else f"{f} of {show(value)}"
    if operation.type != "ok":
        return f"asked for {request}"
    return f"was answered {show(result)} to {request}"


def seen(value: Any) -> str:
    """A value that was read. A long value is cut in the middle, since appended values differ at their end."""
    text = show(value, 10**9)
    return text if len(text) <= _MAX_LENGTH else f"{text[:12]}...{text[-(_MAX_LENGTH - 15) :]}"


REENTRANT_LOCK = (
    "if a holder may take this lock again, check it with the model rashomon.harness.checkers.models.lock:ReentrantLock"
)


def doubt_failures(failed: Sequence[HistoryOperation]) -> str:
    """Ask whether operations that count as failed certainly did nothing, with the errors for which the client says so."""
    errors = [show(error, _MAX_ERROR_LENGTH) for error in dict.fromkeys(one.error for one in failed) if error]
    if not errors:
        return "the history says that nothing happened then (fail): is that certain?"
    others = [f"{len(errors) - _MAX_ERRORS} other errors"] if len(errors) > _MAX_ERRORS else []
    what = "a failure" if len(errors) == 1 else "failures"
    named = " and ".join([*errors[:_MAX_ERRORS], *others])
    return f"the client calls {named} {what} that did nothing (not_done): is that certain?"


_TIME = re.compile(r"\0(-?\d+)\0")
"""A time that is not rounded yet, in nanoseconds. Values that clients saw are JSON, which has no such character."""


def seconds(nanoseconds: int) -> str:
    """Return a time for a sentence that `round_times` completes."""
    return f"\0{nanoseconds}\0 s"


def round_times(sentence: str, are_compared: bool = True) -> str:
    """Round the times of a sentence to milliseconds.

    If they are compared, those that would look equal get as many digits as tell them apart.
    """
    times = {int(time) for time in _TIME.findall(sentence)}

    def show(time: int, digits: int) -> str:
        return f"{time / 1e9:.3f}" if digits == 3 else f"{Decimal(time).scaleb(-9):.{digits}f}"

    def replace(found: re.Match[str]) -> str:
        time = int(found[1])
        alike = [one for one in times if show(one, 3) == show(time, 3)] if are_compared else [time]
        digits = next(digits for digits in range(3, 10) if len({show(one, digits) for one in alike}) == len(alike))
        return show(time, digits)

    return _TIME.sub(replace, sentence)


_WHOLE_SECONDS = re.compile(r'"[^"]{0,40}?\d\.0+ s[^" ]*"|(?<![\w.])(?P<seconds>\d+)\.0(?:00)? s\b')
"""A whole number of seconds as `round_times` writes it. The first alternative skips a short string value that ends like one."""


def replace_whole_seconds(sentence: str, replacement: Callable[[int], str]) -> str:
    """Replace each time in a finished sentence that is a whole number of seconds. The words around the times do not matter."""
    return _WHOLE_SECONDS.sub(lambda time: replacement(int(time["seconds"])) if time["seconds"] else time[0], sentence)


def called(operation: HistoryOperation) -> str:
    return seconds(operation.call_ns)


def returned(operation: HistoryOperation) -> str:
    return "an unknown time" if operation.return_ns is None else seconds(operation.return_ns)


def span(operation: HistoryOperation) -> str:
    """The interval: `1.000 s to 2.000 s`, or `from 1.000 s, outcome unknown`."""
    if operation.return_ns is None:
        return f"from {called(operation)}, outcome unknown"
    return f"{called(operation)} to {returned(operation)}"
