"""Executes long calls, such as runs on real clusters, in reused processes that start on demand.

    with closing(WorkerProcesses()) as workers:
        result = workers.call(function, Caller(report=print))     # executes `function(caller)` in another process

Unlike a call of a `LocalExecutor`, such a call can report while it lasts, and is asked to stop instead of being killed.
A process exits as soon as its parent does, and the guard of its cluster then stops the replicas.
"""

from __future__ import annotations

import os
import pickle
import queue
import subprocess
import sys
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from multiprocessing.connection import Connection, Pipe
from typing import Any, TypeVar, cast

from pebble import ProcessExpired

from rashomon.common.errors import RashomonError
from rashomon.search.executor import POLL_SECONDS, Caller, RemoteCallFailed, describe_error

# The import path is not in the environment, which the replicas inherit.
_PROGRAM = f"import sys; sys.path[:] = sys.argv[2:]; from {__name__} import serve; serve(int(sys.argv[1]))"
_STANDARD_ERROR = 2
_EXIT_SECONDS = 5.0

T = TypeVar("T")


class WorkerProcesses:
    """As many processes as calls have overlapped. `modules` is a directory to add to their import path."""

    def __init__(self, modules: str | None = None, environment: Mapping[str, str] | None = None) -> None:
        self._environment = environment
        self._import_path = [modules, *sys.path] if modules else [*sys.path]
        self._lock = threading.Lock()
        self._started: list[_WorkerProcess] = []
        self._idle: list[_WorkerProcess] = []

    def call(self, function: Callable[[Caller], T], caller: Caller) -> T:
        """Wait for the result of `function`. Raises its `RashomonError`, `RemoteCallFailed` or `ProcessExpired`."""
        worker = self._take()
        try:
            kind, value = worker.call(pickle.dumps(function), caller)
        except BaseException:
            worker.process.kill()
            raise
        with self._lock:
            self._idle.append(worker)
        if kind == "error":
            raise value
        return cast(T, value)

    def close(self) -> None:
        """End all processes. Those that are still in a call are killed."""
        with self._lock:
            started, idle = self._started, self._idle
            self._started = []
            self._idle = []
        for worker in idle:
            worker.send("exit")
        for worker in started:
            with suppress(subprocess.TimeoutExpired):
                worker.process.wait(_EXIT_SECONDS if worker in idle else 0)
            worker.process.kill()
            worker.process.wait()

    def _take(self) -> _WorkerProcess:
        with self._lock:
            while self._idle:
                if (worker := self._idle.pop()).process.poll() is None:
                    return worker
            self._started.append(_WorkerProcess(self._import_path, self._environment))
            return self._started[-1]


class _WorkerProcess:
    def __init__(self, import_path: list[str], environment: Mapping[str, str] | None) -> None:
        self._connection, theirs = Pipe()
        with theirs:
            self.process = subprocess.Popen(
                [sys.executable, "-c", _PROGRAM, str(theirs.fileno()), *import_path],
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=_STANDARD_ERROR,  # a user's code must not print into the document of --json
                pass_fds=[theirs.fileno()],
                start_new_session=True,  # only the parent receives Ctrl-C
            )

    def send(self, kind: str, value: object = None) -> None:
        with suppress(OSError):  # `call` notices that the process has died
            self._connection.send((kind, value))

    def call(self, function: bytes, caller: Caller) -> tuple[str, Any]:
        self.send("call", function)
        sent: set[str] = set()
        while True:
            for name in caller.stop_requests() - sent:
                self.send("stop", name)
                sent.add(name)
            try:
                if not self._connection.poll(POLL_SECONDS):
                    continue
                kind, value = self._connection.recv()
            except (EOFError, OSError):
                raise ProcessExpired("the worker process died", self.process.wait()) from None
            if kind != "report":
                return kind, value
            caller.report(value)


def serve(descriptor: int) -> None:
    """Execute the calls that arrive on a connection. This is the main function of a worker process."""
    os.set_inheritable(descriptor, False)
    connection = Connection(descriptor)
    calls: queue.SimpleQueue[tuple[bytes, Caller] | None] = queue.SimpleQueue()
    sending = threading.Lock()

    def send(kind: str, value: object) -> None:
        with sending, suppress(OSError):
            connection.send((kind, value))

    def receive() -> None:
        with suppress(EOFError, OSError):
            while True:
                kind, value = connection.recv()
                if kind == "call":
                    caller = Caller(partial(send, "report"))
                    calls.put((value, caller))
                elif kind == "stop":
                    caller.stop_events[value].set()
                else:
                    calls.put(None)
        os._exit(1)

    threading.Thread(target=receive, daemon=True).start()
    for function, caller in iter(calls.get, None):
        try:
            send("result", pickle.loads(function)(caller))
        except RashomonError as error:
            send("error", error)
        except Exception as error:
            send("error", RemoteCallFailed(describe_error(error)))
