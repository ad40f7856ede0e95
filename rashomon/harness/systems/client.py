"""THE CONTRACT of a client: it sends one operation to one replica, and decides what the outcome is, also after a timeout.

    class DictionaryClient(Client):
        def open(self, address, timeout_seconds):
            self.connection = HTTPConnection(address, timeout=timeout_seconds)

        def invoke(self, operation, request):
            self.connection.request("GET", "/" + operation["key"])
            return Outcome.ok(json.load(self.connection.getresponse()))

        def close(self):
            self.connection.close()

The outcome decides what a checker may conclude, so it has to be strict:

    Outcome.ok(result)     the system said that the operation happened
    Outcome.fail(reason)   the operation certainly did not happen, and never will
    Outcome.info(reason)   anything else: no answer in time, a connection that was cut, an answer nobody understands

An exception from `open` counts as `fail`, since nothing was sent; an exception from `invoke`, such as a timeout, as `info`. The
outcome then names the line of your file. An IndexError and the like are taken for mistakes of the client: if one comes while no
fault is active, the verdict of the run is `unknown` (`rashomon.harness.checkers.client_errors`).

An operation must never get the answer to another one. On a connection that is used again this happens if an answer arrives
late, or twice. So a connection is closed after each `info`, and the next operation opens a new one. A client whose protocol
has numbers for requests should also compare them, and return `info` if they differ.

An operation may be sent several times, to several replicas. Its outcome then follows from the outcomes of all attempts: see
`rashomon.harness.workloads.client_process`.
"""

from __future__ import annotations

import contextlib
import socket
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from typing import NamedTuple

from rashomon.harness.history.operation_errors import OperationError, connect_failure
from rashomon.harness.systems.programs.clients import describe
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome

_MOST_CHARACTERS = 300
"""Of an error."""


class RequestId(NamedTuple):
    """Identifies one operation. Every attempt to send it has the same id, so that a system can recognize a repetition."""

    client: str
    sequence: int
    """Grows by one with each operation of the client."""


Connect = Callable[[tuple[str, int], float], socket.socket]
"""Opens a TCP connection to `(host, port)` within so many seconds, as `socket.create_connection` does. Raises `OSError`."""


class Client(ABC):
    """A connection to one replica. One thread uses it, for one operation at a time."""

    @abstractmethod
    def open(self, address: str, timeout_seconds: float) -> None:
        """Connect to the replica at `address` (`host:port`), or let `invoke` do so.

        No later call may take much longer than `timeout_seconds`.
        """

    @abstractmethod
    def invoke(self, operation: Operation, request: RequestId) -> Outcome:
        """Send the operation once, and return its outcome. A client doesn't retry."""

    @abstractmethod
    def close(self) -> None:
        """Close the connection. Called once, also after `open` or `invoke` has raised."""


class Connections:
    """The connections of one thread to all replicas, each opened when it is first used."""

    def __init__(self, client: Callable[[], Client], addresses: Mapping[str, str], timeout_seconds: float) -> None:
        self._client = client
        self._addresses = addresses
        self._timeout_seconds = timeout_seconds
        self._open: dict[str, Client] = {}

    def send(self, replica: str, operation: Operation, request: RequestId) -> Outcome:
        """Send the operation to the replica, once. An exception of the client becomes `fail` or `info`.

        After `info` the connection is closed: a late answer on it could be taken for that of the next operation.
        """
        client = self._open.get(replica)
        if client is None:
            client = self._client()
            try:
                client.open(self._addresses[replica], self._timeout_seconds)
            except Exception as error:
                _close(client)
                return Outcome.fail(connect_failure(_reason(error, client)))
            self._open[replica] = client
        try:
            outcome = client.invoke(operation, request)
        except Exception as error:
            outcome = Outcome.info(_reason(error, client))
        if outcome.type == "info":
            _close(self._open.pop(replica))
        return outcome

    def close(self) -> None:
        while self._open:
            _close(self._open.popitem()[1])


def _close(client: Client) -> None:
    with contextlib.suppress(Exception):
        client.close()


def _reason(error: Exception, client: Client) -> str:
    if type(client).__module__.startswith("rashomon."):  # its errors aren't those of a user's file
        return str(OperationError(type(error).__name__, str(error) or "no reason given"))[:_MOST_CHARACTERS]
    return describe(error, type(client))[0][:_MOST_CHARACTERS]
