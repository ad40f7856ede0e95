"""The shortcuts on the path of an operation give the same results as the standard library."""

from __future__ import annotations

import io
import uuid
from http.client import HTTPException, HTTPResponse
from types import SimpleNamespace
from typing import Any

import pytest

from rashomon.harness.systems.client import RequestId
from rashomon.harness.systems.executables.http_connection import DeadlineConnection
from rashomon.harness.systems.external_client import OperationFormat
from rashomon.systems.etcd_client import GatewayResponse

HEADS = [
    "HTTP/1.1 200 OK\nContent-Type: application/json\nContent-Length: 2",
    "HTTP/1.1 200 OK\nContent-Length: 0",
    "HTTP/1.1 200 OK\nConnection: Close\nContent-Length: 2",
    "HTTP/1.1 200 OK\nContent-Length: 2\nTransfer-Encoding: chunked",
    "HTTP/1.1 200 OK\nContent-Length: -2",
    "HTTP/1.1 200 OK\nDate: folded\n line\nContent-Length: 2",
    "HTTP/1.1 503 \nSet-Cookie:a=1 \nSet-Cookie:  b=2:3\nEmpty:\ncontent-length: 2",
    "HTTP/1.1 204 No Content\nContent-Length: 2",
    "HTTP/1.1 304 Not Modified\nContent-Length: 2",
    "HTTP/1.0 200 OK\nContent-Length: 2",
]


def parse(kind: type[HTTPResponse], data: bytes, method: str, has_headers: bool) -> object:
    connection: Any = SimpleNamespace(makefile=lambda _: io.BufferedReader(io.BytesIO(data)))
    with kind(connection, method=method) as response:
        try:
            response.begin()
            return response.status, response.will_close, has_headers and response.getheaders(), response.read()
        except HTTPException as error:
            return repr(error)


@pytest.mark.slow
@pytest.mark.parametrize("head", HEADS)
@pytest.mark.parametrize(
    ("kind", "method", "has_headers"),
    [
        (GatewayResponse, "POST", False),
        (DeadlineConnection.response_class, "GET", True),
        (DeadlineConnection.response_class, "HEAD", True),
    ],
)
def test_a_response_that_ends_anywhere(kind: type[HTTPResponse], method: str, has_headers: bool, head: str) -> None:
    whole = f"{head}\n\n1\na\n0\n\n".replace("\n", "\r\n").encode()
    for length in range(len(whole) + 1):
        data = whole[:length]
        assert parse(kind, data, method, has_headers) == parse(HTTPResponse, data, method, has_headers)


def test_the_head_and_the_body_of_a_request_are_sent_at_once() -> None:
    sent: list[bytes] = []
    response = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"
    connection = DeadlineConnection("n1", 80)
    connection.sock = SimpleNamespace(sendall=sent.append, makefile=lambda _: io.BufferedReader(io.BytesIO(response)))
    for body in (b"1", b"2"):
        assert connection.exchange("PUT", "/x", body, {}).status == 200
    head = b"PUT /x HTTP/1.1\r\nHost: n1\r\nAccept-Encoding: identity\r\nContent-Length: 1\r\n\r\n"
    assert sent == [head + b"1", head + b"2"]


def test_a_request_id_is_a_uuid_of_version_5() -> None:
    for number in range(100):
        request = OperationFormat("", "run").request({"f": "transaction", "value": []}, RequestId("p1", number))
        assert request["request_id"] == str(uuid.uuid5(uuid.NAMESPACE_OID, f"run p1 {number}"))
