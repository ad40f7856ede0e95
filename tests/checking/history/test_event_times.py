"""The times of events may be written in several ways, and may be missing or slightly swapped where that does no harm."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon import BadInput, check
from rashomon.checking.history.formats.times import TimeParser
from tests.support.snapshots import message_contains, message_matches
from tests.support.typed_transactions import events, write

STRICT = "strict-serializable"
START = datetime(2026, 3, 2, tzinfo=UTC)
STALE_READS: dict[str, list[dict[str, Any]]] = {
    STRICT: events("x:1 | x~", overlapping=False),
    "register": [
        {"process": process, "type": kind, "f": f, "value": value}
        for process, f, value in ((0, "write", 1), (1, "read", None))
        for kind in ("invoke", "ok")
    ],
}
CLOCKS: dict[str, Callable[[float], Any]] = {
    "seconds": float,
    "whole seconds without a point": lambda seconds: seconds if seconds % 1 else int(seconds),
    "seconds since 1970": lambda seconds: START.timestamp() + seconds,
    "milliseconds since 1970": lambda seconds: (START.timestamp() + seconds) * 1000,
    "nanoseconds in quotes": lambda seconds: str(int(seconds * 10**9)),
    "dates as text": lambda seconds: (START + timedelta(seconds=seconds)).isoformat(),
}
PYTHON_CLOCKS: dict[str, Callable[[float], Any]] = {
    "datetime": lambda seconds: START + timedelta(seconds=seconds),
    "timedelta": lambda seconds: timedelta(seconds=seconds),
    "Decimal": Decimal,
}


def timed(history: list[dict[str, Any]], times: Sequence[Any]) -> list[dict[str, Any]]:
    return [event if time is None else {**event, "time": time} for event, time in zip(history, times, strict=True)]


def source(directory: Path, kind: str, history: list[dict[str, Any]]) -> Path | list[dict[str, Any]]:
    return history if kind == "list" else write(directory, kind, history)


@pytest.mark.slow
@pytest.mark.parametrize("model", STALE_READS)
@pytest.mark.parametrize(
    ("kind", "clock"),
    [(kind, clock) for kind in ("list", "jsonl", "edn") for clock in CLOCKS]
    + [("list", name) for name in PYTHON_CLOCKS],
)
def test_times_may_be_floats_or_dates(tmp_path: Path, model: str, kind: str, clock: str) -> None:
    def history(*seconds: float) -> Path | list[dict[str, Any]]:
        return source(tmp_path, kind, timed(STALE_READS[model], list(map((CLOCKS | PYTHON_CLOCKS)[clock], seconds))))

    (finding,) = check(history(0, 1, 1.5, 2), model, literal=True).findings
    calls = sorted(operation["call"] for operation in finding.operations)
    assert calls == pytest.approx([0, 1_500_000_000], abs=1000)  # a float holds a time since 1970 to a microsecond
    with pytest.raises(BadInput, check=message_contains(snapshot("time must not go backward"))):
        check(history(0.5, 0.75, 0, 0.25), model)


@pytest.mark.slow
@pytest.mark.parametrize("wrong", ["soon", 5, "2026-03-02T10:00:02", True])
def test_times_have_one_form(tmp_path: Path, wrong: Any) -> None:
    times = ["2026-03-02T10:00:00Z", "2026-03-02T10:00:01Z", wrong, "2026-03-02T10:00:03Z"]
    with pytest.raises(BadInput, check=message_matches(snapshot(r"jsonl:3: .*event 2: .*time"))):
        check(write(tmp_path, "jsonl", timed(STALE_READS[STRICT], times)))


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["list", "jsonl", "json", "edn"])
@pytest.mark.parametrize("times", [(1000, 999, 2000, 3000), (-9, -8, -7, -6), (None, 5, None, 7)])
def test_times_of_transactions_may_be_swapped_negative_or_missing(tmp_path: Path, kind: str, times: Any) -> None:
    assert check(source(tmp_path, kind, timed(events("x:1 | x~1"), times)), STRICT)


@pytest.mark.slow
@pytest.mark.parametrize("model", STALE_READS)
@pytest.mark.parametrize("kind", ["list", "jsonl"])
@pytest.mark.parametrize("process", ["nemesis", "harness"])
def test_only_clients_need_times(tmp_path: Path, model: str, kind: str, process: str) -> None:
    note = {"process": process, "type": "info", "f": "start"}
    first, *rest = timed(STALE_READS[model], (10, 20, 30, 40))
    history = [*[note] * 120, first, note, {**note, "time": 10**18}, *rest]
    (finding,) = check(source(tmp_path, kind, history), model).findings
    assert sorted(operation["call"] for operation in finding.operations) == [10, 30]


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["list", "jsonl", "edn"])
def test_completions_are_sorted_only_within_a_process(tmp_path: Path, kind: str) -> None:
    completions = timed(events("x:1 | x~1")[2:], (50 * 10**9, 10 * 10**9))
    assert check(source(tmp_path, kind, completions), "serializable")
    with pytest.raises(BadInput, check=message_contains(snapshot("time must not go backward"))):
        check(source(tmp_path, kind, [{**event, "process": 0} for event in completions]), "serializable")


@pytest.mark.parametrize(
    ("decimals", "nanoseconds"), [("", 0), (".5", 500_000_000), (",025", 25_000_000), (".1234567891", 123_456_789)]
)
def test_a_date_may_have_any_number_of_decimals(decimals: str, nanoseconds: int) -> None:
    assert TimeParser().nanoseconds_of_date(f"1970-01-01T00:00:00{decimals}Z", "time", 1) == nanoseconds
