"""Adds the entries of a journal up to the rows that a trial has inserted, updated and deleted."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Any

from rashomon.checking.history.operations import grouped
from rashomon.flows.database.journal import MIN_DISTINCT_ID, Row, RowChange
from rashomon.flows.database.value_changes import TrialPeriod, changes_of_row, replaced_values


@dataclass
class _ChangedRow:
    """A row before the trial and now. None means that the row does not exist."""

    first: Row | None
    last: Row | None
    is_set_up: bool = False
    """Whether `setup` has written the row."""


def net_change(
    changes: Sequence[RowChange], setup_entries: Collection[str], period: TrialPeriod
) -> dict[str, dict[str, list[Row]]]:
    """Return `{table: {inserted|updated|deleted: [row, ...]}}`, without empty parts.

    Which rows are listed must not depend on the previous trial. Therefore the rows that `setup` deletes are omitted. And a row
    that ends as it began is still listed if `setup` has reset it, or if it got the current time again within a second.
    """
    changes_by_table = grouped(changes, lambda change: change.table)
    keys = (
        change.new.get(column) for change in changes if change.new and not change.old for column in change.table.key
    )
    new_ids = {key for key in keys if isinstance(key, int) and key >= MIN_DISTINCT_ID}
    state = defaultdict[str, dict[str, list[Row]]](dict)
    for table, table_changes in sorted(changes_by_table.items()):
        rows = _follow_rows(table_changes, setup_entries)
        _cancel_equal_versions(rows)
        versions = (change.new for change in table_changes if change.new and change.entry in setup_entries)
        set_up = {_key_of(version, table.key): version for version in versions} if table.key else {}
        for row in _join_by_key(rows, table.key) if table.key else rows:
            before_actions = set_up.get(_key_of(row.last or {}, table.key), row.first)
            replaced = replaced_values(before_actions or {}, row.last or {})
            if row.first is not None and row.last is not None:
                if row.first != row.last or row.is_set_up or any(map(period.includes, row.last.values())):
                    differences = replaced | changes_of_row(table, row.first, row.last, new_ids, period)
                    state[table.name].setdefault("updated", []).append(row.last | differences)
            elif row.last is not None:
                state[table.name].setdefault("inserted", []).append(row.last | replaced)
            elif row.first is not None:
                state[table.name].setdefault("deleted", []).append(row.first)
    return dict(state)


def _follow_rows(changes: Sequence[RowChange], setup_entries: Collection[str]) -> list[_ChangedRow]:
    """Connect the changes of each row by its content, because a key may change or be missing."""
    rows = []
    rows_by_last = defaultdict[str, list[_ChangedRow]](list)
    for change in changes:
        if change.old is not None and (known := rows_by_last[_text(change.old)]):
            row = known.pop()
        else:
            row = _ChangedRow(change.old, None)
            rows.append(row)
        row.last = change.new
        rows_by_last[_text(row.last)].append(row)
        if change.entry in setup_entries:
            row.is_set_up = True
            if row.last is None:
                row.first = None
    return rows


def _cancel_equal_versions(rows: Sequence[_ChangedRow]) -> None:
    """Join each row with another row that begins as the first ends.

    Such a version was deleted and inserted again, or a trigger of the application changed it before the journal recorded it.
    """
    rows_by_first = grouped((row for row in rows if row.first is not None), lambda row: _text(row.first))
    for row in rows:
        while later := _pop_continuation(rows_by_first[_text(row.last)], row):
            row.last = later.last
            row.is_set_up |= later.is_set_up
            later.first = later.last = None


def _join_by_key(rows: Sequence[_ChangedRow], key: Sequence[str]) -> list[_ChangedRow]:
    """Pair each old version with the new version that has its key."""
    unchanged = {_key_of(row.last, key): row for row in rows if row.last is not None and row.first == row.last}
    changed = defaultdict[str, _ChangedRow](lambda: _ChangedRow(None, None))
    for row in (row for row in rows if row.first != row.last):
        if row.first is not None:
            changed[_key_of(row.first, key)].first = row.first
        if row.last is not None:
            changed[_key_of(row.last, key)].last = row.last
    return list((unchanged | changed).values())


def _key_of(version: Row, key: Sequence[str]) -> str:
    return _text([version.get(column) for column in key])


def _pop_continuation(candidates: list[_ChangedRow], row: _ChangedRow) -> _ChangedRow | None:
    index = next((index for index, candidate in enumerate(candidates) if candidate is not row), None)
    return None if index is None else candidates.pop(index)


def _text(value: Any) -> str:
    return json.dumps(value, sort_keys=True)
