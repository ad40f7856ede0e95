"""Manual reads and writes through a replica that is itself the client."""

from __future__ import annotations

import pytest
from inline_snapshot import snapshot

from rashomon.node import kv_service
from rashomon.node.app import public_app
from rashomon.node.replica import Provision, Replica
from tests.support.snapshots import wording
from tests.support.waiting import wait_for

ALONE = {"run": "r1", "protocol": "multi-paxos", "machine": "kv", "seed": 1, "replicas": ("n1",)}


@pytest.fixture
def replica(tmp_path):
    replica = Replica("n1", tmp_path, "secret")
    yield replica
    replica.stop()


@pytest.mark.slow
def test_a_value_is_written_and_read(replica):
    replica.provision(Provision(**ALONE))
    client = public_app(replica).test_client()
    wait_for(lambda: client.put("/kv/x", data="5").status_code == 200, 20)
    assert client.get("/kv/x").json == 5
    assert client.get("/kv/never/written").json is None
    assert client.put("/kv/name", data="no JSON").json == client.get("/kv/name").json == "no JSON"


def test_a_machine_without_keys_rejects_requests(replica):
    replica.provision(Provision(**{**ALONE, "machine": "queue"}))
    response = public_app(replica).test_client().put("/kv/x", data="5")
    assert response.status_code == 400 and "write" in response.json["error"]


@pytest.mark.slow
def test_without_a_leader_nothing_happens_and_the_response_says_so(replica, monkeypatch):
    monkeypatch.setattr(kv_service, "MAX_REQUEST_SECONDS", 0.3)
    peers = {"n2": "http://127.0.0.1:9", "n3": "http://127.0.0.1:9"}
    replica.provision(Provision(**{**ALONE, "replicas": ("n1", "n2", "n3"), "peers": peers}))
    response = public_app(replica).test_client().put("/kv/x", data="5")
    assert response.status_code == 503 and wording(response.json["error"]).startswith(
        snapshot("the operation was not executed")
    )
