"""Arguments, results and exceptions survive a call in the runner, and malformed replies are rejected."""

from __future__ import annotations

import errno
import io
import json
import math
import os
import pickle
import sys
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace

import numpy
import pytest

import rashomon
from rashomon import BadInput, CampaignResults, CheckResult, Finding, MissingAbility, RunFailed
from rashomon.api.campaigns import load_cases, make_overrides
from rashomon.checking.checkers.text.maelstrom_gaps import MaelstromGap
from rashomon.common.errors import ServersDidNotStart
from rashomon.common.yaml_document import DocumentError
from rashomon.faults.cluster import ClusterError
from rashomon.harness.runner.calls import call
from rashomon.harness.runner.codec import Codec, MalformedData
from rashomon.harness.runner.invocation import decode_outcome, encode_call, execute_call
from rashomon.harness.runner.messages import MessageKind, send
from rashomon.harness.spec.run import RunSpec


@dataclass(frozen=True)
class Box:
    content: object


def pack(content: object) -> Box:
    return Box(content)


def call_here(function, *arguments):
    return decode_outcome(function, execute_call(encode_call(function, arguments)))


def transfer(annotation, value):
    return Codec(annotation).decode(Codec(annotation).encode(value))


@pytest.mark.parametrize(
    "value",
    [
        [None, True, 2**80, 1.0, math.inf, math.nan, "a\n\udcff"],
        {1: (2, [3]), (4,): {5}, None: frozenset([6])},
        {"path": "not a tag"},
        [b"\xff", Path("a/b"), Counter("aab"), Box(Box(1))],
    ],
)
def test_values_keep_their_types(value):
    assert repr(call_here(pack, value)) == repr(Box(value))


def test_undeclared_classes_arrive_as_declared_classes_or_plain_data():
    class OwnFinding(Finding):
        pass

    assert transfer(Finding, OwnFinding("own", "loss", "lost")) == Finding("own", "loss", "lost")
    assert transfer(Finding, [Box(1), numpy.int64(2), range(3)]) == [{"content": 1}, 2, "range(0, 3)"]


def test_fields_that_are_not_stored_arrive_too():
    gap = next(iter(MaelstromGap))
    operation = rashomon.HistoryOperation(0, "read", "x", None, 1, "ok", 1, 2, "n1", 0, 0, 1)
    finding = Finding("own", "loss", "lost", maelstrom_gap=gap)
    result = CheckResult("own", "violation", "lost", [finding], linearization={"x": [operation]})
    received = transfer(CheckResult, result)
    assert repr(received) == repr(result)
    assert received.findings[0].maelstrom_gap is gap


@pytest.mark.slow
@pytest.mark.parametrize("campaign", ["quickstart", "gallery"])
def test_cases_arrive_unchanged(campaign, tmp_path):
    cases, _ = load_cases(campaign, tmp_path, make_overrides(), None, tmp_path)
    received = transfer(list[RunSpec], cases)
    assert received == cases
    assert [case.clients.model_fields_set for case in received] == [case.clients.model_fields_set for case in cases]


@pytest.mark.long
def test_results_arrive_unchanged(tmp_path):
    results = rashomon.run("quickstart", cluster="simulated", seed=1, results=tmp_path)
    assert any(run.findings for run in results.runs)
    assert any(run.injections for run in results.runs)
    received = transfer(CampaignResults, results)
    assert [vars(run) for run in received.runs] == [vars(run) for run in results.runs]


ERRORS = [
    (BadInput("wrong"), BadInput),
    (MissingAbility("no strace"), MissingAbility),
    (RunFailed("failed"), RunFailed),
    (ClusterError("down"), ClusterError),
    (ServersDidNotStart("late"), RunFailed),
    (DocumentError(Path("a.yaml"), 7, "wrong"), BadInput),
    (FileNotFoundError(errno.ENOENT, "missing", "a.yaml"), FileNotFoundError),
    (KeyboardInterrupt(), KeyboardInterrupt),
    (SystemExit(3), SystemExit),
    (KeyError("key"), KeyError),
    (json.JSONDecodeError("wrong", "", 0), ValueError),
]


def fail(index: int) -> None:
    error, _ = ERRORS[index]
    raise error


@pytest.mark.parametrize("index", range(len(ERRORS)))
def test_exceptions_keep_their_public_class_and_message(index):
    error, expected_class = ERRORS[index]
    with pytest.raises(expected_class) as caught:
        call_here(fail, index)
    assert caught.type is expected_class
    assert str(caught.value) == str(error)
    assert getattr(caught.value, "code", None) == getattr(error, "code", None)


def test_a_bug_shows_its_traceback_in_the_runner():
    with pytest.raises(IndexError) as caught:
        call_here(fail, len(ERRORS))
    assert "in fail" in caught.value.__notes__[0]


def with_result(data):
    return json.dumps({"dict": [["result", data]]}).encode()


def with_content(data):
    return with_result({"record": [f"{__name__}.Box", {"content": data}]})


def with_error(name, arguments):
    return Codec().encode({"error": name, "arguments": arguments, "traceback": ""})


MALFORMED = {
    "pickle": pickle.dumps((Box(1), None)),
    "truncated": with_content(1)[:-1],
    "too deep": b"[" * 100_000,
    "no outcome": b"[]",
    "wrong result": with_result(1),
    "missing field": with_result({"record": [f"{__name__}.Box", {}]}),
    "extra field": with_result({"record": [f"{__name__}.Box", {"content": 1, "__dict__": {"dict": []}}]}),
    "unimported module": with_content({"record": ["this.Class", {}]}),
    "function": with_content({"record": ["builtins.print", {"end": "called"}]}),
    "undeclared enum": with_content({"enum": ["signal.Signals", "SIGINT"]}),
    "no tag": with_content({}),
    "unknown tag": with_content({"print": ["called"]}),
    "wrong content": with_content({"path": 1}),
    "bad base64": with_content({"bytes": "?"}),
    "unhashable key": with_content({"dict": [[[], 1]]}),
    "unknown exception": with_error("print", ["called"]),
    "wrong arguments": with_error("OSError", [errno.EAGAIN, "busy", 0.5]),
}


@pytest.mark.parametrize("name", MALFORMED)
def test_a_malformed_outcome_is_rejected_without_effects(name, capsys):
    with pytest.raises(MalformedData):
        decode_outcome(pack, MALFORMED[name])
    assert "this" not in sys.modules
    assert capsys.readouterr().out == ""


def message(kind, content=b""):
    stream = io.BytesIO()
    send(stream, kind, content)
    return stream.getvalue()


@pytest.fixture
def call_with_reply(tmp_path, monkeypatch):
    """Makes a call through a `docker` command that prints a given reply."""
    docker = tmp_path / "docker"
    docker.write_text('#!/bin/sh\nexec cat "$0.reply"\n')
    docker.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)

    def call_with(reply):
        (tmp_path / "docker.reply").write_bytes(message(MessageKind.STARTED) + reply)
        return call(SimpleNamespace(name="fake", mounts={}, start=lambda: None), pack, 1)

    return call_with


def test_output_and_the_result_are_relayed(call_with_reply, capfd):
    output = message(MessageKind.STDOUT, b"out") + message(MessageKind.STDERR, b"err")
    assert call_with_reply(output + message(MessageKind.OUTCOME, with_content(1))) == Box(1)
    assert capfd.readouterr() == ("out", "err")


@pytest.mark.parametrize(
    ("reply", "problem"),
    [
        (b"", "it was stopped"),
        (b"OCI runtime exec failed", "it was stopped"),
        (bytes([MessageKind.OUTCOME, 255, 255, 255, 255]), "it was stopped"),
        (message(MessageKind.OUTCOME, b"null")[:-1], "it was stopped"),
        (message(MessageKind.ENDED, b"nine"), "it was stopped"),
        (message(MessageKind.ENDED, b"-9"), "exit code -9"),
        (message(MessageKind.OUTCOME, b"null"), "sent a malformed reply"),
    ],
)
def test_a_broken_reply_fails_the_call(call_with_reply, reply, problem):
    with pytest.raises(ClusterError, match=problem):
        call_with_reply(reply)
