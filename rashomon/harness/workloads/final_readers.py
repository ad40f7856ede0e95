"""The clients that send a workload's final reads after all faults are healed. This module does no I/O.

`rashomon.harness.engine.recovery.final_reads` decides when and how often these clients run.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterable, Sequence
from dataclasses import replace

from rashomon.checking.history.events import Event
from rashomon.checking.history.operation_errors import OperationError
from rashomon.faults.randomness import rng_for
from rashomon.harness.workloads.client_process import ClientContext, ClientProcess, Task, Wait
from rashomon.harness.workloads.pacing import first_unused_process
from rashomon.harness.workloads.replica_activity import is_unreachable
from rashomon.harness.workloads.replica_selectors import ReplicaSelector
from rashomon.harness.workloads.workload import FinalOperation
from rashomon.node.protocol import Outcome

_MAX_FINAL_ATTEMPTS = 10  # per final operation; each attempt has its own retries
_FIRST_PAUSE_SECONDS = 0.05
_MAX_PAUSE_SECONDS = 1.0


class FinalReadRound:
    """One round of final reads, distributed among new client processes. A failed read is retried on other replicas."""

    def __init__(
        self,
        context: ClientContext,
        clients: Iterable[ClientProcess],
        timeout_seconds: float,
        operations: Sequence[FinalOperation] | None = None,
        only_once: bool = False,
    ) -> None:
        """Prepare a round of final reads. `clients` lists all clients that the run has had so far.

        If `operations` is None, the workload's final operations for the used keys are sent once, as in runs without
        `patient_final_reads`. With `only_once`, an operation is not retried, and so reaches only its own replica.
        """
        self.attempts = 1 if only_once else _MAX_FINAL_ATTEMPTS
        if only_once:
            context = replace(context, spec=context.spec.model_copy(update={"attempts": 1}))
        clients = list(clients)
        self.is_patient = operations is not None
        if operations is None:
            operations = context.workload.final_operations(used_keys(clients), context.present_replicas)
        self.queue = deque(operations)
        self.until = context.now() + timeout_seconds
        self.unreachable: set[str] = set()
        """The replicas that did not respond to their latest attempt. Their operations go to other replicas, to avoid
        more timeouts.
        """
        self.responsive: set[str] = set()
        """The replicas that gave a healthy response: a success, a redirect to the leader, or a standby's usual error."""
        self.failed: list[FinalOperation] = []
        self.diverted: list[FinalOperation] = []
        """The operations whose intended replica gave no healthy response, such as a success or a redirect to the leader."""
        self.has_drained = False
        """Whether an operation was repeated because it had removed a value."""
        self._events: list[Event] = []
        first = first_new_process(context, clients)
        self._append = context.append
        context = replace(context, append=self._record)
        self.readers: Sequence[FinalReader] = [
            FinalReader(context, first + number, self)
            for number in range(min(context.spec.concurrency, len(operations)))
        ]

    def _record(self, event: Event) -> Event:
        recorded = self._append(event)
        if "time" in recorded:
            self._events.append(recorded)
        return recorded

    @property
    def events(self) -> list[Event]:
        """The events of this round, in the order of the history."""
        return sorted(self._events, key=lambda event: event["index"])

    @property
    def failed_count(self) -> int:
        """The number of final operations that did not succeed. Valid after the readers have finished."""
        return len(self.unsuccessful_operations)

    @property
    def unsuccessful_operations(self) -> list[FinalOperation]:
        return [*self.failed, *self.queue]


class FinalReader(ClientProcess):
    """Takes final operations from its round's queue, and retries each operation until it succeeds or a limit is reached."""

    def __init__(self, context: ClientContext, process: int, round: FinalReadRound) -> None:
        super().__init__(context, process, moves=True)
        self._round = round
        self._any_replica = ReplicaSelector(context.replicas, 0, True, rng_for(context.seed, "any replica", process))
        self._responded: set[str] = set()
        """The replicas that gave a healthy response to the current operation, such as a success or a redirect to the
        leader.
        """

    def run(self) -> Task[None]:
        while True:
            try:
                final = self._round.queue.popleft()  # atomic: readers in other threads take from the same queue
            except IndexError:
                return
            self._responded.clear()
            if not (yield from self._succeeds(final)):
                self._round.failed.append(final)
            if final.replica not in self._responded and self._may_choose_replica(final):
                self._round.diverted.append(final)

    def record_attempt(self, replica: str, outcome: Outcome, called: int) -> None:
        super().record_attempt(replica, outcome, called)
        if self.context.activity.is_healthy_response(outcome):
            self._responded.add(replica)
            self._round.responsive.add(replica)
            self._round.unreachable.discard(replica)
        elif self._round.is_patient and is_unreachable(outcome):
            self._round.unreachable.add(replica)

    def _succeeds(self, final: FinalOperation) -> Task[bool]:
        bypasses_leader = (
            self._round.is_patient and self.context.leaders is not None and self._may_choose_replica(final)
        )
        selector = self._any_replica if bypasses_leader else self.selector
        selector.select(self._reachable(final.replica))
        for _ in range(self._round.attempts):
            if self.context.must_give_up(self._round.until) or (yield Wait(selector.delay_seconds())):
                return False
            outcome = yield from self.perform(final.operation, selector)
            if outcome is None:
                return False
            if outcome.type == "ok":
                workload = self.context.workload
                if workload.keeps_backlog and workload.has_more(final.operation, outcome.result):
                    self._round.has_drained = True
                    self._round.queue.append(FinalOperation(final.operation, selector.replica))
                return True
        return False

    def _may_choose_replica(self, final: FinalOperation) -> bool:
        """Return whether the operation may go to any replica, instead of only to the leader that the harness has found."""
        return self.context.leaders is None or self.context.workload.asks_any_replica(final.operation)

    def _reachable(self, replica: str) -> str:
        """Return `replica` if it is reachable, or otherwise the next reachable replica. If none is reachable, return
        `replica`.
        """
        if replica not in self._round.unreachable:
            return replica
        replicas = list(self.context.present_replicas)
        after = replicas.index(replica) if replica in replicas else 0
        return next(
            (other for other in replicas[after:] + replicas[:after] if other not in self._round.unreachable), replica
        )


class ReplicaReader(ClientProcess):
    """Sends each unresponsive replica its final operations again and again, until the replica responds or time runs out."""

    def __init__(
        self,
        context: ClientContext,
        clients: Iterable[ClientProcess],
        operations: Iterable[FinalOperation],
        responsive: Iterable[str],
        timeout_seconds: float,
    ) -> None:
        """Prepare the reader. `clients` lists all clients so far, and `responsive` the replicas that have responded to
        a final read.
        """
        process = first_new_process(context, clients)
        super().__init__(context, process, moves=False)
        self.selector = ReplicaSelector(context.replicas, 0, False, rng_for(context.seed, "backoff", process))
        self.succeeded: list[FinalOperation] = []
        self._pending: dict[str, deque[FinalOperation]] = defaultdict(deque)
        for final in operations:
            self._pending[final.replica].append(final)
        self._responsive = set(responsive)
        self._until = context.now() + timeout_seconds

    def run(self) -> Task[None]:
        pause_seconds = _FIRST_PAUSE_SECONDS
        while True:
            for replica, pending in self._pending.items():
                self.selector.select(replica)
                while pending:
                    if self.context.must_give_up(self._until) or (yield Wait(0.0)):
                        return
                    outcome = yield from self.perform(pending[0].operation)
                    if outcome is None:
                        return
                    if self.context.activity.is_healthy_response(outcome):
                        self._responsive.add(replica)
                    elif replica not in self._responsive or _may_be_down(outcome):
                        break  # otherwise the replica is healthy, and only this operation fails
                    final = pending.popleft()
                    if outcome.type == "ok":
                        self.succeeded.append(final)
            if not any(self._pending.values()) or (yield Wait(pause_seconds)):
                return
            pause_seconds = min(2 * pause_seconds, _MAX_PAUSE_SECONDS)


def _may_be_down(outcome: Outcome) -> bool:
    return is_unreachable(outcome) and not OperationError.parse(outcome.error or "").may_be_client_bug


def used_keys(clients: Iterable[ClientProcess]) -> list[str]:
    """Return every key that the clients have used, ordered from least to most recently used."""
    latest: dict[str, int] = {}
    for client in clients:
        for key, called in client.last_used.items():
            latest[key] = max(called, latest.get(key, 0))
    return sorted(latest, key=lambda key: (latest[key], key))


def first_new_process(context: ClientContext, clients: Iterable[ClientProcess]) -> int:
    return first_unused_process(max((client.process for client in clients), default=0) + 1, context.spec.concurrency)
