"""Restarts that are slow, that wait for each other, or that need a step or another command."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import yaml

import rashomon
from rashomon.faults.cluster import ClusterError
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.clusters import replicas
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.runs.run import run_quietly
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.start_lines import order
from tests.support.start_lines import describe_operated_store
from tests.support.wired import require_disk_errors, require_networks

pytestmark = pytest.mark.long

SEALED = ("8001 one --sealed", "./unseal 8001")


@pytest.fixture(autouse=True)
def brief_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    require_networks()
    monkeypatch.setattr(replicas, "_RESTART_SECONDS", 0.05)
    monkeypatch.setattr(order, "_IDLE_SECONDS", 0.05)


def live(path: Path) -> Any:
    return rashomon.cluster(
        str(path), clients={"timeout_seconds": 20}, check_client=False, results=path.parent / "results"
    )


@contextmanager
def started(path: Path) -> Iterator[RealCluster]:
    system = load_external_system(str(path))
    with make_cluster("local", system.replicas, system) as cluster:
        cluster.begin_run("first", seed=1)
        yield cluster


def run_with_kill(path: Path, **options: Any) -> dict[str, Any]:
    faults = {"kill": {"at_seconds": [0.5], "for_seconds": 0.1, **options}}
    campaign = {"systems": path.name, "replicas": 1, "duration_seconds": 2, "recovery_seconds": 2, "faults": faults}
    path.with_name("test.yaml").write_text(json.dumps(campaign))
    (case,) = load_campaign(path.with_name("test.yaml"))
    return run_quietly(case, path.parent, threading.Event())[0].as_json()


@pytest.mark.parametrize(
    ("step", "is_kept"),
    [
        ("cat note", False),
        ("touch other; sync other", False),
        ("sync second", False),
        ("sync note", True),
        ("sync -f .", True),
        ("ln note link; sync link", True),
        ("mv note other; sync other; mv other note", True),
    ],
)
def test_a_power_loss_keeps_what_a_later_step_has_synced(tmp_path: Path, step: str, is_kept: bool) -> None:
    require_disk_errors()
    path = describe_operated_store(tmp_path, "8001 one", step)
    keys = yaml.safe_load(path.read_text())
    keys["start"][0]["run"] = 'echo "has: $(cat note)"; echo text | tee second >note; ./store 8001 one'
    path.write_text(yaml.safe_dump(keys))
    assert run_with_kill(path, power=True)["faults"]["verified"] == 1
    assert ("has: text" in next(tmp_path.rglob("logs/n1.log")).read_text()) == is_kept


@pytest.mark.parametrize("ending", ["", " &"])
def test_the_script_of_a_finding_has_the_users_own_lines(tmp_path: Path, ending: str) -> None:
    shaping = ["export PORT=8001", "mkdir -p work; cd work", 'serve() { ../store "$@"; }']
    path = describe_operated_store(tmp_path, "rm -rf work", shaping[0], "echo hello", *shaping[1:], "8001 one")
    keys = yaml.safe_load(path.read_text())
    keys["start"][-1]["run"] = line = f"serve $PORT one --lock{ending}"
    path.write_text(yaml.safe_dump(keys))
    findings = [finding for check in run_with_kill(path)["checks"] for finding in check["findings"]]
    (command,) = {kept["command"] for finding in findings if finding.get("crash") for kept in finding["crash"]["kept"]}
    assert command.splitlines() == [*shaping, line]


def test_a_slow_restart_with_another_command_and_a_step_is_healed(tmp_path: Path) -> None:
    path = describe_operated_store(tmp_path, "8001 one --bootstrap --sealed", after_each_start="./unseal $PORT")
    keys = yaml.safe_load(path.read_text())
    keys["start"][0]["restart"] = "test $START = 2 && ./store 8001 one --sealed --recovery 1"
    path.write_text(yaml.safe_dump(keys))
    with live(path) as cluster:
        cluster.client("n1", retry_seconds=0).read("x").assert_ok()
        with cluster.fault("kill") as fault:
            pass
        assert fault.healing.effective
        cluster.client("n1", retry_seconds=0).write("y", 2).assert_ok()


def test_a_restart_that_waits_for_another_fault_is_no_failed_healing(tmp_path: Path) -> None:
    with live(describe_operated_store(tmp_path, "8001 one --awaits 8002", "8002 two")) as cluster:
        with cluster.fault("kill", target="n2"), cluster.fault("kill", target="n1") as inner:
            pass
        assert inner.healing.effective is None


def test_a_replica_that_exits_late_in_its_restart_fails_the_healing(tmp_path: Path) -> None:
    path = describe_operated_store(tmp_path, "8001 one --lock")
    results = run_with_kill(path)
    assert results["verdict"] == "violation"
    assert "holds the lock" in json.dumps(results) and "with `after_each_start`" in json.dumps(results)


def test_a_failed_start_quotes_no_error_of_an_earlier_start(tmp_path: Path) -> None:
    path = describe_operated_store(tmp_path, "8001 one --lock $(test -e one || echo panic: recovered >&2)")
    assert "recovered" not in run_with_kill(path)["reason"]


def test_replicas_that_wait_for_each_other_restart_together(tmp_path: Path) -> None:
    path = describe_operated_store(tmp_path, "8001 one --awaits 8002", "8002 two", ready_seconds=600)
    with live(path) as cluster:
        with cluster.fault("kill", target="all") as fault:
            pass
        assert fault.healing.effective


def test_a_replica_that_needs_an_idle_earlier_one_is_started_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(replicas, "_RESTART_SECONDS", 60)
    with started(describe_operated_store(tmp_path, "8001 one --recovery 3", "8002 two --needs 8001")) as cluster:
        cluster.change_together(cluster.kill, cluster.replicas)
        cluster.change_together(cluster.restart, cluster.replicas)
        assert (cluster.state("n2"), cluster.deaths()) == ("up", [])


def test_replicas_start_together(tmp_path: Path) -> None:
    path = describe_operated_store(tmp_path, "8001 one --awaits 8002", "8002 two", start_together=True)
    (tmp_path / "one").mkdir()  # even the first start waits
    with started(path) as cluster:
        assert cluster.status("n1") is not None


def test_replicas_that_start_together_restart_in_order(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(order, "_IDLE_SECONDS", 60)
    monkeypatch.setattr(replicas, "_RESTART_SECONDS", 60)
    lines = "8001 one --recovery 2", "8002 two $([ -e two ] && echo --needs 8001) || echo too early"
    with started(describe_operated_store(tmp_path, *lines, start_together=True)) as cluster:
        cluster.change_together(cluster.kill, cluster.replicas)
        cluster.change_together(cluster.restart, cluster.replicas)
        assert cluster.state("n2") == "up"
        assert "too early" not in cluster.host.log_file("n2").read_text()


def test_a_step_that_fails_is_quoted(tmp_path: Path) -> None:
    path = describe_operated_store(tmp_path, "8001 one", after_each_start="echo no key for $ME; false", ready_seconds=3)
    with (
        pytest.raises(ClusterError, match=r"`after_each_start` of store\.yaml, for n1, .*no key for n1"),
        started(path),
    ):
        pass


@pytest.mark.parametrize(
    ("lines", "failure", "verdict"),
    [
        (SEALED, {"after": ["restart", "kill"], "error": "the store is sealed"}, "unknown"),
        (SEALED, {"after": ["restart"], "error": "the store is sealed"}, "violation"),
        (["8001 one --bootstrap"], {"after": ["kill"], "exits": True, "error": "error: cannot bootstrap"}, "unknown"),
        (["8001 one --lock"], {"after": ["kill"], "exits": True, "error": "error: cannot bootstrap"}, "violation"),
        (["8001 one --lock"], {"after": ["kill"], "error": "lock"}, "violation"),
    ],
)
def test_only_the_failure_that_init_has_seen_is_unknown(
    tmp_path: Path, lines: list[str], failure: dict[str, Any], verdict: str
) -> None:
    results = run_with_kill(describe_operated_store(tmp_path, *lines, failed_restart={"target": "one", **failure}))
    assert results["verdict"] == verdict, results["reason"]
    assert "with `after_each_start`" in json.dumps(results)


def test_clients_that_begin_after_a_restart_wait_for_a_slow_election(tmp_path: Path) -> None:
    path = describe_operated_store(tmp_path, "8001 one --election 11")
    campaign = {
        "systems": path.name,
        "replicas": 1,
        "duration_seconds": 15,
        "clients": {"after_first_fault": True},
        "faults": {"restart": {"at_seconds": [0], "for_seconds": 0.1}},
    }
    path.with_name("test.yaml").write_text(json.dumps(campaign))
    (case,) = load_campaign(path.with_name("test.yaml"))
    result, _ = run_quietly(case, tmp_path, threading.Event())
    assert result.verdict == "valid", result.reason
