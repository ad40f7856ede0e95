"""The clients of a run, as a group of tasks."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence

from rashomon.harness.engine.ordering import StepOrder
from rashomon.harness.engine.runtime import TaskRuntime
from rashomon.harness.engine.scenario import scenario_clients
from rashomon.harness.history.events import Event
from rashomon.harness.spec import ClientsSpec, ScenarioSpec
from rashomon.harness.workloads.client_process import ClientContext, ClientProcess, OutcomeCounts, WorkloadClient
from rashomon.harness.workloads.final_readers import FinalReads, ReplicaReader, used_keys
from rashomon.harness.workloads.pacing import Pace
from rashomon.harness.workloads.replica_activity import ReplicaActivity
from rashomon.harness.workloads.workload import FinalOperation, Workload


class Clients:
    """All clients of a run: `start`, then `stop`, then perhaps `read_finally`.

    What a single client does is in `rashomon.harness.workloads.client_process`.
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
    ) -> None:
        """The clients send the operations of `scenario`, or those of the workload if it is None.

        With `leaders` they send each to a replica that leads now (`rashomon.harness.workloads.client_process.LeaderSelector`).
        With `members`, only to those that are members now. For `has_standbys` see `ReplicaActivity`.
        """
        self.outcomes = OutcomeCounts()
        self._spec = spec
        self.runtime = runtime
        self._tasks = runtime.tasks()
        # Operations of a scenario have replicas of their own.
        used = tuple(replicas) if spec.replica is None or scenario is not None else (spec.replica,)
        self._context = ClientContext(
            workload,
            spec,
            used,
            seed,
            append,
            runtime.now,
            self.outcomes,
            resend_unknown,
            leaders,
            members if used == tuple(replicas) else None,
            ReplicaActivity(has_standbys),
        )
        self.activity = self._context.activity
        self._clients: list[ClientProcess] = []
        if scenario is not None:
            self._clients += scenario_clients(scenario, self._context, order)
        else:
            pace = Pace(seed, spec.concurrency, spec.rate_per_second, spec.bursts_at)
            self._clients += [WorkloadClient(self._context, process, pace) for process in range(spec.concurrency)]

    def start(self) -> None:
        for client in self._clients:
            self._tasks.start(client.name, client.run())

    def end_soon(self) -> None:
        """Send no further operations. Returns at once; operations that are open get their outcome."""
        self._tasks.stop()

    def stop(self) -> list[str]:
        """Send no further operations, and wait for those that are open; returns the clients that didn't end in time.

        Late clients can't spoil the history: once it is closed, it takes no more events.
        """
        self._tasks.stop()
        return self._tasks.join(self._spec.timeout_seconds * 2 + 2.0)

    @property
    def present_replicas(self) -> Sequence[str]:
        """The replicas that are sent operations now."""
        return self._context.present_replicas

    def used_keys(self) -> list[str]:
        """Return every key that a client operated on, the latest last."""
        return used_keys(self._clients)

    def read_finally(self, timeout_seconds: float) -> int:
        """Let new clients send the workload's final operations once; returns how many did not succeed in time."""
        return self.send_final_operations(None, timeout_seconds).unanswered

    def send_final_operations(self, operations: Sequence[FinalOperation] | None, timeout_seconds: float) -> FinalReads:
        """Let new clients send one round of final operations, and return that round when it is over."""
        reads = FinalReads(self._context, self._clients, timeout_seconds, operations)
        self._run_to_the_end(reads.readers, timeout_seconds)
        return reads

    def wait_for_replicas(
        self, operations: Sequence[FinalOperation], responsive: Collection[str], timeout_seconds: float
    ) -> list[FinalOperation]:
        """Send each operation to its own replica until that responds; returns the operations that succeeded."""
        reader = ReplicaReader(self._context, self._clients, operations, responsive, timeout_seconds)
        self._run_to_the_end([reader], timeout_seconds)
        return reader.succeeded

    def _run_to_the_end(self, readers: Sequence[ClientProcess], timeout_seconds: float) -> None:
        self._clients += readers
        tasks = self.runtime.tasks()
        for reader in readers:
            tasks.start(reader.name, reader.run())
        tasks.join(timeout_seconds + self._spec.timeout_seconds * 2 * self._spec.attempts + 2.0)
