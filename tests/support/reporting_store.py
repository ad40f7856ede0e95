"""A store that reports how it was started and configured, with its own tool for operators.

    serve DIRECTORY PORT [WORD...]     runs in the foreground
    start DIRECTORY PORT [WORD...]     starts a daemon, and waits until it responds
    stop|restart|reload DIRECTORY      signals the process in DIRECTORY/pid
    send SERVER PATH [TEXT]            sends a request to a port, or to the Unix socket in a directory. TEXT `-` is the input

The settings are the lines of `common.conf` and of DIRECTORY/settings, as of the start, the last SIGHUP, or `/reload`.
`/append` adds a line to the data, and `/report` returns everything as JSON.
"""

from __future__ import annotations

import json
import os
import signal
import socket
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path


def lines_of(path):
    return path.read_text().splitlines() if path.exists() else []


def serve(directory, port, *words):
    directory = Path(directory)
    directory.mkdir(parents=True, exist_ok=True)
    mask = os.umask(0o22)
    variables = {name: value for name, value in os.environ.items() if name.startswith("KV_")}
    report = {
        "arguments": [str(directory), port, *words],
        "cwd": str(Path.cwd()),
        "variables": variables,
        "umask": mask,
    }

    def reload(*_):
        report["settings"] = lines_of(Path("common.conf")) + lines_of(directory / "settings")

    def stop(*_):
        (directory / "socket").unlink()
        (directory / "pid").unlink()
        os._exit(0)

    def respond(listener):
        while True:
            with (
                suppress(OSError, ValueError),
                listener.accept()[0] as connection,
                connection.makefile("rb") as request,
            ):
                path = request.readline().split()[1:2]
                headers = dict(line.lower().split(b":", 1) for line in iter(lambda: request.readline().strip(), b""))
                body = request.read(int(headers.get(b"content-length", 0))).decode()
                if path == [b"/append"]:
                    with (directory / "data").open("a") as file:
                        print(body, file=file)
                elif path == [b"/reload"]:
                    reload()
                text = json.dumps({**report, "data": lines_of(directory / "data")})
                connection.sendall(f"HTTP/1.0 200 OK\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())

    reload()
    signal.signal(signal.SIGHUP, reload)
    signal.signal(signal.SIGTERM, stop)
    (directory / "pid").write_text(str(os.getpid()))
    (directory / "started").write_text(json.dumps([port, *words]))
    (directory / "socket").unlink(missing_ok=True)
    local = socket.socket(socket.AF_UNIX)
    local.bind(str(directory / "socket"))
    local.listen()
    for listener in (local, socket.create_server(("127.0.0.1", int(port)))):
        threading.Thread(target=respond, args=[listener], daemon=True).start()
    while True:
        time.sleep(0.01)


def send(server, path, text=""):
    body = (sys.stdin.read().strip() if text == "-" else text).encode()
    with socket.socket(socket.AF_INET if server.isdigit() else socket.AF_UNIX) as connection:
        connection.connect(("127.0.0.1", int(server)) if server.isdigit() else f"{server}/socket")
        connection.sendall(b"POST %s HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s" % (path.encode(), len(body), body))
        with connection.makefile("rb") as response:
            return response.read().partition(b"\r\n\r\n")[2].decode()


def ready(port):
    for _ in range(1000):
        with suppress(OSError):
            return send(port, "/report")
        time.sleep(0.02)
    sys.exit(f"nothing responds on port {port}")


def start(directory, port, *words):
    if not os.fork():
        os.setsid()
        os.execv(sys.executable, [sys.executable, "-IS", sys.argv[0], "serve", directory, port, *words])
    ready(port)


def reload(directory):
    os.kill(int(Path(directory, "pid").read_text()), signal.SIGHUP)
    time.sleep(0.3)


def stop(directory):
    os.kill(int(Path(directory, "pid").read_text()), signal.SIGTERM)
    while Path(directory, "pid").exists():
        time.sleep(0.02)
    time.sleep(0.1)


def restart(directory):
    stop(directory)
    start(directory, *json.loads(Path(directory, "started").read_text()))


if __name__ == "__main__":
    output = globals()[sys.argv[1]](*sys.argv[2:])
    if sys.argv[1] == "send" and sys.argv[3] == "/report":
        print(output)
