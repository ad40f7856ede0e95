"""The cache on one replica, which runs its clients' transactions one at a time on cached copies of the items.

A cache that holds a lease can commit a transaction without contacting the server in two cases:

- The transaction is read-only and all its items are cached. The server would have invalidated any stale copy.
- With `write-back`, the cache owns every item that the transaction writes. The new versions go into the cache's own
  log.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Mapping
from typing import Any

from rashomon.node.protocol import Message, Outcome, Request
from rashomon.node.protocols.cached.channel import Channel
from rashomon.node.protocols.cached.client_log import Changes, ClientLog
from rashomon.node.protocols.cached.concurrency import Concurrency, Transaction
from rashomon.node.protocols.cached.items import INVALID, READ_LOCK, READ_ONLY, WRITABLE, WRITE_LOCK, WRITE_ONLY
from rashomon.node.protocols.cached.options import CachedOptions
from rashomon.node.protocols.cached.server import READ, WRITE
from rashomon.node.protocols.group import GroupHost

_MAX_BACKLOG = 200  # unacknowledged messages and commits; above this, transactions wait until they time out
_MAX_LOCAL_RESTARTS = 100


class Cache:
    def __init__(self, host: GroupHost, log: ClientLog, concurrency: Concurrency, options: CachedOptions) -> None:
        self.host = host
        self.io = host.io
        self.log = log
        self.concurrency = concurrency
        self.items = concurrency.items
        self.options = options
        self.channel: Channel | None = None
        self.lease_ends = -math.inf
        self.requests = 0
        self.queue: deque[Transaction] = deque()
        self.running: Transaction | None = None
        self.result: Any = None
        """The result of the running transaction, held until the server confirms the commit."""
        self.unanswered: dict[int, Transaction] = {}
        """The transactions whose clients have not received a reply yet, by request token."""
        self.callbacks: dict[str, str | None] = {}
        """The callbacks that are waiting for a lock to be released. Maps each key to the access mode that the cache may
        keep.
        """

    def has_lease(self) -> bool:
        return not self.log.own.is_sealed and (self.io.now() < self.lease_ends or not self.options.has_leases)

    # ---- transactions

    def on_request(self, request: Request) -> None:
        transaction = Transaction(request, self.io.now() + self.options.answer_seconds)
        self.unanswered[request.token] = transaction
        self.queue.append(transaction)
        self._run()

    def _run(self) -> None:
        """Run queued transactions until the queue is empty or a transaction has to wait."""
        while self.channel and (self.running or self.queue):
            if not self.running and self.channel.backlog + self.log.backlog > _MAX_BACKLOG:
                return
            transaction = self.running = self.running or self._next_in_queue()
            if transaction.pending_request:
                return
            if missing := self.concurrency.read(transaction):
                self._send_request(transaction, {"type": "want", "items": missing})
                return
            result, changes = self._execute(transaction)
            if changes and not (self.options.writes_back and all(self.items.state(key) in WRITABLE for key in changes)):
                self._request_commit(transaction, result, changes)
            elif self.has_lease():
                self._commit_locally(transaction, result, changes)
            else:
                return

    def _next_in_queue(self) -> Transaction:
        """Dequeue the oldest transaction, or the newest if the cache is overloaded.

        Under overload, first-in first-out order would run every transaction only after its client had timed out.
        """
        waited = self.io.now() + self.options.answer_seconds - self.queue[0].deadline
        return self.queue.pop() if waited > self.options.retry_seconds else self.queue.popleft()

    def _execute(self, transaction: Transaction) -> tuple[Any, Changes]:
        """Execute a transaction that has read all its items. Returns its result and the new versions of the items it
        wrote.
        """
        machine = self.host.machine
        machine.restore({key: value for key, (_, value) in transaction.read.items()})
        result = machine.apply(transaction.request.operation)
        values = machine.snapshot()
        written = [key for key, mode in transaction.steps if mode == WRITE]
        return result, {key: [self._next_version(transaction.read[key][0]), values.get(key)] for key in written}

    def _next_version(self, version: int) -> int:
        return version + 1

    def _request_commit(self, transaction: Transaction, result: Any, changes: Changes) -> None:
        """Send a `commit` request with the versions that the transaction read and the keys that it writes.

        The request also contains the new values, except with `write-back`. In that case the server responds with a
        `grant`, and the cache commits locally.
        """
        versions = {key: version for key, (version, _) in transaction.read.items()}
        message = {"type": "commit", "read": versions, "written": list(changes)}
        transaction.is_validated = True
        if not self.options.writes_back:
            message["changes"] = changes
            self.result = result
            transaction.may_be_committed = True
        self._send_request(transaction, message)

    def _commit_locally(self, transaction: Transaction, result: Any, changes: Changes) -> None:
        transaction.may_be_committed = bool(changes)
        self.items.copies.update(changes)
        self.items.changed.update(changes)
        self.log.append(changes, lambda: self._reply(transaction, Outcome.ok(result)))
        self._finish(transaction)

    def _reply(self, transaction: Transaction, outcome: Outcome) -> None:
        if self.unanswered.pop(transaction.request.token, None):
            self.io.reply(transaction.request, outcome)

    def _end_attempt(self, transaction: Transaction) -> None:
        self.concurrency.end(transaction)
        transaction.pending_request = 0
        transaction.is_validated = False
        callbacks, self.callbacks = self.callbacks, {}
        self._release(callbacks)
        if self.options.cache == "none":
            self.items.clear()

    def _finish(self, transaction: Transaction) -> None:
        self._end_attempt(transaction)
        self.running = None

    def _restart(self, transaction: Transaction, reason: str) -> None:
        self._end_attempt(transaction)
        transaction.restarts += 1
        transaction.may_be_committed = False
        if transaction.request.token in self.unanswered:
            self.io.log(f"restarts the transaction of {transaction.request.client}: {reason}")
        else:
            self.running = None

    # ---- the session with the server

    def _send_request(self, transaction: Transaction, message: Message) -> None:
        self.requests += 1
        transaction.pending_request = self.requests
        self._send({**message, "request": self.requests})

    def _send(self, message: Message) -> None:
        """Send a message to the server once all earlier commits are durable, because the message may reveal them."""
        if channel := self.channel:
            self.log.when_stored(lambda: channel.send(message))

    def on_poll(self, server: str, term: int, life: int) -> None:
        """Start a session with a server that has polled this cache, and report which items the cache holds."""
        before = self.channel
        if life < self.log.own.life or (before and [term, life] <= before.session[:2]):
            return
        self.channel = Channel(self.host, server, [term, life, self.host.starts])
        self.callbacks = {}
        if self.running and self.running.may_be_committed:
            self._give_up_commit(self.running)
        elif self.running:
            self._restart(self.running, f"a new session with {server} has begun")
        if before and before.session[1] < life:
            self._lose_items()
        self.log.begin(life)
        holds = {key: WRITE if state in WRITABLE else READ for key, state in self.items.states.items()}
        # Send the whole log, because an earlier server may have crashed before it stored an item that this cache had
        # released.
        self._send({"type": "holds", "items": holds, "changes": dict(self.log.own.changes)})
        self._run()

    def _give_up_commit(self, transaction: Transaction) -> None:
        """Handle a session that ended during a commit. The outcome is unknown, so the copies of the written items may
        be stale.
        """
        self._reply(transaction, Outcome.info("the session with the server has ended during the commit"))
        self._finish(transaction)
        for key, mode in transaction.steps:
            if mode == WRITE:
                self.items.move(key, INVALID)

    def _lose_items(self) -> None:
        self.io.log(f"invalidates {len(self.items.states)} items, because its lease had expired")
        self.items.clear()

    def on_message(self, message: Message) -> None:
        if self.channel is None or message["session"] != self.channel.session:
            return
        for received in self.channel.receive(message):
            if received["type"] == "lease":
                self.lease_ends = max(self.lease_ends, received["since"] + received["seconds"])
            elif received["type"] == "callback":
                self._on_callback(received["items"])
            else:
                self._on_response(received)
            self._run()  # before the next message, which may call back the items that this message granted

    def _on_response(self, message: Message) -> None:
        transaction = self.running if self.running and self.running.pending_request == message["request"] else None
        if transaction or self.options.cache != "none":
            self._take(message.get("items", {}))
        if transaction is None:
            return
        match message["type"]:
            case "grant":
                transaction.pending_request = 0
                transaction.is_validated = False
            case "committed":
                self._reply(transaction, Outcome.ok(self.result))
                self._finish(transaction)
            case "conflict" if self._is_spinning(transaction):
                self._reply(
                    transaction, Outcome.fail(f"the copy of {message['key']} is still stale after many restarts")
                )
                self._finish(transaction)
            case "conflict":
                self._restart(transaction, f"the server has a newer version of {message['key']}")
            case "deadlock":
                self._restart(transaction, "deadlock")
            case "timeout":
                self._reply(transaction, Outcome.fail(message["why"]))
                self._finish(transaction)

    def _is_spinning(self, transaction: Transaction) -> bool:
        """Return whether a transaction keeps conflicting with a server on this replica, which only a bug causes.

        That server responds within the same handler, so no timer could end the restarts.
        """
        is_local = self.channel is not None and self.channel.peer == self.io.id
        return is_local and transaction.restarts >= _MAX_LOCAL_RESTARTS

    def _take(self, items: Mapping[str, list[Any]]) -> None:
        for key, (mode, *copy) in items.items():
            state = self.items.state(key)
            if not (self.options.writes_back and state in WRITABLE):  # otherwise the server's copy may be older
                self.items.copies[key] = copy
            if mode == WRITE and state not in WRITABLE:
                self.items.move(key, WRITE_LOCK if state == READ_LOCK else WRITE_ONLY)
            elif state == INVALID:
                self.items.move(key, READ_ONLY)

    def _on_callback(self, items: Mapping[str, str | None]) -> None:
        locked = {key: keeps for key, keeps in items.items() if self.concurrency.is_locked(key)}
        if locked:
            self.callbacks.update(locked)
            self._send(
                {"type": "locked", "keys": list(locked), "request": self.running and self.running.pending_request}
            )
        self._release({key: keeps for key, keeps in items.items() if key not in locked})
        for key, keeps in items.items():
            if self.running and keeps is None and self.concurrency.is_aborted(self.running, key):
                self._restart(self.running, f"its copy of {key} was invalidated")

    def _release(self, items: Mapping[str, str | None]) -> None:
        if not items:
            return
        changes = {key: self.items.copies[key] for key in items if key in self.items.changed}
        kept = {key: keeps if key in self.items.states else None for key, keeps in items.items()}
        for key, keeps in kept.items():
            self.items.move(key, READ_ONLY if keeps else INVALID)
        self._send({"type": "released", "items": kept, "changes": changes})

    # ---- time

    def tick(self) -> None:
        now = self.io.now()
        # A sealed cache stays silent until the server starts its next incarnation.
        if self.channel and not self.log.own.is_sealed:
            self.channel.send_once({"type": "renew", "at": now})
            self.channel.retransmit(self.options.retry_seconds)
        while self.unanswered and (transaction := next(iter(self.unanswered.values()))).deadline <= now:
            self._expire(transaction)
        self._run()

    def _expire(self, transaction: Transaction) -> None:
        if transaction.may_be_committed:
            committer = "the log of the cache" if self.options.writes_back else "the server"
            self._reply(transaction, Outcome.info(f"{committer} hasn't confirmed the commit"))
            return
        if self.channel is None:
            reason = "no server has asked this cache what it holds"
        elif not self.has_lease():
            reason = "the cache has no lease"
        else:
            reason = f"the cache is still waiting for {'its log' if self.log.backlog else self.channel.peer}"
        self._reply(transaction, Outcome.fail(reason))
        if transaction is self.running:
            self._finish(transaction)
        elif self.queue and self.queue[0] is transaction:
            self.queue.popleft()
