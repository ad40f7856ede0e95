"""Matches the changed rows of a table between trials, so that a finding can say which row is damaged."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from rashomon.harness.history.flow_values import CHANGE

ABSENT = "absent"

_Cells = dict[str, str]


def differing_rows(
    rows_by_trial: Sequence[Sequence[tuple[str, ...]]], columns: Collection[str]
) -> dict[str, list[str]]:
    """Return each row that differs, by a name such as `id=2`, with its differing cells in each trial.

    The rows are those of the property `(rows)`. If `columns` are given, only they are shown. The result is empty unless some
    column identifies the rows.
    """
    tables = [[_cells_of(row) for row in rows] for rows in rows_by_trial]
    if (key := _identifying_column(tables)) is None:
        return {}
    row_by_key_by_trial = [{row[key]: row for row in rows} for rows in tables]
    texts_by_name = {}
    for value in dict.fromkeys(value for row_by_key in row_by_key_by_trial for value in row_by_key):
        versions = [row_by_key.get(value, {}) for row_by_key in row_by_key_by_trial]
        if shown := _columns_to_show(versions, columns):
            texts_by_name[f"{key}={value}"] = [_format(row, shown) for row in versions]
    return texts_by_name


def _cells_of(row: tuple[str, ...]) -> _Cells:
    return {column: value for column, _, value in (cell.partition("=") for cell in row)}


def _identifying_column(tables: Sequence[Sequence[_Cells]]) -> str | None:
    """Return the column with distinct, comparable values that matches the most rows."""
    all_rows = [row for rows in tables for row in rows]
    candidates = [
        column
        for column in (all_rows[0] if all_rows else ())
        if not column.endswith(CHANGE)
        if all(column in row and not row[column].startswith("<") for row in all_rows)
        if all(len({row[column] for row in rows}) == len(rows) for rows in tables)
    ]
    return min(candidates, key=lambda column: (column != "id", len({row[column] for row in all_rows})), default=None)


def _columns_to_show(versions: Sequence[_Cells], wanted: Collection[str]) -> list[str]:
    present = list(filter(None, versions))
    columns = [column for row in present for column in row if not column.endswith(CHANGE)]
    columns = list(dict.fromkeys(columns))
    differing = [column for column in columns if len({row.get(column) for row in present}) > 1]
    if differing or len(present) == len(versions):
        return [column for column in differing if column in wanted or not wanted]
    row = present[0]
    updated = [column for column in columns if row.get(f"{column} {CHANGE}", "0") != "0" or row[column] == "<now>"]
    return updated or columns


def _format(row: _Cells, columns: Sequence[str]) -> str:
    return " ".join(f"{column}={row.get(column, ABSENT)}" for column in columns) if row else ABSENT
