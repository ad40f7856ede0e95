"""The client of the shipped replicas: one HTTP request for each operation, never repeated.

answer of the replica                                          the outcome that the answer states
connection refused                                             fail: nothing was sent
timeout, connection cut, answer that can't be understood       info: the operation may have been executed
answer to another request                                      info: whatever it says

Each request has a number, which its answer repeats. If a server, or anything in between, ever sent one answer twice, every
later request on the connection would otherwise get the answer to its predecessor. Client and sequence are not enough: they
are the same when an operation is sent again.
"""

from __future__ import annotations

import itertools
import json
import select
import socket
import time
from http.client import HTTPException, HTTPResponse, IncompleteRead
from typing import Any, Never
from urllib.parse import urlsplit

import requests
from requests.adapters import BaseAdapter

from rashomon.harness.history.operation_errors import REFUSED, connect_failure, no_response
from rashomon.harness.systems.client import Client, Connect, RequestId
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome

_request_numbers = itertools.count(1)
"""For all clients of this process, so that an answer that reaches the wrong client is noticed too."""


class HttpClient(Client):
    """Sends operations as `POST /op` (docs/http.md), over a connection that is kept alive."""

    def __init__(self, run: str, connect: Connect = socket.create_connection) -> None:
        self.run = run
        """The name of the run: replicas refuse operations of other runs."""
        self._timeout_seconds = 0.0
        self._session = requests.Session()
        self._session.trust_env = False
        self._session.mount("http://", OnceAdapter(connect))

    def open(self, address: str, timeout_seconds: float) -> None:
        """Doesn't connect yet: `invoke` does, and distinguishes a refused connection from one that was cut."""
        self._timeout_seconds = timeout_seconds
        # Prepared once, which saves most of the work that `requests` does for each request.
        self._request = self._session.prepare_request(
            requests.Request("POST", f"http://{address}/op", headers={"Content-Type": "application/json"})
        )

    def invoke(self, operation: Operation, request: RequestId) -> Outcome:
        """Takes `timeout_seconds` at most, and as long again if it has to connect."""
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
        return _parse_answer(number, response.status_code, response.content)

    def close(self) -> None:
        self._session.close()


_encode = json.JSONEncoder(separators=(",", ":")).encode


def _refuse_constant(text: str) -> Never:
    raise ValueError(f"{text} is not JSON")


_decode = json.JSONDecoder(parse_constant=_refuse_constant).decode


def _parse_answer(number: int, status: int, content: bytes) -> Outcome:
    """Return the outcome that the answer to the request with this number states.

    An `ok` counts only with status 200, a `fail` with any status.
    """
    try:
        answer = _decode(content.decode())
    except ValueError:
        answer = None
    if isinstance(answer, dict) and "type" in answer:
        if answer.get("id") != number:
            return Outcome.info("an answer to another request")
        kind, error, leader = answer.get("type"), answer.get("error"), answer.get("leader")
        leader = leader if isinstance(leader, str) else None
        if kind == "ok" and status == 200:
            return Outcome.ok(answer.get("result"))
        if kind == "fail":
            return Outcome.fail(str(error), leader)
        if kind == "info":
            return Outcome.info(str(error), leader)
    return Outcome.info(f"HTTP {status} with an answer that can't be understood")


class NotConnected(requests.ConnectionError):
    """No connection could be opened, so nothing was sent. Its cause says why."""


class OnceAdapter(BaseAdapter):
    """Lets `requests` send each request at most once, to one address, over connections that `connect` opens.

    A connection is used again, unless the answer closes it. The timeout is a deadline for the whole answer. This takes half the
    CPU time of the adapter that comes with `requests`.
    """

    def __init__(self, connect: Connect = socket.create_connection) -> None:
        super().__init__()
        self._connect = connect
        self._idle: list[_DeadlineSocket] = []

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
            with HTTPResponse(connection, method=request.method) as answer:
                answer.begin()
                content = answer.read()
        except (OSError, HTTPException) as error:
            connection.close()
            if isinstance(error, TimeoutError):
                raise requests.ReadTimeout("no answer in time") from error
            if isinstance(error, ConnectionError | IncompleteRead):
                raise requests.ConnectionError("connection closed before the answer") from error
            raise requests.ConnectionError(f"{type(error).__name__}: {error!s:.100}") from error
        if answer.will_close:
            connection.close()
        else:
            self._idle.append(connection)
        response = requests.Response()
        response.status_code, response.url, response.request = answer.status, request.url, request
        response._content = content
        return response

    def close(self) -> None:
        while self._idle:
            self._idle.pop().close()

    def _connection(self, address: tuple[str, int], timeout_seconds: float) -> _DeadlineSocket:
        """Return the idle connection, unless the replica has closed it, or has sent something that nobody asked for."""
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
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return _DeadlineSocket(plain.family, plain.type, plain.proto, fileno=plain.detach())


class _DeadlineSocket(socket.socket):
    """A socket whose timeout is a deadline for the whole answer, counted from `settimeout`.

    Usually each single `recv` has the timeout: over a slow link an answer could take minutes, a few bytes at a time.
    """

    _deadline: float | None = None

    def settimeout(self, value: float | None) -> None:
        super().settimeout(value)
        self._deadline = None if value is None else time.monotonic() + value

    def recv_into(self, *args: Any) -> int:
        if self._deadline is not None:
            left = self._deadline - time.monotonic()
            if left <= 0:
                raise TimeoutError("timed out")
            super().settimeout(left)
        return super().recv_into(*args)
