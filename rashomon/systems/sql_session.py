"""The client of a description with an `sql` section. `postgresql_url.py` and `mysql_url.py` add the drivers.

An instance talks to one replica. The harness routes the transactions by the result of `role`.
"""

from __future__ import annotations

import itertools
import random
import secrets
import time
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, ClassVar, NamedTuple

from rashomon.checking.history.events import SERVER_ROLE
from rashomon.checking.history.sql_levels import PRIMARY, STANDBY, level_of_key, level_on_standby
from rashomon.common.database_url import DatabaseUrl, parse_url
from rashomon.systems.sql_products import promises_of
from rashomon.systems.sql_statements import (
    after_creation,
    definitions,
    every_form,
    joint_read,
    parse_value,
    reads_together,
    statements_of,
    table_names,
)

TABLES = table_names(f"rashomon_{secrets.token_hex(4)}")
"""One process has all clients of a cluster. Its tables have their own names, because a database may outlive the cluster."""
_READ_ONLY_TRANSACTION = "25006"
_VERSION_EXPRESSIONS = {
    "postgresql": {
        "server": "version()",
        "extensions": "string_agg(extname || ' ' || extversion, ', ') FROM pg_extension WHERE extname <> 'plpgsql'",
    },
    "mysql": {"server": "CONCAT(version(), ' (', @@version_comment, ')')"},
}
_connection_numbers: dict[str, Iterator[int]] = defaultdict(itertools.count)


class Rejected(Exception):
    """The server has responded with an error."""

    def __init__(self, code: int | str, message: str) -> None:
        super().__init__(f"{message} ({code})")
        self.code = code


class LoginRejected(ConnectionError):
    """The server does not accept the user, the password or the database."""


class SessionRejected(ConnectionError):
    """The server does not accept a statement of `sessions`."""


class RolledBack(Exception):
    """The transaction certainly had no effect."""


class StatementResult(NamedTuple):
    matched_rows: int
    rows: Sequence[Sequence[Any]]


class SqlSession(ABC):
    not_done = RolledBack
    reports_server_role = True
    options: dict[str, Any]
    default_port: ClassVar[int]
    rollback_codes: ClassVar[tuple[int | str, ...]]
    """The errors of `COMMIT` that mean a rollback."""
    read_only_query: ClassVar[str]
    _role_in_transaction = ""

    @abstractmethod
    def open(self, url: DatabaseUrl, timeout: float) -> None:
        """Connect to the only server of the URL. Raises `LoginRejected`, or another `OSError`."""

    @abstractmethod
    def execute(self, statement: str) -> StatementResult:
        """Raises `Rejected`, or an `OSError` if the server has not responded."""

    @abstractmethod
    def begin(self, level: str) -> None: ...

    @abstractmethod
    def close(self) -> None: ...

    def commit(self) -> None:
        """Raises another exception than `Rejected` if one of the `rollback_codes` cannot be trusted."""
        self.execute("COMMIT")

    def subscribe(self) -> None:  # noqa: B027
        """Prepare this server for the rows of the new tables, if its replication does not create tables."""

    def create_database(self) -> None:  # noqa: B027
        """Create the database of the URL, if a connection is possible without it."""

    def connect(self, host: str, timeout: float) -> None:
        self.host = host
        url = parse_url(self.options["url"], finds_secrets=False)
        self.scheme = url.scheme
        port = self.options["port"] or (url.servers and url.servers[0][1]) or self.default_port
        port = port[int(host[1:]) - 1] if isinstance(port, list) else port
        parameters = {name: value for name, value in url.parameters.items() if name not in ("host", "port")}
        for name, value in parameters.items():
            if name.startswith(("ssl", "passfile")) and (file := Path(self.options["directory"], value)).is_file():
                parameters[name] = str(file)
        named = url.servers[0][0] if url.servers and self.options["keeps_server_name"] else ""
        server_name = named if named and not named.startswith("/") else host
        self.open(
            replace(url, servers=((server_name, str(port)),), parameters=parameters, secrets=self.options["secrets"]),
            timeout,
        )
        self._has_run_session = False

    def _run_session(self) -> None:
        """Run an entry of `sessions`, unless this connection has done so. A connection that only asks for a role gets none."""
        sessions = self.options["sessions"]
        if self._has_run_session or not sessions:
            return
        entry = sessions[next(_connection_numbers[self.host]) % len(sessions)]
        for statement in [entry] if isinstance(entry, str) else entry:
            try:
                self.execute(statement)
            except Rejected as error:
                raise SessionRejected(f"`{statement}` in `sessions` has failed: {error}") from None
        self._has_run_session = True

    def role(self) -> str:
        return STANDBY if self._is_read_only() or self.options["primary"] not in ("", self.host) else PRIMARY

    def _is_read_only(self) -> bool:
        # MariaDB 12 has several values that mean read-only, such as `NO_LOCK`.
        return str(self.execute(self.read_only_query).rows[0][0]).lower() not in ("off", "0")

    def transaction(self, steps: Iterable[list[Any]]) -> list[list[Any]]:
        self._run_session()
        remaining = iter(steps)
        first = list(itertools.islice(remaining, 1))
        level = next((level_of_key(key or "") for _, key, _ in first), "") or self.options["isolation"]
        reads = []
        # An iterator gets each step from a program, only after the previous step has been executed.
        if first and reads_together(first[0]) and not isinstance(steps, Iterator):
            while first and first[0][0] == "r":
                reads += first
                first = list(itertools.islice(remaining, 1))
        pause_seconds = random.choice((0, self.options["pause_ms"] / 1000))
        # A role can change while the connection lasts, and MySQL's `read_only` does not stop root from writing.
        self._role_in_transaction = self.role() if self.options["has_standbys"] else ""
        is_standby = self._role_in_transaction == STANDBY
        is_committing = False
        try:
            self.begin(level_on_standby(level) if is_standby else level)
            done = self._read_together(reads) if reads else []
            for position, step in enumerate(itertools.chain(first, remaining), len(reads)):
                if is_standby and step[0] not in ("r", "find"):  # TiDB rejects `START TRANSACTION READ ONLY`
                    raise Rejected(_READ_ONLY_TRANSACTION, "a standby is read-only")
                done.append([step[0], step[1], self._perform(position, step)])
                time.sleep(random.uniform(0, 2 * pause_seconds))
            is_committing = True
            self.commit()
            return done
        except InterruptedError:  # from `steps`
            self.execute("ROLLBACK")
            raise
        except Rejected as error:
            if is_committing and error.code not in self.rollback_codes:
                raise
            self.execute("ROLLBACK")  # after a lock timeout, MySQL keeps the earlier statements
            raise RolledBack(str(error)) from None

    def take_remarks(self) -> dict[str, str]:
        """Return the further fields of the response to the last request."""
        role = self._role_in_transaction
        self._role_in_transaction = ""
        return {SERVER_ROLE: role} if role else {}

    def _read_together(self, reads: Sequence[Sequence[Any]]) -> list[list[Any]]:
        rows = self.execute(joint_read(self.scheme, TABLES, self.options, reads)).rows
        return [
            ["r", key, _value_in([text for number, text in rows if number == position])]
            for position, (_, key, _) in enumerate(reads)
        ]

    def _perform(self, position: int, step: Sequence[Any]) -> Any:
        if step[0] == "sql":
            response = self.execute(step[2])
            return response.rows if step[2].startswith("SELECT") else response.matched_rows
        statement, *fallback = statements_of(self.scheme, TABLES, self.options, position, step)
        response = self.execute(statement)
        if step[0] == "r":
            return _value_in([text for (text,) in response.rows])
        if step[0] == "find":
            return sorted(key for (key,) in response.rows)
        if step[0] == "delete":
            return response.matched_rows > 0
        if fallback and not response.matched_rows:
            self.execute(fallback[0])  # if another transaction has inserted the row meanwhile, this one is rolled back
        return None

    # The harness calls the following methods like operations, so they get a key.

    def sql_table(self, _key: str) -> list[Any]:
        return [self.scheme, TABLES[0], ["id", "sk", "val"]]

    def current_role(self, _key: str) -> str:
        return self.role()

    def create_tables(self, marker: str) -> None:
        """Create a row with the key `marker`, and first the tables unless they have a row. A writer may reject DDL."""
        if self.options["has_standbys"] and self.role() != PRIMARY:
            raise RolledBack("it is a standby")
        self.create_database()
        if self._value_of(f"count(*) FROM {TABLES[0]}") in ("", "0"):
            for statement in definitions(self.scheme, TABLES):
                self.execute(statement)
            for statement in after_creation(self.options["after_create"], TABLES):
                try:
                    self.execute(statement)
                except Rejected as error:
                    self.drop_tables(marker)  # the next attempt repeats the earlier statements
                    raise RolledBack(f"`{statement}` in `after_create` has failed: {error}") from None
        if not self._has_row(marker):
            self.execute(
                "BEGIN"
            )  # without it, Pgpool-II 4.3 loses the row on the backend that has served the last read
            try:
                self.execute(f"INSERT INTO {TABLES[0]} (id, sk) VALUES ('{marker}', '{marker}')")
            finally:
                self.commit()  # or roll back, after an error

    def require_tables(self, marker: str) -> None:
        try:
            if not self._has_row(marker):
                raise RolledBack("it lacks the first row")
        except (Rejected, RolledBack):
            self.subscribe()
            raise

    def drop_tables(self, _key: str) -> None:
        if not self._is_read_only():
            self.execute(f"DROP TABLE IF EXISTS {', '.join(TABLES)}")

    def try_statements(self, _key: str) -> None:
        """Send each form of statement at each level in use, and roll it back. A standby is left alone."""
        for level in self.options["levels"] if not self.options["has_standbys"] or self.role() == PRIMARY else ():
            statement = "BEGIN"
            try:
                self.begin(level)
                for statement in every_form(self.scheme, TABLES, self.options, secrets.token_hex(4)):
                    self.execute(statement)
            except Rejected as error:
                raise RolledBack(f"{error}, at {level}, for `{statement}`") from None
            finally:
                self.execute("ROLLBACK")

    def versions(self, _key: str) -> dict[str, str]:
        """Return the server's answers about its product, for `results.json`."""
        answers = {name: self._value_of(expression) for name, expression in _VERSION_EXPRESSIONS[self.scheme].items()}
        return {name: answer for name, answer in answers.items() if answer}

    def _has_row(self, key: str) -> bool:
        return bool(self.execute(f"SELECT id FROM {TABLES[0]} WHERE id = '{key}'").rows)

    def promises(self, shape: str) -> tuple[str, dict[str, str]]:
        """Return the name of the product, and a draft of `levels`. The `shape` is `plain` if only one server takes writes."""
        return promises_of(self.scheme, self._value_of, has_several_writers=shape != "plain")

    def _value_of(self, expression: str) -> str:
        try:
            value = self.execute(f"SELECT {expression}").rows[0][0]
        except Rejected:
            return ""
        return "" if value is None else str(value)


def _value_in(texts: Sequence[str]) -> Any:
    """Return the value in the rows of one key. As a value, several rows are an anomaly that the checker reports."""
    if len(texts) > 1:
        return [element for text in texts for element in _as_list(parse_value(text))]
    return parse_value(texts[0]) if texts else None


def _as_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]
