"""The database observers of a run. They show the rows that have changed since the latest trial began."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from rashomon.checking.history.flow_trials import FlowTrial, ObservedValue
from rashomon.checking.history.operations import grouped
from rashomon.common.text import join_names, list_names
from rashomon.faults.cluster import ClusterError
from rashomon.flows.database.client import SqlError, find_server
from rashomon.flows.database.journal import RowJournal, new_id_ranges
from rashomon.flows.database.mysql import MysqlJournal
from rashomon.flows.database.net_change import net_change
from rashomon.flows.database.postgresql import PostgresJournal
from rashomon.flows.database.value_changes import TrialPeriod
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.hosts.docker.compose_project import outside_data_path
from rashomon.harness.systems.assertion import place_of
from rashomon.harness.systems.compose.system import ComposeSystem
from rashomon.harness.systems.hashed_secrets import redact_rows
from rashomon.harness.systems.http.flows import CommandStep, DatabaseStep, Flow


class DatabaseObservers:
    """Keeps a journal in each observed service. `begin_trial`, `end_setup` and `observe` can raise `SqlError`."""

    def __init__(self, cluster: RealCluster, flows: Iterable[Flow]) -> None:
        self._cluster = cluster
        flows = list(flows)
        written = [step for flow in flows for step in flow.databases.values()]
        self._keeping_ids = {step.database for step in written if step.keep_ids}
        self._stores = cluster.system.stores() if isinstance(cluster.system, ComposeSystem) else {}
        self._journals: dict[str, RowJournal] = {}
        self.id_ranges = new_id_ranges()
        self._trial = ""
        self._began = 0.0
        self._setup_entries: dict[str, set[str]] = {}
        self._late_tables = defaultdict[str, set[str]](set)
        self._defaults = [service for service, is_sql in self._stores.items() if is_sql]
        self._problems_of_defaults: dict[str, str] = {}
        if len(self._defaults) > 1 and not all(flow.observe for flow in flows):
            self._drop_unusable_defaults()

    def _drop_unusable_defaults(self) -> None:
        """Leave out services such as a read-only standby, provided that another database can be observed."""
        for service in self._defaults:
            try:
                with self._journal(service) as journal:
                    _install(journal)
            except SqlError as error:
                self._problems_of_defaults[service] = str(error)
        usable = [service for service in self._defaults if service not in self._problems_of_defaults]
        self._defaults = usable or self._defaults

    def services_of(self, flow: Flow) -> dict[str, str]:
        """Return the service of each database observer of a flow, by the observer's name."""
        if flow.observe:
            return {name: step.database for name, step in flow.databases.items()}
        return {service: service for service in self._defaults}

    def begin_trial(self, flow: Flow, unique: str) -> None:
        self._trial = unique
        for service in self.services_of(flow).values():
            with self._journal(service) as journal:
                journal.require_initialized()
                known = set(journal.observed)
                _install(journal)
                if service in self._setup_entries:
                    self._late_tables[service] |= journal.observed - known
                journal.clear()
        self._began = time.time()

    def end_setup(self, flow: Flow) -> None:
        for service in self.services_of(flow).values():
            with self._journal(service) as journal:
                if flow.setup:
                    _install(journal)
                if service not in self._keeping_ids:
                    journal.move_ids(self.id_ranges)
                self._setup_entries[service] = {change.entry for change in journal.read()} if flow.setup else set()

    def observe(self, flow: Flow, unique: str) -> dict[str, ObservedValue]:
        """Return the changes of the latest trial. Late changes of an earlier trial cannot be told from those of others."""
        state = {}
        for name, service in self.services_of(flow).items():
            if unique != self._trial:
                raise SqlError(f"a later trial has cleared the journal of {service}")
            with self._journal(service) as journal:
                changes = journal.read()
            rows = net_change(changes, self._setup_entries[service], TrialPeriod(self._began, time.time()))
            state[name] = ObservedValue(None, redact_rows(rows))
        return state

    def notes(self, flow: Flow, trials: Iterable[FlowTrial]) -> list[str]:
        """Return sentences about the tables and stores that a flow's database observers could not see."""
        services = set(self.services_of(flow).values())
        if not services:
            return []
        notes = [] if flow.observe else list(self._problems_of_defaults.values())
        for service in sorted(services & self._journals.keys()):
            reason_by_table = self._journals[service].unobserved
            for reason, tables in grouped(sorted(reason_by_table), reason_by_table.get).items():
                notes.append(f"{join_names(tables)} in {service} could not be observed ({reason})")
            if late := sorted(self._late_tables[service]):
                notes.append(f"{list_names(late)} in {service} appeared during a trial, which did not observe them")
        cluster = self._cluster
        written = {message.point.target for trial in trials for message in trial.result.messages if message.writes}
        commands = (step for step in flow.observe.values() if isinstance(step, CommandStep))
        written -= {place_of(command, cluster.replicas, cluster.services) for command in commands}
        has_requests = any(not isinstance(step, CommandStep | DatabaseStep) for step in flow.observe.values())
        seen = "is observed only through the application" if has_requests else "is not observed"
        for store in sorted(self._stores.keys() - services):
            if written.intersection(cluster.services.instances.get(store, ())):
                notes.append(f"{store} was written, but {seen}: add a command to `observe` if its data matters")
        return notes

    def close(self) -> None:
        for journal in self._journals.values():
            journal.close()

    def journal_of(self, service: str) -> RowJournal:
        """Return the journal of a service, which may not be installed yet. Raises `SqlError` or `ClusterError`."""
        if service not in self._journals:
            self._journals[service] = self._open_journal(service)
        return self._journals[service]

    @contextmanager
    def _journal(self, service: str) -> Iterator[RowJournal]:
        try:
            yield self.journal_of(service)
        except (SqlError, ClusterError) as error:
            advice = "fix that, or list only requests and commands in `observe`"
            raise SqlError(f"the database {service} cannot be observed ({error}): {advice}") from None

    def _open_journal(self, service: str) -> RowJournal:
        # Importing the package `docker` would slow down every run.
        from rashomon.harness.clusters.hosts.compose_services import Services

        host = self._cluster.host
        if not isinstance(host, Services):
            raise SqlError("this run did not create its container")
        if path := outside_data_path(host.compose_file, service):
            raise SqlError(f"it mounts {path}, which this run did not create")
        if host.compose_file.services[service].get("pid") == "host":
            raise SqlError("with `pid: host`, its server cannot be told from one of this machine")
        name = self._cluster.services.instances[service][0]
        server = find_server(lambda: host.container(name).id)
        return PostgresJournal(server) if server.dialect == "postgresql" else MysqlJournal(server)


def _install(journal: RowJournal) -> None:
    journal.install()
    if journal.unobserved and not journal.observed:
        raise SqlError(f"no trigger could be created: {next(iter(journal.unobserved.values()))}")
