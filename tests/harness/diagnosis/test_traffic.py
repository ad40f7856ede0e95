"""The messages of a trace: their requests, their fates, and the selection of those behind an operation."""

import pytest

from rashomon.checking.checkers.result import TracedMessage
from rashomon.checking.history.trace import DROPPED
from rashomon.harness.diagnosis.explanation import proof_messages
from rashomon.harness.diagnosis.explanation.proof_messages import (
    end_ns,
    overwrites,
    received_before,
    sent_between,
    sent_during,
    shown_for,
    written_values,
)
from tests.support.timed_trace import TimedTrace, fault, ns, operation, times


@pytest.fixture
def trace():
    return TimedTrace()


def test_a_response_belongs_to_the_request_with_its_id(trace):
    for at, msg_id in [(1, 7), (2, 8)]:
        trace.send(at, "n1", "n2", {"msg_id": msg_id})
    trace.send(3, "n2", "n1", {"in_reply_to": 7})
    assert [times(message.exchange) for message in trace.traffic().messages] == [[1, 3], [2], [1, 3]]


@pytest.mark.parametrize(("second_value", "exchange"), [(1, [2, 3]), (2, [3])])
def test_a_response_belongs_to_a_repeated_request_but_not_to_different_requests_with_one_id(
    trace, second_value, exchange
):
    for at, value in [(1, 1), (2, second_value)]:
        trace.send(at, "n1", "n2", {"msg_id": 7, "value": value})
    trace.send(3, "n2", "n1", {"in_reply_to": 7})
    assert times(trace.traffic().messages[-1].exchange) == exchange


def test_a_message_without_a_type_is_called_a_message(trace):
    trace.send(1, "n1", "n2", {"type": "gossip"})
    trace.send(2, "n1", "n2")
    assert [message.type for message in trace.traffic().messages] == ["gossip", "message"]


def test_nodes_are_those_that_started_or_got_a_request(trace):
    trace.step(1, "request", "n4")
    trace.send(2, "seq-kv", "n1")
    assert trace.traffic().nodes == {"n1", "n2", "n3", "n4"}


@pytest.mark.parametrize(("first", "last", "expected"), [(3, 5, True), (2, 5, False), (3, 6, False)])
def test_a_trace_covers_the_time_from_its_last_dropped_step_to_its_end(trace, first, last, expected):
    trace.step(2, DROPPED, "")
    trace.send(5, "n1", "n2")
    assert trace.traffic().covers(ns(first), ns(last)) == expected


def test_a_period_includes_both_of_its_ends(trace):
    for at in (1, 2, 3, 4):
        trace.send(at, "n1", "n2")
    trace.step(5, "kill", "n1")
    traffic = trace.traffic()
    assert times(traffic.between(ns(2), ns(3))) == [2, 3]
    assert traffic.first_stop("n1", ns(5), ns(5)).time_ns == ns(5)


def is_dropped_by_the_fault(trace, **options):
    traffic = trace.traffic(**options)
    return traffic.fault_that_dropped(traffic.messages[0]) is not None


@pytest.mark.parametrize(("lost_at", "expected"), [(1, False), (2, True), (4, True), (5, False)])
def test_a_partition_drops_the_messages_that_are_lost_while_it_lasts(trace, lost_at, expected):
    trace.faults.append(fault("partition", 2, 4, links=["n1->n2"]))
    trace.send(lost_at, "n1", "n2", outcome="lost")
    assert is_dropped_by_the_fault(trace) == expected


@pytest.mark.parametrize("options", [{"outcome": "lost", "fate": "lost"}, {"outcome": "deliver"}])
def test_a_partition_has_not_dropped_a_message_that_was_lost_at_random_or_arrived(trace, options):
    trace.faults.append(fault("partition", 2, 4, links=["n1->n2"]))
    trace.send(3, "n1", "n2", **options)
    assert not is_dropped_by_the_fault(trace)


def test_only_a_real_partition_drops_packets_while_it_is_being_applied(trace):
    trace.faults.append(fault("partition", 2, 4, links=["n1->n2"], applied_at=ns(3)))
    trace.send(2.5, "n1", "n2", outcome="lost")
    assert is_dropped_by_the_fault(trace, shows_every_send=False)
    assert not is_dropped_by_the_fault(trace)


def test_a_stored_message_has_its_delivery_and_keeps_the_words_in_focus(trace):
    trace.send(1, "n1", "n2", {"values": list(range(10))}, arrival=3, fate="late", late_ns=ns(2))
    traffic = trace.traffic()
    assert traffic.for_results(traffic.messages[0], {"4"}) == TracedMessage(
        key="message 3",
        time=ns(1),
        source="n1",
        target="n2",
        body={"values": ["...", 4, "...", 9]},
        fate="late",
        late_ns=ns(2),
        arrival=ns(3),
    )


# ---- The messages behind an operation

TRANSACTION = [["r", 7, 1], ["append", 8, 2]]


@pytest.mark.parametrize(
    ("value", "words"), [(5, {"5"}), ([5, 6], {"5", "6"}), (TRANSACTION, {"2"}), ({"7": 3}, set()), (None, set())]
)
def test_the_written_values_are_the_arguments_other_than_reads_and_offsets(value, words):
    assert written_values(operation(1, 2, "n1", "f", value)) == words


def test_a_final_read_writes_nothing():
    assert written_values(operation(1, 2, "n1", "read", 5, is_final=True)) == set()


@pytest.mark.parametrize(
    ("f", "value", "expected"),
    [("write", 5, True), ("add", 5, False), ("txn", [["r", 7, 1], ["w", 7, 2]], True), ("txn", TRANSACTION, False)],
)
def test_a_write_overwrites_also_in_a_transaction(f, value, expected):
    assert overwrites(operation(1, 2, "n1", f, value)) == expected


def test_an_operation_without_a_response_lasts_one_second():
    assert end_ns(operation(5, None, "n1", "read")) == ns(6)


def test_the_messages_of_an_operation_are_the_requests_of_its_node_during_it(trace):
    for at in (1, 2, 5, 6):
        trace.send(at, "n1", "n2")
    trace.call(3, "n2", "n1", {}, {})
    assert times(sent_during(trace.traffic(), operation(2, 5, "n1", "read"))) == [2, 5]


def test_the_requests_whose_responses_an_operation_awaited_are_preferred(trace):
    trace.send(2, "n1", "n2")
    trace.call(3, "n1", "n2", {}, {}, arrival=5)
    trace.call(4, "n1", "n2", {}, {}, arrival=6)
    assert times(sent_during(trace.traffic(), operation(2, 5, "n1", "read"))) == [3]


@pytest.mark.parametrize(
    ("key", "value", "body"),
    [
        ("k", None, {"key": "k"}),
        ("k", None, {"entries": [{"name": "k"}]}),
        ("7", None, {"key": "log-7"}),
        ("", TRANSACTION, {"key": 8}),
        ("", {"7": 3}, {"key": "7"}),
    ],
)
def test_the_messages_with_a_key_of_the_operation_are_preferred(trace, key, value, body):
    trace.send(2, "n1", "n2", {"key": "other", "value": [key, 7, 8]})
    trace.send(3, "n1", "n2", body)
    trace.send(4, "n1", "n2", {"key": ""})
    assert times(sent_during(trace.traffic(), operation(2, 5, "n1", "f", value, key=key))) == [3]


def test_the_last_four_different_messages_are_shown_with_their_responses(trace):
    for at, value in enumerate([1, 2, 3, 4, 5, 6, 1], 1):
        trace.call(at, "n1", "n2", {"value": value}, {})
    assert times(shown_for(trace.traffic(), operation(0, 9, "n1", "read"))) == [4, 4, 5, 5, 6, 6, 7, 7]


def test_the_first_message_with_a_write_to_each_other_node_of_the_proof_is_shown(trace):
    write = {"key": "k", "value": 5}
    for at, target, body in [
        (0.5, "n2", write),
        (2, "n2", {"key": "k", "value": 6, "msg_id": 5}),
        (3, "n2", {"key": "other", "value": 5}),
        (4, "n4", write),
        (4.5, "n1", write),
        (5, "n2", write),
        (6, "n2", write),
        (7, "n3", write),
    ]:
        trace.send(at, "n5", target, body)
    reads = [operation(8, 9, node, "read", key="k") for node in ("n2", "n3")]
    assert sorted(times(sent_between(trace.traffic(), [*reads, operation(1, 2, "n1", "write", 5, key="k")]))) == [5, 7]


def test_the_last_message_with_data_from_each_peer_before_a_read_is_shown(trace):
    for at, source, target, body in [
        (0, "n3", "n1", {"value": 1}),
        (1, "n2", "n1", {"value": 2}),
        (2, "n2", "n1", {"value": 3}),
        (3, "n2", "n1", {"type": "ack"}),
        (4, "n3", "n2", {"value": 4}),
        (6, "n2", "n1", {"value": 5}),
    ]:
        trace.send(at, source, target, body)
    assert times(received_before(trace.traffic(), operation(5, 7, "n1", "read"))) == [2, 0]


def test_the_search_for_messages_is_limited(trace, monkeypatch):
    monkeypatch.setattr(proof_messages, "_MAX_SEARCHED", 2)
    for at, source in [(1, "n3"), (2, "n4"), (3, "n1"), (4, "n1"), (5, "n1")]:
        trace.send(at, source, "n2", {"key": "k", "value": at})
    traffic, read = trace.traffic(), operation(6, 7, "n2", "read")
    assert times(sent_during(traffic, operation(0, 9, "n1", "read"))) == [4, 5]
    assert times(received_before(traffic, read)) == [5]
    assert list(sent_between(traffic, [operation(0, 1, "n1", "write", 5, key="k"), read])) == []
