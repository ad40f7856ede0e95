"""A durable store with a randomly generated HTTP API. n1 has all data, and the other replicas forward, redirect or refuse.

    python3 generated_api.py SEED NAMES ME

A store with an even SEED is linearizable. With an odd SEED, it drops some acknowledged writes. NAMES is `usual`, or a seed for
meaningless names of the responses' fields.
"""

import json
import os
import random
import socket
import string
import sys
import threading
import time
import uuid
from email.utils import formatdate
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

NAMES = {
    "verdict": ["ok", "success", "committed", "status", "state", "rc", "applied", "outcome"],
    "reason": ["error", "detail", "message", "why", "info"],
    "value": ["value", "val", "content", "v"],
    "wrapper": ["data", "result", "response"],
    "hint": ["leader", "primary", "try"],
    "note": ["forwarded", "proxied"],
    "time": ["ts", "at"],
    "date": ["date", "when"],
    "server": ["node", "served_by"],
    "host": ["host", "name"],
    "number": ["id", "member"],
    "index": ["index", "revision"],
    "term": ["term", "epoch"],
    "trace": ["trace", "request"],
    "key": ["key", "k"],
    "version": ["api", "protocol"],
}
EXTRAS = list(NAMES)[6:]
EXAMPLES = {
    "path": 'curl -X PUT localhost:8000/kv/color --json \'{"value": "red"}\'\ncurl localhost:8000/kv/color\n',
    "body": 'curl localhost:8000/set --json \'{"key": "a", "value": 1}\'\ncurl \'localhost:8000/get?key=a\'\n',
    "raw": "curl -X PUT localhost:8000/kv/foo -d bar\ncurl localhost:8000/kv/foo\n",
}


class Api:
    def __init__(self, seed, names="usual"):
        rng = random.Random(seed)
        self.names = {field: rng.choice(choices) for field, choices in NAMES.items()}
        if names != "usual":
            letters = random.Random(names)
            self.names = {field: "".join(letters.choices(string.ascii_lowercase, k=6)) for field in NAMES}
        self.requests = rng.choice(list(EXAMPLES))
        self.verdict = rng.choice(["flag", "flag", "word", "code", "empty reason", "none", "plain text"])
        self.nesting = rng.choice(["flat", "flat", "value", "all"])
        self.extras = rng.sample(EXTRAS, rng.randrange(4))
        self.created_status = rng.choice([200, 200, 201, 202])
        self.refusal_status = rng.choice([200, 200, 200, 400, 404, 409, 421, 500, 503])
        self.has_hint = rng.random() < 0.5
        self.missing_status = rng.choice([404, 404, 404, 200, 200, 400, 500])
        self.missing = rng.choice(["error", "null", "empty", "absent"]) if self.missing_status == 200 else "error"
        self.followers = rng.choice(["forward", "forward", "forward and say so", "refuse", "redirect"])
        self.bug = rng.choice(["followers drop", "drops when alone", "forgets", "drops later"]) if seed % 2 else None

    def __repr__(self):
        return repr({name: value for name, value in vars(self).items() if name != "names"})

    def body(self, fields, extras):
        """Return the body of a response. It reports a failure if `fields` has a `reason`."""
        reason = fields.get("reason")
        if self.verdict == "plain text":
            return " ".join(str(value or "") for name, value in fields.items() if name != "note") if fields else "OK"
        verdict = {
            "flag": {"verdict": not reason},
            "word": {"verdict": "failed" if reason else "done"},
            "code": {"verdict": len(reason or "")},
            "empty reason": {"reason": ""},
        }.get(self.verdict, {})
        fields = {**verdict, **fields, **{name: extras[name] for name in self.extras}}
        body = {self.names[name]: value for name, value in fields.items()}
        if self.nesting == "value" and "value" in fields:
            body[self.names["wrapper"]] = {self.names["value"]: body.pop(self.names["value"])}
        return json.dumps({self.names["wrapper"]: body} if self.nesting == "all" else body)


class Replica:
    def __init__(self, api, me):
        self.api = api
        self.me = me
        self.lock = threading.Lock()
        self.journal = Path("journal").open("a+", buffering=1)  # noqa: SIM115
        self.journal.seek(0)
        records = [json.loads(line) for line in self.journal]
        self.values = {} if api.bug == "forgets" else dict(records)
        self.index = len(records)

    def execute(self, key, value):
        """Read a key if `value` is None, and otherwise write it. Return its previous value, and the leader's counters."""
        with self.lock:
            previous = self.values.get(key)
            if value is not None:
                self.index += 1
                if not (self.api.bug == "drops later" and self.index > 20 and self.index % 3 == 0):
                    print(json.dumps([key, value]), file=self.journal)
                    self.values[key] = value
            return previous, {"index": self.index, "term": int(os.environ["START"])}

    def call_leader(self, key, value):
        if self.me == "n1":
            return self.execute(key, value)
        connection = HTTPConnection("n1", 8000, timeout=0.5)
        try:
            connection.request("POST", "/internal", json.dumps([key, value]))
            return json.load(connection.getresponse())
        except (OSError, HTTPException, ValueError):
            return None
        finally:
            connection.close()

    def decide(self, key, value):
        """Return the status, the fields and the counters of the response."""
        api = self.api
        is_follower = self.me != "n1"
        note = {"note": True} if is_follower and api.followers == "forward and say so" else {}
        only_asks = is_follower and (api.followers in ("refuse", "redirect") or api.bug == "followers drop")
        reply = self.call_leader(key, None if only_asks else value)
        previous, counters = reply or (None, {"index": 0, "term": 1})
        drops = is_follower and (api.bug == "followers drop" or (api.bug == "drops when alone" and not reply))
        if value is not None and drops:
            return 200, note, counters
        if not reply:
            return api.refusal_status, {"reason": "no quorum"}, counters
        if is_follower and api.followers in ("refuse", "redirect"):
            hint = {"hint": "n1:8000"} if api.has_hint else {}
            return api.refusal_status if api.followers == "refuse" else 307, {"reason": "wrong node", **hint}, counters
        if value is not None:
            return api.created_status if previous is None else 200, note, counters
        if previous is not None:
            return 200, {"value": previous, **note}, counters
        missing = {"error": {"reason": "nothing there"}, "null": {"value": None}, "empty": {"value": ""}, "absent": {}}
        return api.missing_status, missing[api.missing], counters

    def respond(self, method, url, text):
        if url.path == "/internal":
            return 200, json.dumps(self.execute(*json.loads(text)))
        fields = {"value": text} if self.api.requests == "raw" else json.loads(text or "{}")
        key = (
            {**fields, **dict(parse_qsl(url.query))}["key"]
            if self.api.requests == "body"
            else url.path.split("/kv/")[1]
        )
        status, fields, counters = self.decide(key, None if method == "GET" else fields["value"])
        number = int(self.me[1:])
        extras = {
            "time": time.time(),
            "date": formatdate(usegmt=True),
            "server": self.me,
            "host": ["oak", "elm", "ash"][number - 1],
            "number": number,
            "trace": str(uuid.uuid4()),
            "key": key,
            "version": "stable",
        }
        return status, self.api.body(fields, extras | counters)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def serve(self):
        text = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        try:
            status, body = self.server.replica.respond(self.command, urlsplit(self.path), text)
        except (LookupError, ValueError):
            status, body = 400, "bad request"
        self.send_response(status)
        if status == 307:
            self.send_header("Location", f"http://n1:8000{self.path}")
        self.send_header("Content-Length", str(len(body.encode())))
        self.end_headers()
        self.wfile.write(body.encode())

    do_GET = do_PUT = do_POST = serve

    def log_message(self, *_):
        pass


if __name__ == "__main__":
    ThreadingHTTPServer.request_queue_size = socket.SOMAXCONN
    server = ThreadingHTTPServer(("0.0.0.0", 8000), Handler)
    server.replica = Replica(Api(int(sys.argv[1]), sys.argv[2]), sys.argv[3])
    server.serve_forever()
