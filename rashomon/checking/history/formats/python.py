"""Reads a history from an in-memory Python list of operations or events."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from itertools import chain, count
from typing import Any

from msgspec import structs

from rashomon.checking.history.events import BadHistory, Event
from rashomon.checking.history.formats.intervals import record_from_intervals
from rashomon.checking.history.formats.jepsen import has_keys
from rashomon.checking.history.formats.results import (
    EventConverter,
    has_results_as_values,
)
from rashomon.checking.history.formats.rows import Rows, is_operation, with_documented_names, with_plain_values
from rashomon.checking.history.formats.text import BadLine
from rashomon.checking.history.formats.timestamps import TimeOrder, with_timestamps
from rashomon.checking.history.formats.transactions import StepCollector, collect_rows, with_defaults, with_results
from rashomon.checking.history.operations import HistoryOperation, PairedOperations, pair_events
from rashomon.checking.history.values import PLAIN_TYPES
from rashomon.common.errors import BadInput

_Item = Mapping[str, Any] | HistoryOperation

_EVENT_KEYS = ("process", "f", "key", "value", "result", "type", "time", "replica")
_NON_STEP_KEYS = ("process", "f", "type", "time", "replica")


def record_from(
    items: Iterable[_Item],
    collector: StepCollector | None = None,
    time_order: TimeOrder = "sorted",
) -> PairedOperations:
    """Build paired operations from a list of operations, or from a list of events in the order in which they happened.

    An operation is a mapping with these keys:

        f               the function
        call, return    times in seconds, as from `time.monotonic()`; `return` is None or missing if there was no response.
                        Dates, `time.monotonic_ns()` values, and names such as `call_ns` and `call_ms` are also accepted
        value, result   the argument and the return value
        key, replica    needed only if there are several keys or replicas
        process         the client; if missing, the operation gets a separate process
        type            "ok", "info" or "fail"; the default is "ok" if there is a `return`, and "info" otherwise
        error           why the operation did not succeed; this makes the outcome unknown unless the type is "fail"

    Events have the format of `rashomon.checking.history.events`, or Jepsen's format, in which a completion's `value` is
    the result. Every field must be convertible by `json_value`. Raises `BadInput` if the items are neither operations
    nor events.

    If `collector` is given, the operations are transactions, and their steps are passed to it.
    """
    rest = iter(items)
    first = next(rest, None)
    if first is None:
        return PairedOperations()
    all_items = chain([first], rest)
    try:
        if isinstance(first, HistoryOperation) or is_operation(_mapping(first, 0)):
            rows = Rows(are_transactions=collector is not None)
            record = record_from_intervals(_operations(all_items, rows, collector), lambda number: number)
            return record if isinstance(first, HistoryOperation) else rows.finish(record)
        if collector is None:
            events, has_times = with_timestamps(_events(all_items), time_order)
            record = pair_events(events)
        else:
            transactions = with_defaults(map(_copy_transaction, all_items, count()))
            events, has_times = with_timestamps(transactions, time_order, are_transactions=True)
            record = pair_events(with_results(events), finished=partial(_collect, collector), needs_invocations=False)
        record.has_times = has_times
        return record
    except BadLine as error:
        raise BadInput(f"operation {error.line} of the history: {error}") from error
    except BadHistory as error:
        raise BadInput(f"not a valid history: {error}") from error


def _operations(items: Iterable[_Item], rows: Rows, collector: StepCollector | None) -> list[HistoryOperation]:
    def as_operation(item: _Item, number: int) -> HistoryOperation:
        if not isinstance(item, HistoryOperation):
            return rows.operation(_mapping(item, number), number)
        # Copy it, because the collector removes the steps from the operation.
        return item if collector is None else structs.replace(item)

    made = map(as_operation, items, count())
    operations: list[HistoryOperation] = []
    try:
        for operation in made if collector is None else collect_rows(made, collector.add):
            operations.append(operation)
    except BadLine:
        raise
    except BadHistory as error:
        raise BadLine(len(operations), str(error)) from error
    return operations


def _copy_transaction(item: Any, number: int) -> Event:
    """Copy the event of a transaction. The collector converts its steps to plain values."""
    if type(item) is dict and PLAIN_TYPES.issuperset(map(type, map(item.get, _NON_STEP_KEYS))):
        return item.copy()
    return dict(with_plain_values(_mapping(item, number), _NON_STEP_KEYS, number))


def _collect(collector: StepCollector, operation: HistoryOperation, number: int) -> None:
    try:
        collector.add(operation, number)
    except BadHistory as error:
        raise BadHistory(f"event {number}: {error}") from error


def _mapping(item: object, number: int) -> Mapping[str, Any]:
    if not isinstance(item, Mapping):
        raise BadLine(
            number, f"{item!r:.80} is not a mapping such as {{'f': 'read', 'call': 1, 'return': 2, 'result': 7}}"
        )
    return item


def _events(items: Iterable[_Item]) -> Iterator[Event]:
    events = [dict(with_plain_values(_mapping(item, number), _EVENT_KEYS, number)) for number, item in enumerate(items)]
    keyed = has_keys(enumerate(events)) is True
    converter = EventConverter(keyed, keyed or has_results_as_values(events))
    for number, event in enumerate(events):
        yield converter.convert(number, with_documented_names(event))
