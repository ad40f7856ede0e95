"""Tests client errors: which errors are bugs in the client, how errors are counted, and when they cast doubt on a verdict."""

from __future__ import annotations

import json
import re
import socket
import subprocess
import sys
import threading
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot
from rich.console import Console

from rashomon.checking.checkers.anomalies import ANOMALIES, IGNORED_ON_MISSING_KEY, OTHER_ANOMALIES
from rashomon.checking.checkers.checker import Checker, CheckOptions
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.result import CheckResult, Finding, RejectedOperation
from rashomon.checking.checkers.run.client_errors import ClientErrors
from rashomon.checking.checkers.run.client_observations import contacted_replicas, requests_sent, shared_state
from rashomon.checking.checkers.run.error_counts import count_errors
from rashomon.checking.checkers.text.client_advice import _QUESTIONS, _REMOVED, HTTP_ADVICE, question_of_client
from rashomon.checking.history.events import Event
from rashomon.checking.history.operation_errors import ENDED, OVERRUN, TOO_EARLY
from rashomon.cli import campaign as campaign_command
from rashomon.cli import check_client
from rashomon.cli.output.terminal import console
from rashomon.cli.output.verdict import print_verdict
from rashomon.common.errors import RunFailed
from rashomon.faults.cluster import ClusterError
from rashomon.harness.campaign.checks import run_checkers
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.report import make_report
from rashomon.harness.report.parse_results import parse_results
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs import checked_clients, client_diagnosis
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.client import Client, Connections, RequestId
from rashomon.harness.systems.executables import clients
from rashomon.harness.systems.executables.clients import Session, arguments, load_class
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from rashomon.node.machine import Operation
from tests.support.snapshots import wording
from tests.support.tiers import first_is_fast
from tests.support.waiting import wait_for

CLIENT = """
import json
import library

class Refused(ValueError):
    pass

class Store:
    def connect(self, host, timeout):
        pass

    def read(self, key):
        {read}

    def write(self, key):
        pass

    async def contains(self, key):
        return next(item for item in [])
"""
LIBRARY = """
class KeyNotFound(KeyError):
    pass

def look(key):
    raise KeyError(key)

def find(key):
    raise KeyNotFound(key)
"""


def read_outcome(
    directory: Path, read: str, not_done: str = "()", timeout: float = 1.0, **request: Any
) -> dict[str, Any]:
    """Return the outcome of a request to a client whose `read` method consists of the given line."""
    (directory / "lib").mkdir()
    (directory / "lib" / "library.py").write_text(LIBRARY)
    head = f"import sys; sys.path.insert(0, {str(directory / 'lib')!r})"
    (directory / "client.py").write_text(f"{head}{CLIENT.format(read=read)}\n    not_done = {not_done}\n")
    session = Session(load_class(f"{directory / 'client.py'}:Store"), {})
    assert json.loads(session.handle({"connect": ["n1", timeout]})) == {"ok": None}
    found: dict[str, Any] = json.loads(session.handle({"f": "read", "key": "x", **request}))
    return found


@pytest.mark.parametrize(
    ("read", "text"),
    [
        ("return [][0]", snapshot("IndexError (mistake in client.py:13): list index out of range")),
        (
            "found = {'balance': 5}; return found['balanse']",
            snapshot("KeyError (mistake in client.py:13): 'balanse' in {'balance': 5}"),
        ),
        (
            "return json.loads('<p>')",
            snapshot("JSONDecodeError (mistake in client.py:13): Expecting value: line 1 column 1"),
        ),
        ("return library.look(key)", snapshot("KeyError (mistake in client.py:13): 'x'")),
        ("return nothing", snapshot("NameError (mistake in client.py:13): name 'nothing' is not defined")),
        ("return b'5'", snapshot("TypeError (mistake in client.py): Object of type bytes is not JSON serializable")),
    ],
)
def test_a_client_bug_is_an_unknown_outcome_even_if_not_done_lists_it(tmp_path: Path, read: str, text: str) -> None:
    listed = "()" if "look" in read else "(Exception,)"
    (found,) = read_outcome(tmp_path, read, listed).items()
    assert found[0] == "info"
    assert wording(found[1]).startswith(text)


@pytest.mark.parametrize(
    ("read", "text"),
    [
        ("raise Refused('too late')", snapshot("Refused (client.py:13): too late")),
        ("raise Refused('no row') from StopIteration()", snapshot("Refused (client.py:13): no row")),
        ("raise KeyError('no such key')", snapshot("KeyError (client.py:13): 'no such key'")),
        ("return library.look(key)", "KeyError (client.py:13): 'x'"),
        ("return library.find(key)", "KeyNotFound (client.py:13): 'x'"),
        ("raise ConnectionRefusedError('nobody')", "ConnectionRefusedError: nobody"),
        ("raise SystemExit('no such key')", snapshot("SystemExit (client.py:13): no such key")),
    ],
)
def test_not_done_holds_for_errors_that_are_raised_on_purpose(tmp_path: Path, read: str, text: str) -> None:
    assert read_outcome(tmp_path, read, "(KeyError, Refused, OSError, SystemExit)") == {"fail": text}


@pytest.mark.parametrize(
    ("read", "timeout", "text"),
    [
        ("raise TimeoutError('timed out')", 1e6, "TimeoutError (mistake in client.py:13): it came after "),
        ("raise Refused('gone') from TimeoutError()", 1e6, "Refused (mistake in client.py:13): it came after "),
        ("raise TimeoutError(110, 'timed out')", 1e6, "TimeoutError: [Errno 110] timed out"),
        ("raise TimeoutError('timed out')", 1e-9, "TimeoutError: timed out"),
    ],
    ids=["early", "its cause", "the kernel's", "in time"],
)
def test_passing_seconds_as_milliseconds_is_a_client_bug(tmp_path: Path, read: str, timeout: float, text: str) -> None:
    (found,) = read_outcome(tmp_path, read, "(Exception,)", timeout).items()
    assert found[0] == ("info" if "mistake" in text else "fail")
    assert found[1].startswith(text)
    assert (TOO_EARLY in found[1]) == ("mistake" in text)


@pytest.mark.long
def test_a_class_may_change_the_timeout_of_all_sockets(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Idle clients are still served."""
    monkeypatch.chdir(tmp_path)
    method = "import socket; socket.setdefaulttimeout(0.001)"
    Path("client.py").write_text(f"class Store:\n    def connect(self, host, timeout):\n        {method}\n")
    command = [sys.executable, clients.__file__, "socket", "client.py:Store", "{}"]
    connect = b'{"connect": ["n1", 1.0]}\n'
    with subprocess.Popen(command) as process:
        try:
            wait_for(Path("socket").exists)
            with ExitStack() as stack:
                streams = []
                for _ in range(2):
                    connection = stack.enter_context(socket.socket(socket.AF_UNIX))
                    wait_for(lambda connection=connection: not connection.connect_ex("socket"))
                    streams.append(stack.enter_context(connection.makefile("rwb", buffering=0)))
                    streams[-1].write(connect)
                    assert json.loads(streams[-1].readline()) == {"ok": None}
                for _ in range(200):
                    streams[0].write(connect)
                    assert json.loads(streams[0].readline()) == {"ok": None}
                streams[1].write(connect)  # it has been idle for a while
                assert json.loads(streams[1].readline()) == {"ok": None}
        finally:
            process.kill()


def test_not_done_may_name_a_single_error(tmp_path: Path) -> None:
    assert read_outcome(tmp_path, "raise Refused", "Refused") == {"fail": "Refused (client.py:13)"}


def test_a_wrong_call_and_a_terminated_coroutine_are_client_bugs(tmp_path: Path) -> None:
    wrong = read_outcome(tmp_path, "pass", f="write", value=5)
    assert wording(wrong["info"]).startswith(
        snapshot("TypeError (mistake in client.py): Store.write() takes 2 positional arguments")
    )
    session = Session(load_class(f"{tmp_path / 'client.py'}:Store"), {})
    session.handle({"connect": ["n1", 1.0]})
    found = json.loads(session.handle({"f": "contains", "key": "x", "value": 5}))
    assert wording(found["info"]).startswith(snapshot("TypeError (mistake in client.py): "))
    found = json.loads(session.handle({"f": "contains", "key": "x"}))
    assert found == {"info": snapshot("StopIteration (mistake in client.py:19)")}
    session.close()


@pytest.mark.parametrize(
    ("operation", "called_with"),
    [
        ({"f": "write", "key": "x", "value": None}, ["x", None]),
        ({"f": "add", "key": "x", "value": None}, ["x", None]),
        ({"f": "read", "key": "x", "value": None}, ["x"]),
        ({"f": "dequeue", "key": "x", "value": None}, ["x"]),
        ({"f": "cas", "key": "x", "value": [None, 5]}, ["x", None, 5]),
    ],
)
def test_null_is_a_value_that_can_be_written(operation: dict[str, Any], called_with: list[Any]) -> None:
    assert list(arguments(operation).values()) == called_with


class Balance(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b'{"balance": 5}')

    def log_message(self, format: str, *args: Any) -> None:
        pass


@pytest.mark.long
def test_a_result_missing_from_the_response_is_a_description_bug_that_shows_the_response(tmp_path: Path) -> None:
    with HTTPServer(("127.0.0.1", 0), Balance) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        read = 'read: {request: "GET /{key}", result: balanse}'
        description = f"run: ls\nhttp: {{port: {server.server_port}, operations: {{{read}}}}}\n"
        (tmp_path / "mine.yaml").write_text(description)
        *_, kind, options = make_system(str(tmp_path / "mine.yaml")).client_command  # type: ignore[attr-defined]
        session = Session(load_class(kind), json.loads(options))
        try:
            assert json.loads(session.handle({"connect": ["127.0.0.1", 5.0]})) == {"ok": None}
            response = json.loads(session.handle({"f": "read", "key": "x"}))
        finally:
            session.close()
            server.shutdown()
    assert response == {
        "info": snapshot(
            'UnusableResponse (mistake in the description): status 200 for GET /{key}: the response has no `balanse`: {"balance": 5}'
        )
    }


def test_the_line_of_a_client_in_python_is_named_too() -> None:
    class Hasty(Client):
        def open(self, address: str, timeout_seconds: float) -> None:
            pass

        def invoke(self, operation: Operation, request: RequestId) -> Any:
            return [][0]

        def close(self) -> None:
            pass

    outcome = Connections(Hasty, {"n1": "n1:1"}, 1.0).send(
        "n1", Operation(f="read", key="x", value=None), RequestId("p", 1)
    )
    assert outcome.type == "info"
    assert (wording(outcome.error or "")).startswith(snapshot("IndexError (mistake in test_client_errors.py:"))


# The checker

CLIENT_BUG = "IndexError (mistake in client.py:14): list index out of range"


def as_finding(fields: dict[str, Any]) -> Finding:
    return Finding(**{"checker": "linearizable", "sentence": "", **fields})


def operation(f: str, key: str, error: str = "", kind: str = "info", replica: str = "n1") -> list[Event]:
    event: Event = {"process": 1, "f": f, "key": key, "replica": replica}
    end: Event = {**event, "type": kind, "error": error} if error else {**event, "type": "ok"}
    return [{**event, "type": "invoke"}, end]


def fault(f: str, kinds: Sequence[str] = ("invoke", "ok")) -> list[Event]:
    return [{"process": "nemesis", "f": f, "type": kind, "number": 1} for kind in kinds]


WRITTEN = operation("write", "x")
CALM = [*operation("read", "new"), *WRITTEN]


@pytest.mark.parametrize(
    ("history", "reason"),
    [
        (
            [*CALM, *operation("read", "x", CLIENT_BUG)],
            snapshot("client.py:14: IndexError: list index out of range, in 1 read op"),
        ),
        ([*CALM, *operation("read", "x", CLIENT_BUG, "fail")], "client.py:14: IndexError"),
        (
            [*CALM, *operation("read", "x", f"cannot connect: ConnectionError: {CLIENT_BUG}", "fail")],
            "client.py:14: Ind",
        ),
        ([*CALM, *operation("read", "x", "RuntimeError (client.py:9): status 500")], None),
        ([*CALM, *operation("read", "x", "TimeoutError: timed out")], None),
        ([*CALM, *fault("inject"), *operation("read", "x", CLIENT_BUG)], None),
        ([*CALM, *fault("inject"), *fault("heal"), *operation("read", "x", CLIENT_BUG)], None),
        (
            [*CALM, *fault("inject"), *fault("heal"), *operation("read", "x"), *operation("read", "x", CLIENT_BUG)],
            "client.py:14: IndexError",
        ),
        (
            [
                *CALM,
                *fault("inject"),
                *fault("heal"),
                *operation("read", "x", "", "ok", "n2"),
                *operation("read", "x", CLIENT_BUG),
            ],
            None,
        ),
        (
            [*CALM, *fault("inject", ("invoke", "fail")), *operation("read", "x"), *operation("read", "x", CLIENT_BUG)],
            "client.py",
        ),
        (
            [*WRITTEN, *operation("read", "new", "RuntimeError: status 404")],
            snapshot("`read` always fails for a key that has not been written"),
        ),
        (
            [*WRITTEN, *operation("read", "new", "RuntimeError: status 404", "fail")],
            snapshot("`read` always fails for a key"),
        ),
        ([*WRITTEN, *operation("read", "new", "TimeoutError: timed out")], None),
        ([*operation("read", "new", "RuntimeError: exit 1: no primary"), *operation("write", "x", "no primary")], None),
        ([*operation("read", "new"), *operation("read", "other", "RuntimeError: status 404")], None),
        (
            [*operation("enqueue", "q"), *operation("dequeue", "p", "Empty (client.py:9)")],
            snapshot("`dequeue` always fails"),
        ),
    ],
)
def test_errors_without_a_fault_make_a_verdict_doubtful(history: list[Event], reason: str | None) -> None:
    result = ClientErrors().check(history, CheckOptions())
    assert result.verdict == ("valid" if reason is None else "unknown"), result.sentence
    assert reason is None or wording(result.sentence).startswith(reason)


def cut(replica: str, number: int, from_time: int, until: int, fault: str = "partition") -> list[Event]:
    """The events of a fault after which no client reaches the replica, by their times."""
    event: Event = {"process": "nemesis", "fault": fault, "number": number}
    link = {"link": f"client->{replica}", "outcome": "refused", "expected": "refused", "as_expected": True}
    down = {"replica": replica, "state": "down", "as_expected": True}
    evidence = {"effective": True, "measurements": [down if fault == "kill" else link]}
    return [
        {**event, "f": "inject", "type": "invoke", "time": from_time - 1},
        {**event, "f": "inject", "type": "ok", "time": from_time + 2, "applied": from_time, "evidence": evidence},
        {**event, "f": "heal", "type": "invoke", "time": until},
    ]


def request_events(replica: str, called: int, returned: int, kind: str = "ok") -> list[Event]:
    invoke, end = operation("read", "x", "" if kind == "ok" else "TimeoutError", kind, replica)
    return [{**invoke, "time": called}, {**end, "time": returned}]


N1_CUT, N2_KILLED = cut("n1", 1, 10, 20), cut("n2", 2, 10, 20, "kill")


@pytest.mark.parametrize(
    ("faults", "read", "verdict", "note"),
    [
        ([*N1_CUT, *N2_KILLED], request_events("n1", 11, 19), "unknown", None),
        ([*N1_CUT, *N2_KILLED], request_events("n1", 9, 19), "valid", None),
        ([*N1_CUT, *N2_KILLED], request_events("n1", 11, 21), "valid", None),
        ([*N1_CUT, *N2_KILLED], request_events("n1", 11, 19, "info"), "valid", None),
        (
            N1_CUT,
            request_events("n1", 11, 19),
            "valid",
            "at least 1 operations meant for n1 succeeded while that replica was unreachable. ",
        ),
        (
            N2_KILLED,
            request_events("n2", 11, 19),
            "valid",
            "at least 1 operations meant for n2 succeeded while that replica was unreachable. ",
        ),
        (N2_KILLED, request_events("n1", 11, 19), "valid", None),
        (N2_KILLED[:2], request_events("n2", 11, 19), "valid", None),
    ],
    ids=["itself", "called before", "ended after", "no answer", "n1 cut", "n2 down", "another", "never healed"],
)
def test_a_response_while_no_replica_is_reachable_is_attributed_to_the_client(
    faults: list[Event], read: list[Event], verdict: str, note: str | None
) -> None:
    progress: Event = {"process": "harness", "type": "info", "f": "progress", "replicas": ["n1", "n2"], "time": 30}
    history = [{"time": 0, **event} for event in CALM] + sorted([*faults, *read], key=lambda event: event["time"])
    result = ClientErrors().check([*history, progress], CheckOptions())
    assert result.verdict == verdict, result.sentence
    assert verdict == "valid" or "the client produces results itself" in result.sentence
    assert str(*result.statistics.get("note", [None])).startswith(str(note))


@pytest.mark.parametrize(
    ("n1", "n2", "ignored"),
    [
        (400, 400, None),
        (800, 0, "at least 400 operations meant for n2 succeeded without a request to that replica. "),
        (200, 200, None),
    ],
    ids=["both", "always n1", "two in a packet"],
)
def test_operations_without_a_request_to_their_replica_are_noted(n1: int, n2: int, ignored: str | None) -> None:
    history = [*CALM, *operation("read", "x") * 398, *operation("read", "x", replica="n2") * 400]
    result = ClientErrors().check([*history, requests_sent({"n1": n1, "n2": n2})], CheckOptions())
    assert result.verdict == "valid"
    notes = result.statistics.get("note", [])
    assert [note.startswith(str(ignored)) for note in notes] == [True] * (ignored is not None)


@pytest.mark.parametrize(
    ("n2", "replicas", "noted"),
    [
        (
            400,
            ["n1"],
            snapshot("read operations meant for n2 were sent to n1, which hides values that are missing on n2. "),
        ),
        (0, ["n1"], snapshot("at least 400 operations meant for n2 succeeded without a request to that replica. ")),
        (
            0,
            ["n1", "n3"],
            snapshot("read operations meant for n2 were sent to n1, n3, which hides values that are missing on n2. "),
        ),
    ],
    ids=["only reads", "all operations", "several"],
)
def test_one_note_says_which_replicas_a_client_contacts(n2: int, replicas: Sequence[str], noted: str) -> None:
    history = [*CALM, *operation("read", "x", replica="n2") * 400]
    events = [requests_sent({"n1": 400, "n2": n2}), contacted_replicas("read", "n2", replicas)]
    (note,) = ClientErrors().check([*history, *events], CheckOptions()).statistics["note"]
    assert wording(note).startswith(noted)


@pytest.mark.parametrize(
    ("given_up", "ended", "noted"), [(5, 0, True), (4, 0, False), (9, 9, False)], ids=["all", "few", "busy machine"]
)
def test_a_client_that_does_not_keep_its_timeout_is_noted(given_up: int, ended: int, noted: bool) -> None:
    history = [{"time": 0, **event} for event in CALM]
    for error, count, seconds in ((f"TimeoutError: {OVERRUN}", given_up, 3), ("ReadTimeout", ended, 2), ("E", 20, 1)):
        for _ in range(count):
            invoke, end = operation("read", "x", error)
            history += [{**invoke, "time": 0}, {**end, "time": seconds * 10**9}]
    result = ClientErrors().check(history, CheckOptions())
    assert [note.split(".")[0] for note in result.statistics.get("note", [])] == (
        [f"{given_up} operations ran long past `timeout` and were abandoned"] if noted else []
    )


@pytest.mark.parametrize(
    ("model", "results", "doubt"),
    [
        ("register", (None, False, "OK"), "1 operations returned False but still count as successful (write). "),
        ("register", (False, False), None),
        ("write-once", (True, False), None),
    ],
)
def test_a_write_that_returns_false_may_not_have_happened_so_the_system_is_not_blamed(
    model: str, results: Sequence[Any], doubt: str | None
) -> None:
    history = [{**event, "result": result} for result in results for event in operation("write", "x")]
    checkers = [Accusing("linearizable"), ClientErrors()]
    result, client = run_checkers(checkers, history, CheckOptions(model=MODELS[model]()))
    assert client.verdict == "valid"
    assert result.verdict == ("violation" if doubt is None else "unknown")
    assert result.sentence.startswith(doubt or "5 is lost")


def test_every_violation_has_a_question_about_the_client() -> None:
    known = {*ANOMALIES, *OTHER_ANOMALIES}
    assert {anomaly for question in _QUESTIONS for anomaly in question.anomalies.split(", ")} <= known
    assert snapshot("when the system rejected the operation") in wording(
        question_of_client(as_finding({"anomaly": "lost write", "operations": [{"f": "cas"}]}))
    )
    assert snapshot("its status and its error fields?") in wording(
        question_of_client(as_finding({"anomaly": "lost write", "operations": []}))
    )
    assert wording(question_of_client(as_finding({"anomaly": "of another checker"}))).startswith(
        snapshot("does each method return")
    )
    assert not question_of_client(as_finding({"anomaly": "replica crashed"}))


def done(f: str, value: Any, result: Any, call: int) -> dict[str, Any]:
    return {"type": "ok", "f": f, "value": value, "result": result, "call": call, "return": call + 1}


@pytest.mark.parametrize(
    ("operations", "question"),
    [
        (
            [done("write", 5, None, 1), done("read", None, None, 3)],
            "can the client mistake an error response for null? If not: does a write",
        ),
        (
            [done("add", 5, None, 1), done("read", None, 0, 3)],
            "can the client mistake an error response for 0? If not: does a write",
        ),
        ([done("write", 5, None, 1), done("read", None, 4, 3)], "does a write"),
        ([done("read", None, None, 1), done("write", 5, None, 3), done("read", None, 4, 5)], "does a write"),
        (
            [done("cas", [4, 5], True, 1), done("read", None, None, 3)],
            "can the client mistake an error response for null? If not: does a write",
        ),
        (
            [done("cas", [None, 5], True, 1), done("read", None, None, 3)],
            "can the client mistake an error response for null? If not: does `cas`",
        ),
        ([done("cas", [4, 5], True, 1), done("read", None, 4, 3)], "does `cas` return True"),
        ([done("cas", [4, 5], False, 1), done("read", None, 4, 3)], "does a write"),
    ],
)
def test_an_empty_read_first_raises_the_question_of_error_responses(operations: Sequence[Any], question: str) -> None:
    actual = question_of_client(as_finding({"anomaly": "lost write", "operations": operations}))
    assert actual.replace(_REMOVED, "").startswith(question)
    assert (_REMOVED in actual) == question.startswith("can")
    passed = question_of_client(as_finding({"anomaly": "stale read", "operations": operations}), has_passed=True)
    assert passed.startswith("can the client mistake an error response for") == question.startswith("can")
    assert _REMOVED not in passed, "the client check would have detected this cause"
    assert wording(passed).endswith(
        snapshot("does a read request the latest value, or does the system's documentation allow it to be stale?")
    )


def test_causes_excluded_by_the_client_check_are_not_suggested_again() -> None:
    lost, stale, twice = ({"anomaly": anomaly} for anomaly in ("lost write", "stale read", "appended twice"))
    assert snapshot("with a redirect or an error field?") in wording(
        question_of_client(as_finding(lost), has_passed=True)
    )
    assert "transaction" in question_of_client(as_finding(stale))
    for how in ({"has_passed": True}, {"advice": HTTP_ADVICE}):
        assert wording(question_of_client(as_finding(stale), **how)).startswith(
            snapshot("does a read request the latest value,")
        )
    assert snapshot("after an error response from a follower?") in wording(
        question_of_client(as_finding(twice), has_passed=True)
    ), "the client check uses a single replica, so it has no follower"
    assert not question_of_client(as_finding(twice), advice=HTTP_ADVICE), "Rashomon sends nothing twice"
    assert snapshot("never for an error response") in wording(
        question_of_client(as_finding({"anomaly": "cas refused wrongly"}), has_passed=True)
    )
    assert "a status below 300" in question_of_client(as_finding(lost), has_passed=True, advice=HTTP_ADVICE)
    assert wording(question_of_client(as_finding(stale), followers=["n2", "n3"])).startswith(
        snapshot("all lost writes were acknowledged by n2 and n3, not")
    )


class Accusing(Checker):
    question = "?"

    def __init__(self, name: str) -> None:
        self.name = name  # type: ignore[misc]

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        return CheckResult(self.name, "violation", "5 is lost")


@pytest.mark.parametrize(("error", "verdict"), [("CannotSendRequest", "unknown"), ("IndexError", "violation")])
def test_the_system_is_not_blamed_if_a_client_leaves_responses_unread(error: str, verdict: str) -> None:
    history = [*CALM, *operation("read", "x", f"{error} (mistake in client.py:9): no")]
    checkers = [Accusing("linearizable"), Accusing("liveness"), ClientErrors()]
    results = run_checkers(checkers, history, CheckOptions())
    assert [result.verdict for result in results] == [verdict, "violation", "unknown"]
    assert wording(results[0].sentence).startswith(
        snapshot("client.py:9: CannotSendRequest: no") if verdict == "unknown" else "5 is lost"
    )


def test_errors_are_counted_by_kind() -> None:
    history = [
        *operation("read", "x", "RuntimeError (client.py:9): status 500"),
        *operation("read", "x", "RuntimeError (client.py:9): status 503"),
        *operation("read", "x", "RuntimeError (client.py:11): status 500"),
        *operation("write", "x", "no answer within 2 s"),
        *operation("write", "x", "cannot connect: ConnectionError: TimeoutError: timed\n out"),
        *operation("write", "x", "NotDone: cannot connect: TimeoutError: timed out", "fail"),
        *operation("cas", "x", "NotDone: status 421", "fail"),
        *fault("inject"),
    ]
    assert [(error.count, error.f, error.text) for error in count_errors(history)] == [
        (2, "read", snapshot("RuntimeError (client.py:9): status 500")),
        (2, "write", snapshot("cannot connect: TimeoutError: timed out")),
        (1, "read", snapshot("RuntimeError (client.py:11): status 500")),
        (1, "write", snapshot("no answer within 2 s")),
        (1, "cas", "status 421"),
    ]


# The check of a client, which decides whether runs may begin


READS = {"ok": 30, "fail": 0, "info": 0}


DOUBT = {
    "checker": "client",
    "verdict": "unknown",
    "sentence": "client.py:9: KeyError",
    "findings": [],
    "statistics": {},
}


def checked(text: str = "", is_client_bug: bool = False, **changes: Any) -> dict[str, Any]:
    """The results of a check in which no write succeeded if there is a text of its error."""
    writes = {"ok": 0, "fail": 0, "info": 30} if text else {"ok": 30, "fail": 0, "info": 0}
    name, place = re.match(r"(?:cannot connect: )?(\w*)(?: \((.*?)\))?", text).groups("")
    error = {
        "f": "write",
        "error": name,
        "place": place,
        "text": text,
        "is_mistake": is_client_bug,
        "count": 30,
    }
    sentence = f"`write` has never succeeded: {text}"
    unusable = {**DOUBT, "sentence": sentence, "statistics": {"unusable": "write", "doubt": sentence}}
    return {
        "verdict": "unknown" if text else "valid",
        "as_expected": not text,
        "expect": "valid",
        "reason": "its reason",
        "headline": None,
        "interrupted": False,
        "system": {"name": "mine.yaml"},
        "checks": [unusable] if text else [],
        "findings_total": 0,
        "notes": [],
        "operations": {**writes, "ok": writes["ok"] + 30, "by_function": {"write": writes, "read": READS}},
        "client_errors": [error] if text else [],
        **changes,
    }


def found(checker: str, anomaly: str = "failed write seen", **operation: Any) -> dict[str, Any]:
    """The results of a check with one finding."""
    finding = {"anomaly": anomaly, "sentence": "5 was seen", "operations": [{"f": "write", **operation}]}
    check = {"checker": checker, "verdict": "violation", "sentence": "", "findings": [finding], "statistics": {}}
    return checked(verdict="violation", as_expected=False, checks=[check], findings_total=1, cluster="local", case="")


def rejected(workload: str, f: str, problem: str) -> RunResult:
    """The result of a check in which an operation did not fit the model."""
    check = CheckResult("linearizable", "unknown", "", rejected=RejectedOperation(f, problem))
    return replace(parse_results(Path(), checked(workload={"name": workload})), checks=[check])


def stuck(text: str, outcome: str = "info") -> dict[str, Any]:
    """The results of a check after which no operation succeeded any more, but ended with this error."""
    writes = {"ok": 30, "fail": 0, "info": 0, outcome: 30}
    client_errors = checked(text)["client_errors"]
    operations = {**writes, "by_function": {"write": writes}}
    return {**found("liveness", "no progress"), "client_errors": client_errors, "operations": operations}


OPERATIONS = 'read: {request: "GET /{key}", result: ""}, write: {request: "PUT /{key}/{value}"}'


@pytest.mark.parametrize(
    ("result", "code", "names", "output"),
    first_is_fast(
        [
            (checked(), 0, [], snapshot("The client of mine passed its check")),
            (
                checked("KeyError (client.py:9): 'balanse'", True),
                3,
                [],
                snapshot("`write` has never succeeded: KeyError (client.py:9): 'ba"),
            ),
            (
                checked("RuntimeError: status 405"),
                3,
                [],
                snapshot("`write` has never succeeded: RuntimeError: status 405"),
            ),
            (checked("RuntimeError: status 503"), 0, [], snapshot("unknown (expected: valid): its reason")),
            (checked("TimeoutError: timed out"), 0, [], snapshot("unknown (expected: valid): its reason")),
            (checked(checks=[DOUBT]), 0, ["mine"], snapshot("the client failed its check: client.py:9: KeyError")),
            (
                {**checked(), "client_errors": checked(f"Timeout: {TOO_EARLY} 1 s", True)["client_errors"]},
                0,
                ["mine"],
                snapshot(
                    "the client failed its check: write: Timeout: though `timeout` is 1 s, which is given in seconds"
                ),
            ),
            (
                rejected("register", "cas", "a cas returns true, not 1"),
                0,
                ["mine"],
                snapshot(
                    "the client failed its check: a method returned a result of the wrong type: a cas returns true, not 1"
                ),
            ),
            (
                rejected("counter", "read", "a read of a counter returns"),
                0,
                ["mine"],
                snapshot("a read of a counter returns. If the service is a set, add `workloads: set` to a campaign"),
            ),
            (found("linearizable", type="ok"), 0, ["mine"], snapshot("check the client first")),
            (
                found("linearizable", type="fail", error="Late: 504"),
                0,
                ["mine"],
                snapshot("had no effect after `Late: 504`,"),
            ),
            (found("liveness", type="ok"), 0, [], snapshot("violation (expected: valid): 1 finding")),
            (
                stuck(f"ConnectionError: {ENDED}"),
                0,
                ["mine"],
                snapshot("its check: its process exited, for example through `os._exit` or a crash in a"),
            ),
            (stuck("BrokenPipeError: [Errno 32] Broken pipe"), 0, ["mine"], snapshot("`close` end the connection,")),
            (
                stuck("BrokenPipeError: [Errno 32] Broken pipe", "fail"),
                0,
                ["mine"],
                snapshot("remove this error from `not_done`,"),
            ),
            (stuck("TimeoutError: timed out"), 0, [], snapshot("violation (expected: valid): 1 finding")),
            (stuck("ConnectionRefusedError: n1"), 0, [], snapshot("violation (expected: valid): 1 finding")),
        ]
    ),
)
def test_a_client_that_cannot_run_an_operation_starts_no_run_and_is_blamed_only_for_its_own_bugs(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    result: dict[str, Any] | RunResult,
    code: int,
    names: list[str],
    output: str,
) -> None:
    parsed = result if isinstance(result, RunResult) else parse_results(tmp_path, result)

    monkeypatch.setattr(check_client, "run_with_progress", lambda *_, **more: (parsed, tmp_path))
    monkeypatch.setattr(checked_clients, "state_directory", lambda: tmp_path)
    (tmp_path / "mine.yaml").write_text(f"run: ls\nhttp: {{port: 80, operations: {{{OPERATIONS}}}}}\n")
    (tmp_path / "campaign.yaml").write_text("systems: mine.yaml\ncluster: simulated\n")  # which gets the thorough check
    cases = load_campaign(tmp_path / "campaign.yaml")
    exit_code, bugs = check_client.check_new_clients(console(), cases, tmp_path, threading.Event())
    assert (exit_code, [Path(system).stem for system in bugs]) == (code, names)
    assert output in wording(" ".join(capsys.readouterr().out.split()))
    has_passed = checked_clients.has_passed(cases[0].system.name, in_virtual_time=True)
    assert has_passed == (parsed.verdict == "valid" and not names and not code)


def test_a_bug_found_by_the_client_check_is_reported_immediately_until_the_files_change(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    results = [checked(checks=[DOUBT])]
    calls: list[str] = []

    def run_case(out: Console, case: Any, directory: Path, interrupt: threading.Event, title: str) -> Any:
        calls.append(title)
        return parse_results(directory, results[-1]), directory

    def check_before_run(campaign: str = "systems: mine.yaml\n") -> tuple[int, list[str]]:
        """How many checks were made before a run of the campaign, and the names of the clients that have failed."""
        (tmp_path / "campaign.yaml").write_text(campaign)
        calls.clear()
        cases = load_campaign(tmp_path / "campaign.yaml")
        _, failed = check_client.check_new_clients(console(), cases, tmp_path, threading.Event())
        return len(calls), [Path(system).stem for system in failed]

    monkeypatch.setattr(check_client, "run_with_progress", run_case)
    monkeypatch.setattr(checked_clients, "state_directory", lambda: tmp_path)
    mine = tmp_path / "mine.yaml"
    mine.write_text(f"run: ls\nhttp: {{port: 80, operations: {{{OPERATIONS}}}}}\n")
    assert check_client.PrintedClientCheck(console(), tmp_path, threading.Event()).check(str(mine)).exit_code == 1
    assert check_before_run() == (0, ["mine"])
    output = capsys.readouterr().out
    assert snapshot("the client of mine failed its check: client.py:9: KeyError") in wording(output)
    assert f"To repeat it: rashomon check-client {mine}" in output
    assert check_before_run("systems: mine.yaml\nworkloads: {register: {cas: 0}}\n") == (1, ["mine"]), (
        "not the same check"
    )
    mine.write_text(f"{mine.read_text()}# fixed\n")
    results.append(checked(verdict="valid", operations=checked()["operations"]))
    assert check_before_run() == (1, [])
    assert check_before_run() == (0, [])


def failed_start(exit_code: int) -> RunFailed:
    failure = RunFailed("n1 crashed")
    failure.__cause__ = ClusterError("n1 crashed", exit_code=exit_code)
    return failure


@pytest.mark.slow
@pytest.mark.parametrize(
    ("result", "is_reported"),
    [
        (RunFailed("n1 crashed: no peers"), True),
        (failed_start(1), True),
        (failed_start(126), False),
        (checked("RuntimeError: status 503"), True),
        (checked("TimeoutError: timed out"), True),
        (checked("RuntimeError: status 400: invalid key"), False),
        (checked("KeyError (client.py:9): 'balanse'", True), False),
        (checked(), False),
    ],
)
def test_the_client_check_says_that_it_uses_a_single_replica(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    result: RunFailed | dict[str, Any],
    is_reported: bool,
) -> None:
    outcome = result if isinstance(result, RunFailed) else parse_results(tmp_path, result)
    monkeypatch.setattr(check_client, "run_with_progress", lambda *_, **more: (outcome, tmp_path))
    monkeypatch.setattr(checked_clients, "state_directory", lambda: tmp_path)
    (tmp_path / "mine.yaml").write_text(f"run: ls\nhttp: {{port: 80, operations: {{{OPERATIONS}}}}}\n")
    check_client.PrintedClientCheck(console(), tmp_path, threading.Event()).check(str(tmp_path / "mine.yaml"))
    output = " ".join(capsys.readouterr().out.split())
    assert ("starts a single replica, with $COUNT = 1" in output) == is_reported
    assert ("Keys contain dots" in output) == ("status 400" in str(result))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("system", "has_question"),
    [("/home/me/mine.yaml", True), (str(BUILTIN_SYSTEMS_DIRECTORY / "etcd.yaml"), False), ("raft", False)],
)
def test_a_violation_ends_with_a_question_about_the_users_own_client(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], system: str, has_question: bool
) -> None:
    result = {**found("linearizable", "stale read", type="ok"), "system": {"name": system}}
    question = "If the client is untested, check it first: does every read request the latest value from the replica"
    (tmp_path / "results.json").write_text(json.dumps(result), "utf-8")
    path, summary = make_report(tmp_path)
    assert (question in path.read_text("utf-8")) == has_question
    print_verdict(console(), parse_results(Path("nowhere"), {**result, "question": summary.question}))
    assert (question in " ".join(capsys.readouterr().out.split())) == has_question


def without_success(text: str, while_connecting: bool = False) -> dict[str, Any]:
    """The results of a check in which every operation ended with this error."""
    result, writes = checked(text), {"ok": 0, "fail": 5, "info": 0}
    result["client_errors"][0]["while_connecting"] = while_connecting
    return {**result, "checks": [], "operations": {**writes, "by_function": {"write": writes}}}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("result", "hint", "timeouts"),
    [
        (
            without_success("cannot connect: TimeoutError: timed out", True),
            "`connect` did not finish within 2 s",
            [2],
        ),
        (without_success("cannot connect: Denied: wrong password", True), "check the port and the credentials", [2]),
        (without_success("RuntimeError: status 503"), "more time to elect a leader", [2]),
    ],
)
def test_a_check_without_a_single_success_stops_the_run(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    result: dict[str, Any],
    hint: str,
    timeouts: list[float],
) -> None:
    tried = []

    def run_case(out: Console, case: Any, results: Path, interrupt: threading.Event, title: str) -> Any:
        tried.append(case.clients.timeout_seconds)
        return parse_results(results, result), results

    monkeypatch.setattr(check_client, "run_with_progress", run_case)
    monkeypatch.setattr(checked_clients, "state_directory", lambda: tmp_path)
    (tmp_path / "mine.yaml").write_text(f"run: ls\nhttp: {{port: 80, operations: {{{OPERATIONS}}}}}\n")
    (tmp_path / "campaign.yaml").write_text("systems: mine.yaml\n")
    assert campaign_command.run_campaign(load_campaign(tmp_path / "campaign.yaml"), tmp_path, threading.Event()) == 3
    output = " ".join(capsys.readouterr().out.split())
    assert f"none of its 5 operations succeeded: {result['client_errors'][0]['text']}" in output
    assert hint in output and snapshot("The campaign was not started") in wording(output)
    assert "$COUNT" not in output
    assert tried == timeouts
    if "`connect`" in hint:
        tried.clear()
        check = check_client.PrintedClientCheck(console(), tmp_path, threading.Event())
        check.check(str(tmp_path / "mine.yaml"), timeout_seconds=2)
        assert tried == [1, 2], "the thorough check is repeated with the campaign's timeout"


def guarded(statement: str, clause: str) -> str:
    """Return the body of a method that reports the exceptions caught by `clause` as a rejected operation."""
    return f"try:\n            {statement}\n        {clause}:\n            raise Refused('no')"


@pytest.mark.parametrize(
    ("read", "not_done", "outcome", "text"),
    [
        (guarded("[][0]", "except Exception"), "Refused", "info", snapshot("IndexError (mistake in client.py:14)")),
        (guarded("[][0]", "except"), "Refused", "info", snapshot("IndexError (mistake in client.py:14)")),
        (guarded("assert key == 5", "except Exception"), "Refused", "info", snapshot("Refused (client.py:16): no")),
        (guarded("{}['value']", "except KeyError"), "Refused", "fail", snapshot("Refused (client.py:16): no")),
        (guarded("library.look(key)", "except Exception"), "Refused", "fail", snapshot("Refused (client.py:16): no")),
        (
            guarded("raise ConnectionRefusedError", "except Exception"),
            "Refused",
            "fail",
            snapshot("Refused (client.py:16): no"),
        ),
        ("assert key == 5", "Exception", "info", "AssertionError (client.py:13)"),
        ("assert key == 5", "AssertionError", "fail", "AssertionError (client.py:13)"),
    ],
)
def test_a_catch_all_does_not_turn_a_client_bug_into_a_rejection(
    tmp_path: Path, read: str, not_done: str, outcome: str, text: str
) -> None:
    assert wording(read_outcome(tmp_path, read, not_done).get(outcome, "")).startswith(text)


def test_the_summary_has_the_text_of_errors(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    texts = ["OperationalError (client.py:7): gone away", *["OperationalError (client.py:7): deadlock"] * 2]
    texts.append("cannot connect: TimeoutError: timed out")
    errors = count_errors({"type": "info", "process": 0, "f": "write", "error": text} for text in texts)
    print_verdict(
        console(), parse_results(tmp_path, checked(client_errors=[error.as_json() for error in errors])), verbose=True
    )
    output = " ".join(capsys.readouterr().out.split())
    assert snapshot("3 OperationalError (client.py:7): deadlock; 1 cannot connect: TimeoutError: timed out") in wording(
        output
    )


def test_a_system_that_ignores_the_expected_value_does_not_fail_the_check_of_its_client() -> None:
    result = found("linearizable", "value from nowhere", f="cas", type="ok")
    assert client_diagnosis.describe_client_bug(parse_results(Path(), result))
    result["checks"][0]["findings"][0]["sentence"] = f"nobody ever wrote 9: {IGNORED_ON_MISSING_KEY}"
    assert client_diagnosis.describe_client_bug(parse_results(Path(), result)) is None


def test_a_lost_transaction_raises_no_question_about_the_isolation_level() -> None:
    operations = [{"f": "transaction", "type": "ok"}]
    assert "isolation" in question_of_client(as_finding({"anomaly": "write skew", "operations": operations}))
    assert snapshot("COMMIT has succeeded") in wording(
        question_of_client(as_finding({"anomaly": "lost write", "operations": operations}))
    )


def test_the_summary_of_a_violation_says_which_level_was_demanded(
    capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    result = found("isolation", "write skew")
    result["checks"][0]["statistics"]["demand"] = "required: serializable, because the campaign says so"
    print_verdict(console(), parse_results(tmp_path, result), verbose=True)
    assert snapshot("required: serializable, because the campaign says so") in wording(capsys.readouterr().out)


def test_state_that_clients_share_keeps_a_run_from_passing() -> None:
    result = ClientErrors().check([shared_state(["`VALUES` in client.py"])], CheckOptions())
    assert (result.verdict, "`VALUES` in client.py" in result.sentence) == ("unknown", True)
    assert "doubt" not in result.statistics  # a violation still counts
