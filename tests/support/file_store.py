"""A store in files: a journal, which a snapshot replaces after each 20 writes. Given `true`, it isn't synced."""

import json
import os
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

snapshot, journal, lock = Path("data/store.dump"), Path("data/journal"), threading.Lock()
journal.parent.mkdir(exist_ok=True)
journal.touch()
values = json.loads((snapshot.exists() and snapshot.read_text()) or "{}")
if (end := journal.read_bytes().partition(b"\0")[0].rfind(b"\n") + 1) < journal.stat().st_size:
    os.truncate(journal, end)  # a partly written record
values.update(json.loads(line) for line in journal.read_text().splitlines())


def write(path, mode, text, sync=True):
    with path.open(mode) as file:
        file.write(text)
        file.flush()
        if sync:
            os.fsync(file.fileno())


class Store(BaseHTTPRequestHandler):
    protocol_version, wbufsize = "HTTP/1.1", -1

    def do_GET(self):
        with lock:
            role = "leader" if os.environ["ME"] == "n" + os.environ["COUNT"] else "follower"
            self.answer(role if self.path == "/role" else values.get(self.path))

    def do_PUT(self):
        value = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        with lock:
            write(journal, "a", json.dumps([self.path, value]) + "\n")
            values[self.path] = value
            if journal.read_text().count("\n") >= 20:
                write(Path("data/new"), "w", json.dumps(values), sync=sys.argv[1] == "false")
                Path("data/new").replace(snapshot)
                write(journal, "w", "")
                print("WARNING snapshot written with", len(values), "keys for", os.environ.get("API_TOKEN"), flush=True)
        self.answer(None)

    def answer(self, value):
        self.send_response(200)
        self.send_header("Content-Length", str(len(json.dumps(value))))
        self.end_headers()
        self.wfile.write(json.dumps(value).encode())

    def log_message(self, *arguments):
        pass


ThreadingHTTPServer(("0.0.0.0", 8000), Store).serve_forever()
