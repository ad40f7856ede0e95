"""A search in etcd prints a violation during its first run, and spends no time on waiting."""

from __future__ import annotations

import json
import shutil

import pytest

from rashomon.checking.history.events import AIMED, SavedHistory
from rashomon.checking.history.faults import find_injections
from rashomon.harness.engine.idle_time import SETTLING_SECONDS
from rashomon.harness.runs.stale_read_chance import MISSED_CHANCE
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from tests.support.external_systems import skip_client_check
from tests.support.trial import Trial, ended
from tests.support.wired import require_networks

pytestmark = [pytest.mark.long, pytest.mark.skipif(not shutil.which("etcd"), reason="needs etcd")]

STALE = {"etcd": {"serializable": True}}


@pytest.fixture
def trial(tmp_path):
    require_networks()
    trial = Trial(tmp_path)
    trial.place = tmp_path
    skip_client_check(trial, str(BUILTIN_SYSTEMS_DIRECTORY / "etcd.yaml"))
    return trial


def write_campaign(trial, **keys):
    (trial.folder / "plan.yaml").write_text(json.dumps({"replicas": 3, **keys}))


def test_a_violation_is_printed_while_its_run_continues(trial):
    partition = {"shape": "isolate", "target": "n1", "at_seconds": [1], "for_seconds": 3000}
    write_campaign(trial, systems=STALE, faults={"partition": partition}, duration_seconds=3600)
    with ended(trial.begin("explore", "plan.yaml")) as process:
        assert any(line.startswith("  violation: ") for line in process.stdout)
        assert not list(trial.results.glob("plan/*/results.json"))
        process.terminate()
        assert "finding 1" in process.stdout.read()
        assert process.wait() == 1


@pytest.mark.parametrize("where", [[], ["--cluster", "simulated", "--jobs", "1"]], ids=["real", "virtual"])
def test_the_first_run_finds_the_stale_read(trial, where):
    write_campaign(trial, systems=STALE)
    code, output = trial.run("explore", "plan.yaml", "--runs", "1", "--seed", "1", *where)
    assert code == 1, output
    assert "stale read" in output


def test_a_schedule_of_hours_ends_after_its_failovers_and_can_be_replayed(trial):
    partition = {"shape": "isolate", "target": "leader", "at_seconds": [3600, 10_800], "for_seconds": 3600}
    clients = {"rate_per_second": 100, "dedicated_readers": True}
    write_campaign(
        trial,
        systems="etcd",
        faults={"partition": partition},
        clients=clients,
        duration_seconds=18_000,
        skip_idle_time=True,
    )
    code, output = trial.run("run", "plan.yaml")
    assert code == 0, output
    assert MISSED_CHANCE not in output
    history = SavedHistory(trial.results / "latest/history.jsonl")
    injections = find_injections(history)
    assert [injection.proof for injection in injections] == ["verified", "verified"]
    writes = [event["time"] for event in history if (event["type"], event["f"]) == ("ok", "write")]
    assert injections[0].began >= SETTLING_SECONDS * 1e9
    assert all(any(injection.began < time < injection.healing_at for time in writes) for injection in injections)
    between = (event for event in history if injections[0].ended < event["time"] < injections[1].began)
    read_back = [event for event in between if event.get(AIMED) and event["type"] == "ok"]
    for replica in ("n1", "n2", "n3"):
        assert len({event["key"] for event in read_back if event["replica"] == replica}) > 3
    code, output = trial.run("replay", "results/latest")
    assert code == 0, output


def test_two_clusters_at_once_have_no_finding_and_leave_nothing_behind(trial):
    write_campaign(trial, systems="etcd", workloads="register", faults=["partition", "kill"], duration_seconds=12)
    code, output = trial.run("explore", "plan.yaml", "--runs", "3", "--jobs", "2")
    assert code == 0, output
    assert not trial.running()
