"""The interface between a traced server and the simulated machine on which it runs.

A program without a host has only its standard streams and its directory. A server also has a network, a disk and a user, which
the handlers in `server/` provide through the classes of this module. `simulation/simulator/servers/` implements the network
and the disk. Methods report the error of a system call by raising `CallFailed`.
"""

from __future__ import annotations

import socket
from abc import ABC, abstractmethod
from collections.abc import Generator
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple, Protocol

from rashomon.simulation.virtual_time.descriptors import DescriptorCopy
from rashomon.simulation.virtual_time.file_view import FileIdentity, FileView

ANY, ANY_6, LOOPBACK, LOOPBACK_6 = "0.0.0.0", "::", "127.0.0.1", "::1"

ByteRange = tuple[int, int] | None
"""The part of a file that a sync covers, or None for the whole file."""


class CallFailed(Exception):
    """Ends a handler, and makes its call fail with an error number."""

    def __init__(self, error_number: int) -> None:
        self.error_number = error_number


class SocketAddress(NamedTuple):
    """An IP address and a port. An IPv6 socket shows an IPv4 address in its mapped form, which is never used here."""

    ip: str
    port: int


class SocketState(Enum):
    NEW = auto()
    LISTENING = auto()
    CONNECTING = auto()
    CONNECTED = auto()
    CLOSED = auto()


class NetworkSocket(ABC):
    """A TCP or UDP socket. The program really has one end of a Unix socket pair, and this object has the far end."""

    def __init__(self, is_stream: bool, is_ipv6: bool) -> None:
        self.is_stream = is_stream
        self.is_ipv6 = is_ipv6
        self.state = SocketState.NEW
        self.local = SocketAddress(ANY_6 if is_ipv6 else ANY, 0)
        self.remote: SocketAddress | None = None
        self.was_connected = False
        self.error = 0
        """The error that the next read, write or query of SO_ERROR reports."""
        self.options: dict[tuple[int, int], bytes] = {}
        """The values that the program has set, by level and name."""
        self.writes = 0
        """The number of calls with which the program has written to the socket."""
        self.has_unseen_writes = False
        """Whether `writes` may count only the calls that have failed; see `server/go_shortcuts.py`."""
        self.direct_owner = 0
        """The ID of the process that created the socket, if its connections to itself bypass the simulator. Otherwise 0."""

    def before_write(self) -> None:
        """Take note that the program is about to write to the socket."""
        self.writes += 1

    def option(self, level: int, name: int, default: int = 0) -> int:
        """Return the value of an option whose type is `int`, or that starts with an `int`."""
        value = self.options.get((level, name))
        return default if value is None else int.from_bytes(value[:4], "little")

    def set_option(self, level: int, name: int, value: bytes) -> None:
        self.options[level, name] = value

    @abstractmethod
    def attach(self, far_end: socket.socket) -> None:
        """Take over the far end of the program's descriptor."""

    @abstractmethod
    def bind(self, address: SocketAddress) -> None: ...

    @abstractmethod
    def connect(self, address: SocketAddress) -> None:
        """Set the peer. A stream starts its handshake, and discards the bytes at its far end when that has succeeded."""


class StreamSocket(NetworkSocket):
    @abstractmethod
    def listen(self) -> None:
        """Accept connections. Each new connection writes a byte to the far end, to make the socket readable."""

    @abstractmethod
    def accept(self) -> tuple[StreamSocket | None, bool]:
        """Return the oldest waiting connection, which has no far end yet, and whether more connections are waiting."""

    @abstractmethod
    def take_direct_end(self) -> socket.socket | None:
        """Give up the peer's far end, to be the program's end of this accepted connection. None unless it is direct."""


class DatagramSocket(NetworkSocket):
    @abstractmethod
    def disconnect(self) -> None: ...

    @abstractmethod
    def send_to(self, address: SocketAddress, data: bytes) -> None: ...

    @abstractmethod
    def next_sender(self, peek: bool) -> SocketAddress:
        """Return the sender of the datagram that the program has just read. Fails if it only stood for a refusal."""


class HostNetwork(Protocol):
    name: str
    address: str
    sockets: dict[FileIdentity, NetworkSocket]
    """The sockets by the identity of the program's end, which `dup`, `fork` and `exec` preserve."""

    def new_socket(self, is_stream: bool, is_ipv6: bool) -> NetworkSocket: ...

    def listening_ports(self) -> list[int]: ...


class HostDisk(Protocol):
    """The disk that holds a replica's directory. Only `count_change` accepts files that it does not hold."""

    def holds(self, path: bytes) -> bool:
        """Return whether a real path is on this disk."""

    def needs_results(self) -> bool:
        """Return whether `record_write` and `record_size` must be called. Otherwise writes cost a stop less."""

    def record_open(self, file: DescriptorCopy) -> None:
        """Note that a file was opened for writing. Its syncs will not report earlier errors."""

    def count_change(self, file: DescriptorCopy) -> None:
        """Note that a file is created or changed. This file may be on any disk."""

    def before_change(self, file: DescriptorCopy, needs_space: bool) -> None:
        """Prepare for a write, or for a change of a file's size."""

    def record_write(self, file: DescriptorCopy, offset: int, length: int) -> None: ...

    def record_size(self, file: DescriptorCopy) -> None: ...

    def sync(self, file: DescriptorCopy | None, byte_range: ByteRange) -> Generator[int, None, None]:
        """Sync a file, or all files if `file` is None. Yields the nanoseconds that the calling thread has to wait."""


@dataclass(eq=False)
class ProgramHost:
    """What one server sees of its machine. The servers of a machine share its network and its files."""

    network: HostNetwork
    files: FileView
    disk: HostDisk | None
    """The disk whose faults affect the program. A script has none."""
    user_id: int
    cpus: int
    limits: dict[int, tuple[int, int]] = field(default_factory=dict)
    """The resource limits that the program has set."""
    segment_sizes: list[int] = field(default_factory=list)
    """The sizes of the program's System V segments. A segment's ID is its position, counted from 1."""
