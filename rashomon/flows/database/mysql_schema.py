"""Reads the tables of MySQL or MariaDB, and writes the SQL that converts their rows to JSON."""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cached_property
from typing import Any, NamedTuple

from rashomon.flows.checkers.fields import json_or_text
from rashomon.flows.database.client import SqlClient
from rashomon.flows.database.journal import ObservedTable, Row
from rashomon.flows.database.table_copies import CASCADING_RULES, ForeignKey

PREFIX = "rashomon_journal"
"""The name of the journal's database, and the beginning of the names of its tables and triggers."""
IS_USERS = f"""
table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema') AND table_name NOT LIKE '{PREFIX}%'
"""
_NUMBERS = ("tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "float", "double", "bit", "year")
_FRACTIONS = ("decimal", "float", "double")
"""These numbers are recorded as text, which keeps all their digits."""
_PRINTABLE = ("json", "date", "time", "uuid", "inet4", "inet6")
_ISO_FORMAT = "%Y-%m-%dT%H:%i:%s.%f"


def quote_name(*parts: str) -> str:
    return ".".join("`" + part.replace("`", "``") + "`" for part in parts)


class MysqlColumn(NamedTuple):
    name: str
    data_type: str
    collation: str | None
    index_kind: str
    extra: str

    def as_json(self, row: str) -> str:
        """Return an expression for the value in `row`. The value does not depend on the settings of a session."""
        value = f"{row}.{quote_name(self.name)}"
        if self.data_type in _FRACTIONS:
            value = f"{value} + 0"
        elif self.data_type in _NUMBERS:
            return f"{value} + 0"
        elif self.data_type == "timestamp":
            utc = f"TIMESTAMP '1970-01-01 00:00:00' + INTERVAL UNIX_TIMESTAMP({value}) * 1000000 MICROSECOND"
            value = f"IF({value} + 0 = 0, '0000-00-00', DATE_FORMAT({utc}, '{_ISO_FORMAT}+00:00'))"
        elif self.data_type == "datetime":
            value = f"DATE_FORMAT({value}, '{_ISO_FORMAT}')"
        elif not self.collation and self.data_type not in _PRINTABLE:
            value = f"LOWER(HEX({value}))"
        return f"CONCAT(CONVERT({value} USING utf8mb4), '') COLLATE utf8mb4_bin"

    @property
    def is_generated(self) -> bool:
        return "GENERATED" in self.extra.split()

    def literal(self, value: Any) -> str:
        """Return the SQL for a result of `as_json`. The connection's time zone must be UTC."""
        if value is None:
            return "NULL"
        if self.data_type in _NUMBERS:
            return str(value)
        if self.data_type in ("timestamp", "datetime"):
            return f"'{value.removesuffix('+00:00')}'"
        if self.collation or self.data_type in _PRINTABLE:
            return f"_utf8mb4 X'{value.encode().hex()}'"
        return f"X'{value}'"

    def parse(self, value: Any) -> Any:
        is_json = self.data_type == "json" or (self.data_type, self.collation) == ("longtext", "utf8mb4_bin")  # MariaDB
        if (is_json or self.data_type in _FRACTIONS) and isinstance(value, str):
            return json_or_text(value)
        return value


@dataclass(frozen=True)
class MysqlTable:
    database: str
    name: str
    engine: str
    columns: tuple[MysqlColumn, ...]
    observed: ObservedTable

    @property
    def quoted(self) -> str:
        return quote_name(self.database, self.name)

    @cached_property
    def journal_name(self) -> str:
        """The name of the table's journal, which changes if the table is altered."""
        return f"{PREFIX}_{hashlib.sha256(repr(self).encode()).hexdigest()[:16]}"

    @property
    def has_wide_counter(self) -> bool:
        return any(
            "auto_increment" in column.extra and column.data_type in ("int", "bigint") for column in self.columns
        )

    def as_json(self, row: str) -> str:
        return f"JSON_ARRAY({', '.join(column.as_json(row) for column in self.columns)})"

    def skipped_update_check(self) -> str:
        """Return the statement of a trigger that sets `is_skipped` if an update has left its row unchanged.

        MariaDB then still shows a new time in the `ON UPDATE` columns of `NEW`. Only the stored row reveals whether that
        time was written. With a key, the lookup reads only the row that the update has locked.
        """
        automatic = [column for column in self.columns if "on update" in column.extra.lower()]
        if not automatic:
            return ""

        def equal(columns: Iterable[MysqlColumn], first: str, second: str) -> str:
            tests = (
                f"CAST({column.as_json(first)} AS BINARY) <=> CAST({column.as_json(second)} AS BINARY)"
                for column in columns
            )
            return " AND ".join(tests) or "TRUE"

        if self.observed.key:
            key = " AND ".join(f"t.{name} = NEW.{name}" for name in map(quote_name, self.observed.key))
            lookup = f"COUNT(*) = 0 INTO is_skipped FROM {self.quoted} t WHERE {key} AND {equal(automatic, 't', 'NEW')}"
        else:
            is_now = f"TIMESTAMPDIFF(SECOND, NEW.{quote_name(automatic[0].name)}, NOW(6)) <=> 0"
            lookup = f"COUNT(*) > 0 AND {is_now} INTO is_skipped FROM {self.quoted} t WHERE {equal(self.columns, 't', 'OLD')}"
        others = [column for column in self.columns if column not in automatic and not column.is_generated]
        return (
            f"IF {equal(others, 'OLD', 'NEW')} AND NOT ({equal(automatic, 'OLD', 'NEW')}) THEN SELECT {lookup}; END IF;"
        )

    def exact_row(self, values: list[Any]) -> Row:
        """Name the values of `as_json`. Fractions and JSON documents remain text."""
        return {column.name: value for column, value in zip(self.columns, values, strict=True)}

    def parse(self, row: Row) -> Row:
        """Parse the fractions and JSON documents of an exact row, which may be older than the table's columns."""
        return row | {column.name: column.parse(row[column.name]) for column in self.columns if column.name in row}


class MysqlSchema(NamedTuple):
    tables: list[MysqlTable]
    cascades: list[ForeignKey]
    triggers: dict[str, str]
    """The database of each trigger of the journal, by name."""


class _KeyColumn(NamedTuple):
    constraint: str
    name: str
    parent_database: str
    parent_table: str
    parent_column: str


def select_texts(client: SqlClient, columns: str, source: str) -> list[Any]:
    """Return rows whose values are text or None. Spaces separate the `columns`."""
    texts = ", ".join(f"CONVERT({column} USING utf8mb4) COLLATE utf8mb4_bin" for column in columns.split())
    return client.query(f"SELECT JSON_ARRAY({texts}) FROM {source};")


def read_schema(client: SqlClient) -> MysqlSchema:
    """Read all databases. Tables outside the database of the login are named `DATABASE.TABLE`."""

    def by_table(columns: str, source: str) -> dict[tuple[str, str], list[Any]]:
        rows = defaultdict(list)
        for database, table, *values in select_texts(client, columns, f"information_schema.{source}"):
            rows[database, table].append(values)
        return rows

    def name_of(database: str, table: str) -> str:
        return table if database == main else f"{database}.{table}"

    ((main,),) = select_texts(client, "DATABASE()", "DUAL")
    engines = by_table(
        "table_schema table_name engine",
        f"tables WHERE {IS_USERS} AND table_type IN ('BASE TABLE', 'SYSTEM VERSIONED')",
    )
    columns_by_table = by_table(
        "table_schema table_name column_name data_type collation_name column_key extra",
        f"columns WHERE {IS_USERS} ORDER BY ordinal_position",
    )
    keys_by_table = by_table(
        "table_schema table_name constraint_name column_name referenced_table_schema referenced_table_name "
        "referenced_column_name",
        f"key_column_usage WHERE {IS_USERS} AND referenced_table_name IS NOT NULL ORDER BY column_name",
    )
    rules_by_table = by_table(
        "constraint_schema table_name constraint_name delete_rule update_rule", "referential_constraints"
    )
    triggers = select_texts(
        client, "trigger_name trigger_schema", f"information_schema.triggers WHERE trigger_name LIKE '{PREFIX}%'"
    )
    schema = MysqlSchema([], [], dict(triggers))
    for place, ((engine,),) in sorted(engines.items()):
        columns = tuple(MysqlColumn(*values) for values in columns_by_table[place])
        references = [_KeyColumn(*values) for values in keys_by_table[place]]
        key = tuple(column.name for column in columns if column.index_kind == "PRI")
        observed = ObservedTable(name_of(*place), key, tuple(column.name for column in references))
        schema.tables.append(MysqlTable(*place, engine, columns, observed))
        for constraint, on_delete, on_update in rules_by_table[place]:
            parts = [column for column in references if column.constraint == constraint]
            if parts and (on_delete in CASCADING_RULES or on_update in CASCADING_RULES):
                names = tuple(part.name for part in parts)
                parent = name_of(parts[0].parent_database, parts[0].parent_table)
                parent_names = tuple(part.parent_column for part in parts)
                ignores_case = any(column.name in names and str(column.collation).endswith("_ci") for column in columns)
                cascade = ForeignKey(observed, names, parent, parent_names, on_delete, on_update, ignores_case)
                schema.cascades.append(cascade)
    return schema
