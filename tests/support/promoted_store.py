"""A store on ports of localhost whose operator promotes a standby. It reports no roles.

python3 promoted_store.py PORT MODE STANDBY_PORT...   a primary. Unless MODE has `async`, a write waits for one standby
python3 promoted_store.py PORT MODE                   a standby, which serves only reads, or none if MODE has `closed`

POST /promote makes a standby a primary, POST /follow/PORT makes a replica a standby of PORT, and POST /add/PORT is its request.
POST /fence makes a primary refuse writes.
"""

from __future__ import annotations

import json
import sys
import threading
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import urlopen

PORT, MODE, *STANDBYS = sys.argv[1:] if __name__ == "__main__" else ("", "")


class Store:
    def __init__(self):
        self.is_primary = bool(STANDBYS)
        self.log = []
        self.copied_by_standby = {}
        self.changed = threading.Condition()
        for port in STANDBYS:
            self.add(port)

    def add(self, port):
        self.copied_by_standby[port] = 0
        threading.Thread(target=self.replicate, args=(port,), daemon=True).start()

    def replicate(self, port):
        while self.is_primary:
            start = self.copied_by_standby.get(port, 0)
            with (
                suppress(OSError),
                urlopen(f"http://localhost:{port}/log/{start}", json.dumps(self.log[start:]).encode(), 1) as response,
                self.changed,
            ):
                if self.is_primary:
                    self.copied_by_standby[port] = json.load(response)
                self.changed.notify_all()
            time.sleep(0.01)

    def is_committed(self, length):
        return "async" in MODE or max(self.copied_by_standby.values(), default=length) >= length

    def serve(self, method, name, argument, body):
        if name == "promote":
            self.is_primary = True
        elif name == "fence":
            self.is_primary = False
        elif name == "follow":
            self.is_primary, self.log, self.copied_by_standby = False, [], {}
            urlopen(f"http://localhost:{argument}/add/{PORT}", b"", 1).close()
        elif name == "add":
            self.add(argument)
        elif name == "log" and not self.is_primary:
            if int(argument) <= len(self.log):
                self.log[int(argument) :] = json.loads(body)
            return 200, len(self.log)
        elif name == "kv" and (self.is_primary or (method == "GET" and "closed" not in MODE)):
            return self.operate(method, argument, body)
        else:
            return 409, "not the primary"
        return 200, "ok"

    def operate(self, method, key, body):
        with self.changed:
            if method == "PUT":
                self.log.append([key, body])
            value, length = dict(self.log).get(key), len(self.log)
            if not self.changed.wait_for(lambda: self.is_committed(length), 1):
                return 504, "no standby has responded"
        return (200, value) if value is not None else (404, "no such key")


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        name, _, argument = self.path[1:].partition("/")
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        status, result = STORE.serve(self.command, name, argument, body)
        self.send_response(status)
        self.end_headers()
        with suppress(OSError):
            self.wfile.write(str(result).encode())

    do_PUT = do_POST = do_GET

    def log_message(self, *arguments):
        pass


if __name__ == "__main__":
    STORE = Store()
    ThreadingHTTPServer.request_queue_size = 128
    ThreadingHTTPServer(("127.0.0.1", int(PORT)), Handler).serve_forever()
