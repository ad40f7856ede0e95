"""The replica's two HTTP services: one for clients and peers, and one for the harness.

`docs/reference/http.md` describes the public port.

Control port:

The harness connects to this port directly. It also serves `/status`, `/ping` and `/kv/KEY`.

- `POST /control/provision`, with the body described below, returns 204. The replica deletes the data of earlier runs,
  and remembers the settings across restarts.
- `POST /control/clock`, with the body `{"offset_seconds", "rate"}`, returns 204
- `POST /control/members`, with the body `{"f": "join" or "leave", "replica", "timeout_seconds"}`, returns the same as
  for `/op`
- `POST /control/ping`, with the body `{"peer", "timeout_seconds"}`, returns `{"outcome", "seconds", "detail"}`. The
  replica sends one `GET /ping` over its link to the peer. `outcome` is `ok`, `timeout`, `refused` or `closed`.
- `POST /control/log-messages` returns `{"time"}`, in nanoseconds of the monotonic clock. Until the next run, the replica
  logs the latest 16 to 32 MB of the messages that it sends and receives.
- `POST /control/logged-messages` returns that log, which Rashomon uses to explain findings.
- `POST /control/shutdown` returns 204, after which the process exits

The body of `/control/provision` has these fields:

- `run`, `seed`: The identifier and the seed of the run.
- `protocol`, `machine`: The protocol and the state machine.
- `options`: Optional. The options of the protocol.
- `replicas`: The names of all replicas: `["n1", "n2", "n3"]`.
- `peers`: The URL of each peer: `{"n2": "http://127.0.0.1:21012"}`.
- `bugs`: Optional. The seeded bugs to switch on: `["sync-skipped"]`.
- `parts`: Optional. The part of each replica: `{"n4": "spare"}`.
- `newcomer`: Optional. If true, the replica must join the cluster before it counts as a member.
- `acts`: Optional. If true, the replica records its actions in `acts.jsonl`, so that invariants can be checked.

Status:

`GET /status` returns an object with these fields:

    {"id", "run", "protocol", "machine", "role", "leader", "term", "log_index", "commit_index", "digest", "details",
     "host": {"mailbox", "handled", "open_requests", "journal_bytes", "journal_records", "syncs", "role_seconds",
              "uptime_seconds", "clock": {"offset_seconds", "rate"}, "clock_seconds",
              "links": {"n2": {"sent", "delivered", "dropped", "queued"}}}}

The protocol's fields are null until the replica is provisioned.

Operations:

The body of `POST /op` has these fields:

- `id`: Optional. A number that is new for each request, even for a retry. The response repeats it.
- `run`: The run that the replica was provisioned for.
- `client`, `sequence`: The client and the number of its operation. A retry uses the same values.
- `operation`: `{"f", "key", "value"}`: the function and its arguments.
- `timeout_seconds`: How long the replica waits for a result. Values above 30 count as 30.

The response is `{"id", "type": "ok", "result"}` on success. Otherwise it is `{"id", "type", "error", "leader"}`, where
`type` is `fail` or `info`. `info` means that there was no result within `timeout_seconds`, so the outcome is unknown.
`fail` means that the operation definitely had no effect, and the HTTP status gives the reason:

- 200: The protocol rejected the operation.
- 400: The request is malformed, or the function is unknown.
- 409: The request belongs to another run.
- 503: The replica is not provisioned, or is too busy. At most 224 operations can wait at once.

If a response has a different `id` than the request, it belongs to an earlier request. Treat the outcome as `info`, and
close the connection.
"""

from __future__ import annotations

import hmac
import json
import math
import threading
import time
from collections.abc import Callable
from typing import Any, Literal, NoReturn

from flask import Flask, Response, request
from pydantic import BaseModel, ConfigDict, Field, ValidationError
from werkzeug.exceptions import HTTPException

from rashomon.node.journal import encode
from rashomon.node.kv_service import add_kv_service
from rashomon.node.links import TOKEN_HEADER
from rashomon.node.machine import Operation
from rashomon.node.replica import BadProvision, Provision, Replica, ReplicaName, RunningParts, first_problem
from rashomon.node.runtime import Busy
from rashomon.node.server import reject_browser_requests

BODY_LIMIT_BYTES = 64 * 1024 * 1024
NESTING_LIMIT = 100
PINGS_LIMIT = 24
"""The maximum number of concurrent pings. It is below the control server's thread count, so status requests always get
a thread.
"""

_JsonObject = dict[str, Any]


class _ControlBody(BaseModel):
    model_config = ConfigDict(extra="forbid", allow_inf_nan=False)


class ClockSetting(_ControlBody):
    """The body of `POST /control/clock`."""

    offset_seconds: float = 0.0
    rate: float = Field(default=1.0, gt=0, le=1000)


class PingRequest(_ControlBody):
    """The body of `POST /control/ping`."""

    peer: str
    timeout_seconds: float = Field(gt=0, le=10)


class MembershipRequest(_ControlBody):
    """The body of `POST /control/members`."""

    f: Literal["join", "leave"]
    replica: ReplicaName
    timeout_seconds: float = Field(gt=0, le=30)


class RequestRejected(Exception):
    """Raised to reject an HTTP request with a status code and an error message."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


def public_app(replica: Replica) -> Flask:
    """Create the Flask app that serves clients and peers."""
    app = _app(replica)

    @app.post("/op")
    def op() -> Response:
        echoed_id = b""
        status = 200
        try:
            body = _body_object()
            if "id" in body:
                echoed_id = b'"id":%d,' % _field(body, "id", int)
            outcome = _perform(replica, body)
        except RequestRejected as rejection:
            # The protocol has never seen the request, so it certainly has no effect.
            status = rejection.status
            outcome = encode({"type": "fail", "error": str(rejection), "leader": None})
        return _json(status, b"{" + echoed_id + outcome[1:])

    @app.post("/messages")
    def messages() -> Response:
        _check_token(replica)
        _deliver(replica, _body_object())
        # Not 204, because waitress closes the connection after a 204 response, and links keep their connections open.
        return Response(status=200)

    return app


def control_app(replica: Replica, shut_down: Callable[[], None]) -> Flask:
    """Create the Flask app that serves the harness. Paths under /control/ require the token. `shut_down` must not block."""
    app = _app(replica)
    pings = threading.BoundedSemaphore(PINGS_LIMIT)
    _add_message_log(app, replica)

    @app.before_request
    def check_token() -> None:
        if request.path.startswith("/control"):
            _check_token(replica)

    @app.post("/control/provision")
    def provision() -> Response:
        try:
            replica.provision(Provision.model_validate(_body_object()))
        except BadProvision as error:
            raise RequestRejected(400, str(error)) from error
        except OSError as error:
            raise RequestRejected(500, f"cannot write to the replica's directory: {error}") from error
        return Response(status=204)

    @app.post("/control/clock")
    def clock() -> Response:
        setting = ClockSetting.model_validate(_body_object())
        replica.set_clock(setting.offset_seconds, setting.rate)
        return Response(status=204)

    @app.post("/control/ping")
    def ping_peer() -> Response:
        body = PingRequest.model_validate(_body_object())
        if not pings.acquire(blocking=False):
            raise RequestRejected(503, f"{PINGS_LIMIT} pings are already in progress")
        try:
            return _json(200, encode(replica.ping(body.peer, body.timeout_seconds)))
        except KeyError as error:
            raise RequestRejected(400, f"{replica.id} has no peer {body.peer!r}") from error
        finally:
            pings.release()

    @app.post("/control/members")
    def members() -> Response:
        body = MembershipRequest.model_validate(_body_object())
        return _json(200, _change_members(replica, body))

    @app.post("/control/shutdown")
    def shutdown() -> Response:
        shut_down()
        return Response(status=204)

    return app


def _add_message_log(app: Flask, replica: Replica) -> None:
    @app.post("/control/log-messages")
    def log_messages() -> Response:
        try:
            replica.message_log.start()
        except OSError as error:
            raise RequestRejected(500, f"cannot write to the replica's directory: {error}") from error
        return _json(200, encode({"time": time.monotonic_ns()}))

    @app.post("/control/logged-messages")
    def logged_messages() -> Response:
        if (content := replica.message_log.read()) is None:
            raise RequestRejected(409, f"{replica.id} has no log of its messages")
        return Response(content, mimetype="text/plain")


def _app(replica: Replica) -> Flask:
    """Create a Flask app with the routes and error handlers that the public and control services share."""
    app = Flask("node", static_folder=None)
    app.config["MAX_CONTENT_LENGTH"] = BODY_LIMIT_BYTES
    reject_browser_requests(app)
    add_kv_service(app, replica)

    @app.get("/ping")
    def ping() -> Response:
        return Response(status=204)

    @app.get("/status")
    def status() -> Response:
        try:
            return _json(200, encode(replica.status()))
        except Busy as busy:
            raise RequestRejected(503, str(busy)) from busy

    @app.errorhandler(RequestRejected)
    def rejected(error: RequestRejected) -> Response:
        return _json(error.status, encode({"error": str(error)}))

    @app.errorhandler(ValidationError)
    def invalid(error: ValidationError) -> Response:
        return _json(400, encode({"error": first_problem(error)}))

    @app.errorhandler(HTTPException)
    def http_error(error: HTTPException) -> Response:
        return _json(error.code or 500, encode({"error": f"{error.name}: {request.method} {request.path}"}))

    return app


def _check_token(replica: Replica) -> None:
    presented = request.headers.get(TOKEN_HEADER, "")
    if not hmac.compare_digest(presented.encode(), replica.token.encode()):
        raise RequestRejected(403, f"{request.path} requires the cluster's token in the header {TOKEN_HEADER}")


def _provisioned_parts(replica: Replica) -> RunningParts:
    if (running := replica.running) is None:
        raise RequestRejected(503, f"{replica.id} is not provisioned")
    return running


def _running_parts(replica: Replica, body: _JsonObject) -> RunningParts:
    """Return the parts that serve the run which a request names. Raises `RequestRejected` if there are none."""
    running = _provisioned_parts(replica)
    if _field(body, "run", str) != running.provision.run:
        raise RequestRejected(409, f"{replica.id} serves another run")
    return running


def _perform(replica: Replica, body: _JsonObject) -> bytes:
    """Execute the operation in the body of `POST /op`. Returns the encoded outcome."""
    operation = _operation(_field(body, "operation", dict))
    client, sequence = _field(body, "client", str), _field(body, "sequence", int)
    timeout_seconds = body.get("timeout_seconds")
    if isinstance(timeout_seconds, bool) or not isinstance(timeout_seconds, (int, float)) or timeout_seconds <= 0:
        raise RequestRejected(400, "timeout_seconds must be a number above 0")
    if _too_deep(operation["value"], NESTING_LIMIT):
        raise RequestRejected(400, f"the operation's value is nested more than {NESTING_LIMIT} levels deep")
    running = _running_parts(replica, body)
    problem = running.machine.problem(operation)
    if problem is not None:
        raise RequestRejected(400, problem)
    try:
        return running.runtime.perform(client, sequence, operation, timeout_seconds)
    except Busy as busy:
        raise RequestRejected(503, f"{replica.id} is too busy: {busy}") from busy


def _change_members(replica: Replica, change: MembershipRequest) -> bytes:
    """Ask the protocol to add or remove a replica. Returns the encoded outcome."""
    running = _provisioned_parts(replica)
    if not running.runtime.protocol.changes_members:
        raise RequestRejected(400, f"the members of {running.provision.protocol} can't change")
    if change.replica not in running.provision.replicas:
        raise RequestRejected(
            400, f"{change.replica} is not among the replicas {', '.join(running.provision.replicas)}"
        )
    try:
        operation = Operation(f=change.f, key=change.replica, value=None)
        return running.runtime.change_members(operation, change.timeout_seconds)
    except Busy as busy:
        raise RequestRejected(503, f"{replica.id} is too busy: {busy}") from busy


def _deliver(replica: Replica, body: _JsonObject) -> None:
    """Put the messages in the body of `POST /messages` into the mailbox."""
    messages = _field(body, "messages", list)
    if not all(isinstance(message, dict) for message in messages):
        raise RequestRejected(400, "every message must be a JSON object")
    sender, receiver = _field(body, "from", str), _field(body, "to", str)
    running = _running_parts(replica, body)
    if receiver != replica.id or sender not in running.provision.peers:
        raise RequestRejected(409, f"{replica.id} does not accept messages from {sender!r} to {receiver!r}")
    replica.message_log.add_received(sender, request.get_data())  # before a handler can react to the messages
    try:
        running.runtime.deliver(sender, messages)
    except Busy as busy:
        raise RequestRejected(503, f"{replica.id} is too busy: {busy}") from busy


def _body_object() -> _JsonObject:
    """Parse the request's body, which must be a JSON object without NaN or infinite numbers."""
    try:
        body = json.loads(request.get_data(), parse_constant=_no_constant, parse_float=_finite)
    except (ValueError, RecursionError) as error:
        raise RequestRejected(400, f"the body is not JSON: {error}") from error
    if not isinstance(body, dict):
        raise RequestRejected(400, "the body must be a JSON object")
    return body


def _no_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not a JSON value")


def _finite(text: str) -> float:
    number = float(text)
    if not math.isfinite(number):
        raise ValueError(f"{text} is too large a number")
    return number


def _field(body: _JsonObject, name: str, kind: type[Any]) -> Any:
    value = body.get(name)
    if not isinstance(value, kind) or isinstance(value, bool):
        raise RequestRejected(400, f"the body needs {name!r}, {_KINDS[kind]}")
    return value


_KINDS = {str: "a string", int: "an integer", list: "a list", dict: "an object"}


def _operation(given: _JsonObject) -> Operation:
    if set(given) != {"f", "key", "value"} or not isinstance(given["f"], str) or not isinstance(given["key"], str):
        raise RequestRejected(
            400, "an operation must have exactly the fields 'f' (a string), 'key' (a string) and 'value'"
        )
    return Operation(f=given["f"], key=given["key"], value=given["value"])


def _too_deep(value: Any, limit: int) -> bool:
    """Return whether `value` is nested deeper than `limit`. Encoding a very deeply nested value would crash the replica."""
    if not isinstance(value, dict | list):
        return False
    parts = value.values() if isinstance(value, dict) else value
    return limit == 0 or any(_too_deep(part, limit - 1) for part in parts)


def _json(status: int, body: bytes) -> Response:
    return Response(body, status, mimetype="application/json")
