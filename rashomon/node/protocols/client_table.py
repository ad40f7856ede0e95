"""The client table, which stores each client's last request and its result so that a retried request is not executed
again.

A client numbers its requests in increasing order and has only one outstanding at a time, so storing its last executed
request is enough. The table is part of the replicated state and is included in every snapshot. Otherwise a replica that
starts from the snapshot could execute a request a second time. The Raft literature calls this mechanism client
sessions.

Source: Liskov and Cowling, "Viewstamped Replication Revisited" (2012), section 4.
"""

from __future__ import annotations

import json
import zlib
from collections.abc import Mapping
from typing import Any

from rashomon.node.machine import Machine
from rashomon.node.protocol import Io, Outcome, Protocol, ProtocolOptions, Record, Request

_to_json = json.JSONEncoder(sort_keys=True).encode


class ClientTable(dict[str, list[Any]]):
    """Maps each client to `[sequence, result]` of its last executed request. The table can be serialized as JSON."""

    def record(self, client: str, sequence: int, result: Any) -> None:
        """Record that a request was executed, and store its result."""
        self[client] = [sequence, result]

    def covers(self, client: str, sequence: int) -> bool:
        """Whether this request of the client, or a later one, was executed."""
        return client in self and sequence <= self[client][0]

    def outcome(self, client: str, sequence: int) -> Outcome | None:
        """Return the outcome to send for a retried request, or None if the request is newer than the client's last
        request.
        """
        if not self.covers(client, sequence):
            return None
        last, result = self[client]
        if sequence == last:
            return Outcome.ok(result)
        # The outcome is not `fail`, because the request may have been executed when it first arrived.
        return Outcome.info("an earlier request than the last one of this client: its result is forgotten")

    def reply_if_duplicate(self, io: Io, request: Request) -> bool:
        """Reply from the table if the request is a duplicate. Returns whether a reply was sent."""
        outcome = self.outcome(request.client, request.sequence)
        if outcome is not None:
            io.reply(request, outcome)
        return outcome is not None

    def restore(self, clients: Mapping[str, list[Any]]) -> None:
        """Replace the contents of the table with the client table from a snapshot."""
        self.clear()
        self.update(clients)

    def sequences(self) -> dict[str, int]:
        """Return the sequence number of each client's last executed request."""
        return {client: sequence for client, (sequence, _) in self.items()}

    def digest(self) -> int:
        """Return a checksum of the table's contents. Equal tables have equal checksums."""
        return zlib.crc32(_to_json(self).encode())


class ClientTableProtocol(Protocol):
    """A protocol whose replicated state consists of the state machine and a client table."""

    def __init__(self, io: Io, machine: Machine, options: ProtocolOptions) -> None:
        super().__init__(io, machine, options)
        self.clients = ClientTable()
        """The last executed request of each client, and its result. It is used to deduplicate retries."""

    def _machine_and_clients(self) -> Record:
        """Return the fields that hold the replicated state in a snapshot or a state transfer."""
        return {"machine": self.machine.snapshot(), "clients": dict(self.clients)}

    def _restore_machine_and_clients(self, state: Record) -> None:
        self.machine.restore(state["machine"])
        self.clients.restore(state["clients"])

    def _apply_once(self, client: str, sequence: int, operation: Any) -> None:
        """Apply a request to the state machine and record its result, unless it was already applied."""
        if not self._is_repeated(client, sequence):
            self.clients.record(client, sequence, self.machine.apply(operation))

    def _is_repeated(self, client: str, sequence: int) -> bool:
        return self.clients.covers(client, sequence)
