"""An HTTP key-value server that uses only the standard library.

    python dictionary_server.py 127.0.0.1 8000

`GET /x` returns the value of `x` as JSON, and `PUT /x` sets it. The server neither replicates nor writes to disk. So
three replicas are not linearizable, and a single replica is linearizable only until it restarts.
"""

from __future__ import annotations

import json
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    values: dict[str, Any] = {}

    def do_GET(self) -> None:
        self._respond(self.values.get(self.path))

    def do_PUT(self) -> None:
        self.values[self.path] = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self._respond(None)

    def _respond(self, value: Any) -> None:
        body = json.dumps(value).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: Any) -> None:
        pass


if __name__ == "__main__":
    ThreadingHTTPServer((sys.argv[1], int(sys.argv[2])), _Handler).serve_forever()
