"""Runs a built-in protocol as one of several replication groups inside a replica. The protocol is unaware of other
groups.

    replica n4                                 replica n5
      Group("group 1")                           Group("group 1")
        Raft, whose peers are n5 and n6   <->      Raft, whose peers are n4 and n6

A group's messages and journal records get a `group` field, and its timer names get a prefix. The clients of a group's
protocol are the replicas themselves.
"""

from __future__ import annotations

from abc import abstractmethod
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from rashomon.node.machine import Machine
from rashomon.node.protocol import Io, Message, Outcome, Protocol, ProtocolOptions, Record, Request

OnOutcome = Callable[[Outcome], None]

CommandArguments = Mapping[str, Any]
"""The value of a command to a group's state machine."""


class GroupHost(Protocol):
    """A protocol that contains replication groups. The groups share one journal, which begins with a `started` record."""

    def __init__(self, io: Io, machine: Machine, options: ProtocolOptions) -> None:
        super().__init__(io, machine, options)
        self.cluster: Mapping[str, Sequence[str]] = {}
        """The members of each group, by group name."""
        self.replies: deque[tuple[OnOutcome, Outcome]] = deque()
        """The queued replies from the groups' protocols to this replica, each with the callback that handles it."""
        self.own_messages: deque[Message] = deque()
        """The queued messages that this replica has sent to itself."""
        self.journals: dict[str, list[Record]] = {}
        """The journal records of each group. When one group compacts, the records of the other groups are rewritten
        from here.
        """
        self.starts = 0
        """The number of times that this replica has started."""

    def read_journal(self, records: Sequence[Record]) -> None:
        """Split the journal's records by group, and append a `started` record that counts this start."""
        for record in records:
            if record["type"] == "started":
                self.starts = record["number"]
            else:
                self.journals.setdefault(record["group"], []).append(record)
        self.starts += 1
        self.io.append(self._started())

    def _started(self) -> Record:
        return {"type": "started", "number": self.starts, "groups": self.cluster}

    def record(self, group: str, record: Record) -> None:
        self.journals[group].append(record)
        self.io.append(record)

    def compact(self, group: str, records: Sequence[Record]) -> None:
        self.journals[group] = list(records)
        self.io.compact([self._started(), *(record for journal in self.journals.values() for record in journal)])

    def deliver(self, replica: str, message: Message) -> None:
        """Send a message to any replica, including this replica itself."""
        if replica == self.io.id:
            self.own_messages.append(message)
        else:
            self.io.send(replica, message)

    def on_message(self, sender: str, message: Message) -> None:
        self._handle(sender, message)
        self._settle()

    @abstractmethod
    def _handle(self, sender: str, message: Message) -> None:
        """Handle a message from a peer or from this replica itself."""

    @abstractmethod
    def _notice_changes(self) -> bool:
        """React to changes in the state or leadership of the groups. Returns True if it must be called again to check
        for more.
        """

    def _settle(self) -> None:
        """Process queued replies, messages to this replica itself, and group changes, until no work is left."""
        while True:
            if self.replies:
                on_outcome, outcome = self.replies.popleft()
                on_outcome(outcome)
            elif self.own_messages:
                self._handle(self.io.id, self.own_messages.popleft())
            elif not self._notice_changes():
                return


class GroupIo(Io):
    """The `Io` of a group's protocol. It tags messages, records and timers with the group's name and forwards them to
    the host.
    """

    def __init__(self, host: GroupHost, group: str, members: Sequence[str]) -> None:
        self.id = host.io.id
        self.peers = tuple(member for member in members if member != self.id)
        self.random = host.io.random
        self.records_states = host.io.records_states
        self._host = host
        self._group = group
        self.waiting: dict[int, OnOutcome] = {}
        """The callback that waits for the outcome of each submitted command, by request token."""

    def now(self) -> float:
        return self._host.io.now()

    def send(self, peer: str, message: Message) -> None:
        self._host.io.send(peer, {**message, "group": self._group})

    def append(self, record: Record) -> None:
        self._host.record(self._group, {**record, "group": self._group})

    def compact(self, records: Sequence[Record]) -> None:
        self._host.compact(self._group, [{**record, "group": self._group} for record in records])

    def reply(self, request: Request, outcome: Outcome) -> None:
        # Queue the reply. The protocol is still in a handler, and the callback might submit another command to it.
        if request.token in self.waiting:
            self._host.replies.append((self.waiting.pop(request.token), outcome))

    def set_timer(self, name: str, seconds: float) -> None:
        self._host.io.set_timer(f"{self._group}/{name}", seconds)

    def cancel_timer(self, name: str) -> None:
        self._host.io.cancel_timer(f"{self._group}/{name}")

    def log(self, text: str) -> None:
        self._host.io.log(f"{self._group}: {text}")

    def state_changed(self, subject: str, before: str, after: str) -> None:
        self._host.io.state_changed(subject, before, after)


class Group:
    """This replica's member of one replication group: the group's protocol instance and its state machine."""

    def __init__(
        self,
        host: GroupHost,
        name: str,
        members: Sequence[str],
        protocol: type[Protocol],
        state: Machine,
        options: ProtocolOptions,
    ) -> None:
        self.name = name
        self.members = tuple(members)
        self.state: Any = state
        self.io = GroupIo(host, name, members)
        self.protocol = protocol(self.io, state, options)
        self._client = host.io.id
        self._sequence = 0

    @property
    def is_leader(self) -> bool:
        return bool(getattr(self.protocol, "leading", False))

    def recover(self, records: Sequence[Record], starts: int) -> None:
        """Recover the group's protocol. `starts`, the replica's start count, keeps request numbers increasing across
        restarts.
        """
        self._sequence = starts << 32
        self.protocol.recover(records)

    def submit(self, f: str, value: CommandArguments, on_outcome: OnOutcome) -> None:
        """Submit a command to the group. If its outcome is not `ok`, the caller may submit it again.

        Unlike an ordinary client, a replica may have several commands outstanding. If a later command overtakes an
        earlier command, the earlier command gets the outcome `info`. Retrying is safe because all commands are
        idempotent.
        """
        self._sequence += 1
        self.io.waiting[self._sequence] = on_outcome
        operation: Any = {"f": f, "key": "", "value": value}
        self.protocol.on_request(Request(self._client, self._sequence, operation, self._sequence))
