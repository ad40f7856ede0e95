"""The client of a description with `command`: its processes, its responses, and its keys."""

from __future__ import annotations

import json
import os
import shlex
import socket
import time
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.result import Finding
from rashomon.checking.checkers.text.client_advice import may_come_from_resending
from rashomon.checking.history.operation_errors import OperationError
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.engine.addressing import addressed_replica, recorder_of_clients
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.command import description
from rashomon.harness.systems.executables import command_launcher, command_operations, command_processes
from rashomon.harness.systems.executables.clients import Session
from rashomon.harness.systems.executables.command_operations import CommandOperations
from tests.support.http_service import call
from tests.support.waiting import wait_for

OK = [{"status": "exit 0", "like": {"stdout": "OK", "stderr": ""}}]
WRITE = {"request": "echo {host} {key} {value}", "acknowledged": OK}
READ = {"request": "echo {host} {key}", "result": "stdout", "acknowledged": OK}
REPLY = [{"status": "reply", "like": {"stdout": "OK"}}]


def describe(directory, operations, top=None, **keys):
    path = directory / f"store-{len(list(directory.iterdir()))}.yaml"
    command = {"port": 7000, "operations": operations, **keys}
    path.write_text(json.dumps({"run": "server", "command": command} if top is None else {**top, "command": command}))
    return str(path)


@pytest.fixture
def client(tmp_path, monkeypatch):
    """Return a connected session. The commands need no server."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(command_launcher, "_launchers", {})
    monkeypatch.setattr(command_operations, "_idle_sessions", idle := command_processes.IdleSessions())

    def client(operations, timeout=30.0, **keys):
        system = make_system(describe(tmp_path, operations, **{"chooses_server": True, **keys}))
        session = Session(CommandOperations, json.loads(system.client_command[-1]))
        assert json.loads(session.handle({"connect": ["127.0.0.1", timeout]})) == {"ok": None}
        return closing(session)

    yield client
    idle.close_useless(0)


def script(text, arguments=""):
    """Return a command that runs a shell script, whose dollar signs are its own."""
    return f"sh -c {shlex.quote(text.replace('$line', '$$line'))} sh {arguments}"


@pytest.mark.slow
@pytest.mark.parametrize("value", ["a b", 'it\'s "x"', "$(touch hacked)", "`touch hacked`; {key} $HOME"])
def test_a_value_stays_text(client, tmp_path, value):
    request = script('printf %s "$2" > plain; printf %s "$3" > json; echo OK', """{key} {value} '["{value}"]'""")
    with client({"write": {"request": request, "acknowledged": OK}}) as session:
        assert call(session, "write", value) == {"ok": None}
    assert (tmp_path / "plain").read_text() == value
    assert json.loads((tmp_path / "json").read_text()) == [value]
    assert not (tmp_path / "hacked").exists()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("output", "expected"),
    [
        (r"printf '\033[32mk = 5\033[0m\n'", {"ok": 5}),
        ("echo '10:00:01 connecting'; echo; echo 'k = 5'", {"ok": 5}),
        ("echo 'no such key' >&2; exit 1", {"ok": None}),
        ("echo 'no leader' >&2; exit 1", {"info": "RuntimeError: exit 1: no leader"}),
        ("echo 'k = 5'; exit 3", {"info": "RuntimeError: exit 3: k = 5"}),
        ("echo 'ERR loading'", {"info": "RuntimeError: exit 0: declined: ERR loading"}),
        ("echo 'k = timeout'", {"info": "RuntimeError: exit 0: declined: k = timeout"}),
        ("true", {"info": "RuntimeError: exit 0: declined: no output"}),
        (
            r"printf 'errmsg: not primary,\ncode: 7\nend\n'",
            {"info": "RuntimeError: exit 0: declined: errmsg: not primary"},
        ),
    ],
)
def test_only_a_listed_output_is_a_result(client, output, expected):
    read = {
        "request": script(output, "{key}"),
        "result": "stdout",
        "result_text": "{key} = {value}",
        "acknowledged": [{"status": "exit 0", "like": {"stdout": "{key} = <value>", "stderr": ""}}],
        "missing": [{"status": "exit 1", "text": "no such key"}],
    }
    with client({"read": read}, ignore=["<id> connecting"]) as session:
        assert call(session, "read") == expected


@pytest.mark.slow
def test_a_learned_description_marks_a_new_output_but_never_presumes_from_an_error(client):
    write = {"request": script("echo queued; exit $2", "{key} {value}"), "acknowledged": OK}
    with client({"write": write}, learned=True) as session:
        assert call(session, "write", 0)["new_response"]["status"] == "exit 0"
        error = OperationError.parse(call(session, "write", 1)["info"])
    assert (error.name, error.has_response, error.http_status) == ("exit 1", True, None)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("f", "reply", "meaning"),
    [
        ("write", "OK (queued)", "acknowledged"),
        ("write", "(error) the cluster is down", None),
        ("write", "BROKEN", None),
        ("write", "", None),
        ("read", r"redirected\n4711001", "acknowledged"),
        ("read", r"redirected\n(nil)", "missing"),
        ("read", "(error) slot 12 is not served", None),
    ],
)
def test_a_new_reply_suggests_only_a_result_whose_words_it_has(client, f, reply, meaning):
    program = script(f"while printf '> '; read -r line; do printf '{reply}\\n'; done")
    read = {
        "session": program,
        "request": "get {key}",
        "result": "stdout",
        "result_text": "{value}",
        "acknowledged": [{"status": "reply", "like": {"stdout": "<value>"}}],
        "missing": [{"status": "reply", "like": {"stdout": "(nil)"}}],
    }
    write = {"session": program, "request": "put {key} {value}", "acknowledged": REPLY}
    with client({"write": write, "read": read}, prompt="> ", learned=True) as session:
        outcome = call(session, f, 1 if f == "write" else None)
    assert outcome.get("new_response", {}).get("read_as") == meaning
    assert ("info" in outcome) == (meaning is None)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("first", "output"),
    [
        ("db:7000> ", r"OK\ndb:7001> "),
        ("db:7000> ", r"OK\nnot connected> "),
        ("1> ", r"OK\n11> "),
        ("[9]> ", "OK[10]> "),
        ("> ", "OK> "),
    ],
)
def test_a_prompt_that_changes_is_no_part_of_the_response(client, first, output):
    program = script(f"printf '{first}'; while read -r line; do printf '{output}'; done")
    write = {"session": program, "request": "put {key} {value}", "acknowledged": REPLY}
    with client({"write": write}, prompt="> ") as session:
        assert call(session, "write", 1) == {"ok": None}


@pytest.mark.slow
@pytest.mark.parametrize(("output", "outcome"), [("DOWN since noon", "info"), ("QUEUED", "new_response")])
def test_the_refusal_of_one_command_is_no_success_of_another(client, output, outcome):
    read = {**READ, "refused": [{"status": "exit 0", "like": {"stdout": "DOWN", "stderr": ""}}]}
    write = {"request": script(f"echo {output}", "{key} {value}"), "acknowledged": OK}
    with client({"write": write, "read": read}, learned=True) as session:
        assert outcome in call(session, "write", 1)


@pytest.mark.parametrize(("output", "is_certain"), [("4711001", True), ("request 4711001 timed out", False)])
def test_an_error_with_a_long_number_is_no_dequeued_element(client, output, is_certain):
    dequeue = {"request": f"echo {output}", "result": "stdout", "acknowledged": [{"status": "exit 0"}]}
    with client({"dequeue": dequeue}, learned=True) as session:
        assert (list(call(session, "dequeue")) == ["ok"]) == is_certain


def is_gone(pid):
    status = Path(f"/proc/{pid}/stat")
    return not status.exists() or ") Z " in status.read_text()


@pytest.mark.long
def test_a_command_that_hangs_is_killed_with_its_children(client, tmp_path):
    request = script("sleep 600 & echo $! > child; echo waiting; wait", "{key} {value}")
    with client({"write": {"request": request, "acknowledged": OK}}, timeout=1.0) as session:
        assert call(session, "write", 5) == {"info": "TimeoutError: timed out after it had printed: waiting"}
    wait_for(lambda: is_gone(int((tmp_path / "child").read_text())))


@pytest.mark.slow
@pytest.mark.parametrize("prompt", ["> ", ""])
def test_a_session_is_kept_and_gets_only_plain_words(client, tmp_path, prompt):
    loop = f"echo started >> log; while printf '{prompt}'; read -r line; do echo \"$line\" >> log; echo OK; done"
    write = {"session": script(loop), "request": "put {key} {value}", "acknowledged": REPLY}
    with client({"write": write}, prompt=prompt) as session:
        assert [call(session, "write", value) for value in (1, 2)] == [{"ok": None}] * 2
        assert all("fail" in call(session, "write", value) for value in ("a b", "1\nflushall", "x" * 5000))
    assert (tmp_path / "log").read_text().splitlines() == ["started", "put k 1", "put k 2"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("start", "expected"),
    [
        ("", {"ok": None}),
        (r"\r> ", {"ok": None}),
        ("no leader for ", {"info": "RuntimeError: reply: declined: no leader for get k"}),
    ],
)
def test_an_error_that_ends_with_the_request_is_no_echo(client, start, expected):
    read = {
        "session": script(f"while printf '> '; read -r line; do printf '{start}%s\\n' \"$line\"; done"),
        "request": "get {key}",
        "result": "stdout",
        "acknowledged": [{"status": "reply", "like": {"stdout": "<value>"}}],
        "missing": [{"status": "reply", "like": {"stdout": ""}}],
    }
    with client({"read": read}, prompt="> ") as session:
        assert call(session, "read") == expected


@pytest.mark.slow
def test_an_echo_is_no_response_without_a_prompt(client):
    loop = 'while read -r line; do echo Welcome; echo "$line"; sleep 0.1; echo OK; done'
    write = {"session": script(loop), "request": "put {key} {value}", "acknowledged": REPLY}
    with client({"write": write}, ignore=["Welcome"]) as session:
        assert call(session, "write", 1) == {"ok": None}


@pytest.mark.slow
@pytest.mark.parametrize("prompt", ["> ", ""])
@pytest.mark.parametrize("separator", ["", "\n"], ids=["one line", "many lines"])
def test_a_long_response_is_decoded_only_a_few_times(client, tmp_path, monkeypatch, prompt, separator):
    (tmp_path / "log").write_text(log := f"{'x' * 999}{separator}" * 400)
    loop = f"while printf '{prompt}'; read -r line; do cat log; echo; echo OK; done"
    write = {"session": script(loop), "request": "put {key} {value}", "acknowledged": REPLY}
    sizes = []
    decode = command_processes.visible_text
    monkeypatch.setattr(command_processes, "_CHUNK_BYTES", 4096)
    monkeypatch.setattr(command_processes, "visible_text", lambda data: sizes.append(len(data)) or decode(data))
    with client({"write": write}, prompt=prompt, ignore=["x<any>"]) as session:
        assert call(session, "write", 1) == {"ok": None}
    assert sum(sizes) < 10 * len(log)


def logging_write(prompt, reply):
    """Return a write whose session logs its start, and gives every request the same reply."""
    loop = f"echo started >> log; while printf '{prompt}'; read -r line; do echo {reply}; done"
    refused = [{"status": "reply", "like": {"stdout": "follower"}}]
    return {"session": script(loop), "request": "put {key} {value}", "acknowledged": REPLY, "refused": refused}


def starts_in(directory):
    return (directory / "log").read_text().count("started")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("prompt", "reply", "starts"),
    [("> ", "OK", 1), ("> ", "follower", 1), ("> ", "redirecting", 3), ("> ", "OK queued", 3), ("", "follower", 3)],
)
def test_a_session_serves_the_next_client_unless_a_response_may_follow(client, tmp_path, prompt, reply, starts):
    for _ in range(3):
        write = logging_write(prompt, reply)
        with client({"write": write}, prompt=prompt, learned=True, cpu_seconds=0.001) as session:
            call(session, "write", 1)
    assert starts_in(tmp_path) == starts


@pytest.mark.slow
def test_a_session_that_only_refuses_is_replaced_in_the_end(client, tmp_path, monkeypatch):
    monkeypatch.setattr(description, "_KEEP_SECONDS", -1)
    for _ in range(2):
        with client({"write": logging_write("> ", "follower")}, prompt="> ") as session:
            call(session, "write", 1)
    assert starts_in(tmp_path) == 2


@pytest.mark.slow
def test_a_failing_session_is_not_restarted_at_once(client, monkeypatch):
    pauses = []
    monkeypatch.setattr(command_operations, "time", SimpleNamespace(monotonic=time.monotonic, sleep=pauses.append))
    for reply in ("follower", "unheard-of"):
        with client({"write": logging_write("> ", reply)}, prompt="> ", cpu_seconds=1.0) as session:
            call(session, "write", 1)
    assert len(pauses) == 1 and 0 < pauses[0] <= 15


@pytest.mark.long
def test_a_slow_start_is_continued_but_a_late_response_is_dropped(client, tmp_path):
    os.mkfifo(gate := tmp_path / "gate")
    loop = "echo started >> log; while read -r line < gate; printf '> '; read -r line; do echo OK; done"
    write = {"session": script(loop), "request": "put {key} {value}", "acknowledged": REPLY}
    with client({"write": write}, timeout=0.5, prompt="> ") as session:
        assert "no prompt" in call(session, "write", 1)["fail"]
        gate.write_text("\n")
        assert "timed out" in call(session, "write", 2)["info"]
        assert starts_in(tmp_path) == 1
        assert "no prompt" in call(session, "write", 3)["fail"]
    wait_for(lambda: starts_in(tmp_path) == 2)


@pytest.mark.slow
def test_polls_of_the_role_share_a_session_until_the_role_changes(client, tmp_path):
    loop = "echo started >> log; while printf '> '; read -r line; do cat role; done"
    role = {"session": script(loop), "request": "role", "result": "words.w1"}
    with socket.create_server(("127.0.0.1", 0)) as server:
        for reported, starts in [("leader", 1), ("leader", 1), ("disconnected", 1), ("leader", 2)]:
            (tmp_path / "role").write_text(f"{reported}\n")
            with client({"role": role}, port=server.getsockname()[1], prompt="> ") as session:
                assert json.loads(session.handle({"role": True})) == {"ok": reported}
            assert starts_in(tmp_path) == starts


@pytest.mark.slow
def test_a_session_gets_its_input_once(client, tmp_path):
    loop = 'while printf "> "; read -r line; do echo "$line" >> log; echo OK; done'
    write = {"session": script(loop), "input": "connect {port}", "request": "put {key} {value}", "acknowledged": REPLY}
    with client({"write": write}, prompt="> ") as session:
        assert [call(session, "write", value) for value in (1, 2)] == [{"ok": None}] * 2
    assert (tmp_path / "log").read_text().splitlines() == ["connect 7000", "put k 1", "put k 2"]


def test_a_session_does_not_write_to_the_users_history(client, tmp_path, monkeypatch):
    (home := tmp_path / "home").mkdir()
    monkeypatch.setenv("HOME", str(home))
    write = {
        "session": script("read -r line; touch ~/.history; echo OK"),
        "request": "{key} {value}",
        "acknowledged": REPLY,
    }
    with client({"write": write}) as session:
        assert call(session, "write", 1) == {"ok": None}
    assert list(home.iterdir()) == []


@pytest.mark.slow
def test_a_session_that_ends_gives_no_response(client):
    write = {"session": script("read -r line"), "request": "{key} {value}", "acknowledged": REPLY}
    with client({"write": write}) as session:
        assert call(session, "write", 1) == {"info": "ConnectionError: the command has ended: no output"}


@pytest.mark.slow
def test_the_role_is_a_word_of_the_output(client):
    for path in ("words.role", "words.w4"):
        role = {"request": "echo up, 3, role: master", "result": path}
        with (
            socket.create_server(("127.0.0.1", 0)) as server,
            client({"role": role}, port=server.getsockname()[1]) as session,
        ):
            assert json.loads(session.handle({"role": True})) == {"ok": "master"}


def case_of(path, **keys):
    return parse_campaign({"systems": path, "replicas": 3, **keys}, Path("test.yaml"))[0]


def problem_of(path, **keys):
    with pytest.raises(BadInput) as error:
        case_of(path, **keys)
    return str(error.value).rpartition(".yaml")[2]


@pytest.mark.slow
def test_a_wrong_description_is_rejected(tmp_path):
    def with_write(top=None, keys=None, **write):
        return describe(tmp_path, {"read": READ, "write": {**WRITE, **write}}, top, **(keys or {}))

    assert [
        problem_of(with_write(acknowledged=[])),
        problem_of(with_write(request="echo {key} {value}")),
        problem_of(with_write(request="echo {host} {key}")),
        problem_of(with_write(request="echo {hots} {key} {value}")),
        problem_of(with_write(request="echo '{host}")),
        problem_of(with_write(request="./kvctl {host} {key} {value}")),
        problem_of(with_write(request="echo $UNSET_TOKEN {host} {key} {value}")),
        problem_of(with_write(session="cat")),
        problem_of(with_write(keys={"prompt": "> "})),
        problem_of(with_write(keys={"image_of": "db"})),
        problem_of(with_write(top={"addresses": ["db1"]})),
        problem_of(with_write({"run": "server", "consistency": "eventual"}, {"chooses_server": True})),
        problem_of(with_write(), cluster="simulated"),
    ] == snapshot(
        [
            ":1: 'write' has no `acknowledged`: list its output after a success, because an exit code proves nothing",
            ":1: 'write' names no server: add {host} or {port} to its command, or set `default_port` or `chooses_server`",
            ":1: 'write' has no {value}: add it",
            ":1: unknown placeholder {hots}: use one of {key}, {value}, {old}, {new}, {request_id}, {host}, {port}",
            ":1: cannot split the command into words (No closing quotation): fix its quotes",
            ": the client program ./kvctl does not exist: build it first",
            ": `write` needs the environment variable UNSET_TOKEN, which is not set (for a literal dollar sign, write $$UNSET_TOKEN)",
            ":1: the status is `reply` in a `session`, and otherwise like `exit 0`",
            ":1: no operation has a `session`: remove `prompt`",
            ":1: only a `compose` project has images: remove this key",
            ":1: `command` is for replicas that Rashomon starts, not for `addresses`: remove it",
            ":1: with `chooses_server`, the replicas cannot be compared: give the read one server, or remove this key",
            " cannot run on a simulated cluster: use `cluster: local`",
        ]
    )


@pytest.mark.slow
def test_the_default_load_follows_the_cost_of_a_start(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: {0, 1}, raising=False)
    path = describe(tmp_path, {"read": READ, "write": WRITE}, cpu_seconds=0.4)
    clients = case_of(path).clients
    assert (clients.concurrency, clients.rate_per_second, clients.timeout_seconds) == (6, 2.0, 4.0)
    assert case_of(path, clients={"rate_per_second": 50}).clients.rate_per_second == 50
    write = logging_write("> ", "OK")
    typed = {"write": write, "read": {**write, "request": "get {key}", "result": "stdout"}}
    assert (
        case_of(describe(tmp_path, typed, prompt="> ", cpu_seconds=0.4, chooses_server=True)).clients.rate_per_second
        == 200
    )


@pytest.mark.slow
@pytest.mark.parametrize("chooses_server", [False, True])
def test_the_history_names_a_replica_only_if_the_program_has_no_choice(tmp_path, chooses_server):
    case = case_of(describe(tmp_path, {"read": READ, "write": WRITE}, chooses_server=chooses_server))
    event = recorder_of_clients(case, lambda event: event)({"type": "ok", "replica": "n2"})
    assert ("replica" in event, addressed_replica(event)) == (not chooses_server, "n2")


@pytest.mark.parametrize(
    ("change", "result", "expected"), [("write", 1, True), ("write", None, False), ("delete", None, True)]
)
def test_a_retry_explains_an_old_value_but_no_vanished_key(change, result, expected):
    operations = [
        {"f": change, "type": "ok", "call": 1, "return": 2},
        {"f": "write", "type": "ok", "call": 3, "return": 4},
        {"f": "read", "type": "ok", "call": 5, "return": 6, "result": result},
    ]
    assert may_come_from_resending(Finding("linearizable", "stale read", "", operations=operations)) == expected


def test_the_error_of_curl_is_quoted_instead_of_its_help():
    error = "curl: (60) SSL: no alternative certificate subject name matches"
    assert command_operations.telling_lines([error, "More details here:", "To learn more, visit", "the web page."]) == [
        error
    ]
