"""Selects the log lines that the report shows below the path of a value."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import groupby

from rashomon.checking.checkers.result import MessageExplanation
from rashomon.harness.diagnosis.log_lines import LogLine
from rashomon.harness.report.text import plain_text
from rashomon.harness.systems.log_text import line_pattern

MAX_LINES = 16
_MAX_WITH_VALUE = 8
_MAX_WITHOUT_KEY = 4
_LATE_NS = 100_000_000
"""Logs are sampled, so a line can be dated this much later than it was written."""
_ADDRESS = re.compile(r"(?<![\d.])(\d{1,3}(?:\.\d{1,3}){3})(?::\d{1,5})?(?![\d.]\d)")
_TRACEBACK = "Traceback (most recent call last)"
_PYTHON_FRAME = re.compile(r'File "(.+)", line (\d+)')
_PYTHON_EXCEPTION = re.compile(r"[A-Za-z_][\w.]*(Error|Exception|Exit|Interrupt|Timeout|Warning)\b(:|$)")
_FRAME = re.compile(r"(?:at .*?)?([^\s()]+\.(?:go|java|kt|scala|[cm]?js|ts|rs|rb):\d+)(?::\d+)?\)?(?: \+0x[0-9a-f]+)?")
_GO_CALL = re.compile(r"goroutine \d+ \[.*|created by .*|[\w./*()\[\]-]+\(.*\)")
_LIBRARY = re.compile(r"/(site-packages|lib/python[\d.]+|node_modules|src/(runtime|net))/|^node:|^<")


def with_exceptions_on_one_line(lines: Iterable[LogLine]) -> list[LogLine]:
    """Replace each stack trace by its innermost place outside libraries, which follows the exception's message."""
    by_replica = sorted(lines, key=lambda line: line.replica)
    logs = groupby(by_replica, key=lambda line: line.replica)
    return [line for _, log in logs for line in _fold_other_traces(_fold_python_traces(log))]


def _fold_python_traces(log: Iterable[LogLine]) -> Iterator[LogLine]:
    trace: list[LogLine] = []
    for line in log:
        if line.text.startswith(_TRACEBACK):
            yield from trace
            trace = [line]
        elif not trace:
            yield line
        elif _PYTHON_EXCEPTION.match(line.text):
            frames = (_PYTHON_FRAME.match(earlier.text) for earlier in reversed(trace))
            yield _with_place(line, [f"{frame[1]}:{frame[2]}" for frame in frames if frame])
            trace = []
        else:
            trace.append(line)
    yield from trace


def _fold_other_traces(log: Iterable[LogLine]) -> Iterator[LogLine]:
    """Fold the traces of Go, Java and Node.js, which follow the message and begin with the innermost call."""
    message: LogLine | None = None
    places: list[str] = []
    calls: list[LogLine] = []
    for line in log:
        if message and (frame := _FRAME.fullmatch(line.text)):
            places.append(frame[1])
            calls.clear()
        elif message and _GO_CALL.fullmatch(line.text):
            calls.append(line)
        else:
            yield from [_with_place(message, places), *calls] if message else ()
            message = line
            places = []
            calls = []
    yield from [_with_place(message, places), *calls] if message else ()


def _with_place(line: LogLine, places: Sequence[str]) -> LogLine:
    own = [place for place in places if not _LIBRARY.search(place)] or places
    return replace(line, text=f"{line.text} (at {own[0]})") if own else line


def lines_of_proof(
    lines: Sequence[LogLine],
    explanation: MessageExplanation,
    first_ns: int,
    last_ns: int,
    keys: Collection[str],
    other_keys: Collection[str],
) -> list[LogLine]:
    """Return the log lines that concern a proof with these `keys`, with names after addresses.

    These are the first lines with a followed value, the last lines with a key between two times, and the few rarest lines
    of that time that name no key, such as an exception. A line that names only `other_keys` is left out.
    """
    values = "|".join(map(re.escape, explanation.values)) or "(?!)"
    has_value = re.compile(rf"(?<!\d)(?:{values})(?!\d)").search
    by_time = sorted(lines, key=lambda line: line.time)
    has_key, has_other_key = _any_key(keys).search, _any_key(other_keys).search
    with_value = [
        line for line in by_time if has_value(line.text) and (has_key(line.text) or not has_other_key(line.text))
    ]
    del with_value[_MAX_WITH_VALUE:]
    within = [line for line in by_time if first_ns <= line.time <= last_ns + _LATE_NS and line not in with_value]
    with_key = [line for line in reversed(within) if has_key(line.text)]
    without_key = [line for line in within if not (has_key(line.text) or has_other_key(line.text))]
    counts = Counter(line_pattern(line.text) for line in without_key)
    first_of_kind = {(line.replica, line_pattern(line.text)): line for line in reversed(without_key)}
    rarest = sorted(first_of_kind.values(), key=lambda line: (counts[line_pattern(line.text)], line.time))
    chosen = [*with_value, *rarest[:_MAX_WITHOUT_KEY], *with_key][:MAX_LINES]
    return [replace(line, text=_with_names(line.text, explanation.addresses)) for line in by_time if line in chosen]


def _any_key(keys: Iterable[str]) -> re.Pattern[str]:
    """Return a pattern for whole keys, which may follow a prefix such as `/kv/` or `test_`. `k1.2` is not in `k1.25`."""
    return re.compile(rf"(?<![^\W_])(?:{'|'.join(map(re.escape, keys)) or '(?!)'})(?!\w|\.\d)")


def _with_names(text: str, name_by_address: Mapping[str, str]) -> str:
    def add_name(address: re.Match[str]) -> str:
        name = name_by_address.get(address[1])
        return f"{address[0]} ({plain_text(name, 40)})" if name else address[0]

    return _ADDRESS.sub(add_name, text)
