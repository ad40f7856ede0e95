"""The client of an `http` description handles what ordinary servers send."""

from __future__ import annotations

import gzip
import time
import zlib

import pytest
from inline_snapshot import snapshot

from rashomon.checking.history.operation_errors import OperationError
from rashomon.harness.systems.executables import http_connection
from tests.support.http_service import call, described, service, session_of

pytestmark = pytest.mark.slow

NOTES = """
not_done: [308]
operations:
  create: {request: POST /notes, body: "{value}"}
  list: {request: GET /notes, result: rows.0.*.text}
  contains: {request: "GET /notes/{key}/{value}", results: {200: true, 404: false, 301: false}}
"""
ROWS = b'{"rows": [[{"text": "a"}]]}'


@pytest.fixture
def send(tmp_path):
    """Send one operation to a service. Returns the outcome, and the method, path and body of each request."""

    def send(handle, f, timeout=30.0):
        with service(handle) as server, session_of(described(tmp_path, NOTES, server.server_port), timeout) as session:
            return call(session, f, None if f == "list" else "a"), [request[:3] for request in server.requests]

    return send


def test_interim_responses_are_no_acknowledgment(send):
    def handle(request):
        request.wfile.write(b"HTTP/1.1 102 Processing\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\n")
        request.respond(503, b"busy")

    outcome, requests = send(handle, "create")
    assert outcome == snapshot({"info": "RuntimeError: status 503 for POST /notes: busy"})
    assert len(requests) == 1


@pytest.mark.parametrize(
    ("encoding", "body"),
    [
        ("gzip", gzip.compress(ROWS[:9]) + gzip.compress(ROWS[9:])),
        ("deflate", zlib.compress(ROWS)),
        ("deflate", zlib.compress(ROWS, wbits=-15)),
        ("deflate, GZIP", gzip.compress(zlib.compress(ROWS))),
    ],
    ids=["gzip", "deflate", "raw deflate", "both"],
)
def test_a_response_is_decompressed(send, encoding, body):
    assert send(lambda request: request.respond(200, body, f"Content-Encoding: {encoding}"), "list")[0] == {"ok": ["a"]}


@pytest.mark.parametrize(
    ("body", "encoding", "message"),
    [
        (
            b'{"rows": null}',
            "identity",
            snapshot('status 200 for GET /notes: the response has no `rows.0.*.text`: {"rows": null}'),
        ),
        (
            b'{"rows": ["text"]}',
            "identity",
            snapshot('status 200 for GET /notes: the response has no `rows.0.*.text`: {"rows": ["text"]}'),
        ),
        (b"<html>", "identity", snapshot("status 200 for GET /notes: the response is not JSON: <html>")),
        (b"x", "br", snapshot("the response has `Content-Encoding: br`: accept only gzip and deflate")),
        (b" " * (2**20 + 1), "identity", snapshot("the response is larger than the limit of 1 MiB")),
        (gzip.compress(b" " * 2**21), "gzip", snapshot("the response is larger than the limit of 1 MiB")),
    ],
    ids=["null", "string", "html", "brotli", "large", "large when decompressed"],
)
def test_an_unusable_response_is_blamed_on_the_description(send, monkeypatch, body, encoding, message):
    monkeypatch.setattr(http_connection, "MAX_BODY_BYTES", 2**20)
    outcome, _ = send(lambda request: request.respond(200, body, f"Content-Encoding: {encoding}"), "list")
    error = OperationError.parse(outcome["info"])
    assert (error.message, error.place, error.is_mistake) == (message, "the description", True)


@pytest.mark.long
@pytest.mark.parametrize("start", [b"HTTP/1.1 200 OK\r\n\r\n", b"HTTP/1.1 200 OK\r\nX: "], ids=["body", "header"])
def test_an_endless_response_ends_at_the_timeout(send, start):
    def handle(request):
        request.wfile.write(start)
        for _ in range(3000):
            request.wfile.write(b" ")
            time.sleep(0.01)

    assert send(handle, "list", 0.3)[0] == {"info": "TimeoutError: timed out"}


def test_a_truncated_response_is_not_blamed_on_the_description(send):
    def handle(request):
        request.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n[")
        request.close_connection = True

    error = OperationError.parse(send(handle, "list")[0]["info"])
    assert (error.name, error.is_mistake) == ("IncompleteRead", False)


@pytest.mark.parametrize(
    ("f", "status", "location", "kind", "count"),
    [
        ("create", 307, "/notes/", "ok", 2),
        ("create", 307, "http://127.0.0.1:{port}/v2/notes", "ok", 2),
        ("list", 302, "/all?sorted", "ok", 2),
        ("create", 307, "/login", "info", 1),
        ("create", 301, "/notes/", "info", 1),
        ("create", 303, "/notes/", "info", 1),
        ("create", 307, "http://127.0.0.2:{port}/notes/", "info", 1),
        ("create", 307, "https://127.0.0.1:{port}/notes/", "info", 1),
        ("create", 307, "http://[", "info", 1),
        ("create", 307, "/notes", "info", 11),
        ("create", 308, "/notes/", "fail", 1),
        ("contains", 301, "/notes/k/a/", "ok", 1),
        ("contains", 302, "/login", "info", 1),
    ],
)
def test_a_redirect_is_followed_only_to_the_same_request(send, f, status, location, kind, count):
    def handle(request):
        if request.path in ("/notes", "/notes/k/a"):
            request.respond(status, b"", "Location: " + location.format(port=request.server.server_port))
        else:
            request.respond(200, ROWS)

    outcome, requests = send(handle, f)
    assert (list(outcome), len(requests)) == ([kind], count)
    assert {(method, body) for method, _, body in requests} == {("POST", '"a"') if f == "create" else ("GET", "")}
    assert kind == "ok" or f"status {status}" in outcome[kind]


@pytest.mark.parametrize(
    ("is_redirected", "kind", "message"),
    [
        (True, "info", snapshot("ConnectionError: redirected to 127.0.0.2, which is unreachable")),
        (False, "fail", snapshot("NotDone: cannot connect")),
    ],
    ids=["after a redirect", "before anything was sent"],
)
def test_a_refused_connection_is_a_failure_only_if_nothing_was_sent(
    tmp_path, monkeypatch, is_redirected, kind, message
):
    def handle(request):
        request.respond(307, b"", f"Location: http://127.0.0.2:{request.server.server_port}/notes", "Connection: close")

    monkeypatch.setenv("REPLICAS", "127.0.0.1 127.0.0.2")
    with service(handle) as server, session_of(described(tmp_path, NOTES, server.server_port)) as session:
        outcome = call(session, "create", "a")
        if not is_redirected:
            server.shutdown()
            server.server_close()
            outcome = call(session, "create", "b")
    assert list(outcome) == [kind]
    assert outcome[kind].partition(": ConnectionRefusedError")[0] == message
    assert len(server.requests) == 1


def test_proxy_variables_are_ignored(send, monkeypatch):
    with service(lambda request: request.respond(502)) as proxy:
        monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{proxy.server_port}")
        assert send(lambda request: request.respond(200, ROWS), "list")[0] == {"ok": ["a"]}


def test_a_path_may_have_any_letters(tmp_path):
    http = 'operations: {write: {request: "PUT /café%21/{key}/{value}"}}'
    with (
        service(lambda request: request.respond(200)) as server,
        session_of(described(tmp_path, http, server.server_port)) as session,
    ):
        assert call(session, "write", 1) == {"ok": None}
    assert server.requests[0][1] == "/caf%C3%A9%21/k/1"
