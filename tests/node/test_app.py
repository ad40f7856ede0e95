"""The replica's two HTTP services do what `docs/reference/http.md` and `rashomon.node.app` say. No server is started."""

from __future__ import annotations

import json
import logging
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from flask.testing import FlaskClient
from inline_snapshot import snapshot

from rashomon.node.app import NESTING_LIMIT, control_app, public_app
from rashomon.node.journal import JournalCorrupt
from rashomon.node.links import TOKEN_HEADER
from rashomon.node.replica import ProvisionCorrupt, Replica
from rashomon.node.runtime import Busy
from tests.support.snapshots import wording
from tests.support.waiting import wait_for

TOKEN = {TOKEN_HEADER: "secret"}
DURABLE_REPLICA = "tests.support.replica_protocols:DurableReplica"
ALONE: dict[str, Any] = {"run": "r1", "protocol": DURABLE_REPLICA, "machine": "kv", "seed": 1, "replicas": ["n1"]}
THREE = ALONE | {
    "protocol": "tests.support.replica_protocols:Gossip",
    "replicas": ["n1", "n2", "n3"],
    "peers": {"n2": "http://127.0.0.1:9", "n3": "http://127.0.0.1:9"},
}


class ReplicaApps:
    """A replica with its two Flask apps."""

    def __init__(self, directory: Path) -> None:
        self.crashes: list[tuple[int, str]] = []
        self.shutdowns: list[bool] = []
        self.directory = directory
        self.replica = Replica("n1", directory, "secret", lambda code, sentence: self.crashes.append((code, sentence)))
        self.public: FlaskClient = public_app(self.replica).test_client()
        self.control: FlaskClient = control_app(self.replica, lambda: self.shutdowns.append(True)).test_client()

    def provision(self, **changes: Any) -> Any:
        return self.control.post("/control/provision", json=ALONE | changes, headers=TOKEN)

    def op(self, f: str = "write", key: str = "x", value: Any = 1, **changes: Any) -> Any:
        operation = {"f": f, "key": key, "value": value}
        body = {"run": "r1", "client": "c1", "sequence": 1, "operation": operation, "timeout_seconds": 20}
        return self.public.post("/op", json=body | changes)


@pytest.fixture
def apps(tmp_path: Path) -> Iterator[ReplicaApps]:
    apps = ReplicaApps(tmp_path)
    yield apps
    apps.replica.stop()


@pytest.fixture
def running(apps: ReplicaApps) -> ReplicaApps:
    assert apps.provision().status_code == 204
    return apps


# Operations


@pytest.mark.slow
def test_operations_are_executed(running: ReplicaApps) -> None:
    assert running.op("write", value=[1, {"a": None}]).get_json() == {"type": "ok", "result": None}
    response = running.op("read", value=None)
    assert (response.status_code, response.get_json()) == (200, {"type": "ok", "result": [1, {"a": None}]})


@pytest.mark.slow
def test_a_response_identifies_its_request(running: ReplicaApps) -> None:
    assert running.op("write", id=7).get_json() == {"id": 7, "type": "ok", "result": None}
    rejection = running.op("write", id=8, run="r0").get_json()
    assert (rejection["id"], rejection["type"]) == (8, "fail")
    assert assert_fails_definitely(running.op("write", id="x"))[0] == 400


def assert_fails_definitely(response: Any) -> tuple[int, str]:
    """Assert that the response is `fail` with an error message. Return its HTTP status and the message."""
    assert response.get_json()["type"] == "fail"
    error = response.get_json()["error"]
    assert error and "\n" not in error
    return response.status_code, error


def test_a_replica_that_is_not_provisioned_fails_definitely(apps: ReplicaApps) -> None:
    assert assert_fails_definitely(apps.op()) == (503, snapshot("n1 is not provisioned"))


@pytest.mark.slow
def test_an_operation_of_another_run_never_reaches_the_protocol(running: ReplicaApps) -> None:
    assert assert_fails_definitely(running.op(run="r0"))[0] == 409
    assert running.op("read", value=None).get_json() == {"type": "ok", "result": None}


@pytest.mark.slow
@pytest.mark.parametrize("f", ["increment", ""])
def test_an_operation_that_the_machine_does_not_know_is_rejected(running: ReplicaApps, f: str) -> None:
    assert assert_fails_definitely(running.op(f))[0] == 400


@pytest.mark.slow
@pytest.mark.parametrize(
    "changes",
    [
        {"run": None},
        {"client": 7},
        {"sequence": "1"},
        {"sequence": True},
        {"operation": "write"},
        {"operation": {"f": "read", "key": "x"}},
        {"operation": {"f": "read", "key": 7, "value": None}},
        {"operation": {"f": "read", "key": "x", "value": None, "more": 1}},
        {"timeout_seconds": 0},
        {"timeout_seconds": True},
        {"timeout_seconds": "soon"},
    ],
)
def test_a_malformed_operation_is_rejected(running: ReplicaApps, changes: dict[str, Any]) -> None:
    assert assert_fails_definitely(running.op(**changes))[0] == 400
    assert running.crashes == []


@pytest.mark.slow
@pytest.mark.parametrize(
    "body",
    [b"", b"{", b"[]", b"\xff", b'{"timeout_seconds":NaN}', b'{"x":1e999}', b"[" * 100_000],
)
def test_a_body_that_is_no_json_object_is_rejected(running: ReplicaApps, body: bytes) -> None:
    assert assert_fails_definitely(running.public.post("/op", data=body))[0] == 400
    assert running.public.post("/messages", data=body, headers=TOKEN).status_code == 400


@pytest.mark.slow
def test_a_value_that_is_nested_too_deeply_is_rejected_early(running: ReplicaApps) -> None:
    value: Any = 1
    for _ in range(NESTING_LIMIT):
        value = [value]
    assert running.op("write", value=value).status_code == 200
    assert running.op("read", value=None).get_json()["result"] == value
    assert assert_fails_definitely(running.op("write", value={"deeper": value}))[0] == 400
    assert running.crashes == []


@pytest.mark.slow
@pytest.mark.parametrize("value", ["\ud800", "größer ✓", "\0", 10**400, -0.0, ""])
def test_any_json_value_round_trips(running: ReplicaApps, value: Any) -> None:
    assert running.op("write", value=value).status_code == 200
    assert running.op("read", value=None).get_json()["result"] == value


@pytest.mark.slow
def test_an_overloaded_replica_fails_definitely(running: ReplicaApps, monkeypatch: pytest.MonkeyPatch) -> None:
    assert running.replica.running

    def busy(*_: object) -> bytes:
        raise Busy("224 requests are open already")

    monkeypatch.setattr(running.replica.running.runtime, "perform", busy)
    assert assert_fails_definitely(running.op()) == (503, snapshot("n1 is too busy: 224 requests are open already"))


@pytest.mark.slow
def test_a_missing_response_is_info(apps: ReplicaApps) -> None:
    apps.provision(protocol="tests.support.replica_protocols:NeverReplies")
    response = apps.op(timeout_seconds=0.05)
    assert (response.status_code, response.get_json()["type"]) == (200, "info")


# Web pages


@pytest.mark.slow
@pytest.mark.parametrize(
    "headers",
    [
        {"Origin": "http://attacker.example"},
        {"Origin": "null"},
        {"Host": "attacker.example"},
        {"Host": "attacker.example:28011"},
        {"Host": "127.0.0.1.attacker.example"},
    ],
)
def test_web_pages_are_rejected_on_both_ports(running: ReplicaApps, headers: dict[str, str]) -> None:
    """A web page is rejected even with the token, because the token of manually started containers is publicly known."""
    operation = {"f": "write", "key": "x", "value": 1}
    body = {"run": "r1", "client": "c1", "sequence": 1, "operation": operation, "timeout_seconds": 20}
    for response in (
        running.public.post("/op", json=body, headers=headers),
        running.public.get("/status", headers=headers),
        running.control.post("/control/shutdown", headers=TOKEN | headers),
    ):
        assert response.status_code == 403
        assert "web page" in response.get_json()["error"]
    assert running.op("read", value=None).get_json()["result"] is None
    assert running.shutdowns == []


@pytest.mark.slow
@pytest.mark.parametrize("host", ["localhost", "127.0.0.1:8000", "[::1]:8000", "toxiproxy:21012", "n1"])
def test_programs_on_this_machine_and_in_other_containers_are_served(running: ReplicaApps, host: str) -> None:
    assert running.public.get("/ping", headers={"Host": host}).status_code == 204


# Messages


def messages(apps: ReplicaApps, headers: dict[str, str] = TOKEN, **changes: Any) -> Any:
    body = {"run": "r1", "from": "n2", "to": "n1", "messages": [{"key": "x", "value": 5}]}
    return apps.public.post("/messages", json=body | changes, headers=headers)


@pytest.mark.slow
def test_messages_reach_the_protocol(apps: ReplicaApps) -> None:
    assert apps.provision(**THREE).status_code == 204
    response = messages(apps)
    assert (response.status_code, response.data) == (200, b"")
    wait_for(lambda: apps.op("read", value=None).get_json()["result"] == 5)


@pytest.mark.slow
@pytest.mark.parametrize("headers", [{}, {TOKEN_HEADER: "secreT"}])
def test_messages_from_unknown_senders_are_rejected(apps: ReplicaApps, headers: dict[str, str]) -> None:
    """A protocol trusts the messages of its peers. An unknown sender could make a handler raise, which ends the replica."""
    apps.provision(**THREE)
    assert messages(apps, headers, messages=[{"type": "heartbeat"}]).status_code == 403
    assert apps.op("read", value=None).get_json()["result"] is None
    assert apps.crashes == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changes", "status"),
    [
        ({"run": "r0"}, 409),
        ({"to": "n3"}, 409),
        ({"from": "n1"}, 409),
        ({"from": "n9"}, 409),
        ({"messages": {}}, 400),
        ({"messages": [1]}, 400),
        ({"from": None}, 400),
    ],
)
def test_messages_that_are_not_for_this_replica_in_this_run_are_rejected(
    apps: ReplicaApps, changes: dict[str, Any], status: int
) -> None:
    apps.provision(**THREE)
    assert messages(apps, **changes).status_code == status
    assert apps.op("read", value=None).get_json()["result"] is None


def test_messages_to_an_unprovisioned_or_full_replica_are_lost(
    apps: ReplicaApps, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert messages(apps).status_code == 503
    apps.provision(**THREE)
    assert apps.replica.running

    def busy(*_: object) -> None:
        raise Busy("the mailbox is full")

    monkeypatch.setattr(apps.replica.running.runtime, "deliver", busy)
    assert messages(apps).status_code == 503


# Status and ping


@pytest.mark.slow
def test_status_before_provisioning_is_all_null(apps: ReplicaApps) -> None:
    for client in (apps.public, apps.control):
        status = client.get("/status").get_json()
        assert status["id"] == "n1"
        assert {name: value for name, value in status.items() if value is not None}.keys() == {"id", "host"}


@pytest.mark.slow
def test_status_describes_the_protocol_and_the_host(apps: ReplicaApps) -> None:
    apps.provision(**THREE)
    apps.op()
    status = apps.public.get("/status").get_json()
    assert set(status) == {
        *("id", "run", "protocol", "machine", "role", "leader", "term", "log_index", "commit_index", "digest"),
        *("details", "host"),
    }
    assert (status["run"], status["machine"], status["role"]) == ("r1", "kv", "replica")
    host = status["host"]
    assert set(host) == {
        *("mailbox", "handled", "open_requests", "journal_bytes", "journal_records", "syncs", "role_seconds"),
        *("uptime_seconds", "clock", "clock_seconds", "links", "has_manual_writes"),
    }
    assert (host["journal_records"], host["syncs"], host["handled"], host["open_requests"]) == (1, 1, 1, 0)
    assert set(host["links"]) == {"n2", "n3"}
    assert set(host["links"]["n2"]) == {"sent", "delivered", "dropped", "queued"}
    assert status == apps.control.get("/status").get_json() | {
        "host": status["host"],
        "details": status["details"],
    }


@pytest.mark.slow
def test_ping_responds_on_both_ports(apps: ReplicaApps) -> None:
    assert [client.get("/ping").status_code for client in (apps.public, apps.control)] == [204, 204]


# Control


@pytest.mark.slow
@pytest.mark.parametrize("headers", [{}, {TOKEN_HEADER: ""}, {TOKEN_HEADER: "secreT"}, {TOKEN_HEADER: "größer"}])
@pytest.mark.parametrize("path", ["provision", "clock", "ping", "shutdown", "nothing"])
def test_control_requests_without_the_token_are_rejected(apps: ReplicaApps, headers: Any, path: str) -> None:
    response = apps.control.post(f"/control/{path}", json=ALONE, headers=headers)
    assert response.status_code == 403
    assert apps.shutdowns == [] and apps.replica.running is None


@pytest.mark.slow
def test_the_public_port_has_no_control_routes(apps: ReplicaApps) -> None:
    assert apps.public.post("/control/shutdown", headers=TOKEN).status_code == 404


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"protocol": "multi-paxso"}, snapshot("did you mean 'multi-paxos'")),
        ({"protocol": "tests.support.replica_protocols:Nothing"}, "cannot import"),
        ({"protocol": "rashomon.node.machines.kv:KeyValue"}, "not a protocol"),
        ({"machine": "kw"}, snapshot("did you mean 'kv'")),
        ({"options": {"speed": 9}}, "speed"),
        ({"replicas": ["n2"]}, snapshot("n1 is not among")),
        ({"replicas": ["n1", "n2"]}, snapshot("peers of n1 must be n2, but are none")),
        ({"replicas": ["n1", "two"]}, "replicas.1"),
        ({"replicas": ["n1", "n2"], "peers": {"n2": "nowhere"}}, snapshot("'nowhere' is not the address")),
        ({"seed": "x"}, "seed"),
        ({"run": ""}, "run"),
        ({"colour": "red"}, "colour"),
    ],
)
def test_an_invalid_provision_changes_nothing(running: ReplicaApps, changes: dict[str, Any], expected: str) -> None:
    running.op(value=7)
    response = running.provision(**changes)
    assert response.status_code == 400
    error = response.get_json()["error"]
    assert expected in wording(error) and "\n" not in error
    assert running.op("read", value=None).get_json()["result"] == 7


@pytest.mark.slow
def test_members_are_changed_through_the_control_port(apps: ReplicaApps) -> None:
    def change(**body: Any) -> Any:
        whole = {"f": "join", "replica": "n2", "timeout_seconds": 20, **body}
        return apps.control.post("/control/members", json=whole, headers=TOKEN)

    assert change().status_code == 503
    protocol = "tests.support.changing_members:ChangingMembers"
    assert apps.provision(**{**THREE, "protocol": protocol, "parts": {"n2": "spare", "n3": "spare"}}).status_code == 204
    assert apps.replica.status()["members"] == ["n1"]
    assert change(f="leave").get_json() == {"type": "ok", "result": None}, "the replica is already not a member"
    assert change(timeout_seconds=0.1).get_json()["type"] == "info", "n2 is not running, so it cannot agree"
    wait_for(lambda: apps.replica.status()["members"] == ["n1", "n2"])
    assert snapshot("the leader can't leave") in wording(change(f="leave", replica="n1").get_json()["error"])
    assert change(replica="n9").status_code == change(f="go").status_code == 400
    assert apps.control.post("/control/members", json={}).status_code == 403

    assert apps.provision(**{**THREE, "protocol": protocol, "newcomer": True}).status_code == 204
    assert apps.replica.status()["members"] == [], "a new replica waits until it hears from a member"
    assert apps.provision().status_code == 204
    assert "members of" in change(replica="n1").get_json()["error"]


@pytest.mark.slow
def test_provisioning_wipes_the_previous_state(running: ReplicaApps) -> None:
    running.op(value=7)
    running.control.post("/control/clock", json={"offset_seconds": 9, "rate": 2}, headers=TOKEN)
    assert running.provision(run="r2").status_code == 204
    assert assert_fails_definitely(running.op())[0] == 409
    assert running.op("read", value=None, run="r2").get_json()["result"] is None
    host = running.public.get("/status").get_json()["host"]
    assert host["journal_records"] == 0 and host["clock"] == {"offset_seconds": 0, "rate": 1}


@pytest.mark.slow
def test_a_restarted_replica_recovers_its_state(running: ReplicaApps) -> None:
    running.op(value=7)
    chances = [running.public.get("/status").get_json()["details"]["chance"]]
    for _ in range(2):
        running.replica.stop()
        running = ReplicaApps(running.directory)
        running.replica.resume()
        assert running.op("read", value=None).get_json()["result"] == 7
        chances.append(running.public.get("/status").get_json()["details"]["chance"])
    running.replica.stop()
    assert len(set(chances)) == 3, "every incarnation has its own random numbers"


def test_a_replica_that_was_never_provisioned_restarts_empty(apps: ReplicaApps) -> None:
    apps.replica.resume()
    assert apps.replica.running is None


@pytest.mark.slow
def test_a_kill_in_the_middle_of_wiping_leaves_a_replica_without_a_provision(
    running: ReplicaApps, monkeypatch: pytest.MonkeyPatch
) -> None:
    running.op(value=7)
    monkeypatch.setattr(
        "rashomon.node.replica.Journal.create", lambda path: (_ for _ in ()).throw(OSError("killed here"))
    )
    assert running.provision(run="r2").status_code == 500
    monkeypatch.undo()
    again = ReplicaApps(running.directory)
    again.replica.resume()
    assert again.replica.running is None


@pytest.mark.slow
def test_a_lost_journal_and_an_unreadable_provision_are_rejected(running: ReplicaApps) -> None:
    running.op(value=7)
    running.replica.stop()
    (running.directory / "journal").unlink()
    with pytest.raises(JournalCorrupt):
        ReplicaApps(running.directory).replica.resume()
    (running.directory / "provision.json").write_text("{")
    with pytest.raises(ProvisionCorrupt, match="provision"):
        ReplicaApps(running.directory).replica.resume()


@pytest.mark.slow
def test_a_torn_journal_tail_is_logged(running: ReplicaApps, caplog: pytest.LogCaptureFixture) -> None:
    running.op(value=7)
    running.replica.stop()
    with (running.directory / "journal").open("ab") as journal:
        journal.write(b"torn")
    again = ReplicaApps(running.directory)
    with caplog.at_level(logging.WARNING):
        again.replica.resume()
    assert "last 4 bytes" in caplog.text
    assert again.op("read", value=None).get_json()["result"] == 7
    again.replica.stop()


def test_the_clock_can_be_skewed(running: ReplicaApps) -> None:
    response = running.control.post("/control/clock", json={"offset_seconds": 1.5, "rate": 0.5}, headers=TOKEN)
    assert response.status_code == 204
    assert running.public.get("/status").get_json()["host"]["clock"] == {"offset_seconds": 1.5, "rate": 0.5}


@pytest.mark.slow
@pytest.mark.parametrize("body", [{"rate": 0}, {"rate": -1}, {"offset_seconds": "x"}, {"speed": 1}])
def test_an_impossible_clock_is_rejected(running: ReplicaApps, body: dict[str, Any]) -> None:
    response = running.control.post("/control/clock", json=body, headers=TOKEN)
    assert response.status_code == 400 and response.get_json()["error"]
    assert running.public.get("/status").get_json()["host"]["clock"] == {"offset_seconds": 0, "rate": 1}


@pytest.mark.slow
def test_a_peer_is_pinged_over_the_replicas_own_link(apps: ReplicaApps) -> None:
    apps.provision(**THREE)
    response = apps.control.post("/control/ping", json={"peer": "n2", "timeout_seconds": 1}, headers=TOKEN)
    assert response.status_code == 200
    assert response.get_json()["outcome"] == "refused" and set(response.get_json()) == {"outcome", "seconds", "detail"}


@pytest.mark.slow
@pytest.mark.parametrize("body", [{"peer": "n7", "timeout_seconds": 1}, {"peer": "n2"}, {"timeout_seconds": 1}])
def test_a_ping_of_an_unknown_peer_is_rejected(apps: ReplicaApps, body: dict[str, Any]) -> None:
    apps.provision(**THREE)
    response = apps.control.post("/control/ping", json=body, headers=TOKEN)
    assert response.status_code == 400 and "error" in response.get_json()


@pytest.mark.slow
def test_shutdown_is_acknowledged_and_forwarded(apps: ReplicaApps) -> None:
    assert apps.control.post("/control/shutdown", headers=TOKEN).status_code == 204
    assert apps.shutdowns == [True]


@pytest.mark.slow
@pytest.mark.parametrize(("method", "path", "status"), [("get", "/nothing", 404), ("get", "/op", 405)])
def test_not_found_errors_are_json(apps: ReplicaApps, method: str, path: str, status: int) -> None:
    response = getattr(apps.public, method)(path)
    assert response.status_code == status and "error" in json.loads(response.data)


@pytest.mark.long
def test_a_handler_that_raises_ends_the_replica(running: ReplicaApps) -> None:
    response = running.op(key="broken", timeout_seconds=0.5)
    assert response.get_json()["type"] == "info"
    assert running.crashes and running.crashes[0][0] == 5
