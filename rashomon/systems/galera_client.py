"""A client for a MariaDB Galera Cluster, in which every replica accepts reads and writes."""

from __future__ import annotations

import json
from contextlib import suppress
from typing import Any

import pymysql
from pymysql.constants import CLIENT

PORT = 3306
PORT_BY_REPLICA: dict[str, int] = {}
"""The replicas that do not listen on `PORT`, as in `{"n2": 3307}`."""
LOGIN: dict[str, Any] = {}
"""Further arguments of each connection, such as `password`."""


class Galera:
    def connect(self, host: str, timeout: float) -> None:
        limits: dict[str, Any] = {"connect_timeout": timeout, "read_timeout": timeout, "write_timeout": timeout}
        # Without `ssl_disabled`, PyMySQL spends 0.1 s per connection loading the machine's certificates.
        limits["ssl_disabled"] = True
        # With FOUND_ROWS, an UPDATE counts a matching row even if its value does not change.
        self.connection = pymysql.connect(
            host=host,
            port=PORT_BY_REPLICA.get(host, PORT),
            autocommit=True,
            client_flag=CLIENT.FOUND_ROWS,
            **limits,
            **LOGIN,
        )
        if self.execute("SHOW STATUS LIKE 'wsrep_ready'")[1] != ("wsrep_ready", "ON"):
            raise ConnectionError(f"{host} is not ready: it has no majority, or lacks data")

    def read(self, key: str) -> Any:
        row = self.execute("SELECT value FROM main.kv WHERE name = %s", key.encode())[1]
        return row and json.loads(row[0])

    def write(self, key: str, value: Any) -> None:
        statement = "INSERT INTO main.kv VALUES (%s, %s) ON DUPLICATE KEY UPDATE value = VALUES(value)"
        if self.execute(statement, key.encode(), json.dumps(value))[0] == 0:
            raise RuntimeError("the server reported that it wrote no row")

    def delete(self, key: str) -> None:
        statement = "DELETE FROM main.kv WHERE name = %s"
        if self.execute(statement, key.encode())[0]:
            return
        # Nothing was replicated, so a lagging replica could have said the same.
        self.execute("START TRANSACTION")
        try:
            self.write(key, None)
            self.execute(statement, key.encode())
            self.execute("COMMIT")
        except BaseException:
            with suppress(pymysql.Error):  # the connection may be broken
                self.execute("ROLLBACK")
            raise

    def cas(self, key: str, old: Any, new: Any) -> bool:
        if old is None:
            return self.execute("INSERT IGNORE INTO main.kv VALUES (%s, %s)", key.encode(), json.dumps(new))[0] == 1
        statement = "UPDATE main.kv SET value = %s WHERE name = %s AND value = %s"
        return self.execute(statement, json.dumps(new), key.encode(), json.dumps(old))[0] == 1

    def close(self) -> None:
        self.connection.close()

    def execute(self, statement: str, *values: Any) -> tuple[int, Any]:
        """Execute a statement, and return the row count and the first row."""
        with self.connection.cursor() as cursor:
            return cursor.execute(statement, values), cursor.fetchone()
