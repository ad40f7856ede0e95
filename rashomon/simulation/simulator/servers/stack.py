"""The network stack of a simulated machine: its ports, its routes to other machines, and the far ends of its sockets.

All of this code runs while the programs' threads are stopped.
"""

from __future__ import annotations

import errno
import select
import socket
from collections.abc import Callable, Mapping
from typing import TypeVar

from rashomon.faults.cluster import CLEAR, Condition, Link, Mode
from rashomon.harness.clusters.executables.packet_log import PacketLog
from rashomon.simulation.simulator.network import LinkDirection
from rashomon.simulation.simulator.world import BaseWorld
from rashomon.simulation.virtual_time.audit import Audit
from rashomon.simulation.virtual_time.file_view import FileIdentity
from rashomon.simulation.virtual_time.host import (
    ANY,
    ANY_6,
    LOOPBACK,
    LOOPBACK_6,
    CallFailed,
    NetworkSocket,
    SocketAddress,
    SocketState,
)

READABLE, WRITABLE, HUNG_UP = 0x1, 0x4, 0x10  # events of epoll(7)
SOL_SOCKET = 1
_REUSE_ADDRESS, _REUSE_PORT, _ONLY_IPV6 = (SOL_SOCKET, 2), (SOL_SOCKET, 15), (41, 26)
_EPHEMERAL_PORTS = range(32_768, 61_000)
_DIRECT_DELAY_NS = 20_000
_ACKNOWLEDGMENTS = ("accepted", "refused", "reset")
"""The kinds of packets that only acknowledge or reject what the other side has sent."""

_Socket = TypeVar("_Socket", bound=NetworkSocket)


class FarEnd:
    """The harness's end of a Unix socket whose other end belongs to a program.

    `on_ready` receives the events of epoll(7), and returns whether it may have unblocked a thread of the program.
    """

    def __init__(self, stack: NetworkStack, connection: socket.socket, on_ready: Callable[[int], bool]) -> None:
        self.connection = connection
        self.on_ready = on_ready
        self._stack = stack
        self._events = 0
        self.number = stack.far_end_count = stack.far_end_count + 1
        stack.far_ends[connection.fileno()] = self
        stack.epoll.register(connection, 0)

    def watch(self, events: int) -> None:
        """Set the events of interest. `HUNG_UP` is always reported, so `on_ready` must then close this end."""
        if events != self._events:
            self._events = events
            self._stack.epoll.modify(self.connection, events)

    def close(self) -> None:
        if self._stack.far_ends.pop(self.connection.fileno(), None):
            self._stack.epoll.unregister(self.connection)
            self.connection.close()


class Route:
    """The way of packets from one machine to another. Faults cannot affect a route without a `direction`."""

    def __init__(self, world: BaseWorld, direction: LinkDirection | None, protocol: str, port: int) -> None:
        self.direction = direction
        self._world = world
        self._kind = f"{protocol}{port}"
        self._port = port

    @property
    def condition(self) -> Condition:
        return CLEAR if self.direction is None else self.direction.condition

    @property
    def is_cut(self) -> bool:
        """Whether not even an acknowledgment passes."""
        return self.condition.mode in (Mode.DROP, Mode.REFUSE) and self.condition.affected_streams == "both"

    @property
    def delay_ns(self) -> int:
        """The least time that a packet takes, without the latency of a fault."""
        return _DIRECT_DELAY_NS if self.direction is None else self.direction.delay_ns

    def response_loss(self, name: str) -> Mode | None:
        """Return how this route loses the response with the given name, or None if the response arrives."""
        return None if self.direction is None else self._world.network.response_loss(self.direction.link, name)

    def send(self, kind: str, size: int, deliver: Callable[[], object]) -> None:
        """Send a packet with `size` bytes of data."""
        passes_cut = self.condition.mode is Mode.DROP and not self.is_cut and kind in _ACKNOWLEDGMENTS
        if self.direction is None or passes_cut:
            self._world.loop.call_later(self.delay_ns, deliver)
            return
        text = b'{"type":"%b","port":%d,"bytes":%d}' % (kind.encode(), self._port, size)
        if self.condition.rate_bytes_per_second:
            text = text.ljust(size)  # the network charges for the length of the text
        self._world.network.send(self.direction, self._kind, text, _arrive, deliver)


def _arrive(deliver: Callable[[], object], text: bytes) -> None:
    deliver()


class NetworkStack:
    """The sockets of one machine. `wake` asks the machine to run its programs, because one of their sockets has changed."""

    def __init__(
        self,
        world: BaseWorld,
        name: str,
        address: str,
        stacks_by_address: Mapping[str, NetworkStack],
        wake: Callable[[], None],
        audit: Audit | None,
    ) -> None:
        self.world = world
        self.name = name
        self.address = address
        self.wake = wake
        self.audit = audit
        self.log: PacketLog | None = None
        """The log of the whole network, while the run records its traffic."""
        self.sockets: dict[FileIdentity, NetworkSocket] = {}
        self.epoll = select.epoll()
        self.far_ends: dict[int, FarEnd] = {}
        self.far_end_count = 0
        self.stacks_by_address = stacks_by_address
        self._bound: dict[tuple[bool, int], list[NetworkSocket]] = {}
        """The sockets that have a port, by whether they are streams and by the port."""
        self._used_ports = 0

    def collect(self) -> bool:
        """Take what the programs have written or closed, in a repeatable order. Returns whether a thread may be unblocked."""
        if not (polled := self.epoll.poll(0, len(self.far_ends) + 1)):
            return False
        ready = [(self.far_ends[descriptor], events) for descriptor, events in polled]
        ready.sort(key=lambda item: item[0].number)
        may_unblock = False
        for far_end, events in ready:
            if far_end.connection.fileno() >= 0:
                may_unblock |= far_end.on_ready(events)
        return may_unblock

    def close(self) -> None:
        for far_end in list(self.far_ends.values()):
            far_end.close()
        self.epoll.close()

    # ---- ports

    def bind(self, sock: NetworkSocket, address: SocketAddress) -> None:
        if sock.local.port:
            raise CallFailed(errno.EINVAL)
        if address.ip not in (ANY, ANY_6, self.address) and not _is_loopback(address.ip):
            raise CallFailed(errno.EADDRNOTAVAIL)
        if (
            sock.is_stream,
            address.port,
        ) in self._bound and self.collect():  # the port's owner may just have been closed
            self.wake()
        for other in self._bound.get((sock.is_stream, address.port), ()):
            overlaps = _covers(other, other.local.ip, address.ip) or _covers(sock, address.ip, other.local.ip)
            if overlaps and not _may_share_port(sock, other):
                raise CallFailed(errno.EADDRINUSE)
        sock.local = SocketAddress(address.ip, address.port or self._free_port(sock.is_stream))
        self._bound.setdefault((sock.is_stream, sock.local.port), []).append(sock)

    def _free_port(self, is_stream: bool) -> int:
        for _ in _EPHEMERAL_PORTS:
            self._used_ports += 1
            if (is_stream, port := _EPHEMERAL_PORTS[self._used_ports % len(_EPHEMERAL_PORTS)]) not in self._bound:
                return port
        raise CallFailed(errno.EADDRNOTAVAIL)

    def release(self, sock: NetworkSocket) -> None:
        key = sock.is_stream, sock.local.port
        if sock in (owners := self._bound.get(key, [])):
            owners.remove(sock)
            if not owners:
                del self._bound[key]

    def find(self, kind: type[_Socket], is_stream: bool, address: SocketAddress) -> _Socket | None:
        """Return the listener, or the socket for datagrams, that receives what is sent to an address."""
        for sock in self._bound.get((is_stream, address.port), ()):
            is_receiving = sock.state is SocketState.LISTENING or not is_stream
            if isinstance(sock, kind) and is_receiving and _covers(sock, sock.local.ip, address.ip):
                return sock
        return None

    def listening_ports(self) -> list[int]:
        owners = (sock for sockets in self._bound.values() for sock in sockets)
        return sorted({sock.local.port for sock in owners if sock.state is SocketState.LISTENING})

    # ---- routes

    def resolve(self, sock: NetworkSocket, address: SocketAddress) -> tuple[NetworkStack, SocketAddress, SocketAddress]:
        """Return the machine at an address, the address in its usual form, and the address from which a socket sends there.

        Only the machines of the run exist. A socket without a port gets one.
        """
        ip = {ANY: LOOPBACK, ANY_6: LOOPBACK_6}.get(address.ip, address.ip)
        if (target := self if _is_loopback(ip) else self.stacks_by_address.get(ip)) is None:
            raise CallFailed(errno.ENETUNREACH)
        if not sock.local.port:
            self.bind(sock, sock.local)
        source = sock.local.ip
        if source in (ANY, ANY_6):
            source = LOOPBACK_6 if ip == LOOPBACK_6 else LOOPBACK if _is_loopback(ip) else self.address
        return target, SocketAddress(ip, address.port), SocketAddress(source, sock.local.port)

    def routes_to(self, target: NetworkStack, protocol: str, port: int) -> tuple[Route, Route]:
        """Return the routes to a machine and back, for an exchange that this machine begins."""
        link = Link(self.name, target.name)
        network = self.world.network
        there = network.requests.get(link)
        back = network.responses.get(link)
        return Route(self.world, there, protocol, port), Route(self.world, back, protocol, port)

    def add_to_audit(self, sock: NetworkSocket, data: bytes) -> None:
        if self.audit is not None:
            self.audit.add("network", f"{self.world.loop.now} {self.name}:{sock.local.port}", data)


def _is_loopback(ip: str) -> bool:
    return ip.startswith("127.") or ip == LOOPBACK_6


def _covers(sock: NetworkSocket, bound_ip: str, ip: str) -> bool:
    """Return whether a socket that is bound to `bound_ip` receives what is sent to `ip`."""
    if bound_ip == ANY_6:
        return ":" in ip or not sock.option(*_ONLY_IPV6)
    return ":" not in ip if bound_ip == ANY else bound_ip == ip


def _may_share_port(first: NetworkSocket, second: NetworkSocket) -> bool:
    if first.option(*_REUSE_PORT) and second.option(*_REUSE_PORT):
        return True
    reuses = first.option(*_REUSE_ADDRESS) and second.option(*_REUSE_ADDRESS)
    return bool(reuses) and second.state is not SocketState.LISTENING
