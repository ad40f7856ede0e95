"""The logic of a client: it picks an operation and a replica, retries, and records the outcome. This module does no
I/O.

A client is a generator that yields requests and is resumed with their results. Threads can therefore run it against
real replicas, and an event loop against simulated replicas (see `rashomon.harness.engine.runtime`):

    Send("n1", "p5", 8, write)    ->  Outcome.info("no answer within 2 s")
    Wait(0.041)                   ->  False (not stopped)
    Send("n2", "p5", 8, write)    ->  Outcome.ok(None)

`rashomon.harness.systems.client` defines the outcome of a single attempt. The outcome of the operation combines all
attempts:

    any attempt succeeded                    ok
    every attempt certainly had no effect    fail    (the connection was refused, or the replica rejected it)
    anything else                            info    (an attempt without a response may still take effect)

All attempts carry the same `(client, number)`, so that a replica can detect duplicates.

A client appears in the history as a process. An operation with an unknown outcome stays pending forever, so its process
cannot invoke another operation. The client continues under a new process number (see
`rashomon.harness.workloads.pacing`).
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Generator, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple, TypeVar

from rashomon.checking.history.events import AIMED, NEW_RESPONSE, RESENT_WITHOUT_ID, RESPONSE, SERVER_ROLE, Event
from rashomon.checking.history.functions import DELETE, READING
from rashomon.checking.history.new_responses import OutcomeOfDelete, PresumedOutcome
from rashomon.checking.history.operations import TRANSACTION
from rashomon.checking.history.server_roles import OutcomeWithRole
from rashomon.faults.randomness import rng_for
from rashomon.harness.spec.run import ClientsSpec
from rashomon.harness.workloads.outcome_counts import OutcomeCounts
from rashomon.harness.workloads.pacing import Pace, client_of, next_process
from rashomon.harness.workloads.replica_activity import AcknowledgedChange, AimedRead, ReplicaActivity
from rashomon.harness.workloads.replica_selectors import LeaderSelector, ReplicaSelector
from rashomon.harness.workloads.workload import Memory, Workload, keys_of, read_of, written_keys
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome

_FIRST_BACKOFF_OF_TRANSACTIONS_SECONDS = 0.005  # shorter, because healthy databases abort transactions all the time


class Send(NamedTuple):
    """Asks the runtime to send an operation to `replica` once. The task is resumed with the `Outcome`, at the latest
    after the timeout.
    """

    replica: str
    client: str
    number: int
    operation: Operation


class Wait(NamedTuple):
    """Asks the runtime to pause a task. The task is resumed with True if it should stop, and a stop ends the pause early."""

    seconds: float


class Sleep(NamedTuple):
    """Asks the runtime to pause a task for the full duration, even if the task is stopped meanwhile. The task is
    resumed with False.
    """

    seconds: float


Returned = TypeVar("Returned")
Task = Generator[Send | Wait | Sleep, Any, Returned]
"""A generator that yields requests and is resumed with their results. `Returned` is what the task itself returns."""


class Result(NamedTuple):
    """The outcome of an operation after its last attempt."""

    outcome: Outcome
    replica: str
    """The replica that received the last attempt."""
    attempts: int
    was_resent: bool = False
    """Whether an attempt followed one with an unknown outcome."""


BeforeRetry = Callable[[float], Task[bool]]
"""A task that runs before each retry. It gets the backoff in seconds, and returns True to give up instead."""
NextAimedRead = Callable[[Sequence[str], str], AimedRead | None]
"""A function that gets all replicas and that of a client, and returns the read that this client should send, if any."""


def back_off(seconds: float) -> Task[bool]:
    return bool((yield Wait(seconds)))


def never_retry(seconds: float) -> Task[bool]:
    yield from ()
    return True


def send_with_retries(
    selector: ReplicaSelector,
    attempts: int,
    client: str,
    number: int,
    operation: Operation,
    resend_unknown: bool = True,
    on_attempt: Callable[[str, Outcome], None] = lambda replica, outcome: None,
    resend_to: Sequence[str] = (),
    before_retry: BeforeRetry = back_off,
) -> Task[Result]:
    """Send one operation, making at most `attempts` attempts. A stop request prevents further attempts.

    If `resend_unknown` is false, an attempt with an unknown outcome is not retried, because a system without
    deduplication could execute the operation twice. A client that cannot switch replicas does not retry a rejected
    first attempt. After an unknown outcome, the attempts go to the replicas in `resend_to` in turn, if there are any.
    """
    unknown: Outcome | None = None
    replica = selector.replica
    was_resent = False
    for attempt in range(1, attempts + 1):
        was_resent = unknown is not None
        if unknown is not None and replica in resend_to:
            replica = resend_to[(resend_to.index(replica) + 1) % len(resend_to)]
        else:
            replica = selector.replica
        outcome: Outcome = yield Send(replica, client, number, operation)
        selector.record(outcome)
        on_attempt(replica, outcome)
        if outcome.type == "ok":
            return Result(outcome, replica, attempt, was_resent)
        if outcome.type == "info":
            unknown = outcome
            if not resend_unknown:
                break
        if unknown is None and not selector.moves:
            break  # the operation certainly failed, and the same replica would reject it again
        delay_seconds = selector.retry_unknown_delay_seconds() if outcome.type == "info" else selector.delay_seconds()
        if attempt < attempts and (yield from before_retry(delay_seconds)):
            break
        selector.follow_leader()
    return Result(unknown or outcome, replica, attempt, was_resent)


def _further_fields(outcome: Outcome) -> Event:
    """Return what a subclass of `Outcome` adds to the event of a completion."""
    if isinstance(outcome, PresumedOutcome):
        return {NEW_RESPONSE: outcome.response}
    return {SERVER_ROLE: outcome.server_role} if isinstance(outcome, OutcomeWithRole) else {}


def _doubt_empty_delete(outcome: Outcome) -> tuple[Outcome, Event]:
    """Return the outcome of a delete in an eventually consistent store, and the field that quotes its response.

    If it found nothing, it may not have reached the key. Some stores still record a tombstone, so it has not failed either.
    """
    if not isinstance(outcome, OutcomeOfDelete):
        return Outcome.info("the delete returned false") if outcome.result is False else outcome, {}
    if outcome.found_nothing:
        return Outcome.info(f"the delete found nothing ({outcome.text})"), {}
    return outcome, {RESPONSE: outcome.text}


@dataclass
class ClientContext:
    """The settings and state that all clients of a run share."""

    workload: Workload
    spec: ClientsSpec
    replicas: tuple[str, ...]
    seed: int
    append: Callable[[Event], Event]
    """Appends an event to the history and returns it with a `time` field. The field is missing if the history is closed."""
    now: Callable[[], float]
    """Returns the current time in seconds, on the clock that `Wait` uses."""
    outcomes: OutcomeCounts
    resend_unknown: bool = True
    """Whether an operation may be sent again after an attempt with an unknown outcome."""
    leaders: Callable[[], Collection[str]] | None = None
    """Returns the current leaders, for systems where the harness finds the leader for the clients. See `LeaderSelector`."""
    members: Callable[[], Sequence[str]] | None = None
    """Returns the current cluster members, if the membership can change. Clients send operations only to members."""
    activity: ReplicaActivity = field(default_factory=ReplicaActivity)
    delays_retries: bool = True
    """Whether clients delay some retries to test late duplicates. Such delays would distort outages and latency."""
    functions_without_request_id: Collection[str] = ()
    furthest_number: int = 0
    """The highest operation number that a client has planned, including its lag. See `Workload.plan_in_step`."""
    is_cluster_gone: Callable[[], bool] = lambda: False
    """Returns whether all replicas have exited for good after the recovery."""
    is_fault_near: Callable[[], bool] = lambda: False
    aimed_reads: list[NextAimedRead] = field(default_factory=list)
    """The sources of reads that replace planned reads, such as `rashomon.harness.engine.cut_off_reads`."""
    doubts_empty_deletes: bool = False

    def must_give_up(self, deadline: float) -> bool:
        """Return whether a client that waits for a success has to stop trying."""
        return self.now() > deadline or self.is_cluster_gone()

    @property
    def present_replicas(self) -> Sequence[str]:
        """The replicas that clients may currently send operations to."""
        roles = self.activity.roles
        members = self.replicas if self.members is None else self.members()
        if roles is not None and roles.routes_clients:
            return [replica for replica in members if replica not in roles.auxiliaries] or members
        return members


class OperationKind(NamedTuple):
    f: str
    is_read: bool


_UPDATE = OperationKind("second change of a key", False)


class ClientProcess(ABC):
    """A client that has at most one pending operation at a time. `run` may be called only once."""

    resends_elsewhere = False
    """Whether `clients.resend` sends a change to other replicas even if the client is pinned to one."""

    def __init__(self, context: ClientContext, process: int, moves: bool) -> None:
        self.context = context
        self.process = process
        """The client's current process number in the history."""
        self.name = f"client-{process}"
        self.last_used: dict[str, int] = {}
        """Maps each key that the client has used to the invocation time of its latest operation on that key."""
        self.successful_kinds: set[OperationKind] = set()
        self.last_effect_at: dict[OperationKind, int] = {}
        """The invocation time of each kind's last success. A rejected change, such as a false `cas`, does not count."""
        self.changed_keys: set[str] = set()
        """The keys on which the client has made an acknowledged change."""
        self._number = 0
        """The number of operations that the client has sent, across all its process numbers."""
        self._lag = 0
        self._memory: Memory = {}
        self._marks: Event = {}
        """Further fields for the events of the next operation."""
        first = client_of(process, context.spec.concurrency)
        rng = rng_for(context.seed, "backoff", process)
        self.selector = (
            ReplicaSelector(context.replicas, first, moves, rng, context.members)
            if context.leaders is None
            else LeaderSelector(context.replicas, first, rng, context.leaders)
        )

    @abstractmethod
    def run(self) -> Task[None]:
        """Return the task that performs all of this client's operations."""

    def set_up_selectors(self) -> ReplicaSelector:
        """Adapt the backoff to the workload, and return a second selector for operations that may go to any replica."""
        context = self.context
        any_replica = ReplicaSelector(context.replicas, 0, True, rng_for(context.seed, "any replica", self.process))
        if not context.resend_unknown and context.workload.has_transactions():
            for selector in (self.selector, any_replica):
                selector.first_backoff_seconds = _FIRST_BACKOFF_OF_TRANSACTIONS_SECONDS
        return any_replica

    def next_operation(self) -> Operation:
        context = self.context
        workload = self.context.workload
        self._lag = max(self._lag, context.furthest_number - self._number)
        context.furthest_number = self._number + self._lag
        planned = workload.plan_in_step(self.process, self._number, self._lag)
        if workload.keeps_backlog and context.is_fault_near():
            planned = workload.near_fault(planned)
        return workload.bind(planned, self._memory)

    def perform(
        self, operation: Operation, selector: ReplicaSelector | None = None, before_retry: BeforeRetry = back_off
    ) -> Task[Outcome | None]:
        """Send an operation, record it in the history, and return its outcome. Returns None if the history is closed."""
        context = self.context
        selector = selector or self.selector
        selector.delays_retries = context.delays_retries
        selector.follow_leader()
        event = {"process": self.process, **context.workload.as_recorded(operation), **self._marks}
        invoked = context.append({"type": "invoke", **event, "replica": selector.replica})
        if "time" not in invoked:
            return None  # do not send an operation that cannot be recorded
        called: int = invoked["time"]
        is_transaction = operation["f"] == TRANSACTION
        self.last_used |= dict.fromkeys(keys_of(operation), called)
        # An aborted transaction is not retried. The next transaction writes new values.
        attempts = 1 if is_transaction and not context.resend_unknown else context.spec.attempts
        number, self._number = self._number, self._number + 1

        def on_attempt(replica: str, outcome: Outcome) -> None:
            self.record_attempt(replica, outcome, called)
            self._show_role(replica, operation, outcome)
            self._record_failed_change(replica, operation, outcome, called)

        rotates = context.spec.resend and self.resends_elsewhere and not selector.moves
        resend_to = context.present_replicas if rotates and not context.workload.is_read(operation) else ()
        result = yield from send_with_retries(
            selector,
            attempts,
            f"p{self.process}",
            number,
            operation,
            context.resend_unknown,
            on_attempt,
            resend_to,
            before_retry,
        )
        outcome = result.outcome
        fields = _further_fields(result.outcome)
        if context.doubts_empty_deletes and operation["f"] == DELETE and not fields:
            outcome, fields = _doubt_empty_delete(outcome)
        if outcome.result is not None:
            outcome = outcome._replace(result=context.workload.recorded_result(operation, outcome.result))
        completion = {"type": outcome.type, **event, "replica": result.replica}
        if outcome.type != "ok":
            completion["error"] = outcome.error
        elif outcome.result is not None or operation["f"] == "read":
            completion["result"] = outcome.result
        completion |= fields
        if result.attempts > 1:
            completion["attempts"] = result.attempts
        lacks_id = result.was_resent and operation["f"] in context.functions_without_request_id
        if lacks_id and not context.workload.is_read(operation):
            completion[RESENT_WITHOUT_ID] = True
        completed = context.append(completion)
        if "time" not in completed:
            return None
        context.outcomes.add(outcome, called, completed["time"], operation["f"])
        if outcome.type == "ok":
            context.workload.observe(operation, outcome.result, self._memory)
            self.successful_kinds.update(kinds := self.kinds_of(operation))
            if kinds[0].is_read or outcome.result is not False:
                self.last_effect_at[kinds[0]] = called
            if not kinds[0].is_read and outcome.result is not False:
                for key in written_keys(operation):
                    self.changed_keys.add(key)
                    change = AcknowledgedChange(completed["time"], called, key)
                    context.activity.record_change(result.replica, change, context.workload.is_resting(key))
        elif outcome.type == "info":
            self.continue_as(next_process(self.process, context.spec.concurrency))
        return outcome

    def perform_aimed(self, read: Operation, aimed: AimedRead) -> Task[Outcome | None]:
        """Send a read once, to a replica that does not become the client's own."""
        selector = ReplicaSelector([aimed.replica], 0, False, rng_for(self.context.seed, "aimed read", self.process))
        self._marks = {AIMED: True}
        outcome = yield from self.perform(read, selector, never_retry)
        self._marks = {}
        if outcome and aimed.on_outcome:
            aimed.on_outcome(outcome)
        return outcome

    def kinds_of(self, operation: Operation) -> tuple[OperationKind, ...]:
        """Return the kind of an operation, and a second kind if it changes a key that this client has changed before."""
        kind = OperationKind(operation["f"], self.context.workload.is_read(operation))
        return (kind,) if kind.is_read or self.changed_keys.isdisjoint(written_keys(operation)) else (kind, _UPDATE)

    def record_attempt(self, replica: str, outcome: Outcome, called: int) -> None:
        """Record a replica's response to one attempt of an operation. `called` is the operation's invocation time."""
        self.context.activity.record(replica, outcome, called)

    def _record_failed_change(self, replica: str, operation: Operation, outcome: Outcome, called: int) -> None:
        if outcome.type != "ok" and not self.context.workload.is_read(operation):
            self.context.activity.record_failed_change(replica, outcome, called)

    def _show_role(self, replica: str, operation: Operation, outcome: Outcome) -> None:
        if (roles := self.context.activity.roles) is None:
            return
        is_write = not self.context.workload.is_read(operation)
        may_change_nothing = operation["f"] in (DELETE, *READING) or outcome.result is False  # a follower may say so
        if not (is_write and may_change_nothing):
            roles.record(replica, is_write, outcome)

    def continue_as(self, process: int) -> None:
        """Continue under a new process number, and forget the results of earlier operations."""
        self.process = process
        self._memory = {}


class WorkloadClient(ClientProcess):
    """Sends the workload's operations at the configured rate until it is stopped."""

    resends_elsewhere = True
    is_dedicated_reader = False

    def __init__(self, context: ClientContext, process: int, pace: Pace, first_number: int = 0) -> None:
        super().__init__(context, process, moves=context.spec.mode == "leader")
        self._number = first_number
        self._pace = pace
        self._any_replica = self.set_up_selectors()

    def run(self) -> Task[None]:
        now = self.context.now
        client = client_of(self.process, self.context.spec.concurrency)
        turn = -1
        began = now()
        self.selector.is_sticky = lambda: self._pace.burst(client, now() - began) is not None
        home = self.selector.replica
        roles = self.context.activity.roles
        while True:
            next_turn = self._pace.next_turn(client, turn, now() - began)
            turn = next_turn.number
            operation = self.next_operation()
            selector = self.selector
            if self.selector.moves and self.context.workload.asks_any_replica(operation):
                selector = self._any_replica
                replicas = self.context.present_replicas
                selector.select(replicas[(client + turn) % len(replicas)])
            wait_seconds = max(0.0, next_turn.seconds - (now() - began), selector.delay_seconds())
            if (yield Wait(wait_seconds)):
                return
            if roles is not None and roles.routes_clients:
                is_write = not (self.is_dedicated_reader or self.context.workload.is_read(operation))
                selector.select(roles.route(home, client, self._number, is_write, self.is_dedicated_reader))
            if (yield from self._aim(operation) or self.perform(operation, selector)) is None:
                return

    def _aim(self, planned: Operation) -> Task[Outcome | None] | None:
        """Return the task that replaces a planned read with an aimed read, or None."""
        context = self.context
        if self.is_dedicated_reader or not context.workload.is_read(planned):
            return None
        for next_read in context.aimed_reads:
            aimed = next_read(context.present_replicas, self.selector.replica)
            if aimed and (read := read_of(context.workload, aimed.key)):
                return self.perform_aimed(read, aimed)
        return None
