"""The `/kv/KEY` routes, which let a person read and write through any replica with any HTTP client.

    curl -X PUT localhost:28001/kv/x -d 5       5
    curl localhost:28002/kv/x                   5
    curl -X DELETE localhost:28003/kv/x         null

The harness uses `POST /op` instead, where each request carries a client ID and a sequence number. For `/kv/KEY`, the
replica acts as the client. It forwards the request to the leader, and retries while the cluster elects a leader. It
never retries an operation that may have been executed.
"""

from __future__ import annotations

import http.client
import json
import time
from typing import Any
from urllib.parse import quote, urlsplit

from flask import Flask, Response, request

from rashomon.node.journal import encode
from rashomon.node.machine import Operation
from rashomon.node.replica import Replica
from rashomon.node.runtime import Busy

MAX_REQUEST_SECONDS = 10.0
"""The time limit for a `/kv/KEY` request, including the wait for a leader and for the leader's response."""
_RETRY_SECONDS = 0.1
_FUNCTION_BY_METHOD = {"GET": "read", "DELETE": "delete"}
_FORWARDED_HEADER = "X-Rashomon-Passed-On"
"""Marks a request that another replica forwarded. Such a request is not forwarded again."""


def add_kv_service(app: Flask, replica: Replica) -> None:
    """Add the `/kv/KEY` routes to one of the replica's Flask apps."""

    def perform(operation: Operation, timeout_seconds: float) -> dict[str, Any]:
        """Submit the operation to the local protocol, with this replica acting as the client."""
        running = replica.running
        if running is None:
            return {"type": "fail", "error": f"{replica.id} is not running a protocol yet"}
        if problem := running.machine.problem(operation):
            return {"type": "refused", "error": problem}
        # A client may have only one pending operation. Its sequence numbers must increase, even across restarts.
        with replica.client_lock:
            try:
                reply = running.runtime.perform(f"{replica.id}-by-hand", time.time_ns(), operation, timeout_seconds)
            except Busy as busy:
                return {"type": "fail", "error": str(busy)}
        outcome: dict[str, Any] = json.loads(reply)
        replica.note_manual_operation(operation["f"], outcome["type"])
        return outcome

    def forward(leader: str, timeout_seconds: float) -> Response | None:
        """Forward the request to the leader and return its response. Returns None if the leader certainly did not
        receive it.
        """
        peers = replica.running.provision.peers if replica.running else {}
        address = urlsplit(peers[leader])
        connection = http.client.HTTPConnection(address.hostname or "", address.port, timeout=timeout_seconds)
        try:
            connection.connect()
        except OSError:
            return None
        try:
            connection.request(request.method, quote(request.path), request.get_data(), {_FORWARDED_HEADER: replica.id})
            response = connection.getresponse()
            return Response(response.read(), response.status, mimetype="application/json")
        except (OSError, http.client.HTTPException) as error:
            return _error_response(504, f"{leader} did not respond ({error}): the outcome of the operation is unknown")
        finally:
            connection.close()

    @app.route("/kv/<path:key>", methods=["GET", "PUT", "DELETE"])
    def kv(key: str) -> Response:
        value = _value(request.get_data()) if request.method == "PUT" else None
        operation = Operation(f=_FUNCTION_BY_METHOD.get(request.method, "write"), key=key, value=value)
        deadline = time.monotonic() + MAX_REQUEST_SECONDS
        while (remaining := deadline - time.monotonic()) > 0:
            outcome = perform(operation, remaining)
            if outcome["type"] == "ok":
                return _json_line(200, outcome["result"] if request.method == "GET" else value)
            if outcome["type"] == "refused":
                return _error_response(400, outcome["error"])
            if outcome["type"] == "info":
                return _error_response(504, f"{outcome['error']}: the outcome of the operation is unknown")
            leader = outcome.get("leader")
            if _FORWARDED_HEADER in request.headers:
                break
            if (
                leader not in (None, replica.id)
                and (forwarded := forward(leader, remaining))
                and forwarded.status_code != 503
            ):
                return forwarded
            time.sleep(_RETRY_SECONDS)
        return _error_response(503, f"the operation was not executed: {outcome['error']}")


def _value(body: bytes) -> Any:
    """Parse a request body as JSON. A body that is not valid JSON is returned as a string."""
    try:
        return json.loads(body)
    except ValueError:
        return body.decode("utf-8", "replace")


def _error_response(status: int, error: str) -> Response:
    return _json_line(status, {"error": error})


def _json_line(status: int, value: Any) -> Response:
    """Return a JSON response that ends with a newline, so that a shell's prompt follows `curl` on a new line."""
    return Response(encode(value) + b"\n", status, mimetype="application/json")
