"""The checker `staleness`: small examples, and random histories whose staleness is known."""

from __future__ import annotations

import random
from dataclasses import dataclass
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.history.events import Event
from tests.support.snapshots import wording

MS = 1_000_000


@dataclass
class Op:
    """An operation, its times in milliseconds; without an end its outcome is unknown."""

    process: int
    f: str
    value: Any
    begin: float
    end: float | None
    result: Any = None
    type: str = "ok"


def events_of(*operations: Op) -> list[Event]:
    timeline: list[tuple[float, int, Event]] = []
    for operation in operations:
        argument = None if operation.f == "read" else operation.value
        common: Event = {"process": operation.process, "f": operation.f, "key": "x"}
        timeline.append((operation.begin, 0, {**common, "type": "invoke", "value": argument}))
        if operation.end is not None:
            result = operation.value if operation.f == "read" else operation.result
            timeline.append((operation.end, 1, {**common, "type": operation.type, "value": argument, "result": result}))
    timeline.sort(key=lambda instant: instant[:2])
    return [{**event, "index": n, "time": round(at * MS)} for n, (at, _, event) in enumerate(timeline)]


def check(*operations: Op, limit_ms: float | None = None) -> CheckResult:
    result: CheckResult = CHECKERS["staleness"]().check(
        events_of(*operations), CheckOptions(staleness_limit_ms=limit_ms)
    )
    return result


def statistics(*operations: Op) -> tuple[Any, ...]:
    statistics = check(*operations).statistics
    return tuple(statistics[name] for name in ("stale", "back_in_time", "missed_own", "most_ms", "at_most_ms"))


WRITE_1, WRITE_2 = Op(1, "write", 1, 0, 10), Op(1, "write", 2, 20, 30)


# ---- small histories


def test_a_read_of_the_latest_value_is_not_stale() -> None:
    assert statistics(WRITE_1, WRITE_2, Op(2, "read", 2, 40, 50))[:4] == (0, 0, 0, 0)


def test_a_read_is_stale_from_when_the_next_write_had_returned() -> None:
    assert statistics(WRITE_1, WRITE_2, Op(2, "read", 1, 100, 110)) == (1, 0, 0, 70.0, 90.0)


def test_a_read_called_while_the_next_write_was_pending_is_not_certainly_stale() -> None:
    assert statistics(WRITE_1, WRITE_2, Op(2, "read", 1, 25, 60)) == (0, 0, 0, 0, 40.0)


def test_a_write_does_not_certainly_overwrite_a_concurrent_write() -> None:
    assert statistics(WRITE_1, Op(3, "write", 2, 5, 30), Op(2, "read", 1, 100, 110))[0] == 0
    assert statistics(WRITE_1, Op(3, "write", 2, 11, 30), Op(2, "read", 1, 100, 110))[0] == 1


def test_a_write_of_unknown_outcome_overwrites_only_once_it_was_seen() -> None:
    unknown = Op(3, "write", 2, 20, None)
    assert statistics(WRITE_1, unknown, Op(2, "read", 1, 100, 110))[0] == 0
    assert statistics(WRITE_1, unknown, Op(4, "read", 2, 40, 50), Op(2, "read", 1, 100, 110))[::3] == (1, 50.0)


def test_a_value_replaced_by_a_cas_is_overwritten() -> None:
    swap = Op(3, "cas", [1, 2], 5, 30, True)
    assert statistics(WRITE_1, swap, Op(2, "read", 1, 100, 110))[::3] == (1, 70.0)
    rejected = Op(3, "cas", [7, 2], 15, 30, False)
    assert statistics(WRITE_1, rejected, Op(2, "read", 1, 100, 110))[0] == 0


def test_the_initial_null_is_older_than_any_write() -> None:
    assert statistics(WRITE_1, Op(2, "read", None, 100, 110)) == (1, 0, 0, 90.0, 110.0)
    assert statistics(Op(2, "read", None, 100, 110))[:4] == (0, 0, 0, 0)


def test_a_client_that_reads_a_new_value_and_then_an_older_value_went_back_in_time() -> None:
    seen = [Op(2, "read", 2, 40, 50), Op(2, "read", 1, 60, 70), Op(3, "read", 1, 60, 70)]
    assert statistics(WRITE_1, WRITE_2, *seen)[:3] == (2, 1, 0)
    assert statistics(WRITE_1, WRITE_2, *seen[:2], Op(2, "read", 2, 80, 90))[:3] == (1, 1, 0)


def test_a_client_that_does_not_read_its_written_value_misses_its_own_write() -> None:
    assert statistics(WRITE_1, WRITE_2, Op(1, "read", 1, 40, 50))[:3] == (1, 0, 1)
    assert statistics(WRITE_1, Op(1, "read", None, 40, 50))[:3] == (1, 0, 1)
    found = [Op(1, "read", 2, 35, 40), Op(1, "read", 1, 45, 50)]
    assert statistics(WRITE_1, WRITE_2, *found)[:3] == (1, 1, 1)


# ---- what it accuses


def test_stale_reads_are_a_violation_only_beyond_a_limit() -> None:
    history = (WRITE_1, WRITE_2, Op(2, "read", 1, 100, 110))
    assert check(*history).verdict == check(*history, limit_ms=70).verdict == "valid"
    beyond = check(*history, limit_ms=69)
    assert beyond.verdict == "violation" and [finding.anomaly for finding in beyond.findings] == ["stale read"]
    assert [shown["value"] for shown in beyond.findings[0].operations] == [1, 2, None]
    assert snapshot(
        "1 had been overwritten by 0.030 s, when p1 had written 2.\n"
        "p2 called a read at 0.100 s, which returned 1.\n"
        "The value had been out of date for at least 70.0 ms."
    ) in wording(beyond.findings[0].sentence)


@pytest.mark.parametrize(
    ("history", "anomaly"),
    [
        ([WRITE_1, Op(2, "read", 5, 20, 30)], snapshot("value from nowhere")),
        ([Op(1, "write", 5, 0, 10, type="fail"), Op(2, "read", 5, 20, 30)], snapshot("failed write seen")),
        ([Op(2, "read", 5, 20, 30), Op(1, "write", 5, 40, 50)], snapshot("value from the future")),
    ],
)
def test_a_value_that_no_replica_may_return_is_a_violation(history: list[Op], anomaly: str) -> None:
    result = check(*history)
    assert result.verdict == "violation" and [finding.anomaly for finding in result.findings] == [anomaly]


@pytest.mark.parametrize(
    "history",
    [
        [],
        [WRITE_1],
        [WRITE_1, Op(3, "write", 1, 20, 30), Op(2, "read", 1, 40, 50)],
        [WRITE_1, Op(3, "write", None, 20, 30), Op(2, "read", 1, 40, 50)],
        [WRITE_1, Op(3, "append", 4, 20, 30), Op(2, "read", 1, 40, 50)],
    ],
    ids=["empty", "no reads", "written twice", "null", "append"],
)
def test_a_history_that_cannot_be_measured_is_unknown(history: list[Op]) -> None:
    assert check(*history).verdict == "unknown"


# ---- against the truth


def truth(rng: random.Random) -> tuple[list[Op], list[tuple[float, float]]]:
    """Return a history of one origin with late copies, and the true staleness of each read, at least and at most."""
    writes: list[tuple[float, Op]] = []
    operations: list[Op] = []
    for process in range(3):
        now = rng.uniform(0, 20)
        for number in range(rng.randrange(1, 4)):
            begin, end = now, now + rng.uniform(1, 40)
            effect = rng.uniform(begin, end)
            operation = Op(process, "write", 10 * process + number, begin, end)
            if rng.random() < 0.2:  # unknown: perhaps much later, perhaps never
                operation.end = None
                effect = rng.choice([effect, begin + rng.uniform(0, 150), float("inf")])
            operations.append(operation)
            writes.append((effect, operation))
            now = end + rng.uniform(0, 20)
            if operation.end is None:
                break
    writes.sort(key=lambda entry: entry[0])
    stale: list[tuple[float, float]] = []
    for process in range(3, 6):
        now = rng.uniform(0, 50)
        for _ in range(3):
            begin, end = now, now + rng.uniform(0.5, 30)
            shown_at = rng.uniform(begin, end) - rng.choice([0.0, rng.uniform(0, 80)])
            past = [write for write in writes if write[0] <= shown_at]
            later = [write for write in writes if write[0] > shown_at]
            operations.append(Op(process, "read", past[-1][1].value if past else None, begin, end))
            overwritten = later[0][0] if later else float("inf")
            stale.append((max(0.0, begin - overwritten), max(0.0, end - overwritten)))
            now = end + rng.uniform(0, 20)
    return operations, stale


@pytest.mark.long
def test_certain_and_possible_staleness_bound_the_true_staleness() -> None:
    informative = 0
    for seed in range(1_500):
        operations, stale = truth(random.Random(f"staleness/{seed}"))
        result = check(*operations)
        assert result.verdict == "valid", f"seed {seed}: {result.sentence}"
        assert result.statistics["most_ms"] <= max(certain for certain, _ in stale) + 0.1, f"seed {seed}"
        assert result.statistics["at_most_ms"] >= max(other for _, other in stale) - 0.1, f"seed {seed}"
        assert result.statistics["stale"] <= sum(certain > 0 for certain, _ in stale), f"seed {seed}"
        informative += result.statistics["stale"] > 0
    assert informative > 500


@pytest.mark.parametrize("name", ["staleness", "causal", "convergent"])
def test_the_verdict_is_unknown_if_every_key_is_skipped(name: str) -> None:
    operations = [("write", 1, None), ("read", None, 1), ("write", 1, None)]
    history = [
        {"type": kind, "process": 0, "f": f, "key": "x", "value": value, "result": result}
        for f, value, result in operations
        for kind in ("invoke", "ok")
    ]
    events = [{**event, "index": index, "time": index} for index, event in enumerate(history)]
    assert CHECKERS[name]().check(events[:4], CheckOptions()).verdict == "valid"
    assert CHECKERS[name]().check(events, CheckOptions()).verdict == "unknown"
