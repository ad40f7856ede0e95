"""Prints consistency reports."""

from __future__ import annotations

from collections.abc import Sequence

from rich.console import Console
from rich.text import Text

from rashomon.harness.cli.output.terminal import VERDICT_STYLE, plain_table
from rashomon.harness.history.values import visible
from rashomon.harness.report.consistency import CellState, ConsistencyTable

_STYLE_BY_STATE: dict[CellState, str] = {
    "violated": VERDICT_STYLE["violation"],
    "missing": "red",
    "silent": "yellow",
    "held": "green",
    "unknown": "yellow",
    "not tested": "dim",
}


def print_consistency(out: Console, tables: Sequence[ConsistencyTable], names_systems: bool) -> None:
    for table in tables:
        printed = plain_table()
        printed.add_column(Text(visible(table.system) if names_systems else ""))
        for column in table.columns:
            printed.add_column(column)
        for row in table.rows:
            cells = (Text(visible(cell.text), _STYLE_BY_STATE.get(cell.state, "")) for cell in row.cells)
            printed.add_row(Text(visible(row.guarantee)), *cells)
        out.print()
        out.print(printed)
