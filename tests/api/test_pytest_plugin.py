"""The pytest plugin, in separate pytest processes."""

from __future__ import annotations

import json
import os
import re
import shlex
import signal
import subprocess
import sys
from xml.etree import ElementTree

import pytest

import rashomon.pytest_plugin
from tests.support import ROOT
from tests.support.empty_engine import empty_engine
from tests.support.trial import Trial, ended
from tests.support.waiting import wait_for

pytestmark = pytest.mark.slow

CAMPAIGN = """
cluster: simulated
systems: [raft, primary-backup: {replication: async}]
replicas: 3
duration_seconds: 6
clients: {rate_per_second: 100}
faults: {kill: {target: leader, every_seconds: 3, for_seconds: 2}}
"""
TESTS = """
import pytest

@pytest.mark.campaign("ours.yaml")
def test_ours(rashomon_case):
    rashomon_case.run().assert_as_expected()

@pytest.mark.campaign("broken.yaml")
@pytest.mark.campaign("ours.yaml", sead=1)
def test_broken(rashomon_case):
    pass

@pytest.mark.campaign({"systems": "raft", "cluster": "docker"})
def test_docker(rashomon_case):
    rashomon_case.run().assert_as_expected()

@pytest.fixture
def results(rashomon_case):
    return rashomon_case.run()

@pytest.mark.campaign("missing.yaml")
def test_through_fixture(results):
    pass

def test_without_marker(rashomon_case):
    pass
"""
LOST = "test_ours[primary-backup-replication-async-register-kill-target-leader-seed1]"


@pytest.fixture
def trial(tmp_path):
    trial = Trial(tmp_path)
    (tmp_path / "pytest.ini").write_text("[pytest]\nfilterwarnings = error\naddopts = --strict-markers\n")
    (tmp_path / "broken.yaml").write_text("replicas: 3\nsystems: rafd\n")
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests" / "ours.yaml").write_text(CAMPAIGN)
    (tmp_path / "tests" / "test_it.py").write_text(TESTS)
    return trial


def start_pytest(trial, *arguments):
    environment = {
        **{name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")},
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "DOCKER_HOST": f"unix://{trial.folder}/no.sock",
        "TMPDIR": str(trial.state),
        "RASHOMON_TRIAL": str(trial.folder),
    }
    command = [sys.executable, "-m", "pytest", "-p", "rashomon.pytest_plugin", "--junit-xml=out.xml", *arguments]
    output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    return subprocess.Popen(command, cwd=trial.folder, env=environment, text=True, **output)


def run_pytest(trial, *arguments):
    """Return pytest's output, and the outcome and message of each test."""
    with start_pytest(trial, *arguments) as process:
        output, _ = process.communicate(timeout=200)
    cases = ElementTree.parse(trial.folder / "out.xml").iter("testcase")
    return output, {case.get("name"): (case[0].tag, case[0].text) if len(case) else ("passed", "") for case in cases}


@pytest.mark.long
def test_each_case_is_a_test_whose_failure_shows_only_the_evidence(trial):
    output, outcomes = run_pytest(trial)
    assert {name: outcome for name, (outcome, _) in outcomes.items()} == {
        "test_ours[raft-register-kill-target-leader-seed1]": "passed",
        LOST: "failure",
        "test_broken[invalid-campaign0]": "failure",
        "test_broken[invalid-campaign1]": "failure",
        "test_docker[raft-register-none-seed1]": "skipped",
        "test_through_fixture[invalid-campaign]": "error",
        "test_without_marker": "error",
    }, output
    first, finding, *evidence, report, repeat = outcomes[LOST][1].splitlines()
    assert first.endswith("seed 1: violation (expected: valid)") and finding.startswith("  lost write: ")
    assert len(evidence) < 12 and any("|--" in line for line in evidence)
    directory = repeat.removeprefix("  repeat: rashomon replay ")
    assert report == f"  report: {directory}/report.html" and directory.startswith(str(trial.results))
    assert "Captured" not in output and "assert_as_expected" not in output
    assert "did you mean 'seed'" in outcomes["test_broken[invalid-campaign0]"][1]
    assert outcomes["test_broken[invalid-campaign1]"][1].startswith(f"{trial.folder}/broken.yaml:2: unknown system")
    assert outcomes["test_through_fixture[invalid-campaign]"][1].endswith("missing.yaml: there is no such file")
    assert "the Docker engine does not respond" in outcomes["test_docker[raft-register-none-seed1]"][1]
    assert list(run_pytest(trial, "--lf", "-x")[1]) == [LOST]


@pytest.mark.long
def test_workers_agree_on_a_random_seed_and_skips_can_fail(trial):
    options = (
        "-p",
        "xdist",
        "-n2",
        "-k",
        "raft",
        "--rashomon-seed=random",
        "--rashomon-no-skip",
        "--rashomon-results=out",
    )
    output, outcomes = run_pytest(trial, *options)
    assert {name: outcome for name, (outcome, _) in outcomes.items()} == {
        "test_ours[raft-register-kill-target-leader]": "passed",
        "test_docker[raft-register-none]": "failure",
    }, output
    seed = json.loads((trial.folder / "out" / "latest" / "results.json").read_text())["seed"]
    assert re.findall(r"use --rashomon-seed=(\d+)", output) == [str(seed)]


IGNORING_TESTS = """
import pytest, rashomon

VALID = {"cluster": "simulated", "systems": "raft", "replicas": 1, "duration_seconds": 1, "clients": {"rate_per_second": 50}}
valid, unexpected = pytest.mark.campaign(VALID), pytest.mark.campaign({**VALID, "expect": "violation"})

@valid
def test_fails_without_fixture():
    pass

@valid
def test_fails_without_run(rashomon_case):
    pass

@unexpected
def test_fails_without_assertion(rashomon_case):
    results = rashomon_case.run()
    print(results, results.runs, results.runs[0].report)

@valid
def test_passes_without_assertion(rashomon_case):
    rashomon_case.run()

@unexpected
def test_passes_with_verdict(rashomon_case):
    assert rashomon_case.run().runs[0].verdict == "valid"

@unexpected
def test_passes_with_raises(rashomon_case):
    with pytest.raises(rashomon.UnexpectedVerdict):
        rashomon_case.run().assert_as_expected()
"""


@pytest.mark.long
def test_a_test_with_the_marker_cannot_ignore_its_case(trial):
    (trial.folder / "test_ignoring.py").write_text(IGNORING_TESTS)
    output, outcomes = run_pytest(trial, "test_ignoring.py")
    assert len(outcomes) == 6, output
    for name, (outcome, _) in outcomes.items():
        assert outcome == ("failure" if "fails" in name else "passed"), output
    assert (
        "seed 1: valid (expected: violation)" in outcomes["test_fails_without_assertion[raft-register-none-seed1]"][1]
    )


def test_the_hooks_use_only_options_that_pluggy_1_0_has():
    hooks = [hook.pytest_impl for hook in vars(rashomon.pytest_plugin).values() if hasattr(hook, "pytest_impl")]
    assert hooks and not any(options["wrapper"] for options in hooks)


@pytest.mark.long
def test_a_run_that_does_not_use_the_plugin_imports_nothing_else(trial):
    (trial.folder / "test_plain.py").write_text(
        "import sys\n"
        "def test_fails():\n    assert False\n"
        "def test_modules():\n"
        "    assert {name for name in sys.modules if name.startswith('rashomon')} == {'rashomon', 'rashomon.pytest_plugin'}\n"
        "    assert not {'pydantic', 'yaml', 'click', 'rich', 'requests'} & sys.modules.keys()\n"
    )
    output, outcomes = run_pytest(trial, "test_plain.py")
    assert outcomes["test_modules"] == ("passed", ""), output


@pytest.mark.long
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGALRM, signal.SIGKILL], ids=lambda number: number.name)
def test_an_interrupted_test_leaves_nothing_behind(trial, number):
    """SIGALRM is the signal of pytest-timeout. Its other method ends the process as abruptly as SIGKILL."""
    (trial.folder / "tests" / "ours.yaml").write_text(
        "systems: raft\nreplicas: 1\nduration_seconds: 200\nseeds: [1, 2]\nclients: {rate_per_second: 5, concurrency: 1}"
    )
    with ended(start_pytest(trial, "-p", "timeout", "--timeout=250", "-x", "-k", "ours")) as process:
        wait_for(lambda: trial.has_happened('"ok"'), 120)
        assert trial.children()
        process.send_signal(number)
        process.wait(120)
    assert process.returncode == {signal.SIGINT: 2, signal.SIGALRM: 1, signal.SIGKILL: -signal.SIGKILL}[number]
    if number == signal.SIGKILL:
        wait_for(lambda: not trial.running(), 60)
    else:
        assert trial.running() == [] and trial.outcome()["interrupted"]
    trial.assert_nothing_left({})
    assert len(list(trial.results.glob("ours/*/history.jsonl"))) == 1, "the second case must not start"


@pytest.mark.long
def test_the_guard_of_a_dead_test_runs_compose_in_the_environment_of_the_test(trial):
    program = """
import os
from rashomon.api.cleanup_guard import cleanup_guard
from rashomon.harness.clusters.records import ClusterRecord

with cleanup_guard():
    ClusterRecord.begin("docker", project="ours", was_up=False, added=[], parts=[])
    os._exit(0)
"""
    compose, calls = trial.folder / "docker-compose", trial.folder / "calls"
    compose.write_text(f'#!/bin/sh\necho "[$PYTHONPATH] $*" > {shlex.quote(str(calls))}\n')
    compose.chmod(0o755)
    with empty_engine() as address:
        environment = {"PATH": str(trial.folder), "TMPDIR": str(trial.state), "DOCKER_HOST": address}
        subprocess.run([sys.executable, "-c", program], cwd=ROOT, env=environment, check=True)
        wait_for(lambda: not trial.records(), 60)
    assert re.match(r"\[\] --project-name ours .* down ", calls.read_text())
