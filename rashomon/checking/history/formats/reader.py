"""Reads a history in any supported format from a file or a pipe.

`open_history` detects the format and returns a `HistoryReader`. Files are streamed, so their text is never held in
memory as a whole.

For maintainers: adding a file format

1. Write a parser in `checking/history/formats/`, and list it in this file. The parser yields events or rows, and leaves
   times and pairing to the reader.
2. Add a layout of the format to `tests/checking/history/test_defect_matrix.py`, which tries every format with every
   standard file defect.
"""

from __future__ import annotations

import os
import re
import select
import weakref
from array import array
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property, partial
from itertools import chain, count, islice
from operator import lt
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import IO, Any

from rashomon.checking.history.events import BadHistory, Event
from rashomon.checking.history.formats.directories import find_history, jepsen_history_in
from rashomon.checking.history.formats.intervals import events_of, record_from_intervals, return_late
from rashomon.checking.history.formats.jepsen import (
    JEPSEN_FORMATS,
    KEYS_UNKNOWN,
    drop_early_results,
    has_keys,
    is_log,
    is_log_file,
    is_results_file,
    map_events,
    raw_events,
    read_edn,
    read_keyed_edn,
    read_log,
)
from rashomon.checking.history.formats.jsonl import (
    has_incomplete_last_line,
    pair_ordinary_events,
    read_jsonl,
    read_operations,
)
from rashomon.checking.history.formats.porcupine import LOG_LINE, is_porcupine_json, is_porcupine_log, read_porcupine
from rashomon.checking.history.formats.results import interpret_results
from rashomon.checking.history.formats.rows import Rows
from rashomon.checking.history.formats.table import is_table, read_csv
from rashomon.checking.history.formats.text import (
    UTF_16_MARKS,
    BadLine,
    NumberedItems,
    numbered_lines,
    open_text,
)
from rashomon.checking.history.formats.timestamps import TimeOrder, Timestamps, first_events
from rashomon.checking.history.formats.transactions import (
    ITEMS_TO_RECOGNIZE,
    StepCollector,
    as_elle_events,
    collect_rows,
    holds_transaction,
    renumbered_for_elle,
    with_defaults,
    with_invocations,
    with_results,
    with_unknown_outcome_if_error,
)
from rashomon.checking.history.gc_pause import garbage_collection_paused
from rashomon.checking.history.operations import HistoryOperation, PairedOperations, pair_events
from rashomon.common.errors import BadInput
from rashomon.node.registry import unknown_name

_Parser = Callable[[Path, Rows], NumberedItems]
"""A function that yields the events or operations of a file, each paired with the number of the line on which it ends."""
JEPSEN_MAGIC = "JEPSEN\0"
"""The first characters of Jepsen's binary `test.jepsen` file."""
_SUFFIXES = {".jsonl": "jsonl", ".edn": "edn", ".ndjson": "jsonl", ".csv": "csv", ".tsv": "csv"}
_EDN = re.compile(r"""[\[({\s,]*(?:#[\w.:]+\s*)?\{\s*:|[\[(]\s*(?:[\])]|$)|#(?:_|\{|[A-Za-z:][\w.:/-]*\s*[\[({])""")
"""Matches the start of EDN: a map with keywords, empty brackets, or a tag. A `#` alone may just start a title or comment."""
_JSON = re.compile(r"""\[?\s*\{\s*"(?:[^"\\]|\\.)*"\s*:[\s\d"\[{tfn-]""")


def _jepsen_parser(parser: Callable[[Path], NumberedItems]) -> _Parser:
    return lambda path, rows: raw_events(path, required=("type",)) if rows.are_transactions else parser(path)


_PARSERS: dict[str, _Parser] = {
    "jsonl": read_jsonl,
    "edn": _jepsen_parser(read_edn),
    "edn-keyed": _jepsen_parser(read_keyed_edn),
    "jepsen-log": _jepsen_parser(read_log),
    "porcupine": lambda path, rows: read_porcupine(path),
    "csv": read_csv,
}
FORMATS = tuple(_PARSERS)
_BRACKETED = ("jsonl", "edn", "edn-keyed", "porcupine")
"""The formats in which every event ends with a bracket, so that a closing bracket shows that the event is complete."""
_HEAD_CHARACTERS = 65536
_ITEMS_PER_REPORT = 4096
_UNPACK = "this file is compressed: unpack it, as in `zcat history.csv.gz | rashomon check -`"
_SAVE_AS_CSV = "this is a spreadsheet or an archive: save the sheet as CSV, or unpack the archive"
_HINT_BY_MAGIC_BYTES = {
    b"\x1f\x8b": _UNPACK,
    b"BZh": _UNPACK,
    b"\xfd7zXZ": _UNPACK,
    b"\x28\xb5\x2f\xfd": _UNPACK,
    b"PK\x03\x04": _SAVE_AS_CSV,
    b"\xd0\xcf\x11\xe0": _SAVE_AS_CSV,
}
"""The error message for each kind of compressed or binary file, keyed by the file's first bytes."""
STANDARD_INPUT = Path("/dev/stdin")
_CHUNK_BYTES = 1 << 20
_POLL_SECONDS = 0.1


def _ignore(number: int) -> None:
    """Do nothing. This is the default progress callback."""


class HistoryReader:
    """Reads the history in one file."""

    def __init__(self, path: Path, format: str, copy: IO[bytes] | None = None) -> None:
        """Create a reader for `path`. If `path` is a pipe, `copy` is a temporary file that holds its contents."""
        self.path = path
        self.format = format
        self._copy = copy
        self.file = path if copy is None else Path(copy.name)
        """The file that holds the history: `path`, or the copy of a pipe."""
        self.line = 0
        """The number of the line on which the most recently read event ended, counted from 1."""
        self.has_intervals = False
        """Whether the file turned out to contain whole operations, with call and return times, rather than events."""
        self._operations: list[HistoryOperation] = []
        """The operations of a table, in row order. Empty if the file contains events."""
        self.has_all_rows = True
        """Whether every row of a table of operations was read. False if a possibly truncated last row was dropped."""
        self._rows = Rows()
        self._timestamps = Timestamps("sorted")
        self._lines: Sequence[int] = ()
        """The line number on which each event or row that has been read ends."""
        self._report: Callable[[int], None] = _ignore

    def close(self) -> None:
        """Delete the copy of a pipe now, rather than when the reader is garbage collected."""
        if self._copy is not None:
            self._copy.close()

    @cached_property
    def has_transactions(self) -> bool:
        """Whether the file is a table of transactions, or one of its first operations is a transaction."""
        rows = Rows(are_transactions=True)
        # Reading the file will report a bad line.
        with self._errors_with_location(), suppress(BadLine):
            items = islice(_PARSERS[self.format](self.file, rows), ITEMS_TO_RECOGNIZE)
            if any(holds_transaction(item) for _, item in items):
                return True
        return rows.has_steps_column

    @property
    def may_be_truncated(self) -> bool:
        """Whether the file's last line has no line break, which suggests that its writer was killed in the middle of
        the line.
        """
        return self._end.strip(b"\0")[-1:] not in (b"", b"\n", b"\r")

    @property
    def is_complete(self) -> bool:
        """Whether the last event is recognizably complete even without a line break, for example by its closing bracket."""
        if self.format == "jsonl" or (self.format == "porcupine" and not is_porcupine_log(self.file)):
            with self._errors_with_location():
                if has_incomplete_last_line(self.file):
                    return False
        if self._ends_with_bracket:
            return self._end.rstrip(b"\0 \t\r\n")[-1:] in (b"}", b"]", b")")
        return self._rows.ends_with_time and not self.has_intervals

    @property
    def _ends_with_bracket(self) -> bool:
        return self.format in _BRACKETED and not is_log_file(self.file)

    @property
    def _end(self) -> bytes:
        with self._errors_with_location(), self.file.open("rb") as file:
            file.seek(max(0, file.seek(0, os.SEEK_END) - 64))
            return file.read()

    @property
    def initial_value(self) -> Any:
        """The initial value of a key or a register in this format."""
        return "" if self.format == "porcupine" else None

    def read(
        self, report: Callable[[int], None] = _ignore, whole: bool = True, collector: StepCollector | None = None
    ) -> PairedOperations:
        """Read the history and return its operations. Raises `BadInput` with the file and line if the history is
        invalid.

        `report` is called periodically with the number of events or rows read so far. If `whole` is false, the last
        line is skipped unless it is recognizably complete, as JSON and EDN are by their brackets. If `collector` is
        given, the operations are transactions, and their steps are passed to it.
        """
        self._report = report
        with self._errors_with_location(), garbage_collection_paused():
            record = self._read_ordinary(whole, collector) or self._read_any(whole, collector)
            if self.format in JEPSEN_FORMATS:
                drop_early_results(record)
        record.lines = self.lines
        return record

    def _read_ordinary(self, whole: bool, collector: StepCollector | None) -> PairedOperations | None:
        """Read a history of events on the fast path. Return None if anything is unusual or invalid."""
        if self.format == "jsonl":
            record = read_operations(self.file, self._report, collector)
            self._lines = record.lines if record else ()
            return record
        items = self._start_reading(whole, collector is not None)
        if self.has_intervals:
            return None
        events = items if collector is None else with_results(with_defaults(items))
        return pair_ordinary_events(events, collector, self.format in JEPSEN_FORMATS)

    def _read_any(self, whole: bool, collector: StepCollector | None) -> PairedOperations:
        if collector is not None:
            collector.clear()
        items = self._start_reading(whole, collector is not None)
        if self.has_intervals:
            rows = items if collector is None else collect_rows(items, partial(self._collect, collector))
            return self._read_rows(rows, whole)
        if collector is None:
            record = pair_events(self._with_times(items))
        else:
            events = with_results(self._with_times(with_defaults(items)))
            record = pair_events(events, finished=partial(self._collect, collector), needs_invocations=False)
        record.has_times = self._timestamps.has_times
        return record

    def _collect(self, collector: StepCollector, operation: HistoryOperation, number: int) -> None:
        try:
            collector.add(operation, number)
        except BadHistory as error:
            raise BadLine(self._lines[number], str(error)) from error

    def _start_reading(self, whole: bool, are_transactions: bool = False) -> Iterator[Any]:
        """Return an iterator over the file's events or operations, and set `has_intervals` from the type of the first."""
        self._rows = Rows(are_transactions)
        items = self._items() if whole else self._items_before_truncation()
        first = list(islice(items, 1))
        self.has_intervals = any(isinstance(item, HistoryOperation) for item in first)
        return chain(first, items)

    def _read_rows(self, rows: Iterable[HistoryOperation], whole: bool = True) -> PairedOperations:
        operations = self._operations = list(rows)
        self.has_all_rows = whole or self._rows.ends_with_time
        if not whole:
            self._rows.steps.accept_keys_from_line(self.line)
        if not whole and self.has_all_rows:
            return_late(operations[-1], operations)
        return self._rows.finish(record_from_intervals(operations, self._lines.__getitem__))

    def events(self, whole: bool = True) -> Iterator[Event]:
        """Yield all events of the history, including those of the nemesis. Raises `BadInput` if the history is invalid.

        If the file is a table of operations, the events are generated from its rows by `events_of`. `whole` is as for
        `read`.
        """
        with self._errors_with_location():
            items = self._start_reading(whole)
            if self.has_intervals:
                record = self._read_rows(items, whole)
                interpret_results(record)
                yield from events_of(record)
            else:
                yield from self._without_early_results(self._with_times(items), whole)

    def events_to_convert(self) -> Iterator[Event]:
        """Yield the events for conversion to another format. Synthetic times are omitted, and transactions use Elle's
        form.
        """
        for event in renumbered_for_elle(self._transaction_events()) if self.has_transactions else self.events():
            if not self.has_times:
                del event["time"]
            yield event

    def events_to_show(self, whole: bool = True) -> Iterator[Event]:
        """Yield the events with the times that findings refer to. Every transaction gets an invocation."""
        self._report = _ignore
        return with_invocations(self._transaction_events(whole)) if self.has_transactions else self.events(whole)

    @property
    def has_times(self) -> bool:
        """Whether the events that have been read have their own timestamps, rather than synthetic ones."""
        return self._rows.times.has_times if self.has_intervals else self._timestamps.has_times

    @property
    def lines(self) -> Sequence[int]:
        """The line number on which each event or row that has been read ends. Empty if several share a line."""
        return self._lines if all(map(lt, self._lines, islice(self._lines, 1, None))) else ()

    def _transaction_events(self, whole: bool = True) -> Iterator[Event]:
        with self._errors_with_location():
            items = self._start_reading(whole, are_transactions=True)
            if self.has_intervals:
                record = self._read_rows(map(with_unknown_outcome_if_error, items), whole)
                yield from as_elle_events(events_of(record), record.has_invocations)
            else:
                yield from self._with_times(with_defaults(items))

    def _without_early_results(self, events: Iterator[Event], whole: bool) -> Iterator[Event]:
        """Clear the arguments of read events if they merely repeat the results, like `drop_early_results` does for
        operations.

        If any read has an argument, deciding this requires a second pass over the file.
        """
        drops: bool | None = None
        for event in events:
            if event.get("f") == "read" and event.get("value") is not None and self.format in JEPSEN_FORMATS:
                if drops is None:
                    again = HistoryReader(self.path, self.format, self._copy)
                    drops = drop_early_results(pair_events(again._with_times(again._start_reading(whole))))
                event["value"] = None if drops else event["value"]
            yield event

    @contextmanager
    def _errors_with_location(self) -> Iterator[None]:
        """Convert parse errors and I/O errors inside the block into `BadInput` with the file name and line number."""
        try:
            yield
        except BadLine as error:
            raise BadInput(f"{self.path}:{error.line}: {error}") from error
        except BadHistory as error:
            raise BadInput(f"{self.path}:{self.line}: not a valid history: {error}") from error
        except OSError as error:
            raise BadInput(f"{self.path}: can't be read ({error.strerror})") from error

    def locate(self, operation: HistoryOperation) -> str:
        """Return the location, as `file:line`, of an operation that `read` returned."""
        numbers = (number for number, candidate in enumerate(self._operations) if candidate is operation)
        return f"{self.path}:{self._lines[next(numbers, operation.index)]}"

    def _items(self) -> Iterator[Any]:
        """Yield the file's events or operations, while recording their line numbers and reporting progress."""
        lines = self._lines = array("q")
        for number, (line, item) in enumerate(_PARSERS[self.format](self.file, self._rows)):
            self.line = line
            lines.append(line)
            yield item
            if number % _ITEMS_PER_REPORT == 0:
                self._report(number)

    def _items_before_truncation(self) -> Iterator[Any]:
        """Yield the file's events or operations, except for the contents of the last line if that line may be truncated."""
        last = max((number for number, line in numbered_lines(self.file) if line.strip()), default=0)
        is_first = True
        last_row: HistoryOperation | None = None
        try:
            for item in self._items():
                is_first = False
                if self.line < last or self._ends_with_bracket:
                    yield item
                elif isinstance(item, HistoryOperation):
                    last_row = item
        except BadLine as error:
            if error.line < last or is_first:
                raise
            return
        if last_row is not None and self._rows.ends_with_time:
            yield last_row

    def _with_times(self, events: Iterable[Event]) -> Iterator[Event]:
        rest = iter(events)
        sample = [(self.line, event) for event in first_events(rest)]
        order: TimeOrder = "jepsen" if self.format in JEPSEN_FORMATS else "sorted"
        self._timestamps = Timestamps(order, [event for _, event in sample], self._rows.are_transactions)
        return map(self._timestamps.complete, chain(self._replay(sample), rest), count())

    def _replay(self, sample: list[tuple[int, Event]]) -> Iterator[Event]:
        """Yield events that were read ahead, restoring `line` for each so that errors name the right line."""
        for line, event in sample:
            self.line = line
            yield event


def open_history(path: Path, format: str = "auto", report: Callable[[int], None] = _ignore) -> HistoryReader:
    """Open a history in a file, a pipe or a run directory. If `format` is `auto`, the format is detected.

    `report` is called periodically while a pipe is being read. Raises `BadInput` if the path cannot be read, or if the
    format is unknown or cannot be detected.
    """
    if format != "auto" and format not in _PARSERS:
        raise BadInput(str(unknown_name("format", format, [*FORMATS, "auto"])))
    path = find_history(path)
    with ExitStack() as cleanup:
        try:
            copy = cleanup.enter_context(_copy_pipe(path, report)) if _is_pipe(path) else None
            reader = HistoryReader(path, format, copy)
            if format == "auto":
                reader.format = _detect_format(path, reader.file)
        except OSError as error:
            raise BadInput(f"{path}: can't be read ({error.strerror})") from error
        if copy is not None:
            weakref.finalize(reader, cleanup.pop_all().close)
        return reader


def _detect_format(path: Path, file_path: Path) -> str:
    """Return the format of the history `path`, whose contents are in `file_path`. Raises `BadInput` or `OSError`."""
    with file_path.open("rb") as file:
        beginning = file.read(_HEAD_CHARACTERS)
    if hint := next((message for magic, message in _HINT_BY_MAGIC_BYTES.items() if beginning.startswith(magic)), None):
        raise BadInput(f"{path}: {hint}")
    is_binary = b"\0" in beginning and not beginning.startswith(UTF_16_MARKS)
    with open_text(file_path) as text:
        head = text.read(_HEAD_CHARACTERS)
    if head.startswith(JEPSEN_MAGIC):
        raise BadInput(f"{path}: this is Jepsen's binary file: check the history.edn next to it")
    detected = None if is_binary else recognize(path, head, file_path)
    if detected is None:
        first = next((line for line in head.splitlines() if line.strip()), "")
        raise BadInput(
            f"{path}: not a history in any known format (it begins with {first[:40]!r}): the formats are "
            f"{', '.join(FORMATS)}; if the file has one of them, name it with --format"
        )
    return detected


def _is_pipe(path: Path) -> bool:
    """Return whether the path can be read only once, like a pipe, a socket or a device."""
    return path.exists() and not path.is_file() and not path.is_dir()


def _copy_pipe(path: Path, report: Callable[[int], None]) -> IO[bytes]:
    """Copy a pipe into a temporary file, because a history is read more than once. The file is deleted when it is
    closed.

    `report` is called periodically with the number of bytes copied, even while no data arrives. It can raise an
    exception to abort the copy.
    """
    # The standard input may be a socket, which has no path that could be opened.
    pipe = os.dup(0) if path == STANDARD_INPUT else os.open(path, os.O_RDONLY)
    copy = NamedTemporaryFile(prefix="history-")  # noqa: SIM115 - the reader closes it
    try:
        while True:
            report(copy.tell())
            if not select.select([pipe], [], [], _POLL_SECONDS)[0]:
                continue
            chunk = os.read(pipe, _CHUNK_BYTES)
            if not chunk:
                break
            copy.write(chunk)
        copy.flush()
    except BaseException:
        copy.close()
        raise
    finally:
        os.close(pipe)
    return copy


def recognize(path: Path, head: str, file: Path) -> str | None:
    """Return the format of the history at `path`, whose text begins with `head`, or None if the format is not
    recognized.

    `file` holds the history's contents. It is read further if `head` does not show whether EDN values have keys. Raises
    `BadInput` if that remains unclear, or if the file is Jepsen's results file.
    """
    lines = [line for line in head.splitlines() if line.strip() and not line.lstrip().startswith(";")]
    detected = _format_from_lines(lines) or _SUFFIXES.get(path.suffix.lower())
    if detected is None and (not lines or lines[0].lstrip().startswith("{")):
        detected = "jsonl"
    if detected != "edn":
        return detected
    if is_results_file(file):
        history = jepsen_history_in(path.parent) or "the history.edn of the same run"
        raise BadInput(f"{path}: this is Jepsen's verdict, not a history: check {history}")
    keyed = has_keys(map_events(file))
    if keyed is None:
        raise BadInput(f"{path}: {KEYS_UNKNOWN}")
    return "edn-keyed" if keyed else "edn"


def _format_from_lines(lines: list[str]) -> str | None:
    """Return the format that the first lines of a file indicate, or None if they are inconclusive."""
    if not lines:
        return None
    if LOG_LINE.fullmatch(lines[0]):
        return "porcupine"
    text = "\n".join(lines).lstrip()
    if _EDN.match(text):
        return "edn"
    if _JSON.match(text):
        return "porcupine" if is_porcupine_json(text) else "jsonl"
    if is_log(lines):
        return "jepsen-log"
    return "csv" if is_table(text) else None
