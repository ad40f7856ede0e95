"""Applies `outside_rules.py` to each packet that would leave a Compose project. It runs in the holder of a container's
network.

    program --- [rashomon-out] --- this thread --- raw socket --- [eth0] Docker's network

Each `OutsideConnection` becomes a JSON file in the directory `CONNECTIONS`, named after the container and a number. The file's
modification time is the time at which the container last sent data there.
"""

from __future__ import annotations

import fcntl
import json
import os
import select
import socket
import struct
import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from ipaddress import IPv4Network
from pathlib import Path

from rashomon.harness.clusters.executables import netlink
from rashomon.harness.clusters.executables.exchanges import payload
from rashomon.harness.clusters.executables.host_names import HostNames
from rashomon.harness.clusters.executables.outside_rules import OutsideConnection, OutsideRules
from rashomon.harness.clusters.executables.packet_log import ACK, RST, SYN
from rashomon.harness.clusters.executables.wire import _reset, open_device

CONNECTIONS = "outside connections"
_DNS_PORT = 53
_FRAGMENT_OFFSET = 0x1FFF


_DEVICE = "rashomon-out"
_MULTICAST_AND_BROADCAST = IPv4Network("224.0.0.0/3")
_TUNSETPERSIST, _SIOCGIFADDR, _SIOCSIFMTU = 0x400454CB, 0x8915, 0x8922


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


# Routes the TCP and UDP packets that would leave a Compose project into a TUN device. It runs in a container's network.
#
# It needs no firewall, only policy routing. With iproute2, the commands would be:
#
#     ip route add ROUTE dev rashomon-out src ADDRESS table 77    for each route of Docker
#     ip route add throw PEER table 77                            for each address in the project
#     ip rule add iif lo ipproto tcp lookup 77                    and the same for UDP
#     ip -6 rule add iif lo ipproto tcp unreachable               and the same for UDP
#
# A raw socket matches no rule, so it can send a packet on to Docker's network. Replies arrive there directly. They pass the
# reverse path filter, which ignores the protocol of a rule with `iif lo` (`fib_rule_requires_fldissect` in the kernel).


def divert_packets(inside: Iterable[str]) -> int:
    """Divert the packets for all addresses except `inside`, and return the descriptor from which to read them."""
    devices_by_route = _docker_routes()
    sources_by_route = {route: _address_of(device) for route, device in devices_by_route.items()}
    descriptor = open_device(next(iter(sources_by_route.values())), _DEVICE.encode(), "255.255.255.255")
    fcntl.ioctl(descriptor, _TUNSETPERSIST, 1)  # the routes must not disappear if this process is killed
    mtu = min(int(Path(f"/sys/class/net/{device}/mtu").read_text("ascii")) for device in devices_by_route.values())
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:  # a raw socket does not fragment packets
        fcntl.ioctl(control, _SIOCSIFMTU, struct.pack("16si20x", _DEVICE.encode(), mtu))
    index = struct.pack("I", socket.if_nametoindex(_DEVICE))
    for route, source in sources_by_route.items():
        attributes = {netlink.RTA_OIF: index, netlink.RTA_PREFSRC: socket.inet_aton(source)}
        netlink.add_route(route, netlink.RTN_UNICAST, attributes)
    for route in {_MULTICAST_AND_BROADCAST, *map(IPv4Network, inside)}:
        netlink.add_route(route, netlink.RTN_THROW, {})
    for protocol in (socket.IPPROTO_TCP, socket.IPPROTO_UDP):
        selector = {netlink.FRA_IIFNAME: b"lo\0", netlink.FRA_IP_PROTO: bytes([protocol])}
        netlink.add_rule(socket.AF_INET, netlink.FR_ACT_TO_TBL, selector)
        if Path("/proc/net/if_inet6").exists():
            netlink.add_rule(socket.AF_INET6, netlink.FR_ACT_UNREACHABLE, selector)
    return descriptor


def _docker_routes() -> dict[IPv4Network, str]:
    """Return the device of each route, except the routes to single addresses, which the packet forwarder adds."""

    def dotted(number: str) -> str:
        return socket.inet_ntoa(struct.pack("I", int(number, 16)))

    rows = [line.split() for line in Path("/proc/net/route").read_text("ascii").splitlines()[1:]]
    devices_by_route = {IPv4Network(f"{dotted(row[1])}/{dotted(row[7])}"): row[0] for row in rows}
    return {route: device for route, device in devices_by_route.items() if route.num_addresses > 1}


def _address_of(device: str) -> str:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
        return socket.inet_ntoa(fcntl.ioctl(control, _SIOCGIFADDR, struct.pack("16s24x", device.encode()))[20:24])
