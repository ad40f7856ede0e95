"""Prints consistency reports."""

from __future__ import annotations

import math
from collections.abc import Sequence

from rich.console import Console
from rich.markup import escape
from rich.text import Text

from rashomon.cli.output.terminal import VERDICT_STYLE, print_indented, wraps_lines
from rashomon.harness.diagnosis.consistency import Cell, ConsistencyTable
from rashomon.harness.history.values import visible

_STYLE_BY_LABEL = {
    "violated": VERDICT_STYLE["violation"],
    "missing": "red",
    "accepted": "cyan",
    "silent": "yellow",
    "held": "green",
    "unknown": "yellow",
    "not tested": "dim",
    "thin": "yellow",
    "later runs": "yellow",
    "not covered": "dim",
}
_COLUMN_GAP = 2
_Grid = list[list[Text]]


def print_consistency(out: Console, tables: Sequence[ConsistencyTable], names_systems: bool) -> None:
    for table in tables:
        grid = [[Text(visible(table.system) if names_systems else "", "bold"), *map(_heading, table.columns)]]
        for row in table.rows:
            grid.append([Text(visible(row.guarantee)), *map(_cell_text, row.cells)])
        for part in _fit(grid, out.width if wraps_lines(out) else math.inf):
            out.print()
            _print_grid(out, part)
        if table.remarks:
            out.print()
        for label, text in table.remarks:
            print_indented(out, f"[{_STYLE_BY_LABEL[label]}]{label}[/]: {escape(visible(text))}", "  ")


def _cell_text(cell: Cell) -> Text:
    return (
        Text(cell.marked_text, "yellow") if cell.thin else Text(visible(cell.text), _STYLE_BY_LABEL.get(cell.state, ""))
    )


def _heading(text: str) -> Text:
    return Text(text, "bold")


def _fit(grid: _Grid, width: float) -> list[_Grid]:
    """Return a grid as it is, or else turned. If it is too wide even then, its columns are divided among several grids."""
    if _width(grid) <= width:
        return [grid]
    corner, *kinds = grid[0]
    turned = [[corner, *(_heading(row[0].plain) for row in grid[1:])]]
    turned += [[Text(kind.plain), *(row[index] for row in grid[1:])] for index, kind in enumerate(kinds, 1)]
    parts: list[_Grid] = []
    for index in range(1, len(turned[0])):
        wider = [[*part, row[index]] for part, row in zip(parts[-1], turned, strict=True)] if parts else None
        if wider is not None and _width(wider) <= width:
            parts[-1] = wider
        else:
            parts.append([[row[0], row[index]] for row in turned])
    return parts


def _column_widths(grid: _Grid) -> list[int]:
    return [max(cell.cell_len for cell in column) for column in zip(*grid, strict=True)]


def _width(grid: _Grid) -> int:
    return sum(width + _COLUMN_GAP for width in _column_widths(grid)) - _COLUMN_GAP


def _print_grid(out: Console, grid: _Grid) -> None:
    widths = _column_widths(grid)
    for row in grid:
        line = Text()
        for cell, width in zip(row, widths, strict=True):
            line.append_text(cell)
            line.append(" " * (width - cell.cell_len + _COLUMN_GAP))
        line.rstrip()
        out.print(line, soft_wrap=True)
