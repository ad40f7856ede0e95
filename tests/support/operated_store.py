"""A store that needs an operator, or time, to restart. Each replica is independent, and keeps its data in memory.

operated_store.py PORT DIRECTORY [--sealed] [--bootstrap] [--recovery SECONDS] [--needs PORT] [--awaits PORT] [--lock]

With `--sealed`, it serves only after `GET /unseal`. It refuses `--bootstrap` on an existing directory, and `--lock` after a
kill. A restart takes `--recovery` seconds, and then waits for the port `--awaits`. It exits unless `--needs` is open.
With `--election SECONDS`, it refuses requests for that long after a restart. With `--drain`, it keeps connections open, and
exits only when its clients have closed them.
"""

from __future__ import annotations

import argparse
import signal
import socket
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

parser = argparse.ArgumentParser()
parser.add_argument("port", type=int)
parser.add_argument("directory", type=Path)
parser.add_argument("--recovery", type=float, default=0)
parser.add_argument("--election", type=float, default=0)
for name in ("sealed", "bootstrap", "lock", "drain"):
    parser.add_argument(f"--{name}", action="store_true")
for name in ("needs", "awaits"):
    parser.add_argument(f"--{name}", type=int)
values: dict[str, bytes] = {}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        if self.path == "/unseal":
            options.sealed = False
        self.respond(200, values.get(self.path, b"null"))

    def do_PUT(self) -> None:
        values[self.path] = self.rfile.read(int(self.headers["Content-Length"]))
        self.respond(200, b"stored")

    def respond(self, status: int, body: bytes) -> None:
        if time.monotonic() < options.elected_at:
            status = 500
            body = b"no active node"
        self.send_response(503 if options.sealed else status)
        body = b"the store is sealed" if options.sealed else body
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *arguments: object) -> None:
        pass


def is_open(port: int) -> bool:
    with socket.socket() as peer:
        return peer.connect_ex(("127.0.0.1", port)) == 0


def shut_down(*_: object) -> None:
    (options.directory / "lock").unlink()
    sys.exit(0)


if __name__ == "__main__":
    options = parser.parse_args()
    is_restart = options.directory.exists()
    if is_restart and options.bootstrap:
        sys.exit("error: cannot bootstrap an existing cluster")
    if options.lock and (options.directory / "lock").exists():
        sys.exit("error: another process holds the lock")
    time.sleep(options.recovery if is_restart else 0)
    while is_restart and options.awaits and not is_open(options.awaits):
        time.sleep(0.05)
    if options.needs and not is_open(options.needs):
        sys.exit("error: cannot join")
    options.directory.mkdir(exist_ok=True)
    (options.directory / "lock").touch()
    signal.signal(signal.SIGTERM, shut_down)
    options.elected_at = time.monotonic() + (options.election if is_restart else 0)
    if options.drain:
        Handler.protocol_version = "HTTP/1.1"
        ThreadingHTTPServer.daemon_threads = False
    ThreadingHTTPServer(("127.0.0.1", options.port), Handler).serve_forever()
