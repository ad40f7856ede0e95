"""The table of an SQL cluster's isolation levels."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from rashomon.analysis.isolation import LevelTable, Setting
from rashomon.harness.checkers.result import Finding
from rashomon.harness.diagnosis.fault_kinds import NO_FAULT
from rashomon.harness.report.run_directory import RunDirectory
from rashomon.harness.run_result import RunResult
from tests.support.sql_histories import APPEND, READ, checked, lost_update, one_by_one

SETTING = Setting("read committed", False)


def table_of(*histories, verdict="valid"):
    table = LevelTable()
    for number, history in enumerate(histories):
        path = Path(f"run-{number}")
        table.add(RunDirectory(path, RunResult(path, verdict=verdict, checks=[checked(history)]), events=history))
    return table


def serial(count):
    return one_by_one(*(("n1", [[APPEND, f"x{number}@rc", 1]]) for number in range(count)))


def test_a_level_holds_only_with_enough_transactions_in_a_run_with_a_verdict():
    assert table_of(serial(50)).cell(SETTING, NO_FAULT).held == ["strict-serializable"]
    assert table_of(serial(5)).cell(SETTING, NO_FAULT).held == []
    assert table_of(serial(50), verdict="unknown").cell(SETTING, NO_FAULT).held == []
    assert table_of(serial(50)).cell(SETTING, "crash").held == []


def test_an_anomaly_of_one_run_limits_what_another_has_shown():
    table = table_of(serial(50), lost_update("x@rc"))
    assert list(table.sentences()) == [
        "At read committed, strong-causal held (allowed: lost update).",
        "An allowed anomaly occurred, but is no violation, because the required level permits it.",
    ]
    assert [anomaly.name for anomaly in table.allowed] == ["lost update"]


def test_a_lost_write_rules_out_the_levels_of_the_stale_reads_that_it_explains():
    history = one_by_one(("n1", [[APPEND, "x@rc", 1]]), ("n1", [[READ, "x@rc", None]]))
    check = checked(history)
    loss = Finding("isolation", "lost write", "An acknowledged write was lost.")
    table = table_of(serial(50))
    results = RunResult(Path("lossy"), verdict="violation", checks=[replace(check, findings=[loss], allowed=[])])
    table.add(RunDirectory(results.directory, results, events=history))
    assert list(table.sentences()) == ["At read committed, strong-session-serializable held (violation: lost write)."]


def test_each_level_has_one_line_that_names_the_level_of_the_standbys():
    settings = [
        Setting(level, has_reads) for level in ("read committed", "serializable") for has_reads in (False, True)
    ]
    assert list(LevelTable(dict.fromkeys(settings, "")).sentences()) == [
        "At read committed, no level was confirmed, also with reads on standbys.",
        "At serializable, no level was confirmed. With reads on standbys, which run at repeatable read, no level was confirmed.",
    ]
