"""Learns the host names by which the programs in a container know an address, without sending a query."""

from __future__ import annotations

import re
import socket
import struct
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

_TYPE_A = 1
_UDP_HEADER_BYTES = 8
_DNS_HEADER_BYTES = 12


class HostNames:
    """The names in `/etc/hosts`, and those in the responses of the container's DNS servers."""

    def __init__(self) -> None:
        self._names_by_address = defaultdict[str, list[str]](list)
        for address, names in re.findall(r"(?m)^([\d.]+)\s+([^#\n]*)", Path("/etc/hosts").read_text("utf-8")):
            self._names_by_address[address] += names.lower().split()
        self.sockets: list[socket.socket] = []
        """Raw sockets that get a copy of each response. Call `read_responses` when one is readable."""
        for server in re.findall(r"(?m)^nameserver\s+([\d.]+)\s*$", Path("/etc/resolv.conf").read_text("utf-8")):
            copies = socket.socket(socket.AF_INET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_UDP)
            with suppress(OSError):  # an internal network has no route to the server
                copies.connect((server, 0))
            self.sockets.append(copies)

    def of(self, address: str) -> list[str]:
        """Return the names of an address, with the most recently resolved name first."""
        self.read_responses()
        return self._names_by_address[address]

    def read_responses(self) -> None:
        for copies in self.sockets:
            with suppress(OSError):  # there are no more responses
                while packet := copies.recv(65_536):
                    for name, address in addresses_in(packet[(packet[0] & 15) * 4 + _UDP_HEADER_BYTES :]):
                        self._names_by_address[address] = list(dict.fromkeys([name, *self._names_by_address[address]]))


def addresses_in(response: bytes) -> Iterator[tuple[str, str]]:
    """Yield the queried name with each IPv4 address in a DNS response (RFC 1035, section 4.1)."""
    with suppress(IndexError, struct.error):  # it is truncated, or no DNS message
        (answers,) = struct.unpack_from("!H", response, 6)
        name, position = _read_name(response, _DNS_HEADER_BYTES)
        position += 4  # the type and the class of the question
        for _ in range(answers):
            _, position = _read_name(response, position)
            kind, size = struct.unpack_from("!H6xH", response, position)
            position += 10
            if kind == _TYPE_A:
                yield name, socket.inet_ntoa(struct.unpack_from("4s", response, position)[0])
            position += size


def _read_name(message: bytes, position: int) -> tuple[str, int]:
    """Return the uncompressed part of a name, and the position after the name."""
    labels = []
    while 0 < (size := message[position]) < 64:
        labels.append(message[position + 1 : position + 1 + size].decode("ascii", "replace"))
        position += 1 + size
    return ".".join(labels).lower(), position + (2 if size else 1)
