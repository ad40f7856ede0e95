"""Primary-backup: one replica decides, the others copy what it did.

The idea
    Clients talk to the primary. It executes a request, sends an update to every backup, waits until each backup has the
    update on its disk, and then answers. Backups are passive: they install the updates that they are sent, in order. All
    replicas but one may crash, and the last one still has everything that was ever acknowledged: f + 1 replicas survive f
    failures.

    An update is the effect of an operation (`ship: state`), or the operation itself, which every backup executes once
    more (`ship: operations`). Operations are shorter if they change much, and expensive if they compute much. They work
    only because machines are deterministic.

"Did it happen?" and "happened twice"
    When the primary dies, its client can't know how far its request came. There are three cases:

    no backup has the update                            it did not happen, and is lost with the primary
    the backups have it, the answer was never sent      it happened, and must not happen twice
    the answer was sent, and got lost                   the same

    In all three the client sends the request to the next primary again, with the same id. To make this harmless, every
    replica remembers the last request of each client and its result; this table travels with the updates. A request that
    is in the table already gets the remembered result.

Who is primary: views and the failure detector
    A view is a number, a primary, and its members: the replicas whose OK is needed. A new view begins whenever the
    primary or the members change. Its number is higher than all numbers that its primary has seen; of two views with the
    same number, the one with the higher-numbered primary counts as higher. An epoch is all views of one primary since it
    took over; within an epoch, updates are numbered without a gap. Views and updates are in the journal before any message
    tells of them.

    A replica is a member of a view (`primary`, `backup`) or it is `joining`. It is joining after a restart, when it
    learns that a view excludes it, and when it was primary and hears of a higher view. A joining replica answers no
    clients and can't become primary: a primary has to send it the whole state first. So an old primary that comes back
    never displaces the present one, although it may have the lowest number.

    Every replica sends heartbeats to all others. A replica that is silent for `failure_timeout_seconds` is believed dead.
    When the primary is believed dead, or says that it was restarted, the lowest-numbered member that is believed alive
    becomes primary. Its own state then counts: it begins a new view with all replicas that it believes alive, and sends
    them the whole state. Until a dead replica is suspected, clients wait: the death of a backup delays every write, and
    that of the primary everything.

    A backup may send heartbeats and acknowledge nothing, because it doesn't hear the primary. It is excluded after the
    same time, but not given up at once: as long as it counts itself a member it can become primary, and what was
    acknowledged without it would be lost. So its OK is needed until it is silent, or says that it has left: that it is
    joining, and knows of no higher view than the present one. From then on it refuses the states of earlier views, which
    may still be on their way.

    If no replica is a member of a view (at the first start, or after all have crashed), no replica may trust its own
    disk: others may have gone on without it. Each waits until it hears from all members of the highest view that any
    replica remembers. Then the replica with the longest log of that view becomes primary.

    A message may be so late that its receiver has crashed since it was sent. Such a state or heartbeat must not make a
    replica primary that has missed updates since. So each incarnation of a replica draws a random number, its `life`. A
    joining replica accepts only a state for its present life, and relies only on replicas that say that they hear it in
    this life.

Members that join and leave
    An administrator says which replicas may be members of a view. That is an update like all others: it is on the disk of
    every member before it is confirmed, and the next primary knows it. A replica that may join is sent the state, as after
    a restart, and joins the view; writes wait for its OK from then on. One that has to leave is excluded, and never
    admitted again. A primary that has to leave waits until all others know it, and then lets them choose the next one.

Messages (each carries the sender's `view`)
    heartbeat  active, applied, life, hears,    I am alive; how far I am; my life; whom I hear, and in which life;
               highest                          the highest view that I know of
    update     first, entries                   install these updates, the first of which has this number
    ok         applied                          everything up to this number is on my disk
    state      applied, machine, clients, for   here is the whole state; be a member of my view, if this is still your life

Reads
    The primary answers a read from its own state, but not before everything in that state is acknowledged: otherwise it
    would show a write that can still be lost. With `reads: any` backups are hot standbys, which answer reads as well.
    That relieves the primary, and is not linearizable: an update reaches one backup before another, so a client that asks
    one after the other can see the new value and then the old one.

Two levels of consistency in one service
    Some machines have functions whose effect may be lost although it was acknowledged (`Machine.weakly_durable`), such as
    marking a mail as read. The primary answers them at once, and sends their updates with the next update of another
    function, or after `replication_interval_seconds`. All other functions wait for their update, and for every earlier
    one that must not be lost.

What it survives, and where it fails
    With `replication: sync` it is linearizable under crashes, restarts, lost and late messages, as long as the failure
    detector is right. A partition, or a pause longer than `failure_timeout_seconds`, makes a live primary look dead. Then
    there are two primaries; each excludes the replicas of the other side, and both acknowledge writes. When they meet
    again, the higher view stays, and what the other side has acknowledged since the partition is overwritten.

    With `replication: async` the primary answers at once and sends updates every `replication_interval_seconds`
    (asynchronous replication). When it dies, all updates that it had not sent are lost, although they were acknowledged.

Sources: the classic lectures on replication (remote-write primary-backup, asynchronous replication); Budhiraja,
Marzullo, Schneider and Toueg, "The primary-backup approach", 1993; Skeen, "Determining the last process to fail", 1985,
for the wait after a total crash.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Literal, NamedTuple

from pydantic import Field

from rashomon.node.machine import Machine
from rashomon.node.observations import (
    Agreed,
    BecomesLeader,
    Excludes,
    Exclusive,
    IsMember,
    NeverDecreases,
    Observation,
    Observations,
    is_state_compared,
)
from rashomon.node.protocol import Io, Message, Outcome, Record, Request, Status, replica_number
from rashomon.node.protocols.client_table import ClientTable
from rashomon.node.protocols.detector import Detector, DetectorOptions
from rashomon.node.protocols.member_change import PendingMemberChange
from rashomon.node.protocols.record_counting import RecordCountingProtocol
from rashomon.node.traits import ProtocolTraits, ProtocolVariant

# The invariants.
VIEW = "a replica never goes back to an earlier view"
ONE_PRIMARY = "an epoch belongs to one incarnation of one primary"
ONE_UPDATE = "within an epoch a number names one update"
SAME_STATE = "within an epoch replicas that have installed as much are equal"
ON_ALL_DISKS = "what is acknowledged is on the disk of every member"
NOTHING_LOST = "a new primary knows everything that was acknowledged before"

UPDATES_PER_MESSAGE = 200
_CHANGE_TIMEOUTS = 10.0
"""How long a change of members may take, in times after which a silent replica is believed dead."""
UPDATES_KEPT = 5_000
"""How many updates a primary keeps for backups that lag. A backup that lags more is sent the whole state."""


class PrimaryBackupOptions(DetectorOptions):
    promise_depends_on = frozenset({"replication", "reads"})

    replication: Literal["sync", "async"] = Field(
        default="sync", description="answer a client when all backups have its update, or at once (asynchronous)"
    )
    ship: Literal["state", "operations"] = Field(
        default="state", description="what backups are sent: what an operation changed, or the operation itself"
    )
    reads: Literal["primary", "any"] = Field(
        default="primary",
        description="which replicas answer reads: the primary alone, or every member from its copy (hot standby)",
    )
    replication_interval_seconds: float = Field(
        default=0.1, gt=0, le=86_400, description="how often updates are shipped that were acknowledged before that"
    )
    compact_every: int = Field(
        default=2_000, ge=1, le=1_000_000_000, description="records after which the journal becomes one snapshot"
    )


class View(NamedTuple):
    """The primary, and the members whose OK it needs. `since` is the number of the view in which its epoch began."""

    number: int
    primary: str
    since: int
    members: tuple[str, ...]

    @property
    def rank(self) -> tuple[int, int]:
        """Orders the views: by number, then by the number of the primary."""
        return self.number, replica_number(self.primary) if self.primary else 0

    @property
    def epoch(self) -> tuple[str, int]:
        """Equal for all views of one primary since it took over."""
        return self.primary, self.since

    @property
    def epoch_name(self) -> str:
        return f"the epoch of {self.primary or 'nobody'} since view {self.since}"

    def same_epoch(self, other: View) -> bool:
        return self.epoch == other.epoch

    @classmethod
    def from_json(cls, value: list[Any]) -> View:
        number, primary, since, members = value
        return cls(number, primary, since, tuple(members))


@dataclass
class PeerState:
    """What a peer reported in its last messages."""

    view: View
    active: bool
    applied: int
    life: int
    hears_me: bool
    """Whether it has heard this replica since the last restart of this replica."""


@dataclass
class Progress:
    """What the primary knows of one backup."""

    acked: int | None
    """The last update that is on its disk; None until it has acknowledged the state."""
    sent: int
    state_sent_at: float
    progressed_at: float
    """When it last acknowledged something new, or had nothing to acknowledge."""
    life: int
    """The life of the backup for which this holds."""


class Pending(NamedTuple):
    """An answer that waits until all backups have acknowledged the update `after`."""

    after: int
    request: Request
    outcome: Outcome


@dataclass
class Observed:
    """What `PrimaryBackup.observe` has reported so far: it compares the state with this."""

    active: bool = False
    view: View | None = None
    excluded: tuple[str, ...] = ()
    led: tuple[str, int] | None = None
    """The last epoch in which this replica was primary."""
    stored: tuple[tuple[str, int], int] | None = None
    """An epoch, and the last update in it."""


class PrimaryBackup(RecordCountingProtocol):
    name = "primary-backup"
    promises = (
        "linearizable under crashes (replication: sync) while its failure detector is right; a partition or a long pause "
        "makes two primaries, with replication: async a crash of the primary loses acknowledged writes, and with "
        "reads: any reads go back in time"
    )
    tolerates = "f of f + 1 replicas"
    roles = ("primary", "backup", "joining")
    leader_role = "primary"
    progresses_with = "all"  # after a crash of all, the members of the last view are waited for
    changes_members = True
    Options = PrimaryBackupOptions
    invariants_class = "rashomon.harness.invariants.primary_backup:PrimaryBackupInvariants"
    background_messages = frozenset({"heartbeat"})
    traits = ProtocolTraits(
        trigger_messages=("update", "ok", "state", "heartbeat"),
        trigger_records=("view", "entry"),
        cost_rank=10,
        cost_variants=(ProtocolVariant(), ProtocolVariant({"replication": "async"})),
    )
    message_templates = {
        "update": "update {first} and on: {entries:updates}",
        "ok": "ok: on disk up to update {applied}",
        "state": "the state after update {applied}, in view {view:view}",
        "entry": "update: {entry:update}",
        "view": "is in view {view:view}",
    }

    options: PrimaryBackupOptions

    def __init__(self, io: Io, machine: Machine, options: PrimaryBackupOptions) -> None:
        super().__init__(io, machine, options)
        # The state: in the journal, and equal on all members of a view, but for updates that are on their way.
        self.view = View(0, "", 0, io.first_members)
        self.admitted = io.first_members
        """The replicas that may be members of a view."""
        self.applied = 0
        self.clients = ClientTable()
        """The last request of each client that was not a query: `[sequence, result]`."""
        # In memory only.
        self.active = False
        self.life = io.random.getrandbits(32)
        """Tells this incarnation of the replica from earlier ones."""
        self.peer_states: dict[str, PeerState] = {}
        self.highest = (0, 0)
        """The rank of the highest view that was seen."""
        self.detector = Detector(io, options)
        # Of the primary.
        self.progress: dict[str, Progress] = {}
        """The backups whose OK is needed: the members, and those that are excluded but may not know it."""
        self.kept: dict[int, list[Any]] = {}
        """By number: the updates that some backup may still lack."""
        self.last_required = 0
        """The last update of a function that isn't weakly durable: no later answer leaves before it is acknowledged."""
        self.pending: deque[Pending] = deque()
        self.change = PendingMemberChange(io)
        # For `observe`.
        self.observed = Observed()
        self.observed_updates = Observations()

    # ---- start, timers and status

    def recover(self, records: Sequence[Record]) -> None:
        for record in records:
            if record["type"] == "state":
                self._restore(record)
            elif record["type"] == "view":
                self.view = View.from_json(record["view"])
            else:
                self._install(record["entry"])
        self.record_count = len(records)
        self.highest = self.view.rank
        self._heartbeat(self.io.peers)
        self._lead_if_all_crashed()
        self.io.set_timer("tick", self.options.heartbeat_seconds)
        if self.options.replication == "async" or self.machine.weakly_durable:
            self.io.set_timer("ship", self.options.replication_interval_seconds)

    def on_timer(self, name: str) -> None:
        if name == "ship":
            self.io.set_timer("ship", self.options.replication_interval_seconds)
            self._send_updates(self.applied)
            return
        self.io.set_timer("tick", self.options.heartbeat_seconds)
        paused_seconds = self.detector.tick()
        for progress in self.progress.values():
            progress.progressed_at += paused_seconds
        if self.role == "primary":
            self._check_backups()
        elif self.role == "backup":
            self._check_primary()
        else:
            self._lead_if_all_crashed()
        self._heartbeat(self.io.peers)
        if self.record_count > self.options.compact_every:
            self._compact()

    @property
    def role(self) -> str:
        if not self.active:
            return "joining"
        return "primary" if self.view.primary == self.io.id else "backup"

    def status(self) -> Status:
        return {
            "role": self.role,
            "leader": self._leader(),
            "term": f"{self.view.number} ({self.view.primary or 'nobody'})",
            "log_index": self.applied,
            "commit_index": self._acknowledged() if self.role == "primary" else self.applied,
            "digest": self.machine.digest(),
            "members": list(self.admitted),
            "details": {
                "view": self.view.number,
                "set": list(self.view.members),
                "alive": self.detector.alive(),
                "waiting": len(self.pending),
                "clients": len(self.clients),
            },
        }

    def _leader(self) -> str | None:
        """The replica that clients should ask: the primary of the highest view that has a live member."""
        if self.role == "primary":
            return self.io.id
        views = [self.peer_states[peer].view for peer in self.detector.alive() if self.peer_states[peer].active]
        if self.active:
            views.append(self.view)
        elsewhere = [view for view in views if view.primary != self.io.id]
        return max(elsewhere, key=lambda view: view.rank).primary if elsewhere else None

    # ---- clients

    def on_request(self, request: Request) -> None:
        query = self.machine.is_query(request.operation)
        if query and self.role == "backup" and self.options.reads == "any":
            self.io.reply(request, self._execute(request))
        elif self.role != "primary":
            self.io.reply(request, Outcome.fail("not the primary", leader=self._leader()))
        elif self.options.replication == "async":
            self.io.reply(request, self._execute(request))
        else:
            outcome = self._execute(request)
            self.pending.append(Pending(self.last_required, request, outcome))
            self._send_updates(self.last_required)
            self._answer()

    def _execute(self, request: Request) -> Outcome:
        """Execute the request, unless it is a repetition. Its update is sent by `_send_updates`."""
        operation = request.operation
        if self.machine.is_query(operation):
            return Outcome.ok(self.machine.execute(operation).result)
        remembered = self._remembered(request)
        if remembered is not None:
            return remembered
        if self.options.ship == "operations":
            update = [request.client, request.sequence, dict(operation)]
        else:
            # A result without an effect is replicated too. Otherwise the next primary could execute the request again,
            # and this time change something.
            update = [request.client, request.sequence, *self.machine.execute(operation)]
        self._append({"type": "entry", "entry": update})
        result = self._install(update)
        self.kept[self.applied] = update
        self.kept.pop(self.applied - UPDATES_KEPT, None)
        if operation["f"] not in self.machine.weakly_durable:
            self.last_required = self.applied
        return Outcome.ok(result)

    def _remembered(self, request: Request) -> Outcome | None:
        return self.clients.outcome(request.client, request.sequence)

    def _acknowledged(self) -> int:
        """The last update that every replica in `progress` has on its disk."""
        acked = [-1 if progress.acked is None else progress.acked for progress in self.progress.values()]
        return min(acked, default=self.applied)

    def _answer(self) -> None:
        acknowledged = self._acknowledged()
        while self.pending and self.pending[0].after <= acknowledged:
            pending = self.pending.popleft()
            self.io.reply(pending.request, pending.outcome)
        self._check_change()

    # ---- members that join and leave

    def on_change(self, request: Request) -> None:
        f, replica = request.operation["f"], request.operation["key"]
        if self.role != "primary":
            self.io.reply(request, Outcome.fail("not the primary", leader=self._leader()))
        elif f == "join" and not self.detector.is_alive(replica) and replica != self.io.id:
            self.io.reply(request, Outcome.fail(f"{replica} can't join: {self.io.id} doesn't hear it"))
        elif f == "leave" and (set(self.view.members) <= {replica} or set(self.admitted) == {replica}):
            # A primary whose own leaving is written down is still in the view, but isn't admitted any more.
            self.io.reply(request, Outcome.fail(f"{replica} can't leave: it is the last member"))
        elif self.change.begin(request, _CHANGE_TIMEOUTS * self.options.failure_timeout_seconds):
            self._admit_or_not(f == "join", replica)
            self.change.place = self.last_required
            self._send_updates(self.applied)
            self._check_change()

    def _admit_or_not(self, joins: bool, replica: str) -> None:
        """Write down that the replica may be a member, or not any more."""
        if joins == (replica in self.admitted):
            return
        wanted = set(self.admitted) ^ {replica}
        update = [None, 0, [each for each in self.io.replicas if each in wanted]]
        self._append({"type": "entry", "entry": update})
        self._install(update)
        self.kept[self.applied] = update
        self.last_required = self.applied
        if replica in self.view.members and replica != self.io.id:
            self._begin_view(self.view.members, since=self.view.since)

    def _check_change(self) -> None:
        """Tell the administrators if the change is complete, or takes too long."""
        change = self.change
        if change.replica and self._acknowledged() >= change.place and self._is_complete(change):
            change.end(Outcome.ok(None))
            if self.io.id not in self.admitted:
                self._step_down("it leaves the cluster")
                self._heartbeat(self.io.peers)
        elif change.is_late:
            change.end(Outcome.info(f"it isn't known yet whether {change.replica} can {change.f}"))

    def _is_complete(self, change: PendingMemberChange) -> bool:
        if change.replica == self.io.id:
            # If the last backup has died meanwhile, only this replica knows that it leaves, and what was written since.
            return change.f == "join" or any(peer in self.admitted for peer in self.progress)
        if change.f == "leave":
            return change.replica not in self.progress
        progress = self.progress.get(change.replica)
        return change.replica in self.view.members and progress is not None and progress.acked is not None

    # ---- updates

    def _install(self, update: list[Any]) -> Any:
        """Install an update that is in the journal. Returns the result of its operation."""
        self._add_update(update)
        return self._apply_update(update)

    def _add_update(self, update: list[Any]) -> None:
        self.applied += 1
        if update[0] is None:  # a change counts from when it is in the log, also if that is executed later
            self.admitted = tuple(update[2])
        self.observed_updates.append(
            Agreed(ONE_UPDATE, f"update {self.applied} of {self.view.epoch_name}", update, "update")
        )

    def _apply_update(self, update: list[Any]) -> Any:
        """Change the machine and the client table by an update. Returns the result of its operation."""
        if update[0] is None:
            return None
        if self.options.ship == "operations":
            client, sequence, operation = update
            result = self.machine.apply(operation)
        else:
            client, sequence, result, effect = update
            self.machine.apply_effect(effect)
        self.clients.record(client, sequence, result)
        return result

    def _send_updates(self, number: int) -> None:
        """Send each backup the updates that it wasn't sent yet, at least up to this number."""
        for peer, progress in self.progress.items():
            self._send_updates_to(number, peer, progress)

    def _send_updates_to(self, number: int, peer: str, progress: Progress) -> None:
        while progress.sent < number:
            self._send_update(peer, progress)

    def _send_update(self, peer: str, progress: Progress) -> None:
        first = progress.sent + 1
        if first not in self.kept:
            self._send_state(peer, progress)
            return
        last = min(self.applied, progress.sent + UPDATES_PER_MESSAGE)
        updates = [self.kept[number] for number in range(first, last + 1)]
        self._send(peer, {"type": "update", "first": first, "entries": updates})
        progress.sent = last

    def _send_state(self, peer: str, progress: Progress) -> None:
        self._send(peer, self._state_for(peer))
        progress.sent = self.applied
        progress.state_sent_at = self.io.now()

    def _on_update(self, sender: str, view: View, message: Message) -> None:
        if self.role != "backup" or not view.same_epoch(self.view):
            return
        for number, update in enumerate(message["entries"], message["first"]):
            if number == self.applied + 1:
                self._append({"type": "entry", "entry": update})
                self._install(update)
        self._send(sender, {"type": "ok", "applied": self.applied})

    def _on_ok(self, sender: str, view: View, message: Message) -> None:
        progress = self.progress.get(sender)
        if progress is None or not view.same_epoch(self.view):
            return
        if progress.acked is None or message["applied"] > progress.acked:
            progress.acked = message["applied"]
            progress.progressed_at = self.io.now()
            self._answer()

    # ---- the state as a whole

    def _state(self) -> dict[str, Any]:
        machine, clients = self.machine.snapshot(), dict(self.clients)
        return {
            "type": "state",
            "view": self.view,
            "admitted": self.admitted,
            "applied": self.applied,
            "machine": machine,
            "clients": clients,
        }

    def _state_for(self, peer: str) -> Message:
        """The state as a message. It is valid only for the life of the peer that was heard last."""
        return {**self._state(), "for": self.peer_states[peer].life}

    def _restore(self, state: dict[str, Any]) -> None:
        self.view = View.from_json(state["view"])
        self.admitted = tuple(state.get("admitted", self.io.first_members))  # replicas of earlier versions wrote none
        self.applied = state["applied"]
        self.machine.restore(state["machine"])
        self.clients = ClientTable(state["clients"])

    def _on_state(self, sender: str, view: View, message: Message) -> None:
        if view.rank < self.view.rank or self.io.id not in view.members:
            return
        if not self.active and (message["for"] != self.life or view.rank < self.highest):
            return
        if view.same_epoch(self.view) and message["applied"] <= self.applied:
            # The state is late or repeated: this replica has installed later updates of the same epoch.
            self._write_view(view)
        else:
            self._step_down(f"the state of {sender} replaces what is here")
            self._restore(message)
            self._compact()
        if not self.active:
            self.io.log(f"joined view {view.number} of {sender} at update {self.applied}")
            self.active = True
            self._heartbeat(self.io.peers)  # from now on this replica may become the next primary
        self._send(sender, {"type": "ok", "applied": self.applied})

    def _compact(self) -> None:
        self.io.compact([self._state()])
        self.record_count = 1

    # ---- views

    def _write_view(self, view: View) -> None:
        """Write the view to disk, if it is new."""
        if view != self.view:
            self.view = view
            self._append({"type": "view", "view": view})

    def _begin_view(self, members: Iterable[str], since: int | None = None) -> None:
        """Begin a new view with this replica as primary. It begins a new epoch too, unless `since` says that one goes on."""
        number = self.highest[0] + 1
        wanted = {self.io.id, *(replica for replica in members if replica in self.admitted)}
        chosen = tuple(replica for replica in self.io.replicas if replica in wanted)
        self._write_view(View(number, self.io.id, number if since is None else since, chosen))
        self.highest = self.view.rank
        self.io.log(f"primary of view {self.view.number} with the members {', '.join(chosen)}")

    def _become_primary(self, reason: str) -> None:
        self.io.log(f"takes over at update {self.applied}: {reason}")
        self.active = True
        self.kept.clear()
        self.last_required = self.applied
        # All live replicas are members from the start: one that is excluded might become primary too.
        self._begin_view(self.detector.alive())
        self.progress.clear()
        for peer in self.view.members:
            if peer != self.io.id:
                self._admit(peer)

    def _admit(self, peer: str) -> None:
        """Make a joining replica a member: send it the state, and wait for its OK from now on.

        Its OK is needed at once, because it may become primary as soon as it has the state.
        """
        now, life, progress = self.io.now(), self.peer_states[peer].life, self.progress.get(peer)
        if peer not in self.view.members:
            self._begin_view((*self.view.members, peer), since=self.view.since)
            progress = None
        if progress is None or progress.life != life:
            progress = self.progress[peer] = Progress(None, self.applied, now, now, life)
        elif now - progress.state_sent_at < self.options.heartbeat_seconds:
            return
        progress.acked = None
        self._send_state(peer, progress)

    def _step_down(self, reason: str) -> None:
        """Stop being a member. The outcome of unacknowledged requests is unknown: the next primary may have them or not."""
        if self.active:
            self.io.log(f"leaves view {self.view.number}: {reason}")
        self.active = False
        for pending in self.pending:
            self.io.reply(pending.request, Outcome.info("the primary was replaced before all backups had it"))
        self.pending.clear()
        self.change.end(Outcome.info("the primary was replaced before the change was complete"))
        self.progress.clear()
        self.kept.clear()

    # ---- live and dead replicas

    def _send(self, peer: str, message: Message) -> None:
        self.io.send(peer, {**message, "view": self.view})

    def _heartbeat(self, peers: Iterable[str]) -> None:
        hears = {peer: self.peer_states[peer].life for peer in self.detector.alive()}
        message = {
            "type": "heartbeat",
            "active": self.active,
            "applied": self.applied,
            "life": self.life,
            "hears": hears,
            "highest": self.highest,
        }
        for peer in peers:
            self._send(peer, message)

    def _check_backups(self) -> None:
        """Exclude backups that are silent or acknowledge nothing, and send unacknowledged updates again."""
        now = self.io.now()
        self.progress = {peer: progress for peer, progress in self.progress.items() if self.detector.is_alive(peer)}
        members = {self.io.id}
        for peer, progress in self.progress.items():
            if progress.acked == progress.sent:
                progress.progressed_at = now
            if peer in self.view.members and now - progress.progressed_at <= self.options.failure_timeout_seconds:
                members.add(peer)
        if members != set(self.view.members) or self.highest > self.view.rank:  # excluded replicas wait for the highest
            self._begin_view(members, since=self.view.since)
        self._answer()
        for peer, progress in self.progress.items():
            if now - progress.progressed_at < self.options.heartbeat_seconds:
                continue
            if progress.acked is None:
                self._send_state(peer, progress)
            elif progress.acked < progress.sent:
                due, progress.sent = progress.sent, progress.acked
                self._send_updates_to(due, peer, progress)
        acknowledged = self._acknowledged()
        for number in [number for number in self.kept if number <= acknowledged]:
            del self.kept[number]

    def _check_primary(self) -> None:
        """Become primary, if the primary is gone and no other member has a lower number."""
        primary = self.view.primary
        if self.detector.is_alive(primary) and self.peer_states[primary].active:
            return
        members = [peer for peer in self.detector.alive() if self.peer_states[peer].active and peer != primary]
        if all(replica_number(peer) > replica_number(self.io.id) for peer in members):
            self._become_primary(f"{primary} is gone")

    def _lead_if_all_crashed(self) -> None:
        """If no replica is a member of a view: become primary, unless a replica may know more."""
        alive = self.detector.alive()
        if any(self.peer_states[peer].active for peer in alive):
            return
        # A peer that hasn't heard this replica since its restart may have reported a state of long ago.
        alive = [peer for peer in alive if self.peer_states[peer].hears_me]
        known = {peer: (self.peer_states[peer].view, self.peer_states[peer].applied) for peer in alive}
        known[self.io.id] = (self.view, self.applied)
        if self._successor(known) == self.io.id:
            self._become_primary("no replica is a member of a view, and no other knows more")

    def _successor(self, known: dict[str, tuple[View, int]]) -> str | None:
        """After a crash of all: the replica that should become primary. None while a member of the last view is missing.

        `known` has the last view and the last update of each replica.
        """
        newest = max((view for view, _ in known.values()), key=lambda view: view.rank)
        if newest.rank < self.highest or not set(newest.members) <= known.keys():
            return None
        members = [replica for replica in known if replica in newest.members]
        last = lambda replica: (known[replica][0].rank, known[replica][1], -replica_number(replica))  # noqa: E731
        return max(members, key=last, default=None)

    # ---- messages

    def on_message(self, sender: str, message: Message) -> None:
        view = View.from_json(message["view"])
        self.highest = max(self.highest, view.rank, tuple(message.get("highest", (0, 0))))
        self._record_peer_state(sender, view, message)
        if message["type"] != "heartbeat" and view.rank < self.view.rank and not view.same_epoch(self.view):
            self._heartbeat([sender])  # tells the sender of the later view
        self._follow_view(view, message.get("active", True))
        match message["type"]:
            case "heartbeat":
                self._on_heartbeat(sender, message)
            case "update":
                self._on_update(sender, view, message)
            case "ok":
                self._on_ok(sender, view, message)
            case "state":
                self._on_state(sender, view, message)

    def _record_peer_state(self, sender: str, view: View, message: Message) -> None:
        self.detector.hear(sender)
        before = self.peer_states.get(sender) or PeerState(view, False, 0, 0, False)
        hears_me = message["hears"].get(self.io.id) == self.life if "hears" in message else before.hears_me
        life, applied = message.get("life", before.life), message.get("applied", before.applied)
        self.peer_states[sender] = PeerState(view, message.get("active", True), applied, life, hears_me)
        if life != before.life and not hears_me:
            self._heartbeat([sender])  # the sender waits to learn that it is heard

    def _follow_view(self, view: View, active: bool) -> None:
        """Leave the present view, or update it, if a member of a higher view was heard."""
        if not (active and self.active and view.rank > self.view.rank):
            return
        if self.role == "primary":
            self._step_down(f"view {view.number} of {view.primary} is higher")
        elif self.io.id not in view.members:
            self._step_down(f"view {view.number} of {view.primary} excludes this replica")
        elif view.same_epoch(self.view):
            self._write_view(view)

    def _on_heartbeat(self, sender: str, message: Message) -> None:
        if self.role == "primary" and not message["active"]:
            if sender not in self.view.members and tuple(message["highest"]) == self.view.rank:
                self.progress.pop(sender, None)  # it has left, and only a new state can bring it back
                self._answer()
            if self.peer_states[sender].hears_me and sender in self.admitted:
                self._admit(sender)
        elif self.role == "joining":
            self._lead_if_all_crashed()

    # ---- observations for the simulator's invariants

    def observe(self) -> Iterator[Observation]:
        """Most invariants hold also while there are two primaries, since each has an epoch of its own.

        That no acknowledged update is lost is promised only with `replication: sync`, and until the failure detector is wrong.
        """
        last, is_primary = self.observed, self.role == "primary"
        if self.active != last.active:
            last.active = self.active
            yield IsMember(self.active)
        if self.view != last.view:
            last.view = self.view
            yield NeverDecreases(VIEW, self.view.rank, "view-rank")
        excluded = tuple(peer for peer in self.io.peers if peer not in self.progress) if is_primary else ()
        if excluded != last.excluded:
            last.excluded = excluded
            yield Excludes(excluded, self.options.failure_timeout_seconds)
        if is_primary and self.view.epoch != last.led:
            last.led = self.view.epoch
            yield Exclusive(ONE_PRIMARY, self.view.epoch_name)
            if self.options.replication == "sync":
                yield BecomesLeader(NOTHING_LOST, self.view.epoch_name, self.clients.sequences(), assumes_detector=True)
        yield from self.observed_updates.take()
        if (self.view.epoch, self.applied) != last.stored:
            last.stored = (self.view.epoch, self.applied)
            if is_state_compared(self.applied) and self._has_executed_all():
                place = f"after update {self.applied} of {self.view.epoch_name}"
                yield Agreed(SAME_STATE, place, [self.machine.digest(), self.clients.digest()], "state-digest")

    def _has_executed_all(self) -> bool:
        """Whether all updates up to `applied` are executed, so that states can be compared."""
        return True
