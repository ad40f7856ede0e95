"""Reads and writes histories as CSV with named columns. The delimiter can be a comma, semicolon, tab or vertical bar.

All rows of a table are of one kind:

| row | required columns | optional columns |
|---|---|---|
| operation | `f`, `call`, `return` | `value`, `result`, `key`, `process`, `type`, `replica`, `error`, `final` |
| transaction | `transaction` | `call` and `return`, `process`, `type`, `replica`, `error` |
| event | `process`, `type`, `f` | `value`, `result`, `key`, `time`, `error`, `replica`, `final` |

An empty or infinite `return` means that there was no response.
The `type` of an event is invoke, ok, fail or info. The `type` of an operation is ok, fail or info. The module `rows`
lists the accepted synonyms for these words and for the column names. Lines above the header, such as a title, are
skipped.

Operations can be in any order, but events must be in the order in which they happened. If a table of events has no
`result` column, the `value` of a completion is its result, as in Jepsen's histories.

A cell is parsed as JSON or as a Python collection if possible, and is otherwise a string. An empty cell is null, as are
words such as `None` and `nil`. Keys are always strings. Times are in seconds with any number of decimals, unless the column
name has a unit, as in `call_ns`, `return_ms` or `time_us`.
"""

from __future__ import annotations

import ast
import csv
import json
import math
import re
import warnings
from collections.abc import Iterable, Iterator
from decimal import Decimal
from itertools import islice
from operator import itemgetter
from pathlib import Path
from typing import Any

from rashomon.checking.history.events import NEMESIS, Event
from rashomon.checking.history.formats.jepsen import RETURNING, ResultTracker
from rashomon.checking.history.formats.never import is_never
from rashomon.checking.history.formats.results import RETURNS_NO_TEXT, TAKES_NO_VALUE
from rashomon.checking.history.formats.rows import (
    FIELDS,
    STEPS,
    Columns,
    Rows,
    describes_operation,
    find_field,
    has_steps_column,
    is_final_mark,
    is_no_error,
    make_operation,
)
from rashomon.checking.history.formats.text import BOOLEAN_BY_WORD, MAX_TIME_NS, NULL_WORDS, BadLine, numbered_lines
from rashomon.checking.history.formats.times import NUMBER
from rashomon.checking.history.functions import RETURNS_VALUE
from rashomon.checking.history.operations import FINAL, AnonymousProcess, HistoryOperation
from rashomon.checking.history.values import parse_json, whole_number
from rashomon.common.errors import BadInput
from rashomon.common.text import visible

_DELIMITERS = ",;\t|"
_MAX_LINES_ABOVE = 20
_NO_ROW = re.compile(r"[-+|:=\s]+|\(\d+ rows?\)\s*")
"""Matches a decorative line of a table, such as the rule below the header or a `(3 rows)` footer."""
_NO_TIME = frozenset(("", "-", *NULL_WORDS))
_NOT_IN_NAMES = re.compile("[\0\r\ud800-\udfff]")
"""Characters that a cell can only hold as JSON escapes."""
_NEVER_RETURN_NULL = ("poll", "poll_all", "echo", "generate")
"""The functions for which an empty cell is a missing result, because null is not an ordinary result."""


def is_table(head: str) -> bool:
    """Return whether a file that begins with `head` is a table of operations or events, by looking for a header line."""
    return any(map(_has_names, islice(head.splitlines(), _MAX_LINES_ABOVE)))


def _has_names(line: str) -> bool:
    fields = {find_field(name)[0] for name in re.split(r"[,;\t|]", line.replace('"', ""))}
    return has_steps_column(fields) or ("f" in fields and bool(fields & {"process", "call"}))


def read_csv(path: Path, rows: Rows) -> Iterator[tuple[int, Event | HistoryOperation]]:
    """Yield each event or operation of a CSV history, paired with its line number."""
    above, delimiter, has_blanks = _find_header(path)
    table = csv.reader(
        map(itemgetter(1), islice(numbered_lines(path), above, None)),
        delimiter=delimiter,
        skipinitialspace=has_blanks,
        strict=True,
    )
    cells: _Cells | None = None
    names: list[str] = []
    results = ResultTracker()
    end = above  # the line on which the last complete row ended
    is_complete = False
    try:
        for row in table:
            end = line = above + table.line_num
            if has_blanks:
                row = [cell.strip() for cell in row]
            is_complete = len(row) == len(names)
            if cells is None or not is_complete or not row[cells.f_position].isalpha() or row == names:
                # This row may be a header, a blank line or a decorative line.
                if not any(map(str.strip, row)) or row == names or _is_decoration(row):
                    continue
                if cells is None:
                    names = row
                    cells = _Cells(_columns(row, rows, line), rows, delimiter)
                    continue
                if len(row) < len(names) or any(map(str.strip, row[len(names) :])):
                    raise BadLine(
                        line,
                        f"the row has {len(row)} cells, but the table has {len(names)} columns: "
                        f"text with a {delimiter!r} needs quotes",
                    )
                del row[len(names) :]
            row.append("")  # missing columns are read from this empty cell
            if cells.describes_operation:
                yield line, cells.operation(row, line)
            else:
                event = cells.event(row, line)
                is_final = cells.has_result or rows.are_transactions or event["process"] == NEMESIS
                yield line, event if is_final else results.add_result(event)
    except csv.Error as error:
        raise BadLine(end + 1, f"not CSV ({error})") from error
    rows.ends_with_time = (
        is_complete and cells is not None and find_field(names[-1])[0] in ("return", "time", "replica", "")
    )
    if cells is not None:
        cells.reject_ambiguous_cells()


def _find_header(path: Path) -> tuple[int, str, bool]:
    """Return the number of lines above the header, the delimiter, and whether spaces follow the delimiter."""
    first = [(number, line) for number, line in islice(numbered_lines(path), _MAX_LINES_ABOVE) if line.strip()]
    number, names = next((candidate for candidate in first if _has_names(candidate[1])), first[0] if first else (1, ""))
    delimiter = max(_DELIMITERS, key=names.count)
    return number - 1, delimiter, delimiter == "|" or f"{delimiter} " in names


def _is_decoration(row: list[str]) -> bool:
    return row[0][:1] in ("-", "+", "(", "", ":") and _NO_ROW.fullmatch("".join(row)) is not None


def _columns(names: list[str], rows: Rows, line: int) -> Columns:
    fields = [find_field(name)[0] for name in names]
    wanted: tuple[str, ...] = ("f", "call", "return") if describes_operation(fields) else ("process", "type", "f")
    if has_steps_column(fields):
        if not rows.are_transactions:
            raise BadLine(line, "this is a table of transactions: omit --model, or set it to an isolation level")
        rows.has_steps_column = True
        wanted = ("call", "return") if "call" in fields or "return" in fields else ()
    missing = [name for name in wanted if name not in fields]
    if missing:
        raise BadLine(line, f"no column {' and no column '.join(missing)}: the columns are {', '.join(names)[:200]}")
    return rows.columns(tuple(names), line)


class _Cells:
    """Parses the cells of one table, and remembers ambiguous cells so that they can be rejected at the end."""

    def __init__(self, columns: Columns, rows: Rows, delimiter: str) -> None:
        at = columns.positions
        self.describes_operation = describes_operation(at)
        self._steps_position = at.get(STEPS)
        self.f_position = at["f"] if self._steps_position is None else self._steps_position
        self._is_timed = rows.is_timed(at)
        self.has_result = "result" in at
        self._pick = itemgetter(*(at.get(field, -1) for field in FIELDS))
        self._units = columns.units
        self._nameless = columns.nameless
        self._rows = rows
        self._allows_decimal_comma = delimiter != ","
        """Whether times may use a decimal comma, which is possible if the delimiter is not a comma."""
        self._first_time_by_mark: dict[str, tuple[int, str]] = {}
        """The line and text of the first time that uses each decimal mark (`.` or `,`)."""
        self._has_decimals = False
        """Whether some time contains a `.` or `,` that is certainly a decimal mark rather than a thousands separator."""
        self._min_ambiguous_time = Decimal("inf")
        """The smallest time, such as `1,250`, in which the `.` or `,` could be a decimal mark or a thousands separator."""
        self._largest_whole = Decimal(-1)
        self._written_word: tuple[int, str] | None = None
        """The line and text of the first written value that is a word for null, such as `None`, and so could also be a
        string.
        """
        self._has_read_nothing = False
        self._first_time = ""

    def operation(self, row: list[str], line: int) -> HistoryOperation:
        """Convert a row into an operation. The row must end with an extra empty cell, which stands in for missing columns."""
        process, kind, f, key, value, result, replica, error, call, returned, _, final = self._pick(row)
        if self._nameless:
            self._reject_unnamed_cells(row, line)
        f = f.strip()
        if returned and returned.strip().casefold() in _NO_TIME:
            returned = ""
        if error and is_no_error(error):
            error = ""
        outcome = self._rows.outcome(kind, bool(returned) or not self._is_timed, bool(error), line)
        if returned and self._is_never(returned, call):
            outcome, returned = "fail" if outcome == "fail" else "info", ""
        process = parse_cell(process)
        if self._steps_position is None:
            value = self._value(f, value, line)
        else:
            value = self._rows.steps_in_cell(row[self._steps_position], outcome, line)
        if self._is_timed:
            call = self._nanoseconds(call, "call", line)
            returned = self._nanoseconds(returned, "return", line) if returned else None
        else:
            call = returned = self._rows.times.time_of_untimed_row(line)
        return make_operation(
            line=line,
            process=AnonymousProcess(f"row {line}") if process is None else process,
            f=self._rows.function(f),
            key=key,
            value=value,
            result=self._result(f, result) if outcome == "ok" else None,
            type=outcome,
            call=call,
            returned=returned,
            replica=replica or None,
            error=error or None,
            is_final=bool(final) and is_final_mark(final, line),
            has_result=self._records_result(f, result),
        )

    def event(self, row: list[str], line: int) -> Event:
        """Convert a row into an event. The row must end with an extra empty cell, which stands in for missing columns."""
        process, kind, f, key, value, result, replica, error, _, _, time, final = self._pick(row)
        if self._nameless:
            self._reject_unnamed_cells(row, line)
        process = whole_number(parse_cell(process))
        f = f.strip()
        if process != NEMESIS and kind != "invoke" and (kind != "ok" or error):
            is_invocation = kind.strip().lstrip(":").casefold() == "invoke"
            kind = "invoke" if is_invocation else self._rows.outcome(kind, True, not is_no_error(error), line)
        value = self._value(f, value, line) if value else None
        event: Event = {"process": process, "type": kind, "f": f, "value": value}
        if time.strip():
            self._first_time = self._first_time or time
            never_returned = kind != "invoke" and self._is_never(time, self._first_time)
            event["time"] = math.inf if never_returned else self._nanoseconds(time, "time", line)
        if result or (kind == "ok" and f.lower() in RETURNING and self._records_result(f, result)):
            event["result"] = self._result(f, result)
        for name, cell in (("key", key), ("replica", replica), ("error", error)):
            if cell:
                event[name] = cell
        if final and is_final_mark(final, line):
            event[FINAL] = True
        return event

    def _records_result(self, f: str, cell: str) -> bool:
        return bool(cell) or (self.has_result and f.lower() not in _NEVER_RETURN_NULL)

    def _reject_unnamed_cells(self, row: list[str], line: int) -> None:
        for number in self._nameless:
            if row[number].strip() and not row[number].isdecimal():
                raise BadLine(
                    line, f"{row[number][:40]!r} is in a column without a name: name the column, or remove it"
                )

    def _value(self, f: str, cell: str, line: int) -> Any:
        """Parse a cell of the `value` column. A written word such as `None` is kept as a string, and remembered as
        ambiguous.
        """
        value = _parse_value(f, cell)
        if value is None and cell and f.lower() not in TAKES_NO_VALUE and cell.strip() not in ("", "null"):
            self._written_word = self._written_word or (line, cell)
            return cell
        return value

    def _result(self, f: str, cell: str) -> Any:
        """Parse a cell of the `result` column for an operation that completed."""
        value = _parse_value(f, cell)
        if f.lower() in RETURNS_VALUE:
            self._has_read_nothing = self._has_read_nothing or value is None
        elif type(value) is str:
            word = cell.strip()  # a user-defined function may return the string `True`
            return (
                BOOLEAN_BY_WORD.get(word.casefold(), value) if word.isupper() or f.lower() in RETURNS_NO_TEXT else value
            )
        return value

    def _is_never(self, time: str, start: str) -> bool:
        if self._allows_decimal_comma:
            time, start = time.replace(",", "."), start.replace(",", ".")
        return is_never(time, start)

    def _nanoseconds(self, cell: str, name: str, line: int) -> int:
        text = cell.strip()
        if self._allows_decimal_comma:
            text = self._with_point(text, line)
        try:
            time = Decimal(text)
            if abs(time) <= MAX_TIME_NS:  # `round` would turn 1e999999 into a huge integer
                if self._rows.times.form != NUMBER:
                    self._rows.times.expect_form(NUMBER, line, text)
                return round(time * self._units[name])
        except (ArithmeticError, ValueError):
            pass
        return self._rows.times.nanoseconds_of_date(text, name, line)

    def _with_point(self, text: str, line: int) -> str:
        """Return a time with its decimal comma replaced by a point. Record whether the table's times use `.` or `,`."""
        match = re.fullmatch(r"(\d+)(?:([.,])(\d+))?", text)
        if match is None:
            return text
        whole, mark, decimals = match.groups()
        if mark is None:
            self._largest_whole = max(self._largest_whole, Decimal(whole))
            return text
        self._first_time_by_mark.setdefault(mark, (line, text))
        text = f"{whole}.{decimals}"
        if len(decimals) == 3 and len(whole) < 4 and whole != "0":
            self._min_ambiguous_time = min(self._min_ambiguous_time, Decimal(text))
        else:
            self._has_decimals = True
        return text

    def reject_ambiguous_cells(self) -> None:
        """Raise `BadLine` if the table has a time or value with two interpretations that would give different histories."""
        if len(self._first_time_by_mark) > 1 or (
            not self._has_decimals and self._largest_whole > self._min_ambiguous_time
        ):
            line, text = max(self._first_time_by_mark.values())
            raise BadLine(
                line,
                f"the time {text} is ambiguous: write all times without thousands separators, and with the same decimals",
            )
        if self._written_word and self._has_read_nothing:
            line, word = self._written_word
            raise BadLine(
                line,
                f'{word!r} could be a string or null: write null, or "{word}" with the quotes for the string',
            )


def _parse_value(f: str, cell: str) -> Any:
    """Parse the value or the result of a function. An ID such as `2.10` stays text, because it is not the ID `2.1`."""
    value = parse_cell(cell)
    if type(value) is not float:
        return value
    return cell.strip() if f.lower() == "generate" else whole_number(value)


def parse_cell(text: str) -> Any:
    """Parse a cell as JSON. Return None if it is empty or a word such as `nil`, and the text itself if it is no value."""
    if not text:
        return None
    if text.isdecimal() and text.isascii() and (text[0] != "0" or text == "0") and len(text) < 20:
        return int(text)  # by far the most frequent value
    try:
        return parse_json(text)
    except ValueError:
        if text.lstrip().startswith(("[", "(", "{", "set()")) and (items := _parse_python_collection(text)) is not None:
            return items
        return None if text.isspace() or text.strip().casefold() in NULL_WORDS else text


def _parse_python_collection(text: str) -> Any:
    """Parse a list, tuple, set or dictionary as Python's `csv` module and pandas write it. Return None for any other text."""
    try:
        with warnings.catch_warnings(action="ignore"):  # about invalid escapes
            value = ast.literal_eval(text.strip())
        plain = parse_json(json.dumps(value, default=_elements_of_set))
    except (ValueError, SyntaxError, TypeError, MemoryError, RecursionError):
        return None
    return plain if isinstance(plain, list | dict) else None


def _elements_of_set(value: object) -> list[Any]:
    if not isinstance(value, set):
        raise TypeError(f"{value!r:.80} is not a JSON value")
    return sorted(value, key=repr)


def format_cell(value: Any) -> str:
    """Format a value as a CSV cell, such that `parse_cell` returns the same value."""
    if value is None:
        return ""
    is_plain = isinstance(value, str) and value and value.isprintable()
    if is_plain and parse_cell(value) == value and value.strip().casefold() not in BOOLEAN_BY_WORD:
        return str(value)
    return visible(json.dumps(value, ensure_ascii=False))  # `visible` produces valid JSON escapes


def _format_name(event: Event, field: str) -> str:
    """Return the cell for the key, function or replica of an event. Raises `BadInput` if it can't be read back."""
    name = event.get(field, "")
    if not isinstance(name, str):
        return "" if name is None and field != "key" else json.dumps(name, sort_keys=True)
    if _NOT_IN_NAMES.search(name):
        raise BadInput(
            f"event {event.get('index')}: CSV can't express the {field} {name!r:.60}: convert to jsonl or edn instead"
        )
    return name


def write_csv(events: Iterable[Event], file: Any) -> None:
    """Write events to a CSV file, with a header and one event per row."""
    names = ("time", "process", "type", "f", "key", "value", "result", "replica", "error")
    table = csv.writer(file, lineterminator="\n")
    table.writerow(("time_ns", *names[1:]))
    for event in events:
        table.writerow(
            _format_name(event, name) if name in ("f", "key", "replica") else format_cell(event.get(name))
            for name in names
        )
