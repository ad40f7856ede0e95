"""When a search adds ballast, and when it stops a store cleanly."""

from __future__ import annotations

from dataclasses import replace

import pytest

from rashomon.checking.history.ballast import BallastRecord
from rashomon.checking.history.point_coverage import PointCoverage
from rashomon.search.real.playbook import POINT_RUNS
from rashomon.search.real.resume import fit_choice
from rashomon.search.real.search import Search
from rashomon.search.real.state import Learned, PointProgress, SearchState
from rashomon.search.real.subject import Subject, load_entry
from rashomon.search.real.trials import RunOutcome
from tests.support.search_runs import STORE, capable_machine, choice_of  # noqa: F401

pytestmark = pytest.mark.long

VALID = RunOutcome("valid", "fine", "run", faults_took_effect=True)
CLEAN_STOPS = "clean stops and crashes"
HTTP = """
http:
  port: 8000
  operations:
    read: {request: "GET /{key}", result: value}
    write: {request: "PUT /{key}", body: "{value}"}
"""


def search_of(acceptance="accepted", **keys):
    entry = {"name": "store", "systems": str(STORE), **keys}
    learned = Learned(changes_files=True, values={"register": {"8-kib": acceptance, "64-kib": acceptance}})
    state = SearchState(fingerprint="", seed=1, learned={0: learned})
    return Search([Subject(entry, load_entry(entry))], state)


def fill(search, mib, end):
    (trial,) = search.patterns.with_ballast()
    search.record(trial, replace(VALID, ballast=BallastRecord(mib, end)))


def sizes(trials):
    return [trial.choice.ballast_mib for trial in trials if trial.choice.ballast_mib]


@pytest.mark.parametrize(
    ("mib", "end", "repeated", "between_crashes"),
    [
        (100, "complete", [], [90, 90]),
        (20, "no space", [], [18, 18]),
        (1, "slow", [], []),
        (30, "refused", [15], []),
        (100, "vanished", [], []),
    ],
)
def test_later_runs_write_only_what_the_store_has_kept(mib, end, repeated, between_crashes):
    search = search_of()
    assert sizes(search.points.trials()) == []
    fill(search, mib, end)
    assert sizes(search.patterns.with_ballast()) == repeated
    assert sizes(search.points.trials()) == between_crashes


def test_ballast_ends_when_it_reveals_no_new_point():
    search = search_of()
    search.state.point_runs[f"0 {next(iter(POINT_RUNS))}"] = PointProgress(coverage=PointCoverage(["log"], ["log"]))
    fill(search, 100, "complete")
    trial = next(search.points.trials())
    outcome = replace(VALID, points=PointCoverage(["log", "table"], ["log", "table"]))
    for remaining in ([90, 90], [90]):
        search.record(trial, outcome)
        assert sizes(search.points.trials()) == remaining


@pytest.mark.parametrize(
    "keys",
    [
        {"acceptance": "refused"},
        {"explore": {"ballast_mib": 0}},
        {"workloads": {"register": {"ballast_mib": 0}}},
        {"faults": "pause"},
    ],
)
def test_the_store_and_the_campaign_can_rule_ballast_out(keys):
    assert not list(search_of(**keys).patterns.with_ballast())


@pytest.mark.parametrize("fault", ["restart", {"kill": {"power": True}}])
def test_any_restart_that_the_campaign_allows_verifies_ballast(fault):
    assert sizes(search_of(faults=[fault]).patterns.with_ballast()) == [100]


@pytest.mark.parametrize(("is_allowed", "states"), [(True, ["torn", "hole"]), (False, [])])
def test_long_writes_get_a_run_for_each_state_that_needs_them(is_allowed, states):
    search = search_of(explore={"partial_writes": is_allowed})
    choices = [trial.choice for trial in search.points.trials() if POINT_RUNS[trial.words].state]
    assert [choice.faults[0]["kill"]["partial_writes"] for choice in choices] == states
    assert all(fit_choice(choice, search.subjects[0]) == choice for choice in choices)


def test_a_saved_run_keeps_its_ballast_if_the_campaign_allows_that_much():
    search = search_of()
    (trial,) = search.patterns.with_ballast()
    assert fit_choice(trial.choice, search.subjects[0]) == trial.choice
    assert fit_choice(trial.choice, search_of(explore={"ballast_mib": 50}).subjects[0]) is None


def test_a_running_cluster_gets_no_ballast(tmp_path):
    (tmp_path / "store.yaml").write_text("addresses: [localhost:8000]" + HTTP)
    (subject,) = search_of(systems=str(tmp_path / "store.yaml")).subjects
    assert "real replicas that Rashomon starts" in subject.why_impossible(choice_of(replicas=1).with_ballast(1))


@pytest.mark.parametrize(
    ("survives", "keys", "is_stopped"),
    [("", {}, True), ("", {"faults": "kill"}, False), ("kill: {target: one}", {}, False)],
)
def test_clean_stops_are_a_default_unless_the_faults_are_limited(tmp_path, survives, keys, is_stopped):
    (tmp_path / "store.yaml").write_text(f"run: sleep 1\nsurvives: [{survives}]{HTTP}")
    (plan,) = search_of(systems=str(tmp_path / "store.yaml"), **keys).plans
    assert (CLEAN_STOPS in plan.pattern_names) == is_stopped
    assert "a rolling restart" not in plan.pattern_names
