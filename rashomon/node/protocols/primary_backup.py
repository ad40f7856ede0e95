"""Primary-backup: one replica executes all requests, and the others copy its updates.

## The idea

Clients send their requests to the primary. The primary executes a request, sends an update to every backup, waits until
each backup has the update on disk, and then replies. Backups only install the updates that they receive, in order. If
all replicas but one crash, the survivor still has every acknowledged write, so f + 1 replicas tolerate f failures.

An update is either the effect of an operation (`ship: state`) or the operation itself, which every backup executes
again (`ship: operations`). Shipping operations saves bandwidth when they change a lot of data, and costs time when they
are expensive to compute. It works only because the state machines are deterministic.

## Retried requests

When the primary crashes, its client cannot know how far the request got. There are three cases:

1. No backup has the update. The request had no lasting effect.
2. The backups have the update, but the reply was never sent. The request took effect and must not be executed again.
3. The reply was sent but lost. The request also took effect.

In all three cases the client resends the request to the new primary, with the same id. To make this safe, every replica
stores the last request of each client and its result. This table is replicated with the updates. A request that is
already in the table gets the stored result.

## Views and failover

A view consists of a number, a primary, and the members whose acknowledgments are required. A new view begins whenever
the primary or the members change. The primary gives the new view a higher number than any view that it has seen. If two
views have the same number, the view whose primary has the higher replica number counts as the higher view. An epoch is
the sequence of views from when a primary takes over until it is replaced. Within an epoch, updates are numbered without
gaps. Views and updates are written to the journal before any message mentions them.

A replica is either a member of a view (`primary` or `backup`) or `joining`. It becomes `joining` after a restart, when
it learns that a view excludes it, or when it is the primary and learns of a higher view. A joining replica serves no
clients and cannot take over until a primary has sent it the whole state. An old primary that returns therefore never
displaces the current primary, even if it has the lowest replica number.

Every replica sends heartbeats to all others, and suspects a replica that has been silent for `failure_timeout_seconds`.
When the primary is suspected or reports that it has restarted, the lowest-numbered live member takes over. It starts a
new view with all replicas that appear alive, and sends them its whole state. Clients wait until a crashed replica is
suspected: a backup's crash delays all writes, and the primary's crash delays all requests.

A backup that cannot hear the primary may keep sending heartbeats without acknowledging any update. After
`failure_timeout_seconds`, the primary removes this backup from the view. However, writes still wait for the backup,
because it may believe that it is a member, and if it took over, any writes acknowledged without it would be lost. The
primary stops waiting when the backup falls silent, or when the backup reports that it is `joining` and knows of no
higher view than the primary's. After that report, the backup rejects state transfers from earlier views, so a delayed
transfer cannot make it a member again.

On the first start, or after all replicas have crashed, no replica is a member of a view. A replica then cannot assume
that its own disk is up to date, because the others may have continued without it. The replicas therefore find the
highest view that any of them remembers, and wait until they hear from all members of that view. The replica with the
longest log in that view then becomes the primary.

A message can be delayed until after its receiver has crashed and restarted. Such an outdated state transfer or
heartbeat must not let a replica take over after it has missed updates. A replica therefore picks a new random id,
called its `life`, each time it starts. A joining replica accepts a state transfer only if the transfer names its
current `life`. Likewise, it trusts another replica's heartbeat only if the heartbeat shows that the sender has heard of
this `life`.

## Membership changes

An administrator decides which replicas are allowed to be members of a view. This list is replicated like any other
update, so it is on every member's disk before the change is confirmed. A newly admitted replica receives the whole
state, as after a restart, and joins the view. From then on, writes wait for its acknowledgment. A removed replica is
excluded from the view and is not readmitted automatically. A primary that is removed waits until all other members have
stored the change, and then lets them choose its successor.

## Messages

Every message also carries the sender's `view`.

| message | fields | meaning |
|---|---|---|
| `heartbeat` | active, applied, life, hears, highest | the sender's progress, the peers it hears, and its highest view |
| `update` | first, entries | install these updates, starting at number `first` |
| `ok` | applied | the sender has all updates up to this number on disk |
| `state` | applied, machine, clients, for | the whole state; join this view if `for` is the receiver's current `life` |

## Reads

The primary serves a read from its own state, but only after all updates in that state are acknowledged. Otherwise it
could return a write that can still be lost. With `reads: any`, backups are hot standbys that also serve reads. This
reduces the primary's load but is not linearizable. An update reaches one backup before another, so a client that reads
from both can see the new value and then the old value.

## Two durability levels in one service

Some state machines have operations whose effects may be lost after they are acknowledged (`Machine.weakly_durable`),
such as marking a mail as read. The primary does not wait for the backups to acknowledge these updates. It sends them
with the next ordinary update, or after `replication_interval_seconds`. For any other operation, the primary replies
only after the backups have acknowledged the operation's own update and all earlier updates that are not weakly durable.

## Guarantees and limits

With `replication: sync`, the protocol is linearizable under crashes, restarts, and lost or delayed messages, as long as
the failure detector is correct. A partition, or a pause longer than `failure_timeout_seconds`, makes a live primary
look dead and causes split brain. Each of the two primaries excludes the replicas on the other side, and both
acknowledge writes. When they reconnect, the higher view wins, and the writes that the other side acknowledged during
the partition are lost.

With `replication: async`, the primary replies immediately and sends updates every `replication_interval_seconds`. If it
crashes, the acknowledged updates that it had not sent yet are lost.

Sources: Budhiraja, Marzullo, Schneider and Toueg, "The primary-backup approach", 1993; Skeen, "Determining the last
process to fail", 1985, for recovery after all replicas have crashed. The course covers this topic in
docs/course/primary-backup.md.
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
from rashomon.node.option_types import CompactionInterval, Seconds
from rashomon.node.protocol import Io, Message, Outcome, Record, Request, Status, replica_number
from rashomon.node.protocols.client_table import ClientTableProtocol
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
"""The time limit for a membership change, as a multiple of `failure_timeout_seconds`."""
UPDATES_KEPT = 5_000
"""The number of updates that a primary retains for lagging backups. A backup that lags further gets the whole state."""

Epoch = tuple[str, int]


class PrimaryBackupOptions(DetectorOptions):
    promise_depends_on = frozenset({"replication", "reads"})

    replication: Literal["sync", "async"] = Field(
        default="sync",
        description="When the primary acknowledges a write. With `sync`, it waits until all backups have the update on "
        "disk. With `async`, it replies immediately, so a failover can lose acknowledged writes.",
    )
    ship: Literal["state", "operations"] = Field(
        default="state",
        description="The content of the updates that backups receive. `state` sends the changes that an operation made. "
        "`operations` sends the operation itself, which each backup executes again.",
    )
    reads: Literal["primary", "any"] = Field(
        default="primary",
        description="Which replicas serve reads. With `primary`, only the primary does. With `any`, backups also serve "
        "reads as hot standbys, which allows stale reads.",
    )
    replication_interval_seconds: Seconds = Field(
        default=0.1,
        description="The interval at which the primary sends the updates that it has already acknowledged, in seconds. "
        "Applies to `replication: async` and to weakly durable operations.",
    )
    compact_every: CompactionInterval = 2_000


class View(NamedTuple):
    """A numbered configuration: the primary, and the members whose acknowledgments it needs.

    `since` is the number of the view in which this primary took over.
    """

    number: int
    primary: str
    since: int
    members: tuple[str, ...]

    @property
    def rank(self) -> tuple[int, int]:
        """The sort key of the view: its number, and then the replica number of its primary."""
        return self.number, replica_number(self.primary) if self.primary else 0

    @property
    def epoch(self) -> Epoch:
        """Identifies the primary's time in office. It is equal for all views from its takeover until it is replaced."""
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
    """The state that a peer reported in its latest messages."""

    view: View
    active: bool
    applied: int
    life: int
    hears_me: bool
    """Whether the peer has received a message from the current incarnation of this replica."""


@dataclass
class Progress:
    """The primary's record of how far replication to one backup has progressed."""

    acked: int | None
    """The last update that the backup has on disk, or None until it has acknowledged the state transfer."""
    sent: int
    state_sent_at: float
    progressed_at: float
    """The last time at which the backup acknowledged a new update or was fully up to date."""
    life: int
    """The random id of the backup's incarnation that this record describes."""


class Pending(NamedTuple):
    """A reply that is held back until all backups have acknowledged the update numbered `after`."""

    after: int
    request: Request
    outcome: Outcome


@dataclass
class Observed:
    """The values that `PrimaryBackup.observe` last reported, so that it reports only changes."""

    active: bool = False
    view: View | None = None
    excluded: tuple[str, ...] = ()
    led: Epoch | None = None
    """The last epoch in which this replica was primary."""
    stored: tuple[Epoch, int] | None = None
    """The epoch and the update number that the replica had reached when `observe` last checked its state."""


class PrimaryBackup(RecordCountingProtocol, ClientTableProtocol):
    """Primary-backup replication with a heartbeat failure detector and automatic failover.

    With synchronous replication, the protocol is linearizable under crashes. A partition or a long pause causes split
    brain. With asynchronous replication, a crash of the primary loses acknowledged writes.
    """

    name = "primary-backup"
    promises = (
        "Linearizable under crashes with replication: sync, as long as the failure detector is correct. A partition or "
        "a long pause causes split brain. With replication: async, a crash of the primary loses acknowledged writes. "
        "With reads: any, reads can be stale."
    )
    tolerates = "f of f + 1 replicas"
    roles = ("primary", "backup", "joining")
    leader_role = "primary"
    progresses_with = "all"  # after all replicas have crashed, recovery waits for every member of the last view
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
        "update": "updates from {first} on: {entries:updates}",
        "ok": "ok: on disk up to update {applied}",
        "state": "state after update {applied}, in view {view:view}",
        "entry": "update: {entry:update}",
        "view": "is in view {view:view}",
    }

    options: PrimaryBackupOptions

    def __init__(self, io: Io, machine: Machine, options: PrimaryBackupOptions) -> None:
        super().__init__(io, machine, options)
        # Durable state. It is equal on all members of a view, except for updates that are in flight.
        self.view = View(0, "", 0, io.first_members)
        self.admitted = io.first_members
        """The replicas that the administrator allows to be members of a view."""
        self.applied = 0
        # In memory only.
        self.active = False
        self.life = io.random.getrandbits(32)
        """A random id that distinguishes this incarnation of the replica from earlier incarnations."""
        self.peer_states: dict[str, PeerState] = {}
        self.highest = (0, 0)
        """The rank of the highest view that this replica has seen."""
        self.detector = Detector(io, options)
        # Used by the primary only.
        self.progress: dict[str, Progress] = {}
        """The backups whose acknowledgments are required: the members, and excluded backups that may not know of their
        exclusion.
        """
        self.kept: dict[int, list[Any]] = {}
        """The updates that some backup may still lack, by update number."""
        self.last_required = 0
        """The last update that must not be lost. Replies to later requests wait until the backups have acknowledged it."""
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
        self._heartbeat()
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
        self._heartbeat()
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
        """Return the replica to redirect clients to: the primary of the highest view that has a live member."""
        if self.role == "primary":
            return self.io.id
        views = [self.peer_states[peer].view for peer in self.detector.alive() if self.peer_states[peer].active]
        if self.active:
            views.append(self.view)
        elsewhere = [view for view in views if view.primary != self.io.id]
        return max(elsewhere, key=lambda view: view.rank).primary if elsewhere else None

    # ---- clients

    def on_request(self, request: Request) -> None:
        query = self._is_query(request)
        if query and self.role == "backup" and self.options.reads == "any":
            self.io.reply(request, self._execute(request))
        elif self.role != "primary":
            self._reply_failure(request, "not the primary", leader=self._leader())
        elif self.options.replication == "async":
            self.io.reply(request, self._execute(request))
        else:
            outcome = self._execute(request)
            self.pending.append(Pending(self.last_required, request, outcome))
            self._send_updates(self.last_required)
            self._reply_to_acknowledged()

    def _execute(self, request: Request) -> Outcome:
        """Execute a request on the primary, unless it is a duplicate. `_send_updates` later sends the update to the
        backups.
        """
        operation = request.operation
        if self.machine.is_query(operation):
            return Outcome.ok(self.machine.execute(operation).result)
        remembered = self._remembered(request)
        if remembered is not None:
            return remembered
        if self.options.ship == "operations":
            update = [request.client, request.sequence, dict(operation)]
        else:
            # Replicate the result even if the operation had no effect. Otherwise the next primary could execute a retry
            # of the request, which might then change the state.
            update = [request.client, request.sequence, *self.machine.execute(operation)]
        result = self._append_and_install(update)
        self.kept[self.applied] = update
        self.kept.pop(self.applied - UPDATES_KEPT, None)
        if operation["f"] not in self.machine.weakly_durable:
            self.last_required = self.applied
        return Outcome.ok(result)

    def _remembered(self, request: Request) -> Outcome | None:
        return self.clients.outcome(request.client, request.sequence)

    def _acknowledged(self) -> int:
        """Return the number of the last update that every required backup has acknowledged."""
        acked = [-1 if progress.acked is None else progress.acked for progress in self.progress.values()]
        return min(acked, default=self.applied)

    def _reply_to_acknowledged(self) -> None:
        acknowledged = self._acknowledged()
        while self.pending and self.pending[0].after <= acknowledged:
            pending = self.pending.popleft()
            self.io.reply(pending.request, pending.outcome)
        self._check_change()

    # ---- membership changes

    def on_change(self, request: Request) -> None:
        f, replica = request.operation["f"], request.operation["key"]
        if self.role != "primary":
            self._reply_failure(request, "not the primary", leader=self._leader())
        elif f == "join" and not self.detector.is_alive(replica) and replica != self.io.id:
            self._reply_failure(request, f"{replica} can't join: {self.io.id} doesn't hear it")
        elif f == "leave" and (set(self.view.members) <= {replica} or set(self.admitted) == {replica}):
            # A primary that has logged its own removal is still in the view, but is no longer in `admitted`.
            self._reply_failure(request, f"{replica} can't leave: it is the last member")
        elif self.change.begin(request, _CHANGE_TIMEOUTS * self.options.failure_timeout_seconds):
            self._log_membership_change(f == "join", replica)
            self.change.index = self.last_required
            self._send_updates(self.applied)
            self._check_change()

    def _log_membership_change(self, joins: bool, replica: str) -> None:
        """Append an update that adds the replica to the admitted replicas or removes it, unless that changes nothing."""
        if joins == (replica in self.admitted):
            return
        wanted = set(self.admitted) ^ {replica}
        update = [None, 0, [name for name in self.io.replicas if name in wanted]]
        self._append_and_install(update)
        self.kept[self.applied] = update
        self.last_required = self.applied
        if replica in self.view.members and replica != self.io.id:
            self._begin_view(self.view.members, since=self.view.since)

    def _check_change(self) -> None:
        """Reply to the administrator's requests if the membership change is complete or has timed out."""
        change = self.change
        if change.replica and self._acknowledged() >= change.index and self._is_complete(change):
            change.end(Outcome.ok(None))
            if self.io.id not in self.admitted:
                self._step_down("it was removed from the cluster")
                self._heartbeat()
        elif change.is_late:
            change.end(Outcome.info(f"it isn't known yet whether {change.replica} can {change.f}"))

    def _is_complete(self, change: PendingMemberChange) -> bool:
        if change.replica == self.io.id:
            # The primary may leave only if a backup remains. Otherwise no other replica would have the change or the
            # writes after it.
            return change.f == "join" or any(peer in self.admitted for peer in self.progress)
        if change.f == "leave":
            return change.replica not in self.progress
        progress = self.progress.get(change.replica)
        return change.replica in self.view.members and progress is not None and progress.acked is not None

    # ---- updates

    def _append_and_install(self, update: list[Any]) -> Any:
        self._append({"type": "entry", "entry": update})
        return self._install(update)

    def _install(self, update: list[Any]) -> Any:
        """Install an update that is in the journal. Returns the result of its operation."""
        self._add_update(update)
        return self._apply_update(update)

    def _add_update(self, update: list[Any]) -> None:
        self.applied += 1
        if update[0] is None:  # a membership change applies once it is logged, even if execution lags
            self.admitted = tuple(update[2])
        self.observed_updates.append(
            Agreed(ONE_UPDATE, f"update {self.applied} of {self.view.epoch_name}", update, "update")
        )

    def _apply_update(self, update: list[Any]) -> Any:
        """Apply an update to the state machine and the client table. Returns the result of its operation."""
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
        """Send each backup the updates that have not been sent to it yet, at least up to update `number`."""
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
                self._append_and_install(update)
        self._send(sender, {"type": "ok", "applied": self.applied})

    def _on_ok(self, sender: str, view: View, message: Message) -> None:
        progress = self.progress.get(sender)
        if progress is None or not view.same_epoch(self.view):
            return
        if progress.acked is None or message["applied"] > progress.acked:
            progress.acked = message["applied"]
            progress.progressed_at = self.io.now()
            self._reply_to_acknowledged()

    # ---- state transfer and compaction

    def _state(self) -> Record:
        return {
            "type": "state",
            "view": self.view,
            "admitted": self.admitted,
            "applied": self.applied,
            **self._machine_and_clients(),
        }

    def _state_for(self, peer: str) -> Message:
        """Build a state transfer message. It is valid only for the incarnation of the peer that was heard most recently."""
        return {**self._state(), "for": self.peer_states[peer].life}

    def _restore(self, state: Record) -> None:
        self.view = View.from_json(state["view"])
        self.admitted = tuple(state["admitted"])
        self.applied = state["applied"]
        self._restore_machine_and_clients(state)

    def _on_state(self, sender: str, view: View, message: Message) -> None:
        if view.rank < self.view.rank or self.io.id not in view.members:
            return
        if not self.active and (message["for"] != self.life or view.rank < self.highest):
            return
        if view.same_epoch(self.view) and message["applied"] <= self.applied:
            # This state transfer is delayed or duplicated. The replica already has these updates of the same epoch.
            self._write_view(view)
        else:
            self._step_down(f"the state from {sender} replaces its own")
            self._restore(message)
            self._compact()
        if not self.active:
            self.io.log(f"joined view {view.number} of {sender} at update {self.applied}")
            self.active = True
            self._heartbeat()  # from now on this replica may become the next primary
        self._send(sender, {"type": "ok", "applied": self.applied})

    def _compact(self) -> None:
        self._replace_journal([self._state()])

    # ---- views

    def _write_view(self, view: View) -> None:
        """Write the view to disk, if it is new."""
        if view != self.view:
            self.view = view
            self._append({"type": "view", "view": view})

    def _begin_view(self, members: Iterable[str], since: int | None = None) -> None:
        """Start a new view with this replica as the primary.

        To continue the current epoch, pass the number of its first view as `since`. Otherwise a new epoch begins.
        """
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
        # Include all live replicas from the start, because an excluded replica might also try to become the primary.
        self._begin_view(self.detector.alive())
        self.progress.clear()
        for peer in self.view.members:
            if peer != self.io.id:
                self._admit(peer)

    def _admit(self, peer: str) -> None:
        """Make a joining replica a member: send it the state, and require its acknowledgments from now on.

        Its acknowledgments are required immediately, because it can become the primary as soon as it has the state.
        """
        now = self.io.now()
        life = self.peer_states[peer].life
        progress = self.progress.get(peer)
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
        """Leave the current view. Pending requests get an unknown outcome, since the next primary may or may not have
        their updates.
        """
        if self.active:
            self.io.log(f"leaves view {self.view.number}: {reason}")
        self.active = False
        for pending in self.pending:
            self.io.reply(pending.request, Outcome.info("the primary was replaced before all backups had it"))
        self.pending.clear()
        self.change.end(Outcome.info("the primary was replaced before the change was complete"))
        self.progress.clear()
        self.kept.clear()

    # ---- failure detection and failover

    def _send(self, peer: str, message: Message) -> None:
        self.io.send(peer, {**message, "view": self.view})

    def _heartbeat(self, only_to: str | None = None) -> None:
        hears = {peer: self.peer_states[peer].life for peer in self.detector.alive()}
        message = {
            "type": "heartbeat",
            "active": self.active,
            "applied": self.applied,
            "life": self.life,
            "hears": hears,
            "highest": self.highest,
        }
        for peer in [only_to] if only_to else self.io.peers:
            self._send(peer, message)

    def _check_backups(self) -> None:
        """Exclude the backups that are silent or make no progress, and retransmit unacknowledged updates."""
        now = self.io.now()
        self.progress = {peer: progress for peer, progress in self.progress.items() if self.detector.is_alive(peer)}
        members = {self.io.id}
        for peer, progress in self.progress.items():
            if progress.acked == progress.sent:
                progress.progressed_at = now
            if peer in self.view.members and now - progress.progressed_at <= self.options.failure_timeout_seconds:
                members.add(peer)
        # Excluded replicas accept only the highest view.
        if members != set(self.view.members) or self.highest > self.view.rank:
            self._begin_view(members, since=self.view.since)
        self._reply_to_acknowledged()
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
        """Take over if the primary has failed and no other live member has a lower replica number."""
        primary = self.view.primary
        if self.detector.is_alive(primary) and self.peer_states[primary].active:
            return
        members = [peer for peer in self.detector.alive() if self.peer_states[peer].active and peer != primary]
        if all(replica_number(peer) > replica_number(self.io.id) for peer in members):
            self._become_primary(f"{primary} appears to have failed")

    def _lead_if_all_crashed(self) -> None:
        """Take over if no replica is a member of a view, unless another replica may have newer updates."""
        alive = self.detector.alive()
        if any(self.peer_states[peer].active for peer in alive):
            return
        # A peer that has not heard from this incarnation may have reported its state long ago, so ignore it.
        alive = [peer for peer in alive if self.peer_states[peer].hears_me]
        known = {peer: (self.peer_states[peer].view, self.peer_states[peer].applied) for peer in alive}
        known[self.io.id] = (self.view, self.applied)
        if self._successor(known) == self.io.id:
            self._become_primary("no replica is in a view, and none has newer updates")

    def _successor(self, known: dict[str, tuple[View, int]]) -> str | None:
        """Return the replica that should take over after all replicas have crashed, or None while a member of the last
        view is down.

        `known` maps each replica to its last view and the number of its last update.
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
            self._heartbeat(sender)  # informs the sender of the later view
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
            self._heartbeat(sender)  # the sender is waiting for confirmation that its new incarnation is heard

    def _follow_view(self, view: View, active: bool) -> None:
        """Handle a higher view reported by one of its members: adopt that view, or step down."""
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
                self.progress.pop(sender, None)  # it has left the view, and can return only through a state transfer
                self._reply_to_acknowledged()
            if self.peer_states[sender].hears_me and sender in self.admitted:
                self._admit(sender)
        elif self.role == "joining":
            self._lead_if_all_crashed()

    # ---- observations for the simulator's invariants

    def observe(self) -> Iterator[Observation]:
        """Report the observations from which the simulator checks this protocol's invariants.

        Most invariants hold even during split brain, because each primary has its own epoch. Acknowledged updates are
        guaranteed to survive only with `replication: sync`, and only until the failure detector wrongly suspects a
        replica.
        """
        last = self.observed
        is_primary = self.role == "primary"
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
                position = f"after update {self.applied} of {self.view.epoch_name}"
                yield Agreed(SAME_STATE, position, [self.machine.digest(), self.clients.digest()], "state-digest")

    def _has_executed_all(self) -> bool:
        """Whether all updates up to `applied` are executed, so that states can be compared."""
        return True
