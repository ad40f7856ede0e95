"""Tests that findings call a write "lost" only if no client can see it anymore, and that the simplest finding comes first."""

from __future__ import annotations

import random
from typing import Any

import pytest

from rashomon import check
from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.result import Finding, sort_findings
from rashomon.checking.history.events import FINAL_READS, HARNESS, Event
from rashomon.checking.history.operations import HistoryOperation, PairedOperations, precedes, set_positions_by_time
from rashomon.checking.history.values import canonical
from tests.support.soundness import history_count

Row = tuple[str, object, object]
"""f, value, result. Rows come one after the other, unless a call and a return follow."""


def findings(model: str, *rows: tuple[Any, ...]) -> list[Finding]:
    history = []
    for number, (f, value, result, *times) in enumerate(rows):
        call, returned = times or (2 * number, 2 * number + 1)
        row = {"process": f"row {number}", "f": f, "value": value, "result": result, "call": call, "return": returned}
        history.append(row)
    found = check(history, model).findings
    assert found
    return found


MISSES: dict[str, tuple[str, list[Row], list[Row], str]] = {
    "register": (
        "register",
        [("write", 1, None), ("write", 2, None), ("read", None, 1)],
        [("read", None, 1)],
        "lost write",
    ),
    "kv": (
        "kv",
        [("append", "a", None), ("append", "b", None), ("get", None, "a")],
        [("get", None, "a")],
        "lost write",
    ),
    "write-once": ("write-once", [("write", 1, True), ("read", None, None)], [("read", None, None)], "lost write"),
    "set": ("set", [("add", 1, None), ("contains", 1, False)], [("read", None, [])], "lost element"),
    "log": ("log", [("append", 1, None), ("read", None, [])], [("read", None, [])], "lost entry"),
    "queue": ("queue", [("enqueue", 1, None), ("dequeue", None, None)], [("dequeue", None, None)], "lost element"),
    "stack": ("stack", [("push", 1, None), ("pop", None, None)], [("pop", None, None)], "lost element"),
    "mailbox": ("mailbox", [("send", "m", None), ("list", None, [])], [("mark", "m", False)], "lost mail"),
}
"""Maps a case name to the model, a history whose last operation missed an update, a further operation, and the anomaly
expected once that operation is added.
"""


@pytest.mark.parametrize("name", MISSES)
def test_an_update_missed_by_a_single_operation_may_only_be_delayed(name: str) -> None:
    model, rows, again, lost = MISSES[name]
    assert not findings(model, *rows)[0].anomaly.startswith("lost")
    assert findings(model, *rows, *again)[0].anomaly == lost


@pytest.mark.parametrize("name", MISSES)
def test_updates_missed_by_concurrent_operations_may_only_be_delayed(name: str) -> None:
    model, rows, again, _ = MISSES[name]
    end = 2 * len(rows)
    found = findings(model, *rows, *((*row, end - 2, end + 1) for row in again))
    assert not any(finding.anomaly.startswith("lost") for finding in found), found


def findings_of_run(
    model: str, operations: list[HistoryOperation], final_reads: list[HistoryOperation]
) -> list[Finding]:
    """Check a run. All times are different, or else the operations are concurrent."""
    events: list[Event] = [{"process": HARNESS, "type": "info", "f": "note", "value": FINAL_READS, "time": 1000}]
    for operation in (*operations, *final_reads):
        event = {"process": operation.process, "f": operation.f, "key": "x", "value": operation.value, "replica": "n1"}
        events.append({**event, "type": "invoke", "time": operation.call_ns})
        if operation.return_ns is not None:
            events.append({**event, "type": "ok", "time": operation.return_ns, "result": operation.result})
    events.sort(key=lambda event: (event["time"], event["type"] != "invoke"))
    return Linearizable().check(events, CheckOptions(model=MODELS[model]())).findings


def one_after_another(rows: list[Row], begin: int) -> list[HistoryOperation]:
    return [
        HistoryOperation(call, f, "x", value, result, "ok", call, call + 1, None, 0, 0, None)
        for call, (f, value, result) in zip(range(begin, begin + 100, 2), rows, strict=False)
    ]


WITH_REVISIONS: tuple[str, list[Row], list[Row], str] = (
    "revisions",
    [("put", 5, 2), ("put", 6, 3), ("get", None, [5, 2, 3])],
    [("get", None, [5, 2, 3])],
    "lost write",
)


@pytest.mark.slow
@pytest.mark.parametrize("case", [*MISSES.values(), WITH_REVISIONS], ids=[*MISSES, "revisions"])
def test_with_final_reads_only_updates_that_they_miss_are_lost(case: tuple[str, list[Row], list[Row], str]) -> None:
    model, rows, again, lost = case
    work = one_after_another([*rows, *again], 1)
    assert findings_of_run(model, work, one_after_another(2 * again, 1001))[0].anomaly == lost
    for final_reads in ([], again):  # the key was not among those that were read in the end; or only one read succeeded
        found = findings_of_run(model, work, one_after_another(final_reads, 1001))
        assert found
        for finding in found:
            assert not finding.anomaly.startswith("lost"), finding.sentence
            assert not any(line in finding.sentence for line in ("No client ever saw", "No client saw"))


def test_a_read_from_the_future_does_not_make_a_write_lost() -> None:
    work = one_after_another([("read", None, 2), ("write", 1, None), ("read", None, None), ("write", 2, None)], 1)
    found = findings_of_run("register", work, one_after_another(2 * [("read", None, 2)], 1001))
    assert found
    assert "lost write" not in [finding.anomaly for finding in found]


SEEN_LATER: dict[str, tuple[str, list[Row]]] = {
    "a later write": (
        "register",
        [("write", 1, None), ("write", 2, None), ("read", None, None), ("read", None, None), ("read", None, 2)],
    ),
    "a write that began after the stale reads": (
        "register",
        [("write", 1, None), ("read", None, None), ("read", None, None), ("write", 2, None), ("read", None, 2)],
    ),
    "a later write that a cas replaced": (
        "register",
        [
            ("write", 1, None),
            ("write", 2, None),
            ("read", None, None),
            ("read", None, None),
            ("cas", [2, 3], True),
            ("read", None, 3),
        ],
    ),
    "a key that was put again": (
        "kv",
        [
            ("append", "a", None),
            ("append", "b", None),
            ("get", None, "a"),
            ("get", None, "a"),
            ("put", "c", None),
            ("get", None, "c"),
        ],
    ),
    "an element that was removed": (
        "set",
        [("add", 1, None), ("contains", 1, False), ("contains", 1, False), ("remove", 1, None), ("contains", 1, False)],
    ),
    "an entry": ("log", [("append", 1, None), ("read", None, []), ("read", None, []), ("read", None, [1])]),
    "an entry with an earlier place": (
        "log",
        [("append", "a", None), ("append", "b", 0), ("read", None, ["a"])],
    ),
    "a key of a store with revisions": (
        "revisions",
        [
            ("put", 5, 2),
            ("put", 6, 3),
            ("get", None, [5, 2, 3]),
            ("put", 7, 4),
            ("get", None, [7, 4, 4]),
        ],
    ),
}


@pytest.mark.parametrize("name", SEEN_LATER)
def test_an_update_that_was_seen_or_replaced_later_is_not_lost(name: str) -> None:
    model, rows = SEEN_LATER[name]
    for finding in findings(model, *rows):
        assert not finding.anomaly.startswith("lost"), finding.sentence
        assert not any(line in finding.sentence for line in ("No client ever saw", "No client saw"))


def test_an_element_is_lost_even_if_its_add_got_no_response() -> None:
    rows = [
        ("add", 1, None, 0, None),
        *(("contains", 1, found, 2 * n, 2 * n + 1) for n, found in enumerate([True, False, False])),
    ]
    assert findings("set", *rows)[0].anomaly == "lost element"


def test_a_cas_on_a_stale_value_does_not_bring_a_lost_write_back() -> None:
    rows = [("write", 1, None), ("write", 2, None), ("read", None, 1), ("cas", [1, 3], True), ("read", None, 3)]
    assert "lost write" in [finding.anomaly for finding in findings("register", *rows)]


def test_a_newer_value_that_was_seen_and_then_vanished_is_reported_as_lost() -> None:
    rows: list[Row] = [("write", 1, None), ("write", 2, None), ("read", None, 2), *2 * [("read", None, None)]]
    (finding, *_) = findings("register", *rows)
    assert finding.anomaly == "lost write"
    assert finding.sentence.endswith(("\nNo client saw 2 again.", "\nNo client saw the even newer value 2 again."))


def any_history(chance: random.Random) -> list[HistoryOperation]:
    """Writes of different values, and reads that return any of them."""
    count = chance.randint(3, 9)
    made = []
    for number in range(1, count + 1):
        call, crashed = chance.randrange(9 * count), chance.random() < 0.1
        returned = None if crashed else call + chance.choice([1, 1, 2, 6])
        is_write = chance.random() < 0.4
        value, result = (
            (number, None) if is_write else (None, None if crashed else chance.choice([None, *range(1, count)]))
        )
        f, kind = "write" if is_write else "read", "info" if crashed else "ok"
        made.append(HistoryOperation(number, f, "x", value, result, kind, call, returned, None, 0, 0, None))  # type: ignore[arg-type]
    return set_positions_by_time(made)


@pytest.mark.long
def test_neither_a_lost_write_nor_its_successors_are_seen_later() -> None:
    seed, wanted, lost = 81, history_count(2000), 0
    chance = random.Random(seed)
    for number in range(wanted):
        history = any_history(chance)
        writer_of = {canonical(operation.value): operation for operation in history if operation.f == "write"}
        for finding in check(PairedOperations(history), "register").findings:
            if finding.anomaly != "lost write":
                continue
            lost += 1
            shown = {shown["index"] for shown in finding.operations}
            read = max(
                (operation for operation in history if operation.index in shown and operation.f == "read"),
                key=lambda operation: operation.began,
            )
            written = [
                operation
                for operation in history
                if operation.index in shown and operation.f == "write" and precedes(operation, read)
            ]
            write = max(written, key=lambda operation: operation.began)
            where = f"seed {seed}, history {number}: {finding.sentence}"
            assert finding.sentence.splitlines()[-1].startswith(("No client ever saw", "No client saw")), where
            for other in history:
                seen = writer_of.get(canonical(other.result)) if other.f == "read" and other.type == "ok" else None
                if seen is write or (seen is not None and precedes(write, seen)):
                    assert precedes(other, read), where
    assert lost > wanted / 100


@pytest.mark.long
def test_neither_a_lost_write_nor_its_successors_are_seen_by_a_final_read() -> None:
    seed, wanted, lost = 83, history_count(1000), 0
    chance = random.Random(seed)
    for number in range(wanted):
        work = any_history(chance)
        writer_of = {operation.value: operation for operation in work if operation.f == "write"}
        values = chance.choices([None, *writer_of], k=2)
        results = [("read", None, chance.choice(values)) for _ in range(chance.randint(0, 3))]
        for finding in findings_of_run("register", work, one_after_another(results, 1001)):
            if finding.anomaly != "lost write":
                continue
            lost += 1
            where = f"seed {seed}, history {number}: {finding.sentence}"
            assert len(results) >= 2, where
            shown = {shown["process"] for shown in finding.operations}
            read = max((shown for shown in finding.operations if shown["f"] == "read"), key=lambda shown: shown["call"])
            written = [
                operation
                for operation in writer_of.values()
                if operation.process in shown and operation.value != read["result"]
            ]
            write = max(written, key=lambda operation: operation.call_ns)
            for _, _, result in results:
                seen = writer_of.get(result)
                assert seen is not write and (seen is None or not precedes(write, seen)), where
    assert lost > wanted / 100


def finding(anomaly: str, end: int, *results: object) -> Finding:
    operations = [{"f": "read", "value": None, "result": result} for result in results]
    return Finding("linearizable", anomaly, f"{anomaly} at {end}", operations=operations, prefix_end=end)


def test_the_simplest_finding_comes_first() -> None:
    in_order = [
        finding("lost write", 9, {"value": 1}, 2, 3),
        finding("stale read", 7, 1000147, [1, "a"]),
        finding("stale read", 8, 1000147, None),
        finding("stale read", 1, 1, 2, 3),
        finding("order reversed", 2, 9007199256741024),
        finding("order reversed", 3, {"value": 90, "list": [0, 0.1]}),
        finding("order reversed", 0, "a long text that is hard to compare", 1),
    ]
    chance = random.Random(82)
    for _ in range(20):
        assert sort_findings(chance.sample(in_order, len(in_order))) == in_order


def test_a_finding_with_plain_values_precedes_a_finding_with_odd_values() -> None:
    odd = {"value": 9000006, "null": None, "list": [0, 0.1]}
    rows = [
        ("write", odd, None),
        ("write", 7, None),
        ("read", None, odd),
        ("write", 8, None),
        ("write", 9, None),
        ("read", None, 8),
        ("read", None, 9),
    ]
    first, *others = findings("register", *rows)
    assert "9000006" not in first.sentence
    assert any("9000006" in finding.sentence for finding in others)


@pytest.mark.parametrize("model", ["register", "queue"])
def test_a_failed_write_that_was_called_after_the_value_was_seen_explains_nothing(model):
    put, take = ("write", "read") if model == "register" else ("enqueue", "dequeue")
    history = [
        {"process": 0, "f": take, "result": 7, "call": 1, "return": 2},
        {"process": 1, "f": put, "value": 7, "call": 92, "return": 93, "type": "fail"},
    ]
    findings = check(history, model, literal=True).findings
    assert findings and all(finding.anomaly != "failed write seen" for finding in findings)
