"""A value is found by its time and its bytes, also in compressed data, and never as a part of a longer number."""

import gzip
import struct
import zlib

import pytest

from rashomon.harness.clusters.value_encodings import ENCODINGS, TEXT
from rashomon.harness.diagnosis.explanation.packets import search
from rashomon.harness.diagnosis.explanation.packets.search import SegmentIndex
from tests.support.packet_runs import streams


def index_of(*parts):
    """Return the index of one stream, whose segments arrive at the times 1, 2, 3 and so on."""
    stream, _ = streams()
    return SegmentIndex([stream.append(part, time_ns, time_ns) for time_ns, part in enumerate(parts, 1)])


def times_of(index, tracer="1000025", first_ns=0, last_ns=9):
    return [sighting.segment.time_ns for sighting in index.find(tracer, [TEXT], first_ns, last_ns)]


@pytest.mark.parametrize(("first_ns", "last_ns", "times"), [(2, 3, [2, 3]), (1, 1, [1]), (5, 9, []), (0, 0, [])])
def test_only_the_segments_between_two_times_are_searched(first_ns, last_ns, times):
    assert times_of(index_of(*[b"<1000025>"] * 4), first_ns=first_ns, last_ns=last_ns) == times


def test_a_sighting_has_the_place_and_the_encoding_of_the_first_occurrence():
    value = struct.pack("<I", 1_000_025)
    (sighting,) = index_of(b"ab" + value + b"c" + value).find("1000025", ENCODINGS, 0, 9)
    assert (sighting.start, sighting.end, sighting.encoding, sighting.previous_byte) == (2, 6, "little-endian", b"b")


@pytest.mark.parametrize(
    ("data", "is_found"),
    [
        (b"1000025", True),
        (b"11000025", False),
        (b"1.1000025", False),
        (b"x.1000025", True),
        (b"10000251", False),
        (b"\x0710000251", True),  # after its length
        (b"\x8010000251", True),  # after a length in MessagePack
        (b"\x7f10000251", False),
    ],
)
def test_a_part_of_a_longer_number_is_the_value_only_after_a_length(data, is_found):
    assert bool(times_of(index_of(data))) == is_found


def test_the_name_of_a_record_may_follow_a_digit():
    assert times_of(index_of(b"5r3-17"), "r3-17") == [1]


@pytest.mark.parametrize("compress", [zlib.compress, gzip.compress])
def test_a_compressed_value_arrives_with_the_last_byte_of_its_stream(compress):
    data = compress(b"value 1000025 " * 20)
    index = index_of(b"before", data[:8], data[8:], b"after")
    assert times_of(index) == [3]
    assert sorted(segment.time_ns for segment in index.compressed) == [2, 3]


def test_each_of_two_adjacent_compressed_messages_is_searched():
    data = zlib.compress(b"value 1000025 " * 20)
    assert times_of(index_of(data, data)) == [1, 2]


def test_a_compressed_message_is_inflated_only_once():
    inner = zlib.compress(b"value 1000025 " * 20)
    index = index_of(zlib.compress(inner, level=0), zlib.compress(b"value 1000025 " * 20))
    assert times_of(index) == [2]


@pytest.mark.parametrize(("budget", "times"), [(560, [1, 2]), (561, [1, 2, 3])])
def test_inflation_ends_when_its_budget_is_used_up(monkeypatch, budget, times):
    monkeypatch.setattr(search, "_INFLATION_BUDGET_BYTES", budget)
    assert times_of(index_of(*[zlib.compress(b"value 1000025 " * 20)] * 3)) == times
