"""Two-phase commit: an operation is executed by all replicas or by none.

The idea
    One replica, the lowest-numbered, leads for ever. It puts the clients' operations into one order and takes them one by
    one through two phases. First it sends the operation to all replicas and asks whether they can execute it. A replica that
    says yes has the operation on disk, and can't refuse it any more. If ALL say yes, the leader decides to commit; if one
    doesn't answer in time, it decides to abort. It writes the decision to disk and sends it to all. This is atomic
    multicast, all or nothing, and the first thing one would try to build a replicated state machine.

Transactions
    Each operation is a transaction with a number of its own, which is never used again. A replica that has said yes and
    doesn't know the decision is IN DOUBT. It may neither execute the operation nor forget it: others may have committed it,
    or may have aborted it. Only the leader knows, so the replica asks the leader, again and again.

    A replica takes part in one transaction at a time, and nothing can be committed without it. So it can never miss more
    than one decision, and needs no log to catch up: each prepare names the last committed transaction, which tells a
    replica in doubt what became of its own. A replica that is further behind has lost its disk, and is sent the whole state.

Messages
    prepare  number, after, request   can you execute this as the next one after the transaction `after`?
    vote     number                   yes, whatever happens: it is on my disk
    decide   number, commit           commit, or abort
    ask      number                   what became of this transaction?
    behind   last                     I lack the transactions after this one
    state    number, last, machine, clients   then take the whole state

    There is no vote that says no: a replica that can't say yes keeps silent, and the leader waits for `vote_seconds` only.
    Decisions are not acknowledged: a replica that missed one is in doubt, and asks. So an operation takes three messages
    for each of the other replicas.

Reads
    Every replica answers reads from its own state, but not while it is in doubt: the operation may have been acknowledged
    already. A replica that isn't in doubt has every acknowledged operation. So local reads are linearizable; this is the
    reward for writing to all replicas.

Clients
    A replica that doesn't lead answers changes with `fail`, and names the leader. An aborted operation fails too, and stays
    aborted: the same request is not tried again when it comes again, late or repeated. Requests that were waiting in the
    leader's queue meanwhile fail along with it, since they would fare no better. Each replica remembers the last request of
    each client and its result, as part of the replicated state.

What it survives, and where it stops
    Whatever happens to processes and messages, no answer is ever wrong. But one replica that is dead, slow or unreachable is
    enough for every change to be aborted. And when the leader fails, everything stops: no other replica may decide, and a
    replica in doubt answers not even reads until the leader is back. That is blocking. It shows as an outage and not as a
    violation, and is why the lectures go on to consensus.

Sources: the lectures on state machine replication (the strawman "atomic multicast"); Gray, "Notes on data base operating
systems", 1978; Skeen, "Nonblocking commit protocols", 1981, for why no rule of two phases can do without blocking.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Self

from pydantic import Field, model_validator

from rashomon.node.machine import Machine
from rashomon.node.observations import Agreed, is_state_compared
from rashomon.node.protocol import Io, Message, Outcome, ProtocolOptions, Record, Request, Status
from rashomon.node.protocols.client_table import ClientTable
from rashomon.node.protocols.record_counting import RecordCountingProtocol
from rashomon.node.traits import ProtocolTraits

ONE_OPERATION = "a transaction's number names one operation"
ONE_OUTCOME = "a transaction is committed by all or by none"
ALL_PREPARED = "what is committed is on the disk of every replica"
SAME_STATE = "replicas that have committed as much are equal"

QUEUE_LIMIT = 1_000
"""How many requests may wait at a replica; others are refused."""


class TwoPhaseCommitOptions(ProtocolOptions):
    promise_depends_on = frozenset()

    retry_seconds: float = Field(
        default=0.15, gt=0, le=86_400, description="how often unanswered messages are sent again"
    )
    vote_seconds: float = Field(
        default=0.6, gt=0, le=86_400, description="after this long the leader aborts an operation that lacks a vote"
    )
    compact_every: int = Field(
        default=2_000, ge=1, le=1_000_000_000, description="records after which the journal becomes one snapshot"
    )

    @model_validator(mode="after")
    def _asks_again(self) -> Self:
        if self.vote_seconds <= self.retry_seconds:
            raise ValueError("vote_seconds must be larger than retry_seconds, or one lost message aborts an operation")
        return self


class Prepared(NamedTuple):
    """A transaction that this replica has voted for, and whose outcome it doesn't know."""

    number: int
    request: list[Any]
    """Client, sequence number and operation."""


@dataclass
class TransactionRound:
    """The leader's present transaction."""

    began: float
    votes: set[str] = field(default_factory=set)


class BlockedRead(NamedTuple):
    """A read that waits until this replica is no longer in doubt."""

    since: float
    request: Request


class TwoPhaseCommit(RecordCountingProtocol):
    name = "two-phase-commit"
    promises = (
        "linearizable, all replicas or none, under crashes, restarts, pauses, partitions and any delay or loss of "
        "messages; changes only while every replica is up and connected, and nothing but some reads without its leader"
    )
    tolerates = "none: it waits for every replica"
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
        "ask": "ask: what became of transaction {number}?",
        "decide": "decide: transaction {number} shall {commit:commit-or-abort}",
        "decision": "decision: transaction {number} shall {commit:commit-or-abort}",
        "prepared": "prepared: transaction {number}, {request:request}",
    }

    options: TwoPhaseCommitOptions

    def __init__(self, io: Io, machine: Machine, options: TwoPhaseCommitOptions) -> None:
        super().__init__(io, machine, options)
        self.leader = io.replicas[0]
        # Durable.
        self.last_prepared = 0
        """The highest transaction that this replica has prepared."""
        self.last_committed = 0
        """The last transaction that it has committed."""
        self.prepared: Prepared | None = None
        self.clients = ClientTable()
        self.aborted: dict[str, int] = {}
        """Of the leader, by client: the sequence number of its last aborted request."""
        # In memory only.
        self.round: TransactionRound | None = None
        self.queue: deque[Request] = deque()
        self.waiting: dict[tuple[str, int], list[Request]] = {}
        """By client and sequence number: all deliveries of the queued requests and of the present one."""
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
            self.io.reply(read, Outcome.fail("in doubt about an operation, and the leader is silent", self.leader))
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
        if self.machine.is_query(request.operation):
            self._read(request)
        elif not self.leads:
            self.io.reply(request, Outcome.fail("not the leader", leader=self.leader))
        elif (known := self._remembered(request)) is not None:
            self.io.reply(request, known)
        else:
            self._enqueue(request)

    def _read(self, request: Request) -> None:
        """Answer, or wait until this replica is not in doubt. The leader never is: it decides."""
        if self.leads or self.prepared is None:
            self.io.reply(request, Outcome.ok(self.machine.execute(request.operation).result))
        elif len(self.reads) < QUEUE_LIMIT:
            self.reads.append(BlockedRead(self.io.now(), request))
        else:
            self.io.reply(request, Outcome.fail("too many reads wait here", leader=self.leader))

    def _remembered(self, request: Request) -> Outcome | None:
        """The outcome of a request that was committed, aborted, or overtaken by a later one; None if it is new."""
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
        key = (request.client, request.sequence)
        if key in self.waiting:
            self.waiting[key].append(request)
        elif len(self.queue) >= QUEUE_LIMIT:
            self.io.reply(request, Outcome.info("too many requests wait"))
        else:
            self.waiting[key] = [request]
            self.queue.append(request)
            self._begin_next()

    def _answer(self, client: str, sequence: int, outcome: Outcome) -> None:
        for request in self.waiting.pop((client, sequence), ()):
            self.io.reply(request, outcome)

    # ---- the leader

    def _begin_next(self) -> None:
        """Begin a transaction for the oldest request, unless one is unfinished."""
        request = self._next_new() if self.round is None else None
        if request is None:
            return
        self._prepare(self.last_prepared + 1, [request.client, request.sequence, request.operation])
        self.round = TransactionRound(self.io.now())
        self._send_prepare(self.round)
        self._decide_if_all_agree()

    def _next_new(self) -> Request | None:
        """The oldest request in the queue without a known outcome. Those with one are answered."""
        while self.queue:
            request = self.queue.popleft()
            known = self._remembered(request)
            if known is None:
                return request
            self._answer(request.client, request.sequence, known)
        return None

    def _send_prepare(self, present: TransactionRound) -> None:
        """Send the prepare to all replicas that haven't voted."""
        assert self.prepared is not None
        number, request = self.prepared
        message = {"type": "prepare", "number": number, "after": self.last_committed, "request": request}
        for peer in self.io.peers:
            if peer not in present.votes:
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

    def _decide(self, commit: bool, refused: Iterable[Request] = ()) -> None:
        """Decide the present transaction: write the decision to disk, send it to all, and begin the next one.

        `refused` are queued requests that are aborted along with it.
        """
        assert self.prepared is not None
        number, (client, sequence, _) = self.prepared
        aborted = [] if commit else [(client, sequence)]
        aborted += sorted((request.client, request.sequence) for request in refused)
        self._record_aborted(aborted)
        refusals = {client: self.aborted[client] for client, _ in aborted}
        self._append({"type": "decision", "number": number, "commit": commit, "refused": refusals})
        self._finish(number, commit)
        self.round = None
        for peer in self.io.peers:
            self.io.send(peer, {"type": "decide", "number": number, "commit": commit})
        if commit:
            self._answer(client, sequence, Outcome.ok(self.clients[client][1]))
        self._begin_next()

    def _record_aborted(self, requests: Iterable[tuple[str, int]]) -> None:
        for client, sequence in requests:
            self.aborted[client] = max(sequence, self.aborted.get(client, sequence))

    def _abort(self) -> None:
        """Abort the present transaction for lack of a vote, and all queued requests: they would wait for the same vote."""
        assert self.round is not None and self.prepared is not None
        silent = ", ".join(peer for peer in self.io.peers if peer not in self.round.votes)
        self.io.log(f"aborts transaction {self.prepared.number}: no vote of {silent}")
        refused, (client, sequence, _) = list(self.queue), self.prepared.request
        self.queue.clear()
        self._decide(False, refused)
        outcome = Outcome.fail(f"aborted: no vote of {silent}")
        self._answer(client, sequence, outcome)
        for request in refused:
            self._answer(request.client, request.sequence, outcome)

    def _send_decision(self, sender: str, number: int) -> None:
        """Send the decision on a transaction, unless it is still open."""
        if self.prepared is None or number < self.prepared.number:
            self.io.send(sender, {"type": "decide", "number": number, "commit": number == self.last_committed})

    # ---- every replica

    def _prepare(self, number: int, request: list[Any]) -> None:
        """Write the request to disk: from now on this replica can't refuse it."""
        self.last_prepared = number
        self.prepared = Prepared(number, request)
        self._append({"type": "prepared", "number": number, "request": request})

    def _on_prepare(self, sender: str, message: Message) -> None:
        number, after = message["number"], message["after"]
        if number > self.last_prepared:
            if self.prepared is not None:
                # The leader has gone on, so the transaction is decided. It is committed if it is the last committed one.
                self._learn_decision(self.prepared.number, self.prepared.number == after)
            if self.last_committed != after:
                self.io.send(sender, {"type": "behind", "last": self.last_committed})
                return
            self._prepare(number, message["request"])
        if self.prepared is not None and self.prepared.number == number:
            self.io.send(sender, {"type": "vote", "number": number})

    def _learn_decision(self, number: int, commit: bool) -> None:
        """Note the leader's decision on a transaction."""
        if self.prepared is None or self.prepared.number != number:
            return
        self._append({"type": "decision", "number": number, "commit": commit, "refused": {}})
        self._finish(number, commit)
        self._answer_reads()

    def _wait_for_decision(self, prepared: Prepared) -> None:
        """Ask the leader for its decision: no other replica knows it."""
        self.io.send(self.leader, {"type": "ask", "number": prepared.number})

    def _answer_reads(self) -> None:
        while self.reads:
            self._read(self.reads.popleft().request)

    def _finish(self, number: int, commit: bool) -> None:
        """Execute the prepared operation, or forget it."""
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

    # ---- the state as a whole

    def _state(self) -> dict[str, Any]:
        return {
            "type": "state",
            "number": self.last_prepared,
            "last": self.last_committed,
            "machine": self.machine.snapshot(),
            "clients": dict(self.clients),
        }

    def _restore(self, state: dict[str, Any]) -> None:
        self.last_prepared, self.last_committed = state["number"], state["last"]
        self.machine.restore(state["machine"])
        self.clients = ClientTable(state["clients"])
        self.aborted = dict(state.get("aborted", {}))

    def _compact(self) -> None:
        records: list[Record] = [{**self._state(), "aborted": dict(self.aborted)}]
        if self.prepared is not None:
            records.append({"type": "prepared", "number": self.prepared.number, "request": self.prepared.request})
        self.io.compact(records)
        self.record_count = len(records)

    def _on_behind(self, sender: str, message: Message) -> None:
        """Send the whole state to a replica that has lost its disk: only then it lacks more than one decision."""
        if message["last"] < self.last_committed:
            # The present transaction is not part of the state: the replica prepares it as usual.
            self.io.send(sender, {**self._state(), "number": self.last_prepared - (self.prepared is not None)})

    def _on_state(self, message: Message) -> None:
        if message["last"] > self.last_committed and self.prepared is None:
            self.io.log(f"takes the leader's state after transaction {message['last']}")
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
