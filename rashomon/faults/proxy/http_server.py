"""A small HTTP/1.1 server for the proxy API, with limits on request sizes, durations and the number of clients."""

from __future__ import annotations

import asyncio
import http
import json
import re
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Literal, NamedTuple
from urllib.parse import unquote

from rashomon.faults.proxy.errors import ApiError

MAX_HEAD_BYTES = 32 * 1024
MAX_BODY_BYTES = 4 * 1024 * 1024
MAX_CLIENTS = 128
REQUEST_SECONDS = 15.0
"""The time limit for a client to send a request, and again to read the response."""
IDLE_SECONDS = 60.0
"""How long a connection may stay open without a request."""


class ReceivedRequest(NamedTuple):
    method: str
    parts: tuple[str, ...]
    """The decoded path: `/proxies/a` is `("proxies", "a")`, and `/proxies/` is `("proxies", "")`."""
    body: bytes


class HttpResponse(NamedTuple):
    status: int
    body: Any = None
    """The response body as a JSON value, or None for an empty body."""


Handler = Callable[[ReceivedRequest], Awaitable[HttpResponse]]


class _Head(NamedTuple):
    method: str
    target: str
    version: str
    headers: dict[str, str]

    @property
    def keeps_alive(self) -> bool:
        connection = self.headers.get("connection", "").lower()
        return "close" not in connection and (self.version == "HTTP/1.1" or "keep-alive" in connection)


class HttpServer:
    """Serves HTTP requests with `handler`. An `ApiError` becomes a response with the body `{"error", "status"}`.

    A malformed request closes its connection. A slow client cannot delay other clients.
    """

    def __init__(self, handler: Handler) -> None:
        self._handler = handler
        self._server: asyncio.Server | None = None
        self._clients: set[asyncio.Task[None]] = set()

    async def start(self, host: str, port: int) -> tuple[str, int]:
        """Start listening, and return the actual host and port. Raises `OSError` if the address is unavailable."""
        self._server = await asyncio.start_server(self._client, host, port, limit=MAX_HEAD_BYTES, backlog=MAX_CLIENTS)
        address = self._server.sockets[0].getsockname()
        return address[0], address[1]

    async def stop(self) -> None:
        """Stop listening, and close all connections."""
        if self._server is not None:
            self._server.close()
        for client in self._clients:
            client.cancel()
        await asyncio.gather(*self._clients, return_exceptions=True)

    async def _client(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._clients.add(task)
        try:
            if len(self._clients) <= MAX_CLIENTS:
                while await self._exchange(reader, writer):
                    pass
        except (OSError, EOFError, asyncio.CancelledError):
            pass  # the client closed the connection or was too slow (TimeoutError is an OSError), or the server stops
        finally:
            await _close(writer)
            self._clients.discard(task)

    async def _exchange(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bool:
        """Read one request and send its response. Returns whether the connection stays open."""
        async with asyncio.timeout(IDLE_SECONDS):
            first = await reader.read(1)
        if not first:
            return False
        async with asyncio.timeout(REQUEST_SECONDS):
            try:
                head = await _read_head(reader, first)
                body = await _read_body(reader, writer, head)
            except ApiError as error:  # after a malformed request, the start of the next request is unknown
                await _send(writer, _error_response(error), keep_alive=False)
                return False
        response = await self._respond(head, body)
        async with asyncio.timeout(REQUEST_SECONDS):
            await _send(writer, response, head.keeps_alive, with_body=head.method != "HEAD")
        return head.keeps_alive

    async def _respond(self, head: _Head, body: bytes) -> HttpResponse:
        if _is_from_web_page(head.headers):
            return _error_response(
                ApiError("a web page may not use this server: call it as localhost, or by its IP", 403)
            )
        *segments, last = head.target.partition("?")[0].split("/")
        parts = tuple(map(unquote, [*filter(None, segments), last]))
        try:
            return await self._handler(ReceivedRequest(head.method, parts, body))
        except ApiError as error:
            return _error_response(error)


_LOCAL_HOST = re.compile(
    r"([\w-]+|(host|gateway)\.(docker|containers)\.internal|[\d.]+|\[[\da-f:.]+\])(:\d+)?", re.ASCII | re.IGNORECASE
)
"""Matches hosts that a public web page cannot have: IP addresses, names without a dot, and names such as
`host.docker.internal`.

The domain `internal` is reserved for private use.
"""


def _is_from_web_page(headers: Mapping[str, str]) -> bool:
    """Return whether the request may have been sent by a web page through a visitor's browser.

    The real Toxiproxy checks only the User-Agent, which a page can set in some browsers. A page cannot choose the
    `Origin` or `Host` headers. If it makes its own domain resolve to this machine (DNS rebinding), `Host` reveals that
    domain.
    """
    return (
        headers.get("user-agent", "").startswith("Mozilla/")
        or "origin" in headers
        or not _LOCAL_HOST.fullmatch(headers.get("host", "localhost"))
    )


async def _close(writer: asyncio.StreamWriter) -> None:
    """Close the connection once the client has read the response, or abort it after `REQUEST_SECONDS`."""
    writer.close()
    try:
        async with asyncio.timeout(REQUEST_SECONDS):
            await writer.wait_closed()
    except (OSError, asyncio.CancelledError):
        writer.transport.abort()


def _error_response(error: ApiError) -> HttpResponse:
    return HttpResponse(error.status, {"error": str(error), "status": error.status})


async def _read_head(reader: asyncio.StreamReader, first: bytes) -> _Head:
    try:
        data = first + await reader.readuntil(b"\r\n\r\n")
    except asyncio.LimitOverrunError:
        raise ApiError(f"the request line and headers are longer than {MAX_HEAD_BYTES} bytes", 431) from None
    request_line, *lines = data.decode("latin-1").strip().split("\r\n")
    words = request_line.split(" ")
    if len(words) != 3 or words[2] not in ("HTTP/1.0", "HTTP/1.1") or not words[1].startswith("/"):
        raise ApiError("malformed request line", 400)
    headers = {}
    for line in lines:
        name, colon, value = line.partition(":")
        if not colon or not name or name != name.strip():
            raise ApiError("malformed header", 400)
        headers[name.lower()] = value.strip()
    return _Head(words[0], words[1], words[2], headers)


async def _read_body(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, head: _Head) -> bytes:
    encoding = head.headers.get("transfer-encoding", "").lower()
    if encoding not in ("", "chunked"):
        raise ApiError(f"unsupported transfer encoding: {encoding}", 501)
    size = 0 if encoding else _parse_size(head.headers.get("content-length", "0"), 10)
    if head.headers.get("expect", "").lower() == "100-continue":
        writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
    return await (_read_chunks(reader) if encoding else reader.readexactly(size))


async def _read_chunks(reader: asyncio.StreamReader) -> bytes:
    """Read a body with chunked transfer encoding. A line with the size precedes each chunk, and the last chunk is empty."""
    body = bytearray()
    while size := _parse_size((await _read_line(reader)).partition(";")[0].strip(), 16, len(body)):
        body += await reader.readexactly(size)
        if await reader.readexactly(2) != b"\r\n":
            raise ApiError("malformed chunk", 400)
    while await _read_line(reader):
        pass  # headers after the body
    return bytes(body)


async def _read_line(reader: asyncio.StreamReader) -> str:
    try:
        return (await reader.readuntil(b"\r\n")).decode("latin-1").strip()
    except asyncio.LimitOverrunError:
        raise ApiError("malformed chunk", 400) from None


def _parse_size(text: str, base: Literal[10, 16], before: int = 0) -> int:
    """Parse the size of a request body, or of one chunk of it. `before` is the number of body bytes that were already
    read.

    Raises `ApiError` if the size is malformed, or if the whole body would exceed `MAX_BODY_BYTES`.
    """
    if not re.fullmatch("[0-9]+" if base == 10 else "[0-9A-Fa-f]+", text):
        raise ApiError("malformed Content-Length" if base == 10 else "malformed chunk", 400)
    if len(text) > 12 or before + int(text, base) > MAX_BODY_BYTES:
        raise ApiError(f"the request's body is longer than {MAX_BODY_BYTES} bytes", 413)
    return int(text, base)


async def _send(writer: asyncio.StreamWriter, response: HttpResponse, keep_alive: bool, with_body: bool = True) -> None:
    body = b"" if response.body is None else json.dumps(response.body).encode() + b"\n"
    lines = [f"HTTP/1.1 {response.status} {http.HTTPStatus(response.status).phrase}"]
    if response.status != http.HTTPStatus.NO_CONTENT:
        lines += ["Content-Type: application/json", f"Content-Length: {len(body)}"]
    if not keep_alive:
        lines.append("Connection: close")
    writer.write(("\r\n".join(lines) + "\r\n\r\n").encode("latin-1") + (body if with_body else b""))
    await writer.drain()
