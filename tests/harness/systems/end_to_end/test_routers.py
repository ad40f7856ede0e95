"""Runs of a store whose clients use a router."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from rashomon.checking.history.events import read_history
from tests.support.trial import Trial
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

STORE = Path(__file__).with_name("routed_store.py")
DESCRIPTION = {
    "kinds": {
        "store": {"replicas": 3, "run": f"exec $PYTHON {STORE} backend"},
        "proxy": {"run": f"exec $PYTHON {STORE} router"},
    },
    "routers": ["proxy"],
    "leader_role": "leader",
    "http": {
        "port": 8000,
        "operations": {
            "read": {"request": "GET /kv/{key}", "result": "", "results": {"404": None}},
            "write": {"request": "PUT /kv/{key}", "body": "{value}"},
            "role": {"request": "GET /role", "result": ""},
        },
    },
}


def test_clients_use_the_router_and_faults_find_the_leader_behind_it(tmp_path):
    require_networks()
    (tmp_path / "store.yaml").write_text(json.dumps(DESCRIPTION))
    faults = [
        {"kill": {"target": "leader", "at_seconds": [1], "for_seconds": 0.5}},
        {"kill": {"target": "proxy", "at_seconds": [4], "for_seconds": 0.5}},
    ]
    campaign = {
        "systems": "store.yaml",
        "duration_seconds": 6,
        "faults": [{"each": faults}],
        "clients": {"rate_per_second": 30},
    }
    (tmp_path / "trial.yaml").write_text(json.dumps(campaign))
    trial = Trial(tmp_path)
    trial.place = tmp_path
    code, output = trial.run("run", "trial.yaml")
    assert code == 0, output
    (history,) = tmp_path.glob("results/trial/*/history.jsonl")
    events = [event for event in read_history(history) if event["type"] == "ok"]
    assert {event["replica"] for event in events if event["f"] in ("read", "write")} == {"n4"}
    killed, router = (event for event in events if event["f"] == "inject")
    assert (killed["roles"], router["roles"]) == ({"n2": "leader"}, {"n4": "router"})
    counts = json.loads(history.with_name("results.json").read_text())["counts"]
    assert list(counts["total"]) == ["router"]
