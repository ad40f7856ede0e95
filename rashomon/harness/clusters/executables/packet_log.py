"""A bounded log of the IPv4 packets of a cluster. `wire.py` imports this file, so it uses only the standard library.

Each entry is a `HEADER` with a time, flags and a size, followed by the packet. A packet that passes at once has one entry
with both flags. A delayed packet has two entries, and a dropped packet is only `SENT`.

A bulk transfer, such as the copy of a database for a restarted replica, would displace all other entries. Beyond a budget for
each second, only the beginning of a large packet is therefore kept.
"""

from __future__ import annotations

import struct
from collections import deque
from collections.abc import Iterator

SENT, DELIVERED = 1, 2
TCP, UDP = 6, 17
FIN, SYN, RST, ACK = 0x01, 0x02, 0x04, 0x10
ECHO_PORT = 7
"""The port of the pings with which the harness measures a link."""
PROBE_PREFIX = b"rashomon probe "
"""The beginning of the datagrams with which the harness measures a link."""
HEADER = struct.Struct("!qBI")
MAX_BYTES = 64 << 20
_BLOCKS = 64
_LARGE_BYTES, _KEPT_BYTES = 8192, 256
_BULK_BYTES_PER_SECOND = 4 << 20
_FLAGS_OFFSET = 8
_MAX_LENGTH = 0xFFFF


class PacketLog:
    """Keeps the latest `max_bytes` of entries in memory."""

    def __init__(self, max_bytes: int = MAX_BYTES) -> None:
        self.is_complete = True
        """Whether the log still has its first entry."""
        self._block_bytes = max_bytes // _BLOCKS
        self._block = bytearray()
        self._full_blocks: deque[bytearray] = deque()
        self._size = 0
        self._last_packet: bytes | None = None
        self._last_offset = 0
        self._bulk_second = 0
        self._bulk_bytes = 0

    def add(self, time_ns: int, flags: int, packet: bytes) -> None:
        if len(self._block) >= self._block_bytes:
            self._begin_block()
        self._last_packet = packet
        self._last_offset = len(self._block)
        if len(packet) > _LARGE_BYTES and not self._has_room_for_bulk(time_ns, len(packet)):
            packet = packet[:_KEPT_BYTES]
        self._block += HEADER.pack(time_ns, flags, len(packet))
        self._block += packet

    def add_delivery(self, time_ns: int, packet: bytes) -> None:
        """Record that a packet was delivered. It shares the previous entry if that is the same packet, and just as old."""
        if packet is self._last_packet and time_ns - HEADER.unpack_from(self._block, self._last_offset)[0] < 100_000:
            self._block[self._last_offset + _FLAGS_OFFSET] |= DELIVERED
        else:
            self.add(time_ns, DELIVERED, packet)

    def _has_room_for_bulk(self, time_ns: int, size: int) -> bool:
        if (second := time_ns // 10**9) != self._bulk_second:
            self._bulk_second = second
            self._bulk_bytes = 0
        self._bulk_bytes += size
        return self._bulk_bytes <= _BULK_BYTES_PER_SECOND

    def _begin_block(self) -> None:
        self._full_blocks.append(self._block)
        self._size += len(self._block)
        self._block = bytearray()
        while self._size > self._block_bytes * (_BLOCKS - 1):
            self._size -= len(self._full_blocks.popleft())
            self.is_complete = False

    def blocks(self) -> list[bytearray]:
        return [*self._full_blocks, self._block]


def read_entries(log: bytes) -> Iterator[tuple[int, int, bytes]]:
    """Yield the time, the flags and the packet of each entry."""
    offset = 0
    while offset < len(log):
        time_ns, flags, size = HEADER.unpack_from(log, offset)
        offset += HEADER.size + size
        yield time_ns, flags, log[offset - size : offset]


def original_size(packet: bytes) -> int:
    return max(len(packet), packet[2] << 8 | packet[3])


def tcp_packet(
    addresses: bytes,
    ports: tuple[int, int],
    sequence: int,
    acknowledged: int,
    flags: int,
    data: bytes = b"",
    window: int = 0xFFFF,
) -> bytes:
    """Return a packet without checksums. The source comes first."""
    header = struct.pack("!HHIIBBHI", *ports, sequence % 2**32, acknowledged % 2**32, 5 << 4, flags, window, 0)
    return _ip_packet(addresses, TCP, header + data)


def udp_packet(addresses: bytes, ports: tuple[int, int], data: bytes) -> bytes:
    """Like `tcp_packet`, for a datagram of any size."""
    return _ip_packet(addresses, UDP, struct.pack("!HHHH", *ports, min(8 + len(data), _MAX_LENGTH), 0) + data)


def _ip_packet(addresses: bytes, protocol: int, content: bytes) -> bytes:
    length = min(20 + len(content), _MAX_LENGTH)
    return struct.pack("!BBHIBBH", 0x45, 0, length, 0, 64, protocol, 0) + addresses + content
