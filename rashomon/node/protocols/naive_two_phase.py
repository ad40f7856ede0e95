"""Naive two-phase agreement: a coordinator proposes a value and commits it when a majority acknowledges it. This is
unsafe.

## The idea

This is the obvious design for someone who does not know Paxos. Operations are ordered in numbered slots. One replica,
the coordinator, takes a client's operation and proposes it to all replicas for the next slot. Each replica writes the
proposal to disk and acknowledges it. When a majority has acknowledged it, the operation is committed. The coordinator
executes it, replies to the client, and sends `commit` to all replicas, which execute the proposal that they stored. The
coordinator is the lowest-numbered replica that appears alive. When it falls silent, the next replica takes over.

## Messages

| message | fields | meaning |
|---|---|---|
| `heartbeat` | applied | the sender is alive and has executed this many slots |
| `value` | slot, request | a proposal of this request for the slot |
| `ack` | slot | the sender has the proposal on disk |
| `commit` | slot | a majority has the proposal, so execute it |
| `behind` | applied | the sender lacks the slots after this one |
| `state` | applied, machine, clients | the whole state, for a replica that is behind |

If a coordinator proposes a value for a slot that another replica has already filled, it receives that replica's state
and tries the next slot. Without failures, an operation takes three messages per follower.

## How it fails

A replica cannot tell which of two competing coordinators is the current coordinator, and a new coordinator never checks
for earlier commits. This causes two failures.

**Two coordinators.** The link between n1 and n2 is cut, so n2 suspects n1, but both can reach n3. For slot 5, n1
proposes A and n2 proposes B. n3 acknowledges both. Each coordinator has a majority and tells its client that the
operation succeeded. n1 continues with A in slot 5, n2 with B, and n3 with the proposal that it received last. From then
on, the result of a read depends on the replica. With `coordinators: all`, every replica coordinates its own requests,
and this happens without any fault. Replicas that disagree about the slots can also execute a request twice, or apply a
compare-and-set that its coordinator rejected.

**A coordinator crashes.** n1 commits A in slot 5, replies to the client, and crashes before it sends `commit`. Other
replicas have A on disk, but the new coordinator n2 does not look for it and proposes B for slot 5. A was acknowledged
and is now lost. The new coordinator should have asked a majority what they had acknowledged.

Three things are missing: a number that orders the coordinators (a ballot), a first phase in which a new coordinator
asks a majority what they have accepted, and replicas that reject an outdated coordinator. Adding them gives Paxos.

## Guarantees and limits

The protocol is linearizable as long as no replica fails, no message is delayed, and there is only one coordinator.
After a single failure the replicas may differ forever, because slots are never compared again.

The problem of competing coordinators leads to Paxos. The course covers this topic in docs/course/two-phase-commit.md.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Literal

from pydantic import Field

from rashomon.node.machine import Machine
from rashomon.node.observations import Agreed
from rashomon.node.option_types import CompactionInterval, Seconds
from rashomon.node.protocol import Io, Message, Outcome, Record, Request, Status, replica_number
from rashomon.node.protocols.client_table import ClientTableProtocol
from rashomon.node.protocols.detector import Detector, DetectorOptions
from rashomon.node.protocols.pending import RequestId
from rashomon.node.protocols.record_counting import RecordCountingProtocol
from rashomon.node.traits import ProtocolTraits, ProtocolVariant

ONE_VALUE = "a slot holds one value"

QUEUE_LIMIT = 1_000
"""The maximum number of requests that may wait at a replica. Further requests are rejected."""


class NaiveTwoPhaseOptions(DetectorOptions):
    promise_depends_on = frozenset({"coordinators"})

    coordinators: Literal["one", "all"] = Field(
        default="one",
        description="Which replicas act as coordinators. With `one`, only the lowest-numbered live replica does. With "
        "`all`, every replica coordinates the requests that it receives, which can lose writes even without "
        "faults.",
    )
    answer_seconds: Seconds = Field(
        default=10.0,
        description="The server-side request timeout, in seconds. If a request is not committed by then, the client is told "
        "that its outcome is unknown.",
    )
    compact_every: CompactionInterval = 2_000


@dataclass
class SlotRound:
    """The proposal that the coordinator is currently collecting acknowledgments for."""

    slot: int
    key: RequestId
    entry: list[Any]
    """The proposed request, as `[client, sequence, operation]`."""
    acks: set[str] = field(default_factory=set)


@dataclass
class UncommittedRequest:
    """A request that is not committed yet, with every copy of it that the client has sent."""

    since: float
    requests: list[Request]


class NaiveTwoPhase(RecordCountingProtocol, ClientTableProtocol):
    """A deliberately unsafe protocol that shows why Paxos is needed.

    A coordinator commits a value once a majority has acknowledged it, without ballots or a prepare phase. A crash or a
    partition can lose acknowledged writes.
    """

    name = "naive-two-phase"
    promises = (
        "Linearizable only while no replica fails or is wrongly suspected. A crash, a pause or a cut link can lose "
        "acknowledged operations and leave the replicas permanently different."
    )
    consistency = "linearizable as long as nothing fails"
    tolerates = "none; any failure can lose writes"
    roles = ("leader", "follower")
    leader_role = "leader"
    traits = ProtocolTraits(
        trigger_messages=("value", "ack", "commit", "behind", "state"),
        trigger_records=("acked", "committed"),
        cost_rank=40,
        cost_variants=(ProtocolVariant(workload="write-once"),),
        harmless_bugs=dict.fromkeys(
            ("replies-before-sync", "sync-skipped"),
            "a follower's journal is needed only if the coordinator crashes",
        ),
    )
    progresses_with = "all"  # a majority is enough only if it includes the coordinator
    Options = NaiveTwoPhaseOptions
    background_messages = frozenset({"heartbeat"})
    message_templates = {
        "value": "propose for slot {slot}: {request:request}",
        "ack": "ack for slot {slot}",
        "commit": "commit slot {slot}",
        "behind": "behind: has only the slots up to {applied}",
        "state": "state after slot {applied}",
        "acked": "acked: slot {slot}, {request:request}",
        "committed": "committed: slot {slot}, {request:request}",
    }

    options: NaiveTwoPhaseOptions

    def __init__(self, io: Io, machine: Machine, options: NaiveTwoPhaseOptions) -> None:
        super().__init__(io, machine, options)
        # Durable.
        self.applied = 0
        """The last slot that this replica has executed."""
        self.acked: tuple[int, list[Any]] | None = None
        """The last slot that this replica has acknowledged, and the request that was proposed for it."""
        # In memory only.
        self.detector = Detector(io, options)
        self.peer_progress: dict[str, int] = {}
        """The last slot that each peer had executed at the time of its latest heartbeat."""
        self.round: SlotRound | None = None
        self.waiting: dict[RequestId, UncommittedRequest] = {}
        """The uncommitted requests in order of arrival, including the request that is currently proposed."""

    # ---- start, timers and status

    def recover(self, records: Sequence[Record]) -> None:
        for record in records:
            match record["type"]:
                case "state":
                    self._restore(record)
                case "acked":
                    self.acked = record["slot"], record["request"]
                case "committed":
                    self._install(record["request"])
        self.record_count = len(records)
        self.observations.clear()
        for peer in self.io.peers:
            self.detector.hear(peer)  # all peers are assumed to be alive at startup
        self.io.set_timer("tick", self.options.heartbeat_seconds)

    def on_timer(self, name: str) -> None:
        self.io.set_timer("tick", self.options.heartbeat_seconds)
        self.detector.tick()
        self._send_all({"type": "heartbeat", "applied": self.applied})
        self._expire()
        if not self.coordinates:
            self._resign()
        elif self.round is not None:
            self._propose(self.round)
        if self.record_count > self.options.compact_every:
            self._compact()

    @property
    def coordinator(self) -> str:
        """The replica that this replica believes to be the coordinator: the lowest-numbered replica that appears alive."""
        return min([self.io.id, *self.detector.alive()], key=replica_number)

    @property
    def coordinates(self) -> bool:
        return self.options.coordinators == "all" or self.coordinator == self.io.id

    def status(self) -> Status:
        return {
            "role": "leader" if self.coordinates else "follower",
            "leader": self.io.id if self.coordinates else self.coordinator,
            "term": None,
            "log_index": self.acked[0] if self.acked else self.applied,
            "commit_index": self.applied,
            "digest": self.machine.digest(),
            "details": {
                "alive": self.detector.alive(),
                "acks": sorted(self.round.acks) if self.round else [],
                "waiting": len(self.waiting),
                "clients": len(self.clients),
            },
        }

    # ---- clients

    def on_request(self, request: Request) -> None:
        key = request.id
        if not self.coordinates:
            self._reply_failure(request, "not the coordinator", leader=self.coordinator)
        elif key in self.waiting:
            self.waiting[key].requests.append(request)
        elif (known := self.clients.outcome(*key)) is not None:
            self.io.reply(request, known)
        elif len(self.waiting) >= QUEUE_LIMIT:
            self._reply_failure(request, "too many requests wait")
        else:
            self.waiting[key] = UncommittedRequest(self.io.now(), [request])
            self._begin_next()

    def _reply(self, key: RequestId, outcome: Outcome) -> None:
        waiting = self.waiting.pop(key, None)
        for request in waiting.requests if waiting else ():
            self.io.reply(request, outcome)

    def _expire(self) -> None:
        limit = self.io.now() - self.options.answer_seconds
        for key in [key for key, waiting in self.waiting.items() if waiting.since < limit]:
            self._reply(key, Outcome.info("no majority has answered"))
        if self.round is not None and self.round.key not in self.waiting:
            self.round = None
            self._begin_next()

    def _resign(self) -> None:
        """Stop coordinating because a lower-numbered replica is alive. Waiting requests get an unknown outcome, since
        other replicas may have stored some of them.
        """
        self.round = None
        for key in list(self.waiting):
            self._reply(key, Outcome.info("another replica coordinates now", leader=self.coordinator))

    # ---- the coordinator

    def _begin_next(self) -> None:
        """Propose the oldest waiting request for the next slot, unless a proposal is still in progress."""
        while self.round is None and self.waiting:
            key = next(iter(self.waiting))
            known = self.clients.outcome(*key)
            if known is not None:
                self._reply(key, known)
                continue
            entry = [*key, self.waiting[key].requests[0].operation]
            self.round = SlotRound(self.applied + 1, key, entry)
            self._write_acked(self.round.slot, entry)
            self._propose(self.round)
            self._commit_if_enough()

    def _propose(self, current: SlotRound) -> None:
        message = {"type": "value", "slot": current.slot, "request": current.entry}
        for peer in self.io.peers:
            if peer not in current.acks:
                self.io.send(peer, message)

    def _on_ack(self, sender: str, slot: int) -> None:
        if self.round is not None and self.round.slot == slot:
            self.round.acks.add(sender)
            self._commit_if_enough()

    def _commit_if_enough(self) -> None:
        current = self.round
        if current is None or len(current.acks) + 1 < self.io.majority:
            return
        self._commit(current.slot, current.entry)
        self.round = None
        self._send_all({"type": "commit", "slot": current.slot})
        self._reply(current.key, Outcome.ok(self.clients[current.key[0]][1]))
        self._begin_next()

    # ---- every replica

    def _write_acked(self, slot: int, entry: list[Any]) -> None:
        """Write a proposal to disk. It replaces the previous proposal, whichever coordinator sent that."""
        if self.acked != (slot, entry):
            self.acked = slot, entry
            self._append({"type": "acked", "slot": slot, "request": entry})

    def _on_value(self, sender: str, slot: int, entry: list[Any]) -> None:
        if slot <= self.applied:
            if self.acked != (slot, entry):  # otherwise the message is a duplicate
                self.io.send(sender, self._state())
        elif slot > self.applied + 1:
            self.io.send(sender, {"type": "behind", "applied": self.applied})
        else:
            self._write_acked(slot, entry)
            self.io.send(sender, {"type": "ack", "slot": slot})

    def _on_commit(self, sender: str, slot: int) -> None:
        if slot == self.applied + 1 and self.acked is not None and self.acked[0] == slot:
            self._commit(slot, self.acked[1])
            self._skip_filled_slot()
        elif slot > self.applied:
            self.io.send(sender, {"type": "behind", "applied": self.applied})

    def _commit(self, slot: int, entry: list[Any]) -> None:
        self._append({"type": "committed", "slot": slot, "request": entry})
        self._install(entry)

    def _install(self, entry: list[Any]) -> None:
        client, sequence, operation = entry
        result = self.machine.apply(operation)
        last = self.clients.get(client)
        if last is None or sequence >= last[0]:
            self.clients.record(client, sequence, result)
        self.applied += 1
        self.observations.append(Agreed(ONE_VALUE, f"slot {self.applied}", entry))

    def _skip_filled_slot(self) -> None:
        """Move the current proposal to the next slot if another coordinator has already filled its slot."""
        if self.round is not None and self.round.slot <= self.applied:
            self.round = None
            self._begin_next()

    # ---- state transfer and compaction

    def _state(self) -> Record:
        return {
            "type": "state",
            "applied": self.applied,
            **self._machine_and_clients(),
        }

    def _restore(self, state: Record) -> None:
        self.applied = state["applied"]
        self._restore_machine_and_clients(state)

    def _compact(self) -> None:
        records: list[Record] = [self._state()]
        if self.acked is not None:
            records.append({"type": "acked", "slot": self.acked[0], "request": self.acked[1]})
        self._replace_journal(records)

    def _on_state(self, sender: str, message: Message) -> None:
        if message["applied"] > self.applied:
            self.io.log(f"installs the state from {sender} at slot {message['applied']}")
            self._restore(message)
            self._compact()
            self._skip_filled_slot()

    def _on_heartbeat(self, sender: str, applied: int) -> None:
        """Record a peer's progress. If the peer is behind and has made no progress since its last heartbeat, a
        coordinator sends it the whole state.
        """
        if self.coordinates and applied < self.applied and self.peer_progress.get(sender) == applied:
            self.io.send(sender, self._state())
        self.peer_progress[sender] = applied

    # ---- messages

    def on_message(self, sender: str, message: Message) -> None:
        self.detector.hear(sender)
        match message["type"]:
            case "heartbeat":
                self._on_heartbeat(sender, message["applied"])
            case "value":
                self._on_value(sender, message["slot"], message["request"])
            case "ack":
                self._on_ack(sender, message["slot"])
            case "commit":
                self._on_commit(sender, message["slot"])
            case "behind":
                if message["applied"] < self.applied:
                    self.io.send(sender, self._state())
            case "state":
                self._on_state(sender, message)
