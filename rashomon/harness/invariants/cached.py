"""The invariants of client caches with callbacks.

See Franklin, Carey and Livny, "Transactional client-server cache consistency" (1997).

- Single writer: the server lets a cache write an item only if no other cache holds it, and lets a cache read an item
  only if no other cache may write it.
- Recovery: a new server grants nothing until every cache has reported which items it holds or has been evicted.
- Versions: a commit at the server increases the version of each item that it writes.
- Durability: a commit is acknowledged only when it is in the servers' log or on a majority of the copies of its cache's
  log.
- Leases: a cache is evicted only after its leases have expired by its own clock. Only simulated runs check this.
- No deadlock: with `lock_order`, transactions never wait for each other in a cycle.

The server talks to the cache on its own replica without sending messages, so only the stored data of that cache is
checked. The servers must also satisfy the invariants of Multi-Paxos.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from rashomon.harness.invariants.invariants import Invariants
from rashomon.harness.invariants.multi_paxos import MultiPaxosInvariants
from rashomon.harness.invariants.replicated_log import (
    LogInvariants,
    describe,
    group_context,
    records_of,
    with_entry_callback,
)
from rashomon.harness.mappings import without_empty
from rashomon.node.codec import encode
from rashomon.node.protocol import Message, Outcome, Record, Request

ONE_WRITER = "a cache that may write an item is the only one that holds it"
ALL_CACHES_KNOWN = "a server serves only when it knows what all caches hold"
VERSIONS = "a commit raises the version of what it writes"
STORED = "a commit is stored before it is acknowledged"
LEASES = "a cache loses its items only when its lease is over"
NO_DEADLOCK = "locks that are taken in one order lead to no deadlock"

SERVERS, LOGS = "servers", "logs"


@dataclass
class Term:
    """The sessions and grants that the server of one term has established with the caches."""

    sessions: dict[str, list[int]] = field(default_factory=dict)
    """The latest session in which each cache reported its items. For an evicted cache, this is a lower bound for the
    session of its next incarnation.
    """
    holds: dict[str, dict[str, str]] = field(default_factory=dict)
    """The access mode, `read` or `write`, in which each cache holds each key."""


class CachedInvariants(Invariants):
    messages = MultiPaxosInvariants.messages | {"holds", "grant", "committed", "released", "deadlock", "renew", "lease"}
    broadcasts = MultiPaxosInvariants.broadcasts

    def setup(self) -> None:
        self.groups: Mapping[str, Sequence[str]] = {}
        self.paxos: LogInvariants | None = None
        self.has_started: set[str] = set()
        self.terms: defaultdict[int, Term] = defaultdict(Term)
        self.evictions: Counter[str] = Counter()
        self.versions: dict[str, int] = {}
        self.sent: Counter[tuple[Any, ...]] = Counter()
        """The number of the latest message for each sender, receiver and session. A message with no higher number is a
        retransmission.
        """
        self.committed: set[tuple[str, bytes]] = set()
        """The writes that were committed at the server. Each is a pair of the key and the encoded last element of the
        written value (see `_last_element`).
        """
        self.logged: defaultdict[tuple[str, str, bytes], list[tuple[int, int]]] = defaultdict(list)
        """The places of each write in its cache's own log, as `(incarnation, position)` pairs. A write is identified by
        its cache, its key and the last element of its value.
        """
        self.positions: Counter[tuple[str, str, int]] = Counter()
        """The last position of a cache's log that a replica has on disk, by replica, owner of the log and incarnation
        of the log.
        """
        self.clock_offsets: dict[tuple[str, int], float] = {}
        """The offset that converts a timestamp in a cache's message to the time of `clocks.read`, by cache and by the
        number of times that the cache has started.
        """
        self.lease_ends: dict[str, float] = {}
        """The time at which each cache's latest lease expires, measured by `clocks.read` of that cache."""

    # ---- journals

    def on_start(self, replica: str, records: Sequence[Record]) -> None:
        self.has_started.discard(replica)
        if records:
            self._start(replica, records[0]["groups"], records)

    def _start(self, replica: str, groups: Mapping[str, Sequence[str]], records: Sequence[Record]) -> None:
        if self.paxos is None:
            self.groups = groups
            store = self.context.protocol.store_class  # type: ignore[attr-defined]
            invariants = with_entry_callback(MultiPaxosInvariants, self.on_entry)
            self.paxos = invariants(group_context(self.context, groups[SERVERS], store, self.options.for_paxos()))
        self.has_started.add(replica)
        if replica in groups[SERVERS]:
            self.paxos.on_start(replica, records_of(SERVERS, records))
        self._replay(replica, records_of(LOGS, records))

    def on_record(self, replica: str, record: Record) -> None:
        if record["type"] == "started":
            if replica not in self.has_started:
                self._start(replica, record["groups"], [])
        elif record["group"] == SERVERS and self.paxos:
            self.paxos.on_record(replica, record)
        elif record["type"] == "log":
            self.positions[replica, record["owner"], record["life"]] = record["position"]
            for key, (_, value) in record["changes"].items() if replica == record["owner"] else ():
                self.logged[replica, key, _last_element(value)].append((record["life"], record["position"]))

    def on_compact(self, replica: str, records: Sequence[Record]) -> None:
        if self.paxos and replica in self.groups[SERVERS]:
            self.paxos.on_compact(replica, records_of(SERVERS, records))

    def on_entry(self, f: str, value: dict[str, Any], result: Any, is_new: bool) -> None:
        if f == "evict" and is_new:
            cache = value["cache"]
            term = self.terms[value["term"]]
            self._check_lease(cache)
            self.evictions[cache] += 1
            term.sessions[cache] = [value["term"], self.evictions[cache] + 1, 0]
            term.holds[cache] = {}
        elif f == "commit" and is_new:
            for key, (version, written) in value["changes"].items():
                if version <= self.versions.get(key, 0):
                    self.violated(
                        VERSIONS,
                        f"A commit did not increase the version of {key}.\n"
                        f"Version {version} was committed after version {self.versions[key]}.",
                    )
                self.versions[key] = version
                self.committed.add((key, _last_element(written)))

    def _check_lease(self, cache: str) -> None:
        seconds_left = self.lease_ends.get(cache, 0.0) - self.clocks.read(cache) if self.clocks.read else 0.0
        if seconds_left > 1e-6 and not self.clocks.are_faulty:
            self.violated(
                LEASES,
                f"The server evicted {cache} before its lease had expired.\n"
                f"The lease was valid for another {seconds_left:.3f} s.",
                cache,
            )

    # ---- messages

    def on_message(self, replica: str, peer: str, kind: str, message: Message) -> None:
        if message.get("group") == SERVERS and self.paxos:
            self.paxos.on_message(replica, peer, kind, message)
        elif kind == "renew":
            self.clock_offsets[replica, message["session"][2]] = self.clocks.acted_at - message["at"]
        elif kind == "lease":
            ends = message["since"] + message["seconds"] + self.clock_offsets[peer, message["session"][2]]
            self.lease_ends[peer] = max(ends, self.lease_ends.get(peer, 0.0))
        if "n" not in message or message["n"] <= self.sent[link := (replica, peer, *message["session"])]:
            return
        self.sent[link], session = message["n"], message["session"]
        term = self.terms[session[0]]
        if kind == "holds" and session > term.sessions.get(replica, []):
            term.sessions[replica], term.holds[replica] = session, dict(message["items"])
        elif kind == "released" and session == term.sessions.get(replica):
            holds = term.holds[replica] | message["items"]
            term.holds[replica] = without_empty(holds)
        elif kind in ("grant", "committed") and session == term.sessions.get(peer):
            self._check_grant(replica, peer, term, {key: item[0] for key, item in message["items"].items()}, kind)
        elif kind == "deadlock" and self.options.lock_order:
            self.violated(
                NO_DEADLOCK,
                "Transactions deadlocked although they take their locks in a fixed order.\n"
                f"{replica} detected this cycle: {' waits for '.join(message['circle'])}.",
                replica,
            )

    def _check_grant(self, server: str, cache: str, term: Term, modes: Mapping[str, str], kind: str) -> None:
        unknown = [replica for replica in self.replicas if replica != server and replica not in term.sessions]
        if unknown:
            self.violated(
                ALL_CACHES_KNOWN,
                f"{server} served {cache} before it knew which items {unknown[0]} holds.\n"
                f"{unknown[0]} had neither reported its items nor been evicted.",
                server,
                unknown[0],
            )
        if self.options.cache == "none":
            return
        for other, holds in term.holds.items():
            for key, mode in modes.items() if other != cache else ():
                access = "write" if kind == "committed" else mode
                if key in holds and "write" in (access, holds[key]):
                    sentence = f"{server} let {cache} {access} {key} while {other} had {holds[key]} access to it."
                    self.violated(ONE_WRITER, sentence, server, cache, other)
        term.holds[cache].update(modes)

    # ---- clients

    def on_reply(self, replica: str, request: Request, outcome: Outcome, position: int | None) -> None:
        written = {key: value for f, key, value in request.operation["value"] if f != "r"}
        for key, value in written.items() if outcome.type == "ok" else ():
            if (key, _last_element(value)) not in self.committed and not self._is_logged(replica, key, value):
                self.violated(
                    STORED,
                    f"{replica} acknowledged a commit before it was durable.\n"
                    f"Too few replicas had {request.client}'s write of {describe(value)} to {key} on disk.",
                    replica,
                )

    def _is_logged(self, cache: str, key: str, value: Any) -> bool:
        copies = self.groups[f"log of {cache}"]
        return any(
            sum(self.positions[replica, cache, life] >= position for replica in copies) > len(copies) // 2
            for life, position in self.logged.get((cache, key, _last_element(value)), ())
        )


def _last_element(value: Any) -> bytes:
    """Return the encoded last element of a list, or the encoded value itself if it is not a list or is empty.

    The argument of an append and the list that results from that append therefore give the same bytes.
    """
    while isinstance(value, list) and value:
        value = value[-1]
    return encode(value)
