"""Naive two-phase agreement: a coordinator proposes a value, a majority says yes, it says "commit". It isn't enough.

The idea
    This is what one would build before one has heard of Paxos. Operations stand in numbered slots. One replica, the
    coordinator, takes the operation that a client wants, and sends it to all: slot 5 is V. Each replica writes that down and
    acks. When a majority has acked, the operation is committed: the coordinator executes it, answers the client, and sends
    "commit" to all, which execute what they have written down. The coordinator is the lowest-numbered replica believed
    alive; when it is silent, the next one takes its place.

Messages
    heartbeat  applied          I am alive, and have executed so many slots
    value      slot, request    let this request be in the slot
    ack        slot             I have it on disk
    commit     slot             a majority has it: execute it
    behind     applied          I lack the slots after this one
    state      applied, machine, clients   then take my whole state

    A coordinator that proposes a value for a slot which another replica has filled already is sent the state, and tries the
    next slot. Without failures, an operation takes three messages for each of the other replicas.

Where it fails
    Nothing tells the values of two coordinators apart, and no coordinator asks what may have been committed before it. So:

    Two coordinators. A link between n1 and n2 is cut, both reach n3, and n2 believes n1 dead. n1 says "slot 5 is A", n2
    says "slot 5 is B", and n3 acks both. Each has a majority, and each tells its client that the operation is done. n1 goes on
    with A in slot 5, n2 with B, and n3 with the one that it heard last. From then on the result of a read depends on the
    replica. With `coordinators: all` every replica coordinates the requests that it gets, and this happens without any fault.

    A coordinator that dies. n1 commits A in slot 5, answers the client, and dies before it says "commit". Others have A
    on their disks; but n2, which takes over, doesn't look for it, and proposes B for slot 5. A was acknowledged and is
    lost. The new coordinator should have asked a majority what they had acked.

    Three things are missing: a number that orders coordinators (a ballot), a first phase in which a new coordinator asks a
    majority what they have accepted, and replicas that refuse an outdated coordinator. With them, this is Paxos.

What it promises
    It is linearizable as long as no replica fails, no message is late and there is one coordinator. After one failure it may
    be wrong for ever: slots are never compared again.

Source: the lectures' "basic two-phase", where the question "what if there's more than one coordinator?" leads to Paxos.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Literal

from pydantic import Field

from rashomon.node.machine import Machine
from rashomon.node.observations import Agreed
from rashomon.node.protocol import Io, Message, Outcome, Record, Request, Status, replica_number
from rashomon.node.protocols.client_table import ClientTable
from rashomon.node.protocols.detector import Detector, DetectorOptions
from rashomon.node.protocols.record_counting import RecordCountingProtocol
from rashomon.node.traits import ProtocolTraits, ProtocolVariant

ONE_VALUE = "a slot holds one value"

QUEUE_LIMIT = 1_000
"""How many requests may wait at a replica; others are refused."""


class NaiveTwoPhaseOptions(DetectorOptions):
    promise_depends_on = frozenset({"coordinators"})

    coordinators: Literal["one", "all"] = Field(
        default="one", description="the lowest-numbered live replica coordinates, or each replica its own requests"
    )
    answer_seconds: float = Field(
        default=10.0, gt=0, le=86_400, description="after this long a client whom no majority has answered is told so"
    )
    compact_every: int = Field(
        default=2_000, ge=1, le=1_000_000_000, description="records after which the journal becomes one snapshot"
    )


@dataclass
class SlotRound:
    """The coordinator's present slot."""

    slot: int
    key: tuple[str, int]
    entry: list[Any]
    """Client, sequence number and operation."""
    since: float
    acks: set[str] = field(default_factory=set)


@dataclass
class UncommittedRequest:
    """All deliveries of a request that isn't committed yet."""

    since: float
    requests: list[Request]


class NaiveTwoPhase(RecordCountingProtocol):
    name = "naive-two-phase"
    promises = (
        "linearizable while nobody fails and nobody alive is believed dead; a crash, a pause or a cut link may lose "
        "acknowledged operations and make replicas differ for ever"
    )
    consistency = "linearizable as long as nothing fails"
    tolerates = "none for certain"
    roles = ("leader", "follower")
    leader_role = "leader"
    traits = ProtocolTraits(
        trigger_messages=("value", "ack", "commit", "behind", "state"),
        trigger_records=("acked", "committed"),
        cost_rank=40,
        cost_variants=(ProtocolVariant(workload="write-once"),),
        harmless_bugs=dict.fromkeys(
            ("replies-before-sync", "sync-skipped"),
            "what a backup has written is needed only if the coordinator crashes",
        ),
    )
    """The coordinator."""
    progresses_with = "all"  # a majority would do, but not without the coordinator
    Options = NaiveTwoPhaseOptions
    background_messages = frozenset({"heartbeat"})
    message_templates = {
        "value": "slot {slot} shall be {request:request}",
        "ack": "ack of slot {slot}",
        "commit": "commit slot {slot}",
        "behind": "behind: all up to slot {applied} is here",
        "state": "the state after slot {applied}",
        "acked": "acked: slot {slot}, {request:request}",
        "committed": "committed: slot {slot}, {request:request}",
    }

    options: NaiveTwoPhaseOptions

    def __init__(self, io: Io, machine: Machine, options: NaiveTwoPhaseOptions) -> None:
        super().__init__(io, machine, options)
        # Durable.
        self.applied = 0
        """The last slot that was executed here."""
        self.clients = ClientTable()
        self.acked: tuple[int, list[Any]] | None = None
        """The last slot that this replica has acked, and the request in it."""
        # In memory only.
        self.detector = Detector(io, options)
        self.peer_progress: dict[str, int] = {}
        """By peer: the last slot that it has executed, as of its last heartbeat."""
        self.round: SlotRound | None = None
        self.waiting: dict[tuple[str, int], UncommittedRequest] = {}
        """In order of arrival, with the request of the present round."""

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
            self.detector.hear(peer)  # at the start all peers are believed alive
        self.io.set_timer("tick", self.options.heartbeat_seconds)

    def on_timer(self, name: str) -> None:
        self.io.set_timer("tick", self.options.heartbeat_seconds)
        self.detector.tick()
        for peer in self.io.peers:
            self.io.send(peer, {"type": "heartbeat", "applied": self.applied})
        self._expire()
        if not self.coordinates:
            self._resign()
        elif self.round is not None:
            self._propose(self.round)
        if self.record_count > self.options.compact_every:
            self._compact()

    @property
    def coordinator(self) -> str:
        """The replica that this one believes to be the coordinator."""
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
        key = (request.client, request.sequence)
        if not self.coordinates:
            self.io.reply(request, Outcome.fail("not the coordinator", leader=self.coordinator))
        elif key in self.waiting:
            self.waiting[key].requests.append(request)
        elif (known := self.clients.outcome(*key)) is not None:
            self.io.reply(request, known)
        elif len(self.waiting) >= QUEUE_LIMIT:
            self.io.reply(request, Outcome.fail("too many requests wait"))
        else:
            self.waiting[key] = UncommittedRequest(self.io.now(), [request])
            self._begin_next()

    def _answer(self, key: tuple[str, int], outcome: Outcome) -> None:
        waiting = self.waiting.pop(key, None)
        for request in waiting.requests if waiting else ():
            self.io.reply(request, outcome)

    def _expire(self) -> None:
        limit = self.io.now() - self.options.answer_seconds
        for key in [key for key, waiting in self.waiting.items() if waiting.since < limit]:
            self._answer(key, Outcome.info("no majority has answered"))
        if self.round is not None and self.round.key not in self.waiting:
            self.round = None
            self._begin_next()

    def _resign(self) -> None:
        """Give up all requests, for a coordinator with a lower number. Their outcome is unknown: some may have been acked."""
        self.round = None
        for key in list(self.waiting):
            self._answer(key, Outcome.info("another replica coordinates now", leader=self.coordinator))

    # ---- the coordinator

    def _begin_next(self) -> None:
        """Propose the oldest request for the next slot, unless a round is unfinished."""
        while self.round is None and self.waiting:
            key = next(iter(self.waiting))
            known = self.clients.outcome(*key)
            if known is not None:
                self._answer(key, known)
                continue
            entry = [*key, self.waiting[key].requests[0].operation]
            self.round = SlotRound(self.applied + 1, key, entry, self.io.now())
            self._write_acked(self.round.slot, entry)
            self._propose(self.round)
            self._commit_if_enough()

    def _propose(self, present: SlotRound) -> None:
        message = {"type": "value", "slot": present.slot, "request": present.entry}
        for peer in self.io.peers:
            if peer not in present.acks:
                self.io.send(peer, message)

    def _on_ack(self, sender: str, slot: int) -> None:
        if self.round is not None and self.round.slot == slot:
            self.round.acks.add(sender)
            self._commit_if_enough()

    def _commit_if_enough(self) -> None:
        present = self.round
        if present is None or len(present.acks) + 1 < self.io.majority:
            return
        self._commit(present.slot, present.entry)
        self.round = None
        for peer in self.io.peers:
            self.io.send(peer, {"type": "commit", "slot": present.slot})
        self._answer(present.key, Outcome.ok(self.clients[present.key[0]][1]))
        self._begin_next()

    # ---- every replica

    def _write_acked(self, slot: int, entry: list[Any]) -> None:
        """Write the request to disk. It replaces what any coordinator had proposed before."""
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
        """If another coordinator has filled the slot of the present round, try the next one."""
        if self.round is not None and self.round.slot <= self.applied:
            self.round = None
            self._begin_next()

    # ---- the state as a whole

    def _state(self) -> dict[str, Any]:
        return {
            "type": "state",
            "applied": self.applied,
            "machine": self.machine.snapshot(),
            "clients": dict(self.clients),
        }

    def _restore(self, state: dict[str, Any]) -> None:
        self.applied = state["applied"]
        self.machine.restore(state["machine"])
        self.clients = ClientTable(state["clients"])

    def _compact(self) -> None:
        records: list[Record] = [self._state()]
        if self.acked is not None:
            records.append({"type": "acked", "slot": self.acked[0], "request": self.acked[1]})
        self.io.compact(records)
        self.record_count = len(records)

    def _on_state(self, sender: str, message: Message) -> None:
        if message["applied"] > self.applied:
            self.io.log(f"takes the state of {sender} at slot {message['applied']}")
            self._restore(message)
            self._compact()
            self._skip_filled_slot()

    def _on_heartbeat(self, sender: str, applied: int) -> None:
        """Send the state to a replica that is behind and has made no progress since its last heartbeat."""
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
