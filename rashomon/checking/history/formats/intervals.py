"""Converts between operations that have call and return times, such as the rows of a table, and ordered events."""

from __future__ import annotations

import math
from collections.abc import Callable

from rashomon.checking.history.events import Event
from rashomon.checking.history.formats.jepsen import RETURNING
from rashomon.checking.history.formats.text import BadLine, in_seconds
from rashomon.checking.history.operations import (
    FINAL,
    AnonymousProcess,
    HistoryOperation,
    PairedOperations,
    in_call_order,
    set_positions_by_time,
    successes_of,
    without_failed,
)


def return_late(operation: HistoryOperation, operations: list[HistoryOperation]) -> None:
    """Postpone an operation's return as far as possible, because its recorded return time may be missing digits.

    It then returns when its process invokes the next operation, or else when the last operation of the history is
    invoked.
    """
    if operation.return_ns is not None:
        calls = [other.call_ns for other in operations]
        later_calls = [
            other.call_ns
            for other in operations
            if other.process == operation.process and other.call_ns > operation.call_ns
        ]
        operation.return_ns = max(operation.return_ns, min(later_calls, default=max(calls)))


def record_from_intervals(operations: list[HistoryOperation], line_of: Callable[[int], int]) -> PairedOperations:
    """Order operations by their call and return times, and return them as `PairedOperations`.

    Raises `BadLine` if two operations of one process overlap. `line_of` maps an index in `operations` to a line number.
    """
    last: dict[int | str, HistoryOperation] = {}
    ordered = sorted(operations, key=lambda operation: operation.call_ns)
    for operation in ordered:
        before = last.get(operation.process)
        if before is not None and before.return_ns is not None and before.return_ns > operation.call_ns:
            raise BadLine(
                line_of(operations.index(operation)),
                f"process {operation.process} calls {operation.f} at {in_seconds(operation.call_ns)}, while its {before.f} was "
                f"pending (from {in_seconds(before.call_ns)} to {in_seconds(before.return_ns)}): a process can have only one "
                "pending operation",
            )
        last[operation.process] = operation
    record = without_failed(set_positions_by_time(ordered))
    record.has_processes = not any(
        isinstance(operation.process, AnonymousProcess) for operation in successes_of(ordered)
    )
    return record


def events_of(record: PairedOperations) -> list[Event]:
    """Convert operations back into an ordered list of invocation and completion events.

    An operation that never returned gets an `info` event just before the next operation of its process, or at the end.
    """
    operations = in_call_order(record.with_failed())
    end = max((operation.return_ns or operation.call_ns for operation in operations), default=0)
    next_call: dict[int | str, tuple[float, int]] = {}
    """The position and time of each process's next invocation."""
    placed: list[tuple[float, int, Event]] = []
    """The position, time and content of each event that has been generated so far."""
    for operation in reversed(operations):
        event: Event = {"process": operation.process, "f": operation.f, "value": operation.value}
        event |= {"key": operation.key} if operation.key else {}
        event |= {"replica": operation.replica} if operation.replica else {}
        event |= {FINAL: True} if operation.is_final else {}
        completion = {"type": operation.type, **event}
        returns_null = operation.has_result and operation.f.lower() in RETURNING
        if operation.type == "ok" and (operation.result is not None or returns_null):
            completion["result"] = operation.result
        if operation.ended is None or operation.return_ns is None:
            ended, time = next_call.get(operation.process, (math.inf, end))
            ended -= 0.5  # positions are whole numbers
        else:
            ended, time = operation.ended, operation.return_ns
        placed.append((ended, time, completion))
        placed.append((operation.began, operation.call_ns, {"type": "invoke", **event}))
        next_call[operation.process] = operation.began, operation.call_ns
    placed.sort(key=lambda entry: entry[0])
    return [{"index": index, "time": time, **event} for index, (_, time, event) in enumerate(placed)]
