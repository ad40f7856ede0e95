"""Read-only replicas: one origin takes all writes, many copies serve reads, and a load balancer sits in front of them.

## The idea

Read-only content is easy to replicate by making copies. The copies share the load, one of them is close to the client,
and the failure of one copy does no harm. All writes go to one replica, the origin. Only the origin orders operations,
and only its disk is authoritative. The copies serve the state that the origin had some time ago.

## Propagating writes

With `spread: push`, the origin sends its new updates to each copy in order, every `push_seconds`. A copy that has
missed updates receives them again, or receives the whole state if it has missed many. Copies keep their state on disk
and serve reads while the origin is down. Staleness is unbounded, because a copy that is cut off keeps serving reads.

With `spread: pull`, a copy is only a cache. It fetches each result from the origin and reuses it for `ttl_seconds`,
counted from when it sent the request. Under any failure, no client then reads a value that was overwritten more than
`ttl_seconds` ago. However, no new results are available while the origin is down. With `serve_stale: true`, a copy that
cannot reach the origin serves its cached results regardless of their age.

## Load balancing

Every replica acts as a load balancer for the clients that contact it. It forwards writes to the origin and each read to
a copy. A heartbeat failure detector tells it which copies are alive. A replica that the campaign's `replicas` key lists
as a `balancer` only forwards requests, and has no copy of the data. The first replica is always the origin.

- `balancer: hardware` distributes reads round-robin. If a copy does not respond within `retry_seconds`, the read goes
  to another copy, so a dead copy causes only a delay. Consecutive reads go to different copies, so a client can see a
  newer value and then an older value.
- `balancer: dns` assigns each client one copy for `dns_seconds`. The client stays with that copy even if it is dead,
  just as cached DNS records make failover slow. A client's reads can go back in time only when it switches copies.
- `balancer: nearest` sends each read to the live replica with the shortest round-trip time, as a content delivery
  network does. Replicas without a copy measure these times. Reads are fast, and their staleness depends on the delay
  from the origin.
- `balancer: none` serves each read from the replica that received it, or from the origin if that replica has no copy.

## Messages

| message | fields | meaning |
|---|---|---|
| `heartbeat` | number | the sender is alive and has this many updates |
| `probe`, `probed` | at | a round-trip measurement for `nearest`; the response echoes the timestamp |
| `effects` | first, effects | the origin's updates, starting at number `first` |
| `state` | number, machine | the whole state after this update |
| `change` | id, client, sequence, operation | a client's write, forwarded to the origin |
| `read` | id, operation | a client's read, forwarded to a copy |
| `fetch` | id, operation | a copy's request to the origin after a cache miss |
| `answer` | id, outcome | the response to `change`, `read` or `fetch` |

## Guarantees and limits

Writes are linearizable, because a single origin executes them in one order and deduplicates retries. Reads are not
linearizable. They can be stale, and can go back in time when a client switches copies. The checker `staleness` measures
by how many milliseconds. There is no failover, so no writes are possible while the origin is down.

Sources: Mockapetris, RFC 1034, for names with a time to live; Terry et al., "Session guarantees for weakly consistent
replicated data", 1994, for what a client may see when it switches replicas. The course covers this topic in
docs/course/read-only-replicas.md.
"""

from __future__ import annotations

import json
import math
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Literal, NamedTuple

from pydantic import Field

from rashomon.node.machine import Machine, Operation
from rashomon.node.observations import Agreed, is_state_compared
from rashomon.node.option_types import CompactionInterval, Seconds
from rashomon.node.protocol import SERVER, SPARE, Io, Message, Outcome, Record, Request, Status
from rashomon.node.protocols.client_table import ClientTableProtocol
from rashomon.node.protocols.detector import Detector, DetectorOptions
from rashomon.node.protocols.record_counting import RecordCountingProtocol
from rashomon.node.traits import ProtocolTraits, ProtocolVariant

ONE_UPDATE = "an update's number names one update"
SAME_STATE = "replicas that have as many updates are equal"
NEVER_BACK = "a copy never goes back"
ONCE = "a request is executed once"

BALANCER = "balancer"
"""The part name, in a campaign's `replicas`, for replicas that only balance load and hold no copy of the data."""

UPDATES_PER_MESSAGE = 200
UPDATES_KEPT = 2_000
"""The number of updates that the origin retains for lagging copies. A copy that lags further gets the whole state."""
CACHE_LIMIT = 10_000
PENDING_LIMIT = 10_000


class ReadOnlyReplicasOptions(DetectorOptions):
    promise_depends_on = frozenset({"spread", "serve_stale", "balancer"})

    spread: Literal["push", "pull"] = Field(
        default="push",
        description="How writes reach the read-only copies. With `push`, the origin "
        "periodically sends them its updates. With `pull`, "
        "a copy fetches each result from the origin and caches it for `ttl_seconds`.",
    )
    push_seconds: Seconds = Field(
        default=0.1,
        description="With `spread: push`, the interval at which the origin sends new updates to the copies, in seconds.",
    )
    ttl_seconds: Seconds = Field(
        default=0.5,
        description="With `spread: pull`, the time to live (TTL) of a cached result, in seconds. It limits how stale a read "
        "can be, unless `serve_stale` is set.",
    )
    serve_stale: bool = Field(
        default=False,
        description="With `spread: pull`, whether a copy serves expired cached results when the origin does not respond "
        "within `retry_seconds`.",
    )
    balancer: Literal["hardware", "dns", "nearest", "none"] = Field(
        default="hardware",
        description="How the load balancer chooses the replica for a read. `hardware` uses the copies round-robin. `dns` "
        "keeps each client on one copy for `dns_seconds`. `nearest` uses the replica with the shortest round "
        "trip. `none` uses the replica that received the read.",
    )
    dns_seconds: Seconds = Field(
        default=2.0,
        description="With `balancer: dns`, how long a client stays with the same copy, even if that copy has crashed, in "
        "seconds.",
    )
    retry_seconds: Seconds = Field(
        default=0.25,
        description="How long a replica waits for the response to a forwarded request before it retries, in seconds. A read "
        "may be retried on another copy.",
    )
    answer_seconds: Seconds = Field(
        default=5.0,
        description="The server-side request timeout, in seconds. After this time a read fails, and a write is reported as "
        "having an unknown outcome.",
    )
    compact_every: CompactionInterval = 2_000


class PeerRequest(NamedTuple):
    """Identifies a request that another replica has forwarded: that replica, and the id that it gave the request."""

    peer: str
    id: int


@dataclass
class ForwardedRequest:
    """A client's request that this replica has forwarded to another replica."""

    request: Request
    target: str
    since: float
    sent_at: float


@dataclass
class Fetch:
    """A copy's pending request to the origin for the current result of a read."""

    operation: Operation
    since: float
    sent_at: float
    waiters: list[tuple[Request | PeerRequest, float]] = field(default_factory=list)
    """The clients and replicas that are waiting for the result, each with the arrival time of its read."""


class CachedResponse(NamedTuple):
    """A cached result from the origin, with the time at which the copy requested it."""

    result: Any
    requested_at: float


class Address(NamedTuple):
    """A cached DNS assignment: the copy that a client reads from, and the time at which the assignment expires."""

    replica: str
    until: float


class ReadOnlyReplicas(RecordCountingProtocol, ClientTableProtocol):
    """One origin for writes, and read-only copies behind a load balancer, as in a web site or a content delivery
    network.

    Writes are linearizable, but reads can be stale. There is no failover for the origin.
    """

    name = "read-only-replicas"
    promises = (
        "Writes are linearizable under any failure, and are available while the origin is running. Reads from the "
        "copies can be stale and can go back in time. With spread: pull, they are at most ttl_seconds old, unless "
        "serve_stale is set."
    )
    consistency = "stale reads"
    tolerates = "all copies but one; writes need the origin"
    roles = ("primary", "copy", BALANCER)
    leader_role = "primary"
    traits = ProtocolTraits(
        trigger_messages=("read", "answer", "change", "effects", "state"),
        cost_rank=100,
        cost_variants=(ProtocolVariant({"balancer": "none"}, reads_from="n2"), ProtocolVariant(reads_from="n2")),
        options_for_bugs={"retried-under-new-name": {"spread": "pull"}},
    )
    progresses_with = "all"
    Options = ReadOnlyReplicasOptions
    invariants_class = "rashomon.harness.invariants.read_only_replicas:ReadOnlyReplicasInvariants"
    known_parts = (SERVER, SPARE, BALANCER)
    background_messages = frozenset({"heartbeat", "probe", "probed"})
    message_templates = {
        "effects": "updates from {first} on: {effects}",
        "effect": "update: {effect}",
        "state": "state after update {number}",
        "change": "change {id}: {operation}",
        "read": "read {id}: {operation}",
        "fetch": "fetch {id}: {operation}",
        "answer": "response to {id}: {outcome}, {result}",
    }

    options: ReadOnlyReplicasOptions

    @classmethod
    def stale_seconds(cls, options: Any) -> float:
        return float(options.ttl_seconds) if options.spread == "pull" else 0.0

    def __init__(self, io: Io, machine: Machine, options: ReadOnlyReplicasOptions) -> None:
        super().__init__(io, machine, options)
        self.origin = io.replicas[0]
        self.copies = [replica for replica in io.replicas[1:] if io.parts[replica] != BALANCER]
        self.has_content = io.id == self.origin or io.id in self.copies
        # Durable.
        self.last_update = 0
        """The number of the last update that this replica has installed."""
        # In memory only.
        self.detector = Detector(io, options)
        self.kept: dict[int, Any] = {}
        """On the origin: the recent updates that are retained for lagging copies, by update number."""
        self.sent: dict[str, int] = {}
        """On the origin: the number of the last update that was sent to each copy."""
        self.peer_numbers: dict[str, int] = {}
        """The number of the last update that each peer had at the time of its latest heartbeat."""
        self.cache: dict[str, CachedResponse] = {}
        """The origin's latest result for each read operation, keyed by the operation encoded as JSON."""
        self.fetches: dict[str, Fetch] = {}
        """The pending requests to the origin, keyed by the read operation encoded as JSON."""
        self.fetching: dict[int, str] = {}
        """The JSON-encoded read operation of each pending `fetch` message, by message id."""
        self.tasks: dict[int, ForwardedRequest] = {}
        """The client requests that this replica has forwarded and not yet replied to, by message id."""
        self.addresses: dict[str, Address] = {}
        """The copy that is assigned to each client when the balancer is `dns`."""
        self.round_trips: dict[str, float] = {io.id: 0.0}
        """The latest measured round-trip time to each replica, in seconds, when the balancer is `nearest`."""
        self.turn = 0
        """A counter that selects the next copy in round-robin order."""
        self.next_id = 0

    # ---- start, timers and status

    def recover(self, records: Sequence[Record]) -> None:
        for record in records:
            if record["type"] == "state":
                self._restore(record)
            else:
                self._install(record)
        self.record_count = len(records)
        self.observations.clear()
        for peer in self.io.peers:
            self.detector.hear(peer)  # all peers are assumed to be alive at startup
        # Start at a random number, so that delayed responses to an earlier incarnation do not match new requests.
        self.next_id = self.io.random.getrandbits(40)
        self.turn = self.io.random.getrandbits(16)
        self.io.set_timer("tick", self.options.heartbeat_seconds)
        if self.is_origin and self.options.spread == "push":
            self.io.set_timer("push", self.options.push_seconds)

    def on_timer(self, name: str) -> None:
        if name == "push":
            self.io.set_timer("push", self.options.push_seconds)
            self._push()
            return
        self.io.set_timer("tick", self.options.heartbeat_seconds)
        self.detector.tick()
        self._send_all({"type": "heartbeat", "number": self.last_update})
        if self.options.balancer == "nearest" and not self.has_content:
            for replica in (self.origin, *self.copies):
                self.io.send(replica, {"type": "probe", "at": self.io.now()})
        self._check_tasks()
        self._check_fetches()
        now = self.io.now()
        self.addresses = {client: address for client, address in self.addresses.items() if address.until > now}
        if self.record_count > self.options.compact_every:
            self._compact()

    @property
    def is_origin(self) -> bool:
        return self.io.id == self.origin

    def status(self) -> Status:
        return {
            "role": "primary" if self.is_origin else "copy" if self.has_content else BALANCER,
            "leader": self.origin,
            "term": None,
            "log_index": self.last_update,
            "commit_index": self.last_update,
            "digest": self.machine.digest(),
            "details": {
                "alive": self.detector.alive(),
                "tasks": len(self.tasks),
                "cached": len(self.cache),
                "fetches": len(self.fetches),
                "addresses": len(self.addresses),
            },
        }

    # ---- the balancer

    def on_request(self, request: Request) -> None:
        query = self._is_query(request)
        target = self._copy_for(request.client) if query else self.origin
        if len(self.tasks) + len(self.fetches) >= PENDING_LIMIT:
            self._reply_failure(request, "too many requests are open")
        elif target != self.io.id:
            self.next_id += 1
            self.tasks[self.next_id] = ForwardedRequest(request, target, self.io.now(), self.io.now())
            self._send_task(self.next_id)
        elif query:
            self._read(request.operation, request)
        else:
            self.io.reply(request, self._change(request.client, request.sequence, request.operation))

    def _copy_for(self, client: str, avoid: str | None = None) -> str:
        """Choose the replica that serves this client's read. `avoid` is not chosen again if there is an alternative."""
        if self.options.balancer == "none":
            return self.io.id if self.has_content else self.origin
        if self.options.balancer == "nearest":
            return self._nearest(avoid)
        if self.options.balancer == "hardware":
            return self._next_copy(avoid)
        known = self.addresses.get(client)
        if known is None or known.until <= self.io.now():
            known = self.addresses[client] = Address(self._next_copy(avoid), self.io.now() + self.options.dns_seconds)
        return known.replica

    def _next_copy(self, avoid: str | None) -> str:
        """Return the next live copy in round-robin order, or the origin if no copy is alive."""
        copies = self._alive(self.copies, avoid)
        self.turn += 1
        return copies[self.turn % len(copies)] if copies else self.origin

    def _nearest(self, avoid: str | None) -> str:
        """Return the live replica with the shortest round-trip time, among the origin and the copies. Returns the
        origin if none of them appears alive.
        """
        alive = self._alive([self.origin, *self.copies], avoid)
        return min(alive, key=lambda replica: self.round_trips.get(replica, math.inf), default=self.origin)

    def _alive(self, replicas: Sequence[str], avoid: str | None) -> list[str]:
        """Return the replicas that appear alive. `avoid` is left out unless it is the only live replica."""
        alive = [replica for replica in replicas if replica == self.io.id or self.detector.is_alive(replica)]
        return [replica for replica in alive if replica != avoid] or alive

    def _send_task(self, id: int) -> None:
        task = self.tasks[id]
        request = task.request
        task.sent_at = self.io.now()
        if self._is_query(request):
            self.io.send(task.target, {"type": "read", "id": id, "operation": request.operation})
            return
        message = {"type": "change", "id": id, "client": request.client, "sequence": request.sequence}
        self.io.send(task.target, {**message, "operation": request.operation})

    def _check_tasks(self) -> None:
        now = self.io.now()
        for id, task in list(self.tasks.items()):
            query = self._is_query(task.request)
            if task.since < now - self.options.answer_seconds:
                del self.tasks[id]
                silent = f"{task.target} has not answered"
                self.io.reply(task.request, Outcome.fail(silent) if query else Outcome.info(silent))
            elif task.sent_at <= now - self.options.retry_seconds:
                if query:
                    task.target = self._copy_for(task.request.client, avoid=task.target)
                if task.target == self.io.id:
                    del self.tasks[id]
                    self._read(task.request.operation, task.request)
                else:
                    self._send_task(id)

    def _on_response(self, message: Message) -> None:
        key = self.fetching.pop(message["id"], None)
        if key is not None:
            self._on_fetched(key, message)
            return
        task = self.tasks.pop(message["id"], None)
        if task is not None:
            self.io.reply(task.request, Outcome(message["outcome"], message["result"], message["error"]))

    def _reply(self, requester: Request | PeerRequest, outcome: Outcome) -> None:
        if isinstance(requester, Request):
            self.io.reply(requester, outcome)
            return
        message = {"type": "answer", "id": requester.id, "outcome": outcome.type, "result": outcome.result}
        self.io.send(requester.peer, {**message, "error": outcome.error})

    # ---- the origin

    def _change(self, client: str, sequence: int, operation: Operation) -> Outcome:
        """Execute a write on the origin, or return the stored outcome if the request is a duplicate."""
        remembered = self._remembered(client, sequence)
        if remembered is not None:
            return remembered
        executed = self.machine.execute(operation)
        record = {"type": "effect", "effect": executed.effect, "request": [client, sequence, executed.result]}
        self._append(record)
        self._install(record)
        self.kept[self.last_update] = executed.effect
        self.kept.pop(self.last_update - UPDATES_KEPT, None)
        return Outcome.ok(executed.result)

    def _remembered(self, client: str, sequence: int) -> Outcome | None:
        return self.clients.outcome(client, sequence)

    def _push(self) -> None:
        for peer in self.copies:
            if self.sent.get(peer, -1) < self.last_update:
                self._push_to(peer)

    def _push_to(self, peer: str) -> None:
        first = self.sent.get(peer, self.peer_numbers.get(peer, 0)) + 1
        self.sent[peer] = self.last_update
        if first > self.last_update:
            return
        if first not in self.kept:
            self.io.send(peer, {**self._state(), "clients": {}})
            return
        for start in range(first, self.last_update + 1, UPDATES_PER_MESSAGE):
            end = min(self.last_update, start + UPDATES_PER_MESSAGE - 1)
            effects = [self.kept[number] for number in range(start, end + 1)]
            self.io.send(peer, {"type": "effects", "first": start, "effects": effects})

    def _on_heartbeat(self, sender: str, number: int) -> None:
        """If a copy is behind and has made no progress since its last heartbeat, send it the missing updates again."""
        if self.is_origin and number < self.sent.get(sender, 0) and self.peer_numbers.get(sender) == number:
            self.sent[sender] = number
        self.peer_numbers[sender] = number

    # ---- a copy

    def _on_effects(self, message: Message) -> None:
        for number, effect in enumerate(message["effects"], message["first"]):
            if self._follows(number):
                record = {"type": "effect", "effect": effect, "request": None}
                self._append(record)
                self._install(record)

    def _follows(self, number: int) -> bool:
        """Return whether the update with this number is the next update that this replica needs."""
        return number == self.last_update + 1

    def _on_state(self, message: Message) -> None:
        if message["number"] > self.last_update:
            self._restore(message)
            self._compact()

    def _read(self, operation: Operation, requester: Request | PeerRequest) -> None:
        """Serve a read from the local state or from an unexpired cached result. Otherwise fetch the result from the
        origin.
        """
        if self.is_origin or self.options.spread == "push":
            self._reply(requester, Outcome.ok(self.machine.execute(operation).result))
            return
        key = json.dumps([operation["f"], operation["key"], operation["value"]], sort_keys=True)
        cached = self.cache.get(key)
        if cached is not None and self._is_fresh(cached):
            self._reply(requester, Outcome.ok(cached.result))
        elif key in self.fetches:
            self.fetches[key].waiters.append((requester, self.io.now()))
        else:
            self._fetch(key, operation, [(requester, self.io.now())])

    def _is_fresh(self, cached: CachedResponse, at: float | None = None) -> bool:
        """Return whether a cached result may be used for a read that arrived at time `at`, which defaults to now."""
        return (self.io.now() if at is None else at) < cached.requested_at + self.options.ttl_seconds

    def _fetch(self, key: str, operation: Operation, waiters: list[tuple[Request | PeerRequest, float]]) -> None:
        self.fetches[key] = Fetch(operation, self.io.now(), self.io.now(), waiters)
        self._send_fetch(key)

    def _send_fetch(self, key: str) -> None:
        """Send a `fetch` to the origin. Each attempt gets a new id, because a result's age counts from its own request."""
        fetch = self.fetches[key]
        fetch.sent_at = self.io.now()
        self.next_id += 1
        self._forget_fetch_ids(key)
        self.fetching[self.next_id] = key
        self.io.send(self.origin, {"type": "fetch", "id": self.next_id, "operation": fetch.operation})

    def _on_fetched(self, key: str, message: Message) -> None:
        fetch = self.fetches.pop(key)
        self.cache.pop(key, None)
        self.cache[key] = cached = CachedResponse(message["result"], fetch.sent_at)
        if len(self.cache) > CACHE_LIMIT:
            del self.cache[next(iter(self.cache))]
        for requester, since in fetch.waiters:
            if self._is_fresh(cached, since):
                self._reply(requester, Outcome.ok(cached.result))
        # A delayed response may already have expired for the reads that arrived later, so fetch again for those reads.
        late = [(requester, since) for requester, since in fetch.waiters if not self._is_fresh(cached, since)]
        if late:
            self._fetch(key, fetch.operation, late)

    def _check_fetches(self) -> None:
        now = self.io.now()
        for key, fetch in list(self.fetches.items()):
            if fetch.sent_at > now - self.options.retry_seconds:
                continue
            if self.options.serve_stale and key in self.cache:
                self._give_up_fetch(key, Outcome.ok(self.cache[key].result))
            elif fetch.since < now - self.options.answer_seconds:
                self._give_up_fetch(key, Outcome.fail(f"the origin, {self.origin}, has not answered"))
            else:
                self._send_fetch(key)

    def _give_up_fetch(self, key: str, outcome: Outcome) -> None:
        self._forget_fetch_ids(key)
        for requester, _ in self.fetches.pop(key).waiters:
            self._reply(requester, outcome)

    def _forget_fetch_ids(self, key: str) -> None:
        self.fetching = {id: other for id, other in self.fetching.items() if other != key}

    # ---- the state

    def _install(self, record: Record) -> None:
        self.machine.apply_effect(record["effect"])
        self.last_update += 1
        if is_state_compared(self.last_update):
            self.observations.append(
                Agreed(SAME_STATE, f"after update {self.last_update}", self.machine.digest(), "state-digest")
            )
        if record["request"] is not None:
            client, sequence, result = record["request"]
            self.clients.record(client, sequence, result)

    def _state(self) -> Record:
        return {
            "type": "state",
            "number": self.last_update,
            **self._machine_and_clients(),
        }

    def _restore(self, state: Record) -> None:
        self.last_update = state["number"]
        self._restore_machine_and_clients(state)

    def _compact(self) -> None:
        self._replace_journal([self._state()])

    # ---- messages

    def on_message(self, sender: str, message: Message) -> None:
        self.detector.hear(sender)
        match message["type"]:
            case "heartbeat":
                self._on_heartbeat(sender, message["number"])
            case "probe":
                self.io.send(sender, {"type": "probed", "at": message["at"]})
            case "probed" if (
                message["at"] <= self.io.now()
            ):  # otherwise it responds to an earlier incarnation, whose clock was different
                self.round_trips[sender] = self.io.now() - message["at"]
            case "effects":
                self._on_effects(message)
            case "state":
                self._on_state(message)
            case "change":
                outcome = self._change(message["client"], message["sequence"], message["operation"])
                self._reply(PeerRequest(sender, message["id"]), outcome)
            case "read" | "fetch":
                self._read(message["operation"], PeerRequest(sender, message["id"]))
            case "answer":
                self._on_response(message)
