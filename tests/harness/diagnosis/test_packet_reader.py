"""Which packets of a recording become segments, and when they were sent and arrived."""

import socket
from dataclasses import replace

import pytest

from rashomon.harness.clusters.executables.packet_log import (
    ACK,
    DELIVERED,
    ECHO_PORT,
    PROBE_PREFIX,
    SENT,
    SYN,
    tcp_packet,
    udp_packet,
)
from rashomon.harness.diagnosis.explanation.packets.segments import read_segments
from tests.support.packet_runs import ms
from tests.support.recorded_traffic import ADDRESSES, PASSED, Wire

N1_TO_N2 = socket.inet_aton(ADDRESSES["n1"]) + socket.inet_aton(ADDRESSES["n2"])
N1_TO_STRANGER = socket.inet_aton(ADDRESSES["n1"]) + socket.inet_aton("10.9.9.9")
PORTS = (10_000, 8000)


@pytest.fixture
def wire():
    return Wire()


def segments(wire, end_ns=10**12, **recording):
    """Return the data of each segment, with the times at which it was sent and arrived."""
    wire.connect("n2", "n3")[0].packet(end_ns, PASSED, 0)
    found = read_segments(replace(wire.recording(), **recording))
    assert all((segment.stream.source, segment.stream.target) == ("n1", "n2") for segment in found)
    return [(bytes(segment.data), segment.sent_ns, segment.arrival_ns) for segment in found]


def datagram(wire, time_ns, event, data, addresses=N1_TO_N2):
    wire.entries.append((time_ns, event, udp_packet(addresses, PORTS, data)))


def test_an_empty_recording_has_no_segments(wire):
    assert read_segments(wire.recording()) == []


def test_times_are_on_the_clock_of_the_history(wire):
    wire.connect("n1", "n2")[0].packet(ms(1010), PASSED, 0, b"data")
    assert segments(wire, ms(1020), began_ns=ms(1000)) == [(b"data", ms(10), ms(10))]


def test_a_retransmitted_segment_was_sent_with_its_first_attempt(wire):
    there, _ = wire.connect("n1", "n2")
    there.packet(1, SENT, 0, b"data")
    there.send(2, b"data", arrival_ns=3)
    assert segments(wire) == [(b"data", 1, 3)]


def test_each_dropped_packet_is_a_lost_segment(wire):
    there, _ = wire.connect("n1", "n2")
    there.send(1, b"first", is_lost=True)
    there.send(2, b"second", is_lost=True)
    assert segments(wire) == [(b"first", 1, None), (b"second", 2, None)]


def test_data_behind_a_gap_never_arrives(wire):
    there, _ = wire.connect("n1", "n2")
    there.packet(1, SENT, 0, b"first")
    there.packet(2, PASSED, 5, b"second")
    assert segments(wire) == [(b"first", 1, None), (b"second", 2, None)]


def test_a_dropped_retransmission_of_data_that_has_arrived_is_no_loss(wire):
    there, _ = wire.connect("n1", "n2")
    there.send(1, b"data")
    there.packet(2, SENT, 0, b"data")
    assert segments(wire) == [(b"data", 1, 1)]


@pytest.mark.parametrize(("age_ns", "arrival_ns"), [(ms(50), ms(1000)), (ms(50) + 1, None)])
def test_unacknowledged_data_has_arrived_only_at_the_very_end_of_the_recording(wire, age_ns, arrival_ns):
    wire.connect("n1", "n2")[0].packet(ms(1000), PASSED, 0, b"data")
    assert segments(wire, ms(1000) + age_ns) == [(b"data", ms(1000), arrival_ns)]


@pytest.mark.parametrize(("delay_ns", "arrival_ns"), [(ms(500), ms(1000)), (ms(500) + 1, ms(1500) + 1)])
def test_only_an_acknowledgment_that_is_too_late_to_be_delayed_dates_the_arrival(wire, delay_ns, arrival_ns):
    there, back = wire.connect("n1", "n2")
    there.packet(ms(1000), PASSED, 0, b"data")
    back.acknowledge(ms(1000) + delay_ns, 4)
    assert segments(wire) == [(b"data", ms(1000), arrival_ns)]


@pytest.mark.parametrize(("event", "flags"), [(DELIVERED, ACK), (SENT, 0)])
def test_only_an_acknowledgment_that_the_receiver_has_sent_counts(wire, event, flags):
    there, back = wire.connect("n1", "n2")
    there.packet(1, PASSED, 0, b"data")
    back.acknowledge(2, 0)
    back.received = 4
    back.packet(3, event, 0, flags=flags)
    assert segments(wire) == [(b"data", 1, None)]


def test_a_packet_that_nobody_has_sent_opens_no_connection(wire):
    wire.connect("n1", "n2")[0].packet(1, DELIVERED, 0, b"data")
    assert segments(wire) == []


def test_data_from_before_the_recording_can_arrive_in_it(wire):
    there, back = wire.connect("n1", "n2", first_sequence=100)
    there.packet(1, SENT, 0)
    there.packet(2, PASSED, -5, b"older")
    back.acknowledge(2, 0)
    assert segments(wire) == [(b"older", 2, 2)]


def test_a_repetition_of_older_data_adds_nothing_to_a_stream(wire):
    there, _ = wire.connect("n1", "n2", first_sequence=100)
    there.send(1, b"newer")
    there.packet(2, PASSED, -5, b"older")
    assert segments(wire) == [(b"newer", 1, 1)]


def test_an_acknowledgment_skips_the_data_that_was_not_recorded(wire):
    there, back = wire.connect("n1", "n2")
    there.send(1, b"first")
    there.packet(2, PASSED, 100, b"second")
    there.packet(3, PASSED, 200, b"third")
    back.acknowledge(4, 50)
    back.acknowledge(5, 106)
    back.acknowledge(6, 205)
    assert segments(wire) == [(b"first", 1, 1), (b"second", 2, 5), (b"third", 3, 6)]


@pytest.mark.parametrize(("acknowledged", "arrival_ns"), [(1, None), (2, 2)])
def test_the_acknowledgment_of_one_byte_may_be_that_of_a_fin_and_closes_no_gap(wire, acknowledged, arrival_ns):
    there, back = wire.connect("n1", "n2")
    there.packet(0, SENT, 0)
    there.packet(1, PASSED, acknowledged, b"data")
    back.acknowledge(2, acknowledged)
    assert segments(wire, end_ns=3) == [(b"data", 1, arrival_ns)]


def test_a_repeated_syn_keeps_the_data_that_is_on_its_way(wire):
    there, back = wire.connect("n1", "n2")
    there.packet(1, SENT, -1, flags=SYN)
    there.packet(2, SENT, 0, b"data")
    there.packet(3, SENT, -1, flags=SYN)
    there.packet(4, PASSED, 0, b"data")
    back.acknowledge(4, 4)
    assert segments(wire) == [(b"data", 2, 4)]


@pytest.mark.parametrize("first_position", [0, 5000])
def test_a_new_connection_with_the_same_ports_is_another_stream(wire, first_position):
    there, back = wire.connect("n1", "n2")
    there.packet(1, SENT, -1, flags=SYN)
    there.send(2, b"first")
    there.packet(3, SENT, first_position - 1, flags=SYN)
    there.packet(4, PASSED, first_position, b"again")
    back.acknowledge(4, first_position + 5)
    assert [segment.stream.data for segment in read_segments(wire.recording())] == [b"first", b"again"]


def test_a_delayed_syn_does_not_start_the_connection_again(wire):
    there, _ = wire.connect("n1", "n2")
    there.packet(1, SENT, -1, flags=SYN)
    there.send(2, b"first ")
    there.packet(3, DELIVERED, -1, flags=SYN)
    there.send(4, b"second")
    assert segments(wire) == [(b"first ", 2, 2), (b"second", 4, 4)]


@pytest.mark.parametrize("ports", [(ECHO_PORT, 8000), (8000, ECHO_PORT)])
def test_the_pings_of_the_harness_are_left_out(wire, ports):
    wire.entries.append((1, PASSED, tcp_packet(N1_TO_N2, ports, 1, 1, ACK, b"ping")))
    datagram(wire, 2, PASSED, PROBE_PREFIX + b"1")
    assert segments(wire) == []


def test_traffic_with_an_unknown_address_is_left_out(wire):
    wire.entries.append((1, PASSED, tcp_packet(N1_TO_STRANGER, PORTS, 1, 1, ACK, b"data")))
    datagram(wire, 2, PASSED, b"data", N1_TO_STRANGER)
    assert segments(wire) == []


def test_a_packet_without_a_whole_tcp_header_is_left_out(wire):
    wire.entries.append((1, SENT, tcp_packet(N1_TO_N2, PORTS, 1, 1, ACK, b"data")[:33]))
    assert segments(wire) == []


@pytest.mark.parametrize(("event", "expected"), [(PASSED, [(0, 0, 5, 5)]), (SENT, [])])
def test_a_delivered_packet_that_was_cut_leaves_a_mark(wire, event, expected):
    wire.entries.append((5, event, tcp_packet(N1_TO_N2, PORTS, 1, 1, ACK, bytes(100))[:50]))
    marks = [segment for segment in read_segments(wire.recording()) if segment.is_cut]
    assert [(mark.start, mark.end, mark.sent_ns, mark.arrival_ns) for mark in marks] == expected


def test_a_datagram_arrives_when_it_is_delivered(wire):
    datagram(wire, 1, PASSED, b"at once")
    datagram(wire, 2, SENT, b"dropped")
    datagram(wire, 3, SENT, b"delayed")
    datagram(wire, 4, DELIVERED, b"delayed")
    assert segments(wire) == [(b"at once", 1, 1), (b"dropped", 2, None), (b"delayed", 3, 4)]


def test_a_datagram_that_is_sent_again_does_not_deliver_the_dropped_one(wire):
    datagram(wire, 1, SENT, b"data")
    datagram(wire, 2, PASSED, b"data")
    assert segments(wire) == [(b"data", 1, None), (b"data", 2, 2)]


def test_a_duplicated_datagram_arrives_twice(wire):
    datagram(wire, 1, PASSED, b"data")
    datagram(wire, 2, DELIVERED, b"data")
    assert segments(wire) == [(b"data", 1, 1), (b"data", 2, 2)]


def test_an_empty_datagram_is_left_out(wire):
    datagram(wire, 1, PASSED, b"")
    assert segments(wire) == []
