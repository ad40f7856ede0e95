"""Partitioned data: each group of replicas has a part of the keys, and transactions may need several groups.

The idea
    One replicated log puts all requests into one order, and so does all work in one place. If the keys are divided among
    groups, each with a log of its own, groups that have nothing to do with each other don't wait for each other. Each group
    runs a protocol that knows nothing of the others: Raft or Multi-Paxos (`groups`), which elects its own leader. Only a
    transaction with keys of several groups needs more: two-phase commit.

The groups
    map         knows which group has which keys, and can move a range of them to another group
    group 1..   data, locks, transactions in doubt and decisions, all replicated by the group's log

    A campaign names them: `replicas: {map: 3, group 1: 3, group 2: 3}`. If it doesn't, nine replicas are divided like this, and
    of fewer each is a member of every group.

    With `groups: primary-backup` the groups elect nobody. The map's group, which runs Raft then, names the primary of each
    other group for a time, as a few replicas of a data center do for all its clusters: see `named_primary`.

A transaction in one group
    The replica that a client asks, which may be any, looks into the map and sends the transaction to the leader of the group.
    It becomes one entry of that group's log (`run`), and is executed when the entry is committed. There is no second phase. If
    it only reads, the group answers it as its protocol answers reads (`read`).

A transaction over groups
    The first of its groups is its home. The home's log has everything that the transaction needs to be finished:

        begin    home              the transaction, and the locks of its first part      entry in the home's log
        lock     each other group  can you commit your part? A yes keeps its locks       entry in that group's log
        decide   home              all have said yes: commit; else abort                 entry in the home's log
        finish   each other group  the decision: change the values, release the locks    entry in that group's log

    The client gets its answer after `decide`. Nobody can read anything older then: the locks stay until `finish`.

When somebody dies
    Two-phase commit is known to block: a group that has said yes can do nothing before it knows the decision, and if the only
    one who can decide is dead, it waits. Here nobody is the only one. Votes and decisions are entries of logs, so any member
    of the home group that becomes its leader reads in its own state which transactions are open, and goes on where the last
    leader stopped. All commands may come again, and the first decision in the log counts. `coordinator: single` shows the
    other way: one replica decides all transactions over groups. While it is dead they wait, and their locks stay.

Conflicts
    Transactions that only read a key share its lock. A transaction that meets another one's lock waits at the group's leader,
    at most for `lock_seconds`; then it fails for good. Locks are taken in the order of the groups, and in one group all at
    once. So there is no circle of transactions that wait for each other.

Ranges that move
    The leader of the map brings a range from one group to another (`move_seconds`): the old group gives up its keys when no
    transaction in doubt has a lock on them, the new group takes them, and only then the map changes. A group knows what it
    has. So a replica with an old map does no harm: the group refuses, and the replica asks for the new map. A transaction over
    groups that meets such a move fails.

Clients
    Each group remembers the last request of each client and its outcome, and passes that on with the keys. So a request that
    comes again gets its first outcome, at whichever replica. An aborted transaction stays aborted.

What it survives, and where it stops
    With Raft or Multi-Paxos it stays strictly serializable under any crashes, restarts, pauses, partitions, lost, repeated,
    late and reordered messages, and wrong clocks. A transaction needs a majority of each of its groups, and none of the
    others. It doesn't survive a replica that loses its disk. Named primaries have leases, so with them clocks may drift by
    `max_drift`, and not jump.

Sources: Gray and Lamport, "Consensus on transaction commit", 2006; Baker and others, "Megastore", 2011; Corbett and others,
"Spanner: Google's globally-distributed database", 2012, whose commit this one resembles, without its clocks.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, ClassVar

from rashomon.node.machine import Machine
from rashomon.node.observations import Agreed, Observation
from rashomon.node.protocol import Io, Message, Record, Request, Status
from rashomon.node.protocols.group import Group, GroupHost
from rashomon.node.protocols.partitioned.asks import Asks
from rashomon.node.protocols.partitioned.commands import Commands
from rashomon.node.protocols.partitioned.courses import Course, Courses, Move
from rashomon.node.protocols.partitioned.group_state import GroupState, make_group_state
from rashomon.node.protocols.partitioned.map_state import make_map_state
from rashomon.node.protocols.partitioned.named_primary import NamedPrimary, NamedPrimaryOptions
from rashomon.node.protocols.partitioned.options import GROUP_PROTOCOLS, PartitionedOptions
from rashomon.node.protocols.partitioned.placement import (
    COORDINATOR,
    MAP,
    SHARES,
    Groups,
    first_owners,
    groups_of,
    shares_of,
)
from rashomon.node.protocols.partitioned.requests import ClientRequests
from rashomon.node.protocols.partitioned.views import MapCommands
from rashomon.node.traits import ProtocolTraits, ProtocolVariant

TICK_SECONDS = 0.1

_OWN_TEMPLATES = {
    "started": "start number {number}",
    "read": "to {for}: read {value[steps]:steps}",
    "run": "to {for}: execute {value[steps]:steps}, for {value[client]}",
    "begin": "to {for}: begin {value[steps]:steps}, for {value[client]}",
    "lock": "to {for}: can you commit your part of {value[transaction]}? {value[steps]:steps}",
    "finish": "to {for}: {value[commit]:commit-or-abort} {value[transaction]}",
    "give": "to {for}: give up shares {value[shares]} of the keys (move {value[number]})",
    "take": "to {for}: take shares {value[shares]} of the keys (move {value[number]})",
    "answer": ("not the leader of the group; perhaps {leader}", "answer to {to}: {result}"),
    "ask-map": "which group has which keys?",
    "map": "map {version}",
}


def _templates() -> dict[str, Sequence[str]]:
    """The protocol's own templates, and those of the groups' protocols with the name of the group before them."""
    templates: dict[str, list[str]] = {}
    for protocol in GROUP_PROTOCOLS.values():
        for type, texts in protocol.message_templates.items():
            for text in (texts,) if isinstance(texts, str) else texts:
                templates.setdefault(type, []).append(f"{{group}}: {text}")
    for type, texts in _OWN_TEMPLATES.items():
        templates.setdefault(type, []).extend((texts,) if isinstance(texts, str) else texts)
    return {type: tuple(texts) for type, texts in templates.items()}


class Partitioned(GroupHost):
    name = "partitioned"
    promises = (
        "strictly serializable transactions under crashes, restarts, pauses, partitions and any delay or loss of messages; "
        "available while each group has a majority that is up and connected"
    )
    consistency = "strictly serializable"
    tolerates = "f of 2f + 1 replicas in each group"
    roles = ("leader", "follower")
    leader_role = "leader"
    Options = PartitionedOptions
    invariants_class = "rashomon.harness.invariants.partitioned:PartitionedInvariants"
    known_parts = None
    machines = {"transactions": frozenset({"transaction"})}
    machines_reason = "it has to know which keys an operation reads and writes"
    background_messages = frozenset({"heartbeat", "alive", "ask-map", "map"})
    traits = ProtocolTraits(cost_rank=120, cost_variants=(ProtocolVariant({"groups": "multi-paxos"}),))
    message_templates = _templates()

    group_state: ClassVar[type[GroupState]] = GroupState
    course: ClassVar[type[Course]] = Course
    map_commands: ClassVar[type[MapCommands]] = MapCommands

    options: PartitionedOptions

    def __init__(self, io: Io, machine: Machine, options: PartitionedOptions) -> None:
        super().__init__(io, machine, options)
        self.cluster = groups_of(io)
        self.owners = first_owners(self.cluster, options.ranges)
        if options.coordinator == "single":
            self.cluster = {**self.cluster, COORDINATOR: self.cluster[MAP][:1]}
        self.groups = {name: self._make_group(name) for name, members in self.cluster.items() if io.id in members}
        self.asks = Asks(io, self.cluster, options.retry_seconds, self.deliver)
        self.requests = ClientRequests(io, self.asks, self.cluster, options.answer_seconds, self.deliver)
        self.commands = {
            name: (self.map_commands if name == MAP else Commands)(io, group, options.lock_seconds, self.deliver)
            for name, group in self.groups.items()
        }
        lease = options.for_group("")
        if isinstance(lease, NamedPrimaryOptions) and isinstance(commands := self.commands.get(MAP), MapCommands):
            commands.lease = lease
        self.courses = {
            name: Courses(group, self.asks, options.vote_seconds, self.course)
            for name, group in self.groups.items()
            if name != MAP
        }
        self.move = Move(self.groups[MAP], self.asks) if MAP in self.groups else None
        self.seen: dict[str, int] = {}
        """By group: how many changes its state had when that was last looked at."""
        self.led: set[str] = set()
        """The groups that this replica led then."""

    @classmethod
    def state_class(
        cls, group: str, service: type[Machine], owners: Sequence[str | None], groups: Groups
    ) -> type[Machine]:
        """Return the state machine of a group, in a cluster whose map begins with these owners."""
        if group == MAP:
            return make_map_state(owners, groups)
        return make_group_state(group, service, shares_of(owners, group), cls.group_state)

    @classmethod
    def needs_all(cls, options: Any) -> bool:
        return bool(options.coordinator == "single")

    def _make_group(self, name: str) -> Group:
        protocol, options = self.options.protocol_class_of(name), self.options.for_group(name)
        state = self.state_class(name, type(self.machine), self.owners, self.cluster)
        group = Group(self, name, self.cluster[name], protocol, state(), options)
        if isinstance(group.protocol, NamedPrimary):
            group.protocol.ask_map = lambda f, value, on_result, seconds: self.asks.ask(
                MAP, f, {**value, "group": name}, on_result, seconds
            )
        return group

    # ---- start, timers and status

    def recover(self, records: Sequence[Record]) -> None:
        self.read_journal(records)
        self.asks.last_number = self.starts << 32
        for name, group in self.groups.items():
            group.recover(list(self.journals.setdefault(name, [])), self.starts)
        self.io.set_timer("tick", TICK_SECONDS)
        if self.move and self.options.move_seconds:
            self.io.set_timer("move", self.options.move_seconds)
        self._settle()

    def on_timer(self, name: str) -> None:
        group, _, timer = name.rpartition("/")
        if group:
            self.groups[group].protocol.on_timer(timer)
        elif name == "move":
            self.io.set_timer("move", self.options.move_seconds)
            self._begin_move()
        else:
            self.io.set_timer("tick", TICK_SECONDS)
            self.asks.tick()
            self.requests.tick()
            if isinstance(commands := self.commands.get(MAP), MapCommands):
                commands.name_primaries()
            self.seen.clear()
        self._settle()

    def status(self) -> Status:
        inner = {name: group.protocol.status() for name, group in self.groups.items()}
        leads = any(group.is_leader for group in self.groups.values())
        return {
            "role": "leader" if leads else "follower",
            "leader": self.io.id if leads else next((status["leader"] for status in inner.values()), None),
            "term": ", ".join(str(status["term"]) for status in inner.values()),
            "log_index": sum(status["log_index"] for status in inner.values()),
            "commit_index": sum(status["commit_index"] for status in inner.values()),
            "digest": "-".join(status["digest"] for status in inner.values()),
            "details": {"groups": inner},
        }

    # ---- requests and messages

    def on_request(self, request: Request) -> None:
        self.requests.add(request, self.machine.is_query(request.operation))
        self._settle()

    def _handle(self, sender: str, message: Message) -> None:
        if "group" in message:
            self.groups[message["group"]].protocol.on_message(sender, message)
            return
        match message["type"]:
            case "ask-map":
                state = self.groups[MAP].state
                self.deliver(sender, {"type": "map", "version": state.version, "owners": state.owners})
            case "map":
                self.requests.on_map(message)
            case "answer":
                self.asks.on_answer(sender, message)
            case _:
                self.commands[message["for"]].add(sender, message)

    def _notice_changes(self) -> bool:
        """Go on with transactions and moves of groups whose state or leader has changed. Returns whether there were any."""
        noticed = False
        for name, group in self.groups.items():
            changes, leads = group.state.changes, group.is_leader
            if self.seen.get(name) == changes and leads == (name in self.led):
                continue
            self.seen[name], noticed = changes, True
            if leads and name not in self.led:
                self.led.add(name)
                self.begin_to_lead(group)
            elif not leads:
                self.led.discard(name)
            self.commands[name].update()
            if name != MAP:
                self.courses[name].update()
            elif self.move:
                self.move.update()
        return noticed

    def begin_to_lead(self, group: Group) -> None:
        """This replica leads the group from now on. All that it has to go on with is in the group's state."""
        commands = self.commands[group.name]
        if isinstance(commands, MapCommands):
            commands.begin_to_lead()
        else:
            self.io.log(f"leads {group.name}, which has said yes to {len(group.state.locked)} transactions in doubt")

    def _begin_move(self) -> None:
        """If this replica leads the map: move a range from the group that has most to the next one."""
        map = self.groups[MAP]
        names = [name for name in self.cluster if name not in (MAP, COORDINATOR)]
        if not map.is_leader or map.state.move or len(names) < 2:
            return
        owned = {name: shares_of(map.state.owners, name) for name in names}
        giver = max(names, key=lambda name: len(owned[name]))
        first = self.io.random.randrange(len(owned[giver]))
        shares = owned[giver][first : first + SHARES // 10]
        to = names[(names.index(giver) + 1) % len(names)]
        map.submit("move", {"shares": shares, "to": to}, lambda _: None)

    # ---- observations for the simulator's invariants

    def observe(self) -> Iterable[Observation]:
        for name, group in self.groups.items():
            for observation in group.protocol.observe():
                if isinstance(observation, Agreed):
                    yield observation._replace(place=f"{name}, {observation.place}")
                else:
                    yield observation
