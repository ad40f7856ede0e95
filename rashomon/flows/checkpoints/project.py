"""The checkpoints of all stores of a Compose project."""

from __future__ import annotations

import itertools
import re
from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from rashomon.common.text import join_names, list_names
from rashomon.faults.cluster import ClusterError
from rashomon.flows.checkpoints.rows import RowStore
from rashomon.flows.checkpoints.store import (
    INITIAL,
    USE_FLOWS,
    CheckpointStore,
    NoTablesYet,
    RestoreError,
)
from rashomon.flows.database.client import ForeignServer, SqlError
from rashomon.flows.database.journal import INSTALL_ATTEMPTS, RowChange, RowJournal
from rashomon.flows.database.observers import DatabaseObservers
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.hosts.docker.compose_project import outside_data_path
from rashomon.harness.systems.compose.system import ComposeSystem

if TYPE_CHECKING:
    from rashomon.flows.checkpoints.containers import ContainerStores
    from rashomon.harness.clusters.hosts.docker.outside_access import OutsideAccess

__all__ = ["Checkpoint", "NoTablesYet", "ProjectCheckpoints", "RestoreError", "WrittenTable"]


class WrittenTable(NamedTuple):
    """A table that a writing statement names. The name is empty if the statement may change any table."""

    service: str
    name: str


@dataclass(frozen=True)
class Checkpoint:
    """A state of the project's data. Its parent is the checkpoint that was last saved or restored before it."""

    number: int
    other_stores: tuple[str, ...] = ()
    """The Redis services and the volumes whose content differs from the parent."""
    new_tables: tuple[str, ...] = ()
    """The tables that have appeared or got a partition since the parent, such as `votes in db`. No restore undoes that."""


class ProjectCheckpoints:
    """Saves and restores rows, Redis keys and files. The methods raise only `RestoreError`."""

    def __init__(self, cluster: RealCluster, databases: DatabaseObservers) -> None:
        self._cluster = cluster
        self._databases = databases
        self._rows: list[RowStore] = []
        self._containers: ContainerStores | None = None
        self._numbers = itertools.count(INITIAL + 1)
        self._saved: set[Checkpoint] = set()
        self._outside: dict[str, str] = {}
        self.services: list[str] = []
        """The SQL services."""
        self.unguarded: list[OutsideAccess] = []
        """The ways in which a request may reach an outside server unnoticed."""

    @property
    def unrestored(self) -> dict[str, str]:
        """A noun phrase for each service, table or path that can be neither restored nor observed."""
        unrestored = self._outside | (self._containers.unrestored if self._containers else {})
        for store in self._stores():
            unrestored |= store.unrestored
        return unrestored

    def start(self) -> Checkpoint:
        """Install the journals, and return the initial checkpoint. After `NoTablesYet`, the call can be repeated."""
        # Importing the package `docker` would slow down every run.
        from rashomon.flows.checkpoints.containers import ContainerStores
        from rashomon.harness.clusters.hosts.compose_services import Services

        self.close()
        host = self._cluster.host
        system = self._cluster.system
        if not isinstance(host, Services) or not isinstance(system, ComposeSystem):
            raise RestoreError(
                f"only a Compose project that this run has started can be restored: use `compose`, or {USE_FLOWS}"
            )
        self.unguarded = host.unguarded
        try:
            stores = system.stores()
            sql = [service for service, is_sql in stores.items() if is_sql or self._has_sql_server(service)]
            paths = {service: outside_data_path(host.compose_file, service) for service in sql}
            self._outside = {
                service: f"a database in {path}, which this run did not create"
                for service, path in paths.items()
                if path
            }
            self._start_rows([service for service in sql if service not in self._outside])
            self._containers = ContainerStores(host)
            self._containers.start(stores, sql)
        except (ClusterError, OSError) as error:
            raise RestoreError(f"the project's data cannot be saved ({error}): fix that, or {USE_FLOWS}") from None
        if not self._rows:
            found = "".join(f"; {name} is {kind}" for name, kind in self.unrestored.items())
            raise RestoreError(
                f"the project has no PostgreSQL, MySQL or MariaDB that can be restored{found}: {USE_FLOWS}"
            )
        for store in self._rows:
            store.save(INITIAL)
        self._saved = {Checkpoint(INITIAL)}
        return Checkpoint(INITIAL)

    def changes(self) -> dict[str, list[RowChange]]:
        """Return the committed changes of each SQL service since a checkpoint was last saved or restored."""
        return {store.service: store.changes() for store in self._rows}

    def save(self) -> Checkpoint:
        number = next(self._numbers)
        changed = [name for store in self._stores() for name in store.save(number)]
        new_tables = sorted(f"{table} in {store.service}" for store in self._rows for table in store.new_tables)
        checkpoint = Checkpoint(number, tuple(dict.fromkeys(changed)), tuple(new_tables))
        self._saved.add(checkpoint)
        return checkpoint

    def restore(self, checkpoint: Checkpoint) -> None:
        """Restore everything except the sequences, because the application may have cached the IDs that it has seen."""
        if checkpoint not in self._saved:
            raise RestoreError("the checkpoint belongs to an earlier replay: replay the recording again")
        for store in self._stores():
            store.restore(checkpoint.number)

    def find_new_stores(self) -> None:
        """Add the stores that the application has created on their first use to `unrestored`."""
        assert self._containers is not None
        try:
            self._containers.find_sqlite()
        except ClusterError as error:
            raise RestoreError(f"the project's containers cannot be inspected ({error})") from None

    def unrestored_behind(self, tables: Iterable[WrittenTable]) -> set[str]:
        """Return the parts of `unrestored` that writes to these tables may change."""
        return {
            part
            for table in tables
            for store in self._rows
            if store.service == table.service
            for part in store.unrestored_behind(table.name)
        }

    def move_ids(self) -> None:
        """Move each sequence to its own range of large numbers."""
        for store in self._rows:
            store.move_ids(self._databases.id_ranges)

    def reset(self) -> Checkpoint:
        """Restore the initial checkpoint together with its sequences, and drop all other checkpoints."""
        self._saved = {Checkpoint(INITIAL)}
        for store in self._stores():
            store.reset()
        return Checkpoint(INITIAL)

    def notes(self) -> list[str]:
        """Return sentences about the data that is left out, other than `unrestored`."""
        parts_by_reason = defaultdict(list)
        for left_out in (
            self._containers.left_out if self._containers else {},
            *(store.left_out for store in self._stores()),
        ):
            for part, reason in sorted(left_out.items()):
                parts_by_reason[reason].append(part)
        notes = [f"checkpoints leave out {list_names(parts)} ({reason})" for reason, parts in parts_by_reason.items()]
        return notes + [note for store in self._rows for note in store.notes()]

    def close(self) -> None:
        """Stop the helpers. The journals belong to the observers, and stay open."""
        if self._containers:
            self._containers.close()

    def _stores(self) -> list[CheckpointStore]:
        """Return the stores with Redis last, so that a worker that gets a restored job finds its rows and files."""
        return [*self._rows, *(self._containers.stores if self._containers else ())]

    def _has_sql_server(self, service: str) -> bool:
        with suppress(SqlError):  # an image with an unknown name can also have such a server
            self._databases.journal_of(service)
            return True
        return False

    def _start_rows(self, services: list[str]) -> None:
        journals = {service: journal for service in services if (journal := self._install(service))}
        if journals and not any(journal.observed for journal in journals.values()):
            raise NoTablesYet(
                f"there are no tables in {join_names(list(journals))}: let the project create them when it starts"
            )
        self._rows = [RowStore(service, journal) for service, journal in journals.items()]
        self.services = list(journals)

    def _install(self, service: str) -> RowJournal | None:
        """Return the installed journal of a service, or None for a proxy, or for a standby, which follows its primary."""
        try:
            journal = self._databases.journal_of(service)
            journal.require_initialized()
            if journal.is_standby():
                return None
            for _ in range(INSTALL_ATTEMPTS):
                journal.install()
        except ForeignServer as error:
            self._outside[service] = f"a proxy ({error})"
            return None
        except SqlError as error:
            kind = (
                RestoreError
                if re.search("authentication failed|no password|permission denied", str(error))
                else NoTablesYet
            )
            raise kind(f"the database {service} cannot be reached ({error}): fix that, or {USE_FLOWS}") from None
        if journal.unobserved and not journal.observed:
            reason = next(iter(journal.unobserved.values()))
            raise RestoreError(
                f"no trigger can be created in the database {service} ({reason}): "
                f"put the login of its superuser into the service's environment, or {USE_FLOWS}"
            )
        return journal
