"""Explorations: which seeds are run, when a case ends, and the verdict. Run functions are fake: nothing is simulated."""

from __future__ import annotations

import threading
from concurrent.futures import ProcessPoolExecutor
from datetime import UTC, datetime
from multiprocessing import get_context
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.common.errors import BadInput
from rashomon.harness.spec.run import RunSpec
from rashomon.search.budget import ExplorationBudget
from rashomon.simulation.explore.exploration import CaseResult, DistinctFinding, Exploration, RunFunction
from rashomon.simulation.explore.simulate_and_check import FindingKind
from rashomon.simulation.explore.summary import as_json
from tests.support import fake_runs
from tests.support.fake_runs import LOST, NEVER, STALE, ShuffledExecutor
from tests.support.snapshots import wording
from tests.support.specs import spec_of


def explore(
    run_function: RunFunction, *cases: RunSpec, jobs: int = 1, first_seed: int | None = None, **budget: Any
) -> tuple[Exploration, list[tuple[int, list[FindingKind]]]]:
    """Explore to the end. Return the exploration, and the calls of `on_found`: seeds with their new kinds of findings."""
    exploration = Exploration(
        cases or [spec_of()],
        ExplorationBudget(**budget),
        jobs=jobs,
        first_seed=first_seed,
        run_function=run_function,
        executor=ShuffledExecutor(jobs),
    )
    return exploration, run(exploration)


def run(exploration: Exploration) -> list[tuple[int, list[FindingKind]]]:
    found: list[tuple[int, list[FindingKind]]] = []

    def on_found(case: CaseResult, seed: int, new: list[DistinctFinding]) -> None:
        found.append((seed, [finding.kind for finding in new]))

    exploration.run(NEVER, on_found, lambda: None)
    return found


def test_without_a_finding_every_case_gets_all_its_runs() -> None:
    exploration, found = explore(fake_runs.no_finding, spec_of(case="a"), spec_of(case="b", seed=100), runs=30)
    assert [(case.runs, case.tally.verdict) for case in exploration.cases] == [(30, "valid"), (30, "valid")]
    assert found == []
    assert exploration.virtual_seconds == 120.0
    assert exploration.cases[1].coverage.rows("operations") == {"read": {"ok": 3000}}
    assert exploration.outcome().exit_code == 0


@pytest.mark.slow
@pytest.mark.parametrize("jobs", [1, 7])
def test_a_case_ends_with_the_first_seed_that_has_a_finding_in_whatever_order_runs_end(jobs: int) -> None:
    exploration, found = explore(fake_runs.stale_from_12_on, jobs=jobs, runs=1000)
    assert found == [(12, [STALE])]
    assert exploration.cases[0].runs == 12
    assert exploration.cases[0].findings[STALE].seed == 12
    assert exploration.outcome().exit_code == 1


@pytest.mark.long
def test_any_executor_will_do() -> None:
    """Worker processes of this package, and those of the standard library."""
    with ProcessPoolExecutor(2, get_context("spawn")) as pool:
        for executor in (None, pool):
            exploration = Exploration(
                [spec_of()],
                ExplorationBudget(runs=1000),
                jobs=2,
                run_function=fake_runs.stale_from_12_on,
                executor=executor,
            )
            assert run(exploration) == [(12, [STALE])]
            assert exploration.cases[0].runs == 12


@pytest.mark.slow
@pytest.mark.parametrize("jobs", [1, 7])
def test_with_keep_going_the_first_finding_of_each_kind_is_reported_and_the_others_are_counted(jobs: int) -> None:
    exploration, found = explore(fake_runs.stale_from_12_on, jobs=jobs, runs=40, keep_going=True)
    (case,) = exploration.cases
    assert found == [(12, [STALE]), (14, [LOST])]
    assert case.runs == 40
    assert case.tally.counts["violation"] == 29
    assert {kind: finding.runs for kind, finding in case.findings.items()} == {STALE: 29, LOST: 4}
    assert exploration.runs_by_kind == {STALE: 29, LOST: 4}


def test_the_first_seed_can_be_chosen() -> None:
    exploration, found = explore(fake_runs.stale_from_12_on, first_seed=20, runs=5)
    assert found == [(20, [STALE])]
    assert exploration.cases[0].first_seed == 20


def test_a_finding_of_one_case_does_not_end_the_others() -> None:
    exploration, _ = explore(fake_runs.case_b_is_broken, spec_of(case="a"), spec_of(case="b"), runs=20)
    assert [case.runs for case in exploration.cases] == [20, 3]


@pytest.mark.slow
def test_the_minutes_of_the_budget_end_it() -> None:
    exploration, _ = explore(fake_runs.slow, minutes=0.005)
    assert exploration.cases[0].runs >= 1
    assert exploration.seconds >= 0.3


@pytest.mark.slow
def test_an_interrupt_ends_it() -> None:
    exploration = Exploration(
        [spec_of()],
        ExplorationBudget(runs=10_000_000),
        jobs=1,
        run_function=fake_runs.slow,
        executor=ShuffledExecutor(),
    )
    interrupt = threading.Event()

    def on_progress() -> None:
        if exploration.total_runs >= 3:
            interrupt.set()

    exploration.run(interrupt, lambda case, seed, new: None, on_progress)
    assert exploration.interrupted
    assert 3 <= exploration.total_runs < 1000
    assert exploration.outcome().exit_code == 130


@pytest.mark.slow
def test_a_case_that_expects_a_violation_needs_one() -> None:
    violation, _ = explore(fake_runs.stale_from_12_on, spec_of(expect="violation"), runs=20)
    assert violation.outcome().exit_code == 0
    valid, _ = explore(fake_runs.no_finding, spec_of(expect="violation"), runs=20)
    assert valid.outcome().exit_code == 1


def test_runs_with_hardly_any_successful_operation_prove_nothing() -> None:
    exploration, _ = explore(fake_runs.few_operations_succeed, runs=7)
    assert exploration.cases[0].tally.verdict == "unknown"
    assert exploration.cases[0].reason == snapshot(
        "none of 7 runs proved anything; seed 7: only 3 operations succeeded, but a verdict needs at least 10"
    )
    assert exploration.outcome().exit_code == 2


def test_a_run_that_could_not_be_checked_is_reported_with_its_seed() -> None:
    exploration, _ = explore(fake_runs.third_is_undecided, runs=7)
    (case,) = exploration.cases
    assert (case.tally.verdict, case.tally.counts["unknown"], case.undecided[0][0]) == ("unknown", 1, 3)
    assert snapshot("seed 3: linearizable: it took too long") in wording(case.reason)
    assert exploration.outcome().exit_code == 2


def test_a_run_that_raises_is_reported_with_its_seed_and_the_others_go_on() -> None:
    exploration, _ = explore(fake_runs.third_raises, runs=7)
    (case,) = exploration.cases
    assert (case.runs, case.tally.counts["failed"], case.failed[0][0]) == (7, 1, 3)
    assert snapshot("ZeroDivisionError: a protocol divides by zero") in wording(case.reason)
    assert exploration.outcome().exit_code == 4


def test_at_least_one_case_is_needed() -> None:
    with pytest.raises(BadInput, match="no case"):
        Exploration([], ExplorationBudget(runs=1), jobs=1)


@pytest.mark.slow
def test_the_summary_has_the_commands_that_repeat_and_shrink_a_finding() -> None:
    exploration, _ = explore(fake_runs.stale_from_12_on, runs=20)
    exploration.cases[0].findings[STALE].directory = "results/c/a run"
    summary = as_json(exploration, "c", datetime(2020, 1, 1, tzinfo=UTC))
    assert (summary["runs"], summary["verdict"], summary["as_expected"]) == (12, "violation", False)
    (case,) = summary["cases"]
    (finding,) = case["findings"]
    assert finding == {
        "checker": "linearizable",
        "anomaly": "stale read",
        "sentence": snapshot("there was a stale read."),
        "seed": 12,
        "runs": 1,
        "folder": "results/c/a run",
        "problem": None,
        "divergence": None,
        "repeat": snapshot("rashomon replay 'results/c/a run'"),
        "shrink": snapshot("rashomon shrink 'results/c/a run'"),
    }
