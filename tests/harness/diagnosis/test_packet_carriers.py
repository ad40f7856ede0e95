"""A message with a value is a copy of the write, unless it only mentions the value. n1 leads."""

import struct

import pytest

from tests.support.packet_runs import KEY, NEW, OLD, OTHER, PacketRun, ms

APPEND = b"append k0.0 1000025"
GET = b"GET /kv/k0.0 HTTP/1.1\r\n\r\n"
VALUE_RESPONSE = b"HTTP/1.1 200 OK\r\n\r\n1000025"


def written(replica="n1"):
    """Return a run in which a replica gets the write of `NEW` at 1000 ms, and acknowledges it at 1010 ms."""
    run = PacketRun()
    run.operation(1000, 1010, replica, "write", KEY, NEW)
    return run


def followed(run):
    return run.recorded(is_plain=True).follow(str(NEW))


def mention_times(run):
    return [message.time_ns / ms(1) for message in followed(run).mentions]


def test_a_message_has_the_times_the_fate_and_the_excerpt_of_its_segment():
    run = written()
    run.fault("partition", 900, 2000, "n3")
    run.send(1002, "n1", "n2", APPEND, arrival_ns=ms(1005))
    run.send(1003, "n1", "n3", APPEND, is_lost=True)
    recorded = run.recorded()
    value = recorded.follow(str(NEW))
    stored = [value.for_results(message, recorded.excerpts) for message in value.messages]
    assert [(message.key, message.time, message.arrival, message.fate, message.dropped_by) for message in stored] == [
        ("n1->n2 1000025 1", ms(1002), ms(1005), "on time", None),
        ("n1->n3 1000025 2", ms(1003), None, "lost", 1),
    ]
    assert stored[0].body == {"text": "append k0.0 1000025"}


def test_packets_do_not_show_what_a_replica_has_tried_to_send():
    value = followed(written())
    assert not value.traffic.shows_every_send
    assert not value.may_have_sent("n1", 0, ms(9000))


def test_arrivals_are_in_the_order_of_arrival():
    run = written()
    for at, arrival in [(1002, 1500), (1003, 1200), (1004, 1501)]:
        run.send(at, "n1", "n2", APPEND, arrival_ns=ms(arrival))
    assert [message.arrival_ns for message in followed(run).arrivals("n2", ms(1500))] == [ms(1200), ms(1500)]


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (None, False),
        (b"append 6b302e30 1000025", True),
        (b"k0.0%2003d" % NEW, False),
        (b"k0.0%2004d" % NEW, True),
        (b"1000025%2000b" % b"k0.0", False),
        (b"1000025%2001b" % b"k0.0", True),
    ],
    ids=["not seen", "encoded", "near before", "far before", "near after", "far after"],
)
def test_a_key_is_hidden_if_the_value_is_only_seen_without_it(data, expected):
    run = written()
    if data:
        run.send(1002, "n1", "n2", data)
    assert followed(run).hides_key() == expected


# ---- Forwarded writes


@pytest.mark.parametrize(
    ("entry", "source", "arrival", "is_forward"),
    [("n2", "n2", 1010, True), ("n2", "n2", 1011, False), ("n2", "n3", 1005, False), ("n1", "n1", 1005, False)],
)
def test_a_write_was_forwarded_if_a_follower_sent_it_on_before_acknowledging_it(entry, source, arrival, is_forward):
    run = written(entry)
    run.send(1002, source, "n3" if source == "n1" else "n1", APPEND, arrival_ns=ms(arrival))
    assert (followed(run).forward() is not None) == is_forward


def test_the_forward_is_the_attempt_that_arrived_first():
    run = written("n2")
    run.send(1002, "n2", "n1", APPEND, is_lost=True)
    run.send(1004, "n2", "n1", APPEND)
    assert followed(run).forward().time_ns == ms(1004)


def test_a_write_that_a_follower_forwards_to_another_follower_is_only_mentioned():
    run = written("n2")
    run.send(1002, "n2", "n3", APPEND)
    run.send(1003, "n2", "n1", APPEND)
    assert mention_times(run) == [1002]


def test_the_only_receiver_of_an_acknowledged_write_has_applied_it_whatever_its_status_says():
    run = written("n2")
    run.send(1002, "n2", "n3", APPEND)
    assert mention_times(run) == []


def test_a_follower_can_pass_on_a_copy_once_it_has_received_one():
    run = written("n2")
    for at in (1004, 1008):
        run.send(at, "n1", "n2", APPEND)
    for at in (1003, 1004, 1005):
        run.send(at, "n2", "n3", APPEND)
    assert mention_times(run) == [1003]


def test_a_message_between_other_followers_is_a_copy():
    run = written()
    run.send(1003, "n2", "n3", APPEND)
    assert mention_times(run) == []


# ---- HTTP responses


def test_the_response_to_a_request_with_the_value_only_mentions_it():
    run = written()
    run.exchange(1002, "n1", "n2", b"PUT /kv/k0.0 HTTP/1.1\r\n\r\n1000025", VALUE_RESPONSE)
    assert mention_times(run) == [1003]
    assert not followed(run).may_have_received("n1", 0, ms(9000))


def test_a_request_may_have_the_value_as_text_and_its_response_in_binary():
    def encode(body):
        return b"\x01" + struct.pack("<I", body["entries"][0]["value"])

    run = PacketRun(samples=4, encode=encode)
    run.write(1000, "n1", NEW)
    response = b"HTTP/1.1 200 OK\r\n\r\n\x01" + struct.pack("<I", NEW)
    run.exchange(1002, "n1", "n2", b"PUT /kv/k0.0 HTTP/1.1\r\n\r\n1000025", response)
    assert len(run.recorded().follow(str(NEW)).mentions) == 1


@pytest.mark.parametrize("request_data", [GET, b"GET /log HTTP/1.1\r\n\r\n"])
def test_a_value_that_a_replica_has_fetched_for_no_client_is_a_copy(request_data):
    run = written()
    run.exchange(2000, "n2", "n1", request_data, VALUE_RESPONSE)
    assert mention_times(run) == []


@pytest.mark.parametrize(("read_at", "times"), [(2000, [2001]), (1100, [2001]), (500, []), (2002, [])])
def test_the_response_to_a_read_that_may_have_been_forwarded_since_the_write_is_a_mention(read_at, times):
    run = written()
    run.operation(read_at, read_at + 10, "n2", "read", KEY, None)
    run.exchange(2000, "n2", "n1", GET, VALUE_RESPONSE)
    assert mention_times(run) == times


@pytest.mark.parametrize(("node", "until", "expected"), [("n2", 2001, True), ("n2", 2000, False), ("n3", 2001, False)])
def test_a_replica_may_have_kept_the_value_that_it_fetched_for_a_client(node, until, expected):
    run = written()
    run.operation(2000, 2010, "n2", "read", KEY, None)
    run.exchange(2000, "n2", "n1", GET, VALUE_RESPONSE)
    assert followed(run).may_have_received(node, 0, ms(until)) == expected


def test_a_replica_may_have_received_the_value_in_a_message_that_hides_it():
    run = written()
    run.send(2000, "n1", "n2", b"snapshot")
    value = run.recorded().follow(str(NEW))
    assert [value.may_have_received(node, 0, ms(2000)) for node in ("n2", "n3")] == [True, False]


@pytest.mark.parametrize(
    ("first", "second", "times"),
    [(GET, b"GET /log HTTP/1.1\r\n\r\n", []), (b"GET /log HTTP/1.1\r\n\r\n", GET, [2003])],
    ids=["earlier request", "last request"],
)
def test_a_response_belongs_to_the_last_request_on_its_connection(first, second, times):
    run = written()
    run.operation(2000, 2010, "n2", "read", KEY, None)
    there, back = run.exchange(2000, "n2", "n1", first, b"HTTP/1.1 200 OK\r\n\r\n")
    there.send(ms(2002), second)
    back.send(ms(2003), VALUE_RESPONSE)
    assert mention_times(run) == times


def test_a_response_that_precedes_all_requests_belongs_to_none():
    run = written()
    run.operation(2000, 2010, "n2", "read", KEY, None)
    there, back = run.wire.connect("n2", "n1")
    back.send(ms(2001), VALUE_RESPONSE)
    there.send(ms(2002), GET)
    assert mention_times(run) == []


# ---- The value as the argument of a cas

CAS = b"cas k0.0 1000025 2000001"


def with_cas(replica, run=None, **fields):
    run = run or written()
    run.operation(2000, 2010, replica, "cas", KEY, [NEW, OTHER], **{"result": True, **fields})
    return run


def test_a_follower_only_mentions_the_value_while_it_serves_a_cas_that_expects_it():
    run = with_cas("n2")
    run.send(1002, "n1", "n2", APPEND)
    for at in (1999, 2000, 2010, 2011):
        run.send(at, "n2", "n1", CAS)
    run.send(2005, "n3", "n1", CAS)
    assert mention_times(run) == [2000, 2010]


@pytest.mark.parametrize(("received_at", "times"), [(1005, []), (2000, [2005]), (None, [2005])])
def test_a_leader_that_serves_the_cas_sends_a_copy_only_if_it_had_the_write_before(received_at, times):
    run = with_cas("n1", written("n2"))
    if received_at:
        run.send(received_at, "n2", "n1", APPEND)
    run.send(2005, "n1", "n3", CAS)
    assert mention_times(run) == times


def test_the_leader_that_got_the_write_from_its_client_sends_a_copy_during_the_cas():
    run = with_cas("n1")
    run.send(2005, "n1", "n3", CAS)
    assert mention_times(run) == []


@pytest.mark.parametrize(
    ("result", "data", "times"), [(False, CAS, [3000]), (True, CAS, []), (False, APPEND + CAS, []), (False, APPEND, [])]
)
def test_a_logged_cas_that_was_rejected_is_no_copy_of_its_expected_value(result, data, times):
    run = with_cas("n2", result=result)
    run.send(3000, "n1", "n3", data)
    assert mention_times(run) == times


def test_only_the_segment_itself_says_whether_it_has_a_copy():
    run = with_cas("n2", result=False)
    there, _ = run.wire.connect("n1", "n3")
    for at, data in [(2900, APPEND + b" "), (3000, CAS + b" "), (3100, APPEND)]:
        there.send(ms(at), data)
    assert mention_times(run) == [3000]


@pytest.mark.parametrize(("at", "data", "expected"), [(2000, CAS, True), (1999, CAS, False), (2000, APPEND, False)])
def test_a_message_has_a_cas_if_it_has_its_new_value_and_the_cas_has_begun(at, data, expected):
    run = with_cas("n2")
    run.send(at, "n1", "n3", data)
    value = followed(run)
    assert value.is_with_other_use(value.messages[0]) == expected


def test_any_later_message_may_have_an_operation_whose_only_argument_is_the_value():
    run = written()
    run.operation(2000, 2010, "n2", "remove", KEY, NEW)
    run.operation(500, 510, "n2", "write", KEY, OLD)
    run.send(3000, "n1", "n3", APPEND)
    value = followed(run)
    assert value.is_with_other_use(value.messages[0])
