"""Explains a value that an operation observed before it was written: never written, written later, or written by a
failed call.
"""

from __future__ import annotations

import json
from collections.abc import Iterable

from rashomon.checking.checkers.linearizable.explain.sentences.violation import Explanation, Violation
from rashomon.checking.checkers.models.shared.wording import failed_write_seen
from rashomon.checking.checkers.text.describe import called, doubt_failures, what
from rashomon.checking.history.operations import HistoryOperation, begin_of, calls_of, precedes, unrejected, with_value
from rashomon.checking.history.values import show

_FROM_THE_FUTURE = "A client observed a value before it was written."
_PAST = {
    "add": "added",
    "append": "appended",
    "enqueue": "enqueued",
    "push": "pushed",
    "send": "sent",
    "write": "wrote",
}


def explain_unwritten_value(
    violation: Violation, observer: HistoryOperation, value: object, write: str, seen: str
) -> Explanation | None:
    """Explain a value that `observer` saw before any client wrote it. Returns None if a client may have written it in
    time.

    `write` is the name of the operation that writes values. `seen` is a clause that describes the observation, without
    a final period, such as `p2 read 5 by 3.000 s`.
    """
    writes = [other for other in with_value(calls_of(violation.history, write), value) if other is not observer]
    effective = unrejected(writes, write)
    if effective:
        first = min(effective, key=begin_of)
        if not precedes(observer, first):
            return None
        sentence = f"{_FROM_THE_FUTURE}\n{seen}.\n{what(first)} did not begin until {called(first)}."
        return Explanation("value from the future", sentence, also_named=[first])
    failed = with_value(calls_of(violation.failed, write), value)
    for attempt in failed:
        if not precedes(observer, attempt):
            lines = [
                f"A client observed a value whose {write} had failed.",
                f"{what(attempt)} was reported as failed, so it must not take effect.",
                f"{seen}.",
                doubt_failures([attempt]),
            ]
            return Explanation("failed write seen", *lines, also_named=[attempt])
    for attempt in failed[:1]:
        sentence = f"{_FROM_THE_FUTURE}\n{seen}.\n{what(attempt)} did not begin until {called(attempt)}, and it failed."
        return Explanation("value from the future", sentence, also_named=[attempt])
    unwritten = f"A client observed a value that was never written.\n{seen}.\nNo client {_PAST[write]} {show(value)}."
    for attempt in writes:
        if precedes(observer, attempt):
            continue
        if write == "add":
            sentence = f"{unwritten}\n{what(attempt)} reported that it was already present."
            return Explanation("value from nowhere", sentence, also_named=[attempt])
        headline = f"A client observed a value whose {write} had been rejected."
        return Explanation("failed write seen", failed_write_seen(headline, attempt, f"{seen}."), also_named=[attempt])
    attempts = ((operation, operation.value) for operation in calls_of(violation.history, write))
    return explain_other_type(observer, value, attempts, unwritten) or Explanation("value from nowhere", unwritten)


def explain_other_type(
    observer: HistoryOperation, value: object, writes: Iterable[tuple[HistoryOperation, object]], sentence: str
) -> Explanation | None:
    """Add lines to the explanation of an unwritten value if the value was written with another type, such as `58` for
    `"58"`.

    `writes` contains each write with the value that it wrote. Returns None if no such write was called before
    `observer` returned.
    """
    text = _as_text(value)
    for write, written in writes:
        if (
            isinstance(written, str) != isinstance(value, str)
            and _as_text(written) == text
            and not precedes(observer, write)
        ):
            difference = f"The value of {what(write)} differs only in its type."
            hint = "Check that the client converts values in both directions."
            return Explanation("value from nowhere", f"{sentence}\n{difference}\n{hint}", also_named=[write])
    return None


def _as_text(value: object) -> str:
    """Format a value as a client might print it, in lowercase and without whitespace, since these vary between languages."""
    return "".join((value if isinstance(value, str) else json.dumps(value)).lower().split())
