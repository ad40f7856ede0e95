"""The client of the `g-counter` and `pn-counter` workloads."""

from __future__ import annotations

from rashomon.node.machine import Operation
from rashomon.simulation.maelstrom.clients.client import Exchange, MaelstromClient
from rashomon.simulation.maelstrom.clients.responses import as_integer, call


class CounterClient(MaelstromClient):
    """Sends `add {delta}` and `read`, which returns the sum as `value`."""

    def execute(self, operation: Operation) -> Exchange:
        if operation["f"] == "add":
            return call({"type": "add", "delta": operation["value"]})
        return call({"type": "read"}, "value", as_integer)
