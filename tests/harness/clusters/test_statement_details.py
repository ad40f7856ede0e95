"""The names, shapes and whole texts of nested SQL, of scripts and pipelines, and of the commands of message brokers."""

from __future__ import annotations

import hashlib
import random
import struct

import pytest

from rashomon.harness.clusters.executables.redis_commands import RedisReader
from rashomon.harness.clusters.executables.statements import MAX_WHOLE_LENGTH, StatementReader
from tests.harness.clusters.test_statements import SYNC, mysql, postgresql, read, redis


def query(sql):
    return postgresql(b"Q", sql.encode())


def mysql_query(sql):
    return mysql(b"\x03" + sql.encode())


def amqp(body, kind=1, channel=1):
    return struct.pack("!BHI", kind, channel, len(body)) + body + b"\xce"


def publish(queue=b"jobs", channel=1):
    return amqp(struct.pack("!HHHBB", 60, 40, 0, 0, len(queue)) + queue + b"\0", channel=channel)


@pytest.mark.parametrize(
    ("sql", "text", "tables", "writes"),
    [
        ("SELECT debit($1)", "SELECT debit()", ("",), True),
        ("SELECT * FROM shop.debit($1)", "SELECT debit()", ("",), True),
        ("SELECT now(), CAST('a' AS varchar(5))", "SELECT", (), False),
        ("WITH u AS (UPDATE a SET n = 1 RETURNING n) INSERT INTO b SELECT n FROM u", "UPDATE a", ("a", "b"), True),
        ("WITH u(n) AS (SELECT n FROM a) INSERT INTO b(n) SELECT n FROM u", "INSERT INTO b", ("a", "b"), True),
        ("WITH u AS (SELECT n FROM a) SELECT n FROM u", "SELECT FROM a", ("a",), False),
        ("SELECT n, (SELECT count(*) FROM b WHERE x) FROM a", "SELECT FROM a", ("b", "a"), False),
        ("SELECT EXTRACT(epoch FROM now()), n IS DISTINCT FROM m FROM a", "SELECT FROM a", ("a",), False),
        ("SELECT EXISTS(SELECT 1 FROM a)", "SELECT FROM a", ("a",), False),
        ("SELECT n FROM a FOR UPDATE SKIP LOCKED", "SELECT FROM a", ("a",), True),
        ("END", "COMMIT", (), False),
        ("SET STATEMENT max_statement_time = 1 FOR UPDATE a SET n = 1", "UPDATE a", ("a",), True),
    ],
)
def test_sql_is_named_after_its_main_effect(sql, text, tables, writes):
    statement = read(query(sql))
    assert (statement.text, statement.tables, statement.writes, statement.is_routine) == (text, tables, writes, False)


@pytest.mark.parametrize(
    ("data", "whole"),
    [
        (
            query('UPDATE "größe"\n SET n1 = n1 - 1.5e-3, b = true WHERE c = $2'),
            'UPDATE "größe" SET n1 = n1 - ?, b = ? WHERE c = $2',
        ),
        (query("BEGIN; DELETE FROM a WHERE b = 'x;y';"), "BEGIN; DELETE FROM a WHERE b = ?"),
        (query("SELECT a FROM b WHERE c = 'secret'")[:-4], "SELECT a FROM b WHERE c = ? …"),
        (query("ALTER ROLE secret"), ""),
        (query(r"SELECT a, 'b\' secret'"), "SELECT a, ? …"),
        (mysql_query(r"SELECT a, 'b\', 'secret; select secret'"), "SELECT a, ? …; …"),
        (mysql_query("SELECT a--1, 'b\nsecret'"), "SELECT a--?, ?"),
        (redis("MULTI") + redis("SET", "secret", "secret") + redis("EXEC"), "MULTI; SET; EXEC"),
    ],
)
def test_the_whole_statement_has_placeholders(data, whole):
    assert read(data).whole == whole


@pytest.mark.slow
@pytest.mark.parametrize(
    ("encode", "special"),
    [
        (query, ["$a1$ $$ ' secret $a1$", "$$secret$$", r"E'\' secret'", "/* /* ' */ secret */", '"it\'s"', "a$b$"]),
        (mysql_query, ['"secret \' secret"', "# ' secret\n", "`it's`", "_binary'secret'", r"'\' secret'"]),
    ],
)
def test_no_value_or_comment_remains_wherever_a_statement_is_cut(encode, special):
    print("seed", seed := 1)
    rng = random.Random(seed)
    common = [
        "'secret''s -- secret'",
        "'/* \" secret'",
        "-- ' secret\n",
        "/* ' secret */",
        "77",
        ".77",
        "0x77",
        "x'77'",
    ]
    for _ in range(300):
        sql = "SELECT a, " + ",".join(rng.choices(common + special, k=6))
        whole = read(encode(sql[: rng.randint(10, len(sql))])).whole
        assert whole.startswith("SELECT a")
        assert "sec" not in whole and "7" not in whole, sql


@pytest.mark.slow
def test_a_long_statement_keeps_both_ends():
    whole = read(query(f"SELECT {'name, ' * 2000}id FROM a FOR UPDATE")).whole
    assert len(whole) <= MAX_WHOLE_LENGTH
    assert whole.startswith("SELECT name") and whole.endswith("FROM a FOR UPDATE")


def test_the_rest_of_a_long_value_is_not_read_as_a_statement():
    reader = StatementReader()
    value = query("DELETE FROM secret")
    data = postgresql(b"B", b"", b"s1", value)
    reader.read_request(data[: data.index(value)])
    assert reader.read_request(data[data.index(value) :]).is_routine


@pytest.mark.parametrize(
    "encode", [lambda name: postgresql(b"B", b"", name) + SYNC, lambda name: mysql(b"\x17" + name)]
)
def test_unknown_prepared_statements_differ_by_name_and_connection(encode):
    reader = StatementReader()
    first, again, other = (reader.read_request(encode(name)).shape for name in (b"S_01", b"S_01", b"S_02"))
    assert first == again
    assert len({first, other, read(encode(b"S_01")).shape}) == 3


def test_scripts_keys_pipelines_and_queues_have_their_own_shapes():
    messages = [
        redis("EVALSHA", "a1", "1", "coupon:1"),
        redis("EVALSHA", "a2", "1", "coupon:1"),
        redis("EVALSHA", "a2", "1", "jobs"),
        *(redis("MULTI") + redis("INCR", key) + redis("EXEC") for key in ("shop:uses", "shop:ticks")),
        publish(b"jobs"),
        publish(b"events"),
    ]
    assert len({read(message).shape for message in messages}) == len(messages)
    assert read(redis("EVALSHA", "a1", "1", "coupon:f27")).shape == read(messages[0]).shape


@pytest.mark.parametrize("first", [redis("GET", "a"), redis("SELECT", "1"), redis("MULTI")])
def test_a_pipeline_is_named_after_its_write(first):
    statement = read(first + redis("INCR", "a"))
    assert (statement.text, statement.writes, statement.is_routine) == ("INCR", True, False)


@pytest.mark.parametrize(
    ("script", "seconds"),
    [
        ("return redis.call('set', KEYS[1], ARGV[1], 'NX', 'PX', 150)", 0.15),
        ('return redis.call("SET", KEYS[1], ARGV[1], "PX", ARGV[2], "NX")', 0.25),
        ("local ttl = tonumber(ARGV[2])\nredis.call('pexpire', KEYS[1], ttl)", 0.25),
        ("local ttl = tonumber(ARGV[2]) * 1000\nredis.call('pexpire', KEYS[1], ttl)", None),
        ("redis.call('pexpire', KEYS[1], tonumber(ARGV[2]) * 1000)", None),
    ],
)
def test_the_lease_that_a_script_sets_is_known_on_every_connection(script, seconds):
    shared = RedisReader()
    arguments = "1", "lock", "me", "250"
    StatementReader(shared).read_request(redis("SCRIPT", "LOAD", script))
    call = redis("EVALSHA", hashlib.sha1(script.encode()).hexdigest(), *arguments)
    assert StatementReader(shared).read_request(call).lease_seconds == seconds
    assert read(redis("EVAL", script, *arguments)).lease_seconds == seconds


def test_a_publish_has_a_response_only_if_it_asks_for_one():
    reader = StatementReader()
    assert reader.read_request(amqp(struct.pack("!HHB", 85, 10, 0))).is_routine
    assert not reader.read_request(publish()).is_one_way
    assert reader.read_request(publish(channel=2)).is_one_way
    assert read(b"PUB jobs 2\r\nhi\r\n").is_one_way
    assert read(b"HPUB jobs 12 14\r\nNATS/1.0\r\n\r\nhi\r\n").is_one_way
    assert not read(b"SUB inbox 1\r\nPUB jobs inbox 2\r\nhi\r\n").is_one_way


@pytest.mark.slow
def test_damaged_frames_raise_no_error():
    print("seed", seed := 1)
    rng = random.Random(seed)
    samples = [
        publish() * 2,
        b"PUB a 1\r\nx\r\n",
        redis("EVAL", "'PX', ARGV[1])", "0", "5"),
        query("WITH a AS (SELECT b())"),
    ]
    for _ in range(2000):
        data = bytearray(rng.choice(samples))
        data[rng.randrange(len(data))] = rng.randrange(256)
        assert isinstance(read(bytes(data[: rng.randint(1, len(data))])).text, str)
