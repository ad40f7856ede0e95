"""`--json` and the Markdown summary of `run`, `explore`, `shrink` and `replay`."""

from __future__ import annotations

import json
import math
import shlex
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from rashomon.cli import case
from rashomon.cli.main import main
from rashomon.cli.output.json_document import json_output
from rashomon.common.errors import RunFailed

LOSES_WRITES = """
cluster: simulated
duration_seconds: 3
systems: {primary-backup: {replication: async, replication_interval_seconds: 10}}
faults: {kill: {target: primary, at_seconds: [1]}}
clients: {concurrency: 2, rate_per_second: 20}
"""
COMMON_FIELDS = {"format", "command", "exit_code", "verdict", "as_expected", "interrupted", "error", "summary"}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(tmp_path / "page.md"))
    Path("ours.yaml").write_text(LOSES_WRITES)


def document_of(*arguments):
    result = CliRunner().invoke(main, [*arguments, "--json"])
    document = json.loads(result.stdout, parse_constant=pytest.fail)
    assert document.keys() >= COMMON_FIELDS
    assert (document["command"], document["exit_code"]) == (arguments[0], result.exit_code), result.stderr
    return document


@pytest.mark.long
def test_a_violation_is_run_replayed_and_shrunk():
    ran = document_of("run", "ours.yaml", "--seed", "3")
    (run,) = ran["runs"]
    assert (ran["exit_code"], ran["verdict"], ran["as_expected"], run["seed"]) == (1, "violation", False, 3)
    summary = Path(ran["summary"]).read_text("utf-8")
    assert summary == Path("page.md").read_text("utf-8")
    assert all(part in summary for part in ("not as expected", "violation (expected: valid)", "|--", run["replay"]))
    command = shlex.split(summary.partition("run again: rashomon ")[2].splitlines()[0])
    assert document_of(*command)["runs"][0]["reason"] == run["reason"]

    replayed = document_of("replay", run["directory"])
    assert (replayed["exit_code"], replayed["same"], replayed["comparison"][0]["label"]) == (1, True, "same")
    repeated = document_of("replay", run["directory"], "--times", "2")
    assert (repeated["exit_code"], repeated["violations"], len(repeated["runs"])) == (0, 2, 2)
    shrunk = document_of("shrink", run["directory"], "--time-limit", "60")
    assert shrunk["after"]["operations"] < shrunk["before"]["operations"]
    assert shrunk["steps"][0] in Path(shrunk["summary"]).read_text("utf-8")
    assert Path("page.md").read_text("utf-8").count("## rashomon ") == 5


def test_a_failed_run_is_listed_and_an_unwritable_job_page_changes_nothing(monkeypatch):
    def fail(*arguments, **options):
        raise RunFailed("the port is taken")

    monkeypatch.setattr(case, "run", fail)
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", "missing/page.md")
    document = document_of("run", "ours.yaml")
    assert (document["exit_code"], document["verdict"], document["error"]) == (4, "unknown", "the port is taken")
    assert document["runs"][0]["case"].startswith("primary-backup")
    assert "the port is taken" in Path(document["summary"]).read_text("utf-8")


@pytest.mark.slow
@pytest.mark.parametrize("presses", [1, 2])
def test_ctrl_c_still_prints_a_document(presses, monkeypatch):
    def interrupted_run(*arguments, **options):
        for _ in range(presses):
            signal.raise_signal(signal.SIGINT)
        return run(*arguments, **options)

    run = case.run
    monkeypatch.setattr(case, "run", interrupted_run)
    document = document_of("run", "ours.yaml")
    assert (document["exit_code"], document["interrupted"], len(document["runs"])) == (130, True, 2 - presses)


@pytest.mark.parametrize("command", ["run", "explore", "shrink", "replay"])
def test_bad_input_prints_no_document(command):
    result = CliRunner().invoke(main, [command, "missing.yaml", "--json"])
    assert (result.exit_code, result.stdout) == (3, "")
    assert "missing.yaml" in result.stderr


@pytest.mark.slow
@pytest.mark.parametrize("command", ["run", "explore"])
def test_a_dry_run_lists_the_planned_runs(command):
    assert document_of(command, "ours.yaml", "--dry-run", "--seed", "5")["planned"][0]["seed"] == 5


def test_numbers_that_json_lacks_become_strings(capsys):
    with json_output("run", True) as fields:
        fields["value"] = [math.nan, math.inf]
    assert json.loads(capsys.readouterr().out)["value"] == ["NaN", "Infinity"]


@pytest.mark.slow
def test_the_output_of_child_processes_goes_to_standard_error():
    program = (
        "import os\nfrom rashomon.cli.output.json_document import json_output\n"
        "with json_output('run', True):\n print('parent'); os.system('echo child')"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert json.loads(done.stdout)["exit_code"] == 0
    assert sorted(done.stderr.split()) == ["child", "parent"]
