"""The journal in MySQL and MariaDB.

Each table has its own journal table, because `LOCK TABLES` also locks the tables that triggers write. The entries are ordered
by `UUID_SHORT()`, which needs neither a table lock nor `LAST_INSERT_ID()`.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from rashomon.flows.database.client import SqlClient, SqlError, SqlServer
from rashomon.flows.database.journal import (
    INSTALL_ATTEMPTS,
    TOO_MANY_ROWS,
    IdRanges,
    Row,
    RowChange,
    RowDelta,
    RowImage,
    RowJournal,
    RowRestorer,
    UnrestorableRows,
    difference,
)
from rashomon.flows.database.mysql_schema import IS_USERS, PREFIX, MysqlTable, quote_name, read_schema, select_texts
from rashomon.flows.database.table_copies import ForeignKey, TableCopies

_MAX_COPIED_ROWS = 50_000
_MAX_COPIED_ROWS_FOR_RESTORES = 500_000
_SETTINGS = """
SET SESSION lock_wait_timeout = 1, innodb_lock_wait_timeout = 1, sql_mode = '', autocommit = 1, time_zone = '+00:00';
SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ;
"""
_SCHEMA_COUNTERS = (
    "Com_create_table",
    "Com_alter_table",
    "Com_rename_table",
    "Com_drop_table",
    "Com_drop_db",
    "Com_create_trigger",
)
_BEGIN_RESTORE = """
SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED;
SET @rashomon_restores = 1, foreign_key_checks = 0, autocommit = 0, sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES';
"""
_END_RESTORE = f"UNLOCK TABLES; SET foreign_key_checks = 1; {_SETTINGS}"
_TRIGGER = """
DROP TRIGGER IF EXISTS {name};
DELIMITER //
CREATE TRIGGER {name} AFTER {event} ON {table} FOR EACH ROW BEGIN
  DECLARE is_skipped BOOL DEFAULT FALSE;
  DECLARE CONTINUE HANDLER FOR 1054 BEGIN END;
  {check}
  INSERT INTO {journal} VALUES (UUID_SHORT(), @@foreign_key_checks, {old}, {new});
END//
DELIMITER ;
"""
"""The handler keeps the application's statements working after a migration has removed a column."""

_GUARD = "IF @rashomon_restores IS NULL THEN"
_DELIMITER = "//rashomon//"
_BODY = re.compile(r"\bFOR\s+EACH\s+ROW\b\s*(?:(?:FOLLOWS|PRECEDES)\s+(?:`[^`]*`|\S+))?(.*)", re.IGNORECASE | re.DOTALL)


class _JournalEntry(NamedTuple):
    position: int
    journal_name: str
    checks_foreign_keys: int
    old: list[Any] | None
    new: list[Any] | None


class MysqlJournal(RowJournal, RowRestorer):
    def __init__(self, server: SqlServer) -> None:
        super().__init__()
        self._client = SqlClient(server, _SETTINGS)
        self._has_own_database: bool | None = None
        self._tables: dict[str, MysqlTable] = {}
        """The observed tables, by the name of their journal."""
        self._failures = Counter[MysqlTable]()
        self._moved: set[MysqlTable] = set()
        self._copied: set[MysqlTable] = set()
        self._too_large: set[MysqlTable] = set()
        self._schema_counts: list[str] = []
        self._truncate_count: list[str] = []
        self._cascades: list[ForeignKey] = []
        self._copies = TableCopies()
        self._entries: dict[int, _JournalEntry] = {}
        """The entries that `_changes` and `_copies` include, by position."""
        self._changes: list[RowChange] = []
        """The changes since `clear`. Like the copies, they have exact rows (see `MysqlTable.exact_row`)."""
        self._tables_by_name: dict[str, MysqlTable] = {}
        """The latest definition of each table that was ever observed."""
        self._max_copied_rows = _MAX_COPIED_ROWS
        self._initial_ids: set[str] = set()
        self._has_unguarded_triggers = True
        self._flush = ""
        """The statement that makes a commit survive a kill of the server, if the commit itself does not."""

    def install(self) -> None:
        counts = self._count_statements(*_SCHEMA_COUNTERS)
        if counts == self._schema_counts:
            return
        schema = read_schema(self._client)
        tables = {table.journal_name: table for table in schema.tables if self._failures[table] < INSTALL_ATTEMPTS}
        incomplete = [table for name, table in tables.items() if f"{name}_DELETE" not in schema.triggers]
        if incomplete or tables != self._tables or schema.cascades != self._cascades:
            for trigger, database in schema.triggers.items():
                if trigger.rpartition("_")[0] not in tables:
                    self._client.query(f"DROP TRIGGER IF EXISTS {quote_name(database, trigger)};")
            for table in incomplete:
                problem = self._add_triggers(table)
                self._record_attempt(table.observed.name, problem)
                if problem:
                    self._failures[table] += 1
                    del tables[table.journal_name]
            self.altered |= {table.observed.name for name, table in self._tables.items() if name not in tables}
            self._tables = tables
            self._tables_by_name |= {table.observed.name: table for table in tables.values()}
            self._cascades = schema.cascades
            self._copy_tables()
        self._schema_counts = counts
        self._has_unguarded_triggers = True

    def move_ids(self, ranges: IdRanges) -> None:
        for table in self._tables.values():
            if table not in self._moved and table.has_wide_counter:
                with suppress(SqlError):  # an open transaction uses the table, whose IDs then stay small
                    self._client.execute(f"ALTER TABLE {table.quoted} AUTO_INCREMENT = {next(ranges)};")
            self._moved.add(table)

    def read(self) -> list[RowChange]:
        self._refresh()
        changes = []
        for entry, table, old, new in self._changes:
            parse = self._tables_by_name[table.name].parse
            changes.append(RowChange(entry, table, old and parse(old), new and parse(new)))
        return changes

    def _refresh(self) -> None:
        if self._count_statements("Com_truncate") != self._truncate_count:
            self._copy_tables()
        else:
            entries = self._read_entries()
            if self._entries.keys() <= entries.keys():
                self._changes += self._apply(entries)
            else:
                self._copy_tables()

    def clear(self) -> None:
        self.take_delta()

    def _listens_on_tcp(self) -> bool:
        return self._client.query_text("SELECT @@skip_networking;") not in (["1"], ["ON"])

    def is_standby(self) -> bool:
        return self._client.query_text("SELECT @@read_only;") not in (["0"], ["OFF"])

    def restorers(self) -> list[RowRestorer]:
        return [self]

    def prepare(self) -> None:
        self._guard_triggers()
        self._initial_ids = id_statements(self._client)
        if self._client.query_text("SELECT @@innodb_flush_log_at_trx_commit;") == ["0"]:
            self._flush = "FLUSH ENGINE LOGS;"
        self._max_copied_rows = _MAX_COPIED_ROWS_FOR_RESTORES
        if self._too_large:
            self._copied -= self._too_large
            while self._too_large:
                self.unobserved.pop(_uncopied_part(self._too_large.pop()), None)
            self._truncate_count = []  # the next read copies the tables again

    def take_delta(self) -> RowDelta:
        self._refresh()
        if deletions := self._deletions(self._entries):
            self._client.query(
                f"SET TRANSACTION ISOLATION LEVEL READ COMMITTED; BEGIN; {deletions} COMMIT; {self._flush}"
            )
        delta = delta_of(self._changes)
        self._entries = {}
        self._changes = []
        return delta

    def restore(self, delta: RowDelta, attempt: int) -> None:
        """Only every second attempt locks the tables, because such a lock also waits for transactions that merely read."""
        self._guard_triggers()
        self._refresh()
        if not delta and not self._changes:
            return
        self._client.execute(_BEGIN_RESTORE)
        if is_locked := attempt % 2 == 1:
            locks = (f"{table.quoted} WRITE, {self._journal_of(table)} WRITE" for table in self._tables.values())
            self._client.execute(f"LOCK TABLES {', '.join(locks)};")
            self._changes += self._apply(self._read_entries())
        needed = difference(delta, delta_of(self._changes))
        needed = RowDelta({row: count for row, count in needed.items() if row.table not in self.altered})
        self._client.execute(write_statements(needed, self._tables_by_name))
        entries = self._read_entries()
        written = [entry for position, entry in entries.items() if position not in self._entries]
        wrong = difference(needed, delta_of(map(self._change_of, written)))
        if wrong or any(entry.checks_foreign_keys for entry in written):
            self._client.execute(f"ROLLBACK; {_END_RESTORE}")
            if is_locked and wrong:
                raise UnrestorableRows(f"rows of {min(wrong).table} differ after they were written back")
            raise SqlError("the application keeps writing")
        self._client.execute(self._deletions(entries))
        try:
            self._client.execute(f"COMMIT; {_END_RESTORE} {self._flush}")
        except SqlError as error:
            raise UnrestorableRows(f"the outcome of a commit is unknown: {error}") from None
        self._apply(entries)
        self._entries = {}
        self._changes = []

    def reset_ids(self) -> None:
        dropped = tuple(f"ALTER TABLE {self._tables_by_name[name].quoted} " for name in self.altered)
        for statement in self._initial_ids - id_statements(self._client):
            if not statement.startswith(dropped):
                self._client.query(statement)
        self._moved.clear()

    def _guard_triggers(self) -> None:
        if self._has_unguarded_triggers:
            guard_triggers(self._client, self._tables.values())
            self._has_unguarded_triggers = False

    def _deletions(self, entries: Mapping[int, _JournalEntry]) -> str:
        return "\n".join(  # a scan would wait for the entries of open transactions
            f"DELETE FROM {self._journal_of(self._tables[entry.journal_name])} WHERE position = {position};"
            for position, entry in entries.items()
        )

    def close(self) -> None:
        self._client.close()

    def _count_statements(self, *counters: str) -> list[str]:
        """Return text that changes whenever the server executes a statement of these kinds, or restarts."""
        names = ", ".join(f"'{counter}'" for counter in counters)
        return self._client.query_text(f"SHOW GLOBAL STATUS WHERE variable_name IN ({names}); SELECT CONNECTION_ID();")

    def _journal_of(self, table: MysqlTable) -> str:
        if self._has_own_database is None:
            self._has_own_database = False
            with suppress(SqlError):  # only root may create a database
                self._client.execute(f"CREATE DATABASE IF NOT EXISTS {PREFIX};")
                self._has_own_database = True
        return quote_name(PREFIX if self._has_own_database else table.database, table.journal_name)

    def _add_triggers(self, table: MysqlTable) -> str | None:
        """Create the journal of a table, with the trigger for deletions last. Returns why that failed, if it did."""
        if table.engine != "InnoDB":
            return f"the engine is {table.engine}, not InnoDB"
        journal = self._journal_of(table)
        statements = (
            f"CREATE TABLE IF NOT EXISTS {journal} (position BIGINT UNSIGNED PRIMARY KEY, checks_foreign_keys BOOL, "
            "old_row LONGTEXT, new_row LONGTEXT) ENGINE InnoDB CHARACTER SET utf8mb4;"
        )
        for event in ("INSERT", "UPDATE", "DELETE"):
            name = quote_name(table.database, f"{table.journal_name}_{event}")
            old = "'null'" if event == "INSERT" else table.as_json("OLD")
            new = "'null'" if event == "DELETE" else table.as_json("NEW")
            if check := table.skipped_update_check() if event == "UPDATE" else "":
                new = f"IF(is_skipped, {old}, {new})"
            statements += _TRIGGER.format(
                name=name, event=event, table=table.quoted, journal=journal, old=old, new=new, check=check
            )
        try:
            self._client.execute(statements)
        except SqlError as error:
            return str(error)
        return None

    def _read_entries(self) -> dict[int, _JournalEntry]:
        selects = " UNION ALL ".join(
            f"""SELECT CONCAT('[', CONCAT_WS(',', position, '"{name}"', checks_foreign_keys, old_row, new_row), ']') """
            f"FROM {self._journal_of(table)}"
            for name, table in self._tables.items()
        )
        rows = self._client.execute(f"{selects};") if selects else []
        return {entry.position: entry for entry in sorted(map(_JournalEntry._make, rows))}

    def _change_of(self, entry: _JournalEntry) -> RowChange:
        table = self._tables[entry.journal_name]
        old, new = (table.exact_row(values) if values else None for values in (entry.old, entry.new))
        return RowChange(str(entry.position), table.observed, old, new)

    def _apply(self, entries: dict[int, _JournalEntry]) -> list[RowChange]:
        """Apply the new entries to the copies, and return their changes."""
        changes = []
        for position, entry in entries.items():
            if position not in self._entries:
                changes += self._copies.apply(self._change_of(entry), cascades=bool(entry.checks_foreign_keys))
        self._entries = entries
        return changes

    def _copy_tables(self) -> None:
        """Read the journal and the tables in one snapshot. Rows that have vanished without an entry were truncated."""
        count = self._count_statements("Com_truncate")
        self._client.execute("START TRANSACTION WITH CONSISTENT SNAPSHOT;")
        entries = self._read_entries()
        copies = self._read_tables()
        self._client.execute("COMMIT;")
        self._truncate_count = count
        lost = set(map(str, self._entries.keys() - entries.keys()))  # a crash can undo commits
        for change in reversed(self._changes):
            if change.entry in lost:
                self._copies.apply(change._replace(old=change.new, new=change.old), cascades=False)
        self._changes = [change for change in self._changes if change.entry not in lost]
        comparable = self._copied.intersection(self._tables.values()) - self._too_large
        earlier_rows = {table.observed: self._copies.rows_of(table.observed) for table in comparable}
        changes = self._apply(entries)
        for table, earlier in earlier_rows.items():
            missing = self._copies.rows_of(table) - copies.rows_of(table)
            # A row that is inserted again must be deleted first.
            for rows, target in ((missing & earlier, self._changes), (missing - earlier, changes)):
                target.extend(RowChange(f"truncated {count}", table, json.loads(row), None) for row in rows.elements())
        self._changes += changes
        self._copies = copies
        self._copied = set(self._tables.values())

    def _read_tables(self) -> TableCopies:
        copies = TableCopies(self._cascades)
        for table in self._tables.values():
            select = f"SELECT {table.as_json('t')} FROM {table.quoted} t LIMIT {self._max_copied_rows + 1};"
            rows = [] if table in self._too_large else self._client.execute(select)
            if len(rows) > self._max_copied_rows:
                self._too_large.add(table)
                self.unobserved[_uncopied_part(table)] = f"{TOO_MANY_ROWS} {self._max_copied_rows:,} rows"
            else:
                for values in rows:
                    copies.add(table.observed, table.exact_row(values))
        return copies


def _uncopied_part(table: MysqlTable) -> str:
    return f"`TRUNCATE` and cascades to the initial rows of {table.observed.name}"


def delta_of(changes: Iterable[RowChange]) -> RowDelta:
    added = RowDelta()
    removed = RowDelta()
    for change in changes:
        for row, counts in ((change.old, removed), (change.new, added)):
            if row is not None:
                counts[RowImage(change.table.name, json.dumps(row))] += 1
    return difference(added, removed)


def write_statements(delta: RowDelta, tables_by_name: Mapping[str, MysqlTable]) -> str:
    """Return the deletions and insertions of a delta. A conflict is no error: the caller verifies the result."""
    statements = []
    for image, count in (-delta).items():
        table = tables_by_name[image.table]
        conditions = " AND ".join(_conditions(table, json.loads(image.text)))
        statements.append(f"DELETE FROM {table.quoted} WHERE {conditions} LIMIT {count};")
    for image in delta.elements():
        table = tables_by_name[image.table]
        row = json.loads(image.text)
        stored = (column for column in table.columns if not column.is_generated)
        values = ", ".join(f"{quote_name(column.name)} = {column.literal(row[column.name])}" for column in stored)
        statements.append(f"INSERT IGNORE INTO {table.quoted} SET {values};")
    return "\n".join(statements)


def _conditions(table: MysqlTable, row: Row) -> Iterator[str]:
    """Select a row by its key. Without a key, compare bytes, because a collation can equate different rows."""
    for column in table.columns:
        value = row[column.name]
        if column.name in table.observed.key or (not table.observed.key and not isinstance(value, str)):
            yield f"{quote_name(column.name)} <=> {column.literal(value)}"
        elif not table.observed.key:
            yield f"CAST({column.as_json(table.quoted)} AS BINARY) = X'{value.encode().hex()}'"


def id_statements(client: SqlClient) -> set[str]:
    """Return the statements that give all `AUTO_INCREMENT` counters and sequences their current values."""
    client.query("/*!80003 SET information_schema_stats_expiry = 0 */;")
    source = f"information_schema.tables WHERE {IS_USERS}"
    statements = set()
    for database, table, kind, counter in select_texts(
        client, "table_schema table_name table_type auto_increment", source
    ):
        name = quote_name(database, table)
        if kind == "SEQUENCE":  # its next value can only be read by using it up
            (value,) = client.query_text(f"SELECT NEXTVAL({name});")
            statements.add(restart := f"ALTER SEQUENCE {name} RESTART WITH {value};")
            client.query(restart)
        elif counter is not None:
            statements.add(f"ALTER TABLE {name} AUTO_INCREMENT = {counter};")
    return statements


def guard_triggers(client: SqlClient, tables: Iterable[MysqlTable]) -> None:
    """Redefine the application's triggers so that they do nothing during a restore. MySQL cannot disable a trigger."""
    columns = "trigger_schema event_object_table trigger_name action_timing event_manipulation definer action_statement"
    triggers = select_texts(
        client, columns, f"information_schema.triggers WHERE trigger_name NOT LIKE '{PREFIX}%' ORDER BY action_order"
    )
    unguarded = {(database, table) for database, table, *_, body in triggers if _GUARD not in body}
    for table in tables:
        if (table.database, table.name) not in unguarded:
            continue
        statements = "".join(  # all triggers of the table, which thereby keep their order
            _redefinition(client, table, name, f"{timing} {event}", definer)
            for database, table_name, name, timing, event, definer, _ in triggers
            if (database, table_name) == (table.database, table.name)
        )
        client.execute(f"LOCK TABLES {table.quoted} WRITE;")
        try:
            client.execute(f"{statements} UNLOCK TABLES; SET sql_mode = ''; SET NAMES utf8mb4;")
        except SqlError as error:
            raise UnrestorableRows(f"the triggers of {table.observed.name} cannot be suspended: {error}") from None


def _redefinition(client: SqlClient, table: MysqlTable, trigger: str, event: str, definer: str) -> str:
    """Return the statements that guard a trigger. They try the new definition before they drop the old one."""
    name = quote_name(table.database, trigger)
    probe = quote_name(table.database, f"{PREFIX}_probe")
    # The body in `information_schema` can lack the escapes of its strings.
    _, mode, *definition, _, collation, _, _ = "\n".join(client.query_text(f"SHOW CREATE TRIGGER {name};")).split("\t")
    match = _BODY.search("\t".join(definition))
    if match is None:
        raise UnrestorableRows(f"the definition of the trigger {trigger} cannot be read")
    user, _, host = definer.rpartition("@")
    create = f"CREATE DEFINER = {'@'.join(map(quote_name, filter(None, (user, host))))} TRIGGER"
    rest = f"{event} ON {table.quoted} FOR EACH ROW BEGIN {_GUARD}\n{match[1].rstrip().rstrip(';')}\n; END IF; END"
    steps = f"{create} {probe} {rest}", f"DROP TRIGGER {probe}", f"DROP TRIGGER {name}", f"{create} {name} {rest}"
    script = "".join(f"{step} {_DELIMITER}\n" for step in steps)
    return (
        f"SET sql_mode = '{mode}', collation_connection = '{collation}';\nDELIMITER {_DELIMITER}\n{script}DELIMITER ;\n"
    )
