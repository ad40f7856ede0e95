"""A store on ports of localhost in which one replica has the data, and the others forward requests to it until it responds.

    python3 forwarding_store.py PORT PRIMARY_PORT VARIANT

A forwarder numbers its writes. In the variant `correct`, the primary ignores a write unless its number is higher than the last
one. In `last-only`, it ignores only a repetition of the last write, which is enough as long as requests arrive in order.
"""

from __future__ import annotations

import itertools
import sys
import threading
from contextlib import suppress
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

LOCK = threading.Lock()
NUMBERS = itertools.count(1)
VALUE_BY_PATH = {}
LAST_NUMBER_BY_FORWARDER = {}


def forward(method, path, body):
    headers = {"Forwarder": PORT, "Number": str(next(NUMBERS))}
    while True:
        connection = HTTPConnection("127.0.0.1", int(PRIMARY_PORT), timeout=0.2)
        try:
            with suppress(OSError, HTTPException):
                connection.request(method, path, body, headers)
                response = connection.getresponse()
                return response.status, response.read()
        finally:
            connection.close()


def is_new(forwarder, number):
    last = LAST_NUMBER_BY_FORWARDER.get(forwarder, 0)
    if number == last or (number < last and VARIANT == "correct"):
        return False
    LAST_NUMBER_BY_FORWARDER[forwarder] = number
    return True


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        size = int(self.headers.get("Content-Length", 0))
        if len(body := self.rfile.read(size)) < size:
            return
        with LOCK:
            status, result = self.execute(body) if PORT == PRIMARY_PORT else forward(self.command, self.path, body)
        with suppress(OSError):
            self.send_response(status)
            self.send_header("Content-Length", str(len(result)))
            self.end_headers()
            self.wfile.write(result)

    do_PUT = do_GET

    def execute(self, body):
        forwarder = self.headers.get("Forwarder")
        if self.command == "GET":
            return (200, VALUE_BY_PATH[self.path]) if self.path in VALUE_BY_PATH else (404, b"no such key")
        if forwarder is None or is_new(forwarder, int(self.headers["Number"])):
            VALUE_BY_PATH[self.path] = body
        return 200, b"ok"

    def log_message(self, *arguments):
        pass


if __name__ == "__main__":
    PORT, PRIMARY_PORT, VARIANT = sys.argv[1:]
    ThreadingHTTPServer.request_queue_size = 128
    ThreadingHTTPServer(("127.0.0.1", int(PORT)), Handler).serve_forever()
