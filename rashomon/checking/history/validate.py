"""Checks that a recorded history is well-formed. A malformed history proves neither a violation nor its absence.

- Events are numbered without gaps, have a known type and process, and their times never decrease.
- A process has at most one pending operation, completes only that operation, and invokes nothing after an unknown
  outcome.
- Each injection and healing by the nemesis completes once, after it began. Only an injected fault is healed.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from rashomon.checking.history.events import HARNESS, NEMESIS, Event

_TYPES = ("invoke", "ok", "fail", "info")
_SAME_FIELDS = ("f", "key", "value")
"""The fields that must be equal in an invocation and its completion."""
_MAX_SENTENCES = 20


def validate(events: Iterable[Event]) -> list[str]:
    """Return a message for each of the first 20 ways in which the history is malformed, followed by a count of any others."""
    validator = _Validator()
    problems = [
        f"event {event.get('index')!r}: {problem}"
        for position, event in enumerate(events)
        for problem in validator.add(position, event)
    ]
    if len(problems) > _MAX_SENTENCES:
        return [*problems[:_MAX_SENTENCES], f"and {len(problems) - _MAX_SENTENCES} more problems like these"]
    return problems


class _Validator:
    """Each method takes the next event, and yields its problems."""

    def __init__(self) -> None:
        self._time = 0
        self._pending: dict[int, Event] = {}
        """The invocation event of each process's pending operation."""
        self._retired: dict[int, Any] = {}
        """The processes that had an operation with an unknown outcome, each with the index of that operation's invocation."""
        self._nemesis: dict[tuple[str, Any], str] = {}
        """The state (`begun` or `completed`) of each nemesis action, keyed by `inject` or `heal` and the fault's number."""

    def add(self, position: int, event: Event) -> Iterator[str]:
        index, time = event.get("index"), event.get("time")
        if index != position or isinstance(index, bool):
            yield f"the event is at position {position} in the file: events are missing, repeated or out of order"
        if type(time) is not int or time < 0:
            yield f"its time is {time!r}, not a number of nanoseconds"
        elif time < self._time:
            yield f"time goes backward, from {self._time} to {time} ns"
        else:
            self._time = time

        kind, process = event.get("type"), event.get("process")
        if kind not in _TYPES:
            yield f"its type is {kind!r}, not one of {', '.join(_TYPES)}"
        elif process == HARNESS:
            return
        elif process == NEMESIS:
            yield from self._add_nemesis_event(event)
        elif type(process) is not int:
            yield f"its process is {process!r}, neither a number nor {NEMESIS!r} nor {HARNESS!r}"
        elif not isinstance(event.get("f"), str):
            yield f"its `f` field is {event.get('f')!r}, not the name of a function"
        elif kind == "invoke":
            yield from self._add_invocation(process, event)
        else:
            yield from self._add_completion(process, event)

    def _add_invocation(self, process: int, event: Event) -> Iterator[str]:
        if process in self._retired:
            yield f"process {process} continues although the outcome of its operation {self._retired[process]!r} is unknown"
        if process in self._pending:
            first = self._pending[process].get("index")
            yield f"process {process} begins an operation while its operation {first!r} is pending"
        self._pending[process] = event

    def _add_completion(self, process: int, event: Event) -> Iterator[str]:
        invocation = self._pending.pop(process, None)
        if invocation is None:
            yield f"process {process} completes an operation that it didn't begin"
            return
        if any(not _is_same(invocation.get(name), event.get(name)) for name in _SAME_FIELDS):
            completed = " ".join(repr(event.get(name)) for name in _SAME_FIELDS)
            yield f"process {process} completes a different operation ({completed}) than it began"
        if event["type"] == "info":
            self._retired[process] = invocation.get("index")

    def _add_nemesis_event(self, event: Event) -> Iterator[str]:
        f, number = event.get("f"), event.get("number")
        if f not in ("inject", "heal") or type(number) is not int:
            yield f"the nemesis event has `f` {f!r} and `number` {number!r}: expected inject or heal, and an integer"
            return
        state = self._nemesis.get((f, number))
        if event["type"] == "invoke":
            if state is not None:
                yield f"the nemesis begins to {f} fault {number} twice"
            if f == "heal" and ("inject", number) not in self._nemesis:
                yield f"the nemesis heals fault {number}, which it didn't inject"
            self._nemesis[f, number] = "begun"
        else:
            if state != "begun":
                how = "twice" if state == "completed" else "without having begun"
                yield f"the nemesis completes `{f}` of fault {number} {how}"
            self._nemesis[f, number] = "completed"


def _is_same(first: Any, second: Any) -> bool:
    """Return whether two values are equal and have the same type, so that `True` differs from `1`."""
    return type(first) is type(second) and bool(first == second)
