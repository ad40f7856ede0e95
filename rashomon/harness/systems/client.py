"""The client interface. A client sends one operation to one replica and classifies the outcome.

    class DictionaryClient(Client):
        def open(self, address, timeout_seconds):
            self.connection = HTTPConnection(address, timeout=timeout_seconds)

        def invoke(self, operation, request):
            self.connection.request("GET", "/" + operation["key"])
            return Outcome.ok(json.load(self.connection.getresponse()))

        def close(self):
            self.connection.close()

Checkers rely on the outcome, so a client must classify it strictly:

    Outcome.ok(result)     the system acknowledged the operation
    Outcome.fail(reason)   the operation certainly did not take effect, and never will
    Outcome.info(reason)   the outcome is unknown: a timeout, a broken connection, or a malformed response

An exception from `open` counts as `fail`, because nothing was sent. An exception from `invoke`, such as a timeout,
counts as `info`. Programming errors such as `IndexError` are treated as bugs in the client, and the outcome names the
line in your file that raised the error. If such an error occurs while no fault is active, the verdict of the run is
`unknown` (see `rashomon.checking.checkers.run.client_errors`).

An operation must never receive the response to another operation. On a reused connection, this can happen when a
response arrives late or twice. The harness therefore closes the connection after every `info` outcome, and opens a new
connection for the next operation. If the wire protocol has request IDs, the client should also compare them, and return
`info` on a mismatch.

The harness may send an operation several times, to several replicas. `rashomon.harness.workloads.client_process`
combines the outcomes of these attempts into the outcome of the operation.
"""

from __future__ import annotations

import contextlib
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from typing import NamedTuple

from rashomon.checking.history.operation_errors import OperationError, connect_failure
from rashomon.harness.systems.executables.clients import describe
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome

_MAX_ERROR_LENGTH = 300
"""Error messages are truncated to this length."""


class RequestId(NamedTuple):
    """Identifies one operation. All retries of the operation carry the same ID, so that a system can detect duplicates."""

    client: str
    """The name of the client that sends the operation."""
    sequence: int
    """The client's sequence number, which increases by one with each of its operations."""


class Client(ABC):
    """A connection to one replica of the system under test.

    Subclass `Client`, implement `open`, `invoke` and `close`, and return an instance from `System.client`. Each
    instance is used by a single thread, for one operation at a time. After an operation with an unknown outcome,
    Rashomon closes the instance and creates a new instance, so that a late response cannot be attributed to the next
    operation.
    """

    @abstractmethod
    def open(self, address: str, timeout_seconds: float) -> None:
        """Connect to the replica at `address` (`host:port`). A client may also postpone connecting until `invoke`.

        Later calls on this client must not take much longer than `timeout_seconds`. If `open` raises an exception, the
        operation is recorded as `fail`, because nothing was sent.
        """

    @abstractmethod
    def invoke(self, operation: Operation, request: RequestId) -> Outcome:
        """Send the operation exactly once, without retries, and return its outcome.

        Return `Outcome.ok(result)` if the system acknowledged the operation, `Outcome.fail(reason)` if it certainly had
        no effect, and `Outcome.info(reason)` if the outcome is unknown. An exception counts as `info`. `request` is the
        same for every retry of an operation, so a system can use it to detect duplicates.
        """

    @abstractmethod
    def close(self) -> None:
        """Close the connection. This method is called once, even if `open` or `invoke` has raised an exception."""


class Connections:
    """One thread's connections to all replicas. Each connection is opened on first use."""

    def __init__(self, client: Callable[[], Client], addresses: Mapping[str, str], timeout_seconds: float) -> None:
        self.is_closed: Callable[[str], bool] = lambda replica: False
        self._client = client
        self._addresses = addresses
        self._timeout_seconds = timeout_seconds
        self._open: dict[str, Client] = {}

    def send(self, replica: str, operation: Operation, request: RequestId) -> Outcome:
        """Send the operation to the replica once. An exception from the client becomes a `fail` or `info` outcome.

        The connection is closed after an `info` outcome, because a late response could be attributed to the next
        operation.
        """
        if self.is_closed(replica):
            return Outcome.fail(
                connect_failure(f"the operator keeps the clients from {replica}, because of a promotion")
            )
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
    if type(client).__module__.startswith("rashomon."):  # a built-in client has no user file to point to
        return str(OperationError(type(error).__name__, str(error) or "no reason given"))[:_MAX_ERROR_LENGTH]
    return describe(error, type(client))[0][:_MAX_ERROR_LENGTH]
