"""The facts that checkers state about a finding, and the names that follow from them."""

from __future__ import annotations

from dataclasses import replace

import pytest

from rashomon import check
from rashomon.checking.checkers import CHECKERS, result
from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.result import Omission, ReplicaExit
from rashomon.checking.checkers.run.liveness import DIED, observation
from rashomon.checking.history.events import FINAL_READS, HARNESS
from rashomon.harness.campaign.checks import run_checkers
from rashomon.harness.campaign.expectation import anomalies_of

FINAL = {"type": "info", "process": HARNESS, "f": "note", "value": FINAL_READS}
FAILED = object()


def history_of(*rows):
    """Return the events of operations that run one after the other. A row has f, value, result, and optionally a key."""
    events = []
    for number, row in enumerate(rows):
        if isinstance(row, dict):
            events.append(row)
            continue
        f, value, returned, key = (*row, "x")[:4]
        operation = {"process": number, "f": f, "key": key, "value": value, "replica": f"n{number}"}
        outcome = {"type": "fail", "error": "409"} if returned is FAILED else {"type": "ok", "result": returned}
        events += [{**operation, "type": "invoke"}, {**operation, **outcome}]
    return [{**event, "index": index, "time": index * 10**9} for index, event in enumerate(events)]


def checked(checker, model, *rows):
    options = CheckOptions(model=MODELS[model]() if model else None, staleness_limit_ms=1)
    return run_checkers([CHECKERS[checker]()], history_of(*rows), options)[0]


def missed_by(finding):
    """Return the numbers of the rows of a finding's update and of its read."""
    return int(finding.omission.origin[1:]), int(finding.omission.node[1:])


OVERWRITTEN = [("write", 1, None), ("write", 2, None), ("read", None, 1)]
MISSED_CHANGES = {
    "a write": ("linearizable", "register", OVERWRITTEN),
    "a write of null": ("linearizable", "register", [("write", 1, None), ("write", None, None), ("read", None, 1)]),
    "a delete": ("linearizable", "register", [("write", 1, None), ("delete", None, None), ("read", None, 1)]),
    "a write, by a cas": ("linearizable", "register", [*OVERWRITTEN[:2], ("cas", [1, 3], True)]),
    "a put": ("linearizable", "kv", [("put", "a", None), ("put", "b", None), ("get", None, "a")]),
    "an append": ("linearizable", "kv", [("append", "a", None), ("append", "b", None), ("get", None, "a")]),
    "the only write": ("linearizable", "write-once", [("read", None, None), ("write", 1, True), ("read", None, None)]),
    "an element": ("linearizable", "set", [("add", 1, None), ("add", 2, None), ("read", None, [1])]),
    "a removal": ("linearizable", "set", [("add", 1, None), ("remove", 1, True), ("read", None, [1])]),
    "an entry": ("linearizable", "log", [("append", 1, None), ("append", 2, None), ("read", None, [1])]),
    "a queue's value": (
        "linearizable",
        "queue",
        [("dequeue", None, None), ("enqueue", 1, None), ("dequeue", None, None)],
    ),
    "a message": ("linearizable", "mailbox", [("list", None, []), ("send", "m", None), ("list", None, [])]),
    "an amount": ("linearizable", "counter", [("read", None, 0), ("add", 5, None), ("read", None, 0)]),
    "a write, for too long": ("staleness", "", OVERWRITTEN),
    "an element, in one pass": ("set", "", [("add", 1, None), ("add", 2, None), ("read", None, [1])]),
    "a value, in one pass": ("queue", "", [("dequeue", None, None), ("enqueue", 1, None), ("dequeue", None, None)]),
}


@pytest.mark.parametrize("name", MISSED_CHANGES)
def test_a_finding_states_which_change_was_missed_by_which_read(name):
    checker, model, rows = MISSED_CHANGES[name]
    (finding,) = checked(checker, model, *rows).findings
    assert finding.omission == Omission("n2", 4, 2, rows[1][1], "n1")


@pytest.mark.slow
def test_an_isolation_finding_states_its_transactions_by_their_indexes_in_the_run():
    append, read = [["append", "x", 1]], [["r", "x", None]]
    rows = [
        ("transaction", append, append, ""),
        ("transaction", read, read, ""),
        ("transaction", read, [["r", "x", [1]]], ""),
    ]
    checker = CHECKERS["isolation"]()
    checker.options = checker.Options(level="strict-serializable")
    (finding,) = checker.check(history_of(*rows), CheckOptions()).findings
    assert (finding.anomaly, finding.omission) == ("stale read", Omission("n1", 2, 0, 1, "n0"))


def test_a_crash_states_its_replica_its_status_and_its_error():
    died = observation(DIED, "n2 (api) crashed: exit code 3; last output: panic: bad record", ["n2"])
    (finding,) = checked("liveness", "", died).findings
    assert finding.replica_exit == ReplicaExit("n2", "exit code 3", "panic: bad record")


MIXED_UP_KEYS = [("write", 7, None, "y"), ("read", None, 7)]


def test_a_value_of_another_key_states_that_key():
    (finding,) = checked("linearizable", "register", *MIXED_UP_KEYS).findings
    assert finding.other_key == "y"


def test_facts_are_stored_only_if_they_are_set():
    (stored,) = checked("linearizable", "register", *MIXED_UP_KEYS).as_json()["findings"]
    assert stored.keys() & {"other_key", "omission", "replica_exit", "ignores_expected_value"} == {"other_key"}


# ---- lost or stale

# Only the read of 1 is stale. The write of 3 is lost, but 2 was written twice, so the search for proofs cannot tell.
STALE_AND_LOST = [
    *OVERWRITTEN,
    ("write", 2, None),
    ("write", 3, None),
    FINAL,
    ("read", None, 2),
    ("read", None, 2),
]


def test_a_loss_on_a_key_with_stale_reads_is_proved_by_its_own_write_and_a_final_read():
    loss, *others = checked("linearizable", "register", *STALE_AND_LOST).findings
    assert (loss.anomaly, missed_by(loss)) == ("lost write", (4, 7))
    assert {finding.anomaly for finding in others} == {"stale read"}
    assert check(loss.operations, "register").verdict == "violation"


def test_a_campaign_that_expects_a_loss_accepts_the_stale_reads_of_the_lost_key():
    assert anomalies_of([checked("linearizable", "register", *STALE_AND_LOST)], ["lost write"]) == ["lost write"]


def test_a_loss_that_an_earlier_read_shows_also_names_a_final_read():
    (loss,) = checked("linearizable", "register", *OVERWRITTEN, FINAL, ("read", None, 1), ("read", None, 1)).findings
    assert (loss.anomaly, missed_by(loss), loss.omission.final_read) == ("lost write", (1, 2), 9)
    assert loss.sentence.splitlines()[-1] == "In the final reads, p5 read 1 (n5) between 9.000 s and 10.000 s."


@pytest.mark.slow
def test_an_append_that_no_transaction_of_a_run_has_read_is_not_lost_without_final_reads():
    append, read = [["append", "x", 1]], [["r", "x", None]]
    checker = CHECKERS["isolation"]()
    checker.options = checker.Options(level="strict-serializable")
    history = history_of(("transaction", append, append, ""), ("transaction", read, read, ""))
    assert [finding.anomaly for finding in checker.check(history, CheckOptions()).findings] == ["stale read"]


@pytest.mark.parametrize("rows", [STALE_AND_LOST, MIXED_UP_KEYS], ids=["a loss", "another key"])
def test_no_fact_depends_on_the_wording(monkeypatch, rows):
    expected = checked("linearizable", "register", *rows).findings
    monkeypatch.setattr(result, "round_times", lambda sentence, **_: "placeholder")
    assert checked("linearizable", "register", *rows).findings == [
        replace(finding, sentence="placeholder") for finding in expected
    ]


# ---- read skew or stale read


@pytest.mark.slow
@pytest.mark.parametrize("write", ["append", "w"])
@pytest.mark.parametrize("level", ["strong-session-snapshot-isolation", "strict-serializable"])
def test_a_reader_that_began_before_the_missed_write_has_a_read_skew(write, level):
    seen = [2] if write == "append" else 2
    history = [
        {"process": 0, "value": [[write, "x", 1]], "call": 2, "return": 3},
        {"process": 0, "value": [[write, "y", 2]], "call": 4, "return": 5},
        {"process": 1, "value": [["r", "x", None], ["r", "y", seen]], "call": 1, "return": 6},
        {"process": 1, "value": [["r", "x", [1] if write == "append" else 1]], "call": 7, "return": 8},
    ]
    assert [finding.anomaly for finding in check(history, level).findings] == ["read skew"]


@pytest.mark.slow
def test_a_fractured_read_of_registers_is_a_read_skew():
    history = [
        {"process": 0, "value": [["w", "x", 1]], "call": 1, "return": 2},
        {"process": 0, "value": [["w", "x", 2], ["w", "y", 2]], "call": 4, "return": 5},
        {"process": 1, "value": [["r", "x", 1], ["r", "y", 2]], "call": 3, "return": 6},
    ]
    assert [finding.anomaly for finding in check(history, "strong-read-atomic").findings] == ["read skew"]


# ---- rejected writes

REJECTED_WRITES = {
    "a failed write": ("linearizable", "register", [("write", 5, FAILED), ("read", None, 5)]),
    "a rejected cas": ("linearizable", "register", [("cas", [1, 5], False), ("read", None, 5)]),
    "a rejected first write": (
        "linearizable",
        "write-once",
        [("write", 1, True), ("write", 5, False), ("read", None, 5)],
    ),
    "a failed first write": ("linearizable", "write-once", [("write", 5, FAILED), ("read", None, 5)]),
    "a failed put": ("linearizable", "kv", [("append", "a", None), ("put", "b", FAILED), ("get", None, "b")]),
    "a failed append": ("linearizable", "kv", [("append", "a", None), ("append", "b", FAILED), ("get", None, "ab")]),
    "a failed first append": (
        "linearizable",
        "kv",
        [("append", "a", FAILED), ("append", "b", None), ("get", None, "ab")],
    ),
    "a failed add": ("linearizable", "set", [("add", 5, FAILED), ("read", None, [5])]),
    "a failed entry": ("linearizable", "log", [("append", 5, FAILED), ("read", None, [5])]),
    "a failed enqueue": ("linearizable", "queue", [("enqueue", 5, FAILED), ("dequeue", None, 5)]),
    "a failed send": ("linearizable", "mailbox", [("send", "m", FAILED), ("list", None, [["m", False]])]),
    "a failed revision": ("linearizable", "revisions", [("put", 1, 2), ("put", 5, FAILED), ("get", None, [5, 2, 2])]),
    "a failed add, in one pass": ("set", "", [("add", 5, FAILED), ("read", None, [5])]),
    "a rejected cas, causally": ("causal", "", [("cas", [1, 5], False), ("read", None, 5)]),
    "a rejected cas, with a limit": ("staleness", "", [("cas", [1, 5], False), ("read", None, 5)]),
}


@pytest.mark.parametrize("name", REJECTED_WRITES)
def test_a_rejected_write_that_was_read_is_in_the_proof(name):
    checker, model, rows = REJECTED_WRITES[name]
    finding = checked(checker, model, *rows).findings[0]
    assert finding.anomaly == "failed write seen", finding.sentence
    assert any(operation["type"] == "fail" or operation["result"] is False for operation in finding.operations)
    assert "must not take effect" in finding.sentence
