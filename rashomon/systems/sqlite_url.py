"""Opens a SQLite file that is named by URL. See `rashomon.harness.systems.database_driver`.

No pragma is changed, so the file keeps its journal mode, and is tested in that mode.
"""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Iterable
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

from rashomon.common.database_url import DatabaseUrl
from rashomon.harness.systems.database_driver import STATEMENT_SECONDS, DatabaseEndpoint, DatabaseFailure, Login

_created_files: set[Path] = set()
"""The files that `create_table` has created in this process, which `drop_table` removes again."""


class DatabaseLocked(Exception):
    """The transaction could not get a lock, and was rolled back."""


class SQLiteByUrl:
    not_done = DatabaseLocked
    options: dict[str, Any]

    def connect(self, host: str, timeout: float) -> None:
        self.table = self.options["table"]
        self.connection = _connect(self.options["login"], timeout)

    def transaction(self, steps: Iterable[list[Any]]) -> list[list[Any]]:
        self.connection.execute("BEGIN")
        try:
            done = [[f, key, self.step(f, key, value)] for f, key, value in steps]
            self.connection.execute("COMMIT")
            return done
        except BaseException as error:
            self.connection.rollback()  # after SQLITE_BUSY, the transaction is still open, even if COMMIT has failed
            if _has_code(error, sqlite3.SQLITE_BUSY):
                raise DatabaseLocked(str(error)) from error
            raise

    def step(self, f: str, key: str, value: Any) -> Any:
        """Execute one step of a transaction. Returns the value for a read, the sorted matching keys for `find`, or None
        for a write or an append.
        """
        execute = self.connection.execute
        if f == "find":
            return sorted(
                row[0] for row in execute(f"SELECT key FROM {self.table} WHERE value = json(?)", [json.dumps(value)])
            )
        if f == "r":
            rows = execute(f"SELECT value FROM {self.table} WHERE key = ?", [key]).fetchall()
            return json.loads(rows[0][0]) if rows else None
        write = f"INSERT INTO {self.table} VALUES (?, json(?)) ON CONFLICT (key) DO UPDATE SET value = "
        if f == "append":
            execute(write + "json_insert(value, '$[#]', json(?))", [key, json.dumps([value]), json.dumps(value)])
        else:
            execute(write + "excluded.value", [key, json.dumps(value)])
        return None

    def role(self) -> None:
        """Report that the database is available. A read could wait for the locks of the workload."""

    def close(self) -> None:
        self.connection.close()


def log_in(url: DatabaseUrl) -> DatabaseEndpoint:
    path = Path(url.database)
    if not path.parent.is_dir():
        reason = (
            f"there is no directory {path.parent}: create it, or correct the path (an absolute path needs four slashes, "
            "as in sqlite:////tmp/test.db)"
        )
        raise DatabaseFailure(reason, is_rejection=True)
    if path.exists() and not path.is_file():
        raise DatabaseFailure("it is not a regular file", is_rejection=True)
    login = {"path": str(path)}
    try:
        with closing(_connect(login, timeout=0)) as connection:
            connection.execute("PRAGMA schema_version")
    except sqlite3.Error as error:  # `create_table` creates a missing file, waits for locks, and reports other errors
        if _has_code(error, sqlite3.SQLITE_NOTADB):
            reason = (
                "the file is not a SQLite database, or is encrypted: name a database, or a file that does not exist yet"
            )
            raise DatabaseFailure(reason, is_rejection=True) from None
    return DatabaseEndpoint("", login)


def create_table(login: Login, table: str) -> None:
    path = Path(login["path"])
    try:
        with suppress(FileExistsError):
            path.touch(exist_ok=False)
            _created_files.add(path)
        with closing(_connect(login, STATEMENT_SECONDS)) as connection:
            connection.execute(f"CREATE TABLE {table} (key TEXT PRIMARY KEY, value TEXT)")
    except (sqlite3.Error, OSError) as error:
        if path in _created_files and not path.stat().st_size:
            path.unlink()
        raise DatabaseFailure(getattr(error, "strerror", None) or str(error), is_rejection=True) from None


def was_emptied(login: Login, table: str) -> bool:
    return False


def drop_table(login: Login, table: str) -> None:
    path = Path(login["path"])
    if not path.exists():
        return
    try:
        with closing(_connect(login, STATEMENT_SECONDS)) as connection:
            connection.execute(f"DROP TABLE IF EXISTS {table}")
            is_empty = not connection.execute("SELECT 1 FROM sqlite_master").fetchall()
        if is_empty and path in _created_files:  # otherwise another program has begun to use the file
            path.unlink()
    except (sqlite3.Error, OSError) as error:
        raise DatabaseFailure(str(error), is_rejection=False) from None


def _connect(login: Login, timeout: float) -> sqlite3.Connection:
    """Open the file without ever creating it, and leave the control of transactions to the caller."""
    return sqlite3.connect(f"{Path(login['path']).as_uri()}?mode=rw", timeout=timeout, isolation_level=None, uri=True)


def _has_code(error: BaseException, primary_code: int) -> bool:
    return getattr(error, "sqlite_errorcode", 0) & 0xFF == primary_code
