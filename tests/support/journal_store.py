"""An HTTP key-value server on port 8000 that replays its journal when it starts. Tests edit it to add bugs."""

import itertools
import json
import os
import random
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

FORGETS_WRITES = False
"""Whether every second write is missing from the journal."""
FORGETS_DELETES = False
SHARE_OF_BUGGY_RUNS = 1


def has_bugs():
    """Decide at random whether the bugs show. The seed is the number of runs so far, so that a test is repeatable."""
    runs = len(list(Path(__file__).parent.glob("results/regressions/*/run.yaml")))
    return random.Random(runs).random() < SHARE_OF_BUGGY_RUNS


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        with lock:
            value = values.get(self.path)
        self.respond(value)

    def do_PUT(self):
        value = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.change(value, FORGETS_WRITES and next(write_numbers) % 2)

    def do_DELETE(self):
        self.change(None, FORGETS_DELETES)

    def change(self, value, forgets):
        with lock:
            if not (forgets and is_buggy):
                os.write(journal, b"\n" + json.dumps([self.path, value]).encode())
                os.fsync(journal)
            values[self.path] = value
        self.respond(None)

    def respond(self, value):
        body = json.dumps(value).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *arguments):
        pass


if __name__ == "__main__":
    values = {}
    lock = threading.Lock()
    write_numbers = itertools.count()
    is_buggy = has_bugs()
    journal = os.open("journal", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    os.fsync(journal)
    for line in Path("journal").read_bytes().splitlines():
        with suppress(ValueError):  # a crash can leave a part of a line
            values.update([json.loads(line)])
    ThreadingHTTPServer(("", 8000), Handler).serve_forever()
