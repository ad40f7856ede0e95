"""Mistakes in flows, and in the campaigns that run them, are rejected before anything starts."""

from __future__ import annotations

import pytest
import yaml

import rashomon
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.load import parse_campaign
from rashomon.search.real.resume import new_state
from rashomon.search.real.search import Search
from tests.support.search_runs import subjects_of

pytestmark = pytest.mark.slow

FLOW = {
    "setup": [{"request": "POST /coupons", "body": {"code": "{unique}"}, "save": {"coupon": "id"}}],
    "actions": {"redeem": {"request": "POST /coupons/{coupon}"}},
    "observe": {"credits": {"run": "count $coupon"}},
}
RECORDS = {
    "create": {"request": "POST /orders", "body": "{value}"},
    "list": {"request": "GET /orders", "result": "*"},
}


def describe(directory, flow=FLOW, **http):
    description = {"run": "exec server", "http": {"port": 8000, "flows": {"coupons": flow}, **http}}
    (directory / "shop.yaml").write_text(yaml.safe_dump(description))
    return directory / "shop.yaml"


def load(directory, flow=FLOW, **keys):
    return parse_campaign({"systems": str(describe(directory, flow)), **keys}, directory / "plan.yaml")


def test_flows_are_the_default_workload_without_operations(tmp_path):
    (case,) = load(tmp_path)
    assert (case.workload.name, case.duration_seconds, case.clients.timeout_seconds) == ("flows", 600, 10)


def test_flows_cannot_be_driven_step_by_step(tmp_path):
    with pytest.raises(BadInput, match="flows cannot be driven step by step"):
        rashomon.cluster(describe(tmp_path))


@pytest.mark.long
def test_a_search_runs_the_flows_before_the_faults(tmp_path):
    subjects = subjects_of(describe(tmp_path, operations=RECORDS))
    assert [trial.purpose for trial in Search(subjects, new_state(subjects, 1)).targeted_trials()] == [
        "flow",
        "flow",
        "step",
    ]


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"setup": []}, "unknown placeholder {coupon}"),
        ({"setup": [{"request": "POST /a", "until": {"a": 1}}]}, "only an observer can have `until`"),
        ({"observe": {"job": {"request": "GET /a", "until": {"status": []}}}}, "at least 1 item"),
        ({"setup": ["POST /coupons"]}, "a step is a mapping"),
        ({"setup": [{"request": "POST /a", "sav": {}}]}, "sav"),
        ({"setup": [{"run": "a", "save": {"unique": ""}}]}, "'unique' is a built-in placeholder"),
        ({"setup": [{"run": "a", "save": {"coupon": {"header": "a"}}}]}, "a command has no headers"),
        ({"actions": {}}, "actions"),
        ({"actions": {"a": {"request": "POST /a", "save": {"coupon": "id"}}}}, "under another name"),
        ({"actions": {"a": {"request": "POST /{b}", "save": {"b": "id"}}}}, "only observers can use {b}"),
        ({"observe": {"a": {"request": "GET /a", "save": {"b": "id"}}}}, "an observer cannot save"),
        ({"observe": {}}, "observe"),
        ({"observe": {"a": {"run": "count {coupon}"}}}, "write $coupon"),
        ({"observe": {"a": {"run": "count", "service": "db"}}}, "a command of the flow coupons cannot run"),
        ({"pairs": [["redeem", "redem"]]}, "did you mean 'redeem'"),
        ({"pairs": [["redeem"]]}, "a pair has two actions"),
    ],
)
def test_a_wrong_flow_is_rejected(tmp_path, changes, problem):
    with pytest.raises(BadInput) as error:
        load(tmp_path, FLOW | changes)
    assert problem in str(error.value)


@pytest.mark.parametrize(
    ("keys", "problem"),
    [
        ({"faults": "pause"}, "injects only reset, lose-response and kill"),
        ({"faults": [{"kill": {"at_seconds": [1]}}]}, "remove `trigger` and `at_seconds`"),
        ({"cluster": "simulated"}, "flows need real time"),
        ({"checks": {"checkers": ["liveness"]}}, "only the checker `flows`"),
        ({"workloads": {"flows": {"flow": "coupon"}}}, "did you mean 'coupons'"),
        ({"workloads": {"flows": {"hold": "redeem before COMMIT"}}}, "`hold` needs `pair`"),
        ({"workloads": {"flows": {"flow": "coupons", "pair": ["a"]}}}, "action of coupons"),
        ({"systems": "raft", "workloads": "flows"}, "raft has no flows"),
    ],
)
def test_a_wrong_campaign_is_rejected(tmp_path, keys, problem):
    with pytest.raises(BadInput) as error:
        load(tmp_path, **keys)
    assert problem in str(error.value)
