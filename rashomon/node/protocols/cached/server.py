"""The server of one term. It knows which cache holds which item, and calls items back before it gives them to others.

All of this is soft state: a server begins with nothing, and asks the caches (`poll`). Its hard state is the `Store`.

Requests wait in one line. A request goes on when no earlier one has any of its keys, when nothing that changes them is on its
way into the store, and when no other cache holds them in a way that conflicts:

                      another cache may read    another cache may write
    wants to read     goes on                   callback: it may only read
    wants to write    callback: invalid         callback: invalid
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from rashomon.node.protocol import Message, Outcome
from rashomon.node.protocols.cached.channel import Channel
from rashomon.node.protocols.cached.client_log import Changes, ClientLog
from rashomon.node.protocols.cached.options import CachedOptions
from rashomon.node.protocols.cached.store import Store
from rashomon.node.protocols.group import Group, GroupHost

READ, WRITE = "read", "write"
"""What a cache may do with an item that it holds."""

_RENEWED_AFTER = 0.2  # of the server's lease


@dataclass
class Holder:
    """What the server knows of one life of a cache."""

    name: str
    life: int
    lease_ends: float
    """By the server's clock: from then on the cache certainly uses none of its items."""
    is_known: bool = False
    """Whether `holds` has all that the cache may hold."""
    channel: Channel | None = None
    has_answered: bool = False
    """Whether it has told what it holds, in the session of this channel."""
    heard_at: float = -math.inf
    is_being_evicted: bool = False
    holds: dict[str, str] = field(default_factory=dict)
    callbacks: dict[str, float] = field(default_factory=dict)
    """By key: since when a callback is unanswered."""
    locked: set[str] = field(default_factory=set)
    """The keys of those callbacks that wait for the end of the cache's transaction."""


@dataclass
class WaitingRequest:
    """The `want` or `commit` of a cache's transaction."""

    holder: Holder
    channel: Channel
    message: Message
    needs: Mapping[str, str]
    since: float

    def answer(self, type: str, **fields: Any) -> None:
        if self.holder.channel is self.channel:
            self.channel.send({"type": type, "request": self.message["request"], **fields})


class CacheServer:
    def __init__(
        self, host: GroupHost, paxos: Group, log: ClientLog, options: CachedOptions, renewed_at: float
    ) -> None:
        """`renewed_at`: by this replica's clock, no earlier server has asked for its lease later."""
        self.host = host
        self.io = host.io
        self.paxos = paxos
        self.store: Store = paxos.state
        self.log = log
        self.options = options
        self.term = self.store.term
        self.has_resigned = False
        self.lease_ends = -math.inf
        self.is_renewing = False
        earlier_leases_end = self._earlier_leases_end(renewed_at)
        self.holders = {name: Holder(name, self.store.life(name), earlier_leases_end) for name in self.io.replicas}
        self.is_serving = False
        self.line: dict[str, WaitingRequest] = {}
        """By cache, the earliest first. A cache runs one transaction at a time, so its request replaces its last one."""
        self.changing: Counter[str] = Counter()
        """The keys of commands that are on their way into the store."""

    # ---- the store

    def _submit(self, f: str, value: Mapping[str, Any], on_done: Callable[[], None] = lambda: None) -> None:
        """Have the store execute a command. If it doesn't, or that isn't known, the soft state may be wrong: the term ends."""
        keys = self._reserved_by(value)
        self.changing.update(keys)

        def on_outcome(outcome: Outcome) -> None:
            if outcome.result is not True:
                self.has_resigned = True
            if not self.has_resigned:
                self.changing -= Counter(keys)
                on_done()
                self._serve()

        self.paxos.submit(f, {**value, "term": self.term}, on_outcome)

    def _reserved_by(self, command: Mapping[str, Any]) -> list[str]:
        """Return the keys that nobody gets until the store has executed the command."""
        return list(command.get("changes", ()))

    def _store(self, changes: Changes) -> None:
        if newer := self.store.newer(changes):
            self._submit("store", {"changes": newer})

    # ---- leases

    def _longest_lease_seconds(self) -> float:
        """Return how long a lease may last by this replica's clock, if another clock measures it."""
        drift = self.options.max_drift
        return self.options.lease_seconds * (1 + drift) / (1 - drift)

    def _earlier_leases_end(self, renewed_at: float) -> float:
        """Return when all leases of earlier servers are over, and the caches have had time to answer."""
        return max(renewed_at + self._longest_lease_seconds(), self.io.now() + self.options.failure_timeout_seconds)

    def _renew_own_lease(self) -> None:
        now, seconds = self.io.now(), self.options.lease_seconds
        if self.is_renewing or self.lease_ends - now > (1 - _RENEWED_AFTER) * seconds:
            return
        self.is_renewing = True

        def on_done() -> None:
            self.is_renewing, self.lease_ends = False, now + seconds

        self._submit("renew", {}, on_done)

    def _on_renew(self, holder: Holder, channel: Channel, message: Message) -> None:
        """Give a cache what is left of the server's own lease: a successor then has to wait for one lease only."""
        now = self.io.now()
        # A cache that is heard and answers no callback would else keep its items for ever.
        is_late = now - min(holder.callbacks.values(), default=now) > self.options.lease_seconds
        seconds = max(0.0, self.lease_ends - now) if holder.has_answered and not is_late else 0.0
        if seconds:
            self._count_lease(holder)
        channel.send_once({"type": "lease", "since": message["at"], "seconds": seconds})

    def _count_lease(self, holder: Holder) -> None:
        holder.lease_ends = self.io.now() + self._longest_lease_seconds()

    def _is_lease_over(self, holder: Holder) -> bool:
        return self.io.now() >= holder.lease_ends

    def _evict(self, holder: Holder) -> None:
        """Take all items from a cache whose lease is over. Their newest versions may be in its log alone."""
        holder.is_being_evicted, holder.channel = True, None
        self.line.pop(holder.name, None)
        self.io.log(f"the lease of {holder.name} is over")

        def on_evicted() -> None:
            self.holders[holder.name] = Holder(holder.name, self.store.life(holder.name), math.inf, is_known=True)

        def on_changes(changes: Changes) -> None:
            newer = self.store.newer(changes)
            if newer:
                self.io.log(f"continues from the log of {holder.name}, which has {len(newer)} newer items")
            self._submit("evict", {"cache": holder.name, "changes": newer}, on_evicted)

        if self.options.writes_back:
            self.log.seal(holder.name, holder.life, on_changes)
        else:
            on_changes({})

    def tick(self) -> None:
        now, options = self.io.now(), self.options
        if options.has_leases:
            self._renew_own_lease()
        for holder in self.holders.values():
            if holder.is_being_evicted:
                continue
            if options.has_leases and self._is_lease_over(holder):
                self._evict(holder)
                continue
            if now - holder.heard_at > options.heartbeat_seconds + options.retry_seconds:  # also after its restart
                self.host.deliver(holder.name, {"type": "poll", "term": self.term, "life": holder.life})
            if holder.channel:
                holder.channel.repeat(options.retry_seconds)
        for name, waiting in list(self.line.items()):
            if now - waiting.since > options.wait_seconds:
                waiting.answer("timeout", why=self._why_waiting(waiting))
                del self.line[name]
        self._serve()

    def _why_waiting(self, waiting: WaitingRequest) -> str:
        if not self.is_serving:
            unknown = ", ".join(name for name, holder in self.holders.items() if not holder.is_known)
            return f"the server {self.io.id} doesn't know yet what {unknown} holds"
        for holder, key in self._conflicts(waiting):
            return f"{holder.name} holds {key}, and hasn't answered the callback"
        return "earlier transactions with the same keys are still waiting at the server"

    # ---- messages of caches

    def on_message(self, sender: str, message: Message) -> None:
        holder, session = self.holders[sender], message["session"]
        if session[:2] != [self.term, holder.life] or holder.is_being_evicted:
            return
        if holder.channel is None or holder.channel.session < session:
            holder.channel, holder.has_answered = Channel(self.host, sender, session), False
            self.line.pop(sender, None)
        channel = holder.channel
        if channel.session != session:
            return
        holder.heard_at = self.io.now()
        for received in channel.receive(message):
            match received["type"]:
                case "renew":
                    self._on_renew(holder, channel, received)
                    return
                case "holds":
                    self._on_holds(holder, received)
                case "locked":
                    self._on_locked(holder, received)
                case "released":
                    self._on_released(holder, received)
                case _:
                    self._on_request(holder, channel, received)
        self._serve()

    def _on_holds(self, holder: Holder, message: Message) -> None:
        holder.holds, holder.callbacks, holder.locked = dict(message["items"]), {}, set()
        holder.is_known = holder.has_answered = True
        self._count_lease(holder)
        self._store(message["changes"])

    def _on_locked(self, holder: Holder, message: Message) -> None:
        holder.locked.update(message["keys"])
        waiting = self.line.get(holder.name)
        if waiting and waiting.message["request"] != message["request"]:  # of a transaction that has given up
            del self.line[holder.name]

    def _on_released(self, holder: Holder, message: Message) -> None:
        for key, keeps in message["items"].items():
            holder.callbacks.pop(key, None)
            holder.locked.discard(key)
            if keeps:
                holder.holds[key] = keeps
            else:
                holder.holds.pop(key, None)
        self._store(message["changes"])

    def _on_request(self, holder: Holder, channel: Channel, message: Message) -> None:
        self.line.pop(holder.name, None)
        if message["type"] == "want":
            needs = message["items"]
        else:
            needs = dict.fromkeys(message["read"], READ) | dict.fromkeys(message["written"], WRITE)
        self.line[holder.name] = WaitingRequest(holder, channel, message, needs, self.io.now())

    # ---- the line

    def _may_serve(self) -> bool:
        """Whether every cache has told what it holds, or has lost it."""
        return all(holder.is_known for holder in self.holders.values())

    def _serve(self) -> None:
        if not self.is_serving:
            if not self._may_serve():
                return
            self.is_serving = True
            self.io.log(
                f"serves in term {self.term}; caches hold {sum(len(one.holds) for one in self.holders.values())} items"
            )
        while self.line:
            earlier: set[str] = set()
            for name, waiting in list(self.line.items()):
                if waiting.message["type"] == "commit" and self.options.concurrency == "locking":
                    del self.line[name]
                    self._install(waiting, WRITE)  # it has its locks, and earlier requests may wait for them
                elif earlier.isdisjoint(waiting.needs) and self._is_free(waiting):
                    del self.line[name]
                    self._go_on(waiting)
                else:
                    earlier.update(waiting.needs)
            if not self._break_deadlock():
                return

    def _conflicts(self, waiting: WaitingRequest) -> Iterator[tuple[Holder, str]]:
        """Return the caches whose answer to a callback a request needs, each with a key."""
        for holder in self.holders.values():
            for key, mode in waiting.needs.items():
                if holder is waiting.holder:
                    if key in holder.callbacks:  # its answer would cross the grant
                        yield holder, key
                elif key in holder.holds and WRITE in (mode, holder.holds[key]):
                    yield holder, key

    def _is_free(self, waiting: WaitingRequest) -> bool:
        """Return whether a request can go on. Calls back what is in its way."""
        return self._call_back(waiting) and self.changing.keys().isdisjoint(waiting.needs)

    def _call_back(self, waiting: WaitingRequest) -> bool:
        """Call back what other caches hold of a request's items. Returns whether they hold nothing in its way."""
        callbacks: dict[str, dict[str, str | None]] = {}
        conflicts = list(self._conflicts(waiting))
        for holder, key in conflicts:
            # Not while its own commit is under way: the answer to that brings it a new copy.
            if key not in holder.callbacks and key not in self.changing and holder.has_answered:
                holder.callbacks[key] = self.io.now()
                callbacks.setdefault(holder.name, {})[key] = READ if waiting.needs[key] == READ else None
        for name, items in callbacks.items():
            if channel := self.holders[name].channel:
                channel.send({"type": "callback", "items": items})
        return not conflicts

    def _go_on(self, waiting: WaitingRequest) -> None:
        message = waiting.message
        if message["type"] == "commit" and (changed := self._first_changed(message)):
            waiting.answer("conflict", key=changed)
        elif message["type"] == "commit" and not self.options.writes_back:
            self._install(waiting, READ)
        else:
            waiting.answer("grant", items=self._give(waiting.holder, waiting.needs))

    def _first_changed(self, commit: Message) -> str | None:
        """Validate a transaction: return a key that has a newer version than the one that it has read."""
        return next((key for key, version in commit["read"].items() if self.store.item(key)[0] > version), None)

    def _give(self, holder: Holder, needs: Mapping[str, str]) -> dict[str, list[Any]]:
        """Return by key what the cache may do, version and value, and remember that it holds them."""
        modes = {key: WRITE if holder.holds.get(key) == WRITE else mode for key, mode in needs.items()}
        if self.options.cache != "none":
            holder.holds.update(modes)
        return {key: [mode, *self.store.item(key)] for key, mode in modes.items()}

    def _install(self, waiting: WaitingRequest, mode: str) -> None:
        """Commit a transaction. Its cache then holds what it has written, in this mode."""
        changes = waiting.message["changes"]
        items = {key: [mode, *change] for key, change in changes.items()}
        self._give(waiting.holder, dict.fromkeys(changes, mode))
        self._submit("commit", {"changes": changes}, lambda: waiting.answer("committed", items=items))

    # ---- deadlocks

    def _break_deadlock(self) -> bool:
        """If transactions wait for each other in a circle, tell the latest of them to start again. Returns whether they do."""
        if not any(holder.locked for holder in self.holders.values()):
            return False
        waits_for: dict[str, list[str]] = {}
        for name, waiting in self.line.items():
            earlier = [other for other in waits_for if not self.line[other].needs.keys().isdisjoint(waiting.needs)]
            waits_for[name] = earlier + [
                holder.name for holder, key in self._conflicts(waiting) if key in holder.locked
            ]
        for name in reversed(waits_for):
            if circle := _path(waits_for, [name], set()):
                self.io.log(f"deadlock: {' waits for '.join(circle)}; the transaction of {name} starts again")
                self.line.pop(name).answer("deadlock", circle=circle)
                return True
        return False


def _path(waits_for: Mapping[str, Iterable[str]], path: list[str], seen: set[str]) -> list[str] | None:
    """Return the path, continued until it is back at its first cache; None if it never is."""
    for following in waits_for.get(path[-1], ()):
        if following == path[0]:
            return [*path, following]
        if following not in seen:
            seen.add(following)
            if circle := _path(waits_for, [*path, following], seen):
                return circle
    return None
