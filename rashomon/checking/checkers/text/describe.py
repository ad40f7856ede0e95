"""Formats operations and times for use in the text of findings.

    f"{did(write)} by {returned(write)}"    p2 wrote 18 (n1) by 1.204 s
    f"{what(write)} at {called(write)}"     p2's write of 18 (n1) at 1.201 s

A finding should give the time that proves its claim. Use the return time (`returned`) for an operation that precedes
others, and the call time (`called`) for an operation that follows them.

Times are inserted as placeholders, because the number of digits needed to distinguish them depends on the whole text.
`Finding` and `CheckResult` call `round_times` to replace the placeholders.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import Any

from rashomon.checking.history.operations import HistoryOperation
from rashomon.checking.history.values import show, single_line
from rashomon.common.text import shorten


def who(operation: HistoryOperation) -> str:
    """Return the name of the operation's client process: `p7` for process 7, or the name itself if it is a string."""
    return f"p{operation.process}" if isinstance(operation.process, int) else single_line(operation.process)


def via(operation: HistoryOperation) -> str:
    """Format the replica that the operation was last sent to, as in ` (n3)`. Returns an empty string if it is unknown."""
    return f" ({single_line(operation.replica)})" if operation.replica else ""


def what(operation: HistoryOperation) -> str:
    """Format an operation as a noun phrase: `p2's write of 18 (n1)`."""
    if operation.f == "cas":
        name = f"cas {change(operation)}"
    else:
        name = operation.f if operation.value is None else f"{operation.f} of {show(operation.value)}"
    return f"{who(operation)}'s {single_line(name)}{via(operation)}"


def change(operation: HistoryOperation) -> str:
    """Format the expected and the new value of a compare-and-set: `17 -> 18`."""
    return f"{show(operation.value[0])} -> {show(operation.value[1])}"


def did(operation: HistoryOperation) -> str:
    """Format an operation as a clause in the past tense: `p2 wrote 18 (n1)`, `p7 read 17 (n3)`."""
    return f"{who(operation)} {single_line(_verb_phrase(operation))}{via(operation)}"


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
            return f"had its cas {change(operation)} rejected"
        return f"replaced {change(operation)} by cas"
    if f in ("dequeue", "pop") and result is None and operation.type == "ok":
        return "found nothing to " + f
    if f in _PAST_WITH_RESULT and value is None and operation.type == "ok":
        return f"{_PAST_WITH_RESULT[f]} {seen(result)}"
    if f == "delete":
        return "deleted it" if result is not False else "found nothing to delete"
    if f == "acquire":
        if operation.type != "ok":
            return "requested the lock"
        if result is False:
            return "was denied the lock"
        return "acquired the lock" + ("" if result in (None, True) else f" with the token {show(result)}")
    if f == "release":
        return "had its release rejected" if result is False else "released the lock"
    if f == "contains" and operation.type == "ok":
        return f"{'found' if result else 'did not find'} {show(value)}"
    if f in _PAST and value is not None:
        extra = "" if result is None or operation.type != "ok" else f", which returned {show(result)}"
        return f"{_PAST[f]} {show(value)}{extra}"
    request = f if value is None else f"{f} of {show(value)}"
    if operation.type != "ok":
        return f"requested {request}"
    return f"received {show(result)} in response to {request}"


def seen(value: Any) -> str:
    """Format a value that was read. A long value keeps its end, where appended values differ, and a list whole elements."""
    text = show(value, 10**9)
    if isinstance(value, list) and len(text) > _MAX_LENGTH and (end := text[-_MAX_LENGTH + 4 :].partition(", ")[2]):
        return f"[..., {end}"
    return shorten(text, _MAX_LENGTH, end=_MAX_LENGTH - 15)


DELETED_KEY_RETURNED = "A deleted key came back."
REENTRANT_LOCK = (
    "if the holder is allowed to acquire this lock again, check the history with the model rashomon:ReentrantLock"
)


def doubt_failures(failed: Sequence[HistoryOperation]) -> str:
    """Return a hint, as complete sentences, that the client may have recorded operations as failed although they took
    effect.

    The hint quotes the errors of the `failed` operations, if they have any.
    """
    errors = [
        show(error, _MAX_ERROR_LENGTH) for error in dict.fromkeys(operation.error for operation in failed) if error
    ]
    if not errors:
        return (
            "If the client is untested, check that it records `fail` only for operations that certainly had no effect."
        )
    others = [f"{len(errors) - _MAX_ERRORS} other errors"] if len(errors) > _MAX_ERRORS else []
    listed = " and ".join([*errors[:_MAX_ERRORS], *others])
    means = "means" if len(errors) == 1 else "mean"
    return (
        f"If the client is untested, check that {listed} always {means} that the operation had no effect (`not_done`)."
    )


_TIME = re.compile(r"\0(-?\d+)\0")
"""Matches the placeholder for a time in nanoseconds that has not been rounded yet.

The placeholder is delimited by NUL characters. These cannot occur in a value, because values are formatted as JSON.
"""


def seconds(nanoseconds: int) -> str:
    """Return a placeholder for a time, with its unit. `round_times` later replaces it with a number of seconds."""
    return f"\0{nanoseconds}\0 s"


def round_times(sentence: str, are_compared: bool = True) -> str:
    """Replace the time placeholders in a text with seconds, rounded to milliseconds.

    If `are_compared` is true, different times that would round to the same number get enough digits to distinguish
    them.
    """
    times = {int(time) for time in _TIME.findall(sentence)}

    def show(time: int, digits: int) -> str:
        return f"{time / 1e9:.3f}" if digits == 3 else f"{Decimal(time).scaleb(-9):.{digits}f}"

    def replace(match: re.Match[str]) -> str:
        time = int(match[1])
        alike = [other for other in times if show(other, 3) == show(time, 3)] if are_compared else [time]
        digits = next(digits for digits in range(3, 10) if len({show(other, digits) for other in alike}) == len(alike))
        return show(time, digits)

    return _TIME.sub(replace, sentence)


_WHOLE_SECONDS = re.compile(r'"[^"]{0,40}?\d\.0+ s[^" ]*"|(?<![\w.])(?P<seconds>\d+)\.0(?:00)? s\b')
"""Matches a whole number of seconds in the format of `round_times`, such as `3.000 s`.

The first alternative matches a short quoted string that ends the same way, so that such values can be skipped.
"""


def replace_whole_seconds(sentence: str, replacement: Callable[[int], str]) -> str:
    """Replace each time in a finished text that is a whole number of seconds with `replacement(seconds)`."""
    return _WHOLE_SECONDS.sub(lambda time: replacement(int(time["seconds"])) if time["seconds"] else time[0], sentence)


def called(operation: HistoryOperation) -> str:
    return seconds(operation.call_ns)


def returned(operation: HistoryOperation) -> str:
    return "an unknown time" if operation.return_ns is None else seconds(operation.return_ns)


def span(operation: HistoryOperation) -> str:
    """Format the call and return times of an operation: `1.000 s to 2.000 s`, or `from 1.000 s, outcome unknown`."""
    if operation.return_ns is None:
        return f"from {called(operation)}, outcome unknown"
    return f"{called(operation)} to {returned(operation)}"
