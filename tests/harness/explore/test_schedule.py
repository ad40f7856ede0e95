"""The order of the runs of a search on real replicas. No replicas are started."""

from __future__ import annotations

from dataclasses import replace
from itertools import islice

import pytest
from inline_snapshot import external_file

from rashomon.harness.explore.real.estimate import predict_trials
from rashomon.harness.explore.real.values import SHARES_FOR_LEARNING
from rashomon.harness.history.ballast import BallastRecord
from rashomon.harness.run_result import GuaranteeTest, RunGuarantees
from tests.harness.explore.test_real_points import store
from tests.harness.explore.test_real_search import VALID, describe, play, search_of
from tests.support import ROOT
from tests.support.search_runs import capable_machine, damage, violation  # noqa: F401

pytestmark = pytest.mark.slow

SEARCHES = {
    "viewstore": lambda directory: search_of(ROOT / "bench/viewstore/store.yaml"),
    "leaderless": lambda directory: search_of(describe(directory, "read write", leader="")),
    "single": lambda directory: search_of(describe(directory), replicas=1, faults={"own": ["kill", "pause"]}),
}


@pytest.mark.parametrize("outcome", ["valid", "finding"])
@pytest.mark.parametrize("name", SEARCHES)
def test_the_order_of_the_runs(tmp_path, name, outcome):
    search = SEARCHES[name](tmp_path)
    system = store(lambda case, points: outcome == "finding" and "pause" in case.allowed_faults)
    done = play(search, system, 60)
    lines = [f"{trial.purpose}: {case.workload.name}, {case.nemesis.name}\n" for trial, case in done]
    assert "".join(lines) == external_file(f"orders/{name}-{outcome}.txt")


@pytest.mark.parametrize("name", SEARCHES)
def test_a_dry_run_has_the_real_order_and_leaves_the_search_unchanged(tmp_path, name):
    search = SEARCHES[name](tmp_path)
    predicted = list(islice((trial for trial in predict_trials(search) if trial.purpose != "values"), 30))
    system = store()

    def keeping_ballast(case):
        return replace(system(case), ballast=BallastRecord(case.ballast_mib, "complete"))

    done = play(search, keeping_ballast, 30, dict.fromkeys(SHARES_FOR_LEARNING, "accepted"))
    assert [(trial.words, trial.choice.seed) for trial in predicted] == [
        (trial.words, case.seed) for trial, case in done
    ]


@pytest.mark.parametrize(
    ("fits_opening", "further"),
    [
        (True, ["the leader is isolated", "the only replica crashes at each point", "all lose power"]),
        (False, ["all lose power", "the leader is paused", "the only replica crashes at each point"]),
    ],
)
def test_further_clusters_begin_with_failovers_and_points_unless_the_budget_is_small(tmp_path, fits_opening, further):
    search = SEARCHES["viewstore"](tmp_path)
    play(search, store(), 1)
    running = []
    for _ in range(4):
        running.append(search.next_trial(running, fits_opening=fits_opening))
    assert [trial.words for trial in running] == ["all are restarted", *further]


@pytest.mark.parametrize(("has_patterns", "phase"), [(True, "long search"), (False, "no patterns left")])
def test_a_milder_finding_is_reduced_after_the_worst(tmp_path, has_patterns, phase):
    small = {"clients": {"concurrency": 2}, "duration_seconds": 7, "explore": {"triggers": {}}}
    search = search_of(describe(tmp_path), faults={"own": ["pause"]}, **small)
    outcome = violation(damage("lost write", "pause"), damage("stale read", "pause"), faults_took_effect=True)
    play(search, lambda case: outcome, 1)
    if not has_patterns:
        search.state.shapes_with_findings = [f"0 {name}" for name in search.plans[0].pattern_names]
    done = play(search, lambda case: outcome, 30)
    assert all(finding.is_reduced and finding.changes for finding in search.state.findings)
    assert {trial.phase for trial, _ in done if (trial.purpose, trial.number) == ("reduction", 1)} == {phase}
    assert (search.next_trial() is not None) == has_patterns


@pytest.mark.parametrize(("is_filled", "is_reduced"), [(True, True), (False, False)])
def test_a_finding_is_not_reduced_while_a_planned_run_may_fill_a_cell(tmp_path, is_filled, is_reduced):
    search = SEARCHES["viewstore"](tmp_path)
    kinds = [kind for kind in search.state.fault_kinds[0] if is_filled or kind != "network"]
    tests = [
        GuaranteeTest(guarantee="writes are kept", faults=kind, outcome="held", detail="1 write") for kind in kinds
    ]
    valid = replace(VALID, guarantees=RunGuarantees(names=["writes are kept"], tests=tests))
    lost = violation(damage("lost write", "pause"))
    done = play(search, lambda case: lost if "pause" in case.allowed_faults else valid, 28)
    assert search.state.findings[0].is_repeated
    assert any(trial.purpose == "reduction" for trial, _ in done) == is_reduced


def test_a_dry_run_tries_the_remaining_patterns_near_the_end_of_its_runs(tmp_path):
    search = SEARCHES["viewstore"](tmp_path)

    def last_purposes(runs):
        trials = (trial for trial in predict_trials(search, runs) if trial.purpose != "values")
        return {trial.purpose for trial in islice(trials, 24, 30)}

    assert "points" in last_purposes(None)
    assert last_purposes(30) == {"shape"}


def test_a_single_replica_with_a_leader_has_the_long_outage_but_no_failovers(tmp_path):
    search = search_of(describe(tmp_path), replicas=1)
    opening = [trial.words for trial in search.patterns.openings()]
    assert "a follower is down for long" in opening
    assert len(opening) == len(set(opening))
    assert search.plans[0].describe("a follower is down for long") == "a replica is down for long"


def test_a_single_replica_skips_all_faults_between_replicas_for_one_reason(tmp_path):
    reasons = search_of(describe(tmp_path), replicas=1).plans[0].reason_by_skipped_pattern
    assert reasons["the leader is isolated"] == reasons["several bridges"] == reasons["rising latency between replicas"]
