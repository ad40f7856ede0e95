"""A server that responds like a Docker engine without containers, for tests that replace Compose with a script."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"ApiVersion": "1.44"} if self.path == "/version" else []).encode())

    def log_message(self, *arguments: object) -> None:
        pass


@contextmanager
def empty_engine() -> Iterator[str]:
    """Yield the value of `DOCKER_HOST`."""
    with HTTPServer(("127.0.0.1", 0), _Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=[0.002])
        thread.start()
        try:
            yield f"tcp://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
            thread.join()
