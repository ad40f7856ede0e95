"""A client for a single MariaDB server, with support for transactions."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Any

import pymysql
from pymysql.constants import CLIENT, ER

LOGIN: dict[str, Any] = {}
"""Further arguments of each connection, such as `password`."""


class Deadlock(Exception):
    """MariaDB has rolled back the whole transaction."""


class MariaDB:
    not_done = Deadlock
    options: dict[str, Any]
    table = "main.kv"

    def connect(self, host: str, timeout: float) -> None:
        self.connection = self.open(host, timeout)
        self.execute(f"SET SESSION TRANSACTION ISOLATION LEVEL {self.options['isolation']}")

    def open(self, host: str, timeout: float) -> Any:
        limits: dict[str, Any] = {"connect_timeout": timeout, "read_timeout": timeout, "write_timeout": timeout}
        # Without `ssl_disabled`, PyMySQL spends 0.1 s per connection loading the machine's certificates.
        limits["ssl_disabled"] = True
        # With FOUND_ROWS, an UPDATE counts a matching row even if its value does not change.
        return pymysql.connect(host=host, autocommit=True, client_flag=CLIENT.FOUND_ROWS, **limits, **LOGIN)

    def read(self, key: str) -> Any:
        return self.step("r", key, None)

    def write(self, key: str, value: Any) -> None:
        self.step("w", key, value)

    def cas(self, key: str, old: Any, new: Any) -> bool:
        if old is None:
            return (
                self.execute(f"INSERT IGNORE INTO {self.table} VALUES (%s, %s)", key.encode(), json.dumps(new))[0] == 1
            )
        statement = f"UPDATE {self.table} SET value = %s WHERE name = %s AND value = %s"
        return self.execute(statement, json.dumps(new), key.encode(), json.dumps(old))[0] == 1

    def transaction(self, steps: Iterable[list[Any]]) -> list[list[Any]]:
        self.execute("START TRANSACTION")
        try:
            done = [[f, key, self.step(f, key, value)] for f, key, value in steps]
            self.execute("COMMIT")
            return done
        except BaseException as error:
            # A lock timeout rolls back only one statement, so a later COMMIT would keep the other statements.
            with suppress(pymysql.Error):  # the connection may be broken
                self.execute("ROLLBACK")
            if isinstance(error, pymysql.OperationalError) and error.args[0] == ER.LOCK_DEADLOCK:
                raise Deadlock(str(error)) from error
            raise

    def step(self, f: str, key: str, value: Any) -> Any:
        """Execute one step of a transaction. Returns the value for a read, the sorted matching keys for `find`, or None
        for a write or an append.
        """
        if f == "r":
            rows = self.execute(f"SELECT value FROM {self.table} WHERE name = %s", key.encode())[1]
            return json.loads(rows[0][0]) if rows else None
        if f == "find":
            rows = self.execute(f"SELECT name FROM {self.table} WHERE value = %s", json.dumps(value))[1]
            return sorted(row[0].decode() for row in rows)
        write = f"INSERT INTO {self.table} VALUES (%s, %s) ON DUPLICATE KEY UPDATE value = "
        if f == "append":
            self.execute(write + "JSON_ARRAY_APPEND(value, '$', %s)", key.encode(), json.dumps([value]), value)
        else:
            self.execute(write + "VALUES(value)", key.encode(), json.dumps(value))
        return None

    def close(self) -> None:
        self.connection.close()

    def execute(self, statement: str, *values: Any) -> tuple[int, Sequence[tuple[Any, ...]]]:
        """Execute a statement, and return the row count and the rows."""
        with self.connection.cursor() as cursor:
            return cursor.execute(statement, values), cursor.fetchall()
