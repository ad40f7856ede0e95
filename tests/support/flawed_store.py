"""An HTTP store with a fixed leader, which copies its changes to the followers. It is correct unless its design has a flaw.

Arguments: the design as a JSON file, the replica's name, and the names of all replicas. The design has these fields:

    storage     where the records are: `plain`, `mapped`, `sqlite` or `elsewhere`
    reads       `local`, or `leader` if the followers forward them
    flaw        see `FLAWS` in `flawed_designs.py`
    victim      the replica that a fault must hit: `leader`, `follower` or `all`
    repair      what undoes the damage: `nothing`, a `restart`, or the `peers`
"""

import json
import mmap
import os
import sqlite3
import sys
import threading
import time
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import SimpleNamespace

MAPPED_BYTES = 4 * 2**20
DOWN, UNREACHABLE = 502, 504


class PlainFile:
    def __init__(self, directory):
        self.file = (directory / "records").open("a+")

    def load(self):
        self.file.seek(0)
        text = self.file.read()
        if (end := text.partition("\0")[0].rfind("\n") + 1) < len(text):
            self.file.truncate(end)  # a partly written record
        return list(map(json.loads, text[:end].splitlines()))

    def append(self, record, syncs):
        print(json.dumps(record), file=self.file, flush=True)
        if syncs:
            os.fsync(self.file.fileno())


class MappedFile:
    def __init__(self, directory):
        descriptor = os.open(directory / "records", os.O_RDWR | os.O_CREAT)
        os.ftruncate(descriptor, MAPPED_BYTES)
        os.fsync(descriptor)
        self.memory = mmap.mmap(descriptor, MAPPED_BYTES)
        self.memory.seek(self.memory.rfind(b"\n") + 1)

    def load(self):
        return list(map(json.loads, self.memory[: self.memory.tell()].splitlines()))

    def append(self, record, syncs):
        self.memory.write(f"{json.dumps(record)}\n".encode())
        if syncs:
            self.memory.flush()


class Database:
    def __init__(self, directory):
        self.connection = sqlite3.connect(directory / "records.db", isolation_level=None, check_same_thread=False)
        self.connection.execute("pragma journal_mode=wal")
        self.connection.execute("create table if not exists records (record)")

    def load(self):
        return [json.loads(text) for (text,) in self.connection.execute("select record from records order by rowid")]

    def append(self, record, syncs):
        self.connection.execute(f"pragma synchronous={'full' if syncs else 'off'}")
        self.connection.execute("insert into records values (?)", [json.dumps(record)])


def request(replica, method, path, body=None):
    connection = HTTPConnection(replica, 8000, timeout=0.4)
    try:
        connection.request(method, path, json.dumps(body))
        response = connection.getresponse()
        return response.status, json.load(response)
    except ConnectionRefusedError:
        return DOWN, "the peer is down"
    except (OSError, HTTPException, ValueError):
        return UNREACHABLE, "the peer is unreachable"
    finally:
        connection.close()


class Replica:
    """A record is a key, a version and a value. The highest version wins, and the value of a deleted key is None."""

    def __init__(self, design, name, names):
        self.design = design
        self.leader, *followers = names
        self.is_leader = name == self.leader
        self.is_victim = design.victim in ("all", "leader" if self.is_leader else "follower")
        self.peers = [peer for peer in names if peer != name]
        self.lock = threading.RLock()
        self.entries = {}
        self.backlog_by_follower = {follower: set() for follower in followers if self.is_leader}
        self.is_stalled = False
        self.forgotten = set()
        directory = Path(f"/tmp/flawed-store-{name}" if design.storage == "elsewhere" else "data")
        directory.mkdir(exist_ok=True)
        self.storage = {"mapped": MappedFile, "sqlite": Database}.get(design.storage, PlainFile)(directory)
        self.recover()

    def has(self, flaw):
        return self.design.flaw == flaw

    def recover(self):
        for key, version, value in self.storage.load():
            is_overwrite = value is not None and self.entries.get(key, (0, None))[1] is not None
            is_dropped = (
                self.has("forgets deletes") if value is None else self.has("forgets overwrites") and is_overwrite
            )
            if not (is_dropped or self.has("forgets writes")):
                self.entries[key] = version, value
        for peer in self.peers if self.design.repair == "peers" else ():
            status, records = request(peer, "GET", "/records")
            self.apply(records if status == 200 else [])
        if self.design.repair != "nothing" or self.design.flaw is None:
            for backlog in self.backlog_by_follower.values():
                backlog.update(self.entries)

    def apply(self, records):
        syncs = not (self.has("never syncs") and self.is_victim)
        with self.lock:
            for key, version, value in records:
                if version > self.entries.get(key, (0, None))[0]:
                    self.storage.append((key, version, value), syncs)
                    self.entries[key] = version, value
                    self.forgotten.discard(key)
                    for backlog in self.backlog_by_follower.values():
                        backlog.add(key)

    def copy_to(self, follower):
        backlog = self.backlog_by_follower[follower]
        was_reached = False
        while True:
            time.sleep(0.02)
            with self.lock:
                records = [(key, *self.entries[key]) for key in backlog]
                backlog.clear()
            status = request(follower, "POST", "/records", records)[0] if records and not self.is_stalled else None
            if was_reached and status == UNREACHABLE and self.has("gives up"):
                return
            is_skipped = was_reached and status == DOWN and self.has("skips dead followers")
            was_reached = was_reached or status == 200
            if status != 200 and not is_skipped:
                with self.lock:
                    backlog.update(key for key, _, _ in records)

    def watch_for_pauses(self):
        while self.is_victim:
            before = time.monotonic()
            time.sleep(0.05)
            if time.monotonic() - before > 1.5:
                self.is_stalled = self.has("stalls after a pause")
                with self.lock:
                    self.forgotten = set(self.entries) if self.has("forgets after a pause") else set()

    def handle(self, method, path, body):
        if path == "/role":
            return 200, "leader" if self.is_leader else "follower"
        if path == "/records" and method == "GET":
            with self.lock:
                return 200, [(key, *entry) for key, entry in self.entries.items()]
        if path == "/records":
            self.apply([] if self.is_stalled else body)
            return 200, None
        key = path.removeprefix("/kv/")
        if not self.is_leader and (method != "GET" or self.design.reads == "leader"):
            status, response = request(self.leader, method, path, body)
            if status != UNREACHABLE or not self.has("reads its copy" if method == "GET" else "drops writes"):
                return status, response
        with self.lock:
            if method == "GET":
                value = None if key in self.forgotten else self.entries.get(key, (0, None))[1]
                return (404 if value is None else 200), value
            if self.is_leader:
                self.apply([(key, time.time_ns(), body if method == "PUT" else None)])
            return 200, None


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def respond(self):
        body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "null")
        status, response = self.server.replica.handle(self.command, self.path, body)
        data = json.dumps(response).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    do_GET = do_PUT = do_POST = do_DELETE = respond

    def log_message(self, *_):
        with Path("requests.log").open("a") as log:
            print(time.asctime(), self.command, self.path, file=log)


class Server(ThreadingHTTPServer):
    request_queue_size = 128

    def handle_error(self, *_):
        """Ignore the connections that clients have closed."""


if __name__ == "__main__":
    replica = Replica(SimpleNamespace(**json.loads(Path(sys.argv[1]).read_text())), sys.argv[2], sys.argv[3:])
    server = Server(("", 8000), Handler)
    server.replica = replica
    threading.Thread(target=replica.watch_for_pauses, daemon=True).start()
    for follower in replica.backlog_by_follower:
        threading.Thread(target=replica.copy_to, args=[follower], daemon=True).start()
    server.serve_forever()
