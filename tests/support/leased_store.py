"""A store whose followers replace a silent leader after a timeout: leased_store.py NUMBER TIMEOUT [--forward].

Server N of three listens on port 800N, and server 1 leads at first. The leader sends its data to the others with each write and
five times a second, and acknowledges a write that one of them has. The followers never talk to each other before a failover.
With a TIMEOUT of 0, there are neither heartbeats nor failovers. With --forward, followers pass requests on to the leader.
"""

import json
import sys
import threading
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor, as_completed
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

ME = int(sys.argv[1])
TIMEOUT_SECONDS = float(sys.argv[2])
FILE = Path(f"data-{ME}.json")
state = json.loads(FILE.read_text()) if FILE.exists() else {"version": [0, 0], "leader": 1, "values": {}}
heard_at = time.monotonic()
lock = threading.Lock()
pool = ThreadPoolExecutor(64)


def call(server, method, path, body, seconds):
    request = urllib.request.Request(f"http://127.0.0.1:800{server}{path}", body.encode(), method=method)
    try:
        with urllib.request.urlopen(request, timeout=seconds) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError:
        return 504, "no response"


def save():
    FILE.with_suffix(".new").write_text(json.dumps(state))
    FILE.with_suffix(".new").replace(FILE)


def replicate():
    with lock:
        text = json.dumps(state)
    calls = [pool.submit(call, server, "POST", "/", text, 0.5) for server in (1, 2, 3) if server != ME]
    return any(future.result()[0] == 200 for future in as_completed(calls))


class Handler(BaseHTTPRequestHandler):
    def result(self, body):
        global heard_at
        if self.command == "POST":
            with lock:
                other = json.loads(body)
                if other["version"][0] < state["version"][0]:
                    return 409, "old term"
                if other["version"] > state["version"]:
                    state.update(other)
                    save()
                heard_at = time.monotonic()
                return 200, "ok"
        if state["leader"] != ME:
            is_forwarded = "--forward" in sys.argv
            return call(state["leader"], self.command, self.path, body, 5) if is_forwarded else (503, "not the leader")
        with lock:
            if self.command == "PUT":
                state["values"][self.path] = body
                state["version"][1] += 1
                save()
            value = state["values"].get(self.path)
        if not replicate():
            return 504, "no majority"
        return (404, "not found") if value is None else (200, "ok" if self.command == "PUT" else value)

    def respond(self):
        status, text = self.result(self.rfile.read(int(self.headers.get("Content-Length", 0))).decode())
        self.send_response(status)
        self.send_header("Content-Length", str(len(text.encode())))
        self.end_headers()
        self.wfile.write(text.encode())

    do_GET = do_PUT = do_POST = respond

    def log_message(self, *_):
        pass


def watch():
    while TIMEOUT_SECONDS:
        time.sleep(0.2)
        rank = (ME - state["leader"]) % 3
        if rank == 0:
            pool.submit(replicate)
        elif time.monotonic() - heard_at > rank * TIMEOUT_SECONDS:
            with lock:
                state.update(version=[state["version"][0] + rank, 0], leader=ME)
                save()


threading.Thread(target=watch, daemon=True).start()
ThreadingHTTPServer(("127.0.0.1", 8000 + ME), Handler).serve_forever()
