"""Reduces a history to what clients experienced: when each operation was called, when it ended, and whether it succeeded.

The `availability` and `requirements` checkers measure failovers, outages and latency from these records.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any

from msgspec import Struct

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.history.events import FINAL_READS, HARNESS, NEMESIS, RESOURCE, WORK_OVER, Event
from rashomon.checking.history.operation_errors import OperationError
from rashomon.checking.history.operations import HistoryOperation, pair_events
from rashomon.node.machine import Operation


class ClientCall(Struct, gc=False):
    """The timing and outcome of an operation. Times are nanoseconds since the start of the run."""

    called: int
    ended: int
    """When the client got a response or gave up. For an operation that never completed, the end of the workload."""
    is_write: bool
    succeeded: bool
    changed_nothing: bool
    """Whether this is a successful write that left the state unchanged, such as a `cas` that did not match."""
    replica: str | None
    """The replica that received the last attempt."""
    error: str
    invocation: int
    """The position of the invocation in the history."""
    completion: int | None

    @property
    def duration(self) -> int:
        return self.ended - self.called

    @property
    def timed_out(self) -> bool:
        return bool(self.error) and OperationError.parse(self.error).is_timeout

    @property
    def hit_client_bug(self) -> bool:
        """Whether the operation ended with an error in the client's own code, so that the system may have served it."""
        return bool(self.error) and OperationError.parse(self.error).may_be_client_bug

    def as_operation(self, history: Sequence[Event]) -> HistoryOperation:
        """Read the complete operation from the history."""
        positions = [self.invocation] if self.completion is None else [self.invocation, self.completion]
        paired = pair_events([history[position] for position in positions])
        return (paired.operations or paired.failed)[0]


def read_calls(
    history: Sequence[Event],
    options: CheckOptions,
    with_final_reads: bool = False,
    is_wanted: Callable[[int, int], bool] = lambda called, ended: True,
) -> Iterator[ClientCall]:
    """Yield the operations of the workload in the order in which they ended. `is_wanted` selects them by their times."""
    pending: dict[Any, tuple[int, Event]] = {}
    time = 0
    for position, event in enumerate(history):
        process = event.get("process")
        if process == HARNESS and not with_final_reads and event.get("value") in (WORK_OVER, FINAL_READS):
            break
        time = int(event["time"])
        if process in (NEMESIS, HARNESS) or event.get("replica") == RESOURCE:
            continue
        if event["type"] == "invoke":
            pending[process] = position, event
        elif (started := pending.pop(process, None)) and is_wanted(started[1]["time"], time):
            yield _make_call(*started, position, event, options)
    for position, invocation in pending.values():
        yield _make_call(position, invocation, None, {**invocation, "time": time}, options)


def _make_call(
    began: int, invocation: Event, ended: int | None, completion: Event, options: CheckOptions
) -> ClientCall:
    operation = Operation(f=invocation["f"], key=invocation.get("key", ""), value=invocation.get("value"))
    is_write = not options.is_read(operation)
    succeeded = completion["type"] == "ok"
    changed_nothing = False
    if is_write and succeeded and options.model is not None:
        (completed,) = pair_events([invocation, completion]).operations
        changed_nothing = options.model.problem(completed) is None and options.model.pure(completed)
    replica = completion.get("replica")
    error = str(completion.get("error") or "")
    called, returned = int(invocation["time"]), int(completion["time"])
    return ClientCall(called, returned, is_write, succeeded, changed_nothing, replica, error, began, ended)
