"""Routes the TCP and UDP packets that would leave a Compose project into a TUN device. It runs in a container's network.

It needs no firewall, only policy routing. With iproute2, the commands would be:

    ip route add ROUTE dev rashomon-out src ADDRESS table 77    for each route of Docker
    ip route add throw PEER table 77                            for each address in the project
    ip rule add iif lo ipproto tcp lookup 77                    and the same for UDP
    ip -6 rule add iif lo ipproto tcp unreachable               and the same for UDP

A raw socket matches no rule, so it can send a packet on to Docker's network. Replies arrive there directly. They pass the
reverse path filter, which ignores the protocol of a rule with `iif lo` (`fib_rule_requires_fldissect` in the kernel).
"""

from __future__ import annotations

import fcntl
import os
import socket
import struct
from collections.abc import Iterable, Mapping
from ipaddress import IPv4Network
from pathlib import Path

from rashomon.harness.clusters.executables.wire import open_device

_DEVICE = "rashomon-out"
_TABLE = 77
_MULTICAST_AND_BROADCAST = IPv4Network("224.0.0.0/3")
_TUNSETPERSIST, _SIOCGIFADDR, _SIOCSIFMTU = 0x400454CB, 0x8915, 0x8922
_RTM_NEWROUTE, _RTM_NEWRULE, _REQUEST_ACK_CREATE = 24, 32, 0x405
_RTA_DST, _RTA_OIF, _RTA_PREFSRC, _RTN_UNICAST, _RTN_THROW, _RTPROT_STATIC = 1, 4, 7, 1, 9, 4
_FRA_IIFNAME, _FRA_IP_PROTO, _FR_ACT_TO_TBL, _FR_ACT_UNREACHABLE = 3, 22, 1, 7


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
        _add_route(route, _RTN_UNICAST, {_RTA_OIF: index, _RTA_PREFSRC: socket.inet_aton(source)})
    for route in {_MULTICAST_AND_BROADCAST, *map(IPv4Network, inside)}:
        _add_route(route, _RTN_THROW, {})
    for protocol in (socket.IPPROTO_TCP, socket.IPPROTO_UDP):
        _add_rule(socket.AF_INET, protocol, _FR_ACT_TO_TBL)
        if Path("/proc/net/if_inet6").exists():
            _add_rule(socket.AF_INET6, protocol, _FR_ACT_UNREACHABLE)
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


def _add_route(route: IPv4Network, kind: int, attributes: Mapping[int, bytes]) -> None:
    # `struct rtmsg` of the kernel's <linux/rtnetlink.h>
    header = struct.pack("8BI", socket.AF_INET, route.prefixlen, 0, 0, _TABLE, _RTPROT_STATIC, 0, kind, 0)
    _request(_RTM_NEWROUTE, header, {_RTA_DST: route.network_address.packed, **attributes})


def _add_rule(family: int, protocol: int, action: int) -> None:
    # `struct fib_rule_hdr` of the kernel's <linux/fib_rules.h>
    header = struct.pack("8BI", family, 0, 0, 0, _TABLE, 0, 0, action, 0)
    _request(_RTM_NEWRULE, header, {_FRA_IIFNAME: b"lo\0", _FRA_IP_PROTO: bytes([protocol])})


def _request(kind: int, header: bytes, attributes: Mapping[int, bytes]) -> None:
    """Send a netlink message. Raises `OSError` if the kernel rejects it."""
    body = header
    for key, value in attributes.items():
        body += struct.pack("HH", 4 + len(value), key) + value + bytes(-len(value) % 4)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as kernel:
        kernel.send(struct.pack("IHHII", 16 + len(body), kind, _REQUEST_ACK_CREATE, 0, 0) + body)
        (code,) = struct.unpack_from("i", kernel.recv(4096), 16)
    if code:
        raise OSError(-code, f"the kernel rejected a route for outside connections: {os.strerror(-code)}")
