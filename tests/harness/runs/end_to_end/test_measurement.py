"""The failover of real processes is measured, and a search outlasts it."""

from __future__ import annotations

import json
import sys
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner

from rashomon.cli.main import main
from rashomon.harness.clusters.used_files import FileUseTracer
from rashomon.harness.runs.real import create_cluster
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.harness.systems.measured import FAILOVER_LIMIT_SECONDS, Measured
from rashomon.init.trials.restart_trial import try_restarts
from tests.support import start_lines
from tests.support.wired import require_networks, require_strace

pytestmark = pytest.mark.long

STORE = Path(start_lines.__file__).with_name("leased_store.py")


def describe(project: Path, arguments: str, **keys: object) -> Path:
    require_networks()
    start = [
        {"run": f"{sys.executable} -IS {STORE} {number} {arguments}", "ports": [8000 + number]} for number in (1, 2, 3)
    ]
    refused = [{"status": 503}]
    operations = {
        "read": {"request": "GET /{key}", "result": "", "refused": refused},
        "write": {"request": "PUT /{key}", "body": "{value}", "refused": refused},
    }
    path = project / "store.yaml"
    http = {"port": [8001, 8002, 8003], "operations": operations}
    path.write_text(yaml.safe_dump({"start": start, "http": http, **keys}))
    return path


def measured(project: Path, arguments: str, /, **keys: object) -> Measured:
    report = try_restarts(load_external_system(str(describe(project, arguments, **keys))), print)
    assert report.measured and report.measured.restart_seconds is not None
    assert all(report.keeps_data.values()) and "one" in report.keeps_data
    return report.measured


def test_a_replica_under_strace_can_be_paused(tmp_path: Path) -> None:
    """A search measures on the cluster whose files it lists."""
    require_strace()
    cluster = create_cluster("local", 3, make_system(str(describe(tmp_path, "4")), {}))
    cluster.host.wrap_command = FileUseTracer(tmp_path).wrap
    with cluster:
        cluster.pause("n1")
        assert cluster.host.state("n1") == "paused"
        cluster.resume("n1")
        cluster.kill("n1")
        assert cluster.host.state("n1") == "down"


def test_a_leader_that_no_response_reveals_is_found_by_pausing_each_replica(tmp_path: Path) -> None:
    result = measured(tmp_path, "4 --forward")
    assert result.failover_seconds is not None and result.copies is None


@pytest.mark.parametrize(("arguments", "keys"), [("0", {}), ("0 --forward", {}), ("600", {"promote": "true"})])
def test_a_failover_that_cannot_come_is_assumed_early(tmp_path: Path, arguments: str, keys: dict[str, str]) -> None:
    result = measured(tmp_path, arguments, **keys)
    assert result.no_failover_within_seconds and result.no_failover_within_seconds < FAILOVER_LIMIT_SECONDS
    assert [row.title for row in result.rows() if row.is_assumed] == ["failover"]


def test_a_stored_failover_is_awaited_although_there_is_a_command(tmp_path: Path) -> None:
    result = measured(tmp_path, "600", promote="true", measured={"start_seconds": 1, "failover_seconds": 4})
    assert result.no_failover_within_seconds == 6


def test_a_search_measures_a_slow_failover_and_outlasts_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    command = ["explore", str(describe(tmp_path, "30")), "--runs", "1", "--jobs", "1"]
    output = CliRunner().invoke(main, command).output
    (path,) = {path.resolve() for path in tmp_path.rglob("explore-real.json")}
    state = json.loads(path.read_text())
    assert "Measuring store" in output and state["learned"]["0"]["measured"]["failover_seconds"] is not None
    counts = json.loads(Path(state["runs"][0]["folder"], "results.json").read_text())["counts"]
    assert counts["faults"][0]["takeovers"] == 1
