"""Interleaving: a group that takes over a range copies the client table's entries only for clients that it does not
know.

The group's own entry may describe an older request. A request that the old owner has executed is executed again if the
client retries after the move.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from rashomon.node.protocols.partitioned.group_state import GroupState
from rashomon.node.protocols.partitioned.protocol import Partitioned


class State(GroupState):
    def _apply_take(
        self, number: int, shares: Sequence[int], values: Mapping[str, Any], clients: Mapping[str, Any]
    ) -> None:
        new_clients = {client: entry for client, entry in clients.items() if client not in self.clients}
        super()._apply_take(number, shares, values, new_clients)


class OwnClientEntriesWin(Partitioned):
    group_state = State
