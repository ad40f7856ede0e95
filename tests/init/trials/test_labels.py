"""A labelled line is sent as it stands, apart from its server, or is rejected with the reason."""

from __future__ import annotations

from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.cli.init import init_command
from rashomon.common.errors import BadInput
from rashomon.harness.systems.http.observed import ObservedResponse
from rashomon.init.trials.forms import StoreForms
from rashomon.init.trials.labels import has_labels, read_labelled, remarks_on_ignored_labels
from rashomon.init.trials.lines import LabelledLines
from rashomon.secrets.command_lines import places_in_arguments


def read(text):
    program = "" if "curl" in text else "kv"
    text += "\nread: kv get {key}" if program else "\nread: curl localhost/{key}"
    assert has_labels(text)
    return LabelledLines(read_labelled(text, Path("lines.txt"), program, lambda host: False).usable)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("write: kv -p 8001 admin reset {key} {value} [x]", {"request": "kv -p {port} admin reset {key} {value} [x]"}),
        (
            "\u200bWrite:\tkv -c \u201cSET {key} \u2018{value}\u2019;\u201d\r",
            {"request": "kv -c \"SET {key} '{value}';\""},
        ),
        (
            "S=localhost:81\nwrite: $ sudo kv -s $S \\\n {key} {value} # ok",
            {"request": "kv -s {host}:{port} {key} {value}"},
        ),
        ("1. write: kv {key} {value}", {"request": "kv {key} {value}"}),
        ("- **write:** `kv {key} {value}`", {"request": "kv {key} {value}"}),
        ("(1) write: ann@laptop kv % kv {key} {value}", {"request": "kv {key} {value}"}),
        ("write: kv {key} '{\n {value}\n}' # it's", {"request": "kv {key} '{\n {value}\n}'"}),
        ('write: echo "k: {key}\n\n  v: {value}" | kv', {"request": "kv", "input": "k: {key}\n\n  v: {value}\n"}),
        ("session: kv\nwrite: put {key} '[\n {value}]'", {"session": "kv", "request": "put {key} '[ {value}]'"}),
        ("write: kv https://localhost:81 {key} {value}", {"request": "kv https://localhost:{port} {key} {value}"}),
        (
            "write: kv -h 127.0.0.1 -p 8001 --ca ca.crt {key} {value}",
            {"request": "kv -h 127.0.0.1 -p {port} --ca ca.crt {key} {value}"},
        ),
        ("write: echo '[{value}]' | curl --json @- localhost/{key}", {"request": "POST /{key}", "body": ["{value}"]}),
        (
            "write: curl localhost/{key} -d'{\n> \"v\": {value}\n> }'",
            {"request": "POST /{key}", "body": {"v": "{value}"}},
        ),
        ("write: other -d kv {key} {value} PX 9000", {"request": "other -d kv {key} {value} PX 9000"}),
        ("write: kv db://u@localhost:81?a {key} {value}", {"request": "kv db://u@{host}:{port}?a {key} {value}"}),
        (
            "write: kv 'host=localhost port=8001 db=a' {key} {value}",
            {"request": "kv 'host={host} port={port} db=a' {key} {value}"},
        ),
        ('write: kv "\\$set \\`{key}\\`" {value}', {"request": "kv '$$set `{key}`' {value}"}),
        ("write: printf '%s=%s\\n' {key} {value} | kv", {"request": "kv", "input": "{key}={value}\n"}),
        ('export A="b c"\nsession: kv\nwrite: D=e kv {key} {value}', {"request": "A='b c' D=e kv {key} {value}"}),
        ("T=a\nsession: kv\nwrite: put $T {key} {value} # ok", {"session": "kv", "request": "put a {key} {value}"}),
        ('KV="kv -p 8001"\nwrite: $KV {key} {value}', {"request": "kv -p {port} {key} {value}"}),
        ("write: echo {value} | C=a/b other {key}", {"request": "C=a/b other {key}", "input": "{value}\n"}),
        (
            "session: kv -p 8001\nsession: USE app;\nwrite: SET {key} = '{value}';",
            {"session": "kv -p {port}", "input": "USE app;", "request": "SET {key} = '{value}';"},
        ),
        (
            "write: curl localhost/{key} -H 'Id: {request_id}' -d '{\"v\": {value}, \"n\": 2}'",
            {"request": "POST /{key}", "body": {"v": "{value}", "n": 2}, "headers": {"Id": "{request_id}"}},
        ),
    ],
)
def test_a_line_becomes_its_request(text, expected):
    assert [write.operation for write in read(text).first_writes] == [expected]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (
            "wirte: kv {key} {value}",
            snapshot(
                "lines.txt, line 1: it has no known label: begin it with one of `session:`, `setup:`, `create:`, `write:`, `read:`, `delete:`, `cas:`, `leader:`, `enqueue:`, `dequeue:`, or with `#`"
            ),
        ),
        pytest.param(
            "write: kv put {key} {value} " + "a" * 400_000,
            snapshot("lines.txt, line 1: it has more than 4,000 characters: shorten it, or call a script"),
            id="long",
        ),
        (
            "enqueue: kv put {key} {value}\nreceive: kv get {key}\nack: kv ack {key}",
            snapshot(
                "lines.txt, line 2: a queue has only the labels `enqueue:` and `dequeue:`. A receive with a separate acknowledgment cannot be learned. Use a request that does both, or write a client class whose `dequeue` sends both"
            ),
        ),
        (
            "write: kv put {key} 5",
            snapshot("lines.txt, line 1: `write:` lacks {value}: write it in place of the sample"),
        ),
        (
            "write: kv put {key} {val}",
            snapshot("lines.txt, line 1: `write:` has no value for {val}: use {key} and {value}"),
        ),
        ("setup: kv make {key}", snapshot("lines.txt, line 1: `setup:` has no value for {key}: write its value")),
        (
            "write: kv {key} {value} | tail",
            snapshot(
                "lines.txt, line 1: cannot read it from column 17 of its command: close its quotes, and remove pipes and redirections, because it does not run in a shell"
            ),
        ),
        (
            "write: kv '{key} {value}",
            snapshot(
                "lines.txt, line 1: cannot read it from column 3 of its command: close its quotes, and remove pipes and redirections, because it does not run in a shell"
            ),
        ),
        ("read: kv {key}", snapshot("lines.txt, line 2: `read:` occurs twice: keep one of the lines")),
        ("delete: kv {key}", snapshot("lines.txt has no line with the label `write:`. Add one")),
        (
            "write: curl example.com/{key}/{value}",
            snapshot("lines.txt, line 1: it is for example.com, which is not part of the project"),
        ),
    ],
)
def test_a_wrong_line_is_named(text, message):
    with pytest.raises(BadInput) as error:
        read(text)
    assert str(error.value) == message


@pytest.mark.parametrize(
    "start",
    [
        "kv db://bob:hunter2@localhost:8001",
        "kv 'host=localhost password=hunter2'",
        "kv --user bob:hunter2",
        "kv -P8001 -u bob -phunter2",
        "kv -u bob -p hunter2",
        "kv -u bob:hunter2",
        "kv -u localhost:8001 --passphrase hunter2",
        "kv -u http://localhost:8001 --pw hunter2",
        "kv -pw hunter2 --title 'Basic usage'",
        "kv -H 'Authorization: Bearer hunter2'",
        "kv --no-auth-warning --password hunter2",
        "kv\nsession: AUTH bob hunter2",
    ],
)
def test_only_the_password_becomes_a_variable(start):
    text = f"session: {start}\nwrite: put {{key}} {{value}}\nread: get {{key}} \\"
    found = read_labelled(text, Path("lines.txt"), "kv", lambda host: False)
    assert [credential.value for credential in found.credentials.known] == ["hunter2"]
    write = LabelledLines(found.usable).first_writes[0].operation
    assert "hunter2" not in str(found.credentials.as_variables(write, is_command=True))


def test_a_password_is_not_taken_for_the_name_of_an_option():
    text = "write: kv -pMySecret99 appdata put {key} {value}\nread: kv -pMySecret99 appdata get {key}"
    found = read_labelled(text, Path("lines.txt"), "kv", lambda host: False)
    assert [(known.variable, known.value) for known in found.credentials.known] == [("PASSWORD", "MySecret99")]


@pytest.mark.parametrize(
    ("command", "passwords"),
    [
        ("mysql -P3306 -pletmein", ["letmein"]),
        ("/usr/bin/mariadb -p123456", ["123456"]),
        ("redis-cli -p 6379 -a letmein", ["letmein"]),
        ("kv -pTiger4Stripes set", ["Tiger4Stripes"]),
        ("kv -a s3cret get", ["s3cret"]),
        ("kv -psecret get", ["secret"]),
        ("psql -U bob -P pager=off -p 5432 -w Shop2024", []),
        ("mysql -p$PASSWORD", []),
        ("kv -u bob -p 8001 -pretty -port=8001 -peers n1,n2 -a 127.0.0.1:8001 -p ./data1a -w 100ms -p set", []),
        ("kv -a server1 -p profile", []),
    ],
)
def test_a_short_option_may_have_a_password(command, passwords):
    assert [place.value for _, place in places_in_arguments(command.split()) if place.is_literal] == passwords


def test_a_readme_may_have_a_line_that_looks_labelled():
    assert not has_labels("A store.\nIt has two routes.\nRead: GET /kv/{key}\ncurl localhost/kv/a")
    assert not has_labels("# API\n- Read: GET /kv/{key}\nFor example:\ncurl localhost/kv/a")


def test_labels_are_not_ignored_in_silence():
    assert remarks_on_ignored_labels("write: kv put <key> <value>\n- read: kv get <key>")
    assert not remarks_on_ignored_labels("Setup: make\nkv put a 1\nkv get a")


def test_guesses_never_replace_a_file_of_the_user(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("db-examples.txt").write_text("my notes")
    with pytest.raises(BadInput, match=r"--examples db-examples-2\.txt"):
        init_command.main(["--name", "db", "--run", "s", "--examples", "db-examples.txt"], standalone_mode=False)
    assert Path("db-examples.txt").read_text() == "my notes"
    assert has_labels(Path("db-examples-2.txt").read_text())


def test_the_form_of_a_table_does_not_depend_on_its_width():
    def table(value, rows=1):
        rule = f"+-{'-' * len(value)}-+"
        lines = [rule, f"| {'v':{len(value)}} |", rule, *[f"| {value} |"] * rows, rule]
        return ObservedResponse("n1", "k5.0", "exit 0", {"stdout": "\n".join(lines)})

    (entry,) = StoreForms(["4711001"]).entries([table("4711001")])
    assert table("4711001000000").matches(entry.pattern)
    assert not table("4711001", rows=2).matches(entry.pattern)


def test_a_list_without_keys_is_pointed_to_its_workload():
    with pytest.raises(BadInput, match=r"lacks \{key\}.* the workload `records`"):
        read("write: curl localhost/entries -d {value}")
