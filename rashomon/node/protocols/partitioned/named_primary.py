"""Primary-backup for one group of `partitioned`, where the `map` group appoints the primary and grants it a lease.

## The idea

The members of a primary-backup group cannot safely choose a primary by themselves, because two disconnected members may
each suspect the other. The few replicas of the `map` group, which run a consensus protocol, therefore choose for all
groups. The map stores a view of each group: a view number, the primary, and the members. Every member has all
acknowledged commands.

## View changes

The primary requests a new view to remove an unresponsive member or to add a replica that has caught up. If the primary
itself is silent, the map's leader appoints another member after the old primary's lease has expired.

## The lease

The primary renews its lease by requesting the current view from the map. It may serve reads locally for `lease_seconds`
after sending that request, measured on its own clock. The map's leader measures the lease from its response. A new
leader of the map measures from the time it took over, because it does not know which leases its predecessor granted.
Both sides allow for a clock drift of `max_drift`.

A replica may be able to send messages but not receive any. A replica that gets no responses from the map says so in its
requests, and gets no lease.

## Messages

| message | fields | meaning |
|---|---|---|
| `state` | view, index, machine, commands | start this view from this state, followed by these commands |
| `entries` | view, first, commands | all commands that the receiver has not acknowledged |
| `stored` | view, index | the sender has all commands up to this index on disk |
| `hello` | view, hears | a heartbeat, with the peers that the sender hears |

A command is executed when it is stored by all members, and by all replicas that the primary has asked the map to add. A
member that knows of a later view ignores the command, so a replaced primary cannot get any more commands
acknowledged.

Source: Lamport, Malkhi and Zhou, "Vertical Paxos and primary-backup replication", 2009.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from typing import Any

from pydantic import Field

from rashomon.node.machine import Machine, Operation
from rashomon.node.option_types import Count, MaxDrift, Seconds
from rashomon.node.protocol import Io, Message, Outcome, Protocol, ProtocolOptions, Record, Request, Status


class NamedPrimaryOptions(ProtocolOptions):
    promise_depends_on = frozenset({"max_drift"})

    lease_seconds: Seconds = Field(
        default=1.0,
        description="The length of a primary's lease from the `map` group, in seconds, during which it serves reads "
        "locally. A longer lease makes failover slower.",
    )
    max_drift: MaxDrift = 0.1
    failure_timeout_seconds: Seconds = Field(
        default=0.6,
        description="The failure detector's timeout, in seconds. A member that has been silent for this long is excluded "
        "from the group's next view.",
    )
    retry_seconds: Seconds = Field(
        default=0.15,
        description="The interval at which a replica sends heartbeats, renews its lease and retransmits messages, in "
        "seconds.",
    )
    snapshot_every: Count = Field(
        default=1_000,
        description="The number of log entries after which a replica compacts its journal into a snapshot.",
    )


ENTRIES_PER_MESSAGE = 256

MapRequester = Callable[..., int]


class NamedPrimary(Protocol):
    name = "named-primary"
    promises = "Linearizable as long as clock drift stays within max_drift. Available while the map group is available."
    roles = ("primary", "backup")
    leader_role = "primary"
    Options = NamedPrimaryOptions
    invariants_class = "rashomon.harness.invariants.named_primary:NamedPrimaryInvariants"
    background_messages = frozenset({"hello"})
    message_templates = {
        "state": "view {view}: state after entry {index}, followed by {commands}",
        "entries": "view {view}: from entry {first} on: {commands}",
        "stored": "view {view}: stored up to entry {index}",
        "hello": "alive, in view {view}; hears {hears}",
    }

    options: NamedPrimaryOptions
    request_from_map: MapRequester
    """Sends a command to the `map` group. The `Partitioned` protocol that hosts this group sets this attribute."""

    def __init__(self, io: Io, machine: Machine, options: NamedPrimaryOptions) -> None:
        super().__init__(io, machine, options)
        # Durable.
        self.number = 0
        """The number of the latest view that this replica has joined. It ignores messages from earlier views."""
        self.index = 0
        """The index of the last log entry on this replica's disk."""
        # In memory.
        self.applied = 0
        self.view: dict[str, Any] = {"number": 0, "primary": None, "members": []}
        """The latest view that this replica has received from the `map` group."""
        self.heard_at: dict[str, float] = {}
        """The time of each peer's latest message that showed that the link works in both directions."""
        self.received_at: dict[str, float] = {}
        """The time at which the latest message of any kind arrived from each peer."""
        self.map_responded_at = -math.inf
        self.lease_until = -math.inf
        self.written = 0
        """The number of entries written since the last snapshot on disk."""
        # Used by the primary only.
        self.led = 0
        """The number of the view in which this replica is the primary or is taking over, or 0 if there is none."""
        self.entries: dict[int, Operation] = {}
        """The commands that some member may still lack, by log index."""
        self.stored: dict[str, int] = {}
        """The index of the last entry that each replica has acknowledged in this view. A replica that is not in this
        mapping needs a state transfer first.
        """
        self.joining: set[str] = set()
        """The replicas that this primary has asked the map to add to the current view. A request that has timed out
        may still take effect, so a replica stays in this set until the view changes.
        """
        self.view_being_replaced = 0
        """The number of the view that this primary has asked the map to replace, or 0 if no such request is pending."""
        self.waiting: dict[int, Request] = {}
        """The requests that are waiting for their log entries to be committed, by log index."""
        self.reads: list[Request] = []
        self.began_at = 0.0
        """The time at which this replica became the primary of the current view."""
        self.is_synced = False
        """Whether all members have installed the primary's state in this view."""

    # ---- start, timers and status

    def recover(self, records: Sequence[Record]) -> None:
        for record in records:
            self.number = max(self.number, record["view"])
            if record["type"] == "state":
                self.machine.restore(record["machine"])
                self.index = record["index"]
            elif record["type"] == "entry":
                self.machine.apply(record["command"])
                self.index = record["index"]
        self.applied = self.index
        self.io.set_timer("tick", 0.01)

    @property
    def leading(self) -> bool:
        return self.led != 0 and self.is_synced

    def on_timer(self, name: str) -> None:
        self.io.set_timer("tick", self.options.retry_seconds)
        now = self.io.now()
        limit = self.io.now() - self.options.failure_timeout_seconds
        hears_map = self.map_responded_at > limit
        value = {"replica": self.io.id, "hears": hears_map}
        requested_at = now if hears_map else -math.inf

        def on_result(result: Any) -> None:
            self.map_responded_at = self.io.now() if result else self.map_responded_at
            self._on_view(result, requested_at)

        self.request_from_map("view", value, on_result, self.options.lease_seconds)
        hears = [peer for peer in self.io.peers if self.received_at.get(peer, -math.inf) > limit]
        self._send_all({"type": "hello", "view": self.number, "hears": hears})
        if self.led:
            self._retransmit()
            self._change_members()

    def status(self) -> Status:
        return {
            "role": "primary" if self.leading else "backup",
            "leader": self.io.id if self.leading else self.view["primary"],
            "term": self.view["number"],
            "log_index": self.index,
            "commit_index": self.applied,
            "digest": self.machine.digest(),
            "details": {"view": self.view},
        }

    # ---- views

    def _on_view(self, result: Any, requested_at: float) -> None:
        if result is None or result[1]["number"] < self.view["number"]:
            return
        self.view = result[1]
        number = self.view["number"]
        is_primary = self.view["primary"] == self.io.id
        if self.led and not (is_primary and number == self.led):
            self._stop_leading()
        if not is_primary:
            return
        if number > self.number:
            self._begin_view(number)
        elif not self.led and self.view_being_replaced < number:
            # This replica led this view before it restarted. Start a new view, so that backups cannot confuse the
            # messages of the two incarnations.
            self._request_view(self.view["members"])
        if self.led == number:
            lease_seconds = self.options.lease_seconds * (1 - self.options.max_drift)
            self.lease_until = max(self.lease_until, requested_at + lease_seconds)
            self._serve_reads()

    def _request_view(self, members: Sequence[str]) -> None:
        """Request the next view from the map, with these members and this replica as the primary."""
        self.view_being_replaced = self.view["number"]
        value = {"number": self.view["number"], "primary": self.io.id, "members": list(members)}

        def on_result(result: Any) -> None:
            self.view_being_replaced = 0
            self._on_view(result, -math.inf)

        self.request_from_map("name", value, on_result, self.options.lease_seconds)

    def _begin_view(self, number: int) -> None:
        """Become the primary of view `number`, continuing from the log on this replica's disk. The log of every member
        contains all acknowledged entries.
        """
        self.io.log(f"is the primary of view {number}, with {', '.join(self.view['members'])}")
        self.led = self.number = number
        self.is_synced = False
        self.joining = set()
        self.stored = {}
        self.began_at = self.io.now()
        self._write_snapshot()
        self._retransmit()
        self._commit()

    def _stop_leading(self) -> None:
        self.led = 0
        self.is_synced = False
        for request in (*self.waiting.values(), *self.reads):
            self.io.reply(request, Outcome.info("another replica became the primary", leader=self.view["primary"]))
        self.waiting = {}
        self.reads = []

    def _change_members(self) -> None:
        """Request a new view that removes a silent member or adds a replica that has caught up."""
        if self.view_being_replaced or self.map_responded_at < self.io.now() - self.options.failure_timeout_seconds / 2:
            return  # if the map is silent too, this replica is probably the one that is cut off
        members = self.view["members"]
        limit = self.io.now() - self.options.failure_timeout_seconds
        needed = {*members, *self.joining} - {self.io.id}
        silent = [name for name in needed if max(self.heard_at.get(name, 0), self.began_at) < limit]
        if silent:
            self._request_view([name for name in members if name not in silent])
        elif self.is_synced:
            ready = [name for name in self.io.peers if name not in members and self.stored.get(name) == self.index]
            if ready:
                # Wait for this replica's acknowledgments from now on, because the map may make it the primary at any
                # time.
                self.joining.add(ready[0])
                self._request_view([*members, ready[0]])

    # ---- the log

    def on_request(self, request: Request) -> None:
        if not self.leading:
            self._reply_failure(request, "not the primary", leader=self.view["primary"])
        elif self._is_query(request):
            self.reads.append(request)
            self._serve_reads()
        else:
            self.index += 1
            self.waiting[self.index] = request
            self.entries[self.index] = request.operation
            self._write(request.operation)
            for peer in self.stored:
                if self._has_entries_after(self.stored[peer]):
                    self._send_entries(peer)
            self._commit()

    def _serve_reads(self) -> None:
        if self.leading and self.io.now() < self.lease_until:
            for request in self.reads:
                self._reply_from_machine(request)
            self.reads = []

    def _entry_record(self, index: int, command: Operation) -> Record:
        """Return the journal record of an entry. `joining` tells the invariants which other replicas must store it."""
        record = {"type": "entry", "view": self.number, "index": index, "command": command}
        return {**record, "joining": sorted(self.joining)} if self.led and self.joining else record

    def _write(self, command: Operation) -> None:
        self.io.append(self._entry_record(self.index, command))
        self.written += 1

    def _write_snapshot(self) -> None:
        """Replace the journal by the state after the last applied entry, and the entries after that."""
        state = {"type": "state", "view": self.number, "index": self.applied, "machine": self.machine.snapshot()}
        rest = range(self.applied + 1, self.index + 1)
        entries = [self._entry_record(at, self.entries[at]) for at in rest]
        self.io.compact([state, *entries])
        self.written = 0

    def _apply(self, index: int) -> None:
        result = self.machine.apply(self.entries[index])
        self.applied = index
        if index in self.waiting:
            self.io.reply(self.waiting.pop(index), Outcome.ok(result))

    def _commit(self) -> None:
        """Execute the entries that all members have stored."""
        needed = {*self.view["members"], *self.joining} - {self.io.id}
        if not needed <= self.stored.keys():
            return
        self.is_synced = True
        last = min((self.stored[name] for name in needed), default=self.index)
        for index in range(self.applied + 1, last + 1):
            self._apply(index)
        if self.written >= self.options.snapshot_every:
            self._write_snapshot()
        known = min([*self.stored.values(), self.applied])
        for index in [index for index in self.entries if index <= known]:
            del self.entries[index]

    def _send_entries(self, peer: str) -> None:
        """Send a peer the entries that it has not acknowledged, since earlier messages may have been lost or reordered."""
        first = self.stored[peer] + 1
        commands = [self.entries[index] for index in range(first, min(self.index + 1, first + ENTRIES_PER_MESSAGE))]
        self.io.send(peer, {"type": "entries", "view": self.led, "first": first, "commands": commands})

    def _has_entries_after(self, index: int) -> bool:
        return index == self.index or index + 1 in self.entries

    def _retransmit(self) -> None:
        """Send each live peer the state or the entries that it lacks."""
        limit = self.io.now() - self.options.failure_timeout_seconds
        for peer in self.io.peers:
            if self.heard_at.get(peer, -math.inf) < limit:
                self.stored.pop(peer, None)  # it gets a state transfer when it returns
            elif peer not in self.stored or not self._has_entries_after(self.stored[peer]):
                state = {"type": "state", "view": self.led, "index": self.applied, "machine": self.machine.snapshot()}
                # Include the unexecuted commands. All members may already have stored them, so they must survive the
                # view change.
                commands = [self.entries[index] for index in range(self.applied + 1, self.index + 1)]
                self.io.send(peer, {**state, "commands": commands})
            elif self.stored[peer] < self.index:
                self._send_entries(peer)

    # ---- messages

    def on_message(self, sender: str, message: Message) -> None:
        kind, view = message["type"], message["view"]
        self.received_at[sender] = self.io.now()
        if kind == "stored" or (kind == "hello" and self.io.id in message["hears"]):
            self.heard_at[sender] = self.io.now()
        if kind == "hello":
            return
        if kind == "stored":
            if view == self.led:
                self.stored[sender] = max(message["index"], self.stored.get(sender, 0))
                self._commit()
            return
        if view < self.number or self.led == view:
            return
        if kind == "state":
            if view > self.number or message["index"] > self.index:
                if self.led:
                    self._stop_leading()
                self.number = view
                self.machine.restore(message["machine"])
                for command in message["commands"]:
                    self.machine.apply(command)
                self.index = self.applied = message["index"] + len(message["commands"])
                self.entries = {}
                self._write_snapshot()
        elif view == self.number and message["first"] <= self.index + 1:
            for command in message["commands"][self.index + 1 - message["first"] :]:
                self.index += 1
                self._write(command)
                self.machine.apply(command)
            self.applied = self.index
            if self.written >= self.options.snapshot_every:
                self._write_snapshot()
        elif view > self.number:
            return  # a new view must start with a state transfer
        self.io.send(sender, {"type": "stored", "view": view, "index": self.index})
