"""A store that reports no roles is hit at its leader, once it has formed."""

from __future__ import annotations

import threading
from collections import Counter
from pathlib import Path
from types import SimpleNamespace

import pytest

from rashomon.checking.checkers.run.client_observations import possible_leaders
from rashomon.checking.history.events import SavedHistory
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.runs.run import run_quietly
from tests.support import failover_store
from tests.support.wired import require_networks

pytestmark = [pytest.mark.long, pytest.mark.one_setup]


@pytest.fixture(scope="module")
def run(tmp_path_factory):
    """A run in which the leader n1 is isolated, and n2 takes over. n4 serves no client."""
    require_networks()
    tmp_path = tmp_path_factory.mktemp("observed-leader")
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
    writes = [event for event in history if event.get("f") == "write" and event["type"] != "invoke"]
    return SimpleNamespace(result=result, history=history, fault=fault, writes=writes)


def acknowledgment_times(run, replica):
    return [event["time"] for event in run.writes if event["type"] == "ok" and event["replica"] == replica]


def test_the_run_waits_until_the_cluster_has_formed(run):
    assert run.result.seconds.formation is not None


def test_the_only_replica_that_takes_writes_is_the_leader(run):
    assert possible_leaders(run.history) == ["n1"]


def test_the_fault_hits_the_leader(run):
    assert run.fault.roles == {"n1": "leader"}


def test_the_results_record_that_the_leader_was_hit(run):
    assert (run.result.guarantees.leaders, run.result.guarantees.met["network"]["leader hit"]) == (["leader"], 1)


def test_the_counts_show_that_another_replica_took_over(run):
    (row,) = run.result.counts.faults
    assert row.takeovers == 1 and row.during["n2"]["write"] > 0


def test_most_writes_are_sent_to_the_leader_before_the_fault(run):
    early = Counter(event["type"] for event in run.writes if event["time"] < run.fault.begun_at)
    assert early["ok"] > early.total() / 2


def test_the_failover_ends_with_the_first_write_of_the_new_leader(run):
    takeover = min(acknowledgment_times(run, "n2"))
    assert run.result.failover_seconds == round((takeover - run.fault.began) / 1e9, 3)


def test_the_old_leader_still_gets_writes_after_the_takeover(run):
    assert max(acknowledgment_times(run, "n1")) > min(acknowledgment_times(run, "n2"))


def test_a_replica_that_has_served_no_client_even_after_the_failover_gets_no_more_requests(run):
    assert not any(event.get("replica") == "n4" for event in run.history if event["time"] > run.fault.ended)
