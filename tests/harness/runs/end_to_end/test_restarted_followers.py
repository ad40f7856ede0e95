"""Real followers that do not rejoin their primary after a restart."""

import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from rashomon.harness.report.run_directory import read_results
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

STORE = {
    "run": f"exec $PYTHON -S {Path(__file__).parents[3] / 'support/attached_store.py'} $ME $after_restart",
    "leader_role": "primary",
    "http": {
        "port": 8000,
        "not_done": [409],
        "operations": {
            "read": {"request": "GET /kv/{key}", "result": ""},
            "write": {"request": "PUT /kv/{key}", "body": "{value}"},
            "role": {"request": "GET /role", "result": ""},
        },
    },
}


def run(directory, after_restart, mode="pinned", **description):
    require_networks()
    campaign = {
        "systems": "store.yaml",
        "replicas": 3,
        "duration_seconds": 5,
        "recovery_seconds": 30 if after_restart == "rejoins" else 3,
        "clients": {"concurrency": 6, "rate_per_second": 60, "mode": mode},
        "workloads": {"register": {"single_write": 10}},
        "faults": {"kill": {"target": "n2", "at_seconds": [1.5], "for_seconds": 0.2}},
    }
    store = {**STORE, "options": {"after_restart": after_restart}, "ready": "true", **description}
    (directory / "store.yaml").write_text(yaml.safe_dump(store))
    (directory / "campaign.yaml").write_text(yaml.safe_dump(campaign))
    command = [Path(sys.executable).with_name("rashomon"), "run", "campaign.yaml"]
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=240, check=False)
    print(done.stdout, done.stderr)
    return done.returncode, read_results((directory / "results/latest").resolve(), [])


@pytest.mark.parametrize("mode", ["pinned", "leader"])
def test_a_follower_that_rejoins_passes(tmp_path, mode):
    exit_code, result = run(tmp_path, "rejoins", mode)
    assert (exit_code, result.silent_replicas) == (0, [])


@pytest.mark.parametrize("mode", ["pinned", "leader"])
def test_a_follower_that_stays_locked_is_a_violation(tmp_path, mode):
    exit_code, result = run(tmp_path, "locked", mode)
    assert (exit_code, result.anomalies, result.silent_replicas) == (1, ["replica not recovered"], ["n2"])


def test_a_description_may_let_a_replica_stay_away(tmp_path):
    exit_code, result = run(tmp_path, "locked", may_stay_away=True)
    assert (exit_code, result.silent_replicas) == (0, ["n2"])


def test_a_second_primary_is_a_finding_and_not_blamed_on_the_client(tmp_path):
    exit_code, result = run(tmp_path, "detached")
    assert exit_code == 1
    assert any(finding.sentence.startswith("n1 and n2 still take writes") for finding in result.findings)
    assert "n1 and n2 were both leaders in the end" in result.headline + result.headline_detail
    assert not any("`role` method" in note for note in result.notes)
    assert not any(test.outcome == "held" for test in result.guarantees.tests if test.guarantee == "writes are kept")
