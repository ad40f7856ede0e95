"""A last-writer-wins store in real processes, whose description has `consistency: eventual`."""

import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from rashomon.harness.report.run_directory import read_results
from tests.support import last_writer_server
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

STORE = {
    "run": f"exec $PYTHON -S {last_writer_server.__file__} $clock $flaw $ME $REPLICAS",
    "options": {"clock": "wall", "flaw": "none"},
    "http": {
        "port": 8000,
        "operations": {
            "read": {"request": "GET /kv/{key}", "result": "", "results": {404: None}},
            "write": {"request": "PUT /kv/{key}", "body": "{value}"},
            "delete": {"request": "DELETE /kv/{key}", "results": {404: None}},
        },
    },
}
PARTITION = {"partition": {"target": "n3", "at_seconds": [0.7], "for_seconds": 1.5}}
RESTART = {"kill": {"target": "all", "at_seconds": [2.4], "for_seconds": 0.3}}
PAUSE = {"pause": {"target": "n1", "at_seconds": [1.5], "for_seconds": 0.5}}


def run(directory, options, faults, promise="eventual", **keys):
    require_networks()
    campaign = {
        "systems": {"store.yaml": options},
        "workloads": {"register": {"delete": 1}},
        "replicas": 3,
        "duration_seconds": 4,
        "recovery_seconds": 4 if "flaw" in options else 30,
        "clients": {"concurrency": 6, "rate_per_second": 60},
        "faults": {"outages": faults},
        **keys,
    }
    (directory / "store.yaml").write_text(yaml.safe_dump({**STORE, **({"consistency": promise} if promise else {})}))
    (directory / "campaign.yaml").write_text(yaml.safe_dump(campaign))
    command = [Path(sys.executable).with_name("rashomon"), "run", "campaign.yaml"]
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=240, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return " ".join(done.stdout.split()), read_results((directory / "results/latest").resolve(), [])


@pytest.mark.parametrize("clock", ["wall", "lamport"])
def test_a_correct_store_has_no_finding(tmp_path, clock):
    output, result = run(tmp_path, {"clock": clock}, [PARTITION, PAUSE, RESTART])
    assert result.verdict == "valid"
    assert result.statistics("staleness")["stale"]
    assert result.operations.by_function["delete"].ok
    assert "already shows a violation" not in output


@pytest.mark.parametrize(
    ("flaw", "fault", "anomaly", "headline"),
    [
        ("never-repairs", PARTITION, "replica behind", "Replica behind"),
        ("forgets", RESTART, "lost write", "A write was lost"),
        ("no-tombstones", PARTITION, "resurrected key", "sent the deleted value back"),
    ],
)
def test_a_broken_store_is_found(tmp_path, flaw, fault, anomaly, headline):
    output, result = run(tmp_path, {"flaw": flaw}, [fault], expect="violation")
    assert result.findings[0].anomaly == anomaly
    assert headline in output
    assert "before any other replica had it" not in output
    assert ("with the response 200 true" in result.findings[0].sentence) == (anomaly == "resurrected key")


def test_a_delete_that_finds_nothing_proves_no_resurrection(tmp_path):
    partition = {"partition": {"target": "n3", "at_seconds": [0.7], "for_seconds": 3}}
    _, result = run(tmp_path, {"flaw": "deletes-need-peers"}, [partition])
    assert result.verdict == "valid"
    assert any("found nothing (404" in error.text for error in result.client_errors)


def test_the_line_is_suggested_once_after_stale_reads(tmp_path):
    output, _ = run(tmp_path, {}, [PARTITION], promise=None, expect="violation", seeds=[1, 2])
    assert output.count("`consistency: eventual`") == 1


def test_the_check_of_the_client_uses_the_campaigns_checkers(tmp_path):
    output, _ = run(tmp_path, {}, [PARTITION], promise=None, checks={"checkers": ["staleness"]})
    assert "already shows a violation" not in output
    assert "`consistency: eventual`" not in output
