"""Sends commands to replication groups, finding each group's leader and retrying until there is a response."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from rashomon.node.protocol import Io, Message
from rashomon.node.protocols.group import CommandArguments
from rashomon.node.protocols.partitioned.group_state import Result
from rashomon.node.protocols.partitioned.placement import Groups

OnResult = Callable[[Result | None], None]
"""A callback that receives a command's result, or None if the command timed out and its outcome is unknown."""

_MAX_REDIRECTS = 3  # in a row; more suggest that the replicas disagree about the leader, so it is better to wait

Send = Callable[[str, Message], None]
"""Delivers a message to a replica, which may be this replica itself."""


@dataclass
class OutgoingCommand:
    group: str
    message: Message
    on_result: OnResult
    ends_at: float | None
    target: str
    """The replica to which the command was last sent."""
    sent_at: float
    redirects: int = 0


class CommandSender:
    def __init__(self, io: Io, groups: Groups, retry_seconds: float, send: Send) -> None:
        self._io = io
        self._groups = groups
        self._retry_seconds = retry_seconds
        self._send = send
        self._pending: dict[int, OutgoingCommand] = {}
        self._leaders = {group: io.id if io.id in members else members[0] for group, members in groups.items()}
        """The replica to try first for each group: its known leader, or the best guess."""
        self.last_number = 0

    def send_command(
        self, group: str, f: str, value: CommandArguments, on_result: OnResult, seconds: float | None = None
    ) -> int:
        """Send a command to a group, with an optional timeout in `seconds`. Returns an id that can be passed to `cancel`."""
        self.last_number += 1
        now = self._io.now()
        message = {"type": f, "for": group, "ask": self.last_number, "value": value}
        ends_at = None if seconds is None else now + seconds
        command = self._pending[self.last_number] = OutgoingCommand(
            group, message, on_result, ends_at, self._leaders[group], now
        )
        self._send(command.target, message)
        return self.last_number

    def cancel(self, number: int) -> None:
        self._pending.pop(number, None)

    def on_response(self, sender: str, message: Message) -> None:
        command = self._pending.get(message["ask"])
        if command is None:
            return
        if message["result"] is not None:
            self._leaders[command.group] = sender
            del self._pending[message["ask"]]
            command.on_result(message["result"])
            return
        leader = message["leader"]
        if leader == sender:  # the leader is still working on the command
            self._leaders[command.group] = sender
        elif sender == command.target and leader in self._groups[command.group]:
            self._leaders[command.group] = leader
            if command.redirects < _MAX_REDIRECTS:
                command.redirects += 1
                self._resend(command, leader)

    def tick(self) -> None:
        """Resend unanswered commands to another member of their group, and give up on commands that have timed out."""
        now = self._io.now()
        for number, command in list(self._pending.items()):
            if command.ends_at is not None and now >= command.ends_at:
                del self._pending[number]
                command.on_result(None)
            elif now >= command.sent_at + self._retry_seconds:
                command.redirects = 0
                members = self._groups[command.group]
                known = self._leaders[command.group]
                if known == command.target:
                    known = self._leaders[command.group] = members[(members.index(known) + 1) % len(members)]
                self._resend(command, known)

    def _resend(self, command: OutgoingCommand, replica: str) -> None:
        command.target = replica
        command.sent_at = self._io.now()
        self._send(replica, command.message)
