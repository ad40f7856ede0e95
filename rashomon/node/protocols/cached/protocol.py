"""Client caching: a server stores all items, and every replica has a cache in which its clients' transactions run.

## The idea

A cache that knows it has the newest version of an item does not need to contact the server. It can know this because
the server tracks which cache holds which item. Before another cache may change an item, the server sends a callback
that invalidates the copies. An item is held either by one cache for writing or by any number of caches for reading.

## Replicas

With `replicas: {server: 3, cache: 3}`, one of the first three replicas is the server at any time, and has the role
`primary`. If the campaign gives only a number of replicas, any replica can be the server. Every replica has a cache. A
cache runs one transaction at a time, so give each client its own replica.

## Concurrency control

- `optimistic`: a transaction reads cached copies and sends their versions with its commit request. The server
  invalidates other copies of the written items, and commits if none of the versions is stale. The transaction restarts
  if a version is stale, or if one of its copies is invalidated before the commit.
- `locking`: a transaction locks its items in the cache, and callbacks wait until it ends. The module `items` shows the
  five states of an item. The server detects deadlocks and restarts one of the transactions. `lock_order` prevents
  deadlocks.

## Caching policies

- `none`: nothing is cached, and every transaction fetches its items.
- `write-through`: copies are cached, and a read-only transaction on cached items sends no message. Writes go to the
  server.
- `write-back`: a cache tells the server only which items it will write. It then owns those items, and commits to its
  own log without contacting the server. When another cache needs the items, the server retrieves them from the owner
  with a callback.

## Messages

| message | meaning |
|---|---|
| `want`, `grant` | a cache requests items for reading or writing, and the server grants them |
| `callback`, `released` | the server takes items back; with `write-back`, the response has their newest versions |
| `locked` | the cache cannot release the items until its transaction ends |
| `commit`, `committed` | a commit request and its response, which can also be `conflict`, `deadlock` or `timeout` |
| `poll`, `holds` | a new server asks each cache which items it holds |
| `renew`, `lease` | a cache renews its lease in the background |

## Failures

With `server: single` there is no failover. Caches wait for a crashed server, and the server waits for a cache that does
not respond to a callback. In the meantime, transactions that wait at the server fail after `wait_seconds`. This mode
does not depend on clocks.

With `server: leased`, the servers use Multi-Paxos to elect one of them for `lease_seconds` and to replicate the items.
The items are stored durably (hard state). The table of which cache holds which item is not (soft state), so a new
server rebuilds the table by polling all caches. The new server serves no requests until each cache has either responded
or lost its lease. A cache uses its items only while it has a lease, which ends no later than the server's lease. A
cache that does not renew its lease in time loses all its items.

With `write-back`, committed writes may exist only in a cache's log, so that log must be durable too. With `client_log:
local`, the items that a crashed cache owns are unavailable until the cache returns, and a newly elected server cannot
serve any request until then. With `client_log: replicated`, the server recovers the log from other replicas, as
described in the module `client_log`.

## Guarantees and limits

The protocol is strictly serializable under crashes, restarts, pauses, partitions, and lost, duplicated, delayed or
reordered messages. Leases require clocks that never jump and drift by at most `max_drift`. Otherwise a cache can keep
serving reads from its copies after the server considers its lease expired. Retried requests are not deduplicated,
because a cache that commits locally cannot know which requests other caches have received.

Sources: Kung and Robinson, "On optimistic methods for concurrency control", 1981; Franklin, Carey and Livny,
"Transactional client-server cache consistency", 1997; Howard and others, "Scale and performance in a distributed file
system", 1988; Gray and Cheriton, "Leases", 1989; Thekkath, Mann and Lee, "Frangipani", 1997.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, ClassVar

from rashomon.node.describe import MessageTemplates
from rashomon.node.machine import Machine
from rashomon.node.observations import Observation
from rashomon.node.protocol import SERVER, Io, Message, Outcome, Record, Request, Status
from rashomon.node.protocols.cached import client_log
from rashomon.node.protocols.cached.cache import Cache
from rashomon.node.protocols.cached.client_log import ClientLog
from rashomon.node.protocols.cached.concurrency import Concurrency, Locking, Optimistic
from rashomon.node.protocols.cached.items import Items
from rashomon.node.protocols.cached.options import CachedOptions
from rashomon.node.protocols.cached.server import CacheServer
from rashomon.node.protocols.cached.store import Store
from rashomon.node.protocols.group import Group, GroupHost, GroupIo
from rashomon.node.protocols.multi_paxos import MultiPaxos
from rashomon.node.traits import ProtocolTraits

CACHE = "cache"
"""The part name, in a campaign's `replicas`, for replicas that have a cache but never become the server."""
SERVERS, LOGS = "servers", "logs"
"""The group names that tag messages and records: the servers' Multi-Paxos group, and the commit logs of all caches."""

_FROM_CACHES = frozenset({"renew", "holds", "want", "commit", "locked", "released"})

_TEMPLATES: MessageTemplates = {
    **MultiPaxos.message_templates,
    **client_log.MESSAGE_TEMPLATES,
    "started": "start number {number}",
    "term": "has been polled in term {term}",
    "poll": "poll from the server of term {term}: which items do you hold?",
    "holds": "holds {items:modes}",
    "want": "wants {items:modes}",
    "grant": "grants {items:modes}",
    "callback": "calls back {items:given-back}",
    "released": "releases {items:given-back}; changed: {changes:versions}",
    "locked": "its transaction has locked {keys}",
    "commit": (
        "commit {changes:versions}, having read {read:versions}",
        "intends to write {written}, having read {read:versions}",
        str(MultiPaxos.message_templates["commit"]),
    ),
    "committed": "committed",
    "conflict": "not committed: {key} has changed",
    "deadlock": "deadlock: restart the transaction",
    "timeout": "timeout: {why}",
}


class Cached(GroupHost):
    """Transactions that run in client caches, which a server keeps coherent with callbacks and leases.

    Options select optimistic or locking concurrency control, write-through or write-back caching, and a single or a
    replicated server.
    """

    name = "cached"
    promises = (
        "Strictly serializable transactions under crashes, restarts, pauses, partitions, and lost or delayed messages, "
        "as long as clock drift stays within max_drift. Available while a majority of the servers and a majority of "
        "the cache-only replicas are running and connected, once the leases of failed replicas have expired. With "
        "server: single, or with cache: write-back and client_log: local, one failed replica can block transactions "
        "until it returns."
    )
    consistency = "strictly serializable"
    tolerates = "f of 2f + 1 replicas in each group"
    roles = ("primary", "owner", CACHE)
    leader_role = "primary"
    recognizes_repetitions = False
    Options = CachedOptions
    invariants_class = "rashomon.harness.invariants.cached:CachedInvariants"
    known_parts = (SERVER, CACHE)
    machines = {"transactions": frozenset({"transaction"})}
    machines_reason = "it needs to know which keys an operation reads and writes"
    background_messages = frozenset({"heartbeat", "renew", "lease"})
    traits = ProtocolTraits(
        trigger_messages=("poll", "holds", "grant", "callback", "released", "commit", "committed", "accept", "lease")
    )
    message_templates = _TEMPLATES

    server_class: ClassVar[type[CacheServer]] = CacheServer
    cache_class: ClassVar[type[Cache]] = Cache
    log_class: ClassVar[type[ClientLog]] = ClientLog
    store_class: ClassVar[type[Store]] = Store
    optimistic: ClassVar[type[Concurrency]] = Optimistic
    locking: ClassVar[type[Concurrency]] = Locking

    options: CachedOptions

    def __init__(self, io: Io, machine: Machine, options: CachedOptions) -> None:
        super().__init__(io, machine, options)
        servers = [replica for replica in io.replicas if io.parts[replica] == SERVER] or list(io.replicas[:1])
        servers = servers if options.has_leases else servers[:1]
        log_io = GroupIo(self, LOGS, io.replicas)
        log_io.parts = io.parts
        self.log = self.log_class(log_io, options.client_log == "replicated", options.retry_seconds)
        self.cluster = {SERVERS: servers, **{f"log of {owner}": self.log.replicas_of(owner) for owner in io.replicas}}
        concurrency = self.locking if options.concurrency == "locking" else self.optimistic
        items = Items(io.state_changed if io.records_states else None)
        self.cache = self.cache_class(self, self.log, concurrency(items, options), options)
        self.paxos: Group | None = None
        if io.id in servers:
            self.paxos = Group(self, SERVERS, servers, MultiPaxos, self.store_class(), options.for_paxos())
        self.server: CacheServer | None = None
        self.term = 0
        """The latest term in which a server has polled this cache."""
        self.is_being_named = False
        self.renewals = 0
        self.renewed_at = -math.inf
        """The time at which this replica applied the latest renewal of a server's lease. The renewed lease began at or
        before this time.
        """

    @classmethod
    def needs_all(cls, options: Any) -> bool:
        return not options.has_leases or (options.writes_back and options.client_log == "local")

    @classmethod
    def routine_traffic(cls, message: Mapping[str, Any]) -> str | None:
        return "replication among the servers" if message.get("group") == SERVERS else None

    def recover(self, records: Sequence[Record]) -> None:
        self.read_journal(records)
        self.term = max((record["term"] for record in self.journals.get(CACHE, ())), default=0)
        self.log.recover(list(self.journals.setdefault(LOGS, [])))
        if self.paxos:
            self.paxos.recover(list(self.journals.setdefault(SERVERS, [])), self.starts)
        self.io.set_timer("tick", self.options.heartbeat_seconds)
        self._settle()

    def on_request(self, request: Request) -> None:
        self.cache.on_request(request)
        self._settle()

    def on_timer(self, name: str) -> None:
        group, _, timer = name.rpartition("/")
        if group and self.paxos:
            self.paxos.protocol.on_timer(timer)
        else:
            self.io.set_timer("tick", self.options.heartbeat_seconds)
            self.log.tick()
            self.cache.tick()
            if self.server:
                self.server.tick()
            elif self.paxos and self.paxos.is_leader and not self.is_being_named:
                self.is_being_named = True
                self.paxos.submit("name", {"server": self.io.id}, self._on_named)
        self._settle()

    def _handle(self, sender: str, message: Message) -> None:
        group = message.get("group")
        if group == LOGS:
            self.log.on_message(sender, message)
        elif group and self.paxos:
            self.paxos.protocol.on_message(sender, message)
        elif message["type"] == "poll":
            self._on_poll(sender, message["term"], message["life"])
        elif message["type"] not in _FROM_CACHES:
            self.cache.on_message(message)
        elif self.server and not self.server.has_resigned:
            self.server.on_message(sender, message)

    # ---- electing the server

    def _on_poll(self, server: str, term: int, life: int) -> None:
        """Handle a server's poll, unless this cache has already been polled in a later term.

        A new server starts serving as soon as all caches have responded, when the old server may still be able to grant
        leases. A cache must therefore never return to an earlier term, even after a restart.
        """
        if term > self.term:
            self.term = term
            self.journals[CACHE] = []
            self.record(CACHE, {"type": "term", "term": term, "group": CACHE})
        if term == self.term:
            self.cache.on_poll(server, term, life)

    def _on_named(self, outcome: Outcome) -> None:
        self.is_being_named = False
        self._notice_changes()
        if (paxos := self.paxos) and outcome.result == paxos.state.term:
            self.io.log(f"becomes the server of term {outcome.result}, and polls all caches")
            self.server = self.server_class(self, paxos, self.log, self.options, self.renewed_at)
            self.server.tick()

    def _notice_changes(self) -> bool:
        if self.paxos is None:
            return False
        store = self.paxos.state
        server = self.server
        if store.renewals != self.renewals:
            self.renewals = store.renewals
            self.renewed_at = self.io.now()
        if server and (server.has_resigned or server.term != store.term or not self.paxos.is_leader):
            self.io.log(f"is no longer the server of term {server.term}")
            server.has_resigned = True
            self.server = None
            self.log.stop_sealing()
        return False

    # ---- status and observations

    def status(self) -> Status:
        items = self.cache.items
        channel = self.cache.channel
        paxos: Any = self.paxos.protocol.status() if self.paxos else {}
        serves = self.server is not None and self.server.is_serving
        known = channel.peer if channel and channel.peer != self.io.id else None
        return {
            "role": "primary" if serves else "owner" if items.changed else CACHE,
            "leader": self.io.id if serves else known,
            "term": self.term,
            "log_index": paxos.get("log_index", 0),
            "commit_index": paxos.get("commit_index", 0),
            "digest": paxos.get("digest", ""),
            "details": {
                "waits_for_lease": self.server is not None and not serves,
                "has_lease": self.cache.has_lease(),
                "cached": len(items.states),
                "changed": len(items.changed),
                "transitions": dict(items.transitions),
            },
        }

    def observe(self) -> Iterable[Observation]:
        return self.paxos.protocol.observe() if self.paxos else ()
