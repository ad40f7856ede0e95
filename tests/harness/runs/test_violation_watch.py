"""A run can end at its first violation, because the history is checked while it grows."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.history.events import HistoryWriter, SavedHistory
from rashomon.harness.campaign.checks import check_options
from rashomon.harness.runs.violation_watch import ViolationWatch
from tests.support.specs import spec_of
from tests.support.waiting import wait_for


@pytest.mark.long
def test_a_violation_is_found_only_once_it_is_in_the_file(tmp_path: Path) -> None:
    history = HistoryWriter(tmp_path / "history.jsonl")
    watch = ViolationWatch(spec_of(until_violation=True), tmp_path / "history.jsonl")

    def operation(process: int, f: str, value: int | None, result: int | None) -> None:
        history.append({"type": "invoke", "process": process, "f": f, "key": "x", "value": value})
        history.append({"type": "ok", "process": process, "f": f, "key": "x", "value": value, "result": result})

    try:
        history.start_clock()
        operation(0, "write", 1, None)
        operation(1, "read", None, 1)
        history.append({"type": "invoke", "process": 2, "f": "write", "key": "x", "value": 2})  # open: it may happen
        operation(1, "read", None, 2)
        assert not watch.found.wait(1.5)
        operation(1, "read", None, 1)
        wait_for(watch.found.is_set, 30)
    finally:
        watch.stop()
        history.close()


@pytest.mark.long
def test_transactions_are_held_to_the_level_that_is_demanded(tmp_path: Path) -> None:
    history = HistoryWriter(tmp_path / "history.jsonl")
    spec = spec_of(
        until_violation=True,
        machine="",
        workload={"name": "list-append"},
        checks={"options": {"isolation": {"level": "serializable"}}},
    )
    watch = ViolationWatch(spec, tmp_path / "history.jsonl")

    def transaction(process: int, read: str, write: str) -> None:
        event = {"process": process, "f": "transaction", "key": "", "value": [["r", read, None], ["append", write, 1]]}
        history.append({"type": "invoke", **event})
        history.append({"type": "ok", **event, "result": [["r", read, None], ["append", write, 1]]})

    def look(process: int) -> None:
        event = {"process": process, "f": "transaction", "key": "", "value": [["r", "x", None], ["r", "y", None]]}
        history.append({"type": "invoke", **event})
        history.append({"type": "ok", **event, "result": [["r", "x", [1]], ["r", "y", [1]]]})

    try:
        history.start_clock()
        transaction(0, "x", "y")
        assert not watch.found.wait(1.5)
        transaction(1, "y", "x")
        look(2)
        wait_for(watch.found.is_set, 30)
    finally:
        watch.stop()
        history.close()


@pytest.mark.parametrize(("result", "is_valid"), [(1, True), (None, False)])
def test_a_new_read_is_checked_against_the_earlier_writes(tmp_path: Path, result: int | None, is_valid: bool) -> None:
    spec = spec_of()
    with closing(HistoryWriter(tmp_path / "history.jsonl")) as writer:
        for f, key, value in (("write", "x", 1), ("write", "y", 2), ("read", "x", None)):
            writer.append({"type": "invoke", "process": 0, "f": f, "key": key, "value": value})
            writer.append({"type": "ok", "process": 0, "f": f, "key": key, "value": value, "result": result})
    watch = ViolationWatch(spec, writer.path)
    assert watch._is_still_valid(SavedHistory(writer.path), 5, check_options(spec)) == is_valid


def test_other_runs_are_not_watched(tmp_path: Path) -> None:
    watch = ViolationWatch(spec_of(), tmp_path / "history.jsonl")
    watch.stop()
    assert not watch.found.is_set()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changes", "error", "is_found"),
    [
        ({}, "TimeoutError: timed out", True),
        ({}, "IndexError (mistake in client.py:9): list index out of range", True),
        ({}, "ResponseNotReady (mistake in client.py:9): Idle", False),
        ({"expected_anomalies": ["value from nowhere"]}, "TimeoutError: timed out", True),
        ({"expected_anomalies": ["lost write"]}, "TimeoutError: timed out", False),
    ],
)
def test_the_watch_waits_for_a_violation_that_the_run_will_accept(
    tmp_path: Path, changes: dict[str, Any], error: str, is_found: bool
) -> None:
    spec = spec_of(system={"name": "mine.yaml"}, **changes)
    read = {"f": "read", "key": "x", "value": None}
    history = [
        {"type": "invoke", "process": 0, **read, "time": 1},
        {"type": "ok", "process": 0, **read, "result": 5, "time": 2},
        {"type": "invoke", "process": 1, **read, "time": 3},
        {"type": "info", "process": 1, **read, "error": error, "time": 4},
    ]
    assert (
        ViolationWatch(spec, tmp_path / "history.jsonl")._find(history, check_options(spec)) is not None
    ) == is_found


@pytest.mark.parametrize(("tolerated", "is_found"), [([], True), (["stale read"], False)])
def test_a_missing_write_does_not_end_a_run_in_which_it_may_be_a_stale_read(tmp_path, tolerated, is_found):
    expectation = {"expected_anomalies": ["lost write"], "tolerated_anomalies": tolerated}
    spec = spec_of(system={"name": "mine.yaml"}, skip_idle_time=True, **expectation)
    result = CheckResult("linearizable", "violation", "", [Finding("linearizable", "lost write", "")])
    violation = ViolationWatch(spec, tmp_path / "history.jsonl")._first_violation([result])
    assert (violation is not None) == is_found
