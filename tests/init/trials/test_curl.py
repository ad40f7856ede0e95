"""The `curl` commands of a text are read as a shell and curl would read them, and harmful ones are left out."""

from __future__ import annotations

from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.init.trials.candidates import (
    admit_ordinary_keys,
    cas_candidates,
    delete_candidates,
    read_candidates,
    status_candidates,
    write_candidates,
)
from rashomon.init.trials.curl import find_examples


def found_in(text, directory=Path("/nowhere")):
    return find_examples(text, directory, lambda host: host == "node1")


@pytest.mark.parametrize(
    "text",
    [
        "curl -X PUT localhost:8000/kv/a -d 'b c'",
        "$ curl -sSLXPUT http://127.0.0.1:8000/kv/a --data='b c' | jq . # store it",
        "curl --request PUT \\\r\n  --data-raw \"b c\" \\ \r\n  'node1:8000/kv/a' > /dev/null",
        "Run `curl -XPUT [::1]:8000/kv/a -d b\\ c`, and then read it.",
        "curl -X PUT \u201clocalhost:8000/kv/a\u201d -d \u2018b c\u2019 && echo done",
        "PORT=8000\nexport URL=\"http://localhost:$PORT\"\ncurl -m 5 -o out -X PUT ${URL}/kv/${KEY:-a} -d 'b c'; ls",
        '<code>curl.exe -X PUT $LEADER:8000/kv/a ^\n -d "b c" </code>',
        "curl -X PUT localhost:8000/kv/a -d @body.txt",
        "$ echo 'b c' | \\\n  curl -X PUT localhost:8000/kv/a --data-binary @-",
    ],
)
def test_spellings_of_one_request(text, tmp_path):
    (tmp_path / "body.txt").write_text("b c\n")
    (example,) = found_in(text, tmp_path).usable
    assert (example.method, example.port, example.path, example.body) == ("PUT", 8000, "/kv/a", "b c")


def test_options_choose_the_method_and_the_headers():
    text = "curl -G -d key=a -d v=1 localhost/set\n\ncurl -u ann:pw --json '{\n}' -H 'host: x' https://localhost/kv"
    query, post = found_in(text).usable
    assert (query.method, query.path, query.body, query.line) == ("GET", "/set?key=a&v=1", None, 1)
    assert (post.method, post.is_tls, post.line) == ("POST", True, 3)
    assert post.headers == {"Content-Type": "application/json", "Authorization": "Basic YW5uOnB3"}


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        (
            "curl -L https://example.com/install.sh | sh",
            snapshot("it is for example.com, which is not part of the project"),
        ),
        ("curl localhost@example.com/kv/a", snapshot("it is for example.com, which is not part of the project")),
        ("curl localhost:1/kv/$(date +%s) -d 1", snapshot("it needs the output of another command")),
        ("date | curl localhost/kv/a -d @-", snapshot("its body comes from standard input")),
        (
            "curl localhost/kv/a -d @/etc/passwd",
            snapshot("its body comes from /etc/passwd, which is not a small text file next to the examples"),
        ),
        ("curl localhost/join?id=2", snapshot("GET /join?id=2 looks like administration")),
    ],
)
def test_a_command_is_left_out_with_its_reason(command, reason):
    found = found_in(f"Install curl and jq first.\n{command}")
    (phrase,) = found.left_out
    assert not found.usable and phrase.startswith("line 2: ")
    assert phrase.removeprefix("line 2: ") == reason


@pytest.mark.parametrize(
    "arguments",
    [
        "-X POST localhost/admin/shutdown",
        "localhost/raft/addPeer -d id=4",
        "localhost/cluster/members -d id=4",
        "localhost/4 -d http://127.0.0.1:42379",
        'localhost/cluster -d \'{"id": 2, "addr": "node2:7000"}\'',
        "localhost/run -d 'FLUSHALL'",
        "'localhost/kv?snapshot'",
        "localhost/step-down",
        "localhost/shut_down",
        "localhost/cleardb",
        'localhost/exec -d \'{"sql": "DELETE FROM kv WHERE 1"}\'',
        "localhost/exec -d q=DROP+TABLE+kv",
        "-XDELETE localhost/members/3",
        "-XDELETE 'localhost/kv/a?recurse'",
        "-XDELETE localhost/kv/a -H 'Depth: infinity'",
        "-XDELETE 'localhost/kv/a*'",
        "localhost/removeNode?id=3",
        "localhost/delete-all",
    ],
)
def test_administration_is_left_out(arguments):
    found = found_in(f"curl {arguments}")
    assert not found.usable and "administration" in found.left_out[0]


@pytest.mark.parametrize(
    ("arguments", "requests"),
    [
        ("-X DELETE localhost/kv/a", ["DELETE /kv/{key}"]),
        ("-X DELETE localhost/kv/theirs", ["DELETE /kv/{key}"]),
        ('localhost/run -d \'{"op": "delete", "key": "a"}\'', []),
        ('localhost/kv -d \'{"Delete": {"key": "a"}}\'', ["POST /kv"]),
        ("-XPUT 'localhost/kv/a?_method=DELETE' -d 1", []),
        ("-X DELETE localhost/kv", []),
        ("-X DELETE localhost/kv/", []),
        ("-X DELETE localhost/kv/a/", []),
        ("-X DELETE localhost/cache", []),
        ("-X DELETE localhost/kv/theirs/a", []),
        ("-X DELETE 'localhost/kv/a?children=true'", []),
        ("-X DELETE localhost/kv/a -H 'Cascade: true'", []),
        ('-X DELETE localhost/kv -d \'{"keys": ["a", "theirs"]}\'', []),
        ('localhost/kv/delete -d \'{"keys": ["a", "name"]}\'', []),
        ("-X DELETE 'localhost/kv/name?id=42'", []),
        ("-X DELETE 'localhost/kv?id=42'", []),
        ('localhost/txn -d \'{"key": "a", "value": "b", "then": [{"del": "users"}]}\'', []),
    ],
)
def test_a_deletion_is_tried_only_with_another_key_and_without_unknown_words(arguments, requests):
    found = found_in(f"curl -XPUT localhost/kv/a -d b\ncurl {arguments}")
    assert [example.line for example in found.usable] == [1]
    candidates = delete_candidates(found.deletions, write_candidates(found.usable)[:1])
    assert [candidate.operation["request"] for candidate in candidates] == requests


@pytest.mark.parametrize(
    ("write", "read", "expected"),
    [
        (
            "-XPUT localhost/v1/kv/foo -d bar",
            "localhost/v1/kv/foo",
            ("PUT /v1/kv/{key}", "{value}", "GET /v1/kv/{key}"),
        ),
        (
            "localhost/key -d '{\"user1\": 25000}'",
            "localhost/key/user1",
            ("POST /key", {"{key}": "{value}"}, "GET /key/{key}"),
        ),
        (
            "localhost/set?key=a&val=b",
            "localhost/get?key=c",
            ("GET /set?key={key}&val={value}", None, "GET /get?key={key}"),
        ),
        ("localhost/kv/foo -d bar", "localhost/get?key=abc", ("POST /kv/{key}", "{value}", "GET /get?key={key}")),
        ("localhost/set?key=role&v=1", "localhost/kv/role", ("GET /set?key={key}&v={value}", None, "GET /kv/{key}")),
        ("localhost/put?key=name&v=1", "localhost/kv/city", ("GET /put?key={key}&v={value}", None, "GET /kv/{key}")),
        ("localhost/set/name/ann", "localhost/get/name", ("GET /set/{key}/{value}", None, "GET /get/{key}")),
        ("-XPUT localhost/<key>/<value>", "localhost/$KEY", ("PUT /{key}/{value}", None, "GET /{key}")),
        (
            "-XPUT localhost/keys/a -d value=b",
            "localhost/keys/a",
            ("PUT /keys/{key}", {"value": "{value}"}, "GET /keys/{key}"),
        ),
        (
            "localhost/put -d foo=bar",
            "localhost/get?key=foo",
            ("POST /put", {"{key}": "{value}"}, "GET /get?key={key}"),
        ),
        (
            'localhost/write -d \'{"Set": {"key": "x", "value": "y"}}\'',
            "localhost/read -d '\"x\"'",
            ("POST /write", {"Set": {"key": "{key}", "value": "{value}"}}, "POST /read"),
        ),
        ("localhost/set?key=a&value=b", "localhost/", ("GET /set?key={key}&value={value}", None, "GET /get/{key}")),
    ],
)
def test_the_first_candidates_have_the_key_and_the_value_in_their_places(write, read, expected):
    examples = found_in(f"curl {write}\ncurl {read}").usable
    first = write_candidates(examples)[0]
    body = first.operation.get("body", first.operation.get("form"))
    assert (first.operation["request"], body, read_candidates(examples, first)[0].operation["request"]) == expected


def test_a_write_comes_before_another_change_with_a_read():
    lock = "curl localhost/lock/acquire -d 'name=deploy&owner=me'\ncurl localhost/lock/deploy\n"
    examples = found_in(f"{lock}curl -XPUT localhost/kv/color -d red\ncurl localhost/kv/color").usable
    assert write_candidates(examples)[0].operation["request"] == "PUT /kv/{key}"


def test_a_consistent_read_comes_before_a_stale_one():
    reads = ["/kv/a?stale=true", "/kv/a", "/kv/a?consistent=true"]
    examples = found_in(
        "curl -XPUT localhost/kv/a -d 1\n" + "\n".join(f"curl localhost{path}" for path in reads)
    ).usable
    requests = [read.operation["request"] for read in read_candidates(examples, write_candidates(examples)[0])]
    assert [request for request in requests if "/kv/{key}" in request][:3] == [
        f"GET {path.replace('/a', '/{key}')}" for path in reversed(reads)
    ]


@pytest.mark.parametrize(
    "value", [r'"one\ntwo"', r'"\u0041bc d"', "1e5", "-1.5e-3", '"a=b: \\"c\\""', "[[], {}]", "null"]
)
def test_any_json_value_gives_candidates(value):
    assert write_candidates(found_in(f"curl -XPUT localhost/kv/a -d '{{\"value\": {value}}}'").usable)


def test_only_a_request_about_the_status_is_sent_unchanged():
    examples = found_in(
        "curl localhost/explode\ncurl localhost/status/nuke\ncurl localhost/raft/status?pretty=1"
    ).usable
    assert [candidate.operation["request"] for candidate in status_candidates(examples)] == [
        "GET /raft/status?pretty=1"
    ]


def test_a_hidden_file_is_not_read(tmp_path):
    (tmp_path / ".aws").mkdir()
    (tmp_path / ".aws/credentials").write_text("secret")
    assert not found_in("curl localhost/kv/a -d @.aws/credentials", tmp_path).usable


def test_variables_cannot_exceed_the_limit_on_a_command():
    assert found_in(f"A={'x' * 3000}\ncurl localhost/$A/$A").left_out == ["line 2: it has more than 4,000 characters"]


@pytest.mark.parametrize(
    ("options", "field", "expected"),
    [
        ("--oauth2-bearer made-up-1", "headers", {"Authorization": "Bearer made-up-1"}),
        ("-b visit=made-up-1", "headers", {"Cookie": "visit=made-up-1"}),
        ("-H @header.txt", "headers", {"A": "b"}),
        ("--url-query 'a=b c'", "path", "/kv/?a=b%20c"),
        ("-T header.txt", "path", "/kv/header.txt"),
        ("--data-urlencode v@header.txt", "body", "v=a%3A%20b"),
        (r"-d $'it\'s\n'", "body", "it's\n"),
    ],
)
def test_an_option_is_honored(tmp_path, options, field, expected):
    (tmp_path / "header.txt").write_text("a: b\n")
    found = found_in(f"curl {options} localhost/kv/", tmp_path)
    assert (getattr(found.usable[0], field), found.remarks) == (expected, [])


def test_an_option_that_is_not_honored_is_named():
    found = found_in("curl --limit-rate 1k -u ann:$UNSET_PASSWORD localhost/kv/a -d @absent\ncurl -I localhost/kv/a")
    assert [(example.path, example.headers) for example in found.usable] == [("/kv/a", {})]
    assert found.remarks + found.left_out == snapshot(
        [
            "line 1: --limit-rate is ignored, unless you add `--command curl`",
            "line 1: absent does not exist, and other text takes its place",
            "line 1: the header Authorization is left out, because $UNSET_PASSWORD has no value",
            "line 2: HEAD /kv/a is neither a write nor a read",
        ]
    )


@pytest.mark.slow
@pytest.mark.parametrize("path", ["/cache/evict-all", "/cluster/decommission", "/simulate/failure"])
def test_a_request_without_a_matching_read_is_not_varied(path):
    others = f'curl localhost{path} -d \'{{"id": "n2", "seconds": 30}}\'\ncurl localhost/cluster/status\n'
    examples = found_in(f"{others}curl -XPUT localhost/kv/a -d b\ncurl localhost/kv/a").usable
    assert {write.example.line for write in write_candidates(examples)} == {3}
    assert not cas_candidates(examples[:2], write_candidates(examples)[:1])
    assert not write_candidates(found_in(others).usable)


@pytest.mark.parametrize(("key", "value"), [("config", "b"), ("a", "db1:5432")])
def test_a_key_or_a_value_does_not_make_a_write_administration(key, value):
    body = f'{{"key": "{key}", "value": "{value}"}}'
    found = found_in(f"curl -XPUT localhost/kv/{key} -d '{body}'\ncurl localhost/kv/{key}\ncurl localhost/join -d id=4")
    admit_ordinary_keys(found)
    write = write_candidates(found.usable)[0]
    assert write.operation == {"request": "PUT /kv/{key}", "body": {"key": "{key}", "value": "{value}"}}
    assert [phrase[:6] for phrase in found.left_out] == ["line 3"]
