"""The clients of programs: turns each operation into requests, matches the responses, and sets up a node that has started.

The process N of the history is the client `cN`. Each client numbers its requests from 1.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial

from rashomon.checking.history.operation_errors import REFUSED, no_response
from rashomon.faults.cluster import Mode
from rashomon.harness.spec.run import RunSpec
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome
from rashomon.node.protocols.pending import RequestId
from rashomon.simulation.maelstrom.clients import CLIENTS
from rashomon.simulation.maelstrom.clients.client import TIMEOUT, Body, Exchange, MaelstromClient, MalformedResponse
from rashomon.simulation.maelstrom.system import MaelstromOptions
from rashomon.simulation.simulator.event_loop import SECOND
from rashomon.simulation.simulator.programs import mistakes
from rashomon.simulation.simulator.programs.messages import decode_body, encode_json
from rashomon.simulation.simulator.programs.node import Node
from rashomon.simulation.simulator.programs.router import HOP_NS, Router
from rashomon.simulation.simulator.replica import OnOutcome
from rashomon.simulation.simulator.world import BaseWorld


@dataclass(slots=True)
class _OperationInProgress:
    node: Node
    process: str
    number: int
    operation: Operation
    steps: Exchange
    on_outcome: OnOutcome
    request_type: str = ""
    """The type of the latest request."""
    requests: int = 0
    arrived: int = 0
    """The `msg_id` of the latest request that has reached the node."""


@dataclass(slots=True)
class SentRequest:
    """A request that has reached a node."""

    node: Node
    type: str
    line: bytes
    sent_ns: int


@dataclass(slots=True)
class SetupRequest(SentRequest):
    """A request that a node must respond to before it gets operations."""

    incarnation: int
    later: list[Body]
    """The setup requests that follow this one."""


class ProgramClients:
    """All clients of a run. Every operation gets exactly one outcome."""

    def __init__(
        self, world: BaseWorld, router: Router, nodes: Mapping[str, Node], spec: RunSpec, options: MaelstromOptions
    ) -> None:
        self.pending_setups: dict[RequestId, SetupRequest] = {}
        """The setup requests that have no response yet, by client and `msg_id`."""
        self.first_request: SentRequest | None = None
        """The first request of an operation that has reached a node."""
        self.responsive_nodes: set[str] = set()
        """The nodes that have responded to an operation in time."""
        self._world = world
        self._router = router
        self._nodes = nodes
        self._make_client: Callable[[str], MaelstromClient] = lambda node: CLIENTS[spec.workload.name](
            node, list(nodes), options.topology
        )
        self._timeout_ns = round(spec.clients.timeout_seconds * SECOND)
        self._timeout_error = no_response(spec.clients.timeout_seconds)
        self._workload_clients: dict[tuple[str, str], MaelstromClient] = {}
        self._last_ids: dict[str, int] = {}
        self._setup_types: dict[RequestId, str] = {}
        """The type of every setup request so far, by client and `msg_id`."""
        self._pending: dict[RequestId, _OperationInProgress] = {}
        self._held: dict[str, list[tuple[RequestId, bytes]]] = {name: [] for name in nodes}
        """The requests that wait for each node to finish its setup."""

    def _next_id(self, client: str) -> int:
        if client not in self._last_ids:
            self._router.add_client(client, f"p{client[1:]}", partial(self._on_response, client))
        self._last_ids[client] = msg_id = self._last_ids.get(client, 0) + 1
        return msg_id

    # ---- setting up a node

    def set_up(self, node: Node) -> None:
        """Send `init` to a node that has just started, followed by the workload's setup requests."""
        self._held[node.name].clear()
        self.pending_setups = {key: setup for key, setup in self.pending_setups.items() if setup.node is not node}
        init = {"type": "init", "node_id": node.name, "node_ids": list(self._nodes)}
        self._send_setup(node, [init, *self._make_client(node.name).setup_requests()])

    def _send_setup(self, node: Node, requests: list[Body]) -> None:
        if not requests:
            node.is_ready = True
            held, self._held[node.name] = self._held[node.name], []
            for key, line in held:
                if key in self._pending:
                    node.receive(line)
            return
        client = f"c{list(self._nodes).index(node.name)}"
        msg_id = self._next_id(client)
        line = self._router.setup_line(client, node.name, encode_json({**requests[0], "msg_id": msg_id}))
        setup = SetupRequest(
            node, requests[0]["type"], line.rstrip(), self._world.loop.now, node.incarnation, requests[1:]
        )
        self.pending_setups[client, msg_id] = setup
        self._setup_types[client, msg_id] = setup.type
        node.receive(line)

    def _continue_setup(self, setup: SetupRequest) -> None:
        if setup.incarnation == setup.node.incarnation and setup.node.process is not None:
            self._send_setup(setup.node, setup.later)

    # ---- operations

    def send(self, replica: str, process: str, number: int, operation: Operation, on_outcome: OnOutcome) -> None:
        """Perform an operation without retrying. `process` is the client's name in the engine, such as `p3`."""
        client = self._workload_clients.get((process, replica))
        if client is None:
            client = self._workload_clients[process, replica] = self._make_client(replica)
        steps = client.execute(operation)
        self._resume(_OperationInProgress(self._nodes[replica], process, number, operation, steps, on_outcome), None)

    def _resume(self, progress: _OperationInProgress, response: Body | None) -> None:
        """Give the workload's client a response, and send its next request or report its outcome."""
        try:
            request = next(progress.steps) if response is None else progress.steps.send(response)
        except StopIteration as end:
            self._finish(progress, end.value, response)
            return
        client = f"c{progress.process[1:]}"
        key = client, self._next_id(client)
        self._pending[key] = progress
        progress.request_type = request["type"]
        progress.requests += 1
        body = encode_json({**request, "msg_id": key[1]})
        mode = self._router.send_request(client, progress.node.name, body, partial(self._arrive, progress, key))
        if mode is Mode.REFUSE and progress.requests == 1:
            del self._pending[key]
            self._world.loop.call_later(HOP_NS, progress.on_outcome, Outcome.fail(REFUSED))
        else:
            self._world.loop.call_later(self._timeout_ns, self._time_out, key)

    def _finish(self, progress: _OperationInProgress, outcome: Outcome, response: Body | None) -> None:
        if response is None:  # the operation needed no request
            self._world.loop.call_later(HOP_NS, progress.on_outcome, outcome)
            return
        if response is not TIMEOUT:
            if self._world.trace is not None:
                traced = {"result": outcome.result} if outcome.type == "ok" else {"error": outcome.error}
                details = {"client": progress.process, "sequence": progress.number}
                progress.node.add_step("reply", **details, outcome={"type": outcome.type, **traced})
        elif outcome.type != "ok":
            outcome = Outcome(outcome.type, error=self._timeout_error)
        progress.on_outcome(outcome)

    def _arrive(self, progress: _OperationInProgress, key: RequestId, line: bytes) -> None:
        """Deliver a request to its node. Duplicates are dropped, as in TCP, because an operation must happen at most once."""
        node = progress.node
        if progress.arrived >= key[1]:
            return
        if not progress.arrived and node.process is not None:
            node.add_step("request", client=progress.process, sequence=progress.number, operation=progress.operation)
        progress.arrived = key[1]
        if node.is_ready:
            if self.first_request is None:
                self.first_request = SentRequest(node, progress.request_type, line.rstrip(), self._world.loop.now)
            node.allow_response()
            node.receive(line)
        elif node.process is not None:
            self._held[node.name].append((key, line))

    def _time_out(self, key: RequestId) -> None:
        if (progress := self._pending.pop(key, None)) is not None:
            for node in self._nodes.values():  # the response may depend on any node
                node.check_timed_out_request(self._world.loop.now - self._timeout_ns)
            self._resume(progress, TIMEOUT)

    # ---- responses

    def _on_response(self, client: str, sender: str, line: bytes, text: bytes) -> None:
        """Validate a message that the node `sender` printed for a client, and send it on its way."""
        response = decode_body(sender, line, text)
        msg_id = response.get("in_reply_to")
        if msg_id is None:
            raise mistakes.missing_in_reply_to(sender, line, client)
        if type(msg_id) is not int or not 1 <= msg_id <= self._last_ids[client]:
            raise mistakes.wrong_in_reply_to(sender, line, client)
        setup = self.pending_setups.pop((client, msg_id), None)
        if setup is None:
            self._reject_response_to_setup(client, msg_id, sender, line, response)
            self._router.send_response(
                sender, client, text, partial(self._receive, (client, msg_id), sender, line, response)
            )
            if self._world.on_replica_event is not None:
                kind = str(response.get("type"))
                self._world.on_replica_event("send", kind, sender, sender, text)
                if kind != "error":
                    self._world.on_replica_event("reply", kind, sender, sender, b"")
        elif response.get("type") == f"{setup.type}_ok":
            setup.node.is_initialized = True
            self._router.log_received(sender, client, text)
            self._world.loop.call_later(HOP_NS, self._continue_setup, setup)
        else:
            raise mistakes.failed_setup(sender, line, setup.type)

    def _reject_response_to_setup(self, client: str, msg_id: int, sender: str, line: bytes, response: Body) -> None:
        """Raise `ProgramMistake` if the response to a pending operation has the `msg_id` of a setup request.

        This happens if `in_reply_to` is a constant. Ignoring it as a late response would only make the operation time out.
        """
        setup_type = self._setup_types.get((client, msg_id))
        pending = self._pending.get((client, self._last_ids[client]))
        if setup_type and pending and response.get("type") == f"{pending.request_type}_ok":
            raise mistakes.stale_in_reply_to(sender, line, pending.request_type, setup_type)

    def _receive(self, key: RequestId, sender: str, line: bytes, response: Body) -> None:
        progress = self._pending.pop(key, None)
        if progress is None:  # the request has timed out, or already has a response
            return
        self.responsive_nodes.add(sender)
        request_type = progress.request_type
        try:
            self._resume(progress, response)
        except MalformedResponse as error:
            raise mistakes.malformed_response(sender, line, request_type, mistakes.printable(str(error))) from None
