"""The client of a description with an `sql` section."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import closing, suppress
from importlib import import_module
from pathlib import Path
from typing import Any

from rashomon.checking.checkers.isolation.settings import level_of_setting
from rashomon.checking.history.operation_errors import OperationError
from rashomon.checking.history.operations import TRANSACTION
from rashomon.checking.history.sql_levels import SQL_LEVELS
from rashomon.common.files import PACKAGE_DIRECTORY, python_path
from rashomon.common.text import join_names
from rashomon.faults import timing
from rashomon.faults.cluster import ClusterError
from rashomon.faults.parallel import in_parallel
from rashomon.faults.traits import OptionsByName
from rashomon.harness.systems.client import Client, RequestId
from rashomon.harness.systems.client_interface import ClientInterface
from rashomon.harness.systems.place import Environment
from rashomon.harness.systems.software import DRIVERS
from rashomon.harness.systems.sql.description import ALL_LEVELS, SqlDescription, spell_level
from rashomon.node.protocol import Outcome
from rashomon.secrets.redact import learn_secrets

_CLASS_BY_SCHEME = {"postgresql": "postgresql_url.py:PostgreSQLSession", "mysql": "mysql_url.py:MySQLSession"}
DRIVER_BY_SCHEME = {"postgresql": DRIVERS["psycopg"], "mysql": DRIVERS["pymysql"]}
_MAX_CLIENTS = 20
"""PostgreSQL accepts 100 connections by default, and a connection outlives its client during a fault."""
_MAX_RATE = 300
_SETUP_TIMEOUT_SECONDS = 10.0
_DROP_SECONDS = 3.0
_PAUSE_SECONDS = 0.2
_LOGIN_SECONDS = 3.0
"""How long all replicas may reject the login."""
_LOGIN_SECONDS_DURING_SETUP = 15.0
LOGIN_REJECTED = "LoginRejected"
PASSWORD_VARIABLE_BY_SCHEME = {"postgresql": "PGPASSWORD", "mysql": "MYSQL_PWD"}
_MARKER = "rashomon-ready"
_CHECKS_OF_EACH_REPLICA = (
    (
        "require_tables",
        "the tables have not reached every replica",
        "If a new table has to be distributed, write that statement under `sql.after_create`",
    ),
    (
        "try_statements",
        "a statement of the workloads is rejected",
        "Remove that level from `levels`, or choose other statements with the options `lookup` and `upsert`",
    ),
)


class DescribedSqlClient(ClientInterface):
    described_as = "`sql`"
    client_name = "the SQL client"
    methods = frozenset(("connect", TRANSACTION, "role", "close"))
    runs_in_virtual_time = False
    needs_mild_latency = True
    search_workloads = {
        "list-append": [
            {"keys": 3, "writes_per_key": 8},
            {"keys": 4, "writes_per_key": 16, "steps": 2},
            {"keys": 6, "writes_per_key": 32, "steps": 6},
        ]
    }

    def __init__(
        self,
        section: SqlDescription,
        has_standbys: bool,
        levels: Mapping[str, str],
        has_ended_setup: bool,
        *,
        directory: Path = Path(),
        keeps_server_name: bool = False,
    ) -> None:
        """Without `has_ended_setup`, a script or a service may still be creating the user when the cluster has started.

        The files in the URL are relative to `directory`. With `keeps_server_name`, certificates are verified against the
        host in the URL, because the replicas were set up without knowing their names in a test.
        """
        self._tls_settings = {"directory": str(directory), "keeps_server_name": keeps_server_name}
        self._has_ended_setup = has_ended_setup
        self.section = section
        self._levels = levels
        self._offered = [level for level in SQL_LEVELS if level in map(spell_level, levels)] or SQL_LEVELS[1:]
        self._has_standbys = has_standbys
        self._scheme = section.parsed_url.scheme
        self.drivers = [DRIVER_BY_SCHEME[self._scheme]]

    @property
    def variables(self) -> Environment:
        return {"PYTHONPATH": python_path()}

    def fitted_load(self, clients: Mapping[str, Any], replicas: int) -> dict[str, Any]:
        limits = {"concurrency": _MAX_CLIENTS, "rate_per_second": _MAX_RATE}
        return {key: limit for key, limit in limits.items() if (clients.get(key) or 0) > limit}

    def _levels_in_use(self, options: OptionsByName) -> Sequence[str]:
        return self._offered if options["isolation"] == ALL_LEVELS else [options["isolation"]]

    def workload_defaults(self, options: OptionsByName) -> Mapping[str, Any]:
        on_primary = {} if self.section.standby_reads else {"read_replicas": False}
        return {"sql_levels": list(self._levels_in_use(options)), **on_primary}

    def checker_options(self, options: OptionsByName, workload: Mapping[str, Any]) -> Mapping[str, Mapping[str, Any]]:
        standbys = "read" if workload.get("read_replicas") else "unread"
        requirement = {
            "default": self._levels_in_use(options)[-1],
            "levels": {level: level_of_setting(level, self._levels).level for level in SQL_LEVELS},
            "standbys": standbys if self._has_standbys else "none",
        }
        return {"isolation": {"sql": requirement}}

    def statements(self, options: OptionsByName, transaction: Mapping[str, Any]) -> list[str]:
        settings = self.start_arguments(options)[1]
        lines: list[str] = import_module("rashomon.systems.sql_statements").script_of(
            self._scheme, settings, transaction
        )
        return lines

    def start_arguments(self, options: OptionsByName) -> tuple[str, Mapping[str, Any]]:
        settings = {**options, **self.section.model_dump(), **self._tls_settings, "has_standbys": self._has_standbys}
        settings["levels"] = list(self._levels_in_use(options))
        settings["isolation"] = settings["levels"][-1]
        return str(PACKAGE_DIRECTORY / "systems" / _CLASS_BY_SCHEME[self._scheme]), settings

    def secret_options(self, service_variables: Callable[[], Mapping[str, str]]) -> Mapping[str, Any]:
        secrets = dict(self.section.parsed_url.secrets)
        for secret, variable in self.section.variable_by_secret.items():
            value = service_variables().get(variable, os.environ.get(variable))
            if value is None:
                raise ClusterError(
                    f"the environment variable {variable} is not set: set it to the {secret} of the database"
                )
            secrets[secret] = value
        learn_secrets(secrets.values())
        return {"secrets": secrets}

    def prepare_cluster(self, replicas: Sequence[str], connect: Callable[[], Client], seconds: float) -> None:
        """Create the tables on a replica that takes writes, wait until every replica has them, and try the statements."""
        deadline = timing.monotonic() + seconds
        login_seconds = _LOGIN_SECONDS if self._has_ended_setup else _LOGIN_SECONDS_DURING_SETUP
        login_deadline = deadline
        error_by_replica: dict[str, OperationError] = {}
        while not any(_succeeds(connect, replica, "create_tables", error_by_replica) for replica in replicas):
            # A server may reject the login while its entrypoint is still creating the user, and accept it a second later.
            # Only a rejection by all replicas that lasts for `login_seconds` shows a wrong password.
            now = timing.monotonic()
            rejections = [error for error in error_by_replica.values() if error.name == LOGIN_REJECTED]
            login_deadline = min(login_deadline, now + login_seconds) if len(rejections) == len(replicas) else deadline
            if rejections and now > login_deadline:
                raise ClusterError(f"cannot log in: {rejections[0].message}. {self._login_advice}")
            _pause_or_give_up(
                deadline,
                "no replica could create the tables",
                error_by_replica,
                "Check `sql`, and the rights of its user",
            )
        # A standby may reject the login until the user has been replicated, so a rejection is no reason to stop here.
        for function, problem, advice in _CHECKS_OF_EACH_REPLICA:
            error_by_replica = {}
            while not all(_succeeds(connect, replica, function, error_by_replica) for replica in replicas):
                _pause_or_give_up(deadline, problem, error_by_replica, advice)

    def server_versions(self, replicas: Iterable[str], connect: Callable[[], Client]) -> dict[str, str]:
        outcomes = (call(connect(), replica, "versions", "") for replica in replicas)
        return next((outcome.result for outcome in outcomes if outcome.type == "ok"), {})

    def clean_up_cluster(self, replicas: Iterable[str], connect: Callable[[], Client]) -> None:
        with suppress(ClusterError):  # the password is missing, which `prepare_cluster` has reported
            in_parallel(lambda replica: call(connect(), replica, "drop_tables", "", _DROP_SECONDS), list(replicas))

    @property
    def _login_advice(self) -> str:
        variable_by_secret = {"password": PASSWORD_VARIABLE_BY_SCHEME[self._scheme], **self.section.variable_by_secret}
        settings = join_names([f"{variable} to the {secret}" for secret, variable in variable_by_secret.items()])
        return f"Set the environment variable {settings}, and check the user and the database in `sql.url`"


def call(
    client: Client, replica: str, function: str, argument: Any, seconds: float = _SETUP_TIMEOUT_SECONDS
) -> Outcome:
    """Call a method of the client's class on a new connection, and close `client`."""
    with closing(client):
        try:
            client.open(replica, seconds)
            return client.invoke({"f": function, "key": argument, "value": None}, RequestId("setup", 0))
        except OSError as error:
            return Outcome.info(str(error))


def _succeeds(
    connect: Callable[[], Client], replica: str, function: str, error_by_replica: dict[str, OperationError]
) -> bool:
    outcome = call(connect(), replica, function, _MARKER)
    error_by_replica.pop(replica, None)
    if outcome.type != "ok":
        error_by_replica[replica] = OperationError.parse(outcome.error or "")
    return outcome.type == "ok"


def _pause_or_give_up(
    deadline: float, problem: str, error_by_replica: Mapping[str, OperationError], advice: str
) -> None:
    if timing.monotonic() > deadline:
        errors = "; ".join(f"{name}: {error.message or error.name}" for name, error in error_by_replica.items())
        raise ClusterError(
            f"{problem} ({errors}). {advice}. If the cluster only needs more time, raise `ready_seconds`"
        )
    timing.sleep(_PAUSE_SECONDS)
