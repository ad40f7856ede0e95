"""A write with `create` takes effect at most once, and `setup` finds the replica that accepts it."""

from __future__ import annotations

import json

import pytest

from rashomon.harness.systems import setup_requests
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.executables.command_operations import _fill
from rashomon.harness.systems.executables.http_requests import NotDone
from rashomon.node.protocol import Outcome
from tests.support.http_service import call, service, session_of

WRITE = {
    "request": "PUT /{key}",
    "body": {"sql": "SET v = '{value}'"},
    "create": {"request": "POST /{key}/{value}"},
    "acknowledged": [{"status": 200}],
    "exists": [{"status": 409}],
}
MISSING = [{"status": 404}]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("missing", "value", "status_by_method", "outcome"),
    [
        (MISSING, 5, {"PUT": 200}, "ok"),
        (MISSING, 5, {"PUT": 404, "POST": 200}, "ok"),
        (MISSING, 5, {"PUT": 404, "POST": 409}, "info"),
        (MISSING, 5, {"PUT": 404, "POST": 404}, "info"),
        (MISSING, 5, {"PUT": 503}, "info"),
        ([], 5, {"POST": 200}, "ok"),
        ([], 5, {"POST": 409, "PUT": 200}, "ok"),
        ([], 5, {"POST": 503}, "info"),
        (MISSING, "it's", {}, "fail"),
    ],
)
def test_the_second_request_follows_only_one_without_effect(tmp_path, missing, value, status_by_method, outcome):
    http = {"port": 80, "learned": True, "operations": {"write": {**WRITE, "missing": missing}}}
    with service(lambda request: request.respond(status_by_method[request.command])) as server:
        http["port"] = server.server_port
        (tmp_path / "store.yaml").write_text(json.dumps({"addresses": ["127.0.0.1"], "http": http}))
        with session_of(make_system(str(tmp_path / "store.yaml"))) as session:
            assert list(call(session, "write", value)) == [outcome]
    assert [method for method, *_ in server.requests] == list(status_by_method)


@pytest.mark.parametrize("value", ["it's", "1;2", "1--", "a b", "1),(2", "a\\"])
def test_a_value_cannot_change_the_statement_of_a_command(value):
    assert _fill("--value={value}", {"value": value}, is_learned=True) == f"--value={value}"
    with pytest.raises(NotDone):
        _fill("SET v = '{value}'", {"value": value}, is_learned=True)


def test_json_may_have_a_list_but_cannot_end_the_quotation_around_it():
    assert _fill('{"steps": {value}}', {"value": [1, 2]}) == '{"steps": [1, 2]}'
    with pytest.raises(NotDone):
        _fill("""SET v = '["{value}"]'""", {"value": "it's"}, is_learned=True)


def test_a_setup_request_is_not_sent_again_once_a_replica_has_accepted_it():
    sent = []

    def send(replica, index):
        sent.append((replica, index))
        return Outcome.ok(None) if len(sent) in (2, 5) else Outcome.info("no leader")

    rounds = setup_requests.SetupRounds(2, ["n1", "n2"], send)
    assert [rounds.advance(), rounds.advance()] == [False, True]
    assert sent == [("n1", 0), ("n2", 0), ("n1", 1), ("n2", 1), ("n1", 1)]
