"""A run does not wait for the recovery of replicas that have all exited for good."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from rashomon.harness.checkers.run.liveness import DIED, PROGRESS, STALLED
from rashomon.harness.history.events import read_history
from tests.support.start_lines import STORE
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

SERVER = "exec $PYTHON -S $HERE/store.py 8000 data $([ $ME = n2 ] || echo --primary 8000)"
OPERATIONS = {
    "read": {"request": "GET /{key}", "result": "", "missing": [{"status": 404}]},
    "write": {"request": "PUT /{key}", "body": "{value}"},
}


def observations_after_restart(project: Path, starts: str) -> dict[str, str]:
    """Restart two replicas, which exit unless the shell condition `starts` holds. Return the harness's events by kind."""
    require_networks()
    (project / "store.py").write_text(STORE.read_text().replace("127.0.0.1", "0.0.0.0").replace("//localhost", "//n2"))
    description = {
        "http": {"port": 8000, "operations": OPERATIONS},
        "run": f"[ $START = 1 ] || {starts} || exit 5\n{SERVER}",
    }
    (project / "store.yaml").write_text(json.dumps(description))
    campaign = {
        "systems": "store.yaml",
        "workloads": "register",
        "replicas": 2,
        "faults": {"kill": {"target": "all", "at_seconds": [0.5], "for_seconds": 0.5}},
        "duration_seconds": 2,
        "recovery_seconds": 600,
    }
    (project / "campaign.yaml").write_text(json.dumps(campaign))
    command = [sys.executable, "-m", "rashomon", "run", "campaign.yaml"]
    done = subprocess.run(command, cwd=project, capture_output=True, text=True, timeout=200)
    assert done.returncode == 1, done.stdout + done.stderr
    history = read_history(project / "results/latest/history.jsonl")
    return {event["f"]: event.get("value", "") for event in history if event["process"] == "harness"}


def test_the_run_ends_with_the_crashes(tmp_path: Path) -> None:
    observations = observations_after_restart(tmp_path, "false")
    assert "exit code 5" in observations[DIED]
    assert "because all replicas had exited" in observations[STALLED]


def test_the_run_waits_for_the_last_replica(tmp_path: Path) -> None:
    observations = observations_after_restart(tmp_path, "{ [ $ME = n2 ] && sleep 7; }")
    assert "exit code 5" in observations[DIED]
    assert PROGRESS in observations
    assert STALLED not in observations
