"""Reads transactions from a file, or from a list as a program has it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from itertools import chain
from pathlib import Path
from typing import Any

from msgspec import MsgspecError, Struct
from msgspec.json import Decoder

from rashomon.harness.checkers.isolation.events import EventRecorder
from rashomon.harness.checkers.isolation.recognize import is_transaction_table, raw_events
from rashomon.harness.checkers.isolation.recorder import Recorder
from rashomon.harness.checkers.isolation.table import read_table
from rashomon.harness.checkers.isolation.transactions import FAIL, INFO, OK, Transactions
from rashomon.harness.errors import BadInput
from rashomon.harness.history.events import BadHistory
from rashomon.harness.history.formats import HistoryReader
from rashomon.harness.history.formats.python import record_from
from rashomon.harness.history.formats.rows import is_operation
from rashomon.harness.history.formats.text import MAX_LINE_LENGTH, BadLine
from rashomon.harness.history.garbage import garbage_collection_paused
from rashomon.harness.history.operations import Operation, PairedOperations

_EVENTS_PER_REPORT = 4096
_OUTCOMES = {"ok": OK, "info": INFO, "fail": FAIL}


class _Event(Struct):
    """What matters of an event. Its names are those of `rashomon.harness.history.events`."""

    process: int | str
    type: str
    value: Any = None
    result: Any = None
    time: int | None = None
    replica: str | None = None


def read_file(reader: HistoryReader, report: Callable[[int], None]) -> Transactions:
    """Return the transactions in a file. Raises `BadInput`, with the line, if there are none.

    `report` is called now and then with the number of events so far.
    """
    if is_transaction_table(reader):
        try:
            return read_table(reader.file)
        except BadLine as error:
            raise BadInput(f"{reader.path}:{error.line}: {error}") from error
    with garbage_collection_paused():
        return (reader.format == "jsonl" and _read_quickly(reader.file, report)) or _read_events(reader, report)


def _read_quickly(path: Path, report: Callable[[int], None]) -> Transactions | None:
    """Return the transactions of a file with an event in each line; None if anything in it is unusual."""
    decode = Decoder(_Event).decode
    recorder = EventRecorder()
    try:
        with path.open("rb") as lines:
            for number, line in enumerate(iter(lambda: lines.readline(MAX_LINE_LENGTH), b""), 1):
                event = decode(line)
                recorder.take(number, event.process, event.type, event.value, event.result, event.time, event.replica)
                if not number % _EVENTS_PER_REPORT:
                    report(number)
        return recorder.finish()
    except (MsgspecError, BadHistory, RecursionError, UnicodeError):
        return None


def _read_events(reader: HistoryReader, report: Callable[[int], None]) -> Transactions:
    recorder = EventRecorder()
    line = 0
    try:
        for number, (line, event) in enumerate(raw_events(reader)):
            if isinstance(event, Operation) or (not number and is_operation(event)):
                return transactions_from(reader.read(report))
            recorder.add(line, event)
            if not number % _EVENTS_PER_REPORT:
                report(number)
        return recorder.finish()
    except BadLine as error:
        raise BadInput(f"{reader.path}:{error.line}: {error}") from error
    except BadHistory as error:
        raise BadInput(f"{reader.path}:{line}: {error}") from error


def read_list(items: Iterable[Mapping[str, Any] | Operation], is_run: bool = False) -> Transactions:
    """Return the transactions of a list of operations or events. Raises `BadInput` if they are none."""
    rest = iter(items)
    first = next(rest, {})
    all_items = chain([first], rest) if first else rest
    if isinstance(first, Mapping) and not is_operation(first):
        recorder = EventRecorder("" if is_run else "event")
        number = 0
        try:
            for number, event in enumerate(all_items, 1):
                if not isinstance(event, Mapping):
                    raise BadHistory(f"{event!r:.80} is no mapping")
                recorder.add(number, event)
            return recorder.finish()
        except BadHistory as error:
            raise BadInput(f"event {number} of the history: {error}") from error
    return transactions_from(record_from({"f": "txn", **one} if isinstance(one, Mapping) else one for one in all_items))


def transactions_from(record: PairedOperations) -> Transactions:
    """Return the transactions of operations whose value or result is a list of steps. Raises `BadInput` if one has none."""
    recorder = Recorder()
    for number, operation in enumerate(sorted([*record.operations, *record.failed], key=lambda one: one.began), 1):
        steps = operation.value if operation.type != "ok" or operation.result is None else operation.result
        if not isinstance(steps, list):
            raise BadInput(f"transaction {number} of the history: {steps!r:.80} is no list of steps")
        try:
            recorder.add(
                operation.process,
                _OUTCOMES[operation.type],
                steps,
                called=operation.began,
                returned=-1 if operation.ended is None else operation.ended,
                line=number,
                call_ns=operation.call_ns,
                return_ns=-1 if operation.return_ns is None else operation.return_ns,
                replica=operation.replica,
            )
        except BadHistory as error:
            raise BadInput(f"transaction {number} of the history: {error}") from error
    return recorder.finish(has_times=True, line_name="operation")
