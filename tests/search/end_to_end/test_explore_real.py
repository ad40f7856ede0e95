"""`rashomon explore` on real replicas."""

from __future__ import annotations

import json
import signal

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.run.liveness import CRASHED
from rashomon.checking.history.events import SavedHistory
from rashomon.checking.history.faults import find_injections
from tests.support.dictionary import SERVER
from tests.support.external_systems import HTTP, skip_client_check
from tests.support.file_store_runs import DESCRIPTION, STORE
from tests.support.snapshots import wording
from tests.support.trial import RECOVERY_SECONDS, Trial, ended
from tests.support.waiting import wait_for
from tests.support.wired import require_disk_errors, require_networks

pytestmark = pytest.mark.long
ONLY_KILLS = {"faults": {"kill": {"target": "one"}}, "explore": {"triggers": {}}}
"""The test of values follows the two patterns that need no values, and one repetition of their finding."""


def prepare(directory, description, seconds):
    require_networks()
    (directory / "store.yaml").write_text(description)
    campaign = {
        "systems": "store.yaml",
        "replicas": 1,
        "workloads": {"register": {"read": 1, "write": 4, "shared_keys": False}},
        "faults": {"kill": {"target": "n1", "at_seconds": [seconds - 2], "for_seconds": 0.5}},
        "clients": {"concurrency": 4, "rate_per_second": 200},
        "duration_seconds": seconds,
        "recovery_seconds": RECOVERY_SECONDS,
        "minimum_operations": 1,
    }
    (directory / "plan.yaml").write_text(json.dumps(campaign))
    trial = Trial(directory)
    skip_client_check(trial, str(directory / "store.yaml"))
    return trial, ["explore", str(directory / "plan.yaml"), "--results", str(trial.results)]


def state_of(trial):
    (path,) = trial.results.glob("plan/*-explore/explore-real.json")
    return json.loads(path.read_text())


def test_file_changes_are_learned_and_the_next_call_uses_crash_points(tmp_path):
    require_disk_errors()
    trial, command = prepare(tmp_path, f"run: exec {STORE}{DESCRIPTION}", 8)
    code, output = trial.run(*command, "--runs", "1")
    assert code == 0, output
    assert snapshot("No finding in 1 run") in wording(output)
    assert state_of(trial)["learned"]["0"]["changes_files"]

    code, output = trial.run(*command, "--runs", "1")
    assert code == 0, output
    assert snapshot("resuming after 1 run") in wording(output)
    assert snapshot("one replica crashes at each point") in wording(output)
    assert trial.has_happened('"fault":"kill"', "n1 was held")


def test_ctrl_c_keeps_a_finding_and_its_campaign_shows_it(tmp_path):
    trial, command = prepare(
        tmp_path, f"run: exec python3 {SERVER} 0.0.0.0 8000\n{HTTP}", 5
    )  # it keeps nothing on disk
    with ended(trial.begin(*command, "--runs", "5", "--jobs", "1")) as process:
        assert any(line.startswith("run 2  finding 1 again") for line in process.stdout)
        process.send_signal(signal.SIGINT)
        output = process.stdout.read()
        assert process.wait() == 1, output
    assert snapshot("the next invocation will continue to reduce it") in wording(output)
    assert "lost write" in state_of(trial)["findings"][0]["anomalies"]
    (page,) = trial.results.glob("plan/*-explore/report.html")
    assert output.endswith(f"analysis: {page}\n")
    assert "The search was interrupted." in page.read_text() and 'class="picture' in page.read_text()
    wait_for(lambda: not trial.running())

    (campaign,) = trial.results.glob("plan/*-explore/finding-1.yaml")
    code, output = trial.run("run", str(campaign), "--results", str(trial.results))
    assert code == 0, output
    assert snapshot("violation, as expected") in wording(output)


def test_values_that_the_healthy_system_changes_are_left_out(tmp_path):
    rounding = SERVER.read_text().replace(
        "json.loads(", "json.JSONDecoder(parse_int=lambda text: int(float(text))).decode("
    )
    (tmp_path / "server.py").write_text(rounding.replace('Length"])))', 'Length"])).decode())'))
    trial, command = prepare(tmp_path, f"run: exec python3 $HERE/server.py 0.0.0.0 8000\n{HTTP}", 5)
    campaign = json.loads((tmp_path / "plan.yaml").read_text())
    (tmp_path / "plan.yaml").write_text(json.dumps({**campaign, **ONLY_KILLS}))
    _, output = trial.run(*command, "--runs", "4", "--jobs", "1")
    assert snapshot("left out: large integers (no replica returned them unchanged)") in wording(output)
    assert snapshot("accepted: Unicode, strings of 1, 8 and 64 KiB") in wording(output)
    assert not any("value from nowhere" in run["anomalies"] for run in state_of(trial)["runs"])


def test_a_slow_restart_does_not_use_up_the_fault_that_it_should_overlap(tmp_path):
    start = "if test -e started; then sleep 4; fi; touch started"
    trial, _ = prepare(tmp_path, f"run: {start}; exec {STORE}{DESCRIPTION}", 8)
    campaign = json.loads((tmp_path / "plan.yaml").read_text())
    latency = {"links": "clients", "latency_ms": 5, "at_seconds": [1], "for_seconds": 3}
    faults = {"both": [{"latency": latency}, {"kill": {"at_seconds": [2], "for_seconds": 0.5}}]}
    (tmp_path / "plan.yaml").write_text(json.dumps({**campaign, "faults": faults, "skip_idle_time": True}))
    _, output = trial.run("run", str(tmp_path / "plan.yaml"), "--results", str(trial.results))
    history = SavedHistory(trial.run_directory() / "history.jsonl")
    latency, kill = find_injections(history)
    writes = [event["time"] for event in history if (event["type"], event["f"]) == ("ok", "write")]
    assert any(kill.healing_at < time < latency.healing_at for time in writes), output


def test_a_crash_in_the_test_of_values_is_a_finding(tmp_path):
    fragile = "(lambda body: json.loads(body) if len(body) < 60_000 else __import__('os').abort())("
    (tmp_path / "server.py").write_text(SERVER.read_text().replace("json.loads(", fragile))
    trial, command = prepare(tmp_path, f"run: exec python3 $HERE/server.py 0.0.0.0 8000\n{HTTP}", 5)
    campaign = json.loads((tmp_path / "plan.yaml").read_text())
    (tmp_path / "plan.yaml").write_text(json.dumps({**campaign, **ONLY_KILLS}))
    code, output = trial.run(*command, "--runs", "4", "--jobs", "1")
    assert code == 1, output
    assert [CRASHED] in [run["anomalies"] for run in state_of(trial)["runs"]], output
