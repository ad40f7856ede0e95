"""A replica's answer about a key is told from an error, and an answer without a value from one that may have a value."""

import pytest

from rashomon.checking.history.operations import HistoryOperation
from rashomon.harness.diagnosis.explanation.packets.excerpts import response_to
from rashomon.harness.diagnosis.explanation.packets.recorded_run import Response
from tests.support.packet_runs import streams


def is_error(status, body=b"", result=None):
    return Response(status, body).is_error_for(HistoryOperation(0, "cas", "k", None, result, "ok", 0, 1, "n1", 0, 0, 1))


@pytest.mark.parametrize(
    ("parts", "response"),
    [
        ([b"HTTP/1.1 404 Not Found\r\nA: b\r\n", b"\r\none\r\n\r\ntwo"], Response(404, b"one\r\n\r\ntwo")),
        ([b"+O", b"K\r\n"], Response(None, b"+OK\r\n")),
    ],
)
def test_only_an_http_response_has_a_status(parts, response):
    stream, _ = streams()
    assert Response.parse([stream.append(part, 1, 1) for part in parts]) == response


@pytest.mark.parametrize(("status", "expected"), [(199, True), (200, False), (299, False), (300, True), (503, True)])
def test_a_status_other_than_success_is_an_error(status, expected):
    assert is_error(status) == expected


@pytest.mark.parametrize("status", [404, 410])
def test_an_unknown_key_is_an_error_only_for_an_operation_that_was_accepted(status):
    assert [is_error(status, result=result) for result in (None, False, True)] == [False, False, True]


@pytest.mark.parametrize("status", [400, 409, 412, 422])
def test_a_rejection_is_the_answer_to_a_rejected_cas(status):
    assert [is_error(status, result=result) for result in (None, False, True)] == [True, False, True]


def test_an_unavailable_replica_has_not_rejected_a_cas():
    assert is_error(503, result=False)


@pytest.mark.parametrize(
    "body", [b"-LOADING", b"SERVER_ERROR busy", b"Error", b'{"error": "recovering"}', b'{"type": "error"}']
)
def test_an_error_in_the_body_counts_unless_the_cas_was_rejected(body):
    assert [is_error(None, body), is_error(200, body), is_error(200, body, result=False)] == [True, True, False]


@pytest.mark.parametrize("body", [b'{"error": ""}', b'{"error": "Key Not Found"}', b"-ERR no such key", b"-1"])
def test_a_body_without_an_error_or_about_an_unknown_key_is_an_answer(body):
    assert not is_error(200, body)


@pytest.mark.parametrize(
    "body", [b"", b"0\r\n", b'{"value": null}', b"None", b"[]", b'{"n": 0}', b"Missing", b"\x08\x01"]
)
def test_an_empty_or_binary_body_may_say_that_the_key_has_no_value(body):
    assert Response(200, body).may_be_empty()


@pytest.mark.parametrize(("status", "expected"), [(200, False), (404, True), (410, True), (None, True)])
def test_only_text_in_a_successful_http_response_is_known_not_to_be_empty(status, expected):
    assert Response(status, b'{"index": 17}').may_be_empty() == expected


def test_a_response_is_what_arrives_until_the_next_request():
    there, back = streams()
    back.append(b"greeting", 0, 0)
    first, body = there.append(b"first", 1, 1), there.append(b"its body", 2, 2)
    expected = [back.append(b"one", 3, 3), back.append(b"two", 4, 4)]
    second = there.append(b"second", 5, 5)
    answer = back.append(b"three", 6, 6)
    back.append(b"lost", 7, None)
    assert [response_to(request) for request in (first, body, second)] == [expected, expected, [answer]]


def test_a_request_that_was_lost_or_is_the_last_message_has_no_response():
    there, back = streams()
    lost = there.append(b"lost", 1, None)
    back.append(b"unrelated", 2, 2)
    assert response_to(lost) == response_to(there.append(b"last", 3, 3)) == []


def test_a_datagram_has_no_response():
    there, _ = streams()
    there.reverse = None
    assert response_to(there.append(b"datagram", 1, 1)) == []
