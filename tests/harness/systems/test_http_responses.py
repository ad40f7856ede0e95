"""A description can say how its store refuses, reports a missing key, and stores values."""

from __future__ import annotations

import json

import pytest
import yaml
from inline_snapshot import snapshot

from rashomon.checking.history.operation_errors import OperationError
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.systems.description import Description
from rashomon.harness.systems.executables.http_requests import UserRequests
from rashomon.harness.systems.external_client import OperationFormat
from tests.support.http_service import described, exchange, service, session_of
from tests.support.snapshots import wording

ENVELOPE = """
refused: [{body: {error: not leader}}]
not_done: [409]
operations:
  write: {request: "PUT /kv/{key}", body: "{value}", acknowledged: [{body: {ok: true}}]}
  read: {request: "GET /kv/{key}", result: "{key}", missing: [{body: {ok: true, "{key}": null}}, {status: 500, text: no such}]}
"""


def send(directory, http, f, status, body, value=None):
    """Return the outcome of an operation that gets this response, and the body of its request."""
    with (
        service(lambda request: request.respond(status, body)) as server,
        session_of(described(directory, http, server.server_port)) as session,
    ):
        return exchange(session, {"f": f, "key": "k5.0", "value": value}), server.requests[0][2]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("f", "status", "body", "expected"),
    [
        ("write", 200, {"ok": True}, {"ok": None}),
        ("write", 200, {"ok": True, "error": "not leader"}, "refused"),
        ("write", 200, {"ok": False, "error": "no quorum"}, "refused"),
        ("write", 409, {"error": "not leader"}, "fail"),
        ("read", 200, {"ok": True, "k5.0": 7}, {"ok": 7}),
        ("read", 200, {"ok": True}, {"ok": None}),
        ("read", 500, b"no such key", {"ok": None}),
        ("read", 500, b"disk on fire", "info"),
        ("read", 503, {"ok": True}, "info"),
        ("read", 200, {"ok": True, "error": "not leader"}, "refused"),
    ],
)
def test_the_body_decides_the_outcome(tmp_path, f, status, body, expected):
    outcome, _ = send(tmp_path, ENVELOPE, f, status, body, 5 if f == "write" else None)
    if "ok" not in outcome:
        ((kind, error),) = outcome.items()
        outcome = "refused" if kind == "info" and OperationError.parse(error).is_listed_refusal else kind
    assert outcome == expected


@pytest.mark.slow
@pytest.mark.parametrize("value", [5, "5", "text", "", 2.5, [1, "2"], '"quoted"'])
def test_every_value_comes_back_from_a_store_of_strings(tmp_path, value):
    http = """
        values: strings
        operations:
          write: {request: "PUT /{key}", body: {value: "{value}"}}
          read: {request: "GET /{key}", result: value}
    """
    stored = json.loads(send(tmp_path, http, "write", 200, b"", value)[1])
    assert isinstance(stored["value"], str)
    assert send(tmp_path, http, "read", 200, stored)[0] == {"ok": value}


@pytest.mark.slow
def test_a_value_within_a_longer_string(tmp_path):
    http = """
        operations:
          write: {request: POST /, body: "SET {key} {value}", headers: {Content-Type: text/plain}}
          read: {request: "GET /{key}", result: "", result_text: "{key} = {value}"}
          append: {request: "POST /{key}/{value}", body: {query: "{ kv {value} }"}}
    """
    assert send(tmp_path, http, "write", 200, b"", 5)[1] == "SET k5.0 5"
    assert send(tmp_path, http, "append", 200, b"", 5)[1] == '{"query": "{ kv {value} }"}'
    assert send(tmp_path, http, "read", 200, b"k5.0 = 5\n")[0] == {"ok": 5}
    error = OperationError.parse(send(tmp_path, http, "read", 200, b"try again")[0]["info"])
    assert error.is_mistake and snapshot("has a result that is not like `{key} = {value}`: try again") in wording(
        error.message
    )


@pytest.mark.slow
def test_each_replica_can_have_a_port(tmp_path):
    system = described(tmp_path, ENVELOPE, [8001, 8002])
    options = json.loads(system.client_command[-1])
    assert [UserRequests(options, replica).connection.port for replica in ("n1", "n2")] == [8001, 8002]
    assert parse_campaign({"systems": str(system.path)}, tmp_path / "test.yaml")[0].replicas == 2
    with pytest.raises(BadInput, match="lists only 2 of 3 replicas"):
        parse_campaign({"systems": str(system.path), "replicas": 3}, tmp_path / "test.yaml")


@pytest.mark.parametrize(
    ("leader_role", "reported", "other", "name"),
    [
        (True, True, False, "leader"),
        ("true", True, False, "true"),
        ("True", True, False, "True"),
        ("$ME:7000", "n2:7000", "n1:7000", "leader"),
        ([10, 20], 20, None, "leader"),
        ("primary", "primary", "Primary", "primary"),
    ],
)
def test_a_role_can_be_a_boolean_or_the_own_name(leader_role, reported, other, name):
    description = Description(run="ls", client="a.py:A", leader_role=leader_role)
    assert description.role_of("n2", reported) == description.leader_name == name
    assert description.role_of("n2", other) != name


LEARNED = """
learned: true
operations:
  write: {request: "PUT /{key}", body: "{value}", acknowledged: [{like: {ok: true}}], refused: [{body: {ok: false}}]}
  read: {request: "GET /{key}", result: v, acknowledged: [{like: {v: <value>}}], missing: [{status: 404, like: "no {key}"}]}
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("f", "status", "body", "expected"),
    [
        ("write", 200, {"ok": True}, ("ok", None, None)),
        ("write", 200, {"ok": False, "why": "no"}, ("info", None, None)),
        ("write", 200, {"ok": True, "queued": True}, ("ok", None, "acknowledged")),
        ("write", 404, b"", ("info", None, None)),
        ("read", 200, {"v": 7}, ("ok", 7, None)),
        ("read", 200, {"v": 7, "from": "disk"}, ("ok", 7, "acknowledged")),
        ("read", 200, {"v": "no leader"}, ("ok", "no leader", "missing")),
        ("read", 200, {}, ("ok", None, "missing")),
        ("read", 404, b"no k5.0\n", ("ok", None, None)),
        ("read", 404, b"no leader", ("ok", None, "missing")),
        ("read", 500, b"no k5.0", ("info", None, None)),
    ],
)
def test_a_learned_description_marks_a_response_of_a_new_form(tmp_path, f, status, body, expected):
    def outcome_with(http):
        outcome = OperationFormat("", "").outcome({"f": f}, send(tmp_path, http, f, status, body, 5)[0])
        return outcome, getattr(outcome, "response", {})

    outcome, new = outcome_with(LEARNED)
    assert (outcome.type, outcome.result, new.get("read_as")) == expected
    if new:
        assert outcome_with(LEARNED.replace("learned: true", ""))[0].type == "info"
        for name, kind in ((new["read_as"], "ok"), ("refused", "info")):
            http = yaml.safe_load(LEARNED)
            http["operations"][f].setdefault(name, []).append({"status": status, "like": new["like"]})
            outcome, still_new = outcome_with(yaml.safe_dump(http))
            assert (outcome.type, still_new) == (kind, {})


@pytest.mark.slow
def test_a_status_in_results_is_no_refusal_by_itself(tmp_path):
    http = """
        refused: [{status: 404}, {text: not leader}]
        operations: {read: {request: "GET /{key}", result: "", results: {404: null}}}
    """
    assert send(tmp_path, http, "read", 404, b"")[0] == {"ok": None}
    assert "info" in send(tmp_path, http, "read", 404, b"not leader")[0]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("acknowledgment", "refused_read", "f", "body", "read_as"),
    [
        ("done", "Oops: EOF", "write", b"Oops: locked", None),
        ("done", "Oops: EOF", "read", b"Oops: locked", None),
        ("done", "Oops: EOF", "read", b"Oops: no rows on disk", "missing"),
        ("done", "Oops: EOF", "write", b"Oops: done, but only here", "acknowledged"),
        ("done", "Oops: EOF", "write", b"Note: queued", "acknowledged"),
        ("done", "busy", "write", b"Oops: queued", "acknowledged"),
        ("Oops: done", "Oops: EOF", "write", b"Oops: queued", "acknowledged"),
    ],
)
def test_a_label_that_only_failed_reads_have_marks_an_error(tmp_path, acknowledgment, refused_read, f, body, read_as):
    write = {"request": "PUT /{key}", "body": "{value}", "acknowledged": [{"like": acknowledgment}]}
    texts = {"acknowledged": "<value>", "missing": "Oops: no rows", "refused": refused_read}
    lists = {name: [{"status": 200, "like": text}] for name, text in texts.items()}
    read = {"request": "GET /{key}", "result": "", **lists}
    http = yaml.safe_dump({"learned": True, "operations": {"write": write, "read": read}})
    outcome = OperationFormat("", "").outcome({"f": f}, send(tmp_path, http, f, 200, body, 5)[0])
    assert outcome.type == ("ok" if read_as else "info")
    assert getattr(outcome, "response", {}).get("read_as") == read_as
