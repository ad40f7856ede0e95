"""The places where a search in real systems executes several runs at once: this machine, or the workers of an executor."""

from __future__ import annotations

from functools import partial
from typing import Protocol

from rashomon.harness.clusters.tracing.used_files import why_no_tracing
from rashomon.harness.errors import BadInput
from rashomon.harness.explore.capacity import Capacity
from rashomon.harness.explore.executor import Caller, RemoteExecutor
from rashomon.harness.explore.real.execution import RunRequest, execute_in_worker
from rashomon.harness.explore.real.loaded_files import directory_to_observe
from rashomon.harness.explore.real.remote import RemoteSystem
from rashomon.harness.explore.real.search import Search
from rashomon.harness.explore.real.trials import RunOutcome, Trial
from rashomon.harness.explore.worker_processes import WorkerProcesses


class ClusterMachines(Protocol):
    has_unknown_load: bool
    """Whether even the search's only run may have other clusters next to it."""

    def prepare(self, trial: Trial, caller: Caller) -> None:
        """Raise `BadInput` if the machines cannot run the system of a trial."""

    def has_room(self, running: int) -> bool:
        """Return whether another cluster may start now."""

    def expected_clusters(self) -> float:
        """Estimate the average number of clusters that run at once."""

    def execute(self, request: RunRequest, caller: Caller) -> RunOutcome:
        """Execute a run in another process."""


class LocalMachine:
    has_unknown_load = False

    def __init__(self, workers: WorkerProcesses, capacity: Capacity, search: Search) -> None:
        self._workers = workers
        self._capacity = capacity
        self._has_movable_clusters = any(subject.has_movable_clusters for subject in search.subjects)

    def prepare(self, trial: Trial, caller: Caller) -> None:
        pass

    def has_room(self, running: int) -> bool:
        return self._capacity.has_room()

    def expected_clusters(self) -> float:
        return self._capacity.expected_clusters() if self._has_movable_clusters else 1

    def execute(self, request: RunRequest, caller: Caller) -> RunOutcome:
        return self._workers.call(partial(execute_in_worker, request), caller)


class RemoteMachines:
    has_unknown_load = True

    def __init__(self, executor: RemoteExecutor, search: Search) -> None:
        self._executor = executor
        self._search = search
        self._system_by_subject: dict[int, RemoteSystem] = {}

    def prepare(self, trial: Trial, caller: Caller) -> None:
        if trial.subject in self._system_by_subject:
            return
        subject = self._search.subjects[trial.subject]
        loaded = self._search.state.loaded_files.get(trial.subject)
        if loaded is None and directory_to_observe(subject) and not caller.interrupt.is_set():
            raise BadInput(
                f"{subject.name} cannot run on other machines, because the files of its replicas are unknown "
                f"({why_no_tracing() or 'the watched run failed'}): try it without --executor"
            )
        system = RemoteSystem(self._executor, subject, loaded)
        system.check_workers(caller)
        self._system_by_subject[trial.subject] = system

    def has_room(self, running: int) -> bool:
        return running < self._executor.jobs

    def expected_clusters(self) -> float:
        return self._executor.jobs

    def execute(self, request: RunRequest, caller: Caller) -> RunOutcome:
        return self._system_by_subject[request.trial.subject].execute(request, caller)
