"""Not seeing a value is evidence only if the run's writes without faults have shown that values are visible."""

import json
import math
import struct
import zlib

import pytest

from rashomon.harness.clusters.value_encodings import TEXT
from tests.support.packet_runs import KEY, NEW, OTHER, PacketRun, ms

SAMPLE = 9_000_000
HEARTBEAT = b"beat"


def as_text(value):
    return b"append to the log %d" % value


def as_binary(value, tag=1):
    return bytes([tag]) + struct.pack("<I", value)


def sample(run, number, data=None, targets=("n2", "n3"), key=None, replica="n1", delay=2):
    """Add a write of 10 ms that begins at `100 * number` ms, and its messages."""
    at, value = 100 * number, SAMPLE + number
    run.operation(at, at + 10, replica, "write", key or f"s{number}", value)
    for target in targets:
        run.send(at + delay, replica, target, as_text(value) if data is None else data)


def sampled(count=4, encode=as_text, **options):
    """Return a run with some samples, in which n1 acknowledges `NEW` at 5010 ms and sends it to nobody."""
    run = PacketRun()
    run.leaders = []
    for number in range(1, count + 1):
        sample(run, number, encode(SAMPLE + number), **options)
    run.operation(5000, 5010, "n1", "write", KEY, NEW)
    return run


def sample_numbers(run, **options):
    return [int(tracer) - SAMPLE for tracer in run.recorded(**options).visibility.sample_sightings]


def encodings(run, **options):
    return run.recorded(**options).visibility.encodings


def may_have_hidden(run, node="n3", until=6000, **options):
    return run.recorded(**options).visibility.may_have_hidden(str(NEW), "n1", node, ms(until))


# ---- Choosing the samples


@pytest.mark.parametrize(("fault_at", "numbers"), [(610, [1, 2, 3]), (610.000001, [1, 2, 3, 4])])
def test_a_sample_has_200_ms_for_its_way_before_the_first_fault(fault_at, numbers):
    run = sampled(count=6)
    run.fault("kill", fault_at, 700, "n3")
    for event in run.events:
        event["time"] = round(event["time"])
    assert sample_numbers(run) == numbers


def test_the_last_write_is_no_sample_because_the_run_may_have_ended_before_it_was_sent():
    assert sample_numbers(sampled()) == [1, 2, 3, 4]


@pytest.mark.parametrize("fields", [{"type": "info"}, {"type": "fail"}, {"result": False}])
def test_a_write_that_may_have_had_no_effect_is_no_sample(fields):
    run = sampled()
    run.operation(900, 910, "n1", "cas", KEY, [None, OTHER], **fields)
    assert sample_numbers(run) == [1, 2, 3, 4]


def test_a_write_from_before_the_kept_traffic_is_no_sample():
    run = sampled(count=5, targets=())
    run.send(200, "n1", "n2", HEARTBEAT)
    assert sample_numbers(run, is_complete=False) == [3, 4, 5]


def test_the_last_forty_samples_are_used():
    assert sample_numbers(sampled(count=41, targets=())) == list(range(2, 42))


def test_with_an_early_fault_the_writes_between_faults_are_the_samples():
    run = PacketRun()
    for number in (1, 2, 3, 29, 30, 31):
        sample(run, number)
    run.fault("kill", 510, 1010, "n3")
    assert sample_numbers(run) == [1, 2, 31]


@pytest.mark.parametrize(("count", "has_samples"), [(0, False), (2, False), (3, True)])
def test_three_samples_are_enough(count, has_samples):
    run = PacketRun()
    for number in range(1, count + 1):
        sample(run, number)
    assert run.recorded().visibility.has_samples == has_samples


# ---- Learning the encodings


def partly_shown(encode, shown, count=10):
    return sampled(count, lambda value: encode(value) if value - SAMPLE > count - shown else HEARTBEAT)


@pytest.mark.parametrize(("shown", "expected"), [(0, []), (4, []), (5, ["little-endian"])])
def test_a_binary_encoding_must_show_half_of_the_last_ten_samples(shown, expected):
    assert encodings(partly_shown(as_binary, shown, count=11)) == expected


@pytest.mark.parametrize(("shown", "expected"), [(2, []), (3, [TEXT])])
def test_text_must_show_three_samples(shown, expected):
    assert encodings(partly_shown(as_text, shown)) == expected


@pytest.mark.parametrize(("delay", "expected"), [(2000, [TEXT]), (2000.000001, [])])
def test_a_sample_must_be_seen_within_two_seconds(delay, expected):
    assert encodings(sampled(delay=delay)) == expected


@pytest.mark.parametrize(("unwritten", "expected"), [(1, ["little-endian"]), (2, [])])
def test_an_encoding_that_also_shows_values_that_nobody_wrote_matches_by_chance(unwritten, expected):
    run = sampled(encode=as_binary)
    for number in range(1, unwritten + 1):
        run.send(500, "n1", "n2", as_binary(SAMPLE + number + 400_000))
    assert encodings(run) == expected


def test_text_is_assumed_without_samples_and_for_a_built_in_protocol():
    assert encodings(sampled(count=1, encode=as_binary)) == [TEXT]
    assert encodings(sampled(encode=as_binary), is_plain=True) == [TEXT]


@pytest.mark.parametrize(("tags", "tag", "is_seen"), [(1, 0, True), (1, 9, False), (3, 9, False), (4, 9, True)])
def test_a_binary_value_must_follow_the_same_byte_as_the_samples_if_they_have_few(tags, tag, is_seen):
    run = sampled(encode=lambda value: as_binary(value, value % tags))
    run.send(5002, "n1", "n2", as_binary(NEW, tag))
    assert bool(run.recorded().visibility.sightings(str(NEW))) == is_seen


def test_a_value_as_text_may_follow_any_byte():
    run = sampled()
    run.send(5002, "n1", "n2", b"=%d" % NEW)
    assert run.recorded().visibility.sightings(str(NEW))


@pytest.mark.parametrize(
    ("data", "expected"),
    [(as_text(NEW), True), (as_text(OTHER), False), (b"%2000d" % NEW, True), (b"%2001d" % NEW, False)],
    ids=["written", "not written", "just in range", "out of range"],
)
def test_the_beginning_of_a_message_is_searched_for_any_written_value(data, expected):
    assert sampled().recorded().visibility.shows_any_value(data) == expected


# ---- Replicas that keep no copy of a key


def skipped(run, key):
    return run.recorded().visibility.skipped_by_key[key]


def test_a_replica_that_gets_no_write_of_a_key_keeps_no_copy():
    run = sampled()
    sample(run, 9, targets=["n2"], key="ring")
    assert (skipped(run, "ring"), skipped(run, "s1")) == ({"n3"}, set())


def test_a_replica_that_gets_some_writes_of_a_key_keeps_a_copy():
    run = sampled(key="ring")
    sample(run, 9, targets=["n2"], key="ring")
    assert skipped(run, "ring") == set()


def test_the_response_to_a_forwarded_read_is_no_copy():
    run = sampled()
    sample(run, 8, key="ring")
    run.operation(801, 805, "n3", "read", "ring", None)
    sample(run, 9, targets=["n2"], key="ring")
    assert skipped(run, "ring") == {"n3"}


def test_the_replica_that_got_a_write_from_its_client_or_first_sent_it_needs_no_message():
    run = sampled()
    sample(run, 8, targets=["n3"], key="named", replica="n2")
    sample(run, 9, targets=[], key="redirected")
    run.send(902, "n2", "n3", as_text(SAMPLE + 9))
    assert (skipped(run, "named"), skipped(run, "redirected")) == (set(), set())


@pytest.mark.parametrize(("overwritten_after", "expected"), [(30, set()), (31, {"n3"})])
def test_a_sample_is_missed_only_after_half_as_long_again_as_the_slowest_copy_took(overwritten_after, expected):
    run = sampled(delay=20)
    sample(run, 9, targets=["n2"], key="ring")
    run.operation(900 + overwritten_after, 990, "n1", "write", "ring", None)
    assert skipped(run, "ring") == expected


def test_a_sample_is_not_missed_if_a_fault_came_before_it_was_due():
    run = sampled(delay=500)
    sample(run, 9, targets=["n2"], key="ring")
    run.fault("kill", 1300, 1400, "n3")
    assert skipped(run, "ring") == set()


def test_a_late_response_to_a_read_does_not_count_as_a_slow_copy():
    run = sampled()
    sample(run, 8, targets=["n3"], key="read", delay=500)
    run.operation(1299, 1305, "n3", "read", "read", None)
    sample(run, 9, targets=["n2"], key="ring")
    run.operation(950, 990, "n1", "write", "ring", None)
    assert skipped(run, "ring") == {"n3"}


# ---- Doubts about an absence


def test_nothing_is_hidden_if_no_data_arrived():
    run = sampled(encode=lambda value: HEARTBEAT)
    run.send(5100, "n1", "n3", bytes(500), is_lost=True)
    assert not may_have_hidden(run)


def test_nothing_is_hidden_in_data_from_a_replica_without_the_value():
    run = sampled()
    run.send(5100, "n2", "n3", bytes(500))
    assert not may_have_hidden(run)


@pytest.mark.parametrize("data", [as_text(NEW), bytes(500)], ids=["visible", "hidden"])
def test_a_replica_that_may_have_the_value_may_pass_it_on(data):
    run = sampled()
    run.send(5050, "n1", "n2", data)
    run.send(5100, "n2", "n3", bytes(500))
    assert may_have_hidden(run)


def test_the_value_may_come_back_hidden_to_the_replica_that_got_it_first():
    run = sampled()
    run.send(5050, "n1", "n2", as_text(NEW))
    run.send(5060, "n1", "n2", bytes(500))
    run.send(5100, "n2", "n1", bytes(500))
    assert (may_have_hidden(run, "n1"), may_have_hidden(run, "n2")) == (True, False)


@pytest.mark.parametrize(("until", "expected"), [(5099, False), (5100, True)])
def test_a_value_may_be_hidden_from_the_first_large_message_on(until, expected):
    run = sampled()
    for at in (5100, 5200):
        run.send(at, "n1", "n3", bytes(500))
    assert may_have_hidden(run, until=until) == expected


@pytest.mark.parametrize(("extra", "expected"), [(0, False), (1, True)])
def test_a_message_that_is_no_larger_than_one_with_a_value_hides_nothing(extra, expected):
    run = sampled()
    run.send(5100, "n1", "n3", bytes(len(as_text(SAMPLE)) + extra))
    assert may_have_hidden(run) == expected


@pytest.mark.parametrize(("size", "expected"), [(125, False), (126, True)])
def test_a_message_about_as_large_as_the_third_largest_routine_one_hides_nothing(size, expected):
    run = sampled()
    for at, routine_size in [(50, 90), (60, 900), (70, 100), (600, 800)]:
        run.send(at, "n1", "n2", bytes(routine_size))
    run.send(5100, "n1", "n3", bytes(size))
    assert may_have_hidden(run) == expected


@pytest.mark.parametrize(("at", "expected"), [(999, True), (1000, False), (4200, False), (4201, True)])
def test_routine_messages_are_those_around_the_last_sample(at, expected):
    run = sampled()
    sample(run, 40)
    for _ in range(3):
        run.send(at, "n1", "n2", bytes(500))
    run.send(5100, "n1", "n3", bytes(500))
    assert may_have_hidden(run) == expected


@pytest.mark.parametrize(
    "data",
    [as_text(SAMPLE + 1) + bytes(500), zlib.compress(json.dumps([SAMPLE + 1, *range(99)]).encode())],
    ids=["text", "compressed"],
)
def test_a_large_message_that_shows_other_values_would_show_this_one(data):
    run = sampled()
    run.send(5100, "n1", "n3", data)
    assert not may_have_hidden(run)


@pytest.mark.parametrize(("encode", "other_form"), [(as_text, as_binary(NEW)), (as_binary, b"%d" % NEW)])
def test_a_small_message_may_have_the_value_in_an_encoding_that_the_samples_do_not_use(encode, other_form):
    run = sampled(encode=lambda value: encode(value) + bytes(20))
    run.send(5100, "n1", "n3", other_form)
    assert may_have_hidden(run)


@pytest.mark.parametrize("data", [b"\xd9\x84\x3d", b"%d0" % NEW], ids=["three bytes of a varint", "a longer number"])
def test_a_match_by_chance_is_no_other_form_of_the_value(data):
    run = sampled()
    run.send(5100, "n1", "n3", data)
    assert not may_have_hidden(run)


@pytest.mark.parametrize(("arrived", "expected"), [(2, True), (3, False)])
def test_any_message_may_hide_the_value_unless_three_samples_were_seen_to_reach_the_replica(arrived, expected):
    run = sampled(targets=["n2"])
    for number in range(1, arrived + 1):
        run.send(100 * number + 2, "n1", "n3", as_text(SAMPLE + number))
    run.send(5100, "n1", "n3", HEARTBEAT)
    assert may_have_hidden(run) == expected


def test_any_message_may_hide_the_value_if_a_sample_of_a_key_that_the_replica_keeps_was_not_seen():
    run = sampled(key="ring")
    sample(run, 9, targets=["n2"], key="ring")
    run.send(5100, "n1", "n3", HEARTBEAT)
    assert may_have_hidden(run)


@pytest.mark.parametrize(("count", "comes_back", "expected"), [(4, True, False), (4, False, True), (1, True, True)])
def test_for_the_replica_that_got_all_samples_the_value_itself_must_show_that_values_are_visible(
    count, comes_back, expected
):
    run = sampled(count)
    run.send(5050, "n1", "n2", as_text(NEW))
    run.send(5100, "n2", "n1", HEARTBEAT)
    if comes_back:
        run.send(9000, "n2", "n1", as_text(NEW))
    assert may_have_hidden(run, "n1") == expected


def test_a_built_in_protocol_hides_nothing():
    run = sampled(count=0)
    run.send(5100, "n1", "n3", bytes(500))
    assert (may_have_hidden(run), may_have_hidden(run, is_plain=True)) == (True, False)


def returning_another_value(written_at=5020, writer="n1", reader="n3", read_at=7000, heard_at=5100, **fields):
    """Return a run in which a replica gets a heartbeat, and later returns a value that no message has shown."""
    run = sampled()
    run.operation(written_at, written_at + 10, writer, "write", "k1.0", OTHER)
    run.send(heard_at, "n1", "n3", HEARTBEAT)
    run.operation(read_at, read_at + 10, reader, "read", "k1.0", None, result=[7_777_777, OTHER], **fields)
    run.fault("kill", 4500, 4600, "n2")  # the later writes are no samples
    return run


@pytest.mark.parametrize(
    "options",
    [{}, {"written_at": 4800}, {"written_at": 6000}, {"heard_at": 6000}, {"written_at": 4900, "read_at": 5000}],
)
def test_a_replica_that_returns_an_unseen_value_of_the_same_time_gets_values_in_a_hidden_way(options):
    assert may_have_hidden(returning_another_value(**options))


@pytest.mark.parametrize(
    "options",
    [
        {"written_at": 4799},
        {"written_at": 6001},
        {"heard_at": 6001},
        {"written_at": 4900, "read_at": 4999},
        {"writer": "n3"},
        {"reader": "n2"},
        {"type": "info"},
    ],
)
def test_other_reads_show_no_hidden_way(options):
    assert not may_have_hidden(returning_another_value(**options))


def test_an_unseen_value_raises_no_doubt_about_a_built_in_protocol():
    assert not may_have_hidden(returning_another_value(), is_plain=True)


@pytest.mark.parametrize(
    ("at", "source", "target", "expected"),
    [(7010, "n2", "n3", False), (7010, "n3", "n2", False), (7011, "n2", "n3", True), (7010, "n1", "n2", True)],
)
def test_a_returned_value_raises_no_doubt_if_it_was_seen_at_the_replica_by_then(at, source, target, expected):
    run = returning_another_value()
    run.send(at, source, target, as_text(OTHER))
    assert may_have_hidden(run) == expected


def test_sightings_can_be_limited_in_time():
    run = sampled()
    for at in (4999, 5000, 6000):
        run.send(at, "n1", "n2", as_text(NEW))
    visibility = run.recorded().visibility
    assert [len(visibility.sightings(str(NEW), last_ns)) for last_ns in (ms(5999), math.inf)] == [1, 2]
