"""UDP between the far ends of sockets; see udp(7). There is no broadcast or multicast."""

from __future__ import annotations

import errno
import socket
from collections import deque
from contextlib import suppress
from functools import partial

from rashomon.faults.cluster import Mode
from rashomon.harness.clusters.executables.packet_log import DELIVERED, SENT, udp_packet
from rashomon.simulation.simulator.servers.stack import FarEnd, NetworkStack, Route
from rashomon.simulation.virtual_time.host import CallFailed, DatagramSocket, SocketAddress, SocketState


class UdpSocket(DatagramSocket):
    def __init__(self, stack: NetworkStack, is_ipv6: bool) -> None:
        super().__init__(False, is_ipv6)
        self._stack = stack
        self._bound_ip = self.local.ip
        self._far_end: FarEnd | None = None
        self._senders: deque[SocketAddress | None] = deque()
        """The sender of each datagram that the program has yet to read. None stands for a refusal."""

    def attach(self, far_end: socket.socket) -> None:
        self._far_end = FarEnd(self._stack, far_end, self._on_closed)

    def _on_closed(self, events: int) -> bool:
        assert self._far_end is not None
        self._far_end.close()
        self._far_end = None
        self._stack.release(self)
        return False

    def bind(self, address: SocketAddress) -> None:
        self._stack.bind(self, address)
        self._bound_ip = address.ip

    def disconnect(self) -> None:
        self.state = SocketState.NEW
        self.remote = None
        self.local = self.local._replace(ip=self._bound_ip)

    def connect(self, address: SocketAddress) -> None:
        _, self.remote, self.local = self._stack.resolve(self, address)
        self.state = SocketState.CONNECTED

    def send_to(self, address: SocketAddress, data: bytes) -> None:
        target, address, sender = self._stack.resolve(self, address)
        self._stack.add_to_audit(self, data)
        self._record(SENT, target, address, data)
        route, route_back = self._stack.routes_to(target, "udp", address.port)
        if route.condition.mode is not Mode.RESET:
            route.send("datagram", len(data), partial(self._on_arrived, target, address, sender, data, route_back))

    def _on_arrived(
        self, target: NetworkStack, address: SocketAddress, sender: SocketAddress, data: bytes, route_back: Route
    ) -> None:
        receiver = target.find(UdpSocket, False, address)
        if receiver is not None and receiver.remote in (None, sender):
            if receiver._enqueue(sender, data):
                self._record(DELIVERED, target, address, data)
        elif self.remote == address:  # only a connected socket learns of an ICMP error
            route_back.send("refused", 0, partial(self._enqueue, None, b""))

    def _record(self, event: int, target: NetworkStack, address: SocketAddress, data: bytes) -> None:
        if (log := self._stack.log) and target is not self._stack:
            addresses = socket.inet_aton(self._stack.address) + socket.inet_aton(target.address)
            log.add(self._stack.world.loop.now, event, udp_packet(addresses, (self.local.port, address.port), data))

    def _enqueue(self, sender: SocketAddress | None, data: bytes) -> bool:
        """Hand a datagram to the program, and return whether there was room for it."""
        if self._far_end is not None:
            with suppress(BlockingIOError, ConnectionError):  # a full buffer drops the datagram
                self._far_end.connection.send(data)
                self._senders.append(sender)
                self._stack.wake()
                return True
        return False

    def next_sender(self, peek: bool) -> SocketAddress:
        sender = None if not self._senders else self._senders[0] if peek else self._senders.popleft()
        if sender is None:
            raise CallFailed(errno.ECONNREFUSED)
        return sender
