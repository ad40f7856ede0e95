"""Reads Porcupine's key-value histories: its logs, and operations or events that a Go program saved as JSON.

    {:process 0, :type :invoke, :f :put, :key "x", :value "1"}
    {"ClientId": 0, "Input": {"Op": "put", "Key": "x", "Value": "1"}, "Call": 0, "Output": {"Value": ""}, "Return": 10}
    {"ClientId": 0, "Kind": false, "Value": {"Op": "put", "Key": "x", "Value": "1"}, "Id": 0}

A log has one event per line. The JSON form has whole operations with times in nanoseconds, or events without times,
either one after another or in a list. An event's `Value` is the input of a call, or the output if its `Kind` is true.
Inputs and outputs depend on the Go program's model. Only those of Porcupine's own key-value model are supported, which
many programs have copied. A missing key holds the empty string.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple

from rashomon.checking.history.events import Event
from rashomon.checking.history.formats import edn
from rashomon.checking.history.formats.jepsen import NumberedEvents, ResultTracker
from rashomon.checking.history.formats.jsonl import json_objects
from rashomon.checking.history.formats.never import is_never
from rashomon.checking.history.formats.rows import make_operation
from rashomon.checking.history.formats.text import BadLine, numbered_lines
from rashomon.checking.history.operations import AnonymousProcess, HistoryOperation
from rashomon.checking.history.values import show

LOG_LINE = re.compile(
    r'\s*\{:process (\d+), :type :(invoke|ok|fail|info), :f :(get|put|append), :key ("(?:[^"\\]|\\.)*"), '
    r':value (nil|"(?:[^"\\]|\\.)*")\}\s*'
)
_FUNCTIONS = ("get", "put", "append")
"""The functions of Porcupine's key-value model. A numeric `Op` is an index into this tuple."""
_MISSING_KEY = ("ErrNoKey", "key not found")
_USE_TABLE_HINT = "write a table with the columns f, key, value, result, call and return instead"


@dataclass
class _NumberUse:
    """Whether any operation with a certain numeric `Op` takes or returns a value other than the empty string."""

    first_line: int
    takes_value: bool = False
    returns_value: bool = False


class _PendingCall(NamedTuple):
    """A call event that has not returned yet."""

    invocation: Event
    input: Any


def is_porcupine_json(head: str) -> bool:
    """Whether a JSON text that begins with `head` has Porcupine's operations or events."""
    has_operations = all(f'"{name}"' in head for name in ("Input", "Call", "Output", "Return"))
    has_events = re.search(r'"Kind"\s*:\s*(true|false)', head) and '"Id"' in head and '"Value"' in head
    return has_operations or bool(has_events)


def read_porcupine(path: Path) -> Iterator[tuple[int, Event | HistoryOperation]]:
    """Yield the events of a key-value log, or the operations or events of JSON."""
    if is_porcupine_log(path):
        return _read_log(path)
    has_events = any("Kind" in item and "Input" not in item for _, item in islice(json_objects(path), 1))
    return _read_events(path) if has_events else _read_operations(path)


def is_porcupine_log(path: Path) -> bool:
    """Whether a file of Porcupine is a key-value log, and not JSON."""
    first = next((line for _, line in numbered_lines(path) if line.strip()), "")
    return not first or re.match(r"\s*\{\s*:", first) is not None


def _read_log(path: Path) -> NumberedEvents:
    results = ResultTracker()
    parse_key = cache(edn.loads)
    for number, line in numbered_lines(path):
        if not line.strip():
            continue
        match = LOG_LINE.fullmatch(line)
        if match is None:
            raise BadLine(
                number, "not an operation of a key-value log (:process, :type, :f, :key and :value in this order)"
            )
        process, kind, f, key, value = match.groups()
        event: Event = {"process": int(process), "type": kind, "f": f, "key": parse_key(key), "value": edn.loads(value)}
        yield number, results.add_result(event)


def _read_events(path: Path) -> NumberedEvents:
    results = ResultTracker()
    pending_by_id: dict[int, _PendingCall] = {}
    busy_processes: set[int] = set()
    use_by_number: dict[int, _NumberUse] = {}
    for line, item in json_objects(path):
        is_return = item.get("Kind")
        call_id = item.get("Id")
        process = item.get("ClientId", 0)
        if type(is_return) is not bool or type(call_id) is not int or type(process) is not int:
            raise BadLine(line, "Kind must be false (a call) or true (a return), and Id and ClientId must be integers")
        if is_return != (call_id in pending_by_id):
            problem = "returns without a call" if is_return else "is called again before it has returned"
            raise BadLine(line, f"the Id {call_id} {problem}: each Id needs one call, and then one return")
        if is_return:
            invocation, given = pending_by_id.pop(call_id)
            outcome, result = _read_output(item.get("Value"), invocation["f"], line)
            _note_use(use_by_number, given, item.get("Value"), line)
            if outcome == "ok":  # a process never continues after an unknown outcome
                busy_processes.remove(invocation["process"])
            event = invocation | {"type": outcome, "value": result if invocation["f"] == "get" else invocation["value"]}
        else:
            f, key, value = _read_input(item.get("Value"), line)
            while process in busy_processes:  # Porcupine does not require distinct client IDs, so all may be 0
                process += 1
            busy_processes.add(process)
            event = {"process": process, "type": "invoke", "f": f, "key": key, "value": value}
            pending_by_id[call_id] = _PendingCall(event.copy(), item["Value"])
        yield line, results.add_result(event)
    _check_numbering(use_by_number)


def _read_operations(path: Path) -> Iterator[tuple[int, HistoryOperation]]:
    busy_until: dict[Any, int] = {}
    """The latest return time so far for each client ID."""
    use_by_number: dict[int, _NumberUse] = {}
    for line, item in json_objects(path):
        f, key, value = _read_input(item.get("Input"), line)
        outcome, result = _read_output(item.get("Output"), f, line)
        _note_use(use_by_number, item["Input"], item.get("Output"), line)
        client, call, returned = item.get("ClientId", item.get("ClientID", 0)), item.get("Call"), item.get("Return")
        if type(client) is not int or type(call) is not int or type(returned) is not int:
            raise BadLine(line, "ClientId, Call and Return must be integers, with the times in nanoseconds")
        is_free = call >= busy_until.get(client, 0)
        has_returned = not is_never(returned, call)
        busy_until[client] = max(returned if has_returned else call, busy_until.get(client, 0))
        yield (
            line,
            make_operation(
                line=line,
                # Porcupine does not require distinct client IDs, so all may be 0.
                process=client if is_free else AnonymousProcess(f"{client} in line {line}"),
                f=f,
                key=key,
                value=value,
                result=result,
                type=outcome if has_returned else "info",
                call=call,
                returned=returned if has_returned else None,
                replica=None,
            ),
        )
    _check_numbering(use_by_number)


def _note_use(use_by_number: dict[int, _NumberUse], given: Any, output: Any, line: int) -> None:
    """Record the values that an operation takes and returns, if its `Op` is a number."""
    fields = _lowercase_fields(given)
    if type(fields["op"]) is int:
        use = use_by_number.setdefault(fields["op"], _NumberUse(line))
        use.takes_value |= bool(fields.get("value"))
        use.returns_value |= bool(output if isinstance(output, str) else _lowercase_fields(output).get("value"))


def _check_numbering(use_by_number: dict[int, _NumberUse]) -> None:
    """Raise `BadLine` if the values show that the Go program numbers its functions differently from Porcupine's model."""
    for number, use in use_by_number.items():
        f = _FUNCTIONS[number]
        if f == "get" and use.takes_value and not use.returns_value:
            evidence = "it has a Value in its Input, and never in its Output"
        elif f != "get" and not use.takes_value:
            evidence = "it never has a Value in its Input"
        else:
            continue
        raise BadLine(
            use.first_line,
            f"Op {number} means {f} in Porcupine's key-value model, but here {evidence}: write each Op as "
            '"get", "put", "append" or "delete"',
        )


def _read_input(given: Any, line: int) -> tuple[str, str, str | None]:
    """Return the function, key and value in the `Input` of a Porcupine operation. Raises `BadLine` if it has another form."""
    fields = _lowercase_fields(given)
    f = fields.pop("op", None)
    f = _FUNCTIONS[f] if type(f) is int and 0 <= f < len(_FUNCTIONS) else str(f).lower()
    key, value = fields.pop("key", None), fields.pop("value", None)
    if f == "delete":  # a missing key holds the empty string
        f = "put"
        value = ""
    if f not in _FUNCTIONS or fields or not isinstance(key, str) or not (isinstance(value, str) or f == "get"):
        raise BadLine(
            line,
            f"the Input {show(given)} must have only the fields Op (get, put, append or delete), Key (a string) and "
            f"Value (a string): {_USE_TABLE_HINT}",
        )
    return f, key, None if f == "get" else value


def _read_output(given: Any, f: str, line: int) -> tuple[str, str | None]:
    """Return the outcome (`ok` or `info`) in the `Output` of a Porcupine operation, and the value that a `get` returned."""
    fields = {"value": given} if isinstance(given, str) else _lowercase_fields(given)
    value, error = fields.pop("value", None), fields.pop("err", fields.pop("error", None))
    if error in _MISSING_KEY and f == "get":
        return "ok", ""
    if error and error != "OK":
        return "info", None
    if fields or (f == "get" and not isinstance(value, str)):
        raise BadLine(
            line,
            f"the Output {show(given)} must have only the fields Value (a string) and Err (optional): {_USE_TABLE_HINT}",
        )
    return "ok", value if f == "get" else None


def _lowercase_fields(given: Any) -> dict[str, Any]:
    """Return the fields of a Go struct, keyed by their lowercase names."""
    return {name.lower(): value for name, value in given.items()} if isinstance(given, dict) else {}
