"""Long histories with blind writes are decided, within the limits."""

from __future__ import annotations

import random
import tracemalloc
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon import check
from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.isolation.level_checker import LevelChecker, check_all_models
from rashomon.checking.checkers.isolation.models import MODEL_OF
from rashomon.checking.checkers.isolation.recorder import read_list
from rashomon.checking.checkers.isolation.versions import VersionOrders
from rashomon.checking.checkers.limits import Budget, Stopped
from tests.support.isolation_thresholds import randomize_thresholds
from tests.support.register_transactions import Database, register_history, with_stale_read, with_write_skew
from tests.support.snapshots import message_contains
from tests.support.soundness import history_count, report

History = list[dict[str, Any]]


@pytest.fixture(scope="module")
def serial() -> History:
    """Return a history with millions of pairs of writes that only real time orders."""
    return register_history("serial", 6000, 3)


def completions(history: History) -> History:
    """Return the history without any information about which transactions overlapped."""
    return [
        {name: event[name] for name in ("process", "type", "f", "value")} for event in history if event["type"] == "ok"
    ]


@pytest.mark.long
@pytest.mark.parametrize("model", ["isolation", "strict-serializable", "serializable", "snapshot-isolation"])
def test_blind_writes_of_a_serial_database_are_valid(serial: History, model: str) -> None:
    result = check(serial, model)
    assert result.verdict == "valid", result.sentence
    assert result.statistics.get("strongest", ["strict-serializable"]) == ["strict-serializable"]


@pytest.mark.long
def test_the_order_of_rows_stands_in_for_missing_times(serial: History) -> None:
    assert check(completions(serial)).statistics["strongest"] == ["strong-session-serializable"]


@pytest.mark.long
@pytest.mark.parametrize("age", [200, 5000])
def test_one_stale_read_breaks_only_the_models_with_real_time(serial: History, age: int) -> None:
    history = with_stale_read(serial, age)
    assert check(history, "serializable").verdict == "valid"
    (finding,) = check(history, "strict-serializable").findings
    assert (finding.anomaly, finding.minimal) == ("stale read", True)


@pytest.mark.long
def test_one_write_skew_leaves_snapshot_isolation(serial: History) -> None:
    statistics = check(with_write_skew(serial)).statistics
    assert (statistics["strongest"], statistics["broken"]) == (["strong-snapshot-isolation"], ["serializable"])


@pytest.mark.long
def test_causal_consistency_of_asynchronous_replicas_is_decided() -> None:
    statistics = check(register_history("replicated", 17_000, 10, clients=4)).statistics
    assert statistics["strongest"] == ["strong-session-causal", "strong-read-committed"]
    assert statistics["undecided"] == []


@pytest.mark.long
def test_too_many_unordered_writes_stop_the_check_before_the_memory_is_used(serial: History) -> None:
    by_process = sorted(completions(serial), key=lambda event: event["process"])
    checker = LevelChecker(read_list(by_process), Budget(Limits(memory_mb=100)))
    tracemalloc.start()
    try:
        with pytest.raises(
            Stopped,
            check=message_contains(
                snapshot("pairs of writes have no known order, too many for the memory limit of 100 MB")
            ),
        ):
            checker.satisfies(MODEL_OF["serializable"])
        assert tracemalloc.get_traced_memory()[1] < 100 * 2**20
    finally:
        tracemalloc.stop()
    assert checker.satisfies(MODEL_OF["strong-session-read-committed"])


@pytest.mark.long
def test_read_committed_is_decided_after_the_time_is_up(serial: History) -> None:
    verdicts = check_all_models(LevelChecker(read_list(serial), Budget(Limits(time_seconds=1e-9))))
    assert verdicts[MODEL_OF["strong-read-committed"]] is True
    assert verdicts[MODEL_OF["serializable"]] is None


def test_a_share_of_the_time_limit_ends_only_the_enclosed_work() -> None:
    budget = Budget(Limits(time_seconds=600))
    with (
        pytest.raises(Stopped, check=message_contains(snapshot("its share of the time limit of 600 s was used up"))),
        budget.share(0.5, -1),
    ):
        budget.check()
    budget.check()


@pytest.mark.long
def test_pruning_by_time_changes_no_verdict(monkeypatch: pytest.MonkeyPatch) -> None:
    """Histories that are too long for brute force are compared with the search among all pairs of writes."""
    seed = 1
    rng, wanted, fitting = random.Random(seed), history_count(25, 2000), 0
    databases: list[Database] = ["serial", "snapshot", "replicated"]
    all_choices = VersionOrders.choices
    for number in range(wanted):
        keys, clients = rng.choice([1, 3, 10]), rng.choice([3, 10])
        events = register_history(rng.choice(databases), 80, keys, seed=rng.getrandbits(32), clients=clients)
        history = read_list(with_stale_read(events, rng.randint(20, 40)) if rng.random() < 0.5 else events)
        thresholds = randomize_thresholds(monkeypatch, rng, 8)
        verdicts = check_all_models(LevelChecker(history, Budget(Limits())))
        monkeypatch.undo()
        monkeypatch.setattr(VersionOrders, "choices", lambda orders, times: all_choices(orders, None))
        complete = check_all_models(LevelChecker(history, Budget(Limits()), uses_heuristics=False))
        assert verdicts == complete, f"seed {seed}, history {number}, {thresholds}"
        fitting += verdicts[MODEL_OF["serializable"]] is True
    assert 0 < fitting < wanted
    report("transactions, pruned by time", wanted, fitting)
