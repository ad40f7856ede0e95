"""`expect: {violation: lost write}`: how it is read, and what it accepts in runs, reports and explorations."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
import yaml
from inline_snapshot import snapshot

from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.cli import case as run_case
from rashomon.cli import shrink
from rashomon.cli.campaign import run_campaign
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.expectation import anomalies_of, anomaly_name
from rashomon.harness.campaign.load import load_campaign, parse_campaign
from rashomon.harness.outcome import conclude_runs
from rashomon.harness.report import make_report, write_index
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.replay import read_spec
from rashomon.harness.runs.results import RunRecord, write_results
from rashomon.harness.spec.run import RunSpec
from rashomon.home.catalog import read_exploration
from rashomon.search.budget import ExplorationBudget
from rashomon.search.real.search import Search
from rashomon.search.real.state import SearchState
from rashomon.search.real.trials import RunOutcome
from rashomon.simulation.explore.exploration import Exploration
from rashomon.simulation.explore.simulate_and_check import ExploredRun, FindingKind, RunFinding, explore_run
from tests.support.search_runs import subjects_of
from tests.support.snapshots import wording

LOST, STALE, INVARIANT = "lost write", "stale read", "a slot holds one decree"


def cases_of(expect: str, **keys: Any) -> list[RunSpec]:
    campaign = {"systems": "raft", "cluster": "simulated", "minimum_operations": 0, "expect": yaml.safe_load(expect)}
    return parse_campaign({**campaign, **keys}, Path("campaign.yaml"))


def checker_of(anomaly: str) -> str:
    return "invariants" if anomaly == INVARIANT else "linearizable"


def results_of(case: RunSpec, directory: Path, found: list[str]) -> RunResult:
    checks = [CheckResult(checker_of(name), "violation", "", [Finding(checker_of(name), name, "so")]) for name in found]
    return RunRecord(case, directory, datetime.now(UTC), checks=[CheckResult("faults", "valid", ""), *checks]).results()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("expect", "found", "code", "mismatch"),
    [
        ("violation", [STALE], 0, None),
        ("{violation: lost write}", [LOST], 0, None),
        ("{violation: lost write}", [], 1, None),
        ("{violation: lost write}", [STALE], 1, "expected lost write, but found stale read"),
        ("{violation: lost write}", [LOST, STALE], 1, "expected lost write, but also found stale read"),
        ("{violation: lost write}", [LOST, INVARIANT], 0, None),
        ("{violation: lost write}", [LOST, "lists differ"], 0, None),
        ("{violation: lost write}", ["lists differ"], 1, "expected lost write, but found lists differ"),
        ("{violation: lists differ}", [LOST, "lists differ"], 1, "expected lists differ, but also found lost write"),
        ("{violation: lost write}", [INVARIANT], 1, "expected lost write, but found broken invariant"),
        ("{violation: broken invariant}", [INVARIANT], 0, None),
        ("{violation: [lost write, stale read]}", [STALE], 0, None),
        ("{violation: [lost write, stale read]}", [LOST, STALE], 0, None),
        ("{violation: lost write, tolerate: stale read}", [LOST, STALE], 0, None),
        ("{violation: lost write, tolerate: stale read}", [STALE], 1, "expected lost write, but found stale read"),
    ],
)
def test_a_run_and_its_reports(tmp_path: Path, expect: str, found: list[str], code: int, mismatch: str | None) -> None:
    directory = tmp_path / "run"
    directory.mkdir()
    results = results_of(cases_of(expect)[0], directory, found)
    assert (conclude_runs([results]).exit_code, results.mismatch, results.expect) == (code, mismatch, "violation")
    write_results(results)
    pages = [
        make_report(directory)[0].read_text(),
        write_index(tmp_path).read_text(),
        (directory / "junit.xml").read_text(),
    ]
    assert f'failures="{code}"' in pages[2]
    assert all((mismatch or "") in page for page in pages)


@pytest.mark.parametrize(
    ("expect", "sentence"),
    [
        ("{violation: lost wirte}", snapshot("unknown anomaly 'lost wirte': did you mean 'lost write'?")),
        ("{violation: lost write, tolerate: [stale-read]}", snapshot("did you mean 'stale read'?")),
        ("lost write", snapshot("write `expect: {violation: lost write}`")),
        ("{violation: []}", snapshot("`violation` takes the name of an anomaly")),
        ("{violation: }", snapshot("`violation` takes the name of an anomaly")),
        ("{violation: [[5]]}", snapshot("`violation` takes the name of an anomaly")),
        ("{valid: lost write}", snapshot("only a violation has anomalies")),
        ("{violations: lost write}", snapshot("did you mean 'violation'?")),
        ("{tolerate: lost write}", snapshot("`expect` has no `violation`")),
        ("[violation]", snapshot("write `valid`, `violation` or `unknown`")),
    ],
)
def test_an_invalid_expectation_is_rejected_with_its_line(tmp_path: Path, expect: str, sentence: str) -> None:
    (tmp_path / "bad.yaml").write_text(f"systems: raft\nexpect: {expect}\n")
    with pytest.raises(BadInput, match=r"bad\.yaml:2: ") as error:
        load_campaign(tmp_path / "bad.yaml")
    assert sentence in wording(str(error.value))


@pytest.mark.slow
def test_a_user_s_checker_chooses_its_own_names(tmp_path: Path) -> None:
    checks = {"checkers": ["tests.harness.runs.test_client_bugs:AlwaysAnswers"]}
    assert results_of(cases_of("{violation: unanswered}", checks=checks)[0], tmp_path, ["unanswered"]).as_expected
    (case,) = cases_of("{violation: answers}", checks=checks)
    without_findings = RunRecord(case, tmp_path, datetime.now(UTC), checks=[CheckResult("answers", "violation", "")])
    assert without_findings.results().as_expected


@pytest.mark.parametrize(
    ("caused_by", "expected", "name"), [(LOST, [LOST], LOST), (LOST, [], STALE), ("", [LOST], STALE)]
)
def test_a_stale_read_of_a_lost_key_counts_as_the_loss_only_if_that_is_expected(
    caused_by: str, expected: list[str], name: str
) -> None:
    finding = Finding("linearizable", STALE, "so", "x", caused_by=caused_by)
    check = CheckResult("linearizable", "violation", "", [finding], {"gone": {"by_key": {"x": 1}}})
    assert anomalies_of([check], expected) == [name]


@pytest.mark.slow
def test_an_explored_run_names_its_anomalies() -> None:
    system = {"multi-paxos": {"bugs": ["replies-before-commit"]}}
    (case,) = cases_of("{violation: broken invariant}", systems=system, duration_seconds=2)
    assert "broken invariant" in explore_run(case, 1).anomalies


@pytest.mark.slow
def test_anomalies_are_stored_only_if_they_are_named(tmp_path: Path) -> None:
    assert "anomalies" not in cases_of("violation")[0].as_yaml()
    (case,) = cases_of("{violation: lost write, tolerate: stale read}")
    case.save(tmp_path / "run.yaml")
    stored = read_spec(tmp_path)
    assert (stored.expect, stored.expected_anomalies, stored.tolerated_anomalies) == ("violation", (LOST,), (STALE,))


SEARCHES = [
    ("{violation: lost write, tolerate: stale read}", 3, 0),
    ("{violation: lost write}", 2, 1),
    ("{violation: [stale read, lost write]}", 2, 0),
    ("violation", 1, 0),
]
"""Rows of the expected result, the number of `FOUND_BY_SEED` seeds that a search tries, and the search's exit code."""
FOUND_BY_SEED = {1: [INVARIANT], 2: [STALE], 3: [LOST, STALE], 4: []}


@pytest.mark.slow
@pytest.mark.parametrize(("expect", "tried", "code"), SEARCHES)
def test_until_violation_skips_tolerated_anomalies(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, expect: str, tried: int, code: int
) -> None:
    seeds = []

    def run(case: RunSpec, directory: Path, *_: Any, **__: Any) -> RunResult:
        seeds.append(case.seed)
        return results_of(case, directory, FOUND_BY_SEED[case.seed])

    monkeypatch.setattr(run_case, "run", run)
    cases = cases_of(expect, seeds=[*FOUND_BY_SEED], until_violation=True)
    assert (run_campaign(cases, tmp_path, threading.Event()), len(seeds)) == (code, tried)


def found_by_seed(case: RunSpec, seed: int) -> ExploredRun:
    kinds = [FindingKind(checker_of(name), name) for name in FOUND_BY_SEED[seed]]
    return ExploredRun(
        tuple(RunFinding(kind, "so") for kind in kinds), anomalies=tuple(anomaly_name(*kind) for kind in kinds)
    )


@pytest.mark.slow
@pytest.mark.parametrize(("expect", "tried", "code"), SEARCHES)
def test_explore_also_skips_tolerated_anomalies(expect: str, tried: int, code: int) -> None:
    with ThreadPoolExecutor(1) as executor:
        exploration = Exploration(
            cases_of(expect), ExplorationBudget(4), jobs=1, run_function=found_by_seed, executor=executor
        )
        exploration.run(threading.Event(), lambda *_: None, lambda: None)
    assert (exploration.outcome().exit_code, exploration.total_runs) == (code, tried)
    if code == 0:
        assert f"seed {tried}: " in exploration.cases[0].reason


def test_shrink_keeps_the_expected_anomaly() -> None:
    findings = found_by_seed(cases_of("violation")[0], 3).findings
    assert shrink._choose_kind(findings, Path(), None, ()).anomaly == LOST
    assert shrink._choose_kind(findings, Path(), None, [STALE]).anomaly == STALE


@pytest.mark.long
@pytest.mark.parametrize(("later", "code"), [([LOST], 0), ([STALE], 1)])
def test_explore_on_real_replicas_counts_the_anomalies_of_repetitions(
    tmp_path: Path, later: list[str], code: int
) -> None:
    (tmp_path / "campaign.yaml").write_text("systems: redis\nexpect: {violation: lost write}\n")
    search = Search(subjects_of(tmp_path / "campaign.yaml"), SearchState(fingerprint="", seed=1))
    for anomalies in ([LOST], later):
        trial = search.next_trial()
        assert trial is not None
        search.record(trial, RunOutcome("violation", "so", "folder", anomalies))
    assert search.outcome().exit_code == code
    (file := tmp_path / "explore-real.json").write_text(search.state.model_dump_json())
    assert read_exploration(file, "search").as_expected == (code == 0)
