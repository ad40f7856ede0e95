"""The `System` for the built-in replicas (`rashomon.node`), which can run any protocol with any state machine.

The harness manages each replica through its control port (`control_port.py`).
"""

from __future__ import annotations

import contextlib
import itertools
import json
import select
import socket
import sys
import time
from collections.abc import Iterable, Mapping, Sequence
from http.client import HTTPException, HTTPResponse, IncompleteRead
from typing import Any, Literal, Never
from urllib.parse import urlsplit

import requests
from requests.adapters import BaseAdapter

from rashomon.checking.history.functions import DELETE
from rashomon.checking.history.operation_errors import REFUSED, connect_failure, no_response
from rashomon.common.errors import root_cause_message
from rashomon.common.files import python_path
from rashomon.faults.cluster import ClockReading, ClusterError, Link, Ping, WipeResult
from rashomon.faults.parallel import in_parallel
from rashomon.faults.targets import Status
from rashomon.faults.traits import OptionsByName
from rashomon.harness.invariants.declaration import invariants_of
from rashomon.harness.systems.client import Client, RequestId
from rashomon.harness.systems.control_port import DeadlineSocket, read_status, send_control_request
from rashomon.harness.systems.place import PING_SECONDS, ClockOffset, Connect, Environment
from rashomon.harness.systems.system import Place, System, http_ping
from rashomon.harness.systems.traits import CaseDefaults, ReplicaTraits, SystemTraits
from rashomon.node.consistency import ConsistencyLevel
from rashomon.node.machine import Machine, Operation
from rashomon.node.machines import MACHINES
from rashomon.node.machines.kv import KeyValue
from rashomon.node.message_log import FILES as MESSAGE_LOG_FILES
from rashomon.node.protocol import Outcome, Protocol
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.registry import UnknownName
from rashomon.node.runtime import EXIT_BAD_INPUT, EXIT_CORRUPT, EXIT_JOURNAL_FAILED

_CALL_SECONDS = 10.0


_request_numbers = itertools.count(1)
"""The source of request IDs. All clients in this process share it, so that a response sent to the wrong client is
detected too.
"""


class BuiltinReplicas(System):
    """Replicas that run a built-in protocol or a user-defined `Protocol`."""

    clusters = ("local", "docker", "simulated")
    replica_traits = ReplicaTraits(
        begin_run_erases=True,
        harness_files=("acts.jsonl", "synced", "lock", "provision.json", *MESSAGE_LOG_FILES),
        # The journal is regularly compacted into a snapshot, and the action log has a size limit.
        most_stored_bytes=512 * 1024**2,
        harmless_exit_codes={
            EXIT_BAD_INPUT: "it could not use its port or its directory",
            EXIT_CORRUPT: "its journal was corrupted externally",
            EXIT_JOURNAL_FAILED: "its disk failed",
        },
    )

    def __init__(
        self, protocol: str, options: OptionsByName | None = None, machine: str = "kv", bugs: Sequence[str] = ()
    ) -> None:
        """Configure the replicas. `bugs` names the seeded bugs (`rashomon.node.bugs`) to enable on every replica.

        Raises `UnknownName` if `protocol` does not name a protocol.
        """
        self.protocol: type[Protocol] = PROTOCOLS[protocol]
        if not (isinstance(self.protocol, type) and issubclass(self.protocol, Protocol)):
            raise UnknownName(f"{protocol!r} is neither a Protocol nor a System")
        self.Options = self.protocol.Options
        self.roles = self.protocol.roles
        self.leader_role = self.protocol.leader_role
        self.changes_members = self.protocol.changes_members
        self.recognizes_repetitions = self.protocol.recognizes_repetitions
        self.name = protocol
        self._settings = {
            "protocol": PROTOCOLS.portable_name(protocol),
            "options": dict(options or {}),
            "bugs": list(bugs),
            "machine": MACHINES.portable_name(machine),
        }
        self.class_names = [PROTOCOLS.portable_name(protocol), MACHINES.portable_name(machine), *bugs]
        """The names of the classes that a replica loads."""
        self.records_actions = False
        """Whether each replica writes an action log for the invariant checker. Set this before a run begins."""
        self._provisioning_by_replica: dict[str, dict[str, Any]] = {}
        """For each replica, the body of the `/control/provision` request that configured it for the current run."""
        self._run: str | None = None

    @property
    def traits(self) -> SystemTraits:
        return SystemTraits(
            known_parts=self.protocol.known_parts,
            needs_state_machine=True,
            network_namespaces="optional",
            has_clocks=True,
            records_syncs=True,
            can_restore_members=self.changes_members,
            sends_data_in_responses=False,
            replicas_may_stay_away=self.protocol.may_stay_away,
        )

    @property
    def case_defaults(self) -> CaseDefaults:
        # A user's protocol has to list `delete` in `machines`, because it may handle each function by its name.
        is_known = self.name in PROTOCOLS.paths or self.protocol.machines is not None
        can_delete = is_known and not self.unsupported_reason(KeyValue, [DELETE])
        return CaseDefaults(can_delete=can_delete, takes_odd_values=True)

    @property
    def has_own_client(self) -> bool:
        return False

    @property
    def title_for_people(self) -> str:
        return self.name

    def enable_action_log(self) -> None:
        invariants_of(self.protocol)  # rejects a wrong declaration now instead of after the run
        self.records_actions = True

    def unsupported_reason(self, machine: type[Machine], functions: Iterable[str] = ()) -> str | None:
        return self.protocol.unsupported_reason(machine, functions)

    def isolation_level(self, options: OptionsByName) -> str:
        level = ConsistencyLevel.parse(self.protocol.consistency)
        is_strict = level in (ConsistencyLevel.LINEARIZABLE, ConsistencyLevel.STRICTLY_SERIALIZABLE)
        return "strict-serializable" if is_strict else ""

    def stale_seconds(self, options: OptionsByName) -> float:
        return self.protocol.stale_seconds(self.protocol.Options.model_validate(options))

    def command(self, place: Place) -> Sequence[str]:
        ports = ["--port", str(place.port), "--control-port", str(place.control_port)]
        where = ["--id", place.replica, "--host", place.host, *ports, "--data", str(place.folder)]
        return [
            sys.executable,
            "-m",
            "rashomon.node",
            *where,
            "--record-syncs",
            *(["--exit-with-stdin"] if place.ends_with_stdin else []),
        ]

    def environment(self, place: Place) -> Environment:
        return {"RASHOMON_TOKEN": place.token, "PYTHONPATH": python_path()}

    def client(self) -> Client:
        return self.client_over(socket.create_connection)

    def client_over(self, connect: Connect) -> Client:
        if self._run is None:
            raise ClusterError("cannot create a client because no run has begun on the replicas")
        return HttpClient(self._run, connect)

    def ping(self, address: str, timeout_seconds: float) -> None:
        http_ping(address, "/ping", timeout_seconds)

    def is_ready(self, place: Place) -> bool:
        """Return whether the replica is ready. Before the first run, it only has to respond to a ping. During a run, it
        must report the run's name in its status, which a restarted replica first has to load from disk.
        """
        if self._run is not None:
            return (self.status(place) or {}).get("run") == self._run
        try:
            return send_control_request(place, "/ping", PING_SECONDS)[0] < 400
        except (OSError, HTTPException):
            return False

    def status(self, place: Place) -> Status | None:
        """Return the replica's status (see `rashomon.node.protocol.Status`), or None if the replica does not respond."""
        return read_status(place)

    def begin_run(self, places: Sequence[Place], run: str, seed: int, timeout_seconds: float) -> None:
        """Erase each replica's data, and start the protocol and the state machine on it."""
        self._run = None
        self._prepare_provisioning(places, run, seed)
        in_parallel(lambda place: self._provision(place, timeout_seconds), places)
        self._run = run

    def continue_run(self, places: Sequence[Place], provision: Mapping[str, Any]) -> None:
        """Take over replicas that are already running, and keep their data. `provision` is a replica's saved
        configuration (`rashomon.node.replica.Provision`).
        """
        self.parts = provision["parts"]
        self.records_actions = provision["acts"]
        self._prepare_provisioning(places, provision["run"], provision["seed"])
        self._run = provision["run"]

    def _prepare_provisioning(self, places: Sequence[Place], run: str, seed: int) -> None:
        replicas = [place.replica for place in places]
        for place in places:
            peers = {peer: f"http://{address}" for peer, address in place.peers.items()}
            self._provisioning_by_replica[place.replica] = {
                **self._settings,
                "acts": self.records_actions,
                "run": run,
                "seed": seed,
                "replicas": replicas,
                "peers": peers,
                **({"parts": dict(self.parts)} if self.parts else {}),
            }

    def erase(self, place: Place) -> WipeResult:
        """Make the replica erase its data and then continue in the current run.

        If the protocol supports membership changes, the replica restarts as a non-member. It has forgotten its
        promises, so it must join again before it counts toward a majority.
        """
        before = self._journal_bytes(place)
        if self.changes_members:
            self._provisioning_by_replica[place.replica]["newcomer"] = True
        self._provision(place, _CALL_SECONDS)
        after = self._journal_bytes(place)
        if after is None:
            raise ClusterError(
                f"{place.replica} did not report the size of its journal after it was wiped: see its log",
                replica=place.replica,
            )
        return WipeResult(before, after)

    def ping_peer(self, place: Place, peer: str, timeout_seconds: float) -> Ping:
        link = Link(place.replica, peer)
        began = time.monotonic()
        body = {"peer": peer, "timeout_seconds": timeout_seconds}
        try:
            value = json.loads(self._post(place, "ping", body, timeout_seconds + PING_SECONDS))
            return Ping(link, value["outcome"], float(value["seconds"]), str(value.get("detail", "")))
        except (ClusterError, ValueError, KeyError, TypeError) as error:
            return Ping(link, "unprobed", time.monotonic() - began, f"the request to {place.replica} failed: {error}")

    def start_message_log(self, place: Place) -> ClockOffset:
        sent_ns = time.monotonic_ns()
        try:
            replica_ns = int(json.loads(self._post(place, "log-messages", {}, _CALL_SECONDS))["time"])
        except (ValueError, KeyError, TypeError) as error:
            raise ClusterError(f"{place.replica} did not report its clock", replica=place.replica) from error
        received_ns = time.monotonic_ns()
        if sent_ns <= replica_ns <= received_ns:  # the same clock
            return ClockOffset()
        return ClockOffset(replica_ns - (sent_ns + received_ns) // 2, (received_ns - sent_ns) // 2)

    def read_message_log(self, place: Place) -> bytes:
        return self._post(place, "logged-messages", {}, _CALL_SECONDS)

    def set_clock(self, place: Place, offset_seconds: float, rate: float) -> None:
        self._post(place, "clock", {"offset_seconds": offset_seconds, "rate": rate}, _CALL_SECONDS)

    def clock(self, place: Place) -> ClockReading | None:
        sent_at = time.monotonic()
        status = self.status(place) or {}
        received_at = time.monotonic()
        clock_seconds = status.get("host", {}).get("clock_seconds")
        return (
            None
            if clock_seconds is None
            else ClockReading((sent_at + received_at) / 2, float(clock_seconds), received_at - sent_at)
        )

    def change_members(
        self, place: Place, f: Literal["join", "leave"], other: Place, timeout_seconds: float
    ) -> Outcome:
        body = {"f": f, "replica": other.replica, "timeout_seconds": timeout_seconds}
        try:
            response = json.loads(self._post(place, "members", body, timeout_seconds + PING_SECONDS))
            return Outcome(response["type"], response.get("result"), response.get("error"), response.get("leader"))
        except (ClusterError, ValueError, KeyError, TypeError) as error:
            return Outcome.info(str(error))

    def _provision(self, place: Place, timeout_seconds: float) -> None:
        self._post(place, "provision", self._provisioning_by_replica[place.replica], max(1.0, timeout_seconds))

    def _journal_bytes(self, place: Place) -> int | None:
        size = (self.status(place) or {}).get("host", {}).get("journal_bytes")
        return size if isinstance(size, int) else None

    def _post(self, place: Place, path: str, body: Mapping[str, Any], timeout_seconds: float) -> bytes:
        """Send a request to the replica's control port. Raises `ClusterError` if there is no response or the replica
        rejects the request.
        """
        try:
            code, content = send_control_request(place, f"/control/{path}", timeout_seconds, body)
        except (OSError, HTTPException) as error:
            raise ClusterError(
                f"{place.replica} did not respond to /control/{path}: {root_cause_message(error)}",
                replica=place.replica,
            ) from error
        if code >= 400:
            reason = _rejection_reason(code, content)
            raise ClusterError(f"{place.replica} rejected /control/{path}: {reason}", replica=place.replica)
        return content


def _rejection_reason(code: int, content: bytes) -> str:
    with contextlib.suppress(ValueError, AttributeError):
        error = json.loads(content).get("error")
        if error:
            return str(error)
    return f"status {code}"


# The client of the built-in replicas. It sends one HTTP request per operation, without retries.
#
#     event                                               outcome
#     the replica responds                                the outcome stated in the response
#     connection refused                                  fail, because nothing was sent
#     timeout, broken connection, malformed response      info, because the operation may have been executed
#     response to a different request                     info, regardless of its content
#
# Each request has a unique ID, which the response repeats. Without it, a single duplicated response would make every
# later request on the connection receive the response to the previous request. The client name and sequence number cannot
# serve as this ID, because they stay the same when an operation is retried.


class HttpClient(Client):
    """Sends operations as `POST /op` (docs/reference/http.md), over a connection that is kept alive."""

    def __init__(self, run: str, connect: Connect = socket.create_connection) -> None:
        self.run = run
        """The name of the run. Replicas reject operations that belong to other runs."""
        self._timeout_seconds = 0.0
        self._session = requests.Session()
        self._session.trust_env = False
        self._session.mount("http://", OnceAdapter(connect))

    def open(self, address: str, timeout_seconds: float) -> None:
        """Prepare the request without connecting. `invoke` connects, and distinguishes a refused connection from a
        broken connection.
        """
        self._timeout_seconds = timeout_seconds
        # Prepared once, which saves most of the work that `requests` does for each request.
        self._request = self._session.prepare_request(
            requests.Request("POST", f"http://{address}/op", headers={"Content-Type": "application/json"})
        )

    def invoke(self, operation: Operation, request: RequestId) -> Outcome:
        """Send the operation. This takes at most `timeout_seconds`, or twice that time if a connection has to be opened
        first.
        """
        message = self._request
        number = next(_request_numbers)
        message.body = _encode(
            {
                "id": number,
                "run": self.run,
                "client": request.client,
                "sequence": request.sequence,
                "operation": operation,
                "timeout_seconds": self._timeout_seconds,
            }
        ).encode()
        message.headers["Content-Length"] = str(len(message.body))
        try:
            response = self._session.send(message, timeout=self._timeout_seconds, allow_redirects=False, proxies={})
        except requests.Timeout:
            return Outcome.info(no_response(self._timeout_seconds))
        except NotConnected as error:
            refused = isinstance(error.__cause__, ConnectionRefusedError)
            return Outcome.fail(REFUSED) if refused else Outcome.info(connect_failure(str(error)))
        except requests.RequestException as error:
            return Outcome.info(str(error))
        return _parse_response(number, response.status_code, response.content)

    def close(self) -> None:
        self._session.close()


_encode = json.JSONEncoder(separators=(",", ":")).encode


def _reject_constant(text: str) -> Never:
    raise ValueError(f"{text} is not JSON")


_decode = json.JSONDecoder(parse_constant=_reject_constant).decode


def _parse_response(request_id: int, status: int, content: bytes) -> Outcome:
    """Return the outcome stated in the response to the request `request_id`.

    An `ok` outcome is accepted only with HTTP status 200. A `fail` outcome is accepted with any status.
    """
    try:
        response = _decode(content.decode())
    except ValueError:
        response = None
    if isinstance(response, dict) and "type" in response:
        if response.get("id") != request_id:
            return Outcome.info("an answer to another request")
        kind, error, leader = response.get("type"), response.get("error"), response.get("leader")
        leader = leader if isinstance(leader, str) else None
        if kind == "ok" and status == 200:
            return Outcome.ok(response.get("result"))
        if kind == "fail":
            return Outcome.fail(str(error), leader)
        if kind == "info":
            return Outcome.info(str(error), leader)
    return Outcome.info(f"HTTP {status} with an answer that can't be understood")


class NotConnected(requests.ConnectionError):
    """The connection could not be opened, so nothing was sent. `__cause__` holds the underlying error."""


class OnceAdapter(BaseAdapter):
    """A `requests` adapter that sends each request at most once, to a single address, over connections opened by
    `connect`.

    A connection is reused unless the response closes it. The timeout is a deadline for the entire response. This
    adapter needs half the CPU time of the default adapter.
    """

    def __init__(self, connect: Connect = socket.create_connection) -> None:
        super().__init__()
        self._connect = connect
        self._idle: list[DeadlineSocket] = []

    def send(
        self, request: requests.PreparedRequest, stream: bool = False, timeout: Any = None, *_: Any, **__: Any
    ) -> requests.Response:
        """Raises `requests.Timeout`, `NotConnected`, or another `requests.ConnectionError`."""
        assert request.url is not None
        url = urlsplit(request.url)
        body = request.body or b""
        lines = [f"{request.method} {request.path_url} HTTP/1.1", f"Host: {url.netloc}"]
        lines += [f"{name}: {value}" for name, value in request.headers.items()]
        message = "\r\n".join([*lines, "", ""]).encode("latin-1") + (body if isinstance(body, bytes) else body.encode())
        connection = self._connection((url.hostname or "", url.port or 80), timeout)
        try:
            connection.settimeout(timeout)
            connection.sendall(message)
            with HTTPResponse(connection, method=request.method) as http_response:
                http_response.begin()
                content = http_response.read()
        except (OSError, HTTPException) as error:
            connection.close()
            if isinstance(error, TimeoutError):
                raise requests.ReadTimeout("no answer in time") from error
            if isinstance(error, ConnectionError | IncompleteRead):
                raise requests.ConnectionError("connection closed before the answer") from error
            raise requests.ConnectionError(f"{type(error).__name__}: {error!s:.100}") from error
        if http_response.will_close:
            connection.close()
        else:
            self._idle.append(connection)
        response = requests.Response()
        response.status_code = http_response.status
        response.url = request.url
        response.request = request
        response._content = content
        return response

    def close(self) -> None:
        while self._idle:
            self._idle.pop().close()

    def _connection(self, address: tuple[str, int], timeout_seconds: float) -> DeadlineSocket:
        """Return the idle connection, or a new connection if the replica has closed the idle connection or sent
        unsolicited data on it.
        """
        if self._idle:
            connection = self._idle.pop()
            poll = select.poll()
            poll.register(connection, select.POLLIN)
            if not poll.poll(0):
                return connection
            connection.close()
        try:
            plain = self._connect(address, timeout_seconds)
        except TimeoutError as error:
            raise requests.ConnectTimeout(str(error)) from error
        except OSError as error:
            raise NotConnected(str(error)) from error
        return DeadlineSocket(plain)
