"""The order of the runs of a search on real replicas. No replicas are started."""

from __future__ import annotations

from dataclasses import replace
from itertools import islice

import pytest
from inline_snapshot import external_file

from rashomon.checking.history.ballast import BallastRecord
from rashomon.search.real.estimate import predict_trials
from rashomon.search.real.playbook import RANDOM_RUN
from rashomon.search.real.values import SHARES_FOR_LEARNING
from tests.search.test_real_points import store
from tests.search.test_real_search import describe, play, search_of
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
    done = play(search, system, 30)
    lines = [f"{trial.purpose}: {case.workload.name}, {case.nemesis.name}\n" for trial, case in done]
    assert "".join(lines) == external_file(f"orders/{name}-{outcome}.txt")


@pytest.mark.long
@pytest.mark.parametrize("name", SEARCHES)
def test_a_dry_run_has_the_real_order_and_leaves_the_search_unchanged(tmp_path, name):
    search = SEARCHES[name](tmp_path)
    predicted = list(islice((trial for trial in predict_trials(search) if trial.purpose != "values"), 20))
    system = store()

    def keeping_ballast(case):
        return replace(system(case), ballast=BallastRecord(case.ballast_mib, "complete"))

    done = play(search, keeping_ballast, 20, dict.fromkeys(SHARES_FOR_LEARNING, "accepted"))
    assert [(trial.words, trial.choice.seed) for trial in predicted] == [
        (trial.words, case.seed) for trial, case in done
    ]


@pytest.mark.long
@pytest.mark.parametrize("has_patterns", [True, False])
def test_a_milder_finding_is_reduced_after_the_worst(tmp_path, has_patterns):
    small = {"clients": {"concurrency": 2}, "duration_seconds": 7, "explore": {"triggers": {}}}
    search = search_of(describe(tmp_path), faults={"own": ["pause"]}, **small)
    outcome = violation(damage("lost write", "pause"), damage("stale read", "pause"), faults_took_effect=True)
    play(search, lambda case: outcome, 1)
    if not has_patterns:
        search.state.shapes_with_findings = [f"0 {name}" for name in (*search.plans[0].pattern_names, RANDOM_RUN)]
    done = play(search, lambda case: outcome, 30)
    assert all(finding.is_reduced and finding.changes for finding in search.state.findings)
    assert {trial.phase for trial, _ in done if (trial.purpose, trial.number) == ("reduction", 1)} == {
        "random fault sequences"
    }
    assert (search.next_trial() is not None) == has_patterns


def test_a_single_replica_with_a_leader_has_the_long_outage_but_no_failovers(tmp_path):
    search = search_of(describe(tmp_path), replicas=1)
    patterns = [trial.words for trial in search.patterns.first_pass()]
    assert "a follower is down for long" in patterns
    assert "several failovers" not in patterns
    assert search.plans[0].describe("a follower is down for long") == "a replica is down for long"


def test_a_single_replica_skips_all_faults_between_replicas_for_one_reason(tmp_path):
    reasons = search_of(describe(tmp_path), replicas=1).plans[0].reason_by_skipped_pattern
    assert reasons["the leader is isolated"] == reasons["several bridges"] == reasons["rising latency between replicas"]
