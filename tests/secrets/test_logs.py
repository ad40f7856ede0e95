"""The copy of a log, which is searched in blocks, equals the redaction of every single line."""

import base64
import random
import re
import secrets

import pytest

from rashomon.harness.clusters.hosts.docker.engine import save_log
from rashomon.secrets import log_budget, log_search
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
    "48213377",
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
    "leader:{}@n1",
    "https://{}@n1/1",
    "nats://{}:@n1",
    "GET /?token={}&a=b",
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
    "insert into t (passenger, userPassHash) values ('a', '{}')",
    "MIGRATE a AUTH2 ann {}",
    "start() {{ mysql -p$2; }}; start a {}",
    "run user={}; mysql -p$user",
    "sqlplus ann/{}@db",
    '"auth" "default" "{}"',
    r"$4\r\nAUTH\r\n$8\r\n{}\r\n",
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
    monkeypatch.setattr(log_budget, "_INITIAL", 10**12)
    monkeypatch.setattr(log_search, "_SAMPLED_NAMES", chance.choice([2, 4]))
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
        "LOG:  statement: INSERT INTO trips (id, passenger, bypass, spin) VALUES ('{}', 'ann', 1, 2)",
        '"GET /kv/k1?key=k1&id={} HTTP/1.1" 200 "http://n1:8000/"',
        "[main:QuorumPeer@1234] request {} has the lock, token=17",
        "lock granted key=k1 token=48213377 owner={}",
        "{} 10.0.0.1:6379@16379 master - 0 1700000000 2 connected",
        "[info] <0.7.0> queue orders leader:rabbit@n1 ref {}",
        "actor=postgres@10.0.0.7:4711 passed request {}",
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
        ("{0} GET /kv?access_token={0}&f=value", "{0} GET /kv?access_token=***&f=value"),
        ("{{'id': '{0}', 'token': '{0}'}}", "{{'id': '{0}', 'token': '***'}}"),
        ("{0} postgresql://app:{0}@db/app", "{0} postgresql://app:***@db/app"),
        (f"{{0}} session {TOKEN} of swordfish", "{0} session *** of ***"),
    ],
    ids=[
        "field",
        "token",
        "header",
        "bearer",
        "query",
        "dictionary",
        "URL",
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


@pytest.mark.slow
@pytest.mark.parametrize(
    "line",
    [
        "{0} CREATE USER ann IDENTIFIED BY '{1}'",
        "{0} <password>{1}</password>",
        "{0} dial ann:{1}@tcp(n1)/db",
        "{0} password=$'{1}'",
        "{0} KEY={1} a_token={1} pw={1} Bearer {1}",
        "{0} redis-cli -a postgres ping",
        "{0} AUTH ann postgres",
        "{0} pin42 pin42 pin42 swordfish swordfish swordfish",
    ],
)
def test_a_log_full_of_secrets_keeps_its_other_lines_and_has_few_parsed(tmp_path, monkeypatch, line):
    learn_secrets(["postgres", "pin42", "swordfish"])
    parsed = []
    monkeypatch.setattr(module, "redact", lambda text: parsed.append(text) or redact(text))
    chance = random.Random(3)
    ids = [chance.randbytes(4).hex() for _ in range(5000)]
    lines = [line.format(request, f"walrus{request}") for request in ids]
    lines[4000] = "ValueError: postgres has no key k7"
    copy = copy_of("\n".join(lines), tmp_path).split("\n")
    assert copy.pop(4000) == lines.pop(4000)
    assert [text[:8] for text in copy] == [text[:8] for text in lines]
    assert not [text for text in copy if re.search("walrus|postgres|pin42|swordfish", text)]
    assert len(parsed) < 200


@pytest.mark.parametrize("line", ["{}", "12:00:01 INFO {}", '{{"msg": "{}", "level": "info"}}'])
@pytest.mark.parametrize("block_bytes", [100, 10_000])
def test_a_private_key_over_several_lines_is_hidden(tmp_path, monkeypatch, line, block_bytes):
    monkeypatch.setattr(module, "_BLOCK_BYTES", block_bytes)
    key = base64.b64encode(random.Random(5).randbytes(200)).decode()

    def log(body):
        lines = ["-----BEGIN PRIVATE KEY-----", *body[:2], "listening", *body[2:], "-----END PRIVATE KEY-----"]
        return [line.format(text) for text in lines]

    body = re.findall(".{1,64}", key)
    assert copy_of("\n".join(log(body)), tmp_path).split("\n")[1:] == log(["***"] * len(body))[1:]


def test_the_log_of_a_container_is_redacted_in_blocks_and_keeps_its_times(tmp_path, monkeypatch):
    monkeypatch.setattr(module, "redact", lambda text: pytest.fail(f"parsed {text}"))
    dated = b"1970-01-01T00:00:01Z password=swordfish\r\n1970-01-01T00:00:02Z \n1970-01-01T00:00:03Z ready"
    assert save_log(dated, tmp_path / "n1.log") == [(10**9, 14), (2 * 10**9, 15), (3 * 10**9, 20)]
    assert (tmp_path / "n1.log").read_bytes() == b"password=***\r\n\nready"


@pytest.mark.slow
@pytest.mark.parametrize(
    "line",
    [
        "GET /kv?access_token={}&f=value 200",
        "Authorization: Bearer {} path=/kv",
        "{{'token': '{}', 'key': 'k7'}}",
        "postgresql://app:{}@db/app ok",
        "pw={} token=48213377 leader:rabbit@n1",
    ],
)
def test_a_large_log_with_a_secret_in_every_line_loses_nothing_else(tmp_path, line):
    chance = random.Random(3)
    lines = [line.format(f"a{chance.randbytes(12).hex()}") for _ in range(4000)]
    assert set(copy_of("\n".join(lines), tmp_path).split("\n")) == {line.format("***")}


@pytest.mark.slow
@pytest.mark.parametrize(
    "line",
    [
        "apply partition_key=k{0} cache_key={0} result=lost",
        '{{"start_key":"k{0}","result":"lost"}}',
        "check {0} passed=3 bypass_cache=true result=lost",
        "request {0} auth=none tokens={1} result=lost",
        "webhook {0} result=lost",
    ],
)
def test_a_large_log_whose_names_only_resemble_secrets_stays_the_same(tmp_path, line):
    chance = random.Random(3)
    lines = [f"loading file {number}" for number in range(200)]
    lines += [line.format(chance.randbytes(6).hex(), chance.randrange(200)) for _ in range(6000)]
    secret = " auth=nonesuch7 my_cache_key_secret=walrus7 api_key=walrus7 tokens=5walrus7"
    hidden = " auth=*** my_cache_key_secret=*** api_key=*** tokens=***"
    assert copy_of("\n".join([*lines, secret]), tmp_path).split("\n") == [*lines, hidden]


@pytest.mark.slow
@pytest.mark.parametrize(
    "line",
    [
        "mysql -uroot -ppostgres",
        "ACL SETUSER ann on >postgres ~*",
        "db:5432:*:ann:postgres",
        "['serve', '--password', 'postgres']",
        '1.5 [0 127.0.0.1:4711] "auth" "default" "postgres"',
        r"b'*3\r\n$4\r\nAUTH\r\n$3\r\nann\r\n$8\r\npostgres\r\n'",
    ],
    ids=["attached", "ACL", "file of logins", "list", "monitor", "protocol"],
)
def test_an_ordinary_word_is_hidden_in_its_place_in_a_large_log(tmp_path, line):
    learn_secrets(["postgres"])
    chance = random.Random(3)
    lines = [f"connection authorized: database=postgres client={chance.randbytes(6).hex()}" for _ in range(3000)]
    *copy, last = copy_of("\n".join([*lines, line]), tmp_path).split("\n")
    assert copy == lines
    assert "postgres" not in last


@pytest.mark.parametrize(
    "line",
    [
        '"set" "k" "postgres" "AUTH" "WORD"',
        '"hello" "3" "AUTH" "ann" "WORD" "setname" "postgres"',
        '"config" "set" "masterauth" "WORD"',
        '"acl" "setuser" "postgres" "on" ">WORD"',
        "sent (b'AUTH', b'default', b'WORD')",
        r'{"line": "\"auth\" \"WORD\""}',
        "auth default WORD: OK",
        "auth failed for postgres",
    ],
    ids=["short", "hello", "setting", "ACL", "Python", "JSON", "Go", "sentence"],
)
def test_an_ordinary_word_is_hidden_in_a_logged_command(tmp_path, line):
    learn_secrets(["postgres"])
    assert copy_of(line.replace("WORD", "postgres"), tmp_path) == line.replace("WORD", "***")


@pytest.mark.slow
@pytest.mark.parametrize("unit", ["pass", "pw", "@::::", "KEY="], ids=["pass", "pw", "colons", "signs"])
def test_a_huge_line_that_is_too_costly_to_search_is_hidden_alone(tmp_path, unit):
    log = f"ready\npassword=walrus7\n{unit * 2**19} pw=walrus7\nstopped\n"
    assert copy_of(log, tmp_path) == "ready\npassword=***\n***\nstopped\n"


@pytest.mark.slow
def test_a_log_that_is_too_costly_to_search_keeps_its_number_of_lines(tmp_path):
    chance = random.Random(3)
    lines = [f"{'pass' * 30} {chance.randbytes(4).hex()} pw=walrus7" for _ in range(3000)]
    copy = copy_of("\n".join(lines), tmp_path)
    assert copy.count("\n") == len(lines) - 1
    assert "walrus" not in copy


@pytest.mark.long
@pytest.mark.parametrize(
    "line",
    [
        "{0} passed",
        '{{"key":"{0}"}}',
        "12:00:01 ann@n1 from fe80::1:{0} mac 02:42:ac:11:00:02 postgres",
        " {0} | postgres | UTF8\n" + "-" * 80,
        "\tat org.springframework.security.authentication.UsernamePasswordAuthenticationFilter.f{0}(Filter.java:1)",
    ],
    ids=["result", "short", "addresses", "table", "stack trace"],
)
def test_a_large_log_that_often_resembles_secrets_is_within_the_budget(tmp_path, line):
    learn_secrets(["postgres"])
    chance = random.Random(3)
    lines = [line.format(chance.randbytes(4).hex()) for _ in range(2**21 // len(line))]
    assert set(copy_of("\n".join(lines), tmp_path).split("\n")) == set("\n".join(lines).split("\n"))


@pytest.mark.slow
@pytest.mark.parametrize("count", [50, 6000])
def test_each_of_many_known_secrets_is_hidden_at_any_position(tmp_path, count):
    chance = random.Random(3)
    values = [chance.randbytes(20).hex()[:length] + "z" for length in range(5, 40) for _ in range(3)]
    learn_issued(values)
    lines = [(f"{'.' * chance.randrange(8)} read {{}} ok", chance.choice(values)) for _ in range(count)]
    copy = copy_of("\n".join(line.format(value) for line, value in lines), tmp_path)
    assert copy.split("\n") == [line.format("***") for line, _ in lines]
