"""The traffic of the clients shows which replica has served an operation. Each operation lasts from 1000 to 1010 ms."""

import struct

import pytest

from tests.support.packet_runs import KEY, NEW, OLD, PacketRun, ms, operation_at

GET, SET = b"GET k0.0", b"SET k0.0 1000025"


def served(run):
    recorded = run.recorded()
    return recorded.clients.served(operation_at(recorded, 1000))


def writing(**fields):
    run = PacketRun()
    run.operation(1000, 1010, "n1", "write", KEY, NEW, **fields)
    return run


def reading(result):
    run = PacketRun()
    run.operation(1000, 1010, "n1", "read", KEY, None, result=result)
    return run


def test_without_the_traffic_of_clients_the_history_is_believed():
    assert served(writing()) == ("n1", "")


def test_a_write_has_the_response_to_its_request():
    run = writing()
    run.exchange(1001, "client", "n1", SET, b"stored safely")
    assert served(run) == ("n1", "stored safely")


def test_a_write_was_served_by_the_last_replica_that_got_its_value():
    run = writing()
    for at, replica, response in [(1001, "n1", b"-MOVED"), (1003, "n2", b"-MOVED"), (1005, "n3", b"+OK")]:
        run.exchange(at, "client", replica, SET, response)
    assert served(run) == ("n3", "+OK")


def test_a_write_is_recognized_in_binary_only_if_no_request_has_it_as_text():
    run = writing()
    run.exchange(1005, "client", "n3", struct.pack("<I", NEW), b"+OK")
    assert served(run).node == "n3"
    run.exchange(1001, "client", "n2", SET, b"+OK")
    assert served(run).node == "n2"


def test_a_request_that_was_lost_has_served_nothing():
    run = writing()
    run.exchange(1001, "client", "n2", SET, b"+OK")
    run.send(1005, "client", "n3", SET, is_lost=True)
    assert served(run).node == "n2"


@pytest.mark.parametrize(("at", "node"), [(999, None), (1000, "n2"), (1010, "n2"), (1011, None)])
def test_only_requests_during_the_operation_count(at, node):
    run = writing()
    run.send(at, "client", "n2", SET)
    assert served(run).node == node


@pytest.mark.parametrize(("at", "node"), [(6000, "n2"), (6000.000001, None)])
def test_a_write_with_an_unknown_outcome_is_looked_for_during_five_seconds(at, node):
    run = writing(type="info")
    run.exchange(at, "client", "n2", SET, b"+OK")
    assert served(run).node == node


def test_a_write_with_an_unknown_outcome_has_no_response():
    run = writing(type="info")
    run.exchange(1001, "client", "n1", SET, b"+OK")
    assert served(run) == ("n1", "")


@pytest.mark.parametrize(("target", "node"), [("n1", "n1"), ("n2", None)])
def test_with_unreadable_requests_the_history_is_believed_if_its_replica_got_one(target, node):
    run = writing()
    run.send(1001, "client", target, b"encrypted")
    assert served(run) == (node, "")


@pytest.mark.parametrize(("response_at", "response"), [(1010, "+OK"), (1011, "")])
def test_a_response_must_arrive_during_the_operation(response_at, response):
    run = writing()
    run.exchange(1001, "client", "n1", SET, b"+OK", response_at)
    assert served(run).response == response


@pytest.mark.parametrize(("next_at", "response"), [(1010, ""), (1011, "+QUEUED")])
def test_a_response_is_not_the_last_if_the_operation_continued_on_its_connection(next_at, response):
    run = writing()
    there, _ = run.exchange(1001, "client", "n1", SET, b"+QUEUED")
    there.send(ms(next_at), b"EXEC")
    assert served(run).response == response


def test_a_read_was_served_by_the_replica_that_responded_with_its_result():
    run = reading([OLD, NEW])
    run.exchange(1001, "client", "n1", GET, b"1000025")
    there, back = run.wire.connect("client", "n2")
    there.send(ms(1002), GET)
    back.send(ms(1003), b"1000020 1000025", cut=3)
    assert served(run) == ("n2", "1000020 1000025")


@pytest.mark.parametrize(("response_at", "node"), [(1010, "n2"), (1011, None)])
def test_a_response_after_the_read_has_not_served_it(response_at, node):
    run = reading(OLD)
    run.exchange(1001, "client", "n2", GET, b"1000020", response_at)
    assert served(run).node == node


def test_a_request_without_a_response_has_not_served_a_read():
    run = reading(None)
    run.send(1001, "client", "n2", GET)
    assert served(run).node is None


def test_a_read_that_two_other_replicas_may_have_served_has_no_replica():
    run = reading(OLD)
    for replica in ("n2", "n3"):
        run.exchange(1001, "client", replica, GET, b"1000020")
    assert served(run).node is None


def test_a_read_with_two_possible_responses_shows_neither():
    run = reading(None)
    for response in (b"nil", b"1000020"):
        run.exchange(1001, "client", "n1", GET, response)
    assert served(run) == ("n1", "")


def test_an_empty_read_was_served_elsewhere_if_its_replica_got_no_request():
    run = reading(None)
    run.exchange(1001, "client", "n2", GET, b"nil")
    assert served(run) == ("n2", "nil")


@pytest.mark.parametrize("redirection", [b"HTTP/1.1 307 Temporary Redirect\r\n\r\n", b"-MOVED 1 n2", b"-ASK 1 n2"])
def test_an_empty_read_was_served_elsewhere_if_its_replica_redirected_it(redirection):
    run = reading(None)
    run.exchange(1001, "client", "n1", GET, redirection)
    run.exchange(1003, "client", "n2", GET, b"nil")
    assert served(run) == ("n2", "nil")


@pytest.mark.parametrize("request_to_n1", [GET, b"GET k1.0"])
def test_an_empty_response_may_belong_to_another_client(request_to_n1):
    run = reading(None)
    run.send(1001, "client", "n1", request_to_n1)
    run.exchange(1003, "client", "n2", GET, b"nil")
    assert served(run).node is None
