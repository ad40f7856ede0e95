"""The SQL for each step of a transaction. It depends only on the steps and the options, so a proof can show it later.

A row has its key twice, in the primary key `id` and in the indexed column `sk`. `val` is a value as JSON, or a list with a
comma before each element, since the JSON functions differ between products.
"""

from __future__ import annotations

import json
import zlib
from collections.abc import Mapping, Sequence
from itertools import product, takewhile
from typing import Any

from rashomon.checking.history.sql_levels import level_of_key
from rashomon.harness.systems.sql.description import MAX_TABLES


def table_names(prefix: str) -> list[str]:
    return [f"{prefix}_{number}" for number in range(MAX_TABLES)]


def definitions(scheme: str, tables: Sequence[str]) -> list[str]:
    """Return the statements that create the tables. They can be repeated."""
    columns = "id VARCHAR(64) PRIMARY KEY, sk VARCHAR(64) NOT NULL"
    if scheme == "mysql":
        return [f"CREATE TABLE IF NOT EXISTS {table} ({columns}, val LONGTEXT, KEY (sk))" for table in tables]
    indexes = [f"CREATE INDEX IF NOT EXISTS {table}_sk ON {table} (sk)" for table in tables]
    return [f"CREATE TABLE IF NOT EXISTS {table} ({columns}, val TEXT)" for table in tables] + indexes


def after_creation(templates: Sequence[str], tables: Sequence[str]) -> list[str]:
    """Return the statements of `after_create` for all tables. Other text in braces stays as it is."""
    return [text.replace("{table}", table).replace("{key}", "id") for table in tables for text in templates]


def statements_of(
    scheme: str, tables: Sequence[str], options: Mapping[str, Any], position: int, step: Sequence[Any]
) -> list[str]:
    """Return the statements for the step at a position of its transaction. A second one runs if the first finds no row."""
    f, key, value = step
    text = _literal(scheme, ("," if f == "append" else "") + json.dumps(value))
    if f == "find":
        return [
            " UNION ALL ".join(f"SELECT id FROM {table} WHERE val = {text}" for table in tables[: options["tables"]])
        ]
    table = tables[zlib.crc32(key.encode()) % options["tables"]]
    name = _literal(scheme, key)
    dice = zlib.adler32(repr((position, key, None if f == "r" else value)).encode()) * 2654435761 >> 16
    is_secondary = options["lookup"] == "secondary" or (options["lookup"] == "mixed" and dice & 1)
    condition = f"{'sk' if is_secondary else 'id'} = {name}"
    if f == "r":
        return [f"SELECT val FROM {table} WHERE {condition}"]
    if f == "delete":
        return [f"DELETE FROM {table} WHERE {condition}"]
    # PostgreSQL's CONCAT is not immutable, so Citus rejects it in an UPDATE. In MySQL, `||` means OR.
    appended = f"CONCAT({table}.val, {text})" if scheme == "mysql" else f"{table}.val || {text}"
    new_value = appended if f == "append" else text
    insert = f"INSERT INTO {table} (id, sk, val) VALUES ({name}, {name}, {text})"
    if options["upsert"] == "update-first" or (options["upsert"] == "mixed" and dice & 2):
        return [f"UPDATE {table} SET val = {new_value} WHERE {condition}", insert]
    on_conflict = "ON DUPLICATE KEY UPDATE" if scheme == "mysql" else "ON CONFLICT (id) DO UPDATE SET"
    return [f"{insert} {on_conflict} val = {new_value}"]


def reads_together(first_step: Sequence[Any]) -> bool:
    """Return whether one statement gets all the keys that a transaction reads before its first write.

    Half of the workload's transactions do that, because a sharded database may lack a snapshot even within a statement.
    """
    f, key, _ = first_step
    return f == "r" and bool(level_of_key(key)) and zlib.crc32(key.encode()) >> 16 & 1 == 1


def joint_read(scheme: str, tables: Sequence[str], options: Mapping[str, Any], reads: Sequence[Sequence[Any]]) -> str:
    """Return one statement for several reads. Each row has the position of its read, and the value."""
    selects = (statements_of(scheme, tables, options, position, read)[0] for position, read in enumerate(reads))
    return " UNION ALL ".join(
        f"SELECT {position}, {select.removeprefix('SELECT ')}" for position, select in enumerate(selects)
    )


def every_form(scheme: str, tables: Sequence[str], options: Mapping[str, Any], prefix: str) -> list[str]:
    """Return a statement of each form that reads and appends take with these options, for new keys that start with `prefix`."""
    lookups = ("primary", "secondary") if options["lookup"] == "mixed" else (options["lookup"],)
    upserts = ("native", "update-first") if options["upsert"] == "mixed" else (options["upsert"],)
    statements = []
    reads = []
    for lookup, upsert in product(lookups, upserts):
        key = f"{prefix}-{lookup}-{upsert}"
        reads.append(["r", key, None])
        for step in (["append", key, 1], reads[-1]):
            statements += statements_of(scheme, tables, {**options, "lookup": lookup, "upsert": upsert}, 0, step)
    return [*statements, joint_read(scheme, tables, options, reads * 2)]


def script_of(scheme: str, options: Mapping[str, Any], transaction: Mapping[str, Any]) -> list[str]:
    """Return the lines that show an operation of a finding. The tables lack the random part of their names."""
    steps = transaction["value"]
    level = (transaction.get("level") or level_of_key(steps[0][1]) or options["isolation"]).upper()
    lines = [f"BEGIN ISOLATION LEVEL {level};"]
    if scheme == "mysql":
        lines = [f"SET SESSION TRANSACTION ISOLATION LEVEL {level};", "START TRANSACTION;"]
    tables = table_names("rashomon")
    reads = list(takewhile(lambda step: step[0] == "r", steps)) if reads_together(steps[0]) else []
    if reads:
        lines.append(f"{joint_read(scheme, tables, options, reads)};")
    for position, step in enumerate(steps[len(reads) :], len(reads)):
        statement, *fallback = statements_of(scheme, tables, options, position, step)
        lines += [f"{statement};", *(f"{insert};  -- if no row was updated" for insert in fallback)]
    return [*lines, "-- rolled back" if transaction["type"] == "fail" else "COMMIT;"]


def parse_value(text: str) -> Any:
    return json.loads(f"[{text[1:]}]" if text.startswith(",") else text)


def _literal(scheme: str, text: str) -> str:
    escaped = text.replace("\\", "\\\\") if scheme == "mysql" else text
    return "'" + escaped.replace("'", "''") + "'"
