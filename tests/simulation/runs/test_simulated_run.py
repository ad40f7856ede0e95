"""Simulated runs use the same commands as real runs. Tests the run directory, verdict, replay and errors."""

from __future__ import annotations

import json
import threading
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner
from inline_snapshot import snapshot

from rashomon.cli.main import main
from rashomon.common.errors import BadInput
from rashomon.faults.fault import RunContext
from rashomon.faults.processes import Kill
from rashomon.harness.runs.replay import compare_runs, read_spec
from rashomon.harness.runs.run import NoProgress, run
from rashomon.harness.spec.run import RunSpec
from tests.support.simulations import STORM, simulated_spec
from tests.support.snapshots import wording

LOSES_WRITES: dict[str, Any] = {
    "system": {"name": "primary-backup", "options": {"replication": "async"}},
    "nemesis": {
        "name": "kill",
        "streams": [{"choices": [{"fault": "kill", "options": {"target": "primary"}, "for_seconds": 1.0}],
                     "every_seconds": 2.0, "first_seconds": 0.5}],
    },
    "simulation": {"sync_ms": 5},
    "duration_seconds": 6.0,
}  # fmt: skip


def carried_out(spec: RunSpec, directory: Path, interrupt: threading.Event | None = None) -> dict[str, Any]:
    return run(spec, directory, NoProgress(), interrupt or threading.Event()).as_json()


def lines_of(path: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in path.read_text("utf-8").splitlines()]


@pytest.mark.long
def test_a_simulated_run_leaves_the_usual_files(tmp_path: Path) -> None:
    results = carried_out(simulated_spec(nemesis=STORM, duration_seconds=3.0), tmp_path)
    assert (results["verdict"], results["error"], results["cluster"]) == ("valid", None, "simulated")
    checks = {check["checker"]: check["verdict"] for check in results["checks"]}
    assert checks["linearizable"] == checks["invariants"] == checks["liveness"] == checks["faults"] == "valid"
    assert results["seconds"]["work"] == 3.0 and results["faults"]["verified"] > 0
    files = {path.name for path in tmp_path.iterdir()}
    assert files >= {"run.yaml", "history.jsonl", "statuses.jsonl", "results.json", "report.html", "junit.xml", "logs"}
    assert "trace.jsonl" not in files
    assert "starting (incarnation 1)" in (tmp_path / "logs" / "n1.log").read_text("utf-8")
    assert read_spec(tmp_path).cluster == "simulated"


@pytest.mark.long
def test_a_run_with_a_finding_leaves_its_trace_up_to_there(tmp_path: Path) -> None:
    for seed in range(10):
        results = carried_out(simulated_spec(**LOSES_WRITES, seed=seed), tmp_path / str(seed))
        if results["verdict"] == "violation":
            break
    assert results["verdict"] == "violation", "nothing was lost in ten runs"
    directory = tmp_path / str(seed)
    steps = lines_of(directory / "trace.jsonl")
    ends = [finding["prefix_end"] for check in results["checks"] for finding in check["findings"]]
    assert {"send", "deliver", "request", "reply", "append", "sync", "timer", "kill", "start"} <= {
        step["what"] for step in steps
    }
    assert min(ends) < steps[-1]["time"] <= min(ends) + 1_000_000_000
    again = tmp_path / "again"
    carried_out(read_spec(directory), again)
    comparison = compare_runs(directory, again)
    assert comparison.same and len(comparison.sentences) == 3
    assert all("byte-identical" in sentence for sentence in comparison.sentences)


@pytest.mark.long
def test_the_first_line_that_differs_is_named(tmp_path: Path) -> None:
    for name in ("one", "other", "short"):
        carried_out(simulated_spec(duration_seconds=0.5), tmp_path / name)
    history = tmp_path / "other" / "history.jsonl"
    lines = history.read_text("utf-8").splitlines()
    history.write_text("\n".join([*lines[:7], lines[7].replace("ok", "no").replace("invoke", "no"), *lines[8:]]) + "\n")
    comparison = compare_runs(tmp_path / "one", tmp_path / "other")
    assert not comparison.same
    assert any(sentence.startswith("history.jsonl first differs at line 8: ") for sentence in comparison.sentences)
    (tmp_path / "short" / "history.jsonl").write_text("\n".join(lines[:20]) + "\n")
    comparison = compare_runs(tmp_path / "one", tmp_path / "short")
    assert not comparison.same
    assert f"history.jsonl has {len(lines)} lines in the first run and 20 in the second" in comparison.sentences
    assert compare_runs(tmp_path / "one", tmp_path / "one").same


@pytest.mark.long
def test_the_partial_history_of_an_interrupted_run_is_checked(tmp_path: Path) -> None:
    interrupt = threading.Event()

    class Impatient(NoProgress):
        def tick(self, outcomes: Any, faults: Any, seconds_left: float) -> None:
            if seconds_left < 1.5:
                interrupt.set()

    results = run(simulated_spec(), tmp_path / "cut", Impatient(), interrupt).as_json()
    assert results["interrupted"] and results["error"] is None
    assert 0 < results["operations"]["ok"] < 60
    sentences = {check["checker"]: check["sentence"] for check in results["checks"]}
    assert (
        snapshot("that run to the end") in wording(sentences["invariants"])
        and "--cluster simulated" not in sentences["invariants"]
    )
    carried_out(simulated_spec(), tmp_path / "whole")
    comparison = compare_runs(tmp_path / "cut", tmp_path / "whole")
    assert comparison.same and snapshot("up to the end of the shorter run") in wording(comparison.sentences[0])


def test_a_case_that_cannot_be_simulated_is_rejected(tmp_path: Path) -> None:
    streams = [{"choices": [{"fault": "partition", "options": {"shape": "ring"}}]}]
    with pytest.raises(BadInput):
        carried_out(simulated_spec(replicas=1, nemesis={"name": "ring", "streams": streams}), tmp_path)
    assert json.loads((tmp_path / "results.json").read_text("utf-8"))["verdict"] == "unknown"


# The command line

CAMPAIGN = """
name: virtual
systems: [multi-paxos]
replicas: 3
duration_seconds: 2
faults: [{kill: {every_seconds: 1, first_seconds: 0.5, for_seconds: 0.4}}]
clients: {concurrency: 4, rate_per_second: 60}
"""


def rashomon(*arguments: str) -> tuple[int, str]:
    outcome = CliRunner().invoke(main, list(arguments), prog_name="rashomon")
    return outcome.exit_code, outcome.output


@pytest.mark.long
def test_any_campaign_runs_simulated_and_is_replayed_exactly(tmp_path: Path) -> None:
    campaign, results = tmp_path / "virtual.yaml", tmp_path / "results"
    campaign.write_text(CAMPAIGN)
    code, output = rashomon("run", str(campaign), "--cluster", "simulated", "--results", str(results))
    assert code == 0, output
    [directory] = [path.parent for path in results.glob("virtual/*/run.yaml")]
    code, output = rashomon("replay", str(directory), "--results", str(results))
    assert code == 0, output
    assert snapshot("history.jsonl is byte-identical") in wording(" ".join(output.split()))


class GarbledHeaders(Kill):
    """A stand-in for an HTTP-level fault. It is only used to check whether such a fault can be injected."""

    name = "garbled-headers"

    def unsupported_reason(self, setting: RunContext) -> str | None:
        if setting.cluster == "simulated":
            return f"{self.name}: links of a simulated cluster don't speak HTTP: use `cluster: local`"
        return super().unsupported_reason(setting)


@pytest.mark.slow
def test_a_fault_that_cannot_be_simulated_is_rejected_with_another_cluster_named(tmp_path: Path) -> None:
    campaign = tmp_path / "virtual.yaml"
    campaign.write_text(CAMPAIGN.replace("{kill:", f"{{{__name__}:GarbledHeaders:"))
    code, output = rashomon("run", str(campaign), "--cluster", "local", "--dry-run")
    assert code == 0, output
    for command in (["run", str(campaign), "--cluster", "simulated"], ["explore", str(campaign), "--runs", "1"]):
        code, output = rashomon(*command, "--results", str(tmp_path / "results"))
        assert code == 3 and snapshot("don't speak HTTP: use `cluster: local`") in wording(" ".join(output.split()))
    assert not (tmp_path / "results").exists()


def test_settings_of_the_simulation_are_saved(tmp_path: Path) -> None:
    campaign = tmp_path / "virtual.yaml"
    campaign.write_text(CAMPAIGN + "cluster: simulated\nsimulation: {delay_ms: 5, lost: 0.01}\n")
    code, output = rashomon("run", str(campaign), "--dry-run")
    assert code == 0 and "delay_ms: 5.0" in output and "lost: 0.01" in output
    campaign.write_text(CAMPAIGN + "simulation: {delay: 5}\n")
    code, output = rashomon("run", str(campaign), "--dry-run")
    assert code == 3 and "delay_ms" in output
