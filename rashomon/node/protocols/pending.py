"""Tracks the requests in a replicated log whose clients are still waiting for a reply.

A deposed leader does not yet know whether the requests that it appended will be committed. It replies to each client as
soon as the outcome is certain, or when time runs out:

- `ok`, with the result, if the request was applied at any index.
- `fail` if a different request was committed at its index, so that it can no longer be committed.
- `info` (unknown outcome) if neither has happened within the protocol's time limit.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

from rashomon.node.protocol import Io, Outcome, Request
from rashomon.node.protocols.client_table import ClientTable

RequestId = tuple[str, int]
"""Identifies a request by its client and sequence number."""


@dataclass
class _Pending:
    """A waiting request: its first arrival time, its log index (None while it is queued), and every copy that was
    received.
    """

    since: float
    index: int | None
    deliveries: list[Request] = field(default_factory=list)


class PendingRequests:
    """Replies to waiting clients with results from the client table. `leader` returns the replica to redirect them to."""

    def __init__(self, io: Io, clients: ClientTable, leader: Callable[[], str | None]) -> None:
        self._io = io
        self._clients = clients
        self._leader = leader
        self._pending: dict[RequestId, _Pending] = {}
        self._by_index: dict[int, list[RequestId]] = {}
        """The requests that this replica has appended at each log index."""

    def __len__(self) -> int:
        return len(self._pending)

    def __iter__(self) -> Iterator[RequestId]:
        return iter(self._pending)

    def __contains__(self, id: object) -> bool:
        return id in self._pending

    def add(self, request: Request) -> None:
        """Add a new request, or a retransmitted copy of a request that is already waiting."""
        id = request.id
        if id not in self._pending:
            self._pending[id] = _Pending(self._io.now(), None)
        self._pending[id].deliveries.append(request)

    def record_index(self, index: int, ids: Iterable[RequestId]) -> None:
        """Record that these requests were appended to the log at `index`. Some of them may already have received a reply."""
        self._by_index[index] = list(ids)
        for id in self._by_index[index]:
            if id in self._pending:
                self._pending[id].index = index

    def reply_to_applied(self, id: RequestId) -> None:
        """Reply to a request that has been applied, either just now or earlier."""
        for request in self._remove(id):
            self._clients.reply_if_duplicate(self._io, request)

    def reply_to_committed(self, index: int, reason: str) -> None:
        """Reply to the requests that this replica appended at `index`, after the entry committed there has been
        applied.

        A request that was not applied fails with the error `reason`.
        """
        for id in self._by_index.pop(index, ()):
            if id in self._pending and self._pending[id].index == index:
                for request in self._remove(id):
                    if not self._clients.reply_if_duplicate(self._io, request):
                        self._io.reply(request, Outcome.fail(reason, leader=self._leader()))

    def reply_to_committed_up_to(self, last: int, reason: str) -> None:
        """Call `reply_to_committed` for every log index up to and including `last`."""
        for index in [index for index in self._by_index if index <= last]:
            self.reply_to_committed(index, reason)

    def fail(self, id: RequestId, reason: str) -> None:
        """Reply `fail` to a request that was never appended to the log and never will be."""
        for request in self._remove(id):
            self._io.reply(request, Outcome.fail(reason, leader=self._leader()))

    def expire(self, seconds: float, reason: str) -> None:
        """Reply `info` (unknown outcome) to every request that is in the log and has waited for longer than `seconds`."""
        limit = self._io.now() - seconds
        overdue = [id for id, pending in self._pending.items() if pending.since < limit and pending.index is not None]
        for id in overdue:
            for request in self._remove(id):
                self._io.reply(request, Outcome.info(reason, leader=self._leader()))

    def _remove(self, id: RequestId) -> list[Request]:
        pending = self._pending.pop(id, None)
        return pending.deliveries if pending else []
