"""One replica of a simulated cluster. It runs a protocol with the same guarantees as `rashomon.node.runtime`.

A replica works in turns, which are the iterations of its event loop:

    handle timers and messages  ->  sync the journal  ->  send messages and replies
    (takes no virtual time)         (takes virtual time; arriving messages wait for the next turn)

A kill during the sync loses the turn's messages, replies and records. As on a real disk, some or all of the records may
nevertheless have been written.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Literal, NamedTuple

from rashomon.faults.cluster import CLIENT, Link, Mode, ReplicaState
from rashomon.faults.randomness import random_share_for, rng_for
from rashomon.harness.invariants.monitor import RECOVERED, RecordedAction
from rashomon.harness.systems.death import Death
from rashomon.node.codec import copy, decode, encode
from rashomon.node.describe import describe_operation, describe_value
from rashomon.node.machine import Operation
from rashomon.node.protocol import ADMINISTRATOR, Io, Message, Outcome, Protocol, Record, Request, Status
from rashomon.node.protocol_checks import checked_observations, checked_status, explain_exception, status_warning
from rashomon.node.protocols.client_table import ClientTable
from rashomon.node.runtime import (
    MAILBOX_LIMIT,
    TURN_LIMIT,
    encode_outcome,
    is_change,
    rng_for_incarnation,
)
from rashomon.simulation.simulator.clock import VirtualClock
from rashomon.simulation.simulator.disk import SyncFailed, VirtualDisk
from rashomon.simulation.simulator.event_loop import MILLISECOND, SECOND
from rashomon.simulation.simulator.isolated_copy import replies_when_isolated, reply_from_stale_messages
from rashomon.simulation.simulator.world import World

CONNECTION_CLOSED = Outcome.info("connection closed before the answer")

_RESET_RESPONSE = Mode.RESET_RESPONSE  # cached, because looking up an enum member is slow
_OK = encode({"type": "ok"})[:-1]  # the prefix of every encoded `ok` outcome

READS_USE_FRESH_MESSAGES = "a read is answered only from what was learned after it came"

_LAST_MESSAGES = 30
_NEVER = float("inf")

OnOutcome = Callable[[Outcome], None]

Written = Literal["nothing", "some", "all"]
"""How many records a sync has written when a kill interrupts it. With `all`, some pending messages may also have been
sent.
"""


class WaitingClient(NamedTuple):
    """A client that is waiting for the reply to its request."""

    client: str
    on_outcome: OnOutcome


class ReplicaIo(Io):
    """The `Io` of a simulated replica, for one incarnation. It encodes every message, record and reply immediately."""

    def __init__(self, replica: SimulatedReplica) -> None:
        self.id = replica.id
        self.peers = replica.peers
        self.parts = replica.world.parts
        if replica.is_newcomer:
            self.first_members = ()
        self.random = rng_for_incarnation(replica.world.seed, replica.id, replica.incarnation)
        self.records_states = replica.trace is not None
        self._replica = replica
        self.now = replica.clock.now  # type: ignore[method-assign]  # called so often that one call less is noticeable

    def now(self) -> float:
        return self._replica.clock.now()

    def send(self, peer: str, message: Message) -> None:
        if peer not in self.peers:
            raise ValueError(f"{self.id} has no peer {peer!r} to send to")
        replica = self._replica
        kind = str(message.get("type", "message"))
        text = encode(message)
        replica.outgoing.append((peer, kind, text))
        if kind in replica.checked_messages:
            replica.actions.append(("send", peer, text, kind))

    def append(self, record: Record) -> None:
        replica = self._replica
        text = replica.disk.append(record)
        if replica.checks_records:
            replica.actions.append(("append", "", text, None))
        if replica.world.on_replica_event is not None:
            replica.world.on_replica_event("append", str(record.get("type", "record")), self.id, self.id, text)
        if replica.trace is not None:
            replica.add_step("append", record=record)

    def compact(self, records: Sequence[Record]) -> None:
        texts = self._replica.disk.compact(records)
        if self._replica.checks_records:
            self._replica.actions.append(("compact", "", texts, None))
        self._replica.world.network.deliver_old_copies(self.id)
        if self._replica.world.on_replica_event is not None:
            self._replica.world.on_replica_event("compact", "", self.id, self.id, b"")
        if self._replica.trace is not None:
            self._replica.add_step("compact", records=list(records))

    def reply(self, request: Request, outcome: Outcome) -> None:
        replica = self._replica
        replica.replies.append((request, encode_outcome(outcome)))
        if is_change(request):
            return
        position = None if replica.protocol is None else replica.protocol.position()
        replica.actions.append(("reply", "", request, (outcome, position)))

    def set_timer(self, name: str, seconds: float) -> None:
        self._replica.set_timer(name, seconds)

    def cancel_timer(self, name: str) -> None:
        self._replica.timers.pop(name, None)

    def log(self, text: str) -> None:
        self._replica.log(str(text))

    def state_changed(self, subject: str, before: str, after: str) -> None:
        self._replica.add_step("state", subject=str(subject), before=str(before), after=str(after))


class SilentIo(ReplicaIo):
    """An `Io` that discards all output. It is used to test whether a protocol can recover from a compacted journal."""

    def _discard(self, *_: Any, **__: Any) -> None: ...

    send = append = compact = reply = set_timer = cancel_timer = log = state_changed = _discard


class SimulatedReplica:
    """A simulated replica: its protocol instance (while it is up), its disk, its clock and its mailbox."""

    def __init__(self, world: World, name: str, hosts: Mapping[str, SimulatedReplica]) -> None:
        """`hosts` must hold all replicas of the cluster by the time the first one starts."""
        self.world = world
        self.id = name
        self.peers = tuple(peer for peer in world.parts if peer != name)
        self._hosts = hosts
        self.trace = world.trace
        self.disk = VirtualDisk()
        self.clock = VirtualClock(world.loop)
        self.protocol: Protocol | None = None
        """The running protocol instance, or None while the replica is down."""
        self.incarnation = 0
        """How many times the replica was started."""
        self.is_newcomer = False
        """Whether the replica lost its disk in a cluster with membership changes, and so must rejoin as a new member."""
        self.paused = False
        self.handled = 0
        """How many messages and timers the replica has handled."""
        self.log_lines: list[tuple[int, str]] = []
        """The replica's log, as (virtual time, text) pairs. The times count from the start of the cluster's setup."""
        self.role: tuple[str, str | None, str | int | None] | None = None
        """The role, leader and term that the protocol last reported."""
        self.role_since_ns = 0
        """The virtual time at which the role, leader or term last changed."""
        self._traces_roles = world.traces_roles
        self._traced_role: str | None = None
        self._has_logged = False
        """Whether the protocol wrote a log line since its last sync, which hints that its role may have changed."""
        self.deaths: list[Death] = []
        """A record of each exit of this replica that was not a kill, such as after an exception or a failed sync."""
        self.outgoing: list[tuple[str, str, bytes]] = []
        """The messages to send after the next sync, as (peer, message type, encoded message)."""
        self.replies: list[tuple[Request, bytes]] = []
        """The replies to release after the next sync, as (request, encoded outcome)."""
        self.actions: list[RecordedAction] = []
        """The replica's actions since its last sync, limited to the kinds of action that invariants check."""
        self._compactions = 0
        """The disk's count of compactions as of the last sync."""
        self.checks_records = world.monitor.checks_records
        self.checked_messages = world.monitor.messages
        self._checked_received_messages = world.monitor.received_messages
        self.timers: dict[str, tuple[float, int, str]] = {}
        """Maps each timer's name to (expiry time on the replica's clock, unique timer ID, name)."""
        self._timer_number = 0
        self._next_due = _NEVER
        """A lower bound on the next timer's expiry time, on the replica's clock."""
        self._heard_at: dict[str, float] = {}
        """Maps each peer to the time, on the replica's clock, at which this incarnation last handled a message from it."""
        self._started_at = 0.0
        self._elapsed_offset_seconds = 0.0
        self._turn_began = 0.0
        """The value of `elapsed_seconds` when the replica began to handle its current batch of events."""
        self._mailbox: deque[tuple[str | None, Any, float]] = deque()
        """The queued events, as (sender, message, send time on this replica's clock). For a client request, the sender
        is None.
        """
        self._last_messages: deque[tuple[str, bytes]] = deque(maxlen=_LAST_MESSAGES)
        """The most recently handled messages, with their senders. They are replayed to an isolated copy to test for
        stale reads.
        """
        self._waiting_clients: dict[int, WaitingClient] = {}
        self._syncing = False
        self._synced_while_paused = False
        self._sync_times = rng_for(world.seed, "sync", name)
        self._links = {peer: world.network.requests[Link(name, peer)] for peer in self.peers}
        self.client_requests = world.network.requests[Link(CLIENT, name)]
        self._client_responses = world.network.responses[Link(CLIENT, name)]

    # ---- for faults

    @property
    def state(self) -> ReplicaState:
        if self.protocol is None:
            return "down"
        return "paused" if self.paused else "up"

    def status(self, copy: Callable[[Any], Any] | None = None) -> Status:
        """Return the protocol's status, optionally copied with `copy`. An unusable status ends the run with `ProtocolBug`."""
        assert self.protocol is not None
        return checked_status(self.protocol, self.world.fail_protocol, copy)

    def start(self) -> None:
        """Start the replica, and let the protocol recover from the records on its disk."""
        self.incarnation += 1
        self._traced_role = None
        self._next_due = _NEVER
        self._heard_at.clear()
        elapsed_seconds = self.elapsed_seconds()
        self.clock.restart(*self._natural_skew())
        self._started_at = self.clock.now()
        self._elapsed_offset_seconds = elapsed_seconds - self._started_at
        self._turn_began = elapsed_seconds
        self.world.monitor.clock_changed(self.id, False, self.clock.rate)
        self.add_step("start", incarnation=self.incarnation)
        self.log(f"starting (incarnation {self.incarnation})")
        if self.checks_records:
            self.world.monitor.start(self.world.time_ns, self.id, self.disk.records())
        records = self.disk.records()
        try:
            self.protocol = self.world.make_protocol(ReplicaIo(self))
            self.protocol.recover(records)
            if self.world.monitor.remembers(self.id):
                status = self.status()
                clients = partial(_clients_of, self.protocol)
                self.world.monitor.recovered(self.world.time_ns, self.id, status, clients)
        except Exception as error:
            self._crash(error)
            return
        self.world.network.deliver_old_copies(self.id)
        self._end_turn()

    def kill(self, why: str | None = None, written: Written | None = None) -> None:
        """Stop the replica immediately. `why` is the reason if the replica exits unexpectedly, and None if a fault kills
        it.

        If a sync is in progress, `written` says how many of its records reach the disk. By default, the seed decides.
        """
        if self.protocol is None:
            return
        is_durable = not self._syncing and not self.disk.dirty and why is None
        status = self.status() if is_durable else None
        self.world.monitor.stopped(self.id, status, partial(_clients_of, self.protocol))
        if self._syncing:
            self._interrupt_sync(written or self._choose_written())
        self.add_step("die" if why else "kill", incarnation=self.incarnation, **({"why": why} if why else {}))
        self.disk.write_prefix(0.0)
        self.protocol = None
        self.paused = self._syncing = self._synced_while_paused = False
        for pending in (self.outgoing, self.replies, self.actions, self.timers, self._mailbox):
            pending.clear()
        clients, self._waiting_clients = self._waiting_clients, {}
        for client in clients.values():
            self.world.loop.call_later(MILLISECOND, client.on_outcome, CONNECTION_CLOSED)
        self.world.invariants.killed(self.id)

    def _choose_written(self) -> Written:
        share = random_share_for(self.world.seed, "torn write", self.id, self.incarnation)
        if share < 1 / 3:
            return "nothing"
        return "some" if share < 2 / 3 else "all"

    def _interrupt_sync(self, written: Written) -> None:
        """Apply the effects of a sync that a kill interrupts: write none, some or all of its records."""
        if written == "nothing":
            return
        if written == "some":
            self.disk.write_prefix(random_share_for(self.world.seed, "torn write at", self.id, self.incarnation))
            return
        self.disk.write_prefix(1.0)
        assert self.protocol is not None
        self.world.check_actions(self.id, [action for action in self.actions if action[0] != "reply"], self._turn_began)
        self.world.observe(self.id, checked_observations(self.protocol, self.world.fail_protocol))
        sent = random_share_for(self.world.seed, "torn output", self.id, self.incarnation)
        self._send_output(self.outgoing[: int(sent * (len(self.outgoing) + 1))], [])

    def _crash(self, error: Exception) -> None:
        """End the replica because a handler of the protocol raised an exception."""
        self.world.on_crash(error)
        self._exit(Death(self.id, explain_exception(self.world.protocol, self.protocol, error)))

    def _exit(self, death: Death) -> None:
        self.log(death.reason)
        if self.protocol is None:  # it never started
            self.timers.clear()
        self.kill(death.reason)
        self.deaths.append(death)

    def pause(self) -> None:
        if self.protocol is not None and not self.paused:
            self.paused = True
            self.add_step("pause")

    def resume(self) -> None:
        if not self.paused:
            return
        self.paused = False
        self.add_step("resume")
        if self._synced_while_paused:
            self._synced_while_paused = False
            self._finish_sync()
        else:
            self._take_turn()

    def wipe(self, is_newcomer: bool = False) -> None:
        self.kill()
        self.disk.wipe()
        self.is_newcomer = is_newcomer
        self.world.monitor.wiped(self.world.time_ns, self.id, self.is_newcomer)
        self.add_step("wipe")

    @property
    def unskewed_seconds(self) -> float:
        """The time that the replica's clock would show now if no fault had ever changed it."""
        return self.world.loop.now / SECOND + self._natural_skew()[0]

    def _natural_skew(self) -> tuple[float, float]:
        """Return the offset and rate that the clock would have now if no fault had ever changed it."""
        offset, drift = self.world.natural_skew(self.id)
        return offset + self.world.loop.now / SECOND * (drift - 1.0), drift

    def set_clock(self, offset_seconds: float, rate: float) -> None:
        offset, drift = self._natural_skew()
        self.clock.set(offset + offset_seconds, drift * rate)
        self.world.monitor.clock_changed(self.id, bool(offset_seconds), drift * rate)
        self.add_step("clock", offset_seconds=offset_seconds, rate=rate)
        for timer in self.timers.values():
            self._schedule_timer(*timer)

    def silence(self, peer: str) -> float:
        """Return the seconds, on this replica's clock, since it last handled a message from `peer`.

        If the replica has handled no such message since it started, the time counts from its start.
        """
        return self.clock.now() - self._heard_at.get(peer, self._started_at)

    def elapsed_seconds(self) -> float:
        """Return the time on the replica's clock, accumulated over all incarnations, so that a restart never reduces it."""
        return self.clock.now() + self._elapsed_offset_seconds

    def replies_when_isolated(self, operation: Any, at: float) -> bool:
        """Return whether the replica would reply `ok` to a query when `elapsed_seconds` is `at`, if it were cut off
        until then.
        """
        if self.protocol is None:
            return False
        timers = {name: due for due, _, name in self.timers.values()}
        return replies_when_isolated(self.protocol, self.clock, timers, operation, at - self._elapsed_offset_seconds)

    # ---- messages and requests

    def receive_message(self, sender: str, sent_at: float, text: bytes) -> None:
        """Queue a message from a peer.

        `sent_at` is this replica's `elapsed_seconds` at the time of sending. It is only set for the message types whose
        arrival an invariant checks.
        """
        if self.protocol is None or len(self._mailbox) >= MAILBOX_LIMIT:
            return
        self._mailbox.append((sender, text, sent_at))
        self._take_turn()

    def receive_request(self, client: str, sequence: int, token: int, on_outcome: OnOutcome, text: bytes) -> None:
        """Queue a request from a client. `token` identifies this delivery of the request."""
        if self.protocol is None:
            self.world.loop.call_later(MILLISECOND // 2, on_outcome, CONNECTION_CLOSED)
            return
        request = Request(client, sequence, decode(text), token)
        if self.trace is not None:
            self.add_step("request", client=client, sequence=sequence, operation=request.operation)
        self._waiting_clients[token] = WaitingClient(client, on_outcome)
        self.world.monitor.request(self.id, request)
        if self.world.is_read_tried(request.operation):
            self._try_read(request.operation)
        if problem := self.world.machine_problem(request.operation):
            self._send_output([], [(request, encode_outcome(Outcome.fail(problem)))])
        elif len(self._mailbox) >= MAILBOX_LIMIT:
            self._send_output([], [(request, encode_outcome(Outcome.fail("the mailbox is full")))])
        else:
            self._mailbox.append((None, request, 0.0))
            self._take_turn()

    def receive_change(self, token: int, operation: Operation, on_outcome: OnOutcome) -> None:
        """Queue a membership change request. `token` identifies the request, and is negative."""
        if self.protocol is None or len(self._mailbox) >= MAILBOX_LIMIT:
            on_outcome(CONNECTION_CLOSED)
            return
        self.add_step("change", operation=operation)
        self._waiting_clients[token] = WaitingClient(ADMINISTRATOR, on_outcome)
        self._mailbox.append((None, Request(ADMINISTRATOR, -token, operation, token), 0.0))
        self._take_turn()

    def _try_read(self, query: Operation) -> None:
        """Test on an isolated copy whether the replica would still serve this read long after it was cut off. If so,
        report a violation, since the result could be stale.
        """
        assert self.protocol is not None
        if self.status().get("members") == [self.id]:
            return  # a sole member does not need to consult other replicas
        world = self.world
        seconds = self.world.settings.liveness_seconds
        timers = {name: due for due, _, name in self.timers.values()}
        messages = [(sender, decode(text)) for sender, text in self._last_messages]
        changes = [change for change in world.last_changes if change["key"] == query["key"]]
        reply = reply_from_stale_messages(self.protocol, self.clock, timers, query, seconds, messages, changes)
        if reply is not None:
            sentence = (
                f"{self.id} would keep serving reads while it is cut off from the other replicas.\n"
                f"After {seconds:g} s without new messages, it would reply to {describe_operation(query)} with "
                f"{describe_value(reply.result)}.\nThe other replicas could have changed the value by then."
            )
            world.invariants.add_violation(READS_USE_FRESH_MESSAGES, sentence, world.time_ns, self.id)

    def forget(self, token: int) -> None:
        """Forget a request whose client has stopped waiting."""
        self._waiting_clients.pop(token, None)

    # ---- timers

    def set_timer(self, name: str, seconds: float) -> None:
        self._timer_number += 1
        due = self.clock.now() + max(0.0, seconds)
        timer = self.timers[name] = (due, self._timer_number, name)
        if due < self._next_due:
            self._next_due = due
        self._schedule_timer(*timer)

    def _schedule_timer(self, due: float, number: int, name: str) -> None:
        self.world.loop.call_later(self.clock.true_ns_until(due), self._on_timer, name, number, self.incarnation)

    def _on_timer(self, name: str, number: int, incarnation: int) -> None:
        timer = self.timers.get(name)
        if timer is None or timer[1] != number or incarnation != self.incarnation:
            return
        if self.clock.now() < timer[0]:  # the clock was changed meanwhile
            self._schedule_timer(*timer)
        else:
            self._take_turn()

    # ---- turns

    def _take_turn(self) -> None:
        """Handle the expired timers and the queued messages. An exception in a handler crashes the replica."""
        protocol = self.protocol
        mailbox = self._mailbox
        if protocol is None or self._syncing or self.paused:
            return
        try:
            now = self.clock.now()
            self._turn_began = now + self._elapsed_offset_seconds
            if self._next_due <= now:
                self._handle_timers(protocol)
            count = min(TURN_LIMIT, len(mailbox))
            self.handled += count
            for _ in range(count):
                sender, content, sent_at = mailbox.popleft()
                if sender is None:
                    (protocol.on_change if is_change(content) else protocol.on_request)(content)
                else:
                    self._heard_at[sender] = now
                    message = decode(content)
                    self._last_messages.append((sender, content))
                    if message.get("type") in self._checked_received_messages:
                        self.world.monitor.receive(self.id, sender, message, sent_at)
                    if self.world.on_replica_event is not None:
                        kind = str(message.get("type", "message"))
                        self.world.on_replica_event("deliver", kind, self.id, sender, content)
                    protocol.on_message(sender, message)
        except Exception as error:
            self._crash(error)
            return
        self._end_turn()

    def _handle_timers(self, protocol: Protocol) -> None:
        """Handle expired timers, earliest first. The loop is bounded, because a handler may set a timer that is due
        immediately.
        """
        now = self.clock.now()
        for _ in range(TURN_LIMIT):
            if self._next_due > now:
                return
            if not self.timers:
                self._next_due = _NEVER
                return
            due, _, name = min(self.timers.values())
            self._next_due = due
            if due > now:
                return
            del self.timers[name]
            self.handled += 1
            if self.trace is not None:
                self.add_step("timer", name=name)
            protocol.on_timer(name)

    def _end_turn(self) -> None:
        """Sync the journal if anything was appended, and only then send the output of the turn."""
        if self.world.on_turn is not None and self.protocol is not None:
            self.world.on_turn(self.protocol)
        if not self.disk.dirty:
            self._release_output()
            return
        self._syncing = True
        sync_ms = self.world.settings.sync_ms * self._sync_times.uniform(0.5, 1.5) + self.disk.state.slow_ms
        self.world.loop.call_later(round(sync_ms * MILLISECOND), self._on_synced, self.incarnation)

    def _on_synced(self, incarnation: int) -> None:
        if incarnation != self.incarnation or self.protocol is None:
            return
        if self.paused:
            self._synced_while_paused = True
        else:
            self._finish_sync()

    def _finish_sync(self) -> None:
        try:
            self.disk.sync()
        except SyncFailed as failure:
            self._syncing = False
            self.disk.write_prefix(random_share_for(self.world.seed, "failed sync", self.id, self.incarnation))
            self._exit(Death(self.id, str(failure), by_fault=True))
            return
        if self.trace is not None:
            self.add_step("sync")
        self._syncing = False
        if self.disk.compactions != self._compactions:
            self._compactions = count = self.disk.compactions
            if count & (count - 1) == 0:  # the 1st, 2nd, 4th, 8th, ...: reading a journal takes time
                self._check_compaction()
        self._release_output()

    def _check_compaction(self) -> None:
        """Check that a replica that recovers from the compacted journal would have the same state as this replica."""
        assert self.protocol is not None
        monitor = self.world.monitor
        time_ns = self.world.time_ns
        try:
            reader = self.world.make_protocol(SilentIo(self), is_monitored=False)
            reader.recover(self.disk.records())
            status = reader.status()
        except Exception as error:
            sentence = (
                f"{self.id} could not be restarted from its compacted journal.\n"
                f"When Rashomon recovered a copy from that journal, it raised {type(error).__name__}: {error}"
            )
            self.world.invariants.add_violation(RECOVERED, sentence, time_ns, self.id)
            return
        monitor.stopped(self.id, self.status(), partial(_clients_of, self.protocol))
        if monitor.remembers(self.id):
            monitor.recovered(time_ns, self.id, status, partial(_clients_of, reader), after_compaction=True)

    def _release_output(self) -> None:
        """After the handlers' records are durable, check the invariants, send the output, and schedule any waiting work."""
        assert self.protocol is not None
        if self._has_logged:
            self._has_logged = False
            status = self.status()
            if self.role is None and (warning := status_warning(self.world.protocol, status)):
                self.log_lines.append((self.world.loop.now, f"warning: {warning}"))
            if (role := (status["role"], status["leader"], status["term"])) != self.role:
                self.role = role
                self.role_since_ns = self.world.loop.now
        if self._traces_roles and (name := self.status()["role"]) != self._traced_role:
            self._traced_role = name
            self.add_step("role", role=name)
        if self.actions:
            actions, self.actions = self.actions, []
            self.world.check_actions(self.id, actions, self._turn_began)
        if observations := checked_observations(self.protocol, self.world.fail_protocol):
            self.world.observe(self.id, observations)
        if self.outgoing or self.replies:
            outgoing, self.outgoing = self.outgoing, []
            replies, self.replies = self.replies, []
            self._send_output(outgoing, replies)
        if self._mailbox or self._next_due <= self.clock.now():
            # Schedule a separate event, so that a protocol whose timers are always due cannot recurse forever.
            self.world.loop.call_later(0, self._take_turn_if_free, self.incarnation)

    def _take_turn_if_free(self, incarnation: int) -> None:
        if incarnation == self.incarnation:
            self._take_turn()

    def _send_output(
        self, outgoing: Sequence[tuple[str, str, bytes]], replies: Sequence[tuple[Request, bytes]]
    ) -> None:
        world = self.world
        send = world.network.send
        replicas = self._hosts
        for peer, kind, text in outgoing:
            if world.message_filter is not None and not world.message_filter(self.id, peer, kind, text):
                continue
            receiver = replicas[peer]
            sent_at = receiver.elapsed_seconds() if kind in self._checked_received_messages else 0.0
            send(self._links[peer], kind, text, receiver.receive_message, self.id, sent_at)
            if world.on_replica_event is not None:
                world.on_replica_event("send", kind, self.id, peer, text)
        for request, text in replies:
            if is_change(request):
                if (administrator := self._waiting_clients.pop(request.token, None)) is not None:
                    world.loop.call_later(MILLISECOND // 2, _deliver_reply, administrator.on_outcome, text)
                continue
            if text.startswith(_OK):
                world.invariants.acknowledged(self.id, request)
                if world.on_replica_event is not None:
                    world.on_replica_event("reply", request.operation["f"], self.id, self.id, b"")
            if self.trace is not None:
                self.add_step("reply", client=request.client, sequence=request.sequence, outcome=decode(text))
            waiting = self._waiting_clients.pop(request.token, None)
            if waiting is not None:
                mode = send(self._client_responses, waiting.client, text, _deliver_reply, waiting.on_outcome)
                if mode is _RESET_RESPONSE:
                    world.loop.call_later(MILLISECOND // 2, waiting.on_outcome, CONNECTION_CLOSED)
            elif text.startswith(_OK):
                world.note_late_success(request.token)

    # ---- log and trace

    def log(self, text: str) -> None:
        self.log_lines.append((self.world.loop.now, text))
        self.add_step("log", text=text)
        self._has_logged = True

    def add_step(self, step_kind: str, **more: Any) -> None:
        """Add a step to the trace, if the run is traced."""
        if self.trace is not None:
            self.trace.add(self.world.time_ns, step_kind, self.id, **copy(more))


def _clients_of(protocol: Protocol) -> Any:
    """Return a copy of `protocol.clients` if it is a `ClientTable`, and None otherwise."""
    clients = getattr(protocol, "clients", None)
    return copy(clients) if isinstance(clients, ClientTable) else None


def _deliver_reply(on_outcome: OnOutcome, text: bytes) -> None:
    reply = decode(text)
    error = reply.get("error")  # the client of a real cluster also converts it to a string
    on_outcome(Outcome(reply["type"], reply.get("result"), error if error is None else str(error), reply.get("leader")))
