"""The clients of a run, as a group of tasks."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import TypeVar

from rashomon.checking.history.events import Event
from rashomon.faults.lock_holders import LockHolders
from rashomon.harness.engine.ordering import StepOrder
from rashomon.harness.engine.runtime import TaskRuntime, Tasks
from rashomon.harness.engine.scenario import scenario_clients
from rashomon.harness.spec.run import ClientsSpec, ScenarioSpec
from rashomon.harness.workloads.client_process import (
    ClientContext,
    ClientProcess,
    OperationKind,
    Task,
    WorkloadClient,
)
from rashomon.harness.workloads.dedicated_readers import DedicatedReader
from rashomon.harness.workloads.final_readers import FinalReadRound, ReplicaReader, used_keys
from rashomon.harness.workloads.lease_clients import LeaseClient, SharedLocks
from rashomon.harness.workloads.outcome_counts import OutcomeCounts
from rashomon.harness.workloads.pacing import Pace, first_unused_process
from rashomon.harness.workloads.probe_client import ProbeClient
from rashomon.harness.workloads.replica_activity import ReplicaActivity
from rashomon.harness.workloads.workload import FinalOperation, Workload

_Client = TypeVar("_Client", bound=WorkloadClient)


class Clients:
    """Runs all clients of a run. Call `start`, then `stop`, and then optionally the methods that send final reads.

    `rashomon.harness.workloads.client_process` implements the behavior of a single client.
    """

    def __init__(
        self,
        workload: Workload,
        spec: ClientsSpec,
        replicas: Sequence[str],
        seed: int,
        append: Callable[[Event], Event],
        runtime: TaskRuntime,
        scenario: ScenarioSpec | None = None,
        order: StepOrder | None = None,
        resend_unknown: bool = True,
        leaders: Callable[[], Collection[str]] | None = None,
        members: Callable[[], Sequence[str]] | None = None,
        has_standbys: bool = False,
        recognizes_refusals: bool = False,
        redirects_to_leader: bool = False,
    ) -> None:
        """Create the clients. They send the operations of `scenario`, or the workload's operations if there is no
        scenario.

        If `leaders` is given, clients send operations to a current leader (see `LeaderSelector`). If `members` is
        given, they use only current cluster members. `has_standbys` and `recognizes_refusals` are passed to
        `ReplicaActivity`.
        """
        self.outcomes = OutcomeCounts()
        self._spec = spec
        self._probe_resends = spec.resend or not (redirects_to_leader and spec.mode == "pinned")
        """The probe tries all replicas, and those of a protocol may recognize only the requests of their own pinned clients."""
        self.runtime = runtime
        self._tasks = runtime.tasks()
        # A scenario names the replica of each operation itself.
        used = tuple(replicas) if spec.replica is None or scenario is not None else (spec.replica,)
        self.context = ClientContext(
            workload,
            spec,
            used,
            seed,
            append,
            runtime.now,
            self.outcomes,
            resend_unknown or spec.resend,
            leaders,
            members if used == tuple(replicas) else None,
            ReplicaActivity(has_standbys, recognizes_refusals, learns_late=workload.keeps_backlog),
        )
        """Its other fields may be set until `start`."""
        self.activity = self.context.activity
        self.lock_holders: LockHolders | None = None
        self.adapt_task: Callable[[Task[None]], Task[None]] = lambda task: task
        """Wraps the task of each client, to change operations between the history and the store."""
        self.is_preparing: Callable[[], bool] = lambda: False
        """Returns whether some clients have yet to begin the workload. The run's duration starts afterwards."""
        self._pace = Pace(seed, spec.concurrency, spec.rate_per_second, spec.bursts_at, spec.spread)
        self._clients = self._initial_clients(scenario, order)

    def _initial_clients(self, scenario: ScenarioSpec | None, order: StepOrder | None) -> list[ClientProcess]:
        """Create the clients that `start` starts."""
        if scenario is not None:
            return [*scenario_clients(scenario, self.context, order)]
        spec = self._spec
        if spec.idle:
            return []
        workload = self.context.workload
        if workload.holds_leases(workload.options.model_dump()):
            locks = SharedLocks(self.context)
            self.lock_holders = locks.holders
            return [LeaseClient(self.context, process, self._pace, locks) for process in range(spec.concurrency)]
        readers = spec.readers(len(self.context.replicas))
        return [
            (DedicatedReader if process in readers else WorkloadClient)(self.context, process, self._pace)
            for process in range(spec.concurrency)
        ]

    def replace_first(self, count: int, client_class: type[_Client]) -> list[_Client]:
        """Replace the ordinary clients among the first `count`, before `start`. Return the new clients."""
        for process, client in enumerate(self._clients[:count]):
            if type(client) is WorkloadClient:
                self._clients[process] = client_class(self.context, process, self._pace)
        return [client for client in self._clients if isinstance(client, client_class)]

    def start(self) -> None:
        for client in self._clients:
            self._tasks.start(client.name, self.adapt_task(client.run()))

    @contextmanager
    def running(self, preparations: Sequence[Task[None]]) -> Iterator[Tasks]:
        """Run tasks of the clients during the block, before `start`."""
        tasks = self.runtime.tasks()
        try:
            for number, task in enumerate(preparations):
                tasks.start(f"client-{number}", self.adapt_task(task))
            yield tasks
        finally:
            tasks.stop()
            tasks.join(self._stop_seconds)

    def resume_workload(self, scenario: ScenarioSpec, first_number: int) -> None:
        """Start new clients after a scenario. They send the workload's operations, beginning with `first_number`."""
        count = self._spec.concurrency
        last_process = max((operation.process for operation in scenario.operations), default=-1)
        first_process = first_unused_process(last_process + 1, count)
        pace = Pace(self.context.seed, count, self._spec.rate_per_second)
        for process in range(first_process, first_process + count):
            client = WorkloadClient(self.context, process, pace, first_number)
            self._clients.append(client)
            self._tasks.start(client.name, client.run())

    def request_stop(self) -> None:
        """Tell the clients to send no further operations, and return immediately. Pending operations still complete."""
        self._tasks.stop()

    def stop(self) -> list[str]:
        """Stop the clients and wait for their pending operations. Returns the names of the clients that did not finish
        in time.

        A late client cannot corrupt the history, because a closed history accepts no more events.
        """
        self._tasks.stop()
        return self._tasks.join(self._stop_seconds)

    @property
    def _stop_seconds(self) -> float:
        return self._spec.timeout_seconds * 2 + 2.0

    @property
    def present_replicas(self) -> Sequence[str]:
        """The replicas that clients may currently send operations to."""
        return self.context.present_replicas

    def used_keys(self) -> list[str]:
        """Return every key that the clients have used, ordered from least to most recently used."""
        return used_keys(self._clients)

    def changed_keys(self) -> set[str]:
        """Return the keys with an acknowledged change."""
        return {key for client in self._clients for key in client.changed_keys}

    def last_effect_at(self, kind: OperationKind) -> int | None:
        """Return the invocation time of the last operation of a kind that took effect or returned data, or None."""
        times = (client.last_effect_at[kind] for client in self._clients if kind in client.last_effect_at)
        return max(times, default=None)

    def probe(
        self, timeout_seconds: float, required: Collection[OperationKind] = (), replica: str | None = None
    ) -> dict[OperationKind, str]:
        """Test whether the system, or one replica, works again. Returns the error of each kind of operation that keeps
        failing.
        """
        context = self.context if self._probe_resends else replace(self.context, resend_unknown=False)
        if replica is not None:
            context = replace(context, replicas=(replica,), members=None)
        probe = ProbeClient(context, self._clients, timeout_seconds, required)
        self._run_to_the_end([probe], timeout_seconds)
        return probe.errors

    def send_final_reads_once(self, timeout_seconds: float) -> int:
        """Send the workload's final operations once, from new clients. Returns the number that did not succeed in time."""
        return self.send_final_operations(None, timeout_seconds).failed_count

    def send_final_operations(
        self, operations: Sequence[FinalOperation] | None, timeout_seconds: float, only_once: bool = False
    ) -> FinalReadRound:
        """Send one round of final operations from new clients, wait until the round is over, and return it."""
        reads = FinalReadRound(self.context, self._clients, timeout_seconds, operations, only_once)
        self._run_to_the_end(reads.readers, timeout_seconds)
        return reads

    def wait_for_replicas(
        self, operations: Sequence[FinalOperation], responsive: Collection[str], timeout_seconds: float
    ) -> list[FinalOperation]:
        """Send each operation to its intended replica, retrying until that replica responds or the timeout expires.

        Returns the operations that succeeded.
        """
        reader = ReplicaReader(self.context, self._clients, operations, responsive, timeout_seconds)
        self._run_to_the_end([reader], timeout_seconds)
        return reader.succeeded

    def _run_to_the_end(self, readers: Sequence[ClientProcess], timeout_seconds: float) -> None:
        self._clients += readers
        tasks = self.runtime.tasks()
        for reader in readers:
            tasks.start(reader.name, self.adapt_task(reader.run()))
        tasks.join(timeout_seconds + self._spec.timeout_seconds * 2 * self._spec.attempts + 2.0)
