"""Applies `outside_rules.py` to each packet that would leave a Compose project. It runs in the holder of a container's
network.

    program --- [rashomon-out] --- this thread --- raw socket --- [eth0] Docker's network

Each `OutsideConnection` becomes a JSON file in the directory `CONNECTIONS`, named after the container and a number. The file's
modification time is the time at which the container last sent data there.
"""

from __future__ import annotations

import json
import os
import select
import socket
import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from rashomon.harness.clusters.executables.exchanges import payload
from rashomon.harness.clusters.executables.host_names import HostNames
from rashomon.harness.clusters.executables.outside_routes import divert_packets
from rashomon.harness.clusters.executables.outside_rules import OutsideConnection, OutsideRules
from rashomon.harness.clusters.executables.packet_log import ACK, RST, SYN
from rashomon.harness.clusters.executables.wire import _reset

CONNECTIONS = "outside connections"
_DNS_PORT = 53
_FRAGMENT_OFFSET = 0x1FFF


class OutsideGuard:
    """The guard of the container `name`. `inside` has the addresses of the project."""

    def __init__(self, name: str, inside: Iterable[str], rules: OutsideRules) -> None:
        self._name = name
        self._rules = rules
        self._names = HostNames()
        self._network = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW)
        self.device = divert_packets(inside)
        self._streams: dict[bytes, OutsideConnection] = {}
        """The connections that programs have opened, by their target address and both ports."""
        self._files: dict[OutsideConnection, Path] = {}

    def start(self) -> None:
        threading.Thread(target=self._serve, name="outside guard", daemon=True).start()

    def _serve(self) -> None:
        while True:
            select.select([self.device, *(copies.fileno() for copies in self._names.sockets)], [], [])
            self._names.read_responses()
            with suppress(OSError):  # there is no packet, or it is lost as on any network
                packet = os.read(self.device, 65_536)
                if packet[0] >> 4 == 4 and self._may_leave(packet):
                    self._send(packet)

    def _send(self, packet: bytes) -> None:
        self._network.sendto(packet, (socket.inet_ntoa(packet[16:20]), 0))

    def _may_leave(self, packet: bytes) -> bool:
        if int.from_bytes(packet[6:8]) & _FRAGMENT_OFFSET:  # it is useless without the first fragment
            return True
        start = (packet[0] & 15) * 4
        port = int.from_bytes(packet[start + 2 : start + 4])
        if port == _DNS_PORT:  # Docker's resolver sends its queries from the container's network
            return True
        if packet[9] == socket.IPPROTO_TCP:
            return self._may_segment_leave(packet, start, port)
        connection = self._by_address(packet, port)
        self._record(connection)
        return connection.decision != "blocked"

    def _may_segment_leave(self, packet: bytes, start: int, port: int) -> bool:
        key = packet[16:20] + packet[start : start + 4]
        flags = packet[start + 13]
        is_first = flags & (SYN | ACK) == SYN
        if is_first:
            self._streams[key] = self._by_address(packet, port)
        connection = self._streams.get(key)
        if connection is None or flags & RST:  # without a stream, the other side has connected
            return True
        if payload(packet) or is_first:
            self._record(connection)
        if connection.decision == "blocked":
            self._send(_reset(packet))
        return connection.decision != "blocked"

    def _by_address(self, packet: bytes, port: int) -> OutsideConnection:
        address = socket.inet_ntoa(packet[16:20])
        return self._rules.by_address([*self._names.of(address), address], port)

    def _record(self, connection: OutsideConnection) -> None:
        if connection not in self._files:
            draft = Path(CONNECTIONS, f"{self._name}.draft")
            draft.write_text(json.dumps(connection), "utf-8")
            self._files[connection] = draft.rename(Path(CONNECTIONS, f"{self._name}.{len(self._files)}.json"))
        now = time.time_ns()  # the kernel's own time for files lags behind
        os.utime(self._files[connection], ns=(now, now))
