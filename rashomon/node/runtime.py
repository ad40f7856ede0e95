"""Runs a protocol in a real replica, with the guarantees that `rashomon.node.protocol` describes.

One thread runs the event loop. Each iteration, called a turn, takes events from the mailbox and runs their handlers in
order. It then syncs the journal once, if any record was appended. Only then does it release the handlers' messages and
replies (group commit)::

    events  ->  handlers  ->  journal.sync()  ->  messages and replies leave

If a handler raises an exception or a sync fails, the process exits before it releases any more output. Protocols
tolerate a crashed replica, but not a replica that continues in an inconsistent state.
"""

from __future__ import annotations

import json
import logging
import os
import random
import threading
import time
import traceback
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from itertools import count
from typing import NamedTuple, NoReturn, TypedDict
from typing import Protocol as Interface

from rashomon.node.action_log import ActionLog
from rashomon.node.clock import SkewableClock, Timers
from rashomon.node.journal import Journal, JournalFailed, encode
from rashomon.node.links import LinkCounters
from rashomon.node.machine import Machine, Operation
from rashomon.node.protocol import (
    ADMINISTRATOR,
    SERVER,
    Io,
    Message,
    Outcome,
    Protocol,
    ProtocolOptions,
    Record,
    Request,
    Status,
    replica_number,
)
from rashomon.node.protocol_checks import ProtocolError, checked_status, explain_exception, status_warning

EXIT_BAD_INPUT = 3
EXIT_CORRUPT = 4
EXIT_HANDLER_RAISED = 5
EXIT_JOURNAL_FAILED = 6
EXIT_SELF_CORRUPTED = 7
"""The exit code for a journal that was already corrupt when the replica synced it, so the replica itself is to blame."""

MAILBOX_LIMIT = 20_000
TURN_LIMIT = 256
"""The maximum number of requests and messages that one iteration of the event loop handles. The same limit applies
separately to expired timers.
"""
PENDING_REQUESTS_LIMIT = 224
"""The maximum number of pending client requests. It is below the server's thread count, so peers always get a thread."""
MAX_WAIT_SECONDS = 30.0
STOP_SECONDS = 5.0
FIRST_STATUS_SECONDS = 5.0
IDLE_SECONDS = 60.0
"""The maximum time that the event loop waits for an event."""


log = logging.getLogger(__name__)

Crash = Callable[[int, str], None]
"""The type of a function that ends the process immediately. It takes the exit code and a message for the log."""


def crash(code: int, message: str) -> None:
    """Log the message and end the process immediately, without sending or writing anything that is still in memory."""
    log.critical("%s", message)
    logging.shutdown()
    os._exit(code)


def is_change(request: Request) -> bool:
    """Return whether the request is a membership change. Only those requests have a negative token."""
    return request.token < 0


class Busy(Exception):
    """The replica cannot accept a request right now. The request certainly has no effect."""


class Outbound(Interface):
    """The sending end of a link: see `rashomon.node.links.Sender`."""

    def start(self) -> None: ...
    def send(self, message: bytes) -> None: ...
    def counters(self) -> LinkCounters: ...
    def close(self) -> None: ...


class HostStatus(TypedDict):
    """The runtime's own statistics, which `GET /status` reports in addition to the protocol's status."""

    mailbox: int
    handled: int
    open_requests: int
    journal_bytes: int
    journal_records: int
    syncs: int
    role_seconds: float
    """The time since the protocol's role, leader or term last changed. A change is noticed only when the protocol
    writes a log line.
    """
    links: dict[str, LinkCounters]


class _PendingRequest:
    """A client request that is waiting for the protocol's reply."""

    def __init__(self) -> None:
        self.replied = threading.Event()
        self.reply: bytes | None = None


class _RuntimeIo(Io):
    """The `Io` of a real replica. It encodes every value immediately, because the protocol may modify the object later."""

    def __init__(
        self,
        runtime: Runtime,
        id: str,
        peers: tuple[str, ...],
        rng: random.Random,
        parts: Mapping[str, str],
        is_newcomer: bool,
    ) -> None:
        self.id = id
        self.peers = peers
        self.random = rng
        self.parts = {replica: parts.get(replica, SERVER) for replica in self.replicas}
        if is_newcomer:
            self.first_members = ()
        self.records_states = runtime.action_log is not None
        self._runtime = runtime

    def now(self) -> float:
        return self._runtime.clock.now()

    def send(self, peer: str, message: Message) -> None:
        if peer not in self.peers:
            raise ValueError(f"{self.id} has no peer {peer!r} to send to")
        if not isinstance(message, dict):  # the peer would reject it, together with all other messages of its batch
            raise TypeError("a message must be a dict")
        runtime = self._runtime
        text = encode(message)
        runtime.outgoing.append((peer, text))
        if (
            runtime.action_log is not None
            and (kind := str(message.get("type"))) not in runtime.protocol.background_messages
        ):
            runtime.action_log.send(peer, kind, text)

    def append(self, record: Record) -> None:
        self._runtime.journal.append(record)
        if self._runtime.action_log is not None:
            self._runtime.action_log.append(record)

    def compact(self, records: Sequence[Record]) -> None:
        self._runtime.journal.compact(records)
        if self._runtime.action_log is not None:
            self._runtime.action_log.compact(records)

    def reply(self, request: Request, outcome: Outcome) -> None:
        runtime = self._runtime
        runtime.replies.append((request.token, encode_outcome(outcome)))
        if runtime.action_log is not None and not is_change(request):
            runtime.action_log.reply(request, outcome, runtime.protocol.position())

    def set_timer(self, name: str, seconds: float) -> None:
        self._runtime.timers.set(name, seconds)

    def cancel_timer(self, name: str) -> None:
        self._runtime.timers.cancel(name)

    def log(self, text: str) -> None:
        log.info("%s", text)
        self._runtime.has_logged = True
        if self._runtime.action_log is not None:
            self._runtime.action_log.note("log", str(text))

    def state_changed(self, subject: str, before: str, after: str) -> None:
        if self._runtime.action_log is not None:
            self._runtime.action_log.note(
                "state", {"subject": str(subject), "before": str(before), "after": str(after)}
            )


class Runtime:
    """Runs one protocol instance from `start` until `stop`.

    `journal` must be open, and `links` must have a sender for each peer. The runtime closes all of them when it stops.
    `crash` normally ends the process. If it returns, as it does in tests, the runtime handles no more events.
    """

    def __init__(
        self,
        id: str,
        protocol: type[Protocol],
        options: ProtocolOptions,
        machine: Machine,
        *,
        journal: Journal,
        links: Mapping[str, Outbound],
        clock: SkewableClock,
        rng: random.Random,
        action_log: ActionLog | None = None,
        crash: Crash = crash,
        mailbox_limit: int = MAILBOX_LIMIT,
        open_requests_limit: int = PENDING_REQUESTS_LIMIT,
        parts: Mapping[str, str] | None = None,
        is_newcomer: bool = False,
    ) -> None:
        """`parts` gives the purpose of each replica that is not a plain server. `is_newcomer` makes `Io.first_members`
        empty.
        """
        self.journal = journal
        self.clock = clock
        self.timers = Timers(clock)
        self.machine = machine
        self.action_log = action_log
        """The log of the replica's actions, or None if this run does not check invariants."""
        self.outgoing: list[tuple[str, bytes]] = []
        """The messages to send after the next sync, as (peer, encoded message) pairs."""
        self.replies: list[tuple[int, bytes]] = []
        """The replies to release after the next sync, as (request token, encoded outcome) pairs."""
        self.has_logged = False
        """Whether the protocol wrote a log line in this iteration of the event loop, which hints that its role may have
        changed.
        """
        self._role: tuple[str, str | None, str | int | None] | None = None
        self._role_since = time.monotonic()
        self._links = links
        self._crash = crash
        self._mailbox = EventQueue(mailbox_limit)
        self._open_requests_limit = open_requests_limit
        self._clients: dict[int, _PendingRequest] = {}
        self._clients_lock = threading.Lock()
        self._tokens = count(1)
        self._handled = 0
        self._handling = threading.Lock()
        """The lock that gives one thread at a time access to the protocol. It is held while handlers run."""
        self._stopping = False
        peers = tuple(sorted(links, key=replica_number))
        self._has_reported_status = False
        self._status_error: str | None = None
        """The most recently logged problem with the protocol's status."""
        self._created_at = time.monotonic()
        try:
            self.protocol = protocol(_RuntimeIo(self, id, peers, rng, parts or {}, is_newcomer), machine, options)
        except Exception as error:
            self._crash_on_exception(explain_exception(protocol, None, error))
            raise
        self._thread = threading.Thread(target=self._work, name="handlers", daemon=True)

    def start(self, records: Sequence[Record]) -> None:
        """Let the protocol recover from the journal's records, then begin to handle events."""
        for link in self._links.values():
            link.start()
        if self._guarded(lambda: self._recover(records)):
            self._thread.start()

    def stop(self) -> None:
        """Stop handling events, reply `info` to all waiting clients, and close the journal and the links."""
        self._stopping = True
        self._mailbox.wake()
        if self._thread.is_alive():
            self._thread.join(STOP_SECONDS)
            if self._thread.is_alive():
                self._crash(
                    EXIT_HANDLER_RAISED, f"a handler has been running for {STOP_SECONDS} s and can't be stopped"
                )
        with self._clients_lock:
            waiting = list(self._clients)
        unknown = encode_outcome(Outcome.info("the replica stopped before it had an answer"))
        for token in waiting:
            self._complete_request(token, unknown)
        for link in self._links.values():
            link.close()
        self.journal.close()
        if self.action_log is not None:
            self.action_log.close()

    def perform(self, client: str, sequence: int, operation: Operation, timeout_seconds: float) -> bytes:
        """Submit a validated operation to the protocol and wait for the reply. Returns the encoded outcome.

        The outcome is `info` if no reply arrives within `timeout_seconds`, which is capped at 30 seconds. Raises `Busy`
        if the replica cannot accept the request.
        """
        return self._perform(1, client, sequence, operation, timeout_seconds)

    def change_members(self, operation: Operation, timeout_seconds: float) -> bytes:
        """Submit a membership change to `Protocol.on_change`, and return the encoded outcome. Can raise `Busy`."""
        return self._perform(-1, ADMINISTRATOR, 0, operation, timeout_seconds)

    def _perform(self, sign: int, client: str, sequence: int, operation: Operation, timeout_seconds: float) -> bytes:
        """Queue a request and wait for its reply. `sign` is the sign of the token: -1 marks a membership change."""
        timeout_seconds = min(timeout_seconds, MAX_WAIT_SECONDS)
        waiting = _PendingRequest()
        with self._clients_lock:
            if self._stopping:
                raise Busy("the replica is stopping")
            if len(self._clients) >= self._open_requests_limit:
                raise Busy(f"{self._open_requests_limit} requests are open already")
            token = sign * next(self._tokens)
            self._clients[token] = waiting
        try:
            if not self._mailbox.offer([Request(client, sequence, operation, token)]):
                raise Busy("the mailbox is full")
            waiting.replied.wait(timeout_seconds)
        finally:
            with self._clients_lock:
                self._clients.pop(token, None)
        if waiting.reply is not None:
            return waiting.reply
        return encode_outcome(Outcome.info(f"no answer within {timeout_seconds:g} s"))

    def deliver(self, sender: str, messages: Sequence[Message]) -> None:
        """Queue messages from a peer. If the mailbox has no room for all of them, queues none and raises `Busy`."""
        if not self._mailbox.offer([Received(sender, message) for message in messages]):
            raise Busy("the mailbox is full")

    def wake(self) -> None:
        """Wake the event loop so that it recomputes when the next timer is due. Call this after changing the clock."""
        self._mailbox.wake()

    def protocol_status(self) -> Status:
        """Return a copy of the protocol's status. Raises `Busy` if the status is unusable, or if running handlers block
        access to the protocol for over two seconds.

        A replica that has no usable status within `FIRST_STATUS_SECONDS` exits, because its cluster could never start.
        """
        if not self._handling.acquire(timeout=2):
            raise Busy("a handler has been running for 2 s")
        try:
            status = checked_status(self.protocol, _raise_protocol_error, lambda status: json.loads(encode(status)))
            if not self._has_reported_status:
                self._has_reported_status = True
                self._log_status_problem(status_warning(type(self.protocol), status))
            return status
        except ProtocolError as error:
            if not self._has_reported_status and time.monotonic() - self._created_at > FIRST_STATUS_SECONDS:
                self._crash(EXIT_HANDLER_RAISED, str(error))
            self._log_status_problem(str(error))
            raise Busy(str(error)) from error
        finally:
            self._handling.release()

    def _log_status_problem(self, message: str | None) -> None:
        if message not in (None, self._status_error):
            self._status_error = message
            log.warning("warning: %s", message)

    def host_status(self) -> HostStatus:
        return HostStatus(
            mailbox=len(self._mailbox),
            handled=self._handled,
            open_requests=len(self._clients),
            journal_bytes=self.journal.size_bytes,
            journal_records=self.journal.record_count,
            syncs=self.journal.syncs,
            role_seconds=round(time.monotonic() - self._role_since, 4),
            links={peer: link.counters() for peer, link in self._links.items()},
        )

    def _work(self) -> None:
        while not self._stopping and self._guarded(self._turn):
            pass

    def _guarded(self, step: Callable[[], None]) -> bool:
        """Run a step, and end the process if it raises. Returns whether it succeeded."""
        try:
            step()
        except JournalFailed as failure:
            self._crash(EXIT_JOURNAL_FAILED, str(failure))
            return False
        except Exception as error:
            self._crash_on_exception(explain_exception(type(self.protocol), self.protocol, error))
            return False
        return True

    def _crash_on_exception(self, message: str) -> None:
        """End the process because of the exception that is being handled.

        The message is logged before and after the traceback, because the harness quotes the first error of a replica that
        fails to start, and the last line of a replica that crashes later.
        """
        log.error("error: %s\n%s", message, traceback.format_exc())
        self._crash(EXIT_HANDLER_RAISED, message)

    def _recover(self, records: Sequence[Record]) -> None:
        if self.action_log is not None:
            self.action_log.note("start", records)
        with self._handling:
            self.protocol.recover(records)
        self._finish_turn()

    def _turn(self) -> None:
        due_seconds = self.timers.true_seconds_until_due()
        events = self._mailbox.take(TURN_LIMIT, IDLE_SECONDS if due_seconds is None else min(due_seconds, IDLE_SECONDS))
        if self._stopping:
            return
        with self._handling:
            self._handle_timers()
            for event in events:
                self._handle(event)
        self._finish_turn()

    def _handle_timers(self) -> None:
        # The loop is bounded because a handler may set a timer that is due immediately.
        for _ in range(TURN_LIMIT):
            name = self.timers.pop_due()
            if name is None:
                return
            self._handled += 1
            self.protocol.on_timer(name)

    def _handle(self, event: Event) -> None:
        self._handled += 1
        if isinstance(event, Request) and is_change(event):
            self.protocol.on_change(event)
        elif isinstance(event, Request):
            if self.action_log is not None:
                self.action_log.request(event)
            self.protocol.on_request(event)
        else:
            self.protocol.on_message(event.sender, event.message)

    def _finish_turn(self) -> None:
        """Sync the journal, and only then release messages and replies."""
        if self.journal.dirty:
            self.journal.sync()
        if self.has_logged:
            self.has_logged = False
            status = checked_status(self.protocol, _raise_protocol_error)
            if (role := (status["role"], status["leader"], status["term"])) != self._role:
                self._role = role
                self._role_since = time.monotonic()
        if self.action_log is not None:
            self.action_log.flush()
        outgoing, self.outgoing = self.outgoing, []
        replies, self.replies = self.replies, []
        for peer, message in outgoing:
            self._links[peer].send(message)
        for token, outcome in replies:
            self._complete_request(token, outcome)

    def _complete_request(self, token: int, outcome: bytes) -> None:
        with self._clients_lock:
            waiting = self._clients.pop(token, None)
        if waiting is not None:
            waiting.reply = outcome
            waiting.replied.set()


def _raise_protocol_error(message: str) -> NoReturn:
    raise ProtocolError(message)


def encode_outcome(outcome: Outcome) -> bytes:
    """Encode an outcome as the response body of `POST /op`."""
    if outcome.type == "ok":
        return encode({"type": "ok", "result": outcome.result})
    if outcome.type not in ("fail", "info"):
        raise ValueError(f"{outcome.type!r} is not a type of outcome")
    return encode({"type": outcome.type, "error": outcome.error, "leader": outcome.leader})


def rng_for_incarnation(seed: int, id: str, incarnation: int) -> random.Random:
    """Return the random generator for one incarnation of a replica. The same arguments give the same random numbers."""
    return random.Random(f"{seed}/{id}/{incarnation}")


class Received(NamedTuple):
    """A peer's message in the mailbox."""

    sender: str
    message: Message


Event = Request | Received


class EventQueue:
    """A bounded queue of events that wait to be handled. Any thread may add events, and one thread takes them."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._changed = threading.Condition()
        self._events: deque[Event] = deque()
        self._woken = False

    def __len__(self) -> int:
        return len(self._events)

    def offer(self, events: Sequence[Event]) -> bool:
        """Add all the events if there is room for them, or else add none. Returns whether they were added."""
        with self._changed:
            if len(self._events) + len(events) > self._limit:
                return False
            self._events.extend(events)
            self._changed.notify()
            return True

    def wake(self) -> None:
        """Make `take` return even if the queue is empty."""
        with self._changed:
            self._woken = True
            self._changed.notify()

    def take(self, limit: int, timeout_seconds: float) -> list[Event]:
        """Wait for events and return up to `limit` of them, oldest first. The list may be empty after a timeout or `wake`."""
        with self._changed:
            self._changed.wait_for(lambda: self._events or self._woken, timeout_seconds)
            self._woken = False
            return [self._events.popleft() for _ in range(min(limit, len(self._events)))]
