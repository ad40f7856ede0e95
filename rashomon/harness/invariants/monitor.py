"""Passes the replicas' actions to their protocol's invariants, and checks the invariants that apply to every protocol.

This module also checks that no request is executed twice, for any protocol, by watching each replica's state machine.

A state machine sees operations and their effects, but not the requests that they came from. The check therefore allows
an operation to be executed as many times as there are requests that contain it. When a state machine is restored from a
snapshot, its counts start again from zero, because the operations in the snapshot are unknown.
"""

from __future__ import annotations

import traceback
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence, Set
from contextlib import contextmanager
from copy import deepcopy
from dataclasses import replace
from functools import partial, wraps
from pathlib import Path
from typing import Any

from rashomon.checking.checkers.models.model import Model
from rashomon.harness.invariants.declaration import InvariantsBug, invariants_of
from rashomon.harness.invariants.invariants import Invariants, InvariantsContext, ReplicaClocks, RequestId
from rashomon.harness.invariants.observations import InvariantChecker
from rashomon.harness.invariants.replicated_log import LogInvariants
from rashomon.harness.invariants.service import ModelVerifier
from rashomon.harness.mappings import without_keys
from rashomon.node.codec import copy, decode, encode
from rashomon.node.consistency import ConsistencyLevel
from rashomon.node.describe import describe_value
from rashomon.node.machine import Executed, Machine, Operation
from rashomon.node.observations import Agreed
from rashomon.node.protocol import ADMINISTRATOR, Message, Outcome, Protocol, Record, Request, Status

RecordedAction = tuple[str, str, Any, Any]
"""One action of a replica, as a tuple in one of these forms:

    ("append", "", record, None)
    ("compact", "", list of all records, None)
    ("send", peer, message, message type)
    ("reply", "", request, (outcome, last applied log position))

Records and messages may be given either as JSON or as decoded values.
"""


ONE_RESULT = "a request has one result for ever"
REJECTED = "a request that was refused is never executed"
RECOVERED = "after a restart the state is what it was"

FORMAT_ERRORS = (KeyError, TypeError, ValueError, IndexError, AttributeError)
"""The exceptions that built-in invariants raise when a protocol subclass has changed the format of a message or record."""

ONCE = "a request is executed once"

_MAX_PENDING_EFFECTS = 100  # effects that were computed but not applied; a protocol may discard them


class InvariantMonitor:
    """Checks the actions of one cluster's replicas against the protocol's invariants and the generic invariants."""

    def __init__(
        self,
        protocol: type[Protocol],
        machine: type[Machine],
        options: Any,
        replicas: Sequence[str],
        checker: InvariantChecker,
        model: Model | None = None,
        first_members: Sequence[str] | None = None,
    ) -> None:
        """`model` specifies the results that the state machine must return. Without it, replicas are only compared with
        each other.

        `first_members` are the initial members of the cluster. None means all replicas.
        """
        self.checker = checker
        self.clocks = ReplicaClocks()
        self._max_drift: float | None = getattr(options, "max_drift", None)
        self._time_ns = 0
        declared = invariants_of(protocol)
        context = InvariantsContext(
            protocol,
            machine,
            options,
            tuple(replicas),
            tuple(replicas if first_members is None else first_members),
            self._add_violation,
            self._add_state,
            None if model is None else ModelVerifier(model),
            self.clocks,
        )
        self.invariants = declared(context) if is_builtin(declared) else GuardedInvariants(declared, context)
        if model is None:
            checker.remark = f"{machine.name} has no model, so replicas were only compared with each other"
        self.checks_records = declared is not Invariants
        """Whether the protocol declares its own invariants, so that its records and messages must be passed to this
        monitor.
        """
        self.messages = frozenset(declared.messages)
        self.received_messages = frozenset(declared.received_messages)
        self._broadcasts = frozenset(declared.broadcasts)
        self.catches_up = declared.catches_up
        self.executions: Executions | None = None
        """Detects requests that are executed twice.

        It is None if the invariants replay the log themselves, or if the protocol is neither linearizable nor causal.
        """
        level = ConsistencyLevel.parse(protocol.consistency)
        if not issubclass(declared, LogInvariants) and level in (
            ConsistencyLevel.LINEARIZABLE,
            ConsistencyLevel.CAUSAL,
        ):
            self.executions = Executions(machine, self._add_violation)
        self.unreadable = 0
        """The number of records and messages that the invariants could not read because of an unexpected format."""
        self._is_query = machine.is_query
        self._results: dict[RequestId, tuple[Any, str]] = {}
        """The result of each write request, with the first replica that returned it, by `(client, sequence)`."""
        self._pending_attempts: Counter[RequestId] = Counter()
        """The number of attempts of each request that have been sent and have no outcome yet."""
        self._undecided: set[RequestId] = set()
        """The requests for which at least one attempt ended with `ok` or an unknown outcome, so they may have been
        executed.
        """
        self._rejected: dict[RequestId, tuple[str, str]] = {}
        """The replica that rejected each request with `fail`, and the error that it gave."""
        self._stopped: dict[str, tuple[Status, Any]] = {}
        """The last status and client table of each stopped replica whose state was fully durable and applied."""
        self.killed_by_liveness_test: set[str] = set()
        """The replicas that the simulator's liveness test has killed, as opposed to a fault of the campaign."""

    def use_clocks(self, read: Callable[[str], float], answers_alone: Callable[[str, Any, float], bool]) -> None:
        """Give the invariants access to the replicas' clocks, which only a simulation knows."""
        self.clocks.read = read
        self.clocks.answers_alone = answers_alone

    def clock_changed(self, replica: str, jumps: bool, rate: float) -> None:
        """Record that a replica's clock has jumped, or runs at the given rate from now on."""
        if self._max_drift is not None and (jumps or abs(rate - 1.0) > self._max_drift + 1e-9):
            self.clocks.are_faulty = True

    def raise_if_buggy(self) -> None:
        """Raise `InvariantsBug` if a user's invariants have raised an exception. Call this before using any result."""
        if isinstance(self.invariants, GuardedInvariants) and self.invariants.bug is not None:
            raise self.invariants.bug

    def start(self, time_ns: int, replica: str, records: Sequence[Record]) -> None:
        """Notify the invariants that a replica is starting with these records in its journal."""
        self._time_ns = time_ns
        try:
            self.invariants.on_start(replica, records)
        except FORMAT_ERRORS:
            self.unreadable += 1

    def check_actions(
        self, time_ns: int, replica: str, actions: Iterable[RecordedAction], acted_at: float = 0.0
    ) -> None:
        """Check, in order, the actions that a replica took in one turn, which is one round of handling events.

        Call this after the turn's records are on disk and before its messages and replies are sent. `acted_at` is the
        value of `ReplicaClocks.read` at the start of the turn.
        """
        if self.checker.void_reason is not None:
            return
        self._time_ns = time_ns
        invariants = self.invariants
        last = None
        self.clocks.acted_at = acted_at
        for kind, peer, content, details in actions:
            try:
                if kind == "send":
                    if details not in self.messages:
                        continue
                    if details in self._broadcasts:
                        if content == last:
                            continue
                        last = content
                    invariants.on_message(replica, peer, details, _value(content))
                elif kind == "append":
                    invariants.on_record(replica, _value(content))
                elif kind == "reply":
                    if content.client == ADMINISTRATOR:  # a membership change is not an operation
                        continue
                    self._check_same_result(replica, content, details[0])
                    invariants.on_reply(replica, content, *details)
                else:
                    invariants.on_compact(replica, [_value(text) for text in content])
            except FORMAT_ERRORS:
                self.unreadable += 1

    def receive(self, replica: str, sender: str, message: Message, sent_at: float) -> None:
        """Notify the invariants that a replica is handling a message. `sent_at` is the send time on the receiver's clock."""
        try:
            self.invariants.on_receive(replica, sender, message, sent_at)
        except FORMAT_ERRORS:
            self.unreadable += 1

    def request(self, replica: str, request: Request) -> None:
        """Notify the invariants that a client's request has reached a replica."""
        self.invariants.on_request(replica, request)
        if self.executions is not None:
            self.executions.on_request(request)

    def _check_same_result(self, replica: str, request: Request, outcome: Outcome) -> None:
        """Check that a retried write gets the same result as before. A different result suggests that it was executed
        twice.
        """
        if outcome.type != "ok" or self._is_query(request.operation):
            return
        result, first = self._results.setdefault(request.id, (outcome.result, replica))
        if result != outcome.result and copy(result) != copy(outcome.result):
            self._add_violation(
                ONE_RESULT,
                f"Request {request.sequence} of {request.client} got a different result when it was retried.\n"
                f"{first} first returned {describe_value(result)}.\n"
                f"{replica} later returned {describe_value(outcome.result)}.",
                *dict.fromkeys((first, replica)),
            )

    # ---- rejected requests

    def sent(self, client: str, sequence: int) -> None:
        """Record that a client has sent one attempt of a request. The attempt may be executed unless a later call of
        `ended` reports that it was rejected.
        """
        self._pending_attempts[client, sequence] += 1

    def ended(self, replica: str, client: str, sequence: int, outcome: Outcome) -> None:
        """Record the outcome that a client received for one attempt of a request."""
        request = (client, sequence)
        self._pending_attempts[request] -= 1
        if outcome.type == "fail":
            self._rejected[request] = (replica, outcome.error or "no reason")
        else:
            self._undecided.add(request)

    def end_run(self, time_ns: int) -> None:
        """Check at the end of the run that no request was executed although every attempt was rejected."""
        if self.checker.void_reason is not None:
            return
        self._time_ns, executed = time_ns, self.invariants.executed()
        for request, (replica, reason) in self._rejected.items():
            if request in executed and request not in self._undecided and not self._pending_attempts[request]:
                self._add_violation(
                    REJECTED,
                    "A request was executed although the client was told that it had failed.\n"
                    f"{replica} rejected request {request[1]} of {request[0]} with this error: {reason}.",
                    replica,
                )
                return

    # ---- restarts

    def wiped(self, time_ns: int, replica: str, is_newcomer: bool) -> None:
        """Record that a stopped replica has lost its disk. `is_newcomer` says whether it will return as a new member."""
        self.stopped(replica, None)
        self.checker.wiped(time_ns, replica, is_newcomer)
        if is_newcomer:
            self.invariants.on_wipe(replica)

    def stopped(self, replica: str, status: Status | None, clients: Callable[[], Any] = lambda: None) -> None:
        """Record that a replica was killed, so that `recovered` can compare its state after the restart.

        `status` is the replica's last status, or None if part of its state was not yet on disk. `clients` returns a
        copy of its client table, if it has one.
        """
        if status is None or status["log_index"] != status["commit_index"]:
            self._stopped.pop(replica, None)
        else:
            self._stopped[replica] = status, clients()

    def remembers(self, replica: str) -> bool:
        """Return whether `stopped` has saved a state of this replica that `recovered` can compare with."""
        return replica in self._stopped

    def recovered(
        self,
        time_ns: int,
        replica: str,
        status: Status,
        clients: Callable[[], Any] = lambda: None,
        after_compaction: bool = False,
    ) -> None:
        """Check that a replica has recovered the state and the client table that `stopped` saved.

        The check applies only if the log is equally long and fully applied both times. A shorter log is allowed, because a
        protocol may fetch the missing entries from its peers. With `after_compaction`, the replica was not really restarted:
        `status` and `clients` belong to a copy that was recovered from the compacted journal.
        """
        before, clients_before = self._stopped.pop(replica, (None, None))
        if before is None or self.checker.void_reason is not None:
            return
        if not before["log_index"] == status["log_index"] == status["commit_index"]:
            return
        if before["digest"] != status["digest"]:
            part = "state"
            old, new = (describe_value(report["digest"], "state-digest") for report in (before, status))
        elif clients_before != (clients_now := clients()):
            part = "client table"
            old, new = (f"this client table: {describe_value(table)}" for table in (clients_before, clients_now))
        else:
            return
        self._time_ns = time_ns
        self._add_violation(RECOVERED, self._describe_recovery(replica, part, old, new, after_compaction), replica)

    def _describe_recovery(self, replica: str, part: str, old: str, new: str, after_compaction: bool) -> str:
        """Describe a recovery that changed the state or the client table: what differs, why it ran, and how to fix it."""
        if after_compaction:
            return (
                f"{replica} would have a different {part} if it restarted from its compacted journal.\n"
                f"When it compacted the journal, it had {old}.\n"
                f"A copy that Rashomon recovered from the new journal had {new}.\n"
                f"To fix this, include the whole {part} in the records for `io.compact`, and restore it in `recover`."
            )
        lines = [
            f"{replica} had a different {part} after a restart than before it.",
            f"Before the restart it had {old}.",
            f"After the restart it had {new}.",
            f"To fix this, write every change of the {part} to disk with `io.append`, and restore it in `recover`.",
        ]
        if replica in self.killed_by_liveness_test:
            lines += [
                "This restart was not a fault of the campaign. At the end of a simulated run, Rashomon kills a minority "
                "of the replicas to test that the others still make progress, and then restarts them.",
                'If the protocol needs all replicas to make progress, set `progresses_with = "all"` in its class. '
                "To skip the test, set `simulation: {liveness_seconds: 0}` in the campaign.",
            ]
        return "\n".join(lines)

    def _add_violation(self, invariant: str, sentence: str, *replicas: str) -> None:
        self.checker.add_violation(invariant, sentence, self._time_ns, *replicas)

    def _add_state(self, replica: str, state: Agreed) -> None:
        self.checker.observe(self._time_ns, replica, [state])


def _value(text: Any) -> Any:
    return decode(text) if isinstance(text, bytes | str) else text


class Executions:
    """Counts the requests that contain each operation, and creates state machines that report every execution."""

    def __init__(self, machine: type[Machine], violated: Callable[..., None]) -> None:
        self._machine = _watched(machine)
        self._violated = violated
        self._requests: dict[bytes, set[RequestId]] = {}
        """The requests, as `(client, sequence)`, that contain each encoded operation."""
        self.operation_by_effect: dict[bytes, bytes | None] = {}
        """The encoded operation that produced each encoded effect, or None if several operations produced that effect."""

    def make_machine(self, replica: str) -> Machine:
        machine = self._machine()
        machine._watcher = _MachineWatcher(self, replica)  # type: ignore[attr-defined]
        return machine

    def on_request(self, request: Request) -> None:
        """Record that a request has reached a replica."""
        self._requests.setdefault(encode(request.operation), set()).add(request.id)

    def check(self, replica: str, operation: Operation, text: bytes, times: int) -> None:
        requests = len(self._requests.get(text, ()))
        if 0 < requests < times:
            sent = "one request" if requests == 1 else f"{requests} requests"
            self._violated(
                ONCE,
                f"{replica} executed a request more than once.\n"
                f"Clients sent {sent} with the operation {describe_value(operation)}.\n"
                f"{replica} executed this operation {times} times.",
                replica,
            )


class _MachineWatcher:
    """Counts the operations that one replica's state machine is known to have applied."""

    def __init__(self, executions: Executions, replica: str) -> None:
        self._executions = executions
        self._replica = replica
        self._pending_effects: dict[int, tuple[Any, Operation, bytes]] = {}
        """The effects that this state machine has computed but not yet applied.

        They are keyed by `id()`, because an equal effect may also arrive from another replica.
        """
        self._execution_counts: Counter[bytes] = Counter()
        """The number of times that each encoded operation was executed."""

    def on_execute(self, operation: Operation, effect: Any) -> None:
        encoded = encode(operation)
        known = self._executions.operation_by_effect
        encoded_effect = encode(effect)
        if known.setdefault(encoded_effect, encoded) != encoded:
            known[encoded_effect] = None
        self._pending_effects[id(effect)] = (effect, operation, encoded)
        if len(self._pending_effects) > _MAX_PENDING_EFFECTS:
            del self._pending_effects[next(iter(self._pending_effects))]

    def on_effect(self, effect: Any) -> None:
        if own := self._pending_effects.pop(id(effect), None):
            _, operation, encoded = own
            self._execution_counts[encoded] += 1
            self._executions.check(self._replica, operation, encoded, self._execution_counts[encoded])
            return
        known = self._executions.operation_by_effect
        encoded_effect = encode(effect)
        if encoded_effect not in known:  # the effect may be a rollback, so the counts are no longer reliable
            self.forget()
        elif (remote_operation := known[encoded_effect]) is not None:
            self._execution_counts[remote_operation] = max(1, self._execution_counts[remote_operation])

    def forget(self) -> None:
        self._execution_counts.clear()
        self._pending_effects.clear()


def _new(machine: type[Machine]) -> Machine:
    return machine.__new__(machine)


def _watched(machine: type[Machine]) -> type[Machine]:
    """Return a subclass of `machine` whose instances report their executions to a watcher. Copied instances have no
    watcher.
    """

    @wraps(machine, updated=())
    class Watched(machine):  # type: ignore[misc, valid-type]
        _watcher: _MachineWatcher | None = None

        def execute(self, operation: Operation) -> Executed:
            executed: Executed = super().execute(operation)
            if self._watcher is not None and isinstance(executed.effect, list | dict | tuple):
                self._watcher.on_execute(operation, executed.effect)
            return executed

        def apply_effect(self, effect: Any) -> None:
            if self._watcher is not None and isinstance(effect, list | dict | tuple):
                self._watcher.on_effect(effect)
            super().apply_effect(effect)

        def restore(self, snapshot: Any) -> None:
            if self._watcher is not None:
                self._watcher.forget()
            super().restore(snapshot)

        def __reduce_ex__(self, protocol: Any) -> Any:
            state = without_keys(vars(self), ["_watcher"])
            return _new, (machine,), state

    return Watched


class GuardedInvariants(Invariants):
    """Forwards every call to a user's invariants. Stores their first exception in `bug`, and then stops forwarding.

    The exception is not raised immediately, because the simulator would blame the handler or the fault that is running.
    Objects that the replicas also use are copied, so that the invariants cannot change the run.
    """

    def __init__(self, declared: type[Invariants], context: InvariantsContext) -> None:
        super().__init__(context)
        self.bug: InvariantsBug | None = None
        self._declared = declared
        for method in ("on_start", "on_record", "on_compact", "on_message", "on_wipe"):  # these need no copies
            setattr(self, method, partial(self._forward, method))
        with self._catch_bug("setup"):
            self._guarded = declared(replace(context, on_violation=self._on_violation))

    def on_receive(self, replica: str, sender: str, message: Message, sent_at: float) -> None:
        self._forward("on_receive", replica, sender, deepcopy(message), sent_at)

    def on_request(self, replica: str, request: Request) -> None:
        self._forward("on_request", replica, deepcopy(request))

    def on_reply(self, replica: str, request: Request, outcome: Outcome, position: int | None) -> None:
        self._forward("on_reply", replica, deepcopy(request), deepcopy(outcome), position)

    def executed(self) -> Collection[RequestId]:
        if self.bug is None:
            with self._catch_bug("executed"):
                return frozenset(self._guarded.executed())
        return ()

    def unavailable_reason(self, survivors: Set[str]) -> str | None:
        if self.bug is None:
            with self._catch_bug("unavailable_reason"):
                return self._guarded.unavailable_reason(survivors)
        return None

    def _forward(self, method: str, *arguments: Any) -> None:
        if self.bug is None:
            with self._catch_bug(method):
                getattr(self._guarded, method)(*arguments)

    def _on_violation(self, *arguments: object) -> None:
        for argument in arguments:
            if not isinstance(argument, str):
                raise TypeError(
                    f"the arguments of violated(invariant, sentence, *replicas) are strings, not {argument!r}"
                )
        self.context.on_violation(*arguments)

    @contextmanager
    def _catch_bug(self, method: str) -> Iterator[None]:
        try:
            yield
        except (Exception, SystemExit) as error:
            raised = " ".join(f"{type(error).__name__}: {error}".split()).removesuffix(":")
            self.bug = InvariantsBug(
                f"a bug in the invariants of {self.context.protocol.__name__}: {self._declared.__name__}.{method} raised "
                f"{raised}{self._location(error)}; fix the invariants, and report violations only with `self.violated`"
            )

    def _location(self, error: BaseException) -> str:
        """Return the location of the innermost traceback frame in the user's code, such as ` (copies.py, line 12)`, or ""."""
        modules = {base.__module__ for base in self._declared.__mro__ if not is_builtin(base)}
        for frame, line in reversed(list(traceback.walk_tb(error.__traceback__))):
            if frame.f_globals.get("__name__") in modules:
                return f" ({Path(frame.f_code.co_filename).name}, line {line})"
        return ""


def is_builtin(invariants: type) -> bool:
    """Return whether an invariants class is defined in this package. Returns False for a user's subclass of a built-in
    class.
    """
    return invariants.__module__.startswith(f"{__package__}.")
