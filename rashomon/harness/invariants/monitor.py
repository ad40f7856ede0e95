"""Passes the actions of replicas to the invariants of their protocol, and checks what holds for every protocol."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from rashomon.harness.checkers.models.model import Model
from rashomon.harness.invariants.declaration import invariants_of
from rashomon.harness.invariants.executions import Executions
from rashomon.harness.invariants.guard import GuardedInvariants, is_built_in
from rashomon.harness.invariants.invariants import Invariants, InvariantsContext, ReplicaClocks
from rashomon.harness.invariants.observations import InvariantChecker
from rashomon.harness.invariants.replicated_log import LogInvariants
from rashomon.harness.invariants.service import ModelJudge
from rashomon.node.codec import copy, decode
from rashomon.node.consistency import ConsistencyLevel
from rashomon.node.describe import describe_value
from rashomon.node.machine import Machine
from rashomon.node.observations import Agreed
from rashomon.node.protocol import ADMINISTRATOR, Message, Outcome, Protocol, Record, Request, Status

Act = tuple[str, str, Any, Any]
"""What a replica does that can be judged. Texts are JSON; the value that a text stands for will do as well.

    ("append", "", text of the record, None)
    ("compact", "", texts of all records, None)
    ("send", peer, text of the message, its type)
    ("reply", "", request, (outcome, the last position of the log that was applied))
"""

ONE_RESULT = "a request has one result for ever"
REFUSED = "a request that was refused is never executed"
RECOVERED = "after a restart the state is what it was"

OF_ANOTHER_FORM = (KeyError, TypeError, ValueError, IndexError, AttributeError)
"""Raised for a message or a record that a protocol has changed, so that built-in invariants can't read it."""


class InvariantMonitor:
    """Judges what the replicas of one cluster do."""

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
        """`model` says what the state machine must answer. Without one its copies are only compared with each other.

        `first_members` are the replicas that count when the cluster begins; None: all of them.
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
            None if model is None else ModelJudge(model),
            self.clocks,
        )
        self._guard = None if is_built_in(declared) else GuardedInvariants(declared, context)
        self.invariants = self._guard or declared(context)
        if model is None:
            checker.remark = f"{machine.name} has no model, so replicas were only compared with each other"
        self.judges_records = declared is not Invariants
        """Whether the protocol has invariants of its own, so that records and messages must be judged."""
        self.messages = frozenset(declared.messages)
        self.received_messages = frozenset(declared.received_messages)
        self._broadcasts = frozenset(declared.broadcasts)
        self.catches_up = declared.catches_up
        self.executions: Executions | None = None
        """Watches what the copies of the state machine execute, unless the invariants know it from the log."""
        level = ConsistencyLevel.parse(protocol.consistency)
        if not issubclass(declared, LogInvariants) and level in (
            ConsistencyLevel.LINEARIZABLE,
            ConsistencyLevel.CAUSAL,
        ):
            self.executions = Executions(machine, self._add_violation)
        self.unreadable = 0
        """How many records and messages had another form than those of the protocol."""
        self._is_query = machine.is_query
        self._answers: dict[tuple[str, int], tuple[Any, str]] = {}
        """By request: its result, and the first replica that told it."""
        self._open: Counter[tuple[str, int]] = Counter()
        """By request: how many times it was sent and has no outcome yet."""
        self._undecided: set[tuple[str, int]] = set()
        """Requests that were sent and not refused, at least once."""
        self._refused: dict[tuple[str, int], tuple[str, str]] = {}
        """By request: the replica that refused it, and its reason."""
        self._stopped: dict[str, tuple[Status, Any]] = {}
        """By replica that is down: its last status and what it knew of its clients, if all was on its disk, and applied."""

    def use_clocks(self, read: Callable[[str], float], answers_alone: Callable[[str, Any, float], bool]) -> None:
        """Give the invariants access to the replicas' clocks, which only a simulation knows."""
        self.clocks.read = read
        self.clocks.answers_alone = answers_alone

    def clock_changed(self, replica: str, jumps: bool, rate: float) -> None:
        """The replica's clock jumps, or runs at this rate from now on."""
        if self._max_drift is not None and (jumps or abs(rate - 1.0) > self._max_drift + 1e-9):
            self.clocks.are_faulty = True

    def raise_if_buggy(self) -> None:
        """Raise `InvariantsBug` if a user's invariants have raised an exception. Call this before using any result."""
        if self._guard is not None and self._guard.bug is not None:
            raise self._guard.bug

    def start(self, time_ns: int, replica: str, records: Sequence[Record]) -> None:
        """A replica starts with these records."""
        self._time_ns = time_ns
        try:
            self.invariants.on_start(replica, records)
        except OF_ANOTHER_FORM:
            self.unreadable += 1

    def judge(self, time_ns: int, replica: str, acts: Iterable[Act], acted_at: float = 0.0) -> None:
        """Judge what the replica did in a turn, in order. The turn must be durable, and its output not sent yet.

        `acted_at` is what `ReplicaClocks.read` returned when the turn began.
        """
        if self.checker.void_reason is not None:
            return
        self._time_ns = time_ns
        invariants, last = self.invariants, None
        self.clocks.acted_at = acted_at
        for what, peer, content, more in acts:
            try:
                if what == "send":
                    if more not in self.messages:
                        continue
                    if more in self._broadcasts:
                        if content == last:
                            continue
                        last = content
                    invariants.on_message(replica, peer, more, _value(content))
                elif what == "append":
                    invariants.on_record(replica, _value(content))
                elif what == "reply":
                    if content.client == ADMINISTRATOR:  # it asks for no operation
                        continue
                    self._compare_answers(replica, content, more[0])
                    invariants.on_reply(replica, content, *more)
                else:
                    invariants.on_compact(replica, [_value(text) for text in content])
            except OF_ANOTHER_FORM:
                self.unreadable += 1

    def receive(self, replica: str, sender: str, message: Message, sent_at: float) -> None:
        """The replica handles a message that was sent when its own clock showed `sent_at`."""
        try:
            self.invariants.on_receive(replica, sender, message, sent_at)
        except OF_ANOTHER_FORM:
            self.unreadable += 1

    def request(self, replica: str, request: Request) -> None:
        """A request of a client has reached the replica."""
        self.invariants.on_request(replica, request)
        if self.executions is not None:
            self.executions.on_request(request)

    def _compare_answers(self, replica: str, request: Request, outcome: Outcome) -> None:
        """Check that a request that is sent again gets the same result: it must not be executed again."""
        if outcome.type != "ok" or self._is_query(request.operation):
            return
        result, first = self._answers.setdefault((request.client, request.sequence), (outcome.result, replica))
        if result != outcome.result and copy(result) != copy(outcome.result):
            told = f"{describe_value(result)} to request {request.sequence} of {request.client}, and {replica} answers "
            self._add_violation(
                ONE_RESULT, f"{first} answered {told}{describe_value(outcome.result)}", *dict.fromkeys((first, replica))
            )

    # ---- refusals

    def sent(self, client: str, sequence: int) -> None:
        """A client has sent a request. It may be executed, unless `ended` says otherwise."""
        self._open[client, sequence] += 1

    def ended(self, replica: str, client: str, sequence: int, outcome: Outcome) -> None:
        """The client has the outcome of a request that it has sent once."""
        request = (client, sequence)
        self._open[request] -= 1
        if outcome.type == "fail":
            self._refused[request] = (replica, outcome.error or "no reason")
        else:
            self._undecided.add(request)

    def end_run(self, time_ns: int) -> None:
        """Check that no refused request was executed after all."""
        if self.checker.void_reason is not None:
            return
        self._time_ns, executed = time_ns, self.invariants.executed()
        for request, (replica, reason) in self._refused.items():
            if request in executed and request not in self._undecided and not self._open[request]:
                sentence = f"{replica} refused request {request[1]} of {request[0]} ({reason}), and it was executed"
                self._add_violation(REFUSED, sentence, replica)
                return

    # ---- restarts

    def wiped(self, time_ns: int, replica: str, is_newcomer: bool) -> None:
        """The replica, which is down, has lost its disk. Does it count as a new one when it returns?"""
        self.stopped(replica, None)
        self.checker.wiped(time_ns, replica, is_newcomer)
        if is_newcomer:
            self.invariants.on_wipe(replica)

    def stopped(self, replica: str, status: Status | None, clients: Callable[[], Any] = lambda: None) -> None:
        """The replica was killed.

        `status` is its last one if all that it had was on its disk, else None; `clients` returns a copy of its client table,
        if it has one.
        """
        if status is None or status["log_index"] != status["commit_index"]:
            self._stopped.pop(replica, None)
        else:
            self._stopped[replica] = status, clients()

    def remembers(self, replica: str) -> bool:
        """Whether `recovered` has anything to compare the replica with."""
        return replica in self._stopped

    def recovered(self, time_ns: int, replica: str, status: Status, clients: Callable[[], Any] = lambda: None) -> None:
        """The replica has read its journal. Check that its state and clients are the same if it has applied its whole log, now
        as then. The log itself may be shorter: a protocol may fetch from others what it hasn't written down.
        """
        before, clients_before = self._stopped.pop(replica, (None, None))
        if before is None or self.checker.void_reason is not None:
            return
        if not before["log_index"] == status["log_index"] == status["commit_index"]:
            return
        if before["digest"] != status["digest"]:
            self._time_ns = time_ns
            had, has = (describe_value(one["digest"], "state-digest") for one in (before, status))
            sentence = (
                f"{replica} had applied its log up to {before['commit_index']} and had {had}; restarted it has {has}"
            )
            self._add_violation(RECOVERED, sentence, replica)
        elif clients_before != (clients_now := clients()):
            self._time_ns = time_ns
            sentence = f"{replica} remembered {describe_value(clients_before)} of its clients; restarted it remembers "
            self._add_violation(RECOVERED, sentence + describe_value(clients_now), replica)

    def _add_violation(self, invariant: str, sentence: str, *replicas: str) -> None:
        self.checker.add_violation(invariant, sentence, self._time_ns, *replicas)

    def _add_state(self, replica: str, state: Agreed) -> None:
        self.checker.observe(self._time_ns, replica, [state])


def _value(text: Any) -> Any:
    return decode(text) if isinstance(text, bytes | str) else text
