"""Groups the errors that the operations of a history ended with, and counts those that no fault explains.

A fault may confuse the answers for a while after its healing. So its errors are excused until the replica has carried out an
operation of the same function again.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

from rashomon.harness.history.events import HARNESS, NEMESIS, Event
from rashomon.harness.history.operation_errors import OperationError

READING_FUNCTIONS = frozenset({"read", "contains", "dequeue"})
"""The functions that find nothing where nothing was written."""
_MOST_CHARACTERS = 150


@dataclass
class ErrorCount:
    """How many operations of one function ended with one kind of error."""

    f: str
    error: str
    """Its class, or all of its text if that names none."""
    place: str
    """The line of the client's file, `client.py:14`; empty if it isn't known."""
    is_mistake: bool
    """Whether it is a mistake of the client."""
    message: str
    """Its most frequent message."""
    while_connecting: bool = False
    """Whether it came while the connection was opened, so that the operation was never sent."""
    count: int = 0
    without_fault: int = 0
    """How many of them came while no fault was active."""
    of_missing_keys: int = 0
    """How many of these asked for a key to which nothing was written yet."""
    messages: Counter[str] = field(default_factory=Counter)
    """How often each message came."""

    @property
    def typical(self) -> OperationError:
        """The error with its most frequent message."""
        return OperationError(self.error, self.message, self.place, self.is_mistake, self.while_connecting)

    @property
    def text(self) -> str:
        """`IndexError (client.py:14): list index out of range`"""
        return str(self.typical._replace(is_mistake=False))

    def as_json(self) -> dict[str, Any]:
        """Return the error as `results.json` has it."""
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
    """Return the errors, and the functions that could say of a key that there is nothing."""
    counts: dict[tuple[str, str, str, bool, bool], ErrorCount] = {}
    texts: dict[tuple[str, str], tuple[ErrorCount, str]] = {}
    """The same, and the message, by their whole text: most texts come often."""
    found_nothing: set[str] = set()
    active: set[Any] = set()
    phase = 0
    """Grows by one with each event of a fault."""
    began: dict[Any, int] = {}
    """By process: the phase in which its open operation began."""
    works: set[tuple[Any, Any]] = set()
    """The functions that a replica has carried out since the last event of a fault."""
    written: set[str] = set()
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
            began[process] = phase
            if f not in READING_FUNCTIONS:
                written.add(str(event.get("key")))
        else:
            is_calm = not active and began.get(process) == phase
            is_missing = f in READING_FUNCTIONS and str(event.get("key")) not in written
            if kind == "ok":
                if is_calm:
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
            if is_calm and (phase == 0 or (f, event.get("replica")) in works):
                error.without_fault += 1
                error.of_missing_keys += is_missing and not error.typical.is_network_error
    for error in counts.values():
        error.message = error.messages.most_common(1)[0][0]
    return sorted(counts.values(), key=lambda error: -error.count), found_nothing


def _new_count(f: str, text: str) -> ErrorCount:
    error = OperationError.parse(text)
    name, message = _shorten(error.name), _shorten(error.message)
    return ErrorCount(f, name, error.place, error.is_mistake, message, error.while_connecting)


def _shorten(text: str) -> str:
    text = " ".join(text.split())
    return text if len(text) <= _MOST_CHARACTERS else f"{text[:_MOST_CHARACTERS]}..."
