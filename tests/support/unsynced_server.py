"""An HTTP key-value server on port 8000 with a seeded bug: it never syncs its log, so a power loss loses writes."""

from __future__ import annotations

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

LOG = Path("log")
lock = threading.Lock()
values: dict[str, str] = {}


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        self._respond(values.get(self.path, "null"))

    def do_PUT(self) -> None:
        if value := self.rfile.read(int(self.headers["Content-Length"])).decode():
            with lock:
                with LOG.open("a") as log:
                    log.write(f"{self.path} {value}\n")
                values[self.path] = value
            self._respond("null")

    def _respond(self, body: str) -> None:
        self.wfile.write(f"HTTP/1.1 200 OK\r\nContent-Length: {len(body.encode())}\r\n\r\n{body}".encode())


if __name__ == "__main__":
    LOG.touch()
    values.update(line.partition(" ")[::2] for line in LOG.read_text().split("\n")[:-1])
    ThreadingHTTPServer(("", 8000), _Handler).serve_forever()
