"""A scripted HTTP service on loopback, and the built-in HTTP client connected to it."""

from __future__ import annotations

import json
import shutil
import ssl
import subprocess
import textwrap
import threading
from contextlib import closing, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
import yaml

from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.executables.clients import Session
from rashomon.harness.systems.executables.http_operations import HttpOperations
from rashomon.harness.systems.external_client import parse_response


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def serve(self):
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode("utf-8", "surrogateescape")
        self.server.requests.append((self.command, self.path, self.body, self.headers))
        try:
            self.server.handle(self)
        except ConnectionError:
            self.close_connection = True

    do_GET = do_POST = do_PUT = serve

    def handle(self):
        with suppress(ConnectionError):
            super().handle()

    def respond(self, status, body=b"", *headers):
        data = body if isinstance(body, bytes) else json.dumps(body).encode()
        self.send_response(status)
        for header in (*headers, f"Content-Length: {len(data)}"):
            self.send_header(*header.split(": ", 1))
        self.end_headers()
        self.wfile.write(data)

    def log_message(self, *_):
        pass


@contextmanager
def service(handle, tls=None):
    """Call `handle` with the `Handler` of each request. Yields the server, whose `requests` lists them."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        server.handle, server.requests = handle, []
        threading.Thread(target=server.serve_forever, args=(0.002,)).start()
        try:
            yield server
        finally:
            server.shutdown()


def described(directory, http, port=80, **keys):
    """Return the system of a description whose `http` section is the YAML text `http`."""
    path = directory / f"service-{len(list(directory.iterdir()))}.yaml"
    top = yaml.safe_dump({"run": "ls", **keys})
    path.write_text(f"{top}http:\n  port: {port}\n{textwrap.indent(textwrap.dedent(http), '  ')}\n")
    return make_system(str(path))


def session_of(system, timeout=30.0):
    session = Session(HttpOperations, json.loads(system.client_command[-1]))
    assert json.loads(session.handle({"connect": ["127.0.0.1", timeout]})) == {"ok": None}
    return closing(session)


def exchange(session, request):
    """Send a request to the client as the harness does."""
    return parse_response(session.handle({"request_id": "id", **request}).encode())


def call(session, f, value=None):
    return exchange(session, {"f": f, "key": "k", "value": value})


def self_signed(directory):
    """Write `cert.pem` and `key.pem`, and return a server's TLS context with them."""
    if not shutil.which("openssl"):
        pytest.skip("needs openssl")
    command = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=test -keyout key.pem -out cert.pem"
    subprocess.run(command.split(), cwd=directory, check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(directory / "cert.pem", directory / "key.pem")
    return context
