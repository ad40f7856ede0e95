"""The packet forwarder for start lines. It extends `wire.py` so that the members, each in its own network, share `localhost`.

Policy routing sends every packet for a loopback address into the member's device. With iproute2, the commands would be:

    ip route add 127.0.0.0/8 dev eth0 src 127.0.0.1 table 77    and the same for ::1 and the member's own address
    ip rule add priority 1 iif lo fwmark 0/-1 lookup 77
    ip rule add priority 2 lookup local
    ip rule delete priority 0

The port says which member a packet is for. Addresses are translated on the way in and on the way out, so that rules, counters
and the recording see an ordinary packet between two members, while both programs see loopback addresses:

    n1 sends                   the forwarder sees         n2 receives
    127.0.0.1 > 127.0.0.1      10.77.0.1 > 10.77.0.2      127.0.0.1 > 127.0.0.1      to `localhost:PORT`
    10.77.0.1 > 10.77.0.2      10.77.0.1 > 10.77.0.2      127.0.0.1 > 127.0.0.1      to `n2:PORT`

Each member has its own share of the ephemeral ports, because two connections from 127.0.0.1 must differ in their port.

This file imports only the standard library and its neighbors, and takes the arguments of `wire.py`. It has one more request:

    {"id": 1, "ports": {"n1": [2379, 2380]}}      these ports belong to n1, also while n1 is down
"""

from __future__ import annotations

import json
import os
import socket
import struct
import sys
import time
from contextlib import suppress
from ipaddress import IPv4Network, IPv6Address, IPv6Network
from pathlib import Path
from typing import Any, NamedTuple

from rashomon.harness.clusters.executables import netlink
from rashomon.harness.clusters.executables.listening_ports import Listener, read_own_listeners
from rashomon.harness.clusters.executables.packet_log import ACK, ECHO_PORT, SYN, TCP, UDP
from rashomon.harness.clusters.executables.wire import Address, PacketForwarder, run, set_namespace

_EPHEMERAL_PORTS = range(52_000, 65_536)
"""Above the ports that manuals usually choose, such as gRPC's 50051."""
_LOOPBACK = socket.inet_aton("127.0.0.1")
_LOOPBACK_6 = bytes(15) + b"\1"
_SOURCE_6 = IPv6Address("fd77::1").packed
"""The source of the packets to ::1. The kernel does not choose ::1 for another device, so the forwarder substitutes it."""
_LOCAL_TABLE = 255
_IPV6_ON_LOOPBACK = ("lo", 0x86DD, 0, 0, bytes(6))
"""The address of a packet socket: the device, the EtherType, two unused fields, and the MAC address."""
_ICMP, _UNREACHABLE = 1, 3
_CHECKSUM_OFFSETS = {TCP: 16, UDP: 6}
_IPV4_HEADER = struct.Struct("!HHIBBH8s")
_IPV6_HEADER = struct.Struct("!IHBB32s")
_SETTINGS = {
    "conf/eth0/route_localnet": 1,
    "conf/eth0/accept_local": 1,
    "conf/eth0/rp_filter": 0,
    "conf/all/rp_filter": 0,
    "tcp_tw_reuse": 1,
}


class _Parts(NamedTuple):
    """An IP packet of either version."""

    protocol: int
    addresses: bytes
    """The source, followed by the destination."""
    segment: bytes


class LocalhostForwarder(PacketForwarder):
    """A packet forwarder whose members reach each other through the ports of `localhost`."""

    mtu = 65_535  # as on a loopback device, no datagram is fragmented

    def __init__(self, addresses: dict[str, str]) -> None:
        super().__init__(addresses)
        self.read_packet = self._read_translated
        self.write_packet = self._write_translated
        self._member_by_device: dict[int, Address] = {}
        self._owner_by_port: dict[int, Address] = {}
        self._placeholders: list[socket.socket] = []
        self._injectors: dict[int, socket.socket] = {}
        """For each device, a socket that delivers IPv6 packets. The kernel accepts ::1 only from the loopback device."""
        self._link_by_flow: dict[tuple[int, int, bytes, bytes], bytes] = {}
        """The addresses of two members, by the device, protocol, addresses and ports of the packets that the first sends."""
        self._shown_by_flow: dict[tuple[int, bytes, bytes], bytes] = {}
        """The addresses that the receiver of a packet expects, by the protocol, the members' addresses and the ports."""
        self._bound_addresses: dict[tuple[Address, int], bytes] = {}
        """The loopback address at which a member has listened on a port."""
        self._cached_listeners: dict[Address, tuple[list[Listener], float]] = {}
        """The sockets of each member, and the time until which that list is reused."""

    # Setup

    def create_namespace(self, name: str, address: Address) -> None:
        super().create_namespace(name, address)
        device = self.devices[address]
        self._member_by_device[device] = address
        ports = ephemeral_ports(list(self.names).index(address), len(self.names))
        for setting, value in {**_SETTINGS, "ip_local_port_range": f"{ports[0]} {ports[-1]}"}.items():
            try:
                Path("/proc/sys/net/ipv4", setting).write_text(str(value), "ascii")
            except OSError as error:
                raise OSError(error.errno, f"cannot set /proc/sys/net/ipv4/{setting}: {error.strerror}") from error
        _divert(socket.AF_INET, {IPv4Network("127.0.0.0/8"): _LOOPBACK, IPv4Network(address): address})
        try:
            netlink.add_ipv6_address("lo", _SOURCE_6)
            injector = self._injectors[device] = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM)
            injector.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, 1)  # exempts its packets from the rule
        except OSError:  # the machine has no IPv6
            return
        _divert(socket.AF_INET6, {IPv6Network("::1"): _SOURCE_6})

    def handle_request(self, request: dict[str, Any]) -> None:
        if "ports" not in request:
            super().handle_request(request)
            return
        for name, ports in request["ports"].items():
            for port in ports:
                self._assign_port(port, name)
        print(json.dumps({"id": request["id"]}), flush=True)

    def _assign_port(self, port: int, owner: str) -> None:
        """Give a port to one member. As on a single machine, the other members then cannot bind it."""
        self._owner_by_port[port] = self.addresses[owner]
        for name in self.namespaces.keys() - {owner}:
            placeholder = self.open_socket(name)
            self._placeholders.append(placeholder)
            with suppress(OSError):  # the member listens there already
                placeholder.bind(("0.0.0.0", port))

    # Packets

    def _read_translated(self, device: int, size: int) -> bytes:
        """Read a packet, and give it the addresses of two members. Return nothing for a packet that crosses no link."""
        packet = os.read(device, size)
        parts = _split(packet)
        if parts.protocol not in _CHECKSUM_OFFSETS:
            return self._handle_control_message(device, packet, parts)
        link = self._link_by_flow.get((device, parts.protocol, parts.addresses, parts.segment[:4]))
        if link is None or _is_syn(parts):
            link = self._open_flow(device, parts)
        if link[:4] == link[4:]:
            self._deliver_unchanged(device, packet)
            return b""
        return packet if link == parts.addresses else _with_addresses(parts, link)

    def _write_translated(self, device: int, packet: bytes) -> int:
        parts = _split(packet)
        shown = self._shown_by_flow.get((parts.protocol, parts.addresses, parts.segment[:4]), parts.addresses)
        self._deliver_unchanged(device, packet if shown == parts.addresses else _with_addresses(parts, shown))
        return len(packet)

    def _deliver_unchanged(self, device: int, packet: bytes) -> None:
        with suppress(OSError):  # the queue is full
            if packet[0] >> 4 == 4:
                os.write(device, packet)
            else:
                self._injectors[device].sendto(packet, socket.MSG_DONTWAIT, _IPV6_ON_LOOPBACK)

    def _handle_control_message(self, device: int, packet: bytes, parts: _Parts) -> bytes:
        """Deliver an ICMP message for a loopback address. The refusal of a datagram goes to the datagram's sender."""
        destination = _destination(parts.addresses)
        if not _is_loopback(destination) and destination != self._member_by_device[device]:
            return packet
        if parts.protocol == _ICMP and parts.segment[0] == _UNREACHABLE:
            refused = _split(parts.segment[8:])
            link = self._link_by_flow.get((device, UDP, _swapped(refused.addresses), _swapped(refused.segment[:4])))
            device = self.devices[link[4:]] if link else device
        self._deliver_unchanged(device, packet)
        return b""

    def _open_flow(self, device: int, parts: _Parts) -> bytes:
        """Choose the receiver of a flow's first packet, and remember the translation for both directions. Returns the link."""
        sender = self._member_by_device[device]
        destination = _destination(parts.addresses)
        ports = parts.segment[:4]
        port = int.from_bytes(ports[2:])
        shown = parts.addresses
        if _is_loopback(destination):
            receiver = self._owner_of(port, sender)
            shown = shown.replace(_SOURCE_6, _LOOPBACK_6)
        elif destination in self.devices and ECHO_PORT not in struct.unpack("!HH", ports):
            # On one machine, a program's own host name leads to the ports of the others too.
            receiver = self._owner_by_port.get(port, sender) if destination == sender else destination
            shown = sender + receiver
            if receiver != sender and (bound := self._bound_address(receiver, port)):
                shown = (_LOOPBACK if len(bound) == 4 else _LOOPBACK_6) + bound
        else:
            return parts.addresses
        if receiver is None:  # the sender's own kernel refuses the packet
            return sender + sender
        link = sender + receiver
        self._add_direction(device, parts.protocol, parts.addresses, link, shown, ports)
        reverse = map(_swapped, (shown, link, parts.addresses, ports))
        self._add_direction(self.devices[receiver], parts.protocol, *reverse)
        return link

    def _add_direction(self, device: int, protocol: int, sent: bytes, link: bytes, shown: bytes, ports: bytes) -> None:
        self._link_by_flow[device, protocol, sent, ports] = link
        self._shown_by_flow[protocol, link, ports] = shown

    # Ports

    def _owner_of(self, port: int, sender: Address) -> Address | None:
        """Return the member that a port of `localhost` leads to, or None if no member uses that port."""
        if port in self._owner_by_port:
            return self._owner_by_port[port]
        members = list(self.names)
        for member in (sender, *members):
            if any(listener.port == port for listener in self._listeners_of(member)):
                return member
        for number, member in enumerate(members):
            if port in ephemeral_ports(number, len(members)):
                return member
        return None

    def _bound_address(self, member: Address, port: int) -> bytes | None:
        """Return the loopback address that reaches a member's port, or None if the member has not listened on one."""
        if (member, port) not in self._bound_addresses:
            addresses = [listener.address for listener in self._listeners_of(member) if listener.port == port]
            reachable = [address if any(address) else _LOOPBACK for address in addresses]
            if loopbacks := sorted(filter(_is_loopback, reachable), key=len):
                self._bound_addresses[member, port] = loopbacks[0]
        return self._bound_addresses.get((member, port))

    def _listeners_of(self, member: Address) -> list[Listener]:
        listeners, expires_at = self._cached_listeners.get(member, ([], 0.0))
        if (began := time.monotonic()) > expires_at:
            set_namespace(self.namespaces[self.names[member]])
            listeners = read_own_listeners()
            ended = time.monotonic()
            # Programs may retry without a pause, so these lookups get at most half of the time.
            self._cached_listeners[member] = listeners, ended + (ended - began) * len(self.names)
        return listeners


def ephemeral_ports(number: int, members: int) -> range:
    """Return the ports from which the kernel chooses for one member. The members are numbered from 0."""
    size = len(_EPHEMERAL_PORTS) // members
    return _EPHEMERAL_PORTS[number * size : (number + 1) * size]


def _divert(family: int, source_by_network: dict[IPv4Network | IPv6Network, bytes]) -> None:
    """Route the packets that programs send to their own machine into the device."""
    device = struct.pack("I", socket.if_nametoindex("eth0"))
    for network, source in source_by_network.items():
        netlink.add_route(network, netlink.RTN_UNICAST, {netlink.RTA_OIF: device, netlink.RTA_PREFSRC: source})
    unmarked = {netlink.FRA_IIFNAME: b"lo\0", netlink.FRA_FWMASK: b"\xff" * 4}
    netlink.add_rule(family, netlink.FR_ACT_TO_TBL, {**unmarked, netlink.FRA_PRIORITY: struct.pack("I", 1)})
    netlink.add_rule(family, netlink.FR_ACT_TO_TBL, {netlink.FRA_PRIORITY: struct.pack("I", 2)}, _LOCAL_TABLE)
    netlink.delete_rule(family, _LOCAL_TABLE)


def _split(packet: bytes) -> _Parts:
    if packet[0] >> 4 == 4:
        return _Parts(packet[9], packet[12:20], packet[(packet[0] & 15) * 4 :])
    return _Parts(packet[6], packet[8:40], packet[40:])


def _with_addresses(parts: _Parts, addresses: bytes) -> bytes:
    """Return a TCP or UDP packet with other addresses, which may be of the other IP version.

    An Internet checksum is a negated sum modulo 65535, so only the difference of the addresses has to be added (RFC 1624).
    """
    protocol, old_addresses, segment = parts
    offset = _CHECKSUM_OFFSETS[protocol]
    checksum = int.from_bytes(segment[offset : offset + 2])
    if checksum or protocol == TCP:  # a datagram may have no checksum
        checksum = (checksum + int.from_bytes(old_addresses) - int.from_bytes(addresses)) % 0xFFFF or 0xFFFF
    if len(addresses) == 8:
        length = 20 + len(segment)
        header_sum = 0x4500 + length + (64 << 8 | protocol) + int.from_bytes(addresses)
        header = _IPV4_HEADER.pack(0x4500, length, 0, 64, protocol, -header_sum % 0xFFFF, addresses)
    else:
        header = _IPV6_HEADER.pack(6 << 28, len(segment), protocol, 64, addresses)
    return b"".join((header, segment[:offset], checksum.to_bytes(2), segment[offset + 2 :]))


def _is_syn(parts: _Parts) -> bool:
    return parts.protocol == TCP and parts.segment[13] & (SYN | ACK) == SYN


def _is_loopback(address: bytes) -> bool:
    return address[0] == 127 if len(address) == 4 else address == _LOOPBACK_6


def _destination(addresses: bytes) -> bytes:
    return addresses[len(addresses) // 2 :]


def _swapped(pair: bytes) -> bytes:
    """Exchange the source and the destination in a pair of addresses or ports."""
    half = len(pair) // 2
    return pair[half:] + pair[:half]


def main() -> None:
    run(LocalhostForwarder(json.loads(sys.argv[1])))
