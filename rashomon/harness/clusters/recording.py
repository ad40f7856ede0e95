"""The recorded traffic of a run. It contains the replicas' passwords, so it is stored only as a pcap file, on request."""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from rashomon.faults.cluster import ClusterError
from rashomon.faults.parallel import in_parallel
from rashomon.harness.clusters.executables.packet_log import (
    DELIVERED,
    HEADER,
    SENT,
    PacketLog,
    original_size,
    read_entries,
    udp_packet,
)
from rashomon.harness.systems.abilities import Controllable
from rashomon.harness.systems.system import Place, System
from rashomon.node.message_log import parse_message_log

_PORTS = (8000, 8000)
_PCAP_HEADER = struct.pack("<IHHiIII", 0xA1B23C4D, 2, 4, 0, 0, 1 << 21, 101)  # nanoseconds, and LINKTYPE_RAW


@dataclass(frozen=True)
class RecordedTraffic:
    """The entries of a `PacketLog`, with what is needed to read them."""

    entries: bytes
    name_by_address: Mapping[str, str]
    is_complete: bool
    """Whether the entries reach back to the start of the run."""
    began_ns: int = 0
    """The time of the entries' clock at which the history's clock was 0."""
    uncertainty_ns: int = 0
    """How far the entries' times can be from those of the history, if they come from another machine's clock."""
    aliases: Sequence[str] = ()
    """The replicas' other names, such as those of their Compose services."""
    proxies: frozenset[str] = frozenset()
    """The system's own Toxiproxy servers, which pass messages on and keep nothing."""

    @property
    def complete_from_ns(self) -> float:
        """The time on the history's clock after which no packet is missing."""
        if self.is_complete:
            return float("-inf")
        return HEADER.unpack_from(self.entries)[0] - self.began_ns if self.entries else float("inf")

    def write_pcap(self, path: Path) -> None:
        """Write the delivered packets to a new file that only its owner can read. Times are those of the history."""
        with open(path, "xb", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
            file.write(_PCAP_HEADER)
            for time_ns, flags, packet in read_entries(self.entries):
                if flags & DELIVERED and time_ns >= self.began_ns:
                    seconds, nanoseconds = divmod(time_ns - self.began_ns, 10**9)
                    file.write(struct.pack("<IIII", seconds, nanoseconds, len(packet), original_size(packet)) + packet)


FinishRecording = Callable[[], RecordedTraffic]
"""Returns what has been recorded so far. Raises `ClusterError` or `NetworkError`."""


def record_in_replicas(system: System, places: Sequence[Place]) -> FinishRecording:
    """Have the replicas record their own messages, which become datagrams. Raises `ClusterError` if they cannot."""
    if not isinstance(system, Controllable):
        raise ClusterError("it does not pass through Rashomon's network")
    clocks = in_parallel(system.start_message_log, places)
    address_by_name = {place.replica: f"10.0.0.{number}" for number, place in enumerate(places, 1)}

    def finish() -> RecordedTraffic:
        logs = [parse_message_log(content) for content in in_parallel(system.read_message_log, places)]
        entries = []
        complete_from_ns = 0
        for place, clock, log in zip(places, clocks, logs, strict=True):
            complete_from_ns = max(complete_from_ns, log.dropped_until_ns and log.dropped_until_ns - clock.offset_ns)
            for message in log.messages:
                if message.peer not in address_by_name:
                    raise ClusterError(f"{place.replica} has recorded a message of an unknown replica")
                ends = (place.replica, message.peer) if message.is_sent else (message.peer, place.replica)
                addresses = b"".join(socket.inet_aton(address_by_name[end]) for end in ends)
                packet = udp_packet(addresses, _PORTS, message.body)
                entries.append((message.time_ns - clock.offset_ns, SENT if message.is_sent else DELIVERED, packet))
        packets = PacketLog()
        for entry in sorted(entry for entry in entries if entry[0] >= complete_from_ns):
            packets.add(*entry)
        return RecordedTraffic(
            b"".join(packets.blocks()),
            {address: name for name, address in address_by_name.items()},
            packets.is_complete and not complete_from_ns,
            uncertainty_ns=max(clock.uncertainty_ns for clock in clocks),
        )

    return finish
