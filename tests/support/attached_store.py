"""A primary (n1) with followers, which a restart can leave in a bad state: attached_store.py ME AFTER_RESTART.

A follower passes reads on to the primary, and refuses writes with 409. After a restart, it

    rejoins     continues as before
    locked      responds to everything with 503
    detached    becomes a primary with its own data
"""

import json
import sys
from contextlib import closing, suppress
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

me, after_restart = sys.argv[1:]
state = after_restart if Path("started").exists() else "rejoins"
Path("started").touch()
is_primary = me == "n1" or state == "detached"
value_by_path = {}


def respond(method, path, body):
    if state == "locked":
        return 503, b"locked"
    if path == "/role":
        return 200, json.dumps("primary" if is_primary else "follower").encode()
    if is_primary:
        if method == "PUT":
            value_by_path[path] = body
        return 200, value_by_path.get(path, b"null")
    if method == "PUT":
        return 409, b"read-only"
    with closing(HTTPConnection("n1", 8000, timeout=2)) as connection:
        connection.request("GET", path)
        return 200, connection.getresponse().read()


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        with suppress(OSError):
            status, text = respond(self.command, self.path, self.rfile.read(int(self.headers.get("Content-Length", 0))))
            self.send_response(status)
            self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            self.wfile.write(text)

    do_PUT = do_GET

    def log_message(self, *arguments):
        pass


ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer(("0.0.0.0", 8000), Handler).serve_forever()
