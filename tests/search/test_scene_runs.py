"""The run with generated scenes at the beginning of a search, and its findings."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from rashomon.checking.checkers.guarantees import TRANSACTIONS_ISOLATED
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.scenes.levels import OVERTIME_FACTOR
from rashomon.search.budget import ExplorationBudget
from rashomon.search.real.resume import new_state
from rashomon.search.real.runner import scene_trials
from rashomon.search.real.search import Search
from tests.support.search_runs import capable_machine, damage, subjects_of, violation  # noqa: F401

pytestmark = pytest.mark.slow

TEN_MINUTES = ExplorationBudget(minutes=10)


def describe(directory, level="serializable"):
    description = {
        "run": "exec server",
        "sql": {"url": "postgresql://app@localhost/shop"},
        "levels": {level: level.replace(" ", "-")},
    }
    (directory / "store.yaml").write_text(json.dumps(description))
    return directory / "store.yaml"


def search_of(path):
    subjects = subjects_of(path)
    return Search(subjects, new_state(subjects, 1))


@pytest.mark.long
def test_the_scenes_have_no_faults_and_at_most_a_tenth_of_the_time(tmp_path):
    search = search_of(describe(tmp_path))
    (trial,) = scene_trials(search, TEN_MINUTES)
    case = search.case_of(trial)
    assert not case.nemesis.streams
    assert case.workload.options["scene_seconds"] * OVERTIME_FACTOR == 60


@pytest.mark.long
@pytest.mark.parametrize(
    ("level", "budget"),
    [
        ("read committed", TEN_MINUTES),
        ("serializable", ExplorationBudget(runs=9)),
        ("serializable", ExplorationBudget(minutes=0.5)),
    ],
)
def test_a_weak_promise_or_a_small_budget_gets_no_scenes(tmp_path, level, budget):
    assert not list(scene_trials(search_of(describe(tmp_path, level)), budget))


@pytest.mark.long
def test_each_kind_of_statement_is_a_finding_that_needs_no_repeat_and_hides_no_other(tmp_path):
    search = search_of(describe(tmp_path))
    (trial,) = scene_trials(search, TEN_MINUTES)
    causes = ["a scene with `delete` at serializable", "a scene with `range read` at serializable", ""]
    skews = [replace(damage("write skew", cause=cause), guarantee=TRANSACTIONS_ISOLATED) for cause in causes]
    search.record(trial, violation(*skews))
    search.record(trial, violation(skews[0]))
    assert {finding.cause: finding.is_reduced for finding in search.state.findings} == dict(
        zip(causes, [True, True, False], strict=True)
    )
    assert next(scene_trials(search, TEN_MINUTES)).choice.seed != trial.choice.seed


def test_scenes_are_rejected_for_a_system_that_cannot_play_them(tmp_path):
    campaign = {
        "systems": describe(tmp_path, "read committed").name,
        "workloads": {"list-append": {"scene_seconds": 5}},
    }
    with pytest.raises(BadInput, match="`scene_seconds` needs"):
        parse_campaign(campaign, tmp_path / "campaign.yaml")
