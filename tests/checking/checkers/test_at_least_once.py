"""The checker and the workload for a queue that may deliver its elements late, twice or in any order."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.models.queue.at_least_once import AtLeastOnce
from rashomon.checking.checkers.models.queue.drain import unfinished_queues
from rashomon.checking.checkers.run.final_reads import LAST_ROUND
from rashomon.checking.history.events import FINAL_READS, HARNESS
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.checks import checker_names
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.workloads import make_workload

ERRORS = {
    "timeout": {"type": "info", "error": "TimeoutError: timed out"},
    "unlisted": {"type": "info", "error": "RuntimeError: exit 1: try later"},
    "declined": {"type": "info", "error": "RuntimeError: exit 1: declined: not the leader"},
}
NOTES = {"healed": {"f": "note", "value": FINAL_READS}, "waited": {"f": LAST_ROUND, "value": ""}}


def history_of(steps):
    """`+1` enqueues 1, and `-1` dequeues it. `empty` and the errors are dequeues too. `@n2` names another replica."""
    events = []
    for process, word in enumerate(steps.split()):
        step, _, replica = word.partition("@")
        if step in NOTES:
            events.append({"type": "info", "process": HARNESS, **NOTES[step]})
            continue
        sent = {"f": "enqueue", "value": int(step)} if step[0] == "+" else {"f": "dequeue", "value": None}
        sent |= {"process": process, "key": "q", "replica": replica or "n1"}
        outcome = ERRORS.get(step) or {"type": "ok", "result": -int(step) if step[0] == "-" else None}
        events += [{**sent, "type": "invoke"}, sent | outcome]
    return [{**event, "index": index, "time": index * 1000} for index, event in enumerate(events)]


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ("+1 empty healed empty@n2 empty@n2 -1", "valid"),
        ("+1 healed empty waited empty", "lost element"),
        ("+1 +2 -1 -1 healed empty waited empty", "lost element"),
        ("+1 timeout healed empty waited empty", "valid"),
        ("+1 +2 timeout healed empty waited empty", "lost element"),
        ("+1 declined@n2 healed empty waited empty", "valid"),
        ("+1 healed declined empty waited empty", "valid"),
        ("+1 healed declined@n2 empty waited empty", "lost element"),
        ("+1 healed unlisted@n2 empty waited empty", "unknown"),
        ("+1 +2 healed unlisted@n2 empty waited empty", "lost element"),
        ("+1 healed empty declined waited empty", "unknown"),
        ("+1 empty empty", "unknown"),
        ("+1 healed empty empty", "unknown"),
        ("+1 +2 healed -1 waited empty@n2 empty@n2", "unknown"),
        ("+1 +2 timeout healed empty empty waited -1", "unknown"),
        ("+1@n2 +2@n2 healed empty waited empty timeout@n2", "unknown"),
        ("+1 -1 -2", "value from nowhere"),
        ("-1 +1", "value from nowhere"),
    ],
)
def test_a_loss_needs_a_drain_that_no_unknown_dequeue_explains(steps, expected):
    result = AtLeastOnce().check(history_of(steps), CheckOptions())
    assert (result.findings[0].anomaly if result.findings else result.verdict) == expected


def test_duplicates_and_order_are_counted_for_each_history():
    checker = AtLeastOnce()
    assert checker.check(history_of("+1 -1 -1 -2"), CheckOptions()).verdict == "violation"
    result = checker.check(history_of("+1 +2 +3 -2 -1 -3 -3"), CheckOptions())
    assert (result.verdict, result.statistics["repeated"], result.statistics["reordered"]) == ("valid", 1, 1)


def test_the_drain_continues_while_it_may_find_a_missing_element():
    assert unfinished_queues(history_of("+1 healed empty empty")) == {"q"}
    assert unfinished_queues(history_of("+1 +2 timeout healed empty@n2 -1")) == {"q"}
    assert unfinished_queues(history_of("+1 timeout healed empty empty")) == set()
    assert unfinished_queues(history_of("+1 healed -1")) == set()


def case_of(directory, enqueue, dequeue, **keys):
    operations = {
        "enqueue": {"request": f"POST /{enqueue}/{{value}}"},
        "dequeue": {"request": f"DELETE /{dequeue}", "result": ""},
    }
    path = directory / f"queue-{len(list(directory.iterdir()))}.yaml"
    path.write_text(json.dumps({"run": "server", "http": {"port": 80, "operations": operations}, **keys}))
    return parse_campaign({"systems": str(path)}, Path("test.yaml"))[0]


@pytest.mark.slow
def test_the_description_chooses_the_checker(tmp_path):
    assert checker_names(case_of(tmp_path, "{key}", "{key}"))[:2] == ("linearizable", "queue")
    relaxed = case_of(tmp_path, "{key}", "{key}", delivery="at-least-once")
    assert checker_names(relaxed)[:2] == ("at-least-once", "availability")


@pytest.mark.slow
def test_a_queue_with_a_fixed_name_is_shared_and_keeps_a_backlog(tmp_path):
    workload = make_workload(case_of(tmp_path, "jobs", "jobs", delivery="at-least-once").model_copy(update={"seed": 4}))
    memory = {}
    sent = []
    for number in range(200):
        sent.append(workload.bind(workload.plan(0, number), memory))
        workload.observe(sent[-1], None, memory)
        values = {operation["value"] for operation in sent} - {None}
        assert len(values) - (len(sent) - len(values)) >= min(3, len(sent))
    assert {(operation["f"], operation["key"]) for operation in sent} == {("enqueue", "q0.0"), ("dequeue", "q0.0")}


def test_a_fixed_name_needs_both_operations_and_a_cluster_of_its_own(tmp_path):
    with pytest.raises(BadInput, match="in both operations"):
        case_of(tmp_path, "{key}", "jobs")
    with pytest.raises(BadInput, match="would consume the messages"):
        case_of(tmp_path, "jobs", "jobs", run="", addresses=["localhost:1"])


@pytest.mark.slow
@pytest.mark.parametrize(("weights", "functions"), [({}, {"enqueue"}), ({"dequeue": 2}, {"enqueue", "dequeue"})])
def test_dequeues_pause_near_a_fault_unless_the_mix_is_stated(tmp_path, weights, functions):
    case = case_of(tmp_path, "jobs", "jobs", delivery="at-least-once").model_copy(update={"seed": 1})
    case.workload.options.update(weights)
    workload = make_workload(case)
    planned = [workload.plan(0, number) for number in range(50)]
    assert {operation["f"] for operation in planned} == {"enqueue", "dequeue"}
    assert {workload.near_fault(operation)["f"] for operation in planned} == functions


@pytest.mark.parametrize(("duplicates", "is_doubted"), [(1, False), (10, True)])
def test_many_duplicates_suggest_a_missing_acknowledgment(duplicates, is_doubted):
    result = AtLeastOnce().check(history_of(" ".join(["+1 -1", *["-1"] * duplicates])), CheckOptions())
    assert result.verdict == "valid"
    assert ("acknowledges its value" in result.sentence) is is_doubted
