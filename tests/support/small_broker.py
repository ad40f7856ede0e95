"""A message broker over HTTP: `small_broker.py NAME`. n1 has the queues, and the other replicas decline every request.

It delivers every seventh message twice. `$storage` is `file` or `memory`. The verbs `peek` and `all` are no dequeues,
and the message of a `receive` returns after two seconds. With `$capacity`, a full queue declines messages, and with
`$when_full` set to `sticks`, it does so forever.
"""

from __future__ import annotations

import json
import os
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path


class Broker(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, address, is_leader, file=None):
        super().__init__(address, Handler)
        self.is_leader = is_leader
        self.file = file
        self.queues = json.loads(file.read_text()) if file and file.exists() else {}
        self.lock = threading.Lock()
        self.is_full = False

    def has_room(self, name):
        is_stuck = self.is_full and os.environ.get("when_full") == "sticks"  # noqa: SIM112
        self.is_full = is_stuck or len(self.queues.get(name, ())) >= float(os.environ.get("capacity", "inf"))  # noqa: SIM112
        return not self.is_full

    def perform(self, verb, name, body):
        queue = self.queues.setdefault(name, [])
        if verb == "put":
            queue.append({"body": body, "redelivered": False})
            if body.isdecimal() and int(body) % 7 == 0:
                queue.append({"body": body, "redelivered": True})
            response = {"length": len(queue)}
        else:
            response = {"messages": queue[:] if verb == "all" else queue[:1]}
            if verb == "receive":
                threading.Timer(2, queue.extend, [response["messages"]]).start()
            if verb != "peek":
                del queue[: len(response["messages"])]
        if self.file:
            self.file.with_suffix(".new").write_text(json.dumps(self.queues))
            self.file.with_suffix(".new").replace(self.file)
        return response


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        verb, _, name = self.path[1:].partition("/")
        is_served = self.server.is_leader and verb in ("put", "get", "peek", "all", "receive")
        with self.server.lock:
            is_served = is_served and (verb != "put" or self.server.has_room(name))
            response = self.server.perform(verb, name, body) if is_served else {"error": "not here"}
        data = json.dumps(response).encode()
        self.send_response(200 if is_served else 503)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def do_POST(self):
        self.do_GET()

    def log_message(self, *_):
        pass


if __name__ == "__main__":
    stored = None if os.environ.get("storage") == "memory" else Path("queues.json")  # noqa: SIM112
    Broker(("", 8000), sys.argv[1] == "n1", stored).serve_forever()
