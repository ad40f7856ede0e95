"""Partitioned (sharded) data: each group of replicas owns part of the keys, and a transaction may span several groups.

## The idea

A single replicated log puts all requests in one order, so all work goes through one leader. If the keys are divided
among groups that each have their own log, unrelated transactions do not wait for each other. Each group independently
runs Raft or Multi-Paxos (option `groups`) and elects its own leader. Only a transaction that spans several groups needs
two-phase commit.

## Groups

- The `map` group records which group owns which keys, and can move a range of keys to another group.
- Each data group (`group 1`, `group 2`, ...) replicates its values, locks, in-doubt transactions and decisions in its
  log.

A campaign can define the groups with `replicas: {map: 3, group 1: 3, group 2: 3}`. Otherwise nine replicas are divided
in that way. With fewer than nine, every replica is a member of every group.

With `groups: primary-backup`, the data groups hold no elections. The `map` group then runs Raft and appoints each
group's primary with a lease, like a data center's coordination service. See the module `named_primary`.

## Single-group transactions

A client can send a transaction to any replica. That replica looks up the keys in the map and forwards the transaction
to the group's leader. The transaction becomes one entry in the group's log (`run`) and is executed when that entry is
committed. There is no second phase. A read-only transaction (`read`) is served like any read in the group's protocol.

## Multi-group transactions

The first of a transaction's groups is its home group, which acts as the coordinator. The home group's log contains
everything that is needed to finish the transaction. Each step is an entry in the log of the group that executes it:

| step | group | effect |
|---|---|---|
| `begin` | home | records the transaction, and locks the home group's keys |
| `lock` | each other group | votes; a group that votes yes keeps its locks |
| `decide` | home | commits if all groups voted yes, and aborts otherwise |
| `finish` | each other group | applies the decision and releases the locks |

The client gets its reply after `decide`. No later transaction can read the old values, because the locks are held until
`finish`.

## Failures

Classic two-phase commit blocks: a participant that has voted yes must wait for the decision, even if the coordinator
has crashed. Here the coordinator is replicated, because votes and decisions are log entries. A new leader of the home
group finds the unfinished transactions in its own state and resumes them. All commands are idempotent, and the first
decision in the log wins.

`coordinator: single` demonstrates the blocking variant, in which one replica decides all multi-group transactions.
While that replica is down, these transactions wait and keep their locks.

## Conflicts

Transactions that only read a key share its lock. A transaction that is blocked by a lock waits at the group's leader
for at most `lock_seconds`, and then fails permanently. A transaction takes its locks in the order of the groups, and
takes all locks within a group at once, so there are no deadlocks.

## Moving ranges

The map's leader periodically moves a range of keys between groups (option `move_seconds`). The old group gives up the
keys once no in-doubt transaction has a lock on them. The new group then takes them, and finally the map is updated.
Each group knows which keys it owns, so an outdated map is harmless: the group rejects the request, and the replica
fetches the new map. A multi-group transaction can fail if one of its keys moves to another group while the transaction
is running.

## Clients

Each group stores the last request of each client and its outcome, and transfers this table along with a range of keys.
A retried request therefore gets its original outcome from any replica. An aborted transaction stays aborted.

## Guarantees and limits

With Raft or Multi-Paxos, the protocol is strictly serializable under any crashes, restarts, pauses, partitions, clock
errors, and lost, duplicated, delayed or reordered messages. A transaction needs a majority in each group that it uses,
and does not depend on the other data groups. The protocol does not tolerate the loss of a disk. With
`groups: primary-backup` it relies on leases, so clocks must not jump or drift by more than `max_drift`. A data group then
needs a member of its latest view instead of a majority, because the other replicas may lack acknowledged commands.

Sources: Gray and Lamport, "Consensus on transaction commit", 2006; Baker and others, "Megastore", 2011; Corbett and
others, "Spanner: Google's globally-distributed database", 2012. The commit protocol resembles Spanner's, without its
clocks.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, ClassVar, Literal

from pydantic import Field, model_validator

from rashomon.node.machine import Machine
from rashomon.node.observations import Agreed, Observation
from rashomon.node.option_types import Seconds
from rashomon.node.protocol import Io, Message, Protocol, ProtocolOptions, Record, Request, Status
from rashomon.node.protocols.group import Group, GroupHost
from rashomon.node.protocols.multi_paxos import MultiPaxos
from rashomon.node.protocols.partitioned.command_sender import CommandSender
from rashomon.node.protocols.partitioned.commands import Commands
from rashomon.node.protocols.partitioned.coordinator import RangeMover, TransactionCoordinator, TransactionCoordinators
from rashomon.node.protocols.partitioned.group_state import GroupState, make_group_state
from rashomon.node.protocols.partitioned.map_state import make_map_state
from rashomon.node.protocols.partitioned.named_primary import NamedPrimary, NamedPrimaryOptions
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
from rashomon.node.protocols.raft import Raft
from rashomon.node.traits import ProtocolTraits, ProtocolVariant

TICK_SECONDS = 0.1

_OWN_TEMPLATES = {
    "started": "start number {number}",
    "read": "to {for}: read {value[steps]:steps}",
    "run": "to {for}: execute {value[steps]:steps}, for {value[client]}",
    "begin": "to {for}: begin {value[steps]:steps}, for {value[client]}",
    "lock": "to {for}: can you commit your part of {value[transaction]}? {value[steps]:steps}",
    "finish": "to {for}: {value[commit]:commit-or-abort} {value[transaction]}",
    "give": "to {for}: hand over the keys in hash slots {value[shares]} (move {value[number]})",
    "take": "to {for}: take over the keys in hash slots {value[shares]} (move {value[number]})",
    "answer": ("no result; the group's leader may be {leader}", "response to {to}: {result}"),
    "ask-map": "which group owns which keys?",
    "map": "map version {version}",
}
GROUP_PROTOCOLS: dict[str, type[Protocol]] = {"raft": Raft, "multi-paxos": MultiPaxos, "primary-backup": NamedPrimary}


def _templates() -> dict[str, Sequence[str]]:
    """Combine this protocol's message templates with the templates of the groups' protocols. Each template of a group's
    protocol is prefixed with the group's name.
    """
    templates: dict[str, list[str]] = {}
    for protocol in GROUP_PROTOCOLS.values():
        for type, texts in protocol.message_templates.items():
            for text in (texts,) if isinstance(texts, str) else texts:
                templates.setdefault(type, []).append(f"{{group}}: {text}")
    for type, texts in _OWN_TEMPLATES.items():
        templates.setdefault(type, []).extend((texts,) if isinstance(texts, str) else texts)
    return {type: tuple(texts) for type, texts in templates.items()}


class PartitionedOptions(ProtocolOptions):
    promise_depends_on = frozenset({"groups", "group_options", "coordinator"})

    groups: Literal["raft", "multi-paxos", "primary-backup"] = Field(
        default="raft",
        description="The replication protocol inside each group (shard). With `primary-backup`, the `map` group runs Raft "
        "and appoints the primary of each other group with a lease.",
    )
    group_options: dict[str, Any] = Field(
        default={},
        description="The options of the protocol that `groups` selects, such as `{election_seconds: 1}` for Raft. With "
        "`primary-backup`, the options are `lease_seconds`, `max_drift`, `failure_timeout_seconds`, "
        "`retry_seconds` and `snapshot_every`.",
    )
    coordinator: Literal["replicated", "single"] = Field(
        default="replicated",
        description="The coordinator of two-phase commit for multi-group transactions. With `replicated`, the first "
        "participating group coordinates, and survives the crash of its leader. With `single`, one replica "
        "coordinates all multi-group transactions, which block while that replica is down.",
    )
    ranges: dict[str, tuple[int, int]] = Field(
        default={},
        description="The initial key range of each group, as its first and last hash slot from 0 to 59, such as "
        "`{group 1: [0, 29], group 2: [30, 59]}`. By default all groups get equal ranges.",
    )
    move_seconds: float = Field(
        default=0,
        ge=0,
        le=86_400,
        description="The interval at which a range of keys is moved to another group (rebalancing), in seconds. 0 disables "
        "moves.",
    )
    lock_seconds: Seconds = Field(
        default=0.5,
        description="The lock timeout, in seconds. A transaction fails if it waits this long in a group for another "
        "transaction's locks.",
    )
    vote_seconds: Seconds = Field(
        default=2.0,
        description="How long the coordinator waits for a group's vote before it aborts the transaction, in seconds.",
    )
    retry_seconds: Seconds = Field(
        default=0.25,
        description="How long a replica waits for the response to a command before it tries another member of the group, in "
        "seconds.",
    )
    answer_seconds: Seconds = Field(
        default=10.0,
        description="The server-side timeout of a transaction, in seconds. After this time the client is told that the "
        "outcome is unknown, or that the transaction failed if no group has accepted it.",
    )

    @model_validator(mode="after")
    def _check_group_options(self) -> PartitionedOptions:
        self.for_group("")
        return self

    @property
    def max_drift(self) -> float | None:
        """The clock drift that the primaries' leases tolerate, or None if the groups use no leases."""
        options = self.for_group("")
        return options.max_drift if isinstance(options, NamedPrimaryOptions) else None

    def protocol_of(self, group: str) -> str:
        """Return the name of the replication protocol that a group runs."""
        return "raft" if self.groups == "primary-backup" and group in (MAP, COORDINATOR) else self.groups

    def protocol_class_of(self, group: str) -> type[Protocol]:
        """Return the class of the replication protocol that a group runs."""
        return GROUP_PROTOCOLS[self.protocol_of(group)]

    def for_group(self, group: str) -> ProtocolOptions:
        """Return the validated options for the replication protocol that a group runs."""
        name = self.protocol_of(group)
        return GROUP_PROTOCOLS[name].Options.model_validate(self.group_options if name == self.groups else {})


class Partitioned(GroupHost):
    """Sharded data with two-phase commit across replicated groups, in the style of Spanner.

    Each group runs Raft, Multi-Paxos or primary-backup. Transactions are strictly serializable, and ranges of keys can
    move between groups.
    """

    name = "partitioned"
    promises = (
        "Strictly serializable transactions under crashes, restarts, pauses, partitions, and lost or delayed messages. "
        "Available while a majority of each group is running and connected. With groups: primary-backup, a data group "
        "instead needs a member of its latest view, which can shrink to a single replica."
    )
    consistency = "strictly serializable"
    tolerates = "f of 2f + 1 replicas in each group"
    roles = ("leader", "follower")
    leader_role = "leader"
    Options = PartitionedOptions
    invariants_class = "rashomon.harness.invariants.partitioned:PartitionedInvariants"
    known_parts = None
    machines = {"transactions": frozenset({"transaction"})}
    machines_reason = "it needs to know which keys an operation reads and writes"
    background_messages = frozenset({"heartbeat", "alive", "ask-map", "map"})
    traits = ProtocolTraits(cost_rank=120, cost_variants=(ProtocolVariant({"groups": "multi-paxos"}),))
    message_templates = _templates()

    group_state: ClassVar[type[GroupState]] = GroupState
    coordinator_class: ClassVar[type[TransactionCoordinator]] = TransactionCoordinator
    map_commands: ClassVar[type[MapCommands]] = MapCommands

    options: PartitionedOptions

    def __init__(self, io: Io, machine: Machine, options: PartitionedOptions) -> None:
        super().__init__(io, machine, options)
        self.cluster = groups_of(io)
        self.owners = first_owners(self.cluster, options.ranges)
        if options.coordinator == "single":
            self.cluster = {**self.cluster, COORDINATOR: self.cluster[MAP][:1]}
        self.groups = {name: self._make_group(name) for name, members in self.cluster.items() if io.id in members}
        self.command_sender = CommandSender(io, self.cluster, options.retry_seconds, self.deliver)
        self.requests = ClientRequests(io, self.command_sender, self.cluster, options.answer_seconds, self.deliver)
        self.commands = {
            name: (self.map_commands if name == MAP else Commands)(io, group, options.lock_seconds, self.deliver)
            for name, group in self.groups.items()
        }
        lease = options.for_group("")
        if isinstance(lease, NamedPrimaryOptions) and isinstance(commands := self.commands.get(MAP), MapCommands):
            commands.lease = lease
        self.coordinators = {
            name: TransactionCoordinators(group, self.command_sender, options.vote_seconds, self.coordinator_class)
            for name, group in self.groups.items()
            if name != MAP
        }
        self.move = RangeMover(self.groups[MAP], self.command_sender) if MAP in self.groups else None
        self.seen: dict[str, int] = {}
        """The value of each group's change counter when `_notice_changes` last examined that group."""
        self.led: set[str] = set()
        """The groups that this replica was leading when `_notice_changes` last examined them."""
        self.reported_locks: dict[str, set[str]] = {}
        """The keys of each group that were locked when `_report_locks` last examined that group."""

    @classmethod
    def state_class(
        cls, group: str, service: type[Machine], owners: Sequence[str | None], groups: Groups
    ) -> type[Machine]:
        """Return the state machine class of a group, given the initial owner of each share (hash slot)."""
        if group == MAP:
            return make_map_state(owners, groups)
        return make_group_state(group, service, shares_of(owners, group), cls.group_state)

    @classmethod
    def needs_all(cls, options: Any) -> bool:
        return bool(options.coordinator == "single")

    @classmethod
    def routine_traffic(cls, message: Mapping[str, Any]) -> str | None:
        if "group" in message:
            return f"replication within {message['group']}"
        if {"view", "name"} & {message["type"], message.get("to")}:
            return "requests to the map for views and leases"
        return "redirects to a group's leader" if message["type"] == "answer" and message["result"] is None else None

    @classmethod
    def describe(cls, message: Mapping[str, Any]) -> str:
        match message:
            case {"type": "answer", "to": "lock", "result": ["yes", _]}:
                return "votes yes, and keeps its locks until it learns the decision"
            case {"type": "answer", "to": "lock", "result": ["no", [_, str(reason)]]}:
                return f"votes no: {reason}"
            case {"type": "answer", "to": "finish", "result": ["finished"]}:
                return "has applied the decision"
            case {"type": "answer", "to": str(command), "result": ["ok", _]}:
                return f"response to {command}: ok"
        return super().describe(message)

    def _make_group(self, name: str) -> Group:
        protocol = self.options.protocol_class_of(name)
        options = self.options.for_group(name)
        state = self.state_class(name, type(self.machine), self.owners, self.cluster)
        group = Group(self, name, self.cluster[name], protocol, state(), options)
        if isinstance(group.protocol, NamedPrimary):
            group.protocol.request_from_map = lambda f, value, on_result, seconds: self.command_sender.send_command(
                MAP, f, {**value, "group": name}, on_result, seconds
            )
        return group

    # ---- start, timers and status

    def recover(self, records: Sequence[Record]) -> None:
        self.read_journal(records)
        self.command_sender.last_number = self.starts << 32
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
            self.command_sender.tick()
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
        self.requests.add(request, self._is_query(request))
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
                self.command_sender.on_response(sender, message)
            case _:
                self.commands[message["for"]].add(sender, message)

    def _notice_changes(self) -> bool:
        """Advance the transactions and range moves of each group whose state or leader has changed. Returns whether any
        group had changed.
        """
        noticed = False
        for name, group in self.groups.items():
            changes = group.state.changes
            leads = group.is_leader
            if self.seen.get(name) == changes and leads == (name in self.led):
                continue
            self.seen[name] = changes
            noticed = True
            if leads and name not in self.led:
                self.led.add(name)
                self.begin_to_lead(group)
            elif not leads:
                self.led.discard(name)
            if self.io.records_states and name != MAP:
                self._report_locks(group)
            self.commands[name].update()
            if name != MAP:
                self.coordinators[name].update()
            elif self.move:
                self.move.update()
        return noticed

    def _report_locks(self, group: Group) -> None:
        """On a group's leader, report the keys that in-doubt transactions have locked or released."""
        locked = {key for held in group.state.locked.values() for key in held["keys"]}
        before = self.reported_locks.get(group.name, set())
        self.reported_locks[group.name] = locked
        for key in sorted(locked ^ before) if group.is_leader else ():
            old, new = ("unlocked", "locked") if key in locked else ("locked", "unlocked")
            self.io.state_changed(f"key {key}", old, new)

    def begin_to_lead(self, group: Group) -> None:
        """Called when this replica becomes a group's leader. All unfinished work that it must resume is in the group's
        state.
        """
        commands = self.commands[group.name]
        if isinstance(commands, MapCommands):
            commands.begin_to_lead()
        else:
            self.io.log(f"leads {group.name}, which has {len(group.state.locked)} transactions in doubt")

    def _begin_move(self) -> None:
        """On the map's leader, start moving a range of keys from the group that owns the most shares (hash slots) to
        the next group. Does nothing during another move.
        """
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
                    yield observation._replace(place=f"{observation.place} in {name}")
                else:
                    yield observation
