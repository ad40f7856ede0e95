"""The typed result of a run, and its round trip through results.json."""

from __future__ import annotations

import json
import threading
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import CheckOptions, run_checker
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.run.error_counts import count_errors
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.report.parse_results import parse_results
from rashomon.harness.report.run_directory import read_results
from rashomon.harness.run_result import LogWarning, RunResult, SurvivingWrite
from rashomon.harness.runs.campaign import CampaignRunner
from rashomon.harness.runs.run import NoProgress, run
from tests.support.tiers import first_is_fast

STORED_KEYS = """
format campaign case seed cluster replicas system machine workload nemesis expect verdict as_expected expected_anomalies
tolerated_anomalies anomalies mismatch silent_replicas failover_seconds failover reason rests_on caveats headline question client_checked kept gone
interrupted error tainted started seconds operations messages client_errors log_warnings checks findings_total faults audit notes
replay
    replayable divergence interactive proxy versions client_bug unmet guarantees headline_detail missed_stale_reads counts accepted
"""
CAMPAIGN = """
cluster: simulated
systems: raft
replicas: 3
duration_seconds: 0.5
clients: {rate_per_second: 60}
checks: {checkers: [linearizable, "tests.support.made_up_checkers:AlwaysViolation"]}
"""


@pytest.fixture(scope="module")
def result(tmp_path_factory: pytest.TempPathFactory) -> RunResult:
    (case,) = parse_campaign(yaml.safe_load(CAMPAIGN), Path("campaign.yaml"))
    return run(case, tmp_path_factory.mktemp("run"), NoProgress(), threading.Event())


@pytest.mark.long
def test_a_result_has_its_verdict_findings_and_report(result: RunResult) -> None:
    assert (result.verdict, result.as_expected, str(result.expectation)) == ("violation", False, "valid")
    assert len(result.findings) == result.findings_total == 2
    assert result.statistics("linearizable") and result.statistics("no such checker") == {}
    assert result.report.is_file()


@pytest.mark.slow
def test_a_run_counts_each_success_under_a_role_and_shows_the_table(result: RunResult) -> None:
    assert result.counts and sum(sum(row.values()) for row in result.counts.total.values()) == result.operations.ok
    assert "leader" in result.counts.total
    assert '<table class="counts">' in result.report.read_text("utf-8")


@pytest.mark.long
@pytest.mark.parametrize(("system", "verdict"), first_is_fast([("raft", "unknown"), ("other", "valid")]))
def test_a_run_with_a_client_that_failed_its_check_is_not_valid(tmp_path: Path, system: str, verdict: str) -> None:
    cases = parse_campaign({**yaml.safe_load(CAMPAIGN), "checks": {}, "minimum_operations": 1}, Path("campaign.yaml"))
    runner = CampaignRunner(cases, tmp_path, threading.Event())
    runner.client_bugs = {system: "it caches"}
    runner.run()
    stored = read_results(runner.runs[0].directory, [])
    assert (stored.verdict, stored.client_bug) == (verdict, runner.client_bugs.get("raft"))


@pytest.mark.slow
def test_the_stored_keys_keep_their_order(result: RunResult) -> None:
    stored = json.loads((result.directory / "results.json").read_text("utf-8"))
    assert list(stored) == STORED_KEYS.split()
    assert list(stored["operations"]) == ["ok", "fail", "info", "by_function"]
    assert read_results(result.directory, []).as_json() == stored


@pytest.mark.slow
def test_parsing_restores_every_stored_field(result: RunResult) -> None:
    texts = [
        "IndexError (mistake in client.py:14): too far",
        "cannot connect: TimeoutError: late",
        "no answer",
        "status 421",
    ]
    errors = count_errors({"type": "info", "process": 0, "f": "write", "error": text} for text in texts)
    warning = LogWarning("ERROR torn", 2, True, ["n1"], 1.5, ["kill n3"])
    full = replace(result, client_errors=errors, log_warnings=[warning], kept=SurvivingWrite(["n2"], "n2 had it"))
    parsed = parse_results(full.directory, full.as_json())
    assert parsed.as_json() == full.as_json()
    assert [error.typical for error in parsed.client_errors] == [error.typical for error in errors]


def test_without_results_the_case_comes_from_the_spec(tmp_path: Path) -> None:
    problems: list[str] = []
    spec = {"case": "a", "system": {"name": "raft"}, "nemesis": {"name": "kill"}, "expect": "unknown", "checks": {}}
    result = read_results(tmp_path, problems, spec)
    assert (result.case, result.system.name, result.nemesis) == ("a", "raft", "kill")
    assert (result.verdict, result.as_expected, result.faults, len(problems)) == ("unknown", False, None, 1)


@pytest.mark.parametrize(
    "junk", [None, True, 10**400, "x", [[]], [{"findings": [{"sentence": f"\0{'9' * 400}\0"}]}], {"name": []}], ids=type
)
def test_any_value_in_any_field_is_parsed(junk: object) -> None:
    assert parse_results(Path(), dict.fromkeys(STORED_KEYS.split(), junk)).verdict == "unknown"


def test_a_rejected_operation_is_a_field_that_is_not_stored() -> None:
    events = [
        {"index": 0, "time": 0, "type": "invoke", "process": 0, "f": "read", "key": "k", "value": None},
        {"index": 1, "time": 1, "type": "ok", "process": 0, "f": "read", "key": "k", "value": None, "result": [1]},
    ]
    check = run_checker(CHECKERS["linearizable"](), events, CheckOptions(model=MODELS["counter"]()))
    assert check.rejected is not None and check.rejected.f == "read" and check.rejected.problem in check.sentence
    assert "rejected" not in check.as_json()
