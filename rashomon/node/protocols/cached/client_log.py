"""The logs of caches that commit alone: each cache's own log, and copies of other caches' logs.

A cache that owns an item commits new versions of it to its own log, and the server doesn't have them. A log has one writer, its
owner, so it needs no elections:

    owner n2              log      all that has changed since the position that n3 has         -> n3, n4
    n3, n4                logged   n3 has the log up to position 7                             -> n2

An entry is stored when a majority of the log's replicas has it on disk: all replicas of the owner's part, or the owner
alone if logs aren't replicated. Nothing that an entry has changed may leave its cache before that: no answer to a client, also
to one that only reads, and no item that another cache wants. `when_stored` waits for it.

When the lease of an owner is over, the server takes back its items:

    server                seal     the log of n2 ends here                                     -> n2, n3, n4
    n3, n4                sealed   n3 takes no more entries; it has these changes              -> server

A majority of replicas is enough: any entry that was ever stored is at one of them, and no further entry can be stored. A copy
is always a prefix of the log, so the longest one of them has every stored entry, and each transaction as a whole.

An owner whose log was sealed has lost all its items. The server then begins a new life of this cache, with an empty log. Lives
are numbered by the server's hard state, so that late messages of an old life do no harm.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

from rashomon.node.protocol import Io, Message, Record

Changes = dict[str, list[Any]]
"""By key: version and value."""

_FIRST_COMPACTION = 200  # records

MESSAGE_TEMPLATES = {
    "log": (
        "the log of {owner} (life {life}) up to {position}: {changes:versions}",
        "entries {after} to {position} of its log (life {life}): {changes:versions}",
    ),
    "logged": "has the log (life {life}) up to {position}",
    "seal": "the log of {owner} (life {life}) ends here",
    "sealed": "takes no more entries of {owner} (life {life}), and has them up to {position}: {changes:versions}",
    "refused": "takes no more entries of life {life}",
}


@dataclass
class LogCopy:
    """What one replica has of a log: the newest version of each item up to a position."""

    life: int = 0
    position: int = 0
    changes: Changes = field(default_factory=dict)
    changed_at: dict[str, int] = field(default_factory=dict)
    """By key: the position of its last change, or a later one."""
    is_sealed: bool = False

    def add(self, position: int, changes: Changes) -> None:
        self.position = position
        self.changes.update(changes)
        self.changed_at.update(dict.fromkeys(changes, position))

    def since(self, position: int) -> Changes:
        return {key: change for key, change in self.changes.items() if self.changed_at[key] > position}


@dataclass
class Seal:
    """The end of a log that this replica asks for."""

    life: int
    on_changes: Callable[[Changes], None]
    answers: dict[str, tuple[int, Changes]] = field(default_factory=dict)
    """By replica: position and changes of its copy."""
    asked_at: float = 0.0


class ClientLog:
    """This replica's own log, and its copies of others'.

    `life` must be the life that the server has given to this cache before anything is appended.
    """

    def __init__(self, io: Io, is_replicated: bool, retry_seconds: float = 0.25) -> None:
        self._io = io
        self._is_replicated = is_replicated
        self._retry_seconds = retry_seconds
        self.copies: dict[str, LogCopy] = {io.id: LogCopy()}
        """By owner."""
        self._others = self.replicas_of(io.id)[1:]
        self._stored_at: dict[str, int | None] = dict.fromkeys(self._others, 0)
        """By other replica of the own log: the position up to which it certainly has it; None: it hasn't said."""
        self._sent_at = 0.0
        self._waiting: deque[tuple[int, Callable[[], None]]] = deque()
        self._seals: dict[str, Seal] = {}
        """By owner."""
        self._record_count = 0
        self._compacts_at = _FIRST_COMPACTION

    def replicas_of(self, owner: str) -> Sequence[str]:
        """All replicas that have the log of a cache, the owner first."""
        if not self._is_replicated:
            return (owner,)
        parts = self._io.parts
        return (owner, *(replica for replica in parts if replica != owner and parts[replica] == parts[owner]))

    # ---- the own log

    @property
    def own(self) -> LogCopy:
        """The own log. If it `is_sealed`, this cache owns nothing any more, and must tell the server so."""
        return self.copies[self._io.id]

    @property
    def stored(self) -> int:
        """The last position that a majority of the log's replicas has."""
        known = sorted((position or 0 for position in self._stored_at.values()), reverse=True)
        others = (len(known) + 1) // 2
        return min(self.own.position, known[others - 1]) if others else self.own.position

    @property
    def backlog(self) -> int:
        """How many callers wait until the log is stored."""
        return len(self._waiting)

    def begin(self, life: int) -> None:
        """Begin a new life with an empty log, if this one is older. What waited to be stored never will be."""
        if life > self.own.life:
            self.copies[self._io.id] = LogCopy(life)
            self._stored_at = dict.fromkeys(self._others, 0)
            self._waiting.clear()

    def append(self, changes: Changes, on_stored: Callable[[], None]) -> None:
        """Commit these changes, all or none of them. `on_stored` is called when they can't be lost any more; never, if the log
        is sealed before that."""
        own = self.own
        if own.is_sealed:
            return
        if changes:
            own.add(own.position + 1, changes)
            self._record(_log_record(self._io.id, own, changes))
            self._send()
        self.when_stored(on_stored)

    def when_stored(self, on_stored: Callable[[], None]) -> None:
        """Call this when all that was appended so far is stored: at once, if it is."""
        if not self._waiting and self.stored >= self.own.position:
            on_stored()
        else:
            self._waiting.append((self.own.position, on_stored))

    def _send(self) -> None:
        """Send the others what they lack."""
        own = self.own
        self._sent_at = self._io.now()
        for replica, stored in self._stored_at.items():
            if stored is None or stored < own.position:
                after = own.position if stored is None else stored  # None: it will tell what it has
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
        """The copy of a log. An older life of its owner is forgotten."""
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
        """Take no more entries of a log. Returns its copy; None if a newer life has begun."""
        copy = self._copy(owner, life)
        if copy.life > life:
            return None
        if not copy.is_sealed:
            copy.is_sealed = True
            self._record({"type": "seal", "owner": owner, "life": life})
        return copy

    # ---- the server ends a log

    def seal(self, owner: str, life: int, on_changes: Callable[[Changes], None]) -> None:
        """End a log, for as long as it takes to reach a majority of its replicas. `on_changes` is called once, with the newest
        version of every item that the log has."""
        self._seals[owner] = Seal(life, on_changes)
        self._ask_to_seal(owner)

    def stop_sealing(self) -> None:
        """Forget what `seal` was asked for: this replica isn't the server any more."""
        self._seals.clear()

    def _ask_to_seal(self, owner: str) -> None:
        seal = self._seals[owner]
        seal.asked_at = self._io.now()
        for replica in self.replicas_of(owner):
            if replica in seal.answers:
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
        seal.answers[replica] = (position, dict(changes))
        if len(seal.answers) > len(self.replicas_of(owner)) // 2:
            del self._seals[owner]
            seal.on_changes(max(seal.answers.values(), key=lambda answer: answer[0])[1])

    # ---- messages and time

    def on_message(self, sender: str, message: Message) -> bool:
        """Handle a message. Returns whether it was one of the logs'."""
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
                    answer = {"type": "sealed", "owner": owner, "life": life, "position": copy.position}
                    self._io.send(sender, {**answer, "changes": copy.changes})
            case "sealed":
                self._on_sealed(sender, message["owner"], message["life"], message["position"], message["changes"])
            case _:
                return False
        return True

    def tick(self) -> None:
        """Repeat what has no answer."""
        latest = self._io.now() - self._retry_seconds
        if self._sent_at <= latest and not self.own.is_sealed:
            self._send()
        for owner, seal in list(self._seals.items()):
            if seal.asked_at <= latest:
                self._ask_to_seal(owner)

    # ---- the disk

    def recover(self, records: Iterable[Record]) -> None:
        """Rebuild own log and copies from the records that this object has appended."""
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
