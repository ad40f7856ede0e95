"""Handles the special cases of reading a history of transactions.

Such a history goes through the same parsers as any other, with the same rules for rows, times, outcomes and overlapping
calls. The differences are:

- `f` and `process` may be missing, as in Elle's examples.
- Events may lack a time, or be slightly out of order, as in Jepsen's formats.
- The steps of an `ok` event are in its `result`, or else in its `value`.
- A history may have only completions, and a table may have no times. It is then unknown which transactions overlapped.
- A `StepCollector` consumes the steps during reading, because the lists that transactions read can add up to gigabytes.

In Elle's histories:

- The steps are taken from the `ok` event, which has the results of the reads. In an `invoke`, a read needs no value:
  `[:r :x]`.
- An `ok` may have more steps than its `invoke`, and may fill in the value of a write that was invoked with `nil`. It is
  rejected if it lacks a write of its `invoke`, or changes any other written value.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import chain, islice
from typing import Any, Protocol, TypeVar

from rashomon.checking.history.events import NON_CLIENTS, BadHistory, Event
from rashomon.checking.history.formats.jepsen import is_keyed_transaction, is_transaction
from rashomon.checking.history.formats.results import is_error_result
from rashomon.checking.history.formats.rows import find_field, has_steps_column
from rashomon.checking.history.formats.steps import READ_FUNCTIONS
from rashomon.checking.history.operations import TRANSACTION, TXN, AnonymousProcess, HistoryOperation
from rashomon.checking.history.values import show

ITEMS_TO_RECOGNIZE = 100
"""The number of initial events or operations that are inspected to decide whether a history contains transactions."""

_Item = TypeVar("_Item")


class StepCollector(Protocol):
    """Consumes the steps of each transaction as soon as its outcome is known, so that the reader need not keep them."""

    def clear(self) -> None:
        """Forget all transactions, because the history is read again from its beginning."""

    def add(self, operation: HistoryOperation, number: int) -> None:
        """Consume the operation's `value` and `result`, removing them from it. Raises `BadHistory` if they are not
        valid steps.

        `number` is the index of the operation's row or last event, counted from 0. The reader sets the operation's
        final times and positions later.
        """


def holds_transaction(item: object) -> bool:
    """Whether an event, an operation or a row is a transaction."""
    if isinstance(item, HistoryOperation):
        values = [item.value, item.result]
    elif isinstance(item, Mapping):
        fields = {find_field(str(name))[0]: value for name, value in item.items()}
        if has_steps_column(fields):
            return True
        values = [fields.get("value")]
    else:
        return False
    return any(is_transaction(value) or is_keyed_transaction(value) for value in values)


def look_for_transactions(items: Iterable[_Item]) -> tuple[bool, Iterable[_Item]]:
    """Return whether events or operations contain transactions, and an iterator over all items, including those inspected."""
    rest = iter(items)
    first = list(islice(rest, ITEMS_TO_RECOGNIZE))
    return any(map(holds_transaction, first)), chain(first, rest)


def describe_missing_steps(value: Any) -> str:
    """Return the error message for a value that should be a list of steps."""
    return (
        f'{show(value)} is not a transaction: expected a list of steps such as [["append", "x", 1], ["r", "y", null]]'
    )


def with_defaults(events: Iterable[Event]) -> Iterator[Event]:
    """Yield transaction events with a missing `f` or `process` filled in.

    A `[key steps]` value from `jepsen.independent` is converted to a plain list of steps. A transaction without a
    process gets a new process. Its completion must be the next event that has no process.
    """
    anonymous_count = 0
    is_anonymous_open = False
    for event in events:
        if not event.get("f"):
            event["f"] = TXN
        if event.get("time") in (None, -1):  # `jepsen.history` writes -1 for no time
            event.pop("time", None)
        if event.get("process") is None:
            is_invocation = event.get("type") == "invoke"
            if is_invocation and is_anonymous_open:
                raise BadHistory(
                    "concurrent transactions have no `process` field, so their completions can't be told apart: "
                    "give every event a process"
                )
            anonymous_count += not is_anonymous_open
            is_anonymous_open = is_invocation
            event["process"] = AnonymousProcess(f"client {anonymous_count}")
        if is_keyed_transaction(event.get("value")):
            outer_key, steps = event["value"]
            event["value"] = _with_outer_key(outer_key, steps)
            if is_transaction(event.get("result")):
                event["result"] = _with_outer_key(outer_key, event["result"])
        yield event


def _with_outer_key(outer_key: Any, steps: Iterable[Any]) -> list[Any]:
    """Prefix the key of each step with the transaction's key from `jepsen.independent`, so that keys are globally unique."""
    return [[f, [outer_key, key], *rest] for f, key, *rest in steps]


def with_results(events: Iterable[Event]) -> Iterator[Event]:
    """Yield transaction events with `result` set to the steps in each `ok` event. Raises `BadHistory` if steps are
    missing.
    """
    for event in events:
        kind = event.get("type")
        event["f"] = TXN  # only the steps matter, and a completion may name a different function than its invocation
        if kind in ("invoke", "ok") and event["process"] not in NON_CLIENTS:
            steps = event.get("value")
            if kind == "ok":
                steps = event["result"] = steps if event.get("result") is None else event["result"]
            if not isinstance(steps, list | tuple):
                raise BadHistory(f"event {event.get('index')}: {describe_missing_steps(steps)}")
        yield event


def with_invocations(events: Iterable[Event]) -> Iterator[Event]:
    """Yield transaction events, with a simultaneous invocation before each completion that has none."""
    pending: set[int | str] = set()
    for event in events:
        process = event["process"]
        if event.get("type") == "invoke":
            pending.add(process)
        elif process in pending:
            pending.remove(process)
        elif process not in NON_CLIENTS:
            yield {**event, "type": "invoke"}
        yield event


def with_unknown_outcome_if_error(operation: HistoryOperation) -> HistoryOperation:
    """Mark a transaction's outcome as unknown if its result is an error such as `timeout`, and return the transaction."""
    if is_error_result(operation.result):
        operation.error = str(operation.result)
        operation.type, operation.result, operation.return_ns = "info", None, None
    return operation


def collect_rows(
    operations: Iterable[HistoryOperation], collect: Callable[[HistoryOperation, int], None]
) -> Iterator[HistoryOperation]:
    """Pass each transaction of a table or list to `collect` together with its index, and then yield it."""
    for number, operation in enumerate(operations):
        collect(with_unknown_outcome_if_error(operation), number)
        yield operation


def as_elle_events(events: Iterable[Event], has_invocations: bool) -> Iterator[Event]:
    """Convert events that `events_of` generated from rows to Elle's form, in which only an `ok` event shows the values
    read.
    """
    for event in events:
        steps = event.pop("result", event["value"])
        if event["type"] != "ok" and is_transaction(steps):
            steps = [[f, key, None] if f.lower() in READ_FUNCTIONS else [f, key, *rest] for f, key, *rest in steps]
        if has_invocations or event["type"] != "invoke":
            yield {**event, "value": steps}


def renumbered_for_elle(events: Iterable[Event]) -> Iterator[Event]:
    """Yield events with consecutive indexes and with Elle's name for the function."""
    for index, event in enumerate(events):
        yield {**event, "index": index, "f": TXN if event["f"] == TRANSACTION else event["f"]}
