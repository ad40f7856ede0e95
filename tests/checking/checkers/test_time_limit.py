"""All phases of a check share one time limit. A simulated clock stands in for slow phases."""

from __future__ import annotations

import itertools
import time
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from rashomon import check
from rashomon.checking.checkers import other_readings
from rashomon.checking.checkers.checker import CheckProgress, Limits
from rashomon.checking.checkers.linearizable.explain import findings
from rashomon.checking.checkers.models.lock import explain as lock_explain


class Clock:
    def __init__(self) -> None:
        self.now = time.monotonic()

    def let_an_hour_pass(self, progress: CheckProgress | None = None) -> None:
        self.now += 3600


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    clock = Clock()
    monkeypatch.setattr(time, "monotonic", lambda: clock.now)
    return clock


def one_by_one(*calls: tuple[str, int]) -> list[dict[str, Any]]:
    return [
        {"f": f, "result" if f == "read" else "value": value, "call": 2 * number, "return": 2 * number + 1}
        for number, (f, value) in enumerate(calls)
    ]


@pytest.mark.slow
def test_reading_a_file_counts(tmp_path: Path, clock: Clock) -> None:
    path = tmp_path / "history.csv"
    path.write_text("f,value,call,return\n" + "".join(f"write,{n},{2 * n},{2 * n + 1}\n" for n in range(5000)))
    result = check(path, limits=Limits(progress=clock.let_an_hour_pass))
    assert result.verdict == "unknown"
    assert result.sentence == f"the time limit of 60 s was reached while {path} was being read: raise the time limit"


def test_a_second_reading_that_runs_out_of_time_decides_nothing(clock: Clock, monkeypatch: pytest.MonkeyPatch) -> None:
    doubt = other_readings.doubt_initial_value

    def slow_doubt(*arguments: Any) -> Any:
        clock.let_an_hour_pass()
        return doubt(*arguments)

    monkeypatch.setattr(other_readings, "doubt_initial_value", slow_doubt)
    result = check(one_by_one(("read", 7), ("write", 1), ("read", 7)))
    assert result.verdict == "unknown" and "while a second reading of the history was checked" in result.sentence


def test_only_further_findings_are_dropped_when_proofs_are_slow(monkeypatch: pytest.MonkeyPatch) -> None:
    history = one_by_one(("write", 1), ("write", 2), ("read", 1), ("write", 3), ("write", 4), ("read", 3))
    assert len(check(history).findings) == 2
    monkeypatch.setattr(findings, "_CHECKS_FOR_FURTHER_FINDINGS", 0)
    (finding,) = check(history).findings
    assert finding.minimal


def test_a_slow_machine_gets_the_same_findings(monkeypatch: pytest.MonkeyPatch) -> None:
    history = one_by_one(("write", 1), ("write", 2), ("read", 1), ("write", 3), ("write", 4), ("read", 3))
    expected = check(history).findings
    seconds = itertools.count()
    for name in ("monotonic", "thread_time", "process_time"):
        monkeypatch.setattr(time, name, lambda: next(seconds))
    assert check(history, limits=Limits(time_seconds=1e6)).findings == expected


def test_limits_can_be_used_again(clock: Clock) -> None:
    limits = Limits()
    for _ in range(2):
        assert check(one_by_one(("write", 1), ("read", 1)), limits=limits).verdict == "valid"
        clock.let_an_hour_pass()


@pytest.mark.parametrize(
    ("module", "slow_function", "reason"),
    [
        pytest.param(findings, "explain_violations", "only for a reentrant lock", id="a slow proof"),
        pytest.param(lock_explain, "ReentrantLock", "while models other than lock were tried", id="a slow model"),
    ],
)
def test_the_time_limit_does_not_turn_a_reentrant_lock_into_a_violation(
    module: ModuleType, slow_function: str, reason: str, clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    function = getattr(module, slow_function)

    def slow(*arguments: Any) -> Any:
        clock.let_an_hour_pass()
        return function(*arguments)

    monkeypatch.setattr(module, slow_function, slow)
    result = check(one_by_one(("acquire", 1), ("acquire", 1), ("release", 1), ("release", 1)))
    assert result.verdict == "unknown" and reason in result.sentence
