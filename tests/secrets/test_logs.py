"""The copy of a log, which is searched in blocks, equals the redaction of every single line."""

import random
import secrets

import pytest

from rashomon.secrets import redact as module
from rashomon.secrets.redact import copy_redacted, learn_issued, learn_secrets, redact
from tests.secrets.test_scripts import ORDINARY_SCRIPTS, SCRIPTS

TOKEN = "c2Vzc2lvbi1leGFt+cGxl/MQ=="
NAMES = [
    *("password", "DB_PASS", "x.pwd", "phrase", "pin", "userPin", "Secret", "token", "creds", "auth", "Cookie", "jwt"),
    *(
        "hmac",
        "salt",
        "psk",
        "sig",
        "community",
        "encrypt",
        "bearer",
        "KEY",
        "apiKey2",
        "row_key",
        "x-api-key",
        "pässword_pw",
    ),
    *("key", "author", "mapping", "password_file", "9pass", "no-token", "user", "db"),
]
SETTINGS = [
    *("{}={}", "{}: {}", "{} => {}", '"{}":{}', '"{}": "{}"', "'{}': '{}'", '\\"{}\\":\\"{}\\"', "{}=({} b)", "{}='{}"),
    *(
        "{}={},x=1",
        "{}={},abc",
        '{}="{} more"',
        "{}: Basic {}",
        '"{}": "Bearer {}"',
        "{}:{}, b",
        "x_variables: {{{}: {} }}",
        "{}=$(echo {})",
        "--{} {}",
        "<{0}>{1}</{0}>",
        "{} '{}'",
    ),
]
VALUES = [
    "swordfish",
    "postgres",
    "n1",
    "pin42",
    "true",
    "17",
    "1234",
    "127.0.0.1",
    "127.0.0.2",
    "md5",
    "$X",
    "",
    TOKEN,
    *("ok", "expired.", "é1234567", "Bearer", "Bearer abc", "a=b", "=pw=abc", ">abcdef", "v1.2.3", "data/server.key"),
    *(
        "caching_sha2_password",
        "0123456789abcdef0123456789abcdef",
        "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJzdWIiOjF9.c2ln-bmF0_dXJl",
    ),
    *(
        "0123456789abcdef0123456789abcdef.json",
        "abcdefghijklmnopqrstuvwxyz",
        "token0123456789abcdef01234567",
        "0123456789abcdef0123456789/abcdef",
    ),
]
PLACES = [
    "redis://:{}@n1",
    "https://ann:{},b@n1",
    "ann:{}@tcp(n1)/db",
    "ann:{}@10.0.0.1",
    "CREATE USER a IDENTIFIED WITH x BY '{}'",
    "alter role a with login password E'{}'",
    "SET PASSWORD FOR a = '{}'",
    "PASSWORD $${}$$",
    "<db-passwd>{}</db-passwd>",
    "https://chat.example/api/webhooks/{}",
    "sent Bearer {}",
    "-----BEGIN RSA PRIVATE KEY----- {}",
    'PlainLoginModule required user_ann="{}";',
    "INSERT INTO users (name, Pin) VALUES ('a', '{}')",
    "MIGRATE a AUTH2 ann {}",
    "start() {{ mysql -p$2; }}; start a {}",
    "run user={}; mysql -p$user",
    "sqlplus ann/{}@db",
    "connected as {0}@{0} with {0}",
    "7365{}73776f726466697368 c2Vzc2lvbi1leGFt%2BcGxl%2FMQ%3D%3D",
]
NOISE = [
    "",
    "",
    "12:00:01.5 INFO ",
    "é",
    "“",
    "-",
    ".",
    "x",
    " ",
    "\t",
    "\r",
    "\udcff",
    '"',
    "{",
    "@",
    " postgres@postgres ",
]


def random_line(chance):
    def part():
        if chance.random() < 0.5:
            return chance.choice(SETTINGS).format(chance.choice(NAMES), chance.choice(VALUES))
        if chance.random() < 0.1:
            return chance.choice(ORDINARY_SCRIPTS)
        return chance.choice(chance.choice([SCRIPTS, PLACES])).format(chance.choice(VALUES))

    return "".join(chance.choice(NOISE) + part() + chance.choice(NOISE) for _ in range(chance.choice([1, 1, 2])))


def copy_of(text, directory):
    (directory / "n1.log").write_bytes(text.encode("utf-8", "surrogateescape"))
    copy_redacted(directory / "n1.log", directory / "copy.log")
    return (directory / "copy.log").read_bytes().decode("utf-8", "surrogateescape")


@pytest.mark.slow
@pytest.mark.parametrize("count", [300, pytest.param(4000, marks=pytest.mark.long)])
@pytest.mark.parametrize(
    ("stated", "issued"),
    [
        ([], []),
        (["postgres"], []),
        (["n1", "17"], []),
        (["swordfish", "pin42", "1234"], []),
        ([], [TOKEN, "swordfish"]),
    ],
    ids=["no secret", "ordinary word", "with digits", "distinctive", "issued"],
)
def test_a_copy_hides_what_the_redaction_of_each_line_hides(tmp_path, monkeypatch, stated, issued, count):
    seed = secrets.randbits(32)
    print(f"seed {seed}")
    chance = random.Random(seed)
    monkeypatch.setattr(module, "_BLOCK_BYTES", chance.choice([1, 100, 5000]))
    learn_secrets(stated)
    learn_issued(issued)
    text = "\n".join(line for _ in range(count // 2) for line in [random_line(chance)] * chance.choice([2, 2, 9]))
    *lines, last = text.split("\n")
    expected = "".join(redact(f"{line}\n") for line in lines) + redact(last)
    assert expected.count("***") > count / 10
    assert copy_of(text, tmp_path).split("\n") == expected.split("\n")


@pytest.mark.parametrize(
    "line",
    [
        "12:00:00.123 INFO [worker-3] applied entry 48213 of request {}",
        '{{"level": "info", "key": "{0}", "user": "app@n1", "author": "ann", "auth": true, "partition_key": "{0}"}}',
        "UTC [812] postgres@postgres LOG:  statement: UPDATE t SET v = '{}' -- auth ok",
        "user=postgres,db=postgres LOG:  statement: INSERT INTO books (id, author) VALUES ('{}', $1)",
        '"GET /kv/k1?key=k1&id={} HTTP/1.1" 200 "http://n1:8000/"',
        "[main:QuorumPeer@1234] request {} has the lock, token=17",
        "[postgres] password authentication failed for request 17",
    ],
)
def test_the_lines_of_an_ordinary_log_are_not_parsed_one_by_one(tmp_path, monkeypatch, line):
    learn_secrets(["postgres", "swordfish"])
    learn_issued([TOKEN])
    parsed = []
    monkeypatch.setattr(module, "redact", lambda text: parsed.append(text) or redact(text))
    text = "".join(f"{line.format(secrets.token_hex(16))}\n" for _ in range(100))
    assert copy_of(text, tmp_path) == text
    assert len(parsed) <= 2


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ('{{"id": "{0}", "auth": "ok"}}', '{{"id": "{0}", "auth": "***"}}'),
        ('{{"id": "{0}", "token": "{0}"}}', '{{"id": "{0}", "token": "***"}}'),
        ("{0} Authorization: Bearer {0}", "{0} Authorization: Bearer ***"),
        ("{0} sent Bearer {0}.", "{0} sent Bearer ***"),
        (f"{{0}} session {TOKEN} of swordfish", "{0} session *** of ***"),
    ],
    ids=[
        "field",
        "token",
        "header",
        "bearer",
        "known",
    ],  # pytest puts the id in the environment, which is searched for secrets
)
def test_a_secret_in_every_line_is_hidden_without_parsing_the_lines(tmp_path, monkeypatch, line, expected):
    learn_secrets(["swordfish"])
    learn_issued([TOKEN])
    parsed = []
    monkeypatch.setattr(module, "redact", lambda text: parsed.append(text) or redact(text))
    ids = [secrets.token_hex(16) for _ in range(100)]
    assert copy_of("\n".join(map(line.format, ids)), tmp_path) == "\n".join(map(expected.format, ids))
    assert not parsed
