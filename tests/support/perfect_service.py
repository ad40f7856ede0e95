"""A correct service whose replicas respond badly. The history that the harness records must match what was executed.

All replicas use the `Store`, a single dictionary behind a lock in the test process. The store executes each request
once and records every execution. The replicas are processes that misbehave in a quarter of their responses (see
`MISBEHAVIOURS`).

    with Store() as store:
        ...                                     # a run of the system `tests.support.perfect_service:PerfectService`
        disagreements(history, store.executions)    # must be empty, directly after the run
"""

from __future__ import annotations

import contextlib
import json
import random
import socket
import struct
import sys
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from multiprocessing.connection import Client as connect
from multiprocessing.connection import Connection, Listener
from socketserver import StreamRequestHandler, ThreadingTCPServer
from typing import Any, NamedTuple, Self

from pydantic import Field

from rashomon.checking.history.events import Event
from rashomon.harness.systems.builtin_replicas import HttpClient
from rashomon.harness.systems.client import Client, RequestId
from rashomon.harness.systems.system import Place, System, SystemOptions
from rashomon.node.machine import Operation
from rashomon.node.machines.kv import json_equal
from rashomon.node.protocol import Outcome

MISBEHAVIOURS = {
    "refuse": 4,  # says that it did not execute, which is true
    "refuse with 503": 2,
    "late": 3,
    "execute late": 2,  # the client may have given up
    "close before": 1.5,  # closes the connection without executing
    "close after": 1.5,
    "reset before": 1.5,
    "reset after": 1.5,
    "cut": 3,  # closes the connection in the middle of the response
    "cut chunk": 1,
    "answer and close": 4,
    "status 500": 1.5,
    "redirect": 1,
    "empty": 1,
    "garbage": 1,
    "twice": 2,  # sends the response again, immediately or a little later
    "previous first": 2,  # repeats the previous response before it sends the current response
}
"""The ways in which a replica can misbehave, each with its probability in percent."""


class Execution(NamedTuple):
    client: str
    sequence: int
    operation: dict[str, Any]
    result: Any
    time: int
    """Nanoseconds, on the clock of the machine that never goes back."""


class Store:
    """One dictionary, which all replicas use. It recognizes a repetition of a client's last request."""

    def __init__(self) -> None:
        self.executions: list[Execution] = []
        self._values: dict[str, Any] = {}
        self._last: dict[str, Execution] = {}
        self._lock = threading.Lock()
        self._listener = Listener(family="AF_UNIX", backlog=64)
        self.address = str(self._listener.address)
        self._closing = False
        self._thread = threading.Thread(target=self._accept, name="store", daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._closing = True
        connect(self.address).close()  # so that `accept` returns
        self._thread.join(5)
        self._listener.close()

    def _accept(self) -> None:
        while not self._closing:
            threading.Thread(target=self._serve, args=(self._listener.accept(),), daemon=True).start()

    def _serve(self, replica: Connection) -> None:
        with replica, contextlib.suppress(OSError, EOFError):
            while True:
                replica.send(self._execute(*replica.recv()))

    def _execute(self, client: str, sequence: int, operation: dict[str, Any]) -> dict[str, Any]:
        with self._lock:
            last = self._last.get(client)
            if last is None or last.sequence < sequence:
                result = self._apply(**operation)
                last = Execution(client, sequence, operation, result, time.monotonic_ns())
                self._last[client] = last
                self.executions.append(last)
            if last.sequence > sequence:
                return {"type": "info", "error": "the client has sent other requests since"}
            return {"type": "ok", "result": last.result}

    def _apply(self, f: str, key: str, value: Any) -> Any:
        if f == "read":
            return self._values.get(key)
        if f == "cas":
            expected, value = value
            if not json_equal(self._values.get(key), expected):  # in Python `True == 1`
                return False
        self._values[key] = value
        return True if f == "cas" else None


_first_sequences: dict[str, int] = {}
"""The sequence of the first operation of each process. The history doesn't have it."""


class NotingClient(HttpClient):
    def invoke(self, operation: Operation, request: RequestId) -> Outcome:
        _first_sequences.setdefault(request.client, request.sequence)
        return super().invoke(operation, request)


def disagreements(history: Iterable[Event], executions: Sequence[Execution]) -> list[str]:
    """Compare each operation of the history with the executions. Return a sentence for each disagreement."""
    executed = defaultdict(list)
    for execution in executions:
        executed[execution.client, execution.sequence].append(execution)
    invoked: dict[Any, Event] = {}
    numbers: Counter[Any] = Counter()
    found: list[str] = []
    begins: list[tuple[int, str]] = []
    """Upper bounds on the start time of the run, because no operation is executed before it is invoked."""
    completes: list[tuple[int, str]] = []
    """Lower bounds on the start time of the run, because an `ok` operation is executed before it completes."""
    for event in history:
        process = event.get("process")
        if not isinstance(process, int):
            continue
        if event["type"] == "invoke":
            invoked[process] = event
            continue
        call, number = invoked[process], _first_sequences[f"p{process}"] + numbers[process]
        numbers[process] += 1
        name = f"p{process}'s operation {number} ({call['f']} {call['key']} {call['value']}, {event['type']})"
        times = executed[f"p{process}", number]
        if len(times) > 1:
            found.append(f"{name} was executed {len(times)} times")
        if event["type"] == "fail" and times:
            found.append(f"{name} was executed")
        if event["type"] == "ok" and not times:
            found.append(f"{name} was never executed")
        for execution in times:
            if execution.operation != {part: call[part] for part in ("f", "key", "value")}:
                found.append(f"{name} was sent as {execution.operation}")
            if event["type"] == "ok" and event.get("result") != execution.result:
                found.append(f"{name} returned {event.get('result')!r}, but it was {execution.result!r}")
            begins.append((execution.time - call["time"], name))
            if event["type"] == "ok":
                completes.append((execution.time - event["time"], name))
    if begins and completes and min(begins)[0] < max(completes)[0]:
        found.append(f"{min(begins)[1]} or {max(completes)[1]} was executed outside its interval")
    return found


class PerfectOptions(SystemOptions):
    store: str = Field(default="", description="the address of the `Store`")
    seed: int = Field(default=0, description="draws the misbehaviours")


class PerfectService(System):
    Options = PerfectOptions
    options: PerfectOptions
    recognizes_repetitions = True

    def command(self, place: Place) -> Sequence[str]:
        seed = f"{self.options.seed}/{place.replica}"
        return [sys.executable, __file__, place.host, str(place.port), self.options.store, seed]

    def client(self) -> Client:
        return NotingClient("run")

    def begin_run(self, places: Sequence[Place], run: str, seed: int, timeout_seconds: float) -> None:
        _first_sequences.clear()


class _Replica(ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 64

    def __init__(self, host: str, port: int, store: str, seed: str) -> None:
        self.store = store
        self.rng = random.Random(seed)
        super().__init__((host, port), _Connection)


class _Connection(StreamRequestHandler):
    disable_nagle_algorithm = True
    server: _Replica
    previous = b""
    """The last response that was sent on this connection."""

    def handle(self) -> None:
        with contextlib.suppress(OSError, EOFError), connect(self.server.store) as self.store:
            while request := self.rfile.readline():
                length = 0
                while header := self.rfile.readline().strip().lower():
                    length = int(header.partition(b":")[2]) if header.startswith(b"content-length:") else length
                if request.startswith(b"GET"):
                    self._send(b"", b"200 OK")  # the harness checks whether the replica is up, or whether a fault works
                elif not self._respond(json.loads(self.rfile.read(length))):
                    return

    def _respond(self, body: dict[str, Any]) -> bool:
        """Respond to one operation, possibly misbehaving. Return whether to keep the connection open."""
        rng = self.server.rng
        ways = {"well": 100 - sum(MISBEHAVIOURS.values())} | MISBEHAVIOURS
        (way,) = rng.choices([*ways], [*ways.values()])
        if way == "execute late":
            time.sleep(rng.uniform(0.2, 1.2))
        if way == "reset before":
            self._reset()
        if way in ("reset before", "close before"):
            return False
        if way in ("refuse", "refuse with 503"):
            response = {"type": "fail", "error": "told to refuse"}
        else:
            self.store.send((body["client"], body["sequence"], body["operation"]))
            response = self.store.recv()
        self._deliver(json.dumps({"id": body["id"], **response}).encode(), way)
        return way not in ("close after", "reset after", "cut", "cut chunk", "answer and close", "garbage")

    def _deliver(self, content: bytes, way: str) -> None:
        """Send a response, or damage, delay or repeat it as `way` says."""
        rng = self.server.rng
        if way == "previous first" and self.previous:
            self.wfile.write(self.previous)
        self.previous = _response(b"200 OK", content)
        match way:
            case "refuse with 503":
                self._send(content, b"503 Service Unavailable")
            case "late":
                time.sleep(rng.uniform(0, 0.8))
                self._send(content)
            case "reset after":
                self._reset()
            case "cut":
                self.wfile.write(self.previous[: rng.randrange(len(self.previous))])
            case "cut chunk":
                head = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
                self.wfile.write(head + b"%x\r\n%s\r\n" % (len(content), content))
            case "answer and close":
                self._send(content)
                time.sleep(rng.choice([0, 0.001, 0.01]))
            case "status 500":
                self._send(b"oops", b"500 Internal Server Error")
            case "redirect":
                self._send(b"", b"307 Temporary Redirect\r\nLocation: /op")
            case "empty":
                self._send(b"")
            case "garbage":
                self.wfile.write(rng.randbytes(40))
            case "twice":
                self._send(content)
                time.sleep(rng.choice([0, 0.0005, 0.002, 0.01]))
                self._send(content)
            case "well" | "refuse" | "execute late" | "previous first":
                self._send(content)

    def _send(self, content: bytes, status: bytes = b"200 OK") -> None:
        self.wfile.write(_response(status, content))

    def _reset(self) -> None:
        """Let the connection end with a reset when it is closed."""
        self.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.connection.close()


def _response(status: bytes, content: bytes) -> bytes:
    return b"HTTP/1.1 %s\r\nContent-Length: %d\r\n\r\n%s" % (status, len(content), content)


if __name__ == "__main__":
    _Replica(sys.argv[1], int(sys.argv[2]), sys.argv[3], sys.argv[4]).serve_forever()
