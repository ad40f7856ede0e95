"""The table of an SQL cluster's isolation levels."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from rashomon.checking.checkers.result import Finding
from rashomon.harness.run_result import RunResult
from rashomon.search.analysis.isolation import level_sentences, table_of_levels
from tests.support.sql_histories import APPEND, READ, checked, in_order, lost_update, one_by_one


def sentences_of(*checks):
    return level_sentences(table_of_levels([RunResult(Path("run"), checks=[check]) for check in checks]))


def serial(count):
    return one_by_one(*(("n1", [[APPEND, f"x{number}@rc", 1]]) for number in range(count)))


@pytest.mark.parametrize("count", [5, 50])
def test_transactions_without_an_anomaly_credit_no_level(count):
    assert sentences_of(checked(serial(count))) == [
        f"At read committed, which must be read-committed, {count} writing transactions committed. No anomaly was seen."
    ]


@pytest.mark.slow
def test_the_commits_and_anomalies_of_all_runs_are_added_up():
    assert sentences_of(checked(serial(50)), checked(lost_update("x@rc"))) == [
        "At read committed, which must be read-committed, 52 writing transactions committed. Allowed: lost update."
    ]


def test_an_anomaly_that_the_required_level_forbids_is_a_violation():
    (sentence,) = sentences_of(checked(lost_update("x@rr")))
    assert sentence.endswith("must be snapshot-isolation, 2 writing transactions committed. Violation: lost update.")


@pytest.mark.slow
def test_a_lost_write_is_a_violation_at_the_level_of_its_key():
    check = checked(
        one_by_one(("n1", [[APPEND, "x@rc", 1]]), ("n1", [[READ, "x@rc", None]]), ("n1", [[APPEND, "y@s", 1]]))
    )
    loss = Finding("isolation", "lost write", "An acknowledged write was lost.")
    statistics = {**check.statistics, "gone": {"by_key": {"x@rc": 1}}}
    lossy, other = sentences_of(replace(check, findings=[loss], allowed=[], statistics=statistics))
    assert lossy.startswith("At read committed") and lossy.endswith("Violation: lost write.")
    assert other.endswith("No anomaly was seen.")


@pytest.mark.slow
def test_a_level_names_that_of_the_standbys_and_does_not_repeat_the_anomalies_of_the_primary():
    transactions = [
        ("n1", [[READ, "x@s", None], [APPEND, "y@s", 1]]),
        ("n1", [[READ, "y@s", None], [APPEND, "x@s", 2]]),
        ("n2", [[READ, "x@s", [2]], [READ, "y@s", [1]]]),
    ]
    assert sentences_of(checked(in_order(transactions, [0, 1, 0, 1, 2, 2]), standbys="read")) == [
        "At serializable, which must be serializable, 2 writing transactions committed. Violation: write skew. "
        "With reads on standbys, which run at repeatable read and must be snapshot-isolation, 1 read-only transaction "
        "committed. No further anomaly was seen."
    ]
