"""Cached data: a server has all items, and every replica has a cache, in which the transactions of its clients run.

The idea
    A cache that is certain to have the newest version of an item needn't ask anybody. It is certain because the server
    remembers who holds what, and calls a copy back before another cache may change the item (a callback). One cache may
    hold an item to write it, or any number to read it.

Parts
    `replicas: {server: 3, cache: 3}`: one of the first three is the server at any time; its role is `primary`. Without parts,
    any replica may be. All replicas have a cache. It runs one transaction at a time, so give each client its own.

Concurrency
    optimistic    a transaction reads copies, and sends their versions with its commit. The server calls back what it writes,
                  and commits it if none of the versions is old. Else, or if a copy is called back before, it starts again
    locking       a transaction locks its items in the cache, and callbacks wait for its end: `items` has the five states. The
                  server finds transactions that wait for each other, and one starts again. `lock_order` prevents that

Caches
    none             nothing is kept: each transaction fetches its items
    write-through    copies are kept, and a transaction that only reads them sends no message. Changes go to the server
    write-back       the server only hears which items a cache is going to change. The cache then owns them, commits to its own
                     log, and tells nobody. Another cache gets them from the owner, through the server's callback

Messages
    want, grant             a cache needs items to read or to write, and gets them
    callback, released      the server takes them back; with `write-back` the answer has their newest versions
    locked                  not before the transaction has ended
    commit, committed       or `conflict`, `deadlock`, `timeout`
    poll, holds             a new server asks each cache what it holds
    renew, lease            in the background

When somebody dies
    With `server: single` everybody waits: for the server, and for a cache that doesn't answer a callback. Transactions fail
    meanwhile, after `wait_seconds`. No clock has to be right.

    With `server: leased`, Multi-Paxos among the servers names one of them for `lease_seconds`, and replicates the items: the
    hard state. Who holds what is soft state. A new server asks all caches for it, and serves nobody until each has answered or
    its lease is over. A cache uses its items only while it has a lease, which ends no later than that of its server. A cache
    that lets its lease end loses all items.

    With `write-back` a cache's log is hard state, too. If it is `local`, the items of a dead owner wait for its return, and a
    new server can't serve at all. If it is `replicated`, the server reads it from the other replicas: see `client_log`.

What it survives, and where it stops
    It stays strictly serializable under crashes, restarts, pauses, partitions, lost, repeated, late and reordered messages.
    Leases need clocks that drift no more than `max_drift`, and never jump: else a cache answers from copies that it has lost.
    A request is not recognized if it is sent again, since a cache that commits alone can't know what other caches were asked.

Sources: Kung and Robinson, "On optimistic methods for concurrency control", 1981; Franklin, Carey and Livny, "Transactional
client-server cache consistency", 1997; Howard and others, "Scale and performance in a distributed file system", 1988; Gray and
Cheriton, "Leases", 1989; Thekkath, Mann and Lee, "Frangipani", 1997.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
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
"""The part of replicas that are never the server."""
SERVERS, LOGS = "servers", "logs"
"""The groups: Multi-Paxos, and the logs of all caches."""

_FROM_CACHES = frozenset({"renew", "holds", "want", "commit", "locked", "released"})

_TEMPLATES: MessageTemplates = {
    **MultiPaxos.message_templates,
    **client_log.MESSAGE_TEMPLATES,
    "started": "start number {number}",
    "term": "has been polled in term {term}",
    "poll": "is the server of term {term}: what do you hold?",
    "holds": "holds {items:modes}",
    "want": "wants {items:modes}",
    "grant": "grants {items:modes}",
    "callback": "calls back {items:given-back}",
    "released": "gives back {items:given-back}; changed: {changes:versions}",
    "locked": "its transaction has locked {keys}",
    "commit": (
        "commit {changes:versions}, having read {read:versions}",
        "is going to change {written}, having read {read:versions}",
        str(MultiPaxos.message_templates["commit"]),
    ),
    "committed": "committed",
    "conflict": "not committed: {key} has changed",
    "deadlock": "deadlock: start again",
    "timeout": "gives up: {why}",
}


class Cached(GroupHost):
    name = "cached"
    promises = (
        "strictly serializable transactions under crashes, restarts, pauses, partitions and any delay or loss of messages, as "
        "long as clocks drift no more than max_drift; available while a majority of each part is up and connected, after a "
        "lease has ended, unless the server is single or logs are local"
    )
    consistency = "strictly serializable"
    tolerates = "f of 2f + 1 replicas of each part"
    roles = ("primary", "owner", CACHE)
    leader_role = "primary"
    recognizes_repetitions = False
    Options = CachedOptions
    invariants_class = "rashomon.harness.invariants.cached:CachedInvariants"
    known_parts = (SERVER, CACHE)
    machines = {"transactions": frozenset({"transaction"})}
    machines_reason = "it has to know which keys an operation reads and writes"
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
        self.cache = self.cache_class(self, self.log, concurrency(Items(), options), options)
        self.paxos: Group | None = None
        if io.id in servers:
            self.paxos = Group(self, SERVERS, servers, MultiPaxos, self.store_class(), options.for_paxos())
        self.server: CacheServer | None = None
        self.term = 0
        """The latest term whose server has polled this cache."""
        self.is_being_named = False
        self.renewals = 0
        self.renewed_at = -math.inf
        """When this replica has noticed the latest renewal of a server's lease. The lease began before that."""

    @classmethod
    def needs_all(cls, options: Any) -> bool:
        return not options.has_leases or (options.writes_back and options.client_log == "local")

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

    # ---- who is the server

    def _on_poll(self, server: str, term: int, life: int) -> None:
        """A new server serves as soon as all caches have answered, while the old one may still have a lease to give. So a
        cache never returns to an earlier term, also after a restart."""
        if term > self.term:
            self.term, self.journals[CACHE] = term, []
            self.record(CACHE, {"type": "term", "term": term, "group": CACHE})
        if term == self.term:
            self.cache.on_poll(server, term, life)

    def _on_named(self, outcome: Outcome) -> None:
        self.is_being_named = False
        self._notice_changes()
        if (paxos := self.paxos) and outcome.result == paxos.state.term:
            self.io.log(f"is the server of term {outcome.result}, and asks all caches what they hold")
            self.server = self.server_class(self, paxos, self.log, self.options, self.renewed_at)
            self.server.tick()

    def _notice_changes(self) -> bool:
        if self.paxos is None:
            return False
        store, server = self.paxos.state, self.server
        if store.renewals != self.renewals:
            self.renewals, self.renewed_at = store.renewals, self.io.now()
        if server and (server.has_resigned or server.term != store.term or not self.paxos.is_leader):
            self.io.log(f"is no longer the server of term {server.term}")
            server.has_resigned, self.server = True, None
            self.log.stop_sealing()
        return False

    # ---- for people and the simulator

    def status(self) -> Status:
        items, channel = self.cache.items, self.cache.channel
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
