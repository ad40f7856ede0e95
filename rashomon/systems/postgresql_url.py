"""Connects to a PostgreSQL server that is named by URL. See `rashomon.harness.systems.database_driver`."""

from __future__ import annotations

import math
import os
import re
import socket
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from typing import Any

import psycopg

from rashomon.common.database_url import DatabaseUrl
from rashomon.faults.proxy.address import join_address
from rashomon.harness.systems.database_driver import (
    CONNECT_SECONDS,
    STATEMENT_SECONDS,
    DatabaseEndpoint,
    DatabaseFailure,
    Login,
)
from rashomon.systems.postgresql_client import PostgreSQL, ResponseTimeouts, committing
from rashomon.systems.sql_session import TABLES, LoginRejected, Rejected, SqlSession, StatementResult
from rashomon.systems.sql_statements import definitions

_LOGIN_ERROR = re.compile(
    r'password|private key file|pg_hba\.conf|(role|database) ".*" does not exist|permission denied|not permitted'
)
"""libpq has no code for the error of a connection."""
_SUBSCRIPTIONS_WITHOUT_TABLE = f"""
    SELECT quote_ident(subname) FROM pg_subscription JOIN pg_database ON pg_database.oid = subdbid
    WHERE datname = current_database() AND subenabled AND NOT pg_is_in_recovery()
    AND NOT EXISTS (SELECT FROM pg_subscription_rel WHERE srrelid = to_regclass('{TABLES[0]}'))
"""


class PostgreSQLByUrl(PostgreSQL):
    def connect(self, host: str, timeout: float) -> None:
        self.timeout = timeout
        self.table = self.options["table"]
        self.options = {**self.options, "local_reads": False}
        login = {**self.options["login"], "connect_timeout": max(2, math.ceil(timeout))}
        if self.options["has_links"]:  # `host` keeps the server's name, against which its certificate is verified
            login["hostaddr"], login["port"] = socket.getaddrinfo(host, login["port"], socket.AF_INET)[0][4][:2]
        try:
            self.primary = self.nearest = _connect(login)
        except psycopg.OperationalError as error:
            raise ConnectionError(_reason(error)) from None

    def role(self) -> Any:
        """Check that the server responds. A single server has no role."""
        with self.limit(self.primary):
            self.primary.execute("SELECT 1")


class PostgreSQLSession(SqlSession, ResponseTimeouts):
    default_port = 5432
    rollback_codes = ("40001", "40P01")  # a serialization failure and a deadlock; after 40003, the outcome is unknown
    read_only_query = "SHOW transaction_read_only"

    def open(self, url: DatabaseUrl, timeout: float) -> None:
        self.timeout = timeout
        login = _login_of(url) | {"connect_timeout": max(2, math.ceil(timeout)), "target_session_attrs": "any"}
        login["hostaddr"] = socket.gethostbyname(self.host)  # `host` is only the name in the server's certificate
        try:
            self.connection = _connect(login)
        except psycopg.Error as error:
            reason = _reason(error)
            raise (LoginRejected if _LOGIN_ERROR.search(reason) else ConnectionError)(reason) from None
        with suppress(Rejected):  # each deadlock would stall its keys for a second
            self.execute("SET lock_timeout = '250ms'")

    def execute(self, statement: str) -> StatementResult:
        try:
            with self.limit(self.connection), committing() if statement == "COMMIT" else nullcontext():
                cursor = self.connection.execute(statement)
            return StatementResult(cursor.rowcount, cursor.fetchall() if cursor.description else ())
        except psycopg.Error as error:
            if error.sqlstate is None or self.connection.closed:
                raise ConnectionError(_reason(error)) from None
            raise Rejected(error.sqlstate, _reason(error)) from None

    def begin(self, level: str) -> None:
        self.execute(f"BEGIN ISOLATION LEVEL {level}")

    def subscribe(self) -> None:
        """Logical replication copies no `CREATE TABLE`, and ignores a new table until the subscription is refreshed."""
        try:
            subscriptions = self.execute(_SUBSCRIPTIONS_WITHOUT_TABLE).rows
        except Rejected:  # the product has no such catalog
            return
        for (subscription,) in subscriptions:
            for statement in (
                *definitions(self.scheme, TABLES),
                f"ALTER SUBSCRIPTION {subscription} REFRESH PUBLICATION",
            ):
                self.execute(statement)

    def close(self) -> None:
        if self.closed is not None:
            self.closed.set()
        self.connection.close()


def _login_of(url: DatabaseUrl) -> Login:
    hosts, ports = (",".join(server[part] for server in url.servers) for part in (0, 1))
    given = {"host": hosts, "port": ports, "user": url.user, "dbname": url.database, **url.parameters, **url.secrets}
    login: Login = {name: value for name, value in given.items() if value.strip(",")}
    if ssl := login.pop("ssl", None):  # as in libpq; `parse_url` has translated the `ssl` of a JDBC URL
        login.setdefault("sslmode", "disable" if ssl.lower() in ("false", "disable") else "require")
    login |= url.secrets
    login.setdefault("connect_timeout", os.environ.get("PGCONNECT_TIMEOUT") or CONNECT_SECONDS)
    login.setdefault("fallback_application_name", "rashomon")
    return login


def log_in(url: DatabaseUrl) -> DatabaseEndpoint:
    login = _login_of(url)
    try:
        with _connect(login) as connection:
            info = connection.info
            login |= {"host": info.host, "hostaddr": info.hostaddr, "port": info.port, "password": info.password}
            login |= {"user": info.user, "dbname": info.dbname}
            return DatabaseEndpoint(join_address(info.hostaddr, info.port) if info.hostaddr else "", login)
    except psycopg.Error as error:
        attempt = error.pgconn
        was_asked = attempt is not None and (attempt.needs_password or attempt.used_password)
        raise DatabaseFailure(_reason(error), is_rejection=was_asked) from None


def create_table(login: Login, table: str) -> None:
    """A subscriber stops at the first row of a table that it lacks, and no publication includes an unlogged table."""
    with _transaction(login) as connection:
        connection.execute(f"CREATE TABLE {table} (key text PRIMARY KEY, value jsonb)")
        can_publish = connection.execute("SELECT 1 FROM pg_class WHERE relname = 'pg_publication_tables'").fetchone()
        if (
            can_publish
            and connection.execute(f"SELECT 1 FROM pg_publication_tables WHERE tablename = '{table}'").fetchone()
        ):
            connection.execute(f"ALTER TABLE {table} SET UNLOGGED; INSERT INTO {table} VALUES ('marker', NULL)")


def was_emptied(login: Login, table: str) -> bool:
    """A crash or a failover empties an unlogged table, and so removes the row that `create_table` has inserted."""
    query = (
        f"SELECT 1 FROM pg_class WHERE relname = '{table}' AND relpersistence = 'u' "
        f"AND NOT EXISTS (SELECT 1 FROM {table} WHERE key = 'marker')"
    )
    with _transaction(login) as connection:
        return connection.execute(query).fetchone() is not None


def drop_table(login: Login, table: str) -> None:
    with _transaction(login) as connection:
        connection.execute(f"DROP TABLE IF EXISTS {table}")


@contextmanager
def _transaction(login: Login) -> Iterator[psycopg.Connection]:
    try:
        connection = _connect(login)
    except psycopg.Error as error:
        raise DatabaseFailure(_reason(error), is_rejection=False) from None
    try:
        # `SET LOCAL` also keeps the setting from other users of a connection pooler.
        with connection, connection.transaction():
            connection.execute(f"SET LOCAL statement_timeout = {STATEMENT_SECONDS * 1000}")
            yield connection
    except psycopg.Error as error:
        raise DatabaseFailure(_reason(error), is_rejection=error.sqlstate is not None) from None


def _connect(login: Login) -> psycopg.Connection:
    # Prepared statements do not work through every connection pooler.
    return psycopg.connect(autocommit=True, prepare_threshold=None, **login)


def _reason(error: psycopg.Error) -> str:
    """Return the error on one line. libpq's addresses are left out, since they may be those of the test network."""
    if primary := error.diag.message_primary:
        return primary
    attempts = re.findall(r"(?m)^.* failed: (?:FATAL: +)?(.*)$", str(error))
    return "; ".join(dict.fromkeys(attempts)) or " ".join(str(error).split())
