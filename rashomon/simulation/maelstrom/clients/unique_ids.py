"""The client of the `unique-ids` workload."""

from __future__ import annotations

from collections.abc import Generator

from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome
from rashomon.simulation.maelstrom.clients.client import Body, MaelstromClient
from rashomon.simulation.maelstrom.clients.responses import call


class UniqueIdsClient(MaelstromClient):
    """Sends `generate`, and expects `generate_ok {id}`. An ID is any JSON value."""

    def execute(self, operation: Operation) -> Generator[Body, Body, Outcome]:
        return call({"type": "generate"}, "id")
