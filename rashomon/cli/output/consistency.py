"""Prints consistency reports."""

from __future__ import annotations

from collections.abc import Sequence

from rich.console import Console
from rich.markup import escape
from rich.text import Text

from rashomon.cli.output.terminal import VERDICT_STYLE, plain_table, print_indented
from rashomon.common.text import visible
from rashomon.harness.diagnosis.consistency import MAX_ADVICE, ConsistencyTable, open_advice

_STYLE_BY_STATE = {
    "violated": VERDICT_STYLE["violation"],
    "missing": "red",
    "accepted": "cyan",
    "silent": "yellow",
    "held": "green",
}


def print_consistency(out: Console, tables: Sequence[ConsistencyTable], more_advice: Sequence[str] = ()) -> None:
    """Print the answer and the table of each system, and then the most useful advice."""
    for table in tables:
        out.print()
        answer = f"[{VERDICT_STYLE[table.verdict]}]{escape(visible(table.answer))}[/]"
        print_indented(out, f"[bold]{escape(visible(table.system))}[/]: {answer}", "  ")
        if table.columns:
            _print_table(out, table)
        if table.omitted:
            print_indented(out, f"[dim]{escape(visible(table.omitted))}[/]", "  ")
    advice = [f"{table.system}: {text}" if len(tables) > 1 else text for table, text in open_advice(tables)]
    if advice := [*advice, *more_advice][:MAX_ADVICE]:
        out.print()
    for sentence in advice:
        print_indented(out, escape(visible(sentence)), "  ")


def _print_table(out: Console, table: ConsistencyTable) -> None:
    """Print the guarantees as rows, or as columns if that is narrower and the rows do not fit."""
    grid = [[Text(), *(Text(kind, "bold") for kind in table.columns)]]
    for row in table.shown_rows:
        cells = (Text(visible(cell.text), _STYLE_BY_STATE.get(cell.state, "")) for cell in row.cells)
        grid.append([Text(visible(row.guarantee), "bold"), *cells])
    turned = [list(column) for column in zip(*grid, strict=True)]
    shown = plain_table(show_header=False)
    for line in turned if _width(grid) > max(out.width, _width(turned)) else grid:
        shown.add_row(*line)
    out.print(shown)


def _width(grid: Sequence[Sequence[Text]]) -> int:
    return sum(max(cell.cell_len for cell in column) + 2 for column in zip(*grid, strict=True))
