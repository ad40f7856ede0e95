"""An interactive run, in which a program chooses the operations and faults while the run is in its working phase.

The program's threads only submit requests and wait for their results. The run's own threads execute the requests, so an
exception in the program, such as `KeyboardInterrupt`, never leaves an operation unrecorded or a fault half injected.
After the working phase, the run continues like any other (see `phases.py`).
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass, replace
from queue import Empty, SimpleQueue
from typing import Any, TypeVar

from rashomon.common.errors import RunFailed
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.engine.clients import Clients
from rashomon.harness.engine.live_cluster import FaultFailed, LiveCluster
from rashomon.harness.engine.ordering import StepOrder
from rashomon.harness.engine.phases import Phases
from rashomon.harness.engine.runtime import Tasks
from rashomon.harness.spec.run import ScenarioSpec
from rashomon.harness.workloads.client_process import ClientProcess
from rashomon.harness.workloads.manual_client import (
    BackgroundClient,
    ManualCall,
    ManualClient,
    ProcessNumbers,
    RecoveryProbe,
)
from rashomon.harness.workloads.outcome_counts import OutcomeCounts
from rashomon.harness.workloads.pacing import Pace
from rashomon.node.machine import Operation

_TICK_SECONDS = 0.1
_Value = TypeVar("_Value")


class WorkEnded(RunFailed):
    """Raised for a request that arrives after the working phase."""


@dataclass(frozen=True)
class BackgroundClients:
    """The clients of a workload that a program has started."""

    tasks: Tasks
    outcomes: OutcomeCounts


class _ForwardedCounts(OutcomeCounts):
    """Counts the operations of some clients, and adds them to the counts of the whole run."""

    def __init__(self, total: OutcomeCounts) -> None:
        super().__init__()
        self._total = total

    def add(self, *args: Any, **kwargs: Any) -> None:
        self._total.add(*args, **kwargs)
        super().add(*args, **kwargs)


class InteractiveClients(Clients):
    """Clients that are created on request. Thread-safe."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._numbers = ProcessNumbers(self._spec.concurrency)
        self._lock = threading.Lock()
        """Guards the fields below, and the list of clients."""
        self._is_open = True
        self._idle: dict[str | None, list[ManualClient]] = {}
        """The manual clients without a pending operation, by their replica."""
        self._workloads: list[BackgroundClients] = []

    def _initial_clients(self, scenario: ScenarioSpec | None, order: StepOrder | None) -> list[ClientProcess]:
        return []

    def start(self) -> None:
        """Do nothing, because each client starts when it is created."""

    def submit(self, call: ManualCall, replicas: tuple[str, ...], home: str | None) -> None:
        """Pass an operation to an idle client of the replica `home`. Concurrent operations get different clients,
        because a process of the history has only one pending operation.
        """
        with self._lock:
            self._require_open()
            if idle := self._idle.get(home):
                client = idle.pop()
            else:
                client = ManualClient(self.context, self._numbers, replicas, home, self._add_idle)
                self._start(client, self._tasks)
            client.calls.put(call)

    def start_workload(self, rate_per_second: float) -> BackgroundClients:
        """Start the workload's clients. They run until their tasks, or all clients, are stopped."""
        workload = BackgroundClients(self.runtime.tasks(), _ForwardedCounts(self.outcomes))
        context = replace(self.context, outcomes=workload.outcomes)
        pace = Pace(context.seed, self._spec.concurrency, rate_per_second, self._spec.bursts_at, self._spec.spread)
        with self._lock:
            self._require_open()
            self._workloads.append(workload)
            for process in self._numbers.take_generation():
                self._start(BackgroundClient(context, process, pace, self._numbers), workload.tasks)
        return workload

    def stop_workload(self, workload: BackgroundClients) -> list[str]:
        """Stop a workload's clients, as `stop` does for all clients."""
        workload.tasks.stop()
        return workload.tasks.join(self._stop_seconds)

    def close(self) -> None:
        """Reject further requests. Pending operations still complete, and workloads keep running."""
        with self._lock:
            self._is_open = False
            for client in self._clients:
                if isinstance(client, ManualClient):
                    client.calls.put(None)

    def probe_operation(self) -> Operation | None:
        """Return one of the workload's final reads, or None if it has none."""
        # `used_keys` cannot be called while clients are running.
        keys = {key for client in self._clients for key in client.last_used.copy()}
        operations = self.context.workload.final_operations(sorted(keys), self.present_replicas)
        return operations[0].operation if operations else None

    def start_probes(self, operation: Operation) -> None:
        """Start a client for each replica that repeats the operation until the cluster has recovered."""
        with self._lock:
            for replica in self.present_replicas:
                self._start(RecoveryProbe(self.context, self._numbers, operation, replica), self._tasks)

    def request_stop(self) -> None:
        self.close()
        for workload in self._workloads:
            workload.tasks.stop()
        super().request_stop()

    def stop(self) -> list[str]:
        self.request_stop()
        return [*(name for workload in self._workloads for name in self.stop_workload(workload)), *super().stop()]

    def _start(self, client: ClientProcess, tasks: Tasks) -> None:
        self._clients.append(client)
        tasks.start(client.name, client.run())

    def _add_idle(self, client: ManualClient) -> None:
        with self._lock:
            self._idle.setdefault(client.home, []).append(client)

    def _require_open(self) -> None:
        if not self._is_open:
            raise WorkEnded


class InteractivePhases(Phases):
    """The phases of a run whose working phase executes a program's requests, until the program calls `end_work`."""

    clients_class = InteractiveClients
    clients: InteractiveClients

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        assert isinstance(self._cluster, RealCluster)
        self.cluster = self._cluster
        self.live = LiveCluster.of(self._cluster, self._history, self._spec.seed)
        self.has_begun = threading.Event()
        """Set when the working phase begins."""
        self.is_working = True
        """Whether requests are accepted."""
        self._requests: SimpleQueue[Callable[[], None] | None] = SimpleQueue()
        self._lock = threading.Lock()
        """Guards `is_working`, so that no request is added after the last one."""

    def submit(self, function: Callable[[], _Value]) -> Future[_Value]:
        """Call a function in the run's thread, after all earlier requests. Raises `WorkEnded` if that is too late."""
        future: Future[_Value] = Future()

        def execute() -> None:
            try:
                if not self.is_working:
                    raise WorkEnded
                future.set_result(function())
            except Exception as error:
                future.set_exception(error)

        with self._lock:
            if not self.is_working:
                raise WorkEnded
            self._requests.put(execute)
        return future

    def end_work(self) -> None:
        """End the working phase, and return immediately. Requests that have not begun fail with `WorkEnded`."""
        with self._lock:
            self.is_working = False
            self._requests.put(None)
        self.clients.close()

    def _work(self) -> None:
        self.has_begun.set()
        try:
            while self._tick(0.0) and self.is_working:
                with suppress(Empty):
                    if request := self._requests.get(timeout=_TICK_SECONDS):
                        request()
        finally:
            self.end_work()
            while not self._requests.empty():
                if request := self._requests.get():
                    request()

    def _heal(self) -> None:
        if self._must_end():
            self.clients.request_stop()
        problems = self._heal_requested_faults()
        super()._heal()
        for problem in problems:
            self._history.note(f"not healed: {problem}")
        self.active_run.unhealed += problems

    def _heal_requested_faults(self) -> list[str]:
        try:
            self.live.heal_all()
        except FaultFailed as error:
            return [str(error)]
        return []

    def _await_recovery(self) -> bool:
        # If none of the program's operations succeeded, the run must not become valid through the harness's own reads.
        if not self.clients.outcomes.counts()["ok"]:
            return False
        return self.clients.probe_operation() is None or super()._await_recovery()

    def wait_for_recovery(self, since: int, seconds: float) -> int | None:
        if operation := self.clients.probe_operation():
            self.clients.start_probes(operation)
        return super().wait_for_recovery(since, seconds)

    def _active_faults(self) -> list[str]:
        return [f"{fault.name} {fault.description}" for fault in self.live.active_faults()]

    def clean_up(self) -> None:
        try:
            self.end_work()
            self._heal_requested_faults()
        finally:
            super().clean_up()
