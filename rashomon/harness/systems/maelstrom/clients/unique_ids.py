"""The client of the `unique-ids` workload."""

from __future__ import annotations

from collections.abc import Generator

from rashomon.harness.systems.maelstrom.clients.client import Body, MaelstromClient
from rashomon.harness.systems.maelstrom.clients.responses import call
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome


class UniqueIdsClient(MaelstromClient):
    """Sends `generate`, and expects `generate_ok {id}`. An ID is any JSON value."""

    def execute(self, operation: Operation) -> Generator[Body, Body, Outcome]:
        return call({"type": "generate"}, "id")
