"""Which runs of a search have maintenance and low thresholds, and which such settings are rejected."""

from __future__ import annotations

import pytest

from rashomon.common.errors import BadInput
from rashomon.search.real.candidates import smaller_versions
from rashomon.search.real.resume import fit_choice
from tests.search.test_real_search import (  # noqa: F401
    can_lose_power,
    describe,
    random_choices,
    search_of,
)

pytestmark = pytest.mark.slow

KEYS = "leader_role: leader\nmaintenance: {compact: {run: compact}}\nsearch_options: {size: 5}\n"


@pytest.mark.long
def test_maintenance_begins_after_the_opening_and_is_saved_and_reduced(tmp_path):
    (plan,) = search_of(describe(tmp_path, leader=KEYS)).plans
    runs = [run for run in plan.first_pass(["register"]) if run.choice.has_maintenance]
    assert "a follower needs a snapshot" in [run.pattern for run in runs]
    assert not any(run.is_opening for run in runs)
    assert {choice.has_maintenance for choice in random_choices(plan, 12)} == {True, False}
    choice = runs[0].choice
    reduced = dict(smaller_versions(choice))["without maintenance"]
    assert not plan.subject.case(reduced).maintenance
    assert [fit_choice(saved, plan.subject) for saved in (choice, reduced)] == [choice, reduced]
    assert plan.subject.case(choice).system.options == {"size": 5}


@pytest.mark.long
def test_the_campaign_decides(tmp_path):
    path = describe(tmp_path, leader=KEYS)
    (plan,) = search_of(path, systems={path.name: {"size": 1}}, maintenance=False).plans
    for case in map(plan.subject.case, random_choices(plan, 8)):
        assert (case.maintenance, case.system.options) == (False, {"size": 1})


def test_a_run_with_limits_is_unchanged(tmp_path):
    (plan,) = search_of(describe(tmp_path, leader=KEYS), faults="kill", require={"failover_seconds": 3}).plans
    case = plan.subject.case(*random_choices(plan, 1))
    assert (case.maintenance, case.system.options) == (False, {"size": 1})


@pytest.mark.parametrize(
    ("keys", "campaign", "message"),
    [
        ("", {"maintenance": True}, "has no `maintenance`"),
        (KEYS, {"maintenance": ["compcat"]}, "maintenance task 'compcat'"),
        (KEYS, {"maintenance": {"a": {"run": "a"}}}, "a list of names"),
        (KEYS, {"maintenance": True, "cluster": "simulated"}, "virtual time"),
        ("maintenance: {a: {run: a, service: db}}", {"maintenance": True}, "cannot run"),
        ("maintenance: {a: {run: a, call: b}}", {}, "exactly one"),
        ("maintenance: {a: {call: compact}}", {}, "has no method"),
        ("maintenance: {a: {call: role}}", {}, r"role\(host\)"),
        ("maintenance: {a: {request: GET /}}", {}, "needs the key `http`"),
        ("search_options: {sise: 1}", {}, "sise"),
        ("search_options: {size: many}", {}, "size"),
    ],
)
def test_a_setting_that_cannot_work_is_rejected(tmp_path, keys, campaign, message):
    with pytest.raises(BadInput, match=message):
        search_of(describe(tmp_path, leader=keys), **campaign)
