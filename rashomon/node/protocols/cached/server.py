"""The cache server for one term. It tracks which cache holds which item, and calls items back before granting them to
others.

This bookkeeping is soft state. A new server starts without it, and rebuilds it by sending `poll` to the caches. The
server's durable state is in the `Store`.

Requests wait in a single queue. A request proceeds when no earlier request needs any of its keys, no write to those
keys is being replicated, and no other cache holds them in a conflicting mode:

| request | another cache may read | another cache may write |
|---|---|---|
| read | proceeds | callback: downgrade to read |
| write | callback: invalidate | callback: invalidate |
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
from rashomon.node.protocols.group import CommandArguments, Group, GroupHost

READ, WRITE = "read", "write"
"""The access modes in which a cache can hold an item."""

_RENEWED_AFTER = 0.2  # the fraction of the server's lease after which it is renewed


@dataclass
class Holder:
    """The server's record of one incarnation of a cache: its lease, its session, and the items that it holds."""

    name: str
    life: int
    lease_ends: float
    """The time on the server's clock after which the cache has definitely stopped using its items."""
    is_known: bool = False
    """Whether `holds` lists every item that the cache might hold."""
    channel: Channel | None = None
    has_reported: bool = False
    """Whether the cache has reported its items during the current session."""
    heard_at: float = -math.inf
    is_being_evicted: bool = False
    holds: dict[str, str] = field(default_factory=dict)
    callbacks: dict[str, float] = field(default_factory=dict)
    """The time at which each unanswered callback was sent, by key."""
    locked: set[str] = field(default_factory=set)
    """The keys whose callbacks are blocked until the cache's running transaction ends."""


@dataclass
class WaitingRequest:
    """A `want` or `commit` request from a cache that is waiting in the server's queue."""

    holder: Holder
    channel: Channel
    message: Message
    needs: Mapping[str, str]
    since: float

    def respond(self, type: str, **fields: Any) -> None:
        if self.holder.channel is self.channel:
            self.channel.send({"type": type, "request": self.message["request"], **fields})


class CacheServer:
    def __init__(
        self, host: GroupHost, paxos: Group, log: ClientLog, options: CachedOptions, renewed_at: float
    ) -> None:
        """`renewed_at` is a time on this replica's clock after which no earlier server has requested a lease."""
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
        self.queue: dict[str, WaitingRequest] = {}
        """The waiting requests by cache, oldest first. A cache runs one transaction at a time, so it has at most one
        request.
        """
        self.changing: Counter[str] = Counter()
        """The keys written by commands that have been submitted to the store but not yet executed."""

    # ---- the store

    def _submit(self, f: str, value: CommandArguments, on_done: Callable[[], None] = lambda: None) -> None:
        """Submit a command to the replicated store.

        If the command fails or its outcome is unknown, the server resigns, because its soft state may now be wrong.
        """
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

    def _reserved_by(self, command: CommandArguments) -> list[str]:
        """Return the keys that must not be granted to any cache until the store has executed this command."""
        return list(command.get("changes", ()))

    def _store(self, changes: Changes) -> None:
        if newer := self.store.newer(changes):
            self._submit("store", {"changes": newer})

    # ---- leases

    def _longest_lease_seconds(self) -> float:
        """Return how long to wait on this replica's clock to be sure that a lease has expired on another replica's
        clock, given `max_drift`.
        """
        drift = self.options.max_drift
        return self.options.lease_seconds * (1 + drift) / (1 - drift)

    def _earlier_leases_end(self, renewed_at: float) -> float:
        """Return the time by which all leases granted by earlier servers have expired and the caches have had time to
        respond.
        """
        return max(renewed_at + self._longest_lease_seconds(), self.io.now() + self.options.failure_timeout_seconds)

    def _renew_own_lease(self) -> None:
        now = self.io.now()
        seconds = self.options.lease_seconds
        if self.is_renewing or self.lease_ends - now > (1 - _RENEWED_AFTER) * seconds:
            return
        self.is_renewing = True

        def on_done() -> None:
            self.is_renewing = False
            self.lease_ends = now + seconds

        self._submit("renew", {}, on_done)

    def _on_renew(self, holder: Holder, channel: Channel, message: Message) -> None:
        """Respond to a cache's request to renew its lease.

        The cache gets only the remainder of the server's own lease, so that the next server has to wait for only one
        lease period. It gets no time at all if it has not reported its items, or has left a callback unanswered for
        longer than `lease_seconds`.
        """
        now = self.io.now()
        # Without this check, a cache that renews its lease but ignores callbacks would keep its items forever.
        is_late = now - min(holder.callbacks.values(), default=now) > self.options.lease_seconds
        seconds = max(0.0, self.lease_ends - now) if holder.has_reported and not is_late else 0.0
        if seconds:
            self._count_lease(holder)
        channel.send_once({"type": "lease", "since": message["at"], "seconds": seconds})

    def _count_lease(self, holder: Holder) -> None:
        holder.lease_ends = self.io.now() + self._longest_lease_seconds()

    def _is_lease_over(self, holder: Holder) -> bool:
        return self.io.now() >= holder.lease_ends

    def _evict(self, holder: Holder) -> None:
        """Take back all items from a cache whose lease has expired. Their newest versions may exist only in that
        cache's log.
        """
        holder.is_being_evicted = True
        holder.channel = None
        self.queue.pop(holder.name, None)
        self.io.log(f"the lease of {holder.name} has expired")

        def on_evicted() -> None:
            self.holders[holder.name] = Holder(holder.name, self.store.life(holder.name), math.inf, is_known=True)

        def on_changes(changes: Changes) -> None:
            newer = self.store.newer(changes)
            if newer:
                self.io.log(f"recovers {len(newer)} newer items from the log of {holder.name}")
            self._submit("evict", {"cache": holder.name, "changes": newer}, on_evicted)

        if self.options.writes_back:
            self.log.seal(holder.name, holder.life, on_changes)
        else:
            on_changes({})

    def tick(self) -> None:
        now = self.io.now()
        options = self.options
        if options.has_leases:
            self._renew_own_lease()
        for holder in self.holders.values():
            if holder.is_being_evicted:
                continue
            if options.has_leases and self._is_lease_over(holder):
                self._evict(holder)
                continue
            # The cache may have restarted.
            if now - holder.heard_at > options.heartbeat_seconds + options.retry_seconds:
                self.host.deliver(holder.name, {"type": "poll", "term": self.term, "life": holder.life})
            if holder.channel:
                holder.channel.retransmit(options.retry_seconds)
        for name, waiting in list(self.queue.items()):
            if now - waiting.since > options.wait_seconds:
                waiting.respond("timeout", why=self._describe_wait(waiting))
                del self.queue[name]
        self._serve()

    def _describe_wait(self, waiting: WaitingRequest) -> str:
        if not self.is_serving:
            unknown = ", ".join(name for name, holder in self.holders.items() if not holder.is_known)
            return f"the server {self.io.id} doesn't know yet what {unknown} holds"
        for holder, key in self._conflicts(waiting):
            return f"{holder.name} holds {key}, and hasn't answered the callback"
        return "earlier transactions with the same keys are still waiting at the server"

    # ---- messages from caches

    def on_message(self, sender: str, message: Message) -> None:
        holder = self.holders[sender]
        session = message["session"]
        if session[:2] != [self.term, holder.life] or holder.is_being_evicted:
            return
        if holder.channel is None or holder.channel.session < session:
            holder.channel = Channel(self.host, sender, session)
            holder.has_reported = False
            self.queue.pop(sender, None)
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
        holder.holds = dict(message["items"])
        holder.callbacks = {}
        holder.locked = set()
        holder.is_known = holder.has_reported = True
        self._count_lease(holder)
        self._store(message["changes"])

    def _on_locked(self, holder: Holder, message: Message) -> None:
        holder.locked.update(message["keys"])
        waiting = self.queue.get(holder.name)
        if waiting and waiting.message["request"] != message["request"]:  # its transaction has given up
            del self.queue[holder.name]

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
        self.queue.pop(holder.name, None)
        if message["type"] == "want":
            needs = message["items"]
        else:
            needs = dict.fromkeys(message["read"], READ) | dict.fromkeys(message["written"], WRITE)
        self.queue[holder.name] = WaitingRequest(holder, channel, message, needs, self.io.now())

    # ---- the request queue

    def _may_serve(self) -> bool:
        """Return whether every cache has either reported its items or been evicted."""
        return all(holder.is_known for holder in self.holders.values())

    def _serve(self) -> None:
        if not self.is_serving:
            if not self._may_serve():
                return
            self.is_serving = True
            self.io.log(
                f"serves in term {self.term}; caches hold {sum(len(holder.holds) for holder in self.holders.values())} items"
            )
        while self.queue:
            earlier: set[str] = set()
            for name, waiting in list(self.queue.items()):
                if waiting.message["type"] == "commit" and self.options.concurrency == "locking":
                    del self.queue[name]
                    self._install(waiting, WRITE)  # it already has its locks, which earlier requests may need
                elif earlier.isdisjoint(waiting.needs) and self._is_free(waiting):
                    del self.queue[name]
                    self._proceed(waiting)
                else:
                    earlier.update(waiting.needs)
            if not self._break_deadlock():
                return

    def _conflicts(self, waiting: WaitingRequest) -> Iterator[tuple[Holder, str]]:
        """Yield each cache and key for which a callback must be acknowledged before this request can proceed."""
        for holder in self.holders.values():
            for key, mode in waiting.needs.items():
                if holder is waiting.holder:
                    if key in holder.callbacks:  # the cache's release would cross with the new grant
                        yield holder, key
                elif key in holder.holds and WRITE in (mode, holder.holds[key]):
                    yield holder, key

    def _is_free(self, waiting: WaitingRequest) -> bool:
        """Send callbacks for any conflicting items, and return whether the request can proceed now."""
        return self._call_back(waiting) and self.changing.keys().isdisjoint(waiting.needs)

    def _call_back(self, waiting: WaitingRequest) -> bool:
        """Send callbacks for the items that conflict with a request. Returns True if there are no conflicts."""
        callbacks: dict[str, dict[str, str | None]] = {}
        conflicts = list(self._conflicts(waiting))
        for holder, key in conflicts:
            # Send no callback while a commit of the key is in progress, because the response to the commit gives the
            # cache a new copy.
            if key not in holder.callbacks and key not in self.changing and holder.has_reported:
                holder.callbacks[key] = self.io.now()
                callbacks.setdefault(holder.name, {})[key] = READ if waiting.needs[key] == READ else None
        for name, items in callbacks.items():
            if channel := self.holders[name].channel:
                channel.send({"type": "callback", "items": items})
        return not conflicts

    def _proceed(self, waiting: WaitingRequest) -> None:
        message = waiting.message
        if message["type"] == "commit" and (changed := self._first_changed(message)):
            waiting.respond("conflict", key=changed)
        elif message["type"] == "commit" and not self.options.writes_back:
            self._install(waiting, READ)
        else:
            waiting.respond("grant", items=self._give(waiting.holder, waiting.needs))

    def _first_changed(self, commit: Message) -> str | None:
        """Validate a commit request. Returns a key that has changed since the transaction read it, or None."""
        return next((key for key, version in commit["read"].items() if self.store.item(key)[0] > version), None)

    def _give(self, holder: Holder, needs: Mapping[str, str]) -> dict[str, list[Any]]:
        """Record that the cache holds these items, and return `[mode, version, value]` for each key."""
        modes = {key: WRITE if holder.holds.get(key) == WRITE else mode for key, mode in needs.items()}
        if self.options.cache != "none":
            holder.holds.update(modes)
        return {key: [mode, *self.store.item(key)] for key, mode in modes.items()}

    def _install(self, waiting: WaitingRequest, mode: str) -> None:
        """Commit a transaction to the store. Its cache then holds the written items in the given mode."""
        changes = waiting.message["changes"]
        items = {key: [mode, *change] for key, change in changes.items()}
        self._give(waiting.holder, dict.fromkeys(changes, mode))
        self._submit("commit", {"changes": changes}, lambda: waiting.respond("committed", items=items))

    # ---- deadlocks

    def _break_deadlock(self) -> bool:
        """Look for a cycle of waiting transactions, and restart the newest transaction in it. Returns whether a cycle
        was found.
        """
        if not any(holder.locked for holder in self.holders.values()):
            return False
        waits_for: dict[str, list[str]] = {}
        for name, waiting in self.queue.items():
            earlier = [other for other in waits_for if not self.queue[other].needs.keys().isdisjoint(waiting.needs)]
            waits_for[name] = earlier + [
                holder.name for holder, key in self._conflicts(waiting) if key in holder.locked
            ]
        for name in reversed(waits_for):
            if cycle := _find_cycle(waits_for, [name], set()):
                self.io.log(f"deadlock: {' waits for '.join(cycle)}; restarting the transaction of {name}")
                self.queue.pop(name).respond("deadlock", circle=cycle)
                return True
        return False


def _find_cycle(waits_for: Mapping[str, Iterable[str]], path: list[str], seen: set[str]) -> list[str] | None:
    """Extend `path` through the wait-for graph until it returns to its first cache. Returns None if there is no such
    cycle.
    """
    for successor in waits_for.get(path[-1], ()):
        if successor == path[0]:
            return [*path, successor]
        if successor not in seen:
            seen.add(successor)
            if cycle := _find_cycle(waits_for, [*path, successor], seen):
                return cycle
    return None
