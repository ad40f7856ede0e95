"""A replicated store with a text protocol, and its client program. It imports only the standard library.

    line_store.py serve NAME                                n1 takes the writes, and sends them to n2 and n3
    line_store.py [--server HOST:PORT] put KEY VALUE        also `get`, `del`, `cas` and `status`
    line_store.py [--server HOST:PORT]                      reads such commands at a prompt

The variable `QUIRKS` lists habits of the client: `logs`, `colors`, `exit-0`, `redirects`, `hangs`, `retries`,
`progress`, `no-prompt`, `falls-back`, `shows-code` and `says-done`.
With `local-reads`, a follower serves reads from its own copy, which is a bug.
"""

from __future__ import annotations

import json
import os
import shlex
import socket
import socketserver
import sys
import threading
import time
from contextlib import suppress

PORT = 7400
QUIRKS = os.environ.get("QUIRKS", "").split(",")
values: dict[str, str] = {}
lock = threading.Lock()


def request(host, port, words, seconds=5.0):
    with socket.create_connection((host, port), seconds) as connection:
        connection.sendall(json.dumps(words).encode() + b"\n")
        line = connection.makefile().readline()
    if not line:
        raise ConnectionError("the server has closed the connection")
    return json.loads(line)


def execute(name, verb, key="", *arguments):
    """Return whether a request has succeeded, and the text for the user."""
    if verb == "status":
        return True, f"node: {name}\nstate: {'leader' if name == 'n1' else 'follower'}"
    if name != "n1" and verb != "copy" and not (verb == "get" and "local-reads" in QUIRKS):
        return False, "not the leader, try n1"
    if verb == "get":
        return (True, f"{key} = {values[key]}") if key in values else (False, "no such key")
    if verb == "cas" and values.get(key) != arguments[0]:
        return False, "the value differs"
    if verb not in ("put", "del", "cas", "copy") or (verb == "put" and not arguments):
        return False, "usage: put KEY VALUE"
    values.pop(key, None)
    values.update({key: arguments[-1]} if arguments else {})
    for follower in ("n2", "n3") if name == "n1" else ():
        with suppress(OSError):
            request(follower, PORT, ["copy", key, *arguments[-1:]], 0.05)
    return True, "OK"


class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        for line in self.rfile:
            with lock:
                self.wfile.write(json.dumps(execute(sys.argv[2], *json.loads(line))).encode() + b"\n")


def call(server, words):
    """Send a command, print the response, and return the exit code."""
    host, _, port = server.split(",")[0].partition(":")
    if "logs" in QUIRKS:
        print(time.strftime("%Y/%m/%d %H:%M:%S"), f"[{os.getpid()}] connecting to {server}")
    if "progress" in QUIRKS and words[0] == "put":
        print("sending the write")
        time.sleep(0.05)
    try:
        began = time.monotonic()
        try:
            has_succeeded, text = request(host, int(port), words)
        except ConnectionError:
            if "falls-back" not in QUIRKS:
                raise
            has_succeeded, text = request("n1", PORT, words)
        is_served = not text.endswith("try n1")
        if "shows-code" in QUIRKS:
            print(f"answer {200 if is_served else 503} in {int(1000 * (time.monotonic() - began))} ms")
        if "says-done" in QUIRKS and is_served:
            print("done")
        if words[0] == "put" and {"shows-code", "says-done"} & set(QUIRKS):
            has_succeeded, text = True, "sent"
        if "retries" in QUIRKS and text.endswith("try n1"):
            threading.Event().wait()  # no other server is left to try
        if "redirects" in QUIRKS and text.endswith("try n1"):
            has_succeeded, text = request("n1", PORT, words)
    except OSError as error:
        has_succeeded, text = False, f"cannot reach the server: {error}"
    print(f"\x1b[32m{text}\x1b[0m" if "colors" in QUIRKS else text, file=sys.stdout if has_succeeded else sys.stderr)
    return 0 if has_succeeded or "exit-0" in QUIRKS else 1


def main(arguments):
    if arguments[:1] == ["serve"]:
        socketserver.ThreadingTCPServer.allow_reuse_address = True
        socketserver.ThreadingTCPServer.request_queue_size = 100
        socketserver.ThreadingTCPServer(("", PORT), Handler).serve_forever()
    if "hangs" in QUIRKS:
        threading.Event().wait()
    server = f"localhost:{PORT}"
    if arguments[:1] == ["--server"]:
        _, server, *arguments = arguments
    if arguments:
        return call(server, arguments)
    print("Welcome!")
    with suppress(EOFError):
        while True:
            call(server, shlex.split(input("" if "no-prompt" in QUIRKS else "kv> ")))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
