"""The names that the packet forwarder gives to messages."""

from __future__ import annotations

import random
import struct

import pytest

from rashomon.harness.clusters.executables.statements import StatementReader, gets_no_response


def postgresql(tag, *fields):
    body = b"".join(field + b"\0" for field in fields)
    return tag + struct.pack("!I", len(body) + 4) + body


def mysql(body, sequence=0):
    return len(body).to_bytes(3, "little") + bytes([sequence]) + body


def redis(*words):
    return f"*{len(words)}\r\n".encode() + b"".join(f"${len(word)}\r\n{word}\r\n".encode() for word in words)


def read(data):
    return StatementReader().read_request(data)


SYNC = postgresql(b"S")


@pytest.mark.parametrize(
    ("data", "text"),
    [
        (postgresql(b"Q", b"COMMIT"), "COMMIT"),
        (postgresql(b"Q", b"insert  into orders (item) VALUES ('secret')"), "INSERT INTO orders"),
        (postgresql(b"P", b"s1", b'UPDATE "public"."users" SET password = $1'), "UPDATE users"),
        (postgresql(b"Q", b"-- name: from secret\nSELECT 'it''s from secret', a FROM b"), "SELECT FROM b"),
        (postgresql(b"Q", b"SELECT E'\\' from secret', $x$ from secret $x$"), "SELECT"),
        (postgresql(b"Q", b"SELECT extract(year FROM born) FROM users"), "SELECT FROM users"),
        (postgresql(b"Q", b"BEGIN; SET x = 1; DELETE FROM carts"), "DELETE FROM carts"),
        (postgresql(b"Q", b"ALTER ROLE shop PASSWORD 'update secret'"), ""),
        (postgresql(b"p", b"update secret"), ""),
        (mysql(b"\x03SELECT 'a\\' from secret', \"from secret\""), "SELECT"),
        (mysql(b"\x03\0\x01UPDATE `stock` SET n = 1"), "UPDATE stock"),
        (mysql(b"\x03" + b"SELECT a FROM b".ljust(ord("Q") - 1)), "SELECT FROM b"),
        (mysql(b"\x03INSERT INTO b VALUES ('" + b"from secret " * 9000 + b"')")[:60_000], "INSERT INTO b"),
        (redis("auth", "secret"), "AUTH"),
        (b"POST /v1/orders/17/pay?token=secret HTTP/1.1\r\nAuthorization: secret", "POST /v1/orders/*/pay"),
        (b"GET /hooks/Xy7secret;key=secret HTTP/1.1\r\n", "GET /hooks/*"),
        (b"GET http://user:secret@host/ HTTP/1.1\r\n", ""),
        (b"\x17\x03\x03\0\x20COMMIT\x1b[2J", ""),
    ],
    ids=lambda value: repr(value)[:40],
)
def test_a_message_is_named_without_its_values(data, text):
    assert read(data).text == text
    assert "secret" not in repr(read(data))


@pytest.mark.slow
def test_a_message_of_any_length_is_assigned_to_its_protocol():
    for length in range(20, 400):
        sql, reader = b"SELECT a FROM b".ljust(length), StatementReader()
        reader.read_request(postgresql(b"P", b"s1", sql) + SYNC)
        bind = postgresql(b"B", b"", b"s1", b"7" * length) + postgresql(b"E", b"") + SYNC
        for data in (postgresql(b"Q", sql), bind, mysql(b"\x03" + sql)):
            assert reader.read_request(data).text == "SELECT FROM b", data
        mongodb = struct.pack("<4I", length, length - 1, 0, 2013).ljust(length, b"x")
        assert (read(mongodb).text, read(mongodb).is_routine) == ("", False), mongodb


@pytest.mark.parametrize(
    ("sql", "writes"),
    [
        (b"SELECT pg_advisory_xact_lock(1)", True),
        (b"SELECT GET_LOCK ('a', 1)", True),
        (b"SELECT is_locked FROM a", False),
    ],
)
def test_taking_a_lock_counts_as_a_write(sql, writes):
    assert read(postgresql(b"Q", sql)).writes == writes


def test_a_prepared_statement_of_postgresql_is_named_when_it_is_executed():
    reader = StatementReader()
    assert reader.read_request(postgresql(b"P", b"s1", b"SELECT n FROM stock FOR UPDATE") + SYNC).is_routine
    executed = reader.read_request(postgresql(b"B", b"", b"s1") + postgresql(b"E", b"") + SYNC)
    assert (executed.text, [*executed.tables], executed.writes) == ("SELECT FROM stock", ["stock"], True)
    unknown = reader.read_request(postgresql(b"B", b"", b"s2") + SYNC)
    assert (unknown.text, unknown.is_routine) == ("", False)


def test_a_prepared_statement_of_mysql_is_named_when_it_is_executed():
    reader = StatementReader()
    assert reader.read_request(mysql(b"\x16DELETE FROM carts WHERE id = ?")).is_routine
    reader.read_response(mysql(b"\0\x07\0\0\0\0\0\x01\0\0\0\0", 1))
    assert reader.read_request(mysql(b"\x17\x07\0\0\0\0\x01\0\0\0")).text == "DELETE FROM carts"
    assert gets_no_response(mysql(b"\x19\x07\0\0\0"))


@pytest.mark.parametrize(
    "data",
    [
        struct.pack("!II", 8, 80877103),
        struct.pack("!II", 19, 196608) + b"user\0shop\0\0",
        postgresql(b"Q", b"SELECT 1"),
        postgresql(b"Q", b"-- ping"),
        postgresql(b"Q", b"SET TIME ZONE 'UTC'"),
        mysql(b"\x8d\xa6\x0f\0" + bytes(28) + b"shop\0", 1),
        mysql(b"\x0e"),
        redis("CLIENT", "SETINFO", "LIB-NAME", "x"),
        b"\x16\x03\x01\x02\0\x01",
    ],
)
def test_handshakes_and_pings_are_routine(data):
    assert read(data).is_routine


def test_the_shape_of_a_statement_does_not_depend_on_its_values():
    first, second, other = (
        read(postgresql(b"Q", sql)).shape
        for sql in (
            b"SELECT a FROM b WHERE c IN (1, 'x')",
            b"SELECT a FROM b WHERE c IN (22)",
            b"SELECT a FROM b WHERE d IN (22)",
        )
    )
    assert first == second != other


@pytest.mark.parametrize(
    ("words", "seconds"),
    [
        (("SET", "lock", "me", "NX", "px", "250"), 0.25),
        (("SET", "lock", "me", "EX", "2", "NX"), 2),
        (("PEXPIRE", "lock", "100"), 0.1),
        (("SETEX", "lock", "3", "me"), 3),
        (("SET", "lock", "5"), None),
    ],
)
def test_the_lease_of_a_key_in_redis_is_known(words, seconds):
    assert read(redis(*words)).lease_seconds == seconds


@pytest.mark.slow
def test_damaged_messages_raise_no_error():
    print("seed", seed := 1)
    rng, reader = random.Random(seed), StatementReader()
    samples = [
        postgresql(b"P", b"s", b"SELECT 'a'") + postgresql(b"B", b"", b"s"),
        mysql(b"\x16SELECT 1"),
        redis("GET"),
    ]
    for _ in range(3000):
        data = bytearray(rng.choice(samples))
        data[rng.randrange(len(data))] = rng.choice([0, 3, 0x17, rng.randrange(256)])
        assert isinstance(reader.read_request(bytes(data[: rng.randint(1, len(data))])).text, str)
        reader.read_response(bytes(data[: rng.randint(1, len(data))]))
