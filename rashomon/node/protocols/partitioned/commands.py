"""Holds the commands that this replica has received for one of its groups until they have a result.

The leader tries each command against its current state before appending it to the log. A command that was already
executed gets an immediate response, and a command that is blocked by a lock waits in memory until the lock is released.
This is only an optimization: the result of a logged command is determined when its log entry is executed.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from rashomon.node.protocol import Io, Message, Outcome
from rashomon.node.protocols.group import Group
from rashomon.node.protocols.partitioned.command_sender import Send
from rashomon.node.protocols.partitioned.group_state import Result

REJECTED_IN_LOG = frozenset({"run", "begin"})
"""The commands that are rejected permanently, through a `refuse` log entry, if they wait too long for a lock."""


@dataclass
class Command:
    sender: str
    message: Message
    since: float
    is_submitted: bool = False


class Commands:
    def __init__(self, io: Io, group: Group, lock_seconds: float, send: Send) -> None:
        self._io = io
        self._group = group
        self._lock_seconds = lock_seconds
        self._send = send
        self._pending: dict[tuple[str, int], Command] = {}
        """The pending commands by sender and command id, in order of arrival."""

    def add(self, sender: str, message: Message) -> None:
        id = (sender, message["ask"])
        if id in self._pending:
            if self._group.is_leader:  # tell the sender that it need not try other members
                self._send(sender, {**_response(message, None), "leader": self._io.id})
            return
        command = self._pending[id] = Command(sender, message, self._io.now())
        self._try(command)

    def update(self) -> None:
        """Retry all waiting commands. Called when the group's state has changed or time has passed."""
        for command in list(self._pending.values()):
            if not command.is_submitted:
                self._try(command)

    def _try(self, command: Command) -> None:
        f, value = command.message["type"], command.message["value"]
        if not self._group.is_leader:
            self._submit(command, f, value)  # this fails with a redirect to the leader
            return
        state = self._group.state
        result, changes = state.execute({"f": f, "key": "", "value": value})
        if result[0] == "blocked" and not changes:
            self._wait(command, result[1])
        elif changes or f in state.queries:
            self._submit(command, f, value)
        elif result[0] != "begun":
            self._respond(command, result)

    def _wait(self, command: Command, blocker: str) -> None:
        """Keep a blocked command waiting, or reject it once it has waited for `lock_seconds`. The `give` command of a
        range move is never rejected.
        """
        if self._io.now() < command.since + self._lock_seconds:
            return
        f, value = command.message["type"], command.message["value"]
        reason = f"waited {self._lock_seconds:g} s for {blocker}"
        if f in REJECTED_IN_LOG:
            request = {"client": value["client"], "sequence": value["sequence"], "reason": reason}
            self._submit(command, "refuse", request)
        elif f == "lock":
            self._respond(command, ["no", ["fail", reason]])
        elif f == "read":
            self._respond(command, ["fail", reason])

    def _submit(self, command: Command, f: str, value: Any) -> None:
        command.is_submitted = True

        def on_outcome(outcome: Outcome) -> None:
            command.is_submitted = False
            if outcome.type != "ok":
                self._respond(command, None, outcome.leader)
            elif outcome.result[0] not in ("blocked", "begun"):
                self._respond(command, outcome.result)

        self._group.submit(f, value, on_outcome)

    def _respond(self, command: Command, result: Result | None, leader: str | None = None) -> None:
        del self._pending[command.sender, command.message["ask"]]
        response = _response(command.message, result)
        self._send(command.sender, response if result is not None else {**response, "leader": leader})


def _response(message: Message, result: Result | None) -> Message:
    return {"type": "answer", "to": message["type"], "ask": message["ask"], "result": result}
