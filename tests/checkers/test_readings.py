"""A response that a learned description does not list decides no verdict."""

from __future__ import annotations

import json

import pytest
from inline_snapshot import snapshot

import rashomon
from rashomon.harness.campaign.checks import run_checkers
from rashomon.harness.checkers.checker import CheckOptions
from rashomon.harness.checkers.linearizable import Linearizable
from rashomon.harness.checkers.models.register import Register
from rashomon.harness.checkers.result import Finding
from rashomon.harness.checkers.run import conditions
from rashomon.harness.history.operations import pair_events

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
