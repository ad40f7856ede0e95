"""Exchanges one HTTP request and its response within a deadline. This file imports only the standard library, because it
runs in the interpreter that a description names.
"""

from __future__ import annotations

import gzip
import io
import re
import select
import socket
import time
import zlib
from contextlib import suppress
from functools import cache
from http.client import HTTPConnection, HTTPMessage, HTTPResponse, IncompleteRead, RemoteDisconnected
from typing import Any, NamedTuple

MAX_BODY_BYTES = 64 * 2**20
"""The limit on the size of a response's body, before and after decompression."""
_CHUNK_BYTES = 2**16
_TICKET_MILLISECONDS = 50
"""How long a request waits for the session ticket with which most servers follow a handshake of TLS 1.3."""
_PLAIN_HEAD = re.compile(rb"HTTP/1\.1 (?!204)([245]\d\d) [ -~]*\r\n((?:[\w-]+:[ -~]*\r\n){1,90})\r\n")


class UnusableResponse(Exception):
    """A response arrived, but it does not fit the description."""


class ServiceResponse(NamedTuple):
    status: int
    headers: HTTPMessage
    body: bytes
    ending: str = ""
    """How a command has ended, such as `exit 1`. `status` then has the HTTP status with the same meaning."""

    @property
    def stated_status(self) -> int | str:
        """The status as patterns and messages state it."""
        return self.ending or self.status


class _DeadlineSocket(socket.socket):
    """A socket whose reads all end at one deadline. An ordinary timeout would start again with every byte."""

    deadline = 0.0

    def recv_into(self, *arguments: Any, **options: Any) -> int:
        self.settimeout(_seconds_until(self.deadline))
        return super().recv_into(*arguments, **options)


class _FinalResponse(HTTPResponse):
    """Skips all interim responses, such as `103 Early Hints`. The base class skips only `100 Continue`."""

    _method: str

    def begin(self) -> None:
        if self._begin_plain_response():
            return
        super().begin()
        while self.status < 200 and self.status != 101:
            self.headers = None  # type: ignore[assignment]  # makes `begin` read the next response
            super().begin()

    def _begin_plain_response(self) -> bool:
        """Read a usual head without the slow parser of the base class. For any other head, read nothing and return False."""
        if not (received := self.fp.peek()):
            raise RemoteDisconnected("Remote end closed connection without response")
        if (head := _PLAIN_HEAD.match(received)) is None or self._method == "HEAD":
            return False
        headers = HTTPMessage()
        for line in head[2].decode().splitlines():
            name, _, value = line.partition(":")
            headers.set_raw(name, value.lstrip())
        length = headers.get("Content-Length", "")
        if not length.isdigit() or "Transfer-Encoding" in headers:
            return False
        self.fp.read(head.end())
        self.status = int(head[1])
        self.headers = headers
        self.length = int(length)
        self.chunked = False
        self.will_close = "close" in headers.get("Connection", "").lower()
        return True


class DeadlineConnection(HTTPConnection):
    """A persistent connection that never repeats a request, and uses no proxy."""

    response_class = _FinalResponse
    sock: Any

    def __init__(self, host: str, port: int, tls_name: str = "", verifies: bool = False) -> None:
        """With `tls_name`, the connection uses TLS, and asks the server for that host name. If it `verifies`, the server
        needs a trusted certificate for that name.
        """
        super().__init__(host, port)
        self._tls_name = tls_name
        self._verifies = verifies
        self._unsent: list[bytes] = []
        if tls_name:
            self.default_port = 443

    def open(self, deadline: float) -> None:
        """Connect, unless the connection is still open. A server may close an idle connection at any time."""
        self.timeout = _seconds_until(deadline)
        if self.sock is not None and self._has_data(0):
            self.close()
        if not self.sock and self._tls_name:
            # The packet forwarder tells messages apart by their direction. In TLS 1.3, the client has the last turn of the
            # handshake, so that its request may count as a part of the handshake.
            try:
                self._connect_with_tls(deadline, "TLSv1_2")
            except OSError:
                self._connect_with_tls(deadline, "MAXIMUM_SUPPORTED")
                self._has_data(_TICKET_MILLISECONDS)
        elif not self.sock:
            self.connect()
            self.sock = _DeadlineSocket(self.sock.family, self.sock.type, self.sock.proto, self.sock.detach())
        self.sock.deadline = deadline
        self.sock.settimeout(self.timeout)

    def _has_data(self, milliseconds: int) -> bool:
        poll = select.poll()
        poll.register(self.sock, select.POLLIN)
        return bool(poll.poll(milliseconds))

    def _connect_with_tls(self, deadline: float, max_version: str) -> None:
        self.timeout = _seconds_until(deadline)
        self.connect()
        try:
            self.sock = _tls_context(max_version, self._verifies).wrap_socket(self.sock, server_hostname=self._tls_name)
        except OSError as error:
            self.close()
            hint = f"; if port {self.port} serves plain HTTP, remove `tls`" if "WRONG_VERSION" in str(error) else ""
            if "CERTIFICATE_VERIFY_FAILED" in str(error):
                hint = "; name a private certificate's file in SSL_CERT_FILE, and its host in `addresses` or a `Host` header"
            raise ConnectionError(f"the TLS handshake failed ({error}){hint}") from None

    def send(self, data: Any) -> None:
        """Collect the head and the body of a request, so that `exchange` sends them in one packet instead of two."""
        self._unsent.append(data)

    def exchange(self, method: str, path: str, body: bytes | None, headers: dict[str, bytes]) -> ServiceResponse:
        """Send a request on the open connection, and return the response with its body decompressed."""
        try:
            self._unsent.clear()
            self.request(method, path, body, headers)
            super().send(b"".join(self._unsent))
            with self.getresponse() as response:
                data = _read_body(response)
                if response.length:
                    raise IncompleteRead(data, response.length)
        except BaseException:
            self.close()
            raise
        for encoding in reversed(response.headers.get("Content-Encoding", "").lower().split(",")) if data else ():
            data = _decompress(data, encoding.strip())
        return ServiceResponse(response.status, response.headers, data)


@cache
def _tls_context(max_version: str, verifies: bool) -> Any:
    """Return a context for connections. A replica that the test has started needs no proof of its identity."""
    import ssl

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if verifies:
        context.load_default_certs()
    else:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    context.maximum_version = ssl.TLSVersion[max_version]
    context.sslsocket_class = type("DeadlineTlsSocket", (_DeadlineSocket, ssl.SSLSocket), {})
    return context


def _seconds_until(deadline: float) -> float:
    if (seconds := deadline - time.monotonic()) <= 0:
        raise TimeoutError("timed out")
    return seconds


def _read_body(stream: io.BufferedIOBase) -> bytes:
    data = bytearray()
    while len(data) <= MAX_BODY_BYTES and (chunk := stream.read(_CHUNK_BYTES)):
        data += chunk
    return _within_limit(bytes(data))


def _within_limit(data: bytes) -> bytes:
    if len(data) > MAX_BODY_BYTES:
        raise UnusableResponse(f"the response is larger than the limit of {MAX_BODY_BYTES // 2**20} MiB")
    return data


def _decompress(data: bytes, encoding: str) -> bytes:
    if encoding in ("br", "zstd", "compress"):
        raise UnusableResponse(f"the response has `Content-Encoding: {encoding}`: accept only gzip and deflate")
    if encoding in ("gzip", "x-gzip"):
        return _read_body(gzip.GzipFile(fileobj=io.BytesIO(data)))
    if encoding == "deflate":
        with suppress(zlib.error):
            return _within_limit(zlib.decompressobj().decompress(data, MAX_BODY_BYTES + 1))
        # Some servers omit the zlib header.
        return _within_limit(zlib.decompressobj(-zlib.MAX_WBITS).decompress(data, MAX_BODY_BYTES + 1))
    return data
