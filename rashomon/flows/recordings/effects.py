"""Decides which changed rows count as the effect of a request.

Login sessions, the times of a user's last activity, and unpredictable late writes do not count.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from rashomon.common.text import join_names
from rashomon.flows.checkers.fields import is_ignored
from rashomon.flows.checkers.harmless import unqualified
from rashomon.flows.checkers.times import unix_seconds
from rashomon.flows.database.journal import Row, RowChange
from rashomon.harness.mappings import without_keys

Changes = Mapping[str, Sequence[RowChange]]
"""The changed rows, by service."""

INSERTED = "(inserted)"
DELETED = "(deleted)"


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
    """Return the changed tables whose new row contains the request's path."""
    path = target.partition("?")[0]
    tables = set()
    for change in (change for rows in changes.values() for change in rows):
        inserted = change.new.values() if change.new and not change.old else ()
        if any(str(value).endswith((path, target)) for value in inserted):
            tables.add(change.table.name)
    return tables


def counters_of_requests(
    of_reads: Sequence[frozenset[ChangeKind]], of_writes: Sequence[frozenset[ChangeKind]]
) -> set[str]:
    """Return the tables that every request changes, and only as successful reads do. Each set belongs to one request."""
    read_kinds = set[ChangeKind]().union(*of_reads)
    tables = {kind.table for kind in read_kinds}
    for kinds in (*of_reads, *of_writes):
        tables &= {kind.table for kind in kinds}
        tables -= {kind.table for kind in kinds - read_kinds}
    return tables


class EffectFilter:
    """Removes the changes that are not compared. `ignore` has the user's patterns."""

    def __init__(self, ignore: Sequence[str]) -> None:
        self._ignore = tuple(ignore)
        self.request_logs: set[str] = set()
        self._session_tables: set[str] = set()
        self.activity: set[ChangeKind] = set()
        """The times of the last activity. See `replay.py`."""
        self._renewed: set[ChangeKind] = set()
        """Further such times, which the application first renewed after the replay."""
        self._late: set[ChangeKind] = set()
        self._prompt: set[ChangeKind] = set()

    def add_sessions(self, changes: Changes, is_new_cookie: Callable[[str], bool], is_login: bool) -> None:
        """Recognize the tables in which a new cookie is the key of a new row, or any value of a row that a login inserts.

        A row with amounts may be a visitor's cart.
        """
        for change in (change for rows in changes.values() for change in rows if change.old is None):
            row = change.new or {}
            table = change.table
            has_cookie = any(is_new_cookie(str(row.get(column))) for column in (row if is_login else table.key))
            values = (value for column, value in row.items() if column not in (*table.key, *table.references))
            has_amount = any(type(value) in (int, float) and unix_seconds(value) is None for value in values)
            if has_cookie and not has_amount:
                self._session_tables.add(table.name)

    def add_late(self, changes: Changes) -> None:
        self._late |= kinds_of(changes)

    def add_prompt(self, changes: Changes, tables: Collection[str]) -> None:
        """Note the changes to the tables that a request has written before its response. Such changes always count."""
        self._prompt |= {kind for kind in kinds_of(changes) if unqualified(kind.table) in tables or not any(tables)}

    def _late_tables(self) -> set[str]:
        """Return the tables that gain or lose rows late, and that are never written promptly."""
        tables = {kind.table for kind in self._late if kind.column in (INSERTED, DELETED)}
        return tables - {kind.table for kind in self._prompt}

    def hides_late_writes(self, table: str) -> bool:
        """Return whether a table has late changes, and none of them counts."""
        late = [kind for kind in self._late if unqualified(kind.table) == unqualified(table)]
        return bool(late) and self._prompt.isdisjoint(late)

    def apply(self, changes: Changes) -> Changes:
        return {service: list(self._kept(service, rows)) for service, rows in changes.items()}

    def without_renewals(self, changes: Changes, renewals: Changes) -> Changes:
        self._renewed |= kinds_of(renewals)
        entries = {(service, row.entry) for service, rows in renewals.items() for row in rows}
        return {
            service: [row for row in rows if (service, row.entry) not in entries] for service, rows in changes.items()
        }

    def notes(self) -> Iterator[str]:
        if self._session_tables:
            yield f"the login sessions in {join_names(sorted(self._session_tables))} were restored, but not compared"
        if self.request_logs:
            yield f"ignored as logs or counters of all requests: {join_names(sorted(self.request_logs))}"
        if columns := sorted({f"{kind.table}.{kind.column}" for kind in self.activity | self._renewed}):
            yield f"ignored as the time of the last activity: {join_names(columns)}"
        tables = self._late_tables()
        kinds = self._late - self._prompt
        if late := {table if table in tables else f"{table}.{column.strip('()')}" for _, table, column in kinds}:
            yield (
                f"ignored, because the application writes them long after its responses: {join_names(sorted(late))} "
                "(set `quiet_seconds` to wait for them)"
            )

    def _kept(self, service: str, changes: Sequence[RowChange]) -> Iterator[RowChange]:
        hidden_tables = self._session_tables | self._late_tables() | self.request_logs
        hidden_kinds = self.activity | (self._late - self._prompt)
        for change in changes:
            table = change.table.name
            if table in hidden_tables or self._is_ignored(service, table):
                continue
            row = change.new or change.old or {}
            ignored = {column for column in row if self._is_ignored(service, table, "updated", "*", column)}
            hidden = ignored | {kind.column for kind in hidden_kinds if kind.table == table}
            if columns_of(change) - hidden:
                hidden -= set(change.table.key)
                yield change._replace(old=_without(change.old, hidden), new=_without(change.new, hidden))

    def _is_ignored(self, *path: str) -> bool:
        return bool(self._ignore) and is_ignored(path, self._ignore, path[:1])


def _without(row: Row | None, columns: set[str]) -> Row | None:
    return row and without_keys(row, columns)
