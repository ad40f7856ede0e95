"""A database that is already running, and is named by its URL instead of a system description.

It is an external system with one replica and a built-in client for transactions. All data goes into a table with a
random name, which exists only while the cluster is up (see `table_keeper.py`). Clients receive the login over their
Unix socket, so the password is in no command line and no file.
"""

from __future__ import annotations

import logging
import os
import secrets
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from typing import Annotated, Any, Literal, NamedTuple

from pydantic import BeforeValidator, create_model

from rashomon.checking.history.operations import TRANSACTION
from rashomon.checking.history.sql_levels import SQL_LEVELS
from rashomon.checking.history.values import show
from rashomon.common.database_url import parse_url, short_url
from rashomon.common.errors import BadInput, RashomonError, RunFailed
from rashomon.common.files import python_path
from rashomon.faults.traits import FaultTraits, OptionsByName
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.class_client import ClassClient
from rashomon.harness.systems.database_driver import DatabaseEndpoint, DatabaseFailure, load_driver
from rashomon.harness.systems.description import Description
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY, ExternalSystem, LoadedDescription
from rashomon.harness.systems.external_loader import BadDescription
from rashomon.harness.systems.software import DRIVERS, Software, require_software
from rashomon.harness.systems.sql.description import spell_level
from rashomon.harness.systems.system import SystemOptions
from rashomon.harness.systems.table_keeper import TableKeeper
from rashomon.harness.systems.traits import SystemTraits
from rashomon.harness.workloads import WORKLOADS, default_candidates

_log = logging.getLogger(__name__)


class _DatabaseKind(NamedTuple):
    client: str
    default_setting: str
    """The isolation level that the database uses unless it is configured otherwise."""
    settings: tuple[str, ...] = SQL_LEVELS
    levels: Mapping[str, str] = {}
    """The level in the literature for each setting whose meaning depends on the database."""
    drivers: tuple[Software, ...] = ()
    password_sources: str = ""
    host_variables: tuple[str, ...] = ()
    """The environment variables that name the server if the URL does not."""


_KINDS = {
    "postgresql": _DatabaseKind(
        "postgresql_url.py:PostgreSQLByUrl",
        "read committed",
        levels={"repeatable read": "snapshot-isolation"},
        drivers=(DRIVERS["psycopg"],),
        password_sources="the environment variable PGPASSWORD, or ~/.pgpass",
        host_variables=("PGHOST", "PGHOSTADDR", "PGPORT", "PGSERVICE"),
    ),
    "mysql": _DatabaseKind(
        "mysql_url.py:MySQLByUrl",
        "repeatable read",
        levels={"repeatable read": "read-committed"},
        drivers=(DRIVERS["pymysql"],),
        password_sources="the environment variable MYSQL_PWD, or ~/.my.cnf",
        host_variables=("MYSQL_HOST", "MYSQL_TCP_PORT", "MYSQL_UNIX_PORT"),
    ),
    "sqlite": _DatabaseKind("sqlite_url.py:SQLiteByUrl", "serializable", settings=("serializable",)),
}


class DatabaseSystem(ExternalSystem):
    """A database that is named by its URL."""

    has_links = True
    """False lets the clients connect directly, which is faster, but rules out faults."""
    _table = ""
    _keeper: TableKeeper | None = None

    def __init__(self, name: str, options: OptionsByName | None = None) -> None:
        """Does not connect. Raises `BadDescription` if the URL is invalid."""
        try:
            self.url = parse_url(name)
        except BadInput as error:
            raise BadDescription(str(error)) from None
        self.kind = kind = _KINDS[self.url.scheme]
        # The value becomes part of a statement, so only the known settings are accepted.
        setting: Any = Annotated[Literal[kind.settings], BeforeValidator(spell_level)]
        model = create_model("Options", __base__=SystemOptions, isolation=(setting, kind.default_setting))
        client = ClassClient(BUILTIN_SYSTEMS_DIRECTORY, kind.client, None)
        client.client_name = f"the client for {self.title_for_people}"
        client.methods = frozenset(("connect", TRANSACTION, "close"))
        path = BUILTIN_SYSTEMS_DIRECTORY / kind.client.partition(":")[0]
        description = Description(client=kind.client, addresses=["n1"], levels={**kind.levels}, ready_seconds=15)
        super().__init__(
            LoadedDescription(path, description, model, client, replicas=1), model.model_validate(options or {})
        )

    @property
    def traits(self) -> SystemTraits:
        return super().traits._replace(needs_client_check=False, membership_requirements="")

    @property
    def title_for_people(self) -> str:
        return short_url(str(self.url))

    @property
    def isolation_settings(self) -> Sequence[str]:
        return self.kind.settings

    def isolation_level_reason(self, options: Mapping[str, Any]) -> str:
        reason = f"the system's option `isolation` is {show(options.get('isolation'))}"
        level = self.kind.levels.get(options.get("isolation", ""))
        return f"{reason}, which guarantees {level} in this database" if level else reason

    def required_software(self) -> Sequence[Software]:
        return self.kind.drivers

    def problem_of_workload(self, workload: str) -> str | None:
        if WORKLOADS[workload].has_transactions():
            return None
        *others, last = sorted(name for name in default_candidates() if WORKLOADS[name].has_transactions())
        return f"a database URL works only with the transaction workloads {', '.join(others)} and {last}, not with {workload}"

    def problem_of_fault(self, case: RunSpec, name: str, traits: FaultTraits, options: OptionsByName) -> str | None:
        if self.url.scheme == "sqlite":
            return "SQLite is a file without a server or a network, so no fault can affect it: remove the faults"
        hosts = [host for host, _ in self.url.servers] + [self.url.parameters.get("host", "")]
        if "unix_socket" in self.url.parameters or any(host.startswith("/") for host in hosts):
            return "faults cannot affect a Unix socket: put HOST:PORT into the database URL, or remove the faults"
        return None

    def detached_cluster(self, kind: str | None, replicas: int | None) -> tuple[str, int]:
        raise BadInput(f"{self.title_for_people} is already running: test it with `rashomon isolation` or a campaign")

    # Logging in

    @cached_property
    def _endpoint(self) -> DatabaseEndpoint:
        require_software((self.title_for_people, driver) for driver in self.kind.drivers)
        try:
            return load_driver(self.url.scheme).log_in(self.url)
        except DatabaseFailure as failure:
            error = self._login_error(failure)
        raise error  # outside the handler, so that a traceback does not show the driver's frames with the password

    def _login_error(self, failure: DatabaseFailure) -> RashomonError:
        variables = [f"{name}={os.environ[name]}" for name in self.kind.host_variables if os.environ.get(name)]
        is_complete = bool(self.url.servers) and all(map(all, self.url.servers))
        server = f"{self.url} ({', '.join(variables)})" if variables and not is_complete else str(self.url)
        if not failure.is_rejection:
            return RunFailed(f"cannot connect to {server}: {failure}")
        if not self.kind.password_sources:
            return BadInput(f"cannot open {server}: {failure}")
        if "password" not in self.url.secrets:
            sources = self.kind.password_sources
            advice = (
                f"the URL has no password, and stored runs never keep it: supply the correct password with {sources}"
            )
        elif self.url.secrets["password"].startswith("${"):
            advice = f"a variable inside a URL is not expanded: supply the password with {self.kind.password_sources}"
        else:
            advice = (
                "check the user, the password and the database in the URL, where a literal % must be written as %25"
            )
        return BadInput(f"cannot log in to {server}: {failure}; {advice}")

    @property
    def addresses(self) -> Sequence[str]:
        return [self._endpoint.address if self.has_links else ""]

    @property
    def client_options(self) -> Mapping[str, Any]:
        return {"login": self._endpoint.login, "table": self._table, "has_links": all(self.addresses)}

    @property
    def client_variables(self) -> Mapping[str, str]:
        return {"PYTHONPATH": python_path()}

    # The table

    def check_access(self) -> None:
        try:
            self.acquire_resources()
        finally:
            self.release_resources()

    def acquire_resources(self) -> None:
        endpoint = self._endpoint  # logs in before a keeper is started
        self._table = f"rashomon_{secrets.token_hex(8)}"
        self._keeper = TableKeeper(python_path())
        try:
            self._keeper.create(self.url.scheme, endpoint.login, self._table, self._leftover_warning)
            _log.info("created the table %s in %s", self._table, self.url)
            return
        except DatabaseFailure as failure:
            reason = str(failure)
            is_rejection = failure.is_rejection
        problem = f"cannot create a table in {self.url}: {reason}"
        if is_rejection:
            raise BadInput(f"{problem}; Rashomon needs the right to create, use and drop a table there")
        raise RunFailed(problem)

    @property
    def _leftover_warning(self) -> str:
        return f"the table {self._table} remains in {self.url}; remove it with `DROP TABLE {self._table}`. Dropping it failed"

    def describe_lost_resources(self) -> str | None:
        with suppress(DatabaseFailure):
            if load_driver(self.url.scheme).was_emptied(self._endpoint.login, self._table):
                return (
                    "the server has crashed or failed over, which emptied Rashomon's unlogged table: see the server's log, "
                    "and test crashes in a database without a publication"
                )
        return None

    def release_resources(self) -> None:
        keeper, self._keeper = self._keeper, None
        if keeper is not None and (reason := keeper.drop()):
            warning = f"{self._leftover_warning}: {reason}"
            _log.info("%s", warning)  # for harness.log
            print(f"rashomon: {warning}", file=sys.stderr)  # whatever else goes wrong, the user has to see this


def url_drivers() -> list[tuple[str, Software]]:
    """Return the drivers that database URLs need, each with the kind of URL that needs it."""
    return [(f"{scheme}:// URLs", driver) for scheme, kind in _KINDS.items() for driver in kind.drivers]
