"""Reads a table of transactions, as a person types it:

    client,transaction
    ann,append x 1
    bob,append x 2; r y []
    ann,r x [1 2]

A row is a transaction, with its steps between semicolons: `append KEY VALUE`, `w KEY VALUE`, or `r KEY RESULT`. Lists have
brackets, and nothing that was never written is `null`. Rows of one client are in their order.

Further columns are `type` (ok, fail or info) and the times `call` and `return`, in seconds. Only these tell what came before
what between clients. An empty `return` means that there was no answer.
"""

from __future__ import annotations

import csv
import re
from collections.abc import Iterator
from decimal import Decimal, InvalidOperation
from itertools import islice
from pathlib import Path
from typing import Any

from rashomon.harness.checkers.isolation.recorder import Recorder
from rashomon.harness.checkers.isolation.transactions import FAIL, INFO, OK, Transactions
from rashomon.harness.history.events import BadHistory
from rashomon.harness.history.formats.rows import find_field, find_outcome
from rashomon.harness.history.formats.table import TRANSACTION_COLUMNS, find_transactions, parse_cell
from rashomon.harness.history.formats.text import MAX_TIME_NS, SECOND, BadLine, numbered_lines

_STEP = re.compile(r"\s*(\w+)\s+(\"[^\"]*\"|\S+)\s*(.*?)\s*", re.DOTALL)
_OUTCOMES = {"ok": OK, "info": INFO, "fail": FAIL}
_DELIMITERS = ",;\t|"


def read_table(path: Path) -> Transactions:
    """Return the transactions of a table. Raises `BadLine` if a row can't be read."""
    delimiter, rows = _rows(path)
    line, names = next(rows)
    fields = ["transaction" if name.strip().lower() in TRANSACTION_COLUMNS else find_field(name)[0] for name in names]
    for name, field in zip(names, fields, strict=True):
        if field not in ("transaction", "process", "type", "call", "return", "replica", ""):
            raise BadLine(
                line, f"the column {name!r} is unknown: the columns are client, transaction, type, call and return"
            )
    units = [find_field(name)[1] or SECOND for name in names]
    has_times = "call" in fields
    if has_times != ("return" in fields):
        raise BadLine(line, "a table has both columns call and return, or neither")
    recorder = Recorder()
    for number, (line, cells) in enumerate(rows):
        if cells == names:
            continue
        if len(cells) != len(names):
            raise BadLine(
                line,
                f"{len(cells)} cells, but the table has {len(names)} columns: text with a {delimiter!r} needs quotes",
            )
        row = {field: cell.strip() for field, cell in zip(fields, cells, strict=True) if field}
        times = {
            field: _nanoseconds(row[field] if delimiter == "," else row[field].replace(",", "."), unit, line)
            for field, unit in zip(fields, units, strict=True)
            if field in ("call", "return") and row[field]
        }
        if has_times and "call" not in times:
            raise BadLine(line, "the time of the call is missing")
        call = times.get("call", number * SECOND)
        returned = times.get("return", -1 if has_times else call)
        if 0 <= returned < call:
            raise BadLine(line, "the transaction returns before its call")
        outcome = _OUTCOMES[find_outcome(row.get("type", ""), returned >= 0, False, line)]
        returned = returned if outcome == OK else -1
        process = parse_cell(row.get("process", ""))
        try:
            recorder.add(
                process if isinstance(process, int | str) else f"row {line}",
                outcome,
                [_parse_step(text, line) for text in row["transaction"].split(";") if text.strip()],
                called=call,
                returned=returned,
                line=line,
                call_ns=call,
                return_ns=returned,
                replica=row.get("replica") or None,
            )
        except BadLine:
            raise
        except BadHistory as error:
            raise BadLine(line, str(error)) from error
    return recorder.finish(has_times)


def _rows(path: Path) -> tuple[str, Iterator[tuple[int, list[str]]]]:
    """Return the delimiter, and the cells of each row from the names on that isn't empty, after its line."""
    above, names = find_transactions(path)
    delimiter = max(_DELIMITERS, key=names.count)

    def rows() -> Iterator[tuple[int, list[str]]]:
        table = csv.reader(
            (line for _, line in islice(numbered_lines(path), above, None)), delimiter=delimiter, strict=True
        )
        try:
            for cells in table:
                if any(map(str.strip, cells)):
                    yield above + table.line_num, [cell.strip() for cell in cells]
        except csv.Error as error:
            raise BadLine(above + table.line_num + 1, f"not CSV ({error})") from error

    return delimiter, rows()


def _nanoseconds(text: str, unit: int, line: int) -> int:
    try:
        time = Decimal(text) * unit
        if 0 <= time <= MAX_TIME_NS:
            return round(time)
    except InvalidOperation:
        pass
    raise BadLine(line, f"the time {text[:40]!r} is no number of seconds, 0 or more")


def _parse_step(text: str, line: int) -> list[Any]:
    match = _STEP.fullmatch(text)
    if match is None:
        raise BadLine(line, f"{text.strip()[:60]!r} is no step: write `append x 1`, `w x 1`, `r x 1` or `r x [1 2]`")
    f, key, rest = match.groups()
    if f in ("append", "w", "write") and not rest:
        raise BadLine(line, f"the step {text.strip()[:60]!r} lacks the value that it writes")
    if rest.startswith("[") and rest.endswith("]"):
        return [f, parse_cell(key), [parse_cell(part) for part in re.split(r"[\s,]+", rest[1:-1].strip()) if part]]
    if " " in rest and not rest.startswith('"'):
        raise BadLine(
            line, f"the step {text.strip()[:60]!r} has several values: a list needs brackets, as in `r x [1 2]`"
        )
    return [f, parse_cell(key), parse_cell(rest)]
