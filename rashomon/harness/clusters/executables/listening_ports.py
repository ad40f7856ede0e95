"""Finds the ports on which a replica or a service listens."""

from __future__ import annotations

import os
import re
import socket
import struct
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from rashomon.harness.clusters.executables.wire import ECHO_PORT

_DOCKER_DNS = bytes([127, 0, 0, 11])
"""The address at which Docker's name server listens in every container."""
_IPV4_MAPPED = bytes(10) + b"\xff\xff"
_STATE_BY_PROTOCOL = {"tcp": "0A", "udp": "07"}
"""The state of a socket that waits for any peer, as the kernel prints it."""
_NETLINK_SOCK_DIAG, _SOCK_DIAG_BY_FAMILY, _REQUEST_DUMP, _NLMSG_ERROR, _NLMSG_DONE = 4, 20, 0x301, 2, 3


class Listener(NamedTuple):
    """A listening TCP socket, or a UDP socket that is bound and not connected."""

    address: bytes
    port: int
    inode: int


def read_listeners(process: int | str = "self", protocols: tuple[str, ...] = ("tcp", "udp")) -> list[Listener]:
    """Return the sockets on which programs listen in the network namespace of a process.

    A process that has just been started is still in the caller's namespace, whose sockets are not its own. It has none.
    """
    if process != "self" and not _has_own_network(process):
        return []
    listeners = []
    for protocol in protocols:
        table = ""
        for name in (protocol, f"{protocol}6"):
            with suppress(OSError):
                table += Path(f"/proc/{process}/net/{name}").read_text()
        row = rf"^ *\d+: (\w+):(\w{{4}}) \w+:0000 {_STATE_BY_PROTOCOL[protocol]}(?: +\S+){{5}} +(\d+)"
        for address, port, inode in re.findall(row, table, re.MULTILINE):
            listeners.append(Listener(_parse_address(address), int(port, 16), int(inode)))
    return [listener for listener in listeners if listener.address != _DOCKER_DNS and listener.port != ECHO_PORT]


def read_unix_listeners(process: int) -> set[int]:
    """Return the inodes of the listening Unix sockets in the network namespace of a process."""
    with suppress(OSError):
        table = Path(f"/proc/{process}/net/unix").read_text(errors="replace")
        return set(map(int, re.findall(r"^\w+: \w+ \w+ 00010000 \w+ \w+ +(\d+)", table, re.MULTILINE)))
    return set()


def _has_own_network(process: int | str) -> bool:
    try:
        return not Path(f"/proc/{process}/ns/net").samefile("/proc/self/ns/net")
    except OSError:  # it has exited
        return False


def read_own_listeners() -> list[Listener]:
    """Return the sockets on which programs listen in the current network namespace.

    A file in /proc takes milliseconds to read, because the kernel visits a table with all connections of the machine. Those
    files are therefore only the fallback for a kernel without sock_diag(7).
    """
    try:
        families = (socket.AF_INET, socket.AF_INET6)
        return [listener for family in families for protocol in ("tcp", "udp") for listener in _query(family, protocol)]
    except OSError:
        return read_listeners()


def _query(family: int, protocol: str) -> Iterator[Listener]:
    number = socket.IPPROTO_TCP if protocol == "tcp" else socket.IPPROTO_UDP
    request = struct.pack("BBxxI48x", family, number, 1 << int(_STATE_BY_PROTOCOL[protocol], 16))  # inet_diag_req_v2
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_SOCK_DIAG) as kernel:
        kernel.send(struct.pack("IHH8x", 16 + len(request), _SOCK_DIAG_BY_FAMILY, _REQUEST_DUMP) + request)
        messages = b""
        while messages := messages or kernel.recv(65_536):
            length, kind, code = struct.unpack_from("IH10xi", messages)
            if kind in (_NLMSG_ERROR, _NLMSG_DONE):
                if code:
                    raise OSError(-code, os.strerror(-code))
                return
            port, address, inode = struct.unpack_from("=4x2s2x16s44xI", messages, 16)  # inet_diag_msg
            address = address[:4] if family == socket.AF_INET else address.removeprefix(_IPV4_MAPPED)
            yield Listener(address, int.from_bytes(port), inode)
            messages = messages[length:]


def read_listening_ports(process: int | str = "self") -> list[int]:
    """Return the TCP ports on which programs listen in the network namespace of a process."""
    return sorted({listener.port for listener in read_listeners(process, ("tcp",))})


def _parse_address(text: str) -> bytes:
    """Decode an address that is printed as 32-bit words in the machine's byte order."""
    words = [struct.pack("I", int(word, 16)) for word in re.findall(".{8}", text)]
    return b"".join(words).removeprefix(_IPV4_MAPPED)
