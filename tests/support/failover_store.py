"""A store with asynchronous replication that reports no roles. An isolated primary keeps acknowledging writes.

python3 failover_store.py NAME    n1 becomes the primary after a second, and n2 takes over from it. n4 has no data.
"""

from __future__ import annotations

import json
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import urlopen

FAILOVER_SECONDS = 1.0
DESCRIPTION = f"""
run: exec {sys.executable} {__file__} $ME
http:
  port: 8000
  refused: [{{status: 409}}]
  operations:
    read: {{request: "GET /kv/{{key}}", result: ""}}
    write: {{request: "PUT /kv/{{key}}", body: "{{value}}"}}
"""


class Store:
    def __init__(self, name):
        self.name = name
        self.term = 0
        self.is_primary = False
        self.values = {}

    def state_of(self, peer):
        try:
            with urlopen(f"http://{peer}:8000/state", timeout=0.3) as response:
                return json.load(response)
        except OSError:
            return None

    def follow(self):
        time.sleep(1)
        self.term = int(self.name == "n1")
        self.is_primary = self.name == "n1"
        heard_at = None
        while True:
            for state in filter(None, map(self.state_of, {"n1", "n2"} - {self.name})):
                if state["is_primary"] and state["term"] >= self.term:
                    self.is_primary = False
                    self.term = state["term"]
                    self.values = state["values"]
                    heard_at = time.monotonic()
            if self.name == "n2" and heard_at and time.monotonic() - heard_at > FAILOVER_SECONDS:
                self.term = 2
                self.is_primary = True
            time.sleep(0.1)

    def respond(self, method, path, body):
        if path == "/state":
            return 200, {"is_primary": self.is_primary, "term": self.term, "values": dict(self.values)}
        if self.name == "n4" or (method == "PUT" and not self.is_primary):
            return 409, "not here"
        if method == "PUT":
            self.values[path] = json.loads(body)
        return 200, self.values.get(path)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def serve(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status, content = self.server.store.respond(self.command, self.path, body)
        data = json.dumps(content).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    do_GET = do_PUT = serve

    def log_message(self, *arguments):
        pass


if __name__ == "__main__":
    server = ThreadingHTTPServer(("", 8000), Handler)
    server.store = Store(sys.argv[1])
    threading.Thread(target=server.store.follow, daemon=True).start()
    server.serve_forever()
