"""The controller: a background process that injects and heals the faults of `rashomon fault` and `rashomon heal`.

A fault needs state that no single command could keep: the claims of overlapping faults, the command line that restarts a
killed replica, the connection to the packet forwarder. The controller therefore holds the cluster's objects, and executes
one request at a time. `rashomon.harness.clusters.detached.controller_client` starts it and describes the messages.

    cluster      the controller starts           it exits, and takes with it
    local        with `rashomon up`              the cluster, on `rashomon down`
    containers   with the first fault            only its faults, on `rashomon down`, on the next run, or when the
                                                 containers are removed or replaced
"""

from __future__ import annotations

import importlib
import json
import os
import signal
import socket
import sys
import threading
import traceback
from collections.abc import Mapping
from contextlib import AbstractContextManager, ExitStack, closing, suppress
from typing import Any

from rashomon.checking.history.events import HistoryWriter
from rashomon.common.errors import EXIT_RUN_FAILED, RashomonError
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.common.files import short_socket_path, write_atomically
from rashomon.faults.cluster import ClusterError, NetworkError
from rashomon.harness.clusters.capabilities import require_namespaces
from rashomon.harness.clusters.detached.controlled import ControlledCluster, start_controlled
from rashomon.harness.clusters.detached.controller_client import (
    SOCKET,
    STATE,
    FaultState,
    FaultSummary,
    read_message,
    write_message,
)
from rashomon.harness.engine.live_cluster import InjectedFault, LiveCluster
from rashomon.harness.sources import short_name
from rashomon.harness.systems.by_name import make_system

_WATCH_SECONDS = 1.0
"""The time between two checks of whether the cluster still exists."""
_REQUEST_SECONDS = 30.0
"""How long to wait for the request of a command that has connected."""


class Controller:
    """Serves the requests for one cluster."""

    def __init__(self, controlled: ControlledCluster, resources: ExitStack) -> None:
        """Start listening. The socket and the history are closed together with `resources`."""
        self._controlled = controlled
        self._directory = controlled.record.data
        history = resources.enter_context(closing(HistoryWriter(self._directory / "faults.jsonl")))
        self._cluster = LiveCluster.of(controlled.cluster, history)
        self._listener = resources.enter_context(socket.socket(socket.AF_UNIX))
        with short_socket_path(self._directory / SOCKET) as path:
            self._listener.bind(path)
        (self._directory / SOCKET).chmod(0o600)
        self._listener.listen()
        self._listener.settimeout(_WATCH_SECONDS)
        self._is_stopping = False

    def stop(self) -> None:
        """Make `serve` return after the current request. This is safe to call from a signal handler."""
        self._is_stopping = True

    def serve(self) -> None:
        """Execute requests until `stop` is called or the cluster is lost."""
        while self._is_needed():
            with suppress(TimeoutError), self._listener.accept()[0] as connection:
                if self._is_needed():
                    self._serve_connection(connection)
        self._listener.close()
        if self._controlled.outlives_controller and self._cluster.active_faults() and not self._controlled.is_lost():
            self._respond_to({"heal": None})

    def _is_needed(self) -> bool:
        return not self._is_stopping and not self._controlled.is_lost()

    def _serve_connection(self, connection: socket.socket) -> None:
        connection.settimeout(_REQUEST_SECONDS)
        write_message(connection, {})
        if (request := read_message(connection)) is not None:
            write_message(connection, self._respond_to(request))

    def _respond_to(self, request: Mapping[str, Any]) -> dict[str, Any]:
        try:
            with self._controlled.in_use():
                try:
                    return {"result": [_summarize(fault) for fault in self._execute(request)]}
                finally:
                    self._save_state()
        except (Exception, SystemExit) as error:  # a user's fault class must not end the controller
            return _error_response(error)

    def _execute(self, request: Mapping[str, Any]) -> list[InjectedFault]:
        if "inject" in request:
            _prepare_import(request["inject"], request["import_path"])
            return [self._cluster.inject(request["inject"], **request["options"])]
        return self._cluster.heal_all() if request["heal"] is None else [self._cluster.heal(request["heal"])]

    def _save_state(self) -> None:
        faults = [_summarize(fault) for fault in self._cluster.active_faults()]
        state: FaultState = {"faults": faults, "isolated": self._cluster.isolated()}
        write_atomically(self._directory / STATE, json.dumps(state))


def _prepare_import(fault: str, import_path: list[str]) -> None:
    """Make the next import of a user's fault class find the code that the command found, even if it has been edited."""
    sys.path[:] = dict.fromkeys([*import_path, *sys.path])
    importlib.invalidate_caches()
    module, is_class_path, _ = fault.partition(":")
    if is_class_path and module.partition(".")[0] != "rashomon":
        sys.modules.pop(module, None)


def _summarize(fault: InjectedFault) -> FaultSummary:
    return {
        "number": fault.number,
        "name": fault.name,
        "targets": list(fault.targets),
        "description": fault.description,
        "effective": fault.evidence.effective,
        "evidence": fault.evidence.detail,
        "stops_targets": bool(recorded_fault_traits(fault.name).target_state),
    }


def _error_response(error: BaseException) -> dict[str, Any]:
    if isinstance(error, RashomonError):
        return {"error": str(error), "exit_code": error.exit_code}
    if isinstance(error, ClusterError | NetworkError | OSError):
        return {"error": str(error), "exit_code": EXIT_RUN_FAILED}
    return {"traceback": "".join(traceback.format_exception(error))}


def _open_cluster(request: Mapping[str, Any]) -> AbstractContextManager[ControlledCluster]:
    """Return the cluster that a start request describes. Without a system, that is the containers that are running."""
    if "system" in request:
        system = make_system(request["system"])
        require_namespaces(system, short_name(request["system"]))
        return start_controlled(request["kind"], request["replicas"], system)
    from rashomon.harness.clusters.detached.controlled_containers import (
        control_containers,  # the Docker SDK is slow to import
    )

    return control_containers()


def _abort_with_starter(starter: socket.socket, started: threading.Event) -> None:
    """Interrupt the main thread if the command that starts the controller goes away before the start is complete."""
    read_message(starter)
    if not started.is_set():
        signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGTERM)


def main() -> None:
    if os.fork():  # the command that started this process must not remain its parent
        os._exit(0)
    starter = socket.socket(fileno=int(sys.argv[1]))
    started = threading.Event()
    starter.set_inheritable(False)
    if (request := read_message(starter)) is None:
        return
    # Replicas inherit the environment, and must see the user's PYTHONPATH instead of the one that started this process.
    del os.environ["PYTHONPATH"]
    if request["python_path"] is not None:
        os.environ["PYTHONPATH"] = request["python_path"]
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    threading.Thread(target=_abort_with_starter, args=(starter, started), daemon=True).start()
    try:
        with _open_cluster(request) as controlled, ExitStack() as resources:
            controller = Controller(controlled, resources)
            signal.signal(signal.SIGTERM, lambda number, frame: controller.stop())
            started.set()
            write_message(starter, {"result": None})
            controller.serve()
    except (Exception, KeyboardInterrupt) as error:
        started.set()
        write_message(starter, _error_response(error))


if __name__ == "__main__":
    main()
