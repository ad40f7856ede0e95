"""The HTTP API."""

import json
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from typing import Any
from urllib.parse import unquote

from .store import StoppingError, Store

MAX_BODY_BYTES = 16 * 2**20


class Server(ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128

    def __init__(self, address: tuple[str, int], store: Store) -> None:
        super().__init__(address, Handler)
        self.store = store


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Server

    def handle(self) -> None:
        with suppress(ConnectionError):
            super().handle()

    def log_message(self, format: str, *args: Any) -> None:
        """Keep no access log."""

    def _serve(self) -> None:
        try:
            body = self._read_body()
            value = self._execute(body)
        except ValueError as error:
            self._reply(400, {"error": str(error)})
        except StoppingError:
            self._reply(503, {"error": "the store is stopping"})
        else:
            self._reply(200, {"value": value})

    do_GET = do_PUT = do_POST = _serve

    def _read_body(self) -> Any:
        length = int(self.headers.get("Content-Length", "0"))
        if not 0 <= length <= MAX_BODY_BYTES:
            raise ValueError(f"a body may have up to {MAX_BODY_BYTES} bytes")
        data = self.rfile.read(length)
        return json.loads(data) if data else None

    def _execute(self, body: Any) -> Any:
        store = self.server.store
        path = unquote(self.path)
        match self.command, path.split("/", 2), body:
            case "GET", ["", "keys", key], _:
                return store.read(key)
            case "PUT", ["", "keys", key], {"value": value}:
                store.write(key, value)
                return None
            case "POST", ["", "cas", key], {"old": old, "value": new}:
                return store.cas(key, old, new)
        raise ValueError("unknown operation or missing field")

    def _reply(self, status: int, body: dict[str, Any]) -> None:
        data = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(data)))
        if status != 200:
            self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(data)
