"""A store with a journal. Its argument says what it does with more than a MiB of data, or when it is asked to stop."""

import json
import os
import signal
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

BEHAVIORS = sys.argv[1:]
LIMIT = 2**20
JOURNAL = Path("journal")
CAPACITY = Path("capacity")
lock = threading.Lock()


def recover():
    content = JOURNAL.read_bytes() if JOURNAL.exists() else b""
    content = content[: content.rfind(b"\n") + 1]
    with JOURNAL.open("ab") as journal:
        journal.truncate(len(content))
    if "forgets" in BEHAVIORS or Path("empty").exists():
        return {}
    records = [json.loads(line) for line in content.splitlines()]
    if "cuts" in BEHAVIORS and len(content) > LIMIT:
        return {key: value[:4096] if isinstance(value, str) else value for key, value in records}
    if "drops" in BEHAVIORS:
        return {key: value for key, value in records if not isinstance(value, str)}
    return dict(records)


def oldest_key():
    """Return the oldest key of the workload. The key with which a run tests the cluster is never read again."""
    return next((key for key in values if "probe" not in key), next(iter(values)))


def evict_above_size_of_ballast(written_key):
    """Act like a cache whose limit is exactly the size that it had at the first small write of the workload."""
    size = sum(len(key) + len(str(value)) for key, value in values.items())
    if not CAPACITY.exists():
        CAPACITY.write_text(str(size))
    if size > int(CAPACITY.read_text()) and (oldest := oldest_key()) != written_key:
        del values[oldest]


def write(key, value):
    is_full = JOURNAL.stat().st_size > LIMIT
    if is_full and "refuses" in BEHAVIORS:
        return 507
    if "refuses-when-just-full" in BEHAVIORS and JOURNAL.stat().st_size > 2 * LIMIT:
        return 507
    if "evicts-when-just-full" in BEHAVIORS and not isinstance(value, str) and "probe" not in key:
        evict_above_size_of_ballast(key)
    if is_full and "stalls" in BEHAVIORS and not Path("stalled").exists():
        Path("stalled").touch()
        threading.Event().wait(6)
    if is_full and "evicts-later" in BEHAVIORS and values:
        threading.Timer(2, values.pop, [oldest_key(), None]).start()
    if is_full and "evicts" in BEHAVIORS and values:
        del values[oldest_key()]
    with JOURNAL.open("a") as journal:
        journal.write(json.dumps([key, value]) + "\n")
    values[key] = value
    return 200


def stop(*_):
    with lock:
        if "marks-empty" in BEHAVIORS and not values:
            Path("empty").touch()
        os._exit(0)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        with lock:
            self.respond(200, values.get(self.path))

    def do_PUT(self):
        value = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        with lock:
            self.respond(write(self.path, value["value"]), None)

    def respond(self, status, value):
        body = json.dumps({"value": value}).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *arguments):
        pass


if __name__ == "__main__":
    values = recover()
    if "dies" not in BEHAVIORS:
        signal.signal(signal.SIGTERM, signal.SIG_IGN if "ignores" in BEHAVIORS else stop)
    ThreadingHTTPServer.request_queue_size = 64
    ThreadingHTTPServer(("0.0.0.0", 8000), Handler).serve_forever()
