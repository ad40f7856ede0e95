"""Causal replication: every replica responds without contacting the others, and never shows an effect without its
cause.

## The idea

A client writes to its nearest replica, which acknowledges the write immediately. The other replicas receive the write
later. This works during any partition, and costs only a local disk write. In exchange, there is no single order of all
writes.

The protocol preserves causal order instead. If a client reads or writes A and then writes B, every replica that shows B
also shows A. For example, an answer never appears without its question. Concurrent writes, whose writers did not know
of each other, may be seen in either order.

## Tracking dependencies

Each replica numbers its own updates. It also keeps a version vector, which counts the updates that it has installed
from each replica. An update carries the vector of the replica that created it, so the vector counts every update that
this replica's clients can have seen. Another replica installs the update only after it has installed the creator's
earlier updates and all updates that the vector counts. Until then the update is buffered, and no client sees it. For
example:

1. n1 writes "question". The update reaches n2 immediately, but is delayed on its way to n3.
2. n2 writes "answer". This update depends on update 1 of n1.
3. n3 receives the answer first. It hides the answer until the question arrives, and then shows both.

## Convergence

Two concurrent writes to the same key could leave the replicas different forever. Each write therefore has a version,
`(counter, replica number)`, whose counter is higher than any that the replica has seen. The write with the highest
version wins. A write has a higher version than every write that causally precedes it, so this rule respects causal
order. Replicas that have the same updates also have the same state.

## Messages

| message | fields | meaning |
|---|---|---|
| `heartbeat` | vector | the updates that the sender has |
| `updates` | updates | new updates, each with its writer, number, vector, key, version and effect |
| `state` | vector, counter, copies | the whole state, for a replica that lags behind the retained updates |

Every `spread_seconds`, a replica sends its new updates to all others. If two consecutive heartbeats show that a replica
lacks an update, every replica that has the update sends it. They do not leave this to the replica that created the
update, which may be dead or cut off.

## Clients

A replica must not show a client's write before it shows everything that the client had already read or written. The
protocol guarantees this order as long as the client stays with one replica (`clients: {mode: pinned}` in a campaign). A
client that switches replicas may find that the new replica is behind the old replica. To recognize retried requests,
each replica stores the last request of each of its clients on disk.

## Guarantees and limits

Every running replica serves reads and writes, and causal consistency holds, under any failure of replicas or links. The
protocol is not linearizable. Reads can be stale, and one of two concurrent writes is lost although both were
acknowledged. Only reads and blind writes are supported, because compare-and-set requires consensus. The protocol does
not tolerate the loss of a disk, after which a replica would reuse its update numbers.

Sources: Lamport, "Time, clocks, and the ordering of events", 1978; Ahamad, Neiger, Burns, Kohli and Hutto, "Causal
memory: definitions, implementation, and programming", 1995; Lloyd et al., "Don't settle for eventual", 2011, for
convergence. The course covers this topic in docs/course/consistency-models.md.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from pydantic import Field

from rashomon.node.machine import Machine
from rashomon.node.observations import Agreed, is_state_compared
from rashomon.node.option_types import CompactionInterval, Seconds
from rashomon.node.protocol import Io, Message, Outcome, ProtocolOptions, Record, Request, Status, replica_number
from rashomon.node.protocols.record_counting import RecordCountingProtocol
from rashomon.node.traits import ProtocolTraits

ONE_UPDATE = "an update's number names one update"
ALL_CAUSES = "an update depends on all that its writer had"
NEVER_LESS = "what a replica has of another's updates never becomes less"
CAUSES_FIRST = "an update is installed after all that it depends on"
SAME_STATE = "replicas that have the same updates are equal"

BLIND = ("write", "delete")
"""The only supported operations that change the state: blind writes, whose effect does not depend on the current value."""
UPDATES_PER_MESSAGE = 100
UPDATES_KEPT = 2_000
"""The number of updates per writer that a replica retains for lagging peers. A peer that lags further gets the whole
state.
"""
WAITING_LIMIT = 5_000
"""The maximum number of updates that are buffered until their dependencies arrive. Further updates are dropped, and
peers resend them later.

A replica that lags very far gets the whole state instead of updates. Otherwise its buffer could stay full, and the
update that all buffered updates depend on could be dropped on every attempt.
"""

Vector = dict[str, int]
"""A number of updates for each replica."""
Version = tuple[int, int]
"""Orders the writes to one key."""


class CausalOptions(ProtocolOptions):
    promise_depends_on = frozenset()

    heartbeat_seconds: Seconds = Field(
        default=0.15,
        description="The interval between heartbeats, in seconds. A heartbeat carries the sender's version vector, so that "
        "peers can resend the updates that it lacks.",
    )
    spread_seconds: Seconds = Field(
        default=0.1,
        description="The interval at which a replica sends its new updates to all other replicas, in seconds. A longer "
        "interval increases replication lag.",
    )
    compact_every: CompactionInterval = 2_000


class Update(NamedTuple):
    """A single write, in the form in which replicas send and store it."""

    writer: str
    number: int
    vector: Vector
    """The update's dependencies: the number of updates that its writer had installed from each replica."""
    key: str
    version: Version
    effect: Any

    @classmethod
    def from_json(cls, value: list[Any]) -> Update:
        writer, number, vector, key, version, effect = value
        return cls(writer, number, vector, key, (version[0], version[1]), effect)


class Causal(RecordCountingProtocol):
    """Causally consistent replication with version vectors and last-writer-wins conflict resolution.

    Every replica serves reads and writes locally, even during a partition. The protocol is not linearizable.
    """

    name = "causal"
    promises = (
        "Causally consistent for clients that stay with one replica (mode: pinned), and convergent, under any failure "
        "except the loss of a disk. Every replica serves requests on its own. Not linearizable."
    )
    consistency = "causal"
    tolerates = "f of f + 1 replicas"
    machines = {"kv": frozenset({"read", *BLIND})}
    machines_reason = "an operation that depends on the current value, such as cas, requires consensus"
    Options = CausalOptions
    invariants_class = "rashomon.harness.invariants.causal:CausalInvariants"
    background_messages = frozenset({"heartbeat"})
    traits = ProtocolTraits(trigger_messages=("updates", "heartbeat"), cost_rank=110)
    message_templates = {"state": "the state after {vector}"}

    options: CausalOptions

    def __init__(self, io: Io, machine: Machine, options: CausalOptions) -> None:
        super().__init__(io, machine, options)
        # Durable.
        self.vector: Vector = dict.fromkeys(io.replicas, 0)
        """This replica's version vector: the number of updates that it has installed from each replica."""
        self.counter = 0
        """The highest version counter that this replica has seen."""
        self.versions: dict[str, tuple[Version, Any]] = {}
        """The winning version of each key, with the effect of that write."""
        self.clients: dict[str, int] = {}
        """The sequence number of each client's last write at this replica."""
        # In memory only.
        self.kept: dict[str, dict[int, Update]] = {replica: {} for replica in io.replicas}
        """The recent updates that are retained for lagging peers, by writer and update number."""
        self.waiting: dict[tuple[str, int], Update] = {}
        """The buffered updates whose dependencies are not installed yet, by writer and update number."""
        self.sent: dict[str, int] = dict.fromkeys(io.peers, 0)
        """The number of this replica's last update that was sent to each peer."""
        self.peer_vectors: dict[str, Vector] = {}
        """The version vector in each peer's latest heartbeat."""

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
        self._send_all({"type": "heartbeat", "vector": self.vector})
        self._drop_replicated_updates()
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
                return f"updates: {', '.join(_describe(Update.from_json(update)) for update in message['updates'])}"
            case "update":
                return f"update {_describe(Update.from_json(message['update']))}"
            case _:
                return super().describe(message)

    # ---- clients

    def on_request(self, request: Request) -> None:
        operation = request.operation
        if self.machine.is_query(operation):
            self._reply_from_machine(request)
        elif operation["f"] not in BLIND:
            self._reply_failure(request, "causal offers reads and writes: anything else would need agreement")
        elif (last := self.clients.get(request.client, -1)) > request.sequence:
            self.io.reply(request, Outcome.info("an earlier request than the last one of this client: forgotten"))
        else:
            executed = self.machine.execute(operation)
            if last < request.sequence:
                self._write(request, executed.effect)
            self.io.reply(request, Outcome.ok(executed.result))

    def _write(self, request: Request, effect: Any) -> None:
        me = self.io.id
        key = request.operation["key"]
        update = Update(me, self.vector[me] + 1, self._dependencies(), key, self._new_version(key), effect)
        self._append({"type": "update", "update": update, "request": [request.client, request.sequence]})
        self.clients[request.client] = request.sequence
        self._install(update)

    def _dependencies(self) -> Vector:
        """Return the dependencies of a new write: every installed update, because the client may have seen any of them."""
        return dict(self.vector)

    def _new_version(self, key: str) -> Version:
        return self.counter + 1, replica_number(self.io.id)

    # ---- updates

    def _install(self, update: Update) -> None:
        """Install an update whose dependencies are already installed."""
        self.vector[update.writer] = update.number
        self.kept[update.writer][update.number] = update
        self.kept[update.writer].pop(update.number - UPDATES_KEPT, None)
        self._keep(update.key, update.version, update.effect)
        self._observe_state()

    def _keep(self, key: str, version: Version, effect: Any) -> None:
        """Apply a write to a key, unless the key already has a higher version."""
        self.counter = max(self.counter, version[0])
        if key not in self.versions or self._wins(version, self.versions[key][0]):
            self.versions[key] = (version, effect)
            self.machine.apply_effect(effect)

    def _wins(self, version: Version, held: Version) -> bool:
        return version > held

    def _observe_state(self) -> None:
        if is_state_compared(sum(self.vector.values())):
            place = f"after the updates {', '.join(f'{self.vector[name]} of {name}' for name in self.io.replicas)}"
            self.observations.append(Agreed(SAME_STATE, place, self.machine.digest(), "state-digest"))

    def _on_updates(self, updates: Iterable[Update]) -> None:
        for update in updates:
            if update.number > self.vector[update.writer] and len(self.waiting) < WAITING_LIMIT:
                self.waiting[update.writer, update.number] = update
        self._install_ready()

    def _install_ready(self) -> None:
        """Install the buffered updates whose dependencies are installed, repeating until no more become ready."""
        ready = True
        while ready:
            ready = False
            for key, update in list(self.waiting.items()):
                if update.number <= self.vector[update.writer]:
                    del self.waiting[key]
                elif self._is_next(update) and self._causes_are_here(update):
                    del self.waiting[key]
                    self._append({"type": "update", "update": update, "request": None})
                    self._install(update)
                    ready = True

    def _is_next(self, update: Update) -> bool:
        return update.number == self.vector[update.writer] + 1

    def _causes_are_here(self, update: Update) -> bool:
        return all(self.vector[other] >= number for other, number in update.vector.items() if other != update.writer)

    # ---- propagating updates

    def _send_own(self, peer: str) -> None:
        own = self.vector[self.io.id]
        if self.sent[peer] < own:
            self._send(peer, self.io.id, self.sent[peer] + 1)
            self.sent[peer] = own

    def _send(self, peer: str, writer: str, first: int) -> None:
        """Send a peer the updates of `writer` from number `first` on.

        The peer gets the whole state instead if it lacks too many updates, or if this replica has already discarded
        some of them.
        """
        kept = self.kept[writer]
        last = self.vector[writer]
        too_many = last - first >= WAITING_LIMIT // len(self.io.replicas)
        if too_many or any(number not in kept for number in range(first, last + 1)):
            self.io.send(peer, self._state())
            return
        for start in range(first, last + 1, UPDATES_PER_MESSAGE):
            end = min(last, start + UPDATES_PER_MESSAGE - 1)
            self.io.send(peer, {"type": "updates", "updates": [kept[number] for number in range(start, end + 1)]})

    def _on_heartbeat(self, sender: str, vector: Vector) -> None:
        """Retransmit updates if two consecutive heartbeats show that the sender lacks them."""
        before = self.peer_vectors.get(sender)
        self.peer_vectors[sender] = vector
        if vector[self.io.id] > self.vector[self.io.id]:
            return  # the sender has updates that this replica wrote but no longer has, so this replica lost its disk
        if before is None:
            return
        for writer in self.io.replicas:
            if writer != sender and before[writer] == vector[writer] < self._last_sent(sender, writer):
                self._send(sender, writer, vector[writer] + 1)

    def _last_sent(self, peer: str, writer: str) -> int:
        """Return the number of the writer's last update that the peer should have by now.

        For this replica's own updates, that is the last update sent to the peer. For other writers, it is the last
        update installed here.
        """
        return self.sent[peer] if writer == self.io.id else self.vector[writer]

    def _drop_replicated_updates(self) -> None:
        if len(self.peer_vectors) < len(self.io.peers):
            return
        for writer, kept in self.kept.items():
            all_have = min((vector[writer] for vector in self.peer_vectors.values()), default=self.vector[writer])
            for number in [number for number in kept if number < all_have]:
                del kept[number]

    # ---- state transfer and compaction

    def _state(self) -> Record:
        return {"type": "state", "vector": dict(self.vector), "counter": self.counter, "copies": dict(self.versions)}

    def _merge(self, state: Message) -> None:
        """Merge another replica's state into this one. Both states include the causes of all their updates, so the
        union does too.
        """
        for key, (version, effect) in state["copies"].items():
            self._keep(key, (version[0], version[1]), effect)
        self.counter = max(self.counter, state["counter"])
        for replica, number in state["vector"].items():
            self.vector[replica] = max(self.vector[replica], number)

    def _on_state(self, sender: str, message: Message) -> None:
        if all(self.vector[replica] >= number for replica, number in message["vector"].items()):
            return
        self.io.log(f"merges the state of {sender} into its own state")
        self._merge(message)
        self._compact()
        self._observe_state()
        self._install_ready()

    def _compact(self) -> None:
        self._replace_journal([{**self._state(), "clients": dict(self.clients)}])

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
    """Describe an update and its dependencies, such as `3 of n1 (x is 17), after 2 of n2`."""
    causes = [
        f"{number} of {replica}" for replica, number in update.vector.items() if number and replica != update.writer
    ]
    after = f", after {' and '.join(causes)}" if causes else ""
    return f"{update.number} of {update.writer} ({update.key} is {json.dumps(update.effect[1])}){after}"
