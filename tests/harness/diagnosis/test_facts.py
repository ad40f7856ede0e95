"""The facts that are supplied for the findings of older runs and of users' checkers."""

from __future__ import annotations

from pathlib import Path

import pytest

from rashomon.checking.checkers.anomalies import IGNORED_ON_MISSING_KEY
from rashomon.checking.checkers.result import CheckResult, Finding, Omission, ReplicaExit
from rashomon.harness.diagnosis.facts import with_facts
from rashomon.harness.report.parse_results import parse_results


def completed(finding):
    return with_facts([CheckResult("mine", "violation", "", [finding])])[0].findings[0]


def stored_in_format_1(anomaly, sentence):
    check = {
        "checker": "linearizable",
        "verdict": "violation",
        "findings": [{"anomaly": anomaly, "sentence": sentence}],
    }
    return parse_results(Path(), {"format": 1, "checks": [check]}).findings[0]


def proof_of(*rows):
    """Return operations that run one after the other. A row has f, value, result, and optionally a type."""
    proof = []
    for number, row in enumerate(rows):
        operation = dict(zip(("f", "value", "result", "type"), (*row, "ok"), strict=False))
        end = None if operation["type"] == "info" else 2 * number + 1
        proof.append({**operation, "index": number, "replica": f"n{number}", "call": 2 * number, "return": end})
    return proof


def transaction(*steps):
    return "transaction", [[f, key, None if f == "r" else value] for f, key, value in steps], list(map(list, steps))


ONE, TWO = ("write", 1, None), ("write", 2, None)
PROOFS = {
    "the last write": ([ONE, TWO, ("read", None, None)], (1, 2)),
    "a write of null": ([ONE, ("write", None, None), ("read", None, 1)], (1, 2)),
    "a delete": ([ONE, ("read", None, 1), ("delete", None, None), ("read", None, 1)], (2, 3)),
    "not by a read that has the write": ([ONE, TWO, ("read", None, 1), ("read", None, 2)], (1, 2)),
    "not by a later write": ([ONE, ("read", None, None), TWO], (0, 1)),
    "not by a read with an unknown outcome": ([ONE, ("read", None, None), ("read", None, None, "info")], (0, 1)),
    "not a failed write": ([ONE, (*TWO, "fail"), ("read", None, None)], (0, 2)),
    "not a rejected cas": ([ONE, ("cas", [7, 2], False), ("read", None, None)], (0, 2)),
    "not a write that nobody saw": ([ONE, (*TWO, "info"), ("read", None, None)], (0, 2)),
    "not the argument of a read": ([("add", 1, None), ("contains", 1, True), ("read", None, [])], (0, 2)),
    "an unacknowledged write that was read": ([ONE, (*TWO, "info"), ("read", None, 2), ("read", None, 1)], (1, 3)),
    "by a cas": ([ONE, TWO, ("cas", [1, 3], True)], (1, 2)),
    "not by a cas that saw the write": ([ONE, ("read", None, None), ("cas", [1, 3], True)], (0, 1)),
    "not by a read of the result of a cas": ([("cas", [0, 1], True), ("read", None, 0), ("read", None, 1)], (0, 1)),
    "not a failed write that was read": ([ONE, (*TWO, "fail"), ("read", None, 2), ("read", None, None)], (0, 3)),
    "by a rejected cas from the write": ([ONE, ("cas", [1, 3], False)], (0, 1)),
    "by a read of the expected value of a cas": ([("cas", [0, 1], True), ("read", None, [0])], (0, 1)),
    "not by a read of a written list": (
        [("write", [1, 2], None), ("read", None, None), ("read", None, [1, 2])],
        (0, 1),
    ),
    "not by a read of what a transaction has read": (
        [transaction(("r", "y", None), ("w", "x", 1)), transaction(("r", "x", None))],
        (0, 1),
    ),
    "an element before one that was found": ([("add", 1, None), ("add", 2, None), ("read", None, [2])], (0, 2)),
    "an append of a transaction": (
        [
            transaction(("append", "x", 1)),
            transaction(("r", "x", [1])),
            transaction(("r", "x", [])),
            transaction(("r", "x", [1])),
        ],
        (0, 2),
    ),
}


@pytest.mark.parametrize("name", PROOFS)
def test_the_missed_change_is_guessed_from_the_proof(name):
    rows, (update, read) = PROOFS[name]
    omission = completed(Finding("mine", "stale read", "", operations=proof_of(*rows))).omission
    assert omission == Omission(f"n{read}", read, update, rows[update][1], f"n{update}")


@pytest.mark.parametrize("operations", [[], [{}], [{"f": "read", "type": "ok"}], proof_of(ONE, TWO, ("read", None, 2))])
def test_nothing_is_guessed_if_the_proof_shows_no_missed_change(operations):
    assert completed(Finding("mine", "stale read", "", operations=operations)).omission is None


def test_nothing_is_guessed_for_other_anomalies():
    assert completed(Finding("mine", "wrong total", "", operations=proof_of(ONE, ("read", None, 5)))).omission is None


def test_stated_facts_are_kept():
    stale = Finding(
        "mine", "stale read", "", operations=proof_of(ONE, ("read", None, None)), omission=Omission("n9", 1)
    )
    crash = Finding("liveness", "replica crashed", "Replica n1 crashed.", replica_exit=ReplicaExit("n1", "exit code 1"))
    assert [completed(stale), completed(crash)] == [stale, crash]


@pytest.mark.parametrize(
    ("sentence", "status", "error"),
    [
        ("n2 crashed.\nAt 1.500 s, n2 crashed: exit code 3; last output: a / b: c.", "exit code 3", "a / b: c"),
        ("n2 crashed.\nAt 1.500 s, n2 crashed: ended by SIGSEGV.", "ended by SIGSEGV", ""),
        ("n2 crashed: exit code 3", "exit code 3", ""),
    ],
)
def test_a_stored_crash_is_read_from_its_sentence(sentence, status, error):
    assert completed(Finding("liveness", "replica crashed", sentence)).replica_exit == ReplicaExit("n2", status, error)


def test_a_stored_value_of_another_key_is_read_from_its_sentence():
    sentence = (
        "A read returned a value that was written only to another key.\n"
        "p1 read 7 (n1) between 2.000 s and 3.000 s.\n"
        "p0 wrote 7 to k2.0, not to k1.0."
    )
    assert stored_in_format_1("value from nowhere", sentence).other_key == "k2.0"


@pytest.mark.parametrize(
    "anomaly",
    [
        *("lost write", "missing write", "missing delete", "resurrected key", "replica behind", "replicas disagree"),
        *("order reversed", "cas on a stale value", "cas refused wrongly", "two CAS from one value"),
        *("empty although it was not", "out of order", "log position taken twice", "logs differ"),
    ],
)
def test_each_anomaly_that_a_missed_change_can_cause_gets_an_omission(anomaly):
    assert completed(Finding("mine", anomaly, "", operations=proof_of(ONE, ("read", None, None)))).omission.update == 0


def test_a_read_that_begins_at_the_acknowledgment_of_a_write_can_miss_it():
    write, read = proof_of(ONE, ("read", None, None))
    assert completed(Finding("mine", "stale read", "", operations=[write, {**read, "call": write["return"]}])).omission


def test_a_stored_cas_that_ignored_its_expected_value_is_read_from_its_sentence():
    assert stored_in_format_1("cas on a stale value", f"It failed.\n{IGNORED_ON_MISSING_KEY}").ignores_expected_value
