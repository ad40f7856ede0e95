"""A store with a journal and snapshots. Its argument is `none`, or a bug that needs a crash between two file operations."""

import json
import os
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

BUG = sys.argv[1]
SNAPSHOT_WRITES = 10_000 if BUG == "keeps-tail" else 30  # a snapshot would repair the journal
journal = Path("journal")
lock = threading.Lock()


def write(name, mode, text):
    with Path(name).open(mode) as file:
        file.write(text)
        file.flush()
        os.fsync(file.fileno())


def take_snapshot():
    state["generation"] += 1
    write("snapshot.new", "w", json.dumps(state))
    write("generation.new", "w", str(state["generation"]))
    if BUG == "deletes-first":
        Path("snapshot").unlink(missing_ok=True)
    Path("snapshot.new").replace("snapshot")
    Path("generation.new").replace("generation")
    write(journal, "w", "")


def read(name, default):
    return Path(name).read_text() if Path(name).exists() else default


state = json.loads(read("snapshot", '{"generation": 0, "values": {}}'))
if BUG == "two-renames" and int(read("generation", "0")) != state["generation"]:
    sys.exit("generation mismatch")
records = read(journal, "")
intact = records[: records.partition("\0")[0].rfind("\n") + 1]
if BUG == "refuses-tail" and intact != records:
    sys.exit("error: the journal file is damaged")
state["values"].update(map(json.loads, intact.splitlines()))
write("journal.new", "w", records if BUG == "keeps-tail" else intact)
if BUG == "recovery":
    journal.unlink(missing_ok=True)
Path("journal.new").replace(journal)


class Store(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def do_GET(self):
        with lock:
            self.respond("leader" if self.path == "/role" else state["values"].get(self.path))

    def do_PUT(self):
        value = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        with lock:
            write(journal, "a", json.dumps([self.path, value]) + "\n")
            state["values"][self.path] = value
            if journal.read_text().count("\n") >= SNAPSHOT_WRITES:
                take_snapshot()
        self.respond(None)

    def respond(self, value):
        body = json.dumps(value).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *arguments):
        pass


ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer(("0.0.0.0", 8000), Store).serve_forever()
