"""Sentences about sets, logs, queues, stacks and counters are true, and name only operations that are shown."""

from __future__ import annotations

import random
import re
from collections.abc import Sequence
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon import check
from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import CheckOptions, Limits
from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.result import Finding
from rashomon.checking.history.operations import HistoryOperation, PairedOperations, end_of, set_positions_by_time
from tests.support.brute import linearizable
from tests.support.snapshots import wording
from tests.support.soundness import history_count

pytestmark = pytest.mark.slow

FAILS = "fail"


def row(
    f: str, value: Any, result: Any, call: float, returned: float | None, kind: str | None = None
) -> dict[str, Any]:
    kinds = {} if kind is None else {"type": kind}
    return {"f": f, "value": value, "result": result, "call": call, "return": returned, **kinds}


def findings(model: str, *rows: dict[str, Any]) -> list[Finding]:
    """Return the findings for the rows, which are assigned to processes 1, 2 and so on."""
    result = check([{"process": number, **row} for number, row in enumerate(rows, start=1)], model)
    assert result.verdict == "violation"
    for finding in result.findings:
        assert named(finding) <= shown(finding), finding.sentence
    return result.findings


def named(finding: Finding) -> set[int]:
    return {int(number) for number in re.findall(r"\bp(\d+)\b", finding.sentence)}


def shown(finding: Finding) -> set[int]:
    return {shown["process"] for shown in finding.operations}


CASES: dict[str, tuple[str, list[dict[str, Any]], list[tuple[str, str, set[int]]]]] = {
    "set: an add finds nothing missing": (
        "set",
        [row("add", 2, None, 0, 1), row("read", None, [3], 2, 3), row("read", None, [2, 3], 4, 5)],
        [
            ("value from nowhere", snapshot("p2 found 3 by 3.000 s.\nNo client added 3."), {2}),
            (
                "stale read",
                snapshot(
                    "An element was missing from the set.\n"
                    "p1's add of 2 was acknowledged at 1.000 s.\n"
                    "p2 did not find 2 between 2.000 s and 3.000 s."
                ),
                {1, 2},
            ),
        ],
    ),
    "set: what is missing as well is lost": (
        "set",
        [row("add", 2, None, 0, 1), row("read", None, [3], 2, 3), row("read", None, [3], 4, 5)],
        [
            (
                "lost element",
                snapshot(
                    "An element was missing from the set.\n"
                    "p1's add of 2 was acknowledged at 1.000 s.\n"
                    "p2 did not find 2 between 2.000 s and 3.000 s."
                ),
                {1, 2},
            ),
            ("value from nowhere", snapshot("No client added 3."), {2}),
        ],
    ),
    "set: two reads that differ by an element that was never added": (
        "set",
        [
            row("add", 2, None, 0, 1),
            row("read", None, [2], 2, 3),
            row("read", None, [3], 4, 5),
            row("read", None, [2, 3], 6, 7),
        ],
        [
            ("value from nowhere", snapshot("p3 found 3 by 5.000 s.\nNo client added 3."), {3}),
            (
                "stale read",
                snapshot(
                    "An element was missing from the set.\n"
                    "p1's add of 2 was acknowledged at 1.000 s.\n"
                    "p3 did not find 2 between 4.000 s and 5.000 s."
                ),
                {1, 3},
            ),
        ],
    ),
    "log: one other append": (
        "log",
        [row("append", "a", 2, 0, 1), row("append", "b", None, 0, 1)],
        [
            (
                "no such place",
                snapshot(
                    "An append returned an impossible position in the log.\n"
                    'p1 appended "a" at position 2 between 0.000 s and 1.000 s.\n'
                    "Only 1 other append had begun by then."
                ),
                {1},
            )
        ],
    ),
    "log: no other append": (
        "log",
        [row("append", "a", 2, 0, 1)],
        [
            (
                "no such place",
                snapshot(
                    "An append returned an impossible position in the log.\n"
                    'p1 appended "a" at position 2 between 0.000 s and 1.000 s.\n'
                    "No other append had begun by then."
                ),
                {1},
            )
        ],
    ),
    "log: a place that was read": (
        "log",
        [row("append", "a", None, 0, None), row("append", "b", 0, 0, 1), row("read", None, ["a"], 2, 3)],
        [
            (
                "log position taken twice",
                snapshot(
                    "A read found a different value at the position that an append had returned.\n"
                    'p2 appended "b" at position 0 between 0.000 s and 1.000 s.\n'
                    'p3 read "a" at position 0 between 2.000 s and 3.000 s.'
                ),
                {1, 2, 3},
            )
        ],
    ),
    "log: read before it was appended": (
        "log",
        [row("read", None, ["a"], 0, 1), row("append", "a", None, 2, 3)],
        [
            (
                "value from the future",
                snapshot('p1 found "a" by 1.000 s.\np2\'s append of "a" did not begin until 2.000 s.'),
                {1, 2},
            )
        ],
    ),
    "log: too many for their places": (
        "log",
        [row("append", "a", None, 0, 1), row("append", "b", 0, 2, 3)],
        [
            (
                "lost entry",
                snapshot(
                    "The log was too short to contain all previously acknowledged appends.\n"
                    'p1\'s append of "a" was acknowledged at 1.000 s.\n'
                    'p2 appended "b" at position 0 between 2.000 s and 3.000 s.'
                ),
                {1, 2},
            )
        ],
    ),
    "log: equal values, too many for their places": (
        "log",
        [row("append", "a", None, 0, 1), row("append", "a", 0, 2, 3)],
        [
            (
                "lost entry",
                snapshot(
                    "The log was too short to contain all previously acknowledged appends.\n"
                    'p1\'s append of "a" was acknowledged at 1.000 s.\n'
                    'p2 appended "a" at position 0 between 2.000 s and 3.000 s.'
                ),
                {1, 2},
            )
        ],
    ),
    "set: an add that found it there brings nothing": (
        "set",
        [row("add", 1, False, 0, 4), row("contains", 1, True, 2, 5)],
        [
            ("value from nowhere", snapshot("No client added 1."), {1}),
            (
                "value from nowhere",
                snapshot("No client added 1.\np1's add of 1 reported that it was already present."),
                {1, 2},
            ),
        ],
    ),
    "set: an add without a result does not show that the element was missing": (
        "set",
        [row("add", 2, None, 0, 1), row("remove", 2, None, 2, 3), row("contains", 2, True, 4, 5)],
        [
            (
                "resurrected element",
                snapshot(
                    "An element reappeared in the set after it was removed.\n"
                    "p2 removed 2 between 2.000 s and 3.000 s.\n"
                    "p3 found 2 between 4.000 s and 5.000 s.\n"
                    "No operation can have added it in between."
                ),
                {1, 2, 3},
            )
        ],
    ),
    "log: equal values, acknowledged and read": (
        "log",
        [
            row("append", 1, None, 0, 1),
            row("append", 1, None, 0, 1),
            row("append", 2, 0, 0, 1),
            row("read", None, [1, 1], 2, 3),
        ],
        [
            (
                "log position taken twice",
                snapshot(
                    "A read found a different value at the position that an append had returned.\n"
                    "p3 appended 2 at position 0 between 0.000 s and 1.000 s.\n"
                    "p4 read 1 at position 0 between 2.000 s and 3.000 s."
                ),
                {3, 4},
            )
        ],
    ),
    "log: equal values, a read that nothing gives": (
        "log",
        [
            row("append", 1, None, 0, 1),
            row("append", 1, None, 0, 1),
            row("append", 2, 0, 0, 1),
            row("read", None, [1, 1, 2], 2, 3),
        ],
        [
            (
                "no order",
                snapshot(
                    "A read returned a log that no order of the appends produces.\n"
                    "p1 appended 1 between 0.000 s and 1.000 s.\n"
                    "p2 appended 1 between 0.000 s and 1.000 s.\n"
                    "p3 appended 2, which returned 0 between 0.000 s and 1.000 s.\n"
                    "p4 read [1, 1, 2] between 2.000 s and 3.000 s."
                ),
                {1, 2, 3, 4},
            )
        ],
    ),
    "queue: found empty before it was taken": (
        "queue",
        [
            row("enqueue", 1, None, 0, 1),
            row("enqueue", 1, None, 0, 1),
            row("dequeue", None, None, 2, 3),
            row("dequeue", None, 1, 4, 5),
        ],
        [
            (
                "empty although it was not",
                snapshot(
                    "A client found the queue empty although it held a value.\n"
                    "p2 enqueued 1 between 0.000 s and 1.000 s.\n"
                    "p3 found the queue empty between 2.000 s and 3.000 s.\n"
                    "The queue held at least one value throughout that interval."
                ),
                {2, 3},
            )
        ],
    ),
    "set: what was added only after it was read": (
        "set",
        [
            row("read", None, [2], 0, 5),
            row("add", 3, None, 2, 3),
            row("read", None, [], 6, 10),
            row("add", 2, None, 19, 23),
        ],
        [
            (
                "value from the future",
                snapshot("p1 found 2 by 5.000 s.\np4's add of 2 did not begin until 19.000 s."),
                {1, 4},
            ),
            (
                "stale read",
                snapshot(
                    "An element was missing from the set.\n"
                    "p2's add of 3 was acknowledged at 3.000 s.\n"
                    "p3 did not find 3 between 6.000 s and 10.000 s."
                ),
                {2, 3},
            ),
        ],
    ),
    "counter: no add had begun": (
        "counter",
        [row("read", None, -1, 0, 1), row("read", None, 1, 2, 3), row("add", -1, None, 4, 5)],
        [
            (
                "counter too low",
                snapshot(
                    "The counter returned a sum that was too low.\n"
                    "No negative amount can have been added.\n"
                    "p1 read -1 between 0.000 s and 1.000 s.\n"
                    "The sum must have been at least 0 by then."
                ),
                {1},
            ),
            (
                "counter too high",
                snapshot(
                    "The counter returned a sum that was too high.\n"
                    "p2 read 1 between 2.000 s and 3.000 s.\n"
                    "No add can have increased the sum by then.\n"
                    "The sum can have been at most 0 by then."
                ),
                {2},
            ),
        ],
    ),
    "counter: an add counts itself": (
        "counter",
        [row("add", 2, 0, 0, 1)],
        [
            (
                "counter too low",
                snapshot(
                    "The counter returned a sum that was too low.\n"
                    "No negative amount can have been added.\n"
                    "p1 added 2 and got the sum 0 between 0.000 s and 1.000 s.\n"
                    "The sum must have been at least 2 by then."
                ),
                {1},
            )
        ],
    ),
    "counter: only those that had returned were acknowledged": (
        "counter",
        [row("add", 2, None, 1, 2), row("add", 2, 2, 4, 7), row("add", 2, 4, 6, 8)],
        [
            (
                "counter too low",
                snapshot(
                    "The counter returned a sum that was too low.\n"
                    "p1 added 2 between 1.000 s and 2.000 s.\n"
                    "p2 added 2 and got the sum 2 between 4.000 s and 7.000 s.\n"
                    "The sum must have been at least 4 by then."
                ),
                {1, 2},
            )
        ],
    ),
    "queue: no client is known to have taken the value": (
        "queue",
        [row("enqueue", 1, None, 0, 1), row("dequeue", None, None, 2, 3), row("dequeue", None, None, 4, None)],
        [
            (
                "empty although it was not",
                snapshot(
                    "A client found the queue empty although it held a value.\n"
                    "p1 enqueued 1 between 0.000 s and 1.000 s.\n"
                    "p2 found the queue empty between 2.000 s and 3.000 s.\n"
                    "No client is known to have removed 1."
                ),
                {1, 2},
            )
        ],
    ),
    "stack: no client is known to have taken the value": (
        "stack",
        [row("push", 1, None, 0, 1), row("pop", None, None, 2, 3), row("pop", None, None, 4, None)],
        [
            (
                "empty although it was not",
                snapshot(
                    "A client found the stack empty although it held a value.\n"
                    "p1 pushed 1 between 0.000 s and 1.000 s.\n"
                    "p2 found the stack empty between 2.000 s and 3.000 s.\n"
                    "No client is known to have removed 1."
                ),
                {1, 2},
            )
        ],
    ),
    "queue: a failed enqueue": (
        "queue",
        [row("enqueue", 1, None, 0, 1, FAILS), row("dequeue", None, 1, 2, 3)],
        [
            (
                "failed write seen",
                snapshot(
                    "p1's enqueue of 1 was reported as failed, so it must not take effect.\np2 dequeued 1 by 3.000 s."
                ),
                {1, 2},
            )
        ],
    ),
    "queue: a failed enqueue and an enqueue that did not fail": (
        "queue",
        [
            row("enqueue", 1, None, 0, 1),
            row("enqueue", 1, None, 2, 3, FAILS),
            row("dequeue", None, 1, 4, 5),
            row("dequeue", None, 1, 6, 7),
        ],
        [
            (
                "failed write seen",
                snapshot("p2's enqueue of 1 was reported as failed, so it must not take effect."),
                {1, 2, 3, 4},
            )
        ],
    ),
    "stack: a failed push": (
        "stack",
        [row("push", 1, None, 0, 1, FAILS), row("pop", None, 1, 2, 3)],
        [
            (
                "failed write seen",
                snapshot("p1's push of 1 was reported as failed, so it must not take effect.\np2 popped 1 by 3.000 s."),
                {1, 2},
            )
        ],
    ),
    "set: a failed add": (
        "set",
        [row("add", 1, None, 0, 1, FAILS), row("read", None, [1], 2, 3)],
        [
            (
                "failed write seen",
                snapshot("p1's add of 1 was reported as failed, so it must not take effect.\np2 found 1 by 3.000 s."),
                {1, 2},
            )
        ],
    ),
    "set: an add that failed only later": (
        "set",
        [row("contains", 1, True, 0, 1), row("add", 1, None, 2, 3, FAILS)],
        [("value from the future", snapshot("p2's add of 1 did not begin until 2.000 s, and it failed."), {1, 2})],
    ),
    "log: a failed append": (
        "log",
        [row("append", 1, None, 0, 1, FAILS), row("read", None, [1], 2, 3)],
        [
            (
                "failed write seen",
                snapshot(
                    "p1's append of 1 was reported as failed, so it must not take effect.\np2 found 1 by 3.000 s."
                ),
                {1, 2},
            )
        ],
    ),
    "log: a failed append that took a place": (
        "log",
        [row("append", 1, None, 0, 1, FAILS), row("append", 2, 1, 2, 3)],
        [
            (
                "failed write seen",
                snapshot(
                    "No other append had begun by then.\n"
                    "p1's append of 1 was reported as failed, so it must not take effect."
                ),
                {1, 2},
            )
        ],
    ),
    "counter: a failed add": (
        "counter",
        [row("add", 1, None, 0, 1, FAILS), row("read", None, 1, 2, 3)],
        [
            (
                "failed write seen",
                snapshot(
                    "No add can have increased the sum by then.\n"
                    "The sum can have been at most 0 by then.\n"
                    "p1's add of 1 was reported as failed, so it must not take effect."
                ),
                {1, 2},
            )
        ],
    ),
    "counter: a failed add that is not enough": (
        "counter",
        [row("add", 1, None, 0, 1, FAILS), row("read", None, 2, 2, 3)],
        [
            (
                "counter too high",
                snapshot(
                    "No add can have increased the sum by then.\n"
                    "The sum can have been at most 0 by then.\n"
                    "p1's add of 1 was reported as failed, so it must not take effect."
                ),
                {1, 2},
            )
        ],
    ),
}
"""Maps a case name to the model, the rows, and each finding's anomaly, expected text and processes shown."""


@pytest.mark.parametrize("name", CASES)
def test_a_finding_has_the_expected_anomaly_text_and_operations(name: str) -> None:
    model, rows, wanted = CASES[name]
    reported = findings(model, *rows)
    assert [finding.anomaly for finding in reported] == [anomaly for anomaly, _, _ in wanted], reported
    for finding, (_, words, processes) in zip(reported, wanted, strict=True):
        assert words in wording(finding.sentence)
        assert shown(finding) == processes, finding.sentence


def _random_call(chance: random.Random, model: str, number: int, count: int) -> tuple[str, Any, Any]:
    """A function, a value and any result."""
    puts = chance.random() < 0.5
    fresh = chance.choice([number, 1, 2])
    some = chance.sample(range(1, count + 1), chance.randint(0, 2))
    if model == "counter":
        amount = chance.choice([1, 1, 2, -1])
        return ("add", amount, chance.choice([None, 1, 2])) if puts else ("read", None, chance.randint(-1, 4))
    if model == "log":
        return ("append", fresh, chance.choice([None, 0, 1])) if puts else ("read", None, some)
    if model == "set":
        f = chance.choice(["add", "remove", "contains"]) if puts else chance.choice(["add", "read"])
        result = some if f == "read" else chance.random() < 0.5 if f == "contains" else None
        return f, None if f == "read" else fresh, result
    put, take = ("enqueue", "dequeue") if model == "queue" else ("push", "pop")
    return (put, fresh, None) if puts else (take, None, chance.choice([None, chance.randint(1, count)]))


def any_record(chance: random.Random, model: str, max_operations: int = 6) -> PairedOperations:
    """Generate a few operations that overlap, crash and fail, with arbitrary results."""
    count = chance.randint(2, max_operations)
    made = []
    for number in range(1, count + 1):
        f, value, result = _random_call(chance, model, number, count)
        call, roll = chance.randrange(12), chance.random()
        kind = "info" if roll < 0.15 else "fail" if roll < 0.3 else "ok"
        returned = None if kind == "info" else call + chance.randint(1, 5)
        result = result if kind == "ok" else None
        made.append(HistoryOperation(number, f, "x", value, result, kind, call, returned, None, 0, 0, None))  # type: ignore[arg-type]
    operations = set_positions_by_time(made)
    return PairedOperations(
        [operation for operation in operations if operation.type != "fail"],
        [operation for operation in operations if operation.type == "fail"],
    )


def shown_operations(finding: Finding, operations: Sequence[HistoryOperation]) -> list[HistoryOperation]:
    indexes = {shown["index"] for shown in finding.operations}
    return [operation for operation in operations if operation.index in indexes]


@pytest.mark.parametrize("model", ["set", "log", "queue", "stack", "counter"])
def test_named_operations_are_shown_and_shown_operations_contradict_each_other(model: str) -> None:
    seed, count = 71, 0
    chance, machine = random.Random(seed), MODELS[model]()
    for number in range(80):
        record = any_record(chance, model)
        for finding in Linearizable().check_record(record, machine, Limits()).findings:
            where = f"{model}, seed {seed}, history {number}: {finding.sentence}"
            count += 1
            assert named(finding) <= shown(finding), where
            assert not linearizable(shown_operations(finding, record.operations), machine), where
            assert finding.minimal, where
            assert "unknown time" not in finding.sentence, where
            if finding.anomaly == "failed write seen":
                assert any(shown["type"] == "fail" for shown in finding.operations), where
    assert count > 30


def events_of(*operations: tuple[str, Any, Any, str | None]) -> list[dict[str, Any]]:
    """Return the events of sequential (f, value, result, error) operations. An operation with an error has failed."""
    events = []
    for number, (f, value, result, error) in enumerate(operations):
        event = {"process": number, "f": f, "key": "x", "time": 2 * number}
        outcome = {"type": "ok", "result": result} if error is None else {"type": "fail", "error": error or None}
        events += [{**event, "type": "invoke", "value": value}, {**event, **outcome, "time": 2 * number + 1}]
    return events


FAILED_AND_SEEN = {
    "register": (("write", 1), ("read", None, 1)),
    "kv": (("append", "a"), ("get", None, "a")),
    "set": (("add", 1), ("contains", 1, True)),
    "queue": (("enqueue", 1), ("dequeue", None, 1)),
    "counter": (("add", 1), ("read", None, 1)),
}


@pytest.mark.parametrize("model", FAILED_AND_SEEN)
@pytest.mark.parametrize(
    ("error", "doubt"),
    [
        (
            "RuntimeError: status 504",
            snapshot(
                'If the client is untested, check that "RuntimeError: status 504" always means that the operation '
                "had no effect (`not_done`)."
            ),
        ),
        (
            "",
            snapshot(
                "If the client is untested, check that it records `fail` only for operations that certainly had no effect."
            ),
        ),
    ],
)
def test_a_failed_write_that_was_seen_comes_with_its_error_and_the_question(model: str, error: str, doubt: str) -> None:
    write, read = FAILED_AND_SEEN[model]
    events = events_of((*write, None, error), (*read, None))
    finding = check(events, model).findings[0]
    assert finding.anomaly == snapshot("failed write seen")
    assert wording(finding.sentence).endswith(doubt)
    if model == "queue":
        (finding,) = CHECKERS["queue"]().check(events, CheckOptions()).findings
        assert finding.anomaly == snapshot("failed write seen")
        assert wording(finding.sentence).endswith(doubt)


def test_the_errors_of_several_failed_writes_are_each_named_once() -> None:
    adds = [("add", 1, None, error) for error in ("timeout", "status 504", "timeout")]
    (finding,) = check(events_of(*adds, ("read", None, 3, None)), "counter").findings
    assert finding.anomaly == "failed write seen"
    assert wording(finding.sentence).endswith(
        snapshot(
            'If the client is untested, check that "timeout" and "status 504" always mean that the operation had '
            "no effect (`not_done`)."
        )
    )


@pytest.mark.parametrize(("total", "named"), [(3, True), (4, False)])
def test_a_sum_that_is_too_high_names_the_add_that_may_have_been_counted_twice(total: int, named: bool) -> None:
    (finding,) = findings(
        "counter", row("add", 1, None, 0, 1), row("add", 1, None, 0, None), row("read", None, total, 5, 6)
    )
    assert finding.anomaly == snapshot("counter too high")
    expected = "\np2's add of 1 began at 0.000 s and may have been applied twice."
    assert finding.sentence.endswith(expected) is named


def may_be_found(operation: HistoryOperation, value: Any) -> bool:
    """Whether the operation returned the value, or may have removed it. Crashed takes are counted apart."""
    if operation.f in ("contains", "remove"):
        return (
            operation.value == value
            and operation.result is not False
            and (operation.type == "ok" or operation.f == "remove")
        )
    if operation.f == "read":
        return operation.type == "ok" and value in operation.result
    return operation.f in ("dequeue", "pop") and operation.result == value


@pytest.mark.long
@pytest.mark.parametrize("model", ["set", "log", "queue", "stack"])
def test_a_value_reported_as_lost_is_not_found_later(model: str) -> None:
    seed, wanted, lost = 72, history_count(300), 0
    chance, machine = random.Random(seed), MODELS[model]()
    for number in range(wanted):
        record = any_record(chance, model, 9)
        puts = [
            operation.value for operation in record.operations if operation.f in ("add", "append", "enqueue", "push")
        ]
        if len(set(puts)) < len(puts):
            continue  # a later operation may have found a second copy of the same value
        for finding in Linearizable().check_record(record, machine, Limits()).findings:
            if not finding.anomaly.startswith("lost"):
                continue
            lost += 1
            proof = shown_operations(finding, record.operations)
            takes = [operation for operation in proof if operation.f not in ("add", "append", "enqueue", "push")]
            missed_by = max(
                (operation for operation in takes or proof if operation.ended is not None),
                key=lambda operation: operation.ended,
            )
            later = [
                operation
                for operation in record.operations
                if end_of(operation) > missed_by.began and operation is not missed_by
            ]
            written = {operation.value for operation in proof if operation.f in ("add", "append", "enqueue", "push")}
            written |= {value for operation in proof if operation.f == "read" for value in operation.result}
            missing = [value for value in written if not any(may_be_found(operation, value) for operation in later)]
            crashed = sum(
                operation.f in ("dequeue", "pop") and operation.type == "info" for operation in record.operations
            )
            assert len(missing) > crashed, f"{model}, seed {seed}, history {number}: {finding.sentence}"
    assert lost


LONG_COUNTERS = {
    "below an earlier sum": ([("read", None, 893)], "counter too low", ["read", "read"]),
    "misses an add": (
        [("add", 2, None), ("add", 4, None), ("read", None, 903)],
        "counter too low",
        ["read", "add", "read"],
    ),
    "above all adds": ([("read", None, 901)], "counter too high", ["read"]),
    "repeats an add": ([("add", -4, None), ("read", None, 900)], "counter too high", ["read", "add", "read"]),
}


@pytest.mark.parametrize("name", LONG_COUNTERS)
def test_a_long_history_of_a_counter_gets_a_short_proof(name: str) -> None:
    ending, anomaly, functions = LONG_COUNTERS[name]
    steps = [*[("add", amount, None) for amount in (1, 2, 3, 4, 5) * 60], ("read", None, 900), *ending]
    (finding,) = findings("counter", *(row(*step, 2 * number, 2 * number + 1) for number, step in enumerate(steps)))
    assert (finding.anomaly, finding.minimal) == (anomaly, True)
    assert [operation["f"] for operation in finding.operations] == functions
