"""Builds a `TransactionHistory` from a file or a list, using the readers in `rashomon.harness.history.formats`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from itertools import chain, islice
from operator import attrgetter
from typing import Any

from msgspec import structs

from rashomon.harness.checkers.isolation.recorder import TransactionCollector
from rashomon.harness.checkers.isolation.transactions import TransactionHistory
from rashomon.harness.errors import BadInput
from rashomon.harness.history.events import BadHistory
from rashomon.harness.history.formats import HistoryReader
from rashomon.harness.history.formats.python import record_from
from rashomon.harness.history.formats.rows import is_operation
from rashomon.harness.history.gc_pause import garbage_collection_paused
from rashomon.harness.history.operations import HistoryOperation, PairedOperations


def read_file(
    reader: HistoryReader, report: Callable[[int], None], whole: bool = True, initial: Any = None
) -> TransactionHistory:
    """Read the transactions in a file. `initial` is the initial value of registers. See `HistoryReader.read` for the rest."""
    recorder = TransactionCollector()
    with garbage_collection_paused():
        record = reader.read(report, whole, recorder)
        _require_steps(recorder, str(reader.path), initial)
        return recorder.finish(record, "line" if record.lines else "operation" if reader.has_intervals else "event")


def read_list(
    items: Iterable[Mapping[str, Any] | HistoryOperation], is_run: bool = False, initial: Any = None
) -> TransactionHistory:
    """Read the transactions in a list of operations or events. Raises `BadInput` if the list is malformed.

    If `is_run` is true, timestamps may be out of order, and findings identify transactions by process and time.
    """
    rest = iter(items)
    first = list(islice(rest, 1))
    recorder = TransactionCollector()
    with garbage_collection_paused():
        record = record_from(chain(first, rest), recorder, "any" if is_run else "sorted")
    if is_run:
        return recorder.finish(record, "")
    _require_steps(recorder, "the history", initial)
    has_events = any(isinstance(item, Mapping) and not is_operation(item) for item in first)
    return recorder.finish(record, "event" if has_events else "operation")


def transactions_from(record: PairedOperations, initial: Any = None) -> TransactionHistory:
    """Return the transactions among operations that are already paired, numbered in the order of their invocations."""
    recorder = TransactionCollector()
    for number, operation in enumerate(sorted([*record.operations, *record.failed], key=attrgetter("began"))):
        try:
            recorder.add(structs.replace(operation), number)
        except BadHistory as error:
            raise BadInput(f"operation {number} of the history: {error}") from error
    _require_steps(recorder, "the history", initial)
    return recorder.finish(replace(record, lines=()), "operation")


def _require_steps(recorder: TransactionCollector, name: str, initial: Any) -> None:
    """Raise `BadInput` if the history lacks steps on which the verdict depends."""
    if recorder.are_all_committed_empty:
        raise BadInput(f"{name}: no committed transaction has a step, so there is nothing to check: record their steps")
    try:
        recorder.resolve_unrecorded_writes(initial)
    except BadHistory as error:
        raise BadInput(f"{name}: {error}") from error
