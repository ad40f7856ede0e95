"""A long-lived `psql`, `mariadb` or `mysql` in the container of a database.

The container's shell reads the login from the variables of the official images, so no password leaves the container. The client
uses the server's Unix socket. Faults do not affect that socket, and no variable such as `PGHOST` can lead to another server.
A pooler or a forwarder can, so no statement is sent until the server has been shown to be a process of the container.
"""

from __future__ import annotations

import json
import re
import subprocess
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from queue import Empty, SimpleQueue
from typing import IO, Any, Literal

from rashomon.common.text import shorten
from rashomon.secrets.redact import redact

_RESPONSE_SECONDS = 30.0
_END = "end of the response"
_SETTING = r"""
exec 2>&1
setting() {
    for name; do
        eval "value=\${$name:-} file=\${${name}_FILE:-}"
        if [ -z "$value" ] && [ -n "$file" ]; then value=$(cat "$file"); fi
        if [ -n "$value" ]; then printf %s "$value"; return; fi
    done
}
"""
_PSQL = r"""
unset PGHOSTADDR PGSERVICE PGOPTIONS PGTARGETSESSIONATTRS
user=$(setting POSTGRES_USER POSTGRESQL_USERNAME POSTGRESQL_USER)
database=${2:-$(setting POSTGRES_DB POSTGRESQL_DATABASE POSTGRES_USER)}
PGPASSWORD=$(setting POSTGRES_PASSWORD POSTGRESQL_PASSWORD PGPASSWORD)
export PGPASSWORD PGUSER="${user:-postgres}" PGDATABASE="${database:-postgres}" PGCLIENTENCODING=UTF8 PGAPPNAME=rashomon
exec psql --host "${1%/*}" --port "${1##*.}" --no-psqlrc --no-password --quiet --no-align --tuples-only --set ON_ERROR_STOP=1
"""
_MYSQL = r"""
set -- "$(command -v mariadb || echo mysql)" --no-defaults --host=localhost --protocol=socket --socket="$1" \
    --batch --raw --unbuffered --skip-column-names --skip-reconnect --default-character-set=utf8mb4 --max-allowed-packet=1G
export MYSQL_PWD
MYSQL_PWD=$(setting MARIADB_ROOT_PASSWORD MYSQL_ROOT_PASSWORD)
user=$(setting MARIADB_USER MYSQL_USER)
if [ -z "$user" ] || "$@" --user=root --execute='DO 0' >/dev/null 2>&1; then
    user=root
else
    MYSQL_PWD=$(setting MARIADB_PASSWORD MYSQL_PASSWORD)
fi
database=$(setting MARIADB_DATABASE MYSQL_DATABASE)
exec "$@" --user="$user" ${database:+"--database=$database"}
"""
_IDENTITY_QUERIES = {
    "postgresql": "SELECT json_build_array(pg_backend_pid(), inet_client_addr() IS NULL);",
    "mysql": "SELECT JSON_ARRAY(@@socket, @@hostname);",
}
_IDENTITY_CHECKS = {
    "postgresql": r"""
read -r name <"/proc/$2/comm" && [ "$3" = True ] && case $name in *postgres* | postmaster) echo found ;; esac
""",
    "mysql": r"""
read -r host </proc/sys/kernel/hostname && [ "$host" = "$3" ] && [ "$1" -ef "$2" ] &&
    for process in /proc/[0-9]*; do
        read -r name <"$process/comm" && case $name in mysqld* | mariadbd*) echo found ;; esac
    done
""",
}
"""Scripts that print `found` if the server runs in the container. They get the socket, and the row of the query above."""


class SqlError(Exception):
    """A database could not be reached, or has rejected a statement."""


class ForeignServer(SqlError):
    """The server that responds in a container runs somewhere else."""


@dataclass
class SqlServer:
    dialect: Literal["postgresql", "mysql"]
    socket: str
    container_id: Callable[[], str]
    is_proved_local: bool = False


def find_server(container_id: Callable[[], str]) -> SqlServer:
    """Return the server that listens in a container. Raises `SqlError`."""
    script = 'while read -r _ _ _ _ _ _ _ path; do if [ -S "$path" ]; then echo "$path"; fi; done </proc/net/unix'
    for socket in _run_script(container_id(), script):
        if re.search(r"/\.s\.PGSQL\.\d+$", socket):
            return SqlServer("postgresql", socket, container_id)
        if re.search("mysql|mariadb", socket) and not socket.endswith("mysqlx.sock"):
            return SqlServer("mysql", socket, container_id)
    raise SqlError("no PostgreSQL, MySQL or MariaDB listens on a Unix socket in its container")


def _run_script(container: str, script: str, *arguments: object) -> list[str]:
    """Run a shell script in a container, and return the lines of its output. Raises `SqlError`."""
    command = ["docker", "exec", container, "sh", "-c", script, "sh", *map(str, arguments)]
    try:
        done = subprocess.run(
            command, capture_output=True, text=True, errors="replace", timeout=_RESPONSE_SECONDS, check=False
        )
    except subprocess.TimeoutExpired:
        raise SqlError(f"its container did not respond within {_RESPONSE_SECONDS:g} s") from None
    if done.returncode:
        raise SqlError(_error_in((done.stderr + done.stdout).splitlines()))
    return done.stdout.splitlines()


class SqlClient:
    """A session that begins with the statements `settings`. A `SqlError` ends the session, and the next query opens another.

    `database` selects a database of PostgreSQL other than that of the login.
    """

    def __init__(self, server: SqlServer, settings: str, database: str = "") -> None:
        self._server = server
        self._settings = settings
        self._database = database
        self._process: subprocess.Popen[str] | None = None
        self._lines = SimpleQueue[str | None]()

    def query(self, statements: str) -> list[Any]:
        """Execute statements that are safe to repeat, and return their rows, each of which must be a JSON array."""
        return _parse_rows(self.query_text(statements))

    def query_text(self, statements: str) -> list[str]:
        """Execute statements that are safe to repeat, and return the lines of their output."""
        if self._process is not None:
            with suppress(SqlError):  # the server may have been restarted since the last query
                return self._send(statements)
        return self._send(statements)

    def execute(self, statements: str) -> list[Any]:
        """Like `query`, but with a single attempt."""
        return _parse_rows(self._send(statements))

    def _send(self, statements: str) -> list[str]:
        if self._process is None:
            self._process = self._start()
            if not self._server.is_proved_local:
                self._prove_local()
            statements = self._settings + statements
        return self._exchange(statements)

    def _prove_local(self) -> None:
        """Raise `ForeignServer` unless the server of this session is a process of the container."""
        server = self._server
        try:
            (identity,) = _parse_rows(self._exchange(_IDENTITY_QUERIES[server.dialect]))
            check = _IDENTITY_CHECKS[server.dialect] + "true"
            server.is_proved_local = "found" in _run_script(server.container_id(), check, server.socket, *identity)
            if not server.is_proved_local:
                self._exchange("")  # a server that has just stopped has no process either
                raise ForeignServer("its container only forwards to a server elsewhere")
        finally:
            if not server.is_proved_local:
                self.close()

    def _exchange(self, statements: str) -> list[str]:
        assert self._process is not None
        assert self._process.stdin is not None
        with suppress(OSError):  # the client has exited, and its output says why
            self._process.stdin.write(f"{statements}\nSELECT '{_END}';\n")
            self._process.stdin.flush()
        try:
            return self._read_response()
        except SqlError:
            self.close()
            raise

    def close(self) -> None:
        if self._process is not None:
            assert self._process.stdin is not None
            with suppress(OSError):
                self._process.stdin.close()
            self._process.kill()
            self._process.wait()
            self._process = None

    def _start(self) -> subprocess.Popen[str]:
        server = self._server
        script = _SETTING + (_PSQL if server.dialect == "postgresql" else _MYSQL)
        command = ["sh", "-c", script, "sh", server.socket, self._database]
        process = subprocess.Popen(
            ["docker", "exec", "--interactive", server.container_id(), *command],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            encoding="utf-8",
            errors="replace",
            start_new_session=True,  # only the harness should receive Ctrl-C
        )
        self._lines = SimpleQueue()
        threading.Thread(target=_copy_lines, args=(process.stdout, self._lines), daemon=True).start()
        return process

    def _read_response(self) -> list[str]:
        lines: list[str] = []
        try:
            while (line := self._lines.get(timeout=_RESPONSE_SECONDS)) != _END:
                if line is None:
                    raise SqlError(_error_in([text for text in lines if not text.startswith("[")]))
                lines.append(line)
        except Empty:
            raise SqlError(f"the database did not respond within {_RESPONSE_SECONDS:g} s") from None
        return lines


def _parse_rows(lines: list[str]) -> list[Any]:
    try:
        return [json.loads(line, strict=False) for line in lines if line.startswith("[")]
    except ValueError as error:
        raise SqlError(f"the database printed a row that is not JSON: {error}") from None


def _copy_lines(output: IO[str], lines: SimpleQueue[str | None]) -> None:
    with output:
        for line in output:
            lines.put(line.rstrip("\n"))
    lines.put(None)


def _error_in(lines: list[str]) -> str:
    """Return the error message in a client's output, without its code and line number."""
    matches = (re.search(r"\b(?:ERROR|FATAL|error)\b[^:]*: +(.*)", line) for line in lines)
    message = next((match[1] for match in matches if match), " ".join(lines).strip())
    return shorten(redact(message), 200) or "the database's client has exited"
