"""Drafts the `sql` section and the roles of a description, from the replicas that take writes and where these appear."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import product
from typing import Any, TypeVar

from rashomon.checking.history.operation_errors import OperationError
from rashomon.checking.history.sql_levels import PRIMARY
from rashomon.common.errors import BadInput
from rashomon.faults.cluster import ClusterError
from rashomon.faults.parallel import in_parallel
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.external_client import ExternalClient
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.harness.systems.sql.client import LOGIN_REJECTED, call
from rashomon.harness.systems.start_lines.lines import ports_by_replica
from rashomon.init.trials.kept_cluster import KeptCluster, keep
from rashomon.node.protocol import Outcome
from rashomon.secrets.redact import learn_secrets

_CONNECT_SECONDS = 2.0
_PATIENCE_SECONDS = 15.0
"""How long the other replicas get after the last progress. Some of them may never serve SQL, or never get a write."""
_PAUSE_SECONDS = 0.3
_STATEMENT_OPTIONS = [
    lookup | upsert
    for lookup in ({}, {"lookup": "primary"})
    for upsert in ({}, {"upsert": "native"}, {"upsert": "update-first"})
]
_Item = TypeVar("_Item")


@dataclass
class SqlSurvey:
    port_by_replica: dict[str, int | None]
    """None for a replica that does not serve the data."""
    writers: list[str] = field(default_factory=list)
    has_writable_standbys: bool = False
    routers: list[str] = field(default_factory=list)
    reason_by_excluded: dict[str, str] = field(default_factory=dict)
    separate: list[str] = field(default_factory=list)
    """The replicas that serve SQL, but have not got the writes."""
    product: str = ""
    levels: dict[str, str] = field(default_factory=dict)
    options: dict[str, str] = field(default_factory=dict)
    """The options that avoid the statements which the product rejects."""


def survey_cluster(draft: str, likely_ports: Sequence[int], secrets: Mapping[str, str]) -> SqlSurvey:
    """Start the cluster of a description, and examine it. Raises `BadInput` or `ClusterError`."""
    learn_secrets(secrets.values())
    system = load_external_system(draft)
    system.can_use_client = False
    cluster = make_cluster("local", system.detached_cluster(None, None)[1], system)
    stated = ports_by_replica(system.description.start)

    def ports_of(replica: str) -> list[int]:
        ports = stated.get(replica) or cluster.host.listening_ports(replica) or likely_ports[:1]
        return sorted(ports, key=lambda port: (port not in likely_ports, abs(port - likely_ports[0])))

    began = time.monotonic()
    with cluster:
        cluster.begin_run("sql-survey", seed=0)
        prober = _Prober(system, cluster.replicas, secrets, cluster.ready_seconds)
        prober.find_ports(ports_of)
        try:
            survey = prober.examine(likely_ports[0])
        finally:
            prober.drop_tables()
        keep(KeptCluster(cluster, min(prober.connection_times) - began))
        return survey


def draft_roles(port_by_replica: Mapping[str, int | None], reached_by_writer: Mapping[str, list[str]]) -> SqlSurvey:
    """Draft the roles from the servers that each writer's row has reached. The members are those of the best write."""
    first = max(reached_by_writer, key=lambda writer: len(reached_by_writer[writer]))
    members = reached_by_writer[first]
    separate = [replica for replica, port in port_by_replica.items() if port and replica not in members]
    if separate and len(members) == 1:  # the draft is for the cluster that the user has to complete
        return SqlSurvey(dict(port_by_replica), sorted(reached_by_writer), separate=separate)
    survey = SqlSurvey({name: port if name in members else None for name, port in port_by_replica.items()})
    survey.separate = separate
    survey.writers = sorted(writer for writer, reached in reached_by_writer.items() if reached == members)
    reached_by_other = {name: set(reached_by_writer.get(name, members)) for name in members if name != first}
    # A row from n4 is on n1 and n2, which do not exchange their own rows. If n4 shows one of those, it is their router.
    # Otherwise they subscribe to n4.
    are_separate = all(reached <= {name, first} for name, reached in reached_by_other.items())
    if len(members) > 2 and are_separate and any(first in reached for reached in reached_by_other.values()):
        survey.routers = [first]
    else:
        survey.has_writable_standbys = any(name in reached_by_writer for name in members if name not in survey.writers)
    return survey


class _Prober:
    def __init__(
        self, system: ExternalSystem, replicas: Sequence[str], secrets: Mapping[str, str], seconds: float
    ) -> None:
        self._system = system
        self._replicas = replicas
        self._secrets = secrets
        self._ready_seconds = seconds
        self._port_by_replica: dict[str, int] = {}
        self.connection_times: list[float] = []
        self._error_by_replica: dict[str, OperationError] = {}

    def _call(self, replica: str, function: str, argument: str, port: int | None = None, **options: Any) -> Outcome:
        assert self._system.socket_path is not None
        options |= {"port": port or self._port_by_replica[replica], "secrets": self._secrets}
        client = ExternalClient(self._system.socket_path, options=options)
        return call(client, replica, function, argument, _CONNECT_SECONDS if port else self._ready_seconds)

    def _succeeds(self, replica: str, function: str, argument: str, **options: Any) -> bool:
        outcome = self._call(replica, function, argument, **options)
        if outcome.type != "ok":
            self._error_by_replica[replica] = OperationError.parse(outcome.error or "")
        return outcome.type == "ok"

    def _poll(self, items: Sequence[_Item], test: Callable[[_Item], bool]) -> list[_Item]:
        """Return the items that pass a test, once all do or the others have had their time."""
        passed: list[_Item] = []
        deadline = time.monotonic() + self._ready_seconds
        while (waiting := [item for item in items if item not in passed]) and time.monotonic() < deadline:
            if new := [item for item, is_ok in zip(waiting, in_parallel(test, waiting), strict=True) if is_ok]:
                passed += new
                deadline = time.monotonic() + max(_PATIENCE_SECONDS, self._ready_seconds / 2)
            time.sleep(_PAUSE_SECONDS)
        return [item for item in items if item in passed]

    def find_ports(self, ports_of: Callable[[str], Sequence[int]]) -> None:
        began = time.monotonic()
        rejected_since: dict[str, float] = {}

        def has_port(replica: str) -> bool:
            # Another port may belong to a transfer of the data, which a connection would disturb.
            is_late = time.monotonic() - began > _PATIENCE_SECONDS / 2
            for rank, port in enumerate(ports_of(replica)[: None if is_late else 1]):
                outcome = self._call(replica, "current_role", "", port)
                error = OperationError.parse(outcome.error or "")
                if outcome.type == "ok":
                    self._port_by_replica[replica] = port
                    self.connection_times.append(time.monotonic())
                    return True
                if rank == 0 or error.name == LOGIN_REJECTED:
                    self._error_by_replica[replica] = error
                if error.name == LOGIN_REJECTED:
                    since = rejected_since.setdefault(replica, time.monotonic())
                    return time.monotonic() - since > _PATIENCE_SECONDS  # a step may still be creating the user
            return False

        self._poll(self._replicas, has_port)
        if self._port_by_replica:
            return
        if rejected := [error for error in self._error_by_replica.values() if error.name == LOGIN_REJECTED]:
            raise BadInput(
                f"cannot log in: {rejected[0].message}. Check the user, the password and the database in the URL, and that the "
                "server accepts this user over TCP"
            )
        raise ClusterError(
            f"no replica accepts a connection with this URL ({self._errors()}). Check its protocol and its port"
        )

    def _errors(self) -> str:
        return "; ".join(
            f"{replica}: {error.message or error.name}" for replica, error in sorted(self._error_by_replica.items())
        )

    def examine(self, named_port: int) -> SqlSurvey:
        """Write through each replica that is not read-only, beginning with the server of the URL."""
        servers = sorted(
            self._port_by_replica, key=lambda replica: (self._port_by_replica[replica] != named_port, replica)
        )
        reached_by_writer: dict[str, list[str]] = {}
        writable = self._writable(servers)
        while writable and not reached_by_writer:
            reached_by_writer = self._trace_writes([writable.pop(0)], servers)
        if not reached_by_writer:
            raise BadInput(
                f"no replica could create a table ({self._errors()}). The user of the URL needs the rights to create tables "
                "and indexes, and to select, insert, update and delete. Any statement of `--after-create` has to work too"
            )
        reached_by_writer |= self._trace_writes(writable, servers)
        survey = draft_roles({name: self._port_by_replica.get(name) for name in self._replicas}, reached_by_writer)
        for replica in (replica for replica in self._replicas if replica not in servers):
            survey.reason_by_excluded[replica] = self._error_by_replica[replica].message
        self._draft_levels(survey)
        return survey

    def _trace_writes(self, candidates: Sequence[str], servers: Sequence[str]) -> dict[str, list[str]]:
        """Return the candidates that take a write, each with the servers on which its write appears."""
        writers = [name for name in candidates if self._succeeds(name, "create_tables", f"rashomon-from-{name}")]
        pairs = self._poll(
            list(product(writers, servers)),
            lambda pair: self._succeeds(pair[1], "require_tables", f"rashomon-from-{pair[0]}"),
        )
        return {writer: [server for server in servers if (writer, server) in pairs] for writer in writers}

    def _draft_levels(self, survey: SqlSurvey) -> None:
        """Keep the levels at which every statement works, with the first options that leave any."""
        writer = survey.writers[0]
        is_plain = len(survey.writers) == 1 and not survey.routers
        outcome = self._call(writer, "promises", "plain" if is_plain else "other")
        survey.product, promises = outcome.result if outcome.type == "ok" else ("", {})
        for options in _STATEMENT_OPTIONS:
            offered = (
                level for level in promises if self._succeeds(writer, "try_statements", "", levels=[level], **options)
            )
            survey.levels = {level: promises[level] for level in offered}
            if survey.levels:
                survey.options = options
                return
        reason = outcome.error or self._error_by_replica[writer].message
        raise BadInput(f"{writer} cannot run transactions: {reason}. Check the rights of the URL's user")

    def drop_tables(self) -> None:
        in_parallel(lambda pair: self._call(pair[0], "drop_tables", "", pair[1]), list(self._port_by_replica.items()))

    def _writable(self, servers: Sequence[str]) -> list[str]:
        """Return the replicas that are not read-only, as soon as there is one."""
        if found := wait_until(
            lambda: [name for name in servers if self._call(name, "current_role", "").result == PRIMARY],
            self._ready_seconds,
            _PAUSE_SECONDS,
        ):
            return found
        raise ClusterError("every replica is read-only: add the step that makes one of them the primary")
