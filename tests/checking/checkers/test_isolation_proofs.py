"""A proof shows every transaction that it needs, and says where each of them ran."""

from __future__ import annotations

from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon import check
from rashomon.checking.checkers.isolation import level_checker, search
from rashomon.checking.checkers.result import Finding
from tests.checking.checkers.test_isolation import events
from tests.support.register_transactions import register_history
from tests.support.snapshots import wording


def only_finding(history: list[dict[str, Any]], model: str) -> Finding:
    (finding,) = check(history, model).findings
    return finding


def processes(finding: Finding) -> list[int]:
    return sorted(operation["process"] for operation in finding.operations)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "model", "shown"),
    [
        ("y~ y:1 | y~1 y:2 x:4 | x~4 y~1 | z:1", "serializable", [0, 1, 2]),  # the writer of the stale value
        ("+x1 +x2 | x=2,1 | +z1", "read-committed", [0, 1]),  # the reader of the swapped appends
        ("+x1 +y1 | +x2 +y2 | x=1,2 | y=2,1 | +z1", "read-uncommitted", [0, 1, 2, 3]),  # the readers of both orders
        ("+x1 | +x2 | x=1,2 | x=2,1 | +z1", "read-committed", [0, 1, 2, 3]),  # the writers of the elements that differ
        ("x~1 x~2 | x:1 | x:2 | z:1", "read-atomic", [0, 1, 2]),  # the writers of both values
    ],
)
def test_a_proof_shows_the_transactions_that_fix_an_order(text: str, model: str, shown: list[int]) -> None:
    finding = only_finding(events(text), model)
    assert processes(finding) == shown
    assert finding.minimal
    assert all(f"{operation['name']} (" in finding.sentence for operation in finding.operations)


def test_a_witness_is_introduced_with_what_it_did() -> None:
    finding = only_finding(events("+x1 +x2 | x=2,1"), "read-committed")
    assert finding.anomaly == "appends out of order"
    assert wording(finding.sentence).endswith(snapshot("This also depends on T2 (event 4), which read [2, 1] in x."))


@pytest.mark.slow
def test_a_few_unneeded_writers_are_shown_but_not_many() -> None:
    def write_skew_after(appends: int) -> Finding:
        values = range(1, appends + 1)
        earlier, elements = " | ".join(f"+x{value}" for value in values), ",".join(map(str, values))
        return only_finding(events(f"x={elements} +y1 | y= +x99 | {earlier}"), "serializable")

    assert processes(write_skew_after(2)) == [0, 1, 2, 3]
    assert processes(write_skew_after(20)) == [0, 1]


@pytest.mark.slow
def test_a_lost_write_is_shown_with_the_writers_of_what_was_read() -> None:
    finding = only_finding(events("+y1 | +x1 | +x2 | x=2 y=1", overlapping=False), "isolation")
    assert (finding.anomaly, processes(finding)) == ("lost write", [0, 1, 2, 3])


@pytest.mark.slow
def test_a_proof_is_minimal_for_the_demanded_model_and_not_for_a_weaker_one() -> None:
    history = events("x:1 z~1 v~ | x~1 y:1 | y~1 z:1 v:1")
    assert "T3" in only_finding(history, "read-committed").sentence
    finding = only_finding(history, "read-atomic")  # the first transaction saw half of the last one
    assert finding.minimal
    assert "T3" not in finding.sentence


def test_the_sentence_names_the_replicas() -> None:
    history = [{**event, "replica": f"n{event['process'] + 1}"} for event in events("+x1 +x2 | x=2,1")]
    sentence = only_finding(history, "read-committed").sentence
    assert "T1 (event 3, on n1)" in sentence
    assert "T2 (event 4, on n2)" in sentence


def test_an_initial_value_is_suggested_only_if_none_was_given() -> None:
    assert "--initial" in check(events("x~7"), "serializable", literal=True).findings[0].sentence
    assert "--initial" not in check(events("x~0 | x~"), "serializable", initial=0).findings[0].sentence


@pytest.mark.slow
def test_versions_that_fix_an_order_are_shown() -> None:
    steps = [[["w", "x", 1, 7], ["w", "y", 1, 1]], [["w", "x", 2, 5], ["w", "y", 2, 3]]]
    history = [
        {"process": process, "type": kind, "value": value}
        for kind in ("invoke", "ok")
        for process, value in enumerate(steps)
    ]
    assert [operation["value"] for operation in only_finding(history, "read-uncommitted").operations] == steps


@pytest.mark.slow
def test_a_cycle_that_assumes_an_order_of_writes_says_so(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(search, "_MAX_NODES_TO_SETTLE", -1)
    finding = only_finding(events("x:1 y:1 | x:2 y:2 | x~1 y~2"), "serializable")
    assert wording(finding.sentence).startswith(
        snapshot(
            "Every possible order of the writes leads to a dependency cycle.\n"
            "The following cycle results from one of these orders.\n"
            "T1"
        )
    )
    assert processes(finding) == [0, 1, 2]


@pytest.mark.slow
def test_a_proof_that_could_not_be_verified_is_not_minimal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(level_checker, "_MAX_PROOF_SECONDS", -1)
    assert not only_finding(events("x= +y1 | y= +x1"), "serializable").minimal


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3))
def test_a_proof_from_a_long_history_is_a_violation_on_its_own(seed: int) -> None:
    finding = only_finding(register_history("snapshot", 1500, 10, seed=seed), "strict-serializable")
    assert finding.minimal
    written = {(key, value) for shown in finding.operations for f, key, value in shown["value"] if f == "w"}
    alone = [
        {
            "process": shown["process"],
            "call": shown["call"],
            "return": shown["return"],
            "value": [[f, key, value] for f, key, value in shown["value"] if value is None or (key, value) in written],
        }
        for shown in finding.operations
    ]
    assert only_finding(alone, "strict-serializable").anomaly == finding.anomaly
