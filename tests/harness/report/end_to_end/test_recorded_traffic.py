"""Findings on real clusters and in virtual time are explained by the path of their values."""

import re
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from rashomon.checking.history.events import SavedHistory
from rashomon.checking.history.faults import find_injections
from rashomon.harness.diagnosis.log_lines import read_virtual_logs, virtual_lines
from rashomon.harness.report.run_directory import read_results
from rashomon.simulation.virtual_time.support import unavailable_reason
from tests.simulation.simulator.servers.support import PYTHON
from tests.support import gossip_store
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

STORE = {
    "run": f'exec {PYTHON} -S {gossip_store.__file__} $ME "$REPLICAS"',
    "http": {
        "port": 8000,
        "operations": {
            "read": {"request": "GET /kv/{key}", "result": ""},
            "write": {"request": "PUT /kv/{key}", "body": "{value}"},
        },
    },
}
CAMPAIGN = {
    "systems": "store.yaml",
    "replicas": 3,
    "duration_seconds": 4,
    "recovery_seconds": 3,
    "clients": {"concurrency": 6, "rate_per_second": 40},
    "faults": {"partition": {"target": "n3", "at_seconds": [1.5], "for_seconds": 1.5}},
    "expect": "violation",
}
# A partition would not always lose writes: a primary that excludes its backups one by one has the higher view, and stays.
LOST_BY_PRIMARY = {
    **CAMPAIGN,
    "systems": {"primary-backup": {"replication": "async", "replication_interval_seconds": 60}},
    "workloads": {"register": {"odd_values": 0, "cas": 0}},
    "clients": {"concurrency": 6, "rate_per_second": 60},
    "duration_seconds": 5,
    "faults": {"kill": {"target": "leader", "at_seconds": [1.5], "for_seconds": 3}},
}


def run(directory: Path, campaign, *options):
    (directory / "store.yaml").write_text(yaml.safe_dump(STORE))
    (directory / "campaign.yaml").write_text(yaml.safe_dump(campaign))
    command = [Path(sys.executable).with_name("rashomon"), "run", "campaign.yaml", *options]
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=240, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return " ".join(done.stdout.split()), read_results((directory / "results/latest").resolve(), [])


def paths_of(result):
    return [finding.explanation for finding in result.findings if finding.explanation and finding.explanation.facts]


def test_local_processes_and_their_password(tmp_path):
    require_networks()
    output, result = run(tmp_path, CAMPAIGN, "--keep-data")
    assert re.search(r'acknowledged the write of \d+ at [\d.]+ s: 200 \{"ok": true\}', output)
    assert any("partition" in " ".join(path.facts) for path in paths_of(result))
    assert "The path of the value" in result.report.read_text()
    files = [path for path in (tmp_path / "results").rglob("*") if path.is_file()]
    # The check of the client is a run too, and has a stale read whenever a message is slower than the next request.
    runs = [read_results(path.parent, []) for path in files if path.name == "results.json"]
    traffic = {run.directory / "traffic.pcap" for run in runs if run.verdict != "valid"}
    assert {path for path in files if gossip_store.PASSWORD.encode() in path.read_bytes()} == traffic != set()


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 7))])
def test_in_virtual_time_the_receivers_confirm_each_arrival(tmp_path, seed):
    if reason := unavailable_reason():
        pytest.skip(f"needs a machine with virtual time: {reason}")
    faults = [{"partition": {"target": "n3", "at_seconds": [1.5], "for_seconds": 1}}]
    faults += [
        {"packet-loss": {"at_seconds": [2.6], "for_seconds": 1}},
        {"pause": {"target": "n2", "at_seconds": [3], "for_seconds": 0.7}},
    ]
    _, result = run(tmp_path, {**CAMPAIGN, "faults": {"all": faults}, "seeds": seed}, "--cluster", "simulated")
    lines = virtual_lines(read_virtual_logs(result.directory)[0])
    read_ns = {(line.replica, line.text.removeprefix("received ")): line.time for line in lines}
    faults = find_injections(SavedHistory(result.directory / "history.jsonl"))
    (pause,) = [fault for fault in faults if fault.fault == "pause"]
    arrived = [(path, message) for path in paths_of(result) for message in path.messages if message.arrival]
    assert arrived
    for path, message in arrived:
        value = next(value for value in path.values if value in message.body["text"])
        is_paused = message.target == "n2" and pause.began <= message.arrival <= pause.ended
        assert 0 <= read_ns[message.target, value] + 1000 - message.arrival < (10**9 if is_paused else 10**7)
    for path in paths_of(result):
        for node, value in re.findall(r"(n\d) never received (\d+)", " ".join(path.facts)):
            assert (node, value) not in read_ns


@pytest.mark.parametrize("cluster", ["local", pytest.param("docker", marks=[pytest.mark.docker, pytest.mark.long])])
def test_built_in_replicas(tmp_path, cluster):
    output, result = run(tmp_path, LOST_BY_PRIMARY, "--cluster", cluster)
    assert re.search(r"acknowledged the write of \d+ at", output)
    assert any(path.cause == "n1 acknowledged the write before any other replica had it" for path in paths_of(result))
