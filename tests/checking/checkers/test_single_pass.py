"""The single-pass checkers: each anomaly is found, and what linearizability allows is never a violation."""

from __future__ import annotations

import random
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import CheckOptions, Limits
from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.algorithms import decide
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.history.events import Event
from rashomon.checking.history.operations import HistoryOperation
from tests.support.references import REFERENCES, random_history
from tests.support.snapshots import wording
from tests.support.soundness import history_count, report

CHECKER_BY_MODEL = {"queue": "queue", "counter": "counter", "set": "set", "lock": "lock", "mailbox": "mailbox"}


def events_of(operations: list[HistoryOperation]) -> list[Event]:
    """The history that these operations come from, on one key."""
    timeline: list[tuple[int, Event]] = []
    for operation in operations:
        event: Event = {"process": operation.process, "f": operation.f, "key": "x", "value": operation.value}
        timeline.append((operation.began, {**event, "type": "invoke"}))
        if operation.ended is not None:
            timeline.append((operation.ended, {**event, "type": operation.type, "result": operation.result}))
    timeline.sort(key=lambda instant: instant[0])
    return [{**event, "index": place, "time": place * 1_000_000} for place, (_, event) in enumerate(timeline)]


def run_check(name: str, events: list[Event]) -> CheckResult:
    return CHECKERS[name]().check(events, CheckOptions())


def check_steps(name: str, *steps: tuple[Any, ...]) -> CheckResult:
    """Check a history given as (process, type, f, payload). The payload is an invocation's value or a completion's result."""
    events: list[Event] = []
    for place, (process, kind, f, value) in enumerate(steps):
        event: Event = {"index": place, "time": place * 10**6, "type": kind, "process": process, "f": f, "key": "x"}
        event["value" if kind == "invoke" else "result"] = value
        events.append(event)
    return run_check(name, events)


def one_by_one(name: str, *done: tuple[int, str, Any, Any]) -> CheckResult:
    """Check sequential operations given as (process, f, value, result)."""
    steps = [
        step
        for process, f, value, result in done
        for step in ((process, "invoke", f, value), (process, "ok", f, result))
    ]
    return check_steps(name, *steps)


@pytest.mark.long
@pytest.mark.parametrize("model", CHECKER_BY_MODEL)
@pytest.mark.parametrize("length", [4, 8])
def test_a_linearizable_history_is_never_reported_as_a_violation(model: str, length: int) -> None:
    rng, wanted = random.Random(f"{model} {length}"), history_count(200)
    accused = explained = 0
    for number in range(wanted):
        history = random_history(rng, REFERENCES[model], length, rng.choice([0, 0.2]), spoiled=0.7)
        linearizable = decide(history, MODELS[model](), Budget(Limits())).linearizable
        verdict = run_check(CHECKER_BY_MODEL[model], events_of(history)).verdict
        assert verdict == "valid" or not linearizable, (
            f"history {number}: {[operation.as_json() for operation in history]}"
        )
        accused += verdict == "violation"
        explained += linearizable
    assert explained > 20, "too few histories that can be explained: this tests nothing"
    assert accused > 5 or model == "mailbox", "too few accusations: this tests nothing"
    report(f"{CHECKER_BY_MODEL[model]}, {length} operations", wanted, explained)


@pytest.mark.parametrize(
    ("name", "done", "anomaly"),
    [
        ("queue", [(0, "enqueue", 1, None), (0, "dequeue", None, 1), (1, "dequeue", None, 1)], "dequeued twice"),
        ("queue", [(0, "enqueue", 1, None), (1, "dequeue", None, 2)], snapshot("value from nowhere")),
        ("queue", [(0, "enqueue", 1, None), (1, "dequeue", None, None)], "lost element"),
        (
            "queue",
            [(0, "enqueue", 1, None), (0, "enqueue", 2, None), (1, "dequeue", None, 2), (1, "dequeue", None, 1)],
            snapshot("out of order"),
        ),
        ("counter", [(0, "add", 2, 2), (1, "read", None, 1)], snapshot("counter too low")),
        ("counter", [(0, "add", 2, 2), (1, "add", 1, 4)], snapshot("counter too high")),
        ("counter", [(0, "add", -2, -2), (1, "read", None, 0)], snapshot("counter too high")),
        ("set", [(0, "add", 1, True), (1, "read", None, [])], "lost element"),
        ("set", [(0, "add", 1, True), (1, "contains", 1, True), (2, "contains", 1, False)], "lost element"),
        ("set", [(0, "read", None, [7])], snapshot("value from nowhere")),
        ("set", [(0, "add", 1, True), (0, "remove", 1, True), (1, "read", None, [1])], "resurrected element"),
        ("lock", [(0, "acquire", "a", 1), (1, "acquire", "b", 2)], "two holders"),
        ("lock", [(0, "acquire", "a", 1), (1, "release", "b", True), (1, "acquire", "b", 2)], "two holders"),
        (
            "lock",
            [(0, "acquire", "a", 2), (0, "release", "a", True), (1, "acquire", "b", 2)],
            snapshot("fencing token given twice"),
        ),
        (
            "lock",
            [(0, "acquire", "a", 2), (0, "release", "a", True), (1, "acquire", "b", 1)],
            snapshot("fencing token went back"),
        ),
        ("mailbox", [(0, "send", "m", None), (1, "list", None, [])], "lost mail"),
        ("mailbox", [(0, "send", "m", None), (1, "list", None, [["m", True]])], snapshot("mark from nowhere")),
    ],
)
def test_each_anomaly_is_found_and_named(name: str, done: list[Any], anomaly: str) -> None:
    result = one_by_one(name, *done)
    assert result.verdict == "violation"
    assert [finding.anomaly for finding in result.findings] == [anomaly]
    finding = result.findings[0]
    headline, first_fact, *_ = finding.sentence.splitlines()
    assert headline.endswith(".") and not any(map(str.isdigit, headline))
    assert first_fact.startswith("p") and finding.key == "x"
    assert finding.operations, "nothing proves it"


@pytest.mark.parametrize(
    ("name", "done"),
    [
        ("queue", [(0, "enqueue", 1, None), (1, "dequeue", None, 1), (1, "dequeue", None, None)]),
        ("counter", [(0, "add", 2, 2), (1, "add", -1, 1), (1, "read", None, 1)]),
        ("set", [(0, "add", 1, True), (1, "read", None, [1]), (0, "remove", 1, True), (1, "contains", 1, False)]),
        ("set", [(0, "add", 1, True), (0, "remove", 1, False), (1, "read", None, [1])]),
        ("lock", [(0, "acquire", "a", 1), (0, "release", "a", True), (1, "acquire", "b", 2)]),
        ("mailbox", [(0, "send", "m", None), (0, "mark", "m", True), (1, "list", None, [["m", True]])]),
    ],
)
def test_correct_histories_are_valid(name: str, done: list[Any]) -> None:
    assert one_by_one(name, *done).verdict == "valid"


def test_a_dequeue_of_unknown_outcome_may_have_taken_one_value_and_not_two() -> None:
    begun = [(0, "invoke", "enqueue", 1), (0, "ok", "enqueue", None), (1, "invoke", "dequeue", None)]
    empty = [(2, "invoke", "dequeue", None), (2, "ok", "dequeue", None)]
    assert check_steps("queue", *begun, *empty).verdict == "valid"
    result = check_steps("queue", (3, "invoke", "enqueue", 2), (3, "ok", "enqueue", None), *begun, *empty)
    assert result.verdict == "violation" and result.statistics["lost"] == 1


def test_a_release_of_unknown_outcome_may_free_the_lock() -> None:
    held = [(0, "invoke", "acquire", "a"), (0, "ok", "acquire", 1), (0, "invoke", "release", "a")]
    assert check_steps("lock", *held, (1, "invoke", "acquire", "b"), (1, "ok", "acquire", 2)).verdict == "valid"


def test_staleness_is_measured_and_is_not_a_violation() -> None:
    result = one_by_one("set", (0, "add", 1, True), (1, "read", None, []), (1, "read", None, [1]))
    assert result.verdict == "valid"
    assert result.statistics["stale"] == 1 and result.statistics["stale_seconds"]["largest"] == 0.001
    assert snapshot("1 read was stale") in wording(result.sentence)


def test_marks_may_lag_and_be_lost() -> None:
    sent = [(0, "send", "m", None), (0, "mark", "m", True), (1, "list", None, [["m", False]])]
    lost = one_by_one("mailbox", *sent)
    assert lost.verdict == "valid" and lost.statistics["marks_lost"] == 1
    late = one_by_one("mailbox", *sent, (1, "list", None, [["m", True]]))
    assert late.statistics["marks_lost"] == 0 and late.statistics["lag_seconds"]["largest"] > 0


def test_many_findings_are_counted_and_few_are_kept() -> None:
    result = one_by_one("queue", *[(0, "dequeue", None, number + 1) for number in range(50)])
    assert len(result.findings) == 20 and result.statistics["from_nowhere"] == 50


@pytest.mark.parametrize("name", CHECKER_BY_MODEL.values())
def test_nothing_to_check_is_unknown(name: str) -> None:
    assert run_check(name, []).verdict == "unknown"


@pytest.mark.parametrize(("name", "f"), [("set", "read"), ("mailbox", "list")])
def test_a_result_of_the_wrong_type_is_named(name: str, f: str) -> None:
    event = {"process": 0, "f": f, "key": "x", "value": None}
    events = [{**event, "type": kind, "index": index, "time": index} for index, kind in enumerate(("invoke", "ok"))]
    events[1]["result"] = None
    result = CHECKERS[name]().check(events, CheckOptions(model=MODELS[name]()))
    assert result.verdict == "unknown" and "not null" in result.sentence
