"""A store whose backups forward requests to the primary, but serve stale reads if they cannot reach it.

Usage: stale_backup_store.py PORT PRIMARY_PORT
"""

import contextlib
import sqlite3
import sys
import threading
import time

import requests
from flask import Flask, request

port, primary = sys.argv[1:]
db = sqlite3.connect(f"data/{port}.db", isolation_level=None, check_same_thread=False)
db.execute("PRAGMA synchronous = EXTRA")  # by default, a power loss can undo the last commit
db.execute("CREATE TABLE IF NOT EXISTS kv (key PRIMARY KEY, value)")
lock = threading.Lock()
app = Flask(__name__)


def sql(statement, *arguments):
    with lock:
        return db.execute(statement, arguments).fetchall()


def read_locally(key):
    rows = sql("SELECT value FROM kv WHERE key = ?", key)
    return rows[0][0] if rows else ("not found", 404)


@app.route("/kv/<key>", methods=["GET", "PUT"])
def serve(key):
    if port != primary:
        url = f"http://localhost:{primary}/kv/{key}"
        try:
            response = requests.request(request.method, url, data=request.get_data(), timeout=0.5)
            return response.content, response.status_code
        except requests.RequestException:
            if request.method == "GET":  # stay available
                return read_locally(key)
            return "no primary", 503
    if request.method == "GET":
        return read_locally(key)
    sql("REPLACE INTO kv VALUES (?, ?)", key, request.get_data(as_text=True))
    return "ok"


@app.get("/all")
def dump():
    return dict(sql("SELECT * FROM kv"))


def copy_from_primary():
    while port != primary:
        time.sleep(1)
        with contextlib.suppress(requests.RequestException):
            copy = requests.get(f"http://localhost:{primary}/all", timeout=1).text
            sql("REPLACE INTO kv SELECT key, value FROM json_each(?)", copy)


threading.Thread(target=copy_from_primary, daemon=True).start()
app.run(port=int(port))
