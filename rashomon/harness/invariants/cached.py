"""The invariants of caches with callbacks (Franklin, Carey and Livny, "Transactional client-server cache consistency", 1997).

one writer      the server lets a cache write an item only if no other holds it, and read it only if no other may write it
all asked       a server gives nothing away before each cache has told what it holds, or has lost it
versions        a commit at the server raises the version of each item that it writes
stored          a commit is acknowledged when it is in the servers' log, or in a majority of the copies of its cache's log
leases          a cache loses its items only when its leases are over by its own clock (in simulated runs)
no deadlock     with `lock_order`, transactions never wait for each other in a circle

What a server tells the cache of its own replica is no message, so this cache is judged only by what it stores. The servers are
judged by the invariants of Multi-Paxos besides.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from rashomon.harness.invariants.groups import following, group_context, records_of
from rashomon.harness.invariants.invariants import Invariants
from rashomon.harness.invariants.multi_paxos import MultiPaxosInvariants
from rashomon.harness.invariants.replicated_log import LogInvariants, words
from rashomon.node.codec import encode
from rashomon.node.protocol import Message, Outcome, Record, Request

ONE_WRITER = "a cache that may write an item is the only one that holds it"
ALL_ASKED = "a server serves only when it knows what all caches hold"
VERSIONS = "a commit raises the version of what it writes"
STORED = "a commit is stored before it is acknowledged"
LEASES = "a cache loses its items only when its lease is over"
NO_DEADLOCK = "locks that are taken in one order lead to no deadlock"

SERVERS, LOGS = "servers", "logs"


@dataclass
class Term:
    """What the server of one term and the caches have told each other."""

    sessions: dict[str, list[int]] = field(default_factory=dict)
    """By cache: the latest session in which it has told what it holds, or one after its last if it has lost all."""
    holds: dict[str, dict[str, str]] = field(default_factory=dict)
    """By cache and key: `read` or `write`."""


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
        """By sender, receiver and session: the number of the last message. Earlier ones are sent again."""
        self.committed: set[tuple[str, bytes]] = set()
        """Key and last value of what was committed at the server."""
        self.logged: defaultdict[tuple[str, str, bytes], list[tuple[int, int]]] = defaultdict(list)
        """By cache, key and last value: life and position of the entries in the cache's own log."""
        self.positions: Counter[tuple[str, str, int]] = Counter()
        """By replica, owner and life of a log: how much of it is on the replica's disk."""
        self.clock_offsets: dict[tuple[str, int], float] = {}
        """By cache and start: how far `clock` is ahead of the time that the cache tells."""
        self.lease_ends: dict[str, float] = {}
        """By cache: when its last lease ends, on `clock`."""

    # ---- journals

    def on_start(self, replica: str, records: Sequence[Record]) -> None:
        self.has_started.discard(replica)
        if records:
            self._start(replica, records[0]["groups"], records)

    def _start(self, replica: str, groups: Mapping[str, Sequence[str]], records: Sequence[Record]) -> None:
        if self.paxos is None:
            self.groups = groups
            store = self.context.protocol.store_class  # type: ignore[attr-defined]
            invariants = following(MultiPaxosInvariants, self.on_entry)
            self.paxos = invariants(group_context(self.context, groups[SERVERS], store, self.options.for_paxos()))
        self.has_started.add(replica)
        if replica in groups[SERVERS]:
            self.paxos.on_start(replica, records_of(SERVERS, records))
        for record in records_of(LOGS, records):
            self.on_record(replica, record)

    def on_record(self, replica: str, record: Record) -> None:
        if record["type"] == "started":
            if replica not in self.has_started:
                self._start(replica, record["groups"], [])
        elif record["group"] == SERVERS and self.paxos:
            self.paxos.on_record(replica, record)
        elif record["type"] == "log":
            self.positions[replica, record["owner"], record["life"]] = record["position"]
            for key, (_, value) in record["changes"].items() if replica == record["owner"] else ():
                self.logged[replica, key, _last(value)].append((record["life"], record["position"]))

    def on_compact(self, replica: str, records: Sequence[Record]) -> None:
        if self.paxos and replica in self.groups[SERVERS]:
            self.paxos.on_compact(replica, records_of(SERVERS, records))

    def on_entry(self, f: str, value: dict[str, Any], result: Any, is_new: bool) -> None:
        if f == "evict" and is_new:
            cache, term = value["cache"], self.terms[value["term"]]
            self._check_lease(cache)
            self.evictions[cache] += 1
            term.sessions[cache], term.holds[cache] = [value["term"], self.evictions[cache] + 1, 0], {}
        elif f == "commit" and is_new:
            for key, (version, written) in value["changes"].items():
                if version <= self.versions.get(key, 0):
                    self.violated(
                        VERSIONS, f"version {version} of {key} is committed after version {self.versions[key]}"
                    )
                self.versions[key] = version
                self.committed.add((key, _last(written)))

    def _check_lease(self, cache: str) -> None:
        left = self.lease_ends.get(cache, 0.0) - self.clocks.read(cache) if self.clocks.read else 0.0
        if left > 1e-6 and not self.clocks.are_faulty:
            self.violated(
                LEASES, f"the server takes all items from {cache}, whose lease lasts for another {left:.3f} s", cache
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
            term.holds[replica] = {key: mode for key, mode in holds.items() if mode}
        elif kind in ("grant", "committed") and session == term.sessions.get(peer):
            self._check_grant(replica, peer, term, {key: item[0] for key, item in message["items"].items()}, kind)
        elif kind == "deadlock" and self.options.lock_order:
            self.violated(NO_DEADLOCK, f"{replica} finds that {' waits for '.join(message['circle'])}", replica)

    def _check_grant(self, server: str, cache: str, term: Term, modes: Mapping[str, str], kind: str) -> None:
        unknown = [replica for replica in self.replicas if replica != server and replica not in term.sessions]
        if unknown:
            sentence = f"{server} serves {cache}, and {unknown[0]} hasn't told it what it holds, nor lost its items"
            self.violated(ALL_ASKED, sentence, server, unknown[0])
        if self.options.cache == "none":
            return
        for other, holds in term.holds.items():
            for key, mode in modes.items() if other != cache else ():
                does = "write" if kind == "committed" else mode
                if key in holds and "write" in (does, holds[key]):
                    sentence = f"{server} lets {cache} {does} {key}, while {other} holds it to {holds[key]} it"
                    self.violated(ONE_WRITER, sentence, server, cache, other)
        term.holds[cache].update(modes)

    # ---- clients

    def on_reply(self, replica: str, request: Request, outcome: Outcome, position: int | None) -> None:
        written = {key: value for f, key, value in request.operation["value"] if f != "r"}
        for key, value in written.items() if outcome.type == "ok" else ():
            if (key, _last(value)) not in self.committed and not self._is_logged(replica, key, value):
                sentence = f"{replica} acknowledges that {request.client} has written {words(value)} to {key}"
                self.violated(STORED, f"{sentence}, and too few replicas have that on disk", replica)

    def _is_logged(self, cache: str, key: str, value: Any) -> bool:
        copies = self.groups[f"log of {cache}"]
        return any(
            sum(self.positions[replica, cache, life] >= position for replica in copies) > len(copies) // 2
            for life, position in self.logged.get((cache, key, _last(value)), ())
        )


def _last(value: Any) -> bytes:
    """Return what is the same in a value, and in a list to which it was appended."""
    while isinstance(value, list) and value:
        value = value[-1]
    return encode(value)
