"""A search shares its time among its systems, and keeps the counts of a finding's runs."""

from __future__ import annotations

from dataclasses import replace

import pytest

from rashomon.checking.history.counts import Counts
from rashomon.harness.run_result import Damage, RunGuarantees
from rashomon.search.analysis.coverage import describe_ballast
from tests.search.test_real_search import (  # noqa: F401
    VALID,
    can_lose_power,
    describe,
    play,
    search_of,
    single_episodes,
)
from tests.support.staged_runs import WRITES

pytestmark = pytest.mark.slow


def test_a_slow_system_gets_as_much_time_as_a_fast_one(tmp_path):
    search = search_of(describe(tmp_path), systems=[{"mine.yaml": {"size": size}} for size in (1, 2)])
    while len(search.state.runs) < 120:
        trial = search.next_trial()
        search.record(trial, replace(VALID, seconds=[30, 10][trial.subject]))
        slow, fast = (search.state.seconds_by_subject.get(subject, 0) for subject in (0, 1))
        assert abs(slow - fast) <= 30
    assert [run.subject for run in search.state.runs].count(0) == 31


@pytest.mark.long
def test_a_search_names_the_ballast_before_it_has_tested_the_values(tmp_path):
    search = search_of(describe(tmp_path))
    (sentence,) = describe_ballast(search.plans[0], search.state, 0)
    assert sentence.startswith("Not tried yet")


@pytest.mark.long
def test_a_finding_needs_only_what_all_its_runs_have_met(tmp_path):
    events = iter([["hole in a file", "write"], ["hole in a file", "torn append"]])

    def system(case):
        met = Counts(by_name=dict.fromkeys(next(events), 1))
        damage = Damage(guarantee=WRITES, anomaly="lost write", faults=["crash"], met=met)
        return replace(VALID, verdict="violation", anomalies=["lost write"], guarantees=RunGuarantees(damage=[damage]))

    search = search_of(describe(tmp_path))
    play(search, system, 2)
    assert [finding.met.by_name for finding in search.state.findings] == [{"hole in a file": 1, "write": 0}]
