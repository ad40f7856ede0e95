"""The runtime hosts one protocol, and gives it the guarantees of `rashomon.node.protocol`.

One thread runs the handlers, in turns. In each turn it takes the events from the mailbox, runs their handlers one after
another, syncs the journal once if anything was appended, and only then releases the messages and replies of the handlers
(group commit)::

    events  ->  handlers  ->  journal.sync()  ->  messages and replies leave

If a handler raises, or the journal can't be synced, the process ends before any further output leaves: protocols survive a
replica that is down, but not one that goes on in a wrong state.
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
from typing import Any, NamedTuple, TypedDict
from typing import Protocol as Interface

from rashomon.node.acts import ActLog
from rashomon.node.clock import SkewableClock, Timers
from rashomon.node.journal import Journal, JournalFailed
from rashomon.node.links import LinkCounters
from rashomon.node.machine import Machine, Operation
from rashomon.node.protocol import (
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

EXIT_BAD_INPUT = 3
EXIT_CORRUPT = 4
EXIT_HANDLER_RAISED = 5
EXIT_JOURNAL_FAILED = 6
EXIT_DAMAGED_ITSELF = 7
"""The journal can't be opened, and the replica itself had synced it like that: no other program has damaged it."""

MAILBOX_LIMIT = 20_000
TURN_LIMIT = 256
"""How many events one turn handles at most."""
OPEN_REQUESTS_LIMIT = 224
"""How many clients may wait at the same time: fewer than the server has threads, so that peers are always served."""
LONGEST_WAIT_SECONDS = 30.0
STOP_SECONDS = 5.0
IDLE_SECONDS = 60.0
"""How long a turn waits at most for an event."""

ADMINISTRATOR = "administrator"
"""The client of requests that a replica joins or leaves."""

log = logging.getLogger(__name__)

Crash = Callable[[int, str], None]
"""Ends the process at once. Arguments: the exit code, and a sentence for the log."""


def crash(code: int, sentence: str) -> None:
    """End the process at once: nothing that is still in memory is sent or written."""
    log.critical("%s", sentence)
    logging.shutdown()
    os._exit(code)


def is_change(request: Request) -> bool:
    """Whether the request is for a change of members, and not for the state machine: only then is its token below 0."""
    return request.token < 0


class Busy(Exception):
    """The replica can't take the request at present, and it certainly has no effect; the message is one sentence."""


class Outbound(Interface):
    """The sending end of a link: see `rashomon.node.links.Sender`."""

    def start(self) -> None: ...
    def send(self, message: bytes) -> None: ...
    def counters(self) -> LinkCounters: ...
    def close(self) -> None: ...


class HostStatus(TypedDict):
    """What the runtime reports of itself, beside the protocol's own status."""

    mailbox: int
    handled: int
    open_requests: int
    journal_bytes: int
    journal_records: int
    syncs: int
    role_seconds: float
    """How long the protocol has had its present role, leader and term."""
    links: dict[str, LinkCounters]


class Received(NamedTuple):
    """A peer's message in the mailbox."""

    sender: str
    message: Message


Event = Request | Received


class EventQueue:
    """A bounded queue of events that wait to be handled. All threads may put events in; one takes them out."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._changed = threading.Condition()
        self._events: deque[Event] = deque()
        self._woken = False

    def __len__(self) -> int:
        return len(self._events)

    def offer(self, events: Sequence[Event]) -> bool:
        """Put the events in, if there is room for all of them. Returns whether there was."""
        with self._changed:
            if len(self._events) + len(events) > self._limit:
                return False
            self._events.extend(events)
            self._changed.notify()
            return True

    def wake(self) -> None:
        """Make `take` return, also if there are no events."""
        with self._changed:
            self._woken = True
            self._changed.notify()

    def take(self, limit: int, timeout_seconds: float) -> list[Event]:
        """Wait for an event, then return up to `limit` events, oldest first. Returns none after the timeout or `wake`."""
        with self._changed:
            self._changed.wait_for(lambda: self._events or self._woken, timeout_seconds)
            self._woken = False
            return [self._events.popleft() for _ in range(min(limit, len(self._events)))]


class _Client:
    """A client that waits for the answer to one request."""

    def __init__(self) -> None:
        self.answered = threading.Event()
        self.answer: bytes | None = None


class _RuntimeIo(Io):
    """The protocol's `Io`. Everything is encoded at once, since the protocol may change its objects afterwards."""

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
        self._runtime = runtime

    def now(self) -> float:
        return self._runtime.clock.now()

    def send(self, peer: str, message: Message) -> None:
        if peer not in self.peers:
            raise ValueError(f"{self.id} has no peer {peer!r} to send to")
        runtime, text = self._runtime, encode(message)
        runtime.outgoing.append((peer, text))
        if runtime.acts is not None and (kind := str(message.get("type"))) not in runtime.protocol.background_messages:
            runtime.acts.send(peer, kind, text)

    def append(self, record: Record) -> None:
        self._runtime.journal.append(record)
        if self._runtime.acts is not None:
            self._runtime.acts.append(record)

    def compact(self, records: Sequence[Record]) -> None:
        self._runtime.journal.compact(records)
        if self._runtime.acts is not None:
            self._runtime.acts.compact(records)

    def reply(self, request: Request, outcome: Outcome) -> None:
        runtime = self._runtime
        runtime.answers.append((request.token, encode_outcome(outcome)))
        if runtime.acts is not None and not is_change(request):
            runtime.acts.reply(request, outcome, runtime.protocol.position())

    def set_timer(self, name: str, seconds: float) -> None:
        self._runtime.timers.set(name, seconds)

    def cancel_timer(self, name: str) -> None:
        self._runtime.timers.cancel(name)

    def log(self, text: str) -> None:
        log.info("%s", text)
        self._runtime.has_logged = True


class Runtime:
    """Hosts one protocol from `start` to `stop`.

    `journal` must be open, and `links` have a sender for each peer; the runtime closes all of them. `crash` must not return,
    except in tests: then the runtime handles nothing more.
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
        acts: ActLog | None = None,
        crash: Crash = crash,
        mailbox_limit: int = MAILBOX_LIMIT,
        open_requests_limit: int = OPEN_REQUESTS_LIMIT,
        parts: Mapping[str, str] | None = None,
        is_newcomer: bool = False,
    ) -> None:
        """`parts` has the replicas that are no plain servers. `is_newcomer`: see `Io.first_members`."""
        self.journal = journal
        self.clock = clock
        self.timers = Timers(clock)
        self.machine = machine
        self.acts = acts
        """Where the replica writes what it does; None if nobody judges it."""
        self.outgoing: list[tuple[str, bytes]] = []
        """Messages of this turn: peer and encoded message."""
        self.answers: list[tuple[int, bytes]] = []
        """Replies of this turn: token and encoded outcome."""
        self.has_logged = False
        """Whether the protocol has logged anything in this turn, as it does when its role changes."""
        self._role: tuple[str, str | None, str | int | None] | None = None
        self._role_since = time.monotonic()
        self._links = links
        self._crash = crash
        self._mailbox = EventQueue(mailbox_limit)
        self._open_requests_limit = open_requests_limit
        self._clients: dict[int, _Client] = {}
        self._clients_lock = threading.Lock()
        self._tokens = count(1)
        self._handled = 0
        self._handling = threading.Lock()
        """Held while handlers run: no other thread may use the protocol then."""
        self._stopping = False
        peers = tuple(sorted(links, key=replica_number))
        self.protocol = protocol(_RuntimeIo(self, id, peers, rng, parts or {}, is_newcomer), machine, options)
        self._thread = threading.Thread(target=self._work, name="handlers", daemon=True)

    def start(self, records: Sequence[Record]) -> None:
        """Let the protocol recover from the journal's records, then begin to handle events."""
        for link in self._links.values():
            link.start()
        if self._guarded(lambda: self._recover(records)):
            self._thread.start()

    def stop(self) -> None:
        """Handle no more events, answer waiting clients that the outcome is unknown, and close journal and links."""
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
            self._answer(token, unknown)
        for link in self._links.values():
            link.close()
        self.journal.close()
        if self.acts is not None:
            self.acts.close()

    def perform(self, client: str, sequence: int, operation: Operation, timeout_seconds: float) -> bytes:
        """Let the protocol execute an operation that the machine knows. Returns the encoded outcome.

        The outcome is `info` if there is no answer within `timeout_seconds`, or within 30 seconds. Raises `Busy`.
        """
        return self._perform(1, client, sequence, operation, timeout_seconds)

    def change_members(self, operation: Operation, timeout_seconds: float) -> bytes:
        """Ask for a change of members, as `Protocol.on_change` says. Returns the encoded outcome. Raises `Busy`."""
        return self._perform(-1, ADMINISTRATOR, 0, operation, timeout_seconds)

    def _perform(self, sign: int, client: str, sequence: int, operation: Operation, timeout_seconds: float) -> bytes:
        """The sign of the request's token says whether it is for the state machine, see `is_change`."""
        timeout_seconds = min(timeout_seconds, LONGEST_WAIT_SECONDS)
        waiting = _Client()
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
            waiting.answered.wait(timeout_seconds)
        finally:
            with self._clients_lock:
                self._clients.pop(token, None)
        if waiting.answer is not None:
            return waiting.answer
        return encode_outcome(Outcome.info(f"no answer within {timeout_seconds:g} s"))

    def deliver(self, sender: str, messages: Sequence[Message]) -> None:
        """Take messages of a peer. Raises `Busy`, and takes none of them then."""
        if not self._mailbox.offer([Received(sender, message) for message in messages]):
            raise Busy("the mailbox is full")

    def wake(self) -> None:
        """Look at the timers again. Must be called after the clock was set."""
        self._mailbox.wake()

    def protocol_status(self) -> Status:
        """The protocol's own status. Raises `Busy` if a handler runs for more than two seconds."""
        if not self._handling.acquire(timeout=2):
            raise Busy("a handler has been running for 2 s")
        try:
            return self.protocol.status()
        finally:
            self._handling.release()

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
            log.error("%s", traceback.format_exc())
            self._crash(EXIT_HANDLER_RAISED, f"a handler of the protocol raised {type(error).__name__}: {error}")
            return False
        return True

    def _recover(self, records: Sequence[Record]) -> None:
        if self.acts is not None:
            self.acts.note("start", records)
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
        # Bounded: a handler may set a timer that is due at once.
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
            if self.acts is not None:
                self.acts.request(event)
            self.protocol.on_request(event)
        else:
            self.protocol.on_message(event.sender, event.message)

    def _finish_turn(self) -> None:
        """Sync the journal, and only then release messages and replies."""
        if self.journal.dirty:
            self.journal.sync()
        if self.has_logged:
            self.has_logged = False
            status = self.protocol.status()
            if (role := (status["role"], status["leader"], status["term"])) != self._role:
                self._role, self._role_since = role, time.monotonic()
        if self.acts is not None:
            self.acts.end_turn()
        outgoing, self.outgoing = self.outgoing, []
        answers, self.answers = self.answers, []
        for peer, message in outgoing:
            self._links[peer].send(message)
        for token, outcome in answers:
            self._answer(token, outcome)

    def _answer(self, token: int, outcome: bytes) -> None:
        with self._clients_lock:
            waiting = self._clients.pop(token, None)
        if waiting is not None:
            waiting.answer = outcome
            waiting.answered.set()


def encode(value: Any) -> bytes:
    """The value as JSON text. Raises `TypeError` or `ValueError` if it isn't a JSON value."""
    return json.dumps(value, separators=(",", ":"), allow_nan=False).encode("ascii")


def encode_outcome(outcome: Outcome) -> bytes:
    """The body with which `/op` answers this outcome."""
    if outcome.type == "ok":
        return encode({"type": "ok", "result": outcome.result})
    return encode({"type": outcome.type, "error": outcome.error, "leader": outcome.leader})


def rng_for_incarnation(seed: int, id: str, incarnation: int) -> random.Random:
    """The random source of one incarnation of one replica. The same arguments give the same numbers."""
    return random.Random(f"{seed}/{id}/{incarnation}")
