"""A store of registers and queues with a given defect. It imports only the standard library, so that it starts quickly.

    portable_store.py http DEFECT          an HTTP server at port 8000
    portable_store.py maelstrom DEFECT     a node for Maelstrom's workload lin-kv
    portable_store.py:Database             a client class for `rashomon isolation`, with the option `defect`

DEFECT is `correct`, or `misbehavior/functions/data`, such as `loses/changes/queue`. The first two parts are those of
`generated_stores.Defect`. The last is `register`, `queue`, or an isolation level.
"""

import json
import socket
import sys
import threading

OBSERVATIONS = ("read", "dequeue")
REFUSED, SILENT = object(), object()


class Store:
    def __init__(self, defect):
        self.misbehavior, self.functions, self.data = [*defect.split("/"), "", ""][:3]
        self.values = {}

    def execute(self, f, key, value, data=None):
        """Return the result of an operation, or `REFUSED` or `SILENT`."""
        is_observation = f in OBSERVATIONS
        is_hit = self.functions in ("all", "observations" if is_observation else "changes")
        is_hit = is_hit and self.data == (data or ("queue" if f.endswith("queue") else "register"))
        misbehavior = self.misbehavior if is_hit else None
        if misbehavior in ("returns an error", "hangs"):
            return SILENT if misbehavior == "hangs" else REFUSED
        if is_observation:
            stored = self.values.get((f == "read", key))
            if misbehavior == "returns nothing":
                return None
            return stored if f == "read" else stored.pop(0) if stored else None
        if f == "cas":
            if self.values.get((True, key)) != value[0]:
                return False
            value = value[1]
        for stored in {"loses": [], "duplicates": [value] * 2, "invents": [-7]}.get(misbehavior, [value]):
            if f == "enqueue":
                self.values.setdefault((False, key), []).append(stored)
            else:
                self.values[True, key] = stored
        return True


class Refused(Exception):
    pass


class Database:
    """Has no isolation at all, but rolls back."""

    not_done = Refused
    stores = {}

    def connect(self, host, timeout):
        self.store = self.stores.setdefault(self.options["defect"], Store(self.options["defect"]))

    def transaction(self, steps):
        done, before = [], {}
        try:
            for f, key, value in steps:
                if f == "find":
                    value = sorted(name for (_, name), stored in [*self.store.values.items()] if stored == value)
                elif f == "r":
                    value = self._execute("read", key, None)
                else:
                    before.setdefault((True, key), old := self.store.values.get((True, key)))
                    self._execute("write", key, value if f == "w" else [*(old or []), value])
                done.append([f, key, value])
        except BaseException:
            self.store.values.update(before)
            raise
        return done

    def _execute(self, f, key, value):
        if (result := self.store.execute(f, key, value, self.options["isolation"])) in (REFUSED, SILENT):
            raise Refused("the store refuses")
        return result


def serve_connection(connection, store, lock):
    with connection, connection.makefile("rb") as requests:
        while line := requests.readline():
            headers = dict(header.lower().split(b":", 1) for header in iter(requests.readline, b"\r\n"))
            value = json.loads(requests.read(int(headers.get(b"content-length", 0))) or "null")
            _, f, key = (line.split()[1].decode() + "/").split("/")[:3]
            with lock:
                result = store.execute(f, key, value) if f else None
            if result is not SILENT:
                status = 503 if result is REFUSED else 412 if result is False and f == "cas" else 200
                body = json.dumps(None if result is REFUSED else result)
                connection.sendall(f"HTTP/1.1 {status} X\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())


def serve_http(store):
    server, lock = socket.create_server(("", 8000), backlog=128), threading.Lock()
    while True:
        threading.Thread(target=serve_connection, args=(server.accept()[0], store, lock), daemon=True).start()


def serve_maelstrom(store):
    for message in map(json.loads, sys.stdin):
        request = message["body"]
        f = request["type"]
        value = [request["from"], request["to"]] if f == "cas" else request.get("value")
        result = True if f == "init" else store.execute(f, request["key"], value)
        code = 11 if result is REFUSED else 20 if result is None else 22 if result is False else None
        body = {"type": f"{f}_ok", **({"value": result} if f == "read" else {})}
        if result is not SILENT:
            body = {**(body if code is None else {"type": "error", "code": code}), "in_reply_to": request["msg_id"]}
            print(json.dumps({"src": message["dest"], "dest": message["src"], "body": body}), flush=True)


if __name__ == "__main__":
    {"http": serve_http, "maelstrom": serve_maelstrom}[sys.argv[1]](Store(sys.argv[2]))
