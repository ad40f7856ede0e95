"""Decides which changed rows count as the effect of a request.

Login sessions, the times of a user's last activity, and unpredictable late writes do not count.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from rashomon.harness.checkers.flows.fields import is_ignored
from rashomon.harness.checkers.flows.harmless import unqualified
from rashomon.harness.flows.database.journal import Row, RowChange
from rashomon.harness.text import join_names

Changes = Mapping[str, Sequence[RowChange]]
"""The changed rows, by service."""

INSERTED = "(inserted)"
DELETED = "(deleted)"
_ACTIVITY_COLUMN = re.compile(
    r"(?i)last_?(seen|used|active|activity|access(ed)?|request|visit(ed)?|online)(_?(at|on|time|date|unix|ip))?"
)
_USAGE_TABLE = re.compile(r"(?i)usages?$|metrics$|(^|_)hits$|rate_?limit|(access|request)_?(log|count)")
_MODIFICATION_COLUMN = re.compile(r"(?i)updated|modified")


class ChangeKind(NamedTuple):
    service: str
    table: str
    column: str
    """The updated column, or `INSERTED`, or `DELETED`."""


def columns_of(change: RowChange) -> set[str]:
    if change.old is None:
        return {INSERTED}
    if change.new is None:
        return {DELETED}
    return {column for column, value in change.new.items() if change.old.get(column) != value}


def kinds_of(changes: Changes) -> frozenset[ChangeKind]:
    return frozenset(
        ChangeKind(service, change.table.name, column)
        for service, rows in changes.items()
        for change in rows
        for column in columns_of(change)
    )


def possible_request_logs(target: str, changes: Changes) -> set[str]:
    """Return the changed tables that are named like usage counters, or whose new row contains the request's path."""
    path = target.partition("?")[0]
    tables = set()
    for change in (change for rows in changes.values() for change in rows):
        inserted = change.new.values() if change.new and not change.old else ()
        if _USAGE_TABLE.search(change.table.name) or any(str(value).endswith((path, target)) for value in inserted):
            tables.add(change.table.name)
    return tables


class EffectFilter:
    """Removes the changes that are not compared. `ignore` has the user's patterns."""

    def __init__(self, ignore: Sequence[str]) -> None:
        self._ignore = tuple(ignore)
        self.request_logs: set[str] = set()
        self._session_tables: set[str] = set()
        self._activity_columns_by_table = defaultdict[str, set[str]](set)
        self._late: set[ChangeKind] = set()
        self._prompt: set[ChangeKind] = set()
        self._late_tables: set[str] = set()
        self._late_columns_by_table = defaultdict[str, set[str]](set)
        """The columns that are only written late, including `INSERTED` and `DELETED`."""

    def add_sessions(self, changes: Changes, is_session_value: Callable[[str], bool]) -> None:
        """Recognize the tables of login sessions. The name alone would also match the sessions of a conference."""
        for change in (change for rows in changes.values() for change in rows if "sess" in change.table.name.lower()):
            if any(is_session_value(str(value)) for value in (change.new or {}).values()):
                self._session_tables.add(change.table.name)

    def add_activity(self, changes: Changes) -> None:
        """Recognize columns such as `last_seen`. A middleware commits them separately, also if the request then fails."""
        for change in (change for rows in changes.values() for change in rows):
            columns = columns_of(change)
            others = {column for column in columns if not _ACTIVITY_COLUMN.fullmatch(column)}
            if others != columns and all(map(_MODIFICATION_COLUMN.search, others)):
                self._activity_columns_by_table[change.table.name] |= columns

    def add_late(self, changes: Changes) -> None:
        self._late |= kinds_of(changes)
        self._choose_hidden()

    def add_prompt(self, changes: Changes, tables: Collection[str]) -> None:
        """Note the changes to the tables that a request has written before its response. Such changes always count."""
        self._prompt |= {kind for kind in kinds_of(changes) if unqualified(kind.table) in tables or not any(tables)}
        self._choose_hidden()

    def _choose_hidden(self) -> None:
        self._late_tables = {kind.table for kind in self._late if kind.column in (INSERTED, DELETED)}
        self._late_tables -= {kind.table for kind in self._prompt}
        self._late_columns_by_table.clear()
        for kind in self._late - self._prompt:
            self._late_columns_by_table[kind.table].add(kind.column)

    def hides_late_writes(self, table: str) -> bool:
        """Return whether a table has late changes, and none of them counts."""
        late = [kind for kind in self._late if unqualified(kind.table) == unqualified(table)]
        return bool(late) and all(
            kind.table in self._late_tables or kind.column in self._late_columns_by_table.get(kind.table, ())
            for kind in late
        )

    def apply(self, changes: Changes) -> Changes:
        return {service: list(self._kept(service, rows)) for service, rows in changes.items()}

    def notes(self) -> Iterator[str]:
        if self._session_tables:
            yield f"the login sessions in {join_names(sorted(self._session_tables))} were restored, but not compared"
        if self.request_logs:
            yield f"ignored as logs or counters of all requests: {join_names(sorted(self.request_logs))}"
        for table, columns in sorted(self._activity_columns_by_table.items()):
            yield f"ignored as the time of the last activity: {join_names(sorted(columns))} in {table}"
        late = set(self._late_tables)
        for table in self._late_columns_by_table.keys() - self._late_tables:
            late |= {f"{table}.{column.strip('()')}" for column in self._late_columns_by_table[table]}
        if late:
            yield (
                f"ignored, because the application writes them long after its responses: {join_names(sorted(late))} "
                "(set `quiet_seconds` to wait for them)"
            )

    def _kept(self, service: str, changes: Sequence[RowChange]) -> Iterator[RowChange]:
        hidden_tables = self._session_tables | self._late_tables | self.request_logs
        for change in changes:
            table = change.table.name
            if table in hidden_tables or self._is_ignored(service, table):
                continue
            row = change.new or change.old or {}
            ignored = {column for column in row if self._is_ignored(service, table, "updated", "*", column)}
            hidden = ignored | self._late_columns_by_table.get(table, set())
            hidden |= self._activity_columns_by_table.get(table, set())
            if columns_of(change) - hidden:
                hidden -= set(change.table.key)
                yield change._replace(old=_without(change.old, hidden), new=_without(change.new, hidden))

    def _is_ignored(self, *path: str) -> bool:
        return bool(self._ignore) and is_ignored(path, self._ignore, path[:1])


def _without(row: Row | None, columns: set[str]) -> Row | None:
    return row and {column: value for column, value in row.items() if column not in columns}
