"""The client of the built-in replicas. It sends one HTTP request per operation, without retries.

    event                                               outcome
    the replica responds                                the outcome stated in the response
    connection refused                                  fail, because nothing was sent
    timeout, broken connection, malformed response      info, because the operation may have been executed
    response to a different request                     info, regardless of its content

Each request has a unique ID, which the response repeats. Without it, a single duplicated response would make every
later request on the connection receive the response to the previous request. The client name and sequence number cannot
serve as this ID, because they stay the same when an operation is retried.
"""

from __future__ import annotations

import itertools
import json
import select
import socket
from http.client import HTTPException, HTTPResponse, IncompleteRead
from typing import Any, Never
from urllib.parse import urlsplit

import requests
from requests.adapters import BaseAdapter

from rashomon.harness.history.operation_errors import REFUSED, connect_failure, no_response
from rashomon.harness.systems.client import Client, RequestId
from rashomon.harness.systems.control_port import DeadlineSocket
from rashomon.harness.systems.place import Connect
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome

_request_numbers = itertools.count(1)
"""The source of request IDs. All clients in this process share it, so that a response sent to the wrong client is
detected too.
"""


class HttpClient(Client):
    """Sends operations as `POST /op` (docs/reference/http.md), over a connection that is kept alive."""

    def __init__(self, run: str, connect: Connect = socket.create_connection) -> None:
        self.run = run
        """The name of the run. Replicas reject operations that belong to other runs."""
        self._timeout_seconds = 0.0
        self._session = requests.Session()
        self._session.trust_env = False
        self._session.mount("http://", OnceAdapter(connect))

    def open(self, address: str, timeout_seconds: float) -> None:
        """Prepare the request without connecting. `invoke` connects, and distinguishes a refused connection from a
        broken connection.
        """
        self._timeout_seconds = timeout_seconds
        # Prepared once, which saves most of the work that `requests` does for each request.
        self._request = self._session.prepare_request(
            requests.Request("POST", f"http://{address}/op", headers={"Content-Type": "application/json"})
        )

    def invoke(self, operation: Operation, request: RequestId) -> Outcome:
        """Send the operation. This takes at most `timeout_seconds`, or twice that time if a connection has to be opened
        first.
        """
        message = self._request
        number = next(_request_numbers)
        message.body = _encode(
            {
                "id": number,
                "run": self.run,
                "client": request.client,
                "sequence": request.sequence,
                "operation": operation,
                "timeout_seconds": self._timeout_seconds,
            }
        ).encode()
        message.headers["Content-Length"] = str(len(message.body))
        try:
            response = self._session.send(message, timeout=self._timeout_seconds, allow_redirects=False, proxies={})
        except requests.Timeout:
            return Outcome.info(no_response(self._timeout_seconds))
        except NotConnected as error:
            refused = isinstance(error.__cause__, ConnectionRefusedError)
            return Outcome.fail(REFUSED) if refused else Outcome.info(connect_failure(str(error)))
        except requests.RequestException as error:
            return Outcome.info(str(error))
        return _parse_response(number, response.status_code, response.content)

    def close(self) -> None:
        self._session.close()


_encode = json.JSONEncoder(separators=(",", ":")).encode


def _reject_constant(text: str) -> Never:
    raise ValueError(f"{text} is not JSON")


_decode = json.JSONDecoder(parse_constant=_reject_constant).decode


def _parse_response(request_id: int, status: int, content: bytes) -> Outcome:
    """Return the outcome stated in the response to the request `request_id`.

    An `ok` outcome is accepted only with HTTP status 200. A `fail` outcome is accepted with any status.
    """
    try:
        response = _decode(content.decode())
    except ValueError:
        response = None
    if isinstance(response, dict) and "type" in response:
        if response.get("id") != request_id:
            return Outcome.info("an answer to another request")
        kind, error, leader = response.get("type"), response.get("error"), response.get("leader")
        leader = leader if isinstance(leader, str) else None
        if kind == "ok" and status == 200:
            return Outcome.ok(response.get("result"))
        if kind == "fail":
            return Outcome.fail(str(error), leader)
        if kind == "info":
            return Outcome.info(str(error), leader)
    return Outcome.info(f"HTTP {status} with an answer that can't be understood")


class NotConnected(requests.ConnectionError):
    """The connection could not be opened, so nothing was sent. `__cause__` holds the underlying error."""


class OnceAdapter(BaseAdapter):
    """A `requests` adapter that sends each request at most once, to a single address, over connections opened by
    `connect`.

    A connection is reused unless the response closes it. The timeout is a deadline for the entire response. This
    adapter needs half the CPU time of the default adapter.
    """

    def __init__(self, connect: Connect = socket.create_connection) -> None:
        super().__init__()
        self._connect = connect
        self._idle: list[DeadlineSocket] = []

    def send(
        self, request: requests.PreparedRequest, stream: bool = False, timeout: Any = None, *_: Any, **__: Any
    ) -> requests.Response:
        """Raises `requests.Timeout`, `NotConnected`, or another `requests.ConnectionError`."""
        assert request.url is not None
        url = urlsplit(request.url)
        body = request.body or b""
        lines = [f"{request.method} {request.path_url} HTTP/1.1", f"Host: {url.netloc}"]
        lines += [f"{name}: {value}" for name, value in request.headers.items()]
        message = "\r\n".join([*lines, "", ""]).encode("latin-1") + (body if isinstance(body, bytes) else body.encode())
        connection = self._connection((url.hostname or "", url.port or 80), timeout)
        try:
            connection.settimeout(timeout)
            connection.sendall(message)
            with HTTPResponse(connection, method=request.method) as http_response:
                http_response.begin()
                content = http_response.read()
        except (OSError, HTTPException) as error:
            connection.close()
            if isinstance(error, TimeoutError):
                raise requests.ReadTimeout("no answer in time") from error
            if isinstance(error, ConnectionError | IncompleteRead):
                raise requests.ConnectionError("connection closed before the answer") from error
            raise requests.ConnectionError(f"{type(error).__name__}: {error!s:.100}") from error
        if http_response.will_close:
            connection.close()
        else:
            self._idle.append(connection)
        response = requests.Response()
        response.status_code, response.url, response.request = http_response.status, request.url, request
        response._content = content
        return response

    def close(self) -> None:
        while self._idle:
            self._idle.pop().close()

    def _connection(self, address: tuple[str, int], timeout_seconds: float) -> DeadlineSocket:
        """Return the idle connection, or a new connection if the replica has closed the idle connection or sent
        unsolicited data on it.
        """
        if self._idle:
            connection = self._idle.pop()
            poll = select.poll()
            poll.register(connection, select.POLLIN)
            if not poll.poll(0):
                return connection
            connection.close()
        try:
            plain = self._connect(address, timeout_seconds)
        except TimeoutError as error:
            raise requests.ConnectTimeout(str(error)) from error
        except OSError as error:
            raise NotConnected(str(error)) from error
        return DeadlineSocket(plain)
