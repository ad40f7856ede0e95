"""`rashomon.run` and the assertion about its results."""

from __future__ import annotations

import logging
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path

import pytest

import rashomon
from rashomon import BadInput, CampaignResults, MissingAbility, RunFailed, UnexpectedVerdict
from rashomon.api import campaigns
from rashomon.harness.campaign.load import Overrides
from rashomon.harness.clusters.networks import wire_process
from rashomon.harness.engine.runtime import ThreadRuntime
from rashomon.harness.runs import checked_clients, client_check
from rashomon.harness.runs.harness_log import logging_to

SHORT = {"cluster": "simulated", "replicas": 3, "duration_seconds": 2, "clients": {"rate_per_second": 50}}
DESCRIPTION = "run: ls\nhttp: {port: 80, operations: {read: {request: 'GET /{key}', result: ''}, write: {request: 'PUT /{key}', body: '{value}'}}}\n"


@pytest.fixture(scope="module")
def valid(tmp_path_factory):
    return rashomon.run({**SHORT, "systems": ("raft",)}, seed=7, results=tmp_path_factory.mktemp("results"))


@pytest.mark.slow
def test_a_run_in_another_thread_prints_nothing_and_changes_nothing(tmp_path, capfd, caplog):
    def state():
        logger = logging.getLogger("rashomon.harness")
        return (
            Path.cwd(),
            [*sys.path],
            signal.getsignal(signal.SIGINT),
            logger.level,
            logger.propagate,
            [*logger.handlers],
        )

    before = state()
    with ThreadPoolExecutor() as pool:
        results = pool.submit(rashomon.run, {**SHORT, "systems": "raft"}, seed=7, results=tmp_path).result()
    results.assert_as_expected()
    (run,) = results.runs
    assert (run.verdict, run.findings, run.seed) == ("valid", [], 7)
    assert run.report.is_file() and (run.directory.parent / "junit.xml").is_file()
    assert (state(), tuple(capfd.readouterr()), caplog.records) == (before, ("", ""), [])


@pytest.mark.slow
def test_overlapping_runs_have_separate_logs(tmp_path):
    with logging_to(tmp_path / "other.log"), ThreadPoolExecutor() as pool:
        logging.getLogger("rashomon.harness").info("the other run")
        (run,) = pool.submit(rashomon.run, {**SHORT, "systems": "raft"}, results=tmp_path).result().runs
    assert run.case in (run.directory / "harness.log").read_text()
    assert len((tmp_path / "other.log").read_text().splitlines()) == 1


def test_a_task_writes_to_the_log_of_its_own_run(tmp_path):
    def task():
        logging.getLogger("rashomon.harness").info("from a task")
        yield from ()

    with logging_to(tmp_path / "own.log"):
        runtime = ThreadRuntime(threading.Event(), nullcontext)
        with logging_to(tmp_path / "other.log"):
            tasks = runtime.tasks()
            tasks.start("task", task())
            assert tasks.join(60) == [] and runtime.error is None
    assert "from a task" in (tmp_path / "own.log").read_text() and not (tmp_path / "other.log").read_text()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changes", "message"),
    [
        (
            {"verdict": "unknown", "as_expected": False, "reason": "too slow"},
            r"unknown \(expected: valid\)\n  too slow",
        ),
        ({"verdict": "unknown", "expect": "unknown", "interrupted": True}, r"unknown \(interrupted\)"),
        ({"expect": "violation", "as_expected": False}, r"valid \(expected: violation\)"),
    ],
)
def test_a_run_that_proves_nothing_does_not_pass(valid, changes, message):
    results = CampaignResults([*valid.runs, replace(valid.runs[0], **changes)])
    assert valid and not results
    with pytest.raises(UnexpectedVerdict, match=message):
        results.assert_as_expected()


def test_no_runs_and_a_faulty_client_do_not_pass(valid):
    with pytest.raises(UnexpectedVerdict, match="no case was run"):
        CampaignResults([]).assert_as_expected()
    with pytest.raises(UnexpectedVerdict, match="the client failed its check: it caches"):
        CampaignResults([replace(valid.runs[0], client_bug="it caches")]).assert_as_expected()


@pytest.mark.long
def test_a_broken_limit_fails_the_assertion(tmp_path):
    faults = {"kill": {"target": "leader", "at_seconds": [1], "for_seconds": 2}}
    campaign = {**SHORT, "systems": "raft", "faults": faults, "require": {"failover_seconds": 0.05}}
    with pytest.raises(UnexpectedVerdict, match=r"(?s)violation \(expected: valid\).*wait for a write"):
        rashomon.run(campaign, duration_seconds=4, results=tmp_path).assert_as_expected()


@pytest.mark.parametrize(
    ("campaign", "options", "message"),
    [
        ("quickstar", {}, "did you mean 'quickstart'"),
        ("missing.yaml", {}, "^missing.yaml: there is no such file"),
        ({"systems": "rafd"}, {}, "^in the campaign: unknown system 'rafd'"),
        ({"systems": dict}, {}, "package.module:Class"),
        (["raft"], {}, "must be a path"),
        ("quickstart", {"seed": -1}, "^seed=-1"),
        ("quickstart", {"cluster": "cloud"}, "^cluster='cloud'"),
        ("quickstart", {"duration_seconds": float("nan")}, "^duration_seconds=nan"),
        ("quickstart", {"replicas": 0}, "^replicas=0"),
        ({**SHORT, "systems": "raft"}, {"only": "paxos"}, "^only 'paxos' matches no case"),
    ],
)
def test_bad_input_is_rejected_before_anything_is_written(campaign, options, message, tmp_path):
    with pytest.raises(BadInput, match=message):
        rashomon.run(campaign, results=tmp_path / "results", **options)
    assert not (tmp_path / "results").exists()


@pytest.mark.slow
def test_the_seeds_of_a_search_form_a_single_case(tmp_path):
    search = {"systems": "raft", "expect": "violation", "until_violation": True}
    campaign = {**SHORT, "seeds": range(2), "cases": [search, {"systems": "multi-paxos"}]}
    cases = campaigns.split_cases(*campaigns.load_cases(campaign, tmp_path, Overrides(), None, tmp_path), tmp_path)
    assert [case.seeds for case in cases] == [(0, 1), (0,), (1,)]


@pytest.mark.slow
@pytest.mark.parametrize("campaign", [{"systems": "mine.yaml"}, {"systems": "raft", "faults": "packet-loss"}])
def test_a_machine_without_namespaces_lacks_an_ability(campaign, tmp_path, monkeypatch):
    monkeypatch.setattr(wire_process, "why_no_namespaces", lambda: "not permitted")
    monkeypatch.chdir(tmp_path)
    Path("mine.yaml").write_text(DESCRIPTION)
    with pytest.raises(MissingAbility, match="needs network namespaces"):
        rashomon.run(campaign)


def test_a_system_that_does_not_start_raises_an_error(tmp_path, monkeypatch):
    monkeypatch.setattr(wire_process, "why_no_namespaces", lambda: None)
    monkeypatch.setattr(checked_clients, "state_directory", lambda: tmp_path)
    monkeypatch.setattr(client_check, "run_quietly", lambda *_: (RunFailed("n1 crashed"), tmp_path))
    (tmp_path / "mine.yaml").write_text(DESCRIPTION)
    with pytest.raises(RunFailed, match=r"the check of the client failed: n1 crashed\n  recorded files"):
        rashomon.run({"systems": tmp_path / "mine.yaml"}, results=tmp_path)


@pytest.mark.slow
def test_the_public_names_are_listed_without_importing_them():
    program = "import sys, rashomon; print(*dir(rashomon)); print(*(name for name in sys.modules if name.startswith('rashomon')))"
    names, modules = subprocess.check_output([sys.executable, "-c", program], text=True).splitlines()
    assert {name for name in names.split() if not name.startswith("__")} == set(rashomon.__all__)
    assert modules == "rashomon"
    assert all(getattr(rashomon, name).__name__ == name for name in ("run", "Recorder", "RunResult", "CampaignCase"))
