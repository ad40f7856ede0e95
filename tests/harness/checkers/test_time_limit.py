"""All phases of a check share one time limit. A simulated clock stands in for slow phases."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Any

import pytest

from rashomon import check
from rashomon.harness.checkers import other_readings
from rashomon.harness.checkers.checker import CheckProgress, Limits
from rashomon.harness.checkers.linearizable.explain import findings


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
    monkeypatch.setattr(findings, "_CPU_SECONDS_FOR_FURTHER_FINDINGS", -1)
    (finding,) = check(history).findings
    assert finding.minimal
