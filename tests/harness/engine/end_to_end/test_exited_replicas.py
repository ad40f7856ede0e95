"""A run does not wait for the recovery of replicas that have all exited for good."""

from __future__ import annotations

import json
import subprocess
import sys
import threading
from itertools import dropwhile
from pathlib import Path

import pytest

from rashomon.checking.checkers.run.liveness import CRASHED, DIED, PROGRESS, STALLED
from rashomon.checking.history.events import WORK_OVER, read_history
from rashomon.faults.cluster import ClusterError
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.engine.phase_inputs import KnownDamage
from rashomon.harness.engine.recovery import probe as recovery_probe
from rashomon.harness.engine.run_part import ActiveRun
from rashomon.harness.runs.run import NoProgress, run
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.search.real.subject import load_entry
from tests.support.start_lines import STORE
from tests.support.waiting import wait_for
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

SERVER = "exec $PYTHON -S $HERE/store.py 8000 data $([ $ME = n2 ] || echo --primary 8000)"
OPERATIONS = {
    "read": {"request": "GET /{key}", "result": "", "missing": [{"status": 404}]},
    "write": {"request": "PUT /{key}", "body": "{value}"},
}


def write_campaign(project: Path, starts: str, replicas: int = 2) -> None:
    """Write a campaign that restarts all replicas, which exit unless the shell condition `starts` holds."""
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
        "replicas": replicas,
        "faults": {"kill": {"target": "all", "at_seconds": [0.5], "for_seconds": 0.5}},
        "duration_seconds": 2,
        "recovery_seconds": 600,
    }
    (project / "campaign.yaml").write_text(json.dumps(campaign))


def observations_after_restart(project: Path, starts: str) -> dict[str, str]:
    """Return the harness's events by kind."""
    write_campaign(project, starts)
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


def test_a_search_waits_only_briefly_for_a_cluster_without_a_majority(tmp_path: Path) -> None:
    write_campaign(tmp_path, "{ [ $ME = n3 ] && exec sleep 600; }", replicas=3)
    (case,) = load_campaign(tmp_path / "campaign.yaml")
    result = run(case, tmp_path / "run", NoProgress(), threading.Event(), known_damage=KnownDamage())
    (stall,) = (event for event in read_history(tmp_path / "run/history.jsonl") if event["f"] == STALLED)
    assert result.anomalies == [CRASHED]
    assert "no operation succeeded within 10 s" in stall["value"]


def describe_single_server(project: Path, script: str) -> Path:
    require_networks()
    (project / "store.py").write_text(STORE.read_text().replace("127.0.0.1", "0.0.0.0"))
    description = {"http": {"port": 8000, "operations": OPERATIONS}, "run": script}
    (project / "store.yaml").write_text(json.dumps(description))
    return project / "store.yaml"


def test_a_replica_that_exits_at_its_first_start_is_not_restarted(tmp_path: Path) -> None:
    script = "[ -e tried ] || { touch tried; exit 5; }; exec $PYTHON -S $HERE/store.py 8000 data"
    system = load_external_system(str(describe_single_server(tmp_path, script)))
    with make_cluster("local", 1, system) as cluster:
        wait_for(lambda: cluster.state("n1") == "down", 60)
        with pytest.raises(ClusterError, match="exit code 5"):
            cluster.begin_run("run", seed=1)


@pytest.mark.usefixtures("real_files")
def test_a_replica_that_exits_while_the_first_run_begins_is_not_restarted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    first_start = "touch tried; until [ -e $HERE/exit ]; do sleep 0.1; done; exit 5"
    script = f"[ -e tried ] || {{ {first_start}; }}; exec $PYTHON -S $HERE/store.py 8000 data"
    system = load_external_system(str(describe_single_server(tmp_path, script)))
    with make_cluster("local", 1, system) as cluster:
        repair = cluster._repair

        def exit_and_repair() -> None:
            (tmp_path / "exit").touch()
            wait_for(lambda: cluster.state("n1") == "down", 60)
            repair()

        monkeypatch.setattr(cluster, "_repair", exit_and_repair)
        with pytest.raises(ClusterError, match="exit code 5"):
            cluster.begin_run("run", seed=1)
        assert cluster.state("n1") == "down"


@pytest.mark.usefixtures("real_files")
def test_the_probe_ends_with_the_last_replica(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    script = "$PYTHON -S $HERE/store.py 8000 data & until [ -e $HERE/exit ]; do sleep 0.1; done; exit 5"
    description = describe_single_server(tmp_path, script)
    probe = recovery_probe._probe

    def exit_and_probe(active: ActiveRun) -> None:
        (tmp_path / "exit").touch()
        wait_for(active.environment.have_all_exited, 60)
        probe(active)

    monkeypatch.setattr(recovery_probe, "_probe", exit_and_probe)
    campaign = {"systems": str(description), "workloads": "register", "replicas": 1, "faults": "none"}
    (case,) = load_entry({**campaign, "duration_seconds": 1, "recovery_seconds": 20})
    result = run(case, tmp_path / "run", NoProgress(), threading.Event())
    assert CRASHED in result.anomalies
    history = read_history(tmp_path / "run/history.jsonl")
    probed = dropwhile(lambda event: event.get("value") != WORK_OVER, history)
    assert sum(event["type"] == "invoke" for event in probed) in (1, 2)
