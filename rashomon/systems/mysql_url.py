"""Connects to a MySQL or MariaDB server that is named by URL. See `rashomon.harness.systems.database_driver`."""

from __future__ import annotations

import configparser
import os
import socket
import ssl
from contextlib import closing, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import pymysql
from pymysql.constants import CLIENT, CR, ER
from pymysql.optionfile import Parser

from rashomon.common.database_url import DatabaseUrl
from rashomon.common.errors import BadInput
from rashomon.faults.proxy.address import join_address
from rashomon.harness.systems.database_driver import (
    CONNECT_SECONDS,
    STATEMENT_SECONDS,
    DatabaseEndpoint,
    DatabaseFailure,
    Login,
)
from rashomon.systems.mariadb_client import GaleraView, MariaDB
from rashomon.systems.sql_session import LoginRejected, Rejected, SqlSession, StatementResult

_VARIABLES = {"host": "MYSQL_HOST", "port": "MYSQL_TCP_PORT", "socket": "MYSQL_UNIX_PORT", "password": "MYSQL_PWD"}
_TRANSIENT_ERRORS = (ER.CON_COUNT_ERROR, ER.SERVER_SHUTDOWN, ER.TOO_MANY_USER_CONNECTIONS, ER.USER_LIMIT_REACHED)
_LOGIN_ERRORS = (ER.ACCESS_DENIED_ERROR, ER.DBACCESS_DENIED_ERROR, ER.HOST_NOT_PRIVILEGED, 1698)
_SSL_MODES = ("disabled", "preferred", "required", "verify_ca", "verify_identity")
_SSL_MODE_SYNONYMS = {
    "disable": "disabled",
    "false": "disabled",
    "prefer": "preferred",
    "require": "required",
    "true": "required",
    "verify_full": "verify_identity",
}


class MySQLByUrl(MariaDB):
    def open(self, host: str, timeout: float) -> Any:
        self.table = self.options["table"]
        return _connect(self.options["login"], timeout, host if self.options["has_links"] else None)

    def role(self) -> None:
        """Check that the server responds. A single server has no role."""
        self.execute("SELECT 1")


class MySQLSession(SqlSession):
    default_port = 3306
    rollback_codes = (ER.LOCK_DEADLOCK, ER.CHECKREAD, 9007)  # Galera reports a conflict as a deadlock, and TiDB as 9007
    # Group Replication's 3101 is no such code: a member that leaves its group sends it for commits that the others may apply.
    read_only_query = "SELECT @@read_only"

    def open(self, url: DatabaseUrl, timeout: float) -> None:
        login = _complete(replace(url, database=url.database or "rashomon")) | {"socket": ""}
        self.database = "`" + login["database"].replace("`", "``") + "`"
        self.level = ""
        try:
            self.connection = _connect(login | {"database": None}, timeout, self.host)
            self.view = GaleraView(self.connection)
        except pymysql.Error as error:
            kind = LoginRejected if error.args and error.args[0] in _LOGIN_ERRORS else ConnectionError
            raise kind(str(_failure(error))) from None
        self.has_database = self._use_database()
        with suppress(Rejected):  # otherwise the locks of a client that has given up would be held for 50 s
            self.execute("SET SESSION innodb_lock_wait_timeout = 1")

    def _use_database(self) -> bool:
        try:
            self.execute(f"USE {self.database}")
        except Rejected as error:
            if error.code == ER.BAD_DB_ERROR:
                return False
            raise (LoginRejected if error.code in _LOGIN_ERRORS else ConnectionError)(str(error)) from None
        return True

    def create_database(self) -> None:
        if not self.has_database:
            self.execute(f"CREATE DATABASE IF NOT EXISTS {self.database}")
            self.has_database = self._use_database()

    def execute(self, statement: str) -> StatementResult:
        try:
            with self.connection.cursor() as cursor:
                return StatementResult(cursor.execute(statement), cursor.fetchall())
        except pymysql.Error as error:
            failure = _failure(error)
            if not failure.is_rejection:
                raise ConnectionError(str(failure)) from None
            raise Rejected(error.args[0], str(failure)) from None

    def begin(self, level: str) -> None:
        self.has_database = self.has_database or self._use_database()
        if level != self.level:
            self.execute(f"SET SESSION TRANSACTION ISOLATION LEVEL {level}")
            self.level = level
        self.execute("START TRANSACTION")

    def commit(self) -> None:
        try:
            super().commit()
        except Rejected as error:
            if error.code in self.rollback_codes:
                self.view.confirm_rollback()
            raise

    def close(self) -> None:
        self.connection.close()


def log_in(url: DatabaseUrl) -> DatabaseEndpoint:
    """Log in to the first server of the URL that accepts the connection."""
    for server in url.servers[:-1]:
        with suppress(DatabaseFailure):
            return _log_in(replace(url, servers=(server,)))
    return _log_in(replace(url, servers=url.servers[-1:]))


def _log_in(url: DatabaseUrl) -> DatabaseEndpoint:
    login = _complete(url)
    try:
        with closing(_connect(login, login["connect_timeout"])) as connection, connection.cursor() as cursor:
            cursor.execute("SHOW SESSION STATUS LIKE 'Ssl_cipher'")
            is_encrypted = any(row[1] for row in cursor.fetchall())
    except (pymysql.Error, OSError) as error:
        raise _failure(error) from None
    if login["ssl_mode"] == "preferred":
        login["ssl_mode"] = "required" if is_encrypted else "disabled"
    elif login["ssl_mode"] != "disabled" and not is_encrypted:  # older versions of PyMySQL do not check this
        raise DatabaseFailure("the URL requires TLS, but the server does not offer it", is_rejection=False)
    return DatabaseEndpoint("" if login["socket"] else join_address(login["host"], login["port"]), login)


def _complete(url: DatabaseUrl) -> Login:
    """Fill in what the URL omits from ~/.my.cnf, and then from environment variables, as the `mysql` program does."""
    defaults = {name: os.environ[variable] for name, variable in _VARIABLES.items() if os.environ.get(variable)}
    defaults |= _option_file()
    host, port = url.servers[0] if url.servers else ("", "")
    given = {"host": host, "port": port, "user": url.user, "database": url.database, **url.parameters, **url.secrets}
    login: Login = {"host": "localhost", "port": 3306, "connect_timeout": CONNECT_SECONDS, **defaults}
    login |= {name: value for name, value in given.items() if value}
    default_socket = "" if given["host"] or given["port"] or "host" in defaults else defaults.get("socket", "")
    login["socket"] = login["host"] if login["host"].startswith("/") else login.get("unix_socket", default_socket)
    if not login.get("database"):
        raise BadInput(f"{url} names no database in which to create a table: add it, as in mysql://HOST/DATABASE")
    for name in ("port", "connect_timeout"):
        if not (str(login[name]).isdecimal() and 0 < int(login[name]) < 65536):
            raise BadInput(f"{url}: the {name} must be a number from 1 to 65535, not {login[name]!r}")
        login[name] = int(login[name])
    mode = login.get("ssl_mode") or login.get("ssl") or ("verify_ca" if "ssl_ca" in login else "preferred")
    mode = mode.lower().replace("-", "_")
    login["ssl_mode"] = _SSL_MODE_SYNONYMS.get(mode, mode)
    if login["ssl_mode"] not in _SSL_MODES:
        raise BadInput(f"{url}: ssl_mode must be one of {', '.join(_SSL_MODES)}")
    return login


def _option_file() -> dict[str, str]:
    """Return the login settings in the group [client] of ~/.my.cnf."""
    parser = Parser(strict=False)
    with suppress(OSError, ValueError, RuntimeError, configparser.Error):  # such an error could quote the password
        lines = (Path.home() / ".my.cnf").read_text("utf-8").splitlines()
        parser.read_file(line.strip() for line in lines if not line.startswith("!"))
        names = ("host", "port", "socket", "user", "password", "database")
        return {name: parser.get("client", name) for name in names if dict(parser.items("client")).get(name)}
    return {}


def create_table(login: Login, table: str) -> None:
    """Create the table. MySQL grants each right separately, so the rights to drop and use the table are tested too."""
    drop_table(login, table)
    # A text column, because MySQL's JSON type cannot be compared with a string as MariaDB's can.
    _execute(login, f"CREATE TABLE {table} (name VARBINARY(255) PRIMARY KEY, value LONGTEXT) ENGINE = InnoDB")
    try:
        _execute(login, f"INSERT INTO {table} VALUES ('', '0') ON DUPLICATE KEY UPDATE value = CONCAT(value, '')")
    except DatabaseFailure:
        drop_table(login, table)
        raise


def was_emptied(login: Login, table: str) -> bool:
    return False


def drop_table(login: Login, table: str) -> None:
    _execute(login, f"DROP TABLE IF EXISTS {table}")


def _execute(login: Login, statement: str) -> None:
    try:
        with closing(_connect(login, STATEMENT_SECONDS + 2)) as connection, connection.cursor() as cursor:
            cursor.execute(f"SET SESSION lock_wait_timeout = {STATEMENT_SECONDS}")
            cursor.execute(statement)
    except (pymysql.Error, OSError) as error:
        raise _failure(error) from None


class _OptionalTlsConnection(pymysql.Connection):  # type: ignore[misc]
    """Uses TLS only if the server offers it. PyMySQL has no such mode before 1.2, and then spends 0.1 s on each connection."""

    def _request_authentication(self) -> None:
        if not self.server_capabilities & CLIENT.SSL:
            self.ssl = False
            self.client_flag &= ~CLIENT.SSL
        super()._request_authentication()


def _connect(login: Login, timeout: float, link_host: str | None = None) -> Any:
    """Connect to the server, through `link_host` if that is given. TLS is verified against the server's own name."""
    connection = (_OptionalTlsConnection if login["ssl_mode"] == "preferred" else pymysql.Connection)(
        host="localhost" if login["socket"] else login["host"],
        port=login["port"],
        unix_socket=login["socket"] or None,
        user=login.get("user"),
        password=os.fsencode(login.get("password", "")),  # PyMySQL would encode a string as Latin-1
        database=login["database"],
        autocommit=True,
        client_flag=CLIENT.FOUND_ROWS,
        connect_timeout=timeout,
        read_timeout=timeout,
        write_timeout=timeout,
        defer_connect=True,
        **_tls_options(login),
    )
    if login["socket"]:
        connection.connect()
        return connection
    stream = socket.create_connection((link_host or login["host"], login["port"]), timeout)
    stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.connect(stream)
    return connection


def _tls_options(login: Login) -> dict[str, Any]:
    mode = login["ssl_mode"]
    if mode == "disabled":
        return {"ssl_disabled": True}
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = mode == "verify_identity"
    if mode in ("preferred", "required"):
        context.verify_mode = ssl.CERT_NONE
    elif "ssl_ca" in login:
        context.load_verify_locations(login["ssl_ca"])
    else:
        context.load_default_certs()
    if "ssl_cert" in login:
        context.load_cert_chain(login["ssl_cert"], login.get("ssl_key"), password="")
    return {"ssl": context}


def _failure(error: Exception) -> DatabaseFailure:
    if isinstance(error, OSError):
        return DatabaseFailure(error.strerror or str(error), is_rejection=False)
    code = error.args[0] if error.args and isinstance(error.args[0], int) else CR.CR_UNKNOWN_ERROR
    is_from_server = code > 0 and code not in _TRANSIENT_ERRORS and not CR.CR_ERROR_FIRST <= code < 3000
    return DatabaseFailure(" ".join(str(error.args[-1] if error.args else error).split()), is_from_server)
