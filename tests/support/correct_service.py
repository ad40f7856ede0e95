"""A correct HTTP service for tickets, whose habits come as a JSON object from the file in its first argument.

`correct_services.py` generates the habits, and describes them. The replicas share one SQLite database.
"""

import gzip
import json
import os
import sqlite3
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer, ThreadingHTTPServer
from pathlib import Path

HABITS = json.loads(Path(sys.argv[1]).read_text())
IS_STANDBY = "standby" in HABITS and os.environ["ME"] != "n1"
ORDERS = {"oldest": "rowid", "newest": "rowid desc", "by title": "title"}
database = sqlite3.connect(f"{os.environ['SHARED']}/tickets", timeout=30, check_same_thread=False, isolation_level=None)
database_lock = threading.Lock()


def execute(statement, *parameters):
    with database_lock:
        return database.execute(statement, parameters).fetchall()


class Tickets(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.0" if "slow" in HABITS else "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        if self.path == "/":
            self.reply(200, {})
        elif self.path == "/role":
            self.reply(200, {"role": "standby" if IS_STANDBY else "primary"})
        elif self.admits():
            size, order = HABITS.get("page", (-1, "oldest"))
            statement = f"select title from tickets where visible_at <= ? order by {ORDERS[order]} limit ?"
            self.reply(200, {"tickets": [{"title": title} for (title,) in execute(statement, time.time(), size)]})

    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.admits():
            ticket = self.headers["Idempotency-Key"], json.loads(body)["title"], time.time() + HABITS.get("delay", 0)
            execute("insert or ignore into tickets values (?, ?, ?)", *ticket)
            if HABITS.get("redirect") == 303:
                self.reply(303, {}, Location="/tickets")
            else:
                self.reply(201, {})

    def admits(self):
        """Turn the request away if a habit demands that. Otherwise return True."""
        time.sleep(HABITS.get("slow", 0))
        if "host" in HABITS and self.headers["Host"] != "tickets.test":
            self.reply(400, {"error": "this host is not allowed"})
        elif "login" in HABITS and self.headers["Authorization"] != "Bearer let-me-in":
            self.reply(401, {"error": "log in first"})
        elif HABITS.get("redirect", 303) != 303 and not self.path.endswith("/"):
            self.reply(HABITS["redirect"], {}, Location=f"{self.path}/")
        elif IS_STANDBY:
            self.reply(HABITS["standby"], {"error": "ask the primary"}, Location=f"http://n1:8000{self.path}")
        else:
            return True
        return False

    def reply(self, status, body, **headers):
        content = json.dumps(body).encode()
        if "interim" in HABITS and self.protocol_version == "HTTP/1.1":
            self.send_response_only(HABITS["interim"])
            self.end_headers()
        if "gzip" in HABITS:
            content, headers["Content-Encoding"] = gzip.compress(content), "gzip"
        self.send_response_only(status)
        for name, value in {**headers, "Content-Length": len(content)}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(content)


class Server(HTTPServer if "slow" in HABITS else ThreadingHTTPServer):
    request_queue_size = 128

    def handle_error(self, request, client_address):
        """Ignore clients that have given up."""


execute("pragma synchronous = off")
execute("create table if not exists tickets (request unique, title, visible_at)")
Server(("", 8000), Tickets).serve_forever()
