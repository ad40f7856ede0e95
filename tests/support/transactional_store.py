"""A small transactional store and its client, used as an external system in tests.

Start it with `python transactional_store.py PORT`. Its isolation levels, from strongest to weakest, are:

    serializable        Transactions run one at a time.
    read committed      Written keys are locked until the end, and other transactions read the previous values.
    none                Nothing is locked. A list is written back as it was read, so concurrent appends are lost.
"""

import json
import socket
import socketserver
import sys
import threading
from contextlib import nullcontext

DATA = {}
LOCKS = {}
TURN = threading.Lock()
PATIENCE_SECONDS = 0.1


class Connection(socketserver.StreamRequestHandler):
    """Each line is a request: `["begin", level]`, a step, or `["commit"]`. Without a commit nothing has happened."""

    def handle(self):
        while line := self.rfile.readline():
            level = json.loads(line)[1]
            with TURN if level == "serializable" else nullcontext():
                self.answer(None)
                written = {}
                try:
                    self.transact(written, level == "none")
                finally:
                    for key in written if level != "none" else ():
                        LOCKS[key].release()

    def transact(self, written, is_careless):
        while line := self.rfile.readline():
            f, *arguments = json.loads(line)
            if f == "commit":
                DATA.update(written)
            if f in ("commit", "rollback"):
                self.answer(None)
                return
            key, *values = arguments
            if values and key not in written and not is_careless and not lock_of(key).acquire(timeout=PATIENCE_SECONDS):
                self.answer("refused")
                continue
            before = written.get(key, DATA.get(key))
            if values:
                written[key] = values[0] if f == "w" else [*(before or []), *values]
            self.answer(None if values else before)

    def answer(self, value):
        self.wfile.write(json.dumps(value).encode() + b"\n")


def lock_of(key):
    return LOCKS.setdefault(key, threading.Lock())


class Refused(Exception):
    pass


class Client:
    not_done = (Refused,)

    def connect(self, host, timeout):
        self.stream = socket.create_connection((host, 8000), timeout).makefile("rw")

    def transaction(self, steps):
        self.ask("begin", self.options["isolation"])
        try:
            done = [[f, key, self.ask(f, key) if f == "r" else self.ask(f, key, value)] for f, key, value in steps]
        except BaseException:
            self.ask("rollback")
            raise
        self.ask("commit")
        return done

    def ask(self, *request):
        self.stream.write(json.dumps(request) + "\n")
        self.stream.flush()
        response = json.loads(self.stream.readline())
        if response == "refused":
            raise Refused("another transaction has written this key")
        return response

    def close(self):
        self.stream.close()


if __name__ == "__main__":
    socketserver.ThreadingTCPServer.allow_reuse_address = True
    socketserver.ThreadingTCPServer(("0.0.0.0", int(sys.argv[1])), Connection).serve_forever()
