"""Operations for display, read from any history, also from one that breaks the rules of histories.

Checkers read a history with `rashomon.harness.history.operations`, which is stricter.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from rashomon.harness.history.events import HARNESS, NEMESIS, Event
from rashomon.harness.history.operations import TRANSACTION
from rashomon.harness.history.values import show_steps
from rashomon.harness.report.text import as_integer, as_number, plain_text, value_text

OUTCOMES = ("ok", "fail", "info")
OUTCOME_NAMES = {"ok": "ok", "fail": "fail", "info": "unknown outcome"}
"""What people read."""


@dataclass(frozen=True)
class DisplayedOperation:
    """One operation of a client. Times are nanoseconds since the run began; values are texts, ready for display."""

    process: str
    f: str
    key: str | None
    outcome: str
    """`ok`, `fail` or `info`. An operation without a completion is `info`."""
    call: int
    returned: int | None
    """When the completion was recorded; None without a completion."""
    value: str | None
    result: str | None
    """None if there is no result; the text `null` for a result that is null."""
    error: str | None
    replica: str | None
    index: int | None
    """The index of the invocation in the history."""
    name: str = ""
    """What the sentence of a finding calls a transaction: `T1`."""
    before: tuple[str, ...] = ()
    """The transactions that it must come before, by their names."""

    @property
    def label(self) -> str:
        """`write 17`, `read → 17`, `T1: r x 17; append y 18`."""
        if self.f == TRANSACTION:
            return f"{self.name}: {self.value}" if self.name else self.value or ""
        text = self.f if self.value is None else f"{self.f} {self.value}"
        return text if self.result is None else f"{text} → {self.result}"


def read_operations(events: Iterable[Event]) -> list[DisplayedOperation]:
    """The clients' operations, ordered by the time of the call. Events that belong to no operation are skipped."""
    opened: dict[str, Event] = {}
    operations: list[DisplayedOperation] = []
    for event in events:
        process = event.get("process")
        if process in (NEMESIS, HARNESS) or not isinstance(process, int | str) or as_integer(event.get("time")) is None:
            continue
        name = plain_text(process, 40)
        before = opened.pop(name, None)
        if event.get("type") == "invoke":
            if before is not None:
                operations.append(_operation(name, before, None))
            opened[name] = event
        elif before is not None and event.get("type") in OUTCOMES:
            operations.append(_operation(name, before, event))
    operations.extend(_operation(name, event, None) for name, event in opened.items())
    return sorted(operations, key=lambda operation: operation.call)


def operation_of_finding(described: dict[str, Any]) -> DisplayedOperation:
    """Convert an operation of a finding (see `rashomon.harness.checkers.result.Finding`)."""
    outcome = described.get("type")
    result = described.get("result")
    steps = _steps(described, described)
    return DisplayedOperation(
        process=plain_text(described.get("process"), 40),
        f=plain_text(described.get("f"), 60),
        key=_optional(described.get("key"), 200),
        outcome=outcome if outcome in OUTCOMES else "info",
        call=as_integer(described.get("call")) or 0,
        returned=as_integer(described.get("return")),
        value=_value(described.get("value")) if steps is None else steps,
        result=value_text(result) if steps is None and (result is not None or _reads(described)) else None,
        error=_optional(described.get("error"), 300),
        replica=_optional(described.get("replica"), 40),
        index=as_integer(described.get("index")),
        name=plain_text(described.get("name", ""), 20),
        before=tuple(plain_text(name, 20) for name in described.get("before") or ()),
    )


def _reads(described: dict[str, Any]) -> bool:
    # In a finding, `result` is null both for a read of null and for no result: only an `ok` without a value is a read.
    return described.get("type") == "ok" and described.get("value") is None


def _operation(process: str, invoked: Event, completed: Event | None) -> DisplayedOperation:
    last = completed or {}
    steps = _steps(invoked, last)
    return DisplayedOperation(
        process=process,
        f=plain_text(invoked.get("f"), 60),
        key=_optional(invoked.get("key"), 200),
        outcome=last.get("type", "info"),
        call=as_integer(invoked.get("time")) or 0,
        returned=as_integer(last.get("time")),
        value=_value(invoked.get("value")) if steps is None else steps,
        result=value_text(last["result"]) if steps is None and "result" in last else None,
        error=_optional(last.get("error"), 300),
        replica=_optional(last.get("replica", invoked.get("replica")), 40),
        index=as_integer(invoked.get("index")),
    )


def _steps(invoked: Mapping[str, Any], completed: Mapping[str, Any]) -> str | None:
    """Return the steps of a transaction with what they read; None for any other operation."""
    if invoked.get("f") != TRANSACTION:
        return None
    return plain_text(show_steps(completed.get("result") or invoked.get("value")))


def _value(value: Any) -> str | None:
    return None if value is None else value_text(value)


def _optional(value: Any, limit: int) -> str | None:
    return None if value is None else plain_text(value, limit)


def last_time(events: Iterable[Event]) -> int:
    """The latest time in the history, in nanoseconds; 0 if it is empty."""
    return int(max((found for event in events if (found := as_number(event.get("time"))) is not None), default=0))
