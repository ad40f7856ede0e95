"""A store that reports no roles is hit at its leader, once it has formed."""

from __future__ import annotations

import threading
from collections import Counter
from pathlib import Path

import pytest

from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.checkers.run.client_observations import possible_leaders
from rashomon.harness.history.events import SavedHistory
from rashomon.harness.runs.run import run_quietly
from tests.support import failover_store
from tests.support.wired import require_networks


@pytest.mark.slow
def test_the_only_replica_that_takes_writes_is_the_leader(tmp_path):
    require_networks()
    (tmp_path / "store.yaml").write_text(failover_store.DESCRIPTION)
    campaign = {
        "systems": str(tmp_path / "store.yaml"),
        "replicas": 4,
        "clients": {"concurrency": 12, "rate_per_second": 100},
        "duration_seconds": 20,
        "recovery_seconds": 2,
        "skip_idle_time": True,
        "checks": {"checkers": ["availability"]},
        "faults": {"partition": {"shape": "isolate", "target": "leader", "at_seconds": [2], "for_seconds": 17}},
    }
    (case,) = parse_campaign(campaign, Path("test.yaml"))
    result, directory = run_quietly(case, tmp_path, threading.Event())
    history = SavedHistory(directory / "history.jsonl")
    (fault,) = result.injections
    assert result.seconds.formation is not None
    assert (possible_leaders(history), fault.roles) == (["n1"], {"n1": "leader"})
    assert (result.guarantees.leaders, result.guarantees.hits) == (["leader"], {"network": ["leader"]})
    writes = [event for event in history if event.get("f") == "write" and event["type"] != "invoke"]
    early = Counter(event["type"] for event in writes if event["time"] < fault.begun_at)
    assert early["ok"] > early.total() / 2
    takeover = next(event["time"] for event in writes if event["type"] == "ok" and event["replica"] == "n2")
    assert result.failover_seconds == round((takeover - fault.began) / 1e9, 3)
    assert any(event["type"] == "ok" and event["replica"] == "n1" and event["time"] > takeover for event in writes)
    assert not any(event.get("replica") == "n4" for event in history if event["time"] > fault.ended)
