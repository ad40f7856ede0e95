"""The interface between a database that is named by URL (`database.py`) and the module for its kind of database."""

from __future__ import annotations

from dataclasses import dataclass, field
from importlib import import_module
from typing import Any, Protocol, cast

from rashomon.common.database_url import DatabaseUrl

CONNECT_SECONDS = 4
"""The time limit for connecting to a server."""
STATEMENT_SECONDS = 10
"""The time limit for creating or dropping the table, including the wait for locks."""

Login = dict[str, Any]
"""The complete settings with which a driver connects to one server, as JSON values. They include the password."""


@dataclass(frozen=True)
class DatabaseEndpoint:
    """The result of logging in: where the server really is, and the settings that worked."""

    address: str
    """The server's `host:port`, or an empty string for a Unix socket or a file."""
    login: Login = field(repr=False)


class DatabaseFailure(Exception):
    """A database could not be reached, or rejected a request. The message is the driver's reason, on one line."""

    def __init__(self, reason: str, is_rejection: bool) -> None:
        super().__init__(reason)
        self.is_rejection = is_rejection
        """Whether the database responded and refused, so that repeating the request cannot help."""


class DatabaseDriver(Protocol):
    """The functions of a module such as `rashomon.systems.postgresql_url`. They raise `DatabaseFailure`.

    The module also has a client class, whose `options` hold the `login`, the `table`, and `has_links`. If `has_links`
    is true, the client must connect to the host that is passed to `connect`, so that faults can affect the connection.
    """

    def log_in(self, url: DatabaseUrl) -> DatabaseEndpoint:
        """Complete the URL from the environment, and test the login. Changes nothing."""

    def create_table(self, login: Login, table: str) -> None: ...

    def was_emptied(self, login: Login, table: str) -> bool:
        """Return whether the table has lost its rows because `create_table` could not make it durable."""

    def drop_table(self, login: Login, table: str) -> None:
        """Drop the table if it exists."""


def load_driver(scheme: str) -> DatabaseDriver:
    return cast(DatabaseDriver, import_module(f"rashomon.systems.{scheme}_url"))
