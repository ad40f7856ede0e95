"""The invariants of primary-backup and log shipping that must hold even if the failure detector is wrong.

With synchronous replication, a primary acknowledges a request only when it is on the disk of every member of the
primary's view.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from rashomon.harness.invariants.invariants import Invariants
from rashomon.harness.invariants.replicated_log import SNAPSHOT
from rashomon.node.protocol import Outcome, Record, Request
from rashomon.node.protocols.primary_backup import ON_ALL_DISKS


class PrimaryBackupInvariants(Invariants):
    def setup(self) -> None:
        self.members: dict[str, tuple[str, ...]] = dict.fromkeys(self.replicas, ())
        """The members of the view that each replica has on disk."""
        self.positions = dict.fromkeys(self.replicas, ("", 0, 0))
        """The position on each replica's disk: the epoch's primary, the epoch's first view, and the number of the last
        update.
        """
        self._last_updates: dict[str, dict[tuple[str, int], int]] = defaultdict(dict)
        """The last update that each replica had on disk in each epoch. It still counts after the replica moves to a new
        epoch.
        """
        self._position_by_read: dict[int, tuple[str, int, int]] = {}
        """The position that the serving replica had on disk when a read arrived, by the token of the read request."""
        self.clients: dict[str, dict[str, int]] = defaultdict(dict)
        """The sequence number of each client's last request on each replica's disk, by replica and client."""

    def on_start(self, replica: str, records: Sequence[Record]) -> None:
        self.clients[replica] = {}
        self.positions[replica] = ("", 0, 0)
        self._replay(replica, records)

    def on_compact(self, replica: str, records: Sequence[Record]) -> None:
        before = self.positions[replica]
        known = self.clients[replica]
        self.on_start(replica, records)
        if self.positions[replica] == before:  # otherwise the replica has installed a state transfer from a peer
            lost = next((client for client in known if self.clients[replica].get(client, -1) < known[client]), None)
            if lost is not None:
                self.violated(
                    SNAPSHOT,
                    f"{replica} forgot a client's request when it compacted its journal.\n"
                    f"It had request {known[lost]} of {lost} on disk, which the new journal lacks.",
                    replica,
                )

    def on_record(self, replica: str, record: Record) -> None:
        if record["type"] == "entry":
            client, sequence = record["entry"][:2]
            if client is not None:  # an entry without a client is a membership change
                self.clients[replica][client] = sequence
            primary, since, applied = self.positions[replica]
            self._set_position(replica, primary, since, applied + 1)
            return
        _, primary, since, _ = record["view"]
        self._set_position(replica, primary, since, record.get("applied", self.positions[replica][2]))
        self.members[replica] = tuple(record["view"][3])
        if record["type"] == "state":
            self.clients[replica] = {client: last[0] for client, last in record["clients"].items()}

    def _set_position(self, replica: str, primary: str, since: int, applied: int) -> None:
        self.positions[replica] = (primary, since, applied)
        self._last_updates[replica][primary, since] = applied

    def on_reply(self, replica: str, request: Request, outcome: Outcome, position: int | None) -> None:
        if self.machine.is_query(request.operation):
            self._check_read(replica, request, outcome)
            return
        is_durable = request.operation["f"] not in self.machine.weakly_durable
        if outcome.type != "ok" or self.options.replication != "sync" or not is_durable:
            return
        for member in self.members[replica]:
            if self.clients[member].get(request.client, -1) < request.sequence:
                self.violated(
                    ON_ALL_DISKS,
                    f"{replica} acknowledged a request before all members had it on disk.\n"
                    f"{member} did not have request {request.sequence} of {request.client}.",
                    replica,
                    member,
                )
                return

    def on_request(self, replica: str, request: Request) -> None:
        if self.machine.is_query(request.operation):
            self._position_by_read[request.token] = self.positions[replica]

    def _check_read(self, replica: str, request: Request, outcome: Outcome) -> None:
        """Check a successful read: every member must have on disk the updates that the primary had when the read
        arrived.

        Otherwise the read could return a write that can still be lost. The check applies only with `replication: sync`
        and `reads: primary`, and only if no operation is weakly durable.
        """
        position = self._position_by_read.pop(request.token, None)
        promised = self.options.replication == "sync" and self.options.reads == "primary"
        if outcome.type != "ok" or position is None or not promised or self.machine.weakly_durable:
            return
        if position[:2] != self.positions[replica][:2]:
            return
        for member in self.members[replica]:
            if self._last_updates[member].get(position[:2], -1) < position[2]:
                self.violated(
                    ON_ALL_DISKS,
                    f"{replica} served a read from an update that not all members had on disk.\n"
                    f"The read of {request.client} saw the state after update {position[2]}, which {member} did not have.",
                    replica,
                    member,
                )
                return
