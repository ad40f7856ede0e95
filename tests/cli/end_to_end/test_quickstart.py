"""Runs the README's commands as a newcomer would: the quickstart on both cluster kinds, and the commands after it."""

from __future__ import annotations

import html
import json
import os
import re
import subprocess
import sys
import xml.etree.ElementTree as ElementTree
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from inline_snapshot import snapshot

from tests.support import ROOT
from tests.support.snapshots import wording

pytestmark = pytest.mark.one_setup

LIMIT_SECONDS = 280


def rashomon(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    """Run the command with the tests' own Python; its output is printed when a test fails."""
    command = [sys.executable, "-m", "rashomon.cli.main", *map(str, arguments)]
    # Make the command use the test's temporary directory.
    done = subprocess.run(
        command, cwd=ROOT, capture_output=True, text=True, timeout=LIMIT_SECONDS, env={**os.environ}, check=False
    )
    print(done.stdout, done.stderr)
    return done


def results_of(campaign: Path) -> dict[str, dict[str, Any]]:
    """The results of each run of a campaign, by the name of its case, in the order of the runs."""
    found = [json.loads(path.read_text("utf-8")) for path in sorted(campaign.glob("*/results.json"))]
    return {result["case"]: result for result in found}


def assert_quickstart_output(campaign: Path) -> None:
    """Check the output against the README's description of the quickstart."""
    asynchronous, synchronous, paxos = results_of(campaign).values()
    assert_failover_lost_writes(asynchronous)
    assert_as_expected(synchronous, "violation")
    # Either primary's view can win, so the path of the value differs between runs.
    assert re.match(r"n\d (acknowledged|got) the write of ", findings(synchronous)[0]["explanation"]["facts"][0])
    assert_paxos_survived(paxos)


def assert_failover_lost_writes(result: dict[str, Any]) -> None:
    assert_as_expected(result, "violation")
    assert findings(result)[0]["anomaly"] == "lost write"
    assert snapshot("acknowledged writes were lost") in wording(result["gone"])
    assert result["headline"] == snapshot("A write was lost: n1 acknowledged the write before any other replica had it")
    assert re.search(r"n[23] had become the leader", " ".join(findings(result)[0]["explanation"]["facts"]))


def assert_paxos_survived(result: dict[str, Any]) -> None:
    assert_as_expected(result, "valid")
    assert result["operations"]["ok"] >= 100
    assert not findings(result)


def assert_as_expected(result: dict[str, Any], verdict: str) -> None:
    assert result["verdict"] == verdict
    assert result["as_expected"]
    assert result["audit"] == []
    assert result["tainted"] is None
    assert result["faults"]["verified"] >= 1
    assert result["faults"]["ineffective"] == 0


def findings(result: dict[str, Any]) -> list[dict[str, Any]]:
    return [finding for check in result["checks"] for finding in check["findings"]]


@pytest.fixture(scope="module")
def quickstart(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The results of the quickstart on local processes."""
    results = tmp_path_factory.mktemp("results")
    done = rashomon("run", "campaigns/quickstart.yaml", "--results", results)
    assert done.returncode == 0
    assert "Traceback" not in done.stdout + done.stderr
    return results


@pytest.mark.long
def test_the_quickstart_on_local_processes(quickstart: Path) -> None:
    assert_quickstart_output(quickstart / "quickstart")


@pytest.mark.long
def test_every_run_leaves_its_files(quickstart: Path) -> None:
    directories = sorted(path.parent for path in (quickstart / "quickstart").glob("*/run.yaml"))
    assert len(directories) == 3
    for directory in directories:
        for name in ("history.jsonl", "statuses.jsonl", "results.json", "report.html", "junit.xml", "harness.log"):
            assert (directory / name).stat().st_size > 0, name
        count = json.loads((directory / "results.json").read_text("utf-8"))["replicas"]
        assert {path.name for path in (directory / "logs").iterdir()} >= {
            f"n{number}.log" for number in range(1, count + 1)
        }
    assert (quickstart / "latest").resolve() == directories[-1].resolve()
    assert (quickstart / "quickstart" / "index.html").is_file()
    suite = ElementTree.parse(quickstart / "quickstart" / "junit.xml").getroot().find("testsuite")
    assert suite is not None
    assert (suite.get("tests"), suite.get("failures"), suite.get("errors")) == ("3", "0", "0")


def test_the_last_case_of_the_quickstart_is_valid_and_checked_the_same_again(tmp_path: Path) -> None:
    assert rashomon("run", "campaigns/quickstart.yaml", "--only", "multi-paxos", "--results", tmp_path).returncode == 0
    (paxos,) = results_of(tmp_path / "quickstart").values()
    assert_paxos_survived(paxos)
    assert (tmp_path / "latest" / "report.html").stat().st_size > 0
    done = rashomon("check", tmp_path / "latest", "--json")
    assert done.returncode == 0
    assert {check["checker"]: check["verdict"] for check in json.loads(done.stdout)}["linearizable"] == "valid"


@pytest.mark.long
def test_a_replay_does_the_same_again(quickstart: Path) -> None:
    directory = next((quickstart / "quickstart").glob("*isolate*"))
    done = rashomon("replay", directory, "--results", quickstart / "replayed")
    assert done.returncode == 0
    assert snapshot("the same schedule of 1 fault") in wording(" ".join(done.stdout.split()))
    assert snapshot("the same sequence of operations for each of") in wording(" ".join(done.stdout.split()))


@pytest.fixture
def nothing_left_running() -> Iterator[None]:
    yield
    assert wording(rashomon("status", "--cluster", "docker").stdout).startswith(snapshot("no docker cluster is up"))


@pytest.mark.long
@pytest.mark.docker
@pytest.mark.usefixtures("nothing_left_running")
def test_the_quickstart_in_containers(tmp_path: Path) -> None:
    done = rashomon("run", "campaigns/quickstart.yaml", "--cluster", "docker", "--results", tmp_path)
    assert done.returncode == 0
    assert_quickstart_output(tmp_path / "quickstart")


@pytest.mark.slow
@pytest.mark.docker
@pytest.mark.usefixtures("nothing_left_running")
def test_the_first_case_of_the_quickstart_in_containers(tmp_path: Path) -> None:
    campaign = yaml.safe_load((ROOT / "campaigns" / "quickstart.yaml").read_text("utf-8"))
    del campaign["cases"][1:]
    (path := tmp_path / "quickstart.yaml").write_text(yaml.safe_dump(campaign, sort_keys=False))
    done = rashomon("run", path, "--cluster", "docker", "--results", tmp_path, "-v")
    assert done.returncode == 0
    (asynchronous,) = results_of(tmp_path / "quickstart").values()
    assert_failover_lost_writes(asynchronous)
    proxy = asynchronous["proxy"]
    assert "Toxiproxy" in proxy
    assert done.stdout.count(f"proxy: {proxy}\n") == 1
    assert proxy in html.unescape((tmp_path / "latest" / "report.html").read_text("utf-8"))
