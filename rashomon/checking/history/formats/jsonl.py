"""Reads histories in JSON, including Rashomon's own `history.jsonl` (see `rashomon.checking.history.events`).

Each JSON object is either an event or a whole operation. The objects can be on separate lines or in one JSON list.
Jepsen's convention, in which a completion's `value` is its result, is detected and converted.

`read_jsonl` handles every variant and reports errors. `read_operations` is a fast path for ordinary histories, which
builds the operations in one loop and takes a third of the time. `pair_ordinary_events` offers that loop to the other formats.
"""

from __future__ import annotations

import json
import re
from array import array
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from itertools import chain, islice
from pathlib import Path
from sys import intern
from typing import Any, Literal

from msgspec import UNSET, MsgspecError, Struct, UnsetType, convert, field
from msgspec.json import Decoder

from rashomon.checking.history.events import FINAL_READS, HARNESS, NON_CLIENTS, Event
from rashomon.checking.history.formats.jepsen import RETURNING, has_keys
from rashomon.checking.history.formats.never import is_never
from rashomon.checking.history.formats.results import (
    EventConverter,
    has_results_as_values,
)
from rashomon.checking.history.formats.rows import Rows, find_field, is_operation, with_documented_names
from rashomon.checking.history.formats.text import (
    MAX_LINE_LENGTH,
    MAX_TIME_NS,
    SECOND,
    BadLine,
    NumberedItems,
    numbered_lines,
    open_text,
)
from rashomon.checking.history.formats.timestamps import MAX_SWAP_NS
from rashomon.checking.history.formats.transactions import StepCollector
from rashomon.checking.history.message_counts import MESSAGES
from rashomon.checking.history.operations import (
    FINAL,
    TRANSACTION,
    TXN,
    AnonymousProcess,
    HistoryOperation,
    PairedOperations,
    complete,
    without_failed,
)
from rashomon.checking.history.values import MAX_DEPTH, canonical, parse_json, show

_BLOCK_BYTES = 1 << 16
_LINES_TO_SAMPLE = 100
_BATCH_SIZE = 200
_BYTE_ORDER_MARK = b"\xef\xbb\xbf"
_FUNCTIONS_OF_RUNS = (TRANSACTION, "note", "inject", "heal")
"""The functions that can appear in the first event when Rashomon itself recorded a history of transactions."""
_INFINITE_FIELD = re.compile(r'"(\w+)"\s*:\s*(?:Infinity|1e\+?(?:309|400|999+))(?=\s*[,}])')
_DECODER = json.JSONDecoder()
_parse_plain = Decoder().decode


def read_jsonl(path: Path, rows: Rows) -> Iterator[tuple[int, Event | HistoryOperation]]:
    """Yield each event or operation of a JSON history with its line number. An incomplete last line is ignored."""
    converter: EventConverter | None = None
    has_intervals = may_have_gaps = False
    for count, (number, event) in enumerate(json_objects(path)):
        if not count:
            has_intervals = is_operation(event)
            # Elle's histories keep their indexes when they are filtered, and some count from 1.
            may_have_gaps = rows.are_transactions and event.get("f") not in _FUNCTIONS_OF_RUNS
            if not has_intervals and not rows.are_transactions:
                keyed = has_keys(json_objects(path)) is True
                converter = EventConverter(keyed, keyed or has_results_as_values(_readable_events(path)))
        if has_intervals:
            yield number, rows.operation(event, number)
            continue
        if event.get("index", count) != count and not may_have_gaps:
            raise BadLine(
                number,
                f"event {show(event['index'])} is at position {count} in the file: events are missing or out of order",
            )
        with_documented_names(event)
        yield number, converter.convert(number, event) if converter else event


def _readable_events(path: Path) -> Iterator[Event]:
    with suppress(BadLine):  # the error is raised again when the line is read
        yield from (event for _, event in json_objects(path))


def json_objects(path: Path) -> Iterator[tuple[int, dict[str, Any]]]:
    """Yield each object in a file of JSON lines or a JSON list, paired with the number of the line on which it ends."""
    items = _items_in_lines(path) if _has_item_per_line(path) else _items_in_any_lines(path)
    for count, (number, item) in enumerate(items):
        if not isinstance(item, dict):
            raise BadLine(
                number, "not a JSON object: each line, or each item of a list, must be one event or operation"
            )
        if not count and (name := _list_in(item)):
            raise BadLine(number, f"this object contains the list {name!r}: if that is the history, save only the list")
        yield number, item


def _has_item_per_line(path: Path) -> bool:
    first = next((line for _, line in numbered_lines(path) if line.strip()), "").strip()
    return not first.startswith("[") and first != "{"


def has_incomplete_last_line(path: Path) -> bool:
    """Return whether a file of JSON lines ends in the middle of a line. The reader silently skips such a line."""
    if not _has_item_per_line(path):
        return False
    last = next((line for _, line in deque(numbered_lines(path), maxlen=1)), "")
    return bool(last.strip()) and not last.endswith("\n") and not _is_json(last.encode(errors="replace"))


def _list_in(item: dict[str, Any]) -> str | None:
    """If an object is a wrapper rather than an event or operation, return the key of its first list of objects."""
    lists = (name for name, value in item.items() if isinstance(value, list) and value and isinstance(value[0], dict))
    return next(lists, None) if "f" not in item and "process" not in item else None


def _items_in_lines(path: Path) -> NumberedItems:
    """Yield the JSON value of each line."""
    count = 0
    for number, line in numbered_lines(path):
        if not line.strip():
            continue
        try:
            item = _parse_quickly(line)
        except ValueError as error:
            if count and not line.endswith("\n"):
                return
            raise BadLine(number, f"not JSON ({error}): fix or remove the line") from error
        yield number, item
        count += 1


def _parse_quickly(text: str) -> Any:
    """Parse JSON like `parse_json`, but try the faster `msgspec` decoder first, and accept `Infinity` as a time."""
    if text.count("[") + text.count("{") <= MAX_DEPTH:
        with suppress(MsgspecError):
            return _parse_plain(text)
    return parse_json(_INFINITE_FIELD.sub(_quote_infinite_time, text))


def _quote_infinite_time(match: re.Match[str]) -> str:
    return f'"{match[1]}": "Infinity"' if find_field(match[1])[0] in ("return", "time") else match[0]


def _items_in_any_lines(path: Path) -> NumberedItems:
    """Yield the items of a JSON list, or a sequence of JSON values, where a value may span several lines."""
    with open_text(path) as file:
        text = file.read(_BLOCK_BYTES)
        is_list = text.lstrip().startswith("[")
        position = text.index("[") + 1 if is_list else 0
        line = 1
        line += text.count("\n", 0, position)
        while True:
            start = next((index for index in range(position, len(text)) if text[index] not in ", \t\r\n"), len(text))
            try:
                _, end = _DECODER.raw_decode(text, start)
                item = _parse_quickly(text[start:end])
            except (ValueError, RecursionError) as error:
                more = file.read(max(_BLOCK_BYTES, len(text))) if len(text) - start < MAX_LINE_LENGTH else ""
                if more:
                    text = text[position:] + more
                    position = 0
                    continue
                rest = text[start:].strip()
                if rest == ("]" if is_list else ""):
                    return
                error_position = min(getattr(error, "pos", start), len(text.rstrip()))
                problem = getattr(error, "msg", str(error)) if rest else "the list has no end"
                if isinstance(error, RecursionError):
                    problem = "it is nested too deeply"
                raise BadLine(line + text.count("\n", position, error_position), f"not JSON ({problem})") from error
            line += text.count("\n", position, end)
            yield line, item
            position = end


class _EventLine(Struct, gc=False):
    """The fields of a history event that the fast path needs. `rashomon.checking.history.events` describes them."""

    process: int | str
    type: Literal["invoke", "ok", "info", "fail"]
    f: str | None = None
    value: Any = UNSET
    result: Any = UNSET
    key: str = ""
    replica: str | None = None
    time: int | UnsetType = UNSET
    index: int | UnsetType = UNSET
    error: Any = None
    final: Any = field(default=None, name=FINAL)


def read_operations(
    path: Path, report: Callable[[int], None], collector: StepCollector | None = None
) -> PairedOperations | None:
    """Read an ordinary JSON history on the fast path. Return None if anything is unusual, so that `read_jsonl` must be
    used.

    The result is the same as that of `pair_events` on the events from `read_jsonl`. Anything that those functions would
    reject counts as unusual.

    `report` is called periodically with the number of events read so far. If `collector` is given, the operations are
    transactions, and their steps are passed to it.
    """
    line_numbers = array("q")
    record = _pair(_lines(path, report, line_numbers, limits_depth=collector is None), collector)
    if record is not None:
        record.lines = line_numbers
    return record


def pair_ordinary_events(
    events: Iterator[Event], collector: StepCollector | None, allows_swaps: bool
) -> PairedOperations | None:
    """Pair the events from another format's parser on the fast path. Return None if anything is unusual or invalid.

    The result is the same as that of `Timestamps` and `pair_events`. `allows_swaps` stands for the time order `jepsen`.
    """
    record = _pair(_batches(events), collector, may_have_keys=False, max_swap_ns=MAX_SWAP_NS if allows_swaps else 0)
    return record if record and record.operations else None


def _batches(events: Iterator[Event]) -> Iterator[list[_EventLine]]:
    """Yield the events in batches. Raises `ValueError` or `MsgspecError` if an event is unusual."""
    while batch := list(islice(events, _BATCH_SIZE)):
        for event in batch:
            if "key" in event and type(event["key"]) is int:
                event["key"] = str(event["key"])
            may_lack_response = event["type"] != "invoke" and is_never(event.get("time"))
            if may_lack_response or event["f"] is None or type(event["process"]) is AnonymousProcess:
                raise ValueError("the event lacks a response, a function or a process")
        yield convert(batch, list[_EventLine])


def _pair(  # noqa: C901 (a hot loop, which avoids function calls for each line)
    batches: Iterable[list[_EventLine]],
    collector: StepCollector | None,
    may_have_keys: bool = True,
    max_swap_ns: int = 0,
) -> PairedOperations | None:
    """Pair events into operations, or return None if anything is unusual.

    `may_have_keys` says that values may still be `[key value]` pairs. An event may be up to `max_swap_ns` earlier
    than the events before it.
    """
    default_f = None if collector is None else TXN
    operations: list[HistoryOperation] = []
    pending_operations: dict[int | str, HistoryOperation] = {}
    """The pending operation of each process."""
    has_times = are_final = counts_messages = has_results = lacks_results = False
    latest = 0
    try:
        for position, event in enumerate(chain.from_iterable(batches)):
            time = event.time
            if not position:
                has_times = time is not UNSET
            if event.index is not UNSET and event.index != position:
                return None
            if time is UNSET:
                if has_times:
                    return None
                time = position * SECOND
            elif not has_times:
                return None
            process = event.process
            if type(process) is str:
                if not 0 <= time <= MAX_TIME_NS:
                    return None
                if process in NON_CLIENTS:
                    are_final = are_final or (process == HARNESS and event.value == FINAL_READS)
                    counts_messages = counts_messages or (process == HARNESS and event.f == MESSAGES)
                    continue
            if time < latest:
                call_ns = pending_operations[process].call_ns if process in pending_operations else 0
                if time < max(call_ns, latest - max_swap_ns):
                    return None
                time = latest
            latest = time
            kind = event.type
            if kind == "invoke":
                f = event.f or default_f
                if process in pending_operations or f is None:
                    return None
                value = event.value
                if type(value) is list and not operations and not event.key and collector is None and may_have_keys:
                    return None  # it may be a key and a value, as in Jepsen's histories
                replica = event.replica
                # Interning saves memory, since there are few distinct functions, keys and replicas.
                operation = pending_operations[process] = HistoryOperation(
                    process, intern(f), intern(event.key), None if value is UNSET else value, None, "info", time,
                    None, None if replica is None else intern(replica), position, position, None, None,
                    are_final or event.final is True,
                )  # fmt: skip
                operations.append(operation)
            else:
                operation = pending_operations.pop(process)
                if event.f is not None and event.f != operation.f:
                    return None
                value, result = event.value, event.result
                if result is UNSET:
                    result = None
                    operation.has_result = kind != "ok"
                    lacks_results = lacks_results or (kind == "ok" and operation.f in RETURNING)
                else:
                    has_results = True
                if collector is not None:
                    result = value if result is None else result
                    if type(operation.value) is not list or (kind == "ok" and type(result) is not list):
                        return None
                    complete(operation, kind, result, event.replica, position, time, event.error)
                    collector.add(operation, position)
                    continue
                if value is not UNSET and value is not operation.value and not _is_same(value, operation.value):
                    return None
                if result is None and kind == "ok" and operation.f == "cas":
                    return None  # its value may be its result, as in Jepsen's histories
                complete(operation, kind, result, event.replica, position, time, event.error)
        if collector is not None:
            for operation in pending_operations.values():
                collector.add(operation, operation.index)
    except (ValueError, KeyError, TypeError, AttributeError, MsgspecError, RecursionError):
        return None
    record = without_failed(operations)
    record.has_times = has_times or not operations
    record.is_from_run = are_final
    record.is_from_programs = counts_messages
    # If no event has a result, the values of the completions may be the results.
    return None if latest > MAX_TIME_NS or is_never(latest) or (lacks_results and not has_results) else record


def _lines(
    path: Path, report: Callable[[int], None], line_numbers: array[int], limits_depth: bool
) -> Iterator[list[_EventLine]]:
    """Yield the decoded lines of the file in batches. Raises `ValueError` or `MsgspecError` if a line is unusual.

    If `limits_depth` is false, the caller must reject values that are nested too deeply.
    """
    decode = Decoder(_EventLine).decode_lines
    count = 0
    first_number = 1
    for block in _blocks(path):
        report(count)
        if count and not block.endswith(b"\n") and not _is_json(block):
            return  # an incomplete last line
        lines = block.split(b"\n")
        numbers = [number for number, line in enumerate(lines, first_number) if line]
        first_number += len(lines) - 1
        long_lines = (line for line in lines if len(line) > 2 * MAX_DEPTH)
        if limits_depth and any(line.count(b"[") + line.count(b"{") > MAX_DEPTH for line in long_lines):
            raise ValueError("it may be nested too deeply")
        if b'"final"' in block or (not count and any(map(_has_other_names, lines[:_LINES_TO_SAMPLE]))):
            raise ValueError("a field may have another name than in Rashomon's own histories")
        events = decode(block)
        if len(events) != len(numbers):
            raise ValueError("an event is not on a separate line")
        line_numbers.fromlist(numbers)
        yield events
        count += len(events)


def _has_other_names(line: bytes) -> bool:
    event = _parse_plain(line) if line.strip() else {}
    return bool(with_documented_names(dict(event)) != event)


def _is_same(first: Any, second: Any) -> bool:
    """Return whether two JSON values are equal. `repr` is tried first for speed, but depends on the order of object keys."""
    if type(first) is int and type(second) is int:
        return first == second
    return repr(first) == repr(second) or canonical(first) == canonical(second)


def _blocks(path: Path) -> Iterator[bytes]:
    """Yield the file in blocks of whole lines. A last line that has no line break is yielded separately.

    Raises `ValueError` if a line is very long, or contains a lone carriage return, which may be a line break.
    """
    rest = b""
    is_first = True
    with path.open("rb") as file:
        while chunk := file.read(_BLOCK_BYTES):
            rest += chunk
            end = rest.rfind(b"\n") + 1
            block, rest = rest[:end], rest[end:]
            has_lone_return = b"\r" in block and block.count(b"\r") != block.count(b"\r\n")
            if len(rest) > MAX_LINE_LENGTH - _BLOCK_BYTES or has_lone_return:
                raise ValueError("a line is very long, or has a line break inside")
            if block:
                yield block.removeprefix(_BYTE_ORDER_MARK) if is_first else block
                is_first = False
    if b"\r" in rest:
        raise ValueError("the last line may have a line break inside")
    if rest:
        yield rest.removeprefix(_BYTE_ORDER_MARK) if is_first else rest


def _is_json(line: bytes) -> bool:
    try:
        parse_json(line.decode(errors="replace"))
    except ValueError:
        return False
    return True
