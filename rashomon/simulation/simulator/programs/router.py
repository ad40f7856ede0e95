"""Sends each message of a program over the simulated network to its destination: a node, a service or a client.

| from and to                    | latency | faults                                 |
|--------------------------------|---------|----------------------------------------|
| two nodes                      | yes     | yes                                    |
| a node and itself or a service | yes     | no                                     |
| a node and a client            | no      | only if a fault names the client links |

A message travels on the link of the node that printed it. Its `src` is not verified, so a node can forward a request under
the client's name.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping

from rashomon.checking.history.message_counts import MessageCounts
from rashomon.faults.cluster import CLIENT, Link, Mode
from rashomon.simulation.maelstrom.clients.client import Body
from rashomon.simulation.maelstrom.services import make_services
from rashomon.simulation.simulator.network import LinkDirection
from rashomon.simulation.simulator.programs import mistakes
from rashomon.simulation.simulator.programs.messages import UNTYPED, decode_body, encode_json, format_line, parse_line
from rashomon.simulation.simulator.programs.node import Node
from rashomon.simulation.simulator.world import BaseWorld

_sent_log = logging.getLogger("rashomon.programs.send")
_received_log = logging.getLogger("rashomon.programs.recv")

HOP_NS = 50_000
"""The minimum time that a message takes. Otherwise two nodes that answer each other forever would stop a virtual clock."""
_MAX_TYPES = 200
"""The number of message types that the network tells apart. It keeps a random stream for each type and link."""

OnResponse = Callable[[str, bytes, bytes], None]
"""Handles a message for a client. It takes the node that printed the message, the line, and the encoded body."""


class Router:
    """Routes the messages of one run, and counts them."""

    def __init__(self, world: BaseWorld, nodes: Mapping[str, Node]) -> None:
        self._world = world
        self._send = world.network.send
        self._nodes = nodes
        self._services = make_services(world.seed)
        self._clients: dict[str, tuple[str, OnResponse]] = {}
        self._types: set[str] = set()
        self._sent = self._sent_with_clients = 0
        self._logs_sent = _sent_log.isEnabledFor(logging.DEBUG)
        self._logs_received = _received_log.isEnabledFor(logging.DEBUG)
        self._directions = {name: self._directions_from(name) for name in (*nodes, *self._services)}
        for name, node in nodes.items():
            node.on_line = self._route
            for direction in (world.network.requests[Link(CLIENT, name)], world.network.responses[Link(CLIENT, name)]):
                direction.set_delay(HOP_NS, 0)

    def _directions_from(self, source: str) -> dict[str, LinkDirection]:
        network = self._world.network
        directions = {}
        for target in (*self._nodes, *self._services):
            link = Link(source, target)
            direction = network.requests.get(link) or LinkDirection(link, "requests", self._world.settings)
            direction.set_delay(max(direction.delay_ns, HOP_NS), direction.jitter_ns)
            directions[target] = direction
        return directions

    @property
    def counts(self) -> MessageCounts:
        return MessageCounts(self._sent, self._sent_with_clients, self._sent - self._sent_with_clients)

    # ---- for clients

    def add_client(self, name: str, process: str, on_response: OnResponse) -> None:
        """Make a client addressable as `name`, such as `c3`. `process` is its name in the trace, such as `p3`."""
        self._clients[name] = process, on_response

    def send_request(self, client: str, node: str, body: bytes, on_arrival: Callable[[bytes], None]) -> Mode:
        """Send a client's request to a node. `on_arrival` receives the line for the node's input."""
        direction = self._world.network.requests[Link(CLIENT, node)]
        number = self._count(client, node, body)
        self._sent_with_clients += 1
        return self._send(direction, self._clients[client][0], body, self._arrive, on_arrival, number, client, node)

    def setup_line(self, client: str, node: str, body: bytes) -> bytes:
        """Return the line for a request that bypasses the network, so that no fault can lose it."""
        self._sent_with_clients += 1
        number = self._count(client, node, body)
        self.log_received(client, node, body)
        return format_line(number, client, node, body)

    def _arrive(self, on_arrival: Callable[[bytes], None], number: int, client: str, node: str, body: bytes) -> None:
        self.log_received(client, node, body)
        on_arrival(format_line(number, client, node, body))

    # ---- messages of nodes

    def _route(self, node: Node, line: bytes) -> None:
        sender = node.name
        source, target, kind, body = parse_line(sender, line, node.is_initialized)
        number = self._count(source, target, body)
        if kind not in self._types:
            kind = self._add_type(kind)
        if source in self._clients:
            self._sent_with_clients += target not in self._clients
            if target == sender and kind.endswith("_ok"):
                raise mistakes.not_swapped(sender, line, source)
        receiver = self._nodes.get(target)
        if receiver is not None:
            self._send(
                self._directions[sender][target], kind, body, self._deliver, receiver, number, source, kind, sender
            )
            if self._world.on_replica_event is not None:
                self._world.on_replica_event("send", kind, sender, target, body)
        elif target in self._clients:
            self._sent_with_clients += 1
            self._clients[target][1](sender, line, body)
        elif target in self._services:
            self._send(self._directions[sender][target], kind, body, self._serve, sender, line, source, target)
        else:
            raise mistakes.unknown_destination(sender, line, target, list(self._nodes), list(self._services))

    def send_response(self, node: str, client: str, body: bytes, on_arrival: Callable[[], None]) -> None:
        """Carry a response from a node to a client, over the link between them."""

        def arrive(text: bytes) -> None:
            self.log_received(node, client, text)
            on_arrival()

        self._send(self._world.network.responses[Link(CLIENT, node)], self._clients[client][0], body, arrive)

    def _deliver(self, receiver: Node, number: int, source: str, kind: str, sender: str, body: bytes) -> None:
        if not receiver.receive(format_line(number, source, receiver.name, body)):
            return
        if self._logs_received:
            self.log_received(source, receiver.name, body)
        if self._world.on_replica_event is not None and sender in self._nodes:
            self._world.on_replica_event("deliver", kind, receiver.name, sender, body)

    def _serve(self, sender: str, line: bytes, source: str, service: str, text: bytes) -> None:
        """Let a service handle a request that the node `sender` printed, and send the response to the request's source."""
        self.log_received(source, service, text)
        if source not in self._nodes and source not in self._clients:
            raise mistakes.unknown_source(sender, line, source, service)
        request = decode_body(sender, line, text)
        response: Body = self._services[service].handle(source, request)
        if "msg_id" in request:
            response = {**response, "in_reply_to": request["msg_id"]}
        body = encode_json(response)
        kind = response["type"]
        number = self._count(service, source, body)
        if source in self._nodes:
            receiver = self._nodes[source]
            self._send(
                self._directions[service][source], kind, body, self._deliver, receiver, number, service, kind, service
            )
        else:
            self._sent_with_clients += 1
            self._clients[source][1](sender, format_line(number, service, source, body).rstrip(), body)

    def _add_type(self, kind: str) -> str:
        if len(self._types) >= _MAX_TYPES:
            return UNTYPED
        self._types.add(kind)
        return kind

    def _count(self, source: str, target: str, body: bytes) -> int:
        """Count a message, and return its number."""
        if self._logs_sent:
            _sent_log.debug("%s", _describe(source, target, body))
        self._sent += 1
        return self._sent

    def log_received(self, source: str, target: str, body: bytes) -> None:
        if self._logs_received:
            _received_log.debug("%s", _describe(source, target, body))


def _describe(source: str, target: str, body: bytes) -> str:
    return mistakes.printable(f"{source} -> {target} {body.decode('utf-8', 'replace')}")
