"""What a client does: which operation it sends next, to which replica, how often, and what the outcome is. No I/O, no clock.

A client is a generator. It yields requests, and is resumed with their results, so that threads can run it against real
replicas and an event loop against simulated ones (`rashomon.harness.engine.runtime`):

    Send("n1", "p5", 8, write)    ->  Outcome.info("no answer within 2 s")
    Wait(0.041)                   ->  False (not stopped)
    Send("n2", "p5", 8, write)    ->  Outcome.ok(None)

The outcome of an operation follows from the outcomes of its attempts (for these see `harness/systems/client.py`):

    any attempt ok                           ok
    every attempt certainly had no effect    fail    (connection refused, or the replica said so)
    anything else                            info    (a lost attempt may still take effect)

All attempts carry the same `(client, number)`, so that a replica can recognize a repetition.

In histories a client is a process. After an operation with an unknown outcome a process may not go on, since nobody knows
what it has done: the client continues under the next number (`rashomon.harness.workloads.pacing`).
"""

from __future__ import annotations

import random
import threading
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Collection, Generator, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple, TypeVar

from rashomon.faults.randomness import rng_for
from rashomon.harness.history.events import Event
from rashomon.harness.history.operation_errors import is_connect_failure
from rashomon.harness.history.operations import TRANSACTION
from rashomon.harness.spec import ClientsSpec
from rashomon.harness.workloads.pacing import Pace, client_of, next_process
from rashomon.harness.workloads.replica_activity import ReplicaActivity
from rashomon.harness.workloads.workload import Memory, Workload, keys_of
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome

_FIRST_BACKOFF_SECONDS = 0.05  # doubled with every further failure in a row
_FIRST_BACKOFF_OF_TRANSACTIONS_SECONDS = 0.005  # databases refuse them all the time, and have answered then
_MAX_BACKOFF_SECONDS = 0.25
_FIRST_CONNECT_BACKOFF_SECONDS = 0.25
_MAX_CONNECT_BACKOFF_SECONDS = 1.0
_LATE_REPETITIONS = 0.2  # share of the repetitions after an unknown outcome that come when the cluster has long gone on
_LATE_SECONDS = (0.5, 3.0)


class Send(NamedTuple):
    """Send the operation to `replica` once. Result: its `Outcome`, at the latest when the timeout expires."""

    replica: str
    client: str
    number: int
    operation: Operation


class Wait(NamedTuple):
    """Let time pass. Result: whether to stop. Stopping also ends the wait early."""

    seconds: float


class Sleep(NamedTuple):
    """Let time pass, which stopping doesn't end early. Result: False."""

    seconds: float


Returned = TypeVar("Returned")
Task = Generator[Send | Wait | Sleep, Any, Returned]
"""A generator that yields requests and is resumed with their results. `Returned` is what the task itself returns."""


class ReplicaSelector:
    """Chooses the replica for the next attempt, and the delay before it."""

    def __init__(
        self,
        replicas: Sequence[str],
        first: int,
        moves: bool,
        rng: random.Random,
        members: Callable[[], Sequence[str]] | None = None,
    ) -> None:
        """Start with the replica at index `first`. With `moves` it changes after a failure, else it stays.

        `members` returns the replicas that may be chosen now, if these change. Only a leader hint may name another one.
        """
        self._replicas = replicas
        self._first = first
        self._members = members
        self._index = first % len(replicas)
        self._selected: str | None = None
        """The replica that was named for this client, if one was."""
        if members is not None:
            self._select_member(first)
        self._rng = rng
        self.moves = moves
        self.first_backoff_seconds = _FIRST_BACKOFF_SECONDS
        self._failures = 0
        """How many attempts have failed since the last success."""
        self._unconnected = 0
        """How many attempts in a row, up to the last one, could not connect."""
        self._hinted = False
        """Whether the present replica was named as leader by the one before."""
        self.stays: Callable[[], bool] = lambda: False
        """Returns whether it keeps its replica for now, also after a failure, unless that names the leader."""

    @property
    def replica(self) -> str:
        return self._replicas[self._index]

    def select(self, replica: str) -> None:
        self._index = self._replicas.index(replica)
        self._selected = replica

    def record(self, outcome: Outcome) -> None:
        """Update the choice after an attempt. After a failure: follow the leader hint, else take the next replica."""
        self._unconnected = self._unconnected + 1 if is_connect_failure(outcome.error) else 0
        if outcome.type == "ok":
            self._failures = 0
            return
        self._failures += 1
        self._hinted = False
        if not self.moves:
            return
        hint = outcome.leader
        if hint is not None and hint in self._replicas and hint != self.replica:
            self._hinted = True
            self.select(hint)
        elif not self.stays():
            self._index = (self._index + 1) % len(self._replicas)
            if self._members is not None and self.replica not in (members := self._members()):
                self.select(next((other for other in self._replicas[self._index :] if other in members), members[0]))

    def delay_seconds(self) -> float:
        """Return how long to wait before the next attempt: longer after each failure, not at all after a first leader hint.

        Clients that can't connect wait longest, and each for another time: opening connections may be so much work for a
        service that it can't do it for all of them at once.
        """
        if self._unconnected:
            backoff = _FIRST_CONNECT_BACKOFF_SECONDS * 2.0 ** min(self._unconnected - 1, 8)
            return min(_MAX_CONNECT_BACKOFF_SECONDS, backoff) * self._rng.random()
        if self._failures == 0 or (self._failures == 1 and self._hinted):
            return 0.0
        backoff = self.first_backoff_seconds * 2.0 ** min(self._failures - 1, 8)
        return min(_MAX_BACKOFF_SECONDS, backoff) * self._rng.uniform(0.5, 1.0)

    def repetition_delay_seconds(self) -> float:
        """Return how long to wait before the operation is sent again though it may have been executed: sometimes long."""
        return self._rng.uniform(*_LATE_SECONDS) if self._rng.random() < _LATE_REPETITIONS else self.delay_seconds()

    def follow_leader(self) -> None:
        """Change to the leader, if the harness has to find it. To be called before each attempt.

        A client that stays with its replica changes only if that is no member any more, and returns when it is one again.
        """
        if self._members is not None and not self.moves:
            self._select_member(self._first)

    def _select_member(self, number: int) -> None:
        """Take the replica that was selected if it is a member, else one by the client's number: so all get as many clients."""
        assert self._members is not None
        members = self._members()
        replica = self._selected if self._selected in members else members[number % len(members)]
        self._index = self._replicas.index(replica)


class LeaderSelector(ReplicaSelector):
    """Chooses the leader, for systems whose replicas don't name it to clients: the harness asks them for their roles.

        one leader         every client uses it, also after a failure
        several leaders    a client stays with its own, and takes the next one after a failure: each may lead other keys
        no leader known    a client stays where it is: another replica might answer reads from an old copy

    The harness asks about twice a second. So for a moment after a change, clients still use the former leader.
    """

    def __init__(
        self, replicas: Sequence[str], first: int, rng: random.Random, leaders: Callable[[], Collection[str]]
    ) -> None:
        """`leaders` returns the replicas that lead now, as far as they are known."""
        super().__init__(replicas, first, True, rng)
        self._leaders = leaders

    def record(self, outcome: Outcome) -> None:
        index = self._index
        super().record(outcome)
        self._index = index
        if outcome.type != "ok":
            self._select_next_leader()

    def follow_leader(self) -> None:
        if self.replica not in self._leaders():
            self._select_next_leader()

    def _select_next_leader(self) -> None:
        """Take the next leader in the order of the replicas; stay if there is no other."""
        if self.stays():
            return
        leaders, after = self._leaders(), self._index + 1
        others = (*self._replicas[after:], *self._replicas[: self._index])
        self.select(next((replica for replica in others if replica in leaders), self.replica))


class Result(NamedTuple):
    """The outcome of an operation after its last attempt."""

    outcome: Outcome
    replica: str
    """Where the last attempt was sent."""
    attempts: int


def send_with_retries(
    selector: ReplicaSelector,
    attempts: int,
    client: str,
    number: int,
    operation: Operation,
    resend_unknown: bool = True,
    on_attempt: Callable[[str, Outcome], None] = lambda replica, outcome: None,
) -> Task[Result]:
    """Send one operation, at most `attempts` times. Stopping prevents further attempts.

    Without `resend_unknown`, an attempt with an unknown outcome is the last one: a system that doesn't recognize repetitions
    could execute the operation twice.
    """
    unknown: Outcome | None = None
    for attempt in range(1, attempts + 1):
        replica = selector.replica
        outcome: Outcome = yield Send(replica, client, number, operation)
        selector.record(outcome)
        on_attempt(replica, outcome)
        if outcome.type == "ok":
            return Result(outcome, replica, attempt)
        if outcome.type == "info":
            unknown = outcome
            if not resend_unknown:
                break
        if unknown is None and not selector.moves:
            break  # the operation failed for certain, and the same replica would refuse it again
        delay_seconds = selector.repetition_delay_seconds() if outcome.type == "info" else selector.delay_seconds()
        if attempt < attempts and (yield Wait(delay_seconds)):
            break
        selector.follow_leader()
    return Result(unknown or outcome, replica, attempt)


class OutcomeCounts:
    """Counts operations by outcome, and notes when they succeeded. Thread-safe. Times are nanoseconds since the run began."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._counts: Counter[str] = Counter()
        self.first_ok_at: int | None = None
        self.last_ok_at = 0
        self.last_return_at: int | None = None
        self.recovered_at: int | None = None
        """When the first operation succeeded that was sent after the time given to `watch_for_recovery`."""
        self.last_failure_at = 0
        """When the last operation returned without success that was sent after that time."""
        self._errors: Counter[str] = Counter()
        """The errors of these operations."""
        self._healed_at: int | None = None

    def add(self, outcome: Outcome, called: int, returned: int) -> None:
        with self._lock:
            self._counts[outcome.type] += 1
            self.last_return_at = returned
            if outcome.type == "ok":
                self.first_ok_at = returned if self.first_ok_at is None else self.first_ok_at
                self.last_ok_at = returned
            if self._healed_at is not None and called > self._healed_at:
                if outcome.type != "ok":
                    self.last_failure_at = returned
                    self._errors[" ".join((outcome.error or "no reason given").split())] += 1
                elif self.recovered_at is None:
                    self.recovered_at = returned

    def watch_for_recovery(self, healed_at: int) -> None:
        """Set `recovered_at` anew, by the operations that are sent after `healed_at`."""
        with self._lock:
            self._healed_at = healed_at
            self.recovered_at = None
            self._errors.clear()

    def commonest_error(self) -> str | None:
        """Return how most operations ended that were sent after the time given to `watch_for_recovery`; None if none failed."""
        with self._lock:
            if not self._errors:
                return None
            (error, count), total = self._errors.most_common(1)[0], self._errors.total()
        return f"{'each' if count == total else count} of {total} operations ended with: {error}"

    def counts(self) -> dict[str, int]:
        with self._lock:
            return {outcome: self._counts[outcome] for outcome in ("ok", "fail", "info")}


@dataclass
class ClientContext:
    """What all clients of a run share."""

    workload: Workload
    spec: ClientsSpec
    replicas: tuple[str, ...]
    seed: int
    append: Callable[[Event], Event]
    """Records an event, and returns it with its `time`; without, if the history takes no more events."""
    now: Callable[[], float]
    """Seconds, on the clock of `Wait`."""
    outcomes: OutcomeCounts
    resend_unknown: bool = True
    """Whether an operation may be sent again after an attempt with an unknown outcome."""
    leaders: Callable[[], Collection[str]] | None = None
    """Returns the replicas that lead, if the harness has to find them for the clients: see `LeaderSelector`."""
    members: Callable[[], Sequence[str]] | None = None
    """Returns the replicas that are members now, if these change: only they are sent operations."""
    activity: ReplicaActivity = field(default_factory=ReplicaActivity)

    @property
    def present_replicas(self) -> Sequence[str]:
        """The replicas that are sent operations now."""
        return self.replicas if self.members is None else self.members()


class ClientProcess(ABC):
    """One client, with one operation open at a time. `run` may be called once."""

    def __init__(self, context: ClientContext, process: int, moves: bool) -> None:
        self.context = context
        self.process = process
        """Its present process number in the history."""
        self.name = f"client-{process}"
        self.last_used: dict[str, int] = {}
        """When each key was last operated on."""
        self._number = 0
        """How many operations it has sent, under all its process numbers."""
        self._memory: Memory = {}
        first = client_of(process, context.spec.concurrency)
        rng = rng_for(context.seed, "backoff", process)
        self.selector = (
            ReplicaSelector(context.replicas, first, moves, rng, context.members)
            if context.leaders is None
            else LeaderSelector(context.replicas, first, rng, context.leaders)
        )

    @abstractmethod
    def run(self) -> Task[None]:
        """Everything that the client does."""

    def next_operation(self) -> Operation:
        workload = self.context.workload
        return workload.bind(workload.plan(self.process, self._number), self._memory)

    def perform(self, operation: Operation, selector: ReplicaSelector | None = None) -> Task[Outcome | None]:
        """Send an operation and record it in the history. Returns None if the history takes no more events."""
        context, selector = self.context, selector or self.selector
        selector.follow_leader()
        event = {"process": self.process, **operation}
        invoked = context.append({"type": "invoke", **event, "replica": selector.replica})
        if "time" not in invoked:
            return None  # never sent: a history must not leave out what was done
        called: int = invoked["time"]
        is_transaction = operation["f"] == TRANSACTION
        self.last_used |= dict.fromkeys(keys_of(operation), called)
        # A transaction that a database has refused is not sent again: the next one has new values.
        attempts = 1 if is_transaction and not context.resend_unknown else context.spec.attempts
        number, self._number = self._number, self._number + 1
        on_attempt = partial(self.record_attempt, called=called)
        result = yield from send_with_retries(
            selector, attempts, f"p{self.process}", number, operation, context.resend_unknown, on_attempt
        )
        outcome = result.outcome
        completion = {"type": outcome.type, **event, "replica": result.replica}
        if outcome.type != "ok":
            completion["error"] = outcome.error
        elif outcome.result is not None or operation["f"] == "read":
            completion["result"] = outcome.result
        if result.attempts > 1:
            completion["attempts"] = result.attempts
        completed = context.append(completion)
        if "time" not in completed:
            return None
        context.outcomes.add(outcome, called, completed["time"])
        if outcome.type == "ok":
            context.workload.observe(operation, outcome.result, self._memory)
        elif outcome.type == "info":
            self.continue_as(next_process(self.process, context.spec.concurrency))
        return outcome

    def record_attempt(self, replica: str, outcome: Outcome, called: int) -> None:
        """Note how a replica responded to one attempt of the operation that was called at this time."""
        self.context.activity.record(replica, outcome, called)

    def continue_as(self, process: int) -> None:
        """Go on under another number in the history, without the memory of earlier results."""
        self.process = process
        self._memory = {}


class WorkloadClient(ClientProcess):
    """Sends the operations that the workload plans, at the pace of the run, until it is stopped."""

    def __init__(self, context: ClientContext, process: int, pace: Pace) -> None:
        super().__init__(context, process, moves=context.spec.mode == "leader")
        self._pace = pace
        self._any_replica = ReplicaSelector(context.replicas, 0, True, rng_for(context.seed, "any replica", process))
        """For operations that may be sent to any replica: they take turns."""
        if not context.resend_unknown and context.workload.has_transactions():
            for selector in (self.selector, self._any_replica):
                selector.first_backoff_seconds = _FIRST_BACKOFF_OF_TRANSACTIONS_SECONDS

    def run(self) -> Task[None]:
        now = self.context.now
        client, turn, began = self.process, -1, now()
        self.selector.stays = lambda: self._pace.burst(client, now() - began) is not None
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
            if (yield from self.perform(operation, selector)) is None:
                return
