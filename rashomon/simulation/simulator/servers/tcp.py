"""TCP between the far ends of two sockets; see tcp(7).

A sender reads its far end, and sends the bytes in segments that carry their position in the stream. The end of the stream takes
one more position. Lost segments are sent again with Linux's backoff, so a connection stays silent for a while after a long
partition, as a real one does. Acknowledgments take no time, and are lost only on a link that is cut in both directions.
There is no congestion control, and no limit on the number of connections that wait to be accepted.

No fault affects a loopback connection within a process, such as that of a gRPC gateway. In a Go server with one CPU, such a
connection is direct: the process gets both ends of one socket pair, so that its data costs no stops and no events.
"""

from __future__ import annotations

import errno
import fcntl
import socket
import termios
from collections import deque
from contextlib import suppress
from functools import partial

from rashomon.faults.cluster import Mode
from rashomon.faults.randomness import random_share_for
from rashomon.harness.clusters.executables.packet_log import ACK, DELIVERED, SENT, SYN, tcp_packet
from rashomon.simulation.simulator.event_loop import MILLISECOND, SECOND
from rashomon.simulation.simulator.servers.stack import (
    HUNG_UP,
    READABLE,
    SOL_SOCKET,
    WRITABLE,
    FarEnd,
    NetworkStack,
    Route,
)
from rashomon.simulation.virtual_time.host import CallFailed, SocketAddress, SocketState, StreamSocket

WINDOW_BYTES = 1 << 20
"""How much a connection buffers in addition to the two socket pairs, before the writer has to wait."""
_SEGMENT_BYTES = 64 * 1024
_MAX_CUTS_PER_BURST = 3  # each segment costs CPU time
_FIRST_RETRY_NS, _FIRST_SYN_RETRY_NS, _LONGEST_RETRY_NS = 200 * MILLISECOND, SECOND, 120 * SECOND
_MAX_RETRIES, _MAX_SYN_RETRIES = 15, 6  # tcp_retries2 and tcp_syn_retries
_HARMLESS_WRITES, _HARMLESS_BYTES = 8, 4096
"""This much output leaves a socket pair writable, so no thread can be waiting for the far end to read it."""

_SOL_TCP = 6
_KEEPALIVE, _LINGER, _USER_TIMEOUT = (SOL_SOCKET, 9), (SOL_SOCKET, 13), (_SOL_TCP, 18)
_KEEP_IDLE, _KEEP_INTERVAL, _KEEP_COUNT = (
    (_SOL_TCP, 4, 7200),
    (_SOL_TCP, 5, 75),
    (_SOL_TCP, 6, 9),
)  # with their defaults
_RESET_ON_CLOSE = b"\1\0\0\0\0\0\0\0"  # SO_LINGER with a time of zero


class TcpSocket(StreamSocket):
    """A listener, or one end of a connection. A connection has no far end before it is accepted, or after it is closed."""

    _peer: TcpSocket
    _route: Route
    _route_back: Route

    def __init__(self, stack: NetworkStack, is_ipv6: bool) -> None:
        super().__init__(True, is_ipv6)
        self.target = ""
        """The machine to which this socket has connected. Empty for an accepted connection."""
        self._stack = stack
        self._loop = stack.world.loop
        self._far_end: FarEnd | None = None
        self._waiting: deque[TcpSocket] = deque()
        self._has_peer = self._is_direct = False
        self._is_released = False
        """Whether the program has closed the socket. What it has written is still delivered."""

        self._cuts: deque[int] = deque()
        """The positions in the stream at which a segment has to end."""
        self._outbox = bytearray()
        """The bytes from the position `_acknowledged` on."""
        self._acknowledged = self._sent = self._retries = self._collected_writes = 0
        self._end: int | None = None
        """The position of the end of the outgoing stream, once the program has ended it."""
        self._has_timer = False
        self._resent_from = -1
        self._heard_ns = 0
        self._keepalive_number = 0
        self._has_request = False
        """Whether this is an accepted connection that has received data since it last sent any."""
        self._loss: Mode | None = None
        """How a response was lost. Nothing that follows it arrives either."""

        self._inbox = bytearray()
        self._received = 0
        self._early: dict[int, bytes] = {}
        self._has_ended = False
        """Whether the incoming stream has ended."""

    # ---- for the program

    def attach(self, far_end: socket.socket) -> None:
        self._far_end = FarEnd(self._stack, far_end, self._on_ready)
        self._is_direct = False  # the peer may have closed its end before the connection was accepted
        if self.was_connected:
            self._deliver()
        if self.state is SocketState.CLOSED:
            self._close_far_end()

    def bind(self, address: SocketAddress) -> None:
        self._stack.bind(self, address)

    def listen(self) -> None:
        if not self.local.port:
            self.bind(self.local)
        self.state = SocketState.LISTENING

    def accept(self) -> tuple[StreamSocket | None, bool]:
        return self._waiting.popleft() if self._waiting else None, bool(self._waiting)

    def take_direct_end(self) -> socket.socket | None:
        if not self._is_direct or self._peer._far_end is None:
            return None
        end = self._peer._far_end.connection.dup()
        self._peer._close_far_end()
        self._stack.release(self._peer)
        self._is_released = self._peer._is_released = True
        return end

    def connect(self, address: SocketAddress) -> None:
        if self.state is not SocketState.NEW:
            raise CallFailed(errno.EISCONN)
        target, self.remote, self.local = self._stack.resolve(self, address)
        self._route, self._route_back = self._stack.routes_to(target, "tcp", address.port)
        self.state = SocketState.CONNECTING
        self.target = target.name
        self._send_syn(target, 0)

    def set_option(self, level: int, name: int, value: bytes) -> None:
        super().set_option(level, name, value)
        if self.state is SocketState.CONNECTED and (level, name) in (_KEEPALIVE, _KEEP_IDLE[:2]):
            self._start_keepalive()

    # ---- the far end

    def before_write(self) -> None:
        """End a segment between two writes, so that the peer may read the first without the second, as on a real network."""
        is_burst = 0 < self.writes - self._collected_writes <= _MAX_CUTS_PER_BURST
        if is_burst and self.state is SocketState.CONNECTED and self._far_end is not None:
            unread = int.from_bytes(fcntl.ioctl(self._far_end.connection, termios.FIONREAD, bytes(4)), "little")
            self._cuts.append(self._acknowledged + len(self._outbox) + unread)
        super().before_write()

    def _on_ready(self, events: int) -> bool:
        if self.state is not SocketState.CONNECTED:
            self._close()
            return True
        if events & WRITABLE:
            self._deliver()
        if not events & (READABLE | HUNG_UP):
            return False
        size = len(self._outbox)
        has_unread_input = self._read_far_end()
        harmless_writes = 0 if self.has_unseen_writes else _HARMLESS_WRITES
        may_unblock = (
            len(self._outbox) - size > _HARMLESS_BYTES or self.writes - self._collected_writes > harmless_writes
        )
        self._collected_writes = self.writes
        is_hung_up = bool(events & HUNG_UP)
        if is_hung_up and (has_unread_input or self._inbox or self.options.get(_LINGER) == _RESET_ON_CLOSE):
            self._end = None
            self._send_new()
            self._abort()
            return False
        self._send_new()
        if is_hung_up:
            self._is_released = True
            self._close_far_end()
            self._stack.release(self)
        self._update_watch()
        return may_unblock

    def _read_far_end(self) -> bool:
        """Move the program's output to the outbox. Returns whether the program has closed the socket with unread input."""
        assert self._far_end is not None
        try:
            while data := self._far_end.connection.recv(_SEGMENT_BYTES):
                self._stack.add_to_audit(self, data)
                self._outbox += data
        except BlockingIOError:
            return False
        except ConnectionResetError:
            return True
        if self._end is None:
            self._end = self._acknowledged + len(self._outbox)
        return False

    def _deliver(self) -> None:
        """Move as much of the inbox to the program as fits."""
        if self._far_end is None:
            return
        connection = self._far_end.connection
        try:
            if self._inbox:
                del self._inbox[: connection.send(self._inbox)]
        except BlockingIOError:
            pass
        except ConnectionError:  # the program has shut down its input
            self._inbox.clear()
        if self._has_ended and not self._inbox:
            connection.shutdown(socket.SHUT_WR)
        self._update_watch()
        self._peer._update_watch()
        self._stack.wake()

    def _update_watch(self) -> None:
        if self._far_end is not None and self.state is SocketState.CONNECTED and not self._is_direct:
            has_room = self._end is None and len(self._outbox) + len(self._peer._inbox) < WINDOW_BYTES
            self._far_end.watch(READABLE * has_room | WRITABLE * bool(self._inbox))

    def _close_far_end(self) -> None:
        if self._far_end is not None:
            self._far_end.close()
            self._far_end = None
            self._inbox.clear()

    def _close(self, error: int = 0) -> None:
        if self.state is SocketState.CLOSED:
            return
        self.state = SocketState.CLOSED
        self.error = error
        self._outbox.clear()
        self._close_far_end()
        self._stack.release(self)
        self._stack.wake()
        while self._waiting:
            self._waiting.popleft()._abort()

    def _abort(self) -> None:
        self._close()
        self._route.send("reset", 0, self._peer._on_reset)

    def _on_reset(self) -> None:
        is_connecting = self.state is SocketState.CONNECTING
        self._close(errno.ECONNREFUSED if is_connecting else errno.EPIPE if self._has_ended else errno.ECONNRESET)

    # ---- the handshake

    def _send_syn(self, target: NetworkStack, attempt: int) -> None:
        if self.state is not SocketState.CONNECTING:
            return
        if attempt > _MAX_SYN_RETRIES:
            self._close(errno.ETIMEDOUT)
        elif self._route.condition.mode is Mode.REFUSE:
            self._loop.call_later(self._route.delay_ns, self._on_reset)
        else:
            self._route.send("connect", 0, partial(self._on_syn_arrived, target))
            self._loop.call_later(_FIRST_SYN_RETRY_NS << attempt, self._send_syn, target, attempt + 1)

    def _on_syn_arrived(self, target: NetworkStack) -> None:
        if self.state is not SocketState.CONNECTING or self.remote is None:
            return
        if (listener := target.find(TcpSocket, True, self.remote)) is None:
            self._route_back.send("refused", 0, self._on_reset)
            return
        if not self._has_peer:
            peer = self._peer = TcpSocket(target, listener.is_ipv6)
            peer._peer, peer._route, peer._route_back = self, self._route_back, self._route
            peer.local, peer.remote, peer.options = self.remote, self.local, dict(listener.options)
            self._has_peer = True
            is_loopback = target is self._stack and self.remote.ip != target.address
            self._is_direct = peer._is_direct = is_loopback and 0 != self.direct_owner == listener.direct_owner
        self._route_back.send("accepted", 0, self._on_accepted)

    def _on_accepted(self) -> None:
        if self.state is not SocketState.CONNECTING or self._far_end is None:
            return
        with suppress(BlockingIOError):
            while self._far_end.connection.recv(_SEGMENT_BYTES):  # the bytes that kept the socket from being writable
                pass
        self._establish()
        self._loop.call_later(self._route.delay_ns, self._peer._join_listener)

    def _join_listener(self) -> None:
        if self.state is not SocketState.NEW:
            return
        listener = self._stack.find(TcpSocket, True, self.local)
        if listener is None or listener._far_end is None:
            self._abort()
            return
        self._establish()
        listener._waiting.append(self)
        with suppress(BlockingIOError, ConnectionError):
            listener._far_end.connection.send(b"c")

    def _establish(self) -> None:
        self.state = SocketState.CONNECTED
        self.was_connected = True
        self._heard_ns = self._loop.now
        self._record(SENT | DELIVERED, -1, flags=SYN if self.target else SYN | ACK)
        self._update_watch()
        self._start_keepalive()
        self._stack.wake()

    def _record(self, event: int, position: int, data: bytes = b"", flags: int = ACK) -> None:
        """Add a segment of this socket to the recorded traffic, as the packet that a real network would have carried."""
        log = self._stack.log
        peer = self._peer
        if log and peer._stack is not self._stack:
            addresses = socket.inet_aton(self._stack.address) + socket.inet_aton(peer._stack.address)
            packet = tcp_packet(addresses, (self.local.port, peer.local.port), position, self._received, flags, data)
            log.add(self._loop.now, event, packet)

    # ---- sending

    def _send_new(self) -> None:
        if not self._retries and (self._outbox or self._end is not None):
            self._send_outbox()

    def _send_outbox(self) -> None:
        """Send the bytes from the position `_sent` on. A narrow link gets only what it can carry in a quarter of a second."""
        rate = self._route.condition.rate_bytes_per_second
        limit = max(1, rate // 4) if rate else 2 * WINDOW_BYTES
        while (start := self._sent - self._acknowledged) < min(len(self._outbox), limit):
            while self._cuts and self._cuts[0] <= self._sent:
                self._cuts.popleft()
            size = min(_SEGMENT_BYTES, self._cuts[0] - self._sent) if self._cuts else _SEGMENT_BYTES
            self._send_segment(bytes(self._outbox[start : min(start + size, limit)]))
        if self._sent == self._end:
            self._send_segment(b"")
        self._start_timer()

    def _send_segment(self, data: bytes) -> None:
        position = self._sent
        route = self._route
        self._sent += len(data) or 1
        self._record(SENT, position, data)
        arrive = partial(self._peer._on_segment, position, data)
        if data and self._has_request:
            self._has_request = False
            self._loss = self._loss or route.response_loss(f"{self.remote} {position}")
        if self._loss is Mode.DROP_RESPONSE:
            self._loop.call_later(0, self._on_acknowledgment, self._sent, False)
        elif self._loss is Mode.RESET_RESPONSE:
            self._loop.call_later(0, self._on_reset)
            route.send("reset", 0, self._peer._on_reset)
        elif route.condition.mode is Mode.REFUSE:
            self._loop.call_later(route.delay_ns, self._on_reset)
        elif data and self._triggers_reset():
            self._loop.call_later(route.delay_ns, self._on_reset)
            # As in a real cluster, half of the requests take effect although their connection is reset.
            arrives = bool(self.target) and self._roll("arrives") < 0.5
            route.send("data", len(data), arrive if arrives else self._peer._on_reset)
        else:
            route.send("data" if data else "close", len(data), arrive)

    def _triggers_reset(self) -> bool:
        """Return whether the segment that is being sent resets the connection."""
        condition = self._route.condition
        is_trigger = condition.mode is Mode.RESET and (bool(self.target) or condition.resets_any_data)
        return is_trigger and self._roll("reset") < condition.share

    def _roll(self, purpose: str) -> float:
        return random_share_for(self._stack.world.seed, purpose, self._stack.name, self.local.port, self._sent)

    def _start_timer(self) -> None:
        if self._sent > self._acknowledged and not self._has_timer:
            self._has_timer = True
            routes = self._route, self._route_back
            round_trip_ns = sum(route.delay_ns + route.condition.latency_ms * MILLISECOND for route in routes)
            delay_ns = min((_FIRST_RETRY_NS + round_trip_ns) << self._retries, _LONGEST_RETRY_NS)
            if self._route.condition.rate_bytes_per_second:
                delay_ns += SECOND
            self._loop.call_later(delay_ns, self._on_timer, self._acknowledged)

    def _on_timer(self, acknowledged: int) -> None:
        self._has_timer = False
        if self.state is not SocketState.CONNECTED:
            return
        if acknowledged != self._acknowledged:
            self._start_timer()
            return
        self._retries += 1
        waited_ms = (_FIRST_RETRY_NS << self._retries) // MILLISECOND - _FIRST_RETRY_NS // MILLISECOND
        if self._retries > _MAX_RETRIES or 0 < self.option(*_USER_TIMEOUT) <= waited_ms:
            self._close(errno.ETIMEDOUT)
            return
        self._sent = self._acknowledged
        self._send_outbox()

    def _on_acknowledgment(self, received: int, has_gap: bool) -> None:
        if self.state is not SocketState.CONNECTED:
            return
        self._heard_ns = self._loop.now
        if received > self._acknowledged:
            del self._outbox[: received - self._acknowledged]
            self._acknowledged, self._sent, self._retries = received, max(self._sent, received), 0
        if has_gap and self._resent_from != received:  # a fast retransmission
            self._sent = self._resent_from = received
        self._send_new()
        self._update_watch()

    # ---- receiving

    def _on_segment(self, position: int, data: bytes) -> None:
        self._join_listener()
        is_unwanted = self._is_released and bool(data) and position + len(data) > self._received
        if self.state is SocketState.CLOSED or is_unwanted:
            self._abort()
            return
        self._peer._record(DELIVERED, position, data)
        self._heard_ns = self._loop.now
        received = self._received
        self._early[position] = max(data, self._early.get(position, b""), key=len)
        while self._early and (first := min(self._early)) <= self._received:
            segment = self._early.pop(first)
            self._inbox += segment[self._received - first :]
            self._received = max(self._received, first + (len(segment) or 1))
            self._has_ended |= not segment
        self._record(SENT, self._sent)
        if not self._route.is_cut:
            self._peer._on_acknowledgment(self._received, bool(self._early))
        if self._received > received:
            self._has_request = not self.target
            self._deliver()

    # ---- keepalive

    def _start_keepalive(self) -> None:
        self._keepalive_number += 1
        if self.option(*_KEEPALIVE):
            due_ns = self._heard_ns + max(1, self.option(*_KEEP_IDLE)) * SECOND
            self._loop.call_at(due_ns, self._probe, self._keepalive_number, self._heard_ns, 0)

    def _probe(self, number: int, heard_ns: int, failures: int) -> None:
        if number != self._keepalive_number or self.state is not SocketState.CONNECTED or self._is_released:
            return
        if heard_ns != self._heard_ns:
            self._start_keepalive()
        elif failures >= self.option(*_KEEP_COUNT) and not self._outbox:
            self._close(errno.ETIMEDOUT)
        elif self._route.is_cut or self._route_back.is_cut:
            self._loop.call_later(
                max(1, self.option(*_KEEP_INTERVAL)) * SECOND, self._probe, number, heard_ns, failures + 1
            )
        elif self._peer.state is SocketState.CLOSED:
            self._on_reset()
        else:
            self._heard_ns = self._loop.now
            self._start_keepalive()
