"""Segments have the times at which a receiver's kernel could hand their bytes to its program."""

import random
import struct

import pytest

from rashomon.harness.clusters.executables.packet_log import DELIVERED, RST, SENT, SYN, PacketLog, read_entries
from rashomon.harness.clusters.value_encodings import TEXT
from rashomon.harness.diagnosis.explanation.packets.search import SegmentIndex
from rashomon.harness.diagnosis.explanation.packets.segments import read_segments
from tests.support.recorded_traffic import MILLISECOND, PASSED, Wire


def arrivals(wire):
    wire.connect("n2", "n3")[0].packet(10**12, PASSED, 0)  # the recording continues
    return [segment for segment in read_segments(wire.recording()) if segment.arrival_ns is not None]


@pytest.mark.parametrize("seed", range(25))
def test_random_losses_repetitions_and_splits(seed):
    rng, wire = random.Random(seed), Wire()
    there, back = wire.connect("n1", "n2", rng.choice([1, 2**31 - 50, 2**32 - 50]))
    data = b" ".join(b"%d" % (1_000_000 + number) for number in range(30))
    there.packet(0, PASSED, -1, flags=SYN)
    has_byte, time_by_byte, now = [False] * len(data), [], 0
    while len(time_by_byte) < len(data):
        now += MILLISECOND
        first = max(0, len(time_by_byte) + rng.randrange(-20, 30))
        part = data[first : first + rng.randrange(1, 25)]
        event = rng.choice([SENT, PASSED, PASSED])
        there.packet(now, event, first, part)
        if event & DELIVERED:
            has_byte[first : first + len(part)] = [True] * len(part)
            time_by_byte += [now] * ([*has_byte, False].index(False) - len(time_by_byte))
        if rng.random() < 0.3:
            back.acknowledge(now, len(time_by_byte))
    back.acknowledge(now, len(data))
    segments = arrivals(wire)
    assert [segment.arrival_ns for segment in segments for _ in segment.data] == time_by_byte
    index = SegmentIndex(segments)
    for number in range(30):
        (sighting,) = index.find(str(1_000_000 + number), [TEXT], 0, now)
        assert sighting.segment.arrival_ns == time_by_byte[8 * number + 6]


def test_data_for_a_dead_connection_has_not_arrived():
    wire = Wire()
    there, back = wire.connect("n1", "n2")
    there.send(1, b"first")
    there.packet(2, PASSED, 5, b"second")
    back.packet(3, PASSED, 0, flags=RST)
    assert [segment.data for segment in arrivals(wire)] == [b"first"]


def test_data_that_a_full_backlog_dropped_arrives_with_its_retransmission():
    wire = Wire()
    there, back = wire.connect("n1", "n2")
    for time_ns in (1, 3 * 10**9):
        there.packet(time_ns, PASSED, 0, b"data")
    back.acknowledge(3 * 10**9, 4)
    assert [segment.arrival_ns for segment in arrivals(wire)] == [3 * 10**9]


def test_a_longer_number_is_not_the_value():
    wire = Wire()
    wire.connect("n1", "n2")[0].send(1, b"21000025 10000251 0.1000025 1000025", cut=16)
    (sighting,) = SegmentIndex(arrivals(wire)).find("1000025", [TEXT], 0, 2)
    assert sighting.start == 28


def test_the_log_keeps_only_its_latest_packets():
    log = PacketLog(64_000)
    for number in range(5000):
        log.add(number, PASSED, bytes(87))
    entries = b"".join(log.blocks())
    times = [time_ns for time_ns, _, _ in read_entries(entries)]
    assert 60_000 < len(entries) <= 64_000
    assert not log.is_complete
    assert times == list(range(times[0], 5000))


def test_a_pcap_file_is_private_and_has_the_delivered_packets(tmp_path):
    wire = Wire()
    wire.connect("n1", "n2")[0].send(10**9, b"secret", arrival_ns=2 * 10**9 + 5)
    wire.recording().write_pcap(path := tmp_path / "traffic.pcap")
    content = path.read_bytes()
    assert path.stat().st_mode & 0o777 == 0o600
    assert struct.unpack_from("<I16xIIIII", content) == (0xA1B23C4D, 101, 2, 5, 46, 46)
    assert content.count(b"secret") == 1


@pytest.mark.slow
def test_a_bulk_transfer_does_not_displace_the_other_packets():
    wire = Wire()
    there, _ = wire.connect("n1", "n2")
    there.send(1, b"1000025 ")
    for number in range(300):
        there.send(2 + number, bytes(60_000))
    there.send(1000, b" 1000026")
    wire.connect("n2", "n3")[0].packet(10**12, PASSED, 0)
    recording = wire.recording(max_bytes=8 << 20)
    index = SegmentIndex(read_segments(recording))
    assert recording.is_complete
    assert [index.find(tracer, [TEXT], 0, 2000)[0].segment.arrival_ns for tracer in ("1000025", "1000026")] == [1, 1000]
    assert any(segment.is_cut for segment in index.segments)
