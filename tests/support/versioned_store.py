"""A replicated store in three versions, for tests of restarts and upgrades: `versioned_store.py VERSION [ignores-sigterm]`.

Every replica forwards requests to the storage replica, which holds the values in memory and saves them only when it
shuts down cleanly. Version 2 renames a field of the forwarded messages, and so misreads the writes of version 1.
Version 3 is compatible with version 1.
"""

from __future__ import annotations

import json
import os
import signal
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.request import urlopen

FIELD = "data" if sys.argv[1] == "2" else "value"
STORAGE = os.environ.get("STORAGE", "n1")
SAVED = Path("values.json")
values = json.loads(SAVED.read_text()) if SAVED.exists() else {}
lock = threading.Lock()


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.reply(None) if self.path == "/" else self.forward({})

    def do_PUT(self) -> None:
        self.forward({FIELD: self.body()})

    def do_POST(self) -> None:
        message = self.body()
        with lock:
            if FIELD in message:  # any other message is taken for a read
                values[self.path] = message[FIELD]
            value = values.get(self.path)
        self.reply(value)

    def forward(self, message: dict[str, Any]) -> None:
        try:
            with urlopen(f"http://{STORAGE}:8000{self.path}", json.dumps(message).encode()) as response:
                self.reply(json.load(response))
        except OSError:
            self.reply(None, 503)

    def body(self) -> Any:
        return json.loads(self.rfile.read(int(self.headers["Content-Length"])))

    def reply(self, value: Any, status: int = 200) -> None:
        body = json.dumps(value)
        self.wfile.write(f"HTTP/1.0 {status} -\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())


def shut_down(*_: object) -> None:
    with lock:
        SAVED.write_text(json.dumps(values))
        os._exit(0)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.SIG_IGN if "ignores-sigterm" in sys.argv else shut_down)
    ThreadingHTTPServer(("", 8000), Handler).serve_forever()
