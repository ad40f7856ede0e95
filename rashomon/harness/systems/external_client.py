"""The client of an external system. It forwards operations over a Unix socket to the process that runs the user's class."""

from __future__ import annotations

import os
import socket
import uuid
import zlib
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from rashomon.checking.history.events import NEW_RESPONSE, RESPONSE, SERVER_ROLE, encode_line, parse_line
from rashomon.checking.history.new_responses import OutcomeOfDelete, PresumedOutcome
from rashomon.checking.history.operation_errors import BACKLOG_FULL, ENDED, OVERRUN
from rashomon.checking.history.operations import TRANSACTION
from rashomon.checking.history.response_patterns import as_text, may_be_value
from rashomon.checking.history.server_roles import OutcomeWithRole
from rashomon.common.files import short_socket_path
from rashomon.faults.traits import OptionsByName
from rashomon.harness.systems.client import Client, RequestId
from rashomon.harness.systems.executables.http_operations import STEP, base64_of
from rashomon.harness.systems.http.observed import ObservedResponse
from rashomon.harness.workloads import workloads_with_operation
from rashomon.harness.workloads.workload import Workload
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome
from rashomon.secrets.redact import learn_issued, redact

_GRACE_SECONDS = 0.2
_TIMEOUT_FACTOR = 1.5
"""The harness waits for a response from the user's client for this multiple of the operation's timeout, or for the
timeout plus `_GRACE_SECONDS` if that is longer. This lets the client library report its own timeout error, which is
more informative.
"""
_SEARCH_SECONDS = 10.0
"""The time limit for searching the client process for state that is shared between clients."""
_MAX_ERROR_LENGTH = 300
"""Error messages are truncated to this length."""
_CHUNK_BYTES = 2**16


class OperationFormat:
    """Converts operations to requests for the client process, and its responses to outcomes.

    `run` identifies the run, so that its request IDs and values differ from those of earlier runs.
    """

    def __init__(self, key_prefix: str, run: str) -> None:
        self._key_prefix = key_prefix
        self._run = run
        self._run_suffix = run and f"-{zlib.crc32(run.encode()):08x}"

    def request(self, operation: Operation, request: RequestId) -> dict[str, Any]:
        request_id = str(uuid.uuid5(uuid.NAMESPACE_OID, f"{self._run} {request.client} {request.sequence}"))
        if operation["f"] == TRANSACTION:
            steps = [[f, self._key_prefix + key, value] for f, key, value in operation["value"]]
            return {"f": TRANSACTION, "value": steps, "request_id": request_id}
        for workload in _workloads_of(operation):
            operation = workload.with_run_suffix(operation, self._run_suffix)
        return {**operation, "key": self._key_prefix + operation["key"], "request_id": request_id}

    def outcome(self, operation: Operation, response: Mapping[str, Any]) -> Outcome:
        if "ok" in response and operation["f"] == TRANSACTION:
            steps = [[f, key.removeprefix(self._key_prefix), value] for f, key, value in response["ok"]]
            if SERVER_ROLE not in response:
                return Outcome.ok(steps)
            outcome = OutcomeWithRole("ok", steps)
            outcome.server_role = response[SERVER_ROLE]
            return outcome
        if "ok" in response:
            result = response["ok"]
            for workload in _workloads_of(operation):
                result = workload.without_run_suffix(operation, result, self._run_suffix)
            if NEW_RESPONSE in response:
                return _presumed(operation, result, **response[NEW_RESPONSE])
            return _of_delete(result, **response[RESPONSE]) if RESPONSE in response else Outcome.ok(result)
        return Outcome.fail(response["fail"]) if "fail" in response else Outcome.info(response["info"])


def _presumed(operation: Operation, result: Any, read_as: str, **fields: Any) -> PresumedOutcome:
    response = ObservedResponse("", **fields)
    arguments = operation["value"] if operation["f"] == "cas" else [operation.get("value")]
    values = [as_text(value) for value in (*arguments, result) if may_be_value(value, response.key)]
    form = response.form(values, [base64_of(value) for value in values])
    outcome = PresumedOutcome("ok", result)
    outcome.response = {"text": str(response), "status": form.status, "like": form.like, "read_as": read_as}
    return outcome


def _of_delete(result: Any, found_nothing: bool, **fields: Any) -> OutcomeOfDelete:
    outcome = OutcomeOfDelete("ok", result)
    outcome.text = str(ObservedResponse("", **fields))
    outcome.found_nothing = found_nothing
    return outcome


def _workloads_of(operation: Operation) -> Sequence[type[Workload]]:
    """Return the workloads that may have sent an operation. The first search is slow, because it imports all of them."""
    return () if operation["f"] == STEP else workloads_with_operation(operation["f"])


class ExternalClient(Client):
    """A proxy for one instance of the user's client class, which runs in a separate process (`executables/clients.py`)."""

    def __init__(self, path: Path, key_prefix: str = "", options: OptionsByName | None = None, run: str = "") -> None:
        """`options` are added to the options of the client class. Unlike those, they appear in no command line."""
        self._format = OperationFormat(key_prefix, run)
        self._options = {**(options or {})}
        self._socket = socket.socket(socket.AF_UNIX)
        self._path = path
        self._has_timed_out = False

    def open(self, address: str, timeout_seconds: float) -> None:
        self._response_timeout_seconds = response_seconds(timeout_seconds)
        self._connect_to_process(self._response_timeout_seconds)
        self._request_result({"connect": [address, timeout_seconds], "options": self._options})

    def shared(self) -> list[str]:
        """Return the names of variables that all client instances share and that hold keys or values of operations.

        This method opens its own connection to the client process, so do not call `open` first.
        """
        self._connect_to_process(_SEARCH_SECONDS)
        names: list[str] = self._request({"shared": True}).get("ok", [])
        return names

    def _connect_to_process(self, timeout_seconds: float) -> None:
        self._socket.settimeout(timeout_seconds)
        try:
            with short_socket_path(self._path) as path:
                self._socket.connect(path)
        except (ConnectionRefusedError, FileNotFoundError) as error:
            raise ConnectionError(ENDED) from error
        except (BlockingIOError, TimeoutError) as error:
            raise BlockingIOError(BACKLOG_FULL) from error

    def invoke(self, operation: Operation, request: RequestId) -> Outcome:
        if operation["f"] == TRANSACTION:  # after an error, the client has to reconnect first
            self._socket.settimeout(2 * self._response_timeout_seconds)
        return self._format.outcome(operation, self._request(self._format.request(operation, request)))

    def role(self) -> Any:
        """Return the result of the client class's `role` method, or None if it has no such method.

        Raises `OSError` if the replica does not respond.
        """
        return self._request_result({"role": True})

    def members(self) -> list[str]:
        """Return the current members, from the client class's `members` method. Raises `OSError` if the replica does
        not respond.
        """
        return [str(name) for name in self._request_result({"members": True})]

    def call_with_replica(self, method: str, replica: str) -> None:
        """Call a method of the class that takes a replica's name, such as `join`. Raises `OSError` if it fails."""
        self._request_result({"change": [method, replica]})

    def _request_result(self, request: Mapping[str, Any]) -> Any:
        response = self._request(request)
        if "ok" not in response:
            raise ConnectionError(next(iter(response.values())))
        return response["ok"]

    def close(self) -> None:
        self._socket.close()

    def _request(self, request: Mapping[str, Any]) -> dict[str, Any]:
        if self._has_timed_out:  # the late response would pass for the response to this request
            raise TimeoutError(OVERRUN)
        try:
            self._send_line(request)
            line = self._receive_line()
        except TimeoutError as error:
            self._has_timed_out = True
            raise TimeoutError(OVERRUN) from error
        except ConnectionError as error:  # it would look like a replica's reset
            raise ConnectionError(ENDED) from error
        return parse_response(line)

    def _send_line(self, message: object) -> None:
        line = encode_line(message) + b"\n"
        written = os.write(self._socket.fileno(), line)  # `sendall` would first poll, although the buffer is empty
        if written < len(line):
            self._socket.sendall(line[written:])

    def _receive_line(self) -> bytes:
        """Return the response to the last message. The process sends nothing else."""
        chunks = []
        while chunk := self._socket.recv(_CHUNK_BYTES):
            chunks.append(chunk)
            if chunk.endswith(b"\n"):
                return b"".join(chunks)
        raise ConnectionError(ENDED)


def response_seconds(timeout_seconds: float) -> float:
    """Return how long the harness waits for the client process, if operations have the given timeout."""
    return max(timeout_seconds + _GRACE_SECONDS, timeout_seconds * _TIMEOUT_FACTOR)


def parse_response(line: bytes) -> dict[str, Any]:
    """Parse a response of the client process. An error message is redacted and truncated."""
    response: dict[str, Any] = parse_line(line)
    if len(response) == 1 and "ok" in response:
        return response
    learn_issued(response.pop("secrets", ()))
    return {
        key: value if key in ("ok", NEW_RESPONSE, RESPONSE, SERVER_ROLE) else redact(value)[:_MAX_ERROR_LENGTH]
        for key, value in response.items()
    }
