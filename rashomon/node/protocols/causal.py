"""Causal replication: every replica answers at once, without asking others, and never shows an effect without its cause.

The idea
    A client writes to its nearest replica and is answered at once; the other replicas learn of the write later. That works in
    any partition, and costs no more than a local disk. The price is that there is no single order of all writes. What can
    be kept is the order of cause and effect: if the writer of B had seen A, or had written A before, every replica that
    shows B shows A as well. (An answer never appears without its question.) Writes at different places, whose writers did
    not know of each other, may be seen in either order.

How dependencies are tracked
    Each replica numbers its own updates, and has a vector: for each replica, how many of its updates it has installed. An
    update carries the vector of its writer, which covers everything that the writer's clients can have seen there. A replica
    installs an update when it is the next one of its writer, and all other updates that its vector covers are installed.
    Until then the update waits, and no client sees it.

        n1 writes "question"    its update reaches n2 at once, and n3 late
        n2 writes "answer"      its update says: after 1 update of n1
        n3                      gets the answer first, hides it until the question is there, then shows both

How all replicas become equal
    Two writes of one key that don't know of each other would leave replicas different for ever. So each write has a
    version, (counter, number of the replica), with a counter above all that the replica has seen, and a key holds the
    write of the highest version. A write has a higher version than all of its causes, so this respects cause and effect. And
    it gives the same result everywhere: replicas with the same updates are equal.

Messages
    heartbeat  vector                  I have these updates
    updates    updates                 each with its writer, number, vector, key, version and effect
    state      vector, counter, copies the whole state, for a replica that lacks more updates than are kept

    Every `spread_seconds` a replica sends its new updates to all others. If two heartbeats in a row say that a replica lacks an
    update, every replica that has the update sends it: the writer may be dead, or cut off.

Clients
    Clients carry causes too: a client's next write depends on all that the client has seen. This is guaranteed as long as a
    client stays with its replica (in a campaign `clients: {mode: pinned}`). A client that moves may find that the new
    replica is behind the old one. Each replica remembers on disk the last request of each of its clients.

What it survives, and what it is not
    Whatever happens to replicas and links, every replica that is up answers reads and writes, and causality holds. It isn't
    linearizable: reads are stale, and of two concurrent writes one is lost although both were acknowledged. Only reads
    and blind writes are offered; a compare-and-set would need agreement. It doesn't survive replicas that lose their
    disks: they would use the numbers of their updates again.

Sources: the lectures on causal consistency; Lamport, "Time, clocks, and the ordering of events", 1978; Ahamad, Neiger,
Burns, Kohli and Hutto, "Causal memory: definitions, implementation, and programming", 1995; Lloyd et al., "Don't settle
for eventual", 2011, for causality that converges.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from pydantic import Field

from rashomon.node.machine import Machine
from rashomon.node.observations import Agreed, is_state_compared
from rashomon.node.protocol import Io, Message, Outcome, ProtocolOptions, Record, Request, Status, replica_number
from rashomon.node.protocols.record_counting import RecordCountingProtocol
from rashomon.node.traits import ProtocolTraits

ONE_UPDATE = "an update's number names one update"
ALL_CAUSES = "an update depends on all that its writer had"
NEVER_LESS = "what a replica has of another's updates never becomes less"
CAUSES_FIRST = "an update is installed after all that it depends on"
SAME_STATE = "replicas that have the same updates are equal"

BLIND = "write"
"""The only change that is offered: its effect doesn't depend on the state."""
UPDATES_PER_MESSAGE = 100
UPDATES_KEPT = 2_000
"""How many updates of each writer a replica keeps for others that lag. A replica that lags more is sent the whole state."""
WAITING_LIMIT = 5_000
"""How many updates may wait for their causes; others are dropped, and sent again later. A replica that lags so much that the
update which all others wait for might be dropped every time is sent the whole state."""


class CausalOptions(ProtocolOptions):
    promise_depends_on = frozenset()

    heartbeat_seconds: float = Field(
        default=0.15, gt=0, le=86_400, description="how often a replica tells all others what it has"
    )
    spread_seconds: float = Field(
        default=0.1, gt=0, le=86_400, description="how often a replica sends its new updates to all others"
    )
    compact_every: int = Field(
        default=2_000, ge=1, le=1_000_000_000, description="records after which the journal becomes one snapshot"
    )


class Update(NamedTuple):
    """One write, as replicas send it and keep it."""

    writer: str
    number: int
    vector: dict[str, int]
    """What it depends on: how many updates of each replica its writer had."""
    key: str
    version: tuple[int, int]
    effect: Any

    @classmethod
    def from_json(cls, value: list[Any]) -> Update:
        writer, number, vector, key, version, effect = value
        return cls(writer, number, vector, key, (version[0], version[1]), effect)


class Causal(RecordCountingProtocol):
    name = "causal"
    promises = (
        "causally consistent for clients that stay with their replica (mode: pinned), and convergent, under any failure "
        "but the loss of a disk; every replica answers alone; not linearizable"
    )
    consistency = "causal"
    tolerates = "f of f + 1 replicas"
    machines = {"kv": frozenset({"read", BLIND})}
    machines_reason = "whatever depends on what is there already would need agreement"
    Options = CausalOptions
    invariants_class = "rashomon.harness.invariants.causal:CausalInvariants"
    background_messages = frozenset({"heartbeat"})
    traits = ProtocolTraits(trigger_messages=("updates", "heartbeat"), cost_rank=110)
    message_templates = {"state": "the state after {vector}"}

    options: CausalOptions

    def __init__(self, io: Io, machine: Machine, options: CausalOptions) -> None:
        super().__init__(io, machine, options)
        # Durable.
        self.vector: dict[str, int] = dict.fromkeys(io.replicas, 0)
        """By replica: how many of its updates are installed here."""
        self.counter = 0
        """The highest counter of all versions that were seen."""
        self.versions: dict[str, tuple[tuple[int, int], Any]] = {}
        """By key: its version and its effect."""
        self.clients: dict[str, int] = {}
        """By client: the sequence number of its last write at this replica."""
        # In memory only.
        self.kept: dict[str, dict[int, Update]] = {replica: {} for replica in io.replicas}
        """By writer and number: the latest updates, for replicas that lag."""
        self.waiting: dict[tuple[str, int], Update] = {}
        """By writer and number: updates whose causes are not installed yet."""
        self.sent: dict[str, int] = dict.fromkeys(io.peers, 0)
        """By peer: the last own update that was sent to it."""
        self.peer_vectors: dict[str, dict[str, int]] = {}
        """By peer: the vector of its last heartbeat."""

    # ---- start, timers and status

    def recover(self, records: Sequence[Record]) -> None:
        for record in records:
            if record["type"] == "state":
                self._merge(record)
                self.clients.update(record["clients"])
            else:
                self._install(Update.from_json(record["update"]))
                if record["request"] is not None:
                    client, sequence = record["request"]
                    self.clients[client] = sequence
        self.record_count = len(records)
        self.observations.clear()
        self._observe_state()
        self.io.set_timer("tick", self.options.heartbeat_seconds)
        self.io.set_timer("spread", self.options.spread_seconds)

    def on_timer(self, name: str) -> None:
        if name == "spread":
            self.io.set_timer("spread", self.options.spread_seconds)
            for peer in self.io.peers:
                self._send_own(peer)
            return
        self.io.set_timer("tick", self.options.heartbeat_seconds)
        for peer in self.io.peers:
            self.io.send(peer, {"type": "heartbeat", "vector": self.vector})
        self._drop_what_all_have()
        if self.record_count > self.options.compact_every:
            self._compact()

    def status(self) -> Status:
        return {
            "role": "replica",
            "leader": None,
            "term": None,
            "log_index": sum(self.vector.values()) + len(self.waiting),
            "commit_index": sum(self.vector.values()),
            "digest": self.machine.digest(),
            "details": {
                "vector": dict(self.vector),
                "waiting": len(self.waiting),
                "kept": sum(map(len, self.kept.values())),
                "clients": len(self.clients),
            },
        }

    @classmethod
    def describe(cls, message: Mapping[str, Any]) -> str:
        match message.get("type"):
            case "updates":
                return f"updates: {', '.join(_describe(Update.from_json(one)) for one in message['updates'])}"
            case "update":
                return f"update {_describe(Update.from_json(message['update']))}"
            case _:
                return super().describe(message)

    # ---- clients

    def on_request(self, request: Request) -> None:
        operation = request.operation
        if self.machine.is_query(operation):
            self.io.reply(request, Outcome.ok(self.machine.execute(operation).result))
        elif operation["f"] != BLIND:
            self.io.reply(request, Outcome.fail("causal offers reads and writes: anything else would need agreement"))
        elif (last := self.clients.get(request.client, -1)) > request.sequence:
            self.io.reply(request, Outcome.info("an earlier request than the last one of this client: forgotten"))
        else:
            executed = self.machine.execute(operation)
            if last < request.sequence:
                self._write(request, executed.effect)
            self.io.reply(request, Outcome.ok(executed.result))

    def _write(self, request: Request, effect: Any) -> None:
        me, key = self.io.id, request.operation["key"]
        update = Update(me, self.vector[me] + 1, self._dependencies(), key, self._new_version(key), effect)
        self._append({"type": "update", "update": update, "request": [request.client, request.sequence]})
        self.clients[request.client] = request.sequence
        self._install(update)

    def _dependencies(self) -> dict[str, int]:
        """The causes of a new write: everything that is installed here, since its client may have seen it."""
        return dict(self.vector)

    def _new_version(self, key: str) -> tuple[int, int]:
        return self.counter + 1, replica_number(self.io.id)

    # ---- updates

    def _install(self, update: Update) -> None:
        """Install an update whose causes are installed."""
        self.vector[update.writer] = update.number
        self.kept[update.writer][update.number] = update
        self.kept[update.writer].pop(update.number - UPDATES_KEPT, None)
        self._keep(update.key, update.version, update.effect)
        self._observe_state()

    def _keep(self, key: str, version: tuple[int, int], effect: Any) -> None:
        """Write a key, unless it holds a higher version."""
        self.counter = max(self.counter, version[0])
        if key not in self.versions or self._wins(version, self.versions[key][0]):
            self.versions[key] = (version, effect)
            self.machine.apply_effect(effect)

    def _wins(self, version: tuple[int, int], held: tuple[int, int]) -> bool:
        return version > held

    def _observe_state(self) -> None:
        if is_state_compared(sum(self.vector.values())):
            place = f"with the updates {', '.join(f'{self.vector[name]} of {name}' for name in self.io.replicas)}"
            self.observations.append(Agreed(SAME_STATE, place, self.machine.digest(), "state-digest"))

    def _on_updates(self, updates: Iterable[Update]) -> None:
        for update in updates:
            if update.number > self.vector[update.writer] and len(self.waiting) < WAITING_LIMIT:
                self.waiting[update.writer, update.number] = update
        self._install_ready()

    def _install_ready(self) -> None:
        """Install waiting updates whose causes are installed. Each of them may be the cause of another one."""
        ready = True
        while ready:
            ready = False
            for key, update in list(self.waiting.items()):
                if update.number <= self.vector[update.writer]:
                    del self.waiting[key]
                elif self._is_ready(update):
                    del self.waiting[key]
                    self._append({"type": "update", "update": update, "request": None})
                    self._install(update)
                    ready = True

    def _is_ready(self, update: Update) -> bool:
        return self._is_next(update) and self._causes_are_here(update)

    def _is_next(self, update: Update) -> bool:
        return update.number == self.vector[update.writer] + 1

    def _causes_are_here(self, update: Update) -> bool:
        return all(self.vector[other] >= number for other, number in update.vector.items() if other != update.writer)

    # ---- spreading

    def _send_own(self, peer: str) -> None:
        own = self.vector[self.io.id]
        if self.sent[peer] < own:
            self._send(peer, self.io.id, self.sent[peer] + 1)
            self.sent[peer] = own

    def _send(self, peer: str, writer: str, first: int) -> None:
        """Send the updates of a writer from number `first` on. Or the whole state, if some aren't kept or they are too many."""
        kept, last = self.kept[writer], self.vector[writer]
        too_many = last - first >= WAITING_LIMIT // len(self.io.replicas)
        if too_many or any(number not in kept for number in range(first, last + 1)):
            self.io.send(peer, self._state())
            return
        for start in range(first, last + 1, UPDATES_PER_MESSAGE):
            end = min(last, start + UPDATES_PER_MESSAGE - 1)
            self.io.send(peer, {"type": "updates", "updates": [kept[number] for number in range(start, end + 1)]})

    def _on_heartbeat(self, sender: str, vector: dict[str, int]) -> None:
        """Send updates again if two heartbeats in a row show that the sender lacks them."""
        before, self.peer_vectors[sender] = self.peer_vectors.get(sender), vector
        if vector[self.io.id] > self.vector[self.io.id]:
            return  # the sender has updates of this replica that it doesn't have itself: it has lost its disk
        if before is None:
            return
        for writer in self.io.replicas:
            if writer != sender and before[writer] == vector[writer] < self._last_sent(sender, writer):
                self._send(sender, writer, vector[writer] + 1)

    def _last_sent(self, peer: str, writer: str) -> int:
        """The last update of this writer that the peer should have: the last one sent, or installed from another writer."""
        return self.sent[peer] if writer == self.io.id else self.vector[writer]

    def _drop_what_all_have(self) -> None:
        if len(self.peer_vectors) < len(self.io.peers):
            return
        for writer, kept in self.kept.items():
            all_have = min((vector[writer] for vector in self.peer_vectors.values()), default=self.vector[writer])
            for number in [number for number in kept if number < all_have]:
                del kept[number]

    # ---- the state as a whole

    def _state(self) -> dict[str, Any]:
        return {"type": "state", "vector": dict(self.vector), "counter": self.counter, "copies": dict(self.versions)}

    def _merge(self, state: Message) -> None:
        """Add another replica's state. Neither state has an effect without its cause, so their union has none either."""
        for key, (version, effect) in state["copies"].items():
            self._keep(key, (version[0], version[1]), effect)
        self.counter = max(self.counter, state["counter"])
        for replica, number in state["vector"].items():
            self.vector[replica] = max(self.vector[replica], number)

    def _on_state(self, sender: str, message: Message) -> None:
        if all(self.vector[replica] >= number for replica, number in message["vector"].items()):
            return
        self.io.log(f"adds the state of {sender} to its own")
        self._merge(message)
        self._compact()
        self._observe_state()
        self._install_ready()

    def _compact(self) -> None:
        self.io.compact([{**self._state(), "clients": dict(self.clients)}])
        self.record_count = 1

    # ---- messages

    def on_message(self, sender: str, message: Message) -> None:
        match message["type"]:
            case "heartbeat":
                self._on_heartbeat(sender, message["vector"])
            case "updates":
                self._on_updates(map(Update.from_json, message["updates"]))
            case "state":
                self._on_state(sender, message)


def _describe(update: Update) -> str:
    """`3 of n1 (x is 17), after 2 of n2`"""
    causes = [
        f"{number} of {replica}" for replica, number in update.vector.items() if number and replica != update.writer
    ]
    after = f", after {' and '.join(causes)}" if causes else ""
    return f"{update.number} of {update.writer} ({update.key} is {json.dumps(update.effect[1])}){after}"
