"""Clients for MariaDB and MySQL, with support for transactions: for a single server, and for a source with replicas."""

from __future__ import annotations

import json
import os
import random
from collections.abc import Iterable, Sequence
from contextlib import closing, suppress
from typing import Any

import pymysql
from pymysql.constants import CLIENT, ER

PORT = 3306
PORT_BY_REPLICA: dict[str, int] = {}
"""The replicas that do not listen on `PORT`, as in `{"n2": 3307}`."""
LOGIN: dict[str, Any] = {}
"""Further arguments of each connection, such as `password`."""
PASSWORD_BY_REPLICA: dict[str, str] = {}
"""The replicas whose password is not the one in `LOGIN`."""
IS_IN_GROUP = """
    SELECT count(*) FROM performance_schema.replication_group_members
    WHERE member_id = @@server_uuid AND member_state = 'ONLINE'
"""


class Deadlock(Exception):
    """MariaDB has rolled back the whole transaction."""


class CommitUnknown(Exception):
    """Galera has reported a rollback for a transaction that the other nodes may have committed."""


class GaleraView:
    """The membership of the Galera cluster, as a connection last saw it. Other servers need no such check."""

    def __init__(self, connection: Any) -> None:
        self.connection = connection
        is_galera = self.value_of("VARIABLES", "wsrep_on") == "ON"
        self.number = self.value_of("STATUS", "wsrep_cluster_conf_id") if is_galera else None

    def confirm_rollback(self) -> None:
        """Raise `CommitUnknown` unless the deadlock that COMMIT has reported was an ordinary conflict.

        A node that loses its cluster during a commit can report a deadlock too. After a causal read, the node has applied
        every change of the membership, so an unchanged number rules that out.
        """
        if self.number is None:
            return
        earlier = self.number
        try:
            setting = self.value_of("VARIABLES", "wsrep_sync_wait")
            with self.connection.cursor() as cursor:
                cursor.execute("SET SESSION wsrep_sync_wait = 1")
                try:
                    cursor.execute("START TRANSACTION")  # waits like a read
                finally:
                    cursor.execute("ROLLBACK")
                    cursor.execute(f"SET SESSION wsrep_sync_wait = {setting}")
            self.number = self.value_of("STATUS", "wsrep_cluster_conf_id")
        except pymysql.Error as error:
            raise CommitUnknown(f"a deadlock at COMMIT, after which the node is out of touch: {error}") from error
        if self.number != earlier:
            raise CommitUnknown("a deadlock at COMMIT, while the membership of the cluster changed")

    def value_of(self, kind: str, name: str) -> Any:
        with self.connection.cursor() as cursor:
            cursor.execute(f"SHOW {kind} LIKE '{name}'")
            return dict(cursor.fetchall()).get(name)


class MariaDB:
    not_done = Deadlock
    options: dict[str, Any]
    table = "main.kv"

    def connect(self, host: str, timeout: float) -> None:
        self.connection = self.open(host, timeout)
        self.execute(f"SET SESSION TRANSACTION ISOLATION LEVEL {self.options['isolation']}")
        self.view = GaleraView(self.connection)

    def open(self, host: str, timeout: float) -> Any:
        limits: dict[str, Any] = {"connect_timeout": timeout, "read_timeout": timeout, "write_timeout": timeout}
        # Without `ssl_disabled`, PyMySQL spends 0.1 s per connection loading the machine's certificates.
        limits["ssl_disabled"] = True
        login = (LOGIN | {"password": PASSWORD_BY_REPLICA[host]}) if host in PASSWORD_BY_REPLICA else LOGIN
        # With FOUND_ROWS, an UPDATE counts a matching row even if its value does not change.
        return pymysql.connect(
            host=host,
            port=PORT_BY_REPLICA.get(host, PORT),
            autocommit=True,
            client_flag=CLIENT.FOUND_ROWS,
            **limits,
            **login,
        )

    def read(self, key: str) -> Any:
        return self.step("r", key, None)

    def write(self, key: str, value: Any) -> None:
        self.step("w", key, value)

    def delete(self, key: str) -> None:
        if not self.step("delete", key, None):  # nothing was replicated, so a former source could have said the same
            self.transaction([["w", key, None], ["delete", key, None]])

    def cas(self, key: str, old: Any, new: Any) -> bool:
        if old is None:
            return (
                self.execute(f"INSERT IGNORE INTO {self.table} VALUES (%s, %s)", key.encode(), json.dumps(new))[0] == 1
            )
        statement = f"UPDATE {self.table} SET value = %s WHERE name = %s AND value = %s"
        return self.execute(statement, json.dumps(new), key.encode(), json.dumps(old))[0] == 1

    def transaction(self, steps: Iterable[list[Any]]) -> list[list[Any]]:
        self.execute("START TRANSACTION")
        is_committing = False
        try:
            done = [[f, key, self.step(f, key, value)] for f, key, value in steps]
            is_committing = True
            self.execute("COMMIT")
            return done
        except BaseException as error:
            # A lock timeout rolls back only one statement, so a later COMMIT would keep the other statements.
            with suppress(pymysql.Error):  # the connection may be broken
                self.execute("ROLLBACK")
            if isinstance(error, pymysql.OperationalError) and error.args[0] == ER.LOCK_DEADLOCK:
                if is_committing:
                    self.view.confirm_rollback()
                raise Deadlock(str(error)) from error
            raise

    def step(self, f: str, key: str, value: Any) -> Any:
        """Execute one step of a transaction. Returns the value for a read, the sorted matching keys for `find`, whether
        `delete` found its key, or None for a write or an append.
        """
        if f == "sql":
            count, rows = self.execute(value)
            texts = [[cell.decode() if isinstance(cell, bytes) else cell for cell in row] for row in rows]
            return texts if value.startswith("SELECT") else count
        if f == "r":
            rows = self.execute(f"SELECT value FROM {self.table} WHERE name = %s", key.encode())[1]
            return json.loads(rows[0][0]) if rows else None
        if f == "delete":
            return self.execute(f"DELETE FROM {self.table} WHERE name = %s", key.encode())[0] > 0
        if f == "find":
            rows = self.execute(f"SELECT name FROM {self.table} WHERE value = %s", json.dumps(value))[1]
            return sorted(row[0].decode() for row in rows)
        write = f"INSERT INTO {self.table} VALUES (%s, %s) ON DUPLICATE KEY UPDATE value = "
        if f == "append":
            count, _ = self.execute(
                write + "JSON_ARRAY_APPEND(value, '$', %s)", key.encode(), json.dumps([value]), value
            )
        else:
            count, _ = self.execute(write + "VALUES(value)", key.encode(), json.dumps(value))
        if count == 0:
            raise RuntimeError("the server reported that it wrote no row")
        return None

    def sql_table(self, _key: str) -> list[Any]:
        """Return the dialect, the table and the columns for the step `sql`, which generated scenes use."""
        return ["mysql", self.table, ["name", "value"]]

    def close(self) -> None:
        self.connection.close()

    def execute(self, statement: str, *values: Any) -> tuple[int, Sequence[tuple[Any, ...]]]:
        """Execute a statement, and return the row count and the rows."""
        with self.connection.cursor() as cursor:
            return cursor.execute(statement, values), cursor.fetchall()


class MariaDBWithReplicas(MariaDB):
    """Sends all writes to the source, because `read_only` does not stop root from writing to a replica.

    The option `source` names a replica, or is `group` for the current primary of MySQL's Group Replication. With
    `local_reads`, reads outside transactions use the replica's local copy and may be stale.
    """

    def connect(self, host: str, timeout: float) -> None:
        self.host = host
        self.timeout = timeout
        self.nearest: Any = None
        super().connect(self.find_source(), timeout)
        if not first_value(self.connection, "SELECT NOT @@read_only"):
            raise ConnectionError("the source is read-only: check the option `source`")
        if self.options["local_reads"]:
            self.nearest = self.open(host, timeout)

    def find_source(self) -> str:
        if self.options["source"] != "group":
            return str(self.options["source"])
        # An unreachable replica uses up the timeout. In a random order, a later search can find the primary first.
        for replica in sorted(os.environ["REPLICAS"].split(), key=lambda name: (name != self.host, random.random())):
            with suppress(pymysql.OperationalError):
                if self.is_source(replica):
                    return replica
        raise ConnectionError("no replica is the primary of a group")

    def is_source(self, replica: str) -> bool:
        with closing(self.open(replica, self.timeout)) as connection:
            if self.options["source"] == "group":
                return bool(first_value(connection, IS_IN_GROUP) and first_value(connection, "SELECT NOT @@read_only"))
            return bool(replica == self.options["source"])

    def read(self, key: str) -> Any:
        if self.nearest is None:
            return super().read(key)
        stored = first_value(self.nearest, f"SELECT value FROM {self.table} WHERE name = %s", key.encode())
        return None if stored is None else json.loads(stored)

    def role(self) -> str:
        return "source" if self.is_source(self.host) else "replica"

    def close(self) -> None:
        if self.nearest is not None:
            self.nearest.close()
        super().close()


def first_value(connection: Any, query: str, *values: Any) -> Any:
    """Return the first value in the result of a query, or None if it has no rows."""
    with connection.cursor() as cursor:
        cursor.execute(query, values)
        row = cursor.fetchone()
        return row[0] if row else None
