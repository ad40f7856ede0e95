"""The proxy of `rashomon up --record`, and the HAR file that it writes. Each test plays the client and the application."""

from __future__ import annotations

import errno
import gzip
import json
import os
import socket
from contextlib import ExitStack, closing
from functools import partial

import pytest

from rashomon.flows.har import har_writer
from rashomon.flows.har.har_writer import HarWriter
from rashomon.flows.har.proxy import RecordingProxy, accepting
from tests.support.http_service import self_signed

SECONDS = 15
END = b"\r\n\r\n"


def message(*lines: str, body: bytes = b"") -> bytes:
    return "\r\n".join(lines).encode() + END + body


def ok(*headers: str, body: bytes = b"done") -> bytes:
    return message("HTTP/1.1 200 OK", f"Content-Length: {len(body)}", *headers, body=body)


def read_until(connection: socket.socket, ending: bytes) -> bytes:
    data = b""
    while not data.endswith(ending):
        byte = connection.recv(1)
        assert byte, data
        data += byte
    return data


class Proxied:
    def __init__(self, stack, directory, tls):
        self.stack = stack
        self.context = self_signed(directory) if tls else None
        self.server = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.server.settimeout(SECONDS)
        self.listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.writer = stack.enter_context(closing(HarWriter(directory / "a.har")))
        self.proxy = RecordingProxy(partial(socket.create_connection, self.server.getsockname()), tls, self.writer.add)
        stack.enter_context(accepting(self.listener, self.proxy.serve))

    def send(self, *lines, body=b""):
        client = self.stack.enter_context(socket.create_connection(self.listener.getsockname(), SECONDS))
        client.sendall(message(*lines, "Host: localhost:1", body=body))
        return client

    def accept(self, ending=END):
        """Return the application's next connection, whose request is then in `received`."""
        connection = self.server.accept()[0]
        connection.settimeout(SECONDS)
        if self.context:
            connection = self.context.wrap_socket(connection, server_side=True)
        self.received = read_until(self.stack.enter_context(connection), ending)
        return connection

    def exchange(self, response, *lines):
        client = self.send(*lines, "Connection: close")
        self.accept().sendall(response)
        with client.makefile("rb") as stream:
            return stream.read()

    @property
    def entries(self):
        return json.loads(self.writer.path.read_bytes())["log"]["entries"]


@pytest.fixture
def proxied(tmp_path, request):
    with ExitStack() as stack:
        yield Proxied(stack, tmp_path, getattr(request, "param", False))


@pytest.mark.slow
def test_the_private_file_has_a_request_as_soon_as_the_client_has_its_response(proxied):
    assert (proxied.entries, proxied.writer.path.stat().st_mode & 0o777) == ([], 0o600)
    client = proxied.send("POST /a?b=1 HTTP/1.1", "Cookie: s=1", "Transfer-Encoding: chunked", "Expect: 100-continue")
    assert b"100 Continue" in read_until(client, END)
    client.sendall(b"1\r\n\xff\r\n2;x\r\nab\r\n0" + END)
    response = ok("Set-Cookie: a=1", "Set-Cookie: b=2")
    proxied.accept(b"\xffab").sendall(message("HTTP/1.1 103 Early Hints") + response)
    assert read_until(client, b"done") == response
    (entry,) = proxied.entries
    headers = ["Host: localhost:1", "Cookie: s=1", "Accept-Encoding: identity", "Content-Length: 3"]
    assert proxied.received == message("POST /a?b=1 HTTP/1.1", *headers, body=b"\xffab")
    assert ["{name}: {value}".format(**header) for header in entry["request"]["headers"]] == headers
    assert entry["request"]["url"] == "http://localhost:1/a?b=1"
    assert entry["request"]["postData"] == {"mimeType": "", "text": "/2Fi", "encoding": "base64"}
    assert [header["value"] for header in entry["response"]["headers"]] == ["4", "a=1", "b=2"]

    client.sendall(message("HEAD / HTTP/1.1"))
    proxied.accept().sendall(ok().removesuffix(b"done"))
    assert b"Content-Length: 4" in read_until(client, END)
    assert len(proxied.entries) == 2


@pytest.mark.slow
def test_bodies_are_readable_and_assets_are_left_out(proxied, monkeypatch):
    monkeypatch.setattr(har_writer, "MAX_RESPONSE_BYTES", 10)
    compressed = ok("Content-Encoding: gzip", body=gzip.compress(b"text"))
    proxied.exchange(compressed, "GET / HTTP/1.1", "If-None-Match: 1", "Accept-Encoding: br")
    assert proxied.received == message("GET / HTTP/1.1", "Host: localhost:1", "Accept-Encoding: identity")
    assert proxied.exchange(ok("Content-Type: text/css"), "GET /a HTTP/1.1").endswith(b"done")
    proxied.exchange(ok("Content-Type: text/javascript"), "PUT /a HTTP/1.1", "If-None-Match: *")
    assert b"If-None-Match" in proxied.received
    assert proxied.exchange(ok(body=b"x" * 11), "GET /large HTTP/1.0").endswith(b"x" * 11)
    assert [entry["response"]["content"].get("text") for entry in proxied.entries] == ["text", "done", None]


@pytest.mark.slow
def test_streams_and_unfinished_requests_delay_nothing(proxied):
    client = proxied.send("GET /events HTTP/1.1")
    application = proxied.accept()
    application.sendall(message("HTTP/1.0 200 OK", "Content-Type: text/event-stream", body=b"data: 1"))
    read_until(client, b"7\r\ndata: 1\r\n")
    proxied.send("POST /slow HTTP/1.1")
    proxied.accept()
    chunked = message("HTTP/1.1 201 Created", "Transfer-Encoding: chunked", body=b"2\r\nab\r\n0" + END)
    assert proxied.exchange(chunked, "POST /fast HTTP/1.1").endswith(END + b"ab")
    application.close()
    read_until(client, b"0" + END)
    proxied.proxy.close()
    assert [entry["response"]["status"] for entry in proxied.entries] == [200, 201, 0]


@pytest.mark.slow
@pytest.mark.parametrize("proxied", [False, True], indirect=True, ids=["plain", "tls"])
@pytest.mark.parametrize("framing", [b"Content-Length: 9" + END, b"Transfer-Encoding: chunked" + END + b"9\r\n"])
def test_a_response_that_is_cut_off_closes_the_connection_of_the_client(proxied, framing):
    client = proxied.send("GET /orders HTTP/1.1")
    with proxied.accept() as application:
        application.sendall(message("HTTP/1.1 103 Early Hints") + b"HTTP/1.1 200 OK\r\n" + framing + b"half")
    with client.makefile("rb") as stream:
        received = stream.read()
    assert received.startswith(b"HTTP/1.1 200 OK") and received.rstrip().endswith(b"half")


@pytest.mark.slow
def test_a_websocket_passes_through(proxied):
    upgrade = ("Connection: Upgrade", "Upgrade: websocket")
    client = proxied.send("GET /live HTTP/1.1", *upgrade)
    application = proxied.accept(message(*upgrade))
    application.sendall(message("HTTP/1.1 101 Switching Protocols", *upgrade, body=b"hello"))
    read_until(client, message(*upgrade, body=b"hello"))
    for sender, receiver in ((client, application), (application, client)):
        sender.sendall(b"ping")
        read_until(receiver, b"ping")
    application.close()
    assert client.recv(1) == b""
    assert [entry["response"]["status"] for entry in proxied.entries] == [101]


@pytest.mark.slow
@pytest.mark.parametrize("proxied", [True], indirect=True)
def test_an_application_with_tls_sees_https_and_the_client_http(proxied):
    response = proxied.exchange(ok("Location: https://localhost:1/b"), "POST /a HTTP/1.1", "Origin: http://localhost:1")
    assert b"Origin: https://localhost:1" in proxied.received
    assert b"Location: http://localhost:1/b" in response


@pytest.mark.slow
def test_a_request_that_cannot_be_forwarded_gets_an_error_and_is_not_recorded(proxied):
    address = "{}:{}".format(*proxied.server.getsockname())
    for line in (f"GET http://{address}/ HTTP/1.1", f"CONNECT {address} HTTP/1.1"):
        read_until(proxied.send(line), b"not as a proxy\n")
    proxied.server.close()
    assert b"502" in read_until(proxied.send("POST / HTTP/1.1"), END)
    assert proxied.entries == []


def test_a_full_disk_leaves_a_valid_file(proxied, monkeypatch):
    proxied.exchange(ok(), "POST /a HTTP/1.1")
    limit = proxied.writer.path.stat().st_size + 20

    def write_within_limit(file, data, offset, write=os.pwrite):
        if offset >= limit:
            raise OSError(errno.ENOSPC, "full")
        return write(file, data[: limit - offset], offset)

    monkeypatch.setattr(os, "pwrite", write_within_limit)
    proxied.exchange(ok(), "POST /b HTTP/1.1")
    assert len(proxied.entries) == 1 and proxied.writer.failure
