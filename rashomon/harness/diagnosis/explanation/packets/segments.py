"""Reassembles a recording into segments: the data that one member sent to another, with the time of its arrival.

A TCP segment has arrived only if the receiver's kernel acknowledged it, which rules out data for a connection that died with
its process. It arrives together with the last segment that it had to wait for, and a retransmission adds nothing.
"""

from __future__ import annotations

import socket
import struct
from collections import deque
from dataclasses import dataclass, field
from heapq import heappop, heappush

from rashomon.harness.clusters.executables.packet_log import (
    ACK,
    DELIVERED,
    ECHO_PORT,
    PROBE_PREFIX,
    SENT,
    SYN,
    TCP,
    UDP,
    original_size,
    read_entries,
)
from rashomon.harness.clusters.recording import RecordedTraffic

_TCP_HEADER = struct.Struct("!IIBB")
_ECHO = struct.pack("!H", ECHO_PORT)
_DELAYED_ACK_NS = 500_000_000
"""A receiver acknowledges data within this time (RFC 9293, 3.8.6.3). A later acknowledgment is for a retransmission."""
_UNFINISHED_NS = 50_000_000
"""Unacknowledged data at the end of the recording counts as having arrived if it is at most this old."""


@dataclass(slots=True, eq=False)
class ByteStream:
    """The bytes in one direction of a connection, or in one datagram or lost packet."""

    source: str
    target: str
    data: bytearray = field(default_factory=bytearray)
    segments: list[Segment] = field(default_factory=list, repr=False)
    reverse: ByteStream | None = field(default=None, repr=False)

    def append(self, data: bytes, sent_ns: int, arrival_ns: int | None) -> Segment:
        segment = Segment(self, len(self.data), len(self.data) + len(data), sent_ns, arrival_ns)
        self.data += data
        self.segments.append(segment)
        return segment


@dataclass(slots=True, eq=False)
class Segment:
    """A range of a stream. Times are on the history's clock."""

    stream: ByteStream
    start: int
    end: int
    sent_ns: int
    """When the data was first seen on the network. Its sender may have written it long before."""
    arrival_ns: int | None
    is_cut: bool = False
    """Whether the segment stands for data that was not recorded."""

    @property
    def data(self) -> bytearray:
        return self.stream.data[self.start : self.end]

    @property
    def time_ns(self) -> int:
        """The time of the arrival, or else of the loss."""
        return self.sent_ns if self.arrival_ns is None else self.arrival_ns


def read_segments(recording: RecordedTraffic) -> list[Segment]:
    """Return the segments of a recording by `time_ns`, except for the harness's measurements."""
    reader = _PacketReader(recording)
    time_ns = 0
    for time_ns, flags, packet in read_entries(recording.entries):
        reader.add(time_ns - recording.began_ns, flags, packet)
    return sorted(reader.finish(time_ns - recording.began_ns), key=lambda segment: segment.time_ns)


class _TcpDirection:
    """Follows the receiver of one direction of a connection. Positions count from the first sequence number that was seen."""

    def __init__(self, stream: ByteStream, first_sequence: int) -> None:
        self.stream = stream
        self.peer: _TcpDirection | None = None
        self.undelivered: dict[int, tuple[int, bytes]] = {}
        """When each packet that has not been delivered was first sent, and its data, by position."""
        self.unacknowledged: deque[tuple[int, Segment]] = deque()
        """The delivered segments that await an acknowledgment, each with the position of its end."""
        self._first_sequence = first_sequence
        self._received = 0
        self._early: list[tuple[int, int, bytes]] = []

    def position(self, sequence: int) -> int:
        return (sequence - self._first_sequence + 2**31) % 2**32 - 2**31

    def hold(self, position: int, data: bytes, time_ns: int) -> None:
        if position + len(data) > self._received:
            self.undelivered.setdefault(position, (time_ns, data))

    def deliver(self, position: int, data: bytes, time_ns: int) -> None:
        sent_ns = self.undelivered.pop(position, (time_ns,))[0]
        if position < 0 and not self._received:  # it was first sent before the recording began
            self._received = position
        heappush(self._early, (position, sent_ns, data))
        self._drain(time_ns)

    def acknowledge(self, position: int, time_ns: int) -> None:
        while (
            position > self._received + 1
        ):  # more than a FIN: the data was cut, or delivered before the recording began
            self._received = min(position, self._early[0][0]) if self._early else position
            self._drain(time_ns)
        while self.unacknowledged and self.unacknowledged[0][0] <= position:
            segment = self.unacknowledged.popleft()[1]
            if time_ns - segment.time_ns > _DELAYED_ACK_NS:
                segment.arrival_ns = time_ns

    def _drain(self, time_ns: int) -> None:
        while self._early and self._early[0][0] <= self._received:
            position, sent_ns, data = heappop(self._early)
            if new := data[self._received - position :]:
                self._received += len(new)
                self.unacknowledged.append((self._received, self.stream.append(new, sent_ns, time_ns)))

    def finish(self, end_ns: int) -> list[Segment]:
        """Return all segments, including the packets that never arrived."""
        for _, segment in self.unacknowledged:
            if end_ns - segment.time_ns > _UNFINISHED_NS:
                segment.arrival_ns = None
        lost = [*self.undelivered.values(), *((sent_ns, data) for _, sent_ns, data in self._early)]
        source, target = self.stream.source, self.stream.target
        return [
            *self.stream.segments,
            *(ByteStream(source, target).append(data, sent_ns, None) for sent_ns, data in lost),
        ]


class _PacketReader:
    def __init__(self, recording: RecordedTraffic) -> None:
        self._names = {socket.inet_aton(address): name for address, name in recording.name_by_address.items()}
        self._direction_by_key: dict[bytes, _TcpDirection] = {}
        self._directions: list[_TcpDirection] = []
        self._separate: list[Segment] = []
        """The segments that belong to no TCP stream."""
        self._undelivered_datagrams: dict[bytes, Segment] = {}

    def add(self, time_ns: int, event: int, packet: bytes) -> None:
        start = (packet[0] & 15) * 4
        key = packet[12:20] + packet[start : start + 4]
        if event & DELIVERED and len(packet) < original_size(packet) and (stream := self._new_stream(key)):
            self._separate.append(Segment(stream, 0, 0, time_ns, time_ns, is_cut=True))
        if packet[9] == TCP and len(packet) >= start + 4 + _TCP_HEADER.size:
            self._add_tcp(time_ns, event, key, packet, start)
        elif packet[9] == UDP and not packet.startswith(PROBE_PREFIX, start + 8):
            self._add_datagram(time_ns, event, key, packet[start + 8 :])

    def _add_tcp(self, time_ns: int, event: int, key: bytes, packet: bytes, start: int) -> None:
        sequence, acknowledged, header_size, flags = _TCP_HEADER.unpack_from(packet, start + 4)
        direction = self._direction_by_key.get(key)
        if direction is None or (flags & SYN and event & SENT):
            direction = self._open(key, sequence, flags) if event & SENT else None
        if direction is None:
            return
        if event & SENT and flags & ACK and direction.peer:  # an entry that is only delivered may be forged
            direction.peer.acknowledge(direction.peer.position(acknowledged), time_ns)
        if data := packet[start + (header_size >> 4) * 4 :]:
            add = direction.deliver if event & DELIVERED else direction.hold
            add(direction.position(sequence), data, time_ns)

    def _open(self, key: bytes, sequence: int, flags: int) -> _TcpDirection | None:
        if _ECHO in (key[8:10], key[10:]) or (stream := self._new_stream(key)) is None:
            return None
        direction = self._direction_by_key.get(key)
        if direction is not None and direction.position(sequence) == -1 and not direction.stream.data:
            return direction  # a repeated SYN
        direction = self._direction_by_key[key] = _TcpDirection(stream, sequence + bool(flags & SYN))
        self._directions.append(direction)
        if peer := self._direction_by_key.get(key[4:8] + key[:4] + key[10:] + key[8:10]):
            direction.peer, peer.peer = peer, direction
            stream.reverse, peer.stream.reverse = peer.stream, stream
        return direction

    def _add_datagram(self, time_ns: int, event: int, key: bytes, data: bytes) -> None:
        if (stream := self._new_stream(key)) is None or not data:
            return
        if not event & SENT and (sent := self._undelivered_datagrams.pop(key + data, None)):
            sent.arrival_ns = time_ns
            return
        self._separate.append(stream.append(data, time_ns, time_ns if event & DELIVERED else None))
        if not event & DELIVERED:
            self._undelivered_datagrams[key + data] = self._separate[-1]

    def _new_stream(self, key: bytes) -> ByteStream | None:
        source, target = self._names.get(key[:4]), self._names.get(key[4:8])
        return ByteStream(source, target) if source and target else None

    def finish(self, end_ns: int) -> list[Segment]:
        return [*self._separate, *(segment for direction in self._directions for segment in direction.finish(end_ns))]
