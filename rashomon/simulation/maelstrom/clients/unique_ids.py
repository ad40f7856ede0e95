"""The client of the `unique-ids` workload."""

from __future__ import annotations

from rashomon.node.machine import Operation
from rashomon.simulation.maelstrom.clients.client import Exchange, MaelstromClient
from rashomon.simulation.maelstrom.clients.responses import call


class UniqueIdsClient(MaelstromClient):
    """Sends `generate`, and expects `generate_ok {id}`. An ID is any JSON value."""

    def execute(self, operation: Operation) -> Exchange:
        return call({"type": "generate"}, "id")
