"""Runs a system's client class on a simulated machine, and exchanges requests with it without blocking.

The process is the same as in a real cluster (`systems/executables/clients.py`), and this module does what `ExternalClient` and
`Connections` do there.
"""

from __future__ import annotations

import json
import os
import socket
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from rashomon.checking.history.operation_errors import ENDED, OVERRUN, OperationError, connect_failure
from rashomon.checking.history.operations import TRANSACTION
from rashomon.faults.cluster import ClusterError
from rashomon.harness.systems.client import RequestId
from rashomon.harness.systems.death import last_line
from rashomon.harness.systems.executables import clients
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.external_client import OperationFormat, parse_response, response_seconds
from rashomon.node.machine import Operation
from rashomon.secrets.redact import redact
from rashomon.simulation.simulator.event_loop import MILLISECOND, SECOND
from rashomon.simulation.simulator.replica import OnOutcome
from rashomon.simulation.simulator.servers.machine import ServerMachine
from rashomon.simulation.simulator.servers.stack import HUNG_UP, READABLE, WRITABLE, FarEnd

Response = dict[str, Any]
OnResponse = Callable[[Response], None]

_SOCKET_NAME = "clients.sock"
_CHUNK_BYTES = 256 * 1024
_OUTPUT_BYTES = 65_536
_EXIT_NOT_FOUND = 127
_PROCESS_ENDED = str(OperationError("ConnectionError", ENDED))


class ClientSession:
    """A connection to one thread of the client process, which has its own instance of the client class."""

    def __init__(self, machine: ServerMachine) -> None:
        """Raises `OSError` if the process is not listening."""
        self._machine = machine
        self._loop = machine.network.world.loop
        self._unsent, self._received = bytearray(), bytearray()
        self._on_response: OnResponse | None = None
        self._requests = 0
        connection = socket.socket(socket.AF_UNIX)
        directory = os.open(machine.directory, os.O_RDONLY)
        try:
            connection.setblocking(False)
            connection.connect(f"/proc/self/fd/{directory}/{_SOCKET_NAME}")  # the real path may be too long
        except OSError:
            connection.close()
            raise
        finally:
            os.close(directory)
        self._far_end: FarEnd | None = FarEnd(machine.network, connection, self._on_ready)

    def request(self, request: Mapping[str, Any], seconds: float, on_response: OnResponse) -> None:
        """Send a request. `on_response` is called once, in a later event, and at the latest after `seconds`."""
        self._on_response = on_response
        self._requests = self._requests + 1
        self._unsent += json.dumps(request).encode() + b"\n"
        self._send()
        overrun = {"info": str(OperationError("TimeoutError", OVERRUN))}
        self._loop.call_later(round(seconds * SECOND), self._finish, self._requests, overrun)

    def _send(self) -> None:
        if self._far_end is None:
            self._loop.call_later(MILLISECOND, self._finish, self._requests, {"info": _PROCESS_ENDED})
            return
        del self._unsent[: self._far_end.connection.send(self._unsent)]
        self._far_end.watch(READABLE | WRITABLE * bool(self._unsent))
        self._machine.wake()

    def _on_ready(self, events: int) -> bool:
        assert self._far_end is not None
        if events & HUNG_UP:
            self.close()
            self._send()
            return False
        if events & WRITABLE:
            self._send()
        if events & READABLE:
            self._received += self._far_end.connection.recv(_CHUNK_BYTES)
        if not self._received.endswith(b"\n"):
            return True
        self._loop.call_later(0, self._finish, self._requests, parse_response(bytes(self._received)))
        self._received.clear()
        return False

    def _finish(self, number: int, response: Response) -> None:
        if number == self._requests and (on_response := self._on_response) is not None:
            self._on_response = None
            on_response(response)

    def close(self) -> None:
        if self._far_end is not None:
            self._far_end.close()
            self._far_end = None
            self._machine.wake()


class ClientRunner:
    """The process that runs the client class on one machine, and its idle sessions."""

    def __init__(self, machine: ServerMachine, system: ExternalSystem, replicas: Sequence[str]) -> None:
        self._machine = machine
        self._system = system
        self._output = deque[int](maxlen=_OUTPUT_BYTES)
        self._idle: dict[tuple[str, str], ClientSession] = {}
        """By the name of the client and the replica."""
        python, *arguments = system.client_command
        variables = {"REPLICAS": " ".join(replicas), **system.client_variables}
        self._program = machine.start(
            [python, clients.__file__, _SOCKET_NAME, *arguments], variables, self._output.extend
        )

    def is_listening(self) -> bool:
        """Return whether the process accepts sessions. Raises `ClusterError` if it has exited."""
        if (exit_code := self._program.exit_code) is not None:
            reason = (
                last_line(redact(bytes(self._output).decode("utf-8", "replace")))
                or "the client class cannot be started"
            )
            if exit_code == _EXIT_NOT_FOUND:
                reason += self._system.how_to_install
            raise ClusterError(reason)
        try:
            ClientSession(self._machine).close()
        except OSError:
            return False
        return True

    def request(
        self, client: str, replica: str, request: Mapping[str, Any], timeout_seconds: float, on_response: OnResponse
    ) -> None:
        """Send a request through a client's session for a replica, which is opened if necessary.

        A session is closed after an unknown outcome, because a late response could be attributed to the next request.
        """
        key = (client, replica)
        seconds = response_seconds(timeout_seconds)

        def on_connected(response: Response) -> None:
            if "ok" in response:
                session.request(request, seconds * (2 if request.get("f") == TRANSACTION else 1), on_finished)
                return
            session.close()
            reason = response.get("info") or str(OperationError("ConnectionError", response["fail"]))
            on_response({"fail": connect_failure(reason)})

        def on_finished(response: Response) -> None:
            if "info" in response or key in self._idle:
                session.close()
            else:
                self._idle[key] = session
            on_response(response)

        if key in self._idle:
            session = self._idle.pop(key)
            on_connected({"ok": None})
            return
        try:
            session = ClientSession(self._machine)
        except OSError:
            failure = {"fail": connect_failure(_PROCESS_ENDED)}
            self._machine.network.world.loop.call_later(MILLISECOND, on_response, failure)
            return
        session.request(
            {"connect": [replica, timeout_seconds], "options": self._system.client_options}, seconds, on_connected
        )

    def find_shared_state(self, seconds: float, on_response: OnResponse) -> None:
        """Ask for the state that all instances of the client class share. See `ExternalClient.shared`."""
        try:
            ClientSession(self._machine).request({"shared": True}, seconds, on_response)
        except OSError:
            on_response({"info": _PROCESS_ENDED})

    def close_sessions(self, client: str, replica: str | None = None) -> None:
        for key in [key for key in self._idle if key[0] == client and replica in (None, key[1])]:
            self._idle.pop(key).close()


class OperationSender:
    """Sends the operations of the workload. `send` is a `rashomon.simulation.simulator.runtime.SendOperation`."""

    def __init__(self, runner: ClientRunner, timeout_seconds: float) -> None:
        self._runner = runner
        self._format = OperationFormat("", "simulated")
        self._timeout_seconds = timeout_seconds

    def send(self, replica: str, client: str, number: int, operation: Operation, on_outcome: OnOutcome) -> None:
        def on_response(response: Response) -> None:
            outcome = self._format.outcome(operation, response)
            if outcome.type == "info":  # the client continues under a new name, if at all
                self._runner.close_sessions(client)
            on_outcome(outcome)

        request = self._format.request(operation, RequestId(client, number))
        self._runner.request(client, replica, request, self._timeout_seconds, on_response)
