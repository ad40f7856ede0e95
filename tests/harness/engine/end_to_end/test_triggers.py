"""Faults that wait for a line in the log of a real replica, or for a change of its files."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.harness.runs.replay import compare_runs, read_spec
from rashomon.secrets.redact import reread_environment
from tests.support.file_store_runs import STORE, completed, run_until
from tests.support.snapshots import wording

pytestmark = pytest.mark.long


@pytest.fixture(autouse=True)
def token(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setenv("API_TOKEN", "correct horse")
    reread_environment()
    yield
    reread_environment()


def test_a_file_of_the_leader_triggers_a_kill_of_that_replica(tmp_path: Path) -> None:
    trigger = {"file": "*.dump", "is": "replaced", "of": "leader", "after_ms": 30}
    faults = {"kill": {"trigger": trigger, "for_seconds": 0.1}}
    _, history = run_until(tmp_path, lambda history: completed(history, "heal"), faults=faults, replicas=2)
    kill = completed(history, "inject")[0]
    assert (kill["type"], kill["targets"], kill["roles"]) == ("ok", ["n2"], {"n2": "leader"})
    assert kill["after_ms"] >= 30
    assert f"at most {kill['after_ms']:,} ms after n2 replaced data/store.dump" in kill["evidence"]["detail"]
    assert read_spec(tmp_path / "run").nemesis.streams[0].trigger.is_ == "replaced"
    assert compare_runs(tmp_path / "run", tmp_path / "run").same


def test_a_flood_of_lines_with_a_secret_causes_one_fault_at_a_time(tmp_path: Path) -> None:
    flood = 'while :; do yes "tick for $API_TOKEN" | head -n 100; sleep 0.1; done'
    faults = {"pause": {"trigger": {"log": "tick*horse"}, "target": "n1", "for_seconds": 0.1}}
    script = {"store": f"exec {STORE}", "flood": flood}
    _, history = run_until(tmp_path, lambda history: len(completed(history, "heal")) > 1, script, faults=faults)
    steps = [(event["f"], event["number"]) for event in history if event["process"] == "nemesis"]
    assert steps[:8] == [(f, number) for number in (1, 2) for f in ("inject", "inject", "heal", "heal")]
    assert completed(history, "inject")[0]["trigger"] == snapshot('n1 wrote "tick for ***"')
    assert not [file for file in (tmp_path / "run").rglob("*.*") if "correct horse" in file.read_text()]


def test_another_fault_does_not_make_up_for_a_trigger_that_never_fires(tmp_path: Path) -> None:
    both = [{"pause": {"at_seconds": [0], "for_seconds": 0.1}}, {"kill": {"trigger": {"log": "misspelled"}}}]
    results, _ = run_until(tmp_path, lambda history: completed(history, "heal"), faults={"both": both})
    (check,) = [check for check in results["checks"] if check["checker"] == "faults"]
    assert (check["verdict"], check["statistics"]["verified"]) == ("unknown", 1)
    assert check["sentence"].startswith("kill was never triggered")


def test_triggers_that_never_fire_list_the_observed_events(tmp_path: Path) -> None:
    triggers = [
        {"log": "snapshot saved"},
        {"file": "store.dump", "is": "removed"},
        {"log": "starting"},
        {"log": "snapshot", "of": "leader"},
    ]
    faults = {"never": [{"kill": {"trigger": trigger}} for trigger in triggers]}
    script = f"echo starting; exec {STORE}"
    results, _ = run_until(
        tmp_path,
        lambda history: len(completed(history, "write")) > 50,
        script,
        faults=faults,
        replicas=2,
        clients={"concurrency": 4, "rate_per_second": 150, "mode": "n1", "timeout_seconds": 10},
    )
    (check,) = [check for check in results["checks"] if check["checker"] == "faults"]
    assert results["verdict"] == check["verdict"] == "unknown"
    for sentence in (
        snapshot(
            'kill was never triggered while waiting for the log line "snapshot saved"; the most similar events were: "WARNING snapshot written with '
        ),
        snapshot('store.dump to be removed; the most similar events were: "data/store.dump is replaced"'),
        snapshot('"starting": the line was logged only while the trigger was inactive'),
        snapshot("or not on the leader"),
    ):
        assert sentence in wording(check["sentence"])
    assert "correct horse" not in check["sentence"]
