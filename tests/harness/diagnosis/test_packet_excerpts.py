"""An excerpt shows the surroundings of a value, and only words that cannot be a password."""

import struct

import pytest
from inline_snapshot import snapshot

from rashomon.harness.clusters.value_encodings import ENCODINGS
from rashomon.harness.diagnosis.explanation.packets.excerpts import (
    Excerpts,
    host_names,
    is_http_request,
    is_http_response,
)
from rashomon.harness.diagnosis.explanation.packets.search import SegmentIndex
from tests.support.packet_runs import streams

VALUE = "1000025"
POST = b"POST /append HTTP/1.1\r\nHost: n2\r\n\r\n"


def excerpts(has_secrets=True):
    return Excerpts({"k0.0"}, {VALUE, "1000020"}, {"db-1", "10.0.0.2"}, has_secrets)


def message(*parts, response=None, has_secrets=True):
    """Return the excerpt of a stream with these segments."""
    there, back = streams()
    segments = [there.append(part, 1, 1) for part in parts]
    if response:
        back.append(response, 2, 2)
    sighting = SegmentIndex(segments).find(VALUE, ENCODINGS, 0, 9)[0]
    return excerpts(has_secrets).message(sighting, VALUE)


def text(data, **options):
    return message(data.encode("latin-1"), **options)["text"]


def response(data, is_for_client=False):
    return excerpts().response([streams()[1].append(data, 1, 1)], is_for_client)


# ---- The part of a message that is shown


def test_an_http_message_has_its_request_line_its_body_and_its_response():
    shown = message(POST + b'{"value": 1000025}', response=b"HTTP/1.1 201 Created\r\nA: b\r\n\r\nok")
    assert shown == {"request": "POST /append", "text": '{"value": 1000025}', "response": "201 ok"}


def test_a_value_in_the_request_line_needs_no_text():
    assert message(b"PUT /kv/k0.0?value=1000025 HTTP/1.1\r\n\r\n") == {"request": "PUT /kv/k0.0?value=1000025"}


def test_a_value_at_the_start_of_a_body_or_of_the_headers_is_not_in_the_request_line():
    assert message(POST + b"1000025")["text"] == VALUE
    assert message(b"POST /append HTTP/1.1\r\n", b"1000025")["text"] == VALUE


@pytest.mark.parametrize(
    "middle", [POST + b"1000025\n", POST + b"set\nput\n1000025\n", b"POST /append?value=1000025 HTTP/1.1\r\n\r\n"]
)
def test_the_request_line_is_that_of_the_request_with_the_value(middle):
    data = b"GET /read HTTP/1.1\r\n\r\n" + middle + b"DELETE /delete HTTP/1.1\r\n\r\n"
    assert message(data)["request"].startswith("POST /append")


def test_a_request_that_directly_follows_the_value_is_not_its_request():
    assert message(POST + b"1000025 GET /read HTTP/1.1\r\n\r\n")["request"] == "POST /append"


def test_a_value_deep_in_a_body_has_its_request_line():
    assert message(POST + b"," * 5000 + b"1000025")["request"] == "POST /append"


def test_the_text_begins_after_the_headers_of_its_request():
    data = POST + b"first" + POST + b"set 1000025"
    assert message(data[:-9], data[-9:], POST)["text"] == "set 1000025"


def test_another_protocol_has_only_the_text_of_the_segments_with_the_value():
    assert message(b"read\n", b"set 10000", b"25 ok\r\n\r\nack", b" get", response=b"+OK") == {
        "text": "set 1000025 ok  ack"
    }


def test_headers_long_before_a_value_are_not_the_beginning_of_its_text():
    assert message(POST + b"," * 2000, b"set 1000025")["text"] == "set 1000025"


def test_a_value_in_binary_is_shown_in_angle_brackets_between_the_readable_parts():
    data = b"append\x01z\x02k0.0" + struct.pack("<I", 1_000_025) + b"commit"
    assert message(data) == {"text": "append · k0.0 · <1000025> · commit"}


def test_short_fragments_of_binary_data_are_left_out():
    assert text("1\x01set 1000025") == "set 1000025"


@pytest.mark.parametrize(("length", "ending"), [(40, ""), (41, "...")])
def test_forty_characters_follow_the_value(length, ending):
    assert text(VALUE + "," * length) == VALUE + "," * 40 + ending


@pytest.mark.parametrize(("length", "beginning"), [(80, ""), (81, "...")])
def test_eighty_characters_precede_the_value(length, beginning):
    assert text(";" * length + VALUE) == beginning + ";" * 80 + VALUE


def test_a_long_message_keeps_its_type_and_is_cut_at_a_comma():
    entries = ", ".join(f'"term": {term}' for term in range(9))
    data = f'{{"type": "vote"}} {{"type": "read"}} {{"type": "append", {entries}, "value": 1000025}}'
    assert text(data) == snapshot(
        'append ... "term": 3, "term": 4, "term": 5, "term": 6, "term": 7, "term": 8, "value": 1000025}'
    )


def test_a_type_that_is_shown_is_not_repeated():
    assert text(f'{";" * 90}, "type": "append", "value": 1000025') == '... "type": "append", "value": 1000025'


# ---- The words that are shown


@pytest.mark.parametrize(
    "word",
    [
        *("17", "-3.25", "n3", "p12", "999999", "true", "null"),
        *("k0.0", "rashomon-0a1b-k0.0", "1000020"),
        *("1700000000", "1700000000123.5", "2027-01-05T13:00:00Z"),
        *("db-1", "http://10.0.0.2:8000/"),
        *("append", "AppendEntries", "request_vote", "setsetsetsetsetsetsetsetsetset"),
    ],
)
def test_a_harmless_word_is_shown(word):
    assert text(f'["{word}", 1000025]') == f'["{word}", 1000025]'


@pytest.mark.parametrize(
    "word",
    [
        *("walrus", "123456", "1000021", "db-2", "k0.1", "-0a1b2c3d"),
        *("walrus-k0.0", "rashomon-0a1b-walrus", "setsetsetsetsetsetsetsetsetsets", "set walrus"),
    ],
)
def test_any_other_word_is_hidden(word):
    assert text(f'["{word}", 1000025]') == '["***", 1000025]'


def test_a_value_may_have_the_suffix_of_its_run():
    assert text("set 1000025-0a1b2c3d") == "set 1000025-0a1b2c3d"


def test_a_value_inside_of_an_unknown_word_stays_visible():
    assert text("set walrus#1000025") == "set ***1000025***"


def test_the_names_of_fields_are_shown():
    assert text('{"walrus": 1, "value": 1000025}') == '{"walrus": 1, "value": 1000025}'


@pytest.mark.parametrize(
    ("data", "shown"),
    [
        ('{"password": 17, "term": 17, "value": 1000025}', '{"password": ***, "term": 17, "value": 1000025}'),
        ('{"cluster_key": 17, "value": 1000025}', '{"cluster_key": ***, "value": 1000025}'),
        ('{"Key": 17, "value": 1000025}', '{"Key": 17, "value": 1000025}'),
        ("AUTH\r\n$2\r\n17\r\nSET 1000025", "AUTH $2 *** SET 1000025"),
    ],
)
def test_even_a_harmless_word_is_hidden_after_the_name_of_a_secret(data, shown):
    assert text(data) == shown


def test_adjacent_hidden_words_do_not_show_their_number():
    assert text("violet/17/walrus;tusk set 1000025") == "*** set 1000025"


def test_the_messages_of_a_built_in_protocol_are_shown_whole():
    assert text("walrus 1000025", has_secrets=False) == "walrus 1000025"


# ---- Responses


@pytest.mark.parametrize(
    ("data", "shown"),
    [
        (b"HTTP/1.1 204 No Content\r\n\r\n", "204"),
        (b"HTTP/1.0 200 OK\r\n\r\nok\r\n\r\nack", "200 ok  ack"),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: Chunked\r\n\r\n1a\r\nok\r\n1A\r\n ack\r\n0\r\n\r\n", "200 ok ack"),
        (b"HTTP/1.1 200 OK\r\n\r\n17\r\nok", "200 17 ok"),
        (b"+OK\r\n", "+OK"),
        (b"ok\x00", ""),
    ],
)
def test_a_response_is_shown_as_its_status_and_its_text(data, shown):
    assert response(data) == shown


@pytest.mark.parametrize("headers", [b"", b"HTTP/1.1 200 OK\r\n\r\n"])
def test_a_long_response_is_shortened(headers):
    assert response(headers + b"," * 81).removeprefix("200 ") == "," * 77 + "..."


@pytest.mark.parametrize("headers", [b"", b"HTTP/1.1 200 OK\r\n\r\n"])
def test_only_a_response_to_a_client_shows_unknown_words(headers):
    assert response(headers + b"walrus", is_for_client=True).removeprefix("200 ") == "walrus"
    assert response(headers + b"walrus").removeprefix("200 ") == "***"


def test_a_response_between_replicas_hides_unknown_words():
    assert message(POST + b"1000025", response=b"HTTP/1.1 200 OK\r\n\r\nwalrus")["response"] == "200 ***"


@pytest.mark.parametrize(
    ("data", "shown"),
    [
        (b"violet a1b2c3d4e5f6g7h8 tusk", "violet *** tusk"),
        (b"violet A1B2C3D4E5F6G7H8 tusk", "violet *** tusk"),
        (b'violet "token": 17 set walrus', 'violet "token": *** set ***'),
        (b"set violet:walrus@tusk", "set ***"),
    ],
)
def test_a_response_to_a_client_hides_what_looks_like_a_secret(data, shown):
    assert response(data, is_for_client=True) == shown


# ---- Recognizing HTTP


def test_host_names_come_from_the_first_request_of_each_connection():
    first, second, third = (streams()[0] for _ in range(3))
    segments = [
        first.append(b"GET / HTTP/1.1\r\nHost: db-1:8000\r\n\r\n", 1, 1),
        second.append(b"GET / HTTP/1.1\r\nhost: db-2\r\n\r\n", 1, 1),
        third.append(bytes(2000) + b"\r\nHost: walrus\r\n", 1, 1),
    ]
    assert host_names(segments) == {"db-1", "db-2"}


@pytest.mark.parametrize(
    ("data", "expected"),
    [(POST, (True, False)), (b"HTTP/1.1 200 OK\r\n", (False, True)), (b"GET k\r\n", (False, False))],
)
def test_the_beginning_of_a_stream_says_whether_it_is_http(data, expected):
    stream, _ = streams()
    stream.append(data, 1, 1)
    body = stream.append(b"body", 2, 2)
    assert (is_http_request(body), is_http_response(body)) == expected
