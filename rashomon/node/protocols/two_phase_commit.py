"""Two-phase commit: an operation is executed either by all replicas or by none.

## The idea

The lowest-numbered replica is the permanent leader (the coordinator). It orders the clients' operations and takes them
through two phases, one operation at a time. First it sends the operation to all replicas and requests their votes. A
replica that votes yes has the operation on disk and can no longer reject it. If all replicas vote yes, the leader
decides to commit. If any vote does not arrive in time, it decides to abort. It then writes the decision to disk and
sends it to all replicas. This is atomic multicast, and it is the obvious first attempt at a replicated state machine.

## Transactions

Each operation is a transaction with a unique number. A replica that has voted yes but does not know the decision is *in
doubt*. It can neither execute nor discard the operation, because the others may have committed or aborted it. Only the
leader knows the decision, so the replica keeps asking the leader.

A replica takes part in one transaction at a time, and nothing can commit without its vote. It can therefore miss at
most one decision, and needs no log to catch up. Each `prepare` names the last committed transaction, which tells an
in-doubt replica the outcome of its previous transaction. A replica that is further behind must have lost its disk, and
receives the whole state.

## Messages

| message | fields | meaning |
|---|---|---|
| `prepare` | number, after, request | a request to vote on the transaction that follows transaction `after` |
| `vote` | number | a yes vote; the sender has the transaction on disk |
| `decide` | number, commit | the decision to commit or abort |
| `ask` | number | a request for the decision on this transaction |
| `behind` | last | the sender lacks the transactions after this one |
| `state` | number, last, machine, clients | the whole state, in response to `behind` |

There is no explicit no vote. A replica that cannot vote yes stays silent, and the leader aborts after `vote_seconds`.
Decisions are not acknowledged, because a replica that misses a decision asks for it. An operation therefore takes three
messages for each replica other than the leader.

## Reads

Every replica serves reads from its own state, except while it is in doubt (it has voted yes but does not know the
decision). In that case, the leader may already have committed the operation and acknowledged it to the client. A
replica that is not in doubt has every acknowledged operation. Local reads are therefore linearizable, which is the
benefit of writing to all replicas.

## Clients

A replica that is not the leader replies `fail` to writes and names the leader. An aborted operation also fails, and
stays aborted if the same request arrives again. The requests in the leader's queue fail along with it, because they
would wait for the same missing vote. Each replica stores the last request of each client and its result, as part of the
replicated state.

## Guarantees and limits

No failure of processes or messages causes a wrong result. However, a single dead, slow or unreachable replica makes
every write abort. If the leader fails, no other replica may decide, and an in-doubt replica cannot even serve reads
until the leader returns. This is the blocking problem of two-phase commit. It appears as an outage and not as a
violation. Consensus protocols such as Paxos avoid it.

Sources: Ascigil, "SCC.311: Paxos" (lecture slides), for this protocol as a first attempt at atomic multicast; Gray,
"Notes on data base operating systems", 1978; Skeen, "Nonblocking commit protocols", 1981, for why every two-phase
protocol can block. The course covers this topic in docs/course/two-phase-commit.md.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Self

from pydantic import Field, model_validator

from rashomon.node.machine import Machine
from rashomon.node.observations import Agreed, is_state_compared
from rashomon.node.option_types import CompactionInterval, Seconds
from rashomon.node.protocol import Io, Message, Outcome, ProtocolOptions, Record, Request, Status
from rashomon.node.protocols.client_table import ClientTableProtocol
from rashomon.node.protocols.pending import RequestId
from rashomon.node.protocols.record_counting import RecordCountingProtocol
from rashomon.node.traits import ProtocolTraits

ONE_OPERATION = "a transaction's number names one operation"
ONE_OUTCOME = "a transaction is committed by all or by none"
ALL_PREPARED = "what is committed is on the disk of every replica"
SAME_STATE = "replicas that have committed as much are equal"

QUEUE_LIMIT = 1_000
"""The maximum number of requests that may wait at a replica. Further requests are rejected."""


class TwoPhaseCommitOptions(ProtocolOptions):
    promise_depends_on = frozenset()

    retry_seconds: Seconds = Field(
        default=0.15,
        description="The interval at which the leader resends `prepare`, and an in-doubt replica asks for the decision, in "
        "seconds.",
    )
    vote_seconds: Seconds = Field(
        default=0.6,
        description="How long the leader waits for all votes before it aborts a transaction, in seconds. A read at an "
        "in-doubt replica fails after the same time. Must be larger than `retry_seconds`.",
    )
    compact_every: CompactionInterval = 2_000

    @model_validator(mode="after")
    def _check_vote_timeout(self) -> Self:
        if self.vote_seconds <= self.retry_seconds:
            raise ValueError("vote_seconds must be larger than retry_seconds, or a single lost message aborts a write")
        return self


class Prepared(NamedTuple):
    """A transaction that this replica has voted yes on and whose decision it does not know yet."""

    number: int
    request: list[Any]
    """The transaction's request, as `[client, sequence, operation]`."""


@dataclass
class TransactionRound:
    """The start time and the collected votes of the transaction that the leader is currently coordinating."""

    began: float
    votes: set[str] = field(default_factory=set)


class BlockedRead(NamedTuple):
    """A read that waits until this replica is no longer in doubt."""

    since: float
    request: Request


class TwoPhaseCommit(RecordCountingProtocol, ClientTableProtocol):
    """Two-phase commit of every write across all replicas, with a fixed coordinator.

    The protocol is linearizable, but writes need every replica, and it blocks while the coordinator is down.
    """

    name = "two-phase-commit"
    promises = (
        "Linearizable under crashes, restarts, pauses, partitions, and lost or delayed messages. Writes are available "
        "only while every replica is running and connected. Without the leader, only replicas that are not in doubt "
        "serve reads."
    )
    tolerates = "none; writes need every replica"
    roles = ("leader", "replica")
    leader_role = "leader"
    progresses_with = "all"
    Options = TwoPhaseCommitOptions
    invariants_class = "rashomon.harness.invariants.two_phase_commit:TwoPhaseCommitInvariants"
    traits = ProtocolTraits(
        trigger_messages=("prepare", "vote", "decide", "ask"), trigger_records=("prepared", "decision"), cost_rank=30
    )
    message_templates = {
        "prepare": "prepare transaction {number}: {request:request}",
        "vote": "vote: transaction {number} may commit",
        "ask": "ask: what is the decision on transaction {number}?",
        "decide": "decide: {commit:commit-or-abort} transaction {number}",
        "decision": "decision: {commit:commit-or-abort} transaction {number}",
        "prepared": "prepared: transaction {number}, {request:request}",
    }

    options: TwoPhaseCommitOptions

    def __init__(self, io: Io, machine: Machine, options: TwoPhaseCommitOptions) -> None:
        super().__init__(io, machine, options)
        self.leader = io.replicas[0]
        # Durable.
        self.last_prepared = 0
        """The highest transaction number that this replica has prepared."""
        self.last_committed = 0
        """The number of the last transaction that this replica has committed."""
        self.prepared: Prepared | None = None
        self.aborted: dict[str, int] = {}
        """On the leader: the sequence number of each client's last aborted request."""
        # In memory only.
        self.round: TransactionRound | None = None
        self.queue: deque[Request] = deque()
        self.waiting: dict[RequestId, list[Request]] = {}
        """Every received copy of the queued requests and of the current request, by client and sequence number."""
        self.reads: deque[BlockedRead] = deque()

    # ---- start, timers and status

    def recover(self, records: Sequence[Record]) -> None:
        for record in records:
            match record["type"]:
                case "state":
                    self._restore(record)
                case "prepared":
                    self.last_prepared = record["number"]
                    self.prepared = Prepared(record["number"], record["request"])
                case "decision":
                    self._finish(record["number"], record["commit"])
                    self._record_aborted(record["refused"].items())
        self.record_count = len(records)
        if self.leads and self.prepared is not None:
            # The leader had not decided, so no replica can have committed.
            self._decide(False)
        self.io.set_timer("tick", self.options.retry_seconds)

    def on_timer(self, name: str) -> None:
        self.io.set_timer("tick", self.options.retry_seconds)
        now = self.io.now()
        if self.leads and self.round is not None:
            if now - self.round.began > self.options.vote_seconds:
                self._abort()
            else:
                self._send_prepare(self.round)
        elif not self.leads and self.prepared is not None:
            self._wait_for_decision(self.prepared)
        while self.reads and now - self.reads[0].since > self.options.vote_seconds:
            read = self.reads.popleft().request
            self._reply_failure(read, "in doubt about an operation, and the leader is silent", self.leader)
        if self.record_count > self.options.compact_every:
            self._compact()

    @property
    def leads(self) -> bool:
        return self.io.id == self.leader

    def status(self) -> Status:
        return {
            "role": "leader" if self.leads else "replica",
            "leader": self.leader,
            "term": None,
            "log_index": self.last_prepared,
            "commit_index": self.last_committed,
            "digest": self.machine.digest(),
            "details": {
                "in_doubt": None if self.leads or self.prepared is None else self.prepared.number,
                "votes": sorted(self.round.votes) if self.round else [],
                "waiting": len(self.waiting) + len(self.reads),
                "clients": len(self.clients),
            },
        }

    def position(self) -> int:
        return self.last_committed

    # ---- clients

    def on_request(self, request: Request) -> None:
        if self._is_query(request):
            self._read(request)
        elif not self.leads:
            self._reply_failure(request, "not the leader", leader=self.leader)
        elif (known := self._remembered(request)) is not None:
            self.io.reply(request, known)
        else:
            self._enqueue(request)

    def _read(self, request: Request) -> None:
        """Serve a read, or queue it while this replica is in doubt. The leader makes the decisions, so it is never in
        doubt.
        """
        if self.leads or self.prepared is None:
            self._reply_from_machine(request)
        elif len(self.reads) < QUEUE_LIMIT:
            self.reads.append(BlockedRead(self.io.now(), request))
        else:
            self._reply_failure(request, "too many reads wait here", leader=self.leader)

    def _remembered(self, request: Request) -> Outcome | None:
        """Return the outcome of a request that was committed, aborted or superseded by a later request, or None if it
        is new.
        """
        last = self.clients.get(request.client)
        if last is not None and request.sequence == last[0]:
            return Outcome.ok(last[1])
        aborted = self.aborted.get(request.client, -1)
        if request.sequence == aborted:
            return Outcome.fail("it was aborted")
        if request.sequence < max(aborted, -1 if last is None else last[0]):
            return Outcome.info("an earlier request than the last one of this client: its result is forgotten")
        return None

    def _enqueue(self, request: Request) -> None:
        key = request.id
        if key in self.waiting:
            self.waiting[key].append(request)
        elif len(self.queue) >= QUEUE_LIMIT:
            self.io.reply(request, Outcome.info("too many requests wait"))
        else:
            self.waiting[key] = [request]
            self.queue.append(request)
            self._begin_next()

    def _reply(self, client: str, sequence: int, outcome: Outcome) -> None:
        for request in self.waiting.pop((client, sequence), ()):
            self.io.reply(request, outcome)

    # ---- the leader

    def _begin_next(self) -> None:
        """Start a transaction for the oldest queued request, unless a transaction is still in progress."""
        request = self._next_new() if self.round is None else None
        if request is None:
            return
        self._prepare(self.last_prepared + 1, [request.client, request.sequence, request.operation])
        self.round = TransactionRound(self.io.now())
        self._send_prepare(self.round)
        self._decide_if_all_agree()

    def _next_new(self) -> Request | None:
        """Dequeue the oldest request whose outcome is not known yet. Duplicates ahead of it get their stored outcome."""
        while self.queue:
            request = self.queue.popleft()
            known = self._remembered(request)
            if known is None:
                return request
            self._reply(request.client, request.sequence, known)
        return None

    def _send_prepare(self, current: TransactionRound) -> None:
        """Send the prepare to all replicas that haven't voted."""
        assert self.prepared is not None
        number, request = self.prepared
        message = {"type": "prepare", "number": number, "after": self.last_committed, "request": request}
        for peer in self.io.peers:
            if peer not in current.votes:
                self.io.send(peer, message)

    def _on_vote(self, sender: str, message: Message) -> None:
        if self.round is None or self.prepared is None or message["number"] != self.prepared.number:
            self._send_decision(sender, message["number"])
            return
        self.round.votes.add(sender)
        self._decide_if_all_agree()

    def _decide_if_all_agree(self) -> None:
        if self.round is not None and self._are_enough(self.round.votes):
            self._decide(True)

    def _are_enough(self, votes: Collection[str]) -> bool:
        """Whether these votes, and the leader's own, are enough to commit."""
        return len(votes) == len(self.io.peers)

    def _decide(self, commit: bool, also_aborted: Iterable[Request] = ()) -> None:
        """Decide the current transaction: write the decision to disk, send it to all replicas, and start the next
        transaction.

        `also_aborted` lists the queued requests that are aborted along with it.
        """
        assert self.prepared is not None
        number, (client, sequence, _) = self.prepared
        aborted = [] if commit else [(client, sequence)]
        aborted += sorted(request.id for request in also_aborted)
        self._record_aborted(aborted)
        last_aborted = {client: self.aborted[client] for client, _ in aborted}
        self._append({"type": "decision", "number": number, "commit": commit, "refused": last_aborted})
        self._finish(number, commit)
        self.round = None
        self._send_all({"type": "decide", "number": number, "commit": commit})
        if commit:
            self._reply(client, sequence, Outcome.ok(self.clients[client][1]))
        self._begin_next()

    def _record_aborted(self, requests: Iterable[RequestId]) -> None:
        for client, sequence in requests:
            self.aborted[client] = max(sequence, self.aborted.get(client, sequence))

    def _abort(self) -> None:
        """Abort the current transaction because a vote is missing. The queued requests are aborted too, since they
        would need a vote from the same replica.
        """
        assert self.round is not None and self.prepared is not None
        silent = ", ".join(peer for peer in self.io.peers if peer not in self.round.votes)
        self.io.log(f"aborts transaction {self.prepared.number}: no vote from {silent}")
        also_aborted = list(self.queue)
        (client, sequence, _) = self.prepared.request
        self.queue.clear()
        self._decide(False, also_aborted)
        outcome = Outcome.fail(f"aborted: no vote of {silent}")
        self._reply(client, sequence, outcome)
        for request in also_aborted:
            self._reply(request.client, request.sequence, outcome)

    def _send_decision(self, sender: str, number: int) -> None:
        """Send the decision on a transaction to a replica, unless the transaction is still undecided."""
        if self.prepared is None or number < self.prepared.number:
            self.io.send(sender, {"type": "decide", "number": number, "commit": number == self.last_committed})

    # ---- every replica

    def _prepare(self, number: int, request: list[Any]) -> None:
        """Write a prepared request to disk. From now on, this replica can no longer abort it on its own."""
        self.last_prepared = number
        self.prepared = Prepared(number, request)
        self._append({"type": "prepared", "number": number, "request": request})

    def _on_prepare(self, sender: str, message: Message) -> None:
        number, after = message["number"], message["after"]
        if number > self.last_prepared:
            if self.prepared is not None:
                # The leader has moved on, so the previous transaction is decided. It committed if `after` names it.
                self._learn_decision(self.prepared.number, self.prepared.number == after)
            if self.last_committed != after:
                self.io.send(sender, {"type": "behind", "last": self.last_committed})
                return
            self._prepare(number, message["request"])
        if self.prepared is not None and self.prepared.number == number:
            self.io.send(sender, {"type": "vote", "number": number})

    def _learn_decision(self, number: int, commit: bool) -> None:
        """Record and apply the leader's decision, if it concerns the transaction that this replica has prepared."""
        if self.prepared is None or self.prepared.number != number:
            return
        self._append({"type": "decision", "number": number, "commit": commit, "refused": {}})
        self._finish(number, commit)
        self._serve_reads()

    def _wait_for_decision(self, prepared: Prepared) -> None:
        """Request the decision from the leader, which is the only replica that is certain to know it."""
        self.io.send(self.leader, {"type": "ask", "number": prepared.number})

    def _serve_reads(self) -> None:
        while self.reads:
            self._read(self.reads.popleft().request)

    def _finish(self, number: int, commit: bool) -> None:
        """Execute the prepared operation if it was committed, or discard it if it was aborted."""
        prepared, self.prepared = self.prepared, None
        if prepared is None or not commit:
            return
        client, sequence, operation = prepared.request
        self.clients.record(client, sequence, self.machine.apply(operation))
        self.last_committed = number
        if is_state_compared(number):
            self.observations.append(
                Agreed(SAME_STATE, f"after transaction {number}", self.machine.digest(), "state-digest")
            )

    # ---- state transfer and compaction

    def _state(self) -> Record:
        return {
            "type": "state",
            "number": self.last_prepared,
            "last": self.last_committed,
            **self._machine_and_clients(),
        }

    def _restore(self, state: Record) -> None:
        self.last_prepared, self.last_committed = state["number"], state["last"]
        self._restore_machine_and_clients(state)
        self.aborted = dict(state.get("aborted", {}))

    def _compact(self) -> None:
        records: list[Record] = [{**self._state(), "aborted": dict(self.aborted)}]
        if self.prepared is not None:
            records.append({"type": "prepared", "number": self.prepared.number, "request": self.prepared.request})
        self._replace_journal(records)

    def _on_behind(self, sender: str, message: Message) -> None:
        """Send the whole state to a replica that lacks more than one decision, which happens only after it has lost its
        disk.
        """
        if message["last"] < self.last_committed:
            # The state excludes the current transaction, which the replica prepares as usual.
            self.io.send(sender, {**self._state(), "number": self.last_prepared - (self.prepared is not None)})

    def _on_state(self, message: Message) -> None:
        if message["last"] > self.last_committed and self.prepared is None:
            self.io.log(f"installs the leader's state after transaction {message['last']}")
            self._restore(message)
            self._compact()

    # ---- messages

    def on_message(self, sender: str, message: Message) -> None:
        match message["type"]:
            case "prepare":
                self._on_prepare(sender, message)
            case "vote":
                self._on_vote(sender, message)
            case "decide":
                self._learn_decision(message["number"], message["commit"])
            case "ask":
                self._send_decision(sender, message["number"])
            case "behind":
                self._on_behind(sender, message)
            case "state":
                self._on_state(message)
