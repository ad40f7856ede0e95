"""Learns the `sql` section of a description: each replica's port, which replicas take writes, and where a write appears."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from rashomon.faults.cluster import ClusterError
from rashomon.faults.parallel import in_parallel
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.errors import BadInput
from rashomon.harness.history.operation_errors import OperationError
from rashomon.harness.history.sql_levels import PRIMARY
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.external_client import ExternalClient
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.harness.systems.place import Place
from rashomon.harness.systems.sql.client import LOGIN_REJECTED, call
from rashomon.harness.systems.start_lines.lines import ports_by_replica
from rashomon.node.protocol import Outcome
from rashomon.secrets.redact import learn_secrets

_CONNECT_SECONDS = 2.0
_PATIENCE_SECONDS = 15.0
"""How long the other replicas get after the last progress. Some of them may never serve SQL, or never get a write."""
_PAUSE_SECONDS = 0.3


@dataclass
class SqlSurvey:
    port_by_replica: dict[str, int | None]
    """None for a replica that does not serve the data."""
    writers: list[str] = field(default_factory=list)
    has_writable_standbys: bool = False
    has_one_server: bool = False
    """Whether all writers lead to the same server, so that the others are proxies."""
    reason_by_excluded: dict[str, str] = field(default_factory=dict)
    separate: list[str] = field(default_factory=list)
    """The replicas that serve SQL, but have not got the writes."""
    product: str = ""
    levels: dict[str, str] = field(default_factory=dict)


class _SystemWithoutPorts(ExternalSystem):
    """The change to a draft's system: it has no known ports, and so can neither be prepared nor checked."""

    def begin_run(self, places: Sequence[Place], run: str, seed: int, timeout_seconds: float) -> None:
        pass

    def status(self, place: Place) -> dict[str, Any] | None:
        return {"role": None, "leader": None}


def survey_cluster(draft: str, likely_ports: Sequence[int], secrets: Mapping[str, str]) -> SqlSurvey:
    """Start the cluster of a description, and examine it. Raises `BadInput` or `ClusterError`."""
    learn_secrets(secrets.values())
    system = type("Draft", (_SystemWithoutPorts, load_external_system(draft)), {})()
    cluster = make_cluster("local", system.detached_cluster(None, None)[1], system)
    stated = ports_by_replica(system.description.start)

    def ports_of(replica: str) -> list[int]:
        ports = stated.get(replica) or cluster.host.listening_ports(replica) or likely_ports[:1]
        return sorted(ports, key=lambda port: (port not in likely_ports, abs(port - likely_ports[0])))

    with cluster:
        cluster.begin_run("sql-survey", seed=0)
        prober = _Prober(system, cluster.replicas, secrets, cluster.ready_seconds)
        prober.find_ports(ports_of)
        try:
            return prober.examine(likely_ports[0])
        finally:
            prober.drop_tables()


class _Prober:
    def __init__(
        self, system: ExternalSystem, replicas: Sequence[str], secrets: Mapping[str, str], seconds: float
    ) -> None:
        self._system = system
        self._replicas = replicas
        self._secrets = secrets
        self._ready_seconds = seconds
        self._port_by_replica: dict[str, int] = {}
        self._error_by_replica: dict[str, OperationError] = {}

    def _call(self, replica: str, function: str, argument: str, port: int | None = None) -> Outcome:
        assert self._system.socket_path is not None
        options = {"port": port or self._port_by_replica[replica], "secrets": self._secrets}
        client = ExternalClient(self._system.socket_path, options=options)
        return call(client, replica, function, argument, _CONNECT_SECONDS if port else self._ready_seconds)

    def _succeeds(self, replica: str, function: str, argument: str) -> bool:
        outcome = self._call(replica, function, argument)
        if outcome.type != "ok":
            self._error_by_replica[replica] = OperationError.parse(outcome.error or "")
        return outcome.type == "ok"

    def _poll(self, replicas: Sequence[str], test: Callable[[str], bool]) -> list[str]:
        """Return the replicas that pass a test, once all do or the others have had their time."""
        passed: list[str] = []
        deadline = time.monotonic() + self._ready_seconds
        while (waiting := [replica for replica in replicas if replica not in passed]) and time.monotonic() < deadline:
            if new := [replica for replica, is_ok in zip(waiting, in_parallel(test, waiting), strict=True) if is_ok]:
                passed += new
                deadline = time.monotonic() + max(_PATIENCE_SECONDS, self._ready_seconds / 2)
            time.sleep(_PAUSE_SECONDS)
        return [replica for replica in replicas if replica in passed]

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
        """Write through each replica that is not read-only. The members are those that the best write reaches."""
        servers = sorted(
            self._port_by_replica, key=lambda replica: (self._port_by_replica[replica] != named_port, replica)
        )
        reached_by_writer: dict[str, list[str]] = {}
        for writer in self._writable(servers):
            marker = f"rashomon-from-{writer}"
            if self._succeeds(writer, "create_tables", marker):
                reached = self._poll(servers, lambda replica: self._succeeds(replica, "require_tables", marker))  # noqa: B023
                reached_by_writer[writer] = reached
        if not reached_by_writer:
            raise BadInput(
                f"no replica could create a table ({self._errors()}). The user of the URL needs the rights to create tables "
                "and indexes, and to select, insert, update and delete"
            )
        first = max(reached_by_writer, key=lambda writer: len(reached_by_writer[writer]))
        members = reached_by_writer[first]
        survey = SqlSurvey({name: self._port_by_replica[name] if name in members else None for name in self._replicas})
        survey.writers = sorted(writer for writer, reached in reached_by_writer.items() if reached == members)
        survey.has_writable_standbys = any(name in reached_by_writer for name in members if name not in survey.writers)
        survey.separate = [replica for replica in servers if replica not in members]
        for replica in (replica for replica in self._replicas if replica not in servers):
            survey.reason_by_excluded[replica] = self._error_by_replica[replica].message
        identities = {self._call(writer, "identity", "").result or writer for writer in survey.writers}
        survey.has_one_server = len(identities) == 1
        outcome = self._call(first, "promises", "one" if survey.has_one_server else "several")
        if outcome.type != "ok" or not outcome.result[1]:
            reason = outcome.error or "it rejects an UPDATE at every isolation level"
            raise BadInput(f"{first} cannot run transactions: {reason}. Check the rights of the URL's user")
        survey.product, survey.levels = outcome.result
        return survey

    def drop_tables(self) -> None:
        in_parallel(lambda pair: self._call(pair[0], "drop_tables", "", pair[1]), list(self._port_by_replica.items()))

    def _writable(self, servers: Sequence[str]) -> list[str]:
        """Return the replicas that are not read-only, as soon as there is one."""
        deadline = time.monotonic() + self._ready_seconds
        while not (found := [name for name in servers if self._call(name, "current_role", "").result == PRIMARY]):
            if time.monotonic() > deadline:
                raise ClusterError("every replica is read-only: add the step that makes one of them the primary")
            time.sleep(_PAUSE_SECONDS)
        return found
