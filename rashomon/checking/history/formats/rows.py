"""Interprets rows that each describe a whole operation. They come from a table, a Python list, a JSON list or JSON
lines.

This module accepts the common spellings of column names, time units, dates and outcomes. Ambiguous input is rejected.
`Rows.notes` reports how nonstandard names were interpreted.

An operation counts as `ok` only if nothing suggests otherwise. If it has an error, or a result such as `timeout`, its
outcome is unknown.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Container, Iterable, Mapping, Sequence
from functools import lru_cache
from typing import Any, NamedTuple

from rashomon.checking.history.events import BadHistory, Event
from rashomon.checking.history.formats.never import is_never
from rashomon.checking.history.formats.results import (
    TAKES_NO_VALUE,
    says_empty,
    says_not_found,
)
from rashomon.checking.history.formats.steps import StepParser
from rashomon.checking.history.formats.text import MAX_TIME_NS, NULL_WORDS, SECOND, BadLine, in_seconds
from rashomon.checking.history.formats.times import (
    NUMBER,
    UNIT_BY_NAME,
    TimeParser,
    origin_of_times,
    plain_time,
    unit_divisor,
)
from rashomon.checking.history.functions import READS
from rashomon.checking.history.operations import (
    FINAL,
    TXN,
    AnonymousProcess,
    HistoryOperation,
    Outcome,
    PairedOperations,
)
from rashomon.checking.history.values import PLAIN_TYPES, json_value, show, whole_number

FIELDS = {
    "process": (
        "client",
        "client_id",
        "process_id",
        "thread",
        "thread_id",
        "worker",
        "worker_id",
        "session",
        "session_id",
    ),
    "type": ("status", "outcome", "ok", "success"),
    "f": ("op", "operation", "function", "func", "method", "command", "action"),
    "key": (),
    "value": ("argument", "arg", "input"),
    "result": ("output", "return_value", "returned_value"),
    "replica": (),
    "error": ("err", "exception", "error_message"),
    "call": ("start", "begin", "invoke", "call_time", "start_time", "begin_time", "invoke_time", "started_at"),
    "return": ("end", "finish", "stop", "complete", "return_time", "end_time", "finish_time", "stop_time", "ended_at"),
    "time": ("timestamp", "ts"),
    "final": (),
}
"""The documented name of each column, mapped to the synonyms that are also accepted."""
STEPS = "transaction"
"""The column that holds the steps of a transaction, in place of `f`, `key`, `value` and `result`."""
_FIELD_BY_NAME = {name: field for field, others in FIELDS.items() for name in (field, *others)}
_FIELD_BY_NAME |= dict.fromkeys((STEPS, "txn", "steps"), STEPS)
_TIMES = ("call", "return", "time")
_REMARKS = {"comment", "comments", "note", "notes", "remark", "remarks"}
_OTHER_NAMES_OF_REPLICA = ("replica_id", "node", "node_id", "server", "server_id", "host")
"""The first of these columns that a history has names the replica, unless the history has the column `replica`."""
_IGNORED_COLUMNS = _REMARKS | {
    "index",
    "id",
    "row",
    "line",
    "unnamed_0",
    *_OTHER_NAMES_OF_REPLICA,
    "region",
    "latency",
    "duration",
    "attempts",
    "resent_without_id",
    "new_response",
}
"""The names of columns that are ignored, because they do not affect the meaning of an operation."""
_OUTCOMES = {
    "ok": ("success", "succeeded", "successful", "commit", "committed", "true"),
    "info": ("unknown", "indeterminate", "error", "timeout", "timed out", "timed_out", "timedout", "false"),
    "fail": (),
    "failed": ("failure",),
    "invoke": (),
}
OUTCOME_BY_WORD = {word: outcome for outcome, others in _OUTCOMES.items() for word in (outcome, *others)}
"""The outcome that each word in the `type` column stands for. The keys are lowercase and have no leading colon."""
_ROLLED_BACK = frozenset(("abort", "aborted", "rollback", "rolled back", "rolled_back", "rolledback"))
"""Outcome words that mean a transaction had no effect. They do not apply to single operations, which may still take
effect.
"""
_NO_ERROR = frozenset(("", "ok", "success", "false", "no", "0", *NULL_WORDS))


class Columns(NamedTuple):
    """The interpretation of a table's column names, or of a mapping's keys, as the fields of an operation or event."""

    positions: Mapping[str, int]
    """The column index of each field."""
    units: Mapping[str, int]
    """The unit of each time field, in nanoseconds."""
    nameless: Sequence[int]
    are_documented: bool


def describes_operation(fields: Container[str | None]) -> bool:
    """Return whether these fields describe a whole operation rather than an event. A missing `call` is reported later."""
    return "call" in fields or "return" in fields or "type" not in fields or has_steps_column(fields)


def has_steps_column(fields: Container[str | None]) -> bool:
    """Return whether these fields belong to a table of transactions. Next to `f` or `value`, a `txn` column is just an ID."""
    return STEPS in fields and "f" not in fields and "value" not in fields


def is_operation(item: Mapping[str, Any]) -> bool:
    """Return whether the first mapping of a history is a whole operation rather than an event."""
    return describes_operation([find_field(str(name))[0] for name in item])


@lru_cache(maxsize=1024)
def find_field(name: str) -> tuple[str | None, int | None]:
    """Return the field that a column name stands for, and the time unit in nanoseconds if the name ends with a unit.

    The field is "" if the column can be ignored, and None if the name is unknown.
    """
    plain = _plain_name(name)
    if plain in _FIELD_BY_NAME:
        return _FIELD_BY_NAME[plain], None
    base, _, unit = plain.rpartition("_")
    if unit in UNIT_BY_NAME and _FIELD_BY_NAME.get(base) in _TIMES:
        return _FIELD_BY_NAME[base], UNIT_BY_NAME[unit]
    return "" if not plain or plain in _IGNORED_COLUMNS or (
        unit in UNIT_BY_NAME and base in _IGNORED_COLUMNS
    ) else None, None


def _plain_name(name: str) -> str:
    return re.sub(r"[\W_]+", "_", re.sub(r"(?<=[a-z])(?=[A-Z])", "_", name)).strip("_").lower()


@lru_cache(maxsize=1024)
def _name_of_replica(names: tuple[str, ...]) -> str | None:
    """Return the name of the column or field that holds the replica, or None if there is none."""
    by_plain_name = {_plain_name(str(name)): name for name in names}
    return next((by_plain_name[name] for name in ("replica", *_OTHER_NAMES_OF_REPLICA) if name in by_plain_name), None)


def with_documented_names(event: Event) -> Event:
    """Update and return an event, so that fields such as `node` and `final` mean the same as they do in a row."""
    name = _name_of_replica(tuple(event))
    if name is not None and type(event[name]) in (str, int):
        event["replica"] = str(event[name])
    if event.get("final") is True:
        event[FINAL] = True
    return event


class Rows:
    """Converts the rows of one history into operations, and records how it interpreted their names and times."""

    def __init__(self, are_transactions: bool = False) -> None:
        self.are_transactions = are_transactions
        """Whether the history is read as transactions: see `rashomon.checking.history.formats.transactions`."""
        self.has_steps_column = False
        self.steps = StepParser()
        self.times = TimeParser()
        self._columns: dict[tuple[str, ...], Columns] = {}
        self._field_by_synonym: dict[str, str] = {}
        """The field that each nonstandard column name was interpreted as."""
        self._ignored: dict[str, None] = {}
        self._has_units = False
        self._written_nan: int | None = None
        """The row number of an operation that wrote NaN, or None if there is none."""
        self._has_read_nan = False
        self.ends_with_time = False
        """Whether the table's last row has all of its cells, and ends with a time, a replica or an ignored column.

        If the file was truncated in such a row, the operation's value and result are still intact.
        """

    def columns(self, names: tuple[str, ...], line: int) -> Columns:
        """Map column names to fields. Raises `BadLine` if a name is unknown, or if two names stand for the same field."""
        if names in self._columns:
            return self._columns[names]
        positions: dict[str, int] = {}
        units: dict[str, int] = {}
        ignored: list[str] = []
        fields = [find_field(name)[0] for name in names]
        allowed = list(FIELDS)
        if self.are_transactions and has_steps_column(fields):
            self.has_steps_column = True
            allowed = ["process", STEPS, "type", "replica", "error", "call", "return"]
        steps_position = _position_of_steps(names)
        for number, name in enumerate(names):
            field, unit = ("replica", None) if name == _name_of_replica(names) else find_field(name)
            if field == STEPS and STEPS in allowed and number != steps_position:
                field = ""
            if field is None or (field and field not in allowed):
                known = ", ".join(allowed)
                raise BadLine(
                    line,
                    f"the field {name.strip()[:40]!r} is not one of {known}: rename it, or remove it if it doesn't matter",
                )
            if not field:
                ignored.append(name.strip() or "a column without a name")
            elif field in positions:
                raise BadLine(
                    line, f"two columns are called {field}: {names[positions[field]]} and {name}: rename or remove one"
                )
            else:
                positions[field] = number
                units |= {field: unit or SECOND} if field in _TIMES else {}
                self._has_units = self._has_units or unit is not None
                is_documented = self.has_steps_column and name.strip().lower() == "client"
                if re.split(r"[\W_]", name.strip().lower())[0] != field and not is_documented:
                    self._field_by_synonym[name.strip()] = field
        self._ignored |= dict.fromkeys(ignored)
        nameless = [number for number, name in enumerate(names) if not name.strip()]
        self._columns[names] = columns = Columns(positions, units, nameless, list(positions) == list(names))
        return columns

    def notes(self) -> str:
        """Describe how nonstandard names were interpreted, as in `start = call; ignored: index`. Return "" if there were
        none.
        """
        parts = [", ".join(f"{name} = {field}" for name, field in self._field_by_synonym.items())]
        parts += ["`r KEY` without a value = read of null"] if self.steps.has_implicit_null else []
        parts += [f"ignored: {', '.join(self._ignored)}"] if self._ignored else []
        return "; ".join(filter(None, parts))

    def operation(self, item: Mapping[str, Any], number: int) -> HistoryOperation:
        """Convert a mapping, in the format that `record_from` documents, into an operation.

        Raises `BadLine`, with `number` as the line, if the mapping is invalid.
        """
        names = tuple(item)
        columns = self.columns(names, number)
        is_timed = self.is_timed(columns.positions)
        if is_timed and "call" not in columns.positions:
            raise BadLine(
                number,
                "the operation has no `call` field with its start time (if this is an event, it needs `type` and no `return`)",
            )
        row = item
        if not columns.are_documented:
            row = {field: item[names[position]] for field, position in columns.positions.items()}
        if [value for value in row.values() if type(value) not in PLAIN_TYPES or value != value]:
            row = self._without_nan(with_plain_values(row, _FIELD_BY_NAME, number), number)
        process, key, returned, error = row.get("process"), row.get("key", ""), row.get("return"), row.get("error")
        if error is not None and is_no_error(str(error)):
            error = None
        never_returned = is_never(returned, row.get("call"))
        outcome = self.outcome(row.get("type"), returned is not None or not is_timed, error is not None, number)
        if never_returned:
            outcome, returned = "fail" if outcome == "fail" else "info", None
        if is_timed:
            call = self.times.nanoseconds(row["call"], columns.units["call"], "call", number)
            if returned is not None:
                returned = self.times.nanoseconds(returned, columns.units["return"], "return", number)
        else:
            call = returned = self.times.time_of_untimed_row(number)
        has_steps = STEPS in columns.positions
        replica = row.get("replica")
        return make_operation(
            line=number,
            process=AnonymousProcess(f"operation {number}") if process is None else process,
            f=self.function(row.get("f")),
            key=key if isinstance(key, str) else show(key, limit=1 << 20),
            value=self.steps_in_cell(row.get(STEPS), outcome, number) if has_steps else whole_number(row.get("value")),
            result=whole_number(row.get("result")),
            type=outcome,
            call=call,
            returned=returned,
            replica=None if replica is None else str(whole_number(replica)),
            error=None if error is None else str(error),
            is_final=is_final_mark(row.get("final"), number),
            has_result="result" in columns.positions,
        )

    def is_timed(self, fields: Container[str | None]) -> bool:
        """Return whether rows with these fields must have a call time. Only transactions may omit their times."""
        return not self.are_transactions or any(name in fields for name in _TIMES)

    def function(self, f: Any) -> Any:
        """Return the function of a row. In a history of transactions it defaults to `txn`."""
        return f or TXN if self.are_transactions else f

    def outcome(self, word: object, has_returned: bool, has_error: bool, line: int) -> Outcome:
        """Return a row's outcome like `find_outcome`, but also accept words such as `aborted` as `fail` for a transaction."""
        if self.are_transactions and str(word).strip().lstrip(":").casefold() in _ROLLED_BACK:
            return "fail"
        return find_outcome(word, has_returned, has_error, line)

    def _without_nan(self, row: Mapping[str, Any], number: int) -> dict[str, Any]:
        """Remove the fields that are NaN, which pandas uses for missing values. A NaN is kept only as a written value
        or `call`.
        """
        plain = dict(row)
        for name, value in row.items():
            if value != value and name != "call":
                if name == "value" and row.get("f") not in TAKES_NO_VALUE:
                    self._written_nan = number
                else:
                    self._has_read_nan = self._has_read_nan or name == "result"
                    del plain[name]
        return plain

    def finish(self, record: PairedOperations) -> PairedOperations:
        """Finalize the operations after all rows have been read: normalize their times, and add notes.

        Clock readings are shifted so that the history starts at 0. Numbers without a unit that are too large for
        seconds are interpreted as milliseconds since 1970 if that is plausible, and otherwise as nanoseconds.
        """
        if self._written_nan is not None and self._has_read_nan:
            raise BadLine(
                self._written_nan,
                "the operation wrote NaN, which could be a number or a missing value: use None for a missing value",
            )
        self.steps.reject_suspicious_keys()
        record.is_from_rows = True
        record.has_times = record.has_invocations = self.times.has_times
        operations = record.with_failed()
        calls = {operation.call_ns for operation in operations}
        start = min(calls)
        notes = self.notes()
        divisor = unit_divisor(start, max(calls)) if self.times.form == NUMBER and not self._has_units else 1
        if divisor > 1:
            notes += f"{'; ' if notes else ''}times are {'nanoseconds' if divisor == SECOND else 'milliseconds'}"
        if divisor > 1 or origin_of_times(start, divisor):
            for operation in operations:
                operation.call_ns = (operation.call_ns - start) // divisor
                if operation.return_ns is not None:
                    operation.return_ns = (operation.return_ns - start) // divisor
        record.notes = notes
        if len(calls) < len(operations):
            instants = Counter(
                (operation.key, operation.call_ns)
                for operation in operations
                if operation.call_ns == operation.return_ns
            )
            completed = sum(operation.return_ns is not None for operation in operations)
            record.has_rounded_times = 2 * sum(count for count in instants.values() if count > 1) > completed
        return record

    def steps_in_cell(self, cell: Any, outcome: str, line: int) -> Any:
        """Return the steps in a cell of the `transaction` column, which holds a string or a list. Raises `BadLine` if
        invalid.
        """
        try:
            steps = self.steps.parse(cell, outcome == "ok", line) if isinstance(cell, str) else cell
        except BadHistory as error:
            raise BadLine(line, str(error)) from error
        if steps or outcome == "fail":
            return steps or []
        raise BadLine(
            line,
            "the transaction has no steps: add them, or remove the row if it is something else, such as a row of totals",
        )


def _position_of_steps(names: Sequence[str]) -> int:
    """Return the index of the column that holds a transaction's steps, or -1 if there is none.

    If several columns qualify, prefer one named `steps`, and then the last. The others are taken to be IDs.
    """
    candidates = [number for number, name in enumerate(names) if find_field(name)[0] == STEPS]
    return max(candidates, key=lambda number: ("steps" in names[number].lower(), number), default=-1)


def is_no_error(text: str) -> bool:
    """Return whether a cell in the `error` column means "no error", as an empty cell, `ok` and `none` do."""
    return text.strip().casefold() in _NO_ERROR


def is_final_mark(mark: object, line: int) -> bool:
    """Return whether the field `final` marks a final read. Raises `BadLine` unless the field is true, false or empty."""
    word = "" if mark is None else str(mark).strip().casefold()
    if word not in ("", "true", "false"):
        raise BadLine(
            line, f"the field `final` is {show(mark)}: write true for a final read, and otherwise false or nothing"
        )
    return word == "true"


def find_outcome(word: object, has_returned: bool, has_error: bool, line: int) -> Outcome:
    """Determine the outcome of a row: `ok`, `info` or `fail`. `word` is the row's `type`, which may be empty.

    An operation with an error has an unknown outcome unless its type is `fail`. Raises `BadLine` if the word is
    unknown, or if an `ok` operation has no return time.
    """
    if word in ("ok", "", None):
        outcome: str | None = "ok" if word or has_returned else "info"
    else:
        outcome = OUTCOME_BY_WORD.get(str(word).strip().lstrip(":").casefold())
    if outcome is None or outcome == "invoke":
        raise BadLine(line, f"type {word!r} is not one of ok, fail, info")
    if outcome == "fail" or (outcome == "failed" and not has_error):
        return "fail"
    if has_error or outcome == "failed":
        return "info"
    if outcome == "ok" and not has_returned:
        raise BadLine(line, "the operation is ok, but its return time is missing")
    return "ok" if outcome == "ok" else "info"


def with_plain_values(item: Mapping[str, Any], names: Iterable[str], number: int) -> Mapping[str, Any]:
    """Return the item with the named fields converted to plain JSON values. Raises `BadLine` if a field cannot be
    converted.
    """
    others = [name for name, value in item.items() if type(value) not in PLAIN_TYPES and name in names]
    if not others:
        return item
    plain = dict(item)
    for name in others:
        try:
            plain[name] = plain_time(item[name]) if name in _TIMES else json_value(item[name])
        except TypeError as error:
            raise BadLine(number, f"{error}: use None, bool, int, float, str, list and dict") from error
        except RecursionError as error:
            raise BadLine(number, f"its {name} is nested too deeply") from error
    return plain


def make_operation(
    *,
    line: int,
    process: Any,
    f: Any,
    key: str,
    value: Any,
    result: Any,
    type: Any,
    call: int,
    returned: int | None,
    replica: str | None,
    error: str | None = None,
    is_final: bool = False,
    has_result: bool = True,
) -> HistoryOperation:
    """Validate a row's fields and create an operation. Raises `BadLine` if a field is invalid.

    Times are in nanoseconds. The operation's position in the history (`began` and `ended`) is set later.
    """
    process = whole_number(process)
    if not isinstance(process, int | str) or isinstance(process, bool):
        raise BadLine(line, f"process {process!r} is neither a number nor a name")
    if not isinstance(f, str) or not f:
        raise BadLine(line, f"the `f` field {f!r} is not the name of a function")
    if call < 0:
        raise BadLine(line, f"the time of the call, {in_seconds(call)}, is negative")
    if returned is not None and returned < call:
        advice = ": leave `return` empty if there was no response" if returned <= 0 else ""
        raise BadLine(
            line, f"the operation returns at {in_seconds(returned)}, before its call at {in_seconds(call)}{advice}"
        )
    if max(call, returned or 0) > MAX_TIME_NS:
        raise BadLine(line, f"the time {in_seconds(max(call, returned or 0))} is too large")
    if type != "ok":
        result = None
    if type == "info" and returned is not None and (says_empty(f, error) or (f in READS and says_not_found(error))):
        type = "fail"
    if type == "info":
        returned = None
    return HistoryOperation(
        process, f, key, value, result, type, call, returned, replica, 0, 0, None, error, is_final, has_result
    )
