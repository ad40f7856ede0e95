"""The commit logs of write-back caches: each cache's own log, and its copies of the logs of other caches.

A cache that owns an item commits new versions to its own log, without sending them to the server. Only the owner writes
to a log, so no election is needed:

    owner n2 -> n3, n4    log       the changes since the position that the receiver has
    n3, n4 -> n2          logged    the sender has the log up to this position

An entry is durable ("stored") when a majority of the log's replicas has it on disk. The log's replicas are all replicas
in the owner's part of the cluster, or only the owner if logs are not replicated. Until an entry is durable, the cache
must not reveal its changes in a reply to a client, even for a read, or in an item that it releases to another cache.
`when_stored` waits for that.

When an owner's lease expires, the server seals its log and takes back its items:

    server -> n2, n3, n4    seal      accept no more entries for the log of n2
    n3, n4 -> server        sealed    the sender accepts no more entries, and has these changes

Sealing a majority of the replicas is enough. Every durable entry is on at least one of them, and no further entry can
become durable. Each copy is a prefix of the log, so the longest copy contains every durable entry and no partial
transaction.

An owner whose log was sealed has lost all its items. The server then starts a new incarnation of that cache (called
`life` in messages) with an empty log. Incarnation numbers are part of the server's durable state, so delayed messages
from an earlier incarnation are harmless.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

from rashomon.node.protocol import Io, Message, Record

Changes = dict[str, list[Any]]
"""Changed items. Maps each key to `[version, value]`."""

_FIRST_COMPACTION = 200  # records

MESSAGE_TEMPLATES = {
    "log": (
        "log of {owner} (incarnation {life}) up to position {position}: {changes:versions}",
        "entries {after} to {position} of its log (incarnation {life}): {changes:versions}",
    ),
    "logged": "has stored the log (incarnation {life}) up to position {position}",
    "seal": "seal the log of {owner} (incarnation {life})",
    "sealed": "has sealed the log of {owner} (incarnation {life}) at position {position}: {changes:versions}",
    "refused": "rejected: the log of incarnation {life} is sealed",
}

OnStored = Callable[[], None]


@dataclass
class LogCopy:
    """One replica's copy of a cache's log, reduced to the newest version of each item up to `position`."""

    life: int = 0
    position: int = 0
    changes: Changes = field(default_factory=dict)
    changed_at: dict[str, int] = field(default_factory=dict)
    """For each key, a log position at or after its last change."""
    is_sealed: bool = False

    def add(self, position: int, changes: Changes) -> None:
        self.position = position
        self.changes.update(changes)
        self.changed_at.update(dict.fromkeys(changes, position))

    def since(self, position: int) -> Changes:
        return {key: change for key, change in self.changes.items() if self.changed_at[key] > position}


@dataclass
class Seal:
    """A request of this replica to seal a cache's log, with the responses received so far."""

    life: int
    on_changes: Callable[[Changes], None]
    responses: dict[str, tuple[int, Changes]] = field(default_factory=dict)
    """The log position and the changes that each replica has reported from its copy."""
    requested_at: float = 0.0


class ClientLog:
    """Manages this replica's own commit log and its copies of the logs of other caches.

    Before appending anything, call `begin` with the incarnation number (`life`) that the server assigned to this cache.
    """

    def __init__(self, io: Io, is_replicated: bool, retry_seconds: float = 0.25) -> None:
        self._io = io
        self._is_replicated = is_replicated
        self._retry_seconds = retry_seconds
        self.copies: dict[str, LogCopy] = {io.id: LogCopy()}
        """This replica's copy of each log, by the cache that owns the log."""
        self._others = self.replicas_of(io.id)[1:]
        self._stored_at: dict[str, int | None] = dict.fromkeys(self._others, 0)
        """The position up to which each other replica has confirmed this cache's log, or None if unknown after a restart."""
        self._sent_at = 0.0
        self._waiting: deque[tuple[int, OnStored]] = deque()
        self._seals: dict[str, Seal] = {}
        """The seal requests in progress, by the cache that owns the log."""
        self._record_count = 0
        self._compacts_at = _FIRST_COMPACTION

    def replicas_of(self, owner: str) -> Sequence[str]:
        """Return all replicas that store the log of the cache `owner`, starting with the owner itself."""
        if not self._is_replicated:
            return (owner,)
        parts = self._io.parts
        return (owner, *(replica for replica in parts if replica != owner and parts[replica] == parts[owner]))

    # ---- this cache's own log

    @property
    def own(self) -> LogCopy:
        """This cache's own log. Once it is sealed, the cache no longer owns any items and must not renew its lease."""
        return self.copies[self._io.id]

    @property
    def stored(self) -> int:
        """The last position of this cache's log that a majority of the log's replicas has on disk."""
        known = sorted((position or 0 for position in self._stored_at.values()), reverse=True)
        others = (len(known) + 1) // 2
        return min(self.own.position, known[others - 1]) if others else self.own.position

    @property
    def backlog(self) -> int:
        """The number of `on_stored` functions that are waiting for log entries to become durable."""
        return len(self._waiting)

    def begin(self, life: int) -> None:
        """Start incarnation `life` of this cache with an empty log, and discard the waiting `on_stored` functions.

        Does nothing unless `life` is newer than the current incarnation.
        """
        if life > self.own.life:
            self.copies[self._io.id] = LogCopy(life)
            self._stored_at = dict.fromkeys(self._others, 0)
            self._waiting.clear()

    def append(self, changes: Changes, on_stored: OnStored) -> None:
        """Commit the changes atomically, and call `on_stored` when they are durable.

        Does nothing if the log is already sealed. If the log is sealed later, the changes may never become durable.
        """
        own = self.own
        if own.is_sealed:
            return
        if changes:
            own.add(own.position + 1, changes)
            self._record(_log_record(self._io.id, own, changes))
            self._send()
        self.when_stored(on_stored)

    def when_stored(self, on_stored: OnStored) -> None:
        """Call `on_stored` when all entries appended so far are durable, or immediately if they already are."""
        if not self._waiting and self.stored >= self.own.position:
            on_stored()
        else:
            self._waiting.append((self.own.position, on_stored))

    def _send(self) -> None:
        """Send each other replica of this cache's log the changes that it has not confirmed."""
        own = self.own
        self._sent_at = self._io.now()
        for replica, stored in self._stored_at.items():
            if stored is None or stored < own.position:
                after = own.position if stored is None else stored  # if unknown, the response reports the position
                message = {"type": "log", "life": own.life, "after": after, "position": own.position}
                self._io.send(replica, {**message, "changes": own.since(after)})

    def _on_logged(self, sender: str, message: Message) -> None:
        if message["life"] != self.own.life:
            return
        self._stored_at[sender] = max(message["position"], self._stored_at[sender] or 0)
        while self._waiting and self._waiting[0][0] <= self.stored:
            self._waiting.popleft()[1]()

    # ---- copies of logs

    def _copy(self, owner: str, life: int) -> LogCopy:
        """Return this replica's copy of a log. A copy from an earlier incarnation of the owner is replaced by an empty
        copy.
        """
        copy = self.copies.get(owner)
        if copy is None or copy.life < life:
            copy = self.copies[owner] = LogCopy(life)
        return copy

    def _on_log(self, owner: str, message: Message) -> None:
        life, position = message["life"], message["position"]
        copy = self._copy(owner, life)
        if copy.life > life or copy.is_sealed:
            self._io.send(owner, {"type": "refused", "life": life})
            return
        if message["after"] <= copy.position < position:
            copy.add(position, message["changes"])
            self._record(_log_record(owner, copy, message["changes"]))
        self._io.send(owner, {"type": "logged", "life": life, "position": copy.position})

    def _seal_copy(self, owner: str, life: int) -> LogCopy | None:
        """Stop accepting entries for a log. Returns the sealed copy, or None if the owner already has a newer incarnation."""
        copy = self._copy(owner, life)
        if copy.life > life:
            return None
        if not copy.is_sealed:
            copy.is_sealed = True
            self._record({"type": "seal", "owner": owner, "life": life})
        return copy

    # ---- sealing a log, on the server

    def seal(self, owner: str, life: int, on_changes: Callable[[Changes], None]) -> None:
        """Seal a cache's log, retrying until a majority of its replicas has responded.

        `on_changes` is then called once, with the newest version of every item in the log.
        """
        self._seals[owner] = Seal(life, on_changes)
        self._request_seal(owner)

    def stop_sealing(self) -> None:
        """Cancel all seal requests, because this replica is no longer the server."""
        self._seals.clear()

    def _request_seal(self, owner: str) -> None:
        seal = self._seals[owner]
        seal.requested_at = self._io.now()
        for replica in self.replicas_of(owner):
            if replica in seal.responses:
                continue
            if replica != self._io.id:
                self._io.send(replica, {"type": "seal", "owner": owner, "life": seal.life})
            elif copy := self._seal_copy(owner, seal.life):
                self._on_sealed(replica, owner, seal.life, copy.position, copy.changes)
                if owner not in self._seals:
                    return

    def _on_sealed(self, replica: str, owner: str, life: int, position: int, changes: Changes) -> None:
        seal = self._seals.get(owner)
        if seal is None or seal.life != life:
            return
        seal.responses[replica] = (position, dict(changes))
        if len(seal.responses) > len(self.replicas_of(owner)) // 2:
            del self._seals[owner]
            seal.on_changes(max(seal.responses.values(), key=lambda response: response[0])[1])

    # ---- messages and time

    def on_message(self, sender: str, message: Message) -> bool:
        """Handle a message about the commit logs. Returns False if the message has some other type."""
        match message["type"]:
            case "log":
                self._on_log(sender, message)
            case "logged":
                self._on_logged(sender, message)
            case "refused":
                self._seal_copy(self._io.id, message["life"])
            case "seal":
                owner, life = message["owner"], message["life"]
                if copy := self._seal_copy(owner, life):
                    response = {"type": "sealed", "owner": owner, "life": life, "position": copy.position}
                    self._io.send(sender, {**response, "changes": copy.changes})
            case "sealed":
                self._on_sealed(sender, message["owner"], message["life"], message["position"], message["changes"])
            case _:
                return False
        return True

    def tick(self) -> None:
        """Retransmit log entries and seal requests that have not been acknowledged."""
        latest = self._io.now() - self._retry_seconds
        if self._sent_at <= latest and not self.own.is_sealed:
            self._send()
        for owner, seal in list(self._seals.items()):
            if seal.requested_at <= latest:
                self._request_seal(owner)

    # ---- the disk

    def recover(self, records: Iterable[Record]) -> None:
        """Rebuild this cache's own log and the copies of other logs from their journal records."""
        for record in records:
            self._record_count += 1
            copy = self._copy(record["owner"], record["life"])
            if record["type"] == "seal":
                copy.is_sealed = True
            else:
                copy.add(record["position"], record["changes"])
        if self.own.position:
            self._stored_at = dict.fromkeys(self._others, None)

    def _record(self, record: Record) -> None:
        self._io.append(record)
        self._record_count += 1
        if self._record_count >= self._compacts_at:
            records = [_log_record(owner, copy, copy.changes) for owner, copy in self.copies.items()]
            records += [
                {"type": "seal", "owner": owner, "life": copy.life}
                for owner, copy in self.copies.items()
                if copy.is_sealed
            ]
            self._io.compact(records)
            self._record_count = len(records)
            self._compacts_at = max(_FIRST_COMPACTION, 2 * len(records))


def _log_record(owner: str, copy: LogCopy, changes: Changes) -> Record:
    return {"type": "log", "owner": owner, "life": copy.life, "position": copy.position, "changes": changes}
