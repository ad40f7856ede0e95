"""An eventually consistent HTTP store: local reads and writes, the last writer wins, and replicas gossip.

Arguments: the clock (`wall` or `lamport`), the flaw, the replica's name, and the names of all replicas.
"""

import contextlib
import json
import sys
import threading
import time
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

JOURNAL = Path("journal")
lock = threading.RLock()
entries = {}  # the time, the writer and the value of each key
heard_at = {}  # when each peer last responded


def merge(changes):
    with lock:
        if newer := {key: entry for key, entry in changes.items() if entry[:2] > entries.get(key, [])[:2]}:
            with JOURNAL.open("a") as journal:
                journal.write(f"\n{json.dumps(newer)}\n")
            entries.update(newer)


def change(key, value):
    with lock:
        now = time.time() if clock == "wall" else 1 + max((entry[0] for entry in entries.values()), default=0)
        merge({key: [now, me, value]})


def gossip(peer):
    sent = {}
    while True:
        time.sleep(0.2)
        with lock:
            changes = {key: entry for key, entry in entries.items() if sent.get(key) != entry}
        if flaw == "never-repairs":
            sent.update(changes)
        with (
            contextlib.suppress(OSError, HTTPException),
            contextlib.closing(HTTPConnection(peer, 8000, timeout=0.5)) as link,
        ):
            link.request("POST", "/merge", json.dumps(changes))
            link.getresponse()
            heard_at[peer] = time.monotonic()


class Handler(BaseHTTPRequestHandler):
    def body(self):
        return json.loads(self.rfile.read(int(self.headers["Content-Length"])))

    def value(self):
        return entries.get(self.path, [None])[-1]

    def reply(self, value):
        body = json.dumps(value).encode()
        self.wfile.write(
            b"HTTP/1.0 %d -\r\nContent-Length: %d\r\n\r\n%b" % (404 if value is None else 200, len(body), body)
        )

    def do_GET(self):
        self.reply(self.value())

    def do_PUT(self):
        change(self.path, self.body())
        self.reply(True)

    def do_DELETE(self):
        if flaw == "deletes-need-peers" and time.monotonic() > max(heard_at.values(), default=0) + 0.3:
            self.reply(None)  # like a proxy that cannot look up the key's container
            return
        with lock:
            value = self.value()
            if flaw == "no-tombstones":
                entries.pop(self.path, None)
            elif value is not None:
                change(self.path, None)
        self.reply(None if value is None else True)

    def do_POST(self):
        merge(self.body())
        self.reply(True)


if __name__ == "__main__":
    clock, flaw, me, *replicas = sys.argv[1:]
    for line in JOURNAL.read_text().splitlines() if JOURNAL.exists() and flaw != "forgets" else ():
        with contextlib.suppress(ValueError):
            entries.update(json.loads(line))
    for peer in set(replicas) - {me}:
        threading.Thread(target=gossip, args=(peer,), daemon=True).start()
    ThreadingHTTPServer.request_queue_size = 128
    ThreadingHTTPServer(("", 8000), Handler).serve_forever()
