"""The client of the `echo` workload."""

from __future__ import annotations

from collections.abc import Generator

from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome
from rashomon.simulation.maelstrom.clients.client import Body, MaelstromClient
from rashomon.simulation.maelstrom.clients.responses import call


class EchoClient(MaelstromClient):
    """Sends `echo {echo}`, and expects `echo_ok {echo}`."""

    def execute(self, operation: Operation) -> Generator[Body, Body, Outcome]:
        return call({"type": "echo", "echo": operation["value"]}, "echo")
