"""The fault `clock` on a statically linked Go program, without root."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.clock_shifts import require_clock_shifts
from tests.support.ordinary_user import as_ordinary_user
from tests.support.programs import program
from tests.support.trial import LIMIT_SECONDS, Trial, ended
from tests.support.waiting import wait_for
from tests.support.wired import require_disk_errors, require_networks

pytestmark = pytest.mark.long

DESCRIPTION = """
run: |
  echo "start $START is $(( ($(date +%s) - $(touch now; stat -c %Y now) + 600) / 3600 )) h ahead of its files"
  $HERE/lease-store $lease_clock
user: daemon
options: {lease_clock: wall}
leader_role: leader
http:
  port: 8000
  not_done: [409]
  operations:
    read: {request: "GET /kv/{key}", result: ""}
    write: {request: "PUT /kv/{key}", body: "{value}"}
    role: {request: "GET /role", result: ""}
"""
JUMP_BACK = {"clock": {"target": "leader", "offset_seconds": -60, "at_seconds": [0.5], "for_seconds": 2}}


@pytest.fixture
def store(tmp_path: Path) -> Trial:
    require_clock_shifts()
    require_networks()
    shutil.copy(program("go/lease-store")[0], tmp_path)
    (tmp_path / "store.yaml").write_text(DESCRIPTION)
    trial = Trial(tmp_path)
    trial.prefix, trial.place = as_ordinary_user(tmp_path), tmp_path
    skip_client_check = "from rashomon.harness.runs.checked_clients import mark_passed; mark_passed('store.yaml')"
    environment = {**os.environ, "TMPDIR": str(trial.state)}
    subprocess.run([*trial.prefix, sys.executable, "-c", skip_client_check], cwd=tmp_path, env=environment, check=True)
    return trial


def campaign(lease_clock: str, faults: list[object], seconds: float = 3) -> str:
    return json.dumps(
        {
            "systems": {"store.yaml": {"lease_clock": lease_clock}},
            "replicas": 3,
            "workloads": {"register": {"cas": 0}},
            "clients": {"concurrency": 6, "rate_per_second": 100},
            "faults": {"jumps": faults} if faults else "none",
            "duration_seconds": seconds,
        }
    )


def run(store: Trial, text: str) -> str:
    with ended(store.start(text)) as process:
        return process.communicate(timeout=2 * LIMIT_SECONDS)[0]


@pytest.mark.parametrize(
    ("lease_clock", "faults", "verdict"),
    [("wall", [JUMP_BACK], "violation"), ("wall", [], "valid"), ("monotonic", [JUMP_BACK], "valid")],
)
def test_a_lease_on_the_wall_clock_causes_stale_reads(
    store: Trial, lease_clock: str, faults: list[object], verdict: str
) -> None:
    output = run(store, campaign(lease_clock, faults))
    assert store.outcome()["verdict"] == verdict, output
    anomalies = {finding["anomaly"] for check in store.outcome()["checks"] for finding in check["findings"]}
    assert ("stale read" in anomalies) == (verdict == "violation")
    assert store.has_happened('"effective":true', '"ahead_seconds":-60.0') == bool(faults)
    wait_for(lambda: not store.running())


def test_the_skew_survives_a_power_loss_and_ctrl_c_heals_it(store: Trial) -> None:
    require_disk_errors()
    jump = {"clock": {"target": "n2", "offset_seconds": 3600, "at_seconds": [0], "for_seconds": 500}}
    kill = {"kill": {"target": "n2", "power": True, "at_seconds": [1], "for_seconds": 0.5}}
    with ended(store.start(campaign("monotonic", [jump, kill], 600))) as process:
        wait_for(lambda: store.has_happened('"type":"ok"', '"f":"heal"', '"fault":"kill"'), LIMIT_SECONDS)
        process.send_signal(signal.SIGINT)
        process.communicate(timeout=LIMIT_SECONDS)
    log = (store.run_directory() / "logs" / "n2.log").read_text()
    assert "start 1 is 0 h ahead" in log and "start 2 is 1 h ahead" in log
    assert store.has_happened('"f":"heal"', '"fault":"clock"', '"type":"ok"')
    wait_for(lambda: not store.running())


def test_the_system_is_not_blamed_if_the_call_server_dies(store: Trial) -> None:
    with ended(store.start(campaign("wall", [JUMP_BACK], 600))) as process:
        wait_for(lambda: store.has_happened('"type":"ok"', '"fault":"clock"'), LIMIT_SECONDS)
        os.kill(store.children()["calls"].pid, signal.SIGKILL)
        process.send_signal(signal.SIGINT)
        output, _ = process.communicate(timeout=LIMIT_SECONDS)
    assert store.outcome()["verdict"] == "unknown", output
    assert "call server" in store.outcome()["reason"]
