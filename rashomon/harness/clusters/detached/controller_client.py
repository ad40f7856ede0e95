"""Starts the controller of a detached cluster, sends requests to it, and reads the faults that it reports.

The controller (`rashomon.harness.engine.controller`) is a background process that holds the cluster's Python objects, so
that a fault can outlive the command that injected it. It listens on a Unix socket in the cluster's private directory.
Each message is one line of JSON:

    command                                  controller
    connects                          -->
                                      <--    {}            when it is free; nothing has been requested before this
    {"inject": "kill", "options": {}} -->
                                      <--    {"result": ...}, or {"error": "...", "exit_code": 3}
"""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, TypedDict

from rashomon.common.errors import EXIT_BAD_INPUT, BadInput
from rashomon.common.files import python_path, short_socket_path
from rashomon.faults.cluster import ClusterError
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.process_ids import is_alive
from rashomon.harness.clusters.records import ClusterRecord, records

SOCKET, STATE = "controller.sock", "faults.json"
"""The names of the controller's files in the cluster's directory."""
_MODULE = "rashomon.harness.engine.controller"
_STOP_SECONDS = 90.0


class FaultSummary(TypedDict):
    """A fault and its latest measurement. See `rashomon.harness.engine.live_cluster.InjectedFault`."""

    number: int
    name: str
    targets: list[str]
    description: str
    effective: bool | None
    evidence: str
    stops_targets: bool
    """Whether the fault is in effect only while its targets are down or paused."""


class FaultState(TypedDict):
    """The state that a controller writes to a file after each request, so that `status` never has to wait for it."""

    faults: list[FaultSummary]
    isolated: list[str]
    """The replicas that the faults cut off from a majority."""


class NotDelivered(ClusterError):
    """Raised if the controller did not accept a request because it is exiting. The request may be sent again."""


def start_controller(request: Mapping[str, Any]) -> None:
    """Start a controller, and wait until its cluster is up. `request` describes the cluster.

    If this process is interrupted or killed meanwhile, the controller undoes the start and exits.
    """
    ours, theirs = socket.socketpair()
    with ours:
        with theirs:
            subprocess.run(  # returns once the controller has moved to the background
                [sys.executable, "-P", "-m", _MODULE, str(theirs.fileno())],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                env={**os.environ, "PYTHONPATH": python_path()},
                pass_fds=[theirs.fileno()],
                start_new_session=True,
                check=False,
            )
        try:
            _exchange(ours, {**request, "python_path": os.environ.get("PYTHONPATH")})
        except KeyboardInterrupt:
            ours.shutdown(socket.SHUT_WR)
            ours.settimeout(_STOP_SECONDS)
            read_message(ours)  # waits until the controller has stopped the replicas
            raise


def send_request(record: ClusterRecord, request: Mapping[str, Any]) -> Any:
    """Send a request to the cluster's controller, and return the result. Waits while another request is in progress."""
    with socket.socket(socket.AF_UNIX) as connection:
        with suppress(OSError), short_socket_path(record.data / SOCKET) as path:
            connection.connect(path)
        if read_message(connection) is None:
            raise NotDelivered("the cluster's controller process does not respond: run `rashomon down`")
        try:
            return _exchange(connection, request)
        except KeyboardInterrupt:
            raise KeyboardInterrupt("(the request continues in the background: see `rashomon status`)") from None


def _exchange(connection: socket.socket, request: Mapping[str, Any]) -> Any:
    write_message(connection, request)
    response = read_message(connection)
    if response is None:
        raise ClusterError("the cluster's controller process exited before it responded: see `rashomon status`")
    if "traceback" in response:
        raise RuntimeError(f"the controller process failed:\n{response['traceback']}")
    if "error" in response:
        raise (BadInput if response["exit_code"] == EXIT_BAD_INPUT else ClusterError)(response["error"])
    return response["result"]


def read_state(record: ClusterRecord | None) -> FaultState:
    """Return the faults that the cluster's controller has last reported. There are none without a record."""
    if record is not None:
        with suppress(OSError, ValueError):
            state: FaultState = json.loads((record.data / STATE).read_text("utf-8"))
            return state
    return {"faults": [], "isolated": []}


def container_controller() -> ClusterRecord | None:
    """Return the record of the controller of the containers, or None if no such controller is running."""
    for record in records():
        if record.traits.needs_docker and record.controller and is_alive(record.controller):
            return record
    return None


def stop_container_controller() -> None:
    """Make the controller of the containers heal its faults and exit, if there is such a controller."""
    if (record := container_controller()) and (controller := record.controller):
        with suppress(ProcessLookupError):
            os.kill(controller.pid, signal.SIGTERM)
        if not wait_until(lambda: not is_alive(controller), _STOP_SECONDS):
            raise ClusterError(
                f"the faults of `rashomon fault` were not healed within {_STOP_SECONDS:.0f} s: end their controller "
                f"with `kill -9 {controller.pid}`, and try again"
            )


def write_message(connection: socket.socket, message: Mapping[str, Any]) -> None:
    """Send a message. Nothing happens if the other side has closed the connection."""
    with suppress(OSError):
        connection.sendall(json.dumps(message).encode() + b"\n")


def read_message(connection: socket.socket) -> dict[str, Any] | None:
    """Receive a message. Returns None if the connection ends or times out first."""
    with suppress(OSError, ValueError), connection.makefile("rb") as stream:
        message: dict[str, Any] = json.loads(stream.readline())
        return message
    return None
