"""Which runs of a search have a promotion."""

from __future__ import annotations

from itertools import takewhile

import pytest

from rashomon.search.real.estimate import predict_trials
from rashomon.search.real.playbook import PROMOTIONS
from tests.search.test_real_search import can_lose_power, describe, search_of  # noqa: F401

pytestmark = pytest.mark.long

KEYS = "leader_role: leader\npromote: up\n"


def test_the_search_begins_with_a_promotion_and_most_crashes_have_none(tmp_path):
    (plan,) = search_of(describe(tmp_path, leader=KEYS)).plans
    runs = plan.first_pass(["register"])
    promoting = [run for run in runs if "promotion" in run.choice.fault_kinds]
    assert promoting[0] is runs[0]
    assert [run.pattern for run in promoting] == list(PROMOTIONS)
    assert sum("crash" in run.choice.fault_kinds for run in runs) > 2 * len(promoting)


def test_a_promotion_has_its_own_cluster(tmp_path):
    trials = takewhile(
        lambda trial: trial.phase != "random fault sequences",
        predict_trials(search_of(describe(tmp_path, leader=KEYS))),
    )
    promoting = [trial.choice for trial in trials if "promotion" in trial.choice.fault_kinds]
    assert len(promoting) == len(PROMOTIONS)
    assert not any(choice.episodes for choice in promoting)


@pytest.mark.parametrize("event", ["a follower was isolated", "the leader was restarted"])
def test_a_follower_gets_time_to_catch_up(tmp_path, event):
    (plan,) = search_of(describe(tmp_path, leader=KEYS)).plans
    (choice,) = [run.choice for run in plan.first_pass(["register"]) if f"long after {event}" in run.pattern]
    (_, outage), (_, promote) = choice.named_faults
    assert promote["at_seconds"][0] - outage["at_seconds"][0] - outage["for_seconds"] >= 10
    assert not choice.skips_idle_time


@pytest.mark.parametrize(("keys", "campaign"), [("leader_role: leader\n", {}), (KEYS, {"faults": "kill"})])
def test_a_promotion_needs_the_command_and_the_consent_of_the_campaign(tmp_path, keys, campaign):
    (plan,) = search_of(describe(tmp_path, leader=keys), **campaign).plans
    assert PROMOTIONS.keys().isdisjoint([*plan.pattern_names, *plan.reason_by_skipped_pattern])
