"""Controls `wire.py`, the process that forwards all packets of a cluster, and runs programs in its network namespaces."""

from __future__ import annotations

import json
import socket
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import Future
from concurrent.futures import TimeoutError as FutureTimeoutError
from contextlib import suppress
from dataclasses import asdict
from functools import cache
from itertools import count
from pathlib import Path
from typing import Any

from rashomon.faults.cluster import (
    CLEAR,
    NO_PACKET_FAULTS,
    STREAMS,
    Condition,
    DeliveryStats,
    Link,
    NetworkError,
    PacketFaults,
    PacketsHit,
    Ping,
)
from rashomon.harness.clusters.executables import executable_command
from rashomon.harness.clusters.networks.exchange_watch import ExchangeWatch
from rashomon.harness.clusters.recording import RecordedTraffic
from rashomon.harness.systems.death import last_line
from rashomon.harness.systems.place import Programs

EXECUTABLES_DIRECTORY = Path(__file__).parents[1] / "executables"
"""The directory that contains the programs `wire.py` and `inside.py`."""
_CALL_SECONDS = 5.0


@cache
def why_no_namespaces() -> str | None:
    """Return why this machine cannot give replicas their own network namespaces, or None if it can."""
    if sys.platform != "linux":
        return "network namespaces need Linux"
    command = [*executable_command("wire"), json.dumps({"n1": "10.77.0.1"})]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as network:
        assert network.stdin and network.stdout and network.stderr
        first = network.stdout.readline()
        if not first:
            return last_line(network.stderr.read()) or f"exit code {network.wait()}"
        namespace = json.loads(first)["namespaces"]["n1"]
        hosts = Path("/etc/hosts")
        inside = inside_command(network.pid, namespace, Programs({"nothing": ["true"]}, {}, Path("/")), hosts=hosts)
        done = subprocess.run(inside, capture_output=True, text=True, check=False)
        network.stdin.close()
        return last_line(done.stderr) or f"exit code {done.returncode}" if done.returncode else None


def inside_command(
    network: int,
    namespace: int,
    programs: Programs,
    *,
    hosts: Path,
    interactive: bool = False,
    view: Mapping[str, Any] | None = None,
    shared_view: int | None = None,
) -> list[str]:
    """Return the command line that runs programs in a network namespace, using `inside.py`. `network` is the pid of
    `wire.py`.
    """
    config = {
        "network": network,
        "namespace": namespace,
        "hosts": str(hosts),
        "folder": str(programs.folder),
        "user": programs.user,
        "prepare": programs.prepare,
        "temporary": str(programs.temporary or ""),
        "variables": list(programs.environment),
        "run": programs.commands,
        "interactive": interactive,
        "view": view,
        "shared_view": shared_view,
        "daemons": programs.project is not None,
        "open_input": programs.has_open_input,
        "files": programs.files,
    }
    return [*executable_command("inside"), json.dumps(config)]


class WireNetwork:
    """Controls the links of a cluster through its `wire.py` process. Implements `rashomon.faults.cluster.Network`.
    Thread-safe.
    """

    def __init__(
        self,
        process: subprocess.Popen[bytes],
        requests: socket.socket,
        addresses: Mapping[str, str],
        links: tuple[Link, ...],
    ) -> None:
        """Attach to a running `wire.py`. `requests` is the socket that is connected to its standard input."""
        self._process = process
        self._requests = requests
        self._addresses = dict(addresses)
        self._wanted = dict.fromkeys(links, CLEAR)
        self._packet_faults = dict.fromkeys(links, NO_PACKET_FAULTS)
        self._changing = threading.Lock()
        self._writing = threading.Lock()
        self._receiving = threading.Lock()
        self._requests.settimeout(_CALL_SECONDS)
        self._numbers = count()
        self._pending_responses: dict[int, Future[dict[str, Any]]] = {}
        self._detached = False
        threading.Thread(target=self._read_responses, name="network responses", daemon=True).start()

    def apply(self, changes: Mapping[Link, Condition]) -> None:
        with self._changing:
            self._wanted.update(changes)
            self._send_rules()

    def set_packet_faults(self, changes: Mapping[Link, PacketFaults]) -> None:
        with self._changing:
            self._packet_faults.update(changes)
            self._send_rules()

    def _send_rules(self) -> None:
        states = {link: (condition, self._packet_faults[link]) for link, condition in self._wanted.items()}
        self._request(
            rules={str(link): _rule(*state) for link, state in states.items() if state != (CLEAR, NO_PACKET_FAULTS)}
        )

    def clear(self) -> None:
        self._packet_faults = dict.fromkeys(self._packet_faults, NO_PACKET_FAULTS)
        self.apply(dict.fromkeys(self._wanted, CLEAR))

    def probe_delivery(self, link: Link, messages: int) -> DeliveryStats:
        faults = self._packet_faults[link]
        late_seconds = faults.late_ms / 1000
        as_responses = faults.probed_stream == "responses"
        ends = link.reverse if as_responses else link
        response = self._request(messages / 1000 + late_seconds, probe=[*ends, messages, late_seconds, as_responses])
        return DeliveryStats(**response["counts"])

    def conditions(self) -> dict[Link, Condition]:
        with self._changing:
            return dict(self._wanted)

    @property
    def tainted(self) -> str | None:
        if self._detached or self._process.poll() is None:
            return None
        return "the process that forwards all packets has ended"

    def detach(self) -> None:
        """Disconnect from the forwarding process. Call this before stopping the process on purpose or leaving it running."""
        self._detached = True
        with suppress(OSError):  # the process may have ended
            self._requests.shutdown(socket.SHUT_RDWR)  # wakes threads that wait for a socket
        with self._receiving, self._writing:
            self._requests.close()

    def packets_hit(self) -> PacketsHit:
        """Return how many packets on each link were affected by faults, by effect. See `rashomon.faults.cluster.Cluster`."""
        hit: PacketsHit = {}
        for name, packets in self._request(counts=True)["counts"].items():
            link, _, effect = name.partition(" ")
            hit.setdefault(link, {})[effect] = packets
        return hit

    def watch_exchanges(self) -> ExchangeWatch:
        return ExchangeWatch(self._request)

    def start_recording(self) -> None:
        self._request(record=True)

    def finish_recording(self, scratch_file: Path) -> RecordedTraffic:
        """Return the packets since `start_recording`. They pass through `scratch_file`, whose directory must be private."""
        try:
            response = self._request(save=str(scratch_file))
            if "error" in response:
                raise NetworkError(f"cannot write {scratch_file}: {response['error']}")
            return RecordedTraffic(scratch_file.read_bytes(), response["names"], response["is_complete"])
        finally:
            scratch_file.unlink(missing_ok=True)

    def take_used_links(self) -> list[Link]:
        return [Link(*ends) for ends in self._request(used=True)["used"]]

    def client_packets(self) -> Mapping[str, int]:
        """Return the number of data packets that the clients have sent to each replica, excluding pings and probe
        messages.
        """
        packets: dict[str, int] = self._request(counts=True)["requests"]
        return packets

    def connections(self) -> list[tuple[str, str, int]]:
        """Return the source, the target and the port of each attempted connection. Needs `container_network.py`."""
        return list(map(tuple, self._request(connections=True)["connections"]))

    def set_upstreams(self, upstreams: Sequence[tuple[str, int, str]]) -> None:
        """Name the container and the port of each proxy, and the replica behind it. Needs `container_network.py`."""
        self._request(upstreams=upstreams)

    def assign_ports(self, ports_by_replica: Mapping[str, Sequence[int]]) -> None:
        """Reserve ports of `localhost` for replicas. Needs `shared_localhost.py`."""
        self._request(ports=ports_by_replica)

    def ping(self, link: Link, timeout_seconds: float) -> Ping:
        began = time.monotonic()
        try:
            response = self._request(timeout_seconds, ping=[link.source, link.target, timeout_seconds])
        except NetworkError as error:
            return Ping(link, "unprobed", time.monotonic() - began, str(error))
        return Ping(link, response["outcome"], response["seconds"], request_arrived=response["request_arrived"])

    def connect(self, source: str, address: tuple[str, int], timeout_seconds: float) -> socket.socket:
        """Open a TCP connection from the network namespace of `source` to `address`, such as `("n1", 8000)`. Raises
        `OSError` on failure.
        """
        host, port = address
        connection = self._socket_in(source)
        try:
            connection.settimeout(timeout_seconds)
            connection.connect((self._addresses.get(host, host), port))
        except BaseException:
            connection.close()
            raise
        return connection

    def _socket_in(self, member: str) -> socket.socket:
        with self._receiving:
            wanted = next(self._numbers)
            self._send(id=wanted, socket=member)
            while True:
                number, descriptors, _, _ = socket.recv_fds(self._requests, 8, 1)
                if not number:
                    raise ConnectionError("the process that forwards all packets has ended")
                received = socket.socket(fileno=descriptors[0])
                if number == struct.pack("!Q", wanted):
                    return received
                received.close()  # a late response to an earlier call

    def _request(self, extra_seconds: float = 0.0, **request: Any) -> dict[str, Any]:
        """Send a request to the forwarding process and return its response. Raises `NetworkError` on failure."""
        response: Future[dict[str, Any]] = Future()
        number = next(self._numbers)
        self._pending_responses[number] = response
        try:
            self._send(id=number, **request)
            return response.result(_CALL_SECONDS + extra_seconds)
        except FutureTimeoutError as error:
            raise NetworkError(
                f"the process that forwards all packets did not respond within {_CALL_SECONDS:g} s"
            ) from error
        except OSError as error:
            raise NetworkError("the process that forwards all packets has ended") from error
        finally:
            self._pending_responses.pop(number, None)

    def _send(self, **request: Any) -> None:
        with self._writing:
            self._requests.sendall(json.dumps(request).encode() + b"\n")

    def _read_responses(self) -> None:
        assert self._process.stdout is not None
        with self._process.stdout as responses:
            for line in responses:
                response = json.loads(line)
                if future := self._pending_responses.get(response.pop("id")):
                    future.set_result(response)


def _rule(condition: Condition, packets: PacketFaults) -> dict[str, Any]:
    """Convert a link's state to a rule for `wire.py`."""
    rule: dict[str, Any] = {"losses": {}, "late": {}}
    for loss in condition.response_losses:
        rule["late" if loss.holds_requests else "losses"][loss.mode.value] = loss.share
    for stream in STREAMS:
        effect = condition.in_stream(stream)
        rule[stream] = {**asdict(packets.in_stream(stream)), **asdict(effect), "mode": effect.mode.value}
    return rule
