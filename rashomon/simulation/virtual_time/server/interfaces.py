"""Shows a server two network interfaces, `lo` and `eth0`, and keeps it from seeing or changing the real ones.

Programs list interfaces through netlink (see rtnetlink(7)) or through ioctls on any socket (see netdevice(7)). A netlink socket
is a socket pair too. Its far end responds at once to each request.
"""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from rashomon.harness.linux.seccomp import ArgumentTest
from rashomon.simulation.virtual_time.calls import transfers
from rashomon.simulation.virtual_time.calls.call import SystemCall, WaitingResult
from rashomon.simulation.virtual_time.host import LOOPBACK
from rashomon.simulation.virtual_time.server.pairs import make_pair

AF_NETLINK = 16
SOCKET_IOCTLS = ArgumentTest(1, 0x8900, mask=0xFFFFFF00)

_NETLINK_ROUTE = 0
_HEADER = struct.Struct("IHHII")  # `struct nlmsghdr`: length, type, flags, sequence number, port
_ERROR, _DONE, _NEW_LINK, _GET_LINK, _NEW_ADDRESS, _GET_ADDRESS, _NEW_ROUTE, _GET_ROUTE = 2, 3, 16, 18, 20, 22, 24, 26
_MULTIPART, _DUMP = 2, 0x300
_MTU = 1500
_NAME_SIZE, _IFREQ_SIZE = 16, 40
_GET_NAME, _GET_LIST, _GET_FLAGS, _GET_IP, _GET_BROADCAST, _GET_MASK = 0x8910, 0x8912, 0x8913, 0x8915, 0x8919, 0x891B
_GET_MTU, _GET_HARDWARE, _GET_INDEX = 0x8921, 0x8927, 0x8933


class _Interface(NamedTuple):
    number: int
    name: bytes
    ip: bytes
    prefix_bits: int
    flags: int
    hardware_type: int
    hardware_address: bytes

    @property
    def mask(self) -> int:
        return -1 << 32 - self.prefix_bits & 0xFFFFFFFF

    @property
    def broadcast(self) -> bytes:
        return (int.from_bytes(self.ip, "big") | ~self.mask & 0xFFFFFFFF).to_bytes(4, "big")


def _interfaces(call: SystemCall) -> tuple[_Interface, _Interface]:
    ip = socket.inet_aton(call.host.network.address)
    return (
        _Interface(1, b"lo", socket.inet_aton(LOOPBACK), 8, 0x10049, 772, bytes(6)),  # up, loopback, running
        _Interface(2, b"eth0", ip, 24, 0x11043, 1, b"\2\0" + ip),  # up, broadcast, running, multicast
    )


# ---- netlink


def open_netlink(call: SystemCall, flags: int, protocol: int) -> int:
    if protocol != _NETLINK_ROUTE:
        return -errno.EPROTONOSUPPORT
    far_ends = call.program.netlink_ends
    for identity, far_end in list(far_ends.items()):
        with suppress(BlockingIOError):
            with suppress(ConnectionResetError):
                far_end.recv(1)  # the program never writes to the pair, so this returns only after a close
            far_ends.pop(identity).close()
    number, file, far_end = make_pair(call, socket.SOCK_SEQPACKET, flags)
    far_ends[file.identity] = far_end
    return number


def is_netlink(call: SystemCall) -> bool:
    """Return whether the call's first argument stands in for a netlink socket."""
    if not call.program.netlink_ends:
        return False
    file = call.descriptor(0)
    return file is not None and file.identity in call.program.netlink_ends


def own_address(call: SystemCall) -> bytes:
    return struct.pack("H2xII", AF_NETLINK, call.process.virtual_id, 0)


def send(call: SystemCall) -> int:
    """Respond to a request. Only lists of links, addresses and routes can be requested."""
    file = call.descriptor(0)
    request = b"".join(transfers.chunks(call))
    if file is None or len(request) < _HEADER.size:
        return -errno.EINVAL
    _, kind, flags, sequence, _ = _HEADER.unpack_from(request)
    family = request[_HEADER.size : _HEADER.size + 1]

    def message(message_kind: int, body: bytes) -> bytes:
        own_flags = 0 if message_kind == _ERROR else _MULTIPART
        return _HEADER.pack(_HEADER.size + len(body), message_kind, own_flags, sequence, call.process.virtual_id) + body

    if flags & _DUMP:
        entries = _entries(call, kind) if kind == _GET_LINK or family != bytes([socket.AF_INET6]) else ()
        response = b"".join(message(*entry) for entry in entries) + message(_DONE, bytes(4))
    else:
        response = message(_ERROR, struct.pack("i", -errno.EOPNOTSUPP) + request[: _HEADER.size])
    with suppress(BlockingIOError):
        call.program.netlink_ends[file.identity].send(response)
    return len(request)


def _entries(call: SystemCall, kind: int) -> Iterator[tuple[int, bytes]]:
    for interface in _interfaces(call):
        name = interface.name + b"\0"
        is_loopback = interface.number == 1
        if kind == _GET_LINK:  # `struct ifinfomsg`, with IFLA_ADDRESS, IFLA_IFNAME and IFLA_MTU
            head = struct.pack("2xHiII", interface.hardware_type, interface.number, interface.flags, 0)
            yield _NEW_LINK, head + _attributes({1: interface.hardware_address, 3: name, 4: struct.pack("I", _MTU)})
        elif kind == _GET_ADDRESS:  # `struct ifaddrmsg`, with IFA_ADDRESS, IFA_LOCAL and IFA_LABEL
            head = struct.pack("4BI", socket.AF_INET, interface.prefix_bits, 0x80, 254 * is_loopback, interface.number)
            yield _NEW_ADDRESS, head + _attributes({1: interface.ip, 2: interface.ip, 3: name})
        elif kind == _GET_ROUTE and not is_loopback:  # `struct rtmsg` of a default route, with RTA_OIF and RTA_PREFSRC
            head = struct.pack("8BI", socket.AF_INET, 0, 0, 0, 254, 3, 0, 1, 0)
            yield _NEW_ROUTE, head + _attributes({4: struct.pack("I", interface.number), 7: interface.ip})


def _attributes(values_by_type: dict[int, bytes]) -> bytes:
    return b"".join(
        struct.pack("HH", 4 + len(value), kind) + value + bytes(-len(value) % 4)
        for kind, value in values_by_type.items()
    )


def receive(call: SystemCall) -> WaitingResult:
    file = call.descriptor(0)
    assert file is not None
    return transfers.receive_datagram(call, file, lambda: struct.pack("H2xII", AF_NETLINK, 0, 0))


# ---- ioctl


def ioctl(call: SystemCall) -> int:
    """Handle the requests that `SOCKET_IOCTLS` selects."""
    request = call.arguments[1] & 0xFFFFFFFF
    address = call.arguments[2]
    interfaces = _interfaces(call)
    if request == _GET_LIST:
        size, buffer = call.memory.unpack("iQ", address)
        entries = [
            (item.name.ljust(_NAME_SIZE, b"\0") + _sockaddr(item.ip)).ljust(_IFREQ_SIZE, b"\0") for item in interfaces
        ]
        listing = b"".join(entries[: max(0, size) // _IFREQ_SIZE] if buffer else entries)
        if buffer:
            call.memory.write(buffer, listing)
        call.memory.pack("i", address, len(listing))
        return 0
    if not _GET_NAME <= request <= _GET_INDEX:
        return -errno.EOPNOTSUPP
    name, number = struct.unpack("16si", call.memory.read(address, _NAME_SIZE + 4))
    for interface in interfaces:
        if request == _GET_NAME and number == interface.number:
            call.memory.write(address, interface.name + b"\0")
            return 0
        if request != _GET_NAME and name.partition(b"\0")[0] == interface.name:
            if (value := _property(interface, request)) is None:
                return -errno.EPERM
            call.memory.write(address + _NAME_SIZE, value)
            return 0
    return -errno.ENODEV


def _property(interface: _Interface, request: int) -> bytes | None:
    return {
        _GET_FLAGS: struct.pack("H", interface.flags & 0xFFFF),
        _GET_IP: _sockaddr(interface.ip),
        _GET_BROADCAST: _sockaddr(interface.broadcast),
        _GET_MASK: _sockaddr(interface.mask.to_bytes(4, "big")),
        _GET_MTU: struct.pack("i", _MTU),
        _GET_HARDWARE: struct.pack("H", interface.hardware_type) + interface.hardware_address,
        _GET_INDEX: struct.pack("i", interface.number),
    }.get(request)


def _sockaddr(ip: bytes) -> bytes:
    return struct.pack("HH", socket.AF_INET, 0) + ip + bytes(8)
