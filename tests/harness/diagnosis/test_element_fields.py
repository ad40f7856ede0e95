"""A field holds the elements of a set only if its sender always knew every integer in it. n1 gets 157 at 1 s."""

import pytest

from rashomon.checking.history.trace import DROPPED
from rashomon.harness.diagnosis.explanation.findings import ElementFields
from tests.support.timed_trace import TimedTrace, ns, operation, times

ADD = operation(1, 2, "n1", "add", 157)


@pytest.fixture
def trace():
    return TimedTrace()


def fields(trace, *operations):
    return ElementFields(trace.traffic(), [ADD, *operations], [157])


def read(node, *elements):
    return operation(8, 9, node, "read", result=list(elements))


@pytest.mark.parametrize(("at", "carriers"), [(1, [1]), (0.5, [])])
def test_a_node_knows_an_element_from_its_request_on(trace, at, carriers):
    trace.send(at, "n1", "n2", {"m": 157})
    assert times(fields(trace, operation(5, 6, "n1", "add", 158)).carriers(157)) == carriers


@pytest.mark.parametrize(("outcome", "carriers"), [("deliver", [2, 4]), ("lost", [])])
def test_a_node_knows_an_element_once_a_message_with_it_has_arrived(trace, outcome, carriers):
    trace.send(2, "n1", "n2", {"m": 157}, outcome=outcome)
    trace.send(4, "n2", "n3", {"m": [157, 158]})
    assert times(fields(trace, operation(1, 2, "n2", "add", 158)).carriers(157)) == carriers


def test_one_unknown_integer_shows_that_a_field_holds_something_else(trace):
    trace.send(2, "n1", "n2", {"round": 156})
    trace.send(3, "n1", "n2", {"round": 157})
    assert fields(trace).carriers(157) == []


@pytest.mark.parametrize(("first", "second", "carriers"), [("n2", "n3", []), ("1", "2", []), ("round", "m", [3])])
def test_the_entries_of_an_object_are_one_field_if_their_keys_are_nodes_or_numbers(trace, first, second, carriers):
    trace.send(2, "n1", "n2", {"by": {first: 156}})
    trace.send(3, "n1", "n2", {"by": {second: 157}})
    assert times(fields(trace).carriers(157)) == carriers


def test_an_element_may_be_in_a_list_with_other_values(trace):
    trace.send(2, "n1", "n2", {"m": ["add", 157, None]})
    assert times(fields(trace).carriers(157)) == [2]


def test_the_fields_are_readable_if_they_show_how_each_node_got_what_it_read(trace):
    operations = [operation(1, 2, "n1", "add", 158), read("n1", 157), read("n2", 157, 158, 999, "text")]
    trace.send(2, "n1", "n2", {"m": 157})
    assert not fields(trace, *operations).is_readable
    trace.send(3, "n1", "n2", {"m": 158})
    trace.send(3, "n1", "n3", {"m": 158})
    assert fields(trace, *operations).is_readable


def test_a_field_that_holds_something_else_explains_no_read(trace):
    trace.send(2, "n1", "n2", {"range": [157, 159]})
    assert not fields(trace, read("n2", 157)).is_readable


def test_an_element_from_before_the_kept_trace_may_be_known_anywhere(trace):
    trace.step(1, DROPPED, "")
    trace.send(2, "n2", "n1", {"m": 157})
    found = fields(trace, read("n3", 157))
    assert (found.is_readable, times(found.carriers(157))) == (True, [2])


@pytest.mark.parametrize(
    ("body", "expected"),
    [({"data": "nQ=="}, True), ({"data": ""}, False), ({"from": "n1"}, False), ({"m": 157, "data": "nQ=="}, False)],
)
def test_data_may_hide_an_element_if_its_type_of_message_has_no_element_field(trace, body, expected):
    trace.send(2, "n1", "n2", {"type": "sync", "msg_id": 3, **body})
    found = fields(trace)
    assert [found.may_have_sent(node, 0, ns(2)) for node in ("n1", "n2")] == [expected, False]
    assert [found.may_have_received(node, 0, ns(2)) for node in ("n1", "n2")] == [False, expected]
