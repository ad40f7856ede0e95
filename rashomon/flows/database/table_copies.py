"""Derives the changes for which MySQL fires no trigger, those of foreign keys and of `TRUNCATE`, from copies of the tables.

A trigger that looked up the children of a deleted row would take locks, and could thereby hide or cause a race.
"""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from rashomon.checking.history.operations import grouped
from rashomon.flows.database.journal import ObservedTable, Row, RowChange

CASCADING_RULES = ("CASCADE", "SET NULL")


class ForeignKey(NamedTuple):
    child: ObservedTable
    columns: tuple[str, ...]
    parent: str
    parent_columns: tuple[str, ...]
    on_delete: str
    on_update: str
    ignores_case: bool

    def value_in(self, row: Row, columns: Sequence[str]) -> str | None:
        """Return the key in a row of the child or the parent, or None if a part of the key is null."""
        values = [row.get(column) for column in columns]
        if None in values:
            return None
        return repr(values).casefold() if self.ignores_case else repr(values)


class TableCopies:
    """The rows of tables as JSON, with an index for each cascading foreign key."""

    def __init__(self, foreign_keys: Sequence[ForeignKey] = ()) -> None:
        self._rows_by_table = defaultdict[str, Counter[str]](Counter)
        self._children = defaultdict[tuple[ForeignKey, str], Counter[str]](Counter)
        self._keys_by_child = grouped(foreign_keys, lambda key: key.child.name)
        self._keys_by_parent = grouped(foreign_keys, lambda key: key.parent)

    def rows_of(self, table: ObservedTable) -> Counter[str]:
        return self._rows_by_table[table.name].copy()

    def add(self, table: ObservedTable, row: Row, count: int = 1) -> None:
        """Add a row, or remove it with a count of -1."""
        text = json.dumps(row)
        values = ((key, key.value_in(row, key.columns)) for key in self._keys_by_child[table.name])
        for rows in (self._rows_by_table[table.name], *(self._children[key, value] for key, value in values if value)):
            rows[text] += count
            if rows[text] <= 0:
                del rows[text]

    def apply(self, change: RowChange, cascades: bool = True) -> list[RowChange]:
        """Apply a change. Returns that change, followed by the changes that foreign keys have made."""
        if change.old is not None:
            self.add(change.table, change.old, -1)
        if change.new is not None:
            self.add(change.table, change.new)
        changes = [change]
        for key in self._keys_by_parent[change.table.name] if cascades else ():
            for cascaded in self._cascade(change, key):
                changes += self.apply(cascaded)
        return changes

    def _cascade(self, change: RowChange, key: ForeignKey) -> Iterator[RowChange]:
        rule = key.on_delete if change.new is None else key.on_update
        value = key.value_in(change.old or {}, key.parent_columns)
        if value is None or rule not in CASCADING_RULES or value == key.value_in(change.new or {}, key.parent_columns):
            return
        children = self._children[key, value]
        while children:  # applying a change removes its row
            old = json.loads(next(iter(children)))
            if rule == "SET NULL":
                new = old | dict.fromkeys(key.columns)
            elif change.new is None:
                new = None
            else:
                new = old | dict(zip(key.columns, map(change.new.get, key.parent_columns), strict=True))
            yield RowChange(change.entry, key.child, old, new)
