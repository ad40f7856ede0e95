"""The SQL of a generated scene. The table is one that the client already has for its transactions."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from rashomon.harness.scenes.generation import (
    DELETE,
    IGNORED_INSERT,
    INITIAL_VALUES,
    LOCKING_READ,
    RANGE_READ,
    READ,
    UPDATE,
    UPSERT,
    Action,
)

_SELECT = "SELECT {column} FROM {table} WHERE {id}"
_COMMON = {
    READ: _SELECT + " = '{key}'",
    LOCKING_READ: _SELECT + " = '{key}' FOR UPDATE",
    RANGE_READ: _SELECT + " BETWEEN '{x}' AND '{y}' ORDER BY {id}",
    DELETE: "DELETE FROM {table} WHERE {id} = '{key}'",
}
_TEMPLATES: Final = {
    "postgresql": {
        **_COMMON,
        UPDATE: "UPDATE {table} SET {column} = {column} || '{value}' WHERE {id} = '{key}'",
        UPSERT: "INSERT INTO {table} VALUES {row} ON CONFLICT ({id}) DO UPDATE SET {column} = {table}.{column} || '{value}'",
        IGNORED_INSERT: "INSERT INTO {table} VALUES {row} ON CONFLICT DO NOTHING",
    },
    "mysql": {
        **_COMMON,
        UPDATE: "UPDATE {table} SET {column} = CONCAT({column}, '{value}') WHERE {id} = '{key}'",
        UPSERT: "INSERT INTO {table} VALUES {row} ON DUPLICATE KEY UPDATE {column} = CONCAT({column}, '{value}')",
        IGNORED_INSERT: "INSERT IGNORE INTO {table} VALUES {row}",
    },
}


def row_key(prefix: str, key: str) -> str:
    """Return the key of a scene's row. A digit orders x and y, because a Lithuanian collation has y first."""
    return f"{prefix}{'xy'.index(key)}{key}" if prefix else key


class SceneTable(NamedTuple):
    """The result of a client's method `sql_table`. The rows of each scene have their own prefix."""

    scheme: str
    name: str
    columns: Sequence[str]
    """The primary key, any columns that repeat it, and the value."""

    def statement(self, action: Action, prefix: str = "") -> str:
        key = row_key(prefix, action.key)
        names = {"table": self.name, "id": self.columns[0], "column": self.columns[-1]}
        template = _TEMPLATES[self.scheme][action.kind]
        names |= {name: row_key(prefix, name) for name in "xy"}
        return template.format(**names, key=key, value=action.value, row=self._row(key, action.value))

    def insert(self, keys: Sequence[str]) -> str:
        """Return the statement that creates initial rows."""
        return f"INSERT INTO {self.name} VALUES {', '.join(self._row(key, INITIAL_VALUES[key[-1]]) for key in keys)}"

    def select(self, first_prefix: str = "", last_prefix: str = "") -> str:
        """Return the final read of a range of scenes."""
        key, *_, value = self.columns
        condition = f"{key} BETWEEN '{row_key(first_prefix, 'x')}' AND '{row_key(last_prefix, 'y')}'"
        return f"SELECT {key}, {value} FROM {self.name} WHERE {condition} ORDER BY {key}"

    def _row(self, key: str, value: str) -> str:
        return "(" + ", ".join(f"'{text}'" for text in [*(key for _ in self.columns[1:]), value]) + ")"
