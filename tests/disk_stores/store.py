"""A store with a journal, which can ignore disk errors or skip its checksums.

n1 is the primary. Other replicas are caches of n1: they forward requests, and keep each version that they have seen in
their own journal. If n1 confirms that a cached version is current, the cache serves its own copy.
"""

import json
import os
import threading
import zlib
from contextlib import closing, suppress
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

IGNORES_ERRORS, HAS_CHECKSUMS = (os.environ[name] == "true" for name in ("ignores_errors", "checksums"))
IS_PRIMARY = os.environ["ME"] == "n1"
journal = os.open("journal", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
entries, lock = {}, threading.Lock()


def stop(reason):
    print("fatal error:", reason, flush=True)
    os._exit(1)


def recover():
    for line in Path("journal").read_bytes().splitlines():
        checksum, _, record = line.lstrip(b"\0").partition(b" ")
        if HAS_CHECKSUMS and checksum != b"%x" % zlib.crc32(record):
            stop("wrong checksum in the journal")
        with suppress(ValueError):
            key, version, value = record.decode().split(" ", 2)
            entries[key] = [int(version), json.loads(value)]


def store(key, version, value):
    record = f"{key} {version} {json.dumps(value)}".encode()
    try:
        os.write(journal, b"%x %s\n" % (zlib.crc32(record) if HAS_CHECKSUMS else 0, record))
        os.fsync(journal)
    except OSError as error:
        if not IGNORES_ERRORS:
            stop(error)
    entries[key] = [version, value]


class Store(BaseHTTPRequestHandler):
    protocol_version, wbufsize = "HTTP/1.1", -1

    def do_GET(self):
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        with lock:
            version, _ = entries.get(self.path, [0, None])
            if IS_PRIMARY and body:
                store(self.path, version + 1, json.loads(body))
            elif not IS_PRIMARY and (current := self.forward(body))["version"] != version:
                store(self.path, current["version"], current["value"])
            version, value = entries.get(self.path, [0, None])
        response = json.dumps({"version": version, "value": value}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(response)))
        self.end_headers()
        self.wfile.write(response)

    def do_PUT(self):
        self.do_GET()

    def forward(self, body):
        with closing(HTTPConnection("n1", 8000)) as primary:
            primary.request(self.command, self.path, body)
            return json.load(primary.getresponse())

    def log_message(self, *arguments):
        pass


recover()
ThreadingHTTPServer(("0.0.0.0", 8000), Store).serve_forever()
