"""A response that a learned description does not list decides no verdict."""

from __future__ import annotations

import json

import pytest
from inline_snapshot import snapshot

import rashomon
from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.checkers.models.register import Register
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.run import conditions
from rashomon.checking.checkers.run.readings import under_both_readings
from rashomon.checking.checkers.staleness import Staleness
from rashomon.checking.history.operations import pair_events
from rashomon.harness.campaign.checks import run_checkers

QUEUED = {"text": '200 {"queued": true}', "status": 200, "like": {"queued": True}, "read_as": "acknowledged"}
GONE = {"text": "404 no leader", "status": 404, "like": "no leader", "read_as": "missing"}


def history_of(*operations):
    """Each operation is a function, a key, its value or result, and perhaps a new response."""
    events = []
    for f, key, value, *new in operations:
        event = {"process": 0, "f": f, "key": key, "value": value if f == "write" else None, "replica": "n2"}
        completion = {"result": value} if f == "read" else {}
        if new:
            completion["new_response"] = new[0]
        events += [{"type": "invoke", **event}, {"type": "ok", **event, **completion}]
    return numbered(events)


def numbered(events):
    return [{**event, "index": index, "time": index} for index, event in enumerate(events)]


def check(history, checkers=(Linearizable,), **options):
    results = run_checkers([checker() for checker in checkers], history, CheckOptions(model=Register(), **options))
    keys = [finding.key for result in results for finding in result.findings]
    return conditions.decide(results, conditions.Circumstances()), keys


@pytest.mark.parametrize(
    ("operations", "verdict", "keys"),
    [
        ([("write", "x", 2, QUEUED), ("read", "x", 2)], "valid", []),
        ([("write", "x", 2, QUEUED), ("read", "x", 1)], "unknown", []),
        ([("read", "x", None, GONE)], "unknown", []),
        ([("write", "x", 2, QUEUED), ("read", "x", 2), ("read", "x", 1)], "violation", ["x"]),
        ([("read", "x", None, GONE), ("write", "y", 2), ("read", "y", None)], "violation", ["y"]),
    ],
)
def test_only_what_holds_under_both_readings_counts(operations, verdict, keys):
    result, found = check(history_of(("write", "x", 1), ("read", "x", 1), *operations))
    assert (result.verdict, found) == (verdict, keys)


@pytest.mark.parametrize(("new", "verdict"), [([GONE], "unknown"), ([], "violation")])
def test_a_copied_history_proves_no_more_than_its_run(tmp_path, new, verdict):
    events = history_of(("write", "x", 1), ("read", "x", None, *new))
    (tmp_path / "copy.jsonl").write_text("".join(json.dumps(event, separators=(",", ":")) + "\n" for event in events))
    assert rashomon.check(tmp_path / "copy.jsonl", model="register").verdict == verdict


def test_valid_needs_evidence_under_both_readings():
    history = history_of(("write", "x", 1), ("read", "x", 1, QUEUED))
    assert check(history, minimum_operations=2)[0].unmet == conditions.RESPONSES_UNDERSTOOD


def test_the_response_of_the_proof_is_quoted_first():
    harmless = [("write", "y", value, QUEUED) for value in (2, 3)]
    result, _ = check(history_of(*harmless, ("write", "x", 1), ("read", "x", None, GONE)))
    assert result.reason == snapshot(
        'a possible stale read would rest on responses that the description does not list. n2 responded `404 no leader` to a read. If that means that the key does not exist, add `{status: 404, like: no leader}` to the list `missing` of `read`. Otherwise add it to its list `refused`. n2 responded `200 {"queued": true}` to a write. If that means a success, add `{status: 200, like: {queued: true}}` to the list `acknowledged` of `write`. Otherwise add it to its list `refused`'
    )


@pytest.mark.parametrize(("doubtful_key", "verdict"), [("x", "unknown"), ("y", "violation")])
def test_a_finding_of_the_final_reads_needs_both_readings_too(doubtful_key, verdict):
    history = history_of(("write", doubtful_key, 1, QUEUED), ("write", "x", 2), ("read", "x", 1))
    proof = [operation.as_json() for operation in pair_events(history).operations[1:]]
    loss = Finding("conditions", "lost write", "A write was lost.", "x", proof)
    history.append(conditions.condition_event(conditions.DATA_SEEN_AGAIN, None))
    history.append(conditions.condition_event(conditions.CAUGHT_UP, None, loss))
    assert check(numbered(history), checkers=(), verifies_recovery=True)[0].verdict == verdict


DOUBTFUL = history_of(("write", "x", 1, QUEUED))
VALID = CheckResult("linearizable", "valid", "fine")
QUESTION = ("conditions", "unknown", conditions.RESPONSES_UNDERSTOOD)


def violation(*anomalies, checker="linearizable", operations=(), **fields):
    findings = [Finding(checker, anomaly, anomaly, operations=list(operations)) for anomaly in anomalies]
    return CheckResult(checker, "violation", "wrong", findings, **fields)


def combine(presumed, cautious, history=DOUBTFUL):
    """Return what counts if the checkers have these results under the first and the second reading."""
    return under_both_readings(history, [], lambda _, reading: presumed if reading is history else cautious)


def is_question(result):
    return (result.checker, result.verdict, result.unmet) == QUESTION


def second_reading(history):
    readings = []
    under_both_readings(history, [], lambda _, reading: readings.append(reading) or [VALID])
    return readings[-1]


def test_a_violation_under_both_readings_needs_no_question():
    live = CheckResult("liveness", "valid", "live")
    assert combine([violation("lost write"), live], [violation("unreadable key"), live]) == [
        violation("unreadable key"),
        live,
    ]


def test_the_question_remains_while_any_finding_is_unproved():
    proved, question = combine([violation("lost write", "stale read")], [violation("stale read")])
    assert proved == violation("stale read")
    assert is_question(question)
    assert question.sentence.partition(". ")[0] == snapshot(
        "a possible lost write would rest on responses that the description does not list"
    )


def test_an_unproved_violation_leaves_no_trace():
    presumed = violation("lost write", statistics={"lost": 1}, gone="1 write is gone", unmet=conditions.CAUGHT_UP)
    result, question = combine([presumed], [VALID])
    assert result == CheckResult("linearizable", "unknown", result.sentence)
    assert result.sentence == snapshot("the verdict depends on a response that the description does not list")
    assert is_question(question)


def test_a_violation_under_only_the_second_reading_does_not_count():
    result, question = combine([VALID], [violation("stale read")])
    assert result == VALID
    assert question.sentence.partition(". ")[0] == snapshot(
        "a verdict would rest on responses that the description does not list"
    )


def test_a_recorded_finding_counts_although_the_first_reading_hid_it():
    recorded = violation("lost write", checker="conditions")
    assert combine([violation("lost write")], [VALID, recorded])[1:] == [recorded]


def test_a_run_that_is_unknown_anyway_keeps_its_own_reason():
    first, second = (CheckResult("liveness", "unknown", sentence) for sentence in ("first", "second"))
    assert combine([VALID, first], [violation("stale read"), second]) == [VALID, second]
    *results, question = combine([VALID, first], [VALID, CheckResult("liveness", "valid", "live")])
    assert results == [VALID, first]
    assert is_question(question)


def test_in_the_second_reading_the_outcome_of_the_operation_is_unknown():
    history = history_of(("read", "x", None, GONE))
    invocation, completion = second_reading(history)
    assert invocation == history[0]
    assert (completion["type"], "result" in completion) == ("info", False)
    assert completion["error"] == snapshot("RuntimeError: status 404: declined:")


def test_the_second_reading_keeps_only_the_proofs_without_a_doubtful_operation():
    history = history_of(("read", "w", None, GONE), ("read", "x", None, GONE), ("read", "x", None))
    doubtful, _, certain = ([operation.as_json()] for operation in pair_events(history).operations)
    proofs = {"w": doubtful, "x": certain, "y": certain, "z": certain}
    losses = [Finding("conditions", "lost write", "A write was lost.", key, proof) for key, proof in proofs.items()]
    recorded = second_reading([*history, conditions.condition_event(conditions.CAUGHT_UP, None, *losses)])[-1]
    assert [proof["of_key"] for proof in (recorded, *recorded["others"])] == ["x", "y", "z"]


def test_two_forms_are_quoted_in_the_order_of_their_use_in_proofs_and_their_frequency():
    conflict = {"text": "409 changed", "status": 409, "like": "changed", "read_as": "mismatch"}
    history = history_of(*3 * [("read", "x", None, GONE)], *2 * [("write", "x", 1, QUEUED)], ("cas", "x", 1, conflict))
    history = [{name: value for name, value in event.items() if name != "replica"} for event in history]
    assert combine([VALID], [violation("stale read")], history)[-1].sentence == snapshot(
        'a verdict would rest on responses that the description does not list. A replica responded `404 no leader` to a read. If that means that the key does not exist, add `{status: 404, like: no leader}` to the list `missing` of `read`. Otherwise add it to its list `refused`. A replica responded `200 {"queued": true}` to a write. If that means a success, add `{status: 200, like: {queued: true}}` to the list `acknowledged` of `write`. Otherwise add it to its list `refused`. history.jsonl has 1 more form, under `new_response`'
    )
    proof = [{"process": 0, "return": event["time"]} for event in (history[7], history[11])]
    assert combine([violation("stale read", operations=proof)], [VALID], history)[-1].sentence == snapshot(
        'a possible stale read would rest on responses that the description does not list. A replica responded `200 {"queued": true}` to a write. If that means a success, add `{status: 200, like: {queued: true}}` to the list `acknowledged` of `write`. Otherwise add it to its list `refused`. A replica responded `409 changed` to a cas. If that means a mismatch, add `{status: 409, like: changed}` to the list `mismatch` of `cas`. Otherwise add it to its list `refused`. history.jsonl has 1 more form, under `new_response`'
    )


def test_the_second_reading_inherits_no_finding_of_the_first():
    history = history_of(("write", "x", 1), ("write", "x", 2, QUEUED), ("read", "x", 1))
    result, keys = check(history, [Staleness], staleness_limit_ms=0)
    assert (result.verdict, result.unmet, keys) == ("unknown", conditions.RESPONSES_UNDERSTOOD, [])
