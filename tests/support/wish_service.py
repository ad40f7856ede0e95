"""A service for wish lists, whose habits come as a JSON object from the file in its second argument.

    wish_service.py store HABITS    keeps documents, and replaces them unconditionally or by compare-and-set
    wish_service.py api HABITS      keeps each list as a document in the store. With the habit `race`, it loses updates.

`generated_flows.py` generates the habits, and describes them.
"""

import base64
import json
import os
import random
import sys
import threading
import time
import uuid
from contextlib import closing
from datetime import UTC, datetime
from email.utils import formatdate
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

HABITS = json.loads(Path(sys.argv[2]).read_text())
documents, lock = {}, threading.Lock()
IDS = {
    "uuid": lambda: str(uuid.uuid4()),
    "hex": lambda: os.urandom(12).hex(),
    "base64": lambda: base64.urlsafe_b64encode(os.urandom(18)).decode(),
    "snowflake": lambda: (time.time_ns() // 10**6 - 1_288_834_974_657) << 22 | random.getrandbits(22),
    "sequence": lambda: call_store("POST", "sequence"),
}
TIMES = {
    "iso": lambda: datetime.now(UTC).isoformat(),
    "minutes": lambda: datetime.now(UTC).isoformat(timespec="minutes"),
    "http": lambda: formatdate(usegmt=True),
    "seconds": lambda: int(time.time()),
    "milliseconds": lambda: time.time_ns() // 10**6,
    "duration": lambda: round(random.uniform(0, 20), 3),
}


def store(method, name, body):
    with lock:
        if method == "POST":
            documents[name] = documents.get(name, 0) + 1
        elif method == "PUT":
            if "old" in body and body["old"] != documents.get(name):
                return 200, False
            documents[name] = body["new"]
            return 200, True
        return 200, documents.get(name) if name else [*documents.values()]


def call_store(method, name, body=None):
    with closing(HTTPConnection(os.environ["REPLICAS_store"], 8000, timeout=30)) as connection:  # noqa: SIM112
        connection.request(method, f"/{name}", json.dumps(body).encode())
        return json.load(connection.getresponse())


def new_record(title):
    return {"id": IDS[HABITS["ids"]](), "title": title, "created": TIMES[HABITS["times"]]()}


def api(method, name, body):
    if method == "GET":
        return 200, observe(name) if name else {}
    if method == "PUT":
        call_store("PUT", name, {"new": {**new_record(name), "wishes": []}})
        return 201, {}
    if "failure" in HABITS:
        return HABITS["failure"], {"error": "no wishes today", "trace": IDS["hex"]()}
    wish = new_record(body["title"])
    while True:
        old = call_store("GET", name)
        new = {**old, "wishes": [*old["wishes"], wish]}
        if call_store("PUT", name, {"new": new} if HABITS["race"] else {"old": old, "new": new}):
            return 201, wish


def observe(name):
    lists = call_store("GET", "") if HABITS["all lists"] else [call_store("GET", name)]
    lists = [{**found, "wishes": arrange(found["wishes"])} for found in lists if isinstance(found, dict)]
    lists = [{**found, "wishes": []} for found in lists] if HABITS.get("blind") else lists
    page = {"lists": arrange(lists), "request": IDS[HABITS["ids"]](), "served": TIMES[HABITS["times"]]()}
    if HABITS["layout"] != "html":
        return page
    lines = [f"<meta name='request' content='{page['request']}'>", f"<p>Served: {page['served']}</p>"]
    for found in lists:
        for record in (found, *found["wishes"]):
            lines.append(f"<li id='{record['id']}'>{found['title']}: {record['title']} ({record['created']})</li>")
    return "\n".join(lines)


def arrange(records):
    records = random.sample(records, len(records))
    return {record["id"]: record for record in records} if HABITS["layout"] == "by id" else records


class Handler(BaseHTTPRequestHandler):
    def respond(self):
        body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "null")
        status, result = {"store": store, "api": api}[sys.argv[1]](self.command, self.path[1:], body)
        content = result if isinstance(result, str) else json.dumps(result)
        self.wfile.write(f"HTTP/1.0 {status} \r\nContent-Length: {len(content)}\r\n\r\n{content}".encode())

    do_GET = do_PUT = do_POST = respond


ThreadingHTTPServer(("", 8000), Handler).serve_forever()
