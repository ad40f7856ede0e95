"""A store that is started like those of many READMEs: each replica has its own port of localhost and its own data directory.

    localhost_store.py PORT DIRECTORY [--primary PORT] [--no-sync] [--daemon] [--ipv6]

The primary appends each write to a log. The other replicas redirect to it. Every replica also echoes UDP datagrams on its
port, and reports the address of its peer at `/peer`.
"""

from __future__ import annotations

import argparse
import os
import socket
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

parser = argparse.ArgumentParser()
parser.add_argument("port", type=int)
parser.add_argument("directory", type=Path)
parser.add_argument("--primary", type=int)
parser.add_argument("--no-sync", action="store_true")
parser.add_argument("--daemon", action="store_true")
parser.add_argument("--ipv6", action="store_true")


class Store(ThreadingHTTPServer):
    def __init__(self, options: argparse.Namespace) -> None:
        self.options = options
        options.directory.mkdir(parents=True, exist_ok=True)
        (options.directory / "pid").write_text(str(os.getpid()))
        self.log = (options.directory / "log").open("a+b", buffering=0)
        self.log.seek(0)
        data = self.log.read()
        if (end := data.partition(b"\0")[0].rfind(b"\n") + 1) < len(data):
            self.log.truncate(end)  # a partly written record
        self.values = dict(line.split() for line in data[:end].splitlines())
        self.lock = threading.Lock()
        self.address_family = socket.AF_INET6 if options.ipv6 else socket.AF_INET
        super().__init__(("::1" if options.ipv6 else "127.0.0.1", options.port), Handler)
        self.datagrams = socket.socket(self.address_family, socket.SOCK_DGRAM)
        self.datagrams.bind(self.server_address)

    def echo(self) -> None:
        while True:
            self.datagrams.sendto(*self.datagrams.recvfrom(65_536))


class Handler(BaseHTTPRequestHandler):
    server: Store
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def do_GET(self) -> None:
        if self.path == "/peer":
            self.respond(200, f"{self.server.options.port} sees {self.client_address[0]}".encode())
        elif not self.redirects():
            with self.server.lock:
                value = self.server.values.get(self.path.encode())
            self.respond(200 if value else 404, value or b"")

    def do_PUT(self) -> None:
        value = self.rfile.read(int(self.headers["Content-Length"]))
        if self.redirects():
            return
        with self.server.lock:
            self.server.log.write(b"%s %s\n" % (self.path.encode(), value))
            if not self.server.options.no_sync:
                os.fsync(self.server.log.fileno())
            self.server.values[self.path.encode()] = value
        self.respond(200, b"stored")

    def redirects(self) -> bool:
        if primary := self.server.options.primary:
            self.respond(307, b"", Location=f"http://localhost:{primary}{self.path}")
        return bool(primary)

    def respond(self, status: int, body: bytes, **headers: str) -> None:
        self.send_response(status)
        for name, value in {"Content-Length": str(len(body)), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *arguments: object) -> None:
        pass


if __name__ == "__main__":
    store = Store(parser.parse_args())
    if store.options.daemon and os.fork():
        os._exit(0)
    if store.options.daemon:
        os.setsid()
    threading.Thread(target=store.echo, daemon=True).start()
    store.serve_forever()
