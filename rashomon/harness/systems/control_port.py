"""Sends requests to the control port of a built-in replica, directly and never through a proxy.

`rashomon.node.app` describes the requests. This module uses only the standard library's HTTP client, because importing
`requests` would take longer than the rest of `rashomon status`.
"""

from __future__ import annotations

import json
import socket
import time
from collections.abc import Mapping
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from typing import Any

from rashomon.harness.systems.place import PING_SECONDS, Place
from rashomon.node.links import TOKEN_HEADER


def read_status(place: Place) -> dict[str, Any] | None:
    """Return the replica's status (see `rashomon.node.protocol.Status`), or None if the replica does not respond."""
    try:
        code, content = send_control_request(place, "/status", PING_SECONDS)
        status = json.loads(content) if code < 400 else None
    except (OSError, HTTPException, ValueError):
        return None
    return status if isinstance(status, dict) else None


def send_control_request(
    place: Place, path: str, timeout_seconds: float, body: Mapping[str, Any] | None = None
) -> tuple[int, bytes]:
    """Send `GET path`, or `POST path` if there is a body. Returns the status code and the content of the response.

    Raises `OSError` or `HTTPException` if there is no response.
    """
    method, content = ("GET", None) if body is None else ("POST", json.dumps(body).encode())
    with closing(HTTPConnection(place.host, place.control_port)) as connection:
        connection.sock = DeadlineSocket(place.connect((place.host, place.control_port), timeout_seconds))
        connection.sock.settimeout(timeout_seconds)
        connection.request(method, path, content, {TOKEN_HEADER: place.token, "Content-Type": "application/json"})
        with connection.getresponse() as response:
            return response.status, response.read()


class DeadlineSocket(socket.socket):
    """A socket whose timeout is a deadline for the entire response, counted from the call to `settimeout`.

    A normal timeout applies to each `recv` separately. On a slow link, a response could then trickle in for minutes.
    """

    _deadline: float | None = None

    def __init__(self, plain: socket.socket) -> None:
        """Take over the TCP connection of `plain`."""
        super().__init__(plain.family, plain.type, plain.proto, fileno=plain.detach())
        self.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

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
