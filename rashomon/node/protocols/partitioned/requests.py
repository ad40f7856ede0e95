"""Routes clients' transactions. Any replica can receive a transaction, forward it to the right group, and relay the
result.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from rashomon.node.protocol import Io, Message, Outcome, Request
from rashomon.node.protocols.partitioned.command_sender import CommandSender, Send
from rashomon.node.protocols.partitioned.group_state import Result
from rashomon.node.protocols.partitioned.placement import COORDINATOR, MAP, Groups, share_of


@dataclass
class RoutedTransaction:
    """A client's transaction that this replica is routing and that has no outcome yet."""

    request: Request
    is_query: bool
    ends_at: float
    map_version: int = -1
    """The version of the map that was used to choose the transaction's group."""
    rejected_by: dict[str, str] = field(default_factory=dict)
    """The error message of each group that rejected the transaction for not owning its keys. Such a rejection is
    permanent.
    """


class ClientRequests:
    def __init__(
        self,
        io: Io,
        command_sender: CommandSender,
        groups: Groups,
        answer_seconds: float,
        send: Send,
    ) -> None:
        self._io = io
        self._sender = command_sender
        self._order = [group for group in groups if group != MAP]
        self._map_members = groups[MAP]
        self._single = COORDINATOR in groups
        self._answer_seconds = answer_seconds
        self._send = send
        self._owners: Sequence[str | None] | None = None
        """This replica's copy of the map from shares to groups. It may be outdated, since each group checks key
        ownership itself.
        """
        self._version = -1
        self._waiting: list[RoutedTransaction] = []
        """The transactions that are waiting for the first map or for a newer map."""

    def add(self, request: Request, is_query: bool) -> None:
        self._start(RoutedTransaction(request, is_query, self._io.now() + self._answer_seconds))

    def _start(self, transaction: RoutedTransaction) -> None:
        if self._owners is None:
            self._wait_for_map(transaction)
            return
        steps = transaction.request.operation["value"]
        parts: dict[str, list[int]] = {}
        for index, (_, key, _) in enumerate(steps):
            owner = self._owners[share_of(key)]
            if owner is None:
                self._io.reply(transaction.request, Outcome.fail(f"{key} belongs to no group"))
                return
            parts.setdefault(owner, []).append(index)
        parts = {group: parts[group] for group in self._order if group in parts}
        home = COORDINATOR if self._single and len(parts) > 1 else next(iter(parts))
        if home in transaction.rejected_by:
            self._io.reply(transaction.request, Outcome.fail(transaction.rejected_by[home]))
            return
        transaction.map_version = self._version
        request = {"client": transaction.request.client, "sequence": transaction.request.sequence, "steps": steps}
        seconds = transaction.ends_at - self._io.now()

        def on_result(result: Result | None) -> None:
            self._on_result(transaction, home, result)

        if len(parts) > 1:
            self._sender.send_command(home, "begin", {**request, "parts": parts}, on_result, seconds)
        elif transaction.is_query:
            self._sender.send_command(home, "read", {"steps": steps}, on_result, seconds)
        else:
            self._sender.send_command(home, "run", request, on_result, seconds)

    def _on_result(self, transaction: RoutedTransaction, group: str, result: Result | None) -> None:
        match result:
            case ["ok", steps]:
                outcome = Outcome.ok(steps)
            case ["fail", reason]:
                outcome = Outcome.fail(reason)
                self._request_map()  # the cause may be a range move, so refresh the map for the next transaction
            case ["info", reason]:
                outcome = Outcome.info(reason)
            case ["moved", reason]:
                transaction.rejected_by[group] = reason
                if self._version > transaction.map_version:
                    self._start(transaction)
                else:
                    self._wait_for_map(transaction)
                return
            case _:
                outcome = Outcome.info(f"{group} gave no answer within {self._answer_seconds:g} s")
        self._io.reply(transaction.request, outcome)

    # ---- the map

    def _wait_for_map(self, transaction: RoutedTransaction) -> None:
        self._waiting.append(transaction)
        if len(self._waiting) == 1:
            self._request_map()

    def _request_map(self) -> None:
        """Request the map from all members of the `map` group, because some may be down or out of date."""
        for member in self._map_members:
            self._send(member, {"type": "ask-map"})

    def on_map(self, message: Message) -> None:
        if message["version"] > self._version:
            self._version = message["version"]
            self._owners = message["owners"]
            waiting, self._waiting = self._waiting, []
            for transaction in waiting:
                self._start(transaction)

    def tick(self) -> None:
        now = self._io.now()
        for transaction in [transaction for transaction in self._waiting if now >= transaction.ends_at]:
            self._waiting.remove(transaction)
            reason = next(reversed(transaction.rejected_by.values()), "no replica could be asked for the map")
            self._io.reply(transaction.request, Outcome.fail(reason))
        if self._waiting:
            self._request_map()
