"""The reverse proxy of `rashomon up --record`. It forwards requests to one application, and reports each exchange.

Every request gets a new connection to the application. Responses are passed on as they arrive, except that an exchange
is reported before the client receives its last bytes. A request that a client has seen completed is thus never lost.
"""

from __future__ import annotations

import re
import select
import socket
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from http import HTTPStatus
from http.client import HTTPException, HTTPResponse, parse_headers
from io import BufferedIOBase

from rashomon.flows.har.assets import is_asset
from rashomon.flows.har.har_writer import MAX_RESPONSE_BYTES, HeaderList, ProxiedExchange, header_value

_PIECE_BYTES = 2**16
_POLL_SECONDS = 0.05
_HOP_BY_HOP = {"connection", "keep-alive", "proxy-connection", "te", "trailer", "transfer-encoding", "upgrade"}
_REQUEST_LINE = re.compile(r"([A-Z-]+) (/[^ ]*) HTTP/(1\.[01])")
_BROKEN_CONNECTION = (OSError, HTTPException, ValueError)


@contextmanager
def accepting(listener: socket.socket, serve: Callable[[socket.socket], object]) -> Iterator[None]:
    """Within the block, call `serve` for each new connection in its own thread, and then close the connection."""
    has_ended = threading.Event()

    def serve_and_close(connection: socket.socket) -> None:
        with connection, suppress(*_BROKEN_CONNECTION):
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            serve(connection)

    def accept() -> None:
        while not has_ended.is_set():
            with suppress(OSError):
                threading.Thread(target=serve_and_close, args=[listener.accept()[0]], daemon=True).start()

    listener.settimeout(_POLL_SECONDS)
    thread = threading.Thread(target=accept, daemon=True)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()


class RecordingProxy:
    """Forwards to the application that `connect` reaches, whichever host a request names.

    `report` receives every exchange except those of assets, one at a time. Clients use plain HTTP even with `tls`.
    """

    def __init__(
        self, connect: Callable[[], socket.socket], tls: bool, report: Callable[[ProxiedExchange], object]
    ) -> None:
        self._connect = connect
        self._scheme = "https" if tls else "http"
        self._report = report
        self._lock = threading.RLock()
        self._unreported: set[ProxiedExchange] = set()

    def serve(self, client: socket.socket) -> None:
        """Forward the requests of one connection."""
        with client.makefile("rb") as stream:
            while line := _read_line(stream):
                headers = parse_headers(stream).items()
                if not (request := _REQUEST_LINE.fullmatch(line)):
                    _send_error(
                        client, HTTPStatus.BAD_REQUEST, "use this address as the application's URL, not as a proxy"
                    )
                    return
                method, target, version = request.groups()
                if header_value(headers, "expect").lower() == "100-continue":
                    client.sendall(_head("HTTP/1.1 100 Continue", []))
                body = b"".join(_read_request_body(stream, headers))
                keeps_alive = version == "1.1" and "close" not in header_value(headers, "connection").lower()
                if not self._forward(self._prepare(method, target, headers, body), client, keeps_alive):
                    return

    def close(self) -> None:
        """Report the writing requests whose responses are incomplete, because they may have taken effect."""
        with self._lock:
            for exchange in list(self._unreported):
                if exchange.may_write:
                    self._finish(exchange)
            self._unreported.clear()

    def _prepare(self, method: str, target: str, received: HeaderList, body: bytes) -> ProxiedExchange:
        """Return the request for the application. It asks for a response with a complete, uncompressed body."""
        host = header_value(received, "host") or "localhost"
        origin = f"{self._scheme}://{host}"
        dropped = {*_HOP_BY_HOP, "host", "expect", "accept-encoding", "content-length"}
        if method == "GET":
            dropped |= {"if-none-match", "if-modified-since"}
        headers = [("Host", host), *_without(received, dropped), ("Accept-Encoding", "identity")]
        if body or header_value(received, "content-length") or _is_chunked(received):
            headers.append(("Content-Length", str(len(body))))
        if header_value(received, "upgrade").lower() == "websocket":
            headers += [("Connection", "Upgrade"), ("Upgrade", "websocket")]
        return ProxiedExchange(method, origin, target, _with_origin(headers, f"http://{host}", origin), body)

    def _open(self, host: str) -> socket.socket:
        connection = self._connect()
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self._scheme == "https":
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname = False  # as in a run, any certificate of the project is accepted
            context.verify_mode = ssl.CERT_NONE
            connection = context.wrap_socket(connection, server_hostname=re.sub(r":\d+$", "", host))
        connection.settimeout(None)
        return connection

    def _forward(self, exchange: ProxiedExchange, client: socket.socket, keeps_alive: bool) -> bool:
        """Send a request, and pass on its response. Returns whether the client may send another request."""
        try:
            with self._open(header_value(exchange.headers, "host")) as application:
                with self._lock:
                    self._unreported.add(exchange)
                head = _head(f"{exchange.method} {exchange.target} HTTP/1.1", exchange.headers)
                with suppress(OSError):  # the application may reject an upload without reading it
                    application.sendall(head + exchange.body)
                with HTTPResponse(application, method=exchange.method) as response:
                    _read_response_head(response, exchange)
                    if exchange.status != HTTPStatus.SWITCHING_PROTOCOLS:
                        self._pass_response(exchange, response, client, keeps_alive)
                        return keeps_alive
                    self._finish(exchange)
                    client.sendall(_head(f"HTTP/1.1 101 {exchange.reason}", exchange.response_headers))
                    _tunnel(client, application, response.fp)
        except _BROKEN_CONNECTION as error:
            self._finish(exchange)
            if not exchange.status:
                _send_error(
                    client, HTTPStatus.BAD_GATEWAY, f"the application did not respond ({error}): see `rashomon logs`"
                )
        return False

    def _pass_response(
        self, exchange: ProxiedExchange, response: HTTPResponse, client: socket.socket, keeps_alive: bool
    ) -> None:
        received = exchange.response_headers
        length = response.length
        sends_chunks = length is None and keeps_alive
        head = _head(f"HTTP/1.1 {exchange.status} {exchange.reason}", _for_client(exchange, sends_chunks, keeps_alive))
        if header_value(received, "content-type").startswith("text/event-stream") and not exchange.may_write:
            self._finish(exchange)  # the stream may never end
        body = bytearray()
        last_bytes = b"0\r\n\r\n" if sends_chunks else b""
        if length == 0:
            last_bytes = head
        else:
            client.sendall(head)
            size = 0
            while piece := response.read1(_PIECE_BYTES):
                if size <= MAX_RESPONSE_BYTES:
                    body += piece
                size += len(piece)
                if size == length:
                    last_bytes = piece
                else:
                    client.sendall(b"%x\r\n%b\r\n" % (len(piece), piece) if sends_chunks else piece)
            if response.length:  # `read1` reports a missing end only for chunks
                raise HTTPException("the body is incomplete")
        exchange.response_body = bytes(body)
        self._finish(exchange)
        client.sendall(last_bytes)

    def _finish(self, exchange: ProxiedExchange) -> None:
        with self._lock:
            if exchange in self._unreported and not _is_asset(exchange):
                self._report(exchange)
            self._unreported.discard(exchange)


def _is_asset(exchange: ProxiedExchange) -> bool:
    return is_asset(
        exchange.method,
        exchange.target.partition("?")[0],
        exchange.status,
        media_type=header_value(exchange.response_headers, "content-type"),
        purpose=header_value(exchange.headers, "sec-fetch-dest"),
    )


def _for_client(exchange: ProxiedExchange, sends_chunks: bool, keeps_alive: bool) -> HeaderList:
    """Return the headers of the response that the client gets."""
    headers = _without(exchange.response_headers, _HOP_BY_HOP)
    if sends_chunks:
        headers = [*_without(headers, {"content-length"}), ("Transfer-Encoding", "chunked")]
    if not keeps_alive:
        headers.append(("Connection", "close"))
    return _with_origin(headers, exchange.origin, f"http://{header_value(exchange.headers, 'host')}")


def _without(headers: HeaderList, names: set[str]) -> HeaderList:
    return [(name, value) for name, value in headers if name.lower() not in names]


def _with_origin(headers: HeaderList, old: str, new: str) -> HeaderList:
    """Replace an origin in the headers that hold a URL, so that redirects and CSRF checks work across HTTP and HTTPS."""
    return [
        (name, new + value.removeprefix(old))
        if name.lower() in ("origin", "referer", "location") and f"{value}/".startswith(f"{old}/")
        else (name, value)
        for name, value in headers
    ]


# HTTP/1.1 on a connection


def _head(first_line: str, headers: HeaderList) -> bytes:
    return "\r\n".join([first_line, *(f"{name}: {value}" for name, value in headers), "", ""]).encode("latin-1")


def _send_error(client: socket.socket, status: HTTPStatus, sentence: str) -> None:
    headers = [("Content-Type", "text/plain; charset=utf-8"), ("Connection", "close")]
    client.sendall(_head(f"HTTP/1.1 {status.value} {status.phrase}", headers) + f"rashomon: {sentence}\n".encode())


def _read_line(stream: BufferedIOBase) -> str:
    return stream.readline(_PIECE_BYTES).decode("latin-1").rstrip("\r\n")


def _read_response_head(response: HTTPResponse, exchange: ProxiedExchange) -> None:
    """Store the status and the headers in the exchange. Interim responses, such as early hints, are skipped."""
    response.begin()
    while response.status < HTTPStatus.OK and response.status != HTTPStatus.SWITCHING_PROTOCOLS:
        response.headers = None  # type: ignore[assignment]  # makes `begin` read the next response
        response.begin()
    exchange.status = response.status
    exchange.reason = response.reason
    exchange.response_headers = response.getheaders()


def _is_chunked(headers: HeaderList) -> bool:
    return "chunked" in header_value(headers, "transfer-encoding").lower()


def _read_request_body(stream: BufferedIOBase, headers: HeaderList) -> Iterator[bytes]:
    """Yield the pieces of a request's body. `http.client` reads only the bodies of responses."""
    if _is_chunked(headers):
        while size := int(_read_line(stream).partition(";")[0], 16):
            yield from _read_exactly(stream, size)
            _read_line(stream)
        parse_headers(stream)  # the trailers
    else:
        yield from _read_exactly(stream, int(header_value(headers, "content-length") or 0))


def _read_exactly(stream: BufferedIOBase, size: int) -> Iterator[bytes]:
    while size > 0:
        if not (piece := stream.read1(min(size, _PIECE_BYTES))):
            raise HTTPException("the body is incomplete")
        size -= len(piece)
        yield piece


def _tunnel(client: socket.socket, application: socket.socket, stream: BufferedIOBase) -> None:
    """Copy bytes in both directions until one side closes. One thread does both, because a TLS socket is not thread-safe."""
    application.setblocking(False)
    with suppress(ssl.SSLWantReadError):
        while buffered := stream.read1(_PIECE_BYTES):  # frames that arrived together with the response
            client.sendall(buffered)
    application.setblocking(True)
    while True:
        for source in select.select([client, application], [], [])[0]:
            if not (data := source.recv(_PIECE_BYTES)):
                return
            (application if source is client else client).sendall(data)
