"""Total order multicast built from consensus, with one instance of single-decree Paxos for each message.

To multicast a request, a replica proposes it for the first slot whose decision it does not know. If another request is
chosen for that slot, the replica proposes its own request for the next slot. Every replica delivers the decisions to
its state machine in slot order, so all replicas deliver the same requests in the same order::

    slot 1    n1 proposes a, n2 proposes b      a is chosen
    slot 2    n2 proposes b again               b is chosen      all deliver a, then b

Building consensus from total order multicast needs no code: multicast each proposal, and decide on the first proposal
that is delivered. The machine `write-once` does this on any protocol with a log, including this protocol.
`rashomon run consensus` shows both directions.

A request is never chosen twice, because its proposer knows all earlier slots. A replica that missed a decision learns
it when it proposes for that slot. Every request, including a read, costs both phases of Paxos. `multi-paxos` avoids the
first phase by electing a leader.

Source: Chandra and Toueg, "Unreliable failure detectors for reliable distributed systems", 1996. The course covers this
topic in docs/course/paxos.md.
"""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.node.machine import Machine
from rashomon.node.observations import Agreed
from rashomon.node.protocol import Io, Record, Request, Status
from rashomon.node.protocols.client_table import ClientTable
from rashomon.node.protocols.paxos import Agreement, Command, Paxos, PaxosOptions

SAME_ORDER = "all replicas deliver the same requests in the same order"


class TotalOrder(Paxos):
    """Total order multicast that runs one instance of single-decree Paxos for each request."""

    name = "total-order"
    promises = "linearizable under the faults that Paxos survives; available while a majority is up and connected"
    machines = None  # type: ignore[assignment]
    machines_reason = ""

    def __init__(self, io: Io, machine: Machine, options: PaxosOptions) -> None:
        super().__init__(io, machine, options)
        self.applied = 0
        """The last slot that was delivered."""
        self.clients = ClientTable()

    def recover(self, records: Sequence[Record]) -> None:
        # A snapshot has all decisions but no client table, so they are delivered again to an empty machine.
        super().recover([{**record, "machine": None} if record["type"] == "snapshot" else record for record in records])
        self._deliver()

    def status(self) -> Status:
        return {**super().status(), "commit_index": self.applied}

    def on_request(self, request: Request) -> None:
        if not self.clients.reply_if_duplicate(self.io, request):
            super().on_request(request)

    def _key_of(self, request: Request) -> str:
        return self._next_slot()

    def _is_query(self, request: Request) -> bool:
        """Return False, so that reads are multicast in the same way as writes."""
        return False

    def _own_value(self, agreement: Agreement) -> Command | None:
        """Propose the newest waiting request, because under overload the clients of older requests have already timed out."""
        if not agreement.waiting:
            return None
        request = agreement.waiting[-1].request
        return [request.client, request.sequence, request.operation]

    def _apply(self, key: str, value: Command) -> None:
        """Record a slot's decision, deliver all requests that are now in order, and reply to their clients.

        Requests that were waiting for this slot and were not chosen are proposed for the next slot.
        """
        self.decided[key] = [value, None]
        ended = self.agreements.pop(key, Agreement())
        self._deliver()
        self._time_out_requests(ended)
        undelivered = [
            waiting for waiting in ended.waiting if not self.clients.reply_if_duplicate(self.io, waiting.request)
        ]
        ended.waiting = []
        if undelivered:
            self._agreement(self._next_slot()).waiting += undelivered
            self._prepare(self._next_slot())

    def _next_slot(self) -> str:
        return f"slot {self.applied + 1}"

    def _deliver(self) -> None:
        while (slot := self._next_slot()) in self.decided:
            client, sequence, operation = command = self.decided[slot][0]
            self.clients.record(client, sequence, self.machine.apply(operation))
            self.applied += 1
            self.observations.append(Agreed(SAME_ORDER, slot, command, "request"))
