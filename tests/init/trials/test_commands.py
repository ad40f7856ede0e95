"""The calls of a client program in a README become templates, and nothing else is run."""

from __future__ import annotations

import shlex
from subprocess import PIPE
from types import SimpleNamespace

import pytest
from inline_snapshot import snapshot

from rashomon.cli.init import init_command
from rashomon.common.errors import BadInput
from rashomon.harness.systems.executables.command_launcher import Launcher
from rashomon.harness.systems.http.observed import ObservedResponse
from rashomon.harness.systems.http.refusals import FormDifference
from rashomon.init.drafts.examples import client_from_examples
from rashomon.init.drafts.replicas import ReplicaSetup
from rashomon.init.trials.candidates import (
    cas_candidates,
    delete_candidates,
    read_candidates,
    status_candidates,
    write_candidates,
)
from rashomon.init.trials.command_sender import CommandExampleSender, IgnoredLines, UsualResponses
from rashomon.init.trials.commands import find_commands
from rashomon.init.trials.forms import LearnedOperation, StoreForms
from rashomon.init.trials.learning import LearnedDescription
from rashomon.init.trials.sender import Attempt
from rashomon.init.trials.variations import OMITTED, Variation, other_fields
from rashomon.node.protocol import Outcome


def find(text, program="kv"):
    return find_commands(text, program, lambda host: "." not in host)


def likeliest(text, program="kv"):
    """Return the likeliest write and read of a text."""
    examples = find(text, program).usable
    write = write_candidates(examples)[0]
    return write, read_candidates(examples, write)[0]


@pytest.mark.parametrize(
    ("example", "expected"),
    [
        ("kv put name Alice", "kv put {key} {value}"),
        ("$ ./bin/kv -addr :8001 put <key> <value>  # stores it", "kv -addr {host}:{port} put {key} {value}"),
        ("\u279c  kv git:(main) ./kv put foo bar", "kv put {key} {value}"),
        ("kv put foo 'b\nar'", "kv put {key} '{value}'"),
        ("Run `kv put foo bar` to write.", "kv put {key} {value}"),
        ('kv put greeting "hello $(whoami)" && rm -r data', "kv put {key} '{value}'"),
        (
            "kv --at=http://localhost:1001,http://localhost:1002 put a 1",
            "kv --at=http://{host}:{port} put {key} {value}",
        ),
        ("kv localhost:1001 localhost:1002 put a 1", "kv {host}:{port} put {key} {value}"),
        ("kv -h 127.0.0.1 -p 6380 set a 8080", "kv -h {host} -p {port} set {key} {value}"),
        ("kv --config conf/client.toml put a 1", "kv --config conf/client.toml put {key} {value}"),
        ("kv -h db.example.com -p 6380 put a 1", "kv -h {host} -p {port} put {key} {value}"),
        ("kv -H 'x-hash: NONE' -p 6380 put a 1", "kv -H 'x-hash: NONE' -p {port} put {key} {value}"),
        ("kv -H Accept:text/plain -p 6380 put a 1", "kv -H Accept:text/plain -p {port} put {key} {value}"),
        ("kv 192.0.2.1 6380 put a 1", "kv {host} {port} put {key} {value}"),
        ("kv peers.json put a 1", "kv peers.json put {key} {value}"),
        ("kv put user:1001 Alice", "kv put user:{key} {value}"),
        ("kv -op set -value Alice -key name", "kv -op set -value {value} -key {key}"),
        ("S=db1:2379\nexport API=3\nPATH=/tmp kv -s $S \\\n  put a 1", "API=3 kv -s {host}:{port} put {key} {value}"),
        ("go run ./cmd/kv/main.go put a 1 [flags]", "kv put {key} {value}"),
        ("cargo run --bin kv --release -- put a 1", "kv put {key} {value}"),
        ("(venv) $ python3 -u kv put a 1", "kv put {key} {value}"),
        ("cargo run -- put a 1", "kv put {key} {value}"),
        ("ann@~/kv$ go run . put a 1", "kv put {key} {value}"),
        ("timeout 5 kv put a 1", "kv put {key} {value}"),
        ("uv run kv put a 1", "kv put {key} {value}"),
        ("poetry run python kv put a 1", "kv put {key} {value}"),
        ("$ kv -p 8001 \\\n> put a 1", "kv -p {port} put {key} {value}"),
        ("docker compose exec -T node1 kv put a 1", "kv put {key} {value}"),
        ("""kv -d '{"key": "a", "value": "b"}' Put""", """kv -d '{"key": "{key}", "value": "{value}"}' Put"""),
    ],
)
def test_a_call_becomes_a_template(example, expected):
    assert write_candidates(find(example).usable)[0].operation == {"request": expected}


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    ["go build -o kv ./cmd/kv", "rm kv", "kvdump put a 1", "Let kv put a value."],
)
def test_a_command_that_does_not_call_the_program_is_no_example(text):
    assert find(text).usable == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "session", "write"),
    [
        ("$ kv -h localhost\nlocalhost:6379> SET a 1\nOK\nlocalhost:6379> GET a", "kv -h {host}", "SET {key} {value}"),
        ('kv 8001\n> put("name", "Ann")\n> get("name")', "kv {port}", 'put("{key}", "{value}")'),
        ("```\nkv db1 7001\n```\nThen type:\n```\nset x 1\nget x\n```", "kv {host} {port}", "set {key} {value}"),
        ("echo 'SET a 1' | kv :7001\nprintf 'GET a\\n' | kv :7001", "kv {host}:{port}", "SET {key} {value}"),
    ],
)
def test_typed_lines_belong_to_the_session_before_them(text, session, write):
    assert likeliest(text)[0].operation == {"session": session, "request": write}


@pytest.mark.slow
def test_a_session_may_have_to_connect_first():
    write, read = likeliest("kv\n>>> connect 127.0.0.1 9092\n>>> put a 1\n>>> get a")
    assert write.operation == {"session": "kv", "input": "connect {host} {port}", "request": "put {key} {value}"}
    assert read.operation == {**write.operation, "request": "get {key}"}


@pytest.mark.slow
def test_a_session_may_ask_for_the_value():
    write, read = likeliest("kv\n> PUT name\nValue: alice\nOK\n> GET name\nValue: alice")
    assert (write.operation["request"], read.operation["request"]) == ("PUT {key}\n{value}", "GET {key}")


@pytest.mark.slow
def test_a_piped_request_gets_no_newline_that_it_lacks():
    write, read = likeliest("printf 'PUT|/color|blue' | kv :7001\nprintf 'GET|/color' | kv :7001")
    assert write.operation == {"request": "kv {host}:{port}", "input": "PUT|/{key}|{value}"}
    assert read.operation == {"request": "kv {host}:{port}", "input": "GET|/{key}"}


@pytest.mark.slow
def test_servers_with_ids_stay_in_the_command():
    servers = "--node 1=127.0.0.1:8001 --node 2=127.0.0.1:8002"
    writes = write_candidates(find(f"kv {servers} set a 1\nkv {servers} get a").usable)
    assert writes[0].example.lists_servers
    assert all(write.operation["request"].startswith(f"kv {servers} ") for write in writes)


def test_a_value_can_come_from_standard_input():
    assert likeliest("echo bar | kv put foo\nkv get foo")[0].operation == {
        "request": "kv put {key}",
        "input": "{value}",
    }


def test_all_operations_get_the_server_and_administration_is_left_out():
    found = find(
        "kv --endpoints localhost:2379 put foo bar\nkv get --consistency=s foo\nkv del foo\nkv del --prefix f\n"
        "kv cas foo bar baz\nkv --write-out=table endpoint status\nkv member add n4\nkv flushall"
    )
    write = write_candidates(found.usable)[0]
    known = [write, read_candidates(found.usable, write)[0]]
    others = [example for example in found.usable if all(example is not request.example for request in known)]
    changes = [*delete_candidates(found.deletions, known), cas_candidates(others, known)[0]]
    assert [request.operation["request"] for request in (*known, *changes, *status_candidates(others))] == snapshot(
        [
            "kv --endpoints {host}:{port} put {key} {value}",
            "kv --endpoints {host}:{port} get --consistency=s {key}",
            "kv --endpoints {host}:{port} del {key}",
            "kv --endpoints {host}:{port} cas {key} {old} {new}",
            "kv --endpoints {host}:{port} --write-out=table endpoint status",
        ]
    )
    assert found.left_out == snapshot(
        [
            "line 4: `kv --endpoints {host}:{port} del --prefix f` looks like administration",
            "line 7: `kv --endpoints {host}:{port} member add n4` looks like administration",
            "line 8: `kv --endpoints {host}:{port} flushall` looks like administration",
        ]
    )


def test_a_list_of_servers_can_be_restored():
    (example,) = find("kv -s localhost:1001,localhost:1002 put a 1").usable
    assert example.with_all_servers().request == "kv -s localhost:1001,localhost:1002 put a 1"


@pytest.mark.parametrize(("option", "name"), [("--ttl=30s", "ttl"), ("EX 30", "EX")])
def test_a_time_to_live_can_be_removed(option, name):
    write = likeliest(f"kv set foo bar {option}\nkv get foo")[0]
    assert other_fields(write).keys() == {name}
    assert Variation().replacing(name, OMITTED).apply(write).operation == {"request": "kv set {key} {value}"}


@pytest.mark.slow
def test_an_option_of_other_subcommands_is_not_borrowed():
    write, _ = likeliest("kv set a 1\nkv get a\nkv shard update 4 --owner=localhost:8003")
    assert write.operation == {"request": "kv set {key} {value}"}


def test_a_write_that_fails_with_a_borrowed_server_is_tried_as_it_is_shown(tmp_path, monkeypatch):
    tried = []

    def learn(start, found, port):
        tried.append(found.usable[0].request)
        return LearnedDescription("", [], [], failure="it failed")

    monkeypatch.setattr("rashomon.init.drafts.examples._learn", learn)
    path = tmp_path / "README"
    path.write_text("true set a 1\ntrue get a\ntrue update 4 --owner=localhost:8003")
    with pytest.raises(BadInput, match="it failed"):
        client_from_examples(path, ReplicaSetup({"run": "server"}), None, program="true")
    assert tried == ["true set a 1 --owner={host}:{port}", "true set a 1"]


def test_a_program_gets_no_pager(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PSQL_PAGER", "less")
    with Launcher(".", None).start(["sh", "-c", "echo $PAGER/$PSQL_PAGER"], {}, True, stdout=PIPE) as program:
        assert program.stdout.read() == b"cat/\n"


def test_a_password_becomes_a_variable():
    found = find("kv --password=hunter22 put a 1")
    operation = found.credentials.as_variables(write_candidates(found.usable)[0].operation, is_command=True)
    assert operation == {"request": "kv --password=$PASSWORD put {key} {value}"}


def output(text):
    return ObservedResponse("n1", "k5.0", "exit 0", {"stdout": text, "stderr": ""})


@pytest.mark.parametrize(
    ("other", "is_refusal"),
    [
        ("READONLY You can't write against a read only replica.", True),
        ("OK (forwarded to n1)", False),
        ("QUEUED", False),
    ],
)
def test_an_ineffective_write_is_refused_only_if_its_output_is_unlike_the_acknowledgment(other, is_refusal):
    difference = FormDifference(output(other).form(), output("OK").form())
    assert difference.denies(difference.has_other_fields) == is_refusal


def test_a_form_fits_tomorrow_but_not_with_an_error():
    (entry,) = StoreForms(["4711001"]).entries([output("2027/01/01 10:00:00 stored 4711001")])
    assert output("2027/01/02 11:00:00 stored 4711002").matches(entry.pattern)
    assert not output("2027/01/01 10:00:00 stored 4711002\nerror: rolled back").matches(entry.pattern)


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (
            "--run s --command ./kv",
            snapshot("--command needs examples that call the program: add --examples README.md"),
        ),
        (
            "--run s --examples README.md --command ./kvctl",
            snapshot("the client program ./kvctl does not exist: build it first"),
        ),
        ("--run s --examples README.md --command kv", snapshot("the client program kv is not on the PATH: write ./kv")),
        (
            "--run s --examples README.md --command ./kv",
            snapshot("the client program ./kv is not executable: use `chmod +x`"),
        ),
        (
            "--run s --examples README.md --command echo",
            snapshot(
                "README.md has no usable call of echo. Correct the labelled lines in the new file store-examples.txt, and repeat the command with --examples store-examples.txt"
            ),
        ),
        (
            "--run server --examples README.md --command 'cargo run --bin kv --'",
            snapshot(
                "`cargo run` would start the compiler for every operation: build the client, and name the result, as in `--command target/debug/client`. The examples can stay as they are"
            ),
        ),
        (
            "--addresses db1 --examples README.md --command echo",
            snapshot("--command needs replicas that Rashomon starts: leave out --addresses, or write a client class"),
        ),
    ],
)
def test_a_program_that_cannot_be_used_is_rejected_before_a_start(arguments, expected, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "README.md").write_text("kv put foo bar\nkv get foo\n")
    (tmp_path / "kv").touch()
    with pytest.raises(BadInput) as error:
        init_command.main(["--name", "store", *shlex.split(arguments)], standalone_mode=False)
    assert str(error.value) == expected


@pytest.mark.parametrize("text", ["put code={}", "{{Code:{} Value:}}"])
def test_another_code_is_another_form(text):
    (entry,) = StoreForms().entries([output(text.format(0))] * 3)
    assert not output(text.format(5)).matches(entry.pattern)


@pytest.mark.slow
def test_a_labeled_counter_varies():
    (entry,) = StoreForms().entries([output(f"ok index={index}") for index in (7, 8, 9)])
    assert output("ok index=1234").matches(entry.pattern)


@pytest.mark.parametrize("text", ["HTTP {} in {} ms", "{}\n{}", "reply={} took={}", "HTTP {}\nwaited {} ms"])
def test_a_code_stays_constant_next_to_a_number_that_varies(text):
    merged = StoreForms().entries([output(text.format(2000, number)) for number in (7, 8, 9)])
    forms = StoreForms()
    forms.learn_varying([output(text.format(2000, 7))], [output(text.format(2000, 8))])
    for (entry,) in (merged, forms.entries([output(text.format(2000, 7))])):
        assert output(text.format(2000, 31)).matches(entry.pattern)
        assert not output(text.format(5020, 7)).matches(entry.pattern)


@pytest.mark.slow
def test_a_repeated_line_keeps_each_of_its_codes():
    (entry,) = StoreForms().entries([output("HTTP 307\nHTTP 200")] * 3)
    assert not output("HTTP 307\nHTTP 502").matches(entry.pattern)


def ignored_lines(*outcome_lines):
    """Return lines whose forms know that a duration varies."""
    forms = StoreForms(["4711001"])
    forms.learn_varying([output("took 8 ms")], [output("took 70 ms")])
    return IgnoredLines(forms, outcome_lines)


@pytest.mark.parametrize("missing", ["HTTP 404", "HTTP 200"])
def test_a_line_with_a_constant_number_is_no_log(missing):
    texts = ("HTTP 200", "HTTP 200\n4711001", missing)
    usual = UsualResponses(*(output(f"connecting\n{text}\ntook 8 ms") for text in texts))
    assert ignored_lines().choose(usual, False, [7001]) == ["connecting", "took <id> ms"]


def test_progress_without_a_prompt_is_ignored_only_with_its_code():
    texts = ("port 7001\nHTTP 200\nstored", "HTTP 200\n4711001", "HTTP 404")
    usual = UsualResponses(*(output(text)._replace(status="reply") for text in texts))
    assert ignored_lines().choose(usual, True, [7001, 7002]) == ["port <id>", "HTTP 200"]


def test_an_ignored_line_has_the_outcome_if_a_response_passes_for_a_result_without_it():
    usual = UsualResponses(*(output(f"hello\n{text}\ndone") for text in ("sent", "4711001", "none")))
    lines = ignored_lines()
    assert lines.choose(usual, False, [7001]) == ["hello", "done"]
    lines.note("write", output("sent"), ["hello"])
    lines.note("write", output("no connection"), [])
    write = LearnedOperation({}, {"acknowledged": StoreForms().entries([output("sent")])})
    assert lines.with_outcome({"write": write}) == ["done"]
    assert ignored_lines("done").choose(usual, False, [7001]) == ["hello"]


@pytest.mark.parametrize("call", ["kv -s /tmp/kv.sock", "kv --endpoints=unix:///run/kv", "SOCKET=kv.sock kv"])
def test_a_call_with_a_unix_socket_is_left_out(call):
    found = find(f"{call} put a 1")
    assert found.usable == []
    assert found.left_out == snapshot(["line 1: it names a Unix socket, which may lead to your own server"])


def test_a_variable_that_is_not_set_is_named():
    remarks = find("CONF=conf/a.toml kv put a 1").remarks
    assert remarks == snapshot(
        [
            "line 1: the value of CONF is ignored, because it may select other code. If the program needs it, give --command a script of the same name that sets it"
        ]
    )


@pytest.fixture
def sender():
    """Return a sender without a cluster."""
    sender = object.__new__(CommandExampleSender)
    sender.forms = StoreForms(["4711001"])
    sender._learned = {}
    return sender


@pytest.mark.parametrize("accepts_names", [False, True])
def test_a_program_that_needs_a_numeric_address_gets_a_default_port(sender, accepts_names):
    def contacted_by(send):
        send()
        return {"n1"} if accepts_names or "default_port" in sender._learned else set()

    sender.replicas = ("n1",)
    sender._port_by_replica = {"n1": 8001}
    sender._listening = {"n1": [8001]}
    sender._writes = write_candidates(find("kv --addr 127.0.0.1:8001 put a 1").usable)
    sender.new_key = sender.new_value = sender._find_port = lambda *_: 1
    sender.send = lambda *_: Attempt("n1", Outcome.info("exit 2"), output("invalid socket address syntax"))
    sender._contacted_by = contacted_by
    sender._find_route(sender._writes[0])
    assert sender._has_route
    assert sender._learned == ({} if accepts_names else {"default_port": 8001})


def test_no_read_with_an_open_quote_is_derived_from_a_statement():
    examples = find("kv 'SET a 1'\nkv 'GET a'").usable
    requests = [read.operation["request"] for read in read_candidates(examples, write_candidates(examples)[0])]
    assert requests[0] == "kv 'GET {key}'"
    assert "kv 'get {key}" not in requests


def test_the_port_for_peers_is_not_taken_while_the_port_for_clients_is_still_closed(sender):
    listening = [4520]
    sender._cluster = SimpleNamespace(host=SimpleNamespace(listening_ports=lambda _: listening))
    sender._system = SimpleNamespace(description=SimpleNamespace(start=["server"]))
    sender._likely_ports = {"n2": [3312, 4520]}
    sender._may_use_any_port = True
    sender._listening, sender._port_by_replica, sender._last_listened = {}, {}, {}
    assert not sender._find_port("n2")
    listening.append(3312)
    assert sender._find_port("n2") and sender._port_by_replica == {"n2": 3312}
