"""The statements that write rows back to MySQL or MariaDB. A row's image is its exact row as JSON."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping

from rashomon.flows.database.client import SqlClient, SqlError
from rashomon.flows.database.journal import (
    Row,
    RowChange,
    RowDelta,
    RowImage,
    UnrestorableRows,
    difference,
)
from rashomon.flows.database.mysql_schema import IS_USERS, PREFIX, MysqlTable, quote_name, select_texts

_GUARD = "IF @rashomon_restores IS NULL THEN"
_DELIMITER = "//rashomon//"
_BODY = re.compile(r"\bFOR\s+EACH\s+ROW\b\s*(?:(?:FOLLOWS|PRECEDES)\s+(?:`[^`]*`|\S+))?(.*)", re.IGNORECASE | re.DOTALL)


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
