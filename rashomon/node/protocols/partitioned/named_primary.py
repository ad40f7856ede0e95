"""Primary-backup for one group of partitioned data, whose primary the map's group names for a time.

The idea
    The members of a group can't agree on a primary by themselves: two of them may not hear each other, and each believe that
    the other is dead. So a few replicas that run a consensus protocol, those of the map, do it for all groups. They keep a
    view of each group: its number, its primary, and its members, who all have everything that was ever acknowledged.

A view changes
    The primary asks for a view without a member that doesn't answer, or with one that has caught up. When the primary itself
    is silent, the map's leader names another member, but not before the old primary's lease is over.

The lease
    The primary renews its lease by asking the map for the view. For `lease_seconds` after it has asked, by its own clock, it
    may answer reads from its own state. The map's leader counts from its answer; one that has just begun to lead counts from
    there, since it doesn't know what the last one has promised. Both allow for clocks that drift by `max_drift`. A replica that
    gets no answers says so when it asks, and gets no lease: it may be heard by all and hear nobody.

Messages
    state     view, index, machine,    you are in this view, or shall be: begin with this state, and the commands after it
              commands
    entries   view, first, commands    all commands that you may lack
    stored    view, index              I have everything up to there on my disk
    hello     view, hears              I am alive, and hear these

    A command is executed when ALL members have stored it. A member that knows a later view refuses, so a primary that was
    replaced gets nothing acknowledged any more.

Source: Lamport, Malkhi and Zhou, "Vertical Paxos and primary-backup replication", 2009.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from typing import Any

from pydantic import Field

from rashomon.node.machine import Machine, Operation
from rashomon.node.protocol import Io, Message, Outcome, Protocol, ProtocolOptions, Record, Request, Status


class NamedPrimaryOptions(ProtocolOptions):
    promise_depends_on = frozenset({"max_drift"})

    lease_seconds: float = Field(
        default=1.0, gt=0, le=86_400, description="how long a primary may answer reads after it has asked the map"
    )
    max_drift: float = Field(
        default=0.1, ge=0, lt=1, description="the share by which a clock may run faster or slower than true time"
    )
    failure_timeout_seconds: float = Field(
        default=0.6, gt=0, le=86_400, description="a member silent for so long is left out of the next view"
    )
    retry_seconds: float = Field(
        default=0.15, gt=0, le=86_400, description="how often a replica says that it is alive, and repeats messages"
    )
    snapshot_every: int = Field(
        default=1_000, ge=1, le=1_000_000_000, description="entries after which the journal becomes a snapshot"
    )


ENTRIES_PER_MESSAGE = 256

AskMap = Callable[..., int]


class NamedPrimary(Protocol):
    name = "named-primary"
    promises = "linearizable while clocks drift no more than max_drift; available while the map is"
    roles = ("primary", "backup")
    leader_role = "primary"
    Options = NamedPrimaryOptions
    invariants_class = "rashomon.harness.invariants.named_primary:NamedPrimaryInvariants"
    background_messages = frozenset({"hello"})
    message_templates = {
        "state": "view {view}: begin with the state after entry {index}, and then {commands}",
        "entries": "view {view}: from entry {first} on: {commands}",
        "stored": "view {view}: stored up to entry {index}",
        "hello": "alive, in view {view}; hears {hears}",
    }

    options: NamedPrimaryOptions
    ask_map: AskMap
    """Has the map execute a command. Set by the replica."""

    def __init__(self, io: Io, machine: Machine, options: NamedPrimaryOptions) -> None:
        super().__init__(io, machine, options)
        # Durable.
        self.number = 0
        """The last view of whose primary this replica has taken anything. It refuses earlier ones."""
        self.index = 0
        """The last entry on disk."""
        # In memory.
        self.applied = 0
        self.view: dict[str, Any] = {"number": 0, "primary": None, "members": []}
        """The last view that the map has told."""
        self.heard_at: dict[str, float] = {}
        """By replica: when it was last heard, and heard this one."""
        self.received_at: dict[str, float] = {}
        """By replica: when it was last heard."""
        self.map_answered_at = -math.inf
        self.lease_until = -math.inf
        self.written = 0
        """Entries since the last snapshot on disk."""
        # Of the primary.
        self.led = 0
        """The view that this replica leads, or begins to lead; 0 if it leads none."""
        self.entries: dict[int, Operation] = {}
        """By index: those that some member may lack."""
        self.stored: dict[str, int] = {}
        """By replica: the last entry that it has in this view. Others need the state first."""
        self.joining: str | None = None
        """A replica that has caught up, and is in the next view that was asked for."""
        self.asked_for = 0
        """The view for which this primary has asked the map for a successor."""
        self.waiting: dict[int, Request] = {}
        """By index."""
        self.reads: list[Request] = []
        self.began_at = 0.0
        """When it began to lead its view."""
        self.is_synced = False
        """Whether all members have begun this view with the primary's state."""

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
        now, limit = self.io.now(), self.io.now() - self.options.failure_timeout_seconds
        hears_map = self.map_answered_at > limit
        value = {"replica": self.io.id, "hears": hears_map}
        asked_at = now if hears_map else -math.inf

        def on_result(result: Any) -> None:
            self.map_answered_at = self.io.now() if result else self.map_answered_at
            self._on_view(result, asked_at)

        self.ask_map("view", value, on_result, self.options.lease_seconds)
        hears = [peer for peer in self.io.peers if self.received_at.get(peer, -math.inf) > limit]
        for peer in self.io.peers:
            self.io.send(peer, {"type": "hello", "view": self.number, "hears": hears})
        if self.led:
            self._repeat()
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

    def _on_view(self, result: Any, asked_at: float) -> None:
        if result is None or result[1]["number"] < self.view["number"]:
            return
        self.view = result[1]
        number, is_primary = self.view["number"], self.view["primary"] == self.io.id
        if self.led and not (is_primary and number == self.led):
            self._stop_leading()
        if not is_primary:
            return
        if number > self.number:
            self._begin_view(number)
        elif not self.led and self.asked_for < number:
            # It led this view before it was restarted. Nobody may take the messages of two lives for those of one.
            self._ask_for(self.view["members"])
        if self.led == number:
            lease_seconds = self.options.lease_seconds * (1 - self.options.max_drift)
            self.lease_until = max(self.lease_until, asked_at + lease_seconds)
            self._answer_reads()

    def _ask_for(self, members: Sequence[str]) -> None:
        """Ask the map for the next view, with this replica as its primary."""
        self.asked_for = self.view["number"]
        value = {"number": self.view["number"], "primary": self.io.id, "members": list(members)}

        def on_result(result: Any) -> None:
            self.asked_for = 0
            self._on_view(result, -math.inf)

        self.ask_map("name", value, on_result, self.options.lease_seconds)

    def _begin_view(self, number: int) -> None:
        """Begin with all that is on disk here: every member has every entry that was acknowledged."""
        self.io.log(f"is the primary of view {number}, with {', '.join(self.view['members'])}")
        self.led = self.number = number
        self.is_synced, self.joining = False, None
        self.stored = {}
        self.began_at = self.io.now()
        self._write_snapshot()
        self._repeat()
        self._commit()

    def _stop_leading(self) -> None:
        self.led, self.is_synced = 0, False
        for request in (*self.waiting.values(), *self.reads):
            self.io.reply(request, Outcome.info("another replica became the primary", leader=self.view["primary"]))
        self.waiting, self.reads = {}, []

    def _change_members(self) -> None:
        """Ask for a view without a member that is silent, or with a replica that has caught up."""
        if self.asked_for or self.map_answered_at < self.io.now() - self.options.failure_timeout_seconds / 2:
            return  # if nobody is heard, not even the map, the fault is probably here
        members, limit = self.view["members"], self.io.now() - self.options.failure_timeout_seconds
        needed = {*members, *([self.joining] if self.joining else [])} - {self.io.id}
        silent = [name for name in needed if max(self.heard_at.get(name, 0), self.began_at) < limit]
        if silent:
            self._ask_for([name for name in members if name not in silent])
        elif self.is_synced:
            ready = [name for name in self.io.peers if name not in members and self.stored.get(name) == self.index]
            if ready:
                # From now on nothing is acknowledged without it, since the map may name it at once.
                self.joining = ready[0]
                self._ask_for([*members, ready[0]])

    # ---- the log

    def on_request(self, request: Request) -> None:
        if not self.leading:
            self.io.reply(request, Outcome.fail("not the primary", leader=self.view["primary"]))
        elif self.machine.is_query(request.operation):
            self.reads.append(request)
            self._answer_reads()
        else:
            self.index += 1
            self.waiting[self.index] = request
            self.entries[self.index] = request.operation
            self._write(request.operation)
            for peer in self.stored:
                if self._has_entries_after(self.stored[peer]):
                    self._send_entries(peer)
            self._commit()

    def _answer_reads(self) -> None:
        if self.leading and self.io.now() < self.lease_until:
            for request in self.reads:
                self.io.reply(request, Outcome.ok(self.machine.execute(request.operation).result))
            self.reads = []

    def _write(self, command: Operation) -> None:
        self.io.append({"type": "entry", "view": self.number, "index": self.index, "command": command})
        self.written += 1

    def _write_snapshot(self) -> None:
        """Replace the journal by the state after the last applied entry, and the entries after that."""
        state = {"type": "state", "view": self.number, "index": self.applied, "machine": self.machine.snapshot()}
        rest = range(self.applied + 1, self.index + 1)
        entries = [{"type": "entry", "view": self.number, "index": at, "command": self.entries[at]} for at in rest]
        self.io.compact([state, *entries])
        self.written = 0

    def _apply(self, index: int) -> None:
        result = self.machine.apply(self.entries[index])
        self.applied = index
        if index in self.waiting:
            self.io.reply(self.waiting.pop(index), Outcome.ok(result))

    def _commit(self) -> None:
        """Execute what all members have stored."""
        needed = {*self.view["members"], *([self.joining] if self.joining else [])} - {self.io.id}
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
        """Send all that the replica hasn't confirmed: a message may be lost, or overtake another one."""
        first = self.stored[peer] + 1
        commands = [self.entries[index] for index in range(first, min(self.index + 1, first + ENTRIES_PER_MESSAGE))]
        self.io.send(peer, {"type": "entries", "view": self.led, "first": first, "commands": commands})

    def _has_entries_after(self, index: int) -> bool:
        return index == self.index or index + 1 in self.entries

    def _repeat(self) -> None:
        """Send each replica that is alive what it lacks."""
        limit = self.io.now() - self.options.failure_timeout_seconds
        for peer in self.io.peers:
            if self.heard_at.get(peer, -math.inf) < limit:
                self.stored.pop(peer, None)  # it gets the state when it is back
            elif peer not in self.stored or not self._has_entries_after(self.stored[peer]):
                state = {"type": "state", "view": self.led, "index": self.applied, "machine": self.machine.snapshot()}
                # With these commands: what all members have stored must not be lost on the way to the next view.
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
            return  # the state comes first
        self.io.send(sender, {"type": "stored", "view": view, "index": self.index})
