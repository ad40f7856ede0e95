"""A store behind a router: `routed_store.py backend` or `routed_store.py router`.

The second backend is the leader and has the data. Only the backends report a role, and only the router has the clients' API.
"""

import os
import sys
import urllib.error
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from uuid import uuid4

IS_ROUTER = sys.argv[1] == "router"
LEADER = "n2"


class Handler(BaseHTTPRequestHandler):
    def respond(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        _, api, *key = self.path.split("/")
        status, content = 404, b""
        if IS_ROUTER and api == "kv":
            status, content = forward(self.command, key[0], body)
        elif not IS_ROUTER and api == "role":
            status, content = 200, b'"leader"' if os.environ["ME"] == LEADER else b'"follower"'
        elif not IS_ROUTER and api == "files":
            status, content = use_file(self.command, Path(f"key-{key[0]}"), body)
        self.send_response(status)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_PUT = respond

    def log_message(self, *arguments):
        pass


def forward(method, key, body):
    request = urllib.request.Request(f"http://{LEADER}:8000/files/{key}", body, method=method)
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=1) as response:
            return response.status, response.read()
    except urllib.error.HTTPError as error:
        return error.code, b""
    except OSError:
        return 504, b""


def use_file(method, path, body):
    if method == "GET":
        return (200, path.read_bytes()) if path.exists() else (404, b"")
    new = Path(uuid4().hex)
    new.write_bytes(body)
    new.replace(path)
    return 200, b""


ThreadingHTTPServer(("", 8000), Handler).serve_forever()
