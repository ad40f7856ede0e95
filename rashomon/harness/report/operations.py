"""Reads the operations of a history for display. Unlike the checkers' reader, it accepts malformed histories.

The checkers use the stricter `rashomon.checking.history.operations`.

This module also abbreviates a long list in a finding's proof to the elements that matter.

[… 21 more, "r0-23", "r0-23", … 34 more]
["r0-2", "r0-3", … 53 more, "r1-7", "r0-41"] without "r0-1"
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import groupby, starmap
from typing import Any

import msgspec

from rashomon.checking.history.events import HARNESS, NEMESIS, Event
from rashomon.checking.history.flow_trials import TRIAL, Schedule, TrialResult
from rashomon.checking.history.formats.jepsen import RETURNING
from rashomon.checking.history.operations import PROCESS_TYPES, TRANSACTION, TXN
from rashomon.checking.history.values import as_list, show_steps
from rashomon.harness.report.text import as_integer, plain_text, value_text

OUTCOMES = ("ok", "fail", "info")
OUTCOME_NAMES = {"ok": "ok", "fail": "fail", "info": "unknown outcome"}
"""The name that reports show for each outcome of an operation."""

_MAX_WHOLE_LENGTH = 100
_MAX_SHOWN = 6
_MAX_ELEMENT_LENGTH = 40
_SHOWN_AT_EACH_END = 2


@dataclass(slots=True, unsafe_hash=True)  # never modified, but a frozen dataclass is five times as slow to create
class DisplayedOperation:
    """One client operation, with its values formatted as strings for display. Times are nanoseconds since the run began."""

    process: str
    f: str
    key: str | None
    outcome: str
    """The outcome: `ok`, `fail` or `info`. An operation that never completed has the outcome `info`."""
    call: int
    returned: int | None
    """The time at which the operation's completion was recorded, or None if it never completed."""
    value: str | None
    result: str | None
    """The result as JSON text, or None if the operation has no result. A null result is the string `null`."""
    error: str | None
    replica: str | None
    index: int | None
    """The index of the invocation in the history."""
    name: str = ""
    """The name that a finding's text uses for this transaction, such as `T1`. Empty for other operations."""
    before: tuple[str, ...] = ()
    """The names of the transactions that this transaction must precede."""
    attempts: int = 1
    """How often the client sent the operation. `replica` received the last attempt."""
    first_replica: str | None = None
    """The replica that received the first attempt."""
    span: str = ""
    """The operation's position in a history without timestamps, such as `line 3 - 4`. Its times are then only an order."""
    statements: tuple[str, ...] = ()
    """The SQL of a finding's transaction."""

    @property
    def is_transaction(self) -> bool:
        return self.f in (TRANSACTION, TXN)

    @property
    def client(self) -> str:
        """The name that the text of a finding uses for the process, such as `p3`."""
        return f"p{self.process}" if self.process.isdecimal() else self.process

    @property
    def label(self) -> str:
        """A short description of the operation, such as `write 17`, `read → 17` or `T1: r x 17; append y 18`."""
        return self._label(None)

    @property
    def label_with_key(self) -> str:
        """The label with the operation's key, such as `write x 17`."""
        return self._label(self.key)

    def _label(self, key: str | None) -> str:
        if self.is_transaction:
            return f"{self.name}: {self.value}" if self.name else self.value or ""
        text = " ".join(part for part in (self.f, key, self.value) if part is not None)
        return text if self.result is None else f"{text} → {self.result}"

    @property
    def retries(self) -> str:
        """A phrase such as `3 attempts, first sent to n1`. Empty if the operation was sent only once."""
        attempts = f"{self.attempts} attempts" if self.attempts > 1 else ""
        first = f"first sent to {self.first_replica}" if self.first_replica not in (None, self.replica) else ""
        return ", ".join(filter(None, (attempts, first)))


def read_operations(events: Iterable[Event]) -> list[DisplayedOperation]:
    """Return the client operations of a history, ordered by invocation time."""
    return sorted(starmap(display_operation, pair_leniently(events)), key=lambda operation: operation.call)


def pair_leniently(events: Iterable[Event]) -> Iterator[tuple[Event, Event]]:
    """Yield each invocation with its completion, which is empty if there is none. Other events are skipped."""
    pending: dict[str, Event] = {}
    for event in events:
        process = event.get("process")
        if (
            process in (NEMESIS, HARNESS)
            or not isinstance(process, PROCESS_TYPES)
            or as_integer(event.get("time")) is None
        ):
            continue
        invocation = pending.pop(str(process), None)
        if event.get("type") == "invoke":
            if invocation is not None:
                yield invocation, {}
            pending[str(process)] = event
        elif invocation is not None and event.get("type") in OUTCOMES:
            yield invocation, event
    for invocation in pending.values():
        yield invocation, {}


def operation_of_finding(operation: dict[str, Any], proof: Sequence[dict[str, Any]]) -> DisplayedOperation:
    """Convert an operation of a finding whose operations are `proof` (see `rashomon.checking.checkers.result.Finding`)."""
    invoked, completed = ({**operation, "time": operation.get(name)} for name in ("call", "return"))
    displayed = display_operation(invoked, completed)
    result = displayed.result and (abbreviate_result(operation, proof) or displayed.result)
    # A null `result` can mean a read of null, or no result at all.
    has_result = operation.get("result") is not None or (displayed.outcome == "ok" and displayed.f in RETURNING)
    return replace(
        displayed,
        result=result if has_result else None,
        name=plain_text(operation.get("name", ""), 20),
        before=tuple(plain_text(name, 20) for name in as_list(operation.get("before"))),
        statements=tuple(plain_text(line, 600) for line in as_list(operation.get("statements"))),
        span=plain_text(operation.get("span") or "", 60),
    )


def display_operation(invoked: Event, completed: Event) -> DisplayedOperation:
    value, result = _value_and_result(invoked, completed)
    return DisplayedOperation(
        process=plain_text(invoked.get("process"), 40),
        f=plain_text(invoked.get("f"), 60),
        key=_optional(invoked.get("key"), 200) or None,
        outcome=completed["type"] if completed.get("type") in OUTCOMES else "info",
        call=as_integer(invoked.get("time")) or 0,
        returned=as_integer(completed.get("time")),
        value=value,
        result=result,
        error=_optional(completed.get("error"), 300),
        replica=_optional(completed.get("replica", invoked.get("replica")), 200),
        index=as_integer(invoked.get("index")),
        attempts=as_integer(completed.get("attempts")) or 1,
        first_replica=_optional(invoked.get("replica"), 200),
    )


def _value_and_result(invoked: Event, completed: Event) -> tuple[str | None, str | None]:
    """Format the argument and the result of an operation. The steps of a transaction include the values that it read."""
    value = invoked.get("value")
    if invoked.get("f") in (TRANSACTION, TXN):
        in_elle_form = completed.get("value") if completed.get("type") == "ok" else None
        return plain_text(show_steps(completed.get("result") or in_elle_form or value)), None
    if invoked.get("f") == TRIAL:
        with suppress(msgspec.ValidationError):  # another tool's operation may have the same name
            result = msgspec.convert(completed.get("result"), TrialResult | None)
            schedule = msgspec.convert(value, Schedule)
            return describe_schedule(schedule), (result and describe_statuses(result)) or None
    argument = None if value is None else value_text(value)
    return argument, value_text(completed["result"]) if "result" in completed else None


def describe_schedule(schedule: Schedule) -> str:
    """Describe a trial of a flow, as in "redeem held before `COMMIT`, while withdraw runs"."""
    actions = schedule.actions
    if schedule.fault is not None:
        text = f"{', '.join(actions)}: {schedule.fault_description}"
    elif schedule.hold is not None:
        other = actions[1] if len(actions) > 1 else "background work"
        text = f"{''.join(actions[:1])} held before {schedule.hold.quoted}, while {other} runs"
    else:
        text = f"{schedule.kind}: {', '.join(actions) or 'no action'}"
    return plain_text(text, 300)


def describe_statuses(result: TrialResult) -> str:
    return ", ".join(str(response.status or "none") for response in (*result.earlier_attempts, *result.responses))


def _optional(value: Any, limit: int) -> str | None:
    return None if value is None else plain_text(value, limit)


def abbreviate_result(read: Mapping[str, Any], proof: Sequence[Mapping[str, Any]]) -> str | None:
    """Return the text for the result of an operation in `proof`, or None if the result is not a long list."""
    if not isinstance(read.get("result"), list | tuple) or len(read["result"]) <= _MAX_SHOWN:
        return None
    elements = _texts(read["result"])
    if len(", ".join(elements)) <= _MAX_WHOLE_LENGTH:
        return None
    others = [operation for operation in proof if operation is not read and operation.get("key") == read.get("key")]
    written = _texts([operation["value"] for operation in others if operation.get("value") is not None])
    lists = [_texts(other["result"]) for other in others if isinstance(other.get("result"), list | tuple)]
    positions = _important_positions(elements, written, lists)
    parts: list[str] = []
    for is_shown, group in groupby(enumerate(elements), lambda item: item[0] in positions):
        texts = [text for _, text in group]
        parts += texts if is_shown else [f"… {len(texts):,} more"]
    # A written value may be a part of an element, such as the message in a pair of offset and message.
    is_flat = not any(text.startswith(("[", "{")) for text in (*elements, *written))
    absent = [text for text in dict.fromkeys(written) if is_flat and text not in elements][:_MAX_SHOWN]
    shortened = f"[{', '.join(parts)}]"
    return f"{shortened} without {', '.join(absent)}" if absent else shortened


def _important_positions(elements: Sequence[str], written: Sequence[str], lists: Sequence[Sequence[str]]) -> set[int]:
    """Return the positions of the values that the proof wrote, or else of repeated elements and of the first
    difference from each other list of the proof. If there are none, return the positions at both ends.
    """
    counts, size = Counter(elements), len(elements)
    positions = [position for position, text in enumerate(elements) if text in written]
    if not written:
        positions += [position for position, text in enumerate(elements) if counts[text] > 1][:_SHOWN_AT_EACH_END]
    for other in lists:
        common = min(size, len(other))
        positions.append(
            next((place for place in range(common) if elements[place] != other[place]), min(common, size - 1))
        )
    return {*positions[:_MAX_SHOWN]} or {*range(_SHOWN_AT_EACH_END), *range(size - _SHOWN_AT_EACH_END, size)}


def _texts(values: Sequence[Any]) -> list[str]:
    return [value_text(value, _MAX_ELEMENT_LENGTH) for value in values]
