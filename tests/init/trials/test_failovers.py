"""`init` waits as long as a store needs, finds its leader, and says what it has measured."""

from __future__ import annotations

import pytest
from inline_snapshot import snapshot

from rashomon.harness.clusters import waiting
from rashomon.init.trials.sender import Progress
from tests.support.imitated_cluster import SERVERS, ImitatedCluster
from tests.support.waiting import wait_for

pytestmark = pytest.mark.slow

PORTS = [8001, 8002, 8003]
MONITORS = ("n4", "n5")


@pytest.fixture
def learn(tmp_path, monkeypatch):
    def learn(leader_port=None, **keys):
        return ImitatedCluster(**keys).learn(tmp_path, monkeypatch, leader_port)

    return learn


def line_of(lines, title):
    return [line for line in lines if line.startswith(f"{title} ")][-1].removeprefix(f"{title} ")


def role_keys(description):
    role = description["http"]["operations"].get("role")
    return {**{key: value for key, value in description.items() if key != "http"}, "role": role}


def is_self(cluster, replica, port):
    return 200, {"is_self": replica == cluster.leader}


def at_own_port(cluster, replica, port):
    return (404, "no such page") if port in PORTS else (200 if replica == cluster.leader else 503, "")


def address_from_monitors(cluster, replica, port):
    if replica in SERVERS:
        return 200, {"error": "unknown command"}
    return 200, {"address": f"127.0.0.1:800{(cluster.leader or 'n1')[1:]}"}


@pytest.mark.long
@pytest.mark.parametrize("sign", [{"has_heartbeats": True}, {"start_seconds": 20}])
def test_a_slow_failover_is_awaited(learn, sign):
    description, _ = learn(failover_seconds=12, restart_seconds=8, **sign)
    operations = description["http"]["operations"]
    assert operations["write"]["acknowledged"] == [{"status": 200, "like": {"term": "<positive>"}}]
    assert operations["read"]["missing"] == [{"status": 404, "like": {"term": "<number>"}}]
    assert "without_clients" not in description  # n3 has served nothing either


@pytest.mark.long
def test_the_followers_of_a_slow_store_get_their_votes_before_the_kill(learn):
    description, _ = learn(start_seconds=15, voting_from=30, failover_seconds=3)
    assert description["http"]["operations"]["write"]["acknowledged"] == [
        {"status": 200, "like": {"term": "<positive>"}}
    ]


@pytest.mark.long
def test_a_store_without_a_failover_is_not_awaited_for_long(tmp_path, monkeypatch):
    cluster = ImitatedCluster()
    description, _ = cluster.learn(tmp_path, monkeypatch)
    assert round(cluster.restarted_at - cluster.killed_at) == 5  # on the imitated clock
    assert "without_clients" not in description


@pytest.mark.long
def test_a_store_that_applies_writes_late_is_learned(learn):
    assert learn(visibility_seconds=4)[0]["http"]["operations"]["read"]["result"] == "value"


@pytest.mark.long
def test_a_slow_failover_confirms_a_field(learn):
    description, _ = learn(status=is_self, forwards=True, failover_seconds=9)
    assert role_keys(description) == {"leader_role": True, "role": {"request": "GET /status", "result": "is_self"}}


@pytest.mark.long
def test_a_replica_whose_port_opens_late_gets_clients_there(learn):
    description, _ = learn(late_port_seconds=8, failover_seconds=1, forwards=True)
    assert description["http"]["port"] == [8001, 8002, 8003] and "without_clients" not in description


@pytest.mark.long
def test_a_line_keeps_its_own_port(learn):
    description, _ = learn(9001, status=at_own_port)
    assert role_keys(description) == {
        "leader_role": True,
        "role_port": [9001, 9002, 9003],
        "role": {"request": "GET /status", "acknowledged": [{"status": 200}]},
    }


@pytest.mark.long
def test_monitors_name_the_leader_and_get_no_clients(learn):
    description, _ = learn(8004, status=address_from_monitors, monitors=MONITORS, failover_seconds=2)
    assert role_keys(description) == {
        "leader_role": [f"127.0.0.1:{port}" for port in range(8001, 8006)],
        "role_from": ["n4", "n5"],
        "without_clients": ["n4", "n5"],
        "role": {"request": "GET /status", "result": "address"},
    }
    assert "unknown command" not in str(description)


@pytest.mark.long
def test_an_unused_line_gets_its_reason(learn, tmp_path, monkeypatch):
    def reason(status, leader_port=None, **keys):
        directory = tmp_path / str(len(list(tmp_path.iterdir())))
        directory.mkdir()
        _, lines = ImitatedCluster(status, **keys).learn(directory, monkeypatch, leader_port)
        return line_of(lines, "leader").removeprefix("left out: line 3 ")

    assert [
        reason(lambda *_: (200, {"up": True})),
        reason(at_own_port, 7000),
        reason(lambda cluster, replica, port: (200, {"backup": replica == "n3"})),
        reason(lambda cluster, replica, port: (200, {"first": replica == "n1"}), failover_seconds=1),
        reason(is_self, forwards=True),
    ] == snapshot(
        [
            'shows neither a role that only one replica has, nor the name or port of a replica (n1: 200 {"up": true})',
            "must work at every replica, but got n1: 404 no such page. It was sent to the port of the clients, because no replica has the port 7000",
            'singles out a replica that takes no writes (n3: 200 {"backup": true})',
            'seemed to show the leader (n1: 200 {"first": true}), but not the new one after a failover',
            'seems to show the leader (n1: 200 {"is_self": true}), but no failover has confirmed that',
        ]
    )


def test_a_long_wait_is_shown(monkeypatch, caplog):
    monkeypatch.setattr(waiting, "_NOTICE_SECONDS", 0.0)
    monkeypatch.setattr("rashomon.init.trials.sender._POLL_SECONDS", 0.01)
    shown = Progress()
    with shown.shown():
        shown.begin("n1 was killed")
        wait_for(lambda: "n1 was killed" in caplog.text)
