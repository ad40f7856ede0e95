"""The client of the `echo` workload."""

from __future__ import annotations

from rashomon.node.machine import Operation
from rashomon.simulation.maelstrom.clients.client import Exchange, MaelstromClient
from rashomon.simulation.maelstrom.clients.responses import call


class EchoClient(MaelstromClient):
    """Sends `echo {echo}`, and expects `echo_ok {echo}`."""

    def execute(self, operation: Operation) -> Exchange:
        return call({"type": "echo", "echo": operation["value"]}, "echo")
