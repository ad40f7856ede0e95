"""The command `rashomon explore`: findings are saved and repeated, bad input is a sentence, Ctrl-C leaves a summary."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import sysconfig
import tempfile
import threading
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result
from inline_snapshot import snapshot

from rashomon.cli.explore_simulated import load_simulated_cases
from rashomon.cli.main import main
from rashomon.node.protocols.primary_backup import PrimaryBackup
from rashomon.simulation.explore.exploration import CaseResult, DistinctFinding, Exploration
from rashomon.simulation.explore.save import NOT_REPRODUCED, save_run
from rashomon.simulation.explore.simulate_and_check import FindingKind
from tests.support.snapshots import wording
from tests.support.specs import spec_of
from tests.support.tiers import first_is_fast
from tests.support.waiting import wait_for

FLAWED = """
name: flawed
replicas: 3
systems: {multi-paxos: {bugs: [majority-off-by-one]}}
clients: {concurrency: 4, rate_per_second: 40}
duration_seconds: 8
expect: violation
faults: {storm: [partition, kill]}
"""


@pytest.fixture(autouse=True)
def private_state_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "state").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "state"))


def rashomon(*arguments: object) -> Result:
    return CliRunner().invoke(main, [str(argument) for argument in arguments])


def campaign_in(directory: Path, text: str = FLAWED) -> Path:
    path = directory / "campaign.yaml"
    path.write_text(text)
    return path


@pytest.mark.parametrize("command", ["explore", "selftest"])
def test_what_a_killed_command_has_found_is_saved(
    command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def run_until_killed(exploration: Exploration, interrupt: object, on_found: object, on_progress: Any) -> None:
        exploration.cases[0].tally.runs = 7
        on_progress()
        raise SystemExit(137)

    monkeypatch.setattr(Exploration, "run", run_until_killed)
    what = [campaign_in(tmp_path)] if command == "explore" else ["--system", "paxos"]
    assert rashomon(command, *what, "--runs", 9, "--results", tmp_path / "results").exit_code == 137
    (saved,) = (tmp_path / "results").glob(f"*/*/{command}.json")
    summary = json.loads(saved.read_text())
    assert (summary["runs"], summary["interrupted"]) == (7, True)


@pytest.mark.parametrize(
    ("arguments", "prefix", "result"),
    first_is_fast(
        [
            ("'--prefix=/home/me/.pyenv/versions/3.13.0'", "/home/me/.pyenv/versions/3.13.0", True),
            ("'--enable-optimizations' '--with-lto'", "/usr/local", False),
            ("'--enable-shared' '--prefix=/usr'", "/usr", False),  # Debian optimizes without this option
            (None, "C:\\Python313", False),
        ]
    ),
)
def test_a_python_without_optimizations_is_mentioned_with_advice(
    arguments: str | None, prefix: str, result: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sysconfig, "get_config_var", {"CONFIG_ARGS": arguments}.get)
    monkeypatch.setattr(sys, "base_prefix", prefix)
    monkeypatch.setattr(Exploration, "run", lambda *arguments: None)
    output = rashomon("explore", campaign_in(tmp_path), "--runs", 1, "--results", tmp_path / "results").output
    assert ("built without optimizations" in output) == ("--enable-optimizations pyenv install" in output) == result


@pytest.mark.long
def test_the_run_of_a_finding_is_saved_and_can_be_repeated(tmp_path: Path) -> None:
    results = tmp_path / "results"
    result = rashomon("explore", campaign_in(tmp_path), "--runs", 200, "--jobs", 1, "--results", results)
    assert result.exit_code == 0, result.output
    (saved,) = results.glob("flawed/*-explore/explore.json")
    summary = json.loads(saved.read_text())
    (case,) = summary["cases"]
    assert (case["verdict"], case["as_expected"], case["violations"]) == ("violation", True, 1)
    finding = case["findings"][0]
    assert finding["problem"] is None
    directory = Path(finding["folder"])
    assert {"run.yaml", "history.jsonl", "results.json", "report.html", "trace.jsonl"} <= {
        path.name for path in directory.iterdir()
    }
    assert f"repeat: rashomon replay {directory}" in result.output
    assert f"shrink: rashomon shrink {directory}" in result.output
    assert f"Full statistics: {saved}" in result.output
    again = rashomon("replay", directory, "--results", tmp_path / "again")
    assert again.exit_code == 0, again.output
    (repeated,) = (tmp_path / "again").glob("flawed/*/history.jsonl")
    assert repeated.read_bytes() == (directory / "history.jsonl").read_bytes()


@pytest.mark.long
def test_json_is_the_whole_output_and_has_the_coverage(tmp_path: Path) -> None:
    campaign = campaign_in(tmp_path, FLAWED.replace("[majority-off-by-one]", "[]").replace("violation", "valid"))
    result = rashomon("explore", campaign, "--runs", 3, "--jobs", 1, "--json", "--results", tmp_path / "results")
    assert result.exit_code == 0, result.output
    (case,) = json.loads(result.stdout)["cases"]
    assert (case["case"], case["runs"], case["first_seed"]) == (snapshot("multi-paxos, register, storm"), 3, 1)
    coverage = case["coverage"]
    assert coverage["sizes"] == {"3 replicas": {"runs": 3}}
    assert coverage["messages"]["heartbeat"]["sent"] > 100
    assert set(coverage["faults"]) <= {"partition", "kill"}
    assert sum(row.get("ok", 0) for row in coverage["operations"].values()) > 30


@pytest.mark.slow
def test_a_dry_run_prints_the_generated_run(tmp_path: Path) -> None:
    result = rashomon("explore", campaign_in(tmp_path), "--seed", 1742, "--dry-run")
    assert result.exit_code == 0
    assert snapshot("--- # multi-paxos(majority-off-by-one), register, storm") in wording(result.output)
    assert "seed: 1742" in result.output


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "part"),
    [
        (["--runs", "0"], "--runs"),
        (["--minutes", "nan"], "nan"),
        (["--jobs", "0"], "--jobs"),
        (["--only", "raft"], snapshot("--only 'raft' matches no case")),
    ],
)
def test_impossible_arguments_are_one_sentence_and_code_3(tmp_path: Path, arguments: list[str], part: str) -> None:
    result = rashomon("explore", campaign_in(tmp_path), *arguments)
    assert result.exit_code == 3
    assert part in wording(result.output)
    assert len(result.output.splitlines()) == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "part"),
    [
        ("explore: {netwrk: false}", snapshot("did you mean 'network'?")),
        ("explore: {replicas: [0]}", snapshot("greater than or equal to 1")),
        ("explore: {options: {windw: [1]}}", snapshot("did you mean 'window'?")),
        ("explore: {options: {window: [0]}}", "window 0"),
        ("explore: {options: {window: []}}", snapshot("at least 1 item")),
    ],
)
def test_errors_in_a_campaign_are_reported_with_their_line(tmp_path: Path, line: str, part: str) -> None:
    result = rashomon("explore", campaign_in(tmp_path, FLAWED + line + "\n"))
    assert result.exit_code == 3
    assert part in wording(result.output)
    assert "campaign.yaml:9: " in result.output


@pytest.mark.slow
def test_a_campaign_without_faults_has_the_default_ones_and_its_seeds_are_one_case(tmp_path: Path) -> None:
    (case,) = load_simulated_cases(campaign_in(tmp_path, "systems: multi-paxos\nseeds: [7, 8, 9]\n"))
    assert (case.seed, case.case) == (7, snapshot("multi-paxos, register, everything"))
    faults = {choice.fault for stream in case.nemesis.streams for choice in stream.choices}
    assert {"kill", "partition", "sync-fails"} <= faults
    assert "wipe" not in faults
    (calm,) = load_simulated_cases(campaign_in(tmp_path, "systems: multi-paxos\nfaults: none\n"))
    assert calm.nemesis.streams == []


@pytest.mark.slow
def test_a_finding_that_is_not_reproduced_is_reported(tmp_path: Path) -> None:
    found = DistinctFinding(FindingKind("linearizable", "stale read"), "it was stale", 1)
    tally = CaseResult(spec_of(cluster="simulated", duration_seconds=1.0), 1)
    save_run(tally, 1, [found], tmp_path, threading.Event())
    assert found.problem == NOT_REPRODUCED
    assert found.directory is not None


@pytest.mark.long
def test_ctrl_c_leaves_a_summary(tmp_path: Path) -> None:
    campaign = campaign_in(tmp_path, FLAWED.replace("[majority-off-by-one]", "[]").replace("violation", "valid"))
    results = tmp_path / "results"
    command = [
        sys.executable,
        "-m",
        "rashomon.cli.main",
        "explore",
        str(campaign),
        "--minutes",
        "30",
        "--jobs",
        "1",
    ]
    environment = {**os.environ, "TMPDIR": str(tmp_path / "state")}
    with subprocess.Popen(
        [*command, "--results", str(results)],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        env=environment,
    ) as process:
        try:
            wait_for(lambda: process.poll() is not None or any(results.glob("flawed/*-explore")), 60)
            process.send_signal(signal.SIGINT)
            output, _ = process.communicate(timeout=60)
        finally:
            process.kill()
    assert process.returncode == 130, output
    assert "Interrupted" in output
    assert "Traceback" not in output
    (saved,) = results.glob("flawed/*-explore/explore.json")
    assert json.loads(saved.read_text())["interrupted"] is True


class DerivedProtocol(PrimaryBackup):
    """A protocol that makes the same promises as primary-backup."""


@pytest.mark.slow
def test_a_file_that_names_only_a_protocol_gets_what_it_promises_to_survive(tmp_path: Path) -> None:
    path = tmp_path / "derived.yaml"
    path.write_text(f"systems: ['{__name__}:DerivedProtocol', raft]\nmachine: queue\n", "utf-8")
    derived, raft = load_simulated_cases(path)
    kinds = [{choice.fault for stream in case.nemesis.streams for choice in stream.choices} for case in (derived, raft)]
    assert "partition" not in kinds[0] and "partition" in kinds[1]
    assert derived.explore is not None and not derived.explore.network and raft.explore is None
    assert derived.workload.name == raft.workload.name == "queue"
    path.write_text("systems: primary-backup\nfaults: partition\nexplore: {network: true}\n", "utf-8")
    (case,) = load_simulated_cases(path)
    assert case.nemesis.name == "partition" and case.explore is not None and case.explore.network
