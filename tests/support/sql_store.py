"""A SQL database over HTTP: `sql_store.py NAME QUIRKS`. n2 has the data, and the other replicas refuse with the status 200.

With `quiet`, a response has no count of rows. With `volatile`, a restart loses all rows.
"""

import json
import sqlite3
import sys
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        statement = self.rfile.read(int(self.headers["Content-Length"])).decode()
        body = json.dumps(execute(statement) if sys.argv[1] == "n2" else {"ok": False, "error": "not the leader"})
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())


def execute(statement):
    with lock:
        try:
            cursor = database.execute(statement)
        except sqlite3.Error as error:
            return {"ok": False, "error": str(error)}
        return {"ok": True, "rows": cursor.fetchall(), **({} if "quiet" in sys.argv else {"count": cursor.rowcount})}


if __name__ == "__main__":
    lock = threading.Lock()
    database = sqlite3.connect("data.db", check_same_thread=False, isolation_level=None)
    database.execute("PRAGMA synchronous = OFF")
    if "volatile" in sys.argv:
        with suppress(sqlite3.Error):
            database.execute("DELETE FROM kv")
    ThreadingHTTPServer.request_queue_size = 128
    ThreadingHTTPServer(("", 8000), Handler).serve_forever()
