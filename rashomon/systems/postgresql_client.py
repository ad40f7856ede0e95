"""A client for PostgreSQL. As Patroni's manual recommends, it gives libpq all replicas and lets libpq find the primary."""

from __future__ import annotations

import json
import math
import os
import random
import socket
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from threading import Event, Thread
from time import monotonic
from typing import Any

import psycopg
from psycopg import errors

PORT = 5432
PORT_BY_REPLICA: dict[str, int] = {}
"""The replicas that do not listen on `PORT`, as in `{"n2": 5433}`."""
LOGIN: dict[str, Any] = {}
"""Further arguments of each connection, such as `password`."""


class TransactionExpired(Exception):
    """The server has reported a rollback for a transaction that may have committed."""


class ResponseTimeouts:
    """Limits the wait for responses. Set `closed` to end its thread."""

    timeout: float
    waiting: tuple[psycopg.Connection, float] | None = None
    """The connection on which the client is waiting for a response, and the deadline for that response."""
    closed: Event | None = None

    @contextmanager
    def limit(self, server: psycopg.Connection) -> Iterator[None]:
        """Disconnect from `server` if the block exceeds the timeout. libpq itself would wait for a response forever."""
        if self.closed is None:
            self.closed = Event()
            Thread(target=self.watch, args=(self.closed,), daemon=True).start()
        self.waiting = server, monotonic() + self.timeout
        try:
            yield
        finally:
            self.waiting = None

    def watch(self, closed: Event) -> None:
        """Disconnect from the server whenever a request has passed its deadline, until `closed` is set. This thread
        polls, because starting a timer for each request would take longer than most requests.
        """
        while not closed.wait(self.timeout / 8):
            waiting = self.waiting
            if waiting is not None and monotonic() > waiting[1]:
                disconnect(waiting[0])


class PostgreSQL(ResponseTimeouts):
    not_done = (
        errors.ReadOnlySqlTransaction,
        errors.SerializationFailure,
        errors.DeadlockDetected,
        errors.LockNotAvailable,
    )
    options: dict[str, Any]
    table = "kv"

    def connect(self, host: str, timeout: float) -> None:
        self.host, self.timeout = host, timeout
        hosts = sorted(os.environ["REPLICAS"].split(), key=lambda replica: replica != host)
        self.primary = self.nearest = self.open(",".join(hosts), target_session_attrs="read-write")
        if self.options["local_reads"]:
            if self.primary.info.host != host:
                self.nearest = self.open(host)
            for server in (self.primary, self.nearest):
                server.execute(f"SET default_transaction_isolation = '{self.level(server)}'")
        if self.options.get("commits") == "mixed" and random.random() < 0.5:
            self.primary.execute("SET synchronous_commit = local")  # do not wait for standbys

    def open(self, hosts: str, **options: Any) -> psycopg.Connection:
        # libpq accepts only whole seconds, with a minimum of 2. A value of 0 would mean no timeout.
        options |= {"connect_timeout": max(2, math.ceil(self.timeout))}
        ports = ",".join(str(PORT_BY_REPLICA.get(host, PORT)) for host in hosts.split(","))
        options |= {"port": ports, "dbname": "postgres", "user": "postgres", **LOGIN}
        return psycopg.connect(host=hosts, autocommit=True, **options)

    def read(self, key: str) -> Any:
        with self.limit(self.nearest):
            return step(self.nearest, self.table, "r", key, None)

    def write(self, key: str, value: Any) -> None:
        with self.limit(self.primary), committing():
            step(self.primary, self.table, "w", key, value)

    def delete(self, key: str) -> None:
        with self.limit(self.primary), committing():
            has_deleted = step(self.primary, self.table, "delete", key, None)
        if not has_deleted:  # nothing was replicated, so a former primary could have said the same
            self.execute(self.primary, [["w", key, None], ["delete", key, None]])

    def cas(self, key: str, old: Any, new: Any) -> bool:
        values: tuple[str, ...]
        statement = f"UPDATE {self.table} SET value = %s WHERE key = %s AND value = %s"
        values = (json.dumps(new), key, json.dumps(old))
        if old is None:
            statement = f"INSERT INTO {self.table} VALUES (%s, %s) ON CONFLICT DO NOTHING"
            values = (key, json.dumps(new))
        with self.limit(self.primary), committing():
            return self.primary.execute(statement, values).rowcount == 1

    def level(self, server: psycopg.Connection) -> str:
        level: str = self.options["isolation"].lower()
        is_standby = server is not self.primary
        # Standbys do not support serializable, so use the strongest level that they support.
        return "repeatable read" if is_standby and level == "serializable" else level

    def transaction(self, steps: Iterable[list[Any]]) -> list[list[Any]]:
        if not self.options["local_reads"]:
            return self.execute(self.primary, steps)
        steps = list(steps)
        only_reads = all(f == "r" for f, _, _ in steps)
        server = self.nearest if only_reads else self.primary
        if len(steps) > 1 and (not only_reads or self.level(server) == "read committed"):
            return self.execute(server, steps)
        # A single statement is atomic and cheaper, so the servers can run more transactions.
        with self.limit(server), committing():
            if len(steps) == 1:
                return [[f, key, step(server, self.table, f, key, value)] for f, key, value in steps]
            keys = [key for _, key, _ in steps]
            rows = server.execute(f"SELECT key, value FROM {self.table} WHERE key = ANY(%s)", [keys]).fetchall()
            value_by_key: dict[str, Any] = dict(rows)
            return [["r", key, value_by_key.get(key)] for key in keys]

    def execute(self, server: psycopg.Connection, steps: Iterable[list[Any]]) -> list[list[Any]]:
        """Execute a transaction step by step."""
        with self.limit(server):
            server.execute(f"BEGIN ISOLATION LEVEL {self.level(server)}")
            try:
                done = [[f, key, step(server, self.table, f, key, value)] for f, key, value in steps]
                with committing():
                    server.execute("COMMIT")
                return done
            except BaseException:
                with suppress(psycopg.Error):  # the connection may be broken
                    server.execute("ROLLBACK")
                raise

    def role(self) -> str:
        with self.open(self.host) as here:
            return "backup" if here.execute("SELECT pg_is_in_recovery()").fetchall()[0][0] else "primary"

    def sql_table(self, _key: str) -> list[Any]:
        """Return the dialect, the table and the columns for the step `sql`, which generated scenes use."""
        return ["postgresql", self.table, ["key", "value"]]

    def checkpoint(self, host: str) -> None:
        """Write a checkpoint, or a restartpoint on a standby."""
        with self.open(host) as server, self.limit(server):
            server.execute("CHECKPOINT")

    def vacuum(self, host: str) -> None:
        with self.limit(self.primary):
            self.primary.execute(f"VACUUM {self.table}")

    def switch_wal(self, host: str) -> None:
        with self.limit(self.primary):
            self.primary.execute("SELECT pg_switch_wal()")

    def close(self) -> None:
        if self.closed is not None:
            self.closed.set()
        self.primary.close()
        self.nearest.close()


@contextmanager
def committing() -> Iterator[None]:
    """Raise `TransactionExpired` if the commit in the block fails because the transaction has "expired".

    YugabyteDB says that of every transaction that it no longer knows, even if the transaction has committed.
    """
    try:
        yield
    except errors.SerializationFailure as error:
        if "expired" in str(error).lower():
            raise TransactionExpired(" ".join(str(error).split())) from error
        raise


def step(server: psycopg.Connection, table: str, f: str, key: str, value: Any) -> Any:
    """Execute one step of a transaction. Returns the value for a read, the sorted matching keys for `find`, whether
    `delete` found its key, or None for a write or an append.
    """
    if f == "sql":
        return execute_text(server, value)
    if f == "r":
        row = server.execute(f"SELECT value FROM {table} WHERE key = %s", [key]).fetchone()
        return row and row[0]
    if f == "delete":
        return server.execute(f"DELETE FROM {table} WHERE key = %s", [key]).rowcount > 0
    if f == "find":
        return sorted(
            row[0] for row in server.execute(f"SELECT key FROM {table} WHERE value = %s", [json.dumps(value)])
        )
    write = f"INSERT INTO {table} AS stored VALUES (%s, %s) ON CONFLICT (key) DO UPDATE SET value = "
    if f == "append":
        cursor = server.execute(write + "stored.value || excluded.value", [key, json.dumps([value])])
    else:
        cursor = server.execute(write + "excluded.value", [key, json.dumps(value)])
    if cursor.rowcount == 0:
        raise RuntimeError("the server reported that it wrote no row")
    return None


def execute_text(server: psycopg.Connection, statement: str) -> Any:
    """Return the rows of a query as text, or the number of changed rows. A cursor would take twice the CPU time."""
    result = server.pgconn.exec_(statement.encode())
    if result.error_message:
        raise errors.error_from_result(result)
    if not result.nfields:
        return result.command_tuples or 0
    columns = range(result.nfields)
    return [[(result.get_value(row, column) or b"").decode() for column in columns] for row in range(result.ntuples)]


def disconnect(server: psycopg.Connection) -> None:
    """Shut down the socket of a connection on which another thread is waiting for a response. libpq does not allow
    `close` while a thread is waiting.
    """
    with suppress(psycopg.Error, OSError), socket.socket(fileno=os.dup(server.fileno())) as connection:
        connection.shutdown(socket.SHUT_RDWR)
