"""Single-decree Paxos: the replicas agree on one value for each key, once and for ever.

The idea
    Several replicas may propose, some may die, and still no two replicas ever believe that different values were chosen. A
    value is chosen once a majority of replicas has accepted it under one proposal number. Any two majorities share a
    replica. So a later proposer, which asks a majority first, meets a replica that accepted the value, and proposes the
    same value again. Every replica is proposer, acceptor and learner in one. Nobody leads: any replica serves any client.

    Each key is an agreement of its own. The protocol is made for the machine `write-once`, which can be written once for each
    key: the first request that changes a key is chosen for it. Later requests find the key decided and are answered from the
    decision; a request that would change the key once more (some machines have such requests) fails.

What a replica knows of each key, as in the lectures
    n_a, v_a    the highest proposal that it accepted, and its value
    n_h         the highest proposal number that it has seen
    my_n        the number of its own proposal
    A number is (count, number of the replica): all numbers are ordered, and no two replicas use the same one. n_h, n_a and
    v_a are on disk before the answer that tells of them. A proposer's own number counts as seen, so it uses no number
    again after a restart.

Messages (each names the `key`)
    prepare          n             a proposer picks my_n > n_h: will you ignore all lower numbers from now on?
    prepare-ok       n, n_a, v_a   n >= n_h: n_h = n; and this is what I have accepted
    prepare-reject   n, n_h        n < n_h: I have promised a higher number
    accept           n, v          a majority said ok: v is the value of the highest n_a among them, or, if there is
                                   none, the proposer's own
    accept-ok        n             n >= n_h: n_h = n_a = n, v_a = v
    accept-reject    n, n_h        n < n_h: another proposer was faster. This must be checked here too, not only at prepare
    decide           v             a majority accepted v, so it is chosen. Replicas that know it answer later proposers so

    A proposer that is rejected, or isn't answered by a majority within `retry_seconds`, begins again with a higher
    number and a longer timeout. A replica that accepted a value and hears no decision proposes by itself: the first
    proposer may be dead.

Reads
    A replica that knows the decision answers from it: the decision never changes. Otherwise it proposes, without a value of
    its own. If no replica of a majority has accepted anything, nothing had been chosen when the read began, and that is the
    answer. If one has, the read finishes the agreement on that value.

Two proposers
    The prepare of one proposer makes the accept of the other fail. If both begin again at once, this can go on for ever: no
    algorithm is sure to end in a network without bounds on delay (Fischer, Lynch and Paterson). So a rejected proposer waits
    for a random time, longer after each rejection, and in practice one of them soon wins. `back_off: false` shows the duel.

What it survives, and where it stops
    Paxos never decides twice, under any crashes, restarts, pauses, partitions, lost, repeated and late messages, and wrong
    clocks. With 2f + 1 replicas it decides while f of them are away. It does not survive a replica that loses its disk.

Sources: Lamport, "The Part-Time Parliament", 1998, and "Paxos Made Simple", 2001; the lectures' Paxos, whose scenarios
(proposer dies after prepare, after accept; acceptor dies after accept; two proposers; a value accepted by one replica only;
the master and that replica die together) tests/node/test_paxos.py plays.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from pydantic import Field

from rashomon.node.machine import Machine
from rashomon.node.observations import Exclusive
from rashomon.node.protocol import Io, Message, Outcome, ProtocolOptions, Record, Request, Status, replica_number
from rashomon.node.protocols.record_counting import RecordCountingProtocol
from rashomon.node.traits import ProtocolTraits

Number = tuple[int, int]
"""A count, then the number of the replica that proposes."""
Command = list[Any]
"""A proposed value is a request: `[client, sequence, operation]`."""

NO_NUMBER: Number = (0, 0)
WAITING_PER_KEY = 1_000
MAX_DOUBLINGS = 3
"""The timeout of a proposal is doubled so often: where messages take longer than `retry_seconds`, none would end otherwise."""

NEVER_BACK = "the number promised for a key never goes back"
ONE_VALUE = "a key has one value, which a majority has accepted under one number"
OWN_NUMBER = "a proposal number belongs to one incarnation of one replica"


class PaxosOptions(ProtocolOptions):
    promise_depends_on = frozenset({"back_off"})

    retry_seconds: float = Field(
        default=0.25,
        gt=0,
        le=86_400,
        description="after this long a proposal that no majority has answered begins again",
    )
    back_off: bool = Field(
        default=True, description="whether a proposer that was rejected waits a random while before it begins again"
    )
    answer_seconds: float = Field(
        default=10.0, gt=0, le=86_400, description="after this long a client whose request is not decided is told so"
    )
    snapshot_every: int = Field(
        default=5_000, ge=1, le=1_000_000_000, description="records after which the journal becomes a snapshot"
    )


@dataclass
class Proposal:
    """An unfinished proposal of this replica."""

    my_n: Number
    readers: set[int]
    """The tokens of the reads that waited when it began: they may be answered that nothing is chosen."""
    promises: dict[str, tuple[Number, Command | None]] = field(default_factory=dict)
    value: Command | None = None
    """None until a majority has answered the prepare with ok."""
    accepted_by: set[str] = field(default_factory=set)


@dataclass
class UndecidedRequest:
    """A request that waits until its key is decided."""

    since: float
    request: Request


@dataclass
class Agreement:
    """What this replica knows of a key that isn't decided."""

    n_h: Number = NO_NUMBER
    n_a: Number = NO_NUMBER
    v_a: Command | None = None
    # In memory only.
    proposal: Proposal | None = None
    waiting: list[UndecidedRequest] = field(default_factory=list)
    seen: Number = NO_NUMBER
    """The highest number that a rejection named."""
    rejections: int = 0
    timeouts: int = 0
    """How many proposals in a row no majority has answered in time: the next one gets a longer timeout."""
    is_due: bool = False
    """Whether a timer is set to begin a proposal."""


class Paxos(RecordCountingProtocol):
    name = "paxos"
    promises = (
        "linearizable, one decision for each key, under crashes, restarts, pauses, partitions and any delay or loss of "
        "messages; available while a majority is up and connected"
    )
    Options = PaxosOptions
    invariants_class = "rashomon.harness.invariants.paxos:PaxosInvariants"
    machines = {"write-once": frozenset({"read", "write"})}
    machines_reason = "each key is one decision, once and for ever"
    traits = ProtocolTraits(
        trigger_messages=("prepare", "prepare-ok", "accept", "accept-ok", "decide"),
        trigger_records=("promise", "accepted", "decided"),
        cost_rank=50,
        harmless_bugs={"retried-under-new-name": "the value is decided once, so a repeated operation changes nothing"},
    )
    message_templates = {
        "prepare": "prepare {n:pair} for {key}",
        "prepare-ok": "prepare-ok {n:pair} for {key}; accepted so far: {v_a:request}, under {n_a:pair}",
        "prepare-reject": "prepare-reject {n:pair} for {key}: {n_h:pair} is promised",
        "accept": "accept {n:pair} for {key}: {v:request}",
        "accept-ok": "accept-ok {n:pair} for {key}",
        "accept-reject": "accept-reject {n:pair} for {key}: {n_h:pair} is promised",
        "decide": "decide for {key}: {v:request}",
        "promise": "promise {n:pair} for {key}",
        "accepted": "accepted {n:pair} for {key}: {v:request}",
        "decided": "decided for {key}: {v:request}",
    }

    options: PaxosOptions

    def __init__(self, io: Io, machine: Machine, options: PaxosOptions) -> None:
        super().__init__(io, machine, options)
        self.quorum = io.majority
        self.number = replica_number(io.id)
        # Durable.
        self.agreements: dict[str, Agreement] = {}
        """By key; only keys that this replica doesn't know to be decided."""
        self.decided: dict[str, list[Any]] = {}
        """By key: the chosen value, and the result of its operation."""
        # In memory only.
        self.rejections = 0

    # ---- start, timers and status

    def recover(self, records: Sequence[Record]) -> None:
        for record in records:
            match record["type"]:
                case "snapshot":
                    self.machine.restore(record["machine"])
                    self.decided = dict(record["decided"])
                case "promise":
                    self._agreement(record["key"]).n_h = _number(record["n"])
                case "accepted":
                    agreement = self._agreement(record["key"])
                    agreement.n_h = agreement.n_a = _number(record["n"])
                    agreement.v_a = record["v"]
                case "decided":
                    self._apply(record["key"], record["v"])
        self.record_count = len(records)
        for key in self.agreements:
            self._propose_later(key)

    def status(self) -> Status:
        return {
            "role": "replica",
            "leader": None,
            "term": None,
            "log_index": len(self.decided) + len(self.agreements),
            "commit_index": len(self.decided),
            "digest": self.machine.digest(),
            "details": {
                "undecided": len(self.agreements),
                "proposals": sum(agreement.proposal is not None for agreement in self.agreements.values()),
                "waiting": sum(len(agreement.waiting) for agreement in self.agreements.values()),
                "rejections": self.rejections,
            },
        }

    def on_timer(self, name: str) -> None:
        """Begin a new proposal for the key that the timer is named after, if it is still needed."""
        agreement = self.agreements.get(name)
        if agreement is None:
            return
        agreement.is_due = False
        if agreement.proposal is not None and self.options.back_off:
            agreement.timeouts = min(agreement.timeouts + 1, MAX_DOUBLINGS)
        agreement.proposal = None
        self._answer_overdue(agreement)
        if agreement.waiting or agreement.v_a is not None:
            self._prepare(name)
        self._compact_if_due()

    def _agreement(self, key: str) -> Agreement:
        return self.agreements.setdefault(key, Agreement())

    # ---- clients

    def on_request(self, request: Request) -> None:
        key = self._key_of(request)
        if key in self.decided:
            self._answer(request)
            return
        agreement = self._agreement(key)
        if len(agreement.waiting) >= WAITING_PER_KEY:
            self.io.reply(request, Outcome.fail("too many requests wait for this key"))
            return
        agreement.waiting.append(UndecidedRequest(self.io.now(), request))
        if agreement.proposal is None and not agreement.is_due:
            self._prepare(key)
            self._compact_if_due()

    def _key_of(self, request: Request) -> str:
        """The agreement that decides the request."""
        return request.operation["key"]

    def _is_query(self, request: Request) -> bool:
        return self.machine.is_query(request.operation)

    def _answer(self, request: Request) -> None:
        """Answer a request whose key is decided, by this request or by another."""
        (client, sequence, _), result = self.decided[request.operation["key"]]
        if (client, sequence) == (request.client, request.sequence):
            self.io.reply(request, Outcome.ok(result))
            return
        executed = self.machine.execute(request.operation)
        if executed.effect is None:
            self.io.reply(request, Outcome.ok(executed.result))
        else:
            self.io.reply(request, Outcome.fail("the one decision for this key was another"))

    def _answer_overdue(self, agreement: Agreement) -> None:
        limit = self.io.now() - self.options.answer_seconds
        overdue = [waiting for waiting in agreement.waiting if waiting.since < limit]
        agreement.waiting = [waiting for waiting in agreement.waiting if waiting.since >= limit]
        for waiting in overdue:
            self.io.reply(waiting.request, Outcome.info("proposed, and not yet decided"))

    # ---- proposer

    def _new_number(self, agreement: Agreement) -> Number:
        return max(agreement.n_h, agreement.seen)[0] + 1, self.number

    def _prepare(self, key: str) -> None:
        """Phase 1: ask all replicas to ignore lower numbers."""
        agreement = self.agreements[key]
        readers = {waiting.request.token for waiting in agreement.waiting if self._is_query(waiting.request)}
        my_n = self._new_number(agreement)
        proposal = agreement.proposal = Proposal(my_n, readers)
        self.observations.append(Exclusive(OWN_NUMBER, f"{_describe(my_n)} for {key}"))
        self._begin_in(key, self.options.retry_seconds * 2**agreement.timeouts)
        self._promise(key, agreement, my_n)
        proposal.promises[self.io.id] = (agreement.n_a, agreement.v_a)
        self._send_all({"type": "prepare", "key": key, "n": my_n})
        self._accept_if_promised(key, agreement, proposal)

    def _on_prepare_ok(self, sender: str, message: Message) -> None:
        agreement, proposal = self._proposal(message)
        if agreement is None or proposal is None or proposal.value is not None:
            return
        proposal.promises[sender] = (_number(message["n_a"]), message["v_a"])
        self._accept_if_promised(message["key"], agreement, proposal)

    def _accept_if_promised(self, key: str, agreement: Agreement, proposal: Proposal) -> None:
        """Phase 2: if a majority has promised, ask all replicas to accept a value."""
        if len(proposal.promises) < self.quorum:
            return
        value = self._accepted_value(proposal)
        if value is None:
            value = self._own_value(agreement)
        if value is None:
            self._answer_undecided_reads(key, agreement, proposal)
        elif proposal.my_n < agreement.n_h:
            self._give_way(key, agreement, agreement.n_h)
        else:
            proposal.value = value
            self._accept(key, agreement, proposal.my_n, value)
            proposal.accepted_by.add(self.io.id)
            self._send_all({"type": "accept", "key": key, "n": proposal.my_n, "v": value})
            self._decide_if_accepted(key, proposal)

    def _accepted_value(self, proposal: Proposal) -> Command | None:
        """The value that may be chosen already: the one accepted under the highest number."""
        return max(proposal.promises.values(), key=lambda promise: promise[0])[1]

    def _own_value(self, agreement: Agreement) -> Command | None:
        for waiting in agreement.waiting:
            if not self._is_query(waiting.request):
                return [waiting.request.client, waiting.request.sequence, waiting.request.operation]
        return None

    def _answer_undecided_reads(self, key: str, agreement: Agreement, proposal: Proposal) -> None:
        """Answer the reads that waited when the proposal began: nothing had been chosen then."""
        answered = [waiting.request for waiting in agreement.waiting if waiting.request.token in proposal.readers]
        agreement.waiting = [waiting for waiting in agreement.waiting if waiting.request.token not in proposal.readers]
        agreement.proposal = None
        agreement.timeouts = 0
        agreement.is_due = False
        self.io.cancel_timer(key)
        for request in answered:
            self.io.reply(request, Outcome.ok(self.machine.execute(request.operation).result))
        if agreement.waiting:
            self._prepare(key)

    def _on_accept_ok(self, sender: str, message: Message) -> None:
        _, proposal = self._proposal(message)
        if proposal is not None and proposal.value is not None:
            proposal.accepted_by.add(sender)
            self._decide_if_accepted(message["key"], proposal)

    def _decide_if_accepted(self, key: str, proposal: Proposal) -> None:
        """Phase 3: if a majority has accepted the value, it is chosen. Tell all replicas."""
        if len(proposal.accepted_by) >= self.quorum:
            self._send_all({"type": "decide", "key": key, "v": proposal.value})
            self._learn(key, proposal.value)

    def _on_reject(self, message: Message) -> None:
        agreement, proposal = self._proposal(message)
        if agreement is not None and proposal is not None:
            self._give_way(message["key"], agreement, _number(message["n_h"]))

    def _proposal(self, message: Message) -> tuple[Agreement | None, Proposal | None]:
        """The agreement of the message's key, and the proposal that the message answers, if it is unfinished."""
        agreement = self.agreements.get(message["key"])
        proposal = agreement.proposal if agreement else None
        return agreement, proposal if proposal and proposal.my_n == _number(message["n"]) else None

    def _give_way(self, key: str, agreement: Agreement, seen: Number) -> None:
        """Give up a proposal for a higher number, and begin again after a random time, longer after each rejection."""
        agreement.proposal = None
        agreement.seen = max(agreement.seen, seen)
        self.rejections += 1
        if not self.options.back_off:
            self._prepare(key)
            return
        delay = self.io.random.uniform(0.0, 0.2) * self.options.retry_seconds * 2**agreement.rejections
        agreement.rejections = min(agreement.rejections + 1, 5)
        self._begin_in(key, delay)

    def _begin_in(self, key: str, seconds: float) -> None:
        self.agreements[key].is_due = True
        self.io.set_timer(key, seconds)

    def _propose_later(self, key: str) -> None:
        """Propose the accepted value later, if no decision is heard: its proposer may be dead.

        The delay is random, so that not all replicas propose at the same time.
        """
        agreement = self.agreements[key]
        if agreement.v_a is not None and agreement.proposal is None:
            self._begin_in(key, self.io.random.uniform(1.0, 3.0) * self.options.retry_seconds)

    # ---- acceptor

    def _promise(self, key: str, agreement: Agreement, n: Number) -> None:
        """Ignore all lower numbers from now on, also after a restart."""
        agreement.n_h = n
        self._append({"type": "promise", "key": key, "n": n})

    def _accept(self, key: str, agreement: Agreement, n: Number, value: Command) -> None:
        agreement.n_h = agreement.n_a = n
        agreement.v_a = value
        self._append({"type": "accepted", "key": key, "n": n, "v": value})

    def _on_prepare(self, sender: str, message: Message) -> None:
        key, n = message["key"], _number(message["n"])
        agreement = self._agreement(key)
        if n < agreement.n_h:
            self.io.send(sender, {"type": "prepare-reject", "key": key, "n": n, "n_h": agreement.n_h})
            return
        if n > agreement.n_h:
            self._promise(key, agreement, n)
        answer = {"type": "prepare-ok", "key": key, "n": n, "n_a": agreement.n_a, "v_a": agreement.v_a}
        self.io.send(sender, answer)

    def _on_accept(self, sender: str, message: Message) -> None:
        key, n = message["key"], _number(message["n"])
        agreement = self._agreement(key)
        if not self._may_accept(agreement, n):
            self.io.send(sender, {"type": "accept-reject", "key": key, "n": n, "n_h": agreement.n_h})
            return
        if n != agreement.n_a:
            self._accept(key, agreement, n, message["v"])
        self.io.send(sender, {"type": "accept-ok", "key": key, "n": n})
        self._propose_later(key)

    def _may_accept(self, agreement: Agreement, n: Number) -> bool:
        return n >= agreement.n_h

    # ---- learner

    def _learn(self, key: str, value: Command | None) -> None:
        """Apply the chosen value, and answer the requests that wait for its key."""
        if key in self.decided or value is None:
            return
        agreement = self.agreements.get(key)
        self._append({"type": "decided", "key": key, "v": value})
        self._apply(key, value)
        self.io.cancel_timer(key)
        for waiting in agreement.waiting if agreement else []:
            self._answer(waiting.request)

    def _apply(self, key: str, value: Command) -> None:
        self.decided[key] = [value, self.machine.apply(value[2])]
        self.agreements.pop(key, None)

    def _compact_if_due(self) -> None:
        """Called at the end of every handler, since the journal grows by promises too, and not only by decisions."""
        if self.record_count > self.options.snapshot_every:
            self._compact()

    def _compact(self) -> None:
        """Replace the journal by all decisions, and the promised numbers and accepted values of the other keys."""
        machine, decided = self.machine.snapshot(), dict(self.decided)
        records: list[Record] = [{"type": "snapshot", "machine": machine, "decided": decided}]
        for key, agreement in self.agreements.items():
            if agreement.v_a is not None:
                records.append({"type": "accepted", "key": key, "n": agreement.n_a, "v": agreement.v_a})
            records.append({"type": "promise", "key": key, "n": agreement.n_h})
        self.io.compact(records)
        self.record_count = 0

    # ---- messages

    def _send_all(self, message: Message) -> None:
        for peer in self.io.peers:
            self.io.send(peer, message)

    def on_message(self, sender: str, message: Message) -> None:
        kind, key = message["type"], message["key"]
        if kind in ("prepare", "accept") and key in self.decided:
            self.io.send(sender, {"type": "decide", "key": key, "v": self.decided[key][0]})
            return
        match kind:
            case "prepare":
                self._on_prepare(sender, message)
            case "prepare-ok":
                self._on_prepare_ok(sender, message)
            case "accept":
                self._on_accept(sender, message)
            case "accept-ok":
                self._on_accept_ok(sender, message)
            case "prepare-reject" | "accept-reject":
                self._on_reject(message)
            case "decide":
                self._learn(key, message["v"])
        self._compact_if_due()


def _number(value: Any) -> Number:
    count, owner = value
    return count, owner


def _describe(number: Number) -> str:
    return f"number {number[0]}.{number[1]}"
