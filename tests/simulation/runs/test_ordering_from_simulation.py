"""A simulated scenario on real replicas: the order of its events, and how often the bug shows."""

from __future__ import annotations

import json
import threading
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner
from inline_snapshot import snapshot

from rashomon.cli import replay as command
from rashomon.cli.main import main
from rashomon.harness.report.parse_results import parse_results
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.replay import compare_runs, read_spec
from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.explore.simulate_and_check import check_run
from rashomon.simulation.runs.ordering_from_simulation import adapt_to_cluster
from rashomon.simulation.simulator.run import simulate
from tests.support.snapshots import wording

pytestmark = pytest.mark.slow

SCRIPT: dict[str, Any] = {
    "operations": [
        {"at_seconds": 0.5, "process": 0, "replica": "n1", "f": "write", "key": "k", "value": 1},
        {"at_seconds": 1.0, "process": 0, "replica": "n1", "f": "write", "key": "k", "value": 2},
        {"at_seconds": 2.5, "process": 1, "replica": "n2", "f": "read", "key": "k"},
        {"at_seconds": 3.0, "process": 1, "replica": "n2", "f": "read", "key": "k"},
    ],
    "faults": [
        {
            "fault": "partition",
            "options": {"shape": "isolate", "target": "n1"},
            "at_seconds": 0.8,
            "until_seconds": 4.0,
        },
    ],
}
"""A leader acknowledges a write that no other replica has, and is cut off. Then the next leader is read."""


def spec(**more: Any) -> RunSpec:
    values = {
        "campaign": "test",
        "case": "carried",
        "seed": 1,
        "cluster": "simulated",
        "replicas": 3,
        "system": {"name": "multi-paxos", "bugs": ["replies-before-commit"]},
        "machine": "kv",
        "workload": {"name": "register"},
        "clients": {"concurrency": 2, "attempts": 5},
        "duration_seconds": 4.5,
        "simulation": {"liveness_seconds": 0},
        "minimum_operations": 0,
        "expect": "violation",
        "scenario": SCRIPT,
    }
    return RunSpec.model_validate({**values, **more})


def saved(spec: RunSpec, directory: Path) -> Path:
    directory.mkdir(parents=True)
    spec.save(directory / "run.yaml")
    return directory


def test_the_order_is_that_of_the_simulated_run() -> None:
    seen = check_run(spec(), simulate(spec()))[0]
    assert "linearizable" in {finding.kind.checker for finding in seen}, (
        "the script shows the bug where it is simulated"
    )
    carried = adapt_to_cluster(spec(), "local")
    assert carried.cluster == "local" and carried.scenario is not None
    events = [f"{step.event} {step.number or step.replica}" for step in carried.scenario.order]
    others = [event for event in events if not event.startswith("lead")]
    assert others == [
        *(
            "invoke 1",
            "complete 1",
            "inject 1",
            "invoke 2",
            "complete 2",
            "invoke 3",
            "complete 3",
            "invoke 4",
            "complete 4",
            "heal 1",
        ),
    ]
    assert events[0] == "lead n1" and events.index("inject 1") < events.index("lead n2") < events.index("invoke 3")
    times = [step.at_seconds for step in carried.scenario.order]
    assert times == sorted(times)


def test_only_simulated_scenarios_get_an_order() -> None:
    local = spec(cluster="local")
    assert adapt_to_cluster(local, "docker").scenario == local.scenario
    assert adapt_to_cluster(spec(), "simulated") == spec()
    assert adapt_to_cluster(spec(scenario=None), "local").scenario is None
    carried = adapt_to_cluster(spec(), "local")
    assert adapt_to_cluster(carried, "local") == carried, "an adapted run is replayed unchanged"


def test_a_scenario_with_its_order_can_be_saved(tmp_path: Path) -> None:
    carried = adapt_to_cluster(spec(), "local")
    assert read_spec(saved(carried, tmp_path / "run")) == carried


def outcome(*anomalies: str) -> RunResult:
    verdict = "violation" if anomalies else "valid"
    return parse_results(
        Path(), {"verdict": verdict, "checks": [{"findings": [{"anomaly": name} for name in anomalies]}]}
    )


@pytest.mark.long
def test_runs_that_show_the_bug_are_counted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    outcomes = [outcome("stale read"), outcome(), outcome("lost write", "stale read")]
    played: list[RunSpec] = []

    def run(spec: RunSpec, *_: Any, **__: Any) -> RunResult:
        played.append(spec)
        return outcomes[len(played) - 1]

    monkeypatch.setattr(command, "run", run)
    directory = saved(spec(), tmp_path / "run")
    assert command.replay_several_times(directory, "local", 3, tmp_path, threading.Event()) == 0
    said = capsys.readouterr().out
    assert snapshot("2 of 3 runs on local replicas ended in a violation: stale read 2, lost write 1") in wording(said)
    assert all(spec.scenario and spec.scenario.order for spec in played)
    outcomes = [outcome()] * 5
    played.clear()
    assert command.replay_several_times(directory, "local", 2, tmp_path, threading.Event()) == 2
    assert "0 of 2 runs" in capsys.readouterr().out


def test_the_command_says_what_real_replicas_cannot_repeat(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(command, "run", lambda *_, **__: outcome())
    directory = saved(spec(scenario={**SCRIPT, "messages": {"n1->n2 accept @0.9": "lost"}}), tmp_path / "run")
    inside = {
        "checks": [
            {"checker": "invariants", "findings": [{"anomaly": "one vote"}]},
            {"checker": "linearizable", "findings": []},
        ]
    }
    (directory / "results.json").write_text(json.dumps(inside), "utf-8")
    command.replay_several_times(directory, "local", 1, tmp_path, threading.Event())
    said = " ".join(capsys.readouterr().out.split())
    assert snapshot("1 lost, delayed or duplicated message cannot be reproduced on real replicas") in wording(said)
    assert snapshot("came from the internal state of simulated replicas") in wording(said)


@pytest.mark.long
def test_a_replica_with_the_same_role_counts_as_the_same_target(tmp_path: Path) -> None:
    def history(directory: Path, target: str) -> Path:
        event = {"index": 0, "time": 1, "type": "ok", "process": "nemesis", "f": "inject", "fault": "partition"}
        event |= {"number": 1, "targets": [target], "links": [], "evidence": {"effective": True}}
        (directory / "history.jsonl").write_text(json.dumps(event) + "\n", "utf-8")
        return directory

    first = history(saved(spec(), tmp_path / "simulated"), "n1")
    second = history(saved(adapt_to_cluster(spec(), "local"), tmp_path / "local"), "n3")
    comparison = compare_runs(first, second)
    assert comparison.same, comparison.sentences
    assert snapshot("the same schedule of 1 fault, of which both runs injected 1") in wording(comparison.sentences)
    by_time = history(saved(spec(cluster="local"), tmp_path / "by-time"), "n3")
    assert not compare_runs(first, by_time).same


@pytest.mark.long
def test_a_bug_shows_on_local_replicas(tmp_path: Path) -> None:
    """The order of events decides everything but one race: the second write must reach the isolated leader before it steps
    down. A failure timeout of several seconds leaves enough time for that on a busy machine."""
    writes, reads = SCRIPT["operations"][:2], SCRIPT["operations"][2:]
    patient = spec(
        system={"name": "multi-paxos", "bugs": ["replies-before-commit"], "options": {"failure_timeout_seconds": 3}},
        clients={"concurrency": 2, "attempts": 5, "timeout_seconds": 5},
        duration_seconds=8.5,
        scenario={
            "operations": [*writes, *({**read, "at_seconds": read["at_seconds"] + 4.5} for read in reads)],
            "faults": [{**SCRIPT["faults"][0], "until_seconds": 8.0}],
        },
    )
    directory = saved(patient, tmp_path / "run")
    command = ["replay", str(directory), "--cluster", "local", "--times", "1", "--results", str(tmp_path)]
    ended = CliRunner().invoke(main, command)
    assert ended.exit_code == 0, ended.output
    assert snapshot("1 of 1 runs on local replicas ended in a violation: lost write 1") in wording(ended.output)
