"""Pairs the events of a history into operations. An invocation and its completion form one `HistoryOperation`.

When an operation can take effect depends on its type::

    ok      |======|           at one instant between its invocation and its completion
    info    |=============>    at any time after its invocation, or never, because the outcome is unknown
    fail                       never

The real-time order of operations is determined by the positions of their events in the history (`began` and `ended`),
not by their timestamps. Events are written under a lock, so their order is correct even if two timestamps are equal.
Timestamps are used only for display. If a history has only timestamps (see `set_positions_by_time`), operations with
equal times count as concurrent.
"""

from __future__ import annotations

import json
import math
import sys
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Any, Literal, TypeVar

from msgspec import Struct, structs

from rashomon.checking.history.events import FINAL_READS, HARNESS, NON_CLIENTS, BadHistory, Event
from rashomon.checking.history.functions import TAKES_VALUE
from rashomon.checking.history.message_counts import MESSAGES
from rashomon.checking.history.values import canonical, is_boolean_or_null

Outcome = Literal["ok", "info", "fail"]
_Item = TypeVar("_Item")
_Group = TypeVar("_Group")

TRANSACTION = "transaction"
"""The function name of a multi-key transaction, whose value is a list of steps: `[["r", "x", null], ["append", "y", 5]]`."""
FINAL = "final?"
"""The field that is true in the invocation of a final read, as in Maelstrom's histories."""
TXN = "txn"
"""Elle's function name for a transaction, and the default function in a history of transactions."""
PROCESS_TYPES = (int, str)
"""The types of a process. Evaluating `int | str` for each event would be slower."""


class AnonymousProcess(str):
    """The name that a reader gives to the process of an operation for which the history names no process."""

    __slots__ = ()


class HistoryOperation(Struct, eq=False, gc=False):
    """One client operation in a history, made from its invocation and its completion.

    An operation compares equal only to itself, and must not be modified after the history has been read.
    """

    # A `msgspec.Struct` is created three times faster than a dataclass. The garbage collector does not track it, which
    # is safe because its values never refer to an operation.

    process: int | str
    """The client that invoked the operation."""
    f: str
    """The name of the function that was called, such as `read` or `write`."""
    key: str
    """The key that the operation accessed, or "" if the history has no keys."""
    value: Any
    """The argument of the operation, such as the value to write."""
    result: Any
    """The value that the operation returned. None unless its type is `ok`."""
    type: Outcome
    """The outcome: `ok` (it took effect), `fail` (it certainly did not) or `info` (unknown)."""
    call_ns: int
    """The time of the invocation, in nanoseconds since the start of the run."""
    return_ns: int | None
    """The time of the completion in nanoseconds, or None if the outcome is unknown (`info`)."""
    replica: str | None
    """The replica to which the operation was last sent, or None if the history does not say."""
    index: int
    """The `index` field of the invocation event in the history."""
    began: int
    """The position of the invocation among all events. Positions, rather than times, define the real-time order."""
    ended: int | None
    """The position of the completion among all events. None if the outcome is unknown, since the operation stays pending."""
    error: str | None = None
    """The client's error message if the operation did not succeed."""
    is_final: bool = False
    """Whether the operation is a final read: the history marks it so, or it follows the start of a run's final reads."""
    has_result: bool = True
    """False if the operation succeeded, but its record has no result at all, which is not the same as a result of null."""

    def as_json(self) -> dict[str, Any]:
        """Return the operation as a JSON object, in the form in which findings list their operations."""
        error = {} if self.error is None else {"error": self.error}
        return {
            "process": self.process,
            "f": self.f,
            "key": self.key,
            "value": self.value,
            "result": self.result,
            "type": self.type,
            "replica": self.replica,
            "call": self.call_ns,
            "return": self.return_ns,
            "index": self.index,
            **error,
        }


@dataclass
class PairedOperations:
    """The operations of a history, in the order of their invocations."""

    operations: list[HistoryOperation] = field(default_factory=list)
    """The operations that are `ok` or `info`."""
    failed: list[HistoryOperation] = field(default_factory=list)
    """The operations that are `fail`. They are only needed to explain violations."""
    is_from_rows: bool = False
    """Whether the history was a table or list of whole operations. Such results may need `interpret_results`."""
    is_from_run: bool = False
    """Whether the history is known to be that of a Rashomon run, in which all final reads are marked."""
    notes: str = ""
    """How nonstandard column names and time units in a table or list were interpreted. Empty if there were none."""
    has_rounded_times: bool = False
    """Whether most rows begin and end at the same instant as another row, which hides their order."""
    has_times: bool = True
    """Whether the history has timestamps. If not, each event or row is given its index as its time in seconds."""
    has_invocations: bool = True
    """Whether the history records when operations began. If not, only the order within each process is known."""
    lines: Sequence[int] = field(default=(), repr=False, compare=False)
    """The line number on which each event or row ends. Empty if the history is not a file, or if several share a line."""
    is_from_programs: bool = False
    """Whether the history is that of a run of programs that speak Maelstrom's protocol."""
    has_processes: bool = True
    """Whether the history names the process of every successful operation. If not, such operations have their own processes."""
    has_late_values: bool = False
    """Whether some operation was invoked with null, and got its value only in its completion."""

    def with_failed(self) -> list[HistoryOperation]:
        """Return `operations`, followed by `failed`."""
        return [*self.operations, *self.failed]

    def counts(self) -> dict[str, int]:
        """Return the number of operations, in total and by outcome, under their names in a checker's statistics."""
        types = Counter(map(attrgetter("type"), self.operations))
        failed = len(self.failed)
        return {
            "operations": len(self.operations) + failed,
            "ok": types["ok"],
            "crashed": types["info"],
            "failed": failed,
        }


def pair_events(  # noqa: C901 (a hot loop, which avoids function calls for each event)
    events: Iterable[Event],
    wanted: Callable[[HistoryOperation], object] | None = None,
    *,
    finished: Callable[[HistoryOperation, int], None] | None = None,
    needs_invocations: bool = True,
) -> PairedOperations:
    """Pair each client's invocations with their completions. Events of the nemesis and the harness are skipped.

    `wanted` is called with each operation when it is invoked, and the operation is kept only if the result is true.
    `finished` is called with each operation and the index of its last event, as soon as no later event can change the
    operation. If `needs_invocations` is false, the history may consist only of completions, whose times need not be
    sorted.

    Raises `BadHistory` with the index of the event if a process completes an operation that it did not invoke, or
    invokes an operation while another is pending. Also raises it if an event lacks a field or if time goes backward.
    """
    pending_operations: dict[Any, HistoryOperation] = {}
    """The pending operation of each process."""
    operations: list[HistoryOperation] = []
    last_time = 0
    are_final = counts_messages = has_late_values = has_anonymous = False
    first_uninvoked = ""
    """The error message to raise if an invocation appears in a history that began with only completions."""
    has_invocations = needs_invocations
    for position, event in enumerate(events):
        process = event.get("process")
        if process in NON_CLIENTS:
            are_final = are_final or (process == HARNESS and event.get("value") == FINAL_READS)
            counts_messages = counts_messages or (process == HARNESS and event.get("f") == MESSAGES)
            continue
        time = event.get("time", position)
        if not isinstance(time, int) or (time < last_time and has_invocations):
            raise BadHistory(f"{_event_name(event, position)}: {describe_decreasing_time(time, last_time)}")
        last_time = time
        kind = event.get("type")
        if kind == "invoke":
            if first_uninvoked:
                raise BadHistory(first_uninvoked)
            has_invocations = True
            if process in pending_operations:
                raise BadHistory(
                    f"{_event_name(event, position)}: process {process} invokes an operation while its operation from event "
                    f"{pending_operations[process].index} is pending: a process can have only one pending operation"
                )
            operation = _start_operation(event, position, time)
            if are_final or (FINAL in event and event[FINAL] is True):
                operation.is_final = True
            pending_operations[process] = operation
            if wanted is None or wanted(operation):
                operations.append(operation)
        elif kind in ("ok", "fail", "info"):
            completed = pending_operations.pop(process, None)
            if not has_invocations:
                first_uninvoked = first_uninvoked or _describe_uninvoked(event, position)
                completed = _start_operation(event, position, time)
                operations.append(completed)
            if completed is None or completed.f != event.get("f", completed.f):
                raise BadHistory(_describe_uninvoked(event, position))
            complete(completed, kind, event.get("result"), event.get("replica"), position, time, event.get("error"))
            if kind == "ok":
                completed.has_result = "result" in event
                has_anonymous = has_anonymous or isinstance(process, AnonymousProcess)
                if (value := event.get("value")) is not completed.value and fills_in(
                    completed.f, completed.value, value
                ):
                    completed.value = value
                    has_late_values = True
            if finished is not None:
                finished(completed, event.get("index", position))
        else:
            raise BadHistory(f"{_event_name(event, position)}: type {kind!r} is not one of invoke, ok, fail, info")
    if finished is not None:
        for operation in pending_operations.values():
            finished(operation, operation.index)
    record = without_failed(operations)
    record.has_invocations = not first_uninvoked
    record.is_from_run = are_final
    record.is_from_programs = counts_messages
    record.has_late_values = has_late_values
    record.has_processes = not has_anonymous
    return record


def fills_in(f: object, invoked: Any, completed: Any) -> bool:
    """Return whether a completion's value replaces a null in its invocation: a write of null that completes with 5."""
    if invoked is None:
        return isinstance(f, str) and f.lower() in TAKES_VALUE and not is_boolean_or_null(completed)
    return (
        invoked != completed
        and type(invoked) is type(completed) is list
        and str(f).lower() == "cas"
        and len(invoked) == len(completed)
        and all(old is None or old == new for old, new in zip(invoked, completed, strict=True))
    )


def with_unknown_outcome(operation: HistoryOperation) -> HistoryOperation:
    """Return a copy of an operation that has no response."""
    return structs.replace(operation, type="info", result=None, return_ns=None, ended=None)


def describe_decreasing_time(time: object, previous: object) -> str:
    """Return the error message for a time that is earlier than a previous one."""
    return f"time {time!r} follows {previous!r}: time must not go backward (if logs were merged, sort their events by time)"


def describe_missing_processes(level: str) -> str:
    """Return the error message for a history without processes, if `level` is about the order within each process."""
    return (
        f"{level} cannot be checked, because it depends on the order within each process, and not every operation names its "
        "process: add the column or field `process`, with the client that sent the operation"
    )


def _describe_uninvoked(event: Event, position: int) -> str:
    process, f = event.get("process"), event.get("f")
    return f"{_event_name(event, position)}: process {process} completes {f!r}, which it did not invoke"


def without_failed(operations: list[HistoryOperation]) -> PairedOperations:
    """Wrap a list of operations in `PairedOperations`, moving those of type `fail` into its `failed` list."""
    failed = [operation for operation in operations if operation.type == "fail"]
    if failed:
        operations = [operation for operation in operations if operation.type != "fail"]
    return PairedOperations(operations, failed)


BYTES_PER_OPERATION = 400
"""The approximate memory use of one `HistoryOperation`, including its values."""


def pair_events_in_parts(
    events: Sequence[Event], partition: Callable[[HistoryOperation], str], max_operations: int
) -> Iterator[PairedOperations]:
    """Yield the operations of a long history in batches, to limit memory use.

    `partition` maps an operation to a group, such as its key. All operations of a group are in the same batch. A batch
    has at most `max_operations` operations, unless a single group has more. A short history is one batch.

    The events are read once to count each group's operations, and once more for each batch. Raises `BadHistory` like
    `pair_events`.
    """
    if len(events) <= 2 * max_operations:
        yield pair_events(events)
        return
    counts: Counter[str] = Counter()
    pair_events(events, lambda operation: counts.update((partition(operation),)))
    part_by_partition: dict[str, int] = {}
    part = size = 0
    for name, count in counts.items():
        if size and size + count > max_operations:
            part = part + 1
            size = 0
        part_by_partition[name] = part
        size += count
    for number in range(part + 1):
        yield pair_events(events, lambda operation, number=number: part_by_partition[partition(operation)] == number)  # type: ignore[misc]


def _event_name(event: Event, position: int) -> str:
    return f"event {event.get('index', position)}"


def _start_operation(event: Event, position: int, time: int) -> HistoryOperation:
    process, f = event.get("process"), event.get("f")
    if not isinstance(process, PROCESS_TYPES) or type(process) is bool:
        raise BadHistory(f"{_event_name(event, position)}: process {process!r} is neither a number nor a name")
    if not isinstance(f, str):
        raise BadHistory(f"{_event_name(event, position)}: the `f` field {f!r} is not the name of a function")
    key = event.get("key", "")
    if type(key) is not str:
        key = json.dumps(key, sort_keys=True)
    value = event.get("value")
    replica = event.get("replica")
    index = event.get("index", position)
    # There may be a million operations, but there are few different functions, keys and replicas.
    if type(f) is str:
        f = sys.intern(f)
    if type(replica) is str:
        replica = sys.intern(replica)
    key = sys.intern(key)
    if type(index) is int and index == position:
        position = index  # sharing one int object saves 30 MB per million operations
    # Keyword arguments would take half a second more for a million operations.
    return HistoryOperation(process, f, key, value, None, "info", time, None, replica, index, position, None)


def complete(
    operation: HistoryOperation,
    kind: str,
    result: Any,
    replica: str | None,
    position: int,
    time: int,
    error: Any = None,
) -> None:
    """Update an operation with the data of its completion event, whose type `kind` is `ok`, `fail` or `info`."""
    if replica is not None and replica != operation.replica:
        operation.replica = replica
    if error is not None and kind != "ok":
        operation.error = sys.intern(error) if type(error) is str else str(error)  # many operations have the same error
    if kind == "ok":
        operation.type = "ok"
        operation.result = result
    elif kind == "fail":
        operation.type = "fail"
    else:
        return
    operation.return_ns = time
    operation.ended = position


def set_positions_by_time(intervals: Sequence[HistoryOperation]) -> list[HistoryOperation]:
    """Derive the positions of operations from their times, and return the operations in order of invocation.

    If times are equal, invocations come before completions, so that the operations are concurrent. Raises `BadHistory`
    if an operation returns before it is invoked.
    """
    endpoints: list[tuple[int, int, int]] = []
    """For each call and return: its time, 0 for a call or 1 for a return, and the index of the operation."""
    for number, operation in enumerate(intervals):
        endpoints.append((operation.call_ns, 0, number))
        if operation.return_ns is not None:
            if operation.return_ns < operation.call_ns:
                raise BadHistory(
                    f"operation {number} of process {operation.process} returns at {operation.return_ns}, before its "
                    f"invocation at {operation.call_ns}"
                )
            endpoints.append((operation.return_ns, 1, number))
    endpoints.sort()
    for position, (_, is_return, number) in enumerate(endpoints):
        operation = intervals[number]
        if is_return:
            operation.ended = position
        else:
            operation.began = operation.index = position
            operation.ended = None
    return in_call_order(intervals)


NEVER = math.inf


def begin_of(operation: HistoryOperation) -> int:
    """Return the position of an operation's invocation."""
    return operation.began


def end_of(operation: HistoryOperation | None) -> float:
    """Return the position of an operation's completion, or `NEVER` if its outcome is unknown or the operation is None."""
    return NEVER if operation is None or operation.ended is None else operation.ended


def precedes(first: HistoryOperation, second: HistoryOperation) -> bool:
    """Whether the first operation had returned when the second one was called."""
    return first.ended is not None and first.ended < second.began


def in_call_order(operations: Iterable[HistoryOperation]) -> list[HistoryOperation]:
    """Return the operations in the order of their invocations."""
    return sorted(operations, key=begin_of)


def proof_as_json(operations: Iterable[HistoryOperation]) -> list[dict[str, Any]]:
    """Return the operations as a finding lists them."""
    return [operation.as_json() for operation in in_call_order(operations)]


def last_position(operations: Iterable[HistoryOperation]) -> int:
    """Return the position of the last event of the operations."""
    return max((operation.ended or operation.began for operation in operations), default=0)


def calls_of(operations: Iterable[HistoryOperation], *functions: str) -> list[HistoryOperation]:
    """Return the operations that call one of the functions, whatever their outcome."""
    return [operation for operation in operations if operation.f in functions]


def successes_of(operations: Iterable[HistoryOperation], *functions: str) -> list[HistoryOperation]:
    """Return the `ok` operations, including those that returned false. If functions are given, only their calls count."""
    return [
        operation for operation in operations if operation.type == "ok" and (not functions or operation.f in functions)
    ]


def unrejected(operations: Iterable[HistoryOperation], *functions: str) -> list[HistoryOperation]:
    """Return the calls of the functions, except those that returned false."""
    return [operation for operation in operations if operation.f in functions and operation.result is not False]


def with_value(operations: Iterable[HistoryOperation], value: object) -> list[HistoryOperation]:
    """Return the operations whose value is equal as JSON to the given one."""
    wanted = canonical(value)
    return [operation for operation in operations if canonical(operation.value) == wanted]


def grouped(items: Iterable[_Item], key: Callable[[_Item], _Group]) -> defaultdict[_Group, list[_Item]]:
    """Group operations or other items by a function, and keep their order."""
    groups = defaultdict(list)
    for item in items:
        groups[key(item)].append(item)
    return groups


def last_return_ns(operations: Iterable[HistoryOperation]) -> int | None:
    """Return when the last of the operations with a known outcome returned."""
    return max((operation.return_ns for operation in operations if operation.return_ns is not None), default=None)


def indexed(operations: Iterable[HistoryOperation]) -> dict[int, HistoryOperation]:
    """Return the operations by their `index`, which a translated or weakened copy shares with its original."""
    return {operation.index: operation for operation in operations}


@dataclass(frozen=True)
class OutcomeTotals:
    """How many operations had each outcome. An operation without a completion counts as `info`."""

    ok: int = 0
    fail: int = 0
    info: int = 0

    @property
    def unsuccessful(self) -> int:
        return self.fail + self.info

    @property
    def total(self) -> int:
        return self.ok + self.fail + self.info

    def by_outcome(self) -> dict[str, int]:
        return {"ok": self.ok, "fail": self.fail, "info": self.info}


@dataclass(frozen=True)
class OperationCounts(OutcomeTotals):
    """The number of operations with each outcome, in total and per function."""

    by_function: dict[str, OutcomeTotals] = field(default_factory=dict)


def count_operations(events: Iterable[Event]) -> OperationCounts:
    """Count the clients' operations by outcome, in total and per function. An operation that never completed counts as
    `info`.
    """
    counts = Counter(
        (str(event.get("f")), str(event.get("type"))) for event in events if event.get("process") not in NON_CLIENTS
    )
    by_function = {}
    for f in sorted({f for f, _ in counts}):
        ok, fail = counts[f, "ok"], counts[f, "fail"]
        by_function[f] = OutcomeTotals(ok, fail, max(counts[f, "info"], counts[f, "invoke"] - ok - fail))
    totals = by_function.values()
    return OperationCounts(
        sum(total.ok for total in totals),
        sum(total.fail for total in totals),
        sum(total.info for total in totals),
        by_function,
    )
