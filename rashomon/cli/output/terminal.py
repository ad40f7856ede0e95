"""Terminal output that all commands share: the console, live progress, tables and findings."""

from __future__ import annotations

import os
import re
import sys
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from copy import copy
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Self

from rich.console import Console, ConsoleOptions, RenderableType, RenderResult
from rich.live import Live
from rich.markup import escape
from rich.measure import Measurement
from rich.segment import Segment
from rich.table import Column, Table
from rich.text import Text

from rashomon.common.text import visible

if TYPE_CHECKING:
    from rashomon.checking.checkers.text.finding_lines import FindingLines

VERDICT_STYLE = {"valid": "bold green", "violation": "bold red", "unknown": "bold yellow"}
_LINE_EVERY_SECONDS = 5.0
_LONG_OPTION = 24
_ASIDE = re.compile(r" \([^()]*\)")
_OPTION = re.compile(r"[\w-]+=(?:[^,(){}\[\]]|\{[^{}]*\}|\[[^\[\]]*\])+")

_COLUMN_GAP = 2
_UNLIMITED_WIDTH = 1_000_000


class _TolerantConsole(Console):
    """A console that stops printing, but lets the run continue, if its output is closed (`| head`) or the disk is full.

    It also escapes control characters, which untrusted files may contain, instead of sending them to the terminal.
    """

    wraps_lines = True

    def on_broken_pipe(self) -> None:
        """Stop printing. Rich calls this method on a broken pipe, and by default ends the printing thread."""
        self._stop_printing()

    def print(self, *objects: Any, **options: Any) -> None:
        if not self.wraps_lines and all(isinstance(item, str) for item in objects):
            options["soft_wrap"] = True
        try:
            super().print(*(visible(item) if isinstance(item, str) else item for item in objects), **options)
        except OSError:
            self._stop_printing()

    def render(self, renderable: RenderableType, options: ConsoleOptions | None = None) -> Iterable[Segment]:
        """Render with control characters escaped. All output passes through this method, including table cells."""
        for segment in super().render(renderable, options):
            yield segment if segment.control else Segment(visible(segment.text), segment.style)

    def _stop_printing(self) -> None:
        self.quiet = True
        with suppress(OSError):  # otherwise, flushing the buffer would fail again when the interpreter exits
            null_device = os.open(os.devnull, os.O_WRONLY)
            os.dup2(null_device, sys.stdout.fileno())
            os.close(null_device)


def console(log_columns: int = 100, quiet: bool = False) -> Console:
    """Return a console for standard output.

    If the output is not a terminal, tables are at most `log_columns` wide, and other text is not wrapped. If the
    environment variable COLUMNS is set, text is wrapped too, and both use the larger of COLUMNS and `log_columns`. A
    smaller COLUMNS is ignored because Python's `readline` sets it to 80 for the child processes of a program without a
    terminal.
    """
    plain = _TolerantConsole(highlight=False, emoji=False, quiet=quiet)
    if plain.is_terminal:
        return plain
    columns = os.environ.get("COLUMNS", "")
    is_set = columns.isdecimal() and int(columns) > 0
    width = max(log_columns, int(columns) if is_set else 0)
    in_file = _TolerantConsole(highlight=False, emoji=False, quiet=quiet, width=width)
    in_file.wraps_lines = is_set
    return in_file


class LiveDisplay:
    """Shows the progress of a command. A terminal is updated in place; other output gets a new line every few seconds.

    Example:

        with LiveDisplay(out, view=lambda: Text(f"{done} runs"), line=lambda: f"{done} runs") as display:
            while ...:
                display.update()  # several times a second
    """

    def __init__(
        self,
        out: Console,
        view: Callable[[], RenderableType],
        line: Callable[[], str] | None = None,
        delay_seconds: float = 0.0,
        line_seconds: float | None = None,
    ) -> None:
        """Create a display that shows `view` in a terminal, after an initial `delay_seconds`.

        If the output is not a terminal, `line` is printed every `line_seconds` (default: 5). Without `line`, nothing
        is printed there.
        """
        self._out = out
        self._line = line
        self._delay_seconds = delay_seconds
        self.line_seconds = line_seconds or _LINE_EVERY_SECONDS
        self._live = (
            Live(get_renderable=view, console=out, refresh_per_second=4, transient=True) if out.is_terminal else None
        )
        self._began = self._printed = time.monotonic()

    def __enter__(self) -> Self:
        self.update()
        return self

    def __exit__(self, *error: object) -> None:
        if self._live:
            self._live.stop()

    def update(self) -> None:
        """Start the live display once its delay has passed. Outside a terminal, print a progress line if one is due."""
        now = time.monotonic()
        if self._live:
            if not self._live.is_started and now - self._began >= self._delay_seconds:
                self._live.start(refresh=True)
        elif self._line and now - self._printed >= self.line_seconds:
            self._printed = now
            self._out.print(f"  {self._line()}", markup=False)


def plain_table(*headings: str, **options: Any) -> Table:
    """Create a table without borders that never breaks a word. All `headings` but the first are for columns of numbers."""
    columns = [Column(heading, justify="right" if index else "left") for index, heading in enumerate(headings)]
    return WholeWordTable(*columns, box=None, header_style="bold", pad_edge=False, padding=(0, 2, 0, 0), **options)


def verdict_cell(verdict: str, as_expected: bool, problem: str) -> str:
    """Return the markup for a verdict in a table: `valid`, `violation (expected)`, or the verdict with its `problem`."""
    cell = f"[{VERDICT_STYLE[verdict]}]{verdict}[/]"
    if not as_expected:
        return f"{cell} [bold red]({escape(problem)})[/]"
    return cell if verdict == "valid" else f"{cell} (expected)"


def without_asides(sentence: str, width: int) -> str:
    """Leave out remarks in parentheses, starting with the last, if that makes the sentence fit into `width` columns."""
    shorter = sentence
    for aside in reversed([*_ASIDE.finditer(sentence)]):
        if len(shorter) > width:
            shorter = shorter[: aside.start()] + shorter[aside.end() :]
    return shorter if len(shorter) <= width else sentence


def abbreviate_case(name: str, width: int) -> str:
    """Fit the name of a case into `width` columns. Long options are left out first, then the last ones, and then words.

    The first word and the last words are kept, because they name the system, and the scenario or the seed.
    """
    name = visible(name)
    while len(name) > width and (options := [*_OPTION.finditer(name)]):
        option = max(options, key=lambda option: (len(option[0]) > _LONG_OPTION, option.start()))
        name = f"{name[: option.start()]}…{name[option.end() :]}".replace("…, …", "…")
    first, *words = name.split(" ")
    while len(name) > width and len(words) > 1:
        words.pop(0)
        name = " ".join([first, "…", *words])
    return name if len(name) <= width else f"…{name[1 - width :]}"


def wraps_lines(out: Console) -> bool:
    """Return whether long lines are wrapped. In a file or a pipe, they usually are not."""
    return not isinstance(out, _TolerantConsole) or out.wraps_lines


def print_finding(out: Console, label: str, finding: FindingLines, indent: str = "", after: str = "") -> None:
    """Print `label` (Rich markup) and the headline of a finding, followed by one indented line for each detail.

    `after` is the sentence that the caller has just printed. The headline is omitted if it repeats this sentence.
    """
    headline = "" if finding.has_headline(after) else f" {escape(finding.headline)}"
    if headline or finding.details:
        label += ":"
    print_indented(out, f"{indent}{label}{headline}", f"{indent}    " if finding.details else f"{indent}  ")
    for detail in finding.details:
        print_indented(out, f"{indent}  {escape(detail)}", f"{indent}    ")


def print_plain(out: Console, *lines: str) -> None:
    """Print lines without markup and without wrapping, so that the paths and commands in them can be copied."""
    for line in lines:
        out.print(line, markup=False, soft_wrap=True)


def print_line(out: Console, text: str | None, style: str = "none", indent: str = "    ") -> None:
    """Print a text without markup, unless it is empty. Its further lines are indented by two more columns."""
    if text:
        print_indented(out, f"{indent}[{style}]{escape(text)}[/]", f"{indent}  ")


def print_indented(out: Console, markup: str, indent: str) -> None:
    """Print Rich markup with a hanging indent: every line except the first starts with `indent`."""
    width = max(1, out.width - len(indent))
    for index, paragraph in enumerate(Text.from_markup(visible(markup), emoji=False).split("\n")):
        lines = [paragraph]
        if wraps_lines(out):
            first, *rest = paragraph.wrap(out, width if index else out.width)
            for line in rest:
                line.rstrip()
            lines = [first, *(Text(" ").join(rest).wrap(out, width) if rest else ())]
        for number, line in enumerate(lines):
            line.rstrip()
            out.print(Text(indent) + line if index or number else line, soft_wrap=True)


class WholeWordTable(Table):
    """A table in which every column is at least as wide as its longest word. Its cells must be strings or `Text`.

    Rich's own table splits or truncates words when space is short. This table instead wraps the other columns further. If the
    columns still do not fit side by side, it prints each row as a block of `heading: value` lines.
    """

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        widths = self._fit_columns(console, options)
        if widths is None:
            yield from self._render_blocks(console)
            return
        table = copy(self)
        table.expand = False
        table.columns = [replace(column, width=width) for column, width in zip(self.columns, widths, strict=True)]
        # Some versions of Rich count a gap after the last column, although they do not print it.
        yield from Table.__rich_console__(table, console, options.update_width(options.max_width + _COLUMN_GAP))

    def _fit_columns(self, console: Console, options: ConsoleOptions) -> list[int] | None:
        """Return the width of each column, or None if the columns do not fit side by side."""
        available = options.max_width - _COLUMN_GAP * (len(self.columns) - 1)
        ranges = [self._measure(console, options.update_width(_UNLIMITED_WIDTH), column) for column in self.columns]
        if sum(measured.minimum for measured in ranges) > available:
            return None
        widths = [min(measured.maximum, available) for measured in ranges]
        indexes = range(len(widths))
        while sum(widths) > available:
            shrinkable = [index for index in indexes if widths[index] > ranges[index].minimum]
            widths[max(shrinkable, key=widths.__getitem__)] -= 1
        flexible = [index for index in indexes if self.columns[index].ratio] or indexes
        while self.expand and flexible and sum(widths) < available:
            widths[min(flexible, key=widths.__getitem__)] += 1
        return widths

    def _measure(self, console: Console, options: ConsoleOptions, column: Column) -> Measurement:
        """Return the minimum and the preferred width of a column. A `no_wrap` column needs the width of its longest line."""
        cells = [column.header, *column.cells] if self.show_header else column.cells
        measurements = [Measurement.get(console, options, cell) for cell in cells]
        longest_word = max([1, *(measured.minimum for measured in measurements)])
        longest_line = max([1, *(measured.maximum for measured in measurements)])
        preferred = column.width or min(longest_line, column.max_width or longest_line)
        minimum = longest_line if column.no_wrap else longest_word
        return Measurement(minimum, max(minimum, preferred))

    def _render_blocks(self, console: Console) -> RenderResult:
        """Render each row as one line per cell, with an empty line between rows."""

        def as_text(cell: RenderableType) -> Text:
            return cell if isinstance(cell, Text) else console.render_str(str(cell))

        if self.title:
            yield as_text(self.title)
        headings = [" ".join(as_text(column.header).plain.split()) for column in self.columns]
        for index, row in enumerate(zip(*(column.cells for column in self.columns), strict=True)):
            if index:
                yield Text()
            for heading, cell in zip(headings, map(as_text, row), strict=True):
                if cell.plain:
                    yield Text.assemble((f"{heading}: ", "bold"), cell) if heading else cell
