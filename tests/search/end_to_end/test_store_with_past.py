"""Ballast and clean stops, with a real store."""

from __future__ import annotations

import json
import sys
import tarfile

import pytest

from tests.support import ROOT
from tests.support.external_systems import results_of, skip_client_check
from tests.support.trial import Trial
from tests.support.wired import require_disk_errors, require_networks

pytestmark = pytest.mark.long

STORE = ROOT / "tests/support/limited_store.py"
OPERATIONS = {
    "read": {"request": "GET /{key}", "result": "value"},
    "write": {"request": "PUT /{key}", "body": {"value": "{value}"}},
}
KILL = {"kill": {"at_seconds": [5], "for_seconds": 0.1}}
BALLAST = {"workloads": {"register": {"ballast_mib": 2}}, "faults": [KILL]}


def stop_at(seconds):
    return {"restart": {"at_seconds": [seconds], "for_seconds": 0.1, "stop_seconds": 2}}


def run(directory, behaviors, **keys):
    require_networks()
    description = {
        "run": f"exec {sys.executable} -IS {STORE} {behaviors}",
        "http": {"port": 8000, "operations": OPERATIONS},
    }
    system = directory / "store.yaml"
    system.write_text(json.dumps(description))
    trial = Trial(directory)
    skip_client_check(trial, str(system))
    campaign = {"systems": str(system), "replicas": 1, "duration_seconds": 10, "recovery_seconds": 10}
    campaign |= {"skip_idle_time": True, "clients": {"rate_per_second": 200}}
    return results_of(trial, json.dumps(campaign | keys))


def test_a_correct_store_keeps_ballast_that_stays_out_of_the_history(tmp_path):
    assert run(tmp_path, "", **BALLAST)["verdict"] == "valid"
    history = next(tmp_path.rglob("history.jsonl")).read_text()
    assert "2 MiB of filler data were written" in history
    assert max(len(line) for line in history.splitlines() if "ballast" in line) < 1000


@pytest.mark.parametrize(
    ("behavior", "verdict", "reason"),
    [
        ("cuts", "violation", "cut off at"),
        ("stalls", "valid", "linearizable"),
        ("evicts", "unknown", "vanished before any fault"),
        ("evicts-later", "unknown", "vanished before any fault"),
        ("evicts-when-just-full", "valid", "linearizable"),
        ("refuses", "unknown", "the store took no more data after 1 MiB of filler data"),
        ("refuses-when-just-full", "unknown", "the store took no more data after 2 MiB of filler data"),
    ],
)
def test_only_damage_after_a_fault_is_a_violation(tmp_path, behavior, verdict, reason):
    results = run(tmp_path, behavior, expect=verdict, **BALLAST)
    assert results["verdict"] == verdict
    assert reason in results["reason"]


@pytest.mark.parametrize(("behavior", "verdict"), [("", "valid"), ("cuts", "violation")])
def test_ballast_is_written_between_crashes(tmp_path, behavior, verdict):
    require_disk_errors()
    faults = [{"kill": {"trigger": {"call": "any"}, "for_seconds": 0.05}}]
    assert run(tmp_path, behavior, **BALLAST | {"faults": faults})["verdict"] == verdict


@pytest.mark.parametrize(
    ("behavior", "verdict"), [("marks-empty", "violation"), ("dies", "valid"), ("ignores", "valid")]
)
def test_an_empty_store_is_stopped_and_crashes_later(tmp_path, behavior, verdict):
    clients = {"rate_per_second": 200, "after_first_fault": True}
    assert run(tmp_path, behavior, clients=clients, faults={"both": [stop_at(0), KILL]})["verdict"] == verdict


def test_a_stop_that_ends_as_a_kill_is_a_crash(tmp_path):
    results = run(tmp_path, "ignores forgets", faults=[stop_at(3)])
    assert results["guarantees"]["damage"][0]["faults"] == ["crash"]
    assert results["faults"]["ineffective"] == 0
    with tarfile.open(next(tmp_path.rglob("crashes.tar.gz"))) as archive:
        assert "crashes/1-n1/journal" in archive.getnames()


def test_ballast_that_a_single_replica_loses_is_a_lost_write(tmp_path):
    results = run(tmp_path, "drops", **BALLAST)
    assert results["guarantees"]["damage"][0]["anomaly"] == "lost write"
