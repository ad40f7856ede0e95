"""Single-decree Paxos: the replicas agree on one permanent value for each key.

## The idea

Several replicas may propose values and some may crash, but no two replicas ever learn different chosen values. A value
is chosen once a majority has accepted it under the same proposal number. Any two majorities share a replica. A later
proposer first queries a majority, so it finds a replica that accepted the value and proposes that value again. Every
replica is a proposer, an acceptor and a learner. There is no leader, and any replica serves any client.

Each key is a separate Paxos instance. The protocol is meant for the state machine `write-once`, in which the first
write to a key wins. Later requests for the key are executed against the chosen value. Other state machines allow a key
to change more than once, but with this protocol a second change fails.

## State for each key

Each replica keeps these variables:

- `n_a`, `v_a`: the number and the value of the highest proposal that this replica has accepted.
- `n_h`: the highest proposal number that this replica has seen.
- `my_n`: the number of this replica's own proposal.

A proposal number is a pair `(count, replica number)`, so numbers are totally ordered and unique. A replica writes
`n_h`, `n_a` and `v_a` to disk before it responds. A proposer also stores its own proposal number in `n_h`, so it never
reuses a number after a restart.

## Messages

Every message also carries the `key`.

| message | fields | meaning |
|---|---|---|
| `prepare` | n | a proposer picks `my_n > n_h` and requests a promise to ignore lower numbers |
| `prepare-ok` | n, n_a, v_a | if `n >= n_h`: the acceptor sets `n_h = n` and reports what it has accepted |
| `prepare-reject` | n, n_h | if `n < n_h`: the acceptor has promised a higher number |
| `accept` | n, v | a majority has promised; `v` is the value with the highest `n_a`, or else the proposer's own |
| `accept-ok` | n | if `n >= n_h`: the acceptor sets `n_h = n_a = n` and `v_a = v` |
| `accept-reject` | n, n_h | if `n < n_h`: another proposer has prepared since, so this check is needed here too |
| `decide` | v | a majority has accepted `v`; replicas that know this also send it to later proposers |

A proposer that is rejected retries with a higher number. If no majority responds within `retry_seconds`, it retries
with a higher number and a longer timeout. A replica that has accepted a value but receives no decision starts its own
proposal, because the first proposer may have crashed.

## Reads

A replica that knows the decision serves reads from it, because the decision never changes. Otherwise it starts a
proposal without a value of its own. If no replica in a majority has accepted anything, no value had been chosen when
the read began, so the read returns null. If a replica has accepted a value, the read runs the rest of Paxos for that
value and returns the decision.

## Dueling proposers

One proposer's `prepare` makes another proposer's `accept` fail. If both retry immediately, this livelock can continue
forever. No consensus algorithm is guaranteed to terminate in a network with unbounded delays (Fischer, Lynch and
Paterson). A rejected proposer therefore waits for a random time that grows with each rejection, and in practice one
proposer soon wins. Set `back_off: false` to see the duel.

## Guarantees and limits

Paxos never chooses two values, under any crashes, restarts, pauses, partitions, clock errors, and lost, duplicated or
delayed messages. With 2f + 1 replicas, it can decide while f of them are unavailable. It does not tolerate the loss of
a disk.

Sources: Lamport, "The Part-Time Parliament", 1998, and "Paxos Made Simple", 2001. tests/node/test_paxos.py runs these
scenarios: a proposer crashes after prepare or after accept, an acceptor crashes after accept, two proposers compete,
only one replica accepts a value, and that replica crashes together with the proposer. The course covers this topic in
docs/course/paxos.md.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from pydantic import Field

from rashomon.node.machine import Machine
from rashomon.node.observations import Exclusive
from rashomon.node.option_types import CompactionInterval, Seconds
from rashomon.node.protocol import Io, Message, Outcome, ProtocolOptions, Record, Request, Status, replica_number
from rashomon.node.protocols.record_counting import RecordCountingProtocol
from rashomon.node.traits import ProtocolTraits

WAITING_PER_KEY = 1_000
MAX_DOUBLINGS = 3
"""The maximum number of times that a proposal's timeout is doubled. Doubling lets proposals finish on slow networks."""

NEVER_BACK = "the number promised for a key never goes back"
ONE_VALUE = "a key has one value, which a majority has accepted under one number"
OWN_NUMBER = "a proposal number belongs to one incarnation of one replica"

Number = tuple[int, int]
"""A proposal number: a counter, followed by the number of the proposing replica."""
Command = list[Any]
"""The value that Paxos agrees on: a client's request, as `[client, sequence, operation]`."""

NO_NUMBER: Number = (0, 0)


class PaxosOptions(ProtocolOptions):
    promise_depends_on = frozenset({"back_off"})

    retry_seconds: Seconds = Field(
        default=0.25,
        description="How long a proposer waits for responses from a majority before it retries with a higher proposal "
        "number, in seconds. With `back_off`, this timeout doubles after each of the first three timeouts.",
    )
    back_off: bool = Field(
        default=True,
        description="Whether a rejected proposer waits for a random, growing time before it retries. Set this to false to "
        "see dueling proposers (livelock).",
    )
    answer_seconds: Seconds = Field(
        default=10.0,
        description="The server-side request timeout, in seconds. If a request is not committed by then, the client is told "
        "that its outcome is unknown.",
    )
    snapshot_every: CompactionInterval = 5_000


class Paxos(RecordCountingProtocol):
    """Single-decree Paxos, with a separate instance for each key and no leader.

    The first write to a key is chosen permanently, so the protocol works with the `write-once` state machine.
    """

    name = "paxos"
    promises = (
        "Linearizable, with one decision per key, under crashes, restarts, pauses, partitions, and lost or delayed "
        "messages. Available while a majority is running and connected."
    )
    Options = PaxosOptions
    invariants_class = "rashomon.harness.invariants.paxos:PaxosInvariants"
    machines = {"write-once": frozenset({"read", "write"})}
    machines_reason = "it chooses a single, permanent value for each key"
    traits = ProtocolTraits(
        trigger_messages=("prepare", "prepare-ok", "accept", "accept-ok", "decide"),
        trigger_records=("promise", "accepted", "decided"),
        cost_rank=50,
        harmless_bugs={"retried-under-new-name": "the value is decided once, so a repeated operation changes nothing"},
    )
    message_templates = {
        "prepare": "prepare {n:pair} for {key}",
        "prepare-ok": "prepare-ok {n:pair} for {key}; accepted so far: {v_a:request}, under {n_a:pair}",
        "prepare-reject": "prepare-reject {n:pair} for {key}: already promised {n_h:pair}",
        "accept": "accept {n:pair} for {key}: {v:request}",
        "accept-ok": "accept-ok {n:pair} for {key}",
        "accept-reject": "accept-reject {n:pair} for {key}: already promised {n_h:pair}",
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
        """The Paxos state of each key that this replica does not know to be decided."""
        self.decided: dict[str, list[Any]] = {}
        """The chosen request and its result, for each decided key."""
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
        """Start a new proposal, if it is still needed. The timer's name is the key."""
        agreement = self.agreements.get(name)
        if agreement is None:
            return
        agreement.is_due = False
        if agreement.proposal is not None and self.options.back_off:
            agreement.timeouts = min(agreement.timeouts + 1, MAX_DOUBLINGS)
        agreement.proposal = None
        self._time_out_requests(agreement)
        if agreement.waiting or agreement.v_a is not None:
            self._prepare(name)
        self._compact_if_due()

    def _agreement(self, key: str) -> Agreement:
        return self.agreements.setdefault(key, Agreement())

    # ---- clients

    def on_request(self, request: Request) -> None:
        key = self._key_of(request)
        if key in self.decided:
            self._reply_from_decision(request)
            return
        agreement = self._agreement(key)
        if len(agreement.waiting) >= WAITING_PER_KEY:
            self._reply_failure(request, "too many requests wait for this key")
            return
        agreement.waiting.append(UndecidedRequest(self.io.now(), request))
        if agreement.proposal is None and not agreement.is_due:
            self._prepare(key)
            self._compact_if_due()

    def _key_of(self, request: Request) -> str:
        """Return the key of the Paxos instance that decides this request."""
        return request.operation["key"]

    def _reply_from_decision(self, request: Request) -> None:
        """Reply to a request whose key is decided, whether this request or a different request was chosen."""
        (client, sequence, _), result = self.decided[request.operation["key"]]
        if (client, sequence) == request.id:
            self.io.reply(request, Outcome.ok(result))
            return
        executed = self.machine.execute(request.operation)
        if executed.effect is None:
            self.io.reply(request, Outcome.ok(executed.result))
        else:
            self._reply_failure(request, "the one decision for this key was another")

    def _time_out_requests(self, agreement: Agreement) -> None:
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
            self._reply_to_undecided_reads(key, agreement, proposal)
        elif proposal.my_n < agreement.n_h:
            self._back_off(key, agreement, agreement.n_h)
        else:
            proposal.value = value
            self._accept(key, agreement, proposal.my_n, value)
            proposal.accepted_by.add(self.io.id)
            self._send_all({"type": "accept", "key": key, "n": proposal.my_n, "v": value})
            self._decide_if_accepted(key, proposal)

    def _accepted_value(self, proposal: Proposal) -> Command | None:
        """Return the value accepted under the highest proposal number, which may already be chosen, or None if there is
        none.
        """
        return max(proposal.promises.values(), key=lambda promise: promise[0])[1]

    def _own_value(self, agreement: Agreement) -> Command | None:
        for waiting in agreement.waiting:
            if not self._is_query(waiting.request):
                return [waiting.request.client, waiting.request.sequence, waiting.request.operation]
        return None

    def _reply_to_undecided_reads(self, key: str, agreement: Agreement, proposal: Proposal) -> None:
        """Reply to the reads that were waiting when the proposal began. No value had been chosen at that time."""
        reads = [waiting.request for waiting in agreement.waiting if waiting.request.token in proposal.readers]
        agreement.waiting = [waiting for waiting in agreement.waiting if waiting.request.token not in proposal.readers]
        agreement.proposal = None
        agreement.timeouts = 0
        agreement.is_due = False
        self.io.cancel_timer(key)
        for request in reads:
            self._reply_from_machine(request)
        if agreement.waiting:
            self._prepare(key)

    def _on_accept_ok(self, sender: str, message: Message) -> None:
        _, proposal = self._proposal(message)
        if proposal is not None and proposal.value is not None:
            proposal.accepted_by.add(sender)
            self._decide_if_accepted(message["key"], proposal)

    def _decide_if_accepted(self, key: str, proposal: Proposal) -> None:
        """Phase 3: if a majority has accepted the value, it is chosen. Announce the decision to all replicas."""
        if len(proposal.accepted_by) >= self.quorum:
            self._send_all({"type": "decide", "key": key, "v": proposal.value})
            self._learn(key, proposal.value)

    def _on_reject(self, message: Message) -> None:
        agreement, proposal = self._proposal(message)
        if agreement is not None and proposal is not None:
            self._back_off(message["key"], agreement, _number(message["n_h"]))

    def _proposal(self, message: Message) -> tuple[Agreement | None, Proposal | None]:
        """Return the Paxos state for a response's key, and the proposal that it responds to if that is still in progress."""
        agreement = self.agreements.get(message["key"])
        proposal = agreement.proposal if agreement else None
        return agreement, proposal if proposal and proposal.my_n == _number(message["n"]) else None

    def _back_off(self, key: str, agreement: Agreement, seen: Number) -> None:
        """Abandon a proposal after seeing the higher number `seen`, and retry. With the option `back_off`, the retry
        follows a random delay that grows exponentially.
        """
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
        """Schedule a proposal of the accepted value, in case the original proposer crashes before it announces a
        decision.

        The delay is random, so that the replicas do not all propose at the same time.
        """
        agreement = self.agreements[key]
        if agreement.v_a is not None and agreement.proposal is None:
            self._begin_in(key, self.io.random.uniform(1.0, 3.0) * self.options.retry_seconds)

    # ---- acceptor

    def _promise(self, key: str, agreement: Agreement, n: Number) -> None:
        """Durably promise to ignore all proposal numbers below `n`."""
        agreement.n_h = n
        self._append({"type": "promise", "key": key, "n": n})

    def _accept(self, key: str, agreement: Agreement, n: Number, value: Command) -> None:
        agreement.n_h = agreement.n_a = n
        agreement.v_a = value
        self._append({"type": "accepted", "key": key, "n": n, "v": value})

    def _on_prepare(self, sender: str, message: Message) -> None:
        key = message["key"]
        n = _number(message["n"])
        agreement = self._agreement(key)
        if n < agreement.n_h:
            self.io.send(sender, {"type": "prepare-reject", "key": key, "n": n, "n_h": agreement.n_h})
            return
        if n > agreement.n_h:
            self._promise(key, agreement, n)
        response = {"type": "prepare-ok", "key": key, "n": n, "n_a": agreement.n_a, "v_a": agreement.v_a}
        self.io.send(sender, response)

    def _on_accept(self, sender: str, message: Message) -> None:
        key = message["key"]
        n = _number(message["n"])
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
        """Apply the chosen value, and reply to the requests that wait for its key."""
        if key in self.decided or value is None:
            return
        agreement = self.agreements.get(key)
        self._append({"type": "decided", "key": key, "v": value})
        self._apply(key, value)
        self.io.cancel_timer(key)
        for waiting in agreement.waiting if agreement else []:
            self._reply_from_decision(waiting.request)

    def _apply(self, key: str, value: Command) -> None:
        self.decided[key] = [value, self.machine.apply(value[2])]
        self.agreements.pop(key, None)

    def _compact_if_due(self) -> None:
        """Compact the journal if it is too long. This is checked after promises as well as after decisions, because
        both add records.
        """
        if self.record_count > self.options.snapshot_every:
            self._compact()

    def _compact(self) -> None:
        """Replace the journal with all decisions, plus the promises and accepted values of the undecided keys."""
        records: list[Record] = [
            {"type": "snapshot", "machine": self.machine.snapshot(), "decided": dict(self.decided)}
        ]
        for key, agreement in self.agreements.items():
            if agreement.v_a is not None:
                records.append({"type": "accepted", "key": key, "n": agreement.n_a, "v": agreement.v_a})
            records.append({"type": "promise", "key": key, "n": agreement.n_h})
        self.io.compact(records)
        self.record_count = 0

    # ---- messages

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


@dataclass
class Proposal:
    """A proposal that this replica has started and not yet finished."""

    my_n: Number
    readers: set[int]
    """The tokens of the reads that were waiting when the proposal began. Only these reads may be told that no value is
    chosen.
    """
    promises: dict[str, tuple[Number, Command | None]] = field(default_factory=dict)
    value: Command | None = None
    """The proposed value, or None until a majority has responded with `prepare-ok`."""
    accepted_by: set[str] = field(default_factory=set)


@dataclass
class UndecidedRequest:
    """A client's request that is waiting for a value to be chosen for its key."""

    since: float
    request: Request


@dataclass
class Agreement:
    """This replica's acceptor and proposer state for a key that is not decided yet."""

    n_h: Number = NO_NUMBER
    n_a: Number = NO_NUMBER
    v_a: Command | None = None
    # In memory only.
    proposal: Proposal | None = None
    waiting: list[UndecidedRequest] = field(default_factory=list)
    seen: Number = NO_NUMBER
    """The highest proposal number that an acceptor has reported in a rejection."""
    rejections: int = 0
    timeouts: int = 0
    """The number of proposals that have timed out, capped at `MAX_DOUBLINGS`. Each doubles the time limit of later
    proposals. It stays 0 without the option `back_off`.
    """
    is_due: bool = False
    """Whether a timer is set that will start a new proposal for this key."""
