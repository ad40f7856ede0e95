"""A description can say how its store refuses, reports a missing key, and stores values."""

from __future__ import annotations

import json

import pytest
from inline_snapshot import snapshot

from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.errors import BadInput
from rashomon.harness.history.operation_errors import OperationError
from rashomon.harness.systems.description import Description
from rashomon.harness.systems.executables.http_requests import UserRequests
from rashomon.harness.systems.http.observed import (
    ObservedResponse,
    distinguishing_pattern,
    pattern_of_missing_key,
    strict_pattern,
)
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


def responses(*bodies, first=1):
    return [ObservedResponse(f"n{number}", "k", 200, body) for number, body in enumerate(bodies, first)]


@pytest.mark.parametrize(
    ("refusals", "successes", "pattern"),
    [
        ([{"ok": False, "term": 3}], [{"ok": True, "term": 4}], {"body": {"ok": False}}),
        ([{"node": 2, "code": 1}], [{"node": 1, "code": 0}], {"body": {"code": 1}}),
        (["n2 is not the leader", "n3 is not the leader"], [""], {"text": "is not the leader"}),
        ([{"redirect": "n1:80"}], [{}], {"text": '"redirect"'}),
        ([{"index": -1}, {"index": -1}], [{"index": 7}], {"body": {"index": -1}}),
        ([{"ok": True, "node": 3}], [{"ok": True, "node": 1}, {"ok": True, "node": 2}], None),
        ([{"ok": True, "node": 2}], [{"ok": True, "node": 1}], None),
        (["stored on n2", "stored on n3"], ["stored on n1"], None),
    ],
)
def test_a_refusal_differs_in_more_than_the_name_of_its_replica(refusals, successes, pattern):
    assert distinguishing_pattern(responses(*refusals, first=5), responses(*successes)) == pattern


def test_a_strict_pattern_leaves_out_what_a_failover_changes():
    body = {"ok": True, "error": "", "term": 1, "leader": "alpha", "message": "stored at index 5"}
    assert strict_pattern(responses(body)) == {"body": {"ok": True, "error": ""}, "text": "stored at index"}


@pytest.mark.parametrize("missing", [{}, {"value": ""}, {"ok": True}])
@pytest.mark.parametrize("status", [200, 503])
def test_an_error_is_not_taken_for_a_missing_key(missing, status):
    pattern = pattern_of_missing_key(responses(missing), "value")
    assert responses(missing)[0].matches(pattern)
    assert not ObservedResponse("n1", "k", status, {"value": missing.get("value"), "error": "no leader"}).matches(
        pattern
    )


def test_a_status_in_results_is_no_refusal_by_itself(tmp_path):
    http = """
        refused: [{status: 404}, {text: not leader}]
        operations: {read: {request: "GET /{key}", result: "", results: {404: null}}}
    """
    assert send(tmp_path, http, "read", 404, b"")[0] == {"ok": None}
    assert "info" in send(tmp_path, http, "read", 404, b"not leader")[0]
