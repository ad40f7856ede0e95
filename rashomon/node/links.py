"""Sends messages to peers. Each directed link has its own thread, bounded queue and keep-alive HTTP connection.

Links are fair-loss. `send` never blocks and never fails. A message that cannot be delivered is dropped and counted, and
no message is sent twice.

Messages are batched: a message waits briefly for more messages, and for the previous HTTP request to finish. Batching
limits the cost of a busy link, and delays messages on a slow link by at most one round trip.

A link connects when it starts, before it has a message. Otherwise its first message would also wait for the TCP
handshake, and would take twice as long as the following messages if the link is delayed by then.

Two rules help a link to recover cleanly after a fault. A connection that gets no response within `timeout_seconds` is
replaced. A message that has been queued for `max_age_seconds` is dropped, so that the peer is not flooded with stale
messages.
"""

from __future__ import annotations

import contextlib
import http.client
import json
import re
import select
import socket
import threading
import time
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Literal, NamedTuple, TypedDict
from urllib.parse import urlsplit

TOKEN_HEADER = "X-Rashomon-Token"
"""The HTTP header for the secret token that the harness and the cluster's replicas share."""
TIMEOUT_SECONDS = 1.0
BACKOFF_SECONDS = 0.075
BATCH_DELAY_SECONDS = 0.001
"""How long a message waits for more messages to batch with. A batch of ten costs little more CPU time than a single
message.
"""
MAX_AGE_SECONDS = 1.0
QUEUE_LIMIT = 10_000
BATCH_LIMIT = 500
BATCH_BYTES = 1_000_000


class LinkCounters(TypedDict):
    """Message counts of one link. `sent` is the sum of the other three counts and the messages currently in flight."""

    sent: int
    delivered: int
    """The number of messages that the peer acknowledged."""
    dropped: int
    """The number of messages given up without an acknowledgment. Some may have arrived, if only the response was lost."""
    queued: int


class _QueuedMessage(NamedTuple):
    since: float
    message: bytes


class Sender:
    """The sending end of the link from one replica to another. `address` is the peer's HTTP URL."""

    def __init__(
        self,
        run: str,
        source: str,
        target: str,
        address: str,
        token: str,
        *,
        timeout_seconds: float = TIMEOUT_SECONDS,
        backoff_seconds: float = BACKOFF_SECONDS,
        max_age_seconds: float = MAX_AGE_SECONDS,
        queue_limit: int = QUEUE_LIMIT,
        on_send: Callable[[str, bytes], None] = lambda target, body: None,
    ) -> None:
        self._on_send = partial(on_send, target)
        self._prefix = _envelope(run, source, target)
        self._timeout_seconds = timeout_seconds
        self._backoff_seconds = backoff_seconds
        self._max_age_seconds = max_age_seconds
        self._queue_limit = queue_limit
        self._connection = _Connection(address, token, timeout_seconds)
        self._changed = threading.Condition()
        self._queue: deque[_QueuedMessage] = deque()
        self._closing = False
        self._sent = self._delivered = self._dropped = 0
        self._thread = threading.Thread(target=self._work, name=f"link {source}->{target}", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def send(self, message: bytes) -> None:
        """Queue one message (a JSON object, encoded). If the queue is full, the oldest message is dropped."""
        with self._changed:
            self._sent += 1
            if self._closing:
                self._dropped += 1
                return
            if len(self._queue) >= self._queue_limit:
                self._queue.popleft()
                self._dropped += 1
            self._queue.append(_QueuedMessage(time.monotonic(), message))
            self._changed.notify()

    def counters(self) -> LinkCounters:
        with self._changed:
            return LinkCounters(
                sent=self._sent, delivered=self._delivered, dropped=self._dropped, queued=len(self._queue)
            )

    def close(self) -> None:
        """Drop all messages and stop the thread. Idempotent. Takes at most a second longer than `timeout_seconds`."""
        with self._changed:
            self._closing = True
            self._dropped += len(self._queue)
            self._queue.clear()
            self._changed.notify()
        self._connection.abort()
        if self._thread.is_alive():
            self._thread.join(self._timeout_seconds + 1)

    def _work(self) -> None:
        try:
            with contextlib.suppress(OSError):  # the first message tries again
                self._connection.connect(time.monotonic() + self._timeout_seconds)
            while batch := self._take():
                self._deliver(batch)
        finally:
            self._connection.close()

    def _take(self) -> list[bytes]:
        """Wait for messages and return the next batch. Returns an empty list when the sender is closing."""
        with self._changed:
            while True:
                self._changed.wait_for(lambda: self._queue or self._closing)
                self._changed.wait_for(lambda: self._closing, BATCH_DELAY_SECONDS)
                if self._closing:
                    return []
                self._drop_old()
                if self._queue:
                    return self._next_batch()

    def _drop_old(self) -> None:
        oldest = time.monotonic() - self._max_age_seconds
        while self._queue and self._queue[0].since < oldest:
            self._queue.popleft()
            self._dropped += 1

    def _next_batch(self) -> list[bytes]:
        batch: list[bytes] = []
        size = 0
        while self._queue and len(batch) < BATCH_LIMIT and size < BATCH_BYTES:
            batch.append(self._queue.popleft().message)
            size += len(batch[-1])
        return batch

    def _deliver(self, batch: list[bytes]) -> None:
        body = self._prefix + b",".join(batch) + b"]}"
        self._on_send(body)
        outcome = self._connection.post(body)
        with self._changed:
            if outcome == "delivered":
                self._delivered += len(batch)
                return
            self._dropped += len(batch)
            if outcome != "broken":
                self._changed.wait_for(lambda: self._closing, self._backoff_seconds)


class _Connection:
    """One kept-alive connection for `POST /messages`, reopened when it is needed.

    It implements just enough HTTP for this one request: a replica spends most of its time sending messages, and a general
    HTTP client takes five times as long. Each request ends within `timeout_seconds`, apart from the time for a DNS lookup.
    """

    def __init__(self, address: str, token: str, timeout_seconds: float) -> None:
        self._host, self._port = _host_and_port(address)
        self._timeout_seconds = timeout_seconds
        self._head = (
            f"POST /messages HTTP/1.1\r\nHost: {self._host}:{self._port}\r\n{TOKEN_HEADER}: {token}\r\n"
            "Content-Type: application/json\r\n"
        )
        self._socket: socket.socket | None = None

    def post(self, body: bytes) -> Literal["delivered", "refused", "broken", "unreachable"]:
        """Send one request, and return one of these results:

        - `delivered`: the peer acknowledged the request.
        - `refused`: the peer responded with an error.
        - `broken`: an established connection broke. A new connection may work immediately.
        - `unreachable`: connecting failed, or no response arrived in time.
        """
        if self._is_stale():
            self.close()
        had_worked = self._socket is not None
        deadline = time.monotonic() + self._timeout_seconds
        try:
            status = self._exchange(body, deadline)
        except TimeoutError:
            self.close()
            return "unreachable"
        except OSError:
            self.close()
            return "broken" if had_worked else "unreachable"
        return "delivered" if status == 200 else "refused"

    def connect(self, deadline: float) -> socket.socket:
        """Return the connection's socket, and open it first if necessary. Raises `OSError` if connecting fails."""
        if self._socket is None:
            self._socket = socket.create_connection((self._host, self._port), _seconds_left(deadline))
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return self._socket

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()
            self._socket = None

    def abort(self) -> None:
        """Interrupt a request on which another thread is blocked."""
        connected = self._socket
        if connected is not None:
            with contextlib.suppress(OSError):  # the other thread may be closing the socket
                connected.shutdown(socket.SHUT_RDWR)

    def _is_stale(self) -> bool:
        """Return whether the peer has closed the connection since its last response, in which case a new request would
        be lost.
        """
        if self._socket is None:
            return False
        poll = select.poll()
        poll.register(self._socket, select.POLLIN)
        return bool(poll.poll(0))

    def _exchange(self, body: bytes, deadline: float) -> int:
        """Send the request and return the HTTP status. Raises `OSError` if the connection breaks or the response is not
        HTTP.
        """
        connected = self.connect(deadline)
        connected.settimeout(_seconds_left(deadline))
        connected.sendall(f"{self._head}Content-Length: {len(body)}\r\n\r\n".encode("ascii") + body)
        response = b""
        while (match := _RESPONSE_HEAD.match(response)) is None or len(response) < match.end() + int(match["length"]):
            if len(response) > _MAX_RESPONSE_BYTES:
                raise ConnectionError("the peer's response is not HTTP")
            connected.settimeout(_seconds_left(deadline))
            part = connected.recv(65536)
            if not part:
                raise ConnectionError("the peer closed the connection")
            response += part
        return int(match["status"])


_RESPONSE_HEAD = re.compile(
    rb"HTTP/1\.1 (?P<status>\d{3}) .*?\r\nContent-Length: (?P<length>\d+)(?=\r\n).*?\r\n\r\n", re.S | re.I
)
"""Matches the status line and headers of a response. The replica's server always sends `Content-Length`."""
_MAX_RESPONSE_BYTES = 65536


def _seconds_left(deadline: float) -> float:
    """The seconds until the deadline. Raises `TimeoutError` if it has passed."""
    seconds = deadline - time.monotonic()
    if seconds <= 0:
        raise TimeoutError("out of time")
    return seconds


class PingResult(TypedDict):
    """The result of one ping, as described in `rashomon.node.app`."""

    outcome: Literal["ok", "timeout", "refused", "closed"]
    seconds: float
    detail: str


def ping(address: str, timeout_seconds: float) -> PingResult:
    """Send one `GET /ping` on a new connection."""
    began = time.monotonic()
    outcome, detail = _try_ping(address, timeout_seconds, began + timeout_seconds)
    return PingResult(outcome=outcome, seconds=time.monotonic() - began, detail=detail)


def _try_ping(
    address: str, timeout_seconds: float, deadline: float
) -> tuple[Literal["ok", "timeout", "refused", "closed"], str]:
    connection = http.client.HTTPConnection(*_host_and_port(address), timeout=timeout_seconds)
    try:
        connection.connect()
        connection.sock.settimeout(max(0.001, deadline - time.monotonic()))
        connection.request("GET", "/ping")
        status = connection.getresponse().status
    except TimeoutError:
        return "timeout", f"no answer within {timeout_seconds} s"
    except ConnectionRefusedError as error:
        return "refused", str(error)
    except (OSError, http.client.HTTPException) as error:
        return "closed", str(error) or type(error).__name__
    finally:
        connection.close()
    if time.monotonic() > deadline:
        return "timeout", f"the response took longer than {timeout_seconds} s"
    return ("ok", "") if status == 204 else ("closed", f"another server responded, with status {status}")


def check_address(address: str) -> None:
    """Raise `ValueError` unless `address` is an HTTP URL with a host and a port."""
    _host_and_port(address)


def _host_and_port(address: str) -> tuple[str, int]:
    try:
        parts = urlsplit(address)
        host, port = parts.hostname, parts.port
    except ValueError:
        host = port = None
    if not host or not port or parts.scheme != "http":
        raise ValueError(f"{address!r} is not the address of a replica: use a URL such as http://127.0.0.1:21001")
    return host, port


def _envelope(run: str, source: str, target: str) -> bytes:
    """Return the start of the JSON body of `POST /messages`, up to the opening bracket of the message list."""
    head = json.dumps({"run": run, "from": source, "to": target}, separators=(",", ":"))
    return head[:-1].encode("ascii") + b',"messages":['
