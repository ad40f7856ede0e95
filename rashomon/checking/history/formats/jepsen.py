"""Reads Jepsen's histories, both as operation maps in EDN and as log lines.

A Jepsen event has a single value, which is the argument in an invocation and the result in a completion. Rashomon keeps
these separately, as `value` and `result`:

    Jepsen                                  Rashomon
    :read nil,  then :ok :read 5            value null, result 5
    :write 5,   then :ok :write 5           value 5, no result
    :write nil, then :ok :write 5           value 5, no result
    :cas [1 2], then :ok :cas [1 2]         value [1, 2], result true

`:fail` means that the operation did not happen, with two exceptions. In logs from 2014, whose lines begin with
`INFO  jepsen.util - `, a `cas` that fails without an error found a different value. It is read as an `ok` with the
result false, which is also how Porcupine interprets these logs. `results.py` also interprets a `dequeue` that
fails because the queue is empty.

`jepsen.independent` tests many objects at once, and makes every value a pair `[key value]`. `has_keys` detects this.

If Jepsen's value cannot express a result, Rashomon writes the result in an extra entry, which Jepsen's tools ignore:

    :fail :cas [1 2], :rashomon/result false        the cas completed, and found a value other than 1
    :ok :append 5, :rashomon/result 5               the append returned 5
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import Any

from rashomon.checking.history.events import NEMESIS, Event
from rashomon.checking.history.formats import edn
from rashomon.checking.history.formats.text import BadLine, numbered_lines, open_text
from rashomon.checking.history.functions import TAKES_ELEMENT
from rashomon.checking.history.operations import (
    FINAL,
    PROCESS_TYPES,
    TRANSACTION,
    HistoryOperation,
    PairedOperations,
    calls_of,
    fills_in,
)
from rashomon.checking.history.values import canonical, show

NumberedEvents = Iterator[tuple[int, Event]]
"""The events of a file, each with the number of the line on which it ends."""

RETURNING = frozenset({"read", "get", "dequeue", "pop", "contains", "echo", "generate"})
"""Functions whose result is the value of the completion, even if it equals the value of the invocation."""
RESULT_ENTRY = "rashomon/result"
"""The key of the extra entry in an operation map that holds a result which Jepsen's `:value` cannot express."""
KEYED = "rashomon/keyed"
"""The key of an extra entry in the first operation map, which states whether values are `[key value]` pairs.

The entry is omitted if the first value cannot be mistaken for a pair, because it is a transaction or is not a vector.
"""
JEPSEN_FORMATS = ("edn", "edn-keyed", "jepsen-log")
"""The formats in which a read's value is its result, and in which `nil` may mean that the result is unknown."""
_LOGGER = r".*?\bjepsen\.(?:util|print)(?:\s*(-)|:)?\s+(?:\[ \d+ \] )?"
"""A pattern for the logger prefix that precedes the process in a line of Jepsen's log.

The prefix was `jepsen.util - ` until 2016, then `jepsen.util: `, and is `jepsen.print: ` since 2026. Some tools that
are built on Jepsen add a timestamp, as in `jepsen.util: [ 2327886777 ] `.
"""
_PROCESS_AND_TYPE = rf"(?:{_LOGGER}|\s*)(:?[\w.-]+(?=\s*\t)|\d+|:nemesis)\s+:(invoke|ok|fail|info)\b"
_LOG_LINE = re.compile(_PROCESS_AND_TYPE + r"\s+:?(\S+)(?:\s+(.*))?$")
"""Matches a log line with process, type, f and value separated by tabs. If the process is a number, spaces also work."""
_LIKE_A_LOG_LINE = re.compile(rf"{_LOGGER}:?[\w.-]+\s*\t|{_PROCESS_AND_TYPE}")
_MESSAGE = re.compile(r"(?:\d{4}-\d\d-\d\d [^\t]*\t)?(?:TRACE|DEBUG|INFO|WARN|ERROR)\t\[[^\t]*\] \S+: ")
"""Matches the start of any message in Jepsen's log, which can have thousands of messages before the first operation."""
_STEP_FUNCTIONS = ("r", "w", "append", "read", "write", "R", "W", ":r", ":w", ":append")
"""The function names that a transaction step can have. Keywords that were converted to JSON may still have their colons."""
_REQUIRED = ("process", "type", "f")
_SEEK_TO_BEGINNING = "seek-to-beginning?"
"""The entry that marks the `assign` with which a consumer begins the final polls of a Kafka test."""
_CACHE_SIZE = 10_000
_HEAD_CHARACTERS = 1 << 16
_NO_TIME = -1
"""The time that the `jepsen.history` library assigns to events that have no time."""
_CALLED_WITH_NIL = frozenset({"read", "get", "dequeue", "pop", "acquire", "release"})
_WRITE_ONLY_FUNCTIONS = frozenset({"write", "put", "append", "add", "enqueue", "push", "broadcast"})
"""Functions whose results reveal nothing about the state. If a history has only these, keys do not affect the verdict."""
KEYS_UNKNOWN = (
    "every value is a pair, which may be a key and a value: add --format edn-keyed if so, or --format edn if not"
)


def drop_early_results(record: PairedOperations) -> bool:
    """Clear the arguments of reads if they merely repeat the results, as in histories that Knossos' `complete` has
    processed.

    Return whether the arguments were cleared.
    """
    reads = calls_of(record.operations, "read")
    if any(
        read.type == "ok" and read.value is not None and canonical(read.value) != canonical(read.result)
        for read in reads
    ):
        return False
    for read in reads:
        read.value = None
    return True


def is_read_of_nil(operation: HistoryOperation) -> bool:
    """Whether the operation is a read that returned null."""
    return operation.result is None and operation.f == "read" and operation.type == "ok"


def is_transaction(value: Any) -> bool:
    """Whether the value is a transaction of reads and writes, as Elle and Knossos take them: `[[:append 3 1] [:r 4 nil]]`."""
    parts = value if isinstance(value, list | tuple) and value else [None]
    return all(
        isinstance(part, list | tuple)
        and len(part) in (3, 4)
        and isinstance(part[0], str)
        and part[0] in _STEP_FUNCTIONS
        for part in parts
    )


def is_keyed_transaction(value: Any) -> bool:
    """Whether the value is a key and a transaction, as `jepsen.independent` writes them: `[7 [[:r 4 nil]]]`."""
    return type(value) is list and len(value) == 2 and type(value[0]) is not list and is_transaction(value[1])


class ResultTracker:
    """Converts Jepsen-style completions, whose `value` is the result, into events with separate `value` and `result`."""

    def __init__(self) -> None:
        self._pending_values: dict[Any, Any] = {}
        """The argument of each process's pending operation."""

    def add_result(self, event: Event) -> Event:
        """Update and return the event. A completion gets its invocation's `value`, and a `result` if the operation has
        one.
        """
        process, kind, f, has_value = event["process"], event["type"], event["f"], "value" in event
        value: Any = event.setdefault("value", None)
        if not isinstance(process, PROCESS_TYPES) or not isinstance(f, str):
            return event  # `pair_events` will reject this event with a proper message
        if kind == "invoke":
            self._pending_values[process] = value
            return event
        argument = event["value"] = self._pending_values.pop(process, value)
        if kind == "ok" and fills_in(f, argument, value):
            argument = event["value"] = value
        if "result" in event:
            event["type"] = "ok"
        elif kind == "ok":
            if f == "cas":
                event["result"] = True
            elif f == "echo" and _is_echo_response(value) and canonical(value) != canonical(argument):
                event["result"] = value.get("echo")
            elif has_value and (
                f in RETURNING
                or (f == TRANSACTION and is_transaction(value))
                or canonical(value) != canonical(argument)
            ):
                event["result"] = value
        elif event.pop("refused", False) and canonical(value) == canonical(argument):
            event["type"], event["result"] = "ok", False
        elif kind == "fail" and f in TAKES_ELEMENT and type(value) is str:  # as in `:value :exhausted`
            event.setdefault("error", value)
        return event


def _is_echo_response(value: Any) -> bool:
    """Whether a value is the whole body of a response to `echo`, which Maelstrom records in place of the payload."""
    return isinstance(value, dict) and value.get("type") == "echo_ok"


def read_edn(path: Path) -> NumberedEvents:
    """Yield the line number and event for each entry of a file of Jepsen operation maps or log lines."""
    events = raw_events(path)
    log = path.with_name("history.txt")
    if path.name == "history.edn" and log.is_file():
        events = _with_logged_polls(events, log)
    return _with_results(events, keyed=False)


def _with_logged_polls(events: NumberedEvents, log: Path) -> NumberedEvents:
    """Take the responses to polls that `history.edn` lacks from the same events in the `history.txt` next to it.

    Maelstrom's `history.edn` has no responses for the final polls, and only `history.edn` marks these polls as final.
    """
    logged = enumerate(log_events(log))
    for position, (line, event) in enumerate(events):
        if event["f"] == "poll" and event["type"] == "ok" and event.get("value") == [["poll"]]:
            with suppress(BadLine, OSError):
                twin = next((other for number, (_, other) in logged if number == position), {})
                if all(twin.get(name) == event[name] for name in _REQUIRED):
                    event["value"] = twin.get("value", event["value"])
        yield line, event


def read_keyed_edn(path: Path) -> NumberedEvents:
    """Yield the line number and event for each entry of a Jepsen history whose values are `[key value]` pairs."""
    return _with_results(raw_events(path), keyed=True)


def read_log(path: Path) -> NumberedEvents:
    """Yield the line number and event for each operation in a Jepsen log, detecting whether values have keys."""
    keyed = has_keys(log_events(path))
    if keyed is None:
        raise BadLine(1, KEYS_UNKNOWN)
    return _with_results(log_events(path), keyed)


def raw_events(path: Path, required: Sequence[str] = _REQUIRED) -> NumberedEvents:
    """Yield the events of a Jepsen history unconverted, so that the `value` of a completion is still its result.

    `required` names the entries that every operation map must have.
    """
    return log_events(path) if is_log_file(path) else map_events(path, required)


def is_log_file(path: Path) -> bool:
    """Return whether a file is a Jepsen log or `history.txt`, based on its content rather than its name."""
    with open_text(path) as file:
        return is_log(file.read(_HEAD_CHARACTERS).splitlines())


def is_log(lines: list[str]) -> bool:
    """Return whether these first lines of a file belong to a Jepsen log or `history.txt`."""
    return any(_MESSAGE.match(line) or _LOG_LINE.match(line) for line in lines)


def _with_results(events: NumberedEvents, keyed: bool) -> NumberedEvents:
    results = ResultTracker()
    for line, event in events:
        if event["process"] != NEMESIS:
            keyed = event.pop(KEYED, keyed)  # the file's own declaration overrides the format that the user named
            if keyed:
                take_key(line, event)
            results.add_result(event)
        yield line, event


def take_key(line: int, event: Event) -> None:
    """Move the key out of an event's value, which is `[key value]`, or `[key old new]` for a `cas`."""
    value = event.get("value")
    if isinstance(value, list) and len(value) == 2:
        event["key"], event["value"] = value
    elif isinstance(value, list) and len(value) == 3 and event.get("f") == "cas":
        event["key"], *event["value"] = value
    elif event.get("type") in ("fail", "info"):
        event["value"] = None  # some clients write the error in place of the value
    else:
        raise BadLine(
            line,
            f"the value {show(value)} is not a pair of a key and a value, unlike other values: fix it, or add --format edn if "
            "no value has a key",
        )


def has_keys(events: Iterable[tuple[int, Event]]) -> bool | None:
    """Return whether the values are `[key value]` pairs from `jepsen.independent`, or None if that is unclear and
    matters.

    If any value is not a pair, there are no keys. If all values are pairs, these patterns decide:

        read [7 nil]                      keys, because a read without a key is invoked with plain nil
        add [7 3], which returns [7 4]    keys, because the first element stays the same
        cas [7 [3 4]], cas [7 3 4]        keys, because otherwise the cas would expect a value that is not a pair
        cas [[7 3] [7 4]], write [7 3]    no keys, because the first element is a pair in some values but not in others

    Events are consumed only until this is decided, which usually takes just a few.
    """
    keys: dict[Any, Any] = {}
    """The pair with which each process invoked its pending operation."""
    functions: set[str] = set()
    kinds: set[bool] = set()
    """Contains True if some pair starts with a vector or map, and False if some pair starts with anything else."""
    seems_keyed = False
    with suppress(BadLine):  # the error is reported later, when the file is read
        for _, event in events:
            process, kind, f, value = map(event.get, ("process", "type", "f", "value"))
            if process == NEMESIS or kind not in ("invoke", "ok") or not isinstance(process, int | str):
                continue
            if KEYED in event:
                return event[KEYED] is True
            is_cas = f == "cas"
            if "key" in event or "result" in event or not isinstance(value, list) or is_transaction(value):
                return False
            if is_keyed_transaction(value):
                return True
            if len(value) != 2 and not (is_cas and len(value) == 3):
                return False
            key, part = value[0], value[1:] if len(value) == 3 else value[1]
            if key is None or (is_cas and not isinstance(part, list)):
                return False
            if kind == "ok":
                called = keys.pop(process, value)
                if canonical(called[0]) != canonical(key):
                    return False
                if canonical(called) != canonical(value):
                    return True
                continue
            if part is None and f in _CALLED_WITH_NIL:
                return True
            seems_keyed |= is_cas or (part is None and f not in _WRITE_ONLY_FUNCTIONS)
            keys[process] = value
            functions.add(str(f))
            kinds.add(isinstance(key, list | dict))
    if len(kinds) != 1 or functions <= _WRITE_ONLY_FUNCTIONS:
        return False
    return True if kinds == {False} and seems_keyed else None


def map_events(path: Path, required: Sequence[str] = _REQUIRED) -> NumberedEvents:
    """Yield the operation maps of an EDN file as unconverted events, in which a completion's `value` is its result."""
    with open_text(path) as file:
        for line, item in edn.read_items(file):
            if type(item) is not dict:
                raise BadLine(
                    line, f"{show(item)} is not an operation map such as {{:process 0, :type :invoke, :f :read}}"
                )
            for name in required:
                if name not in item:
                    raise BadLine(line, f"the operation {show(item)} has no :{name}")
            event: Event = {"process": item.get("process"), "type": item.get("type"), "f": item.get("f")}
            if "value" in item or event["type"] != "ok":
                event["value"] = item.get("value")
            if "node" in item and type(item["node"]) in (str, int):
                event["replica"] = str(item["node"])
            if (time := item.get("time")) is not None and time != _NO_TIME:
                event["time"] = time
            for name in ("key", "error", "replica", FINAL):
                if name in item and item[name] is not None:
                    event[name] = item[name]
            if item.get(_SEEK_TO_BEGINNING) is True:
                event[FINAL] = True
            if RESULT_ENTRY in item:
                event["result"] = item[RESULT_ENTRY]
            if KEYED in item:
                event[KEYED] = item[KEYED]
            yield line, event


def is_results_file(path: Path) -> bool:
    """Whether an EDN file holds Jepsen's verdict on a history, as `results.edn` does."""
    with suppress(BadLine), open_text(path) as file:
        _, first = next(edn.read_items(file), (0, None))
        return isinstance(first, dict) and "valid?" in first and "process" not in first
    return False


def log_events(path: Path) -> NumberedEvents:
    """Yield the operations of a Jepsen log as unconverted events, in which a completion's `value` is its result."""
    parse_value = lru_cache(_CACHE_SIZE)(edn.loads)
    operations = others = 0
    for number, line in numbered_lines(path):
        match = _LOG_LINE.match(line.rstrip("\r\n"))
        if match is None:
            if _LIKE_A_LOG_LINE.match(line):
                raise BadLine(number, "expected process, type, f and value, separated by tabs")
            others += bool(line.strip())
            continue
        operations += 1
        is_old, process, kind, f, rest = match.groups()
        if process == f":{NEMESIS}":
            yield number, {"process": NEMESIS, "type": kind, "f": f, "value": rest}
            continue
        text, _, error = (rest or "nil").partition("\t")
        if " " in text and "\t" not in line:
            text, error = edn.split_value(text)
        if kind == "info" or not text.strip():
            text, error = "nil", error or text
        try:
            value = parse_value(text)
        except BadLine as problem:
            raise BadLine(number, f"cannot read the value: {problem}") from problem
        event: Event = {"process": _process(process), "type": kind, "f": f, "value": value}
        if kind == "ok" and not rest:
            del event["value"]
        if error:
            event["error"] = error.strip()
        elif kind == "fail" and f == "cas" and is_old:
            event["refused"] = True
        yield number, event
    if others and not operations:
        raise BadLine(
            1, "no line of this file is an operation in Jepsen's log format: check the history.edn of that test instead"
        )


def _process(text: str) -> int | str:
    return int(text) if text.isdecimal() else text.removeprefix(":")
