"""A shipped protocol that runs for one group inside a replica, and doesn't know that there are others.

    replica n4                                 replica n5
      Group("group 1")                           Group("group 1")
        Raft, whose peers are n5 and n6   <->      Raft, whose peers are n4 and n6

Messages and records of the group get a field `group`, and its timers a prefix. Its clients are the replicas themselves.
"""

from __future__ import annotations

from abc import abstractmethod
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from rashomon.node.machine import Machine
from rashomon.node.protocol import Io, Message, Outcome, Protocol, ProtocolOptions, Record, Request

OnOutcome = Callable[[Outcome], None]


class GroupHost(Protocol):
    """A protocol that has groups inside. They share its journal, in which a record `started` comes first."""

    def __init__(self, io: Io, machine: Machine, options: ProtocolOptions) -> None:
        super().__init__(io, machine, options)
        self.cluster: Mapping[str, Sequence[str]] = {}
        """By group: its members."""
        self.replies: deque[tuple[OnOutcome, Outcome]] = deque()
        """Answers of the groups' protocols to this replica."""
        self.own_messages: deque[Message] = deque()
        """Messages of this replica to itself."""
        self.journals: dict[str, list[Record]] = {}
        """By group: its records on disk. If one group replaces its own, those of the others are written again."""
        self.starts = 0
        """How often this replica was started."""

    def read_journal(self, records: Sequence[Record]) -> None:
        """Divide the records among the groups, and count this start."""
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
        """Send a message, also to this replica itself."""
        if replica == self.io.id:
            self.own_messages.append(message)
        else:
            self.io.send(replica, message)

    def on_message(self, sender: str, message: Message) -> None:
        self._handle(sender, message)
        self._settle()

    @abstractmethod
    def _handle(self, sender: str, message: Message) -> None:
        """Handle a message of a peer, or of this replica itself."""

    @abstractmethod
    def _notice_changes(self) -> bool:
        """Go on with what depends on the state or the leader of a group. Returns whether any of these has changed."""

    def _settle(self) -> None:
        """Go on with all that waits, until nothing is left to do now."""
        while True:
            if self.replies:
                on_outcome, outcome = self.replies.popleft()
                on_outcome(outcome)
            elif self.own_messages:
                self._handle(self.io.id, self.own_messages.popleft())
            elif not self._notice_changes():
                return


class GroupIo(Io):
    """What the protocol of a group has as its world."""

    def __init__(self, host: GroupHost, group: str, members: Sequence[str]) -> None:
        self.id = host.io.id
        self.peers = tuple(member for member in members if member != self.id)
        self.random = host.io.random
        self._host = host
        self._group = group
        self.waiting: dict[int, OnOutcome] = {}
        """By token of a request."""

    def now(self) -> float:
        return self._host.io.now()

    def send(self, peer: str, message: Message) -> None:
        self._host.io.send(peer, {**message, "group": self._group})

    def append(self, record: Record) -> None:
        self._host.record(self._group, {**record, "group": self._group})

    def compact(self, records: Sequence[Record]) -> None:
        self._host.compact(self._group, [{**record, "group": self._group} for record in records])

    def reply(self, request: Request, outcome: Outcome) -> None:
        # Not at once: the protocol is in the middle of something, and the one that waits may have its next command.
        if request.token in self.waiting:
            self._host.replies.append((self.waiting.pop(request.token), outcome))

    def set_timer(self, name: str, seconds: float) -> None:
        self._host.io.set_timer(f"{self._group}/{name}", seconds)

    def cancel_timer(self, name: str) -> None:
        self._host.io.cancel_timer(f"{self._group}/{name}")

    def log(self, text: str) -> None:
        self._host.io.log(f"{self._group}: {text}")


class Group:
    """This replica's side of one group: its protocol, and the state that the group's log has given so far."""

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
        """`starts` says how often the replica was started: numbers of requests must grow, also over a restart."""
        self._sequence = starts << 32
        self.protocol.recover(records)

    def submit(self, f: str, value: Mapping[str, Any], on_outcome: OnOutcome) -> None:
        """Have the group execute a command. The outcome is `ok` with a result, or the command may be sent again.

        Several may be open at once, in spite of the rule for clients: if a later one overtakes an earlier one, that has the
        outcome `info`, and since commands may come again, the sender repeats it.
        """
        self._sequence += 1
        self.io.waiting[self._sequence] = on_outcome
        operation: Any = {"f": f, "key": "", "value": value}
        self.protocol.on_request(Request(self._client, self._sequence, operation, self._sequence))
