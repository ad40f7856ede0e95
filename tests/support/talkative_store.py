"""A correct store of one replica that needs a token, and logs every secret that it can find.

Usage: talkative_store.py PORT --token TOKEN [ARGUMENT ...]. `GET /set-up` returns its arguments, variables and files.
"""

import json
import os
import re
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

FILES = ("store.conf", "users.sql", "peers.yaml", "fixed.conf")
SET_UP = {
    "arguments": sys.argv[1:],
    "variables": {name: value for name, value in sorted(os.environ.items()) if name.startswith("STORE_")},
    "files": {name: Path(name).read_text() for name in FILES},
}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        path = Path("data", self.path.rpartition("/")[2])
        if self.path == "/set-up":
            self.respond(200, json.dumps(SET_UP).encode())
        elif self.is_allowed():
            self.respond(*((200, path.read_bytes()) if path.is_file() else (404, b"not found")))

    def do_PUT(self):
        value = self.rfile.read(int(self.headers["Content-Length"]))
        if self.is_allowed():
            with Path("data/.new").open("wb") as file:
                file.write(value)
                file.flush()
                os.fsync(file.fileno())
            Path("data/.new").replace(Path("data", self.path.rpartition("/")[2]))
            os.fsync(DIRECTORY)
            self.respond(200, b"stored")

    def is_allowed(self):
        is_allowed = self.headers["Authorization"] == f"Bearer {sys.argv[3]}"
        if not is_allowed:
            self.respond(401, b"denied")
        return is_allowed

    def respond(self, status, body):
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *arguments):
        pass


if __name__ == "__main__":
    # Without their names, so that only a known secret can be hidden.
    print("read", *re.findall(r"[a-z]+\d+\b", json.dumps(SET_UP).replace("\\n", " ").replace("-p", " ")), flush=True)
    Path("data").mkdir(exist_ok=True)
    DIRECTORY = os.open("data", os.O_RDONLY)
    HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
