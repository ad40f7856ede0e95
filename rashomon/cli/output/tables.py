"""A terminal table that wraps its cells only between words."""

from __future__ import annotations

from copy import copy
from dataclasses import replace

from rich.console import Console, ConsoleOptions, RenderableType, RenderResult
from rich.measure import Measurement
from rich.table import Column, Table
from rich.text import Text

_COLUMN_GAP = 2
_UNLIMITED_WIDTH = 1_000_000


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
