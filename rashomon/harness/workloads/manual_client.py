"""The clients of an interactive run, in which a program chooses the operations. See `rashomon.harness.engine.interactive`."""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from dataclasses import dataclass, field, replace
from queue import SimpleQueue

from rashomon.common.errors import RunFailed
from rashomon.faults.randomness import rng_for
from rashomon.harness.workloads.client_process import (
    ClientContext,
    ClientProcess,
    Result,
    Task,
    Wait,
    WorkloadClient,
    back_off,
)
from rashomon.harness.workloads.pacing import Pace, first_unused_process
from rashomon.harness.workloads.replica_selectors import ReplicaSelector
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome

_MAX_ATTEMPTS = 1_000_000  # the retries of a manual operation are limited by time instead


class ProcessNumbers:
    """Assigns process numbers to clients that start at different times, so that no number is used twice. Thread-safe."""

    def __init__(self, concurrency: int) -> None:
        self._concurrency = concurrency
        self._used: set[int] = set()
        self._lock = threading.Lock()

    def take(self, first: int = 0, step: int = 1) -> int:
        """Return the first unused number among `first`, `first + step`, and so on."""
        with self._lock:
            process = first
            while process in self._used:
                process += step
            self._used.add(process)
            return process

    def take_generation(self) -> range:
        """Return a number for each client of a workload. Workloads derive their values from these numbers, so the
        values differ from those of all earlier clients.
        """
        with self._lock:
            first = first_unused_process(max(self._used, default=-1) + 1, self._concurrency)
            processes = range(first, first + self._concurrency)
            self._used.update(processes)
            return processes


class BackgroundClient(WorkloadClient):
    """A client of the workload that shares the process numbers with manual clients."""

    def __init__(self, context: ClientContext, process: int, pace: Pace, numbers: ProcessNumbers) -> None:
        super().__init__(context, process, pace)
        self._numbers = numbers

    def continue_as(self, process: int) -> None:
        super().continue_as(self._numbers.take(process, self.context.spec.concurrency))


class HomeSelector(ReplicaSelector):
    """Sends each operation to one replica first, and leaves that replica only to follow its leader hints."""

    def __init__(self, replicas: Sequence[str], home: str, seed: int) -> None:
        super().__init__(replicas, replicas.index(home), True, rng_for(seed, "backoff", home))
        self._home = home
        self.is_sticky = lambda: True

    def record(self, outcome: Outcome) -> None:
        super().record(outcome)
        if not self._hinted:
            self.select(self._home)


@dataclass(frozen=True)
class ManualCall:
    """An operation that a program has requested, and its eventual result."""

    operation: Operation
    retry_seconds: float
    """No further attempt begins after this time."""
    result: Future[Result] = field(default_factory=Future)


class _SingleClient(ClientProcess):
    """A client that is not one of the workload's, and so continues under the next free process number."""

    def __init__(self, context: ClientContext, numbers: ProcessNumbers) -> None:
        super().__init__(replace(context, delays_retries=False), numbers.take(), moves=True)
        self._numbers = numbers

    def continue_as(self, process: int) -> None:
        super().continue_as(self._numbers.take(self.process))


class ManualClient(_SingleClient):
    """Sends the operations in its queue, one at a time. It blocks while the queue is empty, so it needs real threads."""

    def __init__(
        self,
        context: ClientContext,
        numbers: ProcessNumbers,
        replicas: Sequence[str],
        home: str | None,
        on_idle: Callable[[ManualClient], None],
    ) -> None:
        """Create a client of the replica `home`, or a client that follows the leader if `home` is None. `on_idle` is
        called after each operation.
        """
        spec = context.spec.model_copy(update={"attempts": _MAX_ATTEMPTS})
        super().__init__(replace(context, spec=spec), numbers)
        self.home = home
        self.calls: SimpleQueue[ManualCall | None] = SimpleQueue()
        """The operations to send. None ends the client."""
        self._replicas = replicas
        self._on_idle = on_idle
        self._attempted: list[str] = []
        """The replica of each attempt of the current operation."""

    def run(self) -> Task[None]:
        while (call := self.calls.get()) is not None:
            try:
                result = yield from self._send(call)
                self._on_idle(self)  # first, so that the caller's next operation uses this client again
                call.result.set_result(result)
            except RunFailed as error:
                call.result.set_exception(error)
            finally:
                if not call.result.done():
                    call.result.set_exception(RunFailed("the client's thread crashed: see harness.log"))

    def _send(self, call: ManualCall) -> Task[Result]:
        context = self.context
        self._attempted = []
        selector = self.selector if self.home is None else HomeSelector(self._replicas, self.home, context.seed)
        deadline = context.now() + call.retry_seconds

        def before_retry(seconds: float) -> Task[bool]:
            return context.now() + seconds >= deadline or (yield from back_off(seconds))

        outcome = yield from self.perform(call.operation, selector, before_retry)
        if outcome is None:
            raise RunFailed("the operation could not be recorded, because the history is closed or its disk is full")
        return Result(outcome, self._attempted[-1], len(self._attempted))

    def record_attempt(self, replica: str, outcome: Outcome, called: int) -> None:
        super().record_attempt(replica, outcome, called)
        self._attempted.append(replica)


class RecoveryProbe(_SingleClient):
    """Repeats an operation until the cluster has recovered, and fails over to other replicas meanwhile."""

    def __init__(self, context: ClientContext, numbers: ProcessNumbers, operation: Operation, replica: str) -> None:
        super().__init__(context, numbers)
        self.selector.select(replica)
        self._operation = operation

    def run(self) -> Task[None]:
        while self.context.outcomes.recovered_at is None and not (yield Wait(self.selector.delay_seconds())):
            if (yield from self.perform(self._operation)) is None:
                return
