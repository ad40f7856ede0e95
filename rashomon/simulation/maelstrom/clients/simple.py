"""The clients that send one request for each operation, and only extract a field from the response."""

from __future__ import annotations

from collections.abc import Mapping
from typing import ClassVar

from rashomon.node.machine import Operation
from rashomon.simulation.maelstrom.clients.client import Body, Exchange, MaelstromClient
from rashomon.simulation.maelstrom.clients.responses import as_integer, as_list, call
from rashomon.simulation.maelstrom.topology import neighbors


class EchoClient(MaelstromClient):
    """Sends `echo {echo}`, and expects `echo_ok {echo}`."""

    def execute(self, operation: Operation) -> Exchange:
        return call({"type": "echo", "echo": operation["value"]}, "echo")


class UniqueIdsClient(MaelstromClient):
    """Sends `generate`, and expects `generate_ok {id}`. An ID is any JSON value."""

    def execute(self, operation: Operation) -> Exchange:
        return call({"type": "generate"}, "id")


class CounterClient(MaelstromClient):
    """Sends `add {delta}` and `read`, which returns the sum as `value`."""

    def execute(self, operation: Operation) -> Exchange:
        if operation["f"] == "add":
            return call({"type": "add", "delta": operation["value"]})
        return call({"type": "read"}, "value", as_integer)


class BroadcastClient(MaelstromClient):
    """Sends `topology {topology}` once, and then `broadcast {message}` and `read`, which returns `messages`."""

    workload_options: ClassVar[Mapping[str, str]] = {"function": "broadcast"}
    sends_topology = True

    def setup_requests(self) -> list[Body]:
        return [{"type": "topology", "topology": neighbors(self.topology, self.nodes)}]

    def execute(self, operation: Operation) -> Exchange:
        if operation["f"] in ("broadcast", "add"):
            return call({"type": "broadcast", "message": operation["value"]})
        return call({"type": "read"}, "messages", as_list)


class GrowOnlySetClient(MaelstromClient):
    """Sends `add {element}` and `read`, which returns the elements as `value`."""

    def execute(self, operation: Operation) -> Exchange:
        if operation["f"] == "add":
            return call({"type": "add", "element": operation["value"]})
        return call({"type": "read"}, "value", as_list)
